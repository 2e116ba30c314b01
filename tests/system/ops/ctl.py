# SPDX-License-Identifier: Apache-2.0
"""Tests lethectl with three nodes; run.py runs these tests."""
import contextlib
import csv
import io
import json
import os
import re
import subprocess

from tests.lib import LETHECTL, ROOT, Node, check, free_port, retry, run


def ctl(cluster, *words, seconds=60, nodes=None):
    """(exit code, standard output, standard error)"""
    servers = ",".join(cluster.node(n).address for n in nodes) if nodes else cluster.servers()
    return run([LETHECTL, *words], seconds, True, LETHE_SERVER=servers)


def good(cluster, *words, **more):
    code, out, err = ctl(cluster, *words, **more)
    check(code == 0, f"{' '.join(words)}: {code} {out} {err}")
    return out


def transfer(cluster, slot, node):
    """Returns the output. A transfer is given up if the node is slow to take over."""
    return retry(lambda: good(cluster, "leader", "transfer", str(slot), "--to", str(node)), 60, f"node {node} leads")


def test_replicas(cluster):
    """each of 64 slots has a leader and two followers, which catch up"""

    def level():
        replicas = json.loads(good(cluster, "replica", "list", "-o", "json"))["replicas"]
        check(len(replicas) == 192, f"{len(replicas)} replicas")
        check(sum(r["role"] == "leader" for r in replicas) == 64, "leaders")
        return good(cluster, "replica", "list", "--lagging") == "no replica is lagging\n"

    retry(level, 60, "all replicas are up to date")
    # With one server given, the other nodes are found.
    out = good(cluster, "replica", "list", "--slot", "7", nodes=[2])
    check(len(out.splitlines()) == 4, out)
    code, _, err = ctl(cluster, "replica", "list", "--slot", "64")
    check(code == 1 and "there is no slot 64" in err, f"{code} {err}")


def test_deletes(cluster):
    for number in range(30):
        good(cluster, "send", f"2/ctl-{number % 3}", f"text {number}")
    for start in range(1, 9):
        good(cluster, "delete", "2/ctl-0", str(start), "--yes", "--operator", "alice", "--reason", 'a "quoted", reason')
    good(cluster, "delete", "2/ctl-1", "1-4", "--yes", "--operator", "bob")
    listed = json.loads(good(cluster, "delete-log", "list", "-o", "json"))
    check(len(listed["deletes"]) == 9 and not listed["more"], str(listed))
    lines = good(cluster, "delete-log", "list", "--operator", "alice", "-o", "ndjson").splitlines()
    check([json.loads(line)["start_seq"] for line in lines] == list(range(1, 9)), str(lines))
    table = list(csv.DictReader(io.StringIO(good(cluster, "delete-log", "list", "2/ctl-0", "-o", "csv"))))
    check(len(table) == 8 and table[0]["reason"] == 'a "quoted", reason', str(table))
    one = listed["deletes"][0]["delete_id"]
    out = good(cluster, "delete-log", "show", one, "--wait=20s")
    check("applied on all replicas" in out and out.count("applied  ") == 3, out)
    times = [record["deleted_at"] for record in listed["deletes"]]
    check(times == sorted(times) and listed["deletes"][-1]["operator"] == "bob", str(listed))
    check(good(cluster, "delete-log", "list", "--operator", "nobody", "-o", "ndjson") == "", "filter")
    rows = good(cluster, "get", "2/ctl-0", "7-10").splitlines()
    check([row.split()[0] for row in rows[1:4]] == ["7-8", "9", "10"] and "(deleted)" in rows[1], str(rows))
    one = json.loads(good(cluster, "get", "2/ctl-0", "9", "-o", "json"))
    check([message["message_seq"] for message in one["messages"]] == [9], str(one))
    code, _, err = ctl(cluster, "get", "2/ctl-0", "8")
    check(code == 1 and "seq_deleted" in err, f"{code} {err}")


def test_log(cluster):
    good(cluster, "send", "2/ctl-log", "text")
    good(cluster, "delete", "2/ctl-log", "1", "--yes")
    slot = json.loads(good(cluster, "delete-log", "list", "2/ctl-log", "-o", "json"))["deletes"][0]["slot"]
    code, _, err = ctl(cluster, "raft-log", "compact", "--slot", str(slot))
    check(code == 6 and "--yes" in err, f"{code} {err}")
    items = json.loads(good(cluster, "raft-log", "compact", "--slot", str(slot), "--yes", "-o", "json"))["items"]
    check(len(items) == 3 and all(i["first_index_after"] > 1 for i in items), str(items))
    out = good(cluster, "delete-log", "collect", "--slot", str(slot))
    check(str(slot) in out, out)
    code, _, err = ctl(cluster, "raft-log", "compact", "--slot", "99", "--yes")
    check(code == 1 and "400" in err, f"{code} {err}")


