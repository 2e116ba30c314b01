# SPDX-License-Identifier: Apache-2.0
"""A limited token stores what is most expensive to read. It then sends the worst known requests for each route to
nodes with 256 MiB: to one that has all slots, and to one that has none. Each request comes once alone, which the test
measures, and then from many clients that do not read their replies.

The table of the measurements is in worst_requests.md in the build folder."""
import base64
import concurrent.futures
import contextlib
import http.client
import json
import os
import re
import select
import socket

from tests.lib import BUILD, JSON, LETHED, check, equal
from tests.lib import run as run_program
from tests.lib import wait_job, wait_until
from tests.lib.cgroup import write
from tests.lib.processes import processor_seconds

from .memory_limit import SLOW, private_mib, start_limited

TITLE = "a limited token cannot end a node with 256 MiB, on any route"
CI_SECONDS = 0
SECONDS = 240
MIB = 1 << 20
BODY_MAX = 8 * MIB
CLIENTS_MIN = 24  # more than a node has threads for requests
CLIENTS_MAX = 600  # of the 768 connections that one address may have
CROWD_CPU_MS = 4000
UPLOADED_MAX = 256 * MIB  # by all clients of one crowd
ROLES = {"tenant": "read@2/t-,write@2/t-,delete@2/t-", "neighbour": "read@2/n,write@2/n", "operator": "admin"}
MINE = {"channel_type": 2, "channel_prefix": "t-"}
MINE_QUERY = "channel_type=2&channel_prefix=t-"
ESCAPED = "\x7f" * MIB  # six bytes each in a reply
HIGH = 1 << 50  # seqs with many digits
RANGES = [{"start_seq": HIGH + seq, "end_seq": HIGH + seq} for seq in range(1, 20000, 2)]
USERS = [f"{n:063}" for n in range(1000)]
LARGE_ROOMS = [f"t-large-{n}" for n in range(100)]
RAGGED_ROOMS = [f"t-ragged-{n}" for n in range(8)]
SMALL_ROOMS = [f"t-small-{n:04}" + '"' * 240 for n in range(1024)]


def room(name):
    return f"/v1/channels/2/{name}"


def place(name):
    return {"channel_type": 2, "channel_id": name}


def encoded(body):
    if body is None or isinstance(body, bytes):
        return body
    return json.dumps(body, ensure_ascii=False, separators=(",", ":")).encode()


def fill(node):
    """Returns the ids of a delete with 10,000 ranges, and of a job with 1,000 users."""

    def post(path, body, status=200):
        reply = node.insist("POST", path, encoded(body), JSON, expect=status).json
        check(not reply.get("failed_count"), f"{path}: {str(reply)[:400]}")
        return reply

    for name in LARGE_ROOMS:
        post(room(name) + "/messages", {"payload": ESCAPED[:-1000], "from_uid": "ann"}, 201)
    for _ in range(17):
        post("/v1/messages:batch", {"messages": [{**place(name), "payload": ""} for name in SMALL_ROOMS]})
    post(room("t-users") + "/messages:batch", {"messages": [{"payload": "", "from_uid": user} for user in USERS]})
    for name in RAGGED_ROOMS:
        post(room(name) + "/messages:batch", {"messages": [{"deleted_range": {"start_seq": 1, "end_seq": HIGH}}]})
        for _ in range(20):
            post(room(name) + "/messages:batch", {"messages": [{"payload": ""}] * 1000})
        delete = post(room(name) + "/deletes", {"ranges": RANGES})
    job = post("/v1/messages:delete", {**MINE, "from_uids": ["x" + user for user in USERS]}, 202)
    return delete["delete_id"], job["id"]


def reads(delete_id, job_id):
    """Rows of the status, the method, the target and the body."""
    large, ragged = room(LARGE_ROOMS[0]), room(RAGGED_ROOMS[0])
    for target in (
        large,
        large + "/retention",
        large + "/messages?pretty=1",
        large + "/messages/1?pretty=1",
        large + "/messages:export",
        large + "/messages:tail?after_seq=0",
        ragged + "/messages?limit=10000&pretty=1",
        ragged + "/messages?client_msg_no=none",
        ragged + "/messages:export",
        ragged + "/deletes?pretty=1",
        f"/v1/changes?{MINE_QUERY}large&from=start",
        f"/v1/channels?{MINE_QUERY}&limit=10000&include_first_message=1",
        f"/v1/channels?{MINE_QUERY}&limit=10000&order=recent&pretty=1",
        f"/v1/deletes?{MINE_QUERY}&limit=10000&pretty=1",
        f"/v1/deletes/{delete_id}?wait_for=purged&wait=2s",
        f"/v1/jobs/{job_id}?wait_for=purged&wait=1s",
        "/v1/jobs?state=open",
        "/v1/cluster?reports=1",
        "/openapi.json?pretty=1",
        "/channel/max_message_seq?channel_type=2&channel_id=t-users",
    ):
        yield 200, "GET", target, None
    yield 404, "GET", "/" + "x" * 16000, None
    for names in (LARGE_ROOMS, RAGGED_ROOMS, SMALL_ROOMS):
        yield 200, "POST", "/v1/channels:sync", {"channels": [place(name) for name in names]}
    yield 200, "POST", "/v1/messages:count", {**MINE, "from_uids": USERS}
    yield 200, "POST", "/v1/messages:count", MINE
    for words in ["0"], ["0" * 255 + "x"]:
        yield 200, "POST", "/v1/messages:search?pretty=1", {**MINE, "words": words, "limit": 1000}
    yield 200, "POST", "/v1/messages:export", {**MINE, "from_uid": "ann"}
    yield 200, "POST", "/channel/messagesync", {**place(RAGGED_ROOMS[0]), "limit": 10000}
    yield 200, "POST", ragged + "/deletes?pretty=1", {"ranges": RANGES, "dry_run": True}


