# SPDX-License-Identifier: Apache-2.0
"""The part of bench-compare that plays the same chat on Lethe and on PostgreSQL, and counts what it costs them."""
import contextlib
import glob
import json
import os
import pwd
import shutil
import signal
import statistics
import subprocess
import tempfile
import time

from tests import lib

from .nodes import Nodes, add_cost, bytes_in, latency, machine, sentences, wait_quiet

FILES = os.path.join(os.path.dirname(os.path.abspath(__file__)), "postgresql")
MEMORY = "1GiB"  # as in postgresql.conf
BATCH, STEP, CLIENTS, MEASURED = 1000, 1000000, 32, 10000
WARM_UP = {"send": 0.5, "recent": 2, "page": 2, "delete": 0.5}  # requests before the measured ones, relative to these
KINDS = {
    "send": "single send",
    "recent": "page of a room's newest messages",
    "page": "page of old history",
    "delete": "delete of one message",
}


def postgresql_folder():
    """Debian keeps the programs of the server out of the PATH. None if it is not installed."""
    found = glob.glob("/usr/lib/postgresql/*/bin/postgres")
    return os.path.dirname(max(found, key=lambda path: float(path.split("/")[4]))) if found else None


class Lethe(contextlib.ExitStack):
    name = "lethe"

    def start(self, count):
        self.nodes = self.enter_context(Nodes(f"--storage-memory-bytes={MEMORY}", count=count))
        self.pids = self.nodes.pids()

    def run(self, kind, clients, requests, stored, batch=1):
        mix = "append" if kind == "send" else kind
        got = self.nodes.chat("--mix", f"{mix}=100", "-c", clients, "-n", requests, "-b", batch, "--stored", stored)
        lib.equal(got["requests"], requests, f"successful requests of {kind}")
        return {"seconds": got["seconds"], **latency(got)}

    def settle(self):
        self.nodes.settle_tables()

    def end_fill(self):
        self.nodes.flush()  # or a later request would cause the flush of the batches, and its compactions

    def end_size(self):
        pass

    def disk_bytes(self):
        return self.nodes.disk_bytes()


