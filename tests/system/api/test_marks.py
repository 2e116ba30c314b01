# SPDX-License-Identifier: Apache-2.0
"""No import brings back what an erasure has covered."""
import json
import os
import time

from tests.lib import PATIENCE, Daemon, check, equal, run, wait_job, wait_until
from tests.lib.planted import Searcher, new_secret, pieces_of

from .lib import Client, path_of
from .test_access import Guarded, make_token
from .test_import import OLD, ctl, line_of, load, text_of


def erase(daemon, **selector):
    job = Client(daemon).post("/v1/messages:delete", selector | {"erase": True}, expect=202).json["id"]
    check(Client(daemon).get(f"/v1/jobs/{job}?wait_for=purged&wait=45s", expect=200).json["purged_everywhere"], job)


def texts(daemon, name):
    return [one["payload"] for one in Client(daemon).page((2, name))["messages"]]


def files_with(daemon, *secrets):
    pieces = {piece for secret in secrets for piece in pieces_of(secret)}
    return [path for path, found in Searcher(daemon.data_dir).search().items() if pieces & found]


def test_an_import_leaves_out_an_erased_person(daemon):
    def talk(room):
        return [
            line_of(room, "of ann", from_uid="m-ann", timestamp=OLD),
            line_of(room, "of bob", from_uid="m-bob", timestamp=OLD + 1),
            line_of(room, "of ann, without a time", from_uid="m-ann"),
        ]

    equal(load(daemon, text_of(talk("m-team")))[0]["stored"], 3)
    erase(daemon, from_uid="m-ann")

    now = int(time.time() * 1000)
    lines = text_of([*talk("m-team"), *talk("m-renamed"), line_of("m-team", "new", from_uid="m-ann", timestamp=now)])
    for flags in ["--dry-run"], []:
        counts, _, said = load(daemon, lines, *flags)
        equal(counts, {"stored": 2, "duplicates": 1, "deleted": 4, "erased": 4})
        check("left out: covered by an erasure" in said and "4 messages" in said, said)
    equal(load(daemon, lines)[0], {"duplicates": 3, "deleted": 4, "erased": 4})
    equal((texts(daemon, "m-team"), texts(daemon, "m-renamed")), (["of bob", "new"], ["of bob"]))

    # Neither a missing time nor an adjusted one makes an old line new.
    equal(load(daemon, text_of([line_of("m-timeless", "old", from_uid="m-ann")]))[0], {"deleted": 1, "erased": 1})
    untimed = [line_of("m-timeless", "old", from_uid="m-ann"), line_of("m-timeless", "new", timestamp=now)]
    equal(load(daemon, text_of(untimed))[0], {"stored": 1, "deleted": 1, "erased": 1})
    unsorted = [line_of("m-unsorted", "new", timestamp=now), *talk("m-unsorted")[:2]]
    equal(
        load(daemon, text_of(unsorted), "--adjust-times")[0], {"stored": 2, "other_time": 1, "deleted": 1, "erased": 1}
    )
    equal(texts(daemon, "m-unsorted"), ["new", "of bob"])


def test_a_new_name_for_a_room_keeps_its_erasures(daemon):
    lines = text_of(line_of("m-old", f"of {one}", from_uid=one, timestamp=OLD) for one in ("m-fay", "m-bob"))
    erase(daemon, from_uid="m-fay", channel_id="m-old")
    equal(load(daemon, lines, "--channel", "2/m-new")[0], {"stored": 1, "deleted": 1, "erased": 1})
    equal(texts(daemon, "m-new"), ["of m-bob"])


