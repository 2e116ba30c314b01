# SPDX-License-Identifier: Apache-2.0
"""Presents the figures of erasures.py as a section of docs/benchmarks.md.

A report has one result for each size of the store and for each comparison. They can come from different runs, so each
has its own `origin`. A ratio never combines two results.
"""
from . import chat
from .erasure_stores import ROOMS, ROOMS_OF_USER
from .erasures import COMPARISONS, PERIOD_S, RATE

PURGES_IN_DEADLINE = 1 / 0.7  # a short routine purge is due after 70 % of erasure.deadline
QUIET_CHAT = ("chat_none", "chat_between", "chat_before_forget")


class NotMeasured(Exception):
    """A cell needs a phase that the run has left out."""


class Phases(dict):
    def __missing__(self, name):
        raise NotMeasured(name)


# ---- cells -----------------------------------------------------------------------------------------
def extra_mb(run, name):
    """What a phase has written beyond its workload."""
    quiet = run["chat_none" if name.startswith(("chat", "routine")) else "none"]
    return run[name]["mb"] - quiet["usual_mb_per_s"] * run[name]["seconds"]


def mb_of_erasure(run, name):
    return extra_mb(run, name) / run[name]["erasures"]


def long_run_rows(result):
    """For each frequency of erasures: the messages between two, the MB that one writes, and the MB that it adds to the
    long run without erasures."""
    mb_of_message = result["without"]["mb"] / result["without"]["messages"]
    return [(run["messages"], run["erasure_mb"], run["mb"] - mb_of_message * run["messages"]) for run in result["with"]]


def routine_ratio(run):
    """The bytes that the routine purges write within one erasure.deadline, relative to the size of the tables."""
    return PURGES_IN_DEADLINE * extra_mb(run, "routine") / (1000 * run["routine"]["before"]["gb"])


def quiet_p99_ms(run, name):
    """The p99 of the same workload without erasures and purges. The first phase of the real chat can still be slow from
    the new rule, which would flatter all others. So the best of its quiet phases counts."""
    names = QUIET_CHAT if name.startswith(("chat", "routine")) else ("none",)
    return min(run[quiet]["p99_ms"] for quiet in names if quiet in run or quiet == names[0])


def p99_ratio(run, name):
    return run[name]["p99_ms"] / quiet_p99_ms(run, name)


# ---- tables: each maps the title of a row to a function that makes the cell for a run ---------------
def figure(name, key, digits=1):
    return lambda run: f"{run[name][key]:,.{digits}f}"


def cost_rows(title, name):
    return {
        f"{title}: MB written": lambda run: f"{mb_of_erasure(run, name):,.0f}",
        f"{title}: seconds until the certificate": figure(name, "wait_s"),
    }


def p99_row(title, name):
    return {f"p99 of sends {title}, ms": lambda run: f"{run[name]['p99_ms']:.1f} ({p99_ratio(run, name):.1f} x)"}


def rate_rows(title, name):
    return {
        f"{kind} per second {title}": lambda run, kind=kind: f"{run[name]['per_s'][kind]:,.0f}"
        for kind in ("sends", "expiries")
    }


def file_rows(name):
    return {
        f"{title} {moment} the purge": lambda run, moment=moment, kind=kind: f"{run[name][moment][kind]:,}"
        for kind, title in (("tables", "data files"), ("open_files", "open files and sockets"))
        for moment in ("before", "after")
    }


def load_row(*names):
    def highest(run):
        loads = [run[name]["load"] for name in names if name in run]
        if not loads:
            raise NotMeasured(names)
        return f"{max(loads):.1f}"

    return {"highest load average of the machine": highest}


RATIOS = {
    "bytes written to erase a user in the realistic chat, relative to the simple chat": lambda run: (
        f"{mb_of_erasure(run, 'chat_user') / mb_of_erasure(run, 'user'):.1f} x"
    ),
    "wait for a certificate during a routine purge, relative to other times": lambda run: (
        f"{run['routine_user']['wait_s'] / run['chat_user']['wait_s']:.1f} x"
    ),
    "bytes written by a day's routine purges, relative to the store's size": lambda run: f"{routine_ratio(run):.1f} x",
}
PLAIN = {
    **cost_rows("erasing a message", "message"),
    **cost_rows("erasing a user", "user"),
    "the first two erasures after filling the store: MB written by both": lambda run: f"{extra_mb(run, 'first'):,.0f}",
    "p99 of sends without erasures, ms": figure("none", "p99_ms"),
    **p99_row("while messages are erased", "message"),
    **p99_row("while users are erased", "user"),
    **load_row("none", "message", "user"),
}
REAL_CHAT = {
    **cost_rows("erasing a user", "chat_user"),
    **cost_rows("the first erasure after a pause", "chat_rare"),
    "length of that pause, seconds": figure("chat_none", "seconds", 0),
    **cost_rows("erasing a user and their rooms, after a pause", "chat_forget"),
    "p99 of sends without erasures, ms": lambda run: f"{quiet_p99_ms(run, 'chat_user'):.1f}",
    **p99_row("while users are erased", "chat_user"),
    **rate_rows("without erasures", "chat_none"),
    **rate_rows("while users are erased", "chat_user"),
    **load_row("chat_none", "chat_user"),
}
ROUTINE = {
    "deletes whose bytes the purge had to remove": figure("routine", "pending_deletes", 0),
    "size of the data files, MB": lambda run: f"{1000 * run['routine']['before']['gb']:,.0f}",
    "MB written": lambda run: f"{extra_mb(run, 'routine'):,.0f}",
    "duration of the purge, seconds": figure("routine", "purge_s", 0),
    **p99_row("during the purge", "routine"),
    **file_rows("routine"),
}
ROUTINE_WITH_ERASURES = {
    "duration of the purge, seconds": figure("routine_user", "purge_s", 0),
    "users erased during the purge": figure("routine_user", "erasures", 0),
    "average wait for a certificate, seconds": figure("routine_user", "wait_s"),
    "longest wait for a certificate, seconds": figure("routine_user", "longest_wait_s"),
    **p99_row("during the purge", "routine_user"),
    **rate_rows("during the purge", "routine_user"),
    **file_rows("routine_user"),
}

