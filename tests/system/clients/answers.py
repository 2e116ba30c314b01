# SPDX-License-Identifier: Apache-2.0
"""The streamed answer, which each client writes and follows in the same format. `call` is a Driver.

A driver takes {"$pieces": URL} as the source of an answer, and gets each piece with a POST to that URL."""
import concurrent.futures
import contextlib
import json
import os
import queue
import secrets
import tempfile
import threading
import types
import urllib.parse

from tests.lib import LETHED, PATIENCE, Daemon, check, equal, retry, run, wait_until
from tests.lib.search import find, read_files

from .drivers import BrowserDriver, Handler, also_in_a_browser, for_each, lost, proxied, refusal, serving

END, FAIL = None, False
DELETED = ["Conflict", "answer_deleted"]


class Talk:
    """A conversation with a question. The test reads and changes it over HTTP."""

    def __init__(self, nodes, call, name):
        self.nodes, self.node, self.call = nodes, nodes.node(1), call
        self.user = f"{name}-{call.name}"
        self.id = f"talks/{self.user}/1"
        self.channel = f"20/{self.id}"
        self.path = "/v1/channels/20/" + urllib.parse.quote(self.id, safe="")
        self.seq = self.send("why?")

    def send(self, payload, **members):
        body = {"payload": payload, "from_uid": self.user, "client_msg_no": secrets.token_hex(8)} | members
        return self.node.insist("POST", self.path + "/messages", body).json["message_seq"]

    def send_piece(self, number, text, ttl=60, from_uid="bot"):
        """As docs/reference/api.md describes it."""
        piece = {"answer": f"answer-{self.seq}", "question_seq": self.seq, "number": number, "text": text}
        return self.send(piece, from_uid=from_uid, client_msg_no="lethe-piece-" + secrets.token_hex(8), ttl=ttl)

    def delete(self, **selection):
        return self.node.insist("POST", self.path + "/deletes", selection, expect=200)

    def hold(self):
        body = {"channel_type": 20, "channel_id": self.id, "reason": "a case"}
        self.node.insist("PUT", f"/v1/admin/holds/{self.user}", body, expect=200)

    def lift(self):
        self.node.insist("DELETE", f"/v1/admin/holds/{self.user}?reason=closed")

    def start_erasure(self):
        body = {"from_uid": self.user, "own_prefix": f"talks/{self.user}/", "channel_type": 20, "erase": True}
        return self.node.insist("POST", "/v1/messages:delete", body | {"salt": secrets.token_hex(16)}).json

    def messages(self):
        return self.node.insist("GET", self.path + "/messages?limit=1000", expect=200).json["messages"]

    def payloads(self):
        return [one["payload"] for one in self.messages()]

    def pieces(self):
        return [one for one in self.messages() if one["client_msg_no"].startswith("lethe-piece-")]

    def grows_to(self, text):
        def written():
            found = None
            for piece in (one["payload"] for one in self.pieces()):
                found = piece["text"] if piece["number"] == 0 or found is None else found + piece["text"]
            return found

        wait_until(lambda: written() == text, PATIENCE, f"the pieces have {text[:20]!r}")

    @contextlib.contextmanager
    def answering(self, **options):
        """Runs stream_answer, and yields a function that gives it pieces. `outcome` is then its error or its result."""
        words = queue.Queue()

        class Model(Handler):
            def do_POST(self):
                self.reply(200, json.dumps(words.get()).encode(), {})

        def say(*pieces):
            for piece in pieces:
                words.put(piece)

        with serving(Model) as port, concurrent.futures.ThreadPoolExecutor(1) as pool:
            source = {"$pieces": f"http://127.0.0.1:{port}"}
            reply = pool.submit(
                self.call.ask, "stream_answer", self.channel, self.seq, source, from_uid="bot", **options
            )
            try:
                yield say
            finally:
                say(END)
                self.outcome = reply.result().get("error") or reply.result()["result"]

    def answer(self, *pieces, **options):
        with self.answering(**options) as say:
            say(*pieces)
        return self.outcome

    def follow(self, call=None, **options):
        events = (call or self.call)("follow_answer", self.channel, self.seq, from_uid="bot", **options)
        return [one.get("message", {}).get("payload") or one.get("text", one["event"]) for one in events]

    def follow_through(self, *steps, **options):
        """Takes the next step whenever the reader has read all that there is, and waits for more."""
        steps = list(steps)

        def fault_for(_method, target, _body):
            return after(steps.pop(0)) if steps and "wait=" in target else None

        with proxied(self.nodes, self.call, fault_for=fault_for):
            return self.follow(**options)


