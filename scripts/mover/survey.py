# SPDX-License-Identifier: Apache-2.0
"""Finds the differences between a room and its channel.

Both are read into a temporary SQLite database, so that the size of a room does not matter for memory. In place of
senders and texts, it has hashes with a key that only this process knows.
"""
import decimal
import enum
import hashlib
import json
import os
import sqlite3
from collections.abc import Callable, Iterable, Iterator
from typing import Any

from lethe import JsonNumber, Message

from .channels import Members
from .database import Row
from .report import Findings

KEY = os.urandom(16)
EXACT = decimal.Context(prec=decimal.MAX_PREC, Emax=decimal.MAX_EMAX, Emin=decimal.MIN_EMIN, traps=[])
DECODER = json.JSONDecoder(parse_float=JsonNumber, parse_int=JsonNumber)
LEFT_OUT = 0  # in lethe_seqs, the seq of a message that Lethe has left out

TABLES = """
CREATE TABLE rows (position INTEGER PRIMARY KEY, id TEXT, time INTEGER, sender BLOB, content BLOB);
CREATE TABLE messages (seq INTEGER PRIMARY KEY, id TEXT, time INTEGER, sender BLOB, content BLOB, version INTEGER);
CREATE TABLE seqs (id TEXT PRIMARY KEY, seq INTEGER);
CREATE TABLE differences (kind TEXT, id TEXT, seq INTEGER, version INTEGER);
CREATE INDEX rows_by_id ON rows (id);
CREATE INDEX messages_by_id ON messages (id, seq);
CREATE INDEX differences_by_id ON differences (id);
"""
# The copy of a row is the first message with its id. A saved seq that another message has says nothing about the row.
# A row that is newer than all that the channel has ever had has no copy: if its id is known, it was sent again.
# The last column is the latest time that the message with the saved seq can have had.
PAIRS = """
SELECT r.id, r.position, r.time, s.seq, m.seq, m.version, r.time = m.time AND r.sender = m.sender,
       m.content IS NULL OR r.content = m.content,
       CASE WHEN m.seq IS NULL THEN coalesce((SELECT time FROM messages WHERE seq > s.seq ORDER BY seq), :last_time) END
FROM rows r LEFT JOIN seqs s ON s.id = r.id AND NOT EXISTS (SELECT 1 FROM messages WHERE seq = s.seq AND id <> r.id)
LEFT JOIN messages m ON m.seq = (SELECT min(seq) FROM messages WHERE id = r.id) AND coalesce(r.time, 0) <= :last_time
ORDER BY r.position
"""
OLD_IDS = "SELECT id FROM rows WHERE id IS NOT NULL AND coalesce(time, 0) <= :last_time"
EXTRA_MESSAGES = f"""
SELECT m.id, m.seq, m.time, m.seq IS s.seq FROM messages m LEFT JOIN seqs s ON s.id = m.id
WHERE m.content IS NOT NULL AND (m.id NOT IN ({OLD_IDS}) OR m.seq > (SELECT min(seq) FROM messages WHERE id = m.id))
"""
LAST_COPIED = """
SELECT coalesce(max(position), 0) FROM rows WHERE id IN (SELECT id FROM messages) AND coalesce(time, 0) <= :last_time
"""


class Kind(enum.StrEnum):
    """docs/guides/move.md says how to mend each."""

    BEHIND = "not yet in Lethe"
    CONTENT = "other content"
    STALE = "deleted only in PostgreSQL"
    SEQ = "wrong in lethe_seqs"
    DELETED = "deleted or erased only in Lethe"
    FOREIGN = "never in PostgreSQL"
    MISSING = "missing in Lethe"
    HEADER = "other sender or time"
    ORDER = "out of order"


def canonical(value: Any) -> object:
    """Equal JSON values get the same repr, however their keys are ordered and their numbers are written."""
    if isinstance(value, dict):
        return {key: canonical(value[key]) for key in sorted(value)}
    if isinstance(value, list):
        return [canonical(item) for item in value]
    if isinstance(value, (int, float, JsonNumber)) and not isinstance(value, bool):
        number = EXACT.create_decimal(str(value))
        return EXACT.plus(EXACT.normalize(number)) if number.is_finite() else (str(value),)
    return value


def hash_of(*values: object) -> bytes:
    return hashlib.blake2b(repr(values).encode(), key=KEY, digest_size=16).digest()


def content_hash(encoding: str, payload: object) -> bytes:
    return hash_of(encoding, canonical(payload) if encoding == "json" else payload)


def was_used(channel: Members, seq: int) -> bool:
    """If not, the message with this seq was lost, as in a restore, and not deleted."""
    return seq <= channel["last_seq"] and not any(
        one["start_seq"] <= seq <= one["end_seq"] for one in channel["skipped"]
    )


