# SPDX-License-Identifier: Apache-2.0
"""Certificates outside of the cluster: lethectl and the program for auditors give the same verdicts, and common
programs for JSON keep a certificate valid. tests/system/clients has the journeys through clients."""
import contextlib
import glob
import os
import pathlib
import pwd
import shutil
import subprocess
import sys
import tempfile

from tests.lib import Daemon, MissingTool, Runner, check, equal, retry, run, tests_in
from tests.lib.certificates import AUDITORS_PROGRAM, verdict

from . import vectors

STORED = pathlib.Path(__file__).with_name("stored")


def check_verdicts(folder):
    lines = (folder / "verdicts.txt").read_text(encoding="utf-8").splitlines()
    rows = [line.split() for line in lines if line and not line.startswith("#")]
    wrong = [f"{' '.join(row)}: {got}" for row in rows if (got := verdict(*row[1:], folder=folder)) != row[0]]
    check(rows and not wrong, "\n".join(wrong))
    return f"{len(rows)} vectors"


def test_stored_vectors():
    return check_verdicts(STORED)


def test_new_vectors():
    """The nodes of this build issue them."""
    with tempfile.TemporaryDirectory() as folder:
        vectors.make(folder)
        return check_verdicts(pathlib.Path(folder))


def test_a_missing_tool_or_file_gives_no_verdict():
    with tempfile.TemporaryDirectory() as tools:
        for certificate, path in (("absent.json", os.environ["PATH"]), ("job.json", tools)):
            words = [sys.executable, AUDITORS_PROGRAM, certificate, "keys.txt"]
            equal(run(words, may_fail=True, cwd=STORED, PATH=path)[:2], (2, ""), certificate)


# ---- journeys ------------------------------------------------------------------------------------


def need(program):
    if not shutil.which(program):
        raise MissingTool(f"there is no {program}: scripts/install-deps")


def check_journey(transform):
    """transform: returns the bytes of a certificate after another program has read and written them."""
    with tempfile.NamedTemporaryFile() as copy:
        for name in ("job", "prefix", "delete", "edit", "unknown-consumers", "control-characters"):
            before = (STORED / f"{name}.json").read_bytes()
            after = transform(before)
            check(after != before, "the program has not rewritten the certificate")
            pathlib.Path(copy.name).write_bytes(after)
            equal(verdict(copy.name, STORED / "keys.txt"), "valid", name)


def through(*words):
    need(words[0])
    return lambda data: subprocess.run(words, input=data, capture_output=True, timeout=60, check=True).stdout


def test_journey_through_jq():
    check_journey(through("jq", "-S", "."))
    check_journey(through("jq", "--ascii-output", "--compact-output", "."))


def test_journey_through_javascript():
    check_journey(through("node", "-p", "JSON.stringify(JSON.parse(require('fs').readFileSync(0, 'utf8')))"))


@contextlib.contextmanager
def postgresql():
    """Yields a function that runs statements in a new database, with a server in single-user mode."""
    servers = sorted(glob.glob("/usr/lib/postgresql/*/bin/postgres"))
    if not servers:
        raise MissingTool("there is no PostgreSQL: scripts/install-deps bench")

    with tempfile.TemporaryDirectory(prefix="lethe-postgresql-") as folder:
        user = pwd.getpwnam("nobody").pw_uid if os.geteuid() == 0 else None  # it refuses to run as root
        os.chown(folder, user or os.geteuid(), -1)

        def call(*words, text=""):
            done = subprocess.run(
                words, input=text, capture_output=True, encoding="utf-8", timeout=120, cwd=folder, user=user
            )
            check(done.returncode == 0 and "ERROR" not in done.stderr, done.stderr)

        call(servers[-1].removesuffix("postgres") + "initdb", "--no-sync", "--encoding=UTF8", "--locale=C", "data")
        yield folder, lambda text: call(servers[-1], "--single", "-F", "-D", "data", "postgres", text=text)


def test_journey_through_a_jsonb_column():
    with postgresql() as (folder, execute):
        execute("CREATE TABLE proofs (certificate jsonb)\n")

        def store_and_load(data):
            execute(
                "TRUNCATE proofs\n"
                f"INSERT INTO proofs VALUES (convert_from('\\x{data.hex()}', 'UTF8')::jsonb)\n"
                f"COPY (SELECT encode(convert_to(certificate::text, 'UTF8'), 'hex') FROM proofs) TO '{folder}/out'\n"
            )
            return bytes.fromhex(pathlib.Path(folder, "out").read_text())

        check_journey(store_and_load)


def test_no_certificate_has_a_character_that_jsonb_refuses():
    """That is U+0000. Clients choose these texts."""
    with Daemon("--cluster-slot-count=1") as node:
        retry(lambda: node.ask("POST", "/v1/channels/2/a/messages", {"payload": "x"}, expect=201), 60, "a send")
        for name in ("reason", "operator"):
            node.ask("POST", "/v1/channels/2/a/deletes", {"seqs": [1], name: "a\0b"}, expect=400)
            node.ask("DELETE", f"/v1/channels/2/a/messages/1?{name}=a%00b", expect=400)
            node.ask(
                "PUT",
                "/v1/channels/2/a/messages/1",
                {"payload": "y", "expected_version": 1, "erase": True, name: "a\0b"},
                expect=400,
            )
            node.ask("POST", "/v1/messages:delete", {"from_uid": "ann", name: "a\0b"}, expect=400)
        node.ask("POST", "/v1/channels/2/a%00b/messages", {"payload": "x"}, expect=400)
        node.ask("POST", "/v1/messages:delete", {"channel_type": 2, "channel_prefix": "a\0b"}, expect=400)


if __name__ == "__main__":
    sys.exit(Runner(sys.argv[1:]).run_all(tests_in(globals()), None).finish())
