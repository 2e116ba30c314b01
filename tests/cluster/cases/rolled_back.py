# SPDX-License-Identifier: Apache-2.0
"""A node returns with an old copy of its data directory, or with an empty one under its old id. The others
notice it, and the node neither votes nor serves. With its original directory it is accepted again. If
only the database and the Raft log are old, the node notices it itself by the promise file beside them. (The test
rolled_back_unseen restarts the other nodes meanwhile.)"""
import http.client
import os
import shutil
import time

from tests.lib import faults
from tests.lib.context import PATIENCE, elapse, expect, wait_until

TITLE = "a node with an old or empty data directory is refused"
CI_SECONDS = 0
SECONDS = 20
ALONE_S = 6  # several elections
REFUSALS = ("old copy", "is a copy", "older state", "new data directory", "old data directory", "has lost its data")


def stays_out(cluster, node, client, seconds, text):
    """The node stops, or runs without becoming ready. The others continue without it."""
    end = time.monotonic() + seconds
    known = {other.id: len(other.log_text()) for other in cluster.others(node)}
    while time.monotonic() < end and node.is_running():
        try:
            expect(node.get("/readyz")[0] != 200, f"{text}: is ready")
        except (OSError, http.client.HTTPException):
            pass
        elapse(0.2)
    words = node.log_text(starts=1) + "".join(other.log_text()[known[other.id] :] for other in cluster.others(node))
    expect(any(word in words for word in REFUSALS), f"{text}: no log names the problem")
    expect(client.append(cluster.node(1), (2, "others"))["status"] == 201, f"{text}: the others accept sends")
    for slot in range(cluster.slot_count):
        state = cluster.slot(node, slot) if node.is_running() else None
        expect(not state or state["leader"] != node.id, f"{text}: it leads slot {slot}")


def forgets_alone(cluster, client):
    """The database and the Raft log are replaced by copies from the same process lifetime, so the start counter is
    correct.
    Together with a node that was down it forms a majority, but neither has the latest acknowledged
    entries. Both must refuse to serve."""
    first, second, third = cluster.nodes
    parts, channel = [os.path.join(third.data_dir, name) for name in ("db", "log")], (2, "forgotten")
    second.kill()
    wait_until(lambda: client.append(first, channel)["status"] == 201, PATIENCE, "two nodes accept sends")
    third.pause()
    for part in parts:
        shutil.copytree(part, part + "-old")
    third.resume()
    for _ in range(20):
        wait_until(lambda: client.append(first, channel)["status"] == 201, PATIENCE, "two nodes accept sends")
    third.kill()
    first.kill()
    for part in parts:
        faults.put_back(part + "-old", part)
    faults.forget_synced_rows(third)
    second.start()
    third.start()
    end = time.monotonic() + ALONE_S
    while time.monotonic() < end:
        for node in (second, third):
            sent = client.append(node, channel)
            expect(sent["status"] != 201, f"node {node.id} accepted a send without the acknowledged entries")
        elapse(0.2)
    first.start().wait_ready()
    cluster.settle()


def run(context):
    cluster = context.cluster(3, settings={"cluster": {"auto_replace": "false"}}).start()
    client, third = context.client(cluster), cluster.node(3)
    load = context.load(cluster, senders=2, deleters=3, rate=200)
    context.traffic(2)
    third.stop()
    old, real = third.data_dir + "-old", third.data_dir + "-real"
    shutil.copytree(third.data_dir, old)
    for _ in range(2):  # two starts, so that the copy has a lower start counter than the others have seen
        third.start().wait_ready()
        context.traffic(1)
        third.kill()
    os.rename(third.data_dir, real)
    load.nodes = cluster.nodes[:2]

    shutil.copytree(old, third.data_dir)
    third.start()
    stays_out(cluster, third, client, context.seconds / 3, "rolled back")
    third.kill()

    shutil.rmtree(third.data_dir)
    third.start()
    stays_out(cluster, third, client, context.seconds / 3, "wiped")
    third.kill()
    shutil.rmtree(third.data_dir)
    os.rename(real, third.data_dir)
    begun = time.monotonic()
    third.start().wait_ready()
    context.note(f"ready with its original directory after {time.monotonic() - begun:.1f} s")
    forgets_alone(cluster, client)
    context.finish(cluster)
