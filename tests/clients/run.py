# SPDX-License-Identifier: Apache-2.0
"""Runs the same tests with each client of api/clients, against three nodes. A client that lacks a tool is skipped."""
import concurrent.futures
import contextlib
import http.server
import json
import os
import re
import shutil
import subprocess
import sys
import threading
import time
import zlib

from ..cluster.lib import BUILD, LETHECTL, LETHED, ROOT, Runner, TemporaryCluster, check, equal, retry, run, tests_in

HERE, PYTHON = os.path.dirname(__file__), os.path.join(ROOT, "scripts", "client-python")
COMPILED = os.path.join(BUILD, "clients")
ROUNDS = [1, 2, 3, 4, 5, 6]  # of kills_and_pauses, and the payloads that it leaves
SLOTS = 8  # the message ids of slots 4 to 7 are above 2^53
NAMES = {"send", "batch", "edit", "delete", "clear", "history", "channels", "tail", "sync", "feed", "erase", "Client",
         "mark_read", "LetheError", "Invalid", "Denied", "NotFound", "Conflict", "Unavailable", "OutcomeUnknown"}


class Driver:
    """A client in a process of its own. `last` is its last reply, with its cache and the rows of its store."""

    def __init__(self, stack, name, words, servers):
        self.name, self.words, self.last = name, words, None
        self.process = stack.enter_context(subprocess.Popen(words, stdin=subprocess.PIPE, stdout=subprocess.PIPE))
        stack.callback(self.process.kill)
        self.connect(servers)

    def connect(self, servers, timeout=2):
        self("connect", servers, timeout=timeout, retry_for=60)

    def ask(self, method, *arguments, take=10000, **options):
        watchdog = threading.Timer(240, self.process.kill)
        watchdog.start()
        self.process.stdin.write(json.dumps([method, arguments, options, take]).encode() + b"\n")
        self.process.stdin.flush()
        line = self.process.stdout.readline()
        watchdog.cancel()
        check(line, f"{self.name}: no reply to {method}")
        self.last = json.loads(line)
        return self.last

    def __call__(self, *arguments, **options):
        check("error" not in self.ask(*arguments, **options), self.name, arguments[0], self.last.get("text"))
        return self.last["result"]

    def fill(self, channel, count, user="ann"):
        return self("batch", channel, [{"payload": n, "from_uid": user} for n in range(1, count + 1)])


@contextlib.contextmanager
def proxied(nodes, call):
    """Puts a proxy before the client, and yields a list of faults, one for each of the next requests. A fault gets a
    function that forwards the request, and returns (status, body, headers), or None to close the connection."""
    faults = []

    class Proxy(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            def forward():
                reply = nodes.node(1).insist(self.command, self.path, body)
                return reply.status, reply.body, {"Content-Type": reply.type}
            body = self.rfile.read(int(self.headers.get("Content-Length", 0))) or None
            if reply := (faults.pop(0) if faults else intact)(forward):
                lines = "".join(f"{name}: {value}\r\n" for name, value in reply[2].items())
                self.wfile.write(f"HTTP/1.0 {reply[0]} X\r\n{lines}\r\n".encode() + reply[1])
        do_POST = do_PUT = do_GET

    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Proxy) as server:
        threading.Thread(target=server.serve_forever, args=(0.05,)).start()
        try:
            call.connect(f"127.0.0.1:{server.server_port}", timeout=60)
            yield faults
            equal(faults, [], "faults without a request")
        finally:
            server.shutdown()
            call.connect(nodes.servers())


def intact(forward):
    return forward()


def lost(forward):
    forward()


def cut(forward):
    status, body, headers = forward()
    return status, body[:20], headers


def instead(status, **headers):
    return lambda _: (status, b"<html>", {name.replace("_", "-"): value for name, value in headers.items()})


def payloads(messages):
    return [one["payload"] for one in messages]


