# SPDX-License-Identifier: Apache-2.0
"""Messages that grow: their writers, their readers, and what deletes and holds do to them."""
import concurrent.futures
import json
import os
import threading

from tests.lib import PATIENCE, Daemon, check, equal, spans, wait_until
from tests.lib.search import find, read_files

from .lib import Client, lethectl, path_of, seqs
from .test_access import Guarded, make_token
from .test_erasures import erase
from .test_feed import told
from .test_history import Tail
from .test_holds import hold, lift
from .test_retention import until
from .test_sync import item, sync


def begin(client, room, expect=201, **more):
    return client.send(room, "", expect, state="open", **{"lease": "1h", **more})


def append(client, room, seq, offset, text, expect=200):
    return client.post(f"{path_of(room)}/messages/{seq}:append", {"offset": offset, "text": text}, expect=expect).json


def close(client, room, seq, expect=200, **body):
    return client.post(f"{path_of(room)}/messages/{seq}:close", body, expect=expect).json


def shown(messages):
    return [(one["message_seq"], one.get("state"), one["payload"]) for one in messages]


def records(client, room):
    return client.get(path_of(room) + "/deletes?include_automatic=true", expect=200).json["deletes"]


def test_an_answer_is_one_message(daemon):
    client, room = Client(daemon), (2, "open-one")
    client.send(room, "question")
    first = begin(client, room, question_seq=1, client_msg_no="a")
    tags = set()
    for offset, text, length, is_duplicate in (
        (0, "Grü", 4, False),
        (0, "Grü", 4, True),
        (0, "Grüße", 7, False),
        (7, "", 7, False),
        (2, "ü", 7, True),
    ):
        reply = append(client, room, 2, offset, text)
        equal((reply["length"], reply["duplicate"]), (length, is_duplicate), text)
        tags |= {client.get(path_of(room) + end).headers["etag"] for end in ("", "/messages", "/messages/2")}
    equal(len(tags), 6, "the ETags of two texts")
    equal(begin(client, room, 200, question_seq=1, client_msg_no="a"), first | {"duplicate": True})
    equal(shown(client.page(room)["messages"]), [(1, None, "question"), (2, "open", "Grüße")])
    equal(sync(client, [item(room[1], read_seq=1)])[1][room[1]]["unread_count"], 1)

    for is_duplicate in False, True:
        equal(close(client, room, 2, offset=7, text="!"), {"message_seq": 2, "length": 8, "duplicate": is_duplicate})
    done = client.get(path_of(room) + "/messages/2", expect=200)
    equal(done.json.keys(), client.get(path_of(room) + "/messages/1").json.keys(), "it is an ordinary message")
    equal((done.json["payload"], done.headers["etag"] in tags, records(client, room)), ("Grüße!", False, []))
    equal(client.get(path_of(room)).json["bytes"], 16)
    client.delete(path_of(room) + "/messages/1", expect=200)
    equal(seqs(client.page(room)), [2])


