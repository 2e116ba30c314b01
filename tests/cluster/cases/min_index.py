# SPDX-License-Identifier: Apache-2.0
"""Reads with min_index at nodes that lag behind, during deletes. Later reads of a session never return older
data."""
import time

from tests.lib import history as hist
from tests.lib.context import PATIENCE, expect

TITLE = "reads with min_index at nodes that lag behind"
CI_SECONDS = 0
SECONDS = 40
CHANNEL = (2, "laggard")


def run(context):
    cluster = context.cluster(3, proxied=True).start()
    writer = context.client(cluster, "writer")
    sessions = [context.client(cluster, f"session{node.id}") for node in cluster.nodes]
    context.load(cluster, senders=1, deleters=3, rate=150)
    slot = hist.slot_of(CHANNEL[1], cluster.slot_count)
    end, reads, waited = time.monotonic() + context.seconds, 0, 0.0
    while reads <= 20 or time.monotonic() < end:
        expect(time.monotonic() < end + PATIENCE, f"only {reads} reads were answered")
        leader = cluster.leader(slot)
        lagging = context.random.choice(cluster.others(leader))
        cluster.proxy.fault(leader.id, lagging.id, delay=context.random.choice([0.1, 0.3, 0.8]))
        for i in range(20):
            sent = writer.append(leader, CHANNEL)
            if sent["status"] == 201 and i % 4 == 3:
                sent = writer.delete(leader, CHANNEL, {"seqs": [sent["seqs"][0] - 1]}, f"lag/{reads}/{i}")
            if sent["status"] not in (200, 201):
                continue
            session = sessions[lagging.id - 1]
            read = session.read(
                lagging, CHANNEL, consistency="local", min_index=max(sent["log_index"], session.seen.get(slot, 0))
            )
            if read["status"] == 200:
                reads += 1
                waited = max(waited, read["end"] - read["start"])
        cluster.proxy.heal()
    context.note(f"{reads} session reads at lagging nodes, longest wait {waited:.2f} s")
    context.finish(cluster)
