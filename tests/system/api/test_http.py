# SPDX-License-Identifier: Apache-2.0
"""Rules for all routes: methods, media types, request ids, and unsupported features."""
import json
import re
import socket

from tests.lib import Daemon, check, elapse, equal

from .lib import Client, raw


def test_head_and_options(daemon):
    client = Client(daemon)
    client.send((2, "head"))
    for target in [
        "/livez",
        "/version",
        "/metrics",
        "/v1/cluster",
        "/v1/channels/2/head/messages",
        "/v1/channels/2/head/messages/1",
        "/v1/channels/2/head",
        "/openapi.json",
    ]:
        head = client.ask("HEAD", target, expect=200)
        equal(head.body, b"")
        check(int(head.headers["content-length"]) > 0, target)
        options = client.ask("OPTIONS", target, expect=204)
        check("GET, HEAD" in options.headers["allow"], target)
    client.ask("HEAD", "/v1/channels/2/head/messages/9", expect=404)


def test_a_reply_for_a_channel_names_its_leader(daemon):
    client = Client(daemon)
    slot_count = client.ask("GET", "/v1/cluster", expect=200).json["slot_count"]
    channel = "/v1/channels/2/hinted"
    for reply in (
        client.post(f"{channel}/messages", {"payload": "hi"}, expect=201),
        client.post(f"{channel}/messages:batch", {"messages": [{"payload": "hi"}]}),
        client.ask("GET", f"{channel}/messages", expect=200),
        client.ask("DELETE", f"{channel}/messages/1", expect=200),
        client.ask("GET", f"{channel}/messages/1", expect=410),
        client.ask("POST", f"{channel}/deletes", {"keep": 0}, expect=200),
        client.ask("OPTIONS", channel, expect=204),
    ):
        equal(reply.headers.get("lethe-leader"), str(client.leader((2, "hinted"))), reply)
        equal(reply.headers.get("lethe-slot-count"), str(slot_count), reply)

    for target in ("/v1/channels", "/v1/deletes?channel_type=2&channel_id=hinted", "/v1/slots/0"):
        check("lethe-leader" not in client.ask("GET", target, expect=200).headers, target)
    for target in ("/v1/channels/2/%00", "/v1/channels/x/hinted", "/v1/slots/9999"):
        check("lethe-leader" not in client.ask("OPTIONS", target, expect=204).headers, target)


def test_head_of_a_backup_with_a_long_target(_daemon):
    """The reply to HEAD is no stream, so the server frees the memory of a large request before the reply is sent. The
    allocator is told to overwrite what is freed."""
    with Daemon(wrapper=["env", "MALLOC_CONF=junk:true,tcache:false", "MALLOC_PERTURB_=165"]) as daemon:
        target = b"http://" + b"h" * 17000 + b"/v1/admin/backup"
        with socket.create_connection(("127.0.0.1", daemon.port), timeout=60) as connection:
            connection.sendall(b"HEAD " + target + b" HTTP/1.1\r\nHost: h\r\nConnection: close\r\n\r\n")
            reply = connection.makefile("rb").read()
        check(reply.startswith(b"HTTP/1.1 200"), reply)
        Client(daemon).ask("GET", "/livez", expect=200)


def test_methods(daemon):
    client = Client(daemon)
    for method, target in [
        ("PATCH", "/v1/channels/2/a/messages"),
        ("POST", "/livez"),
        ("PUT", "/v1/channels/2/a"),
        ("DELETE", "/v1/cluster"),
        ("POST", "/v1/channels"),
        ("BREW", "/version"),
        ("get", "/version"),
    ]:
        reply = client.ask(method, target, expect=405)
        equal(reply.json["code"], "method_not_allowed")
        check("OPTIONS" in reply.headers["allow"], reply.headers)


def test_unknown_paths(daemon):
    client = Client(daemon)
    for target in [
        "/v1",
        "/v1/",
        "/livez/",
        "//livez",
        "/v2/channels",
        "/v1/channels/2",
        "/v1/channels/2/a/",
        "/v1/channels/2/a/messages/1/2",
        "/LIVEZ",
        "/1/2/3/4/5/6/7/8/9/10",
        "/v1/channels/2/a%2Fmessages/x",
    ]:
        equal(client.get(target, expect=404).json["code"], "no_route", target)


