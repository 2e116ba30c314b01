# SPDX-License-Identifier: Apache-2.0
"""Sealed files: both clients share the format, sweep alike, and an erasure leaves no key of a file."""
import base64
import concurrent.futures
import contextlib
import json
import os
import re
import secrets
import shutil
import subprocess
import sys
import tempfile
import time
import urllib.parse

from tests.lib import (
    BUILD,
    LETHECTL,
    LETHED,
    ROOT,
    STEADY,
    Daemon,
    MissingTool,
    Runner,
    TemporaryCluster,
    ask,
    background,
    check,
    equal,
    free_port,
    retry,
    run,
    tests_in,
    wait_job,
)
from tests.lib.programs import CLIENT_PYTHON
from tests.lib.search import find, read_files

from .drivers import Handler, need, serving

HERE = os.path.dirname(__file__)
EXAMPLE = os.path.join(ROOT, "docs", "examples", "sealed_files.py")
BUNDLE = os.path.join(BUILD, "files", "lethe.mjs")
PROGRAMS = {
    "Python": [CLIENT_PYTHON, os.path.join(HERE, "files_driver.py")],
    "TypeScript": ["node", os.path.join(HERE, "files_driver.mjs"), BUNDLE],
}
ODD_CHANNEL = "255/../A b_%/\u00e9\U0001f600"
DAY = 86400
NOW = time.time()
SHORT = 3 * DAY  # a grace that ends on the fourth day after the one on which an orphan is found
DRIVERS = {}  # the running PROGRAMS
# Made from the description of the format, without a client. Later versions must open it.
SAMPLE = {
    "file": {"key": "00" * 32},
    "sealed": "4c534631000000000000000000000000a6c22c512201472245c19f082beec6fc52b9e727c4",
}


def need_python():
    if run([CLIENT_PYTHON, "-c", "import cryptography"], may_fail=True)[0]:
        raise MissingTool("no httpx or no cryptography: scripts/install-deps test test-all")


