# SPDX-License-Identifier: Apache-2.0
"""POST /v1/erasures, and the routes that treat its two jobs as one. The suite of the clients compares the callers."""
import concurrent.futures
import json
import os
import pathlib

from tests.lib import PATIENCE, Daemon, check, equal, wait_until
from tests.lib.certificates import verdict

from .lib import Client, lethectl
from .test_cases import CASE, fill, payloads

ROOMS = 8000, 16000, 32000, 64000  # a test tries more of them until it is faster than their job


def request(**more):
    return CASE | {"salt": os.urandom(16).hex()} | more


def erase(client, body, query="wait=45s"):
    return client.post(f"/v1/erasures?{query}", body, expect=200).json


def until_certified(client, body):
    wait_until(lambda: "certificate" in erase(client, body, "wait=100ms"), PATIENCE, "there is a certificate")
    return erase(client, body, "wait=1ms")


def listed(client, path, member, limit=100):
    found, cursor = [], ""
    while True:
        page = client.get(f"{path}limit={limit}{cursor}", expect=200).json
        found += page[member]
        if not page["more"]:
            return found
        cursor = "&cursor=" + page["next_cursor"]


def fill_rooms(daemon, prefix, count):
    for start in range(0, count, 1000):
        rooms = range(start, start + 1000)
        messages = [{"channel_type": 2, "channel_id": f"{prefix}{room}", "payload": "x"} for room in rooms]
        equal(daemon.ask("POST", "/v1/messages:batch", {"messages": messages}, expect=200).json["failed_count"], 0)


def check_certificate(daemon, certificate, salt):
    folder = pathlib.Path(daemon.directory)
    (folder / "keys").write_text(lethectl(daemon, "lethectl key list")[1])
    (folder / "proof").write_text(json.dumps(certificate))
    (folder / "proof.salt").write_text(salt)
    equal(verdict("proof", "keys", "--from-uid", "ann", "--own-prefix", "c/ann/", folder=folder), "valid")


def test_one_request_gives_the_verdict_and_the_whole_certificate():
    with Daemon("--cluster-slot-count", "3") as daemon:
        client, body = Client(daemon), request(block=True)
        fill(daemon)
        client.ask("PUT", "/v1/retention/short", {"channel_prefix": "c/ann/", "max_age": "30d"}, expect=200)
        first = erase(client, body)
        equal((first["state"], first["repeated"], first["message_count"], first["waits_for"]), ("closed", False, 5, []))
        equal((first["newer_message_count"], first["blocked"], first["nothing_matched"]), (0, True, False))
        equal(first["named_settings"], [{"kind": "rule", "name": "short"}])
        equal(first["named_channels"]["channels"], [{"channel_type": 2, "channel_id": "c/anna/1", "empty": False}])
        equal(payloads(client, {"all": True}), [5, 6])
        check_certificate(daemon, first["certificate"], body["salt"])

        again = erase(client, body | {"erase": True})
        equal(again, first | {"repeated": True, "resume": False, "certificate": again["certificate"]})
        equal(client.post("/v1/messages:delete", body | {"erase": True}, expect=202).json["id"], first["id"])
        for job in first["id"], first["own_channels_job_id"]:
            check_certificate(daemon, client.get(f"/v1/erasures/{job}/certificate", expect=200).json, body["salt"])
            equal(client.get(f"/v1/jobs/{job}/certificate", expect=200).json["job"]["job_id"], job)
        check_certificate(
            daemon, json.loads(lethectl(daemon, f"lethectl certificate get {first['id']}")[1]), body["salt"]
        )
        jobs = listed(client, "/v1/jobs?", "jobs")
        equal([(job["id"], job["total_message_count"]) for job in jobs], [(first["id"], 5)])


def test_bad_requests_erase_nothing():
    with Daemon("--cluster-slot-count", "1") as daemon:
        client = Client(daemon)
        fill(daemon)
        for body in CASE, request(salt="abc"), request(erase=False), request(dry_run=True), {"salt": "0" * 32}:
            client.post("/v1/erasures", body, expect=400)
        client.post("/v1/erasures", {"from_uid": "ann", "before": "-1h", "salt": "0" * 32}, expect=400)
        for query in "wait=46s", "wait=soon", "resume=perhaps", "wait_for=purged":
            client.post(f"/v1/erasures?{query}", request(), expect=400)
        equal(listed(client, "/v1/jobs?", "jobs"), [])


