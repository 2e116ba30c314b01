# SPDX-License-Identifier: Apache-2.0
"""Tests scripts/ops/backup with a folder and with a remote of rclone, through failures, overlaps and wrong clocks.
run.py runs these tests. places.py has those of the rule for continuing a place, and remotes.py those with S3."""
import contextlib
import datetime
import http.server
import os
import pathlib
import re
import shutil
import tempfile
import threading

from tests.lib import (
    BIN,
    LETHECTL,
    LETHED,
    PATIENCE,
    ROOT,
    Cluster,
    MissingTool,
    Node,
    background,
    check,
    equal,
    run,
    wait_until,
)

SCRIPT = os.path.join(ROOT, "scripts", "ops", "backup")
RETENTION = pathlib.Path(ROOT, "scripts", "ops", "lib-retention.sh")
BEGIN = datetime.datetime(2030, 1, 1)
ROOM = "/v1/channels/2/room"
DOWNLOAD = '"backup "*--server*--quiet'  # the arguments of lethectl for a backup of either kind
FULL_DOWNLOAD = '"backup --server"*'


def files_in(folder):
    return {path.name: path.read_bytes() for path in folder.iterdir() if not path.name.endswith(".lock")}


@contextlib.contextmanager
def small_cluster():
    with tempfile.TemporaryDirectory() as folder, contextlib.closing(Cluster(folder, 1, 2)) as cluster:
        yield cluster.start()


class Site:
    """A cluster, a place for its backups, and a clock for the script."""

    def __init__(self, cluster, folder, is_remote):
        self.cluster, self.node, self.folder = cluster, cluster.node(1), pathlib.Path(folder)
        self.place, self.sources, self.identity = (self.folder / name for name in ("place", "sources", "identity"))
        for name in ("bin", "tmp", "place"):
            (self.folder / name).mkdir()
        self.environment = {
            "PATH": f"{self.folder}/bin:{BIN}:{os.environ['PATH']}",
            "TMPDIR": str(self.folder / "tmp"),
            "XDG_STATE_HOME": str(self.folder / "state"),
            "LETHE_SERVER": cluster.servers(),
            "BACKUP_PLACE": str(self.place),
        }
        if is_remote:
            run(["age-keygen", "-o", self.identity])
            self.environment.update(
                BACKUP_PLACE=f":local:{self.place}",
                BACKUP_RECIPIENT=run(["age-keygen", "-y", self.identity])[1].strip(),
                RCLONE_CONFIG=str(self.folder / "rclone.conf"),
                RCLONE_RETRIES="1",
            )

        date = self.folder / "bin" / "date"
        real = shutil.which("date")
        date.write_text(f'#!/bin/sh\ncase "$*" in *-d*) exec {real} "$@" ;; esac\nexec {real} -d "$NOW" "$@"\n')
        date.chmod(0o755)
        self.at(0)

    def at(self, day, hour=3):
        self.environment["NOW"] = f"{BEGIN + datetime.timedelta(days=day, hours=hour)} UTC"
        return self

    def run(self, *words, error=None):
        """Returns the output. error: the script must fail with this text."""
        code, out, err = run([SCRIPT, *words], 240, True, **self.environment)
        check(code == 0 if error is None else code != 0 and error in err, f"backup {words}: {code} {out} {err}")
        equal(os.listdir(self.folder / "tmp"), [])
        return out + err

    def save(self, *flags, error=None):
        out = self.run("save", *flags, error=error)
        check(error or not out, out)

    def fetch(self, *flags, error=None):
        shutil.rmtree(self.sources, ignore_errors=True)
        return self.run("fetch", self.sources, "--identity", self.identity, *flags, error=error)

    def names(self, part):
        return sorted(name for name in os.listdir(self.place) if part in name and not name.startswith("."))

    def send(self, text):
        return self.node.insist("POST", ROOM + "/messages", {"payload": text, "client_msg_no": text}).json[
            "message_seq"
        ]

    def recorded_at(self, kind="last_backup"):
        return self.node.insist("GET", "/v1/cluster", expect=200).json[kind]["ended_at"]

    def erase(self, seq):
        """Returns the path of the erasure's status."""
        return "/v1/deletes/" + self.node.insist("DELETE", f"{ROOM}/messages/{seq}?erase=1").json["delete_id"]

    def is_saved(self, erasure):
        return self.node.insist("GET", erasure, expect=200).json["backups"]["saved"]

    @contextlib.contextmanager
    def paused(self, pattern, *flags, code=0):
        """Runs save, which pauses after the first download that matches, until the end of the `with`."""
        gate, reached = self.folder / "open", self.folder / "reached"
        wait = f'real "$@" && if mkdir "{reached}" 2>/dev/null; then until [ -e "{gate}" ]; do sleep 0.05; done; fi'
        environment = self.environment | {"TMPDIR": str(self.folder)}
        with self.broken("lethectl", pattern, wait), background([SCRIPT, "save", *flags], **environment) as slow:
            wait_until(reached.exists, PATIENCE, "the slow run has its download")
            yield
            gate.touch()
            equal(slow.wait(240), code)
        gate.unlink()
        reached.rmdir()

    def restored(self, *flags):
        """Restores from the fetched files, and returns the payloads of the room."""
        with tempfile.TemporaryDirectory() as folder:
            data = os.path.join(folder, "data")
            run([LETHED, "restore", "--from", self.sources, "--data-dir", data, "--yes", *flags], 240)
            node = Node(
                folder, settings={"node": {"data_dir": data}, "cluster": dict(self.cluster.settings["cluster"])}
            )
            try:
                page = node.start().wait_ready().insist("GET", ROOM + "/messages?start_seq=1", expect=200).json
            finally:
                node.kill()
        return [message["payload"] for message in page["messages"]]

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


