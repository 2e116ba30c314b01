# SPDX-License-Identifier: Apache-2.0
"""While one slot has no majority, erasures begin and a block is lifted in the other slots only."""
import secrets

from tests.lib import PATIENCE, equal, wait_until
from tests.lib.rescue import served

TITLE = "an erasure that some slot has missed can be cancelled, and a block that some slot lacks is no success"
CI_SECONDS = 10
SECONDS = 10


def request(user, **more):
    return {"from_uid": user, "block": True, "salt": secrets.token_hex(16), **more}


def run(context):
    cluster = context.cluster(5, slot_count=2, settings={"http": {"request_timeout": "2s"}}).start()
    cluster.settle()
    first = cluster.holders(0)
    node, lost = first[0], [one for one in cluster.holders(1) if one not in first]
    equal(len(lost), 2, "the replicas of slot 1 that slot 0 does not have")

    def erase(body, query="wait=5s"):
        return served(node, "POST", f"/v1/erasures?{query}", body)

    def count():
        return served(node, "POST", "/v1/messages:count", {"all": True})["message_count"]

    def failed_jobs():
        jobs = served(node, "GET", "/v1/jobs?state=failed")["jobs"]
        return len(jobs) == len(halves) and jobs

    messages = [{"payload": "x", "from_uid": user} for user in ("ann", "bob")]
    for number in range(8):
        served(node, "POST", f"/v1/channels/2/room-{number}/messages:batch", {"messages": messages})
    closed, halves = request("cat"), [request("ann"), request("bob", own_prefix="bob/")]
    wait_until(lambda: erase(closed)["state"] == "closed", PATIENCE, "the erasure is closed")

    for one in lost:
        one.kill()
    cluster.leader(0, among=first)
    wait_until(lambda: not cluster.slot(node, 1, local=False)["leader"], PATIENCE, "slot 1 has no leader")
    for body in halves:
        node.ask("POST", "/v1/erasures", body, expect=504)
    node.ask("DELETE", "/v1/blocks/cat", expect=504)
    cluster.start(lost).settle()

    for job in wait_until(failed_jobs, PATIENCE, "the jobs have failed"):
        equal(served(node, "POST", f"/v1/jobs/{job['id']}:cancel", {})["state"], "cancelled")
    left = count()
    equal([erase(body, "resume=true")["state"] for body in halves], ["cancelled"] * 2)
    equal(count(), left, "the messages that the cancelled erasures have left")

    again = erase(closed)
    equal((again["state"], again["blocked"]), ("outdated", False))
