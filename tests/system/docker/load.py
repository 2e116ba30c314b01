# SPDX-License-Identifier: Apache-2.0
"""The load of lethe-bench, and what the tests of compose and of the pods do under it. `one` is their cluster."""
import contextlib
import json
import re
import signal
import subprocess
import tempfile

from tests.lib import LETHE_BENCH, background, check, equal, retry

NODES = (1, 2, 3)
PATIENCE = 300


class Load:
    """Sends, reads and deletes during a `with` block. At its end, every node must have what was acknowledged, and
    nothing that was deleted."""

    def __init__(self, one):
        self.one, self.note = one, None
        self.stack, self.log, self.process = contextlib.ExitStack(), None, None

    def __enter__(self):
        with contextlib.ExitStack() as stack:
            self.log = stack.enter_context(tempfile.NamedTemporaryFile("r", encoding="utf-8"))
            self.process = stack.enter_context(
                background(
                    [
                        LETHE_BENCH,
                        "mixed",
                        *self.one.bench_flags(),
                        "--clients",
                        "9",
                        "--rate",
                        "150",
                        "--patience",
                        "1s",
                        "--duration",
                        "3600s",
                        "--channels",
                        "24",
                        "--preload",
                        "20",
                        "--numbers",
                        "--verify",
                        "--verify-local",
                        "--quiet",
                    ],
                    self.log.name,
                )
            )
            self.wait_for_writes()
            self.stack = stack.pop_all()
        return self

    def __exit__(self, _kind, fault, _trace):
        with self.stack:
            if fault is None:
                self.finish()

    def applied(self, node):
        status, reply = self.one.call(node, "GET", "/v1/slots")
        equal(status, 200, reply)
        return sum(slot["applied_index"] for slot in reply["slots"])

    def wait_for_writes(self, node=1):
        before = retry(lambda: [self.applied(node)], PATIENCE, "the slots are listed")[0]
        retry(lambda: self.applied(node) > before + 600, PATIENCE, "the load is applied")

    def pause(self):
        """Returns when all nodes have all that was acknowledged."""
        self.process.send_signal(signal.SIGSTOP)
        retry(self.are_equal, PATIENCE, "all replicas are equal")

    def resume(self):
        self.process.send_signal(signal.SIGCONT)

    def are_equal(self):
        for slot in range(64):
            replies = [self.one.call(node, "GET", f"/v1/slots/{slot}/local") for node in NODES]
            check(all(status == 200 for status, _ in replies), replies)
            equal(len({(reply["applied_index"], reply["digest"]) for _, reply in replies}), 1, replies)
        return True

    def finish(self):
        self.wait_for_writes()
        self.process.send_signal(signal.SIGINT)
        with contextlib.suppress(subprocess.TimeoutExpired):  # it gives each error a minute; the check below shows them
            self.process.wait(PATIENCE)  # exits with 1 also if a request has failed
        text = self.log.read()
        verdicts = re.findall(
            r"^verified.*: ([1-9].* acknowledged messages, .*, [1-9].* deleted);.*; no errors$", text, re.M
        )
        equal(len(verdicts), 2, text[-3000:])  # through the leaders, and on each replica
        check(self.process.poll() is not None, "lethe-bench has not ended after its verdicts")
        retry(self.are_equal, PATIENCE, "all replicas are equal")
        self.note = verdicts[0]


def id_of(one, node):
    return retry(lambda: one.call(node, "GET", "/version")[1]["node"], PATIENCE, f"node {node} answers")


def wait_refusal(one, node, words):
    """Waits until /readyz gives this reason."""

    def refuses():
        status, reply = one.call(node, "GET", "/readyz")
        check(status == 503 and words in json.dumps(reply), f"node {node}: {status} {reply}")
        return True

    retry(refuses, PATIENCE, f"node {node} says '{words}'")


def check_replaced(one, node, old_id):
    """The node has just become ready. So it must vote in all slots, instead of its former self."""
    new_id = id_of(one, node)
    check(new_id != old_id, f"node {node} has kept its id")
    slots = [slot for slot in one.call(node, "GET", "/v1/slots")[1]["slots"] if slot["view"] == "leader"]
    check(slots, "no leader answers")
    for slot in slots:
        voters = [replica["node"] for replica in slot["replicas"] if replica["role"] != "learner"]
        check(new_id in voters and old_id not in voters, f"slot {slot['slot']} has the voters {voters}")
    retry(lambda: "node_replaced" in json.dumps(one.call(node, "GET", "/v1/alarms")[1]), PATIENCE, "there is an alarm")


def check_waiting(one):
    """Nodes 2 and 3 have lost their volumes."""
    for node in (2, 3):
        wait_refusal(one, node, "lethed restore")
    for node in NODES:
        status, reply = one.call(node, "POST", "/v1/channels/2/waiting/messages", {"payload": "hi"})
        check(status in (503, 504), f"node {node} accepts a message: {status} {reply}")
