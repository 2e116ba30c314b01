# SPDX-License-Identifier: Apache-2.0
"""Calls the Python client for the shared suite: one JSON line in, one out. The argument says where the calls run:

plain     Client.
fork      Client. Before every fifth call (FULL=1: each) the process forks, and the child reads with the same client.
loops     AsyncClient with an async cache and store, alternately in a lasting event loop and in a new one.
cancels   AsyncClient. During each call, other calls of the same client are cancelled at random moments.
"""
import asyncio
import concurrent.futures
import contextlib
import inspect
import itertools
import json
import os
import random
import signal
import ssl
import sys
import time
import urllib.request

import httpx

import lethe

MODE = sys.argv[1]
OTHER_CHANNEL = "9/other"
forks = itertools.cycle([True] if os.environ.get("FULL") == "1" else [True] + 4 * [False])
copies = {}  # as JSON
rows = {}
real_time = time.time


class Cache:
    def get(self, channel):
        return json.loads(copies.get(channel, "null"))

    def set(self, channel, copy):
        if any(one["payload"] == "too large" for one in copy["messages"]):
            raise lethe.LetheError({"status": 0, "code": "full", "detail": "the cache is full"})
        copies[channel] = json.dumps(copy, allow_nan=False)


class Store:
    saved = None

    def cursor(self):
        return self.saved

    def commit(self, cursor):
        self.saved = cursor

    def clear(self):
        rows.clear()

    def put(self, one):
        rows[one["channel"], one["message_seq"]] = one

    def drop(self, channel, start, end):
        self.remove(lambda one: one["channel"] == channel and start <= one["message_seq"] <= end)

    def forget(self, slot, start, end):
        self.remove(lambda one: one["slot"] == slot and start <= one["channel_number"] <= end)

    def remove(self, is_gone):
        for key in [key for key, one in rows.items() if is_gone(one)]:
            del rows[key]


class Later:
    """Makes the methods of an object async."""

    def __init__(self, target):
        self.target = target

    def __getattr__(self, name):
        async def method(*arguments):
            await asyncio.sleep(0)
            return getattr(self.target, name)(*arguments)

        return method


OBJECTS = {
    "$cache": Later(Cache()) if MODE == "loops" else Cache(),
    "$store": Later(Store()) if MODE == "loops" else Store(),
    "$anyone": ...,
    "$bytes": b"\0\xff",
    "$half": {"text": "secret \ud83d"},
    "$nan": [float("nan")],
    "$set": {"tags": {"secret"}},
}
SOURCES = concurrent.futures.ThreadPoolExecutor()


def next_piece(url):
    """The test replies with a piece, with null for the end, or with false for a failure."""
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(url, b"") as reply:
        piece = json.load(reply)
    if piece is False:
        raise lethe.LetheError({"status": 0, "code": "model", "detail": "the model has failed"})
    return piece


async def later_pieces(url):
    """The end of an event loop would wait for a thread of its own executor."""
    while (piece := await asyncio.wrap_future(SOURCES.submit(next_piece, url))) is not None:
        yield piece


def argument_of(value):
    if isinstance(value, dict) and "$pieces" in value:
        url = value["$pieces"]
        return iter(lambda: next_piece(url), None) if MODE in ("plain", "fork") else later_pieces(url)
    if isinstance(value, dict) and "$users" in value:
        return set(value["$users"])
    return OBJECTS.get(str(value), value)


async def settle(result, take=10000):
    """Returns the value of a call, or the first items of a stream. Heartbeats do not count, unless `take` is 1."""
    if not isinstance(result, (lethe.Stream, lethe.AsyncStream)):
        return await result if inspect.isawaitable(result) else result
    items = []
    while len(items) < take:
        item = next(result, None) if isinstance(result, lethe.Stream) else await anext(result, None)
        if item is None:
            break
        if take == 1 or not (isinstance(item, dict) and item.get("event") == "heartbeat"):
            items.append(item)
    return items


class Late(Exception):
    """As the time limit of a task queue."""


def raise_late(*_):
    raise Late


