# SPDX-License-Identifier: Apache-2.0
"""Health checks, version, metrics, and the state of the cluster."""
import base64
import concurrent.futures
import json
import os
import pathlib
import re

from tests.lib import PATIENCE, Daemon, check, equal, wait_job, wait_until
from tests.lib.daemon import SLOW_ALARMS

from .lib import Client
from .test_reload import Reloaded


def test_livez(daemon):
    client = Client(daemon)
    equal(client.get("/livez", expect=200).body, b"ok\n")
    equal(client.get("/livez", {"Accept": "application/json"}, expect=200).json, {"status": "ok"})


def test_readyz(daemon):
    client = Client(daemon)
    client.get("/readyz", expect=200)
    check(b"[+]leaders ok" in client.get("/readyz?verbose", expect=200).body)
    checks = client.get("/readyz?exclude=leaders,store", {"Accept": "application/json"}, expect=200).json["checks"]
    equal([c["name"] for c in checks if c["excluded"]], ["store", "leaders"])
    client.get("/readyz?exclude=nothing", expect=400)
    # A cluster of one loses its majority with this node.
    equal(client.get("/readyz?maintenance=1", expect=412).json["code"], "needs_quorum")


def test_version(daemon):
    version = Client(daemon).get("/version", expect=200).json
    equal(version["name"], "lethe")
    check(re.match(r"\d+\.\d+\.\d+", version["version"]), version)


def test_ui(daemon):
    """The status page and its files have a strict content policy."""
    client = Client(daemon)
    total = 0
    for target, kind in [
        ("/", "text/html"),
        ("/ui/", "text/html"),
        ("/ui", "text/html"),
        ("/ui/app.js", "text/javascript"),
        ("/ui/app.css", "text/css"),
        ("/ui/icon.svg", "image/svg+xml"),
    ]:
        reply = client.get(target, expect=200)
        equal(reply.type, kind)
        policy = reply.headers["content-security-policy"]
        check("default-src 'none'" in policy and "unsafe" not in policy, policy)
        equal(reply.headers["x-content-type-options"], "nosniff")
        total += len(reply.body)
    check(total < 100_000, total)
    page = client.get("/ui/", expect=200).body.decode()
    check(not re.search(r"\son[a-z]+=|style=|https?://(?!www.w3.org)", page), "inline code or external resources")
    client.get("/ui/app.map", expect=404)
    client.get("/ui/../v1/cluster", expect=404)


# These have the same names in all programs, without a prefix.
PROCESS_METRICS = [
    "process_resident_memory_bytes",
    "process_virtual_memory_bytes",
    "process_open_fds",
    "process_max_fds",
    "process_threads",
    "process_start_time_seconds",
    "process_cpu_seconds_total",
]


def test_metrics(daemon):
    """All documented metrics exist, with HELP and TYPE, and histograms are consistent. Unknown ones are absent."""
    reply = Client(daemon).get("/metrics", expect=200)
    text = reply.body.decode()
    for name in [
        "message_delete_total",
        "message_delete_range_total",
        "message_delete_records_count",
        "raft_log_count",
        "raft_log_size_bytes",
        "raft_log_first_index",
        "raft_log_last_index",
        "raft_log_applied_index",
        "replica_lag_count",
        "replica_full_sync_total",
        "replica_recovery_total",
        "http_requests_total",
        "http_errors_total",
        "http_request_seconds",
        "fsync_seconds",
        "commit_seconds",
        "submit_queue_depth",
        "rocksdb_memtable_bytes",
        "rocksdb_writes_stopped",
        "rocksdb_background_errors",
        "catchup_total",
        "replicas",
        "replicas_compared",
        "deletes_pending",
        "deletes_pending_oldest_seconds",
        "slots_without_leader",
        "slots_at_risk",
        "replica_comparisons_total",
        "slot_checks_total",
        "disk_free_bytes",
        "build_info",
    ] + PROCESS_METRICS:
        name = name if name in PROCESS_METRICS else f"lethe_{name}"
        check(f"# HELP {name} " in text, name)
        check(f"# TYPE {name} " in text, name)
        check(re.search(rf"^{name}(_bucket)?(\{{.*\}})? [0-9.e+]+$", text, re.M), name)
    check("rocksdb_oldest_snapshot_timestamp_seconds" not in text, "its metric exists without a snapshot")
    labels = " ".join(re.findall(r"^[^#{]+\{(.*)\} ", re.sub(r'route="\w+"', "", text), re.M))
    check("channel" not in labels, "a label contains a channel")
    series = [line.rsplit(" ", 1)[0] for line in text.splitlines() if line and line[0] != "#"]
    equal(len(series), len(set(series)), "number of distinct series")
    heads = re.findall(r"# TYPE (\S+)", text)
    equal(len(heads), len(set(heads)), "number of distinct TYPE lines")
    last = {}
    for name, labels, value in re.findall(r'^(\S+)_bucket\{(.*?)le="[^"]+"\} (\d+)$', text, re.M):
        check(int(value) >= last.get((name, labels), 0), f"{name} {labels} decreases")
        last[name, labels] = int(value)
    for (name, labels), value in last.items():
        labels = labels.rstrip(",")
        wanted = f"{name}_count{{{labels}}} {value}" if labels else f"{name}_count {value}"
        check(wanted in text, wanted)


