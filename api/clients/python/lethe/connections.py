# SPDX-License-Identifier: Apache-2.0
"""Connections to the nodes. Three rules keep the reply of one call from reaching another:

1. An exchange has a connection to itself, and returns it to the pool only after a complete reply.
2. A connection is used only in the process and the event loop that opened it.
3. A cancel does not reach the connection, because the pool of httpx can leak or stay locked then. The exchange runs in
   a task of its own, and ends because its socket is shut down.

A connection is a socket (sockets.py), or with the option `http_client` an httpx client (httpx_clients.py).
"""
import asyncio
import collections
import concurrent.futures
import contextlib
import contextvars
import os
import ssl
import threading
import time
import weakref
from collections.abc import AsyncGenerator, Awaitable, Callable

import httpx

from .errors import require
from .exchanges import GIVEN_UP, Connection, Exchange
from .httpx_clients import AsyncHttpxConnection, BlockingHttpxConnection, HttpClient, HttpxConnection
from .leaders import TICK, WATCH_AFTER
from .sockets import AsyncConnection, BlockingConnection, SocketConnection
from .waiting import BlockingWaiter, Pending, Stop, Waiter, finish

MAX_IDLE = 16  # connections to each node
CONNECT_TIME = 1.5  # seconds for a blocking exchange that is watched, because it has no socket to shut down yet

Look = Callable[[], Awaitable[bool]]  # is called at each TICK of an exchange, and returns True to give it up


class Idle:
    """The idle connections of one process and event loop."""

    def __init__(self) -> None:
        self.by_server: dict[str, collections.deque[Connection]] = collections.defaultdict(collections.deque)
        self.is_closed = False
        self.closer: AsyncGenerator[None, None] | None = None

        # The sockets must not be garbage together with `closer`. The collector would close them first, and `closer`
        # would then make the event loop forget the new sockets that have got their descriptors.
        weakref.finalize(self, id, self.by_server)

    def take(self, server: str) -> Connection | None:
        try:
            return self.by_server[server].pop()
        except IndexError:
            return None

    def keep(self, server: str, connection: Connection) -> bool:
        has_room = not self.is_closed and len(self.by_server[server]) < MAX_IDLE
        if has_room:
            self.by_server[server].append(connection)
        return has_room

    def take_all(self) -> list[Connection]:
        self.is_closed = True
        connections = []
        for server in list(self.by_server):
            while connection := self.take(server):
                connections.append(connection)
        return connections


Owner = tuple[int, asyncio.AbstractEventLoop | None]  # a process, and an event loop


class Pool:
    """Runs exchanges in the running event loop."""

    http_class: type = httpx.AsyncClient
    httpx_connection_class: type[HttpxConnection] = AsyncHttpxConnection
    connection_class: type[SocketConnection] = AsyncConnection
    waiter = Waiter()

    def __init__(self, tls: ssl.SSLContext, http_client: HttpClient | Callable[[], HttpClient] | None) -> None:
        is_valid = http_client is None or callable(http_client) or isinstance(http_client, self.http_class)
        require(is_valid, f"'http_client' must be an httpx.{self.http_class.__name__}, or a function that returns one")
        self.tls = tls
        self.http_client = http_client
        self.is_shared = isinstance(http_client, self.http_class)  # its exchanges cannot be aborted
        self.first_pid = os.getpid()
        self.first_owner: Owner | None = None
        self.idle: dict[Owner, Idle] = {}
        self.tasks: set[Pending] = set()

    def owner(self) -> Owner:
        return os.getpid(), asyncio.get_running_loop()

    def own_idle(self) -> Idle:
        owner = self.owner()
        if idle := self.idle.get(owner):
            return idle
        for pid, loop in list(self.idle):
            # Inherited connections are only dropped. To shut them down would break them for the parent too.
            if pid != os.getpid() or (loop and loop.is_closed()):
                self.idle.pop((pid, loop), None)
        return self.idle.setdefault(owner, Idle())

    def new_connection(self, server: str) -> Connection:
        if self.http_client is None:
            return self.connection_class(server, self.tls)
        if callable(self.http_client):
            return self.httpx_connection_class(self.http_client(), is_ours=True)
        self.first_owner = self.first_owner or (self.first_pid, self.owner()[1])
        detail = "'http_client' belongs to another process or event loop: pass a function that returns a new client"
        require(self.owner() == self.first_owner, detail)
        return self.httpx_connection_class(self.http_client, is_ours=False)

    async def run(self, exchange: Exchange, stop: Stop | None, look: Look | None) -> None:
        """Raises the errors of httpx, or Stopped."""
        pending = await self.start(exchange)
        try:
            await self.waiter.wait(stop, pending, WATCH_AFTER if look else None)
            while look and not pending.done():
                if await look():
                    raise httpx.ReadError(GIVEN_UP)
                await self.waiter.wait(stop, pending, TICK)
        finally:
            exchange.abort()  # does nothing if the exchange has ended
        if error := pending.result():
            raise error

    async def start(self, exchange: Exchange) -> Pending:
        """Begins the exchange, and does not wait for it. The result is its error, or None."""
        idle = self.own_idle()
        if idle.closer is None:
            idle.closer = self.close_with_loop(idle)
            await anext(idle.closer)
        task = asyncio.create_task(self.error_of(exchange, idle))
        self.tasks.add(task)
        task.add_done_callback(self.tasks.discard)
        return task

    async def error_of(self, exchange: Exchange, idle: Idle) -> Exception | None:
        """A task must not raise: httpx can turn the cancel at the end of a loop into an error, which asyncio logs."""
        try:
            await self.perform(exchange, idle)
        except Exception as error:
            return error
        return None

    async def close_with_loop(self, idle: Idle) -> AsyncGenerator[None, None]:
        """asyncio closes a suspended generator before its loop ends, and when it is garbage."""
        try:
            yield
        finally:
            await self.close_idle(idle)

    async def reuse(self, server: str, idle: Idle) -> Connection | None:
        while (connection := idle.take(server)) and not connection.is_usable():
            await connection.close()
        return connection

    async def perform(self, exchange: Exchange, idle: Idle, stop: Stop | None = None) -> None:
        server = exchange.server
        connection = exchange.connection or await self.reuse(server, idle) or self.new_connection(server)
        exchange.connection = connection
        is_complete = False
        try:
            with stop.calling(exchange.abort) if stop else contextlib.nullcontext():
                is_complete = await connection.transfer(exchange)
        finally:
            is_reusable = exchange.detach() and is_complete
            if connection.is_ours and not (is_reusable and idle.keep(server, connection)):
                await connection.close()

    async def close_idle(self, idle: Idle) -> None:
        for connection in idle.take_all():
            await connection.close()

    async def close(self) -> None:
        """Closes the idle connections of the caller's process and loop. Busy ones are closed after their exchange."""
        if idle := self.idle.pop(self.owner(), None):
            await self.close_idle(idle)


