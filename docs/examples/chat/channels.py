# SPDX-License-Identifier: Apache-2.0
"""The channels of a room, as in docs/guides/model-a-chat.md, and the consumer that deletes what has lost its message.

    2/ROOM       the messages, and a notice {"thread": SEQ} for each thread
    3/ROOM.SEQ   the reactions to the message SEQ
    4/ROOM.SEQ   its thread. Each reply has the seq of the thread's notice in `notice`

Reactions stay as long as their message. A thread stays as long as its message or its notice. No user can delete a
notice, and no erasure of a user selects it. So a thread outlasts its message, but not the clearing of its room.
"""
import collections
import logging
import os
import re
import time

from lethe import Held

MESSAGES, REACTIONS, THREAD = 2, 3, 4
NOTICE_SENDER = "chat"
NAME = re.compile(rf"{MESSAGES}/(room-[a-z0-9-]+)|[{REACTIONS}{THREAD}]/(room-[a-z0-9-]+)\.([1-9][0-9]{{0,14}})")
MAX_SEQS = 1000  # of one read
CHECK_SECONDS = 6 * 3600

Parts = collections.namedtuple("Parts", "type room seq")


def parts_of(channel):
    """Returns None if the chat has no such channel. `seq` is None for the messages of a room."""
    found = NAME.fullmatch(channel)
    return found and Parts(int(channel[0]), found[1] or found[2], found[3] and int(found[3]))


def notice_of(reply):
    """Returns a seq, or None. Another program can have sent any payload."""
    notice = reply["payload"].get("notice") if reply and isinstance(reply["payload"], dict) else None
    return notice if type(notice) is int and 0 < notice < 2**53 else None


def existing(lethe, room, seqs):
    """Returns those of the seqs that have a message. A None among them is left out."""
    seqs = sorted(set(seqs) - {None})
    parts = (seqs[at : at + MAX_SEQS] for at in range(0, len(seqs), MAX_SEQS))
    return {one["message_seq"] for part in parts for one in lethe.history(f"{MESSAGES}/{room}", seqs=part)}


def delete_orphans(lethe, prefix):
    """Empties the channels of reactions or of threads that begin with `prefix`, if their room has nothing of theirs."""
    is_thread = prefix.startswith(f"{THREAD}/")
    rooms = collections.defaultdict(list)
    for channel in lethe.channels(prefix, include_empty=False, include_first_message=is_thread):
        parts = parts_of(channel["channel"])
        if parts and (not is_thread or "first_message" in channel):  # without one, it has just been emptied
            keepers = {parts.seq, notice_of(channel.get("first_message"))}
            rooms[parts.room].append((channel["channel"], channel["first_seq"], channel["last_seq"], keepers))

    for room, channels in rooms.items():
        kept = existing(lethe, room, (seq for *_, keepers in channels for seq in keepers))
        for name, first_seq, last_seq, keepers in channels:
            try:
                if not keepers & kept:
                    lethe.delete_range(name, first_seq, last_seq, reason="its message was deleted")
            except Held:  # it must not stop the others
                logging.warning("a legal hold keeps %s, whose message is deleted", name)


class Cleaner:
    """The Store for Client.feed of the rooms. It copies no message: the feed only tells it where to look.

    It cleans before it saves the cursor. So a crash skips nothing, and Lethe shows a delete as confirmed only when the
    reactions and threads are deleted too."""

    def __init__(self, lethe, team):
        self.lethe, self.team = lethe, team
        self.deleted = {}  # the lowest and the highest deleted seq, by room
        # Now and then it checks all rooms, for what a hold has kept, or a send has stored after its gateway gave up.
        self.next_check = time.monotonic()

    def cursor(self):
        return self.team.cursor()

    def put(self, _message):
        pass

    def drop(self, channel, start_seq, end_seq):
        if parts := parts_of(channel):
            low, high = self.deleted.get(parts.room, (start_seq, end_seq))
            self.deleted[parts.room] = min(low, start_seq), max(high, end_seq)

    def forget(self, _slot, _start_number, _end_number):
        self.next_check = time.monotonic()  # the event has no names

    def clear(self):
        self.next_check = time.monotonic()

    def commit(self, cursor):
        if cursor is not None:  # None: the consumer does not exist yet, so a check could miss a delete
            self.clean()
        self.team.save_cursor(cursor)

    def clean(self):
        if time.monotonic() >= self.next_check:
            delete_orphans(self.lethe, f"{REACTIONS}/room-")
            delete_orphans(self.lethe, f"{THREAD}/room-")
            self.next_check = time.monotonic() + CHECK_SECONDS
        else:
            for room, (low, high) in self.deleted.items():
                digits = os.path.commonprefix([str(low), str(high)]) if len(str(low)) == len(str(high)) else ""
                delete_orphans(self.lethe, f"{REACTIONS}/{room}.{digits}")
                delete_orphans(self.lethe, f"{THREAD}/{room}.")  # a deleted notice no longer says which thread it had
        self.deleted.clear()
