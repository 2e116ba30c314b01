# SPDX-License-Identifier: Apache-2.0
"""How a conversation is stored. The server keeps nothing itself, so any number of its processes can run.

The channel 2/USER/NAME has the conversation. The id of a message is its client_msg_no.

    {"role": "user" or "assistant", "text", "parent"}    a turn. Turns with the same parent begin branches
    {"role": "choice", "parent"}                         the user has switched to the branch that ends there. With
                                                         "is_request", they want another answer to that question
    {"role": "title", "text"}                            the title that the user has chosen; a later rename edits it

The last turn or choice decides which branch is shown. An answer that is incomplete has an "ending": "stopped",
"interrupted" or "failed". scripts/convert-export writes the same messages for ChatGPT, with the title first.

Without a chosen title, the beginning of the first turn is shown. A copy of that beginning would outlast the delete of
the turn. The sidebar gets only the first message, so a rename marks that with "is_renamed".

While an answer grows, it is an open message with plain text (answers.py). A stop leaves it as that text.

Everything is sent as the user, also the answers. They quote the user, and an erasure selects by sender.
"""
import dataclasses
import heapq
import os
import ssl
from collections.abc import Iterable

from lethe import Client, Message

SERVERS = os.environ.get("LETHE_SERVER", "localhost:5001")
OPTIONS = {
    "token": os.environ.get("LETHE_TOKEN"),
    "verify": ssl.create_default_context(cafile=os.environ.get("LETHE_CACERT")),
}
lethe = Client(SERVERS, **OPTIONS)

ROOT = ""  # the parent of a first question
TITLE_CHARACTERS = 80
SIDEBAR_PAGE = 20
TYPES = dict.fromkeys(("role", "text", "parent", "ending"), str)
TYPES |= {"files": list, "extra": dict}


class Refused(Exception):
    """A request that cannot be served. The text is for the user."""

    def __init__(self, status: int, text: str) -> None:
        super().__init__(text)
        self.status = status


def payload_of(message: Message) -> dict:
    """Another program, such as lethectl, can send any payload. This leaves out what has not the expected type."""
    if message.get("state") == "stopped" and isinstance(message["payload"], str):
        return {"role": "assistant", "text": message["payload"], "ending": "stopped"}
    members = message["payload"] if isinstance(message["payload"], dict) else {}
    return {"text": ""} | {name: value for name, value in members.items() if isinstance(value, TYPES.get(name, object))}


class Tree:
    """The title and the turns that the messages of a conversation describe."""

    def __init__(self, messages: Iterable[Message], state: dict | None = None) -> None:
        """state: that of the channel, from before the messages were read."""
        self.etag, self.last_seq = (state["etag"], state["last_seq"]) if state else ("", 0)
        messages = list(messages)
        self.seqs: dict[str, int] = {}  # of all messages, by id
        self.title = title_in(messages) if messages else ""
        self.turns: dict[str, dict] = {}  # by id, each after its parent
        self.current = ROOT  # the last turn of the branch that is shown
        self.answering: dict | None = None  # the answer that is open. Its writer may have died
        # The nearest turn at or above each message. An import also has messages that are not shown, such as tool calls.
        nearest = {ROOT: ROOT}
        keys: dict[int, str] = {}  # by seq
        for message in messages:
            key, payload = message["client_msg_no"] or message["message_id"], payload_of(message)
            if key in nearest:
                continue
            self.seqs[key] = message["message_seq"]
            keys[message["message_seq"]] = key
            parent = nearest.get(payload.get("parent", keys.get(message.get("question_seq"))), self.current)
            if message.get("state") == "open" and "question_seq" in message:
                seq, text = message["question_seq"], message["payload"]
                self.answering = {"id": key, "parent": parent, "seq": seq, "text": text}
            if is_turn(payload):
                self.turns[key] = turn_of(key, parent, payload)
            nearest[key] = key if key in self.turns else parent
            if key in self.turns or payload.get("role") == "choice":
                self.current = nearest[key]

    def find(self, key: str) -> dict:
        if key not in self.turns:
            raise Refused(404, "This message no longer exists.")
        return self.turns[key]

    def branch(self, key: str) -> list[dict]:
        """Returns the turns from the first question to this one."""
        turns = []
        while key != ROOT:
            turns.append(self.find(key))
            key = turns[-1]["parent"]
        return turns[::-1]

    def newest_below(self, key: str) -> str:
        """Returns the newest turn of all branches that pass through this one."""
        below, newest = {key}, self.find(key)
        for turn in self.turns.values():
            if turn["parent"] in below:
                below.add(turn["id"])
                newest = turn
        return newest["id"]


def is_turn(payload: dict) -> bool:
    if payload.get("role") not in ("user", "assistant") or "recipient" in payload:
        return False
    return bool(payload["text"] or "ending" in payload or files_of(payload))


