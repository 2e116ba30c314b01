# SPDX-License-Identifier: Apache-2.0
"""Selects, runs, times and counts the tests of a suite. scripts/run-tests reads the output."""
import collections
import contextlib
import os
import signal
import time
import traceback

from .checks import Failure, MissingTool, Skip


def tests_in(namespace, prefix=""):
    """{name: function} of the functions test_* in the variables of a module, in their order. Those that end in _nightly
    need FULL=1."""
    tests = {prefix + name: test for name, test in namespace.items() if name.startswith("test_")}
    is_full = os.environ.get("FULL") == "1"
    return {name: test for name, test in tests.items() if is_full or not name.endswith("_nightly")}


def shorten(text, lines=20, width=200):
    """Returns at most a screen of text: the start and the end of long lines, and the first and the last lines."""
    ret = [line if len(line) <= width else f"{line[:width - 55]} ... {line[-50:]}" for line in text.split("\n")]
    if len(ret) > lines:
        ret[lines // 2 : -(lines // 2)] = [f"... ({len(ret) - lines} more lines)"]
    return "\n".join(ret)


def describe(fault):
    """What an exception says, with its notes."""
    if isinstance(fault, Failure):
        return "\n".join([str(fault), *getattr(fault, "__notes__", ())])
    return f"error in the test: {fault!r}\n" + "".join(traceback.format_exception(fault)).rstrip()


class Runner:
    """words: run_all runs only the tests whose name contains one of them. is_brief: a failure prints at most a
    screen."""

    def __init__(self, words=(), is_brief=False):
        self.words, self.is_brief, self.counts = words, is_brief, collections.Counter()
        signal.signal(signal.SIGTERM, signal.default_int_handler)  # so that tests stop what they have started

    def run(self, name, test, *arguments):
        """Runs a test and prints its line, with the text that the test returns. Returns whether it passed."""
        begun = time.monotonic()
        try:
            note = test(*arguments)
        except Skip as reason:
            self.skip(name, reason)
            return False
        except Exception as fault:
            self.fail(f"{name} ({time.monotonic() - begun:.1f} s)", fault)
            return False
        self.counts["passed"] += 1
        print(f"ok   {name} ({time.monotonic() - begun:.1f} s) {note or ''}".rstrip(), flush=True)
        return True

    def skip(self, name, reason):
        if isinstance(reason, MissingTool) and os.environ.get("CI") == "true":
            self.fail(name, Failure(str(reason)))
            return
        self.counts["failed" if os.environ.get("LETHE_NO_SKIP") == "1" else "skipped"] += 1
        print(f"SKIP {name}: {reason}", flush=True)

    def fail(self, name, fault):
        self.counts["failed"] += 1
        text = f"FAIL {name}\n{describe(fault)}"
        print(shorten(text) if self.is_brief else text, flush=True)

    def run_all(self, tests, fixture, in_turn=False):
        """Runs {name: test}. fixture() is a context manager, such as a cluster; tests with parameters share its value,
        or its tuple of values. A test that fails may leave anything behind, so the next one gets a new fixture. The run
        ends early if the fixture cannot be set up, and after any failure if the tests build on each other (in_turn)."""
        names = [name for name in tests if not self.words or any(word in name for word in self.words)]
        stack, shared, is_stuck = contextlib.ExitStack(), [], False

        def call(test):
            nonlocal is_stuck
            if test.__code__.co_argcount == 0:
                return test()
            if not shared:
                is_stuck = True
                value = stack.enter_context(fixture())
                shared.extend(value if isinstance(value, tuple) else [value])
                is_stuck = False
            try:
                return test(*shared)
            except Exception:
                shared.clear()
                with stack:  # the fixture ends, and may add its logs to the exception
                    raise

        try:
            with stack:
                for number, name in enumerate(names, 1):
                    if not self.run(name, call, tests[name]) and (in_turn or is_stuck) and names[number:]:
                        print(f"     {len(names) - number} more tests are not run", flush=True)
                        break
        except Failure as fault:
            self.fail("after the last test", fault)
        return self

    def finish(self):
        """Prints the counts and returns the exit code: 1 if a test failed, or none was selected."""
        passed, failed, skipped = (self.counts[name] for name in ("passed", "failed", "skipped"))
        print(f"{passed} passed, {failed} failed" + (f", {skipped} skipped" if skipped else ""))
        return 1 if failed or not passed + skipped else 0
