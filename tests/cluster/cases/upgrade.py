# SPDX-License-Identifier: Apache-2.0
"""A rolling upgrade to a build with a higher feature level, with the operator's script, under load with
deletes; then back and up again. Each time, both builds run together for a while. After the upgrade is
finalized, nodes with the old build are refused and log the reason. In the end the log of one node
contains an unknown command: every node that reaches it stops with an error and never skips it."""
import http.client
import json
import os
import subprocess
import threading

from tests.lib import BUILD, LETHED, NEXT, ROOT, Skip
from tests.lib.context import PATIENCE, elapse, expect, wait_until
from tests.lib.members import add, ask, insist, make_joiner, wait_done
from tests.lib.rescue import lethed

TITLE = "rolling upgrade and downgrade; unknown commands stop a node"
CI_SECONDS = 30
SECONDS = 60
BALANCES = True
NEWER = os.path.join(BUILD, "tools", "newer")


def told(node):
    """(version, feature level) of the running build."""
    try:
        _, document = ask(node, "GET", "/version")
        return document["version"], document["feature_level"]
    except (OSError, http.client.HTTPException, ValueError):
        return None


class Supervisor(threading.Thread):
    """Executes the commands of the rolling-restart script, which creates files in a directory as requests.
    The main thread starts the nodes, because a node ends with the thread that started it."""

    def __init__(self, cluster, folder, program):
        super().__init__(daemon=True)
        self.cluster, self.folder, self.program = cluster, folder, program
        os.makedirs(folder, exist_ok=True)
        servers = ",".join(f"127.0.0.1:{node.port}" for node in cluster.nodes)
        self.command = [
            os.path.join(ROOT, "scripts/ops/rolling-restart"),
            "--server",
            servers,
            "--wait",
            "90s",
            "--command",
            f"touch {folder}/stop-$NODE; until [ -e {folder}/done-$NODE ]; do sleep 0.1; done",
        ]
        self.output, self.code = "", None
        self.start()

    def run(self):
        done = subprocess.run(self.command, capture_output=True, text=True, timeout=400, check=False)
        self.output, self.code = done.stdout + done.stderr, done.returncode

    def serve(self, between):
        """Executes requests until the script has ended, and calls between() after each."""
        while self.is_alive():
            for node in self.cluster.nodes:
                order = os.path.join(self.folder, f"stop-{node.id}")
                if not os.path.exists(order):
                    continue
                expect(node.stop() == 0, f"node {node.id} did not exit cleanly")
                node.program = self.program
                node.start()
                os.unlink(order)
                with open(os.path.join(self.folder, f"done-{node.id}"), "w", encoding="ascii"):
                    pass
                between()
            elapse(0.05)
        expect(self.code == 0, f"rolling-restart exited with {self.code}:\n{self.output}")


def roll(context, cluster, program, name):
    """Restarts all nodes with another build, by the script. Returns the version that the cluster reports
    afterwards."""
    seen = set()
    Supervisor(cluster, os.path.join(context.directory, name), program).serve(
        lambda: seen.add(tuple(sorted(str(told(node)) for node in cluster.nodes if node.is_running())))
    )
    levels = {told(node) for node in cluster.nodes}
    expect(len(levels) == 1, f"after {name}: {levels}")
    return levels.pop()


def in_force(cluster):
    return ask(cluster.nodes[0], "GET", "/v1/cluster")[1]["feature_level"]


def refused(context, cluster, level):
    """After the upgrade was finalized, a node with the old build is refused. It continues with the new
    build."""
    node = context.random.choice(cluster.nodes)
    expect(node.stop() == 0, f"node {node.id} did not exit cleanly")
    node.program = LETHED
    node.start()
    wait_until(
        lambda: not node.is_running() or f"level {level}" in node.log_text(1), PATIENCE, "the older build is refused"
    )
    text = node.log_text(1)
    is_explained = "finalized" in text or "start a newer build" in text  # by another node, or by its own member table
    expect(is_explained and f"level {level}" in text, f"an older build says\n{node.log_tail(8)}")
    expect(not node.is_ready(), "an older build serves")
    node.kill()
    node.program = NEXT
    node.start().wait_ready()
    cluster.settle()
    expect(node.stop() == 0, f"node {node.id} did not exit cleanly")
    lethed(
        "restore", "--from", node.data_dir, "--data-dir", node.data_dir + "-new", "--yes", code=1, text="newer build"
    )
    node.start().wait_ready()
    return text.rsplit('detail="', 1)[-1].split('"')[0]


