# SPDX-License-Identifier: Apache-2.0
"""The part of bench-compare that erases messages and users beside steady sends, and counts what that costs.

A run takes one store through several phases, each with its own figures. The first phases have the plain workload, which
consists of sends. The others have the real chat, in which messages also expire, and users delete and edit. Each
workload begins with a phase without erasures, and the bytes of that phase are subtracted from those of the later ones.

erasure_stores.py makes the stores, and erasure_page.py presents the figures.
"""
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
import threading
import time

from tests import lib

from . import chat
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
    with_blocks,
)
from .nodes import cost_of, latency, sentences

RATE, PERIOD_S = 1000, 5  # sends in a second; time between two erasures
CHANGE_RATE = RATE // 100  # deletes in a second, and as many edits
RECENT_S = 5  # the age of a recent message when its sender deletes or edits it
LONG_RUN_MESSAGES_OF_GB, RARE_ERASURES = 1500000, 4  # the long run fills level 0 several times
USUAL_DEADLINE = "24h"
ROUTINE_BEGINS, ROUTINE_ENDS = ("a routine purge begins", "kind=routine")  # words in the log of the node

# What --parts can select. The first ones are measured in a store of each size, the others once.
PARTS_OF_RUN = ("plain", "messages", "chat", "routine", "routine-erasures")
COMPARISONS = ("long-run", "blocked", "bulk", "postgresql")


def usage(pids):
    """The bytes that these processes and their children have passed to write(), and their CPU time."""
    cost = cost_of(pids)
    return {"mb": cost["passed_bytes"] / 1e6, "cpu_s": cost["cpu_s"]}


def used_since(before, pids):
    return {key: value - before[key] for key, value in usage(pids).items()}


def sleep_until(moment):
    time.sleep(max(0, moment - time.monotonic()))


def show(title, figures):
    rounded = json.loads(json.dumps(figures), parse_float=lambda text: round(float(text), 2))
    print(f"{time.strftime('%X')} {title}: {json.dumps(rounded)}", flush=True)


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

    def erase_message(self):
        path = self.store.victim_paths[self.victims.popleft()][0]
        reply = self.node.ask("DELETE", f"{path}?erase=true", expect=200)
        self.wait_certificate(f"/v1/deletes/{reply.json['delete_id']}")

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

    def count_files(self):
        return {
            "gb": self.store.table_bytes() / GB,
            "tables": sum(name.endswith(".sst") for name in os.listdir(f"{self.node.data_dir}/db")),
            "open_files": len(os.listdir(f"/proc/{self.node.process.pid}/fd")),
        }

    def purge_routinely(self, with_erasures):
        """Starts a routine purge, and returns when it has ended."""
        figures = {"before": self.count_files(), "pending_deletes": self.metric("erasure_pending_deletes")}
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
        figures.update(purge_s=int(fields["ms"]) / 1000, slots=int(fields["slots"]), after=self.count_files())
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
            passes = self.metric("erasure_purges_total")
            figures = work()

            # Compactions that the work has caused belong to this phase.
            lib.wait_until(lambda: not self.metric("rocksdb_running_compactions"), 1800, "compactions end", pause=0.5)
            seconds = time.monotonic() - began
            figures.update(used_since(before, self.store.pids()), seconds=seconds, load=os.getloadavg()[0])
            figures["passes"] = self.metric("erasure_purges_total") - passes
            rates = {kind: (count - events[kind]) / seconds for kind, count in self.count_events().items()}

        figures.update(latency(sends), per_s={"sends": sends["requests_per_s"], **rates})
        self.figures[name] = figures
        show(f"{self.figures['gb']:.1f} GB, {name}", figures)
        if self.is_real and rates["expiries"] < RATE / 2:
            print(f"note: only {rates['expiries']:.0f} messages expired in a second, so this was no real chat")

    def erasures(self, name, erase, count):
        self.phase(name, lambda: self.erase_each_period(erase, lambda done: done < count))

    def play_plain(self, parts):
        """The first erasures run in any case, so that no later phase pays for the bulk load."""
        self.store.chat("-b", BATCH, "-c", 4, "-n", 100, "--stored", self.store.stored)  # fills the caches
        self.store.stored += 100 * BATCH
        self.store.flush()
        self.store.settle_tables()

        self.phase("none", lambda: self.stay_quiet(min(self.count, 4)))
        self.erasures("first", self.erase_user, 2)
        if "messages" in parts:
            self.erasures("message", self.erase_message, self.count)
        if "plain" in parts:
            self.erasures("user", self.erase_user, self.count)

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
        run.play_plain(parts)
        if {"chat", "routine", "routine-erasures"} & set(parts):
            run.play_real_chat(parts)
        return run.figures


