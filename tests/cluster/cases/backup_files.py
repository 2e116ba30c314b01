# SPDX-License-Identifier: Apache-2.0
"""Backups and restores as an operator meets them, on one node: curl, a reader that stalls, files that are replaced,
sources that are cut, damaged, foreign or unreadable, an interrupted restore, and the owners of the new files."""
import base64
import json
import os
import pathlib
import shutil
import signal
import socket
import subprocess

from tests.lib.context import PATIENCE, expect, wait_until
from tests.lib.programs import LETHECTL, LETHED
from tests.lib.programs import run as run_program
from tests.lib.rescue import back_up, back_up_since, lethed, served

TITLE = "backups with curl; bad sources; owners of a restored directory"
CI_SECONDS = 0
SECONDS = 40
NOBODY = 65534


def stall(node):
    """A reader that takes nothing is cut off after 30 s, and then no longer keeps deleted bytes in the files."""
    with socket.socket() as link:
        link.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
        link.connect(("127.0.0.1", node.port))
        link.sendall(b"GET /v1/admin/backup HTTP/1.1\r\nHost: localhost\r\n\r\n")
        expect(link.recv(12) == b"HTTP/1.1 200", "no backup")
        delete = served(node, "DELETE", "/v1/channels/2/room/messages/1?erase=1")
        wait_until(
            lambda: served(node, "GET", f"/v1/deletes/{delete['delete_id']}")["purged_everywhere"],
            PATIENCE,
            "the delete is purged beside a stalled reader",
        )


def refuse(folder, sources, text, code=1):
    into = folder / "a" / "new"
    lethed("restore", "--from", *sources, "--data-dir", into, "--yes", code=code, text=text)
    expect(not into.parent.exists(), f"a refused restore has left {into.parent}")


def refuse_bad_sources(folder, node, backup, foreign):
    whole = backup.read_bytes()
    middle = len(whole) // 2
    for name, content, text in (
        ("cut", whole[:-1], "is cut"),
        ("empty", b"", "is empty"),
        ("text", b"{}\n", "not a backup"),
        ("flipped", whole[:middle] + bytes([whole[middle] ^ 1]) + whole[middle + 1 :], "checksum"),
    ):
        (folder / name).write_bytes(content)
        if name != "cut":  # that one has all rows, so a restore only warns
            refuse(folder, [folder / name], f"'{folder / name}': ")
        code, _, err = run_program([LETHECTL, "backup", "verify", folder / name], may_fail=True)
        expect(code == 1 and text in err, f"verify {name}: {code} {err}")
    refuse(folder, [backup, foreign], "another cluster")
    refuse(folder, [folder / "missing"], "No such file")
    refuse(folder, [node.data_dir], "a node is using")
    refuse(folder, [foreign], "--accept-missing-slots")
    lethed("restore", "--from", backup, "--data-dir", folder / "a", code=2, text="--yes")
    lethed("restore", "--from", backup, "--data-dir", folder, "--yes", code=2, text="is not empty")


def check_manifest(folder, node, backup, other, differential):
    """A manifest takes the place of a full backup, but only of one of this cluster."""

    def ctl(server, *words):
        return run_program([LETHECTL, "backup", "--server", server.address, *words], may_fail=True)

    manifest, full, newest = folder / "manifest", folder / "full", folder / "newest"
    expect(
        ctl(node, "--file", full, "--manifest", manifest)[0] == 0 and b"room" not in manifest.read_bytes(),
        "no manifest",
    )
    served(node, "PUT", "/v1/channels/2/room/messages/2", {"payload": "corrected", "expected_version": 1})
    code, out, err = ctl(node, "--base", manifest, "--file", newest, "-o", "json")
    expect(code == 0 and (json.loads(out)["kind"], json.loads(out)["message_count"]) == ("differential", 1), out + err)
    for source in (full, backup):  # an older full backup fits if it has the messages
        _, text = lethed("restore", "--from", source, newest, "--data-dir", folder / "fits", "--yes", code=0)
        expect("Restored 7 messages" in text and "is complete up to" in text, text)
        shutil.rmtree(folder / "fits")
    lethed(
        "restore",
        "--from",
        newest,
        "--data-dir",
        folder / "part",
        "--yes",
        "--accept-missing-slots",
        code=0,
        text="Lost: 6 messages of channel 2/room in slot 0.",
    )
    manifest.with_name("short").write_text(json.dumps({**json.loads(manifest.read_text()), "log_indexes": []}))
    for server, since, text in (
        (other, manifest, "another cluster"),
        (other, differential, "needs a full backup"),
        (node, folder / "short", "not the manifest"),
        (node, folder / "cut", "is cut"),
    ):
        code, _, err = ctl(server, "--base", since, "--file", folder / "refused")
        expect(code == 1 and text in err and not (folder / "refused").exists(), f"--base {since}: {code} {err}")


