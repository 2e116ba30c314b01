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
from typing import NamedTuple

CHANNEL_PATH = re.compile(r"/v1/channels/\d+/([\w.~%!*'()-]+)(?=[/?]|$)", re.ASCII)
CLUSTER_ID = re.compile(r"[0-9a-f]{16}")
DIGITS = re.compile(r"[1-9][0-9]{0,19}")
MAX_SLOTS = 4096
LIMITS = ("busy", "queue_full", "disk_full")  # a node that refuses with one of these works, and no other could help
MIN_AVOID = 2  # seconds for which no hint leads to a node that has failed
AVOID_FACTOR = 10  # and this many times as long as the failure took, so that a node that hangs costs little
MAX_AVOID = 60
SILENT_TIME = 5  # seconds for which retries pass over a node that was silent: longer than an election
DEGRADED_TIME = 5  # seconds for which no hint leads to a node that says it is degraded
SEARCH_AFTER = 16  # forwarded requests; a client that makes fewer would gain nothing from a search
FIRST_SEARCH_PAUSE = 0.5  # seconds before an address is asked again which node it is
MAX_SEARCH_PAUSE = 30  # while it does not answer
WATCH_AFTER = 0.85  # seconds for which an attempt waits before any node is asked
TICK = 0.3  # seconds between two looks at such an attempt
ANSWER_TIME = 0.5  # seconds in which a node that works replies to something


@dataclasses.dataclass
class Address:
    id: str | None = None  # of the node that has last replied here; None again after an attempt without a reply
    cluster: str | None = None  # of that node; ids mean something only inside one cluster
    is_degraded: bool = False  # as its last reply said
    replied_at: float = -math.inf
    avoided_until: float = -math.inf
    silent_until: float = -math.inf
    searched_at: float = -math.inf
    search_pause: float = FIRST_SEARCH_PAUSE
    waited: float = 0  # seconds for which abandoned attempts have waited since the node last served a call
    waited_until: float = -math.inf  # the time up to which they are counted


def hash_of(path: str) -> int | None:
    """Returns the CRC-32 of the channel id in a path, or None if it has none."""
    found = CHANNEL_PATH.match(path)
    return zlib.crc32(urllib.parse.unquote_to_bytes(found[1])) if found else None


def digits_in(headers: Mapping[str, str], name: str) -> str | None:
    value = headers.get(name, "")
    return value if DIGITS.fullmatch(value) else None


class Leaders:
    def __init__(self, count: int) -> None:
        self.addresses = [Address() for _ in range(count)]
        self.slots: list[str | None] = [None]  # the id of each slot's leader
        self.forwarded = 0  # requests whose leader had no address
        self.inquiries: dict[tuple[int, int], Inquiry] = {}  # by node and slot

    def identify(self, node: int, status: int, headers: Mapping[str, str]) -> bool:
        """Takes any reply, and returns whether it is from a node that works."""
        if CLUSTER_ID.fullmatch(cluster := headers.get("lethe-cluster", "")):
            self.addresses[node].cluster = cluster
        self.addresses[node].is_degraded = "lethe-degraded" in headers
        if self.addresses[node].is_degraded:
            self.avoid_degraded(node, digits_in(headers, "lethe-node"))
        if len(self.addresses) == 1 or status >= 500 or not (node_id := digits_in(headers, "lethe-node")):
            return False

        address, now = self.addresses[node], time.monotonic()
        if address.id not in (None, node_id):  # behind a balancer this happens again and again, and hints are useless
            address.avoided_until = max(address.avoided_until, now + MIN_AVOID)
        address.id, address.replied_at = node_id, now
        return True

    def avoid_degraded(self, node: int, node_id: str | None) -> None:
        """It hands over its slots, so only a newer hint may lead to it."""
        address = self.addresses[node]
        address.avoided_until = max(address.avoided_until, time.monotonic() + DEGRADED_TIME)
        self.slots = [None if leader == node_id else leader for leader in self.slots]

    def home_for(self, home: int) -> int:
        """Returns the home node, or if that is degraded, the next one that is not avoided."""
        if not self.addresses[home].is_degraded:
            return home
        now = time.monotonic()
        return next((one for one in self.turn_after(home) if now >= self.addresses[one].avoided_until), home)

    def turn_after(self, node: int) -> list[int]:
        count = len(self.addresses)
        return [(node + step) % count for step in range(1, count + 1)]

    def in_one_cluster(self, node: int, other: int) -> bool:
        cluster = self.addresses[node].cluster
        return cluster is not None and cluster == self.addresses[other].cluster

    def may_judge(self, node: int, other: int) -> bool:
        """Returns whether the answers of a node count for an attempt at the other, which may never have replied."""
        return self.addresses[other].cluster is None or self.in_one_cluster(node, other)

    def learn(self, node: int, path: str, status: int, headers: Mapping[str, str]) -> None:
        """Takes the reply to a request of the caller."""
        if status < 500:
            self.addresses[node].waited, self.addresses[node].waited_until = 0, time.monotonic()
        if not self.identify(node, status, headers) or self.addresses[node].is_degraded:
            return

        crc, leader = hash_of(path), digits_in(headers, "lethe-leader")
        count = int(digits_in(headers, "lethe-slot-count") or 0)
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
            if address.id == leader and self.in_one_cluster(node, home):
                return (home if time.monotonic() < address.avoided_until else node), []

        self.forwarded += 1
        return home, self.search(home) if self.forwarded >= SEARCH_AFTER else []

    def search(self, home: int) -> list[int]:
        """The pauses of an address that answers double without end, because the leader may not be among them."""
        now, nodes = time.monotonic(), []
        for node, address in enumerate(self.addresses):
            pause = address.search_pause if address.id else min(address.search_pause, MAX_SEARCH_PAUSE)
            if node != home and now >= address.searched_at + pause:
                address.searched_at, address.search_pause = now, 2 * pause
                nodes.append(node)
        return nodes

    def abandoned(self, node: int, due_at: float) -> bool:
        """Takes an attempt that its caller has ended, and whose reply was due from the given time on. Returns whether
        to leave the node. Calls with short deadlines never reach a timeout, so their waits add up."""
        address, now = self.addresses[node], time.monotonic()
        if (more := now - max(due_at, address.waited_until)) > 0:
            address.waited, address.waited_until = address.waited + more, now
        if address.waited < WATCH_AFTER:
            return False
        address.waited = 0
        self.failed(node, "no_reply", WATCH_AFTER)
        return True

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
        now, turn = time.monotonic(), self.turn_after(node)
        usable = (one for one in turn if self.addresses[one].id or now >= self.addresses[one].silent_until)
        return next(usable, turn[0])


