# SPDX-License-Identifier: Apache-2.0
"""The targets of bench-restore, and its section of docs/benchmarks.md."""
FULL_GB = 3
TARGETS = {  # figure: title, format, highest value
    "stored": ("most bytes on the disk of one node, relative to its share", "{:.2f} x", 1.5),
    "sent": ("most bytes that one node sends, relative to all messages", "{:.2f} x", 0.4),
    "stopped": ("slots that stop when a zone is then killed", "{}", 0),
}
ABOUT = """\
## A restore in parts

Nine nodes in three zones are [restored in nine parts](guides/restore.md) from a full and a differential
backup. The messages have 256 KiB of random bytes, and are spread evenly over 64 slots. Each slot has three replicas, so
the share of a node is a third of all messages. Bytes count from the restore until the cluster is healthy.
"""


def is_missed(run, figure):
    return run[figure] > TARGETS[figure][2] and (figure != "stored" or run["gb"] >= FULL_GB)


def table(runs):
    rows = [["messages", *(f"{run['gb']:g} GB" for run in runs), "at most"]]
    for figure, (title, form, target) in TARGETS.items():
        cells = [form.format(run[figure]) + " (**missed**)" * is_missed(run, figure) for run in runs]
        rows.append([title, *cells, form.format(target)])
    rows.append(["messages compared with the source, all equal", *(f"{run['compared']:,}" for run in runs), ""])
    heading, *lines = (f"| {' | '.join(row)} |" for row in rows)
    return [heading, "|---" + "|--:" * (len(runs) + 1) + "|", *lines]


def page_lines(report):
    return [ABOUT, *table(report["runs"]), ""]
