# SPDX-License-Identifier: Apache-2.0
"""How a call waits: in a thread for Client, and in an event loop for AsyncClient.

The client is written once, with `async` and `await`. With BlockingWaiter a coroutine never suspends, so `finish` can
run it without an event loop.
"""
import asyncio
import concurrent.futures
import contextlib
import contextvars
import inspect
import os
import threading
from collections.abc import AsyncIterator, Awaitable, Callable, Hashable, Iterator
from typing import Any, TypeVar

from .errors import Invalid, problem_of, require

T = TypeVar("T")
Pending = asyncio.Future[Any] | concurrent.futures.Future[Any]


class Stopped(Exception):
    """The stream or its client was closed."""


class Stop:
    """Ends waits, from any thread. It also counts as set when its parent is."""

    def __init__(self, parent: "Stop | None" = None) -> None:
        self.parent = parent
        self.was_set = False
        self.callbacks: set[Callable[[], None]] = set()

    def set(self) -> None:
        self.was_set = True
        for callback in self.callbacks.copy():
            callback()

    @property
    def chain(self) -> "list[Stop]":
        return [self, *self.parent.chain] if self.parent else [self]

    def is_set(self) -> bool:
        return self.was_set or (self.parent is not None and self.parent.is_set())

    def check(self) -> None:
        if self.is_set():
            raise Stopped

    @contextlib.contextmanager
    def calling(self, callback: Callable[[], None]) -> Iterator[None]:
        """Calls `callback` if the stop is set during the block, and raises Stopped afterwards."""
        try:
            for stop in self.chain:
                stop.callbacks.add(callback)
            self.check()
            yield
            self.check()
        finally:
            for stop in self.chain:
                stop.callbacks.discard(callback)


# Who has the turn for a key. The future ends with the turn.
turns: dict[Hashable, concurrent.futures.Future[None]] = {}
started: set[Pending] = set()  # an event loop has only weak references to its tasks


class Waiter:
    """Waits in the running event loop."""

    async def wait(self, stop: Stop | None, pending: Pending | None = None, timeout: float | None = None) -> None:
        """Returns when `pending` is done, or after `timeout` seconds. It never cancels `pending`."""
        loop = asyncio.get_running_loop()
        woken = asyncio.Event()

        def wake(*_: object) -> None:
            with contextlib.suppress(RuntimeError):  # the loop is closed
                loop.call_soon_threadsafe(woken.set)

        if pending is not None:
            pending.add_done_callback(wake)
        with (stop or Stop()).calling(wake), contextlib.suppress(TimeoutError):
            async with asyncio.timeout(timeout):
                await woken.wait()

    async def result_of(self, value: Any) -> Any:
        """Takes what a method of a cache or a store has returned, and waits until that method has finished."""
        while True:
            is_generator = inspect.isgenerator(value) or inspect.isasyncgen(value)
            require(not is_generator, "a method of a cache or a store must not be a generator")
            if isinstance(value, concurrent.futures.Future):
                await self.wait(None, value)
                value = value.result()
            elif inspect.isawaitable(value):
                value = await self.complete(value)
            else:
                return value

    async def complete(self, awaitable: Awaitable[T]) -> T:
        return await awaitable

    def start(self, work: Callable[[], Awaitable[object]]) -> Pending:
        """Runs `work` where no cancel of the caller reaches it."""
        task = asyncio.ensure_future(work())
        started.add(task)
        task.add_done_callback(started.discard)
        task.add_done_callback(lambda _: task.cancelled() or task.exception())  # the caller may have left
        return task

    @contextlib.asynccontextmanager
    async def running(self, work: Callable[[], Awaitable[None]]) -> AsyncIterator[Pending]:
        """Runs `work` beside the block, whose end cancels it."""
        task = asyncio.ensure_future(work())
        try:
            yield task
        finally:
            task.cancel()
            await asyncio.gather(task, return_exceptions=True)

    @contextlib.asynccontextmanager
    async def turn(self, *key: Hashable, stop: Stop | None = None) -> AsyncIterator[None]:
        """A lock for each key, which all threads and event loops of a process share."""
        key = (os.getpid(), *key)  # a child does not wait for the threads of its parent
        mine: concurrent.futures.Future[None] = concurrent.futures.Future()
        try:
            while (holder := turns.setdefault(key, mine)) is not mine:
                await self.wait(stop, holder)
            yield
        finally:
            if turns.get(key) is mine:
                del turns[key]
            mine.set_result(None)


class BlockingWaiter(Waiter):
    """Blocks the caller's thread."""

    async def wait(self, stop: Stop | None, pending: Pending | None = None, timeout: float | None = None) -> None:
        woken = threading.Event()
        if pending is not None:
            pending.add_done_callback(lambda _: woken.set())
        with (stop or Stop()).calling(woken.set):
            woken.wait(timeout)

    async def complete(self, awaitable: Awaitable[T]) -> T:
        if inspect.iscoroutine(awaitable):
            awaitable.close()
        detail = "an async method or callback needs AsyncClient, mark_read_async or trim_async"
        raise Invalid(problem_of("bad_parameter", detail))

    def start(self, work: Callable[[], Awaitable[object]]) -> Pending:
        future: concurrent.futures.Future[object] = concurrent.futures.Future()

        def run() -> None:
            try:
                future.set_result(finish(work()))
            except BaseException as error:
                future.set_exception(error)

        threading.Thread(target=contextvars.copy_context().run, args=(run,), name="lethe", daemon=True).start()
        return future

    @contextlib.asynccontextmanager
    async def running(self, work: Callable[[], Awaitable[None]]) -> AsyncIterator[Pending]:
        """A thread cannot be cancelled, so it can outlast the block."""
        yield self.start(work)


def finish(call: Awaitable[T]) -> T:
    """Runs a coroutine that waits only with a BlockingWaiter."""
    try:
        next(call.__await__())
    except StopIteration as end:
        result: T = end.value
        return result
    raise AssertionError("a blocking call has suspended")
