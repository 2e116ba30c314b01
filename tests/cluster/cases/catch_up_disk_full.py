# SPDX-License-Identifier: Apache-2.0
"""The disk of a node that catches up is full. Later, its disk stalls, and the node pauses until the sender gives
up. The node never reports success too early: it waits, and catches up when the disk works."""
import time

from tests.lib import faults, happens
from tests.lib.behind import SNAP, Behind
from tests.lib.context import PATIENCE, elapse, expect, wait_until

TITLE = "node catches up with a full disk, then with a slow one"
CI_SECONDS = 0
SECONDS = 60
MIB = 1 << 20
STUCK_SECONDS = 13  # a stuck disk stops the node after 30 s
GIVEN_UP = "the peer fetched nothing for too long"
SETTINGS = {
    "cluster": dict(SNAP, catchup_bytes_per_second="500KiB"),
    "storage": {"memory_bytes": "8MiB", "soft_free_bytes": "1MiB"},
}


def one_round(context, cluster, behind, disk):
    third = behind.third
    behind.leave().miss(full=True)
    leave = context.random.choice([0, 200 << 10, 700 << 10])
    third.start()
    wait_until(lambda: behind.offered() or not third.is_running(), PATIENCE, "a transfer begins")
    disk.fill(leave)
    happens(lambda: not third.is_running() or behind.is_caught_up(), 12, pause=0.2)
    expect(third.is_running(), f"node 3 has ended\n{third.log_tail(15)}")
    disk.empty()
    behind.wait_whole(60)


def given_up(behind):
    return sum(node.log_text(starts=1).count(GIVEN_UP) for node in behind.staying)


def out_of_time(context, cluster, behind):
    """The disk stalls while chunks arrive. The sender waits for that, but not for a node that is silent for 10 s."""
    third = behind.third
    behind.leave().miss(full=True)
    third.start()
    wait_until(behind.offered, PATIENCE, "a transfer begins", pause=0.02)
    stuck = faults.Strace(third, f"fdatasync,fsync:delay_enter={STUCK_SECONDS}000000")
    context.undo.append(stuck.close)
    before = given_up(behind)
    elapse(STUCK_SECONDS)
    stuck.close()
    third.pause()
    wait_until(lambda: given_up(behind) > before, PATIENCE, "the sender gives up")
    third.resume()
    behind.wait_whole(60)
    expect("has diverged" not in third.log_text(starts=1), f"node 3 used an incomplete copy\n{third.log_tail(15)}")
    expect(third.is_running(), "node 3 stopped because its disk stalled for a while")


def run(context):
    cluster = context.cluster(3, slot_count=2, settings=SETTINGS)
    disk = faults.SmallDisk(context, cluster.node(3).data_dir, 64)
    cluster.start()
    behind = Behind(context, cluster).fill()
    end, rounds = time.monotonic() + context.seconds, 0
    while rounds == 0 or time.monotonic() < end:
        one_round(context, cluster, behind, disk)
        rounds += 1
    out_of_time(context, cluster, behind)
    context.note(f"{rounds} transfers met a full disk")
    context.finish(cluster)
