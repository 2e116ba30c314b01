# SPDX-License-Identifier: Apache-2.0
"""For bench-sick: a cluster of Lethe or etcd behind HAProxy, the ways to make its nodes sick, and a steady load."""
import asyncio
import base64
import contextlib
import itertools
import json
import os
import pathlib
import re
import shutil
import signal
import socket
import tempfile
import time
import types

from tests import lib
from tests.lib import cgroup
from tests.lib.guides import blocks_of
from tests.lib.netns import PREFIX, Network
from tests.lib.preload import SharedNumbers
from tests.lib.proxy import Proxy

from .nodes import Nodes

SLOW_SYNCS = os.path.join(lib.BUILD, "tools", "slow-syncs")
CLIENTS = 0  # in a link, the end at which HAProxy is
CHANNELS = 256
RATE = 80  # requests a second; every second one is a send
TIMEOUT = 10  # seconds after which a request has failed
PAYLOAD = "x" * 128
PROBE = "/readyz?exclude=leaders"  # the readiness probe of conf/kubernetes


def proxy_configuration(port, addresses):
    """The configuration in the guide, for these nodes and without TLS."""
    text = re.search(r"<<END\n(.*?)^END", blocks_of("proxy.md", "sh")[0], re.M | re.S)[1]
    servers = "".join(f"    server db{i} {one}\n" for i, one in addresses.items())
    for pattern, replacement in (
        (r"(    server .*\n)+", servers),
        (r"bind .*", f"bind 127.0.0.1:{port}"),
        (r" ssl ca-file \S+", ""),
        (r"user haproxy", "nbthread 1\n    stats socket unix@admin.sock level admin"),
    ):
        text, count = re.subn(pattern, replacement, text)
        lib.check(count, f"proxy.md no longer has '{pattern}'")
    return text


class System(contextlib.ExitStack):
    """Nodes with ids from 1, and HAProxy at `port`, from start() to the end of a `with` block. Only the `links`, which
    are pairs of ids, go through a relay that can delay or cut them. The others cost no time."""

    def __init__(self, count, links):
        super().__init__()
        self.ids = range(1, count + 1)
        self.links = {(a, b) for pair in links for a, b in (pair, pair[::-1]) if b != CLIENTS}
        self.folder = pathlib.Path(self.enter_context(tempfile.TemporaryDirectory(prefix="lethe-sick-")))
        self.sync_delays = {i: SharedNumbers(self.folder / f"sync-delay-{i}", 1) for i in self.ids}
        self.port = lib.free_port()
        self.context = types.SimpleNamespace(undo=[])  # for the faults of tests/lib, which end after the nodes
        self.callback(lambda: [undo() for undo in reversed(self.context.undo)])
        self.restarting = None  # the id of a node

    def address(self, node_id, port):
        """Where HAProxy finds a node."""
        return f"127.0.0.1:{self.relay.ports.get((CLIENTS, node_id), port)}"

    def wrapper(self, node_id):
        return SLOW_SYNCS, self.sync_delays[node_id].path

    def start_relay(self, targets):
        self.relay = Proxy(targets)
        self.callback(self.relay.close)

    def start_proxy(self, ports, ready="/readyz", alive="/livez"):
        text = proxy_configuration(self.port, {i: self.address(i, ports[i]) for i in self.ids})
        (self.folder / "haproxy.cfg").write_text(text.replace("/readyz", ready).replace("/livez", alive))
        self.enter_context(
            lib.background(["haproxy", "-db", "-f", "haproxy.cfg"], self.folder / "proxy.log", self.folder)
        )
        for channel in range(CHANNELS):
            lib.retry(lambda: lib.ask(self.port, *self.send(channel), lib.JSON).status < 300, 60, "a send succeeds")

    def set_in_service(self, node_id, is_in_service):
        """Lets the proxy send new requests to the node, or not, as Kubernetes does before it stops a pod."""
        with socket.socket(socket.AF_UNIX) as proxy:
            proxy.connect(str(self.folder / "admin.sock"))
            proxy.sendall(f"set server ready/db{node_id} state {'ready' if is_in_service else 'drain'}\n".encode())
            lib.equal(proxy.recv(1000).strip(), b"", "the reply of HAProxy")

    def delay_syncs(self, node_id, seconds):
        self.sync_delays[node_id].numbers[0] = round(seconds * 1e6)

    def delay_links(self, round_trip):
        for link in self.relay.ports:
            self.relay.fault(*link, delay=round_trip / 2)

    def cut_links(self):
        for link in self.relay.ports:
            self.relay.fault(*link, cut=True)

    def freeze(self, node_id, seconds):
        self.process(node_id).send_signal(signal.SIGSTOP)
        time.sleep(seconds)
        self.process(node_id).send_signal(signal.SIGCONT)

    def save_logs(self, folder):
        os.makedirs(folder, exist_ok=True)
        for path in self.folder.glob("*.log"):
            shutil.copy(path, folder)


