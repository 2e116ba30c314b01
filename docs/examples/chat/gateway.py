# SPDX-License-Identifier: Apache-2.0
"""Decides who may do what. The browser has a session, and only the gateway has a token of Lethe.

Below /v1 it has the few routes of Lethe that the page needs, so the TypeScript client works unchanged. Three rules
keep that safe:

1. A route that is not listed does not exist. So members cannot see the delete log, with its `operator` and `reason`.
2. Each channel passes `room_of`, whether a path, a body or the name of an object has it.
3. No request is passed on. The gateway builds a new one from the members that it knows, and refuses other options.
"""
import hashlib
import heapq
import itertools
import logging
import re

from channels import MESSAGES, NOTICE_SENDER, REACTIONS, THREAD, existing, notice_of, parts_of
from team import SESSION_SECONDS, new_id
from web import MAX_BODY, MAX_JSON, Refusal, Reply, json_reply, require, route

from lethe import Held, LetheError, OutcomeUnknown, Unavailable
from lethe.files import channel_of_object

EMOJIS = ["👍", "❤️", "😄", "🎉", "👀"]
MAX_TEXT = 4000
MAX_NEWEST = 1000
MAX_HITS = 30
SEARCHED_AT_ONCE = 1024  # channels
CHANNEL = r"/v1/channels/([0-9]+/[a-z0-9.-]+)"
PAGE_PARAMETERS = ("after_seq", "before_seq", "since", "seqs", "order", "limit", "cursor")


def text_in(members, name, longest, shortest=1):
    value = members.get(name)
    is_valid = isinstance(value, str) and shortest <= len(value) <= longest and not re.search("[\ud800-\udfff]", value)
    require(is_valid, f"The {name} must have {shortest} to {longest} characters.")
    return value


def number_in(members, name, highest=2**53 - 1):
    value = members.get(name)
    require(type(value) is int and 0 <= value <= highest, f"'{name}' must be a whole number up to {highest}.")
    return value


def only(members, *names):
    """To ignore an option such as `dry_run` would do what the caller has not asked for."""
    require(members.keys() <= set(names), f"The request can have only these members: {', '.join(names)}.")
    return members


def body_of_write(request, *names):
    require(not request.query and "If-Match" not in request.headers, "A write can have no query and no condition.")
    return only(request.json(), *names)


def forbid_unless(condition, detail):
    if not condition:
        raise Refusal(403, "forbidden", detail)


def room_of(request, channel):
    """Returns the room of a channel if the user is a member. A room that does not exist gets the same refusal."""
    parts = parts_of(channel)
    forbid_unless(parts and parts.room in request.rooms, "You are not a member of this room.")
    return request.rooms[parts.room]


def checked_payload(channel, payload):
    """Returns only the members that the page knows. A new kind of message begins here."""
    require(isinstance(payload, dict), "The payload must be an object.")
    if parts_of(channel).type == REACTIONS:
        require(payload.get("emoji") in EMOJIS, "This reaction is not allowed.")
        return {"emoji": payload["emoji"]}
    if "file" not in payload:
        return {"text": text_in(payload, "text", MAX_TEXT)}
    require(parts_of(channel).type == MESSAGES, "A reply cannot have a file.")
    return {"text": text_in(payload, "text", MAX_TEXT, shortest=0), "file": checked_file(payload["file"])}


def checked_file(file):
    require(isinstance(file, dict), "The file must be an object.")
    return {
        "object": text_in(file, "object", 255),
        "key": text_in(file, "key", 64, shortest=64),
        "size": number_in(file, "size", MAX_BODY),
        "name": text_in(file, "name", 255),
    }


def stored_name(user, name):
    """Returns the name that an upload has in the store and in its message.

    Members can download what a message names. A sender gives the name of her upload, which no one can derive from this
    one. So she can name neither the upload of another user, nor an object that she has seen in a message."""
    folder = name.rpartition("/")[0]
    return f"{folder}/sealed-{hashlib.sha256(f'{user} {name}'.encode()).hexdigest()[:32]}"


