/* SPDX-License-Identifier: Apache-2.0 */
/* Merges and encodes marks (mark.h). */
#include "base/mark.h"

#include <string.h>

static void join_closest(struct ranges *times)
{
    const struct range *items = times->items;
    size_t best = 0;
    for (size_t i = 1; i + 1 < times->count; i++)
        if (items[i + 1].start - items[i].end < items[best + 1].start - items[best].end)
            best = i;
    ranges_add(times, items[best].end, items[best + 1].start);
}

bool mark_merge(struct mark *mark, const struct mark *other)
{
    struct ranges times = {0};
    for (uint32_t i = 0; i < mark->times_count; i++)
        ranges_add(&times, mark->times[i].start, mark->times[i].end);
    for (uint32_t i = 0; i < other->times_count; i++)
        ranges_add(&times, other->times[i].start, other->times[i].end);
    while (times.count > MARK_TIMES_MAX)
        join_closest(&times);

    bool has_changed = times.count != mark->times_count;
    for (size_t i = 0; i < times.count; i++) {
        has_changed |= mark->times[i].start != times.items[i].start || mark->times[i].end != times.items[i].end;
        mark->times[i] = times.items[i];
    }
    mark->times_count = (uint32_t)times.count;
    ranges_done(&times);

    for (size_t i = 0; i < sizeof(mark->forms); i++) {
        has_changed |= (other->forms[i] & ~mark->forms[i]) != 0;
        mark->forms[i] |= other->forms[i];
    }
    return has_changed;
}

void mark_value_fields(struct codec *codec, struct mark *mark)
{
    codec_count(codec, &mark->times_count, MARK_TIMES_MAX);
    for (uint32_t i = 0; i < mark->times_count; i++) {
        struct range *times = &mark->times[i];
        codec_u64(codec, &times->start, INT64_MAX);
        codec_u64(codec, &times->end, INT64_MAX);
        codec_check(codec, times->start <= times->end && (i == 0 || times[-1].end + 1 < times->start));
    }

    /* The zero bytes at the end are left out. */
    struct bytes forms = bytes_of(mark->forms, sizeof(mark->forms));
    while (forms.len > 0 && forms.data[forms.len - 1] == 0)
        forms.len--;
    codec_block(codec, &forms, sizeof(mark->forms));
    if (codec_is_reading(codec) && forms.len > 0)
        memcpy(mark->forms, forms.data, forms.len);
}

static void mark_fields(struct codec *codec, struct mark *mark)
{
    codec_hash(codec, &mark->id);
    mark_value_fields(codec, mark);
}

void marks_fields(struct codec *codec, struct marks *marks)
{
    CODEC_ARRAY(codec, marks->items, marks->count, MARKS_PAGE_MAX, mark_fields);
    for (uint32_t i = 1; i < marks->count; i++) {
        struct hash128 a = marks->items[i - 1].id, b = marks->items[i].id;
        codec_check(codec, a.high < b.high || (a.high == b.high && a.low < b.low));
    }
}
