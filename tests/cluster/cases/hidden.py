# SPDX-License-Identifier: Apache-2.0
"""The clocks jump ahead by a month. From the first reply on, no route shows a message that has expired by them, also on
a node without a replica. When the clocks are corrected, nothing is lost, and the copies that read meanwhile become
complete."""
import http.client
import json
import subprocess
import time

from tests.lib import LETHECTL, PATIENCE, equal, wait_until
from tests.lib.context import expect
from tests.lib.daemon import Node
from tests.lib.preload import Preload

TITLE = "a wrong clock hides messages on every route, and loses none"
CI_SECONDS = 35
SECONDS = 35
MONTH = 30 * 86400
ROOM, AGED, HELD, LATE = (f"/v1/channels/2/{name}" for name in ("room", "aged", "held", "late"))
CONSUMER = "/v1/consumers/copy"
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
    search = {"channels": [{**SELECTOR, "channel_id": name} for name in ("room", "aged", "held")]}
    for word, wanted in ("secret", []), ("s", shown[::-1]), ("held", ["held"]):
        reply = node.insist("POST", "/v1/messages:search", {**search, "words": [word]}, expect=200)
        equal(texts(reply.json["messages"]), wanted)
    dry_run = node.insist("POST", "/v1/messages:delete", {**SELECTOR, "dry_run": True}, expect=200).json
    equal(dry_run["message_count"], 6)

    *exported, totals = lines(node, "GET", ROOM + "/messages:export")
    equal(["expired_before" in line for line in exported], [True, False, True, False, True])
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


def is_stamped_ahead(node: Node) -> bool:
    sent = node.insist("POST", "/v1/channels/1/probe/messages", {"payload": "x"}, expect=201).json
    return bool(sent["timestamp"] / 1000 > time.time() + MONTH / 2)


def copy_room(source: Node, target: Node) -> subprocess.CompletedProcess[str]:
    exported = subprocess.check_output([LETHECTL, "--server", source.address, "export", "2/room", "--quiet"], text=True)
    command = [LETHECTL, "--server", target.address, "import", "-"]
    return subprocess.run(command, input=exported, capture_output=True, text=True, check=False)


def confirm_a_later_delete(node: Node) -> None:
    """A consumer passes the hidden messages, and confirms a delete that follows them."""
    node.insist("POST", ROOM + "-2/messages", {"payload": "wrong"}, expect=201)
    cursor = node.insist("PUT", CONSUMER, {"channel_prefix": "room"}, expect=200).json["cursor"]
    delete_id = node.insist("DELETE", ROOM + "-2/messages/1", expect=200).json["delete_id"]
    feed = Stream(node, f"/v1/changes?cursor={cursor}&channel_prefix=room")
    feed.read_until(lambda data: data.get("caught_up")).connection.close()
    node.insist("PUT", CONSUMER, {"channel_prefix": "room", "cursor": feed.cursor}, expect=200)
    equal(node.insist("GET", f"/v1/deletes/{delete_id}", expect=200).json["confirmed_everywhere"], True)


def check_deletes_by_time(node: Node, unsure_ms: int) -> None:
    """The message of LATE has a timestamp in the future. The nodes cannot tell whether it was sent before unsure_ms."""
    selector = {"channel_id": "late", "before": unsure_ms}
    for path, body in (LATE + "/deletes", {"before": unsure_ms}), ("/v1/messages:delete", selector | {"dry_run": True}):
        expect(b"messages 1 to 1 " in node.ask("POST", path, body, expect=409).body, "no seqs are named")
    job = "/v1/jobs/" + node.insist("POST", "/v1/messages:delete", selector, expect=202).json["id"]
    wait_until(lambda: node.insist("GET", job, expect=200).json["state"] != "running", PATIENCE, "the job ends")
    equal(node.insist("GET", job, expect=200).json["state"], "cancelled")

    for body in {"before": "-1d"}, {"since": "-1ms"}:
        equal(node.insist("POST", LATE + "/deletes", body, expect=200).json["deleted_count"], 0)
    equal(node.insist("POST", LATE + "/deletes", {"before": "-1ms"}, expect=200).json["deleted_count"], 1)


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

    wait_until(lambda: is_stamped_ahead(first), PATIENCE, "the nodes follow the clocks")
    first.insist("POST", LATE + "/messages", {"payload": "late"}, expect=201)
    confirm_a_later_delete(first)
    copy = context.extra_node("copy")
    copy.start()
    refused = copy_room(first, copy.wait_ready())
    expect(refused.returncode != 0 and "export again" in refused.stderr, f"holes were imported: {refused}")

    unsure_ms = time.time_ns() // 1000000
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
    stored = first.insist("GET", CONSUMER, expect=200).json["cursor"]
    feed = Stream(first, f"/v1/changes?cursor={stored}&channel_prefix=room")
    equal(feed.read_until(lambda data: data.get("caught_up")).texts, TEXTS)
    feed.connection.close()

    equal(copy_room(first, copy).returncode, 0)
    equal(texts(copy.insist("GET", ROOM + "/messages", expect=200).json["messages"]), TEXTS)
    check_deletes_by_time(first, unsure_ms)
    equal(first.insist("POST", "/v1/messages:count", SELECTOR, expect=200).json["message_count"], 7)
