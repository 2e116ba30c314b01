# SPDX-License-Identifier: Apache-2.0
"""PostgreSQL: the user's view, and the tables of the move.

Nothing outlives a transaction: no setting, lock, cursor or prepared statement. So a pooler such as PgBouncer may give
each transaction another connection.
"""
import bisect
import contextlib
import itertools
import time
from collections.abc import Iterator, Sequence
from typing import Any, NamedTuple

import psycopg
from psycopg import sql

from .report import Refusal

BODY_MAX = 2 * 2**20  # a larger body is not even read. Lethe takes 1 MiB, but does not count the blanks in JSON
FETCH_ROWS = 200
COLUMNS = ("room", "id", "position", "sender", "sent_at", "body")
ENCODINGS = {"text": "utf8", "character varying": "utf8", "json": "json", "jsonb": "json", "bytea": "base64"}

# Without row security, a query fails if a policy would hide rows from it. The last two settings free a locked room if
# this program hangs or loses its network.
SETTINGS = """
SET TRANSACTION ISOLATION LEVEL READ COMMITTED;
SET LOCAL row_security = off;
SET LOCAL statement_timeout = 0;
SELECT set_config('transaction_timeout', '0', true) WHERE current_setting('transaction_timeout', true) IS NOT NULL;
SET LOCAL cursor_tuple_fraction = 1;
SET LOCAL lock_timeout = '10s';
SET LOCAL idle_in_transaction_session_timeout = '30s';
SET LOCAL tcp_user_timeout = '30s'
"""

BRIEF_WAIT = "SET LOCAL lock_timeout = '1s'"  # for a lock of lethe_move, behind which the writes of all rooms wait

# Without it, PostgreSQL notices the end of this program only after the running query. Servers on Windows or before
# version 14 lack it.
WATCH_CLIENT = """
DO $$ BEGIN
    SET LOCAL client_connection_check_interval = '1s';
EXCEPTION WHEN undefined_object OR invalid_parameter_value THEN NULL;
END $$
"""

# Each table has a primary key, without which logical replication allows no update.
TABLES = """
CREATE TABLE lethe_rooms (
    room {room} PRIMARY KEY,
    store text NOT NULL CHECK (store IN ('postgres', 'both', 'lethe')),
    channel text UNIQUE,                        -- set while that channel was still free
    copy_after bigint,                          -- the channel's last seq before a copy that has not ended
    old_channels text[] NOT NULL DEFAULT '{{}}',  -- former channels that still have copies of the messages,
    old_ends bigint[] NOT NULL DEFAULT '{{}}'     -- and the last seqs of these copies
);
CREATE TABLE lethe_seqs (room {room}, id {id}, seq bigint NOT NULL, PRIMARY KEY (room, id));
CREATE TABLE lethe_move (is_finished boolean PRIMARY KEY, cluster text);  -- the id of the cluster of Lethe
INSERT INTO lethe_move VALUES (false)
"""

# The advisory lock serves those who wait in turn. The row locks make a transaction with an old snapshot (REPEATABLE
# READ) fail, which would otherwise see the room in its former store, or begin a new one in PostgreSQL after the finish.
# A room that begins in Lethe can be locked before lethe_channel() knows it, so that is asked until it has an answer.
LOCK = """
CREATE OR REPLACE FUNCTION lethe_lock({room}) RETURNS TABLE (store text, channel text)
LANGUAGE sql VOLATILE SET search_path FROM CURRENT AS $$
    SELECT pg_advisory_xact_lock(hashtextextended('lethe ' || $1::text, 0));
    INSERT INTO lethe_rooms (room, store) SELECT $1, CASE WHEN is_finished THEN 'lethe' ELSE 'postgres' END
    FROM lethe_move WHERE NOT EXISTS (SELECT FROM lethe_rooms WHERE room = $1) FOR SHARE ON CONFLICT (room) DO NOTHING;
    UPDATE lethe_rooms SET channel = lethe_channel(room) WHERE room = $1 AND store = 'lethe' AND channel IS NULL;
    SELECT store, channel FROM lethe_rooms WHERE room = $1 FOR UPDATE;
$$
"""

MESSAGES = """
SELECT id::text, sender::text,
       CASE WHEN isfinite(sent_at) THEN floor(extract(epoch FROM sent_at) * 1000)::bigint END,
       CASE WHEN isfinite({edited_at}) THEN floor(extract(epoch FROM {edited_at}) * 1000)::bigint END,
       CASE WHEN octet_length({body}) <= {body_max} THEN {body} END,
       coalesce(octet_length({body}) > {body_max}, false),
       num_nulls("position") = 0 AND "position" IS DISTINCT FROM lag("position") OVER (ORDER BY "position"),
       coalesce(isfinite({edited_at}) AND {edited_at} > sent_at, true)
FROM lethe_messages WHERE room = %s ORDER BY "position"
"""

