# SPDX-License-Identifier: Apache-2.0
"""Streams of single messages: POST /v1/messages:stream."""
import http.client
import json
import os
import signal
import socket
import subprocess
import tempfile
import threading
import time

from ..cluster.lib import Daemon, Reply, check, equal, wait_until
from .lib import MAKE_CERTS, Client, path_of, seqs
from .test_access import Guarded
from .test_reload import Reloaded

ASKS = {"Connection": "Upgrade", "Upgrade": "ndjson"}


def message(channel, payload="hi", **more):
    return {"channel_type": channel[0], "channel_id": channel[1], "payload": payload, **more}


class Stream:
    """Sends lines and reads their answers."""

    def __init__(self, daemon, headers=None):
        made = http.client.HTTPSConnection if daemon.trust else http.client.HTTPConnection
        options = {"context": daemon.trust} if daemon.trust else {}
        self.connection = made("127.0.0.1", daemon.port, timeout=40, **options)
        self.connection.request("POST", "/v1/messages:stream", headers={**ASKS, **(headers or {})})
        reply = self.connection.getresponse()
        Client.replies.append(Reply("POST", "/v1/messages:stream", reply.status,
                                    {k.lower(): v for k, v in reply.getheaders()}, b""))
        equal(reply.status, 101)
        self.sock = self.connection.sock
        self.answers = self.sock.makefile("r", encoding="utf-8")

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.answers.close()
        self.connection.close()

    def send(self, *lines):
        self.sock.sendall("".join((line if isinstance(line, str) else json.dumps(line)) + "\n" for line in lines).encode())

    def read(self):
        line = self.answers.readline()
        check(line.endswith("\n"), "the connection ended in the line", repr(line))
        return json.loads(line)

    def ask(self, *lines):
        self.send(*lines)
        return [self.read() for _ in lines]

    def expect_end(self, code=None, **counts):
        """Reads the last line, after which the server closes the connection."""
        last = self.read()
        check(last.get("done") is True, last)
        equal(last.get("code"), code, last)
        equal({name: last[name] for name in counts}, counts)
        equal(self.answers.readline(), "")


def test_needs_an_upgrade(daemon):
    client = Client(daemon)
    for headers in ({}, {"Upgrade": "ndjson"}, {"Connection": "Upgrade"}, {**ASKS, "Upgrade": "websocket"},
                    {**ASKS, "Upgrade": "ndjson2"}):
        reply = client.ask("POST", "/v1/messages:stream", headers=headers, expect=426)
        equal((reply.json["code"], reply.headers["upgrade"]), ("upgrade_required", "ndjson"))
    with Stream(daemon, {"Connection": "keep-alive, upgrade", "Upgrade": "websocket, NDJSON"}) as stream:
        equal(stream.ask(message((2, "stream-ask")))[0]["status"], 201)


def test_answers_in_order(daemon):
    """Answers are those of a batch. Bad lines get an error, and the stream continues."""
    channel = (2, "stream-order")
    with Stream(daemon) as stream:
        got = stream.ask(message(channel, "a", client_msg_no="1"), "no JSON", "[]", {"payload": ""},
                         message(channel, 1), message(channel, "b", colour="red"),
                         message(channel, "a", client_msg_no="1"), message(channel, "b", client_msg_no="1"),
                         message(channel, "", expected_last_seq=9), message(channel, "", expected_last_seq=1),
                         message((2, "stream-other"), {"a": [1]}))
        equal([answer["status"] for answer in got], [201, 400, 400, 400, 400, 400, 200, 422, 412, 201, 201])
        check(all("code" in answer and "detail" in answer for answer in got if answer["status"] >= 400), got)
        equal((got[6]["duplicate"], got[6]["message_seq"], got[9]["message_seq"]), (True, 1, 2))
        batch = Client(daemon).post("/v1/messages:batch", {"messages": [message(channel)]}, expect=200)
        equal(set(got[0]) - {"client_msg_no"}, set(batch.json["results"][0]))
        stream.sock.shutdown(socket.SHUT_WR)
        stream.expect_end(ok=4, failed=7)
    equal([(m["message_seq"], m["payload_encoding"], m["payload"]) for m in Client(daemon).page(channel)["messages"]],
          [(1, "utf8", "a"), (2, "utf8", ""), (3, "utf8", "hi")])


