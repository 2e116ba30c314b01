/* SPDX-License-Identifier: Apache-2.0 */
/* A reference-counted, immutable byte string, such as the payload of a log entry that several queues
 * hold at once. Only the creator may write the bytes, and only before it shares the blob. Thread: any. */
#ifndef BASE_BLOB_H
#define BASE_BLOB_H

#include <stdatomic.h>

#include "base/buf.h"

struct blob {
    atomic_uint refs;
    uint32_t len;
    uint8_t data[];
};

struct blob *blob_new(size_t len);          /* one reference, bytes uninitialized; len < 2^31 */
struct blob *blob_copy(struct bytes bytes); /* one reference */
struct blob *blob_ref(struct blob *blob);   /* returns blob */
void blob_unref(struct blob *blob);         /* frees the blob with the last reference; NULL is allowed */
/* As blob_new and blob_unref, with alloc_for_cache. */
struct blob *blob_new_for_cache(size_t len);
void blob_unref_for_cache(struct blob *blob);
/* Turns the memory of buf into a blob with one reference, without a second copy. buf is then empty. */
struct blob *blob_take(struct buf *buf);
static inline struct bytes blob_bytes(const struct blob *blob)
{
    return bytes_of(blob->data, blob->len);
}

#endif
