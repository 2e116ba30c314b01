# SPDX-License-Identifier: Apache-2.0
"""A crash of lethed or lethectl leaves no core file, unless LETHE_CORE_FILES is 1."""
import contextlib
import os
import re
import resource
import signal
import subprocess
import tempfile

from tests.lib import LETHECTL, LETHED, PATIENCE, Skip, check, free_port, run, wait_until

LIMIT = (1 << 20, 1 << 20)  # for core files; the kernel cuts a larger one


def system_dumps_cores():
    if 0 <= resource.getrlimit(resource.RLIMIT_CORE)[1] < LIMIT[1]:
        return False
    with (
        tempfile.TemporaryDirectory() as folder,
        subprocess.Popen(
            ["sh", "-c", "kill -ABRT $$"],
            cwd=folder,
            preexec_fn=lambda: resource.setrlimit(resource.RLIMIT_CORE, LIMIT),
        ) as process,
    ):
        return os.waitid(os.P_PID, process.pid, os.WEXITED | os.WNOWAIT).si_code == os.CLD_DUMPED


def has_sanitizer():
    """Sanitizers forbid core files by themselves."""
    with open(LETHED, "rb") as file:
        return re.search(rb"__[at]san_init", file.read()) is not None


def is_waiting(process):
    check(process.poll() is None, f"{process.args} has exited with {process.returncode}")
    with open(f"/proc/{process.pid}/stat", encoding="utf-8") as file:
        name, _, rest = file.read().rpartition(")")
    return "(lethe" in name and rest.split()[0] == "S"


def dumps_core(words, setting):
    """Aborts the program once it waits. Returns whether the kernel has written a core, to a file or to a program."""
    with (
        tempfile.TemporaryDirectory() as folder,
        subprocess.Popen(
            words,
            cwd=folder,
            env=dict(os.environ, LETHE_CORE_FILES=setting),
            stdin=subprocess.PIPE,
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
            preexec_fn=lambda: resource.setrlimit(resource.RLIMIT_CORE, LIMIT),
        ) as process,
    ):
        try:
            wait_until(lambda: is_waiting(process) and has_begun(process, setting), PATIENCE, "it waits", pause=0.02)
            # A core_pattern that names a program ignores the limit. Root can imitate that.
            with contextlib.suppress(PermissionError):
                resource.prlimit(process.pid, resource.RLIMIT_CORE, LIMIT)
            process.send_signal(signal.SIGABRT)
            return os.waitid(os.P_PID, process.pid, os.WEXITED | os.WNOWAIT).si_code == os.CLD_DUMPED
        finally:
            process.kill()


def has_begun(process, setting):
    """A program can also wait before main, for its libraries."""
    with open(f"/proc/{process.pid}/limits", encoding="ascii") as file:
        return setting == "1" or ["Max", "core", "file", "size", "0"] in (line.split()[:5] for line in file)


def test_no_core_files(daemon):
    if not system_dumps_cores():
        raise Skip("this system writes no core files")
    for words in (
        [LETHED, "--data-dir", "data", "--http-listen", f"127.0.0.1:{free_port()}"],
        [LETHED, "restore", "--from", "-", "--data-dir", "data", "--yes"],
        [LETHECTL, "tail", "2/core", "-f", "-s", daemon.address],
    ):
        check(not dumps_core(words, ""), f"{words} leaves a core file")
        check(has_sanitizer() or dumps_core(words, "1"), f"{words} ignores LETHE_CORE_FILES")


def test_wrong_setting(_daemon):
    for program in (LETHED, LETHECTL):
        code, _, err = run([program, "--version"], may_fail=True, LETHE_CORE_FILES="yes")
        check(code == 2 and "must be 0 or 1" in err, err)
