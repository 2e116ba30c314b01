# SPDX-License-Identifier: Apache-2.0
"""The stores in which the benchmark of erasures runs: what they contain, and how they are filled and saved.

From its oldest message to its newest, a store has:

1. One message of each victim in each of its rooms. The victims are the users who will be erased.
2. The history: ordinary messages of the chat, whose timestamps are 1 ms apart. A retention rule lets them expire at
   the rate at which users send, so the store neither grows nor shrinks.
3. More messages of the victims, and those of the loners, who are alone in their rooms.
4. Large messages, which give the store its size, and push all others into the last level.

The first two parts have fixed timestamps in the past, and expire only when a run sets its rule. So a saved store can
be used at any later time.
"""
import base64
import functools
import json
import os
import random
import shutil
import tempfile

from .nodes import Nodes, bytes_in

GB = 10**9
MEMORY = "1GiB"
ROOMS, ROOMS_OF_USER = 200000, 5
VICTIMS, LONERS = 500, 10
HISTORY_BEGINS_MS = 1700000000000
HISTORY, HISTORY_OF_GB = (1000000, 1500000)  # messages: at most, and for each GB of a small store
TEXT_BYTES, LONG_TEXT_BYTES, BATCH = (
    1500,
    6000,
    1000,
)  # of the messages that fill the first store, and the larger ones


@functools.cache
def long_sentences(text_bytes):
    """Texts that do not compress, so that few messages make a large store."""
    file, draw = tempfile.NamedTemporaryFile(prefix="lethe-long-sentences-"), random.Random(1)
    for _ in range(10000):
        file.write(base64.b64encode(draw.randbytes(text_bytes * 3 // 4)) + b"\n")
    file.flush()
    return file


def victim_name(victim):
    return f"user-{victim}-erased"


def loner_name(loner):
    return f"user-{loner}-alone"


def rooms_of(victim):
    return [f"room-{room}" for room in random.Random(victim).sample(range(ROOMS), ROOMS_OF_USER)]


def copy_store(source, target):
    """Tables never change, so the copy shares them."""
    shutil.copytree(source, target, copy_function=lambda a, b: (os.link if a.endswith(".sst") else shutil.copy)(a, b))


def contents_of(saved):
    """What Store.save has noted beside the data."""
    with open(f"{saved}/contents.json", encoding="ascii") as file:
        return json.load(file)


class Store(Nodes):
    """One node, which begins with a copy of a saved store if there is one."""

    def __init__(self, saved=None):
        # The log tells when a routine purge begins and ends.
        super().__init__(f"--storage-memory-bytes={MEMORY}", "--log-level=info", count=1)
        self.only = self.node(1)
        self.stored, self.history = (0, 0)  # messages of the chat: all of them, and those of the history
        self.victim_paths = []  # for each victim, the path of one message in each room; these do not expire
        if saved is not None:
            copy_store(f"{saved}/data", self.only.data_dir)
            contents = contents_of(saved)
            self.stored, self.history, self.victim_paths = (
                contents["stored"],
                contents["history"],
                contents["victims"],
            )

    def save(self, folder):
        self.flush()
        self.settle_tables()
        self.only.stop(120)

        # The folder gets its name last, so that no later run takes half of a store.
        partial = f"{folder}.partial"
        shutil.rmtree(partial, ignore_errors=True)
        copy_store(self.only.data_dir, f"{partial}/data")
        with open(f"{partial}/contents.json", "w", encoding="ascii") as file:
            json.dump({"stored": self.stored, "history": self.history, "victims": self.victim_paths}, file)
        os.rename(partial, folder)

    def table_bytes(self):
        return bytes_in(self.only.data_dir, ".sst")

    def write_as(self, name, rooms, **more):
        """Stores one message of a user in each room. Returns their paths."""
        items = [
            {"channel_type": 2, "channel_id": room, "from_uid": name, "payload": "erase me", **more} for room in rooms
        ]
        results = self.only.ask("POST", "/v1/messages:batch", {"messages": items}, expect=200).json["results"]
        return [f"/v1/channels/2/{room}/messages/{result['message_seq']}" for room, result in zip(rooms, results)]

    def store_old_messages(self, gigabytes):
        """Fills an empty store with the first three parts."""
        for victim in range(VICTIMS):
            self.write_as(victim_name(victim), rooms_of(victim), timestamp=HISTORY_BEGINS_MS)

        requests = max(1, round(min(HISTORY, gigabytes * HISTORY_OF_GB) / BATCH))
        self.chat("-c", 1, "-b", BATCH, "-n", requests, "--first-timestamp", HISTORY_BEGINS_MS)
        self.stored = self.history = requests * BATCH

        self.victim_paths = [self.write_as(victim_name(victim), rooms_of(victim)) for victim in range(VICTIMS)]
        for loner in range(LONERS):
            self.write_as(loner_name(loner), [f"{room}-alone" for room in rooms_of(VICTIMS + loner)])
        self.flush()

    def fill(self, size, text_bytes=TEXT_BYTES):
        """Adds about so many bytes of payloads."""
        requests = max(4, round(size / text_bytes / BATCH))
        flags = ("--sentences", long_sentences(text_bytes).name, "--prefix", "room-", "--timeout", "120s")
        self.load("chat", *flags, "-c", 4, "-b", BATCH, "-n", requests, "--stored", self.stored)
        self.stored += requests * BATCH

    def delete_user(self, name, **more):
        """Starts a job, and returns its path."""
        reply = self.only.insist("POST", "/v1/messages:delete", {"from_uid": name, **more}, expect=202)
        return reply.headers["location"]


def grow(folder, gigabytes, smaller):
    """Returns the folder of a saved store of this size. If it is missing, makes it from a smaller one, or from none."""
    saved = os.path.join(folder, f"{gigabytes:g}GB")
    if not os.path.exists(saved):
        with Store(smaller) as store:
            if smaller is None:
                store.store_old_messages(gigabytes)
            while (missing := gigabytes * GB - store.table_bytes()) > 0.05 * gigabytes * GB:
                # Rows are larger than payloads, and the last messages are still in memory after a fill.
                store.fill(missing / 1.1, TEXT_BYTES if smaller is None else LONG_TEXT_BYTES)
                store.flush()
                store.settle_tables()
            store.save(saved)
    return saved
