# SPDX-License-Identifier: Apache-2.0
"""The data of a stopped node, from `lethed dump --rows`."""
import json
import subprocess

from .daemon import LETHED, Failure


class Refused(Failure):
    """`lethed dump` has reported that it cannot read the directory."""


class Dump:
    """node: its id; slots: {slot: summary}; rows: {slot: {kind: [row]}}."""

    def __init__(self, node, slots, rows):
        self.node, self.slots, self.rows = node, slots, rows

    def of(self, slot, kind):
        return self.rows.get(slot, {}).get(kind, [])

    def only(self, slots):
        """Keeps only these slots."""
        return Dump(
            self.node,
            {slot: summary for slot, summary in self.slots.items() if slot in slots},
            {slot: rows for slot, rows in self.rows.items() if slot in slots},
        )


def parse(node, lines):
    slots, rows, ended = {}, {}, False
    for line in lines:
        record = json.loads(line)
        if "row" in record:
            rows.setdefault(record["slot"], {}).setdefault(record["row"], []).append(record)
        elif "slots" in record:
            ended = True
        elif "slot" in record:
            slots[record["slot"]] = record
    if not ended:
        raise Failure(f"the dump of node {node} is incomplete")
    return Dump(node, slots, rows)


def dump(node, program=LETHED):
    """Dumps a stopped daemon.Node. Wrong digests are reported by the checkers, not here."""
    done = subprocess.run(
        [program, "dump", "--data-dir", node.data_dir, "--rows"],
        timeout=120,
        capture_output=True,
        text=True,
        check=False,
    )
    is_complete = '"fits":' in done.stdout[-100:]  # 1: a digest differs, or an error
    if done.returncode not in (0, 1) or not is_complete:
        kind = Refused if done.returncode == 1 and "lethed dump: " in done.stderr else Failure
        raise kind(f"lethed dump of node {node.id}: {done.returncode}: {done.stderr.strip()}")
    return parse(node.id, done.stdout.splitlines())
