# SPDX-License-Identifier: Apache-2.0
"""Syncs that wait, tails and exports."""
import contextlib
import http.client
import itertools
import json
import os
import re
import select
import socket
import threading
import time

from tests.lib import PATIENCE, Daemon, Failure, Reply, check, elapse, equal, happens, pairs_of, spans, wait_until

from .lib import Client, lethectl, path_of, raw, seqs


def later(seconds, action):
    """Runs action after a delay in another thread."""
    timer = threading.Timer(seconds, action)
    timer.start()
    return timer


# ---- syncs that wait -------------------------------------------------------------------------------
def known(client, channel):
    """The body of a sync that knows all of a channel."""
    return {
        "channels": [
            {"channel_type": channel[0], "channel_id": channel[1], "position": client.page(channel)["position"]}
        ]
    }


def test_wait_ends_with_a_message_of_its_channel(daemon):
    """Messages in other channels of the slot do not end the wait."""
    client, channel = Client(daemon), (4, "quiet")
    client.fill(channel, 3)
    slot = client.get(path_of(channel), expect=200).json["slot"]
    other = next(
        name
        for name in (f"busy-{n}" for n in range(10000))
        if client.get(path_of((4, name)), expect=200).json["slot"] == slot
    )
    body = known(client, channel)
    timer = later(0.1, lambda: [Client(daemon).send(one) for one in [(4, other)] * 5 + [channel]])
    changed = client.post("/v1/channels:sync?wait=30s", body, expect=200).json["channels"]
    timer.join()
    equal([seqs(one) for one in changed], [[4]])


def test_waits_are_limited_and_end_on_a_stop(_daemon):
    """At most half of the connections can wait, and one address has 8 of these 10. A stop ends them at once."""
    answers, path = [], "/v1/channels:sync?wait=45s"

    def read():
        reader = Client(daemon, record=False)
        while (reply := reader.post(path, body)).json.get("code") == "busy":  # the ninth had its place
            elapse(0.02)
        Client.replies.append(reply)
        answers.append(reply.status)

    threads = [threading.Thread(target=read) for _ in range(8)]
    with Daemon("--http-max-connections", "20", "--node-stop-timeout", "60s") as daemon:
        client = Client(daemon)
        body = known(client, (4, "stop"))
        for thread in threads:
            thread.start()

        def refusal():
            elapse(0.1)  # the others come first
            reply = client.post(path.replace("45s", "50ms"), body)
            return reply.status == 503 and reply

        refused = wait_until(refusal, 60, "the ninth wait is refused", pause=0)
        equal(refused.json["code"], "busy")
        check(int(refused.headers["retry-after"]) >= 1)
        client.send((5, "other channel"))
        started = time.monotonic()
    for thread in threads:
        thread.join(30)
    check(time.monotonic() - started < 30, "the stop took long")
    equal(answers, [200] * 8)


# ---- tail ------------------------------------------------------------------------------------------
class Tail:
    """Reads events in another thread until it is closed. Records them for the last test."""

    def __init__(self, daemon, target, headers=None, ndjson=False):
        self.target, self.ndjson, self.events = target, ndjson, []
        self.text, self.rest, self.kept = b"", b"", 1 << 16
        self.connection = http.client.HTTPConnection("127.0.0.1", daemon.port, timeout=40)
        self.connection.request(
            "GET", target, headers={**({"Accept": "application/x-ndjson"} if ndjson else {}), **(headers or {})}
        )
        self.answer = self.connection.getresponse()
        self.status = self.answer.status
        self.headers = {k.lower(): v for k, v in self.answer.getheaders()}
        self.is_over = threading.Event()
        self.thread = threading.Thread(target=self.read, daemon=True)
        self.thread.start()

    def read(self):
        try:
            while True:
                piece = self.answer.read1(65536)
                if not piece:
                    break
                self.text += piece[: max(0, self.kept - len(self.text))]
                self.parse(piece)
        except (OSError, http.client.HTTPException, ValueError, AttributeError) as fault:
            self.fault = fault
        else:
            self.fault = None
        self.is_over.set()

    def parse(self, piece):
        *blocks, self.rest = (self.rest + piece).split(b"\n" if self.ndjson else b"\n\n")
        for block in blocks:
            if self.ndjson:
                line = json.loads(block)
                self.events.append((line["event"], line.get("id"), line["data"]))
                continue
            fields = dict(line.split(": ", 1) for line in block.decode().split("\n"))
            if "event" in fields:
                self.events.append((fields["event"], fields.get("id"), json.loads(fields["data"])))

    def wait(self, count, seconds=PATIENCE):
        """Returns the first count events that are not `head`."""

        def told():
            events = [event for event in self.events if event[0] != "head"]
            check(len(events) >= count, f"{len(self.events)} events, at the end {summary_of(self.events[-20:])}")
            return events

        return wait_until(told, seconds, f"{count} events", pause=0.01, ignore=Failure)[:count]

    def find(self, wanted, seconds=PATIENCE):
        """Waits for an event. Returns False if there is none."""
        return happens(lambda: any(wanted(name, data) for name, _, data in self.events), seconds, pause=0.01)

    def close(self):
        try:
            self.connection.sock.shutdown(socket.SHUT_RDWR)
        except (OSError, AttributeError):
            pass
        self.thread.join(5)
        self.connection.close()
        cut = self.text.rfind(b"\n") + 1
        Client.replies.append(Reply("GET", self.target, self.status, self.headers, self.text[:cut]))


