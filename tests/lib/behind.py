# SPDX-License-Identifier: Apache-2.0
"""A node misses deletes while it is down, and the other nodes remove the Raft log entries that contain
them. When it returns, it must catch up by a delta. With full=True the delete log is removed too, and
only a full copy can help."""
from .cluster import ABSENT
from .context import PATIENCE, expect, seconds_until, wait_until
from .history import slot_of

SNAP = {"raft_log_retention": {"keep_applied_logs": 50, "keep_hours": 0, "min_keep_logs": 50}}
BULK_CHANNELS, BULK_BATCHES, BULK_BATCH = 8, 12, 200


class Behind:
    def __init__(self, context, cluster, away=3, channels=6):
        self.context, self.cluster = context, cluster
        self.third = cluster.node(away)
        self.staying = cluster.others(self.third)
        self.client = context.client(cluster, "behind")
        self.channels = [(2, f"case-{i}") for i in range(channels)]
        self.deletes = 0
        self.gone = {}  # channel -> (log index, deleted seqs) of its last delete
        self.missed = {}  # slot -> last index that the node had applied

    # ---- before the outage -----------------------------------------------------------------------
    def fill(self, batches=BULK_BATCHES):
        """Stores much data that does not change. Only then is a delta smaller than a full copy."""
        for number in range(BULK_CHANNELS):
            for i in range(batches):
                self.batch((2, f"bulk-{number}"), BULK_BATCH, self.cluster.nodes[i % 3])
        for channel in self.channels:
            self.batch(channel, 100)
        self.cluster.settle()
        return self

    def batch(self, channel, count, node=None):
        return self.client.must_batch(node or self.staying[0], channel, count)

    # ---- during the outage -----------------------------------------------------------------------
    def leave(self):
        """Kills the node with SIGKILL and waits until the others have elected leaders."""
        self.third.kill()
        self.missed = {}
        for slot in range(self.cluster.slot_count):
            self.cluster.leader(slot, among=self.staying)
        return self

    def delete(self, channel, form):
        self.deletes += 1
        return self.client.must_delete(self.staying[self.deletes % 2], channel, form)

    def miss(self, full=False):
        """Deletes messages in every way, with sends in between, then removes the logs."""
        self.miss_deletes()
        self.forget(full)
        return self

    def miss_deletes(self):
        before = self.context.random.randint(1, 20)
        for number, channel in enumerate(self.channels):
            self.batch(channel, 30)
            last = self.batch(channel, 5)["seqs"][-1]
            form = [
                {"start_seq": max(1, last - 60), "end_seq": last - 10},
                {"seqs": [last - 7, last - 5, last - 3]},
                {"ranges": [[last - 20, last - 15], [last - 12, last - 11]]},
                {"start_seq": last, "end_seq": last},
                {"start_seq": 1, "end_seq": last - before},
                {"keep": 0},
            ][number % 6]
            record = self.delete(channel, form)
            if record["delete_id"] is None:
                continue
            seqs = {s for start, end in record["ranges"] for s in range(start, end + 1)}
            self.gone[channel] = (record["log_index"], seqs)
            self.batch(channel, 3)

    def forget(self, full):
        """Removes the Raft log entries that the absent node needs; with full also the delete log."""
        if full:
            self.context.collected += self.cluster.deletes(self.staying[0])
            wait_until(self.is_collected, PATIENCE, "the delete logs are collected", pause=0.1)
        for channel in self.channels:
            self.batch(channel, 1)
        wait_until(self.is_compacted, PATIENCE, "the logs are compacted", pause=0.1)

    def is_collected(self):
        """Collects the delete logs. A slot that the absent node led may have no leader yet."""
        failed = self.cluster.admin("/v1/admin/delete-log:collect", {"force_floor": True}, among=self.staying)["failed"]
        expect(all(f["status"] in (503, 504) for f in failed), f"the collection failed: {failed}")
        return not failed

    def is_compacted(self):
        """Whether the logs no longer contain the deletes."""
        self.cluster.admin("/v1/admin/log:compact", {}, among=self.staying)
        for slot in range(self.cluster.slot_count):
            for node in self.staying:
                state = self.cluster.slot(node, slot)
                index = max([i for c, (i, _) in self.gone.items() if self.slot_of(c) == slot], default=0)
                if state is None or (state["replica_state"] not in ABSENT and state["first_index"] <= index):
                    return False
        return True

    def slot_of(self, channel):
        return slot_of(channel[1], self.cluster.slot_count)

    # ---- after the return ------------------------------------------------------------------------
    def is_caught_up(self):
        """Checks once that the returned node shows no deleted message, and neither serves nor leads a slot
        that is incomplete. Returns whether all its slots are normal."""
        normal, held = True, set()
        for slot in range(self.cluster.slot_count):
            state = self.cluster.slot(self.third, slot)
            if state is None:
                return False
            if state["replica_state"] not in ABSENT:
                held.add(slot)
            if state["replica_state"] not in ("normal", *ABSENT):
                normal = False
                expect(
                    state["leader"] != self.third.id,
                    f"node {self.third.id} leads slot {slot} while {state['replica_state']}",
                )
        for channel, (index, seqs) in self.gone.items():
            consistency = "local" if self.slot_of(channel) in held else "linearizable"
            record = self.client.read(self.third, channel, 1, None, 1000, consistency=consistency, min_index=index)
            if record["status"] != 200:
                normal = False
                continue
            shown = seqs & {m[0] for m in record["messages"]}
            expect(not shown, f"node {self.third.id} shows {sorted(shown)[:5]} of {channel}")
        return normal

    def wait_whole(self, timeout=PATIENCE):
        """Waits until all slots of the node are normal, and checks it meanwhile. Returns the seconds that
        it took."""
        return seconds_until(self.is_caught_up, timeout, f"node {self.third.id} has caught up", pause=0.1)

    def modes(self, starts=1):
        """How the slots of the node caught up since its last starts: ["full", "delta", ...]."""
        return [
            line.split(" mode=")[1].split()[0]
            for line in self.third.log_text(starts=starts).splitlines()
            if "catch-up done" in line
        ]

    def offered(self):
        """The same for catch-ups that began, whether they ended or not."""
        return [
            line.split(" mode=")[1].split()[0]
            for line in self.third.log_text(starts=1).splitlines()
            if "catch-up accepted" in line
        ]
