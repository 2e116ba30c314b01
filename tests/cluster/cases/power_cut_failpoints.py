# SPDX-License-Identifier: Apache-2.0
"""The power of a node is cut at a critical moment: before a memtable is written, between chunks of a full
copy, around its last batch, during a log compaction, or between a synced batch and the update of the
promise file. The node recovers, or reports that it lost data that it had promised to keep."""
import contextlib
import time

from tests.lib import Failure, faults, happens
from tests.lib.behind import SNAP, Behind
from tests.lib.context import expect, wait_until

TITLE = "power cut during a flush, a compaction, a promise update or a full copy"
CI_SECONDS = 0
SECONDS = 200
SETTINGS = {"cluster": SNAP, "storage": {"memory_bytes": "8MiB", "soft_free_bytes": "1MiB"}}
INSTALL = ["receiver.marked", "receiver.wrote", "install.last", "install.written", "install.synced", "receiver.durable"]
ALWAYS = [
    "store.flush",
    "store.half_flushed",
    "compact.begin",
    "compact.synced",
    "promise.page",
    "promise.begin",
    "promise.written",
    "promise.synced",
    "write.begin",
    "write.synced",
    "apply.flush",
    "apply.written",
    "store.boot",
    "store.booted",
]


def cut_at(context, cluster, behind, disks, name):
    """Returns whether the failpoint was reached."""
    third = behind.third
    is_install = name in INSTALL
    behind.leave()
    if is_install:
        behind.miss(full=context.random.random() < 0.5)
    nth = 1 if is_install or name.startswith("store") else context.random.randint(1, 60)
    third.start(fail=f"{name}:sleep=20000:{nth}")
    load = context.load(cluster, senders=2, deleters=3, rate=150)

    def there():
        if name.startswith("compact"):
            cluster.admin("/v1/admin/log:compact", {}, among=behind.staying)
        if "flush" in name and name.startswith("store"):
            with contextlib.suppress(Failure):  # the node is still starting, or already has a compaction
                cluster.admin("/v1/admin/compactions", {}, among=[third], timeout=2)
        return third.failed_at() == name or not third.is_running()

    happens(there, 10)
    was_reached = third.failed_at() == name
    faults.power_cut([third], disks)
    load.stop()
    context.loads.remove(load)
    third.start()
    wait_until(lambda: behind.is_caught_up() or not third.is_running(), 60, f"{name}: up to date")
    expect(third.is_running(), f"{name}: it does not start\n{third.log_tail(12)}")
    return was_reached


def run(context):
    cluster = context.cluster(3, settings=SETTINGS)
    disks = {3: faults.PowerDisk(context, cluster.node(3).data_dir)}
    cluster.start()
    behind = Behind(context, cluster).fill()
    names = ALWAYS + INSTALL
    context.random.shuffle(names)
    end, reached, missed = time.monotonic() + context.seconds, [], []
    for name in names:
        (reached if cut_at(context, cluster, behind, disks, name) else missed).append(name)
        if time.monotonic() > end:
            break
    expect(reached, f"none of these failpoints was reached: {missed}")
    context.note(f"power cut at {len(reached)} failpoints" + (f", not reached: {missed}" if missed else ""))
    context.forgive_read_errors(("read", "delete"))  # in progress while the power was cut
    context.finish(cluster)
