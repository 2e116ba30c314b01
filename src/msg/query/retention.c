/* SPDX-License-Identifier: Apache-2.0 */
/* Finds the messages that the retention limits of a channel would delete. This reads a few rows: counts and bytes
 * come from running totals, an age from a binary search. A limit takes effect when it is exceeded by 1/64, so
 * that a channel at its limit does not need a delete for every new message. */
#include "msg/retention.h"

#include "msg/query/view.h"

enum { SLACK = 64 };

struct plan {
    struct msg *msg;
    struct view *view;
    const struct msg_channel *channel;
    uint64_t through_seq; /* delete messages up to this seq; 0: none */
    const char *reason;
};

static void want(struct plan *plan, uint64_t through, const char *reason)
{
    if (through > plan->through_seq) {
        plan->through_seq = through;
        plan->reason = reason;
    }
}

/* Sets *ret to the last seq that the request would delete; 0: none. */
static enum err end_of(struct plan *plan, const struct msg_delete_request *request, uint64_t *ret, struct why *why)
{
    struct arena arena;
    struct msg_delete_result result = {.err = OK};
    arena_init(&arena);
    enum err err = msg_preview_delete(plan->msg, request, &arena, &result, NULL, why);
    *ret = err == OK && result.logged && result.ranges_count > 0 ? result.end_seq : 0;
    arena_done(&arena);
    return err;
}

static enum err by_count(struct plan *plan, struct why *why)
{
    const struct msg_channel *channel = plan->channel;
    uint64_t max = channel->retention_max_messages, end = 0;
    if (max == 0 || channel->message_count <= max + max / SLACK)
        return OK;
    struct msg_delete_request request = {.channel = channel->channel, .form = MSG_DELETE_KEEP, .keep = max};
    enum err err = end_of(plan, &request, &end, why);
    want(plan, end, "max_messages");
    return err;
}

static enum err by_age(struct plan *plan, uint64_t now_ms, struct why *why)
{
    uint64_t max_ms = plan->channel->retention_max_age_ms, end = 0;
    uint64_t late_ms = max_ms + max_ms / SLACK;
    if (max_ms == 0 || now_ms <= late_ms)
        return OK;
    /* Most of the time the oldest message is young. If it is damaged, the search may do without it. */
    struct view *view = plan->view;
    struct row_message first;
    enum err err = store_get_message(view->store, view->snapshot, view->slot, view->channel, view->first_seq,
                                     &view->scrap, &first);
    if (err == OK && first.timestamp_ms >= now_ms - late_ms)
        return OK;
    if (err != OK && err != ERR_CORRUPT)
        return view_fault(view, err, "a message", view->first_seq, why);
    struct msg_delete_request request = {
        .channel = plan->channel->channel, .form = MSG_DELETE_BEFORE, .before_ms = now_ms - late_ms};
    err = end_of(plan, &request, &end, why);
    if (err != OK || end == 0)
        return err;
    request.before_ms = now_ms - max_ms;
    err = end_of(plan, &request, &end, why);
    want(plan, end, "max_age");
    return err;
}

/* Finds the lowest seq in [from, to] with at least `bytes` bytes in [from, seq]. No message of [from, to] is
 * deleted. base is the running total before from. */
static enum err find_in_run(struct view *view, uint64_t from, uint64_t to, uint64_t base, uint64_t bytes,
                            uint64_t *ret_seq, struct why *why)
{
    while (from < to) {
        uint64_t middle = from + (to - from) / 2;
        struct row_message row;
        enum err err =
            store_get_message(view->store, view->snapshot, view->slot, view->channel, middle, &view->scrap, &row);
        if (err != OK)
            return view_fault(view, err, "a message", middle, why);
        if (row.totals.bytes - base >= bytes)
            to = middle;
        else
            from = middle + 1;
    }
    *ret_seq = from;
    return OK;
}

/* The deleted intervals and the edited messages of a channel, in order. The totals do not tell their bytes. */
struct breaks {
    struct store_iter *intervals, *edits; /* owned */
    bool has_interval, has_edit;
    uint32_t edits_count;           /* so far */
    struct range seqs;              /* of the current one */
    uint64_t before, at_end, bytes; /* the totals around it, and what it has now */
};

/* ERR_NOT_FOUND: there is no other. */
static enum err next_break(struct view *view, struct breaks *at)
{
    if (at->has_interval && (!at->has_edit || store_iter_seq(at->intervals) < store_iter_seq(at->edits))) {
        const struct row_deleted *interval = store_iter_deleted_row(at->intervals);
        at->seqs = (struct range){interval->start, interval->end};
        at->before = interval->before_start.bytes;
        at->at_end = interval->at_end.bytes;
        at->bytes = 0;
        at->has_interval = store_iter_next(at->intervals);
        return OK;
    }
    if (!at->has_edit)
        return ERR_NOT_FOUND;
    struct row_message row;
    uint64_t seq = store_iter_seq(at->edits);
    enum err err = store_get_message(view->store, view->snapshot, view->slot, view->channel, seq, &view->scrap, &row);
    if (err != OK)
        return err == ERR_NOT_FOUND ? ERR_CORRUPT : err;
    at->seqs = (struct range){seq, seq};
    at->bytes = row.body.payload.len;
    at->at_end = row.totals.bytes;
    at->before = at->at_end - at->bytes + row.edit.excess.bytes;
    at->edits_count++;
    at->has_edit = store_iter_next(at->edits);
    return OK;
}

