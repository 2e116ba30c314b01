# SPDX-License-Identifier: Apache-2.0
"""RocksDB's write-ahead log is removed, cut or damaged while its node is down. The log had the install that brought the
node its deletes, so the node must refuse to start. It starts when the log is put back. After a clean stop, it needs no
such log. A single node gets its messages back with a restore, from its tables and its Raft log."""
import os
import shutil

from tests.lib import faults
from tests.lib.behind import SNAP, Behind
from tests.lib.context import PATIENCE, expect, wait_until
from tests.lib.programs import free_port
from tests.lib.rescue import lethed, new_node, restore, served, whole_channel

TITLE = "the write-ahead log of RocksDB is removed, cut or damaged"
CI_SECONDS = 15
SECONDS = 15
MESSAGES = "/v1/channels/2/room/messages"


def cut(path):
    faults.cut(path, min(20, os.path.getsize(path)))


def flip(path):
    if os.path.getsize(path) > 0:
        faults.flip(path, 10, 0)


def damage_wal(node, damage):
    for path in faults.files_of(node.data_dir):
        damage(path)


def expect_refusal(node):
    node.start()
    wait_until(lambda: not node.is_running(), PATIENCE, "the node exits")
    expect("lost a part of the write-ahead log" in node.log_text(starts=1), f"no reason is given:\n{node.log_tail(5)}")


def in_a_cluster(context):
    cluster = context.cluster(3, slot_count=1, settings={"cluster": SNAP}).start()
    behind = Behind(context, cluster).fill(2)
    third = behind.third
    for damage, full in ((os.remove, False), (cut, True), (flip, False)):
        behind.leave().miss(full).third.start()
        behind.wait_whole()
        # A purge may have flushed the install. This gives the log a synced batch in any case.
        behind.batch(behind.channels[0], 1)
        cluster.settle()
        cluster.admin("/v1/admin/log:compact", {})
        third.kill()
        copy = shutil.copytree(third.data_dir, f"{third.data_dir}.{damage.__name__}")

        damage_wal(third, damage)
        expect_refusal(third)

        for path in faults.files_of(copy):
            shutil.copy(path, os.path.join(third.data_dir, "db"))
        third.start()
        behind.wait_whole()
        cluster.settle()

    third.stop()
    damage_wal(third, os.remove)
    third.start()
    behind.wait_whole()
    context.finish(cluster)


def new_single_node(context, name):
    data_dir = os.path.join(context.directory, name + "-data")
    return new_node(context, name, 1, data_dir, f"127.0.0.1:{free_port()}", "test", 1)


def send(node, count):
    for number in range(count):
        served(node, "POST", MESSAGES, {"payload": "x", "client_msg_no": str(number)})


def start_alone(context, name, **start):
    """Returns a single node that has three messages in a table, and the delete of the second only in its logs."""
    node = new_single_node(context, name).start().wait_ready()
    send(node, 3)
    node.stop()
    node.start(**start).wait_ready()
    served(node, "DELETE", MESSAGES + "/2")
    return node


def expect_restore(context, node, expected_seqs):
    """Removes the write-ahead log of a single node, and follows the advice of its error."""
    node.kill()
    damage_wal(node, os.remove)
    expect_refusal(node)

    name = os.path.basename(node.data_dir) + "-restored"
    restored = restore(context, name, [node.data_dir], 1).start().wait_ready()
    seqs = sorted(whole_channel(restored, (2, "room"))[0])
    expect(seqs == expected_seqs, f"the restored node has {seqs}")


def alone(context):
    expect_restore(context, start_alone(context, "alone"), [1, 3])


def young(context):
    """The node has not been stopped yet, and has too few rows for a flush."""
    node = new_single_node(context, "young").start().wait_ready()
    send(node, 3)
    served(node, "DELETE", MESSAGES + "/2")
    expect_restore(context, node, [1, 3])


def after_a_truncation(context):
    """The Raft log no longer has the lost rows. The restore says so, and still gives what the tables have."""
    node = start_alone(context, "truncated")
    served(node, "POST", MESSAGES, {"payload": "x"})
    served(node, "POST", "/v1/admin/log:compact", {"keep": 0})
    node.kill()
    damage_wal(node, os.remove)
    expect_refusal(node)

    into = os.path.join(context.directory, "incomplete")
    lethed(
        "restore", "--from", node.data_dir, "--data-dir", into, "--yes", code=1, text="Lost: the messages and deletes"
    )
    restored = restore(context, "accepted", [node.data_dir], 1, "--accept-missing-slots").start().wait_ready()
    seqs = sorted(whole_channel(restored, (2, "room"))[0])
    expect(seqs == [1, 2, 3], f"the restored node has {seqs}")


def between_two_flushes(context):
    """A table of the delete log has the record, and the table of messages still has the message."""
    node = start_alone(context, "half", fail="store.half_flushed:sleep=60000")
    served(node, "POST", "/v1/admin/compactions", {})
    wait_until(lambda: node.failed_at() == "store.half_flushed", PATIENCE, "the delete log is flushed")
    node.kill()
    damage_wal(node, os.remove)
    expect_refusal(node)

    into = os.path.join(context.directory, "refused")
    lethed("restore", "--from", node.data_dir, "--data-dir", into, "--yes", code=1, text="slot 0")


def run(context):
    alone(context)
    young(context)
    after_a_truncation(context)
    between_two_flushes(context)
    in_a_cluster(context)
