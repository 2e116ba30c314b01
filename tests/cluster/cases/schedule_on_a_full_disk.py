# SPDX-License-Identifier: Apache-2.0
"""A node that refuses even deletes issues no stamp. The schedule saves backups then, and afterwards."""
import os
import pathlib

from tests.lib import BIN, PATIENCE, ROOT, check, equal, faults, wait_until
from tests.lib.context import Context
from tests.lib.programs import run as run_program

TITLE = "backups go on while a node's disk is full"
CI_SECONDS = 4
SECONDS = 4
ROOM = "/v1/channels/2/room/messages"
STORAGE = {"memory_bytes": "8MiB", "soft_free_bytes": "24MiB", "hard_free_bytes": "8MiB", "ballast_bytes": 0}


def run(context: Context) -> None:
    _, node = context.single(slot_count=1, settings={"storage": STORAGE})
    disk, place = faults.SmallDisk(context, node.data_dir, 80), pathlib.Path(context.directory, "place")
    place.mkdir()

    def save() -> tuple[int, str]:
        environment = {"PATH": f"{BIN}:{os.environ['PATH']}", "LETHE_SERVER": node.address, "BACKUP_PLACE": str(place)}
        code, _, err = run_program([os.path.join(ROOT, "scripts/ops/backup"), "save"], 240, True, **environment)
        return code, err

    node.start().wait_ready()
    node.insist("POST", ROOM, {"payload": "kept"}, expect=201)
    equal(save(), (0, ""))
    disk.fill(0)
    wait_until(lambda: node.ask("DELETE", f"{ROOM}/1").status == 507, PATIENCE, "deletes are refused")
    code, err = save()
    check(code == 1 and "has no stamp" in err and len(list(place.glob("*.diff"))) == 1, code, err)

    disk.empty()
    wait_until(lambda: node.ask("POST", ROOM, {"payload": "later"}).status == 201, PATIENCE, "sends work again")
    equal(save(), (0, ""))
