# SPDX-License-Identifier: Apache-2.0
"""Small chats: what the mover refuses, what `compare` finds, how rooms are mended, and who waits for a lock."""
import concurrent.futures
import contextlib
import os
import signal
import tempfile
import uuid
from typing import Any

from tests.lib import LETHECTL, LETHED, PATIENCE, Daemon, background, check, equal, free_port, run, wait_until

from .chat import DROP, FINISHED, MOVER, Chat, OtherChat, lethe, psycopg


@contextlib.contextmanager
def small_chat(servers, rooms=(1, 2), is_moved=False, **options):
    """Each room has three messages, by ann, bob and ann. Their ids count from 1 through all rooms."""
    with Chat(servers.ports, [servers.node], **options) as chat:
        for room in rooms:
            for day, sender in enumerate(("ann", "bob", "ann"), 1):
                add_row(chat, room, sender, f"2020-01-0{day}")
        chat.mover("setup")
        if is_moved:
            chat.mover("move")
        yield chat


def add_row(chat, room, sender="ann", time="now"):
    query = "INSERT INTO messages (room, sender, sent_at, body) VALUES (%s, %s, %s, 'sécret') RETURNING id"
    return chat.sql(query, room, sender, time)[0][0]


def check_refused(chat, *texts, code=1, **environment):
    """The refusal comes before the room is locked, which would give it a row, and has no text of a message. All rooms
    that are not named move, unless the command cannot go on. Their rows are removed again."""
    before = chat.in_lethe()
    said = chat.mover("move", code=code, says=texts, **environment)
    check("sécret" not in said)
    rooms = {room for (room,) in chat.admin.execute("SELECT room FROM messages")}
    others = {room for room in rooms if code == 1 and f"room {room}: " not in said}
    equal(chat.stores(), dict.fromkeys(others, "both"))
    equal({room: found for room, found in chat.in_lethe().items() if room not in others}, before)
    for room in others:
        chat.do("delete_room", room)


@contextlib.contextmanager
def stopped_after_a_copy(chat):
    """Yields a mover that has the lock of a room, and has sent its messages."""
    waiting = "SELECT pid FROM pg_locks WHERE NOT granted AND relation = 'lethe_seqs'::regclass"
    with contextlib.ExitStack() as stack, (db := chat.connect()).transaction():
        db.execute("LOCK TABLE lethe_seqs IN SHARE MODE")
        mover = stack.enter_context(background([MOVER, "move"], **chat.environment))
        wait_until(lambda: chat.sql(waiting), PATIENCE, "the mover waits")
        yield mover
        os.killpg(mover.pid, signal.SIGKILL)


# ---- refusals ------------------------------------------------------------------------------------
def test_bad_rows_are_named_before_a_room_is_locked(servers):
    changes = {
        "sender = E'a\\n'": "control characters",
        "sender = repeat('a', 256)": "256 bytes",
        "body = repeat('a', 1048577)": "size limit",
        "body = repeat('a', 9000000)": "body is too large",
        "sent_at = '1970-01-02'": "'timestamp' must be",
        "sent_at = now() + '1 day'": "in the future",
        "sent_at = 'infinity'": "infinite",
        "edited_at = now() + '1 day'": "in the future",
    }
    with small_chat(servers, range(len(changes) + 1)) as chat:
        for room, change in enumerate(changes, 1):
            chat.sql(f"UPDATE messages SET {change} WHERE id = {3 * room + 2}")
        check_refused(chat, f"moved 1 room, {len(changes)} failed")
        for room, (line, text) in enumerate(zip(chat.mover("check", code=1).splitlines(), changes.values()), 1):
            check(line.startswith(f"room {room}: ") and text in line and line.endswith(f"id {3 * room + 2}"), line)


def test_many_bad_rows_get_a_short_report(servers):
    with small_chat(servers) as chat:
        chat.sql(
            """INSERT INTO messages (room, sender, sent_at, body)
               SELECT 1, repeat('a', 300 + n), '2021-01-01', '' FROM generate_series(1, 100) n"""
        )
        equal(len(chat.mover("check", code=1, says=["other causes: id 17, ", "and 80 more"]).splitlines()), 12)


