# SPDX-License-Identifier: Apache-2.0
"""Three nodes share a disk. Another program fills it to the last byte, and no ballast file can give space
back. The nodes go on answering reads, also when the leader is killed and one of the others lacks an entry. They
accept sends again when space returns, without a restart."""
import os

from tests.lib import faults
from tests.lib.context import expect, wait_until
from tests.lib.daemon import PATIENCE
from tests.lib.history import slot_of

TITLE = "another program keeps the disk of three nodes full"
CI_SECONDS = 9
SECONDS = 9
CHANNEL = (2, "kept-full")
STORAGE = {"memory_bytes": "8MiB", "soft_free_bytes": "16MiB", "hard_free_bytes": "8MiB", "ballast_bytes": 0}


def has_preallocated(node):
    newest = os.stat(max(faults.files_of(node.data_dir, "db/*.log")))
    return newest.st_blocks * 512 > newest.st_size + (256 << 10)


def wait_for_status(nodes, status, request, what):
    for node in nodes:
        wait_until(lambda n=node: request(n)["status"] == status, PATIENCE, f"node {node.id} {what}")


def wait_noticed(*nodes):
    """Waits until the nodes know that their disk is full. An earlier send could be logged but not applied, and would
    then block the reads of its slot (docs/limits.md)."""
    for node in nodes:
        wait_until(lambda n=node: "the disk is full" in n.log_text(1), PATIENCE, f"node {node.id} notices a full disk")


def run(context):
    # With so many slots, an election writes more than fits into the last block of a file.
    cluster = context.cluster(3, slot_count=32, proxied=True, settings={"storage": STORAGE})
    disk = faults.SmallDisk(context, os.path.join(context.directory, "data"), 64)
    for node in cluster.nodes:
        os.makedirs(os.path.join(disk.directory, str(node.id)), 0o750)
        os.symlink(os.path.join(disk.directory, str(node.id)), node.data_dir)
    cluster.start()
    client = context.client(cluster)
    wait_for_status(cluster.nodes, 201, lambda node: client.append(node, CHANNEL), "accepts a send")
    cluster.settle()
    wait_until(lambda: all(map(has_preallocated, cluster.nodes)), PATIENCE, "the nodes preallocate space")

    killed = cluster.leader(slot_of(CHANNEL[1], cluster.slot_count))
    others = cluster.others(killed)
    cluster.cut_off(others[0])
    wait_for_status([killed], 201, lambda node: client.append(node, CHANNEL), "accepts a send that one node misses")

    disk.fill(0)
    wait_noticed(*cluster.nodes)
    killed.kill()
    cluster.proxy.heal()
    wait_for_status(others, 200, lambda node: client.read(node, CHANNEL), "reads under a new leader")
    wait_for_status(others, 507, lambda node: client.append(node, CHANNEL), "refuses sends")
    expect(disk.free_bytes() == 0, "the disk did not stay full")

    disk.empty()
    wait_for_status(others, 201, lambda node: client.append(node, CHANNEL), "accepts sends again")
    killed.start().wait_ready()
    context.finish(cluster)
