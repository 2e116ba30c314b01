# SPDX-License-Identifier: Apache-2.0
"""Faults below a node: changed files, failing system calls, full disks and power cuts."""
import fcntl
import functools
import glob
import os
import shutil
import signal
import struct
import subprocess
import time

from .checks import PATIENCE, Failure, MissingTool, Skip, retry, wait_until
from .programs import LIBC, run


# ---- data directories --------------------------------------------------------------------------------
def files_of(data_dir, pattern="db/*.log"):
    """Matching files, oldest first. RocksDB numbers its files in this order."""
    return sorted(glob.glob(os.path.join(data_dir, pattern)))


def cut(path, size):
    os.truncate(path, size)


def flip(path, at, bit=0):
    with open(path, "r+b") as file:
        file.seek(at)
        byte = file.read(1)[0]
        file.seek(at)
        file.write(bytes([byte ^ (1 << bit)]))


def forget_synced_rows(node):
    """Clears the number in the promise file that says how far a stopped node has synced its rows, as a torn write does.
    A node syncs rows at times that a test cannot know, and refuses to start if it has lost any of those."""
    with open(os.path.join(node.data_dir, "promise"), "r+b") as promise:
        promise.seek(3584)  # see src/store/promise.c
        promise.write(bytes(8))


def kill_and_lose_rows(node):
    """Leaves what a power cut can: the Raft log is complete, but the rows since the last flush are gone.

    A flush syncs the older files of the write-ahead log, so they stay. One of them has the batches that came between
    the flushes of the two column families."""
    node.kill()
    os.truncate(files_of(node.data_dir)[-1], 0)
    forget_synced_rows(node)


def content_bytes(path):
    """The length of a log without the zeros at its end."""
    with open(path, "rb") as file:
        return len(file.read().rstrip(b"\0"))


def put_back(copy, data_dir):
    """Restores a data directory from a copy."""
    shutil.rmtree(data_dir, ignore_errors=True)
    shutil.copytree(copy, data_dir)


# ---- system calls --------------------------------------------------------------------------------
class Strace:
    """Attaches strace to a running node. inject: value of strace's -e inject=; only_path: one path or
    several; only_threads: names of threads that already run."""

    def __init__(self, node, inject, only_path=None, only_threads=None):
        if shutil.which("strace") is None:
            raise MissingTool("no strace")
        self.report = os.path.join(node.directory, "strace")
        if os.path.exists(self.report):
            os.unlink(self.report)
        only_paths = [only_path] if isinstance(only_path, str) else only_path or []
        paths = [word for path in only_paths for word in ("-P", path)]
        self.node, self.only_threads = node, only_threads
        if only_threads and not self.thread_ids():
            raise Failure(f"node {node.id} has no thread named {' or '.join(only_threads)}")
        targets = ["-p", ",".join(self.thread_ids())] if only_threads else ["-f", "-p", str(node.process.pid)]
        self.process = subprocess.Popen(
            [
                "strace",
                "-qq",
                "-o",
                self.report,
                *paths,
                "-e",
                "trace=" + inject.split(":")[0],
                "-e",
                "inject=" + inject,
                *targets,
            ],
            stdin=subprocess.DEVNULL,
            stdout=subprocess.DEVNULL,
            stderr=subprocess.PIPE,
            text=True,
        )
        self.wait_attached()

    def thread_ids(self):
        """The ids of the threads that are to be traced, as strings."""
        ids = [os.path.basename(path) for path in glob.glob(f"/proc/{self.node.process.pid}/task/*")]
        if self.only_threads is None:
            return ids
        return [thread for thread in ids if self.thread_status(thread).get("Name") in self.only_threads]

    def thread_status(self, thread):
        """The fields of /proc/PID/task/TID/status, or none if the thread has exited."""
        path = f"/proc/{self.node.process.pid}/task/{thread}/status"
        try:
            with open(path, encoding="ascii", errors="replace") as file:
                return {name: value.strip() for name, _, value in (line.partition(":") for line in file)}
        except OSError:
            return {}

    def wait_attached(self):
        """Waits until the threads are traced. Skips the test if strace cannot attach."""

        def is_attached():
            if self.process.poll() is None:
                return all(self.thread_status(thread).get("TracerPid") != "0" for thread in self.thread_ids())
            if self.injected() == 0:
                raise Skip("strace cannot attach: " + self.process.stderr.read().strip()[:200])
            return True  # the node has already exited

        wait_until(is_attached, 60, "strace has attached", pause=0.02)

    def output(self):
        """What strace has printed so far. It prints the name of a call when the call begins."""
        if not os.path.exists(self.report):
            return ""
        with open(self.report, encoding="ascii", errors="replace") as file:
            return file.read()

    def injected(self):
        """Number of calls that were failed or delayed so far."""
        return self.output().count("INJECTED")

    def close(self):
        """Detaches. The node continues normally."""
        if self.process.poll() is None:
            self.process.send_signal(signal.SIGINT)
            try:
                self.process.wait(5)
            except subprocess.TimeoutExpired:
                self.process.kill()
                self.process.wait()
        self.process.stderr.close()