def test_accept(daemon):
    client = Client(daemon)
    client.get("/v1/cluster", {"Accept": "image/png"}, expect=406)
    client.get("/v1/channels/1/x/messages", {"Accept": "text/csv"}, expect=406)
    for accept in ["*/*", "application/*", "text/html, */*;q=0.1", "application/json;q=0.5"]:
        equal(client.get("/v1/cluster", {"Accept": accept}, expect=200).type, "application/json")
    # An error is returned as a problem, whatever Accept says.
    reply = client.get("/v1/channels/1/x/messages/1", {"Accept": "application/octet-stream"})
    equal((reply.status, reply.type), (404, "application/problem+json"))


def test_absolute_targets(daemon):
    """Absolute targets, as sent by proxies: only the path after the authority counts (RFC 9112, 3.2.2)."""
    client = Client(daemon)
    client.send((2, "absolute"))
    for prefix in ["http://x", "HTTP://127.0.0.1:1", "https://[::1]:5001"]:
        status, reply = raw(
            daemon, b"GET %s/v1/channels/2/absolute?pretty=1 HTTP/1.1\r\nHost: y\r\n\r\n" % prefix.encode()
        )
        equal(status, 200, prefix)
        check(b'"last_seq": 1,' in reply, reply)
    status, reply = raw(
        daemon,
        b"POST http://x/v1/channels/2/absolute/messages HTTP/1.1\r\nHost: x\r\n"
        b"Content-Type: application/octet-stream\r\nContent-Length: 1\r\n\r\nx",
    )
    equal(status, 201, reply)
    check(b"\r\nLocation: /v1/channels/2/absolute/messages/2\r\n" in reply, reply)
    equal(raw(daemon, b"GET http://x HTTP/1.1\r\nHost: x\r\n\r\n")[0], 200)  # as "/"


def test_two_content_types(daemon):
    client = Client(daemon)
    for second in [b"application/octet-stream", b"application/json"]:
        status, reply = raw(
            daemon,
            b"POST /v1/channels/2/two-types/messages HTTP/1.1\r\nHost: x\r\n"
            b"Content-Type: application/json\r\nContent-Type: %s\r\n"
            b'Content-Length: 14\r\n\r\n{"payload":""}' % second,
        )
        equal(status, 400, reply)
        check(b"'Content-Type' must not be repeated" in reply, reply)
    equal(client.page((2, "two-types"))["last_seq"], 0)


def test_content_encoding(daemon):
    client = Client(daemon)
    headers = {"Content-Type": "application/octet-stream", "Content-Encoding": "gzip"}
    client.post("/v1/channels/2/coded/messages", "x", headers, expect=415)
    client.post("/v1/channels/2/coded/messages", "x", {**headers, "Content-Encoding": "IDENTITY"}, expect=201)
    client.get("/v1/channels/2/coded/messages", {"Content-Encoding": "gzip"}, expect=200)
    equal(client.page((2, "coded"))["last_seq"], 1)


def test_pretty(daemon):
    client = Client(daemon)
    plain = client.get("/version", expect=200)
    pretty = client.get("/version?pretty=1", expect=200)
    equal(plain.json, pretty.json)
    check(pretty.body.startswith(b'{\n  "name": "lethe"') and pretty.body.endswith(b"}\n"))
    check(client.get("/v1/channels/1/x/messages/1?pretty=1").body.startswith(b"{\n  "))
    client.get("/version?pretty=yes", expect=400)


def test_request_ids(daemon):
    client = Client(daemon)
    equal(client.get("/version", {"X-Request-Id": "abc.DEF_1-2"}).headers["x-request-id"], "abc.DEF_1-2")
    for bad in ["", " ", "a b", "x" * 65, "ä", "a/b", "delete-0123456789abcdef"]:
        got = client.get("/version", {"X-Request-Id": bad.encode()}).headers["x-request-id"]
        check(got != bad and 1 <= len(got) <= 64, got)
    ids = {client.get("/version").headers["x-request-id"] for _ in range(50)}
    equal(len(ids), 50)


def test_request_id_is_in_the_delete_log(daemon):
    client = Client(daemon)
    client.fill((2, "audit"), 3)
    client.delete("/v1/channels/2/audit/messages?start_seq=1&end_seq=1", {"X-Request-Id": "who-did-it"}, expect=200)
    equal(client.get("/v1/channels/2/audit/deletes").json["deletes"][0]["request_id"], "who-did-it")