@contextlib.contextmanager
def new_site(is_remote):
    if is_remote and not (shutil.which("rclone") and shutil.which("age")):
        raise MissingTool("there is no rclone, or no age")
    with small_cluster() as cluster, tempfile.TemporaryDirectory(prefix="lethe backups-") as folder:
        yield Site(cluster, folder, is_remote)


def in_both_places(test):
    """Makes two tests of one that takes a Site."""

    def in_a_folder():
        with new_site(is_remote=False) as site:
            test(site)

    def at_a_remote():
        with new_site(is_remote=True) as site:
            test(site)

    return in_a_folder, at_a_remote


# ---- the schedule ----------------------------------------------------------------------------------


def full_is_due(site):
    """once a day, in the same hour; after a failure each hour, while differential backups go on"""

    def kinds_of(day, hour, error=None):
        before = site.names("")
        site.at(day, hour).save(error=error)
        return [kind for name in site.names("") if name not in before for kind in ("diff", "manifest") if kind in name]

    equal([kinds_of(0, 3.9), kinds_of(1, 2.9), kinds_of(1, 3)], [["manifest"], ["diff"], ["diff", "manifest"]])
    with site.broken("lethectl", FULL_DOWNLOAD, "exit 1"):
        equal(kinds_of(2, 3, error="the backup has failed"), ["diff"])
    equal([kinds_of(2, 3.1), kinds_of(2, 4)], [["diff"], ["diff", "manifest"]])

    # Neither failing differential backups nor a damaged manifest stop the full ones.
    (site.place / site.names(".manifest")[-1]).write_bytes(b"damaged")
    with site.broken("lethectl", "*--base*", "exit 1"):
        equal(kinds_of(3, 4, error="is damaged"), ["manifest"])


def fail_for_weeks(site):
    """The cluster is down, then a download is cut, and then a run is killed."""
    site.at(7).save("--server", "127.0.0.1:1", error="cannot reach")
    with site.broken("lethectl", DOWNLOAD, 'real "$@" | head -c -1'):
        site.at(35).save(error="the backup has failed")

    # Nothing removes the temporary directory of a killed run.
    environment = site.at(39).environment | {"TMPDIR": str(site.folder)}
    for flags in ([], ["--full"], ["--replace", "--yes"]):
        with site.broken("lethectl", DOWNLOAD, 'real "$@" | head -c 100; kill -KILL 0'):
            with background([SCRIPT, "save", *flags], **environment) as job:
                check(job.wait(240) != 0, "the run was not killed")


def overlap(site, day):
    """A full backup takes two hours. Differential ones continue meanwhile, and no second full one begins."""
    gate, fulls = site.folder / "gate", site.names(".manifest")
    wait = f'real "$@" && touch "{gate}.reached" && until [ -e "{gate}" ]; do sleep 0.05; done'
    environment = site.at(day).environment | {"TMPDIR": str(site.folder)}
    with site.broken("lethectl", FULL_DOWNLOAD, wait), background([SCRIPT, "save"], **environment) as slow:
        wait_until(gate.with_suffix(".reached").exists, PATIENCE, "the slow run has its download")
        before = site.recorded_at()
        site.at(day, 4).save()
        check(site.recorded_at() > before, "no differential backup was made")
        site.at(day, 5).save("--full", error="is still running")
        gate.touch()
        equal(slow.wait(240), 0)
    equal(len(site.names(".manifest")), len(fulls) + 1)


