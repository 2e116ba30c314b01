# SPDX-License-Identifier: Apache-2.0
"""Tests a running daemon over HTTP. The arguments select tests by a part of their name."""
import importlib
import sys

from tests.lib import Daemon, Runner, check, tests_in

# From simple to complex. The last module compares the replies of all others with the contract.
MODULES = [
    "test_health",
    "test_send",
    "test_read",
    "test_batch",
    "test_deletes",
    "test_certificate",
    "test_users",
    "test_selectors",
    "test_sync",
    "test_consumers",
    "test_edits",
    "test_import",
    "test_lists",
    "test_reply_sizes",
    "test_members",
    "test_history",
    "test_wukong",
    "test_retention",
    "test_holds",
    "test_http",
    "test_bad_input",
    "test_connections",
    "test_overload",
    "test_core_files",
    "test_access",
    "test_cors",
    "test_reload",
    "test_feed",
    "test_conventions",
    "test_contract",
]


def test_exit_code_after_sigterm(daemon):
    check(daemon.is_running(), "lethed has exited")
    daemon.stop_cleanly()


if __name__ == "__main__":
    tests = {}
    for module in MODULES:
        tests |= tests_in(vars(importlib.import_module(f"{__package__}.{module}")), module + ".")
    sys.exit(Runner(sys.argv[1:], is_brief=True).run_all(tests | tests_in(globals()), Daemon).finish())
