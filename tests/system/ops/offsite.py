# SPDX-License-Identifier: Apache-2.0
"""Tests scripts/ops/offsite with three nodes, with a local remote of rclone and with an S3 server. run.py runs these
tests."""
import contextlib
import os
import pathlib
import shutil
import tempfile

from tests.lib import BIN, BUILD, NO_REPLY, ROOT, Node, Skip, ask, background, check, equal, free_port, run, wait_until
from tests.system.clients.generated import GO

SCRIPT = os.path.join(ROOT, "scripts", "ops", "offsite")
S3_SERVER = "github.com/johannesboyne/gofakes3/cmd/gofakes3"


def files_below(folder):
    return {
        str(path.relative_to(folder)): path.read_bytes() for path in pathlib.Path(folder).rglob("*") if path.is_file()
    }


class Site:
    """Two places and an identity, for a `with` block. remote: a prefix for the places, instead of a local folder."""

    def __init__(self, cluster, remote=None, **environment):
        for program in ("rclone", "age"):
            if shutil.which(program) is None:
                raise Skip(f"there is no {program}")
        self.cluster, self.folder = cluster, pathlib.Path(tempfile.mkdtemp(prefix="lethe offsite-"))
        self.backups, self.keys = (f"{remote}{name}" if remote else self.folder / name for name in ("backups", "keys"))
        self.identity, self.restored = self.folder / "identity", self.folder / "restored"
        for name in ("bin", "tmp"):
            (self.folder / name).mkdir()
        self.environment = dict(
            environment,
            PATH=f"{self.folder}/bin:{BIN}:{os.environ['PATH']}",
            TMPDIR=str(self.folder / "tmp"),
            LETHE_SERVER=cluster.servers(),
            RCLONE_CONFIG=str(self.folder / "rclone.conf"),
            RCLONE_RETRIES="1",
        )
        run(["age-keygen", "-o", self.identity])
        self.recipient = run(["age-keygen", "-y", self.identity])[1].strip()

    def __enter__(self):
        return self

    def __exit__(self, *_):
        shutil.rmtree(self.folder)

    def run(self, *words, error=None):
        """Returns the output. error: the script must fail with this text."""
        code, out, err = run(
            [SCRIPT, "--backups", self.backups, "--keys", self.keys, "--recipient", self.recipient, *words],
            240,
            True,
            **self.environment,
        )
        check(code == 0 if error is None else code == 1 and error in err, f"offsite {words}: {code} {out} {err}")
        equal(os.listdir(self.folder / "tmp"), [])
        return out

    def names(self):
        return self.run("list").split()

    def restore(self, name, identity=None, flags=("--yes",), error=None):
        out = self.run(
            "restore",
            "--identity",
            identity or self.identity,
            name,
            "--",
            "--data-dir",
            self.restored,
            *flags,
            error=error,
        )
        equal(self.restored.exists(), error is None)
        return out

    @contextlib.contextmanager
    def restored_node(self):
        settings = {"node": {"data_dir": str(self.restored)}, "cluster": dict(self.cluster.settings["cluster"])}
        node = Node(str(self.folder / "node"), settings=settings)
        try:
            yield node.start().wait_ready()
        finally:
            node.kill()

    def recorded_at(self):
        """When the last backup ended. The script asks node 1 first, so that node knows it at once."""
        return self.cluster.node(1).insist("GET", "/v1/cluster", expect=200).json["last_backup"]["ended_at"]

    def differentials(self):
        return [name for name in self.files(self.keys) if ".differential" in name]

    def rclone(self, *words):
        return run(["rclone", *words], **self.environment)[1]

    def files(self, place):
        return sorted(self.rclone("lsf", "-R", "--files-only", place).split())

    @contextlib.contextmanager
    def broken(self, program, pattern, instead):
        """Runs the shell code `instead` if the arguments of the program match. There, real is the program."""
        path = self.folder / "bin" / program
        real = shutil.which(program, path=self.environment["PATH"])
        path.write_text(
            f'#!/bin/sh\nreal() {{ "{real}" "$@"; }}\ncase "$*" in\n{pattern}) {instead} ;;\n*) real "$@" ;;\nesac\n'
        )
        path.chmod(0o755)
        yield
        path.unlink()


