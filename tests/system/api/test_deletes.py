# SPDX-License-Identifier: Apache-2.0
"""All forms of deletes, their replies and their results."""
import concurrent.futures
import itertools
import json
import os
import pathlib
import re
import subprocess
import time

from tests.lib import LETHE_BENCH, PATIENCE, Daemon, Failure, check, equal, spans, wait_job, wait_until

from .lib import Client, path_of, seconds_ago, seqs


def filled(client, name, count=20):
    channel = (2, name)
    client.fill(channel, count)
    return channel, path_of(channel)


def test_range(daemon):
    client = Client(daemon)
    channel, path = filled(client, "delete-range")
    answer = client.delete(f"{path}/messages?start_seq=5&end_seq=9&reason=why&operator=me", expect=200).json
    equal(
        {
            k: answer[k]
            for k in (
                "start_seq",
                "end_seq",
                "deleted_count",
                "already_deleted_count",
                "first_seq",
                "last_seq",
                "ranges",
                "dry_run",
            )
        },
        {
            "start_seq": 5,
            "end_seq": 9,
            "deleted_count": 5,
            "already_deleted_count": 0,
            "first_seq": 1,
            "last_seq": 20,
            "ranges": spans([5, 9]),
            "dry_run": False,
        },
    )
    equal(answer["delete_id"], f"{answer['slot']}-{answer['log_index']}")
    equal((answer["applied_nodes"], answer["pending_nodes"]), ([client.leader(channel)], []))
    # Repeated and overlapping deletes are harmless.
    again = client.delete(f"{path}/messages?start_seq=5&end_seq=9", expect=200).json
    equal((again["deleted_count"], again["already_deleted_count"]), (0, 5))
    equal((answer["purged_everywhere"], again["purged_everywhere"]), (False, None))
    wider = client.delete(f"{path}/messages?start_seq=4&end_seq=12", expect=200).json
    equal((wider["deleted_count"], wider["already_deleted_count"]), (4, 5))
    equal(seqs(client.page(channel)), [1, 2, 3] + list(range(13, 21)))


def test_forms(daemon):
    client = Client(daemon)
    for form, left in [
        ({"start_seq": 1, "end_seq": 3}, range(4, 21)),
        ({"ranges": spans([1, 2], [19, 20])}, range(3, 19)),
        ({"ranges": spans([5, 6], [1, 2], [2, 5])}, range(7, 21)),
        ({"seqs": [7, 9, 7]}, [n for n in range(1, 21) if n not in (7, 9)]),
        ({"start_seq": 1, "end_seq": 18}, [19, 20]),
        ({"keep": 2}, [19, 20]),
        ({"keep": 0}, []),
        ({"before": time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(time.time() + 3600))}, []),
        ({"before": int(time.time() * 1000) + 100000}, []),
    ]:
        channel, path = filled(client, f"delete-form-{form}")
        answer = client.post(f"{path}/deletes", form, expect=200).json
        equal(seqs(client.page(channel)), list(left), form)
        equal(answer["deleted_count"], 20 - len(left), form)
        equal(answer["last_seq"], 20, form)
        equal(client.send(channel)["message_seq"], 21, form)
    channel, path = filled(client, "delete-form-ranges")
    answer = client.post(f"{path}/deletes", {"ranges": spans([9, 9], [3, 4])}, expect=200).json
    equal((answer["start_seq"], answer["end_seq"], answer["ranges"]), (3, 9, spans([3, 4], [9, 9])))


def test_many_ranges(daemon):
    client = Client(daemon)
    channel, path = filled(client, "delete-many", 5000)
    answer = client.post(f"{path}/deletes", {"seqs": list(range(1, 5000, 2)), "reason": "many"}, expect=200).json
    equal(
        (answer["deleted_count"], answer["start_seq"], answer["end_seq"], len(answer["ranges"])), (2500, 1, 4999, 2500)
    )
    records = client.get(f"{path}/deletes", expect=200).json["deletes"]
    equal([record["delete_id"] for record in records], answer["delete_ids"])
    equal((len(records), answer["delete_id"]), (3, answer["delete_ids"][-1]))
    equal(sum((record["ranges"] for record in records), []), answer["ranges"])
    equal({record["reason"] for record in records}, {"many"})
    all_of_it = client.clear(channel).json
    equal(
        (all_of_it["deleted_count"], all_of_it["already_deleted_count"], all_of_it["ranges"]),
        (2500, 2499, spans([2, 5000])),
    )
    equal(client.page(channel)["messages"], [])


