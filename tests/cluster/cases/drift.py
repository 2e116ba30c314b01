# SPDX-License-Identifier: Apache-2.0
"""The long mixed run. Five nodes get every kind of request (lib/author.py), several writers share channels
(lib/crowd.py), readers keep copies, and auditors check certificates (lib/mixed.py). One fault follows the other: kills,
broken links and disks, lost volumes, changes of members, restores.
A model checks each reply at once (lib/ledger.py), because a history would be too long.

In the end, the replicas are equal, and no file has a payload that was deleted, replaced, refused or has expired, or the
name of a forgotten channel. The load keeps its size, so memory, descriptors, threads, disk space and processor time
must not grow. Node 1 is never restarted, so that its memory can be observed for the whole run.

A node's `id` is its name here. Its `member` is the id that the cluster has given to its data directory.
"""
import collections
import hashlib
import math
import os
import resource
import shutil
import time

from tests.lib import NO_REPLY, Failure, Skip, crowd
from tests.lib import faults as disk_faults
from tests.lib import members
from tests.lib.author import CHAT, CLERK, KINDS, Author
from tests.lib.behind import SNAP
from tests.lib.client import channel_path
from tests.lib.context import expect, wait_until
from tests.lib.dump import dump
from tests.lib.history import slot_of
from tests.lib.ledger import LIMIT_S, check_marks, marks_in
from tests.lib.mixed import Auditor, World
from tests.lib.rescue import back_up, back_up_since, restore, whole_channel
from tests.lib.search import dump_of
from tests.lib.watch import Watch

TITLE = "long mixed run: every kind of request and fault; no deleted payload in a file, and nothing grows"
CI_SECONDS = 0
SECONDS = 1500
BALANCES = True
ALARMS = ("node_replaced",)
JUDGED_FROM_S = 900  # shorter runs only report what grew or never happened: caches still fill up
SLOTS, REPLICAS = 8, 3
SETTINGS = {
    "cluster": {"raft_log_retention": dict(SNAP["raft_log_retention"], max_bytes="4MiB")},
    "delete_log": {"max_records": 2000},
    "dedup": {"window_hours": 1},
    "erasure": {"deadline": "60s"},
    "storage": {"memory_bytes": "16MiB"},
}
READERS = ("tail event", "feed", "confirm", "certificates of deletes", "certificates of jobs")
FAULTS = [
    "kill",
    "restore",
    "lost volume",
    "members",
    "term",
    "pause",
    "cut",
    "lag",
    "left behind",
    "full sync",
    "check",
    "transfer",
    "drain",
    "compact",
    "collect",
]
DISK_FAULTS = ["failed sync", "failed read", "slow disk"]


