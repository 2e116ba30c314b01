# SPDX-License-Identifier: Apache-2.0
"""bench-compare: compares Lethe with other systems for similar work on this machine.

    python3 -m tests.bench.compare [--install] [--only lethe,etcd,...] [--rounds N] [--seconds N] [--output FILE]
    python3 -m tests.bench.compare --chat [--nodes 1,3] [--millions 1,4] [--rounds N] [--busy] [--only lethe]
                                   [--output FILE]
    python3 -m tests.bench.compare --nats [--rounds N] [--seconds N] [--busy] [--output FILE]
    python3 -m tests.bench.compare --erasures [--gb 2,9] [--parts PART,...] [--count N] [--blocked N] [--stores DIR]
                                   [--busy] [--output FILE]
    python3 -m tests.bench.compare --quick      measure only Lethe for two minutes, and compare with the stored results
    python3 -m tests.bench.compare --page       write the page again from the stored results, without measuring

Starts three nodes of a system on loopback, with data in a temporary folder, runs the same load against it, and
continues with the next system. The results are medians of --rounds (default: 3). The other systems are Debian
packages; --install installs missing ones, otherwise they are skipped. Nothing else should run on the machine.

Writes the page docs/benchmarks.md with its chart, and stores its figures in tests/bench/results/benchmarks.json. A page
with another --output keeps both beside it, such as trial.json for trial.md, and leaves the stored ones alone.

--chat compares Lethe with PostgreSQL instead, with the workload of `lethe-bench chat`. It fills a store for each of
--nodes and --millions, and runs all rounds on it. If other programs run on the machine, say so with --busy. With
--against, another lethed plays too, and a table that is only printed compares the two.

--nats compares sends with the NATS of Debian testing, with and without its syncs.

--erasures erases users beside steady sends on one node, and counts the bytes written. --parts selects from these:

    plain             erasures of users beside sends alone
    messages          erasures of single messages beside sends alone
    chat              frequent and rare erasures in a real chat, with expiries, deletes and edits
    routine           a routine purge in that chat, for its bytes
    routine-erasures  a routine purge beside erasures, for the time until their certificates
    long-run          what an erasure adds to a long run of sends, in the smallest store
    blocked           plain and messages in the smallest store, without and with --blocked users
    bulk              a bulk load in the smallest store, without and after erasures
    postgresql        the erasure of a message in PostgreSQL

The default is the first five, which run in a store of each size; `all` adds the others. A run replaces all stored
results of its sizes, so give a trial another --output. Each comparison keeps the stored results of the others.
"""
import argparse
import contextlib
import json
import os
import shutil
import socket
import statistics
import subprocess
import sys
import tempfile

from tests import lib

from . import chart, chat, erasure_page, erasures, purge_page, restore_page, sick_page
from .nodes import Nodes, latency, machine, resident_mib, stat_of

PAGE = os.path.join(lib.ROOT, "docs", "benchmarks.md")
STORED_RESULTS = os.path.join(lib.ROOT, "tests", "bench", "results", "benchmarks.json")
PACKAGES = {"etcd": "etcd-server", "redis": "redis-server", "rabbitmq": "rabbitmq-server"}
NATS_SERVER = os.path.join(
    os.environ.get("SERVERS", os.path.join(lib.ROOT, "build", "servers")), "usr/sbin/nats-server"
)


def free_ports(count):
    first = lib.free_port(count)
    return list(range(first, first + count))


class Cluster(contextlib.ExitStack):
    """Three processes of a system, from start() to the end of a `with` block."""

    name = protocol = durability = settings = ""

    def __init__(self, seconds):
        super().__init__()
        self.seconds, self.pids = seconds, []
        self.folder = self.enter_context(tempfile.TemporaryDirectory(prefix=f"bench-{self.name}-"))

    def spawn(self, words, **environment):
        log = os.path.join(self.folder, f"log{len(self.pids)}")
        self.pids.append(self.enter_context(lib.background(words, log, self.folder, **environment)).pid)

    def wait(self, condition, timeout=60):
        lib.retry(condition, timeout, f"{self.name} is ready")

    def memory_mib(self):
        """Resident memory of the largest node, with the other processes of its group."""
        totals = dict.fromkeys(self.pids, 0)
        for pid in (int(name) for name in os.listdir("/proc") if name.isdigit()):
            with contextlib.suppress(OSError):  # it has exited
                owner = pid if pid in totals else int(stat_of(pid)[2])
                if owner in totals:
                    totals[owner] += resident_mib(pid)
        return max(totals.values())

    def peer_bench(self, ports, **flags):
        flags.setdefault("seconds", self.seconds)
        words = [os.path.join(lib.BIN, "peer-bench"), self.protocol, ",".join(map(str, ports))]
        for _ in range(3):  # try again if the peer hangs, and print a note
            done = subprocess.run(
                words + [f"{k}={v}" for k, v in flags.items()], capture_output=True, text=True, check=False, timeout=900
            )
            if done.returncode == 0:
                break
            print(f"note: {self.name} {flags}: {done.stderr.strip()}", flush=True)
        if done.returncode != 0:
            raise SystemExit(f"bench-compare: {' '.join(words)} {flags}: {done.stderr}")
        got = json.loads(done.stdout)
        if got["refused"] * 100 > got["operations"]:
            print(f"note: {self.name} refused {got['refused']} of {got['operations']} {flags}", flush=True)
        return {"per_second": got["per_second"], "p50_ms": got["p50_ms"], "p99_ms": got["p99_ms"]}