def test_names_and_readme(nodes, call):
    """The clients have the same names, and the examples of the READMEs run."""
    equal(NAMES - set(call("names")), set())
    is_python = call.name != "typescript"
    pages = {"plain": ["README.md", "api/clients/python/README.md"], "typescript": ["api/clients/typescript/README.md"]}
    for page in pages.get(call.name, []):
        with open(os.path.join(ROOT, page), encoding="utf-8") as file:
            examples = re.findall(r"```(?:python|js)\n(.*?)```", file.read(), re.DOTALL)
        check(examples[0].count("\n") <= 10, page)
        for text in examples:
            text = text.replace("http://localhost:5001", nodes.servers()).replace('"lethe-client"', f'"{COMPILED}/index.js"')
            storage = "const saved = {}, localStorage = { getItem: (k) => saved[k] ?? null, setItem: (k, v) => saved[k] = v };"
            words = [PYTHON, "-c", text] if is_python else ["node", "--input-type=module", "-e", storage + text]
            run(words, cwd=nodes.directory)


def test_ids_have_64_bits(nodes, call):
    name = next(name for n in range(100) if zlib.crc32((name := f"ids-{call.name}-{n}").encode()) % SLOTS >= 4)
    sent = [one["message_id"] for one in call.fill(f"2/{name}", 3)]
    stored = [one["message_id"] for one in nodes.node(1).insist("GET", f"/v1/channels/2/{name}/messages").json["messages"]]
    check(any(int(float(one)) != int(one) for one in stored), "a double holds these ids", stored)
    equal((sent, [one["message_id"] for one in call("history", f"2/{name}")]), (stored, stored))


def test_payloads_pages_and_names(_nodes, call):
    room = f"2/{call.name}/../a b%\u00e9?"
    for payload in ("a\u2028b", "$bytes", {"a": [None]}, None):
        call("send", room, payload, from_uid="ann", ttl=3600)
    equal(payloads(call("history", room)), ["a\u2028b", [0, 255], {"a": [None]}, None])
    call.fill(room, 600)
    equal(payloads(call("history", room, after_seq=4)), list(range(1, 601)))
    equal(payloads(call("history", room, newest_first=True, limit=550)), list(range(600, 50, -1)))
    equal([one["channel"] for one in call("channels", f"2/{call.name}/", recent=True)], [room])
    equal(call("clear", room, keep=2)["deleted_count"], 602)


def test_errors(_nodes, call):
    room = f"2/errors-{call.name}"
    for name in ("2/.", "2/..", "2/", "/", "256/a"):
        equal(call.ask("clear", name).get("error"), ["Invalid", "bad_channel"], name)
    equal(call.ask("send", room, "a", from_uid="").get("error"), ["Invalid", "bad_parameter"])
    equal(call.ask("erase", "").get("error"), ["Invalid", "bad_parameter"])
    equal(call.ask("sync", "$cache", [room], wait=None).get("error"), ["Invalid", "bad_parameter"])
    equal(call.ask("send", room, "a", from_uid="ann", unless_empty=True).get("error"), ["Conflict", "channel_empty"])
    reply = call.ask("batch", room, [{"payload": "a", "from_uid": "ann"}, {"payload": "secret", "from_uid": "ann", "ttl": 0}])
    check(reply["error"][0] == "Invalid" and "secret" not in reply["text"], reply)
    equal(call("history", room), [])


def test_copies_follow_edits_deletes_and_erasure(_nodes, call):
    room, user = f"3/{call.name}", f"user-{call.name}"

    def copies():
        call("sync", "$cache", [room], newest=2)
        call("feed", call.name, "$store", prefix=room)
        copy = call.last["cache"][room]
        return payloads(copy["messages"]), copy["unread"], sorted(payloads(call.last["rows"]))
    seqs = [one["message_seq"] for one in call.fill(room, 5, user)]
    equal(copies(), ([4, 5], 5, [1, 2, 3, 4, 5]))
    position = call.last["cache"][room]["position"]
    call("mark_read", "$cache", room, seqs[0])
    equal(copies()[1], 4)
    call("edit", room, seqs[3], 40, expected_version=1)
    call("delete", room, seqs[4])
    equal(copies(), ([3, 40], 3, [1, 2, 3, 40]))
    equal([one["event"] for one in call("tail", room, position=position, take=2)], ["edit", "delete"])
    check(json.loads(call("erase", user)["certificate"])["job"]["forget_channels"])
    equal(copies(), ([], 0, []))


