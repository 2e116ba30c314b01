# SPDX-License-Identifier: Apache-2.0
"""The Python client in the programs that hold it. Arguments: the address of a node, and a free port."""
import asyncio
import concurrent.futures
import contextlib
import datetime
import gc
import logging
import multiprocessing
import os
import pickle
import random
import signal
import socket
import sys
import threading
import time

import anyio
import httpx
import uvloop

import lethe

SERVER = sys.argv[1]
NO_SERVER = f"127.0.0.1:{sys.argv[2]}"
PATIENCE = 60
LONG = 3600  # a wait that only `close` can end in time


def open_files():
    gc.collect()
    return len(os.listdir("/proc/self/fd"))


@contextlib.contextmanager
def raises(kind):
    try:
        yield
    except kind as error:
        assert str(pickle.loads(pickle.dumps(error))) == str(error)  # task queues send errors to another process
    else:
        raise AssertionError(f"no {kind.__name__}")


def test_threads_and_forks_get_their_own_replies():
    client = lethe.Client(SERVER)

    def read(channel):
        for _ in range(20):
            assert client.channel(channel)["channel"] == channel

    read("9/parent")
    children = [multiprocessing.get_context("fork").Process(target=read, args=(f"9/{n}",)) for n in range(4)]
    for child in children:
        child.start()
    with concurrent.futures.ThreadPoolExecutor(4) as pool:
        list(pool.map(read, [f"9/thread-{n}" for n in range(4)]))
    for child in children:
        child.join(PATIENCE)
        assert child.exitcode == 0


def test_cancels_leave_no_socket():
    async def visit(client):
        for _ in range(60):
            with contextlib.suppress(TimeoutError):
                await asyncio.wait_for(client.channel("9/cancels"), random.uniform(0, 0.01))

    async def main():
        async with lethe.AsyncClient(SERVER) as client:
            await asyncio.gather(*(visit(client) for _ in range(4)))
            assert (await client.channel("9/after"))["channel"] == "9/after"

    before = open_files()
    asyncio.run(main())
    assert open_files() <= before


def test_a_client_that_is_garbage_disturbs_no_other_socket():
    """A new socket can get the descriptor of one that the garbage collector has closed."""

    async def main():
        loop = asyncio.get_running_loop()
        await lethe.AsyncClient(SERVER).channel("9/garbage")
        await asyncio.sleep(0.01)  # the task of the exchange ends
        gc.collect()

        ours, theirs = socket.socketpair()
        with ours, theirs:
            is_readable = asyncio.Event()
            loop.add_reader(ours, is_readable.set)
            await asyncio.sleep(0.05)  # the client's connection is closed
            theirs.send(b"a")
            await asyncio.wait_for(is_readable.wait(), PATIENCE)
            loop.remove_reader(ours)

    gc.collect()
    asyncio.run(main())


def test_a_loop_ends_quietly_while_an_exchange_connects():
    async def main(address):
        asyncio.get_running_loop().set_exception_handler(lambda _, context: logged.append(context))
        with contextlib.suppress(TimeoutError):
            await asyncio.wait_for(lethe.AsyncClient(address).channel("9/hole"), 0.5)

    # The queue of this listener is full, so it drops each attempt to connect.
    logged = []
    with socket.create_server(("127.0.0.1", 0), backlog=0) as hole, socket.create_connection(hole.getsockname()):
        asyncio.run(main(f"127.0.0.1:{hole.getsockname()[1]}"))
    assert not logged, logged


def test_a_cancel_ends_a_long_poll_in_uvloop():
    async def main():
        async with lethe.AsyncClient(SERVER) as client:
            await client.channel("9/quiet")
            with contextlib.suppress(TimeoutError):
                await asyncio.wait_for(anext(client.tail("9/quiet", heartbeat=LONG)), 0.3)
            if exchanges := asyncio.all_tasks() - {asyncio.current_task()}:
                assert not (await asyncio.wait(exchanges, timeout=30))[1], "the long poll goes on"

    lethe.tail.MAX_WAIT = 45
    with asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner:
        runner.run(main())


def test_times_and_durations_of_datetime():
    client = lethe.Client(SERVER)
    time_sent = datetime.datetime(2020, 1, 1, tzinfo=datetime.UTC)
    assert client.send("9/times", "a", from_uid="ann", timestamp=time_sent)["timestamp"] == 1577836800000
    client.send("9/times", "b", from_uid="ann", ttl=datetime.timedelta(hours=1))
    message = client.message("9/times", 2)
    assert message["expires_at"] - message["timestamp"] == 3600000


