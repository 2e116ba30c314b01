# SPDX-License-Identifier: Apache-2.0
"""Node 3 is down while the others serve. Then all are killed, and node 2 is lost. A restore from the two directories
that are left keeps every acknowledged write, and uses no seq again. One from node 3 alone does not claim to know the
deletes that it has missed. When an old node returns, it is refused and changes nothing."""
import os
import time

from tests.lib.context import PATIENCE, expect, stays, wait_until
from tests.lib.history import outcome
from tests.lib.members import ask
from tests.lib.programs import LETHED
from tests.lib.programs import run as run_program
from tests.lib.rescue import lethed, restore, served, whole_channel

TITLE = "majority lost: a restore from data directories; old nodes are refused"
CI_SECONDS = 6
SECONDS = 30
SECRET = "/v1/channels/2/secret/messages"


def is_fenced(context, cluster, node):
    """Node 3 of the old cluster starts again and finds the new node at the address of node 1."""
    slots = [cluster.slot(node, slot) for slot in range(cluster.slot_count)]
    third = cluster.node(3)
    third.start().wait_ready(path="/livez")
    wait_until(lambda: "wrong_identity" in third.log_text(1), PATIENCE, "an old node is refused")
    stays(lambda: third.get("/readyz")[0] != 200, context.seconds / 6, "an old node is not ready")
    for slot in range(cluster.slot_count):
        state = cluster.slot(node, slot)
        expect((state["term"], state["leader"]) == (slots[slot]["term"], 1), f"slot {slot}: {state}")
    third.kill()
    status, reply = ask(node, "POST", "/v1/channels/2/later/messages", {"payload": "x"})
    expect(status == 201, f"an old node has stopped the new cluster: {status} {reply}")


def read_only(node, into):
    """A restore opens no file of a source for writing, so it works on a read-only mount."""
    if os.geteuid() == 0 and run_program(["unshare", "-m", "true"], may_fail=True)[0] == 0:
        script = 'mount --bind -o ro "$1" "$1" && exec "$0" restore --from "$1" --data-dir "$2" --yes'
        run_program(["unshare", "-m", "sh", "-c", script, LETHED, node.data_dir, into], 120)


def run(context):
    cluster = context.cluster(3).start()
    survivor, lost, stale = cluster.nodes
    served(survivor, "POST", SECRET, {"payload": "x", "client_msg_no": "1"})
    cluster.settle()
    stale.kill()  # so node 1 has everything that is acknowledged from now on
    deleted_at = time.time()
    served(survivor, "DELETE", SECRET + "/1")
    load = context.load(cluster, senders=2, deleters=4, rate=250, nodes=[survivor, lost])
    context.traffic(context.seconds / 2)
    into = os.path.join(context.directory, "refused")
    lethed("restore", "--from", survivor.data_dir, "--data-dir", into, "--yes", code=1, text="is using")
    for node in (lost, survivor):
        node.kill()
    load.stop()
    lethed("restore", "--from", survivor.data_dir, "--data-dir", into, code=2, text="use --yes")
    expect(not os.path.exists(into), "a refused restore created a directory")
    read_only(survivor, into)

    node = restore(context, "from-stale", [stale.data_dir], cluster.slot_count)
    expect(node.known_until <= deleted_at, "the restore claims to know a delete that its source has missed")

    node = (
        restore(
            context,
            "restored",
            [stale.data_dir, survivor.data_dir],
            cluster.slot_count,
            address=survivor.settings["cluster"]["listen"],
        )
        .start()
        .wait_ready()
    )
    served(node, "GET", SECRET + "/1", status=410)
    judge_history(context, node, load.shared.channels)
    is_fenced(context, cluster, node)
    node.stop()


def judge_history(context, node, channels):
    """Acknowledged messages are there, deleted ones are not, and no seq of a reply is used again."""
    records = [r for r in context.history.records if not r["args"].get("dry_run")]
    acknowledged = [r for r in records if r["status"] in (200, 201)]
    for channel in channels:
        found, last = whole_channel(node, channel)
        mine = [r for r in acknowledged if tuple(r["channel"]) == channel]
        gone = {
            seq
            for r in records
            if tuple(r["channel"]) == channel and r["op"] == "delete"
            for start, stop in r.get("ranges") or []
            for seq in range(start, stop + 1)
        }
        unsure = any(
            outcome(r["status"], r["code"]) == "unknown"
            for r in records
            if tuple(r["channel"]) == channel and r["op"] == "delete"
        )
        sent = {seq for r in mine if r["op"] == "append" for seq in r.get("seqs") or []}
        if not unsure:
            expect(not (sent - gone - set(found)), f"{channel}: lost {sorted(sent - gone - set(found))[:5]}")
        deleted = {
            seq
            for r in mine
            if r["op"] == "delete" and r.get("ranges")
            for start, stop in r["ranges"]
            for seq in range(start, stop + 1)
        }
        expect(not deleted & set(found), f"{channel}: returned {sorted(deleted & set(found))[:5]}")
        top = max(
            (
                seq
                for r in records
                if tuple(r["channel"]) == channel and r["op"] == "append"
                for seq in r.get("seqs") or []
            ),
            default=0,
        )
        expect(last > top, f"{channel}: last seq {last} is not above {top}")
