# SPDX-License-Identifier: Apache-2.0
"""Tests scripts/move-rooms and docs/guides/move.md with a real PostgreSQL. cases.py has small chats, and figures.py
large ones, whose tests have `large` or `cost` in their names."""
import contextlib
import sys
import types

from tests.lib import Daemon, Runner, tests_in

from . import cases, chat, figures


@contextlib.contextmanager
def servers():
    with chat.servers() as ports, Daemon() as node:
        yield types.SimpleNamespace(ports=ports, node=node)


if __name__ == "__main__":
    sys.exit(Runner(sys.argv[1:]).run_all(tests_in(vars(cases)) | tests_in(vars(figures)), servers).finish())