def test_lost_replies(nodes, call):
    room, user = f"2/lost-{call.name}", f"lost-{call.name}"

    def lost_before_a_send(forward):
        forward()
        nodes.node(1).insist("POST", f"/v1/channels/{room}/messages", {"payload": "later", "from_uid": user, "client_msg_no": "1"})

    with proxied(nodes, call) as faults:
        faults += [lost, cut, intact, lost, intact, lost, intact, lost]
        check(call("send", room, 0, from_uid=user)["duplicate"])
        call.fill(room, 2, user)
        equal(call("edit", room, 1, 10, expected_version=1)["version"], 2)
        equal(call("delete", room, 2)["already_deleted"], 1)
        equal(payloads(call("history", room)), [10, 2])
        faults += [intact, lost_before_a_send]  # the first request of clear only counts
        call("clear", room)
        equal(payloads(call("history", room)), ["later"])
        faults += [lost, intact, cut]
        check(json.loads(call("erase", user)["certificate"]))
        equal(call("history", room), [])


def test_an_error_says_whether_the_write_was_applied(nodes, call):
    room = f"2/outcome-{call.name}"

    def kind_after(*given):
        faults.extend(given)
        return call.ask("send", room, "a", from_uid="ann").get("error", ["no error"])[0]
    with proxied(nodes, call) as faults:
        final = instead(503, Retry_After=3600)  # later than retry_for
        equal(kind_after(instead(503), instead(429), final), "Unavailable")
        equal(kind_after(instead(507)), "Unavailable")
        equal(kind_after(instead(301, Location=f"/v1/channels/{room}/messages"), final), "Unavailable")
        equal(kind_after(instead(504), final), "OutcomeUnknown")
        equal(kind_after(lost, instead(507)), "OutcomeUnknown")
        faults.append(instead(503, Retry_After=1))
        begun = time.monotonic()
        check(call("send", room, "a", from_uid="ann", client_msg_no=call.last["retry_key"])["duplicate"])
        check(time.monotonic() - begun >= 0.99, "no pause for Retry-After")
        equal(payloads(call("history", room)), ["a"])


def test_errors_inside_a_200_and_replies_of_strangers(nodes, call):
    rooms = [f"2/inside-{call.name}-{n}" for n in (1, 2)]

    def first_has(status, code):
        def fault(forward):
            _, body, headers = forward()
            reply = json.loads(body)
            reply["channels"][0] = {"channel_type": 2, "channel_id": rooms[0][2:], "status": status, "code": code, "detail": ""}
            return 200, json.dumps(reply).encode(), headers
        return fault

    def counts():
        return [len(call.last["cache"][room]["messages"]) for room in rooms]
    for room in rooms:
        call.fill(room, 1)
    call("feed", call.name, "$store", prefix=rooms[0])
    with proxied(nodes, call) as faults:
        faults.append(first_has(403, "forbidden"))
        equal((call.ask("sync", "$cache", rooms).get("error"), counts()), (["Denied", "forbidden"], [0, 1]))
        faults += [instead(200), first_has(503, "no_leader")]  # the first is the login page of a network
        equal((call("sync", "$cache", rooms, wait=60), counts()), (rooms[:1], [1, 1]))
        faults.append(instead(404))  # only Lethe can say that the store must be cleared
        equal(call.ask("feed", call.name, "$store", prefix=rooms[0]).get("error"), ["NotFound", "http_error"])
        equal(payloads(call.last["rows"]), [1])