def test_bad_views_are_refused(servers):
    columns = {"room": "room", "id": "id", "position": "id", "sender": "sender", "sent_at": "sent_at", "body": "body"}
    cases = [
        ({"position": "1"}, 1, "the same as that of another message"),
        ({"position": "nullif(id, 2)"}, 1, "position is NULL"),
        ({"position": "-id"}, 1, "sent_at is before"),
        ({"sender": "nullif(sender, 'bob')"}, 1, "sender is NULL: id 2"),
        ({"body": "nullif(body, body)"}, 1, "body is NULL"),
        ({"id": "nullif(id, 2)"}, 1, "id is NULL"),
        ({"id": "id / 2"}, 1, "more than one row has this id: id 1"),
        ({"body": "(repeat('[', id::int * 30) || repeat(']', id::int * 30))::json"}, 1, "Lethe would refuse it"),
        ({"body": "'\"\\ud83c\"'::json"}, 1, "Lethe would refuse it"),
        ({"body": "id"}, 3, "body of lethe_messages is bigint"),
        ({"sent_at": "sent_at::timestamp"}, 3, "AT TIME ZONE"),
        ({"position": None}, 3, "lacks these columns: position"),
        ({"editedat": "edited_at"}, 3, "would not move, so put them into body: editedat"),
    ]
    with small_chat(servers, (1,)) as chat:
        for change, code, text in cases:
            selected = ", ".join(f"{value} AS {name}" for name, value in (columns | change).items() if value)
            chat.sql(f"DROP VIEW lethe_messages; CREATE VIEW lethe_messages AS SELECT {selected} FROM messages")
            check_refused(chat, text, code=code)
        chat.sql("DROP VIEW lethe_messages")
        check_refused(chat, "no view lethe_messages", code=3)


def test_bad_channels_are_refused(servers):
    with small_chat(servers) as chat:
        names = {"NULL": "returns NULL", "'room' || room": "TYPE/ID", f"'{chat.type}/a'": "also that of room"}
        for name, text in names.items():
            chat.sql(f"CREATE OR REPLACE FUNCTION lethe_channel(room bigint) RETURNS text RETURN {name}")
            check_refused(chat, text)


def test_a_used_channel_is_refused_for_every_id(servers):
    """after a trial whose messages were deleted, an import would take the real ones for deleted"""
    rooms = (7, 1234567890123456789, -1001234567890)
    with small_chat(servers, rooms) as chat:
        for room in rooms:
            chat.lethe.send(chat.channel(room), "a trial", from_uid="ann")
            chat.lethe.clear(chat.channel(room))
        check_refused(chat, *(f"{chat.channel(room)} has been used" for room in rooms))


def test_hidden_rows_are_not_taken_for_none(servers):
    with small_chat(servers) as chat:
        chat.sql("ALTER TABLE messages ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY")
        chat.sql("CREATE POLICY own ON messages USING (sender = 'ann')")
        check_refused(chat, "row-level security", code=3)
        chat.sql("ALTER TABLE messages DISABLE ROW LEVEL SECURITY; UPDATE messages SET deleted_at = now()")
        check_refused(chat, "no message at all", code=3)
        chat.mover("finish", "--yes", code=3, says=["no message at all"])


def test_rules_and_blocks_that_would_drop_messages_are_refused(servers):
    with small_chat(servers) as chat:
        chat.lethe.set_rule("month", prefix=chat.channel(2), max_age=30 * 86400)
        check_refused(chat, "room 2: ", "the rule month")
        chat.lethe.remove_rule("month")

        add_row(chat, 2, "spammer")
        chat.lethe.job(chat.lethe.start_delete("spammer", block=True)["job_id"], wait_for="purged", wait=0)
        wait_until(lambda: "spammer" in list(chat.lethe.blocks()), PATIENCE, "the block")
        check_refused(chat, "room 2: the sender is blocked in Lethe: id 7")


