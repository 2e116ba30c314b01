# SPDX-License-Identifier: Apache-2.0
"""The certificate of a delete whose messages are purged."""
import hashlib
import os

from tests.lib import STEADY, Daemon, TemporaryCluster, check, equal, retry, wait_until

from .lib import Client, path_of


def test_certificate(daemon):
    client = Client(daemon)
    channel = (2, "certificate")
    path = path_of(channel)
    client.fill(channel, 20)
    leader = client.leader(channel)
    client.get("/v1/deletes/0-1/certificate?wait=purged", expect=400)
    # Without `erase`, the purge has time until erasure.deadline.
    later = client.delete(f"{path}/messages?start_seq=1&end_seq=2", expect=200).json["delete_id"]
    refused = client.get(f"/v1/deletes/{later}/certificate?wait=300ms", expect=409).json
    check(refused["code"] == "conflict" and f"node {leader} (" in refused["detail"], refused)
    now = client.delete(f"{path}/messages?start_seq=3&end_seq=5&erase=1&reason=r&operator=o", expect=200).json
    client.get(f"/v1/deletes/{now['delete_id']}?wait_for=purged&wait=40s", expect=200)
    found = client.get(f"/v1/deletes/{now['delete_id']}/certificate", expect=200).json
    equal(
        {k: found["delete"][k] for k in ("channel_type", "channel_id", "seqs", "deleted_count", "operator", "reason")},
        {
            "channel_type": 2,
            "channel_id": "certificate",
            "seqs": "3-5",
            "deleted_count": 3,
            "operator": "o",
            "reason": "r",
        },
    )
    equal([part["member"]["node"] for part in found["members"]], [leader])
    key = client.get("/version", expect=200).json["certificate_key"]
    equal(found["public_key"], key)
    equal(found["members"][0]["public_key"] == key, leader == daemon.id)
    client.get("/v1/deletes/0-999999/certificate", expect=404)
    client.get("/v1/deletes/x/certificate", expect=400)


def test_an_erasure_certifies_earlier_deletes_if_its_slot_has_no_others(_daemon):
    with Daemon("--cluster-slot-count=1") as daemon:
        client = Client(daemon)
        client.fill((2, "alone"), 2)
        earlier = client.delete("/v1/channels/2/alone/messages/1", expect=200).json["delete_id"]
        client.delete("/v1/channels/2/alone/messages/2?erase=1", expect=200)
        client.get(f"/v1/deletes/{earlier}/certificate?wait=45s", expect=200)


def certified(client, delete_id):
    """What the certificate says about the delete, when it is purged"""
    found = client.get(f"/v1/deletes/{delete_id}/certificate?wait=40s", expect=200).json["delete"]
    return found["seqs"], found["deleted_count"], found["already_deleted_count"]


def test_one_certificate_for_a_long_request(daemon):
    client = Client(daemon)
    channel = (2, "certificate-long")
    client.fill(channel, 5000)
    seqs = list(range(1, 5000, 2))
    answer = client.post(f"{path_of(channel)}/deletes", {"seqs": seqs, "erase": True}, expect=200).json
    equal(len(answer["delete_ids"]), 3)
    equal(certified(client, answer["delete_id"]), (" ".join(f"{seq}-{seq}" for seq in seqs), 2500, 0))


def test_erase_of_messages_that_are_deleted(daemon):
    """Each form purges them long before erasure.deadline, and has a certificate."""
    client = Client(daemon)
    for number, (form, expected) in enumerate(
        [
            ({"start_seq": 1, "end_seq": 4}, ("1-4", 0, 4)),
            ({"keep": 6}, ("1-4", 0, 4)),
            ({"keep": 5}, ("1-5", 1, 4)),
            ({"before": "2020-01-01T00:00:00Z"}, ("1-4", 0, 4)),
        ]
    ):
        channel = (2, f"certificate-again-{number}")
        client.fill(channel, 10)
        client.post(f"{path_of(channel)}/deletes", {"start_seq": 1, "end_seq": 4}, expect=200)
        again = client.post(f"{path_of(channel)}/deletes", {**form, "erase": True}, expect=200).json
        equal(certified(client, again["delete_id"]), expected, form)


def test_certificate_of_a_job(daemon):
    """One certificate for everything that a user wrote. It does not have the name of the user."""
    client = Client(daemon)
    items = [
        {"channel_type": 2, "channel_id": f"job-{room}", "payload": "", "from_uid": name}
        for room in range(20)
        for name in ("certified", "bob")
    ]
    equal(client.post("/v1/messages:batch", {"messages": items}, expect=200).json["failed_count"], 0)
    begun = client.post(
        "/v1/messages:delete", {"from_uid": "certified", "erase": True, "reason": "r", "operator": "o"}, expect=202
    )
    job, salt = begun.headers["location"], begun.json["salt"]
    reply = client.get(f"{job}/certificate?wait=45s")
    found = reply.json
    equal(
        (reply.status, found["job"]["operator"], found["job"]["reason"], found["total"]["message_count"]),
        (200, "o", "r", 20),
    )
    leaders = [client.get(f"/v1/slots/{slot}").json["leader"] for slot in range(found["job"]["slot_count"])]
    equal(
        [(part["member"]["node"], len(part["member"]["slots"].split())) for part in found["members"]],
        [(node, leaders.count(node)) for node in sorted(set(leaders))],
    )
    check(b"certified" not in reply.body and salt.encode() not in reply.body + client.get(job).body, reply.body)
    equal(found["job"]["names_hash"], hashlib.sha256(f"{salt}\nfrom_uid=certified\n".encode()).hexdigest())
    client.get("/v1/jobs/delete-0123456789abcdef/certificate", expect=404)
    client.get("/v1/jobs/1-2-3/certificate", expect=404)


