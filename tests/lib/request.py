# SPDX-License-Identifier: Apache-2.0
"""HTTP requests to servers on loopback. Without a complete reply, a request raises one of NO_REPLY."""
import contextlib
import http.client
import json

from .checks import NO_REPLY, PATIENCE, check, wait_until

JSON = {"Content-Type": "application/json"}


class Reply:
    def __init__(self, method, target, status, headers, body):
        self.method, self.target, self.status = method, target, status
        self.headers, self.body = headers, body

    @property
    def type(self):
        return self.headers.get("content-type", "").split(";")[0]

    @property
    def json(self):
        return json.loads(self.body)

    @property
    def lines(self):
        return [json.loads(line) for line in self.body.decode().split("\n") if line]

    def expect(self, status):
        """Fails if the reply has another status, unless that is None."""
        check(status in (None, self.status), f"wanted {status}:", self)
        return self

    def __repr__(self):
        return f"{self.method} {self.target} -> {self.status} {self.body[:300]!r}"


class Connection:
    """Stays open between requests. trust: an ssl.SSLContext for https. network: a netns.Namespace to connect from."""

    def __init__(self, port, timeout=PATIENCE, trust=None, network=contextlib.nullcontext()):
        self.network = network
        self.http = (
            http.client.HTTPConnection("127.0.0.1", port, timeout=timeout)
            if trust is None
            else http.client.HTTPSConnection("127.0.0.1", port, timeout=timeout, context=trust)
        )

    def exchange(self, method, target, body, headers):
        """Sends exactly this body and these headers."""
        try:
            if self.http.sock is None:
                with self.network:
                    self.http.connect()
            self.http.request(method, target, body=body, headers=headers)
            reply = self.http.getresponse()
            return Reply(method, target, reply.status, reply.headers, reply.read())
        except NO_REPLY:
            self.close()
            raise

    def ask(self, method, target, body=None, headers=None, expect=None):
        """body: a JSON value, text or bytes; its type is JSON unless the headers name another. expect: the status."""
        if isinstance(body, (dict, list)):
            body = json.dumps(body)
        if isinstance(body, str):
            body = body.encode()
        return self.exchange(method, target, body, {**({} if body is None else JSON), **(headers or {})}).expect(expect)

    def close(self):
        self.http.close()


def ask(port, method, target, body=None, headers=None, expect=None, **options):
    """Connection.ask on a new connection."""
    with contextlib.closing(Connection(port, **options)) as connection:
        return connection.ask(method, target, body, headers, expect)


def wait_job(server, path, timeout=PATIENCE):
    """Waits until the job at this path has ended, and returns it. server: a Node or a Connection."""

    def ended():
        job = server.ask("GET", path, expect=200).json
        return job["state"] not in ("queued", "running") and job

    return wait_until(ended, timeout, f"{path} has ended")
