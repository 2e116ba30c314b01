# SPDX-License-Identifier: Apache-2.0
"""A cluster grows from three to four nodes, so that each slot leaves one node. After that, backups of all nodes
are intact, journals exported by any node are complete, and both restore and recovery bring back every channel.
Backups of a single node are refused, because some slots are on other nodes only."""
import os

from lib.context import expect, wait_until
from lib.daemon import free_port
from lib.members import add, ask, make_joiner, wait_done
from lib.rescue import back_up, lethed, new_node, served, whole_channel, write_journal

TITLE = "backup, journal, restore and recovery after slots have moved"
CI_SECONDS = 1
SECONDS = 1
SLOTS = 8
CHANNELS = [(2, f"c{i}") for i in range(16)]


def send(node, channel, count):
    served(node, "POST", f"/v1/channels/2/{channel[1]}/messages:batch?atomic=1",
           {"messages": [{"payload": "x", "client_msg_no": str(number)} for number in range(count)]})


def judge(context, name, into, address, expected):
    node = new_node(context, name, 1, into, address, "test", SLOTS)
    node.start().wait_ready()
    for channel in CHANNELS:
        found, last = whole_channel(node, channel)
        expect(found == expected[channel][0], f"{name}: {channel} has {sorted(found)}")
        expect(last > expected[channel][1], f"{name}: the last seq of {channel} is {last}")
        _, page = ask(node, "GET", f"/v1/channels/2/{channel[1]}/messages", expect_status=200)
        expect(page["deleted"] == [{"start_seq": 3, "end_seq": 5}], f"{name}: {channel} lists {page['deleted']}")
        _, figures = ask(node, "GET", f"/v1/channels/2/{channel[1]}", expect_status=200)
        expect(figures["deleted_count"] == 3, f"{name}: {channel} has {figures}")
    node.stop()


def restore(context, cluster, backups, journals, expected):
    into, address = os.path.join(context.directory, "restored"), f"127.0.0.1:{free_port()}"
    words = ["restore", "--data-dir", into, "--node-id", "1", "--address", address]
    for journal in journals:
        words += ["--journal", journal]
    lethed(*words, "--from", backups[0], code=1, text="no source has all data of slots")
    lethed(*words, "--from", backups[0], "--accept-missing-slots", code=0)
    os.rename(into, into + "-in-part")
    for backup in backups:
        words += ["--from", backup]
    lethed(*words, code=0)
    judge(context, "restored-node", into, address, expected)


def recover(context, cluster, expected):
    into, address = os.path.join(context.directory, "recovered"), f"127.0.0.1:{free_port()}"
    words = ["recover", "--commit", "--lost", "3,4", "--into", into, "--address", address, "--yes-i-know",
             "--reason", "test"]
    for node in cluster.nodes[:2]:
        words += ["--data-dir", node.data_dir]
    lethed(*words, code=0)
    judge(context, "recovered-node", into, address, expected)


def moved_away(cluster):
    """The slots that a node has given away, with the node."""
    return [(node.id, slot) for node in cluster.nodes for slot in range(SLOTS)
            if (cluster.slot(node, slot) or {}).get("replica_state") == "left"]


def run(context):
    cluster = context.cluster(3, slot_count=SLOTS).start()
    for channel in CHANNELS:
        send(cluster.node(1), channel, 10)
    add(context, cluster, make_joiner(context, cluster, 4))
    wait_done(cluster.nodes)
    wait_until(lambda: len(moved_away(cluster)) == SLOTS - 2, 60, "the moved slots are removed", pause=0.5)
    backups = [back_up(node, "moved") for node in cluster.nodes]
    for number, channel in enumerate(CHANNELS):
        served(cluster.nodes[number % 4], "POST", f"/v1/channels/2/{channel[1]}/deletes",
               {"start_seq": 3, "end_seq": 5}, 200)
    journals = [os.path.join(context.directory, f"journal{node.id}") for node in cluster.nodes]
    for node, journal in zip(cluster.nodes, journals):
        write_journal([node], journal)
    expected = {channel: whole_channel(cluster.node(1), channel) for channel in CHANNELS}
    expect(all(len(found) == 7 for found, _ in expected.values()), f"after the deletes: {expected}")
    cluster.settle()
    for node in cluster.nodes:
        node.stop()
    context.random.shuffle(journals)
    restore(context, cluster, backups, journals, expected)
    recover(context, cluster, expected)
