# SPDX-License-Identifier: Apache-2.0
"""The example cache and a consumer of the feed (the "index") keep copies while they and the nodes are killed, and
across a restore that loses messages. Each time, the index then equals an export, the cache has no deleted message, and
no file of either has the bytes of one. A restore withdraws what the index has confirmed. No payload, channel or clock
stops a program."""
import contextlib
import glob
import json
import os
import sqlite3

from tests.lib import ROOT, Daemon, MissingTool, equal, retry
from tests.lib.context import expect
from tests.lib.programs import CLIENT_PYTHON, LETHECTL, background
from tests.lib.programs import run as run_program
from tests.lib.rescue import back_up, back_up_since, restore

TITLE = "a consumer and the example cache equal an export after kills and a restore"
CI_SECONDS = 2
SECONDS = 20
ROOMS = [f"room-{number}" for number in range(6)]
ODD_PAYLOADS = [
    '{"n":%s}' % ("1" * 5000),
    '{"text":-%s}' % ("1" * 5000),
    "[1e99999,-0,0.%s]" % ("1" * 5000),
    '{"text":null}',
    '{"text":%s}' % ("[" * 63 + "]" * 63),
    'null,"payload_encoding":"json"',
    '"/wCA7aCA","payload_encoding":"base64"',
    '""',
    r'"odd \u0000 \n\r\u2028\uffff"',
    r'"odd \ud83d\ude00 %s"',
]
WITH_FAST_CLOCK = """
import runpy, sys, time
time.time = lambda real=time.time: real() + %d
del sys.argv[0]
runpy.run_path(sys.argv[0], run_name="__main__")"""
REFUSED_PAYLOADS = [r'"\ud800"', r'{"text":"\udc00"}', r'{"\ud800":1}', "[" * 65 + "]" * 65]


def insist(node, method, path, body=None):
    """All requests of this test can be repeated."""

    def is_taken():
        reply = node.ask(method, path, body, timeout=50)
        expect(reply.status < 300, repr(reply))
        return reply

    return retry(is_taken, 90, f"{method} {path}").json


class Copies:
    def __init__(self, context, nodes):
        self.context, self.nodes, self.sent = context, nodes, []
        self.index, self.cache = (os.path.join(context.directory, name) for name in ("index.db", "cache.db"))

    def servers(self):
        return ",".join(f"http://{node.address}" for node in self.nodes)

    def words(self, name, *words):
        folder = "tests/lib/tools" if name == "feed_copy.py" else "docs/examples"
        return [CLIENT_PYTHON, os.path.join(ROOT, folder, name), *words]

    def indexed(self, channel):
        with contextlib.closing(sqlite3.connect(self.index)) as db:
            return "".join(text for (text,) in db.execute("SELECT text FROM messages WHERE channel = ?", (channel,)))

    def send(self, room, count=8):
        """Returns the seqs."""
        texts = ["%040x" % self.context.random.getrandbits(160) for _ in range(count)]
        self.sent += texts
        body = {"messages": [{"payload": text, "client_msg_no": text[:8]} for text in texts]}

        def stored():
            reply = insist(self.nodes[0], "POST", f"/v1/channels/2/{room}/messages:batch", body)
            return reply["failed_count"] == 0 and [result["message_seq"] for result in reply["results"]]

        return retry(stored, 90, "a batch is stored")

    def change(self):
        """Returns the id of a delete."""
        for room in ROOMS[1:]:
            seqs = self.send(room)
            gone = insist(
                self.nodes[0],
                "POST",
                f"/v1/channels/2/{room}/deletes",
                {"seqs": [self.context.random.randint(1, seqs[-1]) for _ in range(3)] + [seqs[0]]},
            )
        return gone["delete_id"]

    def compare(self):
        run_program(self.words("feed_copy.py", self.index, "update"), 120, LETHE_SERVER=self.servers())
        retry(
            lambda: run_program(
                self.words("offline_cache.py", self.cache, "sync", *(f"2/{room}" for room in ROOMS)),
                120,
                may_fail=True,
                LETHE_SERVER=self.servers(),
            )[0]
            == 0,
            120,
            "a complete sync",
        )
        path = os.path.join(self.context.directory, "export")
        retry(
            lambda: run_program(
                [LETHECTL, "export", "--all", "--file", path], 120, may_fail=True, LETHE_SERVER=self.servers()
            )[0]
            == 0,
            120,
            "an export",
        )
        with open(path, encoding="utf-8") as file:
            stored = {
                (one["channel_id"], one["message_seq"], one["payload"])
                for one in map(json.loads, file)
                if "payload" in one
            }
        with contextlib.closing(sqlite3.connect(self.index)) as db:
            equal(
                set(db.execute("SELECT substr(channel, 3), seq, text FROM messages")) ^ stored,
                set(),
                "index and export",
            )
        with contextlib.closing(sqlite3.connect(self.cache)) as db:
            cached = {
                (channel[2:], one["message_seq"], one["payload"])
                for channel, copy in db.execute("SELECT * FROM copies")
                for one in json.loads(copy)["messages"]
            }
        newest = {row for room in ROOMS for row in sorted(row for row in stored if row[0] == room)[-8:]}
        equal((cached - stored, newest - cached), (set(), set()), "deleted and missing messages of the cache")
        gone = set(self.sent) - {row[2] for row in stored}
        for name in glob.glob(self.index + "*") + glob.glob(self.cache + "*"):
            with open(name, "rb") as file:
                data = file.read()
            equal([text for text in gone if text[8:].encode() in data], [], f"deleted texts in {name}")


