# SPDX-License-Identifier: Apache-2.0
"""Reads that another member serves. At a node without a replica of the slot, every read returns what the
leader returns. At a node that is receiving a full copy, reads are up to date. When the serving member is
killed, another one serves, or the read is refused."""
import http.client
import json
import threading
import time

from tests.lib import PATIENCE, happens
from tests.lib.client import answered, channel_path
from tests.lib.cluster import ABSENT
from tests.lib.context import elapse, expect, wait_until
from tests.lib.history import slot_of

TITLE = "reads through a node without a complete replica equal those at the leader"
CI_SECONDS = 0
SECONDS = 20
CHANNEL = (2, "elsewhere")
PATH = channel_path(CHANNEL)
SOON_MS = int(time.time() + 12 * 3600) * 1000  # after every message
SLOW = {"catchup_bytes_per_second": "128KiB"}
BULK_BATCHES = 15
NDJSON = {"Accept": "application/x-ndjson"}


# ---- requests ----------------------------------------------------------------------------------------
def ask(node, path, method="GET", body=None, headers=None, once=False):
    """(status, headers, document or text lines). once: the request may be refused."""
    reply = (node.ask if once else node.insist)(method, path, body, headers)
    content = reply.lines if "ndjson" in reply.type else reply.json if "json" in reply.type else reply.body.decode()
    return reply.status, reply.headers, content


def bare(document):
    """A reply without the names of the serving node and the request. Replicas have no order. The position and the
    cursor of a page have the applied index in them, which any entry of the slot changes."""
    if isinstance(document, dict):
        ret = {key: value for key, value in document.items() if key not in ("read", "request_id", "position")}
        if "position" in document:
            ret["next_cursor"] = document["next_cursor"] is not None
        if isinstance(ret.get("replicas"), list):
            ret["replicas"] = sorted(ret["replicas"], key=json.dumps)
        return ret
    return document


def send(node, text):
    status, _, reply = ask(node, PATH + "/messages", "POST", {"payload": text, "from_uid": "u1", "client_msg_no": text})
    expect(status in (200, 201), f"a send at node {node.id}: {status} {reply}")
    return reply


def events(node, after, count, meanwhile=lambda: None):
    """The first `count` events of a tail, without their positions, and without those about the serving node. Calls
    meanwhile() when the tail has begun."""
    connection = http.client.HTTPConnection("127.0.0.1", node.port, timeout=PATIENCE)

    def begun():
        connection.close()
        connection.request("GET", f"{PATH}/messages:tail?after_seq={after}", headers=NDJSON)
        reply = connection.getresponse()
        return reply.status != 503 and reply

    try:
        reply = wait_until(begun, PATIENCE, f"node {node.id} begins a tail")
        expect(reply.status == 200, f"a tail at node {node.id}: {reply.status}")
        meanwhile()
        told = []
        while len(told) < count:
            event = json.loads(reply.readline())
            told += [(event["event"], event["data"])] if event["event"] != "head" else []
        return told
    finally:
        connection.close()


def in_background(call):
    """Runs call() in a thread. Returns a function that waits for the result."""
    result = []

    def run():
        try:
            result.append(call())
        except Exception as problem:
            result.append(problem)

    thread = threading.Thread(target=run, daemon=True)
    thread.start()

    def wait():
        thread.join(2 * PATIENCE)
        expect(result and not isinstance(result[0], Exception), f"a waiting read returned {result}")
        return result[0]

    return wait


# ---- a node that holds no replica --------------------------------------------------------------------
def holders(cluster, slot):
    """Returns the leader of a slot, its other replicas, and the node without a replica."""
    leader = cluster.leader(slot)
    states = {node: cluster.slot(node, slot) for node in cluster.nodes}
    strangers = [node for node, state in states.items() if state and state["replica_state"] in ABSENT]
    expect(len(strangers) == 1, f"slot {slot}: {len(strangers)} of 4 nodes hold no replica, expected 1")
    return leader, [n for n in cluster.nodes if n is not leader and n not in strangers], strangers[0]


