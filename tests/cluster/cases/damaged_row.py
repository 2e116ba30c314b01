# SPDX-License-Identifier: Apache-2.0
"""A bit of a row flips, in a block with a correct checksum. A read of the row gets an error and no wrong
data. It makes the node check its replicas, and a full copy repairs the row. So does a delete that needs
the row. Other slots are served all the time. In a cluster of one node there is no better copy: everything
else works, also after a restart, and the damaged message can be deleted."""
import json

from tests.lib import rows
from tests.lib.client import channel_path
from tests.lib.context import PATIENCE, expect, seconds_until, wait_until

TITLE = "a damaged row is repaired after a read or a delete that needs it"
CI_SECONDS = 15
ALARMS = ("corrupt", "diverged")
SECONDS = 15
COUNT, START, END = 60, 40, 50


class Rotted:
    def __init__(self, context, count):
        self.context = context
        self.cluster = context.cluster(count, slot_count=2).start()
        self.client = context.client(self.cluster, "rotted")
        self.node = self.cluster.nodes[-1]
        self.other = rows.channel_of(1, 2, "other")
        self.fill(self.other)

    def fill(self, channel):
        for _ in range(COUNT // 20):
            self.client.must_batch(self.cluster.nodes[0], channel, 20)

    def rot(self, tag, seq):
        """Flips a bit of a message on the last node. Returns the channel, which is in slot 0."""
        channel = rows.channel_of(0, 2, tag)
        self.fill(channel)
        self.cluster.settle()
        expect(self.node.stop() == 0, "the node did not exit cleanly")
        rows.edit(self.node, 2, "rot", "messages", channel, seq)
        self.node.start()
        self.node.wait_ready()
        self.cluster.settle()
        return channel

    def local(self, channel, seq=None):
        path = channel_path(channel) + (f"/messages/{seq}" if seq else "/messages?start_seq=1&limit=200")
        return self.node.get(path + ("?" if seq else "&") + "consistency=local")

    def copies(self):
        return self.cluster.metric(self.node, "replica_full_sync_total")

    def is_repaired(self, channel, copies):
        """Checks that the node is up and the other slot is served. Returns whether the damaged slot is
        repaired."""
        expect(self.node.is_running(), f"the node stopped: {self.node.log_tail()}")
        record = self.client.read(self.node, self.other, 1, None, 200, consistency="local")
        expect(record["status"] == 200 and len(record["messages"]) == COUNT, f"the other slot: {record['status']}")
        state = self.cluster.slot(self.node, 0)
        is_normal = state is not None and state["replica_state"] == "normal"
        return self.copies() > copies and is_normal and self.local(channel)[0] == 200

    def healed(self, channel, copies, gone):
        spent = seconds_until(
            lambda: self.is_repaired(channel, copies), 60, f"slot 0 is repaired ({channel})", pause=0.05
        )
        self.cluster.settle()
        record = self.client.read(self.node, channel, 1, None, 200, consistency="local")
        expect(record["status"] == 200, f"a local read after the repair: {record}")
        seqs = [message[0] for message in record["messages"]]
        expect(seqs == [seq for seq in range(1, COUNT + 1) if seq not in gone], f"after the repair: {seqs}")
        alarms = [alarm["kind"] for alarm in self.node.alarms()]
        expect("corrupt" in alarms and "diverged" in alarms, f"alarms: {alarms}")
        return spent


def by_reader(rotted):
    channel = rotted.rot("read", 10)
    copies = rotted.copies()
    status, _, body = rotted.local(channel, 10)
    expect(status == 503, f"a read of the damaged row returned {status} {body[:200]}")
    return rotted.healed(channel, copies, ())


def by_delete(rotted, leads):
    channel = rotted.rot(f"delete-{leads}", START - 1)
    copies = rotted.copies()
    leader = rotted.cluster.node(3 if leads else 1)
    rotted.cluster.lead(0, leader)
    before = rotted.cluster.slot(leader, 0)
    form = {"start_seq": START, "end_seq": END}
    record = rotted.client.delete(rotted.cluster.nodes[0], channel, form, f"rotted/{leads}")
    after = rotted.cluster.slot(leader, 0)
    has_led = before["leader"] == after["leader"] == leader.id and before["term"] == after["term"]
    expect(record["status"] == 200 or leads or not has_led, f"the delete returned {record['status']}")
    expect(record["status"] in (200, 503, 504), f"the delete returned {record['status']}")
    rotted.client.must_delete(rotted.cluster.nodes[0], channel, form)
    return rotted.healed(channel, copies, range(START, END + 1))


def alone(context):
    rotted = Rotted(context, 1)
    channel = rotted.rot("alone", START - 1)
    form = {"start_seq": START, "end_seq": END}
    status = rotted.client.delete(rotted.node, channel, form, "alone")["status"]
    expect(status == 200, f"a delete next to a damaged message returned {status}")
    for attempt in range(2):
        expect(rotted.client.append(rotted.node, channel)["status"] == 201, "the channel accepts no sends")
        status, _, body = rotted.local(channel)
        damaged = json.loads(body).get("damaged")
        expect(
            status == 200 and damaged == [{"start_seq": START - 1, "end_seq": START - 1}],
            f"a read of the channel returned {status} {body[:200]}",
        )
        expect("corrupt" in [alarm["kind"] for alarm in rotted.node.alarms()], "no alarm")
        expect(rotted.local(channel, 1)[0] == 200, "an undamaged message cannot be read")
        if attempt == 0:
            expect(rotted.node.stop() == 0, "the node did not exit cleanly")
            rotted.node.start()
            wait_until(
                lambda: rotted.client.append(rotted.node, rotted.other)["status"] == 201,
                PATIENCE,
                "the other slot accepts sends after a restart",
            )
    form["start_seq"] -= 1
    status = rotted.client.delete(rotted.node, channel, form, "alone/damaged")["status"]
    expect(status == 200, f"a delete of the damaged message returned {status}")
    status, _, body = rotted.local(channel)
    expect(status == 200 and "damaged" not in json.loads(body), f"the damage is still listed: {status} {body[:200]}")


def run(context):
    rotted = Rotted(context, 3)
    spent = {
        "read": by_reader(rotted),
        "delete": by_delete(rotted, False),
        "delete of its leader": by_delete(rotted, True),
    }
    context.note(", ".join(f"by a {what} repaired within {seconds:.1f} s" for what, seconds in spent.items()))
    context.finish(rotted.cluster)
    alone(context)
