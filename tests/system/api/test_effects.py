# SPDX-License-Identifier: Apache-2.0
"""Each parameter of a destructive request has an effect, or is refused. The parameters come from the contract, so a new
one fails here until it has a value below. Each is added to each form of its request, on channels of its own."""
import itertools
import json
import urllib.parse

from tests.lib import PATIENCE, Daemon, check, equal, wait_until

from .contract import concrete
from .lib import Client, path_of
from .test_contract import contract_of

CHANNEL = "/v1/channels/{channel_type}/{channel_id}"
FIRST_MS, HOUR_MS = 1_700_000_000_000, 3_600_000
HERE = "NAMESPACE"  # stands for the beginning of the names of one trial
NOT_DESTRUCTIVE = (
    "/messages",
    ":append",
    ":close",
    ":answer",
    ":batch",
    ":sync",
    ":count",
    ":search",
    ":export",
    "/send",
    "/messagesync",
    "/marks",
)

VALUES = {
    **{name: 2 for name in ("start_seq", "start_msg_seq", "start_message_seq")},
    **{name: 3 for name in ("end_seq", "end_msg_seq", "end_message_seq")},
    **dict.fromkeys(("all", "block", "clamp", "dry_run", "erase", "forget_channels", "override_rules"), True),
    **{"ranges": [{"start_seq": 2, "end_seq": 3}], "seqs": [2], "keep": 5, "expected_version": 7},
    **{"since": FIRST_MS + 2 * HOUR_MS, "before": FIRST_MS + 3 * HOUR_MS},
    **{"from_uid": HERE + "ann", "from_uids": [HERE + "ann"], "login_uid": HERE + "ann", "salt": "5a" * 16},
    **{"channel_type": 2, "channel_id": HERE + "a", "channel_prefix": HERE + "a"},
    **{"own_prefix": HERE + "ann/", "own_channel_type": 3, "force_prefix": True},
    **{"max_age": "9999d", "max_idle": "9999d", "max_messages": 77, "max_bytes": 7777},
    **{"client_msg_no": "id-0", "sent_before": FIRST_MS + 3 * HOUR_MS, "max_scanned": 1},
    **{"operator": "olga", "reason": "spam", "payload": "other", "payload_encoding": "base64"},
}
ONLY_FOR_THE_REPLY = ("pretty", "wait", "resume")
HEADERS = {"If-Match": '"1-1-1"', "Idempotency-Key": "once"}

# For each operation, its forms. A form is a list of requests: a parameter must matter for one of them.
PREFIX, SALT = {"channel_prefix": HERE}, {"salt": VALUES["salt"]}
WUKONG = {"channel_type": 2, "channel_id": HERE + "b", "start_msg_seq": 1, "end_msg_seq": 5}
FORMS = {
    ("DELETE", CHANNEL + "/messages"): [[{"start_seq": 1, "end_seq": 5}]],
    ("DELETE", CHANNEL + "/messages/{message_seq}"): [[{}]],
    ("PUT", CHANNEL + "/messages/{message_seq}"): [[{"payload": "bmV3", "expected_version": 1}]],
    ("POST", CHANNEL + "/messages:edit"): [[{"payload": "bmV3", "expected_version": 1}]],
    ("POST", CHANNEL + "/deletes"): [
        [{"client_msg_no": "id-1"}],
        [{"start_seq": 1, "end_seq": end} for end in (5, 99)],
        [{"ranges": [{"start_seq": 1, "end_seq": end}]} for end in (5, 99)],
        [{"seqs": [1, last]} for last in (5, 99)],
        [{"keep": 1}],
        [{"since": FIRST_MS + HOUR_MS}],
        [{"before": FIRST_MS + 5 * HOUR_MS}],
    ],
    ("PUT", CHANNEL + "/retention"): [[{"max_messages": 99}], [{"override_rules": True}]],
    ("DELETE", CHANNEL + "/retention"): [[{}]],
    ("POST", "/v1/messages:delete"): [
        [PREFIX],
        [{"channel_id": HERE + "b"}],
        [{**PREFIX, "since": FIRST_MS}],
        [{"from_uid": HERE + "bob"}, {"from_uid": HERE + "cy"}],
    ],
    ("POST", "/v1/erasures"): [
        [{**PREFIX, **SALT}],
        [{"from_uid": HERE + "bob", **SALT}, {"from_uid": HERE + "cy", "before": FIRST_MS + 9 * HOUR_MS, **SALT}],
    ],
    ("DELETE", "/v1/blocks/{from_uid}"): [[{}]],
    ("PUT", "/v1/retention/{rule}"): [[{**PREFIX, "max_messages": 99}]],
    ("DELETE", "/v1/retention/{rule}"): [[{}]],
    ("PUT", "/v1/admin/holds/{hold}"): [[{**PREFIX, "reason": "lawsuit"}]],
    ("DELETE", "/v1/admin/holds/{hold}"): [[{"reason": "settled"}]],
    ("POST", "/messages/deleteRange"): [[WUKONG, {**WUKONG, "channel_type": 1}]],
}


def changes_messages(method, path):
    """The other operations under /v1/admin change replicas, logs and nodes, and have tests of their own."""
    if method == "GET" or method == "POST" and path.endswith(NOT_DESTRUCTIVE):
        return False
    return not path.startswith(("/v1/admin/", "/v1/alarms", "/v1/consumers", "/v1/jobs")) or "holds" in path


def parameters_of(contract, operation):
    """Yields each parameter of the query and each member of the body, with its place."""
    for one in map(contract.resolve, operation["parameters"]):
        if one["in"] == "query" and one["name"] not in ONLY_FOR_THE_REPLY:
            yield "query", one["name"]
    if "requestBody" in operation:
        schema = contract.resolve(operation["requestBody"]["content"]["application/json"]["schema"])
        yield from (("body", name) for name in schema["properties"])
    yield from (("header", name) for name in HEADERS)


