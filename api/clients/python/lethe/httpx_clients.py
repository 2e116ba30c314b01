# SPDX-License-Identifier: Apache-2.0
"""The connections of a client that has the option `http_client`. Each is an httpx client."""
import contextlib
import socket
from collections.abc import Iterator, Mapping
from typing import Any

import httpx

from .exchanges import Connection, Exchange

HttpClient = Any  # an httpx.Client or an httpx.AsyncClient


def arguments_of(exchange: Exchange) -> dict[str, object]:
    return {
        "method": exchange.method,
        "url": exchange.server + exchange.target,
        "headers": exchange.headers,
        "content": exchange.content,
        "timeout": httpx.Timeout(exchange.write_timeout, connect=exchange.connect_timeout, read=exchange.read_timeout),
        "follow_redirects": False,  # a redirect would turn a POST into a GET, which succeeds without writing
    }


@contextlib.contextmanager
def reading(response: httpx.Response, exchange: Exchange) -> Iterator[None]:
    """A response and its stream refer to each other, and to the exchange. That cycle would keep the request and the
    reply in memory until the garbage collector runs, so the block ends it."""
    exchange.status = response.status_code
    exchange.reply_headers = dict(response.headers)
    try:
        yield
    finally:
        response.stream = httpx.ByteStream(b"")


class HttpxConnection(Connection):
    def __init__(self, http: HttpClient, is_ours: bool) -> None:
        self.http = http
        self.is_ours = is_ours

    def trace(self, exchange: Exchange, event: str, info: Mapping[str, Any]) -> None:
        """Learns the socket of a new connection, from the `trace` extension of httpx."""
        if self.is_ours and event.endswith(("connect_tcp.complete", "start_tls.complete")):
            self.connected = connected = info["return_value"].get_extra_info("socket")
            # httpx writes the headers and the body separately. In its old versions, the body would wait 40 ms.
            with contextlib.suppress(OSError, AttributeError):  # a transport of the caller may have no TCP socket
                connected.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if exchange.is_aborted:
            exchange.abort()


class BlockingHttpxConnection(HttpxConnection):
    async def transfer(self, exchange: Exchange) -> bool:
        def trace(event: str, info: Mapping[str, Any]) -> None:
            self.trace(exchange, event, info)

        with contextlib.ExitStack() as after_closing:
            with self.http.stream(**arguments_of(exchange), extensions={"trace": trace}) as response:
                after_closing.enter_context(reading(response, exchange))
                is_complete = not any(exchange.take(part) for part in response.iter_bytes())
        return is_complete

    async def close(self) -> None:
        self.http.close()


class AsyncHttpxConnection(HttpxConnection):
    async def transfer(self, exchange: Exchange) -> bool:
        async def trace(event: str, info: Mapping[str, Any]) -> None:
            self.trace(exchange, event, info)

        with contextlib.ExitStack() as after_closing:
            async with self.http.stream(**arguments_of(exchange), extensions={"trace": trace}) as response:
                after_closing.enter_context(reading(response, exchange))
                async with contextlib.aclosing(response.aiter_bytes()) as parts:
                    async for part in parts:
                        if exchange.take(part):
                            return False
        return True

    async def close(self) -> None:
        with contextlib.suppress(RuntimeError):  # the end of the loop has cancelled httpx while it held a lock
            await self.http.aclose()
