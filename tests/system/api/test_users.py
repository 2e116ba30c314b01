# SPDX-License-Identifier: Apache-2.0
"""Users: what one wrote is counted, exported and deleted, in all channels."""
import concurrent.futures
import contextlib
import os
import pty
import subprocess
import time
import urllib.parse

from tests.lib import LETHECTL, STEADY, Daemon, TemporaryCluster, check, equal, retry, wait_job, wait_until

from .lib import Client, seconds_ago, seqs
from .test_access import Guarded, logged, make_token

# Names that a message can have as its sender.
NAMES = ["ann", "a/b", "..%2f", 'ü 漢字 "q"', "x" * 255, "user+1@example.org?x=1#y", "messages"]


def block_of(name):
    return "/v1/blocks/" + urllib.parse.quote(name, safe="")


def write(client, name, channels=3, messages=4, kind=2, prefix="users", **members):
    """Sends messages of this user, and as many of bob between them. Returns the channels."""
    rooms = [(kind, f"{prefix}-{abs(hash(name)) % 10**9}-{n}") for n in range(channels)]
    items = [
        {"channel_type": room[0], "channel_id": room[1], "payload": f"{n}", "from_uid": sender, **members}
        for room in rooms
        for n in range(messages)
        for sender in (name, "bob")
    ]
    equal(client.post("/v1/messages:batch", {"messages": items}, expect=200).json["failed_count"], 0)
    return rooms


def figures(client, name):
    found = client.post("/v1/messages:count", {"from_uid": name}, expect=200).json
    return found["message_count"], found["channel_count"], found["bytes"], found["blocked"]


def begin(client, name, **more):
    reply = client.post("/v1/messages:delete", {"from_uid": name, **more}, expect=202)
    equal(reply.headers["location"], f"/v1/jobs/{reply.json['id']}")
    return reply.headers["location"]


def export(client, name, query="", expect=200):
    return client.post("/v1/messages:export" + query, {"from_uid": name}, expect=expect)


def wait_for(client, job, state="done"):
    found = wait_job(client, job)
    equal((found["state"], found["items"], found["cancellable"]), (state, [], False))
    return found


def test_a_delete_can_forget_channels(daemon):
    client = Client(daemon)
    client.send((2, "diary-of-zoe"), from_uid="zoe")
    equal(wait_for(client, begin(client, "zoe", forget_channels=True))["kind"], "delete_messages")
    check(b"diary-of-zoe" not in client.get("/v1/channels?limit=10000", expect=200).body)


def test_counts_and_deletes(daemon):
    client = Client(daemon)
    for name in NAMES:
        rooms = write(client, name)
        equal(figures(client, name), (12, 3, 12, False), name)
        found = wait_for(client, begin(client, name, reason="gdpr", operator="me"))
        equal(
            (found["message_count"], found["delete_count"], found["progress"], found["from_uid"], found["reason"]),
            (12, 3, 1, None, "gdpr"),
            name,
        )
        equal(figures(client, name), (0, 0, 0, False), name)
        for room in rooms:
            equal(seqs(client.page(room, "after_seq=0")), [2, 4, 6, 8], name)
            deletes = client.get(f"/v1/channels/{room[0]}/{room[1]}/deletes", expect=200).json["deletes"]
            equal(
                [(one["reason"], one["operator"], one["request_id"]) for one in deletes], [("gdpr", "me", found["id"])]
            )


