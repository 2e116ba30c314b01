/* SPDX-License-Identifier: Apache-2.0 */
/* Finds the expired ones among the messages whose timestamps are in the future. Those were sent while the clocks were
 * ahead, or follow such a message in their channel. Their age counts from message_body.sent_ms. But after a pause or a
 * downtime, that is too early by the whole gap. So it counts from unsure_ms if that is later.
 *
 * No index has that time, so a check reads all these messages. The more there are, the later the next check is.
 *
 * A delete by time judges them by the same two times. If its own time lies between them, it must not succeed. */
#include "msg/query/view.h"
#include "msg/retention.h"

/* Whether age_ms have passed since sent_ms. If not, lowers future->due_ms to the time when they will have. */
static bool has_passed(struct future *future, uint64_t now_ms, uint64_t sent_ms, uint64_t age_ms)
{
    uint64_t due_ms = retention_due_ms(sent_ms, age_ms);
    if (age_ms != 0 && due_ms > now_ms)
        future->due_ms = MIN(future->due_ms, due_ms);
    return age_ms != 0 && due_ms <= now_ms;
}

bool view_has_future(const struct view *view)
{
    return view->hiding.now_ms != 0 && view->first_seq != 0 &&
           view->last_timestamp_ms >= view->hiding.now_ms + MESSAGE_AHEAD_MS;
}

enum err view_check_future(struct view *view, const struct retention *limits, uint64_t now_ms, struct future *ret,
                           struct why *why)
{
    *ret = (struct future){.due_ms = MSG_NEVER};
    ranges_init(&ret->by_ttl);
    uint64_t future_ms = view->hiding.now_ms + MESSAGE_AHEAD_MS, seq;
    if (!view_has_future(view))
        return OK;

    enum err err = view_last_before(view, view->first_seq, view->last_seq, future_ms, &seq, why);
    if (err != OK)
        return err;

    bool follows_older = seq != 0; /* these must go first, by their own timestamps */
    seq = MAX(seq + 1, view->first_seq);
    struct deleted_ranges deleted;
    deleted_ranges_open(&deleted, view_rows(view), (struct range){seq, MSG_SEQ_MAX});
    struct store_iter *iter = store_iter_messages(view->store, view->snapshot, view->slot, view->channel, seq,
                                                  MSG_SEQ_MAX, /* descending */ false);
    uint64_t rows_read = 0;
    while (ret->by_ttl.count < DELETE_RANGES_MAX && deleted_ranges_next_message(&deleted, iter, &seq)) {
        const struct message_body *body = &store_iter_message(iter)->body;
        uint64_t at = store_iter_number(iter);
        rows_read++;
        if (body->sent_ms == 0)
            continue;

        uint64_t sent_ms = MAX(body->sent_ms, view->hiding.unsure_ms);
        if (has_passed(ret, now_ms, sent_ms, body->expire_s * UINT64_C(1000)))
            ranges_add(&ret->by_ttl, at, at);
        if (!follows_older && has_passed(ret, now_ms, sent_ms, limits->max_age_ms))
            ret->too_old_seq = at;
        if (at == view->last_seq)
            ret->last_sent_ms = sent_ms;
    }
    ret->due_ms = MAX(ret->due_ms, now_ms + rows_read); /* a millisecond for each */

    enum err rows_err = store_iter_done(iter), ranges_err = deleted_ranges_close(&deleted);
    err = rows_err != OK ? rows_err : ranges_err;
    return err == OK ? OK : view_fault(view, err, "messages", seq, why);
}

/* Finds a message from the future that may have been sent before time_ms, and whose successor was not, or does not
 * exist. They begin after `seq`. Their sent_ms need not ascend for that, because the true times do. *ret_seq is 0 if
 * there is none, and *ret_sent_ms is 0 if the message has no usable time. */
static enum err find_last_maybe(struct view *view, uint64_t seq, uint64_t time_ms, uint64_t *ret_seq,
                                uint64_t *ret_sent_ms, struct why *why)
{
    *ret_seq = *ret_sent_ms = 0;
    for (uint64_t low = seq + 1, high = view->last_seq; low <= high;) {
        uint64_t middle = low + (high - low) / 2;
        struct found_message found;
        enum err err = rows_find_at_or_before(view_rows(view), middle, &view->scratch, &found);
        if (err == ERR_NOT_FOUND || (err == OK && found.seq < low)) {
            low = middle + 1;
            continue;
        }

        struct row_message row;
        if (err == OK)
            err = store_get_message(view->store, view->snapshot, view->slot, view->channel, found.seq, &view->scratch,
                                    &row);
        if (err != OK)
            return view_fault(view, err, "a message", middle, why);

        uint64_t sent_ms = row.body.sent_ms <= view->hiding.now_ms ? row.body.sent_ms : 0;
        if (sent_ms >= time_ms) {
            high = found.seq - 1;
        } else {
            *ret_seq = found.seq;
            *ret_sent_ms = sent_ms;
            low = middle + 1;
        }
    }
    return OK;
}

enum err view_find_sent_before(struct view *view, uint64_t time_ms, struct sent_before *ret, struct why *why)
{
    uint64_t now_ms = view->hiding.now_ms, by_stamp = 0, last_past = 0, seq = 0, sent_ms = 0;

    /* A time that is in the future itself may be the timestamp of one of these messages, and is compared with those. */
    bool has_future = view_has_future(view) && time_ms < now_ms + MESSAGE_AHEAD_MS;
    bool is_after_all = has_future && time_ms > now_ms;
    enum err err =
        view_last_before(view, view->first_seq, view->last_seq, is_after_all ? UINT64_MAX : time_ms, &by_stamp, why);
    *ret = (struct sent_before){by_stamp, by_stamp};
    if (err != OK || !has_future || is_after_all)
        return err;

    err = view_last_before(view, view->first_seq, view->last_seq, now_ms + MESSAGE_AHEAD_MS, &last_past, why);
    if (err == OK)
        err = find_last_maybe(view, last_past, time_ms, &seq, &sent_ms, why);
    if (seq != 0 && sent_ms != 0 && view->hiding.unsure_ms < time_ms)
        *ret = (struct sent_before){seq, seq};
    else if (seq != 0 && last_past == by_stamp) /* otherwise they follow a message that is newer than time_ms */
        ret->maybe_seq = seq;
    return err;
}

enum err view_refuse_undated(const struct view *view, struct range seqs, struct why *why)
{
    return why_set(why, ERR_CONFLICT,
                   "a channel of slot %u has timestamps in the future, and its messages %" PRIu64 " to %" PRIu64
                   " may or may not be from that time: delete by seqs, or give another time",
                   view->slot, MAX(seqs.start, view->first_seq), seqs.end);
}
