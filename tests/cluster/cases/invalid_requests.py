# SPDX-License-Identifier: Apache-2.0
"""Invalid admin requests about nodes change nothing, and the error says what to do: ids and addresses in
use, unknown nodes, a second change during the first, a removal that would cost a quorum, and joining
nodes that belong to another cluster or have another slot count."""

from tests.lib.context import PATIENCE, expect, stays, wait_until
from tests.lib.members import add, ask, insist, make_joiner, placement, refuse, wait_done

TITLE = "invalid admin requests about nodes change nothing"
CI_SECONDS = 0
SECONDS = 10
SLOW = {"cluster": {"catchup_bytes_per_second": "64KiB"}}


def foreign(context, cluster, node_id, **own):
    """Creates a node with settings that do not fit this cluster."""
    node = make_joiner(context, cluster, node_id)
    node.settings["cluster"].update(own)
    node.write_config()
    node.start()
    return node


def senseless(cluster):
    first = cluster.nodes[0]
    taken = cluster.nodes[1].settings["cluster"]["listen"]
    one = {"name": "9", "address": "127.0.0.1:1"}
    refuse(first, "POST", "/v1/admin/nodes", dict(one, name="2"), (409,), ["node 2 is a member already"])
    refuse(first, "POST", "/v1/admin/nodes", dict(one, address=taken), (409,), ["address"])
    refuse(first, "POST", "/v1/admin/nodes", dict(one, name=""), (400, 422), [])
    refuse(first, "POST", "/v1/admin/nodes", dict(one, name="a.b"), (400, 422), [])
    refuse(first, "POST", "/v1/admin/nodes", dict(one, address="nowhere"), (400, 422), ["address"])
    refuse(first, "POST", "/v1/admin/nodes", dict(one, replaces=9), (400, 422), [])
    refuse(first, "POST", "/v1/admin/nodes", dict(one, replaces=8), (404, 409, 422), ["8"])
    refuse(first, "DELETE", "/v1/admin/nodes/8", None, (404,), ["no node 8"])
    refuse(first, "POST", "/v1/admin/nodes/8:drain", {}, (404,), ["no node 8"])
    refuse(first, "POST", "/v1/admin/nodes/2:undrain", {}, (409,), ["node 2"])


def without_quorum(cluster):
    """With node 3 down, neither of the others can be removed."""
    third = cluster.node(3)
    third.kill()
    wait_until(
        lambda: ask(cluster.nodes[0], "DELETE", "/v1/admin/nodes/2?dry_run=1")[0] == 409,
        PATIENCE,
        "node 1 knows that node 3 is down",
    )
    refuse(cluster.nodes[0], "DELETE", "/v1/admin/nodes/2", None, (409,), ["replicas up"])
    third.start().wait_ready()


def run(context):
    cluster = context.cluster(3, settings=SLOW).start()
    client = context.client(cluster)
    context.load(cluster, senders=1, deleters=2, rate=80)
    for i in range(60):  # enough data for a change to take a while at 64 KiB/s
        client.batch(cluster.nodes[i % 3], (2, f"bulk-{i % 8}"), 60, True)
    wait_until(lambda: (placement(cluster.nodes[0]) or {}).get("revision"), PATIENCE, "the table is written")
    begun = placement(cluster.nodes[0])
    senseless(cluster)
    without_quorum(cluster)
    others = [
        foreign(context, cluster, 7, id="another"),
        foreign(context, cluster, 8, slot_count=cluster.slot_count * 2),
    ]
    stays(lambda: not any(node.is_ready() for node in others), context.seconds / 3, "no foreign node is ready")
    for node in others:
        wait_until(lambda n=node: not n.is_running() or "refuse" in n.log_text(1), PATIENCE, "it logs the refusal")
        node.kill()
    wait_until(lambda: placement(cluster.nodes[0]) is not None, PATIENCE, "the placement is available")
    now = placement(cluster.nodes[0])
    expect(
        (now["revision"], now["nodes"]) == (begun["revision"], begun["nodes"]), f"something was changed: {begun} {now}"
    )
    add(context, cluster, make_joiner(context, cluster, 4))
    refuse(cluster.nodes[0], "DELETE", "/v1/admin/nodes/2", None, (409,), ["in progress"])
    refuse(cluster.nodes[0], "POST", "/v1/admin/nodes/2:drain", {}, (409,), ["in progress"])
    wait_done(cluster.nodes)
    insist(context, cluster, "DELETE", "/v1/admin/nodes/4")
    leaver = cluster.nodes.pop()
    wait_done(cluster.nodes)
    leaver.kill()
    refuse(
        cluster.nodes[0],
        "POST",
        "/v1/admin/nodes",
        {"name": "4", "address": "127.0.0.1:1"},
        (409,),
        ["no node answers"],
    )
    context.finish(cluster)
