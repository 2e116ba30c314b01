# SPDX-License-Identifier: Apache-2.0
"""Another program takes all free space between two measurements of a node, and large messages arrive before the next
one. The node does not write beyond the space that it has preallocated, so it keeps running. It stores messages again
when space returns."""
import os

from tests.lib import NO_REPLY, faults
from tests.lib.context import expect, wait_until
from tests.lib.daemon import PATIENCE

from .disk_kept_full import STORAGE, has_preallocated

TITLE = "a disk fills at once, just before large sends"
CI_SECONDS = 5
SECONDS = 5
PATH = "/v1/channels/2/sudden/messages"


def send(node, size, timeout=PATIENCE):
    return node.ask("POST", PATH, {"payload": "x" * size}, timeout=timeout).status


def accepts(node, size):
    try:
        return send(node, size) == 201
    except NO_REPLY:  # a node that has failed stops listening before it exits
        expect(node.is_running(), "the node has exited")
        return False


def run(context):
    # With so much memory, no flush is due. A table that meets a full disk does end the node.
    cluster = context.cluster(1, slot_count=1, settings={"storage": STORAGE | {"memory_bytes": "256MiB"}})
    node, disk = cluster.nodes[0], faults.SmallDisk(context, os.path.join(context.directory, "data"), 256)
    os.makedirs(os.path.join(disk.directory, "node"), 0o750)
    os.symlink(os.path.join(disk.directory, "node"), node.data_dir)
    cluster.start()

    for _ in range(2):  # in case a measurement comes between the filling and the sends
        wait_until(lambda: accepts(node, 1) and has_preallocated(node), PATIENCE, "the node accepts a send")
        disk.fill(0)
        try:
            for _ in range(3):
                send(node, 900_000, timeout=1)
        except NO_REPLY:
            pass  # the message waits for space
        expect(node.is_running(), "the node has exited")
        disk.empty()

    wait_until(lambda: accepts(node, 900_000), PATIENCE, "the node accepts a large send")
