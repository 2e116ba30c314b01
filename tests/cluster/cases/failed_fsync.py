# SPDX-License-Identifier: Apache-2.0
"""A sync of the log, of a new table, or of the directory fails once. Its result is unknown, so the node
stops without a reply, and after a restart all acknowledged data is there. A follower whose sync failed
does not acknowledge the entry, so its leader has no majority for it."""
import glob
import os
import re
import time

from tests.lib import faults
from tests.lib.context import PATIENCE, expect, wait_until

TITLE = "a failed fsync stops the node without a false reply"
CI_SECONDS = 5
SECONDS = 60
EXIT_FATAL = 70
SETTINGS = {"storage": {"memory_bytes": "8MiB", "soft_free_bytes": "1MiB"}}
BATCH = 500


def next_tables(folder):
    """Paths that the next files of the database will have, whatever their type."""
    numbers = [
        int(re.search(r"\d+", os.path.basename(name)).group())
        for kind in ("*.sst", "*.log", "MANIFEST-*", "OPTIONS-*")
        for name in glob.glob(os.path.join(folder, kind))
    ]
    return [os.path.join(folder, f"{max(numbers) + i:06d}.sst") for i in range(1, 60)]


def aim(context, node, what):
    folder = os.path.realpath(os.path.join(node.data_dir, "db"))
    if what == "log":
        nth = context.random.choice([1, 2, 5, 20])
        return faults.Strace(node, f"fdatasync,fsync:error=EIO:when={nth}")
    return faults.Strace(
        node, "fdatasync,fsync:error=EIO:when=1", only_path=next_tables(folder) if what == "table" else folder
    )


def press(context, client, node):
    """Writes until a memtable is written to a table and that fails."""
    end = time.monotonic() + 30
    while node.is_running() and time.monotonic() < end:
        client.batch(node, (2, f"press-{context.random.randint(0, 3)}"), BATCH, True)


def acknowledges_nothing(context):
    """Of three nodes, one is down, and the log sync of another one fails. The send must not be acknowledged."""
    cluster = context.cluster(3, slot_count=1).start()
    client = context.client(cluster, "fsync")
    leader = cluster.leader(0)
    follower, away = cluster.others(leader)
    wait_until(lambda: client.append(leader, (2, "fsync"))["status"] == 201, PATIENCE, "the first send succeeds")
    cluster.settle()
    away.kill()
    strace = faults.Strace(
        follower,
        "fdatasync,fsync:error=EIO:when=1",
        only_path=[os.path.realpath(path) for path in faults.files_of(follower.data_dir, "log/*.log")],
    )
    context.undo.append(strace.close)
    sent = client.append(leader, (2, "fsync"))
    code = follower.wait_end()
    strace.close()
    expect(strace.injected() > 0, "no sync of the follower's log failed")
    expect(sent["status"] != 201, "a send was acknowledged that only the leader had synced")
    expect(code == EXIT_FATAL, f"the follower exited with {code}, not {EXIT_FATAL}")
    cluster.start([follower, away])
    context.finish(cluster)


def run(context):
    acknowledges_nothing(context)
    context.history.records.clear()  # belongs to a cluster that was already checked
    cluster, node = context.single(settings=SETTINGS)
    node.start().wait_ready()
    client = context.client(cluster)
    context.load(cluster, senders=2, deleters=2, retriers=1, rate=300)
    end, rounds = time.monotonic() + context.seconds, 0
    while rounds < 3 or time.monotonic() < end:
        what = ("log", "table", "folder")[rounds % 3]
        context.traffic(context.random.uniform(0.3, 1.0))
        strace = aim(context, node, what)
        context.undo.append(strace.close)
        if what != "log":
            press(context, client, node)
        code = node.wait_end()
        strace.close()
        expect(strace.injected() > 0, f"{what}: nothing was injected")
        expect(code == EXIT_FATAL, f"{what}: exited with {code}, not {EXIT_FATAL}")
        line = next((each for each in node.log_text(starts=1).splitlines() if " error " in each), "")
        expect("detail=" in line, "the log does not say why the node stopped")
        node.start().wait_ready()
        rounds += 1
    context.note(f"{rounds} failed syncs: of the log, of tables and of the directory in turn")
    context.finish(cluster)
