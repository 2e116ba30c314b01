# SPDX-License-Identifier: Apache-2.0
"""Lives a year of one cluster, with everything on. README.md in this folder says what happens and what is checked.

    python3 -m tests.system.year.run [--seed SEED] [--days DAYS]
"""
import argparse
import collections
import contextlib
import dataclasses
import os
import random
import shutil
import sys
import tempfile
import threading
import time

from tests.lib import BUILD, NEXT, Failure, MissingTool, Runner, Skip, check, elapse, run, tests_in, wait_until
from tests.lib.daemon import SLOW_ALARMS
from tests.lib.guides import YOURS, backup_command, cron_command
from tests.lib.preload import Clocks, asan_options
from tests.lib.programs import CLIENT_PYTHON
from tests.system.clients.drivers import need
from tests.system.clients.packages import compile_typescript

from . import chapters, test_checks
from .audit import Auditor
from .faults import Faults
from .machines import Site, localized
from .model import DAY, DAY_SECONDS_MIN, LIMIT_S, WHOLE_DAYS, Graves
from .tenant import DELETES, STEPS, Tenant

LIBRARY = os.path.join(BUILD, "tools", "hosts.so")
AUDIT_DAYS, FAULT_DAYS = 7, 8
RENEWAL_DAYS = 300  # of the TLS certificates
# A step of the clocks makes them unconfirmed for a moment, and the disk of the test can really be slow.
PASSING_ALARMS = ("clock_unconfirmed", *SLOW_ALARMS)
LOG_LINES_MAX = 20  # of a node on an ordinary day, beside its audit log
MUST_HAPPEN = (
    *STEPS,
    *("delete " + form for form in DELETES),
    *("ttl", "block", "retry of a deleted message", "second import", "sync of the tablet"),
    *("hold", "end of a hold", "edit under a hold", "delete under a hold", "erasure under a hold"),
    *("certificate of a job", "certificate of a delete"),
)


@dataclasses.dataclass
class Certificate:
    """keys: the file that the operator had when it was saved."""

    path: str
    names: tuple
    keys: str


class Cron:
    """Runs the crontab of the guide for backups: once a day, or more often while the operator works."""

    name = "cron"

    def __init__(self, life):
        self.life = life

    def run(self, flags="", may_fail=False):
        run([*self.life.site.shell_on(YOURS), "-c", f"{localized(backup_command())} {flags}"], LIMIT_S, may_fail)

    def run_if_due(self, may_fail):
        """Thread: any."""
        run([*self.life.site.shell_on(YOURS), "-c", localized(cron_command("back-up.md"))], LIMIT_S, may_fail)

    def work(self, has_ended):
        """A run may fail while a fault lasts. The operator then repeats the full backup."""
        may_fail, before = bool(self.life.event), self.life.auditor.full_backups()[-1]
        self.run_if_due(may_fail)
        while not has_ended(2):
            self.run_if_due(may_fail)
        if self.life.auditor.full_backups()[-1] == before:
            check(may_fail, "the schedule has made no full backup today")
            wait_until(lambda: self.run("--full") or True, LIMIT_S, "a backup succeeds", 1, Failure)


