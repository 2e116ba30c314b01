# SPDX-License-Identifier: Apache-2.0
"""The Python client with large requests and long streams. Arguments: the address of a node, and a free port."""
import asyncio
import contextlib
import gc
import sys
import tracemalloc

import httpx

import lethe

SERVER = sys.argv[1]
NO_SERVER = f"127.0.0.1:{sys.argv[2]}"
MIB = 1 << 20


def refusal_of(call, *arguments, **options):
    try:
        result = call(*arguments, **options)
        if isinstance(result, lethe.Stream):
            next(result)
    except lethe.Invalid as error:
        return error.status, error.code
    raise AssertionError(f"{call.__name__} was not refused")


def test_a_request_that_is_too_large_is_refused():
    """A node may close the connection while such a request is written. So the client must need no node for that."""
    client, room = lethe.Client(NO_SERVER, retry_for=0), "9/py-huge"
    huge, long = "x" * (8 * MIB), "x" * (24 << 10)
    messages = [{"payload": "x" * MIB, "from_uid": "ann"}] * 8
    for refusal in (
        refusal_of(lethe.Client(SERVER).send, room, "x" * (2 * MIB), from_uid="ann"),
        refusal_of(client.send, room, huge, from_uid="ann"),
        refusal_of(client.edit, room, 1, bytes(6 * MIB), expected_version=1),
        refusal_of(client.batch, room, messages),
        refusal_of(client.send_many, [one | {"channel": room} for one in messages]),
        refusal_of(client.delete, room, 1, reason=huge),
        refusal_of(client.export, huge),
        refusal_of(client.erase, {huge}),
    ):
        assert refusal == (413, "too_large"), refusal
    for refusal in (
        refusal_of(client.send, room, "a", from_uid="ann", if_match=long),
        refusal_of(client.deletes, room, reason=long),
        refusal_of(client.unblock, long),
    ):
        assert refusal == (431, "headers_too_large"), refusal


def test_a_long_history_has_the_newest_messages_in_order():
    """It has more pages than the client keeps."""
    client, room = lethe.Client(SERVER), "9/py-long"
    for _ in range(4):
        client.batch(room, [{"payload": "a", "from_uid": "ann"}] * 800)
    history = client.history(room, limit=3100, before_seq=3190)
    seqs = [next(history)["message_seq"]]
    client.delete(room, [90, 3000])
    seqs += [one["message_seq"] for one in history]
    assert seqs == [seq for seq in range(90, 3190) if seq != 3000]
    with client.tail(room, position=history.position) as tail:
        assert next(tail)["ranges"][0] == {"start_seq": 90, "end_seq": 90}
    client.clear(room)


@contextlib.contextmanager
def memory_below(limit, *what):
    """The garbage collector is off, because a program cannot rely on it to run in time."""
    gc.disable()
    tracemalloc.start()
    try:
        yield
        peak = tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()
        gc.enable()
    assert peak < limit, (*what, peak)


def test_a_stream_keeps_only_a_part_in_memory():
    room, count = "9/py-large", 48

    async def read(stream):
        for _ in range(count):
            await anext(stream)

    lethe.streams.EXPORT_BYTES = MIB
    lethe.streams.MAX_KEPT_PAGES = 2
    client, limit = lethe.Client(SERVER), 9 * MIB  # of 12 in the room
    for _ in range(count // 16):
        client.batch(room, [{"payload": "x" * (MIB // 4), "from_uid": "ann"}] * 16)

    streams = {
        "history": client.history(room),
        "newest": client.history(room, limit=count),
        "tail": client.tail(room, after_seq=0),
        "export": client.export(channel=room),
        "export with httpx": lethe.Client(SERVER, http_client=httpx.Client).export(channel=room),
    }
    for name, stream in streams.items():
        with memory_below(limit, name):
            for _ in range(count):
                next(stream)
    for own in (None, httpx.AsyncClient):
        with memory_below(limit, "async export", own):
            asyncio.run(read(lethe.AsyncClient(SERVER, http_client=own).export(channel=room)))
    client.clear(room)


for name, test in list(globals().items()):
    if name.startswith("test_"):
        print(name, flush=True)
        test()
