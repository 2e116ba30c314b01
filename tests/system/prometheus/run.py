# SPDX-License-Identifier: Apache-2.0
"""Tests the alerts and the dashboard. The arguments select tests by a part of their name."""
import contextlib
import glob
import json
import os
import re
import shutil
import subprocess
import sys
import tempfile
import threading
import time

import yaml

from tests.lib import (
    NO_REPLY,
    ROOT,
    Daemon,
    Runner,
    TemporaryCluster,
    ask,
    background,
    check,
    equal,
    free_port,
    happens,
    retry,
    run,
    tests_in,
)
from tests.system.prometheus import required_metrics

HERE = os.path.join(ROOT, "tests", "system", "prometheus")
RULES = os.path.join(ROOT, "conf", "prometheus", "lethe.rules.yml")
SAMPLE = os.path.join(ROOT, "conf", "prometheus", "prometheus.yml")
DASHBOARD = os.path.join(ROOT, "conf", "grafana", "lethe.json")
GUIDE = os.path.join(ROOT, "docs", "guides", "monitor.md")
RUNBOOK = os.path.join(ROOT, "docs", "reference", "alerts.md")

QUESTIONS = ["Is it healthy?", "Is it fast?", "Are deletes done?"]
SCREEN_HEIGHT = 20  # in units of Grafana's grid, which have 38 pixels
# These names are requirements, although promtool objects to a gauge that ends in _count.
COUNT_GAUGES = ("lethe_message_delete_records_count", "lethe_raft_log_count", "lethe_replica_lag_count")
LAG_THRESHOLD = 5
CERTIFICATE = "lethe_certificate_expiry_timestamp_seconds"
# From Prometheus itself; only with TLS, or with an open snapshot.
ABSENT = ("up", CERTIFICATE, "lethe_rocksdb_oldest_snapshot_timestamp_seconds")
# The nodes are scraped every second instead of every 15 seconds, and all times in the rules are scaled.
TIME_SCALE = 15


def promtool(*words):
    check(shutil.which("promtool"), "no promtool: scripts/install-deps test-all")
    run(["promtool", *words], 600)


def alerts():
    with open(RULES, encoding="utf-8") as file:
        return [rule for group in yaml.safe_load(file)["groups"] for rule in group["rules"]]


def dashboard():
    with open(DASHBOARD, encoding="utf-8") as file:
        return json.load(file)


def panel_expressions():
    """(title of the panel, expression as sent to Prometheus)"""
    for panel in dashboard()["panels"]:
        for target in panel.get("targets", []):
            text = target["expr"].replace("$__rate_interval", "1m").replace("$instance", ".*")
            check("$" not in text, f"{panel['title']}: unknown variable: {text}")
            yield panel["title"], text


# ---- files ----------------------------------------------------------------------------------------------
def test_rules_and_sample_are_right():
    promtool("check", "rules", RULES)
    promtool("check", "config", SAMPLE)
    with open(SAMPLE, encoding="utf-8") as file:
        jobs = [job["job_name"] for job in yaml.safe_load(file)["scrape_configs"]]
    check(jobs == ["lethe"], f"the alerts use the job lethe, the sample configuration has {jobs}")


def test_alerts_fire_when_they_should():
    promtool("test", "rules", *sorted(glob.glob(os.path.join(HERE, "rules_*.test.yml"))))


def test_every_alert_is_tested():
    """Every alert is tested when it fires, and when it does not."""
    fired = set()
    for path in glob.glob(os.path.join(HERE, "rules_*.test.yml")):
        with open(path, encoding="utf-8") as file:
            for test in yaml.safe_load(file)["tests"]:
                for row in test.get("promql_expr_test", []):
                    for sample in row["exp_samples"]:
                        fired |= set(re.findall(r'alertname="(\w+)"', sample["labels"]))
    names = [rule["alert"] for rule in alerts()]
    check(len(names) == len(set(names)), "two alerts have one name")
    check(fired == set(names), f"alerts without a test, or tests without an alert: {sorted(fired ^ set(names))}")


