# SPDX-License-Identifier: Apache-2.0
"""The targets of bench-sick, and its section of docs/benchmarks.md with the plots."""
import math
import os
import textwrap

IMAGE = os.path.join("images", "sick-node.svg")  # from the folder of the page
LINES = {("etcd", 3): "#d55e00", ("lethe", 5): "#56b4e9", ("lethe", 3): "#003f7f"}  # the last one is on top
MAX_BASE_MS = 15  # if the p90 with a killed node is higher, three times as much would hide a sick one
HARMLESS = ("unjudged", "ready")  # the targets of cases in which no node may fail a probe
PANEL_WIDTH, PANEL_HEIGHT, LEGEND_HEIGHT = 420, 170, 56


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


# ---- the page ------------------------------------------------------------------------------------
def name_of(build, nodes):
    return f"{'etcd' if build == 'etcd' else 'Lethe'}, {nodes} nodes"


def paragraph(text):
    return [*textwrap.wrap(text, 120, break_on_hyphens=False), ""]


def table(report, cases, heading, columns, cell):
    """columns: {title: (build, nodes)}"""
    columns = {title: key for title, key in columns.items() if any(find(report, c["name"], *key) for c in cases)}
    lines = [f"| {heading} | {' | '.join(columns)} | target |", "|---|" + "--:|" * len(columns) + "---|"]
    for case in cases:
        runs = [find(report, case["name"], *key) for key in columns.values()]
        verdicts = {verdict(report, run)[1] for run in runs if run}
        word = "**missed**" if False in verdicts else "reached" * (True in verdicts)
        lines.append(f"| {case['title']} | {' | '.join(cell(run) if run else '' for run in runs)} | {word} |")
    return [*lines, ""]


def time_cell(run):
    failed = f", {100 * run['failed'] / run['requests']:.1f} % fail" if run["failed"] else ""
    return f"{run['p90_ms']:,.{0 if run['p90_ms'] >= 10 else 1}f} ms{failed}"


def fault_lines(report, cases):
    columns = {name_of(*key): key for key in reversed(LINES)}
    return [
        *paragraph(
            f"One node gets a fault for {report['seconds']} seconds. In etcd, that node is the leader. The table shows"
            f" the time within which nine of ten requests were answered (p90), from {report['settled_s']} seconds after"
            " the fault began. The target is at most three times the p90 with that node killed, plus 10 ms, and that"
            " under 1 % of the requests fail. If another node is killed too, only the failures count. A node with"
            " a delay of under 100 ms stays ready, so it may add twice its delay."
        ),
        *table(report, cases, "the node", columns, time_cell),
        f"![The p90 of each second, for each fault]({IMAGE})",
        "",
    ]


def calm_lines(report, cases):
    builds = {"lethe": "", "other": ", no rule"}
    columns = {f"{nodes} nodes{suffix}": (build, nodes) for nodes in (3, 5) for build, suffix in builds.items()}
    return [
        *paragraph(
            "In the next cases no node is worse than the others, so moving leaders would not help. The table shows the"
            " failed requests and the moves of leaders in the whole run. The target is that no more requests fail than"
            " with a build that does not compare its nodes (no rule), and that no leader moves twice. In a rolling"
            " restart, each replica may hand over its slot and get it back. With 4,096 more clients, the failed"
            " requests are sends that an overloaded node refuses (`queue_full`). Their number varies widely between"
            " runs of one build, so that comparison can go either way."
        ),
        *table(report, cases, "case", columns, lambda run: f"{run['failed']:,} failed, {run['moves']:,} moves"),
    ]


def harmless_lines(report, cases):
    def cell(run):
        return f"{run['verdicts']}; {run['alarms']}; {run['unready']}; {run['failed']}; {run['moves']}"

    return [
        *paragraph(
            f"In the next cases, one channel gets all the sends that its leader can take, for {report['hot_seconds']}"
            " seconds. Or the disks are unequal, with 1 ms for the other syncs, and the nodes restart in turn."
            " As in Kubernetes, a node then gets no new requests from before its stop until it is ready. The"
            " table shows the verdicts; the alarms; the failed probes of nodes that did not restart; the failed"
            " requests; and"
            " the moves of leaders. With a hot channel, all must be 0. With unequal disks, the middle three must."
        ),
        *table(report, cases, "case", {f"{nodes} nodes": ("lethe", nodes) for nodes in (3, 5)}, cell),
    ]


