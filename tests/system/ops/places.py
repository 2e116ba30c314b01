# SPDX-License-Identifier: Apache-2.0
"""Tests the rule by which scripts/ops/backup continues a place, through all that can happen to the place and to the
cluster. run.py runs these tests."""
import itertools
import os
import pathlib
import re
import shlex
import shutil
from collections.abc import Iterator

from tests.lib import LETHECTL, LETHED, PATIENCE, ROOT, background, check, equal, run, wait_until

from .backups import DOWNLOAD, FULL_DOWNLOAD, SCRIPT, Site, in_both_places, new_site

ELSEWHERE = "in another place"
BEHIND = "lacks the last backup"
SET_BACK = "set back to an older state"
NO_IDENTITY = "has lost its hidden file"


def all_files(folder: pathlib.Path) -> dict[str, bytes]:
    return {path.name: path.read_bytes() for path in folder.iterdir()}


def check_refused(site: Site, cause: str) -> None:
    """Each kind of run names the cause, changes nothing, and gives no advice that removes backups."""
    files, recorded_at = all_files(site.place), site.recorded_at()
    for flags in (["--if-due"], [], ["--full"]):
        check("--replace" not in site.run("save", *flags, error=cause), "the advice destroys backups")
    equal(all_files(site.place), files, "the files of the place")
    equal(site.recorded_at(), recorded_at, "the time of the last backup")


def check_continues(site: Site, *texts: str) -> None:
    """The next run releases an erasure, and a restore then has exactly the texts."""
    erasure = site.erase(site.send(os.urandom(8).hex()))
    site.save("--if-due")
    check(site.is_saved(erasure), "the run has not released the erasure")
    if texts:
        site.fetch()
        equal(site.restored(), list(texts))


def swap(site: Site, name: str) -> None:
    """Exchanges the place with a folder beside it, which is empty at first."""
    other = site.folder / name
    other.mkdir(exist_ok=True)
    site.place.rename(site.folder / "between")
    other.rename(site.place)
    (site.folder / "between").rename(other)


def snapshot(site: Site, name: str = "snapshot") -> None:
    site.node.stop()
    shutil.rmtree(site.folder / name, ignore_errors=True)
    shutil.copytree(site.node.data_dir, site.folder / name, ignore=shutil.ignore_patterns("ballast"))
    site.node.start().wait_ready()


def set_back(site: Site, name: str = "snapshot") -> None:
    site.node.kill()
    shutil.rmtree(site.node.data_dir)
    shutil.copytree(site.folder / name, site.node.data_dir)
    site.node.start().wait_ready()


def killed_runs(site: Site, *flags: str) -> Iterator[None]:
    """Kills a run after its first step, the next one after its second, and so on, until one ends by itself."""
    steps = site.folder / "steps"
    for last in itertools.count(1):
        check(last < 40, "no run ends")
        steps.write_text("")
        step = f'real "$@" || exit; echo >>"{steps}"; [ "$(wc -l <"{steps}")" != {last} ] || kill -KILL 0'
        with (
            site.broken("lethectl", '"backup "*--server*', step),
            site.broken("touch", "*", step),
            site.broken("mv", "*.part\\ *", step),
            site.broken("xargs", "*", step),
            background([SCRIPT, "save", *flags], **site.environment | {"TMPDIR": str(site.folder)}) as job,
        ):
            code = job.wait(240)
        if code == 0:
            check(last > 5, f"a run has only {last - 1} steps")
            return
        equal(code, -9, f"how the run has ended at step {last}")
        yield


# ---- the place -------------------------------------------------------------------------------------


def moved_and_copied(site: Site) -> None:
    site.send("stays")
    site.save("--if-due", error="is not mounted")  # without a schedule, nothing shows a missing mount
    equal(os.listdir(site.place), [], "what the timer has written")
    site.save()
    swap(site, "disk")  # it is not mounted
    check_refused(site, ELSEWHERE)

    for path in (site.folder / "disk").glob("0*"):  # as with mv *
        path.rename(site.place / path.name)
    check_refused(site, NO_IDENTITY)
    swap(site, "disk")
    check_refused(site, BEHIND)
    swap(site, "disk")
    for path in (site.folder / "disk").glob(".place-*"):
        path.rename(site.place / path.name)
    check_continues(site)

    # Of two equal copies, the one that is used first goes on.
    shutil.copytree(site.place, site.folder / "copy")
    swap(site, "copy")
    check_continues(site)
    swap(site, "copy")
    check_refused(site, BEHIND)
    swap(site, "copy")

    newest = site.place / site.names(".diff")[-1]
    newest.rename(site.folder / "newest")
    check_refused(site, BEHIND)
    (site.folder / "newest").rename(newest)

    # No differential backup builds on a full one that is gone.
    (site.place / site.names(".full")[0]).unlink()
    check("is missing" in site.run("save"), "the run hides that a full backup is gone")
    equal(len(site.names(".full")), 1, "the full backups")
    site.fetch()
    equal(site.restored(), ["stays"])


