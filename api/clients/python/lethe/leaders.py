# SPDX-License-Identifier: Apache-2.0
"""Which of the given addresses leads the slot of a channel, as far as the headers of replies tell.

A node is the index of its address, so no reply can add one. Threads and forked processes share this state without a
lock: nothing in it waits for a request, and a lost update costs one forwarding.
"""
import dataclasses
import math
import re
import time
import urllib.parse
import zlib
from collections.abc import Mapping

MAX_SLOTS = 4096
LIMITS = ("busy", "queue_full", "disk_full")  # a node that refuses with one of these works, and no other could help
MIN_AVOID = 2  # seconds for which no hint leads to a node that has failed
AVOID_FACTOR = 10  # and this many times as long as the failure took, so that a node that hangs costs little
MAX_AVOID = 60
SILENT_TIME = 5  # seconds for which retries pass over a node that was silent: longer than an election
FIRST_SEARCH_PAUSE = 0.5  # seconds before an address is asked again which node it is
MAX_SEARCH_PAUSE = 30  # while it does not answer
TICK = 0.3  # seconds between two looks of a Watch
MAX_MISSES = 3  # a Watch then ends after 1.5 seconds, when the nodes begin to replace a silent leader


@dataclasses.dataclass
class Address:
    id: str | None = None  # of the node that has last replied here; None again after an attempt without a reply
    replies: int = 0
    avoided_until: float = -math.inf
    silent_until: float = -math.inf
    searched_at: float = -math.inf
    search_pause: float = FIRST_SEARCH_PAUSE
    checked_at: float = -math.inf


def hash_of(path: str) -> int | None:
    """Returns the CRC-32 of the channel id in a path, or None if it has none."""
    found = re.match(r"/v1/channels/\d+/([\w.~%!*'()-]+)(?:[/?]|$)", path, re.ASCII)
    return zlib.crc32(urllib.parse.unquote_to_bytes(found[1])) if found else None


def digits_in(headers: Mapping[str, str], name: str) -> str | None:
    value = headers.get(name, "")
    return value if re.fullmatch(r"[1-9][0-9]{0,19}", value) else None


class Leaders:
    def __init__(self, count: int) -> None:
        self.addresses = [Address() for _ in range(count)]
        self.slots: list[str | None] = [None]  # the id of each slot's leader

    def learn(self, node: int, path: str, status: int, headers: Mapping[str, str]) -> None:
        """Takes any reply. A failure is no sign that the node works."""
        if len(self.addresses) == 1 or status >= 500 or not (node_id := digits_in(headers, "Lethe-Node")):
            return
        address = self.addresses[node]
        address.id = node_id
        address.replies += 1

        crc, leader = hash_of(path), digits_in(headers, "Lethe-Leader")
        count = int(digits_in(headers, "Lethe-Slot-Count") or 0)
        if crc is None or not leader or not 0 < count <= MAX_SLOTS:
            return
        slots = self.slots
        if len(slots) != count:
            slots = self.slots = [None] * count

        # A new leader without an address may have replaced the node at one of them.
        if all(one.id != leader for one in self.addresses) and leader not in slots:
            for one in self.addresses:
                one.search_pause = FIRST_SEARCH_PAUSE
        slots[crc % count] = leader

    def route(self, path: str, home: int) -> tuple[int, list[int]]:
        """Returns the node for a request, and the nodes to ask for their ids because its leader has no address."""
        slots = self.slots
        crc = hash_of(path) if len(self.addresses) > 1 else None
        leader = None if crc is None else slots[crc % len(slots)]
        if leader is None or self.addresses[home].id == leader:
            return home, []

        for node, address in enumerate(self.addresses):
            if address.id == leader:
                return (home if time.monotonic() < address.avoided_until else node), []
        return home, self.search(home)

    def search(self, home: int) -> list[int]:
        """The pauses of an address that answers double without end, because the leader may not be among them."""
        now, nodes = time.monotonic(), []
        for node, address in enumerate(self.addresses):
            pause = address.search_pause if address.id else min(address.search_pause, MAX_SEARCH_PAUSE)
            if node != home and now >= address.searched_at + pause:
                address.searched_at, address.search_pause = now, 2 * pause
                nodes.append(node)
        return nodes

    def failed(self, node: int, code: str, duration: float) -> None:
        """Avoids the node. If it was silent, it must also answer a search before a hint leads to it again."""
        if code in LIMITS:
            return
        address = self.addresses[node]
        address.avoided_until = time.monotonic() + min(MIN_AVOID + AVOID_FACTOR * duration, MAX_AVOID)
        if code == "no_reply":
            address.id = None
            address.silent_until = time.monotonic() + SILENT_TIME
            address.search_pause = FIRST_SEARCH_PAUSE

    def after(self, node: int) -> int:
        """Returns the next node in turn. It passes over those that were silent just now, unless all were."""
        now, count = time.monotonic(), len(self.addresses)
        turn = [(node + step) % count for step in range(1, count + 1)]
        usable = (one for one in turn if self.addresses[one].id or now >= self.addresses[one].silent_until)
        return next(usable, turn[0])


class Watch:
    """Tells a leader that is gone from one that is slow, while an attempt waits for it.

    A slow node still passes a check; one that is frozen, or cut off from the others, does not. That counts only while
    other nodes reply, because otherwise the cause may be the client's own network.
    """

    def __init__(self, leaders: Leaders, node: int) -> None:
        self.addresses = leaders.addresses
        self.node = node
        self.replies: list[int] | None = None  # of each node, at the last tick
        self.misses = 0

    @property
    def is_gone(self) -> bool:
        return self.misses >= MAX_MISSES

    def tick(self) -> list[int]:
        """Returns the nodes to check. Attempts that wait at the same time share their checks."""
        before, self.replies = self.replies, [address.replies for address in self.addresses]
        is_silent = before is not None and before[self.node] == self.replies[self.node]
        if not is_silent:
            self.misses = 0
        elif before != self.replies:
            self.misses += 1

        now = time.monotonic()
        wanted = range(len(self.addresses)) if is_silent else [self.node]
        nodes = [node for node in wanted if now - self.addresses[node].checked_at >= TICK / 2]
        for node in nodes:
            self.addresses[node].checked_at = now
        return nodes
