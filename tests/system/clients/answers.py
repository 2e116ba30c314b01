# SPDX-License-Identifier: Apache-2.0
"""The streamed answer, which each client writes, follows and stops. `call` is a Driver.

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
from typing import Any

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

    def begin(self, text="", **members):
        """Writes as another client does. Returns the seq."""
        name = {"from_uid": "bot", "client_msg_no": f"answer-{self.seq}", "question_seq": self.seq}
        return self.send(text, state="open", **{key: value for key, value in (name | members).items() if value})

    def append(self, seq, offset, text, verb="append"):
        self.node.insist("POST", f"{self.path}/messages/{seq}:{verb}", {"offset": offset, "text": text}, expect=200)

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

    def states(self):
        return [(one["payload"], one.get("state")) for one in self.messages()[1:]]

    def grows_to(self, text):
        wait_until(lambda: (text, "open") in self.states(), PATIENCE, f"the answer has {text[:20]!r}")

    def has_ended(self):
        """Waits for the writer, whose source is silent."""
        self.reply.result(PATIENCE)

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
            reply = self.reply = pool.submit(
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

    def follow_through(self, *steps, requests=None, **options):
        """Takes the next step whenever the reader has read all that there is, and waits for more."""
        steps = list(steps)

        def fault_for(_method, target, _body):
            return after(steps.pop(0)) if steps and "wait=" in target else None

        with proxied(self.nodes, self.call, requests, fault_for=fault_for):
            return self.follow(**options)


def is_close(_method, target, _body):
    return target.endswith(":close")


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
def test_an_answer_is_one_message(nodes, call):
    talk = Talk(nodes, call, "one")
    asked_at = talk.messages()[0]["timestamp"]
    with talk.answering(timestamp=asked_at) as say:
        talk.grows_to("")
        say("B\u00e9")
        talk.grows_to("B\u00e9")
        talk.send("meanwhile")
        say("cause")
        talk.grows_to("B\u00e9cause")
        say(" \U0001f600")
    text, first = "B\u00e9cause \U0001f600", talk.outcome
    equal(talk.states(), [(text, None), ("meanwhile", None)])
    equal((first["message_seq"], first["duplicate"]), (talk.seq + 1, False))
    equal(talk.messages()[1]["timestamp"], asked_at)
    equal(talk.node.insist("GET", talk.path + "/deletes?include_automatic=true").json["deletes"], [])

    again = talk.answer(FAIL)
    equal((again["message_seq"], again["duplicate"]), (first["message_seq"], True))
    talk.answer("Or else", client_msg_no="second")
    equal((talk.follow(), talk.follow(client_msg_no="second")), ([text], ["Or else"]))


def test_a_deleted_answer_is_made_again(nodes, call):
    """But not under a name that the caller has chosen. That refusal comes before the source, which would fail."""
    talk = Talk(nodes, call, "again")
    seq = talk.send("stored in one piece", from_uid="bot", client_msg_no=f"answer-{talk.seq}")
    equal(talk.answer(FAIL)["message_seq"], seq)
    talk.delete(seqs=[seq])
    name = f"answer-{talk.seq}-after-{seq}"
    for text in "better", "best":
        sent = talk.answer(text)
        equal((sent["client_msg_no"], sent["duplicate"]), (name, False))
        equal((talk.follow(), talk.answer(FAIL)["message_seq"]), ([text], sent["message_seq"]))
        talk.delete(seqs=[sent["message_seq"]])
        name = f"answer-{talk.seq}-after-{sent['message_seq']}"

    talk.delete(seqs=[talk.answer("a", client_msg_no="mine")["message_seq"]])
    equal(talk.answer(FAIL, client_msg_no="mine")[0], "AlreadyDeleted")
    talk.answer("a", client_msg_no="earlier")
    talk.seq = talk.send("and why?")
    equal(talk.answer(FAIL, client_msg_no="earlier")[1], "client_msg_no_reused")
    equal(talk.payloads(), ["why?", "a", "and why?"])


@also_in_a_browser
def test_a_source_that_fails_leaves_nothing(nodes, call):
    talk = Talk(nodes, call, "fails")
    with talk.answering() as say:
        say("half")
        talk.grows_to("half")
        say(FAIL)
    equal(talk.outcome[1], "model")
    equal(talk.answer("x" * 600_000, "x" * 600_000), ["Invalid", "too_large"])
    equal(talk.answer(FAIL, ttl=3601), ["Invalid", "bad_parameter"])
    equal(talk.payloads(), ["why?"])

    if call.name != "go":  # its strings have no surrogates
        talk.answer("half \ud83d", "\ude00 and \ud83d", " alone \ud83d")
        equal(talk.payloads(), ["why?", "half \U0001f600 and \ufffd alone \ufffd"])


@also_in_a_browser
def test_a_reader_gets_the_text_so_far_and_then_each_piece(nodes, call):
    talk = Talk(nodes, call, "reader")
    equal(talk.follow(wait=0), ["gone"])
    talk.begin("forged", from_uid="eve")
    seq = talk.begin("ab")
    message = call("message", talk.channel, seq)
    equal((message["state"], message["question_seq"]), ("open", talk.seq))
    events = call("follow_answer", talk.channel, talk.seq, from_uid="bot", heartbeat=0.01, take=2)
    equal(events, [{"event": "text", "text": "ab", "added": "ab"}, {"event": "text", "text": "ab", "added": ""}])
    steps = [lambda: talk.append(seq, 2, "c"), lambda: talk.append(seq, 3, "d", "close")]
    equal(talk.follow_through(*steps), ["ab", "abc", "abcd"])

    # What others write meanwhile does not make it search again.
    talk, requests = Talk(nodes, call, "early"), []
    steps = [lambda: talk.begin("x", from_uid="eve"), lambda: talk.begin("a"), lambda: talk.append(3, 1, "b", "close")]
    equal(talk.follow_through(*steps, requests=requests, wait=60), ["a", "ab"])
    equal(sum(":answer" in request[1] for request in requests), 2)


@also_in_a_browser
def test_a_reader_learns_of_deletes(nodes, call):
    """Also if a new answer has replaced the one that it follows."""

    def replace():
        talk.delete(seqs=[seq])
        talk.begin("ab", client_msg_no=f"answer-{talk.seq}-after-{seq}")

    for name, step in ("question", lambda: talk.delete(seqs=[talk.seq])), ("replaced", replace):
        talk = Talk(nodes, call, name)
        seq = talk.begin("a")
        equal(talk.follow_through(step), ["a", "gone"], name)


def test_a_copy_ends_with_the_final_text(nodes, call):
    talk = Talk(nodes, call, "copied")
    seq = talk.begin("a")
    call("sync", "$cache", [talk.channel])
    for offset, text, verb, wanted in (1, "b", "append", ("ab", "open")), (2, "", "close", ("ab", None)):
        talk.append(seq, offset, text, verb)
        equal(call("sync", "$cache", [talk.channel]), [talk.channel])
        last = call.last["cache"][talk.channel]["messages"][-1]
        equal((last["payload"], last.get("state")), wanted)


def test_a_tail_that_resumes_inside_a_reply_misses_no_text(nodes, call):
    """The message changes without a new version, after the tail has had it as a message, or as an edit."""
    talk = Talk(nodes, call, "resumed")

    def next_event(position):
        (event,) = call("tail", talk.channel, position=position, take=1)
        return event["position"], (event["event"], event["message"]["payload"], event["message"].get("state"))

    call("history", talk.channel)
    position, seq = call.last["position"], talk.begin("a", question_seq=None)
    talk.send("later")
    position, event = next_event(position)
    equal(event, ("message", "a", "open"))
    for offset, text, verb, state in (
        (1, "\u00e9", "append", "open"),
        (3, "b", "append", "open"),
        (4, "", "close", None),
    ):
        talk.append(seq, offset, text, verb)
        position, event = next_event(position)
        equal(event, ("edit", talk.payloads()[1], state))
    equal(next_event(position)[1], ("message", "later", None))


def test_a_delete_ends_the_answer(nodes, call):
    """Also if the name has a new conversation by then, and while the source is silent."""
    for name in "cleared", "asked", "censored":
        talk = Talk(nodes, call, name)
        with talk.answering() as say:
            say("secret")
            talk.grows_to("secret")
            talk.delete(
                seqs={"cleared": [talk.seq, talk.seq + 1], "asked": [talk.seq], "censored": [talk.seq + 1]}[name]
            )
            talk.send("new")
            talk.has_ended()
        equal((talk.outcome, talk.payloads()), (DELETED, ["why?", "new"] if name == "censored" else ["new"]), name)

    talk.delete(keep=0)
    last_seq = talk.send("newer")
    equal((talk.answer(FAIL), call("channel", talk.channel)["last_seq"]), (DELETED, last_seq))


@also_in_a_browser
def test_a_delete_overtakes_a_request(nodes, call):
    """The request is refused, although the channel is not empty."""
    for name, word in ("begin", '"open"'), ("append", "secret"), ("close", None):
        talk, last_seqs = Talk(nodes, call, f"overtaken-{name}"), []

        def replace():
            talk.delete(keep=0)
            last_seqs.append(talk.send("new"))

        condition = (lambda *request: has_text(request[2], word)) if word else is_close
        with proxied(nodes, call, fault_for=once(condition, after(replace))), talk.answering() as say:
            say("secret")
            if name == "append":
                talk.has_ended()
        equal((talk.outcome, talk.payloads()), (DELETED, ["new"]), name)


def test_another_writer_overtakes_a_request(nodes, call):
    """The one who loses leaves the answer alone."""
    steps = {"open": lambda: talk.begin("other"), "mine": lambda: talk.append(talk.seq + 1, 0, "other")}
    for word, step in steps.items():
        talk = Talk(nodes, call, f"rival-{word}")
        with proxied(nodes, call, fault_for=once(lambda *request: has_text(request[2], word), after(step))):
            equal(talk.answer("mine"), ["Conflict", "answer_in_progress"], word)
        equal(talk.states(), [("other", "open")], word)


@also_in_a_browser
def test_a_second_copy_of_the_begin_is_no_other_writer(nodes: Any, call: Any) -> None:
    """Only a browser sends one. An answer that was open before stays that of its writer, also without text."""
    talk = Talk(nodes, call, "begun-twice")

    def twice(forward: Any) -> Any:
        if isinstance(call, BrowserDriver):
            forward()
        return forward()

    with proxied(nodes, call, fault_for=once(lambda *request: has_text(request[2], '"open"'), twice)):
        talk.answer("mine")
    equal(talk.states(), [("mine", None)], talk.outcome)

    talk = Talk(nodes, call, "begun-before")
    talk.begin()
    equal((talk.answer(FAIL), talk.states()), (["Conflict", "answer_in_progress"], [("", "open")]))


def test_what_arrives_within_a_clear_goes_too(nodes, call):
    """A clear first asks what it would delete. Here a message comes between its two requests."""

    def is_delete(_method, target, body):
        return target.endswith("/deletes") and not body.get("dry_run")

    for method, arguments in ("clear", []), ("delete_since", ["2001-02-03"]):
        talk = Talk(nodes, call, f"within-{method}")
        answer = after(lambda: talk.send("secret", from_uid="bot"))
        with proxied(nodes, call, fault_for=once(is_delete, answer)):
            deleted = call(method, talk.channel, *arguments)
        equal((talk.payloads(), deleted["deleted_count"], deleted["already_deleted_count"]), ([], 2, 0), method)
        equal((deleted["ranges"], len(call("deletes", talk.channel))), ([{"start_seq": 1, "end_seq": 2}], 1))

    def refuse_and_ask(_forward):
        talk.send("new")
        return refusal(503, "no_leader")(None)

    talk.send("old")
    with proxied(nodes, call, fault_for=once(is_delete, refuse_and_ask)):
        call("clear", talk.channel)
    equal(talk.payloads(), ["new"], "after a retry")


def a_writer_that_goes_on_after_the_certificate(nodes, drivers):
    """Its retry leaves no text and no name on the disks.

    A search reads all files of the nodes, so the clients share one before their erasures, and one after them."""
    talks = {call: Talk(nodes, call, "certified") for call in drivers}
    texts = {call: secrets.token_hex(12) for call in drivers}
    wanted = {text: [text.encode()] for call in drivers for text in (texts[call], talks[call].id)}

    def found():
        return retry(lambda: [find(read_files(nodes.directory), wanted)], PATIENCE, "the search")[0]

    all_have_written = threading.Barrier(len(drivers), lambda: equal(set(found()), set(wanted), "before the erasure"))

    def is_late(_method, _target, body):
        return has_text(body, "late ")

    def write(_nodes, call):
        talk, secret = talks[call], texts[call]

        def refused_during_the_erasure(_forward):
            jobs = talk.start_erasure()
            for job in jobs["id"], jobs["own_channels_job_id"]:
                path = f"/v1/jobs/{job}/certificate?wait=5s"
                retry(lambda: talk.node.ask("GET", path, expect=200), 120, "the erasure")
            return refusal(503, "no_leader")(None)

        with proxied(nodes, call, fault_for=once(is_late, refused_during_the_erasure)), talk.answering() as say:
            say(secret)
            talk.grows_to(secret)
            all_have_written.wait(2 * PATIENCE)
            say(f"late {secret}")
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
    equal((talk.states(), talk.outcome["message_seq"], talk.outcome["duplicate"]), ([("aa", None)], 2, False))

    talk, outage = Talk(nodes, call, "unknown"), []

    def begin_outage(forward):
        outage.append(refusal(503, "no_leader", retry_after=3600))
        return lost(forward)

    first = once(is_close, begin_outage)
    with proxied(nodes, call, fault_for=lambda *request: outage[0] if outage else first(*request)):
        equal(talk.answer("a")[0], "OutcomeUnknown")
    check(talk.answer("b")["duplicate"])
    equal(talk.follow(), ["a"])


def test_an_answer_lasts_as_long_as_its_writer(nodes, call):
    talk, outage, requests = Talk(nodes, call, "dies"), [], []
    with proxied(nodes, call, requests, fault_for=lambda *_: outage and outage[0]), talk.answering(ttl=6) as say:
        say("a")
        talk.grows_to("a")
        renewal = {"offset": 1, "text": ""}
        wait_until(lambda: renewal in [body for *_, body in requests], PATIENCE, "a renewal while the source is silent")
        outage.append(refusal(503, "no_leader", retry_after=3600))  # nothing of the writer arrives any more
        talk.has_ended()
    equal(talk.outcome[0], "Unavailable")
    equal(talk.follow()[-1], "gone")
    talk.answer("b")
    equal(talk.payloads(), ["why?", "b"])


@also_in_a_browser
def test_anyone_can_stop_an_answer(nodes, call):
    """With a send, or with a client. That ends a writer whose source is silent."""
    talk = Talk(nodes, call, "stopped")
    with talk.answering() as say:
        say("a")
        talk.grows_to("a")
        seq = talk.send("a, stopped", from_uid="bot", client_msg_no=f"answer-{talk.seq}")
        talk.has_ended()
    equal((talk.outcome["message_seq"], talk.outcome["duplicate"]), (seq, True))
    equal(talk.states(), [("a, stopped", "stopped")])

    talk = Talk(nodes, call, "stopping")
    equal(call.error("stop_answer", talk.channel, talk.seq, from_uid="bot"), ["NotFound", "not_found"])
    seq = talk.begin("a")
    equal(talk.answer(FAIL), ["Conflict", "answer_in_progress"])
    with proxied(nodes, call, fault_for=once(is_close, after(lambda: talk.append(seq, 1, "b")))):
        for _ in range(2):
            message = call("stop_answer", talk.channel, talk.seq, from_uid="bot")
            equal((message["payload"], message["state"]), ("ab", "stopped"))
    equal(talk.follow(), ["ab"])

    seq = talk.begin("a", client_msg_no="late")
    with proxied(nodes, call, fault_for=once(is_close, after(lambda: talk.append(seq, 1, "b", "close")))):
        message = call("stop_answer", talk.channel, talk.seq, from_uid="bot", client_msg_no="late")
    equal((message["payload"], message.get("state")), ("ab", None))


def test_a_hold_keeps_an_abandoned_answer_but_it_ends(nodes, call):
    talk = Talk(nodes, call, "held")
    talk.hold()
    talk.begin("dead", lease=1)
    equal(talk.follow(wait=0)[-1], "gone")
    with talk.answering() as say:
        say("half")
        talk.grows_to("half")
        say(FAIL)
    talk.answer("a")
    equal((talk.follow(), talk.states()), (["a"], [("dead", "abandoned"), ("half", "abandoned"), ("a", None)]))
    talk.lift()


def a_token_for_a_prefix(nodes, drivers):
    """It is enough. Without the role `delete`, an answer that fails is left to its lease."""

    def test(node, call):
        try:
            for name, left in ("all", 0), ("no-delete", 1):
                call("connect", node.address, False, token=tokens[name])
                talk = Talk(types.SimpleNamespace(node=lambda _: node), call, name)
                talk.answer("a")
                equal(talk.follow(), ["a"])
                equal(talk.answer(FAIL, client_msg_no="fails")[1], "model")
                equal(talk.states(), [("a", None)] + [("", "open")] * left, name)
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
