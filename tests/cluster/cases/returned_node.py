# SPDX-License-Identifier: Apache-2.0
"""A node misses a delete, because it is cut off, or down. No route at that node returns the message: neither an export
that was already open, nor a new request of any consistency, from the first one after the start."""
import contextlib
import http.client
from concurrent.futures import ThreadPoolExecutor

from tests.lib.context import PATIENCE, elapse, expect, wait_until

TITLE = "a node that has missed a delete does not serve the message"
CI_SECONDS = 10
SECONDS = 10
CURRENT_SECONDS = 5
CHANNEL = "/v1/channels/2/a"
SECRET = "tulip-4711"
LARGE = 24  # messages of almost 1 MB: more than the buffers of a connection hold
SEQ = LARGE + 1
LOCAL = [
    f"{CHANNEL}/messages?start_seq={SEQ}&consistency=local",
    f"{CHANNEL}/messages/{SEQ}?consistency=local",
    f"{CHANNEL}/messages?start_seq={SEQ}&consistency=local&max_staleness=24h",
    f"{CHANNEL}/messages:export?start_seq={SEQ}&consistency=local",
    f"{CHANNEL}?consistency=local",
    f"{CHANNEL}/messages:tail?after_seq={LARGE}&consistency=local",
    "/v1/channels?consistency=local",
]
OTHERS = [f"{CHANNEL}/messages/{SEQ}", f"{CHANNEL}/messages:tail?after_seq={LARGE}", "/v1/changes"]


def expect_refusals(node):
    with ThreadPoolExecutor(len(LOCAL + OTHERS)) as pool:
        replies = pool.map(lambda path: node.get(path, timeout=PATIENCE), LOCAL + OTHERS)
    for path, (status, _, body) in zip(LOCAL + OTHERS, replies):
        expect(status == 503 and (b"too_stale" in body or path in OTHERS), f"{path} returned {status} {body[:300]}")


def rest_of(reply):
    try:
        return reply.read()
    except http.client.IncompleteRead as broken:
        return broken.partial


def run(context):
    cluster = context.cluster(3, slot_count=1, proxied=True).start()
    first, late = cluster.node(1), cluster.node(3)
    cluster.lead(0, first)
    for number, text in enumerate(["x" * 1000000] * LARGE + [SECRET]):
        first.insist("POST", CHANNEL + "/messages", {"payload": text, "client_msg_no": str(number)})
    cluster.settle()

    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", late.port, timeout=PATIENCE)) as connection:
        connection.request("GET", CHANNEL + "/messages:export")
        export = connection.getresponse()
        expect(export.status == 200, f"the export returned {export.status}")
        cluster.proxy.split([late.id], [node.id for node in cluster.others(late)])
        first.insist("DELETE", f"{CHANNEL}/messages/{SEQ}", expect=200)
        elapse(CURRENT_SECONDS + 1)
        expect(SECRET.encode() not in rest_of(export), "an open export has returned the deleted message")
    expect_refusals(late)

    late.kill()
    late.start()
    late.wait_ready(path="/livez")
    expect_refusals(late)

    cluster.proxy.heal()
    wait_until(lambda: late.get(LOCAL[1])[0] != 503, PATIENCE, "an answer")
    expect(late.get(LOCAL[1])[0] == 410, "the first answers lack the delete")
