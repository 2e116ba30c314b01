# SPDX-License-Identifier: Apache-2.0
"""Controls the libraries of tests/lib/tools that are preloaded into a daemon. They make the n-th system or library
call fail, and change the clocks, at the start or later."""
import mmap
import os

from .daemon import BUILD, Skip

LIBRARY = os.path.join(BUILD, "tools", "preload.so")
KINDS = ("open", "allocation", "thread", "space", "quota")
CALLS, FAIL_FROM, FAIL_COUNT = range(3)  # the numbers of each kind


class SharedNumbers:
    """A file of 64-bit numbers that other processes map. All are 0 at first."""

    def __init__(self, path, count):
        self.path = path
        with open(os.open(path, os.O_RDWR | os.O_CREAT, 0o600), "r+b", 0) as file:
            file.write(bytes(8 * count))  # a truncation would kill a process that has mapped the file
            self.numbers = memoryview(mmap.mmap(file.fileno(), 0)).cast("q")


class Clocks(SharedNumbers):
    """The clocks of all programs that have `path` in their variable PRELOAD_CLOCK."""

    def __init__(self, path):
        super().__init__(path, 2)

    def set_error(self, seconds):
        """Sets the difference between the wall clock and the real one."""
        self.numbers[0] = int(seconds * 1e9)

    def step(self, seconds):
        """Lets time pass: the wall clock and the boot clock jump ahead together."""
        self.numbers[1] += int(seconds * 1e9)


class Preload(SharedNumbers):
    """For one node. Pass `wrapper` to Node.start."""

    def __init__(self, node):
        if not os.access(LIBRARY, os.R_OK):
            raise Skip(f"no {LIBRARY}: make cluster-tools")
        super().__init__(os.path.join(node.directory, "preload"), 3 * len(KINDS))
        self.clocks = Clocks(os.path.join(node.directory, "clocks"))
        self.wrapper = (
            "env",
            "ASAN_OPTIONS=" + asan_options(),
            "LD_PRELOAD=" + os.path.abspath(LIBRARY),
            "PRELOAD_CONTROL=" + self.path,
            "PRELOAD_CLOCK=" + self.clocks.path,
        )

    def clock(self, seconds):
        """Sets the difference between the node's wall clock and the real one."""
        self.clocks.set_error(seconds)

    def calls(self, kind):
        return self.numbers[3 * KINDS.index(kind) + CALLS]

    def forget(self):
        """Resets the counters; no call fails."""
        for at in reversed(range(len(self.numbers))):
            self.numbers[at] = 0

    def fail(self, kind, number, count=1):
        """Makes `count` calls fail, beginning with the number-th after the last forget()."""
        self.numbers[3 * KINDS.index(kind) + FAIL_COUNT] = count
        self.numbers[3 * KINDS.index(kind) + FAIL_FROM] = number


def asan_options():
    """AddressSanitizer wants to be the first library. A preloaded one passes the calls on to it, `new` as malloc."""
    return os.environ.get("ASAN_OPTIONS", "") + ":verify_asan_link_order=0:alloc_dealloc_mismatch=0"