def test_a_request_with_the_same_salt_continues_its_job(daemon):
    client = Client(daemon)
    client.post("/v1/channels/2/salted/messages", {"payload": "x", "from_uid": "salted"}, expect=201)
    body = {"from_uid": "salted", "erase": True, "salt": os.urandom(16).hex()}
    first = client.post("/v1/messages:delete", body, expect=202).json
    equal(first["salt"], body["salt"])
    job = client.get(f"/v1/jobs/{first['id']}?wait_for=purged&wait=45s", expect=200).json
    equal((job["state"], job["message_count"], job["purged_everywhere"]), ("done", 1, True))
    equal((first["repeated"], first["purged_everywhere"], first["matching_message_count"]), (False, False, 1))
    for _ in range(2):
        client.post("/v1/channels/2/salted/messages", {"payload": "later", "from_uid": "salted"}, expect=201)
    equal(
        client.post("/v1/messages:delete", body, expect=202).json,
        {**first, "repeated": True, "purged_everywhere": None, "matching_message_count": 2},
    )
    later = client.post("/v1/messages:delete", {**body, "erase": False}, expect=202).json["id"]
    check(later != first["id"], "another request continues the job")
    equal(client.get(f"/v1/jobs/{later}?wait_for=purged&wait=300ms", expect=200).json["purged_everywhere"], False)
    for salt in ("", "ab", "G" * 32, 7):
        client.post("/v1/messages:delete", {**body, "salt": salt}, expect=400)
    reply = client.post("/v1/messages:delete", {**body, "before": "-30d"}, expect=400)
    check("absolute time" in reply.json["detail"], reply.body)
    fixed = {**body, "erase": False, "before": "2020-01-01T00:00:00Z"}
    equal(
        client.post("/v1/messages:delete", fixed, expect=202).json["id"],
        client.post("/v1/messages:delete", fixed, expect=202).json["id"],
    )


def test_what_is_proven_stays_proven(_daemon):
    """Whichever node is down, the others say that the delete and the job are purged, since the same time, and sign
    that."""
    with TemporaryCluster(*STEADY) as cluster:
        client = Client(cluster.nodes[0])
        client.fill((2, "proven"), 3)
        client.send((2, "proven"), from_uid="ann")
        delete = (
            "/v1/deletes/" + client.delete("/v1/channels/2/proven/messages/1?erase=true", expect=200).json["delete_id"]
        )
        job = client.post("/v1/messages:delete", {"from_uid": "ann", "erase": True}, expect=202).headers["location"]

        def proven(client):
            of_delete, of_job = (client.get(f"{path}/certificate", expect=200).json for path in (delete, job))
            state = client.get(delete, expect=200).json
            equal((state["purged_everywhere"], [one["state"] for one in state["replicas"]]), (True, ["purged"] * 3))
            equal([client.get(job, expect=200).json[name] for name in ("state", "purged_everywhere")], ["done", True])
            return (of_delete["delete"], of_job["total"], state["purged_at"]), {
                one["member"]["node"] for one in of_job["members"]
            }

        for path in (delete, job):
            wait_until(lambda: client.get(f"{path}/certificate?wait=5s").status == 200, 180, f"{path} is purged")
        facts, _ = proven(client)
        for down in cluster.nodes:
            down.stop(30)
            others = [node for node in cluster.nodes if node is not down]
            for node in others:
                retry(
                    lambda: Client(node).post("/v1/messages:count", {"from_uid": "ann"}, expect=200),
                    60,
                    "all slots have a leader",
                )
                equal(proven(Client(node)), (facts, {other.id for other in others}))
            cluster.start([down], timeout=60)


def test_the_certificate_of_a_delete_needs_slot_0(_daemon):
    """only slot 0 knows whether a backup or old data could bring the messages back"""
    with TemporaryCluster(*STEADY, "--cluster-replica-count", "1") as cluster:
        client = Client(cluster.nodes[0])

        def holder(slot):
            return retry(lambda: client.get(f"/v1/slots/{slot}", expect=200).json["leader"], 60, "a leader")

        deletes = []
        for number in range(20):
            client.send((2, f"alone-{number}"))
            deletes.append(
                client.post(f"/v1/channels/2/alone-{number}/deletes", {"keep": 0, "erase": True}, expect=200).json[
                    "delete_id"
                ]
            )
        delete = next(one for one in deletes if holder(one.split("-")[0]) != holder(0))
        wait_until(
            lambda: client.get(f"/v1/deletes/{delete}/certificate?wait=5s").status == 200, 180, "the delete is purged"
        )
        client, down = Client(cluster.node(holder(delete.split("-")[0]))), cluster.node(holder(0))
        down.stop(30)
        check("slot 0" in client.get(f"/v1/deletes/{delete}/certificate", expect=503).json["detail"], "no cause")
        equal(client.get(f"/v1/deletes/{delete}", expect=200).json["backups"], None)