def test_every_alert_has_a_runbook():
    """Each alert links to a section of its own, which begins with its severity."""
    with open(RUNBOOK, encoding="utf-8") as file:
        parts = re.split(r"^## (.+)\n", file.read(), flags=re.M)
    sections = {head: text.strip() for head, text in zip(parts[1::2], parts[2::2])}
    rules = {rule["alert"]: rule for rule in alerts()}
    check(set(sections) == set(rules), f"only an alert, or only a section: {sorted(set(sections) ^ set(rules))}")
    for alert, rule in rules.items():
        for name in ("summary", "description"):
            check(rule["annotations"].get(name), f"{alert} lacks '{name}'")
        url = f"file:///usr/share/doc/lethe/docs/reference/alerts.md#{alert.lower()}"
        check(rule["annotations"].get("runbook_url") == url, f"{alert}: runbook_url must be {url}")
        start = {"warning": "Warning. ", "critical": "Critical. "}[rule["labels"]["severity"]]
        check(sections[alert].startswith(start), f"the section {alert} must begin with '{start}'")


def test_dashboard_is_sound():
    board = dashboard()
    ids = [panel["id"] for panel in board["panels"]]
    check(len(ids) == len(set(ids)), "two panels have one id")
    rows = [panel for panel in board["panels"] if panel["type"] == "row"]
    check([row["title"] for row in rows[:3]] == QUESTIONS, f"the first rows are not {QUESTIONS}")
    check(rows[3]["gridPos"]["y"] <= SCREEN_HEIGHT, "the first three rows do not fit on a screen")
    taken = {}
    for panel in board["panels"]:
        place = panel["gridPos"]
        check(place["x"] + place["w"] <= 24, f"{panel['title']} is outside of the grid")
        for x in range(place["x"], place["x"] + place["w"]):
            for y in range(place["y"], place["y"] + place["h"]):
                check((x, y) not in taken, f"{panel['title']} overlaps {taken.get((x, y))}")
                taken[x, y] = panel["title"]
        if panel["type"] != "row":
            check(panel["targets"] and panel["description"], f"{panel['title']} has no query or no description")


# Can be imported by Grafana 9 and later: panels without plug-ins, and an old enough schema version.
CORE_PANELS = {"row", "timeseries", "stat", "gauge", "bargauge", "table", "text", "heatmap", "state-timeline"}
SCHEMA_OLDEST, SCHEMA_NEWEST = 33, 38


def variables_in(value):
    """Names of the variables $x, ${x} and [[x]] in a JSON value, without those of Grafana ($__x)."""
    if isinstance(value, dict):
        return set().union(*(variables_in(item) for item in value.values()))
    if isinstance(value, list):
        return set().union(*(variables_in(item) for item in value))
    if not isinstance(value, str):
        return set()
    found = re.findall(r"\$\{(\w+)(?::\w+)?\}|\$(\w+)|\[\[(\w+)\]\]", value)
    return {name for names in found for name in names if name and not name.startswith("__")}


def test_dashboard_can_be_imported():
    board = dashboard()
    check(board.get("id") is None, "has an id: an import would replace the dashboard with this id")
    check(re.fullmatch(r"[A-Za-z0-9_-]{1,40}", board["uid"]), f"uid {board['uid']!r}")
    check(isinstance(board["title"], str) and board["title"], "no title")
    check(isinstance(board["schemaVersion"], int), "no schemaVersion")
    check(SCHEMA_OLDEST <= board["schemaVersion"] <= SCHEMA_NEWEST, f"schemaVersion {board['schemaVersion']}")
    check(not any(key.startswith("__") for key in board), "has fields of an export, which cause questions")
    check(set(board["time"]) == {"from", "to"}, str(board["time"]))
    check(isinstance(board["annotations"]["list"], list), "annotations")
    known = {}
    for variable in board["templating"]["list"]:
        check(variable["name"] not in known, f"two variables {variable['name']}")
        check(variable["type"] in ("datasource", "query", "custom", "constant"), variable["type"])
        known[variable["name"]] = variable
    check(
        known["datasource"]["type"] == "datasource" and known["datasource"]["query"] == "prometheus",
        "no variable for the data source",
    )
    source = {"type": "prometheus", "uid": "${datasource}"}
    for variable in known.values():
        check(variable["type"] != "query" or variable["datasource"] == source, f"{variable['name']}: source")
    check(variables_in(board) <= set(known), f"unknown variables: {variables_in(board) - set(known)}")
    for panel in board["panels"]:
        title = panel["title"]
        check(panel["type"] in CORE_PANELS, f"{title}: {panel['type']} needs a plug-in")
        check(isinstance(panel["id"], int) and set(panel["gridPos"]) == {"h", "w", "x", "y"}, title)
        if panel["type"] == "row":
            continue
        check(panel["datasource"] == source, f"{title}: {panel['datasource']}")
        check(isinstance(panel["fieldConfig"]["defaults"], dict) and isinstance(panel["options"], dict), title)
        refs = [target["refId"] for target in panel["targets"]]
        check(len(refs) == len(set(refs)), f"{title}: {refs}")
        for target in panel["targets"]:
            check(target.get("datasource", source) == source and target["expr"].strip(), f"{title}: {target}")


