# SPDX-License-Identifier: Apache-2.0
"""Watches the memory, descriptors, threads, disk space and processor time of running nodes during a long test. Latency
is only reported: it depends on what else the machine does.

The run is divided into windows. A value has drifted when the median of the last third of its windows is
higher than that of the second third, by more than a factor and a minimum increase. The first third is
ignored, because caches still fill up. Windows in which a node was started are ignored as well,
except for the disk.
"""
import collections
import os
import statistics
import time

WINDOWS = 24
FIGURES = {  # name: (unit, divisor, factor, minimum increase)
    "memory": ("MiB", 1 << 20, 1.3, 24 << 20),
    "descriptors": ("", 1, 1.3, 24),
    "threads": ("", 1, 1.3, 64),  # a node starts so many readers as it needs them: NODE_READ_THREADS_MAX
    "disk": ("MiB", 1 << 20, 1.5, 32 << 20),
    "processor": ("ms/s", 1, 2, 50),
}
LATENCIES = 500  # that are kept of each kind of call in a window


def folder_bytes(path):
    total = 0
    for folder, _, names in os.walk(path):
        for name in names:
            try:
                total += os.lstat(os.path.join(folder, name)).st_blocks * 512
            except OSError:
                pass  # compacted meanwhile
    return total


def measure(node):
    """The memory, descriptors, threads and disk space of a node, or None if it does not run."""
    if not node.is_running():
        return None
    try:
        root = f"/proc/{node.process.pid}"
        with open(root + "/status", encoding="ascii", errors="replace") as file:
            fields = dict(line.split(":", 1) for line in file if ":" in line)
        return {
            "memory": int(fields["VmRSS"].split()[0]) << 10,
            "threads": int(fields["Threads"]),
            "descriptors": len(os.listdir(root + "/fd")),
            "disk": folder_bytes(node.data_dir),
        }
    except (OSError, KeyError):
        return None


def processor_seconds(pid):
    with open(f"/proc/{pid}/stat", encoding="ascii", errors="replace") as file:
        return sum(map(int, file.read().rpartition(")")[2].split()[11:13])) / os.sysconf("SC_CLK_TCK")


class Watch:
    """nodes: all that may ever run."""

    def __init__(self, nodes, seconds):
        self.nodes, self.begun = nodes, time.monotonic()
        self.window_s = max(1.0, seconds / WINDOWS)
        self.samples = {node.id: {} for node in nodes}  # node -> window -> [figures]
        self.boots = {node.id: {} for node in nodes}  # node -> window -> starts seen in it
        self.used = {}  # node -> (its start, time, processor time) of the last sample
        self.calls = {}  # (kind, window) -> [seconds]
        self.load = collections.Counter()  # window -> calls
        self.outcomes = {}  # (kind, outcome) -> count

    def window(self):
        return int((time.monotonic() - self.begun) / self.window_s)

    def sample(self):
        at = self.window()
        for node in self.nodes:
            self.boots[node.id].setdefault(at, set()).add(node.boot)
            figures = measure(node)
            if figures:
                before, now = self.used.get(node.id), (node.boot, time.monotonic(), processor_seconds(node.process.pid))
                self.used[node.id] = now
                figures["processor"] = (
                    1000 * (now[2] - before[2]) / (now[1] - before[1]) if before and before[0] == node.boot else 0
                )
                self.samples[node.id].setdefault(at, []).append(figures)

    def call(self, kind, outcome, seconds):
        """Can be called from any thread."""
        key = (kind, outcome)
        self.outcomes[key] = self.outcomes.get(key, 0) + 1
        if outcome == "done":
            self.load[self.window()] += 1
            kept = self.calls.setdefault((kind, self.window()), [])
            kept += [seconds] * (len(kept) < LATENCIES)

    # ---- results ---------------------------------------------------------------------------------
    def series(self, node_id, figure):
        """Window -> median, without the windows in which the node was started."""
        found, last = {}, None
        for at in sorted(self.samples[node_id]):
            boots = self.boots[node_id][at]
            if figure == "disk" or len(boots) == 1 and (last is None or boots == last):
                found[at] = statistics.median(s[figure] for s in self.samples[node_id][at])
            last = {max(boots)}
        return found

    @staticmethod
    def thirds(series):
        """(median of the second third, median of the last third), or None if there are too few windows."""
        values = [series[at] for at in sorted(series)]
        third = len(values) // 3
        if third < 2:
            return None
        return statistics.median(values[third : 2 * third]), statistics.median(values[2 * third :])

    def drifted(self):
        """A sentence for each value that grew beyond its limit."""
        found, load = [], self.thirds({at: count for at, count in dict(self.load).items() if at < WINDOWS})
        for node in self.nodes:
            for figure, (unit, divisor, factor, least) in FIGURES.items():
                pair = self.thirds(self.series(node.id, figure))
                if figure == "processor" and load:  # there are more calls when the machine is less busy
                    factor *= max(1, load[1] / load[0])
                if pair and pair[1] > pair[0] * factor and pair[1] - pair[0] > least:
                    found.append(
                        f"{figure} of node {node.id} grew from {pair[0] / divisor:.0f} to "
                        f"{pair[1] / divisor:.0f} {unit}".rstrip()
                    )
        return found

    def report(self):
        """A readable report: numbers of calls, and the measured values of each window."""
        lines = [f"{time.monotonic() - self.begun:.0f} s in windows of {self.window_s:.0f} s"]
        for kind in sorted({k for k, _ in self.outcomes}):
            lines.append(
                f"{kind:8} "
                + ", ".join(f"{n} {outcome}" for (k, outcome), n in sorted(self.outcomes.items()) if k == kind)
            )
        for kind in sorted({k for k, _ in self.calls}):
            lines.append(
                f"{kind:8} p50/p99 ms by window: "
                + " ".join(
                    f"{statistics.median(v) * 1000:.1f}/{sorted(v)[int(len(v) * .99)] * 1000:.0f}"
                    for (k, _), v in sorted(self.calls.items())
                    if k == kind
                )
            )
        for node in self.nodes:
            for figure, (unit, divisor, _, _) in FIGURES.items():
                series = self.series(node.id, figure)
                lines.append(
                    f"node {node.id} {figure:11} "
                    + " ".join(f"{series[at] / divisor:.0f}" if at in series else "-" for at in range(WINDOWS))
                    + f" {unit}".rstrip()
                )
        return "\n".join("    " + line for line in lines)
