# SPDX-License-Identifier: Apache-2.0
"""Tests docs/examples/assistant over HTTP and in a browser, with a model that says what the test tells it to.

With SHOTS=FOLDER, screenshots are saved there."""
import concurrent.futures
import contextlib
import http.client
import http.server
import io
import json
import os
import pathlib
import queue
import re
import secrets
import select
import shutil
import signal
import sys
import tempfile
import threading
import time
import types
import zipfile

from tests.lib import (
    LETHECTL,
    LETHED,
    PATIENCE,
    ROOT,
    STEADY,
    Daemon,
    MissingTool,
    Runner,
    TemporaryCluster,
    ask,
    background,
    check,
    elapse,
    equal,
    free_port,
    retry,
    run,
    tests_in,
    wait_until,
)
from tests.lib.programs import CLIENT_PYTHON as PYTHON
from tests.lib.search import find, read_files
from tests.system.ui.run import Browser, shows, soon

from .drivers import Handler, serving

EXAMPLE = os.path.join(ROOT, "docs", "examples", "assistant")
END, FAIL = "[DONE]", "[FAIL]"
ACCOUNT = "return fetch('account').then((reply) => reply.json()).then((account) => account.id)"


class Model(http.server.BaseHTTPRequestHandler):
    """Offers each request as a `call`, and streams the words that the test puts into it."""

    def do_POST(self):
        call = queue.Queue()
        call.turns = [
            one["content"] for one in json.loads(self.rfile.read(int(self.headers["Content-Length"])))["messages"]
        ]
        self.send_response(200)
        self.end_headers()
        call.connection = self.connection
        self.server.calls.put(call)
        with contextlib.suppress(OSError):
            while (word := call.get()) not in (END, FAIL):
                self.wfile.write(b"data: %s\n\n" % json.dumps({"choices": [{"delta": {"content": word}}]}).encode())
            self.wfile.write(b"data: [DONE]\n\n" if word == END else b"")

    def log_message(self, *_):
        pass


class Site:
    """A node, the model, and a process of the example."""

    def __init__(self, stack):
        self.stack = stack
        self.nodes = stack.enter_context(TemporaryCluster(*STEADY, "--cluster-slot-count=4", count=1))
        self.node = self.nodes.node(1)
        self.model = stack.enter_context(http.server.ThreadingHTTPServer(("127.0.0.1", 0), Model))
        self.model.calls = queue.Queue()
        threading.Thread(target=self.model.serve_forever, daemon=True).start()
        stack.callback(self.model.shutdown)
        self.port = free_port()
        self.start(self.port)

    def start(self, port, preamble="", servers=None):
        """preamble: a line of Python that runs before the server."""
        program = f"import sys; sys.path.insert(0, {EXAMPLE!r})\n{preamble}\nimport server; server.main()"
        process = self.stack.enter_context(
            background(
                [PYTHON, "-c", program],
                LETHE_SERVER=servers or self.nodes.servers(),
                PORT=str(port),
                MODEL_URL=f"http://127.0.0.1:{self.model.server_port}",
                no_proxy="*",
            )
        )
        retry(lambda: ask(port, "GET", "/").status == 200, PATIENCE, "the server")
        return process

    def say(self, *words):
        """Answers the next call of the model, and returns it."""
        call = self.model.calls.get(timeout=PATIENCE)
        for word in words:
            call.put(word)
        return call

    def import_lines(self, lines):
        path = os.path.join(self.nodes.directory, "lines")
        with open(path, "w", encoding="utf-8") as file:
            file.write(lines)
        run([LETHECTL, "import", "-s", self.node.address, path])
        os.remove(path)

    def found(self, *texts):
        return find(read_files(self.nodes.directory), {text: [text.encode()] for text in texts})


@contextlib.contextmanager
def new_site():
    if run([PYTHON, "-c", ""], may_fail=True)[0]:
        raise MissingTool("no httpx: scripts/install-deps test")
    with contextlib.ExitStack() as stack:
        yield Site(stack)