class Lethe(System):
    def start(self, program):
        self.lethectl = os.path.join(os.path.dirname(program), "lethectl")
        self.cluster = cluster = Nodes("--log-level=info", program=program, count=len(self.ids))
        self.push(cluster)
        self.connect_nodes()
        for node in cluster.nodes:
            node.write_config()
            node.log_path = str(self.folder / f"{node.id}.log")
            node.start(self.wrapper(node.id))
        for node in cluster.nodes:
            node.wait_ready(path="/readyz")
        cluster.wait_spread()
        self.start_proxy({node.id: node.port for node in cluster.nodes})

        def have_settled():
            before = self.leaders()
            time.sleep(3)
            return before == self.leaders()

        lib.wait_until(have_settled, 120, "the leaders stay")

    def connect_nodes(self):
        http_ports, peer_ports = {node.id: node.port for node in self.cluster.nodes}, self.cluster.founder_ports
        self.start_relay({(a, b): (http_ports if a == CLIENTS else peer_ports)[b] for a, b in self.links})
        for node in self.cluster.nodes:
            ports = {i: self.relay.ports.get((node.id, i), peer_ports[i]) for i in self.ids}
            node.settings["cluster"]["members"] = [f"{i}@127.0.0.1:{port}" for i, port in ports.items()]

    def limit_cpu(self, cores):
        for node in self.cluster.nodes:
            cgroup.limit_cpu(self.context, node, cores)

    def load_directly(self, *flags):
        """Runs lethe-bench without the proxy. Returns how many of its requests have failed."""
        servers = ",".join(self.address(node.id, node.port) for node in self.cluster.nodes)
        result = self.cluster.load(*flags, servers=servers)
        return sum(result[outcome] for outcome in ("refused", "unknown", "failed", "broken"))

    def count_unready(self):
        """Returns how many nodes fail the probe, apart from one that restarts."""
        restarting = self.restarting
        unready = [node.id for node in self.cluster.nodes if not node.is_ready(PROBE)]
        return len(set(unready) - {restarting, self.restarting})

    def count_logged(self, text):
        return sum(node.log_text().count(text) for node in self.cluster.nodes)

    def process(self, node_id):
        return self.cluster.node(node_id).process

    def send(self, channel):
        return "POST", f"/v1/channels/2/room-{channel}/messages", json.dumps({"payload": PAYLOAD})

    def read(self, channel):
        return "GET", f"/v1/channels/2/room-{channel}/messages?limit=10", ""

    def leaders(self):
        """The leader of each slot, or 0, as the last node sees it. That node is never the sick one."""
        reply = self.cluster.nodes[-1].ask("GET", "/v1/slots", expect=200, timeout=5)
        return [slot["leader"] or 0 for slot in reply.json["slots"]]

    def ctl(self, *words):
        lib.run([self.lethectl, *words], 300, cwd=self.folder, LETHE_SERVER=self.cluster.servers())


class WiredLethe(Lethe):
    """Each node has a network of its own. The calling thread and what it starts move to that of the switch."""

    def connect_nodes(self):
        self.network = Network(self.context, self.cluster)
        self.network.switch.run(f"ip address add {PREFIX}254/24 dev bridge")
        self.network.switch.run("ip link set lo up")
        self.enter_context(self.network.switch.as_home())
        for node in self.cluster.nodes:
            node.settings["http"]["listen"] = f"0.0.0.0:{node.port}"

    def limit_uplinks(self, rate):
        for node in self.cluster.nodes:
            node.network.run("ip link set eth0 gso_max_segs 64")
            node.network.run(f"tc qdisc replace dev eth0 root tbf rate {rate} burst 128kb latency 5ms")

    def address(self, node_id, port):
        return f"{PREFIX}{node_id}:{port}"