def test_versions_of_http(daemon):
    status, reply = raw(daemon, b"GET /livez HTTP/1.0\r\n\r\n")
    equal((status, reply[-3:]), (200, b"ok\n"))
    for junk in [
        b"\r\n\r\n",
        b"nonsense\r\n\r\n",
        b"GET\r\n\r\n",
        b"\x16\x03\x01\x02\x00\x01\x00\r\n\r\n",
        b"GET /livez HTTP/9.9\r\n\r\n",
    ]:
        status, _ = raw(daemon, junk, 3)
        check(status == 0 or 400 <= status < 600, junk, status)


SMUGGLED = b"DELETE /v1/channels/2/smuggled/messages/1 HTTP/1.1\r\nHost: localhost\r\n\r\n"
GET = b"GET /livez HTTP/1.1\r\nHost: a\r\n"
POST = b"POST /v1/channels/2/smuggled/messages HTTP/1.1\r\nHost: a\r\nContent-Type: application/octet-stream\r\n"
CHUNKED = POST.replace(b"smuggled", b"chunks") + b"Transfer-Encoding: chunked\r\n\r\n"
REFUSED = [
    GET + b"Content-Length : %d\r\n\r\n" % len(SMUGGLED),
    GET + b"Transfer-Encoding : chunked\r\n\r\n%x\r\n" % len(SMUGGLED),
    GET + b"Transfer-Encoding\t: chunked\r\n\r\n%x\r\n" % len(SMUGGLED),
    GET + b"X: 1\r\n Content-Length: %d\r\n\r\n" % len(SMUGGLED),
    # The missing blanks make up for the bytes of the fold.
    GET + b"A:1\r\nB:1\r\nContent-Length:\r\n %d\r\n\r\n" % len(SMUGGLED),
    GET + b"A:1\r\nB:1\r\nTransfer-Encoding:\r\n chunked\r\n\r\n%x\r\n" % len(SMUGGLED),
    GET + b"Content-Length: 0\r\nContent-Length: %d\r\n\r\n" % len(SMUGGLED),
    GET + b"Content-Length: %d\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n" % (5 + len(SMUGGLED)),
    GET + b"X: a\rContent-Length: 5\r\n\r\n",
    GET + b"X\0: a\r\n\r\n",
    GET + b"Host: a\r\n\r\n",
    b"GET /livez HTTP/1.1\r\n Host: a\r\n\r\n",
    b"GET /livez HTTP/1.1\r\n\r\n",
    b"GET /livez HTTP/1.0\r\nHost: a\r\nHost: b\r\n\r\n",
    b"GET /livez x HTTP/1.1\r\nHost: a\r\n\r\n",
    b"GET /livez\t HTTP/1.1\r\nHost: a\r\n\r\n",
    b"POST /v1/channels/2/a/messages HTTP/1.0\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n",
]
# libmicrohttpd 0.9.75 shows these only by their size.
HIDDEN = [
    b"X: 1\r\n folded\r\n\r\n",
    b"X: a\0b\r\n\r\n",
    b"X: a\0\0Y\0b\r\n\r\n",
    b"X: a\0\r\n\r\n",
    b"\0X: a\r\n",
    b": b\r\n\r\n",
]
# These may be served.
DOUBTFUL = [GET + rest for rest in HIDDEN] + [
    # Missing blanks make up for the bytes that are hidden.
    GET + b"A:a\r\nB:b\r\nC:c\r\nContent-Length: 0\0%d\r\n\r\n" % len(SMUGGLED),
    GET + b"X:a\r\n:\r\n",
    GET + b"A:a\r\nB:b\r\nC:c\r\nContent-Lengt: 0\r\n h\r\n\r\n",
    b"GET  /livez HTTP/1.1\r\nHost: a\r\n\r\n",
    GET + b"X: a\nContent-Length: 0\r\n\r\n",
    GET + b"X: a\n\n",
    CHUNKED + b"1\nx\n0\n\n",
    CHUNKED + b"1;a\nx\r\n0\r\n\r\n",
    CHUNKED + b"2;a\r\nx\r\n0\r\n\r\n",
    CHUNKED + b"1\r\nx\r\n0\r\n\0X: a\r\n",
    CHUNKED + b"1\r\nxyz0\r\n\r\n",
]