class Lethe(Cluster):
    name = "lethe"
    durability = "a majority has synced the write to disk"
    settings = "defaults, with 256 MiB for caches; 64 channels; clients ask any node"

    def start(self):
        self.nodes = self.enter_context(Nodes())
        self.pids = self.nodes.pids()

    def run(self, *flags, unit="requests_per_s", count=None):
        got = self.nodes.load(*flags, *(["-n", count] if count else ["-d", f"{self.seconds}s", "--warmup", "1s"]))
        return {"per_second": got[unit], **latency(got)}

    def measure(self):
        messages = "messages_per_s"
        yield "put-1", self.run("single", "-c", "1")
        yield "put-64", self.run("single", "-c", "64")
        yield "put-256", self.run("single", "-c", "256")
        yield "put-1k-256", self.run("single", "-c", "256", "-s", "1024")
        yield "bulk", self.run("batch", "-c", "16", "-b", "100", unit=messages)
        yield "bulk-ndjson", self.run("ndjson", "-c", "16", "-b", "100", unit=messages)
        yield "point", self.run("point", "-c", "64", "--preload", "1000")
        yield "point-local", self.run("point", "-c", "64", "--preload", "1000", "--consistency", "local")
        yield "page", self.run("page", "-c", "64", "--preload", "1000", "--limit", "100")
        # 20 deletes took less time than a flush of the database, which may run meanwhile.
        yield "delete-10k", self.run(
            "delete", "-c", "1", "--channels", "20", "--preload", "50000", "--delete-size", "10000", count=100
        )


class Etcd(Cluster):
    name = protocol = "etcd"
    durability = "a majority has synced the write to disk"
    settings = "defaults, with a quota of 8 GiB; JSON gateway; clients ask any node"

    def start(self):
        ports = free_ports(6)
        self.ports, peers = ports[:3], ports[3:]
        cluster = ",".join(f"n{i}=http://127.0.0.1:{port}" for i, port in enumerate(peers))
        for i in range(3):
            self.spawn(
                [
                    "etcd",
                    "--name",
                    f"n{i}",
                    "--data-dir",
                    f"{self.folder}/{i}",
                    "--initial-cluster",
                    cluster,
                    "--listen-client-urls",
                    f"http://127.0.0.1:{self.ports[i]}",
                    "--advertise-client-urls",
                    f"http://127.0.0.1:{self.ports[i]}",
                    "--listen-peer-urls",
                    f"http://127.0.0.1:{peers[i]}",
                    "--initial-advertise-peer-urls",
                    f"http://127.0.0.1:{peers[i]}",
                    "--quota-backend-bytes",
                    str(8 << 30),
                    "--logger",
                    "zap",
                    "--log-level",
                    "error",
                ]
            )
        for port in self.ports:
            self.wait(lambda p=port: lib.ask(p, "GET", "/health", expect=200).json["health"] == "true")

    def measure(self):
        bench = lambda **flags: self.peer_bench(self.ports, **flags)  # noqa: E731
        yield "put-1", bench(clients=1)
        yield "put-64", bench(clients=64, first=10000000)
        yield "put-256", bench(clients=256, first=20000000)
        yield "put-1k-256", bench(clients=256, size=1024, first=30000000)
        self.peer_bench(self.ports, clients=64, count=64000, first=50000000)
        bench(clients=64, count=64000)
        yield "point", bench(op="point", clients=64, keys=60000)
        yield "point-local", bench(op="point", clients=64, keys=60000, serializable=1)
        yield "page", bench(op="page", clients=64, keys=60000, page=100)
        yield "delete-10k", bench(op="delete", clients=1, first=50000000, page=10000, count=6)


class LetheBesideNats(Lethe):
    def measure(self):
        for clients in (1, 64, 256):
            yield f"put-{clients}", self.run("single", "-c", clients)
        yield "bulk", self.run("batch", "-c", "16", "-b", "100", unit="messages_per_s")


