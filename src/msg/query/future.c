/* SPDX-License-Identifier: Apache-2.0 */
/* Finds the expired ones among the messages whose timestamps are in the future. Those were sent while the clocks were
 * ahead, or follow such a message in their channel. Their age counts from message_body.sent_ms. But after a pause or a
 * downtime, that is too early by the whole gap. So it counts from unsure_ms if that is later.
 *
 * No index has that time, so a check reads all these messages. The more there are, the later the next check is. */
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

enum err view_check_future(struct view *view, const struct retention *limits, uint64_t now_ms, uint64_t unsure_ms,
                           struct future *ret, struct why *why)
{
    *ret = (struct future){.due_ms = MSG_NEVER};
    ranges_init(&ret->by_ttl);
    uint64_t future_ms = view->hiding.now_ms + MESSAGE_AHEAD_MS, seq;
    if (view->hiding.now_ms == 0 || view->first_seq == 0 || view->last_timestamp_ms < future_ms)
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

        uint64_t sent_ms = MAX(body->sent_ms, unsure_ms);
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
