# SPDX-License-Identifier: Apache-2.0
"""A selector with `own_prefix`, and `lethectl erase` with it. tests/cluster/cases/closed_case.py searches the files."""
import datetime
import json
import os
from typing import Any

from tests.lib import Daemon, check, equal, wait_until

from .lib import Client, lethectl
from .test_access import Guarded, make_token

CASE = {"from_uid": "ann", "own_prefix": "c/ann/"}
# The type and id of the channel, and the sender. The first five are those of the case.
MESSAGES = [
    *(
        (2, "c/ann/1", "ann"),
        (2, "c/ann/1", "agent"),
        (3, "c/ann/2", "agent"),
        (2, "room", "ann"),
        (2, "c/anna/1", "ann"),
    ),
    *((2, "room", "bob"), (2, "c/anna/1", "anna")),
]


def fill(daemon: Daemon, headers: dict[str, str] | None = None) -> None:
    messages = [
        {"channel_type": kind, "channel_id": room, "from_uid": user, "payload": str(number)}
        for number, (kind, room, user) in enumerate(MESSAGES)
    ]
    equal(daemon.ask("POST", "/v1/messages:batch", {"messages": messages}, headers, 200).json["failed_count"], 0)


def export(client: Client, selector: dict[str, Any], cursor: str = "") -> list[Any]:
    path = "/v1/messages:export" + (f"?cursor={cursor}" if cursor else "")
    return [json.loads(line) for line in client.post(path, selector, expect=200).body.splitlines()]


def payloads(client: Client, selector: dict[str, Any]) -> list[int]:
    return sorted(int(line["payload"]) for line in export(client, selector)[:-1])


def test_an_export_has_each_message_of_the_case_once() -> None:
    with Daemon("--cluster-slot-count", "3") as daemon:
        client = Client(daemon)
        fill(daemon)
        lines = export(client, CASE)
        equal(payloads(client, CASE), [0, 1, 2, 3, 4])
        equal(lines[-1], {"done": True, "message_count": 5, "channel_count": 4, "unmatched_from_uids": []})
        for at, line in enumerate(lines[:-1]):
            equal(export(client, CASE, line["cursor"]), lines[at + 1 :])
        client.post(f"/v1/messages:export?cursor={lines[0]['cursor']}", {"from_uid": "ann"}, expect=400)

        equal(payloads(client, CASE | {"channel_type": 2}), [0, 1, 3, 4])
        equal(payloads(client, CASE | {"own_channel_type": 3}), [0, 2, 3, 4])
        equal(payloads(client, CASE | {"channel_id": "room"}), [0, 1, 2, 3])
        counts = client.post("/v1/messages:count", CASE, expect=200).json
        equal((counts["message_count"], counts["channel_count"], counts["own_channels"]["message_count"]), (5, 4, 3))
        equal(lethectl(daemon, "lethectl messages export --from-uid ann --own-prefix c/ann/ | wc -l")[1], "5\n")


def test_a_prefix_that_may_cover_others_is_refused(daemon: Daemon) -> None:
    client = Client(daemon)
    forced = {"force_prefix": True}
    for mistake in (
        *({"own_prefix": prefix} for prefix in ("", "c/ann", "c/", "c//", "c/ann-", "c/mary-ann/", "c/anna/", None)),
        *({"own_prefix": prefix} | forced for prefix in ("", "c/ann", "c/4", "c/é")),
        *({"since": "-1h"}, {"before": "-1h"}, {"from_uid": None, "from_uids": ["ann", "c"]}),
    ):
        body = {name: value for name, value in (CASE | mistake).items() if (name, value) != ("from_uid", None)}
        for verb, more in ("count", {}), ("export", {}), ("delete", {"erase": True}):
            client.post(f"/v1/messages:{verb}", body | more, expect=400)
    client.post("/v1/messages:count", {"own_prefix": "c/ann/", "all": True} | forced, expect=400)
    client.post("/v1/messages:delete", CASE, expect=400)
    code, _, err = lethectl(daemon, f"lethectl erase ann --own-prefix c/ann --file {daemon.directory}/refused --yes")
    check(code == 1 and "separator" in err and not os.path.exists(f"{daemon.directory}/refused.salt"), err)
    for fits in {"own_prefix": "ann:"}, {"own_prefix": "c/ann/chats/"}, {"own_prefix": "c-4711-"} | forced:
        client.post("/v1/messages:count", CASE | fits, expect=200)