def round_trip(site, channel):
    """A message that is deleted after the backup does not return. The last backups of the old cluster stay, even
    if they have expired, until they are removed."""
    node, path = site.cluster.node(1), f"/v1/channels/2/{channel}"
    for text in ("kept-in-backup", "deleted-later"):
        node.insist("POST", path + "/messages", {"payload": text, "client_msg_no": text})
    site.run("differential", error="has no full backup")
    site.run("backup")
    site.run("differential")
    (name,) = site.names()
    node.insist("POST", path + "/deletes", {"seqs": [2]}, expect=200)
    node.insist("POST", path + "/messages", {"payload": "sent-later", "client_msg_no": "sent-later"})
    site.run("differential")
    differentials = site.differentials()
    site.restore("latest")
    with site.restored_node() as restored:
        page = restored.insist("GET", path + "/messages?start_seq=1", expect=200).json
        equal([message["payload"] for message in page["messages"]], ["kept-in-backup", "sent-later"])

        site.run("differential", "--server", restored.address, error="make a new full backup")
        site.run("backup", "--server", restored.address)
        new = site.names()[1]
        site.run("differential", "--server", restored.address)
        old = name.split("-until-")[0] + "-until-20200101T000000Z"
        site.rclone("moveto", f"{site.keys}/{name}.key", f"{site.keys}/{old}.key")
        site.rclone("moveto", f"{site.backups}/{name.split('/')[1]}.age", f"{site.backups}/{old.split('/')[1]}.age")
        site.run("differential", "--server", restored.address)
        equal((site.names(), len(site.files(site.backups))), ([old, new], 2))
        check(set(differentials) < set(site.differentials()), site.differentials())

        site.run("remove", old)
        equal((site.names(), site.files(site.backups)), ([new], [new.split("/")[1] + ".age"]))
        equal({one.split("/")[0] for one in site.differentials()}, {new.split("/")[0]})


def test_local_remote(cluster):
    with Site(cluster) as site:
        round_trip(site, "local")


def test_undo(cluster):
    """a delete before the latest full backup is taken back with an older one, or all later deletes are"""
    node, path = cluster.node(1), "/v1/channels/2/undone/messages"

    def restored(*words, flags=()):
        site.run("restore", "--identity", site.identity, *words, "--", "--data-dir", site.restored, "--yes", *flags)
        with site.restored_node() as new:
            page = new.insist("GET", path + "?start_seq=1", expect=200).json
        shutil.rmtree(site.restored)
        return [message["payload"] for message in page["messages"]]

    with Site(cluster) as site:
        for text in ("mistake", "deleted"):
            node.insist("POST", path, {"payload": text, "client_msg_no": text})
        site.run("backup")
        (older,) = site.names()
        mistake = node.ask("DELETE", path + "/1", expect=200).json["delete_id"]
        node.insist("DELETE", path + "/2")
        node.insist("POST", path, {"payload": "later", "client_msg_no": "later"})
        site.run("backup")
        site.run("differential")
        equal(restored(older, flags=["--undo", mistake]), ["mistake", "later"])
        equal(restored(older, "--alone"), ["mistake", "deleted"])


def test_damaged_newest(cluster):
    """the newest full backup cannot be read, and then the differential one; the others still give what they have"""
    node, path = cluster.node(1), "/v1/channels/2/damaged/messages"

    def restored(*words, flags=()):
        flags = ("--data-dir", site.restored, "--yes", *flags)
        out = site.run("restore", "--identity", site.identity, "latest", *words, "--", *flags)
        with site.restored_node() as new:
            page = new.insist("GET", path + "?start_seq=1", expect=200).json
        shutil.rmtree(site.restored)
        return [message["payload"] for message in page["messages"]], "are undone" in out

    with Site(cluster) as site:
        for text in ("kept", "deleted"):
            node.insist("POST", path, {"payload": text, "client_msg_no": text})
        site.run("backup")
        site.run("backup")
        node.insist("DELETE", path + "/2")
        site.run("differential")
        newest, (differential,) = site.names()[-1], site.differentials()
        (site.backups / f"{newest.split('/')[1]}.age").write_bytes(b"damaged")
        site.restore("latest", error="--without")

        # An election or upkeep can add a log entry between the two full backups. The restore then reports a gap.
        equal(restored("--without", newest, flags=["--accept-missing-slots"]), (["kept"], False))
        (site.keys / differential).write_bytes(b"damaged")
        equal(restored("--without", newest, "--without", differential), (["kept", "deleted"], True))


