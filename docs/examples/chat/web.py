# SPDX-License-Identifier: Apache-2.0
"""A small HTTP server with routes. It knows nothing of the chat, and any web framework can replace it."""
import contextlib
import dataclasses
import http.server
import json
import logging
import re
import urllib.parse

MAX_BODY = 25 * 2**20
MAX_JSON = 256 * 2**10
HEADERS = {
    "Cache-Control": "no-store",  # the cache of a browser would keep deleted messages
    "Content-Security-Policy": "default-src 'self'; frame-ancestors 'none'",
    "X-Content-Type-Options": "nosniff",
}


class Refusal(Exception):
    """Becomes a reply in the format of Lethe's errors, which the client understands. The page shows `detail`."""

    def __init__(self, status, code, detail):
        super().__init__(detail)
        self.problem = {"status": status, "code": code, "detail": detail}


@dataclasses.dataclass
class Reply:
    body: bytes
    content_type: str
    status: int = 200
    headers: dict = dataclasses.field(default_factory=dict)


def json_reply(value, headers=None):
    return Reply(json.dumps(value).encode(), "application/json", headers=headers or {})


def require(condition, detail):
    if not condition:
        raise Refusal(400, "bad_request", detail)


class Request:
    def __init__(self, handler):
        self.method, self.headers, self.stream = handler.command, handler.headers, handler.rfile
        self.path, _, query = handler.path.partition("?")
        self.query = dict(urllib.parse.parse_qsl(query))
        self.body = b""

    def cookie(self, name):
        found = re.search(rf"(?:^|; ){name}=(\w+)", self.headers.get("Cookie", ""))
        return found[1] if found else ""

    def receive(self, limit):
        """Waits for the body, and sets `body`. The sender decides how long that takes."""
        length = self.headers.get("Content-Length", "")
        require(re.fullmatch("[0-9]{1,18}", length), "The request must have a Content-Length.")
        if int(length) > limit:
            raise Refusal(413, "too_large", f"The request must have at most {limit} bytes.")
        self.body = self.stream.read(int(length))
        require(len(self.body) == int(length), "The request is incomplete.")

    def json(self):
        try:
            value = json.loads(self.body)
        except (ValueError, RecursionError):
            value = None
        require(isinstance(value, dict), "The body must be a JSON object.")
        return value


def route(routes, request):
    """routes: a list of (method, pattern, function). The function gets the request and the groups of the pattern, and
    returns a Reply or a JSON value."""
    for method, pattern, function in routes:
        found = re.fullmatch(pattern, request.path)
        if found and method == request.method:
            result = function(request, *found.groups())
            return result if isinstance(result, Reply) else json_reply(result)
    raise Refusal(404, "not_found", "There is no such route.")


def refuse_other_sites(request):
    """A browser can send its cookie also when the page of another site makes the request."""
    origin = request.headers.get("Origin")
    if origin is not None and origin.partition("://")[2] != request.headers.get("Host"):
        raise Refusal(403, "forbidden", "The request must come from the page of the chat.")


class Handler(http.server.BaseHTTPRequestHandler):
    timeout = 60  # seconds for which a browser may be silent

    def reply(self):
        try:
            request = Request(self)
            refuse_other_sites(request)
            return self.server.application(request)
        except Refusal as refusal:
            problem = refusal.problem
        except Exception:
            logging.exception("a request has failed")
            problem = {"status": 500, "code": "internal", "detail": "The server has failed."}
        return Reply(json.dumps(problem).encode(), "application/problem+json", problem["status"])

    def respond(self):
        reply = self.reply()
        headers = {**HEADERS, "Content-Type": reply.content_type, "Content-Length": len(reply.body), **reply.headers}
        with contextlib.suppress(ConnectionError):  # the client aborts a waiting sync when it needs another one
            self.send_response(reply.status)
            for name, value in headers.items():
                self.send_header(name, value)
            self.end_headers()
            self.wfile.write(reply.body)

    do_GET = do_POST = do_PUT = do_DELETE = respond

    def log_request(self, *_):
        pass


class Server(http.server.ThreadingHTTPServer):
    request_queue_size = 128

    def __init__(self, port, application):
        """Listens on loopback. application: takes a Request, and returns a Reply or raises a Refusal."""
        super().__init__(("127.0.0.1", port), Handler)
        self.application = application
