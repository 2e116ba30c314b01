# SPDX-License-Identifier: Apache-2.0
"""Reads fail with EIO while the node sends a copy of its rows, runs a consistency check, or compacts tables.
The node stops and logs the reason. No incomplete copy, check or table is used, the other nodes continue,
and after its return all nodes are equal."""
import http.client
import itertools
import time

from tests.lib import faults, happens
from tests.lib.context import PATIENCE, expect, wait_until

TITLE = "failed disk reads during a copy, a check or a compaction stop the node"
CI_SECONDS = 0
SECONDS = 60
EXIT_FATAL = 70
SETTINGS = {"storage": {"memory_bytes": "8MiB", "soft_free_bytes": "1MiB"}}
CHANNELS, BATCHES, BATCH = 16, 12, 400


def fill(context, cluster):
    client = context.client(cluster, "fill")
    for number, _ in itertools.product(range(CHANNELS), range(BATCHES)):
        wait_until(
            lambda c=(2, f"inside-{number}"): client.batch(cluster.nodes[number % 3], c, BATCH, True)["status"]
            in (200, 201),
            PATIENCE,
            "a batch is stored",
        )
    cluster.settle()


def give(victim, request):
    """Sends a request to a node that may stop before it replies."""
    try:
        request()
    except (OSError, http.client.HTTPException):
        expect(victim.wait_end() == EXIT_FATAL, "it does not reply any more, but has not stopped")


def begin(context, cluster, what):
    """Returns (node whose reads will fail, request that makes it read)."""
    slot = context.random.randrange(cluster.slot_count)
    victim = cluster.leader(slot) if what == "transfer" else context.random.choice(cluster.nodes)
    if what == "transfer":
        to = context.random.choice(cluster.others(victim))
        return victim, lambda: victim.get(
            f"/v1/admin/slots/{slot}:full-sync",
            10,
            "POST",
            f'{{"node": {to.id}}}',
            {"Content-Type": "application/json"},
        )
    path = "/v1/admin/checks" if what == "check" else "/v1/admin/compactions"
    return victim, lambda: victim.get(path, 10, "POST", "{}", {"Content-Type": "application/json"})


def one_round(context, cluster, what):
    """Returns whether a read failed."""
    victim, order = begin(context, cluster, what)
    # All later reads fail too, because RocksDB repeats a failed read-ahead without reporting the error.
    strace = faults.Strace(victim, f"pread64:error=EIO:when={context.random.randint(1, 12)}+")
    context.undo.append(strace.close)
    give(victim, order)
    happens(lambda: not victim.is_running(), 8)
    has_met = strace.injected() > 0
    strace.close()
    if has_met:
        expect(
            victim.wait_end() == EXIT_FATAL,
            f"{what}: node {victim.id} ended with {victim.process.returncode}\n{victim.log_tail(12)}",
        )
        expect(
            any(
                "cannot continue, exiting" in line and "detail=" in line
                for line in victim.log_text(starts=1).splitlines()
            ),
            f"{what}: the log does not say why",
        )
        victim.start()
    for node in cluster.nodes:
        expect(node.is_running(), f"{what}: node {node.id} stopped without a fault\n{node.log_tail(12)}")
        node.wait_ready(60)
    cluster.settle()
    return has_met


def take_faults_as_unknown(context):
    """A write that met the failing disk got status 500. Its outcome is unknown."""
    for record in context.history.records:
        if record["op"] != "read" and record["status"] == 500:
            record["status"] = None


def run(context):
    cluster = context.cluster(3, settings=SETTINGS).start()
    fill(context, cluster)
    load = context.load(cluster, senders=2, deleters=1, rate=60)
    met = {"transfer": 0, "check": 0, "compaction": 0}
    end = time.monotonic() + context.seconds
    for what in itertools.cycle(met):
        met[what] += one_round(context, cluster, what)
        if time.monotonic() > end and all(met.values()):
            break
        expect(time.monotonic() < end + 120, f"no read failed: {met}")
    load.stop()
    context.loads.remove(load)
    context.forgive_read_errors()
    take_faults_as_unknown(context)
    context.note("stopped during: " + ", ".join(f"{count} {what}s" for what, count in met.items()))
    context.finish(cluster)
