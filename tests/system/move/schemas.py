# SPDX-License-Identifier: Apache-2.0
"""Chats as they really are: with dependent tables, rooms and ids that go and return, phones, and replication. These
tests run with the system's PostgreSQL, and with the newest one."""
import contextlib
import pathlib
import re
import uuid
from collections.abc import Callable
from typing import Any

from tests.lib import PATIENCE, ROOT, Failure, check, equal, free_port, run, wait_until

from . import golang
from .cases import add_row, small_chat
from .chat import DROP, KEY_ANEW, REACTIONS, Chat, connect, lethe, psycopg

Servers = Any
CHANNEL = "CREATE FUNCTION lethe_channel(room {}) RETURNS text RETURN '2/room-' || room;"


def chat_with(servers: Servers, schema: str) -> Chat:
    return type("OwnChat", (Chat,), {"SCHEMA": schema})(servers.ports, [servers.node])  # type: ignore[no-any-return]


def bodies(chat: Chat, channel: str) -> list[Any]:
    return [one["payload"] for one in chat.lethe.history(channel)]


def test_the_mover_uses_only_public_names_of_the_client() -> None:
    code = "".join(path.read_text(encoding="utf-8") for path in pathlib.Path(ROOT, "scripts", "mover").glob("*.py"))
    equal(set(re.findall(r"(?m)^\s*(?:from|import) (lethe\S*)", code)), {"lethe"})


# ---- tables that depend on the messages ----------------------------------------------------------
def test_reactions_outlive_the_finish_and_go_with_their_messages(servers: Servers) -> None:
    with small_chat(servers, (1, 2, 3), is_moved=True) as chat:
        chat.sql("CREATE TABLE reactions (message bigint REFERENCES messages ON DELETE CASCADE)")
        chat.sql("INSERT INTO reactions SELECT id FROM messages")
        named = ["the table reactions refers to messages with the foreign key reactions_message_fkey"]
        chat.mover("check", says=named)
        for words in [], ["--room", "1"]:
            chat.mover("finish", "--yes", *words, code=1, says=named)
        equal(set(chat.stores().values()), {"both"})

        before, after = KEY_ANEW.split(";", 1)
        chat.sql(before)
        chat.mover("finish", "--yes", says=["all rooms are in Lethe"])
        chat.sql(after)
        key = chat.do("send", 1, "cy", "new")
        chat.sql("INSERT INTO reactions VALUES (%s, %s, 4)", key, chat.channel(1))
        chat.sql(DROP)
        equal(chat.stores(), {})

        code: dict[str, Any] = {}
        exec(REACTIONS, code)
        store = code["Reactions"](chat.db, chat.lethe)

        def left() -> list[int]:
            chat.lethe.feed(f"reactions-{chat.type}", store, prefix=f"{chat.type}/")
            return [one for (one,) in chat.sql("SELECT message FROM reactions ORDER BY 1")]

        chat.lethe.delete(chat.channel(1), 1)  # before the consumer exists
        equal(left(), [*range(2, 10), key])
        chat.lethe.delete(chat.channel(1), 4)
        equal(left(), [*range(2, 10)])
        job = chat.lethe.start_delete(channel=chat.channel(2), forget_channels=True)
        wait_until(
            lambda: left() == [2, 3, 7, 8, 9] and chat.lethe.job(job["job_id"])["state"] == "done", PATIENCE, "it"
        )
        chat.lethe.remove_consumer(f"reactions-{chat.type}")


def test_a_reaction_follows_its_message_to_another_room(servers: Servers) -> None:
    with small_chat(servers, (1, 2, 3), is_moved=True) as chat:
        chat.sql("CREATE TABLE reactions (message bigint REFERENCES messages)")
        chat.sql("INSERT INTO reactions VALUES (%s), (%s)", add_row(chat, 1), add_row(chat, 3))
        for change in "", "UPDATE messages SET room = 2 WHERE id > 9":
            chat.sql(f"UPDATE lethe_rooms SET store = 'postgres'; {change}")
            chat.mover("move")
        chat.sql(KEY_ANEW)
        wanted = [(10, chat.channel(2), 4), (11, chat.channel(2), 5)]
        equal(chat.sql("SELECT * FROM reactions ORDER BY 1"), wanted)


