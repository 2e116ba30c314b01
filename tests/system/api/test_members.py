# SPDX-License-Identifier: Apache-2.0
"""Operations on nodes, as far as a single node can test them. tests/cluster has the rest."""
from tests.lib import PATIENCE, STEADY, Daemon, TemporaryCluster, check, equal, wait_until

from .lib import Client


def test_placement(daemon):
    client = Client(daemon)
    placement = client.get("/v1/admin/placement", expect=200).json
    equal([node["id"] for node in placement["nodes"]], [1], "nodes")
    equal(placement["done"], True, "done")
    equal(placement["moves"], [], "moves")
    equal(client.post("/v1/admin/placement", {"dry_run": True}, expect=200).json["moves"], [], "moves of a plan")


def test_only_a_request_changes_the_number_of_replicas(_daemon):
    with Daemon() as daemon:
        check("cluster.replica_count" not in daemon.log_text())
        daemon.arguments += ["--cluster-replica-count", "5"]
        daemon.restart()
        equal(Client(daemon).get("/v1/cluster", expect=200).json["replica_count"], 3)
        equal(daemon.log_text().count("'cluster.replica_count' differs"), 1)
        Client(daemon).post("/v1/admin/placement", {"replica_count": 8}, expect=400)
        equal(Client(daemon).post("/v1/admin/placement", {"replica_count": 2}, expect=202).json["replica_count"], 2)
        daemon.restart()
        wait_until(
            lambda: Client(daemon).get("/v1/cluster", expect=200).json["replica_count"] == 2,
            PATIENCE,
            "the number stays",
        )


def test_changes_are_refused(daemon):
    client = Client(daemon)
    for body in (
        {},
        {"name": "4"},
        {"name": "a.b", "address": "h:1"},
        {"name": "4", "address": 1},
        {"name": 4, "address": "h:1"},
        {"name": "4", "address": "h:1", "replaces": 0},
    ):
        equal(client.post("/v1/admin/nodes", body, expect=400).json["code"], "bad_parameter", f"{body}")
    problem = client.post("/v1/admin/nodes", {"name": "4", "address": "h:1"}, expect=409).json
    check("cluster.members" in problem["detail"], problem)
    for what in ("drain", "undrain"):
        equal(client.post(f"/v1/admin/nodes/9:{what}", {}, expect=404).json["code"], "not_found", what)
        client.post(f"/v1/admin/nodes/1:{what}", {"dry_run": "yes"}, expect=400)
    client.post("/v1/admin/nodes/1:undrain", {}, expect=409)
    client.post("/v1/admin/nodes/1:drain", {}, expect=409)  # no other node could lead
    client.delete("/v1/admin/nodes/1", expect=409)
    client.delete("/v1/admin/nodes/2", expect=404)
    client.delete("/v1/admin/nodes/1?dry_run=maybe", expect=400)
    equal(client.get("/v1/admin/placement", expect=200).json["revision"], 0, "revision: nothing was changed")


def test_upgrade_is_finalized(daemon):
    """With a single version, its feature level is in use from the start."""
    client = Client(daemon)
    client.post("/v1/admin/upgrade:finalize", {"dry_run": "yes"}, expect=400)
    problem = client.post("/v1/admin/upgrade:finalize", {}, expect=409).json
    check("feature level" in problem["detail"], problem)


def test_no_operation_yet(daemon):
    """There was no operation yet, and only one version."""
    client = Client(daemon)
    placement = client.get("/v1/admin/placement", expect=200).json
    level = client.get("/version", expect=200).json["feature_level"]
    check(level > 0, "the build's level")
    equal((placement["job"], placement["feature_level"]), (None, level), "job, level")
    problem = client.get("/v1/jobs/members-3", expect=404).json
    check("only the latest operations" in problem["detail"], problem)
    equal(client.post("/v1/jobs/members-3:cancel", {}, expect=404).json["code"], "not_found", "cancel")
    for name in ("members-", "members-x", "members--1"):
        client.get(f"/v1/jobs/{name}", expect=404)
    client.post("/v1/admin/upgrade:finalize", {"dry_run": "yes"}, expect=400)
    plan = client.post("/v1/admin/upgrade:finalize", {"dry_run": True})
    check(plan.status in (200, 409), f"{plan.status} {plan.json}")
    equal(client.get("/v1/admin/placement", expect=200).json["revision"], 0, "revision: nothing was changed")