def test_bad_commands_and_absent_servers_change_nothing(servers):
    with small_chat(servers) as chat:
        for words in ([], ["0"], ["move", "25000"], ["move", "--channel", "2/a"], ["finish"]):
            chat.mover(*words, code=2)
        for room, text in (("9", "no room 9"), ("", "invalid input"), ("1; DROP TABLE messages", "invalid input")):
            chat.mover("move", "--room", room, code=3, says=[text])
        chat.mover("compare", code=3, says=["nothing to compare"])
        check_refused(chat, "PostgreSQL: ", code=3, PGPORT=str(free_port()))
        check_refused(chat, "Lethe: ", code=3, LETHE_SERVER=f"127.0.0.1:{free_port()}")
        check_refused(chat, "LETHE_CACERT", code=3, LETHE_CACERT=MOVER)


# ---- what moves ----------------------------------------------------------------------------------
def test_no_row_is_deleted(servers):
    """so no foreign key can cascade"""
    with small_chat(servers, (1, 1234567890123456789, -5), encoding="LATIN1", is_pooled=True) as chat:
        chat.admin.execute("ALTER TABLE messages OWNER TO admin; GRANT SELECT ON messages TO chat")
        for words in (["setup"], ["move"], ["back"], ["move"], ["compare"], ["finish", "--yes"]):
            chat.mover(*words)
        equal(chat.check_equal(), 9)


def test_json_keeps_nulls_and_numbers(servers):
    with OtherChat(servers.ports, [servers.node]) as chat:
        chat.fill(1, 30)
        chat.sql(
            """UPDATE posts SET content = (ARRAY['null', '"text"', '[true]', '[0.10000000000000000001]'])[number]
                    ::jsonb WHERE number <= 4"""
        )
        chat.mover("setup")
        chat.mover("move")
        ((room, messages),) = chat.in_lethe().items()
        bodies = [one[3] for one in messages]
        check(all(one in bodies for one in (None, "text", [True], ["0.10000000000000000001"])), bodies)
        equal(sum(isinstance(one, dict) and one["reply_to"] is None and one["n"][2] == 2**70 for one in bodies), 26)
        equal([one[:3] for one in messages], [one[:3] for one in chat.in_postgresql()[room]])

        chat.do("send", room, "writer", {"long key": 1e22, "b": -0.0})  # jsonb writes both in another way
        chat.mover("compare")
        chat.sql(
            "UPDATE posts SET content = CASE number WHEN 3 THEN '[1]' ELSE '[0.1]' END::jsonb WHERE number IN (3, 4)"
        )
        equal(chat.mover("compare", code=1, says=["other content"]).count("id "), 2)


def test_bytes_and_the_largest_messages_move(servers):
    with small_chat(servers) as chat:
        chat.sql("UPDATE messages SET body = repeat(E'\\x01', 1048576)")
        chat.mover("move", "--room", "1")
        equal([len(one[3]) for one in chat.in_lethe()[1]], [2**20] * 3)
        chat.sql(
            """DROP VIEW lethe_messages; CREATE VIEW lethe_messages AS
               SELECT room, id, id AS position, sender, sent_at, '\\x00ff'::bytea AS body FROM messages"""
        )
        chat.mover("move")
        equal([one[3] for one in chat.in_lethe()[2]], [b"\x00\xff"] * 3)


def test_a_clock_that_is_a_little_ahead_is_waited_for(servers):
    with small_chat(servers) as chat:
        chat.sql("UPDATE messages SET sent_at = clock_timestamp() + '2s' WHERE id = 3")
        chat.mover("move")
        chat.check_equal()


