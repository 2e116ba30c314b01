# SPDX-License-Identifier: Apache-2.0
"""bench-restore: restores nine nodes in three zones in nine parts, as docs/guides/restore.md says.

    python3 -m tests.bench.restore [--gb N]

One node stores random messages, is backed up, and is removed. The nine nodes are restored from the backups, with the
1,024 open files of an ordinary shell. All messages are compared with those of the source, and then a zone is killed.
The figures are bytes and slots, so the machine may be busy. TMPDIR needs room for five times the messages.

Fails if a message differs or a target is missed. The target for the disk applies from 3 GB on: below that, the files
that every node has count too much. A node's share is a third of all messages.
"""
import argparse
import collections
import concurrent.futures
import contextlib
import hashlib
import os
import random
import resource
import sys
import tempfile
import threading

from tests import lib
from tests.lib.history import slot_of
from tests.lib.rescue import whole_channel

from .nodes import Nodes, bytes_in
from .report import print_setup, print_table, step

ZONES = "aaabbbccc"
SLOTS, REPLICAS = 64, 3
CHANNELS_OF_SLOT = 4
MESSAGE_BYTES = 256 << 10
HOURS = 6 * 3600  # the limit of a step that reads or writes all data
FULL_GB = 3
TARGETS = {  # figure: title, format, highest value
    "stored": ("most bytes on the disk of one node, relative to its share", "{:.2f} x", 1.5),
    "sent": ("most bytes that one node sends, relative to all messages", "{:.2f} x", 0.4),
    "stopped": ("slots that stop when a zone is then killed", "{}", 0),
}


def channels_by_slot():
    found = collections.defaultdict(list)
    for number in range(100 * SLOTS):
        found[slot_of(f"room-{number}", SLOTS)].append(f"room-{number}")
    return [found[slot][:CHANNELS_OF_SLOT] for slot in range(SLOTS)]


CHANNELS = [name for names in zip(*channels_by_slot()) for name in names]  # each slot in turn


def in_parallel(work, items, threads=4):
    with concurrent.futures.ThreadPoolExecutor(threads) as pool:
        return list(pool.map(work, items))


def send(node, numbers):
    def send_one(number):
        path = f"/v1/channels/2/{CHANNELS[number % len(CHANNELS)]}/messages"
        headers = {"Content-Type": "application/octet-stream", "Idempotency-Key": str(number)}
        payload = random.Random(number).randbytes(MESSAGE_BYTES)

        def is_stored():
            status, _, body = node.get(path, method="POST", body=payload, headers=headers)
            lib.check(status < 300 or status in (429, 503, 504), f"a send has failed: {status} {body}")
            return status < 300

        lib.wait_until(is_stored, 600, "a message is stored", pause=0.2, ignore=lib.NO_REPLY)

    in_parallel(send_one, numbers, 8)


def fingerprints(node):
    """Returns {(channel, seq): (message id, hash of the payload)} of all messages."""

    def of_channel(name):
        messages, _ = whole_channel(node, (2, name))
        return {(name, seq): (id_, hashlib.sha1(text.encode()).digest()) for seq, (id_, text) in messages.items()}

    return {key: value for found in in_parallel(of_channel, CHANNELS, 2) for key, value in found.items()}


