# SPDX-License-Identifier: Apache-2.0
"""The example team chat: attacks on its gateway by a member of one room, and its page in a browser.

With SHOTS=FOLDER, screenshots are saved there. docs/images/team-chat.png is one of them."""
import concurrent.futures
import contextlib
import http.client
import json
import os
import pathlib
import secrets
import sqlite3
import sys
import tempfile
import types

from tests.lib import (
    BIN,
    BUILD,
    LETHED,
    ROOT,
    Daemon,
    MissingTool,
    Runner,
    ask,
    background,
    check,
    elapse,
    equal,
    free_port,
    retry,
    run,
    tests_in,
)
from tests.lib.guides import blocks_of
from tests.lib.programs import CLIENT_PYTHON
from tests.lib.search import find, read_files
from tests.system.ui.run import SHOTS, Browser, shows, soon

from .drivers import need

EXAMPLE = os.path.join(ROOT, "docs", "examples", "chat")
BUNDLE = os.path.join(BUILD, "chat", "lethe.js")
ROLES = ",".join(f"{role}@{channel_type}/room-" for role in ("read", "write", "delete") for channel_type in (2, 3, 4))
ADD_USERS = "import sys, team\nfor name in sys.argv[2:]: team.Team(sys.argv[1]).add_user(name, 'lethe')"
ENTER = "\ue007"
EYES = "\U0001f440"
SAVED = """return caches.keys().then(async (names) => {
    const responses = await Promise.all(names.map(async (name) => (await caches.open(name)).matchAll()));
    return (await Promise.all(responses.flat().map((response) => response.text()))).join();
})"""


class User:
    """Talks to the gateway with a session."""

    def __init__(self, port, name):
        self.port = port
        reply = ask(port, "POST", "/api/session", {"name": name, "password": "lethe"}, expect=200)
        self.cookie = {"Cookie": reply.headers["Set-Cookie"].split(";")[0]}
        team = self.ask("GET", "/api/team").json
        self.id, self.rooms = team["me"], {room["name"]: room["id"] for room in team["rooms"]}

    def ask(self, method, path, body=None, expect=200, headers=None):
        return ask(self.port, method, path, body, {**self.cookie, **(headers or {})}, expect)

    def create_room(self, *members):
        return self.ask("POST", "/api/rooms", {"name": "a room", "members": [one.id for one in members]}).json["id"]

    def send(self, room, text, **members):
        body = {"payload": {"text": text}, "client_msg_no": secrets.token_hex(8), **members}
        return self.ask("POST", messages_of(room), body).json["message_seq"]

    def attach(self, room, seq, channel_type, payload, expect=200):
        body = {"payload": payload, "client_msg_no": secrets.token_hex(8)}
        return self.ask("POST", messages_of(f"{room}.{seq}", channel_type), body, expect).json

    def react(self, room, seq, expect=200):
        return self.attach(room, seq, 3, {"emoji": EYES}, expect)

    def reply(self, room, seq, text, expect=200):
        return self.attach(room, seq, 4, {"text": text}, expect)

    def texts(self, room, channel_type=2):
        messages = self.ask("GET", messages_of(room, channel_type)).json["messages"]
        return [one["payload"]["text"] for one in messages if "text" in one["payload"]]


def messages_of(room, channel_type=2):
    return f"/v1/channels/{channel_type}/{room}/messages"


def sync_of(*rooms, **members):
    return {"newest": 10, "channels": [{"channel_type": 2, "channel_id": room, **members} for room in rooms]}


def new_object(room):
    return f"2/{room}/sealed-{secrets.token_hex(16)}"


def need_example():
    if run([CLIENT_PYTHON, "-c", ""], may_fail=True)[0] or not os.path.exists(BUNDLE):
        raise MissingTool("no httpx or no esbuild: scripts/install-deps chat")


@contextlib.contextmanager
def running(program, folder, port, *flags, **environment):
    words = [
        CLIENT_PYTHON,
        os.path.join(EXAMPLE, program),
        "--data",
        folder,
        "--client",
        BUNDLE,
        "--port",
        str(port),
        *flags,
    ]
    with tempfile.NamedTemporaryFile("r") as log:
        with background(words, log.name, **environment):
            retry(lambda: ask(port, "GET", "/").status == 200, 60, program)
            yield
        output = log.read()
        check("Traceback" not in output, output)


@contextlib.contextmanager
def gateway():
    """Yields the node with an operator's token, Ann, and Eve, who attacks."""
    need_example()
    with tempfile.TemporaryDirectory() as folder:
        tokens, port = os.path.join(folder, "tokens"), free_port()
        token, operator = (
            run([LETHED, "token", "--file", tokens, "--name", name, "--roles", roles])[1].strip()
            for name, roles in (("chat", ROLES), ("operator", "admin,read,write,delete"))
        )
        run([CLIENT_PYTHON, "-c", ADD_USERS, os.path.join(folder, "team.db"), "Ann", "Eve"], cwd=EXAMPLE)
        with Daemon("--cluster-slot-count=1", "--auth-tokens-file", tokens) as node, contextlib.ExitStack() as server:

            def start():
                server.enter_context(running("server.py", folder, port, LETHE_SERVER=node.address, LETHE_TOKEN=token))

            @contextlib.contextmanager
            def chat_is_down():
                server.close()
                yield
                start()

            def as_operator(method, path, body=None, expect=200):
                return node.ask(method, path, body, {"Authorization": f"Bearer {operator}"}, expect=expect).json

            start()
            as_operator.chat_is_down = chat_is_down
            yield as_operator, User(port, "Ann"), User(port, "Eve")


