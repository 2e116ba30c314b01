# SPDX-License-Identifier: Apache-2.0
"""Follows the guides for operators word for word, with the Debian package, on machines with systemd.

  python3 -m tests.system.package.guides [--base NAME] [--project NAME]

The first line of each ```sh block of a guide says where it runs, and as which user. Each guide begins with new shells.
Between the blocks, a test causes the faults and checks what the guide promises. See run.py for the packages and --base.
"""
import json
import sys

from tests.lib import check, equal, retry
from tests.lib.guides import YOURS, backup_command, blocks_of, cron_command
from tests.system.docker.engine import run_in_turn

from .machines import YOU, Machines
from .run import read_options

PATIENCE = 120
ROOM = "2/room-test"
FULL = "/usr/share/lethe/ops/backup save --full"
DIFFERENTIAL = "/usr/share/lethe/ops/backup save"


def server(node):
    return f"https://{node}.example.org:5001"


def get(site, node, path):
    return json.loads(
        site.as_you(f'curl -sSf --cacert $LETHE_CACERT -H "Authorization: Bearer $LETHE_TOKEN" {server(node)}{path}')
    )


def send(site):
    site.sent += 1
    text = f"text-{site.sent}-end"
    retry(
        lambda: site.as_you(f"lethectl send {ROOM} {text} --from-uid ann --client-msg-no {text}"),
        PATIENCE,
        "a send succeeds",
    )
    site.messages.append(text)


def delete_oldest(site):
    oldest = json.loads(site.as_you(f"lethectl get {ROOM} -o json"))["messages"][0]
    site.as_you(f"lethectl delete {ROOM} {oldest['message_seq']} --yes")
    site.messages.remove(oldest["payload"])


def check_messages(site, nodes=None):
    """The copy of each node has what was acknowledged, and nothing that was deleted."""

    def has_them(node):
        page = get(site, node, f"/v1/channels/{ROOM}/messages?consistency=local")
        equal([message["payload"] for message in page["messages"]], site.messages, f"the messages of {node}")
        return True

    for node in nodes or site.nodes:
        retry(lambda: has_them(node), PATIENCE, f"{node} has the messages")


def erase(site, person):
    text = site.beside_cron(f"lethectl erase {person} --file {person}.json --keys keys.txt --yes")
    check("VALID: 1 message was erased" in text, text)


def check_serves(site):
    """The cluster takes messages, and keys.txt has the keys of all its nodes."""
    check_messages(site)
    send(site)
    person = f"person-{site.sent}"
    site.as_you(f"lethectl send 2/room-erased secret --from-uid {person}")
    erase(site, person)
    check_messages(site)


def lose_data(site, node):
    site.sh(node, "systemctl kill --signal KILL lethed; systemctl stop lethed")
    site.empty_volume(node)


def wait_for_token(site, name, status):
    for node in site.nodes:
        retry(
            lambda: site.as_you(
                f'curl -s -o /dev/null -w "%{{http_code}}" --cacert $LETHE_CACERT -H "Authorization: Bearer '
                f'$(cat certs/{name}.token)" {server(node)}/v1/channels/{ROOM}/messages'
            )
            == str(status),
            PATIENCE,
            f"{node} replies {status} to {name}",
        )


# ---- tests; each continues with the state of the previous one ------------------------------------


def install(site):
    """three nodes serve with TLS and tokens, and warn of nothing in their configuration"""
    site.start(YOURS, "db1", "db2", "db3")
    site.follow("install.md")
    for node in site.nodes:
        equal(
            site.sh(node, "runuser -u lethe -- lethed --config /etc/lethe/lethe.yaml --check-config"),
            "the configuration is valid",
            f"the configuration of {node}",
        )
        check("unencrypted" not in site.sh(node, "journalctl -u lethed"), f"{node} warns")
        equal(
            site.as_you(f"curl -s -o /dev/null -w '%{{http_code}}' --cacert $LETHE_CACERT {server(node)}/v1/cluster"),
            "401",
            "the status without a token",
        )
    for _ in range(8):
        send(site)
    check_serves(site)


