# SPDX-License-Identifier: Apache-2.0
"""bench-limits: measures overload, failover and other limits of three nodes on this machine.

    python3 -m tests.bench.limits [MEASUREMENT...] [--quick | --scale PART]

failover  time from killing the leader of a slot to the next acknowledged write, 50 times
start     start time of a node with a million messages, after SIGKILL and after SIGTERM
users     export and deletion of a million messages of one user in 10,000 channels. During the deletion, others send
          5,000 messages/s, and one node is down
backup    one node with a chat of 4 million messages, then 1 % more with edits and deletes: a full and a differential
          backup, and the restore of both
overload  the usual rate of 256 clients, and the worst rate of 4,096: at 2 and 10 times the usual rate on a fixed
          schedule, and in a closed loop with and without respect for Retry-After
readers   memory of one node for each of 10,000 idle tails and syncs
"""
import argparse
import concurrent.futures
import contextlib
import json
import os
import random
import resource
import socket
import statistics
import subprocess
import sys
import tempfile
import threading
import time
import urllib.request
import zlib

from tests import lib

from .nodes import Nodes, latency
from .report import print_setup, print_table


def ask(node, path, body=None, timeout=5, method=None):
    """A request that must succeed."""
    reply = node.ask(method or ("GET" if body is None else "POST"), path, body, timeout=timeout)
    lib.check(reply.status < 300, reply)
    return reply.json


@contextlib.contextmanager
def beside(step, period):
    """Calls step() in a thread, every `period` seconds, while a block runs. Yields the list of its results."""
    results, over, began = [], threading.Event(), time.monotonic()

    def repeat():
        while not over.wait(max(0, began + len(results) * period - time.monotonic())):
            results.append(step())

    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        thread = pool.submit(repeat)
        try:
            yield results
        finally:
            over.set()
        thread.result()


def overload(scale):
    seconds = max(4, round(20 * scale))
    with Nodes() as cluster:
        cluster.load("single", "-c", 256, "-d", "2s")

        def run(*flags):
            with beside(cluster.largest_mib, 0.1) as sizes:
                got = cluster.load("single", *flags, "-d", f"{seconds}s", "--warmup", "2s")
            return got["requests_per_s"], latency(got)["p99_ms"], max(sizes)

        usual, usual_ms, usual_mib = run("-c", 256)
        fixed = [("--rate", int(usual * times), "--patience", "100ms") for times in (2, 10)]
        runs = [run("-c", 4096, *flags) for flags in (*fixed, (), ("--impatient",))]

    worst, worst_ms, _ = min(runs)
    yield "usual rate of sends, 256 clients", f"{usual:,.0f}/s, p99 {usual_ms:,.0f} ms"
    yield "worst rate under overload, 4,096 clients", f"{worst:,.0f}/s ({worst / usual:.0%}), p99 {worst_ms:,.0f} ms"
    yield "peak memory of a node", f"{usual_mib:,.0f} MiB, under overload {max(mib for *_, mib in runs):,.0f} MiB"


def leaders(node):
    """The leader of each slot."""
    return {slot["slot"]: slot["leader"] for slot in ask(node, "/v1/slots")["slots"]}


def failover(scale):
    kills, took = max(5, round(50 * scale)), []
    with Nodes() as cluster:
        cluster.load("single", "-c", 16, "-n", 2000)
        for number in range(kills):
            victim = cluster.nodes[number % 3]
            others = cluster.others(victim)
            slot = next(slot for slot, leader in leaders(others[0]).items() if leader == victim.id)
            name = next(
                f"kill-{number}-{k}" for k in range(100000) if zlib.crc32(f"kill-{number}-{k}".encode()) % 64 == slot
            )
            send = (f"/v1/channels/2/{name}/messages", {"payload": "hi"}, 10)
            ask(others[0], *send)
            began = time.monotonic()
            victim.kill()
            lib.wait_until(lambda: ask(others[number % 2], *send), 60, "a write", 0.002, (lib.Failure, *lib.NO_REPLY))
            took.append(time.monotonic() - began)
            victim.start().wait_ready(60)
            lib.retry(lambda: set(leaders(others[0]).values()) >= {1, 2, 3}, 90, "each node leads a slot")
    yield (
        f"from killing a leader to the next write, {kills} times",
        f"p50 {statistics.median(took):.2f} s, at most {max(took):.2f} s",
    )


