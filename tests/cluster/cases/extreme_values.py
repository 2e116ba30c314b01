# SPDX-License-Identifier: Apache-2.0
"""The largest and the smallest legal value of every field of a send, a delete and a retention, through everything
that carries them: the log, a delta, a full copy, pages, tails, the delete log, exports and imports, a backup
with a differential backup, and a restore."""
import base64
import json
import os
import re
import subprocess

from tests.lib import happens
from tests.lib.behind import SNAP
from tests.lib.client import channel_path
from tests.lib.context import PATIENCE, expect, wait_until
from tests.lib.members import ask
from tests.lib.programs import LETHECTL
from tests.lib.rescue import back_up, back_up_since, restore

TITLE = "the largest and the smallest legal values, through all formats"
CI_SECONDS = 0
SECONDS = 1
SLOTS = 2
RANGES_MAX = 10000
SEQ_MAX = 2**63 - 1


def filled(text, size):
    """text, continued to this number of bytes."""
    return text + "x" * (size - len(text.encode()))


LONG = (255, filled("\u00e4/%2F \"\\'?#&+;", 255))
SHORT = (0, "0")
WIDE = (2, "wide")  # for the delete with the most ranges
TEXT = filled('\\"\u20ac\U0001f600', 256)


def write(node, method, path, body, expected=200):
    """Repeats a request that was not applied, because a slot had no leader for a moment."""
    status = 503
    while status == 503:
        status, reply = ask(node, method, path, body)
    expect(status == expected, f"{method} {path[:60]}: {status} {str(reply)[:300]}")
    return reply


def send(node, channel, **fields):
    write(node, "POST", channel_path(channel) + "/messages", fields, 201)


