# SPDX-License-Identifier: Apache-2.0
"""Channels are deleted and created again with the same names while a node is down, and the log of this is
removed before it returns. The node shows no messages of the old channels, and seqs continue."""
import time

from tests.lib.behind import SNAP, Behind
from tests.lib.context import PATIENCE, expect, wait_until

TITLE = "channel deleted and created again while a node is down"
CI_SECONDS = 0
SECONDS = 50


def one_round(context, cluster, behind, full):
    third = behind.third
    lasts = {c: behind.client.must_batch(behind.staying[0], c, 40)["seqs"][-1] for c in behind.channels}
    cluster.settle()
    behind.leave()
    load = context.load(cluster, clearers=3, deleters=1, rate=120, nodes=behind.staying)
    context.traffic(1)
    load.stop()
    context.loads.remove(load)
    for channel in behind.channels:
        record = behind.delete(channel, {"keep": 0})
        seqs = {s for start, end in record["ranges"] for s in range(start, end + 1)}
        behind.gone[channel] = (record["log_index"], seqs)
        again = behind.client.append(behind.staying[1], channel)
        while again["status"] != 201:
            again = behind.client.append(behind.staying[1], channel)
        expect(again["seqs"][0] > lasts[channel], f"{channel} uses seq {again['seqs'][0]} again")
    behind.forget(full)
    third.start().wait_ready()
    behind.wait_whole()
    for channel in behind.channels:  # append through the returned node
        sent = []

        def done():
            sent.append(behind.client.append(third, channel))
            return sent[-1]["status"] == 201

        wait_until(done, PATIENCE, "the returned node accepts sends")
    return behind.modes()


def run(context):
    cluster = context.cluster(3, settings={"cluster": SNAP}).start()
    behind = Behind(context, cluster).fill()
    end, modes = time.monotonic() + context.seconds, []
    while not modes or time.monotonic() < end:
        modes += one_round(context, cluster, behind, len(modes) > 0 and context.random.random() < 0.5)
    context.note(f"caught up by {sorted(set(modes))}, {len(modes)} slots in all")
    context.finish(cluster)
