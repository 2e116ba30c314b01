# SPDX-License-Identifier: Apache-2.0
"""Consumers: their cursors, what they have confirmed, and who may see and change them."""
import base64
import concurrent.futures
import contextlib
import http.client
import json

from tests.lib import Daemon, check, equal, spans, wait_until

from .lib import Client, crc32c, lethectl, path_of, varint
from .test_access import Guarded, make_token


def cursor_now(daemon, query="", token=None, start="start", cursor=None):
    """Returns a cursor that covers all that has happened."""
    headers = {"Accept": "application/x-ndjson"} | ({"Authorization": f"Bearer {token}"} if token else {})
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", daemon.port, timeout=40)) as connection:
        place = f"cursor={cursor}" if cursor else f"from={start}"
        connection.request("GET", f"/v1/changes?{place}&{query}", headers=headers)
        for line in connection.getresponse():
            event = json.loads(line)
            if event["event"] == "cursor" and event["data"]["caught_up"]:
                return event["data"]["cursor"]
    raise EOFError("the feed has ended")


def follow(daemon, name, query="", token=None):
    """Likewise, from the stored cursor of a consumer."""
    headers = {"Authorization": f"Bearer {token}"} if token else {}
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", daemon.port, timeout=40)) as connection:
        connection.request("GET", f"/v1/consumers/{name}", headers=headers)
        return cursor_now(daemon, query, token, cursor=json.load(connection.getresponse())["cursor"])


def put(client, name, expect=200, **body):
    return client.ask("PUT", f"/v1/consumers/{name}", body, expect=expect).json


def states(reply):
    return {one["name"]: one["state"] for one in reply["consumers"]}, reply["confirmed_everywhere"]


def certified(client, path):
    def issued():
        reply = client.get(f"{path}/certificate")
        return reply.status != 409 and reply.expect(200) and reply.json

    found = wait_until(issued, 60, "a certificate", pause=0.1)
    return found["consumers"]


def applied(client):
    return sum(slot["applied_index"] for slot in client.get("/v1/slots", expect=200).json["slots"])


def test_a_consumer_confirms_a_delete(_daemon):
    with Daemon("--cluster-slot-count", "4") as daemon:
        client = Client(daemon)
        client.fill((2, "room-1"), 5)
        rooms = {"channel_type": 2, "channel_prefix": "room-"}
        old = cursor_now(daemon, start="now")
        equal(put(client, "search", cursor=old)["state"], "confirmed")
        put(client, "rooms", **rooms)
        put(client, "other", channel_prefix="other-", cursor=cursor_now(daemon, "channel_prefix=other-", start="now"))
        gone = client.delete(f"{path_of((2, 'room-1'))}/messages?start_seq=1&end_seq=2&erase=1", expect=200).json
        status = f"/v1/deletes/{gone['delete_id']}"

        # No purge waits for them.
        found = client.get(f"{status}?wait_for=purged&wait=40s", expect=200).json
        equal((found["purged_everywhere"], states(found)), (True, ({"rooms": "pending", "search": "pending"}, False)))
        equal(client.get(f"{status}?wait_for=confirmed&wait=60ms", expect=200).json["confirmed_everywhere"], False)
        equal(
            [(one["name"], one["state"]) for one in client.get("/v1/consumers", expect=200).json["consumers"]],
            [("other", "confirmed"), ("rooms", "pending"), ("search", "pending")],
        )

        # Workers share a consumer: only the one with the slot confirms the delete.
        slot = int(gone["delete_id"].split("-")[0])
        put(client, "search", cursor=follow(daemon, "search", f"slots={(slot + 1) % 4}"))
        equal(states(client.get(status, expect=200).json)[0]["search"], "pending")
        put(client, "search", cursor=follow(daemon, "search", f"slots={slot}"))
        equal(put(client, "search", cursor=old)["state"], "confirmed")  # a late request changes nothing
        equal(states(client.get(status, expect=200).json), ({"rooms": "pending", "search": "confirmed"}, False))
        equal(certified(client, status), {"confirmed_count": 1, "pending_count": 1})

        # A cursor or a request with another filter confirms nothing.
        put(client, "rooms", 400, cursor=cursor_now(daemon), **rooms)
        put(client, "rooms", 409, cursor=cursor_now(daemon))
        unfiltered = put(client, "rooms", 400, cursor=follow(daemon, "rooms", "channel_type=2&channel_prefix=room-"))
        check("repeat the filter" in unfiltered["detail"], unfiltered)
        put(client, "rooms", cursor=follow(daemon, "rooms", "channel_type=2&channel_prefix=room-"), **rooms)
        equal(client.get(f"{status}?wait_for=confirmed", expect=200).json["confirmed_everywhere"], True)

        equal(client.delete("/v1/consumers/rooms", expect=200).json, {"name": "rooms"})
        client.delete("/v1/consumers/rooms", expect=404)
        client.get("/v1/consumers/rooms", expect=404)
        equal(states(client.get(status, expect=200).json), ({"search": "confirmed"}, True))

        # A confirmation is one entry, however many slots it moves.
        def entries():
            for number in range(12):
                client.send((2, f"hall-{number}"))
            cursor, before = follow(daemon, "search"), applied(client)
            put(client, "search", cursor=cursor)
            return applied(client) - before

        wait_until(lambda: entries() == 1, 60, "a confirmation that writes one entry")

        # A confirmation does not cause the next one.
        def is_quiet():
            put(client, "search", cursor=follow(daemon, "search"))
            before = applied(client)
            put(client, "search", cursor=follow(daemon, "search"))
            return applied(client) == before

        wait_until(is_quiet, 60, "a confirmation that writes nothing")


