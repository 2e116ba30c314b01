# SPDX-License-Identifier: Apache-2.0
"""An erasure and a compaction make a node write tables and MANIFESTs. In round n, the n-th call that needs disk space
fails. The node is then killed, must start again, and must have all that it has acknowledged. The rounds go on until the
work ends before that call. tests/unit/store/test_each_write.c does the same with the store alone, and faster."""
import itertools

from tests.lib import NO_REPLY, PATIENCE, check, equal, happens, wait_until
from tests.lib.preload import Preload

TITLE = "each write of flushes, compactions and MANIFESTs fails in turn, and the node starts again"
CI_SECONDS = 0
SECONDS = 300
MESSAGES = "/v1/channels/2/room/messages"
CALLS_MAX = 500
RESUME_S = 1.5  # RocksDB removes files when it tries to resume, which is a second after the error


def send(node, user, text):
    return node.ask("POST", MESSAGES, {"from_uid": user, "payload": text}, expect=201).json["message_seq"]


def is_purged(node, delete):
    return node.ask("GET", f"/v1/deletes/{delete['delete_id']}").json.get("purged_everywhere")


def fail_call(node, preload, number):
    """Returns whether the work has needed that many calls."""
    seq = send(node, "bob", "erased")
    preload.forget()
    preload.fail("space", number)

    def has_failed():
        return preload.calls("space") >= number

    try:
        delete = node.ask("DELETE", f"{MESSAGES}/{seq}?erase=true").json
        node.ask("POST", "/v1/admin/compactions", {"family": "messages"})
        wait_until(lambda: has_failed() or is_purged(node, delete), PATIENCE, "the purge ends, or the call fails")
    except NO_REPLY:  # a node restarts itself if its loop lacks space
        check(has_failed(), node.log_tail())
    return has_failed()


def run(context):
    _, node = context.single(settings={"storage": {"ballast_bytes": 0}})
    preload, kept = Preload(node), []
    for number in itertools.count(1):
        check(number < CALLS_MAX, "the work never ends")
        node.kill()
        preload.forget()
        node.start(wrapper=preload.wrapper).wait_ready()

        page = node.ask("GET", f"{MESSAGES}?limit=1000", expect=200).json["messages"]
        equal([one["payload"] for one in page if one["from_uid"] == "ann"], kept, f"after call {number - 1}")
        check(not any(alarm["kind"] == "corrupt" for alarm in node.alarms()), "the node reports damage")

        kept.append(f"kept {number}")
        send(node, "ann", kept[-1])
        if not fail_call(node, preload, number):
            break
        happens(lambda: not node.is_running(), RESUME_S)

    check(number > 10, f"the work has made only {number - 1} calls")
    context.note(f"{number - 1} calls have failed")