def test_filters(daemon):
    client = Client(daemon)
    between = seconds_ago(60)
    write(client, "eve", prefix="work", timestamp=between - 1)
    write(client, "eve", prefix="home", timestamp=between - 1)
    write(client, "eve", prefix="home", kind=3, channels=1, timestamp=between - 1)
    write(client, "eve", prefix="home", kind=4, messages=1)
    for more, wanted in [
        ({}, (31, 10)),
        ({"channel_type": 3}, (4, 1)),
        ({"channel_prefix": "home"}, (19, 7)),
        ({"channel_prefix": "home", "channel_type": 2}, (12, 3)),
        ({"channel_type": 5}, (0, 0)),
        ({"before": between}, (28, 7)),
        ({"before": "-1h"}, (0, 0)),
        ({"before": "1970-01-01T00:00:00Z"}, (0, 0)),
        ({"before": int(time.time() + 3600) * 1000}, (31, 10)),
    ]:
        dry = client.post("/v1/messages:delete", {"from_uid": "eve", "dry_run": True, **more}, expect=200).json
        equal((dry["dry_run"], dry["message_count"], dry["channel_count"]), (True, *wanted), more)
    equal(figures(client, "eve")[:2], (31, 10), "after dry runs")
    found = wait_for(client, begin(client, "eve", channel_type=2, channel_prefix="work"))
    equal((found["message_count"], found["channel_type"], found["channel_prefix"]), (12, 2, None))
    found = wait_for(client, begin(client, "eve", before=between))
    equal((found["message_count"], found["before_timestamp"]), (16, between))
    equal(wait_for(client, begin(client, "eve", before="-1h"))["message_count"], 0)
    equal(figures(client, "eve")[:2], (3, 3), "after deletes")


def test_export(daemon):
    client = Client(daemon)
    rooms = write(client, "kim", channels=8, messages=30)
    client.send(rooms[0], {"a": [1]}, payload_encoding="json", from_uid="kim")
    lines = export(client, "kim").lines
    equal(lines.pop(), {"done": True, "message_count": 241, "channel_count": 8})
    found = {}
    for line in lines:
        equal(line["from_uid"], "kim")
        found.setdefault((line["channel_type"], line["channel_id"]), []).append(line["message_seq"])
    equal(found, {room: list(range(1, 60, 2)) + [61] * (room == rooms[0]) for room in rooms})
    for at in (0, 100, 239, 240):  # the export can continue after any line
        rest = export(client, "kim", f"?cursor={lines[at]['cursor']}").lines
        equal(rest[:-1], lines[at + 1 :], at)
        equal(rest[-1], {"done": True, "message_count": 241, "channel_count": 8}, at)
    export(client, "bob", f"?cursor={lines[0]['cursor']}", expect=400)
    equal(export(client, "nobody").lines, [{"done": True, "message_count": 0, "channel_count": 0}])


def test_large_export(daemon):
    """Channels with many messages of others, and payloads that need several parts."""
    client, room = Client(daemon), (2, "users-large")
    client.fill(room, 5000)
    for n in range(30):
        client.send(room, "x" * 20000, from_uid="lee", client_msg_no=f"n{n}")
    client.fill(room, 5000)
    client.send(room, from_uid="lee")
    equal(figures(client, "lee"), (31, 1, 600002, False))
    lines = export(client, "lee").lines
    equal([line["message_seq"] for line in lines[:-1]], [*range(5001, 5031), 10031])
    equal(lines[-1], {"done": True, "message_count": 31, "channel_count": 1})
    equal(wait_for(client, begin(client, "lee"))["message_count"], 31)


def test_block(daemon):
    client, room = Client(daemon), (2, "users-block")
    client.send(room, from_uid="mallory")
    job = begin(client, "mallory", block=True)
    refused = client.post("/v1/channels/2/users-block/messages", {"payload": "hi", "from_uid": "mallory"}, expect=403)
    equal(refused.json["code"], "user_blocked")
    # A request that fails anyway does not tell who is blocked.
    path, probe = "/v1/channels/2/users-block/messages", {"payload": "hi", "from_uid": "mallory"}
    client.post(path, probe | {"expected_last_seq": 9}, expect=412)
    client.post(path, probe | {"expected_last_seq": 1}, expect=403)
    for messages in (
        [probe | {"client_msg_no": "n"}, probe | {"client_msg_no": "n", "payload": "other"}],
        [probe | {"expected_last_seq": 9}],
    ):
        answer = client.post(path + ":batch?atomic=1", {"messages": messages})
        check(answer.status != 400 and b"user_blocked" not in answer.body, answer.body)
    client.send(room, from_uid="bob")
    equal(wait_for(client, job)["from_uid"], "mallory")  # needed as long as the user is blocked
    equal(figures(client, "mallory"), (0, 0, 0, True))
    for _ in range(2):
        equal(client.delete(block_of("mallory"), expect=200).json, {"from_uid": "mallory", "blocked": False})
    equal(client.get(job, expect=200).json["from_uid"], None)
    client.send(room, from_uid="mallory")
    equal(figures(client, "mallory"), (1, 1, 2, False))


