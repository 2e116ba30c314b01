# SPDX-License-Identifier: Apache-2.0
"""A node that missed deletes returns over bad links, while the others accept sends and deletes: over links
with 1 Mbit/s, over links that lose packets, and over one that loses nearly everything until it is
repaired. The node catches up by a delta or by full copies, queues stay bounded, and a slot keeps its
leader until the node has it."""
import time

from tests.lib.behind import SNAP, Behind
from tests.lib.context import elapse, expect, seconds_until
from tests.lib.netns import Network, loss

from .partitions import terms

TITLE = "a node catches up over slow and lossy links"
CI_SECONDS = 0
SECONDS = 180
QUEUED_MAX_BYTES = 4 << 20  # two catch-ups with four chunks each, and the entries that Raft sends ahead
ARRIVES_S = 180  # 7 MB take a minute at 1 Mbit/s
HOPELESS_S = 12
LOST_LEADERSHIP = "this node no longer leads the slot"
MISSED_BATCHES = 12  # besides the deletes, to get a delta of several chunks


def slow(net, _third):
    for i in net.spaces:
        net.limit(i, "1mbit")


def lossy(share):
    def lose(net, third):
        for other in (i for i in net.spaces if i != third):
            net.split([third], [other], loss(share))

    return lose


class Return:
    """One return of the node, with checks during the catch-up."""

    def __init__(self, cluster, behind):
        self.cluster, self.behind = cluster, behind
        self.queued = 0

    def is_complete(self):
        self.queued = max(self.queued, *(self.cluster.metric(node, "peer_queued_bytes") for node in self.cluster.nodes))
        expect(self.queued < QUEUED_MAX_BYTES, f"{self.queued:.0f} bytes are queued for peers")
        # A leader with a slow link can be degraded. It may hand a slot over, but not in the middle of a catch-up.
        for node in self.behind.staying:
            expect(LOST_LEADERSHIP not in node.log_text(), f"node {node.id} has lost a slot during a catch-up")
        # Log entries that the node needs after its copy is complete must be kept.
        self.cluster.admin("/v1/admin/log:compact", {}, among=self.behind.staying)
        return self.behind.is_caught_up()


def come_back(context, cluster, net, behind, how, full):
    """Returns how long the catch-up took and the largest queue for a peer."""
    behind.leave()
    for number in range(MISSED_BATCHES):
        behind.batch(behind.channels[number % len(behind.channels)], 200)
    behind.miss(full=full)
    way, terms_before = Return(cluster, behind), terms(cluster)
    how(net, behind.third.id)
    load = context.load(cluster, senders=1, deleters=2, rate=25)
    behind.third.start().wait_ready(60)
    if how is HOPELESS:
        end = time.monotonic() + HOPELESS_S
        while time.monotonic() < end:
            way.is_complete()
            elapse(0.5)
        net.heal()
    spent = seconds_until(way.is_complete, ARRIVES_S, f"node {behind.third.id} is up to date", pause=0.5)
    load.stop()
    net.heal()

    # Only the sender of a copy keeps the entries that follow it. A later leader may have to add a delta.
    modes, has_new_leader = behind.modes(), terms(cluster) != terms_before
    allowed = [{"full"}, {"full", "delta"}] if has_new_leader else [{"full"}]
    expect(set(modes) in (allowed if full else [{"delta"}]), f"it caught up by {modes}")
    return spent, way.queued


HOPELESS = lossy(0.3)
WAYS = [(slow, True), (HOPELESS, True), (slow, False), (lossy(0.1), True), (lossy(0.01), False)]


def run(context):
    cluster = context.cluster(3, slot_count=2, settings={"cluster": SNAP})
    net = Network(context, cluster)
    cluster.start()
    behind = Behind(context, cluster).fill()
    begun, figures = time.monotonic(), []
    for how, full in WAYS:
        figures.append(come_back(context, cluster, net, behind, how, full))
        cluster.settle()
        if time.monotonic() - begun > context.seconds:
            break
    context.note(
        "up to date after " + ", ".join(f"{spent:.0f}" for spent, _ in figures) + " s, at most "
        f"{max(queued for _, queued in figures) / 1024:.0f} KiB queued for a peer"
    )
    context.finish(cluster)
