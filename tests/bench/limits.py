# SPDX-License-Identifier: Apache-2.0
"""bench-limits: measures overload, failover and other limits of three nodes on this machine.

    python3 -m tests.bench.limits [MEASUREMENT...] [--quick | --scale PART] [--json FILE] [--store DIR]

overload     the maximum rate, then 0.9, 2 and 10 times that rate on a fixed schedule with clients that respect
             Retry-After, and 4,096 clients that do not: accepted and refused requests, latency, memory
greedy       latency of ordinary requests beside clients that take as much as they can, in several ways
failover     time from killing the leader of a slot to the next acknowledged write, 50 times
idle         CPU time and memory of idle nodes with 64 and 256 slots
start        start time of a node with a million messages, after SIGKILL and after SIGTERM
deletes      reads of a channel in which every second message is deleted, before and after compaction
erasure      sends with and without 10,000 deletes per hour, and how long an immediate purge takes in a store of 10 GB
users        export and deletion of a million messages of one user in 10,000 channels, while others send 5,000
             messages/s and one node is down
backlog      CPU time for each job when 100 and 1,000 jobs for one user each begin at once, and whether they end in
             order
blocks       CPU time of one node to delete and to erase an account, at first and when 10,000 are blocked
memory       memory of the largest node, and bytes written to disk, for each kind of load of bench-compare
slow-reads   a chat of 100,000 rooms with 16 messages each, just after a restart, without and with 1 ms added to each
             pread: sends and old pages of 64 clients in all rooms, and the latency of one client in a busy room beside
             them
restart      CPU time of a send to one of 100,000 channels in the first 10 s after a restart of all nodes, and when they
             have settled
sync         CPU time of all nodes for a sync of 200 unchanged channels, and for 200 page reads that find nothing new
readers      CPU time of a send at one node, without and beside 10,000 idle tails and syncs, and their memory
nine         nine nodes: CPU time and reads between nodes for 10,000 idle waiting syncs, and the CPU time of a send and
             a page compared with three nodes, at the same load for each node
feed         how far a feed is behind when a chat at its full rate ends, and the CPU time that it adds
stalled      memory and snapshots for 200 tails and feeds that are not read, and when their buffers are freed
expiry       how late messages go: on an idle cluster (at most 5 s), and when 100,000 channels are due in one minute (at
             most 60 s), by max_age, ttl and max_idle; CPU time while nothing is due in them, without and with a rule
holds        CPU time of an idle node with 100,000 held channels whose messages have expired, beside one without hold
             and expiry; after the hold is lifted, how long expiry needs, and how late it is in other channels
backup       one node with a chat of 1 and 4 million messages, then 1 % more with edits and deletes: size, CPU time and
             memory of a full and a differential backup and of a restore, and the latency of sends without and beside a
             backup to the node's disk
idle-backup  size and CPU time of a differential backup of a million idle channels

--quick does a tenth of the work. `make bench-limits ARGS=...` first builds what is needed.
"""
import argparse
import base64
import concurrent.futures
import contextlib
import functools
import http.client
import itertools
import json
import os
import random
import resource
import shutil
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

from .nodes import Nodes, latency, machine


def ask(node, path, body=None, timeout=5, method=None):
    """A request that must succeed."""
    reply = node.ask(method or ("GET" if body is None else "POST"), path, body, timeout=timeout)
    lib.check(reply.status < 300, reply)
    return reply.json


def percentile(values, percent):
    return sorted(values)[min(len(values) - 1, int(len(values) * percent / 100))]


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


def show(report, name, **figures):
    report.setdefault(name.split(":")[0], {})[name] = figures
    print(
        f"{name:44} " + "  ".join(f"{k} {v:,.2f}" if isinstance(v, float) else f"{k} {v}" for k, v in figures.items()),
        flush=True,
    )


def overload(report, scale):
    seconds = max(4, round(20 * scale))
    with Nodes() as cluster:
        cluster.load("single", "-c", 256, "-d", "2s")

        def run(name, *flags):
            with beside(cluster.largest_mib, 0.1) as sizes:
                got = cluster.load("single", *flags, "-d", f"{seconds}s", "--warmup", "2s")
            show(
                report,
                f"overload: {name}",
                accepted_per_s=round(got["requests_per_s"]),
                **latency(got),
                refused=got["refused"],
                unknown=got["unknown"],
                never_sent=got["unsent"],
                memory_mib=max(sizes),
            )
            return got["requests_per_s"]

        best = run("closed loop, 256 clients", "-c", 256)
        for times in (0.9, 2, 10):
            run(f"{times} times that, 4,096 clients", "-c", 4096, "--rate", int(best * times), "--patience", "100ms")
        run("4,096 clients, closed loop", "-c", 4096)
        run("4,096 clients, impatient", "-c", 4096, "--impatient")
        run("and after it, 256 clients", "-c", 256)


def greedy(report, scale):
    with Nodes() as cluster:
        for row in cluster.bench("greedy", "-d", f"{max(3, round(20 * scale))}s"):
            show(report, f"greedy: {row.pop('greedy')}", **row)


def leaders(node):
    """The leader of each slot."""
    return {slot["slot"]: slot["leader"] for slot in ask(node, "/v1/slots")["slots"]}


