# SPDX-License-Identifier: Apache-2.0
"""Tests lethectl backup download and scripts/ops/offsite with three nodes, with a local remote of rclone and with an S3
server. run.py runs these tests."""
import base64
import contextlib
import os
import pathlib
import shutil
import subprocess
import tarfile
import tempfile
import time

from ..client.run import GO
from ..cluster.lib import (BIN, BUILD, LETHECTL, NO_REPLY, ROOT, Daemon, Node, Skip, ask, background, check, equal,
                           free_port, retry, run, wait_until)
from ..cluster.lib.rescue import back_up

SCRIPT = os.path.join(ROOT, "scripts", "ops", "offsite")
S3_SERVER = "github.com/johannesboyne/gofakes3/cmd/gofakes3"
LARGE_MESSAGES = 32  # of 700 kB: more than the buffers of a connection hold


# ---- lethectl backup download ----------------------------------------------------------------------

def files_below(folder):
    return {str(path.relative_to(folder)): path.read_bytes() for path in pathlib.Path(folder).rglob("*") if path.is_file()}


def test_download(cluster):
    """the archive has the files of the backup, also through the address of another node"""
    folder, path = back_up(cluster.node(2), "whole"), os.path.join(cluster.directory, "whole.tar")
    words = [LETHECTL, "backup", "download", "whole", "--server", cluster.node(1).address]
    run([*words, "--node", "2", "--file", path])
    with tarfile.open(path) as archive:
        found = {one.name.removeprefix("whole/"): archive.extractfile(one).read() for one in archive if one.isfile()}
    check(found == files_below(folder), f"the archive has {list(found)}")
    equal(list(found)[-1], "manifest")
    equal(os.stat(path).st_mode & 0o777, 0o600)
    piped = subprocess.run([*words, "--node", "2"], capture_output=True, timeout=60, check=True).stdout
    check(piped == pathlib.Path(path).read_bytes(), "standard output differs from the file")
    for more, text in (([], "404 not_found"), (["--node", "9"], "there is no node 9")):
        code, _, err = run([*words, *more, "--file", path + "2"], may_fail=True)
        check(code == 1 and text in err, f"{code} {err}")
    equal([name for name in os.listdir(cluster.directory) if name.startswith("whole")], ["whole.tar"])


def test_cut_download():
    """a client that does not read delays no other; a download that ends early is an error on both sides; even then
    certificates list the backup after its removal"""
    with Daemon("--http-threads", "1") as node:
        for _ in range(LARGE_MESSAGES):
            node.ask("POST", "/v1/channels/2/large/messages", expect=201,
                     body={"payload": base64.b64encode(os.urandom(700000)).decode(), "payload_encoding": "base64"})
        folder = back_up(node, "large")

        @contextlib.contextmanager
        def stalled():
            with subprocess.Popen([LETHECTL, "backup", "download", "large", "--server", node.address],
                                  stdout=subprocess.PIPE, stderr=subprocess.PIPE) as client:
                try:
                    equal(client.stdout.read(5), b"large")
                    yield client
                finally:
                    client.kill()

        def wait_logged(count):
            wait_until(lambda: node.log_text().count("a download is incomplete") == count, 60, "the node logs it")

        with stalled():
            node.ask("POST", "/v1/channels/2/small/messages", {"payload": "meanwhile"}, expect=201)
        wait_logged(1)
        with stalled() as client:
            node.ask("DELETE", "/v1/admin/backups/large", expect=200)
            wait_until(lambda: not os.path.exists(folder), 60, "the folder is removed")
            err = client.communicate(timeout=60)[1].decode()
        check(client.returncode == 3 and "the download is incomplete" in err, f"{client.returncode} {err}")
        wait_logged(2)


# ---- scripts/ops/offsite ---------------------------------------------------------------------------

