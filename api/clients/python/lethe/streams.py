# SPDX-License-Identifier: Apache-2.0
"""Iterators over results that come in several replies.

A stream holds no connection between two items, so one that is abandoned leaks nothing. Its source moves on only after
a complete reply, so the iteration can continue after an error or a cancel.
"""
import collections
from collections.abc import Callable, Iterable, Mapping
from typing import Generic, Self, TypeVar

from .errors import Unavailable, problem_of, require
from .parameters import Members, name_of, whole
from .payloads import Json, message_of
from .shapes import ExportedMessage, Message
from .transport import SCAN_TIME, Request, Transport
from .waiting import Stop, Stopped, finish

T = TypeVar("T")

FIRST_PAGE = 16  # each page is twice as long as the one before, so a caller that stops early has read little
MAX_PAGE = 1000
SMALL_LIMIT = 100  # is read in one request
MAX_KEPT_PAGES = 8  # by Newest; a page has up to about 1 MiB
EXPORT_BYTES = 4 << 20  # of one request


def placed_message_of(item: Json) -> Json:
    return message_of(item) | {"channel": name_of(item)}


class Source(Generic[T]):
    is_endless = False
    is_done = False
    position: str | None = None
    unmatched_from_uids: list[str] | None = None
    error: Exception | None = None  # is raised after the items that were read, so that it keeps none of them back

    async def read(self, stop: Stop) -> list[T]:
        """Returns the next items, which may be none."""
        raise NotImplementedError


class BaseStream(Generic[T]):
    def __init__(self, source: Source[T], stop: Stop) -> None:
        self._source = source
        self._stop = stop
        self._items: collections.deque[T] = collections.deque()

    @property
    def position(self) -> str | None:
        """Of `history`, after its last message: a `tail` from here has all later messages, edits and deletes."""
        return self._source.position

    @property
    def unmatched_from_uids(self) -> list[str] | None:
        """Of `export` with a set of users or own_prefix, after its last message: the users who have none."""
        return self._source.unmatched_from_uids

    def close(self) -> None:
        """Ends the iteration at once, also while it waits. Any thread or task can call it."""
        self._stop.set()

    def _is_ready(self) -> bool:
        """The usual case of `_has_item`, without the cost of a coroutine."""
        return bool(self._items) and not self._stop.is_set()

    async def _has_item(self) -> bool:
        try:
            self._stop.check()
            while not self._items:
                if error := self._source.error:
                    self._source.error = None
                    raise error
                if self._source.is_done:
                    break
                self._items.extend(await self._source.read(self._stop))
        except Stopped:
            return False
        return bool(self._items)


class Stream(BaseStream[T]):
    """For `for` and `with`."""

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> T:
        if not (self._is_ready() or finish(self._has_item())):
            raise StopIteration
        return self._items.popleft()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


class AsyncStream(BaseStream[T]):
    """For `async for` and `async with`."""

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> T:
        if not (self._is_ready() or await self._has_item()):
            raise StopAsyncIteration
        return self._items.popleft()

    async def aclose(self) -> None:
        self.close()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        self.close()


class Pages(Source[T]):
    """The items in `member` of a list. `filters` go with each request, and `start` only with the first."""

    def __init__(
        self,
        net: Transport,
        path: str,
        member: str,
        convert: Callable[[Json], T],
        limit: int | None,
        filters: Mapping[str, object] | None = None,
        start: Mapping[str, object] | None = None,
    ) -> None:
        self.net = net
        self.path = path
        self.member = member
        self.convert = convert
        self.left = None if limit is None else whole("limit", limit)
        self.filters = filters or {}
        self.start = self.place = start or {}
        self.size = limit if limit and limit <= SMALL_LIMIT else FIRST_PAGE
        self.has_more = True
        self.damaged: list[Json] = []
        self.is_done = limit == 0

    def query(self) -> Members:
        return {**self.filters, **self.place, "limit": min(self.size, self.left or self.size)}

    def request(self) -> Request:
        return Request("GET", self.path, query=self.query(), expect=self.member)

    async def read(self, stop: Stop | None) -> list[T]:
        page = await self.net.read(self.request(), stop)
        if page.get("unknown"):
            raise Unavailable(problem_of("no_leader", f"the list is incomplete: {page['unknown']}"))
        items = page[self.member]
        self.place = {"cursor": page["next_cursor"]}
        self.position = page.get("position")
        self.size = min(2 * self.size, MAX_PAGE)
        if self.left is not None:
            self.left -= len(items)
        self.has_more = page["more"]
        self.is_done = not self.has_more or (self.left is not None and self.left <= 0)

        self.damaged += page.get("damaged", [])
        if self.is_done and self.damaged:
            self.error = Unavailable(problem_of("damaged", f"damaged messages: {self.damaged}"))
        return [self.convert(item) for item in items]


