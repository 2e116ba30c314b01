# SPDX-License-Identifier: Apache-2.0
"""The methods of the client, written once, for asyncio. blocking.py derives the plain client from them."""
import base64
import re
import secrets
import ssl
import time
from collections.abc import AsyncGenerator, Iterable, Sequence
from contextlib import aclosing, suppress
from typing import Any
from urllib.parse import quote

from . import copies
from .errors import Conflict, Invalid, LetheError, NotFound, OutcomeUnknown, Unavailable, error_of, problem_of, require
from .shapes import Cache, Channel, Deleted, Edited, Erasure, Event, Message, NewMessage, Sent, Store
from .transport import Attempts, Failed, Transport, given, seconds

MAX_WAIT = 20  # seconds for which a node may hold one request
SYNC_CHANNELS = 1024  # the limit of one request


def split(name: str, member: str = "channel_id") -> dict[str, Any]:
    """Turns "TYPE/ID" into the members of a request. The id of a prefix can be empty."""
    found = re.fullmatch(r"(0|[1-9][0-9]{0,2})/([^\x00-\x1f\x7f\ud800-\udfff]*)", name) if isinstance(name, str) else None
    if not found or int(found[1]) > 255 or member == "channel_id" and found[2] in ("", ".", ".."):
        raise Invalid(problem_of("bad_channel", "a channel is TYPE/ID, such as 2/room-1: TYPE is 0 to 255, and ID has "
                                 "no control character and is not empty, '.' or '..'"))
    return given({"channel_type": int(found[1]), member: found[2] or None})


def path_of(channel: str) -> str:
    parts = split(channel)
    return f"/v1/channels/{parts['channel_type']}/{quote(parts['channel_id'], safe='')}"


def name_of(item: Any) -> str:
    return f"{item['channel_type']}/{item['channel_id']}"


def payload_of(payload: Any) -> dict[str, Any]:
    if isinstance(payload, (bytes, bytearray, memoryview)):
        return {"payload": base64.b64encode(bytes(payload)).decode(), "payload_encoding": "base64"}
    return {"payload": payload, "payload_encoding": "utf8" if isinstance(payload, str) else "json"}


def body_of(message: NewMessage, key: str) -> dict[str, Any]:
    require("payload" in message, "a message must have a 'payload'")
    require(message.get("from_uid"), "'from_uid' must name a user, so that its messages can be erased")
    return given({**message, "client_msg_no": message.get("client_msg_no") or key}) | payload_of(message["payload"])


def message_of(item: Any) -> Any:
    is_binary = item["payload_encoding"] == "base64"
    return {"version": 1, **item, "payload": base64.b64decode(item["payload"]) if is_binary else item["payload"]}


