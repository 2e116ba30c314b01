# SPDX-License-Identifier: Apache-2.0
"""A leader is paused for longer than an election takes, and the others elect a new one. When it continues,
requests are waiting in its sockets. None of its linearizable reads may return old data."""
import threading
import time

from tests.lib.context import PATIENCE, elapse, wait_until

TITLE = "leader paused for 5 s: no outdated reads"
CI_SECONDS = 14
SECONDS = 90
CHANNEL = (2, "pause")
READERS = 6


def one_round(context, cluster, clients, number):
    slot = clients[0].append(cluster.node(1), CHANNEL)["slot"]
    leader = cluster.leader(slot)
    other = context.random.choice(cluster.others(leader))
    for client in clients:
        client.read(leader, CHANNEL)  # a connection that is open when the leader is paused
    leader.pause()
    paused = time.monotonic()
    writer = clients[-1]
    wait_until(
        lambda: writer.append(other, CHANNEL)["status"] == 201,
        PATIENCE,
        "the others accept sends while the leader is paused",
    )
    failover = time.monotonic() - paused
    writer.must_delete(other, CHANNEL, {"start_seq": 1, "end_seq": 1 + number})
    elapse(5 - (time.monotonic() - paused))
    readers = [threading.Thread(target=client.read, args=(leader, CHANNEL)) for client in clients[:-1]]
    for reader in readers:
        reader.start()
    elapse(0.2)
    leader.resume()
    for reader in readers:
        reader.join()
    for client in clients[:-1]:
        client.read(leader, CHANNEL)
    return failover


def run(context):
    cluster = context.cluster(3).start()
    clients = [context.client(cluster, f"reader{i}") for i in range(READERS + 1)]
    context.load(cluster, senders=2, deleters=3, rate=200)
    end, number, slowest = time.monotonic() + context.seconds, 0, 0.0
    while number < 2 or time.monotonic() < end:
        slowest = max(slowest, one_round(context, cluster, clients, number))
        number += 1
    context.note(f"{number} pauses, sends accepted again after at most {slowest:.1f} s")
    context.finish(cluster)