def check_standard_output(folder, node):
    """No command makes a file that is named '-'."""
    for line, code in (
        ("backup", 0),
        ("export --all", 0),
        ("messages export --channel-id room", 0),
        ("erase ann --yes", 2),
    ):
        done = subprocess.run(
            [LETHECTL, *line.split(), "--file", "-", "--server", node.address],
            cwd=folder,
            capture_output=True,
            timeout=PATIENCE,
            check=False,
        )
        expect(
            done.returncode == code and bool(done.stdout) == (code == 0) and not list(folder.glob("-*")),
            f"{line}: {done.stderr}",
        )


def interrupt(folder, backup):
    into = folder / "interrupted"
    with subprocess.Popen(
        [LETHED, "restore", "--from", "-", "--data-dir", into, "--yes"],
        stdin=subprocess.PIPE,
        stdout=subprocess.DEVNULL,
        stderr=subprocess.DEVNULL,
    ) as process:
        process.stdin.write(backup.read_bytes()[:-100])
        process.stdin.flush()
        wait_until((into / "unfinished-lethe-restore" / "db").exists, PATIENCE, "the restore writes")
        wait_until(lambda: process.send_signal(signal.SIGINT) or process.poll() is not None, PATIENCE, "it ends")
    expect(process.returncode == 1 and not into.exists(), f"exit code {process.returncode}")


def check_owners(folder, node, backup):
    """The root of a volume that belongs to the service's user."""
    program, volume = shutil.copy(LETHED, folder), folder / "volume"
    folder.parent.chmod(0o755)

    def as_nobody(source):
        return subprocess.run(
            [program, "restore", "--from", source, "--data-dir", volume, "--yes"],
            user=NOBODY,
            group=NOBODY,
            capture_output=True,
            text=True,
            timeout=PATIENCE,
            check=False,
        )

    for is_root in (True, False):
        shutil.rmtree(volume, ignore_errors=True)
        (volume / "lost+found").mkdir(0o700, parents=True)
        os.chown(volume, NOBODY, NOBODY)
        if is_root:
            lethed("restore", "--from", backup, "--data-dir", volume, "--yes", code=0)
        else:
            for source in (backup, node.data_dir):
                done = as_nobody(source)
                expect(done.returncode == 1 and "Permission denied" in done.stderr, f"{source}: {done.stderr}")
            os.chown(backup, NOBODY, NOBODY)
            expect(as_nobody(backup).returncode == 0, "the service's user cannot restore")
        others = [path for path in volume.rglob("*") if path.stat().st_uid != NOBODY]
        expect(others == [volume / "lost+found"] and (volume / "promise").exists(), f"files of another owner: {others}")


def run(context):
    folder = pathlib.Path(context.directory) / "files"
    folder.mkdir()
    cluster, node = context.single(slot_count=1)
    _, other = context.single(slot_count=1)
    cluster.start()
    other.start().wait_ready()
    for _ in range(8):
        served(
            node,
            "POST",
            "/v1/channels/2/room/messages",
            {"payload": base64.b64encode(context.random.randbytes(600_000)).decode()},
        )
    stall(node)

    run_program(["curl", "-sfo", folder / "curl", f"http://{node.address}/v1/admin/backup"])
    described = json.loads(run_program([LETHECTL, "backup", "verify", folder / "curl", "-o", "json"])[1])
    expect(
        (described["kind"], described["message_count"], described["cluster_id"])
        == ("full", 7, served(node, "GET", "/v1/cluster")["cluster_id"]),
        described,
    )
    backup = pathlib.Path(back_up(context, [node]))
    foreign = back_up_since(context, [other], back_up(context, [other], "other"))
    expect(backup.stat().st_mode & 0o777 == 0o600, "others can read the backup")
    for path in (backup, foreign):
        code, _, err = run_program(
            [LETHECTL, "backup", "--base", backup, "--file", path, "--server", node.address], may_fail=True
        )
        expect(code == 1 and "a restore may need it" in err, f"a differential backup replaces {path}: {err}")
    refuse_bad_sources(folder, node, backup, foreign)
    check_manifest(folder, node, backup, other, foreign)
    check_standard_output(folder, node)
    interrupt(folder, backup)
    node.stop()
    if os.geteuid() == 0:
        check_owners(folder, node, backup)
    else:
        context.note("owners are checked only as root")