def test_another_room_is_closed(_operator, ann, eve):
    shared, private, secret = ann.create_room(eve), ann.create_room(), secrets.token_hex(8)
    name = new_object(private)
    ann.ask("PUT", f"/api/objects/{name}", secret)
    for room, text in ((private, secret), (private, secret), (shared, "hello")):
        ann.send(room, text)
    message = {"payload": {"text": "x"}, "client_msg_no": "1"}
    file = {"object": name, "key": "0" * 64, "size": 1, "name": "x"}
    cursor = ann.ask("GET", messages_of(private) + "?limit=1&order=desc").json["next_cursor"]
    twice = json.dumps(sync_of(shared)).replace("}]", f', "channel_id": "{private}"}}]')
    attacks = [
        (403, "GET", messages_of(private)),
        (403, "GET", messages_of(f"{private}.1", 3)),
        (403, "GET", messages_of(f"{private}.1", 4)),
        (403, "POST", messages_of(f"{private}.1", 4), message),
        (403, "GET", messages_of(f"{shared}.{private}", 4)),
        (403, "POST", messages_of(f"{shared}.01", 4), message),
        (403, "POST", messages_of(f"{shared}.1"), message),
        (403, "GET", messages_of(shared, 4)),
        (403, "GET", messages_of(f"{shared}.1", 5)),
        (403, "GET", messages_of("room-unknown")),
        (403, "GET", messages_of(shared, "02")),
        (403, "POST", messages_of(private), message),
        (403, "PUT", messages_of(private) + "/1", message),
        (403, "POST", f"/v1/channels/2/{private}/deletes", {"seqs": [1]}),
        (403, "POST", "/v1/channels:sync", sync_of(private)),
        (403, "POST", "/v1/channels:sync", sync_of(shared, private)),
        (403, "POST", "/v1/channels:sync", twice),
        (403, "POST", "/v1/channels:sync", sync_of(f"{shared}/../{private}")),
        (400, "GET", f"{messages_of(shared)}?cursor={cursor}"),
        (404, "GET", messages_of(f"{shared}/../{private}")),
        (404, "GET", messages_of(f"{shared}%2f..%2f{private}")),
        (403, "GET", f"/api/rooms/{private}/files/1"),
        (404, "GET", f"/api/objects/{name}"),
        (403, "PUT", f"/api/objects/{new_object(private)}", "x"),
        (403, "PUT", f"/api/objects/2/{shared}/../../{name}", "x"),
        (403, "PUT", "/api/objects/../team.db", "x"),
        (400, "POST", messages_of(shared), {**message, "payload": {"text": "", "file": file}}),
        (403, "PUT", f"/api/rooms/{private}", {"name": "x", "members": [eve.id]}),
        (403, "PUT", f"/api/rooms/{private}/read", {"seq": 1}),
        (404, "GET", "/../gateway.py"),
    ]
    for status, *request in attacks:
        check(secret.encode() not in eve.ask(*request, expect=status).body, request)
    check(private.encode() not in eve.ask("GET", "/api/team").body, "the list of rooms")
    equal(ann.texts(private), [secret, secret])


def test_a_search_covers_the_rooms_and_threads_of_its_user(_operator, ann, eve):
    shared, private = ann.create_room(eve), ann.create_room()
    for room in (shared, private):
        ann.reply(room, ann.send(room, "The Plan"), "a better plan")

    def found(user, text):
        return sorted(hit["channel"] for hit in user.ask("POST", "/api/search", {"text": text}).json["messages"])

    equal(found(eve, "PLAN"), [f"2/{shared}", f"4/{shared}.1"])
    equal(found(ann, "plan better"), sorted(f"4/{room}.1" for room in (shared, private)))
    for body in ({"text": " "}, {"text": "a " * 17}, {"text": "plan", "channels": [f"2/{private}"]}):
        eve.ask("POST", "/api/search", body, expect=400)
    ann.ask("PUT", f"/api/rooms/{shared}", {"name": "closed", "members": []})
    equal(found(eve, "plan"), [])


def test_other_routes_of_lethe_do_not_exist(_operator, ann, eve):
    room = ann.create_room(eve)
    ann.send(room, "hello")
    channel = f"/v1/channels/2/{room}"
    for request in (
        ("GET", "/v1/channels"),
        ("GET", channel),
        ("DELETE", channel),
        ("GET", channel + "/deletes"),
        ("DELETE", channel + "/messages?start_seq=1&end_seq=1"),
        ("DELETE", channel + "/messages/1"),
        ("GET", channel + "/messages:tail"),
        ("POST", channel + "/messages:batch", {}),
        ("PUT", channel + "/retention", {"max_age": "1s"}),
        ("GET", "/v1/changes"),
        ("GET", "/v1/deletes"),
        ("POST", "/v1/messages:delete", {"from_uid": ann.id}),
        ("POST", "/v1/messages:export", {}),
    ):
        eve.ask(*request, expect=404)


def test_a_member_acts_only_as_herself(operator, ann, eve):
    room = ann.create_room(eve)
    path, deletes = messages_of(room), f"/v1/channels/2/{room}/deletes"
    ann.send(room, "from Ann", client_msg_no="same")
    for _ in range(2):  # a retry is stored once, and Ann's key is not Eve's
        equal(eve.send(room, "", client_msg_no="same", payload={"text": "from Eve", "html": "<b>", "thread": 1}), 2)
    for status, member in ((403, {"from_uid": ann.id}), (400, {"timestamp": 1}), (400, {"ttl": "1s"})):
        eve.ask("POST", path, {"payload": {"text": "forged"}, "client_msg_no": "1", **member}, expect=status)
    stored = operator("GET", path + "/2")
    equal((stored["from_uid"], stored["payload"]), (eve.id, {"text": "from Eve"}))
    check(stored["timestamp"] > 1 and "expires_at" not in stored, stored)

    eve.ask("PUT", path + "/1", {"payload": {"text": "forged"}, "expected_version": 1}, expect=403)
    ann.ask("PUT", path + "/2", {"payload": {"text": "forged"}, "expected_version": 1}, expect=403)
    eve.ask("POST", deletes, {"seqs": [1]}, expect=403)
    for body in ({"seqs": [2, 1]}, {"start_seq": 1, "end_seq": 2}, {"keep": 0}, {"seqs": [[2, 1]]}, {"seqs": [True]}):
        eve.ask("POST", deletes, body, expect=400)
    eve.ask("PUT", f"/api/rooms/{room}", {"name": "mine", "members": []}, expect=403)

    for member in ({"ranges": [{"start_seq": 1, "end_seq": 1}]}, {"operator": ann.id}, {"dry_run": True}):
        eve.ask("POST", deletes, {"seqs": [2], **member}, expect=400)
    eve.ask("POST", deletes + "?dry_run=true", {"seqs": [2]}, expect=400)
    eve.ask("POST", deletes, {"seqs": [2]}, headers={"If-Match": '"old"'}, expect=400)
    eve.ask("GET", path + "?until=1", expect=400)
    eve.ask("POST", deletes, {"seqs": [2]})
    equal(ann.texts(room), ["from Ann"])
    equal([(one["operator"], one["reason"]) for one in operator("GET", deletes)["deletes"]], [("chat", "")])


