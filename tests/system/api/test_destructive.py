# SPDX-License-Identifier: Apache-2.0
"""Destructive requests that come late, twice or cut short. They are made from the contract, so that a new route or
parameter is tested too."""
import contextlib
import itertools
import json
import socket
import urllib.parse

from tests.lib import PATIENCE, Daemon, check, equal, wait_until

from .contract import concrete
from .lib import Client, path_of, raw, seqs
from .test_contract import contract_of

CHANNEL = "/v1/channels/{channel_type}/{channel_id}"
MESSAGES = 300  # the examples of the contract name seqs up to this one


def changes_of(contract):
    """Yields method, path, query parameters and example body of each operation that is no GET."""
    for path, operations in contract.document["paths"].items():
        for method, operation in operations.items():
            parameters = [one for one in map(contract.resolve, operation["parameters"]) if one["in"] == "query"]
            body = operation.get("requestBody", {}).get("content", {}).get("application/json", {}).get("example")
            if method != "get":
                yield method.upper(), path, parameters, body


def queries_of(parameters, numbers):
    """Yields each combination of flags and of these numbers. Each parameter is also left out."""
    values = {"boolean": ["true"], "integer": numbers}
    choices = [
        [None] + [f"{one['name']}={value}" for value in values.get(one["schema"]["type"], [])]
        for one in parameters
        if one["name"] not in ("pretty", "erase")  # they select nothing
    ]
    for chosen in itertools.product(*choices):
        yield "&".join(filter(None, chosen))


def state_of(client, channel):
    return [client.get(path_of(channel) + rest, expect=200).body for rest in ("/messages:export", "/retention")]


def test_a_cut_url_changes_no_other_channel(daemon):
    """Each beginning of the id is the id of another channel."""
    client, name = Client(daemon, record=False), "t#2?x/messages/1"
    others = [(81, name[:length]) for length in range(1, len(name))]
    for channel in *others, (81, name):
        client.fill(channel, MESSAGES)
        client.ask("PUT", path_of(channel) + "/retention", {"max_age": "999d"}, expect=200)
    before = [state_of(client, channel) for channel in others]

    for method, path, parameters, body in changes_of(contract_of(daemon)):
        if not path.startswith(CHANNEL):
            continue
        urls = [
            concrete(path, channel_type=81, channel_id=urllib.parse.quote(name, safe=unescaped)) + "?" + query
            for unescaped in ("", "#", "?", "?/")
            for query in (queries_of(parameters, [2]) if method == "DELETE" else [""])
        ]
        for target in sorted({url[:length].partition("#")[0] for url in urls for length in range(1, len(url) + 1)}):
            client.ask(method, target, body)
        check([state_of(client, channel) for channel in others] == before, method, path, "has changed another channel")

    client.get(path_of((81, name)) + "/messages/2", expect=410)  # the whole URLs do their work


def test_a_repeated_delete_takes_no_newer_message(daemon):
    client, channels, deleted_count = Client(daemon), ((82, str(number)) for number in itertools.count()), 0
    for method, path, parameters, _ in changes_of(contract_of(daemon)):
        if method != "DELETE" or not path.startswith(CHANNEL):
            continue
        for query, channel in zip(queries_of(parameters, [0, 1, 3, 5, 2**63 - 1]), channels):
            target = concrete(path, channel_type=82, channel_id=channel[1]) + "?" + query
            client.fill(channel, 3)
            first = client.delete(target)
            if first.status != 200:
                equal(seqs(client.page(channel)), [1, 2, 3], target)
                continue
            deleted_count += first.json.get("deleted_count", 0)

            client.fill(channel, 3)
            client.delete(target, expect=200)
            equal(seqs(client.page(channel))[-3:], [4, 5, 6], target)
    check(deleted_count > 0)


def test_a_repeated_delete_spares_a_new_channel_of_the_same_name(daemon):
    client, channel = Client(daemon), (83, "again")
    target = path_of(channel) + "/messages?start_seq=1&end_seq=3"
    client.fill(channel, 3)
    client.delete(target, expect=200)
    client.post("/v1/messages:delete", {"channel_type": 83, "forget_channels": True}, expect=202)
    wait_until(lambda: client.page(channel)["last_seq"] == 0, PATIENCE, "the channel is forgotten")

    client.fill(channel, 3)
    client.delete(target)
    equal(len(seqs(client.page(channel))), 3)


