# SPDX-License-Identifier: Apache-2.0
"""Tests of the checks of the year: each must accept what is right, and notice what is wrong."""
import time

from tests.lib import Failure, check, equal

from .model import DAY, DAY_SECONDS_MIN, WHOLE_DAYS, Graves, Message, Room
from .trends import LIMITS, DedupRows, Trends


def fails(words, call, *arguments):
    try:
        call(*arguments)
    except Failure as fault:
        check(words in str(fault), f"wanted '{words}' in: {fault}")
    else:
        raise Failure(f"no failure with '{words}'")


def room_of_four():
    """Message 2 is deleted, and 4 is due. Returns the room, and a function that shows messages as a client does."""
    room = Room("2/room", Graves())
    messages = {seq: Message(f"text~a-{seq}~", "ann") for seq in range(1, 5)}
    room.add([({"message_seq": seq, "timestamp": time.time() * 1000}, one) for seq, one in messages.items()])
    room.remove([2])
    room.messages[4].due = 0

    def shown(*seqs):
        return [{"message_seq": seq, "payload": messages[seq].payload(), "from_uid": "ann"} for seq in seqs]

    return room, shown


def test_a_room_notices_lost_deleted_and_changed_messages():
    room, shown = room_of_four()
    room.take_history(shown(1, 3, 4))

    fails("has lost", room.take_history, shown(1, 4))
    fails("is deleted", room.take_history, shown(1, 2, 3, 4))
    fails("twice", room.take_history, shown(1, 1, 3, 4))
    fails("as message 1", room.take_history, [shown(1)[0] | {"payload": "other"}, *shown(3, 4)])


def test_a_due_message_may_go_unless_it_is_held_and_never_returns():
    room, shown = room_of_four()
    room.is_held = True
    fails("has lost", room.take_history, shown(1, 3))

    room.is_held = False
    room.take_history(shown(1, 3))
    fails("is deleted", room.take_history, shown(1, 3, 4))


def test_files_may_have_a_deleted_text_only_until_its_deadline():
    graves = Graves()
    graves.add(["deleted", "certified"])
    graves.certify(["certified"])

    found = dict.fromkeys(("live", "deleted", "certified", "unknown"), "a file")
    equal(set(graves.overdue(found, {"live"})), {"certified", "unknown"})
    equal(set(graves.overdue(found, {"live"}, grace=-DAY)), {"deleted", "certified", "unknown"})


def test_only_lasting_growth_is_reported():
    for kind, (_, least) in LIMITS.items():
        steady, leaking = Trends(), Trends()
        for day in range(7, 365, 7):
            steady.add(day, kind, least * min(day, 45))
            leaking.add(day, kind, least * day / 30)

        equal(steady.grown(0), {}, kind)
        equal(list(leaking.grown(0)), [kind], kind)


def test_dedup_rows_must_expire_however_fast_the_days_are():
    def is_accepted(seconds_a_day, lasting_rows):
        """Each day adds a row, which stays for two days and two real minutes."""
        rows, kept_days = DedupRows(), 2 + 120 // seconds_a_day
        try:
            for day in range(7, WHOLE_DAYS, 7):
                rows.add(day, day * seconds_a_day, [*range(max(1, day - kept_days), day), *lasting_rows])
        except Failure:
            return False
        return True

    for seconds_a_day in DAY_SECONDS_MIN, 10, 100:
        check(is_accepted(seconds_a_day, []), f"rows that expire are reported at {seconds_a_day} s a day")
        check(not is_accepted(seconds_a_day, [0]), f"a row that stays is overlooked at {seconds_a_day} s a day")
