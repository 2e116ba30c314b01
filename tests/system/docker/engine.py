# SPDX-License-Identifier: Apache-2.0
"""Shared by the tests that need a Docker engine."""
import contextlib
import fcntl
import os
import shutil
import tempfile

from tests.lib import ROOT, MissingTool, Runner, run


def command(words, seconds=60, may_fail=False, **environment):
    """Runs a program. Returns (exit code, standard output and error)."""
    code, out, err = run(words, seconds, may_fail, **environment)
    return code, (out + err).strip()


def docker(*words, seconds=60, may_fail=False):
    return command(["docker", *words], seconds, may_fail)[1]


def need_engine(base):
    """Checks that an engine and the base image are available, otherwise raises Skip."""
    if not shutil.which("docker"):
        raise MissingTool("no docker")
    if command(["docker", "version"], 30, may_fail=True)[0] != 0:
        raise MissingTool("no Docker engine is running")
    code, text = command([os.path.join(ROOT, "scripts", "base-image"), base], 600, may_fail=True)
    print(text, flush=True)
    if code != 0:
        raise MissingTool("cannot build the base image: " + text.splitlines()[-1])


def run_in_turn(tests, options, prepare):
    """Runs tests that build on each other, and returns the exit code. prepare(options) returns what they test, with
    the methods down() and logs()."""

    @contextlib.contextmanager
    def containers():
        with open(os.path.join(tempfile.gettempdir(), options.project + ".lock"), "w", encoding="utf-8") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)  # runs with the same name would stop each other's containers
            need_engine(options.base)
            one = prepare(options)
            one.down()  # removes the remains of an interrupted run
            try:
                yield one
            except Exception as fault:
                fault.add_note(one.logs())
                raise
            finally:
                one.down()

    return (
        Runner()
        .run_all({f"{test.__name__}: {test.__doc__}": test for test in tests}, containers, in_turn=True)
        .finish()
    )