def test_repeated_requests(daemon):
    """Later messages stay, unless the request is repeated. Repeating it while a job runs is harmless."""
    client = Client(daemon)
    write(client, "rex")
    jobs = [begin(client, "rex") for _ in range(3)]
    check(len(set(jobs)) == 3, jobs)
    client.send((2, "users-later"), from_uid="rex")
    equal(sum(wait_for(client, job)["message_count"] for job in jobs), 12)
    equal(figures(client, "rex")[:2], (1, 1))
    equal(wait_for(client, begin(client, "rex"))["message_count"], 1)
    equal(wait_for(client, begin(client, "nobody"))["message_count"], 0)
    listed = client.get("/v1/jobs", expect=200).json
    equal([job["id"] for job in listed["jobs"] if "/v1/jobs/" + job["id"] in jobs], [job[9:] for job in reversed(jobs)])


def test_wukong_senders(daemon):
    """The sender of a message of WuKongIM's clients is a user, also in a conversation of two persons."""
    client = Client(daemon)
    for channel in ({"channel_id": "zoe", "channel_type": 1}, {"channel_id": "users-group", "channel_type": 2}):
        client.post("/message/send", {**channel, "from_uid": "wim", "payload": "aGk="}, expect=200)
    client.post(
        "/message/send", {"channel_id": "wim", "channel_type": 1, "from_uid": "zoe", "payload": "aGk="}, expect=200
    )
    equal(figures(client, "wim")[:2], (2, 2))
    equal(wait_for(client, begin(client, "wim", block=True))["message_count"], 2)
    left = client.post(
        "/channel/messagesync", {"login_uid": "zoe", "channel_id": "wim", "channel_type": 1, "limit": 10}, expect=200
    ).json["messages"]
    equal([message["from_uid"] for message in left], ["zoe"])
    refused = client.post(
        "/message/send", {"channel_id": "zoe", "channel_type": 1, "from_uid": "wim", "payload": "aGk="}
    )
    check(refused.status in (400, 403) and "refused" in refused.json["msg"], refused)


def test_bad_requests(daemon):
    client = Client(daemon)
    for name, words in [("x" * 256, "256 bytes"), ("%ff", "UTF-8"), ("a%0ab", "control characters")]:
        refused = client.delete(f"/v1/blocks/{name}", expect=400)
        check(words in refused.json["detail"], words, refused)
    for more, words in [
        ({"before": 17600000000000}, "future"),
        ({"before": "yesterday"}, "like 2026-01-31"),
        ({"prefix": "a"}, "prefix"),
    ]:
        refused = client.post("/v1/messages:delete", {"from_uid": "ann", **more}, expect=400)
        check(words in refused.json["detail"], words, refused)
    client.get("/v1/jobs/delete-0123456789abcdef", expect=404)
    client.post("/v1/jobs/delete-0123456789abcdef:cancel", {}, expect=404)


def begin_and_cancel(client, name):
    """Returns the reply to the cancel of a job that blocks the user, or None if the job has ended first."""
    for part in range(10):
        write(client, name, channels=500, messages=1, prefix=f"many-{part}")
    job = begin(client, name, block=True)
    reply = client.post(job + ":cancel", {})
    check(reply.status in (200, 409), reply.body)
    if reply.status == 409:
        client.delete(f"/v1/blocks/{name}", expect=200)
    return job if reply.status == 200 else None