class User:
    def __init__(self, site):
        self.site, self.headers = site, {"Cookie": f"user={secrets.token_hex(16)}"}
        self.id = self.ask("GET", "/account").json["id"]

    def ask(self, method, path, text="", expect=200, port=None):
        return ask(port or self.site.port, method, path, text.encode(), self.headers, expect)

    def titles(self):
        return [one["title"] for one in self.ask("GET", "/titles").json]

    def path(self, name="talk"):
        return f"/v1/channels/2/{self.id}%2F{name}"

    def hold(self):
        body = {"channel_prefix": f"{self.id}/", "reason": "a test"}
        self.site.node.ask("PUT", f"/v1/admin/holds/{self.id}", body, expect=200)

    def has_messages(self, count, name="talk"):
        equal(self.site.node.ask("GET", self.path(name)).json["message_count"], count, name)

    def talk(self):
        """Begins the conversation "talk", and returns its page."""
        page = Page(self)
        self.ask("POST", "/ask/talk", "one")
        self.site.say("1", END)
        page.shows("one", "1")
        self.has_messages(2)
        return page

    def erase(self, key="a"):
        def final_report():
            report = self.ask("DELETE", f"/account?key={key}").json
            return report["state"] != "open" and report

        report = wait_until(final_report, PATIENCE, "the erasure")
        self.proof = report["proof"] and "/" + report["proof"]
        return report


class Page:
    """Follows the events of a conversation, as the page does."""

    def __init__(self, user, name="talk", port=None):
        connection = http.client.HTTPConnection("127.0.0.1", port or user.site.port, timeout=PATIENCE)
        connection.request("GET", f"/events/{name}", headers=user.headers)
        self.events = user.site.stack.enter_context(connection.getresponse())
        self.turns, self.draft, self.bytes, self.last = {}, "", 0, {}
        self.until(lambda: self.last)

    def until(self, condition):
        end = time.monotonic() + PATIENCE
        while not condition():
            line = self.events.readline()
            check(line and time.monotonic() < end, "the page has", self.last, self.turns, self.draft)
            self.bytes += len(line)
            if line.startswith(b"data: "):
                event = json.loads(line[6:])
                is_same_answer = event["answering"] == self.last.get("answering")
                self.draft = (self.draft if is_same_answer else "") + event["draft"]
                self.turns = {key: one for key, one in self.turns.items() if key not in event["removed"]}
                self.turns |= {one["id"]: one for one in event["turns"]}
                self.last = event

    def branch(self):
        texts, key = [], self.last["current"]
        while key:
            turn = self.turns[key]
            texts.insert(0, turn["text"] + (f"[{turn['ending']}]" if "ending" in turn else ""))
            key = turn["parent"]
        return texts

    def shows(self, *texts):
        self.until(lambda: not self.last["answering"] and self.branch() == list(texts))

    def grows_to(self, text):
        self.until(lambda: self.draft == text)


def test_double_clicks_begin_one_answer(site):
    user = User(site)
    page = Page(user)

    def at_once(path, text=""):
        with concurrent.futures.ThreadPoolExecutor(4) as pool:
            return sorted(pool.map(lambda _: user.ask("POST", path, text, expect=None).status, range(4)))

    equal(at_once("/ask/talk?key=a", "one"), [200] * 4)
    site.say("1", END)
    page.shows("one", "1")
    user.ask("POST", "/ask/talk?key=a", "one")  # also after the answer has ended
    equal(at_once("/ask/talk", "two"), [200, 409, 409, 409])
    equal(site.say("2", END).turns, ["one", "1", "two"])
    page.shows("one", "1", "two", "2")
    equal(at_once("/regenerate/talk"), [200, 409, 409, 409])
    site.say("3", END)
    page.shows("one", "1", "two", "3")
    equal((len(page.turns), site.model.calls.qsize()), (5, 0))
    user.ask("POST", "/delete/talk")
    user.ask("POST", "/ask/talk?key=a", "one", expect=409)
    equal(user.ask("GET", "/titles").json, [], "a late repetition has revived the conversation")


def test_an_answer_outlasts_its_server(site):
    """A silent model is not taken for a dead server, and any process can stop an answer."""
    user, port = User(site), free_port()
    silent = Page(user, "silent")
    user.ask("POST", "/ask/silent", "think")
    thinking = site.say()
    for number in signal.SIGTERM, signal.SIGKILL:
        page, process = Page(user, number.name), site.start(port, "import answers; answers.TTL = 6")
        user.ask("POST", f"/ask/{number.name}", "stop", port=port)
        call = site.say("some")
        page.grows_to("some")
        user.ask("POST", f"/stop/{number.name}")
        user.ask("POST", f"/ask/{number.name}", "die", port=port)
        call.put("late")
        call.put(END)
        site.say("half")
        page.grows_to("half")
        process.send_signal(number)
        process.wait(PATIENCE)
        if number == signal.SIGTERM:
            equal(Page(user, number.name).last["answering"], None, "an orderly exit does not wait for the ttl")
        kept = ["half[interrupted]"] if number == signal.SIGTERM else []
        page.shows("stop", "some[stopped]", "die", *kept)
        user.ask("POST", f"/ask/{number.name}", "fail")
        equal(site.say("a bit", FAIL).turns, ["stop", "some", "die", *["half" for _ in kept], "fail"])
        page.shows("stop", "some[stopped]", "die", *kept, "fail", "a bit[failed]")
    thinking.put("at last")
    thinking.put(END)
    silent.shows("think", "at last")


