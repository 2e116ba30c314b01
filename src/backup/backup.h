/* SPDX-License-Identifier: Apache-2.0 */
/* The file format of full and differential backups. README.md describes the bytes.
 *
 * src/msg/backup.h makes and interprets the rows.
 * Thread: a writer or reader is used by one thread at a time. */
#ifndef BACKUP_BACKUP_H
#define BACKUP_BACKUP_H

#include "base/buf.h"
#include "base/why.h"
#include "base/channel.h"
#include "wire/identity.h"
#include "wire/backup_rows.h"

enum { BACKUP_ROWS_MAX_BYTES = 16 << 20 }; /* of one frame, before compression */
/* The highest log index that a backup may have. A restore needs the indexes above it for its new log. */
#define BACKUP_INDEX_MAX ((UINT64_C(1) << MESSAGE_ID_INDEX_BITS) - (UINT64_C(1) << 29))

/* The content of a BEGIN frame. The fields before `slot` are equal in all slots of a file. */
struct backup_head {
    bool is_differential;
    char cluster_id[65];
    struct cluster_identity cluster;
    uint32_t slot_count;
    uint32_t slot;
    uint32_t feature_level; /* the lowest feature level of a build that can read the rows */
    uint64_t index, term;   /* the last log entry that the rows reflect */
    uint64_t since;         /* of a differential backup: the `index` of this slot in its full backup; otherwise 0 */
    uint64_t known_ms; /* the rows reflect every write and delete that was acknowledged before this wall-clock time */
};

static inline struct backup_scope backup_scope_of(const struct backup_head *head)
{
    return (struct backup_scope){head->slot, head->slot_count, head->index, head->since};
}

/* Checks that a build with this feature level can read the rows. Errors: ERR_WRONG_FORMAT */
MUST_USE enum err backup_check_level(const struct backup_head *head, uint32_t feature_level, struct why *why);

/* ---- writing: each function appends one frame to out -------------------------------------------- */
struct backup_writer;
struct backup_writer *backup_writer_new(void);
void backup_writer_free(struct backup_writer *writer); /* NULL is allowed */
void backup_write_begin(struct backup_writer *writer, const struct backup_head *head, struct buf *out);
/* Appends a ROWS frame. rows has at most BACKUP_ROWS_MAX_BYTES. */
void backup_write_rows(struct backup_writer *writer, struct bytes rows, struct buf *out);
void backup_write_end(struct backup_writer *writer, struct backup_counts counts, struct buf *out);
/* Appends a FAILURE frame, whose text says why the stream ends early. */
void backup_write_failure(struct backup_writer *writer, const char *text, struct buf *out);

/* ---- reading ------------------------------------------------------------------------------------ */
enum backup_frame_kind { BACKUP_NO_FRAME, BACKUP_BEGIN, BACKUP_ROWS, BACKUP_END, BACKUP_FAILURE };

struct backup_frame {
    enum backup_frame_kind kind;
    struct bytes encoded;        /* the whole frame; valid until the reader gets more bytes */
    struct backup_counts counts; /* the content of an END frame */
};

/* What a reader has accepted so far. */
struct backup_state {
    struct backup_head head; /* of the last BEGIN frame; zero before the first */
    uint64_t began_ms;       /* the earliest known_ms so far */
    uint32_t slots_done;     /* number of finished slots; the file is complete if this is head.slot_count, and not 0 */
    uint64_t messages, channels; /* of the finished slots */
    uint64_t bytes;              /* the reader's offset in the stream */
};

struct backup_reader;
struct backup_reader *backup_reader_new(void);
void backup_reader_free(struct backup_reader *reader); /* NULL is allowed */
const struct backup_state *backup_reader_state(const struct backup_reader *reader);
bool backup_is_complete(const struct backup_reader *reader);
/* Adds a copy of the next bytes of the stream. */
void backup_feed(struct backup_reader *reader, struct bytes bytes);
/* Takes the next frame from the bytes that backup_feed has supplied, checks it, and returns it in *ret. If no whole
 * frame has arrived yet, returns OK with the kind BACKUP_NO_FRAME. An error leaves the reader unchanged.
 * Errors: ERR_BAD_FORMAT    not a backup, or frames in the wrong order
 *         ERR_WRONG_FORMAT  written by a newer build
 *         ERR_CORRUPT       a frame is damaged, or the writer has given up and sent its reason in a FAILURE frame */
MUST_USE enum err backup_next(struct backup_reader *reader, struct backup_frame *ret, struct why *why);
/* Drops the bytes that backup_next has not accepted. Call it before a slot is fed again after a broken stream. */
void backup_discard_input(struct backup_reader *reader);
/* Reads the next frame from a file or a pipe into *ret. At the end of a complete backup, ret->kind is BACKUP_NO_FRAME.
 * Errors: those of backup_next, and
 *         ERR_CORRUPT  the file is truncated
 *         ERR_IO       read(2) failed, or a signal interrupted it */
MUST_USE enum err backup_read(struct backup_reader *reader, int fd, struct backup_frame *ret, struct why *why);
/* Lets a restore use the rest of a damaged file. Call it after backup_read has failed with ERR_CORRUPT or
 * ERR_BAD_FORMAT. It searches for the next valid BEGIN frame and accepts it, so that backup_read continues with the
 * rows of that slot. If it finds none, it stops at the end of the file, and also returns OK.
 * Errors: ERR_IO */
MUST_USE enum err backup_skip_damage(struct backup_reader *reader, int fd, struct why *why);
/* Decompresses a ROWS frame. *ret is valid until the next call. Errors: ERR_CORRUPT */
MUST_USE enum err backup_rows(struct backup_reader *reader, const struct backup_frame *frame, struct bytes *ret,
                              struct why *why);

#endif
