# SPDX-License-Identifier: Apache-2.0
"""Leaders are balanced over the nodes after a start, and again after a node was down."""
import json

from tests.lib.context import PATIENCE, expect, seconds_until

TITLE = "leaders are balanced after a start and after an outage"
CI_SECONDS = 0
SECONDS = 10
BALANCES = True
SLOTS = 12


def leaders(node):
    """{node: number of slots that it leads}, as this node reports it."""
    counts = {}
    for slot in json.loads(node.get("/v1/slots")[2])["slots"]:
        counts[slot["leader"]] = counts.get(slot["leader"], 0) + 1
    return counts


def is_even(cluster):
    counts = leaders(cluster.node(1))
    return all(abs(counts.get(node.id, 0) - SLOTS / len(cluster.nodes)) <= 1 for node in cluster.nodes)


def run(context):
    cluster = context.cluster(3, slot_count=SLOTS).start()
    first = seconds_until(lambda: is_even(cluster), PATIENCE, "leaders are balanced after the start")
    context.load(cluster, senders=2, deleters=2, rate=150)
    away = context.random.choice(cluster.nodes[1:])
    away.kill()
    spent = seconds_until(
        lambda: sum(n for i, n in leaders(cluster.node(1)).items() if i not in (0, away.id)) == SLOTS,
        PATIENCE,
        "the others lead all slots",
    )
    context.traffic(context.seconds / 4)
    away.start().wait_ready()
    again = seconds_until(lambda: is_even(cluster), 60, "leaders are balanced after the return")
    expect(cluster.node(1).is_running(), "node 1 has stopped")
    context.note(f"balanced after {first:.1f} s, replaced after {spent:.1f} s, balanced again after {again:.1f} s")
    context.finish(cluster)
