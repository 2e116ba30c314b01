# SPDX-License-Identifier: Apache-2.0
"""The model of a channel: replays its commands one by one. Replies must match it.

It is simple on purpose: a dict of messages and a sorted list of deleted intervals. It does not use the
store's rows, totals or files, so it cannot have the same faults.
"""
import bisect
import itertools
from collections import namedtuple

# One message: sender and client_msg_no, index of its log entry and position in it, time in ms.
Message = namedtuple("Message", "seq index position sender number timestamp", defaults=(0,))
# The counters that GET /v1/channels/{t}/{c} returns.
FIGURES = ("first_seq", "last_seq", "message_count", "deleted_count", "delete_version", "last_timestamp")
# One delete from the log. `name` is its reason, which is unique for each attempt of a driver.
Delete = namedtuple("Delete", "index ranges name")


def spans(*pairs):
    """Ranges as the API has them, from pairs of a first and a last seq."""
    return [{"start_seq": start, "end_seq": end} for start, end in pairs]


def pairs_of(ranges):
    """The reverse of spans()."""
    return [[one["start_seq"], one["end_seq"]] for one in ranges]


class Ranges:
    """A set of integers as sorted intervals [start, end] that neither touch nor overlap."""

    def __init__(self, pairs=()):
        self.starts, self.ends = [], []
        for start, end in pairs:
            self.add(start, end)

    def add(self, start, end):
        first = bisect.bisect_left(self.ends, start - 1)
        last = bisect.bisect_right(self.starts, end + 1)
        if first < last:
            start = min(start, self.starts[first])
            end = max(end, self.ends[last - 1])
        self.starts[first:last] = [start]
        self.ends[first:last] = [end]

    def __contains__(self, number):
        at = bisect.bisect_left(self.ends, number)
        return at < len(self.starts) and self.starts[at] <= number

    def within(self, start, end):
        """The intervals inside [start, end], cut at its ends."""
        found = []
        at = bisect.bisect_left(self.ends, start)
        while at < len(self.starts) and self.starts[at] <= end:
            found.append([max(self.starts[at], start), min(self.ends[at], end)])
            at += 1
        return found

    def count(self, start, end):
        return sum(b - a + 1 for a, b in self.within(start, end))

    def pairs(self):
        return [[a, b] for a, b in zip(self.starts, self.ends)]


class Channel:
    """The state of one channel after all commands up to `index`."""

    def __init__(self):
        self.index = 0
        self.last_seq = 0
        self.messages = {}  # seq -> Message, including deleted ones
        self.deleted = Ranges()
        self.deleted_count = self.delete_version = 0

    def append(self, message):
        """Returns what is wrong with it, or None."""
        self.index = message.index
        wrong = None
        if message.seq in self.messages:
            wrong = f"seq {message.seq} is used by {self.messages[message.seq]} and {message}"
        elif message.seq != self.last_seq + 1:
            wrong = f"{message} comes after last_seq {self.last_seq}"
        elif message.timestamp < self.last_timestamp():
            wrong = f"{message} is older than the message before it, of {self.last_timestamp()}"
        self.last_seq = max(self.last_seq, message.seq)
        self.messages[message.seq] = message
        return wrong

    def delete(self, delete):
        """Returns (newly deleted, deleted before, what is wrong or None)."""
        self.index = delete.index
        fresh = before = 0
        wrong = None
        for start, end in delete.ranges:
            if end > self.last_seq:
                wrong = f"{delete} goes beyond last_seq {self.last_seq}"
            known = self.deleted.count(start, end)
            before += known
            fresh += end - start + 1 - known
        for start, end in delete.ranges:
            self.deleted.add(start, end)
        self.deleted_count += fresh
        if fresh:  # the record of a request that has found its messages gone does not change the channel
            self.delete_version += 1
        return fresh, before, wrong

    def tried(self, ranges):
        """What a delete of these ranges would report now: (newly deleted, deleted before, first_seq)."""
        copy = Channel()
        copy.last_seq, copy.deleted = self.last_seq, Ranges(self.deleted.pairs())
        fresh, before, _ = copy.delete(Delete(self.index, ranges, None))
        return fresh, before, copy.first_seq()

    def last_timestamp(self):
        last = self.messages.get(self.last_seq)
        return last.timestamp if last is not None else 0

    def figures(self):
        """The values in the order of FIGURES."""
        return [
            self.first_seq(),
            self.last_seq,
            self.last_seq - self.deleted_count,
            self.deleted_count,
            self.delete_version,
            self.last_timestamp(),
        ]

    def is_visible(self, seq):
        return 1 <= seq <= self.last_seq and seq not in self.deleted

    def first_seq(self):
        """The lowest visible seq, or 0."""
        first = 1
        if self.deleted.starts and self.deleted.starts[0] == 1:
            first = self.deleted.ends[0] + 1
        return first if first <= self.last_seq else 0

    def visible(self, start, end, descending=False):
        """Seqs in [start, end] that are not deleted."""
        start, end = max(start, 1), min(end, self.last_seq)
        pieces, at = [], start
        for a, b in self.deleted.within(start, end):
            pieces.append(range(at, a))
            at = b + 1
        pieces.append(range(at, end + 1))
        if descending:
            pieces = [reversed(piece) for piece in reversed(pieces)]
        return itertools.chain.from_iterable(pieces)

    def page(self, start_seq, end_seq, limit, descending):
        """What a read must return: (seqs in page order, deleted intervals, more)."""
        low = max(start_seq or 1, 1)
        high = min(end_seq or self.last_seq, self.last_seq)
        if low > high:
            return [], [], False
        seqs = list(itertools.islice(self.visible(low, high, descending), limit + 1))
        shown, rest = seqs[:limit], seqs[limit:]
        if rest:  # the page covers everything up to the next visible message
            if descending:
                low = rest[0] + 1
            else:
                high = rest[0] - 1
        return shown, self.deleted.within(low, high), bool(rest)


def replay(channel, event):
    """Applies a Message or Delete. Returns what is wrong with it, or None."""
    if isinstance(event, Message):
        return channel.append(event)
    return channel.delete(event)[2]


def order(event):
    """Sort key: the order in the log."""
    return (event.index, event.position if isinstance(event, Message) else -1)
