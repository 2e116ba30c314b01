# SPDX-License-Identifier: Apache-2.0
"""Makes five causes of docs/guides/slow.md. Each time, the node that a request was sent to logs one line for it, which
names that cause, and no name or payload."""
import concurrent.futures
import contextlib
import itertools
import json
import re
import socket
import threading

from tests.lib import PATIENCE, elapse, faults, wait_job, wait_until
from tests.lib.context import expect

TITLE = "the log names the cause of a slow or failed request"
CI_SECONDS = 20
SECONDS = 20
ROOM = "/v1/channels/2/secret-room/messages"
MESSAGE = {"payload": "secret text", "from_uid": "secret-user"}
TRACE = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"
BURST_LINES = 100
ids = (f"probe-{number}" for number in itertools.count())


def lines_of(node):
    return [line for line in node.log_text().splitlines() if re.search(r" request: (slow|failed) ", line)]


def ask(node, method, target, body=None):
    """Returns the fields of the request's line."""
    name = next(ids)
    node.ask(method, target, body, {"X-Request-Id": name, "traceparent": TRACE})
    return line_of(node, name)


def line_of(node, name):
    own = wait_until(lambda: [one for one in lines_of(node) if f"={name} " in one], PATIENCE, f"a line for {name}")
    expect(len(own) == 1, own)
    return dict(re.findall(r"(\w+)=(\S+)", own[0]))


def expect_cause(fields, cause, **others):
    expect(
        fields.items() >= {"cause": cause, "trace_id": TRACE.split("-")[1], **others}.items(), f"not {cause}: {fields}"
    )


def roles(cluster):
    cluster.nodes[0].insist("POST", ROOM, MESSAGE, expect=201)
    leader = cluster.leader(0)
    return leader, cluster.node_after(leader)


def slow_sync(cluster):
    leader, follower = roles(cluster)
    with contextlib.ExitStack() as stack:
        for node in cluster.nodes:
            stack.callback(faults.Strace(node, "fdatasync:delay_enter=700000").close)
        expect_cause(ask(follower, "POST", ROOM, MESSAGE), "disk_write", route="send", slot="0", leader=str(leader.id))


def slow_reads(cluster):
    """After a restart, the first message is only in a table file."""
    _, node = roles(cluster)
    job = node.insist("POST", "/v1/admin/compactions", {"node": node.id}, expect=202).json
    wait_job(node, "/v1/jobs/" + job["id"])
    node.stop()
    node.start().wait_ready()
    with contextlib.closing(faults.Strace(node, "pread64:delay_enter=700000")):
        expect_cause(ask(node, "GET", ROOM + "/500"), "disk_read", route="read_one")


def paused_leader(cluster):
    leader, follower = roles(cluster)
    leader.pause()
    timer = threading.Timer(0.8, leader.resume)
    timer.start()
    expect_cause(ask(follower, "POST", ROOM, MESSAGE), "leader", leader=str(leader.id))
    timer.join()


def begin(node, method, target, body=None):
    """Sends a request, and reads nothing. Returns its id and its socket."""
    name, text = next(ids), "" if body is None else json.dumps(body)
    link = socket.create_connection(("127.0.0.1", node.port), PATIENCE)
    link.sendall(
        f"{method} {target} HTTP/1.1\r\nHost: localhost\r\nX-Request-Id: {name}\r\ntraceparent: {TRACE}\r\n"
        f"Content-Type: application/json\r\nContent-Length: {len(text)}\r\n\r\n{text}".encode()
    )
    return name, link


def clients_give_up(cluster):
    """They hang up while their requests wait for a paused leader."""
    leader, follower = roles(cluster)
    follower.stop()  # it must forget the last pause, because two slow pings in a row mean a slow link
    follower.start().wait_ready()
    leader.pause()
    requests = [("GET", ROOM + ":tail"), ("GET", "/v1/channels"), ("POST", "/v1/messages:count", {"all": True})]
    begun = [begin(follower, *request) for request in requests]
    elapse(0.4)
    for _, link in begun:
        link.close()
    timer = threading.Timer(0.4, leader.resume)
    timer.start()
    for name, _ in begun:
        expect_cause(line_of(follower, name), "leader", slot="0")
    timer.join()


