# SPDX-License-Identifier: Apache-2.0
"""Runs the backup commands of the guide's crontab, of Compose and of Kubernetes through failures, overlaps and wrong
clocks, without containers. Also tests their common rule with weeks of runs. run.py runs these tests."""
import contextlib
import datetime
import http.server
import pathlib
import re
import shlex
import shutil
import tempfile
import threading

import yaml

from tests.lib import LETHECTL, LETHED, PATIENCE, ROOT, Cluster, background, check, equal, run, wait_until
from tests.lib.guides import cron_commands

from .offsite import Site

BEGIN = datetime.datetime(2030, 1, 1)
ROOM = "/v1/channels/2/room"
DOWNLOAD = '"backup "*--quiet*'  # the arguments of lethectl for a backup of either kind


def text_of(*parts):
    return pathlib.Path(ROOT, *parts).read_text(encoding="utf-8")


# ---- the shipped commands: each function returns that for a full backup, and that for a differential one ----
def commands_of_guide(site):
    (site.folder / "orders").symlink_to(".")
    (site.folder / "lethe.env").touch()
    site.backups.mkdir()
    site.environment["HOME"] = str(site.folder)
    return [command for _, command in cron_commands("back-up.md")]


def commands_of_compose(site):
    site.backups.mkdir()
    (entrypoint,) = yaml.safe_load(text_of("conf/compose/docker-compose.yaml"))["services"]["backup"]["entrypoint"]
    pattern = r'docker compose run .* -v "\$SAVED:/backups" backup (\w+) /backups$'
    verbs = re.findall(pattern, text_of("conf/compose/README.md"), re.M)
    return [f"{entrypoint} {verb} {shlex.quote(str(site.backups))}" for verb in verbs]


def commands_of_kubernetes(site):
    site.environment.update(BACKUPS=str(site.backups), KEYS=str(site.keys), RECIPIENT=site.recipient)
    jobs = yaml.safe_load_all(text_of("conf/kubernetes/backups.yaml"))
    containers = [job["spec"]["jobTemplate"]["spec"]["template"]["spec"]["containers"][0] for job in jobs]
    return [re.sub(r"\$\((\w+)\)", r'"$\1"', " ".join(one["command"] + one["args"])) for one in containers]


class Schedule:
    """Runs the two commands of a schedule at chosen times."""

    def __init__(self, site, commands_of):
        self.site, self.is_offsite = site, commands_of is commands_of_kubernetes
        self.full, self.differential = (
            command.replace("/usr/share/lethe/", f"{ROOT}/scripts/") for command in commands_of(site)
        )
        date = site.folder / "bin" / "date"
        date.write_text(
            '#!/bin/sh\nif [ "$2" = -d ]; then set -- "$3" "$4"; else set -- "" "$2"; fi\n'
            f'exec {shutil.which("date")} -u -d "$NOW $1" "$2"\n'
        )
        date.chmod(0o755)
        site.environment["NOW"] = f"{BEGIN} UTC"

    def environment(self, day, hour, node=None):
        now = BEGIN + datetime.timedelta(days=day, hours=hour)
        server = {"LETHE_SERVER": node} if node else {}
        return self.site.environment | {"NOW": f"{now} UTC"} | server

    def run(self, command, day, hour=3, node=None, succeeds=True):
        """node: the address of another server."""
        code, out, err = run(["sh", "-c", command], 240, True, **self.environment(day, hour, node))
        equal(code == 0, succeeds, f"{command} on day {day}: {out}{err}")

    def fulls(self):
        return self.site.names() if self.is_offsite else sorted(path.name for path in self.site.backups.glob("*.full"))

    def restored(self, *flags, identity):
        """Restores the cluster with this identity, and returns the payloads of the room."""
        site = self.site
        if self.is_offsite:
            site.restore([name for name in self.fulls() if name.startswith(identity)][-1], flags=("--yes", *flags))
        else:
            run([LETHED, "restore", "--from", site.backups, "--data-dir", site.restored, "--yes", *flags], 240)

        with site.restored_node() as node:
            page = node.insist("GET", ROOM + "/messages?start_seq=1", expect=200).json
        shutil.rmtree(site.restored)
        return [message["payload"] for message in page["messages"]]


