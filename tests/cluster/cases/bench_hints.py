# SPDX-License-Identifier: Apache-2.0
"""lethe-bench sends each request to the leader of its channel, and leaves a leader that is frozen."""
import os
import re
import signal

from tests.lib import LETHE_BENCH, background, equal, programs
from tests.lib.context import expect, wait_until

TITLE = "lethe-bench follows the leaders, and does not wait for a frozen one"
CI_SECONDS = 5
SECONDS = 5
SLOTS, SENDS = 2, 400


def sends_received(node):
    text = node.get("/metrics")[2].decode()
    return sum(map(int, re.findall(r'^lethe_http_requests_total\{operation="send".* (\d+)$', text, re.M)))


def command(cluster, *flags):
    """The command line for a single client, whose own target is the first node."""
    return [LETHE_BENCH, "single", "-c", "1", "--numbers", "--json", "-q", "-t", cluster.servers(), *map(str, flags)]


def forwarded_share(cluster, *flags):
    """Returns the share of some sends that a node has received, but left to another leader."""

    def not_stored_as_leader():
        return [sends_received(node) - cluster.metric(node, "messages_appended_total") for node in cluster.nodes]

    before = not_stored_as_leader()
    programs.run(command(cluster, "-n", SENDS, *flags), 120)
    return sum(max(now - then, 0) for now, then in zip(not_stored_as_leader(), before)) / SENDS


def run(context):
    cluster = context.cluster(3, slot_count=SLOTS).start()
    home, frozen, third = cluster.nodes
    cluster.lead(0, frozen)
    cluster.lead(1, third)

    without_hints, with_hints = forwarded_share(cluster, "--no-hints"), forwarded_share(cluster)
    context.note(f"forwarded: {without_hints:.0%} without hints, {with_hints:.1%} with them")
    expect(without_hints > 0.25, f"only {without_hints:.0%} were forwarded with --no-hints")
    expect(with_hints < 0.05, f"{with_hints:.0%} were forwarded")

    # The time limit is longer than this test waits, so the client must notice by itself that the leader is silent.
    cluster.lead(0, frozen)
    output = os.path.join(context.directory, "bench.json")
    before = sends_received(frozen)
    with background(command(cluster, "-d", "1h", "--timeout", "1h", "--verify"), output) as process:
        wait_until(lambda: sends_received(frozen) > before + 20, 60, "the client has found the leader")
        frozen.pause()
        at_pause = sends_received(home) + sends_received(third)
        wait_until(lambda: sends_received(home) + sends_received(third) > at_pause + 100, 60, "the client goes on")

        frozen.resume()
        cluster.lead(0, frozen)
        before = sends_received(frozen)
        wait_until(lambda: sends_received(frozen) > before + 20, 60, "the client returns to the leader")
        process.send_signal(signal.SIGINT)
        equal(process.wait(120), 0, "the exit code of lethe-bench")
