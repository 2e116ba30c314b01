# SPDX-License-Identifier: Apache-2.0
"""Legal holds: what they refuse, who learns what, jobs that meet them, and expiry afterwards."""
import os
import time

from tests.lib import LETHECTL, PATIENCE, Daemon, check, equal, wait_job, wait_until
from tests.lib.guides import in_terminal

from .lib import Client, lethectl, path_of, seqs
from .test_access import Guarded, make_token

HOLDS = "/v1/admin/holds"
HELD, FREE = (2, "sales-1"), (2, "room-1")


def hold(client, name="case", expect=200, **members):
    body = {"reason": "lawsuit", **(members or {"channel_prefix": "sales-"})}
    return client.ask("PUT", f"{HOLDS}/{name}", body, expect=expect).json


def lift(client, name="case", expect=200):
    return client.delete(f"{HOLDS}/{name}?reason=settled", expect=expect).json


def run_job(daemon, **body):
    """Returns the path of a delete job, and the job after its end."""
    path = Client(daemon).post("/v1/messages:delete", body, expect=202).headers["location"]
    return path, wait_job(daemon, path)


def test_set_list_and_lift(daemon):
    client = Client(daemon)
    for name, count in ("kept", 3), ("kept-too", 2):
        client.fill((71, name), count)
    tried = hold(client, channel_type=71, channel_id="kept", dry_run=True)
    equal((tried["channel_count"], tried["message_count"], tried["bytes"]), (1, 3, 3))
    equal(hold(client, channel_type=71, dry_run=True)["message_count"], 5)
    equal(client.get(HOLDS, expect=200).json, {"holds": []})

    first = hold(client, channel_type=71, channel_id="kept")
    equal(hold(client, channel_type=71, channel_id="kept"), first, "a repeated request")
    equal(client.get(HOLDS, expect=200).json, {"holds": [first]})
    equal((first["complete"], first["reason"]), (True, "lawsuit"))
    hold(client, channel_type=71, channel_id="other", expect=409)
    listed = client.get("/v1/channels?channel_type=71", expect=200).json["channels"]
    equal([(one["held"], one.get("hold")) for one in listed], [(True, "case"), (False, None)])

    # Rules and holds are stored together. A change of one keeps the other.
    client.ask("PUT", "/v1/retention/beside", {"channel_type": 72, "max_age": "1d"}, expect=200)
    hold(client, "another", channel_type=71)
    client.delete("/v1/retention/beside", expect=200)
    equal(lift(client)["name"], "case")
    equal(client.clear((71, "kept"), expect=423).json["hold"], "another")
    lift(client, "another")
    lift(client, "another", expect=404)
    equal(client.clear((71, "kept")).json["deleted_count"], 3)


def test_bad_requests(daemon):
    client = Client(daemon)
    for body in (
        {},
        {"reason": "r"},
        {"all": True},
        {"all": True, "reason": ""},
        {"reason": "r", "channel_prefix": ""},
        {"reason": "r", "all": True, "channel_type": 2},
        {"reason": "r" * 257, "channel_type": 2},
        {"reason": "r", "channel_id": "a", "channel_prefix": "a"},
        {"reason": "r", "channel_id": "a" * 300},
    ):
        client.ask("PUT", HOLDS + "/case", body, expect=400)
    hold(client, "-case", expect=400)
    client.delete(HOLDS + "/case", expect=400)
    equal(client.get(HOLDS, expect=200).json, {"holds": []})


def test_a_cached_description_is_not_stale(daemon):
    client, path = Client(daemon), path_of((71, "cached"))
    client.send((71, "cached"))
    before = client.get(path, expect=200).headers["etag"]
    hold(client, channel_type=71)
    during = client.get(path, {"If-None-Match": before}, expect=200).headers["etag"]
    lift(client)
    equal(client.get(path, {"If-None-Match": during}, expect=200).json["held"], False)
    client.post(path + "/messages", {"payload": "next"}, {"If-Match": during}, expect=201)


def test_every_delete_is_refused(_daemon):
    with Daemon() as daemon:
        client, path = Client(daemon), path_of(HELD)
        client.fill(HELD, 1500)
        before = client.get(path + "/messages:export", expect=200).body
        hold(client)
        for query in "", "&dry_run=true", "&erase=true":
            for target in "/messages/1?reason=r", "/messages?start_seq=1&end_seq=1400":
                equal(client.delete(path + target + query, expect=423).json["code"], "held")
            for body in (
                {"seqs": [1, 9999]},
                {"keep": 0},
                {"keep": 1},
                {"before": "-1ms"},
                {"ranges": [{"start_seq": 1, "end_seq": 2}]},
            ):
                client.post(path + "/deletes", {**body, "dry_run": "dry_run" in query}, expect=423)
        client.ask("PUT", path + "/messages/1", {"payload": "changed", "expected_version": 1}, expect=423)
        wukong = client.post(
            "/messages/deleteRange", {"channel_type": 2, "channel_id": "sales-1", "start_msg_seq": 1, "end_msg_seq": 2}
        )
        check(wukong.status >= 400 and b"legal hold" in wukong.body, wukong.body)
        tried = client.ask("PUT", path + "/retention", {"max_messages": 1, "dry_run": True}, expect=200).json
        equal((tried["message_count"], tried["held_message_count"]), (0, 1499))
        daemon.restart()
        client = Client(daemon)
        client.delete(path + "/messages/1", expect=423)
        equal(client.get(path + "/messages:export", expect=200).body, before)
        equal(client.get("/v1/deletes?include_automatic=true", expect=200).json["deletes"], [])
        equal(client.send(HELD)["message_seq"], 1501)