def summary_of(events):
    """Returns short forms: a seq, or a deleted range."""
    return [
        data["message_seq"] if name == "message" else (name, *pairs_of(data["ranges"])[0]) if name == "delete" else name
        for name, _, data in events
        if name != "head"
    ]


def test_tail_has_messages_and_deletes(daemon):
    client, channel = Client(daemon), (4, "tail")
    client.fill(channel, 3)
    for ndjson in (False, True):
        last = client.get(path_of(channel), expect=200).json["last_seq"]
        tail = Tail(daemon, f"{path_of(channel)}/messages:tail", ndjson=ndjson)
        try:
            equal(tail.status, 200)
            media = "application/x-ndjson" if ndjson else "text/event-stream"
            equal(tail.headers["content-type"], f"{media}; charset=utf-8")
            client.fill(channel, 5)
            client.delete(f"{path_of(channel)}/messages?start_seq={last + 2}&end_seq={last + 3}", expect=200)
            client.send(channel, from_uid="u1", payload_encoding="json", payload={"a": "b\n"})
            client.delete(f"{path_of(channel)}/messages?start_seq={last + 6}&end_seq={last + 6}", expect=200)
            elapse(0.05)
            end = client.send(channel)["message_seq"]
            check(tail.find(lambda name, data: name == "message" and data["message_seq"] == end))
            events = list(tail.events)
            # Whatever the client has received in time, no message comes after its delete.
            names = summary_of(events)
            for seq in range(last + 1, last + 8):
                check(seq in names or seq in (last + 2, last + 3, last + 6), names)
            check(("delete", last + 2, last + 3) in names and ("delete", last + 6, last + 6) in names, names)
            check(not {last + 2, last + 3} & set(names[names.index(("delete", last + 2, last + 3)) :]), names)
            check(names.index(("delete", last + 6, last + 6)) < names.index(last + 7), names)
            record = [data for name, _, data in events if name == "delete"][0]
            equal(record["ranges"], spans([last + 2, last + 3]))
            check(record["delete_id"] is not None and record["deleted_count"] == 2)
        finally:
            tail.close()


def test_tail_from_the_beginning(daemon):
    """Earlier deletes are reported as ranges, each seq once, also over many parts with deletes in between."""
    client, channel = Client(daemon), (4, "tail from 0")
    client.fill(channel, 2000)
    for start in range(10, 2000, 100):
        client.delete(f"{path_of(channel)}/messages?start_seq={start}&end_seq={start + 4}", expect=200)
    tail = Tail(daemon, f"{path_of(channel)}/messages:tail?after_seq=0")
    try:
        events = tail.wait(1900 + 20)
        seen = []
        for name, _, data in events:
            seen += (
                [data["message_seq"]]
                if name == "message"
                else [seq for start, end in pairs_of(data["ranges"]) for seq in range(start, end + 1)]
            )
        equal(sorted(seen), list(range(1, 2001)))
        check(all(a < b for a, b in itertools.pairwise(x for x in summary_of(events) if isinstance(x, int))))
        check(all(data["delete_id"] is None for name, _, data in events if name == "delete"))
    finally:
        tail.close()