def test_a_feed_that_began_now_confirms_nothing(_daemon):
    with Daemon("--cluster-slot-count", "2") as daemon:
        client = Client(daemon)
        client.fill((2, "room-1"), 2)
        first = cursor_now(daemon, start="now")
        put(client, "search", cursor=first)
        stored = put(client, "search", cursor=first)["cursor"]  # a retry
        gone = client.delete(f"{path_of((2, 'room-1'))}/messages?start_seq=1&end_seq=1", expect=200).json["delete_id"]
        check(
            "stored cursor" in put(client, "search", 409, cursor=cursor_now(daemon, start="now"))["detail"],
            "the reason",
        )
        equal(states(client.get(f"/v1/deletes/{gone}", expect=200).json), ({"search": "pending"}, False))
        put(client, "search", cursor=cursor_now(daemon, cursor=stored))
        equal(states(client.get(f"/v1/deletes/{gone}", expect=200).json), ({"search": "confirmed"}, True))


def test_only_its_own_feed_confirms_for_a_consumer(_daemon):
    with Daemon("--cluster-slot-count", "2") as daemon:
        client = Client(daemon)
        client.fill((2, "room-1"), 2)
        put(client, "search")
        late = follow(daemon, "search")
        put(client, "search", cursor=late)
        client.delete("/v1/consumers/search", expect=200)
        for _ in "removed", "created again":
            put(client, "search", 409, cursor=late)
            equal(put(client, "search")["state"], "pending")
            put(client, "search", 409, cursor=cursor_now(daemon))
        equal(put(client, "search", cursor=follow(daemon, "search"))["state"], "confirmed")
        put(client, "search", cursor=late)  # it moves nothing


def test_a_consumer_confirms_a_job(_daemon):
    with Daemon("--cluster-slot-count", "4") as daemon:
        client = Client(daemon)
        client.send((2, "room-1"), from_uid="ann")
        put(client, "search")
        put(client, "groups", channel_type=3)
        job = client.post(
            "/v1/messages:delete", {"from_uid": "ann", "channel_type": 2, "erase": True}, expect=202
        ).headers["location"]
        wait_until(lambda: client.get(job, expect=200).json["state"] == "done", 60, "the end of the job")
        equal(
            states(client.get(f"{job}?wait_for=confirmed&wait=120ms", expect=200).json), ({"search": "pending"}, False)
        )
        equal(certified(client, job), {"confirmed_count": 0, "pending_count": 1})
        put(client, "search", cursor=follow(daemon, "search"))
        equal(states(client.get(f"{job}?wait_for=confirmed", expect=200).json), ({"search": "confirmed"}, True))
        equal(certified(client, job), {"confirmed_count": 1, "pending_count": 0})
        client.get(f"{job}?wait_for=applied", expect=400)
        client.get("/v1/jobs/1-1-1?wait_for=confirmed", expect=400)