def test_full_sync(cluster):
    def is_taken():  # the follower may have become the leader
        follower = cluster.node_after(cluster.leader(3))
        code, out, err = ctl(cluster, "full-sync", "3", str(follower.id), "--yes")
        check(code == 0 or "this node leads the slot" in err, f"{code} {out} {err}")
        return code == 0

    retry(is_taken, 60, "a follower is asked for a full copy")

    def level():
        rows = json.loads(good(cluster, "replica", "list", "--slot", "3", "-o", "json"))["replicas"]
        return all(r["state"] == "replicate" and r["lag_count"] == 0 for r in rows) and len(rows) == 3

    retry(level, 60, "all replicas are up to date after the full copy")


def test_check(cluster):
    """all replicas are equal; every node shows the job"""
    out = good(cluster, "check")
    check("64 slots: 64 equal on all replicas, 0 diverged, 0 not compared" in out, out)
    job = good(cluster, "check", "--slot", "3", "--no-wait", nodes=[2]).strip()
    for node in (1, 2, 3):
        out = good(cluster, "job", "wait", job, nodes=[node])
        check(job in out and "done" in out, out)
    jobs = json.loads(good(cluster, "job", "list", "-o", "json", nodes=[3]))["jobs"]
    check(job in [one["id"] for one in jobs], str(jobs))
    code, _, err = ctl(cluster, "job", "show", "1-2-3")
    check(code == 1 and "404" in err, f"{code} {err}")


def test_jobs_of_other_nodes(cluster):
    """any node starts jobs on other nodes, and shows them"""

    def job_at(node, job):
        return json.loads(good(cluster, "job", "show", job, "-o", "json", nodes=[node]))

    job = cluster.node(1).ask("POST", "/v1/admin/compactions", {"family": "dedup", "node": 3}, expect=202).json["id"]
    check(job.startswith("3-"), job)
    retry(lambda: job_at(2, job)["state"] == "done", 60, "the compaction at node 3 ends")
    shown = job_at(2, job)
    check((shown["node"], [item["family"] for item in shown["items"]]) == (3, ["dedup"]), str(shown))


def test_commands_in_documents(cluster):
    """the pages for operators and the README of the containers name only commands and flags that exist"""
    seen = 0
    guides = (
        "install",
        "tokens",
        "monitor",
        "back-up",
        "restore",
        "lose-a-volume",
        "wrong-delete",
        "one-to-three",
        "grow",
        "upgrade",
    )
    for path in (*(f"docs/guides/{name}.md" for name in guides), "docs/reference/alerts.md", "conf/compose/README.md"):
        with open(os.path.join(ROOT, path), encoding="utf-8") as file:
            text = file.read()
        for words in re.findall(r"(?<!=)\blethectl ([a-z][^`;&#\n]*)", text):
            usage = good(cluster, "help", *re.match(r"[a-z-]+( [a-z-]+)?", words)[0].split())
            check(usage.startswith("usage: "), f"{path}: lethectl {words[:60]}: no such command")
            for flag in re.findall(r" (--[a-z-]+)", words[:60]):
                check(flag in usage, f"{path}: lethectl {words[:60]}: no {flag}")
            seen += 1
    check(seen > 20, f"only {seen} commands were found")


def test_leader(cluster):
    for node in (1, 2, 3):
        out = transfer(cluster, 5, node)
        check(out == f"slot 5: node {node} leads\n", out)


def test_status(cluster):
    shown = good(cluster, "health", "--wait=30s", "-o", "json")
    check(json.loads(shown) == {"healthy": True}, shown)
    servers = json.loads(good(cluster, "health", "--ready", "-o", "json"))["servers"]
    check([one["ok"] for one in servers] == [True] * 3, str(servers))

    def is_healthy():  # a node that pauses counts as down for a moment
        out = good(cluster, "status", nodes=[3])
        check(out.startswith("Serving. All 3 nodes are healthy.\n") and "3 of 3 up in every slot" in out, out)
        shown = json.loads(good(cluster, "status", "-o", "json"))
        check(shown["healthy"] and [n["id"] for n in shown["nodes"]] == [1, 2, 3], str(shown))
        return good(cluster, "status", "--watch=200ms", "--count", "2")

    out = retry(is_healthy, 60, "the status is healthy")
    check(out.count("cluster   lethe") == 2 and "\x1b" not in out, out)