def test_a_stop_and_a_delete_reach_a_silent_model(site):
    user = User(site)
    for action in "stop", "delete":
        user.ask("POST", f"/ask/{action}", "think")
        call = site.say()
        user.ask("POST", f"/{action}/{action}")
        check(select.select([call.connection], [], [], PATIENCE)[0], "the request to the model is still open")
        equal(call.connection.recv(1), b"")
        call.put(END)
    Page(user, "stop").shows("think", "[stopped]")


def test_a_search_finds_a_stopped_answer(site):
    user = User(site)
    user.ask("POST", "/ask/talk", "one")
    call = site.say("parsley")
    Page(user).grows_to("parsley")
    user.ask("POST", "/stop/talk")
    call.put(END)
    equal([one["title"] for one in user.ask("POST", "/search", "parsley").json], ["one"])


def test_only_what_is_new_is_sent(site):
    user = User(site)
    user.ask("POST", "/ask/talk", "x" * 90000)
    site.say("y" * 90000, END)
    page = Page(user)
    page.shows("x" * 90000, "y" * 90000)
    before = page.bytes
    user.ask("POST", "/ask/talk", "more")
    call = site.say()
    for count in range(1, 11):
        call.put("word ")
        page.grows_to("word " * count)
    call.put(END)
    page.until(lambda: not page.last["answering"])
    check(page.bytes - before < 10000, page.bytes - before)
    user.ask("POST", "/ask/talk", "without end")
    site.say("z" * 100000, "z" * 100000)
    page.until(lambda: page.branch()[-1] == "z" * 100000 + "[failed]")


def test_a_sidebar_of_many(site):
    user = User(site)
    site.import_lines(
        "".join(
            json.dumps(
                {
                    "channel_type": 2,
                    "channel_id": f"{user.id}/{number:024}",
                    "from_uid": user.id,
                    "timestamp": 1700000000000 + number,
                    "payload": {"role": "title", "text": f"The title of conversation {number}"},
                }
            )
            + "\n"
            for number in range(1000)
        )
    )

    def requests():
        lines = site.node.ask("GET", "/metrics").body.decode().splitlines()
        return sum(
            float(line.split()[-1])
            for line in lines
            if line.startswith("lethe_http_requests_total") and '"metrics"' not in line and '"sync"' not in line
        )

    def first_page():
        before = requests()
        reply = user.ask("GET", "/titles")
        equal(requests() - before, 2)  # the first asks whether the account is closed
        return reply

    first = retry(first_page, PATIENCE, "two requests, once the answers of other tests have ended")
    check(len(first.body) < 3000, len(first.body))
    second = user.ask("GET", f"/titles?cursor={first.headers['Next-Cursor']}")
    equal([int(one["id"]) for one in first.json + second.json], list(range(999, 959, -1)))
    User(site).ask("GET", f"/titles?cursor={first.headers['Next-Cursor']}", expect=400)
    return f"20 of 1,000 conversations: 2 requests, {len(first.body)} bytes"


def chatgpt(name, title, when, current, messages):
    """messages: (id, parent, role, text)"""
    mapping = {
        key: {
            "parent": parent,
            "message": {"author": {"role": role}, "create_time": when + at, "content": {"parts": [text]}},
        }
        for at, (key, parent, role, text) in enumerate(messages)
    }
    return {"id": name, "title": title, "create_time": when, "current_node": current, "mapping": mapping}


def import_chatgpt(site, owner, conversations):
    path = os.path.join(site.nodes.directory, "conversations.json")
    with open(path, "w", encoding="utf-8") as file:
        json.dump(conversations, file)
    _, lines, _ = run([os.path.join(ROOT, "scripts", "convert-export"), "chatgpt", path, "--owner", owner])
    os.remove(path)
    site.import_lines(lines)


def test_a_search_finds_only_what_the_user_has(site):
    user, other = User(site), User(site)
    user.talk()
    user.ask("POST", "/rename/talk", "Ужин")

    def found(text, who=user):
        return [(one["id"], one["title"]) for one in who.ask("POST", "/search", text).json]

    equal([found(text) for text in ("ONE", " уж ин ")], [[("talk", "Ужин")]] * 2)
    equal([found("assistant"), found("one", other)], [[], []])
    user.ask("POST", "/search", "a " * 17, expect=400)
    user.ask("POST", "/delete/talk")
    equal(found("one"), [])


