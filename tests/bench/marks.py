# SPDX-License-Identifier: Apache-2.0
"""bench-marks: measures what the marks of erased users cost, for one build or for two in turn.

    python3 -m tests.bench.marks [--against DIR] [--rounds N] [--users N] [--lines N] [--tenant]
    python3 -m tests.bench.marks --own-prefixes N [--against DIR] [--rounds N] [--lines N]

Three nodes erase users, 1,000 in each job, with --tenant only in the channels of one prefix. The figures are what one
node then has more in its tables and, after a restart, in its own memory; and the CPU time of the nodes for each line of
`lethectl import`. The lines have 20,000 other senders, mixed in 2,000 channels. --against is the bin folder of the
other build.

With --own-prefixes, a node with four slots erases that many users, with own prefixes of all lengths. The figures
are its CPU time for each line before and after that. The channels of the lines have six separators.
"""
import argparse
import json
import os
import random
import statistics
import sys
import tempfile

from tests import lib

from .nodes import Nodes, own_cpu_s
from .report import print_row, print_setup, print_table

FIGURES = "MB more in tables", "MB more in memory", "CPU µs per imported line"
OWN_FIGURES = "CPU µs per line before", "after", "ratio"
LONGEST_ID = 255


def room(cluster):
    """Returns the MB of node 1 in tables, and in memory that is not a cache of files, after a restart."""
    cluster.flush()
    for node in cluster.nodes:
        node.stop()
    cluster.start().settle_tables()
    with open(f"/proc/{cluster.pids()[0]}/status", encoding="ascii") as file:
        memory_kib = next(int(line.split()[1]) for line in file if line.startswith("RssAnon:"))
    return cluster.disk_bytes()[0] / 1e6, memory_kib / 1e3


def write_lines(file, count, room_name):
    rng = random.Random(1)
    for number in range(count):
        line = {
            "channel_type": 2,
            "channel_id": room_name.format(rng.randrange(2000)),
            "timestamp": 1460000000000 + number,
        }
        line |= {"from_uid": f"kept-{rng.randrange(20000)}@example.org", "payload": rng.randbytes(40).hex()}
        file.write(json.dumps(line) + "\n")
    file.flush()


def import_us(cluster, folder, options, lines):
    began = sum(map(own_cpu_s, cluster.pids()))
    lib.run([os.path.join(folder, "lethectl"), "import", lines, "-q", "-s", cluster.servers()], 3600)
    cluster.settle_tables()
    return 1e6 * (sum(map(own_cpu_s, cluster.pids())) - began) / options.lines


def measure(folder, options, lines):
    with Nodes(program=os.path.join(folder, "lethed")) as cluster:
        node, before = cluster.node(1), room(cluster)
        for first in range(0, options.users, 1000):
            body = {"from_uids": [f"gone-{first + at}@example.org" for at in range(1000)], "erase": True}
            body |= {"channel_prefix": "acme-"} if options.tenant else {}
            path = "/v1/jobs/" + node.insist("POST", "/v1/messages:delete", body, expect=202).json["id"]
        lib.wait_until(lambda: node.insist("GET", path).json["purged_everywhere"], 900, "the last purge", pause=1)
        after = room(cluster)

        cluster.wait_spread()
        return after[0] - before[0], after[1] - before[1], import_us(cluster, folder, options, lines)


def measure_import(folder, options, lines, erasures):
    with Nodes("--cluster-slot-count=4", program=os.path.join(folder, "lethed"), count=1) as cluster:
        node = cluster.node(1)
        for number in range(erasures):
            body = {"from_uid": f"gone-{number}", "own_prefix": "p" * (number % LONGEST_ID) + "/", "force_prefix": True}
            node.insist("POST", "/v1/messages:delete", body | {"erase": True}, expect=202)
        lib.wait_until(lambda: not node.insist("GET", "/v1/erasures").json["erasures"], 900, "the last purge", pause=1)
        cluster.settle_tables()
        return import_us(cluster, folder, options, lines)


def measure_own_prefixes(folder, options, lines):
    before, after = (measure_import(folder, options, lines, count) for count in (0, options.own_prefixes))
    return before, after, after / before


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--against", help="bin folder of the other build")
    parser.add_argument("--rounds", type=int, default=1)
    parser.add_argument("--users", type=int, default=100000)
    parser.add_argument("--lines", type=int, default=300000)
    parser.add_argument("--tenant", action="store_true")
    parser.add_argument("--own-prefixes", type=int, default=0)
    options = parser.parse_args()
    figures, take, room_name = FIGURES, measure, "acme-{}"
    if options.own_prefixes:
        figures, take, room_name = OWN_FIGURES, measure_own_prefixes, "customers/kept.{}@example.org/chat-1"
    builds = ({"before": options.against} if options.against else {}) | {"now": lib.BIN}
    runs = {which: [] for which in builds}
    print_setup()
    with tempfile.NamedTemporaryFile("w") as file:
        write_lines(file, options.lines, room_name)
        for _ in range(options.rounds):
            for which, folder in builds.items():
                runs[which].append(take(folder, options, file.name))

    print_table(["build", *figures])
    for which, taken in runs.items():
        print_row([which, *(f"{statistics.median(values):.2f}" for values in zip(*taken))])
    return 0


if __name__ == "__main__":
    sys.exit(main())