def object_of(message):
    """Returns the name of a message's object, or None. Another program can have sent any payload."""
    file = message["payload"].get("file") if isinstance(message["payload"], dict) else None
    name = file.get("object") if isinstance(file, dict) else None
    return name if isinstance(name, str) and channel_of_object(name) else None


def begin_thread(lethe, room, seq, last_reply_seq=0):
    """Sends the notice of a thread, and returns its seq. Two replies at the same moment get the same notice."""
    key = f"thread-{seq}-{last_reply_seq}"
    return lethe.send(f"{MESSAGES}/{room}", {"thread": seq}, from_uid=NOTICE_SENDER, client_msg_no=key)["message_seq"]


def refusal_for(error):
    """Translates an error of Lethe for a member. Its own detail can name nodes and tokens."""
    if isinstance(error, Held):
        return Refusal(423, "held", "This room is under a legal hold. Its messages cannot be changed or deleted.")
    if isinstance(error, OutcomeUnknown):
        return Refusal(504, "timeout", "The message store has not replied in time.")
    if error.code == "user_blocked":
        return Refusal(403, error.code, "Your account is blocked.")
    if isinstance(error, Unavailable) or error.status in (401, 403):  # a wrong token is not the member's fault
        logging.warning("Lethe: %s", error)
        return Refusal(503, "unavailable", "The message store is not available.")
    if error.status in (404, 410):
        return Refusal(error.status, error.code, "The message was deleted.")
    if error.status in (409, 412):
        return Refusal(error.status, error.code, "The message has changed meanwhile.")
    return Refusal(400, error.code, "The request is not valid.")