def every_read(slot, last, delete_id):
    """(path, headers) of each route that reads, in all its forms."""
    kinds = [
        PATH + "/messages",
        PATH + "/messages?start_seq=1&limit=5",
        PATH + "/messages?order=desc&limit=7",
        PATH + f"/messages?before_seq={last}&limit=3",
        PATH + "/messages?seqs=1,2,5,9",
        PATH + f"/messages/{last}",
        PATH + "/messages/2",
        PATH + "/messages/99999",
        PATH + "/messages?client_msg_no=m7",
        PATH + "/messages?client_msg_no=m7&from_uid=u1",
        PATH + "/messages?client_msg_no=none",
        PATH,
        channel_path((2, "nobody")),
        PATH + "/deletes",
        PATH + "/deletes?limit=1",
        PATH + "/retention",
        "/v1/channels",
        f"/v1/channels?slot={slot}",
        "/v1/channels?channel_prefix=else",
        "/v1/channels?limit=2",
        "/v1/channels?channel_prefix=else&order=recent&include_empty=0",
        "/v1/channels?include_first_message=1",
        "/v1/deletes",
        f"/v1/deletes?slot={slot}",
        "/v1/deletes?limit=1",
        f"/v1/deletes/{delete_id}",
        f"/channel/max_message_seq?channel_id={CHANNEL[1]}&channel_type=2&login_uid=u1",
    ]
    return [(path, {}) for path in kinds] + [
        (PATH + "/messages:export", NDJSON),
        (PATH + "/messages:export?start_seq=3&end_seq=9", NDJSON),
    ]


def every_question(last):
    """(path, body) of reads with POST and of deletes that delete nothing."""
    sync = {"login_uid": "u1", "channel_id": CHANNEL[1], "channel_type": 2, "limit": 5}
    return [
        ("/channel/messagesync", {**sync, "pull_mode": 1, "start_message_seq": 1}),
        ("/channel/messagesync", {**sync, "pull_mode": 0, "start_message_seq": last}),
        ("/channel/messagesync", sync),
        (PATH + "/deletes", {"keep": 4, "dry_run": True}),
        (PATH + "/deletes", {"before": SOON_MS, "dry_run": True}),
        (PATH + "/deletes", {"start_seq": 1, "end_seq": 6, "dry_run": True}),
        (PATH + "/deletes", {"start_seq": 3, "end_seq": 8, "dry_run": True, "reason": "why"}),
    ]


def ask_both(leader, stranger, *request):
    """The replies of both nodes. Some replies describe the replicas, so the leader's must be the same before and
    after."""

    def replies():
        before, other, after = (ask(node, *request) for node in (leader, stranger, leader))
        return bare(before[2]) == bare(after[2]) and (before, other)

    return wait_until(replies, PATIENCE, f"the leader gives the same reply twice to {request}")


def expect_same(leader, stranger, last, slot, delete_id):
    asked = 0
    for path, headers in every_read(slot, last, delete_id):
        (status, _, mine), (other_status, _, other) = ask_both(leader, stranger, path, "GET", None, headers)
        same = (status, bare(mine)) == (other_status, bare(other))
        expect(same, f"GET {path}: the leader returned {status} {mine}, the other {other_status} {other}")
        if isinstance(other, dict) and "read" in other:
            expect(
                other["read"]["served_by"] != stranger.id and other["read"]["slot"] == slot,
                f"GET {path} is served by {other['read']}",
            )
        asked += 1
    for path, body in every_question(last):
        (status, _, mine), (other_status, _, other) = ask_both(leader, stranger, path, "POST", body)
        expect(
            status == 200 and (status, bare(mine)) == (other_status, bare(other)),
            f"POST {path} {body}: the leader returned {status} {mine}, the other {other_status} {other}",
        )
        asked += 1
    mine, other = events(leader, 2, 6), events(stranger, 2, 6)
    expect(mine == other, f"a tail returns {mine} at the leader, {other} at the other node")
    return asked + 1