def test_a_file_is_reached_only_through_its_message(operator, ann, eve):
    old, new = ann.create_room(eve), ann.create_room(eve)
    file = {"object": new_object(old), "key": "0" * 64, "size": 1, "name": "x"}
    uploaded = {"text": "", "file": file}
    ann.ask("PUT", f"/api/objects/{file['object']}", "Ann's")
    ann.ask("PUT", f"/api/objects/{file['object']}", "again", expect=409)
    eve.ask("POST", messages_of(old), {"payload": uploaded, "client_msg_no": "1"}, expect=400)
    eve.ask("PUT", f"/api/objects/{file['object']}", "Eve's", expect=None)
    equal([ann.send(old, "", payload=uploaded) for _ in range(2)], [1, 1], "one upload gives one message")
    equal(eve.ask("GET", f"/api/rooms/{old}/files/1").body, b"Ann's")
    payload = eve.ask("GET", messages_of(old)).json["messages"][0]["payload"]

    ann.ask("POST", f"/v1/channels/2/{old}/deletes", {"seqs": [1]})
    eve.ask("GET", f"/api/rooms/{old}/files/1", expect=410)
    edit = {"payload": {**payload, "text": "again"}, "expected_version": 1}
    for user in (eve, ann):  # what a reader has seen does not bring the file back
        user.ask("POST", messages_of(old), {"payload": payload, "client_msg_no": "2"}, expect=400)
        user.ask("PUT", f"{messages_of(old)}/{user.send(old, 'mine')}", edit, expect=400)
    ann.ask("PUT", f"{messages_of(old)}/{ann.send(old, 'mine')}", {**edit, "payload": uploaded}, expect=400)

    # An import copies the message to the new room. Its sender can edit it, and no one else can name its object.
    operator("POST", messages_of(new), {"from_uid": ann.id, "payload": payload}, expect=201)
    ann.ask("PUT", messages_of(new) + "/1", edit)
    equal(eve.ask("GET", f"/api/rooms/{new}/files/1").body, b"Ann's")
    eve.ask("PUT", f"{messages_of(new)}/{eve.send(new, 'mine')}", edit, expect=400)

    for odd in ("text", {"file": 1}, {"file": {"object": "../team.db"}}):
        seq = operator("POST", messages_of(new), {"payload": odd}, expect=201)["message_seq"]
        eve.ask("GET", f"/api/rooms/{new}/files/{seq}", expect=404)


def test_the_gateway_sweeps_with_its_limited_token():
    need_example()
    with tempfile.TemporaryDirectory() as folder:
        tokens, room = os.path.join(folder, "tokens"), "room-1"
        token = run([LETHED, "token", "--file", tokens, "--name", "chat", "--roles", ROLES])[1].strip()
        objects, names = pathlib.Path(folder, "objects"), [new_object(room), new_object(room)]
        (objects / "2" / room).mkdir(parents=True)
        for name in names:
            (objects / name).touch()
            os.utime(objects / name, (0, 0))

        with Daemon("--cluster-slot-count=1", "--auth-tokens-file", tokens) as node:
            node.ask("POST", messages_of(room), {"payload": names[0]}, {"Authorization": f"Bearer {token}"}, expect=201)
            with running("server.py", folder, free_port(), LETHE_SERVER=node.address, LETHE_TOKEN=token):
                ledger = objects / "2" / "room-" / "sweep.json"
                retry(ledger.exists, 60, "the first sweep")
        equal(list(json.loads(ledger.read_text())["orphans"]), [names[1].rpartition("/")[2]])
        check((objects / names[1]).exists(), "the orphan was removed at once")


def test_the_tasks_of_the_gateway_outlast_any_error():
    need_example()
    script = """import server
errors = [KeyboardInterrupt(), KeyError("unforeseen")]
def fail(*arguments, **options): raise errors.pop()
try: server.repeat("a task", 0, fail)
except KeyboardInterrupt: pass"""
    check("unforeseen" in run([CLIENT_PYTHON, "-c", script], cwd=EXAMPLE)[2], "the error is not in the log")


def test_a_moderator_stays_hidden(operator, ann, eve):
    room = ann.create_room(eve)
    seq, deletes = eve.send(room, "spam"), f"/v1/channels/2/{room}/deletes"
    position = eve.ask("POST", "/v1/channels:sync", sync_of(room)).json["channels"][0]["position"]
    ann.ask("POST", deletes, {"seqs": [seq]})
    equal([(one["operator"], one["reason"]) for one in operator("GET", deletes)["deletes"]], [("chat", "moderation")])
    sync = eve.ask("POST", "/v1/channels:sync", sync_of(room, position=position))
    equal(sync.json["channels"][0]["deleted"], [{"start_seq": seq, "end_seq": seq}])
    for reply in (sync, eve.ask("GET", messages_of(room)), eve.ask("POST", deletes, {"seqs": [seq]}, expect=410)):
        check(b"moderation" not in reply.body and ann.id.encode() not in reply.body, reply)


