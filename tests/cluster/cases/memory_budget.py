# SPDX-License-Identifier: Apache-2.0
"""Requests at the limits of their memory, at a node that has all slots and at one that has none. The limit for all
requests is that of a node with 256 MiB."""
import contextlib
import http.client
import json
import socket

from tests.lib import JSON, PATIENCE, check, equal, wait_job, wait_until

TITLE = "a request keeps to its memory budget, and a lack of memory loses no message"
CI_SECONDS = 10
SECONDS = 10
MIB = 1 << 20
ROOM = "/v1/channels/2/stream"
# The first fills a part of any stream, and the second needs 7 MiB to be read.
PAYLOADS = ["x" * 150000, "\x01" * MIB, "last"]
LARGE_ROOMS = [f"large-{n:02}" for n in range(96)]  # in more slots than a budget has MiB
NDJSON = {"Content-Type": "application/x-ndjson"}


def used_bytes(node):
    return int(node.ask("GET", "/metrics").body.split(b"\nlethe_http_inflight_bytes ")[1].split()[0])


@contextlib.contextmanager
def largest_upload(node):
    """Takes one whole budget, which leaves 4 MiB for the other large requests of this address."""
    wait_until(lambda: used_bytes(node) == 0, PATIENCE, "earlier requests have returned their memory")
    with socket.create_connection(("127.0.0.1", node.port)) as link:
        head = f"POST {ROOM}/messages:batch HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\n"
        link.sendall(f"{head}Content-Length: {8 * MIB}\r\n\r\n".encode() + b" " * MIB)
        wait_until(lambda: used_bytes(node) > 19 * MIB, PATIENCE, "the upload has its memory")
        yield


def messages_of_stream(node, method, target, body=None):
    connection = http.client.HTTPConnection("127.0.0.1", node.port, timeout=PATIENCE)
    with contextlib.closing(connection):
        connection.request(method, target, body, {"Accept": "application/x-ndjson", **(JSON if body else {})})
        for line in connection.getresponse():
            item = json.loads(line)
            if item.get("event", "message") == "message":
                yield item.get("data", item)


def refuses_what_exceeds_the_budget(node):
    room, wide = "/v1/channels/2/refused", "[" + "1," * 4000 + "1]"
    for headers, body in (
        (NDJSON, '{"payload":"x"}\n' + (wide + "\n") * 1000),
        (JSON, '{"messages":[{"payload":"x"}' + (',{"deleted_range":' + wide + "}") * 1000 + "]}"),
    ):
        reply = node.ask("POST", room + "/messages:batch", body.encode(), headers, expect=413)
        check(f"more than the {20 * MIB} bytes of memory" in reply.json["detail"], reply)
    equal(node.ask("GET", room).json["last_seq"], 0, "the last seq after refused batches")


def accepts_the_largest_batches_with_escapes(node):
    room = "/v1/channels/2/accepted"
    for encoding, payload in (
        ("utf8", "x" * 8000 + "\n"),
        ("base64", "AAA/" + "A" * 8000),
        ("json", ["\u2028", "x" * 8000]),
    ):
        message = {"payload": payload, "payload_encoding": encoding, "from_uid": "ann"}
        body = json.dumps({"messages": [message] * 1024}).replace("/", "\\/")
        reply = node.ask("POST", room + "/messages:batch", body.encode(), JSON, expect=200)
        equal(reply.json["ok_count"], 1024, f"the stored messages in {encoding}")
        newest = node.ask("GET", room + "/messages?limit=1").json["messages"][0]
        equal({name: newest[name] for name in message}, message, "the last message")