def live_through_trouble(site):
    site.send("night")
    site.save()
    (first,), full_at = site.names(".manifest"), site.recorded_at("last_full_backup")
    site.send("morning")
    site.at(0, 10).save()
    site.node.insist("POST", ROOM + "/deletes", {"keep": 0}, expect=200)  # the mistake, at 10:20
    for hour in (10.5, 11):
        site.at(0, hour).save()

    fail_for_weeks(site)
    equal(site.recorded_at("last_full_backup"), full_at, "the time of the last full backup")
    overlap(site, 40)
    site.fetch("--before", "2030-01-01 10:20 UTC")
    equal(site.restored(), ["night", "morning"])

    for day in (4000, -4000):  # the clock jumps
        site.send(f"day {day}")
        site.at(day).save()

    with small_cluster() as empty:
        before = files_in(site.place)
        for flags in ([], ["--full"]):
            site.at(100).save("--server", empty.servers(), *flags, error="has backups of the cluster")
        equal(files_in(site.place), before)

    site.fetch()
    equal(site.restored(), ["day 4000", "day -4000"])

    # When all is well again, the old backups go, and so does all that the killed runs have left.
    for day in range(500, 507):
        site.at(day).save("--full")
    check(first not in site.names(""), site.names(""))
    equal({name[9:17] for name in site.names("")}, {name[9:17] for name in site.names(".manifest")})
    equal((len(site.names(".manifest")), len(site.names(".full")), site.names(".diff")), (7, 7, []))


def replace(site):
    """only a complete backup replaces the others, and only when that is confirmed"""
    site.save()
    site.save()
    (site.place / "mine.full").write_bytes(b"another file")
    before = files_in(site.place)
    with small_cluster() as other:
        flags = ("--replace", "--server", other.servers())
        site.save(*flags, error="use --yes")
        with site.broken("lethectl", DOWNLOAD, 'real "$@" | head -c -1'):
            site.save(*flags, "--yes", error="the backup has failed")
        equal(files_in(site.place), before)

        site.save(*flags, "--yes")
        equal(set(files_in(site.place)) & set(before), {"mine.full"})
        site.save("--server", other.servers())
    site.save(error="has backups of the cluster")


def damaged_newest(site):
    """fetch adds older backups; the restore takes what is intact, and the operator decides about the rest"""
    for text in ("kept", "deleted"):
        site.send(text)
    site.save()
    site.send("later")
    site.at(1).save()
    site.node.insist("DELETE", ROOM + "/messages/2")
    site.at(1, 4).save()
    site.fetch()
    equal(len(os.listdir(site.sources)), 2)

    (site.place / site.names(".full")[-1]).write_bytes(b"damaged")
    check("is damaged" in site.fetch(), "fetch hides the damage")
    code, _, err = run([LETHED, "restore", "--from", site.sources, "--data-dir", site.folder / "no", "--yes"], 60, True)
    check(code == 1 and "It may be the newest backup" in err, err)
    sorted(site.sources.glob("*.full"))[-1].unlink()
    # An election or upkeep can add a log entry just before the lost full backup. The restore then reports a gap.
    equal(site.restored("--accept-missing-slots"), ["kept", "later"])

    (site.place / site.names(".full")[0]).unlink()
    site.fetch(error="is intact")


def saves_for_erasures(site):
    """--if-due saves after five minutes, and for an erasure; a run beside another does nothing, and says nothing"""
    for text in ("first", "second", "stays"):
        site.send(text)
    with site.paused(FULL_DOWNLOAD):
        erasure = site.erase(1)  # too late for the first backup
        site.save("--if-due")
    check(not site.is_saved(erasure), "the first backup releases a later erasure")

    with site.paused("*--base*", "--if-due"):
        site.save("--if-due")
        check(not site.is_saved(erasure), "a backup counts before it is stored")
    check(site.is_saved(erasure), "no backup was made for the erasure")

    before = site.names("")
    site.at(0, 3 + 4.5 / 60).save("--if-due")
    equal(site.names(""), before)
    site.at(0, 3 + 5.5 / 60).save("--if-due")
    check(site.names("") != before, "no backup after five minutes")

    erasure = site.erase(2)
    with site.broken("lethectl", '"backup record"*', "echo refused >&2; exit 1"):
        site.save("--if-due", error="refused")
    check(not site.is_saved(erasure), "the erasure is released without a record")


