# SPDX-License-Identifier: Apache-2.0
"""bench-clients: measures the CPU time of a page and a send in each client library, and the memory of an export.

    python3 -m tests.bench.clients [LANGUAGE ...] [--against DIR] [--parts cpu,memory] [--rounds N] [--messages N]

A *caller* is a program in tests/bench/callers. Its arguments are the nodes, with commas, and a way to call them: with
the client, or `bare`, with the language's HTTP library and JSON decoder alone, at the first node. For each line of its
input it does the work, and then prints the number of messages that it has read or sent:

    page CHANNEL N      reads the newest 50 messages, N times
    send CHANNEL N      sends N messages of 100 bytes, each with a new client_msg_no
    export CHANNEL 1    exports the channel; not for `bare`

The callers take turns in each round, on three nodes. The results are the medians of the rounds. --against is another
checkout, whose clients are measured too. The memory is the peak of a new process that exports from a single node.
"""
import argparse
import contextlib
import os
import pathlib
import re
import shutil
import statistics
import subprocess
import sys
import tempfile

from tests import lib
from tests.lib.go import CLIENT_MODULE, go_in

from .nodes import Nodes, own_cpu_s
from .report import print_row, print_setup, print_table

CALLERS = os.path.join(os.path.dirname(__file__), "callers")
PAGE = 50
BATCH = 1000
WARM_ROUNDS = 8  # a JIT compiler needs thousands of calls


def python(checkout, _scratch):
    return [os.path.join(checkout, "scripts", "client-python"), os.path.join(CALLERS, "caller.py")]


def typescript(checkout, scratch):
    lib.run(["tsc", "-p", os.path.join(checkout, "api", "clients", "typescript"), "--outDir", scratch], 240)
    pathlib.Path(scratch, "package.json").write_text('{"type": "module"}\n', encoding="ascii")
    return ["node", os.path.join(CALLERS, "caller.mjs"), os.path.join(scratch, "index.js")]


def go(checkout, scratch):
    source = shutil.copytree(os.path.join(CALLERS, "go"), os.path.join(scratch, "source"))
    go_in(source, "mod", "edit", f"-replace={CLIENT_MODULE}={checkout}/api/clients/go")
    go_in(source, "build", "-o", os.path.join(scratch, "caller"))
    return [os.path.join(scratch, "caller")]


# By the folder in api/clients: a function that builds the caller and returns its command, and the ways besides `bare`.
LANGUAGES = {
    "python": (python, ["Client", "AsyncClient"]),
    "typescript": (typescript, ["Client"]),
    "go": (go, ["Client"]),
}


class Caller:
    def __init__(self, stack, command, servers, way):
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}
        self.process = stack.enter_context(subprocess.Popen([*command, servers, way], **pipes))
        stack.callback(self.process.kill)

    def work(self, kind, channel, calls, messages):
        """Returns the CPU time of a call, in microseconds."""
        before = own_cpu_s(self.process.pid)
        print(kind, channel, calls, file=self.process.stdin, flush=True)
        lib.equal(self.process.stdout.readline().strip(), str(messages), f"{kind} of {self.process.args}")
        return 1e6 * (own_cpu_s(self.process.pid) - before) / calls

    def peak_mib(self):
        status = pathlib.Path(f"/proc/{self.process.pid}/status").read_text(encoding="ascii")
        return int(re.search(r"VmHWM:\s+(\d+)", status)[1]) / 1024


def fill(nodes, channel, count):
    for at in range(0, count, BATCH):
        numbers = range(at, min(at + BATCH, count))
        messages = [{"payload": "text " * 20, "from_uid": "ann", "client_msg_no": f"{n:032x}"} for n in numbers]
        nodes.node(1).insist("POST", f"/v1/channels/{channel}/messages:batch", {"messages": messages})


def measure_cpu(nodes, language, commands, options):
    """commands: by checkout, which is "now" or "before"."""
    names = [("bare", "now")] + [(way, which) for way in LANGUAGES[language][1] for which in commands]
    with contextlib.ExitStack() as stack:
        callers = {(way, which): Caller(stack, commands[which], nodes.servers(), way) for way, which in names}
        for kind, channel, messages in (("page", "2/pages", PAGE), ("send", "2/sends", 1)):
            rounds = [
                {
                    name: one.work(kind, channel, options.calls, options.calls * messages)
                    for name, one in callers.items()
                }
                for _ in range(WARM_ROUNDS + options.rounds)
            ][WARM_ROUNDS:]

            for way in LANGUAGES[language][1]:
                cells = [f"{statistics.median(times[way, 'now'] for times in rounds):,.0f}"]
                for other in [("bare", "now")] + [(way, "before")] * bool(options.against):
                    ratios = [times[way, "now"] / times[other] for times in rounds if other in times]
                    cells.append(f"{statistics.median(ratios):.2f} x" if ratios else "–")
                print_row([f"{language}, `{way}`", kind, *cells])


def measure_memory(nodes, language, command, counts):
    for way in LANGUAGES[language][1]:
        peaks = []
        for count in counts:
            with contextlib.ExitStack() as stack:
                caller = Caller(stack, command, nodes.servers(), way)
                caller.work("export", f"2/export-{count}", 1, count)
                peaks.append(caller.peak_mib())

        print_row([f"{language}, `{way}`", *(f"{peak:.0f} MiB" for peak in peaks)])


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("languages", nargs="*", help=f"by default all: {', '.join(LANGUAGES)}")
    parser.add_argument("--against", help="another checkout")
    parser.add_argument("--parts", default="cpu,memory")
    parser.add_argument("--rounds", type=int, default=9)
    parser.add_argument("--calls", type=int, default=400, help="of each caller in a round")
    parser.add_argument("--messages", type=int, default=1000000, help="of the larger export; the other has a tenth")
    options = parser.parse_args()
    parts = options.parts.split(",")
    if unknown := (set(options.languages) - set(LANGUAGES)) | (set(parts) - {"cpu", "memory"}):
        parser.error(f"no such language or part: {', '.join(unknown)}")

    print_setup()
    checkouts = {"now": lib.ROOT} | ({"before": os.path.abspath(options.against)} if options.against else {})
    with tempfile.TemporaryDirectory(prefix="lethe-") as scratch:
        commands = {
            language: {
                which: LANGUAGES[language][0](checkout, tempfile.mkdtemp(dir=scratch))
                for which, checkout in checkouts.items()
                if which == "now" or os.path.isdir(os.path.join(checkout, "api", "clients", language))
            }
            for language in options.languages or LANGUAGES
        }

        if "cpu" in parts:
            print_table(["client", "call", "CPU µs", "against bare"] + ["against before"] * bool(options.against))
            with Nodes("--cluster-slot-count=3") as nodes:
                fill(nodes, "2/pages", 2 * PAGE)
                for language, by_checkout in commands.items():
                    measure_cpu(nodes, language, by_checkout, options)

        if "memory" in parts:
            counts = [options.messages // 10, options.messages]
            print_table(["peak memory of an export", *(f"{count:,} messages" for count in counts)])
            with Nodes("--cluster-slot-count=3", count=1) as nodes:
                for count in counts:
                    fill(nodes, f"2/export-{count}", count)
                for language, by_checkout in commands.items():
                    measure_memory(nodes, language, by_checkout["now"], counts)
    return 0


if __name__ == "__main__":
    sys.exit(main())