# ---- small file systems --------------------------------------------------------------------------
class SmallDisk:
    """Mounts a tmpfs of a few MiB over a folder. A file in it takes the free space. Needs root."""

    def __init__(self, context, directory, mebibytes):
        if os.geteuid() != 0:
            raise Skip("a tmpfs needs root")
        os.makedirs(directory, exist_ok=True)
        self.directory, self.balloon = directory, os.path.join(directory, "balloon")
        done = subprocess.run(
            ["mount", "-t", "tmpfs", "-o", f"size={mebibytes}m", "lethe-test", directory],
            capture_output=True,
            text=True,
            check=False,
        )
        if done.returncode != 0:
            raise Skip("no tmpfs: " + done.stderr.strip())
        context.undo.append(self.unmount)

    def free_bytes(self):
        state = os.statvfs(self.directory)
        return state.f_bavail * state.f_frsize

    def fill(self, leave_bytes):
        """Grows the file until only leave_bytes are free."""
        with open(self.balloon, "ab") as file:
            while self.free_bytes() > leave_bytes:
                step = min(1 << 20, self.free_bytes() - leave_bytes)
                try:
                    file.write(bytes(step))
                    file.flush()
                except OSError:
                    break
        return self

    def empty(self):
        if os.path.exists(self.balloon):
            os.unlink(self.balloon)

    def resize(self, size_bytes):
        """Returns False if the files need more."""
        command = ["mount", "-o", f"remount,size={size_bytes}", self.directory]
        return subprocess.run(command, capture_output=True, check=False).returncode == 0

    def unmount(self):
        subprocess.run(["umount", "-l", self.directory], check=False)


# ---- power cuts ----------------------------------------------------------------------------------
EXT4_IOC_SHUTDOWN = 0x8004587D  # _IOR('X', 125, __u32)
EXT4_GOING_FLAGS_NOLOGFLUSH = 2
CLONE_NEWNS = 0x20000


@functools.cache
def keep_mounts_private():
    """Gives the main thread, and what it starts from now on, mounts of its own. Otherwise another program that creates
    a mount namespace gets a copy of a disk. That copy outlives a power cut, and the next mount gets the dead file
    system.
    """
    if LIBC.unshare(CLONE_NEWNS) != 0 or run(["mount", "--make-rprivate", "/"], may_fail=True)[0] != 0:
        raise Skip("no mount namespace")


class PowerDisk:
    """Mounts an ext4 file system from a file over a folder. After cut() nothing reaches the file any more,
    not even the journal: data that was not synced is lost, as after a power cut. Needs root."""

    def __init__(self, context, directory, mebibytes=256):
        if os.geteuid() != 0:
            raise Skip("a loop mount needs root")
        for tool in ("mkfs.ext4", "mount"):
            if shutil.which(tool) is None:
                raise MissingTool(f"no {tool}")
        keep_mounts_private()
        os.makedirs(directory, exist_ok=True)
        self.directory, self.image = directory, directory.rstrip("/") + ".img"
        with open(self.image, "wb") as file:
            file.truncate(mebibytes << 20)
        subprocess.run(
            ["mkfs.ext4", "-q", "-F", "-E", "lazy_itable_init=0,lazy_journal_init=0", self.image],
            check=True,
            capture_output=True,
        )
        self.is_mounted = False
        self.mount()
        context.undo.append(self.close)

    def mount(self):
        done = subprocess.run(
            ["mount", "-o", "loop", self.image, self.directory], capture_output=True, text=True, check=False
        )
        if done.returncode != 0:
            raise Skip("no loop mount: " + done.stderr.strip())
        self.is_mounted = True

    def cut(self):
        """Cuts the power. The process continues, but all its calls to this disk fail."""
        handle = os.open(self.directory, os.O_RDONLY)
        try:
            fcntl.ioctl(handle, EXT4_IOC_SHUTDOWN, struct.pack("I", EXT4_GOING_FLAGS_NOLOGFLUSH))
        finally:
            os.close(handle)

    def power_on(self):
        """Mounts the disk again, which replays the journal. Call it after the process has exited."""
        self.unmount()
        self.mount()

    def unmount(self):
        retry(lambda: run(["umount", self.directory]), PATIENCE, f"{self.directory} is unmounted")
        self.is_mounted = False

    def close(self):
        if self.is_mounted:
            subprocess.run(["umount", "-l", self.directory], check=False)


def power_cut(nodes, disks):
    """Cuts the power of several nodes at once: first all disks, then the processes."""
    begun = time.monotonic()
    for node in nodes:
        disks[node.id].cut()
    spent = time.monotonic() - begun
    for node in nodes:
        node.kill()
    for node in nodes:
        disks[node.id].power_on()
    return spent
