# SPDX-License-Identifier: Apache-2.0
"""Health checks and operators get through, whatever clients do with their connections."""
import contextlib
import os
import re
import selectors
import socket
import tempfile
import threading

from tests.lib import LETHED, PATIENCE, Daemon, check, equal, run, wait_until

from .lib import MAKE_CERTS

LIMIT = 40
HELD = 125  # from each of two addresses: more than the limit, the lobby and the places of operators together
PROBE_TIMEOUT = 8  # less than the time after which the node closes a silent connection anyway
ROLES = {"ops": "admin", "scraper": "metrics", "guest": "read@2/guest-,write@2/guest-,delete@2/guest-"}
MINE = {"channel_type": 2, "channel_prefix": "guest-"}


@contextlib.contextmanager
def node_with(*flags, has_tokens=True, has_tls=False):
    """Yields a node, and the tokens by name."""
    with tempfile.TemporaryDirectory() as folder:
        tokens, authority = dict.fromkeys(ROLES), None
        if has_tokens:
            file = os.path.join(folder, "tokens")
            tokens = {
                name: run([LETHED, "token", "--name", name, "--roles", roles, "--file", file])[1].strip()
                for name, roles in ROLES.items()
            }
            flags += ("--auth-tokens-file", file)
        if has_tls:
            run([MAKE_CERTS, folder, "lethe", "1=127.0.0.1"])
            authority = os.path.join(folder, "ca.crt")
            flags += (
                "--http-tls-certificate",
                os.path.join(folder, "node-1.crt"),
                "--http-tls-key",
                os.path.join(folder, "node-1.key"),
            )
        with Daemon("--cluster-slot-count", "4", *flags, authority=authority) as node:
            yield node, tokens


def bearer(token):
    return {} if token is None else {"Authorization": "Bearer " + token}


def head(target, token=None, method="GET", more=""):
    lines = "".join(f"{name}: {value}\r\n" for name, value in bearer(token).items())
    return f"{method} {target} HTTP/1.1\r\nHost: localhost\r\n{lines}{more}\r\n".encode()


def connect(node, source, data):
    """Sends what fits into the buffers, and reads nothing."""
    sock = socket.socket()
    sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 2048)
    sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_MAXSEG, 536)  # keeps the node's send buffer small
    sock.bind((source, 0))
    sock.settimeout(PATIENCE)
    sock.connect(("127.0.0.1", node.port))
    sock.setblocking(False)
    with contextlib.suppress(BlockingIOError, ConnectionError):
        sock.send(data)
    return sock


@contextlib.contextmanager
def held(node, data, count=HELD):
    """One of the two addresses is also that of the operators."""
    with contextlib.ExitStack() as stack:
        yield [
            stack.enter_context(connect(node, source, data))
            for source in ("127.0.0.2", "127.0.0.1")
            for _ in range(count)
        ]


def check_operators(node, tokens, what):
    for path, token in (
        ("/livez", None),
        ("/readyz", None),
        ("/health", None),
        ("/metrics", tokens["scraper"]),
        ("/v1/admin/config", tokens["ops"]),
        ("/v1/cluster", tokens["ops"]),
    ):
        equal(node.ask("GET", path, headers=bearer(token), timeout=PROBE_TIMEOUT).status, 200, f"{path} beside {what}")


def gauge(node, tokens, name):
    text = node.ask("GET", "/metrics", headers=bearer(tokens["scraper"]), expect=200).body.decode()
    return int(re.search(rf"(?m)^lethe_{name} (\d+)$", text)[1])


def check_all_ways_to_hold(has_tokens):
    with node_with("--http-max-connections", str(LIMIT), has_tokens=has_tokens) as (node, tokens):
        guest = tokens["guest"]
        node.ask("PUT", "/v1/consumers/index", MINE, bearer(guest), expect=200)
        job = node.ask("POST", "/v1/messages:delete", MINE, bearer(guest), expect=202).json["id"]
        for what, data in {
            "silence": b"",
            "half a head": b"GET /livez HTTP/1.1\r\nX: ",
            "keep-alive": head("/livez"),
            "pipelined health checks": head("/readyz?verbose") * 300,
            "unread files": head("/openapi.json") * 20,
            "missing bodies": head("/livez", more="Content-Length: 9\r\n"),
            "waits for a job": head(f"/v1/jobs/{job}?wait_for=confirmed&wait=45s", guest),
        }.items():
            with held(node, data):
                check_operators(node, tokens, what)


