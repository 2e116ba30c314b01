# SPDX-License-Identifier: Apache-2.0
"""Drivers: threads that act as clients until stop(). A seed selects what they do.

  senders   append (single, batches, some with expected_last_seq), and read pages and a channel's counters
  deleters  do the same, and also delete in every form, sometimes as a dry run
  retriers  repeat sends with their client_msg_no, through other nodes, also after deletes
  clearers  delete all messages of a channel, and use it again

The seed fixes the requests of a driver, but not their timing. The same seed therefore does not always
repeat a failure.
"""
import collections
import random
import threading
import time

from . import history as hist
from .checks import PATIENCE, Failure
from .client import Client

RETRY_AFTER = 0.05
TIMESTAMPS = 200


class Shared:
    """What the drivers of a load know about the channels."""

    def __init__(self, channels, slot_count):
        self.channels, self.slot_count = channels, slot_count
        self.last_seq = {channel: 0 for channel in channels}
        # Times of the newest acknowledged messages, for deletes by age.
        self.timestamps = {channel: collections.deque(maxlen=TIMESTAMPS) for channel in channels}

    def saw(self, channel, record):
        seqs = record.get("seqs") or [record.get("last_seq") or 0]
        self.last_seq[channel] = max(self.last_seq[channel], *seqs)
        self.timestamps[channel].extend(
            result["timestamp"] for result in record.get("results") or [] if result["timestamp"]
        )


