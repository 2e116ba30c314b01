# SPDX-License-Identifier: Apache-2.0
"""bench-cost: measures the CPU time and disk writes per operation, for one build or for two in turn.

    python3 -m tests.bench.cost [--against DIR] [--rounds N] [--work put-64,bulk,...] [--option --x=y ...]

For each kind of work, a new cluster of three nodes on loopback performs a fixed number of operations after a
warm-up of half as many. The results are medians of the rounds, per operation, summed over all nodes: microseconds of
CPU time (in total, and by thread from /proc/PID/task/*/schedstat), voluntary context switches (w_x: of a kind of
thread) and involuntary ones, bytes written to disk, and the rate. CPU time hardly depends on other load, so builds can
be compared on a busy machine. --against is the bin folder of the other build. --option is passed to lethed.

The work `idle` sends no requests. Its operation is a millisecond of one node.
"""
import argparse
import os
import statistics
import sys
import time

from tests import lib

from .nodes import Nodes, latency
from .report import print_row, print_setup, print_table

BULK = ["-c", "16", "-b", "100"]
READ = ["-c", "64", "--preload", "1000"]
WORK = {  # name: operations, flags of lethe-bench
    "put-1": (3000, ["single", "-c", "1"]),
    "put-64": (60000, ["single", "-c", "64"]),
    "put-256": (100000, ["single", "-c", "256"]),
    "put-64-spread": (60000, ["single", "-c", "64", "--channels", "100000", "--prefix", "spread"]),
    "put-1k-256": (50000, ["single", "-c", "256", "-s", "1024"]),
    # Enough for several compactions. With fewer, the result depends on whether one falls into the measurement.
    "bulk": (24000, ["batch", *BULK]),
    "bulk-ndjson": (24000, ["ndjson", *BULK]),
    "point": (100000, ["point", *READ]),
    "point-local": (100000, ["point", *READ, "--consistency", "local"]),
    "page": (30000, ["page", *READ, "--limit", "100"]),
}
IDLE_SECONDS = 20
THREADS = {
    "disk": ("lethe-disk",),
    "loop": ("lethe-loop",),
    "http": ("http-",),
    "high": ("rocksdb:high",),
    "low": ("rocksdb:low",),
}
WAITS = {"w_disk": "disk", "w_loop": "loop", "w_http": "http"}
FIGURES = ["all", *THREADS, *WAITS, "waits", "pushed", "disk_kb", "per_s", "p50_ms", "p99_ms"]


def used(pids):
    """Totals over all threads of the processes: {metric: number}; times in microseconds."""
    total = dict.fromkeys(["all", *THREADS, *WAITS, "waits", "pushed"], 0.0)
    for pid in pids:
        for task in os.listdir(f"/proc/{pid}/task"):
            path = f"/proc/{pid}/task/{task}"
            with open(f"{path}/comm", encoding="ascii") as file:
                name = file.read().strip()
            with open(f"{path}/schedstat", encoding="ascii") as file:
                time_us = int(file.read().split()[0]) / 1000
            total["all"] += time_us
            for figure, starts in THREADS.items():
                total[figure] += time_us if name.startswith(starts) else 0
            with open(f"{path}/status", encoding="ascii") as file:
                status = dict(line.rstrip().split(":", 1) for line in file)
            waits = int(status["voluntary_ctxt_switches"])
            total["waits"] += waits
            for figure, thread in WAITS.items():
                total[figure] += waits if name.startswith(THREADS[thread]) else 0
            total["pushed"] += int(status["nonvoluntary_ctxt_switches"])
    return total


def measure_idle(folder, options):
    with Nodes(*options, program=os.path.join(folder, "lethed")) as cluster:
        cluster.wait_spread()
        time.sleep(5)  # the last leaders move
        before = dict(used(cluster.pids()), disk_kb=cluster.written_kib())
        time.sleep(IDLE_SECONDS)
        after = dict(used(cluster.pids()), disk_kb=cluster.written_kib())
    count = 1000 * IDLE_SECONDS * len(cluster.nodes)
    return dict.fromkeys(FIGURES, 0) | {figure: (after[figure] - before[figure]) / count for figure in after}


def measure(folder, name, options):
    if name == "idle":
        return measure_idle(folder, options)
    count, flags = WORK[name]
    os.sync()  # what earlier runs wrote must not be counted
    with Nodes(*options, program=os.path.join(folder, "lethed")) as cluster:
        pids = cluster.pids()
        has_preload = "--preload" in flags
        cluster.load(*flags, "-n", count // 2)  # the first message of a client in a channel costs more
        if has_preload:  # read what the first call stored: its own preload would be counted
            flags = [*flags[: flags.index("--preload")], *flags[flags.index("--preload") + 2 :]]
            cluster.load("single", "-c", 64, "--prefix", "cost", "-n", 64000)
            flags += ["--prefix", "cost", "--preload", "0"]
            cluster.load(*flags, "-n", count // 10)
        before = dict(used(pids), disk_kb=cluster.written_kib())
        got = cluster.load(*flags, "-n", count)
        after = dict(used(pids), disk_kb=cluster.written_kib())
    figures = {figure: (after[figure] - before[figure]) / count for figure in after}
    return {**figures, "per_s": got["requests_per_s"], **latency(got)}


def show(name, which, figures):
    print_row([name, which, *(f"{figures[f]:,.{0 if f == 'per_s' else 2}f}" for f in FIGURES)])


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--against", help="bin folder of the other build")
    parser.add_argument("--rounds", type=int, default=1)
    parser.add_argument("--work", default="put-64,put-256,bulk")
    parser.add_argument("--option", action="append", default=[], help="flag for lethed; may be repeated")
    options = parser.parse_args()
    builds = ([("before", options.against)] if options.against else []) + [("now", lib.BIN)]
    print_setup()
    print_table(["work", "build", *FIGURES])
    for name in options.work.split(","):
        runs = {which: [] for which, _ in builds}
        for _ in range(options.rounds):
            for which, folder in builds:
                runs[which].append(measure(folder, name, options.option))
        middle = {
            which: {f: statistics.median(run[f] for run in taken) for f in FIGURES} for which, taken in runs.items()
        }
        for which, _ in builds:
            show(name, which, middle[which])
        if options.against:
            ratio = {
                f: 100 * (middle["now"][f] / middle["before"][f] - 1) if middle["before"][f] else 0 for f in FIGURES
            }
            print_row([name, "change", *(f"{ratio[f]:+.0f} %" for f in FIGURES)])
    return 0


if __name__ == "__main__":
    sys.exit(main())