def make_backups(folder, count):
    """The differential backup has the last hundredth of the messages, and a delete. Returns the fingerprints."""
    with Nodes(count=1) as source:
        node = source.node(1)

        def back_up():
            script = os.path.join(lib.ROOT, "scripts", "ops", "backup")
            path = f"{lib.BIN}:{os.environ['PATH']}"
            lib.run([script, "save", "--server", node.address], HOURS, PATH=path, BACKUP_PLACE=folder)

        step(f"storing {count:,} messages")
        send(node, range(count * 99 // 100))
        step("backing up")
        back_up()
        send(node, range(count * 99 // 100, count))
        node.insist("DELETE", f"/v1/channels/2/{CHANNELS[0]}/messages/1", expect=200)
        back_up()
        step("reading the source")
        found = fingerprints(node)
    lib.equal(len(found), count - 1, "messages of the source")
    return found


@contextlib.contextmanager
def largest_sizes(nodes):
    """Yields {node id: the most bytes that its data directory has had during the block}."""
    sizes, has_ended = collections.Counter(), threading.Event()

    def watch():
        while not has_ended.wait(0.5):
            for node in nodes:
                sizes[node.id] = max(sizes[node.id], bytes_in(node.data_dir))

    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        watching = pool.submit(watch)
        try:
            yield sizes
        finally:
            has_ended.set()
        watching.result()


def restore(cluster, backups):
    def restore_part(node):
        part = f"{node.id}/{len(cluster.nodes)}"
        lib.run([lib.LETHED, "restore", "--from", backups, "--part", part, "--data-dir", node.data_dir, "--yes"], HOURS)

    step("restoring")
    in_parallel(restore_part, cluster.nodes, len(cluster.nodes))
    step("starting the nodes")
    for node, zone in zip(cluster.nodes, ZONES):
        node.arguments.append(f"--node-zone={zone}")
        node.start()
    lib.run([lib.LETHECTL, "health", f"--wait={HOURS}s", "--server", cluster.servers()], 2 * HOURS)


def slots_that_stop(cluster):
    """Kills the zone that has the majority of the most slots, and counts the slots that then take no message."""
    majorities = collections.Counter()
    for slot in cluster.node(1).insist("GET", "/v1/slots", expect=200).json["slots"]:
        lib.equal(len(slot["replicas"]), REPLICAS, "replicas of a slot")
        zones = [ZONES[replica["node"] - 1] for replica in slot["replicas"]]
        majorities.update({zone for zone in zones if 2 * zones.count(zone) > REPLICAS})
    killed = max(ZONES, key=lambda zone: majorities[zone])
    step(f"killing zone {killed}")
    for node, zone in zip(cluster.nodes, ZONES):
        if zone == killed:
            node.kill()

    def has_stopped(name):
        try:
            cluster.awake()[0].insist("POST", f"/v1/channels/2/{name}/messages", {"payload": "again"}, expect=201)
        except lib.Failure:
            return True
        return False

    return sum(in_parallel(has_stopped, CHANNELS[:SLOTS], SLOTS))


def measure(gigabytes):
    count = round(gigabytes * 1e9 / MESSAGE_BYTES)
    with tempfile.TemporaryDirectory(prefix="bench-restore-") as backups, contextlib.ExitStack() as stack:
        source = make_backups(backups, count)
        cluster = Nodes(count=len(ZONES))
        stack.push(cluster)  # without starting it
        with largest_sizes(cluster.nodes) as sizes:
            restore(cluster, backups)
        sent = [cluster.metric(node, "peer_sent_bytes_total") for node in cluster.nodes]
        step("comparing")
        different = source.items() ^ fingerprints(cluster.node(1)).items()
        lib.check(not different, f"messages differ from the source: {sorted({key for key, _ in different})[:10]}")
        data = count * MESSAGE_BYTES
        return {
            "gb": gigabytes,
            "compared": len(source),
            "stored": max(sizes.values()) / (data * REPLICAS / len(ZONES)),
            "sent": max(sent) / data,
            "stopped": slots_that_stop(cluster),
        }


def is_missed(run, figure):
    return run[figure] > TARGETS[figure][2] and (figure != "stored" or run["gb"] >= FULL_GB)


def print_run(run):
    rows = [
        [title, form.format(run[figure]) + " (**missed**)" * is_missed(run, figure), form.format(target)]
        for figure, (title, form, target) in TARGETS.items()
    ]
    rows.append(["messages compared with the source, all equal", f"{run['compared']:,}", ""])
    print_table(["messages", f"{run['gb']:g} GB", "at most"], rows)


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--gb", type=float, default=FULL_GB, help="size of the messages (default: 3)")
    options = parser.parse_args()
    resource.setrlimit(resource.RLIMIT_NOFILE, (1024, resource.getrlimit(resource.RLIMIT_NOFILE)[1]))

    print_setup()
    run = measure(options.gb)
    print_run(run)
    return int(any(is_missed(run, figure) for figure in TARGETS))


if __name__ == "__main__":
    sys.exit(main())