# ---- compare and mend ----------------------------------------------------------------------------
def test_compare_finds_each_difference_and_the_guide_mends_it(servers):
    with small_chat(servers, range(1, 13), is_moved=True) as chat:
        chat.sql("UPDATE messages SET body = body || ' ' WHERE id = 2")
        chat.lethe.edit(chat.channel(2), 2, "other", expected_version=1)
        chat.sql("DELETE FROM messages WHERE id = 8")
        add_row(chat, 4)
        chat.sql("UPDATE lethe_seqs SET seq = 1 WHERE id = 14")
        chat.lethe.delete(chat.channel(6), 3)
        chat.lethe.send(chat.channel(7), "the only copy", from_uid="ann")
        add_row(chat, 8, time="2020-01-02")
        chat.sql("UPDATE messages SET sender = 'eve' WHERE id = 26")
        chat.sql("UPDATE messages SET sent_at = sent_at + '1ms' WHERE id = 29")
        chat.sql("UPDATE messages SET sent_at = '2020-01-01 12:00' WHERE id = 33")
        wanted = [
            "room 1: other content: id 2",
            "room 2: other content: id 5",
            "room 3: deleted only in PostgreSQL: id 8",
            "room 4: not yet in Lethe: id 37",
            "room 5: wrong in lethe_seqs: id 14",
            "room 6: deleted or erased only in Lethe: id 18",
            "room 7: never in PostgreSQL: seq 4",
            "room 8: missing in Lethe: id 38",
            "room 9: other sender or time: id 26",
            "room 10: other sender or time: id 29",
            "room 11: other sender or time: id 33",
            "room 11: out of order: id 32",
        ]
        equal(chat.mover("compare", code=1, says=["11 rooms with differences; 3 messages"]).splitlines()[:-1], wanted)
        chat.mover("finish", "--yes", "--room", "1", code=1, says=wanted[:1])

        before = chat.in_lethe()
        for room in range(1, 12):
            chat.mover("move", "--room", room, code=int(room > 5), says=[wanted[room - 1]] * (room > 5))
            equal(chat.stores()[room], "both" if room <= 5 else "postgres")
        for room in (6, 7):  # neither brings a deleted message back, or destroys an only copy
            chat.mover("move", "--room", room, "--channel", chat.channel(f"{room}-b"), code=1, says=["settle"])
            equal(chat.in_lethe()[room], before[room])

        chat.sql("DELETE FROM messages WHERE id = 18")
        chat.lethe.delete(chat.channel(7), 4)
        for room in range(8, 12):
            chat.mover("move", "--room", room, "--channel", chat.channel(f"{room}-b"))
            chat.do("edit", room, 3 * room, "in the new channel")
        chat.mover("move", says=["moved 2 rooms"])
        chat.mover("compare")
        chat.check_equal()


def test_an_answer_grows_in_both_stores(servers):
    """An open message is no difference, whether it then ends well, is stopped, or fails."""

    def model(ending):
        yield "Be"
        wait_until(lambda: list(chat.lethe.history(chat.channel(1)))[-1]["payload"] == "Be", PATIENCE, "the text")
        ((message_id,),) = other.execute("SELECT max(id) FROM messages")
        chat.application["send"](other, chat.lethe, 1, "bob", "meanwhile")
        chat.mover("compare")
        chat.mover("move", "--room", "1")
        if ending == "fails":
            raise EOFError
        if ending == "stops":
            chat.application["stop"](other, chat.lethe, 1, 3, "bot", message_id)
        yield "cause"

    with small_chat(servers, rooms=[1], is_moved=True) as chat:
        other = chat.connect()
        for ending in "fails", "ends", "stops":
            with contextlib.suppress(EOFError):
                chat.do("answer", 1, 3, "bot", lambda: model(ending))
        chat.mover("compare")
        equal((chat.stores(), chat.check_equal()), ({1: "both"}, 8))
        equal([body for _, sender, _, body in chat.in_lethe()[1] if sender == "bot"], ["Because", "Be"])


def test_only_verified_copies_leave_with_an_old_channel(servers):
    with small_chat(servers, is_moved=True) as chat:
        chat.sql("ALTER TABLE lethe_seqs ADD CONSTRAINT fails CHECK (false) NOT VALID")
        chat.mover("move", "--room", "1", "--channel", chat.channel("b"), code=1, says=["PostgreSQL: "])
        chat.sql("ALTER TABLE lethe_seqs DROP CONSTRAINT fails")
        chat.lethe.send(chat.channel(1), "the only copy", from_uid="ann")
        chat.mover("move")
        equal([one[3] for one in chat.in_lethe()[chat.channel(1)]], ["the only copy"])


