# SPDX-License-Identifier: Apache-2.0
"""Brings a Store up to date from the feed. A cursor is confirmed only after the store has committed it."""
import contextlib
import time

from .errors import LetheError, NotFound, problem_of, require
from .parameters import filter_members, name_of, segment
from .payloads import Json, message_of
from .shapes import Store
from .transport import Attempts, Failed, Request, Transport

HEARTBEAT = 15  # seconds between the events of an idle feed
STEP_SECONDS = 2  # one commit has the events of this time,
STEP_BYTES = 4 << 20  # or of this size
UNKNOWN_PLACE = (400, 404, 409, 410)  # the cluster does not know the cursor or the consumer


class LostPlace(Exception):
    def __init__(self, error: LetheError) -> None:
        self.error = error


class Feed:
    def __init__(self, net: Transport, consumer: str, store: Store, prefix: str | None) -> None:
        self.net = net
        self.path = "/v1/consumers/" + segment("consumer", consumer)
        self.store = store
        self.filter = filter_members(prefix)
        self.finished = net.waiter.result_of

    async def run(self) -> None:
        async with self.net.waiter.turn("feed", id(self.store)):
            if cursor := await self.finished(self.store.cursor()):
                require(isinstance(cursor, str), "the cursor of a store must be the str that it has committed, or None")
                with contextlib.suppress(LostPlace):
                    return await self.follow(cursor)
            try:
                await self.follow(await self.start_again())
            except LostPlace as lost:
                raise lost.error from None

    async def start_again(self) -> str:
        """Empties the store, and then creates the consumer. Returns its cursor."""
        await self.finished(self.store.clear())
        await self.finished(self.store.commit(None))

        try:
            await self.net.read(Request("DELETE", self.path, expect="name"))
        except NotFound as error:
            if error.code != "not_found":  # the consumer may still exist, and would continue at its old cursor
                raise

        cursor: str = (await self.ask(Request("PUT", self.path, self.filter, expect="cursor")))["cursor"]
        return cursor

    async def ask(self, request: Request) -> Json:
        """A confirmation that arrives late is still true, so it never counts as a write of unknown outcome."""
        try:
            return await self.net.read(request)
        except LetheError as error:
            if error.status in UNKNOWN_PLACE and error.code != "http_error":  # a proxy cannot know that
                raise LostPlace(error) from None
            raise

    async def follow(self, cursor: str) -> None:
        attempts = Attempts(self.net)
        while True:
            events = await self.read(cursor)
            for event in events:
                await self.apply(event["event"], event["data"])
            place = events[-1]["data"]
            cursor = place["cursor"]
            await self.finished(self.store.commit(cursor))
            await self.ask(Request("PUT", self.path, self.filter | {"cursor": cursor}, expect="name"))
            if place["unavailable_slots"]:
                await attempts.failed(Failed(problem_of("no_leader", "some slots cannot be read", 503)))
            elif place["caught_up"]:
                return
            else:
                attempts.progress()

    async def read(self, cursor: str) -> Json:
        """Returns the events of one commit. The last one is a cursor."""
        end = time.monotonic() + STEP_SECONDS

        def is_last(event: Json, size: int) -> bool:
            if event.get("event") != "cursor":
                return False
            return event["data"]["caught_up"] or size >= STEP_BYTES or time.monotonic() > end

        query = self.filter | {"cursor": cursor}
        return await self.ask(Request("GET", "/v1/changes", query=query, silence=HEARTBEAT, is_last_line=is_last))

    async def apply(self, kind: str, data: Json) -> None:
        if kind in ("message", "edit"):
            await self.finished(self.store.put(message_of(data) | {"channel": name_of(data)}))
        elif kind == "delete":
            for gone in data["ranges"]:
                await self.finished(self.store.drop(name_of(data), gone["start_seq"], gone["end_seq"]))
        elif kind == "forget":
            for gone in data["channel_numbers"]:
                await self.finished(self.store.forget(data["slot"], gone["start_number"], gone["end_number"]))
        elif kind != "cursor":  # to skip the event could keep deleted messages
            raise LetheError(problem_of("not_supported", f"unknown event '{kind}': upgrade the client"))
