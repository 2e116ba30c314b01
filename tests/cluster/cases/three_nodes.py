# SPDX-License-Identifier: Apache-2.0
"""Three nodes start in any order. All nodes serve, nothing fails without a fault, and replicas and metrics
are equal."""
import json

from tests.lib.checks import retry
from tests.lib.context import PATIENCE, elapse, expect

from .one_node import check_answers, check_metrics

TITLE = "three nodes start in any order, with all kinds of load, without faults"
CI_SECONDS = 8
SECONDS = 60
BALANCES = True


def check_views(cluster):
    """Each node reports all nodes as up and a leader for every slot."""
    for node in cluster.nodes:
        view = json.loads(node.get("/v1/cluster")[2])
        expect(
            view["slot_count"] == view["led_slot_count"] == cluster.slot_count
            and view["under_replicated_slot_count"] == 0,
            f"node {node.id} sees {view}",
        )
        states = {n["id"]: n["state"] for n in view["nodes"]}
        expect(states == {n.id: "up" for n in cluster.nodes}, f"node {node.id} sees {states}")
        expect(
            {n["id"]: n["http_address"] for n in view["nodes"]} == {n.id: f"127.0.0.1:{n.port}" for n in cluster.nodes},
            f"node {node.id} does not know the addresses: {view['nodes']}",
        )
    return True


def run(context):
    cluster = context.cluster(3)
    order = list(cluster.nodes)
    context.random.shuffle(order)
    for node in order:
        node.start()
        elapse(context.random.uniform(0, 0.6))
    for node in order:
        node.wait_ready()
    cluster.settle()
    retry(lambda: check_views(cluster), PATIENCE, "every node sees all others up")
    loads = [
        context.load(cluster, senders=2, deleters=4, rate=300),
        context.load(cluster, retriers=2, clearers=1, rate=80, channels=4),
    ]
    context.traffic(context.seconds)
    check_metrics(context, cluster, loads)
    check_answers(context)
    context.finish(cluster)
