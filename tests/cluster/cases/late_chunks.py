# SPDX-License-Identifier: Apache-2.0
"""A slow link delivers the chunks of a catch-up long after they were sent. Meanwhile the session has ended,
more messages were deleted, the delete log was collected, and a new session has begun. The late chunks
must be refused, even if the new session is waiting for chunks with the same numbers but other contents."""
import time

from tests.lib.behind import BULK_CHANNELS, SNAP, Behind
from tests.lib.context import PATIENCE, elapse, expect, wait_until
from tests.lib.moves import Moves

from .late_end import is_up, sending

TITLE = "chunks of an ended catch-up arrive late and are refused"
CI_SECONDS = 0
SECONDS = 60
SLOW = dict(SNAP, catchup_bytes_per_second="300KiB")
RATE = dict(SNAP, catchup_bytes_per_second="600KiB")  # two chunks per second
HELD_SECONDS = 3.5  # shorter than the time after which a link counts as lost


def cut_the_front(behind, slot):
    """Deletes the first messages of the slot. This shifts the contents of all later chunks, so chunks with
    the same number differ between sessions."""
    for number in range(BULK_CHANNELS):
        channel = (2, f"bulk-{number}")
        first = behind.client.read(behind.staying[0], channel, 1, None, 1)["first_seq"]
        if behind.slot_of(channel) == slot and first:
            behind.delete(channel, {"start_seq": first, "end_seq": first + 40 * (number + 1)})


def expect_apart(third):
    expect(
        "ended with another state" not in third.log_text(starts=1), "rows of one session were written in another one"
    )


def one_round(context, cluster, behind, full, moving=False):
    """moving: replicas are moved between the nodes meanwhile."""
    behind.leave().miss(full)
    third, found = behind.third, []
    third.start()
    wait_until(lambda: is_up(third), PATIENCE, "node 3 listens")

    def begun():
        found[:] = [sending(cluster, behind)]
        return found[0] is not None

    wait_until(begun, PATIENCE, "a transfer is in progress", pause=0.02)
    slot, sender = found[0]
    other = next(n for n in cluster.holders(slot) if n not in (sender, third))
    cluster.proxy.fault(sender.id, third.id, delay=HELD_SECONDS)
    cut_the_front(behind, slot)
    load = context.load(cluster, deleters=2, clearers=1, rate=80, nodes=behind.staying)
    bystanders = [n for n in behind.staying if n not in (sender, other)]
    # A request to node 3 would wait for the held link, and the link would be lost before the leader changes.
    moves = Moves(cluster, context.seed, bystanders, through=behind.staying) if moving else None
    elapse(HELD_SECONDS / 2)  # until some chunks are in transit
    if moves is not None:
        moves.stop()
    load.stop()
    context.loads.remove(load)
    before = cluster.metric(third, "refused_chunks_total")
    cluster.transfer(slot, other, among=behind.staying)
    context.collected += cluster.deletes(other)
    cluster.admin("/v1/admin/delete-log:collect", {"force_floor": True}, among=[other])
    elapse(HELD_SECONDS)
    refused = cluster.metric(third, "refused_chunks_total") - before
    cluster.proxy.heal()
    behind.wait_whole(90)
    cluster.settle()
    expect_apart(third)
    return int(refused)


def received(cluster, node):
    return cluster.metric(node, "catchup_received_bytes_total")


def into_the_next(context, cluster, behind):
    """Chunks 1, 2 and 3 of one session arrive when the next session waits for its chunk 1."""
    behind.leave().miss(full=True)
    third = behind.third
    third.start()
    wait_until(lambda: is_up(third), PATIENCE, "node 3 listens")
    wait_until(lambda: sending(cluster, behind), PATIENCE, "a transfer is in progress", pause=0.01)
    sender = cluster.leader(0, among=behind.staying)
    other = next(n for n in behind.staying if n is not sender)
    cluster.proxy.fault(sender.id, third.id, delay=60)
    begun = time.monotonic()
    cut_the_front(behind, 0)
    # until three of the four chunks that may be in transit were sent
    elapse(begun + 1.2 - time.monotonic())
    before = received(cluster, third)
    cluster.transfer(0, other, among=behind.staying)
    wait_until(lambda: received(cluster, third) > before, PATIENCE, "the next session has received a chunk", pause=0.01)
    held = time.monotonic() - begun
    cluster.proxy.heal()
    behind.wait_whole(90)
    cluster.settle()
    expect_apart(third)
    return held


def run(context):
    cluster = context.cluster(3, slot_count=1, proxied=True, settings={"cluster": RATE}).start()
    behind = Behind(context, cluster).fill()
    held = into_the_next(context, cluster, behind)
    refused, named = [], False
    for _ in context.repeat(lambda: named and any(refused), "a late chunk is refused because of its session"):
        refused.append(one_round(context, cluster, behind, True))
        named |= 'why="it belongs to another session"' in behind.third.log_text(starts=1)
    expect(behind.is_caught_up(), "node 3 is not up to date at the end")
    context.note(
        f"{len(refused)} transfers held for {HELD_SECONDS} s, frames refused {refused}; {held:.1f} s "
        "into the next session"
    )
    context.finish(cluster)
