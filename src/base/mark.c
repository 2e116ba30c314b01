/* SPDX-License-Identifier: Apache-2.0 */
/* Merges and encodes marks (mark.h). */
#include "base/mark.h"

#include <string.h>

uint64_t mark_tag_of(uint64_t job_id_hash, uint64_t began_ms)
{
    return (job_id_hash ^ began_ms) | 1;
}

bool mark_merge(struct mark *mark, const struct mark *other)
{
    const struct range times = {MIN(mark->times.start, other->times.start), MAX(mark->times.end, other->times.end)};
    bool has_changed = times.start != mark->times.start || times.end != mark->times.end;
    mark->times = times;

    for (size_t i = 0; i < sizeof(mark->forms); i++) {
        has_changed |= (other->forms[i] & ~mark->forms[i]) != 0;
        mark->forms[i] |= other->forms[i];
    }
    return has_changed;
}

void mark_value_fields(struct codec *codec, struct mark *mark)
{
    codec_u64(codec, &mark->times.start, INT64_MAX);
    codec_u64(codec, &mark->times.end, INT64_MAX);
    codec_check(codec, mark->times.start <= mark->times.end);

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
