# SPDX-License-Identifier: Apache-2.0
"""The export and the erasure of all that a user has."""
import base64
import datetime
import hashlib
import io
import json
import pathlib
import zipfile
from collections.abc import Iterator

from conversations import Refused, lethe

CHECKER = pathlib.Path(__file__).with_name("verify_certificate.py")
INSTRUCTIONS = """Keep these files. They prove that our servers have erased the account {user}.
The certificate does not name the account; its salt shows that it is yours.

To check it, run this with Python 3.9 and OpenSSL 3:

    python3 verify_certificate.py certificate.json keys.txt --from-uid {user}

VALID means that a majority of our servers has signed it. FORGED means that the file was changed or damaged.
The certificate says what was erased, and what can remain.

keys.txt has the keys of our servers today. If you have saved them earlier, check with that file too, because we
cannot have changed it. CANNOT BE CHECKED then means that we have added or replaced a server since: compare the two
files, and ask us about the new keys.
"""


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
        if isinstance(message["payload"], bytes):
            entry |= {"content": base64.b64encode(message["payload"]).decode(), "encoding": "base64"}

        yield before + separator + json.dumps(entry, ensure_ascii=False)
        before, separator = "", ",\n"
    yield before + "\n]}\n"


def erase(user: str, key: str) -> dict:
    """Starts the erasure or finds it again, and returns its state. The block refuses the rest of a growing answer.

    The page stores the key before the first request. The same key gives the same salt, and so the same erasure.
    """
    salt = hashlib.sha256(f"{user}/{key}".encode()).hexdigest()[:32]
    body = {"from_uid": user, "block": True, "forget_channels": True, "reason": "account deleted", "salt": salt}
    erasure = lethe.request("POST", "/v1/erasures?wait=2s&resume=true", body=body, repeatable=True, wait=60)
    return {
        "state": erasure["state"],
        "deleted": erasure["message_count"],
        "held": erasure["held_message_count"],
        "proof": f"proof/{erasure['id']}?salt={salt}" if "certificate" in erasure else None,
    }


def is_closed(user: str) -> bool:
    """Returns whether an erasure has begun. What it leaves, under a legal hold or after a failure, must not be shown.

    Each count says whether its user is blocked. That of one channel reads only one slot.
    """
    return lethe.count(user, channel=f"2/{user}/").get("blocked", False)


def keys() -> str:
    """Returns the keys of the nodes that are up, in the form of `lethectl key list`."""
    cluster = lethe.request("GET", "/v1/cluster", query={"reports": True})
    replicas = min(cluster["replica_count"], len(cluster["nodes"]))
    return "".join(
        f"{cluster['cluster_id']} {replicas} {node['id']} {node['report']['certificate_key']} {node['name'] or '-'}\n"
        for node in cluster["nodes"]
        if node.get("report")
    )


def proof(user: str, job_id: str, salt: str) -> bytes:
    """Returns a ZIP archive with all that the user needs to check an erasure, also after this service has closed."""
    if lethe.job(job_id).get("from_uid") != user:  # a job keeps the name of a blocked user
        raise Refused(404, "This account has no such erasure.")
    certificate, saved_keys = lethe.job_certificate(job_id), keys()
    if any(item["public_key"] not in saved_keys for item in json.loads(certificate)["members"]):
        raise Refused(502, "A server has stopped meanwhile. Try again in a moment.")

    data = io.BytesIO()
    with zipfile.ZipFile(data, "w", zipfile.ZIP_DEFLATED) as archive:
        archive.writestr("README.txt", INSTRUCTIONS.format(user=user))
        archive.writestr("certificate.json", certificate)
        archive.writestr("certificate.json.salt", salt + "\n")
        archive.writestr("keys.txt", saved_keys)
        archive.writestr(CHECKER.name, CHECKER.read_bytes())
    return data.getvalue()
