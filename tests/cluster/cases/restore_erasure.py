# SPDX-License-Identifier: Apache-2.0
"""After a backup, users are erased, blocked and unblocked, and retention limits change. The restored directory has no
erased payload or name before its node has started, and the node has the blocks and limits of the differential backup.
It recognizes the retries of deleted messages that the backup lacks, and still knows the channels of the other users."""
import os

from tests.lib.context import expect, wait_until
from tests.lib.members import ask
from tests.lib.request import wait_job
from tests.lib.rescue import back_up, back_up_since, restore
from tests.lib.search import find, read_files

TITLE = "a restore repeats erasures, blocks and changes of retention"
CI_SECONDS = 2
SECONDS = 2
RETRIES = 4000


def send(node, channel, user, payload="x", status=201):
    ask(
        node,
        "POST",
        f"/v1/channels/2/{channel}/messages",
        {"payload": payload, "from_uid": user, "client_msg_no": "no"},
        status,
    )


def erase(node, user, **more):
    _, job = ask(node, "POST", "/v1/messages:delete", {"from_uid": user, "erase": True, **more}, 202)
    expect(wait_job(node, "/v1/jobs/" + job["id"])["state"] == "done", f"the job for {user}")
    return job["id"]


def limit(node, channel, count):
    ask(node, "PUT", f"/v1/channels/2/{channel}/retention", {"max_messages": count}, 200)


def files_with(folder, text):
    return find(read_files(folder), {text: [text.encode()]})


def send_many(node, channel, count):
    """Returns the results of the messages, each with a client_msg_no."""
    return [
        one
        for first in range(0, count, 500)
        for one in ask(
            node,
            "POST",
            f"/v1/channels/2/{channel}/messages:batch",
            {"messages": [{"payload": "x", "client_msg_no": str(i)} for i in range(first, first + 500)]},
        )[1]["results"]
    ]


def forget(node, selector):
    _, job = ask(node, "POST", "/v1/messages:delete", {**selector, "forget_channels": True}, 202)
    expect(wait_job(node, "/v1/jobs/" + job["id"])["state"] == "done", f"the job for {selector}")
    return job["id"]


def restore_open_answer(context):
    """An answer that is open in the backup goes with its erased question, although it was closed before the erasure."""
    cluster, node = context.single(slot_count=1)
    cluster.start()
    messages, text = "/v1/channels/2/talk/messages", "half-of-an-answer"
    send(node, "talk", "ann")
    send(node, "talk", "bob")
    for question, payload in (1, text), (2, "kept"):
        ask(node, "POST", messages, {"payload": payload, "state": "open", "lease": "1h", "question_seq": question}, 201)
    full = back_up(context, [node], "open.full")
    ask(node, "POST", messages + "/3:close", {"state": "stopped"}, 200)
    erase(node, "ann")
    later = back_up_since(context, [node], full, "open.diff.later")
    node.stop()

    restored = restore(context, "open", [full, later], 1)
    expect(not files_with(restored.data_dir, text), "the answer to an erased question is restored")
    restored.start().wait_ready()
    ask(restored, "POST", messages + "/4:append", {"offset": 4, "text": "!"}, 200)
    _, done = ask(restored, "POST", "/v1/channels/2/talk/deletes", {"seqs": [1, 2]}, 200)
    expect(done["deleted_count"] == 2, done)
    restored.stop()
    for path in full, later:  # a later backup counts for all restores from its folder
        os.remove(path)


def run(context):
    restore_open_answer(context)
    _, node = context.single(slot_count=1)
    node.start().wait_ready()
    ann, bob, payload, other = (context.random.randbytes(12).hex() for _ in range(4))
    send(node, "a", ann, payload)
    send(node, "a", "carl", other)
    send(node, "b", bob)  # and deletes it, so the job for bob deletes nothing
    ask(node, "DELETE", "/v1/channels/2/b/messages?start_seq=1&end_seq=1", None, 200)
    send(node, "dora@eve", "dora")
    ask(node, "POST", "/v1/channels/2/dora@eve/deletes", {"keep": 0}, 200)
    erase(node, "pardoned", block=True)
    limit(node, "lifted", 5)
    limit(node, "z-changed", 5)
    backup = back_up(context, [node])

    send(node, "a", "lost")
    sent = {channel: send_many(node, channel, RETRIES) for channel in ("late", "forgotten")}
    parts = ask(node, "POST", "/v1/channels/2/late/deletes", {"seqs": list(range(1, 4001, 2))}, 200)[1]["delete_id"]
    ask(node, "POST", "/v1/channels/2/late/deletes", {"keep": 0}, 200)
    forget(node, {"channel_type": 2, "channel_id": "forgotten"})
    job = erase(node, ann)
    erase(node, bob)
    erase(node, "blocked", block=True)
    expect(node.get("/v1/blocks/pardoned", method="DELETE")[0] < 300, "the block did not end")
    expect(node.get("/v1/channels/2/lifted/retention", method="DELETE")[0] < 300, "the limit did not end")
    limit(node, "z-changed", 7)
    limit(node, "added", 9)
    differential = back_up_since(context, [node], backup)
    with open(differential, "rb") as file:
        text = file.read()
    expect(
        not any(name.encode() in text for name in (ann, bob, "pardoned")), "the differential backup has an erased name"
    )
    node.stop()

    node = restore(context, "restored", [backup, differential], 1)
    into = node.data_dir
    for name, text in (("ann", ann), ("bob", bob), ("the payload", payload)):
        expect(not files_with(into, text), f"{name} is in {files_with(into, text)}")
    expect(files_with(into, other), "the search does not find a message that was not deleted")
    node.start().wait_ready()
    send(node, "a", "blocked", status=403)
    send(node, "a", "pardoned")
    for channel, results in sent.items():
        for first, retry in zip(results, send_many(node, channel, 500)):
            expect(
                retry.get("is_deleted") and retry["message_id"] == first["message_id"],
                f"{first} is repeated as {retry}",
            )
    expect(ask(node, "GET", "/v1/deletes/" + parts, None, 200)[1]["deleted_count"] == 2000, "the parts of a request")
    path = "/v1/jobs/" + forget(node, {"from_uid": "dora", "erase": True}) + "/certificate"
    wait_until(lambda: node.get(path)[0] == 200, 60, "the certificate", pause=0.1)
    expect(ask(node, "GET", "/v1/channels/2/dora@eve/messages")[1]["last_seq"] == 0, "the channel is not forgotten")
    expect(ask(node, "GET", "/v1/jobs/" + job, None, 200)[1]["state"] == "done", "the job is not done")
    for path in (f"/v1/jobs/{one}/certificate" for one in (job, erase(node, "lost"))):
        wait_until(lambda: node.get(path)[0] == 200, 60, "the certificate", pause=0.1)
    for channel, count in (("z-changed", 7), ("added", 9), ("lifted", None)):
        _, limits = ask(node, "GET", f"/v1/channels/2/{channel}/retention")
        expect(limits.get("max_messages") == count, f"{channel}: {limits}")
    node.stop()