def writes():
    own, text = room("t-writes"), os.urandom(MIB // 2).hex()
    lines = [text[n * 1000 :][:8000] + "\n" for n in range(1024)]
    yield 201, "POST", own + "/messages", {"payload": "\x01" * MIB}
    yield 201, "POST", own + "/messages", {"payload": text}
    yield 200, "PUT", own + "/messages/1", {"payload": text, "expected_version": 1}
    yield 200, "POST", "/message/send", {
        **place("t-writes"),
        "from_uid": "bob",
        "payload": base64.b64encode(text.encode()).decode(),
    }
    yield 200, "POST", own + "/messages:batch", {"messages": [{"payload": line} for line in lines]}
    yield 200, "POST", own + "/messages:batch", {"messages": [{"payload": ""}] + [1] * 1023}
    yield 413, "POST", own + "/messages:batch", {"messages": [{"deleted_range": [1] * 4000}] * 1000}
    yield 200, "POST", "/v1/messages:batch", {
        "messages": [{**place(f"t-{n}"), "payload": [line]} for n, line in enumerate(lines)]
    }
    yield 200, "PUT", "/v1/retention/t-rule", {**MINE, "max_messages": 1, "dry_run": True}
    yield 200, "PUT", "/v1/retention/t-NUMBER", {**MINE, "channel_prefix": "t-NUMBER" + "x" * 240, "max_messages": 9}
    yield 200, "PUT", "/v1/consumers/t-index", MINE
    yield 200, "PUT", room(RAGGED_ROOMS[0]) + "/retention", {"max_bytes": 1, "dry_run": True}
    yield 200, "POST", room(RAGGED_ROOMS[0]) + "/deletes", {"seqs": [one["end_seq"] + 1 for one in RANGES]}
    yield 200, "DELETE", room(RAGGED_ROOMS[1]) + f"/messages?start_seq=1&end_seq={HIGH + 20000}", None
    yield 200, "POST", "/messages/deleteRange", {
        **place(RAGGED_ROOMS[2]),
        "start_msg_seq": 1,
        "end_msg_seq": HIGH + 20000,
    }
    yield 200, "DELETE", room(LARGE_ROOMS[0]) + "/messages/1?erase=1", None
    yield 202, "POST", "/v1/messages:delete", {**MINE, "from_uids": USERS, "erase": True}


def plain_requests(contract, delete_id, job_id):
    """One for each operation, with the JSON that is most expensive to parse. Any status below 500 is right."""
    values = {"channel_type": 2, "channel_id": "t-none", "delete_id": delete_id, "job_id": job_id, "file": "app.js"}
    body = encoded({"x": {f"\n{n:0118}": 1 for n in range(65000)}})
    check(len(body) <= BODY_MAX, "the body is too long to be parsed")
    for path, operations in contract["paths"].items():
        target = re.sub(r"{(\w+)}", lambda match: str(values.get(match[1], 1)), path)
        for method in sorted(operations.keys() & {"get", "put", "post", "delete"}):
            if not path.endswith(":tail"):  # it would wait for messages
                yield None, method.upper(), target, body if "requestBody" in operations[method] else None


def memory_mib(node, field):
    with open(f"/proc/{node.process.pid}/status", encoding="ascii") as file:
        return int(file.read().split(field + ":")[1].split()[0]) / 1024


def wait_idle(node, tokens):
    def is_idle():
        metrics = node.ask("GET", "/metrics", headers={"Authorization": "Bearer " + tokens["operator"]})
        return b"\nlethe_http_inflight_bytes 0\n" in metrics.body and b"\nlethe_http_readers 0\n" in metrics.body

    wait_until(is_idle, SLOW, "all requests have returned their memory", pause=0.2)


def ask_alone(nodes, method, target, body):
    """Returns the status, the most that a node grew in MiB, and the CPU time of all nodes in ms. Of a stream, it reads
    the first large message."""
    for node in nodes:
        write(f"/proc/{node.process.pid}/clear_refs", 5)  # resets VmHWM
    before = [(memory_mib(node, "VmRSS"), processor_seconds(node.process.pid)) for node in nodes]

    connection = http.client.HTTPConnection("127.0.0.1", nodes[-1].port, timeout=SLOW)
    with contextlib.closing(connection):
        connection.request(method, target, body, nodes[-1].with_token(JSON if body else {}))
        reply = connection.getresponse()
        reply.read(5 * MIB if reply.chunked else None)

    grown = max(memory_mib(node, "VmHWM") - mib for node, (mib, _) in zip(nodes, before))
    seconds = sum(processor_seconds(node.process.pid) - seconds for node, (_, seconds) in zip(nodes, before))
    return reply.status, grown, seconds * 1000


def ask_in_crowd(nodes, tokens, clients, method, target, body):
    """Returns the most private memory of a node, in MiB. Another address must be served meanwhile. Each client puts its
    number in place of NUMBER."""
    node, body = nodes[-1], body or b""
    head = f"{method} {target} HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer {node.token}\r\n"
    if body:
        head += f"Content-Type: application/json\r\nContent-Length: {len(body)}\r\n"
    request, peak = head.encode() + b"\r\n" + body, 0

    with contextlib.ExitStack() as stack, concurrent.futures.ThreadPoolExecutor(16) as pool:
        links = [
            stack.enter_context(socket.create_connection(("127.0.0.1", node.port), SLOW, ("127.0.0.2", 0)))
            for _ in range(min(clients, UPLOADED_MAX // len(request)))
        ]
        unanswered = select.poll()
        for number, link in enumerate(links):
            unanswered.register(link, select.POLLIN)
            pool.submit(link.sendall, request.replace(b"NUMBER", b"%06d" % number))

        def all_have_replies():
            nonlocal peak
            for one in nodes:
                check(one.is_running(), f"{method} {target[:80]}: node {one.id} has ended")
                peak = max(peak, private_mib(one))
            return len(unanswered.poll(0)) == len(links)

        wait_until(all_have_replies, SLOW, f"{method} {target[:80]}: all clients get a reply", pause=0.02)
        neighbour = {"Authorization": "Bearer " + tokens["neighbour"]}
        node.ask("POST", room("n") + "/messages", {"payload": "x" * 1000}, neighbour, expect=201)
        node.ask("GET", room("n") + "/messages", None, neighbour, expect=200)
        all_have_replies()
    return peak


def attack(context, size, table):
    file = os.path.join(context.directory, f"tokens-{size}")
    tokens = {
        name: run_program([LETHED, "token", "--name", name, "--roles", roles, "--file", file])[1].strip()
        for name, roles in ROLES.items()
    }
    settings = {"storage": {"memory_bytes": 0}, "auth": {"tokens_file": file}, "cluster": {"replica_count": 1}}
    cluster = context.cluster(size, slot_count=64, settings={**settings, "http": {"request_timeout": "30s"}})
    nodes, asked = cluster.nodes, cluster.nodes[-1]
    start_limited(context, nodes)
    if size > 1:
        asked.token = tokens["operator"]
        drain = asked.insist("POST", f"/v1/admin/nodes/{asked.id}:drain", expect=202)
        equal(wait_job(asked, drain.headers["Location"], SLOW)["state"], "done", "the drain")

    asked.token = tokens["tenant"]
    ids, highest = fill(asked), 0
    contract = asked.ask("GET", "/openapi.json").json
    for expected, method, target, body in (*reads(*ids), *plain_requests(contract, *ids), *writes()):
        body = encoded(body)
        wait_idle(asked, tokens)
        status, grown, milliseconds = ask_alone(nodes, method, target, body)
        check(status == expected if expected else status < 500, f"{method} {target[:80]}: status {status}")
        if status != 403:
            clients = min(CLIENTS_MIN + int(CROWD_CPU_MS / milliseconds), CLIENTS_MAX)
            peak = ask_in_crowd(nodes, tokens, clients, method, target, body)
            highest = max(highest, peak)
            row = (size, f"{method} {target[:80]}", len(body or b""), status, round(grown), round(milliseconds), peak)
            print("|", " | ".join(map(str, row)), "|", file=table, flush=True)
    context.note(f"{'through another node' if size > 1 else 'one node'}: {highest} MiB")
    cluster.close()


def run(context):
    with open(os.path.join(BUILD, "worst_requests.md"), "w", encoding="utf-8") as table:
        print("| nodes | request | body | status | MiB | CPU ms | MiB of a node in the crowd |", file=table)
        print("|---" * 7 + "|", file=table)
        attack(context, 1, table)
        attack(context, 2, table)
