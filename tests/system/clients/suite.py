# SPDX-License-Identifier: Apache-2.0
"""The tests that each client passes in each place. `call` is a Driver."""
import concurrent.futures
import contextlib
import json
import os
import pathlib
import ssl
import time
import urllib.parse
import zlib
from typing import Any

from tests.lib import LETHECTL, LETHED, check, equal, retry, run, wait_until
from tests.lib.certificates import verdict

from .drivers import (
    IS_FULL,
    Handler,
    ProcessDriver,
    altered,
    cut,
    dropped,
    instead,
    intact,
    lost,
    problem,
    proxied,
    refusal,
    self_signed,
    serving,
    with_headers,
)

ROUNDS = [1, 2, 3, 4, 5, 6] if IS_FULL else [1, 2]  # of kills_and_pauses, and the payloads that it leaves
SLOTS = 8  # the message ids of slots 4 to 7 are above 2^53


def payloads(messages):
    return [one["payload"] for one in messages]


def of_copies(test):
    """Marks a test of what only a client with offline copies has."""
    test.needs_copies = True
    return test


def test_ids_have_64_bits(nodes, call):
    name = next(name for n in range(100) if zlib.crc32((name := f"ids-{call.name}-{n}").encode()) % SLOTS >= 4)
    sent = [one["message_id"] for one in call.fill(f"2/{name}", 3)]
    stored = [
        one["message_id"] for one in nodes.node(1).insist("GET", f"/v1/channels/2/{name}/messages").json["messages"]
    ]
    check(any(int(float(one)) != int(one) for one in stored), "a double holds these ids", stored)
    equal((sent, [one["message_id"] for one in call("history", f"2/{name}")]), (stored, stored))


def test_payloads_pages_and_names(_nodes, call):
    room = f"2/{call.name}/../a b%\u00e9?"
    for payload in ("a\u2028b", "$bytes", {"a": [None]}, None):
        call("send", room, payload, from_uid="ann", ttl=3600)
    equal(payloads(call("history", room)), ["a\u2028b", [0, 255], {"a": [None]}, None])
    call.fill(room, 600)
    equal(payloads(call("history", room, after_seq=4)), list(range(1, 601)))
    equal(payloads(call("history", room, newest_first=True, limit=550)), list(range(600, 50, -1)))
    equal([one["channel"] for one in call("channels", f"2/{call.name}/", recent=True)], [room])
    equal(call("channels", f"2/{call.name}/", include_first_message=True)[0]["first_message"], call("history", room)[0])
    equal(call("clear", room, keep=2)["deleted_count"], 602)


def test_errors(_nodes, call):
    room = f"2/errors-{call.name}"
    for name in ("2/.", "2/..", "2/", "/", "256/a"):
        equal(call.error("clear", name), ["Invalid", "bad_channel"], name)
    equal(call.error("send", room, "a", from_uid=""), ["Invalid", "bad_parameter"])
    equal(call.error("erase", ""), ["Invalid", "bad_parameter"])
    equal(call.error("sync", "$cache", [room], wait=None), ["Invalid", "bad_parameter"])
    equal(call.error("send", room, "a", from_uid="ann", unless_empty=True), ["Conflict", "channel_empty"])
    reply = call.ask(
        "batch", room, [{"payload": "a", "from_uid": "ann"}, {"payload": "secret", "from_uid": "ann", "ttl": 0}]
    )
    check(reply["error"][0] == "Invalid" and "secret" not in reply["text"], reply)
    equal(call("history", room), [])


def test_copies_follow_edits_deletes_and_erasure(nodes, call):
    room, user = f"3/{call.name}", f"user-{call.name}"

    def copies():
        call("sync", "$cache", [room], newest=2)
        call("feed", call.name, "$store", prefix=room)
        copy = call.last["cache"][room]
        return payloads(copy["messages"]), copy["unread_count"], sorted(payloads(call.last["rows"]))

    seqs = [one["message_seq"] for one in call.fill(room, 5, user)]
    equal(copies(), ([4, 5], 5, [1, 2, 3, 4, 5]))
    position = call.last["cache"][room]["position"]
    call("mark_read", "$cache", room, seqs[0])
    equal(copies()[1], 4)
    call("edit", room, seqs[3], 40, expected_version=1)
    call("delete", room, seqs[4])
    equal(copies(), ([3, 40], 3, [1, 2, 3, 40]))
    equal([one["event"] for one in call("tail", room, position=position, take=2)], ["delete", "edit"])

    # The erasure waits for the consumer, which confirms it only when the copies are brought up to date.
    options = {"prefix": room, "forget_channels": True, "reason": 'L\u00f6schung "\U0001f600"'}
    equal(call.error("erase", user, wait=0, **options)[0], "OutcomeUnknown")
    salt, job_id = call.last["salt"], call.last["job_id"]
    check(call("job", job_id, wait_for="purged", wait=120)["purged_everywhere"])
    equal(call.error("erase", user, salt=salt, wait=0, **options)[0], "OutcomeUnknown")
    equal(copies(), ([], 0, []))

    erasure = call("erase", user, salt=salt, **options)
    equal(json.loads(erasure["certificate"])["consumers"], {"confirmed_count": 1, "pending_count": 0})
    check(json.loads(erasure["certificate"])["job"]["forget_channels"])
    place = "--channel-type", "3", "--channel-prefix", call.name
    check_certificate(nodes, call, erasure["certificate"], salt, "--from-uid", user, *place)
    call("remove_consumer", call.name)


def read_before_an_edit(call: Any) -> list[Any]:
    return [intact] if call.name == "chromium" else []


def test_lost_replies(nodes, call):
    room, user = f"2/lost-{call.name}", f"lost-{call.name}"

    def lost_before_a_send(forward):
        forward()
        nodes.node(1).insist(
            "POST", f"/v1/channels/{room}/messages", {"payload": "later", "from_uid": user, "client_msg_no": "1"}
        )
        return 504, b"", {}

    with proxied(nodes, call) as faults:
        faults += [dropped, cut, intact, lost, intact, *read_before_an_edit(call), lost, intact, lost]
        check(call("send", room, 0, from_uid=user)["duplicate"])
        call.fill(room, 2, user)
        equal(call("edit", room, 1, 10, expected_version=1)["version"], 2)
        equal(call("delete", room, 2)["already_deleted_count"], 1)
        equal(payloads(call("history", room)), [10, 2])
        faults += [intact, lost_before_a_send]  # the first request of clear only counts
        call("clear", room)
        equal(payloads(call("history", room)), ["later"])
        faults += [lost, cut]
        check(json.loads(call("erase", user)["certificate"]))
        equal(call("history", room), [])