def is_answer(method, target, body):
    return method == "POST" and target.endswith("/messages") and body["client_msg_no"].startswith("answer-")


def has_text(body, text):
    return text in json.dumps(body)


def once(condition, fault):
    """For `proxied`: spoils the first request that meets the condition."""
    left = [fault]
    return lambda *request: left.pop() if left and condition(*request) else None


def after(step):
    """A fault: the step happens while the request is on its way."""

    def fault(forward):
        step()
        return forward()

    return fault


@also_in_a_browser
def test_pieces_become_one_message(nodes, call):
    talk = Talk(nodes, call, "one")
    with talk.answering() as say:
        talk.grows_to("")
        say("Be")
        talk.grows_to("Be")
        other = talk.send("meanwhile")
        say("cause")
        talk.grows_to("Because")
        name = {"answer": f"answer-{talk.seq}", "question_seq": talk.seq}
        equal(
            [(one["payload"], one["from_uid"], one["expires_at"] - one["timestamp"]) for one in talk.pieces()],
            [(name | {"number": at, "text": text}, "bot", 60000) for at, text in enumerate(["", "Be", "cause"])],
        )
        talk.delete(seqs=[other])
        say(" \U0001f600")
    first = talk.outcome
    equal((talk.payloads(), first["duplicate"]), (["why?", "Because \U0001f600"], False))
    equal([one["payload"] for one in call("export", "bot", channel=talk.channel)], ["Because \U0001f600"])

    again = talk.answer("never read")
    equal((again["message_seq"], again["duplicate"]), (first["message_seq"], True))
    talk.answer("Or else", client_msg_no="second")
    equal(talk.payloads(), ["why?", "Because \U0001f600", "Or else"])
    equal((talk.follow(), talk.follow(client_msg_no="second")), (["Because \U0001f600"], ["Or else"]))

    talk.delete(seqs=[first["message_seq"]])
    equal(talk.answer("back again")[0], "AlreadyDeleted")
    equal(talk.payloads(), ["why?", "Or else"])


@also_in_a_browser
def test_a_source_that_fails_leaves_nothing(nodes, call):
    talk = Talk(nodes, call, "fails")
    with talk.answering() as say:
        say("half")
        talk.grows_to("half")
        say(FAIL)
    equal(talk.outcome[1], "model")
    equal(talk.answer("x" * 600_000, "x" * 600_000), ["Invalid", "too_large"])
    equal(talk.answer("a", ttl=1), ["Invalid", "bad_parameter"])
    equal(talk.payloads(), ["why?"])

    if call.name != "go":  # its strings have no surrogates
        talk.answer("half \ud83d", "\ude00 and \ud83d", " alone \ud83d")
        equal(talk.payloads(), ["why?", "half \U0001f600 and \ufffd alone \ufffd"])