class Nats(Cluster):
    name = protocol = "nats"
    title = "NATS with its defaults: replies before it syncs"
    STREAMS = (1, 4, 16)

    def start(self):
        ports = free_ports(6)
        self.ports, routes = ports[:3], ports[3:]
        for i in range(3):
            path = f"{self.folder}/{i}.conf"
            with open(path, "w", encoding="ascii") as file:
                file.write(
                    f'server_name: n{i}\nlisten: "127.0.0.1:{self.ports[i]}"\n'
                    f'jetstream {{\nstore_dir: "{self.folder}/{i}"\n{self.settings}\n}}\n'
                    f'cluster {{ name: bench, listen: "127.0.0.1:{routes[i]}", routes: ['
                    + ", ".join(f'"nats://127.0.0.1:{port}"' for port in routes)
                    + "] }\n"
                )
            self.spawn([NATS_SERVER, "-c", path])
        for number in range(max(self.STREAMS)):
            stream = {"name": f"S{number}", "subjects": [f"bench.{number}.*"], "num_replicas": 3, "storage": "file"}
            self.wait(
                lambda stream=stream: "config" in self.ask(f"STREAM.CREATE.{stream['name']}", json.dumps(stream)), 90
            )

    def ask(self, subject, body=""):
        """Returns the answer of JetStream's API, which is empty as long as nobody serves the subject."""
        with socket.create_connection(("127.0.0.1", self.ports[0]), 2) as link, link.makefile("rb") as lines:
            link.sendall(
                b'CONNECT {"verbose":false,"headers":true,"no_responders":true}\r\nSUB answer 1\r\n'
                + f"PUB $JS.API.{subject} answer {len(body)}\r\n{body}\r\n".encode()
            )
            head = next((line for line in lines if line.startswith((b"MSG", b"HMSG"))), b"")
            return json.loads(lines.read(int(head.split()[-1]))) if head.startswith(b"MSG") else {}

    def leader_port(self, stream):
        def leader():
            return self.ask(f"STREAM.INFO.S{stream}").get("cluster", {}).get("leader")

        return self.ports[int(lib.retry(leader, 60, "the stream has a leader")[1:])]

    def measure(self):
        """Yields each workload for each number of streams. A client sends to the leader of its stream."""
        workloads = [(f"put-{clients}", clients, 1) for clients in (1, 64, 256)] + [("bulk", 16, 100)]
        for row, clients, window in workloads:
            for streams in (count for count in self.STREAMS if count <= clients):
                ports = [self.leader_port(stream) for stream in range(streams)]
                yield f"{row}/{streams}", self.peer_bench(ports, clients=clients, window=window, streams=streams)


class SyncingNats(Nats):
    name = "nats-sync"
    title = "NATS with sync_interval: always"
    settings = "sync_interval: always"


class Redis(Cluster):
    name = protocol = "redis"
    durability = (
        "synced to disk on one node, and in the memory of two replicas (WAIT 2); no consensus, no automatic failover"
    )
    settings = "streams; appendfsync always, no snapshots, no rewrites; clients ask the primary"

    def start(self):
        self.ports = free_ports(3)
        for i in range(3):
            os.mkdir(f"{self.folder}/{i}")
            words = [
                "redis-server",
                "--port",
                str(self.ports[i]),
                "--bind",
                "127.0.0.1",
                "--dir",
                f"{self.folder}/{i}",
                "--appendonly",
                "yes",
                "--appendfsync",
                "always",
                "--save",
                "",
                "--daemonize",
                "no",
                "--auto-aof-rewrite-percentage",
                "0",
            ]
            self.spawn(words + (["--replicaof", "127.0.0.1", str(self.ports[0])] if i else []))
        self.wait(lambda: b"connected_slaves:2" in self.info())
        # WAIT is slow until both replicas have finished their first full copy.
        self.wait(lambda: self.peer_bench(self.ports[:1], clients=1, count=50)["p50_ms"] < 100)

    def info(self):
        with socket.create_connection(("127.0.0.1", self.ports[0]), 5) as link:
            link.sendall(b"INFO replication\r\n")
            return link.recv(4096)

    def measure(self):
        bench = lambda **flags: self.peer_bench(self.ports[:1], **flags)  # noqa: E731
        yield "put-1", bench(clients=1)
        yield "put-64", bench(clients=64)
        yield "put-256", bench(clients=256)
        yield "put-1k-256", bench(clients=256, size=1024)
        yield "point-local", bench(op="point", clients=64)
        yield "page-local", bench(op="page", clients=64, page=100)


class Rabbitmq(Cluster):
    name = "rabbitmq"
    protocol = "amqp"
    durability = "a majority has synced the write to disk (quorum queues with publisher confirms)"
    settings = "up to 16 quorum queues, persistent messages, no plugins; clients ask any node"

    def start(self):
        ports = free_ports(6)
        self.ports, dist = ports[:3], ports[3:]
        host = "localhost"
        self.common = {
            "HOME": self.folder,
            "RABBITMQ_ENABLED_PLUGINS_FILE": f"{self.folder}/plugins",
            "RABBITMQ_CONF_ENV_FILE": f"{self.folder}/none.conf",
        }
        with open(f"{self.folder}/plugins", "w", encoding="ascii") as file:
            file.write("[].\n")
        with open(f"{self.folder}/.erlang.cookie", "w", encoding="ascii") as file:
            file.write("bench" * 4)
        os.chmod(f"{self.folder}/.erlang.cookie", 0o400)
        self.names = [f"bench{i}@{host}" for i in range(3)]
        program = "/usr/lib/rabbitmq/bin/rabbitmq-server"
        for i in range(3):
            home = f"{self.folder}/{i}"
            os.mkdir(home)
            self.spawn(
                [program],
                **self.common,
                RABBITMQ_NODENAME=self.names[i],
                RABBITMQ_NODE_PORT=str(self.ports[i]),
                RABBITMQ_DIST_PORT=str(dist[i]),
                RABBITMQ_MNESIA_BASE=home,
                RABBITMQ_LOG_BASE=home,
                RABBITMQ_PID_FILE=f"{home}/pid",
                RABBITMQ_CONFIG_FILE=f"{home}/rabbitmq",
            )
        for i in range(3):
            self.wait(lambda n=i: self.control(n, "await_startup"), 120)
        for i in (1, 2):
            for words in (("stop_app",), ("join_cluster", self.names[0]), ("start_app",)):
                self.control(i, *words)

    def control(self, i, *words):
        return lib.run(["/usr/lib/rabbitmq/bin/rabbitmqctl", "-n", self.names[i], *words], 90, **self.common)

    def measure(self):
        bench = lambda **flags: self.peer_bench(self.ports, **flags)  # noqa: E731
        yield "put-1", bench(clients=1)
        yield "put-64", bench(clients=64)
        yield "put-256", bench(clients=256)
        yield "put-1k-256", bench(clients=256, size=1024)
        yield "bulk", bench(clients=16, window=100)


