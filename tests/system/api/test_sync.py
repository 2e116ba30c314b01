# SPDX-License-Identifier: Apache-2.0
"""Positions in pages, and the sync of many channels."""
import base64
import concurrent.futures
import re
import time

from tests.lib import Daemon, check, equal, spans, wait_job, wait_until

from .lib import Client, crc32c, path_of, seqs, varint
from .test_access import Guarded

SYNC = "/v1/channels:sync"


def item(name, position=None, **more):
    return {"channel_type": 2, "channel_id": name, **({"position": position} if position else {}), **more}


def sync(client, items, query="", **more):
    """Returns `more`, and the channels by id."""
    reply = client.post(SYNC + query, {"channels": items, **more}, expect=200).json
    return reply["more"], {one["channel_id"]: one for one in reply["channels"]}


def delete(client, name, *ranges):
    client.post(f"{path_of((2, name))}/deletes", {"ranges": spans(*ranges)}, expect=200)


def forged(position, index, seq):
    """Returns a position of the same channel and cluster (src/http/request/position.c)."""
    data = base64.urlsafe_b64decode(position + "=" * (-len(position) % 4))[:13] + varint(index) + varint(seq)
    return base64.urlsafe_b64encode(data + crc32c(data).to_bytes(4, "little")).decode().rstrip("=")


def test_sync_after_a_page(daemon):
    client, room = Client(daemon), (2, "position")
    client.fill(room, 5)
    position, part = client.page(room)["position"], client.page(room, "start_seq=1&end_seq=3")["position"]
    equal(sync(client, [item(room[1], position)]), (False, {}))
    client.fill(room, 4)
    delete(client, room[1], [2, 2], [7, 7])
    for known, new in (position, [6, 8, 9]), (part, [4, 5, 6, 8, 9]):
        change = sync(client, [item(room[1], known)])[1][room[1]]
        equal((seqs(change), change["deleted"]), (new, spans([2, 2], [7, 7])))


def test_position_covers_earlier_pages(daemon):
    """A message of the first page is deleted before the second page is read."""
    client = Client(daemon)
    for name, query, gone in ("paged-up", "start_seq=1", 1), ("paged-down", "order=desc", 4):
        client.fill((2, name), 4)
        first = client.page((2, name), query + "&limit=2")
        delete(client, name, [gone, gone])
        last = client.page((2, name), f"cursor={first['next_cursor']}")
        after = sync(client, [item(name, last["position"])])[1][name]
        equal((seqs(after), after["deleted"]), ([], spans([gone, gone])), name)


def test_inbox(daemon):
    client = Client(daemon)
    client.fill((2, "inbox-1"), 20)
    client.fill((2, "inbox-2"), 1)
    more, got = sync(client, [item("inbox-1", read_seq=10), item("inbox-2"), item("inbox-none")], newest=1)
    equal((more, list(got)), (False, ["inbox-1", "inbox-2", "inbox-none"]))
    equal(
        [(seqs(one), one["unread_count"], one["last_seq"], one.get("gap")) for one in got.values()],
        [([20], 10, 20, *spans([1, 19])), ([1], 1, 1, None), ([], 0, 0, None)],
    )
    items = [item(name, one["position"], read_seq=10) for name, one in got.items()]
    equal(sync(client, items), (False, {}))

    client.fill((2, "inbox-1"), 75)
    delete(client, "inbox-1", [3, 3], [12, 19])
    more, got = sync(client, items, newest=20)
    room = got["inbox-1"]
    equal((more, list(got), seqs(room)), (False, ["inbox-1"], list(range(76, 96))))
    equal(
        (room["status"], room["last_seq"], room["unread_count"], room["deleted"], room["gap"]),
        (200, 95, 77, spans([3, 3], [12, 19]), *spans([21, 75])),
    )


def test_the_unread_count_stops_after_many_deleted_ranges(daemon):
    client = Client(daemon, record=False)
    client.fill((2, "sieve"), 8000)
    delete(client, "sieve", *([seq, seq] for seq in range(2, 6001, 2)))

    def unread(read_seq):
        room = sync(client, [item("sieve", read_seq=read_seq)], newest=1)[1]["sieve"]
        return room["unread_count"], room.get("unread_is_lower_bound", False)

    equal([unread(seq) for seq in (0, 1000, 4000, 7000, 8000)], [(left, False) for left in (5000, 4500, 3000, 1000, 0)])
    equal(unread(3000), (1001, True))
    equal(unread(3001), (1000, True))


def test_large_replies_continue(daemon):
    client, names = Client(daemon, record=False), ["large-1", "large-2"]
    for name in names * 3:
        client.send((2, name), "x" * 400000)
    positions, found, more = {}, {name: [] for name in names}, True
    while more:
        more, got = sync(client, [item(name, positions.get(name)) for name in names])
        check(1 <= sum(len(one["messages"]) for one in got.values()) <= 3, "the size of a reply")
        for name, one in got.items():
            positions[name] = one["position"]
            found[name] += seqs(one)
    equal(found, {name: [1, 2, 3] for name in names})
    equal(len(sync(client, [item(f"many-{n}") for n in range(1024)])[1]), 1024)
    client.post(SYNC, {"channels": [item("a")] * 1025}, expect=413)


