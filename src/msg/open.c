/* SPDX-License-Identifier: Apache-2.0 */
/* Implements open.h. Format: for each message, the members of struct open_message as le64. */
#include "msg/open.h"

#include <stdlib.h>

#include "base/alloc.h"
#include "base/buf.h"

enum { ITEM_BYTES = 32 };

uint32_t open_count(struct bytes list)
{
    return (uint32_t)(list.len / ITEM_BYTES);
}

struct open_message open_at(struct bytes list, uint32_t i)
{
    struct reader reader = reader_of(bytes_of(list.data + (size_t)i * ITEM_BYTES, ITEM_BYTES));
    struct open_message ret = {.seq = reader_le64(&reader)};
    ret.question_seq = reader_le64(&reader);
    ret.until_ms = reader_le64(&reader);
    ret.grown_index = reader_le64(&reader);
    return ret;
}

bool open_find(struct bytes list, uint64_t seq, struct open_message *ret)
{
    for (uint32_t i = 0; i < open_count(list); i++) {
        *ret = open_at(list, i);
        if (ret->seq == seq)
            return true;
    }
    return false;
}

static void put_item(struct buf *buf, struct open_message item)
{
    buf_put_le64(buf, item.seq);
    buf_put_le64(buf, item.question_seq);
    buf_put_le64(buf, item.until_ms);
    buf_put_le64(buf, item.grown_index);
}

static void replace_list(struct bytes *list, struct buf *items)
{
    free((void *)list->data);
    *list = items->len == 0 ? BYTES_NONE : bytes_of(alloc_copy(items->data, items->len), items->len);
    buf_done(items);
}

void open_put(struct bytes *list, struct open_message item)
{
    struct buf items = BUF_INIT;
    uint32_t i = 0;
    for (; i < open_count(*list) && open_at(*list, i).seq < item.seq; i++)
        put_item(&items, open_at(*list, i));
    put_item(&items, item);
    for (; i < open_count(*list); i++)
        if (open_at(*list, i).seq != item.seq)
            put_item(&items, open_at(*list, i));
    replace_list(list, &items);
}

void open_remove(struct bytes *list, uint64_t seq)
{
    struct buf items = BUF_INIT;
    for (uint32_t i = 0; i < open_count(*list); i++)
        if (open_at(*list, i).seq != seq)
            put_item(&items, open_at(*list, i));
    replace_list(list, &items);
}

static bool covers(const struct range *ranges, uint32_t count, uint64_t seq)
{
    return ranges_has(&(const struct ranges){.items = (struct range *)ranges, .count = count}, seq);
}

void open_apply_delete(struct bytes *list, const struct range *ranges, uint32_t count)
{
    struct buf items = BUF_INIT;
    for (uint32_t i = 0; i < open_count(*list); i++)
        if (!covers(ranges, count, open_at(*list, i).seq))
            put_item(&items, open_at(*list, i));
    replace_list(list, &items);
}

uint64_t open_add_answers_to(struct bytes list, struct ranges *seqs)
{
    /* A question comes before its answer, so one pass also finds the answers to answers. */
    uint64_t last_seq = 0;
    for (uint32_t i = 0; i < open_count(list); i++) {
        struct open_message item = open_at(list, i);
        if (ranges_has(seqs, item.question_seq) && !ranges_has(seqs, item.seq)) {
            ranges_add(seqs, item.seq, item.seq);
            last_seq = item.seq;
        }
    }
    return last_seq;
}

static struct ranges set_of(const struct range *ranges, uint32_t count)
{
    struct ranges ret = {0};
    for (uint32_t i = 0; i < count; i++)
        ranges_add(&ret, ranges[i].start, ranges[i].end);
    return ret;
}

uint64_t open_last_answer(struct bytes list, const struct range *ranges, uint32_t count)
{
    if (list.len == 0)
        return 0;
    struct ranges all = set_of(ranges, count);
    uint64_t ret = open_add_answers_to(list, &all);
    ranges_done(&all);
    return ret;
}

uint32_t open_add_answers(struct bytes list, struct arena *arena, struct range **ranges, uint32_t *count)
{
    if (list.len == 0 || *count == 0)
        return 0;

    struct ranges all = set_of(*ranges, *count);
    uint32_t added = 0;
    (void)open_add_answers_to(list, &all);
    for (uint32_t i = 0; i < open_count(list); i++)
        added += ranges_has(&all, open_at(list, i).seq) && !covers(*ranges, *count, open_at(list, i).seq);

    if (added > 0) {
        *ranges = (struct range *)arena_copy(arena, bytes_of(all.items, all.count * sizeof(*all.items))).data;
        *count = (uint32_t)all.count;
    }
    ranges_done(&all);
    return added;
}
