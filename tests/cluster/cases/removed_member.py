# SPDX-License-Identifier: Apache-2.0
"""A node is removed from the cluster while it is down, and returns with its old data, including deleted
messages. No member accepts it, it returns 503, and it does not disturb the leaders. It purges its
files. A new node takes its place."""
import http.client

from tests.lib.context import PATIENCE, expect, stays, wait_until
from tests.lib.members import add, ask, make_joiner, refuse, remove, wait_done

TITLE = "a removed node returns and is refused"
CI_SECONDS = 0
SECONDS = 20


def code_of(node):
    try:
        status, document = ask(node, "GET", "/v1/channels/2/others/messages?consistency=local")
    except (OSError, http.client.HTTPException):
        return None
    return status, document.get("code")


def run(context):
    cluster = context.cluster(3).start()
    client = context.client(cluster)
    load = context.load(cluster, senders=2, deleters=3, rate=150)
    context.traffic(context.seconds / 3)
    third = cluster.node(3)
    third.kill()
    load.nodes = cluster.nodes[:2]
    # A node must not be removed if the cluster needs it for a majority.
    wait_until(
        lambda: ask(cluster.node(1), "DELETE", "/v1/admin/nodes/2?dry_run=1")[0] == 409,
        PATIENCE,
        "node 2 cannot be removed while only two nodes are up",
    )
    remove(cluster, third, cluster.node(1))
    wait_done(cluster.nodes)
    terms = {slot: cluster.slot(cluster.node(1), slot)["term"] for slot in range(cluster.slot_count)}
    third.start()
    wait_until(lambda: code_of(third) == (503, "node_removed"), PATIENCE, "the removed node returns 503 node_removed")
    stays(lambda: third.get("/readyz")[0] == 503, context.seconds / 3, "the removed node is not ready")
    expect(client.append(third, (2, "others"))["status"] == 503, "the removed node accepted a send")
    for slot, term in terms.items():
        expect(cluster.slot(cluster.node(1), slot)["term"] == term, f"slot {slot} had an election")
    wait_until(lambda: "has purged all messages" in third.log_text(), PATIENCE, "the removed node logs its purge")
    third.kill()
    third.start()  # now it knows from its own data that it was removed
    wait_until(lambda: code_of(third) is not None, PATIENCE, "node 3 replies")
    expect(code_of(third) == (503, "node_removed"), "the removed node serves again after another start")
    third.kill()
    unanswered = {"name": "3", "address": "127.0.0.1:1"}
    refuse(cluster.node(1), "POST", "/v1/admin/nodes", unanswered, [409], ["no node answers"])
    add(context, cluster, make_joiner(context, cluster, 4))
    wait_done(cluster.nodes)
    load.nodes = list(cluster.nodes)
    context.traffic(1)
    context.finish(cluster)
