# SPDX-License-Identifier: Apache-2.0
"""Writes tests/formats/VERSION with real nodes. README.md describes the files.

make formats-sample [REPLACE=1]
"""
import contextlib
import glob
import json
import os
import shutil
import socket
import sys
import tarfile
import tempfile
import time
from urllib.parse import urlencode

from tests.lib import BUILD, PATIENCE, ROOT, check, elapse, equal, retry, run, wait_job, wait_until
from tests.lib.history import slot_of

from . import promises
from .run import read_all, samples
from .sample import BEGIN, HERE, SLOTS, Feed, answer, cluster_of, kinds, lethectl, numbers_of, read, restore, with_clock

YEARS = 100 * 365 * 86400
HOUR = 3600


class Site:
    """Runs nodes in the past, with relative paths, and without the identity of this machine."""

    def __init__(self, folder, stack):
        self.folder, self.stack, self.offset = folder, stack, BEGIN - time.time()

    def cluster(self, *names):
        cluster = self.stack.enter_context(cluster_of(self.folder, *names))
        for node, name in zip(cluster.nodes, names):
            node.settings["node"]["data_dir"] = name
            node.settings["dedup"]["window"] = "1h"
        return cluster

    def wrapper(self, node):
        return ("env", "-C", self.folder, "PRELOAD_NO_BOOT_ID=1", *with_clock(node, self.offset))

    def start(self, cluster, pause=0):
        """Stops the nodes, which writes their rows to tables, and starts them `pause` seconds later."""
        nodes = cluster.awake()
        for node in nodes:
            node.terminate()
        for node in nodes:
            equal(node.wait_end(), 0)
        self.offset += pause
        for node in cluster.nodes:
            node.write_config()
            node.start(self.wrapper(node))
        for node in cluster.nodes:
            node.wait_ready()
        cluster.settle()
        node = cluster.nodes[0]
        if pause:  # confirms the time; otherwise expired messages would only be hidden
            wait_until(lambda: "clock_jumped" in [one["kind"] for one in node.alarms()], PATIENCE, "the alarm")
            node.insist("POST", "/v1/alarms/1-clock_jumped:clear", {}, expect=200)
            cluster.settle()
        return node


