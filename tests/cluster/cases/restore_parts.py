# SPDX-License-Identifier: Apache-2.0
"""Four nodes in three zones are restored in three parts, from a full and a differential backup and a data directory,
under a hold. A part from other sources begins no cluster. The right parts do: every slot gets a replica in each zone,
and an erasure is certified."""
import os
import shutil

from tests.lib.context import PATIENCE, expect, wait_until
from tests.lib.history import slot_of
from tests.lib.programs import LETHECTL
from tests.lib.programs import run as run_program
from tests.lib.rescue import back_up, back_up_since, lethed, served, whole_channel

TITLE = "a restore in parts: wrong parts, zones, a hold and an erasure"
CI_SECONDS = 1
SECONDS = 1
SLOTS = 4
ROOMS = list({slot_of(f"room-{i}", SLOTS): f"room-{i}" for i in range(99)}.values())


def ctl(node, *words):
    return run_program([LETHECTL, *words, "--server", node.address], 4 * PATIENCE)


def send_to_all(node, sender):
    for room in ROOMS:
        body = {"payload": sender, "from_uid": sender, "client_msg_no": sender}
        served(node, "POST", f"/v1/channels/2/{room}/messages", body)


def restore(node, part, sources, code=0, text=None):
    shutil.rmtree(node.data_dir, ignore_errors=True)
    flags = ["--part", part, "--hold", "reading", "--data-dir", node.data_dir, "--yes"]
    lethed("restore", "--from", *sources, *flags, code=code, text=text or f"This is part {part}")


def refuses_wrong_parts(cluster, full):
    _, second, third, _ = cluster.nodes
    for part, text in (("0/3", "K/N"), ("4/3", "K/N"), ("3", "K/N"), ("1/5", "only 4 slots")):
        restore(third, part, [full], code=2, text=text)
    restore(third, "2/3", [full])
    for node in cluster.nodes:
        node.start()
    for node in cluster.nodes:
        node.wait_ready(path="/livez")
    words = b"node 2 has the restored part 1/3 and node 3 2/3, from different sources"
    wait_until(lambda: words in second.get("/readyz")[2], PATIENCE, "the parts are named", pause=0.1)
    third.kill()


def run(context):
    cluster = context.cluster(4, slot_count=SLOTS)
    first, second, third, fourth = cluster.nodes
    for node, zone in zip(cluster.nodes, "aabc"):
        node.settings["node"]["zone"] = zone
        node.write_config()
    cluster.start()
    send_to_all(first, "ann")
    send_to_all(first, "bob")
    full = back_up(context, cluster.nodes)
    for room in ROOMS:
        served(first, "DELETE", f"/v1/channels/2/{room}/messages/1")
    differential = back_up_since(context, cluster.nodes, full)
    send_to_all(first, "eve")
    cluster.settle()
    before = [whole_channel(first, (2, room))[0] for room in ROOMS]

    aside = os.path.join(context.directory, "aside")
    for node in cluster.nodes:
        node.kill()
    os.rename(fourth.data_dir, aside)  # alone in its zone, so it has all slots
    shutil.rmtree(first.data_dir)
    sources = [full, differential, aside]
    restore(second, "1/3", sources)
    restore(fourth, "3/3", sources[::-1])
    refuses_wrong_parts(cluster, full)
    restore(third, "2/3", sources)
    third.start().wait_ready()
    ctl(first, "health", f"--wait={3 * PATIENCE}s")

    expect([whole_channel(first, (2, room))[0] for room in ROOMS] == before, "the messages differ")
    for slot in served(first, "GET", "/v1/slots")["slots"]:
        nodes = sorted(replica["node"] for replica in slot["replicas"])
        expect(nodes in ([1, 3, 4], [2, 3, 4]), f"a slot is on the nodes {nodes}")
    (hold,) = served(first, "GET", "/v1/admin/holds")["holds"]
    expect(hold["complete"], f"some slots lack the hold: {hold}")

    ctl(first, "hold", "lift", "reading", "--reason", "read", "--yes")
    ctl(first, "erase", "bob", "--yes", "--file", os.path.join(context.directory, "bob.json"))
