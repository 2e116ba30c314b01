# SPDX-License-Identifier: Apache-2.0
"""RocksDB's write-ahead log is removed or cut while its node is stopped. It had the install that brought the node its
deletes. No message returns, and no term is forgotten."""
import os
import shutil

from tests.lib import faults
from tests.lib.behind import SNAP, Behind
from tests.lib.context import PATIENCE, expect, wait_until

TITLE = "the write-ahead log of RocksDB is removed or cut"
CI_SECONDS = 0
SECONDS = 15


def remove(node):
    for path in faults.files_of(node.data_dir):
        os.remove(path)


def cut(node):
    for path in faults.files_of(node.data_dir):
        faults.cut(path, os.path.getsize(path) // 2)


def run(context):
    cluster = context.cluster(3, slot_count=1, settings={"cluster": SNAP}).start()
    behind = Behind(context, cluster).fill(2)
    third = behind.third
    for damage, full in ((remove, False), (cut, True)):
        cluster.wait_saved(third)
        behind.leave().miss(full).third.start()
        behind.wait_whole()
        term = wait_until(lambda: cluster.slot(third, 0), PATIENCE, "the state of the slot")["term"]
        third.kill()
        copy = third.data_dir + f".{damage.__name__}"
        shutil.copytree(third.data_dir, copy)
        damage(third)
        third.start()
        wait_until(lambda: not third.is_running() or cluster.slot(third, 0), PATIENCE, "the node answers or exits")
        if not third.is_running():  # else the rows were in a table, or in what remains of the log
            expect("the disk has lost" in third.log_text(starts=1), "the node does not say why it cannot start")
            context.note(f"{damage.__name__}: the node refused to start")
            faults.put_back(copy, third.data_dir)
            third.start()
        found = wait_until(lambda: cluster.slot(third, 0), PATIENCE, "the node answers")
        expect(found["term"] >= term, f"the term went back from {term}: {found}")
        behind.wait_whole()
        cluster.settle()
    context.finish(cluster)
