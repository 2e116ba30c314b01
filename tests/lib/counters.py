# SPDX-License-Identifier: Apache-2.0
"""Compares the nodes' counters in /metrics with what was done.

  messages_appended_total   each stored message is counted by one node, the leader at which its call waited. Calls
                            with an unknown outcome are not counted, so the sum lies between the acknowledged and
                            the stored messages
  message_delete_total ...  each delete is counted by every node that applied it, but not when a catch-up copied it
  http_requests_total       all replies, possibly more than the drivers received

Counters restart at 0 with each process, so nodes that were restarted have lower ones.
"""
import json
import re
from collections import namedtuple

from .history import outcome

# Counters of one process: values maps a series, without the prefix, to its value at this moment.
Figures = namedtuple("Figures", "node boot moment values")
# All nodes of a cluster. is_whole: no node was added, removed or drained, so no replica has moved.
Counted = namedtuple("Counted", "nodes is_whole")

DELETES = {
    "message_delete_total": lambda row: 1,
    "message_delete_range_total": lambda row: row["deleted_count"] + row["already_deleted"] > 1,
    "messages_deleted_total": lambda row: row["deleted_count"],
}
ANSWERED_S = 1  # a reply is counted after its last byte was sent


def read(cluster, moment):
    """Reads the counters of a cluster without load."""
    nodes = []
    for node in cluster.nodes:
        text = node.get("/metrics")[2].decode()
        lines = re.sub(r'operation="\w+",(?=route=)', "", text).splitlines()  # it follows from the route
        pairs = (line.removeprefix("lethe_").rsplit(" ", 1) for line in lines if not line.startswith("#"))
        nodes.append(Figures(node.id, node.boot, moment, {name: float(value) for name, value in pairs}))
    placement = json.loads(cluster.nodes[0].get("/v1/admin/placement")[2])
    return Counted(nodes, placement["revision"] <= 1)  # 1: unchanged since the cluster was created


def mismatches(counted, records, stored, deletes, held):
    """Returns a sentence for each difference. stored: number of messages ever stored; deletes: [(slot,
    row)]; held: node -> slots that it holds."""
    found = mismatches_of_sends(counted, records, stored)
    for figures in counted.nodes:
        found += mismatches_of_deletes(figures, deletes, held.get(figures.node, set()), counted.is_whole)
        found += mismatches_of_answers(figures, records)
    return found


def mismatches_of_sends(counted, records, stored):
    results = [
        result
        for record in records
        if record["op"] == "append"
        for result in record.get("results") or []
        if outcome(result["status"]) == "done"
    ]
    again = sum(result["duplicate"] for result in results)
    appended, duplicates = (
        sum(figures.values[name] for figures in counted.nodes)
        for name in ("messages_appended_total", "duplicates_total")
    )
    if appended > stored:
        return [f"the nodes counted {appended:.0f} appended messages, {stored} were stored"]
    if not counted.is_whole or any(figures.boot > 1 for figures in counted.nodes):
        return []
    if appended < len(results) - again or duplicates < again:
        return [
            f"the nodes counted {appended:.0f} appended messages and {duplicates:.0f} retries, clients "
            f"received {len(results) - again} and {again}"
        ]
    return []


def mismatches_of_deletes(figures, deletes, held, is_whole):
    """If replicas have moved, a node may have counted deletes of a slot that it no longer holds."""
    values, found = figures.values, []
    if values["replica_recovery_total"]:
        return []
    is_exact = figures.boot == 1 and is_whole
    for name, counts in DELETES.items():
        done = sum(counts(row) for slot, row in deletes if slot in held or not is_exact)
        if values[name] > done or is_exact and values[name] < done:
            found.append(f"node {figures.node} has {name} {values[name]:.0f}, the delete log has {done}")
    return found


def route_of(record):
    args = record["args"]
    if record["op"] == "append":
        return "send_batch" if "atomic" in args else "send"
    if record["op"] == "delete":
        return "delete"
    return "channel" if args.get("figures") else "read"


def mismatches_of_answers(figures, records):
    answers = {}
    for record in records:
        if (
            (record["node"], record["boot"]) == (figures.node, figures.boot)
            and record["status"]
            and record["end"] < figures.moment - ANSWERED_S
        ):
            name = f'http_requests_total{{route="{route_of(record)}",code="{record["status"] // 100}xx"}}'
            answers[name] = answers.get(name, 0) + 1
    return [
        f"node {figures.node} has {name} {figures.values[name]:.0f}, but clients received {count} replies"
        for name, count in answers.items()
        if figures.values[name] < count
    ]
