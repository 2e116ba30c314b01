# SPDX-License-Identifier: Apache-2.0
"""What the threads of the test `drift` share, how they send requests, and those that only read: tails, a consumer of
the feed, and auditors of certificates."""
import collections
import os
import random
import threading
import time

from .checks import NO_REPLY, Failure, Timeout, check, wait_until
from .feed import Copy
from .history import outcome, slot_of
from .ledger import LIMIT_S, apply_changes, marks_in
from .programs import LETHECTL, run
from .request import Connection
from .tail import Tail

CONSUMER = "/v1/consumers/index"


class World:
    def __init__(self, context, cluster, watch):
        self.context, self.cluster, self.watch = context, cluster, watch
        self.counts, self.lock = collections.Counter(), threading.Lock()
        self.recent = collections.deque(maxlen=20000)  # the last calls and faults: the history of a failed run
        # for the auditors: "deletes" or "jobs" -> (path, channel, marks, when it began) of the newest erasure
        self.erased = {}
        self.keys = os.path.join(context.directory, "keys")
        self.disk_fails_until = 0
        self.collects_until = (
            0  # the test removes records of the delete log by force, and those of ended jobs with them
        )
        self.shared = []  # the channels with several writers (crowd.py)
        self.is_over = False
        self.feed = Feed(self)

    def did(self, kind):
        with self.lock:
            self.counts[kind] += 1

    def record(self, **fields):
        self.recent.append({"at": round(time.time(), 3), **fields})

    def refusals(self):
        """The statuses that say nothing about the data. A node whose disk fails may answer 500."""
        return (429, 503, 504, 500) if time.monotonic() < self.disk_fails_until else (429, 503, 504)

    def lethectl(self, *words, may_fail=False):
        return run([LETHECTL, *words], LIMIT_S, may_fail, LETHE_SERVER=self.cluster.servers())


class Caller(threading.Thread):
    """Calls step() until it is stopped. doubts: the number of its requests whose outcome was unknown."""

    def __init__(self, world, name):
        super().__init__(name=name, daemon=True)
        self.world, self.random = world, random.Random(f"{world.context.seed}/{name}")
        self.connections, self.doubts, self.said, self.problem = {}, 0, "", None
        self.stopping = threading.Event()

    def run(self):
        try:
            while not self.stopping.is_set():
                self.step()
        except Exception as problem:
            self.problem = problem

    def until(self, condition, text, pause=0.3, ignore=(), limit=LIMIT_S):
        def unless_over():
            if self.world.is_over:
                raise SystemExit  # ends this thread
            return condition()

        try:
            return wait_until(unless_over, limit, text, pause, ignore)
        except Timeout as fault:
            fault.add_note(f"last reply: {self.said}")
            raise

    def attempt(self, method, path, body=None, headers=None):
        """Sends a request to any node. Returns the reply, or None if the request must be repeated."""
        node, begun = self.random.choice(list(self.world.cluster.nodes)), time.monotonic()
        if self.connections.get(node.id, (None,))[0] != node.boot:
            self.connections[node.id] = node.boot, Connection(node.port, 8)
        try:
            reply = self.connections[node.id][1].ask(method, path, body, headers)
            ended = outcome(reply.status) if reply.status in self.world.refusals() else "done"
            said = f"{reply.status} {reply.body[:400].decode(errors='replace')}"
        except NO_REPLY as problem:
            ended, said = "refused" if isinstance(problem, ConnectionRefusedError) else "unknown", repr(problem)
        self.doubts += ended == "unknown"
        self.world.watch.call(method, ended, time.monotonic() - begun)
        self.world.record(
            client=self.name,
            node=node.id,
            seconds=round(time.monotonic() - begun, 3),
            request=f"{method} {path[:200]} {str(body or '')[:300]}",
            reply=said,
        )
        self.said = f"node {node.id}: {said}"
        return reply if ended == "done" else None

    def ask(self, method, path, body=None, headers=None, wanted=(200,)):
        """Repeats a request until it is answered. An earlier attempt can arrive at any later time, so it must do no
        harm then."""

        def answer():
            reply = self.attempt(method, path, body, headers)
            check(reply, self.said)
            return reply

        reply = self.until(answer, f"an answer to {method} {path}", ignore=Failure)
        check(reply.status in wanted, f"wanted {wanted} for {str(body)[:300]}: {reply}")
        return reply


