# SPDX-License-Identifier: Apache-2.0
"""The link from a follower to the leader stalls while it carries requests. Their clients give up, and set other values
at the leader. When the link recovers, the newer values stay, and so does a newer message."""
import json
import socket

from tests.lib import PATIENCE, elapse, equal, stays

TITLE = "requests that a stalled link delivers late replace and delete nothing"
CI_SECONDS = 12
SECONDS = 12
LIMIT, NO_LIMIT = "/v1/channels/2/room/retention", "/v1/channels/2/free/retention"
RULE, HOLD = "/v1/retention/rule", "/v1/admin/holds/court"
COURT = {"channel_prefix": "court", "reason": "lawsuit"}
LATE = (
    ("PUT", LIMIT, {"max_age": "7d"}),
    ("PUT", NO_LIMIT, {"max_age": "7d"}),
    ("PUT", RULE, {"channel_type": 3, "max_age": "7d"}),
    ("DELETE", HOLD + "?reason=over", None),
    ("POST", "/v1/messages:delete", {"channel_id": "room"}),
)


def begin(node, method, path, body):
    client = socket.create_connection(("127.0.0.1", node.port), PATIENCE)
    text = "" if body is None else json.dumps(body)
    headers = f"Host: localhost\r\nContent-Type: application/json\r\nContent-Length: {len(text)}"
    client.sendall(f"{method} {path} HTTP/1.1\r\n{headers}\r\n\r\n{text}".encode())
    return client


def run(context):
    cluster = context.cluster(3, slot_count=1, proxied=True).start()
    leader = cluster.leader(0)
    follower = cluster.node_after(leader)
    follower.insist("PUT", HOLD, COURT, expect=200)

    # The first four requests read through the link before they write. So their reads pass, and their commands stall.
    cluster.proxy.fault(follower.id, leader.id, delay=1)
    clients = [begin(follower, *request) for request in LATE[:-1]]
    elapse(0.5)
    cluster.proxy.fault(follower.id, leader.id, delay=PATIENCE)
    clients.append(begin(follower, *LATE[-1]))
    elapse(3)
    for client in clients:
        client.close()

    leader.insist("PUT", LIMIT, {"max_age": "90d"}, expect=200)
    leader.insist("DELETE", NO_LIMIT, expect=200)
    leader.insist("PUT", RULE, {"channel_type": 3, "max_age": "90d"}, expect=200)
    leader.insist("PUT", HOLD, COURT, expect=200)
    leader.insist("POST", "/v1/channels/2/room/messages", {"payload": "newer", "client_msg_no": "1"})
    cluster.proxy.heal()

    def are_kept():
        def read(path):
            return follower.insist("GET", path, expect=200).json

        equal([read(LIMIT)["max_age"], read(NO_LIMIT)["max_age"]], ["90d", None], "the limits")
        equal([rule["max_age"] for rule in read("/v1/retention")["rules"]], ["90d"], "the rules")
        equal([hold["name"] for hold in read("/v1/admin/holds")["holds"]], ["court"], "the holds")
        equal(read("/v1/channels/2/room")["message_count"], 1, "the messages")
        return True

    stays(are_kept, 3, "the newer requests stay in force")
