# SPDX-License-Identifier: Apache-2.0
"""A script clears rooms, and a job forgets the channels of the wrong tenant. Users go on: they write, delete, and are
erased. A restore takes back both mistakes, keeps all that the other requests have asked for, and lists it.
"""
import json
import os
import pathlib

from tests.lib import LETHECTL
from tests.lib import run as run_program
from tests.lib.checks import equal
from tests.lib.context import expect
from tests.lib.request import wait_job
from tests.lib.rescue import back_up, back_up_since, lethed, restore, served, whole_channel

TITLE = "a restore undoes the deletes and jobs that it is given, and nothing else"
CI_SECONDS = 4
SECONDS = 4
SLOTS = 4
USERS = ["ann", "bob", "carl"]
CLEARED = [f"room-{number}" for number in range(8)]
TENANT = ["acme-quiet", "acme-busy", "acme-api", "acme-tool", "acme-short", "acme-wukong"]


def run_job(node, **body):
    job = served(node, "POST", "/v1/messages:delete", body)["id"]
    equal(wait_job(node, "/v1/jobs/" + job)["state"], "done")
    return job


def ctl(node, *words):
    return run_program([LETHECTL, *words, "--server", node.address], 60)[1]


def send(node, room, user):
    served(node, "POST", f"/v1/channels/2/{room}/messages", {"payload": user, "from_uid": user, "client_msg_no": "1"})


def texts(node, room):
    return [payload for _, payload in whole_channel(node, (2, room))[0].values()]


def refused(context, sources, *flags, code=1, text):
    into = os.path.join(context.directory, "refused")
    lethed("restore", "--from", *sources, *flags, "--data-dir", into, "--yes", code=code, text=text)
    expect(not os.path.exists(into), "a refused undo has left a directory")


def listed(context, name, lines):
    path = pathlib.Path(context.directory, name)
    path.write_text(lines)
    return path


def damage_is_a_loss(context, sources, *flags):
    """The older backup lacks its second half. The newer one has all that exists, but not what the undo needs."""
    cut, whole = pathlib.Path(context.directory, "cut"), pathlib.Path(sources[0]).read_bytes()
    cut.write_bytes(whole[: len(whole) // 2])
    words = ["restore", "--from", cut, *sources[1:], *flags, "--data-dir", cut.with_name("partly"), "--yes"]
    lethed(*words, code=1, text="Lost: the messages for the undo")
    lethed(*words, "--accept-missing-slots", code=0, text="The restore is incomplete")


def ask_again(node):
    """Requests that find their messages gone. Returns the id of the one for room-0."""
    again = [served(node, "DELETE", "/v1/channels/2/room-0/messages/2")["delete_id"] for _ in range(20)]
    expect(again[0] and not any(again[1:]), f"the repetitions of a request have the records {again}")

    # Each way to delete leaves its trace, also in a forgotten channel.
    equal(served(node, "POST", "/v1/channels/2/acme-api/deletes", {"keep": 0})["delete_id"], None)
    ctl(node, "delete", "2/acme-tool", "--all", "--yes")
    served(node, "DELETE", "/v1/channels/2/acme-short/messages/2", status=422)
    wukong = {"channel_id": "acme-wukong", "channel_type": 2, "start_msg_seq": 1, "end_msg_seq": 3}
    served(node, "POST", "/messages/deleteRange", wukong)

    # A dry run asks for nothing.
    served(node, "POST", "/v1/channels/2/acme-quiet/deletes", {"keep": 0, "dry_run": True})
    ctl(node, "delete", "2/acme-quiet", "--all", "--dry-run")
    return again[0]


def run(context):
    node = context.single(slot_count=SLOTS)[1].start().wait_ready()
    for room in CLEARED + TENANT:
        for user in USERS:
            send(node, room, user)
    full = back_up(context, [node])

    # The mistakes, between two erasures.
    run_job(node, from_uid="carl", erase=True)
    for room in CLEARED:
        served(node, "POST", f"/v1/channels/2/{room}/deletes", {"keep": 0, "reason": "script"})
    erasure = run_job(node, from_uid="ann", erase=True)
    mistake = run_job(node, channel_prefix="acme-", forget_channels=True)
    send(node, "acme-busy", "dora")
    again = ask_again(node)

    script = listed(context, "script", ctl(node, "delete-log", "list", "--reason", "script", "-o", "ndjson"))
    everything = ctl(node, "delete-log", "list", "-o", "ndjson")
    undo = ["--undo-from", script, "--undo", mistake]
    sources = [full, back_up_since(context, [node], full)]
    damage_is_a_loss(context, [full, back_up(context, [node], "newer")], *undo)

    # After one more erasure, nothing shows any more whether it was for a user of the forgotten channels.
    run_job(node, from_uid="someone", erase=True)
    in_doubt = [full, back_up_since(context, [node], full, "in-doubt")]
    refused(context, in_doubt, "--undo", mistake, text="2/acme-quiet: 1 message: possibly asked for by a later job")
    node.stop()

    of_job = next(
        line["delete_id"] for line in map(json.loads, everything.splitlines()) if line["request_id"] == mistake
    )
    refused(context, sources, "--undo", "0-999999", text="no source knows the delete 0-999999")
    refused(context, sources[:1], "--undo", mistake, text="no source knows the job")
    refused(context, sources, "--undo", erasure, text="is an erasure")
    refused(context, sources, "--undo", of_job, text=f"add --undo {mistake}")
    refused(context, sources, "--undo", again, text="has deleted no message")
    refused(context, sources, "--undo-from", listed(context, "all", everything), code=2, text="this is an erasure")
    refused(context, sources, "--undo-from", listed(context, "empty", "\n"), code=2, text="has no id to undo")

    into = os.path.join(context.directory, "tried")
    _, text = lethed("restore", "--from", *sources, *undo, "--data-dir", into, "--yes", code=0)
    for line in (
        "brings back 9 of 22",
        f"2/room-0: 1 message: also asked for by the delete {again}",
        "2/room-7: 1 message: possibly asked for by a later job that has removed its names, "
        f"such as the erasure {erasure}",
        "2/acme-api: 1 message: the channel was forgotten, and its name was then deleted",
    ):
        expect(line in text, f"no '{line}' in: {text}")

    node = restore(context, "restored", sources, SLOTS, *undo).start().wait_ready()
    equal([texts(node, room) for room in CLEARED], [[]] + [["bob"]] * 7)
    equal([texts(node, room) for room in TENANT], [["bob"], ["bob", "dora"], [], [], [], []])
    served(node, "GET", "/v1/jobs/" + mistake, status=404)
    equal(served(node, "GET", "/v1/jobs/" + erasure)["state"], "done")

    # The index of users has the messages that are back.
    run_job(node, from_uid="bob", erase=True)
    equal([text for room in CLEARED + TENANT for text in texts(node, room)], ["dora"])
    node.stop()