def slow_link(cluster):
    """A node learns the round trip from two pings."""
    _, follower = roles(cluster)
    for a, b in itertools.permutations(cluster.nodes, 2):
        cluster.proxy.fault(a.id, b.id, delay=0.15)
    wait_until(lambda: ask(follower, "POST", ROOM, MESSAGE)["cause"] == "network", PATIENCE, "the line says network")
    cluster.proxy.heal()


def overload(cluster):
    """More refusals than may be logged."""
    node, _ = roles(cluster)
    refused = 0
    with concurrent.futures.ThreadPoolExecutor(16) as pool:
        while refused < 5 * BURST_LINES:
            refused += sum(
                reply.status == 503 for reply in pool.map(lambda _: node.ask("POST", ROOM, MESSAGE), range(200))
            )
    lines = [line for line in lines_of(node) if "code=queue_full" in line]
    expect(BURST_LINES // 2 < len(lines) < 3 * BURST_LINES, f"{len(lines)} lines for {refused} refusals")
    expect(sum("cause=queue " in line for line in lines) >= len(lines) - 16, lines[:3])  # a few may have been slow too


def waiting_on_purpose(cluster):
    """If the line of such a request appears at all, its time is less than the wait."""
    node, _ = roles(cluster)
    channels = [{"channel_type": 2, "channel_id": "quiet"}]
    channels[0]["position"] = node.insist("POST", "/v1/channels:sync", {"channels": channels}).json["channels"][0][
        "position"
    ]
    node.insist("POST", "/v1/channels:sync?wait=2s", {"channels": channels}, expect=200)
    expect(
        not [line for line in lines_of(node) if re.search(r"route=sync .*total_ms=(19|[2-9]\d)\d\d", line)], "logged"
    )


def stop_cuts_an_export(cluster):
    """The export is larger than the buffers of its connection."""
    node, _ = roles(cluster)
    large = "/v1/channels/2/secret-large/messages"
    for _ in range(24):
        node.insist("POST", large, {"payload": "secret" * 100000}, expect=201)
    name, link = begin(node, "GET", large + ":export")
    with link:
        link.recv(1)
        node.terminate()
        wait_until(lambda: not node.is_ready(), PATIENCE, "the node stops")
        with contextlib.suppress(ConnectionError):
            while link.recv(1 << 20):
                pass
    node.wait_end()
    expect_cause(line_of(node, name), "stopping", route="export", status="200")
    node.start().wait_ready()


def items_fail(cluster):
    """Without a majority, these requests get the status 200 at once, with an error for each item."""
    node, _ = roles(cluster)
    for other in cluster.others(node):
        other.kill()
    wait_until(lambda: ask(node, "GET", ROOM)["code"] == "no_leader", PATIENCE, "the slot has no leader")
    channel = {"channel_type": 2, "channel_id": "secret-room"}
    for target, body in (
        ("/v1/channels:sync", {"channels": [channel]}),
        ("/v1/messages:batch", {"messages": [channel | MESSAGE]}),
        ("/v1/admin/delete-log:collect", {}),
    ):
        expect_cause(ask(node, "POST", target, body), "leader", code="no_leader")


def run(context):
    settings = {"node": {"queue_max_commands": 2}, "log": {"level": "info"}}
    cluster = context.cluster(3, slot_count=1, proxied=True, settings=settings).start()
    messages = [{"payload": f"secret {number} " * 50} for number in range(1000)]
    cluster.nodes[0].insist("POST", ROOM + ":batch", {"messages": messages}, expect=200)

    for cause in (
        waiting_on_purpose,
        slow_reads,
        slow_sync,
        paused_leader,
        clients_give_up,
        overload,
        slow_link,
        stop_cuts_an_export,
        items_fail,
    ):
        cause(cluster)
    for node in cluster.nodes:
        expect(not any("secret" in line for line in lines_of(node)), "a line has a name or a payload")
