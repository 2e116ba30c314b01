# SPDX-License-Identifier: Apache-2.0
"""WuKongIM's routes: the exact formats, and both pull modes at all their limits."""
import base64
import time
import zlib

from tests.lib import check, equal

from .lib import Client, path_of, seconds_ago

GROUP = {"channel_id": "wk-group", "channel_type": 2}
MESSAGE_KEYS = [
    "header",
    "setting",
    "message_id",
    "message_idstr",
    "client_msg_no",
    "message_seq",
    "from_uid",
    "channel_id",
    "channel_type",
    "expire",
    "timestamp",
    "payload",
]


def b64(text):
    return base64.b64encode(text.encode()).decode()


def sync(client, **body):
    reply = client.post("/channel/messagesync", body, expect=200).json
    equal(list(reply), ["start_message_seq", "end_message_seq", "more", "messages"])
    return reply


def refused(client, path, body, status=400):
    """An error has only these two members."""
    reply = client.post(path, body, expect=status)
    equal(reply.type, "application/json")
    equal(sorted(reply.json), ["msg", "status"])
    equal(reply.json["status"], status)
    check(reply.json["msg"])
    return reply.json["msg"]


def test_send(daemon):
    client, before = Client(daemon), seconds_ago(1) // 1000
    body = {
        "header": {"no_persist": 0, "red_dot": 1, "sync_once": 0},
        "client_msg_no": "wk-1",
        "from_uid": "u1",
        "channel_id": "wk-send",
        "channel_type": 2,
        "expire": 3600,
        "setting": 2,
        "topic": "t1",
        "payload": b64('{"type":1}'),
    }
    reply = client.post("/message/send", body, expect=200).json
    equal(list(reply), ["status", "data"])
    equal(reply["status"], 200)
    data = reply["data"]
    equal(list(data), ["message_id", "message_idstr", "message_seq", "client_msg_no"])
    equal((data["message_idstr"], data["message_seq"], data["client_msg_no"]), (str(data["message_id"]), 1, "wk-1"))
    # The same message again is a duplicate. Another message with the same number is refused.
    equal(client.post("/message/send", body, expect=200).json, reply)
    refused(client, "/message/send", {**body, "payload": b64("other")})
    message = sync(client, channel_id="wk-send", channel_type=2)["messages"][0]
    equal(list(message), MESSAGE_KEYS[:9] + ["topic"] + MESSAGE_KEYS[9:])
    check(before <= message["timestamp"] <= time.time() + 1)
    del message["timestamp"]
    equal(
        message,
        {
            "header": {"no_persist": 0, "red_dot": 1, "sync_once": 0},
            "setting": 2,
            "message_id": data["message_id"],
            "message_idstr": data["message_idstr"],
            "client_msg_no": "wk-1",
            "message_seq": 1,
            "from_uid": "u1",
            "channel_id": "wk-send",
            "channel_type": 2,
            "topic": "t1",
            "expire": 3600,
            "payload": b64('{"type":1}'),
        },
    )
    # The native API has the message too.
    native = client.page((2, "wk-send"))["messages"][0]
    equal((native["payload"], native["message_id"]), (b64('{"type":1}'), data["message_idstr"]))


def test_send_is_checked(daemon):
    client = Client(daemon)
    good = {"channel_id": "wk-bad", "channel_type": 2, "payload": ""}
    for change in [
        {"payload": None},
        {"payload": "!"},
        {"payload": 1},
        {"channel_id": ""},
        {"channel_id": None},
        {"channel_id": "x" * 256},
        {"channel_type": None},
        {"channel_type": 256},
        {"channel_type": -1},
        {"channel_type": "2"},
        {"header": 1},
        {"header": {"red_dot": 256}},
        {"expire": -1},
        {"expire": 2**32},
        {"setting": 256},
        {"topic": "x" * 256},
        {"client_msg_no": "x" * 129},
        {"from_uid": "x" * 256},
        {"from_uid": "a\nb"},
        {"payload": b64("x" * (1024 * 1024 + 1))},
    ]:
        refused(client, "/message/send", {**good, **change})
    refused(client, "/message/send", [])
    reply = client.post("/message/send", "{", expect=400)
    equal(sorted(reply.json), ["msg", "status"])
    equal(client.get("/message/send", expect=405).type, "application/problem+json")
    equal(client.get(path_of((2, "wk-bad")), expect=200).json["last_seq"], 0)