def overtaken(site):
    """fetch takes the differential backup that has released an erasure, whichever full one runs beside it"""
    for text in ("first", "second", "stays"):
        site.send(text)
    site.save()

    # The differential backup begins first, but reads its slots after the full one.
    gate = site.folder / "gate"
    late = f'touch "{gate}.reached"; until [ -e "{gate}" ]; do sleep 0.05; done; real "$@"'
    environment = site.at(0, 4).environment | {"TMPDIR": str(site.folder)}
    with site.broken("lethectl", "*--base*", late), background([SCRIPT, "save"], **environment) as slow:
        wait_until(gate.with_suffix(".reached").exists, PATIENCE, "the differential backup has begun")
        site.at(0, 5).save("--full")
        erasure = site.erase(1)
        gate.touch()
        equal(slow.wait(240), 0)
    check(site.is_saved(erasure), "the differential backup does not count")
    site.fetch()
    equal(site.restored(), ["second", "stays"])

    # --replace would remove a differential backup that is newer than its full one.
    with site.paused(FULL_DOWNLOAD, "--replace", "--yes"):
        erasure = site.erase(2)
        site.save("--if-due")
    check(not site.is_saved(erasure), "a backup that is gone has released the erasure")


def test_nodes_without_schedules_are_saved():
    """version 0.1.0 reports the feature level 1, or 0 on a single node"""
    with new_site(is_remote=False) as site:
        for level in (0, 1):
            lower = f"""real "$@" && sed -i 's/"feature_level":[0-9]*/"feature_level":{level}/g' "$TMPDIR"/*/reply"""
            with site.broken("curl", "*/v1/cluster*", lower), site.broken("lethectl", "*schedule*", "exit 1"):
                site.save()
        equal((len(site.names(".full")), len(site.names(".diff"))), (1, 1))


def test_slow_run_of_another_machine():
    """It has the later name, and ends last, but lacks the erasure that the other run has released."""
    with new_site(is_remote=True) as site:
        for text in ("first", "stays"):
            site.send(text)
        site.save()

        def start(machine, hour):
            own = {"TMPDIR": str(site.folder), "XDG_STATE_HOME": str(site.folder / machine), "GATE": machine}
            return background([SCRIPT, "save"], **site.at(0, hour).environment | own)

        def stop_at(step):
            gate = f"{site.folder}/$GATE-{step}"
            return f'touch "{gate}.reached"; until [ -e "{gate}" ]; do sleep 0.05; done'

        def reach(gate):
            wait_until((site.folder / f"{gate}.reached").exists, PATIENCE, gate)

        # Both runs have looked at the place before either commits. The slow one is killed just after its commit.
        with (
            site.broken("lethectl", "*--base*", f'real "$@"; {stop_at("download")}'),
            site.broken("rclone", "*moveto*", f'{stop_at("commit")}; real "$@"; [ "$GATE" = fast ] || kill -KILL 0'),
            start("slow", 5) as slow,
        ):
            reach("slow-download")
            erasure = site.erase(1)
            with start("fast", 4) as fast:
                for machine in ("fast", "slow"):
                    (site.folder / f"{machine}-download").touch()
                    reach(f"{machine}-commit")
                (site.folder / "fast-commit").touch()
                equal(fast.wait(240), 0)
            check(site.is_saved(erasure), "no backup was made for the erasure")
            (site.folder / "slow-commit").touch()
            slow.wait(240)
        equal(len(site.names(".diff")), 2)
        site.fetch()
        equal(site.restored(), ["stays"])


def test_a_backup_beside_another_releases_nothing():
    """a later backup may have begun before its download, and would displace it"""
    with new_site(is_remote=False) as site:
        site.send("first")
        site.save()
        erasure = site.erase(1)
        twin = 'real "$@" && case $2 in *.diff) cp "$2" "${2%-since-*}0-since-${2##*-}" ;; esac'
        with site.broken("mv", "*.diff", twin):
            site.save("--if-due", error="at the same time")
        check(not site.is_saved(erasure), "the erasure is released")
        equal([name[:8] for name in site.names(".diff")[-2:]], ["00000004"] * 2, "the newest backups")


def test_saves_for_erasures():
    with new_site(is_remote=False) as site:
        saves_for_erasures(site)


test_overtaken_in_a_folder, test_overtaken_at_a_remote_nightly = in_both_places(overtaken)


