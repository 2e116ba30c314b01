/* SPDX-License-Identifier: Apache-2.0 */
/* Private header of src/msg: helpers for the seqs of a channel that have no message, because they were skipped
 * (skipped.c) or deleted (deleted_ranges.c). Thread: any. */
#ifndef MSG_INNER_H
#define MSG_INNER_H

#include <inttypes.h>

#include "base/alloc.h"
#include "msg/msg.h"

/* The highest seq: clients may use signed 64-bit integers. */
#define MSG_SEQ_MAX ((uint64_t)INT64_MAX)

/* ---- skipped.c: the list in row_channel.skipped ------------------------------------------------- */
/* Limit on the ranges in the list. It must stay short, because each delete rewrites the channel row. If the list is
 * full, further skipped seqs count as deleted. */
enum { SKIPPED_RANGES_MAX = 100 };
uint32_t skipped_count(struct bytes skipped); /* number of ranges */
struct range skipped_at(struct bytes skipped, uint32_t i);
/* Returns how many seqs in range were never used. */
uint64_t skipped_in(struct bytes skipped, struct range range);
/* Returns a copy with one more range at the end. The caller frees ret.data. */
struct bytes skipped_add(struct bytes skipped, struct range range);
struct bytes skipped_encode(const struct ranges *ranges); /* the caller frees ret.data */

/* ---- deleted_ranges.c ------------------------------------------------------------------------------- */
/*
 * Identifies the rows of one channel in one snapshot. All members are borrowed. The functions below return the errors
 * of the store's reads.
 */
struct channel_rows {
    struct store *store;
    const struct store_snapshot *snapshot;
    uint32_t slot;
    struct channel channel;
    const struct row_channel *row; /* the channel row in that snapshot */
};

/* Opens an iterator over the channel's deleted ranges, like store_iter_deleted. */
struct store_iter *rows_iter_deleted(struct channel_rows rows, uint64_t from, uint64_t to, bool descending);
/* Finds the deleted range that contains seq. ERR_NOT_FOUND: seq is not deleted. */
MUST_USE enum err rows_find_deleted_range(struct channel_rows rows, uint64_t seq, struct row_deleted *ret);
/* A message that a search has found, without its body. */
struct found_message {
    uint64_t seq, message_id, timestamp_ms;
    struct totals totals;
};
/* Finds the channel's last message, if it was stored after the channel row was last written. Otherwise returns
 * ERR_NOT_FOUND. */
MUST_USE enum err rows_find_newest(struct channel_rows rows, struct store_value *scratch, struct found_message *ret);
/* Finds the last message at or before seq. ERR_NOT_FOUND: there is none. */
MUST_USE enum err rows_find_at_or_before(struct channel_rows rows, uint64_t seq, struct store_value *scratch,
                                         struct found_message *ret);

struct deleted_ranges {
    struct store_iter *iter; /* owned; NULL: the channel has no deleted range to visit */
    bool has_current;        /* false: the pass has ended */
    struct row_deleted current;
    uint64_t row_last_seq; /* last_seq of the channel row */
    bool has_lost_message; /* deleted_ranges_next_message has passed a seq that is neither stored nor deleted */
};

/* Starts an ascending pass over the deleted ranges that overlap range. End it with deleted_ranges_close. */
void deleted_ranges_open(struct deleted_ranges *ret, struct channel_rows rows, struct range range);
/* The same, but faster, if the seq range.start is known to have a message. */
void deleted_ranges_open_at_message(struct deleted_ranges *ret, struct channel_rows rows, struct range range);
/* Like store_iter_next for `messages`, an ascending iterator of the channel's messages, but it seeks past deleted
 * ranges. The function keeps in *seq the lowest seq that can come next. Initialize *seq to the lower bound of
 * `messages`, which must have no upper bound.
 *
 * A missing row does not prove a delete: this replica may have lost a message that the others still have. So each seq
 * that is passed must be in a deleted range, or deleted_ranges_close fails. */
bool deleted_ranges_next_message(struct deleted_ranges *deleted_ranges, struct store_iter *messages, uint64_t *seq);
/* Moves `current` to the first deleted range that ends at seq or later. False: there is none. seq must not decrease. */
bool deleted_ranges_advance_to(struct deleted_ranges *deleted_ranges, uint64_t seq);
/* Calls deleted_ranges_advance_to, and returns whether seq is deleted. */
bool deleted_ranges_has(struct deleted_ranges *deleted_ranges, uint64_t seq);
/* The results of the functions above are only valid if this returns OK. Errors: as store_iter_done, and ERR_NOT_FOUND
 * if deleted_ranges_next_message has passed a lost message. */
MUST_USE enum err deleted_ranges_close(struct deleted_ranges *deleted_ranges);

#endif
