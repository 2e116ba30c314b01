# SPDX-License-Identifier: Apache-2.0
"""Follows docs/guides/move.md with a real PostgreSQL and three nodes, while an application sends, edits and deletes.
The mover is killed between an import and the switch of its rooms."""
import concurrent.futures
import contextlib
import glob
import itertools
import json
import os
import pwd
import random
import signal
import subprocess
import sys
import tempfile
import threading
import time

from tests.lib import (
    BIN,
    PATIENCE,
    ROOT,
    Daemon,
    MissingTool,
    Runner,
    TemporaryCluster,
    background,
    check,
    elapse,
    equal,
    free_port,
    run,
    tests_in,
    wait_until,
)
from tests.lib.guides import blocks_of

ROOMS, MESSAGES, WRITERS = 2000, 200_000, 4
MOVER = os.path.join(ROOT, "docs", "examples", "move-rooms.sh")
TABLES, PREPARE, LOCK, REFUSED = blocks_of("move.md", "sql")
TIME_MS = "floor(extract(epoch FROM sent_at) * 1000)"

# Ids and times have different orders, and many messages share a time.
FILL = rf"""
INSERT INTO rooms SELECT generate_series(1, {ROOMS});
INSERT INTO messages (room, sender, sent_at, edited_at, body)
SELECT 1 + floor({ROOMS} * random() ^ 2), 'user ' || n % 97, sent_at, CASE WHEN n % 9 = 0 THEN sent_at + '1h' END,
       n || E' "quoted"\\ \n\tgrüße 🎉'
FROM (SELECT n, timestamptz '2020-01-01' + floor(random() * 5000) * interval '1h 1001us' AS sent_at
      FROM generate_series(1, {MESSAGES}) n) times;
ANALYZE;
"""


@contextlib.contextmanager
def postgresql():
    """Yields the environment with which psql finds a new server."""
    programs = max(glob.glob("/usr/lib/postgresql/*/bin"), default=None)
    if programs is None:
        raise MissingTool("no PostgreSQL: run scripts/install-deps postgresql")

    with tempfile.TemporaryDirectory(prefix="lethe-postgresql-") as folder:
        as_user, port = [], str(free_port())
        if os.getuid() == 0:  # the server refuses to run as root
            user = pwd.getpwuid(65534)
            os.chown(folder, user.pw_uid, user.pw_gid)
            as_user = ["setpriv", f"--reuid={user.pw_uid}", f"--regid={user.pw_gid}", "--clear-groups"]
        run([*as_user, f"{programs}/initdb", "-D", folder, "-U", "chat", "-N", "--locale=C", "-E", "UTF8"], cwd="/")

        environment = {"PGHOST": folder, "PGPORT": port, "PGUSER": "chat", "PGDATABASE": "postgres"}
        environment |= {"PGCLIENTENCODING": "UTF8", "PATH": f"{programs}:{BIN}:{os.environ['PATH']}"}
        with background([*as_user, f"{programs}/postgres", "-D", folder, "-k", folder, "-p", port, "-h", ""], cwd="/"):
            wait_until(lambda: run(["pg_isready"], may_fail=True, **environment)[0] == 0, PATIENCE, "PostgreSQL")
            yield environment


class Session(subprocess.Popen):
    """A connection to PostgreSQL."""

    def __init__(self, environment):
        words, pipe = ["psql", "-XqAt", "-v", "ON_ERROR_STOP=1"], subprocess.PIPE
        super().__init__(words, stdin=pipe, stdout=pipe, encoding="utf-8", env=os.environ | environment)

    def ask(self, text):
        """Returns the lines of the result."""
        self.stdin.write(text + "\n\\echo END\n")
        self.stdin.flush()
        lines = []
        while (line := self.stdout.readline()) != "END\n":
            check(line != "", "psql has failed:", text)
            lines.append(line[:-1])
        return lines


