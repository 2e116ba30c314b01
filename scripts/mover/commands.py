# SPDX-License-Identifier: Apache-2.0
"""Moves a running chat from PostgreSQL to Lethe. See docs/guides/move.md.

It finds PostgreSQL as psql does (PGHOST, PGDATABASE, ...), and Lethe through LETHE_SERVER, LETHE_TOKEN and
LETHE_CACERT. It never deletes a message in PostgreSQL. You can stop it at any time, and run it again.

Exit codes: 0 success; 1 some rooms are refused or differ, and are named; 2 usage; 3 it could not go on.
"""
import argparse
import contextlib
import os
import sqlite3
import ssl
import sys
from collections.abc import Callable, Iterator

import psycopg

from lethe import Client, LetheError, OutcomeUnknown, Unavailable

from .channels import Channels
from .checks import Checks
from .database import Database, Room
from .dependents import Dependents
from .report import Progress, Refusal, counted, printable
from .rooms import Rooms
from .survey import Survey

# The limit of a transaction that does nothing (database.py) must leave room for these.
LETHE_TIMEOUT_SECONDS = LETHE_RETRY_SECONDS = 10
# The beginnings of PostgreSQL's codes for what concerns one room: its data, its locks, and errors that functions raise.
ROOM_STATES = ("21", "22", "23", "40", "54", "55P03", "P0")
NOT_REFUSED = "NOT EXISTS (SELECT 1 FROM refused WHERE refused.name IS rooms.name)"
OTHER_CLUSTER = (
    "LETHE_SERVER names another cluster than that of this move. "
    "If Lethe was restored or replaced, run 'move-rooms back', and then 'move-rooms setup'"
)


def text_of(error: Exception) -> str:
    if isinstance(error, psycopg.errors.LockNotAvailable):
        return "a transaction in PostgreSQL has kept a lock for too long"
    if isinstance(error, psycopg.Error):  # its details can quote a row
        text = "PostgreSQL: " + (error.diag.message_primary or " ".join(str(error).split()))
        return text + ". Let a role with BYPASSRLS own the view" * ("row-level security" in text)
    return f"Lethe: {error.detail}" if isinstance(error, LetheError) else str(error)


def concerns_one_room(error: Exception) -> bool:
    if isinstance(error, psycopg.Error):
        return (error.sqlstate or "").startswith(ROOM_STATES)
    return isinstance(error, (Refusal, LetheError)) and not isinstance(error, (Unavailable, OutcomeUnknown))


