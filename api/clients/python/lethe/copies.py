# SPDX-License-Identifier: Apache-2.0
"""How a Copy changes. Nothing here uses the network. A copy without a position is read anew by the next sync."""
import time
from typing import Any

from .shapes import Cache, Copy


def empty(read_seq: int = 0) -> Copy:
    return {"messages": [], "unread": 0, "read_seq": read_seq, "has_older": True, "newest": 0, "position": None}


def load(cache: Cache, channel: str) -> Copy:
    return cache.get(channel) or empty()


def without_expired(copy: Copy) -> Copy:
    now, ret = time.time() * 1000, copy.copy()
    ret["messages"] = [one for one in copy["messages"] if one.get("expires_at", now + 1) > now]
    return ret


def with_read_seq(copy: Copy, seq: int) -> Copy:
    """Counts the unread messages in the copy. If it may lack some of them, the server has to count."""
    ret = copy.copy()
    ret["read_seq"], ret["unread"] = seq, sum(one["message_seq"] > seq for one in copy["messages"])
    if copy["has_older"] and ret["unread"] == len(copy["messages"]):
        ret["position"] = None
    return ret


def with_change(copy: Copy, change: dict[str, Any], newest: int, is_whole: bool) -> Copy:
    """Applies one channel of the reply to a sync. is_whole: the request had no position."""
    has_gap = "gap" in change
    edited = {one["message_seq"]: one for one in change["edited"]}
    kept = [edited.get(one["message_seq"], one) for one in ([] if is_whole or has_gap else copy["messages"])
            if not any(gone["start_seq"] <= one["message_seq"] <= gone["end_seq"] for gone in change["deleted"])]
    messages = [{"version": 1, **one} for one in kept + change["messages"]]
    has_older = has_gap or len(messages) > newest or (copy["has_older"] and not is_whole)
    # A reply does not bring the older messages that take the place of deleted ones.
    lacks_older = has_older and len(messages) < newest and change["deleted"] and not is_whole
    ret: Any = {"messages": messages[-newest:], "unread": change["unread"], "read_seq": copy["read_seq"],
                "has_older": has_older, "newest": newest, "position": None if lacks_older else change["position"]}
    return without_expired(ret)


def mark_read(cache: Cache, channel: str, seq: int | None = None) -> None:
    """Marks the messages up to `seq` as read; by default, all that the copy has. It works offline."""
    copy = load(cache, channel)
    if seq is None:
        seq = max([copy["read_seq"], *(one["message_seq"] for one in copy["messages"])])
    if seq != copy["read_seq"]:
        cache[channel] = with_read_seq(copy, seq)
