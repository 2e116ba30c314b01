# SPDX-License-Identifier: Apache-2.0
"""Sends damaged frames between the nodes of a working cluster of three. A relay forwards the link from node
2 to node 1 and inserts frames.

After each damaged frame the relay repeats a valid request of node 2 that stores a message. Without the
damage, the repeated request stores the message again; each round checks this first. After the damage it
must not: node 1 must close the connection, log the reason and count it. Then node 2 connects again and
all three nodes work.
"""
import re
import socket
import struct
import tempfile
import threading
import time
import zlib

from tests.lib import NO_REPLY, PATIENCE, Cluster, Failure, check, elapse, equal, free_port, wait_until

from .live_lib import Tester
from .live_peer import DIGESTS, HEARTBEATS, HELLO, INSTALL, PACKETS, PING, REQUEST, RESPONSE, bodies, crc32c, frame

HEAD_BYTES, MAIN_LANE, LANE_AT = 16, 1, 2
SLOTS = 6
CHANNEL = next(f"/v1/channels/2/c{i}" for i in range(1000) if zlib.crc32(f"c{i}".encode()) % SLOTS == 0)  # in slot 0
WORD = b"once more"
QUIET_S = 1.1  # the loss of a link is logged at most once per second


# ---- relay ---------------------------------------------------------------------------------------
def received(side):
    """Returns b"" if the connection is closed or broken."""
    try:
        return side.recv(65536)
    except OSError:
        return b""


class Link:
    """A connection that node 2 opened, and the one from the relay to node 1."""

    def __init__(self, relay, near, port):
        self.relay, self.near = relay, near
        self.far = socket.create_connection(("127.0.0.1", port))
        self.lock = threading.Lock()
        self.lane = None
        self.is_open = False  # node 1 has replied to the HELLO
        self.closed_by = None
        for pump in (self.pump_to_node, self.pump_back):
            threading.Thread(target=pump, daemon=True).start()

    def end(self, who):
        self.closed_by = self.closed_by or who
        for side in (self.near, self.far):
            try:
                side.shutdown(socket.SHUT_RDWR)
            except OSError:
                pass  # already closed

    def frames(self):
        """Splits the data of node 2 into frames, so that others can be inserted between them."""
        held = b""
        while True:
            data = received(self.near)
            if not data:
                return
            held += data
            while len(held) >= HEAD_BYTES:
                size = HEAD_BYTES + struct.unpack("<I", held[8:12])[0]
                if len(held) < size:
                    break
                yield held[:size]
                held = held[size:]

    def pump_to_node(self):
        for one in self.frames():
            if one[5] == HELLO:
                self.lane = one[HEAD_BYTES + LANE_AT]
            elif one[5] == REQUEST and WORD in one:
                self.relay.request = one
            if not self.send(one):
                self.end("node 1")
        self.end("node 2")

    def pump_back(self):
        while True:
            data = received(self.far)
            if not data:
                self.end("node 1")
                return
            self.is_open = True
            try:
                self.near.sendall(data)
            except OSError:
                self.end("node 2")

    def send(self, data):
        """Returns False if node 1 has closed the connection."""
        with self.lock:
            try:
                self.far.sendall(data)
            except OSError:
                return False
        return True


class Relay:
    def __init__(self, port):
        self.listener = socket.create_server(("127.0.0.1", free_port()))
        self.port = self.listener.getsockname()[1]
        self.target = port
        self.links = []
        self.request = None  # the last forwarded request that stores WORD
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self):
        while True:
            try:
                near = self.listener.accept()[0]
            except OSError:  # closed
                return
            try:
                self.links.append(Link(self, near, self.target))
            except OSError:  # node 1 is not up yet; node 2 tries again
                near.close()

    def link(self):
        """The link that carries requests."""
        return wait_for(
            lambda: next(
                (link for link in self.links if link.lane == MAIN_LANE and link.is_open and link.closed_by is None),
                None,
            ),
            "a link from node 2 to node 1",
        )


def wait_for(what, words):
    return wait_until(what, PATIENCE, words, pause=0.02)