class Commands:
    """Each public method is a command, and returns whether it has succeeded for all rooms."""

    def __init__(self, database: Database, client: Client, progress: Progress, options: argparse.Namespace) -> None:
        self.database, self.progress = database, progress
        self.only: str | None = options.room
        self.new_channel: str | None = options.channel
        self.tables: list[str] = options.table
        self.channels, self.survey = Channels(client, database.encoding), Survey(database.encoding, database.keep_alive)
        self.rooms = Rooms(database, self.channels, self.survey, progress)
        self.listed = sqlite3.connect("")  # on disk, because there can be millions
        self.listed.execute("CREATE TABLE rooms (name TEXT, store TEXT, channel TEXT, owns_channel, size INTEGER)")
        self.listed.execute("CREATE INDEX rooms_by_channel ON rooms (channel)")
        self.listed.execute("CREATE INDEX rooms_by_name ON rooms (name)")
        self.listed.execute("CREATE TABLE refused (name TEXT PRIMARY KEY)")

    def _list_rooms(self) -> None:
        self.listed.executescript("DELETE FROM rooms; DELETE FROM refused")
        with self.database.transaction():
            if not self.database.is_set_up():
                raise Refusal("run 'move-rooms setup' first")
            if not self.database.has_messages():
                raise Refusal("lethe_messages shows no message at all to this role")
            self.listed.executemany("INSERT INTO rooms VALUES (?, ?, ?, ?, ?)", self.database.rooms(self.only))

    def _begin(self) -> None:
        self._list_rooms()
        if self._count("true") == 0:
            raise Refusal(f"there is no room {self.only}")

    def _check_cluster(self) -> None:
        """In another cluster, the seqs of lethe_seqs would be those of other messages."""
        cluster = self.channels.cluster()
        with self.database.transaction():
            if cluster != self.database.cluster():
                raise Refusal(OTHER_CLUSTER)

    def _count(self, condition: str) -> int:
        return int(self.listed.execute(f"SELECT count(*) FROM rooms WHERE {condition}").fetchone()[0])

    def _size(self, condition: str) -> int:
        return int(self.listed.execute(f"SELECT total(size) FROM rooms WHERE {condition}").fetchone()[0])

    def _problems_of(self, room: Room, work: Callable[[Room], list[str]]) -> list[str]:
        if room.name is None:
            return [f"lethe_messages has {counted(room.size, 'message')} whose room is NULL"]
        try:
            return work(room)
        except RecursionError:
            return ["a body is nested too deeply"]
        except (Refusal, LetheError, psycopg.Error) as error:
            if not concerns_one_room(error):
                raise
            key = None
            if isinstance(error, psycopg.DataError):
                with contextlib.suppress(psycopg.DataError):  # not even the ids can be read, which the text says
                    key = self.database.first_unreadable(room.name)
            return [text_of(error) + ("" if key is None else f": first at id {key}")]

    def _each(self, verb: str, condition: str, work: Callable[[Room], list[str]]) -> int:
        """Works on the listed rooms that meet a condition. Lists those with a problem as refused, and counts them."""
        failed_count = 0
        self.progress.begin(verb, self._count(condition), self._size(condition))
        for room in map(Room._make, self.listed.execute(f"SELECT * FROM rooms WHERE {condition} ORDER BY rowid")):
            self.progress.begin_room(room.size)
            lines = self._problems_of(room, work)
            for line in lines:
                self.progress.say(f"room {'NULL' if room.name is None else room.name}: {line}")
            if lines:
                failed_count += 1
                self.listed.execute("INSERT OR IGNORE INTO refused VALUES (?)", [room.name])
            self.progress.end_room()
        return failed_count

    def _name_of(self, room: Room) -> str | None:
        """What lethe_channel() returns. For a room that is gone, it may also fail."""
        try:
            with self.database.transaction():
                return self.database.channel_of(room.name)
        except psycopg.Error as error:
            if room.size > 0 or not concerns_one_room(error):
                raise
            return None

    def _choose_channel(self, room: Room) -> list[str]:
        """A room that was deleted and has returned is a new one, and can belong to someone else."""
        channel = self.new_channel or self._name_of(room)
        if room.owns_channel and self.new_channel is None:
            with self.database.transaction():
                if channel in (None, room.channel) or not self.database.has_begun_anew(room.name):
                    return []
        if channel is None:
            return ["lethe_channel() returns NULL"]
        query = "UPDATE rooms SET owns_channel = channel IS ?1, channel = ?1 WHERE name = ?2"
        self.listed.execute(query, [channel, room.name])
        return []

    def _check(self, condition: str) -> int:
        """Returns how many rooms cannot move."""
        checks = Checks(self.database, self.channels, self.survey, self.progress)

        def check(room: Room) -> list[str]:
            query = "SELECT name FROM rooms WHERE channel = ? AND name <> ? AND size > 0"
            other = None if room.owns_channel else self.listed.execute(query, [room.channel, room.name]).fetchone()
            return [f"its channel {room.channel} is also that of room {other[0]}"] if other else checks.of(room)

        condition = f"({condition}) AND size > 0 AND {NOT_REFUSED}"
        return self._each("naming", condition, self._choose_channel) + self._each("checking", condition, check)

    def _remove_empty_rooms(self) -> int:
        """Brings the deletion of a whole room to Lethe. Returns for how many rooms that has failed."""
        emptied_count = 0

        def remove(room: Room) -> list[str]:
            nonlocal emptied_count
            name = self._name_of(room)
            if not self.rooms.forget(room, name):
                if not room.owns_channel:  # it has just got its first message
                    return []
                had_messages = room.channel is not None and self.channels.state(room.channel)["message_count"] > 0
                if lines := self.rooms.move(room, "both"):
                    return lines
                emptied_count += had_messages
                if not self.rooms.forget(room, name):
                    return []
            self.listed.execute("DELETE FROM rooms WHERE name = ?", [room.name])
            return []

        failed_count = self._each("removing", "size = 0 AND store <> 'lethe'", remove)
        if emptied_count:
            self.progress.say(f"emptied {counted(emptied_count, 'channel')}, whose room lethe_messages no longer shows")
        return failed_count

    def _move(self, condition: str, store: str) -> tuple[int, int]:
        """Moves the rooms that pass the check. Returns how many have moved, and how many have failed."""
        failed_count = self._remove_empty_rooms() + self._check(condition)
        passed = f"({condition}) AND size > 0 AND {NOT_REFUSED}"
        failed_count += self._each("moving", passed, lambda room: self.rooms.move(room, store))
        return self._count(passed), failed_count

    def _to_move(self) -> str:
        return "store = 'postgres'" if self.only is None else "true"

    def _summary(self) -> str:
        if self.only is not None:
            found = self.listed.execute("SELECT name, store FROM rooms").fetchone()
            return "room {} is in {}".format(*found) if found else f"room {self.only} has no messages"
        counts = (f"{self._count(f'store = {store!r}'):,} in {store}" for store in ("postgres", "both", "lethe"))
        return "rooms: " + ", ".join(counts)

    def _report_dependents(self) -> bool:
        """Returns whether they allow a finish."""
        with self.database.transaction():
            dependents = Dependents(self.database.connection, self.tables)
            readers, obstacles = dependents.readers(), dependents.obstacles()
        for line in readers + obstacles:
            self.progress.say(line)
        return not obstacles

    def setup(self) -> bool:
        """create the tables of the move and the function lethe_lock(), and record the cluster"""
        cluster = self.channels.cluster()
        with self.database.transaction():
            if not self.database.is_up_to_date():
                self.database.set_up()
            if cluster != self.database.cluster():
                if self.database.has_room_in_both():
                    raise Refusal(OTHER_CLUSTER)
                self.database.save_cluster(cluster)
            publications = self.database.publications()
        for name in publications:
            self.progress.say(f"the publication {name} has the tables of the move: create them on its subscribers too")
        self.progress.say("lethe_lock() is ready for the application")
        return True

    def check(self) -> bool:
        """say what keeps rooms from moving, and the move from finishing; changes nothing"""
        self._begin()
        self._check_cluster()
        condition = f"({self._to_move()}) AND size > 0"
        failed_count = self._check(condition)
        self._report_dependents()
        if failed_count:
            self.progress.say(f"{counted(failed_count, 'room')} cannot move")
            return False
        self.progress.say(
            f"{counted(self._size(condition), 'message')} in {counted(self._count(condition), 'room')} can move"
        )
        return True

    def move(self) -> bool:
        """copy the rooms that are only in PostgreSQL and pass the check; with --room, also mend that room"""
        self._begin()
        self._check_cluster()
        moved_count, failed_count = self._move(self._to_move(), "both")
        self._list_rooms()
        self.progress.say(f"moved {counted(moved_count, 'room')}, {failed_count:,} failed; {self._summary()}")
        return failed_count == 0

    def compare(self) -> bool:
        """name each room that differs between the stores; changes nothing"""
        equal_count = 0

        def compare(room: Room) -> list[str]:
            nonlocal equal_count
            if room.store == "postgres":
                return ["it gets its writes only in PostgreSQL: move it again"]
            if room.store == "lethe":
                return self.rooms.late_rows(room)
            lines = self.rooms.compare(room)
            equal_count += 0 if lines else self.rooms.compared_count
            return lines

        self._begin()
        if self._count("owns_channel") == 0:
            raise Refusal("there is nothing to compare before a move")
        self._check_cluster()
        failed_count = self._each("comparing", "owns_channel OR store = 'lethe'", compare)
        self.progress.say(
            f"{counted(failed_count, 'room')} with differences; "
            f"{counted(equal_count, 'message')} equal in the others; {self._summary()}"
        )
        return failed_count == 0

    def back(self) -> bool:
        """let rooms use only PostgreSQL again"""
        self._begin()
        failed_count = self._each("going back", "store <> 'postgres'", self.rooms.back)
        self._list_rooms()
        self.progress.say(self._summary())
        return failed_count == 0

    def _finish_rooms(self) -> bool:
        _, failed_count = self._move("store = 'postgres'", "lethe")
        in_both = f"(store = 'both' OR size = 0 AND store = 'postgres' AND owns_channel) AND {NOT_REFUSED}"
        return (
            failed_count + self._each("finishing", in_both, lambda room: self.rooms.compare_locked(room, "lethe")) == 0
        )

    def finish(self) -> bool:
        """compare each room for the last time, and let it use only Lethe; there is no way back"""
        self._begin()
        self._check_cluster()
        with self.database.transaction():
            if not self.database.is_up_to_date():
                raise Refusal("run 'move-rooms setup' again first")
        if not self._report_dependents():
            self.progress.say("no room was finished")
            return False

        is_done = self._finish_rooms()
        if is_done and self.only is None:
            with self.database.transaction():
                self.database.finish()
            self._list_rooms()  # with the rooms that were created meanwhile
            is_done = self._finish_rooms()
        is_done = self._each("comparing", "store = 'lethe'", self.rooms.late_rows) == 0 and is_done
        self._list_rooms()
        self.progress.say(self._summary())
        is_done = is_done and self._count("store <> 'lethe'") == 0
        if is_done and self.only is None:
            self.progress.say("all rooms are in Lethe")
        return is_done


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser("move-rooms", description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.set_defaults(room=None, channel=None, table=[])
    commands = parser.add_subparsers(required=True, metavar="COMMAND")
    for run in (Commands.setup, Commands.check, Commands.move, Commands.compare, Commands.back, Commands.finish):
        command = commands.add_parser(run.__name__, help=run.__doc__, description=run.__doc__, allow_abbrev=False)
        command.set_defaults(run=run)
        if run is not Commands.setup:
            command.add_argument("--room", help="only this room")
        if run is Commands.move:
            command.add_argument(
                "--channel", metavar="TYPE/ID", help="copy it to this new channel, and empty its old one"
            )
        if run in (Commands.check, Commands.finish):
            text = "a table of the messages, if the view does not show which; can be repeated"
            command.add_argument("--table", action="append", default=[], help=text)
        if run is Commands.finish:
            command.add_argument("--yes", action="store_true", required=True, help="confirm that")

    options = parser.parse_args()
    if options.channel is not None and options.room is None:
        parser.error("--channel needs --room")
    return options


@contextlib.contextmanager
def connected() -> Iterator[tuple[Database, Client]]:
    servers = os.environ.get("LETHE_SERVER") or "localhost:5001"
    authority = os.environ.get("LETHE_CACERT")
    try:
        verify = ssl.create_default_context(cafile=authority or None)
    except OSError as error:
        raise Refusal(f"LETHE_CACERT: {error}") from None

    token = os.environ.get("LETHE_TOKEN") or None
    with (
        Client(
            servers, token=token, timeout=LETHE_TIMEOUT_SECONDS, retry_for=LETHE_RETRY_SECONDS, verify=verify
        ) as client,
        psycopg.connect(
            autocommit=True, prepare_threshold=None, client_encoding="UTF8", fallback_application_name="move-rooms"
        ) as connection,
    ):
        yield Database(connection), client


def main() -> int:
    options, progress = parse_arguments(), Progress()
    try:
        with connected() as (database, client):
            return 0 if options.run(Commands(database, client, progress, options)) else 1
    except (Refusal, LetheError, psycopg.Error, sqlite3.OperationalError, OSError) as error:
        text = text_of(error)
    except KeyboardInterrupt:
        text = "interrupted"
    progress.clear()
    print(f"move-rooms: {printable(text)}", file=sys.stderr)
    return 3
