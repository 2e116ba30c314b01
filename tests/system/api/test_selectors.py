# SPDX-License-Identifier: Apache-2.0
"""Selectors: one body counts, exports and deletes, also with a token for a prefix."""
import concurrent.futures
import itertools
import json
import os
import subprocess

from tests.lib import LETHECTL, PATIENCE, Daemon, check, equal, wait_job, wait_until

from .lib import Client, seconds_ago
from .test_access import Guarded, make_token

ROUTES = ["/v1/messages:count", "/v1/messages:export", "/v1/messages:delete"]
CHANNELS = [(2, "room-1"), (2, "room-10"), (2, "room-2"), (3, "room-1"), (2, "other")]


def messages(payload, **members):
    return [
        {"channel_type": kind, "channel_id": name, "from_uid": user, "payload": payload, **members}
        for (kind, name), user in itertools.product(CHANNELS, ["ann", "bob", "eve"])
    ]


def key(message):
    return message["channel_type"], message["channel_id"], message["from_uid"], message["payload"]


def matches(selector, message):
    kind, name, user, payload = message
    users = selector.get("from_uids", [selector.get("from_uid", user)])
    return (
        user in users
        and selector.get("channel_type", kind) == kind
        and selector.get("channel_id", name) == name
        and name.startswith(selector.get("channel_prefix", ""))
        and ("before" not in selector or payload == "old")
    )


def export(client, selector, query=""):
    lines = [json.loads(line) for line in client.post(ROUTES[1] + query, selector, expect=200).body.splitlines()]
    check(lines[-1]["done"], lines[-1])
    return lines[:-1]


def test_count_export_and_delete_agree(_daemon):
    with Daemon() as daemon:
        client = Client(daemon)
        client.post("/v1/messages:batch", {"messages": messages("old", timestamp=seconds_ago(60))}, expect=200)
        client.post("/v1/messages:batch", {"messages": messages("new")}, expect=200)
        between = min(line["timestamp"] for line in export(client, {"all": True}) if line["payload"] == "new")
        left = {key(message) for message in messages("old") + messages("new")}
        for selector in [
            {"from_uid": "ann", "channel_type": 2, "channel_id": "room-1"},
            {"from_uids": ["eve", "ann", "eve", "nobody"], "channel_prefix": "room-1", "before": between},
            {"channel_id": "room-1"},
            {"from_uids": ["bob", "eve"], "channel_type": 2},
            {"channel_prefix": "o"},
            {"before": between},
            {"all": True},
        ]:
            wanted = {message for message in left if matches(selector, message)}
            channels = {message[:2] for message in wanted}
            check(wanted, selector)
            for counts in (
                client.post(ROUTES[0], selector, expect=200).json,
                client.post(ROUTES[2], {**selector, "dry_run": True}, expect=200).json,
            ):
                equal((counts["message_count"], counts["channel_count"]), (len(wanted), len(channels)), selector)
                equal({(one["channel_type"], one["channel_id"]) for one in counts["example_channels"]}, channels)
            lines = export(client, selector)
            equal(sorted(map(key, lines)), sorted(wanted), selector)
            equal(export(client, selector, "?cursor=" + lines[0]["cursor"]), lines[1:], selector)
            job = wait_job(client, client.post(ROUTES[2], selector, expect=202).headers["location"], 60)
            equal(
                (job["state"], job["message_count"], job.get("from_uid"), job.get("channel_id")),
                ("done", len(wanted), None, None),
                selector,
            )
            left -= wanted
            equal(sorted(map(key, export(client, {"all": True}))), sorted(left), selector)


def test_a_cursor_belongs_to_its_channels(daemon):
    client = Client(daemon)
    for name in "scope-1", "scope-2":
        client.post(f"/v1/channels/9/{name}/messages", {"payload": "a"}, expect=201)
    one = {"channel_type": 9, "channel_id": "scope-1"}
    for selector, other in (one, {"channel_type": 9, "channel_prefix": "scope-1"}), (
        {"channel_type": 9},
        {"channel_type": 8},
    ):
        client.post(ROUTES[1] + "?cursor=" + export(client, selector)[0]["cursor"], other, expect=400)
    job = client.post(ROUTES[2], {"channel_type": 9, "channel_prefix": "scope-"}, expect=202)
    wait_job(client, job.headers["location"], 60)
    listing = "/v1/deletes?limit=1&channel_type=9&channel_prefix="
    cursor = client.get(listing + "scope-", expect=200).json["next_cursor"]
    client.get(listing + "scope-&cursor=" + cursor, expect=200)
    client.get(listing + "other-&cursor=" + cursor, expect=400)
    equal({one["channel_type"] for one in client.get("/v1/deletes?channel_type=9", expect=200).json["deletes"]}, {9})


