/* SPDX-License-Identifier: Apache-2.0 */
/* Private declarations of src/raftlog: the encoding of records, and the in-memory index. README.md describes the
 * format. */
#ifndef RAFTLOG_INTERNAL_H
#define RAFTLOG_INTERNAL_H

#include "base/check.h"
#include "raftlog/raftlog.h"
#include "sys/thread.h"

/* ---- record.c: records and writes ------------------------------------------------------------- */
enum record_kind {
    RECORD_START = 1, /* begins each write */
    RECORD_ENTRY,     /* a Raft entry */
    RECORD_STATE,     /* a slot's term, vote and commit index */
    RECORD_CUT,       /* removes the end of a slot's log */
    RECORD_BASE,      /* removes the beginning of a slot's log */
    RECORD_RESET,     /* removes a slot's whole log */
    RECORD_BOUNDS,    /* at the start of a segment: the base and last index of a slot's log */
    RECORD_SEAL,      /* the segment is complete */
    RECORD_END,       /* ends each write, with a checksum of it */
    RECORD_MOVED,     /* a copy of an existing entry, written so that its old segment can be deleted */
    RECORD_KINDS
};

enum { SEGMENT_HEAD_BYTES = 64, RECORD_HEAD_BYTES = 20, RAFTLOG_VERSION = 1 };

/* Offsets in the header of a record. */
enum { RECORD_KIND_AT = 8, RECORD_ENTRY_KIND_AT = 9, RECORD_SLOT_AT = 10, RECORD_TAG_AT = 12, RECORD_CUTS_AT = 16 };

struct record {
    enum record_kind kind;
    uint8_t entry_kind;
    uint16_t slot;
    uint32_t crc;
    uint32_t size; /* in the file, with header and padding */
    struct bytes body;
};

/* Returns the file offset of `offset` in the segment of this generation. */
static inline uint64_t file_offset_of(uint32_t generation, uint64_t offset)
{
    return (uint64_t)generation << 32 | offset;
}

void record_put_bounds(struct raftlog_batch *batch, uint32_t slot, const struct raftlog_bounds *bounds);
void record_put_moved(struct raftlog_batch *batch, uint32_t slot, const struct raftlog_entry *entry);
void record_put_seal(struct raftlog_batch *batch);
/* Appends the END record. The batch then has its final size. */
void record_put_end(struct raftlog_batch *batch);
/* Returns the checksum of a write so far (write_crc), extended by the checksum of its next record (crc). */
uint32_t record_extend_write_crc(uint32_t write_crc, uint32_t crc);
/* Makes a batch ready to be written at `file_offset`: fills in its START record, and each record's checksum and tag.
 * Call record_put_end first. durable: the file offset up to which the log is synced. Returns the checksum of the
 * batch's last record, which is the chain for the next batch. */
uint32_t record_finish(struct raftlog_batch *batch, uint64_t file_offset, uint64_t secret, uint64_t durable,
                       uint32_t chain);
/* Appends the header of a segment to buf. */
void record_put_segment_header(struct buf *buf, uint32_t generation, uint64_t secret, uint32_t owner);
/* Returns the owner field of a segment header, which identifies the data directory, or 0 if its two copies differ.
 * The field has no checksum. */
uint32_t record_get_owner(const uint8_t head[SEGMENT_HEAD_BYTES]);
/* Returns the generation in a segment header. Returns 0 if the file is not in use, or if the header is invalid; the
 * latter sets *ret_is_damaged. */
uint32_t record_get_generation(const uint8_t head[SEGMENT_HEAD_BYTES], uint64_t *ret_secret, bool *ret_is_damaged);
/* Returns the format version of a segment header, or 0 if its checksum is wrong. Every version must keep the version
 * and the checksum at the same offsets. */
uint32_t record_get_version(const uint8_t head[SEGMENT_HEAD_BYTES]);
/* Parses and verifies the record at the start of bytes, which may extend beyond it. Returns false if there is no
 * valid record. Bytes without the segment's tag are rejected from the header alone, so scanning a file for records
 * is cheap. */
