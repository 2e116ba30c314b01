# SPDX-License-Identifier: Apache-2.0
"""Shared by the benchmarks: three nodes under load, and what they cost."""
import contextlib
import functools
import json
import os
import platform
import signal
import subprocess
import tempfile
import time

from tests import lib

os.environ["LETHE_CORE_FILES"] = "1"  # otherwise only root can use perf, and read /proc/PID/io
# What `auto` chooses without a limit on CPU time. The tests would use both ways.
DISK_BATCHES = os.environ.setdefault(
    "LETHE_STORAGE_DISK_BATCHES", "loop" if len(os.sched_getaffinity(0)) <= 4 else "thread"
)
LAG_S, QUIET_S = 0.1, 0.5  # wait_quiet lets replicas apply the last requests, and then watches the servers


class Nodes(lib.TemporaryCluster):
    def __init__(self, *flags, program=None, count=3):
        super().__init__("--log-level=warn", *flags, program=program, count=count)

    def start(self):
        """Waits for all checks of readiness. Their names can differ in the other build of a comparison."""
        for node in self.nodes:
            node.start()
        for node in self.nodes:
            node.wait_ready(path="/readyz")
        return self

    def pids(self):
        return [node.process.pid for node in self.nodes]

    def bench(self, *flags, servers=None):
        """Runs lethe-bench and returns the JSON values that it prints."""
        out = lib.run([lib.LETHE_BENCH, *flags, "-t", servers or self.servers(), "--json", "-q"], 7200)[1]
        return [json.loads(line) for line in out.splitlines() if line.startswith("{")]

    def load(self, *flags, **options):
        return self.bench(*flags, **options)[-1]

    def chat(self, *flags, **options):
        return self.load(
            "chat", "--sentences", sentences().name, "--prefix", "room-", "--timeout", "60s", *flags, **options
        )

    def cpu_s(self):
        """The CPU time of each node."""
        return [(int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK") for fields in map(stat_of, self.pids())]

    def wait_spread(self):
        """Waits until each node leads about its share of the slots."""

        def is_spread():
            leaders = [slot["leader"] for slot in self.node(1).ask("GET", "/v1/slots", expect=200).json["slots"]]
            return min(leaders.count(node.id) for node in self.nodes) >= 0.75 * len(leaders) // len(self.nodes)

        lib.wait_until(is_spread, 300, "the leaders are spread", pause=0.5, ignore=(lib.Failure, *lib.NO_REPLY))

    def settle_tables(self):
        """Waits until flushes and compactions have ended."""
        return wait_quiet(
            self.pids(),
            lambda: any(
                self.metric(node, "rocksdb_" + name)
                for node in self.nodes
                for name in ("running_compactions", "immutable_memtables")
            ),
        )

    def flush(self):
        """Has the nodes write their memtables to tables."""
        for node in self.nodes:
            self.wait_saved(node, 900)

    def set_deadline(self, deadline):
        """Changes the option erasure.deadline of the running nodes."""
        for node in self.nodes:
            node.settings["erasure"] = {"deadline": deadline}
            node.write_config()
            node.process.send_signal(signal.SIGHUP)

    def disk_bytes(self, node_id=1):
        """The size of a node's tables, and of its other files, which are mostly Raft logs."""
        folder = self.node(node_id).data_dir
        tables = bytes_in(folder, ".sst")
        return tables, bytes_in(folder) - tables

    def largest_mib(self):
        return max(map(resident_mib, self.pids()))

    def written_kib(self):
        """A counter of what was written to the device of the data, with metadata and by all programs. If the file
        system has no block device: of what the nodes wrote."""
        device = os.stat(self.directory).st_dev
        path = f"/sys/dev/block/{os.major(device)}:{os.minor(device)}/stat"
        if os.path.exists(path):
            with open(path, encoding="ascii") as file:
                return int(file.read().split()[6]) / 2  # sectors
        total = 0
        for pid in self.pids():
            with open(f"/proc/{pid}/io", encoding="ascii") as file:
                total += int(dict(line.split(": ") for line in file)["write_bytes"]) / 1024
        return total


@functools.cache
def sentences():
    """A file with the sentences of the chat: the file that SENTENCES names, or those that lethe-bench takes by default.
    With the file, a load begins at once."""
    if "SENTENCES" in os.environ:
        return open(os.environ["SENTENCES"], "rb")
    file = tempfile.NamedTemporaryFile(prefix="lethe-sentences-")
    subprocess.run(
        "LC_ALL=C; gzip -cd /usr/share/doc/*/changelog.Debian.gz | sed -n 's/^  [*] //p'",
        shell=True,
        stdout=file,
        check=True,
    )
    lib.check(
        os.path.getsize(file.name) > 0,
        "this system has no changelogs: set SENTENCES to a file with one sentence on each line",
    )
    return file


def latency(got):
    """The percentiles of a result of lethe-bench."""
    return {"p50_ms": got["latency_us"]["p50"] / 1000, "p99_ms": got["latency_us"]["p99"] / 1000}


def stat_of(pid):
    """The fields of /proc/PID/stat after the name."""
    with open(f"/proc/{pid}/stat", encoding="ascii", errors="replace") as file:
        return file.read().rsplit(") ", 1)[1].split()


def own_cpu_s(pid):
    """The CPU time of a process, as clock_getcpuclockid(3) gives it. /proc would round it to hundredths."""
    try:
        return time.clock_gettime((~pid << 3) | 2)
    except OSError as error:
        raise ProcessLookupError(pid) from error


def cost_of(pids):
    """What these processes and their children, also those that have ended, have used so far."""
    total = {"cpu_s": 0, "written_bytes": 0, "read_bytes": 0, "passed_bytes": 0, "reads": 0}
    for pid in (int(name) for name in os.listdir("/proc") if name.isdigit()):
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):  # it has ended
            fields = stat_of(pid)
            if pid in pids or int(fields[1]) in pids:
                with open(f"/proc/{pid}/io", encoding="ascii") as file:
                    counts = dict(line.split(": ") for line in file)
                total["written_bytes"] += int(counts["write_bytes"])
                total["read_bytes"] += int(counts["read_bytes"])
                total["passed_bytes"] += int(counts["wchar"])
                total["reads"] += int(counts["syscr"])
                total["cpu_s"] += own_cpu_s(pid) + sum(map(int, fields[13:15])) / os.sysconf("SC_CLK_TCK")
    return total


def add_cost(total, pids, work, settle):
    """Adds the cost of work() to `total`, with the background work that settle() waits for. settle returns what
    wait_quiet does. Returns what work returns."""
    before = cost_of(pids)
    result = work()
    for key, value in settle().items():
        total[key] = total.get(key, 0) + value - before[key]
    return result


def wait_quiet(pids, is_busy):
    """Waits until servers report no background work, and use less than a twentieth of a core each. Returns their
    cost_of() from the beginning of that quiet time, so that watching idle servers costs nothing."""

    def cost_if_quiet():
        time.sleep(LAG_S)
        cost = cost_of(pids)
        time.sleep(QUIET_S)
        return cost_of(pids)["cpu_s"] - cost["cpu_s"] < 0.05 * QUIET_S * len(pids) and not is_busy() and cost

    return lib.wait_until(cost_if_quiet, 1800, "the background work ends", pause=0)


def bytes_in(folder, suffix=""):
    total = 0
    for parent, _, names in os.walk(folder):
        for name in names:
            with contextlib.suppress(FileNotFoundError):  # just removed
                total += os.path.getsize(os.path.join(parent, name)) if name.endswith(suffix) else 0
    return total


def open_each(paths):
    """Yields a descriptor for each of the files that still exists."""
    for path in paths:
        with contextlib.suppress(FileNotFoundError), open(path, "rb") as file:
            yield file.fileno()


def load_into_cache(paths):
    """Reads files into the kernel's cache. Some virtual machines evict idle pages although they have free memory."""
    with open(os.devnull, "wb") as nowhere:
        for descriptor in open_each(paths):
            while os.sendfile(nowhere.fileno(), descriptor, None, 2**30):
                pass


def evict_from_cache(paths):
    for descriptor in open_each(paths):
        os.fdatasync(descriptor)  # dirty pages would stay
        os.posix_fadvise(descriptor, 0, 0, os.POSIX_FADV_DONTNEED)


def resident_mib(pid):
    with open(f"/proc/{pid}/statm", encoding="ascii") as file:
        return int(file.read().split()[1]) * os.sysconf("SC_PAGE_SIZE") / 2**20


def peak_resident_mib(pid):
    with open(f"/proc/{pid}/status", encoding="ascii") as file:
        return next(int(line.split()[1]) for line in file if line.startswith("VmHWM:")) / 1024


def machine():
    cpu = "?"
    with open("/proc/cpuinfo", encoding="utf8") as file:
        for line in file:
            if line.startswith("model name"):
                cpu = line.split(":", 1)[1].strip()
    with open("/proc/meminfo", encoding="ascii") as file:
        memory = int(file.readline().split()[1]) // 1024
    return (
        f"{os.cpu_count()} cores ({cpu}), {memory} MiB, Linux {platform.release()}, data in {tempfile.gettempdir()},"
        f" `storage.disk_batches={DISK_BATCHES}`"
    )
