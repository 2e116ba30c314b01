# SPDX-License-Identifier: Apache-2.0
"""Requests and replies over WSGI, in place of a web framework."""
import dataclasses
import http.server
import json
import socketserver
import urllib.parse
import wsgiref.simple_server
from collections.abc import Callable, Iterable, Iterator

from conversations import Refused

BODY_BYTES = 100_000
HEADERS = {
    "Cache-Control": "no-store",
    "Content-Security-Policy": "default-src 'self'; frame-ancestors 'none'",
    "X-Content-Type-Options": "nosniff",
    "X-Accel-Buffering": "no",  # nginx passes events on at once
}


class Request:
    """A request for /ACTION/NAME."""

    def __init__(self, environ: dict) -> None:
        self.environ = environ
        self.method = environ["REQUEST_METHOD"]
        path = environ["PATH_INFO"].encode("latin-1").decode(errors="replace")
        self.action, _, self.name = path[1:].partition("/")
        self.query = dict(urllib.parse.parse_qsl(environ.get("QUERY_STRING", ""), keep_blank_values=True))

    def header(self, name: str) -> str:
        return self.environ.get("HTTP_" + name.upper().replace("-", "_"), "")

    def is_from_another_site(self) -> bool:
        """Browsers send Sec-Fetch-Site only over HTTPS and to localhost. Other programs send neither header."""
        if site := self.header("Sec-Fetch-Site"):
            return site != "same-origin"
        origin = self.header("Origin")
        return origin != "" and origin.partition("://")[2] != self.header("Host")

    def text(self) -> str:
        """Returns the body, which must not be blank."""
        length = self.environ.get("CONTENT_LENGTH") or "0"
        if not length.isdecimal() or int(length) > BODY_BYTES:
            raise Refused(413, f"The text is too long. It can have {BODY_BYTES // 1000} KB.")
        body = self.environ["wsgi.input"].read(int(length))
        text = body.decode(errors="replace").strip()
        if not text or len(body) < int(length):
            raise Refused(400, "The text is empty or incomplete.")
        return text


@dataclasses.dataclass
class Reply:
    body: Iterable[bytes]
    content_type: str
    status: int = 200
    headers: dict[str, str] = dataclasses.field(default_factory=dict)

    def send(self, start_response: Callable) -> Iterable[bytes]:
        headers = HEADERS | {"Content-Type": self.content_type} | self.headers
        start_response(f"{self.status} {http.HTTPStatus(self.status).phrase}", list(headers.items()))
        return self.body


def json_reply(value: object, status: int = 200, headers: dict[str, str] | None = None) -> Reply:
    return Reply([json.dumps(value).encode()], "application/json", status, headers or {})


def stream_reply(pieces: Iterator[str], content_type: str, headers: dict[str, str] | None = None) -> Reply:
    """Takes the first piece now, so that an early error still gets its status."""
    first = next(pieces)

    def body() -> Iterator[bytes]:
        yield first.encode()
        yield from map(str.encode, pieces)

    return Reply(body(), content_type, headers=headers or {})


class Server(socketserver.ThreadingMixIn, wsgiref.simple_server.WSGIServer):
    """For development."""

    daemon_threads = True
    request_queue_size = 128


class QuietHandler(wsgiref.simple_server.WSGIRequestHandler):
    def log_request(self, *_: object) -> None:
        pass
