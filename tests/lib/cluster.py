# SPDX-License-Identifier: Apache-2.0
"""A cluster of several nodes with a static list of members."""
import contextlib
import copy
import os
import shutil
import tempfile
from urllib.parse import urlencode

from .checks import NO_REPLY, PATIENCE, Failure, check, wait_until
from .daemon import FOR_FAULTS, Node
from .model import pairs_of
from .programs import free_port
from .proxy import Proxy
from .request import wait_job

ABSENT = ("none", "leaving", "left")  # replica_state of a node that holds no replica
# Flags for tests that are not about leaders. They stay where they are, also if a node pauses for up to 3 seconds.
STEADY = ("--cluster-balance=false", "--cluster-tick=200ms")


class Cluster:
    """Creates `count` nodes below `directory`. With `proxied`, the directed links between nodes go through
    the fault proxy. `spares` are the ids of nodes that may join; all other nodes reach a spare through
    one link, whose source is 0. The founders have such a link too, for when they join again."""

    def __init__(
        self,
        directory,
        count=3,
        slot_count=4,
        proxied=False,
        settings=None,
        cluster_name="test",
        spares=(),
        defaults=FOR_FAULTS,
    ):
        self.slot_count = slot_count
        self.replica_count = ((settings or {}).get("cluster") or {}).get("replica_count", 3)
        self.defaults = defaults
        self.proxy = None
        peer_ports = {i: free_port() for i in range(1, count + 1)}
        self.founder_ports = dict(peer_ports)
        self.spare_ports = {i: free_port() for i in spares}
        if proxied:
            links = {(a, b): peer_ports[b] for a in (*peer_ports, *spares) for b in peer_ports if a != b}
            links.update({(0, b): port for b, port in {**peer_ports, **self.spare_ports}.items()})
            self.proxy = Proxy(links)
        self.settings = {"cluster": {"name": cluster_name, "slot_count": slot_count}}
        for section, values in (settings or {}).items():
            self.settings.setdefault(section, {}).update(values)
        self.nodes = []
        for i in peer_ports:
            members = [
                f"{j}@127.0.0.1:{self.proxy.ports[i, j] if proxied and j != i else port}"
                for j, port in peer_ports.items()
            ]
            own = copy.deepcopy(self.settings)
            if count > 1:
                own["cluster"] = {"listen": f"127.0.0.1:{peer_ports[i]}", "members": members, **own["cluster"]}
            self.nodes.append(Node(os.path.join(directory, f"node{i}"), i, own, defaults))

    def node(self, node_id):
        return self.nodes[node_id - 1]

    def node_after(self, node):
        """The node with the next id. The first node follows the last."""
        return self.nodes[node.id % len(self.nodes)]

    def others(self, node):
        return [other for other in self.nodes if other is not node]

    def servers(self):
        """The HTTP addresses, as lethectl and lethe-bench take them."""
        return ",".join(node.address for node in self.nodes)

    def cut_off(self, node, **rules):
        """Sets the rules of all links of a node, in both directions."""
        for a, b in self.proxy.ports:
            if node.id in (a, b):
                self.proxy.fault(a, b, **(rules or {"cut": True}))

    def start(self, nodes=None, timeout=PATIENCE):
        """Starts all nodes, or those given, and waits until each is ready."""
        nodes = nodes or self.nodes
        for node in nodes:
            node.start()
        for node in nodes:
            node.wait_ready(timeout)
        return self

    def close(self):
        """Kills all processes."""
        for node in self.nodes:
            with contextlib.suppress(Failure):
                node.kill()
        if self.proxy is not None:
            self.proxy.close()

    # ---- state -----------------------------------------------------------------------------------
    def slot(self, node, slot, local=True):
        """GET /v1/slots/{n}[/local] of a node, or None when it does not reply."""
        try:
            reply = node.ask("GET", f"/v1/slots/{slot}" + ("/local" if local else ""), timeout=node.probe_timeout())
        except NO_REPLY:
            return None
        return reply.json if reply.status == 200 else None

    def awake(self, among=None):
        return [node for node in among or self.nodes if node.is_running() and not node.is_paused]

    def leader(self, slot, timeout=PATIENCE, among=None):
        """Waits for a leader and returns it: of the nodes that report to lead, the one with the highest
        term."""

        def best():
            terms = {
                node: state["term"]
                for node in self.awake(among)
                if (state := self.slot(node, slot)) and state["leader"] == node.id
            }
            return max(terms, key=terms.get, default=None)

        return wait_until(best, timeout, f"slot {slot} has a leader", pause=0.1)

    def transfer(self, slot, to, among=None):
        """Transfers the leadership of the slot to a node. A degraded node refuses it, and on a busy machine
        any node can be on a probation of minutes. So this clears that alarm, as an operator would."""

        def executed():
            try:
                return self.admin(f"/v1/admin/slots/{slot}:transfer-leader", {"to": to.id}, timeout=1, among=among)
            except Failure:
                self.admin(f"/v1/alarms/{to.id}-degraded:clear", {}, wanted=(200, 404), timeout=1, among=[to])
                raise

        return wait_until(executed, PATIENCE, f"node {to.id} takes slot {slot}", ignore=Failure)

    def lead(self, slot, node):
        """Makes the node the leader of the slot."""

        def leads():
            self.transfer(slot, node)
            return self.leader(slot) is node

        wait_until(leads, PATIENCE, f"node {node.id} leads slot {slot}")

    def settle(self, timeout=PATIENCE, slots=None):
        """Waits until every slot has its full number of replicas, all normal, with equal digests at equal
        applied indexes. slots: only these."""

        def settled():
            wrong = self.unsettled(slots)
            check(wrong is None, wrong)
            return self

        return wait_until(settled, timeout, "all replicas are normal and equal", pause=0.15, ignore=Failure)

    @staticmethod
    def wait_saved(node, timeout=PATIENCE, family="default"):
        """Has the node write the rows in its memory to tables."""

        def compact():  # each compaction begins with it; another one may be running
            return node.ask("POST", "/v1/admin/compactions", {"family": family}, expect=202).json

        job = wait_until(compact, timeout, f"node {node.id} starts a compaction", ignore=Failure)
        job = wait_job(node, f"/v1/jobs/{job['id']}", timeout)
        check(job["state"] == "done", f"node {node.id} has not written its rows: {job}")

    def unsettled(self, slots=None):
        for slot in range(self.slot_count) if slots is None else slots:
            states = {node.id: self.slot(node, slot) for node in self.nodes}
            for node_id, state in states.items():
                if state is None:
                    return f"node {node_id} does not report slot {slot}"
            wrong = self.unsettled_slot(
                slot, {node_id: state for node_id, state in states.items() if state["replica_state"] not in ABSENT}
            )
            if wrong:
                return wrong
        return None

    def unsettled_slot(self, slot, states):
        """states: of the nodes that hold the slot."""
        if len(states) != min(self.replica_count, len(self.nodes)):
            return f"slot {slot} has replicas on {sorted(states)}"
        for node_id, state in states.items():
            if state["replica_state"] != "normal":
                return f"slot {slot} on node {node_id} is {state['replica_state']}"
        for field in ("applied_index", "digest"):
            values = {i: state[field] for i, state in states.items()}
            if len(set(values.values())) > 1:
                return f"slot {slot}: {field} {values}"
        if len({state["leader"] for state in states.values()} | {0}) != 2:
            return f"slot {slot}: different leaders {({i: s['leader'] for i, s in states.items()})}"
        return None

    def holders(self, slot):
        """The nodes that report to hold a replica of the slot."""
        states = {node: self.slot(node, slot) for node in self.nodes}
        return [node for node, state in states.items() if state and state["replica_state"] not in ABSENT]

    def deletes(self, node):
        """All records of the delete log of all slots, from GET /v1/deletes. They have the form of a dump's rows."""
        records, cursor = [], None
        while True:
            query = {"include_automatic": "true", "limit": 1000, **({"cursor": cursor} if cursor else {})}
            page = node.insist("GET", "/v1/deletes?" + urlencode(query), expect=200).json
            for one in page["deletes"]:
                records.append(
                    {**one, "ranges": pairs_of(one["ranges"]), "already_deleted": one["already_deleted_count"]}
                )
            cursor = page.get("next_cursor")
            if not page["more"]:
                return records

    def admin(self, path, body, wanted=(200, 202), timeout=PATIENCE, among=None):
        """Sends an admin request to one node after the other until one of them executes it. Repeats one for all slots
        if it has met a transfer of leadership."""

        def executed():
            last = "no node runs"
            for node in self.awake(among):
                try:
                    last = node.ask("POST", path, body, timeout=node.probe_timeout())
                    if last.status in wanted and b'"code":"transferring"' not in last.body:
                        return last
                except NO_REPLY as problem:
                    last = problem
            raise Failure(repr(last))

        return wait_until(executed, timeout, f"a node executes POST {path}", pause=0.2, ignore=Failure).json

    def tails(self, lines):
        """The end of the log of each node."""
        return "\n".join(
            f"--- node {node.id} ({node.log_path})\n{node.log_tail(lines)}"
            for node in self.nodes
            if os.path.exists(node.log_path)
        )

    def metric(self, node, name):
        """Sum of all series with this name (without prefix) in a node's /metrics."""
        _, _, body = node.get("/metrics")
        values = [
            float(line.rsplit(" ", 1)[1])
            for line in body.decode().splitlines()
            if line.split("{")[0].split(" ")[0] == "lethe_" + name
        ]
        if not values:
            raise Failure(f"node {node.id} has no metric lethe_{name}")
        return sum(values)


class TemporaryCluster(Cluster):
    """Three nodes for a `with` block, in a temporary folder. They have the defaults of lethed, except for the flags."""

    def __init__(self, *flags, program=None, count=3):
        self.directory = tempfile.mkdtemp(prefix="lethe-nodes-")
        super().__init__(self.directory, count, slot_count=64, cluster_name="lethe", defaults={})
        for node in self.nodes:
            node.arguments += flags
            node.program = program or node.program

    def __enter__(self):
        with contextlib.ExitStack() as on_failure:
            on_failure.push(self)
            self.start()
            on_failure.pop_all()
        return self

    def __exit__(self, _kind, fault, _trace):
        self.close()
        if fault is not None:
            fault.add_note(self.tails(8))
        shutil.rmtree(self.directory)
