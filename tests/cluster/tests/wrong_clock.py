# SPDX-License-Identifier: Apache-2.0
"""One node has a wrong wall clock: all the time, from its start, or for a moment. No message and no backup is
deleted because of it, and timestamps are right."""
import time
import uuid

from lib.context import PATIENCE, expect, wait_until
from lib.preload import Preload
from lib.rescue import ask, back_up, served

TITLE = "one wrong wall clock: deletes by age, timestamps, backups"
CI_SECONDS = 1
SECONDS = 1
DAY = 86400


def send(node, channel):
    """Sends a message, and returns how far its timestamp is from the real time of the request, in seconds."""
    begun = time.time()
    sent = served(node, "POST", f"/v1/channels/2/{channel}/messages", {"payload": "x", "client_msg_no": uuid.uuid4().hex})
    stamp = sent["timestamp"] / 1000
    return stamp - min(max(stamp, begun), time.time())


def count(node, channel):
    return len(served(node, "GET", f"/v1/channels/2/{channel}/messages?limit=100")["messages"])


def alarms(node):
    return {alarm["kind"]: alarm["active"] for alarm in ask(node, "GET", "/v1/alarms")[1]["alarms"]}


def wait_for_alarm(node, kind, active):
    """active: True, False, or None if the alarm must end."""
    wait_until(lambda: alarms(node).get(kind) is active, PATIENCE, f"alarm {kind} of node {node.id}: {active}", pause=0.1)


def one_of_three(context):
    """A node that is 31 days ahead receives a delete of what is older than 30 days. A leader that is 60 days behind
    stores a message in a channel that keeps 30 days."""
    cluster = context.cluster(3)
    preloads = [Preload(node) for node in cluster.nodes]
    for node, preload in zip(cluster.nodes, preloads):
        node.start(wrapper=preload.wrapper)
    for node in cluster.nodes:
        node.wait_ready()
    for _ in range(5):
        send(cluster.nodes[0], "a")
    for node, preload in zip(cluster.nodes, preloads):
        preload.clock(31 * DAY)
        ask(node, "POST", "/v1/channels/2/a/deletes", {"before": "-30d"})
        wait_for_alarm(node, "clock_wrong", True)
        ask(node, "POST", "/v1/channels/2/a/deletes", {"before": "-30d"})
        expect(count(node, "a") == 5, f"node {node.id} deleted messages of this minute")
        preload.clock(-60 * DAY)
        served(node, "PUT", f"/v1/channels/2/b{node.id}/retention", {"max_age": "30d"})
        error = send(node, f"b{node.id}")
        expect(abs(error) < 10, f"node {node.id} stamps a message with a time that is {error} s wrong")
        preload.clock(0)
    time.sleep(12)  # a pass of retention
    for node in cluster.nodes:
        expect(count(node, f"b{node.id}") == 1, "a young message was deleted")
        wait_for_alarm(node, "clock_wrong", None)


def single(context):
    """Nothing confirms the clock of a single node, so nothing gets older when it jumps."""
    _, node = context.single()
    preload = Preload(node)
    node.start(wrapper=preload.wrapper).wait_ready()
    send(node, "a")
    back_up(node, "monday")
    node.stop()
    preload.clock(31 * DAY)
    node.start(wrapper=preload.wrapper).wait_ready()
    time.sleep(3)
    expect([one["id"] for one in ask(node, "GET", "/v1/admin/backups")[1]["backups"]] == ["monday"],
           "the only backup was removed because the clock was wrong")
    expect(send(node, "a") > 30 * DAY, "new messages follow the clock at once")
    preload.clock(0)
    wait_until(lambda: "step_ms=-" in node.log_text(starts=1), PATIENCE, "the node follows its clock back")
    error = send(node, "b")
    expect(abs(error) < 10, f"a clock that was wrong for a moment still stamps messages {error} s wrong")


def run(context):
    one_of_three(context)
    single(context)