def expect_refusals(stranger, slot):
    """With consistency=local the reply explains the refusal."""
    status, _, reply = ask(stranger, PATH + "/messages:tail?after_seq=1&consistency=local", once=True)
    expect(status == 503 and reply["code"] == "unready", f"a local tail returned {status} {reply}")
    for path in (
        PATH + "/messages?",
        PATH + "/messages/3?",
        PATH + "/messages?seqs=1&",
        PATH + "?",
        PATH + "/messages?client_msg_no=m7&",
        PATH + "/deletes?",
        PATH + "/messages:export?",
        f"/v1/channels?slot={slot}&",
        f"/v1/deletes?slot={slot}&",
    ):
        status, _, reply = ask(stranger, path + "consistency=local", once=True)
        expect(
            status == 503
            and reply["code"] == "unready"
            and f"node {stranger.id} holds no replica of slot {slot}" in reply["detail"],
            f"a local read {path} returned {status} {reply}",
        )
        status, _, reply = ask(stranger, path)
        expect(status == 200, f"{path} returned {status} {reply}")


def expect_waiting(cluster, leader, stranger, last):
    """A sync and a tail at the node without a replica return what is sent and deleted after they
    started. Until then they do not poll."""
    known = {
        "channel_type": CHANNEL[0],
        "channel_id": CHANNEL[1],
        "position": ask(leader, PATH + "/messages")[2]["position"],
    }

    def first_change():
        while True:  # a reply without channels can come early
            for change in ask(stranger, "/v1/channels:sync?wait=30s", "POST", {"channels": [known]})[2]["channels"]:
                if change["status"] != 503:
                    return change

    waiting = in_background(first_change)
    sent = {}

    def reads_nothing():
        before = cluster.metric(stranger, "reads_forwarded_total")
        elapse(0.6)
        return (
            cluster.metric(stranger, "http_readers") >= 2
            and cluster.metric(stranger, "reads_forwarded_total") == before
        )

    def change():
        wait_until(reads_nothing, PATIENCE, "the sync and the tail wait without reads at other nodes")
        sent.update(send(leader, "live"))
        status, _, reply = ask(leader, PATH + "/deletes", "POST", {"seqs": [last], "reason": "live"})
        expect(status == 200 and reply["deleted_count"] == 1, f"a delete returned {status} {reply}")

    told = events(stranger, last, 2, change)
    synced = waiting()
    expect(
        [(m["message_seq"], m["payload"]) for m in synced.get("messages", [])] == [(sent["message_seq"], "live")],
        f"a sync after {last} returned {synced}",
    )
    expect(sorted(name for name, _ in told) == ["delete", "message"], f"a tail after {last}: {told}")
    return sent["message_seq"]


def expect_deletes(leader, stranger):
    """Deletes by keep and before, sent to the node without a replica. They read before they write."""
    status, _, kept = ask(stranger, PATH + "/deletes", "POST", {"keep": 6, "reason": "keep"})
    expect(status == 200 and kept["deleted_count"] > 0, f"a delete by keep returned {status} {kept}")
    seqs = [m["message_seq"] for m in ask(leader, PATH + "/messages?start_seq=1&limit=100")[2]["messages"]]
    expect(len(seqs) == 6, f"keep 6 leaves {seqs}")
    status, _, reply = ask(stranger, f"/v1/deletes/{kept['delete_id']}")
    expect(
        status == 200 and reply["deleted_count"] == kept["deleted_count"],
        f"the delete's status is {status} {reply}, expected {kept}",
    )
    status, _, gone = ask(stranger, PATH + "/deletes", "POST", {"before": SOON_MS})
    expect(status == 200 and gone["deleted_count"] == 6, f"a delete by before returned {status} {gone}")
    page = ask(stranger, PATH + "/messages?start_seq=1")[2]
    expect(page["messages"] == [], f"after all was deleted a page has {page['messages']}")


