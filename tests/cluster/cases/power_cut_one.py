# SPDX-License-Identifier: Apache-2.0
"""The power of one node, or of two at the same time, is cut under load. Synced data is there after the restart. A node
that had lost promised data would have to report it and stay out of service."""

from tests.lib import faults
from tests.lib.context import elapse, expect

TITLE = "power cut of one node, and of two at once"
CI_SECONDS = 0
SECONDS = 500
SECONDS_A_ROUND = 5.0  # 50 power cuts of one node, and 50 of two, in SECONDS
SETTINGS = {"storage": {"memory_bytes": "8MiB", "soft_free_bytes": "1MiB"}}


def start_again(nodes, text):
    """All nodes serve again. If one refuses to start because of lost data, the test fails."""
    for node in nodes:
        node.start()
    for node in nodes:
        try:
            node.wait_ready()
        except Exception as problem:
            expect(node.is_running(), f"{text}: refused to start: {problem}\n{node.log_tail(12)}")
            raise


def run(context):
    cluster = context.cluster(3, settings=SETTINGS)
    disks = {n.id: faults.PowerDisk(context, n.data_dir) for n in cluster.nodes}
    cluster.start()
    context.load(cluster, senders=2, deleters=3, retriers=1, rate=250)
    rounds = context.rounds or max(2, int(context.seconds / SECONDS_A_ROUND))
    for i in range(rounds):
        context.traffic(context.random.uniform(0.5, 2.5))
        nodes = context.random.sample(cluster.nodes, 1 + i % 2)
        faults.power_cut(nodes, disks)
        elapse(context.random.uniform(0, 1.5))
        start_again(nodes, f"round {i + 1}")
    context.note(f"{rounds} power cuts, every second one of two nodes")
    context.forgive_read_errors(("read", "delete"))  # in progress while the power was cut
    context.finish(cluster)
