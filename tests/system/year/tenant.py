# SPDX-License-Identifier: Apache-2.0
"""A team that keeps its chat in the cluster. It has a token, rooms, rules, users, devices, a search index and files.

It reaches the cluster only through a real client (app.py, app.mjs), which repeats requests by itself. So every error
that a step does not expect is a fault: the application was locked out. Each method do_NAME is one kind of step. The
steps keep the amount of data steady.
"""
import collections
import dataclasses
import json
import os
import random
import time

from tests.lib import PATIENCE, Failure, check, elapse, equal, wait_until
from tests.lib.programs import CLIENT_PYTHON
from tests.system.clients.drivers import ProcessDriver, typescript_options

from .model import DAY, HOUR, LIMIT_S, Message, Room

HERE = os.path.dirname(__file__)
STEPS = {  # and their weights
    "send": 24,
    "batch": 5,
    "send_many": 4,
    "burst": 2,
    "log": 5,
    "guest": 2,
    "file": 4,
    "retry": 3,
    "edit": 10,
    "delete": 12,
    "read": 12,
    "download": 3,
    "export": 3,
    "erase_user": 2,
    "import": 2,
}
GRACE_DAYS = 31  # of a sweep
STEPS_A_DAY = 10
DELETES = ("one", "several", "range", "before", "keep", "erase")
# Each limit ends half a day after a step of the clocks. So no message becomes due while the test looks at it.
MAX_AGE, MAX_IDLE, TTLS = 14 * DAY + 12 * HOUR, 5 * DAY + 12 * HOUR, (12 * HOUR, 2 * DAY + 12 * HOUR)
USERS, LOG_SIZE, ARCHIVE_SIZE = 4, 20, 60
HOLD_DAYS = (2, 6, 33)  # the delete log keeps a record for 30 days
TABLET_DAYS = 33  # the tablet is offline in between


@dataclasses.dataclass
class Erasure:
    """An erasure that waits for its certificate. marks: what no file may have when it has got that."""

    kind: str  # "job" or "delete"
    id: str
    marks: list
    salt: str | None = None
    names: tuple = ()  # the flags of lethectl that say whom the certificate is for
    user: str | None = None
    rooms: tuple = ()  # the channels that the job forgets
    is_blocked: bool = False


@dataclasses.dataclass
class Hold:
    """erasures: those that the hold has stopped, and that must be repeated when it ends."""

    name: str
    room: Room
    last_day: int
    erasures: list = dataclasses.field(default_factory=list)


@dataclasses.dataclass
class Guest:
    """free_days: the days since her message on which nothing could keep her name: no hold, and no node down."""

    name: str
    room: Room
    free_days: int = 0


