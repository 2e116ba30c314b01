# SPDX-License-Identifier: Apache-2.0
"""Five, later seven nodes, with three replicas of each slot. Nodes are added, removed, drained and
replaced, and some of these changes are cancelled, under load with deletes, while nodes are killed,
isolated or paused. In the end nothing is lost and every slot has three complete replicas."""
import http.client
import time

from tests.lib.context import elapse, expect, seconds_until
from tests.lib.members import ask, insist, is_done, make_joiner, wait_placement, wait_shares

TITLE = "five to seven nodes: changes of the members, with kills and partitions"
CI_SECONDS = 0
SECONDS = 180
BALANCES = True
SLOTS, SPARES = 8, 24
SETTINGS = {"cluster": {"raft_log_retention": {"keep_applied_logs": 50, "min_keep_logs": 50, "keep_hours": 0}}}


class Life:
    """One cluster and the changes and faults that it goes through."""

    def __init__(self, context, count):
        self.context, self.random, self.count = context, context.random, count
        self.ids = iter(range(count + 1, count + 1 + SPARES))
        self.cluster = context.cluster(
            count, slot_count=SLOTS, proxied=True, settings=SETTINGS, spares=range(count + 1, count + 1 + SPARES)
        ).start()
        self.load = context.load(self.cluster, senders=2, deleters=3, retriers=1, rate=120)
        self.told, self.gone = {}, []

    def nodes(self):
        return self.cluster.nodes

    def request(self, method, path, body=None):
        insist(self.context, self.cluster, method, path, body, timeout=90)

    # ---- changes: each is requested while all nodes are up, faults come later -----------------------
    def join(self, **more):
        node = make_joiner(self.context, self.cluster, next(self.ids))
        node.start()
        self.request("POST", "/v1/admin/nodes", {"name": str(node.id), "address": node.peer_address, **more})
        self.nodes().append(node)

    def add(self):
        self.join()

    def leave(self, node):
        self.load.nodes = [other for other in self.nodes() if other is not node]
        self.nodes().remove(node)
        self.gone.append(node)

    def remove(self):
        node = self.random.choice(self.nodes())
        self.request("DELETE", f"/v1/admin/nodes/{node.id}")
        self.leave(node)

    def replace(self):
        """Replaces a node that is down with a new one. The old node is never started again."""
        node = self.random.choice(self.nodes())
        self.load.nodes = [other for other in self.nodes() if other is not node]
        node.kill()
        self.join(replaces=node.id)
        self.leave(node)

    def drain(self):
        node = self.random.choice(self.nodes())
        self.request("POST", f"/v1/admin/nodes/{node.id}:drain", {})
        self.faults()
        self.wait_done("the drain")
        document = wait_placement(self.nodes())
        slots = next(item for item in document["nodes"] if item["id"] == node.id)["new_slot_count"]
        expect(slots == 0, f"node {node.id} is drained, but still holds {slots} slots")
        self.request("POST", f"/v1/admin/nodes/{node.id}:undrain", {})

    def take_back(self):
        """Cancels a change in progress. Either the change is undone, or it had already ended."""
        node = self.random.choice(self.nodes())
        self.request("DELETE", f"/v1/admin/nodes/{node.id}")
        revision = wait_placement(self.nodes())["revision"]
        elapse(self.random.uniform(0, 1.5))
        self.faults()
        cancelled = self.cancel(revision)
        self.wait_done("the cancelled change")
        document = wait_placement(self.nodes())
        stays = any(item["id"] == node.id for item in document["nodes"])
        expect(stays == cancelled, f"node {node.id}: cancelled: {cancelled}, {document['nodes']}")
        if not stays:
            self.leave(node)
        self.told["cancelled"] = self.told.get("cancelled", 0) + cancelled

    def cancel(self, revision):
        """Cancels the change with this revision, or the one before if there were more changes. Returns
        whether it was in time."""
        end = time.monotonic() + 60
        while time.monotonic() < end:
            node = self.random.choice(self.nodes())
            try:
                jobs = [job for job in ask(node, "GET", "/v1/jobs")[1]["jobs"] if job["kind"] == "remove_node"]
                job = jobs[0]  # newest first
                if job["state"] != "running":
                    return job["state"] == "cancelled"
                status, document = ask(node, "POST", f"/v1/jobs/{job['id']}:cancel", {})
                expect(status in (200, 202, 409, 503, 504), f"cancel of {revision}: {status} {document}")
            except (OSError, http.client.HTTPException, ValueError, KeyError, IndexError):
                pass
            elapse(0.3)
        expect(False, f"the change {revision} has neither ended nor been cancelled")
        return False

    def one_change(self):
        few, many = len(self.nodes()) < self.count, len(self.nodes()) > self.count
        # A removal that is cancelled too late also costs a node, and a drain needs more nodes than replicas.
        names = ["replace", "drain"] + ([] if many else ["add"]) + ([] if few else ["remove", "take_back"])
        name = self.random.choice(names)
        self.told[name] = self.told.get(name, 0) + 1
        getattr(self, name)()
        self.faults()
        self.wait_done(name)
        self.load.nodes = list(self.nodes())
        for node in self.gone:
            node.kill()

    # ---- faults -----------------------------------------------------------------------------------
    def faults(self):
        """Causes two faults, one after the other. Both have ended when it returns."""
        for _ in range(2):
            fault = self.random.choice([self.kill, self.cut, self.one_way, self.pause, self.kill_two])
            fault()

    def victims(self, count):
        return self.random.sample(self.nodes(), count)

    def kill(self, count=1):
        victims = self.victims(count)
        for node in victims:
            node.kill()
        elapse(self.random.uniform(0.1, 1.5))
        for node in victims:
            node.start()

    def kill_two(self):
        self.kill(2)

    def cut(self):
        self.cluster.cut_off(*self.victims(1))
        elapse(self.random.uniform(0.5, 3))
        self.cluster.proxy.heal()

    def one_way(self):
        for link in self.random.sample(list(self.cluster.proxy.ports), 6):
            self.cluster.proxy.fault(*link, cut=True)
        elapse(self.random.uniform(0.5, 3))
        self.cluster.proxy.heal()

    def pause(self):
        (node,) = self.victims(1)
        node.pause()
        elapse(self.random.uniform(0.5, 2.5))
        node.resume()

    # ---- the end of a change ----------------------------------------------------------------------
    def wait_done(self, name):
        return seconds_until(
            lambda: any(is_done(n) for n in self.nodes() if n.is_running()), 120, f"{name} has ended", pause=0.3
        )


def run(context):
    for count in (5, 7):
        life, end = Life(context, count), time.monotonic() + context.seconds / 2
        while time.monotonic() < end or not life.told:
            life.one_change()
        life.load.stop()
        wait_shares(life.cluster, 3)
        changes = ", ".join(f"{n} {name}" for name, n in sorted(life.told.items()))
        context.note(f"{count} nodes: {changes}, {len(life.nodes())} at the end")
        context.finish(life.cluster)
        context.loads.clear()
        context.history.records.clear()  # belongs to a cluster that was already checked