def test_a_delete_that_finds_nothing_writes_nothing(_daemon):
    """In a slot of its own, where nothing else adds to the Raft log."""
    with Daemon("--cluster-slot-count", "1") as daemon:
        client = Client(daemon)
        _, path = filled(client, "delete-repeated", 2100)
        odd = list(range(1, 2100, 2))  # two parts
        first = client.post(f"{path}/deletes", {"seqs": odd, "reason": "first"}, expect=200).json

        # These requests read the channel first, and then send no command.
        forms = [{"seqs": odd}, {"seqs": [1], "clamp": True}, {"keep": 2000}, {"before": "2020-01-01T00:00:00Z"}]
        for form in forms:
            again = client.post(f"{path}/deletes", {**form, "reason": "unlogged"}, expect=200).json
            equal((again["delete_id"], again["delete_ids"], again["deleted_count"]), (None, [], 0))
        wukong = {"channel_type": 2, "channel_id": "delete-repeated", "start_msg_seq": 1, "end_msg_seq": 1}
        client.post("/messages/deleteRange", {**wukong, "login_uid": "unlogged"}, expect=200)

        # The slot itself finds out that a short delete has nothing to do.
        again = client.delete(f"{path}/messages/1?reason=short", expect=200).json
        equal((again["delete_id"], again["already_deleted_count"]), (None, 1))

        listed = client.get(f"{path}/deletes?include_automatic=true", expect=200).json["deletes"]
        equal([one["delete_id"] for one in listed], first["delete_ids"])
        logs = b"".join(file.read_bytes() for file in pathlib.Path(daemon.data_dir, "log").glob("*.log"))
        equal([b"first" in logs, b"unlogged" in logs], [True, False])


def test_a_delete_whose_last_part_finds_nothing_has_an_id(daemon):
    client = Client(daemon)
    _, path = filled(client, "delete-in-part", 2100)
    client.delete(f"{path}/messages?start_seq=1900&end_seq=2100", expect=200)
    answer = client.post(f"{path}/deletes", {"seqs": list(range(1, 2100, 2))}, expect=200).json
    equal((answer["deleted_count"], answer["already_deleted_count"]), (950, 100))
    record = client.get(f"{path}/deletes", expect=200).json["deletes"][-1]
    equal((answer["delete_id"], answer["deleted_at"]), (record["delete_id"], record["deleted_at"]))
    equal(answer["delete_ids"], [answer["delete_id"]])


def test_an_erasure_that_finds_nothing_has_a_record(daemon):
    """It purges what was deleted before. Its dry run has those seqs, so that a client can send them."""
    client = Client(daemon)
    channel, path = filled(client, "erase-again")
    client.clear(channel)
    ranges = client.post(f"{path}/deletes", {"keep": 0, "erase": True, "dry_run": True}, expect=200).json["ranges"]
    equal(ranges, spans([1, 20]))

    for form in {"keep": 0}, {"ranges": ranges}:
        erased = client.post(f"{path}/deletes", {**form, "erase": True}, expect=200).json
        record = client.get(f"{path}/deletes", expect=200).json["deletes"][-1]
        equal((record["delete_id"], record["erase"], record["deleted_count"]), (erased["delete_id"], True, 0))
    status = client.get(f"/v1/deletes/{erased['delete_id']}?wait_for=purged&wait=25s", expect=200).json
    equal(status["purged_everywhere"], True)


