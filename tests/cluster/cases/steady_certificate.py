# SPDX-License-Identifier: Apache-2.0
"""Three nodes get steady traffic, of which 3 % are retries and 1 % is refused. One command erases a person. Her
certificate is the same, byte for byte, while the traffic continues, after another erasure, and an hour later."""
import json
import os
import threading
import time

from tests.lib import LETHECTL, NO_REPLY, retry
from tests.lib import run as run_program
from tests.lib.context import PATIENCE, expect, wait_until
from tests.lib.preload import Preload

TITLE = "under retries and refused requests, a certificate arrives and stays the same"
CI_SECONDS = 0
SECONDS = 30
CHANNELS = 200
HOUR = 3600


def send(node, number, sender, **more):
    body = {"payload": f"text {number}", "from_uid": sender, "client_msg_no": str(number), **more}
    return node.ask("POST", f"/v1/channels/2/c{number % CHANNELS}/messages", body)


def chat(node, first, stop, statuses):
    """Of 100 requests, one is refused, two repeat the request before, and one repeats a message of Ann."""
    number = first
    while not stop.wait(0.005):
        number += 1
        try:
            if number % 100 == 0:
                reply = send(node, number + number // 100, "eve", expected_last_seq=10**9)
            elif number % 100 == 25:
                reply = send(node, number // 100 % CHANNELS, "ann")
            else:
                reply = send(node, number - (number % 100 in (50, 75)), "bob")
            statuses.append(reply.status)
        except NO_REPLY:
            pass


def erase(context, node, user):
    """Returns the path of the certificate's job, and the certificate."""
    path = os.path.join(context.directory, user + ".json")
    retry(
        lambda: run_program([LETHECTL, "-s", node.address, "erase", user, "--yes", "--file", path]),
        PATIENCE,
        f"{user} is erased",
    )
    with open(path, "rb") as file:
        document = file.read()
    return "/v1/jobs/" + json.loads(document)["job"]["job_id"], document


def expect_same(node, job, document):
    """A node that is busy or has no leader may fail to answer, but none may say 409."""
    reply = wait_until(lambda: (it := node.ask("GET", job + "/certificate")).status < 500 and it, PATIENCE, "an answer")
    expect(reply.body == document, f"the certificate has changed: {reply}")


def run(context):
    cluster = context.cluster(3, slot_count=64)
    preloads = [Preload(node) for node in cluster.nodes]
    for node, preload in zip(cluster.nodes, preloads):
        node.start(preload.wrapper)
    first = cluster.node(1)
    for number in range(CHANNELS):
        wait_until(
            lambda at=number: send(first, at, "ann").status < 300, PATIENCE, "a message is stored", ignore=NO_REPLY
        )
    stop, statuses = threading.Event(), []
    threads = [threading.Thread(target=chat, args=(node, node.id * 10**7, stop, statuses)) for node in cluster.nodes]
    for thread in threads:
        thread.start()
    try:
        wait_until(lambda: statuses.count(412) >= 3, PATIENCE, "requests are refused")
        began = time.monotonic()
        job, document = erase(context, first, "ann")
        seconds = time.monotonic() - began
        expect(json.loads(document)["total"]["message_count"] == CHANNELS, "not all her messages were erased")
        refused = statuses.count(412)
        wait_until(lambda: statuses.count(412) >= refused + 3, PATIENCE, "more requests are refused")
        expect_same(first, job, document)
        with open(os.path.join(context.directory, "ann.json.salt"), encoding="utf-8") as file:
            body = {"from_uid": "ann", "erase": True, "salt": file.read().strip()}
        again = wait_until(lambda: first.ask("POST", "/v1/messages:delete", body).json.get("id"), PATIENCE, "the job")
        expect(job.endswith(again), "the same request has begun another job")
        erase(context, first, "eve")
        expect_same(first, job, document)
        for preload in preloads:
            preload.clock(HOUR)
        wait_until(
            lambda: send(first, time.monotonic_ns(), "bob").json.get("timestamp", 0) / 1000 > time.time() + HOUR - 60,
            120,
            "the cluster's time is an hour later",
            pause=0.5,
        )
        expect_same(first, job, document)
    finally:
        stop.set()
        for thread in threads:
            thread.join()
    context.note(
        f"the certificate came after {seconds:.1f} s; of {len(statuses)} requests, {statuses.count(200)} were "
        f"retries and {statuses.count(412)} were refused"
    )
