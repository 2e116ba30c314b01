/* SPDX-License-Identifier: Apache-2.0 */
/* The two sides of an install: the sender on the leader, and the sink on the receiver. src/node chooses the kind, sends
 * the chunks (wire/chunk.h) and limits the rate.
 *
 * - Sender: msg_install_sender_open, msg_install_sender_estimate, msg_install_sender_start, then
 *   msg_install_sender_next with the cursor of the previous chunk until it is done, then msg_install_sender_end.
 * - Sink: msg_sink_begin, then msg_sink_rows for each chunk in order, then msg_sink_finish. The caller writes and syncs
 *   the batches that msg_sink_begin and msg_sink_finish fill. After a restart, call msg_sink_resume.
 *
 * A cursor says where the next chunk begins. It is opaque and has at most WIRE_CURSOR_MAX_BYTES; empty: the beginning.
 * The chunks of a session are numbered from 0. All functions return ERR_CORRUPT or ERR_DISK_FAILED if a read or write
 * fails.
 * Thread: a sender is used by one thread at a time, a sink by the disk thread. */
#ifndef MSG_INSTALL_H
#define MSG_INSTALL_H

#include "msg/msg.h"
#include "wire/chunk.h"

enum msg_install_kind { MSG_INSTALL_DELTA = 1, MSG_INSTALL_FULL = 2 }; /* the same values as RAFT_DELTA and RAFT_FULL */

/* ---- sender ------------------------------------------------------------------------------------ */
struct msg_install_sender;

struct msg_install_sender_info {
    uint64_t applied_index, applied_term; /* the target of the install */
    struct hash128 digest;                /* of the slot at applied_index */
    uint64_t floor;                       /* delete records up to this log index were removed */
};

struct msg_install_sender_estimate {
    bool delta_possible;              /* the delete log reaches back to the base */
    uint64_t full_bytes, delta_bytes; /* approximate; delta_bytes is UINT64_MAX if not possible */
    uint64_t full_rows, delta_rows;   /* approximate; delta_rows is UINT64_MAX if not possible */
};

/* Opens a sender on a new snapshot, in constant time. Close the sender before the store. */
MUST_USE enum err msg_install_sender_open(struct msg *msg, uint32_t slot, struct msg_install_sender **ret,
                                          struct why *why);
void msg_install_sender_close(struct msg_install_sender *sender); /* NULL is fine */
void msg_install_sender_info(const struct msg_install_sender *sender, struct msg_install_sender_info *ret);
/* Estimates the size of a delta since base and of a full install. Takes a few seeks per channel of the slot. */
MUST_USE enum err msg_install_sender_estimate(struct msg_install_sender *sender, uint64_t base,
                                              struct msg_install_sender_estimate *ret, struct why *why);
/* Sets what to send. Call it once, before the first msg_install_sender_next. base: for a delta; 0 for a full install.
 * ERR_CONFLICT: a delta since base is not possible. */
MUST_USE enum err msg_install_sender_start(struct msg_install_sender *sender, enum msg_install_kind kind, uint64_t base,
                                           struct why *why);
/*
 * Adds the rows after cursor to chunk, which the caller has begun with chunk_out_init. It adds at most max_rows and
 * about max_bytes (0: the limits of a chunk), but at least one row if any is left. The same cursor always gives the
 * same rows. The caller then ends the chunk with chunk_out_end and *ret_cursor.
 * *ret_done: this is the last chunk. Send it even if it is empty, because the sink needs its cursor.
 * Errors: ERR_BAD_FORMAT  the cursor is not from this sender
 */
MUST_USE enum err msg_install_sender_next(struct msg_install_sender *sender, struct bytes cursor, uint32_t max_rows,
                                          size_t max_bytes, struct chunk_out *chunk, struct buf *ret_cursor,
                                          bool *ret_done, struct why *why);
/* Fills in the END frame, which follows the last chunk and lets the sink check that it has all rows. Sets target,
 * digest, counts and counts_count; the caller sets the other fields.
 * Errors: ERR_BAD_FORMAT  `cursor` is not the one that came with the last chunk */
