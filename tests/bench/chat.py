# SPDX-License-Identifier: Apache-2.0
"""bench-chat: plays the same chat on three nodes of Lethe and of PostgreSQL, and counts what it costs them.

    python3 -m tests.bench.chat [--millions N] [--rounds N] [--only lethe] [--against LETHED]

docs/benchmarks.md describes the method. Nothing else should run on the machine.
"""
import argparse
import collections
import contextlib
import glob
import json
import os
import pwd
import random
import shutil
import signal
import statistics
import subprocess
import tempfile
import time

from tests import lib

from .nodes import (
    Nodes,
    add_cost,
    bytes_in,
    evict_from_cache,
    latency,
    load_into_cache,
    peak_resident_mib,
    sentences,
    wait_quiet,
)
from .report import print_row, print_setup, print_table, show, step, version_of

FILES = os.path.join(os.path.dirname(os.path.abspath(__file__)), "postgresql")
MEMORY = "1GiB"  # as in postgresql.conf
NODES, BATCH, STEP, CLIENTS, MEASURED = 3, 1000, 1000000, 32, 10000
ROOMS, PAGE = 200000, 50  # as in load/chat.h
SHORT_RANGE, LONG_RANGE, LONG_CLIENTS = 100, 10000, 8
WARM_UP = {"send": 0.5, "recent": 2, "page": 2, "delete": 0.5}  # requests before the first round, relative to a round
MIX = {"send": 0.48, "recent": 0.45, "page": 0.05, "delete": 0.02}  # the requests of a whole chat
COLD_SHARE = 0.2  # requests of a cold round, relative to a warm one; with more, the data would not stay cold
KINDS = {
    "send": "single send",
    "batch": "message in a batch",
    "recent": "page of a room's newest messages",
    "page": "page of old history",
    "delete": "delete of one message",
    "clear": "delete of a small room, many at once",
    "short": f"delete of a range of {SHORT_RANGE:,}",
    "long": f"delete of a range of {LONG_RANGE:,}",
    "across": "page across such a deleted range",
}
WHOLE_KINDS = {"chat": "average request of a whole chat", "restarted": "newest page, after a restart and some reads"}
COLD_KINDS = {f"cold_{op}": KINDS[op] for op in WARM_UP}

# Requests for the load generators. op: send, recent, page or delete. stored: the messages that the rooms have got.
# long_rooms: the number of long rooms, if the requests are for these. ranges: a file for `lethe-bench --ranges`.
Load = collections.namedtuple("Load", "op clients requests stored batch long_rooms ranges", defaults=(0, 1, 0, ""))


def postgresql_folder():
    """Debian keeps the programs of the server out of the PATH. None if it is not installed."""
    found = glob.glob("/usr/lib/postgresql/*/bin/postgres")
    return os.path.dirname(max(found, key=lambda path: float(path.split("/")[4]))) if found else None


class Lethe(contextlib.ExitStack):
    def __init__(self, name="lethe", program=None):
        super().__init__()
        self.name, self.program = name, program

    def start(self, count):
        self.nodes = self.enter_context(Nodes(f"--storage-memory-bytes={MEMORY}", program=self.program, count=count))
        self.pids = self.nodes.pids()

    def restart(self):
        for node in self.nodes.nodes:
            node.terminate()
        for node in self.nodes.nodes:
            lib.equal(node.wait_end(600), 0, "the exit code of lethed")
        self.nodes.start().wait_spread()
        self.pids = self.nodes.pids()

    def data_files(self):
        return [path for node in self.nodes.nodes for path in glob.glob(f"{node.data_dir}/db/*.sst")]

    def run(self, load):
        flags = ["--mix", f"{'append' if load.op == 'send' else load.op}=100", "-c", load.clients, "-n", load.requests]
        flags += ["-b", load.batch, "--stored", load.stored]
        flags += ["--uniform", "--channels", load.long_rooms, "--prefix", "long-"] if load.long_rooms else []
        flags += ["--ranges", load.ranges] if load.ranges else []
        got = self.nodes.chat(*flags)
        lib.equal(got["requests"], load.requests, f"successful requests of {load}")
        return {"seconds": got["seconds"], **latency(got)}

    def rooms(self, names):
        """Returns the last seq of each room, and the number of its messages."""
        channels = [self.nodes.node(1).ask("GET", f"/v1/channels/2/{name}", expect=200).json for name in names]
        return [(channel["last_seq"], channel["message_count"]) for channel in channels]

    def settle(self):
        return self.nodes.settle_tables()

    def flush(self):
        """No route only flushes, but each compaction begins with it. That of the delete log adds the least."""
        for node in self.nodes.nodes:
            self.nodes.wait_saved(node, 900, family="delete_log")

    def end_fill(self):
        self.nodes.flush()  # or a later request would cause the flush of the batches, and its compactions

    def before_rounds(self):
        pass

    def peak_mib(self):
        return max(map(peak_resident_mib, self.pids))

    def clean_up(self):
        """Runs a routine purge. It is due when the oldest delete is half of the deadline old."""

        def is_purged():
            return not any(self.nodes.metric(node, "erasure_pending_deletes") for node in self.nodes.nodes)

        lib.check(not is_purged(), "no delete is pending, so no routine purge can begin")
        self.nodes.set_deadline("1s")
        lib.wait_until(is_purged, 3600, "the routine purge ends", pause=0.5)
        self.nodes.set_deadline("24h")

    def disk_bytes(self):
        return self.nodes.disk_bytes()


