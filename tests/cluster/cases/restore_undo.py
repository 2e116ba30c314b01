# SPDX-License-Identifier: Apache-2.0
"""A job deletes and forgets the wrong channels, and a user is erased after that. A restore takes back the job, keeps
the other deletes, and says that the erasure must be repeated. It gets no certificate, and a new one finds the messages
that are back.
"""
import os
import pathlib

from tests.lib.checks import equal
from tests.lib.context import expect
from tests.lib.request import wait_job
from tests.lib.rescue import back_up, back_up_since, lethed, restore, served, whole_channel

TITLE = "a restore undoes one job, and names the erasure that came after it"
CI_SECONDS = 3
SECONDS = 3
SLOTS = 4
ROOMS = [f"team-{number}" for number in range(8)]


def delete(node, **body):
    job = served(node, "POST", "/v1/messages:delete", body)["id"]
    equal(wait_job(node, "/v1/jobs/" + job)["state"], "done")
    return job


def texts(node, room):
    return [payload for _, payload in whole_channel(node, (2, room))[0].values()]


def damage_is_a_loss(context, sources, mistake):
    """The older backup lacks its second half. The newer one has all that exists, but not what the undo needs."""
    cut, whole = pathlib.Path(context.directory, "cut"), pathlib.Path(sources[0]).read_bytes()
    cut.write_bytes(whole[: len(whole) // 2])
    words = ["restore", "--from", cut, *sources[1:], "--undo", mistake, "--data-dir", cut.with_name("partly"), "--yes"]
    lethed(*words, code=1, text="Lost: the messages for the undo")
    lethed(*words, "--accept-missing-slots", code=0, text="The restore is incomplete")


def run(context):
    node = context.single(slot_count=SLOTS)[1].start().wait_ready()
    for room in [*ROOMS, "other"]:
        for user in ("ann", "bob", "carl"):
            served(
                node,
                "POST",
                f"/v1/channels/2/{room}/messages",
                {"payload": user, "from_uid": user, "client_msg_no": "1"},
            )
    sources = [back_up(context, [node])]
    earlier = delete(node, from_uid="carl", erase=True)
    mistake = delete(node, channel_prefix="team-", forget_channels=True)
    erasure = delete(node, from_uid="ann", erase=True, reason="ticket 7")
    served(node, "POST", "/v1/channels/2/other/messages", {"payload": "later", "client_msg_no": "2"})
    sources.append(back_up_since(context, [node], sources[0]))
    damage_is_a_loss(context, [sources[0], back_up(context, [node], "newer")], mistake)
    node.stop()

    into = os.path.join(context.directory, "refused")
    for given, undo, text in ((sources, "0-999999", "does not know"), (sources[:1], mistake, "does not know")):
        lethed("restore", "--from", *given, "--undo", undo, "--data-dir", into, "--yes", code=1, text=text)
    expect(not os.path.exists(into), "a refused undo has left a directory")
    _, text = lethed("restore", "--from", *sources, "--undo", mistake, "--data-dir", into, "--yes", code=0)
    listed = [line.split() for line in text.partition("You must repeat them:")[2].splitlines() if line.startswith("  ")]
    expect(
        "brings back 16 of 16" in text and [[line[0], *line[2:]] for line in listed] == [[erasure, "ticket", "7"]], text
    )
    expect("left no record" in text, f"no warning of deletes that found the messages gone: {text}")

    node = restore(context, "restored", sources, SLOTS, "--undo", mistake).start().wait_ready()
    equal([texts(node, room) for room in ROOMS], [["ann", "bob"]] * len(ROOMS))
    equal(texts(node, "other"), ["bob", "later"])
    served(node, "GET", "/v1/jobs/" + mistake, status=404)
    equal(served(node, "GET", "/v1/jobs/" + erasure)["state"], "cancelled")
    expect(
        "was cancelled" in served(node, "GET", f"/v1/jobs/{erasure}/certificate", status=409)["detail"], "the refusal"
    )
    equal(served(node, "GET", "/v1/jobs/" + earlier)["state"], "done")
    delete(node, from_uid="ann", erase=True)
    equal([texts(node, room) for room in ROOMS], [["bob"]] * len(ROOMS))
    node.stop()
