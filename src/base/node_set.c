/* SPDX-License-Identifier: Apache-2.0 */
/* A small set of node ids, kept as a sorted array. */
#include "base/node_set.h"

#include <string.h>

void node_set_add(struct node_set *set, uint32_t id)
{
    uint32_t at = 0;
    while (at < set->count && set->ids[at] < id)
        at++;
    bool has_id = at < set->count && set->ids[at] == id;
    if (has_id || set->count == NODE_SET_MAX)
        return;

    memmove(&set->ids[at + 1], &set->ids[at], (set->count - at) * sizeof(id));
    set->ids[at] = id;
    set->count++;
}

bool node_set_is_equal(const struct node_set *a, const struct node_set *b)
{
    return a->count == b->count && memcmp(a->ids, b->ids, a->count * sizeof(a->ids[0])) == 0;
}

void node_set_codec(struct codec *codec, struct node_set *set)
{
    codec_count(codec, &set->count, NODE_SET_MAX);
    for (uint32_t i = 0; i < set->count; i++) {
        codec_u32(codec, &set->ids[i], UINT32_MAX);
        codec_check(codec, i == 0 || set->ids[i - 1] < set->ids[i]);
    }
}