class Site:
    """Two places and an identity, for a `with` block. remote: a prefix for the places, instead of a local folder."""

    def __init__(self, cluster, remote=None, **environment):
        for program in ("rclone", "age"):
            if shutil.which(program) is None:
                raise Skip(f"there is no {program}")
        self.cluster, self.folder = cluster, pathlib.Path(tempfile.mkdtemp(prefix="lethe offsite-"))
        self.backups, self.keys = (f"{remote}{name}" if remote else self.folder / name for name in ("backups", "keys"))
        self.identity, self.restored = self.folder / "identity", self.folder / "restored"
        self.address = f"127.0.0.1:{free_port()}"  # of the restored node
        for name in ("bin", "tmp"):
            (self.folder / name).mkdir()
        self.environment = dict(environment, PATH=f"{self.folder}/bin:{BIN}:{os.environ['PATH']}",
                                TMPDIR=str(self.folder / "tmp"), LETHE_SERVER=cluster.servers(),
                                RCLONE_CONFIG=str(self.folder / "rclone.conf"), RCLONE_RETRIES="1")
        run(["age-keygen", "-o", self.identity])
        self.recipient = run(["age-keygen", "-y", self.identity])[1].strip()

    def __enter__(self):
        return self

    def __exit__(self, *_):
        shutil.rmtree(self.folder)

    def run(self, *words, error=None):
        """Returns the output. error: the script must fail with this text."""
        code, out, err = run([SCRIPT, "--backups", self.backups, "--keys", self.keys, "--recipient", self.recipient,
                              *words], 240, True, **self.environment)
        check(code == 0 if error is None else code == 1 and error in err, f"offsite {words}: {code} {out} {err}")
        equal(os.listdir(self.folder / "tmp"), [])
        return out

    def names(self):
        return self.run("list").split()

    def restore(self, *names, identity=None, flags=(), error=None):
        self.run("restore", "--identity", identity or self.identity, *names, "--", "--data-dir", self.restored,
                 "--node-id", "1", "--address", self.address, *flags, error=error)
        equal(self.restored.exists(), error is None)

    def rclone(self, *words):
        return run(["rclone", *words], **self.environment)[1]

    def files(self, place):
        return sorted(self.rclone("lsf", "-R", "--files-only", place).split())

    @contextlib.contextmanager
    def broken(self, program, pattern, instead):
        """Runs the shell code `instead` if the arguments of the program match. There, real is the program."""
        path = self.folder / "bin" / program
        real = shutil.which(program, path=self.environment["PATH"])
        path.write_text(f'#!/bin/sh\nreal() {{ "{real}" "$@"; }}\ncase "$*" in\n{pattern}) {instead} ;;\n*) real "$@" ;;\nesac\n')
        path.chmod(0o755)
        yield
        path.unlink()


def round_trip(site, channel, *nodes):
    """A message that is deleted after the backup does not return. An expired backup is removed. Returns the names."""
    node, path = site.cluster.node(1), f"/v1/channels/2/{channel}"
    for text in ("kept-in-backup", "deleted-later"):
        body = {"payload": text, "client_msg_no": text}
        retry(lambda body=body: node.ask("POST", path + "/messages", body).status in (200, 201), 60, "a send")
    for one in site.cluster.nodes:  # each has applied both
        retry(lambda one=one: one.ask("GET", path + "/messages/2").status == 200, 60, "a read")
    site.run("backup", *nodes)
    names = site.names()
    retry(lambda: node.ask("POST", path + "/deletes", {"seqs": [2]}).status == 200, 60, "the delete")
    site.run("journal")
    site.restore(*names)
    restored = Node(str(site.folder / "node"), settings={
        "node": {"data_dir": str(site.restored)}, "cluster": {"members": [f"1@{site.address}"]}})
    try:
        page = restored.start().wait_ready(60).ask("GET", path + "/messages?from_seq=1", expect=200).json
    finally:
        restored.kill()
    equal([message["payload"] for message in page["messages"]], ["kept-in-backup"])

    old = names[0].split("-until-")[0] + "-until-20200101T000000Z"
    for place, suffix in ((site.keys, ".key.age"), (site.backups, ".tar.age")):
        site.rclone("moveto", f"{place}/{names[0]}{suffix}", f"{place}/{old}{suffix}")
    site.run("journal", "--server", "127.0.0.1:1", error="cannot get the journal")  # also without the cluster
    equal((site.names(), site.files(site.backups)), (names[1:], [name + ".tar.age" for name in names[1:]]))
    return names