def test_bad_input_changes_nothing(daemon):
    client, room = Client(daemon), (2, "open-bad")
    client.post(path_of(room) + "/messages", b"\xff", {"Content-Type": "application/octet-stream"}, expect=201)
    begin(client, room, client_msg_no="a")
    append(client, room, 2, 0, "né")
    before = client.get(path_of(room)).headers["etag"]

    for offset, text in (4, "x"), (0, "x"), (2, "x"), (1, ""), (2, "é"):
        refused = append(client, room, 2, offset, text, 409)
        equal((refused["code"], refused["length"]), ("offset_mismatch", 3))
    equal(close(client, room, 2, 409, offset=1)["code"], "offset_mismatch")
    equal(close(client, room, 2, 409, offset=1, payload={"text": "n"})["code"], "offset_mismatch")
    refused = append(client, room, 1, 1, "x", 409)
    equal((refused["code"], refused["state"]), ("message_closed", "complete"))
    equal(append(client, room, 3, 0, "x", 404)["code"], "seq_not_found")
    equal(append(client, (2, "open-none"), 1, 0, "x", 404)["code"], "seq_not_found")
    append(client, room, 2, 3, "x" * (2**20 - 2), 413)
    append(client, room, 2, 3, "\ud83d", 400)
    append(client, room, 2, 3, 7, 400)
    for body in {}, {"text": "x"}, {"state": "open"}, {"offset": 3, "text": "x", "payload": "x"}, {"state": 1}:
        close(client, room, 2, 400, **body)

    edit = client.ask("PUT", path_of(room) + "/messages/2", {"payload": "x", "expected_version": 1}, expect=409)
    equal(edit.json["code"], "message_open")
    for more in (
        {"lease": 0},
        {"lease": "61m"},
        {"lease": "1500ms"},
        {"question_seq": 0},
        {"payload_encoding": "base64"},
    ):
        begin(client, room, 400, **more)
    for more in {"lease": 5}, {"question_seq": 1}, {"state": "stopped"}, {"state": "ajar"}:
        client.send(room, "x", 400, **more)
    equal(begin(client, room, 404, question_seq=3)["code"], "seq_not_found")
    batch = [{"payload": "", "state": "open"}, {"payload": "x", "client_msg_no": "a"}]
    results = client.post(path_of(room) + "/messages:batch", {"messages": batch}, expect=200).json["results"]
    equal([one["code"] for one in results], ["bad_parameter", "message_open"])
    equal(client.get(path_of(room)).headers["etag"], before)


def test_a_channel_has_a_limit_of_open_messages(daemon):
    client, room = Client(daemon, record=False), (2, "open-many")
    for _ in range(256):
        begin(client, room)
    equal(begin(client, room, 409)["code"], "conflict")
    close(client, room, 7, state="stopped")
    begin(client, room)
    equal(client.clear(room).json["deleted_count"], 257)


def test_readers_get_the_whole_text(daemon):
    client, room = Client(daemon), (2, "open-readers")
    client.send(room, "question")
    position = client.page(room)["position"]
    tail = f"{path_of(room)}/messages:tail?position="
    early, feed = Tail(daemon, tail + position), Tail(daemon, f"/v1/changes?channel_prefix={room[1]}", ndjson=True)
    check(feed.find(lambda name, _: name == "cursor"))
    begin(client, room)
    check(feed.find(lambda name, _: name == "message"))
    for count, (offset, text) in enumerate(((0, "a"), (1, "ä\n")), start=1):
        early.wait(count)
        append(client, room, 2, offset, text)
    events = early.wait(3)
    equal(told(early, "append"), [{"message_seq": 2, "offset": n, "text": text} for n, text in ((0, "a"), (1, "ä\n"))])

    again = Tail(daemon, tail + events[1][1])
    equal(shown([again.wait(1)[0][2]]), [(2, "open", "aä\n")])
    synced = sync(client, [item(room[1], events[1][1])])[1][room[1]]
    equal(shown(synced["edited"]), [(2, "open", "aä\n")])
    append(client, room, 2, 4, "")
    equal(sync(client, [item(room[1], synced["position"])]), (False, {}))

    close(client, room, 2, offset=4, text="z")
    for stream in early, again, feed:
        check(stream.find(lambda name, data: name == "edit" and "state" not in data))
        stream.close()
        equal(shown(told(stream, "edit"))[-1], (2, None, "aä\nz"))
    equal(len(told(feed, "edit")), 1)
    equal(shown(sync(client, [item(room[1], synced["position"])])[1][room[1]]["edited"]), [(2, None, "aä\nz")])


def test_a_final_payload_is_an_edit_only_if_it_destroys_text(daemon):
    client, room = Client(daemon), (2, "open-final")
    for seq in 1, 2, 3:
        begin(client, room, client_msg_no=str(seq))
        append(client, room, seq, 0, 'say "你好"')
    whole = {"role": "assistant", "parts": [{"text": 'I say "你好".'}]}
    for is_duplicate in False, True:
        equal(close(client, room, 1, offset=12, payload=whole)["duplicate"], is_duplicate)
    equal(records(client, room), [])
    close(client, room, 2, offset=12, payload={'say "你好"': "a key is no text"})
    for _ in range(2):
        check(client.send(room, "say", 200, client_msg_no="3")["duplicate"])
    found = client.page(room)["messages"]
    equal(shown(found)[::2], [(1, None, whole), (3, "stopped", "say")])
    equal(([one.get("version") for one in found], len(records(client, room))), ([None, 2, 2], 2))
    equal(append(client, room, 3, 12, "x", 409)["state"], "stopped")