def turn_of(key: str, parent: str, payload: dict) -> dict:
    """Returns a turn as the page gets it."""
    turn = {"id": key, "parent": parent, "role": payload["role"], "text": payload["text"]}
    if "ending" in payload:
        turn["ending"] = payload["ending"]
    if files := files_of(payload):
        turn["files"] = files
    return turn


def files_of(payload: dict) -> list[str]:
    """An import has the names of files, but not their contents."""
    has_media = "parts" in payload.get("extra", {})
    return payload.get("files") or (["Image or recording"] if has_media else [])


def title_of(text: str) -> str:
    return " ".join(text.split())[:TITLE_CHARACTERS] or "Untitled"


def title_in(messages: Iterable[Message]) -> str:
    """Reads no further than to a chosen title."""
    first_text = ""
    for payload in map(payload_of, messages):
        if payload.get("role") == "title" and payload["text"]:
            return title_of(payload["text"])
        if is_turn(payload):
            first_text = first_text or payload["text"]
    return title_of(first_text)


def gives_title(first: Message) -> bool:
    """Whether the first message is enough to know the title. If an earlier one was deleted, so was its mark."""
    payload = payload_of(first)
    is_only_source = first["message_seq"] == 1 and is_turn(payload) and "is_renamed" not in payload
    return bool(payload["text"]) and (payload.get("role") == "title" or is_only_source)


@dataclasses.dataclass(frozen=True)
class Conversation:
    user: str
    name: str

    @property
    def channel(self) -> str:
        return f"2/{self.user}/{self.name}"

    def read(self) -> Tree:
        state = lethe.channel(self.channel)
        return Tree(lethe.history(self.channel), state)

    def append(self, payload: dict, key: str | None = None) -> None:
        """Stores a message once. Raises Conflict if the conversation was deleted, so that nothing late revives it."""
        lethe.send(self.channel, payload, from_uid=self.user, client_msg_no=key, unless_empty=True)

    def choose(self, key: str) -> None:
        self.append({"role": "choice", "parent": self.read().newest_below(key)})

    def title(self, first: Message) -> str:
        return title_in([first] if gives_title(first) else lethe.history(self.channel))

    def edit(self, message: Message, **members: object) -> None:
        payload = message["payload"] | members
        lethe.edit(self.channel, message["message_seq"], payload, expected_version=message["version"])

    def rename(self, text: str) -> str:
        title, messages = title_of(text), list(lethe.history(self.channel))
        if not messages:
            raise Refused(404, "This conversation no longer exists.")

        chosen = next((one for one in messages if payload_of(one).get("role") == "title"), None)
        if chosen:
            self.edit(chosen, text=title)
            return title

        if gives_title(messages[0]):
            self.edit(messages[0], is_renamed=True)
        self.append({"role": "title", "text": title})
        return title

    def delete(self) -> None:
        if lethe.channel(self.channel)["message_count"]:  # a legal hold would refuse also an empty one
            lethe.clear(self.channel)


def recent(user: str, cursor: str | None) -> tuple[list[dict], str | None]:
    """Returns a page of the sidebar and the cursor of the next one. Most titles need no further request."""
    prefix = f"{user}/"
    query = {"channel_type": 2, "channel_prefix": prefix, "order": "recent", "limit": SIDEBAR_PAGE, "cursor": cursor}
    page = lethe.request("GET", "/v1/channels", query=query | {"include_empty": False, "include_first_message": True})
    entries = [
        {
            "id": one["channel_id"].removeprefix(prefix),
            "title": Conversation(user, one["channel_id"].removeprefix(prefix)).title(one["first_message"]),
            "time": one["last_timestamp"],
        }
        for one in page["channels"]
        if "first_message" in one
    ]
    return entries, page["next_cursor"]


def search(user: str, text: str) -> list[dict]:
    """Returns sidebar entries for the conversations in which one message has all words of a text, the latest first."""
    prefix = f"2/{user}/"
    times: dict[str, int] = {}  # of the latest hit, by channel
    turns = lethe.search(text.split(), prefix=prefix, payload_member="text")
    stopped = (hit for hit in lethe.search(text.split(), prefix=prefix) if isinstance(hit["payload"], str))
    for hit in heapq.merge(turns, stopped, key=lambda hit: -hit["timestamp"]):
        payload = payload_of(hit)
        if is_turn(payload) or payload.get("role") == "title":
            times.setdefault(hit["channel"], hit["timestamp"])
        if len(times) == SIDEBAR_PAGE:
            break

    entries = []
    for channel, time in times.items():
        conversation = Conversation(user, channel.removeprefix(prefix))
        for first in lethe.history(channel, after_seq=0, limit=1):  # none if it has just been deleted
            entries.append({"id": conversation.name, "title": conversation.title(first), "time": time})
    return entries
