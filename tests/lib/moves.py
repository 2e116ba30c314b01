# SPDX-License-Identifier: Apache-2.0
"""Moves replicas during a test. A thread drains one node after the other and then ends the
draining, so the slots of the node are copied to others and later back."""
import http.client
import random
import threading

from .members import ask, placement


class Moves(threading.Thread):
    """Starts at once. After stop() no node is drained. Needs more nodes than replicas of a slot.
    It drains the nodes `among`, and sends its requests to the nodes `through`. Both default to all nodes."""

    def __init__(self, cluster, seed, among=None, through=None):
        super().__init__(name="moves", daemon=True)
        self.cluster, self.random = cluster, random.Random(f"moves/{seed}")
        self.among = list(among or cluster.nodes)
        self.through = through or cluster.nodes
        self.stopping = threading.Event()
        self.drained, self.moved, self.problem = None, 0, None
        self.start()

    def run(self):
        try:
            while not self.stopping.is_set():
                node = self.random.choice(self.among)
                if self.request(node.id, "drain"):
                    self.drained = node.id
                    self.wait_moved(12)
                    self.moved += 1
                    self.undrain()
                    self.wait_moved(12)
                self.stopping.wait(0.2)
        except Exception as problem:
            self.problem = problem

    def request(self, node_id, verb):
        """Returns whether the request succeeded. A refusal is no fault: another change may be in progress,
        or too few nodes are up."""
        for node in self.random.sample(self.through, len(self.through)):
            if not node.is_running() or node.is_paused:
                continue
            try:
                status, document = ask(node, "POST", f"/v1/admin/nodes/{node_id}:{verb}", {})
            except (OSError, http.client.HTTPException, ValueError):
                continue
            if status not in (202, 409, 503, 504):
                raise RuntimeError(f"{verb} of node {node_id} returns {status} {document}")
            if status == 202 or "draining" in document.get("detail", ""):
                return True
        return False

    def undrain(self):
        while self.drained is not None:
            if self.request(self.drained, "undrain"):
                self.drained = None
            else:
                self.stopping.wait(0.3)

    def wait_moved(self, seconds):
        """Waits until the replicas have moved, or for `seconds`, or until stop()."""
        for _ in range(int(seconds / 0.3)):
            documents = [placement(node) for node in self.through if node.is_running() and not node.is_paused]
            if any(document and document["done"] for document in documents) or self.stopping.wait(0.3):
                return

    def stop(self):
        """Ends the driver and the draining of all nodes. Returns how many nodes were drained."""
        self.stopping.set()
        self.join(60)
        if self.problem is not None:
            raise self.problem
        self.undrain()
        return self.moved
