# SPDX-License-Identifier: Apache-2.0
"""Sending one message."""
import base64
import json
import subprocess
import urllib.parse

from tests.lib import JSON, LETHED, Daemon, check, equal

from .lib import Client, lethectl, path_of, seqs


def test_send_and_location(daemon):
    client, channel = Client(daemon), (2, "send-1")
    reply = client.post(
        "/v1/channels/2/send-1/messages", {"payload": "hello", "from_uid": "u1", "client_msg_no": "c-1"}, expect=201
    )
    sent = reply.json
    equal((sent["channel_type"], sent["channel_id"], sent["message_seq"]), (2, "send-1", 1))
    equal((sent["client_msg_no"], sent["duplicate"]), ("c-1", False))
    check(sent["message_id"].isdigit() and sent["timestamp"] > 1700000000000)
    equal(reply.headers["location"], "/v1/channels/2/send-1/messages/1")
    check(int(reply.headers["lethe-applied-index"]) >= sent["log_index"])
    message = client.get(reply.headers["location"], expect=200).json
    equal(
        message,
        {
            "message_seq": 1,
            "message_id": sent["message_id"],
            "client_msg_no": "c-1",
            "from_uid": "u1",
            "timestamp": sent["timestamp"],
            "payload": "hello",
            "payload_encoding": "utf8",
        },
    )
    equal([client.send(channel)["message_seq"] for _ in range(3)], [2, 3, 4])


def test_encodings(daemon):
    """A payload is returned as it was sent."""
    client, channel = Client(daemon), (2, "encodings")
    cases = [
        ("base64", base64.b64encode(bytes(range(256))).decode()),
        ("base64", ""),
        ("utf8", 'grüß dich \U0001f600 " \\ \n \x00 end'),
        ("utf8", ""),
        ("json", {"a": [1, 2.5, None, True, {"b": "ü"}], "": {}}),
        ("json", "text"),
        ("json", None),
        ("json", []),
        ("json", -7),
    ]
    for encoding, payload in cases:
        seq = client.send(channel, payload, payload_encoding=encoding)["message_seq"]
        got = client.get(f"{path_of(channel)}/messages/{seq}", expect=200).json
        equal((got["payload_encoding"], got["payload"]), (encoding, payload), encoding)


def stored(client, channel):
    """(encoding, stored bytes) of each message"""
    raw = {"Accept": "application/octet-stream"}
    return [
        (m["payload_encoding"], client.get(f"{path_of(channel)}/messages/{m['message_seq']}", raw, expect=200).body)
        for m in client.page(channel)["messages"]
    ]


def test_type_chooses_the_encoding(daemon):
    """Text is stored as text, even if it is valid base64 or JSON."""
    client, channel = Client(daemon), (2, "by-type")
    items = [
        {"channel_type": 2, "channel_id": "by-type", "payload": payload}
        for payload in ("test", "[1]", {"a": 1}, [1, "b"])
    ]
    lines = "".join(json.dumps(item) + "\n" for item in items)
    for item in items:
        client.send(channel, item["payload"])
    client.post("/v1/messages:batch", {"messages": items}, expect=200)
    client.post("/v1/messages:batch", lines, {"Content-Type": "application/x-ndjson"}, expect=200)
    code, out, err = lethectl(daemon, f"printf %s '{lines}' | lethectl import")
    check(code == 0, out, err)
    equal(
        stored(client, channel), [("utf8", b"test"), ("utf8", b"[1]"), ("json", b'{"a":1}'), ("json", b'[1,"b"]')] * 4
    )


def test_copies_keep_bytes_and_encoding(daemon):
    """What a page or an export returns can be sent or imported again."""
    client, channel = Client(daemon), (2, "original")
    cases = [
        ("utf8", "test", b"test"),
        ("base64", "test", b"\xb5\xeb\x2d"),
        ("json", "test", b'"test"'),
        ("json", {"a": [1]}, b'{"a":[1]}'),
        ("json", None, b"null"),
        ("json", 7, b"7"),
    ]
    for encoding, payload, _ in cases:
        client.send(channel, payload, payload_encoding=encoding)
    for message in client.page(channel)["messages"]:
        client.send((2, "sent-again"), message["payload"], payload_encoding=message["payload_encoding"])
    code, out, err = lethectl(daemon, "lethectl export 2/original | lethectl import --channel 2/imported")
    check(code == 0, out, err)
    for name in ("original", "sent-again", "imported"):
        equal(stored(client, (2, name)), [(encoding, data) for encoding, _, data in cases], name)


