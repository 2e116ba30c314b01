# SPDX-License-Identifier: Apache-2.0
"""The events of one channel, read with long polls of `channels:sync`.

The server has one position for a whole reply. An event inside a reply gets the position before the reply, with a note
of what the caller has received since: POSITION~SEQ~CHECKSUM. A tail that starts there skips the messages up to SEQ,
and the deletes and edits that have this checksum. If it has received open messages, ~OPEN follows, with the first seq:
those from there on may have changed without a new version.
"""
import dataclasses
import re
import time
import zlib

from .errors import error_of, require
from .parameters import channel_members, path_of, seconds, whole
from .payloads import Json, message_of
from .shapes import Event
from .streams import Source
from .transport import MAX_WAIT, Attempts, Failed, Request, Transport
from .waiting import Stop

QUIET_PAUSE = 0.25  # seconds after a reply that came early and had nothing new


@dataclasses.dataclass(frozen=True)
class Place:
    position: str = ""  # of the server; empty: the start of the channel
    seq: int = 0
    checksum: int = 0
    open_seq: int = 0

    @staticmethod
    def parse(text: str) -> "Place":
        found = re.fullmatch(r"([\w-]*)(?:~([0-9]{1,19})~([0-9]{1,10})(?:~([0-9]{1,19}))?)?", str(text), re.ASCII)
        require(found, "'position' must be that of an event, a copy or a history", "bad_position")
        assert found
        return Place(found[1], int(found[2] or 0), int(found[3] or 0), int(found[4] or 0))

    def __str__(self) -> str:
        is_plain = self.position and not self.seq and not self.checksum
        end = f"~{self.open_seq}" if self.open_seq else ""
        return self.position if is_plain else f"{self.position}~{self.seq}~{self.checksum}{end}"


def updates_of(change: Json, place: Place) -> list[tuple[Json, int]]:
    """Returns the delete and the edits of a reply, each with the checksum of the updates up to it."""
    updates: list[tuple[Json, str]] = []
    if ranges := change["deleted"]:
        summary = ",".join(f"{gone['start_seq']}-{gone['end_seq']}" for gone in ranges)
        updates.append(({"event": "delete", "ranges": ranges}, summary))
    received = [one for one in change["messages"] if one["message_seq"] <= place.seq]
    changed = [one for one in received if "version" in one or 0 < place.open_seq <= one["message_seq"]]
    for one in map(message_of, change["edited"] + changed):
        length = f".{len(one['payload'].encode())}" if one.get("state") == "open" else ""
        updates.append(({"event": "edit", "message": one}, f"{one['message_seq']}.{one['version']}{length}"))
    checksum = 0
    with_checksums = []
    for event, summary in updates:
        checksum = zlib.crc32(f"{checksum} {summary}".encode())
        with_checksums.append((event, checksum))
    return with_checksums


def events_of(change: Json, place: Place) -> tuple[list[Json], Place]:
    """Returns the events of a reply that the caller has not received, and the place after them."""
    events = []
    for event, checksum in updates_of(change, place):
        events.append({**event, "position": str(Place(place.position, place.seq, checksum, place.open_seq))})
        if checksum == place.checksum:
            events.clear()
    last_checksum = Place.parse(events[-1]["position"]).checksum if events else place.checksum
    open_seq = place.open_seq
    for one in change["messages"]:
        if one["message_seq"] > place.seq:
            open_seq = open_seq or (one["message_seq"] if one.get("state") == "open" else 0)
            inside = Place(place.position, one["message_seq"], last_checksum, open_seq)
            events.append({"event": "message", "message": message_of(one), "position": str(inside)})
    has_passed_seq = any(one["message_seq"] >= place.seq for one in change["messages"])
    after = Place(change["position"]) if has_passed_seq else Place(change["position"], place.seq, 0, place.open_seq)
    if events:
        events[-1]["position"] = str(after)
    return events, after


class Tail(Source[Event]):
    is_endless = True

    def __init__(
        self, net: Transport, channel: str, after_seq: int | None, position: str | None, heartbeat: float
    ) -> None:
        self.net = net
        self.channel = channel
        self.path = path_of(channel) + "/messages"
        self.after_seq = None if after_seq is None else whole("after_seq", after_seq)
        self.place = Place.parse(position) if position else None
        self.heartbeat = seconds("heartbeat", heartbeat, 0.001)

    async def read(self, stop: Stop, end: float | None = None) -> list[Event]:
        """end: when a heartbeat is due."""
        end = time.monotonic() + self.heartbeat if end is None else end
        if not (self.place and self.place.position) and (events := await self.begin(stop)):
            return events
        attempts = Attempts(self.net, stop=stop)
        while True:
            try:
                if events := await self.poll(min(end - time.monotonic(), MAX_WAIT), attempts):
                    return events
            except Failed as failure:
                await attempts.failed(failure)
                continue
            if time.monotonic() >= end:
                return [{"event": "heartbeat", "position": str(self.place)}]
            attempts.progress()

    async def begin(self, stop: Stop) -> list[Event]:
        """Gets a position from a page: the newest message, or the first one after `after_seq`.

        No message is yielded without one, because only a position brings the delete of a channel that is forgotten.
        """
        after_seq = self.place.seq if self.place else self.after_seq
        query = {"after_seq": after_seq, "limit": 1}
        page = await self.net.read(Request("GET", self.path, query=query, expect="position"), stop)
        if after_seq is None or not page["messages"]:
            self.place = Place(page["position"], after_seq or 0)
            return []
        self.place = Place(page["position"])
        return [{"event": "message", "message": message_of(page["messages"][0]), "position": page["position"]}]

    async def poll(self, wait: float, attempts: Attempts) -> list[Event]:
        assert self.place
        entry = channel_members(self.channel) | {"position": self.place.position}
        request = Request("POST", "/v1/channels:sync", {"channels": [entry]}, expect="channels", wait=wait)
        end = time.monotonic() + wait
        reply = (await self.net.call(request, attempts)).value
        events = self.apply(reply["channels"][0]) if reply["channels"] else []
        if not events and not reply["more"]:
            await self.net.waiter.wait(attempts.stop, timeout=min(end - time.monotonic(), QUIET_PAUSE))
        return events

    def apply(self, change: Json) -> list[Event]:
        assert self.place
        if change["status"] >= 500:
            raise Failed(change)
        if change.get("code") == "unknown_history":
            self.place = Place(seq=self.after_seq or 0)
            return [{"event": "reset", "position": str(self.place)}]
        if change["status"] != 200:
            raise error_of(change)
        events, self.place = events_of(change, self.place)
        return events
