# SPDX-License-Identifier: Apache-2.0
"""Nodes are killed, stopped and cut off from their leaderships while clients send over streams. What was answered is
stored once and in order. What a last line left without an answer was not stored. Repeating the other messages with
their client_msg_no settles them."""
import time

from lib.context import PATIENCE, expect
from lib.stream import Streamer

TITLE = "streams of messages while leaders and other nodes are killed or stopped"
CI_SECONDS = 8
SECONDS = 90
STREAMS = 6


def run(context):
    cluster = context.cluster(3).start()
    channels = [(2, f"stream-{i}") for i in range(9)]
    streamers = [Streamer(cluster.nodes, context.history, cluster.slot_count, channels, f"{context.seed}/s{i}")
                 for i in range(STREAMS)]
    for streamer in streamers:
        streamer.start()
    context.load(cluster, {"W2": 2}, rate=50)
    end, kills, stops = time.monotonic() + context.seconds, 0, 0
    while min(kills, stops) == 0 or time.monotonic() < end or max(streamer.streams for streamer in streamers) < 2:
        expect(time.monotonic() < end + 2 * PATIENCE, "no stream was interrupted")
        time.sleep(context.random.uniform(0.3, 1.5))
        leader = cluster.leader(context.random.randrange(cluster.slot_count))
        victim = leader if context.random.random() < 0.6 else context.random.choice(cluster.nodes)
        if kills <= stops:
            victim.kill()
            kills += 1
        else:
            expect(victim.stop() == 0, f"node {victim.id} did not stop")
            stops += 1
        time.sleep(context.random.uniform(0, 1))
        victim.start().wait_ready()
    for streamer in streamers:
        streamer.stop()
    streams, repeated, last = (sum(getattr(s, name) for s in streamers) for name in ("streams", "repeated", "last_lines"))
    context.note(f"{kills} kills, {stops} stops, {streams} streams, {last} ended by a node, {repeated} messages repeated")
    context.finish(cluster)