def test_json_payload_keeps_its_text(daemon):
    """Numbers keep their spelling; only white space is removed."""
    client = Client(daemon)
    text = '{ "payload" : { "price": 0.10, "big": 123456789012345678901234567890, "e": 1E400 } }'
    client.post("/v1/channels/2/json-text/messages", text, expect=201)
    body = client.get("/v1/channels/2/json-text/messages/1", expect=200).body
    check(b'{"price":0.10,"big":123456789012345678901234567890,"e":1E400}' in body, body)


def test_raw_bodies(daemon):
    client, target = Client(daemon), "/v1/channels/2/raw-body/messages"
    client.ask(
        "POST",
        target + "?from_uid=u%201&client_msg_no=n1",
        b"\x00\xff\x01",
        {"Content-Type": "application/octet-stream"},
        expect=201,
    )
    client.ask("POST", target, b"", {"Content-Type": "application/octet-stream"}, 201)
    for kind in "text/plain;charset=UTF-8", "image/png":  # the first is the default of fetch()
        reply = client.ask("POST", target, '{"payload":"hi","from_uid":"u"}', {"Content-Type": kind}, 415)
        check("application/json" in reply.json["detail"] and reply.body.endswith(b"}\n"), reply)
    messages = client.page((2, "raw-body"))["messages"]
    equal([(m["payload_encoding"], m["payload"]) for m in messages], [("base64", "AP8B"), ("base64", "")])
    equal((messages[0]["from_uid"], messages[0]["client_msg_no"]), ("u 1", "n1"))
    reply = client.get(target + "/1", {"Accept": "application/octet-stream"}, expect=200)
    equal(reply.body, b"\x00\xff\x01")


def test_duplicates(daemon):
    client, channel = Client(daemon), (2, "duplicates")
    first = client.send(channel, client_msg_no="n1", from_uid="u")
    again = client.send(channel, client_msg_no="n1", from_uid="u", expect=200)
    equal(again, {**first, "duplicate": True})
    # The same number from another sender is a different message.
    equal(client.send(channel, client_msg_no="n1", from_uid="v")["message_seq"], 2)
    reply = client.post(
        f"{path_of(channel)}/messages", {"payload": "aaa", "client_msg_no": "n1", "from_uid": "u"}, expect=422
    )
    equal(reply.json["code"], "client_msg_no_reused")
    client.delete(f"{path_of(channel)}/messages?start_seq=1&end_seq=1", expect=200)
    gone = client.send(channel, client_msg_no="n1", from_uid="u", expect=200)
    equal((gone["duplicate"], gone["is_deleted"], gone["message_seq"]), (True, True, 1))
    equal(seqs(client.page(channel)), [2])


def test_expected_last_seq(daemon):
    client, channel = Client(daemon), (2, "expected")
    client.send(channel, expected_last_seq=0)
    reply = client.post(f"{path_of(channel)}/messages", {"payload": "", "expected_last_seq": 0}, expect=412)
    equal((reply.json["code"], reply.json["last_seq"]), ("seq_mismatch", 1))
    client.send(channel, expected_last_seq=1)
    client.ask(
        "POST",
        f"{path_of(channel)}/messages?expected_last_seq=2",
        b"x",
        {"Content-Type": "application/octet-stream"},
        expect=201,
    )
    tag = client.get(path_of(channel), expect=200).headers["etag"]
    client.post(f"{path_of(channel)}/messages", {"payload": ""}, {"If-Match": tag}, expect=201)
    reply = client.post(f"{path_of(channel)}/messages", {"payload": ""}, {"If-Match": tag}, expect=412)
    equal((reply.json["code"], reply.json["last_seq"]), ("seq_mismatch", 4))
    check("'If-Match'" in reply.json["detail"], reply)
    equal(client.page(channel)["last_seq"], 4)


