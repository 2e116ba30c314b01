# SPDX-License-Identifier: Apache-2.0
"""`lethed dev`: however its test ends, no process and no file is left."""
import contextlib
import os
import select
import signal
import subprocess
import sys
import tempfile

from tests.lib import LETHED, PATIENCE, ask, check, equal, run, wait_until

# A test that starts the node with no pipe as its input, and then hangs.
HANGING_TEST = "import subprocess, sys; subprocess.run([sys.argv[1], 'dev'], stdin=subprocess.DEVNULL)"


@contextlib.contextmanager
def serving(words, **environment):
    """Yields the process when its node serves. The block must end it."""
    with tempfile.TemporaryDirectory() as folder:
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": subprocess.PIPE}
        environment = {**os.environ, **environment, "TMPDIR": folder}
        with subprocess.Popen(words, env=environment, process_group=0, text=True, **pipes) as process:
            try:
                check(select.select([process.stdout], [], [], PATIENCE)[0], "it prints no URL")
                address, _, port = process.stdout.readline().rpartition(":")
                equal(address, "http://127.0.0.1")
                equal(ask(int(port), "GET", "/readyz").status, 200)
                equal(ask(int(port), "POST", "/v1/channels/2/room/messages", {"payload": "hi"}).status, 201)
                equal(len(os.listdir(folder)), 1)
                yield process

                # All its processes have this pipe as their stderr.
                os.set_blocking(process.stderr.fileno(), False)
                wait_until(lambda: process.stderr.buffer.raw.read(65536) == b"", PATIENCE, "the end of all processes")
                equal(os.listdir(folder), [])
                equal(process.stdout.read(), "")
            finally:
                with contextlib.suppress(ProcessLookupError):
                    os.killpg(process.pid, signal.SIGKILL)


def test_dev_ends_with_its_input_or_a_signal():
    for end in (lambda process: process.stdin.close()), subprocess.Popen.terminate:
        with serving([LETHED, "dev"]) as process:
            end(process)
            equal(process.wait(PATIENCE) in (0, -signal.SIGKILL), True)  # a slow stop is cut short


def test_dev_leaves_nothing_after_a_kill():
    with serving([LETHED, "dev"]) as process:
        process.kill()
    with serving([sys.executable, "-c", HANGING_TEST, LETHED]) as process:
        process.kill()
    with serving([sys.executable, "-c", HANGING_TEST, LETHED]) as process:
        os.killpg(process.pid, signal.SIGKILL)


def test_dev_refuses_to_start_for_a_test_that_has_ended():
    orphan = '(while kill -0 $$ 2>/dev/null; do sleep 0.05; done; exec "$0" dev) &'
    closed_input = '{ cat; exec "$0" dev; } < <(:)'
    for script, cause in (orphan, "the process that started it"), (closed_input, "its standard input"):
        with tempfile.TemporaryDirectory() as folder:
            pipes = {"stdin": subprocess.DEVNULL, "stdout": subprocess.PIPE, "stderr": subprocess.PIPE}
            words, environment = ["bash", "-c", script, LETHED], {**os.environ, "TMPDIR": folder}
            with subprocess.Popen(words, env=environment, start_new_session=True, text=True, **pipes) as shell:
                try:
                    shell.wait(PATIENCE)
                    equal(shell.stdout.readline(), "")
                    check(cause in shell.stderr.read(), cause)
                    equal(os.listdir(folder), [])
                finally:
                    with contextlib.suppress(ProcessLookupError):
                        os.killpg(shell.pid, signal.SIGKILL)


def test_dev_ignores_the_settings_of_a_real_node():
    with tempfile.TemporaryDirectory() as real:
        settings = {"LETHE_NODE_DATA_DIR": real, "LETHE_CONFIG": real + "/none.yaml", "LETHE_CLUSTER_MEMBERS": "x"}
        with serving([LETHED, "dev"], **settings) as process:
            process.stdin.close()
        equal(os.listdir(real), [])


def test_dev_refuses_a_wrong_flag():
    with tempfile.TemporaryDirectory() as folder:
        code, output, errors = run([LETHED, "dev", "--http-lisen", "x"], may_fail=True, TMPDIR=folder)
        equal((code, output, os.listdir(folder)), (2, "", []))
        check("--http-lisen" in errors, errors)