@contextlib.contextmanager
def node_and_clients():
    need_python()
    need("node", "esbuild")
    run(["esbuild", "api/clients/typescript/src/index.ts", "--bundle", "--format=esm", f"--outfile={BUNDLE}"], cwd=ROOT)
    with Daemon("--cluster-slot-count=1") as node, contextlib.ExitStack() as stack:
        for language, words in PROGRAMS.items():
            driver = subprocess.Popen(words, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
            DRIVERS[language] = stack.enter_context(driver)
            stack.callback(driver.kill)
        yield node


def call(language, *calls):
    """Returns the result of each call, or {"error": code}. Bytes are in hex."""
    print(json.dumps(calls), file=DRIVERS[language].stdin, flush=True)
    return json.loads(DRIVERS[language].stdout.readline())


class Bucket:
    """An object store. Both clients sweep it, and must have the same result and the same effect.

    objects: when each was stored. ledgers: their texts. locked: what cannot be removed or written."""

    def __init__(self, node):
        self.node, self.prefix = node, f"2/{secrets.token_hex(4)}-"
        self.objects, self.ledgers, self.locked = {}, {}, []

    def add(self, room):
        name = call("Python", ["seal", self.prefix + room, ""])[0]["file"]["object"]
        self.objects[name] = NOW - 1000 * DAY
        return name

    def send(self, room, name=None, node=None, **members):
        """Returns the object, by default a new one, and the path of the message that names it."""
        name, path = name or self.add(room), f"/v1/channels/{self.prefix}{room}/messages"
        sent = (node or self.node).ask("POST", path, {"payload": name, **members}, expect=201).json
        return name, f"{path}/{sent['message_seq']}"

    def orphan(self, room):
        name, path = self.send(room)
        self.node.ask("DELETE", path, expect=200)
        return name

    def copy(self, name, room):
        """Names an object in a new room, as an import from a backup does."""
        with tempfile.NamedTemporaryFile("w") as file:
            print(json.dumps({"payload": name, "timestamp": int(1000 * NOW)}), file=file, flush=True)
            run([LETHECTL, "import", file.name, "--channel", self.prefix + room], LETHE_SERVER=self.node.address)

    def sweep(self, day, server=None, token=None, **options):
        """day: by the clock of the sweeper, from today."""
        state = {"objects": self.objects, "ledgers": self.ledgers, "locked": self.locked}
        request = ["sweep", server or self.node.address, token, NOW + day * DAY, state, options]
        with concurrent.futures.ThreadPoolExecutor() as pool:
            outcomes = list(pool.map(lambda language: call(language, request)[0], PROGRAMS))
        for outcome in outcomes:
            ledgers = outcome["bucket"]["ledgers"]
            for name, text in ledgers.items():
                if text != self.ledgers.get(name):
                    ledgers[name] = json.dumps(json.loads(text))
        equal(*outcomes, "the two clients")

        self.objects, self.ledgers = outcomes[0]["bucket"]["objects"], outcomes[0]["bucket"]["ledgers"]
        return outcomes[0]["result"]

    def sweeps(self, days, **options):
        """Returns the results that are not empty, by day."""
        return {day: result for day in days if (result := self.sweep(day, **options))}


@contextlib.contextmanager
def proxy(node, change):
    """Yields its address. change(path, reply) returns the body of a reply, or None for a failure."""

    class Proxy(Handler):
        def do_GET(self):
            body = self.rfile.read(int(self.headers.get("Content-Length", 0))) or None
            reply = node.ask(self.command, self.path, body)
            changed = change(self.path, reply)
            self.reply(reply.status if changed else 503, changed or b"", {"Content-Type": reply.type})

        do_POST = do_GET

    with serving(Proxy) as port:
        yield f"127.0.0.1:{port}"


def test_each_client_opens_the_files_of_both(_node):
    contents = ["", "00", secrets.token_hex(300_000)]
    made = [one for language in PROGRAMS for one in call(language, *(["seal", ODD_CHANNEL, text] for text in contents))]
    equal([one["file"]["size"] for one in made], [0, 1, 300_000] * 2)
    equal(len({one["file"]["key"] for one in made}), len(made), "different keys")
    for one in made:
        name = one["file"]["object"]
        check(re.fullmatch("255/_2e_2e_2f_41_20b_5f_25_2f_c3_a9_f0_9f_98_80/sealed-[0-9a-f]{32}", name), name)

    file, sealed = made[1]["file"], made[1]["sealed"]
    flipped = [f"{sealed[:at]}{int(sealed[at], 16) ^ 1:x}{sealed[at + 1:]}" for at in range(0, len(sealed), 2)]
    cut = [sealed[:at] for at in range(0, len(sealed), 2)]
    bad = [[file, one] for one in (*flipped, *cut, sealed + "00")]
    bad += [[other, sealed] for other in (made[0]["file"], {"key": "00"}, {"key": 7}, {}, None)]
    for language in PROGRAMS:
        results = call(
            language,
            *(["open", one["file"], one["sealed"]] for one in (*made, SAMPLE)),
            *(["open", *one] for one in bad),
        )
        check(
            results[: len(made) + 1] == [*contents, *contents, b"hello".hex()], language, "has opened another content"
        )
        equal(results[len(made) + 1 :], [{"error": "bad_file"}] * len(bad), language)


def test_each_channel_has_a_name_that_fits_a_store(_node):
    ids = ["a" * 128, "a" * 129, "\u4e2d" * 29, "\u4e2d" * 85, "/" * 255]
    for maker, reader in zip(PROGRAMS, reversed(PROGRAMS)):
        names = [one["file"]["object"] for one in call(maker, *(["seal", f"255/{one}", ""] for one in ids))]
        check(all(len(name) <= 1024 and max(map(len, name.split("/"))) <= 255 for name in names), names)
        equal(call(reader, *(["channel_of", name] for name in names)), [f"255/{one}" for one in ids])
        equal(call(maker, ["seal", "2/" + "a" * 256, ""]), [{"error": "bad_channel"}])


def test_a_sweep_removes_only_objects_without_a_message(node):
    kept = ["in JSON", "in text", "in bytes", "late in the channel", "added by an edit", "named in another channel"]
    gone = ["deleted", "edited away", "never sent"]
    made = call("Python", *(["seal", ODD_CHANNEL, ""] for _ in (*kept, *gone, "young")))
    files = dict(zip((*kept, *gone, "young"), (one["file"] for one in made)))
    path = "/v1/channels/255/" + urllib.parse.quote(ODD_CHANNEL[4:], safe="") + "/messages"

    def send(payload, to=path, **members):
        return f"{to}/{node.ask('POST', to, {'payload': payload, **members}, expect=201).json['message_seq']}"

    send({"parts": [{"files": [files["in JSON"]]}], "id": 2**64})
    send(json.dumps(files["in text"]).replace("/", "\\/"))
    send(
        base64.b64encode(b"\xff\xe2" + files["in bytes"]["object"].encode() + b"00").decode(), payload_encoding="base64"
    )
    node.ask("DELETE", send(files["deleted"]), expect=200)
    node.ask(
        "PUT", send(files["edited away"]), {"payload": files["added by an edit"], "expected_version": 1}, expect=200
    )
    send(files["named in another channel"], "/v1/channels/2/other/messages")
    node.ask("POST", path + ":batch", {"messages": [{"payload": None, "payload_encoding": "json"}] * 200})
    send(files["late in the channel"])

    old, file_id = NOW - DAY, "sealed-" + "0" * 32
    strangers = [
        "logo.png",
        "2/other/" + "0" * 32,
        f"x/2/other/{file_id}",
        f"256/a/{file_id}",
        f"02/a/{file_id}",
        f"2/_61/{file_id}",
        f"2/_ff/{file_id}",
        f"2/_2e_2e/{file_id}",
        f"2/a/{file_id}\n",
        f"2/oth/er/{file_id}",
    ]
    bucket, orphans = Bucket(node), [files[what]["object"] for what in gone]
    bucket.objects = {name: old for name in (*strangers, *(file["object"] for file in files.values()))}
    bucket.objects[files["young"]["object"]] = NOW + 600
    before = dict(bucket.objects)

    equal(bucket.sweep(0, f"127.0.0.1:{free_port()}", grace=0), {"error": "no_reply"})
    equal(bucket.sweep(0, grace=0, dry_run=True), orphans)
    equal((bucket.objects, bucket.ledgers), (before, {}), "after a dry run")
    equal(bucket.sweep(0, grace=0), orphans)
    equal(set(bucket.objects), set(before) - set(orphans))


def test_an_orphan_outlasts_the_backups_and_then_goes(node):
    bucket = Bucket(node)
    bucket.send("team")
    orphans = [bucket.orphan("team"), bucket.send("ann", from_uid="ann")[0]]
    erasure = {"channel_type": 2, "channel_id": bucket.prefix[2:] + "ann", "erase": True, "forget_channels": True}
    wait_job(node, node.ask("POST", "/v1/messages:delete", erasure, expect=202).headers["Location"])

    equal(bucket.sweeps(range(30)), {})
    check(bucket.prefix[2:] not in str(bucket.ledgers), "the ledger has the name of a channel")
    equal(bucket.sweeps(range(30, 34)), {32: orphans})
    equal(json.loads(bucket.ledgers["sweep.json"])["orphans"], {})


def test_nothing_lets_an_orphan_age_early(node):
    bucket = Bucket(node)
    bucket.send("team")

    name = bucket.orphan("team")
    equal(bucket.sweeps([0, 0, 0, 0, 0, 60, 61, 62, 63], grace=SHORT), {63: [name]}, "repeated sweeps, and a pause")

    name = bucket.orphan("team")
    equal(bucket.sweeps([63, 9000] * 5 + [63, 64, 65, 66, 67], grace=SHORT), {67: [name]}, "a second, wrong clock")

    name = bucket.orphan("team")
    equal(bucket.sweeps(range(70, 74), grace=SHORT), {})
    _, path = bucket.send("restored", name)
    equal(bucket.sweep(74, grace=SHORT), [])
    node.ask("DELETE", path, expect=200)
    equal(bucket.sweeps(range(75, 80), grace=SHORT), {79: [name]}, "an orphan for the second time")

    name = bucket.orphan("team")
    equal(bucket.sweeps(range(80, 84), grace=SHORT), {})
    bucket.ledgers.clear()
    equal(bucket.sweeps(range(84, 89), grace=SHORT), {88: [name]}, "a lost ledger")


def test_days_count_while_full_backups_are_made(node):
    bucket, stopped = Bucket(node), {"error": "no_recent_backup"}
    bucket.send("team")
    backup = None

    def with_backup(path, reply):
        return json.dumps(reply.json | {"last_full_backup": backup}).encode() if path == "/v1/cluster" else reply.body

    def sweep(day, backup_day, **options):
        nonlocal backup
        backup = None if backup_day is None else {"ended_at": 1000 * (NOW + backup_day * DAY)}
        return bucket.sweep(day, server, **options)

    with proxy(node, with_backup) as server:
        name = bucket.orphan("team")
        results = {day: sweep(day, day - day % 7) for day in (*range(6, 38, 7), 37, 38)}
        equal({day: result for day, result in results.items() if result}, {38: [name]}, "weekly backups")

        early, grace = bucket.orphan("team"), 10 * DAY
        equal([sweep(70, 70, grace=grace), sweep(78, 70, grace=grace)], [[], []])
        late = bucket.orphan("team")
        for day, backup_day in ((79, 70), (150, 70), (151, None), (9000, 152), (-9000, 152)):
            equal(sweep(day, backup_day, grace=grace), stopped, f"day {day}, with a backup of day {backup_day}")

        # The first new backup displaces only one old one, so the pause does not count.
        results = [sweep(day, day, grace=grace) for day in (200, 202, 203, 210, 211)]
        equal(results, [[], [], [early], [], [late]])

        equal(sweep(300, 211), [], "without orphans, nothing waits for a backup")
        name = bucket.orphan("team")
        equal([sweep(301, 211), sweep(301, 211, grace=0)], [stopped, [name]])


def test_a_full_store_is_swept(node):
    bucket = Bucket(node)
    live, _ = bucket.send("team")
    bucket.orphan("team")
    equal(bucket.sweeps(range(4), grace=SHORT), {})

    young = bucket.orphan("team")
    bucket.locked.append("sweep.json")
    failed = {"error": "sweep_incomplete", "failed": ["sweep.json"]}
    equal(bucket.sweeps(range(4, 10), grace=SHORT), dict.fromkeys(range(4, 10), failed))
    equal(list(bucket.objects), [live, young])


def test_a_damaged_ledger_stops_a_sweep(node):
    bucket = Bucket(node)
    bucket.send("team")
    file_id = bucket.orphan("team").rpartition("/")[2]
    bucket.sweep(0)

    good = json.loads(bucket.ledgers["sweep.json"])
    damaged = [{}, [], 0, None, *({name: good[name] for name in good if name != missing} for missing in good)]
    damaged += [good | {name: value} for name in good for value in ([], 0.5, 2**53)]
    damaged += [good | {name: None} for name in good if name != "date"]
    damaged += [good | {"orphans": {file_id: value}} for value in (None, "0", False)]
    for text in ("", "{", "[" * 5000, *map(json.dumps, damaged)):
        bucket.ledgers = {"sweep.json": text}
        equal(bucket.sweep(0, grace=0), {"error": "bad_ledger"}, text)
    equal(len(bucket.objects), 2)


def test_one_named_file_is_enough_for_all_later_sweeps(node):
    """The error advises this if messages expire before a sweep sees them."""
    bucket = Bucket(node)
    first = bucket.orphan("team")
    equal(bucket.sweep(0, grace=SHORT), {"error": "wrong_cluster"})

    second, path = bucket.send("team")
    equal(bucket.sweep(0, grace=SHORT), [])
    node.ask("DELETE", path, expect=200)
    equal(bucket.sweeps(range(1, 6), grace=SHORT), {4: [first], 5: [second]})


def test_another_cluster_sweeps_nothing(node):
    bucket, refused = Bucket(node), {"error": "wrong_cluster"}
    live, _ = bucket.send("team")
    bucket.orphan("team")
    with Daemon("--cluster-slot-count=1") as other:
        equal(bucket.sweep(0, other.address, grace=0), refused, "an empty cluster")
        bucket.send("team", "the same channel, without a file", other)
        equal(bucket.sweeps(range(6), server=other.address, grace=SHORT), dict.fromkeys(range(6), refused))

        # Now the other one is like a cluster from an older backup: it has some of the files.
        equal(bucket.sweep(0, grace=SHORT), [])
        bucket.send("team", live, other)
        equal(bucket.sweep(1, other.address, grace=0), refused)
    equal(len(bucket.objects), 2)


def test_a_node_without_a_cluster_is_no_other_cluster(node):
    bucket = Bucket(node)
    bucket.send("team")

    def unjoined(path, reply):
        return json.dumps(reply.json | {"cluster_id": None}).encode() if path == "/v1/cluster" else reply.body

    with proxy(node, unjoined) as server:
        equal((bucket.sweep(0, server), bucket.ledgers), ({"error": "no_leader"}, {}))


def test_a_hold_keeps_the_orphans_of_its_channels(node):
    bucket = Bucket(node)
    held, free = bucket.orphan("held"), bucket.orphan("free")
    node.ask("PUT", "/v1/admin/holds/case", {"channel_id": bucket.prefix[2:] + "held", "reason": "a case"}, expect=200)
    equal(bucket.sweep(0, grace=0), [free])
    node.ask("DELETE", "/v1/admin/holds/case?reason=settled", expect=200)
    equal(bucket.sweep(0, grace=0), [held])


def test_a_hold_on_a_copied_room_keeps_the_orphans_of_its_old_name(node):
    bucket = Bucket(node)
    name = bucket.orphan("team")
    bucket.copy(name, "restored")
    node.ask("POST", f"/v1/channels/{bucket.prefix}restored/deletes", {"keep": 0}, expect=200)

    hold = {"channel_id": bucket.prefix[2:] + "restored", "reason": "a case"}
    node.ask("PUT", "/v1/admin/holds/copy", hold, expect=200)
    kept = bucket.sweep(0, grace=0)
    node.ask("DELETE", "/v1/admin/holds/copy?reason=settled", expect=200)
    equal([kept, bucket.sweep(0, grace=0)], [[], [name]])


def test_one_failure_does_not_stop_a_sweep(node):
    bucket, broken = Bucket(node), "restored"
    live, _ = bucket.send("broken")
    locked, free, moved = (bucket.orphan("team") for _ in range(3))
    bucket.locked.append(locked)
    bucket.copy(moved, "restored")

    def failing(path, reply):
        return None if ":export" in path or f"{broken}/messages" in path else reply.body

    with proxy(node, failing) as server:
        options = {"prefix": bucket.prefix, "grace": 0}
        equal(bucket.sweep(0, server, **options)["failed"], [bucket.prefix + "restored"])
        check(free in bucket.objects, "an imported channel that cannot be read can name any object")
        broken = "broken"
        equal(bucket.sweep(0, server, **options)["failed"], [bucket.prefix + "broken", locked])
    equal(list(bucket.objects), [live, locked, moved])


def test_a_limited_token_sweeps_only_its_prefix(_node):
    with tempfile.NamedTemporaryFile() as tokens:
        limited, full = (
            run([LETHED, "token", "--file", tokens.name, "--name", name, "--roles", roles])[1].strip()
            for name, roles in (("limited", "read@2/a-"), ("full", "write"))
        )
        with Daemon("--cluster-slot-count=1", "--auth-tokens-file", tokens.name) as node:
            bucket = Bucket(node)
            bucket.prefix = "2/"
            own, other = bucket.add("a-room"), bucket.add("b-room")
            for room, text in (("a-room", "hello"), ("b-room", other)):
                headers = {"Authorization": f"Bearer {full}"}
                node.ask("POST", f"/v1/channels/2/{room}/messages", {"payload": text}, headers, expect=201)

            for wider in ({}, {"prefix": "2/"}):
                equal(bucket.sweep(0, token=limited, grace=0, **wider), {"error": "forbidden"})
            equal(bucket.sweep(0, token=limited, grace=0, prefix="2/a-"), [own])


def test_an_erasure_leaves_no_key_of_a_file():
    """With the example of the guide, and a WebDAV server as its object store. A copy of the objects is kept."""
    need_python()
    need("rclone")
    with TemporaryCluster(*STEADY, "--cluster-slot-count=2") as nodes, tempfile.TemporaryDirectory() as folder:
        port, bucket, copy = free_port(), os.path.join(folder, "bucket"), os.path.join(folder, "copy")
        os.mkdir(bucket)
        texts = {user: secrets.token_hex(20) for user in ("ann", "bob")}

        def example(*words):
            remote = f":webdav,url='http://127.0.0.1:{port}':"
            return run([CLIENT_PYTHON, EXAMPLE, *words], LETHE_SERVER=nodes.servers(), FILES=remote)[1]

        with background(["rclone", "serve", "webdav", bucket, f"--addr=127.0.0.1:{port}"]):
            retry(lambda: ask(port, "GET", "/").status == 200, 60, "the object store")
            for user, text in texts.items():
                with open(os.path.join(folder, user), "w", encoding="ascii") as file:
                    file.write(text)
                example("send", "2/room", file.name, "--from-uid", user)
            page = nodes.node(1).ask("GET", "/v1/channels/2/room/messages", expect=200).json
            files = {message["from_uid"]: message["payload"]["file"] for message in page["messages"]}
            keys = {user: [file["key"].encode(), bytes.fromhex(file["key"])] for user, file in files.items()}
            shutil.copytree(bucket, copy)
            retry(lambda: set(find(read_files(nodes.directory), keys)) == {"ann", "bob"}, 60, "both keys in the files")

            run(
                [LETHECTL, "erase", "ann", "--yes", "--file", os.path.join(folder, "ann.json")],
                120,
                LETHE_SERVER=f"http://{nodes.node(1).address}",
            )
            equal(example("sweep", "--grace=0"), f"removed {files['ann']['object']}\n")
            equal(example("read", "2/room", 2), texts["bob"])
        nodes.close()
        equal(list(find(read_files(nodes.directory), keys)), ["bob"], "keys in the files of the nodes")
        left = [files["bob"]["object"], "sweep.json"]
        equal(sorted(read_files(bucket)), [os.path.join(bucket, name) for name in left], "objects")
        copied = read_files(copy)
        equal(len(copied), 2, "objects in the copy")
        equal(find(copied, {user: [*keys[user], texts[user].encode()] for user in texts}), {}, "readable in the copy")


def test_the_example_follows_a_room_to_its_new_name(node):
    """The old name is long, and personal."""
    need("rclone", "jq")
    old, new = "2/" + "\u4e2d" * 85, "2/restored"
    with tempfile.TemporaryDirectory() as folder:

        def tool(*words):
            return run(words, LETHE_SERVER=node.address, FILES=folder)[1]

        tool(CLIENT_PYTHON, EXAMPLE, "send", old, EXAMPLE, "--from-uid", "ann")
        copy = f"{LETHECTL} export {old} | jq -c 'select(has(\"payload\")) | del(.message_seq)'"
        tool("sh", "-ec", f"{copy} | {LETHECTL} import - --channel {new}; {LETHECTL} delete {old} --all --yes")
        equal(tool(CLIENT_PYTHON, EXAMPLE, "sweep", "--grace=0"), "")
        check("import_position" in node.ask("GET", f"/v1/channels/{new}").json, "a sweep knows a copied room by this")
        check("def main" in tool(CLIENT_PYTHON, EXAMPLE, "read", new, 1), "the file in the new room")

        tool(LETHECTL, "delete", new, "--all", "--yes")
        ledger = os.path.join(folder, "sweep.json")
        before = os.stat(ledger).st_ino
        tool(CLIENT_PYTHON, EXAMPLE, "sweep", "--grace=0")
        equal(os.listdir(folder), ["sweep.json"], "no folder keeps the name")
        check(os.stat(ledger).st_ino != before, "the ledger was written in place, so a crash can empty it")

        os.truncate(ledger, 0)
        status, *output = run([CLIENT_PYTHON, EXAMPLE, "sweep"], may_fail=True, LETHE_SERVER=node.address, FILES=folder)
        check(status != 0 and "is damaged" in str(output), "an empty ledger:", output)


if __name__ == "__main__":
    sys.exit(Runner(sys.argv[1:]).run_all(tests_in(globals()), node_and_clients).finish())