def test_an_erased_person_stays_out(servers):
    with small_chat(servers) as chat:
        chat.mover("move", "--room", "1")
        chat.lethe.erase("ann", prefix=f"{chat.type}/")
        chat.mover("compare", code=1, says=["room 1: deleted or erased only in Lethe: id 1, id 3"])
        chat.mover("back")
        chat.mover("move", code=1, says=["an erasure covers", "id 1, id 3", "id 4, id 6", "moved 0 rooms"])

        chat.sql("DELETE FROM messages WHERE sender = 'ann'")
        chat.mover("move", says=["2 in both"])
        equal(chat.check_equal(), 2)


def test_an_erased_channel_stays_out_under_any_name(servers):
    with small_chat(servers, is_moved=True) as chat:
        chat.lethe.erase(channel=chat.channel(2), forget_channels=True)
        chat.mover("compare", code=1, says=["room 2: "])
        chat.mover("move", "--room", "2", code=1, says=["forgotten"])
        for _ in range(2):
            words = ("move", "--room", "2", "--channel", chat.channel("b"))
            chat.mover(*words, code=1, says=["deleted or erased only in Lethe: id 4, id 5, id 6"])
        equal(list(chat.in_lethe()), [1])


def test_rooms_outlive_an_outage_and_a_loss_of_lethe(servers):
    with small_chat(servers, is_moved=True) as chat:
        nowhere = f"127.0.0.1:{free_port()}"
        with lethe.Client(f"http://{nowhere}", retry_for=0) as absent:
            chat.application["send"](chat.db, absent, 1, "ann", "during the outage")
        chat.do("delete", 1, 1)
        chat.do("edit", 1, 2, "edited")
        chat.mover("compare", code=1, says=["room 1: it gets its writes only in PostgreSQL"])
        chat.mover("move", says=["moved 1 room,"])
        chat.check_equal()

        chat.mover("back", says=["2 in postgres"], LETHE_SERVER=nowhere)
        with Daemon() as empty:
            chat.mover("setup", LETHE_SERVER=empty.address)
            chat.mover("move", says=["2 in both"], LETHE_SERVER=empty.address)
            chat.mover("compare", says=["6 messages equal"], LETHE_SERVER=empty.address)
        # With its old seq, a repeated delete of message 1 would remove message 2.
        equal(chat.sql("SELECT id, seq FROM lethe_seqs WHERE room = 1 ORDER BY id"), [(2, 1), (3, 2), (7, 3)])


def test_a_restored_cluster_gets_what_its_backup_lacks(servers: Any) -> None:
    with small_chat(servers, (1,), is_moved=True) as chat, contextlib.ExitStack() as stack:
        backup = os.path.join(stack.enter_context(tempfile.TemporaryDirectory()), "backup")
        run([LETHECTL, "backup", "--file", backup, "--server", servers.node.address])
        chat.do("send", 1, "ann", "after the backup")
        chat.mover("back")
        restored = Daemon()
        run([LETHED, "restore", "--from", backup, "--data-dir", restored.data_dir, "--yes"])
        address = chat.environment["LETHE_SERVER"] = stack.enter_context(restored).address
        chat.lethe = stack.enter_context(lethe.Client(address))
        chat.mover("setup")
        chat.mover("move")
        equal(chat.check_equal(), 4)


def test_another_cluster_is_refused(servers):
    """the application would use that cluster's seqs in its own, and delete the wrong messages"""
    with small_chat(servers, is_moved=True) as chat, Daemon() as other:
        chat.do("send", 3, "ann", "a new room")
        for words in (["move"], ["check"], ["compare"], ["finish", "--yes"], ["setup"]):
            chat.mover(*words, code=3, says=["another cluster"], LETHE_SERVER=other.address)
        equal(chat.stores(), {1: "both", 2: "both", 3: "postgres"})
        chat.mover("back")
        chat.mover("move", code=3, says=["another cluster"], LETHE_SERVER=other.address)


def test_lost_messages_are_not_taken_for_deleted(servers):
    """Lethe has come back empty, and the application has gone on, so that a new message has the seq of an old one"""
    with small_chat(servers, (1,), is_moved=True) as chat, Daemon() as empty:
        chat.lethe = chat.enter_context(lethe.Client(f"http://{empty.address}"))
        chat.environment["LETHE_SERVER"] = empty.address
        chat.do("send", 1, "ann", "has seq 1")
        chat.mover("back")
        chat.mover("setup")
        chat.mover("move", code=1, says=["missing in Lethe: id 1, id 2, id 3"])
        chat.mover("move", "--room", "1", "--channel", chat.channel("b"))
        equal(chat.check_equal(), 4)


