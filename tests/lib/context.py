# SPDX-License-Identifier: Apache-2.0
"""What a test receives: a folder, seeds, nodes that are always stopped in the end, and the final check."""
import os
import random
import shutil
import tempfile
import time

from . import checkers, counters
from .checks import PATIENCE, Failure
from .checks import check as expect
from .checks import elapse, seconds_until, stays, wait_until
from .client import Client, answered
from .cluster import ABSENT, Cluster
from .daemon import FOR_FAULTS, SLOW_ALARMS, Node
from .dump import dump
from .history import History, now, outcome, slot_of
from .workload import Load

__all__ = ["PATIENCE", "Context", "elapse", "expect", "name_of", "seconds_until", "stays", "wait_until"]
FINDINGS_SHOWN = 12
EXTRA_ROUNDS = 10
LEAST_WRITES_PER_S = 5  # a tenth of the slowest load


def name_of(test):
    """The name of a test is the name of its file."""
    return test.__name__.rpartition(".")[2]


class Context:
    def __init__(self, test, seed, seconds, rounds):
        self.test, self.seed, self.seconds, self.rounds = test, seed, seconds, rounds
        self.random = random.Random(f"{name_of(test)}/{seed}")
        self.directory = tempfile.mkdtemp(prefix=f"lethe-cluster-{name_of(test)}-")
        self.history_path = os.path.join(self.directory, "history.jsonl")
        self.history = History(self.history_path)
        self.clusters, self.loads, self.undo = [], [], []
        self.loads_made = 0
        self.collected = []  # records of the delete log that were read before they were removed
        self.notes = []

    # ---- nodes -----------------------------------------------------------------------------------
    def cluster(self, count=3, **options):
        """The balancer moves leaders at times that no test can foresee, so it runs only if the test sets BALANCES."""
        balance = "true" if getattr(self.test, "BALANCES", False) else "false"
        options.setdefault("defaults", {**FOR_FAULTS, "cluster": {"balance": balance}})
        made = Cluster(os.path.join(self.directory, f"c{len(self.clusters)}"), count, **options)
        self.clusters.append(made)
        return made

    def single(self, **options):
        """Starts a cluster with a single node and returns both."""
        made = self.cluster(1, **options)
        return made, made.nodes[0]

    def extra_node(self, name, node_id=1, settings=None):
        """Creates another node with a folder of its own. It is stopped with the others."""
        node = Node(os.path.join(self.directory, name), node_id, settings)
        holder = Cluster(os.path.join(self.directory, name + "-cluster"), 0)
        holder.nodes.append(node)
        self.clusters.append(holder)
        return node

    def load(self, cluster, **options):
        """Starts a Load, as in load(cluster, senders=2, deleters=3, rate=100)."""
        made = Load(
            options.pop("nodes", cluster.nodes),
            self.history,
            f"{self.seed}/{self.loads_made}",
            slot_count=cluster.slot_count,
            name=f"load{self.loads_made}",
            **options,
        )
        self.loads.append(made)
        self.loads_made += 1
        return made.start()

    def traffic(self, seconds):
        """Lets the loads run for this time, and on a slow machine until they have written enough for it."""
        begun, wanted = len(self.history.records), max(1, seconds * LEAST_WRITES_PER_S)

        def have_written():
            new = self.history.records[begun:]
            return sum(one["op"] != "read" and outcome(one["status"]) == "done" for one in new) >= wanted

        elapse(seconds)
        wait_until(have_written, seconds + PATIENCE, f"the loads complete {wanted:.0f} writes")

    def client(self, cluster, name="probe", timeout=8):
        return Client(self.history, name, cluster.slot_count, timeout)

    def repeat(self, has_happened, what, seconds=None):
        """Yields 0, 1, 2, ... for the rounds of a test that needs an event which a round may miss by chance.
        The rounds last for `seconds` (default: the duration of the test), and then until has_happened().
        Fails with `what` if EXTRA_ROUNDS further rounds do not bring the event."""
        end = time.monotonic() + (self.seconds if seconds is None else seconds)
        number = 0
        while time.monotonic() < end:
            yield number
            number += 1
        last = number + EXTRA_ROUNDS
        while not has_happened():
            expect(number < last, f"not in {number} rounds: {what}")
            yield number
            number += 1

    def note(self, text):
        """Adds a result to the line that the test prints."""
        self.notes.append(text)

    # ---- checks ----------------------------------------------------------------------------------
    def channels(self):
        return sorted({tuple(record["channel"]) for record in self.history.records})

    def read_all(self, cluster, nodes=None):
        """Reads every channel page by page, from each replica locally and once linearizably through any
        node."""
        client = self.client(cluster, "final")
        holders = {slot: cluster.holders(slot) for slot in range(cluster.slot_count)}
        for channel in self.channels():
            for node in nodes or holders[slot_of(channel[1], cluster.slot_count)]:
                self.read_whole(client, node, channel, "local")
            self.read_whole(client, self.random.choice(nodes or cluster.nodes), channel, "linearizable")
        client.close()

    @staticmethod
    def read_whole(client, node, channel, consistency):
        start, record = 1, None
        while record is None or record.get("more"):
            record = answered(client.read, node, channel, start, None, limit=1000, consistency=consistency)
            start = max([start] + [m[0] for m in record["messages"]] + [end for _, end in record["deleted"]]) + 1
        answered(client.figures, node, channel, consistency)

    def finish(self, cluster, stop="mixed", settle=PATIENCE):
        """The last step of nearly every test: stops the loads, waits until the nodes are equal, reads
        everything, stops the nodes, and checks their dumps and the whole history. Returns the dumps."""
        for load in self.loads:
            load.stop()
        cluster.settle(settle)
        self.read_all(cluster)
        self.refuse_alarms(cluster)
        counted = counters.read(cluster, now())
        dumps = self.stop_and_dump(cluster, stop)
        self.judge(dumps, counted)
        return dumps

    def refuse_alarms(self, cluster):
        """Fails if an alarm is active that the test did not cause. Allowed are the test's ALARMS, and
        those of a slow machine. Alarms that clear by themselves get time for it."""
        provoked = (*SLOW_ALARMS, *getattr(self.test, "ALARMS", ()))

        def are_clear():
            left = [
                f"node {node.id}: {alarm['kind']}: {alarm['detail']}"
                for node in cluster.nodes
                for alarm in node.alarms()
                if alarm["kind"] not in provoked
            ]
            expect(not left, "unexpected alarms: " + "; ".join(left))
            return True

        wait_until(are_clear, PATIENCE, "no alarm", pause=0.5, ignore=Failure)

    def stop_and_dump(self, cluster, stop="mixed"):
        """Stops all nodes and returns dumps of the slots that they hold."""
        states = {
            node.id: {slot: (cluster.slot(node, slot) or {}).get("replica_state") for slot in range(cluster.slot_count)}
            for node in cluster.nodes
        }
        for node in cluster.nodes:
            if stop == "kill" or (stop == "mixed" and self.random.random() < 0.5):
                node.kill()
            else:
                code = node.stop()
                expect(code == 0, f"node {node.id} exited with {code} after SIGTERM")
        return [self.dump_held(node, states[node.id]) for node in cluster.nodes]

    @staticmethod
    def dump_held(node, states):
        """Dumps a node without the slots that it does not hold, and checks that slots it has given up are
        empty."""
        whole = dump(node)
        for slot in (s for s, state in states.items() if state == "left"):
            expect(
                not any(whole.rows.get(slot, {}).values()),
                f"node {node.id} no longer holds slot {slot}, but still has rows of it",
            )
        return whole.only({slot for slot, state in states.items() if state not in ABSENT})

    def forgive_read_errors(self, ops=("read",)):
        """Removes reads with status 500 from the history and returns their number. On a damaged disk this
        status is correct. ops can also name deletes: they begin with a read, and have no effect if it fails."""
        records = self.history.records
        self.history.records = [r for r in records if r["op"] not in ops or r["status"] != 500]
        return len(records) - len(self.history.records)

    def judge(self, dumps, counted=None):
        findings = checkers.check(self.history.records, dumps, self.collected, counted)
        self.note(self.summary(dumps))
        self.refuse(findings)

    @staticmethod
    def refuse(findings):
        """Fails if there are findings."""
        if findings:
            texts = [str(finding) for finding in findings]
            more = len(texts) - FINDINGS_SHOWN
            raise Failure(
                f"{len(texts)} findings\n  "
                + "\n  ".join(texts[:FINDINGS_SHOWN])
                + (f"\n  and {more} more" if more > 0 else "")
            )

    def summary(self, dumps):
        counts = self.history.counts()
        done = {op: counts.get(op + " done", 0) for op in ("append", "delete", "read")}
        rest = sum(n for key, n in counts.items() if key.endswith("refused")), sum(
            n for key, n in counts.items() if key.endswith("unknown")
        )
        messages = max((sum(s["messages"] for s in d.slots.values()) for d in dumps), default=0)
        return (
            f"{done['append']} sends, {done['delete']} deletes, {done['read']} reads, "
            f"{rest[0]} refused, {rest[1]} unknown; {messages} messages remain"
        )

    # ---- end -------------------------------------------------------------------------------------
    def close(self, keep_in=None):
        """Stops everything. keep_in: folder for the history, logs and configuration of a failed test."""
        for load in self.loads:
            load.stopping.set()
        for cluster in self.clusters:
            cluster.close()
        for step in reversed(self.undo):
            step()
        self.history.close()
        if keep_in:
            os.makedirs(keep_in, exist_ok=True)
            for folder, _, files in os.walk(self.directory):
                for name in files:
                    if name in ("history.jsonl", "log", "lethe.yaml") and "/data" not in folder:
                        inside = os.path.relpath(os.path.join(folder, name), self.directory)
                        shutil.copy(os.path.join(folder, name), os.path.join(keep_in, inside.replace("/", "-")))
        shutil.rmtree(self.directory, ignore_errors=True)

    def tails(self, lines):
        return "\n".join(cluster.tails(lines) for cluster in self.clusters)