def start(scale):
    with Nodes() as cluster:
        cluster.load("batch", "-c", 16, "-b", 100, "-n", round(10000 * scale))
        for name in ("SIGKILL", "SIGTERM"):  # a clean stop leaves nothing to apply again
            took = []
            for node in cluster.nodes:
                if name == "SIGKILL":
                    node.kill()
                node.stop(60)
                took.append(lib.seconds_until(node.start().is_ready, 600, f"node {node.id} is ready", pause=0.01))
            yield f"start with {round(1000000 * scale):,} messages, after {name}", f"{statistics.median(took):.2f} s"


def write_as(targets, user, messages, channels):
    """Stores messages of one user, evenly in all channels, in batches of 1,000 from four threads."""

    def run(first):
        for start in range(first * 1000, messages, 4000):
            items = [
                {"channel_type": 2, "channel_id": f"users-{n % channels}", "from_uid": user, "payload": "x" * 64}
                for n in range(start, min(start + 1000, messages))
            ]
            while items:  # a node that has too much to do refuses some messages
                got = ask(targets[first % len(targets)], "/v1/messages:batch", {"messages": items}, timeout=60)
                items = [item for item, result in zip(items, got["results"]) if result["status"] >= 300]

    with concurrent.futures.ThreadPoolExecutor(4) as pool:
        list(pool.map(run, range(4)))


def export(target, user):
    """Returns the seconds and the last line of an export."""
    began, last = time.monotonic(), b""
    request = urllib.request.Request(
        f"http://{target.address}/v1/messages:export",
        json.dumps({"from_uid": user}).encode(),
        {"Content-Type": "application/json"},
    )
    with urllib.request.urlopen(request, timeout=600) as reply:
        for last in reply:
            pass
    return time.monotonic() - began, json.loads(last)


def users(scale):
    messages, channels = round(1000000 * scale), round(10000 * scale)
    with Nodes() as cluster:
        targets = cluster.nodes

        def sends(*flags):
            return cluster.load(
                "batch",
                "-c",
                64,
                "-b",
                10,
                "--rate",
                500,
                "--prefix",
                "others-",
                *flags,
                servers=f"{targets[0].address},{targets[1].address}",
            )

        write_as(targets, "ann", messages, channels)
        took, last = export(targets[0], "ann")
        assert last == {"done": True, "message_count": messages, "channel_count": channels}, last
        yield f"export of one user's {messages:,} messages in {channels:,} channels", f"{took:.1f} s"
        targets[2].kill()
        time.sleep(5)  # until the others lead all slots
        alone = sends("-d", "10s", "--warmup", "2s")
        with beside(lambda: sends("-d", "3s"), 0) as during:
            time.sleep(1)
            began = time.monotonic()
            ask(targets[0], "/v1/messages:delete", {"from_uid": "ann"}, timeout=60)
            lib.wait_until(
                lambda: ask(targets[0], "/v1/messages:count", {"from_uid": "ann"}, timeout=120)["message_count"] == 0,
                900,
                "no message is left",
                pause=0.2,
            )
            took = time.monotonic() - began
    yield "deletion of these messages", f"{took:.1f} s"
    during_ms = max(latency(part)["p99_ms"] for part in during)
    yield "p99 of other sends before it, and in its worst 3 s", f"{latency(alone)['p99_ms']:.1f} ms, {during_ms:.1f} ms"


def begin_request(node, target, body=None):
    """Sends a request, and returns its socket."""
    link, text = socket.create_connection(("127.0.0.1", node.port), 120), "" if body is None else json.dumps(body)
    link.sendall(
        f"{'GET' if body is None else 'POST'} {target} HTTP/1.1\r\nHost: localhost\r\nContent-Length: {len(text)}\r\n"
        f"Content-Type: application/json\r\n\r\n{text}".encode()
    )
    return link