def test_imported_conversations(site):
    user = User(site)
    messages = [
        ("s", None, "system", "rules"),
        ("q", "s", "user", "soup?"),
        ("t", "q", "tool", "search"),
        ("a", "t", "assistant", "yes"),
        ("b", "q", "assistant", "no"),
        ("r", "s", "user", "bread?"),
    ]
    for name, title, when, current in (
        ("new", "Newer", 1710000000, "a"),
        ("old", "Older", 1700000000, "b"),
        ("mid", None, 1705000000, "r"),
    ):
        import_chatgpt(site, user.id, [chatgpt(name, title, when, current, messages)])
    equal([one["title"] for one in user.ask("GET", "/titles").json], ["Newer", "soup?", "Older"])
    equal(
        [Page(user, name).branch() for name in ("new", "old", "mid")], [["soup?", "yes"], ["soup?", "no"], ["bread?"]]
    )
    user.ask("POST", "/ask/new", "why?")
    equal(site.say("because", END).turns, ["soup?", "yes", "why?"])

    site.node.ask("DELETE", f"{user.path(name='mid')}/messages/3", expect=200)
    check("soup?" not in user.titles(), "the title of a deleted question")


def test_a_legal_hold(site):
    """The conversation continues."""
    user = User(site)
    site.node.ask("PUT", "/v1/admin/holds/case", {"channel_prefix": f"{user.id}/held", "reason": "a test"}, expect=200)
    for name in "free", "held":
        page = Page(user, name)
        user.ask("POST", f"/ask/{name}", "one")
        site.say("1")
        page.grows_to("1")
        user.ask("POST", f"/stop/{name}")
        user.ask("POST", f"/ask/{name}", "two")
        site.say("2", END)
        page.shows("one", "1[stopped]", "two", "2")
    user.has_messages(4, "free")
    user.ask("POST", "/delete/held", expect=423)
    report = user.erase()
    check(report["state"] == "held" and report["deleted"] == 4 and report["held"] == 4, report)
    equal(user.proof, None)
    equal({one["conversation"] for one in user.ask("GET", "/export").json["messages"]}, {"held"})
    user.ask("POST", "/ask/other", "three", expect=403)
    equal((user.titles(), Page(user, "held").turns), ([], {}), "a closed account is shown")


def test_a_delete_that_a_hold_refuses_costs_no_answer(site):
    user = User(site)
    page = user.talk()
    user.hold()
    user.ask("POST", "/ask/talk", "two")
    call = site.say("2")
    page.grows_to("2")
    user.ask("POST", "/delete/talk", expect=423)
    call.put(END)
    page.shows("one", "1", "two", "2")
    user.ask("POST", "/delete/empty")


def test_a_repeated_question_is_answered(site):
    """Lethe went down after the first attempt had stored the question."""
    user = User(site)
    question = {"from_uid": user.id, "client_msg_no": "a", "payload": {"role": "user", "text": "one", "parent": ""}}
    site.node.ask("POST", f"{user.path()}/messages", question, expect=201)
    user.ask("POST", "/ask/talk?key=a", "one")
    site.say("1", END)
    Page(user).shows("one", "1")


def test_a_conversation_of_the_first_release(site):
    """That version had the parts of an answer in a channel of type 3. Here it has died during one."""
    user = User(site)
    for key, payload in (
        ("a", {"role": "user", "text": "one", "parent": ""}),
        ("a-answer", {"role": "assistant", "text": "1", "parent": "a", "ending": "interrupted"}),
        ("b-answer", {"role": "assistant", "text": "other", "parent": "a"}),
        ("c", {"role": "choice", "parent": "a-answer"}),
        ("d", {"role": "user", "text": "two", "parent": "a-answer"}),
    ):
        site.node.ask(
            "POST", f"{user.path()}/messages", {"from_uid": user.id, "client_msg_no": key, "payload": payload}
        )
    part = {"from_uid": user.id, "payload": {"answer": "d-answer", "question": "d", "text": "half"}, "ttl": "12h"}
    site.node.ask("POST", f"/v1/channels/3/{user.id}%2Ftalk/messages", part, expect=201)
    page = Page(user)
    equal((user.titles(), page.branch(), len(page.turns)), (["one"], ["one", "1[interrupted]", "two"], 4))


