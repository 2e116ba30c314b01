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
    RECORD_KINDS
};

enum { SEGMENT_HEAD_BYTES = 24, RECORD_HEAD_BYTES = 12, LOG_VERSION = 1 };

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

void record_put_bounds(struct raftlog_batch *batch, uint32_t slot,
                       const struct raftlog_bounds *bounds);
void record_put_seal(struct raftlog_batch *batch);
/* Ends the write, so that its size is known. */
void record_put_end(struct raftlog_batch *batch);
/* Adds the checksum of a record to that of its write. */
uint32_t record_sum(uint32_t all, uint32_t crc);
/* Completes an ended batch for this place. durable: the place up to which the log is durable. chain: checksum of
 * the last record before. Returns that of the last one of the batch. */
uint32_t record_finish(struct raftlog_batch *batch, uint64_t place, uint64_t durable,
                       uint32_t chain);
/* The header of a segment. */
void record_put_segment(struct buf *buf, uint32_t generation);
/* Returns its generation. 0: the file was never used, or (*ret_is_damaged) the header is invalid. */
uint32_t record_get_segment(const uint8_t head[SEGMENT_HEAD_BYTES], bool *ret_is_damaged);
/* bytes: from the record to the end of what was read. Returns false if there is no valid record. */
bool record_parse(struct bytes bytes, uint64_t place, struct record *ret);
/* Whether the header has a kind, and a length that this kind may have. */
bool record_has_length(const uint8_t head[RECORD_HEAD_BYTES]);
/* Size of the record whose header this is. */
uint32_t record_size(const uint8_t head[RECORD_HEAD_BYTES]);

/* ---- raftlog.c -------------------------------------------------------------------------------- */
struct slot_log {
    struct raftlog_state state;
    uint64_t base, base_term;
    uint64_t known_base,
        known_term; /* of the newest record that has them; base may be that of a hole */
    uint64_t cuts;  /* how often entries were removed at the end */
    /* Places of the entries base + 1, ... : 8 bytes for each. Owned */
    uint64_t *places;
    uint32_t first, count, capacity; /* first: of places that are in use */
    uint64_t unmovable_base;         /* with this base its entries could not be moved */
    bool has_state, has_hole, is_unmovable;
};

struct segment {
    struct log_file *file; /* owned */
    uint32_t number, generation;
    uint64_t bytes;   /* size of the file */
    uint32_t readers; /* it stays while it is read */
    bool is_reused;   /* the file was an earlier segment, so its blocks have been written */
};

struct raftlog {
    struct log_files *files; /* owned */
    uint32_t slot_count;
    bool read_only, is_damaged;

    /* For writers, who take turns. */
    struct mutex write_lock;
    struct raftlog_batch own; /* records that the log itself adds */
    uint64_t durable;         /* up to this place */
    uint32_t end;             /* offset in the last segment */
    uint32_t chain, next_number;
    bool keeps_no_spare;  /* raftlog_renew has begun, and old files remain */
    bool is_sealed;       /* the last segment: the next write begins another one */
    struct segment spare; /* the next segment; file NULL: none yet */
    struct buf strays;    /* owned; uint32_t each: files that are not part of the log */

    /* Changed with both locks; either one is enough to read. */
    struct mutex lock;
    struct slot_log *slots;   /* owned */
    struct segment *segments; /* owned; their generations are consecutive */
    uint32_t segments_count, segments_capacity;
};

/* Updates the slots. records: valid ones, beginning at place. */
void raftlog_apply(struct raftlog *log, struct bytes records, uint64_t place);
void raftlog_add_segment(struct raftlog *log, const struct segment *segment);

/* ---- load.c ----------------------------------------------------------------------------------- */
/* Reads all segments. */
MUST_USE enum err raftlog_load(struct raftlog *log, struct why *why);

#endif
