# SPDX-License-Identifier: Apache-2.0
"""bench-erasures: erases users on one node beside 1,000 sends a second, and counts what that costs.

    python3 -m tests.bench.erasures [--gb N,...] [--parts PART,...] [--count N] [--stores DIR]

The node has a store of large messages that do not compress (erasure_stores.py), and plays a real chat: old messages
expire as fast as new ones arrive, and for each 100 sends, one message is deleted and one is edited. Each erased user
has written in five rooms. The parts (default: all):

    chat              an erasure every 5 seconds, one after a pause, and one that also removes the user's rooms
    routine           a routine purge
    routine-erasures  a routine purge beside erasures, for the time until their certificates
    postgresql        the erasure of a message in PostgreSQL, which has the same large messages and no other load

A run takes one store through several phases. The chat begins with a phase without erasures, and the bytes of that phase
are subtracted from those of the later ones. These still include merging that the node would otherwise do later.
"""
import argparse
import base64
import collections
import concurrent.futures
import contextlib
import itertools
import json
import os
import random
import signal
import statistics
import subprocess
import sys
import tempfile
import threading
import time

from tests import lib

from .chat import Load, Postgresql, postgresql_folder
from .erasure_stores import (
    BATCH,
    GB,
    HISTORY_BEGINS_MS,
    LONERS,
    ROOMS,
    TEXT_BYTES,
    VICTIMS,
    Store,
    contents_of,
    grow,
    loner_name,
    long_sentences,
    victim_name,
)
from .nodes import cost_of, latency, sentences
from .report import print_setup, print_table, show, step, version_of

RATE, PERIOD_S = 1000, 5  # sends in a second; time between two erasures
CHANGE_RATE = RATE // 100  # deletes in a second, and as many edits
RECENT_S = 5  # the age of a recent message when its sender deletes or edits it
USUAL_DEADLINE = "24h"
ROUTINE_BEGINS, ROUTINE_ENDS = ("a routine purge begins", "kind=routine")  # words in the log of the node

PARTS_OF_RUN = ("chat", "routine", "routine-erasures")  # measured in a store of each size
PARTS = (*PARTS_OF_RUN, "postgresql")
QUIET_CHAT = ("chat_none", "chat_between", "chat_before_forget")  # the phases without erasures and purges


def usage(pids):
    """The bytes that these processes and their children have passed to write(), and their CPU time."""
    cost = cost_of(pids)
    return {"mb": cost["passed_bytes"] / 1e6, "cpu_s": cost["cpu_s"]}


def used_since(before, pids):
    return {key: value - before[key] for key, value in usage(pids).items()}


def sleep_until(moment):
    time.sleep(max(0, moment - time.monotonic()))


# ---- the workloads ---------------------------------------------------------------------------------
@contextlib.contextmanager
def steady_sends(store):
    """Sends during a block. Yields a dict, which has the result of lethe-bench after the block."""
    clients, result = 64, {}
    words = [lib.LETHE_BENCH, "chat", "-t", store.servers(), "--sentences", sentences().name, "--prefix", "room-"]
    words += ["-c", clients, "-r", RATE, "-d", "2h", "--timeout", "60s", "--stored", store.stored, "--json", "-q"]
    with subprocess.Popen(list(map(str, words)), stdout=subprocess.PIPE, text=True) as process:
        try:
            yield result
        finally:
            process.send_signal(signal.SIGINT)
        output = process.communicate(timeout=120)[0]
    lib.equal(process.returncode, 0, "the exit code of lethe-bench")
    result.update(json.loads(output))

    # Each client may have left a message without a reply. A number that is used again would be a duplicate.
    store.stored += result["requests"] + clients


