# SPDX-License-Identifier: Apache-2.0
"""Something else fills the disk while many rows are in no table yet. A flush becomes due, and its table does not
fit. Nor do the entries that the Raft log would write again. The node serves reads and deletes, also after a kill. It
writes the table when there is space again.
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
FLUSH_BYTES = 24 * MIB  # with this much memory, a flush is due after so many bytes of rows
MESSAGES = "/v1/channels/2/big/messages"


def has_flushed_messages(node):
    """The first tables have only the identity of the node, and are small."""
    with contextlib.suppress(FileNotFoundError):  # a compaction has replaced a table meanwhile
        return any(os.path.getsize(path) > MIB for path in faults.files_of(node.data_dir, "db/*.sst"))
    return False


def send(node, size):
    status, _, _ = node.get(MESSAGES, 30, "POST", os.urandom(size), {"Content-Type": "application/octet-stream"})
    expect(status == 201, f"a send gives {status}")


def run(context):
    _, node = context.single(settings={"storage": STORAGE})
    disk = faults.SmallDisk(context, node.data_dir, 200)
    node.start().wait_ready()
    for _ in range(2 * FLUSH_BYTES // MIB - 1):
        send(node, MIB // 2)
    send(node, MIB // 2 - 100_000)
    disk.fill(6 * MIB)

    def delete_until_flush():
        """Each delete with erase has a record, also if it finds nothing."""
        with contextlib.suppress(OSError):  # the checks below say whether the node has ended
            ask(node, "DELETE", f"{MESSAGES}/1?erase=1&reason={'x' * 200}")
        return "cannot write the rows in memory" in node.log_text() or not node.is_running()

    with contextlib.suppress(OSError):
        ask(node, "POST", "/v1/admin/log:compact", {"keep": 47})  # frees no file, and writes the others again
    wait_until(delete_until_flush, PATIENCE, "the node tries a flush", pause=0)
    expect(node.is_running(), "the node has ended")
    expect("While appending" not in node.log_text(), "RocksDB has met the full disk")
    expect(disk.free_bytes() > 2 * MIB, f"only {disk.free_bytes()} bytes are free")

    node.kill()
    disk.empty()
    disk.fill(6 * MIB)
    node.start().wait_ready()
    ask(node, "DELETE", f"{MESSAGES}/2", expect_status=200)
    statuses = [node.get(f"{MESSAGES}/{seq}")[0] for seq in (1, 2, 3)]
    expect(statuses == [410, 410, 200], f"reads give {statuses}")
    expect(not has_flushed_messages(node), "a table was written")

    disk.empty()
    wait_until(lambda: has_flushed_messages(node), PATIENCE, "the table is written")
