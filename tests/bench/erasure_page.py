# SPDX-License-Identifier: Apache-2.0
"""Presents the figures of erasures.py as a section of docs/benchmarks.md.

A report has one result for each size of the store and for each comparison. They can come from different runs, so each
has its own `origin`. A ratio never combines two results.
"""
from .erasure_stores import ROOMS, ROOMS_OF_USER
from .erasures import COMPARISONS, PERIOD_S, RATE, RECENT_S

PURGES_IN_DEADLINE = 2  # a routine purge is due after half of erasure.deadline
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


def routine_ratio(run):
    """The bytes that the routine purges write within one erasure.deadline, relative to the size of the tables."""
    return PURGES_IN_DEADLINE * extra_mb(run, "routine") / (1000 * run["routine"]["before"]["gb"])


def cost(run, name):
    return f"{mb_of_erasure(run, name):,.0f}; {run[name]['wait_s']:.1f}"


def quiet_p99_ms(run, name):
    """The p99 of the same workload without erasures and purges. The first phase of the real chat can still be slow from
    the new rule, which would flatter all others. So the best of its quiet phases counts."""
    names = QUIET_CHAT if name.startswith(("chat", "routine")) else ("none",)
    return min(run[quiet]["p99_ms"] for quiet in names if quiet in run or quiet == names[0])


def p99(run, name):
    return f"{run[name]['p99_ms']:.1f} ({run[name]['p99_ms'] / quiet_p99_ms(run, name):.1f} x)"


def loads(run, *names):
    return "; ".join(f"{run[name]['load']:.1f}" for name in names if name in run)


def rates(run, name):
    return "; ".join(f"{run[name]['per_s'][kind]:,.0f}" for kind in ("sends", "expiries", "deletes", "edits"))


def files(run, name, kind):
    return f"{run[name]['before'][kind]:,}; {run[name]['after'][kind]:,}"


def stretch_s(run):
    return f"{run['chat_none']['seconds']:.0f}"


# ---- tables: each has a function for the cells of each row -----------------------------------------
RATIOS = {
    "bytes written to erase a user: in the real chat / beside sends alone": lambda run: (
        f"{mb_of_erasure(run, 'chat_user') / mb_of_erasure(run, 'user'):.1f} x"
    ),
    "time until its certificate: during a routine purge / outside one": lambda run: (
        f"{run['routine_user']['wait_s'] / run['chat_user']['wait_s']:.1f} x"
    ),
    "p99 of sends in the real chat: with erasures / without": lambda run: (
        f"{run['chat_user']['p99_ms'] / quiet_p99_ms(run, 'chat_user'):.1f} x"
    ),
    "bytes of the routine purges within one `erasure.deadline` / the tables": lambda run: f"{routine_ratio(run):.1f} x",
}
PLAIN = {
    "to erase a message: MB written; seconds until the certificate": lambda run: cost(run, "message"),
    "to erase a user": lambda run: cost(run, "user"),
    "MB written for the first two erasures after a bulk load or a start, together": lambda run: (
        f"{extra_mb(run, 'first'):,.0f}"
    ),
    "p99 of sends without erasures, ms": lambda run: f"{run['none']['p99_ms']:.1f}",
    "while messages are erased": lambda run: p99(run, "message"),
    "while users are erased": lambda run: p99(run, "user"),
    "load average of the machine in these phases": lambda run: loads(run, "none", "message", "user"),
}
REAL_CHAT = {
    "measured in a second without erasures: sends; expiries; deletes; edits": lambda run: rates(run, "chat_none"),
    "the same while users are erased": lambda run: rates(run, "chat_user"),
    "to erase a user: MB written; seconds until the certificate": lambda run: cost(run, "chat_user"),
    "a rare erasure: the first after a stretch without any purge": lambda run: (
        f"{cost(run, 'chat_rare')} (after {stretch_s(run)} s)"
    ),
    "a rare erasure that also forgets the user's rooms": lambda run: cost(run, "chat_forget"),
    "p99 of sends without erasures, ms": lambda run: f"{quiet_p99_ms(run, 'chat_user'):.1f}",
    "while users are erased": lambda run: p99(run, "chat_user"),
    "load average of the machine in these phases": lambda run: (
        f"{run['chat_none']['load']:.1f}; {run['chat_user']['load']:.1f}"
    ),
}
ROUTINE = {
    "deletes that were pending": lambda run: f"{run['routine']['pending_deletes']:,.0f}",
    "MB of tables; MB written": lambda run: (
        f"{1000 * run['routine']['before']['gb']:,.0f}; {extra_mb(run, 'routine'):,.0f}"
    ),
    "duration, seconds": lambda run: f"{run['routine']['purge_s']:.0f}",
    "p99 of sends, ms": lambda run: p99(run, "routine"),
    "tables: before; after": lambda run: files(run, "routine", "tables"),
    "open files and sockets: before; after": lambda run: files(run, "routine", "open_files"),
}
ROUTINE_BESIDE_ERASURES = {
    "duration, seconds": lambda run: f"{run['routine_user']['purge_s']:.0f}",
    "users erased meanwhile": lambda run: f"{run['routine_user']['erasures']}",
    "seconds until a certificate: average; longest": lambda run: (
        f"{run['routine_user']['wait_s']:.1f}; {run['routine_user']['longest_wait_s']:.1f}"
    ),
    "p99 of sends, ms": lambda run: p99(run, "routine_user"),
    "measured in a second: sends; expiries; deletes; edits": lambda run: rates(run, "routine_user"),
    "tables: before; after": lambda run: files(run, "routine_user", "tables"),
    "open files and sockets: before; after": lambda run: files(run, "routine_user", "open_files"),
}


