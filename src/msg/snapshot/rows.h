/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Private header of src/msg/snapshot: the decoding of rows, and the in-memory form of a journal. Thread: as
 * msg/snapshot.h.
 */
#ifndef MSG_SNAPSHOT_ROWS_H
#define MSG_SNAPSHOT_ROWS_H

#include "msg/install/installing.h"
#include "msg/snapshot.h"

/* ---- rows.c ---------------------------------------------------------------------------------------- */
/* Decodes the rows of one slot of a backup, journal or replica, and checks their order. Set `slot`, and zero the other
 * members. */
struct row_stream {
    uint32_t slot;
    uint8_t step;           /* of the last row: enum install_step */
    struct buf key, ranges; /* owned. key: of the last row. ranges: memory for a decoded delete record */
};
typedef enum err row_visitor(void *arg, const struct store_row *row, const struct chunk_row *raw, struct why *why);
/* Calls visit for each row, until it returns an error. */
MUST_USE enum err row_stream_visit(struct row_stream *stream, struct bytes rows, row_visitor *visit, void *arg,
                                   struct why *why);
void row_stream_done(struct row_stream *stream);
/* Returns the hash that the row adds to the digest of its slot. */
struct hash128 row_hash(const struct store_row *row);

/* The key of a channel in a map. */
struct name_key {
    uint8_t data[1 + CHANNEL_ID_MAX_BYTES];
};
struct bytes name_key_of(struct channel channel, struct name_key *space);

/* ---- journal.c ------------------------------------------------------------------------------------- */
struct journal_channel {
    uint64_t created_index; /* of the entry that created the channel; UINT64_MAX: the journal has no row for it */
    struct range *deleted;  /* ascending */
    uint32_t deleted_count, deleted_capacity;
    struct journal_edit {
        uint64_t seq, log_index;
    } *edits; /* the last edit of each edited message, by seq */
    uint32_t edits_count, edits_capacity;
};

struct msg_journal {
    uint64_t applied_index;
    struct buf rows;          /* owned; all encoded rows of the journal */
    struct map *channels;     /* owned; name_key_of -> struct journal_channel */
    struct arena arena;       /* owned; the channels and their arrays */
    struct row_stream stream; /* owned */
};

/*
 * Finds the channel as it existed at log index `index`. Returns NULL if the journal has no channel with this name, or
 * only one that was created later, which means that the earlier channel was forgotten.
 */
const struct journal_channel *journal_find(const struct msg_journal *journal, struct channel channel, uint64_t index);
bool journal_is_deleted(const struct journal_channel *channel, uint64_t seq);
/* Returns the log index of the last edit of a message; 0: none. */
uint64_t journal_last_edit(const struct journal_channel *channel, uint64_t seq);

#endif