def test_a_job_without_names_concerns_the_consumers_of_its_token(_daemon):
    it = Guarded("--cluster-slot-count", "2")
    it.tokens["all"] = make_token("all", "read,delete", it.file)
    with it:
        it.ask("app", "PUT", "/v1/consumers/theirs", {"channel_type": 2, "channel_prefix": "hall-"}, expect=200)
        it.ask("app", "PUT", "/v1/consumers/groups", {"channel_type": 3}, expect=200)
        rooms = {"channel_type": 2, "channel_prefix": "room-"}
        it.ask("part", "PUT", "/v1/consumers/mine", rooms, expect=200)

        def forget(channel, **selector):
            """Returns the paths of a delete in the channel, and of the job that has then forgotten it."""
            it.ask("app", "POST", f"/v1/channels/2/{channel}/messages", {"payload": "hi"}, expect=201)
            gone = it.ask("part", "POST", f"/v1/channels/2/{channel}/deletes", {"keep": 0}, expect=200).json[
                "delete_id"
            ]
            job = it.ask(
                "part",
                "POST",
                "/v1/messages:delete",
                {"channel_type": 2, "erase": True, "forget_channels": True, **selector},
                expect=202,
            ).headers["location"]
            wait_until(
                lambda: it.ask("part", "GET", f"{job}/certificate").status == 200, 60, "a certificate", pause=0.1
            )
            return f"/v1/deletes/{gone}", job

        def status(path):
            return states(it.ask("all", "GET", path, expect=200).json)

        paths = forget("room-1", channel_id="room-1") + forget("room-2", channel_prefix="room-")
        whole = forget("room-", channel_id="room-")
        equal([status(path) for path in paths], [({"mine": "pending"}, False)] * 4)
        cursor = follow(it.daemon, "mine", "channel_type=2&channel_prefix=room-", it.tokens["part"])
        it.ask("part", "PUT", "/v1/consumers/mine", {**rooms, "cursor": cursor}, expect=200)
        equal([status(path) for path in paths], [({"mine": "confirmed"}, True)] * 4)
        equal(
            it.ask("part", "GET", f"{paths[1]}/certificate").json["consumers"],
            {"confirmed_count": 1, "pending_count": 0},
        )

        equal([status(path) for path in whole], [({"mine": "confirmed"}, True)] * 2)

        # For later consumers, only the token's prefix is left. Those with a longer or a shorter one count.
        for name, prefix in (("long", "room-7"), ("short", "r"), ("late", "hall-")):
            it.ask("app", "PUT", f"/v1/consumers/{name}", {"channel_prefix": prefix}, expect=200)
        equal(
            [status(path) for path in paths],
            [({"mine": "confirmed", "long": "pending", "short": "pending"}, False)] * 4,
        )

        # The prefix is not kept if it is the whole id of the channel. Then every later consumer of the type counts.
        equal([set(status(path)[0]) for path in whole], [{"mine", "long", "short", "late"}] * 2)


def test_a_job_waits_only_for_consumers_that_can_have_its_messages(_daemon):
    it = Guarded("--cluster-slot-count", "4")
    grants = {"all": "read,delete", "room": "delete@2/room-7", "two": "delete@2/hall-,delete@2/room-7"}
    it.tokens |= {name: make_token(name, roles, it.file) for name, roles in grants.items()}
    filters = {
        "groups": {"channel_type": 3},
        "acme": {"channel_type": 2, "channel_prefix": "acme-"},
        "rooms": {"channel_prefix": "room-"},
        "longer": {"channel_prefix": "room-70"},
        "eight": {"channel_prefix": "room-8"},
    }

    def erase(who, **selector):
        job = it.ask(who, "POST", "/v1/messages:delete", {"channel_type": 2, "erase": True, **selector}, expect=202)
        certificate_of(job.headers["location"])
        return job.headers["location"]

    def certificate_of(path):
        def issued():
            reply = it.ask("all", "GET", f"{path}/certificate?wait=5s")
            return reply.status == 200 and reply.json

        return wait_until(issued, 60, "a certificate")

    def send():
        it.ask("app", "POST", "/v1/channels/2/room-7/messages", {"payload": "hi", "from_uid": "ann"}, expect=201)

    def expect_pending(path, names):
        """The status, the certificate and the lists of open jobs and erasures must agree."""
        found, is_confirmed = states(it.ask("all", "GET", path, expect=200).json)
        equal(({name for name in found if found[name] == "pending"}, is_confirmed), (names, not names), path)
        equal(certificate_of(path).get("consumers", {}).get("pending_count", 0), len(names), path)
        waits = {one["id"]: one["waits_for"] for one in it.ask("all", "GET", "/v1/erasures").json["erasures"]}
        equal(waits.get(path.split("/")[-1], []), [{"consumer": name} for name in sorted(names)], path)
        if path.startswith("/v1/jobs/"):
            listed = it.ask("all", "GET", "/v1/jobs?state=open", expect=200).json["jobs"]
            equal(path in [f"/v1/jobs/{job['id']}" for job in listed], bool(names), path)

    def create(name, members):
        it.ask("all", "PUT", f"/v1/consumers/{name}", members, expect=200)

    def remove(name):
        it.ask("all", "DELETE", f"/v1/consumers/{name}", expect=200)

    with it:
        for name, members in filters.items():
            create(name, members)

        # While the channel has its name, consumers that come after the job are told apart too.
        send()
        first = erase("room", channel_id="room-7")
        create("late-acme", filters["acme"])
        create("late-rooms", filters["rooms"])
        expect_pending(first, {"rooms", "late-rooms"})
        remove("late-rooms")
        remove("rooms")
        expect_pending(first, set())
        create("rooms", filters["rooms"])

        send()
        gone = it.ask("all", "POST", "/v1/channels/2/room-7/deletes", {"keep": 0, "erase": True}, expect=200).json[
            "delete_id"
        ]
        cases = {
            erase("two", channel_id="room-7", from_uid="ann"): {"rooms"},  # it finds no message
            erase("all", channel_id="room-7", forget_channels=True): {"rooms"},
            f"/v1/deletes/{gone}": {"rooms"},
            erase("all", channel_prefix="room-7", forget_channels=True): {"rooms", "longer"},
            erase("all", from_uid="ann"): {"rooms", "longer", "eight", "acme", "late-acme"},
        }
        for path, names in cases.items():
            expect_pending(path, names)
        remove("rooms")
        for path, names in cases.items():
            expect_pending(path, names - {"rooms"})

        # A consumer that was excluded does not pass that on to another one with its name.
        remove("acme")
        create("acme", filters["rooms"])
        for path, names in cases.items():
            expect_pending(path, names - {"rooms"} | {"acme"})


