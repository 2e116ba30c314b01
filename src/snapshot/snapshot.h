/* SPDX-License-Identifier: Apache-2.0 */
/* The file format of backups and journals. README.md describes the bytes.
 *
 * A snapshot has all slots of a cluster in ascending order. Each slot is a BEGIN frame, ROWS frames and an END frame. If the download of a slot was interrupted, the slot begins again with a new BEGIN frame, and its earlier frames do not count. The END of the last slot ends
 * the file. src/msg/snapshot.h makes and interprets the rows.
 * Thread: a writer or reader is used by one thread at a time. */
#ifndef SNAPSHOT_SNAPSHOT_H
#define SNAPSHOT_SNAPSHOT_H

#include "base/buf.h"
#include "base/why.h"
#include "wire/identity.h"

enum { SNAPSHOT_ROWS_MAX_BYTES = 16 << 20 }; /* of one frame, before compression */

/* The content of a BEGIN frame. The fields before `slot` are equal in all slots of a file. */
struct snapshot_head {
    /* a journal has the rows of a backup without the messages, to record deletes and edits */
    bool is_journal;
    char cluster_id[65];
    struct cluster_identity cluster;
    uint32_t slot_count;
    uint32_t slot;
    uint32_t feature_level; /* the lowest feature level of a build that can read the rows */
    uint64_t index, term;   /* the last log entry that the rows reflect */
    uint64_t known_ms; /* the rows reflect every write and delete that was acknowledged before this wall-clock time */
};

/* The content of an END frame: the totals of its slot. */
struct snapshot_counts {
    uint64_t messages, channels;
};

/* ---- writing: each function appends one frame to out -------------------------------------------- */
struct snapshot_writer;
struct snapshot_writer *snapshot_writer_new(void);
void snapshot_writer_free(struct snapshot_writer *writer); /* NULL is allowed */
void snapshot_write_begin(struct snapshot_writer *writer, const struct snapshot_head *head, struct buf *out);
/* Appends a ROWS frame. rows has at most SNAPSHOT_ROWS_MAX_BYTES. */
void snapshot_write_rows(struct snapshot_writer *writer, struct bytes rows, struct buf *out);
void snapshot_write_end(struct snapshot_writer *writer, struct snapshot_counts counts, struct buf *out);
/* Appends a FAILURE frame, whose text says why the stream ends early. */
void snapshot_write_failure(struct snapshot_writer *writer, const char *text, struct buf *out);

/* ---- reading ------------------------------------------------------------------------------------ */
enum snapshot_frame_kind { SNAPSHOT_NO_FRAME, SNAPSHOT_BEGIN, SNAPSHOT_ROWS, SNAPSHOT_END, SNAPSHOT_FAILURE };

struct snapshot_frame {
    enum snapshot_frame_kind kind;
    struct bytes encoded; /* the whole frame; valid until the reader gets more bytes */
};

/* What a reader has accepted so far. */
struct snapshot_state {
    struct snapshot_head head; /* of the last BEGIN frame; zero before the first */
    uint64_t began_ms;         /* the earliest known_ms so far */
    uint32_t slots_done; /* number of finished slots; the file is complete if this is head.slot_count, and not 0 */
    struct snapshot_counts counts; /* totals of the finished slots */
    uint64_t bytes;
};

struct snapshot_reader;
struct snapshot_reader *snapshot_reader_new(void);
void snapshot_reader_free(struct snapshot_reader *reader); /* NULL is allowed */
const struct snapshot_state *snapshot_reader_state(const struct snapshot_reader *reader);
bool snapshot_is_complete(const struct snapshot_reader *reader);
/* Adds a copy of the next bytes of the stream. */
void snapshot_feed(struct snapshot_reader *reader, struct bytes bytes);
/* Checks and returns the next frame, or SNAPSHOT_NO_FRAME if more bytes are needed. An error changes nothing.
 * Errors: ERR_BAD_FORMAT    not a snapshot, or frames in the wrong order
 *         ERR_WRONG_FORMAT  written by a newer build
 *         ERR_CORRUPT       a wrong checksum
 *         ERR_IO            a FAILURE frame; why has its text */
MUST_USE enum err snapshot_next(struct snapshot_reader *reader, struct snapshot_frame *ret, struct why *why);
/* Drops the bytes that snapshot_next has not accepted. Call it before a slot is fed again after a broken stream. */
void snapshot_discard(struct snapshot_reader *reader);
/* As snapshot_next, but reads the bytes from a file or a pipe. SNAPSHOT_NO_FRAME is the end of a complete file.
 * Errors: also ERR_CORRUPT  the file is truncated
 *              ERR_IO       read(2) failed, or a signal interrupted it */
MUST_USE enum err snapshot_read(struct snapshot_reader *reader, int fd, struct snapshot_frame *ret, struct why *why);
/* Decompresses a ROWS frame. *ret is valid until the next call. Errors: ERR_CORRUPT */
MUST_USE enum err snapshot_rows(struct snapshot_reader *reader, const struct snapshot_frame *frame, struct bytes *ret,
                                struct why *why);

#endif
