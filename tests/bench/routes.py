# SPDX-License-Identifier: Apache-2.0
"""bench-routes: measures the CPU time of each route that applications call, and of import, export and backup.

    python3 -m tests.bench.routes [--against DIR] [--messages N] [--seconds S] [--only WORD,...]

Three nodes get a chat of --messages. One client then repeats each kind of request at any node for --seconds, with a
small and a large input. The figure is the CPU time of the nodes, and of lethectl, for a request and for one of its
items. With --against, the bin folder of another build, both builds get the same requests in turn.
"""
import argparse
import contextlib
import dataclasses
import itertools
import os
import random
import resource
import sys
import tempfile
import time
from collections.abc import Callable, Iterator

from tests import lib

from .nodes import Nodes, own_cpu_s
from .report import print_row, print_setup, print_table

ROOMS, LONG, WIDE = 2000, 20000, 1000  # rooms that are read; messages of the long room; items of a large request
Request = tuple[str, str, object]  # method, path, body


@dataclasses.dataclass
class Work:
    title: str
    items: int
    request: Callable[[int], Request]  # takes the number of the request
    most: int = sys.maxsize  # requests that the data suffices for


def room(number: int) -> str:
    return f"room-{number * 7919 % ROOMS}"


def at(name: str, rest: str = "") -> str:
    return f"/v1/channels/2/{name}{rest}"


def channel(name: str, **more: object) -> dict[str, object]:
    return {"channel_type": 2, "channel_id": name, **more}