def test_mistakes_are_refused(daemon):
    client = Client(daemon)
    for route, selector in itertools.product(
        ROUTES,
        [
            {},
            {"all": False},
            {"all": True, "from_uid": "x"},
            {"from_uid": ["x"]},
            {"from_uid": "x", "chanel_id": "a"},
            {"from_uid": ""},
            {"from_uids": []},
            {"from_uids": "x"},
            {"from_uid": "x", "from_uids": ["y"]},
            {"from_uids": ["x", ""]},
            {"from_uid": None},
            {"from_uids": [["x"]]},
            {"from_uid": "x\ny"},
            {"from_uid": "x" * 256},
            {"from_uids": [f"x{n}" for n in range(1001)]},
            {"from_uid": "x", "channel_id": ""},
            {"from_uid": "x", "channel_prefix": ""},
            {"from_uid": "x", "before": ""},
            {"from_uid": "x", "before": True},
            {"channel_type": 256},
            {"channel_id": "x", "channel_prefix": "x"},
        ],
    ):
        equal(client.post(route, selector, expect=400).json["code"], "bad_parameter", selector)
    for selector in [{"reason": "x"}, {"from_uids": ["x", "y"], "block": True}, {"channel_id": "x", "block": True}]:
        client.post(ROUTES[2], selector, expect=400)
    equal(client.post(ROUTES[0], {"from_uids": [f"x{n}" for n in range(1000)]}, expect=200).json["message_count"], 0)


def test_token_for_a_prefix(_daemon):
    with Guarded() as it:
        it.tokens["gdpr"] = make_token("gdpr", "delete", it.file)
        it.tokens["twin"] = make_token("twin", "delete@2/room-", it.file)
        it.daemon.reload("reloaded the tokens")
        it.ask("app", "POST", "/v1/messages:batch", {"messages": messages("old")}, expect=200)
        inside = {"from_uid": "ann", "channel_type": 2, "channel_prefix": "room-"}
        for route, selector in itertools.product(
            ROUTES,
            [
                {"all": True},
                {"from_uid": "ann"},
                {"channel_type": 2},
                {"channel_prefix": "room-"},
                {**inside, "channel_type": 3},
                {**inside, "channel_prefix": "room"},
                {"channel_type": 2, "channel_id": "other"},
            ],
        ):
            it.ask("part", "POST", route, selector, expect=403)
        it.ask("part", "POST", ROUTES[2], {**inside, "block": True}, expect=403)
        it.ask("part", "DELETE", "/v1/blocks/ann", expect=403)
        it.ask("twin", "POST", ROUTES[1], inside, expect=403)
        for target in [
            "/v1/channels?channel_type=2",
            "/v1/channels?channel_prefix=room-",
            "/v1/channels?channel_type=2&channel_prefix=r",
            "/v1/deletes",
            "/v1/deletes?channel_type=2&channel_prefix=r",
            "/v1/deletes?channel_prefix=room-",
            "/v1/deletes?channel_type=2&channel_id=other",
            "/v1/jobs/1-1-1",
            "/v1/jobs/members-1",
            "/v1/blocks",
        ]:
            it.ask("part", "GET", target, expect=403)

        counted = it.ask("part", "POST", ROUTES[0], inside, expect=200).json
        equal((counted["message_count"], "blocked" in counted), (3, False))
        equal(len(it.ask("part", "POST", ROUTES[1], inside, expect=200).body.splitlines()), 4)
        own = it.ask("part", "POST", ROUTES[2], {**inside, "erase": True}, expect=202).headers["location"]
        other = it.ask(
            "gdpr", "POST", ROUTES[2], {"from_uid": "bob", "erase": True, "operator": "part"}, expect=202
        ).headers["location"]
        for who, job in [("part", own), ("gdpr", other)]:
            wait_until(lambda: it.ask(who, "GET", job + "/certificate").status == 200, 60, "there is a certificate")
        equal(it.ask("part", "GET", own, expect=200).json["message_count"], 3)
        it.ask("part", "POST", own + ":cancel", {}, expect=409)  # it has ended
        for who, job in [("part", other), ("twin", own)]:
            it.ask(who, "GET", job, expect=404)
            it.ask(who, "GET", job + "/certificate", expect=404)
            it.ask(who, "POST", job + ":cancel", {}, expect=404)
        for who, jobs in [("part", [own]), ("twin", [])]:
            equal(["/v1/jobs/" + one["id"] for one in it.ask(who, "GET", "/v1/jobs", expect=200).json["jobs"]], jobs)
        rooms = ["room-1", "room-10", "room-2"]
        listed = it.ask("part", "GET", "/v1/channels?channel_type=2&channel_prefix=room-", expect=200).json["channels"]
        equal(sorted(one["channel_id"] for one in listed), rooms)
        listed = it.ask("part", "GET", "/v1/deletes?channel_type=2&channel_prefix=room-", expect=200).json["deletes"]
        equal(
            sorted((one["channel_type"], one["channel_id"]) for one in listed), sorted((2, room) for room in rooms * 2)
        )


