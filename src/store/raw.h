/* SPDX-License-Identifier: Apache-2.0 */
/* Access to rows in their encoded form. Installs use it to copy a slot's applied state between nodes. It covers
 * messages, channels, deleted ranges, delete records, dedup rows, user rows, jobs, proofs, marks, and the replicated
 * slot values. It does not cover the indexes of delete records and of jobs, which store_put_delete_record and
 * store_put_delete_job write. Reads verify the checksum of each row. Validate a row with store_row_decode before
 * writing it.
 * Thread: as store.h. */
#ifndef STORE_RAW_H
#define STORE_RAW_H

#include "store/store.h"

/* The slot values that are equal on all replicas, in ascending order. An install copies them, and all but
 * STORE_SLOT_STATE count towards the digest. */
static const enum store_slot_key store_replicated_keys[] = {STORE_SLOT_FLOOR,
                                                            STORE_SLOT_GENERATIONS,
                                                            STORE_SLOT_STATE,
                                                            STORE_SLOT_MEMBERS,
                                                            STORE_SLOT_ERASE,
                                                            STORE_SLOT_SEQ_BASE,
                                                            STORE_SLOT_FORGOTTEN,
                                                            STORE_SLOT_CONSUMERS,
                                                            STORE_SLOT_RULES,
                                                            STORE_SLOT_NAME_KEY,
                                                            STORE_SLOT_APPLIED_EVERYWHERE,
                                                            STORE_SLOT_PURGED_EVERYWHERE,
                                                            STORE_SLOT_ERASED_EVERYWHERE,
                                                            STORE_SLOT_SENDERS_DROPPED,
                                                            STORE_SLOT_LIMITS_REMOVED,
                                                            STORE_SLOT_MARKS_INDEX};
bool store_is_replicated_key(uint64_t key);

enum store_users_row { STORE_USERS_CHANNEL, STORE_USERS_JOB, STORE_USERS_PROOF, STORE_USERS_MARK };

/* A decoded row. Its struct bytes members refer to the encoded key and value. */
struct store_row {
    enum store_family family;
    uint32_t slot;
    struct channel channel; /* not for slot values */
    /* The number in the row's key. Its meaning depends on the family. */
    union {
        uint64_t number;     /* for code that handles any family */
        uint64_t seq;        /* of a message, or the first seq of a deleted range */
        uint64_t log_index;  /* of a delete record or a job; for a proof, the index up to which it holds */
        uint64_t generation; /* of a dedup row */
        uint64_t slot_key;   /* of a slot value: an enum store_slot_key */
    };
    enum store_users_row kind; /* STORE_USERS only */
    struct bytes from_uid;     /* STORE_USERS_CHANNEL only */
    struct hash128 dedup_id;
    union {
        struct row_message message;
        struct row_channel channel_row;
        struct row_deleted deleted;
        struct row_delete_record record;
        struct row_dedup dedup;
        struct row_user_channel user_channel;
        struct row_delete_job delete_job;
        struct row_proof proof;
        struct row_mark mark;
        struct bytes small; /* STORE_SLOTS */
    };
};

/* Decodes and validates a row. `extra` provides the memory for the ranges of a delete record.
 * Errors: ERR_CORRUPT (checksum, fields or key), ERR_WRONG_FORMAT */
MUST_USE enum err store_row_decode(enum store_family family, struct bytes key, struct bytes value, struct buf *extra,
                                   struct store_row *ret);
/* Decodes a row of the index of edited messages. The result is a message row with only its key and `edit` filled in.
 * Errors: as store_row_decode */
MUST_USE enum err store_edit_decode(uint32_t slot, struct bytes key, struct bytes value, struct store_row *ret);
/* Encodes a row into key and value, replacing their contents. */
void store_row_encode(const struct store_row *row, struct buf *key, struct buf *value);
/* Encodes the key of a message into ret, replacing its contents. The message need not exist. */
void store_message_key(uint32_t slot, struct channel channel, uint64_t seq, struct buf *ret);
/* Parses the key of a message; returns false if `key` is malformed. *ret_channel points into `key`. */
bool store_message_key_parse(struct bytes key, struct channel *ret_channel, uint64_t *ret_seq);
/* Adds a row that is already encoded to the batch. It neither checks the row nor updates any index. The store
 * takes such rows for a copy that comes in the order of its keys, and makes larger tables for a long one. */
void store_batch_put_raw(struct store_batch *batch, enum store_family family, struct bytes key, struct bytes value);

/* ---- raw iterators -------------------------------------------------------------------------------
 *     while (store_raw_next(raw)) { ... }   err = store_raw_done(raw); */
struct store_raw;

struct store_raw_range {
    /* STORE_MESSAGES or a later one. The delete log gives only its records, and STORE_INDEXES only the index of edited
     * messages: a receiver builds the other indexes itself. */
    enum store_family family;
    uint32_t slot;
    const struct channel *channel; /* dedup only; if not NULL, selects the rows of this channel in `generation` */
    uint64_t generation;
    struct hash128 from_id; /* with `channel`: start at this dedup id; zero: at the first row */
    struct bytes after;     /* start after this key; empty: from the beginning */
};

/* Opens an iterator over the encoded rows in `range`, in key order. Free it with store_raw_done. */
struct store_raw *store_raw_open(struct store *store, const struct store_snapshot *snapshot,
                                 const struct store_raw_range *range);
/* Moves to the next row, and verifies its checksum. Returns false at the end and after an error. */
bool store_raw_next(struct store_raw *raw);
struct bytes store_raw_key(const struct store_raw *raw);
struct bytes store_raw_value(const struct store_raw *raw);
/* Frees the iterator. NULL is allowed.
 * Errors: ERR_CORRUPT, ERR_DISK_FAILED  the iterator has not returned all rows
 *         ERR_BAD_FORMAT                the range given to store_raw_open has an `after` that is longer than any key */
MUST_USE enum err store_raw_done(struct store_raw *raw);

#endif