def streams_pause_and_continue(node):
    streams = {
        "export": messages_of_stream(node, "GET", ROOM + "/messages:export"),
        "export by selector": messages_of_stream(node, "POST", "/v1/messages:export", '{"channel_id":"stream"}'),
        "tail": messages_of_stream(node, "GET", ROOM + "/messages:tail?after_seq=0"),
        "feed": messages_of_stream(node, "GET", "/v1/changes?channel_prefix=stream&from=start"),
    }
    for name, stream in streams.items():
        with largest_upload(node):
            payloads = [next(stream)["payload"]]
            node.ask("GET", ROOM + "/messages/2", expect=503)
            node.ask("GET", ROOM + "/messages/3", expect=200)
        payloads += [next(stream).get("payload") for _ in PAYLOADS[1:]]
        check(payloads == PAYLOADS, f"the {name} has other messages than were sent")
        if name.startswith("export"):
            equal(next(stream)["message_count"], len(PAYLOADS), f"the total of the {name}")
        stream.close()


def reads_many_slots_with_large_answers(node):
    """Their answers together are above the budget, so some must be postponed."""
    channels = [{"channel_type": 2, "channel_id": name} for name in LARGE_ROOMS]
    reply = node.ask("POST", "/v1/channels:sync", {"channels": channels}, expect=200).json
    equal({channel["status"] for channel in reply["channels"]}, {200}, "the statuses of the sync")
    check(reply["more"], "the sync does not say that it has left out channels")

    listed = node.ask("GET", "/v1/channels?channel_prefix=large&include_first_message=1", expect=200).json["channels"]
    equal([channel["channel_id"] for channel in listed], LARGE_ROOMS[:2], "the first page of channels")

    with contextlib.closing(messages_of_stream(node, "GET", "/v1/changes?channel_prefix=large&from=start")) as feed:
        equal(sorted(next(feed)["channel_id"] for _ in LARGE_ROOMS), LARGE_ROOMS, "the channels of the feed")


def unread_bytes(node, link):
    """Returns what the node's kernel has received on the connection, and the node has not read."""
    ports = [f"{port:04X}" for port in (node.port, link.getsockname()[1])]
    with open("/proc/net/tcp", encoding="ascii") as file:
        row = next(row for row in map(str.split, file) if [row[1][-4:], row[2][-4:]] == ports)
    return int(row[4].split(":")[1], 16)


def many_connections_have_small_buffers(node):
    with contextlib.ExitStack() as stack:
        for _ in range(64):
            connection = http.client.HTTPConnection("127.0.0.1", node.port, timeout=PATIENCE)
            stack.callback(connection.close)
            connection.request("GET", "/version")
            connection.getresponse().read()

        # Uploads would make the kernel enlarge the buffer. During the stream, the node does not read from it.
        for _ in range(4):
            connection.request("POST", ROOM + "/messages", b" " * MIB, JSON)
            connection.getresponse().read()
        connection.request("GET", "/v1/channels/2/empty/messages:tail")
        connection.sock.settimeout(0.2)
        with contextlib.suppress(TimeoutError):
            connection.sock.sendall(b" " * 8 * MIB)
        unread = unread_bytes(node, connection.sock)
        check(unread <= MIB // 8, f"the kernel keeps {unread} bytes for one connection")


def run(context):
    settings = {"cluster": {"replica_count": 1}, "http": {"max_inflight_bytes": "32MiB", "request_timeout": "60s"}}
    holder, other = context.cluster(2, slot_count=64, settings=settings).start().nodes
    drain = holder.insist("POST", f"/v1/admin/nodes/{other.id}:drain", expect=202)
    equal(wait_job(holder, drain.headers["Location"])["state"], "done", "the drain")
    for payload in PAYLOADS:
        holder.insist("POST", ROOM + "/messages", {"payload": payload}, expect=201)
    for name in LARGE_ROOMS:
        holder.insist("POST", f"/v1/channels/2/{name}/messages", {"payload": "x" * 600000}, expect=201)

    for node in (holder, other):
        refuses_what_exceeds_the_budget(node)
        accepts_the_largest_batches_with_escapes(node)
        streams_pause_and_continue(node)
        reads_many_slots_with_large_answers(node)
    many_connections_have_small_buffers(holder)