def test_metrics_prefix(_daemon):
    """metrics.prefix replaces the prefix of every name of Lethe."""
    with Daemon("--metrics-prefix", "wukongim_") as daemon:
        text = Client(daemon, record=False).get("/metrics", expect=200).body.decode()
        for line in text.splitlines():
            check(re.match(r"(# (HELP|TYPE) )?(wukongim|process)_[a-z0-9_]+[ {]", line), line)
        check("lethe_" not in text, "the default prefix is still used")


def test_metrics_cost_little(daemon):
    """A scrape costs little CPU time."""
    client = Client(daemon, record=False)

    def cpu():
        text = client.get("/metrics", expect=200).body.decode()
        return float(re.search(r"^process_cpu_seconds_total (\S+)$", text, re.M)[1])

    before = cpu()
    for _ in range(50):
        client.get("/metrics", expect=200)
    check((cpu() - before) / 51 < 0.05, "a scrape takes more than 50 ms of processor time")


def test_metrics_count(daemon):
    """Metrics count what was done."""
    client = Client(daemon)

    def value(name):
        text = client.get("/metrics", expect=200).body.decode()
        return float(re.search(rf"^{re.escape(name)} (\S+)$", text, re.M)[1])

    sends = 'lethe_http_requests_total{operation="send",route="send",code="2xx"}'
    before = value(sends), value("lethe_messages_appended_total"), value("lethe_message_delete_total")
    client.send((1, "metrics"))
    client.delete("/v1/channels/1/metrics/messages?start_seq=1&end_seq=1", expect=200)
    after = value(sends), value("lethe_messages_appended_total"), value("lethe_message_delete_total")
    equal([b - a for a, b in zip(before, after)], [1, 1, 1])


def test_metrics_latency(_daemon):
    """The histograms have all routes."""
    with Daemon("--http-threads", "1") as daemon:  # so that a request is counted before the next one runs
        client = Client(daemon, record=False)
        client.send((1, "timed"))
        sync = {"channels": [{"channel_type": 1, "channel_id": "timed"}]}
        (change,) = daemon.ask("POST", "/v1/channels:sync", sync, expect=200).json["channels"]
        sync["channels"][0]["position"] = change["position"]
        with concurrent.futures.ThreadPoolExecutor(1) as pool:
            waiting = pool.submit(Client(daemon, record=False).post, "/v1/channels:sync?wait=30s", sync, expect=200)
            wait_until(lambda: b"\nlethe_http_readers 1\n" in client.get("/metrics").body, PATIENCE, "the sync waits")
            client.get("/v1/deletes", expect=200)
            client.delete("/v1/channels/1/timed/messages/1", expect=200)  # ends the wait
            waiting.result()
        text = client.get("/metrics", expect=200).body.decode()
    timed = dict(re.findall(r'^lethe_http_request_seconds_count\{.*route="(\w+)"\} ([1-9]\d*)$', text, re.M))
    check(timed.items() >= {"send": "1", "sync": "2", "delete_one": "1", "deletes": "1"}.items(), timed)
    check('lethe_http_requests_total{operation="read",route="sync",code="2xx"} 2\n' in text, "both syncs are counted")