def test_a_turn_is_deleted_while_an_answer_grows(site):
    user = User(site)
    page = user.talk()
    user.ask("POST", "/ask/talk", "two")
    call = site.say("2")
    page.grows_to("2")
    site.node.ask("DELETE", f"{user.path()}/messages/1", expect=200)
    page.until(lambda: page.branch() == ["1", "two"])
    equal(page.draft, "2")
    call.put(END)
    page.shows("1", "two", "2")


def test_a_new_conversation_inherits_no_answer(site):
    user, port = User(site), free_port()
    process = site.start(port, "import lethe.answers; lethe.answers.RENEW_PAUSE = 3600")
    user.ask("POST", "/ask/talk", "old", port=port)
    call = site.say("secret")
    Page(user).grows_to("secret")
    user.ask("POST", "/delete/talk")
    user.talk()

    call.put(END)
    process.terminate()  # it waits for its answers
    process.wait(PATIENCE)
    equal(Page(user).branch(), ["one", "1"])


def test_a_fast_clock_cuts_off_no_answer(site):
    user, port = User(site), free_port()
    process = site.start(port, "import time; time.time = lambda real=time.time: real() + 3600")
    user.ask("POST", "/ask/talk", "one")
    call = site.say("1")
    page = Page(user, port=port)
    user.ask("POST", "/ask/talk", "two", expect=409, port=port)
    call.put(END)
    page.shows("one", "1")
    process.kill()


def test_the_404_of_a_proxy_is_no_answer(site):
    class Proxy(Handler):
        def do_GET(self):
            self.reply(404, b"<html>", {})

    port = free_port()
    with serving(Proxy) as proxy:
        process = site.start(port, servers=f"127.0.0.1:{proxy}")
        User(site).ask("GET", "/proof/delete-0123456789abcdef?salt=" + 32 * "0", expect=502, port=port)
        process.kill()


def test_the_title_goes_with_its_question(site):
    user = User(site)
    user.talk()
    messages = site.node.ask("GET", f"{user.path()}/messages").json["messages"]
    (seq,) = (one["message_seq"] for one in messages if one["payload"]["role"] == "user")
    site.node.ask("DELETE", f"{user.path()}/messages/{seq}", expect=200)
    equal((user.titles(), Page(user).last["title"]), (["1"], "1"))
    check('"one"' not in user.ask("GET", "/export").body.decode(), "a copy of the question")

    user.ask("POST", "/rename/talk", "Another")
    equal((user.titles(), Page(user).branch()), (["Another"], ["1"]))


def test_a_chosen_title_outlasts_the_first_question(site):
    user = User(site)
    user.talk()
    for title in "Earlier", "Chosen":
        user.ask("POST", "/rename/talk", title)
        equal(user.titles(), [title])
    check("Earlier" not in user.ask("GET", "/export").body.decode(), "a title that was replaced")

    site.node.ask("DELETE", f"{user.path()}/messages/1", expect=200)
    page = Page(user)
    equal((user.titles(), page.last["title"], page.branch()), (["Chosen"], "Chosen", ["1"]))


def test_odd_payloads_stop_nothing(site):
    user = User(site)
    odd = ["text", None, [1], {"role": "user"}, {"role": "user", "text": 1, "parent": [], "extra": 1}, {"answer": []}]
    messages = [{"payload": payload, "payload_encoding": "json"} for payload in odd]
    messages.append({"payload": "/wA=", "payload_encoding": "base64"})
    body = {"messages": [one | {"from_uid": user.id, "client_msg_no": str(at)} for at, one in enumerate(messages)]}
    equal(site.node.ask("POST", f"{user.path()}/messages:batch", body).json["failed_count"], 0)
    equal(user.titles(), ["Untitled"])
    check("/wA=" in [one["content"] for one in user.ask("GET", "/export").json["messages"]], "bytes in the export")

    page = Page(user)
    user.ask("POST", "/ask/talk", "one")
    site.say("half \ud83d", "\ude00 and \ud83d", " alone", END)
    page.shows("one", "half \U0001f600 and \ufffd alone")


def check_proof(archive, earlier_keys=None):
    """Does what the README in the archive says. Returns the output."""
    with tempfile.TemporaryDirectory() as folder:
        zipfile.ZipFile(io.BytesIO(archive)).extractall(folder)
        if earlier_keys:
            pathlib.Path(folder, "keys.txt").write_bytes(earlier_keys)
        command = re.search(r"^    (python3 .*)", pathlib.Path(folder, "README.txt").read_text(), re.M)[1]
        return run(command.split(), cwd=folder)[1]


