# SPDX-License-Identifier: Apache-2.0
"""A chat in a real PostgreSQL, with the view and the application of docs/guides/move.md, or with another schema."""
import contextlib
import glob
import itertools
import os
import pwd
import shutil
import signal
import sys
import tempfile

from tests.lib import PATIENCE, ROOT, MissingTool, background, check, equal, free_port, run, wait_until
from tests.lib.guides import blocks_of

sys.path.insert(0, os.path.join(ROOT, "api", "clients", "python"))
try:
    import psycopg

    import lethe
except ImportError:
    psycopg = lethe = None

MOVER = os.path.join(ROOT, "scripts", "move-rooms")
TABLE, VIEW, SENDS, DROP, KEY_ANEW = blocks_of("move.md", "sql")
APPLICATION, ANSWERS, FINISHED, REACTIONS = blocks_of("move.md", "python")
numbers = itertools.count()


def programs_of_postgresql(is_newest):
    root = os.path.join(os.environ.get("SERVERS", f"{ROOT}/build/servers"), "postgresql-newest") if is_newest else ""
    if folders := glob.glob(f"{glob.escape(root)}/usr/lib/postgresql/*/bin"):
        return max(folders)
    raise MissingTool("no PostgreSQL: run scripts/install-deps postgresql" + "-newest" * is_newest)


@contextlib.contextmanager
def servers(programs):
    """Yields the ports of a new PostgreSQL, and of a PgBouncer in front of it that pools transactions."""
    pooler = shutil.which("pgbouncer", path=os.environ["PATH"] + ":/usr/sbin")
    if None in (pooler, psycopg):
        raise MissingTool("no PgBouncer or psycopg: run scripts/install-deps postgresql")

    with tempfile.TemporaryDirectory(prefix="lethe-postgresql-") as folder:
        as_user, port, pooled_port = [], str(free_port()), str(free_port())
        if os.getuid() == 0:  # both refuse to run as root
            user = pwd.getpwuid(65534)
            os.chown(folder, user.pw_uid, user.pw_gid)
            as_user = ["setpriv", f"--reuid={user.pw_uid}", f"--regid={user.pw_gid}", "--clear-groups"]
        run([*as_user, f"{programs}/initdb", "-D", folder, "-U", "admin", "-N", "--locale=C", "-E", "UTF8"], cwd="/")
        with open(f"{folder}/pgbouncer.ini", "w", encoding="utf-8") as file:
            file.write(
                f"[databases]\n* = host=127.0.0.1 port={port} user=chat\n[pgbouncer]\nlisten_addr = 127.0.0.1\n"
                f"listen_port = {pooled_port}\nunix_socket_dir =\nauth_type = any\npool_mode = transaction\n"
                "server_round_robin = 1\n"
            )

        def is_ready(port):
            words = [f"{programs}/pg_isready", "-h", "127.0.0.1", "-p", port, "-U", "admin", "-d", "postgres"]
            return run(words, may_fail=True)[0] == 0

        server = [f"{programs}/postgres", "-D", folder, "-k", "", "-h", "127.0.0.1", "-p", port, "-F"]
        server += ["--wal_level=logical", "--wal_retrieve_retry_interval=100ms"]
        with background([*as_user, *server], cwd="/") as process, contextlib.ExitStack() as stack:
            stack.callback(process.send_signal, signal.SIGINT)  # after SIGTERM, it would wait for its clients
            wait_until(lambda: is_ready(port), PATIENCE, "PostgreSQL")
            with connect(port, "postgres", "admin") as admin:
                admin.execute("CREATE ROLE chat LOGIN")
            with background([*as_user, pooler, f"{folder}/pgbouncer.ini"], cwd="/"):
                wait_until(lambda: is_ready(pooled_port), PATIENCE, "PgBouncer")
                yield port, pooled_port


def connect(port, database, user="chat"):
    options = {"autocommit": True, "prepare_threshold": None, "client_encoding": "UTF8"}
    return psycopg.connect(host="127.0.0.1", port=port, dbname=database, user=user, **options)