def test_local_remote(cluster):
    with Site(cluster) as site:
        names = round_trip(site, "local")
        listed = cluster.node(1).ask("GET", "/v1/admin/backups", expect=200).json["backups"]
        equal([name.split("/")[1] for name in names],
              sorted(time.strftime(f"{one['id']}-node{one['node']}-until-%Y%m%dT%H%M%SZ", time.gmtime(one["expires_at"] // 1000))
                     for one in listed if f"/{one['id']}-" in names[0]))
        equal(len(names), 3)
        for name, content in {**files_below(site.keys), **files_below(site.backups)}.items():
            check(content.startswith(b"age-encryption.org/v1\n"), f"{name} is not encrypted")

        old = site.keys / names[0].split("/")[0] / "journal-20200101T000000Z-1.age"
        old.write_text("old")
        with site.broken("rclone", "*copyto*journal*", 'real "$@"; exit 1'):
            site.run("journal", error="cannot send the journal")
        check(old.exists(), "a failed run has removed a journal")
        left, in_work = (old.with_name(time.strftime("journal-%Y%m%dT%H%M%SZ-1.age.part", time.gmtime(time.time() - age)))
                         for age in (7200, 5))
        left.touch()
        in_work.touch()
        site.run("journal")
        check(not old.exists() and not left.exists(), "the old journal stays")
        check(in_work.exists(), "the journal that another run sends is removed")

        with site.broken("rclone", "*delete*/keys", "exit 1"):
            site.run("remove", names[1], error="the backup can still be read")
        with site.broken("rclone", "*delete*/backups", "echo locked >&2; exit 1"):
            check(f"the copy of {names[1]} stays: locked" in site.run("remove", names[1]), "a locked bucket")
        equal(site.names(), names[2:])
        shutil.rmtree(site.restored)
        site.restore(names[1], error="has no key")


def test_faults(cluster):
    """each gives a clear error, and no backup in the list or no data directory"""
    with Site(cluster) as site:
        for program, pattern, instead, error in (
                ("lethectl", "*download*", 'real "$@" | head -c 5120; exit 3', "the download from node 1 has failed"),
                ("rclone", "*rcat*", 'head -c 5120 | real "$@"; exit 1', "the transfer of ")):
            with site.broken(program, pattern, instead):
                site.run("backup", "1", error=error)
            equal((site.names(), files_below(site.backups)), ([], {}))
        site.run("backup", "1", "9", "2", error="node 9 has made no backup")
        name, other = site.names()
        copy, key = site.backups / f"{name}.tar.age", site.keys / f"{name}.key.age"
        journal = next(site.keys.glob("*/journal-*.age"))

        with site.broken("rclone", "*copyto*.tar.age*", 'for last; do :; done; echo part >"$last"; exit 1'):
            site.restore(name, error=f"the transfer of {name}.tar.age")
        run(["age-keygen", "-o", site.folder / "wrong"])
        site.restore(name, identity=site.folder / "wrong", error="is the wrong identity")

        secret = site.folder / "secret"
        run(["age", "-d", "-i", site.identity, "-o", secret, key])
        run(["age", "-d", "-i", secret, "-o", site.folder / "tar", copy])
        with tarfile.open(site.folder / "tar") as archive:
            between_files = archive.getmembers()[-1].offset
        os.truncate(site.folder / "tar", between_files)  # tar itself accepts this
        run(["age", "-e", "-i", secret, "-o", site.folder / "cut", site.folder / "tar"])
        for path, content, error in ((key, (site.keys / f"{other}.key.age").read_bytes(), "its key is wrong"),
                                     (copy, copy.read_bytes()[:-1], "the copy is cut"),
                                     (copy, (site.folder / "cut").read_bytes(), "it has no manifest"),
                                     (journal, journal.read_bytes()[:-1], "it is cut or damaged")):
            intact = path.read_bytes()
            path.write_bytes(content)
            site.restore(name, error=error)
            path.write_bytes(intact)

        successor = site.keys / "00"  # its name is the lowest, its files are the newest
        successor.mkdir()
        (successor / "offsite-29990101T000000Z-1-node1-until-never.key.age").touch()
        equal(site.names(), [name, other, "00/offsite-29990101T000000Z-1-node1-until-never"])
        (successor / "journal-29990101T000000Z-1.age").touch()
        site.restore(name, error="the messages that it has deleted would return")
        site.restore(name, flags=["--accept-resurrection"])


def build_s3_server():
    folder = os.path.join(BUILD, "s3")
    if GO is None:
        raise Skip("there is no Go compiler")
    os.makedirs(folder, exist_ok=True)
    pathlib.Path(folder, "go.mod").write_text("module s3\n", encoding="utf-8")
    settings = {"GOTOOLCHAIN": "local", "GOFLAGS": "-mod=mod"}
    for command in (["get", f"{S3_SERVER}@v1.2.0"], ["mod", "download"]):
        code, _, err = run([GO, *command], 600, True, folder, **settings)
        if code != 0:
            raise Skip(f"the modules are not available: {err.strip()[-300:]}")
    run([GO, "build", "-o", "gofakes3", S3_SERVER], 600, False, folder, **settings)
    return os.path.join(folder, "gofakes3")


def test_s3(cluster):
    port = free_port()
    settings = {"TYPE": "s3", "PROVIDER": "Other", "ENDPOINT": f"http://127.0.0.1:{port}", "ACCESS_KEY_ID": "id",
                "SECRET_ACCESS_KEY": "secret"}
    environment = {f"RCLONE_CONFIG_FAKE_{name}": value for name, value in settings.items()}
    # With the low cutoff, even a small backup is sent as a large one is. rclone 1.60 fails if AWS_CA_BUNDLE is set.
    with Site(cluster, "fake:", RCLONE_STREAMING_UPLOAD_CUTOFF="1k", AWS_CA_BUNDLE="", **environment) as site, \
            background([build_s3_server(), "-backend", "memory", "-host", f"127.0.0.1:{port}"]):
        wait_until(lambda: ask(port, "GET", "/").status == 200, 60, "the S3 server answers", ignore=NO_REPLY)
        round_trip(site, "s3", "2")
