# SPDX-License-Identifier: Apache-2.0
"""A hold lasts two years. The erasure that it has stopped stays listed, also after a restore from a differential
backup, and until a month after the lift. Other jobs and the delete log expire as usual."""
from tests.lib import PATIENCE, equal, wait_until
from tests.lib.preload import Preload
from tests.lib.request import wait_job
from tests.lib.rescue import back_up, back_up_since, restore, served

TITLE = "a job that a hold has stopped stays listed for as long as the hold lasts"
CI_SECONDS = 15
SECONDS = 15
SLOTS, DAY = 4, 86400
HOLD = "/v1/admin/holds/case"


def erase(node, user):
    job = served(node, "POST", "/v1/messages:delete", {"from_uid": user, "erase": True, "reason": "for-" + user})
    return wait_job(node, "/v1/jobs/" + job["id"])


def held_jobs(node):
    jobs = served(node, "GET", "/v1/jobs?state=held")["jobs"]
    return [(job["id"], job["state"], job["reason"], job["held_message_count"]) for job in jobs]


def pass_days(node, clock, days):
    """Returns when all slots have removed what is older than these days. A job marks that time in each slot."""
    marker = "/v1/jobs/" + erase(node, "nobody")["id"]
    served(node, "GET", marker + "/certificate?wait=45s")
    clock.clocks.step(days * DAY)

    def is_collected():
        done = served(node, "POST", "/v1/admin/delete-log:collect", {})["items"]
        return all(one["floor_before"] == one["floor_after"] for one in done) and node.get(marker)[0] == 404

    wait_until(is_collected, PATIENCE, "the old jobs are removed", 0.2)


def run(context):
    node = context.single(slot_count=SLOTS)[1]
    clock = Preload(node)
    node.start(clock.wrapper).wait_ready()

    # Slot 0, from which most lists come, has no held channel, so it forgets the job.
    names = [f"c{i}" for i in range(16)]
    for name in names:
        node.ask("POST", f"/v1/channels/2/{name}/messages", {"payload": "x", "from_uid": "ann"}, expect=201)
    kept = next(name for name in names if served(node, "GET", f"/v1/channels/2/{name}")["slot"] != 0)
    hold = served(node, "PUT", HOLD, {"channel_id": kept, "reason": "lawsuit"})
    job = erase(node, "ann")["id"]
    stopped = [(job, "held", "for-*", 1)]
    full = back_up(context, [node])

    for days in 31, 365, 365:
        pass_days(node, clock, days)
        equal(held_jobs(node), stopped)
    equal(served(node, "GET", "/v1/deletes?include_automatic=true")["deletes"], [])
    equal(served(node, "GET", "/v1/admin/holds")["holds"], [hold])
    equal(served(node, "GET", "/v1/jobs?state=open")["jobs"], [])
    equal(served(node, "GET", "/v1/jobs/" + job)["progress"], 1)
    served(node, "GET", f"/v1/jobs/{job}/certificate", status=423)

    copy = restore(context, "restored", [full, back_up_since(context, [node], full)], SLOTS)
    equal(held_jobs(copy.start().wait_ready()), stopped, "after a restore")
    copy.stop()

    served(node, "DELETE", HOLD + "?reason=settled")
    pass_days(node, clock, 31)
    equal(held_jobs(node), stopped, "a month after the lift")
    equal(erase(node, "ann")["message_count"], 1)
    pass_days(node, clock, 31)
    equal(held_jobs(node), [])
    node.stop()
