# SPDX-License-Identifier: Apache-2.0
"""After a crash, the log has a report that addr2line resolves, and nothing of the messages."""
import contextlib
import ctypes
import json
import pathlib
import re
import signal
import subprocess
import tempfile

from tests.lib import LETHED, PATIENCE, Daemon, Skip, check, equal, run, wait_until

from .test_core_files import has_sanitizer

SIGNALS = (signal.SIGSEGV, signal.SIGBUS, signal.SIGILL, signal.SIGFPE, signal.SIGABRT)
SECRET = "planted-7c1e"
# All that a report may have.
FIELDS = {"signal", "sender_pid", "thread", "version", "frame", "file", "offset", "build_id"}


def threads_of(process):
    """Returns the status in /proc of each thread."""
    threads = []
    for folder in sorted(pathlib.Path(f"/proc/{process.pid}/task").iterdir(), key=lambda path: int(path.name)):
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):  # a thread may end
            threads.append(dict(re.findall(r"(\w+):\s*(.*)", (folder / "status").read_text(encoding="utf-8"))))
    return threads


def covers(mask, numbers):
    return [number for number in numbers if int(mask, 16) >> (number - 1) & 1]


def crash(process, thread_name, number):
    """Sends the signal to the first thread whose name begins so, and expects that it ends the process."""
    thread = next(one for one in threads_of(process) if one["Name"].startswith(thread_name))
    equal(ctypes.CDLL(None).tgkill(process.pid, int(thread["Pid"]), number), 0)
    equal(process.wait(PATIENCE), -number)


def report_in_text(log):
    return [dict(re.findall(r" (\w+)=(\S+)", line)) for line in log.splitlines() if " error crash: " in line]


def report_in_json(log):
    lines = [line for line in map(json.loads, log.splitlines()) if line["module"] == "crash"]
    return [{key: line[key] for key in line.keys() - {"time", "level", "module", "message"}} for line in lines]


def check_report(report, thread_name, number):
    """Returns the frames in lethed as addr2line resolves them."""
    head, *frames = report
    equal((head["signal"], head["version"]), (number.name, run([LETHED, "--version"])[1].split()[1]))
    check(head["thread"].startswith(thread_name), head)
    check(frames and all(line.keys() <= FIELDS for line in report), report)

    own = [frame for frame in frames if frame["file"] == "lethed"]
    if not own:
        return ""
    equal({frame["build_id"] for frame in own}, set(re.findall(r"Build ID: (\w+)", run(["readelf", "-n", LETHED])[1])))
    return run(["addr2line", "-fip", "-e", LETHED, *(frame["offset"] for frame in own)])[1]


def skip_with_sanitizer():
    if has_sanitizer():
        raise Skip("a sanitizer writes its own reports")


def crash_with_messages(thread_name, number, log_format):
    """Returns the report of a node that has just stored and read messages."""
    skip_with_sanitizer()
    with Daemon("--log-format", log_format) as daemon:
        path = f"/v1/channels/2/{SECRET}/messages"
        daemon.insist("POST", path, {"from_uid": SECRET, "payload": SECRET * 100, "payload_encoding": "utf8"})
        check(SECRET.encode() in daemon.insist("GET", path, expect=200).body, "the message is not stored")

        # The C library blocks all signals for a moment while it starts a thread.
        wait_until(
            lambda: not any(covers(thread["SigBlk"], SIGNALS) for thread in threads_of(daemon.process)),
            PATIENCE,
            "no thread blocks the signals",
        )

        crash(daemon.process, thread_name, number)
        daemon.process = None  # it is not expected to stop cleanly
        log = daemon.log_text()

    check(SECRET not in log and SECRET.encode().hex() not in log, log)
    return report_in_json(log) if log_format == "json" else report_in_text(log)


def test_stack_resolves_to_function_and_line(_daemon):
    stack = check_report(crash_with_messages("lethed", signal.SIGSEGV, "text"), "lethed", signal.SIGSEGV)
    check(re.search(r"\bmain at \S*cmd/lethed/main\.c:\d+", stack), stack)


def test_report_in_json(_daemon):
    stack = check_report(crash_with_messages("http-", signal.SIGABRT, "json"), "http-", signal.SIGABRT)
    check(re.search(r"\brun_thread at \S*src/sys/thread\.c:\d+", stack), stack)


def test_thread_of_rocksdb(_daemon):
    report = crash_with_messages("rocksdb:", signal.SIGBUS, "text")
    stack = check_report(report, "rocksdb:", signal.SIGBUS)
    if "librocksdb" in run(["ldd", LETHED])[1]:
        check(any(frame["file"].startswith("librocksdb") and frame["build_id"] for frame in report[1:]), report)
    else:  # a package contains it
        check(re.search(r"rocksdb.*BGThread", stack), stack)


def test_subcommand(_daemon):
    skip_with_sanitizer()
    words = [LETHED, "restore", "--from", "-", "--data-dir", "data", "--yes"]
    with (
        tempfile.TemporaryDirectory() as folder,
        subprocess.Popen(words, cwd=folder, stdin=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as process,
    ):
        wait_until(lambda: covers(threads_of(process)[0]["SigCgt"], SIGNALS) == list(SIGNALS), PATIENCE, "it has begun")
        crash(process, "lethed", signal.SIGFPE)
        stack = check_report(report_in_text(process.stderr.read()), "lethed", signal.SIGFPE)
    check(re.search(r"\bmain at \S*cmd/lethed/main\.c:\d+", stack), stack)
