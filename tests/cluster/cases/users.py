# SPDX-License-Identifier: Apache-2.0
"""Everything that a user wrote is deleted while this user and others are sending, node 3 is down, and leaders change.
Node 3 returns by the log, by a delta and by a full copy, each time for another user.

Afterwards no node has a message that was acknowledged before the request, and all nodes have every message that was
sent after it, and those of other users. The job ends only when node 3 has deleted the messages, too. Then the name
of the user is only in rows of later messages, and in the rows that recognise retries."""
import json
import threading

from tests.lib.behind import Behind
from tests.lib.checkers import channel_of, names_by_id
from tests.lib.client import answered
from tests.lib.context import PATIENCE, elapse, expect, wait_until
from tests.lib.history import now
from tests.lib.rescue import served

TITLE = "all messages of a user are deleted while the user sends, leaders change and a node is down"
CI_SECONDS = 20
SECONDS = 20
USERS = {"log": "Ann Logan", "delta": "Ann Delta", "full": "Ann Fuller"}
OTHERS = ["bob", "Ann"]
SENDERS = 4
PAUSE_S = 0.01


class Sender(threading.Thread):
    """Sends messages of all users until `over` is set."""

    def __init__(self, context, cluster, channels, number, over):
        super().__init__(name=f"sender{number}", daemon=True)
        self.client = context.client(cluster, self.name)
        self.nodes, self.channels, self.over, self.problem = cluster.nodes, channels, over, None
        self.count, self.pause = number, PAUSE_S

    def run(self):
        try:
            while not self.over.wait(self.pause):
                self.count += 1
                users = [*USERS.values(), *OTHERS]
                self.client.append(
                    self.nodes[self.count % 3],
                    self.channels[self.count % 7 % len(self.channels)],
                    sender=users[self.count % len(users)],
                )
        except Exception as problem:
            self.problem = problem
        finally:
            self.client.close()


def ask(node, path, body=None):
    reply = node.ask("GET" if body is None else "POST", path, body)
    return reply.status, reply.json


def forget(behind, user):
    """Asks for the deletion until a request succeeds. Returns its id, and when it was sent and answered."""
    found = {}

    def done():
        found["sent"] = now()
        status, found["reply"] = ask(behind.staying[0], "/v1/messages:delete", {"from_uid": user, "reason": "asked"})
        found["answered"] = now()
        return status == 202

    wait_until(done, PATIENCE, f"the deletion of {user} begins: {found}", pause=0.1)
    return found["reply"]["id"], found["sent"], found["answered"]


def change_leaders(behind):
    """Moves the leader of each slot to the other node. Then kills one of the two nodes, and starts it again."""
    first, second = behind.staying
    for slot in range(behind.cluster.slot_count):
        other = second if behind.cluster.leader(slot, among=behind.staying) is first else first
        behind.cluster.transfer(slot, other, among=behind.staying)
    victim = behind.context.random.choice(behind.staying)
    victim.kill()
    victim.start().wait_ready()
    for slot in range(behind.cluster.slot_count):
        behind.cluster.leader(slot, among=behind.staying)


def written(context, user):
    """Returns [(channel, seq, sent, acknowledged)] of all acknowledged messages of the user."""
    return [
        (tuple(record["channel"]), record["seqs"][0], record["start"], record["end"])
        for record in list(context.history.records)
        if record["op"] == "append" and record["status"] in (200, 201) and record["args"]["items"][0][0] == user
    ]


def shown(client, node, channel, user):
    """The seqs of the user's messages in the node's own data."""
    seqs, start = set(), 1
    while True:
        page = answered(client.read, node, channel, start, None, limit=1000, consistency="local")
        seqs |= {message[0] for message in page["messages"] if message[1] == user}
        if not page["more"]:
            return seqs
        start = max([message[0] for message in page["messages"]] + [end for _, end in page["deleted"]]) + 1


def is_gone(behind, node, user, old):
    for channel in {channel for channel, _ in old}:
        seqs = shown(behind.client, node, channel, user)
        if any((channel, seq) in old for seq in seqs):
            return False
    return True


