/* SPDX-License-Identifier: Apache-2.0 */
/* Keeps the list of the seqs that a channel has skipped. Say a backup ends at seq 100, but the channel went on to seq
 * 120. After a restore, new messages must not reuse 101 to 120, so the channel continues well above 100. The skipped
 * seqs are stored like deleted ones, so that reads pass over them. This list tells the two apart, so that skipped seqs
 * are not reported as deleted messages.
 *
 * Format: for each range, le64 start and le64 end (inclusive), ascending. */
#include "msg/inner.h"

enum { RANGE_BYTES = 16 };

uint32_t skipped_count(struct bytes skipped)
{
    return (uint32_t)(skipped.len / RANGE_BYTES);
}

struct range skipped_at(struct bytes skipped, uint32_t i)
{
    struct reader reader = reader_of(bytes_of(skipped.data + (size_t)i * RANGE_BYTES, RANGE_BYTES));
    uint64_t start = reader_le64(&reader);
    return (struct range){start, reader_le64(&reader)};
}

uint64_t skipped_in(struct bytes skipped, struct range range)
{
    uint64_t sum = 0;
    for (uint32_t i = 0; i < skipped_count(skipped); i++) {
        struct range one = skipped_at(skipped, i);
        uint64_t start = MAX(one.start, range.start);
        uint64_t end = MIN(one.end, range.end);
        sum += start > end ? 0 : end - start + 1;
    }
    return sum;
}

static void put_range(struct buf *buf, uint64_t start, uint64_t end)
{
    buf_put_le64(buf, start);
    buf_put_le64(buf, end);
}

static struct bytes copy_and_free_buf(struct buf *buf)
{
    struct bytes ret = buf->len == 0 ? BYTES_NONE : bytes_of(alloc_copy(buf->data, buf->len), buf->len);
    buf_done(buf);
    return ret;
}

struct bytes skipped_add(struct bytes skipped, struct range range)
{
    struct buf buf = BUF_INIT;
    buf_append_bytes(&buf, skipped);
    put_range(&buf, range.start, range.end);
    return copy_and_free_buf(&buf);
}

struct bytes skipped_encode(const struct ranges *ranges)
{
    struct buf buf = BUF_INIT;
    for (size_t i = 0; i < ranges->count; i++)
        put_range(&buf, ranges->items[i].start, ranges->items[i].end);
    return copy_and_free_buf(&buf);
}
