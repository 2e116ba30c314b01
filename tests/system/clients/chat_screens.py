# SPDX-License-Identifier: Apache-2.0
"""What each screen of the team chat costs in a large room: requests to Lethe, and their bytes in both directions."""
import collections
import contextlib
import dataclasses
import datetime
import json
import os
import random
import re
import socket
import socketserver
import sys
import tempfile
import threading
import time
import types

from tests.lib import Daemon, Runner, check, equal, free_port, retry, run, tests_in
from tests.lib.programs import CLIENT_PYTHON
from tests.system.ui.run import Browser, shows, soon

from .chat import ADD_USERS, EXAMPLE, EYES, User, need_example, running, see_the_form, sign_in
from .drivers import need

MAX_REQUESTS, MAX_BYTES = 5, 100_000
MESSAGES, REACTIONS, REPLIES = 50_000, 25_000, 8_000
DAY = 86_400_000
SEED = 1
SCROLL_DOWN = "document.querySelector('#messages').scrollTop = 1e6"
SCROLL_UP = "document.querySelector('#messages').scrollTop = 0"
CHOOSE_DATE = "Object.assign(document.querySelector('#date'), {value: arguments[0]}).dispatchEvent(new Event('change'))"


@dataclasses.dataclass
class Exchange:
    target: str
    body: bytes
    size: int

    def positions(self):
        channels = json.loads(self.body or "{}").get("channels", [])
        return sorted((one["channel_type"], one["channel_id"], one.get("position", "")) for one in channels)


@contextlib.contextmanager
def counted(node_port):
    """Yields the port of a proxy before the node, and the list of its exchanges."""
    exchanges = []

    class Proxy(socketserver.StreamRequestHandler):
        disable_nagle_algorithm = True

        def handle(self):
            with contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", node_port)) as node:
                threading.Thread(target=self.pass_replies, args=(node,), daemon=True).start()
                while line := self.rfile.readline():
                    head = line + b"".join(iter(lambda: self.rfile.readline().removeprefix(b"\r\n"), b"")) + b"\r\n"
                    length = re.search(rb"(?i)\ncontent-length: (\d+)", head)
                    body = self.rfile.read(int(length[1])) if length else b""
                    self.exchange = Exchange(line.split()[1].decode(), body, len(head + body))
                    exchanges.append(self.exchange)
                    node.sendall(head + body)
                node.shutdown(socket.SHUT_RDWR)

        def pass_replies(self, node):
            with contextlib.suppress(OSError):
                while part := node.recv(1 << 16):
                    self.exchange.size += len(part)
                    self.connection.sendall(part)
                self.connection.shutdown(socket.SHUT_RDWR)

    with socketserver.ThreadingTCPServer(("127.0.0.1", 0), Proxy) as server:
        server.daemon_threads = True
        threading.Thread(target=server.serve_forever, args=(0.02,)).start()
        try:
            yield server.server_address[1], exchanges
        finally:
            server.shutdown()