class Postgresql(contextlib.ExitStack):
    """A primary, and standbys of which one must have synced a commit: with two of them, that is a majority."""

    name = "postgresql"

    def start(self, count, texts=None):
        """texts: a file with the sentences of the messages; None: those of the chat."""
        self.folder = self.enter_context(tempfile.TemporaryDirectory(prefix="bench-postgresql-"))
        self.as_user, self.pids, self.port = [], [], lib.free_port(count)
        if os.getuid() == 0:  # the server refuses to run as root
            user = pwd.getpwuid(65534)  # the account without privileges
            os.chown(self.folder, user.pw_uid, user.pw_gid)
            self.as_user = [
                "setpriv",
                f"--reuid={user.pw_uid}",
                f"--regid={user.pw_gid}",
                "--clear-groups",
                "--pdeathsig=QUIT",
            ]
        self.tool("initdb", "-D", "0", "-U", "bench", "--auth=trust", "--locale=C", "--encoding=UTF8")
        shutil.copyfile(os.path.join(FILES, "postgresql.conf"), f"{self.folder}/0/postgresql.conf")
        self.serve(0)
        with open(os.path.join(FILES, "schema.sql"), encoding="ascii") as file:
            self.sql(file.read())
        for number in range(1, count):
            self.tool(
                "pg_basebackup",
                "-d",
                self.address(0),
                "-D",
                number,
                "--checkpoint=fast",
                "--write-recovery-conf",
                "--create-slot",
                f"--slot=standby{number}",
            )
            self.serve(number)
        if count > 1:
            self.sql(f"ALTER SYSTEM SET synchronous_standby_names = 'ANY {count // 2} (*)'")
            self.sql("SELECT pg_reload_conf()")
            lib.retry(
                lambda: self.sql("SELECT count(*) FROM pg_stat_replication WHERE sync_state = 'quorum'")
                == str(count - 1),
                120,
                "the standbys are synchronous",
            )
        # All runs share their connections, as a pool would: a new one costs PostgreSQL as much as hundreds of requests.
        words = [
            os.path.join(lib.BIN, "peer-bench"),
            self.name,
            str(self.port),
            f"sentences={(texts or sentences()).name}",
            f"statements={FILES}/statements.sql",
            "-",
        ]
        self.pool = self.enter_context(
            subprocess.Popen(words, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        )

    def words(self, program, *arguments):
        return [*self.as_user, os.path.join(postgresql_folder(), program), *map(str, arguments)]

    def tool(self, *words):
        return lib.run(self.words(*words), 1800, cwd=self.folder)[1].strip()

    def address(self, number):
        return f"host=127.0.0.1 port={self.port + number} user=bench dbname=postgres"

    def sql(self, text, number=0):
        return self.tool("psql", "-XAtq", "-d", self.address(number), "-c", text)

    def serve(self, number):
        words = self.words("postgres", "-D", number, "-p", self.port + number)
        process = self.enter_context(lib.background(words, f"{self.folder}/log{number}", self.folder))
        self.callback(process.send_signal, signal.SIGQUIT)  # without a last checkpoint
        self.pids.append(process.pid)
        lib.retry(lambda: self.sql("SELECT 1", number), 120, "PostgreSQL is ready")

    def run(self, kind, clients, requests, stored, batch=1):
        flags = {
            "op": "put" if kind == "send" else kind,
            "clients": clients,
            "count": requests,
            "batch": batch,
            "first": stored,
            "keys": 0 if kind == "send" else stored,
        }
        print(*(f"{key}={value}" for key, value in flags.items()), file=self.pool.stdin, flush=True)
        line = self.pool.stdout.readline()
        lib.check(line, "peer-bench has failed")
        got = json.loads(line)
        lib.equal(got["operations"], requests, f"successful requests of {kind}")
        return {key: got[key] for key in ("seconds", "p50_ms", "p99_ms")}

    def is_busy(self):
        return (
            self.sql(
                "SELECT EXISTS (SELECT FROM pg_stat_activity WHERE backend_type = 'autovacuum worker') OR EXISTS "
                "(SELECT FROM pg_stat_replication WHERE replay_lsn < pg_current_wal_flush_lsn())"
            )
            == "t"
        )

    def settle(self):
        wait_quiet(self.pids, self.is_busy)

    def flush(self):
        for number in range(len(self.pids)):
            self.sql("CHECKPOINT", number)

    def end_fill(self):
        pass  # after a checkpoint, each single request would log several whole pages

    def end_size(self):
        self.flush()

    def disk_bytes(self):
        tables = self.sql("SELECT pg_total_relation_size('messages') + pg_total_relation_size('rooms')")
        return int(tables), bytes_in(f"{self.folder}/0/pg_wal")


def per(count, total):
    return {"cpu_us": 1e6 * total["cpu_s"] / count, "written_bytes": total["written_bytes"] / count}


def play(system, sizes):
    """Fills a system to each size, and yields (size, figures by kind)."""
    stored = batched = seconds = 0
    batches = {}

    def fill(size):
        nonlocal stored, batched, seconds
        while stored + BATCH <= size:
            requests = min(STEP, size - stored) // BATCH
            seconds += system.run("send", min(4, requests), requests, stored, BATCH)["seconds"]
            stored, batched = stored + requests * BATCH, batched + requests * BATCH
            print(f"{time.strftime('%X')} {system.name}: {stored:,} messages", flush=True)
        system.end_fill()

    for size in sizes:
        add_cost(batches, system.pids, lambda: fill(size), system.settle)
        rows = {}
        for kind in KINDS:
            measured = min(MEASURED, max(2 * CLIENTS, size // 50))
            for requests in (round(WARM_UP[kind] * measured), measured):  # the first run warms up
                total = {}
                got = add_cost(total, system.pids, lambda: system.run(kind, CLIENTS, requests, stored), system.settle)
                stored += requests if kind == "send" else 0
            rows[kind] = {**per(requests, total), "per_second": requests / got.pop("seconds"), **got}
        add_cost(batches, system.pids, system.end_size, system.settle)
        tables, logs = system.disk_bytes()
        rows["batch"] = {
            **per(batched, batches),
            "per_second": batched / seconds,
            "table_bytes": tables / stored,
            "log_mib": logs / 2**20,
        }
        yield size, rows


def measure(names, sizes, rounds):
    """Returns the report, in which each system has a list of its rounds. sizes: in messages"""
    runs = {}
    for kind in [kind for kind in (Postgresql, Lethe) if kind.name in names] * rounds:
        for count in (1, 3):
            with kind() as system:
                system.start(count)
                for size, rows in play(system, sizes):
                    runs.setdefault((count, size), {"nodes": count, "messages": size}).setdefault(kind.name, []).append(
                        rows
                    )
                    print(f"{kind.name}, {count} node(s), {size:,} messages: {json.dumps(rows)}", flush=True)
    return {"machine": machine(), "rounds": rounds, "runs": list(runs.values())}


def with_spread(values):
    """The median, and the lowest and highest value if they differ."""
    if not values:
        return "–"
    median = statistics.median(values)
    middle, lowest, highest = (
        f"{value:,.{0 if median >= 100 else 1}f}" for value in (median, min(values), max(values))
    )
    return middle + f" ({lowest} to {highest})" * (lowest != highest)


def ratio(run, kind, key):
    """Lethe's median divided by that of PostgreSQL, or None if the run lacks one of the two systems."""
    own, other = ([figures[kind][key] for figures in run.get(name, [])] for name in ("lethe", "postgresql"))
    return statistics.median(own) / statistics.median(other) if own and other else None


def ratio_range(ratios):
    lowest, highest = f"{min(ratios):.2f}", f"{max(ratios):.2f}"
    return f"{lowest} x" if lowest == highest else f"{lowest} to {highest} x"


def nodes_text(count):
    return "1 node" if count == 1 else f"{count} nodes"


def table(run, is_quiet):
    rows = [
        ("batch", "cpu_us", "CPU time for a message in a batch, µs"),
        ("batch", "written_bytes", "bytes written for a message in a batch"),
        ("batch", "table_bytes", "bytes that a message takes on one node, with indexes"),
        ("batch", "log_mib", "write-ahead and replication logs of one node, MiB"),
    ]
    rows += [(kind, "cpu_us", f"CPU time for a {title}, µs") for kind, title in KINDS.items()]
    if is_quiet:
        rows += [("batch", "per_second", "messages per second in batches")]
        rows += [(kind, "per_second", f"{title}: per second") for kind, title in KINDS.items()]
    lines = [
        "",
        f"| {nodes_text(run['nodes'])}, {run['messages']:,} messages | Lethe | PostgreSQL | Lethe / PostgreSQL |",
        "|---|--:|--:|--:|",
    ]
    for kind, key, title in rows:
        own, other = ([figures[kind][key] for figures in run.get(name, [])] for name in ("lethe", "postgresql"))
        relative = ratio_range([ratio(run, kind, key)]) if own and other else "–"
        lines.append(f"| {title} | {with_spread(own)} | {with_spread(other)} | {relative} |")
    return lines


def result_lines(report):
    """The ratios in brief, for the top of the page. There are none unless both systems were measured."""
    runs = [run for run in report["runs"] if "lethe" in run and "postgresql" in run]
    if not runs:
        return []

    counts = sorted({run["nodes"] for run in runs})
    sizes = " and ".join(f"{size:,}" for size in sorted({run["messages"] for run in runs}))
    lines = [
        "**A chat, [compared with PostgreSQL](#a-chat-compared-with-postgresql).** The table divides the cost in Lethe",
        "by that in PostgreSQL, so below 1 Lethe is cheaper.",
        f"Each cell covers the results for stores of {sizes} messages.",
        "",
        f"| Lethe / PostgreSQL | {' | '.join(map(nodes_text, counts))} |",
        "|---" + "|--:" * len(counts) + "|",
    ]
    rows = [(kind, "cpu_us", f"CPU time for a {title}") for kind, title in KINDS.items()]
    rows += [
        ("batch", "cpu_us", "CPU time for a message in a batch"),
        ("batch", "written_bytes", "bytes written for a message in a batch"),
        ("batch", "table_bytes", "disk space for a message"),
    ]
    for kind, key, title in rows:
        cells = [ratio_range([ratio(run, kind, key) for run in runs if run["nodes"] == count]) for count in counts]
        lines.append(f"| {title} | {' | '.join(cells)} |")
    return lines + [""]


METHOD = f"""\
Both systems get the same messages, those of the load generator `lethe-bench chat`. There are 200,000 rooms with five
writers each. Some rooms are busy: a thousandth of them gets a tenth of the messages. A message has about 70 bytes of
text, and an id of 32 hex digits by which a retry is recognized. Both systems keep a record of each delete.

For each size of the store, the benchmark has two steps:

1. Four clients fill the store with batches of 1,000 messages over all rooms.
2. {CLIENTS} clients send single messages, read pages of up to 50 messages, and delete: up to {MEASURED:,} requests of
   each kind. Each measurement begins after a warm-up, when the system has finished its background work.

PostgreSQL gets prepared statements over persistent connections, with one round trip for each request. Its schema,
statements and settings are in `tests/bench/postgresql`. With three nodes, it has two standbys, of which one must have
synced each commit. Its clients ask the primary, and those of Lethe ask any node. Each node has {MEMORY[:-3]} GiB for
its caches, and the machine has more memory than the files need.

CPU time and bytes written are sums over all nodes. They include background work: the merging of data files in Lethe,
and autovacuum and delayed writes in PostgreSQL. The cost of a delete does not include removing its bytes from the
files, which happens much later.
"""


def page_lines(report):
    lines = ["## A chat, compared with PostgreSQL", "", METHOD]
    if report["rounds"] == 1:
        lines.append("Each figure was measured once.")
    else:
        lines.append(f"The figures are medians of {report['rounds']} rounds, with their range in parentheses.")

    for run in report["runs"]:
        lines += table(run, report["is_quiet"])
    return lines + [""]


def origin_lines(title, origin, *notes):
    """Says where and how the figures of a section were measured."""
    items = [f"Machine: {origin['machine']}", f"Command: `{origin['command']}`", *notes]
    if not origin.get("is_quiet", True):
        items.append("Other programs ran on the machine, so times are less reliable than byte counts")
    return [f"{title}:", "", *(f"- {item}" for item in items), ""]
