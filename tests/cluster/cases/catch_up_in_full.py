# SPDX-License-Identifier: Apache-2.0
"""Node 3 misses deletes, and their records are removed from the log and from the delete log. Only a full
copy that replaces all its data can bring it up to date: any row that it kept could be a deleted message.
Before node 3 returns, rows that no other node has are added to its data directory, in every column
family. Afterwards its keys must equal those of the other nodes.

The first round shows that age alone removes nothing from the delete log: even with a retention of 0 days,
a record stays as long as a member needs it. The reply to a collection names that member, and it returns
by a delta.
"""
import json

from tests.lib import rows
from tests.lib.behind import SNAP, Behind
from tests.lib.context import PATIENCE, expect, wait_until
from tests.lib.dump import dump

TITLE = "messages deleted while a node is down, delete log collected: full copy replaces all rows"
CI_SECONDS = 10
SECONDS = 40


KINDS = ["message", "channel", "deleted", "delete", "dedup"]
FAMILIES = ["messages", "channels", "deleted", "delete_log", "dedup"]


def plant(context, behind):
    """Adds a row to each family, for a channel that no node has. Returns the channel."""
    known = behind.channels[0]
    foreign = rows.channel_of(behind.slot_of(known), behind.cluster.slot_count, "foreign")
    for family in FAMILIES:
        number = 0 if family == "dedup" else 1
        rows.edit(behind.third, behind.cluster.slot_count, "copy", family, known, "-", (foreign, number))
    planted = has_foreign(dump(behind.third), foreign)
    expect(all(planted.get(kind) == 1 for kind in KINDS), f"planted rows: {planted}")
    return foreign


def has_foreign(dumped, foreign):
    """Number of rows of that channel in a dump, by kind."""
    found = {}
    for kinds in dumped.rows.values():
        for kind in kinds:
            found[kind] = found.get(kind, 0) + sum(row["channel_id"] == foreign[1] for row in kinds[kind])
    return found


def expect_same_keys(cluster, third, foreign):
    """All nodes are stopped. Compares the rows of node 3 with those of another node."""
    mine, theirs = dump(third), dump(cluster.others(third)[0])
    expect(not sum(has_foreign(mine, foreign).values()), f"{foreign} still has rows: {has_foreign(mine, foreign)}")
    for slot in range(cluster.slot_count):
        for kind in KINDS:
            left, right = ([json.dumps(row, sort_keys=True) for row in d.of(slot, kind)] for d in (mine, theirs))
            expect(left == right, f"slot {slot}: {kind} rows differ: {sorted(set(left) ^ set(right))[:3]}")


def by_age_alone(context, cluster, behind):
    """Node 3 is down and all records are old. Records that it needs are kept."""
    behind.leave().miss()
    context.collected += cluster.deletes(behind.staying[0])

    def collected():
        reply = cluster.admin("/v1/admin/delete-log:collect", {}, among=behind.staying)
        return all(item["code"] != "no_leader" for item in reply["failed"]) and reply

    reply = wait_until(collected, PATIENCE, "each slot has a leader")
    missed = {}
    for channel, (index, _) in behind.gone.items():
        slot = behind.slot_of(channel)
        missed[slot] = min(index, missed.get(slot, index))
    expect(not reply["failed"] and missed, f"the collection returned {reply}, node 3 missed {missed}")
    for item in reply["items"]:
        if item["slot"] in missed:
            expect(
                item["floor_after"] < missed[item["slot"]] and item["held_by"] == [3],
                f"{item}, but node 3 needs the record {missed[item['slot']]}",
            )
    behind.third.start().wait_ready()
    behind.wait_whole()
    expect("full" not in behind.modes() and "delta" in behind.modes(), f"it caught up by {behind.modes()}")


def keep_records(cluster, days):
    for node in cluster.nodes:
        node.settings["delete_log"]["retention_days"] = days
        node.write_config()
        node.reload("configuration reloaded")


def run(context):
    cluster = context.cluster(3, settings={"cluster": SNAP, "delete_log": {"retention_days": 7}}).start()
    behind = Behind(context, cluster).fill()
    behind.delete(behind.channels[0], {"start_seq": 5, "end_seq": 7})
    behind.batch(behind.channels[0], 1)
    context.collected += cluster.deletes(cluster.nodes[0])
    keep_records(cluster, 0)
    cluster.settle()
    by_age_alone(context, cluster, behind)
    keep_records(cluster, 7)  # only requests remove records now: the rounds need one that node 3 has
    round_number, slowest, foreign = 0, 0.0, None
    while round_number < max(1, context.seconds // 10):
        seq = 10 + 2 * round_number  # a deleted interval and a delete record that node 3 has, for plant
        behind.delete(behind.channels[0], {"seqs": [seq]})
        cluster.settle()
        behind.leave().miss(full=True)
        foreign = plant(context, behind)
        behind.third.start().wait_ready()
        slowest = max(slowest, behind.wait_whole())
        modes = behind.modes()
        expect("full" in modes and "delta" not in modes, f"it caught up by {modes}, not by a full copy")
        made = cluster.metric(behind.third, "replica_full_sync_total")
        expect(made == len(modes), f"{len(modes)} full copies, but the metric counts {made:.0f}")
        round_number += 1
    context.note(f"{round_number} rounds, up to date after {slowest:.1f} s at most, by {modes}")
    context.finish(cluster)
    expect_same_keys(cluster, behind.third, foreign)
