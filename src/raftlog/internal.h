/* SPDX-License-Identifier: Apache-2.0 */
/* Declarations shared by the files of this module. */
#ifndef RAFTLOG_INTERNAL_H
#define RAFTLOG_INTERNAL_H

#include "base/check.h"
#include "raftlog/raftlog.h"
#include "sys/thread.h"

/* ---- record.c: records and writes ------------------------------------------------------------- */
enum record_kind {
    RECORD_START = 1, /* begins each write */
    RECORD_ENTRY,
    RECORD_STATE,
    RECORD_CUT,
    RECORD_BASE,
    RECORD_RESET,
    RECORD_BOUNDS, /* at the start of a segment: what the log of a slot had then */
    RECORD_SEAL,   /* the segment is complete */
    RECORD_END,    /* ends each write, with a checksum of it */
    RECORD_MOVED,  /* an entry that the log has already, at a new place */
    RECORD_KINDS
};

enum { SEGMENT_HEAD_BYTES = 64, RECORD_HEAD_BYTES = 20, RECORD_CUTS_AT = 16, LOG_VERSION = 1 };

struct record {
    uint8_t kind, entry_kind;
    uint16_t slot;
    uint32_t crc;
    uint32_t size; /* in the file, with header and padding */
    struct bytes body;
};

/* A place in the log: generation of the segment << 32 | offset. */
static inline uint64_t place_of(uint32_t generation, uint64_t offset)
{
    return (uint64_t)generation << 32 | offset;
}

void record_put_bounds(struct raftlog_batch *batch, uint32_t slot, const struct raftlog_bounds *bounds);
void record_put_moved(struct raftlog_batch *batch, uint32_t slot, const struct raftlog_entry *entry);
void record_put_seal(struct raftlog_batch *batch);
/* Ends the write, so that its size is known. */
void record_put_end(struct raftlog_batch *batch);
/* Adds the checksum of a record to that of its write. */
uint32_t record_sum(uint32_t all, uint32_t crc);
/* Completes an ended batch for this place. secret: of the segment. durable: the place up to which the log is durable.
 * chain: checksum of the last record before. Returns that of the last one of the batch. */
uint32_t record_finish(struct raftlog_batch *batch, uint64_t place, uint64_t secret, uint64_t durable, uint32_t chain);
/* The header of a segment. */
void record_put_segment(struct buf *buf, uint32_t generation, uint64_t secret, uint32_t owner);
/* 0: unknown. It has no checksum, so it counts only if both copies have it. */
uint32_t record_get_owner(const uint8_t head[SEGMENT_HEAD_BYTES]);
/* Returns its generation. 0: the file is not in use, or (*ret_is_damaged) the header is invalid. */
uint32_t record_get_segment(const uint8_t head[SEGMENT_HEAD_BYTES], uint64_t *ret_secret, bool *ret_is_damaged);
/* The version in a header whose checksum is correct, else 0. All versions keep it and the checksum in their places. */
uint32_t record_get_version(const uint8_t head[SEGMENT_HEAD_BYTES]);
/* bytes: from the record to the end of what was read. Returns false if there is no valid record. It reads only the
 * header of other bytes, also if they look like a long record. */
bool record_parse(struct bytes bytes, uint64_t place, uint64_t secret, struct record *ret);
/* Size of the record whose header this is. */
uint32_t record_size(const uint8_t head[RECORD_HEAD_BYTES]);

/* ---- raftlog.c -------------------------------------------------------------------------------- */
struct slot_log {
    struct raftlog_state state;
    uint64_t base, base_term;
    uint32_t cuts; /* how often entries were removed at the end, modulo 2^31 */
    /* Places of the entries base + 1, ... : 8 bytes for each. 0: the entry is lost. Owned */
    uint64_t *places;
    uint32_t first, count, capacity; /* first: of places that are in use */
    uint64_t unordered_to;           /* the entries after this one are not lost, and their places ascend */
    bool has_state;
    /* While the records of a batch get their number of cuts: as after the record before. */
    uint32_t batch_cuts;
    uint64_t batch_last;
};

struct segment {
    struct log_file *file; /* owned */
    uint32_t number, generation;
    uint64_t secret;  /* of this use of the file */
    uint64_t bytes;   /* size of the file */
    uint32_t entries; /* of all slots, that are still in their logs */
    uint32_t readers; /* it stays while it is read */
    uint32_t origin;  /* generation of the first use of a reused file, whose bytes it may still have; 0: it is new */
};

struct raftlog {
    struct log_files *files; /* owned */
    uint32_t slot_count;
    uint32_t owner; /* as in the headers; not 0 */
    bool read_only;
    bool is_foreign;     /* while it is loaded: a segment has another owner */
    uint64_t damaged_to; /* see raftlog_places */

    /* For writers, who take turns. */
    struct mutex write_lock;
    struct raftlog_batch own; /* records that the log itself adds */
    uint64_t durable;         /* up to this place */
    uint32_t end;             /* offset in the last segment */
    uint32_t chain, next_number;
    int64_t movable_bytes;  /* the budget of raftlog_move; other writes increase it */
    uint32_t renewed;       /* files up to this generation have removed entries, and are not used again */
    uint64_t renewed_bytes; /* written by the steps of the last renewal */
    bool is_renewing;       /* it has another step */
    bool is_sealed;         /* the last segment: the next write begins another one */
    struct segment spare;   /* the next segment; file NULL: none yet */
    struct buf strays;      /* owned; uint32_t each: files that are not part of the log */

    /* Changed with both locks; either one is enough to read. */
    struct mutex lock;
    uint32_t spare_origin;    /* as origin, of the spare file; 0: there is none, or it is new */
    struct slot_log *slots;   /* owned */
    struct segment *segments; /* owned; their generations are consecutive */
    uint32_t segments_count, segments_capacity;
};

/* Updates the slots. records: valid ones, beginning at place, in a segment of the list. */
void raftlog_apply(struct raftlog *log, struct bytes records, uint64_t place);
void raftlog_add_segment(struct raftlog *log, const struct segment *segment);

/* ---- load.c ----------------------------------------------------------------------------------- */
/* Reads all segments. Errors: as raftlog_open */
MUST_USE enum err raftlog_load(struct raftlog *log, struct why *why);

#endif