class Chat(contextlib.ExitStack):
    """A new database with the guide's table, for a `with` block. Its channels have a type of their own."""

    SCHEMA = TABLE + VIEW + SENDS
    CODE = APPLICATION + ANSWERS
    # Ids and times have different orders, and many messages share a time. Some have no sender, or are deleted.
    FILL = r"""
        INSERT INTO messages (room, sender, sent_at, edited_at, deleted_at, body)
        SELECT 1 + CASE WHEN n <= {rooms} THEN n - 1 ELSE floor({rooms} * random() ^ 2) END,
               'usér ' || nullif(n % 97, 0), at, CASE WHEN n % 9 = 0 THEN at + '1h' END,
               CASE WHEN n > {messages} THEN now() END, n || E' "quoted"\\ \n\tgrüße {emoji}'
        FROM (SELECT n, timestamptz '2020-01-01' + floor(random() * 5000) * interval '1h 1001us' AS at
              FROM generate_series(1, {messages} * 21 / 20) n) times"""
    # What users see, without the view.
    VISIBLE = """SELECT room, id, coalesce(sender, 'unknown'), floor(extract(epoch FROM sent_at) * 1000)::bigint, body
                 FROM messages WHERE deleted_at IS NULL ORDER BY room, sent_at, id"""

    def __init__(self, ports, nodes, encoding="UTF8", is_pooled=False):
        super().__init__()
        self.type, self.encoding = 10 + next(numbers), encoding
        self.database, self.direct_port, self.port = f"chat{self.type}", ports[0], ports[is_pooled]
        with connect(self.direct_port, "postgres", "admin") as admin:
            admin.execute(f"CREATE DATABASE {self.database} OWNER chat ENCODING {encoding} TEMPLATE template0")
        self.environment = {"PGHOST": "127.0.0.1", "PGPORT": self.port, "PGUSER": "chat", "PGDATABASE": self.database}
        self.environment["LETHE_SERVER"] = ",".join(node.address for node in nodes)
        self.lethe = self.enter_context(lethe.Client([f"http://{node.address}" for node in nodes]))
        self.db, self.admin = self.connect(), self.enter_context(connect(self.direct_port, self.database, "admin"))
        self.application = {}
        exec(self.CODE, self.application)
        self.sql(self.SCHEMA.replace("'2/", f"'{self.type}/"))

    def connect(self):
        return self.enter_context(connect(self.port, self.database))

    def sql(self, text, *values):
        cursor = self.db.execute(text, values or None)
        return cursor.fetchall() if cursor.description else None

    def fill(self, rooms, messages):
        self.sql(self.FILL.format(rooms=rooms, messages=messages, emoji="🎉" if self.encoding == "UTF8" else "ÿ"))
        self.admin.execute("ANALYZE")

    def payload_of(self, text):
        return text

    def do(self, action, *arguments):
        """Sends, edits or deletes as the application does."""
        return self.application[action](self.db, self.lethe, *arguments)

    def channel(self, room):
        return f"{self.type}/room-{room}"

    def mover(self, *words, code=0, says=(), **environment):
        """Runs move-rooms, checks its exit code and some texts of its output, and returns that."""
        result, out, err = run([MOVER, *words], 20 * PATIENCE, may_fail=True, **self.environment | environment)
        is_right = result == code and all(text in out + err for text in says) and "Traceback" not in err
        check(
            is_right, f"move-rooms {words} exits with {result}; wanted {code} and {says}:\n{out[-2000:]}{err[-2000:]}"
        )
        return out + err

    def stores(self):
        return dict(self.sql("SELECT room, store FROM lethe_rooms"))

    def in_postgresql(self):
        rooms = {}
        for room, key, *message in self.admin.execute(self.VISIBLE):
            rooms.setdefault(room, []).append([str(key), *message])
        return rooms

    def in_lethe(self):
        """All messages of this chat's type. Those in a channel of no room are under the channel's name."""
        rooms, owners = {}, dict(self.sql("SELECT channel, room FROM lethe_rooms"))
        for one in self.lethe.export(prefix=f"{self.type}/"):
            message = [one["client_msg_no"], one["from_uid"], one["timestamp"], one["payload"]]
            rooms.setdefault(owners.get(one["channel"], one["channel"]), []).append(message)
        return rooms

    def check_equal(self):
        """Compares the stores without the mover and the view. Returns the number of messages."""
        wanted, found = self.in_postgresql(), self.in_lethe()
        for room in wanted | found:
            equal((room, found.get(room)), (room, wanted.get(room)))
        return sum(map(len, found.values()))


