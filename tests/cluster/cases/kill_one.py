# SPDX-License-Identifier: Apache-2.0
"""One node is killed at random moments under load. Acknowledged messages are not lost, deleted ones do not
return, and digests match the rows. The target is to pass with --rounds 50."""
import time

from tests.lib.context import expect
from tests.lib.dump import dump

TITLE = "a single node is killed at random moments"
CI_SECONDS = 0
SECONDS = 90
BALANCES = True
SECONDS_A_ROUND = 2.0


def check_digests(node, round_number):
    """Checks the data of the killed node before it starts again."""
    held = dump(node)
    for slot, summary in held.slots.items():
        expect(
            summary["fits"] and summary["digest"] == summary["recomputed"],
            f"after kill {round_number} slot {slot} has digest {summary['digest']}, its rows "
            f"{summary['recomputed']}",
        )


def run(context):
    cluster, node = context.single()
    node.start().wait_ready()
    context.load(cluster, senders=3, deleters=3, rate=450)
    context.load(cluster, retriers=2, clearers=1, rate=100, channels=4)
    rounds = context.rounds or max(2, int(context.seconds / SECONDS_A_ROUND))
    slowest = 0.0
    for i in range(rounds):
        context.traffic(context.random.uniform(0.3, 2 * SECONDS_A_ROUND - 0.8))
        node.kill()
        check_digests(node, i + 1)
        begun = time.monotonic()
        node.start().wait_ready()
        slowest = max(slowest, time.monotonic() - begun)
    context.note(f"{rounds} kills, slowest start {slowest:.2f} s")
    context.finish(cluster)