class Etcd(System):
    """Member 1 is the leader at first. All members reach it at one address, so a single link cannot be cut."""

    def start(self, program):
        self.ports, peer_ports = ({i: lib.free_port() for i in self.ids} for _ in range(2))
        self.start_relay({(CLIENTS, 1): self.ports[1], (2, 1): peer_ports[1]} if self.links else {})
        urls = {i: f"http://127.0.0.1:{self.relay.ports.get((2, i), peer_ports[i])}" for i in self.ids}
        self.processes = {}
        for i in self.ids:
            flags = {
                "name": i,
                "initial-cluster": ",".join(f"{j}={url}" for j, url in urls.items()),
                "listen-client-urls": f"http://127.0.0.1:{self.ports[i]}",
                "advertise-client-urls": f"http://127.0.0.1:{self.ports[i]}",
                "listen-peer-urls": f"http://127.0.0.1:{peer_ports[i]}",
                "initial-advertise-peer-urls": urls[i],
            }
            words = [*self.wrapper(i), program, *(f"--{name}={value}" for name, value in flags.items())]
            self.processes[i] = self.enter_context(lib.background(words, self.folder / f"{i}.log", self.folder))
            self.callback(self.processes[i].kill)  # a clean stop waits for the members that have already stopped
        self.members = [lib.retry(lambda: self.status(i), 60, "etcd answers")["header"]["member_id"] for i in self.ids]
        lib.retry(self.make_first_lead, 60, "member 1 leads")
        self.start_proxy(self.ports, ready="/health", alive="/version")

    def status(self, node_id):
        return lib.ask(self.ports[node_id], "POST", "/v3/maintenance/status", {}, expect=200, timeout=5).json

    def make_first_lead(self):
        (leader,) = self.leaders()
        if leader > 1:
            lib.ask(self.ports[leader], "POST", "/v3/maintenance/transfer-leadership", {"targetID": self.members[0]})
        return leader == 1

    def process(self, node_id):
        return self.processes[node_id]

    def delay_links(self, round_trip):
        """A member receives on connections that it has opened. So only what member 1 sends passes the relay."""
        self.relay.fault(2, 1, delay=round_trip)
        self.relay.fault(CLIENTS, 1, delay=round_trip / 2)

    def send(self, channel):
        return "POST", "/v3/kv/put", json.dumps({"key": in_base64(f"room-{channel}"), "value": in_base64(PAYLOAD)})

    def read(self, channel):
        return "POST", "/v3/kv/range", json.dumps({"key": in_base64(f"room-{channel}")})

    def leaders(self):
        leader = self.status(self.ids[-1]).get("leader")
        return [self.members.index(leader) + 1 if leader in self.members else 0]


def in_base64(text):
    return base64.b64encode(text.encode()).decode()


class Load:
    """Sends and reads on a fixed schedule, however many requests wait. No request is repeated."""

    def __init__(self, system):
        self.system = system
        self.idle = []  # connections
        self.results = []  # (planned time, seconds from then to the reply or None after a failure)

    async def run(self, begin, is_over):
        async with asyncio.TaskGroup() as tasks:
            for number in itertools.takewhile(lambda _: not is_over(), itertools.count()):
                planned = begin + number / RATE
                await asyncio.sleep(planned - time.monotonic())
                make = self.system.read if number % 2 else self.system.send
                tasks.create_task(self.measure(planned, *make(number * 37 // 2 % CHANNELS)))
        for _, writer in self.idle:
            writer.close()

    async def measure(self, planned, *request):
        try:
            async with asyncio.timeout(TIMEOUT):
                has_succeeded = await self.exchange(*request) < 300
        except (OSError, EOFError):
            has_succeeded = False
        self.results.append((planned, time.monotonic() - planned if has_succeeded else None))

    async def connection(self):
        while self.idle:
            reader, writer = self.idle.pop()
            if not reader.at_eof() and not writer.is_closing():
                return reader, writer
            writer.close()
        return await asyncio.open_connection("127.0.0.1", self.system.port)

    async def exchange(self, method, path, body):
        """Returns the status."""
        reader, writer = await self.connection()
        with contextlib.ExitStack() as unless_kept:
            unless_kept.callback(writer.close)
            fields = f"Host: 127.0.0.1\r\nContent-Type: application/json\r\nContent-Length: {len(body)}"
            writer.write(f"{method} {path} HTTP/1.1\r\n{fields}\r\n\r\n{body}".encode())
            head = (await reader.readuntil(b"\r\n\r\n")).lower()
            status = int(head.split()[1])
            if status >= 300:
                return status
            if length := re.search(rb"\ncontent-length: (\d+)", head):
                await reader.readexactly(int(length[1]))
            else:
                await reader.readuntil(b"\r\n0\r\n\r\n")  # the last chunk
            if b"\nconnection: close" not in head:
                unless_kept.pop_all()
                self.idle.append((reader, writer))
            return status