def alarms_of(client):
    return [one for one in client.get("/v1/alarms", expect=200).json["alarms"] if one["kind"] not in SLOW_ALARMS]


def test_alarms(daemon):
    """A new node has no alarms, and an invalid alarm id is refused."""
    client = Client(daemon)
    equal(
        client.get("/v1/alarms", expect=200).json | {"alarms": alarms_of(client)},
        {"alarms": [], "overdue": [], "more": False, "unreachable": []},
    )
    for name in ["1-nospace", "1-nothing", "2-nospace", "nospace", "x-nospace", "1-"]:
        equal(client.ask("POST", f"/v1/alarms/{name}:clear", expect=404).json["code"], "not_found")
    text = client.get("/metrics", expect=200).body.decode()
    for kind in ["nospace", "corrupt", "diverged", "clock_wrong"]:
        check(f'lethe_alarms{{kind="{kind}"}} 0\n' in text, kind)
    check('lethe_alarms{kind="slow_disk"} ' in text, "slow_disk")


def test_active_alarm(_daemon):
    """If the disk has less free space than the soft limit, the alarm is active and cannot be cleared, and sends get
    507."""
    with Daemon("--storage-soft-free-bytes", "1024GiB") as daemon:
        client = Client(daemon)
        alarms = wait_until(lambda: alarms_of(client), 60, "an alarm")
        equal([(a["id"], a["kind"], a["node"], a["active"]) for a in alarms], [("1-nospace", "nospace", 1, True)])

        def is_refusing():
            """The summary has other words until the slots have applied their first entries."""
            health = client.get("/v1/cluster?reports=true", expect=200).json["health"]
            check(not health["serving"] and not health["healthy"], health)
            return "sends are refused" in health["summary"]

        wait_until(is_refusing, 60, "the summary says that sends are refused")
        check("storage.soft_free_bytes" in alarms[0]["detail"], alarms)
        equal(client.ask("POST", "/v1/alarms/1-nospace:clear", expect=409).json["code"], "conflict")
        equal(client.post("/v1/channels/1/full/messages", {"payload": "hi"}, expect=507).json["code"], "disk_full")
        client.post("/v1/channels/1/full/deletes", {"keep": 0}, expect=200)
        metrics = client.get("/metrics").body.decode()
        check('lethe_alarms{kind="nospace"} 1\n' in metrics)
        check('lethe_http_errors_total{error="disk_full"} 1\n' in metrics)


def test_alarm_after_a_restart(_daemon):
    """An alarm remains after a restart until it is cleared."""
    with Daemon() as daemon:
        kept = pathlib.Path(daemon.data_dir, "alarms")
        kept.write_text("lethe-alarms 1\ncorrupt 1760000000000 1760000000001 2 slot 3: a row\n")
        daemon.restart()
        client = Client(daemon)
        (alarm,) = alarms_of(client)
        equal((alarm["id"], alarm["active"], alarm["count"], alarm["detail"]), ("1-corrupt", False, 2, "slot 3: a row"))
        equal(client.ask("POST", "/v1/alarms/1-corrupt:clear", expect=200).json, {"id": "1-corrupt", "cleared": True})
        client.ask("POST", "/v1/alarms/1-corrupt:clear", expect=404)
        wait_until(lambda: kept.read_text() == "lethe-alarms 1\n", 60, "the alarm is removed from the file")
        daemon.restart()
        equal(alarms_of(Client(daemon)), [])
        kept.write_text("nonsense")
        daemon.restart()
        check("cannot read the saved alarms" in daemon.log_text())