def test_close_ends_a_quiet_stream_and_its_connection():
    client = lethe.Client(SERVER, timeout=LONG)
    lethe.tail.MAX_WAIT = lethe.sync.MAX_WAIT = 45
    for stream in (client.tail("9/quiet", heartbeat=LONG), client.watch({}, ["9/quiet"], heartbeat=LONG)):
        reader = threading.Thread(target=list, args=(stream,), daemon=True)
        reader.start()
        time.sleep(0.2)
        stream.close()
        reader.join(30)
        assert not reader.is_alive()
        for thread in threading.enumerate():
            if thread.name == "lethe":
                thread.join(30)
                assert not thread.is_alive(), "the long poll goes on"


def test_an_async_tail_survives_a_cancel_and_ends_with_its_client():
    async def main():
        client = lethe.AsyncClient(SERVER)
        tail = client.tail("9/survivor", after_seq=0, heartbeat=LONG)
        with contextlib.suppress(TimeoutError):
            await asyncio.wait_for(anext(tail), 0.1)
        await client.send("9/survivor", "a", from_uid="ann")
        assert (await anext(tail))["message"]["payload"] == "a"
        history = client.history("9/survivor")
        waiting = asyncio.ensure_future(anext(tail, "ended"))
        await client.close()
        assert await asyncio.wait_for(waiting, PATIENCE) == "ended"
        assert len([one async for one in history]) == 1

    asyncio.run(main())


def test_a_delete_during_scrolling_reaches_the_page():
    """The page is read, then its message is deleted and another thread syncs, and only then the page arrives."""
    plain, cache, room = lethe.Client(SERVER), {}, "9/race"
    plain.batch(room, [{"payload": n, "from_uid": "ann"} for n in range(1, 5)])
    plain.sync(cache, [room], newest=1)
    syncing = threading.Thread(target=plain.sync, args=(cache, [room]))

    def overtake(response):
        response.read()
        plain.delete(room, 2)
        syncing.start()
        syncing.join(0.3)

    lethe.Client(SERVER, http_client=httpx.Client(event_hooks={"response": [overtake]})).load_older(cache, room)
    syncing.join(PATIENCE)
    assert [one["payload"] for one in cache[room]["messages"]] == [1, 3, 4]


def test_more_channels_than_one_request_takes():
    client, cache = lethe.Client(SERVER), {}
    rooms = [f"9/many-{n}" for n in range(1100)]
    client.sync(cache, rooms, newest=1)
    threading.Timer(0.1, client.send, (rooms[-1], "a"), {"from_uid": "ann"}).start()
    assert client.sync(cache, rooms, wait=PATIENCE) == rooms[-1:]


def test_a_store_that_has_not_finished_confirms_nothing():
    class Store:
        def cursor(self):
            return None

        def clear(self):
            pass

        def commit(self, _cursor):
            pass

        def forget(self, *_):  # other tests have forgotten channels
            pass

    async def coroutine(*_):
        pass

    def generator(*_):
        yield

    client = lethe.Client(SERVER)
    client.send("9/store", "a", from_uid="ann")
    for put in (coroutine, generator):
        Store.put = put
        with raises(lethe.Invalid):
            client.feed("unfinished", Store(), prefix="9/store")
        assert client.consumer("unfinished")["state"] == "pending"
    Store.cursor = lambda _: b"as from Redis"
    Store.clear = None  # a cursor of the wrong type must not empty the store
    with raises(lethe.Invalid):
        client.feed("unfinished", Store(), prefix="9/store")
    client.remove_consumer("unfinished")


def test_own_http_client():
    seen = []
    own = httpx.Client(event_hooks={"request": [seen.append]})
    with lethe.Client(SERVER, token="secret", http_client=own) as client:
        with contextlib.suppress(lethe.Denied):
            client.channel("9/own")
    assert seen[0].headers["Authorization"] == "Bearer secret" and not own.is_closed

    shared = lethe.AsyncClient(SERVER, http_client=httpx.AsyncClient())
    made = lethe.AsyncClient(SERVER, http_client=httpx.AsyncClient)
    for client in (shared, made, made):
        asyncio.run(client.channel("9/own"))
    with raises(lethe.Invalid):
        asyncio.run(shared.channel("9/own"))


def test_a_signal_handler_can_use_the_watcher():
    """The signal comes while its thread holds the lock of the watcher, as in the middle of another call."""
    watcher, added = lethe.connections.Watcher(), []

    async def look():
        return False

    def handle(_number, _frame):
        assert watcher.lock.acquire(timeout=5), "the handler would wait for its own thread"
        watcher.lock.release()
        watcher.add("exchange", look)
        added.append(watcher.looks.pop("exchange"))

    before = signal.signal(signal.SIGUSR1, handle)
    try:
        with watcher.lock:
            signal.raise_signal(signal.SIGUSR1)
    finally:
        signal.signal(signal.SIGUSR1, before)
    assert added == [look]


