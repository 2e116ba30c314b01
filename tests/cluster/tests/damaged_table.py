# SPDX-License-Identifier: Apache-2.0
"""A bit flips in a table of RocksDB, so that a whole block fails its checksum. It is found by a read, by a check or by a
compaction. Each time the node gets one full copy of each slot concerned, without an order, and the block is gone: a
compaction succeeds afterwards. The process is never restarted from outside. A bit that flips in the Raft log costs
nothing, because its entry is applied. On a single node a damaged block remains, and all other rows are served, also after restarts. Pages and exports list the damaged
messages. When the node gets a second one, the slot is copied after these messages were deleted, and then the block goes."""
import json
import os

from lib import NO_REPLY, faults, rows
from lib.client import channel_path
from lib.context import PATIENCE, expect, wait_until
from lib.daemon import free_port
from lib.members import ask, wait_done

TITLE = "a damaged table is repaired with one copy of each affected slot"
CI_SECONDS = 20
ALARMS = ("corrupt", "diverged")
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
        """Flips a bit of this message in a file. A clean stop writes all rows to tables."""
        expect(self.node.stop() == 0, "the node did not exit cleanly")
        mark = self.marks[channel][seq - 1].encode()
        for path in faults.files_of(self.node.data_dir, files):
            with open(path, "rb") as file:
                data = file.read()
            if mark in data:
                faults.flip(path, data.index(mark), 1)
                self.node.start()
                self.node.wait_ready()
                return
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


def met_by(context, how):
    spoilt = Spoilt(context, 3, how)
    first = spoilt.channels[0]
    spoilt.flip(first, COUNT // 2, "log/*.log" if how == "start" else "db/*.sst")
    process = spoilt.node.process.pid
    if how == "read":
        expect(spoilt.read(first)["status"] != 200, "a local read of a damaged block returned 200")
    elif how == "start":
        pass  # it reads the Raft log
    elif how == "check":
        ask(spoilt.cluster.nodes[0], "POST", "/v1/admin/checks", {}, 202)
    else:
        spoilt.compact()
    if how != "start":  # without further requests, which would meet the block again
        wait_until(lambda: "removed damaged blocks" in spoilt.node.log_text(), 60, f"the block is gone after a {how}")

    def repaired():
        expect(spoilt.node.process.pid == process and spoilt.node.is_running(), "the node stopped")
        return all(spoilt.is_whole(channel) for channel in spoilt.channels) and spoilt.compact() == "done"
    wait_until(repaired, 60, "everything is served, and a compaction succeeds", pause=0.5)
    copies = spoilt.node.log_text().count("catch-up done")
    expect(copies == 0 if how == "start" else 1 <= copies <= 2, f"{copies} copies of slots")
    if "restarting the process" in spoilt.node.log_text():
        spoilt.node.boot += 1  # its counters began at 0
    context.finish(spoilt.cluster)
    context.history.records.clear()  # the next cluster has its own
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
    expect(status == 200 and lines[-1]["done"] and lines[-1]["messages"] == len(seqs)
           and lines[-1]["damaged"] == len(damaged), f"an export gives {status}, and ends with {lines[-1]}")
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
        wait_until(lambda: spoilt.client.append(spoilt.node, second)["status"] == 201, PATIENCE,
                   "sends are accepted")
        expect(spoilt.read(second)["status"] == 200, "another slot is not served")
        status, _, body = spoilt.node.get(channel_path(first) + "/messages/1")
        expect(status == 200, f"an undamaged message returned {status} {body[:200]}")
        lists_damaged(spoilt.node, first)
        expect("corrupt" in [a["kind"] for a in json.loads(spoilt.node.get("/v1/alarms")[2])["alarms"]], "no alarm")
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
        each.settings["cluster"].update(listen=f"127.0.0.1:{ports[each.id]}",
                                        members=[f"{i}@127.0.0.1:{port}" for i, port in ports.items()])
        each.write_config()
        each.start()
    node.wait_ready()
    wait_until(lambda: b"cannot be copied" in node.get("/readyz")[2], 60, "/readyz names the slot", pause=0.5)
    damaged = lists_damaged(node, first)
    status, _, body = node.get(channel_path(first) + "/deletes", method="POST", body=json.dumps({"seqs": damaged}),
                               headers={"Content-Type": "application/json"})
    expect(status == 200, f"damaged messages cannot be deleted: {status} {body}")
    wait_done([node])

    def is_repaired():
        status, _, body = other.get(channel_path(first) + "/messages?start_seq=1&limit=500&consistency=local")
        return status == 200 and len(json.loads(body)["messages"]) == COUNT - len(damaged) and spoilt.compact() == "done"
    wait_until(is_repaired, 60, "the second node has all other messages, and the block is gone", pause=0.5)


def run(context):
    copies = {how: met_by(context, how) for how in ("read", "check", "compaction", "start")}
    context.note("copies of slots: " + ", ".join(f"{count} after a {how}" for how, count in copies.items()))
    alone(context)
