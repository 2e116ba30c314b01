# SPDX-License-Identifier: Apache-2.0
"""One of three nodes is isolated, and the power of another one is cut. Then these two form a majority
without the third. Writes that were acknowledged during the isolation are only on the disk of the node
that lost power, so it must have synced them."""
import time

from tests.lib import faults
from tests.lib.context import PATIENCE, elapse, expect, wait_until

from .power_cut_one import SETTINGS

TITLE = "one node isolated, power of another one cut: both form a majority"
CI_SECONDS = 0
SECONDS = 90


def one_round(context, cluster, disks, client):
    alone, cut, gone = context.random.sample(cluster.nodes, 3)
    cluster.proxy.split([alone.id], [cut.id, gone.id])
    channel = (2, f"isolated-{gone.boot}-{cut.boot}")
    wait_until(lambda: client.append(gone, channel)["status"] == 201, PATIENCE, "two of three nodes accept sends")
    load = context.load(cluster, senders=3, deleters=3, rate=250, nodes=[cut, gone])
    context.traffic(context.random.uniform(1, 3))
    faults.power_cut([cut], disks)
    gone.kill()  # the only other node that has all data
    load.stop()
    context.loads.remove(load)
    cluster.proxy.heal()
    cut.start()
    wait_until(
        lambda: client.append(cut, channel)["status"] == 201, PATIENCE, f"nodes {cut.id} and {alone.id} accept sends"
    )
    for other in load.shared.channels:
        record = client.read(alone, other, 1, None, 1000)
        expect(record["status"] in (200, 503), f"reads give {record['status']}")
    elapse(context.random.uniform(0.5, 2))
    gone.start()
    cluster.settle()


def run(context):
    cluster = context.cluster(3, proxied=True, settings=SETTINGS)
    disks = {n.id: faults.PowerDisk(context, n.data_dir) for n in cluster.nodes}
    cluster.start()
    client = context.client(cluster)
    end, rounds = time.monotonic() + context.seconds, 0
    while rounds == 0 or time.monotonic() < end:
        one_round(context, cluster, disks, client)
        rounds += 1
    context.note(f"{rounds} majorities of an isolated node and one after a power cut")
    context.forgive_read_errors(("read", "delete"))  # in progress while the power was cut
    context.finish(cluster)
