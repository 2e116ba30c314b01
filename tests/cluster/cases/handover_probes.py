# SPDX-License-Identifier: Apache-2.0
"""Polls the probes of every node while leadership is handed over again and again. None of them reports a fault.
When the majority is lost, they do."""
import json
import threading
import time

from tests.lib.context import PATIENCE, expect, seconds_until, wait_until

TITLE = "probes stay green during handovers, and report a lost majority"
CI_SECONDS = 3
SECONDS = 30
SLOTS = 8
TRANSFERS_MIN = 24
PAUSE_S = 0.7  # after a longer step, a node or its disk may have paused, which the probes rightly report


def fault(node):
    """What the probes of the node report; None: nothing."""
    status, _, body = node.get("/readyz")
    if status != 200:
        return f"/readyz: {body}"
    view = json.loads(node.get("/v1/cluster")[2])
    if (view["slot_count"], view["led_slot_count"], view["under_replicated_slot_count"]) != (SLOTS, SLOTS, 0):
        return f"/v1/cluster: {view}"
    for slot in json.loads(node.get("/v1/slots")[2])["slots"]:
        if slot["under_replicated"]:
            return f"/v1/slots: {slot}"
    if b"\nlethe_slots_without_leader 0\n" not in node.get("/metrics")[2]:
        return "/metrics: slots without a leader"
    return None


def hand_over(context, cluster):
    """Returns the number of transfers, what the probes reported, and how long the slowest step took."""
    wait_until(lambda: not any(fault(node) for node in cluster.nodes), PATIENCE, "the cluster is healthy")
    done, answers, spent = threading.Event(), [], []

    def timed(step, *arguments):
        begun = time.monotonic()
        result = step(*arguments)
        spent.append(time.monotonic() - begun)
        return result

    def poll(node):
        while not done.is_set():
            try:
                answers.append(timed(fault, node))
            except OSError as problem:
                answers.append(repr(problem))

    threads = [threading.Thread(target=poll, args=(node,)) for node in cluster.nodes]
    for thread in threads:
        thread.start()
    transfers, end = 0, time.monotonic() + context.seconds
    try:
        while (transfers < TRANSFERS_MIN or time.monotonic() < end or not answers) and not any(answers):
            timed(cluster.transfer, transfers % SLOTS, cluster.node(transfers // SLOTS % 3 + 1))
            transfers += 1
    finally:
        done.set()
        for thread in threads:
            thread.join()
    return transfers, answers, max(spent)


def run(context):
    cluster = context.cluster(3, slot_count=SLOTS).start()
    end = time.monotonic() + 2 * PATIENCE
    while True:
        transfers, answers, slowest = hand_over(context, cluster)
        faults = [answer for answer in answers if answer]
        if not faults:
            break
        expect(
            slowest > PAUSE_S and time.monotonic() < end,
            f"after {transfers} transfers, with steps of up to {slowest:.1f} s: {faults[:3]}",
        )
        context.note(f"began again after a pause of {slowest:.1f} s")
    survivor = cluster.node(1)
    for node in cluster.others(survivor):
        node.kill()
    spent = seconds_until(lambda: survivor.get("/readyz")[0] == 503, PATIENCE, "the lost majority is reported")
    context.note(f"{transfers} transfers, {len(answers)} rounds of probes; lost majority reported after {spent:.1f} s")
