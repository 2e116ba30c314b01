# SPDX-License-Identifier: Apache-2.0
"""The certificate of a delete whose messages are purged."""
import hashlib

from ..cluster.lib import Daemon, check, equal, wait_until
from .lib import Client, path_of


def test_certificate(daemon):
    client = Client(daemon)
    channel = (2, "certificate")
    path = path_of(channel)
    client.fill(channel, 20)
    # Without `erase`, the purge has time until erasure.deadline.
    later = client.delete(f"{path}/messages?start_seq=1&end_seq=2", expect=200).json["delete_id"]
    refused = client.get(f"/v1/deletes/{later}/certificate", expect=409).json
    check(refused["code"] == "conflict" and "node 1 (" in refused["detail"], refused)
    now = client.delete(f"{path}/messages?start_seq=3&end_seq=5&erase=1&reason=r&operator=o", expect=200).json
    client.get(f"/v1/deletes/{now['delete_id']}?wait=purged&timeout=40s", expect=200)
    found = client.get(f"/v1/deletes/{now['delete_id']}/certificate", expect=200).json
    equal({k: found["delete"][k] for k in ("channel_type", "channel_id", "seqs", "deleted_count", "operator", "reason")},
          {"channel_type": 2, "channel_id": "certificate", "seqs": "3-5", "deleted_count": 3, "operator": "o",
           "reason": "r"})
    equal([part["member"]["node"] for part in found["members"]], [1])
    key = client.get("/version", expect=200).json["certificate_key"]
    equal((found["public_key"], found["members"][0]["public_key"]), (key, key))
    client.get(f"/v1/deletes/{later}/certificate", expect=200)  # purged with the other one
    client.get("/v1/deletes/0-999999/certificate", expect=404)
    client.get("/v1/deletes/x/certificate", expect=400)


def certified(client, delete_id):
    """What the certificate says about the delete, when it is purged"""
    client.get(f"/v1/deletes/{delete_id}?wait=purged&timeout=40s", expect=200)
    found = client.get(f"/v1/deletes/{delete_id}/certificate", expect=200).json["delete"]
    return found["seqs"], found["deleted_count"], found["already_deleted"]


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
    for number, (form, expected) in enumerate([({"start_seq": 1, "end_seq": 4}, ("1-4", 0, 4)),
                                               ({"keep": 6}, ("1-4", 0, 4)),
                                               ({"keep": 5}, ("1-5", 1, 4)),
                                               ({"before": "2020-01-01T00:00:00Z"}, ("1-4", 0, 4))]):
        channel = (2, f"certificate-again-{number}")
        client.fill(channel, 10)
        client.post(f"{path_of(channel)}/deletes", {"through_seq": 4}, expect=200)
        again = client.post(f"{path_of(channel)}/deletes", {**form, "erase": True}, expect=200).json
        equal(certified(client, again["delete_id"]), expected, form)


def test_certificate_of_a_job(daemon):
    """One certificate for everything that a user wrote. It does not have the name of the user."""
    client = Client(daemon)
    items = [{"channel_type": 2, "channel_id": f"job-{room}", "payload": "", "from_uid": name}
             for room in range(20) for name in ("certified", "bob")]
    equal(client.post("/v1/messages:batch", {"messages": items}, expect=200).json["failed"], 0)
    begun = client.delete("/v1/users/certified/messages?erase=1&reason=r&operator=o", expect=202)
    job, salt = begun.headers["location"], begun.json["salt"]

    def certificate():
        reply = client.get(f"{job}/certificate")
        check(reply.status != 409 or reply.json["code"] == "conflict" and "node 1 (" in reply.json["detail"], reply)
        return reply.status != 409 and reply
    reply = wait_until(certificate, 60, "a certificate", pause=0.1)
    found = reply.json
    equal((reply.status, found["job"]["operator"], found["job"]["reason"], found["total"]["messages"]), (200, "o", "r", 20))
    equal([part["member"]["node"] for part in found["members"]], [1])
    equal(len(found["members"][0]["member"]["slots"].split()), found["job"]["slots"])
    check(b"certified" not in reply.body and salt.encode() not in reply.body + client.get(job).body, reply.body)
    equal(found["job"]["names_hash"], hashlib.sha256(f"{salt}\nfrom_uid=certified\n".encode()).hexdigest())
    client.get("/v1/jobs/user-0123456789abcdef/certificate", expect=404)
    client.get("/v1/jobs/1-2-3/certificate", expect=404)