def test_retries_with_a_condition(daemon):
    """A retry has the result of the first request, although the condition no longer holds."""
    client, channel = Client(daemon), (2, "conditions")
    path = path_of(channel)
    client.send(channel)
    tag = client.get(path, expect=200).headers["etag"]
    body = {"payload": "", "client_msg_no": "n"}
    first = client.ask("POST", f"{path}/messages", body, {**JSON, "If-Match": tag}, 201).json
    again = client.ask("POST", f"{path}/messages", body, {**JSON, "If-Match": tag}, 200).json
    equal(again, {**first, "duplicate": True})
    # The same in batches.
    items = [{"payload": "", "client_msg_no": "b1", "expected_last_seq": 2}, {"payload": "", "client_msg_no": "b2"}]
    for target in (f"{path}/messages:batch", f"{path}/messages:batch?atomic=1"):
        results = client.post(target, {"messages": items}, expect=200).json["results"]
        equal([result["message_seq"] for result in results], [3, 4])
    equal(client.page(channel)["last_seq"], 4)


def test_if_match(daemon):
    client, channel = Client(daemon), (2, "if-match")
    path = path_of(channel)
    client.fill(channel, 3)

    def send(tag, status, **more):
        return client.ask("POST", f"{path}/messages", {"payload": "", **more}, {**JSON, "If-Match": tag}, status).json

    tag = client.get(path, expect=200).headers["etag"]
    client.delete(f"{path}/messages?start_seq=1&end_seq=1", expect=200)
    send(tag, 412)  # a delete changes the state too
    tag = client.get(path, expect=200).headers["etag"]
    check("'expected_last_seq' is 2" in send(tag, 400, expected_last_seq=2)["detail"])
    for bad in ("3-1", '"3"', '"3-1", "4-1"', 'W/"3-1"', '"03-1"', '"-3-1"', '"3-1"x', '"', ""):
        check("'If-Match' must be" in send(bad, 400)["detail"], bad)
    send(tag, 201, expected_last_seq=3)
    send("*", 201)
    equal(client.page(channel)["last_seq"], 5)
    new = path_of((2, "if-match-new"))
    for method, target, body in (
        ("POST", f"{new}/messages", {"payload": ""}),
        ("POST", f"{new}/deletes", {"keep": 0}),
        ("DELETE", f"{new}/messages?start_seq=1&end_seq=1", None),
    ):
        client.ask(method, target, body, {**JSON, "If-Match": "*"}, 412)
    equal(client.get(new, expect=200).json["last_seq"], 0)


def test_late_answers(daemon):
    """`If-Match: *` lets an answer into a living conversation only. A retry still gets its first result."""
    client, star = Client(daemon), {"If-Match": "*"}
    for form, stored, body in (
        ("messages", 201, lambda key: {"payload": "answer", "client_msg_no": key}),
        (
            "messages:batch?atomic=1",
            200,
            lambda key: {"messages": [{"payload": "answer", "client_msg_no": key + n} for n in "12"]},
        ),
    ):
        channel = (2, f"late-{stored}")
        target = f"{path_of(channel)}/{form}"
        client.fill(channel, 2)
        client.delete(f"{path_of(channel)}/messages/2", expect=200)
        client.post(target, body("a"), star, stored)
        client.clear(channel)
        client.post(target, body("a"), star, 200)
        equal(client.post(target, body("b"), star, 412).json["code"], "channel_empty")
        equal(client.clear(channel, star, 412).json["code"], "channel_empty")
        equal(seqs(client.page(channel)), [])
    check("atomic=1" in client.post(target.split("?")[0], body("c"), star, 400).json["detail"])


