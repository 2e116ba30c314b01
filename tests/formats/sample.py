# SPDX-License-Identifier: Apache-2.0
"""What make.py and run.py share: the nodes of a sample, the questions to them, and the kinds of data in the source."""
import contextlib
import os
import re

from tests.lib import LETHECTL, LETHED, PATIENCE, ROOT, Cluster, Failure, check, run, wait_until
from tests.lib.daemon import FOR_FAULTS
from tests.lib.feed import Copy
from tests.lib.preload import Preload

HERE = os.path.dirname(os.path.abspath(__file__))
SLOTS = 2
BEGIN = 1609459200  # the time at which each sample begins
# Nothing expires, and nothing is purged unless a request asks for it.
SETTINGS = {
    "cluster": {"balance": "false", "tick": "30ms", "check_interval": "0s"},
    "storage": {"ballast_bytes": 0, "memory_bytes": "32MiB"},
    "delete_log": {"retention_days": 36500},
    "dedup": {"window": "365d"},
    "erasure": {"deadline": "87600h"},
}
# Members of replies that depend on the time, the leader or later entries, and not on the data.
VOLATILE = {
    "position",
    "cursor",
    "next_cursor",
    "applied_index",
    "served_by",
    "leader",
    "staleness_ms",
    "lag_count",
    "lag_ms",
    "lag_entries",
}


@contextlib.contextmanager
def cluster_of(folder, *names):
    """Nodes 1, 2, ... for these data directories in the folder. They do not run yet, and end with the block."""
    cluster = Cluster(
        os.path.join(folder, names[0] + "-nodes"),
        len(names),
        SLOTS,
        settings=SETTINGS,
        cluster_name="formats",
        defaults=FOR_FAULTS,
    )
    for node, name in zip(cluster.nodes, names):
        node.settings["node"]["data_dir"] = node.data_dir = os.path.join(folder, name)
        node.write_config()
    try:
        yield cluster
    except Failure as fault:
        fault.add_note(cluster.tails(6))
        raise
    finally:
        cluster.close()


def with_clock(node, seconds):
    """A wrapper for programs, whose clock is this far from the real one."""
    preload = Preload(node)
    preload.clock(seconds)
    return preload.wrapper


def restore(backup, differential, into, wrapper):
    run([*wrapper, LETHED, "restore", "--from", backup, "--from", differential, "--data-dir", into, "--yes"])


def lethectl(node, *words):
    return run([LETHECTL, *words, "--server", node.address], PATIENCE)[1]


class Feed(Copy):
    """Reads the feed until it has caught up, and keeps its events. Without a cursor, it begins at the start."""

    def __init__(self, node, cursor=None, query=""):
        super().__init__(query)
        self.events, self.state = [], {"cursor": cursor} if cursor else {}
        self.covered = 0  # number of events before the last cursor

        def has_caught_up():
            del self.events[self.covered :]  # they come again if a stream has ended early
            return self.follow(node)

        wait_until(has_caught_up, PATIENCE, "the feed has caught up")

    def take(self, kind, data):
        if kind == "cursor":
            self.state, self.covered = data, len(self.events)
        else:
            if kind == "forget":
                del data["channel_numbers"][-1]["end_number"]  # it ends with the last entry of the log
            self.events.append({"event": kind, **stable(data)})


def stable(value):
    if isinstance(value, dict):
        return {key: stable(one) for key, one in value.items() if key not in VOLATILE}
    return [stable(one) for one in value] if isinstance(value, list) else value


def answer(node, question):
    """question: [method, path, body]. For the feed: what a reader receives until it has caught up."""
    method, path, body = question
    if method != "FEED":
        reply = node.insist(method, path, body)
        return {"status": reply.status, "body": stable(reply.json)}
    # After a cursor, a node that has seen an open message end says so, and one that scans sends only the result.
    events = [one for one in Feed(node, path).events if not (path and one.get("channel_id", "").endswith("-answers"))]
    return {
        "status": 200,
        "events": sorted(events, key=lambda one: (one["slot"], one.get("channel_id", ""), one["event"])),
    }


def read(*path):
    with open(os.path.join(ROOT, *path), encoding="utf-8") as file:
        return file.read()


def numbers_of(path, first):
    """{name: number} of the enum that begins with this name in a source file. Leaves out aliases."""
    text = re.sub(r"(?s)/\*.*?\*/", "", read(path))
    found = re.search(rf"enum \w* ?{{\s*({first}\b[^}}]*)}}", text)
    check(found, f"no enum in {path} begins with {first}")
    ret, number = {}, -1
    for name, value in re.findall(r"(\w+)(?: = (\w+))?", found[1]):
        if not value or value.isdigit():
            ret[name] = number = int(value) if value else number + 1
    return ret


def kinds():
    """{group: {name: number}} of all kinds of rows and commands, as the source defines them."""
    ret = {
        "family": numbers_of("src/store/store.h", "STORE_DEFAULT"),
        "value": numbers_of("src/store/store.h", "STORE_SLOT_FLOOR"),
        "slots": numbers_of("src/store/layout.c", "SLOTS_CONFIG")
        | numbers_of("src/store/layout.h", "KEY_APPLIED_FIRST"),
        "delete_log": numbers_of("src/store/layout.c", "DELETE_LOG_RECORD"),
        "indexes": numbers_of("src/store/layout.c", "INDEXES_EDIT"),
        "users": numbers_of("src/store/layout.c", "USERS_PROOF"),
        "default": {text: text for text in re.findall(r'begin_with_text\(ret, "(\w+)"\)', read("src/store/layout.c"))},
        "command": numbers_of("src/wire/command.h", "COMMAND_APPEND"),
    }
    del ret["family"]["STORE_FAMILIES"]
    return ret
