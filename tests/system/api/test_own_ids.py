# SPDX-License-Identifier: Apache-2.0
"""Reads, edits and deletes of a message by its client_msg_no."""
import random
import re
import urllib.parse

from tests.lib import Daemon, check, equal

from .lib import Client, lethectl, path_of, seconds_ago

EDIT = {"payload": "new", "expected_version": 1}


def find(client, room, expect=200, **name):
    return client.get(f"{path_of(room)}/messages:find?{urllib.parse.urlencode(name)}", expect=expect).json


def edit(client, room, expect=200, **name):
    return client.post(f"{path_of(room)}/messages:edit?{urllib.parse.urlencode(name)}", EDIT, expect=expect).json


def delete(client, room, expect=200, **name):
    return client.post(f"{path_of(room)}/deletes", name, expect=expect).json


def test_an_id_does_what_its_seq_does(daemon):
    client, room, name = Client(daemon), (2, "own-ids"), {"client_msg_no": "ü #1?&/"}
    client.send(room, "old", from_uid="ann", **name)
    client.fill(room, 3)
    by_seq = client.get(path_of(room) + "/messages/1", expect=200)
    target = f"{path_of(room)}/messages:find?{urllib.parse.urlencode(name)}"
    equal(find(client, room, **name), by_seq.json)
    client.get(target, {"If-None-Match": by_seq.headers["etag"]}, expect=304)
    equal(client.get(target, {"Accept": "application/octet-stream"}, expect=200).body, b"old")

    equal([edit(client, room, **name)["duplicate"] for _ in range(2)], [False, True])
    equal(delete(client, room, **name, dry_run=True)["deleted_count"], 1)
    equal(find(client, room, **name, from_uid="ann")["payload"], "new")
    done = delete(client, room, **name, erase=True)
    equal(done["ranges"], [{"start_seq": 1, "end_seq": 1}])

    # Only the dedup row still knows the id, and it needs the sender.
    equal(find(client, room, 410, **name, from_uid="ann")["delete_id"], done["delete_id"])
    edit(client, room, 410, **name, from_uid="ann")
    equal(delete(client, room, **name, from_uid="ann")["already_deleted_count"], 1)
    for request in find, edit, delete:
        equal(request(client, room, 404, **name)["code"], "seq_not_found")
        request(client, (2, "own-ids-none"), 404, **name, from_uid="ann")
    equal(len(client.page(room)["messages"]), 3)


def test_a_local_read_by_id(daemon):
    client, room, name = Client(daemon), (2, "own-ids-local"), {"client_msg_no": "a"}
    client.send(room, "old", **name)
    equal(find(client, room, **name, consistency="local")["payload"], "old")


def test_ids_are_found_as_in_a_model(daemon):
    client, room, draw, first_ms = Client(daemon, record=False), (2, "own-ids-model"), random.Random(145), 1600000000000
    names = draw.sample([(f"id-{number}", user) for number in range(1000) for user in ("ann", "bob", "cy")], 1000)
    sent = [
        {"payload": "x", "client_msg_no": key, "from_uid": user, "timestamp": first_ms + at * 1000}
        for at, (key, user) in enumerate(names)
    ]
    equal(client.post(path_of(room) + "/messages:batch", {"messages": sent}, expect=200).json["failed_count"], 0)
    gone = {*draw.sample(range(1, 1001), 200), *range(300, 450)}
    delete(client, room, seqs=sorted(gone))

    for _ in range(200):
        key, user = draw.choice(names)
        name = {"client_msg_no": key} | draw.choice([{}, {"from_uid": user}])
        before = draw.choice([{}, {"sent_before": first_ms + draw.randrange(1001) * 1000}])
        matches = [
            seq
            for seq, one in enumerate(sent, 1)
            if name.items() <= one.items() and one["timestamp"] < before.get("sent_before", 2**62)
        ]
        shown = [seq for seq in matches if seq not in gone]
        status = 200 if shown else 410 if "from_uid" in name and not before else 404
        equal(find(client, room, status, **name, **before).get("message_seq"), max(shown, default=None), name | before)


def test_a_search_that_gives_up_changes_nothing(daemon):
    client, room, name = Client(daemon), (2, "own-ids-far"), {"client_msg_no": "far"}
    first = client.send(room, "old", timestamp=1600000000000, **name)
    client.fill(room, 5000)
    for request in find, edit, delete:
        check("sent_before" in request(client, room, 413, **name, max_scanned=100)["detail"])
    equal(find(client, room, **name)["payload"], "old")
    equal(delete(client, room, **name, max_scanned=100, sent_before=first["timestamp"] + 1)["deleted_count"], 1)