SYSTEMS = (Lethe, Etcd, Rabbitmq, Redis)
SINGLE_SENDS = ("put-1", "put-64", "put-256", "put-1k-256")
ROWS = (
    ("put-1", "one message of 128 B per request, 1 client"),
    ("put-64", "one message of 128 B per request, 64 clients"),
    ("put-256", "one message of 128 B per request, 256 clients"),
    ("put-1k-256", "one message of 1 KiB per request, 256 clients"),
    (
        "bulk",
        "bulk writes, 16 clients",
    ),
    ("bulk-ndjson", "bulk writes as NDJSON"),
    ("point", "read of one message, linearizable, 64 clients"),
    ("point-local", "read of one message from the local replica"),
    ("page", "read of 100 messages, linearizable, 64 clients"),
    ("page-local", "read of 100 messages from the local replica"),
    ("delete-10k", "request that deletes 10,000 messages, 1 client"),
)


def version_of(words, pick=0):
    try:
        text = subprocess.run(words, capture_output=True, text=True, check=False, timeout=30)
        return (text.stdout + text.stderr).strip().splitlines()[pick].strip()
    except (OSError, IndexError):
        return "?"


def versions():
    dpkg = lambda p: version_of(["dpkg-query", "-W", "-f", "${Version}", p])  # noqa: E731
    found = {"lethe": version_of([lib.LETHED, "--version"])}
    found.update({name: f"Debian {package} {dpkg(package)}" for name, package in PACKAGES.items()})
    return found


def stolen():
    """(stolen jiffies, all jiffies) of all CPUs since the start"""
    with open("/proc/stat", encoding="ascii") as file:
        times = [int(word) for word in file.readline().split()[1:9]]
    return times[7], sum(times)


def stolen_percent(before, after):
    return 100 * (after[0] - before[0]) / max(1, after[1] - before[1])


def cpu_times():
    """In seconds: the CPU time that the machine has offered, and the part that neither idled nor went to this program
    and its ended children."""
    with open("/proc/stat", encoding="ascii") as file:
        user, nice, system, *others = (int(word) / os.sysconf("SC_CLK_TCK") for word in file.readline().split()[1:9])
    _, _, interrupts, soft_interrupts, steal = others
    busy = user + nice + system + interrupts + soft_interrupts + steal
    return user + nice + system + sum(others), busy - sum(os.times()[:4])


def others_percent(began):
    """The share of the CPU time that other programs and the kernel's threads have used since cpu_times()."""
    offered, used = (now - then for now, then in zip(cpu_times(), began))
    return max(0, 100 * used / offered)


def medians(runs):
    result = {}
    for system, rows in runs.items():
        result[system] = {
            row: {key: statistics.median(one[key] for one in values) for key in values[0]}
            for row, values in rows.items()
        }
    return result


def workload_table(got, names, key, digits, choose_best):
    """A table of one figure, with a row for each workload and a column for each system. The best of a row is bold."""

    def cell(value, best):
        text = f"{value:,.{digits}f}"
        return f"**{text}**" if value == best else text

    lines = ["| workload | " + " | ".join(names) + " |", "|---" + "|--:" * len(names) + "|"]
    for row, title in ROWS:
        values = {name: got[name][row][key] for name in names if row in got[name]}
        if values:
            best = choose_best(values.values())
            cells = [cell(values[name], best) if name in values else "–" for name in names]
            lines.append(f"| {title} | {' | '.join(cells)} |")
    return lines


def summary_lines(report):
    """The range of Lethe's rates over all rounds, and the rows in which another system is faster."""
    got = report["medians"]
    own = got.get("lethe", {})
    lines = [
        "",
        "Rate of Lethe in its slowest and fastest round:",
        "",
        "| workload | slowest | fastest |",
        "|---|---|---|",
    ]
    for row, title in ROWS:
        if row in own:
            rounds = [one["per_second"] for one in report["runs"]["lethe"][row]]
            lines.append(f"| {title} | {min(rounds):,.0f} | {max(rounds):,.0f} |")
    ahead = [
        f"- {name} is {got[name][row]['per_second'] / own[row]['per_second']:.2f} times as fast for: {title}"
        for row, title in ROWS
        for name in got
        if name != "lethe" and row in own and row in got[name] and got[name][row]["per_second"] > own[row]["per_second"]
    ]
    if not ahead:
        return lines + ["", "No other system is faster than Lethe in any row."]
    return lines + ["", "Where another system is faster than Lethe:", "", *ahead]


