# SPDX-License-Identifier: Apache-2.0
"""A node ends after SIGTERM although a compaction waits for a read that hangs. It then starts with all of its data."""
from tests.lib import faults
from tests.lib.context import expect, wait_until
from tests.lib.members import ask

TITLE = "a thread that hangs does not prevent the stop of a node"
CI_SECONDS = 0
SECONDS = 16
# The threads that run a compaction. Only their reads hang: hung_read covers a read of the loop.
COMPACTION_THREADS = ("lethe-compact", "rocksdb:low")


def run(context):
    cluster, node = context.single()
    node.start(extra=("--node-stop-timeout", "1s")).wait_ready()
    ask(node, "POST", "/v1/channels/2/a/messages", {"payload": "x"}, 201)
    cluster.wait_saved(node)
    strace = faults.Strace(node, "pread64:delay_enter=100000000", only_threads=COMPACTION_THREADS)
    context.undo.append(strace.close)
    ask(node, "POST", "/v1/admin/compactions", {}, 202)
    wait_until(lambda: "pread64(" in strace.output(), 60, "a read of the compaction hangs")
    node.terminate()
    wait_until(lambda: "the stop takes too long" in node.log_text(), 120, "the node gives up")
    strace.close()
    expect(node.wait_end(120) == 70, "the node has not given up")
    node.start().wait_ready()
    expect(ask(node, "GET", "/v1/channels/2/a", expect_status=200)[1]["last_seq"] == 1, "the message is lost")
