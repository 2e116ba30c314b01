# SPDX-License-Identifier: Apache-2.0
"""Lethe: sends rows as messages. The id of a row is the `client_msg_no` of its message."""
import base64
import json
import time
from collections.abc import Callable, Iterable, Iterator
from typing import Any
from urllib.parse import quote

from lethe import Client, Invalid, JsonNumber

from .database import Row
from .report import Refusal

BATCH_MESSAGES = 1000
BATCH_CHARACTERS = 2**20  # with the longest escapes, they still fit into a request
CLOCK_LEAD_SECONDS = 3  # by which the clock of PostgreSQL may be ahead of Lethe's
ENCODER = json.JSONEncoder(ensure_ascii=False)

Members = dict[str, Any]


class JsonText(JsonNumber):
    """A JSON document. Like a JsonNumber, the client sends it as it is written."""

    def __new__(cls, text: str) -> "JsonText":
        return str.__new__(cls, text)


def json_of(members: Members) -> str:
    """Does what the client would do, several times faster."""
    payload = members["payload"]
    if not isinstance(payload, JsonText):
        return ENCODER.encode(members)
    others = {name: value for name, value in members.items() if name != "payload"}
    return f'{{"payload":{payload},{ENCODER.encode(others)[1:]}'


def batches_of(rows: Iterable[Row]) -> Iterator[list[Row]]:
    batch: list[Row] = []
    characters = 0
    for row in rows:
        size = len(row.body or "")
        if batch and (len(batch) == BATCH_MESSAGES or characters + size > BATCH_CHARACTERS):
            yield batch
            batch, characters = [], 0
        batch.append(row)
        characters += size
    if batch:
        yield batch


class Channels:
    def __init__(self, client: Client, encoding: str) -> None:
        self.client, self.encoding = client, encoding

    def cluster(self) -> str:
        """Returns the id of the cluster, which a restore changes."""
        cluster: str | None = self.client.request("GET", "/v1/cluster")["cluster_id"]
        if cluster is None:
            raise Refusal("the cluster of Lethe has not begun yet")
        return cluster

    def state(self, channel: str) -> Members:
        return {"import_position": {"timestamp": 0, "count": 0}, **self.client.channel(channel)}

    def payload_of(self, row: Row) -> str | bytes:
        assert row.body is not None
        return JsonText(row.body) if self.encoding == "json" and isinstance(row.body, str) else row.body

    def _members_of(self, row: Row) -> Members:
        members: Members = {"client_msg_no": row.id, "from_uid": row.sender, "timestamp": row.sent_at}
        if row.edited_at is not None:
            members |= {"version": 2, "edited_at": row.edited_at}
        payload = self.payload_of(row)
        text = base64.b64encode(payload).decode() if isinstance(payload, bytes) else payload
        return members | {"payload": text, "payload_encoding": self.encoding}

    def _post(self, channel: str, messages: list[Members], dry_run: bool) -> list[Members]:
        """Returns a result for each message. Waits a little if the newest ones are still in Lethe's future."""
        kind, _, name = channel.partition("/")
        path, query = f"/v1/channels/{kind}/{quote(name, safe='')}/messages:batch", {"dry_run": dry_run or None}
        body = JsonText('{"messages":[' + ",".join(map(json_of, messages)) + "]}")
        deadline = time.time() + CLOCK_LEAD_SECONDS
        while True:
            reply = self.client.request("POST", path, body=body, query=query, repeatable=True)
            results: list[Members] = reply["results"]
            is_worth_waiting = any(
                result.get("code") == "timestamp_in_future"
                and message.get("edited_at", message["timestamp"]) < deadline * 1000
                for message, result in zip(messages, results, strict=True)
            )
            if not is_worth_waiting or time.time() > deadline:
                return results
            time.sleep(0.1)

    def refusals(self, channel: str, rows: list[Row]) -> Iterator[tuple[Row, str]]:
        """Yields the rows that Lethe would refuse, each with the reason. Stores nothing."""
        try:
            results = self._post(channel, [self._members_of(row) for row in rows], dry_run=True)
        except Invalid as error:  # such as JSON that is nested too deeply, which fails the whole request
            if len(rows) == 1:
                yield rows[0], error.detail
            else:
                yield from self.refusals(channel, rows[: len(rows) // 2])
                yield from self.refusals(channel, rows[len(rows) // 2 :])
            return
        for row, result in zip(rows, results):
            if result["status"] >= 300:
                yield row, result["title" if result["code"] in ("timestamp_in_future", "too_large") else "detail"]

    def _import(self, channel: str, messages: list[Members], last_seq: int) -> list[Members]:
        """With its seq, a message that has the id of a deleted one is not taken for a retry of that."""
        if last_seq > 0:
            numbered = [message | {"message_seq": seq} for seq, message in enumerate(messages, last_seq + 1)]
            results = self._post(channel, numbered, dry_run=False)
            if results[0].get("code") != "seq_skipped":  # after a restore, only Lethe knows the next seq
                return results
        return self._post(channel, messages, dry_run=False)

    def append(self, channel: str, state: Members, rows: Iterable[Row], old_channel: str | None) -> Iterator[Row]:
        """Imports rows after the end of a channel. Yields those that Lethe has left out, as erased or blocked.

        state: that of the channel.
        old_channel: where they have been before, so that an erasure of that channel covers them too.
        """
        origin: Members = {}
        if old_channel is not None:
            kind, _, name = old_channel.partition("/")
            origin = {"original_channel_type": int(kind), "original_channel_id": name, "recovered": True}

        position, last_seq = state["import_position"], state["last_seq"]
        for batch in batches_of(rows):
            messages = []
            for row in batch:
                count = position["count"] + 1 if row.sent_at == position["timestamp"] else 1
                position = {"timestamp": row.sent_at, "count": count}
                messages.append(self._members_of(row) | origin | {"import_position": position})
            for row, result in zip(batch, self._import(channel, messages, last_seq)):
                if result["status"] >= 300:
                    raise Refusal(f"Lethe refuses message {row.id}: {result['detail']}")
                if result.get("is_deleted"):
                    yield row
            last_seq = last_seq and self.state(channel)["last_seq"]

    def check_retention(self, channel: str) -> None:
        if sources := self.client.retention(channel)["in_force"]["sources"]:
            rules = sorted({f"the rule {one['rule']}" if "rule" in one else "a limit of its own" for one in sources})
            raise Refusal(f"messages in {channel} would expire under {' and '.join(rules)}: set that after the move")

    def check_free(self, channel: str, first_time: Callable[[], int | None]) -> int:
        """Returns the last seq. A room can return to a name whose messages are all deleted, and older than its own."""
        state = self.state(channel)
        if state["last_seq"] > 0 and (state["message_count"] > 0 or (first_time() or 0) <= state["last_timestamp"]):
            raise Refusal(f"the channel {channel} has been used before: choose another name")
        return int(state["last_seq"])