def failover(report, scale):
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
        show(
            report,
            f"failover: {kills} kills, to the next write",
            p50_s=statistics.median(took),
            p90_s=percentile(took, 90),
            p99_s=percentile(took, 99),
            worst_s=max(took),
        )


def idle(report, scale):
    seconds = max(5, round(30 * scale))
    for slots in (64, 256):
        with Nodes(f"--cluster-slot-count={slots}") as cluster:
            time.sleep(5)
            before = cluster.cpu_s()
            time.sleep(seconds)
            used = [now - then for now, then in zip(cluster.cpu_s(), before)]
            show(
                report,
                f"idle: {slots} slots",
                percent_of_a_core=100 * max(used) / seconds,
                memory_mib=cluster.largest_mib(),
            )


def start(report, scale):
    with Nodes() as cluster:
        cluster.load("batch", "-c", 16, "-b", 100, "-n", round(10000 * scale))
        for name in ("SIGKILL", "SIGTERM"):  # a clean stop leaves nothing to apply again
            took = []
            for node in cluster.nodes:
                if name == "SIGKILL":
                    node.kill()
                node.stop(60)
                took.append(lib.seconds_until(node.start().is_ready, 600, f"node {node.id} is ready", pause=0.01))
            show(
                report,
                f"start: after {name}, {round(1000000 * scale):,} messages",
                median_s=statistics.median(took),
                worst_s=max(took),
            )


def page_cost(cluster, channel, count):
    """Median latency (ms) and CPU time of the nodes (us) for `count` random pages of 100 messages."""
    targets, took = cluster.nodes, []
    last = ask(targets[0], f"/v1/channels/2/{channel}")["last_seq"]
    places = [random.randrange(1, max(2, last - 300)) for _ in range(count)]
    before = sum(cluster.cpu_s())
    for number, place in enumerate(places):
        began = time.monotonic()
        got = ask(targets[number % 3], f"/v1/channels/2/{channel}/messages?after_seq={place - 1}&limit=100")
        took.append(1000 * (time.monotonic() - began))
        assert len(got["messages"]) == 100, got
    return statistics.median(took), 1e6 * (sum(cluster.cpu_s()) - before) / count