@also_in_a_browser
def test_a_reader_gets_the_text_so_far_and_then_each_piece(nodes, call):
    talk = Talk(nodes, call, "reader")
    equal(talk.follow(wait=0), ["gone"])
    seqs = [talk.send_piece(0, "a"), talk.send_piece(1, "b")]
    talk.send_piece(2, "forged", from_uid="eve")
    talk.send("forged", from_uid="eve", client_msg_no=f"answer-{talk.seq}")
    talk.send({"answer": "a", "question_seq": 1, "number": 0, "text": "a user's"}, ttl=60)
    equal(call("pieces_in", talk.channel), [False, True, True, True, False, False])
    events = call("follow_answer", talk.channel, talk.seq, from_uid="bot", heartbeat=0.01, take=2)
    equal(events, [{"event": "text", "text": "ab", "added": "ab"}, {"event": "text", "text": "ab", "added": ""}])

    def renew():
        talk.send_piece(0, "abcd")
        talk.delete(seqs=seqs)

    def finish():
        talk.send("abcde", from_uid="bot", client_msg_no=f"answer-{talk.seq}")

    steps = [lambda: seqs.append(talk.send_piece(2, "c")), renew, finish]
    equal(talk.follow_through(*steps), ["ab", "abc", "abcd", "abcde"])


@also_in_a_browser
def test_a_reader_learns_of_deletes(nodes, call):
    for name, place in ("question", 0), ("middle", 2), ("last", 3):
        talk = Talk(nodes, call, name)
        seqs = [talk.seq] + [talk.send_piece(number, "a") for number in range(3)]
        equal(talk.follow_through(lambda: talk.delete(seqs=[seqs[place]])), ["aaa", "gone"], name)


def test_a_delete_ends_the_answer(nodes, call):
    """Also if the name has a new conversation by then, and if the source is silent."""
    for name in "cleared", "asked", "censored":
        talk = Talk(nodes, call, name)
        with talk.answering() as say:
            say("secret")
            talk.grows_to("secret")
            seqs = {"cleared": range(talk.seq, talk.seq + 3), "asked": [talk.seq], "censored": [talk.seq + 2]}
            talk.delete(seqs=list(seqs[name]))
            talk.send("new")
            wait_until(lambda: not talk.pieces(), PATIENCE, "the writer removes its pieces")
            say("more")
        equal((talk.outcome, talk.payloads()), (DELETED, ["why?", "new"] if name == "censored" else ["new"]), name)

    talk.delete(keep=0)
    last_seq = talk.send("newer")
    equal((talk.answer("late"), call("channel", talk.channel)["last_seq"]), (DELETED, last_seq))


@also_in_a_browser
def test_a_delete_overtakes_a_request(nodes, call):
    """The request is refused, although the channel is not empty."""
    for name, condition in ("piece", lambda *request: has_text(request[2], "secret")), ("end", is_answer):
        talk, last_seqs = Talk(nodes, call, f"overtaken-{name}"), []

        def replace():
            talk.delete(keep=0)
            last_seqs.append(talk.send("new"))

        with proxied(nodes, call, fault_for=once(condition, after(replace))), talk.answering() as say:
            say("secret")
            if name == "piece":
                wait_until(lambda: last_seqs, PATIENCE, "the piece")
        equal((talk.outcome, [call("channel", talk.channel)["last_seq"]]), (DELETED, last_seqs), name)


def test_an_answer_that_ends_within_a_clear_goes_too(nodes, call):
    """A clear selects its messages first. Here the answer is stored between its two requests."""

    def is_delete(_method, _target, body):
        return "ranges" in body

    for method, arguments in ("clear", []), ("delete_since", ["2001-02-03"]):
        talk = Talk(nodes, call, f"within-{method}")
        answer = after(lambda: talk.send("secret", from_uid="bot"))
        with proxied(nodes, call, fault_for=once(is_delete, answer)):
            deleted = call(method, talk.channel, *arguments)
        equal((talk.payloads(), deleted["deleted_count"], deleted["already_deleted_count"]), ([], 2, 0), method)
        equal(deleted["ranges"], [{"start_seq": talk.seq, "end_seq": talk.seq + 1}])

    def refuse_and_ask(_forward):
        talk.send("new")
        return refusal(503, "no_leader")(None)

    talk.send("old")
    with proxied(nodes, call, fault_for=once(is_delete, refuse_and_ask)):
        call("clear", talk.channel)
    equal(talk.payloads(), ["new"], "after a retry")


