# SPDX-License-Identifier: Apache-2.0
"""Finds the answer to a question in its channel, and follows it."""
import time

from .errors import require
from .parameters import path_of, seconds, whole
from .payloads import message_of
from .shapes import AnswerEvent, Message
from .streams import Pages, Source
from .tail import Tail
from .transport import Transport
from .waiting import Stop


class Answer:
    """What a channel has of one answer. An abandoned message, which a legal hold keeps, counts as deleted."""

    def __init__(self, net: Transport, channel: str, question_seq: int, from_uid: str, key: str | None) -> None:
        require(from_uid, "'from_uid' must name a user, so that its messages can be erased")
        self.net, self.channel, self.path = net, channel, path_of(channel) + "/messages"
        self.question_seq, self.from_uid = whole("question_seq", question_seq, 1), from_uid
        self.key = key or f"answer-{question_seq}"
        self.later_key = None if key else f"{self.key}-after-"  # with the seq of the deleted answer that it replaces
        self.seen: dict[int, Message] = {}  # by seq: the question and the answer

    @property
    def message(self) -> Message | None:
        return next((one for seq, one in self.seen.items() if seq > self.question_seq), None)

    def take(self, one: Message) -> None:
        seq, key = one["message_seq"], one["client_msg_no"]
        is_named = key == self.key or (self.later_key and key.startswith(self.later_key))
        if one.get("state") == "abandoned":
            self.seen.pop(seq, None)
        elif seq == self.question_seq or (is_named and one["from_uid"] == self.from_uid):
            self.seen[seq] = one

    async def load(self, stop: Stop | None = None) -> str | None:
        """Reads from the question to the answer, and returns the position."""
        self.seen = {}
        start = {"start_seq": self.question_seq, "order": "asc"}
        pages = Pages(self.net, self.path, "messages", message_of, None, start=start)
        while not pages.is_done and not self.message:
            for one in await pages.read(stop):
                self.take(one)
        if pages.error and not self.message:
            raise pages.error
        return pages.position


class Follower(Source[AnswerEvent]):
    is_endless = True  # the last event says that it is complete, so closing the client may end it

    def __init__(self, answer: Answer, wait: float, heartbeat: float) -> None:
        self.answer, self.begins_by = answer, time.monotonic() + seconds("wait", wait)
        self.heartbeat = seconds("heartbeat", heartbeat, 0.001)
        self.tail: Tail | None = None
        self.seq, self.text = 0, ""  # what the caller has

    async def read(self, stop: Stop) -> list[AnswerEvent]:
        answer, end = self.answer, time.monotonic() + self.heartbeat if self.seq else self.begins_by
        while True:
            self.tail = self.tail or Tail(answer.net, answer.channel, None, await answer.load(stop), self.heartbeat)
            if event := self.event(time.monotonic() >= end):
                self.is_done = event["event"] != "text"
                return [event]

            for change in await self.tail.read(stop, end):
                if change["event"] == "message" or change["event"] == "edit":
                    answer.take(change["message"])
                elif change["event"] == "delete":
                    for seq in list(answer.seen):
                        if any(gone["start_seq"] <= seq <= gone["end_seq"] for gone in change["ranges"]):
                            del answer.seen[seq]
                elif change["event"] == "reset":
                    self.tail = None

    def event(self, is_due: bool) -> AnswerEvent | None:
        message, known = self.answer.message, self.text
        if not message or self.seq not in (0, message["message_seq"]):
            return {"event": "gone"} if self.seq or is_due or self.answer.question_seq not in self.answer.seen else None
        if message.get("state") != "open":
            return {"event": "done", "message": message}
        if not message["payload"].startswith(known):  # the cluster was restored
            return {"event": "gone"}
        if self.seq and message["payload"] == known and not is_due:
            return None
        self.seq, self.text = message["message_seq"], message["payload"]
        return {"event": "text", "text": self.text, "added": self.text[len(known) :]}