def test_the_view_reads_a_schema_that_only_its_owner_may_use(servers: Servers) -> None:
    with small_chat(servers) as chat:
        chat.admin.execute(
            """CREATE SCHEMA auth; CREATE TABLE auth.users (id text); DROP VIEW lethe_messages;
               CREATE VIEW lethe_messages AS SELECT room, m.id, m.id AS position, sender, sent_at, body
               FROM messages m LEFT JOIN auth.users u ON u.id = sender;
               GRANT SELECT ON lethe_messages TO chat"""
        )
        chat.sql("CREATE TABLE reactions (message bigint REFERENCES messages)")
        chat.mover("check", says=["reactions_message_fkey", "6 messages in 2 rooms can move"])
        chat.sql("DROP TABLE reactions")
        chat.mover("finish", "--yes", says=["all rooms are in Lethe"])


def test_only_keys_to_the_messages_keep_a_move_from_finishing(servers: Servers) -> None:
    schema = """
        CREATE TABLE users (id int PRIMARY KEY);
        CREATE TABLE streams (id int PRIMARY KEY, newest int);
        CREATE TABLE members (person int REFERENCES users, stream int REFERENCES streams);
        CREATE SCHEMA "Old";
        CREATE TABLE "Old"."Notes" (
            id int PRIMARY KEY, stream int REFERENCES streams, author int REFERENCES users, at timestamptz, words text,
            answers int REFERENCES "Old"."Notes") PARTITION BY RANGE (id);
        CREATE TABLE early PARTITION OF "Old"."Notes" FOR VALUES FROM (0) TO (100);
        CREATE TABLE archive (LIKE early INCLUDING ALL);
        ALTER TABLE streams ADD CONSTRAINT newest FOREIGN KEY (newest) REFERENCES "Old"."Notes";
        CREATE TABLE flags (note int CONSTRAINT flagged REFERENCES "Old"."Notes" DEFERRABLE INITIALLY DEFERRED);
        CREATE TABLE files (note int CONSTRAINT attached REFERENCES early);
        CREATE TABLE stars (note int CONSTRAINT starred REFERENCES archive);
        CREATE TRIGGER indexer BEFORE UPDATE ON early FOR EACH ROW EXECUTE FUNCTION
            suppress_redundant_updates_trigger();
        CREATE VIEW unread AS SELECT id FROM "Old"."Notes";
        CREATE VIEW notes AS SELECT words, at, author, stream, id FROM "Old"."Notes";
        CREATE VIEW everything AS TABLE notes UNION ALL SELECT words, at, author, stream, id FROM archive;
        CREATE FUNCTION hidden() RETURNS SETOF notes LANGUAGE sql AS 'TABLE notes';
        INSERT INTO users VALUES (1); INSERT INTO streams VALUES (1);
        INSERT INTO early VALUES (1, 1, 1, '2020-01-01', 'hello');"""
    view = """DROP VIEW IF EXISTS lethe_messages; CREATE VIEW lethe_messages AS
              SELECT s.id AS room, {} AS id, n.id AS position, u.id AS sender, at AS sent_at, words || '%' AS body
              FROM {} n JOIN streams s ON s.id = stream LEFT JOIN users u ON u.id = author;"""
    with chat_with(servers, schema + view.format("n.id", "notes") + CHANNEL.format("int")) as chat:
        chat.mover("setup")

        def keys(*words: str, says: tuple[str, ...] = ()) -> set[str]:
            return set(re.findall(r"foreign key (\w+)", chat.mover("finish", "--yes", *words, code=1, says=says)))

        wanted = {"newest", "flagged", "attached"}
        equal(keys(says=("the view unread will", "the trigger indexer will")), wanted)
        chat.sql(view.format("n.id + 0", "notes"))
        equal(keys(), wanted)
        chat.sql(view.format("n.id", "hidden()"))
        equal(keys(says=("--table",)), set())
        chat.sql(view.format("n.id", "everything"))
        check(keys(says=("--table",)) > wanted | {"starred"})
        equal(keys("--table", "notes", "--table", "archive"), wanted | {"starred"})
        chat.mover("finish", "--yes", "--table", "nots", code=3, says=["does not exist"])
        equal(chat.stores(), {})

        chat.sql(view.format("n.id", "notes") + "DROP TABLE flags, files; ALTER TABLE streams DROP newest")
        chat.mover("finish", "--yes", says=["all rooms are in Lethe"])


# ---- rooms and ids that go and return ------------------------------------------------------------
ASSISTANT = """
    CREATE TABLE chats (id int PRIMARY KEY, owner text);
    CREATE TABLE turns (id text, chat int REFERENCES chats ON DELETE CASCADE, at timestamptz, parts json);
    CREATE VIEW lethe_messages AS
    SELECT chat AS room, t.id, rank() OVER (PARTITION BY chat ORDER BY at) AS position, owner AS sender, at AS sent_at,
           parts AS body
    FROM turns t LEFT JOIN chats c ON c.id = chat;
    CREATE FUNCTION lethe_channel(room int) RETURNS text LANGUAGE plpgsql AS $$
    DECLARE name text;
    BEGIN SELECT '2/' || owner || '/' || id INTO STRICT name FROM chats WHERE id = room; RETURN name; END $$"""