def test_tail_resumes_anywhere(daemon):
    """Disconnects after each event in turn. The events after its id are exactly the remaining ones."""
    client, channel = Client(daemon), (4, "tail resume")
    path = f"{path_of(channel)}/messages"
    tail = Tail(daemon, f"{path}:tail")
    client.send(channel)
    tail.wait(1)
    for n in range(6):
        client.fill(channel, 2)
        check(tail.find(lambda name, data, n=n: name == "message" and data["message_seq"] == n + 1))
        client.delete(f"{path}?start_seq={n + 1}&end_seq={n + 1}", expect=200)
    check(tail.find(lambda name, data: name == "delete" and data["ranges"] == spans([6, 6])))
    check(tail.find(lambda name, data: name == "message" and data["message_seq"] == 13))
    tail.close()
    whole = [row for row in tail.events if row[0] != "head"]
    for i, event in enumerate(whole):
        for ndjson in (False, True):
            rest = Tail(daemon, f"{path}:tail?after_seq=0", {"Last-Event-ID": event[1]}, ndjson)
            try:
                check(rest.find(lambda name, _: name == "head"))
                # Messages deleted meanwhile are not sent again, only their delete.
                wanted = [row for row in whole[i + 1 :] if row[0] == "delete" or row[2]["message_seq"] > 6]
                got = [row for row in rest.events if row[0] == "message" or row[2].get("delete_id")]
                equal(summary_of(got), summary_of(sorted(wanted, key=lambda row: row[0])), f"after {event}")
            finally:
                rest.close()
    head = Tail(daemon, f"{path}:tail", {"Last-Event-ID": whole[-1][1]})
    check(head.find(lambda name, _: name == "head"))
    equal([name for name, _, _ in head.events], ["head"])
    equal(head.events[0][2]["last_seq"], 13)
    head.close()


def test_tail_tells_deletes_whose_records_are_gone(_daemon):
    with Daemon() as daemon:
        client, channel = Client(daemon), (4, "tail away")
        client.fill(channel, 3)
        path = f"{path_of(channel)}/messages"
        tail = Tail(daemon, f"{path}:tail?after_seq=2")
        place = tail.wait(1)[0][1]
        tail.close()
        client.delete(f"{path}?start_seq=1&end_seq=2", expect=200)
        client.post("/v1/admin/delete-log:collect", {"force_floor": True}, expect=200)
        client.send(channel)
        tail = Tail(daemon, f"{path}:tail?position={place}")
        equal(summary_of(tail.wait(2)), [("delete", 1, 2), 4])
        equal(client.get(f"{path}:tail?position={place}&after_seq=1", expect=400).json["code"], "bad_parameter")
        equal(
            client.get(f"/v1/channels/4/other/messages:tail?position={place}", expect=400).json["code"], "bad_position"
        )
        tail.close()


def test_many_tails_get_their_own_messages(daemon):
    """More than one instance of the HTTP library serves them."""
    client, rooms, links = Client(daemon), [(4, f"many-{n}") for n in range(300)], []
    with contextlib.ExitStack() as stack:
        for room in rooms:
            link = stack.enter_context(socket.create_connection(("127.0.0.1", daemon.port), timeout=60))
            link.sendall(f"GET {path_of(room)}/messages:tail HTTP/1.0\r\nHost: localhost\r\n\r\n".encode())
            links.append(stack.enter_context(link.makefile("rb")))
            check(b"event: head\n" in links[-1])
        client.post(
            "/v1/messages:batch",
            {"messages": [{"channel_type": 4, "channel_id": name, "payload": name} for _, name in rooms]},
            expect=200,
        )
        for (_, name), lines in zip(rooms, links):
            check(b"event: message\n" in lines)
            equal(json.loads(next(lines)[len("data: ") :])["payload"], name)


def test_tail_is_checked(daemon):
    client, path = Client(daemon), path_of((4, "x")) + "/messages:tail"
    for query in ["?after_seq=-1", "?after_seq=x", "?limit=3", "?consistency=best", "?after_seq=1&after_seq=2"]:
        client.get(path + query, expect=400)
    for value in ["7", "a-b", "1-", "-1", "1-2-3", "99999999999999999999-1"]:
        client.get(path, {"Last-Event-ID": value}, expect=400)
    client.get(path, {"Accept": "text/html"}, expect=406)
    client.ask("HEAD", path, expect=200)
    client.post(path, {}, expect=405)


