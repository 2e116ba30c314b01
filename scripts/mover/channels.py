# SPDX-License-Identifier: Apache-2.0
"""Lethe: sends rows as messages. The id of a row is the `client_msg_no` of its message."""
import json
import time
from collections.abc import Iterable, Iterator
from typing import Any

from lethe import Client, Invalid, JsonNumber
from lethe.parameters import path_of
from lethe.payloads import payload_members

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
        return members | payload_members(self.payload_of(row))

    def _post(self, channel: str, messages: list[Members], dry_run: bool) -> list[Members]:
        """Returns a result for each message. Waits a little if the newest ones are still in Lethe's future."""
        path, query = path_of(channel) + "/messages:batch", {"dry_run": dry_run or None}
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

    def append(self, channel: str, position: Members, rows: Iterable[Row], old_channel: str | None) -> Iterator[Row]:
        """Imports rows after the end of a channel. Yields those that Lethe has left out, as erased or blocked.

        position: the import position of the channel.
        old_channel: where they have been before, so that an erasure of that channel covers them too.
        """
        origin: Members = {}
        if old_channel is not None:
            kind, _, name = old_channel.partition("/")
            origin = {"original_channel_type": int(kind), "original_channel_id": name, "recovered": True}

        for batch in batches_of(rows):
            messages = []
            for row in batch:
                count = position["count"] + 1 if row.sent_at == position["timestamp"] else 1
                position = {"timestamp": row.sent_at, "count": count}
                messages.append(self._members_of(row) | origin | {"import_position": position})
            for row, result in zip(batch, self._post(channel, messages, dry_run=False)):
                if result["status"] >= 300:
                    raise Refusal(f"Lethe refuses message {row.id}: {result['detail']}")
                if result.get("is_deleted"):
                    yield row

    def check_retention(self, channel: str) -> None:
        if sources := self.client.retention(channel)["in_force"]["sources"]:
            rules = sorted({f"the rule {one['rule']}" if "rule" in one else "a limit of its own" for one in sources})
            raise Refusal(f"messages in {channel} would expire under {' and '.join(rules)}: set that after the move")

    def check_unused(self, channel: str) -> None:
        if self.state(channel)["last_seq"] > 0:
            raise Refusal(f"the channel {channel} has been used before: choose another name")
