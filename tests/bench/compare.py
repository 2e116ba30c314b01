# SPDX-License-Identifier: Apache-2.0
"""bench-compare: compares the rates of Lethe with those of NATS, etcd, RabbitMQ and Redis on this machine.

    python3 -m tests.bench.compare [--only lethe,nats-sync,nats,etcd,rabbitmq,redis] [--rounds N] [--seconds N]

Starts three nodes of a system on loopback, with data in a temporary folder, runs the same load against it, and
continues with the next system. The table has operations per second, as medians of the rounds. Nothing else should run
on the machine. `scripts/install-deps bench` installs the other systems; a missing one is skipped.

Messages have 128 bytes. In bulk writes, Lethe gets batches of 100, and the others get 100 single messages at a time on
each connection; these rates count messages. Lethe and etcd get HTTP and JSON, and the others their own protocols.

Lethe, etcd, RabbitMQ (quorum queues with publisher confirms) and NATS with `sync_interval: always` reply when a
majority has synced the write. NATS with its defaults replies before it syncs. Redis replies when one node has synced
the write, and two replicas have it in memory. NATS runs with 1, 4 and 16 streams, and the table has its best result.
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

from .nodes import Nodes, latency
from .report import print_setup, print_table, show, step, version_of

NATS_SERVER = os.path.join(
    os.environ.get("SERVERS", os.path.join(lib.ROOT, "build", "servers")), "usr/sbin/nats-server"
)


def free_ports(count):
    first = lib.free_port(count)
    return list(range(first, first + count))


class Cluster(contextlib.ExitStack):
    """Three processes of a system, from start() to the end of a `with` block."""

    name = title = protocol = program = settings = ""

    def __init__(self, seconds):
        super().__init__()
        self.seconds, self.pids = seconds, []
        self.folder = self.enter_context(tempfile.TemporaryDirectory(prefix=f"bench-{self.name}-"))

    def spawn(self, words, **environment):
        log = os.path.join(self.folder, f"log{len(self.pids)}")
        self.pids.append(self.enter_context(lib.background(words, log, self.folder, **environment)).pid)

    def wait(self, condition, timeout=60):
        lib.retry(condition, timeout, f"{self.name} is ready")

    @classmethod
    def version(cls):
        return version_of(cls.program)

    def peer_bench(self, ports, **flags):
        flags.setdefault("seconds", self.seconds)
        words = [os.path.join(lib.BIN, "peer-bench"), self.protocol, ",".join(map(str, ports))]
        for _ in range(3):  # try again if the peer hangs, and print a note
            done = subprocess.run(
                words + [f"{k}={v}" for k, v in flags.items()], capture_output=True, text=True, check=False, timeout=900
            )
            if done.returncode == 0:
                break
            step(f"note: {self.name} {flags}: {done.stderr.strip()}")
        if done.returncode != 0:
            raise SystemExit(f"bench-compare: {' '.join(words)} {flags}: {done.stderr}")
        got = json.loads(done.stdout)
        if got["refused"] * 100 > got["operations"]:
            step(f"note: {self.name} refused {got['refused']} of {got['operations']} {flags}")
        return {"per_second": got["per_second"], "p50_ms": got["p50_ms"], "p99_ms": got["p99_ms"]}


class Lethe(Cluster):
    name = "lethe"
    title = "Lethe"
    program = lib.LETHED

    def start(self):
        self.nodes = self.enter_context(Nodes())

    def run(self, *flags, unit="requests_per_s", count=None):
        got = self.nodes.load(*flags, *(["-n", count] if count else ["-d", f"{self.seconds}s", "--warmup", "1s"]))
        return {"per_second": got[unit], **latency(got)}

    def measure(self):
        yield "put-1", self.run("single", "-c", "1")
        yield "put-64", self.run("single", "-c", "64")
        yield "put-256", self.run("single", "-c", "256")
        yield "bulk", self.run("batch", "-c", "16", "-b", "100", unit="messages_per_s")
        yield "point", self.run("point", "-c", "64", "--preload", "1000")
        yield "point-local", self.run("point", "-c", "64", "--preload", "1000", "--consistency", "local")
        # 20 deletes took less time than a flush of the database, which may run meanwhile.
        yield "delete-10k", self.run(
            "delete", "-c", "1", "--channels", "20", "--preload", "50000", "--delete-size", "10000", count=100
        )


class Etcd(Cluster):
    name = title = protocol = program = "etcd"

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
        self.peer_bench(self.ports, clients=64, count=64000, first=50000000)
        bench(clients=64, count=64000)
        yield "point", bench(op="point", clients=64, keys=60000)
        yield "point-local", bench(op="point", clients=64, keys=60000, serializable=1)
        yield "delete-10k", bench(op="delete", clients=1, first=50000000, page=10000, count=6)


class Nats(Cluster):
    name = protocol = "nats"
    title = "NATS with defaults"
    program = NATS_SERVER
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
    title = "NATS with sync"
    settings = "sync_interval: always"


class Redis(Cluster):
    name = protocol = "redis"
    title = "Redis"
    program = "redis-server"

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
        yield "point-local", bench(op="point", clients=64)


class Rabbitmq(Cluster):
    name = "rabbitmq"
    protocol = "amqp"
    title = "RabbitMQ"
    program = "/usr/lib/rabbitmq/bin/rabbitmq-server"

    @classmethod
    def version(cls):
        return "RabbitMQ " + lib.run(["dpkg-query", "-W", "-f", "${Version}", "rabbitmq-server"], 30)[1]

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
        for i in range(3):
            home = f"{self.folder}/{i}"
            os.mkdir(home)
            self.spawn(
                [self.program],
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
        yield "bulk", bench(clients=16, window=100)


SYSTEMS = (Lethe, SyncingNats, Nats, Etcd, Rabbitmq, Redis)
ROWS = {
    "put-1": "single send, 1 client",
    "put-64": "single send, 64 clients",
    "put-256": "single send, 256 clients",
    "bulk": "bulk writes, 16 clients",
    "point": "linearizable read of one message, 64 clients",
    "point-local": "local read of one message, 64 clients",
    "delete-10k": "delete of 10,000 messages, 1 client",
}


def measure_rounds(systems, rounds, seconds):
    """Returns the figures of each round by system and row."""
    runs = {system: {} for system in systems}
    for number in range(rounds):
        for system in systems:
            with system(seconds) as cluster:
                cluster.start()
                for row, figures in cluster.measure():
                    runs[system].setdefault(row, []).append(figures)
                    show(f"round {number + 1}, {system.name}, {row}", figures)
    return runs


def cell(rows, row, key, digits):
    """The median of the rounds. Of the variants of a row, such as bulk/1 and bulk/4, the highest counts."""
    medians = [
        statistics.median(one[key] for one in rounds) for name, rounds in rows.items() if name.split("/")[0] == row
    ]
    return f"{max(medians):,.{digits}f}" if medians else "–"


def print_rates(runs):
    columns = []
    for system, rows in runs.items():
        columns.append((system.title, rows, "per_second", 0))
        if system is Lethe:
            columns.append(("Lethe's p99, ms", rows, "p99_ms", 1))
    print_table(
        ["operations per second", *(title for title, *_ in columns)],
        ([title, *(cell(rows, row, key, digits) for _, rows, key, digits in columns)] for row, title in ROWS.items()),
    )


def main():
    names = [system.name for system in SYSTEMS]
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--only", default=names, type=lambda text: text.split(","))
    parser.add_argument("--rounds", type=int, default=3, help="default: %(default)s")
    parser.add_argument("--seconds", type=int, default=2, help="of each workload in a round (default: %(default)s)")
    options = parser.parse_args()
    if not set(options.only) <= set(names):
        parser.error(f"the systems are {', '.join(names)}")

    wanted = [system for system in SYSTEMS if system.name in options.only]
    systems = [system for system in wanted if shutil.which(system.program)]
    print_setup(*dict.fromkeys(system.version() for system in systems if system is not Lethe))
    for system in wanted:
        if system not in systems:
            print(f"- SKIP {system.title}: not installed; run scripts/install-deps bench", flush=True)
    print_rates(measure_rounds(systems, options.rounds, options.seconds))
    return 0


if __name__ == "__main__":
    sys.exit(main())