def test_a_mistaken_delete_is_undone_in_a_new_channel(servers):
    with small_chat(servers, (1,), is_moved=True) as chat:
        key = chat.do("send", 1, "ann", "the newest")
        chat.lethe.delete(chat.channel(1), 4)
        chat.sql("DELETE FROM lethe_seqs WHERE id = %s", key)
        chat.mover("move", "--room", "1", "--channel", chat.channel("b"))
        equal(chat.check_equal(), 4)


def test_a_finished_room_is_left_alone(servers):
    with small_chat(servers, is_moved=True) as chat:
        chat.do("send", 3, "ann", "a new room")
        chat.sql("UPDATE messages SET body = 'other' WHERE id = 4")
        check("all rooms" not in chat.mover("finish", "--yes", code=1, says=["room 2: other content"]))
        chat.mover("move", "--room", "2")
        chat.mover("finish", "--yes", says=["all rooms are in Lethe"])

        chat.do("edit", 1, chat.do("send", 1, "ann", "only in Lethe"), "edited")
        chat.do("delete", 1, 1)
        chat.do("send", 4, "ann", "begins in Lethe")
        before = chat.in_lethe()
        equal(([one[3] for one in before[1]], len(before[4])), (["sécret", "sécret", "edited"], 1))
        for command in ("move", "back"):
            chat.mover(command, "--room", "1", code=1, says=["it is finished"])
        chat.mover("compare")
        equal((chat.in_lethe(), set(chat.stores().values())), (before, {"lethe"}))

        late = [f"room {room}: written to PostgreSQL after" for room in (2, 5) if add_row(chat, room)]
        for words in (["compare"], ["finish", "--yes"]):
            check("all rooms" not in chat.mover(*words, code=1, says=late))


def test_the_application_needs_no_table_after_the_finish(servers: Any) -> None:
    with small_chat(servers, is_moved=True) as chat:
        in_both = chat.do("send", 1, "cy", "in both")
        chat.mover("finish", "--yes")
        code: dict[str, Any] = {"once": chat.application["once"]}
        exec(FINISHED, code)
        room = chat.lethe, chat.channel(1)
        before_the_drop = code["send"](chat.db, *room, "cy", "before", uuid.uuid4())
        chat.mover("compare")
        chat.sql(DROP)
        equal(chat.sql("SELECT to_regclass('lethe_seqs'), to_regclass('messages')"), [(None, None)])

        after_the_drop = code["send"](chat.db, *room, "cy", "after", repeated := uuid.uuid4())
        equal(code["send"](chat.db, *room, "cy", "after", repeated), after_the_drop)
        for key, body in {2: "sécret", in_both: "in both", before_the_drop: "before", after_the_drop: "after"}.items():
            equal(code["read"](*room, key)["payload"], body)
            for text in "once", "twice":
                code["edit"](*room, key, text)
                equal(code["read"](*room, key)["payload"], text)
            code["delete"](*room, key)
        equal([(one[0], one[3]) for one in chat.in_lethe()[chat.channel(1)]], [("1", "sécret"), ("3", "sécret")])


# ---- locks ---------------------------------------------------------------------------------------
def test_a_killed_mover_frees_its_room_and_the_next_one_catches_up(servers):
    with small_chat(servers, is_pooled=True) as chat:
        with stopped_after_a_copy(chat):
            equal(len(chat.in_lethe()[1]), 3)
        chat.do("delete", 1, 3)
        chat.do("edit", 1, 1, "edited")
        chat.do("send", 1, "ann", "new")
        equal(chat.stores(), {1: "postgres"})
        chat.mover("move")
        equal(chat.check_equal(), 6)


