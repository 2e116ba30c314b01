# SPDX-License-Identifier: Apache-2.0
"""bench-purges: counts the bytes that the purges of one node write.

    python3 -m tests.bench.purges [PART ...] [--millions N] [--stores DIR]

It loads a chat into one node, and runs each part in a copy of that store. The parts (default: all):

    recent     routine purges after deletes and edits of new messages
    old        the same, but a tenth of the messages are old
    busy       what an old message adds to a routine purge, on a node with a million sends a day
    many       a routine purge after deletes in every table
    retention  routine purges after the oldest messages have expired
    erasures   erasures of users and of single messages

The figures count all that the node writes during a purge, and in the compactions that follow it. A run of all parts
prints a table, and at the full size fails if a target is missed. To measure another build, set BUILD.
"""
import argparse
import base64
import json
import os
import random
import statistics
import sys
import tempfile
import time

from tests import lib

from .erasure_stores import BATCH, HISTORY_BEGINS_MS, ROOMS_OF_USER, Store
from .erasures import ROUTINE_BEGINS, ROUTINE_ENDS, USUAL_DEADLINE, usage
from .report import print_setup, print_table, show

FULL_MILLIONS, ROOMS = 3.56, 40000
QUIET_SENDS, BUSY_SENDS, CHANGES = 4860, 500000, 98  # between two routine purges
MANY_DELETES = 50000
WARM_UP_PURGES = 4  # after a bulk load, the first purges also make the upper levels small
SETTLING_PURGES = 18  # not measured: purges are too cheap until new messages have filled the upper levels
PURGES_IN_DEADLINE = 1 / 0.7  # a short routine purge is due after 70 % of erasure.deadline
MEASURED_PURGES, ERASURES, OLD_CHANGES = 8, 6, 10
TIMEOUT_S = 1800


