# SPDX-License-Identifier: Apache-2.0
"""Runs lethe-bench beside a test: a load at a fixed rate, whose latency counts from the planned time, and
a journal of acknowledged writes that is verified at the end."""
import json
import os
import signal
import subprocess

from .checks import Skip
from .context import expect, wait_until
from .programs import LETHE_BENCH, die_with_parent, run

CHANNELS, PRELOAD = 32, 40
MIX = "append=80,page=5,point=5,delete=10"


class Bench:
    """One run with single sends and deletes. It starts at once; begun() waits for its first messages."""

    def __init__(self, context, name, nodes, rate):
        if not os.access(LETHE_BENCH, os.X_OK):
            raise Skip(f"no {LETHE_BENCH}")
        self.journal = os.path.join(context.directory, f"bench-{name}.journal")
        self.errors = open(os.path.join(context.directory, f"bench-{name}.err"), "w+b")
        self.result = None
        self.process = subprocess.Popen(
            [
                LETHE_BENCH,
                "mixed",
                "--mix",
                MIX,
                "--numbers",
                "--json",
                "--quiet",
                "--target",
                ",".join(f"127.0.0.1:{node.port}" for node in nodes),
                "--rate",
                str(rate),
                "--clients",
                "24",
                "--channels",
                str(CHANNELS),
                "--preload",
                str(PRELOAD),
                "--prefix",
                f"{name}-",
                "--duration",
                "3600s",
                "--timeout",
                "10s",
                "--journal",
                self.journal,
            ],
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=self.errors,
            preexec_fn=die_with_parent,
        )
        context.undo.append(self.close)

    def begun(self):
        """Waits until the preload is stored and the load runs."""

        def is_loaded():
            expect(self.process.poll() is None, "lethe-bench has stopped: " + self.words())
            try:
                with open(self.journal, "rb") as file:
                    return file.read().count(b"\nA ") > CHANNELS * PRELOAD
            except OSError:
                return False

        wait_until(is_loaded, 60, "lethe-bench has stored its first messages")
        return self

    def words(self):
        self.errors.seek(0)
        return self.errors.read().decode(errors="replace")[-500:]

    def stop(self):
        """Ends the load and returns its results (lethe-bench --json)."""
        self.process.send_signal(signal.SIGINT)
        text, _ = self.process.communicate(timeout=40)
        expect(self.process.returncode in (0, 1), f"lethe-bench exited with {self.process.returncode}: " + self.words())
        self.result = json.loads(text)
        expect(self.result["requests"] > 0, f"lethe-bench sent no requests: {self.result}")
        return self.result

    def p99_ms(self):
        return self.result["latency_us"]["p99"] / 1000

    def verify(self, nodes):
        """Verifies that each acknowledged message is stored once and that deleted messages are gone, also
        in the store of each node. Returns the number of messages checked."""
        out = run(
            [
                LETHE_BENCH,
                "verify",
                "--journal",
                self.journal,
                "--verify-local",
                "--json",
                "--quiet",
                "--target",
                ",".join(node.address for node in nodes),
            ],
            300,
        )[1]
        return json.loads(out.splitlines()[0])

    def close(self):
        if self.process.poll() is None:
            self.process.kill()
            self.process.wait()
        self.process.stdout.close()
        self.errors.close()
