/* SPDX-License-Identifier: Apache-2.0 */
/* The consumers in a certificate. Members need not agree about them: a confirmation can arrive while they are asked. */
#include <string.h>

#include "certificate/certificate.h"

/* Returns the item with this name, which is added at its place if it is new. */
static struct certificate_consumer *item_of(struct certificate_consumers *list, struct bytes name, struct arena *arena)
{
    uint32_t at = 0;
    while (at < list->count && bytes_compare(list->items[at].name, name) < 0)
        at++;
    if (at < list->count && bytes_is_equal(list->items[at].name, name))
        return &list->items[at];
    if (list->count == list->capacity)
        list->items = arena_grow(arena, list->items, list->count, &list->capacity, sizeof(*list->items));
    memmove(&list->items[at + 1], &list->items[at], (list->count++ - at) * sizeof(*list->items));
    list->items[at] = (struct certificate_consumer){.name = arena_copy(arena, name)};
    return &list->items[at];
}

void certificate_add_consumer(struct certificate_consumers *list, struct bytes name, bool is_confirmed,
                              struct arena *arena)
{
    item_of(list, name, arena)->confirmations += is_confirmed;
}

void certificate_add_slot_consumers(struct certificate_consumers *list, const struct msg_consumers *of_slot,
                                    const struct selection *selection, uint64_t index, struct arena *arena)
{
    for (uint32_t i = 0; i < of_slot->count; i++) {
        const struct consumer_state *state = &of_slot->items[i].state;
        bool is_concerned = consumer_is_concerned(state, selection, index);
        /* With a note, a consumer can be concerned in only some slots. */
        if (!is_concerned && selection->consumers.len == 0)
            continue;
        struct certificate_consumer *item = item_of(list, state->stated.name, arena);
        item->confirmations += !is_concerned || state->stated.index >= index;
        item->is_concerned |= is_concerned;
    }
    list->sources++;
}

void certificate_end_slot_consumers(struct certificate_consumers *list)
{
    uint32_t kept = 0;
    for (uint32_t i = 0; i < list->count; i++)
        if (list->items[i].is_concerned)
            list->items[kept++] = list->items[i];
    list->count = kept;
}

struct certificate_consumers certificate_sum_consumers(const struct certificate *certificate, struct arena *arena)
{
    struct certificate_consumers sum = {.sources = MUTANT(one_member_confirms) ? 1 : certificate->parts_count};
    for (uint32_t i = 0; i < certificate->parts_count; i++) {
        const struct certificate_consumers *list = &certificate->parts[i].statement.consumers;
        for (uint32_t k = 0; k < list->count; k++)
            certificate_add_consumer(&sum, list->items[k].name, certificate_is_confirmed(list, k), arena);
    }
    return sum;
}