class Story:
    """Makes requests, and collects the questions that show their effects. Payloads that are deleted begin with
    'gone'."""

    def __init__(self):
        self.node, self.channels, self.paths = None, [], []

    def ask(self, method, path, body=None):
        reply = self.node.ask(method, path, body)
        check(reply.status < 300, reply)
        return reply.json if reply.body else None

    def fill(self, name, *messages):
        path = f"/v1/channels/2/{name}"
        self.channels += [] if name in self.channels else [name]
        batch = [{"payload": one} if isinstance(one, str) else one for one in messages]
        reply = self.ask("POST", path + "/messages:batch?atomic=false", {"messages": batch})
        equal(reply["failed_count"], 0, reply)
        return path

    def job(self, path, body):
        job = self.ask("POST", path, body)
        equal(wait_job(self.node, "/v1/jobs/" + job["id"])["state"], "done", path)
        return job

    def count(self, path):
        return self.ask("GET", path)["message_count"]

    def store(self, tag):
        """Messages with every field."""
        self.fill(
            f"{tag}-room",
            {"payload": "text é", "from_uid": "ann", "client_msg_no": "1"},
            {"payload": "gone", "from_uid": "ann", "client_msg_no": "2"},
            "gone",
            "gone before an edit",
            {"payload": "AAH/", "payload_encoding": "base64", "ttl": f"{YEARS}s"},
            {"payload": {"a": [1]}, "payload_encoding": "json"},
            {"payload": "gone", "from_uid": f"{tag}-bob"},
        )
        seq = self.first(self.fill(f"{tag}-imported", {"payload": "oldest", "timestamp": 1600000000000}))
        self.fill(
            f"{tag}-imported",
            {"skipped_range": {"start_seq": seq + 1, "end_seq": seq + 300}},
            {"deleted_range": {"start_seq": seq + 301, "end_seq": seq + 304}, "timestamp": 1601000000000},
            {
                "payload": "old",
                "message_seq": seq + 305,
                "timestamp": 1602000000000,
                "version": 3,
                "edited_at": 1602000001000,
            },
        )
        self.fill(f"{tag}-limited", "gone", "second", "third")
        self.fill(f"{tag}-private", {"payload": "gone", "from_uid": f"{tag}-bob", "client_msg_no": "1"})
        self.ask(
            "POST",
            "/message/send",
            {
                "channel_type": 2,
                "channel_id": f"{tag}-imported",
                "from_uid": "ann",
                "payload": "d3U=",
                "header": {"red_dot": 1},
                "topic": "news",
                "setting": 8,
            },
        )

    def change(self, tag):
        """Every command that requests cause, on the messages of store()."""
        room, limited, origin = (
            f"/v1/channels/2/{tag}-room",
            f"/v1/channels/2/{tag}-limited",
            "operator=dpo&reason=asked",
        )
        self.ask("DELETE", f"{room}/messages?start_seq={self.first(room) + 1}&end_seq={self.first(room) + 2}&{origin}")
        self.ask(
            "PUT",
            f"{room}/messages/{self.first(room) + 3}",
            {"payload": "edited", "expected_version": 1, "operator": "dpo", "reason": "asked"},
        )
        limits = {"max_messages": 2, "max_bytes": 1 << 20, "max_age": "36500d", "override_rules": True}
        self.ask("PUT", limited + "/retention", limits)
        self.ask("DELETE", f"/v1/channels/2/{tag}-unused/retention")
        self.ask("PUT", f"/v1/admin/holds/{tag}", {"channel_type": 4, "channel_prefix": tag, "reason": "lawsuit"})
        self.ask(
            "PUT",
            f"/v1/retention/{tag}",
            {"channel_type": 3, "channel_prefix": tag, "max_messages": 9, "max_idle": "36500d"},
        )
        job = self.job(
            "/v1/messages:delete",
            {"from_uid": f"{tag}-bob", "block": True, "forget_channels": True, "operator": "dpo", "reason": "asked"},
        )
        self.paths += ["/v1/jobs/" + job["id"]]
        consumer, wanted = f"/v1/consumers/{tag}", {"channel_type": 2, "channel_prefix": tag}
        feed = Feed(self.node, self.ask("PUT", consumer, wanted)["cursor"], urlencode(wanted) + "&")
        self.ask("PUT", consumer, {**wanted, "cursor": feed.state["cursor"]})
        wait_until(lambda: self.count(limited) == 2, PATIENCE, "the limit applies")

    def delete_recent(self, tag):
        """A job with `since`."""
        sender = {"from_uid": f"{tag}-sam"}
        old = {"payload": "stays", "timestamp": 1600000000000}
        self.fill(f"{tag}-spam", old | sender, {"payload": "gone"} | sender)
        self.paths += ["/v1/jobs/" + self.job("/v1/messages:delete", sender | {"since": 1601000000000})["id"]]

    def stream(self, tag):
        """Open messages that end in each way."""
        path = self.fill(f"{tag}-answers", "question")
        begin = {"payload": "", "state": "open", "lease": "1h", "question_seq": self.first(path)}
        ends = {"whole": {"offset": 5}, "cut": {"state": "stopped"}, "gone": {"offset": 4, "payload": "replaced"}}
        for text, end in ends.items():
            message = f"{path}/messages/{self.ask('POST', path + '/messages', begin)['message_seq']}"
            self.ask("POST", message + ":append", {"offset": 0, "text": text})
            self.ask("POST", message + ":close", end)
        seq = self.ask("POST", path + "/messages", begin | {"payload": "gone", "lease": "1s"})["message_seq"]
        wait_until(lambda: self.node.ask("GET", f"{path}/messages/{seq}").json.get("delete_id"), PATIENCE, "its delete")

    def expire(self):
        path = self.fill("short", "stays", {"payload": "gone", "ttl": "1s"}, {"payload": "gone", "ttl": "1s"})
        # its ttl stays in the index, and is dropped later
        self.ask("DELETE", f"{path}/messages/{self.first(path) + 1}")
        last = f"{path}/messages/{self.first(path) + 2}"
        wait_until(lambda: self.node.ask("GET", last).json.get("delete_id"), PATIENCE, "the ttl ends")

    def lose_sender(self, name):
        """Deletes the only message of a user. The sweep then marks that user's row as idle."""
        path = self.fill(name, {"payload": "gone", "from_uid": "guest"})
        self.ask("DELETE", f"{path}/messages/{self.first(path)}")

    def first(self, path):
        return self.ask("GET", path + "/messages")["messages"][0]["message_seq"]

    def readers(self):
        """Questions of readers that have everything now, and return later."""
        pages = {name: self.ask("GET", f"/v1/channels/2/{name}/messages") for name in self.channels}
        items = [{"channel_type": 2, "channel_id": name, "position": page["position"]} for name, page in pages.items()]
        cursor = self.ask("GET", "/v1/channels/2/a-room/messages?start_seq=1&limit=1")["next_cursor"]
        return [
            ["POST", "/v1/channels:sync", {"channels": items}],
            ["FEED", Feed(self.node).state["cursor"], None],
            ["GET", f"/v1/channels/2/a-room/messages?cursor={cursor}", None],
        ]

    def questions(self):
        paths = [f"/v1/channels/2/{name}{more}" for name in self.channels for more in ("", "/messages", "/deletes")]
        paths += [f"/v1/channels/2/{name}/retention" for name in self.channels if name.endswith("limited")]
        paths += ["/v1/channels", "/v1/retention", "/v1/admin/holds", "/v1/consumers", "/v1/blocks", *self.paths]
        return [["GET", path, None] for path in paths] + [["FEED", "", None]]

    def certificate(self, name, out):
        text = retry(lambda: lethectl(self.node, "certificate", "get", name), PATIENCE, f"the certificate of {name}")
        with open(out, "w", encoding="utf-8") as file:
            file.write(text)