def expect_after_kill(cluster, leader, stranger, slot):
    """Kills the serving member. Another one gives the same reply, or the read gets 503. Returns (refused,
    all reads)."""
    wanted = bare(ask(leader, PATH + "/messages?start_seq=1&limit=100")[2])
    waiting = [in_background(lambda: ask(stranger, PATH + "/messages?start_seq=1&limit=100")) for _ in range(8)]
    answers = [wait() for wait in waiting]
    expect(all(status == 200 for status, _, _ in answers), f"with all up a read returned {answers}")
    waiting = [
        in_background(lambda: ask(stranger, PATH + "/messages?start_seq=1&limit=100", once=True)) for _ in range(12)
    ]
    leader.kill()
    answers, refused = [wait() for wait in waiting], 0

    def is_served():
        answers.append(ask(stranger, PATH + "/messages?start_seq=1&limit=100", once=True))
        return answers[-1][0] == 200 and answers[-1][2]["read"]["served_by"] != leader.id

    wait_until(is_served, PATIENCE, f"slot {slot} is served by another member")
    for status, _, reply in answers:
        expect(
            (status == 200 and bare(reply) == wanted) or (status == 503 and reply["detail"]),
            f"with node {leader.id} killed a read returned {status} {reply}, not {wanted}",
        )
        refused += status != 200
    leader.start().wait_ready()
    return refused, len(answers)


def without_replica(context, cluster):
    slot = slot_of(CHANNEL[1], cluster.slot_count)
    wait_until(lambda: cluster.leader(slot) and is_agreed(cluster, slot), PATIENCE, "all nodes know the leader")
    leader, others, stranger = holders(cluster, slot)
    for i in range(12):
        last = send(cluster.nodes[i % 4], f"m{i}")["message_seq"]
    for i in range(6):
        status, _, reply = ask(others[0], channel_path((2, f"other{i}")) + "/messages", "POST", {"payload": "x"})
        expect(status == 201, f"a send returned {status} {reply}")
    status, _, gone = ask(stranger, PATH + "/deletes", "POST", {"seqs": [2, 4, 5], "reason": "three"})
    expect(status == 200 and gone["deleted_count"] == 3, f"a delete returned {status} {gone}")
    cluster.settle()
    asked = expect_same(leader, stranger, last, slot, gone["delete_id"])
    expect_refusals(stranger, slot)
    expect_waiting(cluster, leader, stranger, last)
    refused, reads = expect_after_kill(cluster, cluster.leader(slot), stranger, slot)
    expect_deletes(cluster.leader(slot), stranger)
    served = cluster.metric(stranger, "reads_forwarded_total")
    context.note(
        f"{asked} reads without a replica are equal, {served:.0f} served by other nodes, "
        f"{refused} of {reads} refused around a kill"
    )
    cluster.close()


def is_agreed(cluster, slot):
    """All nodes name the same leader."""
    return len({(cluster.slot(node, slot) or {}).get("leader") for node in cluster.nodes}) == 1


