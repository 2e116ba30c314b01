# SPDX-License-Identifier: Apache-2.0
"""Nodes 2 and 3 lose power, and node 1 is restored without them. When they return they serve nothing, and say what to
do. Once they are emptied and listed again they join, and the status counts the copies. The cluster knows its last
backup, and a restore of that backup on a spare machine disturbs nothing."""
import json
import os
import shutil

from tests.lib.context import PATIENCE, expect, wait_until
from tests.lib.programs import LETHECTL
from tests.lib.programs import run as run_program
from tests.lib.rescue import back_up, lethed, restore, served

TITLE = "old nodes return after a restore; copies and the last backup in the status"
CI_SECONDS = 1
SECONDS = 1
ROOM = "/v1/channels/2/room/messages"


def ctl(node, *words):
    code, out, err = run_program([LETHECTL, *words, "--server", node.address], 120, may_fail=True)
    return code, out + err


def status(node):
    return json.loads(run_program([LETHECTL, "status", "-o", "json", "--server", node.address], 120, may_fail=True)[1])


def alarms(node):
    """Returns {kind: detail} of the node's own alarms."""
    own = served(node, "GET", "/v1/cluster")["served_by"]
    return {one["kind"]: one["detail"] for one in served(node, "GET", "/v1/alarms")["alarms"] if one["node"] == own}


def wait_copies(node, up):
    wait_until(
        lambda: status(node)["copies"] == {"up_count": up, "wanted_count": 3},
        3 * PATIENCE,
        f"{up} of 3 copies",
        pause=0.2,
    )


def expect_stopped(node):
    for method, path, body in (
        ("GET", ROOM, None),
        ("GET", ROOM + "?consistency=local", None),
        ("POST", ROOM, {"payload": "x"}),
        ("GET", "/readyz", None),
    ):
        reply = node.ask(method, path, body, expect=503)
        expect(reply.json["code"] == "cluster_replaced", reply)
    expect("move its data directory aside" in ctl(node, "status")[1], f"node {node.id} does not say what to do")


def old_nodes_return(cluster):
    first, *old = cluster.nodes
    for node in old:
        node.start().wait_ready(path="/livez")
    for node in old:
        wait_until(lambda node=node: "cluster_replaced" in alarms(node), PATIENCE, "an old node stops", pause=0.1)
        expect_stopped(node)
    code, text = ctl(old[0], "alarm", "clear", "2-cluster_replaced")
    expect(code != 0 and "still exists" in text, text)
    served(first, "POST", ROOM, {"payload": "new", "client_msg_no": "2"})


def empty(node):
    node.kill()
    shutil.rmtree(node.data_dir)
    node.start()


def list_members(node, members):
    node.kill()
    node.settings["cluster"]["members"] = members
    node.write_config()
    node.start().wait_ready()


def last_backup_is_known(context, cluster):
    first, second, _ = cluster.nodes
    expect("backup    never" in ctl(second, "status")[1], "the restored cluster counts a backup of the old one")
    expect(ctl(first, "backup", "--file", "/dev/full")[0] != 0, "a backup to a full disk succeeds")
    expect("backup record" in ctl(first, "backup", "--file", "/dev/null")[1], "a backup to a device counts as saved")
    expect(
        ctl(first, "backup", "record", os.path.join(context.directory, "before"))[0] == 1, "an old backup is recorded"
    )
    first.ask("POST", "/v1/admin/backup:confirm", {"cluster_id": "0123456789abcdef"}, expect=409)
    expect(status(first)["last_backup"] is None, "a backup counts that has failed, or is of another cluster")
    expect(status(first)["last_full_backup"] is None, "the restored cluster counts a full backup of the old one")
    path = back_up(context, [first])
    ended_at = status(first)["last_full_backup"]["ended_at"]
    expect(ctl(first, "backup", "record", path)[0] == 0, "a backup cannot be recorded again")
    expect(status(first)["last_full_backup"]["ended_at"] == ended_at, "recording a backup again makes it newer")
    for node in cluster.nodes:
        wait_until(
            lambda node=node: cluster.metric(node, "last_backup_timestamp_seconds")
            == cluster.metric(node, "last_full_backup_timestamp_seconds")
            == ended_at // 1000,
            PATIENCE,
            "each node knows the backup",
        )
    expect(" ago, at " in ctl(second, "status")[1], "the status lacks the age of the backup")
    return path


def spare_disturbs_nothing(context, cluster, path):
    """The spare node has the name of node 1, and the other nodes in its configuration, so it waits."""
    spare = restore(context, "spare", [path], cluster.slot_count)
    spare.settings["cluster"]["members"] += cluster.node(1).settings["cluster"]["members"][1:]
    spare.write_config()
    spare.start().wait_ready(path="/livez")
    wait_until(lambda: b"is in a cluster" in spare.get("/readyz")[2], PATIENCE, "the spare node waits", pause=0.1)
    for node in cluster.nodes:
        served(node, "POST", ROOM, {"payload": "x", "client_msg_no": "3"})
        expect("cluster_replaced" not in alarms(node), "a spare node has stopped the cluster")


def run(context):
    cluster = context.cluster(3).start()
    first, second, third = cluster.nodes
    served(first, "POST", ROOM, {"payload": "secret", "client_msg_no": "1"})
    back_up(context, [first], "before")
    cluster.settle()
    for node in (second, third, first):
        node.kill()
    aside = os.path.join(context.directory, "aside")
    os.rename(first.data_dir, aside)
    lethed("restore", "--from", aside, "--data-dir", first.data_dir, "--yes", code=0)
    members = first.settings["cluster"]["members"]
    list_members(first, members[:1])
    old_nodes_return(cluster)

    empty(second)
    list_members(first, members)
    wait_until(lambda: "1 of 3 copies" in alarms(first).get("missing_nodes", ""), PATIENCE, "copies are missed")
    expect(not status(first)["healthy"], "one of three copies is healthy")
    expect_stopped(third)
    empty(third)
    wait_copies(second, 3)
    wait_until(lambda: status(third)["healthy"], PATIENCE, "the cluster is healthy", pause=0.2)
    spare_disturbs_nothing(context, cluster, last_backup_is_known(context, cluster))