def test_a_request_selects_in_one_way(daemon):
    client = Client(daemon)
    channel, path = filled(client, "delete-two-ways")
    forms = [{"start_seq": 1, "end_seq": 3}, {"ranges": spans([1, 3])}, {"seqs": [1]}, {"keep": 0}, {"before": "-0s"}]
    for one, other in itertools.combinations(forms, 2):
        equal(client.post(f"{path}/deletes", one | other, expect=400).json["code"], "bad_parameter", one | other)
    client.post(f"{path}/deletes", {"ranges": []}, expect=400)
    client.post(f"{path}/deletes", {"ranges": [], "keep": 0}, expect=400)

    # The other routes have one way each, and neither the query nor a body can add a second.
    wukong = {"channel_type": 2, "channel_id": channel[1], "start_msg_seq": 1, "end_msg_seq": 3}
    for name, value in ("keep", 0), ("before", "-0s"), ("seqs", 5):
        client.post(f"{path}/deletes?{name}={value}", forms[0], expect=400)
        client.delete(f"{path}/messages?start_seq=1&end_seq=3&{name}={value}", expect=400)
        client.delete(f"{path}/messages/1?{name}={value}", expect=400)
        client.ask("DELETE", f"{path}/messages?start_seq=1&end_seq=3", {name: value}, expect=415)
        client.post("/messages/deleteRange", {**wukong, name: value}, expect=400)
    equal(len(client.page(channel)["messages"]), 20)


def test_a_delete_without_a_read_answers_as_its_dry_run(daemon):
    """Only the dry run reads the channel first. The state machine answers the other request."""
    client = Client(daemon)
    _, path = filled(client, "delete-unread")
    client.post(f"{path}/deletes", {"seqs": [1, 2, 3, 7]}, expect=200)  # so that the next request writes no record
    for at, form, status in [
        (path, {"seqs": [7, 1, 2]}, 200),
        (path, {"seqs": [4, 21]}, 422),
        ("/v1/channels/2/delete-unread-absent", {"seqs": [1]}, 422),
    ]:
        dry, real = (client.post(f"{at}/deletes", {**form, "dry_run": one}, expect=status) for one in (True, False))
        equal(*({**one.json, "dry_run": None, "request_id": None} for one in (dry, real)), form)


def test_a_refused_erase_writes_no_name(daemon):
    """The channel may have been forgotten, and the request a late retry."""
    client = Client(daemon)
    client.post("/v1/channels/2/erased-long-ago/deletes", {"seqs": [1], "erase": True}, expect=422)
    filled(client, "written-afterwards")
    logs = b"".join(path.read_bytes() for path in pathlib.Path(daemon.data_dir, "log").glob("*.log"))
    equal([b"erased-long-ago" in logs, b"written-afterwards" in logs], [False, True])


def test_no_record_displaces_a_requested_delete(_daemon):
    with Daemon("--delete-log-max-records", "2", "--cluster-slot-count", "1") as daemon:
        client = Client(daemon)
        (_, quiet), (_, busy) = filled(client, "quiet"), filled(client, "busy")
        erased = client.delete(f"{quiet}/messages/1?erase=true", expect=200).json
        for seq in range(1, 6):
            client.delete(f"{busy}/messages/{seq}", expect=200)
            client.ask("PUT", f"{busy}/messages/{seq + 10}", {"payload": "new", "expected_version": 1}, expect=200)
        client.post("/v1/admin/delete-log:collect", {}, expect=200)
        everything, requested = (
            client.get(f"/v1/deletes?slot=0&include_automatic={which}", expect=200).json for which in ("true", "false")
        )
        check(everything["floor"] > erased["log_index"], "the limit has not moved the floor")
        equal((len(everything["deletes"]), len(requested["deletes"]), requested["floor"]), (7, 6, 0))
        client.get(f"/v1/deletes/{erased['delete_id']}/certificate?wait=10s", expect=200)