def test_reload_of_the_log(_daemon):
    """SIGHUP applies levels, modules and format, and logs options that need a restart. A wrong file changes nothing."""
    with Reloaded("log: {level: error}\n") as it:
        equal(it.daemon.log_text(), "", "logged at level error")
        text = it.reload("log: {level: error, modules: [lethed=info]}\n", "configuration reloaded")
        check(" info lethed: " in text, text)
        text = it.reload("log: {level: error, modules: [lethed=loud]}\n", "cannot reload the configuration")
        check("'log.modules' has 'lethed=loud'" in text, text)
        text = it.reload(
            "log: {level: error, modules: [lethed=info], format: json}\ncluster: {slot_count: 8}\n",
            "configuration reloaded",
        )
        lines = [json.loads(line) for line in text.splitlines() if line.startswith("{")]
        equal(lines[-1]["module"], "lethed")
        check(
            "cluster.slot_count" in [line.get("option") for line in lines if "cannot be reloaded" in line["message"]],
            text,
        )
        it.client.get("/livez", expect=200)


def test_cluster(daemon):
    client = Client(daemon)
    cluster = client.get("/v1/cluster", expect=200).json
    equal(len(cluster["nodes"]), 1)
    equal(cluster["slot_count"], cluster["led_slot_count"])
    equal([(n["id"], n["state"]) for n in cluster["nodes"]], [(1, "up")])


def test_slots(daemon):
    client = Client(daemon)
    slots = client.get("/v1/slots", expect=200).json["slots"]
    equal([s["slot"] for s in slots], list(range(64)))
    sent = client.send((2, "which-slot"))
    slot = client.get(f"/v1/slots/{sent['slot']}", expect=200).json
    equal(slot["leader"], 1)
    equal([r["role"] for r in slot["replicas"]], ["leader"])
    local = client.get(f"/v1/slots/{sent['slot']}/local", expect=200).json
    check(re.match("^[0-9a-f]{32}$", local["digest"]), local)
    client.get("/v1/slots/64", expect=404)


def test_transfer(daemon):
    """A cluster of one has no other node to transfer to."""
    client = Client(daemon)
    check(client.post("/v1/admin/slots/3:transfer-leader", {"to": 2}).status in (404, 409, 503))
    client.post("/v1/admin/slots/3:transfer-leader", {"to": 0}, expect=400)
    client.post("/v1/admin/slots/64:transfer-leader", {"to": 1}, expect=404)


def test_balance(daemon):
    """A cluster of one is always balanced."""
    client = Client(daemon)
    plan = client.post("/v1/admin/leaders:balance", {"dry_run": True}, expect=200).json
    equal(plan, {"dry_run": True, "moves": [], "leaders_before": {"1": 64}, "leaders_after": {"1": 64}})
    equal(client.ask("POST", "/v1/admin/leaders:balance", expect=200).json["dry_run"], False)
    client.post("/v1/admin/leaders:balance", {"dry_run": "yes"}, expect=400)
    client.post("/v1/admin/leaders:balance", [True], expect=400)


def test_log_operations(daemon):
    """Logs are compacted and delete logs collected, for one slot and for all."""
    client = Client(daemon)
    sent = client.send((3, "orders"))
    for n in range(5):
        client.send((3, "orders"), payload="hi")
    deleted = client.delete("/v1/channels/3/orders/messages?start_seq=1&end_seq=2", expect=200).json
    slot = sent["slot"]
    done = client.post("/v1/admin/log:compact", {"slot": slot, "keep": 2}, expect=200).json
    equal(done["failed"], [])
    equal([(item["slot"], item["node"]) for item in done["items"]], [(slot, 1)])
    check(done["items"][0]["first_index_after"] >= done["items"][0]["first_index_before"], done)
    client.post("/v1/admin/log:compact", {"slot": slot, "keep": -1}, expect=400)
    client.post("/v1/admin/log:compact", {"slot": 64}, expect=400)
    done = client.ask("POST", "/v1/admin/log:compact", expect=200).json
    equal((len(done["items"]), done["failed"]), (64, []))
    client.post("/v1/admin/log:compact", {"through_index": 5}, expect=400)
    equal(client.page((3, "orders"))["last_seq"], 6)

    held = client.post("/v1/admin/delete-log:collect", {"slot": slot}, expect=200).json["items"][0]
    equal((held["slot"], held["removed_count"]), (slot, 0))
    client.get("/v1/deletes/" + deleted["delete_id"], expect=200)
    done = client.ask("POST", "/v1/admin/delete-log:collect", expect=200).json
    equal((len(done["items"]), done["failed"]), (64, []))
    client.post("/v1/admin/delete-log:collect", {"slot": 64}, expect=400)

    client.post(f"/v1/admin/slots/{slot}:full-sync", {}, expect=400)
    check(client.post(f"/v1/admin/slots/{slot}:full-sync", {"node": 2}).status in (404, 409))
    equal(client.post(f"/v1/admin/slots/{slot}:full-sync", {"node": 1}).status, 409)
    check(client.get("/v1/admin/config").status in (200, 501))


