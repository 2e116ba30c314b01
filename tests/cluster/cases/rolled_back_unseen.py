# SPDX-License-Identifier: Apache-2.0
"""A node returns with an empty or old data directory after the other nodes were restarted too. They must
have stored what they knew about it: if the node could vote, an entry that it had acknowledged could be
lost."""
import shutil

from tests.lib.context import PATIENCE, wait_until
from tests.lib.dump import dump

from .rolled_back import stays_out

TITLE = "empty or old data directory is refused after the others were restarted"
CI_SECONDS = 0
SECONDS = 10


def restart_others(cluster):
    for other in cluster.nodes[:2]:
        other.stop()
        other.start()
    for other in cluster.nodes[:2]:
        other.wait_ready()


def run(context):
    cluster = context.cluster(3, settings={"cluster": {"auto_replace": "false"}}).start()
    client, third = context.client(cluster), cluster.node(3)
    load = context.load(cluster, senders=2, deleters=3, rate=200)
    context.traffic(1)
    third.stop()
    old = third.data_dir + "-old"
    shutil.copytree(third.data_dir, old)
    for _ in range(2):
        third.start().wait_ready()
        context.traffic(1)
        third.kill()
    load.nodes = cluster.nodes[:2]
    restart_others(cluster)

    shutil.rmtree(third.data_dir)
    shutil.copytree(old, third.data_dir)
    third.start()
    stays_out(cluster, third, client, context.seconds / 2, "rolled back, the others restarted")
    third.kill()
    restart_others(cluster)

    shutil.rmtree(third.data_dir)
    third.start()
    stays_out(cluster, third, client, context.seconds / 2, "wiped, the others restarted")
    third.kill()
    wait_until(lambda: client.append(cluster.node(2), (2, "end"))["status"] == 201, PATIENCE, "the others still serve")
    load.stop()  # the other two nodes have everything that was acknowledged
    context.judge([dump(node) for node in cluster.nodes[:2] if node.stop() == 0])
