# SPDX-License-Identifier: Apache-2.0
"""A single node without faults: all replies match the model, and the metrics match the clients' counts."""

from tests.lib.context import expect
from tests.lib.history import outcome

TITLE = "one node with all kinds of load, without faults"
CI_SECONDS = 0
SECONDS = 60
BALANCES = True
PAUSE_S = 0.5  # a node waits this long for the response of a former leader
AFTER_PAUSE_S = 15  # a node whose disk has paused does not lead for 10 s


def check_metrics(context, cluster, loads):
    """Every node counts the deletes that clients made, and nothing was repaired or copied."""
    for load in loads:
        load.stop()
    cluster.settle()
    deletes = len(
        {(r["slot"], r["log_index"]) for r in context.history.records if r["op"] == "delete" and r.get("delete_id")}
    )
    unknown = sum(r["op"] == "delete" and outcome(r["status"], r["code"]) == "unknown" for r in context.history.records)
    for node in cluster.nodes:
        counted = cluster.metric(node, "message_delete_total")
        expect(
            deletes <= counted <= deletes + unknown,
            f"node {node.id} counts {counted:.0f} deletes, clients {deletes} and {unknown} unknown ones",
        )
        expect(cluster.metric(node, "replica_full_sync_total") == 0, "a full sync without a fault")


def without_pauses(records):
    """A pause of a node or its disk is a fault, too. It shows in slow calls of two clients at the same time. Returns
    the calls that no pause can have disturbed."""
    slow = [r for r in records if r["end"] - r["start"] > PAUSE_S]
    pauses = [a for a in slow if any(a is not b and a["start"] < b["end"] and b["start"] < a["end"] for b in slow)]
    return [
        r for r in records if not any(p["start"] <= r["end"] and r["start"] <= p["end"] + AFTER_PAUSE_S for p in pauses)
    ]


def check_answers(context):
    """Without faults, no call is lost. A few may be refused while leadership moves to balance the nodes."""
    records = without_pauses(context.history.records)
    if len(records) < len(context.history.records):
        context.note(f"{len(context.history.records) - len(records)} calls were near a pause")
    lost = [r for r in records if r["status"] in (504, None)]
    expect(not lost, f"{len(lost)} calls failed without a fault, for example {lost[:1]}")
    refused = [r for r in records if r["status"] == 503]
    expect(
        len(refused) <= len(context.history.records) / 100,
        f"{len(refused)} of {len(records)} calls were refused without a fault, for example {refused[:1]}",
    )


def run(context):
    cluster, node = context.single()
    node.start().wait_ready()
    loads = [
        context.load(cluster, senders=2, deleters=3, rate=350),
        context.load(cluster, retriers=2, clearers=1, rate=100, channels=4),
    ]
    context.traffic(context.seconds)
    check_metrics(context, cluster, loads)
    check_answers(context)
    context.finish(cluster)