class Changes:
    """Users who delete and edit messages. Half of these messages are recent, and the others have any age."""

    def __init__(self, node):
        self.node, self.draw = node, random.Random(1)
        self.recent = collections.deque()  # paths of messages that were sent to be changed soon
        self.counts, self.lock = (collections.Counter(deletes=0, edits=0), threading.Lock())

    def draw_room(self):
        """Busy rooms are chosen more often, with the distribution of `lethe-bench chat`."""
        return f"/v1/channels/2/room-{int(ROOMS * self.draw.random() ** 3)}"

    def recent_message(self):
        """Sends a message, because lethe-bench does not tell its seqs. Returns the path of the one that was sent
        about RECENT_S ago, or None while there are too few."""
        room = self.draw_room()
        body = {"from_uid": f"user-{self.draw.randrange(ROOMS)}", "payload": "a message with a tpyo"}
        seq = self.node.insist("POST", f"{room}/messages", body, expect=201).json["message_seq"]
        path = f"{room}/messages/{seq}"
        with self.lock:
            self.recent.append(path)
            return self.recent.popleft() if len(self.recent) > RECENT_S * CHANGE_RATE else None

    def old_message(self):
        """Returns the path of any message of a room, or None if the room is empty."""
        room = self.draw_room()
        state = self.node.insist("GET", room, expect=200).json
        if not state["first_seq"]:
            return None
        return f"{room}/messages/{self.draw.randint(state['first_seq'], state['last_seq'])}"

    def change(self, kind, path):
        """Deletes or edits a message. Returns False if it had expired, or was changed before."""
        if kind == "deletes":
            is_changed = self.node.insist("DELETE", path, expect=200).json["deleted_count"] > 0
        else:
            reply = self.node.insist("PUT", path, {"payload": f"corrected at {time.time()}", "expected_version": 1})
            lib.check(reply.status in (200, 410, 412), reply)
            is_changed = reply.status == 200
        with self.lock:
            self.counts[kind] += is_changed
        return is_changed

    def play(self, kind, find_message, is_over):
        """Makes half of the changes of one kind, on a fixed schedule."""
        began = time.monotonic() + self.draw.random() * 2 / CHANGE_RATE
        for number in itertools.count():
            if is_over.wait(max(0, began + number * 2 / CHANGE_RATE - time.monotonic())):
                return
            for _ in range(RECENT_S * CHANGE_RATE + 1):
                if (path := find_message()) and self.change(kind, path):
                    break

    @contextlib.contextmanager
    def running(self):
        """Deletes and edits during a block. Four threads share the work, so that slow replies do not lower the rate."""
        is_over = threading.Event()
        with concurrent.futures.ThreadPoolExecutor(4) as pool:
            users = [
                pool.submit(self.play, kind, find_message, is_over)
                for kind in ("deletes", "edits")
                for find_message in (self.recent_message, self.old_message)
            ]
            try:
                yield
            finally:
                is_over.set()
        for user in users:
            user.result()