def changed(cursor, change):
    """Returns the cursor with other bytes and a valid checksum (src/msg/feed_cursor.c)."""
    data = change(base64.urlsafe_b64decode(cursor + "=" * (-len(cursor) % 4))[:-4])
    return base64.urlsafe_b64encode(data + crc32c(data).to_bytes(4, "little")).decode().rstrip("=")


def test_bad_consumers(_daemon):
    with Daemon("--cluster-slot-count", "1") as daemon:
        client = Client(daemon)
        start = put(client, "c0")["cursor"]  # it ends with the index 0 and no scan
        future = changed(start, lambda data: data[:-2] + varint(1000 << 3 | 1) + b"\0")
        check("future" in put(client, "c0", 400, cursor=future)["detail"], future)
        put(client, "new", 409, cursor=future)
        put(client, "c0", 410, cursor=changed(start, lambda data: data[:1] + b"12345678" + data[9:]))
        for body in (
            {"cursor": "x"},
            {"cursor": 7},
            {"cursor": start[:-2]},
            {"channel_prefix": ""},
            {"channel_prefix": "x" * 256},
            {"channel_type": 256},
            {"prefix": "a"},
        ):
            put(client, "new", 400, **body)
        for name in ("-a", "a%20b", "a" * 65):
            put(client, name, 400)
        equal([one["name"] for one in client.get("/v1/consumers", expect=200).json["consumers"]], ["c0"])
        equal(client.get("/v1/consumers/c0", expect=200).json["cursor"], start)
        for number in range(1, 64):
            put(client, f"c{number}")
        check("64 consumers" in put(client, "new", 409)["detail"], "the limit")
        put(client, "c63")
        equal(len(client.get("/v1/consumers", expect=200).json["consumers"]), 64)


def test_requests_for_jobs_do_not_grow_with_each_reading(_daemon):
    it = Guarded("--cluster-slot-count", "1024", "--http-max-inflight-bytes", "8MiB")
    it.tokens["all"] = make_token("all", "read,delete", it.file)
    with it, concurrent.futures.ThreadPoolExecutor() as pool:
        cursor = cursor_now(it.daemon, token=it.tokens["all"], start="now")
        for number in range(64):
            it.ask("all", "PUT", f"/v1/consumers/c{number}", {"cursor": cursor}, expect=200)
        job = it.ask("all", "POST", "/v1/messages:delete", {"from_uid": "ann"}, expect=202).json["id"]

        # Each poll reads 512 KiB of cursors, and the list sends each slot the progress of all consumers. A request
        # that is alone may exceed the limit, so several run at once.
        target = f"/v1/jobs/{job}?wait_for=confirmed&wait=4s"
        waiting = [pool.submit(it.ask, "all", "GET", target, expect=200) for _ in range(3)]
        while concurrent.futures.wait(waiting, 0.5).not_done:
            equal(len(it.ask("all", "GET", "/v1/jobs?state=open", expect=200).json["jobs"]), 1)
        equal([one.result().json["confirmed_everywhere"] for one in waiting], [False] * 3)


