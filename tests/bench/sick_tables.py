# SPDX-License-Identifier: Apache-2.0
"""The targets of bench-sick, and its tables."""
from .report import print_table

BUILDS = {"lethe": "Lethe", "other": "other build", "etcd": "etcd"}
MAX_BASE_MS = 15  # if the p90 with a killed node is higher, three times as much would hide a sick one
HARMLESS = ("unjudged", "ready")  # the targets of cases in which no node may fail a probe


def find(report, case, build, nodes):
    return next((r for r in report["runs"] if (r["case"], r["build"], r["nodes"]) == (case, build, nodes)), None)


def is_too_busy(report, run):
    """Returns whether the target of a run depends on a measurement that other programs have disturbed."""
    killed = find(report, "killed", "lethe", run["nodes"])
    return bool(killed) and killed["p90_ms"] > MAX_BASE_MS and case_of(report, run)["target"] == "fast"


def case_of(report, run):
    return next(case for case in report["cases"] if case["name"] == run["case"])


def verdict(report, run):
    """Returns the target of a run, and whether it is reached. That is None without a target, or without the run to
    compare with."""
    case = case_of(report, run)
    if run["build"] != "lethe" or not case["target"]:
        return "", None

    if case["target"] in HARMLESS:
        names = ("failed", "unready", "alarms", *("verdicts", "moves") * (case["target"] == "unjudged"))
        return ", ".join(f"{run[name]} {name}" for name in names) + ", must be 0", not any(map(run.get, names))

    serves = run["failed"] < 0.01 * run["requests"]
    if case["target"] == "serves":
        return "under 1 % fail", serves
    if case["target"] == "fast":
        if not (killed := find(report, "killed", "lethe", run["nodes"])):
            return "needs the case 'killed'", None
        if is_too_busy(report, run):
            return "NOT JUDGED: the machine is too busy; try fewer --jobs", None
        limit = 3 * killed["p90_ms"] + 10 + 2 * case["own_ms"]
        return f"p90 at most {limit:.1f} ms, under 1 % fail", serves and run["p90_ms"] <= limit

    target, is_calm = f"moves of one slot at most {case['moves_allowed']}", run["most_moves"] <= case["moves_allowed"]
    if not (other := find(report, run["case"], "other", run["nodes"])):
        return f"{target}; the failures need --against", None if is_calm else False
    return f"{target}, at most {other['failed']} fail", is_calm and run["failed"] <= other["failed"]


def progress_line(run):
    led = "" if run["led_s"] is None else f"node 1 led for {run['led_s']} s"
    return (
        f"{run['case']:13}{run['build']:6}{run['nodes']} nodes  p90 {run['p90_ms']:7.1f} ms  {run['failed']:4} of"
        f" {run['requests']:4} failed  {run['moves']:3} moves, {run['most_moves']} of one slot  {led:20}"
    )


def target_lines(report):
    words = {True: "reached: ", False: "MISSED: ", None: ""}
    for case in report["cases"]:
        for run in (run for run in report["runs"] if run["case"] == case["name"]):
            target, is_reached = verdict(report, run)
            yield f"{progress_line(run)}{words[is_reached]}{target}".rstrip()


# ---- the tables ----------------------------------------------------------------------------------
def name_of(build, nodes):
    return f"{BUILDS[build]}, {nodes} nodes"


def table(report, targets, heading, cell):
    """Prints the cases that have one of these targets, with a column for each build and number of nodes."""
    cases = [case for case in report["cases"] if case["target"] in targets]
    columns = [
        (build, nodes)
        for build in BUILDS
        for nodes in sorted({run["nodes"] for run in report["runs"]})
        if any(find(report, case["name"], build, nodes) for case in cases)
    ]
    rows = []
    for case in cases:
        runs = [find(report, case["name"], *key) for key in columns]
        verdicts = {verdict(report, run)[1] for run in runs if run}
        word = "**missed**" if False in verdicts else "reached" * (True in verdicts)
        rows.append([case["title"], *(cell(run) if run else "" for run in runs), word])
    if columns:
        print_table([heading, *(name_of(*key) for key in columns), "target"], rows)


def time_cell(run):
    failed = f", {100 * run['failed'] / run['requests']:.1f} % fail" if run["failed"] else ""
    return f"{run['p90_ms']:,.{0 if run['p90_ms'] >= 10 else 1}f} ms{failed}"


def calm_cell(run):
    return f"{run['failed']:,} failed, {run['moves']:,} moves"


def harmless_cell(run):
    return f"{run['verdicts']}; {run['alarms']}; {run['unready']}; {run['failed']}; {run['moves']}"


def print_tables(report):
    table(report, (None, "fast", "serves"), f"p90 from {report['settled_s']} s after a fault of one node", time_cell)
    table(report, ("calm",), "no node is worse than the others", calm_cell)
    table(report, HARMLESS, "verdicts; alarms; failed probes; failed requests; moves", harmless_cell)
