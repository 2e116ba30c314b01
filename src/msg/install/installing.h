/* SPDX-License-Identifier: Apache-2.0 */
/* Private header of src/msg/install: the cursor, the sender and the sink of an install (msg/install.h). A row is *above
 * the base* if an entry after the base has written it.
 *
 * Thread: a sender is used by one thread at a time, a sink by the disk thread. */
#ifndef MSG_INSTALLING_H
#define MSG_INSTALLING_H

#include "msg/query/view.h"
#include "msg/install.h"
#include "store/raw.h"

/* ---- cursors (cursor.c) -------------------------------------------------------------------------- */
/* The steps of an install, in order; each sends one kind of rows. A full install runs from VALUES to USERS. A delta
 * runs VALUES, and then from RECORDS to CHANGED_USERS. The numbers are a part of the cursor's format. */
enum install_step {
    STEP_VALUES = 1,
    STEP_MESSAGES,
    STEP_CHANNELS,
    STEP_DELETED,
    STEP_DELETE_LOG,
    STEP_DEDUP,
    STEP_USERS,
    STEP_RECORDS,
    STEP_CHANGES, /* the changed channels, each in the parts of enum install_part */
    STEP_CHANGED_USERS,
    STEP_DONE
};

/* The parts in which a delta sends a changed channel, in order. The top of sender_delta.c says what each one has. */
enum install_part { PART_DELETED_RANGES = 1, PART_MESSAGES, PART_DEDUP_ROW, PART_ROW, PART_DEDUP_SCAN, PART_END };

enum { INSTALL_KEY_MAX_BYTES = 2048 };
/* A small row can make the sink write thousands of rows. So the sender ends a chunk when its delete records make the
 * sink write this much, and the sink of a delta writes its batch when it reaches this size. */
enum { INSTALL_BATCH_SOFT_BYTES = 2 << 20 };

struct install_cursor {
    uint8_t kind, step, part;
    uint64_t base, target;           /* log indexes of the install's base and target */
    uint64_t counts[STORE_FAMILIES]; /* rows sent so far, by family */
    /* The last item sent. Depending on step and part: the key of a slot value, the log index of a delete record, the
     * end of a deleted range, or a seq. */
    uint64_t number;
    uint64_t generation;  /* PART_DEDUP_SCAN: the generation of the last row sent */
    uint8_t channel_type; /* STEP_CHANGES: the current channel, with `id`; id_len 0: none yet */
    uint32_t id_len, key_len;
    uint8_t id[CHANNEL_ID_MAX_BYTES];
    uint8_t key[INSTALL_KEY_MAX_BYTES]; /* the key of the last row read; empty: none yet */
};

/* Replaces the contents of *ret with the encoded cursor. */
void cursor_encode(const struct install_cursor *cursor, struct buf *ret);
/* Errors: ERR_BAD_FORMAT  the bytes are malformed, or the step and part cannot occur in this kind of install */
MUST_USE enum err cursor_decode(struct bytes bytes, struct install_cursor *ret, struct why *why);
/* These two copy their argument into the cursor. */
void cursor_set_key(struct install_cursor *cursor, struct bytes key);
void cursor_set_channel(struct install_cursor *cursor, struct channel channel);
struct channel cursor_channel(const struct install_cursor *cursor); /* the result points into the cursor */
/* Returns the step of a full install that sends rows of the family; 0: none. */
uint8_t step_of_family(enum store_family family);

/* ---- sender ------------------------------------------------------------------------------------- */
/* What has changed since the base in the channel that a delta is sending. This is only a cache, which is reloaded from
 * the snapshot if necessary. */
struct delta_changes {
    bool is_loaded;
    uint8_t channel_type;
    uint32_t id_len;
    uint8_t id[CHANNEL_ID_MAX_BYTES];
    uint64_t first_new_seq;   /* seq of the first message row above the base; 0: none */
    uint64_t last_old_seq;    /* seq of the last message row at or below the base; 0: none */
    uint64_t max_deleted_seq; /* the highest seq deleted since the base */
    /* owned; the first seqs of the ranges deleted since the base, ascending. Only those above window_after are
     * loaded */
    uint64_t *starts;
    uint32_t starts_count; /* at most CHANGES_WINDOW */
    bool has_more_starts;  /* there are more such ranges than fit into `starts` */
    uint64_t window_after;
    bool has_deleted_ranges; /* the channel has any, of whatever age */
};

struct msg_install_sender {
    struct store *store;             /* borrowed */
    struct store_snapshot *snapshot; /* owned */
    uint32_t slot;
    struct row_applied applied;
    struct slot_state state;
    uint64_t first_base;        /* the lowest base from which a delta is possible */
    uint64_t job_changed_index; /* the highest changed_index of an ended job, if it is above first_base; else 0 */
    enum msg_install_kind kind; /* 0: not started */
    uint64_t base;
    struct delta_changes changes;
    struct store_value value; /* owned; the row that was read last */
    struct buf key, row;      /* owned; the row that is being encoded */
};

/* The state of one call of msg_install_sender_next, which fills a chunk. */
struct chunk_writer {
    struct msg_install_sender *sender;
    struct install_cursor at;
    struct chunk_out *chunk;
    uint32_t max_rows;
    size_t max_bytes;
    uint64_t records_bytes; /* store_delete_record_bytes of the records in the chunk */
    bool is_full;
};