def test_parts_of_lines(daemon):
    """A line may arrive in any parts, also together with the request. Blank lines are ignored. The last line needs no
    end, but must be complete."""
    channel = (2, "stream-parts")
    line = json.dumps(message(channel, "é" * 40), ensure_ascii=False).encode() + b"\n"
    head = b"POST /v1/messages:stream HTTP/1.1\r\nHost: x\r\nConnection: Upgrade\r\nUpgrade: ndjson\r\n\r\n"
    for ends, wanted in ((line[:-1], 3), (line[:-5], 2)):
        with socket.create_connection(("127.0.0.1", daemon.port), timeout=20) as sock:
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            sock.sendall(head + line + line[:30])
            for at in range(30, len(line)):
                sock.sendall(line[at:at + 1])
            sock.sendall(b"\n  \r\n" + ends)
            sock.shutdown(socket.SHUT_WR)
            got = b"".join(iter(lambda s=sock: s.recv(65536), b""))
        check(got.startswith(b"HTTP/1.1 101 "), got)
        answers = [json.loads(text) for text in got.partition(b"\r\n\r\n")[2].splitlines()]
        equal([answer.get("status") for answer in answers], [201] * wanted + [400] * (3 - wanted) + [None])
        equal((answers[-1]["ok"], answers[-1]["failed"]), (wanted, 3 - wanted))


def run_pipelined(daemon, channels, count):
    """Sends many lines without waiting, while another thread reads the answers."""
    with Stream(daemon) as stream:
        lines = [message(channels[i % len(channels)], str(i)) for i in range(count)]
        sender = threading.Thread(target=stream.send, args=lines)
        sender.start()
        got = [stream.read() for _ in lines]
        sender.join()
        equal([(answer["channel_id"], answer["status"]) for answer in got],
              [(line["channel_id"], 201) for line in lines])
    client = Client(daemon)
    for i, channel in enumerate(channels):
        wanted = [str(n) for n in range(i, count, len(channels))]
        equal([answer["message_seq"] for answer in got[i::len(channels)]], list(range(1, len(wanted) + 1)))
        stored = [m["payload"] for start in range(1, len(wanted) + 1, 1000)
                  for m in client.page(channel, f"from_seq={start}&limit=1000")["messages"]]
        equal(stored, wanted, channel)


def test_thousands_of_lines(daemon):
    run_pipelined(daemon, [(2, f"stream-many-{i}") for i in range(7)], 21000)


def test_clients_that_disappear(daemon):
    """Complete lines of a client that disappears are stored or not, and those that were answered are stored."""
    channel, client = (2, "stream-close"), Client(daemon)
    answered = 0
    for i in range(60):
        with Stream(daemon) as stream:
            stream.send(*[message(channel, client_msg_no=f"{i}-{n}") for n in range(50)], '{"channel')
            for n in range(i % 7):
                equal(stream.read()["status"], 201)
                answered += 1
    page = client.page(channel, "limit=10000")
    numbers = [m["client_msg_no"] for m in page["messages"]]
    check(answered <= len(numbers) == len(set(numbers)), len(numbers))
    for i in range(60):
        mine = [number for number in numbers if number.startswith(f"{i}-")]
        equal(mine, [f"{i}-{n}" for n in range(len(mine))], "a prefix of the lines is stored, in order")
        check(len(mine) >= i % 7, i, mine)


def test_slow_reader(daemon):
    """A client that does not read its answers is not read either. Others are served."""
    lines = "".join(json.dumps(message((2, "stream-slow"))) + "\n" for _ in range(1000)).encode()
    with Stream(daemon) as stream:
        stream.sock.settimeout(1)
        sent, end = 0, time.monotonic() + 60
        try:
            while time.monotonic() < end:
                sent += stream.sock.send(lines)
        except TimeoutError:
            Client(daemon).send((2, "stream-fast"))
            check(sent < 64 * 2**20, f"the server has taken {sent} bytes without an answer being read")
            return
    check(False, "the server still reads")


def test_limits(_daemon):
    with Reloaded("http: {max_body_bytes: 4KiB, max_message_bytes: 2KiB}\n") as it:
        channel = (2, "stream-limits")
        with Stream(it.daemon) as stream:
            equal([a["status"] for a in stream.ask(message(channel, "a" * 3000), message(channel))], [413, 201])
            stream.send(message(channel), message(channel, "a" * 4400), message(channel))
            equal(stream.read()["status"], 201)
            stream.expect_end("too_large", ok=2, failed=1)
        with Stream(it.daemon) as stream:
            stream.send("x" * 5000)
            stream.expect_end("too_large", ok=0, failed=0)
        equal(seqs(it.client.page(channel)), [1, 2])