bool record_parse(struct bytes bytes, uint64_t file_offset, uint64_t secret, struct record *ret);
uint32_t record_size(const uint8_t head[RECORD_HEAD_BYTES]);

/* ---- raftlog.c -------------------------------------------------------------------------------- */
/* The in-memory index of one slot's log: where each entry is in the files. */
struct slot_log {
    struct raftlog_state state;
    uint64_t base, base_term;
    uint32_t cuts; /* number of cuts, modulo 2^31; see detect_missing_cut in raftlog.c */
    /* Owned. file_offsets[first + i] is the file offset of entry base + 1 + i, or 0 if that entry is lost. */
    uint64_t *file_offsets;
    uint32_t first, count, capacity; /* `count` elements of file_offsets are in use, from `first` on */
    /* Up to this index, entries may be lost or moved. Above it, all entries exist and their file offsets ascend. */
    uint64_t unordered_to;
    bool has_state;
    /* Used by fill_cut_counts while it goes through a batch: the values of `cuts` and of the last index after the
     * records seen so far. */
    uint32_t batch_cuts;
    uint64_t batch_last;
};

struct segment {
    struct raftlog_file *file; /* owned */
    /* number is in the file's name. */
    uint32_t number, generation;
    uint64_t secret;      /* random; changes when the file is reused */
    uint64_t bytes;       /* size of the file */
    uint32_t entries;     /* number of entries here that are still part of a slot's log */
    uint32_t readers;     /* reads in progress; the segment is not removed while there are any */
    uint32_t reused_from; /* for a reused file, which may still hold old bytes: its first generation; else 0 */
};

struct raftlog {
    struct raftlog_files *files; /* owned */
    uint32_t slot_count;
    uint32_t owner; /* identifies the data directory in segment headers; not 0 */
    bool read_only;
    bool has_other_owner; /* set during the load if a segment belongs to another data directory */
    uint64_t damaged_to;  /* see raftlog_file_offsets */

    /* write_lock serializes writers, and protects the fields from here to `strays`. */
    struct mutex write_lock;
    struct raftlog_batch first_write; /* the first write of the next segment; see prepare_segment */
    uint64_t durable;                 /* the log is synced up to this file offset */
    uint32_t end;                     /* offset of the next write in the last segment */
    /* chain: the checksum of the last record, which the next write repeats. next_file_number: the number in the name of
     * the next new file. */
    uint32_t chain, next_file_number;
    int64_t move_budget_bytes; /* how much raftlog_move may still write; ordinary writes increase it */
    uint32_t renew_through; /* a renewal (raftlog_renew) deletes, and never reuses, the files up to this generation */
    uint64_t renewed_bytes; /* bytes that the last renewal has written so far */
    bool is_renewal_paused; /* the renewal has paused, and needs raftlog_continue_renewal */
    uint64_t deleted_bytes; /* of the files that the present holder of write_lock has deleted */
    bool is_removal_paused; /* more files are unneeded than one write may delete */
    bool is_sealed;         /* the last segment is complete, so the next write begins a new one */
    struct segment spare;   /* the file for the next segment; spare.file is NULL if there is none */
    struct buf strays;      /* owned; the numbers (uint32_t) of files that are not part of the log */

    /* A change of the fields below needs both write_lock and lock. Either lock is enough to read them. */
    struct mutex lock;
    uint32_t spare_reused_from; /* `reused_from` of the spare file; 0 if there is none, or if it is new */
    struct slot_log *slots;     /* owned */
    struct segment *segments;   /* owned; their generations are consecutive */
    uint32_t segments_count, segments_capacity;
};

/* Updates the index of each slot from valid records that are stored at `file_offset`. Their segment must be in
 * log->segments. */
void raftlog_apply(struct raftlog *log, struct bytes records, uint64_t file_offset);
void raftlog_add_segment(struct raftlog *log, const struct segment *segment);

/* ---- load.c ----------------------------------------------------------------------------------- */
/* Reads the log from its files, and builds the index. Errors: as raftlog_open */
MUST_USE enum err raftlog_load(struct raftlog *log, struct why *why);

#endif
