# SPDX-License-Identifier: Apache-2.0
"""A bit flips in a table of RocksDB, so that a whole block fails its checksum. It is found by a read, by a check or by
a compaction. Each time the node asks for its replacement, leads no slot, answers reads and writes through the others,
and leaves the table as it is. The process is never restarted from outside. Started with an empty directory, it replaces
itself, and an erasure ends again. A bit that flips in the Raft log costs nothing, because its entry is applied. A
single node serves all other rows, also after restarts, and its pages and exports list the damaged messages. When it
gets a second node, the slot is copied after these messages were deleted."""
import json
import os
import pathlib
import shutil

from tests.lib import NO_REPLY, faults, rows
from tests.lib.client import channel_path
from tests.lib.context import PATIENCE, expect, wait_until
from tests.lib.daemon import free_port
from tests.lib.members import ask, wait_done

TITLE = "a node with a damaged table harms no one, and is healed by its replacement"
CI_SECONDS = 20
ALARMS = ("corrupt", "diverged", "node_replaced")
SECONDS = 20
COUNT, SLOTS = 200, 4


class Spoilt:
    def __init__(self, context, count, tag):
        self.cluster = context.cluster(count, slot_count=SLOTS).start()
        self.client = context.client(self.cluster, f"spoilt-{tag}")
        self.node = self.cluster.nodes[-1]
        self.channels = [rows.channel_of(slot, 2, f"{tag}{slot}") for slot in range(2)]
        self.marks = {channel: self.fill(channel) for channel in self.channels}
        self.cluster.settle()

    def fill(self, channel):
        """Sends messages and returns their client_msg_no."""
        marks = []
        for _ in range(COUNT // 20):
            record = self.client.must_batch(self.cluster.nodes[0], channel, 20)
            marks += [item[1] for item in record["args"]["items"]]
        return marks

    def flip(self, channel, seq, files="db/*.sst"):
        """Flips a bit of this message in a file, which it returns. A clean stop writes all rows to tables."""
        expect(self.node.stop() == 0, "the node did not exit cleanly")
        mark = self.marks[channel][seq - 1].encode()
        for path in faults.files_of(self.node.data_dir, files):
            with open(path, "rb") as file:
                data = file.read()
            if mark in data:
                faults.flip(path, data.index(mark), 1)
                self.node.start()
                self.node.wait_ready()
                return pathlib.Path(path)
        expect(False, f"{mark} is in none of {files}: {os.listdir(self.node.data_dir + '/db')}")

    def read(self, channel, consistency="local"):
        return self.client.read(self.node, channel, 1, None, 500, consistency=consistency)

    def is_whole(self, channel):
        record = self.read(channel)
        return record["status"] == 200 and len(record["messages"]) == COUNT

    def compact(self):
        """Compacts all messages. Returns the state of the job, or None if the node restarted meanwhile."""

        def ended():
            reply = ask(self.node, "GET", "/v1/jobs/" + job["id"])[1]
            return reply.get("state") not in ("queued", "running") and reply

        try:
            status, job = ask(self.node, "POST", "/v1/admin/compactions", {"family": "messages"})
            return wait_until(ended, PATIENCE, "the compaction ends").get("state") if status == 202 else None
        except NO_REPLY:
            return None


def asks_for_replacement(node):
    """Returns the id of the alarm, or None."""
    alarms = node.alarms()
    return next(
        (one["id"] for one in alarms if one["kind"] == "corrupt" and "replace this node" in one["detail"]), None
    )


def met_by(context, how):
    spoilt = Spoilt(context, 3, how)
    node, healthy, first = spoilt.node, spoilt.cluster.nodes[0], spoilt.channels[0]
    table = spoilt.flip(first, COUNT // 2)
    damaged, process = table.read_bytes(), node.process.pid
    if how == "read":
        expect(spoilt.read(first)["status"] != 200, "a local read of a damaged block returned 200")
    elif how == "check":
        ask(healthy, "POST", "/v1/admin/checks", {}, 202)
    else:
        spoilt.compact()
    wait_until(lambda: asks_for_replacement(node), 60, f"the alarm after a {how}", ignore=NO_REPLY)
    # a compaction that was running can restart the process
    wait_until(
        lambda: ask(node, "POST", f"/v1/alarms/{asks_for_replacement(node)}:clear", {})[0] == 409,
        PATIENCE,
        "the alarm cannot be cleared",
        ignore=NO_REPLY,
    )
    wait_until(
        lambda: all(slot["leader"] not in (None, 0, node.id) for slot in ask(healthy, "GET", "/v1/slots")[1]["slots"]),
        60,
        "other nodes lead",
    )
    for seq in range(COUNT // 2 - 4, COUNT // 2 + 4, 2):  # in the block
        wait_until(lambda: spoilt.client.append(node, first)["status"] == 201, PATIENCE, "a send")
        wait_until(
            lambda at=seq: spoilt.client.delete(node, first, {"seqs": [at, at + 1]}, "test")["status"] == 200,
            PATIENCE,
            "a delete",
        )
        wait_until(lambda: spoilt.read(first, "linearizable")["status"] == 200, PATIENCE, "a read")
    expect(spoilt.compact() != "done", "the damaged table was compacted")
    expect(node.process.pid == process and node.is_running(), "the node stopped")
    expect(table.read_bytes() == damaged, "the table was changed")
    restarts, copies = (node.log_text().count(text) for text in ("restarting the process", "catch-up done"))
    expect(restarts <= 1 and copies <= 2, f"{restarts} restarts and {copies} copies of slots")

    expect(node.stop() == 0, "the node did not exit cleanly")
    shutil.rmtree(node.data_dir)
    node.start()
    node.wait_ready(60)
    wait_until(
        lambda: spoilt.is_whole(spoilt.channels[1]) and spoilt.compact() == "done",
        60,
        "the new node is sound",
        pause=0.5,
    )
    expect(not asks_for_replacement(node), "the new node has the alarm")
    gone = ask(healthy, "DELETE", channel_path(first) + "/messages?start_seq=1&end_seq=1&erase=1", expect_status=200)[
        1
    ]["delete_id"]
    wait_until(lambda: ask(healthy, "GET", f"/v1/deletes/{gone}")[1].get("purged_everywhere"), 60, "a purge", pause=0.2)
    for each in spoilt.cluster.nodes:
        each.stop()
    return copies


def lists_damaged(node, channel):
    """A page and an export have each seq once: as a message, or as damaged."""
    status, _, body = node.get(channel_path(channel) + "/messages?start_seq=1&limit=500")
    expect(status == 200, f"a page with damaged messages gives {status} {body[:200]}")
    page = json.loads(body)
    seqs = [message["message_seq"] for message in page["messages"]]
    damaged = [seq for item in page["damaged"] for seq in range(item["start_seq"], item["end_seq"] + 1)]
    expect(damaged and sorted(seqs + damaged) == list(range(1, COUNT + 1)), f"messages {seqs}, damaged {damaged}")
    status, _, body = node.get(channel_path(channel) + "/messages:export")
    lines = [json.loads(line) for line in body.splitlines()]
    expect(
        status == 200
        and lines[-1]["done"]
        and lines[-1]["message_count"] == len(seqs)
        and lines[-1]["damaged_count"] == len(damaged),
        f"an export gives {status}, and ends with {lines[-1]}",
    )
    return damaged


def alone(context):
    spoilt = Spoilt(context, 1, "alone")
    first, second = spoilt.channels
    spoilt.flip(first, COUNT // 4, "log/*.log")
    expect(spoilt.is_whole(first) and spoilt.is_whole(second), "a damaged entry of the Raft log has cost messages")
    spoilt.flip(first, COUNT // 2)
    for _ in range(2):
        spoilt.compact()
        spoilt.node.wait_ready()
        wait_until(lambda: spoilt.client.append(spoilt.node, second)["status"] == 201, PATIENCE, "sends are accepted")
        expect(spoilt.read(second)["status"] == 200, "another slot is not served")
        status, _, body = spoilt.node.get(channel_path(first) + "/messages/1")
        expect(status == 200, f"an undamaged message returned {status} {body[:200]}")
        lists_damaged(spoilt.node, first)
        wait_until(lambda: asks_for_replacement(spoilt.node), PATIENCE, "the alarm")
        expect(spoilt.node.stop() == 0, "the node did not exit cleanly")
        spoilt.node.start()
        spoilt.node.wait_ready()
    grows(context, spoilt)


def grows(context, spoilt):
    node, first = spoilt.node, spoilt.channels[0]
    other = context.extra_node("second", 2, {"cluster": dict(node.settings["cluster"])})
    ports = {1: free_port(), 2: free_port()}
    ask(node, "POST", "/v1/admin/log:compact", {})
    expect(node.stop() == 0, "the node did not exit cleanly")
    for each in (other, node):
        each.settings["cluster"].update(
            listen=f"127.0.0.1:{ports[each.id]}", members=[f"{i}@127.0.0.1:{port}" for i, port in ports.items()]
        )
        each.write_config()
        each.start()
    node.wait_ready()
    wait_until(lambda: b"cannot be copied" in node.get("/readyz")[2], 60, "/readyz names the slot", pause=0.5)
    damaged = lists_damaged(node, first)
    status, _, body = node.get(
        channel_path(first) + "/deletes",
        method="POST",
        body=json.dumps({"seqs": damaged}),
        headers={"Content-Type": "application/json"},
    )
    expect(status == 200, f"damaged messages cannot be deleted: {status} {body}")
    wait_done([node])

    def is_copied():
        status, _, body = other.get(channel_path(first) + "/messages?start_seq=1&limit=500&consistency=local")
        return status == 200 and len(json.loads(body)["messages"]) == COUNT - len(damaged)

    wait_until(is_copied, 60, "the second node has all other messages", pause=0.5)


def run(context):
    copies = {how: met_by(context, how) for how in ("read", "check", "compaction")}
    context.note("copies of slots: " + ", ".join(f"{count} after a {how}" for how, count in copies.items()))
    alone(context)
