# SPDX-License-Identifier: Apache-2.0
"""A node that catches up is killed at each step: around its marker, between chunks, and around the last
batch. It never serves, shows or leads incomplete data, and catches up after the next start."""
import time

from tests.lib import daemon
from tests.lib.behind import SNAP, Behind
from tests.lib.context import PATIENCE, expect, wait_until

TITLE = "a node is killed at each step of a catch-up, by a delta and by a full copy"
CI_SECONDS = 0
SECONDS = 260
FIRST = ["receiver.rows", "receiver.marked", "install.written"]


def points(context):
    """The failpoints of a catch-up, most important first, then again at a later chunk."""
    names = [n for n in daemon.failpoints() if n.split(".")[0] in ("receiver", "install")]
    rest = sorted(set(names) - set(FIRST) - {"receiver.resume"})
    context.random.shuffle(rest)
    for nth in (1, 2):
        for name in FIRST + rest:
            yield name, nth if name in ("receiver.rows", "receiver.wrote") else 1
    yield "receiver.resume", 1


def start_alone(behind):
    """Starts the node while the others are paused, so only its disk can tell it that a slot is incomplete."""
    cluster, third = behind.cluster, behind.third
    for node in behind.staying:
        node.pause()
    third.start()
    states = [
        wait_until(lambda slot=slot: cluster.slot(third, slot), PATIENCE, f"node {third.id} shows slot {slot}")[
            "replica_state"
        ]
        for slot in range(cluster.slot_count)
    ]
    for node in behind.staying:
        node.resume()
    expect("installing" in states, f"node {third.id} has forgotten its open catch-up: {states}")


def one_point(behind, name, nth, full):
    """Returns whether the failpoint was reached."""
    third = behind.third
    behind.leave().miss(full)
    if name == "receiver.resume":  # reached only after a second start
        third.start(fail="receiver.wrote:abort")
        wait_until(lambda: not third.is_running() or behind.is_caught_up(), PATIENCE, "the first catch-up")
    if third.is_running():
        return False
    third.start(fail=f"{name}:abort:{nth}")
    wait_until(
        lambda: not third.is_running() or behind.is_caught_up(),
        PATIENCE,
        f"{name} is reached or the node has caught up",
    )
    was_reached = not third.is_running()
    if was_reached:
        expect(third.failed_at() == name, f"the node stopped for another reason\n{third.log_tail(15)}")
        if name == "receiver.rows":
            start_alone(behind)
        else:
            third.start()
    behind.wait_whole()
    return was_reached


def run(context):
    chosen = list(points(context))
    cluster = context.cluster(3, settings={"cluster": SNAP}).start()
    behind = Behind(context, cluster).fill()
    end, reached, missed = time.monotonic() + context.seconds, [], []
    for number, (name, nth) in enumerate(chosen):
        for full in (number % 2 == 0, number % 2 == 1):
            is_reached = one_point(behind, name, nth, full)
            (reached if is_reached else missed).append(f"{name}:{nth}{' full' if full else ''}")
            if time.monotonic() > end:
                break
        if time.monotonic() > end:
            break
    expect(reached, f"no failpoint was reached: {missed}")
    context.note(f"killed at {len(reached)} steps" + (f", not reached: {missed}" if missed else ""))
    context.finish(cluster)
