# SPDX-License-Identifier: Apache-2.0
"""The methods of the client, written once, for asyncio. blocking.py derives the plain client from them."""
import ssl
from collections.abc import Callable, Iterable, Mapping, Sequence
from operator import itemgetter
from typing import Literal, Self, TypeVar

import httpx

from . import answers, writes
from .connections import Pool
from .errors import Unavailable, problem_of, require
from .feed import Feed
from .follow import Answer, Follower
from .parameters import (
    Duration,
    Members,
    Time,
    Unset,
    Users,
    channel_members,
    duration_of,
    filter_members,
    given,
    id_members,
    own_members,
    path_of,
    period_members,
    seconds,
    segment,
    selector_of,
    time_members,
    time_of,
    whole,
    with_name,
)
from .payloads import Json, message_of, payload_members
from .pieces import Pieces
from .shapes import (
    AddressedMessage,
    AnswerEvent,
    Cache,
    Channel,
    ChannelRetention,
    Consumer,
    Counts,
    Deleted,
    DeleteRecord,
    DeleteStatus,
    Edited,
    Erasure,
    Event,
    ExportedMessage,
    Job,
    Message,
    NewMessage,
    Payload,
    Rule,
    Sent,
    SeqRange,
    StartedJob,
    Store,
)
from .streams import AsyncStream, Export, Hits, ListedMessages, Newest, Pages, Source
from .sync import Sync, Watch, load_older
from .tail import Tail
from .transport import SCAN_TIME, Attempts, Request, Transport, Write
from .waiting import Stop, Stopped

T = TypeVar("T")


def unchanged(item: Json) -> Json:
    return item


def listed_channel(item: Json) -> Json:
    if "first_message" in item:
        item["first_message"] = message_of(item["first_message"])
    return with_name(item)


