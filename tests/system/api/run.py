# SPDX-License-Identifier: Apache-2.0
"""Tests a running daemon over HTTP. The arguments select tests by a part of their name."""
import concurrent.futures
import importlib
import multiprocessing
import sys

from tests.lib import Daemon, Runner, check, tests_in
from tests.lib.programs import die_with_parent

from .lib import Client

PROCESSES = 2
FORK = multiprocessing.get_context("fork")

# From simple to complex. The last module compares the replies of all others with the contract.
MODULES = [
    "test_health",
    "test_send",
    "test_read",
    "test_batch",
    "test_deletes",
    "test_destructive",
    "test_effects",
    "test_periods",
    "test_certificate",
    "test_schedule",
    "test_users",
    "test_selectors",
    "test_search",
    "test_sync",
    "test_consumers",
    "test_edits",
    "test_own_ids",
    "test_open_messages",
    "test_import",
    "test_input",
    "test_converter",
    "test_marks",
    "test_stored_fields",
    "test_lists",
    "test_leftovers",
    "test_cases",
    "test_erasures",
    "test_job_names",
    "test_user_lists",
    "test_reply_sizes",
    "test_damaged_job",
    "test_members",
    "test_history",
    "test_line_ends",
    "test_wukong",
    "test_retention",
    "test_holds",
    "test_http",
    "test_bad_input",
    "test_connections",
    "test_overload",
    "test_core_files",
    "test_crash",
    "test_dev",
    "test_access",
    "test_accounts",
    "test_log_names",
    "test_tenants",
    "test_cors",
    "test_reload",
    "test_feed",
    "test_conventions",
    "test_contract",
]


def test_exit_code_after_sigterm(daemon):
    check(daemon.is_running(), "lethed has exited")
    daemon.stop_cleanly()


def tests_of(modules):
    tests = {}
    for module in modules:
        tests |= tests_in(vars(importlib.import_module(f"{__package__}.{module}")), module + ".")
    return tests


def run_share(modules):
    """Runs in a process of its own, with its own daemon. Returns the counts and the recorded replies."""
    runner = Runner(is_brief=True).run_all(tests_of(modules), Daemon)
    replies, Client.replies = Client.replies, []  # this process may get another share
    return runner.counts, replies


def run_in_shares(modules):
    """The tests mostly wait, so several processes share them."""
    shares = [modules[first::PROCESSES] for first in range(PROCESSES)]
    with concurrent.futures.ProcessPoolExecutor(PROCESSES, initializer=die_with_parent, mp_context=FORK) as pool:
        results = list(pool.map(run_share, shares))

    runner = Runner(is_brief=True)
    for counts, replies in results:
        runner.counts.update(counts)
        Client.replies += replies
    return runner


def main(words):
    if words:
        runner, left = Runner(words, is_brief=True), MODULES
    else:
        runner, left = run_in_shares(MODULES[:-1]), MODULES[-1:]
    return runner.run_all(tests_of(left) | tests_in(globals()), Daemon).finish()


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
