# SPDX-License-Identifier: Apache-2.0
"""A node stops at each failpoint, as leader and as follower, under load, while logs are compacted, the
delete log is collected, and a third node catches up. If the failpoint can also return an error, this is
tested as well. The next start succeeds with all data, without a repair."""
import time

from tests.lib import daemon
from tests.lib.behind import SNAP, Behind
from tests.lib.context import PATIENCE, elapse, expect, wait_until

from . import abort_in_jobs

TITLE = "a node is stopped at every failpoint, as leader and as follower"
CI_SECONDS = 0
SECONDS = 600
EXIT_FATAL = 70
OFTEN = ("apply", "write", "promise")  # reached many times a second
UNSOUND = ("damaged", "quarantined", "diverged")
BATCHES = 12  # about a third of them are in the middle of an event loop round


def cases(context):
    """Returns (name, action, nth, role) for all failpoints that this test reaches, in random order."""
    found = []
    for name, can_fail in sorted(daemon.failpoints().items()):
        if name in abort_in_jobs.PLACES:
            continue
        nth = context.random.randint(1, 200) if name.startswith(OFTEN) and name != "promise.synced" else 1
        roles = {
            "sender": ["leader"],
            "receiver": ["third"],
            "install": ["third"],
            "collect": ["leader"],
            "store": ["third"],
        }.get(name.split(".")[0], ["leader", "third"])
        found += [(name, "error" if can_fail else "abort", nth, role) for role in roles]
    context.random.shuffle(found)
    return found


def stir(cluster, behind, kind):
    """Causes the work that reaches the rarer failpoints."""
    path = {"store": "/v1/admin/compactions"}.get(kind, "/v1/admin/log:compact")
    nodes = [behind.third] if kind == "store" else [n for n in cluster.nodes if n.is_running()]
    try:
        cluster.admin(path, {}, among=nodes, timeout=2)
    except daemon.Failure:
        pass  # an election is in progress or the node has stopped: try again later


def collect(context, cluster, behind):
    """Collects the delete log while nothing is written, after its records were read."""
    context.collected += cluster.deletes(behind.staying[0])
    try:
        cluster.admin("/v1/admin/delete-log:collect", {"force_floor": True}, among=behind.staying, timeout=8)
    except daemon.Failure:
        pass  # the leader stopped at the failpoint


def one_case(context, cluster, behind, case):
    """Returns whether the failpoint was reached."""
    name, action, nth, role = case
    kind = name.split(".")[0]
    behind.leave()
    if kind in ("sender", "receiver", "install", "collect"):
        behind.miss(full=context.random.random() < 0.5)
    text = f"{name}:{action}:{nth}"
    if name == "receiver.resume":
        behind.third.start(fail="receiver.wrote:abort")
        wait_until(lambda: not behind.third.is_running() or behind.is_caught_up(), PATIENCE, "a first catch-up")
        behind.third.kill()
    if role == "leader":  # both possible leaders, one after the other
        for node in behind.staying:
            node.kill()
            node.start(fail=text)
            wait_until(
                lambda n=node: n.is_ready() or not all(m.is_running() for m in behind.staying),
                PATIENCE,
                "the node serves or has stopped",
            )
            if not all(m.is_running() for m in behind.staying):
                break
    if kind == "collect":
        collect(context, cluster, behind)
    load = context.load(cluster, senders=1, deleters=3, rate=120)
    behind.third.start(fail=text if role == "third" else None)
    armed = [behind.third] if role == "third" else behind.staying
    end = time.monotonic() + 12
    while all(n.is_running() for n in armed) and time.monotonic() < end:
        if kind in ("compact", "store"):
            stir(cluster, behind, kind)
        elapse(0.1)
    load.stop()
    context.loads.remove(load)
    was_reached = False
    for node in [n for n in armed if n.failed_at() is not None]:
        was_reached = True
        code = node.wait_end()
        wanted = -9 if action == "abort" else EXIT_FATAL
        expect(code == wanted, f"{text}: node {node.id} exited with {code}, not {wanted}\n{node.log_tail(12)}")
    for node in cluster.nodes:  # includes nodes that did not reach the failpoint
        if not node.is_running():
            expect(
                node.failed_at() is not None,
                f"{text}: node {node.id} stopped for another reason\n{node.log_tail(12)}",
            )
            node.start()
        elif node in armed:  # remove the failpoint, or the node would stop there later
            node.kill()
            node.start()
    behind.wait_whole(90)
    expect_sound(cluster.nodes, text)
    return was_reached


def expect_sound(nodes, text):
    """Checks in the log that a node found its data intact at the start. The other nodes would repair damaged
    data, so later checks would not show it."""
    for node in nodes:
        for line in node.log_text().splitlines():
            expect(not any(word in line for word in UNSOUND), f"{text}: node {node.id}: {line}")


def between_batches(context, cluster, behind):
    """Node 3 is killed after some batch of rows, several times. Each batch must have whole commands."""
    load = context.load(cluster, senders=1, deleters=3, rate=120)
    for _ in range(BATCHES):
        behind.third.kill()
        behind.third.start(fail=f"store.wrote:abort:{context.random.randint(5, 80)}")
        expect(behind.third.wait_end() == -9, "node 3 does not stop after a batch")
    behind.third.start()
    behind.wait_whole(90)
    load.stop()
    context.loads.remove(load)
    expect_sound([behind.third], "between two batches")


def run(context):
    cluster = context.cluster(3, settings={"cluster": SNAP, "storage": {"soft_free_bytes": "1MiB"}}).start()
    behind = Behind(context, cluster).fill()
    between_batches(context, cluster, behind)
    end, reached, missed = time.monotonic() + context.seconds, 0, []
    for case in cases(context):
        if one_case(context, cluster, behind, case):
            reached += 1
        else:
            missed.append(f"{case[0]} ({case[3]})")
        if time.monotonic() > end and reached > 0:
            break
    expect(reached > 0, "no failpoint was reached")
    context.note(f"stopped at {reached} places" + (f", not reached: {missed}" if missed else ""))
    context.finish(cluster)