class AsyncClient:
    """servers: the URLs of some nodes, as a list or with commas. timeout: seconds for which a node may be silent.
    retry_for: seconds for which a call tries again after its first failure. verify: as in httpx.

    A channel is "TYPE/ID", such as "2/room-1". Each method can raise a LetheError."""
    _transport_class = Transport

    def __init__(self, servers: str | Sequence[str] = "http://localhost:5001", *, token: str | None = None,
                 timeout: float = 15, retry_for: float = 30, verify: ssl.SSLContext | bool = True) -> None:
        self._net = self._transport_class(servers, token, timeout, retry_for, verify)

    async def __aenter__(self) -> "AsyncClient":
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    async def close(self) -> None:
        """Closes the connections."""
        await self._net.close()

    async def send(self, channel: str, payload: Any, *, from_uid: str, client_msg_no: str | None = None,
                   ttl: int | None = None, expected_last_seq: int | None = None, unless_empty: bool = False) -> Sent:
        """Stores a message once. payload: str, bytes or a JSON value. ttl: seconds until it is deleted.
        client_msg_no: the retry key, by default a random one. Raises Conflict if the last seq of the channel is not
        `expected_last_seq`, or with `unless_empty` if the channel has no message."""
        key = client_msg_no or secrets.token_hex(16)
        body = body_of({"payload": payload, "from_uid": from_uid, "ttl": ttl}, key)
        sent: Sent = await self._net.json(
            "POST", path_of(channel) + "/messages", body | given({"expected_last_seq": expected_last_seq}),
            headers={"If-Match": "*"} if unless_empty else {}, attempts=Attempts(self._net, True, key))
        return sent

    async def batch(self, channel: str, messages: Iterable[NewMessage], *, client_msg_no: str | None = None,
                    unless_empty: bool = False) -> list[Sent]:
        """Stores all messages in their order, or none: at most 1,024 messages and 8 MiB. The options are as in send."""
        key = client_msg_no or secrets.token_hex(16)
        body = {"messages": [body_of(one, f"{key}-{at}") for at, one in enumerate(messages)]}
        if not body["messages"]:
            return []
        reply = await self._net.json("POST", path_of(channel) + "/messages:batch", body, {"atomic": 1},
                                     {"If-Match": "*"} if unless_empty else {}, attempts=Attempts(self._net, True, key))
        return list(reply["results"])

    async def edit(self, channel: str, seq: int, payload: Any, *, expected_version: int, erase: bool = False) -> Edited:
        """Replaces a payload. Raises Conflict if the message has another version, and NotFound if it was deleted.
        erase: removes the old payload from all files now."""
        require(isinstance(seq, int), "'seq' must be a whole number")
        edited: Edited = await self._net.json("PUT", f"{path_of(channel)}/messages/{seq}",
                                              {**payload_of(payload), "expected_version": expected_version, "erase": erase})
        return edited

    async def delete(self, channel: str, seqs: int | Iterable[int], *, erase: bool = False, reason: str | None = None,
                     operator: str | None = None) -> Deleted:
        """Deletes 1 to 10,000 messages. erase: removes them from all files now, not within a day.
        reason and operator stay in the delete log, so put no personal data there."""
        deleted: Deleted = await self._net.json("POST", path_of(channel) + "/deletes", given(
            {"seqs": [seqs] if isinstance(seqs, int) else list(seqs), "erase": erase, "reason": reason, "operator": operator}))
        return deleted

    async def clear(self, channel: str, *, keep: int = 0, erase: bool = False, reason: str | None = None,
                    operator: str | None = None) -> Deleted:
        """Deletes the messages that the channel has now, except the newest `keep`. Later messages stay, also if the
        request has to be repeated. The options are as in delete."""
        path = path_of(channel) + "/deletes"
        plan = await self._net.json("POST", path, {"keep": keep, "dry_run": True}, attempts=Attempts(self._net))
        deleted: Deleted = {"delete_id": None, "deleted_count": 0, "already_deleted": 0}
        end_seq = plan["end_seq"] if keep else plan["last_seq"]
        try:
            if end_seq:
                deleted = await self._net.json("POST", path, given(
                    {"start_seq": 1, "end_seq": end_seq, "erase": erase, "reason": reason, "operator": operator}))
        except Invalid as error:
            if error.problem.get("last_seq") != 0:  # 0: the channel was forgotten meanwhile
                raise
        return deleted

    async def history(self, channel: str, *, after_seq: int = 0, before_seq: int | None = None,
                      newest_first: bool = False, limit: int | None = None) -> AsyncGenerator[Message, None]:
        """Yields the messages between the two seqs, oldest first. It reads pages as it needs them."""
        query = {"after_seq": after_seq, "before_seq": before_seq, "order": "desc" if newest_first else "asc"}
        async for item in self._pages(path_of(channel) + "/messages", "messages", query, {}, limit):
            yield message_of(item)

    async def channels(self, prefix: str | None = None, *, recent: bool = False,
                       limit: int | None = None) -> AsyncGenerator[Channel, None]:
        """Yields the channels whose names begin with `prefix`, such as "2/room-", by name. recent: the channel with the
        latest message comes first; this needs a prefix with a part of the id."""
        query = {**({} if prefix is None else split(prefix, "channel_prefix")), "order": "recent" if recent else "name"}
        async for item in self._pages("/v1/channels", "channels", query, query, limit):
            yield item | {"channel": name_of(item)}

    async def _pages(self, path: str, member: str, query: dict[str, Any], repeated: dict[str, Any],
                     limit: int | None) -> AsyncGenerator[Any, None]:
        while limit != 0:
            page = await self._net.json("GET", path, query={**query, "limit": min(limit or 500, 500)})
            if "damaged" in page:
                raise Unavailable(problem_of("damaged", f"damaged messages: {page['damaged']}"))
            for item in page[member]:
                yield item
            if not page["more"]:
                return
            query = {**repeated, "cursor": page["next_cursor"]}
            limit = None if limit is None else limit - len(page[member])

    async def tail(self, channel: str, *, after_seq: int | None = None,
                   position: str | None = None) -> AsyncGenerator[Event, None]:
        """Yields new messages, edits and deletes without end, and each message once. It begins at the `position` of an
        event or a Copy, else after `after_seq`, else at the first iteration. Only a position brings earlier deletes."""
        path, attempts = path_of(channel) + "/messages:tail", Attempts(self._net)
        while True:
            try:
                query = {"position": position or None, "after_seq": None if position else after_seq}
                async with aclosing(self._net.events(attempts.node, path, query)) as events:
                    async for event in events:
                        position, kind, data = event["id"], event["event"], event["data"]
                        if kind == "head" and not data["has_leader"]:  # the node may be cut off
                            raise Failed(problem_of("no_leader", "the slot has no leader", 503))
                        attempts.progress()
                        if kind == "delete":
                            yield {"event": "delete", "ranges": data["ranges"], "position": event["id"]}
                        elif kind != "head":
                            yield {"event": kind, "message": message_of(data), "position": event["id"]}
            except Failed as failure:
                await attempts.failed(failure)
            except NotFound as error:
                if error.code != "unknown_history" or not position:
                    raise
                position, after_seq = None, after_seq or 0
                yield {"event": "reset", "position": None}

    async def sync(self, cache: Cache, channels: Iterable[str], *, newest: int = 50, wait: float = 0) -> list[str]:
        """Makes `cache[channel]` a Copy of the `newest` messages of each channel. Returns the channels whose messages or
        unread count have changed; if there are none, it waits up to `wait` seconds for one. Expired messages are removed
        first, also offline. If a channel is refused, the others are brought up to date before the error is raised."""
        require(not isinstance(channels, str), "'channels' must be a list")
        end, names = time.monotonic() + seconds("wait", wait, 0), {name: split(name) for name in channels}
        before = {name: copies.load(cache, name) for name in names}
        for name, copy in before.items():
            if cache.get(name) != (fresh := copies.without_expired(copy)):
                cache[name] = fresh
        parts = [list(names)[at:at + SYNC_CHANNELS] for at in range(0, len(names), SYNC_CHANNELS)]

        def changed() -> list[str]:
            return [name for name, old in before.items() if (new := copies.load(cache, name))
                    and (new["messages"], new["unread"]) != (old["messages"], old["unread"])]
        while True:  # one request cannot wait for several parts, so these are polled
            hold = min(end - time.monotonic(), MAX_WAIT) if len(parts) == 1 and not changed() else 0
            if errors := [error for part in parts for error in await self._sync(cache, part, newest, hold)]:
                raise errors[0]
            if (result := changed()) or time.monotonic() >= end:
                return result
            await self._net.sleep(min(end - time.monotonic(), 0.1 if hold else 1))

    async def _sync(self, cache: Cache, names: list[str], newest: int, wait: float) -> list[LetheError]:
        attempts, errors = Attempts(self._net), []
        while names:
            asked = {name: copies.load(cache, name) for name in names}
            positions = {name: copy["position"] if copy["newest"] == newest else None for name, copy in asked.items()}
            body = {"newest": newest, "channels": [
                given({**split(name), "position": positions[name], "read_seq": asked[name]["read_seq"]}) for name in names]}
            reply = await self._net.json("POST", "/v1/channels:sync", body, wait=wait, attempts=attempts)
            again, failure, wait = set(names if reply["more"] else ()), None, 0
            for change in reply["channels"]:
                name = name_of(change)
                copy = copies.load(cache, name)
                if change["status"] >= 500:
                    failure = Failed(change)
                elif copy["position"] != asked[name]["position"]:
                    pass  # another call has changed the copy meanwhile
                elif change["status"] == 200:
                    copy = copies.with_change(copy, change, newest, positions[name] is None)
                    if copy["read_seq"] != asked[name]["read_seq"]:
                        copy = copies.with_read_seq(copy, copy["read_seq"])
                    cache[name] = copy
                    if copy["position"]:
                        continue
                elif change["code"] in ("unknown_history", "bad_position"):
                    cache[name] = copies.empty(copy["read_seq"])
                else:
                    errors.append(error_of(change))
                    again.discard(name)
                    continue
                again.add(name)
            names = [name for name in names if name in again]
            if failure:
                await attempts.failed(failure)
            else:
                attempts.progress()
        return errors

    async def feed(self, consumer: str, store: Store, *, prefix: str | None = None) -> None:
        """Brings a Store of all channels that begin with `prefix` up to date, and confirms that to Lethe under the name
        `consumer`. Certificates list the consumer. Call it about once a second, from one process. After a restore, or with
        another prefix, it clears the store and fills it again."""
        require(re.fullmatch(r"[A-Za-z0-9][\w.-]*", consumer, re.ASCII), "'consumer' must be letters, digits, '-', '_' or '.'")
        path, selector = "/v1/consumers/" + consumer, {} if prefix is None else split(prefix, "channel_prefix")
        if cursor := store.cursor():
            try:
                return await self._feed(path, selector, store, cursor)
            except LetheError as error:  # with these, the cluster does not know this cursor or this consumer
                if error.status not in (400, 404, 409, 410) or error.code == "http_error":
                    raise
        store.clear()
        store.commit(None)
        with suppress(NotFound):
            await self._net.json("DELETE", path)
        await self._feed(path, selector, store, (await self._net.json("PUT", path, selector))["cursor"])

    async def _feed(self, path: str, selector: dict[str, Any], store: Store, cursor: str) -> None:
        attempts = Attempts(self._net)
        while True:
            changes, end = [], time.monotonic() + 2
            try:
                async with aclosing(self._net.events(attempts.node, "/v1/changes", {**selector, "cursor": cursor})) as events:
                    async for event in events:
                        place = event["data"]
                        if event["event"] != "cursor":
                            changes.append((event["event"], event["data"]))
                        elif place["caught_up"] or len(changes) >= 10000 or time.monotonic() > end:
                            break
            except Failed as failure:
                await attempts.failed(failure)
                continue
            for kind, data in changes:
                if kind == "delete":
                    for gone in data["ranges"]:
                        store.drop(name_of(data), gone["start_seq"], gone["end_seq"])
                elif kind == "forget":
                    for gone in data["channel_numbers"]:
                        store.forget(data["slot"], gone["start_number"], gone["end_number"])
                elif kind in ("message", "edit"):
                    store.put(message_of(data) | {"channel": name_of(data)})
                else:  # to skip the event could keep deleted messages
                    raise LetheError(problem_of("not_supported", f"unknown event '{kind}'"))
            store.commit(cursor := place["cursor"])
            await self._net.json("PUT", path, {**selector, "cursor": cursor}, attempts=Attempts(self._net))
            if place["unavailable_slots"]:
                await attempts.failed(Failed(problem_of("no_leader", "some slots cannot be read", 503)))
            elif place["caught_up"]:
                return
            else:
                attempts.progress()

    async def erase(self, from_uid: str, *, block: bool = False, forget_channels: bool = True, reason: str | None = None,
                    operator: str | None = None, salt: str | None = None, wait: float = 300) -> Erasure:
        """Removes all that a user has sent from every file of every node, and returns the certificate.
        block: refuses later messages of the user. forget_channels: removes the user's channels that are then empty.
        Raises OutcomeUnknown after `wait` seconds, for example while a node is down; the erasure continues."""
        require(from_uid, "'from_uid' must name a user")
        end = time.monotonic() + seconds("wait", wait, 0)
        attempts = Attempts(self._net, True, salt := salt or secrets.token_hex(16))
        attempts.is_unknown = True  # even after a 503, the job may have begun in some slots
        job = await self._net.json("POST", "/v1/messages:delete", given(
            {"from_uid": from_uid, "erase": True, "block": block, "forget_channels": forget_channels,
             "reason": reason, "operator": operator, "salt": salt}), attempts=attempts)
        while True:
            try:
                text = await self._net.json("GET", f"/v1/jobs/{job['id']}/certificate", as_text=True,
                                            wait=max(0, min(end - time.monotonic(), MAX_WAIT)))
                return {"job_id": job["id"], "certificate": text, "salt": salt}
            except (Conflict, Unavailable) as pending:  # its detail names the nodes that have not finished
                if time.monotonic() >= end:
                    raise OutcomeUnknown(pending.problem, salt) from None
            await self._net.sleep(0.2)
