# SPDX-License-Identifier: Apache-2.0
"""Reads the tail of a channel (Server-Sent Events) and continues at another node whenever the
stream ends, using only Last-Event-ID. judge() compares what it received with the witness.

A stream may end in the middle of an event. Only events that end with an empty line count.
"""
import base64
import http.client
import json
import threading

from . import model
from .client import channel_path, message_of


class Tail(threading.Thread):
    def __init__(self, nodes, channel, seed_random, first):
        super().__init__(daemon=True)
        self.nodes, self.channel, self.random = nodes, channel, seed_random
        self.stopping = threading.Event()
        self.events = []  # ("message", [seq, sender, number, is_sound]) | ("delete", {...})
        self.last_id, self.streams, self.asked, self.problem = None, 0, set(), None
        self.node, self.first = None, first  # the node that is asked first

    def run(self):
        try:
            while not self.stopping.is_set():
                others = [node for node in self.nodes if node is not self.node]
                self.node = self.random.choice(others) if self.node else self.first
                try:
                    self.follow()
                except (OSError, http.client.HTTPException):
                    self.stopping.wait(0.05)
        except Exception as problem:
            self.problem = problem

    def follow(self):
        """Reads one stream until it ends."""
        connection = http.client.HTTPConnection("127.0.0.1", self.node.port, timeout=1)
        try:
            after = "" if self.last_id else "?after_seq=0"
            headers = {"Last-Event-ID": self.last_id} if self.last_id else {}
            connection.request("GET", channel_path(self.channel) + "/messages:tail" + after, headers=headers)
            response = connection.getresponse()
            if response.status != 200:
                self.stopping.wait(0.05)
                if response.status != 503:
                    raise AssertionError(f"a tail returned status {response.status}: {response.read()[:300]}")
                return
            self.streams += 1
            self.asked.add(self.node.id)
            lines = []
            while not self.stopping.is_set():
                line = response.readline()
                if not line.endswith(b"\n"):
                    return
                if line == b"\n":
                    self.take(lines)
                    lines = []
                else:
                    lines.append(line.decode().rstrip("\n"))
        finally:
            connection.close()

    def take(self, lines):
        fields = dict(line.split(": ", 1) for line in lines)
        if "event" not in fields:
            return
        data = json.loads(fields["data"])
        self.last_id = fields["id"]
        if fields["event"] != "head":
            self.note(fields["event"], data)

    def note(self, kind, data):
        if kind not in ("message", "delete"):
            raise AssertionError(f"unexpected event: {kind} {data}")
        self.events.append((kind, message_of(data) if kind == "message" else data))

    def place(self):
        """The seq and log index up to which the reader has received everything."""
        numbers, shift = [0], 0
        for byte in base64.urlsafe_b64decode(self.last_id + "==")[13:] if self.last_id else b"\0":  # see position.c
            numbers[-1] |= (byte & 127) << shift
            shift = shift + 7 if byte > 127 else 0
            numbers += [0] * (byte <= 127)
        return numbers[1], numbers[0]


def judge(tail, events):
    """Returns what is wrong with the events of a reader that has read to the end. events: the witness of
    the channel."""
    faults, last, seen, told, indexes = [], 0, {}, model.Ranges(), []
    index_of = {event.seq: event.index for event in events if isinstance(event, model.Message)}
    deletes = {event.index: event for event in events if isinstance(event, model.Delete)}
    for kind, data in tail.events:
        if kind == "message":
            seq, sender, number, is_sound = data
            if seq <= last:
                faults.append(f"message {seq} comes after {last}")
            if not is_sound:
                faults.append(f"message {seq} has a payload that was never sent")
            if seq in told:
                faults.append(f"message {seq} comes after its delete")
            last = max(last, seq)
            seen[seq] = (sender, number)
            continue
        if data["delete_id"] is not None:
            index = int(data["delete_id"].split("-")[1])
            if indexes and index <= indexes[-1]:
                faults.append(f"delete {index} comes after {indexes[-1]}")
            if index not in deletes or [list(r) for r in deletes[index].ranges] != model.pairs_of(data["ranges"]):
                faults.append(f"delete {index} was reported as {data['ranges']}, the log has {deletes.get(index)}")
            indexes.append(index)
        for start, end in model.pairs_of(data["ranges"]):
            told.add(start, end)
    gone = model.Ranges()  # the seqs of earlier deletes, of which readers need not hear again
    for event in events:
        if isinstance(event, model.Delete):
            removed = [seq for start, end in event.ranges for seq in range(start, end + 1) if seq not in gone]
            for start, end in event.ranges:
                gone.add(start, end)
            if event.index not in indexes and any(seq in seen for seq in removed):
                faults.append(f"delete {event.index} was not reported, although its messages were")
        elif event.seq not in seen and event.seq not in told:
            faults.append(f"message {event.seq} was reported neither as stored nor as deleted")
        elif event.seq in seen and seen[event.seq] != (event.sender, event.number):
            faults.append(f"message {event.seq} was reported as {seen[event.seq]}, the log has {event}")
    stray = [seq for seq in seen if seq not in index_of]
    return faults + ([f"messages {stray[:9]} are not in the log"] if stray else [])