def test_cancel(_daemon):
    """A cancel keeps the messages that the job has not reached, and lifts its block. Jobs survive a restart."""
    with TemporaryCluster(*STEADY) as cluster:
        first = cluster.nodes[0]
        client = Client(first)
        job = wait_until(lambda: begin_and_cancel(client, "ann"), 120, "a job is cancelled before it ends")
        client.post(job + ":cancel", {}, expect=409)

        # A step that was under way at the cancel still finishes. Another job begins after it in the log of every slot,
        # so the counts are final when that job has begun.
        done = begin(client, "cay")
        deleted = wait_for(client, job, "cancelled")["message_count"]
        left = figures(client, "ann")
        equal((left[0] + deleted, left[3]), (5000, False))
        first.stop(30)
        cluster.start([first], timeout=60)
        client = Client(first)
        equal(
            retry(lambda: (wait_for(client, job, "cancelled")["from_uid"], figures(client, "ann")), 60, "a restart"),
            (None, left),
        )
        equal(wait_for(client, done)["progress"], 1)


def test_parallel_erasures_all_begin(_daemon):
    """Each takes a place in the node's queue for each slot. One that has begun in some slots waits for room in the
    others."""
    with Daemon("--cluster-slot-count", "64") as daemon:

        def erase(number):
            reply = Client(daemon).post("/v1/messages:delete", {"from_uid": f"parallel-{number}"})
            return reply.status

        with concurrent.futures.ThreadPoolExecutor(12) as pool:
            equal(set(pool.map(erase, range(120))) - {503}, {202})


def pages(client, path, member):
    """Returns the items of all pages of a list."""
    items, cursor = [], ""
    for _ in range(100):
        page = client.get(path + cursor, expect=200).json
        items += page[member]
        if not page["more"]:
            return items
        cursor = "&cursor=" + page["next_cursor"]
    raise AssertionError(f"{path} has no end")


def test_jobs_with_a_node_down(_daemon):
    """Any number of jobs delete while a node is down. They stay open, and say which node they wait for."""
    with TemporaryCluster(*STEADY) as cluster:
        first, _, third = cluster.nodes
        client = Client(first)
        users = [f"user-{n:02}" for n in range(30)]
        for user in users:
            write(client, user, channels=1, messages=1)
        third.stop(30)
        retry(lambda: figures(client, users[0]), 60, "all slots have a leader")
        jobs = [begin(client, user, block=True) for user in users]
        wait_until(lambda: not any(figures(client, user)[0] for user in users), 60, "the messages are deleted")
        wait_until(lambda: not client.get(jobs[-1], expect=200).json["cancellable"], 60, "the job only waits")
        waiting = client.get(jobs[-1], expect=200).json
        equal((waiting["state"], waiting["from_uid"]), ("running", users[-1]))
        equal(len(waiting["items"]) + waiting["left_out_count"], waiting["item_count"])
        equal({one["node"] for one in waiting["items"][0]["nodes"] if one["result"] == "pending"}, {3})
        client.post(jobs[-1] + ":cancel", {}, expect=409)
        for state in ("open", "running"):
            equal(
                sorted(
                    "/v1/jobs/" + one["id"]
                    for one in pages(client, f"/v1/jobs?state={state}&limit=7", "jobs")
                    if one["kind"] == "delete_messages"
                ),
                sorted(jobs),
            )
        equal(len(pages(client, "/v1/blocks?limit=7", "blocks")), len(users))
        cluster.start([third], timeout=60)
        wait_until(
            lambda: not pages(client, "/v1/jobs?state=running", "jobs"), 60, "the jobs end with no further request"
        )
        equal(
            len(
                [
                    one
                    for one in pages(client, "/v1/jobs?state=done&limit=7", "jobs")
                    if one["kind"] == "delete_messages"
                ]
            ),
            len(jobs),
        )