class Answer(NamedTuple):
    leader: str | None = None
    asked_at: float = -math.inf


class Inquiry:
    """The questions about one slot while attempts wait at one node, and the last answers. The attempts share it."""

    def __init__(self, node: int) -> None:
        self.node = node
        self.begun_at = time.monotonic()
        self.asked_at = -math.inf
        self.turn = 0
        self.own = self.other = Answer()

    def take(self, node: int, answer: Answer) -> None:
        if node == self.node and answer.asked_at > self.own.asked_at:
            self.own = answer
        elif node != self.node and answer.asked_at > self.other.asked_at:
            self.other = answer


class Watch:
    """Finds out whether the node at which an attempt waits is frozen or cut off.

    Silence alone proves nothing, because requests can wait in a queue of the client. Another node must answer, and
    name another leader. Even then the attempt goes on if its node does so too, because it then forwards the request.
    """

    def __init__(self, leaders: Leaders, node: int, home: int, path: str) -> None:
        self.leaders, self.node, self.home, self.path = leaders, node, home, path
        self.id = leaders.addresses[node].id
        self.cluster = leaders.addresses[home].cluster or ""
        self.begun_at = time.monotonic()

    def inquiry(self) -> Inquiry | None:
        """Returns None while the attempt is young."""
        now = time.monotonic()
        if now < self.begun_at + WATCH_AFTER:
            return None

        key = self.node, (hash_of(self.path) or 0) % len(self.leaders.slots)
        inquiry = self.leaders.inquiries.get(key)
        if inquiry is None or inquiry.asked_at < self.begun_at:
            inquiry = self.leaders.inquiries[key] = Inquiry(self.node)
        return inquiry

    def is_replaced(self, inquiry: Inquiry) -> bool:
        own, other = inquiry.own, inquiry.other
        if other.asked_at < self.begun_at or other.leader in (None, self.id):
            return False
        if own.asked_at >= other.asked_at:
            return own.leader in (None, self.id)  # it is cut off

        heard_at = max(self.leaders.addresses[self.node].replied_at, inquiry.begun_at)
        return time.monotonic() >= heard_at + ANSWER_TIME  # it is frozen

    def nodes_to_ask(self, inquiry: Inquiry) -> list[int]:
        """Returns the attempt's node and the next other one, or none if another attempt has just asked."""
        now, count = time.monotonic(), len(self.leaders.addresses)
        if now < inquiry.asked_at + 0.9 * TICK:  # a timer can be early
            return []

        others = [node % count for node in range(self.home, self.home + count) if node % count != self.node]
        inquiry.asked_at, inquiry.turn = now, inquiry.turn + 1
        return [self.node, others[(inquiry.turn - 1) % len(others)]]
