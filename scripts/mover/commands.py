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
from .report import Progress, Refusal, counted, printable
from .rooms import Rooms
from .survey import Survey

# The limit of a transaction that does nothing (database.py) must leave room for these.
LETHE_TIMEOUT_SECONDS = LETHE_RETRY_SECONDS = 10
# These concern one room, so the others go on.
ROOM_ERRORS = (Refusal, LetheError, psycopg.DataError, psycopg.IntegrityError, psycopg.errors.LockNotAvailable)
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


class Commands:
    """Each public method is a command, and returns whether it has succeeded for all rooms."""

    def __init__(self, database: Database, client: Client, progress: Progress, options: argparse.Namespace) -> None:
        self.database, self.progress = database, progress
        self.only: str | None = options.room
        self.new_channel: str | None = options.channel
        self.channels, self.survey = Channels(client, database.encoding), Survey(database.encoding, database.keep_alive)
        self.rooms = Rooms(database, self.channels, self.survey, progress)
        self.listed = sqlite3.connect("")  # on disk, because there can be millions
        self.listed.execute("CREATE TABLE rooms (name TEXT, store TEXT, channel TEXT, owns_channel, size INTEGER)")
        self.listed.execute("CREATE INDEX rooms_by_channel ON rooms (channel)")

    def _list_rooms(self) -> None:
        self.listed.execute("DELETE FROM rooms")
        with self.database.transaction():
            if not self.database.is_set_up():
                raise Refusal("run 'move-rooms setup' first")
            if not self.database.has_messages():
                raise Refusal("lethe_messages shows no message at all to this role")
            self.listed.executemany("INSERT INTO rooms VALUES (?, ?, ?, ?, ?)", self.database.rooms(self.only))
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

    def _each(self, verb: str, condition: str, work: Callable[[Room], list[str]]) -> int:
        """Works on the listed rooms that meet a condition. Returns for how many of them it has printed a problem."""
        failed_count = 0
        self.progress.begin(verb, self._count(condition), self._size(condition))
        for room in map(Room._make, self.listed.execute(f"SELECT * FROM rooms WHERE {condition} ORDER BY rowid")):
            self.progress.begin_room(room.size)
            try:
                lines = work(room)
            except (Unavailable, OutcomeUnknown):
                raise
            except ROOM_ERRORS as error:
                lines = [text_of(error)]
            except RecursionError:
                lines = ["a body is nested too deeply"]
            for line in lines:
                self.progress.say(f"room {room.name}: {line}")
            failed_count += bool(lines)
            self.progress.end_room()
        return failed_count

    def _check(self, condition: str) -> bool:
        self._check_cluster()
        checks = Checks(self.database, self.channels, self.survey, self.progress)

        def check(room: Room) -> list[str]:
            if self.new_channel not in (None, room.channel):
                room = room._replace(channel=self.new_channel, owns_channel=False)
            query = "SELECT name FROM rooms WHERE channel = ? AND name <> ?"
            if other := self.listed.execute(query, [room.channel, room.name]).fetchone():
                return [f"its channel {room.channel} is also that of room {other[0]}"]
            return checks.of(room)

        failed_count = self._each("checking", condition, check)
        if failed_count:
            self.progress.say(f"{counted(failed_count, 'room')} cannot move, so none was moved")
        return failed_count == 0

    def _to_move(self) -> str:
        return "store = 'postgres'" if self.only is None else "true"

    def _summary(self) -> str:
        if self.only is not None:
            return "room {} is in {}".format(*self.listed.execute("SELECT name, store FROM rooms").fetchone())
        counts = (f"{self._count(f'store = {store!r}'):,} in {store}" for store in ("postgres", "both", "lethe"))
        return "rooms: " + ", ".join(counts)

    def setup(self) -> bool:
        """create the tables of the move and the function lethe_lock(), and record the cluster"""
        cluster = self.channels.cluster()
        with self.database.transaction():
            if not self.database.is_set_up():
                self.database.set_up()
            if cluster != self.database.cluster():
                if self.database.has_room_in_both():
                    raise Refusal(OTHER_CLUSTER)
                self.database.save_cluster(cluster)
        self.progress.say("lethe_lock() is ready for the application")
        return True

    def check(self) -> bool:
        """say what keeps rooms from moving; changes nothing"""
        self._list_rooms()
        condition = self._to_move()
        if not self._check(condition):
            return False
        self.progress.say(
            f"{counted(self._size(condition), 'message')} in {counted(self._count(condition), 'room')} can move"
        )
        return True

    def move(self) -> bool:
        """check, and then copy the rooms that are only in PostgreSQL; with --room, also mend that room"""
        self._list_rooms()
        condition = self._to_move()
        if not self._check(condition):
            return False
        failed_count = self._each("moving", condition, lambda room: self.rooms.move(room, "both", self.new_channel))
        moved = counted(self._count(condition) - failed_count, "room")
        self._list_rooms()
        self.progress.say(f"moved {moved}, {failed_count:,} failed; {self._summary()}")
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

        self._list_rooms()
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
        self._list_rooms()
        failed_count = self._each("going back", "store <> 'postgres'", self.rooms.back)
        self._list_rooms()
        self.progress.say(self._summary())
        return failed_count == 0

    def _finish_listed(self, condition: str) -> bool:
        def finish(room: Room) -> list[str]:
            if room.store == "lethe":
                return self.rooms.late_rows(room)
            return (
                self.rooms.move(room, "lethe") if room.store == "postgres" else self.rooms.compare_locked(room, "lethe")
            )

        self._list_rooms()
        return self._check("store = 'postgres'") and self._each("finishing", condition, finish) == 0

    def finish(self) -> bool:
        """compare each room for the last time, and let it use only Lethe; there is no way back"""
        is_done = self._finish_listed("store <> 'lethe'")
        if is_done and self.only is None:
            with self.database.transaction():
                self.database.finish()
            is_done = self._finish_listed("true")  # with the rooms that were created meanwhile
        self._list_rooms()
        self.progress.say(self._summary())
        is_done = is_done and self._count("store <> 'lethe'") == 0
        if is_done and self.only is None:
            self.progress.say("all rooms are in Lethe")
        return is_done


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser("move-rooms", description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.set_defaults(room=None, channel=None)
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
