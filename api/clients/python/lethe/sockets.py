# SPDX-License-Identifier: Apache-2.0
"""The client's own connections: a socket, and the library h11 for HTTP/1.1. They raise the errors of httpx."""
import asyncio
import collections
import contextlib
import functools
import selectors
import socket
import ssl
import time
import urllib.parse
import zlib
from typing import Any, cast

import h11
import httpx

from .exchanges import Connection, Exchange, shut_down

MAX_IDLE_TIME = 5  # seconds; a proxy or a router may drop an older connection just when it is used again
PART_BYTES = 64 << 10
# A node that refuses a token reads only so much of the body, and then closes the connection. A client that is still
# writing would lose the refusal. So it asks before it sends more, with "Expect: 100-continue".
MAX_UNASKED_BYTES = 64 << 10
CONTINUE_TIME = 1  # seconds after which it sends the body anyway, because a proxy may not answer that question
NEXT_ADDRESS_TIME = 0.25  # seconds after which asyncio also tries the next address of a host
IN_TARGETS = "%/?:@!$&'()*+,;=[]"

Selector = getattr(selectors, "PollSelector", selectors.SelectSelector)  # Windows has no poll


class SocketConnection(Connection):
    """Speaks HTTP. A subclass moves the bytes, and raises OSError or its subclass TimeoutError."""

    def __init__(self, server: str, tls: ssl.SSLContext) -> None:
        url = httpx.URL(server)
        self.tls = tls if url.scheme == "https" else None
        self.host = url.raw_host.decode()
        self.port = url.port or (443 if self.tls else 80)
        self.root = url.raw_path.decode().rstrip("/")
        self.headers = {"host": url.netloc.decode(), "user-agent": "lethe-client", "accept-encoding": "gzip"}
        self.http = h11.Connection(h11.CLIENT)
        self.used_at: float | None = None

    async def connect(self, timeout: float) -> None:
        raise NotImplementedError

    async def write(self, data: bytes, timeout: float) -> None:
        raise NotImplementedError

    async def read(self, timeout: float) -> bytes:
        """Returns no bytes at the end of the connection."""
        raise NotImplementedError

    def is_usable(self) -> bool:
        """An idle socket is readable if the server has closed it, or has sent what no request asked for."""
        if not (self.connected and self.used_at) or time.monotonic() > self.used_at + MAX_IDLE_TIME:
            return False
        selector = Selector()
        selector.register(self.connected.fileno(), selectors.EVENT_READ)
        return not selector.select(0)

    async def transfer(self, exchange: Exchange) -> bool:
        request = self.request_of(exchange)
        if self.used_at is None:
            try:
                await self.connect(exchange.connect_timeout)
            except (OSError, OverflowError) as error:  # the latter for a port above 65535
                raise httpx.ConnectError(str(error) or "timed out") from None
        exchange.check()

        try:
            refusal = await self.send(request, exchange)
            await self.receive(refusal, exchange)
        except h11.LocalProtocolError:
            raise httpx.LocalProtocolError("the headers do not fit the body") from None
        except TimeoutError:
            raise httpx.ReadTimeout("timed out") from None
        except (OSError, h11.RemoteProtocolError, zlib.error) as error:
            raise httpx.ReadError(str(error)) from None

        if self.http.our_state is not h11.DONE or self.http.their_state is not h11.DONE or any(self.http.trailing_data):
            return False
        self.http.start_next_cycle()
        self.used_at = time.monotonic()
        return True

    def request_of(self, exchange: Exchange) -> h11.Request:
        headers = self.headers | exchange.headers
        size = len(exchange.content or b"")
        if size or exchange.method in ("POST", "PUT", "PATCH"):
            headers["content-length"] = str(size)
        exchange.has_asked = exchange.may_ask and size > MAX_UNASKED_BYTES
        if exchange.has_asked:
            headers["expect"] = "100-continue"

        target = self.root + urllib.parse.quote(exchange.target, IN_TARGETS)
        try:
            return h11.Request(method=exchange.method, target=target, headers=list(headers.items()))
        except h11.LocalProtocolError:
            raise httpx.LocalProtocolError("the request is not valid") from None

    async def send(self, request: h11.Request, exchange: Exchange) -> h11.Response | None:
        """Returns the reply, if it has come before the body was sent."""
        data = self.http.send(request) or b""
        content = exchange.content or b""
        if exchange.has_asked:
            await self.write(data, exchange.write_timeout)
            data = b""
            with contextlib.suppress(TimeoutError):
                event = await self.next_event(min(CONTINUE_TIME, exchange.read_timeout))
                if isinstance(event, h11.Response):
                    return event

        if content:
            data += self.http.send(h11.Data(content)) or b""
        data += self.http.send(h11.EndOfMessage()) or b""
        for at in range(0, len(data), PART_BYTES):  # the timeout is for each part
            await self.write(data[at : at + PART_BYTES], exchange.write_timeout)
        return None

    async def receive(self, event: object, exchange: Exchange) -> None:
        while not isinstance(event, h11.Response):
            event = await self.next_event(exchange.read_timeout)
        exchange.status = event.status_code
        exchange.reply_headers = {name.decode(): value.decode("latin-1") for name, value in event.headers}

        is_compressed = exchange.reply_headers.get("content-encoding", "").lower() == "gzip"  # by a proxy
        gzip = zlib.decompressobj(16 + zlib.MAX_WBITS) if is_compressed else None
        while isinstance(event := await self.next_event(exchange.read_timeout), h11.Data):
            if exchange.take(gzip.decompress(event.data) if gzip else bytes(event.data)):
                return

    async def next_event(self, timeout: float) -> object:
        while (event := self.http.next_event()) is h11.NEED_DATA:
            data = await self.read(timeout)
            if not data and self.http.their_state is h11.SEND_RESPONSE:
                raise ConnectionError("the server has closed the connection without a reply")
            self.http.receive_data(data)
        return event


