# SPDX-License-Identifier: Apache-2.0
"""A disk fills until sends get 507, and gets more space, several times. Compactions were off meanwhile, so the first
one is much larger than usual. It must not begin before it fits. The test needs 3 GiB of memory."""
import os

from tests.lib import faults
from tests.lib.checks import NO_REPLY
from tests.lib.context import PATIENCE, elapse, expect, stays, wait_until

TITLE = "compactions resume only when the first one fits on the disk"
CI_SECONDS = 0
SECONDS = 60
MIB = 1 << 20


def send_until_full(node):
    payload = os.urandom(MIB)
    for number in range(1000):
        expect(node.is_running(), "the node has ended")
        status, _, _ = node.get(
            f"/v1/channels/2/c{number % 8}/messages", 30, "POST", payload, {"Content-Type": "application/octet-stream"}
        )
        if status == 507:
            return
        elapse(0.02)  # the node looks at its disk once a second
    expect(False, "the disk does not fill")


def wait_for_compactions(cluster, node):
    """On a busy machine they need long to fill the disk."""

    def have_ended():
        expect(node.is_running(), "the node has ended")
        return cluster.metric(node, "rocksdb_running_compactions") == 0

    wait_until(have_ended, 5 * PATIENCE, "the compactions end", pause=0.5, ignore=NO_REPLY)


def run(context):
    cluster, node = context.single(slot_count=1, settings={"storage": {"soft_free_bytes": "128MiB"}})
    disk = faults.SmallDisk(context, node.data_dir, 2700)
    disk.fill(900 * MIB)
    node.start().wait_ready()

    def fill():
        send_until_full(node)
        elapse(4)
        wait_for_compactions(cluster, node)

    def enlarge(free_mib):
        os.truncate(disk.balloon, os.path.getsize(disk.balloon) + disk.free_bytes() - free_mib * MIB)
        elapse(2)

    # At first compactions are on, and the sends may take the space of one that has begun. RocksDB then retries it each
    # second, and counts each retry as an error, until a flush switches compactions off. So the count begins only after
    # a round of flushes with too little space. A usual compaction needs 512 MiB and the reserve, so 520 is too little.
    fill()
    enlarge(520)
    fill()
    errors = cluster.metric(node, "rocksdb_background_errors")

    # 700 is enough for a usual compaction, even after a flush. But each round with 520 adds about 380 MiB to level 0,
    # so three of them make its compaction far larger.
    for _ in range(2):
        enlarge(520)
        fill()
    enlarge(700)
    stays(node.is_running, 15, "the node runs")
    wait_for_compactions(cluster, node)
    expect(cluster.metric(node, "rocksdb_background_errors") == errors, "a compaction has failed")

    tables = cluster.metric(node, "rocksdb_live_sst_bytes")
    expect(tables > disk.free_bytes(), f"a compaction of all {tables:.0f} bytes fits, so nothing was tested")
