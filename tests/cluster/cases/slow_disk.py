# SPDX-License-Identifier: Apache-2.0
"""Syncs take 300 ms: writes wait, reads do not, and nothing is lost. When a disk hangs permanently, the
process exits, so that a supervisor can react."""
import http.client
import time

from tests.lib import faults, happens
from tests.lib.context import elapse, expect

TITLE = "a single node with a slow disk, then with a disk that hangs"
CI_SECONDS = 0
SECONDS = 30
ABORT_AFTER_S = 30


def percentile(values, share):
    return sorted(values)[min(len(values) - 1, int(len(values) * share))]


def answers(node):
    try:
        return node.get("/livez", timeout=3)[0] == 200
    except (OSError, http.client.HTTPException):
        return False


def run(context):
    cluster, node = context.single()
    node.start().wait_ready()
    context.load(cluster, senders=4, deleters=4, rate=200)
    context.traffic(1)
    slow = faults.Strace(node, "fdatasync,fsync:delay_enter=300000")
    context.undo.append(slow.close)
    begun = len(context.history.records)
    elapse(context.seconds)
    slow.close()
    records = context.history.records[begun:]
    writes = [r["end"] - r["start"] for r in records if r["op"] != "read" and r["status"]]
    reads = [
        r["end"] - r["start"]
        for r in records
        if r["op"] == "read"
        and r["status"] == 200
        and r["args"]["consistency"] == "local"
        and r["args"]["min_index"] is None
    ]
    expect(writes and reads, "no call was answered while the disk was slow")
    context.note(f"p99 of writes {percentile(writes, .99):.2f} s, of local reads {percentile(reads, .99):.2f} s")
    expect(percentile(writes, 0.99) < 3, "writes wait longer than a few syncs")
    expect(percentile(reads, 0.99) < 1, "local reads wait for the disk")

    hang = faults.Strace(node, "fdatasync,fsync:delay_enter=60000000")
    context.undo.append(hang.close)
    begun = time.monotonic()
    # strace delays the exit of the process. A node that has stopped no longer replies.
    happens(lambda: not answers(node), ABORT_AFTER_S + 25, pause=0.5)
    spent, is_over = time.monotonic() - begun, not answers(node)
    hang.close()
    expect(is_over, f"a node whose disk hangs still runs after {spent:.0f} s")
    expect(node.wait_end() == 70, f"exited with {node.process.returncode}")
    context.note(f"exited {spent:.0f} s after the disk began to hang")
    node.start().wait_ready()
    context.finish(cluster)
