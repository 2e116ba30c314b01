# SPDX-License-Identifier: Apache-2.0
"""Batches of messages."""
import json

from tests.lib import check, equal

from .lib import NDJSON, Client, path_of, seqs


def lines_of(items):
    return "".join(json.dumps(item) + "\n" for item in items)


def test_json_batch(daemon):
    client, channel = Client(daemon), (2, "batch")
    reply = client.post(
        f"{path_of(channel)}/messages:batch",
        {"messages": [{"payload": "hi"}, {"payload": "AP8B", "payload_encoding": "base64"}, {"payload": [1]}]},
        expect=200,
    ).json
    equal((reply["ok_count"], reply["failed_count"]), (3, 0))
    equal([r["message_seq"] for r in reply["results"]], [1, 2, 3])
    equal([r["status"] for r in reply["results"]], [201] * 3)
    equal(len({r["message_id"] for r in reply["results"]}), 3)
    equal([m["payload"] for m in client.page(channel)["messages"]], ["hi", "AP8B", [1]])


def test_dry_run_checks_times(daemon):
    client, old, future = Client(daemon), 1600000000000, 9000000000000
    path = "/v1/channels/2/dry-times/messages:batch?atomic=1"

    def message(time, **more):
        return {"payload": "x", **more} | ({"timestamp": time} if time else {})

    for times in ((old + 1, old), (old, future), (None, old)):
        body = {"messages": [message(time) for time in times]}
        dry, real = client.post(path + "&dry_run=1", body), client.post(path, body)
        check(dry.status >= 400, dry.body)
        equal((dry.status, dry.json["code"], dry.json["index"]), (real.status, real.json["code"], 1))
    client.post(path + "&dry_run=1", {"messages": [message(time) for time in (old, old, None, None)]}, expect=200)
    body = {
        "messages": [
            message(time, channel_type=2, channel_id=name)
            for name, time in (("dry-a", old + 1), ("dry-b", old), ("dry-a", old), ("dry-b", future), ("dry-b", old))
        ]
    }
    for query in ("?dry_run=1", ""):
        results = client.post("/v1/messages:batch" + query, body, expect=200).json["results"]
        equal([one.get("code") for one in results], [None, None, "timestamp_too_early", "timestamp_in_future", None])


def test_a_line_of_an_export_names_the_importer(daemon):
    client, channel = Client(daemon), (2, "exported-line")
    client.send(channel)
    line = client.get(f"{path_of(channel)}/messages:export", expect=200).lines[0]
    result = client.post("/v1/messages:batch", lines_of([line]), NDJSON, expect=200).lines[0]
    check("lethectl import" in result["detail"], result)


def test_ndjson_batch(daemon):
    client, channel = Client(daemon), (2, "ndjson")
    reply = client.post(
        f"{path_of(channel)}/messages:batch", lines_of([{"payload": "hi"}] * 5) + "\n", NDJSON, expect=200
    )
    equal(reply.type, "application/x-ndjson")
    equal([line.get("message_seq") for line in reply.lines], [1, 2, 3, 4, 5, None])
    equal(reply.lines[-1], {"done": True, "ok_count": 5, "failed_count": 0})
    reply = client.post(
        f"{path_of(channel)}/messages:batch", '{"payload":""}', {**NDJSON, "Accept": "application/json"}, expect=200
    )
    equal(reply.json["results"][0]["message_seq"], 6)
    equal(
        client.post(f"{path_of(channel)}/messages:batch", "", NDJSON, expect=200).lines,
        [{"done": True, "ok_count": 0, "failed_count": 0}],
    )


def test_invalid_messages_fail_alone(daemon):
    client, channel = Client(daemon), (2, "bad-items")
    client.send(channel, client_msg_no="n", payload="one")
    items = [
        {"payload": "hi"},
        {"payload": 1},
        {},
        5,
        {"payload": "", "from_uid": 7},
        {"payload": "", "client_msg_no": ""},
        {"payload": "", "expected_last_seq": -1},
        {"payload": "", "payload_encoding": "hex"},
        {"payload": "two", "client_msg_no": "n"},
        {"payload": "one", "client_msg_no": "n"},
        {"payload": "", "expected_last_seq": 99},
        {"payload": "a"},
    ]
    reply = client.post(f"{path_of(channel)}/messages:batch", {"messages": items}, expect=200).json
    equal([r["status"] for r in reply["results"]], [201, 400, 400, 400, 400, 400, 400, 400, 422, 200, 412, 201])
    equal((reply["ok_count"], reply["failed_count"]), (3, 9))
    check(all("code" in r and "detail" in r for r in reply["results"] if r["status"] >= 400))
    equal(reply["results"][9]["duplicate"], True)
    check("the last seq after this batch is 3" in reply["results"][10]["detail"], reply["results"][10])
    equal(reply["results"][10]["last_seq"], 3)
    equal(seqs(client.page(channel)), [1, 2, 3])


