# SPDX-License-Identifier: Apache-2.0
"""The history of a run: one record for each call, kept in memory and written as JSON lines.

Fields of every record:
  id, op        append | delete | read
  start, end    monotonic seconds around the call; sent: when the request was written, if it was
  client, node, boot   the client, the node that received the request, and the number of its start
  channel, slot, args  the request; args has what the checkers need
  status, code         HTTP status and code of the problem. Without a reply, status is None and code is "connect"
                       (nothing was sent), "lost" or "timeout" (the outcome is unknown)
Fields of a reply, if present: log_index, applied_index, seqs, delete_id, deleted, and others that
client.py sets.
"""
import bisect
import json
import threading
import time
import zlib

# With these statuses a request was certainly not applied. After any other error it may have been.
REFUSED = {400, 404, 405, 406, 409, 410, 412, 413, 415, 422, 429, 431, 501, 503, 507}


def outcome(status, code=None):
    """done, refused (certainly not applied) or unknown."""
    if status is None:
        return "refused" if code == "connect" else "unknown"
    if 200 <= status < 300:
        return "done"
    return "refused" if status in REFUSED else "unknown"


def slot_of(channel_id, slot_count):
    return zlib.crc32(channel_id.encode()) % slot_count


class Highest:
    """The highest value up to a moment."""

    def __init__(self, pairs):
        """pairs: (moment, value)"""
        self.moments, self.values = [], []
        for moment, value in sorted(pairs):
            self.moments.append(moment)
            self.values.append(max(value, self.values[-1]) if self.values else value)

    def before(self, moment):
        """Returns 0 if there was none."""
        at = bisect.bisect_left(self.moments, moment)
        return self.values[at - 1] if at else 0


class History:
    def __init__(self, path=None):
        self.records = []
        self.lock = threading.Lock()
        self.file = open(path, "w", encoding="utf-8") if path else None

    def add(self, record):
        with self.lock:
            record["id"] = len(self.records)
            self.records.append(record)
            if self.file is not None:
                self.file.write(json.dumps(record, separators=(",", ":")) + "\n")

    def close(self):
        with self.lock:
            if self.file is not None:
                self.file.close()
                self.file = None

    def counts(self):
        """Number of calls by outcome, for the line that a test prints."""
        counts = {}
        for record in self.records:
            key = record["op"] + " " + outcome(record["status"], record.get("code"))
            counts[key] = counts.get(key, 0) + 1
        return counts


def in_flight(records, node, moment):
    """Calls at this node that were sent and had no reply at this moment."""
    return [r for r in records if r["node"] == node.id and r.get("sent") is not None and r["sent"] < moment < r["end"]]


def now():
    return time.monotonic()


def load(path):
    """Reads the records of a saved history file."""
    with open(path, encoding="utf-8") as file:
        return [json.loads(line) for line in file]
