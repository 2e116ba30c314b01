# SPDX-License-Identifier: Apache-2.0
"""A node loses its store five times, and replaces itself each time. The sixth time within an hour it waits."""
import shutil

from tests.lib import NO_REPLY
from tests.lib.context import PATIENCE, wait_until
from tests.lib.names import name_nodes, wait_id

TITLE = "a node that loses its store again and again"
CI_SECONDS = 1
SECONDS = 1
ALARMS = ("node_replaced",)


def lose_store(node):
    node.kill()
    shutil.rmtree(node.data_dir)
    return node.start()


def run(context):
    cluster = context.cluster(3)
    first, _, _ = name_nodes(cluster, "a", "b", "c")
    cluster.start()
    for new_id in range(4, 9):
        wait_id(lose_store(first), new_id)
    lose_store(first)
    wait_until(
        lambda: b"that happened too often" in first.get("/readyz")[2],
        PATIENCE,
        "/readyz says why the node waits",
        ignore=NO_REPLY,
    )
