#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""A search index on SQLite's FTS5 that follows Lethe, and confirms deletes as a named consumer.

    search_index.py index.db follow|update   keep the index up to date; update: until it has caught up
    search_index.py index.db search WORDS

Environment: LETHE_SERVER (URLs with commas), LETHE_TOKEN, CONSUMER (its name), CHANNEL_TYPE, CHANNEL_PREFIX."""
import http.client
import itertools
import json
import os
import sqlite3
import sys
import time
from urllib.error import HTTPError
from urllib.parse import urlencode
from urllib.request import Request, urlopen

SERVERS = itertools.cycle(os.environ.get("LETHE_SERVER", "http://localhost:5001").split(","))
CONSUMER = "/v1/consumers/" + os.environ.get("CONSUMER", "search")
FILTER = {name: kind(os.environ[name.upper()]) for name, kind in (("channel_type", int), ("channel_prefix", str))
          if name.upper() in os.environ}
# A payload can have a number of any length, and int() refuses long ones. They become strings.
JSON = json.JSONDecoder(parse_int=lambda digits: int(digits) if len(digits) <= 100 else digits)
SCHEMA = """
BEGIN; CREATE TABLE place (id INTEGER PRIMARY KEY, cursor);
CREATE TABLE messages (id INTEGER PRIMARY KEY, channel_type, channel_id, seq, slot, channel_number,
                       text, expires_at, UNIQUE (channel_type, channel_id, seq));
CREATE INDEX by_number ON messages (slot, channel_number);
CREATE INDEX by_expiry ON messages (expires_at) WHERE expires_at NOT NULL;
CREATE VIRTUAL TABLE words USING fts5 (text, content=messages, content_rowid=id);
CREATE TRIGGER added AFTER INSERT ON messages BEGIN INSERT INTO words (rowid, text) VALUES (new.id, new.text); END;
CREATE TRIGGER dropped AFTER DELETE ON messages
    BEGIN INSERT INTO words (words, rowid, text) VALUES ('delete', old.id, old.text); END;
