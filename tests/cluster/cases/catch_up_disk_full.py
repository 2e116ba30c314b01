# SPDX-License-Identifier: Apache-2.0
"""The disk of a node that catches up is full. Later, its disk stalls, and the node pauses until the sender gives
up. The node never reports success too early: it waits, or stops and starts again, and catches up when the disk
works."""
import time

from tests.lib import faults
from tests.lib.behind import SNAP, Behind
from tests.lib.context import expect, wait_until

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
    """Returns how often the node stopped while its disk was full."""
    third = behind.third
    behind.leave().miss(full=True)
    leave = context.random.choice([0, 200 << 10, 700 << 10])
    third.start()
    wait_until(lambda: behind.offered() or not third.is_running(), 30, "a transfer begins")
    disk.fill(leave)
    stops, was_whole = 0, False
    end = time.monotonic() + 12
    while time.monotonic() < end and not was_whole:
        if not third.is_running():
            expect(
                third.process.returncode in (70, 71, 1),
                f"node 3 ended with {third.process.returncode}\n{third.log_tail(15)}",
            )
            stops += 1
            third.start()
            time.sleep(1)
        was_whole = third.is_running() and behind.is_caught_up()
        time.sleep(0.2)
    disk.empty()
    if not third.is_running():
        stops += 1
        third.start()
    try:
        behind.wait_whole(60)
    except Exception:
        expect(not third.is_running(), f"node 3 runs, but has not caught up\n{third.log_tail(15)}")
        stops += 1
        third.start()  # it stopped because of the full disk, after space was freed
        behind.wait_whole(60)
    return stops


def given_up(behind):
    return sum(node.log_text(starts=1).count(GIVEN_UP) for node in behind.staying)


def out_of_time(context, cluster, behind):
    """The disk stalls while chunks arrive. The sender waits for that, but not for a node that is silent for 10 s."""
    third = behind.third
    behind.leave().miss(full=True)
    third.start()
    wait_until(behind.offered, 30, "a transfer begins", pause=0.02)
    stuck = faults.Strace(third, f"fdatasync,fsync:delay_enter={STUCK_SECONDS}000000")
    context.undo.append(stuck.close)
    before = given_up(behind)
    time.sleep(STUCK_SECONDS)
    stuck.close()
    third.pause()
    wait_until(lambda: given_up(behind) > before, 20, "the sender gives up")
    third.resume()
    behind.wait_whole(60)
    expect("has diverged" not in third.log_text(starts=1), f"node 3 used an incomplete copy\n{third.log_tail(15)}")
    expect(third.is_running(), "node 3 stopped because its disk stalled for a while")


def run(context):
    cluster = context.cluster(3, slot_count=2, settings=SETTINGS)
    disk = faults.SmallDisk(context, cluster.node(3).data_dir, 64)
    cluster.start()
    behind = Behind(context, cluster).fill()
    end, stops = time.monotonic() + context.seconds, []
    while not stops or time.monotonic() < end:
        stops.append(one_round(context, cluster, behind, disk))
    out_of_time(context, cluster, behind)
    context.note(f"{len(stops)} transfers met a full disk, node 3 stopped {sum(stops)} times")
    context.finish(cluster)