def test_person_channels(daemon):
    client = Client(daemon)

    def send(from_uid, channel_id):
        return client.post(
            "/message/send",
            {"from_uid": from_uid, "channel_id": channel_id, "channel_type": 1, "payload": b64("hi")},
            expect=200,
        ).json["data"]["message_seq"]

    first, second = sorted(["alice", "bob"], key=lambda uid: zlib.crc32(uid.encode()), reverse=True)
    equal([send("alice", "bob"), send("bob", "alice")], [1, 2])
    equal(client.get(path_of((1, f"{first}@{second}")), expect=200).json["last_seq"], 2)
    for login, peer in [
        ("alice", "bob"),
        ("bob", "alice"),
        ("", f"{first}@{second}"),
    ]:
        page = sync(client, channel_id=peer, channel_type=1, **({"login_uid": login} if login else {}))
        # Each message has the receiver as its channel.
        equal(
            [(m["from_uid"], m["channel_id"]) for m in page["messages"]],
            [("alice", "bob"), ("bob", "alice")],
            login,
        )
        query = f"login_uid={login}&channel_id={peer}&channel_type=1" if login else f"channel_id={peer}&channel_type=1"
        equal(client.get(f"/channel/max_message_seq?{query}", expect=200).json, {"message_seq": 2})
    # In a group, the channel id is used unchanged.
    client.post(
        "/message/send", {"from_uid": "alice", "channel_id": "bob", "channel_type": 2, "payload": ""}, expect=200
    )
    equal(client.get(path_of((2, "bob")), expect=200).json["last_seq"], 1)
    # Two uids with the same CRC-32 also share one channel, with the greater uid first.
    equal(zlib.crc32(b"plumless"), zlib.crc32(b"buckeroo"))
    equal([send("plumless", "buckeroo"), send("buckeroo", "plumless")], [1, 2])
    equal(client.get(path_of((1, "plumless@buckeroo")), expect=200).json["last_seq"], 2)


def wanted_page(visible, mode, start, end, limit):
    """Expects these seqs, ascending, and whether the range has more."""
    if start == 0 and end == 0:
        return visible[-limit:], len(visible) > limit
    if mode == 1:
        window = [seq for seq in visible if seq >= start and (end == 0 or seq < end)]
        return window[:limit], len(window) > limit
    window = [seq for seq in visible if seq > end and (start == 0 or seq <= start)]
    return window[-limit:], len(window) > limit


def test_paging_tables(daemon):
    client, channel = Client(daemon), (2, GROUP["channel_id"])
    client.fill(channel, 20)
    visible = list(range(1, 21))
    for holes in [[], [(5, 7)], [(1, 2)], [(19, 20)], [(11, 11)]]:
        for start, end in holes:
            client.delete(f"{path_of(channel)}/messages?start_seq={start}&end_seq={end}", expect=200)
            visible = [seq for seq in visible if not start <= seq <= end]
        for mode in (0, 1):
            for start in (0, 1, 2, 4, 8, 12, 18, 19, 20, 21, 100):
                for end in (0, 1, 3, 8, 12, 20, 21, 22, 100):
                    for limit in (1, 3, 4, len(visible), 100):
                        page = sync(
                            client,
                            **GROUP,
                            login_uid="u1",
                            start_message_seq=start,
                            end_message_seq=end,
                            limit=limit,
                            pull_mode=mode,
                        )
                        got = [message["message_seq"] for message in page["messages"]]
                        seqs, more = wanted_page(visible, mode, start, end, limit)
                        equal((got, page["more"]), (seqs, int(more)), (holes, mode, start, end, limit))
                        equal((page["start_message_seq"], page["end_message_seq"]), (start, end))


