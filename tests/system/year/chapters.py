# SPDX-License-Identifier: Apache-2.0
"""The large events in the life of the cluster. The operator follows the guides. Each takes one day or more."""
import json
import os
import shutil
import ssl
import time

from tests.lib import BUILD, NEXT, PATIENCE, check, equal, free_port, wait_until
from tests.lib.guides import YOURS, blocks_of

from .model import HOUR, LIMIT_S, marks_in

MEMBERS = "db1.example.org:11110, db2.example.org:11110, db3.example.org:11110"  # as in install.md
SERVERS = "https://db1.example.org:5001,https://db2.example.org:5001,https://db3.example.org:5001"
IN_ORDERS = "# on your machine\ncd ~/orders\n"  # for a reader who begins in the middle of a guide
TRUST_S = 90  # until a node is trusted after its first lasting fault
GUIDE_TOKENS = "read@2/room-,write@2/room-"


def token_guide(tenant):
    """tokens.md, with the names and the roles of this team."""
    number = tenant.token_number
    names = {"app-1": f"{tenant.name}-{number}", "app-2": f"{tenant.name}-{number + 1}"}
    return names | {"--name app ": f"--name {tenant.name} ", GUIDE_TOKENS: tenant.roles()}


def wait_for_token(site, token, status):
    """The nodes notice a changed file within a few seconds."""

    def status_at(node):
        return node.ask("GET", "/v1/retention", headers={"Authorization": "Bearer " + token}).status

    for node in site.nodes:
        wait_until(lambda: status_at(node) == status, PATIENCE, f"{node.name} replies {status} to a token", 0.2)


def install(life):
    """The first day: one node with TLS, a token for each team, and the first backup."""
    site = life.site
    site.nodes = site.machines[:1]
    site.follow("install.md", {three: three.split(",")[0] for three in (MEMBERS, SERVERS)})
    site.read_credentials()
    life.save_keys()

    for tenant in life.tenants:
        with site.guide("tokens.md", token_guide(tenant)) as step:
            step(0)
    for tenant in life.tenants:
        wait_for_token(site, tenant.token(), 200)
    site.follow("back-up.md", without="### S3")


def grow_from_one(life):
    """db1 lists two more nodes, and adds them when it has restarted."""
    site = life.site
    with life.day("growth from one node", changes_keys=True):
        site.follow("one-to-three.md", before="## A node without an installation")
        site.nodes = site.machines[:3]
        site.read_credentials()

    for tenant in life.tenants:
        tenant.connect()


def rotate_secrets(life):
    """One team gets a new token, and all nodes get new certificates."""
    site, tenant = life.site, life.random.choice([tenant for tenant in life.tenants if tenant.is_limited])
    with site.guide("tokens.md", token_guide(tenant) | {"# on your machine\n": IN_ORDERS}) as step:
        old_token = tenant.token()
        with life.day("a new token"):
            step(1)
            wait_for_token(site, tenant.token(tenant.token_number + 1), 200)

        # The application is deployed with the new token, in the middle of an erasure.
        tenant.settle()
        tenant.do_erase_user()
        tenant.token_number += 1
        tenant.connect()

        # A rotated token keeps its consumer and its jobs: the new secret confirms, and gets the certificate.
        tenant.settle()

        with life.day("new certificates"):
            step(2)
            wait_for_token(site, old_token, 401)
            replace_certificates(site)


def renew_certificates(life):
    """TLS certificates last a year, so those of an early rotation would expire soon after the end of the life."""
    with life.day("new certificates"):
        replace_certificates(life.site)


def replace_certificates(site):
    old_certificate = site.text_of("certs", "node-db1.crt")
    with site.guide("tokens.md", {"# on your machine\n": IN_ORDERS}) as step:
        step(3)
    check(site.text_of("certs", "node-db1.crt") != old_certificate, "db1 has got no new certificate")
    wait_until(lambda: is_renewed(site), PATIENCE, "all nodes present their new certificates", 0.2)


def is_renewed(site):
    presented = (ssl.get_server_certificate(("127.0.0.1", node.port)) for node in site.nodes)
    return all(text in site.text_of("certs", f"node-{node.name}.crt") for node, text in zip(site.nodes, presented))


def lose_a_volume(life):
    node = life.random.choice(life.site.nodes[1:])
    with life.day("a lost volume", changes_keys=True):
        node.crash()
        node.empty_volume()
        life.site.follow("lose-a-volume.md", {"# on db2": f"# on {node.name}"})