def rates_result_lines(report):
    """Lethe's rates of single sends in brief, for the top of the page. There are none if Lethe was not measured."""
    got = report["medians"]
    if "lethe" not in got:
        return []

    rates = {row: got["lethe"][row]["per_second"] for row in SINGLE_SENDS}
    lines = [
        "**Single sends, [compared with other systems](#few-channels-compared-with-etcd-rabbitmq-and-redis).**",
        f"Three nodes of Lethe on one machine store {rates['put-1']:,.0f} messages a second for one client, and",
        f"{rates['put-256']:,.0f} for 256 clients. Lethe replies when {Lethe.durability}.",
        "",
    ]
    others = [system for system in SYSTEMS if system.name in got and system is not Lethe]
    if not others:
        return lines

    lines += [
        "The table divides the rate of Lethe by that of the other system, so above 1 Lethe is faster. Each range",
        "covers the workloads with 1 to 256 clients.",
        "",
        "| system | Lethe / system | a successful reply of that system means |",
        "|---|--:|---|",
    ]
    for system in others:
        ratios = [rate / got[system.name][row]["per_second"] for row, rate in rates.items()]
        lines.append(f"| {system.name} | {chat.ratio_range(ratios)} | {system.durability} |")
    return lines + [""]


ABOUT_WORKLOADS = """\
The systems do not all do the same work:

- Redis promises less with a reply, as the last column shows.
- Lethe and etcd get HTTP and JSON. The others get their own protocols.
- In *bulk writes*, Lethe gets batches of 100 messages, as one JSON document or as one line for each message (NDJSON).
  The other systems get single messages, 100 at a time on each connection. The rates count messages.
- A read from the local replica [may miss recent writes](reference/api.md#read-your-own-writes), unlike a linearizable
  one.

In the next three tables, the best result of each row is bold. A dash means that the workload was not measured."""


def rates_lines(report):
    got = report["medians"]
    names = [system.name for system in SYSTEMS if system.name in got]
    lines = [
        "## Few channels, compared with etcd, RabbitMQ and Redis",
        "",
        "This comparison runs three nodes of a system and the load generator on one machine, one system at a time.",
        f"The results are medians of {report['rounds']} rounds of {report['seconds']} seconds.",
        "",
        "| system | version | settings | a successful reply means |",
        "|---|---|---|---|",
    ]
    for system in SYSTEMS:
        if system.name in got:
            lines.append(
                f"| {system.name} | {report['versions'][system.name]} | {report['settings'][system.name]} |"
                f" {system.durability} |"
            )

    lines += ["", ABOUT_WORKLOADS]
    lines += ["", "Operations per second:", "", *workload_table(got, names, "per_second", 0, max)]
    lines += ["", "Median latency (p50), in ms:", "", *workload_table(got, names, "p50_ms", 1, min)]
    lines += ["", "99th percentile of the latency (p99), in ms:", "", *workload_table(got, names, "p99_ms", 1, min)]

    lines += [
        "",
        "Rate of Lethe relative to the other systems:",
        "",
        "| workload | " + " | ".join(n for n in names if n != "lethe") + " |",
        "|---" * len(names) + "|",
    ]
    for row, title in ROWS:
        own = got.get("lethe", {}).get(row)
        others = [got[name].get(row) for name in names if name != "lethe"]
        if own and any(others):
            lines.append(
                f"| {title} | "
                + " | ".join(f"{own['per_second'] / v['per_second']:.2f} x" if v else "–" for v in others)
                + " |"
            )
    lines += summary_lines(report)
    lines += [
        "",
        "Highest memory use of a node at the end: "
        + ", ".join(f"{name} {report['memory_mib'][name]:.0f} MiB" for name in names)
        + ".",
        "",
    ]
    return lines


NATS_ROWS = {
    "put-1": "single send, 1 client",
    "put-64": "single send, 64 clients",
    "put-256": "single send, 256 clients",
    "bulk": "bulk writes, 16 clients",
}
ABOUT_NATS = """\
## Sends, compared with NATS

Both systems have three nodes on one machine, and store messages of 128 bytes in 64 channels or subjects. Lethe replies
when a majority has synced the write to disk. NATS JetStream does so with `sync_interval: always`. By default it syncs
every two minutes, so a power cut can lose acknowledged messages.

NATS gets its own protocol, and Lethe gets HTTP and JSON. Each client sends to the leader of its stream or channel. In
*bulk writes*, Lethe gets batches of 100 messages, and NATS gets 100 messages at a time on each connection. NATS is
measured with 1, 4 and 16 streams, and the tables have its best result.
"""


def nats_rates(report, name, key):
    return [one["per_second"] for one in report["runs"][name][key]]


def best_of_nats(report, system, row):
    """Returns the number of streams with the highest median, its rates, and Lethe's median divided by theirs."""
    keys = [key for key in report["runs"][system.name] if key.startswith(f"{row}/")]
    best = max(keys, key=lambda key: statistics.median(nats_rates(report, system.name, key)))
    rates = nats_rates(report, system.name, best)
    return best.split("/")[1], rates, statistics.median(nats_rates(report, "lethe", row)) / statistics.median(rates)


def nats_chart_groups(report):
    return [
        (system.title, [(title, best_of_nats(report, system, row)[2], None) for row, title in NATS_ROWS.items()])
        for system in (SyncingNats, Nats)
    ]


