/* SPDX-License-Identifier: Apache-2.0 */
/* Looks up many seqs in the deleted intervals of a channel, in ascending order, with one iterator. A separate search
 * for each seq would pass the same removed rows of the database again and again. */
#include "msg/inner.h"

enum { STEPS_MAX = 8 }; /* then a seek is faster */

void intervals_open(struct intervals *ret, struct store *store, const struct store_snapshot *snapshot, uint32_t slot,
                    struct channel channel, struct range range)
{
    *ret =
        (struct intervals){.iter = store_iter_deleted(store, snapshot, slot, channel, range.start, range.end, false)};
    ret->is_valid = store_iter_next(ret->iter);
    if (ret->is_valid)
        ret->at = *store_iter_deleted_row(ret->iter);
}

bool intervals_reach(struct intervals *intervals, uint64_t seq)
{
    for (uint32_t steps = 0; intervals->is_valid && intervals->at.end < seq; steps++) {
        if (steps == STEPS_MAX)
            store_iter_seek(intervals->iter, seq);
        intervals->is_valid = store_iter_next(intervals->iter);
        if (intervals->is_valid)
            intervals->at = *store_iter_deleted_row(intervals->iter);
    }
    return intervals->is_valid;
}

bool intervals_has(struct intervals *intervals, uint64_t seq)
{
    return intervals_reach(intervals, seq) && intervals->at.start <= seq;
}

enum err intervals_close(struct intervals *intervals)
{
    enum err err = store_iter_done(intervals->iter);
    *intervals = (struct intervals){0};
    return err;
}