def filled(operator, room):
    """Returns the number of messages in each channel of reactions or of a thread, such as {"3.1": 2}."""
    channels = operator("GET", f"/v1/channels?channel_prefix={room}.&include_empty=false")["channels"]
    return {f"{one['channel_type']}{one['channel_id'][len(room):]}": one["message_count"] for one in channels}


def wait_until_confirmed(operator, path):
    def is_confirmed():
        state = operator("GET", path)
        return state["confirmed_everywhere"] and [one["name"] for one in state["consumers"]] == ["team-chat"]

    retry(is_confirmed, 60, f"the chat confirms {path}")


def delete_and_wait(operator, room, selection):
    delete_id = operator("POST", f"/v1/channels/2/{room}/deletes", selection)["delete_id"]
    wait_until_confirmed(operator, f"/v1/deletes/{delete_id}")


def busy_room(ann, eve, count):
    """Ann has sent the first `count` messages. Each has a reaction and a reply of Eve."""
    room = ann.create_room(eve)
    for seq in [ann.send(room, "hello") for _ in range(count)]:
        eve.react(room, seq)
        eve.reply(room, seq, "hi")
    return room


def test_reactions_go_with_their_message_and_replies_stay(operator, ann, eve):
    room = busy_room(ann, eve, 12)
    expected = {f"{channel_type}.{seq}": 1 for channel_type in (3, 4) for seq in range(1, 13)}
    for seqs in ([1], [9, 11], [2, 3]):
        delete_and_wait(operator, room, {"seqs": seqs})
        expected = {name: count for name, count in expected.items() if name not in [f"3.{seq}" for seq in seqs]}
        equal(filled(operator, room), expected, seqs)

    eve.react(room, 1, expect=410)
    eve.reply(room, 99, "too early", expect=410)
    ann.ask("POST", f"/v1/channels/2/{room}/deletes", {"seqs": [13]}, expect=403)  # the notice, although Ann owns it
    eve.ask("PUT", messages_of(f"{room}.1", 4) + "/1", {"payload": {"text": "hi!", "notice": 2}, "expected_version": 1})
    eve.reply(room, 1, "anyone?")

    job = operator("POST", "/v1/messages:delete", {"from_uid": ann.id, "erase": True}, expect=202)
    wait_until_confirmed(operator, f"/v1/jobs/{job['id']}")
    equal(filled(operator, room), {f"4.{seq}": 1 for seq in range(2, 13)} | {"4.1": 2}, "after Ann's erasure")
    delete_and_wait(operator, room, {"keep": 0})
    equal(filled(operator, room), {}, "after the room is cleared")
    eve.reply(room, 1, "too late", expect=410)


def test_what_went_while_the_chat_was_down(operator, ann, eve):
    single, cleared, expired, forgotten, kept = (busy_room(ann, eve, 1) for _ in range(5))
    with operator.chat_is_down():
        delete_id = operator("POST", f"/v1/channels/2/{single}/deletes", {"seqs": [1]})["delete_id"]
        operator("POST", f"/v1/channels/2/{cleared}/deletes", {"keep": 0})
        forget(operator, forgotten)
        operator("PUT", f"/v1/channels/2/{kept}/retention", {"override_rules": True})
        for room in (expired, kept):
            operator("PUT", f"/v1/retention/{room}", {"channel_type": 2, "channel_prefix": room, "max_age": "1ms"})
        retry(lambda: not operator("GET", messages_of(expired))["first_seq"], 60, "the expiry")
    wait_until_confirmed(operator, f"/v1/deletes/{delete_id}")
    left = [filled(operator, room) for room in (single, cleared, expired, forgotten, kept)]
    equal(left, [{"4.1": 1}, {}, {}, {}, {"3.1": 1, "4.1": 1}])


def forget(operator, room):
    body = {"channel_type": 2, "channel_id": room, "forget_channels": True}
    path = "/v1/jobs/" + operator("POST", "/v1/messages:delete", body, expect=202)["id"]
    retry(lambda: operator("GET", path)["state"] == "done", 60, "the room is forgotten")
    return path


def test_a_held_thread_stops_no_other(operator, ann, eve):
    held, other = busy_room(ann, eve, 1), busy_room(ann, eve, 1)
    operator("PUT", "/v1/admin/holds/case", {"channel_type": 4, "channel_prefix": held, "reason": "a case"})
    delete_and_wait(operator, held, {"keep": 0})
    wait_until_confirmed(operator, forget(operator, other))
    equal([filled(operator, held), filled(operator, other)], [{"4.1": 1}, {}])

    with operator.chat_is_down():
        operator("DELETE", "/v1/admin/holds/case?reason=settled")
    retry(lambda: not filled(operator, held), 60, "the check at the start")


def test_a_reaction_that_the_cleaner_has_just_missed():
    """The message is deleted between the gateway's check and its send. No cleaner runs."""
    need_example()
    script = """import sys, gateway, lethe, web
class Overtaken(gateway.Gateway):
    def store(self, *arguments):
        self.lethe.clear("2/room-1")
        return super().store(*arguments)
client = lethe.Client(sys.argv[1])
for channel_type in (3, 4):
    channel = "%d/room-1.%d" % (channel_type, client.send("2/room-1", "a", from_uid="ann")["message_seq"])
    try: Overtaken(client, None, None, {}).attach(channel, {"payload": {}})
    except web.Refusal as refusal: print(refusal.problem["status"], client.channel(channel)["deleted_count"])"""
    with Daemon("--cluster-slot-count=1") as node:
        equal(run([CLIENT_PYTHON, "-c", script, node.address], cwd=EXAMPLE)[1].split(), ["410", "1"] * 2)