def test_clients_hold_all_connections(_daemon):
    check_all_ways_to_hold(has_tokens=True)


def test_clients_hold_all_connections_without_tokens(_daemon):
    check_all_ways_to_hold(has_tokens=False)


def test_unfinished_handshakes(_daemon):
    with node_with("--http-max-connections", str(LIMIT), has_tls=True) as (node, tokens):
        with held(node, b"\x16\x03\x01\x02\x00\x01"):
            check_operators(node, tokens, "half a ClientHello")


def test_the_token_decides(_daemon):
    """At the same route, an operator is served and a client is not."""
    with node_with("--http-max-connections", str(LIMIT)) as (node, tokens):
        upload = head(
            "/v1/channels/2/guest-1/messages",
            tokens["guest"],
            "POST",
            "Content-Type: application/json\r\nContent-Length: 9\r\n",
        )
        with held(node, upload):
            for path in ("/v1/cluster", "/version", "/readyz?maintenance=0"):
                reply = node.ask("GET", path, headers=bearer(tokens["guest"]), expect=503)
                equal(reply.json["code"], "busy")
                reply = node.ask("GET", path, headers=bearer(tokens["ops"]), expect=200)
                equal(reply.headers["Connection"], "close")


def test_a_flood_closes_its_own_connections(_daemon):
    """A client opens a new connection for each one that the node closes. A slow health check outlasts hundreds."""

    def flood():
        while not has_ended.is_set():
            for key, _ in selector.select(0.05):
                selector.unregister(key.fileobj)
                key.fileobj.close()
                selector.register(connect(node, "127.0.0.2", b""), selectors.EVENT_READ)
                closed.append(key.fd)

    with node_with("--http-max-connections", str(LIMIT)) as (node, tokens), selectors.DefaultSelector() as selector:
        has_ended, closed, thread = threading.Event(), [], threading.Thread(target=flood)
        with held(node, b"", LIMIT):
            for _ in range(2 * HELD):
                selector.register(connect(node, "127.0.0.2", b""), selectors.EVENT_READ)
            thread.start()
            try:
                with connect(node, "127.0.0.3", b"GET /livez HTTP/1.1\r\n") as slow:
                    before = len(closed)
                    wait_until(lambda: len(closed) > before + 4 * HELD, PROBE_TIMEOUT, "the node closes the flood")
                    slow.settimeout(PATIENCE)
                    slow.sendall(b"Host: localhost\r\n\r\n")
                    check(slow.recv(100).startswith(b"HTTP/1.1 200"), "the slow health check has no reply")
                check_operators(node, tokens, "a flood")
            finally:
                has_ended.set()
                thread.join()
                for key in list(selector.get_map().values()):
                    key.fileobj.close()


def test_requests_without_a_token_take_no_memory(_daemon):
    with node_with("--http-max-inflight-bytes", "8MiB") as (node, tokens):
        for target in ("/openapi.json", "/ui/app.js", "/openapi.json?pretty"):
            with held(node, head(target) * 20, 100) as socks, selectors.DefaultSelector() as selector:
                for sock in socks:
                    selector.register(sock, selectors.EVENT_READ)
                wait_until(lambda s=socks, r=selector: len(r.select(0)) == len(s), PATIENCE, "all replies have begun")
                equal(gauge(node, tokens, "http_inflight_bytes"), 0, target)
                node.ask(
                    "POST",
                    "/v1/channels/2/guest-1/messages",
                    {"payload": "a" * 900000},
                    bearer(tokens["guest"]),
                    expect=201,
                )
                node.ask("GET", "/v1/channels/2/guest-1/messages", headers=bearer(tokens["guest"]), expect=200)
                for path in ("/ui/", "/openapi.json", "/readyz"):
                    node.ask("GET", path, expect=200)


def test_a_wait_for_a_job_does_not_grow(_daemon):
    """Each wait reads all 64 slots about ten times. If it kept the memory of each reading, these would get 503."""
    with Daemon("--http-max-inflight-bytes", "8MiB") as node, contextlib.ExitStack() as stack:
        node.ask("PUT", "/v1/consumers/index", MINE, expect=200)
        job = node.ask("POST", "/v1/messages:delete", MINE, expect=202).json["id"]
        request = head(f"/v1/jobs/{job}?wait_for=confirmed&wait=3s")
        for sock in [stack.enter_context(connect(node, "127.0.0.1", request)) for _ in range(40)]:
            sock.settimeout(PATIENCE)
            equal(sock.recv(12), b"HTTP/1.1 200", "the reply to a wait")
