/* SPDX-License-Identifier: Apache-2.0 */
/* struct buf: a growing byte buffer with writers for integers. struct reader: reads them back.
 * Integers are little-endian, except in keys of the store, which are big-endian so that they sort.
 * Not thread-safe. */
#ifndef BASE_BUF_H
#define BASE_BUF_H

#include "base/budget.h"
#include "base/bytes.h"
#include "base/check.h"

struct buf {
    uint8_t *data; /* owned */
    size_t len, capacity;
    struct budget *budget; /* borrowed; is charged for the capacity; NULL: none */
};

#define BUF_INIT ((struct buf){0})

void buf_init(struct buf *buf);
void buf_done(struct buf *buf);  /* frees the memory; buf is empty and usable again, with the same budget */
void buf_clear(struct buf *buf); /* keeps the memory */
/* Ensures that extra_bytes can be appended without an allocation. */
void buf_reserve(struct buf *buf, size_t extra_bytes);
/* Like buf_reserve, but returns false, and allocates nothing, if the budget refuses. */
MUST_USE bool buf_try_reserve(struct buf *buf, size_t extra_bytes);
/* Frees the capacity that is not in use. */
void buf_shrink(struct buf *buf);
/* Appends len uninitialized bytes and returns a pointer to them. */
uint8_t *buf_extend(struct buf *buf, size_t len);
void buf_append(struct buf *buf, const void *data, size_t len);
void buf_append_bytes(struct buf *buf, struct bytes bytes);
void buf_append_string(struct buf *buf, const char *text);
/* Appends formatted text. buf->len does not count a terminating NUL. */
void buf_printf(struct buf *buf, const char *format, ...) PRINTF_LIKE(2, 3);
struct bytes buf_bytes(const struct buf *buf); /* valid until buf changes */
/* Returns the bytes as a C string, valid until buf changes. */
const char *buf_string(struct buf *buf);
/* Returns the memory, which the caller must free(), and empties buf. */
uint8_t *buf_take(struct buf *buf, size_t *ret_len);

void buf_put_u8(struct buf *buf, uint8_t value);
void buf_put_le16(struct buf *buf, uint16_t value);
void buf_put_le32(struct buf *buf, uint32_t value);
void buf_put_le64(struct buf *buf, uint64_t value);
void buf_put_varint(struct buf *buf, uint64_t value);    /* LEB128, at most 10 bytes */
void buf_put_block(struct buf *buf, struct bytes bytes); /* varint length, then the bytes */
/* Overwrites the four bytes at offset, which must exist. */
void buf_set_le32(struct buf *buf, size_t offset, uint32_t value);

/* Reads forward over borrowed bytes. A read past the end sets `failed`; it and all later reads return 0
 * or no bytes. So callers check once, after the last read. */
struct reader {
    const uint8_t *at, *end;
    bool failed;
};

struct reader reader_of(struct bytes bytes);
size_t reader_left(const struct reader *reader);
bool reader_is_done(const struct reader *reader); /* no read failed and no bytes are left */
uint8_t reader_u8(struct reader *reader);
uint16_t reader_le16(struct reader *reader);
uint32_t reader_le32(struct reader *reader);
uint64_t reader_le64(struct reader *reader);
uint16_t reader_be16(struct reader *reader);
uint64_t reader_be64(struct reader *reader);
/* Reads a LEB128 number. Fails if the encoding is longer than necessary, so that each value has exactly one
 * encoding. */
uint64_t reader_varint(struct reader *reader);
struct bytes reader_bytes(struct reader *reader, size_t len); /* borrowed from the input */
struct bytes reader_block(struct reader *reader);             /* varint length, then the bytes */

#endif
