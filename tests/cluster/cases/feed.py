# SPDX-License-Identifier: Apache-2.0
"""Readers of the feed move from node to node, while nodes are killed and messages are sent and deleted. Each node lacks
some slots. In the end, their copies equal the channels. A slot without a majority is reported, and others continue.
After a restore, cursors are refused, and readers start again."""
import contextlib
import http.client
import json
import random
import threading
import time

from tests.lib import JSON, rescue
from tests.lib.client import channel_path
from tests.lib.context import Failure, elapse, expect, wait_until
from tests.lib.feed import Copy
from tests.lib.history import slot_of

TITLE = "copies that follow the feed equal the channels after kills and a restore"
CI_SECONDS = 3
SECONDS = 60
SLOTS = 8


def send(node, channel, text):
    wait_until(
        lambda: node.get(channel_path(channel) + "/messages", 15, "POST", json.dumps({"payload": text}), JSON)[0]
        == 201,
        60,
        f"a send to {channel}",
    )


def catch_up(copy, node):
    wait_until(lambda: copy.follow(node), 60, f"the feed of node {node.id} is read to its end")


def roam(copy, nodes, choices, stopping, problems):
    try:
        while not stopping.wait(0.05):
            copy.follow(choices.choice(nodes), lambda _: choices.random() < 0.2, 2)
    except Exception as problem:
        problems.append(problem)


def with_kills(context, cluster):
    load = context.load(cluster, senders=2, deleters=2, rate=150, channels=8)
    copies, stopping, problems = [Copy(), Copy("slots=0-2,7&"), Copy("slots=3-6&")], threading.Event(), []
    threads = [
        threading.Thread(
            target=roam,
            daemon=True,
            args=(copy, cluster.nodes, random.Random(f"{context.seed}/{i}"), stopping, problems),
        )
        for i, copy in enumerate(copies)
    ]
    for thread in threads:
        thread.start()
    end, kills = time.monotonic() + context.seconds, 0
    while kills == 0 or time.monotonic() < end:
        context.traffic(context.random.uniform(0.5, 1.5))
        victim = context.random.choice(cluster.nodes)
        victim.kill()
        kills += 1
        elapse(context.random.uniform(0, 1))
        victim.start().wait_ready(60)
    load.stop()
    stopping.set()
    for thread in threads:
        thread.join()
    expect(not problems, f"a reader: {problems}")
    cluster.settle()
    for copy, node in zip(copies, cluster.nodes):
        catch_up(copy, node)
    for channel in load.shared.channels:
        stored = wait_until(
            lambda channel=channel: rescue.whole_channel(cluster.node(1), channel), 60, "a read", ignore=Failure
        )[0]
        expect(copies[0].of(channel) == stored, f"the copy of {channel} differs")
        expect({**copies[1].of(channel), **copies[2].of(channel)} == stored, f"the workers' copy of {channel} differs")
    expect(not copies[1].messages.keys() & copies[2].messages.keys(), "two workers got the same message")
    context.note(f"{kills} kills, {len(copies[0].messages)} messages in a copy, events: {sorted(copies[0].kinds)}")
    return copies[0]


def open_tail(node, channel):
    connection = http.client.HTTPConnection("127.0.0.1", node.port, timeout=30)
    connection.request(
        "GET",
        channel_path(channel) + "/messages:tail",
        headers={"Accept": "application/x-ndjson", "Connection": "close"},
    )
    reply = connection.getresponse()
    expect(reply.status == 200, f"a tail returned {reply.status}")
    return reply


def has_leader(tail):
    """By the next head of an idle tail."""
    return json.loads(tail.readline())["data"]["has_leader"]


def without_a_majority(cluster, copy):
    """Stops two of the three nodes of slot 0. Some other slot has only one of them."""

    def placement():
        found = [cluster.holders(slot) for slot in range(SLOTS)]
        return all(len(nodes) == 3 for nodes in found) and found

    holders = wait_until(placement, 60, "each slot has three replicas")
    down = holders[0][:2]
    node = next(node for node in cluster.nodes if node not in down)
    slot = next(slot for slot in range(SLOTS) if not set(down) <= set(holders[slot]))
    channel = next((2, f"goes-on-{n}") for n in range(1000) if slot_of(f"goes-on-{n}", SLOTS) == slot)
    stuck = next((2, f"stuck-{n}") for n in range(1000) if slot_of(f"stuck-{n}", SLOTS) == 0)
    tail = wait_until(lambda: open_tail(holders[0][2], stuck), 60, "a tail", ignore=Failure)
    for one in down:
        one.kill()
    send(node, channel, "goes on")
    wait_until(
        lambda: copy.follow(node, lambda state: 0 in state["unavailable_slots"] and copy.of(channel)),
        60,
        "slot 0 is reported, and another slot continues",
    )
    expect(not copy.state["caught_up"], "a feed with an unavailable slot has caught up")
    with tail:
        wait_until(lambda: not has_leader(tail), 60, "a tail reports it too")
        cluster.start(down)
        wait_until(lambda: has_leader(tail), 60, "a tail has a leader")
    catch_up(copy, node)


def status_of_feed(node, copy):
    """Reads no body, because that of an accepted request never ends."""
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", node.port, timeout=30)) as connection:
        connection.request("GET", copy.target())
        return connection.getresponse().status


def after_a_restore(context):
    old, copy = context.single(slot_count=2)[1], Copy()
    old.start().wait_ready(60)
    send(old, (2, "known"), "kept")
    catch_up(copy, old)
    wait_until(
        lambda: old.ask("PUT", "/v1/consumers/search", {"cursor": copy.state["cursor"]}, timeout=50).json.get("state")
        == "confirmed",
        60,
        "a consumer",
    )
    backup = rescue.back_up(context, [old])
    send(old, (2, "known"), "later")
    send(old, (2, "unknown"), "later")
    catch_up(copy, old)
    expect(len(copy.messages) >= 3, f"before the restore: {copy.messages}")
    differential = rescue.back_up_since(context, [old], backup)
    old.stop()
    new = rescue.restore(context, "new", [backup, differential], 2).start().wait_ready(60)
    send(new, (2, "known"), "new")
    stored = wait_until(
        lambda: new.ask("GET", "/v1/consumers/search", timeout=50, expect=200).json, 60, "the consumer", ignore=Failure
    )
    expect(stored["state"] == "pending", f"after the restore: {stored}")
    new.ask("PUT", "/v1/consumers/search", {"cursor": stored["cursor"]}, timeout=50, expect=410)
    from_start = Copy()
    expect(status_of_feed(new, copy) == 410, "the new cluster accepts a cursor of the old one")
    catch_up(from_start, new)
    expect(
        [payload for _, payload in from_start.of((2, "known")).values()] == ["kept", "later", "new"]
        and len(from_start.of((2, "unknown"))) == 1,
        f"after the restore: {from_start.messages}",
    )
    wait_until(
        lambda: new.ask("PUT", "/v1/consumers/search", {"cursor": from_start.state["cursor"]}, timeout=50).json.get(
            "state"
        )
        == "confirmed",
        60,
        "the consumer starts again",
    )
    old.start().wait_ready(60)
    wait_until(
        lambda: status_of_feed(old, from_start) == 410,
        60,
        "the old cluster refuses the cursor of the new one",
        ignore=OSError,
    )


def run(context):
    cluster = context.cluster(4, slot_count=SLOTS, settings={"cluster": {"replica_count": 3}}).start()
    without_a_majority(cluster, with_kills(context, cluster))
    cluster.close()
    after_a_restore(context)
