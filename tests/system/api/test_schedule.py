# SPDX-License-Identifier: Apache-2.0
"""Certificates and the list of erasures wait for the backups of a schedule."""
import json
import os
import tempfile

from tests.lib import LETHECTL, Daemon, check, equal, run

from .lib import Client

ADMIN = "/v1/admin/"


def test_certificates_wait_for_the_schedule(_daemon):
    def ctl(*words):
        return run([LETHECTL, *words, "--server", daemon.address])[1]

    def waits():
        erasures = client.get("/v1/erasures", expect=200).json["erasures"]
        return [[item.get("copy") for item in erasure["waits_for"]] for erasure in erasures]

    def erase():
        """Returns the paths of a delete, an edit and a job, when they are purged."""
        seq = client.post(room, {"payload": "a"}, expect=201).json["message_seq"]
        edit = client.ask("PUT", f"{room}/{seq}", {"payload": "b", "erase": True, "expected_version": 1}, expect=200)
        delete = client.delete(f"{room}/{seq}?erase=1", expect=200)
        job = client.post("/v1/messages:delete", {"from_uid": "ann", "erase": True}, expect=202)
        paths = [f"/v1/deletes/{one.json['delete_id']}" for one in (edit, delete)] + [f"/v1/jobs/{job.json['id']}"]
        for path in paths:
            check(client.get(f"{path}?wait_for=purged&wait=45s", expect=200).json["purged_everywhere"], path)
        return paths

    def expect_certificates(paths, status):
        for path in paths:
            reply = client.get(f"{path}/certificate?wait={'45s' if status == 200 else '50ms'}", expect=status)
            check(status == 200 or "end-schedule" in reply.json["detail"], reply.json)
        equal(waits(), [] if status == 200 else [["backup"]] * len(paths))

    with Daemon("--cluster-slot-count=2") as daemon, tempfile.TemporaryDirectory() as folder:
        client, room = Client(daemon), "/v1/channels/2/room/messages"
        early, late = os.path.join(folder, "early"), os.path.join(folder, "late")
        cluster = {"cluster_id": client.get("/v1/cluster", expect=200).json["cluster_id"]}
        client.post(ADMIN + "backup:start-schedule", cluster, expect=400)
        client.post(ADMIN + "backup:start-schedule", {"cluster_id": "0" * 16, "kept_days": 7}, expect=409)
        too_long = cluster | {"kept_days": 7, "place": "p" * 4097}
        check("4096" in client.post(ADMIN + "backup:start-schedule", too_long, expect=400).json["detail"])
        client.post(ADMIN + "backup:start-schedule", cluster | {"kept_days": 7}, expect=204)
        for indexes in ([], [1], [1, -1], [1, "1"], [1, 1, 1], 1):
            client.post(ADMIN + "backup:confirm", cluster | {"schedule_indexes": indexes}, expect=400)
        equal(client.get("/v1/consumers", expect=200).json["consumers"], [])

        # Neither a backup from before the erasures counts, nor one that is made by hand.
        ctl("backup", "--file", early)
        paths = erase()
        status = client.get(paths[0], expect=200).json
        equal(status["backups"], {"saved": False, "last_saved_at": None, "kept_days": 7})
        ctl("backup", "record", early, "--schedule")
        ctl("backup", "--file", late)
        expect_certificates(paths, 409)
        check("backup save" in ctl("erasure", "list"), "the list names no cure")

        ctl("backup", "record", late, "--schedule")
        ctl("backup", "record", early, "--schedule")
        expect_certificates(paths, 200)
        check(json.loads(ctl("job", "show", paths[2].split("/")[-1], "-o", "json"))["backups"]["saved"], "not saved")

        paths = erase()
        client.post(ADMIN + "old-data:confirm-erased", cluster, expect=204)
        expect_certificates(paths, 409)
        client.post(ADMIN + "backup:end-schedule", cluster, expect=204)
        expect_certificates(paths, 200)


def test_a_place_must_fit_the_stamps(_daemon: Daemon) -> None:
    def ask(stamp: int, status: int, **more: object) -> dict:
        body = cluster | {"kept_days": 7, "stamp": stamp} | more
        reply = client.post(ADMIN + "backup:start-schedule", body, expect=status)
        return {} if status == 204 else reply.json

    def confirm(stamp: int) -> None:
        client.post(ADMIN + "backup:confirm", cluster | {"schedule_indexes": [1], "stamp": stamp}, expect=204)

    with Daemon("--cluster-slot-count=1") as daemon:
        client = Client(daemon)
        cluster = {"cluster_id": client.get("/v1/cluster", expect=200).json["cluster_id"]}
        ask(1, 409)
        first, second = (ask(0, 200, new_stamp=True)["stamp"] for _ in range(2))
        check(0 < first < second, first, second)
        ask(second, 409, place="other", new_stamp=True)
        confirm(second + 1)
        ask(0, 204)

        confirm(second)
        confirm(first)
        ask(second, 204)
        check("lacks the last backup" in ask(first, 409)["detail"])
        check("set back" in ask(second + 1, 409, new_stamp=True)["detail"])
        ask(-1, 400)