def test_tails_end_on_a_stop(_daemon):
    """The stream ends cleanly, with its last chunk. Slow clients do not delay the stop."""
    slow = []
    with Daemon() as daemon:
        client, channel = Client(daemon), (4, "tail stop")
        client.fill(channel, 10)
        tails = [Tail(daemon, f"{path_of(channel)}/messages:tail?after_seq=0") for _ in range(5)]
        for tail in tails:
            tail.wait(10)
        big = "x" * 60000
        for _ in range(4):  # far more than any socket buffer
            client.post(f"{path_of(channel)}/messages:batch", {"messages": [{"payload": big}] * 100}, expect=200)
        for _ in range(3):
            sock = socket.create_connection(("127.0.0.1", daemon.port))
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
            sock.sendall(f"GET {path_of(channel)}/messages:tail?after_seq=0 HTTP/1.1\r\nHost: x\r\n\r\n".encode())
            slow.append(sock)
        for tail in tails:
            tail.wait(410, 60)
        # Each slow client needs the memory of one part, not of the whole channel.
        with open(f"/proc/{daemon.process.pid}/status", encoding="utf-8") as status:
            rss = int(re.search(r"VmRSS:\s+(\d+)", status.read())[1])
        check(rss < 400 * 1024, f"{rss} KiB resident")
        started = time.monotonic()
    check(time.monotonic() - started < 20, "the stop took long")
    for tail in tails:
        check(tail.is_over.wait(60))
        equal(tail.fault, None)
    for sock in slow:
        sock.close()


# ---- export ----------------------------------------------------------------------------------------
def test_export(daemon):
    client, channel = Client(daemon), (4, "export")
    client.fill(channel, 2500)
    path = f"{path_of(channel)}/messages"
    for start, end in [(1, 3), (700, 1799), (2500, 2500)]:
        client.delete(f"{path}?start_seq={start}&end_seq={end}", expect=200)
    gone = set(range(1, 4)) | set(range(700, 1800)) | {2500}
    for query, first, last in [
        ("", 1, 2500),
        ("?start_seq=650&end_seq=1850", 650, 1850),
        ("?start_seq=2&end_seq=2", 2, 2),
        ("?start_seq=2400&end_seq=9999", 2400, 2500),
    ]:
        lines = client.get(f"{path}:export{query}", expect=200).lines
        equal(
            [line["message_seq"] for line in lines if "message_seq" in line],
            [seq for seq in range(first, last + 1) if seq not in gone],
            query,
        )
        holes = [
            seq
            for line in lines
            if "deleted_range" in line
            for seq in range(line["deleted_range"]["start_seq"], line["deleted_range"]["end_seq"] + 1)
        ]
        equal(holes, [seq for seq in range(first, last + 1) if seq in gone], query)
        end = lines[-1]
        equal(
            (end["done"], end["last_seq"], end["message_count"] + end["deleted_count"]),
            (True, last, last - first + 1),
            query,
        )
    equal(
        client.get("/v1/channels/4/nobody/messages:export", expect=200).lines,
        [{"done": True, "message_count": 0, "deleted_count": 0, "last_seq": 0}],
    )
    equal(client.get(f"{path}:export?start_seq=9000", expect=200).lines[0]["message_count"], 0)
    client.get(f"{path}:export?start_seq=5&end_seq=4", expect=422)
    client.get(f"{path}:export?start_seq=0", expect=400)
    client.ask("HEAD", f"{path}:export", expect=200)
    # The library must not send the end of a chunked body after HEAD. The connection stays usable.
    for target in (f"{path}:export", f"{path}:tail", f"{path}:export"):
        status, reply = raw(daemon, f"HEAD {target} HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n".encode())
        equal((status, reply.split(b"\r\n\r\n", 1)[1]), (200, b""))


def test_large_export(daemon):
    """24 MB are exported without being collected in memory, and all messages are there."""
    client, channel = Client(daemon), (4, "export much")
    block = "y" * 200000
    for n in range(12):
        client.post(
            f"{path_of(channel)}/messages:batch",
            {"messages": [{"payload": f"{n}-{i}-{block}"} for i in range(10)]},
            expect=200,
        )
    lines = Client(daemon, record=False).get(f"{path_of(channel)}/messages:export", expect=200).lines
    equal([line["payload"][:-200000] for line in lines[:-1]], [f"{n}-{i}-" for n in range(12) for i in range(10)])
    equal(lines[-1]["message_count"], 120)


