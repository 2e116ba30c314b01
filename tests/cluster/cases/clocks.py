# SPDX-License-Identifier: Apache-2.0
"""The wall clocks of one or all nodes are an hour wrong, or jump many times a second, under load. Later a
leader is paused for 60 s while requests wait in its sockets. No read returns old data. One wrong clock causes
no elections; several can, because a node without the time of a majority hands over its slots. A leader whose
clock is an hour ahead deletes no message that is younger than the retention of its channel."""
import json
import threading
import time

from tests.lib.context import elapse, expect
from tests.lib.preload import Preload

TITLE = "wrong and jumping clocks; a leader paused for 60 s"
CI_SECONDS = 0
SECONDS = 60
HOUR, SLEEP_S = 3600, 60
LOOKED_S = 13  # one pass over all slots, and the pause of 10 s after it
YOUNG = (2, "young")
CHANNEL = (2, "clocks")
READERS = 6
ONE_CLOCK_ROUNDS = 3


class Strobe(threading.Thread):
    """Moves clocks forth and back until it is stopped."""

    def __init__(self, preloads):
        super().__init__(daemon=True)
        self.preloads, self.stopping, self.jumps = preloads, threading.Event(), 0
        self.start()

    def run(self):
        while not self.stopping.wait(0.05):
            self.jumps += 1
            for at, preload in enumerate(self.preloads):
                preload.clock(HOUR if (self.jumps + at) % 2 else -HOUR)

    def stop(self):
        self.stopping.set()
        self.join()
        for preload in self.preloads:
            preload.clock(0)
        return self.jumps


def term_of(cluster, slot):
    return max(cluster.slot(node, slot)["term"] for node in cluster.nodes)


def link_timeouts(cluster):
    return sum(node.log_text().count("no data from the peer for too long") for node in cluster.nodes)


def set_age(cluster, channel, age):
    """Sets the retention of a channel through the first node."""
    status, _, body = cluster.nodes[0].get(
        f"/v1/channels/{channel[0]}/{channel[1]}/retention",
        method="PUT",
        body=json.dumps({"max_age": age}),
        headers={"Content-Type": "application/json"},
    )
    expect(status == 200, f"setting the retention returned {status} {body[:200]}")


def one_lying(cluster, preloads):
    """The clock of a leader is ahead, then behind, then it jumps. The node keeps its slot and its links. Returns
    the number of rounds in which it did not."""
    disturbed = 0
    for _ in range(ONE_CLOCK_ROUNDS):
        before = term_of(cluster, 0), link_timeouts(cluster)
        preload = preloads[cluster.leader(0).id - 1]
        for error_s in (HOUR, -HOUR):
            preload.clock(error_s)
            elapse(4)
        strobe = Strobe([preload])
        elapse(2)
        strobe.stop()
        elapse(2)  # all nodes learn that the clock is right again
        disturbed += (term_of(cluster, 0), link_timeouts(cluster)) != before
    # A timer that used the wall clock would disturb each round. A busy machine can disturb one now and then.
    expect(disturbed < ONE_CLOCK_ROUNDS, "one wrong clock caused an election or the timeout of a link in each round")
    return disturbed


def lying(context, preloads):
    """In turn: one node's clock is wrong, all clocks are wrong, one clock jumps, all clocks jump."""
    jumps, end = 0, time.monotonic() + context.seconds
    cases = [
        lambda: [context.random.choice(preloads).clock(context.random.choice([HOUR, -HOUR]))],
        lambda: [p.clock(HOUR) for p in preloads],
        lambda: [p.clock(-HOUR) for p in preloads],
        lambda: [p.clock(context.random.choice([HOUR, -HOUR, 0])) for p in preloads],
    ]
    rounds = 0
    while rounds < 6 or time.monotonic() < end:
        if rounds % 3 == 2:
            strobe = Strobe(preloads if context.random.random() < 0.5 else preloads[:1])
            elapse(3)
            jumps += strobe.stop()
        else:
            cases[rounds % len(cases)]()
            elapse(3)
        rounds += 1
    for preload in preloads:
        preload.clock(0)
    return rounds, jumps


def young_stay(context, cluster, preloads, client):
    """With a retention of 30 minutes, a leader whose clock is an hour ahead writes, hands leadership over
    and gets it back. Each state lasts longer than a pass over all channels."""
    young = [client.append(cluster.node(1), YOUNG)["seqs"][0] for _ in range(50)]
    slot = client.read(cluster.node(1), YOUNG, limit=1)["slot"]
    set_age(cluster, YOUNG, "30m")
    elapse(2)
    for _ in range(2):
        wrong = cluster.leader(slot)
        right = cluster.others(wrong)[0]
        preloads[wrong.id - 1].clock(HOUR)
        young += client.append(wrong, YOUNG)["seqs"]
        for leader in (wrong, right, wrong):
            cluster.transfer(slot, leader)
            elapse(LOOKED_S)
            record = client.read(leader, YOUNG, limit=100)
            shown = [m[0] for m in record["messages"]]
            expect(
                shown == young,
                f"of {len(young)} young messages node {leader.id} shows {len(shown)}: {record['deleted']}",
            )
        preloads[wrong.id - 1].clock(0)
        cluster.transfer(slot, right)
    return len(young)


def long_sleep(context, cluster, clients):
    """Like the test paused_leader, but longer, and meanwhile the other clocks are an hour ahead."""
    slot = clients[0].append(cluster.node(1), CHANNEL)["slot"]
    leader = cluster.leader(slot)
    other = cluster.others(leader)[0]
    for client in clients:
        client.read(leader, CHANNEL)  # a connection that is open when the node is paused
    leader.pause()
    end, sent = time.monotonic() + SLEEP_S, 0
    while time.monotonic() < end:
        sent += clients[-1].append(other, CHANNEL)["status"] == 201
        elapse(0.3)
    expect(sent > 10, f"the others accepted {sent} sends in {SLEEP_S} s")
    readers = [threading.Thread(target=client.read, args=(leader, CHANNEL)) for client in clients[:-1]]
    for reader in readers:
        reader.start()
    elapse(0.3)
    leader.resume()
    for reader in readers:
        reader.join(20)
    for client in clients[:-1]:
        client.read(leader, CHANNEL)
    return sent


def run(context):
    cluster = context.cluster(3)
    preloads = [Preload(node) for node in cluster.nodes]
    for node, preload in zip(cluster.nodes, preloads):
        node.start(wrapper=preload.wrapper)
    for node in cluster.nodes:
        node.wait_ready()
    clients = [context.client(cluster, f"reader{i}") for i in range(READERS + 1)]
    young = young_stay(context, cluster, preloads, clients[0])
    disturbed = one_lying(cluster, preloads)
    # From now on a majority can be an hour ahead, and messages then expire an hour early. The jumps must not add up.
    set_age(cluster, YOUNG, "90m")
    context.load(cluster, senders=2, deleters=3, retriers=1, rate=150)
    context.traffic(2)
    rounds, jumps = lying(context, preloads)
    sent = long_sleep(context, cluster, clients)
    context.note(
        f"{disturbed} of {ONE_CLOCK_ROUNDS} rounds with one wrong clock were disturbed; then {rounds} wrong clocks and "
        f"{jumps} jumps; {sent} sends while a leader was paused for {SLEEP_S} s; {young} young messages remain"
    )
    context.finish(cluster)