def sweep(cluster):
    """Makes the leaders look for senders without messages. Another deadline begins a new period of sweeps."""
    for node in cluster.nodes:
        erasure = node.settings.setdefault("erasure", {})
        erasure["deadline"] = "25h" if erasure.get("deadline", "24h") == "24h" else "24h"
        node.write_config()
        node.reload("configuration reloaded")
    elapse(3)  # no request shows a sweep


def record(node, questions):
    ret = [{"question": one, "answer": answer(node, one)} for one in questions]
    for one in ret:
        check(one["answer"]["status"] in (200, 404) and '"gone' not in json.dumps(one["answer"]), one)
    return ret


def retries(*tags):
    """Sends that were stored before: of a message that exists, and of a deleted one."""
    return [
        [
            "POST",
            f"/v1/channels/2/{tag}-room/messages",
            {"payload": payload, "from_uid": "ann", "client_msg_no": number},
        ]
        for tag in tags
        for number, payload in (("1", "text é"), ("2", "gone"))
    ]


def erased_imports():
    """Lines that the marks of a user, a period and own channels keep out, and the marks themselves."""
    old = {"channel_type": 2, "payload": "old", "timestamp": 1602000000000}
    old["import_position"] = {"timestamp": old["timestamp"], "count": 1}
    lines = [old | {"channel_id": "late", "from_uid": user} for user in ("eve", "sam")]
    lines += [old | {"channel_id": "own:kim:2"}]
    return [["POST", "/v1/messages:batch", {"messages": lines}], ["GET", "/v1/marks", None]]


def first_life(site, story, out, sample):
    """One node makes the full and the differential backup. Returns the cluster that will run on the restored
    directory."""
    old = site.cluster("old")
    story.node = site.start(old)
    story.store("a")
    story.change("a")

    # The row of a sender goes when her delete is purged, and has left the delete log.
    name = next(name for name in (f"left-{i}" for i in range(99)) if slot_of(name, SLOTS) == 1)
    story.lose_sender(name)
    sweep(old)
    path = story.fill(name, "gone")
    erased = story.ask("DELETE", f"{path}/messages/{story.first(path)}?erase=1")
    story.certificate(erased["delete_id"], os.path.join(site.folder, "certificate"))
    story.ask("POST", "/v1/admin/delete-log:collect", {"force_floor": True, "slot": 1})
    sweep(old)

    story.store("b")
    lethectl(story.node, "backup", "--file", os.path.join(out, "backup"))
    story.change("b")  # only the differential backup has this
    story.delete_recent("b")
    story.stream("b")
    lethectl(story.node, "backup", "--base", os.path.join(out, "backup"), "--file", os.path.join(out, "differential"))
    story.node.stop()

    cluster = site.cluster("node1", "node2")
    restore(os.path.join(out, "backup"), os.path.join(out, "differential"), "node1", site.wrapper(story.node))
    for name in ("restored", "probe"):
        shutil.copytree(os.path.join(site.folder, "node1"), os.path.join(site.folder, name))
    probe = site.cluster("probe")
    sample["restored"] = record(site.start(probe), story.questions() + retries("a", "b"))
    probe.close()
    return cluster


def erase_beside_a_delete(site, story):
    """Makes a purge that raises only the erased index. A job then purges the rest, so that nothing stays pending."""
    names = [name for name in (f"beside-{i}" for i in range(99)) if slot_of(name, SLOTS) == 0]
    deleted, erased = (story.fill(name, "gone") for name in names[:2])
    story.ask("DELETE", f"{deleted}/messages/{story.first(deleted)}")
    erasure = story.ask("DELETE", f"{erased}/messages/{story.first(erased)}?erase=1")
    story.certificate(erasure["delete_id"], os.path.join(site.folder, "certificate"))

    job = story.job("/v1/messages:delete", {"channel_prefix": "beside-", "erase": True})
    story.certificate(job["id"], os.path.join(site.folder, "certificate"))


