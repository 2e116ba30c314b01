# SPDX-License-Identifier: Apache-2.0
"""bench-growth: measures how performance depends on the number of messages, nodes, slots, channels and clients, and
on the payload size. Writes tables and plots.

    python3 -m tests.bench.growth [--only nodes,clusters,messages,slots,channels,clients,payload] [--quick]
                                  [--seconds N] [--rounds N] [--busy] [--output FILE]

nodes     a chat on 3, 5 and 9 nodes: sends and pages for a CPU second of the busiest node, with and without hints
clusters  a chat at fixed rates on nine nodes, and on three clusters of three: CPU time of all nodes
messages  a chat of up to 50,000,000 on one node: CPU time, bytes and memory; from these, sizes up to 10,000,000,000
slots     1, 16, 64, 256: writes of 64 clients; CPU time of an idle node
channels  1,000, 100,000, 1,000,000: writes of 64 clients, and pages of 100 messages
clients   1 to 1,024: writes
payload   32 B to 1 MiB: writes of 16 clients

Each part uses a new cluster on loopback. Each measurement begins when earlier writes are flushed and compacted.
The results are medians of the rounds, with the lowest and the highest value. Writes the tables
to docs/growth.md, the plots to docs/images, and all results to tests/bench/results/growth.json; parts that are not
run keep their stored results, so --only '' just writes the page. With --output, the results are kept beside that
page. --quick uses smaller stores and shorter runs.
"""
import argparse
import concurrent.futures
import contextlib
import glob
import json
import math
import os
import signal
import statistics
import sys
import time

from tests import lib

from .chat import PAGE
from .nodes import Nodes, add_cost, cost_of, latency, machine, sentences

MEMORY_MIB = 512  # storage.memory_bytes in the parts with a chat
CLIENTS_FOR_EACH_NODE = 128
ROOMS = ("--channels", 1024, "--uniform")  # of the part `nodes`
ROOMS_OF_NODE = 200  # of the part `clusters`


def human(number):
    for size, letter in ((1 << 20, "Mi"), (1 << 10, "Ki")):
        if number >= size and number % size == 0 and number % 1000:
            return f"{number // size} {letter}"
    return f"{number:,}"


def settle(cluster):
    cluster.flush()
    cluster.settle_tables()


def settled_rate(run, cluster, *flags):
    settle(cluster)
    got = cluster.load(*flags, "-d", f"{run.seconds}s", "--warmup", "1s")
    return {"per_s": got["requests_per_s"], **latency(got)}


def slots(run):
    for count in (1, 16, 64, 256):
        with Nodes(f"--cluster-slot-count={count}") as cluster:
            got = settled_rate(run, cluster, "single", "-c", 64, "--channels", 256)
            settle(cluster)
            before = sum(cluster.cpu_s())
            time.sleep(run.seconds)
            got["idle_percent"] = 100 * (sum(cluster.cpu_s()) - before) / run.seconds / 3
            yield count, got