def test_etags_of_sends(daemon):
    client, path = Client(daemon), path_of((2, "sent-tags"))
    client.fill((2, "sent-tags"), 2)
    client.delete(f"{path}/messages/1", expect=200)
    body = {"payload": "", "client_msg_no": "n"}
    first = client.post(f"{path}/messages", body, expect=201).headers["etag"]
    equal(first, client.get(path, expect=200).headers["etag"])
    batch, two = f"{path}/messages:batch?atomic=1", {"messages": [{"payload": "a"}, {"payload": "b"}]}
    second = client.post(batch, two, {"If-Match": first}, 200).headers["etag"]
    equal(second, client.get(path, expect=200).headers["etag"])
    equal(client.post(batch, two, {"If-Match": first}, 412).json["code"], "seq_mismatch")
    client.post(batch, {"messages": [{"payload": "", "expected_last_seq": 1}]}, {"If-Match": second}, 400)
    equal(client.post(f"{path}/messages", body, expect=200).headers["etag"], first)  # a retry has not seen the batch


def test_etags_of_edits(daemon):
    client = Client(daemon)
    sent = client.post("/v1/channels/2/edit-tags/messages", {"payload": "one"}, expect=201)
    target = sent.headers["location"]

    def edit(text, tag, status, **more):
        return client.ask("PUT", target, {"payload": text, **more}, {"If-Match": tag}, status)

    read = client.get(target, expect=200).headers["etag"]
    equal(edit("one", '"wrong"', 412).json["code"], "version_mismatch")
    edit("two", '"wrong"', 412, expected_version=1)
    edit("two", "*", 400)
    second = edit("two", sent.headers["etag"], 200).headers["etag"]
    equal(second, client.get(target, expect=200).headers["etag"])
    check(edit("two", read, 200).json["duplicate"])
    equal(edit("three", second, 200).json["version"], 3)
    for stale in sent.headers["etag"], read, second:
        equal(edit("two", stale, 412).json["version"], 3)


def test_idempotency_key(daemon):
    client, target = Client(daemon), "/v1/channels/2/keyed/messages"
    equal(client.post(target, {"payload": "a"}, {"Idempotency-Key": "k"}, 201).json["client_msg_no"], "k")
    client.post(target, {"payload": "a"}, {"Idempotency-Key": '"k"'}, 200)
    client.post(target, {"payload": "a", "client_msg_no": "k"}, {"Idempotency-Key": "k"}, 200)
    for key in "other", '""', "x" * 129:
        client.post(target, {"payload": "a", "client_msg_no": "k"}, {"Idempotency-Key": key}, 400)
    reply = client.post(target + ":batch", {"messages": [{"payload": "a"}]}, {"Idempotency-Key": "k"}, 400)
    check("client_msg_no" in reply.json["detail"], reply)
    equal(seqs(client.page((2, "keyed"))), [1])


def test_channel_names(daemon):
    """Every valid name is a channel of its own."""
    client = Client(daemon)
    names = [
        "a/b",
        "a",
        "b",
        "...",
        "a%b",
        "a@b",
        "ü\U0001f600",
        "a b",
        "a+b",
        "x" * 255,
        "messages",
        "messages:batch",
        "?",
        "#",
        "a\\b",
        "'",
        '"',
        "%2F",
        "&=;",
    ]
    for name in names:
        sent = client.send((9, name), json.dumps(name), payload_encoding="json")
        equal((sent["channel_id"], sent["message_seq"]), (name, 1), name)
    for name in names:
        page = client.page((9, name))
        equal((page["channel_id"], page["messages"][0]["payload"]), (name, json.dumps(name)), name)
    for kind in (0, 255):
        equal(client.send((kind, "a"))["message_seq"], 1)