class Watcher:
    """One thread of a process looks at all blocking exchanges that are watched. It ends when there are none."""

    def __init__(self) -> None:
        self.lock = threading.RLock()  # a signal handler may use the client while its thread is in `add`
        self.looks: dict[Exchange, Look] = {}
        self.thread: threading.Thread | None = None

    def add(self, exchange: Exchange, look: Look) -> None:
        with self.lock, contextlib.suppress(RuntimeError):  # no thread can start, as in an `atexit` function
            self.looks[exchange] = look
            if not (self.thread and self.thread.is_alive()):
                self.thread = threading.Thread(target=self.work, name="lethe", daemon=True)
                self.thread.start()

    def work(self) -> None:
        while True:
            time.sleep(TICK)
            with self.lock:
                if not (looks := self.looks.copy()):
                    self.thread = None
                    return

            for exchange, look in looks.items():
                if finish(look()):
                    exchange.abort()


watchers: dict[int, Watcher] = {}  # by process: a child has neither the thread nor the exchanges of its parent


class BlockingPool(Pool):
    """Runs an exchange in the caller's thread. Nothing can interrupt that thread while it connects, which httpx may
    do at any time. So if the caller must be able to stop at once, such an exchange runs in a new thread."""

    http_class = httpx.Client
    httpx_connection_class = BlockingHttpxConnection
    connection_class = BlockingConnection
    waiter = BlockingWaiter()

    def owner(self) -> Owner:
        return os.getpid(), None

    async def run(self, exchange: Exchange, stop: Stop | None, look: Look | None) -> None:
        idle = self.own_idle()
        if stop and self.http_client is None:
            exchange.connection = await self.reuse(exchange.server, idle)
        if stop and exchange.connection is None:
            return await super().run(exchange, stop, look)

        watcher = watchers.get(os.getpid()) or watchers.setdefault(os.getpid(), Watcher())
        try:
            if look:
                exchange.connect_timeout = min(exchange.connect_timeout, CONNECT_TIME)
                watcher.add(exchange, look)
            await self.perform(exchange, idle, stop)
        except httpx.RequestError:
            if stop:
                stop.check()
            raise
        finally:
            watcher.looks.pop(exchange, None)
        exchange.check()  # the reply may be incomplete

    async def start(self, exchange: Exchange) -> Pending:
        done: concurrent.futures.Future[BaseException | None] = concurrent.futures.Future()

        def work() -> None:
            try:
                finish(self.perform(exchange, self.own_idle()))
            except BaseException as error:
                done.set_result(error)
            else:
                done.set_result(None)

        try:
            threading.Thread(target=contextvars.copy_context().run, args=(work,), name="lethe", daemon=True).start()
        except RuntimeError:  # no thread can start, as in an `atexit` function
            work()
        return done