def page_lines(report, folder):
    """Also writes the image, below the folder of the page."""
    faults = [case for case in report["cases"] if case["target"] not in ("calm", *HARMLESS)]
    harmless = [case for case in report["cases"] if case["target"] in HARMLESS]
    calm = [case for case in report["cases"] if case["target"] == "calm"]
    os.makedirs(os.path.dirname(os.path.join(folder, IMAGE)), exist_ok=True)
    with open(os.path.join(folder, IMAGE), "w", encoding="utf8") as file:
        file.write("\n".join(plot(report, [case for case in faults if case["name"] != "well"])) + "\n")
    return [
        "## A sick node",
        "",
        *paragraph(
            f"A cluster with the default options gets {report['rate'] // 2} sends and {report['rate'] // 2} reads a"
            " second. They go through HAProxy, which is set up as in [the guide](guides/proxy.md), but without TLS. The"
            f" client repeats no request. A failed request counts as one that took {report['timeout_s']} seconds."
            + " The nodes keep their files in memory, so a sync takes only the time that a fault adds."
            * report["is_in_memory"]
        ),
        *(fault_lines(report, faults) if faults else []),
        *(calm_lines(report, calm) if calm else []),
        *(harmless_lines(report, harmless) if harmless else []),
    ]


def full_disk_lines(report):
    return [
        "## A full disk",
        "",
        *paragraph(
            "Three nodes share an ext4. Another program takes all its free space in one call, and goes on taking what"
            " is freed. Then it gives the space back. The target is that at most 1 of 60 nodes exits, and that no"
            " acknowledged message is lost."
        ),
        report["table"],
        "",
    ]


# ---- the plots -----------------------------------------------------------------------------------
def text(x, y, words, more=""):
    return f'<text x="{x:.0f}" y="{y:.0f}" fill="#333" {more}>{words}</text>'


def panel(report, case):
    """The p90 of each second, on a logarithmic axis from 1 ms to 10 s. Marks above it show failures."""
    left, right, top, bottom = 56, PANEL_WIDTH - 16, 42, PANEL_HEIGHT - 26
    before, seconds = report["seconds_before"], report["seconds"]

    def x_of(second):
        return left + (right - left) * (second + before) / (seconds + before)

    def y_of(ms):
        return bottom - (bottom - top) * min(max(math.log10(ms or 1), 0), 4) / 4

    yield text(left, 16, case["title"], 'font-size="13" font-weight="bold"')
    yield f'<rect x="{x_of(0):.0f}" y="{top}" width="{right - x_of(0):.0f}" height="{bottom - top}" fill="#f4f4f4"/>'
    for ms, label in ((1, "1 ms"), (10, "10 ms"), (100, "100 ms"), (1000, "1 s"), (10000, "10 s")):
        yield f'<path d="M{left} {y_of(ms):.0f}H{right}" stroke="#ddd"/>'
        yield text(left - 6, y_of(ms) + 4, label, 'text-anchor="end"')
    for second in range(0, seconds + 1, 10):
        yield text(x_of(second), bottom + 15, f"{second} s", 'text-anchor="middle"')

    for row, (key, colour) in enumerate(LINES.items()):
        if not (run := find(report, case["name"], *key)):
            continue
        xs = [x_of(second + 0.5) for second in range(-before, seconds)]
        points = " ".join(f"{x:.0f},{y_of(float(ms)):.0f}" for x, ms in zip(xs, run["p90_ms_by_second"].split()))
        yield f'<polyline fill="none" stroke="{colour}" stroke-width="1.6" stroke-linejoin="round" points="{points}"/>'
        marks = [f"M{x - 2:.0f} {top - 6 - 5 * row}h4" for x, n in zip(xs, run["failed_by_second"].split()) if int(n)]
        if marks:
            yield f'<path d="{"".join(marks)}" stroke="{colour}" stroke-width="4"/>'


def plot(report, cases):
    width, height = 2 * PANEL_WIDTH, LEGEND_HEIGHT + PANEL_HEIGHT * math.ceil(len(cases) / 2)
    title = "The p90 of each second. The fault begins at 0 s. Squares mark the seconds in which requests failed."
    yield (
        f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {width} {height}" font-family="sans-serif"'
        ' font-size="11" role="img">'
    )
    yield f"<title>{title}</title>"
    yield f'<rect width="{width}" height="{height}" fill="#fff"/>'
    yield text(56, 20, title, 'font-size="13"')
    for number, (key, colour) in enumerate(reversed(LINES.items())):
        yield f'<path d="M{56 + 150 * number} 38h24" stroke="{colour}" stroke-width="3"/>'
        yield text(86 + 150 * number, 42, name_of(*key), 'font-size="13"')
    for number, case in enumerate(cases):
        yield f'<g transform="translate({number % 2 * PANEL_WIDTH} {LEGEND_HEIGHT + number // 2 * PANEL_HEIGHT})">'
        yield from panel(report, case)
        yield "</g>"
    yield "</svg>"