class Commands:
    """Those that are not methods of the client."""

    client = None
    is_direct = False  # False: each request counts for the faults of a proxy

    def connect(self, servers, is_direct, with_httpx=False, **options):
        is_blocking = MODE in ("plain", "fork")
        if with_httpx:
            kind = httpx.Client if is_blocking else httpx.AsyncClient
            tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)  # trusts nobody; to load the authorities takes long
            options["http_client"] = lambda: kind(verify=tls, trust_env=False)
        self.client = (lethe.Client if is_blocking else lethe.AsyncClient)(servers, **options)
        self.is_direct = is_direct

    def names(self):
        return dir(self.client) + [name for name in lethe.__all__ if hasattr(lethe, name)]

    def shift_clock(self, seconds):
        time.time = lambda: real_time() + seconds

    def shown(self, channel):
        return lethe.messages_of(Cache().get(channel))

    async def outcomes(self, method, *arguments, count, **options):
        """Returns the first items of a stream, with the code of each error in its place. None is the end."""
        stream, found = getattr(self.client, method)(*arguments, **options), []
        for _ in range(count):
            try:
                found += await settle(stream, 1) or [None]
            except lethe.LetheError as error:
                found.append(error.code)
        return found

    async def is_served_within(self, channel, milliseconds):
        """Reads the state of the channel, and ends that call at the deadline."""
        with contextlib.suppress(Late, TimeoutError, lethe.Unavailable):
            if isinstance(self.client, lethe.AsyncClient):
                return bool(await asyncio.wait_for(self.client.channel(channel), milliseconds / 1000))
            signal.signal(signal.SIGALRM, raise_late)
            signal.setitimer(signal.ITIMER_REAL, milliseconds / 1000)
            try:
                return bool(self.client.channel(channel))
            finally:
                signal.setitimer(signal.ITIMER_REAL, 0)
        return False

    def mark_read(self, *arguments):
        return (lethe.mark_read_async if MODE == "loops" else lethe.mark_read)(*arguments)

    def trim(self, *arguments):
        return (lethe.trim_async if MODE == "loops" else lethe.trim)(*arguments)

    async def send_again(self, source, target):
        """Sends the payloads of a channel, first from its history, and then from its copy."""
        messages = await settle(self.client.history(source)) + lethe.messages_of(Cache().get(source))
        await settle(self.client.batch(target, [{"payload": one["payload"], "from_uid": "ann"} for one in messages]))


async def cancel_calls(client):
    while True:
        with contextlib.suppress(TimeoutError, lethe.Unavailable):
            async with asyncio.timeout(random.uniform(0, 0.005)):
                state = await client.channel(OTHER_CHANNEL)
                assert state["channel"] == OTHER_CHANNEL, state
        await asyncio.sleep(0.02)


@contextlib.contextmanager
def reading_child(client):
    if (child := os.fork()) == 0:
        is_right = False
        try:
            is_right = client.channel(OTHER_CHANNEL)["channel"] == OTHER_CHANNEL
        finally:
            os._exit(0 if is_right else 1)
    try:
        yield
    finally:
        assert os.waitpid(child, 0)[1] == 0, "the child did not get its own reply"


async def perform(commands, name, arguments, options, take):
    method = getattr(commands, name, None) or getattr(commands.client, name)
    with contextlib.ExitStack() as stack:
        is_disturbed = commands.is_direct and name != "connect"
        if MODE == "fork" and is_disturbed and next(forks):
            stack.enter_context(reading_child(commands.client))
        if MODE == "cancels" and is_disturbed:
            task = asyncio.create_task(cancel_calls(commands.client))
            stack.callback(lambda: task.cancel() or task.result())
        try:
            result = method(*map(argument_of, arguments), **options)
            reply = {"result": await settle(result, take), "position": getattr(result, "position", None)}
            return reply | {"unmatched": getattr(result, "unmatched_from_uids", None)}
        except lethe.LetheError as error:
            names = ("problem", "retry_key", "job_id", "salt", "erasure")
            members = {name: getattr(error, name, None) for name in names}
            return {"error": [type(error).__name__, error.code], "text": repr(error), **members}
        except TypeError as error:
            if "unexpected keyword argument" not in str(error):
                raise
            return {"error": ["Invalid", "bad_parameter"], "text": repr(error)}  # as TypeScript refuses the option


def main():
    commands = Commands()
    with asyncio.Runner() as lasting:
        runners = itertools.cycle([lasting.run, asyncio.run] if MODE == "loops" else [lasting.run])
        for line, run in zip(sys.stdin, runners):
            reply = run(perform(commands, *json.loads(line)))
            cache = {channel: json.loads(copy) for channel, copy in copies.items()}
            print(json.dumps({**reply, "cache": cache, "rows": list(rows.values())}, default=list), flush=True)


main()
