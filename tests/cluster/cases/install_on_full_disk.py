# SPDX-License-Identifier: Apache-2.0
"""A node returns, and needs a copy that is larger than its disk. The copy stops before the hard mark, and the node runs
and can start. When the disk is larger, the copy ends without a further request."""
import contextlib

from tests.lib import faults, happens
from tests.lib.context import PATIENCE, expect, wait_until

TITLE = "a copy that does not fit on the disk waits"
CI_SECONDS = 15
SECONDS = 15
MIB = 1 << 20
STORAGE = {"memory_bytes": "16MiB", "soft_free_bytes": "16MiB", "hard_free_bytes": "8MiB", "ballast_bytes": 0}
MESSAGES = "/v1/channels/2/big/messages"
COUNT = 100


def is_compacted(cluster):
    """The request also succeeds if a node was too slow for it."""
    cluster.admin("/v1/admin/log:compact", {})
    return all((cluster.slot(node, 0) or {}).get("first_index", 0) > COUNT for node in cluster.awake())


def wait_until_copy_stops(node):
    wait_until(lambda: "the copy would leave less" in node.log_text(1) or not node.is_running(), 60, "the copy stops")


def copy_beside_a_slow_compaction(cluster, node, disk):
    """A compaction begins while it still fits, and writes its tables only after the copy has stopped."""
    others = [other for other in cluster.nodes if other is not node]
    for other in others:
        other.pause()  # the copy must not begin before the compactions are slow
    node.start()
    wait_until(lambda: "lethed: serving" in node.log_text(1), PATIENCE, "the node has started")
    with contextlib.closing(faults.Strace(node, "write:delay_enter=60000000", only_threads=["rocksdb:low"])):
        for other in others:
            other.resume()
        wait_until_copy_stops(node)

    def has_too_little_space():
        return disk.free_bytes() <= 4 * MIB or not node.is_running()

    expect(not happens(has_too_little_space, 2, pause=0.001), "the compaction has taken the reserve")
    node.kill()


def run(context):
    cluster = context.cluster(3, slot_count=1, settings={"storage": STORAGE})
    first, small = cluster.node(1), cluster.node(3)
    disk = faults.SmallDisk(context, small.data_dir, 200)
    cluster.start()
    cluster.settle()
    small.stop()
    for number in range(COUNT):
        headers = {"Content-Type": "application/octet-stream"}
        wait_until(
            lambda: first.get(
                f"{MESSAGES}?client_msg_no={number}&from_uid=u",
                PATIENCE,
                "POST",
                context.random.randbytes(MIB // 2),
                headers,
            )[0]
            in (200, 201, 409),
            PATIENCE,
            "a message is stored",
        )
    wait_until(lambda: is_compacted(cluster), PATIENCE, "the logs are compacted", pause=0.2)
    # Enough for a compaction to begin. With much more, level 0 would fill up first, and stall the copy.
    disk.fill(43 * MIB)
    copy_beside_a_slow_compaction(cluster, small, disk)
    for _ in range(2):
        small.start()
        wait_until_copy_stops(small)
        expect(small.is_running(), "the node has ended")
        expect(disk.free_bytes() > 4 * MIB, f"only {disk.free_bytes()} bytes are free")
        small.kill()
    small.start()
    disk.empty()
    wait_until(lambda: "catch-up done" in small.log_text(1), 60, "the copy ends")
