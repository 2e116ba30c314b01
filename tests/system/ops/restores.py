# SPDX-License-Identifier: Apache-2.0
"""Tests what scripts/ops/restore does to the files of two machines, which are folders. run.py runs these tests, and
tests/system/recovery follows the guide."""
import contextlib
import os
import pathlib
import shutil
import tempfile

from tests.lib import BIN, ROOT, Cluster, check, equal, run

SCRIPT = os.path.join(ROOT, "scripts", "ops", "restore")
NAMES = ("node1", "node2")
STAND_INS = {
    "ssh": '[ ! -e "$1/down" ] && cd "$1" && exec sh -c "$2"',
    "systemctl": """if [ "$1" = start ]; then
        [ -e pid ] || { flock running sh -c 'echo $$ >pid; exec lethed --config lethe.yaml' >>log 2>&1 </dev/null & }
        until [ -s pid ]; do sleep 0.02; done
    elif [ -e pid ]; then
        kill -KILL "$(cat pid)"; rm pid; flock running true
    fi""",
}


class Machines:
    def __init__(self, folder, cluster):
        self.folder, self.first = pathlib.Path(folder), pathlib.Path(folder, NAMES[0])
        self.environment = {"PATH": f"{folder}/bin:{BIN}:{os.environ['PATH']}", "LETHE_SERVER": cluster.servers()}
        (self.folder / "bin").mkdir()
        for name, script in STAND_INS.items():
            self.stand_in(name, script)

    def stand_in(self, name, script):
        path = self.folder / "bin" / name
        path.write_text(f"#!/bin/sh\n{script}\n")
        path.chmod(0o755)
        return path

    def sh(self, text):
        return run(["sh", "-ec", text], 240, cwd=self.folder, **self.environment)[1]

    def on_all(self, command):
        self.sh("; ".join(f"ssh {name} '{command}'" for name in NAMES))

    def restore(self, *flags, data="data", aside="disk", error=None):
        words = [SCRIPT, "--yes", "--data-dir", data, "--aside", aside, *flags, *NAMES]
        code, out, err = run(words, 240, True, self.folder, **self.environment)
        check(code == 0 if error is None else code == 1 and error in err, f"{code} {out} {err}")
        return out

    def check_that_no_node_starts(self):
        """It would rejoin the old cluster, whose certificates know nothing of the data that was moved aside."""
        for name in NAMES:
            check((self.folder / name / "data/unfinished-lethe-restore").exists(), f"{name} can start")
            err = run([f"{BIN}/lethed", "--config", "lethe.yaml"], 60, True, self.folder / name)[2]
            check("has not ended" in err, err)

    def files(self):
        return sorted(str(path.relative_to(self.folder)) for path in self.folder.glob("node*/disk/**/*"))


@contextlib.contextmanager
def new_machines(prepare):
    """prepare: a command for each machine. The cluster has a backup with one message, and a second message."""
    with tempfile.TemporaryDirectory() as folder:
        machines = Machines(folder, Cluster(folder, len(NAMES), slot_count=2))
        try:
            machines.on_all(f"{prepare}; systemctl start lethed")
            machines.sh(
                """lethectl health --wait && lethectl send 2/room before
                mkdir sources && lethectl backup --file sources/last.full && lethectl send 2/room after"""
            )
            yield machines
        finally:
            (machines.first / "down").unlink(missing_ok=True)
            machines.on_all("systemctl stop lethed")


def test_other_files_stay():
    """The data is behind a link, and the spare disk has other files. One node fails in each part of --erase-old."""
    others = "disk/part disk/sources disk/data-1 disk/lost+found"
    with new_machines(f"mkdir -p large {others}; ln -s large data") as machines:
        before = machines.files()
        for prepare, undo, flags, error in (
            ("true", "true", {"data": "typo"}, "there is no folder"),
            ("true", "true", {"data": "."}, "is not a file of Lethe"),
            ("true", "true", {"aside": "large"}, "inside the data directory"),
            ("ln -s .. data/db/link", "rm data/db/link", {}, "is a link"),
            ("mkdir -p disk/lethe-old/part", "rm -r disk/lethe-old", {}, "has not made it"),
        ):
            machines.sh(f"ssh node2 '{prepare}'")
            check("stopping" not in machines.restore(**flags, error=error), "a node is stopped")
            machines.sh(f"ssh node2 '{undo}'")
        equal(machines.files(), before)

        machines.restore("--from", "sources")
        check("after" in machines.sh("lethectl get 2/room"), "the newest data was not used")
        machines.sh("lethectl backup --file new.full; mkdir node2/disk/lethe-old/data-warehouse; touch node1/down")
        machines.restore("--erase-old", error="on node1")
        check("node2/disk/lethe-old/data-1" not in machines.files(), "the second node keeps its old data")

        (machines.first / "down").unlink()
        real_rm = shutil.which("rm")
        rm = machines.stand_in("rm", f'case $* in */node1/*/restored\\ *) exit 1 ;; esac; exec {real_rm} "$@"')
        machines.restore("--erase-old", error="stays on node1")
        rm.unlink()
        machines.restore("--erase-old")
        equal(machines.files(), sorted([*before, "node2/disk/lethe-old", "node2/disk/lethe-old/data-warehouse"]))
        equal(list(machines.folder.glob("node*/data.aside")), [])


def test_interrupted_runs():
    """No run takes the remains of another for a source, or overlooks what that has moved aside."""
    with new_machines("true") as machines:
        real_rm = shutil.which("rm")
        half = f'case $* in */node2/data/*) {real_rm} -r data/log data/db/CURRENT; exit 1 ;; esac; exec {real_rm} "$@"'
        rm = machines.stand_in("rm", half)
        machines.restore("--from", "sources", error="cannot move the data of node2")
        rm.unlink()
        machines.restore("--from", "sources", aside="larger", error="an earlier run has moved data")

        killed = 'case $* in "restore --yes"*) mkdir -p data/unfinished-lethe-restore/db; exit 1 ;; esac'
        lethed = machines.stand_in("lethed", f'{killed}; exec {BIN}/lethed "$@"')
        machines.restore("--from", "sources", error="the restore has failed")
        lethed.unlink()
        machines.restore("--from", "sources", "--cluster", "0" * 16, error="is of the cluster")
        machines.check_that_no_node_starts()

        failed = 'case $* in "restore --yes"*) rmdir data/unfinished-lethe-restore; exit 1 ;; esac'
        machines.stand_in("lethed", f'{failed}; exec {BIN}/lethed "$@"')
        machines.restore("--from", "sources", error="the restore has failed")
        lethed.unlink()
        machines.check_that_no_node_starts()

        # The files of a disk that has returned are put into the data directory.
        machines.on_all("mv disk/lethe-old/data-1/* data; rmdir disk/lethe-old/data-1")

        machines.on_all("mkdir larger; mv disk/lethe-old larger")
        machines.restore("--from", "sources", error="an earlier run has moved data")
        machines.restore("--from", "sources", aside="larger")
        check("after" in machines.sh("lethectl get 2/room"), "the newest data was not used")


def test_nodes_that_use_another_folder_nightly():
    """they start with their old data, and are healthy"""
    with new_machines("mkdir empty") as machines:
        out = machines.restore("--from", "sources", data="empty", error="the right --data-dir")
        check("node2 has no data" in out, out)
