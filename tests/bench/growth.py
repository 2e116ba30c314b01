# SPDX-License-Identifier: Apache-2.0
"""bench-growth: measures how performance depends on the number of nodes, messages and slots.

    python3 -m tests.bench.growth [--only nodes,messages,slots] [--millions N,...] [--seconds N] [--rounds N] [--quick]

nodes     a chat in 1,024 rooms on 3, 5 and 9 nodes, whose clients ask any node. All nodes share this machine, so the
          capacity is computed from the CPU time that the busiest one needs for a request
messages  a chat on one node with 512 MiB of caches. The costs of a message include compactions, and are averages over
          the messages that were added since the previous row
slots     1, 16, 64 and 256 slots on three nodes: sends of 64 clients in 256 channels, and the CPU time of an idle node

Each part uses a new cluster on loopback. Each measurement begins when earlier writes are flushed and compacted.
The results are medians of the rounds, with the lowest and the highest value.
"""
import argparse
import os
import signal
import sys
import time

from tests import lib

from .chat import with_spread
from .nodes import Nodes, add_cost, sentences
from .report import print_setup, print_table, show

MEMORY_MIB = 512  # storage.memory_bytes in the parts with a chat
CLIENTS_FOR_EACH_NODE = 128
ROOMS = ("--channels", 1024, "--uniform")  # of the part `nodes`


def settle(cluster):
    cluster.flush()
    cluster.settle_tables()


def slots(run):
    for count in (1, 16, 64, 256):
        with Nodes(f"--cluster-slot-count={count}") as cluster:
            settle(cluster)
            got = cluster.load("single", "-c", 64, "--channels", 256, "-d", f"{run.seconds}s", "--warmup", "1s")
            settle(cluster)
            before = sum(cluster.cpu_s())
            time.sleep(run.seconds)
            idle_percent = 100 * (sum(cluster.cpu_s()) - before) / run.seconds / 3
            yield count, {"per_s": got["requests_per_s"], "idle_percent": idle_percent}


def cost(cluster, work):
    total = {}
    add_cost(total, cluster.pids(), work, cluster.settle_tables)
    return total


def take_peak_mib(pid):
    """The most memory that a process has had since the last call."""
    with open(f"/proc/{pid}/status", encoding="ascii") as file:
        peak = int(dict(line.split(":", 1) for line in file)["VmHWM"].split()[0]) / 1024
    with open(f"/proc/{pid}/clear_refs", "w", encoding="ascii") as file:
        file.write("5")
    return peak