def test_the_proof_has_all_that_its_check_needs(site):
    user = User(site)
    user.ask("POST", "/ask/talk", "one")
    site.say("1", END)
    Page(user).shows("one", "1")
    keys = user.ask("GET", "/keys").body
    printed = run([LETHECTL, "key", "list", "-s", site.node.address])[1]
    equal(keys.decode().split(), printed.split("\n", 1)[1].split())

    equal(user.erase()["state"], "closed")
    User(site).ask("GET", user.proof, expect=404)
    for earlier_keys in (None, keys):
        output = check_proof(user.ask("GET", user.proof).body, earlier_keys)
        check(output.startswith("VALID"), output)


def test_answers_that_outlast_the_erasure(site):
    """The model yields another part, or ends, after the certificate was made."""
    user, text, port = User(site), secrets.token_hex(12), free_port()
    process, calls = site.start(port), []
    for name in "grows", "ends":
        user.ask("POST", f"/ask/{name}", text, port=port)
        calls.append(site.say(text))
        Page(user, name).grows_to(text)
    check(retry(lambda: site.found(text), PATIENCE, "the search finds the text before the erasure"))
    equal(user.erase()["state"], "closed")
    calls[0].put(text)
    calls[1].put(END)
    elapse(0.3)
    process.terminate()  # it waits for its answers
    process.wait(PATIENCE)
    equal(site.found(text), {})


def test_a_repeated_erasure_is_the_same_one(site):
    """The first reply was lost. A new job would report, and certify, that it has erased nothing."""
    user = User(site)
    user.ask("POST", "/ask/talk", "one")
    site.say("1", END)
    Page(user).shows("one", "1")
    first = user.erase()
    equal(user.erase(), first)
    check(first["deleted"] > 0 and User(site).erase()["proof"] != first["proof"], first)


def test_a_silent_consumer_keeps_an_erasure_open_but_not_its_proof(site):
    user = User(site)
    user.talk()
    site.node.ask("PUT", "/v1/consumers/silent", {"channel_prefix": f"{user.id}/"}, expect=200)
    try:
        proof = wait_until(lambda: user.ask("DELETE", "/account?key=a").json["proof"], PATIENCE, "the proof")
        check(check_proof(user.ask("GET", f"/{proof}").body).startswith("VALID"))
        equal(user.ask("DELETE", "/account?key=a").json["state"], "open")
    finally:
        site.node.ask("DELETE", "/v1/consumers/silent", expect=200)
    equal(user.erase()["state"], "closed")


def test_the_id_of_an_account_does_not_open_it(site):
    """The id is in the export, in the names of channels, and in what a user tells the support."""
    user = User(site)
    import_chatgpt(site, user.id, [chatgpt("talk", "Private", 1700000000, "q", [("q", None, "user", "hello")])])
    equal(len(user.ask("GET", "/titles").json), 1)
    equal(ask(site.port, "GET", "/titles", headers={"Cookie": f"user={user.id}"}).json, [])


def test_other_sites(site):
    """Without HTTPS, a browser sends no Sec-Fetch-Site."""
    user = User(site)
    for origin, status in ("http://blog.example.org", 403), ("null", 403), (f"http://127.0.0.1:{site.port}", 200):
        ask(site.port, "POST", "/stop/talk", headers=user.headers | {"Origin": origin}, expect=status)


def test_messages_that_are_not_turns(site):
    """An event of a new feature does not switch the branch. It can be all that retention leaves of a conversation."""
    user = User(site)
    user.ask("POST", "/ask/talk?key=a", "one")
    site.say("1", END)
    Page(user).shows("one", "1")
    path = f"/v1/channels/2/{user.id}%2Ftalk/messages"
    site.node.ask(
        "POST",
        path,
        {"from_uid": user.id, "client_msg_no": "b", "payload": {"role": "like", "parent": "a"}},
        expect=201,
    )
    equal(Page(user).branch(), ["one", "1"])
    site.node.ask("POST", f"{user.path()}/deletes", {"keep": 1}, expect=200)
    equal([one["title"] for one in user.ask("GET", "/titles").json], ["Untitled"])


