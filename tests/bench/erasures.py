# SPDX-License-Identifier: Apache-2.0
"""The part of bench-compare that erases messages and users beside steady sends, and counts what that costs."""
import base64
import concurrent.futures
import functools
import json
import os
import random
import shutil
import tempfile
import time

from tests import lib

from . import chat
from .nodes import Nodes, bytes_in, cost_of, latency, machine

RATE, PERIOD_S = 1000, 5  # sends in a second; time between two erasures
ROOMS, ROOMS_OF_USER = 200000, 5
VICTIMS = 200  # messages, and users, that a store has for being erased
TEXT_BYTES, LONG_TEXT_BYTES, BATCH = 1500, 6000, 1000  # of the messages that fill the first store, and the larger ones
GB = 10**9


@functools.cache
def long_sentences(text_bytes):
    """Texts that do not compress, so that few messages make a large store."""
    file, draw = tempfile.NamedTemporaryFile(prefix="lethe-long-sentences-"), random.Random(1)
    for _ in range(10000):
        file.write(base64.b64encode(draw.randbytes(text_bytes * 3 // 4)) + b"\n")
    file.flush()
    return file


def rooms_of(victim):
    return [f"room-{room}" for room in random.Random(victim).sample(range(ROOMS), ROOMS_OF_USER)]


def usage(pids):
    """The bytes that these processes and their children have passed to write(), and their CPU time."""
    cost = cost_of(pids)
    return {"mb": cost["passed_bytes"] / 1e6, "cpu_s": cost["cpu_s"]}


def used_since(before, pids):
    return {key: value - before[key] for key, value in usage(pids).items()}


def copy_store(source, target):
    """Tables never change, so the copy shares them."""
    shutil.copytree(source, target, copy_function=lambda a, b: (os.link if a.endswith(".sst") else shutil.copy)(a, b))


def count_stored(saved):
    with open(f"{saved}/stored", encoding="ascii") as file:
        return int(file.read())


class Store(Nodes):
    """One node, which begins with a copy of a saved store if there is one."""

    def __init__(self, saved=None):
        super().__init__(f"--storage-memory-bytes={chat.MEMORY}", count=1)
        self.only, self.stored, self.victims = self.node(1), 0, iter(range(VICTIMS))
        if saved is not None:
            copy_store(f"{saved}/data", self.only.data_dir)
            self.stored = count_stored(saved)

    def save(self, folder):
        self.flush()
        self.settle_tables()
        self.only.stop(120)
        copy_store(self.only.data_dir, f"{folder}/data")
        with open(f"{folder}/stored", "w", encoding="ascii") as file:
            file.write(str(self.stored))

    def table_bytes(self):
        return bytes_in(self.only.data_dir, ".sst")

    def store_victims(self):
        """They are the oldest messages, so they sink to the last level."""
        items = [
            {"channel_type": 2, "channel_id": room, "from_uid": f"user-{victim}-erased", "payload": "erase me"}
            for victim in range(VICTIMS)
            for room in rooms_of(victim)
        ]
        self.only.ask("POST", "/v1/messages:batch", {"messages": items}, expect=200)

    def fill(self, size, text_bytes=TEXT_BYTES):
        """Adds at least so many bytes of payloads."""
        requests = max(4, round(size / text_bytes / BATCH))
        self.load(
            "chat",
            "--sentences",
            long_sentences(text_bytes).name,
            "--prefix",
            "room-",
            "--timeout",
            "120s",
            "-c",
            4,
            "-b",
            BATCH,
            "-n",
            requests,
            "--stored",
            self.stored,
        )
        self.stored += requests * BATCH

    def wait_certificate(self, path):
        lib.wait_until(
            lambda: self.only.ask("GET", f"{path}/certificate?wait=5s").status == 200, 1800, f"{path} is purged"
        )

    def erase_message(self):
        path = f"/v1/channels/2/{rooms_of(next(self.victims))[0]}/messages/1?erase=true"
        self.wait_certificate("/v1/deletes/" + self.only.ask("DELETE", path, expect=200).json["delete_id"])

    def delete_user(self, name, **more):
        return self.only.insist("POST", "/v1/messages:delete", {"from_uid": name, **more}, expect=202).headers[
            "location"
        ]

    def erase_user(self):
        self.wait_certificate(self.delete_user(f"user-{next(self.victims)}-erased", erase=True))

    def block_users(self, count):
        for first in range(0, count, 100):
            jobs = [
                self.delete_user(f"blocked-{number}", block=True) for number in range(first, min(first + 100, count))
            ]
            lib.wait_job(self.only, jobs[-1], 900)

    def send(self, periods, erase=None):
        """Sends for some periods, with an erasure at the start of each. Returns the cost, and the latency of the
        sends."""
        before, began, waits = usage(self.pids()), time.monotonic(), []
        with concurrent.futures.ThreadPoolExecutor(1) as pool:
            sends = pool.submit(self.chat, "-r", RATE, "-n", RATE * PERIOD_S * periods, "--stored", self.stored)
            for period in range(periods if erase else 0):
                time.sleep(max(0, began + 1 + period * PERIOD_S - time.monotonic()))
                asked = time.monotonic()
                erase()
                waits.append(time.monotonic() - asked)
        self.stored += RATE * PERIOD_S * periods
        self.settle_tables()
        figures = {key: value / periods for key, value in used_since(before, self.pids()).items()}
        return {**figures, **latency(sends.result()), "seconds": sum(waits) / periods, "load": os.getloadavg()[0]}

    def bulk_load(self, size):
        before = usage(self.pids())
        self.fill(size)
        self.settle_tables()
        return used_since(before, self.pids())


def grow(folder, gigabytes, smaller):
    """Returns the folder of a saved store of this size. If it is missing, makes it from a smaller one, or from none."""
    saved = os.path.join(folder, f"{gigabytes:g}GB")
    if not os.path.exists(saved):
        with Store(smaller) as store:
            if smaller is None:
                store.store_victims()
            while (missing := gigabytes * GB - store.table_bytes()) > 0.05 * gigabytes * GB:
                # rows are larger than payloads
                store.fill(missing / 1.03, TEXT_BYTES if smaller is None else LONG_TEXT_BYTES)
                store.settle_tables()
            store.save(saved)
    return saved


def with_blocks(saved, count):
    """Returns the folder of the same store with so many blocked users."""
    blocked = f"{saved}-{count}-blocked"
    if not os.path.exists(blocked):
        with Store(saved) as store:
            store.block_users(count)
            store.save(blocked)
    return blocked


def erase_beside_sends(store, erasures):
    """Returns the figures of each kind of period. `first` are the first erasures after the start."""
    run = {"gb": store.table_bytes() / GB}
    store.chat("-b", BATCH, "-c", 4, "-n", 100, "--stored", store.stored)  # fills the caches
    store.stored += 100 * BATCH
    store.flush()
    store.settle_tables()
    for name, periods, erase in (
        ("none", erasures, None),
        ("first", 2, store.erase_user),
        ("message", erasures, store.erase_message),
        ("user", erasures, store.erase_user),
    ):
        run[name] = store.send(periods, erase)
        print(f"{time.strftime('%X')} {run['gb']:.1f} GB, {name}: {json.dumps(run[name])}", flush=True)
    return run


def compare_bulk_loads(saved, size):
    """The cost of the same bulk load in a store in which erasures have just ended, and in one without any."""
    costs = {}
    for name in ("erased", "untouched"):
        with Store(saved) as store:
            store.send(3, store.erase_user if name == "erased" else None)
            costs[name] = store.bulk_load(size)
            print(f"{time.strftime('%X')} bulk load, {name}: {json.dumps(costs[name])}", flush=True)
    return {"gb": size / GB, **costs}


def files_with(folder, text):
    """Which kinds of PostgreSQL's files have the text."""
    return [
        kind
        for kind, name in (("tables", "base"), ("log", "pg_wal"))
        if lib.run(["sh", "-c", 'grep -rlaF -- "$0" "$1" || test $? = 1', text, f"{folder}/{name}"], 1800)[1]
    ]


def erase_in_postgresql(messages):
    """Deletes a message, and runs what should remove its bytes. Returns the cost of each step, and where they still
    are."""
    with chat.Postgresql() as server:
        server.start(1, long_sentences(TEXT_BYTES))
        secret = base64.b32encode(os.urandom(40)).decode()
        server.run("send", 4, messages // BATCH, 0, BATCH)
        server.sql(
            "INSERT INTO messages (room, seq, from_uid, client_msg_no, payload) VALUES ('secret', 1, 'ann', '1',"
            f" '{secret}')"
        )
        server.sql("VACUUM")
        server.flush()
        server.settle()
        result = {"gb": server.disk_bytes()[0] / GB, "steps": []}
        server.sql("DELETE FROM messages WHERE room = 'secret'")
        for statement in ("VACUUM messages", "VACUUM FULL messages"):
            before = usage(server.pids)
            server.sql(statement)
            server.flush()
            server.settle()
            step = {
                "statement": statement,
                **used_since(before, server.pids),
                "left_in": files_with(f"{server.folder}/0", secret),
            }
            print(f"{time.strftime('%X')} postgresql: {json.dumps(step)}", flush=True)
            result["steps"].append(step)
        return result


def measure(names, sizes, blocked, erasures, folder):
    """Returns the report. sizes: in GB. folder: for the filled stores, which are used again if they are there."""
    report, stores = {"machine": machine(), "erasures": erasures, "runs": []}, []
    for gigabytes in sizes:
        stores.append(grow(folder, gigabytes, stores[-1] if stores else None))
    runs = [(saved, 0) for saved in stores]
    if blocked > 0:
        runs.append((with_blocks(stores[0], blocked), blocked))
    for saved, count in runs:
        with Store(saved) as store:
            report["runs"].append({"blocked": count, **erase_beside_sends(store, erasures)})
    report["bulk"] = compare_bulk_loads(stores[0], sizes[0] * GB / 2)
    if "postgresql" in names:
        report["postgresql"] = erase_in_postgresql(count_stored(stores[0]))
    return report


def table(runs):
    def extra(run, kind, key):
        """An ordinary compaction can fall into a phase without erasures, so the cheapest such phase is subtracted."""
        return run[kind][key] - min(each["none"][key] for each in runs)

    def p99(run, kind):
        return f"{run[kind]['p99_ms']:.0f} ({run[kind]['p99_ms'] / run['none']['p99_ms']:.1f} x)"

    rows = {
        "MB written to erase a message": lambda run: f"{extra(run, 'message', 'mb'):.0f}",
        "MB written to erase a user": lambda run: f"{extra(run, 'user', 'mb'):.0f}",
        "MB written for the first two erasures after the start, together": lambda run: (
            f"{2 * extra(run, 'first', 'mb'):,.0f}"
        ),
        "seconds until the certificate: of a message; of a user": lambda run: (
            f"{run['message']['seconds']:.1f}; {run['user']['seconds']:.1f}"
        ),
        "p99 of sends without erasures, ms": lambda run: f"{run['none']['p99_ms']:.0f}",
        "while messages are erased": lambda run: p99(run, "message"),
        "while users are erased": lambda run: p99(run, "user"),
        "load average of the machine in these three phases": lambda run: "; ".join(
            f"{run[kind]['load']:.1f}" for kind in ("none", "message", "user")
        ),
    }
    titles = [f"{run['gb']:.1f} GB" + f", {run['blocked']:,} blocked users" * (run["blocked"] > 0) for run in runs]
    return [
        "| one node | " + " | ".join(titles) + " |",
        "|---" + "|--:" * len(runs) + "|",
        *(f"| {title} | " + " | ".join(map(cell, runs)) + " |" for title, cell in rows.items()),
    ]


def page_lines(report):
    lines = [
        "## Erasures beside sends",
        "",
        (
            f"A node gets {RATE:,} sends of the chat in each second. Every {PERIOD_S} seconds, an old message or a user"
            f" who wrote in {ROOMS_OF_USER} rooms"
        ),
        (
            "is erased, and the benchmark waits for the certificate. The store was filled with large payloads that do"
            " not compress."
        ),
        (
            "The bytes are those passed to `write`, less those of the cheapest phase without erasures, as averages of"
            f" {report['erasures']} erasures."
        ),
        "They include the compactions of these sends, which would otherwise come later.",
        "",
        f"Machine: {report['machine']}. Command: `{report['command']}`. Versions: {report['versions']}."
        + ("" if report["is_quiet"] else " Other programs ran on the machine, so times vary much more than bytes."),
        "",
        *table(report["runs"]),
        "",
    ]
    if "bulk" in report:
        erased, untouched = report["bulk"]["erased"], report["bulk"]["untouched"]
        lines += [
            (
                f"Just after erasures, a bulk load of {report['bulk']['gb']:g} GB wrote"
                f" {erased['mb'] / untouched['mb']:.2f} times the bytes, and took"
                f" {erased['cpu_s'] / untouched['cpu_s']:.2f} times the CPU time,"
            ),
            "of the same load in a copy of the store without erasures.",
            "",
        ]
    if "postgresql" in report:
        lines += [
            (
                f"PostgreSQL has the messages of the first store in {report['postgresql']['gb']:.1f} GB, and no other"
                " load. One message is deleted."
            ),
            "Then each statement runs, with a checkpoint after it, and the files are searched for the text.",
            "",
            "| statement | MB written | the text is still in |",
            "|---|--:|---|",
        ]
        lines += [
            f"| `{step['statement']}` | {step['mb']:,.1f} |"
            f" {' and '.join('the ' + kind for kind in step['left_in']) or 'no file'} |"
            for step in report["postgresql"]["steps"]
        ]
        lines += ["", "`VACUUM FULL` locks the table against reads and writes while it runs.", ""]
    return lines
