# SPDX-License-Identifier: Apache-2.0
"""Checks the consistency of three nodes under load, started on any of them: all replicas are equal. With one
node down, each slot is reported as not checked, with the node and the reason. When the node is back, all
are equal again."""

from tests.lib import happens, wait_job
from tests.lib.context import PATIENCE, expect, wait_until

TITLE = "consistency checks under load, and with a node down"
CI_SECONDS = 6
SECONDS = 15


def run_check(node):
    """Runs a check and returns its items by slot."""
    job = wait_job(node, node.ask("POST", "/v1/admin/checks", {}, expect=202).headers["Location"])
    expect(job["state"] == "done" and job["progress"] == 1, f"the check exited with {job}")
    return {item["slot"]: item for item in job["items"]}


def check_all(node, down=()):
    """Repeats the check until it has reached all replicas but those on the nodes `down`, because a node may pause.
    Returns the first item of each slot that is complete, or that reports a difference."""
    found, last = {}, {}

    def is_complete():
        last.update(run_check(node))
        for slot, item in last.items():
            reached = [one for one in item["nodes"] if one["result"] != "unchecked"]
            if item["result"] != "unchecked" or len(reached) >= 3 - len(down):
                found.setdefault(slot, item)
        return len(found) == len(last)

    expect(happens(is_complete, PATIENCE, pause=0.5), f"replicas remain unchecked: {last}")
    return found


def run(context):
    cluster = context.cluster(3).start()
    context.load(cluster, senders=2, deleters=2, rate=200)
    context.traffic(context.seconds / 5)
    for node in cluster.nodes:
        items = check_all(node)
        expect(sorted(items) == list(range(cluster.slot_count)), f"slots {sorted(items)}")
        for slot, item in items.items():
            expect(item["result"] == "ok" and len(item["nodes"]) == 3, f"slot {slot}: {item}")
    third = cluster.node(3)
    third.kill()
    for slot in range(cluster.slot_count):
        cluster.leader(slot)
    for slot, item in check_all(cluster.node(1), [third]).items():
        away = [one for one in item["nodes"] if one["node"] == 3]
        expect(
            item["result"] == "unchecked" and away and away[0]["result"] == "unchecked" and away[0]["reason"],
            f"with node 3 down, slot {slot}: {item}",
        )
        expect(
            all(one["result"] == "ok" for one in item["nodes"] if one["node"] != 3),
            f"with node 3 down, slot {slot}: {item}",
        )
    third.start().wait_ready()

    def equal_again():
        return all(item["result"] == "ok" for item in run_check(third).values())

    wait_until(equal_again, 60, "all replicas are equal with node 3 back", pause=0.5)
    checked = sum(cluster.metric(node, "slot_checks_total") for node in cluster.nodes)
    context.note(f"{checked:.0f} checks of slots")
    context.finish(cluster)
