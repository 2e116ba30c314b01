# SPDX-License-Identifier: Apache-2.0
"""bench-aged: compares the cost of requests in an old channel and in a new one with as many messages.

    python3 -m tests.bench.aged [front] [end] [second] [edits] [--deleted N] [--rounds N]

front, end  N messages (1 million) were deleted from the front or from the end, 90 at a time, as retention does
second      every second one of 2 N messages was deleted
edits       the newest 50 messages were edited N / 10 times

Each case has a node of its own, and asks for no compaction. A cell is the CPU time of the node for a request in the old
channel, divided by that in the new one: the median of the rounds, then the lowest and the highest ratio.
"""
import argparse
import concurrent.futures
import statistics
import time

from tests import lib

from .report import print_row, print_setup, print_table

LIVE, STEP, REPEATS = 1000, 90, 20


class Channel:
    def __init__(self, node, name):
        self.node, self.name, self.path = node, name, f"/v1/channels/2/{name}"
        self.link = None
        self.gone = None  # a deleted seq

    def ask(self, method, path, body=None, expect=200):
        return self.link.ask(method, path if path.startswith("/v1") else self.path + path, body, expect=expect)

    def in_parallel(self, lists):
        """Sends each list of requests on a connection of its own."""

        def send(requests):
            with self.node.connect(120) as link:
                for method, path, body in requests:
                    link.ask(method, self.path + path, body, expect=200)

        with concurrent.futures.ThreadPoolExecutor(len(lists)) as pool:
            list(pool.map(send, lists))

    def fill(self, count):
        body = {"messages": [{"payload": "hello", "from_uid": self.name}] * 1000}
        self.in_parallel([[("POST", "/messages:batch", body)] * (count // 1000)])

    def delete(self, lists):
        self.in_parallel(
            [
                (
                    ("POST", "/deletes", {"ranges": [{"start_seq": a, "end_seq": b} for a, b in ranges]})
                    for ranges in lists
                )
            ]
        )

    def sync(self, **reader):
        item = {"channel_type": 2, "channel_id": self.name, **reader}
        return self.ask("POST", "/v1/channels:sync", {"channels": [item], "newest": 20}).json["channels"]

    def look(self):
        """Finds the seqs that the requests use."""
        self.link = lib.Connection(self.node.port, 120)
        oldest = self.ask("GET", "/messages?after_seq=0&limit=500").json["messages"]
        newest = self.ask("GET", "/messages?order=desc&limit=100").json["messages"]
        self.oldest = [message["message_seq"] for message in oldest]
        self.newest, self.unread_from = newest[0]["message_seq"], newest[-1]["message_seq"]
        self.middle = (self.oldest[0] + self.newest) // 2
        self.time_ms = oldest[-1]["timestamp"]
        self.position = self.sync()[0]["position"]


def age(case, old, new, count):
    steps = [(first, min(first + STEP - 1, count)) for first in range(1, count + 1, STEP)]
    old.fill({"second": 2 * count, "edits": LIVE}.get(case, count + LIVE))
    new.fill(count if case == "second" else LIVE)
    new.delete([[(1, 1)]])
    new.gone, old.gone = 1, {"front": count, "end": LIVE + 1, "second": 2 * count - 1, "edits": 1}[case]
    if case == "front":
        old.delete([step] for step in steps)
    elif case == "end":
        old.delete([(LIVE + first, LIVE + last)] for first, last in reversed(steps))
    elif case == "second":
        old.delete([(seq, seq) for seq in range(first, first + 1000, 2)] for first in range(1, 2 * count, 1000))
    else:
        old.delete([[(1, 1)]])
        old.in_parallel(
            [
                [
                    ("PUT", f"/messages/{LIVE - n}", {"payload": f"text {version}", "expected_version": version})
                    for version in range(1, count // 500 + 1)
                ]
                for n in range(50)
            ]
        )


REQUESTS = {
    "channel": lambda c: c.ask("GET", ""),
    "message": lambda c: c.ask("GET", f"/messages/{c.newest}"),
    "deleted message": lambda c: c.ask("GET", f"/messages/{c.gone}", expect=410),
    "seqs": lambda c: c.ask("GET", f"/messages?seqs={c.oldest[0]},{c.gone},{c.newest}"),
    "oldest page": lambda c: c.ask("GET", "/messages?after_seq=0&limit=50"),
    "newest page": lambda c: c.ask("GET", "/messages?order=desc&limit=50"),
    "page since": lambda c: c.ask("GET", f"/messages?since={c.time_ms}&limit=50"),
    "page until": lambda c: c.ask("GET", f"/messages?until={c.time_ms}&order=desc&limit=50"),
    "client_msg_no": lambda c: c.ask("GET", "/messages?client_msg_no=none"),
    "sync, unchanged": lambda c: c.sync(position=c.position),
    "sync, 100 unread": lambda c: c.sync(read_seq=c.unread_from),
    "sync, half unread": lambda c: c.sync(read_seq=c.middle),
    "dry run, all": lambda c: c.ask("POST", "/deletes", {"keep": 0, "dry_run": True}),
    "dry run, keep": lambda c: c.ask("POST", "/deletes", {"keep": 100, "dry_run": True}),
    "search of an expiry": lambda c: c.ask("POST", "/deletes", {"before": str(c.time_ms + 1), "dry_run": True}),
    "delete of the oldest": lambda c: c.ask("DELETE", f"/messages/{c.oldest.pop(0)}"),
    "send": lambda c: c.ask("POST", "/messages", {"payload": "hello"}, expect=201),
}


def measure(case, count, rounds):
    """The ratios of each request."""
    with lib.Daemon("--cluster-slot-count=1", "--log-level=warn") as node:
        clock = (~node.process.pid << 3) | 2  # the CPU clock of that process
        old, new = Channel(node, "old"), Channel(node, "new")
        age(case, old, new, count)

        def cpu_s(request, channel):
            before = time.clock_gettime(clock)
            for _ in range(REPEATS):
                request(channel)
            return time.clock_gettime(clock) - before

        old.look()
        new.look()
        return {
            name: [cpu_s(request, old) / cpu_s(request, new) for _ in range(rounds)]
            for name, request in REQUESTS.items()
        }


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("cases", nargs="*", default=["front", "end", "second", "edits"])
    parser.add_argument("--deleted", type=int, default=1000000, help="a multiple of 1,000")
    parser.add_argument("--rounds", type=int, default=7, choices=range(1, 21))
    args = parser.parse_args()
    print_setup()
    results = {case: measure(case, args.deleted, args.rounds) for case in args.cases}
    print_table(["CPU time, old channel / new channel", *results])
    for name in REQUESTS:
        cells = [
            f"{statistics.median(ratios[name]):.1f} ({min(ratios[name]):.1f}-{max(ratios[name]):.1f})"
            for ratios in results.values()
        ]
        print_row([name, *cells])


if __name__ == "__main__":
    main()
