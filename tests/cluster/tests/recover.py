# SPDX-License-Identifier: Apache-2.0
"""Two of three nodes are permanently lost. The survey shows what the third one knows, the operator names all
lost nodes, and the recovery creates a data directory for a new cluster. Writes that only this node had
acknowledged are kept, deleted messages do not return, and seqs and ids are not used again. When an old
node returns, it is refused and changes nothing."""
import json
import os
import time

from lib.client import answered
from lib.context import PATIENCE, expect, wait_until
from lib.history import now, outcome
from lib.members import ask
from lib.programs import LETHED, run as run_program
from lib.rescue import lethed, new_node, whole_channel

TITLE = "majority lost: survey, recovery, old nodes are refused"
CI_SECONDS = 6
SECONDS = 30


def survey(cluster, survivor):
    """Runs the survey of the remaining data directory, and recoveries that must be refused."""
    _, text = lethed("recover", "--survey", survivor.data_dir, code=0, text="node 1 of cluster 'test'")
    expect(text.count(" ok ") == cluster.slot_count, f"survey: {text}")
    _, text = lethed("recover", "--survey", "--json", survivor.data_dir, code=0)
    source = json.loads(text)["sources"][0]
    for slot in source["slots"]:
        expect(slot["members"] == [1, 2, 3] and slot["last_index"] >= max(slot["applied_index"], 1),
               f"survey: {slot}")
    return source


def survey_read_only(node, code, text):
    """The survey opens no file for writing, so it works on a read-only mount."""
    if os.geteuid() != 0 or run_program(["unshare", "-m", "true"], may_fail=True)[0] != 0:
        return
    script = 'mount --bind -o ro "$1" "$1" && exec "$0" recover --survey "$1"'
    got, out, err = run_program(["unshare", "-m", "sh", "-c", script, LETHED, node.data_dir], may_fail=True)
    expect(got == code and text in out + err, f"on a read-only mount: {got}: {out}{err}")


def refuse(survivor, into):
    words = ["recover", "--commit", "--data-dir", survivor.data_dir, "--into", into, "--address",
             survivor.settings["cluster"]["listen"]]
    sure = ["--yes-i-know", "--reason", "test"]
    lethed(*words, "--lost", "2", *sure, code=2, text="node 3 is a member")
    lethed(*words, "--lost", "2,3,4", *sure, code=2, text="node 4")
    lethed(*words, "--lost", "1,2,3", *sure, code=2, text="node 1 is in --lost")
    lethed(*words, "--lost", "2,3", code=1, text="standard input is not a terminal")
    lethed(*words, "--lost", "2,3", "--yes-i-know", code=2)
    expect(not os.path.exists(into), "a refused recovery created a directory")
    return words + ["--lost", "2,3"] + sure


def is_fenced(context, cluster, node):
    """Node 3 of the old cluster starts again and finds the new node at the address of node 1."""
    slots = [cluster.slot(node, slot) for slot in range(cluster.slot_count)]
    third = cluster.node(3)
    third.start().wait_ready(path="/livez")
    wait_until(lambda: "wrong_identity" in third.log_text(1), PATIENCE, "an old node is refused")
    time.sleep(context.seconds / 6)
    expect(third.get("/readyz")[0] != 200, "an old node is ready")
    for slot in range(cluster.slot_count):
        state = cluster.slot(node, slot)
        expect((state["term"], state["leader"]) == (slots[slot]["term"], 1), f"slot {slot}: {state}")
    third.kill()
    status, reply = ask(node, "POST", "/v1/channels/2/later/messages", {"payload": "x"})
    expect(status == 201, f"an old node has stopped the new cluster: {status} {reply}")


def catch_up(client, node, channels):
    """Returns a moment: the node has everything that was acknowledged before it, and a message of each channel."""
    for channel in channels:
        client.must_append(node, channel)
    moment = now()
    for channel in channels:
        answered(client.figures, node, channel)
    return moment


def run(context):
    cluster = context.cluster(3).start()
    load = context.load(cluster, {"W1": 2, "W2": 4}, rate=250)
    time.sleep(context.seconds / 2)
    survivor, channels = cluster.node(1), load.shared.channels
    known_until = catch_up(context.client(cluster), survivor, channels)
    survey_read_only(survivor, 1, "a node is using")
    for node in (cluster.node(2), cluster.node(3), survivor):
        node.kill()
    load.stop()
    source = survey(cluster, survivor)
    survey_read_only(survivor, 0, "node 1 of cluster 'test'")
    into = os.path.join(context.directory, "recovered")
    words = refuse(survivor, into)
    lethed(*words, code=0, text="of cluster 'test', with the new identity")
    with open(os.path.join(into, "recovery.json"), encoding="utf-8") as file:
        report = json.load(file)
    for old, new in zip(source["slots"], report["slots"]):
        expect(new["base_index"] > old["last_index"] + (1 << 28), f"slot {new}")
        expect(new["log_entries"] == old["last_index"] - old["applied_index"], f"{old} {new}")
    lethed(*words, code=2, text="not empty")

    node = new_node(context, "recovered-node", 1, into, survivor.settings["cluster"]["listen"],
                    "test", cluster.slot_count)
    node.start().wait_ready()
    known = 0
    for channel in channels:
        found, last = whole_channel(node, channel)
        known += len(found)
        status, reply = ask(node, "POST", f"/v1/channels/{channel[0]}/{channel[1]}/messages",
                            {"payload": "new", "from_uid": "after"})
        expect(status == 201 and reply["message_seq"] == last + 1, f"{channel}: {status} {reply}")
    judge_history(context, node, channels, known_until)
    is_fenced(context, cluster, node)
    context.note(f"{known} messages, {report['log_entries']} entries of the log's end, "
                 f"{report['channels_raised']} channels raised")
    node.stop()


def judge_history(context, node, channels, known_until):
    """Writes that were acknowledged before known_until are there, messages deleted before it are not, and seqs in
    any reply are not used again."""
    records = [r for r in context.history.records if not r["args"].get("dry_run")]
    early = [r for r in records if r["end"] < known_until and r["status"] in (200, 201)]
    for channel in channels:
        found, last = whole_channel(node, channel)
        mine = [r for r in early if tuple(r["channel"]) == channel]
        gone = {seq for r in records if tuple(r["channel"]) == channel and r["op"] == "delete"
                for start, stop in r.get("ranges") or [] for seq in range(start, stop + 1)}
        unsure = any(outcome(r["status"], r["code"]) == "unknown" for r in records
                     if tuple(r["channel"]) == channel and r["op"] == "delete")
        sent = {seq for r in mine if r["op"] == "append" for seq in r.get("seqs") or []}
        if not unsure:
            expect(not (sent - gone - set(found)), f"{channel}: lost {sorted(sent - gone - set(found))[:5]}")
        deleted = {seq for r in mine if r["op"] == "delete" and r.get("ranges")
                   for start, stop in r["ranges"] for seq in range(start, stop + 1)}
        expect(not deleted & set(found), f"{channel}: returned {sorted(deleted & set(found))[:5]}")
        top = max((seq for r in records if tuple(r["channel"]) == channel and r["op"] == "append"
                   for seq in r.get("seqs") or []), default=0)
        expect(last > top, f"{channel}: last seq {last} is not above {top}")
