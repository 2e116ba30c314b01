# SPDX-License-Identifier: Apache-2.0
"""Plays one random history against two servers, and compares what each user sees. One has its archives in Lethe. The
other has Prosody's SQL module, and is the reference. Only Lethe gets legal holds, and is slow, frozen or down.

    make prosody-histories SEED=FIRST SEEDS=NUMBER

The intended differences are those that the README of the module lists. mod_control.lua adds two of them to the
reference; `reference_cursor` and `compare_pages` allow for the others.
"""
import contextlib
import random
import sqlite3
import sys
import time

from tests.lib import PATIENCE, Runner, check, elapse, equal, happens, wait_until

from .client import MUC, Client, destroy_xml, error_of, form, message_xml
from .server import HOST, ROOMS
from .site import control, new_site, waiting_deletes

NAMES = ("ann", "bob", "cy", "dee")
DEVICES = ("phone", "desk")
ROOM_JIDS = (f"team@{ROOMS}", f"board@{ROOMS}")
TEXTS = ("hi", "&lt;&amp;&quot;'&gt;", "日本語 🙂")
STEPS = 150
MAX_TICKS = 2  # each waits for the next second
BOTH = "muc_tombstones = false\n"  # a room can be made again at once
REFERENCE = """
is_reference = true
storage = { archive = "sql", muc_log = "sql", offline = "sql" }
sql = { driver = "SQLite3", database = "archives.sqlite" }
archive_expires_after = "1y"
muc_log_expires_after = "1y"
"""


def stamp(seconds):
    return time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(seconds))


class Device:
    """One client of a user, connected to both servers. Every pair in this file has the reference first."""

    def __init__(self, servers, name, kind):
        self.name, self.nickname, self.rooms = name, f"{name}-{kind}", set()
        self.clients = [Client(server, name, kind) for server in servers]

    def ask(self, xml):
        """Returns the error on which both servers agree, or None."""
        wanted, got = (error_of(client.ask(xml)) for client in self.clients)
        equal(got, wanted, f"the error of {xml}")
        return got

    def compare_received(self):
        reference, client = self.clients
        reference.ask()

        def has_all():  # if Lethe was slow, offline messages come after the login
            client.ask()
            return len(client.received) >= len(reference.received)

        happens(has_all, PATIENCE)
        equal(client.received, reference.received, f"what {self.nickname} has received")
        client.received, reference.received = [], []

    def close(self):
        for client in self.clients:
            client.close()