class Faults:
    """Causes one fault at a time, and waits until all nodes have recovered. Runs in the main thread, because only that
    may start nodes. watch() checks the threads and the nodes."""

    def __init__(self, world, spare, watch):
        self.world, self.cluster, self.random = world, world.cluster, world.context.random
        self.spare, self.watch, self.steady = spare, watch, world.cluster.nodes[0]
        self.kinds, self.counts, self.losses = (
            FAULTS + DISK_FAULTS,
            collections.Counter(),
            collections.defaultdict(list),
        )
        self.may_end = None  # the node that need not run
        try:
            disk_faults.Strace(self.steady, "fsync:delay_enter=1").close()
        except Skip as reason:
            if os.environ.get("LETHE_NO_SKIP") == "1":
                raise
            print(f"     drift: without faults of disks: {reason}", flush=True)
            self.kinds = FAULTS
        self.deck = self.kinds[::-1]  # the first round is in order, so that a short run has the main ones

    def one(self):
        self.deck = self.deck or self.random.sample(self.kinds, len(self.kinds))
        name, node = self.deck.pop(), self.random.choice(self.cluster.others(self.steady))
        self.world.record(fault=name, node=node.id)
        try:
            getattr(self, "do_" + name.replace(" ", "_"))(node)
            self.until(lambda: all(one.is_ready("/readyz") for one in self.cluster.nodes), "all nodes are ready")
            self.refuse_damage()
        except Failure as fault:
            fault.add_note(f"during the fault '{name}'; its node, if it has one: {node.id}")
            raise
        self.counts[name] += 1

    def refuse_damage(self):
        """A replica that differs is repaired, so the end of the run would not show it."""
        for node in self.cluster.nodes:
            alarms = [
                one
                for one in node.alarms()
                if one["kind"] not in ("slow_disk", "clock_wrong", "clock_unconfirmed", *ALARMS)
            ]
            expect(not alarms, f"node {node.id} has the alarms {alarms}")

    def until(self, condition, text, pause=0.5):
        """A failed check or request of the condition is a reason to wait. One of watch() is not."""
        last = None

        def holds():
            nonlocal last
            self.watch()
            try:
                return condition()
            except (Failure, *NO_REPLY) as problem:
                last = problem
                return None

        try:
            return wait_until(holds, LIMIT_S, text, pause)
        except Failure as fault:
            if last is not None:
                fault.add_note(f"while waiting until {text}; last error: {last}")
            raise

    def pause(self, least, most):
        end = time.monotonic() + self.random.uniform(least, most)
        self.until(lambda: time.monotonic() > end, "a pause has ended", 0.25)

    def admin(self, path, body):
        self.cluster.admin(path, body, timeout=LIMIT_S)

    # ---- processes -------------------------------------------------------------------------------
    def kill(self, node):
        self.may_end = node
        node.kill()

    def restart(self, node):
        self.pause(0, 4)
        node.start()
        self.may_end = None

    def do_kill(self, node):
        self.kill(node)
        self.restart(node)

    def do_term(self, node):
        self.may_end = node
        code = node.stop()
        expect(code == 0, f"node {node.id} exited with {code} on SIGTERM")
        self.restart(node)

    def do_left_behind(self, node):
        self.kill(node)
        self.pause(8, 15)
        self.do_collect(node)
        self.do_compact(node)
        self.restart(node)

    def do_pause(self, _):
        node = self.random.choice(self.cluster.nodes)
        node.pause()
        self.pause(1, 6)
        node.resume()

    # ---- links and disks -------------------------------------------------------------------------
    def do_cut(self, _):
        self.cluster.cut_off(self.random.choice(self.cluster.nodes))
        self.pause(2, 10)
        self.cluster.proxy.heal()

    def do_lag(self, node):
        self.cluster.cut_off(node, delay=self.random.uniform(0.02, 0.3))
        self.pause(2, 8)
        self.cluster.proxy.heal()

    def break_disk(self, node, inject):
        """The node exits if it notices, and is started again."""
        self.may_end, self.world.disk_fails_until = node, math.inf
        strace, end = disk_faults.Strace(node, inject), time.monotonic() + 10
        self.until(lambda: not node.is_running() or time.monotonic() > end, "the disk has failed")
        strace.close()
        code = node.kill()
        expect(code in (70, -9), f"node {node.id} exited with {code} when its disk failed")
        self.world.disk_fails_until = time.monotonic() + 20  # replies are still under way
        self.restart(node)

    def do_failed_sync(self, node):
        self.break_disk(node, f"fdatasync,fsync:error=EIO:when={self.random.randint(1, 30)}")

    def do_failed_read(self, node):
        self.break_disk(node, f"pread64:error=EIO:when={self.random.randint(1, 30)}+")

    def do_slow_disk(self, _):
        strace = disk_faults.Strace(
            self.random.choice(self.cluster.nodes), f"fdatasync,fsync:delay_enter={self.random.randint(50, 3000)}000"
        )
        try:
            self.pause(2, 8)
        finally:
            strace.close()

    # ---- members ---------------------------------------------------------------------------------
    def wait_members(self, new=None):
        """Waits until the members are the nodes of the test, and saves their keys. new: a node with a new data
        directory."""

        def are_members():
            listed = self.steady.ask("GET", "/v1/cluster", expect=200).json["nodes"]
            ids = {int(one["name"]): one["id"] for one in listed}
            expect(
                len(listed) == len(ids)
                and set(ids) == {node.id for node in self.cluster.nodes}
                and (new is None or ids[new.id] != new.member)
                and members.is_done(self.steady),
                f"the members: {listed}",
            )
            return ids

        ids = self.until(are_members, "the change of members has ended")
        for node in self.cluster.nodes:
            node.member = ids[node.id]
        keys = self.until(lambda: self.world.lethectl("certificate", "keys")[1], "the keys are saved")
        with open(self.world.keys, "a", encoding="utf-8") as file:
            file.write(keys)

    def do_lost_volume(self, _):
        """A node replaces itself only five times in an hour."""

        def recent(node):
            return sum(at > time.monotonic() - 3700 for at in self.losses[node.id])

        node = min(self.cluster.others(self.steady), key=lambda node: (recent(node), self.random.random()))
        self.kill(node)
        if is_lost := recent(node) < 4:
            self.losses[node.id].append(time.monotonic())
            shutil.rmtree(node.data_dir)
        self.restart(node)
        self.wait_members(node if is_lost else None)

    def do_members(self, node):
        """The spare node joins. Then another one leaves, and is the next spare. One of them is killed meanwhile."""
        joiner, is_early = self.spare, self.random.random() < 0.5
        members.add(self.world.context, self.cluster, joiner)
        if is_early:
            self.do_kill(self.random.choice((joiner, node)))
        self.wait_members(joiner)
        members.insist(self.world.context, self.cluster, "DELETE", f"/v1/admin/nodes/{node.member}", timeout=LIMIT_S)
        if not is_early:
            self.do_kill(self.random.choice((joiner, node)))
        self.until(
            lambda: node.member not in [one["id"] for one in self.steady.ask("GET", "/v1/cluster").json["nodes"]],
            f"node {node.id} has left",
        )
        self.cluster.nodes.remove(node)
        self.spare = node
        self.wait_members()
        node.kill()
        shutil.rmtree(node.data_dir)

    def do_drain(self, node):
        for verb in "drain", "undrain":
            members.insist(
                self.world.context, self.cluster, "POST", f"/v1/admin/nodes/{node.member}:{verb}", {}, LIMIT_S
            )
            self.pause(2, 3)
            self.until(lambda: members.is_done(self.steady), f"the replicas have moved after {verb}")

    # ---- the work of an operator -----------------------------------------------------------------
    def do_restore(self, _):
        """Restores a backup and a differential one to a new cluster, while the old one continues. The new cluster must
        have the messages from before the differential backup began, except those deleted by then."""
        context, channels = self.world.context, self.world.shared
        backup = back_up(context, self.cluster.nodes)
        self.pause(1, 4)
        live, deleted = zip(*(shared.snapshot()[:2] for shared in channels))
        differential = back_up_since(context, self.cluster.nodes, backup)
        node = restore(context, f"restored{self.counts['restore']}", [backup, differential], SLOTS)
        node.start()
        node.wait_ready()
        for shared, must_have, must_lack in zip(channels, live, deleted):
            payloads = {seq: payload for seq, (_, payload) in whole_channel(node, shared.channel)[0].items()}
            shared.check(payloads, must_have, must_lack, "the restored copy")
        expect(node.stop() == 0, "the restored node does not exit cleanly")
        shutil.rmtree(node.data_dir)

    def do_check(self, _):
        self.admin("/v1/admin/checks", {})

    def do_compact(self, _):
        self.admin("/v1/admin/log:compact", {"keep": 0})

    def do_collect(self, _):
        if is_forced := self.random.random() < 0.5:
            self.world.collects_until = math.inf
        self.admin("/v1/admin/delete-log:collect", {"force_floor": is_forced})
        if is_forced:
            self.world.collects_until = time.monotonic() + 5

    def for_a_follower(self, verb, member):
        def is_accepted():
            slot = self.random.randrange(SLOTS)
            leader = self.steady.ask("GET", f"/v1/slots/{slot}", expect=200).json["leader"]
            followers = [node.member for node in self.cluster.holders(slot) if node.member != leader]
            expect(followers, f"slot {slot} has no followers")
            reply = self.steady.ask("POST", f"/v1/admin/slots/{slot}:{verb}", {member: self.random.choice(followers)})
            expect(reply.status in (200, 202), reply)
            return True

        self.until(is_accepted, f"{verb} is accepted")

    def do_transfer(self, _):
        self.for_a_follower("transfer-leader", "to")

    def do_full_sync(self, _):
        self.for_a_follower("full-sync", "node")


