# SPDX-License-Identifier: Apache-2.0
"""Uses the library tests/lib/tools/preload.c to make the n-th system or library call of a daemon fail, and to
change its wall clock, at the start or later."""
import mmap
import os
import struct

from .daemon import BUILD, Skip

LIBRARY = os.path.join(BUILD, "tools", "preload.so")
KINDS = ("open", "allocation", "thread")
SIZE = 8 + len(KINDS) * 24


class Preload:
    """For one node. Pass `wrapper` to Node.start."""

    def __init__(self, node):
        if not os.access(LIBRARY, os.R_OK):
            raise Skip(f"no {LIBRARY}: make cluster-tools")
        path = os.path.join(node.directory, "preload")
        with open(path, "wb") as file:
            file.truncate(SIZE)
        with open(path, "r+b") as file:
            self.memory = mmap.mmap(file.fileno(), SIZE)
        # AddressSanitizer wants to be the first library. This one passes the calls on to it, `new` as malloc.
        asan = (
            "ASAN_OPTIONS=" + os.environ.get("ASAN_OPTIONS", "") + ":verify_asan_link_order=0:alloc_dealloc_mismatch=0"
        )
        self.wrapper = ("env", asan, "LD_PRELOAD=" + os.path.abspath(LIBRARY), "PRELOAD_CONTROL=" + path)

    def put(self, at, value):
        self.memory[at : at + 8] = struct.pack("<q", value)

    def clock(self, seconds):
        """Sets the difference between the node's wall clock and the real one."""
        self.put(0, int(seconds * 1e9))

    def calls(self, kind):
        at = 8 + 24 * KINDS.index(kind)
        return struct.unpack("<q", self.memory[at : at + 8])[0]

    def forget(self):
        """Resets the counters; no call fails."""
        self.memory[8:SIZE] = bytes(SIZE - 8)

    def fail(self, kind, number, count=1):
        """Makes `count` calls fail, beginning with the number-th after the last forget()."""
        at = 8 + 24 * KINDS.index(kind)
        self.put(at + 16, count)
        self.put(at + 8, number)