class Gateway:
    def __init__(self, lethe, team, objects, page):
        """page: the Reply for each path that needs no session."""
        self.lethe, self.team, self.objects, self.page = lethe, team, objects, page
        self.routes = [
            ("DELETE", "/api/session", self.sign_out),
            ("GET", "/api/team", self.describe_team),
            ("POST", "/api/rooms", self.create_room),
            ("PUT", "/api/rooms/([a-z0-9-]+)", self.change_room),
            ("PUT", "/api/rooms/([a-z0-9-]+)/read", self.mark_read),
            ("PUT", "/api/objects/(.+)", self.upload),
            ("GET", "/api/rooms/([a-z0-9-]+)/files/([0-9]{1,15})", self.download),
            ("POST", "/api/search", self.search),
            ("POST", "/v1/channels:sync", self.sync),
            ("GET", CHANNEL + "/messages", self.read_page),
            ("POST", CHANNEL + "/messages", self.send),
            ("PUT", CHANNEL + "/messages/([0-9]{1,15})", self.edit),
            ("POST", CHANNEL + "/deletes", self.delete),
        ]

    def __call__(self, request):
        if request.method == "GET" and request.path in self.page:
            return self.page[request.path]
        if (request.method, request.path) == ("POST", "/api/session"):
            request.receive(MAX_JSON)
            return self.sign_in(request)
        self.identify(request)
        if request.method in ("POST", "PUT"):
            request.receive(MAX_BODY if request.path.startswith("/api/objects/") else MAX_JSON)
            self.identify(request)  # a sender can hold the body back until she has lost a room or her session
        try:
            return route(self.routes, request)
        except LetheError as error:
            raise refusal_for(error) from None

    # Sessions. Put your own login here.

    def identify(self, request):
        """Sets `request.user` and `request.rooms`."""
        request.user = self.team.user_of(request.cookie("session"))
        if request.user is None:
            raise Refusal(401, "unauthorized", "Sign in first.")
        request.rooms = self.team.rooms_of(request.user)

    def sign_in(self, request):
        body = request.json()
        session = self.team.sign_in(text_in(body, "name", 100), text_in(body, "password", 1000))
        forbid_unless(session, "The name or the password is wrong.")
        cookie = f"session={session}; Path=/; Max-Age={SESSION_SECONDS}; HttpOnly; SameSite=Strict"
        if request.headers.get("Origin", "").startswith("https:"):
            cookie += "; Secure"
        return json_reply({}, {"Set-Cookie": cookie})

    def sign_out(self, request):
        self.team.sign_out(request.cookie("session"))
        return {}

    # Rooms

    def describe_team(self, request):
        rooms = [{**room, "members": self.team.members_of(room["id"])} for room in request.rooms.values()]
        limits = {"emojis": EMOJIS, "max_upload": MAX_BODY}
        return {"me": request.user, "names": self.team.names(), "rooms": rooms, **limits}

    def create_room(self, request):
        return self.save_room(request, new_id("room"))

    def change_room(self, request, room):
        owner = room_of(request, f"{MESSAGES}/{room}")["owner"]
        forbid_unless(request.user == owner, "Only the owner can change a room.")
        return self.save_room(request, room)

    def save_room(self, request, room):
        body, users = request.json(), list(self.team.names())
        members = body.get("members")
        require(isinstance(members, list) and all(one in users for one in members), "Each member must be a user.")
        self.team.save_room(room, text_in(body, "name", 60), request.user, members)
        return {"id": room}

    def mark_read(self, request, room):
        room_of(request, f"{MESSAGES}/{room}")
        self.team.mark_read(room, request.user, number_in(request.json(), "seq"))
        return {}

    # Files. The browser seals and opens them.

    def upload(self, request, name):
        channel = channel_of_object(name) or ""
        room_of(request, channel)
        require(parts_of(channel).type == MESSAGES, "A reply cannot have a file.")
        try:
            self.objects.create(stored_name(request.user, name), request.body)
        except FileExistsError:
            raise Refusal(409, "exists", "An object has this name.") from None
        return {}

    def download(self, request, room, seq):
        """The message decides, not the name of the object. The object outlasts a deleted message by weeks, and it keeps
        its name when an import copies the message to a new room."""
        channel = f"{MESSAGES}/{room}"
        room_of(request, channel)

        name = object_of(self.lethe.message(channel, int(seq)))
        sealed = name and self.objects.get(name)
        if sealed is None:
            raise Refusal(404, "not_found", "The file was not found.")
        return Reply(sealed, "application/octet-stream")

    # Messages

    def sync(self, request):
        body = request.json()
        require(isinstance(body.get("channels"), list), "'channels' must be a list.")
        channels, names = [], []
        for asked in body["channels"]:
            require(isinstance(asked, dict), "A channel must be an object.")
            channel = {
                "channel_type": number_in(asked, "channel_type"),
                "channel_id": text_in(asked, "channel_id", 255),
            }
            names.append("{channel_type}/{channel_id}".format(**channel))
            room_of(request, names[-1])
            if "position" in asked:
                channel["position"] = text_in(asked, "position", 1000)
            if "read_seq" in asked:
                channel["read_seq"] = number_in(asked, "read_seq")
            channels.append(channel)
        checked = {"channels": channels, "newest": number_in(body, "newest", MAX_NEWEST)}
        query = {"wait": request.query.get("wait")}
        reply = self.lethe.request("POST", "/v1/channels:sync", body=checked, query=query, repeatable=True, wait=45)

        self.identify(request)  # while the request waited, the user may have signed out or lost a room
        for name in names:
            room_of(request, name)
        for change in reply["channels"]:
            if "detail" in change:
                change["detail"] = "The room cannot be read now."
        return reply

    def search(self, request):
        """Returns the newest hits in the user's rooms and their threads. The browser cannot choose the channels."""
        words = text_in(only(request.json(), "text"), "text", 200).split()
        rooms = [f"{MESSAGES}/{room}" for room in request.rooms]
        places = [{"channels": rooms[at : at + SEARCHED_AT_ONCE]} for at in range(0, len(rooms), SEARCHED_AT_ONCE)]
        places += [{"prefix": f"{THREAD}/{room}."} for room in request.rooms]
        streams = [self.lethe.search(words, payload_member="text", limit=MAX_HITS, **place) for place in places]
        hits = list(itertools.islice(heapq.merge(*streams, key=lambda hit: -hit["timestamp"]), MAX_HITS))

        self.identify(request)  # a search can take seconds
        shown = ("channel", "message_seq", "from_uid", "timestamp", "payload", "payload_encoding")
        allowed = [hit for hit in hits if (parts := parts_of(hit["channel"])) and parts.room in request.rooms]
        return {"messages": [{name: hit[name] for name in shown} for hit in allowed]}

    def read_page(self, request, channel):
        room_of(request, channel)
        query = only(request.query, *PAGE_PARAMETERS)
        return self.lethe.request("GET", f"/v1/channels/{channel}/messages", query=query)

    def send(self, request, channel):
        room_of(request, channel)
        body = body_of_write(request, "from_uid", "payload", "payload_encoding", "client_msg_no")
        forbid_unless(body.get("from_uid", request.user) == request.user, "You can send only as yourself.")
        message = {
            "from_uid": request.user,
            "payload": checked_payload(channel, body.get("payload")),
            "client_msg_no": text_in(body, "client_msg_no", 64),  # so the retries of the browser store it once
        }

        if file := message["payload"].get("file"):
            require(channel_of_object(file["object"]) == channel, "The file must be sealed for this room.")
            file["object"] = stored_name(request.user, file["object"])
            require(self.objects.has(file["object"]), "You have not uploaded this file.")
            message["client_msg_no"] = file["object"].rpartition("/")[2]  # so one upload gives one message
        if parts_of(channel).type == MESSAGES:
            return self.store(channel, message)
        return self.attach(channel, message)

    def store(self, channel, message):
        return self.lethe.request("POST", f"/v1/channels/{channel}/messages", body=message, repeatable=True)

    def attach(self, channel, message):
        """Stores a reaction or a reply, if the room still has what keeps it."""
        kind, room, seq = parts_of(channel)
        notice = notice_of(next(self.lethe.history(channel, after_seq=0, limit=1), None)) if kind == THREAD else None
        if not existing(self.lethe, room, [seq, notice]):
            raise Refusal(410, "seq_deleted", "The message was deleted.")
        if kind == THREAD:
            notice = notice or begin_thread(self.lethe, room, seq, self.lethe.channel(channel)["last_seq"])
            message["payload"]["notice"] = notice

        sent = self.store(channel, message)
        if not existing(self.lethe, room, [seq, notice]):  # the Cleaner may have come just before the send
            self.lethe.delete(channel, sent["message_seq"], reason="its message was deleted")
            raise Refusal(410, "seq_deleted", "The message was deleted.")
        return sent

    def edit(self, request, channel, seq):
        room_of(request, channel)
        body = body_of_write(request, "payload", "payload_encoding", "expected_version")
        message = self.lethe.message(channel, int(seq))
        forbid_unless(message["from_uid"] == request.user, "You can edit only your own messages.")
        payload = checked_payload(channel, body.get("payload"))
        require("file" not in payload or payload["file"]["object"] == object_of(message), "An edit cannot add a file.")
        if notice := notice_of(message):
            payload["notice"] = notice
        return self.lethe.edit(channel, int(seq), payload, expected_version=number_in(body, "expected_version"))

    def delete(self, request, channel):
        room = room_of(request, channel)
        seqs = body_of_write(request, "seqs").get("seqs")
        require(isinstance(seqs, list) and len(seqs) == 1, "'seqs' must have one message.")
        seq = number_in({"seq": seqs[0]}, "seq")
        sender = self.lethe.message(channel, seq)["from_uid"]
        if sender == request.user:
            return self.lethe.delete(channel, seq)
        forbid_unless(sender != NOTICE_SENDER, "The notice of a thread cannot be deleted.")
        forbid_unless(request.user == room["owner"], "Only the owner of the room can delete the messages of others.")
        return self.lethe.delete(channel, seq, reason="moderation")  # a user's id in it would outlast her erasure
