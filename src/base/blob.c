/* SPDX-License-Identifier: Apache-2.0 */
/* Reference counting for blobs, the immutable byte strings that threads share. */
#include "base/blob.h"

#include <stdlib.h>
#include <string.h>

#include "base/alloc.h"
#include "base/check.h"

static struct blob *blob_new_with(void *allocate(size_t), size_t len)
{
    assert(len < (size_t)1 << 31);
    struct blob *ret = allocate(sizeof(*ret) + len);
    atomic_init(&ret->refs, 1);
    ret->len = (uint32_t)len;
    return ret;
}

struct blob *blob_new(size_t len)
{
    return blob_new_with(alloc, len);
}

struct blob *blob_new_for_cache(size_t len)
{
    return blob_new_with(alloc_for_cache, len);
}

struct blob *blob_copy(struct bytes bytes)
{
    struct blob *ret = blob_new(bytes.len);
    if (bytes.len > 0)
        memcpy(ret->data, bytes.data, bytes.len);
    return ret;
}

struct blob *blob_take(struct buf *buf)
{
    size_t len;
    uint8_t *data = buf_take(buf, &len);
    assert(len < (size_t)1 << 31);

    struct blob *ret = alloc_resize(data, sizeof(*ret) + len, 1);
    memmove(ret->data, ret, len);
    atomic_init(&ret->refs, 1);
    ret->len = (uint32_t)len;
    return ret;
}

struct blob *blob_ref(struct blob *blob)
{
    unsigned refs_before = atomic_fetch_add_explicit(&blob->refs, 1, memory_order_relaxed);
    assert(refs_before > 0);
    return blob;
}

static void blob_unref_with(void release(void *), struct blob *blob)
{
    if (blob == NULL)
        return;

    /* With acq_rel, the reads of all other threads happen before the last one frees the blob. */
    unsigned refs_before = atomic_fetch_sub_explicit(&blob->refs, 1, memory_order_acq_rel);
    assert(refs_before > 0);
    if (refs_before == 1)
        release(blob);
}

void blob_unref(struct blob *blob)
{
    blob_unref_with(free, blob);
}

void blob_unref_for_cache(struct blob *blob)
{
    blob_unref_with(free_for_cache, blob);
}
