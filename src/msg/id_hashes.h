/* SPDX-License-Identifier: Apache-2.0 */
/* A cache of short hashes of client_msg_nos, by seq. A search for an id then reads only the messages whose hash fits.
 *
 * It needs no updates: the id of a seq never changes, a deleted message never returns, and the reader checks each
 * candidate in the store. Thread: any. */
#ifndef MSG_ID_HASHES_H
#define MSG_ID_HASHES_H

#include "base/ranges.h"

enum { ID_BLOCK_SEQS = 256 };

struct id_block_key {
    uint64_t heads_epoch; /* of the view, because an install replaces the rows */
    uint64_t slot, channel_number;
    uint64_t number; /* seq / ID_BLOCK_SEQS */
};

struct id_block {
    struct id_block_key key;
    struct range known;             /* the seqs that have been read; end 0: none */
    uint64_t next_seq;              /* the seqs between this one and `known` have no message */
    uint16_t hashes[ID_BLOCK_SEQS]; /* by seq % ID_BLOCK_SEQS; 0: no message */
};

struct id_hashes *id_hashes_new(void);
void id_hashes_free(struct id_hashes *cache);
/* Copies the block with this key, or an empty one if it is not cached. */
void id_hashes_get(struct id_hashes *cache, struct id_block_key key, struct id_block *ret);
void id_hashes_put(struct id_hashes *cache, const struct id_block *block);

#endif
