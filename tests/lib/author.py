# SPDX-License-Identifier: Apache-2.0
"""Driver W11: the only writer of its channels. It makes every kind of request, and checks each reply with its ledgers.
Each method do_NAME is one kind of step. Its channels keep their size, or are forgotten in the end."""
import collections
import json
import os
import time
from urllib.parse import urlencode

from .checks import Failure, check
from .client import channel_path
from .history import outcome
from .ledger import Entry, Ledger, apply_changes, text_of
from .mixed import Caller, Follower

# Steps and their weights. Those of a clerk wait for jobs and rules, so other drivers keep the load up meanwhile.
CHAT = {
    "send": 60,
    "batch": 16,
    "retry": 4,
    "conditional": 6,
    "edit": 14,
    "delete": 14,
    "trim": 3,
    "read": 40,
    "read_one": 10,
    "count": 5,
    "sync": 12,
    "export": 1,
    "compare": 2,
}
CLERK = {"user_job": 1, "channel_job": 1, "limit": 2, "import": 1}
DELETES = ("one", "query", "range", "ranges", "seqs", "dry_run")
TRIMS = ("beginning", "before", "keep", "clamp", "channel")
LIMITS = ("max_age", "max_messages", "max_idle", "own limit")
KINDS = (
    *CHAT,
    *CLERK,
    *LIMITS,
    *("delete " + form for form in DELETES + TRIMS),
    "ttl",
    "erase",
    "block",
    "local read",
    "atomic batch",
    "batch to channels",
    "refused edit",
    "retry of a deleted message",
    "late sync",
)
ROOM_SIZE, ARCHIVE_SIZE = 120, 400


class Phone:
    def __init__(self):
        self.positions, self.copies = {}, collections.defaultdict(dict)


