# SPDX-License-Identifier: Apache-2.0
"""Sends requests of every route to a single node. One in four is sent unchanged, and its reply must match
the contract. The others are cut, changed, repeated or joined.

All requests use the channel ROOM. Channels with similar names contain messages and deletes that must not
change. An input that happens to contain one of these names after the damage is not sent, because it would
be a valid request for that channel.
"""
import json
import re
import urllib.parse

from ..api.contract import Contract
from ..api.lib import Client, path_of
from ..cluster.lib import Daemon, Failure, Reply, check, equal, retry, spans, wait_job
from .live_lib import Tester, mutate

ROOM = (2, "room-1")
NEIGHBOURS = [(2, "room-10"), (2, "room-2"), (2, "room-"), (2, "Room-1"), (1, "room-1")]
# matches the name of a similar channel, without escapes
NAMED = re.compile(rb'room-10|room-(?!1)|Room-1|/0*1/room-1|channel_type"?\s*[:=]\s*0*1')
# 500 is a fault of the node. These mean: not supported, not available now, or the outcome is unknown.
HONEST = {501, 503, 504, 507}
# Errors that libmicrohttpd sends itself, as an HTML page, before there is a request. If Content-Length is not a
# number, version 0.9.75 sends the head of that page twice.
LIBRARY = {400, 413, 414, 431, 501, 505}


# ---- requests ------------------------------------------------------------------------------------
class Form:
    """A valid request. also: allowed statuses besides 2xx."""

    def __init__(self, method, target, body=None, kind="application/json", also=(), accept=None):
        self.method, self.target, self.kind = method, target, kind
        self.body = body if isinstance(body, (bytes, type(None))) else json.dumps(body).encode()
        self.also, self.accept = set(also) | {503, 504}, accept

    def headers(self):
        ret = {"Content-Type": self.kind} if self.body is not None else {}
        return {**ret, "Accept": self.accept} if self.accept else ret

    def wire(self, rng):
        head = f"{self.method} {self.target} HTTP/1.1\r\nHost: h\r\n"
        head += "".join(f"{name}: {value}\r\n" for name, value in self.headers().items())
        body = self.body or b""
        if body and rng.randrange(6) == 0:
            cut = rng.randrange(1, len(body) + 1)
            parts = b"".join(b"%x\r\n%s\r\n" % (len(part), part)
                             for part in (body[:cut], body[cut:]) if part)
            return head.encode() + b"Transfer-Encoding: chunked\r\n\r\n" + parts + b"0\r\n\r\n"
        return head.encode() + b"Content-Length: %d\r\n\r\n" % len(body) + body


def lines(*values):
    return b"".join(json.dumps(value).encode() + b"\n" for value in values)


def appends(rng):
    room, key = path_of(ROOM), f"k{rng.randrange(20)}"
    named = {"channel_type": ROOM[0], "channel_id": ROOM[1]}
    reused = {409, 422}  # a key with another payload, or an expectation that is not met
    one = {"payload": "AP8B", "payload_encoding": "base64", "client_msg_no": key, "from_uid": "u1"}
    text = {"payload": f"text {rng.randrange(9)}"}
    tree = {"payload": {"a": [1, 2.5, None, "x"]}}
    return [
        Form("POST", room + "/messages", one, also=reused),
        Form("POST", room + "/messages", tree),
        Form("POST", room + "/messages", {**text, "expected_last_seq": rng.randrange(9)},
             also={409, 412, 422}),
        Form("POST", room + f"/messages?from_uid=u2&client_msg_no={key}r", b"plain", "application/octet-stream",
             also=reused),
        Form("POST", room + "/messages", bytes(rng.randrange(256) for _ in range(20)),
             "application/octet-stream"),
        Form("POST", room + "/messages:batch", {"messages": [one, text, tree]}),
        Form("POST", room + "/messages:batch?atomic=1", {"messages": [text, tree]}),
        Form("POST", room + "/messages:batch", lines(one, text, tree), "application/x-ndjson"),
        Form("POST", room + "/messages:batch", lines(text) + b"\r\n" + lines(tree)[:-1],
             "application/x-ndjson", accept="application/json"),
        Form("POST", "/v1/messages:batch", {"messages": [{**named, **text}, {**named, **one}]}),
        Form("POST", "/v1/messages:batch", lines({**named, **text}, {**named, **tree}),
             "application/x-ndjson"),
    ]