/* Finds the lowest seq such that the visible messages through it have at least `excess` bytes; 0: none. It stops earlier
 * if these have many edits. */
static enum err find_bytes(struct view *view, uint64_t excess, uint64_t *ret_seq, struct why *why)
{
    enum { EDITS_MAX = 2000 };
    uint64_t from = 1, base = 0, to = view->last_seq, total = view->totals.bytes;
    struct breaks at = {.intervals =
                            store_iter_deleted(view->store, view->snapshot, view->slot, view->channel, 1, to, false)};
    if (view->row.edited_count > 0)
        at.edits = store_iter_edits(view->store, view->snapshot, view->slot, view->channel, 1, to);
    at.has_interval = store_iter_next(at.intervals);
    at.has_edit = at.edits != NULL && store_iter_next(at.edits);
    enum err err = OK;
    *ret_seq = 0;
    while (*ret_seq == 0 && (err = next_break(view, &at)) == OK) {
        uint64_t run = at.seqs.start > from ? at.before - base : 0;
        if (run >= excess) {
            to = at.seqs.start - 1;
            total = at.before;
            break;
        }
        if (run + at.bytes >= excess || at.edits_count == EDITS_MAX)
            *ret_seq = at.seqs.end;
        excess -= run + at.bytes;
        from = at.seqs.end + 1;
        base = at.at_end;
    }
    enum err of_intervals = store_iter_done(at.intervals), of_edits = store_iter_done(at.edits);
    if (err == OK || err == ERR_NOT_FOUND)
        err = of_intervals != OK ? of_intervals : of_edits;
    if (err != OK) {
        *ret_seq = 0;
        return view_fault(view, err, "deleted intervals and edits", from, why);
    }
    if (*ret_seq != 0 || from > to || total - base < excess)
        return OK; /* msg_recompute reports inconsistent counts */
    return find_in_run(view, from, to, base, excess, ret_seq, why);
}

static enum err by_bytes(struct plan *plan, struct why *why)
{
    const struct msg_channel *channel = plan->channel;
    uint64_t max = channel->retention_max_bytes, end = 0;
    if (max == 0 || channel->bytes <= max + max / SLACK)
        return OK;
    enum err err = find_bytes(plan->view, channel->bytes - max, &end, why);
    want(plan, end, "max_bytes");
    return err;
}

/* Adds the channel of the view to *ret if it exceeds a limit. */
static enum err plan_channel(struct msg *msg, struct view *view, const struct msg_expired_query *query,
                             struct arena *arena, struct msg_expired *ret, struct why *why)
{
    if (view->first_seq == 0)
        return OK;
    struct msg_channel channel;
    view_channel(view, arena, &channel);
    struct plan plan = {.msg = msg, .view = view, .channel = &channel};
    uint64_t max_age_ms = channel.retention_max_age_ms;
    uint64_t ago_ms = query->ago_ms(query->arg, max_age_ms);
    enum err err = by_count(&plan, why);
    if (err == OK)
        err = by_bytes(&plan, why);
    uint64_t by_size = plan.through_seq;
    if (err == OK && ago_ms != 0)
        err = by_age(&plan, ago_ms + max_age_ms, why);
    bool is_by_age = plan.through_seq > by_size; /* no other delete changes the age of a message */
    if (err == OK && plan.through_seq >= channel.first_seq) {
        ret->channels[ret->count++] = (struct msg_expired_channel){
            .channel = channel.channel,
            .range = {channel.first_seq, plan.through_seq},
            .reason = plan.reason,
            .planned_for = {is_by_age ? 0 : channel.message_count, is_by_age ? 0 : channel.bytes, max_age_ms,
                            channel.retention_max_messages, channel.retention_max_bytes}};
    }
    return err;
}

enum err msg_find_expired(struct msg *msg, const struct msg_expired_query *query, struct arena *arena,
                          struct msg_expired *ret, struct why *why)
{
    struct view view = {.store = msg->store, .snapshot = store_snapshot_new(msg->store), .slot = query->slot};
    store_value_init(&view.value);
    store_value_init(&view.scrap);
    *ret = (struct msg_expired){.count = 0};
    struct store_iter *iter = store_iter_channels(view.store, view.snapshot, view.slot, -1, BYTES_NONE, query->after);
    store_iter_skip_damaged(iter);
    enum err err = OK;
    for (uint32_t rows = 1, limited = 0; err == OK && store_iter_next(iter); rows++) {
        struct channel channel = store_iter_channel(iter);
        const struct row_channel *row = store_iter_channel_row(iter);
        if (row->retention.len != 0) {
            limited++;
            err = view_load_row(&view, channel, row, why);
            err = err == OK ? plan_channel(msg, &view, query, arena, ret, why) : err;
        }
        if (err == ERR_CORRUPT && !MUTANT(expiry_stops_at_damage)) {
            ret->has_damage = true;
            err = OK;
        }
        if (rows == MSG_EXPIRED_ROWS || limited == MSG_EXPIRED_CHANNELS) {
            ret->next = (struct channel){channel.type, arena_copy(arena, channel.id)};
            break;
        }
    }
    enum err done = store_iter_done(iter);
    view_close(&view);
    if (err == OK && done != OK)
        err = why_set(why, done, "cannot list the channels of slot %u", query->slot);
    ret->has_damage |= err == ERR_CORRUPT;
    return err == ERR_CORRUPT ? OK : err;
}
