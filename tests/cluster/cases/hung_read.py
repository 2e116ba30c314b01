# SPDX-License-Identifier: Apache-2.0
"""All reads of files hang on a single node, whose loop looks up the rows of a send. The node notices it."""
import contextlib

from tests.lib import faults
from tests.lib.checks import NO_REPLY
from tests.lib.context import expect, wait_until
from tests.lib.members import ask

TITLE = "a single node notices a read that hangs"
CI_SECONDS = 0
SECONDS = 40


def run(context):
    _, node = context.single()
    node.start().wait_ready()
    for channel in "abcdefgh":
        ask(node, "POST", f"/v1/channels/2/{channel}/messages", {"payload": "x" * 20000}, 201)
    expect(node.stop() == 0, "the node did not exit cleanly")
    node.start().wait_ready()
    strace = faults.Strace(node, "pread64:delay_enter=100000000")
    context.undo.append(strace.close)
    for channel in "bcdefgh":
        with contextlib.suppress(*NO_REPLY):
            node.ask("POST", f"/v1/channels/2/{channel}/messages", {"payload": "y"}, timeout=2)

    def has_noticed():  # after a slow read at the start, a read thread hangs in place of the loop
        return any(words in node.log_text(1) for words in ("no progress for 30 s", "the disk is slow"))

    wait_until(has_noticed, 90, "the node notices the read", pause=0.5)
    strace.close()
    node.kill()
    node.start().wait_ready()
    expect(ask(node, "GET", "/v1/channels/2/a", expect_status=200)[1]["last_seq"] == 1, "the message is lost")