@contextlib.contextmanager
def small_cluster():
    with tempfile.TemporaryDirectory() as folder, contextlib.closing(Cluster(folder, 1, 2)) as cluster:
        yield cluster.start()


def fail_for_weeks(schedule):
    """The cluster is down, then a download is cut, and then a run is killed."""
    site = schedule.site
    for command in (schedule.full, schedule.differential):
        schedule.run(command, 7, node="127.0.0.1:1", succeeds=False)
        with site.broken("lethectl", DOWNLOAD, 'real "$@" | head -c -1'):
            schedule.run(command, 35, succeeds=False)

        with site.broken("lethectl", DOWNLOAD, 'real "$@" | head -c 100; kill -KILL 0'):
            # Nothing removes the temporary directory of a killed run.
            with background(["sh", "-c", command], **schedule.environment(39, 3) | {"TMPDIR": str(site.folder)}) as job:
                check(job.wait(240) != 0, "the run was not killed")


def overlap(schedule, day):
    """A full backup takes two hours. Differential ones continue meanwhile."""
    site = schedule.site
    wait = 'real "$@" && touch "$GATE.reached" && until [ -e "$GATE" ]; do sleep 0.05; done'
    gate = site.folder / "gate"
    with (
        site.broken("lethectl", DOWNLOAD, f'if [ -z "${{GATE:-}}" ]; then real "$@"; else {wait}; fi'),
        background(["sh", "-c", schedule.full], GATE=str(gate), **schedule.environment(day, 3)) as slow,
    ):
        wait_until(gate.with_suffix(".reached").exists, PATIENCE, "the slow run has its download")
        schedule.run(schedule.differential, day, 4)
        schedule.run(schedule.full, day, 5, succeeds=schedule.is_offsite)  # a folder is locked
        gate.touch()
        equal(slow.wait(240), 0)


def live_through_trouble(commands_of):
    with small_cluster() as cluster, Site(cluster) as site:
        schedule, node = Schedule(site, commands_of), cluster.node(1)

        def send(text):
            node.insist("POST", ROOM + "/messages", {"payload": text, "client_msg_no": text})

        def described():
            return node.insist("GET", "/v1/cluster", expect=200).json

        identity = described()["cluster_id"]
        send("night")
        schedule.run(schedule.full, 0)
        (first,), full_at = schedule.fulls(), described()["last_full_backup"]["ended_at"]
        send("morning")
        schedule.run(schedule.differential, 0, 10)
        mistake = node.ask("POST", ROOM + "/deletes", {"keep": 0}, expect=200).json["delete_id"]
        for hour in (10.5, 11, 11.5):
            schedule.run(schedule.differential, 0, hour)

        fail_for_weeks(schedule)
        equal(described()["last_full_backup"]["ended_at"], full_at, "the time of the last full backup")
        overlap(schedule, 40)
        for day in (4000, -4000):  # the clock jumps
            schedule.run(schedule.full, day)
            send(f"day {day}")
            schedule.run(schedule.differential, day, 4)

        with small_cluster() as empty:
            for day in range(100, 500, 100):
                for command in (schedule.full, schedule.differential):
                    schedule.run(command, day, node=empty.servers(), succeeds=schedule.is_offsite)
        if schedule.is_offsite:
            site.restore("latest", error="several clusters")
        equal(schedule.restored(identity=identity), ["day 4000", "day -4000"])
        equal(schedule.restored("--undo", mistake, identity=identity), ["night", "morning", "day 4000", "day -4000"])

        # When all is well again, the old backups go.
        for day in range(500, 504):
            schedule.run(schedule.full, day)
        schedule.run(schedule.differential, 503, 4)
        schedule.run(schedule.full, 504)
        check(first not in schedule.fulls(), schedule.fulls())
        equal(schedule.restored(identity=identity), ["day 4000", "day -4000"])
        if not schedule.is_offsite:
            (numbered,) = site.backups.glob("0*.diff")
            check(numbered.samefile(site.backups / "newest.diff"), "newest.diff is not the newest")
            equal((len(schedule.fulls()), len(list(site.backups.glob("*.manifest")))), (7, 7))
            equal(list(site.backups.glob(".*.part")), [])


