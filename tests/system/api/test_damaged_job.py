# SPDX-License-Identifier: Apache-2.0
"""A single node cannot repair a damaged row, so its list of jobs must work with one."""
import shutil

from tests.lib import Daemon, MissingTool, check, equal, run, wait_job

from .lib import Client


def damage_job(daemon, slot, number):
    """Flips a bit in the row of a slot's job. src/store/README.md has the table of keys."""
    ldb = ["ldb", f"--db={daemon.data_dir}/db", "--hex", "--try_load_options=false"]
    rows = [line.split() for line in run([*ldb, "scan"])[1].splitlines() if line.startswith(f"0x08{slot:04X}01")]
    key, _, value = rows[number]
    run([*ldb, "put", key, f"{value[:-2]}{int(value[-2:], 16) ^ 1:02X}"])


def test_the_other_jobs_are_listed(_daemon):
    if not shutil.which("ldb"):
        raise MissingTool("there is no ldb: scripts/install-deps test")

    with Daemon("--cluster-slot-count=2") as daemon:
        jobs = [daemon.insist("POST", "/v1/messages:delete", {"from_uid": user}).json["id"] for user in "abcd"]
        for job in jobs:
            wait_job(daemon, f"/v1/jobs/{job}")

        # The list takes its candidates from slot 0, and their parts from all slots.
        daemon.stop_cleanly()
        damage_job(daemon, slot=0, number=1)
        damage_job(daemon, slot=1, number=2)
        daemon.restart()

        client = Client(daemon)
        for target in ("/v1/jobs", "/v1/jobs?state=open"):
            page = client.get(target, expect=200).json
            equal({job["id"] for job in page["jobs"]} & set(jobs), {jobs[0], jobs[3]}, target)
            check("damaged" in page["unknown"], page)
        client.get(f"/v1/jobs/{jobs[2]}", expect=500)