def test_malformed_body_stores_nothing(daemon):
    client, channel = Client(daemon), (2, "malformed")
    for body, headers in [
        ('{"messages":[{"payload":""},{"payload":""]}', None),
        ('{"messages":[{"payload":"","payload":""}]}', None),
        ('{"messages":{}}', None),
        ("{}", None),
        ("[]", None),
        ("", None),
        ('{"payload":""}\n{"payload":\n', NDJSON),
        ('{"payload":""}\nnonsense\n', NDJSON),
        ('{"payload":""}{"payload":""}\n', NDJSON),
        (b'{"payload":"\xff"}\n', NDJSON),
    ]:
        reply = client.post(f"{path_of(channel)}/messages:batch", body, headers, expect=400)
        equal(reply.json["code"], "bad_json", body)
    equal(client.page(channel)["last_seq"], 0)


def test_limits(daemon):
    client, channel = Client(daemon), (2, "batch-limits")
    target = f"{path_of(channel)}/messages:batch"
    many = [{"payload": ""}] * 1025
    check("1024" in client.post(target, {"messages": many}, expect=413).json["detail"])
    client.post(target, lines_of(many), NDJSON, expect=413)
    equal(client.page(channel)["last_seq"], 0)
    equal(client.post(target, {"messages": many[:1024]}, expect=200).json["ok_count"], 1024)
    large = {"payload": "a" * (1024 * 1024 + 1)}
    reply = client.post(target, {"messages": [large, {"payload": ""}]}, expect=200).json
    equal([r["status"] for r in reply["results"]], [413, 201])
    check("1048576" in reply["results"][0]["detail"], reply)


def test_atomic(daemon):
    client, channel = Client(daemon), (2, "atomic")
    target = f"{path_of(channel)}/messages:batch?atomic=1"
    good = {"payload": "hi"}
    reply = client.post(target, {"messages": [good, good, good]}, expect=200).json
    equal([r["message_seq"] for r in reply["results"]], [1, 2, 3])
    equal(len({r["log_index"] for r in reply["results"]}), 1)
    bad = client.post(target, {"messages": [good, {"payload": 1}, good]}, expect=400).json
    equal(bad["index"], 1)
    first = {**good, "expected_last_seq": 9}
    refused = client.post(target, {"messages": [first, good]}, expect=412).json
    equal((refused["code"], refused["index"], refused["last_seq"]), ("seq_mismatch", 0, 3))
    check("the last seq after this batch is 3" in refused["detail"], refused)
    client.post(target, {"messages": [good, first]}, expect=400)
    client.send(channel, "one", client_msg_no="n")
    client.post(target, {"messages": [good, {"payload": "two", "client_msg_no": "n"}]}, expect=422)
    equal(client.page(channel)["last_seq"], 4)
    # A duplicate is not an error: it returns the first result, and the rest is stored.
    reply = client.post(target, {"messages": [good, {"payload": "one", "client_msg_no": "n"}, good]}, expect=200).json
    equal([(r["message_seq"], r["duplicate"]) for r in reply["results"]], [(5, False), (4, True), (6, False)])
    first["expected_last_seq"] = 6
    client.post(target, {"messages": [first, good]}, expect=200)


def test_across_channels(daemon):
    client = Client(daemon)
    items = [{"channel_type": n % 3, "channel_id": f"cross-{n % 40}", "payload": str(n)} for n in range(400)]
    reply = client.post("/v1/messages:batch", {"messages": items}, expect=200).json
    equal((reply["ok_count"], reply["failed_count"]), (400, 0))
    wanted = {}
    for item, result in zip(items, reply["results"]):
        channel = (item["channel_type"], item["channel_id"])
        equal((result["channel_type"], result["channel_id"]), channel)
        wanted.setdefault(channel, []).append((result["message_seq"], item["payload"]))
    slot_count = client.get("/v1/cluster", expect=200).json["slot_count"]
    check(len({r["slot"] for r in reply["results"]}) > min(10, slot_count - 1))
    for channel, messages in wanted.items():
        equal([seq for seq, _ in messages], list(range(1, len(messages) + 1)), channel)
        got = client.page(channel)["messages"]
        equal([(m["message_seq"], m["payload"]) for m in got], messages, channel)


def test_across_channels_bad_names(daemon):
    client = Client(daemon)
    items = [
        {"payload": ""},
        {"channel_type": 1, "payload": ""},
        {"channel_id": "x", "payload": ""},
        {"channel_type": 256, "channel_id": "x", "payload": ""},
        {"channel_type": "1", "channel_id": "x", "payload": ""},
        {"channel_type": 1, "channel_id": "", "payload": ""},
        {"channel_type": 1, "channel_id": "a\x00b", "payload": ""},
        {"channel_type": 1, "channel_id": "x" * 256, "payload": ""},
        {"channel_type": 1, "channel_id": "cross-good", "payload": ""},
    ]
    reply = client.post("/v1/messages:batch", {"messages": items}, expect=200).json
    equal([r["status"] for r in reply["results"]], [400] * 8 + [201])


def test_order_within_a_batch(daemon):
    """Messages with expected_last_seq do not change the order within a channel."""
    client, channel = Client(daemon), (2, "batch-order")
    items = [{"payload": str(n)} for n in range(6)]
    items[1]["expected_last_seq"] = 1
    items[2]["expected_last_seq"] = 2
    items[4]["expected_last_seq"] = 99
    reply = client.post(f"{path_of(channel)}/messages:batch", {"messages": items}, expect=200).json
    equal([r["status"] for r in reply["results"]], [201, 201, 201, 201, 412, 201])
    equal([m["payload"] for m in client.page(channel)["messages"]], ["0", "1", "2", "3", "5"])
