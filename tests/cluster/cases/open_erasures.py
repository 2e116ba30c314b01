# SPDX-License-Identifier: Apache-2.0
"""Erasures of each kind are listed for as long as they wait for a node or a consumer, and no longer."""
import json

from tests.lib import LETHECTL, PATIENCE, equal, wait_until
from tests.lib.context import expect
from tests.lib.programs import run as run_program
from tests.lib.rescue import served

TITLE = "the open erasures are listed with what they wait for"
CI_SECONDS = 10
SECONDS = 10
NODE_3 = {"node": 3, "blocked_by": ["node_down"]}


def listed(node, limit=100):
    """Returns {id: erasure} of all pages."""
    found, cursor = [], ""
    while True:
        page = served(node, "GET", f"/v1/erasures?limit={limit}{cursor}")
        expect(len(page["erasures"]) <= limit and "room" not in json.dumps(page), page)
        found += page["erasures"]
        if not page["more"]:
            equal(len({one["id"] for one in found}), len(found), "the number of different erasures")
            return {one["id"]: one for one in found}
        cursor = "&cursor=" + page["next_cursor"]


def wait_for_list(node, wanted):
    """wanted: {id: what it waits for}"""
    wait_until(lambda: {id: one["waits_for"] for id, one in listed(node).items()} == wanted, 2 * PATIENCE, wanted, 0.2)


def run(context):
    cluster = context.cluster(3, slot_count=4).start()
    node = cluster.node(1)
    rooms = [f"/v1/channels/2/room-{number}/messages" for number in range(6)]
    for room in rooms:
        served(node, "POST", room + ":batch", {"messages": [{"payload": "x", "from_uid": u} for u in "abcdef"]})

    closed = served(node, "DELETE", rooms[0] + "/1?erase=true")["delete_id"]
    wait_for_list(node, {})

    cluster.node(3).kill()
    wait_until(
        lambda: all(s["leader"] in (1, 2) for s in served(node, "GET", "/v1/slots")["slots"]), PATIENCE, "leaders"
    )
    singles = [served(node, "DELETE", room + "/2?erase=true")["delete_id"] for room in rooms]
    edit = {"payload": "y", "expected_version": 1, "erase": True}
    singles.append(served(node, "PUT", rooms[1] + "/3", edit)["delete_id"])
    jobs = [served(node, "POST", "/v1/messages:delete", {"from_uid": user, "erase": True})["id"] for user in "de"]
    served(node, "DELETE", rooms[0] + "/3")
    served(node, "POST", "/v1/messages:delete", {"from_uid": "f"})

    wait_for_list(node, dict.fromkeys(singles + jobs, [NODE_3]))
    for limit in 1, 2, 4:
        equal(listed(cluster.node(2), limit).keys(), set(singles + jobs), f"the pages of {limit}")
    equal([listed(node)[id]["message_count"] for id in (singles[0], jobs[0])], [1, len(rooms)])
    lines = run_program([LETHECTL, "erasure", "list", "--server", node.address], 120)[1].splitlines()[1:]
    equal([line.split()[0] for line in lines[-2:]], jobs, "the newest erasures")
    expect(len(lines) == len(singles + jobs) and all("node 3 (it is down)" in line for line in lines), lines)

    records = served(node, "GET", "/v1/deletes?erase=true")["deletes"]
    equal({one["delete_id"] for one in records if one["request_id"] not in jobs}, {closed, *singles})

    # A consumer keeps open only the erasures in its channels.
    served(node, "PUT", "/v1/consumers/search", {"channel_type": 2, "channel_prefix": "room-5"})
    cluster.node(3).start()
    wait_for_list(node, dict.fromkeys([singles[5], *jobs], [{"consumer": "search"}]))
    expect(all(one["purged_everywhere"] and not one["confirmed_everywhere"] for one in listed(node).values()), "steps")
    served(node, "DELETE", "/v1/consumers/search")
    wait_for_list(node, {})
