# SPDX-License-Identifier: Apache-2.0
"""An inbox with an offline cache in SQLite. Each command first brings the cache up to date, if it can.

    offline_cache.py cache.db sync [TYPE/ID ...]   add these channels; show unread counts and last messages
    offline_cache.py cache.db watch                the same, after each change
    offline_cache.py cache.db read TYPE/ID         show the messages, and mark them as read

Run it with scripts/client-python. Environment: LETHE_SERVER (URLs with commas), LETHE_TOKEN."""
import json
import os
import sqlite3
import sys

from lethe import Client, LetheError, mark_read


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
    return json.dumps(message["payload"], ensure_ascii=False)


def main(path=None, command=None, *names):
    if command not in ("sync", "watch", "read") or (command == "read" and len(names) != 1):
        sys.exit(__doc__)
    sys.stdout.reconfigure(errors="backslashreplace", line_buffering=True)  # the terminal may lack some characters
    lethe = Client(os.environ.get("LETHE_SERVER", "localhost:5001"), token=os.environ.get("LETHE_TOKEN"), retry_for=5)
    cache, wait, fault = Cache(path), 0, None
    while not fault and (command == "watch" or not wait):
        try:
            lethe.sync(cache, [*cache.channels(), *names], newest=50, wait=wait)
        except LetheError as error:
            fault = f"the cache is not up to date: {error}"
        cache.scrub()

        for channel in cache.channels():
            copy = cache.get(channel)
            if command != "read":
                print(f"{channel} ({copy['unread']} unread)", *map(text_of, copy["messages"][-1:]))
            elif channel in names:
                for message in copy["messages"]:
                    print(f"{message['message_seq']} {message['from_uid']}: {text_of(message)}")
                mark_read(cache, channel)
        wait = 60
    sys.exit(fault)


if __name__ == "__main__":
    main(*sys.argv[1:])