class ListedMessages(Pages[Message]):
    """The messages with given seqs. Such a read takes no limit."""

    def __init__(self, net: Transport, path: str, seqs: Iterable[int]) -> None:
        require(isinstance(seqs, Iterable), "'seqs' must be a list")
        wanted = sorted({whole("seq", seq, 1) for seq in seqs})
        require(len(wanted) <= MAX_PAGE, f"'seqs' must have at most {MAX_PAGE} numbers")
        super().__init__(net, path, "messages", message_of, None, {"seqs": wanted})
        self.is_done = not wanted

    def query(self) -> Members:
        return {**self.filters, **self.place}


class Hits(Pages[ExportedMessage]):
    """The pages of a search, whose parameters are in the body."""

    def __init__(self, net: Transport, search: Members, limit: int | None) -> None:
        super().__init__(net, "/v1/messages:search", "messages", placed_message_of, limit, search)

    def request(self) -> Request:
        return Request("POST", self.path, self.query(), expect=self.member, silence=SCAN_TIME)


class Reversed(Source[T]):
    """Reads all pages, and then returns their items from the last to the first."""

    def __init__(self, pages: Pages[T]) -> None:
        self.pages = pages
        self.items: list[T] = []

    async def read(self, stop: Stop | None) -> list[T]:
        while not self.pages.is_done:
            self.items += await self.pages.read(stop)
        self.position = self.pages.position
        self.error = self.pages.error
        self.is_done = True
        return self.items[::-1]


class Newest(Source[Message]):
    """Returns the messages of descending pages, oldest first. If they are too many to keep, it reads them twice:
    backwards to find the oldest one, and then forwards."""

    def __init__(self, backwards: Pages[Message]) -> None:
        self.backwards = backwards
        self.forwards: Pages[Message] | None = None
        self.page_count = 0
        self.kept: list[Message] = []
        self.oldest_seq = self.newest_seq = 0

    async def read(self, stop: Stop) -> list[Message]:
        backwards = self.backwards
        while not backwards.is_done:
            if messages := await backwards.read(stop):
                self.newest_seq = self.newest_seq or messages[0]["message_seq"]
                self.oldest_seq = messages[-1]["message_seq"]
                self.page_count += 1
                self.kept = self.kept + messages if self.page_count <= MAX_KEPT_PAGES else []
        self.position = backwards.position  # it is older than all messages of both directions

        if self.page_count <= MAX_KEPT_PAGES:
            self.is_done, self.error = True, backwards.error
            return self.kept[::-1]

        if self.forwards is None:
            bounds = {"after_seq": self.oldest_seq - 1, "before_seq": self.newest_seq + 1, "order": "asc"}
            start = {**backwards.start, **bounds}
            self.forwards = Pages(backwards.net, backwards.path, "messages", message_of, None, start=start)
        messages = await self.forwards.read(stop)
        if self.forwards.is_done:
            self.is_done, self.error = True, self.forwards.error or backwards.error
        return messages


class Export(Source[ExportedMessage]):
    def __init__(self, net: Transport, selector: Members) -> None:
        self.net = net
        self.selector = selector
        self.cursor: str | None = None

    async def read(self, stop: Stop) -> list[ExportedMessage]:
        request = Request("POST", "/v1/messages:export", self.selector, {"cursor": self.cursor}, silence=SCAN_TIME)
        request.is_last_line = lambda line, size: "done" in line or size >= EXPORT_BYTES
        lines = await self.net.read(request, stop)
        self.is_done = "done" in lines[-1]
        if self.is_done:
            self.unmatched_from_uids = lines.pop().get("unmatched_from_uids")
        for line in lines:
            self.cursor = line.pop("cursor")
        return [placed_message_of(line) for line in lines]