class Tenant:
    """language: "python" or "node". is_limited: its token allows only its own prefix."""

    def __init__(self, life, name, language, is_limited):
        self.life, self.name, self.is_limited = life, name, is_limited
        self.random = random.Random(f"{life.seed}/{name}")
        self.prefix = f"2/{name}-"
        self.token_number, self.consumer = 1, f"{name}-search"
        self.numbers, self.decks, self.counts = 0, {}, collections.Counter()

        self.folder = os.path.join(life.folder, name)
        os.mkdir(self.folder)
        words = [CLIENT_PYTHON, os.path.join(HERE, "app.py"), self.folder]
        if language == "node":
            words = [
                "node",
                os.path.join(HERE, "app.mjs"),
                self.folder,
                os.path.join(life.folder, "client", "index.js"),
            ]
        self.words, self.language, self.app = words, language, None

        self.chats = [self.new_room(f"chat-{number}", max_age=MAX_AGE) for number in range(3)]
        self.log = self.new_room("log", max_messages=LOG_SIZE)
        self.archive = self.new_room("archive")  # has no rule
        self.directs = {}  # user: her own room, which has her name
        self.imported = None  # (Room, the lines of its file)
        self.hold, self.erasures = None, []
        self.guests = []
        self.ended_rooms = 0
        self.sent_today = []  # (room, seq, Message) for retries
        self.ledger = self.prefix + "/sweep.json"
        self.needed_on = {}  # for each object, the last day on which a message has certainly named it
        self.orphaned_on = {}  # for each object that certainly has no message, since when the sweeps count its days

    def new_room(self, name, **limits):
        return Room(self.prefix + name, self.life.graves, **limits)

    def new_mark(self, kind):
        self.numbers += 1
        return f"{kind}~{self.name}-{self.numbers}~"

    def rooms(self):
        return [*self.chats, self.log, self.archive, *self.directs.values(), *(self.imported or ())[:1]]

    def draw(self, choices):
        """A random choice, as from a deck of cards: each one has its turn."""
        deck = self.decks.setdefault(tuple(choices), [])
        deck += [] if deck else self.random.sample(choices, len(choices))
        return deck.pop()

    def until(self, condition, text):
        """Waits for what the cluster does by itself."""
        return wait_until(condition, LIMIT_S, f"{self.name}: {text}", 0.2, Failure)

    # ---- the application -------------------------------------------------------------------------
    def roles(self):
        scope = "@" + self.prefix if self.is_limited else ""
        return ",".join(role + scope for role in ("read", "write", "delete"))

    def token(self, number=None):
        return self.life.site.text_of("certs", f"{self.name}-{number or self.token_number}.token").strip()

    def connect(self):
        servers = self.life.site.environment["LETHE_SERVER"]
        self.app("connect", servers, self.chats[0].channel, token=self.token(), timeout=3, retry_for=180)

    def begin(self, stack):
        authority = self.life.site.environment["LETHE_CACERT"]
        words = ["env", f"LETHE_CACERT={authority}", f"NODE_EXTRA_CA_CERTS={authority}", *self.words]
        self.app = ProcessDriver(stack, self.language, words)
        self.connect()

        self.app("set_rule", f"{self.name}-chats", prefix=self.prefix + "chat-", max_age=MAX_AGE)
        self.app("set_rule", f"{self.name}-directs", prefix=self.prefix + "direct-", max_idle=MAX_IDLE)
        self.app("set_retention", self.log.channel, max_messages=LOG_SIZE)
        for _ in range(USERS):
            self.add_user()
        self.fill(self.archive, ARCHIVE_SIZE)
        self.update_index()

        self.do_file(self.archive)
        self.sweep()  # it refuses a store until a message names one of its objects

    def is_refused(self, code, *arguments, **options):
        """Checks the error by its code, because its class is OutcomeUnknown if the reply to an attempt was lost."""
        error = self.app.error(*arguments, **options)
        check(error and error[1] == code, f"{self.name}: wanted the error '{code}' for {arguments}: {self.app.last}")

    # ---- a day -----------------------------------------------------------------------------------
    def work(self, has_ended):
        """One day. It goes on slowly until has_ended(seconds to wait), so that the operator's work meets traffic."""
        self.sent_today = []
        self.follow_hold()
        self.count_free_day()
        self.fetch_certificates()

        for _ in range(STEPS_A_DAY):
            self.step()
        while not has_ended(0.5):
            self.step()

        self.sync_device("phone")
        if self.life.today % TABLET_DAYS == 1:
            self.sync_device("tablet")
        self.update_index()
        self.sweep()

    def step(self):
        name = self.draw([name for name, weight in STEPS.items() for _ in range(weight)])
        self.life.record(f"{self.name}: {name}")
        getattr(self, "do_" + name)()
        self.counts[name] += 1

    # ---- sends -----------------------------------------------------------------------------------
    def add_user(self):
        user = self.new_mark("user")
        self.directs[user] = self.new_room(f"direct-{user}")
        return user

    def any_user(self):
        return self.random.choice(list(self.directs))

    def new_message(self, sender=None, **members):
        return Message(self.new_mark("text"), sender or self.any_user(), **members)

    @staticmethod
    def options_of(message):
        return {"from_uid": message.sender, "client_msg_no": message.mark.partition("~")[2]}

    def send(self, room, message, ttl=None):
        sent = self.app(
            "send", room.channel, message.payload(), **self.options_of(message), **({"ttl": ttl} if ttl else {})
        )
        if ttl:
            message.due, message.has_ttl = sent["timestamp"] / 1000 + ttl, True
        room.add([(sent, message)])
        if not ttl:
            self.sent_today.append((room, sent["message_seq"], dataclasses.replace(message)))
        return sent["message_seq"]

    def fill(self, room, count, sender=None):
        messages = [self.new_message(sender) for _ in range(count)]
        items = [{"payload": message.payload(), **self.options_of(message)} for message in messages]
        room.add(list(zip(self.app("batch", room.channel, items), messages)))

    def do_send(self):
        ttl = self.draw((*TTLS, None, None, None, None))
        self.send(self.random.choice(self.chats), self.new_message(), ttl)
        self.counts["ttl"] += bool(ttl)

    def do_batch(self):
        """A user writes into her own room. The rule for idle rooms counts from its last message."""
        user = self.any_user()
        room = self.directs[user]
        self.await_expiry(room)  # or else this batch could save them
        self.fill(room, self.random.randint(2, 6), user)
        self.restart_idle_time(room)

    @staticmethod
    def restart_idle_time(room):
        for message in room.messages.values():
            message.due = time.time() + MAX_IDLE

    def do_send_many(self):
        pairs = [(self.random.choice(self.chats), self.new_message()) for _ in range(self.random.randint(2, 8))]
        items = [{"channel": room.channel, "payload": one.payload(), **self.options_of(one)} for room, one in pairs]
        results = self.app("send_many", items)
        for room in self.chats:
            if new := [(sent, one) for sent, (its_room, one) in zip(results, pairs) if its_room is room]:
                room.add(new)

    def do_burst(self):
        """Several users send to one room and delete from it at the same time."""
        room = self.random.choice([room for room in self.chats if not room.is_held])
        messages, seqs = [self.new_message() for _ in range(4)], room.certain()[-3:]
        calls = [("send", [room.channel, message.payload()], self.options_of(message)) for message in messages]
        calls += [("delete", [room.channel, seq], {}) for seq in seqs]
        if not self.app.is_python:
            calls = [(name, arguments, typescript_options(options)) for name, arguments, options in calls]

        room.add(list(zip(self.app("at_once", calls), messages)))
        room.remove(seqs)

    def do_log(self):
        """Nothing else is deleted in this room, so it is certain which messages are above its limit."""
        self.fill(self.log, self.random.randint(2, 6), self.name)

    def do_guest(self):
        """A person writes once, and is never erased."""
        guest = Guest(self.new_mark("guest"), self.random.choice(self.chats))
        self.guests.append(guest)
        self.send(guest.room, self.new_message(guest.name), TTLS[0])

    def count_free_day(self):
        """A name stays while its room is held or a node is down (docs/guides/retention.md). Holds can follow each
        other, so no number of calendar days is a limit. While polls pause, no purge can be proven."""
        may_remove = time.monotonic() > self.life.faults.polls_resume_at
        if all(node.is_running() for node in self.life.site.nodes):
            for guest in self.guests:
                guest.free_days += not guest.room.is_held and may_remove

    def do_file(self, room=None):
        room, message = room or self.random.choice(self.chats), self.new_message()
        message.file = self.app("upload", room.channel, message.mark)
        return self.send(room, message)

    def do_retry(self):
        """A phone repeats a send of today. That stores nothing, also if the message was edited or deleted since."""
        self.send(self.random.choice(self.chats), self.new_message())
        room, seq, message = self.random.choice([one for one in self.sent_today if one[2].sender in self.directs])
        if self.draw((True, False)) and seq in room.messages and not room.is_held:
            self.app("delete", room.channel, seq)
            room.remove([seq])

        call = "send", room.channel, message.payload()
        if seq in room.messages:
            sent = self.app(*call, **self.options_of(message))
            check(sent["duplicate"] and sent["message_seq"] == seq, f"a retry of {room.channel} {seq}: {sent}")
        else:
            self.is_refused("already_deleted", *call, **self.options_of(message))
            self.counts["retry of a deleted message"] += 1

    # ---- edits and deletes -----------------------------------------------------------------------
    def room_to_change(self):
        """Returns a room, and the seqs of at least five messages that it must have."""
        room = self.random.choice([*self.chats, *self.chats, self.archive])
        wanted = ARCHIVE_SIZE if room is self.archive else 5
        if len(room.certain()) < wanted:
            self.fill(room, wanted - len(room.certain()))
        return room, room.certain()

    def do_edit(self):
        room, seqs = self.room_to_change()
        self.edit(room, self.random.choice(seqs), erase=self.draw(range(12)) == 0)

    def edit(self, room, seq, erase=False):
        old = room.messages[seq]
        new = dataclasses.replace(old, mark=self.new_mark("text"), version=old.version + 1, file=None)
        call = "edit", room.channel, seq, new.payload()
        if room.is_held:
            is_blocked = any(one.is_blocked and one.user == old.sender for one in self.hold.erasures)
            self.is_refused("user_blocked" if is_blocked else "held", *call, expected_version=old.version, erase=erase)
            self.life.graves.add([new.mark])
            self.counts["edit under a hold"] += 1
            return

        edited = self.app(*call, expected_version=old.version, erase=erase)
        equal(edited["version"], new.version, f"the version after an edit of {room.channel} {seq}")
        room.remove([seq])
        room.messages[seq] = new
        if erase:
            self.erasures.append(Erasure("delete", edited["delete_id"], [old.mark]))

    def do_delete(self):
        room, seqs = self.room_to_change()
        form, at = self.draw(DELETES), self.random.randrange(len(seqs) - 2)
        if form in ("before", "keep") and room is self.archive:
            form = "range"  # the archive keeps some messages for the whole life
        call, options, selected = self.delete_request(room, form, seqs[at : at + 3])
        if room.is_held:
            self.is_refused("held", *call, **options)
            self.counts["delete under a hold"] += 1
            return

        deleted = self.app(*call, **options)
        marks = room.remove(selected)
        if form == "erase":
            self.erasures.append(Erasure("delete", deleted["delete_id"], marks))
        self.counts["delete " + form] += 1

    def delete_request(self, room, form, some):
        """Returns the call, its options, and the seqs that it must delete. some: three seqs in their order."""
        if form == "range":
            selected = [seq for seq in room.messages if some[0] <= seq <= some[1]]
            return ("delete_range", room.channel, some[0], some[1]), {}, selected
        if form in ("one", "several", "erase"):
            selected = some[::2] if form == "several" else some[:1]
            return ("delete", room.channel, selected), {"erase": form == "erase"}, selected

        # The other forms delete the oldest messages. Which those are is certain only when nothing is due.
        self.await_expiry(room)
        shown = self.read(room)
        if form == "keep":
            return ("clear", room.channel), {"keep": len(shown) - 2}, [one["message_seq"] for one in shown[:2]]
        limit = shown[0]["timestamp"] + 1
        return (
            ("delete_before", room.channel, limit),
            {},
            [one["message_seq"] for one in shown if one["timestamp"] < limit],
        )

    # ---- reads -----------------------------------------------------------------------------------
    def read(self, room):
        shown = self.app("history", room.channel)
        if len(shown) < len(room.messages):
            self.await_deletes(room)
        room.take_history(shown)
        return shown

    def await_deletes(self, room):
        """Reads hide what has expired. Until that is deleted too, a hold or a send can still save it."""

        def hides_nothing():
            return "left out" not in self.life.site.tool("lethectl", "export", room.channel, may_fail=True)[2]

        self.until(hides_nothing, f"all that {room.channel} hides is deleted")

    def await_expiry(self, room):
        """What is due must go without a request for it."""

        def has_expired():
            self.read(room)
            return len(room.certain()) == len(room.messages)

        if len(room.certain()) < len(room.messages):
            wait_until(has_expired, LIMIT_S, f"all that is due in {room.channel} has expired", 0.2)

    def do_read(self):
        self.read(self.random.choice(self.rooms()))

    def do_export(self):
        """A user asks for all that she has written."""
        user = self.any_user()
        exported = self.app("export", user, prefix=self.prefix)
        for room in self.rooms():
            hers = Room(room.channel, None)
            hers.messages, hers.is_held = {seq: room.messages[seq] for seq in room.written_by(user)}, room.is_held
            hers.compare([one for one in exported if one["channel"] == room.channel], "the export of a user")
        strange = {one["channel"] for one in exported} - {room.channel for room in self.rooms()}
        check(not strange, f"the export of {user} has messages of {strange}")

    # ---- files -----------------------------------------------------------------------------------
    def files(self):
        """The messages with a file that must be there."""
        messages = (room.messages[seq] for room in self.rooms() for seq in room.certain())
        return [message for message in messages if message.file]

    def do_download(self):
        for message in self.random.sample(self.files(), min(2, len(self.files()))):
            equal(self.app("download", message.file), message.mark, f"the file {message.file['object']}")

    def sweep(self):
        """A file stays for GRACE_DAYS after its message. It goes within twice that time: a day does not count if the
        full backups have stopped."""
        staying = set(self.app("sweep", self.prefix)) - {self.ledger}
        today = time.time() // DAY  # life.today misses a day when the clocks pass midnight between two steps
        self.needed_on |= {message.file["object"]: today for message in self.files()}
        lost = [name for name, day in self.needed_on.items() if name not in staying and today - day <= GRACE_DAYS]
        check(not lost, f"{self.name}: a sweep has removed {lost}, which messages or backups name")
        self.needed_on = {name: day for name, day in self.needed_on.items() if name in staying}

        named = {one.file["object"] for room in self.rooms() for one in room.messages.values() if one.file}
        self.orphaned_on = {name: self.orphaned_on.get(name, today) for name in staying - named}
        late = [name for name, day in self.orphaned_on.items() if today - day > 2 * GRACE_DAYS + 7]
        check(not late, f"{self.name}: the sweeps have left {late}")

    def sweep_after_a_restore(self):
        """The last step of the guide has removed the old backups."""
        self.is_refused("wrong_cluster", "sweep", self.prefix)
        self.app("discard", self.ledger)
        self.orphaned_on = {}
        self.do_file(self.archive)
        self.sweep()

    # ---- copies ----------------------------------------------------------------------------------
    def sync_device(self, name):
        rooms = {room.channel: room for room in self.rooms()}
        for channel, messages in self.app("sync_device", name, list(rooms)).items():
            rooms.get(channel, Room(channel, None)).compare(messages, f"the {name}", hides_ttls=True)
        self.counts["sync of the " + name] += 1

    def update_index(self):
        """A feed can be a few seconds behind, so a difference counts only if it lasts."""
        end = time.monotonic() + PATIENCE
        while difference := self.difference_in_index(self.app("update_index", self.consumer, self.prefix)):
            check(time.monotonic() < end, f"the index of {self.name} {difference}")
            elapse(0.2)

    def difference_in_index(self, rows):
        """rows: [channel, seq, text]. Returns a text, or None if the index is right."""
        expected = {(room.channel, seq): message for room in self.rooms() for seq, message in room.messages.items()}
        for channel, seq, text in rows:
            message = expected.pop((channel, seq), None)
            if not message or not text.startswith(message.mark):
                return f"has {text[:40]} as {channel} {seq}"

        # The example removes a message with a ttl by its own clock, also if a hold keeps it.
        certain = {(room.channel, seq) for room in self.rooms() for seq in room.certain()}
        lost = [key for key, one in expected.items() if key in certain and not one.has_passed_ttl()]
        return f"lacks {lost}" if lost else None

    def check_screen(self):
        def is_right():
            self.chats[0].compare(self.app("read_screen"), "the tail")
            return True

        self.until(is_right, "the tail is right")

    # ---- erasures --------------------------------------------------------------------------------
    def do_erase_user(self):
        """A user leaves, and a new one comes. Only a token for all channels can block her."""
        user = self.any_user()
        self.fill(self.random.choice(self.chats), 2, user)
        self.erase_user(user, block=not self.is_limited)
        self.add_user()

    def erase_user(self, user, block=False):
        direct = self.directs.pop(user, None)
        self.ended_rooms += bool(direct)
        scope = {"prefix": self.prefix} if self.is_limited else {}
        job = self.app("start_delete", user, **scope, erase=True, forget_channels=True, block=block)
        erasure = Erasure("job", job["job_id"], [user], job["salt"], user=user, is_blocked=block)
        limits = "--channel-type", self.prefix.partition("/")[0], "--channel-prefix", f"{self.name}-"
        erasure.names = ("--from-uid", user, *(limits if self.is_limited else ()))
        erasure.rooms = (direct.channel,) if direct else ()

        kept = 0
        for room in [*self.rooms(), *filter(None, [direct])]:
            if room.is_held:
                kept += len(room.written_by(user))
            else:
                erasure.marks += room.remove(room.written_by(user))
        # The others erase at once, also while a node is away.
        self.until(
            lambda: self.app("count", user, **scope)["message_count"] == kept, f"only {kept} messages of {user} stay"
        )

        if block:
            refused = self.new_message(user)
            self.life.graves.add([refused.mark])
            self.is_refused("user_blocked", "send", self.chats[0].channel, refused.payload(), from_uid=user)
            self.counts["block"] += 1
        (self.hold.erasures if kept else self.erasures).append(erasure)
        self.counts["erasure under a hold"] += bool(kept)

    def fetch_certificates(self):
        """Saves the certificates that are ready. An erasure that a hold has stopped must get none."""
        if not self.life.has_all_keys:
            return
        for erasure in self.hold.erasures if self.hold else ():
            check(self.app.error("job_certificate", erasure.id), f"a certificate, although {erasure.user} is held")

        for erasure in list(self.erasures):
            error = self.app.error("job_certificate" if erasure.kind == "job" else "certificate", erasure.id)
            if not error:
                self.take_certificate(erasure, self.app.last["result"])
            elif error[0] != "Conflict":  # which means: not yet
                raise Failure(f"{self.name}: no certificate for {erasure.id}: {self.app.last['text']}")

    def take_certificate(self, erasure, text):
        """The certificate does not cover the name of a blocked user, which the block has kept until now."""
        self.life.save_certificate(erasure, text)
        self.erasures.remove(erasure)
        if erasure.is_blocked:
            self.app("unblock", erasure.user)
        self.life.graves.add(erasure.marks)
        self.life.graves.certify(mark for mark in erasure.marks if mark != erasure.user or not erasure.is_blocked)
        self.counts["certificate of a " + erasure.kind] += 1

        listed = {one["channel"] for one in self.app("channels", self.prefix)} if erasure.rooms else set()
        check(not listed & set(erasure.rooms), f"{erasure.rooms} are listed after the certificate of {erasure.id}")

    # ---- legal holds -----------------------------------------------------------------------------
    def as_operator(self, *words):
        """The guide says to repeat these commands if they fail."""
        self.until(lambda: self.life.site.tool("lethectl", *words), f"lethectl {words[:2]} succeeds")

    def ask_as_operator(self, *words):
        """Returns the JSON of a command that changes nothing. While a node is away, `job list` prints its list and
        then fails, because it lacks the jobs of that node."""

        def output():
            return self.life.site.tool("lethectl", *words, "-o", "json", may_fail=True)[1]

        return json.loads(self.until(output, f"lethectl {words[:2]} answers"))

    def follow_hold(self):
        if self.hold and self.life.today > self.hold.last_day:
            self.lift_hold()
        elif not self.hold and self.draw(range(8)) == 0:
            self.set_hold()

    def set_hold(self):
        """It is set in the morning, so it races with the expiry of the night."""
        room, name = self.draw((*self.chats, self.log)), f"case-{self.name}-{self.life.today}"
        self.as_operator("hold", "set", name, "--channel-id", room.channel.partition("/")[2], "--reason", "a lawsuit")
        self.read(room)
        room.is_held = True
        self.hold = Hold(name, room, self.life.today + self.draw(HOLD_DAYS))
        self.counts["hold"] += 1

    def lift_hold(self):
        """Erasures are not repeated by themselves. The cluster lists their jobs, and the team knows their users."""
        hold, self.hold = self.hold, None

        def are_listed():
            listed = self.ask_as_operator("job", "list", "--state", "held")["jobs"]
            return {stopped.id for stopped in hold.erasures} <= {job["id"] for job in listed}

        if hold.erasures:  # while a node is away, lethectl prints no empty list
            self.until(are_listed, f"the jobs that {hold.name} has stopped are listed")

        # Messages can become due during the dry run, and a channel may exceed max_messages a little.
        counted = self.ask_as_operator("hold", "lift", hold.name, "--dry-run")["message_count"]
        hold.room.is_held = False
        due = len(hold.room.messages) - len(hold.room.certain())
        surely_due = sum(0 < message.due < time.time() - LIMIT_S for message in hold.room.messages.values())
        check(surely_due <= counted <= due, f"the dry run of {hold.name} counts {counted} of {due} due messages")

        def is_lifted():
            """After a failure, some slots can still have a hold that is no longer listed."""
            lift = "hold", "lift", hold.name, "--reason", "settled", "--yes"
            code, _, err = self.life.site.tool("lethectl", *lift, may_fail=True)
            is_done = code == 0 or "404 not_found" in err
            return is_done and hold.name not in self.life.site.tool("lethectl", "hold", "list")[1].split()

        self.until(is_lifted, f"{hold.name} is lifted")
        for stopped in hold.erasures:
            self.erase_user(stopped.user)
            self.erasures[-1].rooms, self.erasures[-1].is_blocked = stopped.rooms, stopped.is_blocked
        self.counts["end of a hold"] += 1

    # ---- imports ---------------------------------------------------------------------------------
    def do_import(self):
        """Imports a history, and changes it. The next time, imports the same file again, and then removes the room."""
        if self.imported:
            self.import_again()
        else:
            self.import_first()

    def run_import(self, lines):
        """After an interruption, the guide says to repeat the command. It also exits with 1 for deleted messages."""
        path = os.path.join(self.life.folder, self.name + ".ndjson")
        with open(path, "w", encoding="utf-8") as file:
            file.writelines(json.dumps(line) + "\n" for line in lines)

        def is_imported():
            _, out, err = self.life.site.tool("lethectl", "import", path, may_fail=True, LETHE_TOKEN=self.token())
            check(" 0 failed" in out + err, f"lethectl import: {out}{err}")
            return True

        self.until(is_imported, "an import has ended")
        os.unlink(path)

    def import_first(self):
        """The rule for chats covers the room, and the older half of the history is above its age."""
        room = self.new_room("chat-" + self.new_mark("room"), max_age=MAX_AGE)
        days_ago = (400, 40, 20, 15, 9, 5, 3, 2, 1)
        history = {int(time.time() - days * DAY) * 1000: self.new_message(self.name) for days in days_ago}
        address = {"channel_type": 2, "channel_id": room.channel.partition("/")[2], "from_uid": self.name}
        lines = [{**address, "timestamp": at, "payload": message.payload()} for at, message in history.items()]
        self.run_import(lines)

        last = self.app("channel", room.channel)["last_seq"]  # after a restore, even a new channel skips seqs
        numbered = enumerate(history, last - len(history) + 1)
        room.add([({"message_seq": seq, "timestamp": at}, history[at]) for seq, at in numbered])
        self.imported = room, lines
        self.read(room)
        self.sync_device("phone")
        self.edit(room, last - 1)
        self.app("delete", room.channel, last)
        room.remove([last])

    def import_again(self):
        """Nothing that was deleted, replaced or has expired returns."""
        room, lines = self.imported
        self.run_import(lines)
        self.read(room)

        job = self.app("start_delete", channel=room.channel, erase=True, forget_channels=True)
        marks = [room.channel.partition("chat-")[2], *room.remove(room.messages)]
        names = "--channel-type", room.channel.partition("/")[0], "--channel-id", room.channel.partition("/")[2]
        self.erasures.append(Erasure("job", job["job_id"], marks, job["salt"], names, rooms=(room.channel,)))
        self.until(lambda: not self.app("history", room.channel), f"{room.channel} is empty")
        self.imported = None
        self.ended_rooms += 1
        self.counts["second import"] += 1

    # ---- audits ----------------------------------------------------------------------------------
    def settle(self):
        """Waits until all that is due has expired and all certificates are saved, and brings the copies up to date."""
        for room in self.rooms():
            self.read(room)
            self.await_expiry(room)

        def has_certificates():
            self.update_index()  # a job waits for its consumers
            self.fetch_certificates()
            if self.erasures:
                self.life.cron.run_if_due(may_fail=bool(self.life.event))
            return not self.erasures

        wait_until(
            has_certificates, LIMIT_S, f"{self.name} has the certificates of {[one.id for one in self.erasures]}", 0.3
        )
        self.sync_device("phone")
        self.check_screen()

    def texts(self):
        return {message.mark for room in self.rooms() for message in room.messages.values()}

    def names(self):
        """The marks in the names that the cluster may have."""
        stopped = [erasure.user for erasure in self.hold.erasures] if self.hold else []
        imported = [room.channel.partition("chat-")[2] for room in (self.imported or ())[:1]]
        senders = {message.sender for room in self.rooms() for message in room.messages.values()}
        return {*self.directs, *stopped, *imported, *senders}