def test_a_message_by_its_own_id(_nodes: Any, call: Any) -> None:
    room, key, first_ms = f"2/own-id-{call.name}", "ü +1&/", 1600000000000
    for at, user in enumerate(["ann", "bob", "cy"]):
        call("send", room, user, from_uid=user, client_msg_no=key, timestamp=first_ms + 1000 * at)

    wrong = [(None, {}), ("", {}), (key, {"from_uid": None}), (key, {"from_uid": ""}), (key, {"sent_before": 0})]
    for name, options, kind in [("other", {}, "NotFound"), *((*one, "Invalid") for one in wrong)]:
        equal(call.error("message_by_id", room, name, **options)[0], kind)
        equal(call.error("edit_by_id", room, name, "x", expected_version=1, **options)[0], kind)
        equal(call.error("delete_by_id", room, name, **options)[0], kind)
    equal(call.error("edit_by_id", room, key, "x", expected_version=2), ["Conflict", "version_mismatch"])

    for seq, options in (1, {"from_uid": "ann"}), (2, {"sent_before": first_ms + 2000}), (3, {}):
        equal(call("edit_by_id", room, key, {"n": seq}, expected_version=1, **options)["version"], 2)
        check(call("delete_by_id", room, key, dry_run=True, **options)["dry_run"])
        equal(call("message", room, seq)["payload"], {"n": seq})
        equal(call("message_by_id", room, key, **options), call("message", room, seq))
        equal(call("delete_by_id", room, key, **options)["ranges"], [{"start_seq": seq, "end_seq": seq}])
    equal(call("history", room), [])


def test_lost_replies_of_calls_by_id(nodes: Any, call: Any) -> None:
    """a repeated delete must neither fail, nor take the next message with that id"""
    room = f"2/lost-id-{call.name}"
    for user in "ann", "bob", "cy":
        call("send", room, user, from_uid=user, client_msg_no="a")

    with proxied(nodes, call) as faults:
        faults += [*read_before_an_edit(call), lost, intact, intact, lost]
        equal(call("edit_by_id", room, "a", "new", expected_version=1)["version"], 2)
        equal(call("delete_by_id", room, "a")["already_deleted_count"], 1)
        equal(payloads(call("history", room)), ["ann", "bob"])
        faults += [intact, lost, refusal(503, "busy", retry_after=3600)]
        equal(call.error("delete_by_id", room, "a")[0], "OutcomeUnknown")
        equal(call.last["problem"]["ranges"], [{"start_seq": 2, "end_seq": 2}])
        equal(payloads(call("history", room)), ["ann"])


def test_a_retry_is_recognized_by_its_value(_nodes: Any, call: Any) -> None:
    """as when another process repeats a call, with a value that has passed through a queue"""
    room = f"2/retry-{call.name}"
    value = {"text": "\u00e9<", "size": 10, "tags": {"a": [1, 2], "b": None}}
    respelled = {"tags": {"b": None, "a": [1, 2]}, "size": 10.0, "text": "\u00e9<"}
    other = value | {"tags": {"a": [2, 1], "b": None}}
    kinds = [("a", "a", "b"), ("$bytes", "$bytes", "b"), (1, 1.0, 2), (None, None, False), (value, respelled, other)]

    def send(method: str, key: str, payload: Any) -> Any:
        message = {"payload": payload, "from_uid": "ann"}
        if method == "send":
            return call.ask(method, room, payload, from_uid="ann", client_msg_no=key)
        arguments = [room, [message]] if method == "batch" else [[message | {"channel": room}]]
        reply = call.ask(method, *arguments, client_msg_no=key)
        return reply | {"result": reply["result"][0]} if "error" not in reply else reply

    for at, (first, again, different) in enumerate(kinds):
        for method in "send", "batch", "send_many":
            sent = send(method, f"{method}-{at}", first)["result"]
            retried = send(method, f"{method}-{at}", again)
            check("error" not in retried, method, again, retried.get("text"))
            equal((retried["result"]["message_seq"], retried["result"]["duplicate"]), (sent["message_seq"], True))
            check("error" in send(method, f"{method}-{at}", different), method, different)

        seq = call("send", room, "old", from_uid="ann")["message_seq"]
        call("edit", room, seq, first, expected_version=1)
        equal(call("edit", room, seq, again, expected_version=1)["version"], 2, again)
        equal(call.error("edit", room, seq, different, expected_version=1), ["Conflict", "version_mismatch"])

    users, options = [f"retry-{call.name}-{n}" for n in (1, 2)], {"salt": os.urandom(16).hex(), "resume": True}
    equal(*(call("erase", {"$users": names}, **options)["job_id"] for names in (users, users[::-1])))


def test_a_second_copy_makes_no_error_untrue(nodes: Any, call: Any) -> None:
    """a browser sends a request again by itself, and shows only the second reply"""
    if call.name != "chromium":
        return
    room, node = "2/second-copy", nodes.node(1)
    between: list[Any] = []

    def twice(forward: Any) -> Any:
        forward()
        while between:
            node.insist(*between.pop())
        return forward()

    def fault_for(method: str, _target: str, body: Any) -> Any:
        return twice if method != "GET" and not body.get("dry_run") else None

    call.fill(room, 9)
    call("feed", "second-copy", "$store", prefix=room + "-unused")
    with proxied(nodes, call, fault_for=fault_for):
        last_seq = call("channel", room)["last_seq"]
        call("send", room, "a", from_uid="ann", client_msg_no="a", expected_last_seq=last_seq)
        for method, *arguments in ("delete", 1), ("delete_range", 2, 3), ("delete_by_id", "a"):
            etag = call("channel", room)["etag"]
            equal(call.error(method, room, *arguments, if_match=etag)[0], "OutcomeUnknown", method)
            equal(call.error("delete", room, 9, if_match=etag)[0], "Conflict", method)
        equal(payloads(call("history", room)), [4, 5, 6, 7, 8, 9])

        call("send", room, "b", from_uid="ann", client_msg_no="b")
        for method, name, seq in ("edit", 4, 4), ("edit_by_id", "b", 11):
            equal(call(method, room, name, "mine", expected_version=1)["version"], 2)
            between.append(("PUT", f"/v1/channels/{room}/messages/{seq}", {"payload": "next", "expected_version": 3}))
            equal(call.error(method, room, name, "mine too", expected_version=2)[0], "OutcomeUnknown")
            equal(call.error(method, room, name, "mine too", expected_version=2), ["Conflict", "version_mismatch"])

        call("set_rule", "second-copy", prefix=room, max_messages=99)
        equal(call.error("request", "DELETE", "/v1/retention/second-copy"), ["OutcomeUnknown", "not_found"])
        call("set_rule", "second-copy", prefix=room, max_messages=99)
        for method in "remove_rule", "remove_consumer":
            call(method, "second-copy")
            equal(call.error(method, "second-copy"), ["NotFound", "not_found"])

        call("set_retention", room, max_messages=99)
        call("remove_retention", room)
        call("erase", "second-copy", block=True)
        call("unblock", "second-copy")
        equal(call.error("clear", room, if_match=call("channel", room)["etag"])[0], "OutcomeUnknown")
        equal(call("history", room), [])
        job_id = call("erase", "second-copy")["job_id"]
        equal(call.error("cancel_job", job_id)[0], "Conflict")

    with proxied(nodes, call) as faults:
        faults.append(altered(lambda job: job.update(cancellable=True)))
        equal(call.error("cancel_job", job_id)[0], "OutcomeUnknown")