def deletes(rng):
    room, start = path_of(ROOM), rng.randrange(1, 60)
    end, why = start + rng.randrange(4), {"reason": "r", "operator": "o"}
    beyond = {409, 410, 422}  # the range ends after the last seq
    return [
        Form("DELETE", room + f"/messages?start_seq={start}&end_seq={end}&reason=r", also=beyond),
        Form("DELETE", room + f"/messages?start_seq={start}&end_seq={end}&clamp=1&dry_run=1"),
        Form("DELETE", room + "?dry_run=1"),
        Form("POST", room + "/deletes", {"start_seq": start, "end_seq": end, **why}, also=beyond),
        Form("POST", room + "/deletes", {"ranges": spans([start, end], [end + 2, end + 3]),
                                         "clamp": True, **why}),
        Form("POST", room + "/deletes", {"seqs": [start, end + 5], **why}, also=beyond),
        Form("POST", room + "/deletes", {"clamp": True, "start_seq": 1, "end_seq": start}),
        Form("POST", room + "/deletes", {"keep": 40 + start}),
        Form("POST", room + "/deletes", {"before": "2020-01-01T00:00:00Z"}),
        Form("POST", room + "/deletes", {"before": 1760000000000 + start, "dry_run": True}),
        Form("PUT", room + "/retention", {"max_age": "30d", "max_messages": 100000}),
        Form("DELETE", room + "/retention"),
    ]


def reads(rng):
    room, seq = path_of(ROOM), rng.randrange(1, 60)
    return [
        Form("GET", room + "/messages?limit=5&order=desc"),
        Form("GET", room + f"/messages?start_seq={seq}&end_seq={seq + 9}&consistency=local"),
        Form("GET", room + f"/messages?seqs={seq},{seq + 2}"),
        Form("GET", room + f"/messages?after_seq={seq}&since=2020-01-01T00:00:00Z"),
        Form("GET", room + "/messages?client_msg_no=k1&from_uid=u1"),
        Form("GET", room + f"/messages/{seq}", also={404, 410}),
        Form("GET", room + "/messages:export"),
        Form("GET", room), Form("GET", room + "/retention"),
        Form("GET", room + "/deletes?limit=3"), Form("GET", room + "/deletes", accept="text/csv"),
        Form("GET", "/v1/channels?channel_prefix=room&limit=3"),
        Form("GET", "/v1/channels?channel_prefix=room&order=recent&include_empty=0&limit=2"),
        Form("GET", "/v1/channels?channel_type=2"),
        Form("GET", "/v1/deletes?limit=3"),
        Form("GET", "/v1/deletes/3-1", also={404, 410}),
    ]


def wukong(rng):
    named = {"channel_type": ROOM[0], "channel_id": ROOM[1], "login_uid": "u1"}
    start = rng.randrange(1, 60)
    where = f"channel_type={ROOM[0]}&channel_id={ROOM[1]}"
    also = {400}  # for everything that is invalid
    return [
        Form("POST", "/message/send", {"channel_type": ROOM[0], "channel_id": ROOM[1], "payload": "aGk=",
                                       "from_uid": "u1", "header": {"red_dot": 1}}),
        Form("POST", "/channel/messagesync", {**named, "start_message_seq": start, "limit": 5,
                                              "pull_mode": rng.randrange(2)}),
        Form("POST", "/messages/deleteRange", {**named, "start_msg_seq": start,
                                               "end_msg_seq": start + 1}, also=also),
        Form("GET", "/channel/max_message_seq?" + where),
        Form("GET", "/health"),
    ]


