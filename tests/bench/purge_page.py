# SPDX-License-Identifier: Apache-2.0
"""The workload and the targets of bench-purges, and its section of docs/benchmarks.md."""
import statistics

from .erasure_page import PURGES_IN_DEADLINE
from .erasure_stores import ROOMS_OF_USER

FULL_MILLIONS, ROOMS = 3.56, 40000
QUIET_SENDS, BUSY_SENDS, CHANGES = 4860, 500000, 98  # between two routine purges
MANY_DELETES = 50000
WARM_UP_PURGES = 4  # after a bulk load, the first purges also make the upper levels small


def later(costs):
    return statistics.mean(costs[WARM_UP_PURGES:])


def rows(run):
    """Returns the title, the MB and the target of each row."""
    retention_mb = statistics.mean(run["retention_mb"][1:])
    return [
        ("the bulk load", run["load_mb"], None),
        (f"the first {WARM_UP_PURGES} routine purges after it, together", sum(run["recent_mb"][:WARM_UP_PURGES]), None),
        (f"a later routine purge, after {CHANGES} changes of new messages", later(run["recent_mb"]), 25),
        ("the most expensive of these", max(run["recent_mb"][WARM_UP_PURGES:]), None),
        ("a later routine purge, if a tenth of the messages are old", later(run["old_mb"]), 50),
        ("the most expensive of these", max(run["old_mb"][WARM_UP_PURGES:]), None),
        (f"a routine purge of one new message, after {BUSY_SENDS:,} sends", run["busy_purge_mb"], None),
        ("what each old message adds to a purge on such a node", run["busy_change_mb"], 10),
        (f"a routine purge after {MANY_DELETES:,} deletes of messages of any age", run["many_mb"], None),
        (f"a routine purge after the oldest {QUIET_SENDS:,} messages have expired", retention_mb, None),
        (f"the same in a day, at {PURGES_IN_DEADLINE:.2f} purges", PURGES_IN_DEADLINE * retention_mb, None),
        ("the first two erasures after the bulk load, together", run["first_erasures_mb"], None),
        (f"a later erasure of a user with old messages in {ROOMS_OF_USER} rooms", run["user_mb"], None),
        ("a later erasure of one old message", run["message_mb"], None),
    ]


def is_missed(mb, target):
    return target is not None and mb > target


def misses_a_target(run):
    return any(is_missed(mb, target) for _, mb, target in rows(run))


def table(run):
    lines = [
        f"| {title} | {mb:,.{int(mb < 10)}f}{' (**missed**)' * is_missed(mb, target)} | {target or ''} |"
        for title, mb, target in rows(run)
    ]
    return ["| | MB written | at most |", "|---|--:|--:|", *lines]


def page_lines(report):
    run = report["run"]
    about = f"""\
## What a purge writes

One node stores {run["messages"]:,} messages in {ROOMS:,} rooms, which make {run["store_mb"]:,.0f} MB of tables.
It gets {QUIET_SENDS:,} sends between two purges, unless a row says otherwise. A *change* is a delete or an edit.

The figures count all that the node writes during a purge, and in the compactions that follow it. So they include the
merging of the new messages. For a *later* routine purge, they are the mean of {len(run["recent_mb"]) - WARM_UP_PURGES}.
"""
    return [about, *table(run), ""]