def nats_lines(report):
    lines = [
        ABOUT_NATS,
        f"The figures are messages per second: medians of {report['rounds']} rounds of {report['seconds']} seconds,"
        " with their range in parentheses.",
    ]
    for system in (SyncingNats, Nats):
        lines += ["", f"| {system.title} | Lethe | NATS | streams | Lethe / NATS |", "|---|--:|--:|--:|--:|"]
        for row, title in NATS_ROWS.items():
            streams, rates, ratio = best_of_nats(report, system, row)
            own = chat.with_spread(nats_rates(report, "lethe", row))
            lines.append(f"| {title} | {own} | {chat.with_spread(rates)} | {streams} | {chart.times(ratio)} |")
    return lines + [""]


def is_same_path(one, other):
    return os.path.realpath(one) == os.path.realpath(other)


def json_path(page):
    """Where a page keeps its figures. Only the page of the documentation uses the stored results."""
    if is_same_path(page, PAGE):
        return STORED_RESULTS
    return os.path.splitext(page)[0] + ".json"


def stored_results(page):
    with contextlib.suppress(FileNotFoundError), open(json_path(page), encoding="utf8") as file:
        return json.load(file)
    return {}


ABOUT_CHART = """\
The chart divides Lethe's figures by those of [PostgreSQL](#a-chat-compared-with-postgresql) and of
[NATS](#sends-compared-with-nats). All nodes and the clients share [one machine](#how-the-benchmarks-ran). Yours will
give other rates, so look at the ratios.
"""
ABOUT_ORIGINS = """\
## How the benchmarks ran

Each machine is listed with Lethe's option [`storage.disk_batches`](reference/options.md), which chooses the thread for
small disk writes. With `loop`, the default for up to four cores, that is the thread of the node's event loop.
"""
HOW_TO_REPEAT = """\
## Measure it yourself

Each of these commands measures one section, and writes this page anew:

- `make bench-compare ARGS=--chat`: the comparison with PostgreSQL.
- `make bench-compare ARGS=--nats`: the comparison with NATS.
- `make bench-compare ARGS=--erasures`: the erasures.
- `make bench-purges`: what a purge writes.
- `make bench-compare`: the comparison with etcd, RabbitMQ and Redis.
- `make bench-sick`: the sick node and the full disk.
- `make bench-restore`: the restore in parts. `ARGS=--gb=10` sets its size.

To write to another file instead, add `--output FILE` to `ARGS`. All figures are stored in
`tests/bench/results/benchmarks.json`, and `ARGS=--page` writes the page from them without measuring.
"""


def chart_lines(page, groups):
    """Draws the chart, and returns the beginning of the page: the chart, and the rows in which Lethe loses."""
    if not groups:
        return []
    name = os.path.splitext(os.path.basename(page))[0] + ".svg"
    link = f"images/{name}" if is_same_path(page, PAGE) else name
    chart.draw(os.path.join(os.path.dirname(os.path.abspath(page)), link), groups)

    losses = [
        f"- {heading.split(':')[0]}, {title}: {chart.times(rate)} the rate"
        + ("" if cpu is None else f", and {chart.times(cpu)} the CPU time")
        for heading, rows in groups
        for title, rate, cpu in rows
        if rate < 1 or (cpu or 0) > 1
    ]
    verdict = ["**Where Lethe loses:**", "", *losses, ""] if losses else []
    return [f"![{chart.TITLE}]({link})", "", ABOUT_CHART, *verdict]


def write_page(path, report):
    """Writes the results in brief, and then a section for each comparison that the report has."""
    groups, results, sections, origins = [], [], [], [ABOUT_ORIGINS]
    if "chat" in report:
        groups += chat.chart_groups(report["chat"])
        sections += chat.page_lines(report["chat"])
        origins += chat.origin_lines("The chat", report["chat"], f"Versions: {report['chat']['versions']}")
    if "nats" in report:
        groups += nats_chart_groups(report["nats"])
        sections += nats_lines(report["nats"])
        versions = f"Versions: {report['nats']['versions']}"
        origins += chat.origin_lines("The comparison with NATS", report["nats"], versions)
    if "erasures" in report:
        results += erasure_page.result_lines(report["erasures"])
        sections += erasure_page.page_lines(report["erasures"])
        origins += erasure_page.origin_lines(report["erasures"])
    if "purges" in report:
        sections += purge_page.page_lines(report["purges"])
        origins += chat.origin_lines("The purges", report["purges"], f"Version: {report['purges']['versions']}")
    if "medians" in report:
        results += rates_result_lines(report)
        sections += rates_lines(report)
        steal = ", ".join(f"{percent:.0f} %" for percent in report["steal_percent"])
        note = f"CPU time used by other virtual machines, per round: {steal}"
        origins += chat.origin_lines("The comparison with etcd, RabbitMQ and Redis", report, note)
    if "sick" in report:
        sections += sick_page.page_lines(report["sick"], os.path.dirname(os.path.abspath(path)))
        origins += chat.origin_lines("The sick node", report["sick"], f"Versions: {report['sick']['versions']}")
    if "full_disk" in report:
        sections += sick_page.full_disk_lines(report["full_disk"])
    if "restore" in report:
        sections += restore_page.page_lines(report["restore"])
        origins += chat.origin_lines("The restore", report["restore"], f"Version: {report['restore']['versions']}")

    with open(path, "w", encoding="utf8") as file:
        file.write(
            "\n".join(["# Benchmarks", "", *chart_lines(path, groups), *results, *sections, *origins, HOW_TO_REPEAT])
        )
    print(f"wrote {path}")