def test_tokens_and_logs(_daemon):
    """Tokens that are limited to some channels cannot use these routes for all channels. No log has the name of the
    user."""
    with Guarded("--log-level", "debug", "--log-access=true") as it:
        it.tokens["gdpr"] = make_token("gdpr", "delete", it.file)
        it.daemon.reload("reloaded the tokens")
        it.ask("app", "POST", "/v1/channels/2/room-1/messages", {"payload": "hi", "from_uid": "Winston"}, expect=201)
        winston = {"from_uid": "Winston"}
        for who, verb, status in [
            ("app", "count", 200),
            ("part", "count", 403),
            (None, "count", 401),
            ("part", "export", 403),
            ("app", "export", 200),
            ("part", "delete", 403),
            ("app", "delete", 403),
        ]:
            it.ask(who, "POST", "/v1/messages:" + verb, winston, expect=status)
        it.ask("app", "DELETE", "/v1/blocks/Winston", expect=403)
        job = it.ask("gdpr", "POST", "/v1/messages:delete", {**winston, "reason": "Winston"}, expect=202).json["id"]
        wait_until(
            lambda: it.ask("gdpr", "GET", "/v1/jobs/" + job, expect=200).json["state"] == "done", 60, "the job ends"
        )
        deletes = it.ask("app", "GET", "/v1/deletes", expect=200).json["deletes"]
        equal([one["operator"] for one in deletes], ["gdpr"])
        users = "path=/v1/messages:delete"
        logged(
            it.daemon,
            "audit",
            "operator=part method=POST path=/v1/messages:export status=403",
            "operator=app method=POST path=/v1/messages:export status=200",
            f"operator=part method=POST {users} status=403",
            f"operator=app method=POST {users} status=403",
            "/v1/blocks/{from_uid} status=403",
            f"operator=gdpr method=POST {users} job={job} status=202 result=ok",
        )
        check("Winston" not in it.daemon.log_text(), "the log has the name")


def test_a_job_expires_as_a_whole(_daemon):
    """One slot removes its record of a job before the others. That does not make the job a failed one."""
    with Daemon("--storage-ballast-bytes", "0", "--delete-log-retention-days", "0") as daemon:
        client, room = Client(daemon), (2, "room")
        client.send(room)
        job = wait_job(client, begin(client, "ann", erase=True))
        equal(job["state"], "done")
        client.post("/v1/channels/2/room/deletes", {"keep": 0}, expect=200)

        def is_gone():
            client.post("/v1/admin/delete-log:collect", {}, expect=200)
            reply = client.get(f"/v1/jobs/{job['id']}")
            check(reply.status == 404 or reply.json["state"] == "done", reply)
            return reply.status == 404

        wait_until(is_gone, 60, "the job expires")
        equal(client.get("/v1/jobs", expect=200).json["jobs"], [])


def test_the_access_log_has_no_user_of_a_request_without_a_route(_daemon):
    with Daemon("--log-access=true") as daemon:
        daemon.ask("PUT", "/v1/blocks/Winston", expect=405)
        daemon.ask("DELETE", "/v1/users/Winston/message", expect=404)
        wait_until(
            lambda: "status=404" in daemon.log_text() and "status=405" in daemon.log_text(), 60, "both are logged"
        )
        check("Winston" not in daemon.log_text(), "the log has the name")


def test_names_and_payloads_do_not_control_the_terminal(daemon):
    Client(daemon).send((2, "users-terminal"), "a\u009b2J\u2067", from_uid="tty\u202e")
    for words in (
        "get 2/users-terminal 1",
        "get 2/users-terminal 1 -o json",
        "get 2/users-terminal 1 --raw",
        "export 2/users-terminal",
        "messages count --from-uid tty\u202e",
        "get 2/none\u202e 1",
        "no\u202ecommand",
    ):
        master, terminal = pty.openpty()
        subprocess.run([LETHECTL, "-s", daemon.address, *words.split()], stdout=terminal, stderr=terminal, timeout=60)
        os.close(terminal)
        shown = b""
        with contextlib.suppress(OSError), open(master, "rb", buffering=0) as screen:
            while part := screen.read(4096):
                shown += part
        check(shown and not set(shown.decode()) & set("\u009b\u2067\u202e"), f"{words}: {shown}")
