/* SPDX-License-Identifier: Apache-2.0 */
/* Finds the *hidden* messages of a channel: those that have expired by the time of a read, but are not deleted yet.
 *
 * view_hides (view.h) tests one message, and every read of a message asks it. Counts read no messages. They find the
 * old ones by a binary search, and those with a ttl in the ttl index. The channel's head remembers when there can first
 * be any, so that a count usually reads nothing for them.
 *
 * A send to an idle channel neither saves nor deletes its messages, because its clock may be wrong. It stores the idle
 * gap, and they expire as if it had not come. If the leader then finds the time before that point, the clock was wrong
 * or the limit is longer now, and it drops the gap (retention.c). */
#include <stdlib.h>

#include "msg/apply/expiry.h"
#include "msg/query/view.h"
#include "msg/retention.h"
#include "store/ttl.h"

uint64_t view_idle_since_ms(const struct view *view, bool is_restored)
{
    uint64_t since_ms = view->last_timestamp_ms != 0 ? view->last_timestamp_ms : view->row.created_ms;
    return is_restored ? MAX(since_ms, view->began_ms) : since_ms;
}

bool view_has_gap(const struct view *view)
{
    return view->row.gap.last_seq > view->row.first_deleted_end;
}

bool view_is_gap_over(const struct view *view, uint64_t idle_ms, bool is_restored, uint64_t now_ms)
{
    const struct idle_gap *gap = &view->row.gap;
    uint64_t since_ms = gap->since_ms;
    if (is_restored && view->began_ms <= gap->until_ms) /* as in view_idle_since_ms */
        since_ms = MAX(since_ms, view->began_ms);
    return view_has_gap(view) && idle_ms != 0 && since_ms + idle_ms < MIN(gap->until_ms, now_ms);
}

static enum err set_cutoffs(struct view *view, struct lifetime lifetime, struct why *why)
{
    uint64_t now_ms = view->hiding.now_ms, idle_ms = lifetime.max_idle_ms;
    if (lifetime.is_held)
        return OK;

    view->ttl_cutoff_ms = now_ms;
    view->age_cutoff_ms = lifetime.max_age_ms == 0 ? 0 : now_ms - MIN(lifetime.max_age_ms, now_ms);
    if (idle_ms == 0)
        return OK;

    view->hides_idle = view_is_gap_over(view, idle_ms, lifetime.is_restored, now_ms);
    if (view->hides_idle)
        view->age_cutoff_ms = MAX(view->age_cutoff_ms, view->row.gap.until_ms);

    enum err err = view_load_bounds(view, why);
    bool is_protected = view->row.created_ms + MIN(idle_ms, MSG_IMPORT_MS) >= now_ms;
    if (err == OK && !is_protected && view_idle_since_ms(view, lifetime.is_restored) + idle_ms < now_ms) {
        view->hides_idle = true;
        view->age_cutoff_ms = UINT64_MAX;
    }
    return err;
}

enum err view_load_cutoffs(struct view *view, struct why *why)
{
    if (view->has_cutoffs || view->hiding.now_ms == 0 || !view->exists)
        return OK;

    struct lifetime lifetime;
    enum err err = OK;
    if (view->rules != NULL) {
        lifetime = lifetime_of(view->rules, view->channel, &view->row);
    } else if (!heads_get_lifetime(view->msg, view->slot, view->channel, &view->row, view_version(view), &lifetime)) {
        struct retention_rules rules;
        struct arena arena;
        arena_init(&arena);
        err = rules_read(view->store, view->snapshot, view->slot, &arena, &rules, why);
        if (err == OK)
            lifetime = lifetime_of(&rules, view->channel, &view->row);
        arena_done(&arena);
    }

    if (err == OK)
        err = set_cutoffs(view, lifetime, why);
    view->has_cutoffs = err == OK;
    return err;
}

/* ---- all hidden messages of a channel ----------------------------------------------------------- */

enum err view_find_last_too_old(struct view *view, uint64_t *ret_seq, struct why *why)
{
    *ret_seq = 0;
    if (view->age_cutoff_ms == 0 || view->first_seq == 0)
        return OK;
    return view_last_before(view, view->first_seq, view->last_seq, view->age_cutoff_ms, ret_seq, why);
}

/* Sets view->hidden.through_seq. *oldest_ms is a time that no message precedes, and is raised if possible. */
static enum err find_by_age(struct view *view, uint64_t *oldest_ms, struct why *why)
{
    if (*oldest_ms >= view->age_cutoff_ms)
        return OK;

    struct row_message first;
    enum err err = store_get_message(view->store, view->snapshot, view->slot, view->channel, view->first_seq,
                                     &view->scratch, &first);
    if (err != OK)
        return view_fault(view, err, "a message", view->first_seq, why);
    *oldest_ms = first.timestamp_ms;
    return *oldest_ms >= view->age_cutoff_ms ? OK : view_find_last_too_old(view, &view->hidden.through_seq, why);
}