def back_up(client, name):
    job = client.post("/v1/admin/backups", {"name": name}, expect=202).headers["location"]
    wait_until(lambda: client.get(job, expect=200).json["state"] == "done", 60, "a verified backup", pause=0.1)


def test_certificate_lists_backups(_daemon):
    """The certificate of a purge by the deadline lists the backups that can have the messages."""
    with Daemon("--erasure-deadline", "6s") as daemon:
        client = Client(daemon)
        client.fill((2, "certificate-backup"), 3)
        back_up(client, "before")
        gone = client.delete(f"{path_of((2, 'certificate-backup'))}?reason=x", expect=200).json["delete_id"]
        state = client.get(f"/v1/deletes/{gone}?wait=purged&timeout=45s", expect=200).json
        equal(state["purged_everywhere"], True)
        back_up(client, "after")
        found = client.get(f"/v1/deletes/{gone}/certificate", expect=200).json["backups"]
        equal([(one["node"], one["id"]) for one in found], [(1, "before")])


def test_certificate_lists_no_earlier_backups(_daemon):
    """Each backup is made after one more person has written. A job also counts what the person had deleted before.
    After the first job, it is not known when a person began to write."""
    with Daemon() as daemon:
        client = Client(daemon)
        path = path_of((2, "room"))
        for name in ("ann", "bob", "eve", "joe"):
            client.post(f"{path}/messages", {"payload": "x", "from_uid": name}, expect=201)
            back_up(client, name)

        def listed(subject):
            reply = wait_until(lambda: (it := client.get(f"{subject}/certificate")).status == 200 and it, 60, subject, pause=0.1)
            return sorted(one["id"] for one in reply.json["backups"])
        delete = client.delete(f"{path}/messages?start_seq=4&end_seq=4&erase=1", expect=200).json["delete_id"]
        client.delete(f"{path}/messages?start_seq=2&end_seq=2", expect=200)

        def job(name, **more):
            return client.post("/v1/messages:delete", {"from_uid": name, "erase": True, **more},
                               expect=202).headers["location"]
        equal(listed(f"/v1/deletes/{delete}"), ["joe"])
        equal(listed(job("bob")), ["bob", "eve", "joe"])
        equal(listed(job("bob")), ["ann", "bob", "eve", "joe"])
        eve = job("eve", forget_channels=True)
        equal(listed(eve), ["ann", "bob", "eve", "joe"])
        equal(client.get(f"{eve}/certificate", expect=200).json["job"]["forget_channels"], True)


def test_certificate_lists_a_backup_with_a_retry(_daemon):
    with Daemon() as daemon:
        client = Client(daemon)
        path, message = path_of((2, "room")), {"payload": "x", "client_msg_no": "n"}
        client.post(f"{path}/messages", message, expect=201)
        delete = client.delete(f"{path}?erase=1", expect=200).json["delete_id"]
        certified(client, delete)
        client.post(f"{path}/messages", message, expect=200)
        back_up(client, "retried")
        certified(client, delete)
        equal(client.post(f"{path}/messages", message, expect=200).json["deleted"], True)
        found = client.get(f"/v1/deletes/{delete}/certificate", expect=200).json
        equal([one["id"] for one in found["backups"]], ["retried"])


def test_certificate_waits_for_refused_payloads(_daemon):
    """No node can tell that they have the deleted text."""
    with Daemon() as daemon:
        client = Client(daemon)
        path, text = path_of((2, "room")), "erased"
        client.post(f"{path}/messages", {"payload": "other", "client_msg_no": "taken"}, expect=201)
        client.post(f"{path}/messages", {"payload": text}, expect=201)
        delete = client.delete(f"{path}/messages/2?erase=1", expect=200).json["delete_id"]
        certified(client, delete)
        for name, more in (("condition", {"expected_last_seq": 1}), ("reused", {"client_msg_no": "taken"})):
            check(client.post(f"{path}/messages", {"payload": text, **more}).status >= 400, name)
            back_up(client, name)
            client.get(f"/v1/deletes/{delete}/certificate", expect=409)
            certified(client, delete)
        back_up(client, "after")
        found = client.get(f"/v1/deletes/{delete}/certificate", expect=200).json
        equal(sorted(one["id"] for one in found["backups"]), ["condition", "reused"])
