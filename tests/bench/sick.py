# SPDX-License-Identifier: Apache-2.0
"""bench-sick: measures what a slow, stuttering or badly connected node costs the clients of a cluster.

    python3 -m tests.bench.sick [CASE ...] [--nodes 3,5] [--only lethe,etcd] [--against LETHED] [--jobs N]
                                [--seconds N] [--rounds N] [--logs FOLDER]

Each case gets a new cluster with the default options, behind HAProxy as in docs/guides/proxy.md, and a steady load
that repeats no request. A CASE is the beginning of a name below. `killed` is added where a target depends on it.

{cases}

Most cases take a little over a minute, and all take about 45 minutes on two cores. The hot channels and the full disk
need root. The data is in /dev/shm, because clusters that share a disk delay each other's syncs; for a real disk, set
TMPDIR and --jobs 1.

Prints each target and tables of the results. A failed request counts as one that took 10 seconds. Exits with 1 if a
target is missed, or if the machine is too busy to tell.
`scripts/install-deps test-all bench` installs HAProxy and etcd. For CPU time, see bench-cost.
"""
import argparse
import asyncio
import concurrent.futures
import contextlib
import dataclasses
import itertools
import math
import os
import shutil
import sys
import tempfile
import threading
import time
from collections.abc import Callable

from tests import lib

from . import sick_full_disk, sick_tables
from .report import print_setup, step, version_of
from .sick_systems import CLIENTS, TIMEOUT, Etcd, Lethe, Load, WiredLethe

SICK = 1  # the id of the node with the fault
SECONDS_BEFORE = 5  # of load before the fault
SECONDS = 54  # of the fault
HOT_SECONDS = 420  # in which a probation would have grown to its limit
FULL_DISK = "full-disk"  # the case in sick_full_disk.py
SETTLED_PART = 30 / SECONDS  # of the fault, after which the cluster must have got over it


# ---- the faults: each gets the system and the time at which the case ends ------------------------
# One that makes requests of its own may return how many of them have failed.
def kill(system, _end):
    system.process(SICK).kill()


def slow_syncs(seconds):
    return lambda system, _end: system.delay_syncs(SICK, seconds)


def slow_links(round_trip):
    return lambda system, _end: system.delay_links(round_trip)


def freezes(frozen, running):
    def fault(system, end):
        while time.monotonic() < end:
            system.freeze(SICK, frozen)
            time.sleep(max(0, min(running, end - time.monotonic())))

    return fault


def slow_syncs_and_kill(system, end):
    system.delay_syncs(SICK, 0.2)
    time.sleep(0.4 * (end - time.monotonic()))
    system.process(SICK + 1).kill()


def all_syncs_slow(system, _end):
    for node_id in system.ids:
        system.delay_syncs(node_id, 0.2)


def time_until(end):
    return f"{math.ceil(end - time.monotonic())}s"


def overload(system, end):
    system.cluster.load("single", "-c", 4096, "-d", time_until(end))


def hot_network(system, end):
    system.limit_uplinks("30mbit")
    return system.load_directly("raw", "-s", "128KiB", "-c", 4, "--channels", 1, "-d", time_until(end))


def hot_cpu(system, end):
    system.limit_cpu(0.15)
    return system.load_directly("single", "-c", 64, "--channels", 1, "-d", time_until(end))


def purge_and_backup(system, end):
    system.cluster.load("batch", "-c", 4, "-n", 1000, "--prefix", "old-")
    for number in itertools.count():
        system.ctl("send", "2/room-0", "hello", "--from-uid", f"user-{number}")
        system.ctl("erase", f"user-{number}", "--yes", "--file", f"{number}.json")
        system.ctl("backup", "--file", f"{number}.backup")
        if time.monotonic() + 10 > end:
            return
        time.sleep(10)


def rolling_restart(system, _end, as_pods=False):
    for node in system.cluster.nodes:
        node.wait_ready(path="/readyz?maintenance=1")
        system.restarting = node.id
        if as_pods:
            system.set_in_service(node.id, False)
            time.sleep(1)
        lib.equal(node.stop(), 0, "the exit code")
        node.start(system.wrapper(node.id)).wait_ready(path="/readyz")
        if as_pods:
            system.set_in_service(node.id, True)
        time.sleep(3)
    system.restarting = None


def unequal_disks(slow_ids):
    def fault(system, end):
        for node_id in system.ids:
            system.delay_syncs(node_id, 0.035 if node_id in slow_ids(system.ids) else 0.001)
        time.sleep(0.3 * (end - time.monotonic()))
        rolling_restart(system, end, as_pods=True)

    return fault


def links_of_sick(ids):
    return [(other, SICK) for other in (CLIENTS, *ids) if other != SICK]


@dataclasses.dataclass
class Case:
    title: str
    target: str | None  # see sick_tables.verdict
    fault: Callable
    links: Callable = lambda _ids: []  # from the ids of the nodes to the links that the fault changes
    has_etcd: bool = True
    is_heavy: bool = False  # it would disturb other cases, so it runs alone
    moves_allowed: int = 1  # of one slot, for the target "calm"
    own_ms: int = 0  # for the target "fast": the node stays ready, and a request to it may meet this delay twice
    system: type = Lethe
    seconds: int = SECONDS