def turn(chat: Chat, room: int, owner: str | None, key: str, parts: str = '"text"') -> None:
    chat.sql("INSERT INTO chats VALUES (%s, %s) ON CONFLICT DO NOTHING", room, owner)
    chat.sql("SELECT lethe_lock(%s)", room)
    chat.sql("INSERT INTO turns VALUES (%s, %s, clock_timestamp(), %s)", key, room, parts)


def test_conversations_go_and_return(servers: Servers) -> None:
    with chat_with(servers, ASSISTANT) as chat:
        chat.mover("setup")
        for room, owner in enumerate(["ann", "ann", "eve", "ann", "ann"], 1):
            turn(chat, room, owner, "a")
        chat.mover("move", says=["5 in both"])

        turn(chat, 6, "ann", "a")  # goes before its first move
        turn(chat, 7, "ann", "a")
        turn(chat, 8, None, "a")  # has no channel
        chat.lethe.erase("eve", own_prefix=f"{chat.type}/eve/")
        chat.sql("UPDATE lethe_rooms SET store = 'postgres' WHERE room IN (4, 5)")
        chat.sql("DELETE FROM chats WHERE id BETWEEN 2 AND 6")
        turn(chat, 4, "ann", "a")
        turn(chat, 5, "bob", "b")
        chat.sql("INSERT INTO turns VALUES ('lost', NULL, now(), '1')")
        problems = [
            "room 8: lethe_channel() returns NULL",
            "room NULL: lethe_messages has 1 message whose room is NULL",
        ]
        chat.mover("move", code=1, says=[*problems, "moved 3 rooms, 2 failed"])
        names = {1: "ann/1", 4: "ann/4", 5: "bob/5", 7: "ann/7"}
        wanted = {room: f"{chat.type}/{name}" for room, name in names.items()}
        equal(dict(chat.sql("SELECT room, channel FROM lethe_rooms WHERE store = 'both'")), wanted)
        equal((set(chat.stores()), set(chat.in_lethe())), ({*names, 8}, {*names}))
        equal(chat.sql("SELECT room, seq FROM lethe_seqs ORDER BY 1"), [(1, 1), (4, 2), (5, 1), (7, 1)])

        turn(chat, 2, "ann", "a")  # returns with the same id and text, after the move has forgotten it
        chat.sql("DELETE FROM chats WHERE id IN (7, 8); DELETE FROM turns WHERE chat IS NULL")
        chat.mover("finish", "--yes", says=["all rooms are in Lethe"])
        equal((set(chat.stores()), set(chat.in_lethe())), ({1, 2, 4, 5}, {1, 2, 4, 5}))

        chat.sql("INSERT INTO chats VALUES (9, NULL); SELECT lethe_lock(9); UPDATE chats SET owner = 'cy' WHERE id = 9")
        equal(chat.sql("SELECT * FROM lethe_lock(9)"), [("lethe", f"{chat.type}/cy/9")])


def test_a_new_room_takes_the_channel_of_a_deleted_one(servers: Servers) -> None:
    with small_chat(servers, (2, 11)) as chat:
        chat.sql(
            f"CREATE OR REPLACE FUNCTION lethe_channel(room bigint) RETURNS text RETURN '{chat.type}/' || room % 10"
        )
        chat.mover("move")
        chat.sql("DELETE FROM messages WHERE room = 11")
        chat.do("send", 1, "ann", "again")
        chat.mover("move", says=["emptied 1 channel", "2 in both"])
        equal(chat.check_equal(), 4)