def unapplied(call: Any) -> str:
    """The error of a write that no node has served. A browser may have sent it before."""
    return "OutcomeUnknown" if call.name == "chromium" else "Unavailable"


def test_an_error_says_whether_the_write_was_applied(nodes, call):
    room = f"2/outcome-{call.name}"

    def kind_after(*given):
        faults.extend(given)
        return call.ask("send", room, "a", from_uid="ann").get("error", ["no error"])[0]

    with proxied(nodes, call) as faults:
        final = refusal(503, "busy", retry_after=3600)  # later than retry_for
        equal(kind_after(refusal(503, "no_leader"), instead(429), final), unapplied(call))
        equal(kind_after(refusal(507, "disk_full")), unapplied(call))
        for of_a_proxy in (instead(503), instead(524), problem(503, {"code": "upstream"})):
            equal(kind_after(of_a_proxy, final), "OutcomeUnknown")
        equal(kind_after(problem(403, {"title": "Forbidden"})), "Denied")
        equal(kind_after(instead(301, Location=f"/v1/channels/{room}/messages"), final), unapplied(call))
        equal(kind_after(instead(504), final), "OutcomeUnknown")
        equal(kind_after(lambda _: (200, b"{}", {"Content-Type": "application/json"}), final), "OutcomeUnknown")
        equal(kind_after(refusal(401, "unauthorized")), "Denied")
        equal(kind_after(instead(504), refusal(401, "unauthorized")), "OutcomeUnknown")
        equal(kind_after(instead(504), refusal(412, "seq_mismatch")), "Conflict")
        equal(kind_after(cut, instead(507)), "OutcomeUnknown")
        faults.append(instead(503, Retry_After=1))
        begun = time.monotonic()
        check(call("send", room, "a", from_uid="ann", client_msg_no=call.last["retry_key"])["duplicate"])
        check(time.monotonic() - begun >= 0.99, "no pause for Retry-After")
        equal(payloads(call("history", room)), ["a"])


def test_only_a_node_says_what_exists(nodes, call):
    room, of_a_proxy = f"2/exists-{call.name}", ["Unavailable", "http_error"]
    call.fill(room, 1)
    with proxied(nodes, call) as faults:
        for status in (404, 409, 410, 412, 423):
            rewritten = problem(status, {"status": 500, "code": "not_found", "detail": ""})
            for fault in (instead(status), lambda _: (status, b"", {}), problem(status, {"title": "No"}), rewritten):
                faults += [fault, fault]
                errors = [call.error(method, room, 1) for method in ("message", "delete")]
                equal(errors, [of_a_proxy, [unapplied(call), "http_error"]], status)
        equal(call.error("message", room, 2), ["NotFound", "seq_not_found"])

        for status in (400, 404, 409, 412, 413):
            faults += [lost, instead(status)]
            equal(call.error("send", room, "a", from_uid="ann"), ["OutcomeUnknown", "http_error"], status)

    class Misrouted(Handler):
        def do_GET(self):
            self.reply(404, b"<html>", {})

    with serving(Misrouted) as port, contextlib.ExitStack() as stack:
        stack.callback(call.connect, nodes.servers())
        misrouted = [f"http://127.0.0.1:{port}/{n}" for n in range(2)]
        call.connect(misrouted, is_direct=False)
        equal(call.error("message", room, 1), of_a_proxy)
        call.connect([*misrouted, nodes.node(1).address], is_direct=False)
        equal(call("message", room, 1)["payload"], 1)


def test_an_untrusted_address_is_tried_once(nodes, call):
    if call.name == "chromium":  # a browser does not tell why a request has failed
        return
    handshakes, visits = [], []
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.sni_callback = lambda *_: handshakes.append(1)
    with self_signed() as files:
        tls.load_cert_chain(*files)

    class Untrusted(Handler):
        def handle(self):
            with contextlib.suppress(OSError):
                tls.wrap_socket(self.connection, server_side=True).close()

    class DownAtFirst(Untrusted):
        def handle(self):
            visits.append(1)
            if len(visits) > 1:
                super().handle()

    with serving(Untrusted) as port, serving(DownAtFirst) as other_port, contextlib.ExitStack() as stack:
        stack.callback(call.connect, nodes.servers())
        untrusted = [f"https://127.0.0.1:{port}/{n}" for n in range(2)]
        for options in call.transports():
            handshakes.clear()
            call.connect(untrusted, is_direct=False, **options)
            equal(call.error("request", "POST", "/v1/any"), ["Unavailable", "tls_untrusted"], options)
            check("cert" in call.last["problem"]["detail"].lower(), call.last["problem"])
            equal(len(handshakes), 2, options)
        call.connect([*untrusted, f"https://127.0.0.1:{other_port}"], is_direct=False)
        equal(call.error("message", "2/any", 1), ["Unavailable", "tls_untrusted"])
        check(len(visits) > 1, "the call has ended while an address could still have served it")


def test_a_large_body_waits_for_the_check_of_its_token(nodes, call):
    """A real node can destroy its refusal by chance. This one always would."""
    if call.language == "go":  # it asks with "Expect", as Python's own connections do
        return
    options, requests = call.transports()[-1], []

    class Node(Handler):
        def do_GET(self):
            requests.append(self.command)
            if reply := replies.pop(0)(None):
                self.reply(*reply)

        def do_POST(self):
            self.rfile.read(int(self.headers["Content-Length"]))
            self.do_GET()

    def sent(_):
        return 201, b'{"message_seq":1,"message_id":"1"}', {"Content-Type": "application/json"}

    with serving(Node) as port, contextlib.ExitStack() as stack:
        stack.callback(call.connect, nodes.servers())
        call.connect(f"127.0.0.1:{port}", is_direct=False, retry_for=0, **options)
        for replies, error, methods in (
            ([refusal(401, "unauthorized")], ["Denied", "unauthorized"], ["GET"]),
            ([lambda _: None] * 9, ["Unavailable", "no_reply"], ["GET"]),
            ([instead(401), sent], None, ["GET", "POST"]),  # a proxy that passes only some paths
            ([sent], None, ["POST"]),
            ([lambda _: None] * 9, ["OutcomeUnknown", "no_reply"], ["POST"]),  # the token is revoked
            ([refusal(401, "unauthorized")], ["Denied", "unauthorized"], ["GET"]),
        ):
            requests.clear()
            equal(call.error("send", "2/large", "\u20ac" * 22_000, from_uid="ann"), error)
            equal(sorted(set(requests)), methods)  # a browser may repeat a request by itself


