# SPDX-License-Identifier: Apache-2.0
"""The file system reports free space, but refuses it. So no check helps, and RocksDB cannot write a table. The node
logs RocksDB's text, refuses sends, answers reads, and can be stopped. After ENOSPC, RocksDB resumes by itself. After
EDQUOT, the process opens the database again. A start that meets a full disk says so, or waits if the
process has begun it by itself."""
import time

from tests.lib.context import expect, wait_until
from tests.lib.daemon import PATIENCE
from tests.lib.preload import Preload

from .disk_fills_suddenly import is_compacting
from .disk_kept_full import CHANNEL

TITLE = "RocksDB meets a full disk or a quota"
CI_SECONDS = 25
SECONDS = 25
FOREVER = 1 << 40
RESUME_S = 5  # RocksDB's interval. The node gives it twice as long, and then opens the database again


def accepts_sends(client, node):
    expect(node.is_running(), "the node has exited")
    return client.append(node, CHANNEL)["status"] == 201


def fail_a_flush(cluster, client, preload, kind, text):
    """Returns when writes wait for space."""
    node = cluster.nodes[0]
    wait_until(lambda: accepts_sends(client, node) and not is_compacting(cluster, node), PATIENCE, "the node is idle")
    preload.forget()
    preload.fail(kind, 2, FOREVER)  # the first call creates the next file of the write-ahead log
    node.ask("POST", "/v1/admin/compactions", {"family": "messages"}, expect=202)
    wait_until(lambda: "writes wait for disk space" in node.log_text(1), PATIENCE, "writes wait")
    expect(text in node.log_text(1), "the log lacks the text of the error")
    wait_until(lambda: "refusing appends" in node.log_text(1), PATIENCE, "the node takes its disk for full")
    expect(client.append(node, CHANNEL)["status"] == 507, "a send is not refused")


def restart(node, preload):
    preload.forget()
    node.start(wrapper=preload.wrapper).wait_ready()


def starts_say_what_they_need(node, preload):
    """The first calls create RocksDB's own log, its lock, its write-ahead log and its MANIFEST."""
    for first in range(1, 13):
        preload.forget()
        preload.fail("space", first, FOREVER)
        node.start(wrapper=preload.wrapper)
        wait_until(lambda: not node.is_running() or node.is_ready("/livez"), PATIENCE, "the start ends", pause=0.02)
        expect(node.is_running() or (node.wait_end() == 1 and "code=disk_full" in node.log_text(1)), node.log_tail())
        node.kill()


def own_restart_waits(node, preload):
    """The variable marks a start that the process has begun by itself."""
    preload.forget()
    preload.fail("space", 1, FOREVER)
    for is_stopped in True, False:
        node.start(wrapper=(*preload.wrapper, "LETHED_RESTARTED=1"))
        wait_until(lambda: "the start waits for disk space" in node.log_text(1), PATIENCE, "the start waits")
        expect(not is_stopped or node.stop() == 0, node.log_tail())
    preload.forget()
    node.wait_ready()


def run(context):
    cluster, node = context.single(settings={"storage": {"ballast_bytes": 0}})
    preload, client = Preload(node), context.client(cluster)
    restart(node, preload)

    for kind, text in (("space", "No space left on device"), ("quota", "Disk quota exceeded")):
        began = time.monotonic()
        fail_a_flush(cluster, client, preload, kind, text)
        expect(client.read(node, CHANNEL)["status"] == 200, "a read fails")
        preload.forget()
        is_in_time = time.monotonic() - began < RESUME_S
        wait_until(lambda: accepts_sends(client, node), PATIENCE, "the node accepts sends again")
        if kind == "space" and is_in_time and ".sst: " + text in node.log_text(1):
            expect("restarting the process" not in node.log_text(1), "RocksDB has not resumed")
        expect(not any(alarm["kind"] == "corrupt" for alarm in node.alarms()), "the node reports damage")
        node.stop()
        restart(node, preload)

    fail_a_flush(cluster, client, preload, "space", "No space left on device")
    expect(node.stop() == 0, node.log_tail())
    starts_say_what_they_need(node, preload)
    own_restart_waits(node, preload)
    context.finish(cluster)