class Follower(Tail):
    """A tail that keeps a copy of its channel instead of the events."""

    def __init__(self, world, channel, name):
        super().__init__(world.cluster.nodes, channel, random.Random(name), world.cluster.nodes[0])
        self.name, self.world, self.refusals, self.copy, self.last = name, world, world.refusals, {}, 0

    def note(self, kind, data):
        self.world.did("tail event")
        if kind == "message":
            check(data["message_seq"] > self.last, f"a tail of {self.channel} has {data} after message {self.last}")
            self.last = data["message_seq"]
            apply_changes(self.copy, messages=[data])
        elif kind == "edit":
            apply_changes(self.copy, edited=[data])
        else:
            apply_changes(self.copy, deleted=data["ranges"])


class Feed(Caller):
    """A consumer. It reads at one node after the other, and confirms its cursor."""

    def __init__(self, world):
        super().__init__(world, "feed")
        self.copy = Copy()
        self.copy.refusals = world.refusals

    def step(self):
        if not self.copy.state:
            self.copy.state = self.ask("PUT", CONSUMER, {}).json
        end = time.monotonic() + 2
        if self.copy.follow(
            self.random.choice(list(self.world.cluster.nodes)),
            lambda state: state["unavailable_slots"] or time.monotonic() > end,
            4,
        ):
            self.world.did("feed")
        if reply := self.attempt("PUT", CONSUMER, {"cursor": self.copy.state["cursor"]}):
            reply.expect(200)
            self.world.did("confirm")
        self.stopping.wait(0.2)

    def of(self, channel):
        return [one for key, one in list(self.copy.messages.items()) if key[:2] == channel]


class Auditor(Caller):
    """Gets the certificate of the newest erasure as early as it can, and checks what it claims. Its name is the kind:
    "deletes" or "jobs"."""

    def step(self):
        if erased := self.world.erased.pop(self.name, None):
            self.audit(*erased)
            self.stopping.wait(10)
        self.stopping.wait(0.2)

    def audit(self, path, channel, marks, begun):
        def certificate():
            reply = self.ask("GET", path + "/certificate", wanted=(200, 404, 409))
            is_collected = reply.status == 404 or b"did not begin in all slots" in reply.body
            check(reply.status != 404 or begun < self.world.collects_until, reply)
            return (reply.status == 200 or is_collected and begun < self.world.collects_until) and reply

        # Each move of a replica delays the certificate of a job by a minute, and moves can follow each other.
        reply = self.until(
            certificate, f"{path} has a certificate", 0.5, limit=LIMIT_S * (4 if self.name == "jobs" else 1)
        )
        if reply.status != 200:
            return
        if "job" in reply.json:
            slot = slot_of(channel[1], self.world.cluster.slot_count)
            items = [item.split(":") for one in reply.json["members"] for item in one["member"]["slots"].split()]
            stated = [item[2] for item in items if item[0] == str(slot)]
        else:
            stated = [reply.json["delete"]["purged_from"] for _ in reply.json["members"]]
        check(len(stated) > self.world.cluster.replica_count // 2, f"too few nodes have signed {reply.body}")
        for node in [node for node in self.world.cluster.nodes if str(node.member) in stated[0].split(",")]:
            found = marks_in(node.data_dir)
            left = {mark: found[mark] for mark in marks if mark in found}
            check(not left, f"{path} has a certificate, but files have {left}: {reply.body}")
        if reply.json.get("consumers", {}).get("confirmed"):
            left = [one for one in self.world.feed.of(channel) if one["payload"].startswith(marks)]
            check(not left, f"the certificate of {path} says that the consumer has confirmed, but it has {left}")
        file_name = os.path.join(self.world.context.directory, "certificate-of-" + self.name)
        with open(file_name, "wb") as file:
            file.write(reply.body)
        # the key of a new node is saved a little later
        self.until(
            lambda: self.world.lethectl("certificate", "verify", file_name, "--keys", self.world.keys),
            f"the certificate of {path} is valid",
            2,
            Failure,
        )
        self.world.did("certificates of " + self.name)
