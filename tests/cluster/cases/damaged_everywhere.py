# SPDX-License-Identifier: Apache-2.0
"""The same record is damaged on all replicas, in a block with a correct checksum, so no intact copy exists.
Reads of it return an error on every node, in each consistency. The record is never shown wrong and never
left out. Other messages and channels are not affected, and a check reports the damage."""
import json

from tests.lib.context import expect, wait_until
from tests.lib.members import ask
from tests.lib.rows import edit

TITLE = "one record damaged on all replicas: reads return an error"
CI_SECONDS = 0
ALARMS = ("corrupt",)
SECONDS = 30
COUNT, OTHERS = 40, 4


def fill(client, cluster, channel):
    """{seq: client_msg_no}"""
    stored = {}
    for i in range(COUNT):
        record = client.append(cluster.nodes[i % 3], channel)
        expect(record["status"] == 201, f"a send returned {record['status']}")
        stored[record["seqs"][0]] = record["args"]["items"][0][1]
    return stored


def refused(client, node, channel, stored, seq):
    """Every read of the record fails. The messages around it are readable."""
    for consistency in ("local", "linearizable"):
        for window in ((seq, seq), (1, None), (max(1, seq - 3), seq), (seq, seq + 3)):
            for descending in (False, True):
                record = client.read(node, channel, *window, limit=200, descending=descending, consistency=consistency)
                expect(
                    record["status"] == 503,
                    f"seq {seq} of {channel} at node {node.id}, {consistency}: "
                    f"{record['status']} {record.get('messages')}",
                )
        for window in ((1, seq - 1), (seq + 1, COUNT)):
            if window[0] > window[1]:
                continue
            record = client.read(node, channel, *window, limit=200, consistency=consistency)
            shown = {m[0]: m[2] for m in record.get("messages") or []}
            wanted = {s: n for s, n in stored.items() if window[0] <= s <= window[1]}
            expect(
                record["status"] == 200 and shown == wanted,
                f"around seq {seq} of {channel} node {node.id} shows {record['status']} {sorted(shown)}",
            )
    status, _, body = node.get(f"/v1/channels/{channel[0]}/{channel[1]}/messages/{seq}")
    expect(status == 503, f"seq {seq} of {channel} at node {node.id} alone: {status} {body[:200]}")


def checked(cluster, slot):
    """A check of the stored rows reports all replicas of the slot as damaged."""
    replies = []

    def begun():
        """409 while the node runs a check of its own, which it starts after it has read a damaged row."""
        replies.append(ask(cluster.nodes[0], "POST", "/v1/admin/checks", {"slot": slot}))
        expect(replies[-1][0] in (202, 409), f"a check returned {replies[-1]}")
        return replies[-1][0] == 202

    wait_until(begun, 60, "the check starts", pause=0.2)
    job = replies[-1][1]

    def ended():
        return ask(cluster.nodes[0], "GET", "/v1/jobs/" + job["id"])[1]["state"] not in ("queued", "running")

    wait_until(ended, 60, "the check has ended", pause=0.2)
    return ask(cluster.nodes[0], "GET", "/v1/jobs/" + job["id"])[1]


def one_round(context, cluster, client, number):
    channels = [(2, f"damaged-{number}-{i}") for i in range(OTHERS)]
    stored = {channel: fill(client, cluster, channel) for channel in channels}
    cluster.settle()
    channel = channels[0]
    seq = context.random.choice([1, 2, COUNT // 2, COUNT - 1])
    for node in cluster.nodes:
        node.stop()
    for node in cluster.nodes:
        edit(node, cluster.slot_count, "rot", "messages", channel, seq)
    cluster.start()
    cluster.settle()
    for node in cluster.nodes:
        refused(client, node, channel, stored[channel], seq)
        expect(client.append(node, channel)["status"] == 201, "the channel does not accept sends any more")
        for other in channels[1:]:
            record = client.read(node, other, limit=200)
            expect(
                record["status"] == 200 and len(record["messages"]) == COUNT,
                f"{other} at node {node.id}: {record['status']}",
            )
    slot = client.append(cluster.nodes[0], channel)["slot"]
    job = checked(cluster, slot)
    expect(
        "diverged" in json.dumps(job) or "damaged" in json.dumps(job) or "corrupt" in json.dumps(job),
        f"the check found nothing: {job}",
    )
    alarms = [node.alarms() for node in cluster.nodes]
    expect(all(any(alarm["kind"] == "corrupt" for alarm in own) for own in alarms), f"alarms: {alarms}")
    for node in cluster.nodes:
        refused(client, node, channel, stored[channel], seq)
    return seq


def run(context):
    done = []
    for number in range(2 if context.seconds < 20 else 6):
        cluster = context.cluster(3, slot_count=2).start()
        client = context.client(cluster)
        done.append(one_round(context, cluster, client, number))
        for node in cluster.nodes:
            expect(node.stop() == 0, f"node {node.id} did not exit cleanly")
        client.close()
        context.history.records.clear()
    context.note(f"seqs {done} of {COUNT}")