def test_a_cluster_with_tokens_and_its_own_authority(_site):
    """As the guide deploys it."""
    with tempfile.TemporaryDirectory() as folder:
        tokens, authority, port = os.path.join(folder, "tokens"), os.path.join(folder, "ca.crt"), free_port()
        run([os.path.join(ROOT, "scripts", "make-certs"), folder, "api", "1"])
        token = run([LETHED, "token", "--file", tokens, "--name", "assistant", "--roles", "read,write,delete"])[
            1
        ].strip()
        flags = [
            "--http-tls-certificate",
            f"{folder}/node-1.crt",
            "--http-tls-key",
            f"{folder}/node-1.key",
            "--auth-tokens-file",
            tokens,
        ]
        with (
            Daemon("--cluster-slot-count=1", *flags, authority=authority) as node,
            background(
                [PYTHON, os.path.join(EXAMPLE, "server.py")],
                PORT=str(port),
                LETHE_SERVER=f"https://{node.address}",
                LETHE_TOKEN=token,
                LETHE_CACERT=authority,
            ),
        ):
            retry(lambda: ask(port, "GET", "/").status == 200, PATIENCE, "the server")
            user = User(types.SimpleNamespace(port=port))
            user.ask("POST", "/ask/talk", "hello")
            equal(len(user.ask("GET", "/titles").json), 1)
            equal(user.erase()["state"], "closed")
            equal(len(user.ask("GET", "/keys").body.splitlines()), 1)


def test_requests_that_are_refused(site):
    user = User(site)
    ask(site.port, "GET", "/titles", expect=401)
    ask(site.port, "DELETE", "/account", headers=user.headers | {"Sec-Fetch-Site": "same-site"}, expect=403)
    for path, text, status in [
        ("/ask/talk", " ", 400),
        ("/ask/", "a", 404),
        ("/ask/talk?key=a-title", "a", 400),
        ("/ask/talk?parent=none", "a", 404),
        ("/regenerate/talk", "", 404),
        ("/choose/talk?turn=none", "", 404),
        ("/rename/talk", "a", 404),
        ("/../server.py", "", 404),
    ]:
        user.ask("POST", path, text, expect=status)
    equal(user.ask("GET", "/export").json, {"account": user.id, "messages": []})


SOUP = """A **red lentil soup** takes about 25 minutes.

1. Soften an onion and two carrots in olive oil.
2. Add 200 g of lentils, a spoon of cumin and a litre of stock.
3. Simmer for 15 minutes, blend, and finish with **lemon**.

It keeps for three days, and is even better on the second."""
TITLES = [
    "A week in Lisbon by train",
    "Why is my query slow?",
    "Letter to the landlord",
    "Explain Raft to a beginner",
    "Birthday ideas for a six-year-old",
    "Which bicycle for commuting?",
    "Plants for a dark balcony",
    "A cover letter, second try",
    "How do tides work?",
    "Names for a grey cat",
    "Packing list for the Alps",
    "Chess openings",
]