def test_an_old_salt_is_no_success_for_a_new_request():
    with Daemon("--cluster-slot-count", "2") as daemon:
        client, body = Client(daemon), request(block=True)
        fill(daemon)
        equal(erase(client, body)["state"], "closed")
        client.delete("/v1/blocks/ann", expect=200)
        equal(erase(client, body)["state"], "outdated")

        for user, room in ("ann", "room"), ("agent", "c/ann/1"):
            body = request()
            equal(erase(client, body)["state"], "closed")
            client.send((2, room), from_uid=user)
            found = erase(client, body)
            equal((found["state"], found["resume"], found["newer_message_count"]), ("outdated", False, 1))
            equal(erase(client, body, "resume=true")["state"], "closed")

        # A later consumer or schedule makes it wait again, but no more the caller's own.
        client.ask("PUT", "/v1/consumers/search", {"channel_type": 2}, expect=200)
        equal([erase(client, body, "wait=1ms")[name] for name in ("state", "resume")], ["open", False])
        equal(lethectl(daemon, "lethectl backup start-schedule 7")[0], 0)
        equal([erase(client, body, "wait=1ms")[name] for name in ("state", "resume")], ["open", False])


def test_the_repeat_of_an_expired_erasure_spares_the_new_account():
    with Daemon("--cluster-slot-count", "2", "--delete-log-retention-days", "0") as daemon:
        client = Client(daemon)
        salt = {"salt": os.urandom(16).hex()}
        selections = CASE, {"from_uid": "bob", "channel_type": 2, "channel_prefix": "ro"}, {"channel_prefix": "team-"}
        bodies = [selection | salt for selection in selections]
        paths = ["/v1/jobs/" + erase(client, body, "wait=1ms")["id"] for body in bodies]

        def have_expired():
            client.post("/v1/admin/delete-log:collect", {})
            return all(client.get(path).status == 404 for path in paths)

        wait_until(have_expired, PATIENCE, "the records have expired")
        for body, user, room in zip(bodies, ("ann", "bob", "eve"), ("room", "road", "team-1")):
            client.send((2, room), from_uid=user)
            client.post("/v1/erasures?wait=1ms&resume=true", body, expect=409)
            equal(len(client.get(f"/v1/channels/2/{room}/messages", expect=200).json["messages"]), 1)
            check(not erase(client, body | {"salt": os.urandom(16).hex()}, "wait=1ms")["repeated"], "a new salt erases")


def test_a_new_account_during_the_wait_is_a_notice():
    with Daemon("--cluster-slot-count", "2") as daemon:
        client, body = Client(daemon), request()
        fill(daemon)
        client.ask("PUT", "/v1/consumers/search", {"channel_prefix": "c/ann/"}, expect=200)
        found = until_certified(client, body)
        equal((found["state"], found["resume"], found["waits_for"]), ("open", True, [{"consumer": "search"}]))
        check_certificate(daemon, found["certificate"], body["salt"])

        client.send((2, "c/ann/1"), from_uid="ann")
        client.delete("/v1/consumers/search", expect=200)
        found = erase(client, body, "resume=true")
        equal((found["state"], found["newer_message_count"], found["newer_own_channel_count"]), ("closed", 1, 1))
        equal([one["channel_id"] for one in found["named_channels"]["channels"]], ["c/anna/1"])


def test_lethectl_continues_after_it_has_stopped_between_two_files():
    with Daemon("--cluster-slot-count", "1") as daemon:
        client, mark = Client(daemon), pathlib.Path(daemon.directory, "ann.open")
        command = f"lethectl erase ann --yes --file {daemon.directory}/ann"
        client.ask("PUT", "/v1/consumers/search", {}, expect=200)
        equal(lethectl(daemon, command + " --wait=1ms")[0], 7)
        job = listed(client, "/v1/jobs?", "jobs")[0]["id"]
        client.get(f"/v1/erasures/{job}/certificate?wait=45s", expect=200)

        mark.with_suffix("").unlink(missing_ok=True)
        mark.unlink()
        mark.mkdir()
        equal(lethectl(daemon, command + " --wait=1ms")[0], 5)
        mark.rmdir()
        client.delete("/v1/consumers/search", expect=200)
        equal(lethectl(daemon, command)[0], 0)