class AsyncClient:
    """A client for asyncio. Tasks, event loops and forked processes can share it.

    servers: the URLs of some nodes, as a list or with commas.
    timeout: seconds for which a node may be silent.
    retry_for: seconds for which a call tries again after its first failure.
    verify: an SSLContext with your certificate authority, or False to accept any certificate.
    http_client: your own httpx client, for example with a proxy. It is not closed, and serves only one process and
        event loop. A function that returns a new client has no such limit; it is called for each connection.

    A channel is "TYPE/ID", such as "2/room-1". A prefix is "TYPE/" with the start of an id. Each method can raise a
    LetheError.
    """

    def __init__(
        self,
        servers: str | Sequence[str] = "http://localhost:5001",
        *,
        token: str | None = None,
        timeout: float = 15,
        retry_for: float = 30,
        verify: ssl.SSLContext | bool = True,
        http_client: httpx.AsyncClient | Callable[[], httpx.AsyncClient] | None = None,
    ) -> None:
        self._net = Transport(Pool, servers, token, timeout, retry_for, verify, http_client)

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    async def close(self) -> None:
        """Ends each tail and watch, and closes the connections. A later call opens new ones."""
        await self._net.close()

    def _stream(self, source: Source[T]) -> AsyncStream[T]:
        # `close` does not end a history or an export, because a part of it would look like the whole.
        return AsyncStream(source, Stop(self._net.stop if source.is_endless else None))

    # Writing

    async def send(
        self,
        channel: str,
        payload: Payload,
        *,
        from_uid: str,
        client_msg_no: str | None = None,
        ttl: Duration | None = None,
        timestamp: Time | None = None,
        expected_last_seq: int | None = None,
        if_match: str | None = None,
        unless_empty: bool = False,
    ) -> Sent:
        """Stores a message once.

        payload: str, bytes or a JSON value.
        client_msg_no: the retry key; by default a random one. Raises AlreadyDeleted if its message was deleted.
        ttl: the message is deleted after this time, which must be whole seconds.
        timestamp: the original time of the message.
        expected_last_seq, if_match, unless_empty: raises Conflict if the channel has another last seq, another `etag`,
            or no message.
        """
        key = client_msg_no or writes.new_key()
        members = {"from_uid": from_uid, "ttl": ttl, "timestamp": timestamp, "expected_last_seq": expected_last_seq}
        body = writes.message_body({"payload": payload, **members}, key)
        headers = writes.condition(if_match, unless_empty)
        request = Request("POST", path_of(channel) + "/messages", body, headers=headers, expect="message_seq")
        sent: Sent = await self._net.write(request, writes.send_write(key))
        writes.check_stored([sent])
        return sent

    async def batch(
        self,
        channel: str,
        messages: Iterable[NewMessage],
        *,
        client_msg_no: str | None = None,
        if_match: str | None = None,
        unless_empty: bool = False,
    ) -> list[Sent]:
        """Stores all messages in their order, or none: at most 1,024 messages and 8 MiB. The options are as in send."""
        key = client_msg_no or writes.new_key()
        path = path_of(channel) + "/messages:batch"
        bodies = [writes.message_body(one, f"{key}-{at}") for at, one in enumerate(messages)]
        if not bodies:
            return []
        headers = writes.condition(if_match, unless_empty)
        request = Request("POST", path, {"messages": bodies}, {"atomic": True}, headers, expect="results")
        results: list[Sent] = (await self._net.write(request, writes.send_write(key)))["results"]
        writes.check_stored(results)
        return results

    async def send_many(self, messages: Iterable[AddressedMessage], *, client_msg_no: str | None = None) -> list[Sent]:
        """Stores up to 1,024 messages, each in its own `channel`. Raises Incomplete if some are refused."""
        return await writes.send_many(self._net, messages, client_msg_no or writes.new_key())

    async def edit(
        self,
        channel: str,
        seq: int,
        payload: Payload,
        *,
        expected_version: int,
        erase: bool = False,
        reason: str | None = None,
        operator: str | None = None,
    ) -> Edited:
        """Replaces a payload. Raises Conflict if the message has another version, and NotFound if it was deleted.

        erase, reason, operator: as in delete, for the old payload.
        """
        path = f"{path_of(channel)}/messages/{whole('seq', seq)}"
        options = {"expected_version": expected_version, "erase": erase, "reason": reason, "operator": operator}
        return await self._edit(Request("PUT", path, expect="version"), payload, options)

    async def edit_by_id(
        self,
        channel: str,
        client_msg_no: str,
        payload: Payload,
        *,
        expected_version: int,
        from_uid: str | Unset = ...,
        sent_before: Time | None = None,
        erase: bool = False,
        reason: str | None = None,
        operator: str | None = None,
    ) -> Edited:
        """Edits the message that message_by_id finds. The other options are as in edit."""
        path, query = path_of(channel) + "/messages:edit", id_members(client_msg_no, from_uid, sent_before)
        options = {"expected_version": expected_version, "erase": erase, "reason": reason, "operator": operator}
        return await self._edit(Request("POST", path, query=query, expect="version"), payload, options)

    async def _edit(self, request: Request, payload: Payload, options: Mapping[str, object]) -> Edited:
        request.body = given(options) | payload_members(payload)
        edited: Edited = await self._net.write(request, Write(is_harmless_late=True))  # it names a version
        return edited

    # Reading

    async def message(self, channel: str, seq: int) -> Message:
        """Returns one message. Raises NotFound, with the code "seq_deleted" if it was deleted."""
        path = f"{path_of(channel)}/messages/{whole('seq', seq)}"
        message: Message = message_of(await self._net.read(Request("GET", path, expect="message_seq")))
        return message

    async def message_by_id(
        self, channel: str, client_msg_no: str, *, from_uid: str | Unset = ..., sent_before: Time | None = None
    ) -> Message:
        """Returns the newest message that was sent with this `client_msg_no`. Raises NotFound if there is none.

        from_uid: only a message of this sender. One of the last day is then found without a scan.
        sent_before: only a message from before this time, where the scan begins.
        """
        path, query = path_of(channel) + "/messages:find", id_members(client_msg_no, from_uid, sent_before)
        message: Message = message_of(await self._net.read(Request("GET", path, query=query, expect="message_seq")))
        return message

    def history(
        self,
        channel: str,
        *,
        seqs: Iterable[int] | Unset = ...,
        after_seq: int | None = None,
        before_seq: int | None = None,
        since: Time | None = None,
        until: Time | None = None,
        newest_first: bool = False,
        limit: int | None = None,
    ) -> AsyncStream[Message]:
        """Yields the messages between the bounds, oldest first. It reads pages as it needs them.

        As over HTTP, `limit` selects the newest messages, or with `after_seq` or `since` the oldest. With
        `newest_first` it always selects the newest.

        seqs: in place of all other options, up to 1,000 seqs. It yields those of their messages that exist.
        """
        path = path_of(channel) + "/messages"
        if not isinstance(seqs, Unset):
            is_alone = not newest_first and {after_seq, before_seq, since, until, limit} == {None}
            require(is_alone, "give 'seqs' without other options")
            return self._stream(ListedMessages(self._net, path, seqs))

        has_lower_bound = after_seq is not None or since is not None
        from_the_end = newest_first or (limit is not None and not has_lower_bound)
        start: Members = {"after_seq": after_seq, "before_seq": before_seq, "order": "desc" if from_the_end else "asc"}
        start |= period_members(since, until)
        pages = Pages(self._net, path, "messages", message_of, limit, start=start)
        return self._stream(Newest(pages) if from_the_end and not newest_first else pages)

    def search(
        self,
        words: list[str],
        *,
        channels: Iterable[str] | None = None,
        prefix: str | None = None,
        from_uid: str | None = None,
        payload_member: str | None = None,
        since: Time | None = None,
        before: Time | None = None,
        limit: int | None = None,
    ) -> AsyncStream[ExportedMessage]:
        """Yields the messages with all `words`, newest first. It scans older messages as it needs them.

        words: 1 to 16 words or phrases, such as `text.split()`. Case makes no difference.
        channels, prefix: give one of them: up to 1,024 channels, or a prefix with a part of the id.
        payload_member: looks only in this member of JSON payloads.
        """
        search = filter_members(prefix) | {"words": words, "from_uid": from_uid, "payload_member": payload_member}
        if channels is not None:
            require(not isinstance(channels, str), "'channels' must be a list")
            search["channels"] = [channel_members(channel) for channel in channels]
        search |= time_members(... if since is None else since, ... if before is None else before)
        return self._stream(Hits(self._net, given(search), limit))

    async def channel(self, channel: str) -> Channel:
        """Returns the state of a channel, with its `etag`. A channel that was never used is empty."""
        reply = await self._net.call(Request("GET", path_of(channel), expect="last_seq"), Attempts(self._net))
        etag = reply.headers.get("etag", "").removeprefix("W/")  # a proxy that compresses adds W/
        state: Channel = with_name(reply.value) | {"etag": etag}
        return state

    def channels(
        self,
        prefix: str | None = None,
        *,
        recent: bool = False,
        include_empty: bool = True,
        include_first_message: bool = False,
        limit: int | None = None,
    ) -> AsyncStream[Channel]:
        """Yields the channels whose names begin with `prefix`, by name.

        recent: the channel with the latest message comes first.
        include_empty: False leaves out the channels that have no message now.
        Both need a prefix with a part of the id.
        include_first_message: each channel that is not empty has its `first_message`.
        """
        filters = filter_members(prefix) | {"order": "recent" if recent else "name"}
        if not include_empty:
            filters["include_empty"] = False
        if include_first_message:
            filters["include_first_message"] = True
        return self._stream(Pages(self._net, "/v1/channels", "channels", listed_channel, limit, filters))

    def tail(
        self, channel: str, *, after_seq: int | None = None, position: str | None = None, heartbeat: float = 15
    ) -> AsyncStream[Event]:
        """Yields new messages, edits and deletes until it is closed, and each message once.

        It begins at the `position` of an event, a history or a Copy, else after `after_seq`, else at the first
        iteration. Only a position brings earlier deletes. After `heartbeat` quiet seconds, it yields a heartbeat.
        """
        return self._stream(Tail(self._net, channel, after_seq, position, heartbeat))

    # Streamed answers

    async def stream_answer(
        self,
        channel: str,
        question_seq: int,
        pieces: Pieces,
        *,
        from_uid: str,
        client_msg_no: str | None = None,
        payload: Callable[[str], Payload] = str,
        ttl: int = 60,
        timestamp: Time | None = None,
        on_begin: answers.OnBegin | None = None,
    ) -> Sent:
        """Writes an answer: one message that is open, and grows with the pieces of a text, until they end.

        pieces: strings, from an iterable for Client and an async iterable for AsyncClient. Another thread or task
            reads it. If it raises an error, the answer is deleted. A generator is closed at the end.
        client_msg_no: names the answer; by default "answer-SEQ". If that is stored, or is stopped meanwhile, it is
            returned as a `duplicate`.
        payload: makes the final payload from the whole text.
        ttl: the answer is deleted this many seconds after its writer has died.
        timestamp: as in send.
        on_begin: gets the Sent of the open message, before the first piece is taken.

        Raises Conflict if the question or the answer is deleted meanwhile, or if another call is writing this answer.
        """
        answer = Answer(self._net, channel, question_seq, from_uid, client_msg_no)
        return await answers.Writer(answer, pieces, ttl).write(timestamp, payload, on_begin)

    async def stop_answer(
        self, channel: str, question_seq: int, *, from_uid: str, client_msg_no: str | None = None
    ) -> Message:
        """Ends the `stream_answer` with these arguments, in any process, and returns the answer with its text so far.

        An answer that has ended stays as it is. Raises NotFound if it has not begun, or was deleted.
        """
        return await answers.stop(Answer(self._net, channel, question_seq, from_uid, client_msg_no))

    def follow_answer(
        self,
        channel: str,
        question_seq: int,
        *,
        from_uid: str,
        client_msg_no: str | None = None,
        wait: float = 15,
        heartbeat: float = 15,
    ) -> AsyncStream[AnswerEvent]:
        """Yields the text so far of the `stream_answer` with these arguments, whenever it grows. Ends with the event
        "done" or "gone".

        wait: an answer that has not begun after this many seconds is "gone".
        heartbeat: after this many quiet seconds, the text comes again.
        """
        answer = Answer(self._net, channel, question_seq, from_uid, client_msg_no)
        return self._stream(Follower(answer, wait, heartbeat))

    # Copies

    async def sync(
        self, cache: Cache, channels: Iterable[str], *, newest: int | None = None, wait: float = 0
    ) -> list[str]:
        """Brings the Copy of each channel up to date. Returns the channels whose messages or unread count have changed.

        newest: the copy keeps at least this many of the newest messages. By default a new copy keeps all, and an
            existing one as many as before. Only `trim` makes a copy smaller.
        wait: if nothing has changed, it waits up to this many seconds for a change.

        If a channel fails, the others are brought up to date before the error is raised. So after an error or a cancel,
        any copy may have changed. A 403 for one channel empties its copy. A 401 or 403 for the whole request
        empties none.
        """
        stop = self._net.stop if seconds("wait", wait) else None
        try:
            return await Sync(self._net, cache, channels, newest).run(wait, stop)
        except Stopped:
            raise Unavailable(problem_of("closed", "the client was closed")) from None

    def watch(
        self, cache: Cache, channels: Iterable[str], *, newest: int | None = None, heartbeat: float = 15
    ) -> AsyncStream[list[str]]:
        """Repeats `sync` until it is closed, on one connection, and yields the channels that have changed.

        The first list comes as soon as the copies are up to date. After `heartbeat` quiet seconds, the list is empty.
        If a channel fails, the changes of the others come before its error.
        """
        sync = Sync(self._net, cache, channels, newest)
        return self._stream(Watch(sync, seconds("heartbeat", heartbeat, 0.001)))

    async def load_older(self, cache: Cache, channel: str, *, limit: int = 50) -> list[Message]:
        """Adds older messages to the Copy of a channel, and returns them, oldest first.

        From then on, `sync` and `watch` keep them right, and new messages do not displace them, until `trim`.
        """
        return await load_older(self._net, cache, channel, limit)

    async def feed(self, consumer: str, store: Store, *, prefix: str | None = None) -> None:
        """Brings a Store of all channels that begin with `prefix` up to date, and confirms that as `consumer`.

        Certificates count the consumer. Call it about once a second, from one process. After a restore, or with
        another prefix, it clears the store and fills it again.
        """
        await Feed(self._net, consumer, store, prefix).run()

    async def consumers(self) -> list[Consumer]:
        return list((await self._net.read(Request("GET", "/v1/consumers", expect="consumers")))["consumers"])

    async def consumer(self, name: str) -> Consumer:
        path = "/v1/consumers/" + segment("name", name)
        consumer: Consumer = await self._net.read(Request("GET", path, expect="name"))
        return consumer

    async def remove_consumer(self, name: str) -> None:
        """Deletes and certificates no longer include the consumer. Destroy its store first."""
        await writes.remove(self._net, "/v1/consumers/" + segment("name", name))

    # Deleting in one channel

    async def delete(
        self,
        channel: str,
        seqs: int | Iterable[int],
        *,
        erase: bool = False,
        reason: str | None = None,
        operator: str | None = None,
        dry_run: bool = False,
        if_match: str | None = None,
    ) -> Deleted:
        """Deletes 1 to 10,000 messages.

        erase: the nodes remove them from all files now, not within a day.
        reason, operator: they stay in the delete log, so put no personal data there.
        dry_run: returns the same result, and deletes nothing.
        if_match: raises Conflict if the channel has another `etag`.
        """
        selection: Members = {"seqs": list(seqs) if isinstance(seqs, Iterable) else [seqs]}
        options: Members = {"erase": erase, "reason": reason, "operator": operator, "dry_run": dry_run}
        return await writes.delete(self._net, channel, selection, options, if_match)

    async def delete_by_id(
        self,
        channel: str,
        client_msg_no: str,
        *,
        from_uid: str | Unset = ...,
        sent_before: Time | None = None,
        erase: bool = False,
        reason: str | None = None,
        operator: str | None = None,
        dry_run: bool = False,
        if_match: str | None = None,
    ) -> Deleted:
        """Deletes the message that message_by_id finds, or raises NotFound. The other options are as in delete."""
        selection = id_members(client_msg_no, from_uid, sent_before)
        options: Members = {"erase": erase, "reason": reason, "operator": operator, "dry_run": dry_run}
        return await writes.delete(self._net, channel, selection, options, if_match)

    async def delete_range(
        self,
        channel: str,
        start_seq: int,
        end_seq: int,
        *,
        clamp: bool = False,
        erase: bool = False,
        reason: str | None = None,
        operator: str | None = None,
        dry_run: bool = False,
        if_match: str | None = None,
    ) -> Deleted:
        """Deletes the messages from `start_seq` to `end_seq`, both included. The options are as in delete.

        clamp: a range that ends after the last message is not refused, but ends there.
        """
        selection: Members = {"start_seq": start_seq, "end_seq": end_seq, "clamp": clamp or None}
        options: Members = {"erase": erase, "reason": reason, "operator": operator, "dry_run": dry_run}
        return await writes.delete(self._net, channel, selection, options, if_match)

    async def delete_ranges(
        self,
        channel: str,
        ranges: Iterable[SeqRange],
        *,
        clamp: bool = False,
        erase: bool = False,
        reason: str | None = None,
        operator: str | None = None,
        dry_run: bool = False,
        if_match: str | None = None,
    ) -> Deleted:
        """Deletes 1 to 10,000 ranges, such as those of a dry run. The options are as in delete_range."""
        selection: Members = {"ranges": list(ranges), "clamp": clamp or None}
        options: Members = {"erase": erase, "reason": reason, "operator": operator, "dry_run": dry_run}
        return await writes.delete(self._net, channel, selection, options, if_match)

    async def delete_before(
        self,
        channel: str,
        before: Time,
        *,
        erase: bool = False,
        reason: str | None = None,
        operator: str | None = None,
        dry_run: bool = False,
        if_match: str | None = None,
    ) -> Deleted:
        """Deletes the messages from before a time. The options are as in delete."""
        options: Members = {"erase": erase, "reason": reason, "operator": operator, "dry_run": dry_run}
        return await writes.delete(self._net, channel, {"before": time_of("before", before)}, options, if_match)

    async def delete_since(
        self,
        channel: str,
        since: Time,
        *,
        before: Time | Unset = ...,
        erase: bool = False,
        reason: str | None = None,
        operator: str | None = None,
        dry_run: bool = False,
        if_match: str | None = None,
    ) -> Deleted:
        """Deletes the messages from a time on, up to now or to just `before` another. The options are as in delete.

        It can take along what arrives during the call, but a retry deletes nothing newer.
        """
        options: Members = {"erase": erase, "reason": reason, "operator": operator, "dry_run": dry_run}
        return await writes.delete(self._net, channel, time_members(since, before), options, if_match)

    async def clear(
        self,
        channel: str,
        *,
        keep: int = 0,
        erase: bool = False,
        reason: str | None = None,
        operator: str | None = None,
        dry_run: bool = False,
        if_match: str | None = None,
    ) -> Deleted:
        """Deletes the messages that the channel has now, except the newest `keep`. The options are as in delete.

        It can take along what arrives during the call, but a retry deletes nothing newer.
        """
        options: Members = {"erase": erase, "reason": reason, "operator": operator, "dry_run": dry_run}
        return await writes.delete(self._net, channel, {"keep": whole("keep", keep)}, options, if_match)

    async def delete_status(
        self, delete_id: str, *, wait_for: Literal["applied", "purged", "confirmed"] | None = None, wait: float = 30
    ) -> DeleteStatus:
        """Returns the state of a delete or an edit.

        With `wait_for`, it returns when that state is reached or `wait` seconds have passed: check the result.
        """
        path = "/v1/deletes/" + segment("delete_id", delete_id)
        status: DeleteStatus = await writes.state(self._net, path, "delete_id", wait_for, seconds("wait", wait))
        return status

    async def certificate(self, delete_id: str, *, wait: float = 0) -> str:
        """Returns the certificate of a delete, as JSON. Raises Conflict if it is not purged after `wait` seconds."""
        path = "/v1/deletes/" + segment("delete_id", delete_id)
        return await writes.certificate(self._net, path, seconds("wait", wait))

    def deletes(
        self,
        channel: str | None = None,
        *,
        prefix: str | None = None,
        since: Time | None = None,
        until: Time | None = None,
        operator: str | None = None,
        reason: str | None = None,
        include_automatic: bool | None = None,
        limit: int | None = None,
    ) -> AsyncStream[DeleteRecord]:
        """Yields the delete log of a channel, of a prefix, or of the cluster.

        include_automatic: also expiries and edits. By default, they are listed only with `operator` or `reason`.
        """
        require(channel is None or prefix is None, "give 'channel' or 'prefix', not both")
        path = "/v1/deletes" if channel is None else path_of(channel) + "/deletes"
        filters = filter_members(prefix) | period_members(since, until)
        filters |= {"operator": operator, "reason": reason, "include_automatic": include_automatic}
        return self._stream(Pages(self._net, path, "deletes", with_name, limit, filters))

    # Many channels: these methods take a selector

    async def count(
        self,
        from_uid: Users | Unset = ...,
        *,
        channel: str | Unset = ...,
        prefix: str | Unset = ...,
        since: Time | Unset = ...,
        before: Time | Unset = ...,
        all: bool = False,
        own_prefix: str | Unset = ...,
        force_prefix: bool = False,
    ) -> Counts:
        """Counts the messages that meet all given conditions. They are what `start_delete` would delete.

        from_uid: one user, or a set of up to 1,000. A list is refused, because it can be the JSON of a request.
        channel, prefix: a token for a prefix must give one of them.
        since, before: the messages from the first time on, and from before the second.
        all: every message of the cluster. It must be True if there is no condition, and only then.
        own_prefix: such as "2/customers/ann/". It adds all that anyone wrote in these channels of one user.
        force_prefix: accepts an own_prefix that does not have the user's name between "/" or ":".
        A condition that is None is refused, so that a missing value cannot select more than was meant.
        """
        selector = selector_of(from_uid, channel, prefix, since, before, all) | own_members(own_prefix, force_prefix)
        request = Request("POST", "/v1/messages:count", selector, expect="message_count", silence=SCAN_TIME)
        counts: Counts = await self._net.read(request)
        return counts

    def export(
        self,
        from_uid: Users | Unset = ...,
        *,
        channel: str | Unset = ...,
        prefix: str | Unset = ...,
        since: Time | Unset = ...,
        before: Time | Unset = ...,
        all: bool = False,
        own_prefix: str | Unset = ...,
        force_prefix: bool = False,
    ) -> AsyncStream[ExportedMessage]:
        """Yields the messages that `count` would count, each once. Those of one channel are in order."""
        selector = selector_of(from_uid, channel, prefix, since, before, all) | own_members(own_prefix, force_prefix)
        return self._stream(Export(self._net, selector))

    async def erase(
        self,
        from_uid: Users | Unset = ...,
        *,
        channel: str | Unset = ...,
        prefix: str | Unset = ...,
        all: bool = False,
        own_prefix: str | Unset = ...,
        force_prefix: bool = False,
        block: bool = False,
        forget_channels: bool = False,
        reason: str | None = None,
        operator: str | None = None,
        salt: str | None = None,
        resume: bool = False,
        wait: float | None = None,
    ) -> Erasure:
        """Removes the messages that `count` would count from every file of every node, and returns the certificate.

        It returns when the nodes, the schedule of backups and all consumers have confirmed.

        It takes no times, so that it never returns after it has spared some messages of a user. For a period, use
        `start_delete` with `erase`.

        block: refuses later messages of the user.
        forget_channels: also removes the selected channels that are then empty, with their names.
        own_prefix: these channels are removed too, with their names.
        salt: 32 random hex digits, new for each erasure. Store it first: after a crash, only it leads to the proof.
        resume: `salt` was made for this request, so messages that came after its erasure began are no failure.
        wait: seconds. By default an hour, or less if only consumers that have stopped are missing.

        Raises OutcomeUnknown when the wait ends, and says there what is open; the erasure continues. Raises Held if a
        legal hold keeps some messages, and Incomplete after a cancel. For Conflict, see there.
        """
        body = selector_of(from_uid, channel, prefix, ..., ..., all) | own_members(own_prefix, force_prefix)
        body |= {"block": block, "forget_channels": forget_channels, "reason": reason, "operator": operator}
        return await writes.erase(self._net, body, salt, resume, None if wait is None else seconds("wait", wait))

    async def start_delete(
        self,
        from_uid: Users | Unset = ...,
        *,
        channel: str | Unset = ...,
        prefix: str | Unset = ...,
        since: Time | Unset = ...,
        before: Time | Unset = ...,
        all: bool = False,
        erase: bool = False,
        block: bool = False,
        forget_channels: bool = False,
        reason: str | None = None,
        operator: str | None = None,
    ) -> StartedJob:
        """Starts a job that deletes the messages that `count` would count, and does not wait for it."""
        body = selector_of(from_uid, channel, prefix, since, before, all) | {"erase": erase}
        body |= {"block": block, "forget_channels": forget_channels, "reason": reason, "operator": operator}
        return await writes.start_job(self._net, body)

    async def job(
        self, job_id: str, *, wait_for: Literal["purged", "confirmed"] | None = None, wait: float = 30
    ) -> Job:
        """Returns the state of a job. `wait_for` and `wait` are as in delete_status."""
        job: Job = await writes.state(self._net, writes.job_path(job_id), "state", wait_for, seconds("wait", wait))
        return job

    def jobs(self, *, state: str | None = None, limit: int | None = None) -> AsyncStream[Job]:
        """Yields the jobs that the token may see. state: that of a Job, or "open"."""
        return self._stream(Pages(self._net, "/v1/jobs", "jobs", unchanged, limit, {"state": state}))

    async def job_certificate(self, job_id: str, *, wait: float = 0) -> str:
        """Returns the certificate of a job, as JSON. Raises Conflict if it is not purged after `wait` seconds.

        Raises Held or Incomplete as `erase` does.
        """
        path = "/v1/erasures/" + segment("job_id", job_id)
        return await writes.certificate(self._net, path, seconds("wait", wait), job_id)

    async def cancel_job(self, job_id: str) -> Job:
        """Stops a job. What it has deleted stays deleted."""
        job: Job = await self._net.write(Request("POST", writes.job_path(job_id) + ":cancel", {}, expect="state"))
        return job

    def blocks(self, *, limit: int | None = None) -> AsyncStream[str]:
        """Yields the users whose messages are refused."""
        return self._stream(Pages(self._net, "/v1/blocks", "blocks", itemgetter("from_uid"), limit))

    async def unblock(self, from_uid: str) -> None:
        path = f"/v1/blocks/{segment('from_uid', from_uid)}"
        await self._net.write(Request("DELETE", path, expect="blocked"))

    # Retention

    async def retention(self, channel: str) -> ChannelRetention:
        """Returns the channel's own limits, and those `in_force` with the source of each."""
        limits: ChannelRetention = await self._net.read(
            Request("GET", path_of(channel) + "/retention", expect="max_age")
        )
        return limits

    async def set_retention(
        self,
        channel: str,
        *,
        max_age: Duration | None = None,
        max_messages: int | None = None,
        max_bytes: int | None = None,
        override_rules: bool | None = None,
        dry_run: bool = False,
    ) -> ChannelRetention:
        """Replaces all limits of a channel. The oldest messages above a limit are deleted within seconds.

        override_rules: True: no rule applies to the channel, so without a limit it is kept for ever. If the channel
            overrides the rules now, the call must give True or False, and otherwise raises Conflict.
        """
        body: Members = {"max_age": duration_of(max_age), "max_messages": max_messages, "max_bytes": max_bytes}
        body |= {"override_rules": override_rules, "dry_run": dry_run}
        request = Request("PUT", path_of(channel) + "/retention", given(body), expect="max_age")
        limits: ChannelRetention = await (self._net.read(request) if dry_run else self._net.write(request))
        return limits

    async def remove_retention(self, channel: str, *, dry_run: bool = False) -> ChannelRetention:
        """Removes the channel's own limits, so that the rules apply. dry_run: counts what they would delete now."""
        query = {"dry_run": dry_run or None}
        request = Request("DELETE", path_of(channel) + "/retention", query=query, expect="max_age")
        limits: ChannelRetention = await (self._net.read(request) if dry_run else self._net.write(request))
        return limits

    async def rules(self) -> list[Rule]:
        return list((await self._net.read(Request("GET", "/v1/retention", expect="rules")))["rules"])

    async def set_rule(
        self,
        name: str,
        *,
        prefix: str | None = None,
        all: bool = False,
        max_age: Duration | None = None,
        max_messages: int | None = None,
        max_bytes: int | None = None,
        max_idle: Duration | None = None,
        dry_run: bool = False,
    ) -> Rule:
        """Creates or replaces a retention rule for each channel of a prefix, or for `all` channels.

        max_idle: this long after its last message, all messages of a channel are deleted.
        """
        body = filter_members(prefix) | {"all": all or None, "dry_run": dry_run}
        body |= {"max_age": duration_of(max_age), "max_idle": duration_of(max_idle)}
        body |= {"max_messages": max_messages, "max_bytes": max_bytes}
        request = Request("PUT", "/v1/retention/" + segment("name", name), given(body), expect="name")
        request.silence = SCAN_TIME if dry_run else 0
        rule: Rule = await (self._net.read(request) if dry_run else self._net.write(request))
        return rule

    async def remove_rule(self, name: str) -> None:
        await writes.remove(self._net, "/v1/retention/" + segment("name", name))

    # All other operations

    async def request(
        self,
        method: str,
        path: str,
        *,
        body: object = None,
        query: Mapping[str, object] | None = None,
        headers: Mapping[str, str] | None = None,
        repeatable: bool | None = None,
        wait: float = 0,
    ) -> Json:
        """Sends any request of the HTTP API, with the same retries and errors. Returns decoded JSON, text or bytes.

        path: such as "/v1/cluster", percent-encoded.
        body: a JSON value.
        repeatable: whether the request may be sent again after an attempt that may have been applied. By default, only
            GET, HEAD and PUT are; the others then raise OutcomeUnknown.
        wait: seconds for which the node may be silent, in addition to the timeout.
        """
        require(path.startswith("/") and "#" not in path, "'path' must begin with '/', and have no '#'")
        method = method.upper()
        request = Request(method, path, body, query or {}, headers or {}, silence=seconds("wait", wait))
        if method in ("GET", "HEAD"):
            return await self._net.read(request)
        is_repeatable = method == "PUT" if repeatable is None else repeatable
        return await self._net.write(request, Write(is_repeatable=is_repeatable))
