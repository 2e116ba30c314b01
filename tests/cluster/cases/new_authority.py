# SPDX-License-Identifier: Apache-2.0
"""A cluster that has revoked a certificate runs the commands of "Replace the authority" in docs/security.md, while
clients send and read. After each step a node restarts, so that it makes new connections with the files of that step."""
import os
import pathlib
import re
import shutil
import ssl
import threading

from tests.lib import ROOT
from tests.lib import run as run_program
from tests.lib.context import PATIENCE, expect, wait_until
from tests.lib.guides import stop_at_failure

from .access import make_certs, secure

TITLE = "the authority is replaced after a revocation, while clients are connected"
CI_SECONDS = SECONDS = 10
PATH = "/v1/channels/2/room/messages"
# Here the machine dbN is the folder N.
REPLACED = {
    "cd ~/orders\n": "",
    "/usr/share/lethe/": os.path.join(ROOT, "scripts", ""),
    "orders db1=db1.example.org db2=db2.example.org db3=db3.example.org": "test 1 2 3",
    "db1 db2 db3": "1 2 3",
    "scp ": "cp ",
    "root@$node.example.org:/etc/lethe": "$node",
}


def steps_of_the_guide():
    page = pathlib.Path(ROOT, "docs/security.md").read_text(encoding="utf-8")
    section = page.partition("### Replace the authority")[2].partition("\n## ")[0]
    for old, new in REPLACED.items():
        expect(old in section, f"the guide no longer has '{old}'")
        section = section.replace(old, new)
    return re.findall(r"^```sh\n(.*?)^```", section, re.M | re.S)


def install(cluster, home):
    """Gives each node its own files, as install.md does, and a list that revokes a fourth node."""
    certs = home / "certs"
    make_certs(certs, "test", "1", "2", "3", "4")
    run_program(["scripts/make-certs", "--revoke", certs, "4"])
    secure(cluster, certs)

    for node in cluster.nodes:
        folder = home / str(node.id)
        folder.mkdir()
        own = {
            "certificate": str(shutil.copy(certs / f"node-{node.id}.crt", folder / "node.crt")),
            "key": str(shutil.copy(certs / f"node-{node.id}.key", folder / "node.key")),
        }
        shared = {
            "authority": shutil.copy(certs / "ca.crt", folder),
            "revoked": shutil.copy(certs / "revoked.crl", folder),
        }
        node.settings["http"]["tls"] = own
        node.settings["cluster"]["tls"] = own | shared
        node.write_config()


class Application(threading.Thread):
    """Sends and reads at one node, on new connections. It repeats a request only after 503 or 504, which an election
    can cause. A refused certificate or a broken connection is a fault."""

    def __init__(self, node):
        super().__init__(daemon=True)
        self.node, self.must_end, self.sent, self.fault = node, threading.Event(), 0, None

    def run(self):
        try:
            while not self.must_end.wait(0.02):
                text = f"{self.node.id}-{self.sent}"
                body = {"payload": text, "client_msg_no": text}
                reply = self.node.insist("POST", PATH, body)
                expect(reply.status in (200, 201), f"{reply}")
                message = self.node.insist("GET", f"{PATH}/{reply.json['message_seq']}", expect=200)
                expect(message.json["payload"] == text, f"{message}")
                self.sent += 1
        except Exception as fault:
            self.fault = fault

    def wait_served(self):
        before = self.sent
        wait_until(lambda: self.fault or self.sent > before + 1, PATIENCE, f"node {self.node.id} serves its client")
        expect(not self.fault, f"the client of node {self.node.id}: {self.fault!r}")


def reloads(node):
    log = node.log_text()
    return log.count("reloaded the certificate for peers"), log.count("reloaded the certificate expiry")


def follow_step(cluster, home, commands):
    """Runs a step, and waits as the guide says. Then the clients get the authorities of that step."""
    before = {node: reloads(node) for node in cluster.nodes}
    run_program(["sh", "-ec", stop_at_failure(commands)], PATIENCE, False, home)

    changes_http = "node.crt" in commands
    for node, (for_peers, for_clients) in before.items():
        wait_until(lambda: reloads(node)[0] > for_peers, PATIENCE, f"node {node.id} reloads its files")
        if changes_http:
            wait_until(lambda: reloads(node)[1] > for_clients, PATIENCE, f"node {node.id} shows its new certificate")

    for node in cluster.nodes:
        node.trust = ssl.create_default_context(cafile=home / "certs/ca.crt")


def run(context):
    home = pathlib.Path(context.directory)
    cluster = context.cluster(3, slot_count=2)
    install(cluster, home)
    old_authority = (home / "certs/ca.crt").read_text()
    *steady, restarted = cluster.start().settle().nodes

    applications = [Application(node) for node in steady]
    try:
        for application in applications:
            application.start()

        for commands in steps_of_the_guide():
            follow_step(cluster, home, commands)
            expect(restarted.stop() == 0, "the node has not stopped cleanly")
            restarted.start().wait_ready(path="/readyz")
            for application in applications:
                application.wait_served()
    finally:
        for application in applications:
            application.must_end.set()
            application.join()

    for node in cluster.settle().nodes:
        expect(old_authority not in (home / str(node.id) / "ca.crt").read_text(), "the old authority is still trusted")
        expect(cluster.metric(node, "peer_certificate_refused_total") == 0, f"node {node.id} has refused a peer")
    context.note(f"{sum(one.sent for one in applications)} messages sent and read")
