/* SPDX-License-Identifier: Apache-2.0 */
/* Implements cached.h. */
#include "cached.h"

#include <string.h>

#include "msg/apply/heads.h"

static struct msg_page_query random_query(uint64_t last_seq, struct rng *rng)
{
    static const uint32_t limits[] = {1, 2, 5, 20, 50, 50, NEWEST_ITEMS_KEPT, NEWEST_ITEMS_MAX, 100};
    struct msg_page_query ret = {.limit = limits[rng_below(rng, ARRAY_LEN(limits))]};
    ret.newest = rng_below(rng, 2) == 0;
    ret.descending = rng_below(rng, 3) == 0;
    if (rng_below(rng, 2) == 0)
        ret.from_seq = last_seq - MIN(last_seq, rng_below(rng, NEWEST_ITEMS_MAX + 4));
    if (rng_below(rng, 4) == 0)
        ret.to_seq = last_seq - MIN(last_seq, rng_below(rng, 8));
    if (rng_below(rng, 8) == 0)
        ret.max_bytes = rng_between(rng, 1, 2000);
    return ret;
}

static bool is_same_message(struct msg_message a, struct msg_message b)
{
    memset(a.body.salt, 0, sizeof(a.body.salt)); /* no reply has it */
    memset(b.body.salt, 0, sizeof(b.body.salt));
    struct fields first = message_fields(&a.body), second = message_fields(&b.body);
    for (uint32_t i = 0; i < first.count; i++)
        if (fields_number(first, i) != fields_number(second, i) ||
            (first.table[i].type == FIELD_BYTES && !bytes_is_equal(*fields_bytes(first, i), *fields_bytes(second, i))))
            return false;
    return a.seq == b.seq && a.message_id == b.message_id && a.timestamp_ms == b.timestamp_ms;
}

static const char *compare_pages(const struct msg_page *a, const struct msg_page *b)
{
    if (a->first_seq != b->first_seq || a->last_seq != b->last_seq || a->more != b->more || a->next_seq != b->next_seq)
        return "the bounds of a page";
    if (a->messages_count != b->messages_count)
        return "the number of messages";
    for (uint32_t i = 0; i < a->messages_count; i++)
        if (!is_same_message(a->messages[i], b->messages[i]))
            return "a message";
    if (a->deleted_count != b->deleted_count ||
        (a->deleted_count > 0 && memcmp(a->deleted, b->deleted, a->deleted_count * sizeof(*a->deleted)) != 0))
        return "the deleted ranges";
    return NULL;
}

static const char *compare_views(struct view *cached, struct view *stored, struct arena *arena, struct rng *rng)
{
    if (view_load_bounds(cached, NULL) != OK || view_load_bounds(stored, NULL) != OK)
        return "the bounds, which cannot be read";
    if (cached->exists != stored->exists ||
        !hash128_is_equal(row_channel_hash(cached->slot, cached->channel, &cached->row),
                          row_channel_hash(stored->slot, stored->channel, &stored->row)))
        return "the row of the channel";
    if (cached->last_seq != stored->last_seq || cached->last_timestamp_ms != stored->last_timestamp_ms ||
        cached->totals.bytes != stored->totals.bytes || !hash128_is_equal(cached->totals.digest, stored->totals.digest))
        return "the last message";

    const struct msg_page_query query = random_query(stored->last_seq, rng);
    struct msg_page fast, slow;
    if (view_get_page(cached, &query, arena, &fast, NULL) != OK ||
        view_get_page(stored, &query, arena, &slow, NULL) != OK)
        return "a page, which cannot be read";
    return compare_pages(&fast, &slow);
}

struct cached_outcome cached_compare(const struct view *view, struct channel channel, struct rng *rng)
{
    struct view ways[] = {*view, *view};
    struct cached_outcome ret = {0};
    struct arena arena;
    arena_init(&arena);
    ways[1].msg = NULL;
    for (size_t i = 0; i < ARRAY_LEN(ways); i++) {
        store_value_init(&ways[i].value);
        store_value_init(&ways[i].scratch);
        if (view_move_to_channel(&ways[i], channel, NULL) != OK)
            ret.difference = "the channel, which cannot be read";
    }

    ret.has_head = ways[0].has_bounds;
    if (ret.difference == NULL)
        ret.difference = compare_views(&ways[0], &ways[1], &arena, rng);

    for (size_t i = 0; i < ARRAY_LEN(ways); i++) {
        store_value_done(&ways[i].value);
        store_value_done(&ways[i].scratch);
    }
    arena_done(&arena);
    return ret;
}

void cached_evict(struct msg *msg)
{
    for (uint32_t slot = 0; slot < msg->slot_count; slot++) {
        uint64_t unchanged_after = msg->unchanged_after[slot];
        heads_close_slot(msg, slot);
        msg->unchanged_after[slot] = unchanged_after;
    }
}