class BlockingConnection(SocketConnection):
    async def connect(self, timeout: float) -> None:
        self.connected = socket.create_connection((self.host, self.port), timeout)
        self.connected.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if self.tls:
            self.connected = self.tls.wrap_socket(self.connected, server_hostname=self.host)

    def waiting(self, timeout: float) -> socket.socket:
        assert self.connected
        if self.connected.gettimeout() != timeout:  # to set it takes a system call
            self.connected.settimeout(timeout)
        return self.connected

    async def write(self, data: bytes, timeout: float) -> None:
        self.waiting(timeout).sendall(data)

    async def read(self, timeout: float) -> bytes:
        return self.waiting(timeout).recv(PART_BYTES)

    async def close(self) -> None:
        if self.connected:
            shut_down(self.connected)  # a child process may have the socket too
            self.connected.close()


class AsyncConnection(SocketConnection, asyncio.Protocol):
    """It does not use the streams of asyncio. In a child process, their finalizer would take the socket out of the
    parent's event loop."""

    def __init__(self, server: str, tls: ssl.SSLContext) -> None:
        super().__init__(server, tls)
        self.transport: asyncio.Transport | None = None  # None again when the connection is lost
        self.error: Exception | None = None
        self.parts: collections.deque[bytes] = collections.deque()
        self.is_full = False
        self.changed = asyncio.Event()

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = cast(asyncio.Transport, transport)
        self.connected = transport.get_extra_info("socket")

    def connection_lost(self, error: Exception | None) -> None:
        self.transport = self.connected = None
        self.error = error
        self.changed.set()

    def data_received(self, data: bytes) -> None:
        self.parts.append(data)
        self.changed.set()
        if self.transport and self.used_at and self.http.our_state is h11.IDLE:  # no request has asked for it
            self.transport.abort()

    def pause_writing(self) -> None:
        self.is_full = True

    def resume_writing(self) -> None:
        self.is_full = False
        self.changed.set()

    def is_usable(self) -> bool:
        return not self.parts and super().is_usable()

    async def change(self, timeout: float | None) -> None:
        self.changed.clear()
        async with asyncio.timeout(timeout):
            await self.changed.wait()

    async def connect(self, timeout: float) -> None:
        loop = asyncio.get_running_loop()
        connect: Any = loop.create_connection
        if isinstance(loop, asyncio.BaseEventLoop):  # uvloop lacks the option
            connect = functools.partial(connect, happy_eyeballs_delay=NEXT_ADDRESS_TIME, interleave=1)
        async with asyncio.timeout(timeout):
            await connect(lambda: self, self.host, self.port, ssl=self.tls)

    async def write(self, data: bytes, timeout: float) -> None:
        if not self.transport or self.transport.is_closing():
            raise ConnectionError("the server has closed the connection")
        self.transport.write(data)
        while self.is_full and self.transport:
            await self.change(timeout)

    async def read(self, timeout: float) -> bytes:
        while self.transport and not self.parts:
            await self.change(timeout)
        if self.error and not self.parts:
            raise ConnectionError(str(self.error))
        return self.parts.popleft() if self.parts else b""

    async def close(self) -> None:
        if self.transport and self.connected:
            shut_down(self.connected)  # a child process may have the socket too
            self.transport.abort()
        while self.transport:
            await self.change(None)