def test_an_id_that_an_import_has_stored_again_is_found(daemon):
    client, room, name = Client(daemon), (2, "own-ids-again"), {"client_msg_no": "back", "from_uid": "ann"}
    first = client.send(room, "old", timestamp=1600000000000, **name)
    delete(client, room, **name)
    again = {"payload": "again", "message_seq": 2, "timestamp": first["timestamp"] + 1, **name}
    client.post(path_of(room) + "/messages:batch", {"messages": [again]}, expect=200)
    equal(len(client.page(room)["messages"]), 1)
    equal(find(client, room, **name)["payload"], "again")
    equal(delete(client, room, **name)["deleted_count"], 1)


def test_an_expired_message_is_not_found(daemon):
    client, room, name = Client(daemon), (2, "own-ids-expired"), {"client_msg_no": "brief"}
    client.send(room, "secret", from_uid="ann", ttl="1s", timestamp=seconds_ago(60), **name)
    find(client, room, 404, **name)
    find(client, room, 410, **name, from_uid="ann")


def test_a_bad_name_changes_nothing(daemon):
    client, room, name = Client(daemon), (2, "own-ids-bad"), {"client_msg_no": "a"}
    client.send(room, "old", from_uid="ann", **name)
    wrong = [{"client_msg_no": ""}, {"client_msg_no": "a" * 129}, {"from_uid": "ann"}, name | {"from_uid": ""}]
    wrong += [name | {"sent_before": time} for time in (0, "", "yesterday")] + [name | {"max_scanned": 0}]
    for request in find, edit, delete:
        for one in wrong:
            request(client, room, 400, **one)
    for body in name | {"keep": 0}, name | {"from_uid": None}, {"client_msg_no": 1}, {"keep": 0, "from_uid": "bob"}:
        delete(client, room, 400, **body)
    equal(find(client, room, **name)["payload"], "old")


def test_lethectl_by_id(daemon):
    client, room, name = Client(daemon), (2, "own-ids-ctl"), "2/own-ids-ctl --client-msg-no 'a &1'"
    for at, user in enumerate(["ann", "bob", "cy"]):
        client.send(room, user, from_uid=user, client_msg_no="a &1", timestamp=1600000000000 + 1000 * at)

    for command in "get {}", "edit {} new", "delete {} --yes":
        for wrong in f"{name} 1", "2/own-ids-ctl 1 --from-uid bob", "2/own-ids-ctl 1 --sent-before 2020-01-01":
            equal(lethectl(daemon, "lethectl " + command.format(wrong))[0], 2, wrong)
        for wrong in f"{name} --from-uid dan", f"{name} --from-uid ''", "2/own-ids-ctl --client-msg-no ''":
            check(lethectl(daemon, "lethectl " + command.format(wrong))[0] != 0, command, wrong)
    check(lethectl(daemon, f"lethectl edit {name} new --expected-version 2")[0] != 0)

    left = ["ann", "bob", "cy"]
    for flags in "--from-uid ann", "--sent-before 1600000002000", "":
        equal([one["payload"] for one in client.page(room)["messages"]], left)
        equal(lethectl(daemon, f"lethectl get {name} {flags} --raw")[:2], (0, left.pop(0)))
        code, out, *err = lethectl(
            daemon,
            f"lethectl edit {name} {flags} new && lethectl get {name} {flags} && lethectl delete {name} {flags} -y",
        )
        check(code == 0 and "new (edited)" in out and "deleted 1 message" in out, out, err)
    equal(client.page(room)["messages"], [])


def test_a_long_search_spares_the_block_cache(_daemon: Daemon) -> None:
    room, draw = (2, "own-ids-cache"), random.Random(145)
    with Daemon() as daemon:
        client = Client(daemon, record=False)
        for _ in range(20):
            batch = [{"payload": draw.randbytes(250).hex()} for _ in range(1000)]
            reply = client.post(path_of(room) + "/messages:batch", {"messages": batch}, expect=200)
            equal(reply.json["failed_count"], 0)
        daemon.restart()  # moves the messages into files
        client = Client(daemon, record=False)
        find(client, room, 404, client_msg_no="none")
        metrics = client.get("/metrics", expect=200).body.decode()
        [cached] = re.findall(r"(?m)^lethe_rocksdb_block_cache_bytes (\d+)", metrics)
        check(1_000_000 < int(cached) < 5_000_000, f"of 10 MB, the cache has {cached} bytes")