def test_tokens_and_consumers(_daemon):
    with Guarded("--cluster-slot-count", "2") as it:
        rooms = {"channel_type": 2, "channel_prefix": "room-1"}
        it.ask("app", "PUT", "/v1/consumers/all", {}, expect=200)
        it.ask("app", "PUT", "/v1/consumers/shared", rooms, expect=200)
        equal(it.ask("part", "PUT", "/v1/consumers/mine", rooms, expect=200).json["owner"], "part")
        it.ask("part", "PUT", "/v1/consumers/wide", {"channel_type": 2, "channel_prefix": "r"}, expect=403)
        it.ask("ops", "PUT", "/v1/consumers/mine", rooms, expect=403)
        for who, name in (("part", "all"), ("part", "shared"), ("app", "mine")):
            it.ask(who, "PUT", f"/v1/consumers/{name}", rooms, expect=403)
        it.ask("part", "GET", "/v1/consumers/all", expect=404)
        it.ask("part", "DELETE", "/v1/consumers/all", expect=404)
        it.ask("part", "DELETE", "/v1/consumers/shared", expect=403)
        equal(
            [one["name"] for one in it.ask("part", "GET", "/v1/consumers", expect=200).json["consumers"]],
            ["mine", "shared"],
        )
        it.ask("ops", "DELETE", "/v1/consumers/shared", expect=200)

        # The token does not see `all`, but is not told that everyone has confirmed.
        it.ask("app", "POST", "/v1/channels/2/room-1/messages", {"payload": "hi"}, expect=201)
        gone = it.ask("part", "POST", "/v1/channels/2/room-1/deletes", {"keep": 0}, expect=200).json["delete_id"]
        cursor = follow(it.daemon, "mine", "channel_type=2&channel_prefix=room-1", it.tokens["part"])
        it.ask("part", "PUT", "/v1/consumers/mine", {**rooms, "cursor": cursor}, expect=200)
        equal(states(it.ask("part", "GET", f"/v1/deletes/{gone}", expect=200).json), ({"mine": "confirmed"}, False))

        # It cannot take the places of all others.
        for number in range(2, 10):
            it.ask("part", "PUT", f"/v1/consumers/mine-{number}", rooms, expect=200 if number <= 8 else 409)
        it.ask("part", "PUT", "/v1/consumers/mine-8", rooms, expect=200)


def test_lethectl_consumers(_daemon):
    with Daemon("--cluster-slot-count", "2") as daemon:

        def ctl(words, expect=0):
            code, out, err = lethectl(daemon, f"lethectl {words}")
            equal(code, expect, out + err)
            return out + err

        ctl("send 2/room-1 hello --from-uid ann")
        ctl("send 2/other bye")
        shown = ctl("changes --from-start --channel-prefix room-").splitlines()
        equal(shown[:-1], ["message  2/room-1  1  ann  hello"])
        cursor = json.loads(ctl("consumer set search --channel-prefix room- -o json"))["cursor"]
        shown = ctl(f"changes --channel-prefix room- --cursor {cursor}").splitlines()
        check("confirmed" in ctl(f"consumer set search --channel-prefix room- --cursor {shown[-1].split()[1]}"), "set")
        gone = json.loads(ctl("delete 2/room-1 1 --yes -o json"))["delete_id"]
        check("consumer search: pending" in ctl(f"delete-log show {gone} --confirmed --wait=100ms", 7), "pending")
        check("pending" in ctl("consumer list"), "list")
        cursor = json.loads(ctl("consumer show search -o json"))["cursor"]
        events = [
            json.loads(line) for line in ctl(f"changes --channel-prefix room- --cursor {cursor} -o ndjson").splitlines()
        ]
        equal([one["data"]["ranges"] for one in events if one["event"] != "cursor"], [spans([1, 1])])
        ctl(f"consumer set search --channel-prefix room- --cursor {events[-1]['data']['cursor']}")
        check("consumer search: confirmed" in ctl(f"delete-log show {gone} --confirmed --wait"), "confirmed")
        check("cursor" in ctl("changes --cursor x", 1), "a bad cursor")
        equal(ctl("consumer remove search --yes"), "removed\n")
        ctl("consumer show search", 1)
