# SPDX-License-Identifier: Apache-2.0
"""Messages 100 to 200 are deleted while node 3 is down. The log keeps the delete, so node 3 catches up by
the log while it serves, and never shows these messages again."""
import json

from tests.lib.client import answered
from tests.lib.context import PATIENCE, expect, seconds_until

TITLE = "messages deleted while a node is down: catches up by the log"
CI_SECONDS = 10
SECONDS = 30
CHANNEL = (2, "first-case")


def run(context):
    cluster = context.cluster(3).start()
    client, third = context.client(cluster), cluster.node(3)
    for i in range(25):
        client.must_batch(cluster.nodes[i % 3], CHANNEL, 10)
    context.load(cluster, senders=2, deleters=3, rate=250)
    context.traffic(1)
    third.kill()
    for node in cluster.others(third):  # both know the new leader, so the delete does not go to the killed one
        client.must_append(node, CHANNEL)
    gone = client.must_delete(cluster.node(2), CHANNEL, {"start_seq": 100, "end_seq": 200})
    expect(gone["deleted_count"] == 101, f"the delete returned {gone}")
    context.traffic(context.seconds / 2)
    third.start().wait_ready()
    mine = answered(client.read, third, CHANNEL, 90, 210, 200, consistency="local", min_index=gone["log_index"])
    shown = [m[0] for m in mine["messages"]]
    expect(not [seq for seq in shown if 100 <= seq <= 200], f"node 3 shows deleted messages: {shown}")
    spent = seconds_until(
        lambda: applied_everywhere(cluster, gone["delete_id"]),
        PATIENCE,
        "the delete is reported as applied on all nodes",
    )
    context.traffic(context.seconds / 4)
    expect("catch-up accepted" not in third.log_text(starts=1), "it did not catch up by the log")
    context.note(f"applied on all nodes {spent:.1f} s after the return")
    context.finish(cluster)


def applied_everywhere(cluster, delete_id):
    _, _, body = cluster.node(1).get(f"/v1/deletes/{delete_id}")
    return json.loads(body).get("applied_everywhere") is True
