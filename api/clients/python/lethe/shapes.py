# SPDX-License-Identifier: Apache-2.0
"""What the client takes and returns: plain dicts, with the names of the HTTP API. Times are milliseconds since 1970."""
from typing import Any, Literal, NotRequired, Protocol, TypedDict


class NewMessage(TypedDict):
    payload: Any  # str, bytes or any JSON value; at most 1 MiB
    from_uid: str
    client_msg_no: NotRequired[str]
    ttl: NotRequired[int | None]  # seconds


class Message(TypedDict):
    message_seq: int
    message_id: str  # 64 bits, in decimal
    client_msg_no: str
    from_uid: str
    timestamp: int
    version: int  # 1 until the first edit
    edited_at: NotRequired[int]
    expires_at: NotRequired[int]
    payload: Any
    payload_encoding: Literal["utf8", "json", "base64"]


class FeedMessage(Message):
    channel: str
    slot: int
    channel_number: int  # identifies the channel in its slot, also after its name was forgotten


class Sent(TypedDict):
    message_seq: int
    message_id: str
    client_msg_no: str
    timestamp: int
    duplicate: bool  # an earlier attempt has stored the message
    deleted: NotRequired[bool]  # and the message was deleted since


class Edited(TypedDict):
    version: int
    edited_at: int
    delete_id: str  # of the old payload


class Deleted(TypedDict):
    delete_id: str | None  # None if nothing was left to delete
    deleted_count: int
    already_deleted: int  # includes the messages of an attempt whose reply was lost


class Channel(TypedDict):
    channel: str
    last_seq: int
    message_count: int
    last_timestamp: int


class MessageEvent(TypedDict):
    event: Literal["message", "edit"]  # edit: replace the message if you have it
    message: Message
    position: str


class DeleteEvent(TypedDict):
    event: Literal["delete"]
    ranges: list[dict[str, int]]  # each has start_seq and end_seq, both inclusive
    position: str


class ResetEvent(TypedDict):
    event: Literal["reset"]  # the cluster was restored: drop all messages, because they come again
    position: None


Event = MessageEvent | DeleteEvent | ResetEvent


class Erasure(TypedDict):
    job_id: str
    certificate: str  # JSON; keep the text unchanged for `lethectl certificate verify`
    salt: str  # shows whom the certificate is for; no node keeps it


class Copy(TypedDict):
    """The newest messages of a channel. A copy is plain JSON, so a binary payload is in base64 here."""
    messages: list[Message]  # oldest first
    unread: int  # the number of messages after read_seq, including those that the copy lacks
    read_seq: int
    has_older: bool  # the channel may have messages before these
    newest: int
    position: str | None


class Cache(Protocol):
    """Where `sync` keeps a Copy of each channel. A dict is a cache."""

    def get(self, channel: str, /) -> Copy | None: ...
    def __setitem__(self, channel: str, copy: Copy, /) -> None: ...


class Store(Protocol):
    """Where `feed` keeps all messages. Ranges include both ends, and any call can be repeated."""

    def cursor(self) -> str | None:
        """Returns the cursor of the last commit, or None."""

    def put(self, message: FeedMessage, /) -> None:
        """Stores the message with its slot and channel_number. It replaces one with the same channel and seq."""

    def drop(self, channel: str, start_seq: int, end_seq: int, /) -> None:
        """Removes these messages of the channel."""

    def forget(self, slot: int, start_number: int, end_number: int, /) -> None:
        """Removes the messages of this slot whose channel_number is in the range."""

    def clear(self) -> None:
        """Removes all messages."""

    def commit(self, cursor: str | None, /) -> None:
        """Saves the changes and the cursor in one transaction. Afterwards no file may have a removed text."""
