# SPDX-License-Identifier: Apache-2.0
"""Rows of one replica are damaged: a payload is changed in a block with a correct checksum, a row is added,
a row or a deleted interval is missing, or a bit has flipped. The stored digest of the replica does not
show it. The damage is found by a check that an operator starts, by a regular check of the node, or by the
comparison at the next write. Only the damaged replica is taken out of service. It is repaired by a full
copy and returns without help, and the other replicas always reply correctly."""
import json
import time

from tests.lib import rows
from tests.lib.behind import SNAP, Behind
from tests.lib.client import answered, channel_path
from tests.lib.context import PATIENCE, expect, seconds_until, wait_until
from tests.lib.daemon import SLOW_ALARMS

from .check import check_all

TITLE = "damaged rows on one node are found and repaired"
CI_SECONDS = 12
SECONDS = 60
SLOW = {"cluster": dict(SNAP, catchup_bytes_per_second="300KiB")}
OFTEN = {"check_interval": "2s"}
FENCE = (40, 60)


class Planted:
    """Three nodes. The third is damaged while it is stopped, several times."""

    def __init__(self, context, settings):
        self.context = context
        self.cluster = context.cluster(3, slot_count=2, settings=settings).start()
        self.behind = Behind(context, self.cluster)
        self.third, self.sound = self.cluster.node(3), self.cluster.nodes[:2]
        self.client = context.client(self.cluster, "planted")
        self.channels = self.behind.channels
        for channel in self.channels:
            self.behind.batch(channel, 100)
            self.client.must_delete(self.sound[0], channel, {"start_seq": FENCE[0], "end_seq": FENCE[1]})
        for number in range(12):  # so that a full copy takes a while
            bulk = rows.channel_of(number % 2, self.cluster.slot_count, "bulk")
            self.behind.batch(bulk, 200, self.cluster.nodes[number % 3])
        self.cluster.settle()
        self.number = 0
        self.refusals, self.raised = set(), set()  # what was seen during a repair
        self.last_term = None  # in which node 3 was seen to lead with wrong rows

    def slot(self, channel):
        return self.behind.slot_of(channel)

    # ---- damage --------------------------------------------------------------------------------------
    def edit(self, what, family, channel, number, copy_to=None):
        rows.edit(self.third, self.cluster.slot_count, what, family, channel, number, copy_to)

    def plant(self, kind, channel):
        last = answered(self.client.read, self.sound[0], channel, 1, None, 1)["last_seq"]
        if kind == "changed payload":
            self.edit("payload", "messages", channel, 10)
        elif kind == "rotten message":
            self.edit("rot", "messages", channel, 11)
        elif kind == "rotten interval":
            self.edit("rot", "deleted", channel, FENCE[0])
        elif kind == "missing message":
            self.edit("remove", "messages", channel, 12)
        elif kind == "missing interval":
            self.edit("remove", "deleted", channel, FENCE[0])
        elif kind == "message that was deleted":
            self.edit("copy", "messages", channel, 39, (channel, FENCE[0] + 3))
        elif kind == "foreign channel":
            foreign = rows.channel_of(self.slot(channel), self.cluster.slot_count, "foreign")
            self.edit("copy", "messages", channel, 1, (foreign, 1))
        elif kind == "foreign delete record":
            self.edit("copy", "delete_log", channel, "-", (channel, 1))
        else:
            expect(kind == "message too many", kind)
            self.edit("copy", "messages", channel, last, (channel, last + 1))

    # ---- checks --------------------------------------------------------------------------------------
    def is_repaired(self, channel):
        """Checks the replica during its repair. Returns whether it serves again."""
        state = self.cluster.slot(self.third, self.slot(channel))
        status, _, body = self.third.get(channel_path(channel) + "/messages?start_seq=1&limit=5&consistency=local")
        if status == 503:
            problem = json.loads(body)
            expect(problem["code"] == "unready" and problem["detail"], f"a local read returned {problem}")
            self.refusals.add(problem["detail"])
        if state["replica_state"] != "normal" and state["leader"] == self.third.id:
            self.hands_over(channel, state, status)
        for alarm in self.third.alarms():
            self.raised |= {alarm["kind"]} if self.slot(channel) in alarm["diverged_slots"] else set()
        self.read_sound(channel)
        return status == 200 and state["replica_state"] == "normal" and self.copies() > 0

    def hands_over(self, channel, state, read_status):
        """A leader that finds its rows wrong keeps its role until another node has taken over. Meanwhile it serves no
        read, and it is not elected again."""
        expect(state["replica_state"] == "quarantined", f"it leads while {state['replica_state']}")
        self.last_term = self.last_term or state["term"]
        expect(state["term"] == self.last_term, f"it was elected in term {state['term']} while quarantined")
        after = self.cluster.slot(self.third, self.slot(channel))
        if after["term"] == state["term"] and after["leader"] == self.third.id:  # so it led during the read
            expect(read_status == 503, f"a local read returned {read_status} during its handover")

    def copies(self):
        return self.cluster.metric(self.third, "replica_full_sync_total")

    def read_sound(self, channel):
        """Reads what the checkers compare with the model at the end. The damaged node is asked as well; it
        forwards reads that it cannot serve."""
        for node in self.sound:
            self.client.read(
                node, channel, 1, None, 200, consistency=self.context.random.choice(["local", "linearizable"])
            )

    def named(self, items, channel):
        """The check reports node 3 in this slot, and no other replica."""
        for slot, item in items.items():
            is_hit = slot == self.slot(channel)
            expect(item["result"] == ("diverged" if is_hit else "ok"), f"slot {slot}: {item}")
            for one in item["nodes"]:
                is_third = is_hit and one["node"] == 3
                expect(one["result"] == ("diverged" if is_third else "ok"), f"slot {slot}: {item}")
                expect(bool(one.get("reason")) or not is_third, f"slot {slot} without a reason: {item}")

    def alarms(self):
        # the machine may be slow
        return [alarm for node in self.cluster.nodes for alarm in node.alarms() if alarm["kind"] not in SLOW_ALARMS]

    def clear(self):
        for alarm in self.alarms():
            expect(alarm["kind"] in ("diverged", "corrupt"), f"an unexpected alarm: {alarm}")
            node = self.cluster.node(alarm["node"])
            node.ask("POST", f"/v1/alarms/{alarm['id']}:clear", {})

    # ---- one round -----------------------------------------------------------------------------------
    def one_round(self, kind, found_by, leads=False):
        channel = self.channels[self.number % len(self.channels)]
        self.number += 1
        self.last_term = None
        self.third.stop()
        self.plant(kind, channel)
        if found_by == "next write":
            self.behind.batch(channel, 2)
        self.third.start()
        if found_by == "check":
            self.third.wait_ready()
            self.cluster.settle()
            if leads:
                self.cluster.lead(self.slot(channel), self.third)
            self.named(check_all(self.sound[0]), channel)
        else:
            wait_until(
                lambda: self.is_up() and self.copies() + self.unfit(channel) > 0,
                PATIENCE,
                f"a {kind} is found by the {found_by}",
                pause=0.02,
            )
        spent = seconds_until(lambda: self.is_repaired(channel), PATIENCE, f"{kind}: node 3 is repaired", pause=0.05)
        self.cluster.settle()
        self.client.read(self.third, channel, 1, None, 1000, consistency="local")
        expect(self.behind.modes() == ["full"], f"{kind}: it was repaired by {self.behind.modes()}")
        raised = [alarm["kind"] for alarm in self.alarms() if alarm["node"] == 3]
        expect("diverged" in raised, f"{kind}: alarms {raised}")
        self.clear()
        return spent

    def restart(self, settings):
        for node in self.cluster.nodes:
            node.stop()
            node.settings["cluster"].update(settings)
            node.write_config()
        self.cluster.start()
        self.cluster.settle()

    def is_up(self):
        try:
            return self.third.get("/livez")[0] == 200
        except OSError:
            return False

    def unfit(self, channel):
        state = self.cluster.slot(self.third, self.slot(channel))
        return state is not None and state["replica_state"] != "normal"


