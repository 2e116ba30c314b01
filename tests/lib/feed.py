# SPDX-License-Identifier: Apache-2.0
"""A reader of GET /v1/changes that keeps a copy of the messages, as a search index would."""
import http.client
import json
import time

from .checks import check as expect
from .model import Ranges, pairs_of


class Copy:
    """messages: {(channel type, channel id, seq): the data of its event}. state: the data of the last cursor event."""

    def __init__(self, query="", start="start"):
        self.query, self.start, self.messages, self.state = query, start, {}, {}
        self.deleted, self.kinds = {}, set()  # ranges by channel; the kinds of events that came

    def drop(self, is_gone):
        self.messages = {key: one for key, one in self.messages.items() if not is_gone(one)}

    def take(self, kind, data):
        self.kinds.add(kind)
        channel = (data.get("channel_type"), data.get("channel_id"))
        if kind == "message":
            seq = data["message_seq"]
            expect(seq not in self.deleted.get(channel, ()), f"after its delete: {data}")
            self.messages[(*channel, seq)] = data
        elif kind == "edit":
            if (key := (*channel, data["message_seq"])) in self.messages:
                self.messages[key] = {**self.messages[key], **data}
        elif kind == "delete":
            for start, end in pairs_of(data["ranges"]):
                self.deleted.setdefault(channel, Ranges()).add(start, end)
            self.drop(
                lambda one: (one["channel_type"], one["channel_id"]) == channel
                and any(a <= one["message_seq"] <= b for a, b in pairs_of(data["ranges"]))
            )
        elif kind == "forget":
            self.drop(
                lambda one: one["slot"] == data["slot"]
                and any(
                    span["start_number"] <= one["channel_number"] <= span["end_number"]
                    for span in data["channel_numbers"]
                )
            )
        else:
            expect(kind == "cursor", f"an unknown event: {kind}")
            self.state = data

    def target(self):
        return f"/v1/changes?{self.query}" + (f"cursor={self.state['cursor']}" if self.state else f"from={self.start}")

    def follow(self, node, until=lambda state: state["caught_up"], seconds=30):
        """Reads one stream, and calls until() after each cursor. False: the stream or the time ended first."""
        connection, end = (
            http.client.HTTPConnection("127.0.0.1", node.port, timeout=seconds),
            time.monotonic() + seconds,
        )
        try:
            connection.request("GET", self.target())
            reply = connection.getresponse()
            expect(reply.status in (200, 503), f"a feed at node {node.id}: {reply.status}")
            while reply.status == 200 and time.monotonic() < end and (line := reply.readline()).endswith(b"\n"):
                event = json.loads(line)
                self.take(event["event"], event["data"])
                if event["event"] == "cursor" and until(self.state):
                    return True
        except (OSError, http.client.HTTPException):
            pass
        finally:
            connection.close()
        return False

    def of(self, channel):
        """{seq: (message id, payload)}"""
        return {
            key[2]: (one["message_id"], one["payload"])
            for key, one in self.messages.items()
            if key[:2] == tuple(channel)
        }
