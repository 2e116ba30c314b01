# SPDX-License-Identifier: Apache-2.0
"""What a running node uses: memory, descriptors, threads, disk space and processor time."""
import ctypes
import os
import time

from .programs import LIBC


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
    """Of all threads of a process, also of those that have ended."""
    clock = ctypes.c_int()
    if error := LIBC.clock_getcpuclockid(pid, ctypes.byref(clock)):
        raise OSError(error, os.strerror(error))
    return time.clock_gettime(clock.value)
