# SPDX-License-Identifier: Apache-2.0
"""Three nodes are restored in parts, and copy their slots slowly. Meanwhile the status counts only the copies that
exist. If the node of a part is down, the errors name it."""
import os
import shutil

from tests.lib.context import PATIENCE, expect, wait_until
from tests.lib.history import slot_of
from tests.lib.programs import LETHECTL
from tests.lib.programs import run as run_program
from tests.lib.rescue import back_up, lethed, served

TITLE = "the status and the errors while a restore is copied"
CI_SECONDS = 1
SECONDS = 1
SLOTS = 3
ROOMS = {slot_of(f"room-{i}", SLOTS): f"/v1/channels/2/room-{i}/messages" for i in range(99)}


def ctl(node, *words):
    return run_program([LETHECTL, *words, "--server", node.address], 4 * PATIENCE)[1]


def learners(node):
    slots = served(node, "GET", "/v1/slots")["slots"]
    return [replica for slot in slots for replica in slot["replicas"] if replica["role"] == "learner"]


def counts_only_the_parts(cluster):
    first = cluster.nodes[0]
    wait_until(lambda: any(replica["state"] == "full" for replica in learners(first)), PATIENCE, "a copy begins")
    expect(all(replica["lag_count"] is None for replica in learners(first)), "an empty replica has a lag")
    for node in cluster.nodes:
        status = served(node, "GET", "/v1/cluster")
        expect(status["copies"] == {"up_count": 1, "wanted_count": 3}, f"planned copies count: {status}")
        expect([peer["slot_count"] for peer in status["nodes"]] == [1, 1, 1], f"planned slots count: {status}")
    placed = served(first, "GET", "/v1/admin/placement")["nodes"]
    expect([(one["old_slot_count"], one["new_slot_count"]) for one in placed] == [(1, 3)] * 3, placed)
    text = ctl(first, "placement", "show")
    expect("3 slots to move" in text and "only 1 up" in text, text)


def names_the_node_that_is_down(cluster):
    first, second, third = cluster.nodes
    second.kill()
    for node in first, third:
        for request in ("GET", ROOMS[1]), ("POST", ROOMS[1], {"payload": "x"}):
            wait_until(
                lambda node=node, request=request: node.ask(*request).json["detail"].endswith("that are down: 2"),
                PATIENCE,
                "the error names the node that has the slot",
            )


def run(context):
    cluster = context.cluster(3, slot_count=SLOTS, settings={"cluster": {"catchup_bytes_per_second": "4KiB"}})
    first = cluster.nodes[0]
    cluster.start()
    for path in ROOMS.values():
        for _ in range(4):
            served(first, "POST", path, {"payload": os.urandom(200_000).hex()})
    full = back_up(context, cluster.nodes)
    for node in cluster.nodes:
        node.kill()
        shutil.rmtree(node.data_dir)
        lethed("restore", "--from", full, "--part", f"{node.id}/3", "--data-dir", node.data_dir, "--yes", code=0)

    cluster.start()
    counts_only_the_parts(cluster)
    names_the_node_that_is_down(cluster)