class Driver(threading.Thread):
    def __init__(self, load, name, seed, step):
        super().__init__(name=name, daemon=True)
        self.load, self.step = load, step
        self.random = random.Random(seed)
        self.client = Client(load.history, name, load.shared.slot_count)
        self.attempts = 0
        self.problem = None
        self.pending = []  # of a retrier: (channel, sender, number, seq) that may be retried

    def run(self):
        try:
            while not self.load.stopping.is_set():
                begun = time.monotonic()
                self.step(self)
                pause = self.load.interval * self.random.uniform(0.5, 1.5)
                self.load.stopping.wait(max(0.0, pause - (time.monotonic() - begun)))
        except Exception as problem:
            self.problem = problem
        finally:
            self.client.close()

    # ---- choices ---------------------------------------------------------------------------------
    def node(self):
        nodes = self.load.nodes
        if self.load.pinned is not None:
            return self.load.pinned
        return self.random.choice(nodes)

    def channel(self):
        return self.random.choice(self.load.shared.channels)

    def last(self, channel):
        return self.load.shared.last_seq[channel]

    def saw(self, channel, record):
        ended = hist.outcome(record["status"], record["code"])
        if ended == "done":
            self.load.shared.saw(channel, record)
        elif ended == "refused" and record["status"] in (None, 429, 503):
            self.load.stopping.wait(RETRY_AFTER)
        return record

    def reason(self):
        self.attempts += 1
        return f"{self.client.name}/d{self.attempts}"

    # ---- senders and deleters --------------------------------------------------------------------
    def step_log(self):
        channel, dice = self.channel(), self.random.random()
        if dice < 0.55:
            expected = self.last(channel) if self.random.random() < 0.05 else None
            self.saw(channel, self.client.append(self.node(), channel, expected=expected))
        elif dice < 0.65:
            self.saw(
                channel, self.client.batch(self.node(), channel, self.random.randint(2, 12), self.random.random() < 0.5)
            )
        else:
            self.read(channel)

    def step_delete(self):
        if self.random.random() < 0.15:
            self.delete(self.channel())
        else:
            self.step_log()

    def read(self, channel):
        last = self.last(channel)
        window = self.random.choice([(1, None), (max(1, last - 60), None), (1, last or 1), self.some_range(last)])
        consistency = self.random.choices(["linearizable", "local"], [7, 3])[0]
        slot = hist.slot_of(channel[1], self.load.shared.slot_count)
        min_index = None
        if consistency == "local" and self.random.random() < 0.5:
            min_index = self.client.seen.get(slot)
        if self.random.random() < 0.2:
            self.saw(channel, self.client.figures(self.node(), channel, consistency, min_index))
            return
        self.saw(
            channel,
            self.client.read(
                self.node(),
                channel,
                *window,
                limit=self.random.choice([5, 50, 200]),
                descending=self.random.random() < 0.4,
                consistency=consistency,
                min_index=min_index,
            ),
        )

    def some_range(self, last):
        start = self.random.randint(1, max(1, last))
        return start, min(max(1, last), start + self.random.choice([0, 1, 5, 30, 150]))

    def some_time(self, channel):
        """A time some seconds ago, or exactly the time of a message, which is then not deleted."""
        known = self.load.shared.timestamps[channel]
        if known and self.random.random() < 0.5:
            return known[self.random.randrange(len(known))]
        return int((time.time() - self.load.seconds_back) * 1000)

    def delete(self, channel):
        last, shape = self.last(channel), self.random.randrange(9)
        if shape == 0:
            form = {"seqs": sorted({self.random.randint(1, max(1, last)) for _ in range(6)})}
        elif shape == 1:
            form = {"ranges": [list(self.some_range(last)) for _ in range(3)]}
        elif shape == 2:
            form = {"start_seq": 1, "end_seq": max(1, last // 8)}
        elif shape == 3:
            form = {"keep": max(20, last * 3 // 4)}
        elif shape == 4:
            form = {"before": self.some_time(channel)}
        elif shape == 5:  # the end of the channel: later messages must not reuse these seqs
            form = dict(zip(("start_seq", "end_seq"), (max(1, last - 3), max(1, last))))
        elif shape == 6 and self.random.random() < 0.15:
            form = {"keep": 0}
        elif shape == 7:  # beyond the end: shortened or refused
            form = {"start_seq": max(1, last - 3), "end_seq": last + self.random.randint(1, 20)}
        else:
            form = dict(zip(("start_seq", "end_seq"), self.some_range(last)))
        is_bounded = self.random.random() < 0.3
        self.saw(
            channel,
            self.client.delete(
                self.node(), channel, form, self.reason(), clamp=not is_bounded, dry_run=self.random.random() < 0.15
            ),
        )

    # ---- retriers --------------------------------------------------------------------------------
    def step_retry(self):
        if self.pending and self.random.random() < 0.6:
            channel, sender, number, seq = self.random.choice(self.pending)
            if seq and self.random.random() < 0.3:
                self.saw(channel, self.client.delete(self.node(), channel, {"seqs": [seq]}, self.reason()))
            self.send_again(channel, sender, number)
            if len(self.pending) > 40:
                self.pending.pop(0)
            return
        channel, number = self.channel(), self.client.new_number()
        record = self.saw(channel, self.client.append(self.node(), channel, number))
        seq = record["seqs"][0] if record.get("seqs") else None
        self.pending.append((channel, self.client.name, number, seq))
        if hist.outcome(record["status"], record["code"]) == "unknown":
            self.send_again(channel, self.client.name, number)

    def send_again(self, channel, sender, number):
        self.saw(channel, self.client.append(self.node(), channel, number, sender))

    # ---- clearers --------------------------------------------------------------------------------
    def step_churn(self):
        channel = self.channel()
        for _ in range(self.random.randint(1, 6)):
            self.saw(channel, self.client.append(self.node(), channel))
        self.read(channel)
        self.saw(channel, self.client.delete(self.node(), channel, {"keep": 0}, self.reason()))
        self.read(channel)


# For each workload: the step that its drivers repeat, and its part of their seeds. Changing that part changes the
# requests of every seed.
WORKLOADS = {
    "senders": (Driver.step_log, "W1"),
    "deleters": (Driver.step_delete, "W2"),
    "retriers": (Driver.step_retry, "W6"),
    "clearers": (Driver.step_churn, "W7"),
}


class Load:
    """A running set of drivers. `counts`: the number of drivers of each workload, as in senders=2, deleters=4."""

    def __init__(self, nodes, history, seed, rate=300, channels=10, slot_count=4, name="c", pinned=None, **counts):
        self.nodes, self.history, self.pinned = nodes, history, pinned
        self.stopping = threading.Event()
        self.interval = sum(counts.values()) / rate
        self.seconds_back = 5.0
        self.shared = Shared([(2, f"{name}-room-{i}") for i in range(channels)], slot_count)
        self.drivers = []
        for workload, count in counts.items():
            step, salt = WORKLOADS[workload]
            for i in range(count):
                self.drivers.append(Driver(self, f"{name}-{workload}.{i}", f"{seed}/{salt}/{i}", step))

    def start(self):
        for driver in self.drivers:
            driver.start()
        return self

    def stop(self):
        """Stops the drivers. Raises an exception that occurred in one of them."""
        self.stopping.set()
        for driver in self.drivers:
            driver.join(PATIENCE)
            if driver.is_alive():
                raise Failure(f"driver {driver.name} is blocked in a call")
        for driver in self.drivers:
            if driver.problem is not None:
                raise driver.problem
        return self