def unknown_command(context):
    """An unknown command is in the log of one of two running nodes, which wins the election with it. Every
    node that must apply the command stops."""
    cluster = context.cluster(3, slot_count=2).start()
    client = context.client(cluster)
    channel = (2, "before")
    for _ in range(20):
        client.append(cluster.nodes[0], channel)
    slot = client.read(cluster.nodes[0], channel)["slot"]
    cluster.settle()
    before = cluster.slot(cluster.nodes[0], slot)["applied_index"]
    for node in reversed(cluster.nodes):  # node 1 last: without it the others could still commit an entry
        node.stop()
    done = subprocess.run(
        [NEWER, cluster.nodes[0].data_dir, str(slot)], capture_output=True, text=True, timeout=30, check=False
    )
    expect(done.returncode == 0, f"newer: {done.stderr}")
    # The leader stops, sometimes before the other node knows that the command is committed. It must stop again
    # at the next start, instead of skipping the command.
    for _ in range(2):
        for node in cluster.nodes[:2]:
            if not node.is_running():
                node.start()
        wait_until(
            lambda: any(not n.is_running() for n in cluster.nodes[:2]), PATIENCE, "a node stops at the unknown command"
        )
        elapse(2)
        for node in [node for node in cluster.nodes[:2] if not node.is_running()]:
            expect(node.process.returncode > 0, f"node {node.id} exited with {node.process.returncode}")
            words = [line for line in node.log_text(1).splitlines() if " error " in line]
            expect(any("kind 250" in line and "upgrade" in line for line in words), f"node {node.id} says {words}")
    for node in cluster.nodes[:2]:
        if node.is_running():
            node.kill()
        dumped = subprocess.run(
            [LETHED, "dump", "--data-dir", node.data_dir], check=True, capture_output=True, text=True, timeout=60
        ).stdout
        slots = {row["slot"]: row for row in map(json.loads, dumped.splitlines()) if "applied_index" in row}
        expect(before <= slots[slot]["applied_index"] < int(done.stdout), f"node {node.id} applied {slots[slot]}")
    context.note("unknown: " + words[-1].split('detail="')[-1].rstrip('"'))
    context.history.records.clear()


def run(context):
    for program in (NEXT, NEWER):
        if not os.access(program, os.X_OK):
            raise Skip(f"no {program}: make cluster-tools")
    unknown_command(context)
    cluster = context.cluster(3).start()
    load = context.load(cluster, senders=2, deleters=3, retriers=1, rate=120)
    context.traffic(2)
    old = told(cluster.nodes[0])
    wait_until(lambda: in_force(cluster) > 0, PATIENCE, "the cluster reports its feature level")
    begun = in_force(cluster)
    new = roll(context, cluster, NEXT, "up")
    expect(new[1] == old[1] + 1 and new[0] != old[0], f"the second build reports {new}, the first {old}")
    expect(in_force(cluster) == begun, "the feature level changed before the upgrade was finalized")
    context.traffic(2)
    expect(roll(context, cluster, LETHED, "down") == old, "the downgrade failed")
    joiner = make_joiner(context, cluster, 4)  # nodes can join a cluster with mixed builds
    cluster.nodes[0].stop()
    cluster.nodes[0].program = NEXT
    cluster.nodes[0].start().wait_ready()
    add(context, cluster, joiner)
    wait_done(cluster.nodes)
    document = cluster.nodes[1].insist("POST", "/v1/admin/upgrade:finalize", {}, expect=409).json
    context.note("early: " + document["detail"])
    load.nodes = list(cluster.nodes)
    roll(context, cluster, NEXT, "again")
    insist(context, cluster, "POST", "/v1/admin/upgrade:finalize", {})
    wait_until(lambda: in_force(cluster) == new[1], PATIENCE, "the new level is in force")
    context.note("late: " + refused(context, cluster, new[1]))
    fates = {r["status"] for r in context.history.records if (r["status"] or 0) >= 500}
    expect(fates <= {503, 504}, f"a call failed with {fates}")
    context.finish(cluster)