class Writer:
    """A server of the application, as in step 2 of the guide. It keeps what its rooms must have: for each room,
    {key: [sender, time, text]}. A key is ("id", old id) or ("seq", seq)."""

    def __init__(self, number, node, session, rooms):
        self.node, self.session, self.rooms, self.random = node, session, rooms, random.Random(number)
        self.counts, self.longest_wait = {"postgres": 0, "moving": 0, "lethe": 0}, 0

    def write_until(self, is_done):
        for number in itertools.count():
            if is_done.is_set():
                return
            # Most writes are for the rooms that move next, or have just moved.
            front = int(self.session.ask("SELECT coalesce(min(id), 0) FROM rooms WHERE store <> 'lethe';")[0])
            self.write(self.random.choice([room for room in self.rooms if abs(room - front) < 50]), f"new {number}")
            elapse(0.01)

    def write(self, room, text):
        began = time.monotonic()
        while (store := self.session.ask("BEGIN;" + LOCK.replace(":room", str(room)))[0]) == "moving":
            self.session.ask("COMMIT;")
            self.counts[store] += 1
            check(time.monotonic() - began < 2 * PATIENCE, f"room {room} takes no writes")
            elapse(0.1)

        messages = self.rooms[room]
        action = self.random.choice(("send", "edit", "delete")) if messages else "send"
        key = None if action == "send" else self.random.choice(list(messages))
        result = (self.in_postgresql if store == "postgres" else self.in_lethe)(room, action, key, text)
        self.session.ask("COMMIT;")

        if action == "send":
            messages[result[0]] = ["writer", result[1], text]
        elif action == "edit":
            messages[key][2] = text
        else:
            del messages[key]
        self.counts[store] += 1
        self.longest_wait = max(self.longest_wait, time.monotonic() - began)

    def in_postgresql(self, room, action, key, text):
        statement = {
            "send": f"INSERT INTO messages (room, sender, sent_at, body) VALUES ({room}, 'writer', now(), '{text}')",
            "edit": f"UPDATE messages SET body = '{text}', edited_at = now() WHERE id = {key and key[1]}",
            "delete": f"DELETE FROM messages WHERE id = {key and key[1]}",
        }[action]
        number, time_ms = map(int, self.session.ask(f"{statement} RETURNING id, {TIME_MS};")[0].split("|"))
        return ("id", number), time_ms

    def in_lethe(self, room, action, key, text):
        path = f"/v1/channels/2/room-{room}/messages"
        if action == "send":
            reply = self.node.insist("POST", path, {"payload": text, "from_uid": "writer", "client_msg_no": text})
            check(reply.status in (200, 201), reply)
            return ("seq", reply.json["message_seq"]), reply.json["timestamp"]

        path += (
            f"/{key[1] if key[0] == 'seq' else self.session.ask(f'SELECT seq FROM old_ids WHERE id = {key[1]};')[0]}"
        )
        if action == "delete":
            return self.node.insist("DELETE", path, expect=200)
        version = self.node.insist("GET", path, expect=200).json.get("version", 1)
        return self.node.insist("PUT", path, {"payload": text, "expected_version": version}, expect=200)


def read_rooms(session):
    rooms = {room: {} for room in range(1, ROOMS + 1)}
    for line in session.ask(f"SELECT json_build_array(room, id, sender, {TIME_MS}, body) FROM messages;"):
        room, number, *message = json.loads(line)
        rooms[room]["id", number] = message
    return rooms


