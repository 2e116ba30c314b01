# SPDX-License-Identifier: Apache-2.0
"""Three nodes become five and then three others, under load with deletes, while nodes are killed. Each slot
keeps three replicas, evenly distributed, and deleted messages do not return. While a slot replaces two of
its three members at once, writes need a majority of the old and of the new members."""
import time

from tests.lib.context import PATIENCE, elapse, expect, wait_until
from tests.lib.members import insist, make_joiner, placement, remove, wait_done
from tests.lib.rows import channel_of

TITLE = "3 -> 5 -> 3 nodes under load, while nodes are killed"
CI_SECONDS = 12
SECONDS = 90
HALF_S = 3  # a leader checks once per second whether it can continue a change


def join_at_once(context, cluster, joiners):
    """Adds two nodes at once and returns the slots that both get."""
    for node in joiners:
        node.start()
    for node in joiners:
        node.wait_ready(path="/livez")
    for node in joiners:
        plan = insist(context, cluster, "POST", "/v1/admin/nodes", {"name": str(node.id), "address": node.peer_address})
    cluster.nodes += joiners
    return [move["slot"] for move in plan["moves"] if {node.id for node in joiners} <= set(move["to_nodes"])]


def new_ones_alone(context, cluster, joiners, slot):
    """Pauses two old members after the new ones have joined a slot and before they vote. No write may
    succeed. Returns whether the pause came at the right moment."""
    client, channel = context.client(cluster, "half", timeout=1), channel_of(slot, cluster.slot_count, "half")

    def has_begun():
        return any(
            f"changing the members of a slot slot={slot} voters=3 learners=0" in node.log_text()
            for node in cluster.nodes
        )

    def leader_of_learners():
        node = cluster.leader(slot)
        replicas = (cluster.slot(node, slot) or {"replicas": []})["replicas"]
        return (sum(replica["role"] == "learner" for replica in replicas) == len(joiners) or has_begun()) and node

    leader = wait_until(leader_of_learners, PATIENCE, f"the new nodes are learners of slot {slot}", pause=0.02)
    old = [node for node in cluster.others(leader) if node not in joiners]
    for node in old:
        node.pause()
    is_in_time, end = not has_begun(), time.monotonic() + HALF_S
    while is_in_time and time.monotonic() < end:
        for node in (leader, *joiners):
            expect(
                client.append(node, channel)["status"] != 201,
                f"node {node.id} accepts a send for slot {slot} without a majority of its old members",
            )
    for node in old:
        node.resume()
    return is_in_time and has_begun()


def kill_one_of_each(context, *groups):
    """Kills one node of each group at the same time."""
    victims = [context.random.choice(nodes) for nodes in groups]
    for node in victims:
        node.kill()
    elapse(context.random.uniform(0.2, 1.5))
    for node in victims:
        node.start()
    for node in victims:
        node.wait_ready()


def expect_even(cluster, count):
    document = wait_until(lambda: placement(cluster.nodes[0]), PATIENCE, "the placement")
    slots = [item["new_slot_count"] for item in document["nodes"]]
    expect(len(slots) == count and max(slots) - min(slots) <= 1, f"slots of the nodes: {slots}")
    expect(sum(slots) == 3 * cluster.slot_count, f"slots of the nodes: {slots}")


def run(context):
    cluster = context.cluster(
        3,
        slot_count=8,
        settings={"cluster": {"raft_log_retention": {"keep_applied_logs": 50, "min_keep_logs": 50, "keep_hours": 0}}},
    ).start()
    load = context.load(cluster, senders=2, deleters=3, retriers=1, rate=150)
    context.traffic(context.seconds / 8)
    joiners = [make_joiner(context, cluster, 4), make_joiner(context, cluster, 5)]
    slots = join_at_once(context, cluster, joiners)
    expect(slots, "no slot replaces two members at once")
    if not new_ones_alone(context, cluster, joiners, slots[0]):
        context.note("two members were paused too late or too early")
    kill_one_of_each(context, cluster.nodes[:3], joiners)
    spent = wait_done(cluster.nodes)
    context.note(f"3 -> 5 ended {spent:.1f} s after the kills")
    expect_even(cluster, 5)
    load.nodes = list(cluster.nodes)
    context.traffic(context.seconds / 8)
    for node in cluster.nodes[:2]:
        load.nodes = [other for other in load.nodes if other is not node]
        remove(cluster, node, cluster.nodes[-1])
        kill_one_of_each(context, cluster.nodes)
        spent = wait_done(cluster.nodes)
        context.note(f"node {node.id} left {spent:.1f} s after a kill")
        wait_until(
            lambda gone=node: gone.get("/readyz")[0] == 503, PATIENCE, f"the removed node {node.id} is not ready"
        )
        node.stop()
    expect_even(cluster, 3)
    context.traffic(context.seconds / 8)
    context.finish(cluster)