def test_too_many_streams(_daemon):
    """Streams take at most half of the connections, and those of one address three quarters of these."""
    with Reloaded("http: {max_connections: 8}\n") as it:
        streams = [Stream(it.daemon) for _ in range(3)]
        reply = it.client.ask("POST", "/v1/messages:stream", headers=ASKS, expect=503)
        equal(reply.json["code"], "busy")
        for stream in streams:
            equal(stream.ask(message((2, "stream-full")))[0]["status"], 201)
            stream.connection.close()
            stream.answers.close()
        end = time.monotonic() + 10
        while it.client.ask("POST", "/v1/messages:stream", expect=426) and time.monotonic() < end:
            with socket.create_connection(("127.0.0.1", it.daemon.port), timeout=5) as sock:
                sock.sendall(b"POST /v1/messages:stream HTTP/1.1\r\nHost: x\r\nConnection: Upgrade\r\nUpgrade: ndjson\r\n\r\n")
                if sock.recv(100).startswith(b"HTTP/1.1 101"):
                    return
        check(False, "the places of closed streams stay taken")


def test_tokens(_daemon):
    """Rights count for each line. A revoked token ends the stream at once."""
    with Guarded() as it:
        equal(it.ask("ops", "POST", "/v1/messages:stream", expect=403).json["code"], "forbidden")
        it.ask(None, "POST", "/v1/messages:stream", expect=401)
        subprocess.run(["sed", "-i", "s/^part *read@2.room-/part read@2\\/room-,write@2\\/room-/", it.file], check=True)
        it.daemon.reload("reloaded the tokens")
        part = {"Authorization": f"Bearer {it.tokens['part']}"}
        app = {"Authorization": f"Bearer {it.tokens['app']}"}
        with Stream(it.daemon, part) as limited, Stream(it.daemon, app) as other:
            got = limited.ask(message((2, "room-1")), message((2, "other")), message((2, "room-2")))
            equal([answer["status"] for answer in got], [201, 403, 201])
            equal(other.ask(message((2, "other")))[0]["status"], 201)
            subprocess.run(["sed", "-i", "/^part/d", it.file], check=True)
            it.daemon.process.send_signal(signal.SIGHUP)
            limited.expect_end("unauthorized", ok=2, failed=1)
            equal(other.ask(message((2, "other")))[0]["status"], 201)


def test_server_stops(_daemon):
    """Every line is answered, or comes after the last line and is not stored."""
    channel, got = (2, "stream-stop"), {}

    def drive(index, stream):
        answers = got[index] = []
        while not answers or "done" not in answers[-1]:
            try:
                stream.send(*[message(channel, client_msg_no=f"{index}-{len(answers)}-{n}") for n in range(20)])
            except OSError:
                pass  # the last line has been sent
            for _ in range(20):
                answers.append(stream.read())
                if "done" in answers[-1]:
                    break

    with Daemon() as daemon:
        streams = [Stream(daemon) for _ in range(5)]
        threads = [threading.Thread(target=drive, args=pair) for pair in enumerate(streams)]
        idle = Stream(daemon)
        for thread in threads:
            thread.start()
        time.sleep(0.5)
        daemon.process.send_signal(signal.SIGTERM)
        idle.expect_end("draining", ok=0, failed=0)
        idle.connection.close()
        for thread in threads:
            thread.join(20)
        for stream in streams:
            stream.connection.close()
        equal(daemon.process.wait(60), 0)
        daemon.restart()
        client, stored = Client(daemon), set()
        after, last = 0, client.get(path_of(channel)).json["last_seq"]
        while after < last:
            stored |= {m["client_msg_no"] for m in client.page(channel, f"after_seq={after}&limit=10000")["messages"]}
            after += 10000
        answered = {answer["client_msg_no"] for answers in got.values() for answer in answers if answer.get("status") == 201}
        equal([answers[-1]["code"] for answers in got.values()], ["draining"] * 5)
        equal(stored, answered)


def test_tls(_daemon):
    with tempfile.TemporaryDirectory() as folder:
        subprocess.run([MAKE_CERTS, folder, "stream", "1"], check=True, capture_output=True)
        certificate, key = (os.path.join(folder, name) for name in ("node-1.crt", "node-1.key"))
        with Daemon("--http-tls-certificate", certificate, "--http-tls-key", key, authority=os.path.join(folder, "ca.crt")) as daemon:
            run_pipelined(daemon, [(2, "stream-tls-1"), (2, "stream-tls-2")], 20000)
            with Stream(daemon) as stream:
                equal([a["status"] for a in stream.ask(message((2, "s"), "a" * 900000), "?")], [201, 400])
            # A client that is gone frees its place soon.
            ended = b'lethe_http_requests_total{route="send_stream",code="1xx"} 2'
            wait_until(lambda: ended in Client(daemon).get("/metrics").body, 60, "the stream has ended", pause=0.1)
            with Stream(daemon) as stream:
                daemon.process.send_signal(signal.SIGTERM)
                stream.expect_end("draining", ok=0, failed=0)