# ---- damage --------------------------------------------------------------------------------------
def sealed_with(one, at, data):
    """Replaces bytes of the frame and corrects its checksum."""
    one = one[:at] + data + one[at + len(data) :]
    return one[:12] + struct.pack("<I", crc32c(one[:12] + one[HEAD_BYTES:])) + one[HEAD_BYTES:]


def flipped(rng, one):
    at = rng.randrange(HEAD_BYTES, len(one))
    return one[:at] + bytes([one[at] ^ 1 << rng.randrange(8)]) + one[at + 1 :]


def packet_of_kind(kind):
    """Slot 0, the given kind, an empty mask, from node 2 to node 1, start 1, term 1."""
    return frame(PACKETS, struct.pack("<H", 1) + bytes([0, kind, 0, 2, 1, 1, 1]))


def damages(rng, request):
    """Returns [(name, bytes, expected text in the log)]."""
    noise = b"\xff" + rng.randbytes(rng.randrange(8, 60))
    strange = next(body for kind, body in bodies() if kind == PACKETS)
    cut = rng.randrange(1, len(request) - HEAD_BYTES)
    return [
        ("magic", sealed_with(request, 0, rng.randbytes(3) + b"?"), "not a frame"),
        ("version", sealed_with(request, 4, bytes([rng.randrange(2, 256)])), "a frame has version"),
        ("kind", sealed_with(request, 5, bytes([rng.randrange(11, 256)])), "of unknown kind"),
        ("flags", sealed_with(request, 6, bytes([rng.randrange(1, 256)])), "with unknown flags"),
        ("length", sealed_with(request, 8, struct.pack("<I", rng.randrange(10 << 20, 1 << 32))), "are allowed"),
        ("checksum", flipped(rng, request), "fails its checksum"),
        ("truncated", request[:-cut], "fails its checksum"),
        ("packet of an unknown kind", packet_of_kind(rng.randrange(14, 256)), "is invalid"),
        ("packet of another node", frame(PACKETS, strange), "a packet from node"),
        ("second handshake", frame(HELLO, noise), "after the handshake"),
        ("random bytes as packets", frame(PACKETS, noise), "is invalid"),
        ("random bytes as heartbeats", frame(HEARTBEATS, noise), "invalid"),
        ("random bytes as a request", frame(REQUEST, noise), "malformed request"),
        ("random bytes as a response", frame(RESPONSE, noise), "malformed response"),
        ("random bytes as a catch-up frame", frame(INSTALL, noise), "an invalid INSTALL frame"),
        ("random bytes as digests", frame(DIGESTS, noise), "invalid digests"),
        ("random bytes as a ping", frame(PING, noise), "a ping has"),
    ]