test_moved_and_copied_in_a_folder, test_moved_and_copied_at_a_remote_nightly = in_both_places(moved_and_copied)


def test_the_schedule_moves() -> None:
    """--replace in a new place keeps the old backups, and the new place has the erasures that the old one releases"""
    with new_site(is_remote=False) as site:
        site.send("stays")
        seq = site.send("erased")
        site.save()
        snapshot(site)

        # Two machines of 0.2.0 that began at the same time have made two identities.
        (site.place / f".place-{'0' * 32}").touch()
        old = site.place.rename(site.folder / "old")
        site.place.mkdir()
        site.save("--replace", error="use --yes")
        equal([name for name in os.listdir(site.place) if not name.endswith(".lock")], [], "what is left")

        with site.paused(FULL_DOWNLOAD, "--replace", "--yes"):
            erasure = site.erase(seq)
            site.environment["BACKUP_PLACE"] = str(old)
            site.save("--if-due")
            check(site.is_saved(erasure), "the schedule has moved before the new place had a backup")
        site.environment["BACKUP_PLACE"] = str(site.place)
        site.fetch()
        equal(site.restored(), ["stays"])
        swap(site, "old")
        check_refused(site, ELSEWHERE)

        # A forgotten line for cron does not revive a schedule whose backups have missed erasures.
        swap(site, "old")
        run([LETHECTL, "backup", "end-schedule", "--yes", "--server", site.node.address])
        check_refused(site, "its schedule was ended")

        set_back(site)  # to before the move
        site.save("--if-due", error=SET_BACK)

        # The timer can take the lock as soon as the place fits.
        held = site.folder / "held"
        timer = f'flock "{site.place}/.diff.lock" sh -c \'touch "{held}"; sleep 1\' >/dev/null 2>&1 &'
        with site.broken(
            "lethectl", "*end-schedule*", f'{timer} until [ -e "{held}" ]; do sleep 0.05; done; real "$@"'
        ):
            site.run("save", "--replace", "--yes")


def test_two_first_runs_nightly() -> None:
    """in one place, both succeed; in two, the later one leaves nothing"""
    for is_same in (True, False):
        with new_site(is_remote=False) as site:
            other = site.place if is_same else site.folder / "other"
            other.mkdir(exist_ok=True)
            gate = site.folder / "gate"
            late = f'mkdir "{gate}.reached" 2>/dev/null && until [ -e "{gate}" ]; do sleep 0.05; done; real "$@"'
            environment = site.environment | {"TMPDIR": str(site.folder), "BACKUP_PLACE": str(other)}
            with site.broken("touch", "*.place-*", late), background([SCRIPT, "save"], **environment) as slow:
                wait_until(gate.with_suffix(".reached").exists, PATIENCE, "the slow run has found no identity")
                site.save()
                gate.touch()
                equal(slow.wait(240), 0 if is_same else 1)
            equal(len(list(site.place.glob(".place-*"))), 1, "the identities")
            check(is_same or not os.listdir(other), os.listdir(other))
            check_continues(site)


def test_a_run_between_the_look_and_the_question() -> None:
    """makes the place seem older than the record"""
    with new_site(is_remote=False) as site:
        site.save()
        other = f'mkdir "{site.folder}/ran" 2>/dev/null && {{ "{SCRIPT}" save || exit; }}; real "$@"'
        with site.broken("lethectl", "*start-schedule*", other):
            site.save()
        equal(site.names(".diff")[-1][:8], "00000003", "the number of the newest backup")


# ---- the cluster -----------------------------------------------------------------------------------


def cluster_is_set_back(site: Site) -> None:
    """no time, traffic or backup by hand makes it fit again"""
    seq = site.send("erased")
    snapshot(site, "without a schedule")
    site.save()
    snapshot(site)
    site.erase(seq)
    site.send("later")
    site.save()

    for name in ("without a schedule", "snapshot"):
        set_back(site, name)
        for number in range(20):
            site.send(f"{number}")
        run([LETHECTL, "backup", "--file", site.folder / "by-hand", "--server", site.node.address])
        check_refused(site, SET_BACK)
    site.fetch()
    equal(site.restored(), ["later"])

    # The operator keeps the older state. A mirror of the former backups never fits it.
    shutil.copytree(site.place, site.folder / "mirror")
    site.run("save", "--replace", "--yes")
    check_continues(site)
    swap(site, "mirror")
    check_refused(site, ELSEWHERE)


test_set_back_in_a_folder, test_set_back_at_a_remote_nightly = in_both_places(cluster_is_set_back)


def test_set_back_during_a_run_nightly() -> None:
    """the download has what the cluster has lost, so it is not kept"""
    with new_site(is_remote=False) as site:
        site.send("stays")
        site.save()
        snapshot(site)
        for flags in ([], ["--full"]):
            site.send("lost")
            before = site.names("")
            with site.paused(DOWNLOAD, *flags, code=1):
                set_back(site)
            equal(site.names(""), before)
        check_continues(site, "stays")


