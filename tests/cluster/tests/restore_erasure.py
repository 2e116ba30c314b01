# SPDX-License-Identifier: Apache-2.0
"""After a backup, users are erased, blocked and unblocked, and retention limits change. The restored directory has no
erased payload or name before its node has started, and the node has the blocks and limits of the journal. It recognizes
the retries of deleted messages that the backup lacks, and still knows the channels of the other users."""
import json
import os

from lib import faults
from lib.context import expect, wait_until
from lib.members import ask
from lib.programs import free_port
from lib.request import wait_job
from lib.rescue import back_up, lethed, new_node, write_journal

TITLE = "a restore repeats erasures, blocks and changes of retention"
CI_SECONDS = 2
SECONDS = 2
CHANNELS = 2100  # more than one query of the journal reads
RETRIES = 10500  # likewise


def send(node, channel, user, payload="x", status=201):
    ask(node, "POST", f"/v1/channels/2/{channel}/messages",
        {"payload": payload, "from_uid": user, "client_msg_no": "no"}, status)


def erase(node, user, more=""):
    _, job = ask(node, "DELETE", f"/v1/users/{user}/messages?erase=1{more}", None, 202)
    expect(wait_job(node, "/v1/jobs/" + job["id"])["state"] == "done", f"the job for {user}")
    return job["id"]


def limit(node, channel, count):
    ask(node, "PUT", f"/v1/channels/2/{channel}/retention", {"max_messages": count}, 200)


def files_with(folder, text):
    found = []
    for path in faults.files_of(folder, "*") + faults.files_of(folder, "*/*"):
        if os.path.isfile(path):
            with open(path, "rb") as file:
                found += [path] if text.encode() in file.read() else []
    return found


def send_many(node, channel, count):
    """Returns the results of the messages, each with a client_msg_no."""
    return [one for first in range(0, count, 500) for one in ask(node, "POST", f"/v1/channels/2/{channel}/messages:batch", {
        "messages": [{"payload": "x", "client_msg_no": str(i)} for i in range(first, first + 500)]})[1]["results"]]


def forget(node, selector):
    _, job = ask(node, "POST", "/v1/messages:delete", {**selector, "forget_channels": True}, 202)
    expect(wait_job(node, "/v1/jobs/" + job["id"])["state"] == "done", f"the job for {selector}")
    return job["id"]


def limits_in_pages(node):
    """A page ends with each delete, and so also in the middle of the channels."""
    lines, cursor = [], ""
    while cursor is not None:
        _, headers, body = node.get("/v1/deletes?marks=1&limit=1" + cursor, headers={"Accept": "application/x-ndjson"})
        lines += [json.loads(line) for line in body.splitlines()]
        cursor = headers.get("lethe-next-cursor") and "&cursor=" + headers["lethe-next-cursor"]
    retries = {line["retry"] for line in lines if "retry" in line}
    expect(len(retries) == 2 * RETRIES + 3, f"the pages have {len(retries)} retries")
    return [line["channel_id"] for line in lines if "max_messages" in line]


def run(context):
    _, node = context.single(slot_count=1)
    node.start().wait_ready()
    ann, bob, payload, other = (context.random.randbytes(12).hex() for _ in range(4))
    for first in range(0, CHANNELS, 700):
        ask(node, "POST", "/v1/messages:batch", {"messages": [
            {"channel_type": 2, "channel_id": f"m{i}", "payload": "x"} for i in range(first, first + 700)]})
    send(node, "a", ann, payload)
    send(node, "a", "carl", other)
    send(node, "b", bob)  # and deletes it, so the job for bob deletes nothing
    ask(node, "DELETE", "/v1/channels/2/b/messages?start_seq=1&end_seq=1", None, 200)
    send(node, "dora@eve", "dora")
    ask(node, "DELETE", "/v1/channels/2/dora@eve", None, 200)
    erase(node, "pardoned", "&block=1")
    limit(node, "lifted", 5)
    limit(node, "z-changed", 5)
    backup = back_up(node, "night")
    expect(all(files_with(backup, text) for text in (ann, bob, payload)), "the search does not find the texts")

    send(node, "a", "lost")
    back_up(node, "later")
    sent = {channel: send_many(node, channel, RETRIES) for channel in ("late", "forgotten")}
    parts = ask(node, "POST", "/v1/channels/2/late/deletes", {"seqs": list(range(1, 4001, 2))}, 200)[1]["delete_id"]
    ask(node, "DELETE", "/v1/channels/2/late", None, 200)
    forget(node, {"channel_type": 2, "channel_id": "forgotten"})
    job = erase(node, ann)
    erase(node, bob)
    erase(node, "blocked", "&block=1")
    expect(node.get("/v1/users/pardoned/block", method="DELETE")[0] < 300, "the block did not end")
    expect(node.get("/v1/channels/2/lifted/retention", method="DELETE")[0] < 300, "the limit did not end")
    limit(node, "z-changed", 7)
    limit(node, "added", 9)
    journal = os.path.join(context.directory, "journal")
    text = json.dumps(wait_until(lambda: (lines := write_journal([node], journal))[0]["backups"] and lines, 60, "a journal"))
    expect(ann not in text and bob not in text and "pardoned" not in text, f"the journal has a name: {text}")
    expect(limits_in_pages(node) == ["added", "z-changed"], f"limits in pages: {limits_in_pages(node)}")
    node.stop()

    into, address = os.path.join(context.directory, "restored"), f"127.0.0.1:{free_port()}"
    lethed("restore", "--from", backup, "--data-dir", into, "--node-id", "1", "--address", address,
           "--journal", journal, code=0)
    for name, text in (("ann", ann), ("bob", bob), ("the payload", payload)):
        expect(not files_with(into, text), f"{name} is in {files_with(into, text)}")
    expect(files_with(into, other), "the search does not find a message that was not deleted")
    node = new_node(context, "restored-node", 1, into, address, "test", 1).start().wait_ready()
    send(node, "a", "blocked", status=403)
    send(node, "a", "pardoned")
    for channel, results in sent.items():
        for first, retry in zip(results, send_many(node, channel, 500)):
            expect(retry.get("deleted") and retry["message_id"] == first["message_id"], f"{first} is repeated as {retry}")
    expect(ask(node, "GET", "/v1/deletes/" + parts, None, 200)[1]["deleted_count"] == 2000, "the parts of a request")
    path = "/v1/jobs/" + forget(node, {"from_uid": "dora", "erase": True}) + "/certificate"
    wait_until(lambda: node.get(path)[0] == 200, 60, "the certificate", pause=0.1)
    total = ask(node, "GET", path)[1]["total"]
    expect(total["channels_in_doubt"] == 5, f"added, b, late, lifted and z-changed are in doubt: {total}")
    expect(ask(node, "GET", "/v1/channels/2/dora@eve/messages")[1]["last_seq"] == 0, "the channel is not forgotten")
    expect(ask(node, "GET", "/v1/jobs/" + job, None, 200)[1]["state"] == "done", "the job is not done")
    for path in (f"/v1/jobs/{one}/certificate" for one in (job, erase(node, "lost"))):
        wait_until(lambda: node.get(path)[0] == 200, 60, "the certificate", pause=0.1)
    for channel, count in (("z-changed", 7), ("added", 9), ("lifted", None)):
        _, limits = ask(node, "GET", f"/v1/channels/2/{channel}/retention")
        expect(limits.get("max_messages") == count, f"{channel}: {limits}")
    node.stop()
