# SPDX-License-Identifier: Apache-2.0
"""Compares the methods of the clients with api/openapi.yaml."""
import re
import urllib.parse

from tests.lib import check, equal

from .drivers import proxied

OPERATOR_TAGS = {"health", "cluster", "admin", "wukongim"}  # but an application follows its own jobs

# These operations have no request of their own in test_methods_and_defaults. The method does the same with another one.
OTHER_FORMS = {
    "deleteMessage": "delete",
    "deleteMessageRange": "delete_range",
    "beginAnswer": "stream_answer",  # answers.py tests these four
    "appendMessage": "stream_answer",
    "findAnswer": "follow_answer",
    "closeMessage": "stop_answer",
    "exportMessages": "export",
    "tailMessages": "tail",
    "followChanges": "feed",
    "setConsumer": "feed",
    "getJobCertificate": "job_certificate",  # one part of getErasureCertificate
}

# What a method sends of its own accord, although the contract has another default or none.
OWN_MEMBERS = {
    "send": {"payload", "payload_encoding", "client_msg_no"},
    "batch": {"messages", "atomic"},  # all or none is its purpose; send_many is the other form
    "send_many": {"messages"},
    "edit": {"payload", "payload_encoding"},
    "edit_by_id": {"client_msg_no", "payload", "payload_encoding"},
    "message_by_id": {"client_msg_no"},
    "history": {"order"},  # test_history_selects_as_http_does
    "search": {"words"},
    "channels": {"order"},
    "sync": {"channels"},
    "delete": {"seqs"},
    "delete_range": {"start_seq", "end_seq", "ranges"},
    "delete_ranges": {"ranges"},
    "delete_before": {"before", "dry_run", "ranges", "clamp"},  # a dry run, and then its ranges
    "delete_since": {"since", "dry_run", "ranges", "clamp"},
    "delete_by_id": {"client_msg_no", "dry_run", "ranges"},
    "clear": {"keep", "dry_run", "ranges", "clamp"},
    "erase": {"erase", "salt", "wait", "resume"},
    "start_delete": {"salt"},
    "deletes": {"channel_type", "channel_prefix"},
    "set_rule": {"channel_type", "channel_prefix"},
}
PAGING = {"limit", "cursor"}  # a stream reads all pages


def application_operations(nodes):
    """Returns {operationId: (method, pattern of the path)}."""
    operations = {}
    for path, item in nodes.node(1).insist("GET", "/openapi.json").json["paths"].items():
        for method, operation in item.items():
            if path.startswith("/v1/jobs") or not OPERATOR_TAGS & set(operation["tags"]):
                operations[operation["operationId"]] = (method.upper(), re.sub(r"\{\w+\}", "[^/:]+", path))
    return operations


def call_each_method(nodes, call, use):
    """`use` calls a method. Each call has only the arguments that it needs."""
    name = f"contract-{call.name}"
    room = f"6/{name}"
    sent = use("send", room, "a", from_uid=name)
    use("batch", room, [{"payload": n, "from_uid": name} for n in range(9)])
    use("send_many", [{"channel": room, "payload": "b", "from_uid": name}])
    use("edit", room, 1, "c", expected_version=1)
    equal(use("message", room, 1)["payload"], "c")
    key = use("message", room, 2)["client_msg_no"]
    use("edit_by_id", room, key, "d", expected_version=1)
    equal(use("message_by_id", room, key)["payload"], "d")
    equal(len(use("history", room)), 11)
    equal([one["message_seq"] for one in use("search", ["C"], channels=[room])], [1])
    equal(use("channel", room)["message_count"], 11)
    check(room in [one["channel"] for one in use("channels", None)])
    use("sync", "$cache", [room])
    equal(len(call.last["cache"][room]["messages"]), 11)
    equal(use("count", name)["message_count"], 11)
    equal([(one["channel"], one["message_seq"]) for one in use("export", name)], [(room, n) for n in range(1, 12)])

    delete_id = use("delete", room, 1)["delete_id"]
    equal(use("delete_range", room, 2, 3)["deleted_count"], 2)
    equal(use("delete_ranges", room, [{"start_seq": 3, "end_seq": 4}])["deleted_count"], 1)
    equal(use("delete_before", room, sent["timestamp"] - 1000)["deleted_count"], 0)
    equal(use("delete_since", room, sent["timestamp"] + 3600000)["deleted_count"], 0)
    equal(use("delete_by_id", room, use("message", room, 5)["client_msg_no"])["deleted_count"], 1)
    equal(use("clear", room)["deleted_count"], 6)
    equal(use("delete_status", delete_id)["delete_id"], delete_id)
    equal(use("deletes", room)[0]["delete_id"], delete_id)
    equal(len(use("deletes", None, prefix=room)), 5)

    job_id = use("erase", name)["job_id"]
    equal(use("job", job_id)["state"], "done")
    check(job_id in [job["id"] for job in use("jobs")])
    check(job_id in use("job_certificate", job_id))
    use("certificate", delete_id, may_fail=True)
    use("cancel_job", use("start_delete", name)["job_id"], may_fail=True)
    use("unblock", name)
    check(name not in use("blocks"))

    equal(use("set_retention", room, max_age=3600)["max_age"], "1h")
    equal(use("retention", room)["max_age"], "1h")
    use("remove_retention", room)
    use("set_rule", name, prefix=room, max_messages=5)
    check(name in [rule["name"] for rule in use("rules")])
    use("remove_rule", name)

    nodes.node(1).insist("PUT", f"/v1/consumers/{name}", {"channel_type": 99})
    equal(use("consumer", name)["channel_type"], 99)
    check(name in [one["name"] for one in use("consumers")])
    use("remove_consumer", name)


def test_methods_and_defaults(nodes, call):
    """Each operation of an application has a method, and no method sets an option that its caller has not set."""
    unused = application_operations(nodes)
    requests = []

    def use(method, *arguments, may_fail=False, **options):
        requests.clear()
        result = (call.ask if may_fail else call)(method, *arguments, **options)
        allowed = OWN_MEMBERS.get(method, set()) | PAGING | set(options) | {"from_uid"}
        if (call.name, method) == ("chromium", "edit"):  # a browser reads the message first
            allowed.add("seqs")
        for verb, target, body in requests:
            path, _, query = target.partition("?")
            members = dict(urllib.parse.parse_qsl(query)) | body
            equal({name: value for name, value in members.items() if value and name not in allowed}, {}, method)
            for name, (wanted, pattern) in list(unused.items()):
                if verb == wanted and re.fullmatch(pattern, path):
                    del unused[name]
        return result

    with proxied(nodes, call, requests):
        call_each_method(nodes, call, use)
    equal(set(unused) - set(OTHER_FORMS), set(), "operations without a method")
    equal({call.spelling(method) for method in OTHER_FORMS.values()} - set(call("names")), set())
