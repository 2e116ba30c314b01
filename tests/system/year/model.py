# SPDX-License-Identifier: Apache-2.0
"""What the users of an application expect to find in a room, and in the files.

One thread writes to a room, and its client repeats each request until it is answered. So the model is exact. Only a
message that is due, by a ttl or a rule, may be there or not.

Each payload and each personal name has a *mark*, so that one search finds all of them in a file.
"""
import dataclasses
import math
import os
import re
import time

from tests.lib import check
from tests.lib.client import payload_of
from tests.lib.search import dump_of

HOUR, DAY = 3600, 86400
WHOLE_DAYS = 300  # a shorter life lacks the longest chapters, and only reports its figures
# The least real time of a day. Nodes look for old rows at intervals of the monotonic clock, which does not step.
# Without this floor, an interval would span more days on a faster machine, and the removal would seem late.
DAY_SECONDS_MIN = 2
LIMIT_S = 240  # in real seconds, for what must happen. It may have to wait for the end of a fault, on a busy machine
MARK = re.compile(rb"(?:text|user|guest|room)~[a-z]+-\d+~")


@dataclasses.dataclass
class Message:
    """due: the time from which it may be gone. file: what the payload has about a sealed file."""

    mark: str
    sender: str
    due: float = math.inf
    has_ttl: bool = False
    file: dict | None = None
    version: int = 1

    def has_passed_ttl(self):
        return self.has_ttl and self.due <= time.time()

    def payload(self):
        text = payload_of(self.mark)
        return {"text": text, "file": self.file} if self.file else text


class Graves:
    """The marks that no longer belong to anything, each with the time from which no file of a node may have it."""

    def __init__(self):
        self.deadlines = {}

    def add(self, marks):
        """A node has a day for the purge: the default of erasure.deadline."""
        self.deadlines.update(dict.fromkeys(marks, time.time() + DAY))

    def certify(self, marks):
        self.deadlines.update(dict.fromkeys(marks, time.time()))

    def overdue(self, found, live, grace=0):
        """Returns the part of {mark: path} that should be in no file. grace: seconds beyond the deadline."""
        limit = time.time() - grace
        return {mark: path for mark, path in found.items() if mark not in live and self.deadlines.get(mark, 0) <= limit}


class Room:
    """messages: {seq: Message}. max_age, max_messages: of the rule that covers it."""

    def __init__(self, channel, graves, max_age=math.inf, max_messages=None):
        self.channel, self.graves = channel, graves
        self.max_age, self.max_messages = max_age, max_messages
        self.messages, self.last_seq, self.is_held = {}, 0, False

    def expect(self, condition, text):
        check(condition, f"{self.channel}: {text}")

    # ---- writes ----------------------------------------------------------------------------------
    def add(self, new):
        """new: [(the reply to a send, its Message)] of sends that have ended."""
        seqs = [sent["message_seq"] for sent, _ in new]
        self.expect(min(seqs) > self.last_seq and len(set(seqs)) == len(seqs), f"{seqs} come after {self.last_seq}")
        self.last_seq = max(seqs)

        for sent, message in new:
            message.due = min(message.due, sent["timestamp"] / 1000 + self.max_age)
            self.messages[sent["message_seq"]] = message
        if self.max_messages:
            for seq in sorted(self.messages)[: -self.max_messages]:
                self.messages[seq].due = 0

    def remove(self, seqs):
        """Returns the marks of the messages."""
        marks = [self.messages.pop(seq).mark for seq in list(seqs)]
        self.graves.add(marks)
        return marks

    # ---- reads -----------------------------------------------------------------------------------
    def is_due(self, seq):
        return not self.is_held and self.messages[seq].due <= time.time()

    def certain(self):
        """The seqs of the messages that must be there."""
        return [seq for seq in sorted(self.messages) if not self.is_due(seq)]

    def written_by(self, user):
        return [seq for seq, message in self.messages.items() if message.sender == user]

    def compare(self, shown, where, hides_ttls=False):
        """Checks that `shown` is the whole room. Returns the seqs of the due messages that it lacks.

        hides_ttls: a client hides a message when its ttl has passed, also if a hold keeps it."""
        missing = dict(self.messages)
        for one in shown:
            seq = one["message_seq"]
            self.expect(seq in self.messages, f"{where} has a message that is deleted or was never sent: {one}")
            self.expect(seq in missing, f"{where} has message {seq} twice")
            message = missing.pop(seq)
            got = one["payload"], one["from_uid"], one.get("version", 1)
            wanted = message.payload(), message.sender, message.version
            self.expect(got == wanted, f"{where} has {got} as message {seq}, not {wanted}")

        def may_lack(seq):
            return self.is_due(seq) or (hides_ttls and self.messages[seq].has_passed_ttl())

        lost = {seq: message.mark for seq, message in missing.items() if not may_lack(seq)}
        self.expect(not lost, f"{where} has lost the messages {lost}")
        return list(missing)

    def take_history(self, shown):
        """Checks what the cluster has returned. A message that it has shown as expired must never return."""
        self.remove(self.compare(shown, "the history"))


def marks_in(folder):
    """{mark: a file that has it}. Tables are searched as sst_dump shows them. The node may be running."""
    found = {}
    for at, _, names in os.walk(folder):
        for path in (os.path.join(at, name) for name in names):
            try:
                with open(path, "rb") as file:
                    data = file.read().rstrip(b"\0")  # the files of the logs are mostly zeros
            except FileNotFoundError:
                continue
            if path.endswith(".sst"):
                rows = re.findall(rb"HEX +([0-9A-F]*): ([0-9A-F]*)", dump_of(data))
                data = b"\n".join(bytes.fromhex(part.decode()) for row in rows for part in row) or data
            found.update({mark.decode(): path for mark in MARK.findall(data)})
    return found
