# SPDX-License-Identifier: Apache-2.0
"""Network partitions of three nodes: each node isolated in turn, each link cut in one direction, and links
cut in both directions between two nodes that both reach the third. The majority continues, terms do not
keep increasing, and refused writes were not applied."""
import itertools
import time

from tests.lib.context import PATIENCE, elapse, expect, seconds_until
from tests.lib.history import slot_of

TITLE = "partitions of three nodes, also in one direction only"
CI_SECONDS = 30
SECONDS = 180
BALANCES = True
CHANNEL = (2, "partition")


def terms(cluster):
    return {
        slot: max(s["term"] for s in (cluster.slot(n, slot) for n in cluster.nodes) if s)
        for slot in range(cluster.slot_count)
    }


def accept_sends(cluster, client, nodes, text):
    """Every node of the majority accepts a send for every slot. Returns the longest wait."""
    slowest = 0.0
    for node in nodes:
        for slot in range(cluster.slot_count):
            channel = next(
                (2, name)
                for name in map("partition-{}".format, itertools.count())
                if slot_of(name, cluster.slot_count) == slot
            )
            slowest = max(
                slowest,
                seconds_until(
                    lambda n=node, c=channel: client.append(n, c)["status"] == 201,
                    PATIENCE,
                    f"{text}: node {node.id} accepts sends for slot {slot}",
                ),
            )
    return slowest


def alone(context, cluster, client, node):
    rest = cluster.others(node)
    cluster.proxy.split([node.id], [other.id for other in rest])
    slowest = accept_sends(cluster, client, rest, f"node {node.id} alone")
    lonely = context.client(cluster, f"lonely{node.id}")
    read = lonely.read(node, CHANNEL)
    expect(read["status"] == 503, f"isolated, a linearizable read returned {read['status']}")
    sent = lonely.append(node, CHANNEL)
    expect(sent["status"] in (503, 504), f"isolated, a send returned {sent['status']}")
    lonely.close()
    cluster.proxy.heal()
    return slowest


def one_way(cluster, client, a, b, back=False):
    """back: also cuts the link from b to a."""
    before = terms(cluster)
    cluster.proxy.fault(a, b, cut=True)
    if back:
        cluster.proxy.fault(b, a, cut=True)
    elapse(2.5)
    # Requests that a forwards to a leader b, and replies of b to a leader a, are lost. The third node must
    # work.
    third = [node for node in cluster.nodes if node.id not in (a, b)]
    slowest = accept_sends(cluster, client, third, f"cut {a} to {b}")
    cluster.proxy.heal()
    after = terms(cluster)
    worst = max(after[slot] - before[slot] for slot in after)
    expect(worst <= 3, f"cut {a} to {b}: a term increased by {worst}")
    return slowest


def run(context):
    cluster = context.cluster(3, proxied=True).start()
    client = context.client(cluster)
    context.load(cluster, senders=2, deleters=3, rate=150)
    faults = [("alone", node) for node in cluster.nodes]
    faults += [("one way", pair) for pair in itertools.permutations((1, 2, 3), 2)]
    faults += [("both ways", (*pair, True)) for pair in itertools.combinations((1, 2, 3), 2)]
    context.random.shuffle(faults)
    end, slowest, done = time.monotonic() + context.seconds, 0.0, 0
    for kind, what in itertools.cycle(faults):
        if kind == "alone":
            slowest = max(slowest, alone(context, cluster, client, what))
        else:
            slowest = max(slowest, one_way(cluster, client, *what))
        done += 1
        accept_sends(cluster, client, cluster.nodes, "after the partition")
        if done >= len(faults) and time.monotonic() > end:
            break
    context.note(f"{done} cuts, sends accepted again after at most {slowest:.1f} s")
    context.finish(cluster)
