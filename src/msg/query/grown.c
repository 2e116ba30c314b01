/* SPDX-License-Identifier: Apache-2.0 */
/* Finds the messages that have grown or were closed since the position of a reader. The delete log does not have them.
 *
 * While no message was closed, the channel's list of open messages has them all. Otherwise this walks the index of
 * edited messages backwards. Each row that is older than the position says which messages below it were open then. No
 * other can have grown since, so the walk usually ends at the first such row. */
#include <stdlib.h>

#include "msg/open.h"
#include "msg/query/view.h"

static void add_if_within(struct grown_list *list, struct arena *arena, struct range indexes, struct grown item)
{
    if (item.log_index < indexes.start || item.log_index > indexes.end)
        return;
    if (list->count == list->capacity)
        list->items = arena_grow(arena, list->items, list->count, &list->capacity, sizeof(item));
    list->items[list->count++] = item;
}

static enum err add_from_index(struct view *view, struct range indexes, uint64_t to_seq, struct arena *arena,
                               struct grown_list *list)
{
    uint64_t from_seq = MAX(view->first_seq, 1);
    if (from_seq > to_seq)
        return OK;

    struct store_iter *iter =
        store_iter_edits_back(view->store, view->snapshot, view->slot, view->channel, from_seq, to_seq);
    for (uint64_t seq = UINT64_MAX; seq > from_seq && store_iter_next(iter);) {
        const struct row_edit *edit = store_iter_edit(iter);
        seq = store_iter_number(iter);
        if (edit->log_index < indexes.start)
            from_seq = MAX(from_seq, edit->open_from != 0 ? edit->open_from : seq);
        else if (edit->is_growth)
            add_if_within(list, arena, indexes, (struct grown){edit->log_index, seq});
    }
    return store_iter_done(iter);
}

enum err view_list_grown(struct view *view, struct range indexes, uint64_t to_seq, struct arena *arena,
                         struct grown_list *ret, struct why *why)
{
    *ret = (struct grown_list){0};
    if (view->row.closed_index >= indexes.start) {
        enum err err = add_from_index(view, indexes, to_seq, arena, ret);
        if (err != OK)
            return view_fault(view, err, "edits", to_seq, why);
    } else {
        for (uint32_t i = 0; i < open_count(view->row.open); i++) {
            struct open_message item = open_at(view->row.open, i);
            if (item.seq <= to_seq)
                add_if_within(ret, arena, indexes, (struct grown){item.grown_index, item.seq});
        }
    }

    if (ret->count > 1)
        qsort(ret->items, ret->count, sizeof(*ret->items), compare_u64s); /* by the first member */
    return OK;
}
