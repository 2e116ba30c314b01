# SPDX-License-Identifier: Apache-2.0
"""Tests the requirements of docs/requirements.md with running nodes. The arguments select tests by their names."""
import sys

from tests.lib import Daemon, Runner, tests_in

from . import names, outages, retention


def main():
    tests = {
        **tests_in(vars(names), "names."),
        **tests_in(vars(outages), "outages."),
        **tests_in(vars(retention), "retention."),
    }
    return Runner(sys.argv[1:]).run_all(tests, Daemon).finish()


if __name__ == "__main__":
    sys.exit(main())