# ---- a node that receives a full copy ----------------------------------------------------------------
class Installed:
    """A follower of the channel's slot receives a slow full copy while clients read through it."""

    def __init__(self, context, cluster):
        self.cluster = cluster
        self.client = context.client(cluster)
        self.slot = slot_of(CHANNEL[1], cluster.slot_count)
        self.last, self.deleted, self.rounds = 0, set(), 0

    def fill(self):
        for _ in range(BULK_BATCHES):
            self.last = self.client.must_batch(self.cluster.node(1), CHANNEL, 100)["seqs"][-1]
        self.cluster.settle()
        return self

    def is_normal(self):
        state = self.cluster.slot(self.away, self.slot)
        return state is not None and state["replica_state"] == "normal"

    def install(self):
        """Starts the full copy and waits until the replica no longer serves."""

        def has_begun():  # an order ends with the term of its leader
            self.cluster.settle()
            self.leader = self.cluster.leader(self.slot)
            self.away = self.cluster.others(self.leader)[0]
            self.leader.ask("POST", f"/v1/admin/slots/{self.slot}:full-sync", {"node": self.away.id})
            return happens(lambda: not self.is_normal(), 10, pause=0.01)

        wait_until(has_begun, PATIENCE, "a follower receives a full copy")

    def write(self):
        """Sends a message. Every third time it also deletes one."""
        sent = self.client.must_append(self.leader, CHANNEL)
        self.last = sent["seqs"][-1]
        if self.rounds % 3 == 0:
            seq = self.last - 2
            self.client.must_delete(self.leader, CHANNEL, {"seqs": [seq]})
            self.deleted.add(seq)

    def read(self, consistency):
        """Reads the page of the newest seqs through the node and checks that it is up to date."""
        start = max(1, self.last - 8)
        record = self.client.read(self.away, CHANNEL, start, None, 50, consistency=consistency)
        if record["status"] == 200:
            wanted = [seq for seq in range(start, self.last + 1) if seq not in self.deleted]
            shown = [message[0] for message in record["messages"]]
            expect(
                shown == wanted and record["last_seq"] == self.last,
                f"a {consistency} read through node {self.away.id}, served by "
                f"{record['served_by']}, shows {shown}, not {wanted}",
            )
        return record

    def expect_fresh(self):
        """Runs one round of reads. Returns False if the full copy ended before the round."""
        self.rounds += 1
        self.write()
        record = answered(self.read, "linearizable")
        status, _, reply = ask(self.away, PATH + "/messages?consistency=local", once=True)
        if record["served_by"] == self.away.id or status == 200:
            wait_until(self.is_normal, PATIENCE, f"node {self.away.id} serves itself and is normal")
            return False
        expect(
            status == 503 and reply["code"] == "unready" and "brought up to date" in reply["detail"],
            f"during a full copy a local read returned {status} {reply}",
        )
        return True

    def expect_own(self):
        """After the full copy the node serves reads itself."""
        for consistency in ("local", "linearizable"):
            record = answered(self.client.read, self.away, CHANNEL, 1, None, 10, consistency=consistency)
            expect(record["served_by"] == self.away.id, f"after the full copy a {consistency} read returned {record}")

    def expect_after_kill(self):
        """Kills the serving member. Reads are up to date or get 503. Returns (served, refused)."""
        statuses = [self.read("linearizable")["status"]]
        self.leader.kill()
        end = time.monotonic() + 1.5
        while time.monotonic() < end:
            record = self.read("linearizable")
            statuses.append(record["status"])
            expect(record["status"] in (200, 503), f"with its server killed a read returned {record}")
        self.leader.start().wait_ready()
        wait_until(lambda: self.read("linearizable")["status"] == 200, PATIENCE, "the channel is readable again")
        return statuses.count(200), statuses.count(503)


def in_install(context, cluster):
    installed = Installed(context, cluster).fill()
    during = 0

    def has_read_enough():  # on a slow machine, one copy may end too early
        nonlocal during
        installed.install()
        while installed.expect_fresh():
            during += 1
        return during >= 5

    wait_until(has_read_enough, PATIENCE, "five rounds of reads during a full copy")
    installed.expect_own()
    installed.install()
    served, refused = installed.expect_after_kill()
    wait_until(installed.is_normal, PATIENCE, "the second full copy ends")
    context.note(f"{during} rounds of reads during a full copy; its server killed: {served} served, {refused} refused")
    context.finish(cluster)


def run(context):
    spread = context.cluster(4, settings={"cluster": {"replica_count": 3}})
    slow = context.cluster(3, slot_count=2, settings={"cluster": SLOW})
    for node in spread.nodes + slow.nodes:
        node.start()
    for node in spread.nodes + slow.nodes:
        node.wait_ready()
    in_install(context, slow)
    without_replica(context, spread)
