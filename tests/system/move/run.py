# SPDX-License-Identifier: Apache-2.0
"""Tests scripts/move-rooms and docs/guides/move.md with a real PostgreSQL. cases.py and schemas.py have small chats,
and figures.py large ones. With FULL=1, the small chats run again with the newest PostgreSQL."""
import contextlib
import functools
import os
import sys
import types

from tests.lib import Daemon, Runner, tests_in

from . import cases, chat, figures, schemas


@contextlib.contextmanager
def servers(is_newest):
    programs = chat.programs_of_postgresql(is_newest)
    with chat.servers(programs) as ports, Daemon() as node:
        yield types.SimpleNamespace(ports=ports, node=node, programs=programs)


if __name__ == "__main__":
    runner = Runner(sys.argv[1:])
    tests = tests_in(vars(cases)) | tests_in(vars(schemas)) | tests_in(vars(figures))
    runner.run_all(tests, functools.partial(servers, False))
    if os.environ.get("FULL") == "1":
        tests = tests_in(vars(schemas), "newest/") | tests_in(vars(cases), "newest/")
        runner.run_all(tests, functools.partial(servers, True))
    sys.exit(runner.finish())
