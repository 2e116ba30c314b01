# SPDX-License-Identifier: Apache-2.0
"""A backup is taken under load, many deletes follow, and the backup is restored as a new cluster. The
journal of deletes is applied before the first read: deleted messages cannot be read, seqs and message ids
are not used again, and all other messages of the backup are there. A journal with a gap is refused. Two
restores of one backup are two clusters, whose nodes refuse each other."""
import os
import time

from lib.checks import NO_REPLY
from lib.context import PATIENCE, expect, wait_until
from lib.daemon import free_port
from lib.members import add, ask, wait_done
from lib.rescue import back_up, joiner, lethed, new_node, served, whole_channel, write_journal

TITLE = "restore of a backup that is older than some deletes"
CI_SECONDS = 8
SECONDS = 40


def refuse(context, words, journal, lines):
    """Incomplete and damaged journals are refused, and nothing is created."""
    into = words[words.index("--data-dir") + 1]
    lethed("restore", *words, code=1, text="no journal")
    later = [number for number, line in enumerate(lines) if line.get("reason") in ("late", "gdpr-9")]  # than the backup
    path = journal + ".bad"
    with open(journal, "rb") as file:
        texts = file.readlines()
    for cut in ([context.random.choice(later)], list(range(len(lines) // 2, len(lines)))):
        with open(path, "wb") as file:
            file.writelines(text for number, text in enumerate(texts) if number not in cut)
        lethed("restore", *words, "--journal", path, code=1, text="would return")
    with open(path, "wb") as file:
        file.write(b"".join(texts).replace(b'"deleted_at":1', b'"deleted_at":3', 1))
    lethed("restore", *words, "--journal", path, code=1, text="does not match its checksum")
    expect(not os.path.exists(into), "a refused restore created a directory")


def judge(node, channels, before, at_end):
    """before: readable messages at the time of the backup; at_end: readable messages at the end."""
    missing = returned = 0
    ids = {id_ for found, _ in at_end.values() for id_, _ in found.values()}
    for channel in channels:
        found, last = whole_channel(node, channel)
        gone = set(before[channel][0]) - set(at_end[channel][0])
        returned += len(gone & set(found))
        missing += len(set(before[channel][0]) - gone - set(found))
        expect(all(at_end[channel][0][seq] == found[seq] for seq in found if seq in at_end[channel][0]),
               f"{channel}: other messages with the same seqs")
        expect(not set(found) - set(at_end[channel][0]), f"{channel}: {set(found)} beyond the end")
        expect(last >= at_end[channel][1], f"{channel}: last seq fell to {last}")
        status, reply = ask(node, "POST", f"/v1/channels/{channel[0]}/{channel[1]}/messages",
                            {"payload": "new", "from_uid": "after"})
        expect(status == 201, f"{channel}: {status} {reply}")
        expect(reply["message_seq"] > at_end[channel][1], f"{channel}: seq {reply['message_seq']} is used again")
        expect(reply["message_id"] not in ids, f"{channel}: a message id is used again")
    expect(returned == 0, f"{returned} deleted messages can be read again")
    expect(missing == 0, f"{missing} messages of the backup are missing")


def all_deletes(node):
    """The delete log as {delete id: reason}."""
    found, cursor = {}, ""
    while True:
        status, page = ask(node, "GET", "/v1/deletes?limit=1000" + cursor)
        expect(status == 200, f"deletes: {status} {page}")
        found.update({one["delete_id"]: one["reason"] for one in page["deletes"]})
        if not page.get("next_cursor"):
            return found
        cursor = "&cursor=" + page["next_cursor"]


def judge_deletes(node, lines):
    """Every delete of the journal is in the delete log, also those of messages that the backup lacks."""
    found = all_deletes(node)
    lost = [line for line in lines if "delete_id" in line and line["delete_id"] not in found]
    expect(not lost, f"{len(lost)} deletes of the journal are missing, the first is {lost[:1]}")
    status, reply = ask(node, "GET", "/v1/channels/2/new/messages/1")
    expect(status == 410 and "gdpr-9" in found.values(), f"a message of a new channel: {status} {reply}")


def run(context):
    cluster = context.cluster(3).start()
    load = context.load(cluster, {"W1": 2, "W2": 4}, rate=250)
    time.sleep(context.seconds / 3)
    wide = (2, "many-ranges")  # later, a delete with more ranges than others
    for _ in range(6):
        served(cluster.node(1), "POST", "/v1/channels/2/many-ranges/messages:batch?atomic=1",
               {"messages": [{"payload": "x"}] * 100}, 200)
    channels = context.channels() + [wide]
    before = {channel: whole_channel(cluster.node(1), channel) for channel in channels}
    backup = back_up(cluster.node(1), "first")
    time.sleep(context.seconds / 3)
    load.stop()
    cluster.settle()
    client = context.client(cluster)
    for channel in channels[:6]:  # these are written regardless of the load
        seqs = sorted(before[channel][0])
        if seqs:
            client.delete(cluster.node(2), channel, {"seqs": seqs[-2:]}, "late")
    served(cluster.node(2), "POST", "/v1/channels/2/many-ranges/deletes", {"seqs": list(range(1, 600, 2))}, 200)
    served(cluster.node(2), "POST", "/v1/channels/2/new/messages", {"payload": "x"}, 201)
    served(cluster.node(2), "POST", "/v1/channels/2/new/deletes", {"seqs": [1], "reason": "gdpr-9"}, 200)
    served(cluster.node(2), "POST", "/v1/channels/2/unknown/messages", {"payload": "x"}, 201)
    journal = os.path.join(context.directory, "journal")
    lines = write_journal(cluster.nodes, journal)
    at_end = {channel: whole_channel(cluster.node(2), channel) for channel in channels}
    into = os.path.join(context.directory, "restored")
    address = f"127.0.0.1:{free_port()}"
    words = ["--data-dir", into, "--node-id", "1", "--address", address]
    lethed("restore", "--from", cluster.node(1).data_dir, *words, "--journal", journal, code=1,
           text="a node is using")
    for node in cluster.nodes:
        node.stop()
    words += ["--from", backup]
    refuse(context, words, journal, lines)
    lethed("restore", *words, "--journal", journal, code=0)
    node = new_node(context, "restored-node", 1, into, address, "test", cluster.slot_count)
    node.start().wait_ready()
    judge_deletes(node, lines)
    judge(node, channels, before, at_end)
    status, reply = ask(node, "POST", "/v1/channels/2/unknown/messages", {"payload": "new"})
    expect(status == 201 and reply["message_seq"] == 1000001, f"a channel that the backup lacks: {status} {reply}")
    context.note(f"{len(channels)} channels, {sum('delete_id' in line for line in lines)} deletes in "
                 "the journal")
    grow(context, node, channels)
    stay_apart(context, backup, journal, cluster.slot_count)


def stay_apart(context, backup, journal, slot_count):
    """Both nodes are configured as one cluster."""
    addresses = {i: f"127.0.0.1:{free_port()}" for i in (1, 2)}
    nodes = []
    for i, address in addresses.items():
        into = os.path.join(context.directory, f"twin{i}")
        lethed("restore", "--from", backup, "--data-dir", into, "--node-id", str(i), "--address", address,
               "--journal", journal, code=0)
        node = new_node(context, f"twin-node{i}", i, into, address, "test", slot_count)
        node.settings["cluster"]["members"] = [f"{j}@{other}" for j, other in addresses.items()]
        node.write_config()
        nodes.append(node.start())
    for node in nodes:
        wait_until(lambda one=node: b"has data of the cluster" in one.get("/readyz?verbose")[2], PATIENCE,
                   f"node {node.id} refuses the other", ignore=NO_REPLY)
        status, reply = ask(node, "POST", "/v1/channels/2/twin/messages", {"payload": "new"})
        expect(status == 503, f"node {node.id} accepts a message: {status} {reply}")
    for node in nodes:
        node.stop()


def grow(context, node, channels):
    """A second node joins and gets all data."""
    other = joiner(context, "second", 2, node)
    holder = type("holder", (), {"nodes": [node]})()
    add(context, holder, other)
    wait_done([node, other])
    for channel in channels:
        wait_until(lambda c=channel: whole_channel(other, c, "local") == whole_channel(node, c), PATIENCE,
                   f"{channel} is equal on both nodes")
    for one in (other, node):
        one.stop()