def fails_for(room, status, code):
    """A fault for a sync: one channel has an error."""
    channel_type, channel_id = room.split("/", 1)
    entry = {"channel_type": int(channel_type), "channel_id": channel_id, "status": status, "code": code, "detail": ""}

    def change(reply):
        reply["channels"] = [entry, *(one for one in reply["channels"] if one["channel_id"] != channel_id)]

    return altered(change)


def saved(call, room):
    return payloads(call.last["cache"][room]["messages"])


def test_errors_inside_a_200_and_replies_of_strangers(nodes, call):
    rooms = [f"2/inside-{call.name}-{n}" for n in (1, 2)]

    def counts():
        return [len(call.last["cache"][room]["messages"]) for room in rooms]

    for room in rooms:
        call.fill(room, 1)
    call("feed", call.name, "$store", prefix=rooms[0])
    with proxied(nodes, call) as faults:
        faults.append(fails_for(rooms[0], 403, "forbidden"))
        equal((call.error("sync", "$cache", rooms), counts()), (["Denied", "forbidden"], [0, 1]))
        faults += [instead(200), fails_for(rooms[0], 503, "no_leader")]  # the first is the login page of a network
        equal((call("sync", "$cache", rooms, wait=60), counts()), (rooms[:1], [1, 1]))
        faults.append(instead(404))  # only Lethe can say that the store must be cleared
        equal(call.error("feed", call.name, "$store", prefix=rooms[0]), ["Unavailable", "http_error"])
        equal(payloads(call.last["rows"]), [1])
    call("remove_consumer", call.name)  # later erasures would wait for it


@of_copies
def test_the_clock_of_a_device_only_hides(nodes, call):
    room = f"2/clock-{call.name}"

    def shown_at(shift):
        call("shift_clock", shift)
        try:
            call("sync", "$cache", [room], newest=1)
            call("load_older", "$cache", room)
            return payloads(call("shown", room))
        finally:
            call("shift_clock", 0)

    call("batch", room, [{"payload": n, "from_uid": "ann", "ttl": 3600} for n in (1, 2)])
    equal([shown_at(shift) for shift in (7200, 0, 7200, 0)], [[], [1, 2], [], [1, 2]])

    call("send", room, 3, from_uid="ann", ttl=1)
    shown_at(-7200)
    wait_until(lambda: shown_at(-7200) == [1, 2] == saved(call, room), 60, "the expiry reaches a slow device")


def test_a_channel_that_fails_stops_no_other(nodes, call):
    bad, good = (f"2/{name}-{call.name}" for name in ("bad", "good"))
    call.fill(bad, 1)
    call.fill(good, 9)
    call("sync", "$cache", [bad, good], newest=1)

    # Each delete takes the only message of the copy, so a second request must bring the one before it.
    call("delete", good, 9)
    equal(call.error("sync", "$cache", ["2/" + "\u00e9" * 128, good]), ["Invalid", "bad_channel"])
    equal((saved(call, good), [name for name in call.last["cache"] if len(name) > 100]), ([8], []))

    call("delete", good, 8)
    call("send", bad, "too large", from_uid="ann")
    equal((call.error("sync", "$cache", [bad, good]), saved(call, good)), (["LetheError", "full"], [7]))
    call("delete", bad, 2)

    with proxied(nodes, call, retry_for=0) as faults:
        call("delete", good, 7)
        faults.append(fails_for(bad, 503, "no_leader"))
        equal(call("outcomes", "watch", "$cache", [bad, good], count=2), [[good], "no_leader"])
        equal((saved(call, bad), saved(call, good)), ([1], [6]))

    with proxied(nodes, call) as faults:
        call("delete", good, 6)
        faults.append(fails_for(bad, 503, "no_leader"))
        lists = call("outcomes", "watch", "$cache", [bad, good], count=1)
        equal((lists, saved(call, good)), ([[good]], [5]))


def test_a_copy_that_no_delete_can_reach_is_emptied(nodes, call):
    room = f"2/forbidden-{call.name}"
    call.fill(room, 2)
    call("sync", "$cache", [room])
    call("mark_read", "$cache", room, 1)

    with proxied(nodes, call) as faults:
        faults.append(instead(403))  # a proxy says nothing about the channel
        equal((call.error("sync", "$cache", [room]), saved(call, room)), (["Denied", "http_error"], [1, 2]))
        faults.append(fails_for(room, 403, "forbidden"))
        equal((call("outcomes", "watch", "$cache", [room], count=2), saved(call, room)), ([[room], "forbidden"], []))

    call("sync", "$cache", [room])
    equal((saved(call, room), call.last["cache"][room]["unread_count"]), ([1, 2], 1))


def test_a_damaged_message_is_reported_after_the_others(nodes, call):
    room = f"2/damaged-{call.name}"
    call.fill(room, 20)

    def damage(page):
        page["damaged"] = [{"start_seq": 1, "end_seq": 1}]
        del page["messages"][0]

    with proxied(nodes, call) as faults:
        faults.append(altered(damage))
        *messages, error, end = call("outcomes", "history", room, count=21)
        equal((error, end), ("damaged", None))
        equal(payloads(messages), list(range(2, 21)))

        if call.has_copies:
            faults += [intact, altered(damage)]
            call("sync", "$cache", [room], newest=1)
            equal((call.error("load_older", "$cache", room), saved(call, room)), (["Unavailable", "damaged"], [20]))


def test_a_feed_starts_again_only_without_its_consumer(nodes, call):
    room, other = f"2/again-{call.name}", f"2/before-{call.name}"
    call.fill(room, 2)
    call("feed", f"again-{call.name}", "$store", prefix=room)
    call("feed", f"before-{call.name}", "$store", prefix=other)  # the store has lost its place

    with proxied(nodes, call) as faults:
        faults += [refusal(410, "unknown_history"), instead(404)]
        equal(call.error("feed", f"again-{call.name}", "$store", prefix=room), ["Unavailable", "http_error"])
    call("feed", f"again-{call.name}", "$store", prefix=room)
    equal(payloads(call.last["rows"]), [1, 2])

    for name in ("again", "before"):
        call("remove_consumer", f"{name}-{call.name}")


def test_a_tail_after_a_reset_learns_of_a_forgotten_channel(nodes, call):
    room = f"2/reset-{call.name}"
    call.fill(room, 3, room)
    call("history", room)
    position = call.last["position"]
    with proxied(nodes, call) as faults:
        faults.append(fails_for(room, 410, "unknown_history"))
        reset, first = call("tail", room, position=position, heartbeat=0.05, take=2)
    equal((reset["event"], first["message"]["payload"]), ("reset", 1))

    job_id = call("start_delete", room, channel=room, forget_channels=True)["job_id"]
    wait_until(lambda: call("job", job_id)["state"] == "done", 60, "the channel is forgotten")
    (event,) = call("tail", room, position=first["position"], heartbeat=0.05, take=1)
    equal(event.get("ranges"), [{"start_seq": 1, "end_seq": 3}])