class Author(Caller):
    """It has three lasting channels: a room, a room with ttls, and an archive whose messages live long."""

    def __init__(self, world, name, steps, pause):
        super().__init__(world, name)
        self.steps, self.pause, self.numbers, self.decks, self.step_begun = steps, pause, 0, {}, 0
        self.ledgers = [Ledger((2, f"{name}-{kind}")) for kind in ("room", "brief", "archive")]
        self.room, self.brief, self.archive = self.ledgers
        self.sent = collections.deque(maxlen=300)  # (time, ledger, item, reply) of messages to retry
        self.phones = Phone(), Phone()  # the second one is mostly offline
        self.tail = Follower(world, self.any_room().channel, name + "-tail") if steps is CHAT else None

    def step(self):
        self.step_begun = time.monotonic()
        while len(self.archive.entries) < ARCHIVE_SIZE - 50:
            self.fill(self.archive, 50)
        for ledger in self.room, self.brief:
            if len(ledger.entries) > ROOM_SIZE:
                self.do_trim(ledger)
            if len(ledger.entries) < 10:
                self.fill(ledger, 20)
        name = self.draw([name for name, weight in self.steps.items() for _ in range(weight)])
        getattr(self, "do_" + name)()
        self.world.did(name)
        self.stopping.wait(self.random.uniform(0, 2 * self.pause))

    def draw(self, choices):
        """A random choice, as from a deck of cards: each one has its turn."""
        deck = self.decks.setdefault(tuple(choices), [])
        deck += [] if deck else self.random.sample(choices, len(choices))
        return deck.pop()

    def new_number(self):
        self.numbers += 1
        return f"{self.name}-{self.numbers}"

    def any_room(self):
        return self.random.choice((self.room, self.brief))

    def any_message(self, ledger=None):
        ledger = ledger or self.random.choices(self.ledgers[:3], (5, 5, 1))[0]
        return ledger, self.random.choice(list(ledger.entries))

    # ---- sends -----------------------------------------------------------------------------------
    def item(self, ledger, sender=None):
        number = self.new_number()
        item = {"payload": text_of(number), "client_msg_no": number, "from_uid": sender or self.name}
        if ledger is self.brief and not sender and self.random.random() < 0.4:
            item["ttl"] = f"{self.random.randint(2, 20)}s"
            self.world.did("ttl")
        return item

    def deliver(self, pairs, transport):
        """Stores [(ledger, item)]. transport(pairs) returns their results, or fewer; the rest is sent again."""
        results, doubts, rounds = {}, self.doubts, 0

        def is_stored():
            nonlocal rounds
            rounds += 1
            left = [pair for pair in pairs if pair[1]["client_msg_no"] not in results]
            for (ledger, item), result in zip(left, transport(left)):
                if result["status"] in self.world.refusals():
                    self.doubts += outcome(result["status"]) == "unknown"
                    continue
                ledger.expect(
                    (result["status"], result.get("duplicate")) == (201, False)
                    or self.doubts > doubts
                    and result["status"] == 200,
                    f"{item} is answered with {result}",
                )
                results[item["client_msg_no"]] = result
            return len(results) == len(pairs)

        self.until(is_stored, f"{len(pairs)} messages to {pairs[0][0].channel} are stored")
        new = collections.defaultdict(list)
        for ledger, item in pairs:
            result = results[item["client_msg_no"]]
            entry = Entry(
                item["client_msg_no"],
                item["from_uid"],
                message_id=result["message_id"],
                timestamp=result["timestamp"],
                expires_at=result["timestamp"] + 1000 * int(item["ttl"][:-1]) if "ttl" in item else None,
            )
            entry.is_sent_once = self.doubts == doubts
            new[ledger].append((result["message_seq"], entry))
            ledger.index = max(ledger.index, result["log_index"])
        for ledger, entries in new.items():
            ledger.store(entries, is_ordered=rounds == 1)
        ledger, item = pairs[0]
        self.sent.append((time.monotonic(), ledger, item, results[item["client_msg_no"]]))
        new[ledger][0][1].is_sent_once = False

    def by_send(self, pairs):
        ((ledger, item),) = pairs
        reply = self.attempt("POST", channel_path(ledger.channel) + "/messages", item)
        return [dict(reply.json, status=reply.status)] if reply else []

    def by_batch(self, pairs, query=""):
        reply = self.attempt(
            "POST",
            channel_path(pairs[0][0].channel) + "/messages:batch" + query,
            {"messages": [item for _, item in pairs]},
        )
        return reply.expect(200).json["results"] if reply else []

    @staticmethod
    def addressed(pairs):
        return [dict(item, channel_type=ledger.channel[0], channel_id=ledger.channel[1]) for ledger, item in pairs]

    def by_channels(self, pairs):
        reply = self.attempt("POST", "/v1/messages:batch", {"messages": self.addressed(pairs)})
        return reply.expect(200).json["results"] if reply else []

    def fill(self, ledger, count, sender=None):
        self.deliver([(ledger, self.item(ledger, sender)) for _ in range(count)], self.by_batch)

    def some_messages(self):
        return [(ledger := self.any_room(), self.item(ledger)) for _ in range(self.random.randint(2, 12))]

    def do_send(self):
        self.deliver(self.some_messages()[:1], self.by_send)

    def do_batch(self):
        kind, ledger = self.draw(("batch", "atomic batch", "batch to channels")), self.any_room()
        if kind == "batch to channels":
            self.deliver(self.some_messages(), self.by_channels)
        else:
            self.deliver(
                [(ledger, self.item(ledger)) for _ in range(self.random.randint(2, 12))],
                lambda pairs: self.by_batch(pairs, "?atomic=1" if kind == "atomic batch" else ""),
            )
        if kind != "batch":
            self.world.did(kind)

    def do_conditional(self):
        ledger = self.any_room()
        stale = dict(self.item(ledger), expected_last_seq=ledger.last - 1)
        reply = self.ask("POST", channel_path(ledger.channel) + "/messages", stale, wanted=(412,))
        ledger.expect(reply.json["last_seq"] == ledger.last, f"the last seq is {ledger.last}: {reply}")
        self.deliver([(ledger, dict(self.item(ledger), expected_last_seq=ledger.last))], self.by_send)

    def do_retry(self):
        _, ledger, item, first = self.random.choice([one for one in self.sent if time.monotonic() < one[0] + 1800])
        reply, seq = self.ask("POST", channel_path(ledger.channel) + "/messages", item), first["message_seq"]
        is_deleted = reply.json.get("deleted", False)
        ledger.expect(
            reply.json["duplicate"]
            and all(reply.json[key] == first[key] for key in ("message_seq", "message_id"))
            and (ledger.may_lack(seq) if is_deleted else seq in ledger.entries),
            f"a retry of {first}: {reply}",
        )
        if is_deleted:
            self.world.did("retry of a deleted message")

    # ---- edits and deletes -----------------------------------------------------------------------
    def may_erase(self):
        is_erased = self.random.random() < 0.03
        if is_erased:
            self.world.did("erase")
        return is_erased

    def report_erased(self, path, ledger, entries):
        """A request that arrives late can write a payload into the files again, after its certificate. So the auditor
        searches only for payloads that were sent once."""
        if marks := tuple(entry.mark() for entry in entries.values() if entry.is_sent_once):
            self.world.erased[path.split("/")[2]] = path, ledger.channel, marks, self.step_begun

    def do_edit(self, ledger=None):
        ledger, seq = self.any_message(ledger)
        entry, path, doubts = ledger.entries[seq], f"{channel_path(ledger.channel)}/messages/{seq}", self.doubts
        is_erased = self.may_erase()
        reply = self.ask(
            "PUT",
            path,
            wanted=(200, 410),
            body={
                "payload": text_of(entry.number, entry.version + 1),
                "expected_version": entry.version,
                "erase": is_erased,
            },
        )
        if reply.status == 410:
            ledger.expect(entry.may_be_gone(), f"an edit of a message that exists: {reply}")
            return
        ledger.expect(
            reply.json["version"] == entry.version + 1 and (self.doubts > doubts or not reply.json["duplicate"]),
            f"an edit of version {entry.version}: {reply}",
        )
        if is_erased:
            self.report_erased("/v1/deletes/" + reply.json["delete_id"], ledger, {seq: entry})
        entry.version, entry.is_sent_once = entry.version + 1, self.doubts == doubts
        entry.known["edited_at"] = reply.json["edited_at"]
        ledger.index = max(ledger.index, reply.json["log_index"])
        if self.random.random() < 0.2:
            reply = self.ask(
                "PUT",
                path,
                {"payload": text_of(self.new_number()), "expected_version": entry.version - 1},
                wanted=(412, 410),
            )
            ledger.expect(
                reply.json["version"] == entry.version if reply.status == 412 else entry.may_be_gone(),
                f"a late edit of version {entry.version}: {reply}",
            )
            self.world.did("refused edit")

    def delete(self, ledger, form, seqs, method, path, body=None, headers=None):
        """seqs: the messages that the request must delete."""
        doubts, is_erased = self.doubts, self.may_erase()
        if body is None:
            path += ("&" if "?" in path else "?") + f"erase={int(is_erased)}"
        reply = self.ask(
            method, channel_path(ledger.channel) + path, body and dict(body, erase=is_erased), headers, (200, 412)
        )
        ledger.expect(reply.status == 200 or headers and self.doubts > doubts, f"a delete: {reply}")
        entries = {seq: ledger.entries[seq] for seq in seqs}
        ledger.delete(seqs, reply.json["deleted_count"] if self.doubts == doubts else None)
        if reply.status == 412 or not reply.json["log_index"]:  # an earlier attempt or retention has done it
            self.read_all(ledger)
        else:
            ledger.index = max(ledger.index, reply.json["log_index"])
            if is_erased:
                self.report_erased("/v1/deletes/" + reply.json["delete_id"], ledger, entries)
        self.world.did("delete " + form)

    def do_delete(self, ledger=None):
        ledger, seq = self.any_message(ledger)
        form, end = self.draw(DELETES), min(ledger.last, seq + self.random.randint(0, 3))
        some, span = sorted({seq, self.any_message(ledger)[1]}), {"start_seq": seq, "end_seq": end}
        if form == "dry_run":
            reply = self.ask(
                "POST",
                channel_path(ledger.channel) + "/deletes",
                {"start_seq": seq, "end_seq": ledger.last, "dry_run": True},
            )
            ledger.check_count(reply.json["deleted_count"], f"the count of a dry run from {seq}", seq - 1)
            self.world.did("delete dry_run")
            return
        self.delete(
            ledger,
            form,
            *{
                "one": ([seq], "DELETE", f"/messages/{seq}"),
                "query": (ledger.between(seq, end), "DELETE", "/messages?" + urlencode(span)),
                "range": (ledger.between(seq, end), "POST", "/deletes", span),
                "ranges": (some, "POST", "/deletes", {"ranges": [{"start_seq": one, "end_seq": one} for one in some]}),
                "seqs": (some, "POST", "/deletes", {"seqs": some}),
            }[form],
        )

    def do_trim(self, ledger=None):
        """Some forms select messages when the request arrives. If-Match keeps a late attempt from deleting newer ones.
        Expiry would change the tag, too."""
        ledger = ledger or self.any_room()
        form, seqs = self.draw(TRIMS if ledger is self.room else TRIMS[:2]), sorted(ledger.entries)
        half, time_of = len(seqs) // 2, lambda seq: ledger.entries[seq].known["timestamp"]
        guard = None if form in TRIMS[:2] else {"If-Match": self.do_count(ledger).headers["ETag"]}
        self.delete(
            ledger,
            form,
            *{
                "beginning": (seqs[:half], "POST", "/deletes", {"start_seq": 1, "end_seq": seqs[half - 1]}),
                "before": (
                    [seq for seq in seqs if time_of(seq) < time_of(seqs[half])],
                    "POST",
                    "/deletes",
                    {"before": time_of(seqs[half])},
                ),
                "keep": (seqs[:half], "POST", "/deletes", {"keep": len(seqs) - half}),
                "clamp": (
                    seqs[half:],
                    "POST",
                    "/deletes",
                    {"start_seq": seqs[half], "end_seq": ledger.last + 9, "clamp": True},
                ),
                "channel": (seqs, "DELETE", ""),
            }[form],
            headers=guard,
        )

    # ---- reads -----------------------------------------------------------------------------------
    def read(self, ledger, start, end, limit, is_descending=False, **query):
        query.update(start_seq=start, end_seq=end, limit=limit, order="desc" if is_descending else "asc")
        reply = self.ask("GET", f"{channel_path(ledger.channel)}/messages?{urlencode(query)}")
        ledger.check_page(reply.json, start, end, limit, is_descending, f"the page {query} {reply.json['read']}")

    def read_all(self, ledger):
        self.read(ledger, 1, ledger.last, 1000)

    def do_read(self):
        ledger, seq = self.any_message()
        local = {"consistency": "local", "min_index": ledger.index} if self.random.random() < 0.4 else {}
        self.read(
            ledger,
            max(1, seq - self.random.randint(0, 60)),
            seq + self.random.randint(0, 60),
            self.random.randint(1, 50),
            self.random.random() < 0.3,
            **local,
        )
        if local:
            self.world.did("local read")

    def do_read_one(self):
        ledger, seq = self.any_message()
        seq = self.random.choice((seq, self.random.randint(ledger.first, ledger.last)))
        reply = self.ask("GET", f"{channel_path(ledger.channel)}/messages/{seq}", wanted=(200, 410))
        ledger.check([reply.json] if reply.status == 200 else [], "a read of one message", [seq])

    def do_count(self, ledger=None):
        ledger = ledger or self.any_message()[0]
        reply = self.ask("GET", channel_path(ledger.channel))
        ledger.expect(reply.json["last_seq"] == ledger.last, f"the last seq is {ledger.last}: {reply}")
        ledger.check_count(reply.json["message_count"], "message_count")
        return reply

    def export(self, method, path, body=None):
        """The messages of a complete export."""

        def lines():
            reply = self.ask(method, path, body)
            return reply.body.endswith(b"\n") and reply.lines[-1].get("done") and reply.lines

        *found, last = self.until(lines, f"{path} is complete")
        messages = [line for line in found if "payload" in line]
        check(last["messages"] == len(messages), f"{path} has {len(messages)} messages, and ends with {last}")
        return messages

    def do_export(self):
        ledger = self.any_message()[0]
        ledger.check(self.export("GET", channel_path(ledger.channel) + "/messages:export"), "an export")

    def sync(self, phone):
        def is_complete():
            items = [
                {"channel_type": one.channel[0], "channel_id": one.channel[1], **phone.positions.get(one.channel, {})}
                for one in self.ledgers
            ]
            reply = self.ask("POST", "/v1/channels:sync", {"channels": items}).json
            for one in reply["channels"]:
                check(one["status"] in (200, *self.world.refusals()), f"a sync of {items}: {one}")
                if one["status"] == 200:
                    channel = one["channel_type"], one["channel_id"]
                    apply_changes(phone.copies[channel], one.get("edited", ()), one["deleted"], one["messages"])
                    phone.positions[channel] = {"position": one["position"]}
            return not reply["more"] and all(one["status"] == 200 for one in reply["channels"])

        self.until(is_complete, "a sync of all channels")
        for ledger in self.ledgers:
            ledger.check(phone.copies[ledger.channel].values(), "the copy of a phone")

    def do_sync(self):
        self.sync(self.phones[0])
        if self.draw(range(20)) == 0:
            self.sync(self.phones[1])
            self.world.did("late sync")

    def compare(self, ledger):
        """Waits until the readers that follow the channel have all changes."""

        def are_equal():
            ledger.check(self.world.feed.of(ledger.channel), "the copy of the feed")
            if self.tail and ledger.channel == self.tail.channel:
                ledger.check(list(self.tail.copy.values()), "the copy of a tail")
            return True

        self.until(are_equal, "the copies of the readers are right", ignore=Failure)

    def do_compare(self):
        self.compare(self.any_message()[0])

    # ---- channels that come and go ---------------------------------------------------------------
    def new_channel(self, prefix="", sender=None):
        """It has edits and deletes, and readers have copies of it."""
        ledger = Ledger((1, f"{prefix}name~{self.new_number()}~"))
        self.ledgers.append(ledger)
        self.fill(ledger, self.random.randint(12, 30), sender)
        self.stir(ledger)
        return ledger

    def stir(self, ledger):
        self.sync(self.phones[0])
        self.do_edit(ledger)
        self.do_delete(ledger)
        self.do_sync()

    def job(self, selector):
        """Starts a job and waits for its end. Returns its path, and whether one attempt was enough."""
        attempts, path = 0, None

        def is_done():
            nonlocal attempts, path
            if path is None:
                attempts += 1
                if reply := self.attempt("POST", "/v1/messages:delete", selector):
                    path = "/v1/jobs/" + reply.expect(202).json["id"]
                return False
            reply = self.ask("GET", path, wanted=(200, 404))
            if (
                reply.status == 404 or b"no record of the job" in reply.body
            ) and self.step_begun < self.world.collects_until:
                path = None  # its outcome is unknown
                return False
            check(reply.expect(200).json["state"] in ("queued", "running", "done"), f"a job: {reply.json}")
            return reply.json["state"] == "done"

        self.until(is_done, f"a job for {selector} is done", 0.5)
        return path, attempts == 1

    def forgotten(self, ledger):
        """The channel looks as if it had never existed, also to the readers."""
        ledger.entries, ledger.last = {}, 0
        self.read(ledger, 1, 1 << 40, 1000)
        self.compare(ledger)
        for phone in self.phones:
            if ledger.channel in phone.positions:
                self.sync(phone)
            phone.positions.pop(ledger.channel, None)
            phone.copies.pop(ledger.channel, None)
        self.ledgers.remove(ledger)

    def forget(self, ledger, **selector):
        is_erased = self.random.random() < 0.3
        path, _ = self.job(dict(selector or {"channel_id": ledger.channel[1]}, forget_channels=True, erase=is_erased))
        if is_erased:
            self.report_erased(path, ledger, ledger.entries)
        self.forgotten(ledger)

    def do_channel_job(self):
        prefix = self.new_number() + "/"
        ledger = self.new_channel(prefix)
        ledger.check_count(
            self.ask("POST", "/v1/messages:count", {"channel_prefix": prefix}).json["messages"], "a count"
        )
        ledger.check(self.export("POST", "/v1/messages:export", {"channel_prefix": prefix}), "the export of a selector")
        self.forget(ledger, channel_type=1, channel_prefix=prefix)
        self.do_retry()

    def do_user_job(self):
        """A user writes in the rooms and in a channel of her own. Then she is erased and blocked."""
        user = "user-" + self.new_number()
        direct = self.new_channel(sender=user)
        for ledger in self.room, self.brief:
            self.fill(ledger, 5, user)
            self.fill(ledger, 2, self.name)  # so that the room is not forgotten
        written = {
            one: [seq for seq, entry in one.entries.items() if entry.known["from_uid"] == user] for one in self.ledgers
        }
        exported = self.export("POST", "/v1/messages:export", {"from_uid": user})
        for ledger, seqs in written.items():
            ledger.check(
                [one for one in exported if one["channel_id"] == ledger.channel[1]], "the export of a user", seqs
            )
        self.do_sync()
        path, is_sure = self.job({"from_uid": user, "forget_channels": True, "block": True, "erase": True})
        self.report_erased(path, direct, direct.entries)
        for ledger in self.room, self.brief:
            ledger.delete(written[ledger])
            self.read_all(ledger)
        self.forgotten(direct)
        item, doubts = self.item(self.room, user), self.doubts
        self.ask("POST", channel_path(self.room.channel) + "/messages", item, wanted=(403,))
        self.world.did("block")
        if is_sure and self.doubts == doubts:  # or else a late attempt could delete or store a message afterwards
            self.ask("DELETE", f"/v1/users/{user}/block")
            self.deliver([(self.room, item)], self.by_send)
        else:
            self.sent = collections.deque((one for one in self.sent if one[2]["from_uid"] != user), self.sent.maxlen)

    def do_limit(self):
        kind, name = self.draw(LIMITS), self.new_number()
        ledger = self.new_channel(name + "/")
        seqs = sorted(ledger.entries)
        for seq in seqs:
            entry = ledger.entries[seq]
            if kind in ("max_age", "max_idle"):
                entry.due = entry.known["timestamp"] / 1000 + 4
            elif seq in seqs[:-5]:
                entry.due = time.time()
        limit = {kind: "4s"} if kind in ("max_age", "max_idle") else {"max_messages": 5}
        if kind == "own limit":
            doubts = self.doubts
            self.ask("PUT", channel_path(ledger.channel) + "/retention", limit)
        else:
            self.ask("PUT", "/v1/retention/" + name, dict(limit, channel_prefix=name + "/"))

        def has_expired():
            page = self.ask("GET", channel_path(ledger.channel) + "/messages?limit=1000").json
            ledger.delete(ledger.check(page["messages"], f"a page under {kind}"))
            return len(ledger.entries) == limit.get("max_messages", 0)

        self.until(has_expired, f"{kind} is applied to {ledger.channel}", 0.5)
        if kind != "own limit":
            self.ask("DELETE", "/v1/retention/" + name, wanted=(200, 404))
        if kind != "own limit" or self.doubts == doubts:  # a late attempt would bring the name back
            self.forget(ledger)
        self.world.did(kind)

    def do_import(self):
        """Imports a history with a hole, changes it, and imports it again."""
        ledger = Ledger((3, f"name~{self.new_number()}~"))
        address, lines, new = {"channel_type": 3, "channel_id": ledger.channel[1]}, [], {}
        for seq in (*range(1, 11), *range(14, 25)):
            item = dict(self.item(ledger), timestamp=1460000000000 + seq, message_seq=seq, **address)
            lines += [dict(address, deleted={"start_seq": 11, "end_seq": 13})] * (seq == 14) + [item]
            new[seq] = Entry(item["client_msg_no"], self.name, timestamp=item["timestamp"])
        file_name = os.path.join(self.world.context.directory, self.name + ".lines")
        with open(file_name, "w", encoding="utf-8") as file:
            file.writelines(json.dumps(line) + "\n" for line in lines)

        def imported():
            code, out, err = self.world.lethectl("import", file_name, may_fail=True)
            self.world.record(client=self.name, request=f"import {ledger.channel}", reply=f"{code} {out} {err[:400]}")
            check(" 0 failed" in out + err or "seq_skipped" in err, f"lethectl import: {code} {out} {err}")
            return out + err

        if "seq_skipped" in self.until(imported, "an import", 1, Failure):  # a forgotten name had the same hash
            return
        ledger.entries, ledger.first, ledger.last = new, 1, 24
        self.ledgers.append(ledger)
        self.stir(ledger)
        self.until(imported, "a repeated import", 1, Failure)
        self.read_all(ledger)
        self.forget(ledger)

    # ---- the end ---------------------------------------------------------------------------------
    def finish(self):
        """After the thread has ended: waits for the last ttl, and checks all copies. Returns the marks that are
        live."""

        def has_expired():
            self.read_all(self.brief)
            return not any(entry.known["expires_at"] for entry in self.brief.entries.values())

        self.until(has_expired, "all messages with a ttl have expired", 1)
        for phone in self.phones:
            self.sync(phone)
        for ledger in self.ledgers:
            self.read_all(ledger)
            self.compare(ledger)
        return {entry.mark() for ledger in self.ledgers for entry in ledger.entries.values()} | {
            ledger.channel[1].rpartition("/")[2] for ledger in self.ledgers[3:]
        }