def send_limits(node):
    for channel in (LONG, SHORT):
        data = os.urandom(1024 * 1024)
        send(node, channel, payload="")
        send(
            node,
            channel,
            payload=base64.b64encode(data).decode(),
            payload_encoding="base64",
            from_uid="\u00fc" * 127 + "u",
            client_msg_no="n" * 128,
            expected_last_seq=1,
        )
        send(node, channel, payload='\u0000\u001f"\\\u20ac', from_uid="u", client_msg_no="1")
        send(node, channel, payload=None, payload_encoding="json")
        send(node, channel, payload=[{"": [-1.5e-300, SEQ_MAX, "\u0001"]}], payload_encoding="json")
    write(
        node,
        "POST",
        "/message/send",
        {
            "channel_id": LONG[1],
            "channel_type": LONG[0],
            "from_uid": "w" * 255,
            "client_msg_no": "w" * 128,
            "topic": "t" * 255,
            "expire": 2**32 - 1,
            "setting": 255,
            "payload": "eA==",
            "header": {"red_dot": 255},
        },
    )
    for number in range(6):  # unchanged later, so that a delta is smaller than a full copy
        send(node, (2, f"bulk{number}"), payload="x" * 1024 * 1024)
    for _ in range(2 * RANGES_MAX // 1000):
        write(node, "POST", channel_path(WIDE) + "/messages:batch", {"messages": [{"payload": ""}] * 1000})


def set_limits(node):
    limits = {"max_age": "36500d", "max_messages": SEQ_MAX, "max_bytes": SEQ_MAX}
    write(node, "PUT", channel_path(LONG) + "/retention", limits)
    write(node, "PUT", channel_path(SHORT) + "/retention", {"max_messages": 4})


def delete_limits(node):
    """The delete with the most ranges, one of a single message, and one up to the highest seq."""
    reply = write(
        node,
        "POST",
        channel_path(WIDE) + "/deletes",
        {"seqs": list(range(1, 2 * RANGES_MAX, 2)), "reason": TEXT, "operator": TEXT},
    )
    expect(len(reply["ranges"]) == RANGES_MAX == reply["deleted_count"], "the delete with the most ranges")
    write(node, "POST", channel_path(LONG) + "/deletes", {"start_seq": 1, "end_seq": 1, "reason": ""})
    write(node, "POST", channel_path(LONG) + "/deletes", {"start_seq": 5, "end_seq": SEQ_MAX, "clamp": True})


def read(node, path):
    """Repeats a read while the slot has no leader or the replica is incomplete."""
    replies = []

    def is_answered():
        try:
            replies.append(ask(node, "GET", path))
        except OSError as problem:
            replies.append((None, repr(problem)))
        return replies[-1][0] == 200

    wait_until(is_answered, 60, f"node {node.id} answers {path[:60]}", pause=0.2)
    return replies[-1][1]


def read_messages(node, path, consistency="linearizable"):
    """All messages and deleted ranges: large messages need several pages."""
    messages, deleted, start = [], [], 1
    while start:
        page = read(node, f"{path}/messages?start_seq={start}&limit=1000&consistency={consistency}")
        messages += page["messages"]
        deleted += page["deleted"]
        ends = [one["message_seq"] for one in page["messages"]] + [one["end_seq"] for one in page["deleted"]]
        start = max(ends) + 1 if page["more"] else 0
    return messages, deleted


def content(node, consistency):
    """Everything that a node shows of the channels: messages, deleted ranges, limits and delete records."""
    found = {}
    for channel in (LONG, SHORT, WIDE):
        path = channel_path(channel)
        messages, deleted = read_messages(node, path, consistency)
        figures = read(node, f"{path}?consistency={consistency}")
        records = read(node, f"{path}/deletes?consistency={consistency}")["deletes"]
        found[channel] = {
            "messages": messages,
            "deleted": deleted,
            "retention": read(node, f"{path}/retention"),
            "counts": [figures[name] for name in ("first_seq", "message_count", "deleted_count")],
            "records": [
                {
                    name: record[name]
                    for name in ("log_index", "ranges", "deleted_count", "operator", "reason", "deleted_at")
                }
                for record in records
            ],
        }
    return found


def differences(expected, found):
    return [
        (channel[1][:10], name, str(expected[channel][name])[:200], str(found[channel][name])[:200])
        for channel in expected
        for name in expected[channel]
        if expected[channel][name] != found[channel][name]
    ]


def expect_equal(expected, found, where):
    expect(expected == found, f"{where}: {differences(expected, found)}")


def catch_up(cluster, expected):
    """Node 3 receives the deletes as a delta, then a full copy."""
    third, others = cluster.node(3), cluster.nodes[:2]

    def is_whole():
        return content(third, "local") == expected

    def is_compacted():
        cluster.admin("/v1/admin/log:compact", {}, among=others)
        states = [cluster.slot(node, slot) for node in others for slot in range(SLOTS)]
        return all(state and state["first_index"] > state["applied_index"] - 2 for state in states)

    wait_until(is_compacted, PATIENCE, "the logs are compacted", pause=0.3)
    third.start().wait_ready()
    wait_until(is_whole, 60, "node 3 has everything", pause=0.3)
    expect("mode=delta" in third.log_text(1), "node 3 did not receive a delta")
    for slot in range(SLOTS):

        def is_copied(slot=slot):
            return re.search(rf"catch-up done.* slot={slot} mode=full", third.log_text(1))

        def order(slot=slot):  # an order ends with the term of its leader
            if cluster.leader(slot) is third:
                cluster.lead(slot, others[0])
            cluster.admin(f"/v1/admin/slots/{slot}:full-sync", {"node": 3})
            return happens(is_copied, 15)

        wait_until(order, PATIENCE, f"a full copy of slot {slot} has arrived")
    wait_until(is_whole, 60, "node 3 has everything after a full copy", pause=0.3)


def tail(node, channel, last_seq):
    """The messages that a stream shows from the beginning."""
    found = []
    process = subprocess.Popen(
        [
            "curl",
            "-sN",
            f"http://127.0.0.1:{node.port}{channel_path(channel)}/messages:tail?after_seq=0",
            "-H",
            "Accept: application/x-ndjson",
        ],
        stdout=subprocess.PIPE,
    )
    try:
        while not found or found[-1]["message_seq"] < last_seq:
            event = json.loads(process.stdout.readline())
            if event["event"] == "message":
                found.append(event["data"])
    finally:
        process.kill()
        process.wait()
    return found


def copy(context, cluster, expected):
    """Exports the channels, and imports them into another cluster."""
    other = context.cluster(1, slot_count=SLOTS).start().node(1)
    names = ("message_seq", "payload", "payload_encoding", "from_uid", "client_msg_no")
    for channel in (LONG, SHORT):
        file = os.path.join(context.directory, "export")
        for words in (
            ["export", f"{channel[0]}/{channel[1]}", "--file", file, "--server", f"127.0.0.1:{cluster.node(1).port}"],
            ["import", file, "--server", f"127.0.0.1:{other.port}"],
        ):
            done = subprocess.run([LETHECTL, *words], capture_output=True, text=True, timeout=60)
            expect(done.returncode == 0, f"lethectl {words[0]}: {done.stderr}")
        page, _ = read_messages(other, channel_path(channel))
        expect(
            [[one[name] for name in names] for one in page]
            == [[one[name] for name in names] for one in expected[channel]["messages"]],
            f"an import of {channel[1][:10]} differs: {str(page)[:500]}",
        )


def run(context):
    cluster = context.cluster(3, slot_count=SLOTS, settings={"cluster": SNAP}).start()
    node = cluster.node(1)
    send_limits(node)
    set_limits(node)
    wait_until(lambda: read(node, channel_path(SHORT))["message_count"] == 4, 60, "the retention is applied")
    cluster.settle()
    expect_equal(content(node, "linearizable"), content(cluster.node(3), "local"), "by the log")
    backup = back_up(context, cluster.nodes)
    cluster.node(3).kill()
    content(node, "linearizable")  # then it knows the new leaders, and sends no delete to the killed one
    delete_limits(node)
    expected = content(node, "linearizable")
    catch_up(cluster, expected)
    for channel in (LONG, SHORT):
        messages = expected[channel]["messages"]
        shown = tail(cluster.node(2), channel, messages[-1]["message_seq"])
        expect(
            [one["payload"] for one in shown] == [one["payload"] for one in messages], f"a tail of {channel[1][:10]}"
        )
    copy(context, cluster, expected)
    node = (
        restore(context, "restored", [backup, back_up_since(context, cluster.nodes, backup)], SLOTS)
        .start()
        .wait_ready()
    )
    expect_equal(expected, content(node, "linearizable"), "after a restore")
    node.stop()
