# SPDX-License-Identifier: Apache-2.0
"""The Python client's own connections, against servers that behave as proxies do. Arguments: a certificate for
localhost, and its key."""
import asyncio
import contextlib
import gzip
import http.server
import socket
import ssl
import sys
import threading
import unittest.mock

import uvloop

import lethe

CERTIFICATE, KEY = sys.argv[1:]
PATIENCE = 60
LARGE = "x" * (7 << 20)
ASKED = "x" * lethe.sockets.MAX_UNASKED_BYTES  # too large with its quotes
closed = threading.Semaphore(0)
ended = threading.Event()


class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def log_message(self, *_):
        pass

    def reply(self, status, body, **headers):
        self.send_response(status)
        for name, value in ({"Content_Type": "text/plain", "Content_Length": len(body)} | headers).items():
            self.send_header(name.replace("_", "-"), value)
        self.end_headers()
        self.wfile.write(body)

    def handle_expect_100(self):
        if self.path == "/refused":  # as a node does with a wrong token
            self.reply(401, b"", Connection="close")
            return False
        if self.path in ("/old", "/never"):  # as Squid before version 3.2
            self.reply(417, b"")
            return False
        return self.path == "/deaf" or super().handle_expect_100()

    def do_POST(self):
        if self.path == "/refused":
            return self.reply(401, b"", Connection="close")
        size = len(self.rfile.read(int(self.headers["Content-Length"])))
        self.reply(417 if self.path == "/never" else 200, b"%d" % size)

    def do_GET(self):
        if self.path == "/gzip":
            self.reply(200, gzip.compress(LARGE.encode()), Content_Encoding="gzip")
        elif self.path == "/cut":
            self.reply(200, b"a", Content_Length=2, Connection="close")
        elif self.path == "/silent":
            ended.wait(PATIENCE)
        elif self.path == "/twice":
            self.wfile.write(b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n" * 2)
        else:
            self.reply(200, f"{self.client_address[1]} {self.path}".encode())
        if self.path == "/last":
            self.connection.shutdown(socket.SHUT_WR)
            self.close_connection = True
            closed.release()


class Server(http.server.ThreadingHTTPServer):
    def handle_error(self, *arguments):
        if not isinstance(sys.exception(), OSError):  # the client closes some connections in the middle
            super().handle_error(*arguments)


@contextlib.contextmanager
def serving(scheme):
    with Server(("127.0.0.1", 0), Handler) as server:
        if scheme == "https":
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.load_cert_chain(CERTIFICATE, KEY)
            server.socket = context.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, args=(0.02,)).start()
        try:
            yield f"{scheme}://localhost:{server.server_port}"
        finally:
            server.shutdown()


def check_all(url, client_class, finish):
    trusting = ssl.create_default_context(cafile=CERTIFICATE)

    def client_of(url=url, verify=trusting, timeout=PATIENCE):
        client = client_class(url, verify=verify, timeout=timeout, retry_for=0)
        stack.callback(lambda: finish(client.close()))
        return client

    def ask(client, path, body=None):
        try:
            return finish(client.request("POST" if body else "GET", path, body=body))
        except lethe.LetheError as error:
            return type(error)

    with contextlib.ExitStack() as stack:
        client = client_of()
        port = ask(client, "/a").split()[0]
        assert ask(client, "/ä b") == f"{port} /%C3%A4%20b", "the connection is used again"
        assert ask(client_of(url + "/base"), "/a").endswith(" /base/a")
        assert ask(client, "/gzip") == LARGE
        assert ask(client, "/taken", LARGE) == str(len(LARGE) + 2)
        with unittest.mock.patch("lethe.sockets.CONTINUE_TIME", 0.01):
            assert ask(client, "/deaf", LARGE) == str(len(LARGE) + 2)
        assert ask(client, "/refused", LARGE) == lethe.Denied
        assert ask(client, "/old", ASKED) == str(len(ASKED) + 2), "a proxy that refuses the header Expect"
        assert ask(client, "/never", ASKED) == lethe.Invalid
        assert ask(client, "/cut") == lethe.Unavailable
        assert ask(client_of(timeout=0.1), "/silent") == lethe.Unavailable

        ask(client, "/twice")
        assert ask(client, "/taken", "a") == "3", "a reply that no request has asked for"
        ask(client, "/last")
        assert closed.acquire(timeout=PATIENCE)
        assert ask(client, "/taken", "a") == "3", "a connection that the server has closed"

        if url.startswith("https:"):
            assert ask(client_of(verify=True), "/taken", "a") == lethe.Unavailable
            assert ask(client_of(url.replace("localhost", "127.0.0.1")), "/taken", "a") == lethe.Unavailable
            assert ask(client_of(verify=False), "/taken", "a") == "3"


lethe.sockets.CONTINUE_TIME = PATIENCE  # for a busy machine
for scheme in ("http", "https"):
    with serving(scheme) as url:
        print(scheme, "Client", flush=True)
        check_all(url, lethe.Client, lambda result: result)
        for new_loop in (asyncio.new_event_loop, uvloop.new_event_loop):
            print(scheme, "AsyncClient", new_loop.__module__, flush=True)
            with asyncio.Runner(loop_factory=new_loop) as runner:
                check_all(url, lethe.AsyncClient, runner.run)
ended.set()
