# SPDX-License-Identifier: Apache-2.0
"""A leader is paused during a catch-up, and another leader completes it. When the first one continues its
old session, the node must not change. (By then its connections are closed. The test late_chunks covers
chunks that arrive late.)

In the second part, a node lost a message before it missed deletes. A delta cannot make it equal, which
only the digest at the end of the catch-up shows. The node must report it and get a full copy.
"""
import time

from tests.lib import rows
from tests.lib.behind import SNAP, Behind
from tests.lib.context import PATIENCE, elapse, expect, wait_until

TITLE = "leader paused during a catch-up that another one completes; wrong digest at the end"
CI_SECONDS = 0
SECONDS = 60
SLOW = dict(SNAP, catchup_bytes_per_second="300KiB")


def sending(cluster, behind):
    """(slot, its leader) of a catch-up in progress, or None."""
    for slot in range(cluster.slot_count):
        state = cluster.slot(behind.third, slot)
        if (
            state
            and state["replica_state"] == "installing"
            and state["leader"]
            and cluster.metric(behind.third, "catchup_received_bytes_total") > 0
        ):
            return slot, cluster.node(state["leader"])
    return None


def one_round(context, cluster, behind, full):
    behind.leave().miss(full)
    third = behind.third
    third.start()
    wait_until(lambda: third.get("/livez")[0] == 200 if is_up(third) else False, PATIENCE, "node 3 listens")
    found = []

    def begun():
        found[:] = [sending(cluster, behind)]
        return found[0] is not None

    wait_until(begun, PATIENCE, "a transfer is in progress", pause=0.02)
    _, leader = found[0]
    leader.pause()
    other = next(n for n in cluster.nodes if n not in (leader, third))
    behind.staying = [other]
    begun_at = time.monotonic()
    behind.wait_whole(90)
    spent = time.monotonic() - begun_at
    leader.resume()
    elapse(2)
    expect(behind.is_caught_up(), "node 3 is not up to date after the first leader continued")
    behind.staying = cluster.others(third)
    cluster.settle()
    return leader.id, spent


def end_without_digest(cluster, behind):
    """Node 3 loses a message and its part of the digest, then misses changes that a delta could bring."""
    third, channel = behind.third, behind.channels[1]
    behind.batch(channel, 10)
    cluster.settle()
    lost = behind.client.read(cluster.node(1), channel, 1, None, 1000)["messages"][-2][0]
    behind.leave()
    rows.edit(third, cluster.slot_count, "lose", "messages", channel, lost)
    behind.miss().third.start().wait_ready()
    behind.wait_whole()
    cluster.settle()
    expect(
        "a catch-up ended with another state than its leader's" in third.log_text(starts=1),
        "the wrong result of the delta was not noticed",
    )
    expect("full" in behind.modes(), f"it caught up by {behind.modes()}")


def is_up(node):
    try:
        return node.get("/livez")[0] == 200
    except OSError:
        return False


def run(context):
    cluster = context.cluster(3, slot_count=2, settings={"cluster": SLOW}).start()
    behind = Behind(context, cluster).fill()
    end, rounds = time.monotonic() + context.seconds, []
    while not rounds or time.monotonic() < end:
        rounds.append(one_round(context, cluster, behind, True))
    end_without_digest(cluster, behind)
    context.note(
        f"{len(rounds)} leaders paused {[r[0] for r in rounds]}, up to date by another one after at most "
        f"{max(r[1] for r in rounds):.1f} s"
    )
    context.finish(cluster)
