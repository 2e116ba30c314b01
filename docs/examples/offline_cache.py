#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""A client with an offline cache in SQLite. After a sync, the cache has no deleted message and no replaced text,
however old it was. It removes messages with a ttl by itself, also while it is offline.

    offline_cache.py cache.db sync [TYPE/ID ...]   add these channels, and bring all up to date
    offline_cache.py cache.db watch                the same, and wait for changes
    offline_cache.py cache.db inbox                each channel with its unread count and last message
    offline_cache.py cache.db read TYPE/ID         show the cached messages, and mark them as read

Environment: LETHE_SERVER (a URL), LETHE_TOKEN. In a real application, its backend passes the request on to Lethe.
"""
import json
import os
import sqlite3
import sys
import time
import urllib.request

SERVER = os.environ.get("LETHE_SERVER", "http://localhost:5001").split(",")[0]
NEWEST = 50  # older messages that the cache lacks can be read as pages
# A payload can have a number of any length, and int() refuses long ones. They become strings.
JSON = json.JSONDecoder(parse_int=lambda digits: int(digits) if len(digits) <= 100 else digits)
SCHEMA = """
PRAGMA secure_delete = ON;
CREATE TABLE IF NOT EXISTS channels (type, id, position, read_seq DEFAULT 0, unread DEFAULT 0, PRIMARY KEY (type, id));
CREATE TABLE IF NOT EXISTS messages (type, id, seq, from_uid, payload, expires_at, PRIMARY KEY (type, id, seq));
"""


def post(path, body):
    headers = {"Content-Type": "application/json"}
    if "LETHE_TOKEN" in os.environ:
        headers["Authorization"] = "Bearer " + os.environ["LETHE_TOKEN"]
    with urllib.request.urlopen(urllib.request.Request(SERVER + path, json.dumps(body).encode(), headers),
                                timeout=60) as reply:
        return JSON.decode(reply.read().decode())


def channel_of(name):
    kind, _, rest = name.partition("/")
    return int(kind), rest


def apply(db, change):
    """First the edits and deletes, then the messages, and in the same transaction the position that covers them."""
    key = (change["channel_type"], change["channel_id"])
    db.executemany("UPDATE messages SET payload = ? WHERE type = ? AND id = ? AND seq = ?",
                   [(json.dumps(one["payload"], ensure_ascii=False), *key, one["message_seq"]) for one in change["edited"]])
    db.executemany("DELETE FROM messages WHERE type = ? AND id = ? AND seq BETWEEN ? AND ?",
                   [(*key, one["start_seq"], one["end_seq"]) for one in change["deleted"]])
    db.executemany("INSERT OR REPLACE INTO messages VALUES (?, ?, ?, ?, ?, ?)",
                   [(*key, one["message_seq"], one["from_uid"], json.dumps(one["payload"], ensure_ascii=False),
                     one.get("expires_at")) for one in change["messages"]])
    db.execute("UPDATE channels SET position = ?, unread = ? WHERE type = ? AND id = ?",
               (change["position"], change["unread"], *key))


def begin_again(db, change):
    """The cluster does not know the position, so it cannot tell what to drop."""
    key = (change["channel_type"], change["channel_id"])
    db.execute("DELETE FROM messages WHERE type = ? AND id = ?", key)
    db.execute("UPDATE channels SET position = NULL, read_seq = 0 WHERE type = ? AND id = ?", key)


def sync(db, query=""):
    """Asks until nothing is left. Raises an error if a channel may still have deleted messages."""
    more, faults = True, []
    while more:
        channels = [{"channel_type": kind, "channel_id": name, "read_seq": read_seq}
                    | ({"position": position} if position else {})
                    for kind, name, position, read_seq in db.execute("SELECT type, id, position, read_seq FROM channels")]
        reply = post("/v1/channels:sync" + query, {"newest": NEWEST, "channels": channels})
        more, faults = reply["more"], []
        with db:
            for change in reply["channels"]:  # unchanged channels are left out
                if change["status"] == 200:
                    apply(db, change)
                elif change["code"] == "unknown_history":
                    begin_again(db, change)
                    more = True
                else:
                    faults.append(f"{change['channel_type']}/{change['channel_id']}: {change['detail']}")
    if faults:
        raise ConnectionError("; ".join(faults))


def expire(db):
    """By the clock of this device. If that is ahead, the cache lacks messages that can still be read as pages."""
    with db:
        db.execute("DELETE FROM messages WHERE expires_at <= ?", (time.time() * 1000,))


def inbox(db):
    expire(db)
    for row in db.execute("SELECT type, id, unread, (SELECT payload FROM messages m WHERE m.type = c.type AND "
                          "m.id = c.id ORDER BY seq DESC LIMIT 1) FROM channels c ORDER BY type, id"):
        print("%d/%s (%d unread) %s" % (*row[:3], row[3] or ""), flush=True)


def read(db, key):
    rows = db.execute("SELECT seq, from_uid, payload FROM messages WHERE type = ? AND id = ? ORDER BY seq", key).fetchall()
    for row in rows:
        print("%d %s: %s" % row)
    if rows:
        with db:
            db.execute("UPDATE channels SET read_seq = ?, unread = 0 WHERE type = ? AND id = ?", (rows[-1][0], *key))


def main(path=None, command=None, *names):
    if command not in ("sync", "watch", "inbox", "read") or (command == "read" and len(names) != 1):
        sys.exit(__doc__)
    sys.stdout.reconfigure(errors="backslashreplace")  # a message can have characters that the terminal lacks
    db = sqlite3.connect(path)
    db.executescript(SCHEMA)
    expire(db)
    if command == "read":
        read(db, channel_of(names[0]))
        return
    with db:
        db.executemany("INSERT OR IGNORE INTO channels (type, id) VALUES (?, ?)", map(channel_of, names))
    if command != "inbox":
        sync(db)
    inbox(db)
    while command == "watch":
        sync(db, "?wait=20s")
        inbox(db)


if __name__ == "__main__":
    try:
        main(*sys.argv[1:])
    except OSError as error:
        sys.exit(f"the cache is not up to date: {error}")
