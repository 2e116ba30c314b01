# SPDX-License-Identifier: Apache-2.0
"""Five nodes, one of them drained and one down. Backups are made before Ann writes, after that, and after
her erasure. She retries her messages, also when she is blocked. One request erases her and forgets her direct channel.

The certificate verifies. No file of a node has a
payload, a hash of one, or the name of the channel. Her name goes with the block. The same holds after a restore
from the oldest backup, and from the one that has her messages."""
import os

from tests.lib import LETHECTL, retry
from tests.lib import run as run_program
from tests.lib.context import expect, wait_until
from tests.lib.members import insist, wait_done
from tests.lib.rescue import back_up, back_up_since, restore
from tests.lib.rows import channel_of
from tests.lib.search import find, hashes_of, read_files

TITLE = "one request erases a person from five nodes and from restored clusters, as the certificate says"
CI_SECONDS = 0
SECONDS = 30
SLOTS = 4
ANN, FRIEND = (os.urandom(8).hex() for _ in range(2))
DIRECT = "/v1/channels/1/" + channel_of(1, SLOTS, f"{ANN}@{FRIEND}")[1]
ROOM = "/v1/channels/2/" + channel_of(2, SLOTS, "room")[1]
# Repeated, so that only a decompressed table has a whole payload.
PAYLOADS = {path: os.urandom(8).hex() * 20 for path in (DIRECT, ROOM, "refused")}
TEXTS = {
    "a payload": [text[:16].encode() for text in PAYLOADS.values()],
    "a hash of a payload": [piece for text in PAYLOADS.values() for piece in hashes_of(text.encode())],
}
WANTED = {**TEXTS, "the name of the channel": [FRIEND.encode()]}


def ask(node, method, path, body=None, statuses=(200, 201, 202)):
    def answered():
        reply = node.ask(method, path, body, timeout=20)
        expect(reply.status in statuses, reply)
        return reply

    return retry(answered, 90, f"{method} {path} is answered with one of {statuses}")


def send(node, path, user, payload, number, statuses=(200, 201)):
    return ask(
        node, "POST", path + "/messages", {"payload": payload, "from_uid": user, "client_msg_no": number}, statuses
    )


def lethectl(nodes, *words):
    return run_program([LETHECTL, *words], 120, LETHE_SERVER=",".join(node.address for node in nodes))[1]


def save(context, name, text):
    with open(os.path.join(context.directory, name), "w", encoding="utf-8") as file:
        file.write(text)
    return os.path.join(context.directory, name)


def search(node, wanted):
    """Searches its data, its configuration and its log."""
    node.pause()
    try:  # a file can vanish before the signal has arrived
        files = wait_until(
            lambda: {**read_files(node.directory), **read_files(node.data_dir)},
            60,
            "the node has stopped",
            ignore=FileNotFoundError,
        )
    finally:
        node.resume()
    return find(files, wanted)


def search_file(path):
    with open(path, "rb") as file:
        return find({path: file.read()}, WANTED)


def check_retries_leave_no_text(nodes):
    """Ann sends again while she is blocked. The requests put the channel's name into the Raft log until the next purge,
    so call this only after check_erased: a certificate does not cover later requests."""
    for path in (DIRECT, ROOM):
        reply = send(nodes[0], path, ANN, PAYLOADS[path], "1", (200, 403))
        expect(reply.status == 403 or reply.json["duplicate"], f"a retry: {reply}")
    send(nodes[0], ROOM, ANN, PAYLOADS["refused"], "2", (403,))

    for node in nodes:
        found = search(node, TEXTS)
        expect(not found, f"after her retries, node {node.id} has {found}")


def certify(context, nodes, job, *more):
    """Waits for the certificate, and verifies it."""
    text = retry(lambda: lethectl(nodes, "certificate", "get", job["id"]), 180, "the certificate")
    keys = save(context, "keys", retry(lambda: lethectl(nodes, "key", "list"), 60, "the keys"))
    lethectl(nodes, "certificate", "verify", save(context, "certificate", text), "--keys", keys, *more)
    expect(ANN not in text and FRIEND not in text, f"the certificate has a name: {text}")


def check_erased(context, nodes, job):
    certify(context, nodes, job, "--from-uid", ANN, "--salt", job["salt"])
    for node in nodes:
        found = search(node, WANTED)
        expect(not found, f"node {node.id} has {found}")
    senders = [one["from_uid"] for one in ask(nodes[0], "GET", ROOM + "/messages").json["messages"]]
    expect(senders == ["bob"], f"the room has messages of {senders}")


def check_name_goes_with_block(context, nodes):
    """The job for another user makes the nodes purge all slots."""
    ask(nodes[0], "DELETE", f"/v1/blocks/{ANN}", statuses=(200, 204))
    certify(context, nodes, ask(nodes[0], "POST", "/v1/messages:delete", {"from_uid": "nobody", "erase": True}).json)
    for node in nodes:
        found = search(node, {"her name": [ANN.encode()], **WANTED})
        expect(not found, f"node {node.id} has {found}")


def run(context):
    cluster = context.cluster(5, slot_count=SLOTS).start(timeout=90)
    nodes = cluster.nodes
    first, drained = nodes[0], nodes[4]
    send(first, ROOM, "bob", "hello", "1")
    cluster.settle()
    backups = {"oldest": back_up(context, nodes, "oldest")}
    for path in (DIRECT, ROOM, DIRECT, ROOM):
        send(first, path, ANN, PAYLOADS[path], "1")
    cluster.settle()
    holder = cluster.holders(1)[0]
    cluster.wait_saved(holder, 90)
    job = ask(holder, "POST", "/v1/admin/compactions", {}).json
    retry(lambda: ask(holder, "GET", "/v1/jobs/" + job["id"]).json["state"] == "done", 90, "the tables are compressed")
    found = search(holder, {"whole": [PAYLOADS[DIRECT].encode()]})
    expect(any(path.endswith(".sst") for path in found.get("whole", [])), f"the search does not read tables: {found}")
    backups["later"] = back_up(context, nodes, "later")

    insist(context, cluster, "POST", f"/v1/admin/nodes/{drained.id}:drain", {})
    wait_done(nodes, 180)
    down = next(node for node in cluster.holders(1) if node not in (first, drained))
    down.stop()
    job = ask(
        first, "POST", "/v1/messages:delete", {"from_uid": ANN, "forget_channels": True, "block": True, "erase": True}
    ).json
    retry(lambda: ask(first, "GET", DIRECT + "/messages").json["last_seq"] == 0, 90, "the channel is forgotten")
    expect(find(read_files(down.data_dir), WANTED), "the search finds nothing on the node that is down")
    down.start().wait_ready(90)
    expect(search_file(backups["later"]), "the search does not find her in the backup")
    check_erased(context, nodes, job)
    check_retries_leave_no_text(nodes)
    differential = back_up_since(context, nodes, backups["oldest"])
    for path in (back_up(context, nodes, "newest"), differential):
        expect(not search_file(path), f"{path} has {search_file(path)}")
    check_name_goes_with_block(context, nodes)
    for node in nodes:
        node.stop()

    for name, backup in backups.items():
        node = restore(context, "restored-" + name, [backup, differential], SLOTS)
        found = find(read_files(node.data_dir), WANTED)
        expect(not found, f"before its start, the restored node has {found}")
        check_erased(context, [node.start().wait_ready(60)], job)
        check_retries_leave_no_text([node])
        check_name_goes_with_block(context, [node])
        for path in (DIRECT, ROOM):
            expect(send(node, path, ANN, PAYLOADS[path], "1").json.get("is_deleted"), f"a retry is stored in {path}")
        node.stop()