def test_jobs_of_the_cluster(_daemon):
    """Operations on nodes are listed with the jobs."""
    with Daemon() as daemon:
        client = Client(daemon)
        reply = wait_until(
            lambda: (got := client.post("/v1/admin/placement", {})).status != 503 and got, 60, "slot 0 accepts changes"
        )
        equal((reply.status, reply.headers["location"]), (202, "/v1/jobs/members-1"))
        equal([job["kind"] for job in client.get("/v1/jobs", expect=200).json["jobs"]], ["place_slots"])
        equal(client.get("/v1/jobs/members-1", expect=200).json["items"], [])


def test_a_client_reports_its_backup(daemon):
    client = Client(daemon)
    identity = client.get("/v1/cluster", expect=200).json["cluster_id"]
    confirm = "/v1/admin/backup:confirm"
    for method in ("GET", "HEAD"):  # whatever repeats or checks a URL must not make the last backup look new
        client.ask(method, confirm, expect=405)
        client.ask(method, "/v1/admin/backup?slot=0", expect=200)
    client.post(confirm, {"cluster_id": "0123456789abcdef"}, expect=409)
    equal(client.get("/v1/cluster", expect=200).json["last_backup"], None)

    client.post(confirm, {"cluster_id": identity, "ended_at": 1000}, expect=204)
    equal(client.get("/v1/cluster", expect=200).json["last_backup"]["ended_at"], 1000)
    client.post(confirm, {"cluster_id": identity}, expect=204)
    backup = client.get("/v1/cluster", expect=200).json["last_backup"]
    check(backup["ended_at"] > 0 and backup["age_ms"] < 600_000, backup)

    equal(client.get("/v1/cluster", expect=200).json["last_full_backup"], None)
    client.post(confirm, {"full": True}, expect=400)
    client.post(confirm, {"cluster_id": identity, "full": True}, expect=204)
    check(client.get("/v1/cluster", expect=200).json["last_full_backup"]["ended_at"] >= backup["ended_at"], backup)


def test_backup(daemon):
    client = Client(daemon)
    full, differential = (
        client.get(f"/v1/admin/backup?slot=0{since}", expect=200).body for since in ("", "&since_index=1")
    )
    check(full and differential and full != differential)
    client.get("/v1/admin/backup?since_index=1", expect=400)
    client.get("/v1/admin/backup?slot=0&since_index=1000000000000", expect=409)
    client.get("/v1/admin/backup?slot=65536", expect=400)


def test_failures_inside_replies():
    """These replies have the status 200, although a part has failed. The last test compares them with the contract."""
    with TemporaryCluster(*STEADY, "--cluster-slot-count", "3", "--http-request-timeout", "500ms") as cluster:
        first, client = cluster.node(1), Client(cluster.node(1))
        for slot in range(3):
            cluster.lead(slot, first)
        for node in cluster.others(first):
            node.pause()
        moves = client.post("/v1/admin/leaders:balance", {}, expect=200).json["moves"]
        check(all("code" in move for move in moves), moves)
        wait_until(
            lambda: client.post("/v1/admin/delete-log:collect", {}, expect=200).json["failed"], 60, "a slot fails"
        )
        stale = client.get(
            "/v1/channels/2/a/messages:tail?consistency=local&max_staleness=1ms",
            {"Accept": "text/event-stream"},
            expect=200,
        )
        check(b"retry:" in stale.body and "retry-after" not in stale.headers, stale, stale.headers)