def restore_on_one_node(life):
    """A volume is lost, and the operator restores the backup on it, as other databases teach. The node serves nothing
    beside the others, which serve on. The operator then does what it says."""
    site, node = life.site, life.random.choice(life.site.nodes[1:])
    backup = life.auditor.full_backups()[-1]
    with life.day("a restore on one node", changes_keys=True):
        node.crash()
        node.empty_volume()
        site.tool("lethed", "restore", "--from", backup, "--data-dir", node.data_dir, "--yes")

        node.turn_on()
        node.must_run = False
        node.wait_ready(path="/livez")
        wait_until(lambda: b"start empty" in node.get("/readyz")[2], PATIENCE, f"{node.name} says what to do")
        node.crash()

        site.type_in(node.name, "mv /var/lib/lethe /var/tmp/restored && mkdir -m 700 /var/lib/lethe\n")
        site.follow("lose-a-volume.md", {"# on db2": f"# on {node.name}"})
        site.type_in(node.name, "rm -r /var/tmp/restored\n")


def upgrade(life):
    site = life.site
    level = site.nodes[0].insist("GET", "/v1/cluster", expect=200).json["feature_level"]
    site.put_package("new", NEXT, os.path.join(BUILD, "next", "bin", "lethectl"))
    with site.guide("upgrade.md") as step:
        with life.day("a rolling upgrade"):
            step(0)
            step(1)
        with life.day("the end of the upgrade"):
            step(2)

    def is_finalized():
        return site.nodes[0].insist("GET", "/v1/cluster", expect=200).json["feature_level"] > level

    wait_until(is_finalized, PATIENCE, "the feature level has risen")
    os.unlink(site.path("before-upgrade.full"))


def restore(life):
    """The applications rest, as the guide says, but their tails stay open, and their last erasures are unfinished."""
    with life.day("the evening before a restore"):
        pass
    for tenant in life.tenants:
        tenant.do_erase_user()
        for room in tenant.directs.values():
            tenant.await_expiry(room)

    life.record("restore")
    life.cron.run()
    life.site.follow("restore.md")
    life.save_keys()

    # A restore may have lost the last messages of a room, so no room counts as idle before it.
    for tenant in life.tenants:
        for room in tenant.directs.values():
            tenant.restart_idle_time(room)
        tenant.sweep_after_a_restore()


def grow_to_five_and_back(life):
    """Five nodes survive the loss of two. Then the cluster returns to three, by the table of the guide."""
    site = life.site
    three_nodes = site.text_of("lethe.yaml")
    with life.day("growth to five nodes", changes_keys=True):
        site.follow("grow.md")
        site.nodes = site.machines[:]
    life.auditor.audit()

    lost = life.random.sample(site.nodes[1:], 2)
    with life.day("two of five nodes crash"):
        for node in lost:
            node.crash()
    with life.day("they return"):
        for node in lost:
            node.turn_on()
        life.wait_healthy()
    life.auditor.audit()

    with life.day("back to three nodes", changes_keys=True):
        site.as_you("lethectl replica set-count 3\nlethectl node drain db2\nlethectl node undrain db2")
        for node in site.machines[3:]:
            site.as_you(f"lethectl node remove {node.name}")
            site.nodes.remove(node)
            node.crash()
            node.empty_volume()
        with open(site.path("lethe.yaml"), "w", encoding="utf-8") as file:
            file.write(three_nodes)
        site.as_you(
            "for node in db1 db2 db3; do scp lethe.yaml root@$node.example.org:/etc/lethe; done\n"
            "lethectl key list >keys.txt"
        )


def absence(life):
    """A node is down for days. In a whole year, that is longer than the delete log keeps its records."""
    node = life.random.choice(life.site.nodes[1:])
    with life.day("a node goes away"):
        node.crash()
    for _ in range(life.absence_days):
        life.ordinary_day()

    # Erasures wait for the node, so they are truly late.
    life.auditor.check_alerts(wanted=["LetheNodeDown"], allowed=["LetheWorkOverdue"])
    with life.day("the node returns"):
        node.turn_on()
        life.wait_healthy()


