/* SPDX-License-Identifier: Apache-2.0 */
/* The in-memory view of a group's log: the index, term and payload size of each entry, and which entries are durable.
 * The entries themselves are on disk, and only the driver reads them. Private to src/raft. */
#ifndef RAFT_LOG_H
#define RAFT_LOG_H

#include "raft/raft.h"

/* A write that is not durable yet. Once the write with the ticket `seq` is durable, so are all entries up to `high`. */
struct raft_log_pending {
    uint64_t seq;
    raft_index high;
};

struct raft_log {
    struct raft_pos base; /* entry before the first one in the log */
    raft_index last;      /* base.index if the log is empty */
    raft_index durable;   /* highest durable index; below base until the write that ends an install is durable */

    struct raft_trail_run *trail; /* owned, ascending; one element for each term of the entries above base */
    uint32_t trail_count, trail_capacity;

    /* sums[i & mask]: total payload size of the entries up to i, for i in [floor, last] */
    uint64_t *sums; /* owned; NULL until the first entry */
    uint32_t sums_capacity;
    /* The applied index, or base if that is higher. Sizes are known only above it. */
    raft_index floor;
    uint64_t floor_sum; /* if sums is NULL: the total payload size up to floor */

    struct raft_log_pending *pending; /* owned, ascending; a ring */
    uint32_t pending_first, pending_count, pending_capacity;
};

void raft_log_init(struct raft_log *log, const struct raft_boot *boot);
void raft_log_done(struct raft_log *log);

/* Term of an entry; 0 below base and above last. */
raft_term raft_log_term(const struct raft_log *log, raft_index index);
struct raft_pos raft_log_last(const struct raft_log *log);
/* Helps a leader and a follower to find where their logs match, after an APPEND was refused. The other node's log has
 * an entry of `term` at `index`, so none of its earlier entries has a higher term. Returns the last entry of this log
 * that can still match: the last one up to `index` whose term is at most `term`. Returns the base if there is none. See
 * thesis 3.5. */
struct raft_pos raft_log_find_hint(const struct raft_log *log, raft_index index, raft_term term);

void raft_log_append(struct raft_log *log, raft_term term, uint32_t size_bytes);
/* Deletes the entries from `from` on. */
void raft_log_truncate(struct raft_log *log, raft_index from);
void raft_log_compact(struct raft_log *log, raft_index to);
/* Whether the log keeps its entries above target when an install ends at target. It does if it contains the target,
 * and no later entry is applied. Otherwise raft_log_install empties the log. */
bool raft_log_survives(const struct raft_log *log, struct raft_pos target);
void raft_log_install(struct raft_log *log, struct raft_pos target);

/* Adds a pending write. */
void raft_log_issue_ticket(struct raft_log *log, uint64_t seq, raft_index high);
void raft_log_persisted(struct raft_log *log, uint64_t seq);
/* Returns the ticket that makes the entry durable: 0 if it is durable, UINT64_MAX if no ticket covers it yet. */
uint64_t raft_log_ticket_of(const struct raft_log *log, raft_index index);

/* Raises log->floor to `to`, the new applied index. */
void raft_log_raise_floor(struct raft_log *log, raft_index to);
/* Returns the total payload size of the entries from + 1 to `to`. Requires from >= floor. */
uint64_t raft_log_bytes(const struct raft_log *log, raft_index from, raft_index to);
/* Returns the end of the longest range from `first` to at most `last` whose payloads fit in max_bytes. The range
 * always includes `first`. Requires first > floor. */
raft_index raft_log_fit(const struct raft_log *log, raft_index first, raft_index last, uint64_t max_bytes);

void raft_log_check(const struct raft_log *log);

#endif