def test_compactions(_daemon):
    """A compaction frees the space of deleted messages. The job has an item per family."""
    with Daemon() as daemon:
        client = Client(daemon)
        payload = base64.b64encode(os.urandom(60000)).decode()
        for _ in range(20):
            client.post("/v1/channels/2/big/messages", {"payload": payload, "payload_encoding": "base64"}, expect=201)
        job = wait_job(
            client, client.post("/v1/admin/compactions", {"family": "messages"}, expect=202).headers["location"]
        )
        equal((job["kind"], job["state"], job["slot"], len(job["items"])), ("compaction", "done", None, 1))
        item = job["items"][0]
        equal((item["family"], item["result"], item["slot"], item["nodes"]), ("messages", "ok", None, []))
        check(item["bytes_after"] > 18 * 60000, item)  # an estimate
        client.post("/v1/channels/2/big/deletes", {"start_seq": 1, "end_seq": 20}, expect=200)
        job = wait_job(client, client.post("/v1/admin/compactions", {}, expect=202).headers["location"])
        equal(
            [i["family"] for i in job["items"]],
            ["default", "slots", "messages", "channels", "deleted", "delete_log", "indexes", "dedup", "users"],
        )
        item = [i for i in job["items"] if i["family"] == "messages"][0]
        check(item["bytes_before"] > 18 * 60000 and item["bytes_after"] < 60000, item)
        refused = client.post("/v1/admin/compactions", {"family": "nonsense"}, expect=400)
        check("delete_log" in refused.json["detail"], refused.json)
        client.post("/v1/admin/compactions", {"family": 7}, expect=400)
        client.post("/v1/admin/compactions", {"family": ""}, expect=400)


def test_checks_and_jobs(daemon):
    """A check of all slots and of one slot. The job is listed, has a result per slot, and cannot be cancelled after its
    end."""
    client = Client(daemon)
    client.fill((7, "checked"), 20)
    reply = client.post("/v1/admin/checks", {}, expect=202)
    path = reply.headers["location"]
    equal(path, "/v1/jobs/" + reply.json["id"])
    again = client.post("/v1/admin/checks", {})  # while the first check may still be running
    check(again.status in (409, 202), again)
    job = wait_job(client, path)
    equal((job["kind"], job["state"], job["progress"], job["node"]), ("check", "done", 1, 1))
    equal(sorted(item["slot"] for item in job["items"]), list(range(64)))
    check(all(item["result"] == "ok" and item["nodes"][0]["result"] == "ok" for item in job["items"]), job)
    if again.status == 202:
        wait_job(client, again.headers["location"])
    one = wait_job(client, client.post("/v1/admin/checks", {"slot": 5}, expect=202).headers["location"])
    equal([item["slot"] for item in one["items"]], [5])
    listed = client.get("/v1/jobs", expect=200).json["jobs"]
    check(listed[0]["id"] == one["id"] and "items" not in listed[0], listed)
    equal(client.post(f"/v1/jobs/{one['id']}:cancel", {}, expect=409).json["code"], "conflict")
    check("node 9" in client.get("/v1/jobs/9-1-1", expect=404).json["detail"], "the error does not name the node")
    check(one["id"] in client.get("/v1/jobs/never", expect=404).json["detail"], "the existing job is not named")
    client.post("/v1/jobs/never:cancel", {}, expect=404)
    client.post("/v1/admin/checks", {"slot": 64}, expect=404)
    client.post("/v1/admin/checks", {"slot": -1}, expect=400)
    client.post("/v1/admin/checks", {"slot": "all"}, expect=400)
    client.post("/v1/admin/checks", '{"slot":', expect=400)