def operations(rng):
    """GET requests, and admin requests that change nothing on a single node."""
    slot = rng.randrange(16)
    return [
        Form("GET", "/livez"), Form("GET", "/readyz?verbose=1"), Form("GET", "/version"),
        Form("GET", "/metrics"), Form("GET", "/v1/cluster"), Form("GET", "/v1/slots"),
        Form("GET", f"/v1/slots/{slot}"), Form("GET", f"/v1/slots/{slot}/local"),
        Form("GET", "/v1/jobs"), Form("GET", "/v1/jobs/1-1-1", also={404}),
        Form("GET", "/v1/alarms"), Form("GET", "/v1/admin/config", also={501}),
        Form("GET", "/v1/admin/placement", also={404}), Form("GET", "/v1/admin/snapshot?journal=true&slot=0"),
        Form("POST", "/v1/admin/checks", {"slot": slot}, also={409, 429}),
        Form("POST", "/v1/admin/compactions", {"family": "messages"}, also={409, 429}),
        Form("POST", "/v1/admin/log:compact", {"keep": 1000}),
        Form("POST", "/v1/admin/log:compact", {"slot": slot, "keep": 1000}),
        Form("POST", f"/v1/admin/slots/{slot}:transfer-leader", {"to": 1}, also={409}),
        Form("POST", f"/v1/admin/slots/{slot}:full-sync", {"node": 1}, also={404, 409}),
        Form("POST", "/v1/admin/delete-log:collect", {"force_floor": False}, also={409}),
        Form("POST", "/v1/admin/leaders:balance", {"dry_run": True}, also={409}),
        Form("POST", "/v1/admin/upgrade:finalize", {"dry_run": True}, also={409}),
        Form("POST", "/v1/jobs/1-1-1:cancel", {}, also={404, 409}),
        Form("POST", "/v1/alarms/1-disk:clear", {}, also={400, 404, 409}),
    ]


KINDS = [appends, deletes, reads, wukong, operations]


def draw(rng):
    return rng.choice(rng.choice(KINDS)(rng))


def plain(data):
    """data without the escapes of URLs and JSON."""
    for _ in range(2):
        data = urllib.parse.unquote_to_bytes(data)
    return re.sub(rb"\\u00([0-9a-fA-F]{2})", lambda found: bytes([int(found[1], 16)]), data)


def damaged(rng):
    """Requests for one connection: all damaged, or valid ones with a damaged one at the end."""
    count = rng.choice([1, 1, 3])
    parts = [draw(rng).wire(rng) for _ in range(count)]
    first = 0 if rng.randrange(2) == 0 else count - 1
    return parts[:first] + [mutate(rng, part) for part in parts[first:]]


# ---- replies -------------------------------------------------------------------------------------
HEAD = re.compile(rb"HTTP/1\.[01] (\d{3})[^\r\n]*\r\n")


def body_of(headers, rest):
    """Returns the body and the bytes after it, or None if the body is incomplete."""
    if headers.get("transfer-encoding", "") == "chunked":
        body = b""
        while True:
            line, mark, rest = rest.partition(b"\r\n")
            if not mark:
                return None
            size = int(line, 16)
            if len(rest) < size + 2:
                return None
            body, rest = body + rest[:size], rest[size + 2:]
            if size == 0:
                return body, rest
    size = int(headers.get("content-length", 0))
    return (rest[:size], rest[size:]) if len(rest) >= size else None


def replies_of(got):
    """Returns every complete reply, as a Reply without a request."""
    while got:
        head = HEAD.match(got)
        check(head or b"\r\n" not in got, "the reply is not HTTP")
        text, mark, rest = got.partition(b"\r\n\r\n")
        if not mark:
            return
        headers = {}
        for line in text.split(b"\r\n")[1:]:
            name, _, value = line.decode("latin-1").partition(":")
            headers[name.strip().lower()] = value.strip()
        status = int(head[1])
        if status == 100:
            got = rest
            continue
        whole = (b"", rest) if status in (204, 304) else body_of(headers, rest)
        if whole is None:
            return
        yield Reply("?", "?", status, headers, whole[0])
        got = whole[1]


