# SPDX-License-Identifier: Apache-2.0
"""A compaction on a nearly full disk stops when its new tables do not fit. A purge without space waits. The node says
so, and continues to serve reads and deletes, also after a kill that left an unfinished table on the last free bytes.
When there is space again, it purges without a further request."""
import contextlib
import glob
import json
import os

from tests.lib import faults
from tests.lib.checks import NO_REPLY, PATIENCE, happens
from tests.lib.context import expect, wait_until
from tests.lib.members import ask

TITLE = "a purge or compaction takes only the space that there is"
CI_SECONDS = 15
SECONDS = 15
MIB = 1 << 20
STORAGE = {"memory_bytes": "32MiB", "soft_free_bytes": "128MiB", "hard_free_bytes": "64MiB", "ballast_bytes": 0}
RESERVE_BYTES = 32 * MIB  # a compaction stops at half of hard_free_bytes
MESSAGES = "/v1/channels/2/big/messages"


def delete(node, seq):
    return ask(node, "DELETE", f"{MESSAGES}?start_seq={seq}&end_seq={seq}&erase=1", expect_status=200)[1]["delete_id"]


def wait_for(node, gone, **wanted):
    def is_so():
        expect(node.is_running(), "the node has ended")
        replica = json.loads(node.get(f"/v1/deletes/{gone}")[2]).get("replicas", [{}])[0]
        return all(replica.get(name) == value for name, value in wanted.items())

    wait_until(is_so, 120, f"delete {gone} has {wanted}", pause=0.2)


def compact(node):
    """Returns the job when it has ended."""
    job = "/v1/jobs/" + ask(node, "POST", "/v1/admin/compactions", {"family": "messages"}, 202)[1]["id"]
    wait_until(lambda: ask(node, "GET", job)[1]["state"] not in ("queued", "running"), 60, "the compaction ends")
    return ask(node, "GET", job)[1]


def store_messages(node):
    """Ends with a compaction, so that none is running when the disk is filled: its end would free space."""
    for _ in range(120):
        status, _, _ = node.get(
            MESSAGES, 30, "POST", os.urandom(MIB // 2), {"Content-Type": "application/octet-stream"}
        )
        expect(status == 201, f"a send gives {status}")
    job = compact(node)
    expect(job["state"] == "done", f"the first compaction: {job}")


def compaction_stops(node, disk):
    """The compaction can begin, but its tables do not fit. The old ones are held open, as by a reader. Otherwise each
    part of the compaction would free the space for the next."""
    with contextlib.ExitStack() as stack:
        for path in glob.glob(os.path.join(node.data_dir, "db/*.sst")):
            with contextlib.suppress(FileNotFoundError):  # replaced by the first compaction, and removed just now
                stack.enter_context(open(path, "rb"))
        disk.fill(RESERVE_BYTES + 4 * MIB)
        job = compact(node)
    expect(job["state"] == "failed" and "free space" in json.dumps(job), f"the compaction: {job}")


def purge_waits(node, disk):
    # An erasure rewrites single tables, for which a few MiB would be enough.
    disk.fill(RESERVE_BYTES - 4 * MIB)
    gone = delete(node, 1)
    wait_for(node, gone, blocked_by=["disk"])
    delete(node, 2)
    expect(node.get(MESSAGES + "/3")[0] == 200, "a message cannot be read")
    node.kill()
    with open(os.path.join(node.data_dir, "db/999999.sst"), "wb") as file:
        os.posix_fallocate(file.fileno(), 0, disk.free_bytes())
    node.start().wait_ready(60, path="/livez")
    wait_for(node, gone, blocked_by=["disk"])
    disk.empty()
    wait_for(node, gone, state="purged")


def run(context):
    cluster, node = context.single(settings={"storage": STORAGE})
    disk = faults.SmallDisk(context, node.data_dir, 500)
    # The Raft log gets its own disk. Otherwise the node would shorten it, and so make room for the purge.
    faults.SmallDisk(context, os.path.join(node.data_dir, "log"), 500)
    node.start().wait_ready()
    try:
        store_messages(node)
        compaction_stops(node, disk)
        expect(cluster.metric(node, "rocksdb_background_errors") == 0, "the compaction has met the full disk")
        purge_waits(node, disk)
    except NO_REPLY:  # a node that ends closes its connections first
        expect(not happens(lambda: not node.is_running(), PATIENCE), "the node has ended")
        raise