def test_a_late_answer_leaves_the_erasure_incomplete():
    with Daemon("--cluster-slot-count", "1") as daemon:
        client, command = Client(daemon), f"lethectl erase ann --own-prefix c/ann/ --yes --file {daemon.directory}/"

        def answers_in_time(rooms):
            """An earlier job keeps the erasure waiting."""
            fill(daemon)
            fill_rooms(daemon, "other/", rooms)
            client.post("/v1/messages:delete", {"channel_prefix": "other/", "forget_channels": True}, expect=202)
            name = os.urandom(4).hex()
            equal(lethectl(daemon, command + name + " --wait=1ms")[0], 7)
            client.send((2, "c/ann/1"), "9", from_uid="agent")
            return len(client.page((2, "c/ann/1"))["messages"]) > 1 and name

        name = next(filter(None, map(answers_in_time, ROOMS)))
        client.ask("PUT", "/v1/retention/short", {"channel_prefix": "c/ann/", "max_age": "30d"}, expect=200)
        code, out, err = lethectl(daemon, command + name)
        check(code == 1 and out.splitlines()[-1].startswith("INCOMPLETE: an own channel"), out + err)
        check("one of the rules, 'short'" in err, err)
        equal(lethectl(daemon, command + "second")[0], 0)
        equal(set(payloads(client, {"all": True})), {5, 6})


def test_a_cancel_by_either_id_stops_the_whole_erasure():
    with Daemon("--cluster-slot-count", "2") as daemon:
        client = Client(daemon)

        def cancels_in_time(member, rooms):
            fill_rooms(daemon, "c/ann/", rooms)
            body = request(block=True)
            job = erase(client, body, "wait=1ms")[member]
            if client.post(f"/v1/jobs/{job}:cancel", {}).status != 200:
                return False
            found = erase(client, body)
            equal(listed(client, "/v1/jobs?state=running&", "jobs"), [])
            if found["state"] == "closed":
                return False
            equal(
                (found["state"], "certificate" in found, client.get(f"/v1/jobs/{job}").json["state"]),
                ("cancelled", False, "cancelled"),
            )
            client.get(f"/v1/jobs/{found['id']}/certificate", expect=409)
            equal(client.get("/v1/blocks", expect=200).json["blocks"], [])
            return client.post("/v1/messages:count", CASE, expect=200).json["message_count"] > 0

        for member in "id", "own_channels_job_id":
            check(any(cancels_in_time(member, rooms) for rooms in ROOMS), "each erasure was too fast")
        equal(listed(client, "/v1/erasures?", "erasures"), [])


def test_the_lists_have_each_erasure_once():
    """The consumer waits for both jobs of some erasures, and for either one of others."""
    with Daemon("--cluster-slot-count", "2") as daemon:
        client = Client(daemon)
        client.ask("PUT", "/v1/consumers/search", {"channel_type": 2}, expect=200)
        bodies = [request(channel_type=user, own_channel_type=own) for user in (2, 3) for own in (2, 3)]
        ids = [until_certified(client, body)["id"] for body in bodies]
        for limit in 1, 100:
            erasures = listed(client, "/v1/erasures?", "erasures", limit)
            equal(sorted((one["id"], one["state"]) for one in erasures), sorted((id, "open") for id in ids[:3]))
            equal(sorted(job["id"] for job in listed(client, "/v1/jobs?state=open&", "jobs", limit)), sorted(ids[:3]))
            equal([job["id"] for job in listed(client, "/v1/jobs?", "jobs", limit)], ids[::-1])
        equal([client.get(f"/v1/jobs/{id}").json["confirmed_everywhere"] for id in ids], [False, False, False, True])
        lines = lethectl(daemon, "lethectl erasure list")[1].splitlines()[1:]
        check(len(lines) == 3 and all(" open " in line and "consumer search" in line for line in lines), lines)


def test_many_erasures_at_once_find_their_own_jobs():
    """Their jobs lie far apart in the log."""
    with Daemon("--cluster-slot-count", "1") as daemon:
        bodies = [request(from_uid=f"u{number}", own_prefix=f"c/u{number}/") for number in range(120)]
        with concurrent.futures.ThreadPoolExecutor(len(bodies)) as pool:
            found = list(pool.map(lambda body: erase(Client(daemon, record=False), body), bodies))
        client = Client(daemon)
        equal({one["state"] for one in found}, {"closed"})
        equal(sorted(job["id"] for job in listed(client, "/v1/jobs?", "jobs")), sorted(one["id"] for one in found))
        for one in found[::10]:
            proof = client.get(f"/v1/erasures/{one['own_channels_job_id']}/certificate", expect=200).json
            equal(proof["user"]["job"]["job_id"], one["id"])