def tokens(site):
    """a token is added, rotated and revoked, and the certificates are renewed, without a restart"""

    def state(script):
        return [site.sh(node, script) for node in site.nodes]

    pids = state("systemctl show -p MainPID lethed")
    with site.guide("tokens.md") as step:
        step()
        wait_for_token(site, "app-1", 200)
        step()
        wait_for_token(site, "app-2", 200)
        wait_for_token(site, "app-1", 200)
        step()
        wait_for_token(site, "app-1", 401)
        wait_for_token(site, "app-2", 200)
        old = state("cat /etc/lethe/node.crt")
    for node, before in zip(site.nodes, old):
        new = site.as_you(f"cat certs/node-{node}.crt")
        check(new != before, f"{node} has no new certificate")
        retry(
            lambda: new in site.as_you(f"openssl s_client -connect {node}.example.org:5001 </dev/null", may_fail=True),
            PATIENCE,
            f"{node} presents its new certificate",
        )
    equal(state("systemctl show -p MainPID lethed"), pids, "the processes")
    check_serves(site)


def monitor(site):
    """the cluster is healthy, and its replicas are equal"""
    site.follow("monitor.md")


def back_up(site):
    """the commands, the timer and the line for cron write a full and a differential backup"""
    site.follow("back-up.md", without="### S3")
    link, enable = (line.removeprefix("$ ") for line in blocks_of("back-up.md", "console")[0].splitlines())
    site.as_you(link)
    site.sh(YOURS, f"USER={YOU}; {enable.removeprefix('sudo ')}")
    site.as_you("lethectl send 2/room-erased secret --from-uid timed")
    erase(site, "timed")
    site.sh(YOURS, f"systemctl disable --now lethe-backup@{YOU}.timer && systemctl start lethe-backup@{YOU}")

    site.crontab = cron_command("back-up.md")
    site.as_cron(site.crontab)
    site.as_cron(backup_command())
    site.as_you("lethectl backup verify backups/*.full && lethectl backup verify $(ls backups/*.diff | tail -n 1)")


def lose_a_volume(site):
    """a node with an empty volume replaces itself"""
    old = get(site, "db2", "/version")["node"]
    lose_data(site, "db2")
    send(site)
    delete_oldest(site)
    site.follow("lose-a-volume.md")
    check(get(site, "db2", "/version")["node"] != old, "db2 has kept its id")
    site.as_you("lethectl status")
    check_serves(site)


def restore(site):
    """all nodes are lost; the backups are restored, without the message that was deleted after the full one"""
    site.as_you(FULL)
    send(site)
    delete_oldest(site)
    site.as_you(f"{DIFFERENTIAL}; lethectl send {ROOM} after-the-backup")
    for node in site.nodes:
        lose_data(site, node)
    site.follow("restore.md")
    check_serves(site)


def lose_the_majority(site):
    """the last node and the backups give a cluster, without the message whose delete that node has missed"""
    site.sh("db3", "systemctl stop lethed")
    retry(lambda: site.as_you(DIFFERENTIAL) or True, PATIENCE, "two nodes serve")
    delete_oldest(site)
    site.as_you(DIFFERENTIAL)
    lose_data(site, "db1")
    lose_data(site, "db2")
    for node in site.nodes:
        site.sh(node, "systemctl start lethed")
    site.follow("restore.md")
    check_serves(site)


def grow(site):
    """five nodes survive the loss of two"""
    site.start("db4", "db5")
    site.follow("grow.md")
    for node in site.nodes:
        config = site.sh(node, "lethed --config /etc/lethe/lethe.yaml --print-config")
        check("replica_count: 5 " in config, f"a restore on {node} would not give five replicas")
    check_serves(site)
    for node in ("db1", "db2"):
        site.sh(node, "systemctl stop lethed")
    send(site)
    for node in ("db1", "db2"):
        site.sh(node, "systemctl start lethed")
    check_messages(site)


def upgrade(site):
    """all five nodes run the next version, with its features"""
    version = f"{site.version}+next"
    for host in [YOURS, *site.nodes]:
        site.put_package(host, version)
    with site.guide("upgrade.md") as step:
        step()
        equal(
            {get(site, node, "/version")["version"] for node in site.nodes},
            {site.version},
            "the versions before the restart",
        )
        step()
        equal(
            {get(site, node, "/version")["version"] for node in site.nodes}, {version}, "the versions after the restart"
        )
        before = get(site, "db1", "/v1/cluster")["feature_level"]
    retry(lambda: get(site, "db1", "/v1/cluster")["feature_level"] > before, PATIENCE, "the feature level has risen")
    check_serves(site)


TESTS = [
    install,
    tokens,
    monitor,
    back_up,
    lose_a_volume,
    restore,
    lose_the_majority,
    grow,
    upgrade,
]

if __name__ == "__main__":
    sys.exit(run_in_turn(TESTS, read_options(__doc__, "lethe-guides-test"), Machines))
