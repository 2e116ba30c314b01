# SPDX-License-Identifier: Apache-2.0
"""Installs the package over that of the last release, as the guide for upgrades says, on machines with systemd.

  python3 -m tests.system.package.upgrade [--base NAME] [--project NAME]

RELEASED is the source of the last release; `make deb-upgrade-check` builds its package. The line for cron is the one
from the guide of that release, and is never changed. See run.py for the packages and --base.
"""
import os
import pathlib
import re
import sys

from tests.lib import equal, retry, wait_until
from tests.lib.guides import YOURS
from tests.system.docker.engine import run_in_turn

from .guides import PATIENCE, check_messages, check_serves, delete_oldest, erase, get, lose_data, send
from .machines import Machines
from .run import read_options

RELEASED = pathlib.Path(os.environ["RELEASED"])
LAST_VERSION = (RELEASED / "VERSION").read_text(encoding="utf-8").strip()
FINALIZE = "## 3. Finalize the upgrade"


def backups(site):
    return {name for name in site.as_you("ls backups").split() if name.endswith((".full", ".diff"))}


def check_saves(site):
    """After a send and an erasure, the schedule adds a backup, and keeps the full ones. A trial restore succeeds."""
    send(site)
    delete_oldest(site)
    before = backups(site)
    # Only an erasure makes a backup due at once. `lethectl erase` would need nodes of its own version.
    site.as_you("lethectl send 2/room-due secret && lethectl delete 2/room-due --all --erase --yes")

    def saves():
        site.as_cron(site.crontab)
        return backups(site) - before

    wait_until(saves, PATIENCE, "the schedule adds a backup")
    after = backups(site)
    equal({name for name in before - after if name.endswith(".full")}, set(), "the full backups that were removed")
    site.as_you(
        "/usr/share/lethe/ops/backup fetch trial; lethed restore --from trial --data-dir trial/data --yes; rm -r trial"
    )


def change_version(site, version):
    """Steps 1 and 2 of the guide. The schedule runs after each."""
    for host in [YOURS, *site.nodes]:
        site.put_package(host, version)
    with site.guide("upgrade.md", before=FINALIZE) as step:
        step()
        check_saves(site)
    equal({get(site, node, "/version")["version"] for node in site.nodes}, {version}, "the versions")
    check_saves(site)
    check_serves(site)


# ---- tests; each continues with the state of the previous one ------------------------------------


def last_release(site):
    """three nodes of the last release have messages, a certificate and a schedule of backups"""
    site.start(YOURS, "db1", "db2", "db3")
    site.follow("install.md")
    for _ in range(8):
        send(site)
    site.as_you("lethectl send 2/room-erased secret --from-uid early")
    erase(site, "early")

    site.follow("back-up.md", without="### S3")
    guide = (RELEASED / "docs/guides/back-up.md").read_text(encoding="utf-8")
    site.crontab = re.search(r"^```crontab\n(?:\S+ ){5}(.*)$", guide, re.M)[1]
    check_saves(site)


def restart(site):
    """the nodes get the new version, and the messages and the schedule stay"""
    change_version(site, site.version)


def go_back(site):
    """before the upgrade is finalized, the last release takes over again"""
    change_version(site, LAST_VERSION)


def finalize(site):
    """the whole guide raises the feature level; the schedule goes on, and the old certificate is valid"""
    for host in [YOURS, *site.nodes]:
        site.put_package(host, site.version)
    before = get(site, "db1", "/v1/cluster")["feature_level"]
    site.follow("upgrade.md")
    retry(lambda: get(site, "db1", "/v1/cluster")["feature_level"] > before, PATIENCE, "the feature level has risen")

    check_saves(site)
    check_serves(site)
    site.as_you("lethectl status; lethectl certificate verify early.json --keys keys.txt")


def restore(site):
    """all nodes are lost; the backups of both versions give the messages, and nothing that was erased"""
    site.as_cron(site.crontab)
    for node in site.nodes:
        lose_data(site, node)
    site.follow("restore.md")
    check_messages(site)
    equal(get(site, "db1", "/v1/channels/2/room-erased/messages")["messages"], [], "the erased messages")
    check_serves(site)


TESTS = [last_release, restart, go_back, finalize, restore]

if __name__ == "__main__":
    sys.exit(
        run_in_turn(TESTS, read_options(__doc__, "lethe-upgrade-test"), lambda options: Machines(options, LAST_VERSION))
    )
