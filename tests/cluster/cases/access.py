# SPDX-License-Identifier: Apache-2.0
"""Three nodes with TLS and tokens. Everything works as without them, each node records who deleted a
message, a node with a foreign certificate is refused, and certificates are replaced without a restart."""
import os
import shutil
import signal
import ssl
import subprocess
import time

from tests.lib.context import PATIENCE, expect, wait_until
from tests.lib.daemon import LETHED, Node, free_port

TITLE = "three nodes with mutual TLS, HTTPS and tokens"
CI_SECONDS = 4
SECONDS = 20


def make_certs(directory, *words):
    subprocess.run(["scripts/make-certs", directory, *words], check=True, capture_output=True)


def use_certs(node, directory):
    """Configures a node to use the certificates in this directory for nodes and clients."""
    own = {
        "certificate": os.path.join(directory, f"node-{node.id}.crt"),
        "key": os.path.join(directory, f"node-{node.id}.key"),
    }
    node.settings["http"]["tls"] = dict(own)
    node.settings["cluster"]["tls"] = dict(own, authority=os.path.join(directory, "ca.crt"))
    node.write_config()


def secure(cluster, certs):
    tokens = os.path.join(certs, "tokens")
    make_token = [LETHED, "token", "--file", tokens, "--name"]
    token = subprocess.run(
        [*make_token, "gdpr", "--roles", "read,write,delete,admin,metrics"], check=True, capture_output=True, text=True
    ).stdout.strip()
    for node in cluster.nodes:
        node.trust = ssl.create_default_context(cafile=os.path.join(certs, "ca.crt"))
        node.token = token
        node.settings["auth"] = {"tokens_file": tokens}
        use_certs(node, certs)


def ask(node, method, path, body, wanted):
    """It does not matter here if a message is stored twice."""
    return node.insist(method, path, body, expect=wanted).json


def check_stranger(context, cluster, victim):
    """Starts a process that claims to be a member, with a certificate of another authority."""
    foreign = os.path.join(context.directory, "foreign")
    make_certs(foreign, "test", str(victim.id))
    stranger = Node(
        os.path.join(context.directory, "stranger"),
        victim.id,
        {"cluster": dict(victim.settings["cluster"], listen=f"127.0.0.1:{free_port()}")},
    )
    use_certs(stranger, foreign)
    stranger.settings["http"].pop("tls")
    stranger.write_config()
    before = {n.id: cluster.metric(n, "peer_certificate_refused_total") for n in cluster.others(victim)}
    stranger.start()
    try:
        wait_until(
            lambda: all(
                cluster.metric(n, "peer_certificate_refused_total") > before[n.id] for n in cluster.others(victim)
            ),
            PATIENCE,
            "the foreign node is refused",
        )
        wait_until(
            lambda: "without a valid certificate" in cluster.others(victim)[0].log_text(),
            PATIENCE,
            "the refusal is logged",
        )
    finally:
        stranger.kill()


def check_new_certs(cluster, certs):
    """Replaces the certificate authority on all nodes. New links use the new certificates."""

    def expiry(node):
        return cluster.metric(node, "certificate_expiry_timestamp_seconds")  # for nodes and for clients

    before = {node.id: expiry(node) for node in cluster.nodes}
    for name in ("ca.crt", "ca.key"):
        os.unlink(os.path.join(certs, name))
    make_certs(certs, "test", "1", "2", "3")  # files with the same names
    subprocess.run(
        ["scripts/make-certs", "--days", "30", certs, "test", "1", "2", "3"], check=True, capture_output=True
    )
    for node in cluster.nodes:
        node.trust = ssl.create_default_context(cafile=os.path.join(certs, "ca.crt"))
        node.process.send_signal(signal.SIGHUP)

    def is_new(node):
        try:
            return expiry(node) < before[node.id]
        except ssl.SSLError:
            return False  # still the previous certificate

    wait_until(lambda: all(is_new(node) for node in cluster.nodes), PATIENCE, "the new certificates are in use")


def run(context):
    cluster = context.cluster(3)
    certs = os.path.join(context.directory, "certs")
    make_certs(certs, "test", "1", "2", "3")
    secure(cluster, certs)
    cluster.start().settle()
    first, second, third = cluster.nodes
    path = "/v1/channels/2/secret/messages"
    for i in range(20):
        ask(cluster.nodes[i % 3], "POST", path, {"payload": "hi"}, 201)
    third.kill()
    for i in range(20):
        ask(cluster.nodes[i % 2], "POST", path, {"payload": "hi"}, 201)
    ask(
        second,
        "POST",
        "/v1/channels/2/secret/deletes",
        {"start_seq": 5, "end_seq": 30, "operator": "another operator"},
        200,
    )
    check_stranger(context, cluster, third)
    third.start().wait_ready()
    cluster.settle()
    for node in cluster.nodes:  # the same on every node, also when the request was forwarded
        records = ask(node, "GET", "/v1/channels/2/secret/deletes?consistency=local", None, 200)
        expect([r["operator"] for r in records["deletes"]] == ["gdpr:another operator"], f"{records}")
        token, node.token = node.token, None
        expect(node.get(path)[0] == 401, "a page was returned without a token")
        node.token = token
    check_new_certs(cluster, certs)
    third.kill()
    third.start().wait_ready()
    cluster.settle()
    for i in range(10):
        ask(cluster.nodes[i % 3], "POST", path, {"payload": "hi"}, 201)
    end = time.monotonic() + context.seconds
    while time.monotonic() < end:
        ask(first, "POST", path, {"payload": "hi"}, 201)
    cluster.settle()
    shutil.rmtree(certs)