def watchable_environment(cluster):
    """The environment for a lethectl that is passed to asked_by. Without core files, only root can read its /proc."""
    return dict(os.environ, LETHE_SERVER=cluster.servers(), LETHE_CORE_FILES="1")


def asked_by(cluster, process):
    """The nodes to which the process has HTTP connections."""
    folder = f"/proc/{process.pid}/fd"
    mine = {os.readlink(os.path.join(folder, name)) for name in os.listdir(folder)}
    with open("/proc/net/tcp", encoding="ascii") as file:
        rows = [line.split() for line in file.readlines()[1:]]
    ports = {int(row[2].split(":")[1], 16) for row in rows if row[3] == "01" and f"socket:[{row[9]}]" in mine}
    return [node.id for node in cluster.nodes if node.port in ports]


def test_tail(cluster):
    """shows new messages once and in order, and deletes, also when the node of its stream is killed"""
    environment = watchable_environment(cluster)
    path = os.path.join(cluster.directory, "tail.out")
    good(cluster, "send", "2/tail", "0")
    with open(path, "w", encoding="utf-8") as file:
        process = subprocess.Popen(
            [LETHECTL, "tail", "2/tail", "-f", "-o", "ndjson"], env=environment, stdout=file, stdin=subprocess.DEVNULL
        )

    def seen():
        with open(path, encoding="utf-8") as file:
            lines = [json.loads(line) for line in file.read().splitlines()]
        return [line["payload"] for line in lines if "payload" in line]

    def deleted():
        with open(path, encoding="utf-8") as file:
            lines = [json.loads(line) for line in file.read().splitlines()]
        return [[one["start_seq"], one["end_seq"]] for line in lines for one in line.get("ranges", [])]

    try:
        retry(lambda: seen() == ["0"], 60, "the first message is shown")
        for number in range(1, 6):
            good(cluster, "send", "2/tail", str(number))
        retry(lambda: len(seen()) == 6, 60, "five more messages are shown")
        asked = asked_by(cluster, process)
        check(len(asked) == 1, f"it reads from {asked}")
        others = [node for node in (1, 2, 3) if node != asked[0]]
        cluster.node(asked[0]).kill()
        for number in range(6, 11):
            retry(
                lambda n=number: ctl(cluster, "send", "2/tail", str(n), "--client-msg-no", f"t{n}")[0] == 0,
                60,
                "a send succeeds with a node down",
            )
        retry(lambda: len(seen()) == 11, 60, "all messages are shown")
        check(seen() == [str(n) for n in range(11)], str(seen()))
        good(cluster, "delete", "2/tail", "3-4", "--yes", "--reason", "while one is down")
        retry(lambda: deleted() == [[3, 4]], 60, "the delete is shown")
        retry(lambda: set(asked_by(cluster, process)) & set(others), 60, "another node is read")
        code, out, err = ctl(cluster, "status", nodes=[others[0]])
        check(
            code == 1 and f"Node {asked[0]} is down" in out and f"node {asked[0]}: no answer" in out,
            f"{code} {out} {err}",
        )
        code, _, err = ctl(cluster, "health", "--wait=1s")
        check(code == 7 and "timed out, not healthy" in err and " is down" in err, f"{code} {err}")
    finally:
        process.terminate()
        process.wait()
    cluster.node(asked[0]).start().wait_ready()
    good(cluster, "health", "--wait=30s")