def test_a_removed_member_gets_nothing_from_a_waiting_sync(_operator, ann, eve):
    room = ann.create_room(eve)
    position = eve.ask("POST", "/v1/channels:sync", sync_of(room)).json["channels"][0]["position"]
    with concurrent.futures.ThreadPoolExecutor() as pool:
        waiting = pool.submit(eve.ask, "POST", "/v1/channels:sync?wait=45s", sync_of(room, position=position), None)
        concurrent.futures.wait([waiting], 0.5)  # if the sync has not arrived by then, it is refused as well
        ann.ask("PUT", f"/api/rooms/{room}", {"name": "without Eve", "members": []})
        ann.send(room, "Eve has left")
        waiting.result().expect(403)


def test_a_removed_member_cannot_finish_a_request(_operator, ann, eve):
    """Eve sends the headers while she is a member, and the bodies afterwards."""
    room = ann.create_room(eve)
    eve.send(room, "hello")
    body = json.dumps({"payload": {"text": "late"}, "client_msg_no": "1", "expected_version": 1, "seqs": [1]}).encode()
    requests = [
        ("POST", messages_of(room)),
        ("PUT", messages_of(room) + "/1"),
        ("POST", f"/v1/channels/2/{room}/deletes"),
        ("PUT", "/api/objects/" + new_object(room)),
    ]
    with contextlib.ExitStack() as stack:
        connections = []
        for method, path in requests:
            connection = stack.enter_context(
                contextlib.closing(http.client.HTTPConnection("127.0.0.1", eve.port, timeout=60))
            )
            connection.request(method, path, headers={**eve.cookie, "Content-Length": len(body)})
            connections.append(connection)
        elapse(0.5)  # if a request has not arrived by then, it is refused as well
        ann.ask("PUT", f"/api/rooms/{room}", {"name": "without Eve", "members": []})
        for connection in connections:
            connection.send(body)
        equal([connection.getresponse().status for connection in connections], [403] * len(requests))
    equal(ann.texts(room), ["hello"])


def test_sessions(_operator, ann, eve):
    room = eve.create_room()
    for cookie in ("", "session=", f"session={ann.id}", eve.cookie["Cookie"] + "0"):
        eve.ask("GET", messages_of(room), headers={"Cookie": cookie}, expect=401)
    for name in ("Ann", "' OR ''='"):
        eve.ask("POST", "/api/session", {"name": name, "password": "wrong"}, expect=403)
    for origin in ("http://127.0.0.1:1", "https://example.org", "null"):
        eve.ask("POST", "/api/rooms", {"name": "x", "members": []}, headers={"Origin": origin}, expect=403)
    other = User(eve.port, "Eve")
    other.ask("DELETE", "/api/session")
    other.ask("GET", messages_of(room), expect=401)


def test_malformed_requests(_operator, _ann, eve):
    room = eve.create_room()
    eve.send(room, "hello")
    file = {"object": new_object(room), "key": "0" * 64, "size": 1, "name": "x"}
    eve.ask("PUT", f"/api/objects/{file['object']}", "x")
    valid = [
        ("POST", messages_of(room), {"client_msg_no": "1", "payload": {"text": "x", "file": file}}),
        ("POST", messages_of(f"{room}.1", 3), {"client_msg_no": "1", "payload": {"emoji": EYES}}),
        ("POST", messages_of(f"{room}.1", 4), {"client_msg_no": "1", "payload": {"text": "x"}}),
        ("PUT", messages_of(room) + "/1", {"expected_version": 1, "payload": {"text": "x"}}),
        ("POST", "/v1/channels:sync", sync_of(room, position="x", read_seq=0)),
        ("POST", "/api/rooms", {"name": "x", "members": [eve.id]}),
    ]

    def damaged(value):
        """Yields the value with each of its parts replaced."""
        yield from (None, -1, [[]], "\ud800")
        if isinstance(value, dict):
            yield from ({**value, name: other} for name in value for other in damaged(value[name]))
        elif isinstance(value, list):
            yield from ([other] for other in damaged(value[0]))

    for method, path, body in valid:
        for text in (*map(json.dumps, damaged(body)), "{", "[" * 5000):
            eve.ask(method, path, text, expect=400)
        eve.ask(method, path, body)
    eve.ask("POST", messages_of(room), {"client_msg_no": "2", "payload": {"text": "x" * 4001}}, expect=400)
    eve.ask("PUT", "/api/objects/" + new_object(room), b"", headers={"Content-Length": str(2**30)}, expect=413)


