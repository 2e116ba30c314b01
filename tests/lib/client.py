# SPDX-License-Identifier: Apache-2.0
"""An HTTP client that keeps its connections open and records every call in the history."""
import hashlib
import http.client
import json
import socket
from urllib.parse import quote, urlencode

from . import history as hist
from . import model
from .checks import PATIENCE, Failure, check, wait_until
from .model import pairs_of, spans


def payload_of(number):
    """The payload of the message with this client_msg_no. Any other payload is a fault."""
    seed = hashlib.sha256(number.encode()).hexdigest()
    size = 2000 if seed[0] == "0" else 24 + int(seed[1], 16) * 6
    return (number + ":" + seed * (1 + size // len(seed)))[:size]


def channel_path(channel):
    return f"/v1/channels/{channel[0]}/{quote(channel[1], safe='')}"


def answered(call, *arguments, **options):
    """Repeats a call of a Client while an election or a pause prevents it. It must then succeed. Returns its record."""
    records = []

    def text():
        last = records[-1]
        return (
            f"{last['op']} {last['args']} of {last['channel']} at node {last['node']}: {last['status']} {last['code']}"
        )

    def is_answered():
        records.append(call(*arguments, **options))
        check(records[-1]["status"] not in (503, 504) and records[-1]["code"] != "timeout", text())
        return True

    wait_until(is_answered, PATIENCE, "a call is answered", pause=0.2, ignore=Failure)
    check(records[-1]["status"] in (200, 201), text())
    return records[-1]


class Client:
    def __init__(self, history, name, slot_count, timeout=8):
        self.history, self.name, self.slot_count, self.timeout = history, name, slot_count, timeout
        self.connections = {}  # (node id, number of its start) -> HTTPConnection
        self.sent = 0
        self.sent_at = None
        self.seen = {}  # slot -> highest log index that this client has seen

    def close(self):
        for connection in self.connections.values():
            connection.close()
        self.connections = {}

    # ---- one call --------------------------------------------------------------------------------
    def exchange(self, node, method, path, body):
        """Returns (status, code, reply or None, headers). Without a reply, status is None and code names
        the reason."""
        key = (node.id, node.boot)
        connection = self.connections.get(key)
        if connection is None:
            connection = http.client.HTTPConnection("127.0.0.1", node.port, timeout=self.timeout)
            try:
                with node.network:
                    connection.connect()
            except OSError:
                return None, "connect", None, {}
            connection.sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            self.connections[key] = connection
        try:
            headers = {"Content-Type": "application/json"} if body is not None else {}
            connection.request(method, path, body=json.dumps(body) if body is not None else None, headers=headers)
            self.sent_at = hist.now()
            response = connection.getresponse()
            data = response.read()
        except (OSError, http.client.HTTPException) as problem:
            connection.close()
            del self.connections[key]
            code = "timeout" if isinstance(problem, TimeoutError) else "lost"
            return None, code, None, {}
        if response.will_close:
            connection.close()
            del self.connections[key]
        try:
            reply = json.loads(data) if data else None
        except ValueError:
            reply = None
        code = reply.get("code") if isinstance(reply, dict) else None
        return response.status, code, reply, response.headers

    def call(self, node, op, channel, args, method, path, body=None, fill=None):
        """Makes a call and records it. fill(record, reply) adds the fields of a successful reply."""
        slot = hist.slot_of(channel[1], self.slot_count)
        record = {
            "op": op,
            "client": self.name,
            "node": node.id,
            "boot": node.boot,
            "channel": list(channel),
            "slot": slot,
            "args": args,
            "start": hist.now(),
        }
        self.sent_at = None
        status, code, reply, headers = self.exchange(node, method, path, body)
        record["end"] = hist.now()
        record["sent"] = self.sent_at  # by now the kernel has the whole request
        record["status"], record["code"] = status, code
        if headers and headers.get("Lethe-Applied-Index"):
            record["applied_index"] = int(headers["Lethe-Applied-Index"])
        if code == "end_beyond_last":
            record["last_seq"] = reply.get("last_seq")
        if status is not None and 200 <= status < 300:
            try:
                fill(record, reply)
            except (KeyError, TypeError, AttributeError) as problem:
                record["bad_reply"] = f"{type(problem).__name__} {problem}: {reply}"[:500]
            index = max(record.get("log_index") or 0, record.get("applied_index") or 0)
            if record.get("slot") == slot and index:
                self.seen[slot] = max(self.seen.get(slot, 0), index)
        self.history.add(record)
        return record

    # ---- requests --------------------------------------------------------------------------------
    def new_number(self):
        """A client_msg_no that was not used before."""
        self.sent += 1
        return f"{self.name}-{self.sent}"

    def item(self, number):
        return {"payload": payload_of(number), "from_uid": self.name, "client_msg_no": number}

    def append(self, node, channel, number=None, sender=None, expected=None):
        """Sends one message. number: client_msg_no of an earlier message, to retry it."""
        number = number or self.new_number()
        body = self.item(number)
        body["from_uid"] = sender or self.name
        if expected is not None:
            body["expected_last_seq"] = expected
        args = {"items": [[body["from_uid"], number]], "expected": expected}

        def fill(record, reply):
            record.update(
                slot=reply["slot"],
                log_index=reply["log_index"],
                seqs=[reply["message_seq"]],
                results=[result_of(record["status"], reply)],
            )

        return self.call(node, "append", channel, args, "POST", channel_path(channel) + "/messages", body, fill)

    def batch(self, node, channel, count, atomic, numbers=None):
        """numbers: those of an earlier batch, to retry it."""
        numbers = numbers or [self.new_number() for _ in range(count)]
        args = {"items": [[self.name, number] for number in numbers], "atomic": atomic}

        def fill(record, reply):
            results = [result_of(item["status"], item) for item in reply["results"]]
            stored = [r for r in results if r["seq"]]
            record.update(
                results=results,
                seqs=[r["seq"] for r in stored],
                log_index=max((r["log_index"] for r in stored), default=None),
            )

        return self.call(
            node,
            "append",
            channel,
            args,
            "POST",
            channel_path(channel) + "/messages:batch" + ("?atomic=1" if atomic else ""),
            {"messages": [self.item(number) for number in numbers]},
            fill,
        )

    def delete(self, node, channel, form, reason, clamp=True, dry_run=False):
        """form: what to delete, as in the body of POST .../deletes, but with ranges as pairs."""
        args = {"form": form, "reason": reason, "dry_run": dry_run, "clamp": clamp}
        body = dict(form, reason=reason, dry_run=dry_run)
        if form.keys() & {"seqs", "ranges", "start_seq", "end_seq"}:  # no other form can end beyond the last seq
            body["clamp"] = clamp
        if "ranges" in form:
            body["ranges"] = spans(*form["ranges"])

        def fill(record, reply):
            record.update(
                slot=reply["slot"],
                log_index=reply["log_index"],
                delete_id=reply["delete_id"],
                ranges=pairs_of(reply["ranges"]),
                deleted_count=reply["deleted_count"],
                already_deleted=reply["already_deleted_count"],
                first_seq=reply["first_seq"],
                last_seq=reply["last_seq"],
                applied_nodes=reply.get("applied_nodes"),
                pending_nodes=reply.get("pending_nodes"),
            )

        return self.call(node, "delete", channel, args, "POST", channel_path(channel) + "/deletes", body, fill)

    def must_append(self, node, channel):
        """Stores exactly one message, whatever happens to the first attempts."""
        return answered(self.append, node, channel, self.new_number())

    def must_batch(self, node, channel, count):
        """Likewise for an atomic batch."""
        return answered(self.batch, node, channel, count, True, [self.new_number() for _ in range(count)])

    def must_delete(self, node, channel, form):
        """Each attempt has a reason of its own, by which the checkers find it."""
        return answered(lambda: self.delete(node, channel, form, self.new_number()))

    def read(
        self,
        node,
        channel,
        start_seq=None,
        end_seq=None,
        limit=50,
        descending=False,
        consistency="linearizable",
        min_index=None,
    ):
        """Reads one page. Always sends start_seq, because the server returns the newest page without it."""
        args = {
            "start_seq": start_seq or 1,
            "end_seq": end_seq,
            "limit": limit,
            "descending": descending,
            "consistency": consistency,
            "min_index": min_index,
        }
        query = {
            "start_seq": args["start_seq"],
            "end_seq": end_seq,
            "limit": limit,
            "order": "desc" if descending else None,
            "consistency": consistency,
            "min_index": min_index,
        }
        query = {key: value for key, value in query.items() if value is not None}

        def fill(record, reply):
            read = reply["read"]
            record.update(
                slot=read["slot"],
                applied_index=read["applied_index"],
                served_by=read["served_by"],
                leader=read["leader"],
                first_seq=reply["first_seq"],
                last_seq=reply["last_seq"],
                more=reply["more"],
                deleted=pairs_of(reply["deleted"]),
                messages=[message_of(m) for m in reply["messages"]],
            )

        return self.call(
            node, "read", channel, args, "GET", channel_path(channel) + "/messages?" + urlencode(query), None, fill
        )

    def figures(self, node, channel, consistency="linearizable", min_index=None):
        """Reads the counters of a channel. The record has no messages."""
        args = {"figures": True, "consistency": consistency, "min_index": min_index}
        query = {"consistency": consistency, **({"min_index": min_index} if min_index else {})}

        def fill(record, reply):
            # The reply does not name the serving node. A local read is always served by the node itself.
            record.update(
                {field: reply[field] for field in model.FIGURES},
                slot=reply["slot"],
                leader=reply["leader"],
                served_by=node.id if consistency == "local" else None,
            )
            record.setdefault("applied_index", 0)  # the header is missing when it is 0

        return self.call(node, "read", channel, args, "GET", channel_path(channel) + "?" + urlencode(query), None, fill)


def result_of(status, reply):
    """The result of one message, from a single reply or from an item of a batch."""
    return {
        "status": status,
        "code": reply.get("code"),
        "seq": reply.get("message_seq"),
        "message_id": reply.get("message_id"),
        "log_index": reply.get("log_index"),
        "timestamp": reply.get("timestamp"),
        "duplicate": reply.get("duplicate", False),
        "deleted": reply.get("is_deleted", False),
    }


def message_of(message):
    """[seq, sender, number, whether the payload belongs to the number]"""
    number = message.get("client_msg_no", "")
    return [message["message_seq"], message.get("from_uid", ""), number, message["payload"] == payload_of(number)]
