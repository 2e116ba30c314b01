# SPDX-License-Identifier: Apache-2.0
"""The consumer of the tests: keeps a copy of all messages in SQLite, and confirms deletes under the name "search".

    feed_copy.py FILE update|follow

It runs with the Python client, and takes LETHE_SERVER from the environment."""
import os
import sqlite3
import sys
import time

from lethe import Client, FeedMessage, OutcomeUnknown, Unavailable

SCHEMA = """
PRAGMA journal_mode = DELETE;  -- a write-ahead log would keep old pages after the commit
CREATE TABLE IF NOT EXISTS place (id INTEGER PRIMARY KEY, cursor);
CREATE TABLE IF NOT EXISTS messages (channel, seq, slot, number, text, UNIQUE (channel, seq));
CREATE INDEX IF NOT EXISTS by_number ON messages (slot, number);"""


class FeedCopy:
    """The Store that Client.feed fills."""

    def __init__(self, path: str) -> None:
        self.db = sqlite3.connect(path, timeout=60)
        self.db.executescript(SCHEMA)
        self.must_scrub = True  # the last run may have been killed before its VACUUM

    def remove(self, condition: str, *values: object) -> None:
        self.must_scrub |= self.db.execute("DELETE FROM messages WHERE " + condition, values).rowcount > 0

    def cursor(self) -> str | None:
        cursor: str | None = self.db.execute("SELECT max(cursor) FROM place").fetchone()[0]
        return cursor

    def put(self, one: FeedMessage) -> None:
        text = one["payload"].get("text", "") if isinstance(one["payload"], dict) else one["payload"]
        self.drop(one["channel"], one["message_seq"], one["message_seq"])
        row = one["channel"], one["message_seq"], one["slot"], one["channel_number"], str(text)
        self.db.execute("INSERT INTO messages VALUES (?, ?, ?, ?, ?)", row)

    def drop(self, channel: str, start_seq: int, end_seq: int) -> None:
        self.remove("channel = ? AND seq BETWEEN ? AND ?", channel, start_seq, end_seq)

    def forget(self, slot: int, start_number: int, end_number: int) -> None:
        self.remove("slot = ? AND number BETWEEN ? AND ?", slot, start_number, end_number)

    def clear(self) -> None:
        self.remove("true")

    def commit(self, cursor: str | None) -> None:
        self.db.execute("REPLACE INTO place VALUES (1, ?)", (cursor,))
        self.db.commit()
        if self.must_scrub:
            self.db.execute("VACUUM")
        self.must_scrub = False


def main(path: str, command: str) -> None:
    lethe, copy = Client(os.environ["LETHE_SERVER"]), FeedCopy(path)
    while command == "follow":
        try:
            lethe.feed("search", copy)
        except (Unavailable, OutcomeUnknown) as error:
            print(f"trying again: {error}", file=sys.stderr)
        time.sleep(1)
    lethe.feed("search", copy)


if __name__ == "__main__":
    main(*sys.argv[1:])