def test_a_message_is_sent_again_under_its_old_id(servers: Servers) -> None:
    """with the same text or another, and whether or not its delete has reached Lethe"""
    again = "INSERT INTO messages (id, room, sender, sent_at, body) VALUES (%s, %s, 'ann', %s, %s)"
    with small_chat(servers, range(1, 7), is_moved=True) as chat:
        for room in range(1, 7):
            if room > 2:
                chat.do("delete", room, 3 * room - 2)
            chat.sql("DELETE FROM messages WHERE id = %s", 3 * room - 2)
            chat.sql(again, 3 * room - 2, room, "2020-01-01" if room == 6 else "now", "sécret" if room % 2 else "other")
        chat.do("send", 5, "bob", "overtakes it")
        chat.sql("UPDATE lethe_rooms SET store = 'postgres'")
        lines = chat.mover("move", code=1).splitlines()[:-1]
        equal(lines, ["room 5: missing in Lethe: id 13", "room 6: deleted or erased only in Lethe: id 16"])

        chat.sql("DELETE FROM lethe_seqs WHERE id = 16")  # the user has undone the delete
        for room in 5, 6:
            chat.mover("move", "--room", room, "--channel", chat.channel(f"{room}-b"))
        chat.do("edit", 3, 7, "edited")
        chat.do("delete", 4, 10)
        equal((chat.check_equal(), set(chat.stores().values())), (18, {"both"}))


# ---- values --------------------------------------------------------------------------------------
def test_no_impossible_value_is_repaired(servers: Servers) -> None:
    schema = """
        CREATE TABLE posts (id text, place text, author text DEFAULT 'ann', created bigint, edited float8);
        INSERT INTO posts (id, place, created, edited) SELECT n, n, 1760000000123, edited
        FROM unnest(ARRAY[0, 1760000000123, 'infinity', '-infinity', 1760000000124, NULL]::float8[])
             WITH ORDINALITY AS edits (edited, n);
        INSERT INTO posts VALUES ('7', '7', 'ann', 0), ('', '8', 'ann', 1760000000123);
        CREATE VIEW lethe_messages AS SELECT place AS room, id, created AS position, author AS sender,
            to_timestamp(created / 1000.0) AS sent_at, to_timestamp(edited / 1000) AS edited_at, id AS body
        FROM posts;"""
    with chat_with(servers, schema + CHANNEL.format("text")) as chat:
        chat.mover("setup")
        said = chat.mover("move", code=1, says=[f"room {room}: edited_at is" for room in "1234"])
        equal(re.findall(r"(?m)^room (\d)", said), list("123478"), said)
        found = [
            (one["payload"], one["timestamp"], one["version"]) for one in chat.lethe.export(prefix=f"{chat.type}/")
        ]
        equal(sorted(found), [("5", 1760000000123, 2), ("6", 1760000000123, 1)])


def test_the_message_that_breaks_the_view_is_named(servers: Servers) -> None:
    view = """DROP VIEW lethe_messages; CREATE VIEW lethe_messages AS
              SELECT chat AS room, id, {} AS position, 'ann'::text AS sender, at AS sent_at,
                     {}('parts', parts{}) AS body FROM turns"""
    with chat_with(servers, ASSISTANT) as chat:
        chat.mover("setup")
        for key in "edcba":
            turn(chat, 1, "ann", key, r'"sécret\u0000"' if key in "cb" else "1")
        turn(chat, 2, "ann", "z")
        for position in "at", "rank() OVER (PARTITION BY chat ORDER BY at)":
            chat.sql(view.format(position, "jsonb_build_object", "::jsonb"))
            said = chat.mover("move", code=1, says=["room 1: PostgreSQL: ", "first at id c\n", "1 in both"])
            check("sécret" not in said, said)
        chat.sql(view.format("at", "json_build_object", ""))
        chat.mover("move", says=["2 in both"])
        equal(bodies(chat, f"{chat.type}/ann/1")[2], {"parts": "sécret\0"})


# ---- phones --------------------------------------------------------------------------------------
def check_dual_writes(chat: Chat, do: Callable[..., int]) -> None:
    def send_twice(room: int, body: str, **options: str) -> tuple[int, uuid.UUID]:
        first = do("send", room, "ann", body, key := uuid.uuid4(), **options)
        equal(do("send", room, "ann", body, key), first)
        return first, key

    def lose_the_commit(room: int) -> None:
        chat.sql("ALTER TABLE lethe_seqs ADD CONSTRAINT fails CHECK (false) NOT VALID")
        key = uuid.uuid4()
        with contextlib.suppress(Failure, psycopg.IntegrityError):
            do("send", room, "ann", "reaches only Lethe", key)
        chat.sql("ALTER TABLE lethe_seqs DROP CONSTRAINT fails")
        equal(bodies(chat, chat.channel(room))[-1], "reaches only Lethe")
        do("send", room, "bob", "meanwhile")
        do("send", room, "ann", "reaches only Lethe", key)

    before, before_key = send_twice(1, "before the move")
    chat.mover("move")
    edited, edited_key = send_twice(1, "in both")
    do("edit", 1, edited, "edited")
    do("delete", 1, before)
    lose_the_commit(1)
    send_twice(2, "in an outage", server=f"127.0.0.1:{free_port()}")
    do("delete_room", 3)
    equal(chat.stores(), {1: "both", 2: "postgres"})
    chat.mover("move")
    equal(chat.check_equal(), 10)

    chat.mover("finish", "--yes")
    equal(do("send", 1, "ann", "before the move", before_key), before)
    equal(do("send", 1, "ann", "in both", edited_key), edited)
    do("edit", 3, send_twice(3, "in Lethe")[0], "new")
    lose_the_commit(3)
    do("delete_room", 2)
    wanted = ["reaches only Lethe", "meanwhile"]
    found = [bodies(chat, chat.channel(room)) for room in (1, 2, 3)]
    equal(found, [["sécret"] * 3 + ["edited", *wanted], [], ["new", *wanted]])
    chat.mover("compare")