def test_the_page():
    """Ann uses the page of `make chat`, and Bob its gateway."""
    need_example()
    need("chromium", "chromedriver")
    with contextlib.ExitStack() as stack:
        folder, port = stack.enter_context(tempfile.TemporaryDirectory()), free_port(2)
        data, demo = os.path.join(folder, "data"), stack.enter_context(contextlib.ExitStack())
        demo.enter_context(running("demo.py", data, port, "--lethed", LETHED))
        browser, bob = Browser(stack, 1000, 620), User(port, "Bob")
        browser.go(types.SimpleNamespace(address=f"localhost:{port}"), "/")
        see_the_form(browser)
        look(browser, "sign-in")
        sign_in(browser)
        scroll_through_a_room(browser, bob)
        talk(browser, bob, folder)
        talk_in_a_thread(browser, bob)
        jump(browser, bob)
        meet_a_legal_hold(browser, port + 1)
        click_while_a_message_arrives(browser, bob)
        join_and_lose_rooms(browser, bob)
        search(browser, bob)
        enter(browser, bob.rooms["General"])
        for step in (type_during_a_send, keep_drafts, lose_the_reply_to_a_send, lose_an_edited_message, fill_the_disk):
            step(browser, bob, bob.rooms["General"])
        meet_odd_data(browser, bob, bob.rooms["General"], port + 1)

        room, doomed = bob.rooms["Launch"], secrets.token_hex(8)
        seq = bob.send(room, doomed)
        shows(browser, "#inbox", doomed)  # the room has moved to the top
        enter(browser, room)
        shows(browser, "#messages", doomed)
        soon(browser, "the service worker", "return navigator.serviceWorker.ready.then(() => true)")
        retry(lambda: doomed in browser.run(SAVED), 60, "the message is saved")
        demo.close()
        browser.call("POST", "/refresh", {})
        shows(browser, "#app", "You are offline", doomed, "General")
        browser.type("#text", "written offline" + ENTER)
        shows(browser, "#notice", "cannot be reached")
        check(warns_before_leaving(browser), "no warning of the unsent message")
        look(browser, "offline")

        demo.enter_context(running("demo.py", data, port, "--lethed", LETHED))
        bob.ask("POST", f"/v1/channels/2/{room}/deletes", {"seqs": [seq]})
        browser.type("#text", ENTER)
        shows(browser, "#messages", "written offline")
        lacks(browser, doomed)
        erase_by_the_guide(bob, port + 1, folder)
        lacks(browser, "The migration ran")
        soon(
            browser,
            "Bob's reaction is gone",
            "return document.querySelectorAll('#message-4 .reactions button').length === 1",
        )

        with contextlib.closing(sqlite3.connect(os.path.join(data, "team.db"))) as database, database:
            # as in the sqlite3 shell, without foreign keys
            database.execute("DELETE FROM users WHERE id = ?", (bob.id,))
        bob.ask("GET", messages_of(room), expect=401)

        cookie = {"Cookie": "session=" + browser.call("GET", "/cookie/session")["value"]}
        demo.close()
        browser.click("#sign-out")  # while offline
        see_the_form(browser)
        lacks(browser, "Thursday")
        demo.enter_context(running("demo.py", data, port, "--lethed", LETHED))
        browser.call("POST", "/refresh", {})
        see_the_form(browser)
        ask(port, "GET", "/api/team", headers=cookie, expect=401)
        sign_in(browser)
        shows(browser, "#inbox", "Launch")
        shows(browser, "#me", User(port, "Ann").id)
        talk_over_plain_http(browser, port, room)
        equal(
            [text for text in browser.complaints() if "Failed to load resource" not in text], [], "errors of the page"
        )


def erase_by_the_guide(user, node_port, folder):
    """The user can check the proof with nothing but its folder."""
    environment = {"PATH": f"{BIN}:{os.environ['PATH']}", "LETHE_SERVER": f"127.0.0.1:{node_port}", "USER_ID": user.id}
    os.symlink(os.path.join(ROOT, "docs"), os.path.join(folder, "docs"))
    commands = "lethectl key list >keys.txt\n" + blocks_of("team-chat.md", "sh")[0]
    run(["sh", "-ec", commands], 300, cwd=folder, **environment)

    output = run(["sh", "how-to-check.txt"], cwd=os.path.join(folder, f"proof-{user.id}"))[1]
    check(output.startswith("VALID"), output)


def look(browser, name):
    """Saves screenshots: wide and narrow, light and dark."""
    for scheme, width in (("dark", 390), ("light", 390), ("dark", 1000), ("light", 1000)) if SHOTS else ():
        features = [{"name": "prefers-color-scheme", "value": scheme}]
        browser.call(
            "POST", "/goog/cdp/execute", {"cmd": "Emulation.setEmulatedMedia", "params": {"features": features}}
        )
        browser.resize(width, 620)
        browser.shot(f"chat-{name}-{scheme}-{width}")


def see_the_form(browser):
    soon(browser, "the form", "return document.querySelector('#sign-in')?.hidden === false")


def sign_in(browser):
    browser.type("[name=user]", "Ann")
    browser.type("[name=password]", "lethe" + ENTER)


def enter(browser, room):
    browser.click(f"[href='#{room}']")
    is_in(browser, room)


def is_in(browser, room):
    soon(browser, "the room", "return document.querySelector('[aria-current]')?.hash === arguments[0]", f"#{room}")


def press(browser, seq, button):
    soon(browser, "the last send has ended", "return !document.querySelector('#outbox p')")
    browser.click(f"#message-{seq} p")
    browser.click(f"#message-{seq} .toolbar {button}")


def lacks(browser, text):
    retry(
        lambda: text not in browser.text("body") + browser.run(SAVED),
        60,
        f"neither the page nor its cache has '{text}'",
    )


def search(browser, bob):
    room = bob.rooms["General"]
    seq = bob.send(room, "<b>Quokka</b> sighting")
    browser.type("#search", "quokka")
    shows(browser, "#hits", "Bob in General", "<b>Quokka</b> sighting")
    browser.click("#hits a")
    shows(browser, "#messages .linked", "Quokka")
    look(browser, "search")
    bob.ask("POST", f"/v1/channels/2/{room}/deletes", {"seqs": [seq]})
    lacks(browser, "Quokka")
    browser.type("#search", "\ue003" * 6)  # backspace
    soon(browser, "the inbox", "return document.querySelector('#inbox').checkVisibility()")


def scroll_through_a_room(browser, bob):
    room = bob.rooms["General"]
    shows(browser, f"[href='#{room}']", "Dara: Lunch", "99+")
    look(browser, "inbox")
    for seq in [2] + [121] * 10:
        bob.react(room, seq)
    enter(browser, room)
    shows(browser, "#message-121 .reactions", "+5")
    browser.click("#message-121 [data-action=moreReactions]")
    shows(browser, "#message-121 .reactions", "\U0001f44d 1")
    soon(browser, "the room is read", "return !document.querySelector('[aria-current] .unread')")
    equal(browser.run("return document.querySelectorAll('article').length"), 30, "messages at first")
    soon(
        browser,
        "all messages",
        "document.querySelector('#messages').scrollTop = 0; return !!document.querySelector('#message-1')",
    )
    shows(browser, "#message-2 .reactions", "1")
    bob.ask("POST", f"/v1/channels/2/{room}/deletes", {"seqs": [1]})
    lacks(browser, "note 1:")
    bob.send(room, "The build is green again.")
    shows(browser, "[aria-current] .unread", "1")  # Ann has not scrolled down to it