def test_paging_walks(daemon):
    """Reads the channel in both directions with `more`. Each message appears once."""
    client, channel = Client(daemon), (2, "wk-walk")
    client.fill(channel, 250)
    client.delete(f"{path_of(channel)}/messages?start_seq=90&end_seq=110", expect=200)
    visible = [seq for seq in range(1, 251) if not 90 <= seq <= 110]
    got, start = [], 1
    while True:
        page = sync(client, channel_id="wk-walk", channel_type=2, start_message_seq=start, pull_mode=1)
        got += [message["message_seq"] for message in page["messages"]]
        if not page["more"]:
            break
        equal(len(page["messages"]), 100)  # the default
        start = got[-1] + 1
    equal(got, visible)
    got, page = [], sync(client, channel_id="wk-walk", channel_type=2)
    while True:
        got = [message["message_seq"] for message in page["messages"]] + got
        if not page["more"]:
            break
        page = sync(client, channel_id="wk-walk", channel_type=2, start_message_seq=got[0] - 1, limit=0)
    equal(got, visible)
    equal(
        sync(client, channel_id="nobody", channel_type=2),
        {"start_message_seq": 0, "end_message_seq": 0, "more": 0, "messages": []},
    )
    equal(len(sync(client, channel_id="wk-walk", channel_type=2, limit=2**40)["messages"]), len(visible))
    for change in [
        {"limit": -1},
        {"pull_mode": 2},
        {"start_message_seq": -1},
        {"end_message_seq": "1"},
        {"channel_type": None},
    ]:
        refused(client, "/channel/messagesync", {"channel_id": "wk-walk", "channel_type": 2, **change})


def test_what_is_not_imitated_is_refused(daemon):
    client, room = Client(daemon), {"channel_id": "wk-some", "channel_type": 2}
    good = {**room, "payload": "aGk="}
    for name, value in {
        "subscribers": ["u2"],
        "tag_key": "some",
        "stream_no": "s1",
        "is_stream": 1,
        "no_persist": 1,
        "sync_once": 1,
        "sender_uid": "ann",
        "From_UID": "ann",  # WuKongIM ignores the case of names
        "channel_type": 11,
    }.items():
        check(f"'{name}'" in refused(client, "/message/send", {**good, name: value}), name)
    for name in "no_persist", "sync_once", "No_Persist":
        check(f"'{name}'" in refused(client, "/message/send", {**good, "header": {name: 1}}), name)
    check("'start_msg_seq'" in refused(client, "/channel/messagesync", {**room, "start_msg_seq": 1}))
    equal(sync(client, **room, stream_v2=1, include_event_meta=1, event_summary_mode="full")["messages"], [])


def test_no_conversation_is_mistaken_for_another(daemon):
    client, seqs = Client(daemon), {"start_msg_seq": 1, "end_msg_seq": 1}
    for uid, peer in ("a@b", "c"), ("a", "b@c"), ("ann", "ann@example.org"):
        name = {"channel_type": 1, "channel_id": peer}
        refused(client, "/message/send", {**name, "from_uid": uid, "payload": "aGk="})
        refused(client, "/channel/messagesync", {**name, "login_uid": uid})
        refused(client, "/messages/deleteRange", {**name, "login_uid": uid, **seqs})

    # One person is no conversation. A 200 would claim that its messages are deleted.
    check("'login_uid'" in refused(client, "/messages/deleteRange", {"channel_type": 1, "channel_id": "ann", **seqs}))


def test_only_the_stored_id_needs_no_login(daemon):
    client = Client(daemon)
    first, second = sorted(["ida", "joe"], key=lambda uid: zlib.crc32(uid.encode()), reverse=True)
    stored = f"{first}@{second}"
    client.fill((1, stored), 1)
    names = [{"channel_id": stored, "login_uid": unset} for unset in ("", None)]
    names += [{"channel_id": wrong} for wrong in (f"{second}@{first}", "ida@", "@joe", stored + "@x")]
    for name in names:
        refused(client, "/channel/messagesync", {"channel_type": 1, **name})
        refused(client, "/messages/deleteRange", {"channel_type": 1, "start_msg_seq": 1, "end_msg_seq": 1, **name})
        query = "&".join(f"{key}={value or ''}" for key, value in name.items())
        client.get(f"/channel/max_message_seq?channel_type=1&{query}", expect=400)
    equal(len(sync(client, channel_type=1, channel_id=stored)["messages"]), 1)


def test_a_retry_says_that_its_message_is_deleted(daemon):
    client, room = Client(daemon), {"channel_id": "wk-retry", "channel_type": 2}
    body = {**room, "client_msg_no": "1", "payload": b64("first")}
    sent = client.post("/message/send", body, expect=200).json["data"]
    client.delete(path_of((2, "wk-retry")) + "/messages/1", expect=200)
    for text in "first", "other":
        again = client.post("/message/send", {**body, "payload": b64(text)}, expect=200).json["data"]
        equal(again, {**sent, "is_deleted": True})
    equal(sync(client, **room)["messages"], [])


