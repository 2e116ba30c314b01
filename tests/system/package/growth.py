# SPDX-License-Identifier: Apache-2.0
"""Follows docs/guides/one-to-three.md word for word, from both of its beginnings, on machines with systemd.

  python3 -m tests.system.package.growth [--base NAME] [--project NAME]

guides.py follows the other guides for operators, and says how.
"""
import json
import sys

from tests.lib import check, equal, retry
from tests.lib.guides import YOURS, commands_of, cron_command
from tests.system.docker.engine import run_in_turn

from .guides import (
    DIFFERENTIAL,
    FULL,
    PATIENCE,
    ROOM,
    check_messages,
    check_serves,
    delete_oldest,
    get,
    send,
    server,
    wait_for_token,
)
from .machines import YOU, Machines
from .run import read_options

PAGE, LAST_SECTION = "one-to-three.md", "## A node without an installation"
# "A single node" in install.md.
ALONE = {
    " db2=db2.example.org db3=db3.example.org": "",
    ", db2.example.org:11110, db3.example.org:11110": "",
    "db1 db2 db3": "db1",
    ",https://db2.example.org:5001,https://db3.example.org:5001": "",
}
DEFAULT_NAME = {"make-certs certs orders": "make-certs certs lethe"}
CLONE = f"~{YOU}/lethe"
# The program of the consumer: it reads its feed, and confirms it.
CONSUME = """cursor=$(lethectl consumer show index -o json | jq -r .cursor) &&
cursor=$(lethectl changes --channel-type 5 --cursor "$cursor" | sed -n 's/^cursor *//p') &&
lethectl consumer set index --channel-type 5 --cursor $cursor"""


def erase(site, person):
    """Returns the output, whatever the verdict is."""
    return site.beside_cron(
        f"for room in $(seq 20); do lethectl send 2/room-$room secret --from-uid {person}; done; "
        f"lethectl erase {person} --file {person}.json --keys keys.txt --yes || test -e {person}.json"
    )


def check_valid(site, person, keys):
    text = site.as_you(f"lethectl certificate verify {person}.json --keys {keys} --from-uid {person}")
    check(text.startswith("VALID: "), text)


def settings(site):
    """What the guide promises to keep, beside messages and tokens."""
    consumers = json.loads(site.as_you("lethectl consumer list -o json"))["consumers"]
    return [site.as_you("lethectl retention list; lethectl hold list"), [one["name"] for one in consumers]]


def deleted_since(site, position):
    body = json.dumps({"channels": [{"channel_type": 2, "channel_id": ROOM[2:], "position": position}]})
    reply = site.as_you(
        f'curl -sSf --cacert $LETHE_CACERT -H "Authorization: Bearer $LETHE_TOKEN" {server("db3")}/v1/channels:sync '
        f"--json '{body}'"
    )
    return json.loads(reply)["channels"][0]["deleted"]


# ---- tests; each continues with the state of the previous one ------------------------------------


def install_one_node(site):
    """a single node has messages, a token, a rule, a hold, a consumer, backups and a certificate"""
    site.start(YOURS, "db1")
    site.follow("install.md", replaced=ALONE)
    site.type_in(YOURS, YOU, commands_of("tokens.md", {"db1 db2 db3": "db1"})[0])
    for _ in range(4):
        send(site)
    delete_oldest(site)
    site.as_you(
        "lethectl retention set logs --channel-type 3 --max-age 30d --yes; "
        "lethectl hold set lawsuit --channel-type 4 --reason test; "
        "lethectl consumer set index --channel-type 5; "
        f"mkdir backups; echo export BACKUP_PLACE=$PWD/backups >>lethe.env; . ./lethe.env; {FULL}"
    )
    site.crontab = f"{cron_command('back-up.md')} && {CONSUME}"
    erase(site, "before")
    check_valid(site, "before", "keys.txt")


def grow(site):
    """three nodes have all of that, and what was sent and deleted between the steps"""
    before, position = settings(site), get(site, "db1", f"/v1/channels/{ROOM}/messages")["position"]
    site.start("db2", "db3")
    with site.guide(PAGE, before=LAST_SECTION) as step:
        for _ in range(7):  # up to the start of the new nodes
            step()
            send(site)
        delete_oldest(site)
        retry(lambda: len(get(site, "db1", "/v1/cluster")["nodes"]) == 3, PATIENCE, "db1 has added the nodes")
        erase(site, "meanwhile")

    text = retry(lambda: site.as_you("lethectl check; lethectl status"), PATIENCE, "the checks of step 5 succeed")
    check("64 equal on all replicas" in text and "3 of 3 up in every slot" in text, text)
    check_messages(site)
    wait_for_token(site, "app-1", 200)
    equal(settings(site), before, "the rules, holds and consumers")
    equal(deleted_since(site, position), [{"start_seq": 2, "end_seq": 2}], "the deletes since an old position")


def certificates_are_valid(site):
    """the guide is right for certificates from before, during and after the growth"""
    check_valid(site, "before", "keys-1-replica.txt")
    erase(site, "after")
    check_valid(site, "after", "keys.txt")
    text = site.as_you("lethectl certificate verify before.json --keys keys.txt || [ $? = 8 ]")
    check("CANNOT BE CHECKED" in text, text)
    check_valid(site, "meanwhile", "keys.txt")


def serves_without_the_first_node(site):
    """db1 is down: the others serve, and the backups continue the full one of the single node"""
    site.sh("db1", "systemctl stop lethed")
    send(site)
    check_messages(site, ["db2", "db3"])
    retry(lambda: site.as_you(DIFFERENTIAL) or True, PATIENCE, "a differential backup succeeds")
    text = site.as_you("lethed restore --from backups --data-dir trial --yes")
    check(f"Restored {len(site.messages) + 1} messages" in text, text)  # and the greeting of install.md


def install_a_node_of_the_readme(site):
    """on new machines: a node that ran without any configuration gets an installation, and keeps its data"""
    site.down()
    site.nodes, site.messages, site.crontab = [], ["first"], None
    site.start(YOURS, "db1")
    site.type_in("db1", "root", commands_of("install.md")[0])
    text = site.type_in(
        "db1",
        YOU,
        f"""mkdir -p {CLONE}/build
        cd {CLONE}
        lethed --data-dir build/data 2>log &
        lethectl health --wait={PATIENCE}s
        lethectl send {ROOM} first
        lethectl send 2/room-1 secret --from-uid before
        lethectl key list >keys.txt
        lethectl erase before --file before.json --keys keys.txt --yes
        kill $!
        wait $!
        """,
    )
    check("VALID: 1 message" in text, text)

    site.type_in("db1", "root", commands_of(PAGE)[-1])
    changes = DEFAULT_NAME | {"name: orders": "name: lethe", "lethectl send 2/room-1 hello\n": ""}
    site.follow("install.md", replaced=ALONE | changes)
    check_messages(site)


def grow_that_node(site):
    """it grows to three, and its first certificate stays valid"""
    site.start("db2", "db3")
    site.follow(PAGE, replaced=DEFAULT_NAME, before=LAST_SECTION)
    check_serves(site)
    site.as_you(f"ssh root@db1.example.org 'cd {CLONE} && tar -c before.json*' | tar -x")
    check_valid(site, "before", "keys-1-replica.txt")


TESTS = [
    install_one_node,
    grow,
    certificates_are_valid,
    serves_without_the_first_node,
    install_a_node_of_the_readme,
    grow_that_node,
]

if __name__ == "__main__":
    sys.exit(run_in_turn(TESTS, read_options(__doc__, "lethe-growth-test"), Machines))
