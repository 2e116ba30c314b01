# SPDX-License-Identifier: Apache-2.0
"""Deleted messages do not return while replicas move between four nodes. Covers nodes that were
down (log kept, log removed, delete log removed, members changed), leaders with deletes of the same shape,
and late chunks. Slots of the absent node are moved to others and later back."""
import time

from tests.lib.behind import SNAP, Behind
from tests.lib.context import PATIENCE, elapse, wait_until
from tests.lib.members import insist, make_joiner, wait_done
from tests.lib.moves import Moves

from . import late_chunks, same_shape

TITLE = "deleted messages stay deleted while replicas move"
CI_SECONDS = 0
SECONDS = 120
BALANCES = True
AWAY_S, BACK_S = 3, 5


def made(context, slot_count=4, settings=None, spares=()):
    return context.cluster(
        4, slot_count=slot_count, proxied=True, spares=spares, settings={"cluster": settings or SNAP}
    ).start()


def judge(context, cluster):
    context.finish(cluster)
    context.history.records.clear()  # belongs to a cluster that was already checked
    context.collected.clear()
    context.loads.clear()


def is_asked(node):
    try:
        return node.get("/livez")[0] == 200
    except OSError:
        return False


def one_return(context, cluster, behind, logs):
    """Node 3 is down during deletes and moves, the logs are removed, and it returns during more moves."""
    behind.leave()
    load = context.load(cluster, deleters=2, rate=60, nodes=behind.staying)
    moves = Moves(cluster, f"{context.seed}/{logs}/away")
    behind.miss_deletes()
    elapse(AWAY_S)
    moved = moves.stop()
    load.stop()
    context.loads.remove(load)
    if logs != "kept":
        behind.forget(logs == "delete log gone")
    behind.third.start()
    wait_until(lambda: is_asked(behind.third), PATIENCE, "node 3 listens")
    moves = Moves(cluster, f"{context.seed}/{logs}/back")
    end = time.monotonic() + BACK_S
    while time.monotonic() < end:
        behind.is_caught_up()
        elapse(0.1)
    moved += moves.stop()
    return moved, behind.wait_whole(90)


def returns(context):
    cluster = made(context)
    behind = Behind(context, cluster).fill()
    rounds, moved, slowest = 0, 0, 0.0
    for _ in context.repeat(lambda: rounds >= 3 and moved > 0, "a replica moves", context.seconds / 3):
        logs = ("kept", "log gone", "delete log gone")[rounds % 3]
        one_moved, spent = one_return(context, cluster, behind, logs)
        moved, slowest, rounds = moved + one_moved, max(slowest, spent), rounds + 1
    context.note(f"{rounds} returns, {moved} nodes drained, up to date at most {slowest:.1f} s after the last move")
    judge(context, cluster)


def other_members(context):
    """While node 3 is down, messages are deleted, the logs are removed, one node is added and another one
    removed."""
    cluster = made(context, spares=(5, 6))
    behind, slowest, leaver = Behind(context, cluster).fill(), 0.0, cluster.node(4)
    for number, full in ((5, False), (6, True)):
        behind.leave()
        joiner = make_joiner(context, cluster, number)
        joiner.start()
        insist(context, cluster, "POST", "/v1/admin/nodes", {"name": str(number), "address": joiner.peer_address})
        cluster.nodes.append(joiner)
        behind.miss_deletes()
        wait_done(behind.staying, 90)
        insist(context, cluster, "DELETE", f"/v1/admin/nodes/{leaver.id}")
        cluster.nodes.remove(leaver)
        behind.staying = cluster.others(behind.third)
        behind.forget(full)
        behind.third.start()
        wait_until(lambda: is_asked(behind.third), PATIENCE, "node 3 listens")
        slowest = max(slowest, behind.wait_whole(90))
        wait_done(cluster.nodes, 90)
        leaver.kill()
        leaver = joiner
    context.note(f"two nodes added, two removed while node 3 was away, up to date after at most {slowest:.1f} s")
    judge(context, cluster)


def same_shapes(context):
    cluster = made(context, 2)
    clients = context.client(cluster), context.client(cluster, "impatient", timeout=1.5)
    channels = [(2, f"shape-{i}") for i in range(4)]
    moved, slowest = 0, 0.0
    for number in range(same_shape.ROUNDS):
        moves = Moves(cluster, f"{context.seed}/{number}")
        _, spent = same_shape.one_change(context, cluster, clients, channels, number, moves)
        moved, slowest = moved + moves.moved, max(slowest, spent)
    context.note(
        f"{same_shape.ROUNDS} leader changes, {moved} nodes drained, equal again after at most {slowest:.1f} s"
    )
    judge(context, cluster)


def chunks_come_late(context):
    cluster = made(context, 2, late_chunks.SLOW)
    behind = Behind(context, cluster).fill()
    refused = []
    for _ in context.repeat(lambda: len(refused) >= 2 and any(refused), "a late chunk is refused", seconds=0):
        refused.append(late_chunks.one_round(context, cluster, behind, full=True, moving=True))
    context.note(f"late frames refused {refused}")
    judge(context, cluster)


def run(context):
    returns(context)
    other_members(context)
    same_shapes(context)
    chunks_come_late(context)