def test_a_job_leaves_held_messages(_daemon):
    with Daemon() as daemon:
        client = Client(daemon)
        for channel in HELD, HELD, FREE:
            client.send(channel, from_uid="ann")
        hold(client)
        counted = client.post("/v1/messages:count", {"from_uid": "ann"}, expect=200).json
        tried = client.post("/v1/messages:delete", {"from_uid": "ann", "dry_run": True}, expect=200).json
        equal([(one["message_count"], one["held_message_count"]) for one in (counted, tried)], [(3, 2), (1, 2)])
        path, job = run_job(daemon, from_uid="ann", erase=True)
        equal((job["state"], job["message_count"], job["held_message_count"]), ("held", 1, 2))
        equal((seqs(client.page(HELD)), seqs(client.page(FREE))), ([1, 2], []))
        equal(client.get(path + "?wait_for=purged&wait=30s", expect=200).json["purged_everywhere"], False)
        equal([one["id"] for one in client.get("/v1/jobs?state=held", expect=200).json["jobs"]], [job["id"]])
        equal(client.get("/v1/jobs?state=open", expect=200).json["jobs"], [])

        lift(client)
        client.get(path + "/certificate?wait=30s", expect=423)
        path, job = run_job(daemon, from_uid="ann", erase=True)
        equal((job["state"], job["message_count"], job["held_message_count"]), ("done", 2, 0))
        client.get(path + "/certificate?wait=30s", expect=200)

        hold(client)
        tried = client.post(
            "/v1/messages:delete", {"channel_type": 2, "forget_channels": True, "dry_run": True}, expect=200
        )
        equal(tried.json["held_empty_channel_count"], 1)
        path, job = run_job(daemon, channel_type=2, forget_channels=True)
        equal((job["state"], job["held_message_count"]), ("held", 0))
        equal([one["channel_id"] for one in client.get("/v1/channels", expect=200).json["channels"]], ["sales-1"])


def test_lethectl_erase_says_what_is_left(_daemon):
    with Daemon() as daemon:
        client, file = Client(daemon), os.path.join(daemon.directory, "ann.json")
        for channel in HELD, FREE:
            client.send(channel, from_uid="ann")
        hold(client)
        _, preview, _ = lethectl(daemon, "lethectl erase ann --dry-run")
        check("would delete 1 message" in preview and "A legal hold keeps 1 message more" in preview, preview)
        code, _, said = lethectl(daemon, f"lethectl erase ann --file {file} --yes")
        check(code == 1 and "has kept 1 of the selected messages" in said and "repeat this command" in said, said)
        check(not os.path.exists(file) and not os.path.exists(file + ".salt"), "a file is left")


def test_expiry_waits_and_catches_up(_daemon):
    with Daemon() as daemon:
        client, by_rule = Client(daemon), (2, "sales-2")
        hold(client)
        client.fill(by_rule, 5)
        client.ask("PUT", "/v1/retention/short", {"channel_prefix": "sales-2", "max_messages": 1}, expect=200)
        client.send(HELD, ttl="1s")
        client.send(FREE, ttl="2s")
        wait_until(lambda: seqs(client.page(FREE)) == [], 60, "a later message expires")
        equal((seqs(client.page(HELD)), len(client.page(by_rule)["messages"])), ([1], 5))
        equal(client.get("/v1/alarms", expect=200).json["alarms"], [])
        lift(client)
        wait_until(lambda: (seqs(client.page(HELD)), seqs(client.page(by_rule))) == ([], [5]), 60, "expiry catches up")


