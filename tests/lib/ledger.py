# SPDX-License-Identifier: Apache-2.0
"""The model of a channel that has one writer, for runs that are too long for a history. It holds only the messages that
exist, and checks each reply at once. The writer repeats a request until it knows the outcome, so the model is exact.
Only a message that is due, by a ttl or a limit, may be there or not.

Every payload begins with a mark that names its message and version, so one search finds all payloads in a file."""
import math
import os
import re
import time

from .checks import check
from .client import payload_of
from .model import Ranges, pairs_of
from .search import dump_of

LIMIT_S = 240  # for what must happen. It may have to wait for the end of a fault, on a busy machine
EARLY_S = 0.5  # the time of the cluster is a median of clocks that are read at different moments
MARKS = rb"plant~\w+-\d+~\d+~", rb"name~\w+-\d+~"  # of payloads, and in names of channels that will be forgotten


def mark_of(number, version=1):
    return f"plant~{number}~{version}~"


def text_of(number, version=1):
    return payload_of(mark_of(number, version))


class Entry:
    """A stored message. known: what every reply must say about it. due: the time from which it may be gone."""

    def __init__(self, number, sender, version=1, **known):
        self.number, self.version, self.due = number, version, math.inf
        self.is_sent_once = False  # no other request has this payload, and none will
        self.known = {"client_msg_no": number, "from_uid": sender, "expires_at": None, **known}
        if self.known["expires_at"]:
            self.due = self.known["expires_at"] / 1000

    def mark(self):
        return mark_of(self.number, self.version)

    def may_be_gone(self):
        return self.due - EARLY_S <= time.time()


class Ledger:
    """last: the last seq. index: the highest log index that the writer has seen for the channel."""

    def __init__(self, channel):
        self.channel, self.entries, self.first, self.last, self.index = channel, {}, None, 0, 0

    def expect(self, condition, text):
        check(condition, f"channel {self.channel[0]}/{self.channel[1]}: {text}")

    # ---- writes ----------------------------------------------------------------------------------
    def store(self, new, is_ordered=True):
        """new: [(seq, entry)] in the order of the request. A new name can begin above the seqs of a forgotten one."""
        seqs = [seq for seq, _ in new]
        start = self.last + 1 if self.last else min(seqs)
        self.expect(
            (seqs if is_ordered else sorted(seqs)) == list(range(start, start + len(seqs))),
            f"new messages got the seqs {seqs} after {self.last}",
        )
        self.entries.update(new)
        self.first, self.last = self.first or start, max(seqs)

    def delete(self, seqs, count=None):
        """count: how many messages the reply says it has deleted."""
        gone = [self.entries.pop(seq) for seq in seqs]
        self.expect(
            count is None or sum(not one.may_be_gone() for one in gone) <= count <= len(gone),
            f"a delete of the messages {seqs} has counted {count}",
        )

    def between(self, start, end):
        return sorted(seq for seq in self.entries if start <= seq <= end)

    def may_lack(self, seq):
        return seq not in self.entries or self.entries[seq].may_be_gone()

    # ---- reads -----------------------------------------------------------------------------------
    def check_count(self, count, what, after=0):
        seqs = self.between(after + 1, self.last)
        self.expect(
            sum(not self.may_lack(seq) for seq in seqs) <= count <= len(seqs),
            f"{what} is {count}, but there are {len(seqs)} messages",
        )

    def check(self, shown, what, seqs=None):
        """shown must be the messages with these seqs; by default all. Returns the seqs of those that have expired."""
        wanted = set(self.entries if seqs is None else seqs)
        for message in shown:
            seq = message["message_seq"]
            self.expect(seq in self.entries, f"{what} has message {seq}, which is deleted or was never sent: {message}")
            self.expect(seq in wanted, f"{what} has message {seq} twice, or without being asked for it")
            wanted.remove(seq)
            entry = self.entries[seq]
            fields = {
                **entry.known,
                "payload": text_of(entry.number, entry.version),
                "version": entry.version if entry.version > 1 else None,
            }
            wrong = {key: (message.get(key), value) for key, value in fields.items() if message.get(key) != value}
            self.expect(not wrong, f"{what} has another message {seq}; (got, wanted): {wrong}")
            self.expect(time.time() < entry.due + LIMIT_S, f"{what} has message {seq} {LIMIT_S} s after it was due")
        lost = sorted(seq for seq in wanted if not self.may_lack(seq))
        self.expect(not lost, f"{what} lacks the messages {lost}")
        return sorted(wanted)

    def check_page(self, page, start, end, limit, is_descending, what):
        """A page of the seqs from start to end. What it shows as expired must never return."""
        seqs = [message["message_seq"] for message in page["messages"]]
        deleted = Ranges(pairs_of(page["deleted"]))
        self.expect(page["last_seq"] == self.last, f"{what} has last_seq {page['last_seq']}, not {self.last}")
        self.expect(seqs == sorted(seqs, reverse=is_descending) and len(seqs) <= limit, f"{what} has the seqs {seqs}")
        if page["more"]:
            self.expect(len(seqs) == limit, f"{what} has more, but only the seqs {seqs}")
            start, end = (seqs[-1], end) if is_descending else (start, seqs[-1])
        self.delete(self.check(page["messages"], what, self.between(start, end)))
        start, end = max(start, self.first or 1), min(end, self.last)
        wrong = [seq for seq in self.entries if seq in deleted and (seq in seqs or not self.may_lack(seq))]
        self.expect(
            not wrong and (start > end or deleted.count(start, end) + len(seqs) == end - start + 1),
            f"{what} has the seqs {seqs} from {start} to {end}, and lists {deleted.pairs()} as deleted",
        )
        self.index = max(self.index, page["read"]["applied_index"])


def apply_changes(copy, edited=(), deleted=(), messages=()):
    """What a reader does with its copy of a channel, {seq: message}."""
    copy.update({one["message_seq"]: one for one in edited if one["message_seq"] in copy})
    ranges = Ranges(pairs_of(deleted))
    for seq in [seq for seq in copy if seq in ranges]:
        del copy[seq]
    copy.update({one["message_seq"]: one for one in messages})


def marks_in(folder):
    """{mark: a file that has it}. Tables are also searched as sst_dump shows them. The node
    may be running."""
    found = {}
    for at, _, names in os.walk(folder):
        for path in (os.path.join(at, name) for name in names):
            try:
                with open(path, "rb") as file:
                    data = file.read()
            except FileNotFoundError:
                continue
            if path.endswith(".sst"):
                rows = re.findall(rb"HEX +([0-9A-F]*): ([0-9A-F]*)", dump_of(data))
                data = b"\n".join(bytes.fromhex(part.decode()) for row in rows for part in row) or data
            found.update({mark.decode(): path for pattern in MARKS for mark in re.findall(pattern, data)})
    return found


def check_marks(found, live, copies=0):
    """found: a result of marks_in for each node. Files have no other marks than the live ones, and so many nodes have
    each of these. That shows that the search works."""
    dead = [f"{mark} in {path}" for marks in found for mark, path in marks.items() if mark not in live]
    check(not dead, f"files have {len(dead)} payloads or names that are gone: " + ", ".join(dead[:8]))
    missed = [mark for mark in live if sum(mark in marks for marks in found) < copies]
    check(
        live and not missed, f"{len(missed)} of {len(live)} live marks are on fewer than {copies} nodes: {missed[:8]}"
    )