def test_what_an_erasure_has_not_selected_is_erased_too(nodes, call):
    """An erasure selects its messages first. Here the answer is stored before it removes them."""
    talk = Talk(nodes, call, "missed")

    def fault(forward):
        reply = forward()
        talk.delete(start_seq=talk.seq, end_seq=json.loads(reply[1])["message_seq"] - 1, erase=True)
        return reply

    with proxied(nodes, call, fault_for=once(is_answer, fault)):
        equal(talk.answer("secret"), DELETED)
    equal((talk.payloads(), [one["erase"] for one in call("deletes", talk.channel)]), ([], [True, True]))


def a_writer_that_goes_on_after_the_certificate(nodes, drivers):
    """It sends no text, also as a retry. Even a refused request would be on the disks.

    A search reads all files of the nodes, so the clients share one before their erasures, and one after them."""
    talks = {call: Talk(nodes, call, "certified") for call in drivers}
    texts = {call: secrets.token_hex(12) for call in drivers}
    wanted = {text: [text.encode()] for call in drivers for text in (texts[call], talks[call].id)}

    def found():
        return retry(lambda: [find(read_files(nodes.directory), wanted)], PATIENCE, "the search")[0]

    all_have_written = threading.Barrier(len(drivers), lambda: equal(set(found()), set(wanted), "before the erasure"))

    def write(_nodes, call):
        talk, secret = talks[call], texts[call]

        def refused_during_the_erasure(_forward):
            jobs = talk.start_erasure()
            for job in jobs["id"], jobs["own_channels_job_id"]:
                path = f"/v1/jobs/{job}/certificate?wait=5s"
                retry(lambda: talk.node.ask("GET", path, expect=200), 120, "the erasure")
            return refusal(503, "no_leader")(None)

        with proxied(nodes, call, fault_for=once(is_answer, refused_during_the_erasure)), talk.answering() as say:
            say(secret)
            talk.grows_to(secret)
            all_have_written.wait(2 * PATIENCE)
        equal(talk.outcome, DELETED)
        equal(talk.answer(secret), DELETED)
        equal(call("channels", talk.channel), [])

    for_each(write, nodes, drivers)
    equal(found(), {})


@also_in_a_browser
def test_lost_replies_store_nothing_twice(nodes, call):
    talk, seen = Talk(nodes, call, "lost"), set()

    def fault_for(method, target, body):
        is_new = method != "GET" and ":sync" not in target and json.dumps(body) not in seen
        seen.add(json.dumps(body))
        return lost if is_new else None

    with proxied(nodes, call, fault_for=fault_for), talk.answering() as say:
        for text in "a", "aa":
            say("a")
            talk.grows_to(text)
    equal((talk.payloads(), talk.outcome["message_seq"]), (["why?", "aa"], talk.seq + 4))

    talk, outage = Talk(nodes, call, "unknown"), []

    def begin_outage(forward):
        outage.append(refusal(503, "no_leader", retry_after=3600))
        return lost(forward)

    first = once(is_answer, begin_outage)
    with proxied(nodes, call, fault_for=lambda *request: outage[0] if outage else first(*request)):
        equal(talk.answer("a")[0], "OutcomeUnknown")
    check(talk.answer("b")["duplicate"])
    equal(talk.follow(), ["a"])


def test_pieces_last_as_long_as_their_writer(nodes, call):
    talk, outage = Talk(nodes, call, "dies"), []
    with proxied(nodes, call, fault_for=lambda *_: outage and outage[0]), talk.answering(ttl=6) as say:
        say("a")
        talk.grows_to("a")
        first = talk.pieces()[0]
        wait_until(lambda: talk.pieces()[0] != first, PATIENCE, "a renewal while the source is silent")
        equal([(one["payload"]["number"], one["payload"]["text"]) for one in talk.pieces()[:1]], [(0, "a")])
        outage.append(refusal(503, "no_leader", retry_after=3600))  # nothing of the writer arrives any more
    equal(talk.outcome[0], "Unavailable")
    equal(talk.answer("b"), ["Conflict", "answer_in_progress"])
    equal(talk.follow(), ["a", "gone"])
    wait_until(lambda: talk.payloads() == ["why?"], PATIENCE, "the pieces expire")
    talk.answer("b")
    equal(talk.payloads(), ["why?", "b"])


