# SPDX-License-Identifier: Apache-2.0
"""Messages 100 to 200 are deleted while node 3 is down, and the log entry of the delete is removed before it
returns. Node 3 catches up without a full copy and never shows these messages again."""

from tests.lib.context import PATIENCE, expect, seconds_until, wait_until

TITLE = "messages deleted while a node is down, log compacted: catches up by a delta"
CI_SECONDS = 12
SECONDS = 12
CHANNEL = (2, "second-case")
SNAP = {"raft_log_retention": {"keep_applied_logs": 50, "keep_hours": 0, "min_keep_logs": 50}}


def first_index(cluster, node, slot):
    state = cluster.slot(node, slot)
    return state["first_index"] if state else 0


def fill(client, cluster):
    """Stores much data that does not change. Only then is a delta smaller than a full copy."""
    for number in range(8):
        for i in range(12):
            client.must_batch(cluster.nodes[i % 3], (2, f"bulk-{number}"), 100)
    for i in range(25):
        slot = client.must_batch(cluster.nodes[i % 3], CHANNEL, 10)["slot"]
    return slot


def run(context):
    cluster = context.cluster(3, settings={"cluster": SNAP}).start()
    client, third = context.client(cluster), cluster.node(3)
    slot = fill(client, cluster)
    cluster.settle()
    before = cluster.slot(third, slot)["applied_index"]
    third.kill()
    for node in cluster.others(third):  # both know the new leader, so the delete does not go to the killed one
        client.must_append(node, CHANNEL)
    gone = client.must_delete(cluster.node(2), CHANNEL, {"start_seq": 100, "end_seq": 200})
    expect(gone["deleted_count"] == 101, f"the delete returned {gone}")

    def compacted():
        client.append(cluster.node(1), CHANNEL)
        return min(first_index(cluster, n, slot) for n in cluster.nodes[:2]) > max(before, gone["log_index"])

    wait_until(compacted, 60, "the log entry of the delete is removed", pause=0.01)
    context.load(cluster, senders=2, deleters=2, rate=100)
    context.traffic(context.seconds / 8)
    third.start().wait_ready()
    reads = []

    def reads_there():  # refused while it catches up
        reads.append(client.read(third, CHANNEL, 90, 210, 200, consistency="local", min_index=gone["log_index"]))
        return reads[-1]["status"] == 200

    spent = seconds_until(reads_there, PATIENCE, "node 3 serves reads at the index of the delete")
    mine = reads[-1]
    shown = [m[0] for m in mine["messages"]]
    expect(not [seq for seq in shown if 100 <= seq <= 200], f"node 3 shows deleted messages: {shown}")
    context.traffic(context.seconds / 4)
    full = cluster.metric(third, "replica_full_sync_total")
    expect(full == 0, f"{full:.0f} full copies were made")
    text = "".join(node.log_text() for node in cluster.nodes)
    expect("mode=delta" in text, "no catch-up by a delta")
    context.note(
        f"node 3 served reads {spent:.1f} s after it was ready, {text.count('catch-up started')} catch-ups started"
    )
    context.finish(cluster)