COMMIT;"""


def ask(method, path, body=None, accept="application/json"):
    """Any node answers any request, so each one goes to the next node."""
    headers = {"Accept": accept} | ({} if body is None else {"Content-Type": "application/json"})
    if "LETHE_TOKEN" in os.environ:
        headers["Authorization"] = "Bearer " + os.environ["LETHE_TOKEN"]
    data = None if body is None else json.dumps(body).encode()
    return urlopen(Request(next(SERVERS) + path, data, headers, method=method), timeout=60)


def remove_consumer():
    try:
        ask("DELETE", CONSUMER).close()
    except HTTPError as error:
        if error.code != 404:
            raise


def scrub(db):
    """Commits, and leaves no deleted text in the file. Both steps rewrite everything, which suits a small index."""
    db.execute("INSERT INTO words (words) VALUES ('optimize')")  # FTS5 only marks words as deleted
    db.commit()
    db.execute("VACUUM")  # even with secure_delete, pages can keep old copies of rows that were moved


def expire(db):
    """Removes the messages whose ttl has ended, also while Lethe cannot be reached."""
    if not db.execute("SELECT 1 FROM sqlite_master WHERE name = 'messages'").fetchone():
        return
    with db:
        if db.execute("DELETE FROM messages WHERE expires_at <= ?", (time.time() * 1000,)).rowcount:
            scrub(db)


def start(db, resumes):
    """Returns the cursor at which to continue. Without a usable one of its own, the index and its consumer begin empty."""
    if not db.execute("SELECT 1 FROM sqlite_master WHERE name = 'messages'").fetchone():
        db.executescript(SCHEMA)
    if not resumes:
        db.executescript("BEGIN; DELETE FROM messages; DELETE FROM place; COMMIT;")
    scrub(db)  # the last one may have been killed
    own = db.execute("SELECT cursor FROM place").fetchone()
    if not own:
        remove_consumer()  # an empty index does not have what an earlier one has confirmed
    with ask("PUT", CONSUMER, FILTER) as reply:
        return own[0] if own else json.load(reply)["cursor"]


def apply(db, event, data):
    """Events can come twice, so each one can be repeated."""
    if event in ("message", "edit"):  # a repeated message can have a newer text, too
        text = str(data["payload"].get("text", "") if isinstance(data["payload"], dict) else data["payload"])
        db.execute("DELETE FROM messages WHERE channel_type = ? AND channel_id = ? AND seq = ? AND text != ?",
                   (data["channel_type"], data["channel_id"], data["message_seq"], text))
        db.execute("INSERT OR IGNORE INTO messages VALUES (NULL, ?, ?, ?, ?, ?, ?, ?)",
                   (data["channel_type"], data["channel_id"], data["message_seq"], data["slot"],
                    data["channel_number"], text, data.get("expires_at")))
    elif event == "delete":
        db.executemany("DELETE FROM messages WHERE channel_type = ? AND channel_id = ? AND seq BETWEEN ? AND ?",
                       [(data["channel_type"], data["channel_id"], one["start_seq"], one["end_seq"])
                        for one in data["ranges"]])
    elif event == "forget":  # the names of these channels are gone
        db.executemany("DELETE FROM messages WHERE slot = ? AND channel_number BETWEEN ? AND ?",
                       [(data["slot"], one["start_number"], one["end_number"]) for one in data["channel_numbers"]])
    else:
        raise ValueError(f"unknown event '{event}': to skip it could keep deleted messages")


def read(db, cursor):
    """Applies the feed until it has caught up, or for about 5 seconds. Returns the last cursor event."""
    has_drops, until = False, time.monotonic() + 5
    path = "/v1/changes?" + urlencode({**FILTER, "cursor": cursor})
    with db, ask("GET", path, accept="application/x-ndjson") as feed:  # one transaction
        for event in (JSON.decode(line.decode()) for line in feed if line.endswith(b"\n")):
            if event["event"] != "cursor":
                apply(db, event["event"], event["data"])
                has_drops |= event["event"] != "message" or "version" in event["data"]
            elif event["data"]["caught_up"] or time.monotonic() > until:
                db.execute("REPLACE INTO place VALUES (1, ?)", (event["data"]["cursor"],))
                if has_drops:
                    scrub(db)
                return event["data"]
        raise ConnectionError("the feed has ended")


def follow(db, is_endless):
    cursor, resumes = None, True
    while True:
        expire(db)
        try:
            cursor = cursor or start(db, resumes)
            place = read(db, cursor)
            cursor, resumes = place["cursor"], True
            # Only now is it true: the transaction is durable, and no file of the index has the deleted text.
            ask("PUT", CONSUMER, {**FILTER, "cursor": cursor}).close()
            if place["caught_up"] and not is_endless:
                return
            time.sleep(1 if place["caught_up"] else 0)
        except (OSError, http.client.HTTPException) as error:
            problem = json.load(error) if isinstance(error, HTTPError) else {"status": 503}
            if cursor and (problem["status"] in (409, 410) or resumes and problem["status"] == 400):
                cursor, resumes = None, False  # the cluster was restored, or the consumer removed
            elif problem["status"] < 500 and problem["status"] != 429:
                sys.exit(problem["detail"])
            print(f"trying again: {problem.get('detail', error)}", file=sys.stderr)
            time.sleep(0.5)


def main(path=None, command=None, *words):
    if command not in ("follow", "update", "search"):
        sys.exit(__doc__)
    db = sqlite3.connect(path, timeout=60)
    db.execute("PRAGMA secure_delete = ON")     # overwrites what is deleted
    db.execute("PRAGMA journal_mode = DELETE")  # a write-ahead log would keep old pages after the commit
    db.execute("PRAGMA synchronous = EXTRA")    # the removal of the journal is durable, too
    db.execute("PRAGMA temp_store = MEMORY")
    if command != "search":
        sys.exit(follow(db, command == "follow"))
    expire(db)
    sys.stdout.reconfigure(errors="backslashreplace")  # a message can have characters that the terminal lacks
    for row in db.execute("SELECT channel_type, channel_id, seq, snippet(words, 0, '[', ']', '...', 12) FROM words "
                          "JOIN messages ON id = words.rowid WHERE words MATCH ? ORDER BY rank LIMIT 20",
                          ('"' + " ".join(words).replace('"', '""') + '"',)):
        print("%d/%s %d: %s" % (*row[:3], " ".join(row[3].split())))


if __name__ == "__main__":
    main(*sys.argv[1:])