def test_a_phone_repeats_its_sends_to_python(servers: Servers) -> None:
    def do(action: str, *values: Any, server: str | None = None) -> Any:
        with lethe.Client(server or chat.environment["LETHE_SERVER"], retry_for=0) as client:
            return chat.application[action](chat.db, client, *values)

    with small_chat(servers, (1, 2, 3)) as chat:
        check_dual_writes(chat, do)


def test_a_phone_repeats_its_sends_to_go(servers: Servers) -> None:
    with small_chat(servers, (1, 2, 3)) as chat:
        check_dual_writes(chat, golang.calls_of(chat))


# ---- settings of PostgreSQL ----------------------------------------------------------------------
def test_a_move_reaches_a_logical_replica(servers: Servers) -> None:
    with Chat(servers.ports, [servers.node]) as chat, Chat(servers.ports, [servers.node]) as replica:
        add_row(chat, 1)
        chat.admin.execute("CREATE PUBLICATION everything FOR ALL TABLES")
        chat.admin.execute("SELECT pg_create_logical_replication_slot('replica', 'pgoutput')")
        source = f"host=127.0.0.1 port={chat.direct_port} user=admin dbname={chat.database}"
        subscribe = (
            f"CREATE SUBSCRIPTION replica CONNECTION '{source}' PUBLICATION everything WITH (create_slot = false)"
        )
        replica.admin.execute(subscribe)
        replica.callback(replica.admin.execute, "DROP SUBSCRIPTION replica")

        chat.mover("setup", says=["the publication everything has the tables of the move"])
        tables = "-s -t lethe_rooms -t lethe_seqs -t lethe_move".split()
        dump = run([f"{servers.programs}/pg_dump", *tables], **chat.environment)[1]
        with connect(replica.port, replica.database) as db:
            db.execute(re.sub(r"(?m)^\\.*", "", dump))  # without the commands of psql
        replica.admin.execute("ALTER SUBSCRIPTION replica REFRESH PUBLICATION")

        chat.do("send", 2, "ann", "goes")
        chat.mover("move")
        chat.do("delete_room", 2)
        chat.mover("finish", "--yes", says=["the publication everything will see no new messages"])
        state = "SELECT is_finished, room, store FROM lethe_move, lethe_rooms"
        wait_until(lambda: replica.sql(state) == [(True, 1, "lethe")], PATIENCE, "the replica")


def test_the_tables_of_an_older_setup_get_their_key(servers: Servers) -> None:
    with small_chat(servers, is_moved=True) as chat:
        chat.sql("ALTER TABLE lethe_move DROP CONSTRAINT lethe_move_pkey")
        chat.admin.execute("CREATE PUBLICATION everything FOR ALL TABLES")
        chat.mover("finish", "--yes", code=3, says=["setup' again"])
        equal(set(chat.stores().values()), {"both"})
        chat.mover("setup")
        chat.mover("finish", "--yes", says=["all rooms are in Lethe"])


def test_the_time_limits_of_the_role_are_lifted(servers: Servers) -> None:
    limits = "('statement_timeout', 'transaction_timeout')"  # the second since version 17
    with small_chat(servers) as chat:
        for (name,) in chat.sql(f"SELECT name FROM pg_settings WHERE name IN {limits}"):
            chat.sql(f"ALTER ROLE chat IN DATABASE {chat.database} SET {name} = '1h'")
        chat.sql(
            f"""DROP VIEW lethe_messages; CREATE VIEW lethe_messages AS
                SELECT room, id, id AS position, sender, sent_at,
                       (SELECT max(setting) FROM pg_settings WHERE name IN {limits}) AS body FROM messages"""
        )
        chat.mover("move")
        equal(bodies(chat, chat.channel(1)), ["0"] * 3)
