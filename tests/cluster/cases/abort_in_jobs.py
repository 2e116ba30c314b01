# SPDX-License-Identifier: Apache-2.0
"""A node aborts at the failpoints that the test failpoints does not reach: while it removes uncommitted
entries from its log, creates its data directory, or deletes slots that were moved away.
The next start completes the work or begins again. Nothing incomplete is used."""
from tests.lib.context import PATIENCE, expect, wait_until
from tests.lib.history import slot_of
from tests.lib.members import add, insist, make_joiner, wait_done

TITLE = "abort while truncating the log, creating the data directory, or removing a slot"
CI_SECONDS = 0
SECONDS = 60
CHANNEL = (2, "alone")
TRUNCATION = ["log.truncate"]
MAKING = ["store.empty", "store.promise_made"]
LEAVING = ["leave.begin", "leave.gone"]
PLACES = TRUNCATION + MAKING + LEAVING
LEFT = ("none", "left")


def ends_there(node, name, timeout):
    """The node was started with this failpoint and aborts there."""
    expect(
        node.wait_end(timeout) == -9 and node.failed_at() == name,
        f"{name}: exited with {node.process.returncode}\n{node.log_tail(12)}",
    )


def overwritten(context, cluster):
    """A send that only reached the log of an isolated leader is removed from it after other nodes have led."""
    client = context.client(cluster, "alone", timeout=2)
    leader = cluster.leader(slot_of(CHANNEL[1], cluster.slot_count))
    wait_until(lambda: client.append(leader, CHANNEL)["status"] == 201, PATIENCE, "the first send succeeds")
    others = cluster.others(leader)
    for node in others:
        node.kill()
    lost = client.append(leader, CHANNEL)
    expect(lost["status"] != 201, "an isolated leader accepted a send")
    leader.kill()
    cluster.start(others)
    wait_until(lambda: client.append(others[0], CHANNEL)["status"] == 201, PATIENCE, "the others accept sends")
    leader.start(fail=TRUNCATION[0] + ":abort")
    ends_there(leader, TRUNCATION[0], 20)
    leader.start().wait_ready()
    cluster.settle()


def first_starts(context, cluster):
    """A node joins. An incomplete data directory from an aborted start is not used."""
    node = make_joiner(context, cluster, 4)
    for name in MAKING:
        node.start(fail=name + ":abort")
        ends_there(node, name, 20)
    add(context, cluster, node)
    wait_done(cluster.nodes)


def gives_up(context, cluster, node):
    """A drained node aborts while it deletes a slot. The next start deletes all of its slots."""
    for name in LEAVING:
        node.kill()
        node.start(fail=name + ":abort").wait_ready()
        insist(context, cluster, "POST", f"/v1/admin/nodes/{node.id}:drain", {})
        ends_there(node, name, 60)
        node.start()

        def has_left():
            states = [cluster.slot(node, slot) for slot in range(cluster.slot_count)]
            return all(state and state["replica_state"] in LEFT for state in states)

        wait_until(has_left, 60, f"{name}: node {node.id} has deleted all its slots", pause=0.2)
        insist(context, cluster, "POST", f"/v1/admin/nodes/{node.id}:undrain", {})
        wait_done(cluster.nodes)


def run(context):
    cluster = context.cluster(3).start()
    overwritten(context, cluster)
    context.load(cluster, senders=1, deleters=2, rate=80)
    first_starts(context, cluster)
    gives_up(context, cluster, context.random.choice(cluster.nodes))
    context.note(f"aborted at {len(PLACES)} places")
    context.finish(cluster)
