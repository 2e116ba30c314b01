# SPDX-License-Identifier: Apache-2.0
"""No erasure reaches the log, so it has no name of a user or a channel. It does have a line for each export."""
import hashlib

from tests.lib import PATIENCE, Daemon, check, equal, wait_until
from tests.lib.history import slot_of
from tests.lib.rows import edit

from .contract import concrete
from .lib import Client, lethectl, raw
from .test_access import Guarded, logged, make_token

NAME = "winston"
CHANNEL = f"/v1/channels/2/{NAME}"
EVERYTHING = ("--log-level=debug", "--log-access=true", "--log-audit-reads=true", "--cluster-slot-count=2")
NAMED = {name: NAME for name in ("channel_id", "from_uid", "hold", "rule", "name", "job_id", "delete_id", "alarm_id")}
SELECTOR = {"channel_type": 2, "channel_prefix": NAME}

# Requests that succeed, in this order.
REQUESTS = [
    ("POST", CHANNEL + "/messages", {"payload": NAME, "from_uid": NAME, "client_msg_no": NAME}),
    ("PUT", CHANNEL + "/messages/1", {"payload": NAME, "expected_version": 1, "operator": NAME, "reason": NAME}),
    ("PUT", CHANNEL + "/retention", {"max_messages": 9}),
    ("PUT", f"/v1/admin/holds/{NAME}", {"channel_type": 2, "channel_id": NAME, "reason": "a case"}),
    ("PUT", f"/v1/admin/holds/{NAME}-2", {**SELECTOR, "reason": "a case"}),
    ("DELETE", f"/v1/admin/holds/{NAME}?reason=over", None),
    ("DELETE", f"/v1/admin/holds/{NAME}-2?reason=over", None),
    ("PUT", f"/v1/retention/{NAME}", {**SELECTOR, "max_messages": 9}),
    ("PUT", f"/v1/consumers/{NAME}", SELECTOR),
    ("POST", "/v1/messages:export", {"from_uid": NAME}),
    ("POST", "/messages/deleteRange", {"channel_id": NAME, "channel_type": 2, "start_msg_seq": 1, "end_msg_seq": 1}),
    ("POST", "/v1/messages:delete", {"from_uid": NAME, "erase": True, "block": True}),
    ("POST", "/v1/erasures", {"from_uid": NAME, "own_prefix": f"c/{NAME}/", "salt": "5a" * 16}),
]


def check_log(daemon):
    daemon.stop_cleanly()
    equal([line for line in daemon.log_text().splitlines() if NAME in line], [])


def test_no_route_logs_a_name(_daemon):
    it = Guarded(*EVERYTHING)
    it.tokens["all"] = make_token("all", "read,write,delete,admin", it.file)
    with it:
        for method, target, body in REQUESTS:
            check(it.ask("all", method, target, body).status < 300, target)

        # Each route is refused, fails on its input, and succeeds if it needs no more than its path.
        for path, operations in it.daemon.ask("GET", "/openapi.json").json["paths"].items():
            for method in {"get", "put", "post", "delete"} & set(operations):
                target = concrete(path, channel_type=2, **NAMED)
                misplaced = concrete(path, **dict.fromkeys(("channel_type", "message_seq", "slot", "node_id"), NAME))
                it.ask(None, method.upper(), target)
                it.ask("all", method.upper(), f"{misplaced}?{NAME}={NAME}", {NAME: NAME})
                if not path.endswith((":tail", "/changes")):  # these have no end
                    it.ask("all", method.upper(), target)

        for request in f"GET /{NAME} HTTP/1.1", f"{NAME} / HTTP/1.1", f"GET / HTTP/1.1\r\nContent-Length: {NAME}":
            raw(it.daemon, f"{request}\r\nHost: {NAME}\r\nConnection: close\r\n\r\n".encode())
        check_log(it.daemon)

        tag = hashlib.sha256(NAME.encode()).hexdigest()[:4]
        for words in f"path=/v1/admin/holds/#{tag} ", f"rule=#{tag} ", f"consumer=#{tag} ", "/v1/admin/slots/{slot}":
            check(words in it.daemon.log_text(), words)


def test_damage_is_logged_without_a_name(_daemon):
    with Daemon(*EVERYTHING) as daemon:
        Client(daemon, record=False).fill((2, NAME), 3)
        daemon.stop_cleanly()
        edit(daemon, 2, "remove", "messages", (2, NAME), 2)
        daemon.restart()
        equal(daemon.ask("GET", CHANNEL + "/messages/2").status, 500)
        daemon.ask("POST", "/v1/admin/checks", {"slot": slot_of(NAME, 2)})
        wait_until(lambda: "a check found damaged rows" in daemon.log_text(), PATIENCE, "the check reports the row")
        check_log(daemon)


def test_exports_are_audited(_daemon):
    it = Guarded()
    it.tokens["all"] = make_token("all", "read,admin", it.file)
    with it:
        it.ask("app", "POST", CHANNEL + "/messages", {"payload": "x", "from_uid": NAME}, expect=201)
        it.ask("app", "GET", CHANNEL + "/messages", expect=200)
        it.ask("app", "GET", CHANNEL + "/messages:export", expect=200)
        it.ask("app", "POST", "/v1/messages:export", {"from_uid": NAME}, expect=200)
        it.ask("all", "POST", "/v1/messages:export", {"all": True}, expect=200)
        it.ask("ops", "POST", "/v1/messages:export", {"all": True}, expect=403)
        it.ask("all", "GET", "/v1/admin/backup?slot=0", expect=200)
        logged(
            it.daemon,
            "audit",
            "export operator=app method=GET path=/v1/channels/{channel_type}/{channel_id}/messages:export status=200",
            "export operator=app method=POST path=/v1/messages:export status=200",
            "export operator=all method=POST path=/v1/messages:export status=200",
            "export operator=ops method=POST path=/v1/messages:export status=403",
            "export operator=all method=GET path=/v1/admin/backup status=200",
        )


def test_each_export_of_lethectl_has_one_audit_line(_daemon):
    it = Guarded()
    exports = {
        "one": (f"2/{NAME}", "/v1/channels/{channel_type}/{channel_id}/messages", 1001),
        "every": ("--all", "/v1/channels", 1002),
        "prefix": (f"--all --channel-prefix {NAME}", "/v1/channels", 1002),
        "empty": ("--all --channel-type 9", "/v1/channels", 0),
    }
    for name in exports:
        it.tokens[name] = make_token(name, "read,admin" if name == "every" else "read", it.file)
    with it:
        it.ask("app", "POST", CHANNEL + "/messages:batch", {"messages": [{"payload": "x"}] * 1000}, expect=200)
        for channel in CHANNEL, CHANNEL + "-2":  # the first gets a second page
            it.ask("app", "POST", channel + "/messages", {"payload": "x"}, expect=201)
        for name, (words, _, count) in exports.items():
            status, output, errors = lethectl(it.daemon, f"lethectl export {words} --token {it.tokens[name]}")
            equal((status, output.count('"payload"')), (0, count), errors)
        lines = [f"export operator={name} method=GET path={path} status=200" for name, (_, path, _) in exports.items()]
        logged(it.daemon, "audit", *lines)
        check_log(it.daemon)
