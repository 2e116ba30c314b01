# SPDX-License-Identifier: Apache-2.0
"""The power of all nodes is cut at the same moment. Only synced data remains, which must include everything
that was acknowledged. Logs are compacted under load before: entries may be removed only if their effects
are synced, because no other node could restore them."""
import http.client
import time

from tests.lib import faults
from tests.lib.context import PATIENCE, elapse, expect

from .power_cut_one import SETTINGS

TITLE = "power cut of all nodes at once"
CI_SECONDS = 6
SECONDS = 500
SECONDS_A_ROUND = 5.0  # 100 power cuts in SECONDS
AT_MOST_S = 0.05


def compact_for(context, cluster, seconds):
    """Requests log compactions at any node, which compacts all nodes. Returns how many requests succeeded: on a
    slow machine, it continues until one has."""
    end, taken = time.monotonic() + seconds, 0
    while time.monotonic() < end + (0 if taken else PATIENCE):
        node = context.random.choice(cluster.nodes)
        try:
            status, _, _ = node.get(
                "/v1/admin/log:compact", PATIENCE, "POST", "{}", {"Content-Type": "application/json"}
            )
            taken += status == 200
        except (OSError, http.client.HTTPException):
            pass  # stopped nodes are found when the power is back
        elapse(0.1)
    return taken


def run(context):
    cluster = context.cluster(3, settings=SETTINGS)
    disks = {n.id: faults.PowerDisk(context, n.data_dir) for n in cluster.nodes}
    cluster.start()
    context.load(cluster, senders=4, deleters=2, retriers=1, rate=300)
    rounds, slowest, compacted = context.rounds or max(2, int(context.seconds / SECONDS_A_ROUND)), 0.0, 0
    for _ in range(rounds):
        compacted += compact_for(context, cluster, context.random.uniform(0.5, 2.5))
        ended = [node.id for node in cluster.nodes if not node.is_running()]
        slowest = max(slowest, faults.power_cut(cluster.nodes, disks))
        try:
            cluster.start()
        except Exception:
            for node in cluster.nodes:
                expect(node.is_running(), f"node {node.id} refused to start\n{node.log_tail(12)}")
            raise
        expect(not ended, f"nodes {ended} had stopped before their power was cut")
    expect(compacted > 0, "no compaction succeeded")
    context.note(
        f"{rounds} times, all within {slowest * 1000:.0f} ms"
        + (" (longer than intended: slow machine)" if slowest > AT_MOST_S else "")
        + f"; {compacted} log compactions"
    )
    context.forgive_read_errors(("read", "delete"))  # in progress while the power was cut
    context.finish(cluster)
