# SPDX-License-Identifier: Apache-2.0
"""The kernel drops or rejects packets of a leader: on all its links in both directions or in one, only on
connections that others open to it, or with resets. In each case it steps down and starts no
elections, the others continue, and afterwards the cluster recovers."""
import time

from tests.lib.context import PATIENCE, elapse, expect, wait_until
from tests.lib.netns import DROP, RESET, Network

from .partitions import accept_sends, terms

TITLE = "leaders isolated by dropped or rejected packets, also in one direction only"
CI_SECONDS = 0
SECONDS = 120
HOLD_S = 4
TERMS_RISE = 3


def alone(net, node, rest):
    net.split([node], rest, DROP)


def unheard(net, node, rest):
    for other in rest:
        net.fault(node, other, DROP)


def deaf(net, node, rest):
    for other in rest:
        net.fault(other, node, DROP)


def uncalled(net, node, rest):
    """The others receive its heartbeats, but it receives no replies."""
    for other in rest:
        net.calls_of(other, node, DROP)


def reset(net, node, rest):
    net.split([node], rest, RESET)


WAYS = [alone, unheard, deaf, uncalled, reset]


def own_views(cluster, node):
    states = [cluster.slot(node, slot) for slot in range(cluster.slot_count)]
    expect(None not in states, f"node {node.id} does not reply")
    return states


def slow_disks(cluster):
    """How often a node has given up its slots because the machine was slow. Each time costs a term."""
    return sum(node.log_text().count("the disk is slow") for node in cluster.nodes)


def one_cut(context, cluster, client, net, way):
    """Returns how long it took until the others accepted sends again."""
    before, slow = terms(cluster), slow_disks(cluster)
    leader = cluster.leader(context.random.randrange(cluster.slot_count))
    rest = cluster.others(leader)
    title = f"node {leader.id} {way.__name__}"
    way(net, leader.id, [node.id for node in rest])
    spent = accept_sends(cluster, client, rest, title)
    wait_until(
        lambda: all(state["leader"] != leader.id for state in own_views(cluster, leader)),
        PATIENCE,
        f"{title}: it has stepped down in all slots",
    )
    calm = [state["term"] for state in own_views(cluster, leader)]
    elapse(HOLD_S)
    later = [state["term"] for state in own_views(cluster, leader)]
    # A node whose messages are lost still learns of the others' elections.
    theirs = [max(views) for views in zip(*([state["term"] for state in own_views(cluster, node)] for node in rest))]
    known = [max(pair) for pair in zip(calm, theirs)] if way is unheard else calm
    expect(
        all(term <= most for term, most in zip(later, known)),
        f"{title}: it starts elections that it cannot win: terms {calm} became {later}, others have {theirs}",
    )
    net.heal()
    accept_sends(cluster, client, cluster.nodes, f"{title}, healed")
    after = terms(cluster)
    worst = max(after[slot] - before[slot] for slot in after)
    expect(worst <= TERMS_RISE + slow_disks(cluster) - slow, f"{title}: a term increased by {worst}")
    return spent


def run(context):
    cluster = context.cluster(3)
    net = Network(context, cluster)
    cluster.start()
    client = context.client(cluster)
    context.load(cluster, senders=1, deleters=3, rate=150)
    end, slowest, done = time.monotonic() + context.seconds, 0.0, []
    ways = context.random.sample(WAYS, len(WAYS))
    while time.monotonic() < end:
        way = ways[len(done) % len(ways)]
        slowest = max(slowest, one_cut(context, cluster, client, net, way))
        done.append(way.__name__)
    context.note(f"{', '.join(done[:len(WAYS)])}: {len(done)} cuts, sends accepted again after at most {slowest:.1f} s")
    context.finish(cluster)
