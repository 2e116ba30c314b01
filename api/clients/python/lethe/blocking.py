# SPDX-License-Identifier: Apache-2.0
"""The client for plain code. It runs the methods of AsyncClient with waits that block (waiting.py).

It needs no event loop, and it calls a cache or a store in the caller's thread.
"""
import functools
import ssl
from collections.abc import Callable, Coroutine, Sequence
from typing import Concatenate, ParamSpec, Self, TypeVar

import httpx

from .client import AsyncClient
from .connections import BlockingPool
from .streams import AsyncStream, Stream
from .transport import Transport
from .waiting import finish

P = ParamSpec("P")
T = TypeVar("T")


class Core(AsyncClient):
    def __init__(self, net: Transport) -> None:
        self._net = net


def blocking(
    method: Callable[Concatenate[AsyncClient, P], Coroutine[object, None, T]],
) -> Callable[Concatenate["Client", P], T]:
    def call(self: "Client", /, *arguments: P.args, **options: P.kwargs) -> T:
        return finish(method(self._core, *arguments, **options))

    functools.update_wrapper(call, method)
    return call


def iterating(
    method: Callable[Concatenate[AsyncClient, P], AsyncStream[T]],
) -> Callable[Concatenate["Client", P], Stream[T]]:
    def call(self: "Client", /, *arguments: P.args, **options: P.kwargs) -> Stream[T]:
        stream = method(self._core, *arguments, **options)
        return Stream(stream._source, stream._stop)

    functools.update_wrapper(call, method)
    return call


class Client:
    """Has the parameters and the methods of AsyncClient, without `await`. Threads and forked processes can share it."""

    def __init__(
        self,
        servers: str | Sequence[str] = "http://localhost:5001",
        *,
        token: str | None = None,
        timeout: float = 15,
        retry_for: float = 30,
        verify: ssl.SSLContext | bool = True,
        http_client: httpx.Client | Callable[[], httpx.Client] | None = None,
    ) -> None:
        self._core = Core(Transport(BlockingPool, servers, token, timeout, retry_for, verify, http_client))

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    close = blocking(AsyncClient.close)
    send = blocking(AsyncClient.send)
    batch = blocking(AsyncClient.batch)
    send_many = blocking(AsyncClient.send_many)
    edit = blocking(AsyncClient.edit)
    edit_by_id = blocking(AsyncClient.edit_by_id)
    message = blocking(AsyncClient.message)
    message_by_id = blocking(AsyncClient.message_by_id)
    history = iterating(AsyncClient.history)
    search = iterating(AsyncClient.search)
    channel = blocking(AsyncClient.channel)
    channels = iterating(AsyncClient.channels)
    tail = iterating(AsyncClient.tail)
    stream_answer = blocking(AsyncClient.stream_answer)
    stop_answer = blocking(AsyncClient.stop_answer)
    follow_answer = iterating(AsyncClient.follow_answer)
    sync = blocking(AsyncClient.sync)
    watch = iterating(AsyncClient.watch)
    load_older = blocking(AsyncClient.load_older)
    feed = blocking(AsyncClient.feed)
    consumers = blocking(AsyncClient.consumers)
    consumer = blocking(AsyncClient.consumer)
    remove_consumer = blocking(AsyncClient.remove_consumer)
    delete = blocking(AsyncClient.delete)
    delete_by_id = blocking(AsyncClient.delete_by_id)
    delete_range = blocking(AsyncClient.delete_range)
    delete_ranges = blocking(AsyncClient.delete_ranges)
    delete_before = blocking(AsyncClient.delete_before)
    delete_since = blocking(AsyncClient.delete_since)
    clear = blocking(AsyncClient.clear)
    delete_status = blocking(AsyncClient.delete_status)
    certificate = blocking(AsyncClient.certificate)
    deletes = iterating(AsyncClient.deletes)
    count = blocking(AsyncClient.count)
    export = iterating(AsyncClient.export)
    erase = blocking(AsyncClient.erase)
    start_delete = blocking(AsyncClient.start_delete)
    job = blocking(AsyncClient.job)
    jobs = iterating(AsyncClient.jobs)
    job_certificate = blocking(AsyncClient.job_certificate)
    cancel_job = blocking(AsyncClient.cancel_job)
    blocks = iterating(AsyncClient.blocks)
    unblock = blocking(AsyncClient.unblock)
    retention = blocking(AsyncClient.retention)
    set_retention = blocking(AsyncClient.set_retention)
    remove_retention = blocking(AsyncClient.remove_retention)
    rules = blocking(AsyncClient.rules)
    set_rule = blocking(AsyncClient.set_rule)
    remove_rule = blocking(AsyncClient.remove_rule)
    request = blocking(AsyncClient.request)
