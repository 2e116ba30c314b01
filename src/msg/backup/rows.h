/* SPDX-License-Identifier: Apache-2.0 */
/* Private header of src/msg/backup: the rows of a backup, and its catalog in memory. rows.c and catalog.c must not
 * call a function that needs a database, because lethectl links them. Thread: as msg/backup.h. */
#ifndef MSG_BACKUP_ROWS_H
#define MSG_BACKUP_ROWS_H

#include "base/map.h"
#include "msg/apply/state.h"
#include "msg/backup.h"
#include "store/raw.h"
#include "wire/chunk.h"

/* ---- rows.c ---------------------------------------------------------------------------------------- */

/* A row of a backup, both encoded and decoded. */
struct backup_row {
    struct chunk_row raw;
    struct store_row decoded;
    /* The row is of the index of edited messages. `decoded` is then a message with only its key and `edit`. */
    bool is_edit;
    struct hash128 hash; /* of a message; catalog.c sets it */
};

/* Decodes row->raw into row->decoded, and checks that the row belongs to `slot`. `memory` is for the ranges of a delete
 * record. Errors: as store_row_decode */
MUST_USE enum err backup_row_decode(struct backup_row *row, uint32_t slot, struct buf *memory, struct why *why);
/* Adds a row to the totals that the END frame of a backup has for each slot. */
void backup_row_count(const struct chunk_row *raw, struct backup_counts *counts);

/* The key of a channel in a map. */
struct name_key {
    uint8_t data[1 + CHANNEL_ID_MAX_BYTES];
};
/* Returns the map key of a channel: its type and its id. The result points into *space. */
struct bytes name_key_of(struct channel channel, struct name_key *space);

/* Removes the values of `other` from *ranges. */
void ranges_subtract(struct ranges *ranges, const struct ranges *other);
void ranges_add_all(struct ranges *ranges, const struct range *items, size_t count);
uint64_t ranges_size(const struct ranges *ranges); /* the number of values */

/* ---- read.c ---------------------------------------------------------------------------------------- */
/* Returns the hash that the row adds to the digest of its slot. */
struct hash128 row_hash(const struct store_row *row);
/* Whether a differential backup since this log index leaves out the jobs that have not changed. Normally it does, and a
 * restore takes them from an older source. But once the floor has passed `since`, a job can have changed and then
 * expired. A restore would take it for unchanged, and bring back its old row. So the backup then has all jobs. */
bool backup_leaves_out_jobs(uint64_t since, struct floor floor);
/* Whether a differential backup that leaves out some jobs has this job. */
bool backup_has_job(uint64_t since, const struct row_delete_job *job);

/* ---- catalog.c ------------------------------------------------------------------------------------- */

/* The number and the hash of some messages. */
struct message_sum {
    uint64_t count;
    struct hash128 hash; /* the sum of their row_message_hash */
};

/* What the catalog of a source says about one channel. */
struct listed_channel {
    struct listed_channel *next;
    struct channel name;
    struct row_channel row; /* last_seq and totals_at_last include all messages */
    struct ranges deleted;
    struct row_deleted last_deleted;
    struct listed_edit {
        uint64_t seq, log_index;
        bool is_growth;
    } *edits; /* the last edit of each edited message, by seq */
    uint32_t edits_count, edits_capacity;
    struct message_sum existing;   /* the messages that the channel has, computed from the rows above */
    struct message_sum received;   /* those that the source has given so far */
    struct merged_channel *merged; /* borrowed; what a merge has written of it (merging.h) */
};

/* The catalog of one source in memory: which channels and messages exist, and in which versions. */
struct msg_catalog {
    struct backup_scope scope;
    bool is_complete; /* the messages have begun */
    struct backup_counts counts;
    struct listed_channel *channels;
    struct listed_channel *last_found; /* the last result of catalog_find */
    struct map *by_name;               /* owned; name_key_of -> struct listed_channel */
    struct arena arena;                /* owned; the channels and their edits */
    uint8_t last_family_rank;          /* where the family of the last row comes in the order of families */
    struct buf last_key;               /* owned; the key of the last row */
    struct buf decode_memory;          /* owned; for the ranges of a decoded delete record */
};

typedef enum err row_visitor(void *arg, const struct backup_row *row, struct why *why);
/* Takes the next chunk of encoded rows of a source. Checks each row against the rows before it, records it in the
 * catalog, and passes it to `visit`, which may be NULL. Stops at the first invalid row, or error of `visit`. */
MUST_USE enum err catalog_visit(struct msg_catalog *catalog, struct bytes rows, row_visitor *visit, void *arg,
                                struct why *why);
struct listed_channel *catalog_find(struct msg_catalog *catalog, struct channel name); /* NULL: there is none */

/* Whether the channel has a message with this seq that is not deleted. */
bool listed_has_message(const struct listed_channel *channel, uint64_t seq);
/* Returns the log index of the last edit of a message; 0: none. */
uint64_t listed_last_edit_index(const struct listed_channel *channel, uint64_t seq);
/* Whether an edit after this log index has replaced the text of the message. Growth replaces nothing. */
bool listed_is_replaced_after(const struct listed_channel *channel, uint64_t seq, uint64_t log_index);

static inline void message_sum_add(struct message_sum *sum, struct hash128 hash)
{
    sum->count++;
    sum->hash = hash128_add(sum->hash, hash);
}

static inline bool message_sum_is_equal(struct message_sum a, struct message_sum b)
{
    return a.count == b.count && hash128_is_equal(a.hash, b.hash);
}

#endif
