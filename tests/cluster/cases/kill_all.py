# SPDX-License-Identifier: Apache-2.0
"""All nodes are killed at the same moment under load, several times."""
import time

TITLE = "all three nodes are killed at the same time"
CI_SECONDS = 0
SECONDS = 60
BALANCES = True


def run(context):
    cluster = context.cluster(3).start()
    context.load(cluster, senders=2, deleters=3, retriers=1, clearers=1, rate=300)
    end, rounds, slowest = time.monotonic() + context.seconds, 0, 0.0
    while rounds < 2 or time.monotonic() < end:
        context.traffic(context.random.uniform(0.5, 2.5))
        for node in cluster.nodes:
            node.process.kill()
        for node in cluster.nodes:
            node.wait_end()
        begun = time.monotonic()
        cluster.start()
        slowest = max(slowest, time.monotonic() - begun)
        rounds += 1
    context.note(f"{rounds} times, all ready again after at most {slowest:.1f} s")
    context.finish(cluster)