def kills_and_pauses(nodes, drivers):
    """Each node is killed, and then each is paused. Meanwhile the clients write, keep copies and follow a tail."""
    def work(call, number):
        room = f"4/{call.name}"
        kept, gone = (one["message_seq"] for one in call("batch", room, [{"payload": 0, "from_uid": "ann"}] * 2))
        call("edit", room, kept, number, expected_version=1)
        call("delete", room, gone)
        call("send", f"5/{call.name}", number, from_uid="ann")
        equal(copies_of(call), (ROUNDS[:number],) * 2, call.name)

    with concurrent.futures.ThreadPoolExecutor(2 * len(drivers)) as pool, contextlib.ExitStack() as stack:
        tails = [pool.submit(Driver(stack, call.name, call.words, nodes.servers()), "tail", f"5/{call.name}", after_seq=0,
                             take=len(ROUNDS)) for call in drivers]
        for number, node in zip(ROUNDS, nodes.nodes * 2):
            is_kill = number <= len(nodes.nodes)
            (node.kill if is_kill else node.pause)()
            try:
                list(pool.map(work, drivers, [number] * len(drivers)))
            finally:
                (node.start if is_kill else node.resume)()
            node.wait_ready()
        for call, tail in zip(drivers, tails):
            equal(payloads(event["message"] for event in tail.result()), ROUNDS, call.name)
            equal(payloads(call("history", f"4/{call.name}")), ROUNDS, call.name)


def copies_of(call):
    call("sync", "$cache", [f"4/{call.name}"])
    call("feed", call.name, "$store", prefix=f"4/{call.name}")
    return payloads(call.last["cache"][f"4/{call.name}"]["messages"]), sorted(payloads(call.last["rows"]))


def restore(nodes, drivers):
    """The restored cluster lacks a message that the copies have. It is one node, at the address of node 1."""
    backup, data, node = os.path.join(nodes.directory, "backup"), os.path.join(nodes.directory, "restored"), nodes.node(1)
    retry(lambda: run([LETHECTL, "backup", "--file", backup, "--server", nodes.servers()]), 60, "a backup")
    for call in drivers:
        call("sync", "$cache", [f"5/{call.name}"])
        call("send", f"4/{call.name}", 7, from_uid="ann")
        equal(copies_of(call), (ROUNDS + [7],) * 2, call.name)
    nodes.close()
    run([LETHED, "restore", "--from", backup, "--data-dir", data, "--yes"])
    node.settings["node"]["data_dir"] = data
    del node.settings["cluster"]["members"][1:]
    node.write_config()
    node.start().wait_ready()
    for call in drivers:
        events = call("tail", f"5/{call.name}", position=call.last["cache"][f"5/{call.name}"]["position"], take=2)
        equal([one["event"] for one in events], ["reset", "message"], call.name)
        equal(copies_of(call), (ROUNDS,) * 2, call.name)


def compile_typescript():
    run(["tsc", "-p", os.path.join(ROOT, "api", "clients", "typescript"), "--outDir", COMPILED], 120)
    with open(os.path.join(COMPILED, "package.json"), "w", encoding="utf-8") as file:
        file.write('{"type": "module"}\n')


def main():
    runner, commands = Runner(), {}
    if run([PYTHON, "-c", ""], may_fail=True)[0] == 0:
        commands = {name: [PYTHON, os.path.join(HERE, "driver.py"), name] for name in ("plain", "asyncio")}
    else:
        runner.skip("Python", "no httpx: scripts/install-deps")
    if not (shutil.which("tsc") and shutil.which("node")):
        runner.skip("TypeScript", "no tsc or no node: scripts/install-deps")
    elif runner.run("TypeScript compiles", compile_typescript):
        commands["typescript"] = ["node", os.path.join(HERE, "driver.mjs"), os.path.join(COMPILED, "index.js")]
    if commands:
        with TemporaryCluster(f"--cluster-slot-count={SLOTS}") as nodes, contextlib.ExitStack() as stack:
            drivers = [Driver(stack, name, words, nodes.servers()) for name, words in commands.items()]
            for name, test in tests_in(globals()).items():
                for call in drivers:
                    runner.run(f"{call.name}: {name}", test, nodes, call)
            runner.run("all: kills and pauses", kills_and_pauses, nodes, drivers)
            runner.run("all: a restore", restore, nodes, drivers)
    return runner.finish()


if __name__ == "__main__":
    sys.exit(main())
