# SPDX-License-Identifier: Apache-2.0
"""A node needs more than 30 seconds for one disk batch, because its entries are expensive. The disk works, so the node
must not exit. The batch is the one after the first elections, which has an entry for each slot."""
from tests.lib import PATIENCE
from tests.lib.context import expect, wait_until
from tests.lib.members import ask

TITLE = "a disk batch that keeps applying entries is not taken for a stuck disk"
CI_SECONDS = 0
SECONDS = 50
SLOW_ENTRIES = (12, 11, 10)  # descending, because the first failpoint that is due hides the others
ENTRY_MS = 12000


def run(context):
    _, node = context.single(slot_count=64)
    failpoints = ",".join(f"apply.entry:sleep={ENTRY_MS}:{nth}" for nth in SLOW_ENTRIES)
    node.start(fail=failpoints)

    def has_applied_all():
        log = node.log_text()
        expect(node.is_running() and "disk_failed" not in log, "the node has given up")
        return log.count("name=apply.entry") == len(SLOW_ENTRIES) and "the disk is fast again" in log

    wait_until(has_applied_all, SECONDS + PATIENCE, "the job ends", pause=0.5)
    ask(node, "POST", "/v1/channels/2/a/messages", {"payload": "x"}, 201)