class History:
    def __init__(self, site, network, seed):
        self.site, self.network, self.random, self.steps = site, network, random.Random(seed), []
        self.limit = self.random.choice((None, None, 9))
        options = BOTH + (f"storage_archive_item_limit = {self.limit}\n" if self.limit else "")
        self.servers = [site.prosody(options + REFERENCE, uses_lethe=False), site.prosody(options + network.option)]
        self.lethe = self.servers[1]
        for server in self.servers:
            server.add_accounts(*NAMES)

        self.running, self.hold = contextlib.ExitStack(), None
        self.accounts, self.devices, self.owners = set(NAMES), {}, {}
        self.number_of = {}  # for each label; later messages have higher numbers
        self.seen = {}  # for each user and archive: for each label, its id in Lethe
        self.ticks = []

    # ---- helpers ----

    def note(self, *words):
        self.steps.append(" ".join(map(str, words)))

    def pick(self, choices):
        return self.random.choice(sorted(choices)) if choices else None

    def device(self):
        return self.devices.get(self.pick(self.devices))

    def new_label(self, author):
        label = f"{author}-{len(self.number_of) + 1}"
        self.number_of[label] = len(self.number_of) + 1
        return label

    def new_message(self, author, to):
        label = self.new_label(author)
        return message_xml(to, f"{label} {self.random.choice(TEXTS)}", label)

    def control(self, action, value):
        for server in self.servers:
            control(server, action, value)

    def start(self):
        for server in self.servers:
            self.running.enter_context(server)

    def erasure_is_pending(self):
        return any(self.lethe.data.glob("lethe-erasures/*/*.pending"))

    def no_erasure_runs(self):
        with contextlib.suppress(FileNotFoundError):
            return all("retry_at" in path.read_text() for path in self.lethe.data.glob("lethe-erasures/*/*.pending"))

    def wait_for_erasures(self):
        wait_until(lambda: not self.erasure_is_pending(), 3 * PATIENCE, "the erasures end")

    def compare_received(self):
        for device in self.devices.values():
            device.compare_received()

    # ---- what users do ----

    def connect(self):
        """Returns a new device that has sent no presence, or None."""
        key = self.pick({(name, kind) for name in self.accounts for kind in DEVICES} - set(self.devices))
        if key:
            self.note("log in", *key)
            self.devices[key] = Device(self.servers, *key)
        return self.devices.get(key)

    def log_in(self):
        if device := self.connect():
            if self.random.random() < 0.3:  # such a client gets no offline messages
                self.query(device)
            device.ask("<presence/>")

    def log_out(self, key=None):
        if key := key or self.pick(self.devices):
            self.note("log out", *key)
            self.devices.pop(key).close()

    def send(self):
        """Never to the sender, whose archive would have the label twice."""
        device = self.device()
        others = device and [f"{name}@{HOST}" for name in self.accounts - {device.name}]
        if to := device and self.pick(others + 3 * list(device.rooms)):
            self.note(device.nickname, "sends", len(self.number_of) + 1, "to", to)
            device.ask(self.new_message(device.name, to))

    def join(self):
        device, room = self.device(), self.pick(ROOM_JIDS)
        if not device or room in device.rooms:
            return
        self.note(device.nickname, "joins", room)
        wanted, is_new = (client.join(room, history=5, nickname=device.nickname) for client in device.clients)
        equal(is_new, wanted, "whether the room is new")
        device.rooms.add(room)

        if is_new:
            self.owners[room] = device.name
            fields = {"FORM_TYPE": f"{MUC}#roomconfig", "muc#roomconfig_persistentroom": self.random.choice((0, 1))}
            device.ask(f"<iq type='set' id='set-up' to='{room}'><query xmlns='{MUC}#owner'>{form(fields)}</query></iq>")

    def leave(self):
        device = self.device()
        if room := device and self.pick(device.rooms):
            self.note(device.nickname, "leaves", room)
            device.ask(f"<presence to='{room}/{device.nickname}' type='unavailable'/>")
            device.rooms.remove(room)

    def owner_in_a_room(self):
        """Returns a device and its room, or two None."""
        pairs = [(key, room) for key, one in self.devices.items() for room in one.rooms if self.owners[room] == key[0]]
        key, room = self.pick(pairs) or (None, None)
        return self.devices.get(key), room

    def destroy_room(self):
        device, room = self.owner_in_a_room()
        if device:
            self.note(device.nickname, "destroys", room)
            equal(device.ask(destroy_xml(room)), None, "the error")
            for other in self.devices.values():
                other.rooms.discard(room)

    def retract(self):
        device, room = self.owner_in_a_room()
        pages = [client.catch_up(room) for client in device.clients] if device else None
        if not pages or not any(message.text for message in pages[0].messages):
            return
        equal(pages[1].messages, pages[0].messages, f"the archive of {room}")

        at = self.pick([at for at, message in enumerate(pages[0].messages) if message.text])
        reason = self.new_label("room")
        self.note(device.nickname, "retracts", pages[0].messages[at].label)
        for client, page in zip(device.clients, pages):
            stanzas = client.ask(
                f"<iq type='set' id='retract' to='{room}'><apply-to xmlns='urn:xmpp:fasten:0' id='{page.ids[at]}'>"
                "<moderate xmlns='urn:xmpp:message-moderate:0'><retract xmlns='urn:xmpp:message-retract:0'/>"
                f"<reason>{reason}</reason></moderate></apply-to></iq>"
            )
            equal(error_of(stanzas), None, "the error of a retraction")

    # ---- queries ----

    def reference_cursor(self, device, room, direction, label):
        """The SQL module does not know the id of a message that is gone. Lethe must answer as the SQL module does for
        the nearest message on the far side of it."""
        page, number = device.clients[0].catch_up(room), self.number_of[label]
        numbered = [(self.number_of[message.label], key) for message, key in zip(page.messages, page.ids)]
        if direction == "after":
            return next((key for other, key in reversed(numbered) if other <= number), None)
        return next((key for other, key in numbered if other >= number), "")

    def compare_pages(self, wanted, got, may_count_more, what):
        if may_count_more and got.total is not None and wanted.total is not None:
            got = got._replace(total=min(got.total, wanted.total))
        equal(got._replace(ids=None), wanted._replace(ids=None), what)

    def random_fields(self, room):
        fields = {}
        if not room and self.random.random() < 0.25:
            fields["with"] = f"{self.pick(NAMES)}@{HOST}"
        if self.ticks and self.random.random() < 0.4:
            fields["start"] = stamp(self.pick(self.ticks))
        if self.ticks and self.random.random() < 0.15:
            fields["end"] = stamp(self.end_before(self.pick(self.ticks)))
        return fields

    def query(self, device=None):
        if not (device := device or self.device()):
            return
        room = self.random.choice((None, None, *ROOM_JIDS))
        seen, fields = self.seen.setdefault((device.name, room), {}), self.random_fields(room)
        size, direction = self.random.choice((0, 2, 5, 50)), self.random.choice(("after", "after", "before", None))

        # A client mostly continues from the last message that it knows.
        label = max(seen, key=self.number_of.get, default=None) if self.random.random() < 0.6 else self.pick(seen)
        cursors = [{"before": ""} if direction == "before" else {}] * 2
        if direction and label:
            cursors = [{direction: self.reference_cursor(device, room, direction, label)}, {direction: seen[label]}]
        what = f"{device.nickname} asks {room or 'the archive'} for {size} {direction} {label} {fields}"
        self.note(what)

        may_count_more = self.erasure_is_pending()
        read = Client.catch_up if direction == "after" and size > 0 else Client.query
        wanted, got = (read(client, room, size, **cursor, **fields) for client, cursor in zip(device.clients, cursors))
        self.compare_pages(wanted, got, may_count_more, what)

        # An error has the label of its message, so it is no cursor that the reference could find.
        seen.update((one.label, key) for one, key in zip(got.messages, got.ids) if not self.limit or room)

    # ---- what the administrator does ----

    def delete_account(self, is_down=False):
        # Until an erasure has ended, its messages take room in a full archive.
        if len(self.accounts) == 1 or self.limit and (self.hold or is_down):
            return
        name = self.pick(self.accounts)
        self.note("delete", name)
        self.control("delete", name)

        self.accounts.remove(name)
        for key in [key for key in self.devices if key[0] == name]:
            self.devices.pop(key).close()
        self.seen = {key: ids for key, ids in self.seen.items() if key[0] != name}
        if self.limit:
            self.wait_for_erasures()
        if self.random.random() < 0.5:
            self.register()

    def register(self):
        if name := self.pick(set(NAMES) - self.accounts):
            self.note("register", name)
            self.control("register", name)
            self.accounts.add(name)

    def tick(self):
        """The two servers store a message at slightly different times. Between two steps, a time divides both alike."""
        if len(self.ticks) < MAX_TICKS:
            self.ticks.append(int(time.time() + 0.02) + 1)
            self.note("the time is", self.ticks[-1])
            elapse(self.ticks[-1] + 0.02 - time.time())

    def end_before(self, tick):
        """An inclusive end for all that is before a tick. Prosody 0.12 has whole seconds, and rounds this down. The SQL
        module of 13 would do that too, although its times have fractions."""
        return tick - 0.001 if self.lethe.version.startswith("0.12") else tick

    def expire(self):
        if tick := self.pick(self.ticks):
            self.note("expire before", tick)
            self.control("expire", self.end_before(tick))

    def restart(self):
        for key in sorted(self.devices):
            self.log_out(key)
            self.compare_received()
        self.note("restart")
        self.running.close()
        self.start()

    # ---- what happens only to Lethe ----

    def set_or_lift_hold(self):
        self.note("lift the hold" if self.hold else "set a hold")
        if self.hold:
            self.hold.close()
            self.hold = None
        else:
            self.hold = contextlib.ExitStack()
            self.hold.enter_context(self.site.hold(self.lethe, ""))

    def while_slow(self):
        self.note("slow:")
        with self.network.slow():
            for _ in range(2):
                self.random.choice((self.send, self.log_in, self.query, self.destroy_room, self.delete_account))()
                self.compare_received()
        self.note("fast again")

    def while_down(self):
        """No user waits for Lethe in these steps."""
        self.note("down:")
        with self.network.down():
            for _ in range(4):
                steps = (self.leave, self.log_out, self.destroy_room, lambda: self.delete_account(is_down=True))
                self.random.choice(steps)()
                self.compare_received()
            if self.random.random() < 0.15:
                self.restart()
        self.note("up again")

    def log_in_while_frozen(self):
        """A message is on its way to a user whose devices log in."""
        sender, name = self.device(), self.pick(self.accounts - {name for name, _ in self.devices})
        if not sender or not name or self.limit:  # a full store refuses the message only if it comes first
            return
        self.note("frozen:", sender.nickname, "sends", len(self.number_of) + 1, "while", name, "logs in")
        devices = {(name, kind): Device(self.servers, name, kind) for kind in DEVICES[: self.random.randint(1, 2)]}
        self.devices.update(devices)

        # The second device comes later, because a message that meets both would reach both.
        first, *others = devices.values()
        message = self.new_message(sender.name, f"{name}@{HOST}")
        sender.clients[0].ask(message)
        first.clients[0].ask("<presence/>")
        with self.network.frozen():
            sender.clients[1].begin(message)
            first.clients[1].begin("<presence/>")
        sender.clients[1].ask()
        first.compare_received()
        for device in others:
            device.ask("<presence/>")

    # ---- the whole ----

    def compare_all_archives(self):
        for name in sorted(self.accounts):
            with contextlib.closing(Device(self.servers, name, "last")) as device:
                device.ask("<presence/>")
                device.compare_received()
                for room in (None, *ROOM_JIDS):
                    wanted, got = (client.catch_up(room) for client in device.clients)
                    self.compare_pages(wanted, got, False, f"what {name} reads from {room or 'the archive'}")

    def compare_what_is_stored(self):
        """In the end, Lethe has done every delete, with no further request from a user."""
        wait_until(lambda: not waiting_deletes(self.lethe), PATIENCE, "no delete waits", ignore=FileNotFoundError)
        with contextlib.closing(sqlite3.connect(self.servers[0].data / "archives.sqlite")) as database:
            name = "host || '/' || user || '/' || store"
            rows = database.execute(f"SELECT {name}, count(*) FROM prosodyarchive GROUP BY 1")
            equal(self.site.message_counts(self.lethe), dict(rows), "the number of stored messages")

    def play(self):
        weights = {
            self.send: 40,
            self.query: 25,
            self.log_in: 10,
            self.log_out: 7,
            self.join: 12,
            self.leave: 4,
            self.destroy_room: 2,
            self.retract: 3,
            self.delete_account: 1.5,
            self.register: 2,
            self.tick: 3,
            self.expire: 1.5,
            self.restart: 0.5,
            self.set_or_lift_hold: 2.5,
            self.while_slow: 1,
            self.while_down: 2,
            self.log_in_while_frozen: 1.5,
        }
        self.start()
        for step in self.random.choices(list(weights), list(weights.values()), k=STEPS):
            step()
            self.compare_received()

        # A start repeats the erasures that a hold has stopped.
        if self.hold:
            self.set_or_lift_hold()
        wait_until(self.no_erasure_runs, 3 * PATIENCE, "each erasure ends, or waits for the next start")
        self.restart()
        self.wait_for_erasures()
        self.compare_all_archives()
        self.compare_what_is_stored()


def compare_history(site, seed):
    with site.network() as network:
        history = History(site, network, seed)
        try:
            with history.running:
                history.play()
        except Exception as fault:
            title = f"--- the last steps of seed {seed}, with the item limit {history.limit}"
            fault.add_note("\n".join([title, *history.steps[-25:]]))
            raise
        finally:
            for device in history.devices.values():
                device.close()
            if history.hold:
                history.hold.close()
    check(history.number_of, "no message was sent")
    return f"Prosody {history.lethe.version}"


def main(first=1, count=1):
    def test_of(seed):
        return lambda site: compare_history(site, seed)

    tests = {f"history {seed}": test_of(seed) for seed in range(first, first + count)}
    return Runner().run_all(tests, new_site).finish()


if __name__ == "__main__":
    sys.exit(main(*map(int, sys.argv[1:])))
