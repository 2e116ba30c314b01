# SPDX-License-Identifier: Apache-2.0
"""A node returns, and needs a copy that is larger than its disk. The copy stops before the hard mark, and the node runs
and can start. When the disk is larger, the copy ends without a further request."""
from tests.lib import faults
from tests.lib.context import PATIENCE, expect, wait_until

TITLE = "a copy that does not fit on the disk waits"
CI_SECONDS = 15
SECONDS = 15
MIB = 1 << 20
STORAGE = {"memory_bytes": "8MiB", "soft_free_bytes": "16MiB", "hard_free_bytes": "8MiB", "ballast_bytes": 0}
MESSAGES = "/v1/channels/2/big/messages"
COUNT = 60


def is_compacted(cluster):
    """The request also succeeds if a node was too slow for it."""
    cluster.admin("/v1/admin/log:compact", {})
    return all((cluster.slot(node, 0) or {}).get("first_index", 0) > COUNT for node in cluster.awake())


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
    disk.fill(24 * MIB)
    for _ in range(2):
        small.start()
        wait_until(
            lambda: "the copy would leave less" in small.log_text(1) or not small.is_running(), 60, "the copy stops"
        )
        expect(small.is_running(), "the node has ended")
        expect(disk.free_bytes() > 4 * MIB, f"only {disk.free_bytes()} bytes are free")
        small.kill()
    small.start()
    disk.empty()
    wait_until(lambda: "catch-up done" in small.log_text(1), 60, "the copy ends")