def test_notices(daemon):
    client = Client(daemon)
    for sender in {}, {"from_uid": " "}, {"from_uid": "____system"}:
        client.post("/message/send", {"channel_type": 1, "channel_id": "una", "payload": "aGk=", **sender}, expect=200)
    notices = sync(client, login_uid="una", channel_type=1, channel_id="____system")["messages"]
    equal([(one["from_uid"], one["channel_id"]) for one in notices], [("", "una")] * 3)


def test_each_message_has_a_number(daemon):
    client, room = Client(daemon), {"channel_id": "wk-numbers", "channel_type": 2}
    sent = [
        client.post("/message/send", {**room, "payload": "aGk=", "client_msg_no": none}, expect=200).json["data"]
        for none in (None, "", " ", " ")
    ]
    client.send((2, "wk-numbers"))
    numbers = [one["client_msg_no"] for one in sync(client, **room)["messages"]]
    equal(numbers[:4], [one["client_msg_no"] for one in sent])
    equal(len(set(numbers) - {""}), 5)


def test_ends(daemon):
    client = Client(daemon)
    client.fill((2, "wk-end"), 7)
    query = "?channel_id=wk-end&channel_type=2"
    equal(client.get(f"/channel/max_message_seq{query}", expect=200).json, {"message_seq": 7})
    client.delete(f"{path_of((2, 'wk-end'))}/messages?start_seq=6&end_seq=7", expect=200)
    equal(client.get(f"/channel/max_message_seq{query}", expect=200).json, {"message_seq": 7})
    equal(client.get("/channel/max_message_seq?channel_id=nobody&channel_type=2", expect=200).json, {"message_seq": 0})
    for target in [
        "/channel/max_message_seq?channel_type=2",
        "/channel/max_message_seq?channel_id=x&channel_type=y",
        "/channel/max_message_seq?channel_id=x&channel_type=2&more=1",
    ]:
        equal(sorted(client.get(target, expect=400).json), ["msg", "status"])
    equal(client.get("/health", expect=200).json, {"status": "ok"})


def test_delete_range(daemon):
    client, name = Client(daemon), {"channel_id": "wk-del", "channel_type": 2, "login_uid": "root"}
    client.fill((2, "wk-del"), 10)

    def delete(**body):
        reply = client.post("/messages/deleteRange", {**name, **body}, expect=200).json
        equal((list(reply), reply["status"]), (["status", "data"], 200))
        return tuple(reply["data"][key] for key in ("deleted_count", "start_message_seq", "end_message_seq"))

    equal(delete(start_msg_seq=2, end_msg_seq=4), (3, 2, 4))
    equal(delete(start_msg_seq=2, end_msg_seq=4), (0, 2, 4))
    equal(delete(start_message_seq=4, end_message_seq=5), (1, 4, 5))
    equal(delete(start_msg_seq=9, end_msg_seq=1000), (2, 9, 10))
    equal(delete(start_msg_seq=500, end_msg_seq=1000), (0, 500, 1000))
    equal([m["message_seq"] for m in sync(client, channel_id="wk-del", channel_type=2)["messages"]], [1, 6, 7, 8])
    record = client.get(f"{path_of((2, 'wk-del'))}/deletes", expect=200).json["deletes"][0]
    equal((record["operator"], record["start_seq"], record["end_seq"]), ("", 2, 4))  # no erasure reaches an operator
    for change in [
        {"start_msg_seq": 0, "end_msg_seq": 1},
        {"start_msg_seq": 3, "end_msg_seq": 2},
        {"end_msg_seq": 2},
        {"start_msg_seq": 1},
        {"start_msg_seq": "1", "end_msg_seq": 2},
        {"start_msg_seq": 6, "end_msg_seq": 6, "dry_run": True},
        {"start_msg_seq": 1, "start_message_seq": 6, "end_msg_seq": 6},
        {"start_msg_seq": 6, "end_msg_seq": 8, "end_message_seq": 6},
    ]:
        refused(client, "/messages/deleteRange", {**name, **change})
    equal(client.page((2, "wk-del"))["first_seq"], 1, "nothing was deleted")
    equal(len(client.page((2, "wk-del"))["messages"]), 4, "nothing was deleted")