# ---- lethectl export and import --------------------------------------------------------------------
def test_import_of_its_own_export(daemon):
    """An export ends where the channel ended when it began."""
    client, channel = Client(daemon), (2, "loop")
    client.fill(channel, 3000)
    without_seqs = "lethectl export 2/loop -q | sed 's/\"message_seq\":[0-9]*,//'"
    code, out, err = lethectl(daemon, without_seqs + " | lethectl import -q --batch 100 --adjust-times")
    check(code == 0 and "stored 3,000 messages" in out, code, out, err)
    equal(client.page(channel, "limit=1")["last_seq"], 6000)


def test_import_continues_after_bad_lines(daemon):
    good = """'{"channel_type":2,"channel_id":"bad-lines","payload":""}'"""
    second = good.replace("}", ',"message_seq":2}')
    code, out, err = lethectl(daemon, f"printf '%s\\n' {good} '{{' '[]' '{{}}' {second} | lethectl import -q")
    check(code != 0 and "stored 2 messages" in out and "3 failed" in out, code, out, err)
    equal(re.findall(r"line (\d+):", err), ["2", "3", "4"])


def test_tools_read_the_deepest_payload(daemon):
    Client(daemon).send((2, "deep"), json.loads("[" * 64 + "]" * 64), payload_encoding="json")
    code, out, err = lethectl(
        daemon, "lethectl export 2/deep -q | lethectl import -q --channel 2/deeper && lethectl get 2/deeper"
    )
    check(code == 0 and "stored 1 " in out, code, out, err)


def test_places_of_readers(_daemon):
    """An EventSource that finds no capacity receives a retry time. Capacity is free soon after a client has left."""

    def ask(target, accept="*/*"):
        sock = socket.create_connection(("127.0.0.1", daemon.port), timeout=40)
        text = json.dumps(body) if target.startswith("POST") else ""
        sock.sendall(
            f"{target} HTTP/1.1\r\nHost: x\r\nAccept: {accept}\r\nContent-Type: application/json\r\n"
            f"Content-Length: {len(text)}\r\n\r\n{text}".encode()
        )
        return sock

    def wait_for(status, target=None):
        def has_status():
            if Client(daemon, record=False).post("/v1/channels:sync?wait=100ms", body).status == status:
                return True
            for sock in select.select(readers, [], [], 0)[0] if target else []:
                if sock.recv(12, socket.MSG_PEEK) == b"HTTP/1.1 503":  # the request above had its place
                    readers[readers.index(sock)] = ask(target)
                    sock.close()
            return False

        before_heartbeat_s = 12  # after 15 s, a tail writes something, and so notices a closed connection anyway
        wait_until(has_status, before_heartbeat_s, f"a reply with {status}", pause=0.1)

    with Daemon("--http-max-connections", "8") as daemon:
        tail, body = "GET /v1/channels/2/a/messages:tail", known(Client(daemon), (2, "a"))
        for target in (tail, "POST /v1/channels:sync?wait=45s"):
            readers = [ask(target) for _ in range(4)]
            wait_for(503, target)
            with ask(tail, "text/event-stream") as sock, sock.makefile("rb") as file:
                equal(file.readline(), b"HTTP/1.1 200 OK\r\n")
                check(b"retry: 1000\n" in file)
            for sock in readers:
                sock.close()
            wait_for(200)


def test_import_of_deleted_messages(daemon):
    """Deleted messages stay deleted, and the import says so."""
    client, channel = Client(daemon), (2, "import-deleted")
    for name in ("a", "b", "c"):
        client.send(channel, client_msg_no=name, from_uid="u")
    file = os.path.join(daemon.directory, "exported")
    equal(lethectl(daemon, f"lethectl export 2/import-deleted --file {file}")[0], 0)
    client.delete(f"{path_of(channel)}/messages?start_seq=2&end_seq=3", expect=200)
    code, out, err = lethectl(daemon, f"lethectl import {file}")
    check(code == 1 and "stored 0 messages" in out and "1 already existed" in out, code, out, err)
    check("2 messages were not stored: deleted" in err, err)
    equal(seqs(client.page(channel)), [1])
    code, out, err = lethectl(daemon, f"lethectl import {file} --channel 2/import-elsewhere")
    check(code == 0 and "stored 3 messages" in out, code, out, err)
