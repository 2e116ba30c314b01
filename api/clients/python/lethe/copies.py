# SPDX-License-Identifier: Apache-2.0
"""How a Copy changes. Nothing here uses the network, and no function changes its arguments.

Only a reply removes a message, also one that has expired. The clock of the device can be wrong, so it only hides.
"""
import bisect
import json
import time
from collections.abc import Callable
from typing import cast

from .parameters import whole
from .payloads import Json, has_json_number, message_of, to_json
from .shapes import Cache, CopiedMessage, Copy, Message, SeqRange
from .waiting import BlockingWaiter, Waiter, finish

MAX_NEWEST = 10000  # the limit of the server
MAX_CATCH_UP = 1000  # a scrolled copy that has missed more messages starts again with the newest


def empty(read_seq: int = 0, newest: int | None = 0) -> Copy:
    return {
        "messages": [],
        "unread_count": 0,
        "unread_is_lower_bound": False,
        "read_seq": read_seq,
        "has_older": True,
        "position": None,
        "first_seq": 1,
        "newest": newest,
        "is_scrolled": False,
        "needs_count": False,
    }


def altered(copy: Copy, **members: object) -> Copy:
    return cast(Copy, {**copy, **members})


def is_expired(message: CopiedMessage) -> bool:
    return "expires_at" in message and message["expires_at"] <= time.time() * 1000


def progress(message: CopiedMessage) -> tuple[int, bool, int]:
    """Grows with each change of a message. An open one grows and closes without a new version."""
    is_open = message.get("state") == "open"
    return message["version"], not is_open, len(message["payload"]) if is_open else 0


def summary(copy: Copy) -> object:
    """Differs between two copies that look different to a reader."""
    versions = [(one["message_id"], progress(one), is_expired(one)) for one in copy["messages"]]
    return copy["unread_count"], copy["unread_is_lower_bound"], versions


def copied(item: Json) -> CopiedMessage:
    """Turns a message of a reply into plain JSON."""
    message: Json = {"version": 1, **item}
    if has_json_number(item["payload"]):
        message["payload_json"] = to_json(item["payload"])
        message["payload"] = json.loads(json.dumps(item["payload"]))
    return cast(CopiedMessage, message)


def limit_of(copy: Copy) -> int | None:
    """How many new messages a sync may have to bring. None: all."""
    if copy["newest"] is not None and copy["is_scrolled"]:
        return max(copy["newest"], MAX_CATCH_UP)
    return copy["newest"]


def shortfall(copy: Copy) -> int:
    """How many older messages the copy lacks, after deletes or because it is to keep more."""
    if copy["position"] is None or not copy["has_older"]:
        return 0
    return max((copy["newest"] or 0) - len(copy["messages"]), 0)


def without_oldest(copy: Copy) -> Copy:
    newest = copy["newest"]
    if not newest or copy["is_scrolled"] or len(copy["messages"]) <= newest:
        return copy
    messages = copy["messages"][-newest:]
    return altered(copy, messages=messages, first_seq=messages[0]["message_seq"], has_older=True)


def without_ranges(messages: list[CopiedMessage], ranges: list[SeqRange]) -> list[CopiedMessage]:
    kept = list(messages)
    for gone in ranges:
        start = bisect.bisect_left(kept, gone["start_seq"], key=lambda one: one["message_seq"])
        end = bisect.bisect_right(kept, gone["end_seq"], key=lambda one: one["message_seq"])
        del kept[start:end]
    return kept


def with_newest(copy: Copy, newest: int | None) -> Copy:
    """A copy never shrinks here, so an inbox and an open room can share it."""
    if copy["newest"] == 0:
        return altered(copy, newest=newest)
    if copy["newest"] is None or newest is None:
        return copy
    return altered(copy, newest=max(copy["newest"], newest))


def with_read_seq(copy: Copy, seq: int) -> Copy:
    """Counts the unread messages in the copy. If it may lack some of them, the server has to count."""
    unread = sum(one["message_seq"] > seq for one in copy["messages"])
    may_lack = copy["has_older"] and seq + 1 < copy["first_seq"]
    return altered(copy, read_seq=seq, unread_count=unread, unread_is_lower_bound=may_lack, needs_count=may_lack)


