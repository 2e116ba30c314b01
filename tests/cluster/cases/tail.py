# SPDX-License-Identifier: Apache-2.0
"""Clients follow channels with tails on all nodes, while nodes are killed, leaders change and messages are
deleted. Each reader continues at another node with Last-Event-ID. It receives each message once and in
order, or a delete that covers it."""
import json
import random
import time

from tests.lib import checkers
from tests.lib.context import PATIENCE, elapse, expect, wait_until
from tests.lib.dump import dump
from tests.lib.rescue import served
from tests.lib.tail import Tail, judge

TITLE = "tails continue at other nodes after kills and leader changes"
CI_SECONDS = 6
SECONDS = 60
CHANNELS = 2
READERS = 3


def change_leaders(context, cluster):
    for slot in range(cluster.slot_count):
        to = context.random.choice(cluster.nodes).id
        context.random.choice(cluster.nodes).get(
            f"/v1/admin/slots/{slot}:transfer-leader",
            method="POST",
            body=json.dumps({"to": to}),
            headers={"Content-Type": "application/json"},
        )


def is_at_end(tail, client, node):
    """Whether the reader has received everything that the node has. Nothing is written any more."""
    record = client.read(node, tail.channel, consistency="linearizable", limit=1)
    last = record["last_seq"] if record["status"] == 200 else None
    deletes = served(node, "GET", f"/v1/channels/2/{tail.channel[1]}/deletes?limit=10000")["deletes"]
    newest = max((row["log_index"] for row in deletes), default=0)
    seq, index = tail.place()
    return last is not None and seq >= last and index >= newest


def have_moved(tails):
    for tail in tails:
        if tail.problem is not None:
            raise tail.problem
    return set().union(*(tail.asked for tail in tails)) == {1, 2, 3} and any(tail.streams > 1 for tail in tails)


def run(context):
    cluster = context.cluster(3).start()
    load = context.load(cluster, senders=2, deleters=3, rate=250, channels=CHANNELS)
    tails = [
        Tail(cluster.nodes, channel, random.Random(f"{context.seed}/{channel}/{i}"), cluster.nodes[i])
        for channel in load.shared.channels
        for i in range(READERS)
    ]
    for tail in tails:
        tail.start()
    end, kills = time.monotonic() + context.seconds, 0
    while kills == 0 or time.monotonic() < end or not have_moved(tails):
        expect(time.monotonic() < end + PATIENCE, "a node had no reader, or no reader had to continue at another node")
        context.traffic(context.random.uniform(0.5, 1.5))
        victim = context.random.choice(cluster.nodes)
        victim.kill()
        kills += 1
        elapse(context.random.uniform(0, 1))
        victim.start().wait_ready()
        change_leaders(context, cluster)
    load.stop()
    cluster.settle()
    client = context.client(cluster)
    for tail in tails:
        wait_until(
            lambda tail=tail: tail.problem or is_at_end(tail, client, cluster.nodes[0]),
            PATIENCE,
            f"a reader of {tail.channel} reaches the end",
        )
    client.close()
    for tail in tails:
        tail.stopping.set()
        tail.join(PATIENCE)
        if tail.problem is not None:
            raise tail.problem
    streams = sum(tail.streams for tail in tails)
    context.note(
        f"{kills} kills, {streams} streams of {len(tails)} readers, "
        f"{sum(len(tail.events) for tail in tails)} events"
    )
    context.finish(cluster)
    witness = checkers.witness(context.history.records, [dump(node) for node in cluster.nodes])
    for tail in tails:
        faults = judge(tail, witness.get(tail.channel, []))
        expect(not faults, f"a reader of {tail.channel}, {len(faults)} faults:\n  " + "\n  ".join(faults[:12]))
