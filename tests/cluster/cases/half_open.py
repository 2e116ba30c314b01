# SPDX-License-Identifier: Apache-2.0
"""Connections that exist only on one side. The cable of a node is pulled, its kernel closes all connections
to other nodes, and the cable is connected again. The other nodes learn this from resets, or never, as
behind a firewall that drops resets. This is repeated on all nodes while one of them catches up. The
catch-up must succeed, and no dead connection may remain."""

from tests.lib.behind import SNAP, Behind
from tests.lib.context import PATIENCE, elapse, expect, wait_until
from tests.lib.netns import NO_RESETS, Network

TITLE = "half-open connections while a node catches up"
CI_SECONDS = 0
SECONDS = 90
RATE = "8mbit"  # slow enough that a full copy is interrupted several times
UNPLUGGED_MAX_S = 3  # shorter than the silence after which a node closes a connection
LINKS_MAX = 8  # of a node: connections to and from two others, for packets and for catch-ups
BREAKS = 3


def forget_links(context, cluster, net, is_told):
    """Returns how many connections were left half-open."""
    node = context.random.choice(cluster.nodes)
    others = cluster.others(node)
    for other in others:
        net.fault(node.id, other.id, None if is_told else NO_RESETS)
    net.unplug(node.id)
    elapse(context.random.uniform(0, UNPLUGGED_MAX_S))
    net.forget(node.id)
    left = sum(len(net.half_open(other.id)) for other in others)
    net.plug(node.id)
    return left


def expect_whole_links(cluster, net):
    """Half-open connections are soon closed, and no node has more connections than it needs."""
    wait_until(
        lambda: not any(net.half_open(node.id) for node in cluster.nodes),
        PATIENCE,
        "half-open connections are closed",
        pause=0.3,
    )
    for node in cluster.nodes:
        count = len(net.connections(node.id))
        expect(count <= LINKS_MAX, f"node {node.id} has {count} connections to two others")


def one_round(context, cluster, net, behind, full):
    """Returns the number of half-open connections and the seconds until node 3 was up to date."""
    behind.leave().miss(full=full)
    load = context.load(cluster, senders=1, deleters=3, rate=60)
    net.limit(behind.third.id, RATE)
    behind.third.start().wait_ready(60)
    left = 0
    for number in range(BREAKS):
        elapse(context.random.uniform(0.5, 2))
        left += forget_links(context, cluster, net, is_told=number % 2 == 0)
    spent = behind.wait_whole(90)
    expect_whole_links(cluster, net)
    net.heal()
    for node in cluster.nodes:
        wait_until(
            lambda n=node: behind.client.append(n, (2, "links"))["status"] == 201,
            PATIENCE,
            f"node {node.id} accepts sends",
        )
    load.stop()
    return left, spent


def run(context):
    cluster = context.cluster(3, slot_count=2, settings={"cluster": SNAP})
    net = Network(context, cluster)
    cluster.start()
    behind = Behind(context, cluster).fill()
    left, slowest, rounds = 0, 0.0, 0
    for _ in context.repeat(lambda: left > rounds, "more than one connection per round is half-open"):
        more, spent = one_round(context, cluster, net, behind, full=rounds % 2 == 0)
        left, slowest, rounds = left + more, max(slowest, spent), rounds + 1
        cluster.settle()
    context.note(f"{rounds} rounds, {left} half-open connections, up to date after at most {slowest:.1f} s")
    context.finish(cluster)