def test_an_open_answer_goes_with_its_question(daemon):
    client, room = Client(daemon), (2, "open-question")
    client.fill(room, 2)
    for question in 1, 1, 2:
        begin(client, room, question_seq=question, client_msg_no=str(client.page(room)["last_seq"]))
    close(client, room, 4, state="stopped")
    for query in "?dry_run=true", "":
        done = client.delete(f"{path_of(room)}/messages/1{query}", expect=200).json
        equal((done["deleted_count"], done["end_seq"]), (2, 1))
    equal((seqs(client.page(room)), records(client, room)[0]["ranges"]), ([2, 4, 5], spans([1, 1], [3, 3])))
    equal(append(client, room, 3, 0, "late", 410)["code"], "seq_deleted")
    check(begin(client, room, 200, question_seq=1, client_msg_no="2")["is_deleted"])
    equal(begin(client, room, 410, question_seq=1)["code"], "seq_deleted")


def test_an_answer_does_not_end_a_delete_of_many_parts(daemon):
    client, room = Client(daemon), (2, "open-parts")
    client.fill(room, 2400)
    begin(client, room, question_seq=1)
    done = client.post(path_of(room) + "/deletes", {"seqs": list(range(1, 2400, 2))}, expect=200).json
    equal((done["deleted_count"], client.get(path_of(room)).json["message_count"]), (1201, 1200))


def test_an_erasure_at_its_budget_takes_the_open_answers(daemon):
    """One command deletes 1,000 ranges, and one request has at most 10,000."""
    client, by_job, by_seqs = Client(daemon, record=False), (2, "open-job"), (2, "open-seqs")
    batch = [{"payload": "x", "from_uid": who} for who in ("asker", "other") * 500]
    for _ in range(2):
        client.post(path_of(by_job) + "/messages:batch", {"messages": batch}, expect=200)
    for question in 1, 2001:
        begin(client, by_job, question_seq=question)
    equal(erase(client, {"from_uid": "asker", "channel_id": by_job[1], "salt": "0" * 32})["state"], "closed")
    equal(sum(one["deleted_count"] for one in records(client, by_job) if one.get("erase")), 1002)

    client.fill(by_seqs, 20000)
    begin(client, by_seqs, question_seq=1)
    done = client.post(path_of(by_seqs) + "/deletes", {"seqs": list(range(1, 20000, 2)), "erase": True}, expect=200)
    equal((done.json["deleted_count"], done.json["start_seq"], done.json["end_seq"]), (10001, 1, 19999))
    path = f"/v1/deletes/{done.json['delete_id']}"
    equal(client.get(path, expect=200).json["ranges"][-1:], spans([20001, 20001]))
    wait_until(lambda: client.get(path + "/certificate").status == 200, PATIENCE, "there is a certificate")


def test_a_dead_writer_leaves_nothing_unless_a_hold_keeps_it(daemon):
    client, free, held = Client(daemon), (2, "open-dead"), (2, "open-held")
    hold(client, "open", channel_id=held[1])
    for room in free, held:
        client.send(room, "text", state="open", lease=1)
    begin(client, held)
    append(client, held, 2, 0, "grows")
    close(client, held, 2, 423, offset=5, payload="other")
    close(client, held, 2, offset=5, payload=["grows"])

    until(lambda: [(one["reason"], one["ranges"]) for one in records(client, free)], [("ttl", spans([1, 1]))])
    until(lambda: shown(client.page(held)["messages"]), [(1, "abandoned", "text"), (2, None, ["grows"])])
    append(client, free, 1, 4, "late", 410)
    equal(append(client, held, 1, 4, "late", 409)["state"], "abandoned")
    lift(client, "open")
    equal(seqs(client.page(held)), [2])
    until(lambda: len(records(client, held)), 1)


