# SPDX-License-Identifier: Apache-2.0
"""Each name of a list is accounted for: in replies, by lethectl, and in the certificate."""
import json
import pathlib
import random
import sys

from tests.lib import Daemon, check, equal, run
from tests.lib.certificates import AUDITORS_PROGRAM, verdict

from .lib import Client, lethectl

STRAYS = ["kim\u00a0", "\u200bkim", "kim\ufefflou", "k\u00adim", "kim\u200d", '"kim"', "\u201ckim\u201d", "'kim'"]


def write(client, senders, room="room"):
    messages = [{"channel_type": 2, "channel_id": room, "from_uid": user, "payload": "x"} for user in senders]
    equal(client.post("/v1/messages:batch", {"messages": messages}, expect=200).json["failed_count"], 0)


def left(client):
    return client.post("/v1/messages:count", {"all": True}, expect=200).json["message_count"]


def test_replies_name_the_users_without_a_message():
    check_replies("2")


def test_the_search_for_names_goes_through_all_slots():
    check_replies("20")


def check_replies(slot_count):
    with Daemon("--cluster-slot-count", slot_count) as daemon:
        client, rng, users = Client(daemon), random.Random(1), [f"u{number}" for number in range(1000)]
        rooms = {f"room-{number}": rng.sample(users, 25) for number in range(30)}
        for room, senders in rooms.items():
            write(client, senders, room)
        write(client, ["u1"] * 990 + ["u2"], "long")  # more than one answer of its slot
        rooms["long"] = ["u1", "u2"]

        for count, prefix in (1, ""), (2, "long"), (9, "room-1"), (1000, "room-2"), (1000, ""):
            asked = ["u2", *rng.sample(users, count - 1)]
            selector = {"from_uids": asked} | ({"channel_prefix": prefix} if prefix else {})
            writers = {user for room, senders in rooms.items() if room.startswith(prefix) for user in senders}
            replies = [
                client.post("/v1/messages:count", selector, expect=200).json,
                client.post("/v1/messages:delete", selector | {"dry_run": True}, expect=200).json,
                json.loads(client.post("/v1/messages:export", selector, expect=200).body.splitlines()[-1]),
            ]
            equal([reply["unmatched_from_uids"] for reply in replies], [sorted(set(asked) - writers)] * 3)

        body = selector | {"salt": "ab" * 16}
        first = client.post("/v1/messages:delete", body, expect=202).json
        equal(lethectl(daemon, f"lethectl job wait {first['id']}")[0], 0)
        again = client.post("/v1/messages:delete", body, expect=202).json
        equal([first["unmatched_from_uids"], again["unmatched_from_uids"]], [sorted(set(asked) - writers)] * 2)


def test_stray_characters_delete_nothing():
    with Daemon("--cluster-slot-count", "2") as daemon:
        client, file = Client(daemon), pathlib.Path(daemon.directory, "users")
        real = ["'t Hart", "O'Brien", "\u0645\u06cc\u200c\u0646\u0627", "\u2764\ufe0f"]
        write(client, ["ann", "kim", '"lou"', *real])
        for stray in STRAYS:
            for more in {}, {"dry_run": True}, {"erase": True, "salt": "ab" * 16}:
                reply = client.post("/v1/messages:delete", {"from_uids": ["zoe", "ann", stray]} | more, expect=400)
                check("name 3 of" in reply.json["detail"], reply.json)
            file.write_text(f"ann\n\n{stray}\n", encoding="utf-8")
            for command in "messages delete", f"erase --file {file}.json":
                code, _, err = lethectl(daemon, f"lethectl {command} --from-uids {file} --yes")
                check(code == 2 and "line 3" in err, f"{stray!a}: {err}")
        file.write_text("ann\n" + "kim," * 64, encoding="utf-8")
        check("line 2 has over 255 bytes" in lethectl(daemon, f"lethectl messages delete --from-uids {file} --yes")[2])
        equal(left(client), 7)

        # A sender who is really spelt so can be deleted, and the retry finds the job.
        body = {"from_uids": ["ann", '"lou"'], "salt": "ab" * 16}
        job = client.post("/v1/messages:delete", body, expect=202).json["id"]
        equal(lethectl(daemon, f"lethectl job wait {job}")[0], 0)
        equal(client.post("/v1/messages:delete", body, expect=202).json["unmatched_from_uids"], [])
        file.write_text(" \t\n ".join(real), encoding="utf-8")
        equal(lethectl(daemon, f"lethectl messages delete --from-uids {file} --yes")[0], 0)
        equal(left(client), 1)


def test_the_proof_does_not_pass_for_a_misspelt_name():
    with Daemon("--cluster-slot-count", "2") as daemon:
        client, folder = Client(daemon), pathlib.Path(daemon.directory)
        write(client, ["ann", "kim", "zo\u00e9"])
        (folder / "users").write_bytes("\ufeffzoe\u0301\r\n\r\nann\rKim\n \n".encode())
        told = ["NOTHING MATCHED: line 4", "NOTHING MATCHED: line 1"]

        def lines_of(text):
            return [line[:23] for line in text.splitlines() if line.startswith("NOTHING MATCHED")]

        def ctl(words):
            code, out, err = lethectl(daemon, f"cd {folder}; {words}")
            equal(code, 0, err)
            return out, err

        for command in "messages count", "messages export", "messages delete --dry-run", "erase --dry-run":
            equal(lines_of(ctl(f"lethectl {command} --from-uids users")[1]), told, command)
        out, _ = ctl("lethectl key list >keys; lethectl erase --from-uids users --file proof --yes")
        equal(lines_of(out), told)
        equal(out.splitlines()[-1], "VALID: 1 message was erased from all nodes, but 2 names matched nothing.")

        verify = "lethectl certificate verify proof --keys keys --from-uids users"
        out, _ = ctl(verify)
        check(lines_of(out) == told and "(nothing matched) Kim" in out and "(nothing matched) ann" not in out, out)
        finding = json.loads(ctl(verify + " -o json")[0])
        equal((finding["nothing_matched"], finding["unmatched_from_uids"]), (True, ["Kim", "zoe\u0301"]))
        words = [sys.executable, AUDITORS_PROGRAM, "proof", "keys", "--from-uids", "users"]
        equal(lines_of(run(words, cwd=folder)[1]), told)
        equal(verdict("proof", "keys", folder=folder), "nothing-matched")

        (folder / "users").write_text("kim\nzo\u00e9\n", encoding="utf-8")
        ctl("lethectl erase --from-uids users --file second --yes")
        equal(verdict("second", "keys", "--from-uids", "users", folder=folder), "valid")
        equal(left(client), 0)

        def refusal(*more):
            words = ["sh", "-c", 'ulimit -v 262144; exec "$@"', "-", sys.executable, AUDITORS_PROGRAM, *more]
            code, _, err = run(words, cwd=folder, may_fail=True)
            equal(code, 2, err)
            return err

        (folder / "wide").write_text("kim\n", encoding="utf-16")
        check("line 1 of wide is not in UTF-8" in refusal("second", "keys", "--from-uids", "wide"))
        (folder / "second.salt").unlink()
        (folder / "second.salt").symlink_to("/dev/zero")
        for words in (
            "/dev/zero keys",
            "second /dev/zero",
            "second keys --from-uids /dev/zero",
            "second keys --from-uid kim",
        ):
            check("is larger than" in refusal(*words.split()), words)
