#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Tests of the checkers: a correct history passes, and a history that breaks one rule is reported for that
rule."""
import copy
import sys
import unittest

from tests.lib import Runner, checkers, counters, dump, model, tail
from tests.lib.proxy import Pipe

SLOT = 1
ROOM = (2, "room")


class World:
    """Creates records and dumps like those of a small cluster, without running one."""

    def __init__(self, nodes=(1, 2, 3)):
        self.nodes, self.records, self.state = nodes, [], model.Channel()
        self.index, self.clock, self.dedup, self.log = 1, 0.0, [], []
        self.senders = {}

    def record(self, op, args, status, **fields):
        self.clock += 1.0
        record = {
            "op": op,
            "client": "c",
            "node": 1,
            "boot": 1,
            "channel": list(ROOM),
            "slot": SLOT,
            "args": args,
            "start": self.clock,
            "end": self.clock + 0.5,
            "status": status,
            "id": len(self.records),
            **{"code": None, **fields},
        }
        self.records.append(record)
        return record

    def time(self):
        """Ms since 1970. Each message gets a different time."""
        return int(self.clock * 1000)

    def append(self, number, status=201, applied=True, answered=True, expected=None):
        fields = {}
        if applied:
            self.index += 1
            seq = self.state.last_seq + 1
            event = model.Message(seq, self.index, 0, "u", number, self.time())
            self.state.append(event)
            self.log.append(event)
            self.dedup.append(
                {
                    "row": "dedup",
                    "slot": SLOT,
                    "channel_type": 2,
                    "channel_id": "room",
                    "id": checkers.dedup_id((2, "room"), "u", number),
                    "seq": seq,
                    "log_index": self.index,
                    "position": 0,
                    "timestamp": event.timestamp,
                }
            )
            if answered:
                fields = {"log_index": self.index, "seqs": [seq], "results": [self.result(event)]}
        return self.record("append", {"items": [["u", number]], "expected": expected}, status, **fields)

    def retry(self, number, deleted):
        event = next(e for e in self.log if getattr(e, "number", None) == number)
        result = dict(self.result(event), status=200, duplicate=True, deleted=deleted)
        return self.record(
            "append",
            {"items": [["u", number]], "expected": None},
            200,
            log_index=event.index,
            seqs=[event.seq],
            results=[result],
        )

    @staticmethod
    def result(event):
        return {
            "status": 201,
            "code": None,
            "seq": event.seq,
            "log_index": event.index,
            "message_id": str(checkers.message_id(SLOT, event)),
            "duplicate": False,
            "deleted": False,
            "timestamp": event.timestamp,
        }

    def delete(self, reason, ranges, status=200, applied=True, answered=True, form=None):
        fields = {}
        if applied:
            self.index += 1
            event = model.Delete(self.index, tuple(ranges), reason)
            fresh, before, _ = self.state.delete(event)
            self.log.append(event)
            self.dedup.append(
                {
                    "row": "delete",
                    "slot": SLOT,
                    "channel_type": 2,
                    "channel_id": "room",
                    "log_index": self.index,
                    "reason": reason,
                    "ranges": [list(r) for r in ranges],
                    "deleted_count": fresh,
                    "already_deleted": before,
                }
            )
            if answered:
                fields = {
                    "log_index": self.index,
                    "delete_id": f"{SLOT}-{self.index}",
                    "ranges": [list(r) for r in ranges],
                    "deleted_count": fresh,
                    "already_deleted": before,
                    "first_seq": self.state.first_seq(),
                    "last_seq": self.state.last_seq,
                }
        form = {"ranges": [list(r) for r in ranges]} if form is None else form
        return self.record(
            "delete", {"form": form, "reason": reason, "dry_run": False, "clamp": True}, status, **fields
        )

    def preview(self, form, ranges, dry_run=True):
        """A delete that writes no log entry: a dry run, or there is nothing to delete."""
        fresh, before, first = self.state.tried(ranges)
        return self.record(
            "delete",
            {"form": form, "reason": "dry", "dry_run": dry_run, "clamp": True},
            200,
            applied_index=self.index,
            delete_id=None,
            log_index=None,
            ranges=ranges,
            deleted_count=fresh,
            already_deleted=before,
            first_seq=first,
            last_seq=self.state.last_seq,
        )

    def refused_end(self, end):
        """A delete beyond the last seq, without clamp."""
        form = {"start_seq": 1, "end_seq": end}
        return self.record(
            "delete",
            {"form": form, "reason": "far", "dry_run": False, "clamp": False},
            422,
            code="end_beyond_last",
            applied_index=self.index,
            last_seq=self.state.last_seq,
        )

    def read(self, consistency="linearizable", min_index=None, limit=100, descending=False):
        seqs, deleted, more = self.state.page(1, None, limit, descending)
        args = {
            "start_seq": 1,
            "end_seq": None,
            "limit": limit,
            "descending": descending,
            "consistency": consistency,
            "min_index": min_index,
        }
        return self.record(
            "read",
            args,
            200,
            applied_index=self.index,
            served_by=1,
            leader=1,
            more=more,
            first_seq=self.state.first_seq(),
            last_seq=self.state.last_seq,
            deleted=deleted,
            messages=[[s, "u", self.state.messages[s].number, True] for s in seqs],
        )

    def figures(self, consistency="linearizable"):
        args = {"figures": True, "consistency": consistency, "min_index": None}
        return self.record(
            "read",
            args,
            200,
            applied_index=self.index,
            served_by=None,
            leader=1,
            **dict(zip(model.FIGURES, self.state.figures())),
        )

    def counted(self):
        """The counters of three nodes that were never restarted. The first one leads and receives all
        requests."""
        rows = [row for row in self.dedup if row["row"] == "delete"]
        values = {
            "messages_appended_total": 0,
            "duplicates_total": 0,
            "replica_recovery_total": 0,
            "message_delete_total": len(rows),
            "message_delete_range_total": sum(r["deleted_count"] + r["already_deleted"] > 1 for r in rows),
            "messages_deleted_total": sum(r["deleted_count"] for r in rows),
        }
        leader = dict(values, messages_appended_total=self.state.last_seq, duplicates_total=2)
        for record in self.records:
            name = f'http_requests_total{{route="{counters.route_of(record)}",code="{record["status"] // 100}xx"}}'
            leader[name] = leader.get(name, 0) + 1
        return counters.Counted(
            [counters.Figures(node, 1, self.clock + 9, dict(leader if node == 1 else values)) for node in self.nodes],
            True,
        )

    def dumps(self):
        made = []
        for node in self.nodes:
            rows = {"dedup": [], "delete": [], "message": [], "deleted": [], "channel": []}
            for row in self.dedup:
                rows[row["row"]].append(dict(row))
            base = {"slot": SLOT, "channel_type": 2, "channel_id": "room"}
            for seq in self.state.visible(1, self.state.last_seq):
                event = self.state.messages[seq]
                rows["message"].append(
                    dict(
                        base,
                        row="message",
                        seq=seq,
                        from_uid="u",
                        client_msg_no=event.number,
                        timestamp=event.timestamp,
                        message_id=str(checkers.message_id(SLOT, event)),
                    )
                )
            for start, end in self.state.deleted.pairs():
                rows["deleted"].append(dict(base, row="deleted", start=start, end=end))
            rows["channel"].append(dict(base, row="channel", last_seq=self.state.last_seq))
            summary = {
                "slot": SLOT,
                "applied_index": self.index,
                "digest": "ab",
                "recomputed": "ab",
                "fits": True,
                "messages": len(rows["message"]),
            }
            made.append(dump.Dump(node, {SLOT: summary}, {SLOT: rows}))
        return made


def story():
    """Ten messages, three deletes, dry runs, retries, a lost reply, and reads of every kind."""
    world = World()
    for i in range(1, 9):
        world.append(f"n{i}")
    world.read()
    world.delete("d1", [(2, 3)])
    world.read()
    world.append("n9", status=504, answered=False)
    world.append("never", status=503, applied=False)
    world.delete("d2", [(5, 6), (8, 8)])
    world.read(descending=True, limit=3)
    world.delete("d3", [(1, 1)], status=504, answered=False)
    world.read("local", min_index=world.index)
    world.retry("n2", True)
    world.retry("n9", False)
    world.append("n10")
    world.read()
    world.preview({"keep": 2}, [[4, 8]])
    world.preview({"keep": 9}, [], dry_run=False)
    world.refused_end(11)
    world.figures()
    return world


def rules(world, dumps=None):
    return {finding.rule for finding in checkers.check(world.records, dumps or world.dumps())}


class Checkers(unittest.TestCase):
    def refuse(self, rule, world, dumps=None):
        found = checkers.check(world.records, dumps or world.dumps())
        self.assertIn(rule, {f.rule for f in found}, [str(f) for f in found])

    def find(self, world, op, number=0):
        return [r for r in world.records if r["op"] == op][number]

    def test_sound_history_passes(self):
        world = story()
        self.assertEqual([], [str(f) for f in checkers.check(world.records, world.dumps(), counted=world.counted())])

    def test_c1_deleted_message_shows_again(self):
        world = story()
        self.find(world, "read", 1)["messages"].insert(1, [2, "u", "n2", True])
        self.refuse("C1", world)

    def test_c1_deleted_row_stays_on_one_node(self):
        world = story()
        dumps = world.dumps()
        event = world.state.messages[2]
        dumps[2].of(SLOT, "message").append(
            dict(
                dumps[2].of(SLOT, "message")[0],
                seq=2,
                client_msg_no="n2",
                message_id=str(checkers.message_id(SLOT, event)),
            )
        )
        self.refuse("C1", world, dumps)

    def test_c1_retry_hides_that_it_was_deleted(self):
        world = story()
        next(r for r in world.records if r["status"] == 200 and r["op"] == "append")["results"][0]["deleted"] = False
        self.refuse("C1", world)

    def test_c2_message_missing_without_delete(self):
        world = story()
        del self.find(world, "read", 0)["messages"][4]
        self.refuse("C2", world)

    def test_c2_row_missing_on_one_node(self):
        world = story()
        dumps = world.dumps()
        del dumps[1].of(SLOT, "message")[0]
        self.refuse("C2", world, dumps)

    def test_c2_hole_is_silent(self):
        world = story()
        self.find(world, "read", 1)["deleted"] = []
        self.refuse("C2", world)

    def test_c2_more_is_wrong(self):
        world = story()
        self.find(world, "read", 2)["more"] = not self.find(world, "read", 2)["more"]
        self.refuse("C2", world)

    def test_c2_delete_counts_wrong(self):
        world = story()
        dumps = world.dumps()
        for held in dumps:
            held.of(SLOT, "delete")[0]["deleted_count"] = 5
        self.refuse("C2", world, dumps)

    def test_c2_forms_name_what_they_say(self):
        world = story()  # ten messages; 1-3, 5, 6 and 8 are deleted
        for number, (form, ranges) in enumerate(
            [
                ({"keep": 2}, [(1, 7)]),
                ({"start_seq": 1, "end_seq": 8}, [(1, 8)]),
                ({"seqs": [9, 4]}, [(4, 4), (9, 9)]),
                ({"start_seq": 9, "end_seq": 99}, [(9, 10)]),
                ({"keep": 0}, [(1, 10)]),
            ]
        ):
            world.delete(f"form{number}", ranges, form=form)
        self.assertEqual([], [str(f) for f in checkers.check(world.records, world.dumps())])

    def test_c2_delete_covers_more_than_asked(self):
        for form, ranges in (
            ({"start_seq": 2, "end_seq": 4}, [(2, 5)]),
            ({"seqs": [4, 7]}, [(4, 7)]),
            ({"keep": 3}, [(1, 9)]),
            ({"start_seq": 1, "end_seq": 4}, [(1, 5)]),
        ):
            world = story()
            world.delete("wide", ranges, form=form)
            self.refuse("C2", world)

    def test_c2_delete_that_keeps_beside_another(self):
        """The request applies to what was visible when it was executed. Another delete may have removed some
        of it since."""
        for is_beside in (True, False):
            world = story()  # 4, 7, 9 and 10 are visible
            other = world.delete("other", [(7, 9)])
            keeping = world.delete("keep", [(4, 4)], form={"keep": 3})
            keeping["start"] = other["end"] + (-1 if is_beside else 1)
            self.assertEqual(set() if is_beside else {"C2"}, rules(world), is_beside)

    def test_c2_delete_covers_less_than_asked(self):
        for form, ranges in (({"keep": 0}, [(1, 9)]), ({"ranges": [[4, 4], [7, 7]]}, [(4, 4)])):
            world = story()
            world.delete("narrow", ranges, form=form, answered=False, status=504)
            self.refuse("C2", world)

    def test_c2_delete_beyond_the_end(self):
        """The delete ends where the channel ended when it was executed. Without clamp it is not shortened."""
        for ranges, clamp, is_right in (
            ([(9, 10)], True, True),
            ([(9, 11)], True, True),
            ([(9, 9)], True, False),
            ([(9, 11)], False, False),
        ):
            world = story()
            late = world.append("late")  # sent at the same time
            gone = world.delete("tail", ranges, form={"start_seq": 9, "end_seq": 12})
            gone["args"]["clamp"], gone["start"] = clamp, late["start"]
            self.assertEqual(set() if is_right else {"C2"}, rules(world), (ranges, clamp))

    def test_c2_delete_by_age(self):
        """Seqs 4, 7, 9 and 10 are visible. Messages exactly as old as the limit remain."""
        for ranges, is_right in (([(4, 7)], True), ([(4, 9)], False), ([(4, 4)], False)):
            world = story()
            world.delete("age", ranges, form={"before": world.state.messages[9].timestamp})
            self.assertEqual(set() if is_right else {"C2"}, rules(world), ranges)

    def test_p_dry_run(self):
        for field, value in (
            ("ranges", [[4, 7]]),
            ("deleted_count", 3),
            ("already_deleted", 2),
            ("first_seq", 4),
            ("last_seq", 11),
        ):
            world = story()
            world.preview({"keep": 2}, [[4, 8]])[field] = value
            self.assertEqual({"P"}, rules(world), field)

    def test_p_dry_runs_of_all_forms(self):
        world = story()
        for form, ranges in (
            ({"keep": 0}, [[4, 10]]),
            ({"keep": 4}, []),
            ({"start_seq": 1, "end_seq": 4}, [[1, 4]]),
            ({"seqs": [9, 10, 4]}, [[4, 4], [9, 10]]),
            ({"ranges": [[11, 12]]}, []),
            ({"before": 1}, []),
            ({"before": world.state.messages[9].timestamp}, [[4, 7]]),
        ):
            world.preview(form, ranges)
        self.assertEqual(set(), rules(world))

    def test_p_nothing_done_where_something_was_asked(self):
        world = story()
        world.preview({"keep": 9}, [], dry_run=False)["args"]["form"] = {"keep": 3}
        self.assertEqual({"P"}, rules(world))

    def test_p_refused_end(self):
        for change in (
            {"last_seq": 9},
            {"args": {"form": {"seqs": [10]}, "reason": "far", "dry_run": False, "clamp": False}},
        ):
            world = story()
            world.refused_end(12).update(change)
            self.assertEqual({"P"}, rules(world), change)

    def test_r_each_figure(self):
        for field in model.FIGURES:
            world = story()
            world.figures()[field] += 1
            self.assertEqual({"R"}, rules(world), field)

    def test_c8_expected_last_seq(self):
        world = story()
        world.append("right", expected=10)
        world.append("refused", expected=10, status=412, applied=False)
        self.assertEqual([], [str(f) for f in checkers.check(world.records, world.dumps())])
        world.append("wrong", expected=10)
        self.refuse("C8", world)

    def test_c8_expected_last_seq_refused_where_it_was(self):
        world = story()
        world.append("refused", expected=10, status=412, applied=False)
        self.refuse("C8", world)

    def test_c3_half_a_delete(self):
        world = story()
        page = self.find(world, "read", 1)
        page["messages"].insert(1, [3, "u", "n3", True])
        page["deleted"] = [[2, 2]]
        self.refuse("C3", world)

    def test_c4_delete_applied_twice(self):
        world = story()
        world.delete("d3", [(1, 1)], status=504, answered=False)
        world.records.pop()
        self.refuse("C4", world)

    def test_c4_delete_unseen_again(self):
        world = story()
        late = copy.deepcopy(self.find(world, "read", 0))
        late.update(start=world.clock + 2, end=world.clock + 3, id=len(world.records))
        world.records.append(late)
        self.refuse("C4", world)

    def test_c5_seq_used_twice(self):
        world = story()
        dumps = world.dumps()
        for held in dumps:
            held.of(SLOT, "dedup")[4]["seq"] = 4
        self.refuse("C5", world, dumps)

    def test_c5_seq_given_to_two(self):
        world = story()
        record = self.find(world, "append", 3)
        record["seqs"] = [3]
        record["results"][0]["seq"] = 3
        self.refuse("C5", world)

    def test_c5_last_seq_falls(self):
        world = story()
        world.delete("tail", [(world.state.last_seq, world.state.last_seq)])
        dumps = world.dumps()
        dumps[0].of(SLOT, "channel")[0]["last_seq"] -= 1
        self.refuse("C5", world, dumps)

    def test_c5_payload_of_another(self):
        world = story()
        self.find(world, "read", 0)["messages"][0][3] = False
        self.refuse("C5", world)

    def test_c5_content_of_another(self):
        world = story()
        self.find(world, "read", 0)["messages"][0][2] = "n2"
        self.refuse("C5", world)

    def test_c6_acknowledged_send_is_lost(self):
        world = story()
        dumps = world.dumps()
        for held in dumps:
            held.rows[SLOT]["dedup"] = [r for r in held.of(SLOT, "dedup") if r["seq"] != 10]
            held.rows[SLOT]["message"] = [r for r in held.of(SLOT, "message") if r["seq"] != 10]
        self.refuse("C6", world, dumps)

    def test_c6_acknowledged_delete_is_lost(self):
        world = story()
        dumps = world.dumps()
        for held in dumps:
            del held.of(SLOT, "delete")[1]
        self.refuse("C6", world, dumps)

    def test_c6_wrong_index(self):
        world = story()
        self.find(world, "append", 2)["results"][0]["log_index"] += 40
        self.refuse("C6", world)

    def test_c6_delete_result_wrong(self):
        world = story()
        self.find(world, "delete", 0)["deleted_count"] = 7
        self.refuse("C6", world)

    def test_c7_refused_send_was_applied(self):
        world = story()
        world.append("n11", status=503, answered=False)
        self.refuse("C7", world)

    def test_c7_refused_delete_was_applied(self):
        world = story()
        world.delete("d9", [(4, 4)], status=503, answered=False)
        self.refuse("C7", world)

    def test_c7_never_sent(self):
        world = story()
        world.append("ghost")
        world.records.pop()
        self.refuse("C7", world)

    def test_c7_dry_run_deleted(self):
        world = story()
        world.delete("dry", [(4, 4)])["args"]["dry_run"] = True
        self.refuse("C7", world)

    def test_c8_stale_linearizable_read(self):
        world = story()
        world.append("n12")
        stale = copy.deepcopy(self.find(world, "read", 4))
        stale.update(start=world.clock + 2, end=world.clock + 3, id=len(world.records))
        world.records.append(stale)
        self.refuse("C8", world)

    def again(self, world, record, **changes):
        """The same reply to a later call."""
        late = copy.deepcopy(record)
        late.update(start=world.clock + 2, end=world.clock + 3, id=len(world.records), **changes)
        world.records.append(late)
        return late

    def test_c8_stale_figures_and_dry_run(self):
        for make in (lambda w: w.figures(), lambda w: w.preview({"keep": 2}, [[4, 8]]), lambda w: w.refused_end(11)):
            world = story()
            before = make(world)
            world.append("n12")
            self.again(world, before)
            self.assertEqual({"C8"}, rules(world))

    def test_c8_min_index_ignored(self):
        world = story()
        self.find(world, "read", 3)["args"]["min_index"] = 10000
        self.refuse("C8", world)

    def test_c8_local_goes_back_in_one_life(self):
        world = story()
        before = copy.deepcopy(self.find(world, "read", 0))
        after = self.find(world, "read", 3)
        before["args"]["consistency"] = "local"
        before.update(start=after["end"] + 0.1, end=after["end"] + 0.2, id=len(world.records))
        world.records.append(before)
        self.refuse("C8", world)

    def test_c8_write_goes_back(self):
        world = story()
        record = self.find(world, "append", 0)
        record.update(start=world.clock + 2, end=world.clock + 3)
        self.refuse("C8", world)

    def test_c9_number_stored_twice(self):
        world = story()
        world.append("n4")
        self.refuse("C9", world)

    def test_c9_two_first_stores(self):
        world = story()
        next(r for r in world.records if r["status"] == 200 and r["op"] == "append")["results"][0]["duplicate"] = False
        self.refuse("C9", world)

    def test_c5_times_fall(self):
        world = story()
        world.clock -= 20
        world.append("n12").update(start=99, end=100)
        self.assertEqual({"C5"}, rules(world))

    def test_c6_time_of_another(self):
        world = story()
        self.find(world, "append")["results"][0]["timestamp"] += 1
        self.assertEqual({"C6"}, rules(world))

    def count(self, change, is_whole=True):
        """The rules that are broken when the nodes' counters are changed."""
        world = story()
        nodes = world.counted().nodes
        for at, values in change.items():
            nodes[at].values.update({name: nodes[at].values[name] + more for name, more in values.items()})
        counted = counters.Counted(nodes, is_whole)
        return {f.rule for f in checkers.check(world.records, world.dumps(), counted=counted)}

    def test_m_counters(self):
        self.assertEqual(set(), self.count({}))
        self.assertEqual({"M"}, self.count({1: {"messages_appended_total": 1}}))  # counted by two nodes
        # the message with an unknown outcome
        self.assertEqual(set(), self.count({0: {"messages_appended_total": -1}}))
        self.assertEqual({"M"}, self.count({0: {"messages_appended_total": -2}}))
        self.assertEqual(set(), self.count({0: {"messages_appended_total": -2}}, is_whole=False))
        self.assertEqual({"M"}, self.count({0: {"duplicates_total": -1}}))
        for name in counters.DELETES:
            for more in (-1, 1):
                self.assertEqual({"M"}, self.count({2: {name: more}}), (name, more))
                self.assertEqual(set(), self.count({2: {name: more, "replica_recovery_total": 1}}))
            self.assertEqual(set(), self.count({2: {name: -1}}, is_whole=False))
            self.assertEqual({"M"}, self.count({2: {name: 1}}, is_whole=False))
        for route, code in (("send", "2xx"), ("send", "5xx"), ("delete", "4xx"), ("read", "2xx"), ("channel", "2xx")):
            self.assertEqual({"M"}, self.count({0: {f'http_requests_total{{route="{route}",code="{code}"}}': -1}}))

    def test_m_nodes_that_were_ended_count_less(self):
        world = story()
        counted = world.counted()
        counted.nodes[:] = [figures._replace(boot=2) for figures in counted.nodes]

        def found():
            return {f.rule for f in checkers.check(world.records, world.dumps(), counted=counted)}

        for figures in counted.nodes:
            for name in ("messages_appended_total", *counters.DELETES):
                figures.values[name] = 0
        self.assertEqual(set(), found())
        counted.nodes[2].values["message_delete_total"] = 4
        self.assertEqual({"M"}, found())

    def test_digest_not_recomputed(self):
        world = story()
        dumps = world.dumps()
        dumps[1].slots[SLOT]["recomputed"] = "cd"
        self.refuse("D", world, dumps)

    def test_digests_differ(self):
        world = story()
        dumps = world.dumps()
        dumps[1].slots[SLOT].update(digest="cd", recomputed="cd")
        self.refuse("D", world, dumps)

    def test_rows_differ(self):
        world = story()
        dumps = world.dumps()
        dumps[1].of(SLOT, "message")[0]["payload"] = "other"
        self.refuse("D", world, dumps)

    def test_node_behind_is_held_to_its_index(self):
        world = story()
        behind = world.dumps()[:1]
        world.append("n13")
        dumps = world.dumps()[1:] + behind
        self.assertEqual(set(), rules(world, dumps))
        del behind[0].of(SLOT, "message")[1]
        self.refuse("C2", world, dumps)

    def test_status_that_no_route_gives(self):
        world = story()
        self.find(world, "append", 0)["status"] = 500
        self.refuse("X", world)

    def test_reply_without_a_field(self):
        world = story()
        self.find(world, "append", 0)["bad_reply"] = "KeyError 'log_index'"
        self.refuse("X", world)


