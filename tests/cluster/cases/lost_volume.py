# SPDX-License-Identifier: Apache-2.0
"""Nodes with names and one list of members. They have TLS with one shared certificate. The leader of slot 0 loses its
data directory under load, and replaces itself. The old directory returns, and is refused. Then it is emptied."""
import os
import shutil

from tests.lib.context import PATIENCE, expect, wait_until
from tests.lib.members import ask, wait_done
from tests.lib.names import name_nodes, wait_id
from tests.lib.rescue import served

from .access import make_certs

TITLE = "a node that lost its volume replaces itself"
CI_SECONDS = 1
SECONDS = 1
ALARMS = ("node_replaced",)


def replace(cluster, node, new_id):
    wait_id(node.start(), new_id)
    wait_done(cluster.nodes)
    node.wait_ready()
    nodes = {item["name"]: item["id"] for item in served(node, "GET", "/v1/cluster")["nodes"]}
    expect(nodes == {one.settings["node"]["name"]: one.id for one in cluster.nodes}, f"the nodes are {nodes}")
    alarms = node.alarms()
    expect("node_replaced" in [alarm["kind"] for alarm in alarms], f"the alarms are {alarms}")


def run(context):
    cluster = context.cluster(3)
    first, second, third = name_nodes(cluster, "a", "b", "c")
    certs = os.path.join(context.directory, "certs")
    make_certs(certs, "test", "a+b+c")
    for node in cluster.nodes:
        node.settings["cluster"]["tls"] = {
            "authority": f"{certs}/ca.crt",
            "certificate": f"{certs}/node-a.crt",
            "key": f"{certs}/node-a.key",
        }
        node.write_config()
    cluster.start([third, first, second])
    client = context.client(cluster)
    client.must_append(second, (2, "kept"))
    load = context.load(cluster, senders=2, deleters=3, rate=50, nodes=[second, third])

    cluster.lead(0, first)
    first.kill()
    old = first.data_dir + "-old"
    shutil.move(first.data_dir, old)
    client.must_append(second, (2, "erased"))
    erased = client.must_delete(second, (2, "erased"), {"start_seq": 1, "end_seq": 1, "erase": True})["delete_id"]
    replace(cluster, first, 4)

    def certificate():
        status, document = ask(second, "GET", f"/v1/deletes/{erased}/certificate")
        return document if status == 200 else None

    expect(
        wait_until(certificate, PATIENCE, "the delete has a certificate")["remains"]["removed_nodes"] == [1],
        "the certificate does not list the old data directory",
    )

    first.kill()
    shutil.rmtree(first.data_dir)
    shutil.move(old, first.data_dir)
    first.start()
    wait_until(lambda: "was removed from the cluster" in first.log_text(1), PATIENCE, "the old directory is refused")
    expect(not first.is_ready(), "the old directory serves")
    first.kill()
    shutil.rmtree(first.data_dir)
    replace(cluster, first, 5)

    load.stop()
    first.stop()  # its id is stored
    wait_id(first.start(), 5)
    client.must_delete(first, (2, "kept"), {"keep": 0})
    cluster.settle()
    context.read_all(cluster)
    context.judge(context.stop_and_dump(cluster, "stop"))