def test_an_import_never_completes_an_open_message(daemon):
    client, room = Client(daemon), (2, "open-export")
    client.send(room, "question")
    client.send(room, "half", state="open", question_seq=1)
    path = os.path.join(daemon.directory, "open.ndjson")
    equal(lethectl(daemon, f"lethectl export 2/open-export --end-seq 2 --wait=1ms >{path}")[0], 0)
    close(client, room, 2, offset=4, text=" and all")
    for target in "2/open-copy", "2/open-copy", "2/open-export":
        code, out, err = lethectl(daemon, f"lethectl import --channel {target} {path}")
        equal(code, 0, out + err)
    equal(shown(client.page((2, "open-copy"))["messages"])[1], (2, "stopped", "half"))
    out = lethectl(daemon, "lethectl get 2/open-copy")[1]
    check("half (stopped)" in out, out)


def test_exports_of_a_live_channel_can_be_imported_in_turn(daemon):
    """Both ways to read a channel: in pages, and in a group."""
    client = Client(daemon)
    for name, words in ("open-paged", "2/open-paged"), ("open-grouped", "--all --channel-prefix open-grouped"):
        room, copy = (2, name), (2, f"copy-{name}")

        def export_and_import():
            code, out, err = lethectl(daemon, f"lethectl export {words} | lethectl import --channel 2/{copy[1]}")
            equal(code, 0, out + err)
            return shown(client.page(copy)["messages"])

        client.send(room, "question")
        client.send(room, "half", state="open", lease="1h")
        equal(export_and_import(), [(1, None, "question")])

        begin(client, room)
        client.send(room, "later")
        with concurrent.futures.ThreadPoolExecutor(1) as pool:
            copied = pool.submit(export_and_import)
            has_ended = concurrent.futures.wait([copied], 0.5).done
            close(client, room, 2, offset=4, text=" and all")
            close(client, room, 3, state="abandoned")
        check(not has_ended, "the export waits")
        wanted = [(1, None, "question"), (2, None, "half and all"), (4, None, "later")]
        equal((copied.result(), export_and_import()), (wanted, wanted))


def test_roles_for_open_messages(_daemon):
    guarded = Guarded()
    guarded.tokens["blind"] = make_token("blind", "write", guarded.file)
    guarded.tokens["all"] = make_token("all", "read,write,delete", guarded.file)
    with guarded as it:
        messages = "/v1/channels/2/room-1/messages"
        it.ask("blind", "POST", messages, {"payload": "secret", "state": "open", "client_msg_no": "a"}, expect=201)
        for who in "blind", "part":
            it.ask(who, "POST", messages + "/1:append", {"offset": 0, "text": "s"}, expect=403)
            it.ask(who, "POST", messages + "/1:close", {"state": "stopped"}, expect=403)
        it.ask("blind", "POST", messages, {"payload": "secret", "client_msg_no": "a"}, expect=403)
        it.ask("app", "POST", messages, {"payload": "other", "client_msg_no": "a"}, expect=403)
        for body in {"state": "abandoned"}, {"state": "stopped", "payload": "other"}:
            it.ask("app", "POST", messages + "/1:close", body, expect=403)
        it.ask("all", "POST", messages + "/1:close", {"state": "abandoned"}, expect=200)
        it.ask("app", "GET", messages + "/1", expect=410)


