/* SPDX-License-Identifier: Apache-2.0 */
/* The ttl index lists the messages that have a ttl, by channel and time of expiry. A caller that writes such a
 * message must also call store_put_ttl. A delete does not read the messages, so their index rows stay until they
 * expire. Replicas can differ in these stale rows, so the index is not part of the digest or of an install.
 * Thread: as store.h. */
#ifndef STORE_TTL_H
#define STORE_TTL_H

#include "base/arena.h"
#include "store/store.h"

struct row_ttl {
    uint64_t expires_ms, seq;
    uint32_t ttl_s;
};

/* Adds a message to the ttl index. Does nothing if the message has no ttl. */
void store_put_ttl(struct store_batch *batch, uint32_t slot, struct channel channel, uint64_t seq,
                   const struct row_message *message);
void store_remove_ttl(struct store_batch *batch, uint32_t slot, struct channel channel, uint64_t expires_ms,
                      uint64_t seq);
/* Removes all of the channel's rows from the ttl index. */
void store_remove_ttls(struct store_batch *batch, uint32_t slot, struct channel channel);
/* Checks that a message with a ttl is in the index.
 * Errors: ERR_NOT_FOUND, ERR_CORRUPT, ERR_DISK_FAILED, ERR_WOULD_WAIT */
MUST_USE enum err store_find_ttl(struct store *store, const struct store_snapshot *snapshot, uint32_t slot,
                                 struct channel channel, uint64_t seq, const struct row_message *message);
/* Finds the next channel after `after` that has rows in the index, or the slot's first such channel if after.id is
 * empty. ret->id is allocated in `arena`.
 * Errors: ERR_NOT_FOUND, ERR_CORRUPT, ERR_DISK_FAILED, ERR_WOULD_WAIT */
MUST_USE enum err store_next_ttl_channel(struct store *store, const struct store_snapshot *snapshot, uint32_t slot,
                                         struct channel after, struct arena *arena, struct channel *ret);

typedef bool store_ttl_visitor(void *arg, const struct row_ttl *row); /* returns whether to continue */
/* Calls `visit` for the channel's rows that expire at from_ms or later, earliest first. If channel is NULL, it
 * visits all rows of the slot, channel by channel, and ignores from_ms.
 * Errors: as store_iter_done. A damaged row is skipped, and its error is returned at the end */
MUST_USE enum err store_visit_ttls(struct store *store, const struct store_snapshot *snapshot, uint32_t slot,
                                   const struct channel *channel, uint64_t from_ms, store_ttl_visitor *visit,
                                   void *arg);

#endif
