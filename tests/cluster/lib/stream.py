# SPDX-License-Identifier: Apache-2.0
"""Driver W10: sends messages over streams (POST /v1/messages:stream), many in progress. Each message is recorded as a
call of its own. Messages without an answer are sent again over the next stream, at another node, with their
client_msg_no, until they have one."""
import http.client
import json
import random
import threading
import time

from . import history as hist
from .client import Client, result_of

AT_ONCE = 60


class Streamer(threading.Thread):
    def __init__(self, nodes, history, slot_count, channels, name):
        super().__init__(name=name, daemon=True)
        self.nodes, self.channels, self.random = nodes, channels, random.Random(name)
        self.client = Client(history, name, slot_count)  # for its names and its history
        self.left = []  # (channel, client_msg_no) of messages without an answer
        self.boot = 0  # number of the node's start
        self.streams, self.repeated, self.last_lines, self.problem = 0, 0, 0, None
        self.stopping = threading.Event()

    def stop(self):
        """Returns when every message has its answer."""
        self.stopping.set()
        self.join(60)
        if self.is_alive():
            raise AssertionError(f"{self.name} has {len(self.left)} messages without an answer")
        if self.problem is not None:
            raise self.problem

    def run(self):
        try:
            while self.left or not self.stopping.is_set():
                node = self.random.choice(self.nodes)
                self.boot = node.boot
                connection = http.client.HTTPConnection("127.0.0.1", node.port, timeout=15)
                try:
                    self.follow(node, connection)
                except (OSError, http.client.HTTPException):
                    time.sleep(0.05)
                finally:
                    connection.close()
        except Exception as problem:  # pylint: disable=broad-except
            self.problem = problem

    def follow(self, node, connection):
        """Uses one stream until it ends."""
        connection.request("POST", "/v1/messages:stream", headers={"Connection": "Upgrade", "Upgrade": "ndjson"})
        response = connection.getresponse()
        if response.status != 101:
            raise OSError(f"status {response.status}")
        self.streams += 1
        answers = connection.sock.makefile("rb")
        while self.left or not self.stopping.is_set():
            wanted = 0 if self.stopping.is_set() else self.random.randint(1, AT_ONCE)
            self.repeated += len(self.left)
            while len(self.left) < wanted:
                self.left.append((self.random.choice(self.channels), self.client.new_number()))
            if not self.exchange(node, connection.sock, answers):
                return
            if self.left:  # a slot has no leader
                time.sleep(0.05)

    def exchange(self, node, sock, answers):
        """Sends all messages that are left, and reads their answers. Returns whether the stream continues."""
        sent, self.left = self.left, []
        start, code, at = hist.now(), "lost", 0
        try:
            sock.sendall(b"".join(json.dumps(dict(self.client.item(number), channel_type=channel[0],
                                                  channel_id=channel[1])).encode() + b"\n" for channel, number in sent))
            for at, (channel, number) in enumerate(sent):
                line = answers.readline()
                if not line.endswith(b"\n"):
                    break
                answer = json.loads(line)
                if "done" in answer:  # the others were not stored
                    code = answer["code"]
                    self.last_lines += 1
                    break
                self.record(node, channel, number, start, answer["status"], answer.get("code"), answer)
                if hist.outcome(answer["status"]) != "done":
                    self.left.append((channel, number))
            else:
                return True
        except OSError:
            pass
        for channel, number in sent[at:]:
            self.record(node, channel, number, start, None if code == "lost" else 503, code, None)
            self.left.append((channel, number))
        return False

    def record(self, node, channel, number, start, status, code, answer):
        record = {"op": "append", "client": self.name, "node": node.id, "boot": self.boot, "channel": list(channel),
                  "slot": hist.slot_of(channel[1], self.client.slot_count), "start": start, "sent": start,
                  "end": hist.now(), "status": status, "code": code,
                  "args": {"items": [[self.name, number]], "expected": None, "stream": True}}
        if answer is not None and hist.outcome(status) == "done":
            record.update(slot=answer["slot"], log_index=answer["log_index"], seqs=[answer["message_seq"]],
                          results=[result_of(status, answer)])
        self.client.history.add(record)