def test_dashboard_expressions_parse():
    rules = [{"record": f"panel:{i}", "expr": text} for i, (_, text) in enumerate(panel_expressions())]
    with tempfile.NamedTemporaryFile("w", suffix=".yml", encoding="utf-8") as file:
        yaml.safe_dump({"groups": [{"name": "panels", "rules": rules}]}, file)
        file.flush()
        promtool("check", "rules", file.name)


# ---- tests with three nodes -------------------------------------------------------------------------------
def scrape(node):
    text = node.ask("GET", "/metrics", expect=200).body.decode()
    wrong = [line for line in text.splitlines() if re.search(r" (-|1844674407)", line) and line[0] != "#"]
    check(not wrong, f"node {node.id}: below zero: {wrong[:3]}")
    return text


def figures(text, name, labels=""):
    """The values of all series of a metric whose labels contain the text."""
    return [float(value) for has, value in re.findall(rf"^{name}(\{{.*\}})? (\S+)$", text, re.M) if labels in has]


def total(nodes, name, labels=""):
    return sum(sum(figures(scrape(node), name, labels)) for node in nodes)


# Keywords of PromQL. All other words are metric names.
WORDS = set(
    """sum by rate increase histogram_quantile max min count changes time or and unless offset on
without predict_linear last_over_time le bool group_left scalar topk""".split()
)


def series_of(text):
    """(metric, [(label, values)]) of an expression; a|b gives two values."""
    bare = re.sub(r'"[^"]*"', '""', text)
    bare = re.sub(r"\boffset +[0-9]+[smh]|\b(?:by|on|without) *\([^)]*\)|\[[^]]*\]|\{[^}]*\}", " ", bare)
    names = set(re.findall(r"[a-z_:][a-z0-9_:]*", bare)) - WORDS - {"e", "x"}
    wanted = []
    for name in names:
        for labels in re.findall(rf"\b{name}\{{([^}}]*)\}}", text) or [""]:
            pairs = re.findall(r'(\w+)(=~|=)"([^"]*)"', labels)
            wanted.append((name, [(key, value.split("|")) for key, _, value in pairs]))
    return wanted


def test_every_metric_is_scraped(cluster):
    """Every node has the metrics and label values that the rules and the dashboard use."""
    for node in cluster.nodes:
        node.ask("POST", "/v1/channels/2/seen/messages", {"payload": "hi"})
    for node in cluster.nodes:
        text = scrape(node)
        seen = 0
        used = [(rule["alert"], rule["expr"]) for rule in alerts()] + list(panel_expressions())
        for where, expression in used:
            for name, labels in series_of(expression):
                if name in ABSENT:
                    continue
                rows = re.findall(rf"^{name}(?:\{{(.*)\}})? \S+$", text, re.M)
                check(rows, f"{where}: node {node.id} does not export {name}")
                for label, values in labels:
                    if label in ("instance", "job"):  # added by Prometheus
                        continue
                    for value in values:
                        check(
                            any(re.search(rf'\b{label}="{value}"', row) for row in rows),
                            f'{where}: {name} of node {node.id} has no {label}="{value}"',
                        )
                seen += 1
        check(seen > 80, f"only {seen} names were found in rules and dashboard")


def test_promtool_accepts_the_metrics(cluster):
    text = scrape(cluster.node(1))
    done = subprocess.run(["promtool", "check", "metrics"], input=text, capture_output=True, text=True, timeout=60)
    allowed = [f'{name} non-histogram and non-summary metrics should not have "_count" suffix' for name in COUNT_GAUGES]
    equal(sorted((done.stdout + done.stderr).strip().splitlines()), allowed, "the objections of promtool")


