# SPDX-License-Identifier: Apache-2.0
"""A client in each place where programs run, and a proxy that spoils its requests. Tests use the names of Python."""
import concurrent.futures
import contextlib
import http.server
import json
import os
import re
import shutil
import subprocess
import tempfile
import threading
import types

from tests.lib import BUILD, ROOT, MissingTool, check, equal, run
from tests.lib.programs import CLIENT_PYTHON
from tests.system.ui.run import Browser

HERE = os.path.dirname(__file__)
CLIENTS = os.path.join(ROOT, "api", "clients")
COMPILED = os.path.join(BUILD, "clients")
GO_DRIVER = os.path.join(BUILD, "go", "driver")
IS_FULL = os.environ.get("FULL") == "1"  # as in `make soak`
DURATIONS = ("timeout", "retry_for", "wait", "heartbeat", "ttl", "max_age", "max_idle")
NODE_PROGRAM = f"""
import {{ createInterface }} from "node:readline";
import * as lethe from "{COMPILED}/index.js";
import {{ driverOf }} from "{HERE}/driver.mjs";
const drive = driverOf(lethe);
for await (const line of createInterface({{ input: process.stdin }})) console.log(await drive(line));
"""
PAGE_PROGRAM = f"""
import * as lethe from "{COMPILED}/index.js";
import {{ driverOf }} from "{HERE}/driver.mjs";
window.client = lethe;
window.drive = driverOf(lethe);
"""


def need(*programs):
    for program in programs:
        if not shutil.which(program):
            raise MissingTool(f"no {program}: scripts/install-deps")


def camel_case(name):
    return re.sub(r"(?<=[a-z])_([a-z])", lambda found: found[1].upper(), name)


def typescript_options(options):
    def in_milliseconds(name, value):
        return value * 1000 if name in DURATIONS and isinstance(value, (int, float)) else value

    return {camel_case(name): in_milliseconds(name, value) for name, value in options.items()}


class Driver:
    """`last` is the client's last reply, with its cache and the rows of its store."""

    def __init__(self, name, language):
        self.name = name
        self.language = language
        self.is_python = language == "python"
        self.has_copies = language != "go"  # its driver keeps simple ones, with the client's sync
        self.last = None

    def exchange(self, line):
        raise NotImplementedError

    def connect(self, servers, is_direct=True, timeout=15, retry_for=60, **options):
        self("connect", servers, is_direct, timeout=timeout, retry_for=retry_for, **options)

    def transports(self):
        """Returns the options of `connect` for each way in which the client can send requests."""
        return [{}, {"with_httpx": True}] if self.is_python else [{}]

    def spelling(self, name):
        return camel_case(name) if self.language == "typescript" else name

    def ask(self, method, *arguments, take=10000, **options):
        if self.language == "typescript":
            options = typescript_options(options)
            if method in ("batch", "send_many"):
                arguments = [*arguments[:-1], [typescript_options(message) for message in arguments[-1]]]
        self.last = json.loads(self.exchange(json.dumps([self.spelling(method), arguments, options, take])))
        return self.last

    def __call__(self, *arguments, **options):
        check("error" not in self.ask(*arguments, **options), self.name, arguments[0], self.last.get("text"))
        return self.last["result"]

    def error(self, *arguments, **options):
        """Returns the class and the code of the error, or None."""
        return self.ask(*arguments, **options).get("error")

    def fill(self, channel, count, user="ann"):
        return self("batch", channel, [{"payload": n, "from_uid": user} for n in range(1, count + 1)])


class ProcessDriver(Driver):
    """words: another program that speaks the protocol of driver.py."""

    def __init__(self, stack, name, words=None):
        super().__init__(name, {"node": "typescript", "go": "go"}.get(name, "python"))
        if name == "go":
            words = ["env", "GORACE=halt_on_error=1", GO_DRIVER]
        if not words and self.is_python:
            words = [CLIENT_PYTHON, os.path.join(HERE, "driver.py"), name]
        words = words or ["node", "--input-type=module", "-e", NODE_PROGRAM]
        self.process = stack.enter_context(subprocess.Popen(words, stdin=subprocess.PIPE, stdout=subprocess.PIPE))
        stack.callback(self.process.kill)

    def exchange(self, line):
        watchdog = threading.Timer(240, self.process.kill)
        watchdog.start()
        try:
            self.process.stdin.write(line.encode() + b"\n")
            self.process.stdin.flush()
            reply = self.process.stdout.readline()
        finally:
            watchdog.cancel()
        check(reply, f"{self.name}: no reply to {line[:100]}")
        return reply