ROOMS = """
SELECT room::text, coalesce(store, (SELECT CASE WHEN is_finished THEN 'lethe' ELSE 'postgres' END FROM lethe_move)),
       channel, channel IS NOT NULL, coalesce(size, 0)
FROM (SELECT room, count(*) AS size FROM lethe_messages {filter} GROUP BY room) sizes
FULL JOIN (SELECT * FROM lethe_rooms {filter}) known USING (room)
ORDER BY size IS NOT NULL, coalesce(sizes.room, known.room)
"""


class Row(NamedTuple):
    """A message in PostgreSQL. Times are in milliseconds since 1970."""

    id: str | None
    sender: str | None
    sent_at: int | None
    edited_at: int | None
    body: str | bytes | None
    is_too_large: bool
    has_own_position: bool
    has_possible_edit: bool


class Room(NamedTuple):
    """A room as it was when the command began. Messages whose room is NULL are listed as one with the name None."""

    name: str
    store: str
    channel: str | None
    owns_channel: bool
    size: int


class State(NamedTuple):
    """A row of lethe_rooms."""

    store: str
    channel: str | None
    copy_after: int | None
    old_channels: list[str]
    old_ends: list[int]


class Database:
    def __init__(self, connection: psycopg.Connection[tuple[Any, ...]]) -> None:
        self.connection = connection
        self._cursors, self._cursor_numbers, self._kept_alive = contextlib.ExitStack(), itertools.count(), 0.0
        with self.transaction():
            self.types = self._column_types()
        self.encoding = ENCODINGS[self.types["body"]]
        self._messages = sql.SQL(MESSAGES).format(
            edited_at=sql.SQL("edited_at" if "edited_at" in self.types else "NULL::timestamptz"),
            body=sql.SQL("body" if self.encoding == "base64" else "body::text"),
            body_max=BODY_MAX,
        )

    @contextlib.contextmanager
    def transaction(self) -> Iterator[None]:
        with self.connection.transaction(), self._cursors:
            self.connection.execute(SETTINGS)
            yield

    def keep_alive(self) -> None:
        """Call it often during long work in a transaction, which PostgreSQL would otherwise end."""
        if time.monotonic() - self._kept_alive > 1:
            self.connection.execute("SELECT")
            self._kept_alive = time.monotonic()

    def _value(self, query: sql.Composed | str, *values: object) -> Any:
        return self.connection.execute(query, values).fetchall()[0][0]

    def _stream(self, query: sql.Composed | str, *values: object) -> Iterator[tuple[Any, ...]]:
        cursor = self._cursors.enter_context(self.connection.cursor(f"lethe_{next(self._cursor_numbers)}"))
        cursor.itersize = FETCH_ROWS
        return iter(cursor.execute(query, values))

    def _column_types(self) -> dict[str, str]:
        query = """SELECT attname, format_type(atttypid, -1) FROM pg_attribute
                   WHERE attrelid = to_regclass('lethe_messages') AND attnum > 0 AND NOT attisdropped"""
        types: dict[str, str] = {name: kind for name, kind in self.connection.execute(query)}
        if not types:
            raise Refusal(f"the database {self.connection.info.dbname} has no view lethe_messages")
        if missing := [name for name in COLUMNS if name not in types]:
            raise Refusal(f"the view lethe_messages lacks these columns: {', '.join(missing)}")
        if unknown := [name for name in types if name not in (*COLUMNS, "edited_at")]:
            raise Refusal(
                f"these columns of lethe_messages would not move, so put them into body: {', '.join(unknown)}"
            )
        for name in ("sent_at", "edited_at"):
            if name in types and types[name] != "timestamp with time zone":
                raise Refusal(
                    f"{name} of lethe_messages is {types[name]}, but must be timestamptz: "
                    "convert it with AT TIME ZONE or to_timestamp()"
                )
        if types["body"] not in ENCODINGS:
            raise Refusal(f"body of lethe_messages is {types['body']}, but must be text, json, jsonb or bytea")
        return types

    def is_set_up(self) -> bool:
        return bool(self._value("SELECT to_regclass('lethe_move') IS NOT NULL"))

    def is_up_to_date(self) -> bool:
        """The setup of version 0.2.0 gave lethe_move no key."""
        return bool(self._value("SELECT EXISTS (SELECT FROM pg_index WHERE indrelid = to_regclass('lethe_move'))"))

    def set_up(self) -> None:
        self.connection.execute(self._messages, [None])  # fails if it is not allowed, or if `position` has no order
        self.connection.execute(BRIEF_WAIT)
        tables = "ALTER TABLE lethe_move ADD PRIMARY KEY (is_finished)" if self.is_set_up() else TABLES
        for text in tables, LOCK:
            self.connection.execute(
                sql.SQL(text).format(room=sql.SQL(self.types["room"]), id=sql.SQL(self.types["id"]))
            )

    def publications(self) -> list[str]:
        """Those that have the tables of the move."""
        query = "SELECT DISTINCT pubname FROM pg_publication_tables WHERE tablename = 'lethe_rooms' ORDER BY 1"
        return [name for (name,) in self.connection.execute(query)]

    def cluster(self) -> str | None:
        cluster: str | None = self._value("SELECT cluster FROM lethe_move")
        return cluster

    def save_cluster(self, cluster: str) -> None:
        self.connection.execute("UPDATE lethe_move SET cluster = %s", [cluster])

    def has_room_in_both(self) -> bool:
        return bool(self._value("SELECT EXISTS (SELECT FROM lethe_rooms WHERE store = 'both')"))

    def has_messages(self) -> bool:
        return bool(self._value("SELECT EXISTS (SELECT FROM lethe_messages)"))

    def rooms(self, only: str | None) -> Iterator[Room]:
        """Yields the rooms that have been locked but have no messages, and then the others. The former can give up
        channels that the latter need."""
        query = sql.SQL(ROOMS).format(filter=sql.SQL("" if only is None else "WHERE room = %s"))
        return map(Room._make, self._stream(query, *([] if only is None else [only, only])))

    def channel_of(self, room: str) -> str | None:
        query = sql.SQL("SELECT lethe_channel(%s::{})").format(sql.SQL(self.types["room"]))
        channel: str | None = self._value(query, room)
        return channel

    def messages(self, room: str) -> Iterator[Row]:
        return (Row(*values) for values in self._stream(self._messages, room))

    def is_empty(self, room: str) -> bool:
        return not self._value("SELECT EXISTS (SELECT FROM lethe_messages WHERE room = %s)", room)

    def first_time(self, room: str) -> int | None:
        query = """SELECT floor(extract(epoch FROM min(sent_at)) * 1000)::bigint FROM lethe_messages
                   WHERE room = %s AND isfinite(sent_at)"""
        first: int | None = self._value(query, room)
        return first

    def has_begun_anew(self, room: str) -> bool:
        """Whether messages of the room have been in Lethe, but none of those that it has now."""
        query = """SELECT EXISTS (SELECT FROM lethe_seqs WHERE room = %s)
                   AND NOT EXISTS (SELECT FROM lethe_messages JOIN lethe_seqs USING (room, id) WHERE room = %s)"""
        return bool(self._value(query, room, room))

    def first_unreadable(self, room: str) -> str | None:
        """Returns the id of the first message for which the view fails. PostgreSQL's error does not name a row."""

        def fails(count: int) -> bool:
            # The limit matters in a view with a window function, which computes a row before the filter sees it.
            query = "SELECT m::text FROM lethe_messages m WHERE room = %s AND id::text = ANY(%s) LIMIT %s"
            try:
                with self.transaction():
                    for _ in self._stream(query, room, ids[:count], count):
                        pass
            except psycopg.DataError:
                return True
            return False

        with self.transaction():
            query = 'SELECT id::text FROM lethe_messages WHERE room = %s AND id IS NOT NULL ORDER BY "position"'
            ids: list[str] = [key for (key,) in self._stream(query, room)]
        at = bisect.bisect_left(range(1, len(ids) + 1), True, key=fails)
        return ids[at] if at < len(ids) else None

    def lock(self, room: str) -> State:
        """Stops the writes to a room until the transaction ends."""
        self.connection.execute(WATCH_CLIENT)
        self.connection.execute("SELECT FROM lethe_lock(%s)", [room])
        query = "SELECT store, channel, copy_after, old_channels, old_ends FROM lethe_rooms WHERE room = %s"
        return State(*self.connection.execute(query, [room]).fetchall()[0])

    def save(self, room: str, state: State) -> None:
        query = """UPDATE lethe_rooms SET (store, channel, copy_after, old_channels, old_ends) = (%s, %s, %s, %s, %s)
                   WHERE room = %s"""
        self.connection.execute(query, [*state, room])

    def forget(self, room: str) -> None:
        self.forget_seqs(room)
        self.connection.execute("DELETE FROM lethe_rooms WHERE room = %s", [room])

    def finish(self) -> None:
        """From now on, a new room begins in Lethe. Returns when no transaction can still create one in PostgreSQL."""
        self.connection.execute(BRIEF_WAIT)
        self.connection.execute("LOCK TABLE lethe_move; UPDATE lethe_move SET is_finished = true")

    def seqs(self, room: str) -> Iterator[tuple[Any, ...]]:
        return self._stream("SELECT id::text, seq FROM lethe_seqs WHERE room = %s", room)

    def has_seq(self, room: str, message: str) -> bool:
        return bool(self._value("SELECT EXISTS (SELECT FROM lethe_seqs WHERE room = %s AND id = %s)", room, message))

    def save_seqs(self, room: str, seqs: Sequence[tuple[str, int]]) -> None:
        query = sql.SQL(
            """INSERT INTO lethe_seqs SELECT %s, id::{}, seq FROM unnest(%s::text[], %s::bigint[]) AS pairs (id, seq)
               ON CONFLICT (room, id) DO UPDATE SET seq = excluded.seq"""
        ).format(sql.SQL(self.types["id"]))
        self.connection.execute(query, [room, [pair[0] for pair in seqs], [pair[1] for pair in seqs]])

    def forget_seqs(self, room: str, after: int = -1) -> None:
        self.connection.execute("DELETE FROM lethe_seqs WHERE room = %s AND seq > %s", [room, after])
