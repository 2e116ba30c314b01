# SPDX-License-Identifier: Apache-2.0
"""No member of an ended job or of its certificate has a name that the job has selected."""
import json

from tests.lib import PATIENCE, Daemon, check, equal, retry

from .test_access import Guarded, make_token

NAME = "ann-4711"


def test_no_member_has_the_name(_):
    """The name is in the prefix, the operator, the reason, and the name and the prefix of the token."""
    guarded = Guarded()
    token = make_token(f"app-{NAME}", f"write@2/acme/{NAME}/,read@2/acme/{NAME}/,delete@2/acme/{NAME}/", guarded.file)
    with guarded:

        def ask(method, target, body=None, expect=200):
            return guarded.ask(None, method, target, body, expect, token).json

        ask("POST", f"/v1/channels/2/acme%2F{NAME}%2Fchat/messages", {"payload": "hi", "from_uid": NAME}, 201)
        erasure = {"from_uid": NAME, "channel_type": 2, "channel_prefix": f"acme/{NAME}/", "erase": True}
        job = ask("POST", "/v1/messages:delete", erasure | {"operator": NAME, "reason": f"for {NAME}"}, 202)["id"]
        certificate = retry(lambda: ask("GET", f"/v1/jobs/{job}/certificate?wait=10s"), PATIENCE, "a certificate")

        equal(certificate["total"]["message_count"], 1)
        equal([certificate["job"][member] for member in ("channel_prefix", "operator", "reason")], ["", "*", "for *"])
        for reply in certificate, ask("GET", f"/v1/jobs/{job}"), ask("GET", "/v1/jobs"):
            check(job in json.dumps(reply) and NAME not in json.dumps(reply), reply)


def test_neither_job_has_the_prefix_of_the_other(_):
    with Daemon("--cluster-slot-count", "1") as daemon:
        prefixes = {"own_prefix": "home/smith/", "force_prefix": True, "channel_prefix": "team/smith/"}
        body = prefixes | {"from_uid": "u7", "reason": "home/smith and team/smith", "salt": "0" * 32}
        reply = daemon.ask("POST", "/v1/erasures?wait=45s", body, expect=200).json
        equal((reply["state"], reply["reason"]), ("closed", "* and *"))
        check("smith" not in json.dumps(reply), reply)