def title_of(run):
    return f"{run['gb']:.1f} GB" + (f", {run['blocked']:,} blocked users" if run.get("blocked") else "")


def table(title, rows, runs):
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
    return [f"| {title} | {' | '.join(map(title_of, runs))} |", "|---" + "|--:" * len(runs) + "|", *lines, ""]


def runs_of(report):
    return sorted((result for name, result in report.items() if name not in COMPARISONS), key=lambda run: run["gb"])


def tables(report):
    """The tables of the stores of all sizes."""
    runs = runs_of(report)
    return [
        *table("ratios", RATIOS, runs),
        *table("the real chat", REAL_CHAT, runs),
        *table("a routine purge in the real chat", ROUTINE, runs),
        *table("a routine purge beside erasures", ROUTINE_BESIDE_ERASURES, runs),
        *table("sends alone", PLAIN, runs),
    ]


# ---- the page --------------------------------------------------------------------------------------
def origin_text(origin):
    text = (
        f"Commit: {origin['commit']}. Machine: {origin['machine']}. Command: `{origin['command']}`."
        f" Versions: {origin['versions']}."
    )
    return text + ("" if origin["is_quiet"] else " Other programs ran on the machine, so times vary more than bytes.")


def origin_lines(runs):
    """Names each origin once, with the columns that come from it."""
    titles = {}
    for run in runs:
        titles.setdefault(origin_text(run["origin"]), []).append(title_of(run))
    return [line for text, names in titles.items() for line in (f"{' and '.join(names)}: {text}", "")]


def result_lines(report):
    """The main figures of the largest store, for the top of the page. Each needs its phase of the real chat."""
    runs = runs_of(report)
    if not runs:
        return []

    run, items = runs[-1], []
    if "chat_user" in run:
        items.append(
            f"- Erasing a user of {ROOMS_OF_USER} rooms writes {mb_of_erasure(run, 'chat_user'):,.0f} MB, if a user is"
            f" erased every {PERIOD_S} seconds. The certificate of erasure is ready after"
            f" {run['chat_user']['wait_s']:.1f} seconds."
        )
    if "chat_rare" in run:
        items.append(f"- The first erasure after a pause writes {mb_of_erasure(run, 'chat_rare'):,.0f} MB.")
    if "routine" in run:
        items.append(
            f"- The routine purges, which remove all other deleted messages, write {routine_ratio(run):.1f} times the"
            " size of the store in each `erasure.deadline` (a day by default)."
        )
    if not items:
        return []

    return [
        f"**[Erasures](#erasures-beside-sends).** On a node with {run['gb']:.1f} GB, beside {RATE:,} sends a second and"
        " a retention rule:",
        "",
        *items,
        "",
    ]


INTRODUCTION = f"""\
An *erasure* deletes messages and at once removes their bytes from the *tables*, the data files of a node. The *routine
purge* does that later for all other deletes. This benchmark measures how much both write, and how they delay sends.

One node gets {RATE:,} sends of the chat in each second, in {ROOMS:,} rooms. Every {PERIOD_S} seconds, a user with old
messages in {ROOMS_OF_USER} rooms is erased, and the benchmark waits for the certificate of erasure. Large payloads that
do not compress give the store its size, which is at the top of each column.

The bytes are those passed to `write`, less those that the same workload writes without erasures and purges. They
include the flushes and compactions of the sends, which would otherwise come later. Where a row names several figures,
semicolons separate them. A factor in parentheses compares the p99 latency of sends with that without erasures.
"""
ABOUT_REAL_CHAT = f"""\
There are two workloads: *sends alone*, and the *real chat*. In the real chat, a retention rule lets old messages of all
rooms expire as fast as users send. For each 100 sends, one message is deleted and one is edited. Half of these are
{RECENT_S} seconds old, and the others have any age. Each erased user has deleted one message and edited another, and
some of their messages have expired.

The benchmark starts a routine purge by lowering `erasure.deadline`. A node runs {PURGES_IN_DEADLINE} of them within
each deadline, so the ratio of the bytes counts the measured one {PURGES_IN_DEADLINE} times.
"""


def blocked_lines(result):
    return [
        "### Blocked users",
        "",
        "The same erasures, in a store without blocked users and in one with many:",
        "",
        *table("sends alone", PLAIN, result["runs"]),
        origin_text(result["origin"]),
        "",
    ]


def bulk_lines(result):
    written, cpu = (result["erased"][key] / result["untouched"][key] for key in ("mb", "cpu_s"))
    return [
        "### A bulk load after erasures",
        "",
        f"Just after erasures, a bulk load of {result['gb']:g} GB wrote {written:.2f} times the bytes, and took",
        f"{cpu:.2f} times the CPU time, of the same load in a copy of the store without erasures.",
        "",
        origin_text(result["origin"]),
        "",
    ]


def postgresql_lines(result):
    lines = [
        "### An erasure in PostgreSQL",
        "",
        f"PostgreSQL has {result['gb']:.1f} GB of the same large messages, and no other load. One message is deleted.",
        "Then each statement runs, with a checkpoint after it, and the files are searched for the text.",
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
        origin_text(result["origin"]),
        "",
    ]


def page_lines(report):
    runs = runs_of(report)
    lines = ["## Erasures beside sends", "", INTRODUCTION]
    if any("chat_none" in run for run in runs):
        lines.append(ABOUT_REAL_CHAT)
    lines += tables(report) + origin_lines(runs)
    for name, lines_of in (("blocked", blocked_lines), ("bulk", bulk_lines), ("postgresql", postgresql_lines)):
        if name in report:
            lines += lines_of(report[name])
    return lines
