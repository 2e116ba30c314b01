# SPDX-License-Identifier: Apache-2.0
"""Runs the examples of docs/reference/routes.md, and records their replies in api/replies.json. `make reference` puts
them into that page, and test_contract.py checks them against the contract."""
import json
import os
import re

from tests.lib import ROOT, check

from .run import faults_by_section, read_page, run_with_nodes

PAGE, LINES = "docs/reference/routes.md", 4


def first_items(value):
    if isinstance(value, dict):
        if "certificate" in value:  # the page shows a whole one elsewhere
            value = value | {"certificate": {"format": value["certificate"]["format"]}}
        return {key: first_items(member) for key, member in value.items()}
    return [first_items(item) for item in value[:1]] if isinstance(value, list) else value


def reply_of(output):
    """A JSON object, or else the first lines of text. Neither has the folders or ports of this run."""
    output = re.sub(r"(?m)^curl: \(28\).*\n", "", output)  # the example ends a stream so
    output = re.sub(r"(127\.0\.0\.1|localhost):\d+", "localhost:PORT", output)
    output = re.sub(r'(?<=")/(tmp|dev/shm|var/tmp)/[^"]*/', "/var/lib/lethe/", output)
    try:
        return first_items(json.loads(output))
    except ValueError:
        return "\n".join(output.strip().split("\n")[:LINES])


def main():
    with open(os.path.join(ROOT, PAGE), encoding="utf-8") as file:
        ((nodes, steps),) = read_page(file.read())
    results = run_with_nodes(nodes, steps)
    faults = sum(faults_by_section(PAGE, results).values(), [])
    check(not faults, "\n".join(faults))

    replies = {step.section: reply_of(output) for step, _, output in results if " /" in step.section}
    lines = (f"{json.dumps(route)}: {json.dumps(reply, separators=(',', ':'))}" for route, reply in replies.items())
    with open(os.path.join(ROOT, "api", "replies.json"), "w", encoding="utf-8") as file:
        file.write("{\n" + ",\n".join(lines) + "\n}\n")


if __name__ == "__main__":
    main()
