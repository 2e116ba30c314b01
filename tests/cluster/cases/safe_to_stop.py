# SPDX-License-Identifier: Apache-2.0
"""Node 3 receives a slow copy of the only slot. Node 2 does not lead it, but knows that it must not stop.
Node 3 is not ready, and the others are."""
import json
import os

from tests.lib.context import PATIENCE, wait_until
from tests.lib.rescue import served

TITLE = "a follower is not safe to stop while another one receives a copy"
CI_SECONDS = SECONDS = 5
PROBE = "/readyz?exclude=leaders"


def is_copied(cluster, leader):
    """Asks for the copy until it runs: a new leader knows nothing of the request."""
    replicas = (cluster.slot(leader, 0, local=False) or {}).get("replicas", [])
    if any(replica["state"] == "full" for replica in replicas):
        return True
    cluster.transfer(0, leader)
    leader.ask("POST", "/v1/admin/slots/0:full-sync", {"node": 3})
    return False


def run(context):
    cluster = context.cluster(3, slot_count=1, settings={"cluster": {"catchup_bytes_per_second": "64KiB"}}).start()
    first, second, third = cluster.nodes
    wait_until(lambda: second.get("/readyz?maintenance=1")[0] == 200, 60, "node 2 can stop")
    third.stop()
    cluster.transfer(0, cluster.node(1))
    for _ in range(20):
        body = json.dumps({"payload": os.urandom(200000).hex()})
        wait_until(
            lambda text=body: first.get(
                "/v1/channels/2/c/messages", method="POST", body=text, headers={"Content-Type": "application/json"}
            )[0]
            == 201,
            60,
            "a send succeeds",
        )
    third.start().wait_ready(60, "/livez")
    wait_until(lambda: is_copied(cluster, first), PATIENCE, "node 3 receives a copy", pause=0.2)
    context.note(served(second, "GET", "/readyz?maintenance=1", status=412)["detail"])
    wait_until(
        lambda: b"not known to be up to date in 1 of 1 slots" in third.get(PROBE)[2],
        PATIENCE,
        "node 3 says why it is not ready",
    )
    for node in (first, second):
        node.wait_ready(path=PROBE)
