# SPDX-License-Identifier: Apache-2.0
"""A disk is full of messages, and sends are refused. Deleting all messages is enough: within a minute sends work
again, without any other command."""
import base64
import json
import os
import time

from tests.lib import faults
from tests.lib.context import expect, wait_until

TITLE = "the space of deleted messages comes back by itself"
CI_SECONDS = 0
SECONDS = 30
CHANNELS = 8
STORAGE = {"memory_bytes": "8MiB", "soft_free_bytes": "256MiB", "hard_free_bytes": "16MiB", "ballast_bytes": 0}


def send(node, channel):
    payload = base64.b64encode(os.urandom(192 * 1024)).decode()  # random, so that it is not compressed
    body = json.dumps({"payload": payload, "payload_encoding": "base64"})
    status, _, _ = node.get(
        f"/v1/channels/2/big{channel}/messages", method="POST", body=body, headers={"Content-Type": "application/json"}
    )
    return status


def run(context):
    _, node = context.single(settings={"storage": STORAGE})
    disk = faults.SmallDisk(context, node.data_dir, 600)  # a compaction needs space, too
    node.start().wait_ready()
    sent = 0
    while send(node, sent % CHANNELS) == 201:
        sent += 1
        expect(sent < 3000, "the disk does not become full")
    expect(send(node, 0) == 507, "sends are not refused with 507")
    free_bytes = disk.free_bytes()
    for channel in range(CHANNELS):
        node.ask("POST", f"/v1/channels/2/big{channel}/deletes", {"keep": 0}, expect=200)
    began = time.monotonic()
    wait_until(lambda: send(node, 0) == 201, 60, "sends work again after all messages were deleted")
    context.note(
        f"full after {sent} messages with {free_bytes >> 20} MiB free; sends work {time.monotonic() - began:.1f} s "
        f"after the deletes, with {disk.free_bytes() >> 20} MiB free"
    )