def close_a_case(site, story, out, sample):
    """Erases a person with her own channels, whose proof has two certificates."""
    proof, own = os.path.join(site.folder, "case.json"), ["--own-prefix", "own:kim:", "--channel-prefix", "own:"]
    batch = [{"channel_type": 2, "channel_id": "own:kim:1", "payload": "gone", "from_uid": "agent"}]
    story.ask("POST", "/v1/messages:batch", {"messages": batch})
    lethectl(story.node, "erase", "kim", *own, "--file", proof, "--yes")
    shutil.copy(proof, os.path.join(out, "certificate-case.json"))
    with open(proof + ".salt", encoding="ascii") as file:
        sample["certificates"]["case"] = ["--from-uid", "kim", *own, "--salt", file.read().strip()]


def second_life(site, story, cluster, out, sample):
    """The restored node begins a cluster with a second one. In the end, one is killed and one is stopped."""
    one, two = cluster.nodes
    story.node = site.start(cluster)
    story.store("c")
    story.change("c")
    site.start(cluster, 2 * HOUR)  # each start after a pause begins a generation of dedup rows, and removes old ones
    story.store("d")
    story.change("d")
    for question in retries("d"):  # before the purge, because they cause one
        story.ask(*question)
    story.node.ask("POST", "/v1/channels/2/d-room/messages", {"payload": "gone", "expected_last_seq": 0}, expect=412)

    name = next(name for name in (f"certified-{i}" for i in range(99)) if slot_of(name, SLOTS) == 0)
    path = story.fill(name, "stays", "gone", "gone before an edit", {"payload": "gone", "from_uid": "eve"})
    story.fill(name, {"payload": "gone", "from_uid": "sam"})
    first = story.first(path)
    deleted = story.ask("DELETE", f"{path}/messages/{first + 1}?erase=1&operator=dpo&reason=asked")
    edited = story.ask(
        "PUT", f"{path}/messages/{first + 2}", {"payload": "edited", "expected_version": 1, "erase": True}
    )
    job = story.job("/v1/messages:delete", {"from_uid": "eve", "erase": True})
    period = story.job("/v1/messages:delete", {"from_uid": "sam", "since": 1601000000000, "erase": True})
    ids = {"delete": deleted["delete_id"], "edit": edited["delete_id"], "job": job["id"], "period": period["id"]}
    for kind, name in ids.items():
        story.certificate(name, os.path.join(out, f"certificate-{kind}.json"))
    sample["certificates"] = {
        "delete": [],
        "edit": [],
        "job": ["--from-uid", "eve", "--salt", job["salt"]],
        "period": ["--from-uid", "sam", "--since", "1601000000000", "--salt", period["salt"]],
    }
    with open(os.path.join(out, "keys.txt"), "w", encoding="utf-8") as file:
        file.write(lethectl(one, "key", "list"))
    close_a_case(site, story, out, sample)
    erase_beside_a_delete(site, story)
    lethectl(one, "backup", "--file", os.path.join(site.folder, "backup"))  # the nodes store its time
    story.store("e")
    readers = story.readers()

    # From here on, node 1 will have everything only in its Raft log.
    two.settings["node"]["zone"] = "west"  # changes the member table
    for node in cluster.nodes:
        node.settings["delete_log"]["retention_days"] = 1
    site.start(cluster, 23 * HOUR)
    story.ask("POST", "/v1/admin/delete-log:collect", {})  # only purged records, or a purge would write the rows
    story.change("e")
    story.store("f")
    story.change("f")
    story.delete_recent("f")
    story.stream("f")
    story.expire()
    story.lose_sender("left")
    for node in cluster.nodes:  # so that no record goes while the answers are recorded; the sweep reloads it
        node.settings["delete_log"]["retention_days"] = 36500
    sweep(cluster)
    story.job("/v1/admin/checks", {})
    lethectl(one, "backup", "start-schedule", "7", "--new-stamp")
    story.ask("POST", "/v1/marks", {"marks": story.ask("GET", "/v1/marks")["marks"]})
    lethectl(one, "export", "--all", "--file", os.path.join(out, "export.ndjson"))
    sample["cluster"] = record(one, readers + story.questions() + retries("e", "f") + erased_imports())
    cluster.settle()
    one.kill()
    equal(two.stop(), 0)
    lose_applied_rows(os.path.join(site.folder, "node1"))


