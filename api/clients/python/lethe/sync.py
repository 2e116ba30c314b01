# SPDX-License-Identifier: Apache-2.0
"""Keeps the copies of a cache equal to their channels.

A copy is always right as of its position. A reply is applied only to a copy that still has the position of the request.
A page of older messages is read and stored while that position cannot move, so no delete can pass it.

Each round does all that it can for each channel. What has failed for some of them is retried or reported after it.
"""
import collections
import contextlib
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import AbstractAsyncContextManager

from . import copies
from .errors import Unavailable, error_of, require
from .parameters import channel_members, given, name_of, path_of, whole
from .payloads import Json, message_of
from .shapes import Cache, Copy, Message
from .streams import Pages, Reversed, Source
from .tail import QUIET_PAUSE
from .transport import MAX_WAIT, Attempts, Failed, Request, Transport
from .waiting import Stop, Stopped

MAX_CHANNELS = 1024  # of one request
POLL_PAUSE = 1  # seconds between two rounds, if one request cannot wait for all channels
LOST_POSITION = ("unknown_history", "bad_position")


def parts_of(names: list[str]) -> Iterator[list[str]]:
    for at in range(0, len(names), MAX_CHANNELS):
        yield names[at : at + MAX_CHANNELS]


class Sync:
    def __init__(self, net: Transport, cache: Cache, channels: Iterable[str], newest: int | None) -> None:
        require(not isinstance(channels, str), "'channels' must be a list")
        self.net = net
        self.cache = copies.Copies(cache, net.waiter)
        self.names = list(dict.fromkeys(channels))
        self.newest = None if newest is None else whole("newest", newest, 1, copies.MAX_NEWEST)
        self.latest: dict[str, Copy] = {}  # as they were last read or written
        self.reported: dict[str, object] = {}  # the summaries that the caller knows
        self.errors: dict[str, Exception] = {}  # of this round
        self.outages: dict[str, Failed] = {}  # of this round; another one may succeed
        self.retries: Attempts | None = None  # since the outages began
        self.stop: Stop | None = None

    async def run(self, wait: float, stop: Stop | None) -> list[str]:
        """Returns the channels that have changed. It waits up to `wait` seconds for one."""
        changed, error = await self.rounds(wait, stop, is_watch=False)
        if error:
            raise error
        return changed

    async def rounds(self, wait: float, stop: Stop | None, is_watch: bool) -> tuple[list[str], Exception | None]:
        """Returns the channels that have changed since the last call, and the error of a channel that has failed.

        is_watch: changes do not wait for the end of an outage, because the next call continues the retries.
        """
        self.stop = stop
        end = time.monotonic() + wait
        can_wait = 0 < len(self.names) <= MAX_CHANNELS
        while True:
            await self.prepare()
            is_settled = not self.errors and all(map(self.is_settled, self.names))
            await self.catch_up(min(end - time.monotonic(), MAX_WAIT) if can_wait and is_settled else 0)
            await self.complete()

            must_retry = await self.pause_after_outage()
            changed = [name for name in self.latest if self.has_changed(name)]
            if must_retry and not (is_watch and changed):
                continue

            error = None if must_retry else next(iter(self.errors.values()), None)
            if changed or error or time.monotonic() >= end:
                self.reported.update({name: copies.summary(self.latest[name]) for name in changed})
                return changed, error
            pause = QUIET_PAUSE if can_wait else POLL_PAUSE
            await self.net.waiter.wait(stop, timeout=min(end - time.monotonic(), pause))

    async def pause_after_outage(self) -> bool:
        """Returns whether another round must retry some channels. After `retry_for`, an outage becomes an error."""
        if self.outages:
            name, outage = next(iter(self.outages.items()))
            self.retries = self.retries or Attempts(self.net, stop=self.stop)
            try:
                await self.retries.failed(outage)
                return True
            except Unavailable as error:
                self.errors[name] = error

        self.retries = None
        return False

    @contextlib.contextmanager
    def step_of(self, name: str) -> Iterator[None]:
        """An error in the block, also one of the cache, ends the round only for this channel."""
        try:
            yield
        except Exception as error:
            is_offline = isinstance(error, Unavailable) and error.code != "damaged"
            if is_offline or isinstance(error, Stopped):
                raise
            self.errors[name] = error

    def working(self, names: Iterable[str]) -> list[str]:
        return [name for name in names if name not in self.errors and name not in self.outages]

    def has_changed(self, name: str) -> bool:
        return copies.summary(self.latest[name]) != self.reported[name]

    def is_settled(self, name: str) -> bool:
        copy = self.latest[name]
        has_work = copy["position"] is None or copy["needs_count"] or copies.shortfall(copy) > 0
        return not has_work and not self.has_changed(name)

    async def update(self, name: str, change: Callable[[Copy], Copy]) -> Copy:
        self.latest[name] = await self.cache.update(name, change)
        return self.latest[name]

    def position_turn(self, name: str) -> AbstractAsyncContextManager[None]:
        """Only the holder of this turn moves the position of a copy."""
        return self.net.waiter.turn("position", id(self.cache.cache), name, stop=self.stop)

    async def prepare(self) -> None:
        """Begins a round with what needs no network."""
        self.errors.clear()
        self.outages.clear()

        for name in self.names:

            def change(copy: Copy) -> Copy:
                self.reported.setdefault(name, copies.summary(copy))
                return copies.with_newest(copy, self.newest)

            with self.step_of(name):
                channel_members(name)  # the server would refuse the whole request for one bad name
                await self.update(name, change)

    async def ask(self, asked: dict[str, Copy], newest: int | None, wait: float) -> Json:
        entries = [
            channel_members(name) | given({"position": copy["position"], "read_seq": copy["read_seq"]})
            for name, copy in asked.items()
        ]
        body = given({"newest": newest, "channels": entries})
        return await self.net.read(Request("POST", "/v1/channels:sync", body, expect="channels", wait=wait), self.stop)

    def groups_of(self, names: list[str], is_first: bool) -> dict[int | None, list[str]]:
        """Groups channels by the `newest` of their request.

        At first, one request with the lowest limit serves all copies that have a position. It is usually enough.
        """
        limits = {name: copies.limit_of(self.latest[name]) for name in names}
        lowest = min(filter(None, limits.values()), default=None)
        groups = collections.defaultdict(list)
        for name, limit in limits.items():
            groups[lowest if is_first and self.latest[name]["position"] else limit].append(name)
        return groups

    async def catch_up(self, wait: float) -> None:
        groups = self.groups_of(self.working(self.names), is_first=True)
        while groups:
            again: dict[str, None] = {}
            for newest, names in groups.items():
                for part in parts_of(names):
                    asked = {name: self.latest[name] for name in part}
                    reply = await self.ask(asked, newest, wait)
                    again |= dict.fromkeys(part if reply["more"] else [])
                    for change in reply["channels"]:
                        name = name_of(change)
                        with self.step_of(name):
                            if not await self.apply(name, change, asked[name], newest):
                                again[name] = None

            wait = 0
            groups = self.groups_of(self.working(again), is_first=False)

    async def apply(self, name: str, change: Json, asked: Copy, newest: int | None) -> bool:
        """Applies one channel of a reply. Returns False if the channel must be asked again."""
        if change["status"] >= 500:
            self.outages[name] = Failed(change)
            return False

        if change["status"] == 403:  # no delete would reach the copy any more. It is read anew if access returns
            await self.update(name, lambda copy: copies.empty(copy["read_seq"], copy["newest"]))
        is_lost = change.get("code") in LOST_POSITION
        if change["status"] != 200 and not is_lost:
            raise error_of(change)

        is_applied = False

        def changed(copy: Copy) -> Copy:
            nonlocal is_applied
            copy = copies.with_newest(copy, self.newest)  # the caller may have removed the copy from the cache
            if copy["position"] != asked["position"]:
                return copy
            if is_lost:
                return copies.empty(copy["read_seq"], copy["newest"])
            if "gap" in change and newest != copies.limit_of(copy):
                return copy
            is_applied = True
            return copies.with_count(copies.with_change(copy, change), change, asked["read_seq"])

        async with self.position_turn(name):
            await self.update(name, changed)
        return is_applied

    async def complete(self) -> None:
        """Reads what a sync from a position does not bring: older messages, and the count for a new read_seq."""
        for name in self.working(self.names):
            if missing := copies.shortfall(self.latest[name]):
                with self.step_of(name):
                    await self.extend(name, missing, is_scrolling=False)

        for part in parts_of([name for name in self.working(self.names) if self.latest[name]["needs_count"]]):
            asked = {name: copies.altered(self.latest[name], position=None) for name in part}
            reply = await self.ask(asked, 1, 0)
            for change in reply["channels"]:  # a channel that is left out stays a lower bound until the next sync
                if change["status"] == 200:
                    name = name_of(change)
                    with self.step_of(name):
                        await self.update(name, lambda copy: copies.with_count(copy, change, asked[name]["read_seq"]))

    async def extend(self, name: str, limit: int, is_scrolling: bool) -> list[Message]:
        """Adds older messages to a copy, and returns them."""
        async with self.position_turn(name):
            while True:
                asked = await self.cache.load(name)
                if asked["position"] is None or not asked["has_older"]:
                    return []
                start = {"before_seq": asked["first_seq"], "order": "desc"}
                pages = Pages(self.net, path_of(name) + "/messages", "messages", copies.copied, limit, start=start)
                older = await Reversed(pages).read(self.stop)
                if pages.error:  # a copy has no holes
                    raise pages.error

                is_stored = False

                def extended(copy: Copy) -> Copy:
                    nonlocal is_stored
                    # `trim` or another process can have changed the copy.
                    is_stored = (copy["position"], copy["first_seq"]) == (asked["position"], asked["first_seq"])
                    if not is_stored:
                        return copy
                    copy = copies.altered(copy, is_scrolled=copy["is_scrolled"] or is_scrolling)
                    return copies.with_older(copy, older, pages.has_more)

                await self.update(name, extended)
                if is_stored:
                    return [message_of(one) for one in older]


async def load_older(net: Transport, cache: Cache, channel: str, limit: int) -> list[Message]:
    sync = Sync(net, cache, [channel], whole("limit", limit, 1, copies.MAX_NEWEST))
    if (await sync.cache.load(channel))["position"] is not None:
        return await sync.extend(channel, limit, is_scrolling=True)
    await sync.run(0, None)
    return copies.messages_of(await sync.update(channel, lambda copy: copies.altered(copy, is_scrolled=True)))


class Watch(Source[list[str]]):
    is_endless = True

    def __init__(self, sync: Sync, heartbeat: float) -> None:
        self.sync = sync
        self.heartbeat = heartbeat
        self.wait = 0.0  # the first item comes at once

    async def read(self, stop: Stop) -> list[list[str]]:
        changed, self.error = await self.sync.rounds(self.wait, stop, is_watch=True)
        if self.error and not changed:
            return []

        self.wait = self.heartbeat
        return [changed]