def test_only_the_writes_of_the_moving_room_wait(servers):
    with small_chat(servers) as chat, stopped_after_a_copy(chat):
        chat.sql("SET lock_timeout = '1ms'")
        for room in (1, 2):
            chat.sql("SELECT store, channel FROM lethe_rooms WHERE room = %s", room)
            equal(chat.sql("SELECT count(*) FROM messages WHERE room = %s", room), [(3,)])
        chat.do("send", 2, "ann", "at once")
        with contextlib.suppress(psycopg.errors.LockNotAvailable):
            chat.do("send", 1, "ann", "must wait")
            check(False, "a write has passed the mover")


def test_a_busy_room_moves(servers):
    """eight writers always wait for its lock, and eight readers overlap"""

    def work(db, is_writer):
        while db.execute("SELECT FROM lethe_rooms WHERE room = 2 AND store = 'both'").rowcount == 0 and not has_ended:
            with db.transaction():
                db.execute("SELECT lethe_lock(2)" if is_writer else "SELECT FROM messages WHERE room = 2")
                db.execute("SELECT pg_sleep(0.05)")

    with small_chat(servers) as chat, concurrent.futures.ThreadPoolExecutor(16) as pool:
        has_ended = False
        results = [pool.submit(work, chat.connect(), number < 8) for number in range(16)]
        try:
            chat.mover("move", says=["2 in both"])
        finally:
            has_ended = True
        for result in results:
            result.result()


def test_an_old_snapshot_cannot_miss_the_move(servers):
    with small_chat(servers) as chat:
        chat.do("send", 1, "ann", "this room has a row in lethe_rooms, and the other has none")
        sessions = {room: chat.connect() for room in (1, 2)}
        for db in sessions.values():
            db.execute("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT FROM messages")
        chat.mover("move")
        for room, db in sessions.items():
            with contextlib.suppress(psycopg.errors.SerializationFailure):
                check(False, db.execute("SELECT * FROM lethe_lock(%s)", [room]).fetchall())


def test_an_old_snapshot_cannot_miss_the_finish(servers):
    """its new room would begin in PostgreSQL, after `all rooms are in Lethe`"""
    with small_chat(servers, is_moved=True) as chat:
        db = chat.connect()
        db.execute("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT FROM messages")
        chat.mover("finish", "--yes")
        with contextlib.suppress(psycopg.errors.SerializationFailure):
            check(False, db.execute("SELECT * FROM lethe_lock(3)").fetchall())


def test_a_mover_that_is_killed_during_a_long_query_frees_its_room(servers):
    with small_chat(servers, is_pooled=True) as chat:
        ((view,),) = chat.sql("SELECT rtrim(pg_get_viewdef('lethe_messages'), ';')")
        chat.sql(
            f"""CREATE OR REPLACE VIEW lethe_messages AS SELECT * FROM ({view}) quick WHERE (
                SELECT count(pg_sleep(600)) >= 0 FROM pg_locks
                WHERE locktype = 'advisory' AND pid = pg_backend_pid())"""
        )
        sleeping = "SELECT pid FROM pg_stat_activity WHERE wait_event = 'PgSleep' AND datname = current_database()"
        with background([MOVER, "move"], **chat.environment) as mover:
            wait_until(lambda: chat.sql(sleeping), PATIENCE, "the long query")
            os.killpg(mover.pid, signal.SIGKILL)
        with chat.db.transaction():
            chat.sql(f"SET LOCAL lock_timeout = '{PATIENCE:.0f}s'")
            equal(chat.sql("SELECT store FROM lethe_lock(1)"), [("postgres",)])


def test_a_mover_that_hangs_frees_its_room(servers):
    with small_chat(servers) as chat, contextlib.ExitStack() as stack:
        with chat.db.transaction():
            chat.sql("LOCK TABLE lethe_seqs IN SHARE MODE")
            mover = stack.enter_context(background([MOVER, "move"], **chat.environment))
            wait_until(lambda: chat.sql("SELECT pid FROM pg_locks WHERE NOT granted"), PATIENCE, "the mover waits")
            mover.send_signal(signal.SIGSTOP)
        chat.sql(f"SET lock_timeout = '{2 * PATIENCE:.0f}s'")
        chat.do("delete", 1, 2)
        mover.send_signal(signal.SIGCONT)
        equal((mover.wait(PATIENCE), chat.stores()), (3, {1: "postgres"}))
        chat.mover("move")
        chat.check_equal()
