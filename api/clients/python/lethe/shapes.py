# SPDX-License-Identifier: Apache-2.0
"""What the client takes and returns: plain dicts, with the names of the HTTP API. Times are milliseconds since 1970.

A result can have more members than are listed here. api/openapi.yaml describes all of them.
"""
import datetime
from collections.abc import Awaitable
from typing import Any, Literal, NotRequired, Protocol, TypedDict

Payload = Any  # str, bytes or a JSON value; at most 1 MiB


class SeqRange(TypedDict):
    """Includes both ends."""

    start_seq: int
    end_seq: int


class NewMessage(TypedDict):
    payload: Payload
    from_uid: str
    client_msg_no: NotRequired[str]
    ttl: NotRequired[datetime.timedelta | float | str | None]  # a number is in seconds
    timestamp: NotRequired[datetime.datetime | int]


class AddressedMessage(NewMessage):
    channel: str


class Message(TypedDict):
    message_seq: int
    message_id: str  # 64 bits, in decimal
    client_msg_no: str
    from_uid: str
    timestamp: int
    version: int  # 1 until the first edit
    edited_at: NotRequired[int]
    expires_at: NotRequired[int]
    state: NotRequired[Literal["open", "stopped", "abandoned"]]  # of an answer that is not complete
    question_seq: NotRequired[int]  # of an answer
    topic: NotRequired[str]  # this and the next two come from the route of WuKongIM
    setting: NotRequired[int]
    header: NotRequired[dict[str, int]]
    payload: Payload
    payload_encoding: Literal["utf8", "json", "base64"]


class ExportedMessage(Message):
    channel: str


class FeedMessage(ExportedMessage):
    slot: int
    channel_number: int  # identifies the channel in its slot, also after its name was forgotten


class Sent(TypedDict):
    message_seq: int
    message_id: str
    client_msg_no: str
    timestamp: int
    duplicate: bool  # an earlier attempt has stored the message
    is_deleted: NotRequired[bool]  # only in the results of an error: the message was deleted since


class Edited(TypedDict):
    version: int
    edited_at: int
    delete_id: str  # of the old payload
    purged_everywhere: bool | None  # False: the purge is pending. None if an earlier attempt made the edit


class Deleted(TypedDict):
    delete_id: str | None  # None if the delete log needs no record of the request
    ranges: list[SeqRange]
    last_seq: int  # the last seq that the channel has had; 0 if it has had none, or is forgotten
    deleted_count: int
    already_deleted_count: int  # includes the messages of an attempt whose reply was lost
    purged_everywhere: bool | None  # False: the purge is pending, also with `erase`. None if delete_id is None
    dry_run: bool
    since_timestamp: NotRequired[int]  # how the times of the request were read
    before_timestamp: NotRequired[int]


class DeleteRecord(TypedDict):
    channel: str
    delete_id: str
    ranges: list[SeqRange]
    deleted_count: int
    deleted_at: int
    operator: str
    reason: str


class ReplicaState(TypedDict):
    node: int
    state: Literal["pending", "applied", "unknown", "purged"]
    blocked_by: list[str]


class Confirmation(TypedDict):
    name: str
    state: Literal["pending", "confirmed"]


class DeleteStatus(TypedDict):
    delete_id: str
    replicas: list[ReplicaState]
    applied_everywhere: bool
    purged_everywhere: bool
    purged_at: int | None
    consumers: list[Confirmation]
    confirmed_everywhere: bool | None


class ImportPosition(TypedDict):
    timestamp: int
    count: int


class Retention(TypedDict):
    max_age: str | None  # a duration, such as "30d"
    max_messages: int | None
    max_bytes: int | None
    message_count: NotRequired[int]  # what a dry run would delete


class LimitSource(TypedDict):
    name: str  # of the limit, such as "max_age"
    source: Literal["channel", "rule"]
    rule: NotRequired[str]  # its name


class LimitsInForce(TypedDict):
    max_age: str | None
    max_messages: int | None
    max_bytes: int | None
    max_idle: str | None
    sources: list[LimitSource]


class ChannelRetention(Retention):
    override_rules: bool  # only the channel's own limits apply
    in_force: LimitsInForce
    held: NotRequired[bool]  # whether a legal hold suspends the limits; not in lists


class Channel(TypedDict):
    channel: str
    first_seq: int
    last_seq: int
    message_count: int
    bytes: int
    last_timestamp: int
    held: bool  # whether a legal hold covers it
    import_position: NotRequired[ImportPosition]  # if messages were imported into it
    etag: NotRequired[str]  # for `if_match`; not in lists
    first_message: NotRequired[Message]  # with `include_first_message`
    retention: NotRequired[ChannelRetention]  # only in lists


class PartCounts(TypedDict):
    message_count: int
    channel_count: int


class Counts(PartCounts):
    bytes: int
    since_timestamp: NotRequired[int]  # how the times of the request were read
    before_timestamp: NotRequired[int]
    own_channels: NotRequired[PartCounts]  # with own_prefix: the part of the counts that is in those channels
    unmatched_from_uids: NotRequired[list[str]]  # with a set of users or own_prefix


