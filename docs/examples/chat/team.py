# SPDX-License-Identifier: Apache-2.0
"""What Lethe does not store: users, sessions, rooms, members and read marks, in SQLite. It has no text of a message."""
import contextlib
import hashlib
import hmac
import secrets
import sqlite3
import time

SESSION_SECONDS = 30 * 86_400
SCHEMA = """
CREATE TABLE IF NOT EXISTS users (id TEXT PRIMARY KEY, name TEXT UNIQUE COLLATE NOCASE, password_hash BLOB);
CREATE TABLE IF NOT EXISTS sessions (hash BLOB PRIMARY KEY, user TEXT REFERENCES users ON DELETE CASCADE, ends_at);
CREATE TABLE IF NOT EXISTS rooms (id TEXT PRIMARY KEY, name TEXT, owner TEXT);
CREATE TABLE IF NOT EXISTS members (
    room TEXT REFERENCES rooms, user TEXT REFERENCES users ON DELETE CASCADE, read_seq INTEGER DEFAULT 0,
    PRIMARY KEY (room, user));
CREATE TABLE IF NOT EXISTS feed (id INTEGER PRIMARY KEY, cursor TEXT);
"""


def new_id(kind):
    """Ids are random, because Lethe can keep the name of a channel or a sender after an erasure."""
    return f"{kind}-{secrets.token_hex(8)}"


def password_hash(user, password):
    return hashlib.scrypt(password.encode(), salt=user.encode(), n=2**14, r=8, p=1)


def session_hash(session):
    return hashlib.sha256(session.encode()).digest()


class Team:
    """Threads can share it. `user` and `room` are ids."""

    def __init__(self, path):
        self.path = path
        with self.transaction() as database:
            database.executescript(SCHEMA)

    @contextlib.contextmanager
    def transaction(self):
        with contextlib.closing(sqlite3.connect(self.path, timeout=30)) as database, database:
            database.row_factory = sqlite3.Row
            database.execute("PRAGMA foreign_keys = ON")
            yield database

    def query(self, statement, *values):
        with self.transaction() as database:
            return [dict(row) for row in database.execute(statement, values)]

    # Users

    def add_user(self, name, password):
        user = new_id("user")
        self.query("INSERT INTO users VALUES (?, ?, ?)", user, name, password_hash(user, password))
        return user

    def names(self):
        """Returns the name of each user, by id."""
        return {row["id"]: row["name"] for row in self.query("SELECT id, name FROM users ORDER BY name")}

    def sign_in(self, name, password):
        """Returns a new session, or None."""
        rows = self.query("SELECT id, password_hash FROM users WHERE name = ?", name)
        if not rows or not hmac.compare_digest(rows[0]["password_hash"], password_hash(rows[0]["id"], password)):
            return None
        session, ends_at = secrets.token_hex(32), time.time() + SESSION_SECONDS
        self.query("INSERT INTO sessions VALUES (?, ?, ?)", session_hash(session), rows[0]["id"], ends_at)
        return session

    def sign_out(self, session):
        self.query("DELETE FROM sessions WHERE hash = ? OR ends_at < ?", session_hash(session), time.time())

    def user_of(self, session):
        """The join ends the sessions of a user whom a program without foreign keys has deleted, such as sqlite3."""
        rows = self.query(
            "SELECT user FROM sessions JOIN users ON user = id WHERE hash = ? AND ends_at > ?",
            session_hash(session),
            time.time(),
        )
        return rows[0]["user"] if rows else None

    # Rooms

    def save_room(self, room, name, owner, members):
        """Creates a room, or changes its name and members. The owner is always a member."""
        members = {owner, *members}
        with self.transaction() as database:
            database.execute(
                "INSERT INTO rooms VALUES (?, ?, ?) ON CONFLICT DO UPDATE SET name = excluded.name", (room, name, owner)
            )
            old = {row["user"] for row in database.execute("SELECT user FROM members WHERE room = ?", (room,))}
            for user in old - members:
                database.execute("DELETE FROM members WHERE room = ? AND user = ?", (room, user))
            for user in members - old:
                database.execute("INSERT INTO members (room, user) VALUES (?, ?)", (room, user))

    def rooms_of(self, user):
        """Returns {id: room}. A room has `id`, `name`, `owner` and the user's `read_seq`."""
        rows = self.query("SELECT rooms.*, read_seq FROM rooms JOIN members ON room = id WHERE user = ?", user)
        return {row["id"]: row for row in rows}

    def members_of(self, room):
        return [row["user"] for row in self.query("SELECT user FROM members WHERE room = ?", room)]

    def mark_read(self, room, user, seq):
        self.query("UPDATE members SET read_seq = max(read_seq, ?) WHERE room = ? AND user = ?", seq, room, user)

    # The place of the Cleaner in the feed

    def cursor(self):
        return self.query("SELECT max(cursor) AS cursor FROM feed")[0]["cursor"]

    def save_cursor(self, cursor):
        self.query("REPLACE INTO feed VALUES (1, ?)", cursor)
