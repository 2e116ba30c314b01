/* SPDX-License-Identifier: Apache-2.0 */
/* The log tail of a group. Entries that are not durable yet exist only here: the caller must not evict them. Private to
 * the module. Thread: loop. */
#ifndef NODE_LOG_TAIL_H
#define NODE_LOG_TAIL_H

#include "base/blob.h"
#include "raft/types.h"

struct tail_entry {
    raft_term term;
    struct blob *payload; /* one reference; NULL: none */
    uint8_t kind;         /* enum raft_entry_kind */
};

/* Entries [first, next), without a gap. */
struct group_log_tail {
    struct tail_entry *ring; /* owned */
    uint32_t capacity;       /* a power of two, or 0 */
    raft_index first, next;
    uint64_t bytes; /* the sum of tail_entry_bytes */
};

void tail_done(struct group_log_tail *tail);
/* Appends a log entry, with its own reference to payload, which may be NULL. index must be tail->next, unless the tail
 * is empty. */
void tail_append(struct group_log_tail *tail, raft_index index, raft_term term, uint8_t kind, struct blob *payload);
/* Returns NULL if the entry is not in the tail. */
const struct tail_entry *tail_find(const struct group_log_tail *tail, raft_index index);
void tail_truncate(struct group_log_tail *tail, raft_index from); /* removes entries >= from */
void tail_evict(struct group_log_tail *tail, raft_index through); /* removes entries <= through */
uint64_t tail_entry_bytes(const struct tail_entry *entry);        /* the memory that the entry and its payload take */

#endif
