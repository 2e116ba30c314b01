# SPDX-License-Identifier: Apache-2.0
"""Another program uses up the inodes of a disk that has free bytes. The node refuses sends and answers reads. It
recovers without a restart. A start meanwhile says what it needs."""
import contextlib
import itertools
import os
import shutil
import subprocess

from tests.lib import faults
from tests.lib.context import expect

from .disk_kept_full import CHANNEL, STORAGE, wait_for_status, wait_noticed

TITLE = "a disk runs out of inodes"
CI_SECONDS = 5
SECONDS = 5


def take_inodes(folder):
    os.makedirs(folder)
    with contextlib.suppress(OSError):
        for number in itertools.count():
            os.mknod(os.path.join(folder, str(number)))


def run(context):
    cluster, node = context.single(settings={"storage": STORAGE})
    disk = faults.SmallDisk(context, os.path.join(context.directory, "data"), 64)
    subprocess.run(["mount", "-o", "remount,nr_inodes=500", disk.directory], check=True)
    os.makedirs(os.path.join(disk.directory, "node"), 0o750)
    os.symlink(os.path.join(disk.directory, "node"), node.data_dir)
    cluster.start()
    client, other = context.client(cluster), os.path.join(disk.directory, "other")
    wait_for_status([node], 201, lambda n: client.append(n, CHANNEL), "accepts a send")

    take_inodes(other)
    wait_noticed(node)
    expect(client.append(node, CHANNEL)["status"] == 507, "a send is not refused")
    expect(client.read(node, CHANNEL)["status"] == 200, "a read fails")
    shutil.rmtree(other)
    wait_for_status([node], 201, lambda n: client.append(n, CHANNEL), "accepts sends again")

    node.kill()
    take_inodes(other)
    expect(node.start().wait_end() == 1 and "free inodes" in node.log_text(1), node.log_tail())
    shutil.rmtree(other)
    node.start().wait_ready()
    context.finish(cluster)