def messages(run):
    stored, pages = 0, 2000 if run.quick else 30000
    with Nodes(f"--storage-memory-bytes={MEMORY_MIB}MiB", count=1) as cluster:

        def chat(*flags):
            cluster.chat("--stored", stored, *flags)

        def fill(count):
            chat("-c", 4, "-b", 1000, "-n", count // 1000)
            cluster.flush()

        for size in run.sizes:
            count = size - stored
            sends = cost(cluster, lambda: fill(count))
            stored = size
            recent, old = (
                cost(cluster, lambda kind=kind: chat("-c", 16, "-n", pages, "--mix", f"{kind}=100"))
                for kind in ("recent", "page")
            )
            tables, _ = cluster.disk_bytes()
            yield size, {
                "cpu_us": 1e6 * sends["cpu_s"] / count,
                "written_bytes": sends["written_bytes"] / count,
                "recent_us": 1e6 * recent["cpu_s"] / pages,
                "old_us": 1e6 * old["cpu_s"] / pages,
                "table_bytes": tables / size,
                "peak_mib": take_peak_mib(cluster.pids()[0]),
            }


def busiest_cost_us(run, cluster, *flags):
    """The CPU time of the busiest node for one request of a chat, while all nodes have more than they can do."""

    def sample():
        return cluster.cpu_s(), sum(cluster.metric(node, "http_requests_total") for node in cluster.nodes)

    # The generator stands for other machines. If it waited for a processor, the nodes would not be busy. If it
    # interrupted them at each reply, they would pay for the switches. So it gets priority, but never preempts.
    for pid in cluster.pids():
        for thread in os.listdir(f"/proc/{pid}/task"):
            os.setpriority(os.PRIO_PROCESS, int(thread), 19)
    words = ["chrt", "--batch", 0, lib.LETHE_BENCH, "chat", "-t", cluster.servers(), "--sentences", sentences().name]
    words += ["-c", CLIENTS_FOR_EACH_NODE * len(cluster.nodes), "-d", "1h", "--timeout", "60s", "-q", *ROOMS, *flags]

    # Begin to count when the connections are open, and the clients know the leaders.
    settle(cluster)
    with lib.background([str(word) for word in words]) as process:
        time.sleep(1 + run.seconds / 4)
        cpu_before, requests_before = sample()
        time.sleep(run.seconds)
        cpu_after, requests_after = sample()
        process.send_signal(signal.SIGINT)
        lib.equal(process.wait(120), 0, "the exit code of lethe-bench")

    busiest_s = max(after - before for after, before in zip(cpu_after, cpu_before))
    return 1e6 * busiest_s / (requests_after - requests_before)


def nodes(run):
    """Yields how many more requests of each kind the cluster can serve than three nodes."""
    stored = 50000 if run.quick else 500000
    base_us = {}
    for count in (3, 5, 9):
        with Nodes(f"--storage-memory-bytes={MEMORY_MIB}MiB", count=count) as cluster:
            cluster.wait_spread()
            cluster.chat(*ROOMS, "-c", 4, "-b", 1000, "-n", stored // 1000)

            # Sends go to new rooms, so that each page has the same messages.
            sends = ["--prefix", "any-"]
            pages = ["--prefix", "room-", "--stored", stored, "--mix", "recent=100"]
            row = {}
            for kind, flags in (("send_any", sends), ("page_any", pages)):
                cost_us = busiest_cost_us(run, cluster, "--no-hints", *flags)
                row[kind] = base_us.setdefault(kind, cost_us) / cost_us
            yield count, row


# The function, and its rounds. Those of a few seconds vary with the speed of the machine, so they are repeated.
PARTS = {"nodes": (nodes, 3), "messages": (messages, 1), "slots": (slots, 3)}
NAMES = {
    "send_any": "capacity for sends",
    "page_any": "capacity for pages",
    "cpu_us": "CPU µs per message",
    "written_bytes": "bytes written per message",
    "recent_us": "CPU µs per newest page",
    "old_us": "CPU µs per old page",
    "table_bytes": "bytes stored per message",
    "peak_mib": "peak memory, MiB",
    "per_s": "sends per second",
    "idle_percent": "CPU time of an idle node, % of a core",
}


def run_part(name, options):
    measure, rounds = PARTS[name]
    taken = {}
    for _ in range(options.rounds or rounds):
        for x, row in measure(options):
            taken.setdefault(x, []).append(row)
            show(f"{x:,} {name}", row)

    keys = list(row)
    print_table(
        [name, *(NAMES[key] for key in keys)],
        ([f"{x:,}", *(with_spread([row[key] for row in every]) for key in keys)] for x, every in taken.items()),
    )


def sizes_in(text):
    """Reads --millions. A request has 1,000 messages."""
    sizes = sorted({1000 * round(1000 * float(word)) for word in text.split(",")})
    if sizes[0] <= 0:
        raise argparse.ArgumentTypeError("the smallest size is 0.001")
    return sizes


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--only", default=list(PARTS), type=lambda text: text.split(","))
    parser.add_argument("--millions", dest="sizes", type=sizes_in, help="of messages (default: 1,5,10)")
    parser.add_argument("--seconds", type=int, default=5, help="for nodes and slots (default: %(default)s)")
    parser.add_argument("--rounds", type=int, help="default: 1 for messages, otherwise 3")
    parser.add_argument("--quick", action="store_true", help="smaller stores, and fewer pages")
    options = parser.parse_args()
    if not set(options.only) <= set(PARTS):
        parser.error(f"the parts are {', '.join(PARTS)}")
    options.sizes = options.sizes or sizes_in("0.1,0.5" if options.quick else "1,5,10")

    print_setup()
    for name in options.only:
        run_part(name, options)
    return 0


if __name__ == "__main__":
    sys.exit(main())
