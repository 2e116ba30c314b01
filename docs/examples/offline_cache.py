# SPDX-License-Identifier: Apache-2.0
"""An inbox with an offline cache in SQLite. Each command first brings the cache up to date, if it can.

    offline_cache.py cache.db sync [TYPE/ID ...]   add these channels; show unread counts and last messages
    offline_cache.py cache.db watch                the same, after each change
    offline_cache.py cache.db read TYPE/ID         show the messages, and mark them as read

Run it with scripts/client-python. Environment: LETHE_SERVER (URLs with commas), LETHE_TOKEN, LETHE_CACERT."""
import json
import os
import sqlite3
import ssl
import sys
import time

from lethe import Client, LetheError, mark_read, messages_of


class Cache:
    def __init__(self, path):
        self.db = sqlite3.connect(path, isolation_level=None)
        self.db.executescript(
            "PRAGMA secure_delete = ON; PRAGMA temp_store = MEMORY;"
            "CREATE TABLE IF NOT EXISTS copies (channel PRIMARY KEY, copy)"
        )
        self.must_scrub = True  # the last run may have been killed before it has scrubbed

    def channels(self):
        return [channel for channel, in self.db.execute("SELECT channel FROM copies ORDER BY channel")]

    def get(self, channel):
        row = self.db.execute("SELECT copy FROM copies WHERE channel = ?", (channel,)).fetchone()
        return row and json.loads(row[0])

    def __setitem__(self, channel, copy):
        self.db.execute("REPLACE INTO copies VALUES (?, ?)", (channel, json.dumps(copy)))
        self.must_scrub = True

    def scrub(self):
        """Leaves no deleted text in the file. Even with secure_delete, pages can keep old copies of rows that were
        moved. This rewrites the file, which suits a cache of the newest messages."""
        if self.must_scrub:
            self.db.execute("VACUUM")
        self.must_scrub = False


def text_of(message):
    return json.dumps(message["payload"], ensure_ascii=False, default=repr)


def sync(lethe, cache, names, wait=0):
    """Returns a text if some channel is not up to date. The others then are, unless the device is offline."""
    try:
        lethe.sync(cache, [*cache.channels(), *names], newest=50, wait=wait)
        return None
    except LetheError as error:
        return f"the cache is not up to date: {error}"
    finally:
        cache.scrub()


def inbox(cache):
    lines = []
    for channel in cache.channels():
        copy = cache.get(channel)
        lines.append(
            " ".join([f"{channel} ({copy['unread_count']} unread)", *map(text_of, messages_of(copy)[-1:])]) + "\n"
        )
    return "".join(lines)


def watch(lethe, cache, names):
    shown = None
    while True:
        fault = sync(lethe, cache, names, wait=60 if shown is not None else 0)
        text = inbox(cache) + (f"{fault}\n" if fault else "")
        if text != shown:
            print(text, end="")
        shown = text

        if fault:
            time.sleep(1)


def main(path=None, command=None, *names):
    if command not in ("sync", "watch", "read") or (command == "read" and len(names) != 1):
        sys.exit(__doc__)
    sys.stdout.reconfigure(errors="backslashreplace", line_buffering=True)  # the terminal may lack some characters
    servers, token = os.environ.get("LETHE_SERVER", "localhost:5001"), os.environ.get("LETHE_TOKEN")
    authority = ssl.create_default_context(cafile=os.environ.get("LETHE_CACERT"))
    lethe = Client(servers, token=token, verify=authority, retry_for=5)
    cache = Cache(path)

    if command == "watch":
        return watch(lethe, cache, names)

    fault = sync(lethe, cache, names)
    if command == "sync":
        print(inbox(cache), end="")
    elif copy := cache.get(names[0]):
        for message in messages_of(copy):
            print(f"{message['message_seq']} {message['from_uid']}: {text_of(message)}")
        mark_read(cache, names[0])
    sys.exit(fault)


if __name__ == "__main__":
    main(*sys.argv[1:])
