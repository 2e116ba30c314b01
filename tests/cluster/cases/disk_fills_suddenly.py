# SPDX-License-Identifier: Apache-2.0
"""Another program takes all free space between two measurements of a node, and large messages arrive before the next
one. The node does not write beyond the space that it has preallocated, so no write fails. It stores messages again
when space returns."""
import os
import shutil

from tests.lib import NO_REPLY, faults
from tests.lib.context import expect, wait_until
from tests.lib.daemon import PATIENCE

from .disk_kept_full import STORAGE, has_preallocated

TITLE = "a disk fills at once, just before large sends"
CI_SECONDS = 5
SECONDS = 5
PATH = "/v1/channels/2/sudden/messages"
DISK_MIB = 256


def send(node, size, timeout=PATIENCE):
    return node.ask("POST", PATH, {"payload": "x" * size}, timeout=timeout).status


def accepts(node, size):
    try:
        return send(node, size) == 201
    except NO_REPLY:  # a node that has failed stops listening before it exits
        expect(node.is_running(), "the node has exited")
        return False


def is_compacting(cluster, node):
    names = ("rocksdb_pending_compaction_bytes", "rocksdb_running_compactions")
    return any(cluster.metric(node, name) > 0 for name in names)


def take_all_space(disk):
    """Shrinks the disk to its files in one step. Filling it can take longer than the time between two measurements."""
    wait_until(lambda: disk.resize(shutil.disk_usage(disk.directory).used), PATIENCE, "the disk has shrunk")


def run(context):
    # With so much memory, no flush is due.
    cluster = context.cluster(1, slot_count=1, settings={"storage": STORAGE | {"memory_bytes": "256MiB"}})
    node, disk = cluster.nodes[0], faults.SmallDisk(context, os.path.join(context.directory, "data"), DISK_MIB)
    os.makedirs(os.path.join(disk.directory, "node"), 0o750)
    os.symlink(os.path.join(disk.directory, "node"), node.data_dir)
    cluster.start()
    wait_until(lambda: not is_compacting(cluster, node), PATIENCE, "the compaction after the first start has ended")

    for _ in range(3):  # in case a measurement comes between the filling and the sends
        wait_until(lambda: accepts(node, 1) and has_preallocated(node), PATIENCE, "the node accepts a send")
        take_all_space(disk)
        try:
            for _ in range(3):
                send(node, 900_000, timeout=1)
        except NO_REPLY:
            pass  # the message waits for space
        expect(node.is_running(), "the node has exited")
        expect("writes wait for disk space" not in node.log_text(), "a write has met the full disk")
        expect(disk.resize(DISK_MIB << 20), "the disk has not grown")

    wait_until(lambda: accepts(node, 900_000), PATIENCE, "the node accepts a large send")