def save(path, results):
    """Writes the page and its JSON file, with the stored results that these do not replace."""
    report = stored_results(path)
    report.update(results)
    os.makedirs(os.path.dirname(os.path.abspath(path)), exist_ok=True)
    with open(json_path(path), "w", encoding="utf8") as file:
        json.dump(report, file, indent=1, sort_keys=True)
    write_page(path, report)


def rewrite_page(path):
    report = stored_results(path)
    if not report:
        raise SystemExit(f"bench-compare: {json_path(path)} has no results")
    write_page(path, report)
    return 0


def conditions(options, flags, has_postgresql):
    """What a report of a comparison with PostgreSQL says about its run. Ends the program if PostgreSQL is missing."""
    programs = [lib.LETHED]
    if has_postgresql:
        if chat.postgresql_folder() is None:
            raise SystemExit("bench-compare: PostgreSQL is not installed (see --install)")
        programs.append(os.path.join(chat.postgresql_folder(), "postgres"))
    return {
        "is_quiet": not options.busy,
        "versions": ", ".join(version_of([program, "--version"]) for program in programs),
        "command": f"python3 -m tests.bench.compare {flags}" + " --busy" * options.busy,
    }


def compare_chat(options):
    flags = f"--chat --nodes {options.nodes} --millions {options.millions} --rounds {options.rounds}"
    report = conditions(options, flags, "postgresql" in options.only.split(","))
    sizes = sorted(round(float(word) * 1e6) for word in options.millions.split(","))
    counts, began = sorted(map(int, options.nodes.split(","))), cpu_times()
    report.update(chat.measure(options.only.split(","), counts, sizes, options.rounds, options.against))
    report["others_percent"] = others_percent(began)
    for run in report["runs"]:
        print("\n".join(chat.tables(run)))
        for path in options.against:
            print("\n".join(chat.table_against(run, path)))
            del run[path]
    save(options.output, {"chat": report})
    return 0


def measure_rounds(systems, rounds, seconds):
    """Returns the figures of each round by system and row, each system's memory, and each round's stolen time."""
    runs, memory, steal = {s.name: {} for s in systems}, {}, []
    for number in range(rounds):
        before = stolen()
        for system in systems:
            with system(seconds) as cluster:
                cluster.start()
                for row, figures in cluster.measure():
                    runs[system.name].setdefault(row, []).append(figures)
                    print(
                        f"round {number + 1}  {system.name:9} {row:12} {figures['per_second']:>11,.0f}/s  "
                        f"p50 {figures['p50_ms']:.2f} ms  p99 {figures['p99_ms']:.2f} ms",
                        flush=True,
                    )
                memory[system.name] = cluster.memory_mib()
        steal.append(stolen_percent(before, stolen()))
        print(f"round {number + 1}  the host used {steal[-1]:.0f} % of the CPU time for other machines", flush=True)
    return runs, memory, steal


def compare_nats(options):
    if not os.path.exists(NATS_SERVER):
        raise SystemExit("bench-compare: NATS is missing; run scripts/install-deps nats")
    report = conditions(options, f"--nats --rounds {options.rounds} --seconds {options.seconds}", False)
    report["versions"] += f", {version_of([NATS_SERVER, '--version'])}"
    began = cpu_times()
    report["runs"] = measure_rounds((LetheBesideNats, SyncingNats, Nats), options.rounds, options.seconds)[0]
    report.update(machine=machine(), rounds=options.rounds, seconds=options.seconds)
    report["others_percent"] = others_percent(began)
    print("\n".join(nats_lines(report)[1:]))
    save(options.output, {"nats": report})
    return 0


def erasure_parts(text):
    """Reads --parts."""
    known = (*erasures.PARTS_OF_RUN, *erasures.COMPARISONS)
    parts = known if text == "all" else text.split(",")
    for part in parts:
        if part not in known:
            raise argparse.ArgumentTypeError(f"unknown part '{part}'; use all, or some of {','.join(known)}")
    return parts


def compare_erasures(options):
    parts = [part for part in options.parts if part != "postgresql" or part in options.only.split(",")]
    sizes = sorted(map(float, options.gb.split(",")))

    # The page can have results of several runs, so each result names the run that it is from.
    flags = f"--erasures --gb {options.gb} --parts {','.join(parts)} --count {options.count}"
    flags += f" --blocked {options.blocked}" * ("blocked" in parts)
    origin = conditions(options, flags, "postgresql" in parts)
    origin.update(machine=machine(), commit=version_of(["git", "-C", lib.ROOT, "describe", "--always", "--dirty"]))

    # Each result is saved at once, so that a later failure does not lose it.
    report, measured = stored_results(options.output).get("erasures", {}), {}
    with tempfile.TemporaryDirectory(prefix="bench-erasures-") as folder:
        for name, figures in erasures.measure(parts, sizes, options.blocked, options.count, options.stores or folder):
            report[name] = measured[name] = {**figures, "origin": origin}
            save(options.output, {"erasures": report})
    print("\n".join(erasure_page.tables(measured)))
    return 0


