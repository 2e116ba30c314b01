# SPDX-License-Identifier: Apache-2.0
"""1,000 messages are deleted in every way while node 3 is down. It returns by the log, by a delta and by a full copy.
Afterwards no file of the three nodes has bytes of these messages, and the certificates of the deletes are valid.

Each payload begins and ends with the same random bytes. Compressed blocks of a table have at least the first of them
unchanged."""
import base64
import os
import subprocess
import time

from tests.lib import LETHECTL, Failure
from tests.lib.behind import SNAP, Behind
from tests.lib.client import channel_path
from tests.lib.context import PATIENCE, expect, wait_until

TITLE = "messages deleted with 'erase' while a node is down: no file has them, and certificates prove it"
CI_SECONDS = 20
SECONDS = 20
PER_CHANNEL = 42
MARK = os.urandom(16)
LAST = PER_CHANNEL
FORMS = [
    ("DELETE", f"/messages?start_seq=1&end_seq={LAST}", None),
    ("POST", "/deletes", {"start_seq": 1, "end_seq": LAST + 1, "clamp": True}),
    ("POST", "/deletes", {"start_seq": 1, "end_seq": LAST}),
    ("POST", "/deletes", {"ranges": [{"start_seq": 1, "end_seq": 9}, {"start_seq": 10, "end_seq": LAST}]}),
    ("POST", "/deletes", {"seqs": list(range(1, LAST + 1))}),
    ("POST", "/deletes", {"start_seq": 1, "end_seq": LAST}),
    ("POST", "/deletes", {"keep": 0}),
    ("POST", "/deletes", {"before": int(time.time() + 12 * 3600) * 1000}),
]


def ask(node, method, path, body=None):
    """Sends a request until a slot has a leader. Returns the reply."""

    def done():
        reply = node.ask(method, path, body)
        expect(reply.status in (200, 201), reply)
        return reply

    return wait_until(done, PATIENCE, f"{method} {path} succeeds", pause=0.1, ignore=Failure).json


def plant(node, channel):
    payloads = [base64.b64encode(MARK + os.urandom(100) + MARK).decode() for _ in range(PER_CHANNEL)]
    ask(
        node,
        "POST",
        channel_path(channel) + "/messages:batch?atomic=1",
        {
            "messages": [
                {"payload": payload, "payload_encoding": "base64", "client_msg_no": str(number)}
                for number, payload in enumerate(payloads)
            ]
        },
    )


def delete(node, channel, number, erase, counted="deleted_count"):
    """Deletes all messages of the channel. Returns the id of the delete."""
    method, path, body = FORMS[number]
    if body is None:
        path += f"&erase={int(erase)}"
    else:
        body = dict(body, erase=erase)
    reply = ask(node, method, channel_path(channel) + path, body)
    expect(reply[counted] == PER_CHANNEL, f"{method} {path} {body}: {reply}")
    return reply["delete_id"]


def files_with_marks(node):
    found = []
    for folder, _, names in os.walk(node.directory):
        for name in names:
            path = os.path.join(folder, name)
            try:
                with open(path, "rb") as file:
                    if MARK in file.read():
                        found.append(os.path.relpath(path, node.directory))
            except FileNotFoundError:
                pass
    return found


def erase_later(node, channels):
    """A delete with 'erase' also purges the earlier deletes of its channel. Returns the ids of these erasures.

    Only they get a certificate now. The earlier deletes count as purged when all of their slot are.
    """
    return [delete(node, channel, 0, True, "already_deleted_count") for channel in channels]


def wait_purged(node, deletes):
    for gone in deletes:
        wait_until(
            lambda gone=gone: ask(node, "GET", f"/v1/deletes/{gone}?wait_for=purged&wait=4s")["purged_everywhere"],
            60,
            f"delete {gone} is purged",
        )


def lethectl(behind, *words):
    servers = ",".join(f"127.0.0.1:{node.port}" for node in behind.cluster.nodes)
    done = subprocess.run(
        [LETHECTL, *words],
        env=dict(os.environ, LETHE_SERVER=servers),
        capture_output=True,
        stdin=subprocess.DEVNULL,
        timeout=60,
        check=False,
    )
    expect(done.returncode == 0, f"lethectl {words}: {done.returncode} {done.stderr}")
    return done.stdout


def check_certificates(context, behind, deletes):
    """Gets the certificate of each delete, and checks it with the keys that the nodes report."""
    keys, file_name = (os.path.join(context.directory, name) for name in ("keys", "certificate"))
    with open(keys, "wb") as file:
        file.write(lethectl(behind, "key", "list"))
    for gone in deletes:
        with open(file_name, "wb") as file:
            file.write(lethectl(behind, "certificate", "get", gone))
        said = lethectl(behind, "certificate", "verify", file_name, "--keys", keys).decode()
        expect(said.startswith("VALID: ") and f" {gone}\n" in said, said)
        expect(f"; seq 1-{LAST}\n" in said and "of 3 nodes" in said, said)


def run(context):
    cluster = context.cluster(3, settings={"cluster": SNAP}).start()
    behind = Behind(context, cluster).fill()
    first = cluster.node(1)
    for mode in ("log", "delta", "full"):
        channels = [(1, f"{mode}-{number}") for number in range(len(FORMS))]
        for channel in channels:
            plant(first, channel)
        cluster.settle()
        for node in cluster.nodes:
            expect(files_with_marks(node), f"the search does not find the messages of node {node.id}")
        behind.leave()
        # A purge removes the log entries that node 3 needs.
        deletes = [delete(first, channel, number, mode != "log") for number, channel in enumerate(channels)]
        if mode != "log":
            behind.miss(full=mode == "full")
            reply = first.insist("GET", f"/v1/deletes/{deletes[0]}/certificate")
            expect(
                reply.json.get("code") == ("collected" if mode == "full" else "conflict"),
                f"a certificate without node 3: {reply}",
            )
        behind.third.start().wait_ready()
        behind.wait_whole()
        modes = behind.modes()
        expect(set(modes) == {mode} - {"log"}, f"it caught up by {modes}, not by {mode}")
        if mode == "log":  # the deletes have time until erasure.deadline
            reply = first.insist("GET", f"/v1/deletes/{deletes[0]}/certificate")
            expect(reply.status == 409, f"a certificate before the purge: {reply}")
            deletes = erase_later(first, channels)
        # No request reminds node 3 of the deletes that it got with a copy.
        wait_until(
            lambda: not any(files_with_marks(node) for node in cluster.nodes),
            90,
            f"{mode}: the data files have no deleted messages",
            pause=0.5,
        )
        if mode != "full":  # then the delete log has no records of them
            wait_purged(first, deletes)
            check_certificates(context, behind, deletes)
    context.note(f"{3 * len(FORMS) * PER_CHANNEL} messages deleted and purged")
