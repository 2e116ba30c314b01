# SPDX-License-Identifier: Apache-2.0
"""What the operator sees: findings on standard output, and progress on standard error. Neither has a message's text."""
import collections
import datetime
import sys
import time

EXAMPLES = CAUSES = 10  # printed for a room


class Refusal(Exception):
    """The command, or the work on one room, cannot go on. The text says why."""


def printable(text: str) -> str:
    """Ids of rooms and messages may be chosen by users, and must not control the terminal."""
    return "".join(one if one.isprintable() else ascii(one)[1:-1] for one in text)


def counted(count: int, noun: str) -> str:
    return f"{count:,} {noun}{'' if count == 1 else 's'}"


class Findings:
    """What is wrong with the messages of one room: how many have each cause, and the first of them."""

    def __init__(self) -> None:
        self.counts: collections.Counter[str] = collections.Counter()
        self.examples: dict[str, list[str]] = collections.defaultdict(list)

    def add(self, cause: str, example: str) -> None:
        if cause not in self.counts and len(self.counts) >= CAUSES:
            cause = "other causes"
        self.counts[cause] += 1
        if self.counts[cause] <= EXAMPLES:
            self.examples[cause].append(example)

    def lines(self) -> list[str]:
        return [
            f"{cause}: {', '.join(self.examples[cause])}" + (f", and {count - EXAMPLES:,} more" * (count > EXAMPLES))
            for cause, count in self.counts.items()
        ]


class Progress:
    """The progress of one pass over the rooms. A room weighs as much as its messages, and a little more."""

    ROOM_WEIGHT = 50

    def __init__(self) -> None:
        self.is_terminal = sys.stderr.isatty()
        self.interval = 0.5 if self.is_terminal else 10
        self.begin("", 0, 0)

    def begin(self, verb: str, rooms: int, messages: int) -> None:
        self.verb, self.rooms, self.total = verb, rooms, messages + rooms * self.ROOM_WEIGHT
        self.rooms_done = self.done = self.room_size = 0
        self.done_in_room = 0.0
        self.began = self.shown = time.monotonic()

    def begin_room(self, messages: int) -> None:
        self.room_size = messages

    def advance(self, messages: float) -> None:
        self.done_in_room = min(self.done_in_room + messages, self.room_size)
        now, done = time.monotonic(), self.done + self.done_in_room
        if now - self.shown < self.interval or done == 0:
            return
        self.shown = now
        left = datetime.timedelta(seconds=round((now - self.began) * (self.total - done) / done))
        line = f"{self.verb}: {self.rooms_done:,} of {self.rooms:,} rooms, {done / self.total:.0%}, {left} left"
        print(f"\r{line}\x1b[K" if self.is_terminal else line + "\n", end="", file=sys.stderr, flush=True)

    def end_room(self) -> None:
        self.rooms_done += 1
        self.done += self.room_size + self.ROOM_WEIGHT
        self.done_in_room = self.room_size = 0
        self.advance(0)

    def clear(self) -> None:
        if self.is_terminal:
            print("\r\x1b[K", end="", file=sys.stderr, flush=True)

    def say(self, line: str) -> None:
        self.clear()
        print(printable(line), flush=True)
