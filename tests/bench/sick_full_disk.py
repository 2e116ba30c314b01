# SPDX-License-Identifier: Apache-2.0
"""For bench-sick: measures what a full file system does to a cluster.

Three nodes with the default options share an ext4. Another program takes all its free space in one call, and goes on
taking what is freed. The situations are idle, traffic, purge, flush and compaction. In the last three, the program
strikes when a node begins a table. A round takes half a minute.
"""
import base64
import collections
import concurrent.futures
import contextlib
import glob
import os
import shutil
import subprocess
import sys
import tempfile
import threading
import time
import types
import zlib

from tests.lib.checks import NO_REPLY, PATIENCE, Failure, wait_until
from tests.lib.cluster import Cluster
from tests.lib.faults import PowerDisk

from .report import show

ROUNDS = 4
NODES = 3
DISK_MIB = 2048
FULL_SECONDS = 8  # RocksDB tries to resume every 5 s
NOTICE_SECONDS = 2  # requests count from then on
CHANNELS = [f"/v1/channels/2/room-{number}/messages" for number in range(8)]
LARGE, SMALL = 500_000, 2_000
BINARY = {"Content-Type": "application/octet-stream"}


class Round:
    """A cluster on its own disk, and the messages that it has acknowledged."""

    def __init__(self, stack):
        top = stack.enter_context(tempfile.TemporaryDirectory(dir="/dev/shm"))
        self.disk = PowerDisk(types.SimpleNamespace(undo=[]), os.path.join(top, "disk"), DISK_MIB)
        stack.callback(self.disk.close)
        self.disk.unmount()
        subprocess.run(["tune2fs", "-m", "0", self.disk.image], check=True, capture_output=True)  # none for root
        self.disk.mount()

        self.cluster = Cluster(top, NODES, slot_count=16, defaults={})
        stack.callback(self.cluster.close)
        self.nodes = self.cluster.nodes
        for node in self.nodes:
            node.data_dir = node.settings["node"]["data_dir"] = os.path.join(self.disk.directory, str(node.id))
            node.write_config()
        self.cluster.start()

        self.stored = {}  # (channel, seq): checksum
        self.erased = set()
        self.is_full, self.is_over = threading.Event(), threading.Event()
        self.threads = stack.enter_context(concurrent.futures.ThreadPoolExecutor(64))
        self.tasks = []
        stack.callback(self.is_over.set)

    def run_beside(self, function, *arguments):
        self.tasks.append(self.threads.submit(function, *arguments))

    def send(self, node, channel, size, timeout=PATIENCE):
        payload = os.urandom(size)
        try:
            reply = node.ask("POST", channel, payload, BINARY, timeout=timeout)
        except NO_REPLY:
            return 0
        if reply.status == 201:
            self.stored[channel, reply.json["message_seq"]] = zlib.crc32(payload)
        return reply.status

    def load(self, megabytes):
        for number in range(megabytes * 1_000_000 // LARGE):
            channel = CHANNELS[number % len(CHANNELS)]
            wait_until(lambda c=channel: self.send(self.nodes[0], c, LARGE) == 201, PATIENCE, "a send succeeds")

    def keep_sending(self, node, size):
        while not self.is_over.is_set():
            for channel in CHANNELS:
                if self.is_over.is_set() or self.send(node, channel, size, timeout=2) != 201:
                    self.is_over.wait(0.1)

    def tables(self):
        return set(glob.glob(os.path.join(self.disk.directory, "*", "db", "*.sst")))

    def fill_at_next_table(self):
        def watch(before):
            while not self.is_over.wait(0.001):
                if any(size_of(path) > 100_000 for path in self.tables() - before):
                    self.fill()

        self.run_beside(watch, self.tables())

    def fill(self):
        path = os.path.join(self.disk.directory, "other")
        with open(path, "wb", 0) as file:
            while not self.is_over.is_set():
                with contextlib.suppress(OSError):
                    os.posix_fallocate(file.fileno(), size_of(path), max(shutil.disk_usage(path).free, 4096))
                self.is_full.set()
                self.is_over.wait(0.005)
        os.unlink(path)

    def settle(self):
        for node in self.nodes:
            self.cluster.wait_saved(node)
        wait_until(lambda: not any(map(is_compacting, self.nodes)), PATIENCE, "the compactions end")


def size_of(path):
    with contextlib.suppress(FileNotFoundError):
        return os.path.getsize(path)
    return 0


def is_compacting(node):
    return any(job["state"] in ("queued", "running") for job in node.ask("GET", "/v1/jobs").json["jobs"])


# ---- the situations: each has the disk filled ----------------------------------------------------
def idle(run):
    run.load(40)
    run.settle()
    run.run_beside(run.fill)


def traffic(run):
    run.load(10)
    for node in run.nodes:
        run.run_beside(run.keep_sending, node, SMALL)
    time.sleep(2)
    run.run_beside(run.fill)


def purge(run):
    run.load(40)
    run.settle()
    run.fill_at_next_table()
    for channel in CHANNELS:
        del run.stored[channel, 2]
        if run.nodes[0].ask("DELETE", f"{channel}/2?erase=1").status == 200:  # the disk may be full already
            run.erased.add((channel, 2))
        if run.is_full.is_set():
            break


def flush(run):
    run.load(10)
    run.fill_at_next_table()
    for node in run.nodes:
        run.run_beside(run.keep_sending, node, LARGE // 5)


def compaction(run):
    run.load(100)
    run.settle()
    run.fill_at_next_table()
    for node in run.nodes:
        node.insist("POST", "/v1/admin/compactions", {"family": "messages"}, expect=202)


SITUATIONS = {situation.__name__: situation for situation in (idle, traffic, purge, flush, compaction)}


# ---- measuring -----------------------------------------------------------------------------------
def read_status(node, channel, consistency):
    try:
        return node.ask("GET", f"{channel}?limit=1&consistency={consistency}", timeout=3).status
    except NO_REPLY:
        return 0


def ask_while_full(run, counts):
    """Asks each node about each channel."""
    pairs = [(node, channel) for node in run.nodes for channel in CHANNELS]
    for name, wanted, request in (
        ("sends", 507, lambda pair: run.send(*pair, SMALL, timeout=3)),
        ("reads", 200, lambda pair: read_status(*pair, "linearizable")),
        ("local_reads", 200, lambda pair: read_status(*pair, "local")),
    ):
        statuses = list(run.threads.map(request, pairs))
        counts[name] += len(statuses)
        counts[name + "_right"] += statuses.count(wanted)


def messages_of(node):
    ret = {}
    for channel in CHANNELS:
        after = 0
        while page := node.insist("GET", f"{channel}?after_seq={after}&limit=1000", expect=200).json["messages"]:
            ret.update({(channel, m["message_seq"]): zlib.crc32(base64.b64decode(m["payload"])) for m in page})
            after = page[-1]["message_seq"]
    return ret


def recover(run, counts):
    """Frees the space. Returns the seconds until each node accepts a send to each channel."""
    run.is_over.set()
    for task in run.tasks:
        task.result()
    began = time.monotonic()
    for node in run.nodes:
        if not node.is_running():
            counts["exits"] += 1
            print(node.log_tail(), file=sys.stderr)
            node.start()
    for node in run.nodes:
        for channel in CHANNELS:
            wait_until(lambda n=node, c=channel: run.send(n, c, SMALL) == 201, PATIENCE, "sends succeed again")
    return time.monotonic() - began


def check_messages(run, counts):
    run.cluster.settle()
    for node in run.nodes:
        found = messages_of(node)
        counts["lost"] += sum(found.get(key) != checksum for key, checksum in run.stored.items())
        counts["returned"] += len(run.erased & found.keys())
        counts["waited"] += "writes wait for disk space" in node.log_text()
        counts["reopened"] += "restarting the process" in node.log_text()
    counts["acknowledged"] += len(run.stored)
    counts["nodes"] += NODES


def run_round(situation, counts):
    with contextlib.ExitStack() as stack:
        run = Round(stack)
        try:
            situation(run)
            wait_until(run.is_full.is_set, PATIENCE, "a node begins a table")
            end = time.monotonic() + FULL_SECONDS
            time.sleep(NOTICE_SECONDS)
            while time.monotonic() < end:
                ask_while_full(run, counts)
                time.sleep(1)
            counts["recovery_s"] = max(counts["recovery_s"], round(recover(run, counts), 1))
            check_messages(run, counts)
        except (Failure, *NO_REPLY):
            print(*(node.log_tail() for node in run.nodes), sep="\n\n", file=sys.stderr)
            raise


def measure(rounds):
    """Returns {situation: {name: number}}. Call it from the main thread. Raises Skip without root."""
    ret = {}
    for name in SITUATIONS:
        counts = collections.Counter(exits=0)
        for _ in range(rounds):
            run_round(SITUATIONS[name], counts)
        ret[name] = dict(counts)
        show(name, ret[name])
    return ret


def is_reached(result):
    """At most 1 of 60 nodes exits, no acknowledged message is lost, and no erased one returns."""
    total = sum(map(collections.Counter, result.values()), collections.Counter())
    return total["exits"] * 60 <= total["nodes"] and total["lost"] == total["returned"] == 0


def table(result):
    """Returns the result of measure as a Markdown table."""

    def share(counts, name):
        return f"{100 * counts[name + '_right'] // counts[name]} %"

    lines = [
        "| the disk fills during | nodes that exit | that restart themselves | messages lost | sends with 507 | reads"
        " answered | local reads answered | longest recovery |",
        "|---|--:|--:|--:|--:|--:|--:|--:|",
    ]
    for name, counts in result.items():
        cells = (
            "idle time" if name == "idle" else name,
            f"{counts['exits']} of {counts['nodes']}",
            counts["reopened"],
            f"{counts['lost']} of {counts['acknowledged']:,}",
            *(share(counts, kind) for kind in ("sends", "reads", "local_reads")),
            f"{counts['recovery_s']} s",
        )
        lines.append("| " + " | ".join(map(str, cells)) + " |")
    return "\n".join(lines)
