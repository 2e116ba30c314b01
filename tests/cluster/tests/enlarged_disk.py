# SPDX-License-Identifier: Apache-2.0
"""A disk fills until sends get 507, and gets more space, twice. Compactions were off meanwhile, so the first one is much
larger than usual. It must not begin before it fits. The test needs 2 GiB of memory."""
import os
import time

from lib import faults
from lib.context import expect

TITLE = "compactions resume only when the first one fits on the disk"
CI_SECONDS = 0
SECONDS = 60
MIB = 1 << 20


def send_until_full(node):
    payload = os.urandom(MIB)
    for number in range(1000):
        expect(node.is_running(), "the node has ended")
        status, _, _ = node.get(f"/v1/channels/2/c{number % 8}/messages", 30, "POST", payload,
                                {"Content-Type": "application/octet-stream"})
        if status == 507:
            return
        time.sleep(0.02)  # the node looks at its disk once a second
    expect(False, "the disk does not fill")


def run(context):
    _, node = context.single(slot_count=1, settings={"storage": {"soft_free_bytes": "128MiB"}})
    disk = faults.SmallDisk(context, node.data_dir, 2000)
    disk.fill(800 * MIB)
    node.start().wait_ready()
    for free in (520, 600):
        send_until_full(node)
        time.sleep(4)
        os.truncate(disk.balloon, os.path.getsize(disk.balloon) + disk.free_bytes() - free * MIB)
        time.sleep(2)
    for _ in range(15):
        time.sleep(1)
        expect(node.is_running(), "the node has ended")
