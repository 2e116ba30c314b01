# SPDX-License-Identifier: Apache-2.0
"""A single node lists two more nodes, and a user is erased before they have joined. The certificate says what it waits
for. It arrives after the growth, and is valid with the keys from before and after."""
import os

from tests.lib.context import PATIENCE, wait_until
from tests.lib.programs import LETHECTL
from tests.lib.programs import run as run_program
from tests.lib.rescue import served

TITLE = "a certificate from the middle of a growth fits the saved keys"
CI_SECONDS = 1
SECONDS = 1


def ctl(node, *words):
    return run_program([LETHECTL, *words, "--server", node.address], 4 * PATIENCE)[1]


def start_listing(node, members):
    node.settings["cluster"]["members"] = members
    node.write_config()
    node.start().wait_ready()


def run(context):
    first, *others = context.cluster(3, slot_count=2).nodes
    certificate, keys = (os.path.join(context.directory, name) for name in ("ann.json", "keys.txt"))
    members = first.settings["cluster"]["members"]
    start_listing(first, members[:1])
    served(first, "POST", "/v1/channels/2/room/messages", {"payload": "x", "from_uid": "ann"})
    saved = ctl(first, "key", "list")
    first.stop()
    start_listing(first, members)

    job = served(first, "POST", "/v1/messages:delete", {"from_uid": "ann", "erase": True})
    path = f"/v1/jobs/{job['id']}/certificate"
    wait_until(
        lambda: "until all nodes have joined" in first.ask("GET", path, expect=409).json["detail"],
        PATIENCE,
        "the certificate waits for the nodes",
        pause=0.2,
    )

    for node in others:
        node.start()
    wait_until(lambda: first.ask("GET", path).status == 200, 2 * PATIENCE, "the certificate arrives", pause=0.2)
    with open(certificate, "w", encoding="utf-8") as file:
        file.write(ctl(first, "certificate", "get", job["id"]))

    ctl(first, "health", f"--wait={3 * PATIENCE}s")
    with open(keys, "w", encoding="utf-8") as file:
        file.write(saved + ctl(first, "key", "list"))
    ctl(first, "certificate", "verify", certificate, "--keys", keys)