class Postgresql(contextlib.ExitStack):
    """A primary, and standbys of which one must have synced a commit: with two of them, that is a majority."""

    name = "postgresql"

    def start(self, count, texts=None):
        """texts: a file with the sentences of the messages; None: those of the chat."""
        self.folder = self.enter_context(tempfile.TemporaryDirectory(prefix="bench-postgresql-"))
        self.as_user, self.servers, self.port = [], {}, lib.free_port(count)
        self.texts = texts or sentences()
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
        self.connect()

    @property
    def pids(self):
        return [process.pid for process in self.servers.values()]

    def restart(self):
        self.pool.communicate()
        for process in self.servers.values():
            process.send_signal(signal.SIGINT)  # with a last checkpoint
            lib.equal(process.wait(600), 0, "the exit code of postgres")
        for number in list(self.servers):
            self.serve(number)
        self.connect()

    def data_files(self):
        return glob.glob(f"{self.folder}/*/base/*/*")

    def connect(self):
        lib.retry(
            lambda: self.sql("SELECT count(*) FROM pg_stat_replication WHERE sync_state = 'quorum'")
            == str(len(self.servers) - 1),
            120,
            "the standbys are synchronous",
        )

        # All runs share their connections, as a pool would: a new one costs PostgreSQL as much as hundreds of requests.
        words = [
            os.path.join(lib.BIN, "peer-bench"),
            self.name,
            str(self.port),
            f"sentences={self.texts.name}",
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
        self.servers[number] = process
        lib.retry(lambda: self.sql("SELECT 1", number), 120, "PostgreSQL is ready")

    def run(self, load):
        flags = {
            "op": "put" if load.op == "send" else load.op,
            "clients": load.clients,
            "count": load.requests,
            "batch": load.batch,
            "first": load.stored,
            "keys": 0 if load.op == "send" else load.stored,
            "long_rooms": load.long_rooms,
            "ranges": load.ranges,
        }
        print(*(f"{key}={value}" for key, value in flags.items()), file=self.pool.stdin, flush=True)
        line = self.pool.stdout.readline()
        lib.check(line, "peer-bench has failed")
        got = json.loads(line)
        lib.equal(got["operations"], load.requests, f"successful requests of {load}")
        return {key: got[key] for key in ("seconds", "p50_ms", "p99_ms")}

    def rooms(self, names):
        """Returns the last seq of each room, and the number of its messages."""
        rows = self.sql(
            "SELECT coalesce(last_seq, 0), (SELECT count(*) FROM messages WHERE room = name) FROM "
            f"unnest('{{{','.join(names)}}}'::text[]) WITH ORDINALITY AS given (name, place) "
            "LEFT JOIN rooms ON room = name ORDER BY place"
        )
        return [tuple(map(int, row.split("|"))) for row in rows.splitlines()]

    def is_busy(self):
        return (
            self.sql(
                "SELECT EXISTS (SELECT FROM pg_stat_activity WHERE backend_type = 'autovacuum worker') OR EXISTS "
                "(SELECT FROM pg_stat_replication WHERE replay_lsn < pg_current_wal_flush_lsn())"
            )
            == "t"
        )

    def settle(self):
        return wait_quiet(self.pids, self.is_busy)

    def flush(self):
        for number in range(len(self.pids)):
            self.sql("CHECKPOINT", number)

    def end_fill(self):
        pass  # after a checkpoint, each single request would log several whole pages

    def before_rounds(self):
        """Puts off the vacuum until clean_up, as Lethe puts off its purge."""
        self.sql("ALTER TABLE messages SET (autovacuum_enabled = off)")

    def peak_mib(self):
        return None  # its processes share their memory

    def clean_up(self):
        self.sql("VACUUM messages")
        self.settle()
        self.flush()

    def disk_bytes(self):
        tables = self.sql("SELECT pg_total_relation_size('messages') + pg_total_relation_size('rooms')")
        return int(tables), bytes_in(f"{self.folder}/0/pg_wal")


def per(count, total):
    return {
        "cpu_us": 1e6 * total["cpu_s"] / count,
        **{key: total[key] / count for key in ("written_bytes", "read_bytes")},
    }


def lengths_of(system, rooms, is_enough):
    """Returns the last seqs of the first of these rooms, as many as is_enough(result) needs."""
    lengths = {}
    for first in range(0, len(rooms), 100):
        some = rooms[first:][:100]
        lengths.update(zip(some, (last_seq for last_seq, _ in system.rooms([f"room-{room}" for room in some]))))
        if is_enough(lengths):
            break
    return lengths


def ranges_in(lengths, size, gap):
    """Returns as many (room, start_seq, end_seq) of this size as the rooms have, with `gap` seqs around each."""
    ranges = [
        (room, start, start + size - 1)
        for room, length in lengths.items()
        for start in range(gap + 1, length - size - gap + 2, size + gap)
    ]
    random.Random(1).shuffle(ranges)
    return ranges


class Game:
    """The chat on one system."""

    def __init__(self, system, size, rounds):
        self.system, self.size, self.rounds = system, size, rounds
        self.stored, self.measured = 0, min(MEASURED, max(2 * CLIENTS, size // 50))
        self.long_rooms = max(1, size // 100000)  # each has one long range for each round
        self.ranges = {}  # by kind: the ranges of all rounds
        self.requests = collections.Counter()  # by op, since the fill

    def cost(self, load, prepare_files=load_into_cache):
        total = {}
        self.requests[load.op] += load.requests
        prepare_files(self.system.data_files())
        got = add_cost(total, self.system.pids, lambda: self.system.run(load), self.system.settle)
        return {**per(load.requests, total), "per_second": load.requests / got.pop("seconds"), **got}

    def store(self, count, long_rooms=0):
        """Sends the first `count` messages in batches, and returns the seconds that it took."""
        seconds = 0
        for stored in range(0, count, STEP):
            requests = min(STEP, count - stored) // BATCH
            seconds += self.system.run(Load("send", min(4, requests), requests, stored, BATCH, long_rooms))["seconds"]
            step(f"{self.system.name}: {stored + requests * BATCH:,} messages")
        self.system.end_fill()
        return seconds

    def fill(self):
        """Stores the messages, chooses the ranges to delete, and returns the figures of the batches."""
        long_length = self.rounds * (LONG_RANGE + PAGE) + PAGE
        self.store(-(-self.long_rooms * long_length // BATCH) * BATCH, self.long_rooms)
        self.system.settle()
        long_bytes, total = self.system.disk_bytes()[0], {}

        self.stored = self.size // BATCH * BATCH
        seconds = add_cost(total, self.system.pids, lambda: self.store(self.stored), self.system.settle)
        tables, logs = self.system.disk_bytes()
        self.system.before_rounds()

        def has_enough_to_clear(lengths):
            return sum(length > 0 for length in lengths.values()) >= self.rounds * self.measured // 5

        quiet = lengths_of(self.system, range(ROOMS)[::-1], has_enough_to_clear)
        busy = lengths_of(self.system, range(ROOMS // 2), lambda lengths: min(lengths.values()) < SHORT_RANGE)
        self.ranges = {
            "clear": [(room, 1, length) for room, length in quiet.items() if length > 0],
            "short": ranges_in(busy, SHORT_RANGE, gap=10),
            "long": ranges_in(dict.fromkeys(range(self.long_rooms), long_length), LONG_RANGE, gap=PAGE),
        }
        sizes = {"table_bytes": (tables - long_bytes) / self.stored, "log_mib": logs / 2**20}
        return {**per(self.stored, total), "per_second": self.stored / seconds, **sizes}

    def random_requests(self, op, requests):
        load = Load(op, min(CLIENTS, requests), requests, self.stored)
        self.stored += requests if op == "send" else 0
        return load

    def cost_of_list(self, op, ranges, clients, requests, long_rooms=0):
        lib.check(ranges, "the chat is too small for the range deletes of all rounds")
        with tempfile.NamedTemporaryFile("w", prefix="bench-ranges-") as file:
            file.writelines(f"{room} {start} {end}\n" for room, start, end in ranges)
            file.flush()
            return self.cost(Load(op, min(clients, requests), requests, long_rooms=long_rooms, ranges=file.name))

    def warm_round(self, number):
        """Yields each kind of request with its figures."""
        for op, share in WARM_UP.items():
            if number == 0:
                self.cost(self.random_requests(op, round(share * self.measured)))
            yield op, self.cost(self.random_requests(op, self.measured))

        clear, short, long = (ranges[slice(number, None, self.rounds)] for ranges in self.ranges.values())
        yield "clear", self.cost_of_list("delete", clear, CLIENTS, len(clear))
        yield "short", self.cost_of_list("delete", short, CLIENTS, len(short))
        yield "long", self.cost_of_list("delete", long, LONG_CLIENTS, len(long), self.long_rooms)
        pages = [(room, start - PAGE // 2, end + PAGE // 2) for room, start, end in long]
        yield "across", self.cost_of_list("page", pages, CLIENTS, self.measured // 2, self.long_rooms)

    def cold_round(self):
        """Like warm_round, but after a restart, and without the data files in the kernel's cache."""
        self.system.restart()
        for op in WARM_UP:  # opens the connections, and lets each plan its statements
            self.system.run(self.random_requests(op, 3 * CLIENTS))
        self.system.settle()

        for kind, op in zip(COLD_KINDS, WARM_UP):
            yield kind, self.cost(self.random_requests(op, round(COLD_SHARE * self.measured)), evict_from_cache)

    def pages_after_restart(self):
        """Returns the figures of the newest pages, when only reads have filled the caches."""
        self.system.restart()
        self.cost(self.random_requests("recent", self.rounds * self.measured + WARM_UP["recent"] * self.measured))
        return self.cost(self.random_requests("recent", self.measured))

    def check_deleted(self):
        """Checks in a sample of the rooms that the ranges are gone. Returns how many seqs all ranges have."""
        total = 0
        for kind, ranges in self.ranges.items():
            deleted = collections.Counter()
            for room, start, end in ranges:
                deleted[f"{'long' if kind == 'long' else 'room'}-{room}"] += end - start + 1
            names = list(deleted)[:100]
            for name, (last_seq, count) in zip(names, self.system.rooms(names)):
                lib.check(count <= last_seq - deleted[name], f"{name} still has {count} of {last_seq} messages")
            total += sum(deleted.values())
        return total

    def checkpoint(self):
        """Returns the figures of bringing the data files up to date with the writes of the rounds."""
        total = {"requests": self.requests["send"] + self.requests["delete"]}
        add_cost(total, self.system.pids, self.system.flush, self.system.settle)
        return total

    def clean_up(self):
        """Returns the figures of the purge or the vacuum."""
        total = {"range_messages": self.check_deleted(), "requests": self.requests["delete"]}
        self.system.settle()
        load_into_cache(self.system.data_files())
        began = time.monotonic()
        add_cost(total, self.system.pids, self.system.clean_up, self.system.settle)
        return {**total, "seconds": time.monotonic() - began, "peak_mib": self.system.peak_mib()}

    def play(self):
        """Yields each kind of work with its figures: once for each round, but the fill and the cleanup only once."""
        yield "batch", self.fill()
        for number in range(self.rounds):
            yield from self.warm_round(number)
        yield "checkpoint", self.checkpoint()
        yield "cleanup", self.clean_up()
        yield "restarted", self.pages_after_restart()
        for _ in range(self.rounds):
            yield from self.cold_round()


def whole_chat(figures):
    """Returns the CPU time of the average request of a chat, for each round."""
    checkpoint_us, cleanup_us = (
        1e6 * row["cpu_s"] / row["requests"] for row in figures["checkpoint"] + figures["cleanup"]
    )
    later_us = (MIX["send"] + MIX["delete"]) * checkpoint_us + MIX["delete"] * cleanup_us
    return [
        {"cpu_us": later_us + sum(share * row["cpu_us"] for share, row in zip(MIX.values(), rows))}
        for rows in zip(*(figures[op] for op in MIX))
    ]


def play_in_turn(systems, size, rounds):
    """Returns the lists of figures by system and kind of work. The systems take turns after each measurement, so that a
    change in the speed of the machine affects both."""
    figures = {system.name: collections.defaultdict(list) for system in systems}
    for results in zip(*(Game(system, size, rounds).play() for system in systems)):
        for system, (kind, row) in zip(systems, results):
            show(f"{system.name}, {kind}", row)
            figures[system.name][kind].append(row)
    for own in figures.values():
        own["chat"] = whole_chat(own)
    return figures


def measure(systems, size, rounds):
    with contextlib.ExitStack() as stack:
        for system in systems:
            stack.enter_context(system).start(NODES)
        return play_in_turn(systems, size, rounds)


def with_spread(values):
    """The median, and the lowest and highest value if they differ."""
    if not values:
        return "–"
    median = statistics.median(values)
    middle, lowest, highest = (
        f"{value:,.{0 if median >= 100 else 1}f}" for value in (median, min(values), max(values))
    )
    return middle + f" ({lowest} to {highest})" * (lowest != highest)


def print_figures(figures):
    """Prints the medians of Lethe, and of each other system with the ratio of Lethe to it."""
    cold = {kind: f"{title}, cold" for kind, title in COLD_KINDS.items()}
    rows = [(kind, "cpu_us", 1, f"{title}, CPU µs") for kind, title in (WHOLE_KINDS | KINDS | cold).items()]
    rows += [
        ("checkpoint", "cpu_s", 1, "flush or checkpoint, CPU seconds"),
        ("cleanup", "cpu_s", 1, "purge or vacuum, CPU seconds"),
        # The kernel's count of written bytes can take a small change for a whole large page. This is what write() got.
        ("cleanup", "passed_bytes", 1e6, "purge or vacuum, MB written"),
        ("batch", "written_bytes", 1, "bytes written for a message in a batch"),
        ("batch", "table_bytes", 1, "bytes that a message takes on one node"),
        ("cleanup", "peak_mib", 1, f"peak memory of a node with {MEMORY} of caches, MiB"),
    ]
    others = [name for name in figures if name != "lethe"]
    print_table(["", "lethe", *(heading for name in others for heading in (name, "ratio"))])
    for kind, key, unit, title in rows:
        values = {name: [row[key] / unit for row in own[kind] if row[key] is not None] for name, own in figures.items()}
        cells = [title, with_spread(values["lethe"])]
        for name in others:
            ratio = values[name] and f"{statistics.median(values['lethe']) / statistics.median(values[name]):.2f}"
            cells += [with_spread(values[name]), ratio or "–"]
        print_row(cells)


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--millions", type=float, default=4, help="messages in the store (default: 4)")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--only", choices=["lethe"], help="leave PostgreSQL out")
    parser.add_argument("--against", action="append", default=[], help="the path of another lethed, which plays too")
    options = parser.parse_args()
    systems = [Lethe(), *(Lethe(name=path, program=path) for path in options.against)]
    programs = [*options.against]
    if not options.only:
        if postgresql_folder() is None:
            raise SystemExit("bench-chat: PostgreSQL is missing; run scripts/install-deps bench")
        systems.append(Postgresql())
        programs.append(os.path.join(postgresql_folder(), "postgres"))

    print_setup(*map(version_of, programs))
    print_figures(measure(systems, round(options.millions * 1e6), options.rounds))


if __name__ == "__main__":
    main()