def test_an_optional_member_of_a_send_may_be_null(daemon):
    client, path = Client(daemon), "/v1/channels/2/unset/messages"
    of_send = dict.fromkeys("payload_encoding from_uid client_msg_no expected_last_seq timestamp ttl".split())
    of_import = (
        "message_seq import_position version edited_at expires_at topic setting header deleted_range skipped_range"
    )
    of_batch = of_send | dict.fromkeys(of_import.split())
    hole = {"payload": None, "deleted_range": {"start_seq": 3, "end_seq": 3}}
    with_channel = {"payload": "a", "channel_type": 2, "channel_id": "unset"}

    client.post(path, of_send | {"payload": "a"}, expect=201)
    client.post(path + ":batch", {"messages": [of_batch | {"payload": "a"}]}, expect=200)
    client.post(path + ":batch", {"messages": [of_batch | hole]}, expect=200)
    client.post("/v1/messages:batch", {"messages": [of_batch | with_channel]}, expect=200)

    stored = client.page((2, "unset"))["messages"]
    equal([one["message_seq"] for one in stored], [1, 2, 4])
    equal({(one["from_uid"], one["payload_encoding"], one.get("expires_at")) for one in stored}, {("", "utf8", None)})
    client.post(path + ":batch", {"messages": None}, expect=400)
    client.post(path, {"payload": "a", "unknown": None}, expect=400)


def test_null(daemon):
    """Elsewhere, a client with an unset variable would ask for more than it means."""
    client = Client(daemon)
    for path, body, name in [
        ("/v1/channels/2/null/deletes", {"start_seq": 1, "end_seq": 1}, "seqs"),
        ("/v1/admin/delete-log:collect", {}, "slot"),
        ("/v1/admin/checks", {}, "slot"),
        ("/v1/admin/compactions", {}, "node"),
    ]:
        reply = client.post(path, {**body, name: None}, expect=400)
        check(f"'{name}' must not be null" in reply.json["detail"], reply.json)
    client.post("/v1/channels/2/null/messages", {"payload": None, "payload_encoding": "json"}, expect=201)


def test_largest_message(_daemon):
    """A message of the largest size that the configuration allows is stored, sent to other nodes, exported and
    imported."""
    largest = 4 * 1024 * 1024
    # On a busy machine, these requests can take longer than the default limit.
    with Daemon("--http-max-message-bytes", str(largest), "--http-request-timeout", "45s") as daemon:
        client, channel = Client(daemon), (255, "x" * 255)
        names = {"from_uid": "u" * 255, "client_msg_no": "n" * 128}
        payload = bytes(range(256)) * (largest // 256)
        target = f"{path_of(channel)}/messages?{urllib.parse.urlencode(names)}"
        raw = {"Content-Type": "application/octet-stream"}
        client.ask("POST", target, payload, raw, 201)
        client.ask("POST", target, payload + b"x", raw, 413)
        text = base64.b64encode(payload).decode()
        client.post(
            f"{path_of(channel)}/messages:batch",
            {"messages": [{"payload": text, "payload_encoding": "base64"}]},
            expect=200,
        )
        code, out, err = lethectl(
            daemon, f"lethectl export {channel[0]}/{channel[1]} | lethectl import --channel 2/copy"
        )
        check(code == 0 and "stored 2 messages" in out, code, out, err)
        page = client.get("/v1/channels/2/copy/messages/1", expect=200).json
        equal((page["payload"] == text, page["from_uid"]), (True, names["from_uid"]))
    refused = subprocess.run(
        [LETHED, "--check-config", "--http-max-message-bytes", str(largest + 1)],
        capture_output=True,
        text=True,
        check=False,
    )
    check(refused.returncode != 0 and "4MiB" in refused.stderr + refused.stdout, refused)


def test_a_plus_in_a_name_must_be_escaped(daemon):
    """In a query it would become a space, and the message would outlive the erasure of its sender."""
    client, path = Client(daemon), path_of((1, "plus")) + "/messages"
    raw_type = {"Content-Type": "application/octet-stream"}
    check("%2B" in client.post(path + "?from_uid=+15550100", b"x", raw_type, expect=400).json["detail"])
    client.post(path + "?from_uid=%2B15550100", b"x", raw_type, expect=201)
    equal([one["from_uid"] for one in client.get(path, expect=200).json["messages"]], ["+15550100"])
    for target in path + "?from_uid=a+b", "/v1/channels?channel_prefix=+1", "/v1/deletes?channel_type=1&channel_id=+1":
        client.get(target, expect=400)
    client.get("/v1/deletes?reason=two+words", expect=200)