struct ttl_search {
    struct view *view;
    struct buf seqs;   /* of the expired rows, as uint64_t */
    uint64_t first_ms; /* when the first row expires */
};

static bool collect_ttl(void *arg, const struct row_ttl *row)
{
    struct ttl_search *search = arg;
    struct view *view = search->view;
    search->first_ms = MIN(search->first_ms, row->expires_ms);
    if (row->expires_ms >= view->ttl_cutoff_ms || view->ttl_rows_left == 0)
        return false;

    view->ttl_rows_left--;
    if (row->seq > view->hidden.through_seq && row->seq <= view->last_seq)
        buf_append(&search->seqs, &row->seq, sizeof(row->seq));
    return true;
}

/* Sets view->hidden.by_ttl. *from_ms is a time before which no ttl ends, and is raised if possible. */
static enum err find_by_ttl(struct view *view, uint64_t *from_ms, struct why *why)
{
    if (*from_ms >= view->ttl_cutoff_ms)
        return OK;

    struct ttl_search search = {.view = view, .seqs = BUF_INIT, .first_ms = MSG_NEVER};
    enum err err =
        store_visit_ttls(view->store, view->snapshot, view->slot, &view->channel, *from_ms, collect_ttl, &search);
    *from_ms = search.first_ms;

    /* A delete leaves the rows of the index behind. */
    const uint64_t *seqs = (const void *)search.seqs.data;
    size_t count = search.seqs.len / sizeof(*seqs);
    if (err == OK && count > 0) {
        struct deleted_ranges deleted;
        qsort(search.seqs.data, count, sizeof(*seqs), compare_u64s);
        deleted_ranges_open(&deleted, view_rows(view), (struct range){seqs[0], seqs[count - 1]});
        for (size_t i = 0; i < count; i++)
            if (!deleted_ranges_has(&deleted, seqs[i]))
                ranges_add(&view->hidden.by_ttl, seqs[i], seqs[i]);
        err = deleted_ranges_close(&deleted);
    }

    buf_done(&search.seqs);
    return err == OK ? OK : view_fault(view, err, "the index of ttls", /* seq */ 0, why);
}

enum err view_load_hidden(struct view *view, struct why *why)
{
    enum err err = view_load_cutoffs(view, why);
    if (err != OK || view->has_hidden || view->ttl_cutoff_ms == 0 || view->first_seq == 0)
        return err;

    const struct head_times known = head_get_times(view->msg, view->slot, view->channel, view_version(view));
    struct head_times found = known;
    err = find_by_age(view, &found.oldest_ms, why);
    if (err == OK)
        err = find_by_ttl(view, &found.ttl_from_ms, why);
    if (err == OK && (found.oldest_ms != known.oldest_ms || found.ttl_from_ms != known.ttl_from_ms))
        head_offer_times(view->msg, view->slot, view->channel, view_version(view), found);
    view->has_hidden = err == OK;
    return err;
}

uint64_t view_count_by_ttl(const struct view *view, uint64_t from_seq)
{
    const struct ranges *hidden = &view->hidden.by_ttl;
    uint64_t ret = 0;
    for (size_t i = 0; i < hidden->count; i++)
        ret += range_overlap(hidden->items[i], (struct range){from_seq, MSG_SEQ_MAX});
    return ret;
}

enum err view_count_shown(struct view *view, uint64_t from_seq, uint64_t *ret, struct why *why)
{
    struct range range = {MAX(from_seq, view->hidden.through_seq + 1), view->last_seq};
    enum err err = view_count(view, range, ret, /* ranges_read */ &(uint64_t){0}, why);
    *ret -= MIN(*ret, view_count_by_ttl(view, range.start));
    return err;
}

enum err view_find_first_kept(struct view *view, uint64_t n, uint64_t *ret_seq, struct why *why)
{
    enum err err = view_find_nth_newest(view, n, ret_seq, why);
    if (err == OK)
        err = view_load_hidden(view, why);
    if (err != OK || view_count_by_ttl(view, *ret_seq) == 0)
        return err;

    /* Find the highest seq from which on there are n shown messages, or all that there are. */
    uint64_t wanted, low = view->first_seq, high = *ret_seq;
    err = view_count_shown(view, low, &wanted, why);
    wanted = MIN(wanted, n);
    while (err == OK && low < high) {
        uint64_t middle = high - (high - low) / 2, count;
        err = view_count_shown(view, middle, &count, why);
        if (count >= wanted)
            low = middle;
        else
            high = middle - 1;
    }
    *ret_seq = low;
    return err;
}