def test_a_shared_http_client_follows_no_hint():
    """Its requests could not be given up at a frozen leader."""

    def reply(request):
        hosts.add(node := request.url.host)
        other = "2" if node == "one" else "1"
        headers = {"Lethe-Node": "1" if node == "one" else "2", "Lethe-Leader": other, "Lethe-Slot-Count": "1"}
        return httpx.Response(200, headers=headers | {"Lethe-Cluster": "1" * 16}, json={})

    hosts = set()
    client = lethe.Client("one,two", http_client=httpx.Client(transport=httpx.MockTransport(reply)))
    for _ in range(100):
        client.request("GET", "/v1/channels/9/shared")
    assert len(hosts) == 1


def test_a_body_does_not_wait_for_the_acknowledgement_of_its_headers():
    options = []

    def note(response):
        connected = response.extensions["network_stream"].get_extra_info("socket")
        options.append(connected.getsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY))

    with lethe.Client(SERVER, http_client=lambda: httpx.Client(event_hooks={"response": [note]})) as client:
        client.channel("9/no-delay")
    assert options and all(options), options


def test_proxy_variables_are_ignored_and_retries_are_logged():
    os.environ["http_proxy"] = os.environ["all_proxy"] = f"http://{NO_SERVER}"
    os.environ.pop("no_proxy", None)
    os.environ.pop("NO_PROXY", None)
    lethe.Client(SERVER, retry_for=0).channel("9/direct")

    lines = []
    handler = logging.Handler()
    handler.emit = lambda record: lines.append(record.getMessage())
    logging.getLogger("lethe").addHandler(handler)
    logging.getLogger("lethe").setLevel(logging.INFO)
    with raises(lethe.Unavailable):
        lethe.Client(NO_SERVER, retry_for=0.2).send("9/none", "a", from_uid="ann")
    assert "retrying" in lines[0] and NO_SERVER in lines[0], lines


def test_an_answer_ends_with_its_task():
    async def main():
        client, closed = lethe.AsyncClient(SERVER), []
        seq = (await client.send("9/cancelled", "why?", from_uid="ann"))["message_seq"]

        async def words(pause):
            try:
                yield "a"
                await asyncio.sleep(pause)
            finally:
                closed.append(pause)

        task = asyncio.create_task(client.stream_answer("9/cancelled", seq, words(LONG), from_uid="ann"))
        async for event in client.follow_answer("9/cancelled", seq, from_uid="ann", wait=PATIENCE):
            if event.get("added") == "a":
                task.cancel()
        await asyncio.wait([task])
        assert (event, task.cancelled(), closed) == ({"event": "gone"}, True, [LONG])

        with raises(lethe.Invalid):  # it would block the task that writes
            await client.stream_answer("9/cancelled", seq, ["a"], from_uid="ann")
        options = {"from_uid": "ann", "payload": lambda text: {"text": text}}
        await client.stream_answer("9/cancelled", seq, words(0), **options)
        assert [one["payload"] async for one in client.history("9/cancelled")] == ["why?", {"text": "a"}]

        async def stop(sent):
            closed[:] = [sent["message_seq"]]
            await client.stop_answer("9/cancelled", seq, from_uid="ann", client_msg_no="stopped")

        options |= {"client_msg_no": "stopped", "on_begin": stop}
        sent = await client.stream_answer("9/cancelled", seq, words(LONG), **options)
        assert (sent["duplicate"], closed) == (True, [sent["message_seq"], LONG])
        await client.close()

    asyncio.run(main())


def test_a_cancelled_answer_leaves_nothing():
    """The cancel comes with the reply to the begin or to an append. Starlette cancels with a scope of anyio."""

    async def words():
        yield "half"
        await asyncio.sleep(LONG)

    async def main(word):
        async def cancel(response):
            if word in response.request.content:
                scope.cancel()
                await asyncio.sleep(0.05)

        async with httpx.AsyncClient(trust_env=False, event_hooks={"response": [cancel]}) as http:
            client, scope = lethe.AsyncClient(SERVER, http_client=http), anyio.CancelScope()
            seq = (await client.send("9/scoped", "why?", from_uid="ann"))["message_seq"]
            with scope:
                await client.stream_answer("9/scoped", seq, words(), from_uid="ann", ttl=LONG)
            async with asyncio.timeout(PATIENCE):
                while (await client.channel("9/scoped"))["last_seq"] == seq:
                    await asyncio.sleep(0.01)
                events = [one async for one in client.follow_answer("9/scoped", seq, from_uid="ann", wait=0)]
            assert (scope.cancel_called, events[-1]) == (True, {"event": "gone"})
            await client.close()

    for word in b'"open"', b"half":
        asyncio.run(main(word))


for name, test in list(globals().items()):
    if name.startswith("test_"):
        print(name, flush=True)
        test()