def test_history_selects_as_http_does(nodes, call):
    room = f"2/select-{call.name}"
    call.fill(room, 150)
    for options in ({}, {"before_seq": 81}, {"after_seq": 0}, {"after_seq": 9, "before_seq": 140}, {"since": 10**12}):
        for limit in (5, 120):
            query = urllib.parse.urlencode({**options, "limit": limit})
            page = nodes.node(1).insist("GET", f"/v1/channels/{room}/messages?{query}").json
            equal(payloads(call("history", room, limit=limit, **options)), payloads(page["messages"]), query)
    requests = []
    with proxied(nodes, call, requests):
        equal(payloads(call("history", room, newest_first=True, take=3)), [150, 149, 148])
    equal([target.rpartition("limit=")[2] for _, target, _ in requests], ["16"], "a caller that stops has read little")
    for options in ({}, {"limit": 120}, {"limit": 120, "newest_first": True}):
        seq = call("history", room, **options)[60]["message_seq"]
        position = call.last["position"]
        call("delete", room, seq)
        equal(call("tail", room, position=position, take=1)[0]["ranges"], [{"start_seq": seq, "end_seq": seq}])


def test_search_goes_on_by_itself(nodes, call):
    prefix, start = f"2/search-{call.name}/", int(time.time() - 3600) * 1000
    rooms, texts = [prefix + "a", prefix + "b"], ["Иголка"] + ["hay"] * 99
    messages = [
        {"channel": rooms[n % 2], "payload": {"text": text, "kind": "note"}, "from_uid": text, "timestamp": start + n}
        for n, text in enumerate(texts)
    ]
    call("send_many", messages)

    def found(words, **options):
        return [hit["timestamp"] - start for hit in call("search", words, **options)]

    equal(found(["HAY", "note"], prefix=prefix), list(range(99, 0, -1)))
    equal(found(["hay"], channels=rooms[:1], limit=2), [98, 96])
    equal(found(["note"], channels=rooms, since=start + 3, before=start + 5), [4, 3])
    equal(found(["note"], prefix=prefix, from_uid="Иголка"), [0])
    equal(found(["note"], prefix=prefix, payload_member="text"), [])
    for words, options in ([], {"prefix": prefix}), (["a"], {}), (["a"], {"channels": []}):
        equal(call.error("search", words, **options), ["Invalid", "bad_parameter"])

    def with_small_budget(_method, target, body):
        reply = nodes.node(1).insist("POST", target, body | {"max_scanned": 10})
        return lambda _forward: (reply.status, reply.body, {"Content-Type": reply.type})

    requests = []
    with proxied(nodes, call, requests, fault_for=with_small_budget):
        [hit] = call("search", ["иголка"], prefix=prefix)
    equal((hit["channel"], hit["message_seq"], hit["payload"]), (rooms[0], 1, messages[0]["payload"]))
    check(len(requests) > 3 and {target for _, target, _ in requests} == {"/v1/messages:search"}, requests)


def test_payloads_keep_their_digits_or_are_refused(nodes, call):
    source, target = f"2/digits-{call.name}", f"2/digits-again-{call.name}"
    texts = [
        '{"id":1234567890123456789,"__proto__":[-9007199254740993,0.1,"12345678901234567890"]}',
        "[1e99999,0.10000000000000000001,1e-999,%s]" % ("7" * 5000),
        "18446744073709551615",
        '{"text":"\U0001f600 \\\\\\" 1e999"}',
    ]
    for at, text in enumerate(texts):
        body = '{"payload":%s,"payload_encoding":"json","client_msg_no":"%d"}' % (text, at)
        nodes.node(1).insist("POST", f"/v1/channels/{source}/messages", body.encode())
    call("sync", "$cache", [source])
    call("send_again", source, target)
    stored = nodes.node(1).insist("GET", f"/v1/channels/{target}/messages").body.decode()
    equal([stored.count(f'"payload":{text},') for text in texts], [2] * len(texts), stored[:600])
    for payload, reason in (("$half", "half of a character"), ("$nan", "finite"), ("$set", "et")):
        equal(call.error("send", target, payload, from_uid="ann"), ["Invalid", "bad_json"])
        check(reason in call.last["text"] and "secret" not in call.last["text"], call.last["text"])


def test_a_send_that_stores_nothing_fails(nodes, call):
    room = f"2/nothing-{call.name}"
    call("send", room, "a", from_uid="ann", client_msg_no="key")
    call("delete", room, 1)
    equal(call.error("send", room, "b", from_uid="ann", client_msg_no="key"), ["AlreadyDeleted", "already_deleted"])
    messages = [{"payload": "b", "from_uid": "ann", "client_msg_no": "key"}, {"payload": "c", "from_uid": "ann"}]
    equal(call.error("batch", room, messages), ["AlreadyDeleted", "already_deleted"])
    equal(call.error("message", room, 1), ["NotFound", "seq_deleted"])
    messages = [{"channel": room, "payload": "d", "from_uid": "ann", "ttl": ttl} for ttl in (3600, 0)]
    equal(call.error("send_many", messages), ["Incomplete", "bad_parameter"])
    equal([one["status"] for one in call.last["problem"]["results"]], [201, 400])
    with proxied(nodes, call) as faults:
        faults.append(altered(lambda reply: reply["results"][0].update(status=503, code="no_leader", detail="")))
        check(call("send_many", [{"channel": room, "payload": "e", "from_uid": "ann"}])[0]["duplicate"])
    messages = [{"channel": name, "payload": "f", "from_uid": "ann"} for name in ("2/..", room, "2/" + "x" * 256)]
    equal(call.error("send_many", messages), ["Incomplete", "bad_channel"])
    equal([one["status"] for one in call.last["problem"]["results"]], [400, 201, 400])
    equal(payloads(call("history", room)), ["c", "d", "e", "f"])


def check_certificate(nodes, call, text, salt=None, *names):
    """An auditor must accept what a client returns."""
    path = pathlib.Path(nodes.directory, f"certificate-{call.name}")
    keys = retry(
        lambda: run([LETHECTL, "key", "list", "--server", nodes.servers()])[1], 60, "all nodes tell their keys"
    )
    for suffix, content in (("", text), (".salt", f"{salt}\n"), (".keys", keys)):
        pathlib.Path(f"{path}{suffix}").write_text(content, encoding="utf-8")
    equal(verdict(path, f"{path}.keys", *names), "valid")