@contextlib.contextmanager
def idle_readers(cluster, node, count):
    """Tails, and as many syncs of ten channels, which wait for 45 s."""
    rooms = [{"channel_type": 2, "channel_id": f"idle-{n}"} for n in range(1000)]
    known = [
        {**room, "position": one["position"]}
        for room, one in zip(rooms, ask(node, "/v1/channels:sync", {"channels": rooms}, 60)["channels"])
    ]
    with contextlib.ExitStack() as stack:
        for n in range(count // 2):
            stack.enter_context(begin_request(node, f"/v1/channels/2/tail-{n}/messages:tail"))
        for n in range(count // 2):
            stack.enter_context(begin_request(node, "/v1/channels:sync?wait=45s", {"channels": known[n % 100 :: 100]}))
        lib.wait_until(
            lambda: cluster.metric(node, "http_readers") >= 0.99 * count, 60, "the readers wait", 0.5, lib.NO_REPLY
        )
        time.sleep(1)
        yield


def readers(_scale):
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    count = 10000
    with Nodes(count=1) as cluster:
        cluster.load("single", "-c", 64, "-d", "3s")
        before = cluster.largest_mib()
        with idle_readers(cluster, cluster.node(1), count):
            grown = cluster.largest_mib() - before
    yield "memory of an idle reader", f"{1024 * grown / count:.0f} KiB"


def usage_of(*words):
    """Runs a program, and returns its CPU time in seconds and its largest size in MiB."""
    with subprocess.Popen(words, stdout=subprocess.DEVNULL) as process:
        _, status, usage = os.wait4(process.pid, 0)
    lib.equal(status, 0, f"the status of {words}")
    return usage.ru_utime + usage.ru_stime, usage.ru_maxrss / 1024


def write_backup(cluster, path, *flags):
    """Returns the CPU time of the node and of lethectl, and the size of the file in MiB."""
    before = sum(cluster.cpu_s())
    cpu_s, _ = usage_of(lib.LETHECTL, "backup", "--quiet", "--file", path, *flags, "--server", cluster.servers())
    return cpu_s + sum(cluster.cpu_s()) - before, os.path.getsize(path) / 2**20


def change_chat(cluster, stored, count):
    """Adds `count` messages. Then deletes and edits a tenth as many each, among all messages."""
    cluster.chat("-c", 8, "-b", 100, "-n", count // 100, "--stored", stored)
    cluster.chat("-c", 8, "-n", count // 10, "--mix", "delete=100", "--stored", stored + count)
    node = cluster.node(1)
    rooms = ask(node, "/v1/channels?limit=1000", timeout=60)["channels"]
    for room in random.Random(1).choices(rooms, k=count // 10):
        path = (
            f"/v1/channels/{room['channel_type']}/{room['channel_id']}/messages/{random.randint(1, room['last_seq'])}"
        )
        reply = node.ask("PUT", path, {"payload": f"corrected {random.random()}", "expected_version": 1})
        lib.check(reply.status in (200, 410, 412), reply)  # the message may be deleted or edited already


def backup(scale):
    with (
        Nodes(count=1) as cluster,
        tempfile.TemporaryDirectory(prefix="bench-backup-", dir=cluster.directory) as folder,
    ):
        batches, full, differential = round(4000 * scale), f"{folder}/full", f"{folder}/differential"
        stored = 1000 * batches
        cluster.chat("-c", 8, "-b", 1000, "-n", batches)
        cluster.flush()
        cluster.settle_tables()
        cpu_s, mib = write_backup(cluster, full, "--manifest", f"{folder}/manifest")
        yield f"full backup of {stored:,} messages", f"{cpu_s:.1f} s of CPU time, a file of {mib:,.1f} MiB"

        change_chat(cluster, stored, stored // 100)
        cpu_s, mib = write_backup(cluster, differential, "--base", f"{folder}/manifest")
        yield "differential backup after 1 % more", f"{cpu_s:.1f} s of CPU time, a file of {mib:,.1f} MiB"

        cpu_s, mib = usage_of(
            lib.LETHED, "restore", "--from", full, differential, "--data-dir", f"{folder}/new", "--yes"
        )
        yield "restore of both", f"{cpu_s:.1f} s of CPU time, {mib:,.0f} MiB of memory"


# Each yields rows of the table.
PARTS = {part.__name__: part for part in (failover, start, users, backup, overload, readers)}


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("parts", nargs="*", choices=[*PARTS, []], help="default: all")
    parser.add_argument("--scale", type=float, default=1, help="this part of the work")
    parser.add_argument("--quick", action="store_const", dest="scale", const=0.1, help="a tenth of the work")
    options = parser.parse_args()
    print_setup()
    print_table(
        ["measurement", "result"], (row for part in options.parts or PARTS for row in PARTS[part](options.scale))
    )
    return 0


if __name__ == "__main__":
    sys.exit(main())