# ---- comparisons -----------------------------------------------------------------------------------
def send_in_parts(run, messages, parts, erases):
    """Sends the messages in batches, and may erase a user after each equal part. Returns the messages of a part, the
    MB that the node writes for each part, and the MB of an erasure itself."""
    store, requests = run.store, max(1, messages // parts // BATCH)
    before, totals_mb, erasures_mb = usage(store.pids()), [0], 0
    for _ in range(parts):
        store.chat("-b", BATCH, "-c", min(4, requests), "-n", requests, "--stored", store.stored)
        store.stored += requests * BATCH
        store.settle_tables()
        if erases:
            before_erasure = usage(store.pids())
            run.erase_user()
            store.settle_tables()
            erasures_mb += used_since(before_erasure, store.pids())["mb"]
        totals_mb.append(used_since(before, store.pids())["mb"])

    # Merges are few and large. One just before the end would change the last total much, but hardly the slope.
    part_mb = statistics.linear_regression(range(parts + 1), totals_mb).slope
    figures = {"parts": parts, "messages": requests * BATCH, "mb": part_mb, "erasure_mb": erasures_mb / parts}
    show("long run", {**figures, "totals_mb": totals_mb})
    return figures


def compare_long_runs(saved, gigabytes, count):
    """Two copies of a store get the same messages: one without erasures, one with rare and then frequent ones."""
    messages = round(gigabytes * LONG_RUN_MESSAGES_OF_GB)
    with Store(saved) as store:
        result = {"gb": store.table_bytes() / GB}
        result["without"] = send_in_parts(Run(store, count), messages, 3 * count, erases=False)
    with Store(saved) as store:
        run = Run(store, count)
        result["with"] = [
            send_in_parts(run, messages, RARE_ERASURES, erases=True),
            send_in_parts(run, count * RATE * PERIOD_S, count, erases=True),
        ]
    return result


def compare_blocks(saved, blocked, count):
    """The plain workload without blocked users, and with them."""
    stores = {0: saved, blocked: with_blocks(saved, blocked)}
    return {
        "runs": [{"blocked": users, **run_in(store, ("messages", "plain"), count)} for users, store in stores.items()]
    }


def compare_bulk_loads(saved, size):
    """The cost of the same bulk load in a store in which erasures have just ended, and in one without any."""
    costs = {}
    for name in ("erased", "untouched"):
        with Store(saved) as store:
            run = Run(store, 3)
            if name == "erased":
                run.erasures("user", run.erase_user, run.count)
            else:
                run.phase("none", lambda run=run: run.stay_quiet(run.count))
            store.settle_tables()

            before = usage(store.pids())
            store.fill(size)
            store.settle_tables()
            costs[name] = used_since(before, store.pids())
            show(f"bulk load, {name}", costs[name])
    return {"gb": size / GB, **costs}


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
    with chat.Postgresql() as server:
        server.start(1, long_sentences(TEXT_BYTES))
        secret = base64.b32encode(os.urandom(40)).decode()
        server.run(chat.Load("send", 4, messages // BATCH, batch=BATCH))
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
            step = {
                "statement": statement,
                **used_since(before, server.pids),
                "left_in": files_with(f"{server.folder}/0", secret),
            }
            show("postgresql", step)
            result["steps"].append(step)
        return result


def measure(parts, sizes, blocked, count, folder):
    """Yields (name, figures) for each size and each comparison. sizes: in GB. folder: for the filled stores, which are
    used again if they are there."""
    stores = []
    for gigabytes in sizes:
        stores.append(grow(folder, gigabytes, stores[-1] if stores else None))

    if set(parts) & set(PARTS_OF_RUN):
        for saved in stores:
            yield os.path.basename(saved), run_in(saved, parts, count)

    if "long-run" in parts:
        yield "long-run", compare_long_runs(stores[0], sizes[0], count)
    if "blocked" in parts:
        yield "blocked", compare_blocks(stores[0], blocked, count)
    if "bulk" in parts:
        yield "bulk", compare_bulk_loads(stores[0], sizes[0] * GB / 2)
    if "postgresql" in parts:
        contents = contents_of(stores[0])
        yield "postgresql", erase_in_postgresql(contents["stored"] - contents["history"])