def test_crontab(_):
    live_through_trouble(commands_of_guide)


def test_compose(_):
    live_through_trouble(commands_of_compose)


def test_kubernetes(_):
    live_through_trouble(commands_of_kubernetes)


def test_rule(_):
    """each mistake of the last two days has a backup from the hour before it, and the full backup under that"""
    lib, kept, times, base = f"{ROOT}/scripts/ops/lib.sh", [], {}, None
    for number in range(1, 10 * 48):
        now = BEGIN + datetime.timedelta(minutes=30 * number)
        is_full = base is None or (f"{now:%H%M}" == "0300" and now.day not in (3, 4, 5))
        base = number if is_full else base
        name = f"{number:08}-{now:%Y%m%dT%H%M%SZ}" + (".full" if is_full else f"-since-{base:08}.diff")
        kept.append(name)
        times[name] = now
        unneeded = run(["sh", "-c", '. "$0"; printf "%s\\n" "$@" | unneeded_backups 3', lib, *kept])[1].split()
        kept = [one for one in kept if one not in unneeded]

        fulls = {one[:8] for one in kept if one.endswith(".full")}
        check(name in kept and all(one[-13:-5] in fulls for one in kept if one.endswith(".diff")), kept)
        check(len(fulls) <= 4 and len(kept) <= 55, kept)
        for mistake in (time for time in times.values() if now - time <= datetime.timedelta(days=2)):
            check(any(0 <= (mistake - times[one]).total_seconds() < 3600 for one in kept), f"{mistake}: {kept}")


def test_slow_run_replaces_no_newer_backup(_):
    """another run begins and ends while the first waits for its last slot"""

    class Relay(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            if "slot=1" in self.path:
                run([*backup, "--server", cluster.servers()])
                newer.append(file.read_bytes())
            reply = cluster.node(1).ask("GET", self.path)
            self.wfile.write(b"HTTP/1.0 %d OK\r\nContent-Length: %d\r\n\r\n" % (reply.status, len(reply.body)))
            self.wfile.write(reply.body)

    with small_cluster() as cluster, http.server.HTTPServer(("127.0.0.1", 0), Relay) as relay:
        file, newer = pathlib.Path(cluster.node(1).directory, "backup"), []
        backup = [LETHECTL, "backup", "--file", file]
        threading.Thread(target=relay.serve_forever, daemon=True).start()
        code, _, err = run([*backup, "--server", f"127.0.0.1:{relay.server_port}"], may_fail=True)
        relay.shutdown()
        check(code == 1 and "a newer backup" in err and newer == [file.read_bytes()], err)


def test_manifest_replaces_no_backup(_):
    """neither an older backup, nor the new one under another name"""
    with small_cluster() as cluster, tempfile.TemporaryDirectory() as name:
        folder, backup = pathlib.Path(name), [LETHECTL, "backup", "--server", cluster.servers()]
        run([*backup, "--file", folder / "full"])
        for file, manifest in (("other", "full"), ("new", "./new")):
            code, _, err = run([*backup, "--file", file, "--manifest", manifest], may_fail=True, cwd=folder)
            check(code == 1 and "a restore may need it" in err, err)
            run([LETHECTL, "backup", "verify", folder / manifest])