def test_a_dry_run_of_null_sets_no_limit(daemon):
    client, path = Client(daemon), path_of((84, "null")) + "/retention"
    check("'dry_run'" in client.ask("PUT", path, {"max_messages": 1, "dry_run": None}, expect=400).json["detail"])
    equal(client.get(path, expect=200).json["max_messages"], None)
    client.ask("PUT", path, {"max_messages": 1, "max_age": None, "max_bytes": None}, expect=200)


def test_a_missing_body_is_no_empty_payload(daemon):
    client, channel = Client(daemon), (84, "bodiless")
    client.fill(channel, 1)
    for method, rest in ("PUT", "/messages/1?expected_version=1"), ("POST", "/messages"):
        head = f"{method} {path_of(channel)}{rest} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n"
        head += "Content-Type: application/octet-stream\r\n"
        before = state_of(client, channel)
        status, reply = raw(daemon, f"{head}\r\n".encode())
        check(status == 400 and b"'Content-Length: 0'" in reply, reply)
        equal(state_of(client, channel), before)
        check(raw(daemon, f"{head}Content-Length: 0\r\n\r\n".encode())[0] in (200, 201))


def bytes_of(method, target, body):
    text = "" if body is None else json.dumps(body)
    head = f"{method} {target} HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\n"
    return f"{head}Content-Length: {len(text)}\r\n\r\n{text}".encode()


def test_an_abandoned_request_changes_nothing():
    """A proxy gives up on a frozen node, and closes its connections. Then the node wakes up, and finds the requests."""
    room, hold = path_of((2, "room")), "/v1/admin/holds/case"
    wukong = {"channel_type": 2, "channel_id": "room", "start_msg_seq": 1, "end_msg_seq": 99}
    requests = [
        ("PUT", room + "/messages/3", {"payload": "other", "expected_version": 1}),
        ("DELETE", room + "/messages/1", None),
        ("DELETE", room + "/messages?start_seq=1&end_seq=2", None),
        ("POST", room + "/deletes", {"keep": 0}),
        ("POST", "/messages/deleteRange", wukong),
        ("POST", "/v1/messages:delete", {"channel_type": 2, "erase": True}),
        ("PUT", room + "/retention", {"max_messages": 1}),
        ("DELETE", room + "/retention", None),
        ("PUT", "/v1/retention/rule", {"channel_type": 2, "max_messages": 1}),
        ("DELETE", "/v1/retention/rule", None),
        ("DELETE", hold + "?reason=settled", None),
        ("DELETE", "/v1/blocks/ann", None),
    ]
    with Daemon("--cluster-slot-count", "2") as daemon, contextlib.ExitStack() as stack:
        client = Client(daemon)
        client.fill((2, "room"), 3)
        client.ask("PUT", room + "/retention", {"max_messages": 10}, expect=200)
        client.ask("PUT", "/v1/retention/rule", {"channel_type": 2, "max_messages": 10})
        client.ask("PUT", hold, {"channel_type": 3, "reason": "lawsuit"})

        def state():
            lists = [client.get(path, expect=200).json for path in ("/v1/retention", "/v1/admin/holds", "/v1/jobs")]
            return state_of(client, (2, "room")), lists

        before = state()
        daemon.pause()
        links = [stack.enter_context(socket.create_connection(("127.0.0.1", daemon.port), PATIENCE)) for _ in requests]
        for link, request in zip(links, requests):
            link.sendall(bytes_of(*request))
            link.shutdown(socket.SHUT_WR)  # the node cannot tell this from a close
        daemon.resume()

        for link in links:
            link.recv(1)  # returns when the node is done with the request
        equal(state(), before)
        refusal = "status=400 result=bad_request"
        wait_until(
            lambda: daemon.log_text().count(refusal) == len(requests), PATIENCE, "the audit log has the refusals"
        )

        for request in requests:  # they work for a client that waits
            check(client.ask(*request).status in (200, 202), request)
