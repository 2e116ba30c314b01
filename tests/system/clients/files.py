# SPDX-License-Identifier: Apache-2.0
"""Sealed files: both clients share the format, sweep alike, and an erasure leaves no key of a file."""
import base64
import contextlib
import json
import os
import re
import secrets
import shutil
import sys
import tempfile
import time
import urllib.parse

from tests.lib import (
    BUILD,
    LETHECTL,
    ROOT,
    STEADY,
    Daemon,
    Runner,
    Skip,
    TemporaryCluster,
    ask,
    background,
    check,
    equal,
    free_port,
    retry,
    run,
    tests_in,
)
from tests.lib.programs import CLIENT_PYTHON
from tests.lib.search import find, read_files

from .drivers import need

HERE = os.path.dirname(__file__)
EXAMPLE = os.path.join(ROOT, "docs", "examples", "sealed_files.py")
BUNDLE = os.path.join(BUILD, "files", "lethe.mjs")
PROGRAMS = {
    "Python": [CLIENT_PYTHON, os.path.join(HERE, "files_driver.py")],
    "TypeScript": ["node", os.path.join(HERE, "files_driver.mjs"), BUNDLE],
}
ODD_CHANNEL = "255/../A b_%/\u00e9\U0001f600"
DAY = 86400
# Made from the description of the format, without a client. Later versions must open it.
SAMPLE = {
    "file": {"key": "00" * 32},
    "sealed": "4c534631000000000000000000000000a6c22c512201472245c19f082beec6fc52b9e727c4",
}


def need_python():
    if run([CLIENT_PYTHON, "-c", "import cryptography"], may_fail=True)[0]:
        raise Skip("no httpx or no cryptography: scripts/install-deps test test-all")


@contextlib.contextmanager
def node_and_clients():
    need_python()
    need("node", "esbuild")
    run(["esbuild", "api/clients/typescript/src/index.ts", "--bundle", "--format=esm", f"--outfile={BUNDLE}"], cwd=ROOT)
    with Daemon("--cluster-slot-count=1") as node:
        yield node


def call(language, *calls):
    """Returns the result of each call, or {"error": code}. Bytes are in hex."""
    with tempfile.NamedTemporaryFile("w") as file:
        json.dump(calls, file)
        file.flush()
        return json.loads(run([*PROGRAMS[language], file.name])[1])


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


def test_a_sweep_removes_only_objects_without_a_message(node):
    kept = ["in JSON", "in text", "in bytes", "late in the channel", "added by an edit"]
    gone = ["deleted", "edited away", "never sent", "named in another channel"]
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

    old, file_id = time.time() - DAY - 600, "sealed-" + "0" * 32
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
    ]
    objects = {name: old for name in (*strangers, *(file["object"] for file in files.values()))}
    objects[files["young"]["object"]] = time.time() - DAY + 600
    orphans = [files[what]["object"] for what in gone]
    for language in PROGRAMS:
        dry, real, unreachable = call(
            language,
            ["sweep", node.address, objects, True],
            ["sweep", node.address, objects, False],
            ["sweep", f"127.0.0.1:{free_port()}", objects, False],
        )
        equal(dry, {"result": orphans, "removed": []}, f"{language}, a dry run")
        equal(real, {"result": orphans, "removed": orphans}, language)
        equal(unreachable, {"result": {"error": "no_reply"}, "removed": []}, f"{language}, without a node")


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
        equal(list(read_files(bucket)), [os.path.join(bucket, files["bob"]["object"])], "objects")
        copied = read_files(copy)
        equal(len(copied), 2, "objects in the copy")
        equal(find(copied, {user: [*keys[user], texts[user].encode()] for user in texts}), {}, "readable in the copy")


if __name__ == "__main__":
    sys.exit(Runner(sys.argv[1:]).run_all(tests_in(globals()), node_and_clients).finish())