def click_while_a_message_arrives(browser, bob):
    """The message changes the room's entry in the inbox, and moves it to the top."""
    room = bob.rooms["General"]
    message = {"client_msg_no": "during-a-click", "payload": {"text": "Sent from another tab."}}
    request = {"method": "POST", "headers": {"Content-Type": "application/json"}, "body": json.dumps(message)}
    browser.click_slowly(f"[href='#{room}']", "fetch(...arguments)", messages_of(room), request)
    is_in(browser, room)
    shows(browser, "#inbox a:first-child", "Sent from another tab.")


def talk(browser, bob, folder):
    room, content = bob.rooms["Launch"], secrets.token_hex(20_000)
    enter(browser, room)
    with open(os.path.join(folder, "launch-plan.pdf"), "w", encoding="ascii") as file:
        file.write(content)
    browser.type("#file", file.name)
    browser.type("#text", "Here is the plan for Tuesday." + ENTER)
    shows(browser, "#message-6", "Tuesday", "launch-plan.pdf", "40 KB")
    press(browser, 6, "[data-action=edit]")
    browser.run("document.querySelector('#text').value = ''")
    browser.type("#text", "Here is the plan for Thursday." + ENTER)
    shows(browser, "#message-6", "Thursday. (edited)", "launch-plan.pdf")
    press(browser, 4, "[value='\U0001f44d']")
    shows(browser, "#message-4 .reactions", "\U0001f44d 2")
    look(browser, "room")
    browser.click("#message-4 .reactions button")
    shows(browser, "#message-4 .reactions", "\U0001f44d 1")

    downloads = os.path.join(folder, "downloads")
    browser.call(
        "POST",
        "/goog/cdp/execute",
        {"cmd": "Browser.setDownloadBehavior", "params": {"behavior": "allow", "downloadPath": downloads}},
    )
    browser.click("#message-6 .file")
    wanted = {os.path.join(downloads, "launch-plan.pdf"): content.encode()}
    retry(lambda: read_files(downloads) == wanted, 60, "the download")
    objects = read_files(os.path.join(folder, "data", "objects"))
    equal((len(objects), find(objects, {"content": [content[:32].encode()]})), (1, {}), "objects, and readable ones")

    markup = "<img src=x onerror=alert(1)>"
    seq = bob.send(room, markup)
    shows(browser, f"#message-{seq}", markup)
    browser.run("window.confirm = () => true")
    press(browser, seq, "[data-action=delete]")  # Ann owns the room
    lacks(browser, markup)


def talk_in_a_thread(browser, bob):
    room = bob.rooms["Launch"]
    seq = bob.send(room, "Which title?")
    shows(browser, f"#message-{seq}", "Which title?")
    browser.type("#text", "for the room")
    press(browser, seq, "[href*=thread]")
    shows(browser, "#messages", "Which title?", "Replies")
    browser.type("#text", "A short one" + ENTER)
    shows(browser, "#reply-1", "A short one")
    bob.reply(room, seq, "Or none")
    shows(browser, "#reply-2", "Or none")
    browser.click("#reply-1 p")
    browser.click("#reply-1 [data-action=edit]")
    browser.type("#text", "!" + ENTER)
    shows(browser, "#reply-1", "A short one! (edited)")
    look(browser, "thread")

    bob.ask("POST", f"/v1/channels/2/{room}/deletes", {"seqs": [seq]})
    bob.ask("POST", f"/v1/channels/4/{room}.{seq}/deletes", {"seqs": [2]})
    lacks(browser, "Which title?")
    lacks(browser, "Or none")
    shows(browser, "#messages", "The message was deleted.", "A short one!")
    browser.click("#latest")
    shows(browser, f"#message-{seq + 1}", "A thread has begun.", "1 reply")
    equal(browser.run("return document.querySelector('#text').value"), "for the room")
    browser.run("document.querySelector('#text').value = ''")


def jump(browser, bob):
    """The messages of an excerpt are older than the copy. They must follow deletes nevertheless."""
    room = bob.rooms["General"]
    browser.run("location.hash = arguments[0]", f"{room}/message/21")
    shows(browser, ".linked", "note 21:")
    bob.react(room, 21)
    shows(browser, ".linked .reactions", EYES)
    look(browser, "link")
    bob.ask("POST", f"/v1/channels/2/{room}/deletes", {"seqs": [21]})
    lacks(browser, "note 21:")
    browser.click("#earlier")
    shows(browser, "#messages", "note 2:", "note 10:")
    browser.click("#later")
    shows(browser, "#messages", "note 11:")
    browser.run("location.hash = arguments[0]", f"{room}/date/2999-01-01")
    shows(browser, "#messages", "There are no messages here.")
    enter(browser, bob.rooms["Launch"])


def meet_a_legal_hold(browser, node_port):
    ask(node_port, "PUT", "/v1/admin/holds/case-7", {"channel_prefix": "room-", "reason": "lawsuit"}, expect=200)
    press(browser, 6, "[data-action=delete]")
    shows(browser, "#notice", "under a legal hold")
    shows(browser, "#message-6", "Thursday")
    look(browser, "held")
    ask(node_port, "DELETE", "/v1/admin/holds/case-7?reason=settled", expect=200)


def join_and_lose_rooms(browser, bob):
    browser.click("#new-room")
    browser.type("[name=room]", "Party")
    browser.click(f"[name=member][value={bob.id}]")
    look(browser, "new-room")
    browser.click("#room-form .primary")
    shows(browser, "#room", "Ann, Bob", "the beginning of Party")

    ann, secret = User(bob.port, "Ann"), secrets.token_hex(8)
    room = bob.create_room(ann)
    bob.send(room, secret)
    bob.send(ann.rooms["Party"], "See the other room.")
    shows(browser, "#inbox", secret)
    bob.ask("PUT", f"/api/rooms/{room}", {"name": "without Ann", "members": []})
    bob.send(room, "Ann has left.")
    lacks(browser, secret)


