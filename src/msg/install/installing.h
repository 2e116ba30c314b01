/* SPDX-License-Identifier: Apache-2.0 */
/* Private header of installs: cursors, the source and the sink.
 * Thread: as install.h. */
#ifndef MSG_INSTALLING_H
#define MSG_INSTALLING_H

#include "msg/query/view.h"
#include "msg/install.h"
#include "store/raw.h"

/* ---- cursors (cursor.c) -------------------------------------------------------------------------- */
/* The steps of an install. A full install has VALUES to USERS, a delta VALUES and RECORDS to CHANGED_USERS. */
enum install_step {
    STEP_VALUES = 1,
    STEP_MESSAGES,
    STEP_CHANNELS,
    STEP_DELETED,
    STEP_DELETE_LOG,
    STEP_DEDUP,
    STEP_USERS,
    STEP_RECORDS,
    STEP_CHANGES, /* one changed channel after another */
    STEP_CHANGED_USERS,
    STEP_DONE
};

/* The parts of a changed channel, in this order. NAME: the dedup row of the last message sent. NAMES: dedup rows of
 * messages that may have been deleted. */
enum install_part { PART_INTERVALS = 1, PART_MESSAGES, PART_NAME, PART_ROW, PART_NAMES, PART_END };

enum { INSTALL_KEY_MAX_BYTES = 2048 };

struct install_cursor {
    uint8_t kind, step, part;
    uint64_t base, target;           /* of the session */
    uint64_t counts[STORE_FAMILIES]; /* rows sent so far */
    uint64_t number;                 /* last value, record, end of interval or seq sent */
    uint64_t generation;             /* NAMES: of the last row */
    uint8_t channel_type;            /* CHANGES: the channel; no id: before the first one */
    uint32_t id_len, key_len;
    uint8_t id[CHANNEL_ID_MAX_BYTES];
    uint8_t key[INSTALL_KEY_MAX_BYTES]; /* last row sent; empty: before the first one */
};

void cursor_encode(const struct install_cursor *cursor, struct buf *ret);
MUST_USE enum err cursor_decode(struct bytes bytes, struct install_cursor *ret, struct why *why);
void cursor_set_key(struct install_cursor *cursor, struct bytes key);
void cursor_set_channel(struct install_cursor *cursor, struct channel channel);
struct channel cursor_channel(const struct install_cursor *cursor);
/* Returns the step of a full install that sends rows of the family; 0: none. */
uint8_t step_of_family(enum store_family family);

/* ---- source ------------------------------------------------------------------------------------- */
/* What changed in the current channel of a delta. Read again from the snapshot when needed. */
struct changes {
    bool is_loaded;
    uint8_t channel_type;
    uint32_t id_len;
    uint8_t id[CHANNEL_ID_MAX_BYTES];
    uint64_t first;        /* seq of the first message row above the base; 0: none */
    uint64_t below;        /* seq of the last message row at or below the base; 0: none */
    uint64_t max_end;      /* of the ranges deleted above the base */
    uint64_t *starts;      /* owned; the lowest starts of such ranges above window_after */
    uint32_t starts_count; /* at most CHANGES_WINDOW */
    bool is_cut;           /* there are more */
    uint64_t window_after;
    bool has_intervals;
};

struct msg_source {
    struct store *store;             /* borrowed */
    struct store_snapshot *snapshot; /* owned */
    uint32_t slot;
    struct row_applied applied;
    struct slot_state state;
    uint64_t first_base;        /* of a delta: the delete log and the user deletions reach back to here */
    enum msg_install_kind kind; /* 0: not started */
    bool omits_messages;        /* for a journal: a full copy has only the edits of messages */
    uint64_t base;
    struct changes changes;
    struct store_value value; /* owned; the row that was read last */
    struct buf key, row;      /* owned; the row that is being encoded */
};

/* A chunk being filled. */
struct feed {
    struct msg_source *source;
    struct install_cursor at;
    struct chunk_out *chunk;
    uint32_t max_rows;
    size_t max_bytes;
    bool is_full;
};

/* Returns false and sets is_full if the chunk has no room. */
bool feed_add(struct feed *feed, enum store_family family, struct bytes key, struct bytes value);
bool feed_add_row(struct feed *feed, const struct store_row *row);
/* source_delta.c: add rows of one step until the chunk is full. */
MUST_USE enum err feed_records(struct feed *feed, struct why *why);
MUST_USE enum err feed_changes(struct feed *feed, struct why *why);
MUST_USE enum err feed_changed_users(struct feed *feed, struct why *why);
/* Finds the first message row above base, and the last one that is not; 0: none. */
MUST_USE enum err source_find_suffix(struct msg_source *source, struct channel channel, uint64_t base,
                                     uint64_t *ret_first, uint64_t *ret_below, struct why *why);
enum err source_fault(const struct msg_source *source, enum err err, const char *what, struct why *why);

/* ---- sink --------------------------------------------------------------------------------------- */
/* The digest and counts of the rows received so far. */
struct sink_run {
    struct hash128 digest;
    struct slot_state state;
};

/* The rows that the receiver has of the current channel of a delta. */
struct sink_channel {
    uint8_t type;
    uint32_t id_len;
    uint8_t id[CHANNEL_ID_MAX_BYTES];
    bool is_loaded;
    uint64_t last_seq; /* of the message rows before this chunk */
    bool has_interval; /* interval is the next deleted one */
    struct row_deleted interval;
    struct store_iter *intervals; /* owned */
};

struct msg_sink {
    struct msg *msg;     /* borrowed */
    struct store *store; /* borrowed */
    uint32_t slot;
    enum msg_install_kind kind;
    uint64_t base;
    struct raft_pos target;
    bool has_changed;
    /* After the last chunk written: */
    uint64_t next_number, rows, bytes;
    uint64_t counts[STORE_FAMILIES];
    struct buf cursor; /* owned */

    struct sink_run run;       /* includes the open batch */
    struct sink_run saved;     /* as stored */
    struct store_batch *batch; /* owned; empty outside msg_sink_rows */
    bool has_intervals;        /* the open batch changes intervals */
    struct sink_channel channel;
    struct store_value value, scrap; /* owned */
    struct buf extra;                /* owned; ranges of a record */
};

/* sink_state.c: adds the progress to batch. */
void sink_put_state(const struct msg_sink *sink, struct store_batch *batch);
/* Writes the open batch with the current digest. */
MUST_USE enum err sink_write(struct msg_sink *sink, struct why *why);
void sink_add(struct msg_sink *sink, struct hash128 hash);
void sink_sub(struct msg_sink *sink, struct hash128 hash);
enum err sink_fault(const struct msg_sink *sink, enum err err, const char *what, struct why *why);
/* Finds a live dedup generation. NULL: there is none with this id. */
struct generation *sink_find_generation(struct msg_sink *sink, uint64_t id);
/* Sets the live generations. Those that stay keep their counts. */
MUST_USE enum err sink_set_generations(struct msg_sink *sink, struct bytes value, struct why *why);
/* sink_delta.c: merges one row of a delta. */
MUST_USE enum err sink_merge(struct msg_sink *sink, const struct store_row *row, const struct chunk_row *raw,
                             struct why *why);
void sink_channel_leave(struct msg_sink *sink);
/* What a row of STORE_USERS adds to the digest. */
struct hash128 user_row_hash(const struct store_row *row);

#endif