def test_the_dry_run_of_a_lift_counts_what_is_deleted(_daemon):
    with Daemon() as daemon:
        client = Client(daemon)

        def sizes():
            listed = client.get("/v1/channels?limit=1000", expect=200).json["channels"]
            return {one["channel_id"]: one["message_count"] for one in listed}

        def send(name, count, **members):
            for first in range(0, count, 500):
                messages = [{"payload": "x", **members}] * min(500, count - first)
                client.post(path_of((2, name)) + "/messages:batch", {"messages": messages}, expect=200)

        hold(client)
        hold(client, "other", channel_id="sales-twice")
        old = int(time.time() - 7200) * 1000
        client.ask("PUT", "/v1/retention/hour", {"channel_prefix": "sales-age", "max_age": "1h"}, expect=200)
        send("sales-age", 4, timestamp=old)
        send("sales-age", 2, timestamp=old, ttl="1s")
        send("sales-age", 1)
        for second in range(6):  # more ttls than one query reads
            send("sales-ttl", 500, timestamp=old + 1000 * second, ttl="1s")
        send("sales-ttl", 1, ttl="1d")
        send("sales-limit", 10)
        client.ask("PUT", path_of((2, "sales-limit")) + "/retention", {"max_messages": 3}, expect=200)
        send("sales-twice", 5, timestamp=old, ttl="1s")
        send("sales-plain", 5)

        before = sizes()
        tried = client.delete(HOLDS + "/case?dry_run=true", expect=200).json
        equal((tried["dry_run"], tried["message_count"], tried["channel_count"]), (True, 6 + 3000 + 7, 3))
        equal(client.delete(HOLDS + "/other?dry_run=true", expect=200).json["message_count"], 0)
        client.delete(HOLDS + "/none?dry_run=true", expect=404)

        said = "would delete 3,013 messages in 3 channels"
        check(said in lethectl(daemon, "lethectl hold lift case --dry-run")[1], "the dry run has no count")
        code, asked = in_terminal([LETHECTL, "hold", "lift", "case", "--reason", "r", "--server", daemon.address])
        check(code == 0 and said in asked, asked)

        wait_until(
            lambda: sum(sizes().values()) <= sum(before.values()) - tried["message_count"], 60, "expiry catches up"
        )
        equal(sizes(), before | {"sales-age": 1, "sales-ttl": 1, "sales-limit": 3})


def test_lethectl_warns_of_a_hold_that_covers_nothing(daemon):
    Client(daemon).send((2, "warned-1"))
    for prefix, is_empty in (("2/warned-", True), ("warned-", False)):
        for flags in ("--dry-run", "&& lethectl hold lift warned --reason r --yes"):
            code, _, err = lethectl(daemon, f"lethectl hold set warned --channel-prefix {prefix} --reason r {flags}")
            equal((code, "covers no message" in err), (0, is_empty), err)


def test_holds_move_with_an_export(_daemon):
    with Daemon() as old, Daemon() as new:
        client, file = Client(old), os.path.join(old.directory, "all.ndjson")
        hold(client, channel_type=2, channel_id="sales-1")
        client.send(HELD, ttl="1s")
        client.send(FREE, ttl="2s")
        wait_until(lambda: seqs(client.page(FREE)) == [], 60, "the ttls have passed")
        check(
            "lacks the legal holds of 1 channel" in lethectl(old, "lethectl export --all --channel-type 2")[2],
            "no warning",
        )
        equal(lethectl(old, f"lethectl export --all --file {file}")[0], 0)
        client = Client(new)
        hold(client, channel_type=3)
        equal(lethectl(new, f"lethectl import {file}")[0], 1, "the name belongs to another hold")
        equal(client.get("/v1/channels", expect=200).json["channels"], [])
        lift(client)
        for _ in range(2):
            equal(lethectl(new, f"lethectl import {file}")[0], 0)
        client.send(FREE, ttl="1s")
        wait_until(lambda: seqs(client.page(FREE)) == [], 60, "a later message expires")
        equal(seqs(client.page(HELD)), [1])


def test_only_admin_learns_why(_daemon):
    guarded = Guarded()
    guarded.tokens["both"] = make_token("both", "admin,read,delete", guarded.file)
    with guarded as it:
        body, path = {"channel_prefix": "room-", "reason": "secret suit"}, path_of(FREE)
        it.ask("app", "POST", path + "/messages", {"payload": "hi"}, expect=201)
        it.ask("ops", "PUT", HOLDS + "/secret", body, expect=200)
        for caller in "app", "part":
            it.ask(caller, "PUT", HOLDS + "/mine", body, expect=403)
            it.ask(caller, "DELETE", HOLDS + "/secret?reason=no", expect=403)
            it.ask(caller, "GET", HOLDS, expect=403)
        replies = [
            it.ask("part", "POST", path + "/deletes", {"keep": 0}, expect=423),
            it.ask("part", "DELETE", path + "/messages/1", expect=423),
            it.ask("part", "GET", path, expect=200),
            it.ask("part", "GET", "/v1/retention", expect=200),
            it.ask("part", "GET", "/v1/channels?channel_type=2&channel_prefix=room-", expect=200),
        ]
        check(not any(b"secret" in reply.body for reply in replies), [reply.body for reply in replies])
        equal(replies[2].json["held"], True)
        equal(it.ask("both", "POST", path + "/deletes", {"keep": 0}, expect=423).json["hold"], "secret")
        equal(it.ask("ops", "DELETE", HOLDS + "/secret?reason=all%20over", expect=200).json["operator"], "ops")
        for line in (
            f'operator=ops method=PUT path={HOLDS}/#2bb8 selects_by=channel_prefix reason="secret suit" status=200',
            f'operator=ops method=DELETE path={HOLDS}/#2bb8 reason="all over" status=200',
        ):
            wait_until(lambda: line in it.daemon.log_text(), PATIENCE, "the audit log has " + line)