def test_deletes_and_their_proof(nodes, call):
    room = f"2/proof-{call.name}"
    time_of_first = call.fill(room, 10)[0]["timestamp"]
    etag = call("channel", room)["etag"]
    equal(call("delete_range", room, 2, 4, dry_run=True)["deleted_count"], 3)
    delete_id = call("delete_range", room, 9, 99, clamp=True, erase=True, if_match=etag)["delete_id"]
    equal(call.error("clear", room, if_match=etag)[0], "Conflict")
    equal(payloads(call("history", room)), list(range(1, 9)))
    check(call("delete_status", delete_id, wait_for="purged", wait=120)["purged_everywhere"])
    check_certificate(nodes, call, call("certificate", delete_id, wait=120))
    with proxied(nodes, call) as faults:
        faults += [intact, lost, instead(507)]
        equal(call.error("clear", room, keep=6)[0], "OutcomeUnknown")
        equal(call.last["problem"]["ranges"], [{"start_seq": 1, "end_seq": 2}])
    equal(call("delete_before", room, "2001-02-03", dry_run=True)["before_timestamp"], 981158400000)
    equal(call("delete_before", room, time_of_first + 3600000)["deleted_count"], 6)


def test_erasure_by_selector(_nodes, call):
    user, inside, outside = f"selected-{call.name}", f"7/{call.name}-in", f"7/{call.name}-out"
    call.fill(outside, 1, user)
    for _ in range(2):  # the second erasure is a new one
        call.fill(inside, 2, user)
        call("erase", user, prefix=inside)
        equal([one["channel"] for one in call("export", {"$users": [user, "other"]})], [outside])
    equal(call.last["unmatched"], ["other"])
    for method in "count", "start_delete", "erase":
        call.fill(inside, 1, user)
        equal(call(method, {"$users": [user, "other"]}, prefix=inside)["unmatched_from_uids"], ["other"], method)
    for users in (None, {"$users": []}, [user, "other"], {"channel": outside}, {user: 1}, True):
        for method in ("erase", "start_delete", "export", "count"):
            equal(call.error(method, users, prefix=outside), ["Invalid", "bad_parameter"], (method, users))
    for users, options in ((user, {"before": None}), ("$anyone", {}), ("$anyone", {"all": "false"})):
        equal(call.error("count", users, **options), ["Invalid", "bad_parameter"], options)
    equal(call.error("clear", outside, keep=None), ["Invalid", "bad_parameter"])
    equal(call("count", "$anyone", channel=outside)["message_count"], 1)


def fill_by_hour(call, room, user, count):
    """Sends the payloads 0 to count - 1, an hour apart, and the last one an hour ago. Returns their times."""
    times = [int(time.time() - 3600 * (count - n)) * 1000 for n in range(count)]
    call("batch", room, [{"payload": n, "from_uid": user, "timestamp": at} for n, at in enumerate(times)])
    return times


def test_a_delete_between_two_times(nodes, call):
    room = f"2/between-{call.name}"
    times = fill_by_hour(call, room, "ann", 6)
    equal(call("delete_since", room, times[1], dry_run=True)["deleted_count"], 5)
    for since, options in ((times[1], {"before": None}), (None, {}), (-3600000, {}), (times[1], {"before": times[1]})):
        equal(call.error("delete_since", room, since, **options), ["Invalid", "bad_parameter"], (since, options))
    call("delete_since", room, times[1], before=times[3])
    equal(payloads(call("history", room)), [0, 3, 4, 5])

    def lost_before_a_send(forward):
        forward()
        nodes.node(1).insist("POST", f"/v1/channels/{room}/messages", {"payload": "later", "client_msg_no": "1"})
        return 504, b"", {}

    with proxied(nodes, call) as faults:
        faults += [intact, lost_before_a_send]  # the first request only counts
        call("delete_since", room, times[4])
    equal(payloads(call("history", room)), [0, 3, "later"])


def test_the_last_hour_of_a_spammer(_nodes, call):
    user, room = f"spammer-{call.name}", f"2/spam-{call.name}"
    times = fill_by_hour(call, room, user, 4)
    call("send", room, "of Ann", from_uid="ann")
    equal(call("count", user, since=times[2])["message_count"], 2)
    equal(payloads(call("export", user, since=times[1], before=times[3])), [1, 2])
    equal(call.error("start_delete", user, since=None), ["Invalid", "bad_parameter"])
    for period in ({"since": times[2]}, {"before": times[2]}):  # neither is the erasure of a person
        equal(call.error("erase", user, **period), ["Invalid", "bad_parameter"])

    job_id = call("start_delete", user, since=times[2], block=True)["job_id"]
    wait_until(lambda: call("job", job_id)["state"] == "done", 60, "the job")
    equal(call("job", job_id)["since_timestamp"], times[2])
    equal(payloads(call("history", room)), [0, 1, "of Ann"])
    equal(call.error("send", room, "more", from_uid=user), ["Denied", "user_blocked"])


def test_a_channel_is_kept_longer_than_its_rule(_nodes, call):
    name = f"kept-{call.name}"
    room = f"12/{name}"
    call("set_rule", name, prefix=room, max_messages=2)
    of_the_rule = [{"name": "max_messages", "source": "rule", "rule": name}]
    equal(call("set_retention", room, max_messages=9)["in_force"]["sources"], of_the_rule)
    equal(call("set_retention", room, override_rules=True)["in_force"]["max_messages"], None)
    call.fill(room, 5)
    equal(call.error("set_retention", room, max_messages=9)[0], "Conflict")
    equal(call("set_retention", room, max_messages=9, override_rules=False, dry_run=True)["message_count"], 3)
    equal(call("remove_retention", room, dry_run=True)["message_count"], 3)
    equal((call("retention", room)["override_rules"], len(call("history", room))), (True, 5))

    equal(call("remove_retention", room)["in_force"]["sources"], of_the_rule)
    wait_until(lambda: payloads(call("history", room)) == [4, 5], 60, "the rule applies again")
    call("remove_rule", name)


def test_a_read_of_given_seqs(nodes, call):
    room = f"2/seqs-{call.name}"
    call.fill(room, 40)
    call("delete", room, 7)
    equal(payloads(call("history", room, seqs=[30, 7, 2, 30, 99])), [2, 30])
    equal(len(call("history", room, seqs=list(range(1, 1001)))), 39)
    equal(call("history", room, seqs=[]), [])
    for options in ({"seqs": None}, {"seqs": ["1,2"]}, {"seqs": [1], "limit": 1}, {"seqs": [1], "newest_first": True}):
        equal(call.error("history", room, **options), ["Invalid", "bad_parameter"], options)

    with proxied(nodes, call) as faults:
        faults.append(altered(lambda page: page.update(damaged=[{"start_seq": 1, "end_seq": 1}], messages=[])))
        equal(call.error("history", room, seqs=[1]), ["Unavailable", "damaged"], "it must not look deleted")


