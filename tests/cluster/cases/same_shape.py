# SPDX-License-Identifier: Apache-2.0
"""Three times, a leader with an uncommitted delete is replaced, and the new leader commits a delete of the
same shape: equal first and last seq and equal count, but other seqs. The log entries are removed. The old
leader must notice the difference and get the new leader's state. In the end a node is changed as if it
had applied another delete of the same shape. Only the digests show this, and the node is repaired."""
import time

from tests.lib import rows
from tests.lib.behind import SNAP
from tests.lib.context import PATIENCE, elapse, expect, seconds_until, wait_until
from tests.lib.history import slot_of

TITLE = "leader changes with deletes of the same shape but other contents"
CI_SECONDS = 0
ALARMS = ("diverged",)
SECONDS = 60
ROUNDS = 3


def shapes(last, number):
    """(delete of the old leader, delete of the new one): nested, adjacent, at the end, or all but some seqs."""
    first = last - 40
    return [
        ({"seqs": [first, first + 5, first + 9]}, {"seqs": [first, first + 7, first + 9]}),
        (
            {"ranges": [[first, first + 4], [first + 6, first + 9]]},
            {"ranges": [[first, first + 5], [first + 7, first + 9]]},
        ),
        ({"seqs": [last - 4, last - 3, last]}, {"seqs": [last - 4, last - 1, last]}),
        ({"ranges": [[first, last - 21], [last - 19, last]]}, {"ranges": [[first, last - 12], [last - 10, last]]}),
    ][number % 4]


def one_change(context, cluster, clients, channels, number, moves=None):
    """moves: a driver that moves replicas meanwhile. It stops before all nodes must be equal."""
    client, impatient = clients
    slot = slot_of(channels[0][1], cluster.slot_count)
    old = cluster.leader(slot)
    lasts = {c: client.must_batch(old, c, 60)["seqs"][-1] for c in channels}
    others = cluster.others(old)
    cluster.proxy.split([old.id], [n.id for n in others])
    for i, channel in enumerate(channels):
        unheard = impatient.delete(
            old, channel, shapes(lasts[channel], number + i)[0], f"shape/{number}/{channel[1]}/old"
        )
        expect(unheard["status"] in (None, 503, 504), f"an isolated leader returned {unheard['status']}")
    for i, channel in enumerate(channels):
        form = shapes(lasts[channel], number + i)[1]
        replies = []

        def done():
            replies.append(client.delete(others[0], channel, form, f"shape/{number}/{channel[1]}/new/{len(replies)}"))
            return replies[-1]["status"] == 200

        wait_until(done, PATIENCE, f"a delete in {channel} succeeds at the others")
    for _ in range(60):
        client.append(others[1], channels[0])
    cluster.admin("/v1/admin/log:compact", {}, among=others)
    elapse(1.2)
    cluster.admin("/v1/admin/log:compact", {}, among=others)
    expect(cluster.leader(slot, among=others) is not old, "no leader change")
    cluster.proxy.heal()
    if moves is not None:
        moves.stop()
    spent = seconds_until(lambda: cluster.unsettled() is None, PATIENCE, "all are equal again")
    return old, spent


def other_set(cluster, client):
    """Changes node 3: its deleted interval has the correct first seq, last seq and count, but other seqs.
    Returns how long the repair took."""
    channel, third = (2, "shape-set"), cluster.node(3)
    first = client.must_batch(cluster.nodes[0], channel, 60)["seqs"][20]
    gone = client.delete(cluster.nodes[0], channel, {"seqs": [first, first + 5, first + 9]}, "shape/set")
    expect(gone["status"] == 200, f"a delete returned {gone}")
    cluster.settle()
    third.stop()
    rows.edit(third, cluster.slot_count, "swap", "deleted", channel, first + 5, (channel, first + 7))
    begun = time.monotonic()
    third.start().wait_ready()
    wait_until(
        lambda: cluster.metric(third, "replica_full_sync_total") > 0,
        PATIENCE,
        "the wrong set of deleted messages is found",
    )
    # The reported state of the slot may be slightly old. The node has the copy when it serves again.
    wait_until(
        lambda: third.get("/v1/channels/2/shape-set/messages?consistency=local")[0] == 200,
        PATIENCE,
        "node 3 serves again",
    )
    cluster.settle()
    return time.monotonic() - begun


def run(context):
    cluster = context.cluster(3, slot_count=2, proxied=True, settings={"cluster": SNAP}).start()
    clients = context.client(cluster), context.client(cluster, "impatient", timeout=1.5)
    channels = [(2, f"shape-{i}") for i in range(4)]
    slowest, olds = 0.0, []
    for number in range(ROUNDS):
        load = context.load(cluster, deleters=2, rate=60)
        context.traffic(0.5)
        load.stop()
        context.loads.remove(load)
        old, spent = one_change(context, cluster, clients, channels, number)
        olds.append(old.id)
        slowest = max(slowest, spent)
    context.note(
        f"old leaders {olds}, equal again after at most {slowest:.1f} s; a wrong set of the same shape "
        f"found and repaired within {other_set(cluster, clients[0]):.1f} s"
    )
    context.finish(cluster)