class BrowserDriver(Driver):
    """The client as a minified bundle, in a page at `port`."""

    def __init__(self, stack, port):
        super().__init__("chromium", "typescript")
        with tempfile.NamedTemporaryFile("w", encoding="utf-8", prefix="lethe-", suffix=".js") as source:
            source.write(PAGE_PROGRAM)
            source.flush()
            page = f"<script>{run(['esbuild', source.name, '--bundle', '--minify'])[1]}</script>".encode()

        class Page(Handler):
            def do_GET(self):
                self.reply(200, page, {"Content-Type": "text/html"})

        stack.enter_context(serving(Page, port))
        self.browser = Browser(stack)
        self.browser.call("POST", "/timeouts", {"script": 240000})
        self.browser.go(types.SimpleNamespace(address=f"127.0.0.1:{port}"), "/")

    def exchange(self, line):
        return self.browser.run("return drive(arguments[0])", line)


@contextlib.contextmanager
def self_signed():
    """Yields the files of a certificate for localhost, and of its key."""
    with tempfile.TemporaryDirectory(prefix="lethe-") as folder:
        certificate, key = os.path.join(folder, "certificate"), os.path.join(folder, "key")
        name = ["-subj", "/CN=localhost", "-addext", "subjectAltName=DNS:localhost"]
        run(["openssl", "req", "-x509", "-newkey", "ed25519", "-nodes", *name, "-out", certificate, "-keyout", key])
        yield certificate, key


def also_in_a_browser(test):
    """Marks a test of answers or leaders that depends on what a browser does: its fetch, its timers or CORS."""
    test.is_for_browsers = True
    return test


def for_each(test, nodes, drivers):
    """The clients use different channels, so they run at the same time."""

    def run_with(call):
        try:
            test(nodes, call)
        except Exception as fault:
            fault.add_note(f"with the client '{call.name}'")
            raise

    with concurrent.futures.ThreadPoolExecutor(len(drivers)) as pool:
        list(pool.map(run_with, drivers))


class Handler(http.server.BaseHTTPRequestHandler):
    def reply(self, status, body, headers):
        access = {f"Access-Control-{name}": "*" for name in ("Allow-Origin", "Allow-Headers", "Allow-Methods")}
        headers = {**headers, **access, "Access-Control-Expose-Headers": "*", "Connection": "close"}
        lines = "".join(f"{name}: {value}\r\n" for name, value in headers.items())
        with contextlib.suppress(ConnectionError):
            self.wfile.write(f"HTTP/1.0 {status} X\r\n{lines}\r\n".encode() + body)

    def do_OPTIONS(self):
        self.reply(204, b"", {})


@contextlib.contextmanager
def serving(handler, port=0):
    with http.server.ThreadingHTTPServer(("127.0.0.1", port), handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.02,)).start()
        try:
            yield server.server_port
        finally:
            server.shutdown()


@contextlib.contextmanager
def proxied(nodes, call, requests=None, retry_for=60, fault_for=None):
    """Puts a proxy before the client, and yields a list of faults, one for each of the next requests.

    A fault gets a function that forwards the request, and returns (status, body, headers), or None to close the
    connection. `requests` receives the method, the target and the body of each request.

    fault_for: chooses the fault from these three instead. The proxy then also passes on ETag and If-Match."""
    faults = []

    def passed(headers, name):
        return {name: headers[name]} if fault_for and name in headers else {}

    class Proxy(Handler):
        def do_GET(self):
            body = self.rfile.read(int(self.headers.get("Content-Length", 0))) or None

            def forward():
                reply = nodes.node(1).insist(self.command, self.path, body, passed(self.headers, "If-Match"))
                return reply.status, reply.body, {"Content-Type": reply.type} | passed(reply.headers, "ETag")

            request = (self.command, self.path, json.loads(body or "{}"))
            if requests is not None:
                requests.append(request)
            fault = faults.pop(0) if faults else fault_for and fault_for(*request)
            if reply := (fault or intact)(forward):
                self.reply(*reply)

        do_POST = do_PUT = do_DELETE = do_GET

    with serving(Proxy) as port:
        try:
            call.connect(f"127.0.0.1:{port}", is_direct=False, timeout=60, retry_for=retry_for)
            yield faults
            equal(faults, [], "faults without a request")
        finally:
            call.connect(nodes.servers())


def intact(forward):
    return forward()


def lost(forward):
    forward()
    return 504, b"", {}


def dropped(forward):
    """A browser may repeat this request by itself."""
    forward()


def cut(forward):
    status, body, headers = forward()
    return status, body[:20], headers


def instead(status, **headers):
    return lambda _: (status, b"<html>", {name.replace("_", "-"): value for name, value in headers.items()})


def refusal(status, code, retry_after=0):
    """As from a node."""
    return problem(status, {"status": status, "code": code, "detail": ""}, retry_after)


def problem(status, members, retry_after=0):
    headers = {"Content-Type": "application/problem+json", "Retry-After": retry_after}
    return lambda _: (status, json.dumps(members).encode(), headers)


def with_headers(**headers):
    def fault(forward):
        status, body, given = forward()
        return status, body, given | headers

    return fault


def altered(change):
    """`change` alters the decoded reply."""

    def fault(forward):
        status, body, headers = forward()
        reply = json.loads(body)
        change(reply)
        return status, json.dumps(reply).encode(), headers

    return fault