def test_a_send_from_before_the_erasure_is_refused(daemon):
    client, channel = Client(daemon), (2, "m-sends")
    erase(daemon, from_uid="m-cay")
    equal(client.send(channel, from_uid="m-cay", timestamp=OLD, expect=403)["code"], "erased")
    batch = {"messages": [{"payload": "a", "timestamp": OLD, "from_uid": user} for user in ("m-bob", "m-cay")]}
    equal(client.post("/v1/channels/2/m-sends/messages:batch?atomic=1", batch, expect=403).json["index"], 1)
    results = client.post("/v1/channels/2/m-sends/messages:batch", batch, expect=200).json["results"]
    equal([one["status"] for one in results], [201, 403])

    line = {"payload": "a", "timestamp": OLD, "from_uid": "m-cay", "message_seq": 2}
    result = client.post("/v1/channels/2/m-sends/messages:batch", {"messages": [line]}, expect=200).json["results"][0]
    equal((result["is_erased"], result["message_seq"]), (True, 2))
    equal(client.send(channel, from_uid="m-cay")["message_seq"], 3)


def test_a_tenants_erasure_spares_the_others(_daemon):
    it = Guarded()
    it.tokens["acme"] = make_token("acme", "write@2/acme-,read@2/acme-,delete@2/acme-", it.file)
    it.tokens["bolt"] = make_token("bolt", "write@2/bolt-,read@2/bolt-", it.file)
    with it:
        body = {"from_uid": "ann", "channel_type": 2, "channel_prefix": "acme-", "erase": True}
        it.ask("acme", "POST", "/v1/messages:delete", json.dumps(body), expect=202)
        for room, status in ("acme-1", 403), ("other-1", 201):
            message = json.dumps({"payload": "a", "from_uid": "ann", "timestamp": OLD})
            it.ask("app", "POST", f"/v1/channels/2/{room}/messages", message, expect=status)
        line = {"payload": "a", "from_uid": "ann", "message_seq": 1, "timestamp": OLD}
        prying = json.dumps({"messages": [line | {"original_channel_type": 2, "original_channel_id": "acme-1"}]})
        reply = it.ask("bolt", "POST", "/v1/channels/2/bolt-1/messages:batch", prying, expect=200)
        equal(reply.json["results"][0]["status"], 201)
        it.ask("acme", "GET", "/v1/marks", expect=403)
        it.ask("acme", "POST", "/v1/marks", json.dumps({"marks": "AA=="}), expect=403)
        it.ask("app", "POST", "/v1/marks", json.dumps({"marks": "AA=="}), expect=403)


def test_marks_travel_with_an_export_and_have_no_name(_daemon):
    ann, text = new_secret(), new_secret()
    with Daemon() as source, Daemon("--cluster-slot-count", "3") as copy:
        for room, senders in {f"notes-{ann}": [ann], "team": [ann, "bob", ann]}.items():
            for sender in senders:
                Client(source).send((2, room), text if sender == ann else "kept", from_uid=sender)
        before = ctl(source, "export", "--all").stdout
        erase(source, from_uid=ann)
        erase(source, from_uids=[f"user-{number}" for number in range(1000)])  # a second page
        after = ctl(source, "export", "--all").stdout
        check(ann not in after, after[:500])

        equal(load(copy, after, "--dry-run")[1], [])
        equal(load(copy, after)[0]["stored"], 1)
        check("holes_and_settings" not in load(copy, after)[0], "the marks are new again")
        renamed = before.replace('"team"', '"renamed"')
        for daemon in source, copy:
            equal(load(daemon, renamed)[0], {"stored": 1, "deleted": 3, "erased": 3})
            equal(texts(daemon, "renamed"), ["kept"])
            for user in "user-0", "user-999":
                Client(daemon).send((2, "late"), from_uid=user, timestamp=OLD, expect=403)
            equal(files_with(daemon, ann, text), [])


def test_later_lines_keep_their_seqs_in_a_channel_with_her_name(daemon):
    erase(daemon, from_uid="dee")
    senders = ["dee", "dee", "dee", "bob", "bob", "dee", "dee", "dee", "bob"]
    lines = [
        line_of("dm-dee-bob", f"of {one}", from_uid=one, timestamp=OLD, message_seq=seq)
        for seq, one in enumerate(senders, 1)
    ]
    for flags in ["--dry-run"], []:
        equal(load(daemon, text_of(lines), "--batch", "2", *flags)[0], {"stored": 3, "deleted": 6, "erased": 6})
    equal([one["message_seq"] for one in Client(daemon).page((2, "dm-dee-bob"))["messages"]], [4, 5, 9])