def lose_applied_rows(data_dir):
    """Leaves what a power cut would, if the node had synced no rows since its start. It must then apply its Raft log
    again. The first record of the write-ahead log stays, because it has the number of that start."""
    header_bytes = 7  # of a record: checksum, le16 length, type
    (path,) = filter(os.path.getsize, glob.glob(os.path.join(data_dir, "db", "*.log")))
    with open(path, "r+b") as file:
        length = int.from_bytes(file.read(header_bytes)[4:6], "little")
        file.truncate(header_bytes + length)

    with open(os.path.join(data_dir, "promise"), "r+b") as file:
        file.seek(numbers_of("src/store/promise.c", "SYNCED_BATCH_AT")["SYNCED_BATCH_AT"])
        file.write(bytes(8))


def kinds_in(folder, names):
    """The part of kinds() that these data directories have. Commands count only if they are not applied yet."""
    known, found = kinds(), set()
    family = known["family"]
    for words in (
        line.split()
        for name in names
        for line in run([os.path.join(BUILD, "tools", "kinds"), os.path.join(folder, name)])[1].splitlines()
    ):
        if words[0] == "command":
            found.add(("command", int(words[1])))
            continue
        number, key = int(words[1]), bytes.fromhex(words[2])
        found.add(("family", number))
        if number == family["STORE_DEFAULT"]:
            found |= {("default", text) for text in known["default"] if key.startswith(text.encode())}
        elif number == family["STORE_SLOTS"]:
            found |= {("slots", key[0])} | ({("value", key[3])} if key[0] == known["slots"]["SLOTS_VALUE"] else set())
        for group in ("delete_log", "indexes", "users"):
            if number == family["STORE_" + group.upper()]:
                found.add((group, key[2]))
    return {
        group: {name: number for name, number in names.items() if (group, number) in found}
        for group, names in known.items()
    }


def pack(folder, names, path):
    """An archive keeps modes and empty folders, which git does not, and the zeros of the Raft log take no space."""

    def anonymous(member):
        member.uid, member.gid, member.uname, member.gname, member.mtime = 0, 0, "", "", BEGIN
        return member

    with tarfile.open(path, "w:xz") as archive:
        for name in names:
            archive.add(os.path.join(folder, name), name, filter=anonymous)


def refuse_traces(folder, paths):
    """No file may name this machine or its folders."""
    host = socket.gethostname()
    texts = [os.path.basename(folder), ROOT + "/"] + (
        [host] if len(host) > 5 and host not in ("localhost", "formats") else []
    )
    for path in (os.path.join(top, name) for one in paths for top, _, names in os.walk(one) for name in names):
        with open(path, "rb") as file:
            content = file.read()
        for text in texts:
            check(text.encode() not in content, f"{path} contains '{text}'")


def make(folder, out):
    sample, names = {}, ["restored", "node1", "node2"]
    with contextlib.ExitStack() as stack:
        site, story = Site(folder, stack), Story()
        second_life(site, story, first_life(site, story, out, sample), out, sample)
    # RocksDB describes the machine there
    for path in glob.glob(os.path.join(folder, "**", "db", "LOG*"), recursive=True):
        os.remove(path)
    refuse_traces(folder, [out, *(os.path.join(folder, name) for name in names)])
    pack(folder, names, os.path.join(out, "data.tar.xz"))
    sample["kinds"] = kinds_in(folder, names)
    with open(os.path.join(out, "sample.json"), "w", encoding="utf-8") as file:  # one line for each question
        file.write(json.dumps(sample).replace('{"question"', '\n{"question"').replace('"kinds"', '\n"kinds"') + "\n")
    promises.write(out)
    for name in os.listdir(out):
        os.chmod(os.path.join(out, name), 0o644)


def is_released(version):
    """A clone without tags cannot know it."""
    return run(["git", "rev-parse", "--verify", f"refs/tags/v{version}"], may_fail=True, cwd=ROOT)[0] == 0


def main():
    version = read("VERSION").strip()
    target = os.path.join(HERE, version)
    if is_released(version):
        sys.exit(f"{version} is released, so its data must not change. Raise VERSION.")
    if os.path.exists(target) and sys.argv[1:] != ["--replace"]:
        sys.exit(f"tests/formats/{version} exists. If {version} is released, raise VERSION. Otherwise add REPLACE=1.")
    with tempfile.TemporaryDirectory(prefix="lethe-formats-") as folder:
        out = os.path.join(folder, version)
        os.mkdir(out)
        make(folder, out)
        if read_all({**samples(), version: out}) != 0:
            sys.exit("the new data was not stored")
        if os.path.exists(target):
            shutil.rmtree(target)
        shutil.copytree(out, target)
    print(f"wrote tests/formats/{version}")


if __name__ == "__main__":
    main()