def test_user(cluster):
    """the export of a user's messages survives the death of the node that sends it; the delete waits for that node"""
    count = 1600
    path = os.path.join(cluster.directory, "user.in")
    with open(path, "w", encoding="utf-8") as file:
        for number in range(count):
            print(
                json.dumps(
                    {
                        "channel_type": 2,
                        "channel_id": f"user-{number % 40}",
                        "payload": f"{number:10000}",
                        "from_uid": "ann/1",
                    }
                ),
                file=file,
            )
    good(cluster, "import", path)
    good(cluster, "send", "2/user-1", "stays", "--from-uid", "bob")
    check(
        json.loads(good(cluster, "messages", "count", "--from-uid", "ann/1", "-o", "json"))["message_count"] == count,
        "messages",
    )
    environment = watchable_environment(cluster)
    with subprocess.Popen(
        [LETHECTL, "messages", "export", "--from-uid", "ann/1", "--quiet"],
        env=environment,
        text=True,
        stdout=subprocess.PIPE,
        stdin=subprocess.DEVNULL,
    ) as process:
        lines = [process.stdout.readline()]  # the rest is larger than all buffers between the programs
        asked = asked_by(cluster, process)
        check(len(asked) == 1, f"it reads from {asked}")
        cluster.node(asked[0]).kill()
        lines += process.stdout.readlines()
    check(process.returncode == 0, f"export: {process.returncode}")
    check(sorted(int(json.loads(line)["payload"]) for line in lines) == list(range(count)), f"{len(lines)} lines")

    retry(lambda: good(cluster, "messages", "count", "--from-uid", "ann/1"), 60, "all slots have a leader")
    erase = ("erase", "ann/1", "--yes", "--reason", "gdpr", "--file", os.path.join(cluster.directory, "ann.json"))
    code, out, err = ctl(cluster, *erase, "--wait=1s")
    check(code == 7 and "repeat this command" in err, f"{code} {out} {err}")
    job = re.search(r"OPEN: .* continue the erasure (delete-\w+)", err)[1]
    retry(lambda: ctl(cluster, "messages", "export", "--from-uid", "ann/1")[:2] == (0, ""), 60, "no messages are left")
    retry(
        lambda: f"waits for node {asked[0]} (it is down)" in ctl(cluster, "job", "wait", job, "--wait=1s")[2],
        60,
        "the job waits for the node",
    )
    cluster.node(asked[0]).start().wait_ready()
    out = retry(lambda: good(cluster, *erase), 60, "the erasure continues")
    check(out.endswith(f"\nVALID: {count:,} messages were erased from all nodes.\n"), out)
    check("Whose:       ann/1\n" in out and job in out, out)
    out = good(cluster, "messages", "delete", "--from-uid", "ann/1", "--yes", "--block")
    check(out.startswith("deleted 0 messages of ann/1 on all nodes\n"), out)
    code, _, err = ctl(cluster, "send", "2/user-1", "x", "--from-uid", "ann/1")
    check(code == 1 and "user_blocked" in err, f"{code} {err}")
    good(cluster, "user", "unblock", "ann/1")
    good(cluster, "send", "2/user-1", "x", "--from-uid", "ann/1")
    check("stays" in good(cluster, "get", "2/user-1"), "the message of another user")


def is_even(cluster):
    leaders = [slot["leader"] for slot in cluster.node(1).ask("GET", "/v1/slots", expect=200).json["slots"]]
    counts = [leaders.count(node.id) for node in cluster.nodes]
    return 0 not in leaders and max(counts) - min(counts) <= 1


def test_leader_balance(cluster):
    for slot in range(12):
        transfer(cluster, slot, 1)
    plan = json.loads(good(cluster, "leader", "balance", "--dry-run", "-o", "json"))
    check(plan["dry_run"], str(plan))
    retry(lambda: ctl(cluster, "leader", "balance")[0] == 0 and is_even(cluster), 60, "even")


def certificate(cluster):
    """The certificate of a new delete"""
    last_seq = str(json.loads(good(cluster, "send", "2/ctl-erased", "secret", "-o", "json"))["message_seq"])
    edited = good(cluster, "edit", "2/ctl-erased", last_seq, "another secret", "--erase")
    deleted = good(cluster, "delete", "2/ctl-erased", "--all", "--erase", "--yes")
    check(", purge pending, " in edited and ", purge pending, " in deleted, edited + deleted)
    gone = deleted.split()[-1]
    good(cluster, "delete-log", "show", gone, "--purged", "--wait=60s")
    return good(cluster, "certificate", "get", gone)


def test_erase_drill(cluster):
    dirs = [node.data_dir for node in cluster.nodes]
    out = good(cluster, "erase-drill", "--data-dir", ",".join(dirs), "--wait=60s", seconds=120)
    check(out.count(": 85 of 86 values found") == 3 and out.count(": 0 of 86 values found") == 3, out)
    check(out.count(": hashes of 0 of 83 payloads found") == 3, out)
    code, _, err = ctl(cluster, "erase-drill", "--data-dir", os.path.join(dirs[0], "db", "nothing"))
    check(code == 8 and "not found before the delete" in err, f"{code} {err}")
    found = json.loads(good(cluster, "erase-drill", "--data-dir", dirs[0], "--wait=60s", "-o", "json", seconds=120))
    check(
        (found["before"][0]["values"], found["after"][0]["values"], found["after"][0]["hashes"]) == (85, 0, 0),
        str(found),
    )


