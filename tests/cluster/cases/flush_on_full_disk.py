# SPDX-License-Identifier: Apache-2.0
"""Something else fills the disk while many rows are only in memory. A flush becomes due, and its table does not
fit. Nor do the entries that the Raft log would write again. The node keeps the rows in memory and serves reads and
deletes. It writes the table when there is space again.
"""
import contextlib
import os

from tests.lib import faults
from tests.lib.context import PATIENCE, expect, wait_until
from tests.lib.members import ask

TITLE = "a flush that does not fit on the disk waits"
CI_SECONDS = 10
SECONDS = 10
MIB = 1 << 20
STORAGE = {"memory_bytes": "256MiB", "soft_free_bytes": "32MiB", "hard_free_bytes": "16MiB", "ballast_bytes": 0}
MESSAGES = "/v1/channels/2/big/messages"


def tables(node):
    return [name for name in os.listdir(os.path.join(node.data_dir, "db")) if name.endswith(".sst")]


def run(context):
    _, node = context.single(settings={"storage": STORAGE})
    disk = faults.SmallDisk(context, node.data_dir, 200)
    node.start().wait_ready()
    for _ in range(20):
        status, _, _ = node.get(
            MESSAGES, 30, "POST", os.urandom(MIB // 2), {"Content-Type": "application/octet-stream"}
        )
        expect(status == 201, f"a send gives {status}")
    before = tables(node)
    disk.fill(4 * MIB)
    with contextlib.suppress(OSError):  # the checks below say whether the node has ended
        ask(node, "POST", "/v1/admin/log:compact", {})
    wait_until(
        lambda: "cannot write the rows in memory" in node.log_text() or not node.is_running(),
        PATIENCE,
        "the node tries a flush",
    )
    expect(node.is_running(), "the node has ended")
    expect(disk.free_bytes() > 2 * MIB, f"only {disk.free_bytes()} bytes are free")
    ask(node, "DELETE", f"{MESSAGES}?start_seq=1&end_seq=1", expect_status=200)
    expect(node.get(MESSAGES + "/2")[0] == 200, "a message cannot be read")
    disk.empty()
    wait_until(lambda: tables(node) != before, PATIENCE, "the table is written")