def test_nothing_to_delete(daemon):
    client = Client(daemon)
    channel, path = filled(client, "delete-nothing")
    before = client.get(path, expect=200)
    for form in [
        {"keep": 20},
        {"keep": 100},
        {"before": "2020-01-01T00:00:00Z"},
        {"start_seq": 1, "end_seq": 5, "dry_run": True},
    ]:
        answer = client.post(f"{path}/deletes", form, expect=200).json
        equal((answer["delete_id"], answer["log_index"]), (None, None), form)
        equal(answer["deleted_count"], 5 if "dry_run" in form else 0, form)
    empty = client.post(
        "/v1/channels/2/delete-empty/deletes", {"start_seq": 1, "end_seq": 5, "clamp": True}, expect=200
    ).json
    equal((empty["delete_id"], empty["deleted_count"]), (None, 0))
    empty = client.post("/v1/channels/2/delete-empty/deletes", {"keep": 0}, expect=200).json
    equal((empty["delete_id"], empty["deleted_count"]), (None, 0))
    after = client.get(path, expect=200)
    equal(after.headers["etag"], before.headers["etag"], "the channel has changed")
    equal(client.get(f"{path}/deletes", expect=200).json["deletes"], [], "deletes that deleted nothing")
    equal(len(client.page(channel)["messages"]), 20)


def test_clamp(daemon):
    client = Client(daemon)
    channel, path = filled(client, "delete-clamp", 10)
    for form in [
        {"start_seq": 5, "end_seq": 11},
        {"start_seq": 1, "end_seq": 11},
        {"ranges": spans([1, 2], [9, 12])},
        {"seqs": [3, 11]},
    ]:
        answer = client.post(f"{path}/deletes", form, expect=422).json
        equal((answer["code"]), "end_beyond_last", form)
        check(
            answer["last_seq"] > 0
            and "set 'clamp'" in answer["detail"]
            and f"above the last seq, which is {answer['last_seq']}" in answer["detail"],
            f"{form}: {answer}",
        )
        client.post(f"{path}/deletes", {**form, "clamp": True, "dry_run": True}, expect=200)
    client.delete(f"{path}/messages?start_seq=9&end_seq=11", expect=422)
    client.post("/v1/channels/2/delete-empty/deletes", {"start_seq": 1, "end_seq": 1}, expect=422)
    equal(len(client.page(channel)["messages"]), 10)
    client.delete(f"{path}/messages?start_seq=9&end_seq=99&clamp=1", expect=400)
    answer = client.post(f"{path}/deletes", {"start_seq": 9, "end_seq": 99, "clamp": True}, expect=200).json
    equal((answer["start_seq"], answer["end_seq"], answer["deleted_count"]), (9, 10, 2))


def test_dry_run_returns_the_same(daemon):
    client = Client(daemon)
    channel, path = filled(client, "delete-dry")
    client.delete(f"{path}/messages?start_seq=3&end_seq=4", expect=200)
    form = {"ranges": spans([1, 5], [8, 9])}
    dry = client.post(f"{path}/deletes", {**form, "dry_run": True}, expect=200).json
    equal(len(client.page(channel)["messages"]), 18)
    wet = client.post(f"{path}/deletes", form, expect=200).json
    for name in ("start_seq", "end_seq", "ranges", "deleted_count", "already_deleted_count", "last_seq"):
        equal(dry[name], wet[name], name)


def test_whole_channel(daemon):
    client = Client(daemon)
    channel, path = filled(client, "delete-channel")
    answer = client.clear(channel).json
    equal((answer["deleted_count"], answer["first_seq"], answer["last_seq"]), (20, 0, 20))
    state = client.get(path, expect=200).json
    equal((state["message_count"], state["deleted_count"], state["last_seq"], state["first_seq"]), (0, 20, 20, 0))
    equal(client.send(channel)["message_seq"], 21)


def test_limits(daemon):
    client = Client(daemon)
    channel, path = filled(client, "delete-limits", 1000)
    many = spans(*([n, n] for n in range(1, 515, 2)))
    client.post(f"{path}/deletes", {"ranges": spans([1, 1]) * 10001}, expect=413)
    client.post(f"{path}/deletes", {"seqs": [1] * 10001}, expect=413)
    equal(len(client.page(channel, "limit=1000&start_seq=1")["messages"]), 1000)
    equal(client.post(f"{path}/deletes", {"ranges": many}, expect=200).json["deleted_count"], 257)
    odd = list(range(601, 1000, 2))
    equal(client.post(f"{path}/deletes", {"seqs": odd}, expect=200).json["deleted_count"], 200)


