# SPDX-License-Identifier: Apache-2.0
"""Where the programs are, how to run them, and ports for them. BUILD names the build folder, LETHED another daemon."""
import contextlib
import ctypes
import os
import random
import signal
import socket
import subprocess

from .checks import Failure, check

ROOT = os.path.dirname(os.path.dirname(os.path.dirname(os.path.realpath(__file__))))
BUILD = os.path.join(ROOT, os.environ.get("BUILD", "build"))
BIN = os.path.join(BUILD, "bin")
LETHED = os.path.abspath(os.environ.get("LETHED", os.path.join(BIN, "lethed")))
LETHECTL = os.path.join(BIN, "lethectl")
CLIENT_PYTHON = os.path.join(ROOT, "scripts", "client-python")
LETHE_BENCH = os.path.join(BIN, "lethe-bench")
NEXT = os.path.join(BUILD, "next", "bin", "lethed")  # of `make next`
RELEASED = os.path.join(BUILD, "released", "build", "bin", "lethed")  # of `make released`
PR_SET_PDEATHSIG = 1
LIBC = ctypes.CDLL(None)
claims = []  # sockets that reserve ports until this process ends


def free_port(count=1, lowest=18000, highest=32000):
    """Returns the first of `count` consecutive ports that are not in use. They are below those that the kernel assigns
    to outgoing connections, so they are still free when a node restarts."""
    for _ in range(1000):
        first = random.randint(lowest, highest)
        with contextlib.suppress(OSError):
            for port in range(first, first + count):
                claims.append(socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM))
                claims[-1].bind(f"\0lethe-test-port-{port}")  # against all runs on this machine, also this one
                with socket.socket() as probe:
                    probe.bind(("127.0.0.1", port))
            return first
        claims.pop().close()
    raise Failure(f"no free port between {lowest} and {highest}")


def run(words, timeout=60, may_fail=False, cwd=None, **environment):
    """Runs a program to its end, with additional environment variables. Returns (exit code, standard output, standard
    error). Fails if the exit code is not 0, unless may_fail."""
    words = [str(word) for word in words]
    done = subprocess.run(
        words,
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        timeout=timeout,
        cwd=cwd,
        env=dict(os.environ, **environment),
        check=False,
    )
    check(
        may_fail or done.returncode == 0,
        f"{' '.join(words)} exited with {done.returncode}:\n{done.stdout[-3000:]}{done.stderr[-3000:]}",
    )
    return done.returncode, done.stdout, done.stderr


def die_with_parent():
    """The kernel kills the new process when the thread that started it ends."""
    LIBC.prctl(PR_SET_PDEATHSIG, signal.SIGKILL)


@contextlib.contextmanager
def background(words, log_path=os.devnull, cwd=None, **environment):
    """Runs a server other than lethed during a block, and then stops it with its children. Yields the process."""
    # Not in a session of its own: Linux shares the processors between sessions, whatever the priorities of threads are.
    with open(log_path, "ab") as log:
        process = subprocess.Popen(
            words,
            stdin=subprocess.DEVNULL,
            stdout=log,
            stderr=log,
            cwd=cwd,
            process_group=0,
            env=dict(os.environ, **environment),
            preexec_fn=die_with_parent,
        )
    try:
        yield process
    finally:
        for number in (signal.SIGTERM, signal.SIGKILL):
            with contextlib.suppress(ProcessLookupError, subprocess.TimeoutExpired):
                os.killpg(process.pid, number)
                process.wait(20)
                break
