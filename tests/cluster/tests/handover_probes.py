# SPDX-License-Identifier: Apache-2.0
"""Polls the probes of every node while leadership is handed over again and again. None of them reports a fault.
When the majority is lost, they do."""
import json
import threading
import time

from lib.context import expect, seconds_until, wait_until

TITLE = "probes stay green during handovers, and report a lost majority"
CI_SECONDS = 3
SECONDS = 30
SLOTS = 8
TRANSFERS_MIN = 24


def fault(node):
    """What the probes of the node report; None: nothing."""
    status, _, body = node.get("/readyz", timeout=30)
    if status != 200:
        return f"/readyz: {body}"
    slots = json.loads(node.get("/v1/cluster", timeout=30)[2])["slots"]
    if slots != {"total": SLOTS, "with_leader": SLOTS, "degraded": 0}:
        return f"/v1/cluster: {slots}"
    for slot in json.loads(node.get("/v1/slots", timeout=30)[2])["slots"]:
        if slot["degraded"]:
            return f"/v1/slots: {slot}"
    if b"\nlethe_slots_without_leader 0\n" not in node.get("/metrics", timeout=30)[2]:
        return "/metrics: slots without a leader"
    return None


def run(context):
    cluster = context.cluster(3, slot_count=SLOTS).start()
    wait_until(lambda: not any(fault(node) for node in cluster.nodes), 60, "the cluster is healthy")
    done, answers = threading.Event(), []

    def poll(node):
        while not done.is_set():
            try:
                answers.append(fault(node))
            except OSError as problem:
                answers.append(repr(problem))

    threads = [threading.Thread(target=poll, args=(node,)) for node in cluster.nodes]
    for thread in threads:
        thread.start()
    transfers, end = 0, time.monotonic() + context.seconds
    try:
        while (transfers < TRANSFERS_MIN or time.monotonic() < end) and not any(answers):
            cluster.admin(f"/v1/admin/slots/{transfers % SLOTS}/transfer-leader",
                          {"to": transfers // SLOTS % 3 + 1})
            transfers += 1
    finally:
        done.set()
        for thread in threads:
            thread.join()
    faults = [answer for answer in answers if answer]
    expect(answers and not faults, f"after {transfers} transfers: {faults[:3]}")
    survivor = cluster.node(1)
    for node in cluster.others(survivor):
        node.kill()
    spent = seconds_until(lambda: survivor.get("/readyz")[0] == 503, 30, "the lost majority is reported")
    context.note(f"{transfers} transfers, {len(answers)} rounds of probes; lost majority reported after {spent:.1f} s")
