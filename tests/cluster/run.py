# SPDX-License-Identifier: Apache-2.0
"""Runs the cluster tests: starts lethed processes, causes faults, and checks the history of all requests.

    python3 -m tests.cluster.run [FLAG...]

Without flags, it runs all tests, each for its SECONDS or --seconds.

    --list                      list the names and titles of all tests
    --ci                        run the tests that CI runs, each for a short time, with seed 1
    --only kill_any --seed 7    run one test; separate several names with commas

Prints one line per test. Skipped tests count as failed if LETHE_NO_SKIP=1 is set. Exits with 1 if a test failed.
"""
import argparse
import importlib
import os
import pkgutil
import random
import re
import subprocess
import sys
import tempfile
import time

from tests.lib import BUILD, LETHED, Runner, Skip
from tests.lib.context import Context, elapse, name_of

from . import cases


def find_tests():
    names = sorted(module.name for module in pkgutil.iter_modules(cases.__path__))
    return [importlib.import_module(f"{cases.__name__}.{name}") for name in names]


def list_all(found):
    for test in found:
        when = f"CI, {test.CI_SECONDS} s" if test.CI_SECONDS else "soak"
        print(f"{name_of(test):22} {test.TITLE} ({when})")


def run_in_context(test, options, seconds):
    """Returns the notes of the test. Keeps its history and logs if it fails."""
    context, kept = Context(test, options.seed, seconds, options.rounds), None
    try:
        test.run(context)
        return "; ".join(context.notes)
    except Skip:
        raise
    except Exception as fault:
        kept = os.path.join(BUILD, "cluster", f"{name_of(test)}-{options.seed}")
        fault.add_note(f"{context.tails(options.tail)}\nhistory and logs: {kept}")
        fault.add_note(
            f"to repeat: BUILD={os.path.relpath(BUILD)} python3 -m {__spec__.name} --only {name_of(test)} "
            f"--seed {options.seed} --seconds {seconds:g}"
        )
        raise
    finally:
        context.close(kept)


def run_one(runner, test, options):
    seconds = options.seconds or (options.ci and test.CI_SECONDS) or test.SECONDS
    runner.run(f"{name_of(test)}: {test.TITLE}", run_in_context, test, options, seconds)


def parse_options():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--list", action="store_true", help="list the tests")
    parser.add_argument("--ci", action="store_true", help="run the tests that CI runs, for a short time")
    parser.add_argument("--only", default="", help="run only these tests (names separated by commas)")
    parser.add_argument("--seed", default=None, help="seed of all random choices (default: 1 with --ci, else random)")
    parser.add_argument("--seconds", type=float, default=None, help="duration of the load in each test")
    parser.add_argument("--jobs", type=int, default=1, help="tests that run at the same time")
    parser.add_argument(
        "--rounds",
        type=int,
        default=None,
        help="number of kills in kill_one, of power cuts in power_cut_one and power_cut_all, "
        "or of certificates in erasure_campaign",
    )
    parser.add_argument(
        "--for",
        dest="total",
        type=float,
        default=None,
        help="run the tests repeatedly for this many seconds",
    )
    parser.add_argument("--tail", type=int, default=25, help="lines of each node log to print after a failure")
    return parser.parse_args()


def choose(found, options):
    wanted = [name for name in options.only.split(",") if name]
    if not wanted:
        return [test for test in found if test.CI_SECONDS or not options.ci]
    known = {name_of(test): test for test in found}
    for name in wanted:
        if name not in known:
            sys.exit(f"run.py: no test '{name}'; --list prints all names")
    return [known[name] for name in wanted]


def run_for(runner, tests_chosen, options):
    """Runs tests for options.total seconds: in random order, repeatedly with new seeds. Prints the names of tests that
    were not run."""
    end = time.monotonic() + options.total
    is_first = True
    while is_first or time.monotonic() < end:
        lap = random.Random(options.seed).sample(tests_chosen, len(tests_chosen))
        while lap and time.monotonic() < end:
            run_one(runner, lap.pop(), options)
        if is_first and lap:
            print("     not enough time for " + ", ".join(sorted(name_of(test) for test in lap)))
        is_first = False
        options.seed = str(int(options.seed) + 1) if options.seed.isdigit() else options.seed + "+"


def run_beside(runner, tests_chosen, options):
    """Runs each test in a process of its own, options.jobs of them at a time. Prints the output of each when it
    ends."""
    common = (
        ["--seed", options.seed, "--tail", str(options.tail)]
        + (["--ci"] if options.ci else [])
        + (["--seconds", str(options.seconds)] if options.seconds else [])
    )
    # the longest starts first
    left = sorted(tests_chosen, key=lambda test: test.CI_SECONDS if options.ci else test.SECONDS)
    running = {}
    try:
        while left or running:
            while left and len(running) < options.jobs:
                output = tempfile.TemporaryFile("w+", errors="replace")
                words = [sys.executable, "-m", __spec__.name, "--only", name_of(left.pop()), *common]
                process = subprocess.Popen(words, stdin=subprocess.DEVNULL, stdout=output, stderr=subprocess.STDOUT)
                running[process] = output
            elapse(0.05)
            for process in [each for each in running if each.poll() is not None]:
                with running.pop(process) as output:
                    output.seek(0)
                    text = output.read()
                print(re.sub(r"^(cluster tests of|\d+ passed,).*\n", "", text, flags=re.M), end="", flush=True)
                runner.counts[
                    "failed" if process.returncode else "skipped" if re.search(r"^SKIP ", text, re.M) else "passed"
                ] += 1
    finally:
        for process in running:
            process.terminate()
        for process in running:
            process.wait()


def main():
    os.environ["LETHE_CORE_FILES"] = "1"  # otherwise only root can use strace, and read /proc/PID/fd
    options = parse_options()
    found = find_tests()
    if options.list:
        list_all(found)
        return 0
    if not os.access(LETHED, os.X_OK):
        sys.exit(f"run.py: {LETHED} does not exist: run 'make', or set BUILD or LETHED")
    sys.setswitchinterval(0.001)
    options.seed = options.seed or str(1 if options.ci else random.randrange(1, 1000000))
    print(f"cluster tests of {LETHED}, seed {options.seed}", flush=True)
    runner, chosen = Runner(), choose(found, options)
    if options.total:
        run_for(runner, chosen, options)
    elif options.jobs > 1 and len(chosen) > 1:
        run_beside(runner, chosen, options)
    else:
        for test in chosen:
            run_one(runner, test, options)
    return runner.finish()


if __name__ == "__main__":
    sys.exit(main())
