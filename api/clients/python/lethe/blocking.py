# SPDX-License-Identifier: Apache-2.0
"""The client for plain code. It runs the methods of AsyncClient over a transport that blocks. Such a coroutine never
suspends, so it needs no event loop, and it calls a cache or a store in the caller's thread."""
import functools
import ssl
import time
from collections.abc import AsyncGenerator, Awaitable, Callable, Coroutine, Generator, Sequence
from typing import Any, Concatenate, ParamSpec, TypeVar

import httpx

from .client import AsyncClient
from .transport import Transport

P = ParamSpec("P")
T = TypeVar("T")


class BlockingTransport(Transport):
    http_class = httpx.Client

    async def sleep(self, duration: float) -> None:
        time.sleep(max(duration, 0))

    async def close(self) -> None:
        self.http.close()

    async def receive(self, **request: Any) -> AsyncGenerator[tuple[httpx.Response, bytes], None]:
        with self.http.stream(**request) as response:
            yield response, b""
            for chunk in response.iter_bytes():
                yield response, chunk


class Core(AsyncClient):
    _transport_class = BlockingTransport


def finish(call: Awaitable[T]) -> T:
    try:
        next(call.__await__())
    except StopIteration as end:
        result: T = end.value
        return result
    raise RuntimeError("a blocking call has suspended")


def blocking(method: Callable[Concatenate[AsyncClient, P], Coroutine[Any, Any, T]]) -> Callable[Concatenate["Client", P], T]:
    def call(self: "Client", /, *arguments: P.args, **options: P.kwargs) -> T:
        return finish(method(self._core, *arguments, **options))
    functools.update_wrapper(call, method)
    return call


def iterating(method: Callable[Concatenate[AsyncClient, P], AsyncGenerator[T, None]]
              ) -> Callable[Concatenate["Client", P], Generator[T, None, None]]:
    def call(self: "Client", /, *arguments: P.args, **options: P.kwargs) -> Generator[T, None, None]:
        items = method(self._core, *arguments, **options)
        try:
            while True:
                yield finish(anext(items))
        except StopAsyncIteration:
            return
        finally:
            finish(items.aclose())
    functools.update_wrapper(call, method)
    return call


class Client:
    """Has the parameters and the methods of AsyncClient, without `await`. Threads can share a client."""

    def __init__(self, servers: str | Sequence[str] = "http://localhost:5001", *, token: str | None = None,
                 timeout: float = 15, retry_for: float = 30, verify: ssl.SSLContext | bool = True) -> None:
        self._core = Core(servers, token=token, timeout=timeout, retry_for=retry_for, verify=verify)

    def __enter__(self) -> "Client":
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    close = blocking(AsyncClient.close)
    send = blocking(AsyncClient.send)
    batch = blocking(AsyncClient.batch)
    edit = blocking(AsyncClient.edit)
    delete = blocking(AsyncClient.delete)
    clear = blocking(AsyncClient.clear)
    history = iterating(AsyncClient.history)
    channels = iterating(AsyncClient.channels)
    tail = iterating(AsyncClient.tail)
    sync = blocking(AsyncClient.sync)
    feed = blocking(AsyncClient.feed)
    erase = blocking(AsyncClient.erase)