def fill(node, room):
    """Sends a year of messages. Returns a seq on a page where each message has many reactions and a thread, the seqs
    with a tenth of all reactions and of all replies, the day of the first, and the two counts of each seq."""
    chance, now = random.Random(SEED), int(time.time() * 1000)
    busy, liked, debated = MESSAGES // 12, MESSAGES // 2, MESSAGES // 3
    page = [*range(busy - 20, busy + 30)]
    replies = page + [debated] * (REPLIES // 10)
    replies += chance.choices(chance.sample(range(1, MESSAGES), REPLIES // 5), k=REPLIES - len(replies))
    notices = {seq: MESSAGES + number for number, seq in enumerate(sorted(set(replies)), 1)}
    latest = range(MESSAGES + len(notices) + 1, MESSAGES + len(notices) + 201)
    reactions = [*page, *latest[20:110], latest[-1]] * 12 + [liked] * (REACTIONS // 10)
    reactions += chance.choices(range(1, MESSAGES), k=REACTIONS - len(reactions))

    def message(channel_type, suffix, payload, **members):
        sender, key = f"user-{chance.randrange(500):016x}", chance.randbytes(16).hex()
        channel = {"channel_type": channel_type, "channel_id": room + suffix}
        return {**channel, "from_uid": sender, "client_msg_no": key, "payload": payload, **members}

    def text(start):
        return f"{start}: " + "some words " * chance.randrange(1, 16)

    messages = [
        message(2, "", {"text": text(f"message {seq}")}, timestamp=now - 365 * DAY * (MESSAGES - seq) // MESSAGES)
        for seq in range(1, MESSAGES + 1)
    ]
    messages += [message(2, "", {"thread": seq}, from_uid="chat") for seq in notices]
    messages += [message(2, "", {"text": text(f"latest {number}")}) for number in range(len(latest))]
    messages += [message(3, f".{seq}", {"emoji": EYES}) for seq in reactions]
    messages += [message(4, f".{seq}", {"text": text("reply"), "notice": notices[seq]}) for seq in replies]
    for at in range(0, len(messages), 1000):
        reply = node.ask("POST", "/v1/messages:batch", {"messages": messages[at : at + 1000]}, expect=None)
        equal(reply.json["failed_count"], 0)
    day = datetime.datetime.fromtimestamp(messages[busy - 1]["timestamp"] / 1000, datetime.UTC).date()
    return busy, liked, debated, day, collections.Counter(reactions), collections.Counter(replies)


def cost_of(exchanges, earlier):
    """Leaves out the consumer of the feed, and the heartbeat: a sync that only repeats what a long poll has asked.

    earlier: the exchanges before the screen. Their heartbeat can go on until its first request."""
    polled, costs = [one.positions() for one in earlier if "wait=" in one.target][-1:], []
    for one in exchanges:
        if not one.target.startswith(("/v1/changes", "/v1/consumers/")) and one.positions() not in polled:
            polled = polled if costs else []
            costs.append(one)
        if "wait=" in one.target:
            polled.append(one.positions())
    return costs


def test_each_screen_of_a_large_room_is_cheap():
    need_example()
    need("chromium", "chromedriver")
    with contextlib.ExitStack() as stack:
        folder, port = stack.enter_context(tempfile.TemporaryDirectory()), free_port()
        run([CLIENT_PYTHON, "-c", ADD_USERS, os.path.join(folder, "team.db"), "Ann"], cwd=EXAMPLE)
        node = stack.enter_context(Daemon("--cluster-slot-count=4"))
        proxy_port, exchanges = stack.enter_context(counted(int(node.address.rpartition(":")[2])))
        stack.enter_context(running("server.py", folder, port, LETHE_SERVER=f"127.0.0.1:{proxy_port}"))
        retry(lambda: any(b'"cursor"' in one.body for one in exchanges), 60, "the cleaner's first check")
        room = User(port, "Ann").create_room()
        busy, liked, debated, day, reactions, replies = fill(node, room)

        browser = Browser(stack)
        browser.set_zone("UTC")
        browser.go(types.SimpleNamespace(address=f"localhost:{port}"), "/")
        see_the_form(browser)
        starts = []

        def screen(name, selector, texts, action, *arguments):
            """A screen lasts until the next one begins. It is complete when it waits for changes."""
            starts.append((name, len(exchanges)))
            action(*arguments)
            shows(browser, selector, *texts)

            def is_waiting():
                costs = cost_of(exchanges[starts[-1][1] :], exchanges[: starts[-1][1]])
                return costs and "wait=" in costs[-1].target

            retry(is_waiting, 60, f"the long poll of {name}")

        def visit(name, place, selector, *texts):
            screen(name, selector, texts, browser.run, "location.hash = arguments[0]", room + place)
            screen(f"{name}, after a reload", selector, texts, browser.call, "POST", "/refresh", {})

        screen("the inbox", "#inbox", ["latest 199:"], sign_in, browser)
        visit("the latest messages", "", "#messages", "latest 199:")
        for number in range(1, 6):  # from the third page on, each message has 12 reactions
            oldest = f"latest {170 - 30 * number}:"
            screen(f"scrolling up, page {number}", "#messages", [oldest], browser.run, SCROLL_UP)
        screen("scrolling down", "#messages article:last-child", [EYES], browser.run, SCROLL_DOWN)
        heading = f"{day:%b} {day.day}, {day.year}"
        screen("a date, 11 months back", "#messages", [heading, EYES], browser.run, CHOOSE_DATE, str(day))
        soon(browser, "the day comes first", "return document.querySelectorAll('.day')[0].offsetTop < 50")
        visit("a link to the busiest page", f"/message/{busy}", ".linked", f"+{reactions[busy] - 6}", "repl")
        screen("the page before it", "#messages", [f"message {busy - 40}:", EYES], browser.click, "#earlier")
        visit("the message with most reactions", f"/message/{liked}", ".linked", f"+{reactions[liked] - 6}")
        visit("the message with most replies", f"/message/{debated}", ".linked", f"{replies[debated]} replies")
        visit("its thread", f"/thread/{debated}", f"#reply-{replies[debated]}", "reply:")

        is_cheap = True
        for (name, start), (_, end) in zip(starts, [*starts[1:], (None, len(exchanges))]):
            costs = cost_of(exchanges[start:end], exchanges[:start])
            size = sum(one.size for one in costs)
            print(f"     {len(costs)} requests, {size / 1000:5.1f} kB: {name}", flush=True)
            is_cheap &= len(costs) <= MAX_REQUESTS and size <= MAX_BYTES
        check(is_cheap, f"a screen needs more than {MAX_REQUESTS} requests or {MAX_BYTES} bytes")


if __name__ == "__main__":
    sys.exit(Runner(sys.argv[1:]).run_all(tests_in(globals()), None).finish())