def older_backup(site):
    """fetch --before adds the newest backups, whose erasures hold; a fetch that fails leaves nothing to restore"""

    def refusal():
        code, _, err = run(
            [LETHED, "restore", "--from", site.sources, "--data-dir", site.folder / "no", "-y"], 60, True
        )
        equal(code, 1, err)
        return err

    for text in ("returns", "erased first", "erased last"):
        site.send(text)
    site.save()
    site.node.insist("POST", ROOM + "/deletes", {"keep": 0}, expect=200)
    site.node.insist("DELETE", ROOM + "/messages/2?erase=1")
    site.at(1).save("--full")
    site.node.insist("DELETE", ROOM + "/messages/3?erase=1")
    site.at(1, 4).save()

    before = ("--before", "2030-01-01 12:00 UTC")
    site.fetch(*before)
    equal([name.partition(".")[2] for name in sorted(os.listdir(site.sources))], ["full", "full.later", "diff.later"])
    equal(site.restored(), ["returns"])
    equal(site.restored("--with-erased"), ["returns", "erased first", "erased last"])

    with site.broken("jq", '*"--arg name "*.full\\ *', 'kill -TERM "$PPID"'):
        site.fetch(*before, error="")
    check("has not finished" in refusal(), "an interrupted fetch is restored")

    (site.place / site.names(".diff")[-1]).write_bytes(b"damaged")
    check("an erasure that only" in site.fetch(*before), "fetch hides that an erasure may be lost")
    check("may know the latest erasures" in refusal(), "the newest backup is skipped")


test_older_backup_in_a_folder, test_older_backup_at_a_remote_nightly = in_both_places(older_backup)
test_full_is_due_in_a_folder, test_full_is_due_at_a_remote_nightly = in_both_places(full_is_due)
test_trouble_in_a_folder, test_trouble_at_a_remote_nightly = in_both_places(live_through_trouble)
test_replace_in_a_folder, test_replace_at_a_remote_nightly = in_both_places(replace)
test_damaged_newest_in_a_folder, test_damaged_newest_at_a_remote_nightly = in_both_places(damaged_newest)


def test_rule():
    """each mistake of the last two days has a backup from the hour before it, and the full backup under that"""
    rule = re.search(r"(?ms)^unneeded_backups\(\) \{.*?^\}$", RETENTION.read_text(encoding="utf-8"))[0]
    kept, times, base = [], {}, None
    for number in range(1, 10 * 48):
        now = BEGIN + datetime.timedelta(minutes=30 * number)
        is_full = base is None or (f"{now:%H%M}" == "0300" and now.day not in (3, 4, 5))
        base = number if is_full else base
        name = f"{number:08}-{now:%Y%m%dT%H%M%SZ}-word" + (".manifest" if is_full else f"-since-{base:08}.diff")
        kept.append(name)
        times[name] = now
        unneeded = run(["sh", "-c", f'{rule}\nprintf "%s\\n" "$@" | unneeded_backups 3', "sh", *kept])[1].split()
        kept = [one for one in kept if one not in unneeded]

        fulls = {one[:8] for one in kept if one.endswith(".manifest")}
        check(name in kept and all(one[-13:-5] in fulls for one in kept if one.endswith(".diff")), kept)
        check(len(fulls) <= 4 and len(kept) <= 55, kept)
        for mistake in (time for time in times.values() if now - time <= datetime.timedelta(days=2)):
            check(any(0 <= (mistake - times[one]).total_seconds() < 3600 for one in kept), f"{mistake}: {kept}")


# ---- remotes ---------------------------------------------------------------------------------------


def test_failed_sends_nightly():
    """if any part of the pipe fails or loses data, no backup counts, and none goes"""
    with new_site(is_remote=True) as site:
        site.save()
        site.save()
        before, recorded_at = files_in(site.place), site.recorded_at()
        for name, content in before.items():
            is_public = name.endswith(".manifest") or content == b""
            check(is_public or content.startswith(b"age-encryption.org/v1\n"), f"{name} is readable")

        for program, pattern, instead in (
            ("lethectl", DOWNLOAD, 'real "$@"; exit 1'),
            ("age", "*", 'real "$@" && [ ! -p /dev/stdout ]'),
            ("rclone", "*rcat*", 'head -c 100 | real "$@"; exit 1'),
            ("rclone", "*moveto*", "exit 1"),
        ):
            with site.broken(program, pattern, instead):
                for flags in ([], ["--full"]):
                    site.save(*flags, error="backup: ")
            added = set(files_in(site.place)) - set(before)
            check(before.items() <= files_in(site.place).items(), "a file has changed")
            equal([name for name in added if not re.search(r"\.key\.|\.stamp$", name)], [], "the new files")
        equal(site.recorded_at(), recorded_at, "the time of the last backup")


