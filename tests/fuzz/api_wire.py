# SPDX-License-Identifier: Apache-2.0
"""Sends requests as bytes, and parses what comes back. A reply can be incomplete, because streams do not end."""
import contextlib
import re
import select
import socket
import time

from tests.lib import PATIENCE, Reply, check

STATUS_LINE = re.compile(rb"HTTP/1\.[01] (\d{3})[^\r\n]*\r\n")


def split_body(headers, data):
    """Returns the body, and the bytes after it. These are None if the body is incomplete."""
    if headers.get("transfer-encoding") != "chunked":
        if "content-length" not in headers:  # it ends with the connection
            return data, None
        size = int(headers["content-length"])
        return data[:size], data[size:] if len(data) >= size else None
    chunks, at = [], 0
    while (end := data.find(b"\r\n", at)) >= 0:
        size = int(data[at:end], 16)
        chunks.append(data[end + 2 : end + 2 + size])
        at = end + 2 + size + 2
        if size == 0 and at <= len(data):
            return b"".join(chunks), data[at:]
    return b"".join(chunks), None


def split_reply(method, target, data):
    """Returns the first reply, and the bytes after it. The reply is None if its head is incomplete, the bytes if its
    body is."""
    head, mark, rest = data.partition(b"\r\n\r\n")
    if not mark:
        return None, None
    first = STATUS_LINE.match(data)
    check(first, "the reply is not HTTP:", data[:200])
    status, lines = int(first[1]), head.decode("latin-1").split("\r\n")[1:]
    if status == 100:
        return split_reply(method, target, rest)
    headers = {name.lower(): value.strip() for name, _, value in (line.partition(":") for line in lines)}
    body, rest = (b"", rest) if method == "HEAD" or status in (204, 304) else split_body(headers, rest)
    return Reply(method, target, status, headers, body), rest


class Exchange:
    """One request on a connection, and what has been received for it."""

    def __init__(self, request, link=None):
        self.request, self.sent = request, request.wire()
        self.received, self.is_closed = b"", False
        self.reply = self.rest = None  # as split_reply returns them
        line = re.match(rb"([A-Z]+) (/[!-~]*) HTTP/1\.[01]\r\n", self.sent)
        self.method, self.target = (line[1].decode(), line[2].decode()) if line else (request.method, None)
        self.link = link or socket.create_connection(("127.0.0.1", request.node.port), timeout=PATIENCE)
        with contextlib.suppress(ConnectionError):  # the node has refused the first part; its reply may be readable
            self.link.sendall(self.sent)

    def is_complete(self):
        return self.rest is not None

    def receive(self, seconds, is_enough=is_complete):
        """Reads until is_enough(self), the end of the connection, or the end of the time."""
        end = time.monotonic() + seconds
        while not is_enough(self) and not self.is_closed:
            if not select.select([self.link], [], [], max(end - time.monotonic(), 0))[0]:
                return
            try:
                data = self.link.recv(1 << 20)
            except ConnectionError:
                data = b""
            self.is_closed = not data
            self.received += data
            self.reply, self.rest = split_reply(self.method, self.target, self.received)

    def can_be_reused(self):
        is_sound = self.request.damaged is None and self.rest == b""
        return is_sound and self.reply.headers.get("connection", "").lower() != "close"
