# SPDX-License-Identifier: Apache-2.0
"""A node loses its store five times, and replaces itself each time. The sixth time within an hour it waits. Its backups
survive, in the data directory or in storage.backup_dir. It lists those of its earlier ids, and removes them."""
import os
import shutil

from lib import NO_REPLY
from lib.context import PATIENCE, expect, wait_until
from lib.members import ask, wait_done
from lib.names import name_nodes, wait_id
from lib.rescue import back_up, served

TITLE = "a node that loses its store again and again"
CI_SECONDS = 1
SECONDS = 1
ALARMS = ("node_replaced",)
ROOM = "/v1/channels/2/room/messages"


def lose_store(node):
    node.kill()
    kept = node.data_dir + "-backups"
    os.makedirs(node.data_dir + "/backups", exist_ok=True)
    shutil.move(node.data_dir + "/backups", kept)
    shutil.rmtree(node.data_dir)
    os.mkdir(node.data_dir)
    shutil.move(kept, node.data_dir + "/backups")
    return node.start()


def inherit(cluster, node, other, new_id):
    name = f"before-{new_id}"
    served(other, "POST", ROOM, {"payload": name, "client_msg_no": name, "from_uid": "u"})
    cluster.settle()
    path = back_up(node, name)
    wait_id(lose_store(node), new_id)
    wait_done(cluster.nodes)
    node.wait_ready()
    ask(node, "DELETE", f"/v1/admin/backups/{name}")
    wait_until(lambda: not os.listdir(os.path.dirname(path)), PATIENCE, "the old backup is removed")


def run(context):
    cluster = context.cluster(3)
    first, second, _ = name_nodes(cluster, "a", "b", "c")
    cluster.start()
    inherit(cluster, first, second, 4)
    first.stop()
    first.settings.setdefault("storage", {})["backup_dir"] = os.path.join(context.directory, "shared")
    first.write_config()
    first.start().wait_ready()
    inherit(cluster, first, second, 5)

    for new_id in (6, 7, 8):
        wait_id(lose_store(first), new_id)
    lose_store(first)
    wait_until(lambda: b"that happened too often" in first.get("/readyz")[2], PATIENCE,
               "/readyz says why the node waits", ignore=NO_REPLY)
