# SPDX-License-Identifier: Apache-2.0
"""The clocks jump ahead by a month. From the first reply on, no route shows a message that has expired by them, also on
a node without a replica. When the clocks are corrected, nothing is lost, and the copies that read meanwhile become
complete."""
import http.client
import json
import subprocess

from tests.lib import LETHECTL, PATIENCE, equal, wait_until
from tests.lib.context import expect
from tests.lib.preload import Preload

TITLE = "a wrong clock hides messages on every route, and loses none"
CI_SECONDS = 25
SECONDS = 25
MONTH = 30 * 86400
ROOM, AGED, HELD = (f"/v1/channels/2/{name}" for name in ("room", "aged", "held"))
SELECTOR = {"channel_type": 2}
TEXTS = ["secret-1", "stays-2", "secret-3", "stays-4", "secret-5"]


def lines(node, method, path, body=None):
    text = node.insist(method, path, body, expect=200).body
    return [json.loads(line) for line in text.splitlines()]


def texts(messages):
    return [message["payload"] for message in messages]


def sync(node, position=None, **more):
    channel = {"channel_type": 2, "channel_id": "room"} | ({"position": position} if position else {})
    return node.insist("POST", "/v1/channels:sync", {"channels": [channel], **more}, expect=200).json["channels"]


class Stream:
    """A tail or a feed that stays open."""

    def __init__(self, node, path):
        self.connection = http.client.HTTPConnection("127.0.0.1", node.port, timeout=PATIENCE)
        self.connection.request("GET", path, headers={"Accept": "application/x-ndjson"})
        self.reply, self.texts, self.cursor = self.connection.getresponse(), [], None
        equal(self.reply.status, 200)

    def read_until(self, is_done):
        """is_done gets the data of each event."""
        while True:
            data = json.loads(self.reply.readline())["data"]
            self.texts += [data["payload"]] if "payload" in data else []
            self.cursor = data.get("cursor", self.cursor)
            if is_done(data):
                return self


def check_routes(node):
    shown = ["stays-2", "stays-4"]
    page = node.insist("GET", ROOM + "/messages", expect=200).json
    equal(texts(page["messages"]), shown)
    equal([gap["start_seq"] for gap in page["deleted"]], [1, 3, 5])
    for query, wanted in ("limit=1", shown[1:]), ("seqs=1,2,5", shown[:1]), ("client_msg_no=secret-3", []):
        equal(texts(node.insist("GET", f"{ROOM}/messages?{query}", expect=200).json["messages"]), wanted)
    node.insist("GET", ROOM + "/messages/3", expect=410)
    equal(node.insist("GET", AGED + "/messages", expect=200).json["messages"], [])
    equal(texts(node.insist("GET", HELD + "/messages", expect=200).json["messages"]), ["held"])

    [newest] = sync(node, newest=2)
    equal((texts(newest["messages"]), newest["unread_count"]), (shown, 2))
    listed = node.insist("GET", "/v1/channels?include_first_message=true", expect=200)
    expect(b"secret" not in listed.body, "the list of channels has a hidden message")
    equal(
        {one["channel_id"]: one["message_count"] for one in listed.json["channels"]}, {"aged": 0, "held": 1, "room": 2}
    )
    equal(node.insist("POST", "/v1/messages:count", SELECTOR, expect=200).json["message_count"], 3)
    dry_run = node.insist("POST", "/v1/messages:delete", {**SELECTOR, "dry_run": True}, expect=200).json
    equal(dry_run["message_count"], 6)

    totals = lines(node, "GET", ROOM + "/messages:export")[-1]
    equal((totals["message_count"], totals["expired_count"]), (2, 3))
    *exported, totals = lines(node, "POST", "/v1/messages:export", SELECTOR)
    equal((sorted(texts(exported)), totals["expired_count"]), (["held", *shown], 4))
    for words in ("export", "--all"), ("messages", "export", "--channel-type", "2"):
        done = subprocess.run([LETHECTL, "--server", node.address, *words], capture_output=True, text=True, check=True)
        expect("secret" not in done.stdout and "left out 4 messages" in done.stderr, f"{words}: {done}")
    pull = {"channel_id": "room", "channel_type": 2, "start_message_seq": 0, "end_message_seq": 0, "limit": 9}
    equal(len(node.insist("POST", "/channel/messagesync", pull, expect=200).json["messages"]), 2)
    node.ask("POST", ROOM + "/deletes", {"before": "-1d"}, expect=503)
    return page["position"]


def run(context):
    cluster = context.cluster(2, slot_count=1, settings={"cluster": {"replica_count": 1}})
    preloads = [Preload(node) for node in cluster.nodes]
    for node, preload in zip(cluster.nodes, preloads):
        node.start(preload.wrapper)
    first = [node.wait_ready() for node in cluster.nodes][0]
    first.insist("PUT", "/v1/retention/week", {"channel_prefix": "aged", "max_age": "7d"}, expect=200)
    first.insist("PUT", "/v1/admin/holds/court", {"channel_id": "held", "reason": "lawsuit"}, expect=200)
    for text in TEXTS:
        ttl = {"ttl": "2d"} if "secret" in text else {}
        first.insist("POST", ROOM + "/messages", {"payload": text, "client_msg_no": text, **ttl}, expect=201)
    first.insist("POST", AGED + "/messages", {"payload": "secret"}, expect=201)
    first.insist("POST", HELD + "/messages", {"payload": "held", "ttl": "2d"}, expect=201)

    for preload in preloads:
        preload.clock(MONTH)
    positions = [check_routes(node) for node in cluster.nodes] + [sync(node)[0]["position"] for node in cluster.nodes]
    tail = Stream(first, ROOM + "/messages:tail?after_seq=0").read_until(lambda data: "has_leader" in data)
    feeds = [Stream(node, "/v1/changes?from=start&channel_prefix=room") for node in cluster.nodes]
    for stream in tail, *(feed.read_until(lambda data: data.get("caught_up")) for feed in feeds):
        equal(stream.texts, ["stays-2", "stays-4"])
    equal(sync(first, positions[0]), [])
    cursor = feeds[0].cursor

    # What an erasure lists as empty, lethectl advises to erase.
    erasure = {"from_uid": "aged", "forget_channels": True, "salt": "5a" * 16}
    named = wait_until(
        lambda: first.insist("POST", "/v1/erasures?wait=9s", erasure, expect=200).json.get("named_channels"),
        PATIENCE,
        "the erasure closes",
    )
    equal((named["channel_count"], named["empty_channel_count"]), (1, 0))

    for preload in preloads:
        preload.clock(0)
    for position in positions:
        equal(
            texts(wait_until(lambda at=position: sync(first, at), PATIENCE, "the messages return")[0]["messages"]),
            TEXTS,
        )
    for stream in tail, *feeds, Stream(first, f"/v1/changes?cursor={cursor}&channel_prefix=room"):
        stream.read_until(lambda data: data.get("payload") == TEXTS[-1])
        equal(stream.texts[-len(TEXTS) :], TEXTS)
        stream.connection.close()
    equal(first.insist("POST", "/v1/messages:count", SELECTOR, expect=200).json["message_count"], 7)
