# SPDX-License-Identifier: Apache-2.0
"""Five nodes whose network has many broken links: a bridge between two halves, a ring, a star, incomplete
meshes, and halves of two and three nodes. Nodes that reach a majority accept sends within three election
timeouts. Terms do not keep increasing, although some nodes never hear from the leader."""
import itertools
import time

from tests.lib.context import PATIENCE, elapse, expect, wait_until
from tests.lib.history import slot_of

TITLE = "five nodes with incomplete networks: bridge, ring, star, meshes, halves"
CI_SECONDS = 0
SECONDS = 150
BALANCES = True
CALM_S = 8
TERMS_RISE = 3  # allowed within CALM_S after the first elections; an election storm has one per second
NODES = (1, 2, 3, 4, 5)
PAIRS = [frozenset(pair) for pair in itertools.combinations(NODES, 2)]


def bridge(shuffled):
    """The first node reaches all others. These are two pairs that do not reach each other."""
    hub, a, b, c, d = shuffled
    return [{hub, a, b}, {hub, c, d}]


def ring(shuffled):
    return [{one, shuffled[i - 1]} for i, one in enumerate(shuffled)]


def star(shuffled):
    return [{shuffled[0], other} for other in shuffled[1:]]


def halves(shuffled):
    return [set(shuffled[:3]), set(shuffled[3:])]


def holes(shuffled):
    """All links except three. One node loses two links, each other node one."""
    a, b, c, d, e = shuffled
    gone = [{a, b}, {c, d}, {a, e}]
    return [set(pair) for pair in PAIRS if set(pair) not in gone]


def kept(groups):
    return {pair for pair in PAIRS if any(pair <= group for group in groups)}


def terms(cluster):
    return {
        slot: max((s["term"] for s in (cluster.slot(n, slot) for n in cluster.nodes) if s), default=0)
        for slot in range(cluster.slot_count)
    }


def one_net(cluster, client, shape, shuffled):
    links = kept(shape(shuffled))
    for pair in PAIRS:
        a, b = sorted(pair)
        if pair not in links:
            cluster.proxy.split([a], [b])
    # These nodes reach a majority. One of them can lead each slot, and the leader itself accepts sends.
    wide = [node for node in cluster.nodes if sum(node.id in pair for pair in links) >= 2]
    expect(wide, "a network without a majority")
    begun = time.monotonic()
    for slot in range(cluster.slot_count):
        channel = next(
            (2, name) for name in map("net-{}".format, itertools.count()) if slot_of(name, cluster.slot_count) == slot
        )
        wait_until(
            lambda c=channel: any(client.append(n, c)["status"] == 201 for n in wide),
            PATIENCE,
            f"{shape.__name__} {shuffled}: slot {slot} accepts sends",
        )
    spent = time.monotonic() - begun
    rises = []

    def is_calm():
        before = terms(cluster)
        elapse(CALM_S)
        rises.append(max(term - before[slot] for slot, term in terms(cluster).items()))
        return rises[-1] <= TERMS_RISE

    wait_until(is_calm, PATIENCE, f"{shape.__name__} {shuffled}: the elections end")
    cluster.proxy.heal()
    for node in cluster.nodes:
        wait_until(
            lambda n=node: client.append(n, (2, "healed"))["status"] == 201,
            PATIENCE,
            f"after {shape.__name__}: node {node.id} accepts sends",
        )
    return spent, rises[-1]


def run(context):
    cluster = context.cluster(5, slot_count=4, proxied=True, settings={"cluster": {"replica_count": 5}}).start()
    client = context.client(cluster, timeout=2)
    context.load(cluster, senders=2, deleters=3, rate=120)
    shapes = [bridge, ring, star, halves, holes]
    context.random.shuffle(shapes)
    slowest, calmest, done = 0.0, 0, 0
    for number in context.repeat(lambda: done >= len(shapes), "each shape of network is tried"):
        shape = shapes[number % len(shapes)]
        spent, rise = one_net(cluster, client, shape, context.random.sample(NODES, 5))
        slowest, calmest, done = max(slowest, spent), max(calmest, rise), done + 1
    context.note(
        f"{done} networks, sends accepted again after at most {slowest:.1f} s, terms increased by at most {calmest}"
    )
    context.finish(cluster)
