/* SPDX-License-Identifier: Apache-2.0 */
/* The chunks that carry the rows of an install. They travel in INSTALL frames on a separate connection. Raft packets
 * offer and accept the install. Then the receiver sends FETCH, which grants credits. The sender replies with at most
 * one ROWS chunk per credit, and finally with END, or with STOP if it cannot continue.
 *
 * Each ROWS chunk has its own CRC32C, which also covers slot, session, term, number and cursor. It protects the rows
 * all the way from the sender's RocksDB snapshot to the receiver's batch. Thread: any. */
#ifndef WIRE_CHUNK_H
#define WIRE_CHUNK_H

#include "base/buf.h"
#include "base/hash.h"
#include "base/why.h"
#include "raft/types.h"
#include "wire/limits.h"

enum chunk_kind { CHUNK_FETCH = 1, CHUNK_ROWS = 2, CHUNK_END = 3, CHUNK_STOP = 4 };

/* The receiver's request for the chunks after `cursor`. The sender may send up to `credits` chunks without waiting. */
struct chunk_fetch {
    uint64_t number;     /* of the next chunk; 0: the first */
    struct bytes cursor; /* end of the last chunk that was written; empty: the beginning */
    uint32_t credits;    /* at most WIRE_CREDITS_MAX. 0: a keep-alive, which asks for nothing */
};

struct chunk_row {
    uint8_t family;
    struct bytes key, value; /* borrowed */
};

struct chunk_rows {
    uint64_t number;     /* 0, 1, ... within the session */
    struct bytes cursor; /* position after the last row of this chunk */
    uint32_t count;
    uint32_t crc32c;
    struct bytes rows; /* encoded; read them with chunk_row_next */
};

/* The last chunk. The install is complete only if the receiver arrives at the same target, counts and digest. */
struct chunk_end {
    uint64_t number; /* number of ROWS chunks */
    struct raft_pos target, config_pos;
    struct raft_config config;
    struct hash128 digest;            /* of the slot at target */
    uint64_t counts[WIRE_COUNTS_MAX]; /* rows sent per family */
    uint8_t counts_count;
};

struct chunk {
    uint8_t kind; /* enum chunk_kind */
    slot_id slot;
    uint64_t session;
    raft_term term; /* of the leader */
    union {
        struct chunk_fetch fetch;
        struct chunk_rows rows;
        struct chunk_end end;
        enum err stop; /* CHUNK_STOP: why the sender cannot continue */
    };
};

/* Appends a chunk of any kind to buf, as a frame. Asserts the limits. For CHUNK_ROWS, count and crc32c must already
 * match the encoded rows; use chunk_out instead, which computes them. */
void chunk_encode(struct buf *buf, const struct chunk *chunk);
/* Decodes the body of an INSTALL frame, and checks rows and CRC32C. *ret borrows from body.
 * Errors: ERR_BAD_FORMAT    invalid data: close the connection
 *         ERR_CORRUPT       the rows do not match their CRC32C: fetch them again */
MUST_USE enum err chunk_decode(struct bytes body, struct chunk *ret, struct why *why);

/* Iterates over the rows of a received ROWS chunk. Initialize *rows with reader_of(chunk.rows.rows). Each call then
 * decodes one row into *ret. Returns false when no row is left, or if the row is invalid. */
bool chunk_row_next(struct reader *rows, struct chunk_row *ret);

/* ---- building a chunk of rows ---------------------------------------------------------------- */

struct chunk_out {
    struct chunk head; /* the fields of the chunk that is being built */
    struct buf rows;   /* owned; the encoded rows that have been added to it */
};

void chunk_out_init(struct chunk_out *out, slot_id slot, uint64_t session, raft_term term, uint64_t number);
/* Adds a row to the ROWS chunk that the sender is building. Returns false if the chunk is full: call chunk_out_end, and
 * add the row again. An empty chunk takes even a row larger than WIRE_CHUNK_SOFT_BYTES, so the second try succeeds.
 * Asserts that the key and the value are within their limits. */
MUST_USE bool chunk_out_add(struct chunk_out *out, const struct chunk_row *row);
bool chunk_out_is_empty(const struct chunk_out *out);
/* Finishes the ROWS chunk that chunk_out_add has filled, and appends it to buf as a frame, ready to be sent. `cursor`
 * is the position after the chunk's last row. `out` can then be filled again. */
void chunk_out_end(struct chunk_out *out, struct bytes cursor, struct buf *buf);
void chunk_out_done(struct chunk_out *out);
size_t chunk_max_value_bytes(void);

#endif
