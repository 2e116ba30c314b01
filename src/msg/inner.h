/* SPDX-License-Identifier: Apache-2.0 */
/* Private header of src/msg: the seqs of a channel that have no message, because they were skipped or deleted.
 * Thread: any. */
#ifndef MSG_INNER_H
#define MSG_INNER_H

#include <inttypes.h>

#include "base/alloc.h"
#include "msg/msg.h"

/* skipped.c: row_channel.skipped */
/* The list is in the channel row, which each delete writes. Beyond this length, seqs count as deleted instead. */
enum { SKIPPED_RANGES_MAX = 100 };
uint32_t skipped_count(struct bytes skipped); /* number of ranges */
struct range skipped_at(struct bytes skipped, uint32_t i);
/* The number of seqs in range that were never used. */
uint64_t skipped_in(struct bytes skipped, struct range range);
/* Returns a copy with one more range at the end. The caller frees ret.data. */
struct bytes skipped_add(struct bytes skipped, struct range range);
struct bytes skipped_encode(const struct ranges *ranges); /* the caller frees ret.data */

/* ---- intervals.c ------------------------------------------------------------------------------- */
struct intervals {
    struct store_iter *iter; /* owned; NULL: there are none */
    bool is_valid;
    struct row_deleted at; /* valid if is_valid */
};

/* Opens the deleted intervals that overlap range. Close them with intervals_close. */
void intervals_open(struct intervals *ret, struct store *store, const struct store_snapshot *snapshot, uint32_t slot,
                    struct channel channel, struct range range);
/* Moves `at` to the first interval that ends at seq or later. False: there is none. seq must not decrease. */
bool intervals_reach(struct intervals *intervals, uint64_t seq);
/* Likewise. Returns whether seq is deleted. */
bool intervals_has(struct intervals *intervals, uint64_t seq);
/* Errors: as store_iter_done. The results of the functions above are only valid if this returns OK. */
MUST_USE enum err intervals_close(struct intervals *intervals);

#endif