def test_copies_have_the_messages_that_a_hold_has_kept(_daemon):
    with Daemon() as source, Daemon() as copy:
        client = Client(source)
        client.send((2, "held"), "evidence", from_uid="ann")
        ctl(source, "hold", "set", "case", "--all", "--reason", "court")
        job = client.post("/v1/messages:delete", {"from_uid": "ann", "erase": True}, expect=202).json["id"]
        equal(wait_job(client, f"/v1/jobs/{job}")["state"], "held")
        old = {"messages": [{"payload": "a", "from_uid": "ann", "timestamp": OLD}]}
        path = "/v1/channels/2/new/messages:batch?dry_run=1"
        wait_until(lambda: client.post(path, old, expect=200).json["ok_count"], PATIENCE, "the marks are void")

        export = ctl(source, "export", "--all").stdout
        load(copy, "".join(line for line in export.splitlines(True) if '"payload"' not in line))
        equal(load(copy, export)[1], [])
        load(source, ctl(source, "export", "2/held").stdout, "--channel", "2/renamed")
        equal((texts(copy, "held"), texts(source, "renamed")), (["evidence"], ["evidence"]))


def test_the_erasure_of_a_trial_bars_no_history(daemon):
    load(daemon, text_of([line_of("m-trial-1", "trial", timestamp=OLD)]))
    erase(daemon, channel_prefix="m-trial-", forget_channels=True)
    equal(load(daemon, text_of([line_of("m-trial-2", "real", timestamp=OLD)]))[0], {"stored": 1})
    equal(load(daemon, text_of([line_of("m-trial-3", "was here", timestamp=OLD, recovered=True)]))[0]["erased"], 1)


def test_an_old_export_brings_no_own_channel_back(_daemon):
    ann = new_secret().replace("~", "-")
    with Daemon() as source, Daemon() as copy:
        client, channel = Client(source), (2, f"own:{ann}:1")
        for sender in ann, "agent", "agent":
            client.send(channel, from_uid=sender)
        client.delete(path_of(channel) + "/messages/2", expect=200)
        ctl(source, "retention", "limit", f"2/{channel[1]}", "--max-messages", "9", "--yes")
        before = ctl(source, "export", "--all").stdout
        proof = os.path.join(source.directory, "proof.json")
        ctl(source, "erase", ann, "--own-prefix", f"own:{ann}:", "--file", proof, "--yes")
        load(copy, ctl(source, "export", "--all").stdout)
        for daemon in source, copy:
            equal(load(daemon, before)[0]["erased"], 2)
            equal(run(["grep", "-rlaF", ann, daemon.data_dir], may_fail=True)[1], "")


def test_marks_cover_the_lines_that_follow(daemon):
    with Daemon() as source:
        erase(source, from_uid="m-gil")
        Client(source).send((2, "m-first"))
        marks = ctl(source, "export", "--all").stdout
        check("whom you have erased" in ctl(source, "export", "--all", "--channel-prefix", "m-").stderr, "no notice")
    lines = marks + text_of([line_of("m-merged", "old", from_uid="m-gil", timestamp=OLD)])
    equal(load(daemon, lines)[0]["erased"], 1)


def test_damaged_marks_are_refused(daemon):
    client = Client(daemon)
    erase(daemon, from_uid="m-eve")
    marks = client.get("/v1/marks", expect=200).json["marks"]
    for wrong in marks[:-4], marks + "AAAA", "", "?", 7, None:
        client.post("/v1/marks", {"marks": wrong}, expect=400)
    equal(client.post("/v1/marks", {"marks": marks}, expect=200).json, {"changed": False})