def quick(seconds):
    """Measures Lethe once, and compares the ratios to its row put-64 with the stored ones. This shows changes of single
    rows on any machine, but not a change of all rows together."""
    try:
        with open(STORED_RESULTS, encoding="utf8") as file:
            stored = json.load(file)["medians"]["lethe"]
    except (OSError, ValueError, KeyError):
        stored = {}
    got = {}
    print(machine())
    print(f"{'work':12} {'per second':>11} {'p50 ms':>8} {'p99 ms':>8} {'of put-64':>10} {'stored':>8} {'change':>7}")
    with Lethe(seconds) as cluster:
        cluster.start()
        for row, figures in cluster.measure():
            got[row] = figures
            print(
                f"{row:12} {figures['per_second']:>11,.0f} {figures['p50_ms']:>8.2f} {figures['p99_ms']:>8.2f}", end=""
            )
            if "put-64" in got:
                ratio = figures["per_second"] / got["put-64"]["per_second"]
                print(f" {ratio:>10.2f}", end="")
                if row in stored:
                    before = stored[row]["per_second"] / stored["put-64"]["per_second"]
                    print(f" {before:>8.2f} {100 * (ratio / before - 1):>+6.0f}%", end="")
            print(flush=True)
    return 0


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--install", action="store_true", help="install the Debian packages of the other systems")
    parser.add_argument("--only", default=",".join(s.name for s in (*SYSTEMS, chat.Postgresql)))
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--seconds", type=int, default=8)
    parser.add_argument("--output", default=PAGE, help="the page to write (default: docs/benchmarks.md)")
    parser.add_argument("--page", action="store_true", help="write the page from its stored results; measure nothing")
    parser.add_argument("--quick", action="store_true", help="measure only Lethe, and compare with the stored results")
    parser.add_argument("--chat", action="store_true", help="compare the costs of a chat with PostgreSQL")
    parser.add_argument("--nodes", default="3", help="--chat: numbers of nodes (default: 3)")
    parser.add_argument("--millions", default="4", help="--chat: numbers of messages (default: 4)")
    parser.add_argument("--against", action="append", default=[], help="--chat: the path of another lethed")
    parser.add_argument("--nats", action="store_true", help="compare the rates of sends with NATS")
    parser.add_argument("--erasures", action="store_true", help="measure the costs of erasures beside sends")
    parser.add_argument("--gb", default="2,9", help="--erasures: sizes of the store (default: 2,9)")
    parser.add_argument(
        "--parts", type=erasure_parts, default=erasures.PARTS_OF_RUN, help="--erasures: what to measure (see above)"
    )
    parser.add_argument("--blocked", type=int, default=10000, help="--erasures: blocked users (default: 10000)")
    parser.add_argument(
        "--count",
        type=int,
        default=8,
        choices=range(1, 100),
        metavar="N",
        help="--erasures: of each kind (default: 8)",
    )
    parser.add_argument(
        "--stores", help="--erasures: keep the filled stores in this folder below $TMPDIR, and use them again"
    )
    parser.add_argument(
        "--busy", action="store_true", help="--chat, --nats, --erasures: other programs run on the machine"
    )
    options = parser.parse_args()
    if not is_same_path(options.output, PAGE) and is_same_path(json_path(options.output), STORED_RESULTS):
        parser.error("the figures of this --output would replace the stored results; choose another name")

    if options.page:
        return rewrite_page(options.output)
    if options.quick:
        return quick(options.seconds)
    wanted = options.only.split(",")
    if options.install and wanted != ["lethe"]:
        subprocess.run(
            [os.path.join(lib.ROOT, "scripts", "install-deps"), "nats" if options.nats else "bench"],
            check=True,
            cwd=lib.ROOT,
        )
    if options.nats:
        return compare_nats(options)
    if options.chat:
        return compare_chat(options)
    if options.erasures:
        return compare_erasures(options)
    systems = []
    for system in SYSTEMS:
        program = {
            "rabbitmq": "/usr/lib/rabbitmq/bin/rabbitmq-server",
            "lethe": lib.LETHED,
            "etcd": "etcd",
            "redis": "redis-server",
        }[system.name]
        if system.name not in wanted:
            continue
        if shutil.which(program) is None:
            print(f"SKIP {system.name}: {program} is not installed (see --install)", flush=True)
            continue
        systems.append(system)
    runs, memory, steal = measure_rounds(systems, options.rounds, options.seconds)
    report = {
        "machine": machine(),
        "command": f"python3 -m tests.bench.compare --rounds {options.rounds} --seconds {options.seconds}"
        + (f" --only {options.only}" if len(systems) < len(SYSTEMS) else ""),
        "versions": versions(),
        "rounds": options.rounds,
        "seconds": options.seconds,
        "settings": {system.name: system.settings for system in systems},
        "runs": runs,
        "medians": medians(runs),
        "memory_mib": memory,
        "steal_percent": steal,
    }
    save(options.output, report)
    return 0


if __name__ == "__main__":
    sys.exit(main())
