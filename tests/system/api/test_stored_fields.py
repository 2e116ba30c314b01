# SPDX-License-Identifier: Apache-2.0
"""An export carries every stored field of a message, and an import takes it back. `lethed dump` prints the fields from
the table that also stores them, so a new field fails here until SENT sets it, and the copy has it too."""
import json

from tests.lib import Daemon, check, equal
from tests.lib.dump import dump

from .lib import Client, path_of
from .test_import import ctl, line_of, load, text_of

ROOM = (2, "fields")
SENT = {
    "channel_type": ROOM[0],
    "channel_id": ROOM[1],
    "from_uid": "ann",
    "client_msg_no": "a-1",
    "payload": "aGVsbG8=",
    "topic": 'bill"ing \\ \u2028 ü',
    "setting": 136,
    "header": {"red_dot": 1},
    "expire": 4000000000,
}
# These belong to the cluster that stores the message: its random salt, places in its log, and sums that cover both.
OF_THE_CLUSTER = {"salt", "message_id", "edit_index", "total_bytes", "total_digest", "excess_bytes", "excess_digest"}
OF_THE_CLUSTER |= {"sent_at"}  # what it knew of its clocks
OF_THE_CLUSTER |= {"lease", "question_seq"}  # only an open message has them, and its writer stays here


def stored_messages(daemon):
    """Stops the daemon."""
    equal(daemon.stop(), 0)
    rows = dump(daemon)
    messages = [row for slot in rows.rows for row in rows.of(slot, "message")]
    messages.sort(key=lambda row: row["channel_id"])
    return [{name: value for name, value in row.items() if name not in OF_THE_CLUSTER} for row in messages]


def test_an_export_carries_every_stored_field(_daemon):
    with Daemon() as old:
        client = Client(old)
        client.post("/message/send", {"channel_type": ROOM[0], "channel_id": ROOM[1], "payload": "eA=="}, expect=200)
        client.post("/message/send", SENT, expect=200)
        old.ask("PUT", f"{path_of(ROOM)}/messages/2", {"payload": {"edited": True}, "expected_version": 1}, expect=200)
        client.send((2, "ended"), "half", state="open", lease="1h")
        client.post(f"{path_of((2, 'ended'))}/messages/1:close", {"state": "stopped"}, expect=200)
        exported = ctl(old, "export", "--all").stdout

        # The other exports have the same members.
        wanted = [line for line in map(json.loads, exported.splitlines()) if line["channel_id"] == ROOM[1]][-1]
        of_channel = old.ask("GET", f"{path_of(ROOM)}/messages:export", expect=200).lines[-2]
        equal({**of_channel, "channel_type": ROOM[0], "channel_id": ROOM[1]}, wanted)
        of_user = old.ask("POST", "/v1/messages:export", {"from_uid": "ann"}, expect=200).lines[0]
        equal(of_user, {**wanted, "cursor": of_user["cursor"]})
        stopped, bare, full = stored = stored_messages(old)

    unset = [name for name in full.keys() - {"row", "slot", "channel_type", "channel_id"} if full[name] == bare[name]]
    check(stopped["state"] != bare["state"])
    equal(set(unset) - {"timestamp", "state"}, set(), "stored fields that this test does not set")
    with Daemon() as new:
        equal(load(new, exported)[0], {"stored": 3})
        equal(load(new, exported)[0], {"duplicates": 3})

        # An export of version 0.1.0 has the same messages without these members.
        earlier = {name: value for name, value in wanted.items() if name not in ("topic", "setting", "header")}
        equal(load(new, text_of([earlier]))[0], {"duplicates": 1})
        equal(stored_messages(new), stored)


def test_an_import_refuses_bad_fields(daemon):
    for number, (name, value) in enumerate(
        [
            *(("topic", value) for value in (7, "a\nb", "x" * 256)),
            *(("setting", value) for value in ("8", -1, 256)),
            *(("header", value) for value in (1, [], {"red_dot": 256}, {"no_persist": 1})),
        ]
    ):
        counts, _, errors = load(daemon, text_of([line_of(f"bad-field-{number}", "x", **{name: value})]), expect=1)
        equal(counts, {"failed": 1})
        check(f"'{next(iter(value)) if isinstance(value, dict) else name}'" in errors, errors)
