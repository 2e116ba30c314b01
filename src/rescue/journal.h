/* SPDX-License-Identifier: Apache-2.0 */
/* The journal of deletes: the replies to `GET /v1/deletes?marks=1` with `Accept:
 * application/x-ndjson`. A file has all pages of one export. Several files may be read, in any order,
 * and with overlaps.
 * A line is a delete, or a mark after the last delete of a slot. Each line has an `after_index`:
 * between this log index and its own there is no other delete of the slot. This shows whether
 * deletes are missing. A file without the mark of a slot is incomplete.
 * Before a mark come the lines with the state of its slot at that time: all channels with limits, the dedup rows of
 * deleted messages, and all jobs.
 * The mark of slot 0 has the retention rules.
 * A file begins with a line for each node, with its catalog of backups.
 *
 * Thread: one at a time. */
#ifndef RESCUE_JOURNAL_H
#define RESCUE_JOURNAL_H

#include "base/arena.h"
#include "base/channel.h"
#include "base/delete_origin.h"
#include "base/ranges.h"
#include "base/why.h"
#include "msg/types.h"

/* A line can contain the largest catalog that a node sends. */
enum { JOURNAL_LINE_MAX_BYTES = 6 * 1024 * 1024, JOURNAL_RECORDS_MAX = 50 * 1000 * 1000 };

/* What a slot had besides its deletes when a mark was written. The arrays are in the arena of the journal. */
struct journal_state {
    uint32_t slot;
    uint64_t term;         /* of the entry at the mark's index; 0: unknown */
    uint64_t erase_index;  /* deletes up to this log index were to be purged at once */
    uint64_t limits_index; /* the limits have all changes up to this log index */
    struct msg_limits *limits;
    struct msg_user_deletion *jobs;
    struct msg_retry *retries;
    uint32_t retries_count, retries_capacity, limits_count, limits_capacity, jobs_count, jobs_capacity;
};

struct journal_record {
    uint32_t slot;
    bool is_mark; /* not a delete: has only slot and indexes */
    uint64_t log_index, after_index, deleted_at_ms;
    struct channel channel;
    struct channel_trace trace; /* if the channel was forgotten; its id is then empty */
    const struct range *ranges; /* ascending */
    uint32_t ranges_count;
    uint64_t deleted_count, already_deleted;
    struct delete_origin origin;
    const struct journal_state *state; /* of a mark */
};

/* The catalog of a node in one of the files. */
struct journal_catalog {
    uint64_t node, listed_ms; /* listed_ms 0: the node has not answered */
    struct bytes encoded;     /* catalog_records_decode accepts it */
};

enum { JOURNAL_CLUSTER_SIZE = 17, JOURNAL_CATALOGS_MAX = 16384 };

struct journal {
    char cluster[JOURNAL_CLUSTER_SIZE]; /* identity of the cluster in the marks; "": they have none */
    struct arena arena;
    struct journal_record *records; /* owned; by slot, then log index, without duplicates */
    uint32_t count, capacity;
    struct journal_catalog *catalogs; /* in arena */
    uint32_t catalogs_count, catalogs_capacity;
    struct retention_rules rules; /* the newest ones of all marks; in arena */
    uint64_t skipped_ms;          /* the highest node_skipped_ms of all marks */
    struct journal_state pending; /* lines that wait for their mark */
    const char *
        *cut_files; /* owned, by slot: a file without the mark of the slot; NULL: none. NULL: no file was read */
};

void journal_init(struct journal *journal);
void journal_done(struct journal *journal);
/* Adds the lines of a file. The journal keeps path. An incomplete file is accepted, see cut_files. Errors: ERR_CORRUPT, with file and line; ERR_NOT_FOUND, ERR_IO. */
MUST_USE enum err journal_read(struct journal *journal, const char *path, uint32_t slot_count, struct why *why);
/* Adds a line without its line end. Errors: ERR_CORRUPT. */
MUST_USE enum err journal_add_line(struct journal *journal, struct bytes line, uint32_t slot_count, struct why *why);
/* Sorts the records and removes duplicates. ERR_CORRUPT: two lines of one delete differ. */
MUST_USE enum err journal_sort(struct journal *journal, struct why *why);
/* Returns the records of a slot: [*ret_from, *ret_to). Call journal_sort before. */
void journal_slot(const struct journal *journal, uint32_t slot, uint32_t *ret_from, uint32_t *ret_to);

#endif