ABOUT_PLAIN = "**A simple chat.** In this workload, the node gets only the sends and the erasures."
ABOUT_REAL_CHAT = """\
**A realistic chat.** This workload adds ordinary deletes and edits. Old messages of all rooms expire as fast as new
ones arrive. For each 100 sends, one message is deleted and one is edited.

The table also shows two special cases:

- The first erasure after a *pause*, a time with sends but no erasures. It has more new data to merge.
- An erasure that also removes the user's rooms, including their names. For each room, it rewrites
  [a fixed fraction of the store](reference/sizing.md#what-an-erasure-writes), which matters only in large stores."""
ABOUT_ROUTINE = "**A routine purge.** The realistic chat goes on without erasures, and one routine purge runs."
ABOUT_ROUTINE_WITH_ERASURES = "**Both at once.** Users are erased while a routine purge runs."
ABOUT_RATIOS = f"""\
**Ratios.** These follow from the tables above. By default, a node runs {PURGES_IN_DEADLINE:.1f} routine purges \
a day."""


def title_of(run):
    return f"{run['gb']:.1f} GB" + (f", {run['blocked']:,} blocked users" if run.get("blocked") else "")


def table(introduction, rows, runs):
    """Has a column for each run. Rows that no run has measured are left out, and so is a table without rows."""

    def cell(compute, run):
        try:
            return compute(Phases(run))
        except NotMeasured:
            return "–"

    lines = []
    for row, compute in rows.items():
        cells = [cell(compute, run) for run in runs]
        if set(cells) - {"–"}:
            lines.append(f"| {row} | {' | '.join(cells)} |")
    if not lines:
        return []
    header = f"| size of the store | {' | '.join(map(title_of, runs))} |"
    return [introduction, "", header, "|---" + "|--:" * len(runs) + "|", *lines, ""]


def runs_of(report):
    return sorted((result for name, result in report.items() if name not in COMPARISONS), key=lambda run: run["gb"])


def tables(report):
    """The tables of the stores of all sizes."""
    runs = runs_of(report)
    return [
        *table(ABOUT_PLAIN, PLAIN, runs),
        *table(ABOUT_REAL_CHAT, REAL_CHAT, runs),
        *table(ABOUT_ROUTINE, ROUTINE, runs),
        *table(ABOUT_ROUTINE_WITH_ERASURES, ROUTINE_WITH_ERASURES, runs),
        *table(ABOUT_RATIOS, RATIOS, runs),
    ]


# ---- the page --------------------------------------------------------------------------------------
def origin_lines(report):
    """Names each origin once. If there are several, each lists the results that come from it."""
    titles = {}
    for name, result in report.items():
        origin = tuple(sorted(result["origin"].items()))
        titles.setdefault(origin, []).append(name if name in COMPARISONS else title_of(result))

    lines = []
    for items, names in titles.items():
        origin = dict(items)
        title = "The erasures" + f" ({', '.join(names)})" * (len(titles) > 1)
        lines += chat.origin_lines(title, origin, f"Versions: {origin['versions']}", f"Commit: {origin['commit']}")
    return lines