def test_lethectl(_daemon):
    with Daemon() as daemon:

        def ctl(*words, expect=0):
            done = subprocess.run(
                [LETHECTL, "messages", *words],
                env=dict(os.environ, LETHE_SERVER=daemon.address),
                stdin=subprocess.DEVNULL,
                capture_output=True,
                text=True,
                check=False,
            )
            equal(done.returncode, expect, done.stderr)
            return done.stdout

        Client(daemon).post("/v1/messages:batch", {"messages": messages("old")}, expect=200)
        users = os.path.join(daemon.directory, "users.txt")
        with open(users, "w", encoding="ascii") as file:
            file.write("bob\nann\n")
        flags = ["--from-uids", users, "--channel-type", "2", "--channel-id", "room-1"]
        equal(ctl("count", *flags), "2 messages in 1 channel, 6 B: 2/room-1\n")
        equal(ctl("delete", *flags, "--dry-run"), "would delete 2 messages in 1 channel, 6 B: 2/room-1\n")
        equal([json.loads(line)["from_uid"] for line in ctl("export", *flags).splitlines()], ["ann", "bob"])
        check(ctl("delete", *flags, "--yes").startswith("deleted 2 messages on all nodes"), "the job")
        check(ctl("count", "--all").startswith("13 messages"), "what is left")
        os.truncate(users, 0)
        ctl("delete", "--yes", expect=1)
        ctl("delete", "--yes", "--from-uids", users, "--channel-type", "2", expect=2)
        ctl("delete", "--yes", "--from-uid", "", "--channel-type", "2", expect=2)


def test_a_send_with_if_match_does_not_outlive_a_job(daemon):
    """A job spares what comes after its start. So it must let no such send in before it has emptied the channel."""

    def send_until_refused(path, etag):
        with daemon.connect(PATIENCE) as connection:

            def is_refused():
                nonlocal etag
                reply = connection.ask("POST", path, {"payload": "piece", "from_uid": "bot"}, {"If-Match": etag})
                check(reply.status in (201, 412, 503), reply)
                etag = reply.headers["ETag"] if reply.status == 201 else etag
                return reply.status == 412

            wait_until(is_refused, PATIENCE, "the delete", pause=0)

    for number, selector in enumerate([{"channel_prefix": "raced-"}, {"from_uids": ["bot", "asker"]}] * 2):
        path = f"/v1/channels/2/raced-{number}/messages"
        etag = daemon.ask("POST", path, {"payload": "why?", "from_uid": "asker"}, expect=201).headers["ETag"]
        with concurrent.futures.ThreadPoolExecutor(1) as pool:
            sending = pool.submit(send_until_refused, path, etag)
            job = daemon.ask("POST", ROUTES[2], selector, expect=202).json
            equal(wait_job(daemon, f"/v1/jobs/{job['id']}")["state"], "done")
            sending.result()
        equal(daemon.ask("GET", path, expect=200).json["messages"], [], selector)