def test_a_hold_on_an_own_channel_leaves_no_proof() -> None:
    with Daemon("--cluster-slot-count", "2") as daemon:
        client, file = Client(daemon), f"{daemon.directory}/proof"
        erase = f"lethectl erase ann --own-prefix c/ann/ --file {file}"
        fill(daemon)
        client.ask("PUT", "/v1/admin/holds/h", {"channel_type": 3, "reason": "a lawsuit"}, expect=200)
        for code, *texts in lethectl(daemon, erase + " --dry-run"), lethectl(daemon, erase + " </dev/null"):
            text = "".join(texts)
            check(
                "- 2 messages of anyone in 1 own channel: 2/c/ann/1\n- 2 messages of ann in 2 other channels" in text,
                text,
            )
            check(code in (0, 6) and "A legal hold keeps 1 message more" in text, text)

        code, _, err = lethectl(daemon, erase + " --yes")
        check(code == 1 and "HELD: 4 messages deleted" in err.splitlines()[-1], err)
        check(not os.path.exists(file) and not os.path.exists(file + ".salt"), "a file is left")

        client.delete("/v1/admin/holds/h?reason=settled", expect=200)
        code, out, err = lethectl(daemon, erase + " --yes")
        verdict = "VALID: 1 message was erased from all nodes, but 1 name matched nothing."
        equal((code, out.splitlines()[-1]), (0, verdict), err)
        equal(payloads(client, {"all": True}), [5, 6])


def test_the_command_waits_for_a_backup_and_says_when_the_last_one_goes() -> None:
    with Daemon("--cluster-slot-count", "2") as daemon:
        folder = daemon.directory
        erase = f"lethectl erase ann --own-prefix c/ann/ --file {folder}/proof --yes"
        fill(daemon)
        equal(lethectl(daemon, "lethectl backup start-schedule 7")[0], 0)

        def open_for_the_backup() -> bool:
            code, _, err = lethectl(daemon, erase + " --wait=200ms")
            equal(code, 7, err)
            return all(words in err.splitlines()[-1] for words in ("OPEN", "end-schedule", "has saved no backup yet"))

        wait_until(open_for_the_backup, 60, "the last line names the schedule")
        equal(lethectl(daemon, f"cd {folder}; lethectl backup --file b && lethectl backup record b --schedule")[0], 0)
        code, out, err = lethectl(daemon, erase)
        equal((code, out.splitlines()[-1]), (0, "VALID: 5 messages were erased from all nodes."), err)

        with open(f"{folder}/proof", encoding="utf-8") as file:
            ended = max(part["total"]["ended_at"] for name, part in json.load(file).items() if name != "format")
        check(f"last backup by {datetime.date.fromisoformat(ended[:10]) + datetime.timedelta(days=8)}" in out, out)


def test_a_tenant_closes_a_case_only_within_its_prefix() -> None:
    it = Guarded("--cluster-slot-count", "2")
    it.tokens |= {
        "all": make_token("all", "read,write", it.file),
        "c": make_token("c", "read@2/c/,delete@2/c/", it.file),
    }
    with it:
        fill(it.daemon, {"Authorization": f"Bearer {it.tokens['all']}"})
        inside = CASE | {"channel_type": 2, "channel_prefix": "c/"}
        for outside in CASE, inside | {"own_prefix": "d/ann/"}, inside | {"own_channel_type": 3}:
            it.ask("c", "POST", "/v1/messages:delete", outside | {"erase": True}, expect=403)
            it.ask("c", "POST", "/v1/messages:export", outside, expect=403)
        equal(it.ask("all", "POST", "/v1/messages:count", {"all": True}).json["message_count"], len(MESSAGES))

        flags = f"--channel-type 2 --channel-prefix c/ --file {it.daemon.directory}/proof --token {it.tokens['c']}"
        code, out, err = lethectl(it.daemon, f"lethectl erase ann --own-prefix c/ann/ --yes {flags}")
        equal((code, out.splitlines()[-1]), (0, "VALID: 3 messages were erased from all nodes."), err)
        equal(it.ask("all", "POST", "/v1/messages:count", {"all": True}).json["message_count"], len(MESSAGES) - 3)