def one_round(context, behind, senders, mode):
    """Returns the id of the job, and when its request was sent and answered."""
    user, third = USERS[mode], behind.third
    elapse(context.seconds / 20)
    wait_until(lambda: len(written(context, user)) > 10, PATIENCE, f"{user} has sent messages")
    behind.leave()
    elapse(context.seconds / 40)
    job, sent, replied = forget(behind, user)
    change_leaders(behind)
    for sender in senders:  # however long node 3 is down, the delta must stay smaller than a full copy
        sender.pause = 20 * PAUSE_S
    old = {(channel, seq) for channel, seq, _, end in written(context, user) if end < sent}
    for node in behind.staying:
        wait_until(
            lambda node=node: is_gone(behind, node, user, old), PATIENCE, f"node {node.id} deletes what {user} wrote"
        )
    state = served(behind.staying[0], "GET", f"/v1/jobs/{job}")
    expect(state["state"] == "running" and state["item_count"] > 0, f"without node 3: {state}")
    if mode != "log":
        behind.miss(full=mode == "full")
    third.start().wait_ready(path="/livez")
    for sender in senders:
        sender.pause = PAUSE_S
    third.wait_ready()
    behind.wait_whole()
    expect(set(behind.modes()) == {mode} - {"log"}, f"node 3 caught up by {behind.modes()}, not by {mode}")
    wait_until(lambda: ask(third, f"/v1/jobs/{job}")[1].get("state") == "done", PATIENCE, f"the job of {user} ends")
    expect(is_gone(behind, third, user, old), f"the job has ended, but node 3 still has messages of {user}")
    state = served(third, "GET", f"/v1/jobs/{job}")
    expect(state["from_uid"] is None and user not in json.dumps(state), f"the job names the user: {state}")
    return job, sent, replied


def check_rows(context, dumped, user, job):
    """Checks the rows of a stopped node. Returns how many messages the job has deleted."""
    name, sent, replied = job
    rows = {
        kind: [row for kinds in dumped.rows.values() for row in kinds.get(kind, [])]
        for kind in ("message", "dedup", "user_channel", "channel", "deleted", "delete", "delete_job")
    }
    where = f"node {dumped.node}"
    stored = {(channel_of(row), row["seq"]) for row in rows["message"] if row["from_uid"] == user}
    acknowledged = written(context, user)
    left = [(channel, seq) for channel, seq, _, end in acknowledged if end < sent and (channel, seq) in stored]
    lost = [
        (channel, seq) for channel, seq, start, _ in acknowledged if start > replied and (channel, seq) not in stored
    ]
    expect(not left, f"{where} still has {len(left)} messages of {user}: {left[:5]}")
    expect(not lost, f"{where} has lost {len(lost)} later messages of {user}: {lost[:5]}")
    channels = {channel for channel, _ in stored}
    for kind in rows:
        named = [
            row
            for row in rows[kind]
            if kind != "message"
            and user in json.dumps(row)
            and not (kind == "user_channel" and channel_of(row) in channels)
        ]
        expect(not named, f"{where} still has the name of {user}: {named[:3]}")
    names = names_by_id(list(context.history.records), [dumped])
    authors = {(channel_of(row), row["seq"]): names[row["id"]][0] for row in rows["dedup"]}
    gone = {
        (channel_of(row), seq)
        for row in rows["delete"] + context.collected
        if row["request_id"] == name
        for start, end in row["ranges"]
        for seq in range(start, end + 1)
    }
    wrong = [one for one in gone if authors[one] != user]
    expect(not wrong, f"the job of {user} has deleted messages of others: {wrong[:5]}")
    return len(gone)


def run(context):
    cluster = context.cluster(3).start()
    behind = Behind(context, cluster).fill(3)
    load = context.load(cluster, senders=1, rate=30)
    over = threading.Event()
    senders = [Sender(context, cluster, load.shared.channels, number, over) for number in range(SENDERS)]
    for sender in senders:
        sender.start()
    jobs = {mode: one_round(context, behind, senders, mode) for mode in USERS}
    over.set()
    for sender in senders:
        sender.join(PATIENCE)
        expect(not sender.is_alive() and sender.problem is None, f"{sender.name}: {sender.problem}")
    dumps = context.finish(cluster)
    gone = [check_rows(context, dumped, USERS[mode], job) for mode, job in jobs.items() for dumped in dumps]
    context.note(f"the jobs have deleted {gone[::3]} messages")
