# SPDX-License-Identifier: Apache-2.0
"""A cluster grows from three to four nodes, so that each slot leaves one node. After that, a full and a differential
backup through any node have all slots, and a restore brings back every channel, also from the data directories of two
nodes. One directory is refused, because some slots are on other nodes only."""
from tests.lib.context import expect, wait_until
from tests.lib.members import add, ask, make_joiner, wait_done
from tests.lib.rescue import back_up, back_up_since, lethed, restore, served, whole_channel

TITLE = "backup, differential and restore after slots have moved"
CI_SECONDS = 0
SECONDS = 1
SLOTS = 8
CHANNELS = [(2, f"c{i}") for i in range(16)]


def send(node, channel, count):
    served(
        node,
        "POST",
        f"/v1/channels/2/{channel[1]}/messages:batch?atomic=1",
        {"messages": [{"payload": "x", "client_msg_no": str(number)} for number in range(count)]},
    )


def judge(context, name, sources, expected):
    node = restore(context, name, sources, SLOTS).start().wait_ready()
    for channel in CHANNELS:
        found, last = whole_channel(node, channel)
        expect(found == expected[channel][0], f"{name}: {channel} has {sorted(found)}")
        expect(last > expected[channel][1], f"{name}: the last seq of {channel} is {last}")
        _, page = ask(node, "GET", f"/v1/channels/2/{channel[1]}/messages", expect_status=200)
        expect(page["deleted"] == [{"start_seq": 3, "end_seq": 5}], f"{name}: {channel} lists {page['deleted']}")
        _, figures = ask(node, "GET", f"/v1/channels/2/{channel[1]}", expect_status=200)
        expect(figures["deleted_count"] == 3, f"{name}: {channel} has {figures}")
    node.stop()


def moved_away(cluster):
    """The slots that a node has given away, with the node."""
    return [
        (node.id, slot)
        for node in cluster.nodes
        for slot in range(SLOTS)
        if (cluster.slot(node, slot) or {}).get("replica_state") == "left"
    ]


def run(context):
    cluster = context.cluster(3, slot_count=SLOTS).start()
    for channel in CHANNELS:
        send(cluster.node(1), channel, 10)
    add(context, cluster, make_joiner(context, cluster, 4))
    wait_done(cluster.nodes)
    wait_until(lambda: len(moved_away(cluster)) == SLOTS - 2, 60, "the moved slots are removed", pause=0.5)
    backup = back_up(context, [context.random.choice(cluster.nodes)])
    for number, channel in enumerate(CHANNELS):
        served(
            cluster.nodes[number % 4],
            "POST",
            f"/v1/channels/2/{channel[1]}/deletes",
            {"start_seq": 3, "end_seq": 5},
            200,
        )
    differential = back_up_since(context, [context.random.choice(cluster.nodes)], backup)
    expected = {channel: whole_channel(cluster.node(1), channel) for channel in CHANNELS}
    expect(all(len(found) == 7 for found, _ in expected.values()), f"after the deletes: {expected}")
    cluster.settle()
    for node in cluster.nodes:
        node.stop()
    folders = [node.data_dir for node in cluster.nodes[:2]]
    lethed(
        "restore",
        "--from",
        folders[0],
        "--data-dir",
        folders[0] + "-new",
        "--yes",
        code=1,
        text="--accept-missing-slots",
    )
    restore(context, "in-part", folders[:1], SLOTS, "--accept-missing-slots").start().wait_ready().stop()
    judge(context, "from-files", [backup, differential], expected)
    judge(context, "from-folders", folders, expected)