class Survey:
    """Holds one room at a time."""

    def __init__(self, encoding: str, keep_alive: Callable[[], None]) -> None:
        self.encoding = encoding
        self.db = sqlite3.connect("")
        self.db.executescript("PRAGMA journal_mode = OFF;" + TABLES)
        self.db.set_progress_handler(keep_alive, 100_000)

    def _replace(self, table: str, width: int, rows: Iterable[tuple[Any, ...]]) -> int:
        self.db.execute(f"DELETE FROM {table}")
        return self.db.executemany(f"INSERT INTO {table} VALUES ({','.join('?' * width)})", rows).rowcount

    def _hash_of_body(self, body: str | bytes | None) -> bytes:
        if body is None:
            return hash_of()
        return content_hash(self.encoding, DECODER.decode(str(body)) if self.encoding == "json" else body)

    def read_rows(self, rows: Iterable[Row]) -> int:
        """Returns their number."""
        values = ((None, row.id, row.sent_at, hash_of(row.sender), self._hash_of_body(row.body)) for row in rows)
        return self._replace("rows", 5, values)

    def read_ids(self, rows: Iterable[Row]) -> int:
        """Like read_rows, for the questions that need no content."""
        return self._replace("rows", 5, ((None, row.id, None, None, None) for row in rows))

    def read_seqs(self, seqs: Iterable[tuple[Any, ...]]) -> None:
        self._replace("seqs", 2, seqs)

    def read_messages(self, messages: Iterable[Message]) -> None:
        """An open answer has no content yet, and needs no row. An abandoned one counts as deleted."""
        values = (
            (
                one["message_seq"],
                one["client_msg_no"],
                one["timestamp"],
                hash_of(one["from_uid"]),
                None if one.get("state") == "open" else content_hash(one["payload_encoding"], one["payload"]),
                one["version"],
            )
            for one in messages
            if one.get("state") != "abandoned"
        )
        self._replace("messages", 6, values)

    def repeated_ids(self) -> Iterator[str]:
        return (one for (one,) in self.db.execute("SELECT id FROM rows GROUP BY id HAVING count(id) > 1"))

    def ids_without_seq(self) -> Iterator[str]:
        return (one for (one,) in self.db.execute("SELECT id FROM rows LEFT JOIN seqs USING (id) WHERE seq IS NULL"))

    def _differences(self, channel: Members, copy_after: int | None) -> Iterator[tuple[Kind, str, int, int]]:
        values = {"last_time": channel["last_timestamp"]}
        (last_copied,), previous_seq = self.db.execute(LAST_COPIED, values).fetchone(), 0
        pairs = self.db.execute(PAIRS, values)
        for key, position, time, saved_seq, seq, version, has_header, has_content, saved_until in pairs:
            was_copied = seq is None and saved_seq is not None and (time or 0) <= saved_until
            if (seq is None and saved_seq == LEFT_OUT) or (was_copied and was_used(channel, saved_seq)):
                yield Kind.DELETED, key, 0, 0
            elif seq is None:
                can_append = position > last_copied and (time or 0) >= channel["last_timestamp"]
                yield Kind.BEHIND if can_append else Kind.MISSING, key, 0, 0
            else:
                faults = {Kind.HEADER: not has_header, Kind.CONTENT: not has_content}
                faults |= {Kind.ORDER: seq <= previous_seq, Kind.SEQ: saved_seq != seq}
                yield from ((kind, key, seq, version) for kind, is_there in faults.items() if is_there)
                previous_seq = seq

        imported_until = channel["import_position"]["timestamp"]
        for key, seq, time, has_saved_seq in self.db.execute(EXTRA_MESSAGES, values):
            is_from_broken_copy = copy_after is not None and seq > copy_after and time <= imported_until
            yield Kind.STALE if has_saved_seq or is_from_broken_copy else Kind.FOREIGN, key, seq, 0

    def compare(self, channel: Members, copy_after: int | None) -> set[Kind]:
        """Compares what has been read, for the methods below. Returns the kinds of differences."""
        self._replace("differences", 4, self._differences(channel, copy_after))
        return {Kind(kind) for (kind,) in self.db.execute("SELECT DISTINCT kind FROM differences")}

    def batches(self, kind: Kind) -> Iterator[list[tuple[str, int]]]:
        """Yields the ids and seqs of the messages with one kind of difference."""
        cursor = self.db.execute("SELECT id, seq FROM differences WHERE kind = ?", [kind])
        while batch := cursor.fetchmany(1000):
            yield batch

    def find(self, kind: Kind, row: Row) -> tuple[int, int] | None:
        """Returns the seq and the version in Lethe, if the row has this kind of difference."""
        query = "SELECT seq, version FROM differences WHERE id = ? AND kind = ?"
        found: tuple[int, int] | None = self.db.execute(query, [row.id, kind]).fetchone()
        return found

    def lines(self) -> list[str]:
        findings = Findings()
        for kind, key, seq in self.db.execute("SELECT kind, id, seq FROM differences ORDER BY rowid"):
            findings.add(kind, f"seq {seq}" if kind == Kind.FOREIGN else f"id {key}")
        return findings.lines()