BY_CHECK = [
    "changed payload",
    "message that was deleted",
    "missing interval",
    "rotten message",
    "missing message",
    "foreign channel",
    "foreign delete record",
    "rotten interval",
]


def run(context):
    end = time.monotonic() + context.seconds
    planted, spent = Planted(context, SLOW), {}
    spent["message too many"] = planted.one_round("message too many", "next write")
    for number, kind in enumerate(BY_CHECK):
        if number < 2 or time.monotonic() < end:
            spent[kind] = planted.one_round(kind, "check", leads=number == 1)

    def was_watched():  # on a slow machine, a repair can end before the test has looked
        if planted.refusals and "diverged" in planted.raised:
            return True
        planted.one_round("message too many", "next write")
        return False

    wait_until(was_watched, PATIENCE, "during a repair, a local read is refused and an alarm names the slot")
    equal = check_all(planted.third)
    expect(all(item["result"] == "ok" for item in equal.values()), f"repaired, but still different: {equal}")
    planted.restart(OFTEN)
    alone = planted.one_round(BY_CHECK[0], "regular check")
    slowest = max(spent, key=spent.get)
    context.note(
        f"{len(spent)} kinds of damage repaired within {spent[slowest]:.1f} s ({slowest}), one by a "
        f"regular check within {alone:.1f} s; local reads during the repair: {sorted(planted.refusals)}"
    )
    context.finish(planted.cluster)