class OtherChat(Chat):
    """Has uuids, JSON, a table of users, times without a zone, and a counter for ties."""

    SCHEMA = """
        CREATE TABLE users (id serial PRIMARY KEY, name text UNIQUE);
        CREATE TABLE posts (
            key uuid PRIMARY KEY DEFAULT gen_random_uuid(), thread uuid NOT NULL, number bigserial, content jsonb,
            author int REFERENCES users ON DELETE SET NULL, created timestamp NOT NULL);
        CREATE INDEX ON posts (thread);
        INSERT INTO users (name) SELECT 'usér ' || generate_series(1, 96) UNION ALL SELECT 'writer';
        CREATE VIEW lethe_messages AS
        SELECT thread AS room, key AS id, rank() OVER (PARTITION BY thread ORDER BY created, number) AS position,
               coalesce(name, 'gone') AS sender, created AT TIME ZONE 'UTC' AS sent_at, content AS body
        FROM posts LEFT JOIN users ON users.id = author;
        CREATE FUNCTION lethe_channel(uuid) RETURNS text LANGUAGE sql AS $$ SELECT '2/room-' || $1 $$;"""
    SCHEMA += SENDS.replace("bigint", "uuid").replace("nextval('messages_id_seq')", "gen_random_uuid()")
    FILL = r"""
        INSERT INTO posts (thread, author, created, content)
        SELECT md5((CASE WHEN n <= {rooms} THEN n - 1 ELSE floor({rooms} * random() ^ 2) END)::text)::uuid,
               nullif(n % 97, 0), timestamp '2020-01-01' + floor(random() * 500) * interval '1 day',
               jsonb_build_object('text', E'"grüße"\n{emoji}', 'reply_to', NULL,
                                  'n', ARRAY[n, 0.5, 1180591620717411303424])
        FROM generate_series(1, {messages}) n"""
    VISIBLE = """SELECT thread, key, coalesce((SELECT name FROM users WHERE id = author), 'gone'),
                        floor(extract(epoch FROM created) * 1000)::bigint, content
                 FROM posts ORDER BY thread, created, number"""
    CHANGES = {
        "messages SET sent_at = to_timestamp(%s / 1000.0) WHERE id": (
            "posts SET created = to_timestamp(%s / 1000.0) AT TIME ZONE 'UTC' WHERE key"
        ),
        "messages (id, room, sender, body, sent_at) VALUES (%s, %s, %s, %s, clock_timestamp())": (
            "posts (key, thread, author, content, created) "
            "VALUES (%s, %s, (SELECT id FROM users WHERE name = %s), %s, clock_timestamp() AT TIME ZONE 'UTC')"
        ),
        "FROM sent_at": "FROM created",
        "messages SET body = %s, edited_at = clock_timestamp() WHERE id": "posts SET content = %s WHERE key",
        "UPDATE messages SET deleted_at = now() WHERE id": "DELETE FROM posts WHERE key",
        "sender, body]": "sender, json.dumps(body)]",
        "[body, ": "[json.dumps(body), ",
        "import time": "import json, time",
    }
    CODE = APPLICATION
    for old, new in CHANGES.items():
        check(old in CODE, f"move.md no longer has '{old}'")
        CODE = CODE.replace(old, new)

    def payload_of(self, text):
        return {"text": text, "b": None, "a": 1e3}
