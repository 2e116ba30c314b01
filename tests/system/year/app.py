# SPDX-License-Identifier: Apache-2.0
"""An application on the Python client, which tenant.py controls: one JSON line in, one out. app.mjs is its twin.

A line names a method of App or of the client. The copies, in SQLite, and the objects of sealed files are kept in
the folder that the argument names.
"""
import concurrent.futures
import json
import os
import ssl
import sys
import threading
import time

from lethe import Client, LetheError, Stream, messages_of
from lethe.files import open_file, seal_file, sweep_files

sys.path.append(os.path.join(os.path.dirname(__file__), "..", "..", "..", "docs", "examples"))
sys.path.append(os.path.join(os.path.dirname(__file__), "..", "..", "lib", "tools"))
from feed_copy import FeedCopy  # noqa: E402
from offline_cache import Cache  # noqa: E402

FOLDER = sys.argv[1]


class Bucket:
    """An object store."""

    def __init__(self):
        self.stored = {}  # name: (bytes, when they were stored)

    def objects(self):
        return [(name, stored_at) for name, (_, stored_at) in self.stored.items()]

    def remove(self, name):
        del self.stored[name]

    def get(self, name):
        return self.stored[name][0] if name in self.stored else None

    def put(self, name, data):
        self.stored[name] = data, time.time()


class Screen:
    """Shows a room as its tail reports it."""

    def __init__(self, channel):
        self.channel, self.messages, self.position, self.error, self.thread = channel, {}, None, None, None

    def start(self, client):
        """The tail ends when its client is closed."""
        start = {"position": self.position} if self.position else {"after_seq": 0}
        self.thread = threading.Thread(target=self.follow, args=(client.tail(self.channel, **start),), daemon=True)
        self.thread.start()

    def follow(self, events):
        try:
            for event in events:
                self.messages = self.changed(dict(self.messages), event)
                self.position = event["position"]
        except LetheError as error:
            self.error = error

    @staticmethod
    def changed(messages, event):
        kind, seq = event["event"], event.get("message", {}).get("message_seq")
        if kind == "message" or (kind == "edit" and seq in messages):
            return messages | {seq: event["message"]}
        if kind == "delete":
            ranges = [(one["start_seq"], one["end_seq"]) for one in event["ranges"]]
            return {seq: one for seq, one in messages.items() if not any(a <= seq <= b for a, b in ranges)}
        return {} if kind == "reset" else messages


class App:
    def __init__(self):
        self.client = self.screen = None
        self.bucket, self.devices = Bucket(), {}
        self.index = FeedCopy(os.path.join(FOLDER, "index"))

    def connect(self, servers, shown_channel, **options):
        if self.client:
            self.client.close()
            self.screen.thread.join()
        self.client = Client(servers, verify=ssl.create_default_context(cafile=os.environ["LETHE_CACERT"]), **options)
        self.screen = self.screen or Screen(shown_channel)
        self.screen.start(self.client)

    def at_once(self, calls):
        """Makes the calls [method, arguments, options] at the same time."""
        with concurrent.futures.ThreadPoolExecutor(len(calls)) as pool:
            return list(pool.map(lambda call: getattr(self.client, call[0])(*call[1], **call[2]), calls))

    # ---- copies ----------------------------------------------------------------------------------
    def read_screen(self):
        if self.screen.error:
            raise self.screen.error
        return list(self.screen.messages.values())

    def sync_device(self, name, channels):
        """Returns {channel: messages}, also of the channels that the device then drops, because they are not given."""
        if name not in self.devices:
            self.devices[name] = Cache(os.path.join(FOLDER, name))
        cache = self.devices[name]
        self.client.sync(cache, {*channels, *cache.channels()})

        copies = {channel: messages_of(cache.get(channel)) for channel in cache.channels()}
        for channel in set(copies) - set(channels):
            cache.db.execute("DELETE FROM copies WHERE channel = ?", (channel,))
        cache.scrub()
        return copies

    def update_index(self, consumer, prefix):
        """Returns [channel, seq, text] for each message of the index."""
        self.client.feed(consumer, self.index, prefix=prefix)
        return self.index.db.execute("SELECT channel, seq, text FROM messages").fetchall()

    # ---- files -----------------------------------------------------------------------------------
    def upload(self, channel, text):
        file, sealed = seal_file(channel, text.encode())
        self.bucket.put(file["object"], sealed)
        return file

    def download(self, file):
        """Returns None if the object is gone."""
        sealed = self.bucket.get(file["object"])
        return sealed and open_file(file, sealed).decode()

    def sweep(self, prefix):
        """Returns the names of the objects that stay."""
        sweep_files(self.client, self.bucket, prefix=prefix)
        return list(self.bucket.stored)

    def discard(self, name):
        self.bucket.remove(name)


def main():
    app = App()
    for line in sys.stdin:
        name, arguments, options, _ = json.loads(line)
        try:
            result = (getattr(app, name, None) or getattr(app.client, name))(*arguments, **options)
            reply = {"result": list(result) if isinstance(result, Stream) else result}
        except LetheError as error:
            reply = {"error": [type(error).__name__, error.code], "text": str(error)}
        print(json.dumps(reply), flush=True)


main()