@also_in_a_browser
def test_anyone_can_finish_an_answer(nodes, call):
    talk = Talk(nodes, call, "stopped")
    with talk.answering() as say:
        say("a")
        talk.grows_to("a")
        seq = talk.send("a, stopped", from_uid="bot", client_msg_no=f"answer-{talk.seq}")
        say("b")
    equal((talk.outcome["message_seq"], talk.payloads()), (seq, ["why?", "a, stopped"]))


def test_a_hold_keeps_the_pieces_but_they_end(nodes, call):
    talk = Talk(nodes, call, "held")
    call("set_retention", talk.channel, max_messages=100)
    talk.hold()
    talk.send_piece(0, "dead", ttl=1)
    call("shift_clock", -3600)
    equal(talk.follow(wait=0, heartbeat=0.2)[-1], "gone")
    with talk.answering() as say:
        say("a")
        talk.grows_to("a")
    call("shift_clock", 0)
    equal((talk.follow(), call("pieces_in", talk.channel)), (["a"], [False, True, True, True, False]))
    talk.lift()


def test_pieces_do_not_push_messages_out(nodes, call):
    talk = Talk(nodes, call, "limited")
    call("set_retention", talk.channel, max_messages=3)
    with talk.answering() as say:
        for count in 1, 2, 3:
            say("a")
            talk.grows_to("a" * count)
        equal(len(talk.messages()), 2)
    equal(talk.payloads(), ["why?", "aaa"])

    talk = Talk(nodes, call, "edited")
    seq = talk.send_piece(0, "a")
    body = {"payload": talk.payloads()[-1] | {"text": "ab"}, "expected_version": 1}
    steps = [lambda: talk.node.insist("PUT", f"{talk.path}/messages/{seq}", body), lambda: talk.delete(keep=0)]
    equal(talk.follow_through(*steps), ["a", "ab", "gone"])


def a_token_for_a_prefix(nodes, drivers):
    """It is enough. Without the role `delete`, the answer is stored all the same, and the pieces are left to expire."""

    def test(node, call):
        try:
            for name, left in ("all", 0), ("no-delete", 1):
                call("connect", node.address, False, token=tokens[name])
                talk = Talk(types.SimpleNamespace(node=lambda _: node), call, name)
                talk.answer("a")
                equal(talk.follow(), ["a"])
                equal([one["payload"]["number"] for one in talk.pieces()][:1], [0] * left, name)
        finally:
            call.connect(nodes.servers())

    with tempfile.TemporaryDirectory(prefix="lethe-") as folder:
        file, tokens = os.path.join(folder, "tokens"), {}
        for name, roles in ("all", "read,write,delete"), ("no-delete", "read,write"):
            limited = ",".join(f"{role}@20/talks/" for role in roles.split(","))
            tokens[name] = run([LETHED, "token", "--file", file, "--name", name, "--roles", limited])[1].strip()
        with Daemon("--cluster-slot-count=1", "--auth-tokens-file", file) as node:
            node.token = tokens["all"]
            for_each(test, node, [call for call in drivers if not isinstance(call, BrowserDriver)])


def each_client_follows_another(nodes, drivers):
    for at, writer in enumerate(drivers if len(drivers) > 1 else []):
        reader, talk = drivers[at - 1], Talk(nodes, writer, "ring")
        with talk.answering() as say:
            say("\u00e9\u2028", "\U0001f600")
            talk.grows_to("\u00e9\u2028\U0001f600")
            equal(talk.follow(reader, take=1), ["\u00e9\u2028\U0001f600"], reader.name)
            say("!")
        equal(talk.follow(reader), ["\u00e9\u2028\U0001f600!"], reader.name)
