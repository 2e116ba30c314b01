# SPDX-License-Identifier: Apache-2.0
"""A search index on SQLite's FTS5 that follows Lethe, and confirms deletes as a named consumer.

    search_index.py index.db update|follow   bring the index up to date; follow: keep it so
    search_index.py index.db search WORDS

Run it with scripts/client-python. Environment: LETHE_SERVER (URLs with commas), LETHE_TOKEN, LETHE_CACERT,
CONSUMER (its name), CHANNEL_PREFIX (such as 2/chat-)."""
import os
import sqlite3
import ssl
import sys
import time

from lethe import Client, LetheError, OutcomeUnknown, Unavailable

SCHEMA = """
PRAGMA secure_delete = ON;     -- overwrites what is deleted
PRAGMA journal_mode = DELETE;  -- a write-ahead log would keep old pages after the commit
PRAGMA synchronous = EXTRA;    -- the removal of the journal is durable, too
PRAGMA temp_store = MEMORY;
CREATE TABLE IF NOT EXISTS place (id INTEGER PRIMARY KEY, cursor);
CREATE TABLE IF NOT EXISTS messages
    (id INTEGER PRIMARY KEY, channel, seq, slot, number, text, expires_at, UNIQUE (channel, seq));
CREATE INDEX IF NOT EXISTS by_number ON messages (slot, number);
CREATE VIRTUAL TABLE IF NOT EXISTS words USING fts5 (text, content=messages, content_rowid=id);
CREATE TRIGGER IF NOT EXISTS added AFTER INSERT ON messages
    BEGIN INSERT INTO words (rowid, text) VALUES (new.id, new.text); END;
CREATE TRIGGER IF NOT EXISTS dropped AFTER DELETE ON messages
    BEGIN INSERT INTO words (words, rowid, text) VALUES ('delete', old.id, old.text); END;"""


class Index:
    """The Store that Client.feed fills."""

    def __init__(self, path, must_scrub):
        self.db, self.must_scrub = sqlite3.connect(path, timeout=60), must_scrub
        self.db.executescript(SCHEMA)

    def remove(self, condition, *values):
        self.must_scrub |= self.db.execute("DELETE FROM messages WHERE " + condition, values).rowcount > 0

    def save(self):
        """Commits, and leaves no deleted text in the file. That rewrites everything, which suits a small index."""
        if self.must_scrub:
            # FTS5 keeps deleted words, even after 'optimize'
            self.db.execute("INSERT INTO words (words) VALUES ('rebuild')")
            self.db.commit()
            self.db.execute("VACUUM")  # even with secure_delete, pages can keep old copies of rows that were moved
        self.db.commit()
        self.must_scrub = False

    def cursor(self):
        return self.db.execute("SELECT max(cursor) FROM place").fetchone()[0]

    def put(self, one):
        text = one["payload"].get("text", "") if isinstance(one["payload"], dict) else one["payload"]
        self.drop(one["channel"], one["message_seq"], one["message_seq"])
        self.db.execute(
            "INSERT INTO messages VALUES (NULL, ?, ?, ?, ?, ?, ?)",
            (one["channel"], one["message_seq"], one["slot"], one["channel_number"], str(text), one.get("expires_at")),
        )

    def drop(self, channel, start_seq, end_seq):
        self.remove("channel = ? AND seq BETWEEN ? AND ?", channel, start_seq, end_seq)

    def forget(self, slot, start_number, end_number):
        self.remove("slot = ? AND number BETWEEN ? AND ?", slot, start_number, end_number)

    def clear(self):
        self.remove("true")

    def commit(self, cursor):
        self.db.execute("REPLACE INTO place VALUES (1, ?)", (cursor,))
        self.save()


def main(path=None, command=None, *words):
    if command not in ("update", "follow", "search"):
        sys.exit(__doc__)
    index = Index(path, must_scrub=command != "search")  # the last run may have been killed before its VACUUM
    index.save()
    if command == "search":
        sys.stdout.reconfigure(errors="backslashreplace")  # the terminal may lack some characters

        # The feed removes an expired message. The clock of this machine can be wrong, so it only hides one.
        for channel, seq, text in index.db.execute(
            "SELECT channel, seq, snippet(words, 0, '[', ']', '...', 12) FROM words JOIN messages ON id = words.rowid "
            "WHERE words MATCH ? AND (expires_at IS NULL OR expires_at > ?) ORDER BY rank LIMIT 20",
            ('"' + " ".join(words).replace('"', '""') + '"', time.time() * 1000),
        ):
            print(f"{channel} {seq}:", *text.split())
        return
    servers, token = os.environ.get("LETHE_SERVER", "localhost:5001"), os.environ.get("LETHE_TOKEN")
    authority = ssl.create_default_context(cafile=os.environ.get("LETHE_CACERT"))
    lethe = Client(servers, token=token, verify=authority)
    while True:
        try:
            lethe.feed(os.environ.get("CONSUMER", "search"), index, prefix=os.environ.get("CHANNEL_PREFIX"))
        except LetheError as error:
            if command == "update" or not isinstance(error, (Unavailable, OutcomeUnknown)):
                sys.exit(f"the index is not up to date: {error}")
            print(f"trying again: {error}", file=sys.stderr)
            index.save()
        if command == "update":
            return
        time.sleep(1)


if __name__ == "__main__":
    main(*sys.argv[1:])
