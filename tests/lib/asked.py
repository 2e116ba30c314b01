# SPDX-License-Identifier: Apache-2.0
"""Compares requests with their effects:

- A delete covers exactly what the request named, in the state before it.
- A delete that writes no log entry (a dry run, a refused end, nothing to delete) reports what it would
  have done.
- An append with expected_last_seq is stored at that place, or refused when the channel ends elsewhere.
"""
import bisect
import itertools
import math

from . import model
from .history import Highest, outcome


def named_by(form, last):
    """The seqs of a delete request that names them, as a set of intervals."""
    if "seqs" in form:
        pairs = [[seq, seq] for seq in form["seqs"]]
    elif "ranges" in form:
        pairs = form["ranges"]
    else:
        pairs = [[form["start_seq"], form["end_seq"]]]
    return model.Ranges([start, min(end, last)] for start, end in pairs if start <= last)


def is_open(form):
    """Whether the request deletes by state: all but the newest messages, or all that are older."""
    return "keep" in form or "before" in form


def mismatch(args, state, delete, least, gone):
    """Returns how a delete differs from its request, or None. state: before the delete; least: the highest
    seq that was acknowledged before the request started; gone: how many messages other deletes may have
    removed meanwhile. Messages up to least must be considered, later ones must not."""
    form, done = args["form"], model.Ranges(delete.ranges)
    if not is_open(form):
        last = max(least, done.ends[-1]) if args.get("clamp", True) else math.inf  # cut there
        wanted = named_by(form, last).pairs()
        return None if done.pairs() == wanted else f"covers {done.pairs()}, requested were {wanted}"
    left = [seq for seq in state.visible(1, state.last_seq) if seq not in done]
    if "before" in form:
        return mismatch_of_age(form["before"], state, done, [seq for seq in left if seq <= least])
    keep = form["keep"]
    if delete.ranges and len(left) + gone < keep:
        return f"should keep {keep} messages, kept {len(left)} of at most {len(left) + gone}"
    overlooked = [seq for seq in left if seq <= least]
    return f"should keep {keep} messages, also kept {overlooked[:5]} of 1-{least}" if len(overlooked) > keep else None


def mismatch_of_age(before, state, done, left):
    """left: the seqs that were visible to the request and still are."""
    young = [
        seq
        for start, end in done.pairs()
        for seq in state.visible(start, end)
        if state.messages[seq].timestamp >= before
    ]
    if young:
        return f"should delete messages older than {before}, deleted {state.messages[young[0]]}"
    old = [seq for seq in left if state.messages[seq].timestamp < before]
    return f"should delete messages older than {before}, kept {state.messages[old[0]]}" if old else None


def done_by(deletes, ends):
    """For each delete, the time by which it was certainly applied: when it or a later one in the log was
    acknowledged. The times never decrease. ends: reason -> time of the first acknowledgement."""
    answered = [ends.get(delete.name, math.inf) for delete in reversed(deletes)]
    return list(itertools.accumulate(answered, min))[::-1]


def mismatches(events, attempts, lasts, ends):
    """Returns [(delete, difference)] for the deletes of one channel that match no request with their
    reason.

    events: in log order; attempts: reason -> [(args, start)]; lasts: a Lasts; ends: reason -> time of
    the first acknowledgement.
    """
    state, found = model.Channel(), []
    done = done_by([event for event in events if isinstance(event, model.Delete)], ends)
    taken = [0]  # number of deleted messages after each delete
    for event in events:
        if isinstance(event, model.Delete) and attempts.get(event.name):
            wrong = [
                mismatch(
                    args,
                    state,
                    event,
                    lasts.within(start, start)[0] if lasts else 0,
                    taken[-1] - taken[bisect.bisect_right(done, start, hi=len(taken) - 1)],
                )
                for args, start in attempts[event.name]
            ]
            if None not in wrong:
                found.append((event, wrong[0]))
        model.replay(state, event)
        if isinstance(event, model.Delete):
            taken.append(state.deleted_count)
    return found


