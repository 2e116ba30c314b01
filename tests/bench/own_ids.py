# SPDX-License-Identifier: Apache-2.0
"""bench-own-ids: compares the CPU time of reads, edits and deletes by client_msg_no with those by seq.

    scripts/client-python -m tests.bench.own_ids [--messages N] [--calls N] [--rounds N]

docs/benchmarks.md describes the method.
"""
import argparse
import functools
import random
import statistics
import time
import uuid
from collections.abc import Callable, Sequence
from typing import Any

import lethe
from tests import lib
from tests.lib.preload import Preload

from .nodes import Nodes, own_cpu_s, sentences
from .report import print_setup, print_table, step

NEWEST, HOUR_S, IDLE_S = 1000, 3600, 0.2
WAYS = "by seq", "by id, with the sender", "by id alone"


def id_of(seq: int) -> str:
    return str(uuid.UUID(int=random.Random(seq).getrandbits(128)))


def sender_of(seq: int) -> str:
    return f"user-{seq % 20}"


def fill(client: lethe.Client, room: str, count: int) -> None:
    with open(sentences().name, encoding="ascii", errors="ignore") as file:
        texts = random.Random(1).choices(file.read().splitlines(), k=count)
    messages: list[lethe.NewMessage] = [
        {"payload": text, "from_uid": sender_of(seq), "client_msg_no": id_of(seq)} for seq, text in enumerate(texts, 1)
    ]
    for at in range(0, count, 1000):
        client.batch(room, messages[at : at + 1000])


def fill_long_ago(nodes: Nodes, client: lethe.Client, rooms: dict[str, int]) -> None:
    """Stores the rooms, and lets hours pass until their dedup rows are gone."""
    preloads = [Preload(node) for node in nodes.nodes]
    for node in nodes.nodes:
        node.stop()
    for node, preload in zip(nodes.nodes, preloads):
        node.start(preload.wrapper)
    nodes.wait_spread()

    def is_forgotten(room: str) -> bool:
        """A dedup row still knows the id of a deleted message."""
        try:
            client.message_by_id(room, "probe", from_uid="ann")
        except lethe.NotFound as error:
            return error.code == "seq_not_found"
        raise lib.Failure("the probe was not deleted")

    def is_all_forgotten() -> bool:
        for preload in preloads:
            preload.clocks.step(2 * HOUR_S)
        return all(map(is_forgotten, rooms))

    for room, count in rooms.items():
        fill(client, room, count)
        client.delete(room, client.send(room, "", from_uid="ann", client_msg_no="probe")["message_seq"])
    step("waiting for the dedup rows to go; nodes look for them once a minute")
    lib.wait_until(is_all_forgotten, 400, "the dedup rows are gone", pause=5)


def cost_us(nodes: Nodes, calls: Sequence[Callable[[], object]]) -> float:
    """The CPU time of all nodes for one call, without what they use when they are idle."""

    def used(work: Callable[[], object]) -> tuple[float, float]:
        cpu_s, start = sum(map(own_cpu_s, nodes.pids())), time.monotonic()
        work()
        return sum(map(own_cpu_s, nodes.pids())) - cpu_s, time.monotonic() - start

    idle_cpu_s, idle_s = used(lambda: time.sleep(IDLE_S))
    cpu_s, seconds = used(lambda: [call() for call in calls])
    return 1e6 * (cpu_s - idle_cpu_s * seconds / idle_s) / len(calls)


def call_of(client: lethe.Client, action: str, way: str, room: str, seq: int) -> Callable[[], object]:
    options: dict[str, Any] = {"payload": "edited", "expected_version": 1} if action == "edit" else {}
    if way == WAYS[0]:
        return functools.partial(getattr(client, action), room, seq, **options)
    if way == WAYS[1]:
        options["from_uid"] = sender_of(seq)
    return functools.partial(getattr(client, action + "_by_id"), room, id_of(seq), **options)


def compare(nodes: Nodes, client: lethe.Client, age: str, rooms: list[str], count: int) -> list[list[str]]:
    """Each round has a room, in which the ways take turns, with different messages."""
    costs: dict[str, list[list[float]]] = {"message": [], "edit": [], "delete": []}
    for room in rooms:
        seqs = random.Random(room).sample(range(NEWEST + 1, 2 * NEWEST + 1), count * len(WAYS))
        for action, rounds in costs.items():
            repeats = 5 if action == "message" else 1
            calls = [
                [call_of(client, action, way, room, seq) for seq in seqs[at :: len(WAYS)]]
                for at, way in enumerate(WAYS)
            ]
            rounds.append([cost_us(nodes, of_way * repeats) for of_way in calls])
    return [
        [f"{action}, {age}", f"{statistics.median(one[0] for one in rounds):.0f}"]
        + [f"{statistics.median(one[at] / one[0] for one in rounds):.1f}" for at in (1, 2)]
        for action, rounds in costs.items()
    ]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--messages", type=int, default=100_000, help="of the long room")
    parser.add_argument("--calls", type=int, default=60, help="of each way in a round")
    parser.add_argument("--rounds", type=int, default=5)
    options = parser.parse_args()
    old, new = ([f"2/{age}-{number}" for number in range(options.rounds)] for age in ("old", "new"))

    with Nodes("--dedup-window=1h") as nodes, lethe.Client(nodes.servers()) as client:
        print_setup()
        step("storing")
        fill_long_ago(nodes, client, dict.fromkeys(old, 2 * NEWEST))
        fill(client, "2/long", options.messages)
        nodes.flush()
        for room in new:
            fill(client, room, 2 * NEWEST)
        nodes.settle_tables()

        step("measuring")
        rows = compare(nodes, client, "new", new, options.calls) + compare(nodes, client, "old", old, options.calls)
        print_table(["among the newest 1,000", "by seq, CPU µs", *(f"{way}, times" for way in WAYS[1:])], rows)

        def again_ms(action: str) -> str:
            calls = (call_of(client, action, WAYS[2], "2/long", 1 + at) for at in range(options.rounds))
            return f"{statistics.median(cost_us(nodes, [call]) for call in calls) / 1000:.0f}"

        first_ms = cost_us(nodes, [call_of(client, "message", WAYS[2], "2/long", 1)]) / 1000
        row = [f"{options.messages:,} messages", f"{first_ms:.0f}", *map(again_ms, ("message", "edit", "delete"))]
        print_table(["the oldest by id, CPU ms", "first message", "later ones", "edit", "delete"], [row])


if __name__ == "__main__":
    main()
