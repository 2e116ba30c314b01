# SPDX-License-Identifier: Apache-2.0
"""One node has a wrong wall clock: all the time, from its start, or for a moment. No message is
deleted because of it, and timestamps are right."""
import time
import uuid

from tests.lib.context import PATIENCE, expect, stays, wait_until
from tests.lib.members import ask
from tests.lib.preload import Preload
from tests.lib.rescue import served

TITLE = "one wrong wall clock: deletes by age, timestamps, a start far ahead"
CI_SECONDS = 1
SECONDS = 1
DAY = 86400


def send(node, channel):
    """Sends a message, and returns how far its timestamp is from the real time of the request, in seconds."""
    begun = time.time()
    sent = served(
        node, "POST", f"/v1/channels/2/{channel}/messages", {"payload": "x", "client_msg_no": uuid.uuid4().hex}
    )
    stamp = sent["timestamp"] / 1000
    return stamp - min(max(stamp, begun), time.time())


def count(node, channel):
    return len(served(node, "GET", f"/v1/channels/2/{channel}/messages?limit=100")["messages"])


def alarms(node):
    return {alarm["kind"]: alarm["active"] for alarm in node.alarms()}


def wait_for_alarm(node, kind, active):
    """active: True, False, or None if the alarm must end."""
    wait_until(
        lambda: alarms(node).get(kind) is active, PATIENCE, f"alarm {kind} of node {node.id}: {active}", pause=0.1
    )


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
        expect("the clock of this node is wrong" in node.log_text(), f"node {node.id} does not log its wrong clock")
        ask(node, "POST", "/v1/channels/2/a/deletes", {"before": "-30d"})
        expect(count(node, "a") == 5, f"node {node.id} deleted messages of this minute")
        preload.clock(-60 * DAY)
        served(node, "PUT", f"/v1/channels/2/b{node.id}/retention", {"max_age": "30d"})
        error = send(node, f"b{node.id}")
        expect(abs(error) < 10, f"node {node.id} stamps a message with a time that is {error} s wrong")
        preload.clock(0)
    pass_s = 12  # of retention
    stays(lambda: all(count(node, f"b{node.id}") == 1 for node in cluster.nodes), pass_s, "the young messages stay")
    for node in cluster.nodes:
        wait_for_alarm(node, "clock_wrong", None)


def single(context):
    """A single node starts with a clock that is 31 days ahead. It hides the old message, but keeps it."""
    _, node = context.single()
    preload = Preload(node)

    def first_seq():
        return served(node, "GET", "/v1/channels/2/a")["first_seq"]

    node.start(wrapper=preload.wrapper).wait_ready()
    served(node, "PUT", "/v1/channels/2/a/retention", {"max_age": "30d"})
    send(node, "a")
    node.kill()
    preload.clock(31 * DAY)
    node.start(wrapper=preload.wrapper).wait_ready()
    wait_for_alarm(node, "clock_jumped", True)
    expect(send(node, "a") > 30 * DAY, "new messages follow the clock")
    status = node.ask("POST", "/v1/channels/2/a/deletes", {"before": "-30d"}).status
    expect(status == 503, f"a delete by age returned {status}")
    expect(count(node, "a") == 1, "the old message is shown")
    stays(lambda: first_seq() == 1, 2, "no message is deleted after the jump")
    expect(served(node, "GET", "/v1/cluster?reports=true")["health"]["healthy"], "the cluster is not healthy")
    served(node, "POST", f"/v1/alarms/{node.id}-clock_jumped:clear", {})
    wait_until(lambda: first_seq() == 2, PATIENCE, "the old message is deleted")
    expect(not alarms(node), "an alarm stays")


def run(context):
    one_of_three(context)
    single(context)