class StartedJob(TypedDict):
    job_id: str
    salt: str  # shows whom the certificate is for; no node keeps it
    unmatched_from_uids: NotRequired[list[str] | None]  # with a set of users or own_prefix; None: not known


class Erasure(StartedJob):
    certificate: str  # JSON; store it whole, as text or as a JSON value
    message_count: int
    nothing_matched: bool  # no message at all, or none for one of the names
    repeated: bool  # an earlier request with the given salt has begun the erasure
    newer_message_count: NotRequired[int]  # came after it began, and remain. They may be those of a new account
    newer_own_channel_count: NotRequired[int]  # likewise, with own_prefix
    own_channels_job_id: NotRequired[str]  # with own_prefix: the `request_id` of their records in the delete log


class Job(TypedDict):
    id: str
    kind: str
    state: Literal["queued", "running", "done", "failed", "cancelled", "held"]
    progress: float  # 0 to 1
    since_timestamp: NotRequired[int]  # with one of these, the job spares the messages of other times
    before_timestamp: NotRequired[int]
    message_count: NotRequired[int]  # deleted so far
    held_message_count: NotRequired[int]
    purged_everywhere: NotRequired[bool]
    confirmed_everywhere: NotRequired[bool | None]
    detail: NotRequired[str]


class Rule(Retention):
    name: str
    channel_type: int | None
    channel_prefix: str | None
    max_idle: str | None


class Consumer(Confirmation):
    channel_type: int | None
    channel_prefix: str | None
    updated_at: int
    lag_ms: int


class MessageEvent(TypedDict):
    event: Literal["message", "edit"]  # edit: replace the message if you have it
    message: Message
    position: str


class DeleteEvent(TypedDict):
    event: Literal["delete"]
    ranges: list[SeqRange]
    position: str


class HeartbeatEvent(TypedDict):
    event: Literal["heartbeat"]  # nothing has happened
    position: str


class ResetEvent(TypedDict):
    event: Literal["reset"]  # the cluster was restored: drop all messages, because they come again
    position: str


Event = MessageEvent | DeleteEvent | HeartbeatEvent | ResetEvent


class AnswerText(TypedDict):
    event: Literal["text"]
    text: str  # all of it so far
    added: str  # its end, which is new since the last event


class AnswerDone(TypedDict):
    event: Literal["done"]
    message: Message  # it can have more text than the last event


class AnswerGone(TypedDict):
    """The answer was deleted, or has no writer. Drop its text."""

    event: Literal["gone"]


AnswerEvent = AnswerText | AnswerDone | AnswerGone


class CopiedMessage(Message):
    """A message as plain JSON: bytes are in base64, and a JsonNumber is a string. messages_of restores both."""

    payload_json: NotRequired[str]  # the exact payload, if it has a JsonNumber


class Copy(TypedDict):
    """All messages of a channel from `first_seq` to `position`. A copy is plain JSON."""

    messages: list[CopiedMessage]  # oldest first. Show messages_of, which hides those that have expired
    unread_count: int  # the number of messages after read_seq, including those that the copy lacks
    unread_is_lower_bound: bool  # show "at least"
    read_seq: int
    has_older: bool  # load_older may find more
    # The client keeps these for itself.
    position: str | None  # None: the next sync reads the channel anew
    first_seq: int
    newest: int | None  # how many messages it keeps; None: all; 0: the next sync decides
    is_scrolled: bool  # load_older has added messages, so new ones displace none
    needs_count: bool  # the next sync must ask for `unread_count`


class MappingCache(Protocol):
    """A cache such as a dict."""

    def get(self, channel: str, /) -> Copy | None:
        """Returns the copy of the channel, or None."""

    def __setitem__(self, channel: str, copy: Copy, /) -> None:
        """Replaces the copy, in one transaction."""


class MethodCache(Protocol):
    """A cache with `get` and `set`. For AsyncClient, both can be `async`."""

    def get(self, channel: str, /) -> Copy | None | Awaitable[Copy | None]:
        """Returns the copy of the channel, or None."""

    def set(self, channel: str, copy: Copy, /) -> object:
        """Replaces the copy, in one transaction."""


Cache = MappingCache | MethodCache


class Store(Protocol):
    """Where `feed` keeps all messages. For AsyncClient, each method can be `async`.

    Ranges include both ends. Any call can be repeated. A method reports a failure by raising an exception.
    """

    def cursor(self) -> str | None | Awaitable[str | None]:
        """Returns the cursor of the last commit, or None."""

    def put(self, message: FeedMessage, /) -> object:
        """Stores the message with its slot and channel_number. It replaces one with the same channel and seq."""

    def drop(self, channel: str, start_seq: int, end_seq: int, /) -> object:
        """Removes these messages of the channel."""

    def forget(self, slot: int, start_number: int, end_number: int, /) -> object:
        """Removes the messages of this slot whose channel_number is in the range."""

    def clear(self) -> object:
        """Removes all messages."""

    def commit(self, cursor: str | None, /) -> object:
        """Saves the changes and the cursor in one transaction. Afterwards no file may have a removed text."""
