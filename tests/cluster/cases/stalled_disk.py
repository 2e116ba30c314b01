# SPDX-License-Identifier: Apache-2.0
"""The disk of a leader hangs. It hands its leadership over, and the others continue."""
import time

from tests.lib import faults
from tests.lib.context import PATIENCE, expect, seconds_until, wait_until

TITLE = "three nodes, a leader's disk hangs: others become leaders"
CI_SECONDS = 0
SECONDS = 30
CHANNEL = (2, "stall")


def run(context):
    cluster = context.cluster(3).start()
    client = context.client(cluster)
    load = context.load(cluster, senders=2, deleters=3, rate=150)
    end, rounds, slowest = time.monotonic() + context.seconds, 0, 0.0
    while rounds == 0 or time.monotonic() < end:
        slot = client.append(cluster.node(1), CHANNEL)["slot"]
        leader = cluster.leader(slot)
        others = cluster.others(leader)
        load.nodes = others
        strace = faults.Strace(leader, "fdatasync,fsync:delay_enter=8000000")
        context.undo.append(strace.close)
        slowest = max(
            slowest,
            seconds_until(
                lambda n=others[0]: client.append(n, CHANNEL)["status"] == 201,
                PATIENCE,
                "sends while the old leader's disk hangs",
            ),
        )
        expect(cluster.leader(slot, among=others) is not leader, "leadership was not handed over")
        wait_until(lambda n=leader: n.get("/readyz")[0] == 503, PATIENCE, "the node with the hanging disk is not ready")
        expect(
            leader.get("/v1/channels/2/stall/messages?consistency=local", timeout=7)[0] in (200, 503),
            "a read does not end while the disk hangs",
        )
        strace.close()
        load.nodes = cluster.nodes
        wait_until(lambda n=leader: n.get("/readyz?exclude=degraded")[0] == 200, PATIENCE, "the slow node serves again")

        # Its probation would grow with each round.
        cluster.admin(f"/v1/alarms/{leader.id}-degraded:clear", {}, wanted=(200, 404), among=[leader])
        wait_until(lambda n=leader: n.get("/readyz")[0] == 200, PATIENCE, "the slow node is ready again")
        rounds += 1
    context.note(f"{rounds} stalls, sends accepted again after at most {slowest:.1f} s")
    context.finish(cluster)