def test_a_query_arrives_as_it_was_meant(_nodes, call):
    rooms = [f"2/query-{call.name}{sign}a" for sign in " +"]
    for room in rooms:
        call.fill(room, 1)
    for room in rooms:
        equal([one["channel"] for one in call("channels", room)], [room])

    path = f"/v1/channels/{urllib.parse.quote(rooms[0])}/messages/1"
    check(call("request", "DELETE", path + "?dry_run=true", query={"reason": "a b"})["dry_run"])
    equal(call.error("request", "DELETE", path + "?reason=case#7", query={"dry_run": True})[0], "Invalid")
    equal(len(call("history", rooms[0])), 1)


def test_a_condition_survives_a_proxy(nodes, call):
    room = f"2/etag-{call.name}"
    call.fill(room, 1)
    etag = call("channel", room)["etag"]
    with proxied(nodes, call) as faults:
        faults += [with_headers(ETag=f"W/{etag}"), intact]  # as nginx with gzip; then without the header
        equal(call("channel", room)["etag"], etag)
        equal(call.error("clear", room, if_match=call("channel", room)["etag"]), ["Invalid", "bad_parameter"])


def test_an_erasure_in_an_unknown_state_fails(nodes, call):
    with proxied(nodes, call, fault_for=lambda *_: altered(lambda erasure: erasure.update(state="archived"))):
        equal(call.error("erase", f"unknown-{call.name}"), ["OutcomeUnknown", "conflict"])
        job_id = call.last["job_id"]
    check(call("job_certificate", job_id, wait=120))


def test_a_case_closes_when_its_consumers_have_confirmed(nodes: Any, call: Any) -> None:
    user = f"case-{call.name}"
    own, consumer = f"12/own/{user}/", f"/v1/consumers/{user}"
    for room, sender in ((own + "1", user), (own + "2", "agent"), (f"13/{user}", user), (f"12/own/{user}x/1", "agent")):
        call.fill(room, 1, sender)
    equal(sorted(one["channel"] for one in call("export", user, own_prefix=own)), [own + "1", own + "2", f"13/{user}"])
    equal(call("count", user, own_prefix=own)["own_channels"]["message_count"], 2)
    for wrong in (own[:-1], "12/own/", "12/", None):
        equal(call.error("erase", user, own_prefix=wrong)[0], "Invalid", wrong)
    equal(call("count", user, own_prefix="12/own/x/", force_prefix=True)["message_count"], 2)

    nodes.node(1).insist("PUT", consumer, {"channel_type": 12, "channel_prefix": own[3:]}, expect=200)
    salt = None

    def waits_only_for_the_consumer() -> bool:
        nonlocal salt
        equal(call.error("erase", user, own_prefix=own, salt=salt, wait=0)[0], "OutcomeUnknown")
        salt = call.last["salt"]
        return bool(call.last.get("erasure")) and f"consumer {user} has not" in call.last["problem"]["detail"]

    try:
        wait_until(waits_only_for_the_consumer, 120, "the nodes have purged", pause=0.3)
    finally:
        call("remove_consumer", user)
    erasure = call("erase", user, own_prefix=own, salt=salt)
    equal([erasure[name] for name in ("message_count", "newer_message_count", "repeated")], [3, 0, True])
    for text in erasure["certificate"], call("job_certificate", erasure["job_id"]):
        equal(json.loads(text)["own_channels"]["total"]["message_count"], 2)
        check_certificate(nodes, call, text, salt, "--from-uid", user, "--own-prefix", own[3:])
    equal([one["channel"] for one in call("channels", f"12/own/{user}")], [f"12/own/{user}x/1"])


def test_a_legal_hold(_nodes, call):
    name = f"held-{call.name}"
    room = f"10/{name}"
    call.fill(room, 3, name)
    call.fill(f"11/{name}", 1, name)
    call("request", "PUT", f"/v1/admin/holds/{name}", body={"channel_type": 10, "channel_id": name, "reason": "a case"})
    equal(call.error("delete", room, 1), ["Held", "held"])
    equal(call.error("clear", room), ["Held", "held"])
    equal(call.error("edit", room, 1, "a", expected_version=1), ["Held", "held"])
    equal((call.error("erase", name), call.last["problem"]["held_message_count"]), (["Held", "held"], 3))
    equal(call("count", name)["message_count"], 3)
    call("request", "DELETE", f"/v1/admin/holds/{name}", query={"reason": "closed"}, repeatable=True)
    call("erase", name)
    equal(call("count", name)["message_count"], 0)


def export_of_several_requests(nodes, call):
    room = f"2/export-{call.name}"
    for at in range(6):
        body = {"payload": str(at) * 1000000, "client_msg_no": str(at)}
        nodes.node(1).insist("POST", f"/v1/channels/{room}/messages", body)
    equal([one["payload"][0] for one in call("export", "$anyone", channel=room)], list("012345"))
    call("clear", room)


def test_only_an_erasure_of_an_empty_channel_reaches_the_delete_log(_nodes, call):
    room = f"2/cleared-twice-{call.name}"
    equal(call("clear", room, erase=True)["delete_id"], None, "a channel that has never had a message")
    call("send", room, "a", from_uid="ann")
    call("delete", room, 1)
    cleared = call("clear", room)
    equal((cleared["deleted_count"], cleared["delete_id"], cleared["dry_run"]), (0, None, False))
    erased = call("clear", room, erase=True)
    equal((erased["deleted_count"], erased["delete_id"]), (0, call("deletes", room)[-1]["delete_id"]))


def test_request_repeats_only_what_is_safe(nodes, call):
    path = f"/v1/channels/2/request-{call.name}/messages"
    with proxied(nodes, call) as faults:
        faults += [refusal(503, "no_leader"), lost]
        equal(call.error("request", "POST", path, body={"payload": "a"})[0], "OutcomeUnknown")
        faults += [lost, intact, lost]
        call("request", "POST", path, body={"payload": "b", "client_msg_no": "1"}, repeatable=True)
        equal(payloads(call("request", "GET", path, query={"limit": 5})["messages"]), ["a", "b"])
    check("lethe_" in call("request", "GET", "/metrics"))