def test_no_file_has_a_text_that_was_erased_while_it_grew():
    def write(seq):
        writer, offset = Client(daemon, record=False), 0
        while True:
            pieces[seq].append(os.urandom(12).hex())
            body = {"offset": offset, "text": pieces[seq][-1]}
            reply = writer.post(f"{path_of(room)}/messages/{seq}:append", body)
            if reply.status not in (200, 503):
                codes[seq] = reply.json["code"]
                return
            offset += 24 * (reply.status == 200)

    with Daemon("--cluster-slot-count", "1") as daemon:
        client, room, kept = Client(daemon), (2, "shared"), os.urandom(12).hex()
        client.send(room, "question", from_uid="ann")
        client.send(room, kept, from_uid="bob")
        pieces = {begin(client, room, from_uid=who, question_seq=1)["message_seq"]: [] for who in ("ann", "bot") * 2}
        codes, writers = {}, [threading.Thread(target=write, args=(seq,)) for seq in pieces]
        for writer in writers:
            writer.start()
        wait_until(lambda: all(len(some) > 20 for some in pieces.values()), PATIENCE, "the answers grow")
        verdict = erase(client, {"from_uid": "ann", "salt": os.urandom(16).hex()})
        for writer in writers:
            writer.join(PATIENCE)
        check("certificate" in verdict, json.dumps(verdict))
        equal((codes, seqs(client.page(room))), (dict.fromkeys(pieces, "seq_deleted"), [2]))

        daemon.pause()
        files = read_files(daemon.directory)
        daemon.resume()
        wanted = {"erased": [piece.encode() for some in pieces.values() for piece in some], "kept": [kept.encode()]}
        equal(list(find(files, wanted)), ["kept"])


def test_a_question_gets_one_answer(daemon):
    client, room = Client(daemon), (2, "one-answer")
    target = path_of(room) + "/messages:answer"
    body = {"payload": "", "state": "open", "question_seq": 1, "from_uid": "bot"}

    def find(query=""):
        found = client.get(f"{target}?question_seq=1&from_uid=bot{query}", expect=200).json
        return found["has_question"], found.get("message", {}).get("message_seq")

    equal((client.post(target, body, expect=404).json["code"], find()), ("seq_not_found", (False, None)))
    client.fill(room, 1500)  # more than two pages of the search
    client.send(room, "forged", from_uid="eve", client_msg_no="answer-1")
    equal(find(), (True, None))
    for name in "answer-1", "answer-1-after-1502", "answer-1-after-1503":
        begun = client.post(target, body, expect=201)
        seq = begun.json["message_seq"]
        message = f"{path_of(room)}/messages/{seq}"
        equal((begun.json["client_msg_no"], begun.headers["location"], find()), (name, message, (True, seq)))
        equal(client.post(target, body, expect=409).json["code"], "message_open")
        equal(client.post(target, body | {"resume": True}, expect=201).json, begun.json)
        client.post(message + ":append", {"offset": 0, "text": "a"}, expect=200)
        client.post(target, body | {"resume": True}, expect=409)
        client.post(message + ":close", {"offset": 1}, expect=200)
        equal(client.post(target, body, expect=200).json, begun.json | {"duplicate": True})
        equal(find("&client_msg_no=other"), (True, None))
        client.delete(message, expect=200)

    for wrong in {"payload": "a"}, {"from_uid": ""}, {"state": "complete"}, {"resume": 1}, {"ttl": "1h"}:
        client.post(target, body | wrong, expect=400)
    client.get(target + "?question_seq=1", expect=400)
    client.delete(path_of(room) + "/messages/1", expect=200)
    equal((client.post(target, body, expect=410).json["code"], find()), ("seq_deleted", (False, None)))
    equal(client.page(room)["last_seq"], 1504)


def test_writers_that_begin_at_once_get_one_answer(daemon):
    room = (2, "rival-answers")
    Client(daemon).fill(room, 20)

    def begin(question_seq):
        body = {"payload": "", "state": "open", "question_seq": question_seq, "from_uid": "bot"}
        return Client(daemon).post(path_of(room) + "/messages:answer", body).status

    with concurrent.futures.ThreadPoolExecutor(4) as pool:
        for answer_seq, question_seq in enumerate([*range(1, 8)] * 3, 21):
            equal(sorted(pool.map(begin, [question_seq] * 4)), [201, 409, 409, 409])
            Client(daemon).delete(f"{path_of(room)}/messages/{answer_seq}", expect=200)
