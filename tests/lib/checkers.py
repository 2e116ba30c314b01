# SPDX-License-Identifier: Apache-2.0
"""Compares the history of all calls with the data of the stopped nodes: rules C1 to C9, D, M, P, R and X.

The witness (tests/cluster/README.md) is read from the dumps. A dedup record outlives its message and has its seq and
log index, message rows have theirs, and the delete log has every delete. Each reply names its index and is compared
with the model's state there, so the time that a check takes grows only linearly with the history.

  C1 no deleted message returns
  C2 a delete covers all that was requested, and nothing else
  C3 a delete is visible completely or not at all
  C4 a delete that timed out is applied at most once, and is permanent
  C5 no seq is used twice
  C6 every call with a 2xx status is in the witness, at its index, with its result
  C7 a refused call is not in the witness; a call with status 504 at most once
  C8 reads keep real-time order (linearizable) and session order (min_index); local reads of one process never
     go back; expected_last_seq equals the last_seq before the message
  C9 one message for each client_msg_no
  D  replicas: rows equal the model at their index; digests equal the recomputed ones and those of other replicas
  M  the nodes' counters agree with what was done (counters.py)
  P  a delete that writes no log entry reports what it would have done at the index that it names
  R  a channel's counters (first_seq, counts, delete_version ...) equal the model's at that index
  X  unexpected replies

No findings means that no violation is visible in the history and the dumps.
"""
import hashlib
import itertools
import math
import struct

from . import asked, counters, floors, model
from .history import outcome

POSITION_BITS, INDEX_BITS = 11, 40
ALLOWED = {"append": {200, 201, 412, 503, 504, 507}, "delete": {200, 412, 422, 503, 504, 507}, "read": {200, 503}}
FINDINGS_MAX = 200


class Finding:
    def __init__(self, rule, text):
        self.rule, self.text = rule, text

    def __str__(self):
        return f"{self.rule}: {self.text}"