@of_copies
def test_inbox_and_scrolling_are_one_copy(_nodes, call):
    room, other = f"3/scroll-{call.name}", f"3/inbox-{call.name}"

    def after_sync():
        call("sync", "$cache", [room, other], newest=1)
        return payloads(call.last["cache"][room]["messages"])

    call.fill(room, 60)
    equal(after_sync(), [60])
    equal(payloads(call("load_older", "$cache", room, limit=9)), list(range(51, 60)))
    call("mark_read", "$cache", room, 10)
    check(call.last["cache"][room]["unread_is_lower_bound"])
    after_sync()
    equal([call.last["cache"][room][name] for name in ("unread_count", "unread_is_lower_bound")], [50, False])

    call("delete", room, [52, 57])
    call("edit", room, 53, 530, expected_version=1)
    call.fill(room, 3)
    call.fill(other, 3)
    equal(after_sync(), [51, 530, 54, 55, 56, 58, 59, 60, 1, 2, 3])
    equal(payloads(call.last["cache"][other]["messages"]), [3])
    equal(len(call("load_older", "$cache", room, limit=500)), 50)
    check(not call.last["cache"][room]["has_older"])

    call("trim", "$cache", room, 2)
    call("delete_range", room, 60, 63)
    equal(call("watch", "$cache", [room], heartbeat=0.05, take=2), [[room], []])
    equal(payloads(call.last["cache"][room]["messages"]), [58, 59])
    call("load_older", "$cache", room, limit=1)
    call.fill(room, 1001)  # too many to catch up with
    equal(after_sync(), [1000, 1001])


@of_copies
def test_an_unread_count_that_is_a_lower_bound(nodes, call):
    """The server stops counting after 1,000 deleted ranges."""
    room = f"3/sieve-{call.name}"

    def count_after_sync():
        changed = call("sync", "$cache", [room], newest=1)
        return changed, *(call.last["cache"][room][name] for name in ("unread_count", "unread_is_lower_bound"))

    for _ in range(5):
        nodes.node(1).insist("POST", f"/v1/channels/{room}/messages:batch", {"messages": [{"payload": ""}] * 1000})
    call("delete", room, [*range(2, 5000, 2), 4999])
    call("mark_read", "$cache", room, 2500)
    equal(count_after_sync(), ([room], 1001, True))
    equal(count_after_sync(), ([], 1001, True))
    call("mark_read", "$cache", room, 4000)
    equal(count_after_sync(), ([room], 500, False))
    call("delete", room, 4997)
    call("mark_read", "$cache", room, 4996)  # the copy cannot know that the next message is deleted
    check(call.last["cache"][room]["unread_is_lower_bound"])
    equal(count_after_sync(), ([room], 1, False))


def test_a_tail_resumes_at_each_event(_nodes, call):
    room = f"3/resume-{call.name}"

    def next_event(position):
        (event,) = call("tail", room, position=position, heartbeat=0.05, take=1)
        seq = event["ranges"][0]["start_seq"] if "ranges" in event else event.get("message", {}).get("message_seq")
        return event["position"], (event["event"], seq)

    call.fill(room, 3)
    position, event = next_event(None)
    equal(event, ("heartbeat", None))
    call("delete", room, 1)
    call("edit", room, 2, "x", expected_version=1)
    call.fill(room, 4)
    for wanted in (("delete", 1), ("edit", 2), ("message", 4), ("message", 5)):
        position, event = next_event(position)
        equal(event, wanted)
    call("delete", room, 4)
    call("edit", room, 5, "x", expected_version=1)
    events = call("tail", room, position=position, take=5)
    check({"start_seq": 4, "end_seq": 4} in events[0]["ranges"], events)
    rest = [(one["event"], one["message"]["message_seq"]) for one in events[1:]]
    equal(rest, [("edit", 2), ("edit", 5), ("message", 6), ("message", 7)])
    equal(next_event(events[-1]["position"])[1], ("heartbeat", None))


def many_open_rooms(nodes, call):
    """With a connection for each tail or each tab, a browser would have none left for the sends."""
    call.connect(nodes.node(1).address, retry_for=0)
    try:
        for as_tabs in (False, True):
            tails = call("send_to_open_rooms", [f"8/{call.name}-{as_tabs}-{n}" for n in range(8)], as_tabs=as_tabs)
            equal([payloads(event["message"] for event in tail) for tail in tails], [["first", "second"]] * 8)
    finally:
        call.connect(nodes.servers())


def kills_and_pauses(nodes, drivers):
    """Nodes are killed, and then paused, one in each round. Meanwhile the clients write, keep copies and follow a
    tail."""

    def work(call, number):
        room = f"4/{call.name}"
        kept, gone = (one["message_seq"] for one in call("batch", room, [{"payload": 0, "from_uid": "ann"}] * 2))
        call("edit", room, kept, number, expected_version=1)
        call("delete", room, gone)
        call("send", f"5/{call.name}", number, from_uid="ann")
        equal(copies_of(call), (ROUNDS[:number],) * 2, call.name)

    with concurrent.futures.ThreadPoolExecutor(2 * len(drivers)) as pool, contextlib.ExitStack() as stack:
        tails = []
        for call in drivers:
            follower = ProcessDriver(stack, {"python": "plain", "typescript": "node", "go": "go"}[call.language])
            for client in (call, follower):
                client.connect(nodes.servers(), timeout=2)  # each request to a paused node takes this long
            tails.append(pool.submit(follower, "tail", f"5/{call.name}", after_seq=0, heartbeat=2, take=len(ROUNDS)))
        for number, node in zip(ROUNDS, nodes.nodes * 2):
            is_kill = number <= len(ROUNDS) // 2
            (node.kill if is_kill else node.pause)()
            try:
                list(pool.map(work, drivers, [number] * len(drivers)))
            finally:
                (node.start if is_kill else node.resume)()
            node.wait_ready()
        for call, tail in zip(drivers, tails):
            equal(payloads(event["message"] for event in tail.result()), ROUNDS, call.name)
            equal(payloads(call("history", f"4/{call.name}")), ROUNDS, call.name)


def copies_of(call):
    call("sync", "$cache", [f"4/{call.name}"])
    call("feed", call.name, "$store", prefix=f"4/{call.name}")
    return payloads(call.last["cache"][f"4/{call.name}"]["messages"]), sorted(payloads(call.last["rows"]))


def restore(nodes, drivers):
    """The restored cluster lacks a message that the copies have. It is one node, at the address of node 1."""
    backup, data, node = (
        os.path.join(nodes.directory, "backup"),
        os.path.join(nodes.directory, "restored"),
        nodes.node(1),
    )
    retry(lambda: run([LETHECTL, "backup", "--file", backup, "--server", nodes.servers()]), 60, "a backup")
    for call in drivers:
        call("sync", "$cache", [f"5/{call.name}"])
        call("send", f"4/{call.name}", 7, from_uid="ann")
        equal(copies_of(call), (ROUNDS + [7],) * 2, call.name)
    nodes.close()
    run([LETHED, "restore", "--from", backup, "--data-dir", data, "--yes"])
    node.settings["node"]["data_dir"] = data
    del node.settings["cluster"]["members"][1:]
    node.write_config()
    node.start().wait_ready()
    for call in drivers:
        call.connect(node.address)
        events = call("tail", f"5/{call.name}", position=call.last["cache"][f"5/{call.name}"]["position"], take=2)
        equal([one["event"] for one in events], ["reset", "message"], call.name)
        equal(copies_of(call), (ROUNDS,) * 2, call.name)