class Trial:
    """One request, on new channels. Ann and Bob take turns in them, hour by hour, and Cy has one alone."""

    numbers = itertools.count(1000)

    def __init__(self, client, method, path):
        self.client, self.method, self.path, self.name = client, method, path, f"n{next(self.numbers)}-"
        self.channels = [(2, self.name + "a"), (2, self.name + "b"), (3, self.name + "b"), (2, self.name + "cy")]
        messages = [
            {"channel_type": kind, "channel_id": room, "payload": "x", "timestamp": FIRST_MS + hour * HOUR_MS}
            | {"from_uid": self.name + ("cy" if room.endswith("cy") else ("ann", "bob")[hour % 2])}
            | ({"client_msg_no": ("id-0", "id-0", "id-1", "id-1")[hour]} if hour < 4 and room[-1] == "b" else {})
            for kind, room in self.channels
            for hour in range(6)
        ]
        client.post("/v1/messages:batch", {"messages": messages}, expect=200)

        if method == "DELETE" and path == CHANNEL + "/retention":
            self.ask("PUT", {}, {"max_messages": 99})
        elif method == "DELETE" and "{rule}" in path:
            self.ask("PUT", {}, {**PREFIX, "max_messages": 99})
        elif method == "DELETE" and "{hold}" in path:
            self.ask("PUT", {}, {**PREFIX, "reason": "lawsuit"})

    def ask(self, method, query, body, headers=None):
        names = dict.fromkeys(("rule", "hold", "from_uid"), self.name)
        target = concrete(self.path, channel_type=2, channel_id=self.name + "b", message_seq=1, **names)
        query, body = json.loads(json.dumps([query, body]).replace(HERE, self.name))
        text = urllib.parse.urlencode({name: str(value).lower() for name, value in query.items()})
        return self.client.ask(method, target + "?" * bool(text) + text, body, headers)

    def outcome(self, form, place=None, name=None):
        """Makes the request with one more parameter. Returns None if it is refused, or else what it has changed."""
        parts = {"query": {}, "body": None, "header": {}}
        parts["query" if self.method == "DELETE" else "body"] = dict(form)
        if self.path.endswith(":edit"):
            parts["query"]["client_msg_no"] = "id-1"
        if place is not None:
            parts[place][name] = (HEADERS if place == "header" else VALUES)[name]
        reply = self.ask(self.method, parts["query"], parts["body"], parts["header"])
        check(reply.status < 500, reply.body)
        if reply.status >= 400:
            return None

        if reply.status == 202 or self.path == "/v1/erasures":
            job = "/v1/jobs/" + reply.json["id"]
            wait_until(lambda: self.get(job)["state"] == "done", PATIENCE, "the end of the job")
        state = [reply.json.get("salt") == VALUES["salt"], *map(self.state_of, self.channels), *self.settings()]
        return json.dumps(state).replace(self.name, HERE)

    def get(self, target):
        return self.client.get(target, expect=200).json

    def state_of(self, channel):
        page, log = self.client.page(channel), self.get(path_of(channel) + "/deletes?include_automatic")
        records = [[record[name] for name in ("ranges", "erase", "operator", "reason")] for record in log["deletes"]]
        messages = [[one[name] for name in ("message_seq", "payload", "payload_encoding")] for one in page["messages"]]
        return page["last_seq"], messages, records, self.get(path_of(channel) + "/retention")

    def settings(self):
        """Returns the rules, holds and blocks of this trial."""
        rules = [rule for rule in self.get("/v1/retention")["rules"] if rule["name"] == self.name]
        holds = [{**hold, "set_at": 0} for hold in self.get("/v1/admin/holds")["holds"] if hold["name"] == self.name]
        blocks = [block for block in self.get("/v1/blocks")["blocks"] if block["from_uid"].startswith(self.name)]
        return rules, holds, blocks


def test_each_parameter_has_an_effect_or_is_refused():
    with Daemon("--cluster-slot-count", "1") as daemon:
        client, contract, without_effect = Client(daemon, record=False), contract_of(daemon), []
        operations = {
            (method.upper(), path): operation
            for path, methods in contract.document["paths"].items()
            for method, operation in methods.items()
            if changes_messages(method.upper(), path)
        }
        equal(sorted(operations), sorted(FORMS))

        for (method, path), operation in operations.items():
            for form in FORMS[method, path]:
                plain = [Trial(client, method, path).outcome(request) for request in form]
                check(plain[0] is not None, method, path, form, "is refused")
                equal(Trial(client, method, path).outcome(form[0]), plain[0], "trials differ by themselves")

                for place, name in parameters_of(contract, operation):
                    is_in_form = name in form[0] and form[0][name] == VALUES[name]
                    is_in_form |= (path, name) == ("/v1/erasures", "erase")  # it can only be true
                    if is_in_form or (name, method) == ("Idempotency-Key", "PUT"):  # a PUT is idempotent anyway
                        continue
                    outcomes = (Trial(client, method, path).outcome(request, place, name) for request in form)
                    if all(outcome is not None and outcome == other for outcome, other in zip(outcomes, plain)):
                        without_effect.append(f"{method} {path} {list(form[0])}: {name}")

        # The reason for lifting a hold goes to the node's log.
        check(without_effect == ["DELETE /v1/admin/holds/{hold} ['reason']: reason"], "\n".join(without_effect))
        check("reason=spam" in "".join(line for line in daemon.log_text().splitlines() if "hold" in line))