def state_of(node, delete_id, query=""):
    return [(one["name"], one["state"]) for one in insist(node, "GET", f"/v1/deletes/{delete_id}{query}")["consumers"]]


def with_kills(context, cluster, copies):
    for _ in range(max(1, int(context.seconds) // 2)):
        words = copies.words("feed_copy.py", copies.index, "follow")
        with background(words, LETHE_SERVER=copies.servers()) as follower:
            gone = copies.change()
            retry(
                lambda one=gone: state_of(cluster.node(1), one, "?wait_for=confirmed") == [("search", "confirmed")],
                120,
                "the index confirms",
            )
            victim = context.random.choice(cluster.nodes[1:])
            victim.kill()
            copies.change()
            follower.kill()
        victim.start().wait_ready(60)
    gone = copies.change()  # the index is not running
    equal(state_of(cluster.node(1), gone), [("search", "pending")])
    copies.compare()
    equal(state_of(cluster.node(1), gone), [("search", "confirmed")])
    return gone


def with_odd_payloads(node, copies):
    """Both programs store them, and the cache shows them on a terminal that has only ASCII. Then they drop them."""

    def post(payload):
        return node.get(
            "/v1/channels/2/odd/messages",
            method="POST",
            body='{"payload":%s}' % payload,
            headers={"Content-Type": "application/json"},
        )[0]

    def example(*words):
        return retry(
            lambda: run_program(copies.words(*words), 120, LETHE_SERVER=copies.servers(), PYTHONIOENCODING="ascii"),
            60,
            words[0],
        )[1]

    for payload in ODD_PAYLOADS:
        retry(lambda one=payload: post(one) == 201, 90, f"{payload[:40]} is stored")
    for payload in REFUSED_PAYLOADS:  # Python could not store these
        retry(lambda one=payload: post(one) in (400, 413), 90, f"{payload[:40]} is refused")
    example("feed_copy.py", copies.index, "update")
    expect("\U0001f600" in copies.indexed("2/odd"), "the index has the last one")
    expect(r"\U0001f600" in example("offline_cache.py", copies.cache, "sync", "2/odd"), "the cache shows the last one")
    expect(r"\xff" in example("offline_cache.py", copies.cache, "read", "2/odd"), "the cache shows bytes")

    # If the cache kept the bad name, no later sync would succeed.
    words = copies.words("offline_cache.py", copies.cache, "sync", "2/" + "x" * 256)
    equal(run_program(words, 120, may_fail=True, LETHE_SERVER=copies.servers())[0], 1)
    last = insist(node, "GET", "/v1/channels/2/odd")["last_seq"]
    insist(node, "DELETE", f"/v1/channels/2/odd/messages?start_seq=1&end_seq={last}")


def with_a_ttl(node, copies):
    """The cache hides a message by its clock, and shows it again when the clock is corrected."""

    def example(*words, ahead=0):
        python, *arguments = copies.words(*words)
        command = [python, "-c", WITH_FAST_CLOCK % ahead, *arguments]
        return retry(lambda: run_program(command, 120, LETHE_SERVER=copies.servers()), 60, words[0])[1]

    insist(node, "POST", "/v1/channels/2/brief/messages", {"payload": "fleeting", "ttl": "1h", "client_msg_no": "1"})
    example("feed_copy.py", copies.index, "update", ahead=7200)
    equal(copies.indexed("2/brief"), "fleeting")
    words = "offline_cache.py", copies.cache, "read", "2/brief"
    equal(example(*words, ahead=7200), "")
    expect("fleeting" in example(*words), "the cache has the message")

    # Only the server can remove this one. The next comparison finds it if it stays.
    copies.sent.append("%040x" % copies.context.random.getrandbits(160))
    body = {"payload": copies.sent[-1], "ttl": "1s", "client_msg_no": "2"}
    insist(node, "POST", "/v1/channels/2/brief/messages", body)
    example("feed_copy.py", copies.index, "update")
    example("offline_cache.py", copies.cache, "sync")
    retry(lambda: insist(node, "GET", "/v1/channels/2/brief/deletes?include_automatic=true")["deletes"], 60, "expiry")


def with_an_own_authority(context):
    """The cache trusts the certificate in LETHE_CACERT, as lethectl does."""
    certs = os.path.join(context.directory, "certs")
    run_program([os.path.join(ROOT, "scripts", "make-certs"), certs, "api", "1"])
    flags = ["--http-tls-certificate", f"{certs}/node-1.crt", "--http-tls-key", f"{certs}/node-1.key"]
    with Daemon("--cluster-slot-count", "1", *flags, authority=f"{certs}/ca.crt") as node:
        insist(node, "POST", "/v1/channels/2/tls/messages", {"payload": "private", "client_msg_no": "1"})
        environment = {"LETHE_SERVER": f"https://{node.address}", "LETHE_CACERT": f"{certs}/ca.crt"}

        def example(name, *words):
            words = Copies(context, []).words(name, f"{certs}/{name}.db", *words)
            return run_program(words, 120, **environment)[1]

        expect("private" in example("offline_cache.py", "sync", "2/tls"), "the cache has the message")


def run(context):
    if run_program([CLIENT_PYTHON, "-c", ""], may_fail=True)[0]:
        raise MissingTool("no httpx: scripts/install-deps")
    with_an_own_authority(context)
    cluster = context.cluster(3).start()
    copies = Copies(context, cluster.nodes)
    with_odd_payloads(cluster.node(1), copies)
    with_a_ttl(cluster.node(1), copies)
    copies.send(ROOMS[0])
    copies.change()
    copies.compare()
    job = insist(
        cluster.node(1),
        "POST",
        "/v1/messages:delete",
        {"channel_type": 2, "channel_id": ROOMS[0], "forget_channels": True},
    )["id"]
    retry(lambda: insist(cluster.node(1), "GET", f"/v1/jobs/{job}")["state"] == "done", 120, "a forgotten channel")
    confirmed = with_kills(context, cluster, copies)

    cluster.settle()
    backup = back_up(context, cluster.nodes)
    copies.send("unknown-to-the-backup")
    copies.change()
    copies.compare()
    differential = back_up_since(context, cluster.nodes, backup)
    for node in cluster.nodes:
        node.stop()
    node = restore(context, "restored", [backup, differential], cluster.slot_count).start().wait_ready(60)
    equal(state_of(node, confirmed), [("search", "pending")], "after the restore")
    copies.nodes = [node]
    copies.send(ROOMS[1])
    copies.compare()
    equal(state_of(node, confirmed), [("search", "confirmed")])
    node.stop()