def sick_node(life):
    """The network of a node is slow for days. One alert says so, and the others lead until it is repaired."""
    site, node = life.site, life.random.choice(life.site.nodes)
    others = [other for other in site.nodes if other is not node]
    member = node.member_id()

    def count_leaders():
        life.look()
        slots = others[0].insist("GET", "/v1/slots", expect=200).json["slots"]
        return sum(slot["leader"] == member for slot in slots)

    began = time.monotonic()
    with life.day("a node falls sick"):
        life.faults.end_probations()
        life.faults.is_recent = False
        site.proxy.split([node.id], [other.id for other in others], delay=0.3)
        wait_until(lambda: count_leaders() == 0 and not node.is_ready("/readyz"), LIMIT_S, "it withdraws", 0.5)
    for _ in range(2):
        life.ordinary_day()

    life.auditor.check_alerts(wanted=["LetheNodeDegraded"])
    status = site.tool("lethectl", "status", may_fail=True)[1]
    check(f"node {member}: pings take" in status, status)
    with life.day("the node is repaired"):
        site.proxy.heal()
        wait_until(lambda: node.is_ready("/readyz"), TRUST_S, "it is trusted again", 0.5)
        life.faults.note_slow_links(began)


def read_an_old_backup(life):
    """A court asks for a message that has expired since yesterday's backup. The guide is followed from step 1 on."""
    site, spare = life.site, os.path.join(life.folder, "court")
    os.mkdir(spare)
    site.tool("lethectl", "send", "3/sales-1", "the offer", "--from-uid", "ann", "--ttl", "12h")
    site.tool("lethectl", "backup", "--file", os.path.join(spare, "old.full"))
    life.ordinary_day()
    wait_until(lambda: "the offer" not in site.tool("lethectl", "get", "3/sales-1")[1], PATIENCE, "it expires", 0.2)

    steps = "".join(blocks_of("read-an-old-backup.md", "sh")[1:]).replace(":5002", f":{free_port()}")
    site.type_in(YOURS, f"cd {spare}\ntrap 'kill $(jobs -p) 2>/dev/null || true' EXIT\n{steps}")
    with open(os.path.join(spare, "sales.ndjson"), encoding="utf-8") as file:
        equal([json.loads(line)["payload"] for line in file], ["the offer"], "the export of the old backup")
    shutil.rmtree(spare)


def wrong_delete(life):
    """A room is cleared by mistake, and that is noticed hours later. The operator follows the guide up to the import,
    which tests/system/recovery does too."""
    site, tenant = life.site, life.random.choice(life.tenants)
    room = tenant.archive  # nothing expires there
    file = room.messages[tenant.do_file(room)].file
    unwanted = tenant.send(room, tenant.new_message(tenant.name))
    leaver = tenant.any_user()
    tenant.fill(room, 2, leaver)
    life.ordinary_day(tenants=[other for other in life.tenants if other is not tenant])

    # Today's full backup is written. The next hour's first backup has a new message, but not the delete after it.
    tenant.fill(room, 1, tenant.name)
    all_marks = {message.mark for message in room.messages.values()}
    life.clocks.step(HOUR)
    life.cron.run()
    tenant.app("delete", room.channel, unwanted)
    room.remove([unwanted])
    life.clocks.step(60)

    # Before anyone notices the mistake, a user is erased, and the files are swept.
    began = time.strftime("%F %T UTC", time.gmtime(time.time()))
    mistake = tenant.app("clear", room.channel)["delete_id"]
    wanted = {message.mark for message in room.messages.values() if message.sender != leaver}
    room.remove(room.messages)
    tenant.fill(room, 1, tenant.name)  # "Where is everything?"
    tenant.erase_user(leaver)
    tenant.add_user()
    tenant.sweep()
    tenant.settle()
    for _ in range(2):
        life.clocks.step(HOUR)
        life.cron.run()

    replaced = {
        "2030-01-31 14:20 UTC": began,
        "--operator cleanup --since -2d -o ndjson": f"{room.channel} -o ndjson | grep '\"{mistake}\"'",
        "export 2/team": f"export {room.channel}",
        "lethectl import settings.ndjson --channel 2/team-restored": "true",
        "lethectl import merged.ndjson --channel 2/team-restored": "mkdir result && mv merged.ndjson result",
        ":5002": f":{free_port()}",
    }
    with site.guide("wrong-delete.md", replaced, without="### B. Much of the cluster") as step:
        for number in range(4):
            step(number)
        returned = all_marks & set(marks_in(site.path("repair", "result")))
        step(4)

    equal(returned, wanted, "what the guide brings back")
    check(tenant.app("download", file), "the file of a message that has returned is gone")
