# SPDX-License-Identifier: Apache-2.0
"""A backup is restored on node 3 while nodes 1 and 2 serve. Node 3 serves nothing, and says why. If it lists no other
node, it stops when they call it. In a drill it gets a message before that, and then stops with its data. The others
serve throughout. The test does what the texts advise, with the commands that they name."""
import os
import re
import time

from tests.lib.context import PATIENCE, elapse, expect, wait_until
from tests.lib.programs import LETHECTL
from tests.lib.programs import run as run_program
from tests.lib.rescue import back_up, lethed, served

TITLE = "a restore on one node of a living cluster: with its list of members, without it, and in a drill"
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


def expect_undisturbed(others):
    for node in others:
        expect("erased" not in texts(node), f"node {node.id} serves a deleted message")
        kinds = set(own_alarms(node)) & {"cluster_replaced", "other_cluster"}
        expect(not kinds, f"node {node.id} has the alarms {kinds}")


def expect_waiting(node, words):
    wait_until(lambda: words in node.ask("GET", "/readyz", expect=503).json["detail"], PATIENCE, words, pause=0.1)
    expect(words in ctl(node, "status")[1], "lethectl status does not say why the node waits")
    for path in (ROOM + "?consistency=local", "/v1/channels?consistency=local"):
        expect(node.get(path)[0] >= 500, f"a restored node that waits serves {path}")


def waits_for_the_others(cluster, third, others):
    cluster.cut_off(third, refuse=True)
    expect_waiting(third.start().wait_ready(path="/livez"), "waits for node 1, 2")
    cluster.proxy.heal()
    expect_waiting(third, "start empty")
    expect_undisturbed(others)


def stops_when_called(third, others):
    third.kill()
    third.start().wait_ready(path="/livez")
    wait_until(lambda: "cluster_replaced" in own_alarms(third), PATIENCE, "the restored node stops", pause=0.1)
    expect_undisturbed(others)


def clear_command(node):
    return re.search(r"'lethectl (alarm clear \S+)'", ctl(node, "alarm", "list")[1])[1].split()


def stops_after_a_drill(cluster, third, others, living_at):
    cluster.cut_off(third)
    wait_until(lambda: ctl(third, *clear_command(third))[0] == 0, PATIENCE, "the alarm is cleared", pause=0.5)
    third.wait_ready()
    send(third, "drill")
    elapse(living_at - time.monotonic())
    cluster.proxy.heal()

    wait_until(lambda: "cluster_replaced" in own_alarms(third), PATIENCE, "the restored node stops", pause=0.1)
    expect(third.ask("GET", ROOM, expect=503).json["code"] == "cluster_replaced", "the restored node serves")
    expect_undisturbed(others)


def can_be_chosen(cluster, third):
    """The command of the alarm works on the stopped node, but only when the other cluster is gone."""
    words = clear_command(third)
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

    living_at = time.monotonic() + LIVING_SECONDS + 5  # a lower bound: no interface shows that a node is living
    members = third.settings["cluster"]["members"]
    waits_for_the_others(cluster, third, others)
    third.settings["cluster"]["members"] = members[2:]
    third.write_config()
    stops_when_called(third, others)
    stops_after_a_drill(cluster, third, others, living_at)
    can_be_chosen(cluster, third)
    can_be_saved(context, third)

    third.settings["cluster"]["members"] = members
    third.write_config()
    third.start()
    wait_until(lambda: third.is_ready("/readyz"), 3 * PATIENCE, "the empty node has joined", pause=0.2)
    expect(texts(third) == ["kept"], f"node 3 has {texts(third)}")