def result_lines(report):
    """The main figures of the largest store, for the top of the page. Each needs its phase of the real chat."""
    runs = runs_of(report)
    if not runs:
        return []

    run, items = runs[-1], []
    was_busy = "--busy" in run["origin"]["command"]
    if "chat_user" in run:
        items.append(
            f"- With frequent erasures (one every {PERIOD_S} seconds), each writes"
            f" {mb_of_erasure(run, 'chat_user'):,.0f} MB.\n"
            "  The certificate of erasure is ready after"
            f" {run['chat_user']['wait_s']:.1f} seconds."
        )
    if "chat_rare" in run:
        items.append(
            f"- After {run['chat_none']['seconds']:.0f} seconds without an erasure, the next one writes"
            f" {mb_of_erasure(run, 'chat_rare'):,.0f} MB.\n"
            "  It writes more because each erasure must first merge all new data into the existing files."
        )
    if "long-run" in report:
        messages, _, added = long_run_rows(report["long-run"])[0]
        items.append(
            "- Counted against [a long run](#what-an-erasure-adds) without erasures, one erasure in every"
            f" {messages:,} sends adds {added:,.0f} MB.\n"
            f"  That test has a store of {report['long-run']['gb']:.1f} GB, and only sends."
        )
    if "routine" in run:
        items.append(
            "- After ordinary deletes and expiry, routine purges remove the bytes later. They run every 17 hours\n"
            f"  by default, which here writes {routine_ratio(run):.1f} times the size of the store each day."
        )
    if not items:
        return []

    return [
        "**[Erasures](#erasures-during-sends).**",
        f"In this test, each erasure removes what one user wrote in {ROOMS_OF_USER} rooms.",
        f"The node stores {run['gb']:.1f} GB, and gets {RATE:,} sends a second while old messages expire.",
        *(["Other programs ran on the machine, so the times are on the high side."] if was_busy else []),
        "",
        *items,
        "",
    ]


INTRODUCTION = f"""\
This benchmark measures how much erasures and routine purges write, and how they delay sends.
[Sizing](reference/sizing.md#erasures) explains what the costs depend on, and estimates them for larger stores.

The benchmark fills the store of one node with large messages that do not compress. The node then gets {RATE:,} sends a
second, in {ROOMS:,} rooms. Meanwhile, the benchmark erases either single messages, or users who each wrote in
{ROOMS_OF_USER} rooms. The erasures run one at a time, and start at least {PERIOD_S} seconds apart.

In the tables:

- *MB written* leaves out the logs of the sends. It includes merging that the node would otherwise do later.
  [What an erasure adds](#what-an-erasure-adds) is counted against a long run.
- The factor in parentheses after a p99 compares it with the same workload without erasures and purges.
- The *load average* shows how busy [the machine](#how-the-benchmarks-ran) was. Where it is far above the
  number of cores, the machine was overloaded: trust the bytes more than the times.
"""
ABOUT_BLOCKED = """\
Lethe keeps the name of each user whom an erasure has blocked. This table compares erasures with and without many such
names. It comes from a separate run of the simple chat."""


def long_run_lines(result):
    without = result["without"]
    return [
        "### What an erasure adds",
        "",
        "An erasure merges new data into the existing files, which the node would otherwise do later. It also changes",
        "what later merges cost. So this test counts all writes, against a long run without erasures.",
        "",
        f"Two copies of a store of {result['gb']:.1f} GB get the same {without['parts'] * without['messages']:,}"
        " messages in batches.",
        f"The copy without erasures writes {1e6 * without['mb'] / without['messages']:,.0f} bytes for each message. The"
        " other erases users at equal intervals,",
        "first rarely and then frequently. Merges are few and large, so the last column is a rough figure.",
        "",
        "| messages between two erasures | MB written during an erasure | MB that an erasure adds |",
        "|--:|--:|--:|",
        *(f"| {' | '.join(f'{value:,.0f}' for value in row)} |" for row in long_run_rows(result)),
        "",
    ]


def blocked_lines(result):
    return [
        "### Blocked users",
        "",
        *table(ABOUT_BLOCKED, PLAIN, result["runs"]),
    ]


def bulk_lines(result):
    written, cpu = (result["erased"][key] / result["untouched"][key] for key in ("mb", "cpu_s"))
    return [
        "### A bulk load after erasures",
        "",
        "This test measures how erasures change the cost of later writes. It takes two copies of a store, and erases",
        f"users in one of them. Then it adds {result['gb']:g} GB of messages to each. Compared with the other copy,",
        f"the one with erasures needs {written:.2f} times the disk writes for that, and {cpu:.2f} times the CPU time.",
        "",
    ]


def postgresql_lines(result):
    lines = [
        "### An erasure in PostgreSQL",
        "",
        f"PostgreSQL has {result['gb']:.1f} GB of the same large messages, and no other load. One message is deleted.",
        "Then each statement below runs, followed by a checkpoint. After each, the benchmark searches PostgreSQL's",
        "tables and its write-ahead log for the text of that message.",
        "",
        "| statement | MB written | the text is still in |",
        "|---|--:|---|",
    ]
    for step in result["steps"]:
        places = " and ".join(f"the {kind}" for kind in step["left_in"]) or "no file"
        lines.append(f"| `{step['statement']}` | {step['mb']:,.1f} | {places} |")
    return lines + [
        "",
        "`VACUUM FULL` locks the table against reads and writes while it runs.",
        "",
    ]


def page_lines(report):
    lines = ["## Erasures during sends", "", INTRODUCTION, *tables(report)]
    for name, lines_of in zip(COMPARISONS, (long_run_lines, blocked_lines, bulk_lines, postgresql_lines)):
        if name in report:
            lines += lines_of(report[name])
    return lines
