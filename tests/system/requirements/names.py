# SPDX-License-Identifier: Apache-2.0
"""Fails if something that docs/requirements.md requires by name is removed or renamed.

The lists are deliberately not derived from the source. If a test fails, restore the name, and leave the list alone."""
import pathlib
import re
import shutil

from tests.lib import LETHED, ROOT, Daemon, MissingTool, check, equal, run

TOP_LEVEL = ["cmd", "src", "conf", "api", "tests", "scripts", "Makefile", "Dockerfile", "README.md"]
LIBRARIES = ["libmicrohttpd", "librocksdb", "libjansson", "libevent"]
METRICS = [
    "lethe_message_delete_total",
    "lethe_message_delete_range_total",
    "lethe_message_delete_records_count",
    "lethe_raft_log_count",
    "lethe_raft_log_size_bytes",
    "lethe_raft_log_first_index",
    "lethe_raft_log_last_index",
    "lethe_raft_log_applied_index",
    "lethe_replica_lag_count",
    "lethe_replica_full_sync_total",
    "lethe_replica_recovery_total",
]
ALERTS = ["LetheLogTooLarge", "LetheReplicaLagging", "LetheTooManyDeleteRecords"]
DEFAULTS = {
    "cluster.raft_log_retention.keep_applied_logs": "100000",
    "cluster.raft_log_retention.keep_hours": "48",
    "cluster.raft_log_retention.min_keep_logs": "10000",
    "delete_log.retention_days": "30",
}
MESSAGES = "/v1/channels/2/room/messages"


def text_of(path):
    return pathlib.Path(ROOT, path).read_text(encoding="utf-8")


def require(names, found, what):
    missing = [name for name in names if name not in found]
    check(not missing, f"missing {what}:", *missing)


def test_top_level():
    require(TOP_LEVEL, [path.name for path in pathlib.Path(ROOT).iterdir()], "at the top level")


def test_libraries():
    """A release contains its RocksDB. test_column_family shows that it writes the store."""
    is_contained = re.search(r"RocksDB [\d.]+, (profiled )?release build", run([LETHED, "--version"])[1])
    require(LIBRARIES, run(["ldd", LETHED])[1] + ("librocksdb" if is_contained else ""), "libraries")


def test_metrics(node):
    text = node.ask("GET", "/metrics", expect=200).body.decode()
    require(METRICS, re.findall(r"^# TYPE (\w+)", text, re.M), "metrics")


def test_alerts():
    require(ALERTS, re.findall(r"^ *- alert: (\w+)", text_of("conf/prometheus/lethe.rules.yml"), re.M), "alerts")


def test_options(node):
    options = node.ask("GET", "/v1/admin/config", expect=200).json["values"]
    defaults = {option["key"]: option["value"] for option in options if option["source"] == "default"}
    equal({name: defaults.get(name) for name in DEFAULTS}, DEFAULTS, "the required options and their defaults")


def test_routes(node):
    """The tests in outages.py use the admin routes."""
    for _ in range(4):
        node.ask("POST", MESSAGES, {"payload": "hello", "from_uid": "ann"}, expect=201)
    node.ask("DELETE", MESSAGES + "?start_seq=2&end_seq=3", expect=200)

    messages = node.ask("GET", MESSAGES, expect=200).json["messages"]
    equal([(one["message_seq"], one["from_uid"]) for one in messages], [(1, "ann"), (4, "ann")], "the messages")


def test_routes_of_wukongim(node):
    channel = {"channel_id": "group", "channel_type": 2}
    node.ask("GET", "/health", expect=200)
    for _ in range(4):
        node.ask("POST", "/message/send", {**channel, "from_uid": "ann", "payload": "aGVsbG8="}, expect=200)
    node.ask("POST", "/messages/deleteRange", {**channel, "start_msg_seq": 2, "end_msg_seq": 3}, expect=200)

    messages = node.ask("POST", "/channel/messagesync", {**channel, "limit": 10}, expect=200).json["messages"]
    equal([(one["message_seq"], one["from_uid"]) for one in messages], [(1, "ann"), (4, "ann")], "the messages")
    last = node.ask("GET", "/channel/max_message_seq?channel_id=group&channel_type=2", expect=200).json
    equal(last["message_seq"], 4, "the last seq")


def ldb(node, *words):
    """Runs RocksDB's own tool on the data of a stopped node, and returns its output."""
    options = ["--try_load_options=false"] * (words != ("list_column_families",))  # they can be of a newer RocksDB
    return run(["ldb", f"--db={node.data_dir}/db", *options, *words])[1]


def scan(node, family):
    return ldb(node, f"--column_family={family}", "scan", "--hex")


def in_hex(text):
    return text.encode().hex().upper()


def test_column_family():
    if not shutil.which("ldb"):
        raise MissingTool("no ldb: install rocksdb-tools")
    payload, reason = "a-stored-message", "the-reason-of-the-delete"
    with Daemon() as node:
        node.ask("POST", MESSAGES, {"payload": payload}, expect=201)
        node.stop_cleanly()
        check(in_hex(payload) in scan(node, "default"), "RocksDB lacks the message")
        families = re.search(r"\{(.*)\}", ldb(node, "list_column_families"))[1].split(", ")
        require(["delete_log"], families, "column families")
        check(in_hex(payload) not in scan(node, "delete_log"), "the column family delete_log has the message")

        node.restart()
        node.ask("DELETE", f"{MESSAGES}/1?reason={reason}", expect=200)
        node.stop_cleanly()
        check(in_hex(reason) in scan(node, "delete_log"), "the column family delete_log lacks the record")
        check(in_hex(reason) not in scan(node, "default"), "the column family default has a copy of the record")


def test_page_has_the_names():
    quoted = re.findall(r"`([\w.]+)`", text_of("docs/requirements.md"))
    require([*TOP_LEVEL, *METRICS, *ALERTS, *DEFAULTS], quoted, "in docs/requirements.md")
