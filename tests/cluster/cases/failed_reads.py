# SPDX-License-Identifier: Apache-2.0
"""Reads of files fail with EIO. The request gets an error and the node stops. A page or list never omits
rows that could not be read."""
import http.client
import json
from urllib.parse import urlencode

from tests.lib import faults
from tests.lib.context import PATIENCE, expect, wait_until

TITLE = "failed disk reads cause errors, never short pages or lists"
CI_SECONDS = 0
SECONDS = 40
FULL, SMALL = 8, 400  # number of channels: with 3,000 messages each, and with one each


def read_pages(context, client, node):
    """Returns the errors that reads got. Successful reads are checked at the end."""
    codes = []
    for i in range(FULL):
        for start in (1, 1500, 2800):
            if node.is_running():
                read = client.read(
                    node,
                    (2, f"eio-{i}"),
                    start,
                    None,
                    500,
                    consistency="local",
                    descending=context.random.random() < 0.5,
                )
                codes += [read["code"]] if read["status"] in (500, None) else []
    return codes


def list_channels(node):
    """Lists all channels. Returns the errors that occurred."""
    found, cursor = 0, None
    while True:
        query = {"limit": 1000, "consistency": "local", **({"cursor": cursor} if cursor else {})}
        try:
            status, _, body = node.get("/v1/channels?" + urlencode(query))
        except (OSError, http.client.HTTPException):
            return ["lost"]
        reply = json.loads(body)
        if status != 200:
            expect(status == 500, f"a list returned {status} {reply}")
            return [reply["code"]]
        found, cursor = found + len(reply["channels"]), reply.get("next_cursor")
        if not reply["more"]:
            expect(found == FULL + SMALL, f"a list of {found} channels, expected {FULL + SMALL}")
            return []


def run(context):
    cluster, node = context.single(settings={"storage": {"memory_bytes": "8MiB", "soft_free_bytes": "1MiB"}})
    node.start().wait_ready()
    client = context.client(cluster)
    for i in range(120):
        expect(client.batch(node, (2, f"eio-{i % FULL}"), 200, True)["status"] in (200, 201), "a batch fails")
    for i in range(SMALL):
        expect(client.append(node, (2, f"small-{i}"))["status"] == 201, "a send fails")
    stops, rounds, codes, met = 0, 0, [], 0
    for _ in context.repeat(lambda: stops > 0, "the node stops after a failed read"):
        node.stop()  # writes memtables to files and empties the cache
        node.start().wait_ready()
        strace = faults.Strace(node, f"pread64:error=EIO:when={context.random.randint(1, 6)}")
        context.undo.append(strace.close)
        answers = list_channels(node) if rounds % 2 else read_pages(context, client, node)
        rounds += 1
        injected = strace.injected()
        strace.close()
        met += injected > 0
        codes += answers
        if "internal" in answers:
            wait_until(lambda: not node.is_running(), PATIENCE, "the node stops after a failed read")
        if not node.is_running():
            stops += 1
            expect(node.process.returncode == 70, f"exited with {node.process.returncode}")
            node.start().wait_ready()
    context.forgive_read_errors()
    context.note(f"{rounds} rounds, {met} with EIO, {len(codes)} errors {sorted(set(codes))}, {stops} stops")
    context.finish(cluster)