def test_status(daemon):
    client = Client(daemon)
    channel, path = filled(client, "delete-status")
    answer = client.delete(f"{path}/messages?start_seq=1&end_seq=2", expect=200).json
    for query in ["?wait_for=applied", "?wait_for=applied&wait=10s", ""]:
        status = client.get(f"/v1/deletes/{answer['delete_id']}{query}", expect=200).json
        equal(status["replicas"], [{"node": client.leader(channel), "state": "applied", "blocked_by": []}])
        equal((status["applied_everywhere"], status["purged_everywhere"]), (True, False))
        equal(status["ranges"], spans([1, 2]))
    status = client.get(f"/v1/deletes/{answer['delete_id']}?wait_for=purged&wait=100ms", expect=200).json
    equal(status["purged_everywhere"], False)  # erasure.deadline is 24h
    client.get(f"/v1/deletes/{answer['delete_id']}?wait_for=never", expect=400)
    client.get(f"/v1/deletes/{answer['delete_id']}?wait=1s", expect=400)
    client.get(f"/v1/deletes/{answer['delete_id']}?wait_for=applied&wait=46s", expect=400)
    client.get(f"/v1/deletes/{answer['slot']}-999999", expect=404)
    client.get("/v1/deletes/99-1", expect=404)
    for bad in ["x", "1", "1-", "-1", "1-x", "1-2-3", "01-1"]:
        client.get(f"/v1/deletes/{bad}", expect=400)


def found_in_files(folder, texts):
    """Returns those of the texts that are in some file below the folder."""
    for _ in range(20):
        try:
            files = [os.path.join(path, name) for path, _, names in os.walk(folder) for name in names]
            return {text for file in files for text in found_in_file(file, texts)}
        except FileNotFoundError:  # the daemon removed it; its rows may be in a new file
            pass
    raise AssertionError(f"files below {folder} do not stay")


def found_in_file(name, texts):
    with open(name, "rb") as file:
        data = file.read()
    return {text for text in texts if text.encode() in data}


def test_a_compaction_is_no_erasure(_daemon):
    """The Raft log keeps the text until a purge, as the contract says."""
    with Daemon("--storage-ballast-bytes", "0") as daemon:
        client, secret = Client(daemon), os.urandom(12).hex()
        client.post("/v1/channels/2/compacted/messages", {"payload": secret}, expect=201)
        client.delete("/v1/channels/2/compacted/messages/1", expect=200)
        job = client.post("/v1/admin/compactions", {}, expect=202).headers["location"]
        equal(wait_job(client, job)["state"], "done")
        equal(found_in_files(daemon.data_dir, [secret]), {secret})

        operation = client.get("/openapi.json", expect=200).json["paths"]["/v1/admin/compactions"]["post"]
        check("no erasure" in operation["description"], operation)


def test_erase(_daemon):
    """After an immediate purge no file of the node has the messages, in each form of a delete."""
    with Daemon("--storage-ballast-bytes", "0") as daemon:
        client = Client(daemon)
        folder = daemon.data_dir
        forms = {
            "range": lambda path: client.delete(f"{path}/messages?start_seq=1&end_seq=3&erase=1", expect=200),
            "body": lambda path: client.post(
                f"{path}/deletes", {"start_seq": 1, "end_seq": 3, "erase": True}, expect=200
            ),
            "channel": lambda path: client.post(f"{path}/deletes", {"keep": 0, "erase": True}, expect=200),
        }
        for name, delete in forms.items():
            path = f"/v1/channels/2/erase-{name}"
            secrets = [os.urandom(12).hex() for _ in range(3)]
            for secret in secrets:
                client.post(f"{path}/messages", {"payload": secret}, expect=201)
            equal(found_in_files(folder, secrets), set(secrets))
            answer = delete(path).json
            equal(answer["purged_everywhere"], False, name)
            status = client.get(f"/v1/deletes/{answer['delete_id']}?wait_for=purged&wait=45s", expect=200).json
            equal((status["applied_everywhere"], status["purged_everywhere"]), (True, True), status)
            check(status["purged_at"] >= answer["deleted_at"], status)
            equal(found_in_files(folder, secrets), set(), name)


