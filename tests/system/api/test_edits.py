# SPDX-License-Identifier: Apache-2.0
"""PUT and DELETE of one message, and what readers learn of edits."""
import base64

from tests.lib import check, equal, spans

from .lib import Client, lethectl, path_of, seqs
from .test_access import Guarded, make_token
from .test_feed import told
from .test_history import Tail
from .test_retention import until
from .test_sync import item, sync


def edit(client, channel, seq, version, payload="new", query="", expect=200, **more):
    body = {"payload": payload, "expected_version": version, **more}
    return client.ask("PUT", f"{path_of(channel)}/messages/{seq}{query}", body, expect=expect).json


def texts(messages):
    return [(one["message_seq"], one.get("version", 1), one["payload"]) for one in messages]


def test_edit(daemon):
    client, room = Client(daemon), (2, "edit")
    target = path_of(room) + "/messages/1"
    client.send(room, "first", from_uid="ann", client_msg_no="a")
    old, page = client.get(target, expect=200), client.get(path_of(room) + "/messages", expect=200)
    done = edit(client, room, 1, 1, "second")
    equal(
        client.get(target, expect=200).json,
        {**old.json, "payload": "second", "version": 2, "edited_at": done["edited_at"]},
    )
    client.get(page.target, {"If-None-Match": page.headers["etag"]}, expect=200)
    equal(edit(client, room, 1, 1, "second"), {**done, "duplicate": True, "purged_everywhere": None})
    equal(done["purged_everywhere"], False)
    refused = edit(client, room, 1, 1, "a rival", expect=412)
    equal((refused["code"], refused["version"]), ("version_mismatch", 2))
    client.ask("PUT", target + "?expected_version=2", b"\xff", {"Content-Type": "application/octet-stream"}, expect=200)
    edit(client, room, 1, 1, "second", expect=412)
    check(client.send(room, "first", expect=200, from_uid="ann", client_msg_no="a")["duplicate"])
    raw = client.get(target, {"Accept": "application/octet-stream"}, expect=200)
    equal((raw.body, raw.headers["lethe-message-version"]), (b"\xff", "3"))
    legacy = client.post(
        "/channel/messagesync", {"channel_id": room[1], "channel_type": 2, "login_uid": "ann"}, expect=200
    )
    equal([base64.b64decode(one["payload"]) for one in legacy.json["messages"]], [b"\xff"])

    for body in (
        {"payload": "x"},
        {"expected_version": 3},
        {"payload": "x", "expected_version": 0},
        {"payload": "x", "expected_version": 3, "from_uid": "bob"},
    ):
        client.ask("PUT", target, body, expect=400)
    equal(edit(client, room, 2, 1, expect=404)["code"], "seq_not_found")
    equal(client.delete(target + "?dry_run=1", expect=200).json["deleted_count"], 1)
    equal(client.delete(target, expect=200).json["ranges"], spans([1, 1]))
    equal(edit(client, room, 1, 3, expect=410)["code"], "seq_deleted")


def test_readers_get_edits(daemon):
    client, room = Client(daemon), (2, "edit-readers")
    client.fill(room, 3)
    position = client.page(room)["position"]
    streams = [
        Tail(daemon, target, ndjson=True)
        for target in (f"{path_of(room)}/messages:tail?position={position}", f"/v1/changes?channel_prefix={room[1]}")
    ]
    for stream, first in zip(streams, ("head", "cursor")):
        check(stream.find(lambda name, _, first=first: name == first))
    edit(client, room, 2, 1)
    for stream in streams:
        check(stream.find(lambda name, _: name == "edit"))
        stream.close()
        equal(texts(told(stream, "edit")), [(2, 2, "new")])
    client.send(room, "4")
    edit(client, room, 4, 1, "four")
    synced = sync(client, [item(room[1], position)])[1][room[1]]
    equal((texts(synced["edited"]), texts(synced["messages"])), ([(2, 2, "new")], [(4, 2, "four")]))
    equal(sync(client, [item(room[1], synced["position"])]), (False, {}))


def test_certificate_of_an_edit(daemon):
    client, room = Client(daemon), (2, "edit-certificate")
    client.fill(room, 2)
    edit(client, room, 2, 1, query="?erase=1", expect=400)
    delete_id = edit(client, room, 2, 1, erase=True, reason="typo")["delete_id"]
    equal(client.get(f"/v1/deletes/{delete_id}?wait_for=purged&wait=40s", expect=200).json["replaced_version"], 1)
    found = client.get(f"/v1/deletes/{delete_id}/certificate", expect=200).json["delete"]
    equal((found["seqs"], found["replaced_version"], found["deleted_count"], found["reason"]), ("2-2", 1, 0, "typo"))
    equal(seqs(client.page(room)), [1, 2])


def test_erase_in_a_repeated_edit(daemon):
    client, room = Client(daemon), (2, "edit-erased-later")
    client.fill(room, 2)
    first = edit(client, room, 1, 1, erase=True)
    again = edit(client, room, 1, 1, erase=True)
    equal((again["duplicate"], again["delete_id"]), (True, first["delete_id"]))

    # The first edit has asked for no purge, so a success would be false.
    edit(client, room, 2, 1)
    edit(client, room, 2, 1, erase=True, expect=412)


def test_retention_counts_the_new_size(daemon):
    client, room = Client(daemon), (2, "edit-bytes")
    client.fill(room, 9)
    edit(client, room, 6, 1, "x" * 10)
    edit(client, room, 8, 1, "")
    equal(client.get(path_of(room), expect=200).json["bytes"], 17)
    client.ask("PUT", path_of(room) + "/retention", {"max_bytes": 13}, expect=200)
    until(lambda: seqs(client.page(room)), [5, 6, 7, 8, 9])


def test_edit_needs_write_and_delete(_daemon):
    guarded = Guarded()
    guarded.tokens["both"] = make_token("both", "write@2/room-,delete@2/room-", guarded.file)
    with guarded as it:
        messages, body = "/v1/channels/2/room-1/messages", {"payload": "new", "expected_version": 1}
        it.ask("app", "POST", messages, {"payload": "old"}, expect=201)
        for who, status in (("app", 403), ("part", 403), ("both", 200)):
            it.ask(who, "PUT", messages + "/1", body, expect=status)


def test_lethectl_edit(daemon):
    client, room = Client(daemon), (2, "edit-ctl")
    client.fill(room, 1)
    code, out, *err = lethectl(
        daemon,
        "lethectl edit 2/edit-ctl 1 new && lethectl get 2/edit-ctl"
        " && lethectl delete-log list --include-automatic 2/edit-ctl",
    )
    check(code == 0 and "new (edited)" in out, out, err)
