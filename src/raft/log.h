/* SPDX-License-Identifier: Apache-2.0 */
/* Positions, terms and sizes of the log entries, without the entries. */
#ifndef RAFT_LOG_H
#define RAFT_LOG_H

#include "raft/raft.h"

/* A write that is not durable yet. When it is, all entries up to high are durable. */
struct log_pending {
    uint64_t seq;
    raft_index high;
};

struct raft_log {
    struct raft_pos base; /* entry before the first one in the log */
    raft_index last;      /* base.index if the log is empty */
    raft_index durable;   /* highest durable index; below base while the end of an install is written */

    struct raft_trail_run *trail; /* owned, ascending: terms of the entries above base */
    uint32_t trail_count, trail_capacity;

    /* sums[i & mask]: total payload size of the entries up to i, for i in [floor, last] */
    uint64_t *sums; /* owned; NULL until the first entry */
    uint32_t sums_capacity;
    raft_index floor;
    uint64_t floor_sum; /* the sum at floor if sums is NULL */

    struct log_pending *pending; /* owned, ascending; a ring */
    uint32_t pending_first, pending_count, pending_capacity;
};

void log_init(struct raft_log *log, const struct raft_boot *boot);
void log_done(struct raft_log *log);

/* Term of an entry; 0 below base and above last. */
raft_term log_term(const struct raft_log *log, raft_index index);
struct raft_pos log_last(const struct raft_log *log);
/* The last entry at or below index with a term of at most `term`, or base. Another log that has (index, term) can only
 * be equal up to there (thesis 3.5, accelerated backtracking). */
struct raft_pos log_find_hint(const struct raft_log *log, raft_index index, raft_term term);

void log_append(struct raft_log *log, raft_term term, uint32_t size_bytes);
/* Deletes the entries from `from` on. */
void log_truncate(struct raft_log *log, raft_index from);
void log_compact(struct raft_log *log, raft_index to);
/* Whether the entries above target stay when an install ends at target: the log has the target, and no entry above it is
 * applied. Otherwise log_install empties the log. */
bool log_survives(const struct raft_log *log, struct raft_pos target);
void log_install(struct raft_log *log, struct raft_pos target);

/* Adds a write, `seq`, of all entries up to high. */
void log_ticket(struct raft_log *log, uint64_t seq, raft_index high);
void log_persisted(struct raft_log *log, uint64_t seq);
/* Ticket after which the entry is durable: 0 if it is, UINT64_MAX if it is not written yet. */
uint64_t log_ticket_of(const struct raft_log *log, raft_index index);

/* Removes the sizes up to `to`, the applied index. */
void log_raise_floor(struct raft_log *log, raft_index to);
/* Total payload size of the entries above from, up to `to`. from >= floor */
uint64_t log_bytes(const struct raft_log *log, raft_index from, raft_index to);
/* Last entry of a range from first that has at most max_bytes; at least first. first > floor */
raft_index log_fit(const struct raft_log *log, raft_index first, raft_index last, uint64_t max_bytes);

void log_check(const struct raft_log *log);

#endif