def judge(reply, contract):
    """Checks that hold for every reply."""
    if reply.status in LIBRARY and "x-request-id" not in reply.headers:
        check(reply.body.startswith((b"<html>", b"HTTP/1.1 ")), "unknown format of an error:", reply)
        return
    check(reply.status < 500 or reply.status in HONEST, "the node reports an internal error:", reply)
    try:
        if reply.type in ("application/json", "application/problem+json"):
            check(reply.json is not None, "no JSON:", reply)
        elif reply.type == "application/x-ndjson":
            check(reply.status == 200 and reply.lines is not None, "not one JSON value per line:", reply)
    except ValueError as fault:
        raise Failure(f"invalid JSON: {fault}: {reply}") from fault
    if reply.status < 400:
        return
    check("x-request-id" in reply.headers, "an error without X-Request-Id:", reply)
    if reply.type == "application/json":  # routes of WuKongIM
        check(isinstance(reply.json.get("msg"), str), "lacks 'msg':", reply)
        equal(reply.json["status"], reply.status, "status")
    else:
        contract.check_problem(reply, str(reply))


# ---- run -----------------------------------------------------------------------------------------
def prepare(client):
    for channel in [ROOM] + NEIGHBOURS:
        client.fill(channel, 30)
    for channel in NEIGHBOURS:
        client.post(path_of(channel) + "/deletes", {"ranges": spans([3, 5], [29, 30])}, expect=200)


def stamp(client):
    """Everything that the similar channels contain, as bytes."""
    ret = []
    for channel in NEIGHBOURS:
        for target in ("", "/messages:export", "/retention"):
            reply = retry(lambda: client.get(path_of(channel) + target, expect=200), 60, "the channel is readable")
            ret.append((channel, target, reply.status, reply.body))
    return ret


def check_sound(client):
    """Runs a consistency check of all data at the end."""
    started = retry(lambda: client.post("/v1/admin/checks", {}, expect=202), 60, "a check starts")
    job = wait_job(client, f"/v1/jobs/{started.json['id']}")
    bad = [item for item in job["items"] if item["result"] != "ok"]
    check(job["state"] == "done" and not bad, "the check found faults:", job["state"], bad)


def ask_sound(client, contract, form):
    reply = client.ask(form.method, form.target, form.body, form.headers())
    check(200 <= reply.status < 300 or reply.status in form.also,
              "a valid request was refused:", form.body, reply)
    judge(reply, contract)
    contract.check_reply(reply)


def fuzz(daemon, rng, seconds):
    parts = []
    try:
        client = Client(daemon, record=False)
        contract = Contract(client.get("/openapi.json", expect=200).json)
        prepare(client)
        before, passed = stamp(client), 0
        for kind in KINDS:
            for form in kind(rng):
                parts = [form.wire(rng)]
                ask_sound(client, contract, form)
        tester = Tester(daemon, rng, seconds)
        while tester.goes_on():
            if rng.randrange(4) == 0:
                form = draw(rng)
                parts = [form.wire(rng)]
                tester.sent += 1
                ask_sound(client, contract, form)
                tester.answered += 1
                continue
            parts = damaged(rng)
            if NAMED.search(plain(b"".join(parts))):
                passed += 1
                continue
            got, _ = tester.talk(daemon.port, parts, 0.05, 0.005)
            for reply in replies_of(got):
                judge(reply, contract)
            tester.look()
        parts = []
        equal(stamp(Client(daemon, record=False)), before, "contents of the other channels")
        check_sound(Client(daemon, record=False))
        tester.words = f", {passed} left out"
        return tester
    except (Failure, OSError) as fault:
        raise Failure(f"{fault}\nlast input: {parts}") from fault


def run(rng, seconds):
    with Daemon("--cluster-slot-count", "16") as daemon:
        return fuzz(daemon, rng, seconds)