class Chat(Store):
    def __init__(self, saved=None):
        super().__init__(saved)
        self.draw, self.changed = random.Random(1), set()

    def send(self, count, *flags):
        batch = min(BATCH, count // 10)
        self.chat("--channels", ROOMS, "-c", 1, "-b", batch, "-n", count // batch, "--stored", self.stored, *flags)
        self.stored += count

    def draw_room(self):
        """Busy rooms are chosen more often, with the distribution of `lethe-bench chat`."""
        return f"room-{int(ROOMS * self.draw.random() ** 3)}"

    def plant(self, user, rooms):
        """Stores a message in each room. Returns their texts by their paths. The texts do not compress."""
        texts = {}
        for room in rooms:
            text = base64.b64encode(os.urandom(45)).decode()
            texts[self.write_as(user, [room], payload=text)[0]] = text
        self.changed.update(texts)  # in a small room, old_message could choose one of them
        return texts

    def plant_recent(self, count):
        return self.plant("ann", [self.draw_room() for _ in range(count)])

    def old_message(self):
        """Returns the path of a message in the older half of a room."""
        while True:
            room = f"/v1/channels/2/{self.draw_room()}"
            last_seq = self.only.ask("GET", room).json.get("last_seq", 0)
            path = f"{room}/messages/{self.draw.randint(1, max(1, last_seq // 2))}"
            if path not in self.changed and self.only.ask("GET", path).status == 200:
                self.changed.add(path)
                return path

    def change(self, paths):
        """Deletes every second message, and edits the others."""
        for number, path in enumerate(paths):
            if number % 2 == 0:
                self.only.insist("DELETE", path, expect=200)
            else:
                self.only.insist("PUT", path, {"payload": "corrected", "expected_version": 1}, expect=200)

    def files_with(self, texts):
        words = [word for text in texts for word in ("-e", text[8:40])]
        return lib.run(["sh", "-c", 'grep -rlaF "$@" || test $? = 1', "sh", *words, self.only.data_dir], TIMEOUT_S)[1]

    def mb_of(self, work):
        """The bytes that the node writes for work(), with the compactions that follow."""
        self.settle_tables()
        before = usage(self.pids())["mb"]
        work()
        self.settle_tables()
        return usage(self.pids())["mb"] - before

    def purge(self):
        """Has a routine purge run now, by a short deadline."""
        offset = len(self.only.log_text())
        self.set_deadline("2s")
        lib.wait_until(lambda: ROUTINE_BEGINS in self.only.log_text()[offset:], 120, "a routine purge begins")
        self.set_deadline(USUAL_DEADLINE)
        lib.wait_until(lambda: ROUTINE_ENDS in self.only.log_text()[offset:], TIMEOUT_S, "the routine purge ends")

    def erase(self, job):
        url = f"{job}/certificate?wait=5s"
        lib.wait_until(lambda: self.only.ask("GET", url).status == 200, TIMEOUT_S, f"{job} is purged")


def load(saved, millions):
    """Fills the store and saves it, with the figures of the load."""
    with Chat() as chat:

        def fill():
            for victim in range(2 * ERASURES):
                rooms = [chat.draw_room() for _ in range(ROOMS_OF_USER)]
                chat.victim_paths.append(chat.write_as(f"victim-{victim}", rooms, timestamp=HISTORY_BEGINS_MS))
            chat.send(round(millions * 1e6), "--first-timestamp", HISTORY_BEGINS_MS)
            chat.flush()

        figures = {"load_mb": chat.mb_of(fill), "store_mb": chat.table_bytes() / 1e6, "messages": chat.stored}
        chat.save(saved)
    with open(f"{saved}/figures.json", "w", encoding="ascii") as file:
        json.dump(figures, file)


def purges_after_changes(saved, old_count):
    """Returns the MB of each purge. Half of the new messages were sent before the last purge, so a table has them."""
    costs, half = [], (CHANGES - old_count) // 2
    with Chat(saved) as chat:
        earlier = chat.plant_recent(half)
        for _ in range(SETTLING_PURGES + MEASURED_PURGES):
            texts = {**earlier, **chat.plant_recent(half)}
            chat.send(QUIET_SENDS)
            earlier = chat.plant_recent(half)
            chat.change([*texts, *(chat.old_message() for _ in range(old_count))])
            costs.append(chat.mb_of(chat.purge))
        lib.check(not chat.files_with(texts.values()), "a file has a purged text")
        lib.check(chat.files_with(earlier.values()), "the search of the files does not find a stored text")
    return costs


def measure_busy(saved):
    """Returns the cost of a purge that must merge the new messages, and what an old message adds to one.

    The second is measured apart, or it would vanish in that merge: in two copies of the result, which purge one old
    message and several. A node that has just started uses the sizes of a busy one.
    """
    costs = []
    with tempfile.TemporaryDirectory(prefix="bench-purges-") as folder:
        with Chat(saved) as chat:
            for _ in range(2):  # the second purge fills the last level to nine tenths, as in a larger store
                chat.change([chat.old_message()])
                chat.mb_of(chat.purge)
            texts = chat.plant_recent(1)
            chat.send(min(BUSY_SENDS, chat.stored))
            chat.change(texts)
            purge_mb = chat.mb_of(chat.purge)
            chat.save(f"{folder}/busy")
        for count in (1, 1 + OLD_CHANGES):
            with Chat(f"{folder}/busy") as chat:
                chat.draw.seed(2)  # other messages than before the save
                chat.change([chat.old_message() for _ in range(count)])
                costs.append(chat.mb_of(chat.purge))
    return {"busy_purge_mb": purge_mb, "busy_change_mb": (costs[1] - costs[0]) / OLD_CHANGES}


def measure_many(saved):
    with Chat(saved) as chat:
        count = min(MANY_DELETES, chat.stored // 10)
        chat.chat("--channels", ROOMS, "--mix", "delete=100", "-c", 16, "-n", count, "--stored", chat.stored)
        before = usage(chat.pids())["cpu_s"]
        return {"many_mb": chat.mb_of(chat.purge), "many_cpu_s": usage(chat.pids())["cpu_s"] - before}


def measure_retention(saved):
    """The timestamps of the history are 1 ms apart. So a rule is removed as soon as it has deleted enough."""
    costs = []
    with Chat(saved) as chat:
        for number in range(1, 4):
            chat.send(QUIET_SENDS)
            before = chat.metric(chat.only, "messages_deleted_total")
            age_ms = round(time.time() * 1000) - HISTORY_BEGINS_MS - before - QUIET_SENDS
            rule = {"channel_prefix": "room-", "max_age": f"{age_ms:.0f}ms"}
            chat.only.insist("PUT", "/v1/retention/chat", rule, expect=200)
            lib.wait_until(
                lambda least=before + QUIET_SENDS: chat.metric(chat.only, "messages_deleted_total") >= least,
                300,
                f"messages expire for purge {number}",
            )
            chat.only.insist("DELETE", "/v1/retention/chat")
            costs.append(chat.mb_of(chat.purge))
    return {"retention_mb": costs}


def measure_erasures(saved):
    users, messages = [], []
    with Chat(saved) as chat:

        def erase_message(path):
            chat.erase("/v1/deletes/" + chat.only.ask("DELETE", f"{path}?erase=true", expect=200).json["delete_id"])

        for victim in range(ERASURES):
            chat.send(QUIET_SENDS)
            users.append(chat.mb_of(lambda n=victim: chat.erase(chat.delete_user(f"victim-{n}", erase=True))))
        for paths in chat.victim_paths[ERASURES:]:
            chat.send(QUIET_SENDS)
            messages.append(chat.mb_of(lambda path=paths[0]: erase_message(path)))
    return {
        "first_erasures_mb": sum(users[:2]),
        "user_mb": statistics.mean(users[2:]),
        "message_mb": statistics.mean(messages),
    }


PARTS = {
    "recent": lambda saved: {"recent_mb": purges_after_changes(saved, 0)},
    "old": lambda saved: {"old_mb": purges_after_changes(saved, round(CHANGES / 10))},
    "busy": measure_busy,
    "many": measure_many,
    "retention": measure_retention,
    "erasures": measure_erasures,
}


def later(costs):
    return statistics.mean(costs[SETTLING_PURGES:])


def rows(run):
    """Returns the title, the MB and the target of each row."""
    retention_mb = statistics.mean(run["retention_mb"][1:])
    return [
        ("the bulk load", run["load_mb"], None),
        (f"the first {WARM_UP_PURGES} routine purges after it, together", sum(run["recent_mb"][:WARM_UP_PURGES]), None),
        (f"a later routine purge, after {CHANGES} changes of new messages", later(run["recent_mb"]), 25),
        ("the most expensive of these", max(run["recent_mb"][SETTLING_PURGES:]), None),
        ("a later routine purge, if a tenth of the messages are old", later(run["old_mb"]), 50),
        ("the most expensive of these", max(run["old_mb"][SETTLING_PURGES:]), None),
        (f"a routine purge of one new message, after {BUSY_SENDS:,} sends", run["busy_purge_mb"], None),
        ("what each old message adds to a purge on such a node", run["busy_change_mb"], 10),
        (f"a routine purge after {MANY_DELETES:,} deletes of messages of any age", run["many_mb"], None),
        (f"a routine purge after the oldest {QUIET_SENDS:,} messages have expired", retention_mb, None),
        (f"the same in a day, at {PURGES_IN_DEADLINE:.2f} purges", PURGES_IN_DEADLINE * retention_mb, None),
        ("the first two erasures after the bulk load, together", run["first_erasures_mb"], None),
        (f"a later erasure of a user with old messages in {ROOMS_OF_USER} rooms", run["user_mb"], None),
        ("a later erasure of one old message", run["message_mb"], None),
    ]


def is_missed(mb, target):
    return target is not None and mb > target


def misses_a_target(run):
    return any(is_missed(mb, target) for _, mb, target in rows(run))


def print_run(run):
    print_table(
        [f"{run['messages']:,} messages in {run['store_mb']:,.0f} MB of tables", "MB written", "at most"],
        (
            [title, f"{mb:,.{int(mb < 10)}f}" + " (**missed**)" * is_missed(mb, target), target or ""]
            for title, mb, target in rows(run)
        ),
    )


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("parts", nargs="*", metavar="PART")
    parser.add_argument("--millions", type=float, default=FULL_MILLIONS, help="of messages (default: %(default)s)")
    parser.add_argument("--stores", help="keep the loaded store in this folder below $TMPDIR, and use it again")
    options = parser.parse_args()
    if not set(options.parts) <= set(PARTS):
        parser.error(f"the parts are {', '.join(PARTS)}")

    print_setup()
    with tempfile.TemporaryDirectory(prefix="bench-purges-") as folder:
        saved = os.path.join(options.stores or folder, f"{options.millions:g}M")
        if not os.path.exists(saved):
            load(saved, options.millions)
        with open(f"{saved}/figures.json", encoding="ascii") as file:
            run = json.load(file)
        show("load", run)
        for part in options.parts or PARTS:
            figures = PARTS[part](saved)
            show(part, figures)
            run.update(figures)
    if options.parts:
        return 0

    print_run(run)
    return int(options.millions == FULL_MILLIONS and misses_a_target(run))


if __name__ == "__main__":
    sys.exit(main())
