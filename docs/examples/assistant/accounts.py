# SPDX-License-Identifier: Apache-2.0
"""The export and the erasure of all that a user has."""
import contextlib
import datetime
import hashlib
import json
from collections.abc import Iterator

from conversations import Refused, lethe

from lethe import Conflict


def export(user: str) -> Iterator[str]:
    """Yields one JSON document in pieces. If the download breaks off, the file is not valid JSON."""
    before = f'{{"account": {json.dumps(user)}, "messages": [\n'
    separator = ""
    for message in lethe.export(user):
        time = datetime.datetime.fromtimestamp(message["timestamp"] / 1000, datetime.UTC)
        entry = {
            "conversation": message["channel"].split("/", 2)[-1],
            "id": message["client_msg_no"],
            "time": time.isoformat(timespec="seconds"),
            "content": message["payload"],
        }
        yield before + separator + json.dumps(entry, ensure_ascii=False)
        before, separator = "", ",\n"
    yield before + "\n]}\n"


def erase(user: str, key: str) -> dict:
    """Starts the erasure, and returns its `job_id` and `salt`. The block refuses the rest of a growing answer.

    The same key gives the same salt, and so the same job. A second job would certify that it has erased nothing.
    """
    salt = hashlib.sha256(f"{user}/{key}".encode()).hexdigest()[:32]
    body = {"from_uid": user, "erase": True, "block": True, "forget_channels": True, "reason": "account deleted"}
    job = lethe.request("POST", "/v1/messages:delete", body=body | {"salt": salt}, repeatable=True)
    return {"job_id": job["id"], "salt": salt}


def erasure(user: str, job_id: str) -> dict:
    """Returns the progress of an erasure. Its `state` is running, erased, held or failed."""
    job = lethe.job(job_id)
    if job.get("from_uid") != user:  # a job keeps the name of a blocked user
        raise Refused(404, "This account has no such erasure.")
    report = {"progress": job["progress"], "deleted": job["messages"], "held": job.get("held_messages", 0)}
    if job["state"] in ("failed", "cancelled"):
        return report | {"state": "failed"}
    if job["state"] == "held":
        return report | {"state": "held"}
    if job["state"] == "done":
        with contextlib.suppress(Conflict):  # a node still has the texts in its files
            return report | {"state": "erased", "certificate": lethe.job_certificate(job_id)}
    return report | {"state": "running"}
