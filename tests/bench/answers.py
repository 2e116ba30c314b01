# SPDX-License-Identifier: Apache-2.0
"""bench-answers: measures streamed answers on three nodes, for one build or for two in turn.

    python3 -m tests.bench.answers [--against CHECKOUT] [--rounds N] [--seconds N] [--only TEXT]

Each answer has its own channel and one reader. Both use the Python client of the build. The figures are for one answer,
without what the nodes use when they are idle. Beside the answers, a user sends a message to another channel every 20 ms
in the last two cases; their CPU time includes that. --against is a checkout of the other build, after `make`.
"""
import argparse
import asyncio
import json
import os
import random
import statistics
import sys
import time

from tests import lib

from .nodes import Nodes, cost_of
from .report import print_row, print_setup, print_table

# title: answers at once, pieces, bytes of a piece, time in units of --seconds, whether another user sends
CASES = {
    "4 kB, alone": (1, 200, 20, 1, False),
    "4 kB, 10 at once": (10, 200, 20, 1, False),
    "40 kB in the same time, 10 at once": (10, 200, 200, 1, False),
    "40 kB in ten times the time, 10 at once": (10, 2000, 20, 10, False),
    "4 kB, 200 at once": (200, 200, 20, 1, False),
    "sends beside 4 kB": (1, 200, 20, 1, True),
    "sends beside 1 MiB": (1, 200, 5200, 1, True),
}
FIGURES = "CPU ms", "kB written", "delay p50, ms", "delay p99, ms", "other sends p99, ms"


async def play(servers, count, pieces, size, seconds, has_sender):
    """Runs in a process of its own, with the client of the build."""
    import lethe

    client, delays, sends, prefix = lethe.AsyncClient(servers), [], [], os.urandom(4).hex()

    async def answer(channel):
        made, rng = [], random.Random(channel)

        async def model():
            began = time.monotonic()
            for number in range(pieces):
                await asyncio.sleep(began + seconds * (number + 1) / pieces - time.monotonic())
                made.append(time.monotonic())
                yield rng.randbytes(size // 2).hex()

        async def read(seen=0):
            async for event in client.follow_answer(channel, 1, from_uid="ann", wait=60):
                lib.check(event["event"] != "gone", "the answer is gone")
                text = event["text"] if event["event"] == "text" else event["message"]["payload"]
                delays.extend(time.monotonic() - at for at in made[seen : len(text) // size])
                seen = len(text) // size
            lib.equal(seen, pieces, "the pieces")

        await asyncio.sleep(rng.random() * 0.1)
        await client.send(channel, "question", from_uid="ann")
        await asyncio.gather(read(), client.stream_answer(channel, 1, model(), from_uid="ann"))

    answers = asyncio.gather(*(answer(f"2/{prefix}-{number}") for number in range(count)))
    while has_sender and not answers.done():
        began = time.monotonic()
        await client.send(f"2/other-{len(sends) % 64}", "hello", from_uid="bob")
        sends.append(time.monotonic() - began)
        await asyncio.sleep(0.02)
    await answers
    return delays, sends


def used(cluster):
    cost = cost_of(cluster.pids())
    return cost["cpu_s"], cost["written_bytes"], time.monotonic()


def percentile_ms(seconds, share):
    return 1000 * sorted(seconds)[int(share * len(seconds))] if seconds else 0


def measure(cluster, checkout, case, seconds):
    count, pieces, size, units, has_sender = case
    quiet = used(cluster)
    lib.elapse(min(seconds, 3))
    before = used(cluster)
    arguments = json.dumps([cluster.servers(), count, pieces, size, units * seconds, has_sender])
    command = [os.path.join(checkout, "scripts", "client-python"), "-m", "tests.bench.answers", "--play", arguments]
    delays, sends = json.loads(lib.run(command, 3600, cwd=lib.ROOT)[1])
    after = used(cluster)

    idle_share = (after[2] - before[2]) / (before[2] - quiet[2])
    cpu_s, written = ((after[at] - before[at] - idle_share * (before[at] - quiet[at])) / count for at in (0, 1))
    return (
        1000 * cpu_s,
        written / 1000,
        percentile_ms(delays, 0.5),
        percentile_ms(delays, 0.99),
        percentile_ms(sends, 0.99),
    )


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--against", help="checkout of the other build")
    parser.add_argument("--rounds", type=int, default=1)
    parser.add_argument("--seconds", type=float, default=10)
    parser.add_argument("--only", default="", help="a part of the titles of the cases to run")
    parser.add_argument("--play", help=argparse.SUPPRESS)
    options = parser.parse_args()
    if options.play:
        print(json.dumps(asyncio.run(play(*json.loads(options.play)))))
        return 0

    builds = {"now": (lib.ROOT, lib.BIN)}
    if options.against:
        builds = {"before": (options.against, os.path.join(options.against, "build", "bin"))} | builds
    runs = {(title, which): [] for title in CASES if options.only in title for which in builds}
    print_setup()
    for _ in range(options.rounds):
        for which, (checkout, folder) in builds.items():
            with Nodes(program=os.path.join(folder, "lethed")) as cluster:
                cluster.wait_spread()
                for title in (title for title, of in runs if of == which):
                    runs[title, which].append(measure(cluster, checkout, CASES[title], options.seconds))

    print_table(["case", "build", *FIGURES])
    for names, taken in runs.items():
        print_row([*names, *(f"{statistics.median(values):.1f}" for values in zip(*taken))])
    return 0


if __name__ == "__main__":
    sys.exit(main())
