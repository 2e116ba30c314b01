# SPDX-License-Identifier: Apache-2.0
"""A job erases a user and forgets her direct channel while node 3 is down. Afterwards no data file of any node has the
name of the channel, a retry stores nothing, and no seq is used again. The same holds after a restore from a backup
that is older than the job.

The name is random, so compressed blocks of a table have its middle unchanged."""
import os

from tests.lib import Failure
from tests.lib.context import expect, wait_until
from tests.lib.rescue import back_up, back_up_since, restore

TITLE = "a channel is forgotten while a node is down: no file has its name, also after a restore"
CI_SECONDS = 15
SECONDS = 15
SECRET = os.urandom(12).hex()
DIRECT, ROOM = f"/v1/channels/1/ann@{SECRET}", "/v1/channels/2/room"


def ask(node, method, path, body=None):
    """Sends a request until it succeeds. Returns the reply."""

    def done():
        reply = node.ask(method, path, body)
        expect(reply.status in (200, 201, 202), reply)
        return reply

    return wait_until(done, 60, f"{method} {path} succeeds", pause=0.2, ignore=Failure).json


def send(node, channel, user, number):
    return ask(node, "POST", channel + "/messages", {"payload": "x", "from_uid": user, "client_msg_no": str(number)})


def files_with_name(node):
    found = []
    for folder, _, names in os.walk(node.data_dir):
        for name in names:
            try:
                with open(os.path.join(folder, name), "rb") as file:
                    found += [name] * (SECRET.encode() in file.read())
            except FileNotFoundError:
                found.append(name)  # its rows may have moved to a file that was not listed
    return found


def check_forgotten(nodes):
    for node in nodes:
        wait_until(
            lambda node=node: not files_with_name(node), 90, f"no file of node {node.id} has the name", pause=0.5
        )
    room = ask(nodes[-1], "GET", ROOM + "/messages")
    expect([one["from_uid"] for one in room["messages"]] == ["bob"], f"the room: {room}")
    retry = send(nodes[-1], DIRECT, "ann", 2)
    expect(retry["duplicate"] and retry["is_deleted"], f"a retry: {retry}")
    page = ask(nodes[-1], "GET", DIRECT + "/messages")
    expect(not page["messages"] and page["last_seq"] == 0, f"the forgotten channel: {page}")
    seq = send(nodes[-1], DIRECT, "ann", 9)["message_seq"]
    expect(seq > 4, f"seq {seq} is used again")


def run(context):
    cluster = context.cluster(3).start()
    first, _, third = cluster.nodes
    for number, user in enumerate(["bob", "ann", "ann", "ann"], 1):
        send(first, DIRECT, user, number)
    for user in ("ann", "bob"):
        send(first, ROOM, user, 1)
    cluster.settle()
    backup = back_up(context, cluster.nodes)
    third.stop()
    expect(files_with_name(third), "the search does not find the name")
    delete = ask(first, "POST", DIRECT + "/deletes", {"seqs": [1]})["delete_id"]
    job = ask(first, "POST", "/v1/messages:delete", {"from_uid": "ann", "forget_channels": True, "erase": True})["id"]
    wait_until(lambda: not files_with_name(first), 90, "node 1 purges the name without node 3", pause=0.5)
    third.start().wait_ready(60)
    wait_until(lambda: ask(third, "GET", f"/v1/jobs/{job}")["state"] == "done", 90, "the job ends")
    for path in (f"/v1/deletes/{delete}/certificate", f"/v1/jobs/{job}/certificate"):
        expect(SECRET not in str(ask(first, "GET", path)), f"{path} has the name")
    differential = back_up_since(context, cluster.nodes, backup)
    with open(differential, "rb") as file:
        expect(SECRET.encode() not in file.read(), "the differential backup has the name")
    check_forgotten(cluster.nodes)
    for node in cluster.nodes:
        node.stop()
    check_forgotten([restore(context, "restored", [backup, differential], cluster.slot_count).start().wait_ready(60)])
