# SPDX-License-Identifier: Apache-2.0
"""How long a node keeps its Raft log and its delete log. Time passes by a restart with a later wall clock.

Each test waits until the older part of a log is gone, and then checks that the newer part is still there."""
from tests.lib import PATIENCE, Daemon, check, equal, wait_until
from tests.lib.preload import Preload

HOUR = 3600
DAY = 24 * HOUR
MESSAGES = "/v1/channels/2/room/messages"


def node_with(**retention):
    """A node with one slot, and with these options of cluster.raft_log_retention."""
    flags = [f"--cluster-raft-log-retention-{name.replace('_', '-')}={value}" for name, value in retention.items()]
    return Daemon("--cluster-slot-count=1", *flags)


def restart_at(node, seconds):
    """Restarts the node with a clock that is this far ahead of the real one."""
    node.stop_cleanly()
    preload = Preload(node)
    preload.clock(seconds)
    node.wrapper = preload.wrapper
    node.restart()


def confirm_clock(node):
    """After a jump of many days, a node would take days to catch up, unless an operator confirms the time."""
    wait_until(lambda: any(alarm["kind"] == "clock_jumped" for alarm in node.alarms()), PATIENCE, "an alarm")
    node.ask("POST", "/v1/alarms/1-clock_jumped:clear", {}, expect=200)


def send(node, count):
    """Each message is one entry of the Raft log."""
    for _ in range(count):
        node.ask("POST", MESSAGES, {"payload": "hello"}, expect=201)


def raft_log(node):
    """The indexes of the applied entries that the Raft log has."""
    slot = node.ask("GET", "/v1/slots/0/local", expect=200).json
    return range(slot["first_index"], slot["applied_index"] + 1)


def check_keeps_100_entries(node):
    send(node, 300)
    # Entries are removed in steps of up to a quarter of min_keep_logs.
    wait_until(lambda: len(raft_log(node)) <= 125, PATIENCE, "the Raft log is shortened")
    check(len(raft_log(node)) >= 100, "the Raft log has only", raft_log(node))


def test_keep_applied_logs():
    with node_with(keep_applied_logs=100, keep_hours=0, min_keep_logs=0) as node:
        check_keeps_100_entries(node)


def test_min_keep_logs():
    with node_with(keep_applied_logs=0, keep_hours=0, min_keep_logs=100) as node:
        check_keeps_100_entries(node)


def test_keep_hours():
    """With the default of 48 hours, entries that are 49 hours old go, and those that are 47 hours old stay."""
    with node_with(keep_applied_logs=0, min_keep_logs=0) as node:
        send(node, 100)
        restart_at(node, 2 * HOUR)
        send(node, 100)
        first_young = raft_log(node)[-100]

        restart_at(node, 49 * HOUR)
        # A node knows the ages of its entries only from samples, so some of the old ones may stay.
        wait_until(lambda: raft_log(node).start > 50, PATIENCE, "the old entries are removed")
        check(first_young in raft_log(node), f"entry {first_young} is not in", raft_log(node))


def test_records_stay_for_30_days():
    """With the default, a record goes without a request an hour after its 30 days, but not an hour before."""
    with node_with() as node:

        def reasons():
            return [record["reason"] for record in node.ask("GET", "/v1/deletes", expect=200).json["deletes"]]

        send(node, 3)
        node.ask("DELETE", MESSAGES + "/1?reason=old", expect=200)
        restart_at(node, 2 * HOUR)
        node.ask("DELETE", MESSAGES + "/2?reason=young", expect=200)
        equal(sorted(reasons()), ["old", "young"], "the delete log")

        restart_at(node, 30 * DAY + HOUR)
        confirm_clock(node)
        wait_until(lambda: "old" not in reasons(), PATIENCE, "the old record is removed")
        equal(reasons(), ["young"], "the delete log")
        node.ask("GET", MESSAGES + "/1", expect=410)  # the message stays deleted without its record
