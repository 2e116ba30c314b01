# SPDX-License-Identifier: Apache-2.0
"""Many busy connections, clients that disconnect, and slow clients."""
import resource
import selectors
import signal
import socket
import threading
import time

from tests.lib import PATIENCE, Daemon, Failure, check, elapse, equal, stays, wait_until

from .lib import Client

REQUEST = b"GET /v1/channels/3/busy/messages?limit=1&consistency=local HTTP/1.1\r\nHost: x\r\n\r\n"
BODY = b'{"payload":"text"}'
SEND = (
    b"POST /v1/channels/3/busy/messages HTTP/1.1\r\nHost: x\r\nContent-Type: application/json\r\n"
    b"Content-Length: %d\r\n\r\n%s" % (len(BODY), BODY)
)
OTHER_FILES = 256  # of the daemon, or of this process


class Busy:
    """A connection that sends the next request as soon as it has a reply."""

    def __init__(self, port, request):
        self.sock = socket.create_connection(("127.0.0.1", port), timeout=20)
        self.sock.setblocking(False)
        self.request, self.got, self.answers, self.served = request, b"", 0, 0

    def ask(self):
        self.sock.send(self.request)

    def read(self):
        """Returns whether a whole reply was received."""
        data = self.sock.recv(65536)
        if not data:
            raise Failure("the server closed a busy connection")
        self.got += data
        head, mark, body = self.got.partition(b"\r\n\r\n")
        if not mark:
            return False
        length = int(head.lower().split(b"content-length:")[1].split(b"\r\n")[0])
        if len(body) < length:
            return False
        is_refused = b'"queue_full"' in body  # allowed under load, but not counted as served
        if not is_refused and not head.startswith((b"HTTP/1.1 200", b"HTTP/1.1 201")):
            raise Failure(f"{head[:20]} {body}")
        self.got, self.answers = b"", self.answers + 1
        self.served += not is_refused
        return True


def run_busy(daemon, count, request, seconds):
    """Keeps count connections busy for some seconds. None of them may stall."""
    connections = [Busy(daemon.port, request) for _ in range(count)]
    selector = selectors.DefaultSelector()
    for connection in connections:
        selector.register(connection.sock, selectors.EVENT_READ, connection)
        connection.ask()
    open_requests, end = count, time.monotonic() + seconds
    while open_requests > 0:
        events = selector.select(15)
        if not events:
            raise Failure(f"{open_requests} of {count} connections stall")
        for key, _ in events:
            if key.data.read():
                if time.monotonic() < end or key.data.answers < 2:
                    key.data.ask()
                else:
                    open_requests -= 1
    for connection in connections:
        connection.sock.close()
    served = sum(connection.served for connection in connections)
    check(served >= 128, f"only {served} requests were served")


def test_128(daemon):
    run_busy(daemon, 128, REQUEST, 2)
    run_busy(daemon, 128, SEND, 1)


def test_256(daemon):
    run_busy(daemon, 256, REQUEST, 2)
    run_busy(daemon, 256, SEND, 1)


def test_512(daemon):
    run_busy(daemon, 512, REQUEST, 2)
    run_busy(daemon, 512, SEND, 1)


def test_1024(daemon):
    """The usual soft limit of open files is 1,024. If the hard limit is as low, it sets the number of connections."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    limit = max(soft, min(hard, 1024 + OTHER_FILES))
    resource.setrlimit(resource.RLIMIT_NOFILE, (limit, hard))
    count = min(1024, limit - OTHER_FILES, hard // 2 - hard // 64)  # the daemon keeps descriptors for its store
    run_busy(daemon, count, REQUEST, 3)
    run_busy(daemon, count, SEND, 2)


def test_clients_disconnect(daemon):
    """A thousand clients disconnect at random moments."""
    for n in range(1000):
        sock = socket.create_connection(("127.0.0.1", daemon.port), timeout=10)
        sock.sendall(SEND[: len(SEND) * (n % 11) // 10])
        sock.close()
    Client(daemon).get("/livez", expect=200)


def test_slow_clients(daemon):
    """Clients that send one byte at a time are disconnected, and do not delay others."""
    slow = []
    for start in (b"GET /livez HTTP/1.1\r\nX: ", SEND[: -len(BODY)]):
        for _ in range(50):
            sock = socket.create_connection(("127.0.0.1", daemon.port), timeout=10)
            sock.sendall(start)
            slow.append(sock)
    client, alive, served_beside = Client(daemon), set(slow[:50]), []

    def are_gone():
        client.get("/livez", expect=200)
        for sock in list(alive):
            try:
                sock.sendall(b"y")
            except OSError:
                alive.discard(sock)
        served_beside.append(len(alive))
        return not alive

    wait_until(are_gone, PATIENCE, "the slow clients are disconnected", pause=0.5)
    for sock in slow:
        sock.close()
    # Only the second write to a closed connection fails.
    equal(served_beside[1], 50, "slow clients that were still connected after the first reply to a fast one")


def test_long_upload(_daemon):
    """A body that keeps arriving is served, although it takes longer than http.request_timeout."""
    with Daemon("--http-request-timeout", "4s") as daemon:
        with socket.create_connection(("127.0.0.1", daemon.port), timeout=20) as sock:
            sock.sendall(
                b"POST /v1/channels/2/upload/messages HTTP/1.1\r\nHost: localhost\r\n"
                b"Content-Type: application/octet-stream\r\nContent-Length: 90000\r\n\r\n"
            )
            for _ in range(45):
                sock.sendall(b"a" * 2000)
                elapse(0.1)
            reply = sock.recv(65536)
        check(reply.startswith(b"HTTP/1.1 201"), reply)
        equal(Client(daemon).page((2, "upload"))["last_seq"], 1)


def test_stops_with_waiting_reads(_daemon):
    """A read that waits for a distant index gets a reply when the server stops, and does not delay the stop. A read
    whose index is reached gets its reply at once."""
    answers = {}

    def ask(name, target):
        try:
            answers[name] = Client(waited, record=False).get(target)
        except OSError as fault:
            answers[name] = fault

    with Daemon("--http-request-timeout", "60s", "--node-stop-timeout", "60s") as waited:
        sent = Client(waited, record=False).send((1, "waits"))
        target = "/v1/channels/1/waits/messages?min_index="
        readers = [
            threading.Thread(target=ask, args=(name, f"{target}{index}&consistency={name}"))
            for name, index in [("linearizable", 10**9), ("local", 10**9)]
        ]
        readers.append(threading.Thread(target=ask, args=("soon", f"{target}{sent['log_index'] + 1}")))
        for reader in readers:
            reader.start()
        stays(lambda: not answers, 0.6, "the reads wait")  # longer than one slice of the wait
        Client(waited, record=False).send((1, "waits"))
        readers[-1].join(30)
        equal(answers["soon"].json["last_seq"], 2)
        waited.process.send_signal(signal.SIGTERM)
        for reader in readers:
            reader.join(30)
        for name in ("linearizable", "local"):
            equal((answers[name].status, answers[name].json["code"]), (503, "stopping"), name)
        equal(waited.process.wait(30), 0)  # long before either timeout
