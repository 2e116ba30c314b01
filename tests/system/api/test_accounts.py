# SPDX-License-Identifier: Apache-2.0
"""Other accounts of the machine: without tokens they are no clients, and without TLS no nodes."""
import contextlib
import os
import secrets
import shutil
import socket
import tempfile

from tests.lib import LETHED, PATIENCE, Cluster, Daemon, Skip, check, equal, run, wait_until

from .contract import concrete
from .lib import Client
from .test_access import Guarded

OTHER = 12345
MESSAGE = "/v1/channels/2/room/messages/1"
OPEN_PATHS = {"/livez", "/readyz", "/health", "/version", "/openapi.json", "/", "/ui", "/ui/", "/ui/{file}", "/metrics"}


def require_other_account():
    try:
        with socket.socket() as link:
            os.fchown(link.fileno(), OTHER, OTHER)
    except OSError as fault:
        raise Skip(f"only root can use another account: {fault}") from None


@contextlib.contextmanager
def other_account():
    """A socket belongs to the account that creates it."""
    os.seteuid(OTHER)
    try:
        yield
    finally:
        os.seteuid(0)


def ask_as_other(daemon, method, target, headers=None, expect=None):
    with other_account(), contextlib.closing(Client(daemon, record=False)) as client:
        return client.ask(method, target, headers=headers, expect=expect)


def test_another_account_gets_only_the_open_routes(_daemon):
    require_other_account()
    with Daemon() as daemon:
        Client(daemon).send((2, "room"), "private")
        for path, operations in daemon.ask("GET", "/openapi.json").json["paths"].items():
            for method in {"get", "put", "post", "delete"} & set(operations):
                target = concrete(path, channel_type=2, channel_id="room", file="app.js")
                reply = ask_as_other(daemon, method.upper(), target)
                equal(reply.status, 200 if path in OPEN_PATHS else 403, target)
                check(path in OPEN_PATHS or b"sudo, or create a token" in reply.body, reply)
        equal(daemon.ask("GET", MESSAGE, expect=200).json["payload"], "private")


def test_another_account_reads_metrics_without_names(_daemon):
    require_other_account()
    with Daemon("--node-name=secret-node", "--cluster-name=secret-cluster") as daemon:
        room = "/v1/channels/2/secret-room"
        for method, target, body in (
            ("POST", room + "/messages", {"payload": "secret", "from_uid": "secret-user", "client_msg_no": "secret"}),
            ("PUT", "/v1/consumers/secret-consumer", {}),
            ("PUT", "/v1/retention/secret-rule", {"channel_prefix": "secret", "max_age": "30d"}),
            ("DELETE", room + "/messages/1?reason=secret&operator=secret", None),
            ("POST", "/v1/messages:delete", {"from_uid": "secret-user", "erase": True}),
            ("PUT", "/v1/admin/holds/secret-hold", {"channel_prefix": "secret", "reason": "secret"}),
        ):
            reply = daemon.ask(method, target, body)
            check(reply.status < 300, reply)
        daemon.ask("GET", "/secret-path", expect=404)
        metrics = ask_as_other(daemon, "GET", "/metrics", expect=200).body.decode()
        check("lethe_message_delete_total" in metrics, metrics)
        equal([line for line in metrics.splitlines() if "secret" in line], [], "metrics with names")
        ask_as_other(daemon, "GET", "/metrics", {"Host": "rebound.example.org"}, expect=403)


def test_sudo_serves_the_user_who_typed_it(_daemon):
    require_other_account()
    for starter, status in (OTHER, 200), (OTHER + 1, 403), (f"{OTHER}x", 403), (OTHER + 2**32, 403):
        with Daemon() as daemon:
            daemon.stop()
            daemon.start(["env", f"SUDO_UID={starter}"]).wait_ready()
            ask_as_other(daemon, "GET", "/v1/channels", expect=status)


def test_a_reachable_node_takes_its_token_from_the_environment(_daemon):
    token = secrets.token_hex(16)
    with Daemon() as daemon:
        daemon.stop()
        daemon.start(["env", f"LETHE_TOKEN={token}"], [f"--http-listen=0.0.0.0:{daemon.port}"]).wait_ready()
        for path in "/v1/channels", "/metrics", "/v1/admin/config":
            daemon.ask("GET", path, expect=401)
            daemon.ask("GET", path, headers={"Authorization": f"Bearer x{token}"}, expect=401)
            reply = daemon.ask("GET", path, headers={"Authorization": f"Bearer {token}"}, expect=200)
            check(token.encode() not in reply.body, reply)
        check(token not in daemon.log_text(), daemon.log_text())

    for bad in "", "too-short", "long enough but with spaces":
        words = [LETHED, "--check-config", "--http-listen=0.0.0.0:5001", "--cluster-allow-insecure"]
        code, _, error = run(words, may_fail=True, LETHE_TOKEN=bad)
        check(code != 0 and "LETHE_TOKEN" in error, error)


def test_a_closed_connection_is_not_one_of_root(_daemon):
    """The kernel reports root as the owner of a socket that no process has open."""
    require_other_account()
    with Daemon() as daemon:
        daemon.pause()
        with other_account(), socket.create_connection(("127.0.0.1", daemon.port), PATIENCE) as link:
            link.sendall(b"GET /v1/admin/backup HTTP/1.1\r\nHost: localhost\r\n\r\n")
        daemon.resume()
        ask_as_other(daemon, "GET", "/v1/admin/config", expect=403)
        daemon.stop_cleanly()
        check("/v1/admin/config" in daemon.log_text() and "backup" not in daemon.log_text(), daemon.log_text())


def test_a_token_or_a_trusted_network_lets_another_account_in(_daemon):
    require_other_account()
    with Daemon("--auth-allow-insecure") as daemon:
        ask_as_other(daemon, "GET", "/v1/channels", expect=200)
    with Daemon("--cluster-allow-insecure") as daemon:
        ask_as_other(daemon, "GET", "/v1/channels", expect=403)
    with Guarded() as it:
        ask_as_other(it.daemon, "GET", "/v1/channels", expect=401)
        ask_as_other(it.daemon, "GET", "/metrics", expect=401)
        ask_as_other(it.daemon, "GET", "/v1/channels", {"Authorization": "Bearer " + it.tokens["app"]}, expect=200)


def test_a_node_of_another_account_is_no_peer(_daemon):
    require_other_account()
    with tempfile.TemporaryDirectory() as folder, contextlib.closing(Cluster(folder, 2)) as cluster:
        own, other = cluster.nodes
        os.chmod(folder, 0o755)
        os.chown(other.directory, OTHER, OTHER)
        os.chown(other.config_path, OTHER, OTHER)
        other.program = shutil.copy(LETHED, other.directory)  # the build folder may be private
        as_other = ["setpriv", f"--reuid={OTHER}", f"--regid={OTHER}", "--clear-groups", "--pdeathsig=keep"]
        own.start()
        other.start(as_other)

        def has_logged(node, sentence):
            return any(sentence in line and "under one account" in line for line in node.log_text().splitlines())

        for node, sentence in (own, "refusing a connection"), (own, "cannot reach"), (other, "a peer refuses this"):
            wait_until(lambda n=node, s=sentence: has_logged(n, s), PATIENCE, f"node {node.id} logs '{sentence}'")
        check("connected to a peer" not in own.log_text(), own.log_text())
        check(ask_as_other(other, "GET", "/v1/cluster").status != 403, "a node refuses its own account")
        check(other.ask("GET", "/v1/cluster").status != 403, "a node refuses root")

        own.stop()
        own.start(extra=["--auth-allow-insecure"]).wait_ready()
        other.wait_ready()