def test_expiry(cluster):
    """an expired backup goes, even while the cluster is down, but only after three later days have had one"""
    with Site(cluster) as site:
        for day in range(1, 5):
            with site.broken("date", "*", f"echo 2020010{day}T000000Z"):
                site.run("backup")
        names = site.names()
        equal(len(names), 4)

        site.run("differential", "--server", "127.0.0.1:1", error="the differential backup has failed")
        equal((site.names(), len(site.files(site.backups)), len(site.files(site.keys))), (names[1:], 3, 6))


def test_remove(cluster):
    """a key must go, and a copy may stay"""
    with Site(cluster) as site:
        site.run("backup", "--expire-after", "36500d")
        (name,) = site.names()
        check("-until-21" in name, name)
        with site.broken("rclone", "*delete*/keys", "exit 1"):
            site.run("remove", name, error="the backup can still be read")
        check(
            "has no differential backup" in site.restore(name),
            "a restore without a differential backup does not say so",
        )
        shutil.rmtree(site.restored)
        with site.broken("rclone", "*delete*/backups", "echo locked >&2; exit 1"):
            check("stays: locked" in site.run("remove", name), "a locked bucket")
        equal(site.names(), [])
        site.restore(name, error="has no key")


def test_failed_sends(cluster):
    """if any part of the pipe fails or loses data, no backup counts, and the differential backup stays"""
    with Site(cluster) as site:
        site.run("backup")
        site.run("differential")
        names, before, copies = site.names(), files_below(site.keys), files_below(site.backups)
        recorded_at = site.recorded_at()
        for program, pattern, instead in (
            ("lethectl", "*--server*", 'real "$@"; exit 1'),
            ("lethectl", "*--server*", 'real "$@" | head -c -1'),
            ("age", "*", 'real "$@" && [ ! -p /dev/stdout ]'),
            ("rclone", "*rcat*", 'head -c 100 | real "$@"; exit 1'),
        ):
            with site.broken(program, pattern, instead):
                for command in ("backup", "differential"):
                    site.run(command, error="backup has failed")
            equal((files_below(site.keys), files_below(site.backups)), (before, copies))
        with site.broken("rclone", "*copyto*.part", 'real "$@"; exit 1'):
            for command in ("backup", "differential"):
                site.run(command, error="cannot send")
        check(site.names() == names and before.items() <= files_below(site.keys).items(), site.files(site.keys))
        equal(site.recorded_at(), recorded_at, "the time of the last backup")
        site.run("differential")
        check(site.recorded_at() > recorded_at, "the cluster does not count a backup that was sent")
        check(
            len(site.differentials()) == 2 and not any(".part" in one for one in site.differentials()), "a part stays"
        )


def test_failed_restores(cluster):
    """each gives a clear error, and no data directory"""
    with Site(cluster) as site:
        for command in ("backup", "backup", "differential"):
            site.run(command)
        for name, content in {**files_below(site.keys), **files_below(site.backups)}.items():
            check(
                name.endswith(".manifest") or content.startswith(b"age-encryption.org/v1\n"), f"{name} is not encrypted"
            )
        name, other = site.names()
        copy, key = site.backups / f"{name.split('/')[1]}.age", site.keys / f"{name}.key"
        differential = site.keys / site.differentials()[0]

        site.restore(name, flags=(), error="--yes")
        run(["age-keygen", "-o", site.folder / "wrong"])
        site.restore(name, identity=site.folder / "wrong", error="is the wrong identity")
        for path, content in (
            (key, (site.keys / f"{other}.key").read_bytes()),
            (copy, copy.read_bytes()[:-1]),
            (differential, differential.read_bytes()[:-1]),
        ):
            intact = path.read_bytes()
            path.write_bytes(content)
            site.restore(name, error="lethed restore has failed")
            path.write_bytes(intact)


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
    settings = {
        "TYPE": "s3",
        "PROVIDER": "Other",
        "ENDPOINT": f"http://127.0.0.1:{port}",
        "ACCESS_KEY_ID": "id",
        "SECRET_ACCESS_KEY": "secret",
    }
    environment = {f"RCLONE_CONFIG_FAKE_{name}": value for name, value in settings.items()}
    # With the low cutoff, even a small backup is sent as a large one is. rclone 1.60 fails if AWS_CA_BUNDLE is set.
    with (
        Site(cluster, "fake:", RCLONE_STREAMING_UPLOAD_CUTOFF="1k", AWS_CA_BUNDLE="", **environment) as site,
        background([build_s3_server(), "-backend", "memory", "-host", f"127.0.0.1:{port}"]),
    ):
        wait_until(lambda: ask(port, "GET", "/").status == 200, 60, "the S3 server answers", ignore=NO_REPLY)
        round_trip(site, "s3")