# ---- deletes that write no log entry -----------------------------------------------------------------
def resolved(form, state):
    """The ranges that a request covers in this state."""
    if not is_open(form):
        return named_by(form, state.last_seq).pairs()
    shown = list(state.visible(1, state.last_seq))
    if "keep" in form:
        gone, kept = (shown[: -form["keep"]], shown[-form["keep"] :]) if form["keep"] else (shown, [])
        end = kept[0] - 1 if kept else state.last_seq
    else:
        gone = [seq for seq in shown if state.messages[seq].timestamp < form["before"]]
        end = gone[-1] if gone else 0
    return [[gone[0], end]] if gone else []


def ends_beyond(form, last):
    if is_open(form):
        return False
    ends = form.get("seqs") or [end for _, end in form.get("ranges", [])] or [form["end_seq"]]
    return max(ends) > last


def is_preview(record):
    """Whether a delete was answered without a log entry, with the index of the state that it was computed
    from."""
    return (
        record["op"] == "delete"
        and "applied_index" in record
        and (
            record["code"] == "end_beyond_last"
            or record["status"] == 200
            and "ranges" in record
            and record["delete_id"] is None
        )
    )


def mismatch_of_preview(record, state):
    """Returns what is wrong with such a reply, or None. state: the channel at the index in the reply."""
    args = record["args"]
    is_refused = record["status"] != 200
    if is_refused != (not args.get("clamp", True) and ends_beyond(args["form"], state.last_seq)):
        return f"{record['status']} for {args}, but last_seq was {state.last_seq}"
    if is_refused:
        return (
            None
            if record["last_seq"] == state.last_seq
            else f"last_seq is {record['last_seq']} in the reply, {state.last_seq} in the model"
        )
    wanted = resolved(args["form"], state)
    if record["ranges"] and not args["dry_run"] and (is_open(args["form"]) or args.get("clamp")):
        wanted = record["ranges"]  # they can be of an earlier state, if another delete has taken them since
    if not args["dry_run"] and state.tried(wanted)[0]:
        return f"deleted nothing, but {args['form']} covers {wanted}"
    said = [record[field] for field in ("ranges", "deleted_count", "already_deleted", "first_seq", "last_seq")]
    right = [wanted, *state.tried(wanted), state.last_seq]
    return None if said == right else f"reports {said} for {args['form']}, the model has {right}"


# ---- appends with expected_last_seq ------------------------------------------------------------------
class Lasts:
    """Bounds of a channel's last_seq during a call: at least what was acknowledged before it started, at
    most what was requested before it ended."""

    def __init__(self, calls):
        """calls: [(start, end or None, seq)] of the stored messages of the channel."""
        self.ends = Highest((end, seq) for _, end, seq in calls if end is not None)
        self.starts = Highest((start, seq) for start, _, seq in calls)

    def within(self, start, end):
        return self.ends.before(start), self.starts.before(end)


def lasts_of(records, messages):
    """channel -> Lasts"""
    calls = {}
    for record in (r for r in records if r["op"] == "append"):
        channel = tuple(record["channel"])
        results = record.get("results") or []
        for at, item in enumerate(record["args"]["items"]):
            is_done = at < len(results) and outcome(results[at]["status"]) == "done"
            for stored in messages.get((channel, *item), []):
                calls.setdefault(channel, []).append((record["start"], record["end"] if is_done else None, stored.seq))
    return {channel: Lasts(found) for channel, found in calls.items()}


def misplaced_appends(records, lasts):
    """Returns [(record, what is wrong)] for the appends with expected_last_seq. lasts: channel -> Lasts"""
    found = []
    for record in records:
        expected = record["args"].get("expected")
        if record["op"] != "append" or expected is None:
            continue
        result = (record.get("results") or [{}])[0]
        if record["status"] == 201 and not result.get("duplicate") and result.get("seq") != expected + 1:
            found.append((record, f"expected_last_seq is {expected}, but the stored seq is {result.get('seq')}"))
        if record["status"] == 412 and tuple(record["channel"]) in lasts:
            least, most = lasts[tuple(record["channel"])].within(record["start"], record["end"])
            if least == most == expected:
                found.append((record, f"refused, although last_seq was {expected} during the whole call"))
    return found
