# SPDX-License-Identifier: Apache-2.0
"""A leader proposes a delete and is isolated. Its client gets 504 or 503, and the others elect a new leader.
When the network works again, the delete is applied completely on all nodes, or not at all."""
import threading
import time

from tests.lib.context import PATIENCE, elapse, expect, seconds_until, wait_until

TITLE = "leader isolated during a delete"
CI_SECONDS = 0
SECONDS = 60
CHANNEL = (2, "cut-off")


def one_round(context, cluster, client, number):
    others_client = context.client(cluster, f"majority{number}")
    slot = client.append(cluster.node(1), CHANNEL)["slot"]
    leader = cluster.leader(slot)
    rest = cluster.others(leader)
    for _ in range(4):
        client.batch(leader, CHANNEL, 500, False)
    first = client.read(leader, CHANNEL)["last_seq"] - 2000
    replies = []

    def propose():
        """Sends deletes one after the other, each of two new messages far apart, so that the isolation
        interrupts one of them and half a delete would be visible."""
        while not replies or (replies[-1]["status"] == 200 and len(replies) < 1000):
            at = first + 1 + len(replies)
            replies.append(client.delete(leader, CHANNEL, {"seqs": [at, at + 1000]}, f"cut/{number}/{len(replies)}"))

    worker = threading.Thread(target=propose)
    worker.start()
    elapse(context.random.uniform(0.05, 0.3))
    cluster.proxy.split([leader.id], [n.id for n in rest])
    spent = seconds_until(
        lambda: others_client.append(rest[0], CHANNEL)["status"] == 201, PATIENCE, "the majority accepts sends"
    )
    elapse(context.random.uniform(0, 2))
    worker.join(20)
    expect(not worker.is_alive(), "the isolated leader does not reply within its deadline")
    expect(replies[-1]["status"] in (503, 504), f"the isolated leader replied {replies[-1]}")
    stale = client.read(leader, CHANNEL, consistency="linearizable")
    expect(stale["status"] == 503, f"a linearizable read without quorum returned {stale['status']}")
    late = client.append(leader, CHANNEL)
    expect(late["status"] in (503, 504), f"a send without quorum returned {late['status']}")
    cluster.proxy.heal()
    wait_until(lambda: client.append(leader, CHANNEL)["status"] == 201, PATIENCE, "the reconnected node accepts sends")
    others_client.close()
    return spent, replies[-1]["status"]


def run(context):
    cluster = context.cluster(3, proxied=True).start()
    client = context.client(cluster)
    for _ in range(10):
        client.batch(cluster.node(1), CHANNEL, 10, False)
    context.load(cluster, senders=1, deleters=4, rate=200)
    end, number, statuses, slowest = time.monotonic() + context.seconds, 0, [], 0
    while number == 0 or time.monotonic() < end:
        spent, status = one_round(context, cluster, client, number)
        statuses.append(status)
        slowest, number = max(slowest, spent), number + 1
    context.note(
        f"{number} isolations, the leader replied {sorted(set(statuses))}, majority available after at most "
        f"{slowest:.1f} s"
    )
    context.finish(cluster)