def test_use_adds_no_series():
    """The series for a first error exists before it, so that rate() sees the error."""

    def series(node):
        return {line.rsplit(" ", 1)[0] for line in scrape(node).splitlines() if not line.startswith("#")}

    with Daemon() as daemon:
        fresh = series(daemon)
        room = "/v1/channels/2/room/messages"
        daemon.ask("POST", room, {"payload": "hi"}, expect=201)
        daemon.ask("GET", room, expect=200)
        daemon.ask("GET", room + "?limit=many", expect=400)
        daemon.ask("DELETE", room + "/1", expect=200)
        daemon.ask("GET", "/v1/cluster", expect=200)
        added = {name for name in series(daemon) - fresh if "{" in name}  # a gauge without labels may have been unknown

    # The rare routes get their histogram when they are used, because each has many series.
    added = {name for name in added if not re.match(r'lethe_http_request_seconds_\w+\{operation="other"', name)}
    check(not added, f"new series: {added}")


def test_certificates_are_scraped():
    """A node with TLS exports the expiry of its certificate, about thirty days from now."""
    with tempfile.TemporaryDirectory(prefix="lethe-alerts-") as folder:
        run([os.path.join(ROOT, "scripts", "make-certs"), "--days", "30", folder, "c", "1"])
        with Daemon(
            "--http-tls-certificate",
            f"{folder}/node-1.crt",
            "--http-tls-key",
            f"{folder}/node-1.key",
            authority=f"{folder}/ca.crt",
        ) as daemon:
            (ends,) = figures(scrape(daemon), CERTIFICATE, 'use="http"')
    check(29 < (ends - time.time()) / 86400 < 31, f"ends at {ends}")


def test_a_node_that_is_down_shows(cluster):
    """Metrics of pending deletes, lag, slots at risk and unchecked replicas, while a node is down and after."""
    first, second, third = cluster.nodes
    others, rooms = (first, second), [f"/v1/channels/2/room-{number}/messages" for number in range(40)]
    slots = {first.insist("POST", room, {"payload": "hi"}).json["slot"] for room in rooms}
    third.kill()
    retry(
        lambda: total([first], "lethe_slots_without_leader") == 0 and total(others, "lethe_slots_led") == 64,
        60,
        "the other two nodes lead all slots",
    )
    for room in rooms:
        for _ in range(LAG_THRESHOLD + 2):
            retry(lambda: first.ask("POST", room, {"payload": "hi"}, expect=201), 60, "a message is stored")
        retry(lambda: first.ask("DELETE", room + "?start_seq=1&end_seq=1", expect=200), 60, "a message is deleted")
    pending = "lethe_deletes_pending"
    retry(
        lambda: [total(others, pending, f'replica="{n}"') for n in (1, 2, 3)] == [0, 0, 40],
        60,
        "all 40 deletes are pending on node 3, on no other node",
    )
    retry(
        lambda: max(max(figures(scrape(node), pending + "_oldest_seconds", 'replica="3"')) for node in others) > 2,
        60,
        "their age increases",
    )
    retry(
        lambda: total(others, "lethe_replica_lag_count") >= len(slots),
        60,
        "node 3 lags in all slots with messages, also in those that it led",
    )
    retry(lambda: total(others, "lethe_slots_at_risk") == 64, 60, "each slot is at risk")
    retry(lambda: total(others, "lethe_replicas", 'state="down"') == 64, 60, "each replica of node 3 is down")
    check(figures(scrape(first), "lethe_peer_up", 'peer="3"') == [0], "node 3 counts as up")
    third.start().wait_ready()
    gauges = [(pending,), ("lethe_slots_at_risk",), ("lethe_replica_lag_count",), ("lethe_replicas", 'state="down"')]
    retry(
        lambda: all(total(cluster.nodes, *gauge) == 0 for gauge in gauges),
        60,
        "nothing is pending, behind or at risk any more",
    )
    retry(lambda: total(cluster.nodes, "lethe_replica_lag_entries") < 64, 60, "no replica lags")


def scaled(text):
    """Divides the times of a rule: 1m becomes 4s."""
    units = {"s": 1, "m": 60, "h": 3600, "d": 86400}
    return re.sub(r"\b(\d+)([smhd])\b", lambda m: f"{int(m[1]) * units[m[2]] * 1000 // TIME_SCALE}ms", text)