class Run:
    def __init__(self, context):
        self.context, context.keeps_data = context, True
        self.cluster = cluster = context.cluster(5, slot_count=SLOTS, proxied=True, spares=(6,), settings=SETTINGS)
        spare = members.make_joiner(context, cluster, 6)
        context.undo.append(lambda: [node.kill() for node in self.watch.nodes])
        for node in (*cluster.nodes, spare):  # so that the links of a new member go through the proxy, too
            node.member, node.peer_address = None, f"127.0.0.1:{cluster.proxy.ports[0, node.id]}"
            node.settings["cluster"]["advertise"] = node.peer_address
            node.settings["storage"].update(SETTINGS["storage"])
            node.write_config()
        self.watch = Watch([*cluster.nodes, spare], context.seconds)
        cluster.start()
        self.world = world = World(context, cluster, self.watch)
        self.authors = [Author(world, f"chat{i}", CHAT, 0.08) for i in range(3)] + [
            Author(world, f"clerk{i}", CLERK, 2) for i in range(2)
        ]
        self.auditors = [Auditor(world, kind) for kind in ("deletes", "jobs")]
        world.shared = [crowd.Shared(f"shared{i}") for i in range(2)]
        self.drivers = [
            *self.authors,
            *self.auditors,
            *(crowd.Writer(world, f"writer{i}", world.shared) for i in range(4)),
        ]
        self.threads = [*self.drivers, world.feed, *(one.tail for one in self.authors if one.tail)]
        self.faults = Faults(world, spare, self.look)
        self.sampled = self.printed = self.begun = time.monotonic()

    def look(self):
        """Fails if a thread has found a fault, or a node has ended. Prints the progress once a minute."""
        for thread in self.threads:
            if thread.problem is not None:
                thread.problem.add_note(f"found by {thread.name} after {time.monotonic() - self.begun:.0f} s")
                raise thread.problem
        for node in self.cluster.nodes:
            expect(
                node.is_running() or node is self.faults.may_end,
                f"node {node.id} exited with {node.process.returncode}",
            )
        if time.monotonic() > self.sampled + 2 and time.monotonic() < self.begun + self.context.seconds:
            self.sampled = time.monotonic()
            self.watch.sample()
        if time.monotonic() > self.printed + 60:
            self.printed += 60
            counts, own = self.world.counts, resource.getrusage(resource.RUSAGE_SELF)
            print(
                f"     drift: {self.printed - self.begun:.0f} s, {sum(self.watch.outcomes.values())} requests, "
                f"{sum(counts[name] for name in CLERK)} jobs and rules, {sum(counts[name] for name in READERS[3:])} "
                f"certificates, {sum(self.faults.counts.values())} faults; the test has used "
                f"{own.ru_utime + own.ru_stime:.0f} s and {own.ru_maxrss >> 10} MiB",
                flush=True,
            )

    def live(self):
        self.faults.wait_members()
        for thread in self.threads:
            thread.start()
        while time.monotonic() < self.begun + self.context.seconds:
            self.faults.pause(2, 10)
            self.faults.one()

    def end_load(self):
        """Returns the marks that are live."""
        for thread in self.drivers:
            thread.stopping.set()
        self.faults.until(lambda: not any(one.is_alive() for one in self.drivers), "the drivers have ended")
        live = set().union(*(author.finish() for author in self.authors), *(one.marks() for one in self.world.shared))
        self.look()
        for thread in self.threads:
            thread.stopping.set()
        return live

    def check_replicas(self):
        self.cluster.settle(LIMIT_S)
        holders = [self.cluster.holders(slot) for slot in range(SLOTS)]
        for ledger in (ledger for author in self.authors for ledger in author.ledgers):
            for node in holders[slot_of(ledger.channel[1], SLOTS)]:
                page = node.insist(
                    "GET", channel_path(ledger.channel) + "/messages?limit=1000&consistency=local", expect=200
                )
                ledger.check(page.json["messages"], f"the replica of node {node.id}")
        self.context.refuse_alarms(self.cluster)
        for node in self.cluster.nodes:
            expect(node.stop() == 0, f"node {node.id} does not exit cleanly")
        rows = collections.defaultdict(set)
        for node in self.cluster.nodes:
            held = dump(node).only({slot for slot in range(SLOTS) if node in holders[slot]})
            for slot, summary in held.slots.items():
                expect(summary["fits"], f"node {node.id}: slot {slot} does not match its digest")
                rows[slot, summary["applied_index"]].add(hashlib.sha256(repr(held.rows.get(slot)).encode()).digest())
        expect(
            all(len(sums) == 1 for sums in rows.values()),
            f"replicas have other rows at the same (slot, index): {[key for key in rows if len(rows[key]) > 1]}",
        )

    def finish(self):
        """No request asks for the last purge: erasure.deadline must bring it."""
        live = self.end_load()
        self.faults.until(
            lambda: check_marks([marks_in(node.data_dir) for node in self.cluster.nodes], live) is None,
            "the nodes have purged their files",
            8,
        )
        self.check_replicas()
        check_marks([marks_in(node.data_dir) for node in self.cluster.nodes], live, REPLICAS)
        for node in self.watch.nodes:
            expect(not node.boot or "plant~" not in node.log_text(), f"the log of node {node.id} has a payload")
        return live


def listed(counts):
    return ", ".join(f"{count} {name}" for name, count in sorted(counts.items()))


def run(context):
    dump_of(b"")  # skips the test now, if it could not search the tables in the end
    mixed = Run(context)
    world, faults = mixed.world, mixed.faults
    try:
        mixed.live()
        live = mixed.finish()
    finally:
        world.is_over = True  # ends the threads that still run
        for thread in mixed.threads:
            thread.stopping.set()
        for record in list(world.recent):
            context.history.add(record)
        print(
            f"drift report:\n    steps: {listed(world.counts)}\n    faults: {listed(faults.counts)}\n"
            f"{mixed.watch.report()}",
            flush=True,
        )
    never = [name for name in (*KINDS, *crowd.KINDS, *READERS) if not world.counts[name]] + [
        name for name in faults.kinds if not faults.counts[name]
    ]
    found = mixed.watch.drifted() + ["never happened: " + ", ".join(never)] * bool(never)
    expect(not found or context.seconds < JUDGED_FROM_S, "; ".join(found))
    context.note(
        f"{sum(mixed.watch.outcomes.values())} requests, {sum(faults.counts.values())} faults; the files have the "
        f"{len(live)} live payloads and no other; " + ("; ".join(found) or "nothing grows")
    )
