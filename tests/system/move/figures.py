# SPDX-License-Identifier: Apache-2.0
"""Large chats move to three nodes beside traffic, and the mover is killed. The tests print their costs."""
import concurrent.futures
import contextlib
import os
import random
import signal
import subprocess
import threading
import time

from tests.lib import PATIENCE, TemporaryCluster, background, check, elapse, equal, wait_until

from .chat import MOVER, Chat, OtherChat

ROOMS, MESSAGES, WRITERS = 2000, 200_000, 3


class Writer:
    """A server of the application. It edits and deletes only its own messages, and remembers what they must be."""

    def __init__(self, chat, number, messages):
        self.chat, self.db, self.random, self.messages = chat, chat.connect(), random.Random(number), messages
        self.rooms, self.sent, self.count, self.longest = list(messages), {}, 0, 0

    def write_until(self, is_done):
        while not is_done.is_set():
            # Most writes are for the rooms that move now or next, or have just moved.
            (front,) = self.db.execute("SELECT count(*) FROM lethe_rooms WHERE store = 'both'").fetchone()
            began = time.monotonic()
            self.write(self.rooms[(front + self.random.randint(-3, 3)) % len(self.rooms)])
            self.count, self.longest = self.count + 1, max(self.longest, time.monotonic() - began)
            elapse(0.2)

    def write(self, room):
        own, body = self.messages[room], self.chat.payload_of(f"nëw {self.count}")
        action = self.random.choice(("send", "edit", "delete")) if own else "send"
        call, stores = self.chat.application[action], (self.db, self.chat.lethe)
        if action == "send":
            key = str(call(*stores, room, "writer", body))
            own.append(key)
        elif action == "edit":
            call(*stores, room, key := self.random.choice(own), body)
        else:
            call(*stores, room, key := own.pop(self.random.randrange(len(own))))
        self.sent[key] = None if action == "delete" else body


@contextlib.contextmanager
def traffic(chat):
    """All writers use all rooms. Afterwards, Lethe must have what they have written."""
    rooms = chat.in_postgresql()
    shares = ({room: [one[0] for one in rooms[room][at::WRITERS]] for room in rooms} for at in range(WRITERS))
    writers, is_done = [Writer(chat, at, share) for at, share in enumerate(shares)], threading.Event()
    with concurrent.futures.ThreadPoolExecutor(WRITERS) as pool:
        results = [pool.submit(writer.write_until, is_done) for writer in writers]
        try:
            yield writers
        finally:
            is_done.set()
    for result in results:
        result.result()
    found = {key: body for messages in chat.in_lethe().values() for key, _, _, body in messages}
    equal([key for writer in writers for key, body in writer.sent.items() if found.get(key) != body], [])


def kill_after_a_copy(chat, moved_count):
    """A lock stops the mover when a room's messages are in Lethe, and PostgreSQL knows nothing of them."""
    waiting = "FROM pg_stat_activity WHERE wait_event = 'relation' AND query LIKE '%unnest%'"
    with background([MOVER, "move"], **chat.environment) as mover:
        wait_until(lambda: list(chat.stores().values()).count("both") >= moved_count, 10 * PATIENCE, "rooms move")
        with chat.db.transaction():
            chat.sql("LOCK TABLE lethe_seqs IN SHARE MODE")
            happened = "SELECT " + waiting
            wait_until(lambda: chat.admin.execute(happened).fetchall(), PATIENCE, "the mover waits")
            os.killpg(mover.pid, signal.SIGKILL)


def move_beside_traffic(chat, rooms=ROOMS):
    chat.mover("setup")
    with traffic(chat) as writers:
        kill_after_a_copy(chat, rooms // 20)
        progress = [" left\n"] * (rooms == ROOMS)  # it is shown after ten seconds
        chat.mover("move", says=[f"0 failed; rooms: 0 in postgres, {rooms:,} in both", *progress])
        chat.mover("compare", says=["0 rooms with differences"])
    equal(set(chat.stores().values()), {"both"})
    return (
        f"{chat.check_equal():,} messages are equal after {sum(writer.count for writer in writers):,} writes; "
        f"the slowest took {max(writer.longest for writer in writers):.1f} s"
    )


def test_chat_of_the_guide_beside_traffic(servers):
    with Chat(servers.ports, [servers.node], is_pooled=True) as chat:
        chat.fill(ROOMS // 10, MESSAGES // 40)
        return move_beside_traffic(chat, ROOMS // 10)


def test_large_chat_of_the_guide_nightly(servers):
    with TemporaryCluster() as cluster, Chat(servers.ports, cluster.nodes) as chat:
        chat.fill(ROOMS, MESSAGES)
        return move_beside_traffic(chat)


def test_large_chat_with_uuids_pgbouncer_latin1_and_row_security_nightly(servers):
    with TemporaryCluster() as cluster, OtherChat(servers.ports, cluster.nodes, "LATIN1", is_pooled=True) as chat:
        chat.fill(ROOMS, MESSAGES)
        chat.mover("setup")
        chat.sql("ALTER TABLE posts ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY")
        chat.sql("CREATE POLICY reads ON posts FOR SELECT USING (author IS NOT NULL)")
        chat.mover("move", code=3, says=["row-level security", "BYPASSRLS"])
        equal((chat.stores(), chat.in_lethe()), ({}, {}))

        chat.sql("CREATE POLICY application ON posts USING (true)")
        chat.admin.execute("ALTER VIEW lethe_messages OWNER TO admin")
        chat.admin.execute("GRANT SELECT ON lethe_messages TO chat")
        return move_beside_traffic(chat)


def cost_of(chat, *words):
    """Returns the processor time and the peak memory in MiB of a run, and its duration."""
    began, quiet = time.monotonic(), {"stdout": subprocess.DEVNULL, "stderr": subprocess.DEVNULL}
    # The peak that wait4 reports would include the memory of this process, which the child has before its exec.
    with subprocess.Popen([MOVER, *words], env=os.environ | chat.environment, **quiet) as mover:
        peak = 0
        while (ended := os.wait4(mover.pid, os.WNOHANG))[0] == 0:
            check(time.monotonic() - began < 20 * PATIENCE, "the mover does not end")
            with open(f"/proc/{mover.pid}/status", encoding="ascii") as file:
                peak = max([peak, *(int(line.split()[1]) for line in file if line.startswith("VmHWM"))])
            elapse(0.05)
    equal(ended[1], 0)
    return ended[2].ru_utime + ended[2].ru_stime, peak / 1024, time.monotonic() - began


def test_cost_of_ten_times_the_messages_nightly(servers):
    """Only the memory is checked: a ratio of times depends on what else the machine does."""
    lines = []
    for rooms in ((ROOMS // 10, ROOMS), (1, 1)):
        costs = []
        for room_count, count in zip(rooms, (MESSAGES // 10, MESSAGES)):
            with Chat(servers.ports, [servers.node]) as chat:
                chat.fill(room_count, count)
                chat.mover("setup")
                costs.append(cost_of(chat, "move"))
                shown = "{:.1f} s of CPU, {:.0f} MiB, {:.1f} s".format
                lines.append(
                    f"{count:,} messages in {room_count:,} rooms: move {shown(*costs[-1])}; "
                    f"compare {shown(*cost_of(chat, 'compare'))}"
                )
        lines.append(f"{costs[1][0] / costs[0][0]:.1f} times the CPU, {costs[1][1] / costs[0][1]:.2f} times the memory")
        check(costs[1][1] <= 1.5 * costs[0][1], *lines)
    return "".join("\n     " + line for line in lines)
