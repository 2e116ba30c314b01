# SPDX-License-Identifier: Apache-2.0
"""Lists of channels and deletes."""
from tests.lib import Daemon, check, equal

from .lib import Client, forged_cursor, lethectl, path_of


def test_channels(daemon):
    client = Client(daemon)
    names = {f"list-{n:03}" for n in range(150)}
    items = [{"channel_type": 4, "channel_id": name, "payload": "hi"} for name in names]
    client.post("/v1/messages:batch", {"messages": items}, expect=200)
    for limit in (1000, 150, 149, 7):
        got, query = [], f"channel_prefix=list-&channel_type=4&limit={limit}"
        page = client.get(f"/v1/channels?{query}", expect=200).json
        while True:
            check(len(page["channels"]) <= limit)
            got += [c["channel_id"] for c in page["channels"]]
            if not page["more"]:
                break
            page = client.get(f"/v1/channels?{query}&cursor={page['next_cursor']}", expect=200).json
        equal(got, sorted(names), limit)
    equal(client.get("/v1/channels?channel_prefix=list-&channel_type=5", expect=200).json["channels"], [])
    equal(len(client.get("/v1/channels?channel_prefix=list-00&channel_type=4", expect=200).json["channels"]), 10)


def test_recent_channels(daemon):
    client = Client(daemon)
    times = {(4 + n % 2, f"ann/{n}"): 1500000000000 + n * 7 % 20 for n in range(60)}  # some are equal
    items = [
        {"channel_type": kind, "channel_id": name, "payload": "hi", "timestamp": ms}
        for (kind, name), ms in times.items()
    ]
    client.post("/v1/messages:batch", {"messages": items + [{**items[0], "channel_id": "anna"}]}, expect=200)
    empty = set(list(times)[::7])
    for channel in empty:
        client.clear(channel)
    for order, wanted in ("name", sorted(times)), ("recent", sorted(times, key=lambda one: (-times[one], one))):
        for include in True, False:
            got, cursor = [], ""
            while cursor is not None:
                page = client.get(
                    f"/v1/channels?channel_prefix=ann/&order={order}&include_empty={int(include)}&limit=7"
                    + (cursor and f"&cursor={cursor}"),
                    expect=200,
                ).json
                check(len(page["channels"]) == 7 or not page["more"], page)
                got += [(one["channel_type"], one["channel_id"]) for one in page["channels"]]
                cursor = page["next_cursor"]
            equal(got, [one for one in wanted if include or one not in empty], (order, include))
    code, out, err = lethectl(daemon, "lethectl channel list --channel-prefix ann/ --recent --no-empty")
    equal((code, [line.split()[0] for line in out.splitlines()[1:]]), (0, ["%d/%s" % one for one in got]), err)


def test_first_messages(daemon):
    client, names = Client(daemon), [f"first/{n:02}" for n in range(40)]
    items = [
        {"channel_type": 4, "channel_id": name, "payload": f"{text} {name}"}
        for name in names
        for text in ("title", "turn")
    ]
    client.post("/v1/messages:batch", {"messages": items}, expect=200)
    wanted = {name: f"title {name}" for name in names}

    def pages(query):
        found, cursor = [], ""
        while cursor is not None:
            page = client.get(
                f"/v1/channels?channel_prefix=first/&{query}" + (cursor and f"&cursor={cursor}"), expect=200
            ).json
            found.append([(one["channel_id"], one.get("first_message", {}).get("payload")) for one in page["channels"]])
            cursor = page["next_cursor"]
        return found

    def edit(name, text):
        client.ask("PUT", f"{path_of((4, name))}/messages/1", {"payload": text, "expected_version": 1}, expect=200)
        wanted[name] = text

    edit(names[1], "renamed")
    client.delete(f"{path_of((4, names[2]))}/messages/1", expect=200)
    client.clear((4, names[3]))
    wanted |= {names[2]: f"turn {names[2]}", names[3]: None}
    equal(pages("include_first_message=true"), [list(wanted.items())])
    equal(pages("include_first_message=false"), [[(name, None) for name in names]])
    for name in names[10:15]:  # two of them fill a page
        edit(name, "x" * 600000)
    for order in "name", "recent":
        found = pages(f"include_first_message=true&order={order}&limit=30")
        check(sorted(sum(found, [])) == list(wanted.items()), "each channel once, with its message")
        check(all(sum(len(text or "") for _, text in page) < 1300000 for page in found), "a page is too large")
    for name in names[10:15]:
        client.clear((4, name))