def test_beside_each_other(_daemon):
    """On a single node, rows that change while a delete is checked do not look damaged."""
    with Daemon() as daemon:
        for number in range(4):
            done = subprocess.run(
                [
                    LETHE_BENCH,
                    "delete",
                    "--delete-size",
                    "20",
                    "-c",
                    "32",
                    "--channels",
                    "4",
                    "--preload",
                    "5000",
                    "--prefix",
                    f"beside-{number}-",
                    "-t",
                    daemon.address,
                    "--json",
                    "-q",
                ],
                capture_output=True,
                text=True,
                check=False,
                timeout=60,
            )
            equal(json.loads(done.stdout)["refused"], 0, done.stderr)


def test_if_match(daemon):
    client = Client(daemon)
    channel, path = filled(client, "delete-if-match")
    tag = client.get(path, expect=200).headers["etag"]
    client.send(channel)
    client.post(f"{path}/deletes", {"keep": 0}, {"If-Match": tag}, expect=412)
    client.post(f"{path}/deletes", {"keep": 1}, {"If-Match": tag}, expect=412)
    tag = client.get(path, expect=200).headers["etag"]
    client.post(f"{path}/deletes", {"keep": 1}, {"If-Match": tag}, expect=200)
    client.post(f"{path}/deletes", {"keep": 0}, {"If-Match": tag}, expect=412)
    equal(len(client.page(channel)["messages"]), 1)


def test_repeated_by_its_ranges(daemon):
    """A delete that is repeated by the ranges of its dry run never takes newer messages."""
    client = Client(daemon)
    for number, form in enumerate(
        ({"keep": 0}, {"keep": 5}, {"before": "-0s"}, {"start_seq": 1, "end_seq": 99, "clamp": True})
    ):
        channel = (2, f"delete-again-{number}")
        path = path_of(channel)
        for _ in range(20):
            client.send(channel, timestamp=seconds_ago(60))
        ranges = client.post(f"{path}/deletes", {**form, "dry_run": True}, expect=200).json["ranges"]
        for _ in range(2):
            client.send(channel)
            client.post(f"{path}/deletes", {"ranges": ranges}, expect=200)
        equal(seqs(client.page(channel))[-2:], [21, 22], form)


def test_log(daemon):
    client = Client(daemon)
    channel, path = filled(client, "delete-log")
    ids = [
        client.post(f"{path}/deletes", {"seqs": [n, n + 2], "reason": f'r,"{n}', "operator": "=me"}, expect=200).json[
            "delete_id"
        ]
        for n in (1, 5, 9)
    ]
    log = client.get(f"{path}/deletes", expect=200).json
    equal([r["delete_id"] for r in log["deletes"]], ids)
    equal(log["deletes"][1]["ranges"], spans([5, 5], [7, 7]))
    equal((log["deletes"][1]["operator"], log["deletes"][1]["reason"]), ("=me", 'r,"5'))
    equal((log["more"], log["floor"]), (False, 0))
    slot, index = ids[0].split("-")
    later = client.get(
        f"/v1/deletes?slot={slot}&since_index={index}&channel_type=2&channel_id=delete-log", expect=200
    ).json
    equal([r["delete_id"] for r in later["deletes"]], ids[1:])
    page = client.get(f"{path}/deletes?limit=2", expect=200).json
    equal([r["delete_id"] for r in page["deletes"]], ids[:2])
    rest = client.get(f"{path}/deletes?limit=2&cursor={page['next_cursor']}", expect=200).json
    equal([r["delete_id"] for r in rest["deletes"]], ids[2:])
    client.get(f"/v1/deletes?cursor={page['next_cursor']}", expect=400)
    # A channel of another type with the same id is in the same slot. The cursor would skip some of its records.
    client.get(f"/v1/channels/3/delete-log/deletes?cursor={page['next_cursor']}", expect=400)
    client.get(f"/v1/deletes?slot={slot}&cursor={page['next_cursor']}", expect=400)
    text = client.get(f"{path}/deletes", {"Accept": "text/csv"}, expect=200).body.decode()
    rows = text.split("\r\n")
    equal((len(rows), rows[0].split(",")[0]), (5, "delete_id"))
    check('"\'=me","r,""1"' in rows[1], rows[1])
    by_reason = client.get(f"{path}/deletes?reason=r,%221", expect=200).json
    equal([r["delete_id"] for r in by_reason["deletes"]], ids[:1])
    everywhere = client.get("/v1/deletes?limit=10000", expect=200).json
    check(set(ids) <= {r["delete_id"] for r in everywhere["deletes"]})
    equal(everywhere["floor"], None)
    for bad in [
        "since_index=1",
        "slot=64",
        "slot=x",
        "channel_id=x",
        f"slot={(int(slot) + 1) % 64}&channel_type=2&channel_id=delete-log",
        "limit=0",
    ]:
        client.get(f"/v1/deletes?{bad}", expect=400)
    equal(len(client.page(channel)["messages"]), 14)