def test_times_are_those_of_lethectl():
    """whatever the zone of the machine is"""
    with new_site(is_remote=False) as site:
        site.environment |= {"TZ": "EST5", "NOW": "-30 minutes"}
        site.save("--timeout", "1m30s", "--server", f" {site.node.address} ,")
        for time in ("-1s", "-29m", f"{datetime.datetime.now(datetime.timezone.utc):%F %R} UTC"):
            site.fetch("--before", time)
        site.fetch("--before", "-1h30m", error="has no full backup from before")
        for time, cause in (
            ("2h", "needs a minus"),
            ("2030-01-31 14:20", "has no time zone"),
            ("yesterday", "a time like"),
        ):
            site.fetch("--before", time, error=cause)


def test_failed_fetches():
    """a wrong key and a failing remote are not taken for damage"""
    with new_site(is_remote=True) as site:
        site.fetch(error="has no full backup")
        site.save()
        site.fetch("--before", "2029-12-31", error="has no full backup from before")
        with site.broken("rclone", "*cat*.full.age", 'real "$@" | head -c 100; exit 1'):
            site.fetch(error="cannot read")
        for program, pattern, instead in (
            ("rclone", "*cat*.key.age", "exit 0"),  # the file has just been removed
            ("tee", "-p*", 'real -p "$2" /dev/full'),
            ("age", "--decrypt*", "kill -KILL $$"),
            ("lethectl", "*verify*", "cat >/dev/null; kill -KILL $$"),
        ):
            with site.broken(program, pattern, instead):
                check("is damaged" not in site.fetch(error="backup: cannot"), f"a failure of {program} is damage")
        site.run("fetch", site.sources, "--identity", site.identity, "--before", "2031-01-01", error="a new folder")
        site.run("fetch", site.place, "--identity", site.identity, error="is a place of backups")
        site.run("fetch", site.sources, "--identity", site.identity)

        # A second fetch keeps an intact copy, which may be the last one.
        fetched, key = files_in(site.sources), site.place / site.names(".key")[0]
        key.rename(site.folder / "key")
        site.run("fetch", site.sources, "--identity", site.identity)
        equal(files_in(site.sources), fetched)
        check("is damaged" not in site.fetch(error=f"{key.name} is missing"), "a missing key counts as damage")
        (site.folder / "key").rename(key)

        site.identity.unlink()
        run(["age-keygen", "-o", site.identity])
        check("is damaged" not in site.fetch(error="is the wrong private key"), "a wrong key counts as damage")
        site.identity.write_text("no key")
        site.fetch(error="has no private key")


def test_locked_place_nightly():
    """a key must go, and a copy may stay until its lock ends"""
    with new_site(is_remote=True) as site:
        locked = site.folder / "locked"
        site.environment["BACKUP_LOCKED_PLACE"] = f":local:{locked}"
        site.send("kept")
        site.save()
        (key,) = site.names(".key")
        with site.broken("rclone", "*delete*/place", "exit 1"):
            site.save("--replace", "--yes", error="they keep deleted messages")
        with site.broken("rclone", "*delete*/locked", "echo locked >&2; exit 1"):
            check("stay" in site.run("save", "--replace", "--yes"), "the script hides the locked copies")
        check(key not in site.names("") and not site.names(".full"), site.names(""))
        equal(len(os.listdir(locked)), 3)

        site.save("--full")
        equal(len(os.listdir(locked)), 2)
        site.fetch()
        equal(site.restored(), ["kept"])


# ---- lethectl backup -------------------------------------------------------------------------------


def test_slow_run_replaces_no_newer_backup():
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


def test_manifest_replaces_no_backup():
    """neither an older backup, nor the new one under another name"""
    with small_cluster() as cluster, tempfile.TemporaryDirectory() as name:
        folder, backup = pathlib.Path(name), [LETHECTL, "backup", "--server", cluster.servers()]
        run([*backup, "--file", folder / "full"])
        for file, manifest in (("other", "full"), ("new", "./new")):
            code, _, err = run([*backup, "--file", file, "--manifest", manifest], may_fail=True, cwd=folder)
            check(code == 1 and "a restore may need it" in err, err)
            run([LETHECTL, "backup", "verify", folder / manifest])