class Prometheus:
    """A Prometheus server with the sample configuration and the alerts, in which time runs faster. job has further
    settings of the job."""

    def __init__(self, cluster, **job):
        folder, self.port = tempfile.mkdtemp(dir=cluster.directory), free_port()
        with open(SAMPLE, encoding="utf-8") as file:
            config = yaml.safe_load(file)
        with open(RULES, encoding="utf-8") as file:
            rules = yaml.safe_load(file)
        for rule in [rule for group in rules["groups"] for rule in group["rules"]]:
            rule["expr"] = scaled(rule["expr"])
            if "for" in rule:
                rule["for"] = scaled(rule["for"])
        config["global"] = {"scrape_interval": "1s", "scrape_timeout": "1s", "evaluation_interval": "1s"}
        config["scrape_configs"][0]["static_configs"][0]["targets"] = [node.address for node in cluster.nodes]
        config["scrape_configs"][0].update(job)
        for name, content in (("prometheus.yml", config), ("lethe.rules.yml", rules)):
            with open(os.path.join(folder, name), "w", encoding="utf-8") as file:
                yaml.safe_dump(content, file)
        self.command = [
            "prometheus",
            f"--config.file={folder}/prometheus.yml",
            f"--storage.tsdb.path={folder}/prometheus",
            f"--web.listen-address=127.0.0.1:{self.port}",
        ]

    def get(self, path):
        return ask(self.port, "GET", "/api/v1/" + path, expect=200).json["data"]

    def firing(self):
        """{(name of the alert, severity)}, without the one for a slow disk, which a busy machine has."""
        return {
            (one["labels"]["alertname"], one["labels"]["severity"])
            for one in self.get("alerts")["alerts"]
            if one["state"] == "firing" and one["labels"]["alertname"] != "LetheFsyncSlow"
        }

    def healthy_targets(self):
        return sum(one["health"] == "up" for one in self.get("targets")["activeTargets"])


def test_the_guide_drops_no_series_of_an_alert(cluster):
    """With the guide's rule, Prometheus stores of the series for each slot exactly those that the alerts use."""
    with open(GUIDE, encoding="utf-8") as file:
        job = yaml.safe_load(re.search(r"```yaml\n( *metric_relabel_configs:.*?)```", file.read(), re.S)[1])

    text = "".join(scrape(node) for node in cluster.nodes)
    of_slots = set(re.findall(r"^(\w+)\{slot=", text, re.M))
    of_alerts = {name for rule in alerts() for name, _ in series_of(rule["expr"])} - set(ABSENT)
    prometheus = Prometheus(cluster, **job)

    def stored():
        return set(prometheus.get("label/__name__/values"))

    with background(prometheus.command):
        retry(lambda: of_alerts <= stored(), 60, "Prometheus has all metrics of the alerts")
        equal(stored() & of_slots, of_alerts & of_slots, "the stored metrics with series for each slot")


def test_an_outage_is_reported_while_it_lasts(cluster):
    """A Prometheus server watches three nodes under load. Two are killed, and start again only after the alerts."""
    expected = {("LetheNoLeader", "critical"), ("LetheRequestsFail", "critical"), ("LetheNodeDown", "warning")}
    over = threading.Event()

    def send():
        while not over.wait(0.05):
            with contextlib.suppress(*NO_REPLY):  # the metrics count what the node answers
                cluster.node(1).ask("POST", "/v1/channels/2/load/messages", {"payload": "hi"})

    clients = [threading.Thread(target=send) for _ in range(4)]
    prometheus = Prometheus(cluster)
    with background(prometheus.command), contextlib.ExitStack() as stack:
        for client in clients:
            client.start()
            stack.callback(client.join)
            stack.callback(over.set)
        retry(lambda: prometheus.healthy_targets() == 3, 60, "Prometheus scrapes three nodes")
        happens(prometheus.firing, 10, pause=1)  # longer than 2 minutes of the rules
        check(prometheus.firing() == set(), f"alerts without a reason: {prometheus.firing()}")
        for node in cluster.nodes[1:]:
            node.kill()
        retry(lambda: prometheus.firing() == expected, 60, f"{expected} fire, and nothing else")
        for node in cluster.nodes[1:]:
            node.start().wait_ready()
        retry(lambda: prometheus.firing() == set(), 90, "the alerts end")


def three_nodes():
    return TemporaryCluster("--cluster-replica-lag-threshold", str(LAG_THRESHOLD))


if __name__ == "__main__":
    sys.exit(Runner(sys.argv[1:]).run_all(tests_in(vars(required_metrics)) | tests_in(globals()), three_nodes).finish())
