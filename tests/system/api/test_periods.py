# SPDX-License-Identifier: Apache-2.0
"""Deletes between two times: in one channel, and as a job."""
import json
import os

from tests.lib import PATIENCE, check, equal, wait_until

from .lib import Client, lethectl, path_of, seconds_ago, seqs

FIRST_MS, DAY_MS = 1_700_000_000_000, 86_400_000


def day(number):
    return FIRST_MS + (number - 1) * DAY_MS


def fill_days(client, channel, **more):
    """Message n has the time of day n."""
    for number in range(1, 11):
        client.send(channel, timestamp=day(number), **more)


def test_a_period_of_one_channel(daemon):
    client, channel = Client(daemon), (62, "days")
    path = path_of(channel) + "/deletes"
    fill_days(client, channel)

    def selected(**body):
        ranges = client.post(path, {**body, "dry_run": True}, expect=200).json["ranges"]
        return [(one["start_seq"], one["end_seq"]) for one in ranges]

    equal(selected(since=day(3), before=day(6)), [(3, 5)])
    equal(selected(since=day(3) + 1, before=day(6) + 1), [(4, 6)])
    equal(selected(since=day(0)), [(1, 10)])
    equal(selected(since=day(10) + 1), [])
    equal(selected(since=day(3) + 1, before=day(4)), [])
    for body in {"since": 0}, {"since": day(4), "before": day(4)}, {"since": day(4) // 1000}, {"since": None}:
        check("'since'" in client.post(path, body, expect=400).json["detail"], body)

    # An erasure also covers the deleted messages that may have been in its period.
    client.post(path, {"seqs": [3, 7]}, expect=200)
    equal(selected(since=day(4), before=day(6) + 1, erase=True), [(3, 7)])
    equal(selected(since=day(7), before=day(8), erase=True), [(7, 7)])

    code, out, err = lethectl(daemon, f"lethectl delete 62/days --since {day(5)} --before {day(9)} --yes")
    equal(code, 0, out + err)
    equal(seqs(client.page(channel)), [1, 2, 4, 9, 10])


def test_the_last_hour_of_a_spammer(daemon):
    client, rooms = Client(daemon), [(63, "a"), (63, "b")]
    for room in rooms:
        client.send(room, from_uid="spammer", timestamp=seconds_ago(4000))
        client.send(room, from_uid="spammer", timestamp=seconds_ago(3000))
        client.send(room, from_uid="victim")
    hour = {"from_uid": "spammer", "since": "-1h"}
    equal(client.post("/v1/messages:count", hour, expect=200).json["message_count"], 2)
    equal(client.post("/v1/messages:export", hour, expect=200).body.count(b'"payload"'), 2)
    client.post("/v1/messages:delete", {**hour, "salt": "0" * 32}, expect=400)

    code, out, err = lethectl(daemon, "lethectl messages delete --from-uid spammer --since -1h --block --yes")
    check(code == 0 and "deleted 2 messages of spammer since 20" in out and "(1 hour ago)" in out, out, err)
    equal([seqs(client.page(room)) for room in rooms], [[1, 3], [1, 3]])
    client.send(rooms[0], from_uid="spammer", expect=403)

    # The older messages can still be found by their sender.
    job = client.post("/v1/messages:delete", {"from_uid": "spammer"}, expect=202).json["id"]
    wait_until(lambda: client.get("/v1/jobs/" + job).json["state"] == "done", PATIENCE, "the end of the job")
    equal([seqs(client.page(room)) for room in rooms], [[3], [3]])


def test_a_period_is_not_the_erasure_of_a_person(daemon):
    client, file, keys = Client(daemon), os.path.join(daemon.directory, "period.json"), daemon.directory + "/keys"
    fill_days(client, (64, "room"), from_uid="partly")
    equal(lethectl(daemon, f"lethectl key list >{keys}")[0], 0)
    code, out, err = lethectl(daemon, f"lethectl erase partly --since {day(8)} --file {file} --keys {keys} --yes")
    check(code == 0 and "only those of a limited time" in out.splitlines()[-1], out, err)

    with open(file, encoding="utf-8") as text:
        job = json.load(text)["job"]
    equal(job["since"], "2023-11-21T22:13:20.000Z")
    equal(client.get("/v1/jobs/" + job["job_id"], expect=200).json["since_timestamp"], day(8))
    verify = f"lethectl certificate verify {file} --keys {keys} --from-uid partly"
    check(lethectl(daemon, verify)[1].startswith("NOT FOR THESE NAMES"))
    equal(lethectl(daemon, f"{verify} --since {day(8)}")[0], 0)


def test_a_job_for_recent_messages_forgets_no_channels(daemon):
    body = {"channel_prefix": "none-", "since": "-1h", "forget_channels": True}
    check("'since'" in Client(daemon).ask("POST", "/v1/messages:delete", body, expect=400).json["detail"])