MUST_USE enum err msg_install_sender_end(const struct msg_install_sender *sender, struct bytes cursor,
                                         struct chunk_end *ret, struct why *why);

/* ---- sink -------------------------------------------------------------------------------------- */
struct msg_sink;

struct msg_sink_options {
    uint32_t slot;
    enum msg_install_kind kind;
    uint64_t base; /* of a delta; FULL: 0 */
    struct raft_pos target;
    struct bytes marker; /* the install marker: the value for STORE_SLOT_INSTALLING, not empty */
};

struct msg_sink_info {
    enum msg_install_kind kind;
    uint64_t base;
    struct raft_pos target;
    uint64_t next_number; /* of the next chunk */
    struct bytes cursor;  /* of the last chunk written; valid until the next call */
    uint64_t rows, bytes; /* received in this session */
};

/* Begins to receive an install. Adds to `batch` the initial progress and options->marker. For a full install, it also
 * adds the removal of all rows of the slot. The caller writes and syncs `batch` before it accepts the install, and
 * applies no entries to the slot until the install is complete. Entries that are already applied are flushed to the
 * store first.
 *
 * A delta can replace an unfinished delta; a full install can replace any install. On success the caller owns *ret.
 * Errors: ERR_CONFLICT  a delta is not possible: the applied index is not between base and target, or the slot has an
 * unfinished full install, or an unfinished delta with a later target */
MUST_USE enum err msg_sink_begin(struct msg *msg, const struct msg_sink_options *options, struct store_batch *batch,
                                 struct msg_sink **ret, struct why *why);
/* Continues an unfinished session after a restart. ERR_NOT_FOUND: the slot has none. */
MUST_USE enum err msg_sink_resume(struct msg *msg, uint32_t slot, struct msg_sink **ret, struct why *why);
void msg_sink_info(const struct msg_sink *sink, struct msg_sink_info *ret);
/*
 * Writes the rows of a chunk and the sink's progress in one batch, without sync. Ignores a chunk that was written
 * before. msg_sink_info then has the number of the next chunk.
 * Errors:
 * - ERR_IGNORED: a chunk was missed. Fetch the chunk next_number.
 * - ERR_CORRUPT: invalid rows or cursor. The chunk has no effect: fetch it again or begin a full install.
 */
MUST_USE enum err msg_sink_rows(struct msg_sink *sink, const struct chunk_rows *rows, struct why *why);
/* Prefetches into the store's cache the rows that msg_sink_rows will read for a chunk of a delta. Several threads can
 * divide the work: `shares` is their number, and `share` (from 0) says which of them is calling. Errors are ignored,
 * because msg_sink_rows will get them too.
 * Thread: any */
void msg_sink_read_ahead(struct msg *msg, const struct chunk_rows *rows, uint32_t share, uint32_t shares);
/* Checks that the install is complete, and matches `end`, the sender's totals. Then adds the applied index, term and
 * digest to batch, and the removal of the install marker and the progress. The caller writes and syncs batch, together
 * with its Raft state. After that, entries can be applied to the slot again. Only msg_sink_free may follow.
 * Errors: ERR_CORRUPT  the rows are incomplete or differ from those of the sender. batch is unchanged. */
MUST_USE enum err msg_sink_finish(struct msg_sink *sink, const struct chunk_end *end, struct store_batch *batch,
                                  struct why *why);
/* Discards this node's replica of a slot, so that only a full install can bring it back. Adds to `batch` the removal of
 * all its rows, and `marker`. Entries that are already applied are flushed to the store first. Apply no more entries to
 * the slot until a full install is complete. */
MUST_USE enum err msg_drop(struct msg *msg, uint32_t slot, struct bytes marker, struct store_batch *batch,
                           struct why *why);
/* Frees the memory only: msg_sink_resume can continue the install. NULL is fine. */
void msg_sink_free(struct msg_sink *sink);

#endif
