# SPDX-License-Identifier: Apache-2.0
"""Reads a streamed answer from the messages of its channel. docs/reference/api.md describes how it is stored."""
import time
from collections.abc import Mapping

from .errors import error_of, require
from .parameters import channel_members, path_of, seconds, whole
from .payloads import Json, message_of
from .shapes import AnswerEvent, Message
from .streams import Pages, Source
from .tail import QUIET_PAUSE
from .transport import MAX_WAIT, Attempts, Failed, Request, Transport
from .waiting import Stop

PIECE_PREFIX = "lethe-piece-"  # of the client_msg_no
PIECE_MEMBERS = {"answer": str, "question_seq": int, "number": int, "text": str}


def is_piece(message: Mapping[str, Json]) -> bool:
    """Returns whether a message is a piece of a streamed answer. Leave those out when you show or copy a channel."""
    payload = message["payload"]
    if not (message["client_msg_no"].startswith(PIECE_PREFIX) and isinstance(payload, dict)):
        return False
    return "expires_at" in message and all(type(payload.get(name)) is kind for name, kind in PIECE_MEMBERS.items())


class Draft:
    """What a channel has of one answer, as of the last `update`."""

    def __init__(self, net: Transport, channel: str, question_seq: int, from_uid: str, key: str | None) -> None:
        require(from_uid, "'from_uid' must name a user, so that its messages can be erased")
        self.net = net
        self.channel = channel
        self.path = path_of(channel)
        self.question_seq = whole("question_seq", question_seq, 1)
        self.from_uid = from_uid
        self.key = key or f"answer-{question_seq}"
        self.position: str | None = None
        self.messages: dict[int, Message] = {}  # by seq: the question, the pieces and the finished answer

    def has_question(self) -> bool:
        return self.question_seq in self.messages

    def find(self, key: str) -> Message | None:
        later = (one for seq, one in self.messages.items() if seq > self.question_seq)
        return next((one for one in later if one["client_msg_no"] == key), None)

    def pieces(self) -> list[Message]:
        """Returns the pieces that make up the text: those from the last number 0 on. If one is missing, none do."""
        found: list[Message] = []
        for seq, one in sorted(self.messages.items()):
            if seq > self.question_seq and is_piece(one):
                number = one["payload"]["number"]
                if number != len(found):
                    found.clear()
                if number == len(found):
                    found.append(one)
        return found

    async def is_fresh(self, piece: Message, stop: Stop | None = None) -> bool:
        """A legal hold keeps pieces that have expired. The node's clock decides, because ours can be wrong."""
        query = {"since": f"-{piece['expires_at'] - piece['timestamp']}ms", "limit": 1}
        page = await self.net.read(Request("GET", self.path + "/messages", query=query, expect="messages"), stop)
        return any(one["message_seq"] <= piece["message_seq"] for one in page["messages"])

    def take(self, one: Message) -> None:
        name = (one["payload"]["answer"], one["payload"]["question_seq"]) if is_piece(one) else None
        is_named = one["client_msg_no"] == self.key or name == (self.key, self.question_seq)
        is_known = one["message_seq"] == self.question_seq or one["message_seq"] in self.messages
        if is_known or (is_named and one["from_uid"] == self.from_uid):
            self.messages[one["message_seq"]] = one

    async def load(self, stop: Stop | None) -> None:
        self.messages.clear()
        start = {"start_seq": self.question_seq, "order": "asc"}
        pages = Pages(self.net, self.path + "/messages", "messages", message_of, None, start=start)
        while not pages.is_done:
            for one in await pages.read(stop):
                self.take(one)
        if pages.error:
            raise pages.error
        self.position = pages.position

    async def update(self, wait: float = 0, stop: Stop | None = None) -> bool:
        """Reads all changes, and returns whether there were any. It waits up to `wait` seconds for one."""
        attempts, has_changed = Attempts(self.net, stop=stop), False
        while True:
            if self.position is None:
                await self.load(stop)
                has_changed = True

            body = {"channels": [channel_members(self.channel) | {"position": self.position}]}
            request = Request("POST", "/v1/channels:sync", body, expect="channels", wait=0 if has_changed else wait)
            reply = (await self.net.call(request, attempts)).value
            try:
                for change in reply["channels"]:
                    self.apply(change)
                    has_changed = True
            except Failed as failure:
                await attempts.failed(failure)
                continue
            if self.position and not reply["more"]:
                return has_changed

    def apply(self, change: Json) -> None:
        if change["status"] >= 500:
            raise Failed(change)
        if change.get("code") == "unknown_history":  # the cluster was restored
            self.position = None
            return
        if change["status"] != 200:
            raise error_of(change)

        for gone in change["deleted"]:
            for seq in [seq for seq in self.messages if gone["start_seq"] <= seq <= gone["end_seq"]]:
                del self.messages[seq]
        for item in change["edited"] + change["messages"]:
            self.take(message_of(item))
        self.position = change["position"]


class Follower(Source[AnswerEvent]):
    is_endless = True  # the last event says that it is complete, so closing the client may end it

    def __init__(self, draft: Draft, wait: float, heartbeat: float) -> None:
        self.draft = draft
        self.begins_by = time.monotonic() + seconds("wait", wait)
        self.heartbeat = seconds("heartbeat", heartbeat, 0.001)
        self.text: str | None = None  # what the caller has; None until the answer has begun

    async def read(self, stop: Stop) -> list[AnswerEvent]:
        end = self.begins_by if self.text is None else time.monotonic() + self.heartbeat
        while True:
            has_changed = await self.draft.update(min(end - time.monotonic(), MAX_WAIT), stop)
            if event := await self.event(time.monotonic() >= end, stop):
                self.is_done = event["event"] != "text"
                return [event]
            if not has_changed:
                await self.draft.net.waiter.wait(stop, timeout=min(end - time.monotonic(), QUIET_PAUSE))

    async def event(self, is_due: bool, stop: Stop) -> AnswerEvent | None:
        draft, known = self.draft, self.text
        if message := draft.find(draft.key):
            return {"event": "done", "message": message}
        if not draft.has_question():
            return {"event": "gone"}

        pieces = draft.pieces()
        if not pieces or ((known is None or is_due) and not await draft.is_fresh(pieces[0], stop)):
            return None if known is None and not is_due else {"event": "gone"}

        text = "".join(one["payload"]["text"] for one in pieces)
        if not text.startswith(known or ""):  # someone has deleted a piece
            return {"event": "gone"}
        if text == known and not is_due:
            return None
        self.text = text
        return {"event": "text", "text": text, "added": text[len(known or "") :]}