/* Adds a row to the chunk. If it does not fit, returns false and sets is_full. */
bool sender_add(struct chunk_writer *writer, enum store_family family, struct bytes key, struct bytes value);
/* Like sender_add, for a row that is not encoded yet. */
bool sender_add_row(struct chunk_writer *writer, const struct store_row *row);
/* Each of these adds the rows of one step (enum install_step) after the cursor writer->at, and moves the cursor
 * along. It returns when the step has no more rows, or the chunk is full. The last three are in sender_delta.c. */
MUST_USE enum err sender_add_values(struct chunk_writer *writer, struct why *why);
MUST_USE enum err sender_add_messages(struct chunk_writer *writer, struct why *why);
MUST_USE enum err sender_add_records(struct chunk_writer *writer, struct why *why);
MUST_USE enum err sender_add_changes(struct chunk_writer *writer, struct why *why);
MUST_USE enum err sender_add_changed_users(struct chunk_writer *writer, struct why *why);
/* Finds where the messages of a channel that were stored after the log index `base` begin. *ret_first_new_seq is the
 * seq of the first of them, and *ret_last_old_seq that of the last message stored up to `base`. Each is 0 if there is
 * no such message. last_seq: the channel's last seq if the caller knows it, which makes the first read cheaper;
 * otherwise MSG_SEQ_MAX. */
MUST_USE enum err sender_find_first_new(struct msg_install_sender *sender, struct channel_rows rows, uint64_t base,
                                        uint64_t last_seq, uint64_t *ret_first_new_seq, uint64_t *ret_last_old_seq,
                                        struct why *why);
/* Describes in *why that the sender could not read `what`. Returns err, but ERR_CORRUPT in place of ERR_NOT_FOUND. */
enum err sender_fault(const struct msg_install_sender *sender, enum err err, const char *what, struct why *why);

/* ---- sink --------------------------------------------------------------------------------------- */
/* The *tally*: the digest and the counts of the rows that the receiver has so far. At the end they must equal those of
 * the sender. */
struct sink_tally {
    struct hash128 digest;
    struct slot_state state;
};

/* What the receiver already has of the channel whose messages a delta is merging. */
struct sink_channel {
    uint8_t type;
    uint32_t id_len;
    uint8_t id[CHANNEL_ID_MAX_BYTES];
    bool is_loaded;
    uint64_t last_seq;      /* of the last message row that the receiver had before this chunk */
    bool has_deleted_range; /* `deleted_range` is the channel's next deleted range */
    struct row_deleted deleted_range;
    struct store_iter *deleted_iter; /* owned */
};

struct msg_sink {
    struct msg *msg;     /* borrowed */
    struct store *store; /* borrowed */
    uint32_t slot;
    enum msg_install_kind kind;
    uint64_t base;
    struct raft_pos target;
    bool has_changed_rows; /* this install, or an unfinished one that it has replaced, has changed rows */

    /* After the last chunk written: */
    uint64_t next_chunk_number, rows, bytes;
    uint64_t counts[STORE_FAMILIES];
    struct buf cursor; /* owned */

    struct sink_tally tally;           /* includes the rows in `batch` */
    struct sink_tally saved_tally;     /* as stored; restored if a chunk fails */
    struct store_batch *batch;         /* owned; empty outside msg_sink_rows */
    bool has_unwritten_deleted_ranges; /* `batch` changes deleted ranges */
    struct sink_channel cached_channel;
    struct store_value value; /* owned */
    struct buf decode_memory; /* owned; memory for the ranges of a decoded delete record */
};

/* sink_state.c: adds the sink's progress (STORE_SLOT_SINK) to batch. */
void sink_put_progress(const struct msg_sink *sink, struct store_batch *batch);
/* Writes the sink's batch without fsync. It includes the progress and the tally, so that these match the rows after a
 * crash. Later reads see the rows. */
MUST_USE enum err sink_write_batch(struct msg_sink *sink, struct why *why);
void sink_digest_add(struct msg_sink *sink, struct hash128 hash);
void sink_digest_sub(struct msg_sink *sink, struct hash128 hash);
/* Describes in *why that the sink could not read `what`. Returns err. */
enum err sink_fault(const struct msg_sink *sink, enum err err, const char *what, struct why *why);
/* Finds a dedup generation in the sink's tally. NULL: there is none with this id. */
struct generation *sink_find_generation(struct msg_sink *sink, uint64_t id);
/* Replaces the sink's list of generations with `value`, the sender's STORE_SLOT_GENERATIONS. */
MUST_USE enum err sink_set_generations(struct msg_sink *sink, struct bytes value, struct why *why);
/* sink_delta.c: merges one row of a delta with what the receiver has. `row` is the decoded form of `raw`. */
MUST_USE enum err sink_merge(struct msg_sink *sink, const struct store_row *row, const struct chunk_row *raw,
                             struct why *why);
/* Discards what sink->cached_channel has loaded, and closes its iterator. The next message loads its channel again. */
void sink_unload_channel(struct msg_sink *sink);
/* Returns the hash that a row of the family STORE_USERS adds to the digest: a user row, a delete job or a proof. */
struct hash128 users_family_row_hash(const struct store_row *row);

#endif