class Tails(unittest.TestCase):
    """The events that a reader of a tail received, compared with the log: messages 1-4, delete of 2-3,
    message 5, delete of 5."""

    LOG = [
        model.Message(1, 2, 0, "u", "n1"),
        model.Message(2, 3, 0, "u", "n2"),
        model.Message(3, 4, 0, "u", "n3"),
        model.Message(4, 5, 0, "u", "n4"),
        model.Delete(6, ((2, 3),), "d1"),
        model.Message(5, 7, 0, "u", "n5"),
        model.Delete(8, ((5, 5),), "d2"),
    ]

    class Reader:
        def __init__(self, events):
            self.events = events

    @staticmethod
    def message(seq, number=None, is_sound=True):
        return ("message", [seq, "u", number or f"n{seq}", is_sound])

    @staticmethod
    def delete(index, *ranges):
        return ("delete", {"delete_id": f"1-{index}" if index else None, "ranges": model.spans(*ranges)})

    def story(self):
        return [
            self.message(1),
            self.message(2),
            self.message(3),
            self.message(4),
            self.delete(6, (2, 3)),
            self.message(5),
            self.delete(8, (5, 5)),
        ]

    def faults(self, events):
        return tail.judge(self.Reader(events), self.LOG)

    def test_sound(self):
        self.assertEqual([], self.faults(self.story()))
        late = [self.message(1), self.delete(None, (2, 3)), self.message(4), self.delete(8, (5, 5))]
        self.assertEqual([], self.faults(late))
        story = self.story()  # a delete may overtake messages that it does not delete
        self.assertEqual([], self.faults(story[:3] + [story[4], story[3]] + story[5:]))

    def test_each_fault_is_found(self):
        story = self.story()
        for name, events in {
            "lost": story[:3] + story[4:],
            "twice": story[:4] + story[3:],
            "damaged": [self.message(1, is_sound=False)] + story[1:],
            "another's": [self.message(1, "n9")] + story[1:],
            "swapped": story[1::-1] + story[2:],
            "delete lost": story[:4] + story[5:],
            "delete twice": story[:5] + story[4:],
            "delete too large": story[:4] + [self.delete(6, (2, 4))] + story[5:],
            "unknown delete": story + [self.delete(9, (1, 1))],
            "unknown message": story + [self.message(6)],
            "deleted message again": story + [self.message(5)],
        }.items():
            self.assertTrue(self.faults(events), name)


