# SPDX-License-Identifier: Apache-2.0
"""The script of the last release begins a schedule of backups on a node of that release. The schedule goes on through
each step of the upgrade, and of the way back. Once the upgrade is finalized, a snapshot from before it does not fit."""
import os
import pathlib
import shutil

from tests.lib import BIN, BUILD, LETHED, PATIENCE, ROOT, Skip, check, equal, wait_until
from tests.lib.context import Context
from tests.lib.programs import RELEASED
from tests.lib.programs import run as run_program

from .upgrade_from_release import FINALIZE, restart_as

TITLE = "a schedule of backups of the last release goes on"
CI_SECONDS = 4
SECONDS = 4
ROOM = "/v1/channels/2/room/messages"
OLD, NEW = (os.path.join(tree, "scripts/ops/backup") for tree in (os.path.join(BUILD, "released"), ROOT))


def run(context: Context) -> None:
    if not os.access(RELEASED, os.X_OK):
        raise Skip(f"no {RELEASED}: make cluster-tools, in a clone with its history")
    cluster, node = context.single(slot_count=2)
    place, empty, snapshot = (pathlib.Path(context.directory, name) for name in ("place", "empty", "snapshot"))
    place.mkdir()
    empty.mkdir()

    def save(script: str, folder: pathlib.Path = place) -> tuple[int, str]:
        environment = {"PATH": f"{BIN}:{os.environ['PATH']}", "LETHE_SERVER": node.address, "BACKUP_PLACE": str(folder)}
        code, _, err = run_program([script, "save", "--if-due"], 240, True, **environment)
        return code, err

    def check_releases(script: str) -> None:
        seq = node.insist("POST", ROOM, {"payload": "erased"}, expect=201).json["message_seq"]
        erasure = "/v1/deletes/" + node.insist("DELETE", f"{ROOM}/{seq}?erase=1", expect=200).json["delete_id"]
        equal(save(script), (0, ""), script)
        check(node.insist("GET", erasure, expect=200).json["backups"]["saved"], "the erasure is not released")
        code, err = save(NEW, empty)
        check(code == 1 and "in another place" in err and not os.listdir(empty), code, err)

    node.program = RELEASED
    cluster.start()
    check_releases(OLD)
    check_releases(NEW)
    for program, script in ((LETHED, NEW), (RELEASED, OLD), (LETHED, NEW)):
        restart_as(node, program).wait_ready()
        check_releases(script)
    node.stop()
    shutil.copytree(node.data_dir, snapshot)
    node.start().wait_ready()

    node.insist("POST", FINALIZE, {}, expect=202)
    wait_until(lambda: node.insist("GET", "/v1/cluster").json["feature_level"] >= 3, PATIENCE, "the new level")
    check_releases(NEW)
    equal(len(list(place.glob("*.full"))), 1, "the full backups")

    node.kill()
    shutil.rmtree(node.data_dir)
    snapshot.rename(node.data_dir)
    node.program = RELEASED
    node.start().wait_ready()
    code, err = save(NEW)
    check(code == 1 and "set back" in err, code, err)