def test_bad_requests(daemon):
    client = Client(daemon)
    for body in (
        "",
        [],
        {},
        {"channels": {}},
        {"channels": [1]},
        {"channels": [{"channel_id": "a"}]},
        {"channels": [item("")]},
        {"channels": [item("a", after_seq=1)]},
        {"channels": [item("a", read_seq=-1)]},
        {"channels": [], "newest": 0},
    ):
        client.post(SYNC, body, expect=400)
    client.post(SYNC + "?wait=1h", {"channels": []}, expect=400)
    equal(sync(client, []), (False, {}))


def test_a_bad_position_fails_alone(daemon):
    client = Client(daemon)
    own = {name: one["position"] for name, one in sync(client, [item(name) for name in "abcde"])[1].items()}
    with Daemon() as other:
        foreign = Client(other).page((2, "d"))["position"]
    _, got = sync(
        client,
        [
            item("a", "nonsense"),
            item("b", own["a"]),
            item("c", forged(own["c"], 2**39, 0)),
            item("d", foreign),
            item("e", forged(own["e"], 1, 2**63)),
            item("good"),
        ],
        "?wait=30s",
    )
    equal(
        [(one["status"], one.get("code")) for one in got.values()],
        [(400, "bad_position")] * 3 + [(410, "unknown_history"), (400, "bad_position"), (200, None)],
    )
    check("another channel" in got["b"]["detail"] and "ahead" in got["c"]["detail"], got)

    # A client that asks again at once does not spin. A slow machine can only make this longer.
    began = time.monotonic()
    equal(sync(client, [item("a", "nonsense"), item("b", own["b"])], "?wait=30s")[1]["a"]["status"], 400)
    check(time.monotonic() - began > 0.9, "an error has ended the wait at once")


def test_collected_and_forgotten(_daemon):
    with Daemon("--delete-log-max-records", "1", "--cluster-slot-count", "1") as daemon:
        client, names = Client(daemon), ["old", "same", "gone"]
        for name in names:
            client.fill((2, name), 5)
        items = [item(name, one["position"]) for name, one in sync(client, [item(name) for name in names])[1].items()]
        delete(client, "old", [2, 2])
        delete(client, "old", [4, 4])
        job = client.post(
            "/v1/messages:delete", {"channel_type": 2, "channel_id": "gone", "forget_channels": True}, expect=202
        ).json["id"]
        equal(wait_job(daemon, "/v1/jobs/" + job)["state"], "done")

        def is_collected():
            client.post("/v1/admin/delete-log:collect", {}, expect=200)
            return (log := client.get("/v1/channels/2/old/deletes?include_automatic=true", expect=200).json)[
                "floor"
            ] >= log["deletes"][-1]["log_index"]

        wait_until(is_collected, 60, "the delete log is collected", 0.1)
        _, got = sync(client, items)
        equal(
            {name: one["deleted"] for name, one in got.items()}, {"old": spans([2, 2], [4, 4]), "gone": spans([1, 5])}
        )


def test_a_delete_ends_a_wait(daemon):
    client, room = Client(daemon), (2, "waited")
    client.fill(room, 2)
    _, got = sync(client, [item("waited"), item("waited-not")])
    items = [item(name, one["position"]) for name, one in got.items()]
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        synced = pool.submit(sync, Client(daemon), items, "?wait=35s")
        equal(sync(client, items, "?wait=200ms"), (False, {}))
        delete(client, "waited", [1, 1])
        equal({name: one["deleted"] for name, one in synced.result()[1].items()}, {"waited": spans([1, 1])})


def test_ten_thousand_waits_fit_into_the_default_memory(_daemon):
    """Each has its own 200 channels, which is the worst case. One address can have three quarters of the memory."""
    with Daemon() as daemon, concurrent.futures.ThreadPoolExecutor(1) as pool:
        client = Client(daemon)
        _, got = sync(client, [item(f"room-{number:07}") for number in range(200)])
        items = [item(name, one["position"], read_seq=1) for name, one in got.items()]

        def until_news():
            while not (found := sync(Client(daemon), items, "?wait=30s")[1]):
                pass
            return found

        def is_cheap():
            found = dict(
                re.findall(r"^lethe_http_(readers|inflight_bytes) (\d+)", client.get("/metrics").body.decode(), re.M)
            )
            return found["readers"] == "1" and 200 * 128 < int(found["inflight_bytes"]) < (384 << 20) / 10000

        synced = pool.submit(until_news)
        try:
            wait_until(is_cheap, 60, "a wait that needs little memory", pause=0.05)
        finally:
            client.send((2, "room-0000123"))
        equal(
            {name: (one["last_seq"], one["unread_count"]) for name, one in synced.result().items()},
            {"room-0000123": (1, 0)},
        )


def test_tokens(_daemon):
    with Guarded() as it:
        body = {"channels": [item("room-1"), item("other")]}
        it.ask(None, "POST", SYNC, body, 401)
        it.ask("ops", "POST", SYNC, body, 403)
        equal([one["status"] for one in it.ask("app", "POST", SYNC, body, 200).json["channels"]], [200, 200])
        equal([one["status"] for one in it.ask("part", "POST", SYNC, body, 200).json["channels"]], [200, 403])
