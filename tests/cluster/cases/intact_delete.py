# SPDX-License-Identifier: Apache-2.0
"""An acknowledged delete is only in the Raft log of a crashed node, and something before it is damaged. Its message
does not return in local reads of the stopped slot. A restore is the way out for a log that no other node has: it ends
the log at the damage, and does not claim to know the delete."""
import itertools
import os
import shutil
import time
import zlib

from tests.lib import faults
from tests.lib.context import PATIENCE, expect, wait_until
from tests.lib.members import ask
from tests.lib.rescue import restore

TITLE = "a delete after a damaged log entry or row still counts"
CI_SECONDS = 0
SECONDS = 10
SECRET = "/v1/channels/2/a/messages"
NUMBERS = itertools.count()


def send(node, channel, text="x"):
    body = {"payload": text, "client_msg_no": str(next(NUMBERS))}
    reply = node.insist("POST", f"/v1/channels/2/{channel}/messages", body)
    expect(reply.status in (200, 201), reply)


def delete_and_kill(node):
    node.insist("DELETE", SECRET + "?start_seq=1&end_seq=1", expect=200)
    send(node, "later")
    faults.kill_and_lose_rows(node)


def flip(node, pattern, text):
    for path in faults.files_of(node.data_dir, pattern):
        with open(path, "rb") as file:
            at = file.read().find(text.encode())
        if at >= 0:
            faults.flip(path, at)
            return
    expect(False, f"no file {pattern} has the message")


def expect_deleted(node):
    path = SECRET + "?consistency=local"
    wait_until(lambda: node.get(path)[0] == 200, 60, "a local read")
    _, reply = ask(node, "GET", path)
    expect(reply["messages"] == [] and len(reply["deleted"]) == 1, f"the deleted message is back: {reply}")


def single_node(context):
    """The node does not start, and no node is lost."""
    cluster, node = context.single(slot_count=1)
    node.start().wait_ready()
    send(node, "a")
    cluster.wait_saved(node)
    send(node, "b", "MARK")
    deleted_at = time.time()
    delete_and_kill(node)
    flip(node, "log/*.log", "MARK")
    node.start()
    wait_until(lambda: not node.is_running(), 60, "the start fails")
    expect("lethed restore" in node.log_text(1), "the error names no way out")
    node = restore(context, "restored", [node.data_dir], 1)
    expect(node.known_until <= deleted_at, "the restore claims to know a delete after the damage")
    node.start().wait_ready().stop()


def only_voter(context):
    """The node has other slots, so it starts."""
    cluster = context.cluster(2, slot_count=2, settings={"cluster": {"replica_count": 1}}).start()
    node = cluster.leader(zlib.crc32(b"b") % 2)
    send(node, "b")
    cluster.wait_saved(node)
    send(node, "b", "MARK")
    send(node, "b")
    faults.kill_and_lose_rows(node)
    flip(node, "log/*.log", "MARK")
    node.start()
    wait_until(lambda: node.log_text(1).count("lethed: serving") > 0, 60, "the start")
    wait_until(lambda: b"lethed restore" in node.get("/v1/alarms")[2], 60, "the alarm corrupt")


def only_voter_without_promises(context):
    """Nothing shows that the log had the delete. The slot stays stopped, also at the next start."""
    cluster = context.cluster(2, slot_count=2, settings={"cluster": {"replica_count": 1}}).start()
    slot = zlib.crc32(b"a") % 2
    node = cluster.leader(slot)
    send(node, "a")
    cluster.wait_saved(node)
    delete_and_kill(node)
    os.unlink(os.path.join(node.data_dir, "promise"))
    shutil.rmtree(os.path.join(node.data_dir, "log"))
    for _ in range(2):
        node.start()
        wait_until(lambda: node.log_text(1).count("lethed: serving") > 0, 60, "the start")
        expect(f"has them again slot={slot} " in node.log_text(1), "the slot trusts its log")
        wait_until(lambda: b"lethed restore" in node.get("/v1/alarms")[2], 60, "the alarm corrupt")
        expect(node.get(SECRET + "?consistency=local")[0] != 200, "the deleted message can be read")
        node.kill()


def single_node_without_promises(context):
    cluster, node = context.single(slot_count=1)
    node.start().wait_ready()
    send(node, "a")
    cluster.wait_saved(node)
    delete_and_kill(node)
    promise = os.path.join(node.data_dir, "promise")
    for name, damage in (("cut", lambda: faults.cut(promise, 100)), ("missing", lambda: os.unlink(promise))):
        damage()
        restored = restore(context, name, [node.data_dir], 1)
        expect_deleted(restored.start().wait_ready())
        restored.stop()


def halted_slot(context):
    cluster, node = context.single(slot_count=1)
    node.start().wait_ready()
    send(node, "a")
    texts = [context.random.randbytes(500).hex() for _ in range(81)]
    for i, text in enumerate(texts):  # the block of the last message of m has no rows of a
        send(node, "m" if i <= 40 else "z", text)
    cluster.wait_saved(node)
    send(node, "m")
    delete_and_kill(node)
    flip(node, "db/*.sst", texts[40][500:512])
    node.start()
    wait_until(lambda: "the slot is halted" in node.log_text(1), 60, "the slot halts")
    for path in (SECRET, SECRET + "/1"):
        expect(node.get(path + "?consistency=local")[0] >= 500, f"a halted slot answers {path}")
    wait_until(
        lambda: b"halted all slots" in node.get("/readyz?exclude=leaders")[2], PATIENCE, "/readyz names the cause"
    )
    expect(node.get("/readyz")[0] == 503, "a node whose only slot is halted is ready")
    expect([node.get(path)[0] for path in ("/health", "/livez")] == [503, 200], "the other health checks")
    node.kill()


def run(context):
    single_node(context)
    only_voter(context)
    only_voter_without_promises(context)
    single_node_without_promises(context)
    halted_slot(context)
