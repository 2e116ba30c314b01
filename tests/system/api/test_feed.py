# SPDX-License-Identifier: Apache-2.0
"""GET /v1/changes."""
import signal

from tests.lib import Daemon, check, equal, spans, wait_job
from tests.lib.feed import Copy

from .lib import Client, path_of
from .test_access import Guarded
from .test_history import Tail


def told(stream, kind):
    return [data for name, _, data in stream.events if name == kind]


def test_feed_begins_now_and_continues(daemon):
    client = Client(daemon)
    for ndjson in (False, True):
        room, target = (4, f"feed {ndjson} a"), f"/v1/changes?channel_type=4&channel_prefix=feed%20{ndjson}"
        accept = {} if ndjson else {"Accept": "text/event-stream"}
        client.send(room, "before")
        stream = Tail(daemon, target, accept, ndjson)
        for channel in ((5, room[1]), (4, "not in the feed"), room):
            client.send(channel, "new", ttl="1h")
        check(stream.find(lambda name, _: name == "message"))
        gone = client.delete(f"{path_of(room)}/messages?start_seq=1&end_seq=2", expect=200).json
        check(stream.find(lambda *_: told(stream, "delete") and stream.events[-1][0] == "cursor"))
        stream.close()
        equal(stream.events[0][0], "cursor")
        equal(
            [(one["channel_type"], one["channel_id"], one["message_seq"]) for one in told(stream, "message")],
            [(*room, 2)],
        )
        equal(
            [(one["ranges"], one["delete_id"]) for one in told(stream, "delete")], [(spans([1, 2]), gone["delete_id"])]
        )
        _, last_id, state = stream.events[-1]
        equal(last_id, None if ndjson else state["cursor"])

        client.fill(room, 3)
        client.delete(f"{path_of(room)}/messages?start_seq=4&end_seq=4", expect=200)
        rest = (
            Tail(daemon, f"{target}&cursor={state['cursor']}", ndjson=True)
            if ndjson
            else Tail(daemon, f"{target}&from=start", {**accept, "Last-Event-ID": last_id})
        )
        check(rest.find(lambda name, data: name == "cursor" and data["caught_up"]))
        rest.close()
        equal([one["message_seq"] for one in told(rest, "message")], [3, 5])
        equal([one["ranges"] for one in told(rest, "delete")], [spans([4, 4])])


def test_cursor_moves_without_matches(daemon):
    stream = Tail(daemon, "/v1/changes?channel_prefix=nothing", ndjson=True)
    check(stream.find(lambda name, data: data["caught_up"]))
    before = {data["cursor"] for data in told(stream, "cursor")}
    Client(daemon).send((4, "something"))
    check(stream.find(lambda name, data: data["cursor"] not in before))
    stream.close()


def test_a_copy_that_was_away(_daemon):
    """More messages than one part has, after a restart, with and without the delete log."""
    with Daemon("--cluster-slot-count=2") as daemon:
        client, early, late = Client(daemon), Copy(), Copy()
        client.fill((2, "large"), 1500)
        client.send((2, "ann@bob"), from_uid="ann")
        check(early.follow(daemon) and late.follow(daemon))
        equal(len(early.messages), 1501)
        client.delete("/v1/channels/2/large/messages?start_seq=2&end_seq=1500", expect=200)
        job = client.post("/v1/messages:delete", {"from_uid": "ann", "forget_channels": True}, expect=202).json["id"]
        equal(wait_job(daemon, f"/v1/jobs/{job}")["state"], "done")
        daemon.restart()
        check(early.follow(daemon))
        Client(daemon).post("/v1/admin/delete-log:collect", {"force_floor": True}, expect=200)
        check(late.follow(daemon))
        for copy in (early, late):
            equal(list(copy.messages), [(2, "large", 1)])
        # it does not delay the stop
        check(Tail(daemon, late.target(), ndjson=True).find(lambda name, _: name == "cursor"))


def test_feed_is_checked(daemon):
    client, copy = Client(daemon), Copy("slots=1-2&", "now")
    check(copy.follow(daemon))
    cursor = copy.state["cursor"]
    for query in [
        "from=then",
        "channel_type=256",
        "slots=",
        "slots=2-1",
        "slots=1,",
        "slots=-1",
        "slots=1-2-3",
        "slots=4096",
        "cursor=",
        "cursor=x",
        f"cursor={cursor[:-2]}",
        f"cursor={cursor}&from=now",
        f"cursor={cursor}&slots=0-1",
        f"cursor={cursor}&channel_prefix=a",
    ]:
        equal(client.get("/v1/changes?" + query, expect=400).json["code"], "bad_parameter", query)
    client.ask("HEAD", f"/v1/changes?cursor={cursor}&slots=2", expect=200)
    with Daemon() as other:
        equal(Client(other).get(copy.target(), expect=410).json["code"], "unknown_history")


def test_feed_follows_its_token(_daemon):
    with Guarded() as it:
        for who, query in (
            ("ops", ""),
            ("part", ""),
            ("part", "channel_prefix=room-"),
            ("part", "channel_type=2&channel_prefix=r"),
        ):
            it.ask(who, "GET", "/v1/changes?" + query, expect=403)
        stream = Tail(
            it.daemon,
            "/v1/changes?channel_type=2&channel_prefix=room-",
            {"Authorization": "Bearer " + it.tokens["part"]},
            ndjson=True,
        )
        equal(stream.status, 200)
        with open(it.file, encoding="utf-8") as file:
            narrower = file.read().replace("read@2/room-", "read@2/room-1")
        with open(it.file, "w", encoding="utf-8") as file:
            file.write(narrower)
        it.daemon.process.send_signal(signal.SIGHUP)
        check(stream.is_over.wait(30), "the feed continues with a token that no longer covers it")
        stream.close()