def deletes(report, scale):
    messages, pages = round(1000000 * scale), 600
    with Nodes() as cluster:
        target = cluster.nodes[0]
        for prefix in ("whole-", "holes-"):
            cluster.load("batch", "-c", 8, "-b", 1000, "--channels", 1, "--prefix", prefix, "-n", messages // 1000)
        base_ms, base_us = page_cost(cluster, "whole-0", pages)
        show(report, "deletes: pages of the untouched channel", p50_ms=base_ms, processor_us=base_us)
        began = time.monotonic()
        last = ask(target, "/v1/channels/2/holes-0")["last_seq"]
        for first in range(1, last + 1, 512):
            ranges = [{"start_seq": seq, "end_seq": seq} for seq in range(first, min(first + 512, last + 1), 2)]
            ask(target, "/v1/channels/2/holes-0/deletes", {"ranges": ranges}, timeout=30)
        show(report, f"deletes: every second of {messages:,}", seconds=time.monotonic() - began)
        for when in ("right after", "a minute later", "after a compaction"):
            if when == "a minute later":
                time.sleep(60 * min(1, 3 * scale))
            elif when == "after a compaction":
                for each in cluster.nodes:
                    ask(each, "/v1/admin/compactions", {}, timeout=120)
                time.sleep(5 + 30 * scale)
            ms, us = page_cost(cluster, "holes-0", pages)
            again_ms, again_us = page_cost(cluster, "whole-0", pages)
            show(
                report,
                f"deletes: pages, {when}",
                p50_ms=ms,
                processor_us=us,
                times_ms=ms / again_ms,
                times_us=us / again_us,
            )


def sends_beside_deletes(report, scale):
    """Sends without and with deletes, in turn. The deadline is shorter than an hour, so there are more purges."""
    rounds, deadline_s = max(2, round(4 * scale)), 20 if scale < 1 else 60
    rates, numbers = {"without": [], "with": []}, itertools.count()

    def send_and_delete():
        path = f"/v1/channels/2/gone-{next(numbers) % 2000}"
        seq = ask(cluster.node(1), f"{path}/messages", {"payload": "hi"}, timeout=30)["message_seq"]
        ask(cluster.node(1), f"{path}/deletes", {"seqs": [seq]}, timeout=30)

    def metrics(name):
        return [cluster.metric(node, "erasure_" + name) for node in cluster.nodes]

    def oldest_s():
        return max(time.time() - since if since else 0 for since in metrics("oldest_pending_timestamp_seconds"))

    with Nodes(f"--erasure-deadline={deadline_s}s") as cluster:
        cluster.load("single", "-c", 64, "-d", "5s")
        with beside(oldest_s, 0.5) as ages:
            for number in range(2 * rounds):
                name = ("without", "with", "with", "without")[number % 4]
                with beside(send_and_delete, 3600 / 10000) if name == "with" else contextlib.nullcontext():
                    rates[name].append(
                        cluster.load("single", "-c", 64, "-d", f"{1.5 * deadline_s:g}s")["requests_per_s"]
                    )
                lib.wait_until(lambda: not any(metrics("pending_deletes")), 600, "all deletes are purged", pause=0.5)
        show(
            report,
            f"erasure: sends beside 10,000 deletes/h, deadline {deadline_s} s",
            per_s=round(statistics.mean(rates["with"])),
            without=round(statistics.mean(rates["without"])),
            ratio=sum(rates["with"]) / sum(rates["without"]),
            deletes=next(numbers),
            purges=min(metrics("purges_total")),
            oldest_s=max(ages),
        )


def fill(targets, gigabytes, stored=0, batch=100):
    """Adds random bytes, which the tables cannot compress, until 1,000 rooms have this many GB. The rooms take
    turns."""
    left = iter(range(*(round(size * 1e9 / batch / 16383) for size in (stored, gigabytes))))
    # a block has one payload
    bodies = [
        json.dumps(
            {
                "messages": [
                    {"payload": base64.b64encode(os.urandom(16383)).decode(), "payload_encoding": "base64"}
                    for _ in range(batch)
                ]
            }
        ).encode()
        for _ in range(3)
    ]

    def send(target, path, body):
        status, _, reply = target.get(path, 60, "POST", body, lib.JSON)
        lib.check(status < 300, reply)
        return True

    def run(target):
        for number in left:
            path = f"/v1/channels/2/fill-{number % 1000}/messages:batch"
            lib.retry(lambda: send(target, path, random.choice(bodies)), 600, "a batch is accepted")

    with concurrent.futures.ThreadPoolExecutor(len(targets)) as threads:
        list(threads.map(run, targets))


def erasure(report, scale):
    sends_beside_deletes(report, scale)
    gigabytes, took = 10 * scale, []
    with Nodes("--cluster-raft-log-retention-max-bytes=8MiB") as cluster:  # needs less space
        target = cluster.node(1)
        fill(cluster.nodes, gigabytes)
        for number in range(max(5, round(10 * scale))):
            path = f"/v1/channels/2/purged-{number}"
            ask(target, f"{path}/messages:batch", {"messages": [{"payload": "hi"}] * 1000}, timeout=30)
            began = time.monotonic()
            gone = ask(target, f"{path}/deletes", {"keep": 0, "erase": True}, timeout=30)["delete_id"]
            path = f"/v1/deletes/{gone}?wait_for=purged&wait=40s"
            lib.wait_until(lambda: ask(target, path, timeout=60)["purged_everywhere"], 600, "the purge", pause=0)
            took.append(time.monotonic() - began)
        show(report, f"erasure: 1,000 messages in {gigabytes:g} GB", p50_s=statistics.median(took), worst_s=max(took))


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


def users(report, scale):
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
        show(report, f"users: export of {messages:,} messages", seconds=took)
        targets[2].kill()
        time.sleep(5)  # until the others lead all slots
        alone = sends("-d", "10s", "--warmup", "2s")
        with beside(lambda: sends("-d", "3s"), 0) as during:
            time.sleep(1)
            began = time.monotonic()
            job = ask(targets[0], "/v1/messages:delete", {"from_uid": "ann"}, timeout=60)["id"]
            lib.wait_until(
                lambda: ask(targets[0], "/v1/messages:count", {"from_uid": "ann"}, timeout=120)["message_count"] == 0,
                900,
                "no message is left",
                pause=0.2,
            )
            took = time.monotonic() - began
        show(
            report,
            f"users: deletion of {messages:,} messages",
            seconds=took,
            state=ask(targets[0], f"/v1/jobs/{job}", timeout=60)["state"],
        )
        for name, got in (("before it", [alone]), ("during it, 3 s each", during)):
            p99s = [part["latency_us"]["p99"] / 1000 for part in got]
            show(
                report,
                f"users: sends of others {name}",
                per_s=round(statistics.median(part["messages_per_s"] for part in got)),
                p99_ms=statistics.median(p99s),
                worst_p99_ms=max(p99s),
            )


def backlog(report, scale):
    costs = []
    for count in (round(100 * scale), round(1000 * scale)):
        with Nodes() as cluster:
            target = cluster.node(1)
            ask(
                target,
                "/v1/messages:batch",
                {
                    "messages": [
                        {"channel_type": 2, "channel_id": f"room-{n % 20}", "from_uid": f"u{n}", "payload": "hi"}
                        for n in range(count)
                    ]
                },
                timeout=60,
            )
            before = sum(cluster.cpu_s())
            jobs = [
                ask(target, "/v1/messages:delete", {"from_uid": f"u{n}", "erase": True}, timeout=60)["id"]
                for n in range(count)
            ]
            lib.wait_until(
                lambda: ask(target, f"/v1/jobs/{jobs[-1]}", timeout=60)["state"] == "done",
                1800,
                "the last job ends",
                pause=1,
            )
            costs.append(1000 * (sum(cluster.cpu_s()) - before) / count)
            ends = [ask(target, f"/v1/jobs/{job}", timeout=60)["ended_at"] for job in jobs[:: max(1, count // 20)]]
            show(
                report,
                f"backlog: {count:,} jobs",
                cpu_ms_per_job=costs[-1],
                times_the_first=costs[-1] / costs[0],
                in_order=None not in ends and ends == sorted(ends),
            )


def blocks(report, scale):
    count, numbers = round(10000 * scale), itertools.count()
    with Nodes(count=1) as cluster:
        node = cluster.node(1)

        def begin(erases):
            user = f"u{next(numbers)}"
            ask(node, "/v1/channels/2/room/messages", {"payload": "hi", "from_uid": user}, timeout=60)
            return ask(node, "/v1/messages:delete", {"from_uid": user, "block": True, "erase": erases}, timeout=60)[
                "id"
            ]

        def wait(job, erases=False):
            path = f"/v1/jobs/{job}" + "/certificate" * erases
            lib.wait_until(
                lambda: (
                    node.ask("GET", path, timeout=60).status == 200
                    if erases
                    else ask(node, path, timeout=60)["state"] == "done"
                ),
                900,
                "the job ends",
                pause=0.5,
            )

        def cost_ms(erases, accounts=10):
            wait(begin(True), True)  # so that no earlier work is left
            cluster.settle_tables()
            before = cluster.cpu_s()[0]
            for _ in range(accounts):
                wait(begin(erases), erases)
            return 1000 * (cluster.cpu_s()[0] - before) / accounts

        first_ms = {erases: cost_ms(erases) for erases in (False, True)}
        for done in range(0, count, 100):
            wait([begin(False) for _ in range(min(100, count - done))][-1])
        for erases, name in ((False, "deleting"), (True, "erasing")):
            ms = cost_ms(erases)
            show(
                report,
                f"blocks: {name} an account, {count:,} blocked",
                cpu_ms=ms,
                the_first=first_ms[erases],
                ratio=ms / first_ms[erases],
            )


def memory(report, scale):
    seconds = max(4, round(20 * scale))
    with Nodes() as cluster:
        for name, size, *flags in (
            ("single, 256 clients", 128, "single", "-c", 256),
            ("1 KiB, 256 clients", 1024, "single", "-c", 256, "-s", 1024),
            ("batches of 100", 128, "batch", "-c", 16, "-b", 100),
            ("batches of 100 x 1 KiB", 1024, "batch", "-c", 16, "-b", 100, "-s", 1024),
            ("pages of 100", 0, "page", "-c", 64, "--preload", 1000),
        ):
            before = cluster.written_kib()
            with beside(cluster.largest_mib, 0.1) as sizes:
                got = cluster.load(*flags, "-d", f"{seconds}s")
            payload = got["messages"] * size / 2**20
            written = (cluster.written_kib() - before) / 1024
            figures = {"per_byte_and_node": written / payload / 3} if size else {}
            show(report, f"memory: {name}", largest_mib=max(sizes), written_mib=written, **figures)


def fill_rooms(store, *chat):
    """Leaves the data of three stopped nodes in the folder, with their addresses."""
    with Nodes() as cluster:
        cluster.chat(*chat)
        for node in cluster.nodes:
            node.terminate()
        for node in cluster.nodes:
            lib.equal(node.wait_end(120), 0, f"the exit code of node {node.id}")
            shutil.move(node.data_dir, os.path.join(store, str(node.id)))
        with open(os.path.join(store, "cluster.json"), "w", encoding="utf8") as file:
            json.dump([node.settings["cluster"] for node in cluster.nodes], file)


class Restarted(Nodes):
    """Nodes that start with a copy of what fill_rooms has left, and with a preloaded library."""

    def __init__(self, store, library):
        super().__init__()
        self.wrapper = ("env", f"LD_PRELOAD={library}")
        with open(os.path.join(store, "cluster.json"), encoding="utf8") as file:
            for node, settings in zip(self.nodes, json.load(file)):
                shutil.copytree(os.path.join(store, str(node.id)), node.data_dir)
                lib.run(["sync", "-f", node.data_dir], 600)  # or the first syncs of the nodes would wait for the copy
                node.settings["cluster"] = settings
                node.write_config()

    def start(self, nodes=None, timeout=None):
        for node in self.nodes:
            node.start(self.wrapper)
        for node in self.nodes:
            node.wait_ready(300)
        self.wait_spread()


def beside_a_busy_room(cluster, seconds, crowd, busy):
    """Runs 64 clients, and one in a room whose rows are in memory. `crowd` and `busy` are their flags."""
    room = ("--prefix", "busy-", "--channels", 1, "-c", 1)
    cluster.chat(*room, "-b", 100, "-n", 1)
    with concurrent.futures.ThreadPoolExecutor(2) as pool:
        many, one = pool.map(
            lambda flags: cluster.chat(*flags, "-d", f"{seconds}s", "--warmup", "1s"),
            ((*crowd, "-c", 64), (*room, "--stored", 100, *busy)),
        )
    return {
        "per_s": many["requests_per_s"],
        "busy_p50_ms": one["latency_us"]["p50"] / 1000,
        "busy_mean_ms": one["latency_us"]["mean"] / 1000,
        "busy_p99_ms": one["latency_us"]["p99"] / 1000,
    }


def slow_reads(report, scale, kept=None):
    rooms, seconds = round(100000 * scale), max(2, round(8 * scale))
    chat = ("--uniform", "--channels", rooms)
    library = os.path.join(lib.BUILD, "tools", "slow-reads.so")
    lib.check(os.path.exists(library), f"no {library}: run 'make bench-limits ARGS=slow-reads'")
    with contextlib.nullcontext(kept) if kept else tempfile.TemporaryDirectory(prefix="lethe-store-") as folder:
        store = os.path.join(folder, f"rooms-{rooms}")
        if not os.path.exists(os.path.join(store, "cluster.json")):
            os.makedirs(store)
            fill_rooms(store, *chat, "-c", 4, "-b", 1000, "-n", 16 * rooms // 1000)
        for name, crowd, busy in (("sends", "append=100", "append=100"), ("pages", "page=100", "recent=100")):
            got = {}
            for reads, preloaded in (("fast", ""), ("slow", library)):
                with Restarted(store, preloaded) as cluster:
                    got[reads] = beside_a_busy_room(
                        cluster, seconds, (*chat, "--stored", 16 * rooms, "--mix", crowd), ("--mix", busy)
                    )
                show(report, f"slow-reads: {name}, {reads} reads", **got[reads])
            show(
                report,
                f"slow-reads: {name}, slow / fast",
                **{key: got["slow"][key] / fast for key, fast in got["fast"].items()},
            )


def restart(report, scale):
    """Both runs have the same number of sends, also on a machine that is too slow for the rate."""
    rooms, sends = round(100000 * scale), round(30000 * scale)
    chat = ("--uniform", "--channels", rooms)
    with Nodes() as cluster:

        def cost_us(stored):
            before = sum(cluster.cpu_s())
            cluster.chat(*chat, "--stored", stored, "-c", 64, "--rate", 3000, "-n", sends)
            return 1e6 * (sum(cluster.cpu_s()) - before) / sends

        def fill_all(stored):
            cluster.chat(*chat, "--stored", stored, "-c", 4, "-b", 1000, "-n", 4 * rooms // 1000)
            return stored + 4 * rooms

        stored = fill_all(0)
        for node in cluster.nodes:
            node.terminate()
        for node in cluster.nodes:
            lib.equal(node.wait_end(120), 0, f"the exit code of node {node.id}")
        cluster.start()
        first_us = cost_us(stored)
        stored = fill_all(stored + sends)
        cluster.wait_spread()
        cluster.settle_tables()
        settled_us = cost_us(stored)
        show(
            report,
            f"restart: {sends:,} sends to {rooms:,} channels",
            cpu_us=first_us,
            settled=settled_us,
            ratio=first_us / settled_us,
        )


def sync(report, scale):
    rounds, rooms = round(100 * scale), [{"channel_type": 2, "channel_id": f"room-{n}"} for n in range(200)]
    with Nodes() as cluster:
        node = cluster.nodes[0]
        for _ in range(20):
            ask(node, "/v1/messages:batch", {"messages": [{**room, "payload": "hi"} for room in rooms]}, 60)
        known = [
            {**room, "position": one["position"]}
            for room, one in zip(rooms, ask(node, "/v1/channels:sync", {"channels": rooms}, 60)["channels"])
        ]
        client = lib.Connection(node.port, 60)

        def pages():
            for room in rooms:
                client.ask("GET", f"/v1/channels/2/{room['channel_id']}/messages?after_seq=20", expect=200)

        def one_sync():
            lib.equal(client.ask("POST", "/v1/channels:sync", {"channels": known}, expect=200).json["channels"], [])

        def cpu_ms(step, times):
            before = sum(cluster.cpu_s())
            for _ in range(times):
                step()
            return 1000 * (sum(cluster.cpu_s()) - before) / times

        pages_ms, sync_ms = cpu_ms(pages, rounds), cpu_ms(one_sync, 20 * rounds)
        show(
            report, "sync: 200 unchanged channels", pages_cpu_ms=pages_ms, sync_cpu_ms=sync_ms, ratio=sync_ms / pages_ms
        )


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


def readers(report, scale):
    """Each run has one `head` event of every tail."""
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    costs, grown, rates, left = {False: [], True: []}, [], [], []
    with Nodes(count=1) as cluster:
        cluster.load("single", "-c", 64, "-d", "3s")
        for has_readers in (True, False, False, True) * max(1, round(2 * scale)):
            size = cluster.largest_mib()
            with idle_readers(cluster, cluster.node(1), 10000) if has_readers else contextlib.nullcontext():
                grown.append(cluster.largest_mib() - size)
                before = cluster.cpu_s()[0]
                sends = cluster.load("single", "-c", 64, "--rate", 5000, "-d", "15s", "--patience", "100ms")["messages"]
                costs[has_readers].append(1e6 * (cluster.cpu_s()[0] - before) / sends)
                rates.append(sends / 15)
                if has_readers:
                    left.append(cluster.metric(cluster.node(1), "http_readers"))
            time.sleep(2)
    show(
        report,
        "readers: 10,000 idle ones",
        per_s=round(statistics.mean(rates)),
        readers_at_the_end=min(left),
        cpu_us=statistics.mean(costs[True]),
        without=statistics.mean(costs[False]),
        ratio=sum(costs[True]) / sum(costs[False]),
        kib_per_reader=grown[0] * 1024 / 10000,
    )


def idle_syncs(report, cluster, count, seconds):
    """Each sync waits for ten channels."""

    def measure():
        def totals():
            return sum(cluster.cpu_s()), sum(cluster.metric(node, "reads_forwarded_total") for node in cluster.nodes)

        before = totals()
        time.sleep(seconds)
        return [after - earlier for after, earlier in zip(totals(), before)]

    rooms = [{"channel_type": 2, "channel_id": f"idle-{n}"} for n in range(1000)]
    known = [
        {**room, "position": one["position"]}
        for room, one in zip(rooms, ask(cluster.node(1), "/v1/channels:sync", {"channels": rooms}, 60)["channels"])
    ]
    without_s, _ = measure()
    with contextlib.ExitStack() as stack:

        def waiting():
            return sum(cluster.metric(node, "http_readers") for node in cluster.nodes)

        def add_some():
            """In steps, because a node refuses too many first reads at once."""
            missing = count - int(waiting())
            for _ in range(min(missing, 200)):
                n = next(numbers)
                stack.enter_context(
                    begin_request(
                        cluster.nodes[n % len(cluster.nodes)],
                        "/v1/channels:sync?wait=45s",
                        {"channels": known[n % 100 :: 100]},
                    )
                )
            return missing <= 0

        numbers = itertools.count()
        lib.wait_until(add_some, 33, "the syncs wait", 0.1)
        time.sleep(2)
        with_s, reads = measure()
        show(
            report,
            f"nine: {count:,} idle syncs",
            waiting_at_the_end=waiting(),
            reads_between_nodes=reads,
            cpu_s=with_s,
            without=without_s,
            ratio=with_s / without_s,
        )


def nine(report, scale):
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    costs = {}
    for count in (3, 9):
        with Nodes(count=count) as cluster:
            cluster.wait_spread()
            if count == 9:
                idle_syncs(report, cluster, round(10000 * scale), 10)
            for kind, mix in (("send", "append=100"), ("page", "recent=100")):
                before, requests = sum(cluster.cpu_s()), round(2500 * count * scale)
                cluster.chat(
                    "--channels",
                    200,
                    "--mix",
                    mix,
                    "--rate",
                    250 * count,
                    "-n",
                    requests,
                    "--stored",
                    requests if kind == "page" else 0,
                )
                costs[kind, count] = 1e6 * (sum(cluster.cpu_s()) - before) / requests
    for kind in ("send", "page"):
        show(
            report,
            f"nine: a {kind}, 250/s for each node",
            cpu_us=costs[kind, 9],
            three_nodes=costs[kind, 3],
            ratio=costs[kind, 9] / costs[kind, 3],
        )


@contextlib.contextmanager
def counting_feed(node):
    """Yields a list with the number of messages that a feed has sent."""
    count, mark = [0], b'{"event":"message"'

    def read():
        rest = b""
        with contextlib.suppress(*lib.NO_REPLY):
            while piece := reply.read1(1 << 20):
                count[0] += (rest + piece).count(mark)
                rest = (rest + piece)[1 - len(mark) :]

    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", node.port, timeout=60)) as connection:
        connection.request("GET", "/v1/changes")
        reply, thread = connection.getresponse(), threading.Thread(target=read)
        thread.start()
        try:
            yield count
        finally:
            connection.sock.shutdown(socket.SHUT_RDWR)
            thread.join()


def feed(report, scale):
    seconds = max(5, round(20 * scale))
    with Nodes() as cluster:

        def run(seed, *flags):
            return cluster.chat(*flags, "--seed", seed, "-d", f"{seconds}s")["messages"]

        for seed, name, *flags in ((10, "single sends", "-c", 64), (20, "batches of 100", "-c", 8, "-b", 100)):
            before = sum(cluster.cpu_s())
            alone = run(seed, *flags)
            between = sum(cluster.cpu_s())
            with counting_feed(cluster.node(1)) as count:
                sent = run(seed + 1, *flags)
                behind = sent - count[0]
                lag_s = lib.seconds_until(lambda: count[0] >= sent, 600, "the feed has all messages", pause=0.01)
            show(
                report,
                f"feed: {name}",
                per_s=round(sent / seconds),
                behind_at_the_end=behind,
                lag_s=lag_s,
                cpu_us=1e6 * (sum(cluster.cpu_s()) - between) / sent,
                without=1e6 * (between - before) / alone,
            )


def stalled(report, _scale):
    with Nodes(count=1) as cluster, contextlib.ExitStack() as stack:
        node = cluster.node(1)
        cluster.load("batch", "-c", 4, "-b", 100, "-s", 1024, "--channels", 1, "--prefix", "large-", "-n", 200)
        size = cluster.largest_mib()
        for target in ("/v1/channels/2/large-0/messages:tail?after_seq=0", "/v1/changes?from=start") * 100:
            stack.enter_context(begin_request(node, target))
        time.sleep(10)
        figures = {
            "buffered_kib_each": cluster.metric(node, "http_inflight_bytes") / 1024 / 200,
            "kib_each": (cluster.largest_mib() - size) * 1024 / 200,
            "snapshots": cluster.metric(node, "rocksdb_snapshots"),
        }
        waited = lib.seconds_until(
            lambda: cluster.metric(node, "http_inflight_bytes") < 16384, 600, "they are disconnected", pause=0.5
        )
        show(report, "stalled: 200 readers of 20 MB", **figures, freed_after_s=10 + waited)


def write_channels(node, kind, count, **more):
    """Stores one message in each of many channels. Returns their timestamps by channel."""
    times = {}
    for first in range(0, count, 1000):
        names = [f"c{number}" for number in range(first, min(first + 1000, count))]
        body = {
            "messages": [
                {
                    "channel_type": kind,
                    "channel_id": name,
                    "from_uid": "u" + name,
                    "client_msg_no": "1",
                    "payload": "hi",
                    **more,
                }
                for name in names
            ]
        }

        def stored(body=body):
            reply = ask(node, "/v1/messages:batch", body, timeout=60)
            return reply["failed_count"] == 0 and reply["results"]

        times.update((name, one["timestamp"]) for name, one in zip(names, lib.retry(stored, 600, "a batch is stored")))
    return times


def lateness(node, kind, times, age_s, reason):
    """Waits until the messages are gone. Returns by how many seconds their deletes were late, by the delete log."""
    time.sleep(max(0, max(times.values()) / 1000 + age_s - time.time()))
    lib.wait_until(
        lambda: ask(node, "/v1/messages:count", {"channel_type": kind}, timeout=60)["message_count"] == 0,
        900,
        "the messages are gone",
        pause=5,
        ignore=lib.Failure,
    )
    deleted, cursor = [], ""
    while cursor is not None:
        page = ask(node, f"/v1/deletes?include_automatic=true&reason={reason}&limit=1000{cursor}", timeout=60)
        deleted += [one for one in page["deletes"] if one["channel_type"] == kind and one["deleted_count"]]
        cursor = page["next_cursor"] and "&cursor=" + page["next_cursor"]
    lib.equal(len(deleted), len(times), "deletes")
    first = min(times.values())  # for a record that has lost the name of its channel
    return [(one["deleted_at"] - times.get(one["channel_id"], first)) / 1000 - age_s for one in deleted]


def expiry(report, scale):
    count, age_s = round(100000 * scale), 30
    with Nodes() as cluster:
        cluster.wait_spread()
        node = cluster.node(1)

        def rule(kind, **limits):
            ask(node, f"/v1/retention/type-{kind}", {"channel_type": kind, **limits}, timeout=60, method="PUT")

        def run(name, kind, channels, seconds, reason, **more):
            before = sum(cluster.cpu_s())
            times = write_channels(node, kind, channels, **more)
            late = lateness(node, kind, times, seconds, reason)
            show(
                report,
                f"expiry: {name}",
                due_within_s=(max(times.values()) - min(times.values())) / 1000,
                p50_late_s=statistics.median(late),
                most_late_s=max(late),
                cpu_s=sum(cluster.cpu_s()) - before,
            )

        def idle_cpu(name):
            time.sleep(10)
            before, seconds = sum(cluster.cpu_s()), max(20, 60 * scale)
            time.sleep(seconds)
            show(report, f"expiry: {name}", cpu_ms_per_s=(sum(cluster.cpu_s()) - before) * 1000 / seconds)

        rule(10, max_age="130s")  # long enough for the whole grace of two seconds
        run("idle cluster, max_age", 10, 20, 130, "max_age")
        run("idle cluster, ttl", 11, 20, 3, "ttl", ttl="3s")
        write_channels(node, 12, count)
        idle_cpu(f"{count:,} channels, no rule")
        rule(12, max_age="30d", max_idle="30d", max_messages=1000)
        idle_cpu(f"{count:,} channels, a rule, nothing due")
        rule(13, max_age=f"{age_s}s")
        run(f"{count:,} channels, max_age", 13, count, age_s, "max_age")
        run(f"{count:,} channels, ttl", 14, count, age_s, "ttl", ttl=f"{age_s}s")
        rule(15, max_idle=f"{age_s}s")
        run(f"{count:,} channels, max_idle", 15, count, age_s, "max_idle")


def holds(report, scale):
    count = round(100000 * scale)
    with Nodes(count=1) as plain, Nodes(count=1) as held:
        node = held.node(1)
        ask(node, "/v1/admin/holds/case", {"channel_type": 12, "reason": "lawsuit"}, timeout=60, method="PUT")
        ask(node, "/v1/retention/short", {"channel_type": 12, "max_age": "1s"}, timeout=60, method="PUT")
        write_channels(plain.node(1), 12, count)
        write_channels(node, 12, count, ttl="1s")

        # A node that has just started may purge once, after a minute. That is not a lasting cost of the hold.
        time.sleep(max(15, 75 * scale))
        before, seconds = [plain.cpu_s()[0], held.cpu_s()[0]], max(20, 60 * scale)
        time.sleep(seconds)
        plain_s, held_s = plain.cpu_s()[0] - before[0], held.cpu_s()[0] - before[1]
        show(
            report,
            f"holds: idle with {count:,} channels",
            plain_cpu_ms_per_s=1000 * plain_s / seconds,
            held_and_expired_cpu_ms_per_s=1000 * held_s / seconds,
            times=held_s / plain_s,
            alarms=len(ask(node, "/v1/alarms")["alarms"]),
        )

        before_s = held.cpu_s()[0]
        ask(node, "/v1/admin/holds/case?reason=settled&dry_run=true", timeout=60, method="DELETE")
        show(report, "holds: a dry run of the lift", cpu_s=held.cpu_s()[0] - before_s)

        others = write_channels(node, 13, 200, ttl="2s")
        began = time.monotonic()
        ask(node, "/v1/admin/holds/case?reason=settled", timeout=60, method="DELETE")
        late = lateness(node, 13, others, 2, "ttl")
        lib.wait_until(
            lambda: ask(node, "/v1/messages:count", {"channel_type": 12}, timeout=120)["message_count"] == 0,
            600,
            "expiry catches up",
            pause=2,
        )
        show(report, "holds: after the hold", caught_up_s=time.monotonic() - began, others_most_late_s=max(late))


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


def backup(report, scale):
    with (
        Nodes(count=1) as cluster,
        tempfile.TemporaryDirectory(prefix="bench-backup-", dir=cluster.directory) as folder,
    ):
        stored, full, differential = 0, f"{folder}/full", f"{folder}/differential"
        for count in (round(1e6 * scale), round(4e6 * scale)):
            batches = (count - stored) // 1000
            cluster.chat("-c", 8, "-b", 1000, "-n", batches, "--stored", stored)
            stored += 1000 * batches
            cluster.flush()
            cluster.settle_tables()
            before = cluster.largest_mib()
            with beside(cluster.largest_mib, 0.1) as sizes:
                full_s, full_mib = write_backup(cluster, full, "--manifest", f"{folder}/manifest")
            show(
                report,
                f"backup: {count:,}, full",
                cpu_s=full_s,
                mib=full_mib,
                times_the_tables=full_mib * 2**20 / cluster.disk_bytes()[0],
                node_grows_mib=max(sizes) - before,
            )
            change_chat(cluster, stored, count // 100)
            stored += count // 10000 * 100
            cpu_s, mib = write_backup(cluster, differential, "--base", f"{folder}/manifest")
            show(
                report,
                f"backup: {count:,}, differential",
                cpu_s=cpu_s,
                mib=mib,
                cpu_percent=100 * cpu_s / full_s,
                size_percent=100 * mib / full_mib,
            )
            cpu_s, largest_mib = usage_of(
                lib.LETHED, "restore", "--from", full, differential, "--data-dir", f"{folder}/new", "--yes"
            )
            show(report, f"backup: {count:,}, restore", cpu_s=cpu_s, largest_mib=largest_mib)
            shutil.rmtree(f"{folder}/new")
        p99_ms = {False: [], True: []}
        for turn, is_beside in enumerate((False, True) * 3):
            with beside(lambda: write_backup(cluster, full), 0.1) if is_beside else contextlib.nullcontext():
                got = cluster.chat("-r", 2000, "-n", 20000, "--stored", stored + 20000 * turn)
            p99_ms[is_beside].append(latency(got)["p99_ms"])
        alone_ms, beside_ms = map(statistics.median, p99_ms.values())
        show(report, "backup: p99 of 2,000 sends/s", alone_ms=alone_ms, beside_ms=beside_ms, times=beside_ms / alone_ms)


def idle_backup(report, scale):
    count = round(1e6 * scale)
    with Nodes(count=1) as cluster, tempfile.TemporaryDirectory(prefix="bench-backup-") as folder:
        write_channels(cluster.node(1), 2, count)
        cluster.flush()
        cluster.settle_tables()
        full_s, full_mib = write_backup(cluster, f"{folder}/full", "--manifest", f"{folder}/manifest")
        cpu_s, mib = write_backup(cluster, f"{folder}/differential", "--base", f"{folder}/manifest")
        show(
            report,
            f"backup: {count:,} idle channels",
            full_cpu_s=full_s,
            full_mib=full_mib,
            differential_cpu_s=cpu_s,
            differential_mib=mib,
        )


PARTS = {
    "overload": overload,
    "greedy": greedy,
    "failover": failover,
    "idle": idle,
    "start": start,
    "deletes": deletes,
    "erasure": erasure,
    "users": users,
    "backlog": backlog,
    "blocks": blocks,
    "memory": memory,
    "slow-reads": slow_reads,
    "restart": restart,
    "sync": sync,
    "readers": readers,
    "nine": nine,
    "feed": feed,
    "stalled": stalled,
    "expiry": expiry,
    "holds": holds,
    "backup": backup,
    "idle-backup": idle_backup,
}


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("parts", nargs="*", choices=[*PARTS, []], help="default: all")
    parser.add_argument("--scale", type=float, default=1, help="this part of the work")
    parser.add_argument("--quick", action="store_const", dest="scale", const=0.1, help="a tenth of the work")
    parser.add_argument("--json", help="write all results to this file")
    parser.add_argument("--store", help="slow-reads: keep the filled store in this folder, and use it again")
    options = parser.parse_args()
    PARTS["slow-reads"] = functools.partial(slow_reads, kept=options.store)
    report = {"machine": machine()}
    print(report["machine"], flush=True)
    for part in options.parts or PARTS:
        PARTS[part](report, options.scale)
    if options.json:
        with open(options.json, "w", encoding="utf8") as file:
            json.dump(report, file, indent=1)
    return 0


if __name__ == "__main__":
    sys.exit(main())
