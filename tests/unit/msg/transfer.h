/* SPDX-License-Identifier: Apache-2.0 */
/* Two state machines with a common beginning, and catch-ups from one to the other with real
 * frames. */
#ifndef TESTS_UNIT_MSG_TRANSFER_H
#define TESTS_UNIT_MSG_TRANSFER_H

#include "model.h"
#include "msg/install.h"
#include "store/raw.h"

/* Names for the arguments `rocks`, `both`, `base`, `max_rows` and `keep` of the functions below. */
enum { STORES_IN_MEMORY = false, STORES_ON_ROCKSDB = true };
enum { TO_LEADER = false, TO_BOTH = true };
enum { WITHOUT_BASE = 0 }; /* a full copy has none */
enum { DEFAULT_CHUNK_LIMIT = 0 };
enum { LOSE_UNSYNCED = 0 };

enum { PAIR_COMMAND_GAP_MS = 10 }; /* between the times that pair_apply gives to commands */

/* Commands are applied to `leader`, and to `follower` while it is up. */
struct pair {
    struct rig leader, follower;
    struct model model;
    struct history history;
    bool rocks;
};

void pair_open(struct pair *pair, uint64_t seed, bool rocks);
void pair_close(struct pair *pair);
/* Applies this number of random commands, with `both` also to the follower. Then flushes
 * everything. */
void pair_run(struct pair *pair, uint32_t operations, bool both);
/* Applies a command to the leader, with `both` also to the follower. Index and time are the leader's. */
void pair_apply(struct pair *pair, uint32_t slot, const struct command *command, bool both);
void pair_fill(struct pair *pair, const char *channel, uint32_t n, bool both);
void pair_append(struct pair *pair, const char *channel, struct message_body message, bool both);
void pair_delete(struct pair *pair, const char *channel, const struct range *ranges, uint32_t count, bool both);
void pair_delete_one(struct pair *pair, const char *channel, uint64_t start, uint64_t end, bool both);

/* All stored rows of the slot, with keys and values, including the index of the delete log and
 * the small values. */
void state_dump(struct rig *rig, uint32_t slot, struct buf *ret);
/* Checks that all rows are equal and the follower's digest matches its rows. */
void pair_compare(struct pair *pair, uint32_t slot);

/* A catch-up in progress. */
struct transfer {
    struct rig *from, *to;
    uint32_t slot;
    struct msg_install_sender *sender;
    struct msg_sink *sink;
    uint32_t max_rows;
    size_t max_bytes;
    struct buf frame, cursor; /* of the last chunk */
    bool done;                /* the sender has sent everything */
    uint64_t chunks, bytes;   /* totals */
};

/* Opens and starts the sender, begins the sink and syncs its first batch. */
void transfer_begin(struct transfer *transfer, struct pair *pair, uint32_t slot, enum msg_install_kind kind,
                    uint64_t base, uint32_t max_rows);
/* Gets the chunk that the sink needs next from the sender. Slices in ret are valid until the
 * next call. */
void transfer_make(struct transfer *transfer, struct chunk *ret);
/* Gets the next chunk and writes it. */
void transfer_step(struct transfer *transfer);
/* Steps until the sender has sent everything. */
void transfer_run(struct transfer *transfer);
/* The contents of the END frame of this stream. */
void transfer_end_of(struct transfer *transfer, struct chunk_end *ret);
/* Completes the sink with a sync, and frees both. */
void transfer_finish(struct transfer *transfer);
/* The sink's store crashes and keeps the first `keep` unsynced batches. The sink continues from
 * there. */
void transfer_crash(struct transfer *transfer, int64_t keep);
void transfer_drop(struct transfer *transfer); /* frees both without completing them */
/* Runs a whole catch-up and compares the results. */
void pair_transfer(struct pair *pair, uint32_t slot, enum msg_install_kind kind, uint64_t base, uint32_t max_rows);

void rig_sync(struct rig *rig);
bool rig_has_value(struct rig *rig, uint32_t slot, enum store_slot_key key);

#endif
