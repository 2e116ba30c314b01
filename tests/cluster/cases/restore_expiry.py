# SPDX-License-Identifier: Apache-2.0
"""Rules change after a backup, and messages expire while the cluster is gone. The restored node has the rules of the
differential in every slot, and its first read shows no message that is due. With a clock that is a year ahead, it
hides messages, but deletes none until the operator confirms the time."""
import time

from tests.lib import PATIENCE, equal, retry, stays, wait_until
from tests.lib.members import ask
from tests.lib.preload import Preload
from tests.lib.rescue import back_up, back_up_since, restore

TITLE = "a restore has the newest rules, and shows nothing that has expired"
CI_SECONDS = 12
SECONDS = 12
CHANNELS = 20


def restore_a_year_later(context):
    node = context.single(slot_count=4)[1].start().wait_ready()
    for i in range(CHANNELS):
        for ttl in ({}, {"ttl": "90d"}):
            node.ask("POST", f"/v1/channels/2/c{i}/messages", {"payload": "x", **ttl}, expect=201)
    backup = back_up(context, [node], "quarter")
    node.stop()

    def count():
        return node.insist("POST", "/v1/messages:count", {"channel_type": 2}, expect=200).json["message_count"]

    def stored_count():
        body = {"channel_type": 2, "dry_run": True}
        return node.insist("POST", "/v1/messages:delete", body, expect=200).json["message_count"]

    def restore_ahead(name, source):
        restored = restore(context, name, [source], 4)
        clock = Preload(restored)
        clock.clock(365 * 86400)
        return restored.start(clock.wrapper).wait_ready()

    def expect_lag():
        equal(count(), CHANNELS)
        stays(lambda: stored_count() == 2 * CHANNELS, 2, "nothing is deleted")
        equal([alarm["kind"] for alarm in node.alarms() if alarm["kind"].startswith("clock")], ["clock_jumped"])

    node = restore_ahead("ahead", backup)
    expect_lag()

    # What that node leaves does not vouch for its time either.
    for name, source in ("again", back_up(context, [node], "lagging")), ("directory", node.data_dir):
        node.stop()
        node = restore_ahead(name, source)
        expect_lag()

    node.ask("POST", "/v1/alarms/1-clock_jumped:clear", {}, expect=200)
    wait_until(lambda: stored_count() == CHANNELS, PATIENCE, "the ttl has ended")
    node.stop()


def run(context):
    restore_a_year_later(context)
    node = context.single(slot_count=4)[1].start().wait_ready(60)
    ask(node, "PUT", "/v1/retention/lifted", {"channel_type": 2, "max_messages": 2}, 200)
    sent = ask(
        node,
        "POST",
        "/v1/messages:batch",
        {
            "messages": [
                {"channel_type": 2, "channel_id": f"c{i}", "payload": "x"} | ttl
                for i in range(CHANNELS)
                for ttl in ({}, {"ttl": "3s"})
            ]
        },
        200,
    )[1]
    equal(sent["failed_count"], 0)
    backup = back_up(context, [node])
    ask(node, "PUT", "/v1/retention/added", {"channel_type": 3, "max_messages": 1}, 200)
    ask(node, "PUT", "/v1/retention/lifted", {"channel_type": 2, "max_messages": 100}, 200)
    rules = ask(node, "GET", "/v1/retention", None, 200)[1]
    differential = back_up_since(context, [node], backup)
    node.stop()

    node = restore(context, "restored", [backup, differential], 4)
    due = max(one["timestamp"] for one in sent["results"]) / 1000 + 3.5
    wait_until(lambda: time.time() > due, 60, "the ttl has ended")
    node.start()
    for i in range(CHANNELS):
        page = retry(lambda i=i: node.ask("GET", f"/v1/channels/2/c{i}/messages", expect=200).json, 60, "a read")
        equal([one["message_seq"] for one in page["messages"]], [1])
    equal(ask(node, "GET", "/v1/retention", None, 200)[1], rules)
    ask(
        node,
        "POST",
        "/v1/messages:batch",
        {
            "messages": [
                {"channel_type": kind, "channel_id": f"c{i}", "payload": "x"}
                for kind in (2, 3)
                for i in range(CHANNELS)
            ]
            * 3
        },
        200,
    )
    wait_until(
        lambda: ask(node, "POST", "/v1/messages:count", {"channel_type": 3}, 200)[1]["message_count"] == CHANNELS,
        60,
        "the added rule applies",
    )
    equal(ask(node, "POST", "/v1/messages:count", {"channel_type": 2}, 200)[1]["message_count"], 4 * CHANNELS)
    node.stop()