# ---- a run -----------------------------------------------------------------------------------------
class Run:
    """The phases in one store. `figures` has their results by name."""

    def __init__(self, store, count):
        self.store, self.node, self.count = store, store.only, count
        self.figures = {"gb": store.table_bytes() / GB}
        self.changes = Changes(self.node)
        self.is_real = False  # the real chat has begun
        self.victims, self.loners = collections.deque(range(VICTIMS)), collections.deque(range(LONERS))

    def metric(self, name):
        return self.store.metric(self.node, name)

    # ---- erasures: each returns when the node has issued the certificate
    def wait_certificate(self, path):
        lib.wait_until(
            lambda: self.node.ask("GET", f"{path}/certificate?wait=5s").status == 200, 1800, f"{path} is purged"
        )

    def erase_user(self):
        self.wait_certificate(self.store.delete_user(victim_name(self.victims.popleft()), erase=True))

    def erase_loner(self):
        self.wait_certificate(
            self.store.delete_user(loner_name(self.loners.popleft()), erase=True, forget_channels=True)
        )

    def prepare_victim(self):
        """The next victim deletes one of its messages, and edits another. Its certificate must also cover these."""
        deleted, edited = self.store.victim_paths[self.victims[0]][:2]
        self.changes.change("deletes", deleted)
        self.changes.change("edits", edited)

    # ---- the work of a phase: each returns figures of its own
    def stay_quiet(self, periods):
        """Returns what the workload alone writes. That is taken from the median period, because an ordinary flush and
        its compactions can fall into a phase as short as this, and would make the erasures look cheaper.
        """
        rates = []
        for _ in range(periods):
            before, began = usage(self.store.pids()), time.monotonic()
            time.sleep(PERIOD_S)
            rates.append(used_since(before, self.store.pids())["mb"] / (time.monotonic() - began))
        return {"usual_mb_per_s": statistics.median_low(rates)}

    def erase_each_period(self, erase, goes_on):
        """Erases for as long as goes_on(number of erasures so far) is true. If an erasure takes longer than a period,
        the next one follows at once."""
        waits = []
        while goes_on(len(waits)):
            asked = time.monotonic()
            erase()
            waits.append(time.monotonic() - asked)
            if self.is_real:
                self.prepare_victim()
            sleep_until(asked + PERIOD_S)
        return {"erasures": len(waits), "wait_s": statistics.mean(waits), "longest_wait_s": max(waits)}

    def count_open_tables(self):
        folder, count = f"/proc/{self.node.process.pid}/fd", 0
        for name in os.listdir(folder):
            with contextlib.suppress(FileNotFoundError):  # just closed
                count += os.readlink(f"{folder}/{name}").endswith(".sst")
        return count

    def purge_routinely(self, with_erasures):
        """Starts a routine purge, and returns when it has ended."""
        figures = {"tables_before": self.count_open_tables()}
        log_offset = len(self.node.log_text())

        def logged(words):
            """Returns the first line with these words since this purge began. An earlier one may end before that."""
            _, begins, rest = self.node.log_text()[log_offset:].partition(ROUTINE_BEGINS)
            return next((line for line in (begins + rest).splitlines() if words in line), None)

        # A routine purge is due when the oldest pending delete is half of the deadline old. The deadline is raised
        # again at once, or a second purge would follow the first.
        oldest_s = self.metric("erasure_oldest_pending_timestamp_seconds")
        lib.check(oldest_s > 0, "no delete is pending, so no routine purge can begin")
        self.store.set_deadline(f"{max(1, int(1.9 * (time.time() - oldest_s)))}s")
        lib.wait_until(lambda: logged(ROUTINE_BEGINS), 120, "a routine purge begins")
        self.store.set_deadline(USUAL_DEADLINE)

        if with_erasures:
            figures.update(self.erase_each_period(self.erase_user, lambda done: done == 0 or not logged(ROUTINE_ENDS)))
        line = lib.wait_until(lambda: logged(ROUTINE_ENDS), 3600, "the routine purge ends", pause=0.5)

        fields = dict(word.split("=", 1) for word in line.split() if "=" in word)
        figures.update(purge_s=int(fields["ms"]) / 1000, tables_after=self.count_open_tables())
        return figures

    # ---- phases
    def count_events(self):
        """No metric counts only expiries, so they are the deleted messages that no user has deleted. The few messages
        of erasures are among them."""
        counts = self.changes.counts
        return {**counts, "expiries": self.metric("messages_deleted_total") - counts["deletes"]}

    def phase(self, name, work):
        """Runs work() beside the workload, and stores its figures with the cost, the latency and the rates."""
        with steady_sends(self.store) as sends, self.changes.running() if self.is_real else contextlib.nullcontext():
            time.sleep(1)  # the clients connect
            before, events, began = (usage(self.store.pids()), self.count_events(), time.monotonic())
            figures = work()

            # Compactions that the work has caused belong to this phase.
            lib.wait_until(lambda: not self.metric("rocksdb_running_compactions"), 1800, "compactions end", pause=0.5)
            seconds = time.monotonic() - began
            figures.update(used_since(before, self.store.pids()), seconds=seconds, load=os.getloadavg()[0])
            rates = {kind: (count - events[kind]) / seconds for kind, count in self.count_events().items()}

        figures.update(latency(sends), per_s={"sends": sends["requests_per_s"], **rates})
        self.figures[name] = figures
        show(f"{self.figures['gb']:.1f} GB, {name}", figures)
        if self.is_real and rates["expiries"] < RATE / 2:
            step(f"note: only {rates['expiries']:.0f} messages expired in a second, so this was no real chat")

    def erasures(self, name, erase, count):
        self.phase(name, lambda: self.erase_each_period(erase, lambda done: done < count))

    def warm_up(self):
        """The first erasures are not in the table, so that no later phase pays for the bulk load."""
        self.store.chat("-b", BATCH, "-c", 4, "-n", 100, "--stored", self.store.stored)  # fills the caches
        self.store.stored += 100 * BATCH
        self.store.flush()
        self.store.settle_tables()

        self.erasures("first", self.erase_user, 2)

    def begin_real_chat(self):
        """Sets a rule under which the first message of the history expires now."""
        before, began = self.count_events()["expiries"], time.time()
        rule = {"channel_prefix": "room-", "max_age": f"{round(began * 1000) - HISTORY_BEGINS_MS}ms"}
        self.node.insist("PUT", "/v1/retention/chat", rule, expect=200)
        self.is_real = True
        self.prepare_victim()

        # The node first scans all rooms for the new rule, and then catches up. In the steady state it is up to three
        # seconds late, because it collects the expiries of a room.
        def has_caught_up():
            elapsed = time.time() - began
            due = min(RATE * (elapsed - 4), self.store.history)
            return elapsed > 2 * PERIOD_S and self.count_events()["expiries"] - before >= due

        lib.wait_until(has_caught_up, 300, "messages expire as fast as users send", pause=0.5)

    def play_real_chat(self, parts):
        self.begin_real_chat()
        self.phase("chat_none", lambda: self.stay_quiet(self.count))
        if "chat" in parts:
            self.erasures("chat_rare", self.erase_user, 1)
            self.erasures("chat_user", self.erase_user, self.count)

        # By now, tens of thousands of expiries are pending, in rooms of all tables.
        if "routine" in parts:
            self.phase("routine", lambda: self.purge_routinely(with_erasures=False))
        if "routine" in parts and "routine-erasures" in parts:
            self.phase("chat_between", lambda: self.stay_quiet(self.count))  # gives the next purge as much to do
        if "routine-erasures" in parts:
            self.phase("routine_user", lambda: self.purge_routinely(with_erasures=True))

        # This erasure comes last, because it may purge whole slots, and would take that work from the routine purge.
        # A stretch without purges comes before it, so that these slots have pending expiries.
        if "chat" in parts:
            self.phase("chat_before_forget", lambda: self.stay_quiet(min(self.count, 4)))
            self.erasures("chat_forget", self.erase_loner, 1)