class Ranges(unittest.TestCase):
    def test_against_sets(self):
        import random

        for seed in range(200):
            dice, ranges, plain = random.Random(seed), model.Ranges(), set()
            for _ in range(30):
                start = dice.randint(1, 60)
                end = start + dice.randint(0, 12)
                self.assertEqual(len(plain & set(range(start, end + 1))), ranges.count(start, end))
                ranges.add(start, end)
                plain |= set(range(start, end + 1))
                self.assertEqual(plain, {n for n in range(80) if n in ranges})
                for (_, a), (b, _) in zip(ranges.pairs(), ranges.pairs()[1:]):
                    self.assertGreater(b, a + 1)


class Proxies(unittest.TestCase):
    class Link:
        def __init__(self, **rules):
            self.rules, self.count = rules, 0

    def pieces(self, is_forward, **rules):
        pipe = Pipe(self.Link(**rules), None, None, is_forward)
        for at in range(0, 1000, 100):
            pipe.take(bytes(100), at)
        return b"".join(data for _, data in pipe.queue)

    def test_rules(self):
        self.assertEqual(bytes(1000), self.pieces(True))
        self.assertEqual(b"", self.pieces(True, cut=True))
        self.assertEqual(b"", self.pieces(False, half=True))
        self.assertEqual(bytes(1000), self.pieces(True, half=True))
        self.assertEqual(b"", self.pieces(True, deaf=True))
        self.assertEqual(4, sum(map(bool, self.pieces(True, flip=250))))
        self.assertEqual(bytes(1000), self.pieces(False, flip=250))
        self.assertEqual(b"", self.pieces(True, drop=1.1))


if __name__ == "__main__":
    runner = Runner()
    for group in unittest.defaultTestLoader.loadTestsFromModule(sys.modules[__name__]):
        for case in group:
            runner.run(case.id().removeprefix("__main__."), case.debug)
    sys.exit(runner.finish())