# ---- cluster -------------------------------------------------------------------------------------
class Trial:
    def __init__(self, cluster, relay):
        self.cluster, self.relay = cluster, relay
        self.node = cluster.node(1)
        self.number = 0
        self.lost_s = 0.0

    def ask(self, node, method, path, body=None):
        """Repeats a request until it succeeds. While a link is down, 503 and 504 are correct replies."""

        def executed():
            reply = node.ask(method, path, body, timeout=10)
            check(reply.status in (200, 201, 503, 504), f"node {node.id}:", reply)
            return reply.status < 300 and reply

        return wait_until(executed, PATIENCE, f"node {node.id} executes {method} {path}", ignore=NO_REPLY).json

    def count(self):
        return self.ask(self.node, "GET", CHANNEL)["last_seq"]

    def send_through(self, node):
        """Stores a message exactly once, with retries. Returns its seq."""
        self.number += 1
        return self.ask(node, "POST", CHANNEL + "/messages", {"payload": "hi", "client_msg_no": f"n-{self.number}"})[
            "message_seq"
        ]

    def record_request(self):
        """Records the frame in which node 2 asks node 1 to store a message."""

        def heard():
            self.cluster.transfer(0, self.node)
            self.relay.request = None
            self.ask(self.cluster.node(2), "POST", CHANNEL + "/messages", {"payload": WORD.decode()})
            return self.relay.request

        return wait_for(heard, "node 2 forwards a request to node 1")

    def repeat_request(self, prefix=lambda request: b""):
        """Sends a recorded request again, after prefix(request), and checks that node 1 executes it. Returns the
        request, the link, and the last seq before it. Node 1 hands the slot over when it finds that the link is bad.
        That attempt proves nothing, so another follows."""

        def term():
            return self.cluster.slot(self.cluster.leader(0), 0)["term"]

        def executed():
            request, first_term = self.record_request(), term()
            before, link = self.count(), self.relay.link()
            if self.cluster.leader(0) is not self.node:
                return None
            link.send(prefix(request) + request)
            wait_for(lambda: self.count() == before + 1 or term() != first_term, "node 1 executes it again")
            return term() == first_term and (request, link, before)

        return wait_for(executed, "node 1 leads while a request is repeated")

    def log_since(self, at):
        return re.findall(r"lost the link from a peer peer=2 .*", self.node.log_text()[at:])

    def run(self, rng, at):
        """Tests one kind of damage from the list."""
        request, _, before = self.repeat_request()
        name, data, words = damages(rng, request)[at]
        garbage = self.cluster.metric(self.node, "peer_garbage_total")
        elapse(self.lost_s + QUIET_S - time.monotonic())
        log_at = len(self.node.log_text())
        link = self.relay.link()
        link.send(data + request)
        wait_for(lambda: link.closed_by, f"{name}: the link is closed")
        self.lost_s = time.monotonic()
        equal(link.closed_by, "node 1", f"{name}: side that closed the link")
        seq = self.send_through(self.cluster.node(3))
        equal(seq, before + 2, f"{name}: seq of the next message, without the request after the damage")
        lines = wait_for(lambda: self.log_since(log_at), f"{name}: a log message")
        check(words in lines[0], f"{name}: the log should say '{words}':", lines)
        wait_for(lambda: self.cluster.metric(self.node, "peer_garbage_total") == garbage + 1, f"{name}: counted once")
        self.relay.link()
        for i, node in enumerate(self.cluster.nodes):
            equal(self.send_through(node), before + 3 + i, f"{name}: next seq through node {node.id}")

    def refuse(self, rng):
        """A valid request with an invalid command. Only the command is refused; the next request is
        executed."""

        def invalid(request):
            at = request.index(WORD) + rng.randrange(len(WORD))
            return sealed_with(request, at, bytes([request[at] ^ 1 << rng.randrange(8)]))

        _, link, _ = self.repeat_request(invalid)
        equal(link.closed_by, None, "side that closed the link after an invalid command")


def start(directory):
    """Starts the cluster. Node 2 connects to node 1 through the relay."""
    cluster = Cluster(directory, 3, slot_count=SLOTS, settings={"cluster": {"balance": "false", "tick": "200ms"}})
    relay = Relay(int(cluster.node(1).settings["cluster"]["listen"].split(":")[1]))
    first, second = cluster.node(1), cluster.node(2)
    first.settings["log"] = {"modules": ["net=debug"]}  # repeated warnings are left out
    first.write_config()
    second.settings["cluster"]["members"][0] = f"1@127.0.0.1:{relay.port}"
    second.write_config()
    return cluster, relay


def run(rng, seconds):
    """Tests each kind of damage once, regardless of the time, then random ones."""
    with tempfile.TemporaryDirectory(prefix="lethe-link-") as directory:
        cluster, relay = start(directory)
        try:
            cluster.start()
            tester, trial = Tester(cluster.node(1), rng, seconds), Trial(cluster, relay)
            kinds = len(damages(rng, frame(REQUEST, bytes(8))))
            while tester.sent < kinds or tester.goes_on():
                trial.run(rng, tester.sent if tester.sent < kinds else rng.randrange(kinds))
                tester.sent += 1
                tester.look()
            trial.refuse(rng)
            tester.answered = tester.sent
            tester.words = f", {kinds} kinds of damage, each closed its link"
            cluster.settle()
            for node in cluster.nodes:
                equal(node.stop(), 0, f"exit code of node {node.id}")
            return tester
        except Failure as fault:
            fault.add_note(cluster.node(1).log_tail())
            raise
        finally:
            cluster.close()
            relay.listener.close()
