# SPDX-License-Identifier: Apache-2.0
"""The data directory of a single node is copied to the other nodes of a new list of members. A copy does not start
under another name while the list has the old one. Otherwise the copies find each other, and refuse writes."""
import shutil

from tests.lib import NO_REPLY
from tests.lib.context import PATIENCE, expect, wait_until
from tests.lib.names import name_nodes

TITLE = "copies of one data directory are not several clusters"
CI_SECONDS = 1
SECONDS = 1
ALARMS = ("other_cluster",)


def run(context):
    cluster = context.cluster(2)
    first, second = name_nodes(cluster, "a", "b")
    del first.settings["cluster"]["members"][1:]
    first.write_config()
    first.start().wait_ready()
    first.stop()
    shutil.copytree(first.data_dir, second.data_dir, dirs_exist_ok=True)
    expect(second.start().wait_end() == 1 and "belongs to node 'a'" in second.log_text(1), "a copy takes another name")

    for node in name_nodes(cluster, "b", "c"):
        node.start()
    for node in cluster.nodes:
        wait_until(
            lambda node=node: "copies of one data directory" in str(node.alarms()),
            PATIENCE,
            "the alarm names the copy",
            ignore=NO_REPLY,
        )
        status = node.ask("POST", "/v1/channels/2/room/messages", {"payload": "x"}).status
        expect(status == 503, f"a copy answers a send with {status}")
