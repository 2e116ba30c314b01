# SPDX-License-Identifier: Apache-2.0
"""Channels of the test `drift` in which several writers send and delete at the same time. The model is not exact,
because requests overlap. It says what a read must have and must lack, from the requests that were answered before the
read began.
"""
import threading

from .checks import check
from .client import channel_path
from .ledger import mark_of, text_of
from .mixed import Caller

SIZE = 60  # of a channel; above it, the writers only delete
KINDS = ("shared send", "shared delete", "shared read")


class Shared:
    """live: {seq: number} of acknowledged messages whose delete has not begun. deleted: seqs of acknowledged
    deletes."""

    def __init__(self, name):
        self.channel, self.lock = (2, name), threading.Lock()
        self.live, self.deleted, self.seqs, self.last = {}, set(), set(), 0

    def snapshot(self):
        with self.lock:
            return dict(self.live), set(self.deleted)

    def check(self, payloads, live, deleted, what):
        """payloads: {seq: payload} of the whole channel. live, deleted: from snapshots before the read began."""
        still_live = self.snapshot()[0]
        lost = [seq for seq, number in live.items() if seq in still_live and payloads.get(seq) != text_of(number)]
        check(not lost, f"{what} of {self.channel} lacks the messages {lost}")
        check(
            not deleted & set(payloads), f"{what} of {self.channel} has the deleted messages {deleted & set(payloads)}"
        )

    def marks(self):
        return {mark_of(number) for number in self.live.values()}


class Writer(Caller):
    """Sends to the shared channels, deletes the messages of any writer, and reads."""

    def __init__(self, world, name, channels):
        super().__init__(world, name)
        self.channels, self.numbers = channels, 0

    def step(self):
        shared = self.random.choice(self.channels)
        kind = "delete" if len(shared.live) > SIZE else self.random.choice(("send", "send", "delete", "read"))
        getattr(self, kind)(shared, channel_path(shared.channel) + "/messages")
        self.world.did("shared " + kind)
        self.stopping.wait(self.random.uniform(0, 0.2))

    def send(self, shared, path):
        self.numbers += 1
        number, last = f"{self.name}-{self.numbers}", shared.last
        item = {"payload": text_of(number), "client_msg_no": number, "from_uid": self.name}
        seq = self.ask("POST", path, item, wanted=(200, 201)).json["message_seq"]
        with shared.lock:
            check(
                seq > last and seq not in shared.seqs, f"{number} has the seq {seq}, but {last} was acknowledged before"
            )
            shared.seqs.add(seq)
            shared.live[seq], shared.last = number, max(shared.last, seq)

    def delete(self, shared, path):
        with shared.lock:
            seqs = self.random.sample(list(shared.live), min(len(shared.live), self.random.randint(1, 2)))
            for seq in seqs:
                del shared.live[seq]
        for seq in seqs:
            self.ask("DELETE", f"{path}/{seq}")
            with shared.lock:
                shared.deleted.add(seq)

    def read(self, shared, path):
        live, deleted = shared.snapshot()
        if live:  # otherwise the channel may not exist yet
            page = self.ask("GET", path + "?start_seq=1&limit=1000").json
            shared.check({one["message_seq"]: one["payload"] for one in page["messages"]}, live, deleted, "a page")