def only_status(daemon, request):
    """Sends another request after this one. The server must reply once, and close the connection."""
    with socket.create_connection(("127.0.0.1", daemon.port), timeout=40) as sock:
        sock.sendall(request + SMUGGLED + b"GET /livez HTTP/1.0\r\n\r\n")
        got = b""
        try:
            while more := sock.recv(65536):
                got += more
        except ConnectionResetError:  # after the reply, because the server did not read everything
            pass
    equal(len(re.findall(rb"HTTP/1\.[01] \d{3} ", got)), 1, request)
    return int(got[9:12])


def test_malformed_heads(daemon):
    """After a request that a proxy may read differently, the connection is closed: what follows is never run as the
    next request."""
    client = Client(daemon)
    client.send((2, "smuggled"))
    for request in REFUSED + [POST + rest for rest in HIDDEN]:
        equal(only_status(daemon, request), 400, request)
    for request in DOUBTFUL:
        check(only_status(daemon, request) in (200, 201, 400), request)
    for coding in [b"gzip, chunked", b"chunked\r\nTransfer-Encoding: identity"]:  # 400 is from libmicrohttpd 1.0
        check(only_status(daemon, POST + b"Transfer-Encoding: %s\r\n\r\n0\r\n\r\n" % coding) in (400, 501), coding)
    page = client.page((2, "smuggled"))
    equal((page["deleted"], page["last_seq"]), ([], 1))


def test_blanks_around_values(daemon):
    """They are not part of the value (RFC 9110, 5.5)."""
    for value in [b" id ", b" id\t ", b"id", b"  \tid"]:
        status, reply = raw(daemon, GET + b"X-Request-Id:%s\r\n\r\n" % value)
        check(status == 200 and b"\r\nX-Request-Id: id\r\n" in reply, value, reply)
    status, reply = raw(
        daemon,
        b"POST /v1/channels/2/blanks/messages HTTP/1.1\r\nHost: a \r\n"
        b"Content-Type: application/octet-stream \r\nContent-Length:1\r\n\r\nx",
    )
    equal(status, 201, reply)


def test_long_heads(daemon):
    """A head of many headers that arrives in pieces."""
    lines = [b"X-%d: %s\r\n" % (n, b"v" * (9 * n)) for n in range(55)]
    head = b"GET /livez HTTP/1.1\r\nHost:localhost\r\nEmpty:\r\nAgain: \t \r\n" + b"".join(lines) + b"\r\n"
    for size in (len(head), 1000, 97):
        with socket.create_connection(("127.0.0.1", daemon.port), timeout=10) as sock:
            for start in range(0, len(head), size):
                sock.sendall(head[start : start + size])
                elapse(0.001)
            equal(sock.recv(65536)[:12], b"HTTP/1.1 200", size)


def test_pipelining(daemon):
    """Several requests sent together are answered in order."""
    with socket.create_connection(("127.0.0.1", daemon.port), timeout=10) as sock:
        sock.sendall(
            b"".join(
                b"GET /v1/channels/1/pipe/messages HTTP/1.1\r\nHost: x\r\n" b"X-Request-Id: %d\r\n\r\n" % n
                for n in range(20)
            )
        )
        with sock.makefile("rb") as file:
            for n in range(20):
                head = b""
                while not head.endswith(b"\r\n\r\n"):
                    line = file.readline()
                    check(line, "the connection ends after", n)
                    head += line
                check(head.startswith(b"HTTP/1.1 200") and b"X-Request-Id: %d\r\n" % n in head, head)
                json.loads(file.read(int(re.search(rb"Content-Length: (\d+)", head)[1])))


def test_a_request_for_another_cluster_is_refused(daemon):
    client, path = Client(daemon), "/v1/channels/2/other-cluster/messages"
    own = client.get("/v1/cluster", expect=200).json["cluster_id"]

    refused = client.post(path, {"payload": "a"}, {"Lethe-Cluster": "f" * 16}, expect=503)
    stored = client.post(path, {"payload": "a"}, {"Lethe-Cluster": own}, expect=201)
    equal((refused.headers["lethe-cluster"], stored.headers["lethe-cluster"]), (own, own))
    equal(stored.json["message_seq"], 1)
