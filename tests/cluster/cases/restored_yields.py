# SPDX-License-Identifier: Apache-2.0
"""A backup is restored on node 3 while nodes 1 and 2 serve. Node 3 exits at each start, also if it was cut off at
first. In a drill it gets a message before it meets the others, and then stops with its data. The others serve
throughout. The test does what the texts advise, with the commands that they name."""
import os
import re
import time

from tests.lib.context import PATIENCE, expect, wait_until
from tests.lib.programs import LETHECTL
from tests.lib.programs import run as run_program
from tests.lib.rescue import back_up, lethed, served

TITLE = "a restored node yields to a living cluster: at its start, after a partition, and after a drill"
CI_SECONDS = 1
SECONDS = 1
ROOM = "/v1/channels/2/room/messages"
LIVING_SECONDS = 10  # LIVING_MS in src/node/members/restored.c


def ctl(node, *words):
    code, out, err = run_program([LETHECTL, *words, "--server", node.address], 120, may_fail=True)
    return code, out + err


def send(node, text):
    served(node, "POST", ROOM, {"payload": text, "client_msg_no": text})


def texts(node):
    return [message["payload"] for message in served(node, "GET", ROOM + "?after_seq=0")["messages"]]


def own_alarms(node):
    own = served(node, "GET", "/v1/cluster")["served_by"]
    return {one["kind"]: one["detail"] for one in served(node, "GET", "/v1/alarms")["alarms"] if one["node"] == own}


def expect_undisturbed(others, *allowed):
    for node in others:
        expect("erased" not in texts(node), f"node {node.id} serves a deleted message")
        kinds = set(own_alarms(node)) & {"cluster_replaced", "old_nodes", "other_cluster"}
        expect(kinds <= set(allowed), f"node {node.id} has the alarms {kinds}")


def expect_exit(node):
    expect(node.wait_end() == 2, "the restored node exits with another code")
    log = node.log_text(1)
    expect("start this node empty" in log and "stop all other nodes" in log, f"the ways on are missing:\n{log}")


def exits_at_each_start(third, others):
    for _ in range(3):
        expect_exit(third.start())
        expect("lethed: serving" not in third.log_text(1), "the service manager was told that the node serves")
        expect_undisturbed(others)


def exits_after_a_partition(cluster, third, others):
    cluster.cut_off(third)
    third.start().wait_ready()
    cluster.proxy.heal()
    expect_exit(third)
    expect_undisturbed(others)


def stops_after_a_drill(cluster, third, others):
    cluster.cut_off(third)
    third.start().wait_ready()
    send(third, "drill")
    time.sleep(LIVING_SECONDS + 2)  # a lower bound: no interface shows that the others count as living
    cluster.proxy.heal()

    wait_until(lambda: "cluster_replaced" in own_alarms(third), PATIENCE, "the restored node stops", pause=0.1)
    expect(third.ask("GET", ROOM, expect=503).json["code"] == "cluster_replaced", "the restored node serves")
    wait_until(lambda: "old_nodes" in own_alarms(others[0]), PATIENCE, "the cluster reports it", pause=0.1)
    expect_undisturbed(others, "old_nodes")
    expect(set(own_alarms(third)) & {"old_nodes", "missing_nodes"} == set(), "it advises against the living nodes")


def can_be_chosen(cluster, third):
    """The command of the alarm works on the stopped node, but only when the other cluster is gone."""
    words = re.search(r"'lethectl (alarm clear \S+)'", ctl(third, "alarm", "list")[1])[1].split()
    code, text = ctl(third, *words)
    expect(code != 0 and "still exists" in text, text)

    cluster.cut_off(third)
    wait_until(lambda: ctl(third, *words)[0] == 0, PATIENCE, "the alarm is cleared", pause=0.5)
    expect("drill" in texts(third.wait_ready()), "the node has lost its message")
    cluster.proxy.heal()
    wait_until(lambda: "cluster_replaced" in own_alarms(third), PATIENCE, "the node stops again", pause=0.1)


def can_be_saved(context, third):
    """A spare node reads the directory, without any option of the cluster."""
    third.stop()
    aside = os.path.join(context.directory, "aside")
    os.rename(third.data_dir, aside)

    spare = context.extra_node("spare")
    spare.arguments = ["--data-dir", spare.data_dir, "--http-listen", spare.address]
    lethed("restore", "--from", aside, "--data-dir", spare.data_dir, "--yes", code=0)
    expect("drill" in texts(spare.start().wait_ready()), "the saved directory lacks the message")
    spare.stop()
    expect(spare.start(extra=["--cluster-name", "other"]).wait_end() == 1, "a wrong 'cluster.name' is ignored")


def run(context):
    cluster = context.cluster(3, proxied=True).start()
    first, _, third = cluster.nodes
    others = cluster.others(third)
    send(first, "erased")
    backup = back_up(context, [first])
    served(first, "DELETE", ROOM + "/1")
    send(first, "kept")
    third.kill()
    os.rename(third.data_dir, os.path.join(context.directory, "lost"))
    lethed("restore", "--from", backup, "--data-dir", third.data_dir, "--yes", code=0, text="needs no restore")

    exits_at_each_start(third, others)
    exits_after_a_partition(cluster, third, others)
    stops_after_a_drill(cluster, third, others)
    can_be_chosen(cluster, third)
    can_be_saved(context, third)

    third.start()
    wait_until(lambda: third.is_ready("/readyz"), 3 * PATIENCE, "the empty node has joined", pause=0.2)
    expect(texts(third) == ["kept"], f"node 3 has {texts(third)}")
    wait_until(lambda: "old_nodes" not in own_alarms(first), PATIENCE, "the alarm ends", pause=0.2)
