# SPDX-License-Identifier: Apache-2.0
"""SIGTERM under load: requests in progress get a reply, and the node exits without waiting for its time limit."""
import time

from tests.lib import history as hist
from tests.lib.context import PATIENCE, expect

TITLE = "SIGTERM under load: requests in progress get a reply"
CI_SECONDS = 6
SECONDS = 60


def run(context):
    cluster, node = context.single(settings={"node": {"stop_timeout": "1h"}})
    node.start().wait_ready()
    context.load(cluster, senders=6, deleters=6, retriers=2, rate=1500)
    end, slowest, in_flight = time.monotonic() + context.seconds, 0.0, 0
    while time.monotonic() < end or in_flight == 0:
        expect(time.monotonic() < end + PATIENCE, "no call was ever in flight: the test has no effect")
        context.traffic(context.random.uniform(0.5, 1.5))
        asked = hist.now()
        node.terminate()
        code = node.wait_end()
        slowest = max(slowest, hist.now() - asked)
        expect(code == 0, f"SIGTERM under load ends with {code}")
        open_then = hist.in_flight(list(context.history.records), node, asked)
        unanswered = [r for r in open_then if r["status"] is None]
        expect(not unanswered, f"{len(unanswered)} of {len(open_then)} calls in flight had no answer: {unanswered[:1]}")
        in_flight += len(open_then)
        node.start().wait_ready()
    context.note(f"{in_flight} requests in flight answered, slowest exit {slowest:.2f} s")
    context.finish(cluster)
