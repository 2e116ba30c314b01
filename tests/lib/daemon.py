# SPDX-License-Identifier: Apache-2.0
"""One lethed process: its folder, configuration and log; start, stop and kill."""
import contextlib
import glob
import os
import re
import shutil
import signal
import ssl
import subprocess
import tempfile
import threading

from .checks import NO_REPLY, PATIENCE, Failure, Skip, check, wait_until
from .programs import BUILD, LETHED, NEXT, die_with_parent, free_port, run
from .request import Connection

__all__ = ["BUILD", "LETHED", "NEXT", "Daemon", "Failure", "Node", "Skip", "failpoints", "free_port"]
FAILPOINTS = os.path.join(BUILD + "-failpoints", "bin", "lethed")
# Tests with faults wait less for a reply, and use small disks.
FOR_FAULTS = {"http": {"request_timeout": "5s"}, "storage": {"soft_free_bytes": "1MiB", "ballast_bytes": "4MiB"}}
SERVES = "/readyz?exclude=replicas,degraded"  # also while the node catches up, or is not trusted after a fault
SLOW_ALARMS = ("slow_disk", "degraded")  # any test can meet them on a busy machine


def failpoints():
    """Returns {name: whether it can fail} for the build with failpoints. Skips the test without that
    build."""
    if not os.access(FAILPOINTS, os.X_OK):
        raise Skip(f"no {FAILPOINTS}: run 'make failpoints'")
    lines = run([FAILPOINTS], LETHE_FAIL="list")[1].splitlines()
    return {line.split()[0]: line.endswith(" error") for line in lines}


def yaml_lines(settings, indent=0):
    """A nested dict as YAML: numbers and keywords as they are, other strings quoted."""
    lines = []
    for key, value in settings.items():
        pad = "  " * indent + key + ":"
        if isinstance(value, dict):
            lines += [pad] + yaml_lines(value, indent + 1)
        elif isinstance(value, list):
            lines.append(pad + " [" + ", ".join(f'"{item}"' for item in value) + "]")
        elif isinstance(value, int):
            lines.append(f"{pad} {value}")
        else:
            lines.append(f'{pad} "{value}"')
    return lines