def calm(title, fault, **more):
    return Case(title, "calm", fault, has_etcd=False, **more)


CASES = {
    "well": Case("no fault", None, lambda _system, _end: None),
    "killed": Case("killed", None, kill),
    "syncs-50ms": Case("syncs take 50 ms", "fast", slow_syncs(0.05), own_ms=50),
    **{f"syncs-{ms}ms": Case(f"syncs take {ms:,} ms", "fast", slow_syncs(ms / 1000)) for ms in (200, 1000)},
    **{
        f"trips-{ms}ms": Case(f"round trips take {ms} ms", "fast", slow_links(ms / 1000), links_of_sick)
        for ms in (100, 600)
    },
    "processor": Case("runs for 10 ms of every 100", "fast", freezes(0.09, 0.01), own_ms=90),
    "freezes": Case("freezes for 4 s of every 12", "fast", freezes(4, 8)),
    "cut": Case(
        "cannot reach one other node",
        "fast",
        lambda system, _end: system.cut_links(),
        lambda _ids: [(SICK, SICK + 1)],
        has_etcd=False,
    ),
    "then-killed": Case("syncs take 200 ms, then another node is killed", "serves", slow_syncs_and_kill),
    "all-slow": calm("all syncs take 200 ms", all_syncs_slow),
    "all-far": calm("80 ms between all nodes", slow_links(0.08), links=lambda ids: itertools.combinations(ids, 2)),
    "overload": calm("4,096 more clients", overload, is_heavy=True),
    "purge-backup": calm("purges and backups", purge_and_backup),
    # Each of the three replicas of a slot may hand it over, and get it back.
    "restart": calm("a rolling restart", rolling_restart, moves_allowed=6),
    "hot-network": Case(
        "one channel fills 30 Mbit/s", "unjudged", hot_network, has_etcd=False, system=WiredLethe, seconds=HOT_SECONDS
    ),
    "hot-cpu": Case("one channel exhausts a CPU quota", "unjudged", hot_cpu, has_etcd=False, seconds=HOT_SECONDS),
    "unequal-one": Case("one node's syncs take 35 ms", "ready", unequal_disks(lambda ids: ids[:1]), has_etcd=False),
    "unequal-most": Case(
        "most nodes' syncs take 35 ms", "ready", unequal_disks(lambda ids: ids[len(ids) // 2 :]), has_etcd=False
    ),
}


# ---- one run -------------------------------------------------------------------------------------
def watch_leaders(system, is_over):
    """Returns (time, the leader of each slot) for about every second."""
    seen = []
    while not is_over.wait(1):
        with contextlib.suppress(lib.Failure, *lib.NO_REPLY):  # the node restarts, or is overloaded
            seen.append((time.monotonic(), system.leaders()))
    lib.check(seen, "no node has named the leaders")
    return seen


def watch_probes(system, is_over):
    """Probes all nodes about once a second. Returns how many probes have failed."""
    return sum(system.count_unready() for _ in iter(lambda: is_over.wait(1), True))


def leader_figures(seen, begin):
    moves = []
    for leaders in zip(*(leaders for _, leaders in seen)):
        moves.append(sum(a != b for a, b in itertools.pairwise(filter(None, leaders))))
    led_at = [at for at, leaders in seen if SICK in leaders]
    has_left = led_at and led_at[-1] < seen[-1][0]
    return {"moves": sum(moves), "most_moves": max(moves), "led_s": round(led_at[-1] - begin + 1) if has_left else None}


def p90_ms(times):
    """A failed request counts as one that took the whole timeout."""
    ordered = sorted(TIMEOUT if one is None else one for one in times)
    return round(1000 * ordered[len(ordered) * 9 // 10], 1)


def request_figures(results, begin, counted_from):
    counted = [took for planned, took in results if planned >= begin + counted_from]
    return {"requests": len(counted), "failed": counted.count(None), "p90_ms": p90_ms(counted)}


def measure(name, build, count, options):
    case, is_over = CASES[name], threading.Event()
    seconds, probes_nodes = options.seconds or case.seconds, case.target in sick_tables.HARMLESS
    with (Etcd if build == "etcd" else case.system)(count, case.links(range(1, count + 1))) as system:
        if options.logs:
            system.callback(system.save_logs, os.path.join(options.logs, f"{name}-{build}-{count}"))
        system.start({"lethe": lib.LETHED, "other": options.against, "etcd": "etcd"}[build])
        load, begin = Load(system), time.monotonic() + SECONDS_BEFORE
        with concurrent.futures.ThreadPoolExecutor() as threads:
            loading = threads.submit(asyncio.run, load.run(begin - SECONDS_BEFORE, is_over.is_set))
            watching = threads.submit(watch_leaders, system, is_over)
            probing = threads.submit(watch_probes, system, is_over) if probes_nodes else None
            try:
                time.sleep(SECONDS_BEFORE)
                failed_beside = case.fault(system, begin + seconds) or 0
                time.sleep(max(0, begin + seconds - time.monotonic()))
            finally:
                is_over.set()
        loading.result()
        counted_from = SETTLED_PART * seconds if case.target in (None, "fast", "serves") else 0
        figures = {**request_figures(load.results, begin, counted_from), **leader_figures(watching.result(), begin)}
        figures["failed"] += failed_beside
        if probes_nodes:
            figures["unready"] = probing.result()
            figures["alarms"] = system.count_logged("this node is degraded")
            figures["verdicts"] = system.count_logged("lead if they can")
    return figures


# ---- all runs ------------------------------------------------------------------------------------
def runs_of(names, options):
    """Yields (case, build, number of nodes). A run of all cases needs the other build only for the targets."""
    for name, count in itertools.product(names, options.nodes):
        if "lethe" in options.only:
            yield name, "lethe", count
        if options.against and (options.cases or CASES[name].target == "calm"):
            yield name, "other", count
        if "etcd" in options.only and CASES[name].has_etcd and count == options.nodes[0]:
            yield name, "etcd", count


def measure_all(runs, jobs, options):
    """Yields the figures of each run. One that breaks does not end the others."""
    with concurrent.futures.ProcessPoolExecutor(jobs) as pool:
        futures = {pool.submit(measure, *run, options): run for run in runs}
        for future in concurrent.futures.as_completed(futures):
            run = dict(zip(("case", "build", "nodes"), futures[future]))
            if error := future.exception():
                print(f"BROKEN {run}: {error!r}", *getattr(error, "__notes__", ()), sep="\n", flush=True)
                continue
            run.update(future.result())
            step(sick_tables.progress_line(run))
            yield run


def parse_options():
    titles = {**{name: case.title for name, case in CASES.items()}, FULL_DISK: "another program fills a shared ext4"}
    cases = "\n".join(f"    {name:14}{title}" for name, title in titles.items())
    parser = argparse.ArgumentParser(
        description=__doc__.format(cases=cases), formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("cases", nargs="*", metavar="CASE")
    parser.add_argument("--nodes", default="3,5", type=lambda text: [int(word) for word in text.split(",")])
    parser.add_argument("--only", default="lethe,etcd", type=lambda text: text.split(","))
    parser.add_argument("--against", type=os.path.abspath, help="the lethed of another build, beside its lethectl")
    parser.add_argument("--jobs", type=int, default=2 * os.cpu_count(), help="cases at once (default: 2 for each core)")
    parser.add_argument("--seconds", type=int, help=f"length of a fault (default: {SECONDS}, or {HOT_SECONDS})")
    parser.add_argument("--rounds", type=int, default=sick_full_disk.ROUNDS, help="of a full disk; 0: leave it out")
    parser.add_argument("--logs", help="keep the logs of the nodes and of the proxy in this folder")
    options = parser.parse_args()
    for word in options.cases:
        if not any(name.startswith(word) for name in titles):
            parser.error(f"no case begins with '{word}'")
    for program in ("haproxy", *{"etcd"}.intersection(options.only)):
        if shutil.which(program) is None:
            parser.error(f"{program} is not installed: run scripts/install-deps test-all bench")
    return options


def run_cases(names, options):
    """Returns the exit code."""
    if "killed" not in names and any(CASES[name].target == "fast" for name in names):
        names.insert(0, "killed")
    planned = list(runs_of(names, options))
    runs = list(measure_all([run for run in planned if not CASES[run[0]].is_heavy], options.jobs, options))
    runs += measure_all([run for run in planned if CASES[run[0]].is_heavy], 1, options)

    report = {
        "settled_s": round(SETTLED_PART * (options.seconds or SECONDS)),
        "cases": [
            {"name": name, **{key: getattr(case, key) for key in ("title", "target", "moves_allowed", "own_ms")}}
            for name, case in CASES.items()
            if name in names
        ],
        "runs": sorted(runs, key=lambda run: (run["case"], run["build"], run["nodes"])),
    }
    print("", *sick_tables.target_lines(report), sep="\n", file=sys.stderr)
    sick_tables.print_tables(report)
    if len(runs) < len(planned) or any(sick_tables.is_too_busy(report, run) for run in runs):
        return 1
    return int(any(sick_tables.verdict(report, run)[1] is False for run in runs))


def run_full_disk(options):
    """Returns the exit code."""
    result = sick_full_disk.measure(options.rounds)
    is_reached = sick_full_disk.is_reached(result)
    print("", sick_full_disk.table(result), "", "reached" if is_reached else "MISSED", sep="\n")
    return int(not is_reached)


def main():
    os.environ["PATH"] += ":/usr/sbin:/sbin"  # not in the path of ordinary users
    tempfile.tempdir = os.environ.setdefault("TMPDIR", "/dev/shm")
    options = parse_options()
    prefixes = tuple(options.cases or [""])
    names = [name for name in CASES if name.startswith(prefixes)]
    print_setup(*map(version_of, {"etcd"}.intersection(options.only)))
    code = run_cases(names, options) if names else 0
    if FULL_DISK.startswith(prefixes) and options.rounds > 0:
        code |= run_full_disk(options)
    return code


if __name__ == "__main__":
    sys.exit(main())