def test_certificate(cluster):
    path, keys = os.path.join(cluster.directory, "certificate"), os.path.join(cluster.directory, "keys")
    for name, text in {path: certificate(cluster), keys: good(cluster, "key", "list")}.items():
        with open(name, "w", encoding="utf-8") as file:
            file.write(text)
    check(len(json.loads(good(cluster, "key", "list", "-o", "json"))["keys"]) == 3, "keys")
    shown = json.loads(good(cluster, "certificate", "verify", path, "--keys", keys, "-o", "json"))
    check(shown["verdict"] == "valid" and shown["keys_checked"], str(shown))
    check(shown["certificate"]["remains"]["removed_nodes"] == [], str(shown))
    code, out, _ = ctl(cluster, "certificate", "verify", path, "-o", "json")
    check(code == 8 and json.loads(out)["verdict"] == "cannot_be_checked", f"{code} {out}")


def test_node_refusals(cluster):
    """refused changes have no effect"""
    for words in (("add", "1@127.0.0.1:1"), ("remove", "9"), ("replace", "9", "4@127.0.0.1:1")):
        code, out, err = ctl(cluster, "node", *words, "--yes", "--no-wait")
        check(
            code == 1 and any(status in err for status in ("404", "409", "422", "501")), f"{words}: {code} {out} {err}"
        )
    check(len(json.loads(good(cluster, "node", "list", "-o", "json"))["nodes"]) == 3, "nodes")


def test_node_order(cluster):
    """a change of nodes is listed as one job, although every node reports it"""

    def taken(*words):  # refused while another change is stored
        code, out, err = ctl(cluster, *words)
        check(code == 0 or "try again in a moment" in err, f"{' '.join(words)}: {code} {out} {err}")
        return code == 0

    for words in (("node", "drain", "3", "--yes"), ("node", "undrain", "3", "--yes")):
        retry(lambda words=words: taken(*words), 60, f"{' '.join(words)} is accepted")
    ids = [one["id"] for one in json.loads(good(cluster, "job", "list", "-o", "json"))["jobs"]]
    check(len(ids) == len(set(ids)) and any(one.startswith("members-") for one in ids), str(ids))


def new_node(cluster, stack, node_id):
    """Starts an empty node that waits to be added, until the stack ends. Returns it and its entry as a member."""
    own = cluster.node(1).settings["cluster"]
    address = f"127.0.0.1:{free_port()}"
    member = f"{node_id}@{address}"
    node = Node(
        os.path.join(cluster.directory, f"new-{node_id}"),
        node_id,
        {"cluster": dict(own, listen=address, members=[*own["members"], member])},
        defaults={},
    )
    stack.callback(node.start().kill)
    retry(lambda: ctl(cluster, "node", "add", member, "--dry-run")[0] == 0, 60, f"{member} listens")
    return node, member


def test_new_nodes(cluster):
    """a node is added, replaced after its loss, and removed"""

    def nodes():
        return [one["id"] for one in json.loads(good(cluster, "node", "list", "-o", "json"))["nodes"]]

    def become(*wanted):  # the other nodes learn of the change a moment after the job is done
        retry(lambda: nodes() == list(wanted), 60, f"the nodes are {wanted}")

    def changed(*words):
        out = good(cluster, "node", *words, "--yes", seconds=120)
        check(re.fullmatch(r"done: [1-9]\d* slots moved in .*\n", out) is not None, out)

    with contextlib.ExitStack() as stack:
        fourth, member = new_node(cluster, stack, 4)
        plan = good(cluster, "node", "add", member, "--dry-run")
        check("48 slots to move" in plan and nodes() == [1, 2, 3], plan)
        changed("add", member)
        become(1, 2, 3, 4)
        fourth.kill()
        changed("replace", "4", new_node(cluster, stack, 5)[1])
        become(1, 2, 3, 5)
        changed("remove", "5")
        become(1, 2, 3)
        check(json.loads(certificate(cluster))["remains"]["removed_nodes"] == [4, 5], "removed nodes")
        out = good(cluster, "check")
        check("64 slots: 64 equal on all replicas, 0 diverged, 0 not compared" in out, out)
        jobs = json.loads(good(cluster, "job", "list", "-o", "json"))["jobs"]
        kinds = [one["kind"] for one in jobs if one["id"].startswith("members-")]
        check(kinds[:3] == ["remove_node", "replace_node", "add_node"], str(kinds))
