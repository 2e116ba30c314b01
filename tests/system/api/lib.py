# SPDX-License-Identifier: Apache-2.0
"""Shared by the API tests: a client that records every reply, and requests as bytes."""
import base64
import os
import re
import socket
import time
import urllib.parse

from tests.lib import BIN, ROOT, Connection, Reply, equal, run

MAKE_CERTS = os.path.join(ROOT, "scripts", "make-certs")
NDJSON = {"Content-Type": "application/x-ndjson"}


def seconds_ago(seconds):
    """Returns a timestamp. A short sleep cannot put messages in order, because the cluster time of each node may be
    wrong by half a round trip."""
    return int((time.time() - seconds) * 1000)


class Client(Connection):
    """Keeps one connection open. Every reply is recorded in Client.replies for the last test."""

    replies = []

    def __init__(self, daemon, record=True):
        super().__init__(daemon.port, 50, daemon.trust)  # the longest wait of a request is 45 s
        self.record = record

    def exchange(self, method, target, body, headers):
        reply = super().exchange(method, target, body, headers)
        reply.headers = {name.lower(): value for name, value in reply.headers.items()}
        if self.record:
            Client.replies.append(reply)
        return reply

    def get(self, target, headers=None, expect=None):
        return self.ask("GET", target, headers=headers, expect=expect)

    def post(self, target, body, headers=None, expect=None):
        return self.ask("POST", target, body, headers, expect)

    def delete(self, target, headers=None, expect=None):
        return self.ask("DELETE", target, headers=headers, expect=expect)

    def clear(self, channel, headers=None, expect=200):
        return self.post(f"{path_of(channel)}/deletes", {"keep": 0}, headers, expect)

    def send(self, channel, payload="hi", expect=201, **more):
        return self.post(f"{path_of(channel)}/messages", {"payload": payload, **more}, expect=expect).json

    def fill(self, channel, count):
        """Sends count messages with the payloads "1", "2", ..."""
        for start in range(1, count + 1, 1000):
            batch = [{"payload": str(n)} for n in range(start, min(start + 1000, count + 1))]
            reply = self.post(f"{path_of(channel)}/messages:batch", {"messages": batch}, expect=200)
            equal(reply.json["failed_count"], 0, "failed")

    def leader(self, channel):
        """The node that leads the channel's slot. In these tests, it has the only replica."""
        slot = self.get(path_of(channel), expect=200).json["slot"]
        return self.get(f"/v1/slots/{slot}", expect=200).json["leader"]

    def page(self, channel, query=""):
        return self.get(f"{path_of(channel)}/messages{'?' if query else ''}{query}", expect=200).json


def crc32c(data):
    crc = 0xFFFFFFFF
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = (crc >> 1) ^ (0x82F63B78 if crc & 1 else 0)
    return crc ^ 0xFFFFFFFF


def varint(number):
    ret = b""
    while number > 127:
        ret += bytes([number & 127 | 128])
        number >>= 7
    return ret + bytes([number])


def forged_cursor(cursor, numbers, name):
    """Returns a cursor of the same list with other contents and a valid checksum (src/http/request/cursor.c)."""
    head = base64.urlsafe_b64decode(cursor + "=" * (-len(cursor) % 4))[:9]
    data = head + b"".join(varint(n) for n in numbers + [0] * (6 - len(numbers))) + varint(len(name)) + name
    return base64.urlsafe_b64encode(data + crc32c(data).to_bytes(4, "little")).decode().rstrip("=")


def path_of(channel):
    return "/v1/channels/%d/%s" % (channel[0], urllib.parse.quote(channel[1], safe=""))


def seqs(page):
    return [message["message_seq"] for message in page["messages"]]


def raw(daemon, data, seconds=40):
    """Sends bytes unchanged. Returns what is received until the connection ends or a reply is complete."""
    with socket.create_connection(("127.0.0.1", daemon.port), timeout=seconds) as sock:
        try:
            sock.sendall(data)
        except ConnectionError:  # the server has refused the first part
            pass
        got = b""
        try:
            while True:
                head, mark, body = got.partition(b"\r\n\r\n")
                length = re.search(rb"(?i)content-length: *(\d+)", head)
                if mark and length and len(body) >= int(length[1]):
                    break
                more = sock.recv(65536)
                if not more:
                    break
                got += more
        except (TimeoutError, ConnectionError):
            pass
    status = re.match(rb"HTTP/1\.\d (\d+)", got)
    record_raw(data, got)
    return (int(status[1]) if status else 0), got


def record_raw(data, got):
    """Records the reply to a request sent as bytes, unless the HTTP library refused the request by itself."""
    asked = re.match(rb"([A-Z]+) (/[!-~]*) HTTP/1\.1\r\n", data)
    head, _, body = got.partition(b"\r\n\r\n")
    start, *lines = head.decode("latin-1").split("\r\n")
    headers = {name.lower(): value.strip() for name, _, value in (line.partition(":") for line in lines)}
    if asked and "x-request-id" in headers:
        Client.replies.append(Reply(asked[1].decode(), asked[2].decode(), int(start.split()[1]), headers, body))


def lethectl(daemon, words):
    """Runs a shell command line in which `lethectl` talks to the daemon."""
    return run(
        ["bash", "-c", "set -o pipefail; " + words],
        may_fail=True,
        LETHE_SERVER=daemon.address,
        PATH=BIN + ":" + os.environ["PATH"],
    )


def all_channels(daemon):
    """Returns every channel with its numbers of messages and deletes: two equal results mean that nothing was written
    in between. The digests of slots would not do: the server removes expired data by itself."""
    client, ret, cursor = Client(daemon, record=False), [], ""
    while cursor is not None:
        page = client.get(
            f"/v1/channels?limit=1000&cursor={cursor}" if cursor else "/v1/channels?limit=1000", expect=200
        ).json
        ret += page["channels"]
        cursor = page["next_cursor"]
    return ret
