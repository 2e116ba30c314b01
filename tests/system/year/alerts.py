# SPDX-License-Identifier: Apache-2.0
"""Finds out which of the shipped alerts would fire if the cluster stayed as it is now.

Prometheus does not follow the clocks of the test. So promtool evaluates the rules, on series that continue the present:
a gauge keeps its value, and a counter keeps the rate that it has had since the last look. The last backup of the
schedule keeps its age.
"""
import json
import os
import re
import time

from tests.lib import NO_REPLY, ROOT, check, run

RULES = os.path.join(ROOT, "conf", "prometheus", "lethe.rules.yml")
INTERVAL_S, MINUTES = 30, 70  # the longest `for` of a rule is an hour
OF_THE_MACHINE = {"LetheDiskNearlyFull", "LetheDiskFillsUp", "LetheFsyncSlow"}  # these may be true where the test runs
SAMPLE = re.compile(r"^(\w+)(?:\{(.*)\})? (\S+)$", re.M)


class Alerts:
    def __init__(self, folder):
        self.path = os.path.join(folder, "alerts.json")
        self.previous = {}  # series: (time, value)
        with open(RULES, encoding="utf-8") as file:
            self.names = set(re.findall(r"\b(?:lethe|process)_\w+", file.read()))

    def series_of(self, node):
        """Yields (series, its first value, its increase in each interval). The time of promtool begins at 0."""
        target = f'job="lethe",instance="{node.name}"'
        try:
            text, now = node.ask("GET", "/metrics", expect=200).body.decode(), time.time()
        except NO_REPLY:
            yield f"up{{{target}}}", 0, 0
            return

        yield f"up{{{target}}}", 1, 0
        for name, labels, value in SAMPLE.findall(text):
            if name not in self.names:
                continue
            series, value = f"{name}{{{target},{labels}}}", float(value)
            if name.endswith("_total"):
                then, before = self.previous.get(series, (now - 1, value))
                self.previous[series] = now, value
                yield series, value, max(0, value - before) / (now - then) * INTERVAL_S
            elif name == "lethe_backup_schedule_timestamp_seconds":  # 0: there is no schedule
                yield (series, value - now, INTERVAL_S) if value else (series, 0, 0)
            else:
                yield series, value - now if name.endswith("_timestamp_seconds") else value, 0

    def firing(self, nodes):
        """Returns the names of the alerts."""
        samples = MINUTES * 60 // INTERVAL_S
        series = [
            {"series": name, "values": f"{first:f}+{increase:f}x{samples}"}
            for node in nodes
            for name, first, increase in self.series_of(node)
        ]
        question = {"expr": 'count by (alertname) (ALERTS{alertstate="firing"})', "eval_time": f"{MINUTES}m"}
        test = {"interval": f"{INTERVAL_S}s", "input_series": series, "promql_expr_test": [question]}
        with open(self.path, "w", encoding="utf-8") as file:
            json.dump({"rule_files": [RULES], "evaluation_interval": "5m", "tests": [test]}, file)

        # The question expects no alert, so promtool fails and prints those that fire.
        code, out, err = run(["promtool", "test", "rules", self.path], 240, may_fail=True)
        names = set(re.findall(r'alertname="(\w+)"', out + err))
        check(code == 0 or names, f"promtool has failed:\n{out}{err}")
        return names - OF_THE_MACHINE