def test_in_a_browser(site):
    if not (shutil.which("chromium") and shutil.which("chromedriver")):
        raise MissingTool("no browser: scripts/install-deps ui")
    with contextlib.ExitStack() as stack:
        browser, secret = Browser(stack, 1100, 680), secrets.token_hex(12)
        browser.go(types.SimpleNamespace(address=f"localhost:{site.port}"), "/")
        owner = browser.run(ACCOUNT)
        import_chatgpt(
            site,
            owner,
            [
                chatgpt(
                    f"c{at}",
                    TITLES[at % len(TITLES)],
                    int(time.time()) - 60 - 6000 * at**2,
                    "q",
                    [("q", None, "user", secret)],
                )
                for at in range(25)
            ],
        )

        def click(selector):
            soon(
                browser,
                selector,
                "const e = document.querySelector(arguments[0]); return e?.checkVisibility() && !e.disabled",
                selector,
            )
            browser.click(selector)

        def counts(selector, count):
            soon(
                browser,
                f"{count} of {selector}",
                "return document.querySelectorAll(arguments[0]).length == arguments[1]",
                selector,
                count,
            )

        def ask_model(text, *words):
            browser.type("#text", text)
            browser.run("for (const _ of [1, 2]) document.querySelector('#ask').click()")
            return site.say(*words)

        shows(browser, "#welcome", "help")
        browser.shot("assistant-welcome")

        question = "What can I cook tonight with lentils and carrots?"
        ask_model(question, "Perhaps <img src=x> ", "and\n```\ncode")
        shows(browser, "#draft", "<img src=x>", "code")
        browser.call("POST", "/refresh", {})
        shows(browser, "#draft", "<img src=x>", "code")
        browser.shot("assistant-growing")
        click("#stop")
        shows(browser, "#turns", "Perhaps", "You stopped")
        click(".assistant .again")
        site.say(SOUP, END)
        shows(browser, "#turns .assistant", "lentil soup", "2 / 2")
        click(".assistant .left")
        shows(browser, "#turns .assistant", "Perhaps", "1 / 2")
        click(".user .pen")
        browser.type("#edit-dialog textarea", " Or beans?")
        click("#edit-dialog .primary")
        site.say("Chili.", END)
        shows(browser, "#turns", "beans", "Chili", "2 / 2")
        click(".user .left")
        shows(browser, "#turns", "lentil soup")
        # A tab that becomes visible connects again, and draws all turns anew.
        browser.click_slowly(".user .pen", "document.onvisibilitychange()")
        soon(browser, "the dialog", "return document.querySelector('#edit-dialog').open")
        browser.run("document.querySelector('#edit-dialog').close()")
        equal(
            ask_model("Can I freeze it?", "Yes, for about three months. Add the lemon after you reheat it.", END).turns,
            [question, SOUP, "Can I freeze it?"],
        )
        counts("#turns article", 4)
        click("#rename")
        browser.run("document.querySelector('#rename-dialog input').value = 'Dinner with lentils'")
        click("#rename-dialog .primary")
        shows(browser, "#titles [aria-current]", "Dinner with lentils")
        browser.shot("assistant")
        kept = "return [document.title, ...[...document.querySelectorAll('[name=text]')].map((field) => field.value)]"
        equal(browser.run(kept), ["Assistant", "", ""], "texts that no delete reaches")

        browser.type("#search", "FREEZE")
        counts("#titles a", 1)
        shows(browser, "#titles a", "Dinner with lentils")
        browser.type("#search", "r")
        shows(browser, "#no-hits", "Nothing")
        browser.type("#search", "\ue003" * 7)  # backspace

        counts("#titles a", 20)
        click("#more")
        counts("#titles a", 26)
        site.node.ask(
            "POST", f"/v1/channels/2/{owner}%2Fc24/deletes", {"keep": 0}, expect=200
        )  # as from another device
        browser.run("document.onvisibilitychange()")
        counts("#titles a", 25)
        browser.resize(390, 760)
        browser.call(
            "POST",
            "/goog/cdp/execute",
            {
                "cmd": "Emulation.setEmulatedMedia",
                "params": {"features": [{"name": "prefers-color-scheme", "value": "dark"}]},
            },
        )
        equal(browser.run("return document.documentElement.scrollWidth"), 390)
        browser.shot("assistant-narrow")
        click("#remove")
        click("#remove-dialog .danger")
        shows(browser, "#welcome", "help")
        counts("#titles a[title^=Dinner]", 0)

        ask_model(secret, secret)
        shows(browser, "#draft", secret)
        check(retry(lambda: site.found(secret), PATIENCE, "the search finds the text before the erasure"))
        click("#menu")
        browser.shot("assistant-menu")
        click("#account")
        shows(browser, "#account-dialog", owner)
        browser.shot("assistant-account")
        exported = browser.run("return fetch(document.querySelector('#export').href).then((reply) => reply.json())")
        equal(len({one["conversation"] for one in exported["messages"]}), 25)
        click("#erase")
        click("#erase-dialog .danger")
        shows(browser, "#result", owner)
        browser.shot("assistant-erasing")
        browser.call("POST", "/refresh", {})
        shows(browser, "#result", "is erased", "Proof")
        download = "return fetch(document.querySelector('#proof-file').href).then((reply) => reply.arrayBuffer())"
        check_proof(bytes(browser.run(download + ".then((data) => [...new Uint8Array(data)])")))
        browser.shot("assistant-erased")
        equal(site.found(secret), {}, "texts in the files")
        click("#done")

        soon(
            browser,
            "a new page",
            "return !document.querySelector('#result').open && !document.querySelector('#welcome').hidden",
        )
        new_owner = browser.run(ACCOUNT)
        check(new_owner != owner, "a new account")
        import_chatgpt(
            site,
            new_owner,
            [chatgpt(name, name, 1700000000, "q", [("q", None, "user", "hello")]) for name in ("free", "held")],
        )
        site.node.ask(
            "PUT", "/v1/admin/holds/other", {"channel_prefix": f"{new_owner}/held", "reason": "a test"}, expect=200
        )
        for selector in "#menu", "#account", "#erase", "#erase-dialog .danger":
            click(selector)
        shows(browser, "#result", "not all is erased", "deleted 2 items", "keep 2 items")
        browser.shot("assistant-held")
        equal(browser.complaints(), [])


if __name__ == "__main__":
    sys.exit(Runner(sys.argv[1:]).run_all(tests_in(globals()), new_site).finish())