class Life:
    """The calendar. All methods run in the main thread, unless they say otherwise."""

    def __init__(self, folder, seed, days):
        self.folder, self.seed, self.days = folder, seed, days
        self.random = random.Random(seed)
        self.clocks = Clocks(os.environ["PRELOAD_CLOCK"])
        self.today, self.event, self.day_began_at = 0, None, time.monotonic()
        self.absence_days = 35 if days >= WHOLE_DAYS else 3
        self.graves, self.certificates = Graves(), []
        self.key_files, self.has_all_keys = [], False

        self.problems = []  # what other threads have found
        self.journal = collections.deque(maxlen=2000)
        self.events = collections.Counter()
        self.skipped = {}  # the expectations that this machine cannot check, each with the reason
        self.log_lines, self.log_sizes = [], {}
        self.started_on, self.boot = 0, 0  # the day and the number of the last start of db1

        self.site = Site(folder, self.look)
        self.tenants = [
            Tenant(self, "acme", "python", is_limited=True),
            Tenant(self, "bolt", "node", is_limited=True),
            Tenant(self, "core", self.random.choice(("python", "node")), is_limited=False),
        ]
        self.cron, self.auditor, self.faults = Cron(self), Auditor(self), Faults(self)

    def record(self, text):
        """Thread: any."""
        self.journal.append(f"day {self.today} {time.strftime('%FT%T', time.gmtime())} {text}\n")

    def look(self):
        """Fails if another thread has found a fault, or a node has ended."""
        if self.problems:
            raise self.problems[0]
        for node in self.site.machines:
            check(
                node.is_running() or not node.must_run,
                f"{node.name} exited with {node.process and node.process.returncode}",
            )

    # ---- keys and certificates -------------------------------------------------------------------
    def save_keys(self):
        """Keeps a copy of keys.txt, for the certificates from now on."""
        self.key_files.append(os.path.join(self.folder, f"keys-{len(self.key_files)}.txt"))
        shutil.copy(self.site.path("keys.txt"), self.key_files[-1])
        self.has_all_keys = True

    def save_certificate(self, erasure, text):
        """Thread: any."""
        descriptor, path = tempfile.mkstemp(".json", f"day-{self.today}-", os.path.join(self.folder, "certificates"))
        with open(descriptor, "w", encoding="utf-8") as file:
            file.write(text)
        if erasure.salt:
            with open(path + ".salt", "w", encoding="ascii") as file:
                file.write(erasure.salt)
        self.certificates.append(Certificate(path, erasure.names, self.key_files[-1]))

    # ---- days ------------------------------------------------------------------------------------
    @contextlib.contextmanager
    def day(self, event=None, changes_keys=False, tenants=None):
        """Steps all clocks by a day. The teams and cron then work in their threads, beside the body of the `with`.

        changes_keys: the teams fetch no certificate until the operator has saved the new keys."""
        elapse(self.day_began_at + DAY_SECONDS_MIN - time.monotonic())
        self.today, self.event, self.day_began_at = self.today + 1, event, time.monotonic()
        self.has_all_keys = not changes_keys
        self.clocks.step(DAY)
        if event:
            self.record(event)
            self.events[event] += 1

        has_ended = threading.Event()
        threads = [self.start_work(one, has_ended.wait) for one in (*(tenants or self.tenants), self.cron)]
        try:
            yield
        finally:
            has_ended.set()
        for thread in threads:
            while thread.is_alive():
                self.look()
                thread.join(0.1)

        self.look()
        self.refuse_alarms()
        self.count_log_lines()
        if changes_keys:
            self.save_keys()
        if self.site.nodes[0].boot != self.boot:
            self.started_on, self.boot = self.today, self.site.nodes[0].boot

    def start_work(self, worker, has_ended):
        def work():
            try:
                worker.work(has_ended)
            except Exception as problem:
                problem.add_note(f"found by {worker.name}")
                self.problems.append(problem)

        thread = threading.Thread(target=work, daemon=True)
        thread.start()
        return thread

    def ordinary_day(self, tenants=None):
        with self.day(tenants=tenants):
            pass

    def wait_healthy(self):
        def is_healthy():
            self.look()
            return all(node.is_ready("/readyz?exclude=degraded") for node in self.site.nodes)

        wait_until(is_healthy, LIMIT_S, "all nodes are ready", 0.2)

    def refuse_alarms(self):
        """A damaged replica is repaired by itself, so a later check would not show it."""
        alarms = self.site.nodes[0].insist("GET", "/v1/alarms", expect=200).json["alarms"]
        false = [alarm for alarm in alarms if alarm["kind"] not in PASSING_ALARMS]
        check(not false, f"alarms without a cause: {false}")

    def count_log_lines(self):
        """Of db1, on the days on which nothing has happened and all nodes run."""
        node = self.site.nodes[0]
        with open(node.log_path, encoding="utf-8", errors="replace") as log:
            log.seek(self.log_sizes.get(node, 0))
            lines = [line for line in log.read().splitlines() if " audit: " not in line]
            self.log_sizes[node] = log.tell()
        if not self.event and all(one.is_running() for one in self.site.nodes):
            self.log_lines.append(len(lines))
            self.auditor.trends.add(self.today, "log lines of a day", len(lines))

    # ---- the calendar ----------------------------------------------------------------------------
    def plan(self):
        """Returns [(day, chapter)]. A whole year has its chapters early, so that db1 then runs long enough for a leak
        to show. Only a rotation can come before the cluster has three nodes."""
        later = [chapters.lose_a_volume, chapters.upgrade, chapters.restore, chapters.absence, chapters.wrong_delete]
        later += [chapters.read_an_old_backup, chapters.restore_on_one_node, chapters.sick_node]
        later += [chapters.grow_to_five_and_back] * (self.days >= WHOLE_DAYS)
        order = [chapters.grow_from_one, *self.random.sample(later, len(later))]
        order.insert(self.random.randrange(len(order) + 1), chapters.rotate_secrets)

        last_day = self.days // 2 - self.absence_days if self.days >= WHOLE_DAYS else self.days * 3 // 4
        days = [self.random.randint(3, 6), *self.random.choices(range(7, max(8, last_day)), k=len(order) - 1)]
        renewals = [(day, chapters.renew_certificates) for day in range(RENEWAL_DAYS, self.days, RENEWAL_DAYS)]
        return sorted([*zip(sorted(days), order), *renewals], key=lambda planned: planned[0])

    def live(self, stack):
        os.mkdir(os.path.join(self.folder, "certificates"))
        chapters.install(self)
        for tenant in self.tenants:
            tenant.begin(stack)
        try:
            self.faults.add_disk_faults()
        except Skip as reason:
            self.skipped["disks fail and are slow"] = reason

        plan, audited_on, fault_on, begun = self.plan(), 0, 0, time.monotonic()
        while plan or self.today < self.days:
            has_chapter = bool(plan) and plan[0][0] <= self.today
            if has_chapter:
                chapter = plan.pop(0)[1]
                print(f"     day {self.today}: {chapter.__name__.replace('_', ' ')}", flush=True)
                chapter(self)
            elif len(self.site.nodes) > 1 and self.today >= fault_on + FAULT_DAYS:
                fault_on = self.today + self.random.randint(-2, 2)
                self.faults.cause_one()
            else:
                self.ordinary_day()

            if self.today >= audited_on + AUDIT_DAYS or (has_chapter and self.days >= WHOLE_DAYS):
                self.auditor.audit()
                if self.today // 30 > audited_on // 30:
                    self.report_progress(time.monotonic() - begun)
                audited_on = self.today

        self.ordinary_day()
        self.auditor.audit()
        self.auditor.finish()

    def counts(self):
        return sum((tenant.counts for tenant in self.tenants), collections.Counter())

    def report_progress(self, seconds):
        steps = sum(self.counts()[name] for name in STEPS)
        print(
            f"     day {self.today}: {steps} steps, {len(self.certificates)} certificates, {seconds:.0f} s", flush=True
        )

    def judge(self):
        """What only the whole life shows."""
        usual = sorted(self.log_lines)[len(self.log_lines) // 2]
        check(usual <= LOG_LINES_MAX, f"db1 logs {usual} lines on an ordinary day")
        if self.days < WHOLE_DAYS:
            return

        never = [name for name in MUST_HAPPEN if not self.counts()[name]]
        check(not never, f"never happened: {never}")
        grown = self.auditor.trends.grown(self.started_on)
        check(not grown, "; ".join(grown.values()))

    def report(self):
        def listed(counts):
            return ", ".join(f"{count} {name}" for name, count in sorted(counts.items()))

        print(f"     steps: {listed(self.counts())}\n     events: {listed(self.events)}")
        print(f"     the median of each month:\n{self.auditor.trends.report()}", flush=True)


def live(life):
    """Returns a summary. Keeps all files if the life fails."""
    try:
        with contextlib.ExitStack() as stack:
            stack.callback(life.site.close)
            life.live(stack)
        life.judge()
    except Exception as fault:
        kept = os.path.join(BUILD, "year", life.seed)
        with open(os.path.join(life.folder, "journal"), "w", encoding="utf-8") as file:
            file.writelines(life.journal)
        shutil.rmtree(kept, ignore_errors=True)
        shutil.copytree(life.folder, kept, symlinks=True)
        fault.add_note(f"on day {life.today} ({life.event or 'no event'}); the journal, the logs and all files: {kept}")
        raise
    finally:
        life.report()
    return f"{len(life.certificates)} certificates, {life.auditor.count} audits, {sum(life.events.values())} events"


def check_tools():
    need("node", "tsc", "promtool", "sst_dump", "openssl", "curl")
    if run([CLIENT_PYTHON, "-c", "import cryptography"], may_fail=True)[0]:
        raise MissingTool("no httpx or no cryptography: scripts/install-deps")
    if not (os.access(LIBRARY, os.R_OK) and os.access(NEXT, os.X_OK)):
        raise Skip(f"no {LIBRARY} or no {NEXT}: make cluster-tools")


def start_again_in(folder):
    """This process needs the clocks of the year too, and passes them on to all that it starts."""
    clocks = Clocks(os.path.join(folder, "clocks"))
    environment = {
        "LD_PRELOAD": os.path.abspath(LIBRARY),
        "PRELOAD_CLOCK": clocks.path,
        "ASAN_OPTIONS": asan_options(),
        "LETHE_CORE_FILES": "1",  # otherwise only root can use strace, and read /proc/PID/fd
    }
    os.execve(sys.executable, sys.orig_argv, os.environ | environment)


def main():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument(
        "--seed", default=str(random.randrange(1, 1000000)), help="seed of all choices (default: random)"
    )
    parser.add_argument("--days", type=int, default=365, help="length of the life (default: 365)")
    options = parser.parse_args()

    runner, name = Runner(), f"year: {options.days} days with seed {options.seed}"
    if "PRELOAD_CLOCK" not in os.environ:
        try:
            check_tools()
        except Skip as reason:
            runner.skip(name, reason)
            return runner.finish()
        start_again_in(tempfile.mkdtemp(prefix="lethe-year-"))

    folder = os.path.dirname(os.environ["PRELOAD_CLOCK"])
    print(f"     {name}", flush=True)
    try:
        compile_typescript(os.path.join(folder, "client"))
        life = Life(folder, options.seed, options.days)
        runner.run(name, live, life)
    finally:
        shutil.rmtree(folder, ignore_errors=True)

    runner.run_all(tests_in(vars(test_checks), "year: "), contextlib.nullcontext)
    for expectation, reason in life.skipped.items():
        runner.skip(f"year: {expectation}", reason)
    return runner.finish()


if __name__ == "__main__":
    sys.exit(main())