def with_count(copy: Copy, change: Json, read_seq: int) -> Copy:
    """Takes the unread count of a reply. read_seq: that of the request."""
    if copy["read_seq"] != read_seq:
        return with_read_seq(copy, copy["read_seq"])
    is_lower_bound = change.get("unread_is_lower_bound", False)
    return altered(copy, unread_count=change["unread_count"], unread_is_lower_bound=is_lower_bound, needs_count=False)


def with_change(copy: Copy, change: Json) -> Copy:
    """Applies one channel of the reply to a sync from the position of the copy."""
    if "gap" in change:
        copy = altered(copy, messages=[], first_seq=change["gap"]["end_seq"] + 1, has_older=True, is_scrolled=False)
    elif copy["position"] is None:
        copy = altered(copy, messages=[], first_seq=1, has_older=False)
    edited = {one["message_seq"]: copied(one) for one in change["edited"]}
    messages = []
    for one in without_ranges(copy["messages"], change["deleted"]):
        edit = edited.get(one["message_seq"], one)
        messages.append(edit if progress(edit) > progress(one) else one)  # a page can be newer than this reply
    # After a wrong clock, a sync goes back to the messages that it has left out.
    by_seq = {one["message_seq"]: one for one in [*messages, *map(copied, change["messages"])]}
    messages = [by_seq[seq] for seq in sorted(by_seq) if seq >= copy["first_seq"]]
    return without_oldest(altered(copy, messages=messages, position=change["position"]))


def with_older(copy: Copy, older: list[CopiedMessage], has_older: bool) -> Copy:
    first_seq = older[0]["message_seq"] if older else copy["first_seq"]
    return altered(copy, messages=older + copy["messages"], first_seq=first_seq, has_older=has_older)


class Copies:
    """Reads and writes the copies of a cache."""

    def __init__(self, cache: Cache, waiter: Waiter) -> None:
        self.cache = cache
        self.waiter = waiter

    async def load(self, channel: str) -> Copy:
        return await self.waiter.result_of(self.cache.get(channel)) or empty()

    async def update(self, channel: str, change: Callable[[Copy], Copy]) -> Copy:
        """Replaces a copy, and returns the new one. Updates take turns, so that none undoes another."""
        async with self.waiter.turn("update", id(self.cache), channel):
            old = await self.load(channel)
            new = change(old)
            if new != old:
                save = getattr(self.cache, "set", None) or getattr(self.cache, "__setitem__")
                await self.waiter.result_of(save(channel, new))
            return new

    async def mark_read(self, channel: str, seq: int | None) -> None:
        def change(copy: Copy) -> Copy:
            last_seq = max([copy["read_seq"], *(one["message_seq"] for one in copy["messages"][-1:])])
            read_seq = last_seq if seq is None else whole("seq", seq)
            return copy if read_seq == copy["read_seq"] else with_read_seq(copy, read_seq)

        await self.update(channel, change)

    async def trim(self, channel: str, newest: int) -> None:
        whole("newest", newest, 1, MAX_NEWEST)
        await self.update(channel, lambda copy: without_oldest(altered(copy, newest=newest, is_scrolled=False)))


def messages_of(copy: Copy) -> list[Message]:
    """Returns the messages of a copy that have not expired, with their payloads as they were sent."""
    return [message_of(one) for one in copy["messages"] if not is_expired(one)]


def mark_read(cache: Cache, channel: str, seq: int | None = None) -> None:
    """Marks the messages up to `seq` as read; by default, all that the copy has. It works offline."""
    finish(Copies(cache, BlockingWaiter()).mark_read(channel, seq))


async def mark_read_async(cache: Cache, channel: str, seq: int | None = None) -> None:
    """As mark_read, also for a cache with async methods."""
    await Copies(cache, Waiter()).mark_read(channel, seq)


def trim(cache: Cache, channel: str, newest: int) -> None:
    """Makes a copy keep only its `newest` messages, for example when the user leaves a room. It works offline."""
    finish(Copies(cache, BlockingWaiter()).trim(channel, newest))


async def trim_async(cache: Cache, channel: str, newest: int) -> None:
    """As trim, also for a cache with async methods."""
    await Copies(cache, Waiter()).trim(channel, newest)