def run_in(saved, parts, count):
    """Returns the figures of a run in a copy of a saved store. count: erasures in a phase."""
    with Store(saved) as store:
        run = Run(store, count)
        run.warm_up()
        run.play_real_chat(parts)
        return run.figures


# ---- PostgreSQL ------------------------------------------------------------------------------------
def files_with(folder, text):
    """Which kinds of PostgreSQL's files have the text."""
    return [
        kind
        for kind, name in (("tables", "base"), ("log", "pg_wal"))
        if lib.run(["sh", "-c", 'grep -rlaF -- "$0" "$1" || test $? = 1', text, f"{folder}/{name}"], 1800)[1]
    ]


def erase_in_postgresql(messages):
    """Deletes a message, and runs what should remove its bytes. Returns the cost of each step, and where they still
    are."""
    with Postgresql() as server:
        server.start(1, long_sentences(TEXT_BYTES))
        secret = base64.b32encode(os.urandom(40)).decode()
        server.run(Load("send", 4, messages // BATCH, batch=BATCH))
        server.sql(
            "INSERT INTO messages (room, seq, from_uid, client_msg_no, payload) VALUES ('secret', 1, 'ann', '1',"
            f" '{secret}')"
        )
        server.sql("VACUUM")
        server.flush()
        server.settle()
        result = {"gb": server.disk_bytes()[0] / GB, "steps": []}
        server.sql("DELETE FROM messages WHERE room = 'secret'")
        for statement in ("VACUUM messages", "VACUUM FULL messages"):
            before = usage(server.pids)
            server.sql(statement)
            server.flush()
            server.settle()
            figures = {
                "statement": statement,
                **used_since(before, server.pids),
                "left_in": files_with(f"{server.folder}/0", secret),
            }
            show("postgresql", figures)
            result["steps"].append(figures)
        return result


# ---- the tables ------------------------------------------------------------------------------------
def extra_mb(run, name):
    """What a phase has written beyond its workload."""
    return run[name]["mb"] - run["chat_none"]["usual_mb_per_s"] * run[name]["seconds"]


def quiet_p99_ms(run):
    """The p99 without erasures and purges. The first phase of the real chat can still be slow from the new rule, which
    would flatter all others. So the best of its quiet phases counts."""
    return min(run[name]["p99_ms"] for name in QUIET_CHAT if name in run)


def cells_of(run):
    """Yields the title and the cell of each row that the run has measured."""
    yield "p99 of sends without erasures and purges, ms", f"{quiet_p99_ms(run):.1f}"
    if "chat_user" in run:
        yield "p99 of sends with frequent erasures, ms", f"{run['chat_user']['p99_ms']:.1f}"
        for name, title in (
            ("chat_user", "a frequent erasure"),
            ("chat_rare", "an erasure after a pause"),
            ("chat_forget", "an erasure with the user's rooms"),
        ):
            yield f"{title}: MB written", f"{extra_mb(run, name) / run[name]['erasures']:,.0f}"
            yield f"{title}: seconds to the certificate", f"{run[name]['wait_s']:.1f}"

    if purge := run.get("routine"):
        yield "a routine purge: MB written", f"{extra_mb(run, 'routine'):,.0f}"
        yield "a routine purge: seconds", f"{purge['purge_s']:.0f}"
        yield "a routine purge: p99 of sends, ms", f"{purge['p99_ms']:.1f}"
        yield "a routine purge: open tables before and after", f"{purge['tables_before']:,}, {purge['tables_after']:,}"
    if purge := run.get("routine_user"):
        yield "a routine purge: longest wait for a certificate, seconds", f"{purge['longest_wait_s']:.1f}"


def print_runs(runs):
    columns = [dict(cells_of(run)) for run in runs]
    print_table(
        ["size of the store", *(f"{run['gb']:.1f} GB" for run in runs)],
        ([title, *(column[title] for column in columns)] for title in columns[0]),
    )


def print_postgresql(result):
    rows = []
    for figures in result["steps"]:
        places = " and ".join(f"the {kind}" for kind in figures["left_in"]) or "no file"
        rows.append([f"`{figures['statement']}`", f"{figures['mb']:,.1f}", places])
    print_table([f"PostgreSQL with {result['gb']:.1f} GB, after a delete", "MB written", "the text is still in"], rows)


def parse_options():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument(
        "--gb",
        default="2",
        type=lambda text: sorted(map(float, text.split(","))),
        help="sizes of the store; PostgreSQL gets the smallest (default: %(default)s)",
    )
    parser.add_argument("--parts", default=PARTS, type=lambda text: text.split(","))
    parser.add_argument(
        "--count",
        type=int,
        default=8,
        choices=range(1, 100),
        metavar="N",
        help=f"frequent erasures; a pause lasts N times {PERIOD_S} seconds (default: %(default)s)",
    )
    parser.add_argument("--stores", help="keep the filled stores in this folder below $TMPDIR, and use them again")
    options = parser.parse_args()
    if not set(options.parts) <= set(PARTS):
        parser.error(f"the parts are {', '.join(PARTS)}")
    return options


def main():
    options = parse_options()
    programs = "postgresql" in options.parts and postgresql_folder()
    print_setup(*([version_of(f"{programs}/postgres")] if programs else []))
    if "postgresql" in options.parts and not programs:
        print("- SKIP PostgreSQL: not installed; run scripts/install-deps bench", flush=True)

    with tempfile.TemporaryDirectory(prefix="bench-erasures-") as folder:
        stores = []
        for gigabytes in options.gb:
            stores.append(grow(options.stores or folder, gigabytes, stores[-1] if stores else None))

        if set(options.parts) & set(PARTS_OF_RUN):
            print_runs([run_in(saved, options.parts, options.count) for saved in stores])
        if programs:
            contents = contents_of(stores[0])
            print_postgresql(erase_in_postgresql(contents["stored"] - contents["history"]))
    return 0


if __name__ == "__main__":
    sys.exit(main())
