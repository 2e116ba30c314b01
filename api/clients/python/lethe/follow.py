# SPDX-License-Identifier: Apache-2.0
"""Finds the answer to a question in its channel, and follows it."""
import time

from .errors import require
from .parameters import given, path_of, seconds, whole
from .payloads import message_of
from .shapes import AnswerEvent, Message
from .streams import Source
from .tail import Tail
from .transport import Request, Transport
from .waiting import Stop


class Answer:
    """Names an answer, and has what the server has last said of it."""

    def __init__(self, net: Transport, channel: str, question_seq: int, from_uid: str, key: str | None) -> None:
        require(from_uid, "'from_uid' must name a user, so that its messages can be erased")
        self.net, self.channel, self.path = net, channel, path_of(channel) + "/messages"
        self.name = given({"from_uid": from_uid, "client_msg_no": key or None})
        self.name["question_seq"] = whole("question_seq", question_seq, 1)
        self.message: Message | None = None
        self.has_question = False

    async def load(self, stop: Stop | None = None) -> str:
        """Returns the position."""
        found = await self.net.read(Request("GET", self.path + ":answer", query=self.name, expect="position"), stop)
        self.has_question, self.message = found["has_question"], found.get("message") and message_of(found["message"])
        return str(found["position"])


class Follower(Source[AnswerEvent]):
    is_endless = True  # the last event says that it is complete, so closing the client may end it

    def __init__(self, answer: Answer, wait: float, heartbeat: float) -> None:
        self.answer, self.begins_by = answer, time.monotonic() + seconds("wait", wait)
        self.heartbeat = seconds("heartbeat", heartbeat, 0.001)
        self.tail: Tail | None = None  # None: the server must be asked again
        self.seq, self.text = 0, ""  # what the caller has

    async def read(self, stop: Stop) -> list[AnswerEvent]:
        answer, end = self.answer, time.monotonic() + self.heartbeat if self.seq else self.begins_by
        while True:
            self.tail = self.tail or Tail(answer.net, answer.channel, None, await answer.load(stop), self.heartbeat)
            if event := self.event(time.monotonic() >= end):
                self.is_done = event["event"] != "text"
                return [event]

            for change in await self.tail.read(stop, end):
                if change["event"] == "edit" and change["message"].get("state") != "abandoned":
                    if change["message"]["message_seq"] == self.seq:
                        answer.message = change["message"]
                elif change["event"] == "message":
                    if not self.seq and change["message"].get("from_uid") == answer.name["from_uid"]:
                        self.tail = None
                elif change["event"] != "heartbeat":
                    self.tail = None

    def event(self, is_due: bool) -> AnswerEvent | None:
        message, known = self.answer.message, self.text
        if not message or self.seq not in (0, message["message_seq"]):
            return {"event": "gone"} if self.seq or is_due or not self.answer.has_question else None
        if message.get("state") != "open":
            return {"event": "done", "message": message}
        if not message["payload"].startswith(known):  # the cluster was restored
            return {"event": "gone"}
        if self.seq and message["payload"] == known and not is_due:
            return None
        self.seq, self.text = message["message_seq"], message["payload"]
        return {"event": "text", "text": self.text, "added": self.text[len(known) :]}
