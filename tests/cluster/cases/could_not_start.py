# SPDX-License-Identifier: Apache-2.0
"""The files of a running node get one fault after the other. rolling-restart then refuses to stop the node, and names
the fault. With changes that a start accepts, it goes on."""
import contextlib
import copy
import os
import pathlib
import socket

from tests.lib import ROOT, free_port
from tests.lib import run as run_program
from tests.lib.context import PATIENCE, expect, wait_until

from .access import make_certs, secure

TITLE = "rolling-restart does not stop a node that could not start again"
CI_SECONDS = SECONDS = 15
PROBE = "/readyz?maintenance=1"


@contextlib.contextmanager
def configured(node, option, value):
    """Changes an option in the file of the node, which does not notice it."""
    before = copy.deepcopy(node.settings)
    *sections, key = option.split(".")
    place = node.settings
    for section in sections:
        place = place[section]
    place[key] = value
    node.write_config()
    yield
    node.settings = before
    node.write_config()


@contextlib.contextmanager
def overwritten(path, text):
    before = path.read_text()
    path.write_text(text)
    yield
    path.write_text(before)


def restart(node, certs):
    """Returns (exit code, standard error). The command only says that it has run."""
    script = os.path.join(ROOT, "scripts/ops/rolling-restart")
    words = [script, "--server", f"https://{node.address}", "--command", "echo stopped >&2", str(node.id)]
    code, _, err = run_program(words, 400, True, LETHE_TOKEN=node.token, LETHE_CACERT=str(certs / "ca.crt"))
    return code, err


def faults_of(node, certs, taken_address):
    """Returns [(a change, words of the reason)]."""
    own = node.settings["cluster"]["tls"]
    expired = {"certificate": str(certs / "node-expired.crt"), "key": str(certs / "node-expired.key")}
    return [
        (overwritten(pathlib.Path(node.config_path), "http: {"), "lethe.yaml:"),
        (overwritten(certs / "tokens", "ops\n"), "tokens:1: no roles"),
        (overwritten(certs / "node-1.key", (certs / "node-2.key").read_text()), "not the key of the certificate"),
        (configured(node, "cluster.tls.revoked", str(certs / "revoked.crl")), "certificate revoked"),
        (configured(node, "cluster.tls", own | expired), "or its authority has expired"),
        (configured(node, "http.tls", expired), "node-expired.crt has expired"),
        (configured(node, "cluster.slot_count", 2), "'cluster.slot_count' has changed"),
        (configured(node, "cluster.members", []), "'cluster.members' has become empty"),
        (configured(node, "node.data_dir", str(certs)), "not the directory in use"),
        (configured(node, "http.admin_listen", taken_address), "'http.admin_listen': cannot listen"),
        (configured(node, "http.admin_listen", f"0.0.0.0:{node.port}"), "has the same port as 'http.listen'"),
    ]


def run(context):
    cluster = context.cluster(3, slot_count=1)
    certs = pathlib.Path(context.directory, "certs")
    make_certs(certs, "test", "1", "2", "3")
    run_program(["scripts/make-certs", "--days", "0", certs, "test", "expired+1"])
    run_program(["scripts/make-certs", "--revoke", certs, "1"])  # no node is configured to read the list
    secure(cluster, certs)
    node = cluster.start().settle().node(1)

    # Each fault directly follows another state of the files, so an earlier result would not do.
    with socket.create_server(("127.0.0.1", 0)) as taken:
        for change, words in faults_of(node, certs, f"127.0.0.1:{taken.getsockname()[1]}"):
            with change:
                code, err = restart(node, certs)
            expect(code == 1 and words in err and "stopped\n" not in err, f"expected '{words}': {code} {err}")

    with configured(node, "auth.tokens_file", "/a/private/path"):
        detail = node.insist("GET", PROBE, headers={"Authorization": "none"}, expect=409).json["detail"]
    expect("private" not in detail, f"without a token: {detail}")
    wait_until(lambda: "this node could not start again" in node.log_text(), PATIENCE, "the node logs the refusal")

    with configured(node, "http.listen", f"0.0.0.0:{node.port}"):
        with configured(node, "http.admin_listen", f"127.0.0.1:{free_port()}"):
            code, err = restart(node, certs)
    expect(code == 0 and err == "stopped\n", f"with valid changes: {code} {err}")