def test_pages_among_many_empty_channels(_daemon):
    """A page ends early when it has passed over too many. The next one continues there, and misses nothing."""
    with Daemon("--cluster-slot-count", "4") as daemon:
        client, names = Client(daemon, record=False), [f"c{n:05}" for n in range(24000)]
        for start in range(0, len(names), 1000):
            items = [
                (
                    {"channel_type": 2, "channel_id": name, "deleted_range": {"start_seq": 1, "end_seq": 1}}
                    if int(name[1:]) % 100
                    else {"channel_type": 2, "channel_id": name, "payload": ""}
                )
                for name in names[start : start + 1000]
            ]
            equal(client.post("/v1/messages:batch", {"messages": items}, expect=200).json["failed_count"], 0)
        for limit, pages in (1000, 2), (100, 3):
            got, cursor = [], ""
            while cursor is not None:
                page = client.get(
                    f"/v1/channels?channel_prefix=c&include_empty=0&limit={limit}" + (cursor and f"&cursor={cursor}"),
                    expect=200,
                ).json
                got.append([one["channel_id"] for one in page["channels"]])
                cursor = page["next_cursor"]
            equal((sum(got, []), len(got)), (names[::100], pages))


def test_forged_cursors(daemon):
    """Clients can make cursors with a valid checksum. The server refuses what no cursor of its own has."""
    client = Client(daemon)
    client.fill((4, "forged"), 5)
    lists = ["/v1/channels?limit=1", "/v1/deletes?limit=1", "/v1/channels/4/forged/messages?limit=1"]
    client.delete("/v1/channels/4/forged/messages?start_seq=1&end_seq=1", expect=200)
    client.delete("/v1/channels/4/forged/messages?start_seq=2&end_seq=2", expect=200)
    for path in lists:
        page = client.get(path, expect=200).json
        cursor = page["next_cursor"]
        for numbers in (
            [0],
            [0, 2**64 - 1],
            [2**64 - 1] * 6,
            [2**63, 1, 1, 1, 1, 1],
            [1] * 6,
            [3, 300, 2**63 - 1],
        ):
            for name in (b"", b"x", b"x" * 256, b"x" * 5000, b"\xff", b".", page.get("position", "").encode()):
                reply = client.get(f"{path}&cursor={forged_cursor(cursor, numbers, name)}")
                check(reply.status in (200, 400), numbers, name, reply)
    cursor = client.get(lists[0], expect=200).json["next_cursor"]
    client.get(f"{lists[0]}&cursor={forged_cursor(cursor, [0, 2], b'x' * 256)}", expect=400)


def test_by_slot(daemon):
    client = Client(daemon)
    slot = client.send((4, "by-slot"))["slot"]
    listed = client.get(f"/v1/channels?slot={slot}&limit=10000", expect=200).json["channels"]
    check("by-slot" in [c["channel_id"] for c in listed])
    equal({c["slot"] for c in listed}, {slot})


def test_channel_state(daemon):
    client, channel = Client(daemon), (4, "figures")
    client.fill(channel, 10)
    client.delete(f"{path_of(channel)}/messages?start_seq=1&end_seq=3", expect=200)
    state = client.get(path_of(channel), expect=200).json
    equal(
        {
            k: state[k]
            for k in ("first_seq", "last_seq", "message_count", "deleted_count", "delete_version", "leader", "bytes")
        },
        {
            "first_seq": 4,
            "last_seq": 10,
            "message_count": 7,
            "deleted_count": 3,
            "delete_version": 1,
            "leader": client.leader(channel),
            "bytes": 8,
        },
    )
    check(state["last_timestamp"] > 1700000000000)


def test_bad_lists(daemon):
    client = Client(daemon)
    cursor = client.get("/v1/channels?limit=1", expect=200).json["next_cursor"]
    for query in [
        "limit=0",
        "limit=10001",
        "channel_type=256",
        "channel_type=x",
        "slot=64",
        "slot=-1",
        "nothing=1",
        "limit=1&limit=2",
        "channel_prefix=%ff",
        "cursor=AAAA",
        f"cursor={cursor}&channel_type=4",
        f"cursor={cursor}&channel_prefix=x",
        "consistency=none",
        "order=recent",
        "include_empty=false",
        "order=desc",
        "prefix=a",
        "include_first_message=last",
    ]:
        client.get(f"/v1/channels?{query}", expect=400)
