# SPDX-License-Identifier: Apache-2.0
"""`lethectl erase --forget-channels` lists the channels whose ids still contain an erased name."""
import json
import pathlib
import urllib.parse
import uuid

from tests.lib import LETHED, Daemon, check, equal, run

from .lib import lethectl


def send(daemon, user, ids, channel_type=2):
    messages = [{"channel_type": channel_type, "channel_id": one, "from_uid": user, "payload": "x"} for one in ids]
    equal(daemon.ask("POST", "/v1/messages:batch", {"messages": messages}, expect=200).json["failed_count"], 0)


def erase(daemon, words):
    code, out, err = lethectl(daemon, f"lethectl erase {words} --yes --file {daemon.directory}/{uuid.uuid4()}")
    equal(code, 0, err)
    return out, err


def named_channels(daemon, words):
    return json.loads(erase(daemon, words + " --forget-channels -o json")[0])["named_channels"]


def test_a_second_erasure_tells_how_to_forget_the_chat():
    chat = "dm-ann-o'hara $(false)"
    with Daemon("--cluster-slot-count", "1") as daemon:
        send(daemon, "ann", [chat])
        send(daemon, "bob", [chat, "annual", "other"])
        erase(daemon, "ann")
        daemon.ask("DELETE", f"/v1/channels/2/{urllib.parse.quote(chat)}/messages/2", expect=200)

        err = erase(daemon, "ann --forget-channels")[1]
        check(f"2 channels (1 empty):\n  empty         2/{chat}\n  has messages  2/annual\n" in err, err)

        erase(daemon, err.split("  lethectl erase ")[1].split(" --file FILE")[0])
        equal([one["channel_id"] for one in daemon.ask("GET", "/v1/channels").json["channels"]], ["annual", "other"])

        err = erase(daemon, "ann --forget-channels")[1]
        check("2/annual" in err and "lethectl erase" not in err, err)


def test_an_erasure_forgets_a_named_channel_that_a_job_has_emptied():
    with Daemon("--cluster-slot-count", "1") as daemon:
        send(daemon, "ann", ["acme/ann/7", "room"])
        equal(lethectl(daemon, "lethectl messages delete --from-uid ann --yes")[0], 0)
        erase(daemon, "ann")
        equal([one["channel_id"] for one in daemon.ask("GET", "/v1/channels").json["channels"]], ["room"])


def test_an_erasure_keeps_a_channel_with_limits_or_a_hold():
    with Daemon("--cluster-slot-count", "1") as daemon:
        send(daemon, "42", ["case-42", "chat-42", "room-42"])
        daemon.ask("DELETE", "/v1/channels/2/case-42/messages/1", expect=200)
        hold = {"channel_type": 2, "channel_id": "case-42", "reason": "a case"}
        daemon.ask("PUT", "/v1/admin/holds/case", hold, expect=200)
        daemon.ask("PUT", "/v1/channels/2/room-42/retention", {"override_rules": True}, expect=200)
        erase(daemon, "42")

        channels = daemon.ask("GET", "/v1/channels").json["channels"]
        equal([one["channel_id"] for one in channels], ["case-42", "room-42"])
        check(daemon.ask("GET", "/v1/channels/2/room-42/retention").json["override_rules"])


def test_the_list_is_bounded_and_stays_within_the_selector():
    with Daemon("--cluster-slot-count", "1") as daemon:
        for user in "ann", "eve":
            send(daemon, "bob", [f"dm-{user}{number}" for number in range(600)] + [user])
        send(daemon, "bob", ["dm-ann1"], channel_type=3)
        daemon.ask("DELETE", "/v1/channels/2/dm-eve99/messages/1", expect=200)
        users = pathlib.Path(daemon.directory, "users")
        users.write_text("ann\neve\n")

        found = named_channels(daemon, f"--from-uids {users} --channel-type 2 --channel-prefix dm-")
        equal((found["channel_count"], found["empty_channel_count"], len(found["channels"])), (1200, 1, 100))
        equal(found["channels"][0], {"channel_type": 2, "channel_id": "dm-eve99", "empty": True})
        equal(named_channels(daemon, "ann --channel-type 2 --channel-id dm-ann1")["channel_count"], 1)


def test_a_token_that_cannot_list_channels_still_erases():
    daemon = Daemon("--cluster-slot-count", "1")
    file = f"{daemon.directory}/tokens"
    token = run([LETHED, "token", "--name", "eraser", "--roles", "delete", "--file", file])[1].strip()
    daemon.arguments += ["--auth-tokens-file", file]
    with daemon:
        out, err = erase(daemon, f"ann --forget-channels -o json --token {token}")
        equal(json.loads(out)["named_channels"], None)
        check("may still contain the name" in err, err)
