# SPDX-License-Identifier: Apache-2.0
"""A backup is restored with --hold after its messages have expired by a rule, a limit and a ttl. All can be read and
exported, also after the cluster has grown. A wrong rule is corrected, and the lift then deletes what it has counted."""
import json
import os

from tests.lib import LETHECTL, PATIENCE, check, equal, retry, wait_until
from tests.lib.members import wait_done
from tests.lib.preload import Preload
from tests.lib.programs import run as run_program
from tests.lib.rescue import back_up, joiner, lethed, restore, served, whole_channel

TITLE = "a restore under a hold deletes nothing until the hold is lifted"
CI_SECONDS = 15
SECONDS = 15
SLOTS, CHANNELS, HOLDS_MAX = 4, 12, 256
KINDS = ("rule", "limit", "ttl", "court")
NAMES = [f"{kind}{i}" for kind in KINDS for i in range(CHANNELS)]
HOLDS = "/v1/admin/holds"


def fill(node):
    served(node, "PUT", "/v1/retention/wrong", {"channel_prefix": "rule", "max_age": "1d"})
    served(node, "PUT", HOLDS + "/court", {"channel_prefix": "court", "reason": "lawsuit"})
    for name in NAMES:
        ttl = {"ttl": "1d"} if name.startswith(("ttl", "court")) else {}
        node.ask("POST", f"/v1/channels/2/{name}/messages", {"payload": name, **ttl}, expect=201)
        if name.startswith("limit"):
            served(node, "PUT", f"/v1/channels/2/{name}/retention", {"max_age": "1d"})


def readable(node):
    return [name for name in NAMES if whole_channel(node, (2, name))[0]]


def check_all_readable(node):
    equal(readable(node), NAMES, "the pages")
    for words in ("export", "--all"), ("messages", "export", "--all"):
        command = [LETHECTL, *words, "--file", "-", "--server", node.address]
        lines = retry(lambda: run_program(command, 120), PATIENCE, "an export")[1].splitlines()
        equal(sorted(one["payload"] for one in map(json.loads, lines) if "payload" in one), sorted(NAMES), words)


def check_refusals(context, node, backup):
    into = os.path.join(context.directory, "refused")

    def refuses(source, name, text):
        code, _ = lethed("restore", "--from", source, "--data-dir", into, "--yes", "--hold", name, text=text)
        check(code != 0 and not os.path.exists(into), f"--hold '{name}' has restored something")

    refuses(backup, "court", "already have a legal hold 'court'")
    for name in "", "no good":
        refuses(backup, name, "the name of a hold must have")
    for i in range(HOLDS_MAX - 1):
        served(node, "PUT", f"{HOLDS}/h{i}", {"channel_type": 9, "reason": "r"})
    refuses(back_up(context, [node], "full-table"), "one-more", "have 256 legal holds")
    lethed("restore", "--from", backup, "--data-dir", into, code=2, text="add --hold NAME")


def check_slots_without_source(context, backup):
    cut = os.path.join(context.directory, "cut")
    with open(backup, "rb") as whole, open(cut, "wb") as file:
        file.write(whole.read(os.path.getsize(backup) // 2))
    node = restore(context, "partial", [cut], SLOTS, "--hold", "reading", "--accept-missing-slots")
    node.start().wait_ready()

    check(0 < len(served(node, "GET", "/v1/channels?limit=1000")["channels"]) < len(NAMES), "no slot is lost")
    for name in NAMES:
        served(node, "POST", f"/v1/channels/2/{name}/messages", {"payload": "new"})
        served(node, "POST", f"/v1/channels/2/{name}/deletes", {"keep": 0}, status=423)
    node.stop()


def start_later(node):
    clock = Preload(node)
    clock.clock(5 * 86400)
    return node.start(clock.wrapper)


def run(context):
    node = context.single(slot_count=SLOTS)[1].start().wait_ready()
    fill(node)
    backup = back_up(context, [node])
    check_refusals(context, node, backup)
    node.stop()
    check_slots_without_source(context, backup)

    first = restore(context, "restored", [backup], SLOTS, "--hold", "reading")
    others = [joiner(context, f"joiner{i}", i, first) for i in (2, 3)]
    members = sorted({member for node in others for member in node.settings["cluster"]["members"]})
    start_later(first).wait_ready()
    check_all_readable(first)
    holds = served(first, "GET", HOLDS)["holds"]
    listed = [(one["name"], one["channel_prefix"], one["complete"]) for one in holds]
    equal(listed, [("court", "court", True), ("reading", None, True)])

    # The cluster grows to three nodes, and the new ones then lead all slots.
    first.stop()
    for node in first, *others:
        node.settings["cluster"]["members"] = members
        node.write_config()
        start_later(node)
    first.wait_ready()
    wait_until(lambda: len(served(first, "GET", "/v1/admin/placement")["nodes"]) == 3, PATIENCE, "three members")
    wait_done([first])
    first.stop()
    check_all_readable(others[0])

    def count():
        return served(others[0], "DELETE", HOLDS + "/reading?dry_run=true")["message_count"]

    wait_until(lambda: count() == 3 * CHANNELS, PATIENCE, "the dry run counts all but the other hold")
    check(others[0].insist("DELETE", "/v1/retention/wrong").status in (200, 404), "the rule is not removed")
    equal(count(), 2 * CHANNELS)
    check(others[0].insist("DELETE", HOLDS + "/reading?reason=read").status in (200, 404), "the hold is not lifted")
    left = [name for name in NAMES if name.startswith(("rule", "court"))]
    wait_until(lambda: readable(others[1]) == left, PATIENCE, "only the limits and ttls delete their messages")
