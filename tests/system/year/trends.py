# SPDX-License-Identifier: Apache-2.0
"""The figures of each audit, and whether they stay flat. The load is steady, so none may grow with the age."""
import collections
import statistics

from tests.lib import check

# kind: (factor, least increase). A figure has grown if it exceeds both. A figure's name begins with its kind.
LIMITS = {
    "rows": (1.6, 40),
    "KiB of backups": (1.6, 100),
    "KiB of tables": (1.6, 500),
    "MiB on disk": (1.5, 32),
    "log lines": (2, 20),
    "MiB of memory": (1.25, 12),
    "open files": (1.3, 24),
    "threads": (1.3, 64),  # a node starts as many read threads as it needs, up to 64
    "CPU us": (2, 300),
}
OF_A_PROCESS = ("MiB of memory", "open files", "threads")
WARM_DAYS = 60  # the rules and the delete log have then been at their full size for a while


class DedupRows:
    """Checks that each row that recognizes a retry expires.

    Their number says nothing. A leader looks for old rows once in a real minute, so the faster the days pass, the more
    rows there are. Their age is therefore counted in *rounds*, each of which is long enough by both clocks."""

    ROUND_SECONDS, ROUND_DAYS = 65, 2
    # A leader first closes the generation of a row, and later removes it. Each step can need one round to become due,
    # and another to be noticed. One more round allows for a fault.
    ROUNDS_MAX = 5

    def __init__(self):
        self.rounds = 0
        self.round_began = None  # (day, real seconds)
        self.first_round = {}  # for each row

    def add(self, day, seconds, rows):
        """rows: the identities of all rows that exist now. seconds: by the monotonic clock."""
        if self.round_began:
            began_on, began_at = self.round_began
            if day - began_on < self.ROUND_DAYS or seconds - began_at < self.ROUND_SECONDS:
                return
        self.rounds += 1
        self.round_began = day, seconds

        self.first_round = {row: self.first_round.get(row, self.rounds) for row in rows}
        late = sorted(row for row, first in self.first_round.items() if self.rounds - first >= self.ROUNDS_MAX)
        check(not late, f"{len(late)} dedup rows do not expire, such as {late[:3]}")


class Trends:
    def __init__(self):
        self.figures = collections.defaultdict(dict)  # name: {day: value}

    def add(self, day, name, value):
        self.figures[name][day] = value

    def grown(self, started_on):
        """Returns {name: a sentence} for each figure whose last third is clearly above its first.

        started_on: the day of the last start of the node whose process is measured."""
        found = {}
        for name, by_day in self.figures.items():
            kind = next(kind for kind in LIMITS if name.startswith(kind))
            first_day = max(WARM_DAYS, started_on + 14) if kind in OF_A_PROCESS else WARM_DAYS
            values = [value for day, value in sorted(by_day.items()) if day >= first_day]
            third = len(values) // 3
            check(third >= 3, f"too few audits have measured {name}")

            early, late = statistics.median(values[:third]), statistics.median(values[-third:])
            factor, least = LIMITS[kind]
            if late > early * factor and late - early > least:
                found[name] = f"{name} grew from {early:.0f} to {late:.0f}"
        return found

    def report(self):
        """A table with the median of each figure in each month."""
        lines = []
        for name, by_day in sorted(self.figures.items()):
            months = collections.defaultdict(list)
            for day, value in by_day.items():
                months[int(day / 30.5)].append(value)
            cells = [
                f"{statistics.median(months[at]):7.0f}" if at in months else "      -" for at in range(max(months) + 1)
            ]
            lines.append(f"     {name:28}" + "".join(cells))
        return "\n".join(lines)