def before_the_reply_to_a_send(browser, script):
    """The script runs once, in an async function, when the gateway has replied to the next send."""
    browser.run(
        f"""const original = fetch;
        window.fetch = async (url, options) => {{
            const response = await original(url, options);
            if (options?.method !== "POST" || !String(url).endsWith("/messages")) return response;
            window.fetch = original;
            {script};
            return response;
        }}"""
    )


def type_during_a_send(browser, bob, room):
    before_the_reply_to_a_send(browser, "await new Promise((resolve) => (window.release = resolve))")
    browser.type("#text", "one" + ENTER)
    soon(browser, "the send waits", "return !!window.release")
    browser.keys("two" + ENTER + "three" + ENTER + "fo")
    browser.run("release()")
    shows(browser, "#messages", "three")
    browser.keys("ur" + ENTER)
    shows(browser, "#messages", "four")
    equal(bob.texts(room)[-4:], ["one", "two", "three", "four"])


def warns_before_leaving(browser):
    return browser.run("return !dispatchEvent(new Event('beforeunload', { cancelable: true }))")


def keep_drafts(browser, bob, room):
    """Each room has its own. That of an edit goes with its message, also while another room is open."""
    ann, other = User(bob.port, "Ann"), bob.rooms["Launch"]

    def draft_in(room):
        enter(browser, room)
        return browser.run("return document.querySelector('#text').value")

    seq = ann.send(room, "left in an edit")
    shows(browser, f"#message-{seq}", "left in an edit")
    press(browser, seq, "[data-action=edit]")
    equal(draft_in(other), "")
    browser.type("#text", "a long draft")
    equal([draft_in(room), draft_in(other)], ["left in an edit", "a long draft"])
    check("a long draft" not in browser.run(SAVED), "the draft is on the disk")

    ann.ask("POST", f"/v1/channels/2/{room}/deletes", {"seqs": [seq]})
    lacks(browser, "left in an edit")
    equal(draft_in(room), "")
    check(warns_before_leaving(browser), "no warning of the draft in another room")

    enter(browser, other)
    browser.run("document.querySelector('#text').value = ''")
    enter(browser, room)
    check(not warns_before_leaving(browser), "a warning without a draft")


def lose_the_reply_to_a_send(browser, bob, room):
    """The failure does not stop the next message. The first one is deleted before it is sent again."""
    soon(browser, "the last send has ended", "return !document.querySelector('#outbox p')")
    before_the_reply_to_a_send(
        browser, "return Response.json({ status: 400, code: 'lost', detail: '' }, { status: 400 })"
    )
    browser.type("#text", "regretted" + ENTER + "next" + ENTER)
    shows(browser, "#outbox", "Not sent: regretted")
    shows(browser, "#messages", "regretted", "next")
    look(browser, "outbox")

    seq = bob.ask("GET", messages_of(room)).json["messages"][-2]["message_seq"]
    User(bob.port, "Ann").ask("POST", f"/v1/channels/2/{room}/deletes", {"seqs": [seq]})
    browser.click("#outbox [data-action=retry]")
    lacks(browser, "regretted")


def lose_an_edited_message(browser, bob, room):
    ann = User(bob.port, "Ann")
    seq = ann.send(room, "half edited")
    shows(browser, f"#message-{seq}", "half edited")
    press(browser, seq, "[data-action=edit]")
    ann.ask("POST", f"/v1/channels/2/{room}/deletes", {"seqs": [seq]})
    soon(browser, "the composer is empty", "return document.querySelector('#text').value === ''")


def fill_the_disk(browser, bob, room):
    """A copy that cannot be replaced must not keep a deleted message."""
    seq = bob.send(room, "on a full disk")
    retry(lambda: "on a full disk" in browser.run(SAVED), 60, "the message is saved")
    browser.run("Cache.prototype.put = () => Promise.reject(new DOMException('', 'QuotaExceededError'))")
    bob.ask("POST", f"/v1/channels/2/{room}/deletes", {"seqs": [seq]})
    lacks(browser, "on a full disk")
    browser.call("POST", "/refresh", {})


def meet_odd_data(browser, bob, room, node_port):
    """Neither a message of another program nor a damaged copy keeps the page from showing the rest."""
    for payload in ({"text": {"toString": 1}}, {"file": {"name": {"toString": 1}}}):
        ask(node_port, "POST", messages_of(room), {"from_uid": "constructor", "payload": payload}, expect=201)
    bob.send(room, "after the odd ones")
    shows(browser, "#messages", "after the odd ones")

    browser.run("return caches.open('chat').then((cache) => cache.put('/saved/2/lost', new Response('[cut off')))")
    browser.call("POST", "/refresh", {})
    shows(browser, "#messages", "after the odd ones")
    lacks(browser, "[cut off")


def talk_over_plain_http(browser, port, room):
    """A browser does not know that this address is loopback."""
    browser.go(types.SimpleNamespace(address=f"[::ffff:127.0.0.1]:{port}"), "/")
    equal(browser.run("return isSecureContext"), False)
    see_the_form(browser)
    sign_in(browser)
    shows(browser, "#inbox", "Launch")
    enter(browser, room)
    browser.type("#text", "without HTTPS" + ENTER)
    shows(browser, "#messages", "without HTTPS")

    browser.click("#message-6 .file")
    shows(browser, "#notice", "use HTTPS")
    browser.click("#sign-out")
    see_the_form(browser)


if __name__ == "__main__":
    sys.exit(Runner(sys.argv[1:]).run_all(tests_in(globals()), gateway).finish())
