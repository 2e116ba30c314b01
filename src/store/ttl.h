/* SPDX-License-Identifier: Apache-2.0 */
/* The index of the messages that have a ttl, by channel and time of expiry. Whoever writes such a message writes its
 * row here. A delete does not read messages, so it leaves their rows, and they are removed when their time has come.
 * Replicas can differ in these rows of deleted messages, so the index is neither in the digest nor in an install.
 * Thread: as store.h. */
#ifndef STORE_TTL_H
#define STORE_TTL_H

#include "store/store.h"

struct row_ttl {
    uint64_t expires_ms, seq;
    uint32_t ttl_s;
};

/* Does nothing if the message has no ttl. */
void store_put_ttl(struct store_batch *batch, uint32_t slot, struct channel channel, uint64_t seq,
                   const struct row_message *message);
void store_remove_ttl(struct store_batch *batch, uint32_t slot, struct channel channel, uint64_t expires_ms,
                      uint64_t seq);
void store_remove_ttls(struct store_batch *batch, uint32_t slot, struct channel channel); /* a range tombstone */
/* Whether a message with a ttl has its row. Errors: as the reads of store.h */
MUST_USE enum err store_find_ttl(struct store *store, const struct store_snapshot *snapshot, uint32_t slot,
                                 struct channel channel, uint64_t seq, const struct row_message *message);

typedef bool store_ttl_visitor(void *arg, const struct row_ttl *row); /* returns whether to continue */
/* Visits the rows of a channel from from_ms on, the earliest first. channel NULL: all rows of the slot.
 * Errors: as store_iter_done. A damaged row is left out, and is reported at the end */
MUST_USE enum err store_visit_ttls(struct store *store, const struct store_snapshot *snapshot, uint32_t slot,
                                   const struct channel *channel, uint64_t from_ms, store_ttl_visitor *visit,
                                   void *arg);

#endif
