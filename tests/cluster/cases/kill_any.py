# SPDX-License-Identifier: Apache-2.0
"""kill -9 of any or all nodes, every 1 to 5 seconds, under load."""
import time

from tests.lib.context import PATIENCE, elapse, expect

TITLE = "some or all of three nodes are killed every 1 to 5 s"
CI_SECONDS = 15
SECONDS = 300
BALANCES = True


def sends(context):
    return context.history.counts().get("append done", 0)


def run(context):
    cluster = context.cluster(3).start()
    context.load(cluster, senders=2, deleters=4, rate=300)
    context.load(cluster, retriers=2, clearers=1, rate=80, channels=4)
    end, kills = time.monotonic() + context.seconds, 0
    while time.monotonic() < end or sends(context) <= context.seconds * 5:  # a slow machine needs longer
        expect(time.monotonic() < end + PATIENCE, f"only {sends(context)} sends succeeded")
        context.traffic(context.random.uniform(1, 5))
        for node in context.random.sample(cluster.nodes, context.random.choice([1, 1, 1, 2, 3])):
            node.kill()
            kills += 1
        elapse(context.random.uniform(0, 2.5))
        for node in cluster.nodes:
            if not node.is_running():
                node.start()
    for node in cluster.nodes:
        node.wait_ready()
    context.note(f"{kills} kills")
    context.finish(cluster)