def channels(run):
    for count in (1000, 100000) if run.quick else (1000, 100000, 1000000):
        with Nodes() as cluster:
            cluster.load("batch", "-c", 16, "-b", 100, "--channels", count, "--prefix", "c", "-n", min(count, 20000))
            got = settled_rate(run, cluster, "single", "-c", 64, "--channels", count, "--prefix", "c")
            pages = settled_rate(run, cluster, "page", "-c", 64, "--channels", count, "--prefix", "c", "--preload", 0)
            got.update({f"page_{key}": value for key, value in pages.items()})
            got["memory_mib"] = cluster.largest_mib()
            yield count, got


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

        for size in (100000, 500000) if run.quick else (1000000, 5000000, 10000000, 20000000, 35000000, 50000000):
            count = size - stored
            sends = cost(cluster, lambda: fill(count))
            stored = size
            recent, old = (
                cost(cluster, lambda kind=kind: chat("-c", 16, "-n", pages, "--mix", f"{kind}=100"))
                for kind in ("recent", "page")
            )
            tables, logs = cluster.disk_bytes()
            yield size, {
                "cpu_us": 1e6 * sends["cpu_s"] / count,
                "written_bytes": sends["written_bytes"] / count,
                "reads": sends["reads"] / count,
                "recent_us": 1e6 * recent["cpu_s"] / pages,
                "old_us": 1e6 * old["cpu_s"] / pages,
                "table_bytes": tables / size,
                "tables": len(glob.glob(f"{cluster.node(1).data_dir}/**/*.sst", recursive=True)),
                "log_mib": logs / 2**20,
                "cache_mib": cluster.metric(cluster.node(1), "rocksdb_block_cache_bytes") / 2**20,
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
    """Yields the cost of each kind of request, and how many more of them the cluster can serve than three nodes whose
    clients ask any node."""
    stored = 50000 if run.quick else 500000
    base_us = {}
    for count in (3, 5, 9):
        with Nodes(f"--storage-memory-bytes={MEMORY_MIB}MiB", count=count) as cluster:
            cluster.wait_spread()
            cluster.chat(*ROOMS, "-c", 4, "-b", 1000, "-n", stored // 1000)

            row = {}
            for target, hints in (("any", ["--no-hints"]), ("leader", [])):
                # Sends go to new rooms, so that each page has the same messages.
                sends = ["--prefix", f"{target}-"]
                pages = ["--prefix", "room-", "--stored", stored, "--mix", "recent=100"]
                for kind, flags in (("send", sends), ("page", pages)):
                    cost_us = busiest_cost_us(run, cluster, *hints, *flags)
                    row[f"{kind}_{target}_us"] = cost_us
                    row[f"{kind}_{target}"] = base_us.setdefault(kind, cost_us) / cost_us
            yield count, row


def rooms_of(cluster):
    return "--channels", ROOMS_OF_NODE * len(cluster.nodes), "--uniform"


def costs_at_rate(clusters, rate, seconds, *flags):
    """Gives all clusters the same rate for each node, at the same time. Returns the CPU time of each, in seconds."""

    def cost(cluster):
        own_rate, before = rate * len(cluster.nodes), cost_of(cluster.pids())["cpu_s"]
        got = cluster.chat(
            *rooms_of(cluster), *flags, "-c", 16 * len(cluster.nodes), "-r", own_rate, "-n", own_rate * seconds
        )
        lib.equal(got["requests"], own_rate * seconds, "successful requests")
        return cost_of(cluster.pids())["cpu_s"] - before

    with concurrent.futures.ThreadPoolExecutor(len(clusters)) as pool:
        return list(pool.map(cost, clusters))


def clusters(run):
    """Yields what a request costs nine nodes, and three clusters of three. The rates are fixed, because clients that
    wait for each reply would give the two different bursts (CLUSTERS_TEXT)."""
    with contextlib.ExitStack() as stack:
        every = [
            stack.enter_context(
                Nodes(f"--storage-memory-bytes={MEMORY_MIB}MiB", f"--cluster-slot-count={64 * count // 3}", count=count)
            )
            for count in (9, 3, 3, 3)
        ]
        for cluster in every:
            cluster.wait_spread()
            cluster.chat(
                *rooms_of(cluster), "-c", 4, "-b", 1000, "-n", PAGE * ROOMS_OF_NODE * len(cluster.nodes) // 1000
            )
            settle(cluster)

        for rate in (100, 300):
            row = {}
            for kind, flags in (
                ("send", ["--prefix", f"{rate}-"]),
                ("page", ["--mix", "recent=100", "--stored", 1]),
            ):
                nine_s, *threes_s = costs_at_rate(every, rate, run.seconds, *flags)
                requests = 9 * rate * run.seconds
                row[f"{kind}_nine_us"] = 1e6 * nine_s / requests
                row[f"{kind}_threes_us"] = 1e6 * sum(threes_s) / requests
                row[f"{kind}_ratio"] = nine_s / sum(threes_s)
            yield rate, row


def clients(run):
    with Nodes() as cluster:
        for count in (1, 4, 16, 64, 256, 1024):
            yield count, settled_rate(run, cluster, "single", "-c", count)


def payload(run):
    with Nodes() as cluster:
        for size in (32, 128, 1024, 16384, 131072, 1048576):
            got = settled_rate(run, cluster, "single", "-c", 16, "-s", size)
            got["mib_per_s"] = got["per_s"] * size / 2**20
            yield size, got


PARTS = {  # function, title, name of x, key and name of y
    "nodes": (nodes, "What do more nodes give?", "nodes", None, "capacity, relative to three nodes"),
    "clusters": (clusters, "Nine nodes, or three clusters of three?", "requests per second for each node", None, None),
    "messages": (messages, "Messages: a chat on one node", "messages", "cpu_us", "CPU time for a message, µs"),
    "slots": (slots, "Slots: sends of 64 clients in 256 channels", "slots", "per_s", "sends per second"),
    "channels": (
        channels,
        "Channels: sends of 64 clients, and pages of up to 100 messages",
        "channels",
        "per_s",
        "sends per second",
    ),
    "clients": (clients, "Clients: sends of 128 bytes", "clients", "per_s", "sends per second"),
    "payload": (payload, "Payload: sends of 16 clients", "bytes", "mib_per_s", "MiB of payload per second"),
}
ABOUT_MESSAGES = f"""\
One node with {MEMORY_MIB} MiB for caches and buffers (`storage.memory_bytes`) is filled with the messages of
[a chat](benchmarks.md#a-chat-compared-with-postgresql), 1,000 in each request. At each size, 16 clients then read pages
of up to 50 messages. All data files fit into the cache of the operating system.

A message costs more as the store grows, because the node merges its data files in the background. The CPU time, writes
and reads per message include that work. Each is an average over the messages added since the previous row.
[Performance](performance.md#a-chat) shows where the time, memory and bytes go."""
NOTES = {  # the text before the table of each part
    "messages": ABOUT_MESSAGES,
    "slots": "Each slot has its own leader and its own log of writes. This test shows what more slots cost.",
    "channels": (
        "This test spreads the sends over more and more channels, and then reads pages. With more channels, each has\n"
        "fewer messages. So the pages get shorter, and their rates cannot be compared directly."
    ),
    "clients": "Each client waits for its reply before it sends again. Sends that arrive together share one fsync.",
    "payload": "This test varies the size of the payload.",
}
NAMES = {
    "per_s": "sends/s",
    "p50_ms": "p50 ms",
    "p99_ms": "p99 ms",
    "idle_percent": "CPU time of an idle node, % of a core",
    "page_per_s": "pages/s",
    "page_p50_ms": "p50 of pages, ms",
    "page_p99_ms": "p99 of pages, ms",
    "memory_mib": "highest memory use of a node, MiB",
    "mib_per_s": "MiB/s",
    "cpu_us": "CPU µs per message",
    "written_bytes": "bytes written per message",
    "reads": "read calls per message",
    "recent_us": "CPU µs per page of newest messages",
    "old_us": "CPU µs per page of old messages",
    "table_bytes": "bytes stored per message",
    "tables": "data files",
    "log_mib": "logs of writes on disk, MiB",
    "cache_mib": "RocksDB's own cache, MiB",
    "peak_mib": "peak memory, MiB",
    "send_leader": "sends via the leader",
    "page_leader": "pages via the leader",
    "send_any": "sends via any node",
    "page_any": "pages via any node",
    "send_leader_us": "CPU µs per send via the leader",
    "page_leader_us": "CPU µs per page via the leader",
    "send_any_us": "CPU µs per send via any node",
    "page_any_us": "CPU µs per page via any node",
    "send_nine_us": "CPU µs per send, nine nodes",
    "send_threes_us": "CPU µs per send, three clusters",
    "send_ratio": "ratio for sends",
    "page_nine_us": "CPU µs per page, nine nodes",
    "page_threes_us": "CPU µs per page, three clusters",
    "page_ratio": "ratio for pages",
}
CAPACITIES = ("send_leader", "page_leader", "send_any", "page_any")
LINE_STYLES = (("#1769aa", "none"), ("#c2571a", "none"), ("#1769aa", "6 4"), ("#c2571a", "6 4"))  # colour, dashes


def plot(path, rows, title, x_name, y_keys, y_name):
    """An SVG chart with a line for each of y_keys, and a logarithmic x axis. It is readable on light and dark pages."""
    wide, high, left, below = 640, 300, 80, 50
    least, most = math.log10(rows[0][0]), math.log10(rows[-1][0])
    top = max(row[key] for _, row in rows for key in y_keys) * 1.1 or 1
    digits = 0 if top >= 10 else 1
    if digits:
        top = 0.4 * math.ceil(top / 0.4)  # so that the labels of the four steps are exact
    at_x = lambda x: left + (wide - left - 30) * (math.log10(x) - least) / (most - least or 1)  # noqa: E731
    at_y = lambda y: high - below - (high - below - 40) * y / top  # noqa: E731
    out = [
        (
            f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {wide} {high}" font-family="sans-serif"'
            ' font-size="12" role="img">'
        ),
        f"<title>{title}</title>",
        f'<rect width="{wide}" height="{high}" fill="#fff"/>',
        f'<text x="{left}" y="22" font-size="14" fill="#222">{title}</text>',
    ]
    for part in range(5):
        y = top * part / 4
        out.append(f'<line x1="{left}" x2="{wide - 30}" y1="{at_y(y):.1f}" y2="{at_y(y):.1f}" stroke="#ddd"/>')
        out.append(f'<text x="{left - 8}" y="{at_y(y) + 4:.1f}" text-anchor="end" fill="#555">{y:,.{digits}f}</text>')
    for x, _ in rows:
        out.append(
            f'<text x="{at_x(x):.1f}" y="{high - below + 18}" text-anchor="middle" fill="#555">{human(x)}</text>'
        )
    for number, (key, (colour, dashes)) in enumerate(zip(y_keys, LINE_STYLES)):
        stroke = f'stroke="{colour}" stroke-width="2" stroke-dasharray="{dashes}"'
        points = [(f"{at_x(x):.1f}", f"{at_y(row[key]):.1f}") for x, row in rows]
        out.append(f'<polyline fill="none" {stroke} points="{" ".join(map(",".join, points))}"/>')
        out += [f'<circle cx="{x}" cy="{y}" r="3.5" fill="{colour}"/>' for x, y in points]
        if len(y_keys) > 1:
            y = 54 + 16 * number
            out.append(f'<line x1="{left + 10}" x2="{left + 40}" y1="{y}" y2="{y}" {stroke}/>')
            out.append(f'<text x="{left + 48}" y="{y + 4}" fill="#222">{NAMES[key]}</text>')
    out.append(f'<text x="{(left + wide) / 2}" y="{high - 8}" text-anchor="middle" fill="#222">{x_name}</text>')
    out.append(
        f'<text transform="translate(16 {high / 2}) rotate(-90)" text-anchor="middle" fill="#222">{y_name}</text></svg>'
    )
    with open(path, "w", encoding="utf8") as file:
        file.write("\n".join(out) + "\n")


SIZING_TEXT = """\
## Sizing up to 10 billion messages (computed)

**This table is computed, not measured.** It shows which cluster a number of messages needs, with these assumptions:

- A message takes {bytes_each:.0f} bytes, as in the largest store above.
- Three nodes have a copy of each message.
- A node has 32 GiB of memory, of which 24 GiB serve as the kernel's file cache.
- A node has 2 TiB of SSD, and messages may fill half of it. The rest is for logs, for merging data files, and for
  taking over the slots of a lost node.
- A replacement node receives its data files at about 16 MiB/s.
  (The [default rate](reference/sizing.md#rates) is 32 MiB/s before compression.)
  Lethe raises that rate if necessary to finish in 12 hours.

| messages | one copy of all data, GiB | nodes | data on each node, GiB | hours to replace a node | slots |
|--:|--:|--:|--:|--:|--:|
{rows}

A cluster that stays at three such nodes and 64 slots meets these limits as it grows:

{limits}

Heavy traffic can require more nodes than the table shows. See [what more nodes give](#what-do-more-nodes-give), and
how much [memory](reference/sizing.md#memory) busy channels need.

### Choosing `cluster.slot_count`

This option sets the number of slots. It cannot change later, so choose it for the largest size that you expect. Take
the smallest power of two that meets both conditions:

- **A slot has at most 8 GiB of data.** A slot is copied to another node as a whole, so it must stay quick to copy.
- **There are at least 8 slots for each node.** A node leads whole slots, so with fewer the load is uneven.

For example, 1,500 GiB on six nodes need 188 slots by the first condition, and 48 by the second. So choose 256.

Do not take many more. Each slot keeps a log of about 64 MiB, and more slots make sends slower, as the next test shows.
"""


def sizing_lines(bytes_each):
    """What follows from the bytes in tables for each message."""
    gib = 2**30
    # the rate: of tables, whose rows are twice as large
    page_cache, disk, slot, copy_rate = (
        24 * gib,
        1024 * gib,
        8 * gib,
        16 * 2**20,
    )
    limits = [
        (page_cache, "the data outgrows the memory. Some pages and sends then wait for the disk"),
        (3600 * copy_rate, "replacing a node takes more than an hour"),
        (64 * slot, "a slot has more than the 8 GiB that are [recommended](#choosing-clusterslot_count)"),
        (disk, "the disks of three nodes are half full"),
    ]

    rows = []
    for count in (10**8, 25 * 10**7, 10**9, 3 * 10**9, 10**10):
        total = count * bytes_each
        node_count = max(3, math.ceil(3 * total / disk))
        on_node = 3 * total / node_count
        slot_count = 2 ** math.ceil(math.log2(max(64, total / slot, 8 * node_count)))
        rows.append(
            f"| {count:,} | {total / gib:,.0f} | {node_count} | {on_node / gib:,.0f} |"
            f" {min(12, on_node / copy_rate / 3600):.1f} | {slot_count} |"
        )

    text = SIZING_TEXT.format(
        bytes_each=bytes_each,
        rows="\n".join(rows),
        limits="\n".join(f"- Above {size / bytes_each / 1e6:,.0f} million messages, {what}." for size, what in limits),
    )
    return text.split("\n")


def with_spread(row, ends, key):
    """A median, and the lowest and highest value of the rounds if they differ."""

    def text(value):
        return f"{value:,.0f}" if row[key] >= 100 or isinstance(row[key], int) else f"{value:,.2f}"

    lowest, highest = map(text, ends.get(key, (row[key], row[key])))
    return text(row[key]) + f" ({lowest} to {highest})" * (lowest != highest)


NODES_TEXT = """\
# Growth

This page shows how Lethe's capacity changes with more nodes, more data and more clients. Use it to choose the size of a
cluster. Unless stated otherwise, a cluster has the default of 64 slots, with three replicas each.

## What do more nodes give?

**Nine nodes can serve {send_any:.1f} times as many sends as three nodes, and {page_any:.1f} times as many pages.**
More nodes do not speed up a single channel, because all its writes go through one leader.

The test is a chat in 1,024 equally busy rooms, with {clients} clients for each node. A page has the newest 50 messages.
Clients reach the cluster in one of two ways:

- **Via any node,** as with curl or behind a proxy. The node forwards the request if necessary. The result above is for
  this way.
- **Via the leader,** which [saves the forwarding](reference/api.md#choose-a-node). The client libraries for Python and
  TypeScript do this if you give them the addresses of all nodes.

All nodes ran on [one machine](#how-the-tests-ran), so **capacity is computed from CPU time**. On separate machines,
disks or the network may set a lower limit.

A cluster is at its limit when its busiest node is. The first table shows the CPU time of that node, divided by the
number of requests that the whole cluster served. Each cell has the median of several rounds, and in parentheses the
lowest and the highest value.

{costs}

Half the CPU time means twice the capacity. The second table shows the capacity, where 1.00 is what three nodes serve
via any node. It is computed round by round, so it differs a little from dividing the medians above.

{capacities}

![Capacity of three, five and nine nodes](images/growth-nodes.svg)

Neither way is always faster here, so choose the one that is simpler for you.

Do not expect three times the capacity from three times the nodes, for two reasons:

- 64 slots do not divide evenly. The busiest of three nodes leads 22, and the busiest of nine leads 8. So its share of
  the work falls only by a factor of 2.75.
- A node that forwards requests to eight others sends more packets, and smaller ones, than a node that forwards to two.

The test also understates nine nodes. One generator feeds them all, so each gets fewer requests at a time than each of
three nodes does, and wakes up more often for the same work.

**For more than eight nodes, [choose more than 64 slots](#choosing-clusterslot_count)** when you create the cluster.
That spreads the work more evenly. A cluster can have up to 64 nodes, but no more than nine were measured.
"""
CLUSTERS_TEXT = """\
A cluster that is founded on nine nodes places its slots on three groups of three nodes. If clients ask the leaders, it
should cost what three separate clusters cost. This test runs both at the same time. Each node has the same number of
replicas and rooms, and gets the same fixed rate. The table shows the CPU time of all nine nodes, divided by the number
of requests. It includes what idle nodes need, so a request is cheaper at a higher rate.

To compare two clusters, give them the same rate. A generator whose clients wait for each reply sends its requests in
bursts. It divides a burst among all nodes that it talks to, and smaller bursts need more CPU time for each request.
"""
OTHERS_TEXT = """\
## The other measurements

Each of the following tests varies one thing: the number of messages, slots, channels or clients, or the size of a
message. The number of messages is tested on one node, and the rest on three. The nodes and the load generator share
one machine, so compare the rows with each other, and expect other rates on your machines.
"""
SETTINGS_TEXT = """\
The option [`storage.disk_batches`](reference/options.md) chooses which thread does small disk writes. With `loop`, the
default for up to four cores, that is the thread of the node's event loop.

`make bench-growth` repeats all tests, and writes this page.
"""


def settings_lines(report):
    """The end of the page: where and for how long each part was measured."""
    tests = {}
    for name in filter(report.get, PARTS):
        part = report[name]
        rounds = "one round" if part["rounds"] == 1 else f"{part['rounds']} rounds"
        if name != "messages":
            rounds += f" of {part['seconds']} seconds"
        if part["quick"]:
            rounds += ", with `--quick`"
        tests.setdefault((rounds, part["machine"]), []).append(name)

    rows = [f"| {', '.join(names)} | {rounds} | {where} |" for (rounds, where), names in tests.items()]
    return ["## How the tests ran", "", "| test | length | machine |", "|---|---|---|", *rows, "", SETTINGS_TEXT]


def table_of(part, x_name, keys):
    lines = [f"| {x_name} | " + " | ".join(NAMES[key] for key in keys) + " |", "|--:" * (len(keys) + 1) + "|"]
    for x, row in part["rows"]:
        lines.append(f"| {x} | {' | '.join(with_spread(row, part['spread'][str(x)], key) for key in keys)} |")
    return "\n".join(lines)


def clusters_lines(part):
    _, title, x_name, _, _ = PARTS["clusters"]
    return [f"## {title}", "", CLUSTERS_TEXT, table_of(part, x_name, list(part["rows"][0][1])), ""]


def nodes_lines(part, images):
    """The beginning of the page."""
    _, title, x_name, _, y_name = PARTS["nodes"]
    plot(os.path.join(images, "growth-nodes.svg"), part["rows"], title, x_name, CAPACITIES, y_name)

    text = NODES_TEXT.format(
        **part["rows"][-1][1],
        clients=CLIENTS_FOR_EACH_NODE,
        capacities=table_of(part, x_name, CAPACITIES),
        costs=table_of(part, x_name, [f"{key}_us" for key in CAPACITIES]),
    )
    return text.split("\n")


def part_lines(name, part, images):
    _, title, x_name, y_key, y_name = PARTS[name]
    rows, is_rate = part["rows"], name != "messages"
    plot(os.path.join(images, f"growth-{name}.svg"), rows, title, x_name, [y_key], y_name)
    keys, best = list(rows[0][1]), max(row[y_key] for _, row in rows)
    headings = [x_name, *(NAMES[key] for key in keys)] + [f"{NAMES[y_key]}, relative to the best row"] * is_rate
    lines = [
        f"## {title}",
        "",
        NOTES[name],
        "",
        f"![{title}](images/growth-{name}.svg)",
        "",
        f"| {' | '.join(headings)} |",
        "|---" * len(headings) + "|",
    ]
    for x, row in rows:
        cells = [with_spread(row, part.get("spread", {}).get(str(x), {}), key) for key in keys]
        lines.append(f"| {x:,} | {' | '.join(cells)} |" + f" {row[y_key] / best:.2f} |" * is_rate)
    return lines + [""]


def write_page(path, report):
    images = os.path.join(os.path.dirname(path), "images")
    os.makedirs(images, exist_ok=True)
    lines = nodes_lines(report["nodes"], images) if "nodes" in report else ["# Growth", ""]
    lines += clusters_lines(report["clusters"]) if "clusters" in report else []
    lines.append(OTHERS_TEXT)
    for name in list(PARTS)[2:]:
        if name == "slots" and "messages" in report:
            lines += sizing_lines(report["messages"]["rows"][-1][1]["table_bytes"])
        if name in report:
            lines += part_lines(name, report[name], images)
    lines += settings_lines(report)
    with open(path, "w", encoding="utf8") as file:
        file.write("\n".join(lines))


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--only", default=",".join(PARTS))
    parser.add_argument("--quick", action="store_true")
    parser.add_argument("--seconds", type=int)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--output")
    parser.add_argument("--busy", action="store_true", help="other programs run on the machine")
    options = parser.parse_args()
    options.seconds = options.seconds or (3 if options.quick else 8)
    if options.output:
        stored = os.path.splitext(options.output)[0] + ".json"
    else:
        options.output = os.path.join(lib.ROOT, "docs", "growth.md")
        stored = os.path.join(lib.ROOT, "tests", "bench", "results", "growth.json")
    results = {}
    for name in filter(None, options.only.split(",")):
        taken = {}
        for _ in range(options.rounds):
            for x, row in PARTS[name][0](options):
                taken.setdefault(x, []).append(row)
                print(
                    f"{name:9} {human(x):>11}  " + "  ".join(f"{NAMES[k]} {v:,.2f}" for k, v in row.items()), flush=True
                )
        rows = [
            [x, {key: statistics.median(row[key] for row in every) for key in every[0]}] for x, every in taken.items()
        ]
        spread = {
            str(x): {key: [end(row[key] for row in every) for end in (min, max)] for key in every[0]}
            for x, every in taken.items()
        }
        for x, row in rows:
            print(
                f"{name:9} {human(x):>11}  median: "
                + "  ".join(f"{NAMES[k]} {with_spread(row, spread[str(x)], k)}" for k in row)
            )
        results[name] = {
            "machine": machine() + "; other programs ran" * options.busy,
            "seconds": options.seconds,
            "rounds": options.rounds,
            "quick": options.quick,
            "rows": rows,
            "spread": spread,
        }
    report = {}
    if os.path.exists(stored):
        with open(stored, encoding="utf8") as file:
            report = json.load(file)
    report.update(results)
    with open(stored, "w", encoding="utf8") as file:
        json.dump(report, file, indent=1)
    write_page(options.output, report)
    print(f"wrote {options.output}")
    return 0


if __name__ == "__main__":
    sys.exit(main())