def kill_before_a_switch(session, cluster, environment):
    """A lock on old_ids stops the mover after an import."""
    with background([MOVER], **environment) as mover:
        moved = "SELECT count(*) FROM rooms WHERE store = 'lethe';"
        wait_until(lambda: int(session.ask(moved)[0]) >= ROOMS // 10, 10 * PATIENCE, "some rooms have moved")
        session.ask("BEGIN; LOCK TABLE old_ids IN SHARE MODE;")
        waiting = "FROM pg_locks WHERE NOT granted AND relation = 'old_ids'::regclass;"
        wait_until(lambda: session.ask("SELECT pid " + waiting), PATIENCE, "the mover waits")
        os.killpg(mover.pid, signal.SIGKILL)
        session.ask(f"SELECT pg_terminate_backend(pid, {int(PATIENCE * 1000)}) {waiting} COMMIT;")

    room = session.ask("SELECT room FROM messages JOIN rooms ON rooms.id = room WHERE store = 'moving' LIMIT 1;")[0]
    check(cluster.node(1).insist("GET", f"/v1/channels/2/room-{room}").json["last_seq"] > 0, "nothing was imported")


def compare(session, rooms, environment):
    seqs = dict(map(int, line.split("|")) for line in session.ask("SELECT id, seq FROM old_ids;"))
    wanted = {
        (f"room-{room}", seqs[number] if kind == "id" else number): message
        for room, messages in rooms.items()
        for (kind, number), message in messages.items()
    }
    lines = map(json.loads, run(["lethectl", "export", "--all", "--quiet"], **environment)[1].splitlines())
    found = {
        (line["channel_id"], line["message_seq"]): [line["from_uid"], line["timestamp"], line["payload"]]
        for line in lines
        if "payload" in line
    }
    equal([(key, found.get(key), wanted.get(key)) for key in found | wanted if found.get(key) != wanted.get(key)], [])
    equal(session.ask("SELECT count(*) FROM messages;"), ["0"])
    return len(found)


def test_a_running_chat_moves():
    with contextlib.ExitStack() as stack:
        environment = stack.enter_context(postgresql())
        cluster = stack.enter_context(TemporaryCluster())
        environment["LETHE_SERVER"] = ",".join(node.address for node in cluster.nodes)
        session, *sessions = (stack.enter_context(Session(environment)) for _ in range(1 + WRITERS))
        session.ask(TABLES + FILL + PREPARE)
        equal(session.ask(REFUSED), [])

        rooms = read_rooms(session)
        writers = [
            Writer(number, cluster.nodes[number % 3], one, dict(list(rooms.items())[number::WRITERS]))
            for number, one in enumerate(sessions)
        ]
        is_done, pool = threading.Event(), stack.enter_context(concurrent.futures.ThreadPoolExecutor(WRITERS))
        stack.callback(is_done.set)
        results = [pool.submit(writer.write_until, is_done) for writer in writers]

        kill_before_a_switch(session, cluster, environment)
        check(run([MOVER], timeout=20 * PATIENCE, **environment)[1].endswith("all rooms are in Lethe\n"))
        is_done.set()
        for result in results:
            result.result()

        counts = {store: sum(writer.counts[store] for writer in writers) for store in writers[0].counts}
        check(all(counts.values()), "the writes have not met each state of a room:", counts)
        return (
            f"{compare(session, rooms, environment):,} messages are equal; {counts['postgres']} writes to PostgreSQL, "
            f"{counts['lethe']} to Lethe; the slowest took {max(writer.longest_wait for writer in writers):.1f} s"
        )


def test_a_room_whose_channel_was_used_stays():
    """after a trial whose messages were deleted, the import would take the real ones for deleted"""
    with postgresql() as environment, Daemon() as node, Session(environment) as session:
        environment["LETHE_SERVER"] = node.address
        session.ask(TABLES + PREPARE + "INSERT INTO rooms VALUES (7);")
        session.ask("INSERT INTO messages (room, sender, sent_at, body) VALUES (7, 'ann', '2020-01-01', 'hi');")
        node.ask("POST", "/v1/channels/2/room-7/messages", {"payload": "a trial"}, expect=201)
        node.ask("DELETE", "/v1/channels/2/room-7/messages/1", expect=200)

        code, _, err = run([MOVER], may_fail=True, **environment)
        equal(session.ask("SELECT store, body FROM rooms JOIN messages ON room = rooms.id;"), ["postgres|hi"])
        check(code == 1 and "room-7" in err, code, err)


if __name__ == "__main__":
    sys.exit(Runner(sys.argv[1:]).run_all(tests_in(globals()), None).finish())
