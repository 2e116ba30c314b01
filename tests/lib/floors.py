# SPDX-License-Identifier: Apache-2.0
"""C8: the lowest log index that a call may return, given what earlier replies have shown.

linearizable   reads, and deletes that write no log entry: at least everything that any reply had shown
writes         the new index is higher than everything shown
local          at least what the same process had shown
"""
from .history import Highest, outcome


def indexes_of(record):
    """Log indexes that this call created."""
    if record["op"] == "append":
        return [r["log_index"] for r in record["results"] if outcome(r["status"]) == "done" and not r["duplicate"]]
    return [record["log_index"]] if record.get("delete_id") is not None else []


def shown_by(record):
    """The highest index that this reply shows to be committed."""
    return max([record.get("applied_index") or 0, *indexes_of(record)])


def is_own(record):
    """Whether the node that received the request read its own rows."""
    return record["op"] == "read" and record.get("served_by") == record["node"]


def has_applied(record):
    """The applied index of the node itself when it replied, or 0 if unknown: the reply to a write has the leader's."""
    return record.get("applied_index") or 0 if is_own(record) else 0


def stale(records):
    """Returns [(record, what is wrong)] for the answered calls on one slot."""
    floor = Highest((r["end"], shown_by(r)) for r in records)
    found = [(r, wrong) for r in records for wrong in [mismatch(r, floor.before(r["start"]))] if wrong]
    lives = {}
    for record in records:
        lives.setdefault((record["node"], record["boot"]), []).append(record)
    for life in lives.values():
        found += stale_in_life(life)
    return found


def mismatch(record, least):
    """Returns what is wrong, or None. least: highest index shown before the call started."""
    shown = record.get("applied_index") or 0
    if record["op"] == "read":
        wanted = record["args"]["min_index"] or 0
        if shown < wanted:
            return f"requested min_index {wanted}, got {shown}"
        is_fresh = record["args"]["consistency"] == "linearizable"
    else:
        wrong = [index for index in indexes_of(record) if index <= least]
        if wrong:
            return f"got index {wrong[0]}, but {least} was shown before the call started"
        is_fresh = record["op"] == "delete" and record.get("delete_id") is None
    if is_fresh and shown < least:
        return f"linearizable at {shown}, but {least} was shown before the call started"
    return None


def stale_in_life(records):
    """For the calls of one process: reads of its own rows never go back."""
    own = Highest((r["end"], has_applied(r)) for r in records)
    found = []
    for record in (r for r in records if is_own(r)):
        index, least = record["applied_index"], own.before(record["start"])
        if index < least:
            found.append((record, f"reads its rows at {index}, this process showed {least} before"))
    return found