class Checker:
    def __init__(self, records, dumps, collected=(), counted=None):
        self.records, self.dumps, self.collected, self.counted = records, dumps, collected, counted
        self.findings = []
        self.events = {}  # channel -> [Message | Delete] in log order
        self.messages = {}  # (channel, sender, number) -> [Message]
        self.deletes = {}  # reason -> [(channel, Delete, row)]
        self.slots = {}  # channel -> its slot, from the rows
        self.stored = 0  # number of messages, including deleted ones

    def found(self, rule, text):
        if len(self.findings) < FINDINGS_MAX:
            self.findings.append(Finding(rule, text))

    def run(self):
        self.build_witness()
        self.check_witness()
        self.check_dumps()
        self.check_acknowledged()
        self.check_refused()
        self.check_numbers()
        self.check_shown()
        self.check_real_time()
        self.check_unseen()
        self.check_asked()
        self.check_counters()
        return self.findings

    # ---- witness ---------------------------------------------------------------------------------
    def build_witness(self):
        seen, names = {}, names_by_id(self.records, self.dumps)
        for dump in self.dumps:
            for slot, rows in dump.rows.items():
                for row in itertools.chain.from_iterable(rows.values()):
                    if "channel_id" in row:
                        self.slots[channel_of(row)] = slot
                for row in rows.get("dedup", []):
                    sender, number = names.get(row["id"], ("", row["id"]))
                    named = dict(row, from_uid=sender, client_msg_no=number)
                    self.add_message(seen, named, row["log_index"], row["position"])
                for row in rows.get("message", []):
                    message_id = int(row["message_id"])
                    index = (message_id >> POSITION_BITS) & ((1 << INDEX_BITS) - 1)
                    self.add_message(seen, row, index, message_id & ((1 << POSITION_BITS) - 1))
                for row in rows.get("delete", []):
                    self.add_delete(seen, row)
        for row in self.collected:
            self.slots.setdefault(channel_of(row), row["slot"])
            self.add_delete(seen, row)
        for events in self.events.values():
            events.sort(key=model.order)

    def add_delete(self, seen, row):
        event = model.Delete(row["log_index"], tuple(map(tuple, row["ranges"])), row["reason"])
        channel = channel_of(row)
        if (channel, event) not in seen:
            seen[channel, event] = True
            self.events.setdefault(channel, []).append(event)
            self.deletes.setdefault(event.name, []).append((channel, event, row))

    def add_message(self, seen, row, index, position):
        channel = channel_of(row)
        event = model.Message(row["seq"], index, position, row["from_uid"], row["client_msg_no"], row["timestamp"])
        if (channel, event) in seen:
            return
        seen[channel, event] = True
        self.events.setdefault(channel, []).append(event)
        key = (channel, event.sender, event.number)
        self.messages.setdefault(key, []).append(event)

    def check_witness(self):
        """Checks the log itself: seqs increase by one, deletes stay within them and have correct counts."""
        for channel, events in self.events.items():
            state, commands = model.Channel(), {}
            for event in events:
                if isinstance(event, model.Message):
                    wrong = state.append(event)
                else:
                    if event.index in commands:
                        self.found("C5", f"{channel}: two commands at index {event.index}")
                    commands[event.index] = event
                    row = next(r for c, e, r in self.deletes[event.name] if e == event and c == channel)
                    fresh, before, wrong = state.delete(event)
                    if (fresh, before) != (row["deleted_count"], row["already_deleted"]):
                        self.found(
                            "C2",
                            f"{channel}: {event} has deleted_count {row['deleted_count']} and "
                            f"already_deleted {row['already_deleted']}, the model {fresh} and {before}",
                        )
                if wrong:
                    self.found("C5", f"{channel}: {wrong}")
            self.stored += state.last_seq
        for key, events in self.messages.items():
            if len(events) > 1 and key[2]:
                self.found("C9", f"{key} was stored {len(events)} times: {events}")

    # ---- replicas --------------------------------------------------------------------------------
    def check_dumps(self):
        digests = {}
        for dump in self.dumps:
            for slot, summary in dump.slots.items():
                where = f"node {dump.node} slot {slot} at {summary['applied_index']}"
                if summary["digest"] != summary["recomputed"] or not summary["fits"]:
                    self.found(
                        "D",
                        f"{where}: digest {summary['digest']} differs from the recomputed "
                        f"{summary['recomputed']}, or the counts are wrong",
                    )
                key = (slot, summary["applied_index"])
                other = digests.setdefault(key, (dump, summary))
                if other[1]["digest"] != summary["digest"]:
                    self.found(
                        "D",
                        f"{where}: digest {summary['digest']}, but node {other[0].node} has {other[1]['digest']}",
                    )
                elif other[0] is not dump and other[0].rows.get(slot) != dump.rows.get(slot):
                    self.found("D", f"{where}: rows differ from those of node {other[0].node}")
                self.check_rows(dump, slot, summary["applied_index"], where)

    def check_rows(self, dump, slot, applied_index, where):
        """Compares the rows of a node with the model at the node's applied index."""
        rows = {}
        for row in dump.of(slot, "message"):
            rows.setdefault(channel_of(row), {})[row["seq"]] = row
        heads = {channel_of(row): row for row in dump.of(slot, "channel")}
        holes = {}
        for row in dump.of(slot, "deleted"):
            holes.setdefault(channel_of(row), []).append([row["start"], row["end"]])
        for channel in (c for c, s in self.slots.items() if s == slot):
            state = self.state_at(channel, applied_index)
            if state.index == 0 and channel not in heads:
                continue  # the channel was created after this index
            stored = rows.get(channel, {})
            visible = set(state.visible(1, state.last_seq))
            for seq in sorted(visible - set(stored))[:3]:
                self.found("C2", f"{where}: {channel} seq {seq} is missing, although no delete covers it")
            for seq in sorted(set(stored) - visible)[:3]:
                self.found("C1", f"{where}: {channel} seq {seq} is stored although it was deleted")
            if sorted(holes.get(channel, [])) != state.deleted.pairs():
                self.found(
                    "D",
                    f"{where}: {channel} deleted intervals {holes.get(channel, [])}, "
                    f"the model has {state.deleted.pairs()}",
                )
            # Deletes write the channel row. Later messages are found by their own rows.
            last = max([heads[channel]["last_seq"] if channel in heads else 0, *stored])
            if last != state.last_seq:
                self.found("C5", f"{where}: {channel} last_seq is {last}, the model's {state.last_seq}")

    def state_at(self, channel, index):
        state = model.Channel()
        for event in self.events.get(channel, []):
            if event.index > index:
                break
            model.replay(state, event)
        return state

    # ---- writes ----------------------------------------------------------------------------------
    def check_acknowledged(self):
        """C6, and C5 between replies: every call with a 2xx status had the effect that its reply reports."""
        seqs = {}
        for record in self.records:
            if record.get("bad_reply"):
                self.found("X", f"{name_of(record)}: reply lacks a field: {record['bad_reply']}")
                continue
            if record["status"] is not None and record["status"] not in ALLOWED[record["op"]]:
                self.found("X", f"{name_of(record)}: status {record['status']} {record['code']}")
            if outcome(record["status"], record["code"]) != "done":
                continue
            if record["op"] == "append":
                for item, result in zip(record["args"]["items"], record["results"]):
                    if outcome(result["status"]) == "done":
                        self.check_append(record, item, result, seqs)
            elif record["op"] == "delete" and not record["args"]["dry_run"]:
                self.check_delete(record)
        self.check_results()

    def check_append(self, record, item, result, seqs):
        channel = tuple(record["channel"])
        who = seqs.setdefault((channel, result["seq"]), item)
        if who != item:
            self.found("C5", f"{channel} seq {result['seq']} was assigned to {who} and to {item}")
        stored = self.messages.get((channel, *item), [])
        fits = [
            m
            for m in stored
            if m.seq == result["seq"]
            and (result["duplicate"] or m.index == result["log_index"])
            and result.get("timestamp", m.timestamp) == m.timestamp
            and result["message_id"] == str(message_id(record["slot"], m))
        ]
        if not fits:
            self.found(
                "C6",
                f"{name_of(record)}: {item} was acknowledged as {result}, the witness has {stored or 'nothing'}",
            )

    def check_delete(self, record):
        if record["delete_id"] is None:
            if record["deleted_count"] != 0:
                self.found("C6", f"{name_of(record)}: no delete_id, but deleted_count {record['deleted_count']}")
            return
        expected = f"{record['slot']}-{record['log_index']}"
        ranges = tuple(map(tuple, record["ranges"]))
        fits = [
            e
            for c, e, _ in self.deletes.get(record["args"]["reason"], [])
            if c == tuple(record["channel"]) and e.index == record["log_index"] and e.ranges == ranges
        ]
        if not fits or record["delete_id"] != expected:
            self.found(
                "C6",
                f"{name_of(record)}: delete {record['delete_id']} {ranges} was "
                f"acknowledged, the witness has "
                f"{self.deletes.get(record['args']['reason'], 'nothing')}",
            )

    def check_results(self):
        """The counts and the first and last seq in the reply to a delete are those right after it."""
        replies = {}
        for record in self.records:
            if record["op"] == "delete" and record.get("delete_id") is not None:
                replies[tuple(record["channel"]), record["log_index"]] = record
        for channel, events in self.events.items():
            state = model.Channel()
            for event in events:
                if isinstance(event, model.Message):
                    state.append(event)
                    continue
                fresh, before, _ = state.delete(event)
                record = replies.get((channel, event.index))
                if record is None:
                    continue
                said = [record[f] for f in ("deleted_count", "already_deleted", "first_seq", "last_seq")]
                if said != [fresh, before, state.first_seq(), state.last_seq]:
                    self.found(
                        "C6",
                        f"{name_of(record)}: reports {said}, the model has "
                        f"{[fresh, before, state.first_seq(), state.last_seq]}",
                    )

    def check_asked(self):
        """C2: a delete covers what was requested. C8: expected_last_seq is compared when the message gets
        its place in the log."""
        attempts, ends = {}, {}
        for record in self.records:
            if record["op"] == "delete" and not record["args"]["dry_run"]:
                reason = record["args"]["reason"]
                attempts.setdefault(reason, []).append((record["args"], record["start"]))
                if record.get("delete_id") is not None:
                    ends[reason] = min(ends.get(reason, math.inf), record["end"])
        lasts = asked.lasts_of(self.records, self.messages)
        for channel, events in self.events.items():
            for event, wrong in asked.mismatches(events, attempts, lasts.get(channel), ends):
                self.found("C2", f"{channel}: {event} {wrong}")
        for record, wrong in asked.misplaced_appends(self.records, lasts):
            self.found("C8", f"{name_of(record)}: {wrong}")

    def check_refused(self):
        """C7, C4: refused calls had no effect, and calls with an unknown outcome were applied at most
        once."""
        numbers = {}  # (channel, sender, number) -> whether any attempt may have been applied
        for record in self.records:
            ended = outcome(record["status"], record["code"])
            channel = tuple(record["channel"])
            if record["op"] == "append":
                results = record.get("results") or []
                for at, item in enumerate(record["args"]["items"]):
                    fate = ended
                    if ended == "done" and at < len(results):
                        fate = outcome(results[at]["status"])
                    key = (channel, *item)
                    numbers[key] = numbers.get(key, False) or fate != "refused"
            elif record["op"] == "delete":
                traces = self.deletes.get(record["args"]["reason"], [])
                if traces and (ended == "refused" or record["args"]["dry_run"]):
                    self.found(
                        "C7",
                        f"{name_of(record)}: {record['status']} {record['code']}, but "
                        f"the witness has {traces[0][1]}",
                    )
                if len(traces) > 1:
                    self.found(
                        "C4", f"{name_of(record)}: applied {len(traces)} times: {[trace[1] for trace in traces]}"
                    )
        for key, may_be in numbers.items():
            if not may_be and key in self.messages:
                self.found("C7", f"{key}: every attempt was refused, but the witness has {self.messages[key]}")
        for key, events in self.messages.items():
            if key not in numbers:
                self.found("C7", f"{events[0]} in {key[0]} was never sent")
        self.check_unknown_deletes()

    def check_unknown_deletes(self):
        sent = {r["args"]["reason"] for r in self.records if r["op"] == "delete"}
        for reason, traces in self.deletes.items():
            # A job that deletes what a user wrote sends its own deletes. The test users checks them.
            if reason not in sent and not traces[0][2]["request_id"].startswith("delete-"):
                self.found("C7", f"{traces[0][1]} in {traces[0][0]} was never sent")

    def check_numbers(self):
        """C9 as clients see it: a client_msg_no has one seq and is stored once; the `deleted` field is
        correct."""
        first = {}
        for record in self.records:
            for item, result in zip(record["args"].get("items", []), record.get("results") or []):
                if outcome(result["status"]) != "done":
                    continue
                key = (tuple(record["channel"]), *item)
                known = first.setdefault(key, {"seqs": set(), "stores": 0})
                known["seqs"].add((result["seq"], result["message_id"]))
                known["stores"] += not result["duplicate"]
                if len(known["seqs"]) > 1 or known["stores"] > 1:
                    self.found("C9", f"{name_of(record)}: {key} has {known}")
                if result["duplicate"]:
                    self.check_duplicate(record, key, result)

    def check_duplicate(self, record, key, result):
        covering = [
            event
            for event in self.events.get(key[0], [])
            if isinstance(event, model.Delete) and any(a <= result["seq"] <= b for a, b in event.ranges)
        ]
        if result["deleted"] and not covering:
            self.found("C9", f"{name_of(record)}: reports the message as deleted, but no delete covers {result['seq']}")
        acknowledged = self.acknowledged_deletes()
        before = [
            event for event in covering if acknowledged.get((key[0], event.index), record["start"]) < record["start"]
        ]
        if before and not result["deleted"]:
            self.found("C1", f"{name_of(record)}: retry of {key} does not report that it was deleted by {before[0]}")

    def acknowledged_deletes(self):
        """(channel, index) -> time of the acknowledgement"""
        if not hasattr(self, "acknowledged"):
            self.acknowledged = {
                (tuple(r["channel"]), r["log_index"]): r["end"]
                for r in self.records
                if r["op"] == "delete" and r.get("delete_id") is not None
            }
        return self.acknowledged

    # ---- reads -----------------------------------------------------------------------------------
    def check_shown(self):
        """C1, C2, C3, P, R: what a reply shows of a channel equals the model at the index in the reply."""
        shown = {}
        for record in self.records:
            if asked.is_preview(record) or record["op"] == "read" and "first_seq" in record:
                shown.setdefault(tuple(record["channel"]), []).append(record)
        for channel, records in shown.items():
            records.sort(key=lambda record: record["applied_index"])
            events = self.events.get(channel, [])
            state, at = model.Channel(), 0
            for record in records:
                while at < len(events) and events[at].index <= record["applied_index"]:
                    model.replay(state, events[at])
                    at += 1
                if "messages" in record:
                    self.check_page(record, state, events)
                elif record["op"] == "read":
                    self.check_figures(record, state)
                else:
                    wrong = asked.mismatch_of_preview(record, state)
                    if wrong:
                        self.found("P", f"{name_of(record)}: {wrong}")

    def check_figures(self, record, state):
        said = [record[field] for field in model.FIGURES]
        if said != state.figures():
            self.found(
                "R",
                f"{name_of(record)}: {dict(zip(model.FIGURES, said))} at "
                f"{record['applied_index']}, the model has {state.figures()}",
            )

    def check_page(self, record, state, events):
        args, where = record["args"], name_of(record)
        seqs, deleted, more = state.page(args["start_seq"], args["end_seq"], args["limit"], args["descending"])
        shown = [message[0] for message in record["messages"]]
        for seq, sender, number, is_whole in record["messages"]:
            known = state.messages.get(seq)
            if known is not None and (known.sender, known.number) != (sender, number):
                self.found("C5", f"{where}: seq {seq} is {number} of {sender}, not {known}")
            elif not is_whole:
                self.found("C5", f"{where}: the payload of seq {seq} does not belong to {number}")
        if (
            shown == seqs
            and record["deleted"] == deleted
            and record["more"] == more
            and (record["first_seq"], record["last_seq"]) == (state.first_seq(), state.last_seq)
        ):
            return
        self.explain_page(record, state, events, set(shown), set(seqs))
        if set(shown) == set(seqs):
            self.found(
                "C2",
                f"{where}: deleted {record['deleted']} more {record['more']} first "
                f"{record['first_seq']} last {record['last_seq']} order {shown[:3]}, the "
                f"model has {deleted} {more} {state.first_seq()} {state.last_seq} {seqs[:3]}",
            )

    def explain_page(self, record, state, events, shown, expected):
        where = name_of(record)
        for seq in sorted(shown - expected)[:3]:
            if seq in state.deleted:
                self.found("C1", f"{where}: shows seq {seq}, which was deleted before")
            elif seq > state.last_seq:
                self.found("C8", f"{where}: shows seq {seq}, which is not stored yet")
            else:
                self.found("C2", f"{where}: seq {seq} is beyond the limit or range of the page")
        for seq in sorted(expected - shown)[:3]:
            self.found("C2", f"{where}: seq {seq} is missing, although no earlier delete covers it")
        edges = record["args"]["start_seq"], record["args"]["end_seq"] or record["last_seq"]
        if record["more"]:
            edges = (min(shown, default=1), max(shown, default=0))
        listed = model.Ranges(record["deleted"])
        for event in events:
            if isinstance(event, model.Delete):
                covered = [
                    seq for start, end in event.ranges for seq in range(max(start, edges[0]), min(end, edges[1]) + 1)
                ]
                hidden = [seq for seq in covered if seq in listed or seq not in shown]
                if covered and 0 < len(hidden) < len(covered) and set(covered) & (shown ^ expected):
                    self.found(
                        "C3",
                        f"{where}: shows {len(covered) - len(hidden)} of the {len(covered)} messages of {event}",
                    )
                    return

    # ---- real time -------------------------------------------------------------------------------
    def check_real_time(self):
        """C8: a call that starts after a reply never returns an older state than that reply."""
        by_slot = {}
        for record in self.records:
            is_done = outcome(record["status"], record["code"]) == "done" and "bad_reply" not in record
            if is_done or asked.is_preview(record):
                by_slot.setdefault(record["slot"], []).append(record)
        for records in by_slot.values():
            for record, wrong in floors.stale(records):
                self.found("C8", f"{name_of(record)}: {wrong}")

    def check_unseen(self):
        """C4, C1 without the model: a message that a reply showed as deleted is never shown again."""
        channels = {}
        for record in self.records:
            if record["op"] == "read" and "messages" in record:
                channels.setdefault(tuple(record["channel"]), []).append(record)
        for records in channels.values():
            gone = model.Ranges()
            moments = [(r["end"], 0, r) for r in records] + [(r["start"], 1, r) for r in records]
            for _, is_start, record in sorted(moments, key=lambda m: (m[0], m[1], m[2]["id"])):
                if not is_start:
                    for start, end in record["deleted"]:
                        gone.add(start, end)
                elif record["args"]["consistency"] == "linearizable":
                    again = [m[0] for m in record["messages"] if m[0] in gone]
                    if again:
                        self.found(
                            "C4",
                            f"{name_of(record)}: seq {again[0]} is visible again after a reply showed it as deleted",
                        )

    # ---- counters --------------------------------------------------------------------------------
    def check_counters(self):
        if self.counted is None:
            return
        deletes = [(self.slots[channel], row) for traces in self.deletes.values() for channel, _, row in traces]
        held = {dump.node: set(dump.slots) for dump in self.dumps}
        for wrong in counters.mismatches(self.counted, self.records, self.stored, deletes, held):
            self.found("M", wrong)


