# SPDX-License-Identifier: Apache-2.0
"""A reply has about 1 MiB, whatever is asked. `more` and `next_cursor` lead to the rest."""
from tests.lib import check, equal

from .lib import Client, path_of, seqs

LIMIT = 1 << 20
CHANNEL = (2, "sizes")
PAYLOAD = "A" * 400000  # 300,000 bytes


def fill_large(client, channel, count):
    for _ in range(count):
        client.send(channel, PAYLOAD, payload_encoding="base64")


def pages(client, target):
    """Follows next_cursor. The target has a query."""
    reply = client.get(target, expect=200)
    while True:
        yield reply
        if not reply.json["more"]:
            return
        reply = client.get(f"{target}&cursor={reply.json['next_cursor']}", expect=200)


def test_seqs(daemon):
    client = Client(daemon, record=False)
    fill_large(client, CHANNEL, 20)
    wanted = list(range(20, 0, -1)) + [5, 5, 5]
    got = []
    for page in pages(client, f"{path_of(CHANNEL)}/messages?seqs={','.join(map(str, wanted))}"):
        check(len(page.body) < 2 * LIMIT, len(page.body))
        got += seqs(page.json)
    equal(got, list(range(1, 21)))
    first = client.get(f"{path_of(CHANNEL)}/messages?seqs=1,2,3,4,5,6", expect=200).json
    for query in ("", "&seqs=1,2", "&client_msg_no=x"):
        client.get(f"{path_of(CHANNEL)}/messages?cursor={first['next_cursor']}{query}", expect=400)


def test_search(daemon):
    """A search by client_msg_no reads a limited number of messages, and can be continued."""
    client, channel = Client(daemon, record=False), (2, "searched")
    client.send(channel, client_msg_no="old")
    client.fill(channel, 12000)
    target = f"{path_of(channel)}/messages?client_msg_no=old"
    replies = list(pages(client, target))
    equal([seqs(reply.json) for reply in replies], [[], [1]])
    client.send(channel, client_msg_no="new")
    equal(seqs(client.get(target.replace("old", "new"), expect=200).json), [12002])


def test_pretty(daemon):
    """Indentation can multiply the size of nested JSON."""
    client, room = Client(daemon, record=False), (2, "nested")
    depth = 55
    nested = "[" * depth + ",".join(["1"] * 200000) + "]" * depth
    client.post(f"{path_of(room)}/messages", '{"payload":' + nested + ',"payload_encoding":"json"}', expect=201)
    plain = client.get(f"{path_of(room)}/messages", expect=200)
    pretty = client.get(f"{path_of(room)}/messages?pretty=1", expect=200)
    equal(pretty.json, plain.json)
    check(len(pretty.body) < len(plain.body) + 2 * LIMIT, len(pretty.body))


def test_deletes(daemon):
    """The records of one delete can have 10,000 ranges."""
    client, room = Client(daemon, record=False), (2, "wide")
    client.fill(room, 20000)
    for first in range(8):
        odd = list(range(1 + first % 2, 20000, 2))
        client.post(f"{path_of(room)}/deletes", {"seqs": odd, "reason": f"r{first}", "erase": True}, expect=200)
    for target in (f"{path_of(room)}/deletes?limit=1000", "/v1/deletes?limit=10000"):
        reasons = []
        for page in pages(client, target):
            check(len(page.body) < 2 * LIMIT, len(page.body))
            reasons += [record["reason"] for record in page.json["deletes"] if record["channel_id"] == room[1]]
        equal(list(dict.fromkeys(reasons)), [f"r{n}" for n in range(8)], target)


def test_channels(daemon):
    client = Client(daemon, record=False)
    names = [f"{n:05}-{'x' * 100}" for n in range(6000)]
    for at in range(0, len(names), 1000):
        items = [{"channel_type": 6, "channel_id": name, "payload": ""} for name in names[at : at + 1000]]
        client.post("/v1/messages:batch", {"messages": items}, expect=200)
    got = []
    for page in pages(client, "/v1/channels?channel_type=6&limit=10000"):
        check(len(page.body) < 2 * LIMIT, len(page.body))
        got += [channel["channel_id"] for channel in page.json["channels"]]
    equal(sorted(got), names)