def message(number: int, size: int = 80) -> dict[str, object]:
    rng = random.Random(number)
    return {
        "payload": rng.randbytes(size // 2).hex(),
        "from_uid": f"user-{number % 5}",
        "client_msg_no": f"{size}-{number}",
    }


def read(title: str, items: int, path: Callable[[int], str]) -> Work:
    return Work(title, items, lambda n: ("GET", path(n), None))


def sync(count: int, newest: int) -> Work:
    def request(n: int) -> Request:
        channels = [channel(room(n * count + k)) for k in range(count)]
        return "POST", "/v1/channels:sync", {"newest": newest, "channels": channels}

    return Work(f"sync of {count} rooms, {newest} newest", count, request)


def batch(count: int, is_spread: bool) -> Work:
    def request(n: int) -> Request:
        numbers = range((n + 1) * count, (n + 2) * count)
        if is_spread:
            return "POST", "/v1/messages:batch", {"messages": [channel(room(k), **message(k, count)) for k in numbers]}
        return "POST", at(f"batch-{count}", "/messages:batch"), {"messages": [message(k) for k in numbers]}

    return Work(f"batch of {count} to {'many rooms' if is_spread else 'one room'}", count, request)


def all_work() -> Iterator[Work]:
    yield read("newest page", 50, lambda n: at(room(n % 50), "/messages?order=desc&limit=50"))
    yield read(
        "page of 1000", WIDE, lambda n: at("long", f"/messages?after_seq={n * 997 % (LONG - WIDE)}&limit={WIDE}")
    )
    yield read("one message", 1, lambda n: at("long", f"/messages/{1 + n * 997 % LONG}"))
    yield read(
        "by client_msg_no", 1, lambda n: at("long", f"/messages?from_uid=user-{n % 5}&client_msg_no=80-{n % LONG}")
    )
    yield read("page since a time", 50, lambda n: at("long", f"/messages?since={1700000000000 + n}&limit=50"))
    yield read("channel", 1, lambda n: at(room(n)))
    yield read("list of 100 channels", 100, lambda n: "/v1/channels?limit=100")
    yield read("list of 1000 channels", WIDE, lambda n: f"/v1/channels?limit={WIDE}&channel_prefix=room-1")
    yield read("export of a channel", LONG, lambda n: at("long", "/messages:export"))
    yield from (sync(10, 1), sync(200, 1), sync(200, 20))
    for title, body in (("in a room", channel("long", from_uid="user-1")), ("everywhere", {"from_uid": "user-1"})):
        for verb in ("count", "export"):
            yield Work(
                f"{verb} of a user {title}", LONG // 5, lambda n, v=verb, b=body: ("POST", f"/v1/messages:{v}", b)
            )
    yield Work("send", 1, lambda n: ("POST", at(room(n), "/messages"), message(n)))
    yield Work("send of 100 kB", 1, lambda n: ("POST", at("large", "/messages"), message(n, 100000)), 500)
    yield from (batch(count, is_spread) for is_spread in (False, True) for count in (10, 200))
    yield Work(
        "edit", 1, lambda n: ("PUT", at("long", f"/messages/{n + 1}"), {"payload": "new", "expected_version": 1}), 4000
    )
    yield Work("delete of one message", 1, lambda n: ("DELETE", at("long", f"/messages/{4001 + 2 * n}"), None), 2000)
    yield Work(
        "delete of 100",
        100,
        lambda n: ("POST", at("long", "/deletes"), {"start_seq": 8001 + 110 * n, "end_seq": 8100 + 110 * n}),
        100,
    )
    yield read("deletes of a channel", 100, lambda n: at("long", "/deletes?limit=100"))
    yield read("deletes of all channels", 100, lambda n: "/v1/deletes?limit=100")


def fill(cluster: Nodes, messages: int) -> None:
    cluster.wait_spread()
    cluster.chat("--mix", "append=100", "-c", 4, "-b", 1000, "-n", messages // 1000)
    for first in range(0, LONG, 200):
        body = {"messages": [message(k) for k in range(first, first + 200)]}
        cluster.node(1).insist("POST", at("long", "/messages:batch"), body, expect=200)
    cluster.flush()
    cluster.settle_tables()


def cpu_s(cluster: Nodes) -> float:
    children = resource.getrusage(resource.RUSAGE_CHILDREN)
    return float(sum(map(own_cpu_s, cluster.pids()))) + children.ru_utime + children.ru_stime


def measure_route(cluster: Nodes, work: Work, seconds: float) -> float:
    """Returns the CPU seconds of a request. The first half of the time is a warm-up."""
    numbers = itertools.count()
    with contextlib.ExitStack() as stack:
        connections = [stack.enter_context(node.connect(60)) for node in cluster.nodes]
        for _ in range(2):
            before, end, count = cpu_s(cluster), time.monotonic() + seconds / 2, 0
            while count < work.most // 2 and (count < len(connections) or time.monotonic() < end):
                number = next(numbers)
                reply = connections[number % len(connections)].ask(*work.request(number))
                lib.check(reply.status < 300, f"{work.title}: {reply}")
                count += 1
    return (cpu_s(cluster) - before) / count


def measure_tool(cluster: Nodes, folder: str, words: list[str]) -> float:
    before = cpu_s(cluster)
    lib.run([os.path.join(folder, "lethectl"), *words, "-s", cluster.servers()], 3600)
    cluster.settle_tables()
    return cpu_s(cluster) - before


def show(title: str, items: int, costs: list[float]) -> None:
    against = [f"{1e6 * costs[1]:,.0f}", f"{costs[0] / costs[1]:.2f}"] if len(costs) > 1 else []
    print_row([title, f"{1e6 * costs[0]:,.0f}", f"{1e6 * costs[0] / items:,.2f}", *against])


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--against", help="bin folder of the other build")
    parser.add_argument("--messages", type=int, default=1000000)
    parser.add_argument("--seconds", type=float, default=3)
    parser.add_argument("--only", default="", help="measure what has one of these words in its title")
    options = parser.parse_args()
    folders = [lib.BIN] + ([options.against] if options.against else [])

    def is_wanted(title: str) -> bool:
        return any(word in title for word in options.only.split(","))

    print_setup()
    print_table(["CPU µs", "request", "item", *["other build", "ratio"] * bool(options.against)])
    with contextlib.ExitStack() as stack:
        clusters = [stack.enter_context(Nodes(program=os.path.join(folder, "lethed"))) for folder in folders]
        for cluster in clusters:
            fill(cluster, options.messages)
        scratch = stack.enter_context(tempfile.TemporaryDirectory(prefix="bench-routes-"))
        files = [os.path.join(scratch, str(number)) for number in range(len(folders))]

        if is_wanted("lethectl"):
            for title, words in (("backup", ["backup", "--file"]), ("export", ["export", "--all", "--file"])):
                costs = [measure_tool(c, d, [*words, f"{f}.{title}"]) for c, d, f in zip(clusters, folders, files)]
                show(f"lethectl {title}", options.messages + LONG, costs)
            costs = []
            for folder, file in zip(folders, files):
                with Nodes(program=os.path.join(folder, "lethed")) as empty:
                    costs.append(measure_tool(empty, folder, ["import", f"{file}.export", "-q"]))
            show("lethectl import", options.messages + LONG, costs)

        for work in all_work():
            if is_wanted(work.title):
                show(work.title, work.items, [measure_route(cluster, work, options.seconds) for cluster in clusters])
    return 0


if __name__ == "__main__":
    sys.exit(main())