def test_metrics_of_unpurged_deletes(_daemon):
    """The metrics say what is still in the files. A restart only forgets the size, until those deletes are purged."""

    def expect(**wanted):
        def shown():
            text = Client(daemon).get("/metrics", expect=200).body.decode()
            found = re.findall(r"^lethe_erasure_pending_(\w+) (\d+)$", text, re.M)
            equal({name: int(value) for name, value in found}, wanted)
            return text

        text = wait_until(shown, 60, "the metrics of the deletes", pause=0.1, ignore=Failure)
        return int(re.search(r"^lethe_erasure_oldest_pending_timestamp_seconds (\d+)$", text, re.M)[1])

    with Daemon() as daemon:
        client = Client(daemon)
        equal(expect(deletes=0, messages=0, bytes=0), 0)
        for name in ("unpurged-a", "unpurged-b"):
            client.post(f"/v1/channels/2/{name}/messages:batch", {"messages": [{"payload": "abcdef"}] * 5}, expect=200)
        client.delete("/v1/channels/2/unpurged-a/messages?start_seq=2&end_seq=3", expect=200)
        client.delete("/v1/channels/2/unpurged-a/messages?start_seq=1&end_seq=3", expect=200)
        client.delete("/v1/channels/2/unpurged-b/messages?start_seq=5&end_seq=5", expect=200)
        oldest = expect(deletes=3, messages=4, bytes=24)
        check(abs(time.time() - oldest) < 60, oldest)
        daemon.restart()
        client = Client(daemon)
        equal(expect(deletes=3, messages=4), oldest)
        client.delete("/v1/channels/2/unpurged-a/messages?start_seq=4&end_seq=4", expect=200)
        expect(deletes=4, messages=5)
        for name in ("unpurged-a", "unpurged-b"):
            gone = client.post(f"/v1/channels/2/{name}/deletes", {"keep": 0, "erase": True}, expect=200).json[
                "delete_id"
            ]
            client.get(f"/v1/deletes/{gone}?wait_for=purged&wait=40s", expect=200)
        equal(expect(deletes=0, messages=0, bytes=0), 0)


def test_no_conditional_send_survives_a_delete_to_the_end(daemon):
    """A send that comes first is deleted, and one that comes later is refused."""
    client = Client(daemon, record=False)

    def write(path, etag):
        writer = Client(daemon, record=False)
        end = time.monotonic() + PATIENCE
        while time.monotonic() < end:
            reply = writer.post(path, {"payload": "answer"}, {"If-Match": etag})
            if reply.status != 201:
                return reply.status
            etag = reply.headers["etag"]
        return None

    forms = {"keep": 0}, {"since": "-1h"}, {"start_seq": 1, "end_seq": 10**9, "clamp": True}
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        for number, form in enumerate(forms * 10):
            channel = (2, f"to-the-end-{number}")
            path = path_of(channel) + "/messages"
            writing = pool.submit(write, path, client.post(path, {"payload": "question"}, expect=201).headers["etag"])
            wait_until(lambda: client.get(path_of(channel)).json["last_seq"] > 3, PATIENCE, "the writer has begun")
            deleted = client.post(path_of(channel) + "/deletes", form, expect=200).json
            equal((writing.result(), client.page(channel)["messages"]), (412, []), form)
            equal(deleted["ranges"], [{"start_seq": 1, "end_seq": client.page(channel)["last_seq"]}])