def dedup_id(channel, sender, number):
    """The id of a dedup record in a dump."""
    name, sender = channel[1].encode(), sender.encode()
    return hashlib.sha256(
        struct.pack("<3Q", channel[0], len(name), len(sender)) + name + sender + number.encode()
    ).hexdigest()[:32]


def names_by_id(records, dumps):
    """Dedup records have no names. Returns {id: (sender, number)} of all messages that were sent or are stored."""
    sent = {
        (tuple(record["channel"]), *item)
        for record in records
        if record["op"] == "append"
        for item in record["args"]["items"]
    }
    stored = {
        (channel_of(row), row["from_uid"], row["client_msg_no"])
        for dump in dumps
        for rows in dump.rows.values()
        for row in rows.get("message", [])
    }
    return {dedup_id(*message): message[1:] for message in sent | stored}


def channel_of(row):
    return (row["channel_type"], row["channel_id"])


def name_of(record):
    return f"call {record['id']} ({record['op']} {record['channel'][1]} at node {record['node']})"


def message_id(slot, message):
    return (slot << (POSITION_BITS + INDEX_BITS)) | (message.index << POSITION_BITS) | message.position


def check(records, dumps, collected=(), counted=None):
    """Returns all findings for a finished history and the dumps of all stopped nodes. collected: records
    that were removed from the delete log, as GET /v1/deletes returned them; counted: a
    counters.Counted."""
    return Checker(records, dumps, collected, counted).run()


def check_replicas(dumps):
    """Checks only the nodes' data, for a load without a history: each replica equals the replay of its own
    log, has the correct digest, and equals the others."""
    checker = Checker([], dumps)
    checker.build_witness()
    checker.check_witness()
    checker.check_dumps()
    return checker.findings


def witness(records, dumps):
    """channel -> everything that was applied to it, in log order: model.Message and model.Delete."""
    checker = Checker(records, dumps)
    checker.build_witness()
    return checker.events
