# SPDX-License-Identifier: Apache-2.0
"""A drained node has no replica, but its backup from before has the messages. Certificates list that backup, also after
it was downloaded and removed. They do not list it for a slot that the node never had."""
import os

from lib.context import PATIENCE, expect, wait_until
from lib.members import insist, wait_done
from lib.rescue import ask, back_up

TITLE = "certificates list the backups of a drained node, and downloaded ones"
CI_SECONDS = 1
SECONDS = 1


def send(node, number):
    """Returns the path of the channel, or None if it has no leader at the moment."""
    path = f"/v1/channels/2/c{number}"
    return path if node.ask("POST", path + "/messages", {"payload": "x"}).status == 201 else None


def certified(node, delete_id):
    def get():
        reply = node.ask("GET", f"/v1/deletes/{delete_id}/certificate")
        return reply.status == 200 and reply.json
    found = wait_until(get, 90, f"the certificate of {delete_id}", pause=0.2)
    last = max((one["expires_at"] for one in found["backups"]), default=None)
    expect(found.get("backups_expire_at") == last, f"the last date of expiry: {found}")
    return [(one["node"], one["id"]) for one in found["backups"]]


def run(context):
    cluster = context.cluster(2, slot_count=2, settings={"cluster": {"replica_count": 1}}).start()
    stays, leaves = cluster.nodes
    channels = [wait_until(lambda number=i: send(stays, number), PATIENCE, "a message is stored") for i in range(8)]
    moves = [slot for slot in range(2) if leaves in cluster.holders(slot)]
    back_up(leaves, "before")
    expect(leaves.get("/v1/admin/backups/before:download", 60, "POST")[0] == 200, "the download failed")
    insist(context, cluster, "POST", f"/v1/admin/nodes/{leaves.id}:drain", {})
    wait_done(cluster.nodes)
    deletes = {}  # one of each slot
    for path in channels:
        wait_until(lambda at=path: stays.get(at)[0] == 200, PATIENCE, f"{path} has a leader")
        delete_id = ask(stays, "DELETE", path + "?erase=1", expect_status=200)[1]["delete_id"]
        deletes[int(delete_id.split("-")[0]) in moves] = delete_id
    expect(certified(stays, deletes[True]) == [(leaves.id, "before")], "the backup of the drained node is not listed")
    expect(certified(stays, deletes[False]) == [], "a backup without the slot is listed")

    folder = ask(leaves, "GET", "/v1/admin/backups")[1]["backups"][0]["path"]
    ask(leaves, "DELETE", "/v1/admin/backups/before", expect_status=200)
    wait_until(lambda: not os.listdir(os.path.dirname(folder)), PATIENCE, "the files of the backup are deleted")
    leaves.stop()
    expect(stays.get(f"/v1/deletes/{deletes[True]}/certificate", 30)[0] != 200, "a certificate without a member")
    leaves.start()
    expect(certified(stays, deletes[True]) == [(leaves.id, "before")], "the downloaded backup is not listed")
