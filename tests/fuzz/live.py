# SPDX-License-Identifier: Apache-2.0
"""Sends damaged frames to a running node.

    python3 -m tests.fuzz.live [peer|link ...] [--seconds 20] [--seed 1]

- peer: unknown clients and a false node 2 connect to node 1 of three (live_peer.py)
- link: damaged frames from node 2 to node 1 of a working cluster (live_link.py)

The node must not crash, must not use more than GROWTH_MAX_BYTES of additional memory, must keep its data
unchanged, and must exit with 0 after SIGTERM. The same seed sends the same inputs.
"""
import argparse
import random
import sys

from tests.lib import Runner

from . import live_link, live_peer

FUZZERS = {"peer": live_peer, "link": live_link}


def fuzz(fuzzer, seed, seconds):
    tester = fuzzer.run(random.Random(seed), seconds)
    return (
        f"{tester.sent} inputs, {tester.answered} answers{tester.words}, "
        f"memory {tester.first_rss >> 20} to {tester.most_rss >> 20} MiB"
    )


def main():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("which", nargs="*", help="default: all")
    parser.add_argument("--seconds", type=float, default=20)
    parser.add_argument("--seed", type=int, default=1)
    args, runner = parser.parse_args(), Runner()
    for name in args.which or FUZZERS:
        runner.run(f"live {name}, seed {args.seed}", fuzz, FUZZERS[name], args.seed, args.seconds)
    return runner.finish()


if __name__ == "__main__":
    sys.exit(main())