class Node:
    """settings and defaults are {section: {key: value}} of its configuration file; settings win."""

    def __init__(self, directory, node_id=1, settings=None, defaults=FOR_FAULTS):
        self.id = node_id
        self.directory = directory
        self.data_dir = os.path.join(directory, "data")
        self.log_path = os.path.join(directory, "log")
        self.config_path = os.path.join(directory, "lethe.yaml")
        self.port = free_port()
        self.address = f"127.0.0.1:{self.port}"
        self.arguments = ["--config", self.config_path]
        self.process = None
        self.boot = 0  # number of starts by this test; tells the processes of a node apart in the history
        self.is_paused = False
        self.trust = None  # an ssl.SSLContext for https, or None for http
        self.token = None
        self.network = contextlib.nullcontext()  # network of the node and its clients: a netns.Namespace
        # Each cluster tests both ways of running disk batches, however many processors the machine has.
        self.disk_batches = "loop" if node_id % 2 else "thread"
        # Set it to another build to use that from the next start on.
        self.program = os.environ.get(f"LETHED_{self.id}", LETHED)
        os.makedirs(directory, exist_ok=True)
        self.settings = {
            "node": {"name": str(node_id), "data_dir": self.data_dir},
            "http": {"listen": self.address},
            "storage": {"memory_bytes": "256MiB"},
        }
        for section, values in (*defaults.items(), *(settings or {}).items()):
            self.settings.setdefault(section, {}).update(values)
        self.write_config()

    def write_config(self):
        with open(self.config_path, "w", encoding="utf-8") as file:
            file.write("\n".join(yaml_lines(self.settings)) + "\n")

    def start(self, wrapper=(), extra=(), fail=None):
        """Starts the process; wait_ready waits until it serves. fail: a failpoint to activate, as in
        src/sys/failpoint.h; this uses the build with failpoints. Call it from the main thread only: the
        kernel ends a child together with the thread that started it."""
        assert threading.current_thread() is threading.main_thread()
        assert not self.is_running()
        self.boot += 1
        self.is_paused = False
        program, environment = self.program, {"LETHE_STORAGE_DISK_BATCHES": self.disk_batches, **os.environ}
        if fail is not None:
            failpoints()
            program, environment = FAILPOINTS, dict(environment, LETHE_FAIL=fail)
        with open(self.log_path, "a", encoding="utf-8") as log:
            log.write(f"---- start {self.boot} of node {self.id}\n")
            log.flush()
            with self.network:
                self.process = subprocess.Popen(
                    [*wrapper, program, *self.arguments, *extra],
                    stdin=subprocess.DEVNULL,
                    stdout=log,
                    stderr=log,
                    env=environment,
                    preexec_fn=die_with_parent,
                )
        return self

    def is_running(self):
        return self.process is not None and self.process.poll() is None

    def probe_timeout(self):
        """The limit for a request whose caller takes no reply as an answer."""
        return 2 if self.is_paused else 15

    def is_ready(self, path=SERVES):
        try:
            return self.ask("GET", path, timeout=self.probe_timeout()).status == 200
        except NO_REPLY:
            return False

    def wait_ready(self, timeout=PATIENCE, path=SERVES):
        """Waits until the node serves, or until another probe succeeds. Fails if the process exits."""

        def is_ready():
            check(self.is_running(), f"node {self.id} exited with {self.process.returncode} while starting")
            return self.is_ready(path)

        wait_until(is_ready, timeout, f"node {self.id} is ready", pause=0.03)
        return self

    def connect(self, timeout):
        return contextlib.closing(Connection(self.port, timeout, self.trust, self.network))

    def with_token(self, headers):
        return {**({} if self.token is None else {"Authorization": "Bearer " + self.token}), **(headers or {})}

    def ask(self, method, path, body=None, headers=None, expect=None, timeout=PATIENCE):
        """Connection.ask on a new connection."""
        with self.connect(timeout) as connection:
            return connection.ask(method, path, body, self.with_token(headers), expect)

    def insist(self, method, path, body=None, headers=None, expect=None):
        """ask for a request that can be repeated. Repeats it if an election or a pause has prevented its answer."""

        def answer():
            reply = self.ask(method, path, body, headers)
            check(reply.status not in (503, 504), reply)
            return reply

        return wait_until(answer, PATIENCE, f"node {self.id} answers", pause=0.1, ignore=Failure).expect(expect)

    def get(self, path, timeout=PATIENCE, method="GET", body=None, headers=None):
        """Sends the body as it is, on a new connection. Returns (status, headers, body)."""
        with self.connect(timeout) as connection:
            reply = connection.exchange(method, path, body, self.with_token(headers))
        return reply.status, reply.headers, reply.body

    def member_id(self):
        """The id by which the cluster knows this node. It differs from `id` after the loss of a volume."""
        return int(self.ask("GET", "/livez").headers["Lethe-Node"])

    def alarms(self):
        """The alarms of this node, without those of the others."""
        reply = self.insist("GET", "/v1/alarms", expect=200)
        return [alarm for alarm in reply.json["alarms"] if alarm["node"] == int(reply.headers["Lethe-Node"])]

    def kill(self):
        """Sends SIGKILL and waits for the end of the process."""
        if self.is_running():
            self.process.send_signal(signal.SIGKILL)
        return self.wait_end(PATIENCE)

    def terminate(self):
        self.process.send_signal(signal.SIGTERM)

    def stop(self, timeout=PATIENCE):
        """Sends SIGTERM and returns the exit code. Fails if the process does not exit within timeout."""
        if self.is_running():
            if self.is_paused:
                self.resume()
            self.terminate()
        return self.wait_end(timeout)

    def wait_end(self, timeout=PATIENCE):
        if self.process is None:
            return None
        try:
            return self.process.wait(timeout)
        except subprocess.TimeoutExpired:
            raise Failure(f"node {self.id} has not exited after {timeout} s") from None

    def pause(self):
        """Returns when the process has stopped. Until one of its threads has taken the signal, the others run."""

        def has_stopped():
            for path in glob.glob(f"/proc/{self.process.pid}/task/*/stat"):
                with contextlib.suppress(OSError), open(path, encoding="utf-8") as file:  # a thread may end
                    if file.read().rpartition(")")[2].split()[0] in "Tt":
                        return True
            return not self.is_running()

        self.is_paused = True
        self.process.send_signal(signal.SIGSTOP)
        wait_until(has_stopped, PATIENCE, f"node {self.id} stops", pause=0.001)

    def resume(self):
        self.process.send_signal(signal.SIGCONT)
        self.is_paused = False

    def log_text(self, starts=None):
        """The log, or its part since the last `starts` starts."""
        with open(self.log_path, encoding="utf-8", errors="replace") as file:
            text = file.read()
        if starts is None:
            return text
        return "---- start".join(text.split("---- start")[-starts:])

    def reload(self, words):
        """Sends SIGHUP. Returns what was logged since then, once it has these words."""
        before = len(self.log_text())
        self.process.send_signal(signal.SIGHUP)
        wait_until(lambda: words in self.log_text()[before:], PATIENCE, f"node {self.id} logs '{words}'", pause=0.02)
        return self.log_text()[before:]

    def failed_at(self):
        """The failpoint that was triggered since the last start, or None."""
        for line in self.log_text(starts=1).splitlines():
            if line.startswith("failpoint name="):
                return line.split("name=")[1].split()[0]
        return None

    def log_tail(self, lines=25):
        return "\n".join(self.log_text().splitlines()[-lines:])


class Daemon(Node):
    """A single node for a `with` block. It has a temporary folder and flags instead of a configuration file. At the
    end of the block it must exit with 0. authority: the certificate to trust, for https. probe: the path that tells
    that it is ready. timeout: for starting and stopping."""

    def __init__(self, *flags, authority=None, wrapper=(), probe="/readyz", timeout=PATIENCE):
        super().__init__(tempfile.mkdtemp(prefix="lethe-daemon-"))
        self.arguments = ["--data-dir", self.data_dir, "--http-listen", self.address, *flags]
        self.trust = authority and ssl.create_default_context(cafile=authority)
        self.disk_batches = "thread"  # a cluster of one node has the other way
        self.wrapper, self.probe, self.timeout = wrapper, probe, timeout

    def __enter__(self):
        with contextlib.ExitStack() as on_failure:
            on_failure.push(self)
            self.restart()
            on_failure.pop_all()
        return self

    def __exit__(self, _kind, fault, _trace):
        try:
            if fault is None:
                self.stop_cleanly()
            elif self.process is not None:
                fault.add_note(f"--- log of lethed\n{self.log_tail(8)}")
        finally:
            self.kill()
            shutil.rmtree(self.directory)

    def stop_cleanly(self):
        code = self.stop(self.timeout)
        if code:
            raise Failure(f"lethed exited with {code}:\n{self.log_tail()}")

    def restart(self):
        self.stop_cleanly()
        self.start(self.wrapper).wait_ready(self.timeout, self.probe)

    def log_text(self, starts=None):
        """Only what lethed has written."""
        return re.sub(r"(?m)^---- start .*\n", "", super().log_text(starts))