def test_a_snapshot_during_a_run() -> None:
    """the backup can have what came after the snapshot"""
    with new_site(is_remote=False) as site:
        site.save()
        with site.paused(DOWNLOAD):
            snapshot(site)
        set_back(site)
        check_refused(site, SET_BACK)


def test_a_restored_cluster() -> None:
    """has the record of the old one, but continues none of its backups, even if no manifest tells their cluster"""
    with new_site(is_remote=False) as site:
        site.send("stays")
        site.save()
        site.node.stop()
        old = pathlib.Path(site.node.data_dir).rename(site.folder / "old")
        run([LETHED, "restore", "--from", old, "--data-dir", site.node.data_dir, "--yes"], 240)
        site.node.start().wait_ready()
        run([LETHECTL, "backup", "--file", site.folder / "by-hand", "--server", site.node.address])

        check_refused(site, "has backups of the cluster")
        (site.place / site.names(".manifest")[0]).write_bytes(b"damaged")
        check_refused(site, "it was restored")
        site.run("save", "--replace", "--yes")
        check_continues(site, "stays")


def test_full_disks_nightly() -> None:
    """the node issues no stamp: the backup is kept, releases nothing, and the place still fits"""
    with new_site(is_remote=False) as site:
        site.save()
        site.save()
        erasure = site.erase(site.send("erased"))
        with site.broken("lethectl", "*--new-stamp*", """echo '{"stamp":null}'"""):
            for _ in range(2):
                site.save(error="has no stamp")
        check(site.names(".diff")[-1].startswith("00000004") and not site.is_saved(erasure), site.names(""))
        check_continues(site)


# ---- kills -----------------------------------------------------------------------------------------


def survive_kills(*flags: str) -> None:
    """no operator is needed"""
    with new_site(is_remote=False) as site:
        site.send("stays")
        site.save()
        for _ in killed_runs(site, *flags):
            check_continues(site)
        check_continues(site, "stays")


def test_kills_of_a_differential_backup() -> None:
    survive_kills()


def test_kills_of_a_replacing_backup_nightly() -> None:
    survive_kills("--replace", "--yes")


def test_kills_of_the_first_run_nightly() -> None:
    with new_site(is_remote=False) as site:
        for _ in killed_runs(site):
            check_continues(site)
            run([LETHECTL, "backup", "end-schedule", "--yes", "--server", site.node.address])
            shutil.rmtree(site.place)
            site.place.mkdir()


def test_kills_while_the_schedule_moves_nightly() -> None:
    """at most one place goes on, and the command can be repeated"""
    with new_site(is_remote=False) as site:
        site.send("stays")
        site.save()
        swap(site, "old")
        for _ in killed_runs(site, "--replace", "--yes"):
            codes = []
            for _ in range(2):
                swap(site, "old")
                codes.append(run([SCRIPT, "save"], 240, True, **site.environment)[0])
            equal(sorted(codes), [0, 1], "the exit codes of both places")
            site.run("save", "--replace", "--yes")
            check_continues(site)
            shutil.rmtree(site.folder / "old")
            swap(site, "old")
        check_continues(site, "stays")


def test_a_kill_and_then_a_set_back_nightly() -> None:
    """the run goes on only if the killed one has left no backup"""
    with new_site(is_remote=False) as site:
        site.save()
        shutil.copytree(site.place, site.folder / "before")
        snapshot(site)
        for _ in killed_runs(site):
            set_back(site)
            site.save("--if-due", error=SET_BACK if list(site.place.glob("*.diff")) else None)
            shutil.rmtree(site.place)
            shutil.copytree(site.folder / "before", site.place)


# ---- the timer -------------------------------------------------------------------------------------


def test_the_command_of_the_timer() -> None:
    """finds the settings behind the link, is cheap if idle, and saves for an erasure while its full backup runs"""
    unit = pathlib.Path(ROOT, "conf/systemd/lethe-backup@.service").read_text(encoding="utf-8")
    (line,) = re.findall("^ExecStart=(.*)", unit, re.M)
    command = shlex.split(
        line.replace("$$", "$").replace("%%", "%").replace("/usr/local/share/lethe", f"{ROOT}/scripts")
    )
    with new_site(is_remote=False) as site:
        home = site.folder / "home"
        home.mkdir()
        (site.folder / "lethe.env").write_text("export BACKUP_PLACE=place\n")
        (home / ".lethe-backup.env").symlink_to(site.folder / "lethe.env")
        site.save()
        erasure = site.erase(site.send("first"))
        run(command, 240, cwd=home, **site.environment | {"BACKUP_PLACE": ""})
        check(site.is_saved(erasure), "the command has saved no backup")
        with site.broken("curl", "*", "exit 1"):
            site.save("--if-due")
        equal(len(site.names(".full") + site.names(".diff")), 2, "the backups")

        with site.at(1).broken("timeout", "*60\\ cat", "real 0.2 cat"), site.paused(FULL_DOWNLOAD, "--if-due"):
            erasure = site.erase(site.send("erased"))
            wait_until(lambda: site.is_saved(erasure), PATIENCE, "a backup is saved beside the full one")
        equal(len(site.names(".full")), 2, "the full backups")
