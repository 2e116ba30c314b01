/* SPDX-License-Identifier: Apache-2.0 */
/* Returns the rows of the index of users grouped by channel, without holding the whole index in memory.
 *
 * The index is sorted by user, but the sweep needs the rows channel by channel.
 *
 * So the whole index is read several times. Each pass over it keeps only a limited number of rows, a *window*. Rows are
 * compared by channel, and then by user. With room for 1000 rows, the first pass keeps the lowest 1000 rows, the second
 * pass the next 1000, and so on.
 *
 * The window is a heap with the highest row on top. That row is dropped when the window is full and a lower row is
 * found. After the pass, the heap returns the rows in descending order. */
#include "msg/query/sweep_window.h"

#include <stdlib.h>
#include <string.h>

#include "base/alloc.h"

/* Windows grow so that a slot needs only about this many passes. Otherwise the cost would be quadratic. */
enum { PASSES = 16 };

/* Copies a row with its channel id and user id into one allocation, which the caller frees. */
static struct window_row *copy_row(const struct window_row *row)
{
    const struct bytes id = row->channel.id, from_uid = row->from_uid;
    struct window_row *copy = alloc_zero(sizeof(*copy) + id.len + from_uid.len);
    memcpy(copy->names, id.data, id.len);
    memcpy(copy->names + id.len, from_uid.data, from_uid.len);

    copy->channel = (struct channel){row->channel.type, bytes_of(copy->names, id.len)};
    copy->from_uid = bytes_of(copy->names + id.len, from_uid.len);
    copy->row = row->row;
    return copy;
}

static void replace_with_copy(struct window_row **pointer, const struct window_row *row)
{
    free(*pointer);
    *pointer = copy_row(row);
}

/* Orders rows by channel type, channel id and user. */
static bool sorts_before(const struct window_row *a, const struct window_row *b)
{
    if (a->channel.type != b->channel.type)
        return a->channel.type < b->channel.type;
    int order = bytes_compare(a->channel.id, b->channel.id);
    if (order != 0)
        return order < 0;
    return bytes_compare(a->from_uid, b->from_uid) < 0;
}

/* ---- the heap --------------------------------------------------------------------------------- */

/* Inserts a row into the heap, which takes ownership of it. */
static void heap_push(struct sweep_window *window, struct window_row *row)
{
    window->heap = alloc_grow(window->heap, window->count, &window->capacity, sizeof(struct window_row *));

    /* Move the gap up from the end of the heap to where the row fits. */
    uint32_t gap = window->count++;
    for (; gap > 0 && sorts_before(window->heap[(gap - 1) / 2], row); gap = (gap - 1) / 2)
        window->heap[gap] = window->heap[(gap - 1) / 2];
    window->heap[gap] = row;
}

const struct window_row *window_peek(const struct sweep_window *window)
{
    return window->count == 0 ? NULL : window->heap[0];
}

struct window_row *window_pop(struct sweep_window *window)
{
    assert(window->count > 0);
    struct window_row **heap = window->heap;
    struct window_row *top = heap[0], *last = heap[--window->count];

    /* Taking the top row leaves a gap. Move the gap down to where the last row of the heap fits. */
    uint32_t gap = 0;
    for (uint32_t child = 1; child < window->count; gap = child, child = 2 * gap + 1) {
        if (child + 1 < window->count && sorts_before(heap[child], heap[child + 1]))
            child++;
        if (!sorts_before(last, heap[child]))
            break;
        heap[gap] = heap[child];
    }
    heap[gap] = last;
    return top;
}

/* ---- passes ----------------------------------------------------------------------------------- */

/* Adds a row to the window, unless an earlier window has had it. A full window keeps its lowest rows. */
static void add_if_in_window(struct sweep_window *window, const struct window_row *row)
{
    if (window->previous_highest != NULL && !sorts_before(window->previous_highest, row))
        return;

    if (window->count == window->rows_max) {
        window->needs_another_window = true;
        if (!sorts_before(row, window_peek(window)))
            return;
        free(window_pop(window));
    }
    heap_push(window, copy_row(row));
}

enum err window_fill(struct sweep_window *window, struct store *store, uint32_t slot, uint32_t limit)
{
    assert(!window->is_filled);
    const struct window_row before_all_rows = {0};
    const struct window_row *after = window->last_read == NULL ? &before_all_rows : window->last_read;
    struct store_iter *iter = store_iter_users_after(store, /* snapshot */ NULL, slot, after->from_uid, after->channel);

    uint32_t count = 0;
    while (count < limit && store_iter_next(iter)) {
        struct window_row row = {.channel = store_iter_channel(iter)};
        row.row = *store_iter_user_channel_row(iter, &row.from_uid); /* also sets row.from_uid */
        if (sweep_channels_has(&window->channels, row.channel))
            add_if_in_window(window, &row);
        count++;

        /* The next call continues after the last row of this one. */
        if (count == limit)
            replace_with_copy(&window->last_read, &row);
    }
    enum err err = store_iter_done(iter);

    window->read_count += count;

    /* Fewer rows than `limit` mean that the whole index has been read. If some rows did not fit into this window,
     * remember its highest row: the next window takes only rows above it. */
    window->is_filled = err == OK && count < limit;
    if (window->is_filled && window->needs_another_window)
        replace_with_copy(&window->previous_highest, window_peek(window));
    return err;
}

bool window_advance(struct sweep_window *window)
{
    assert(window->is_filled);
    assert(window->count == 0);
    if (!window->needs_another_window)
        return false;

    /* UINT32_MAX / 4 keeps heap positions from overflowing. */
    window->rows_max = (uint32_t)MIN(MAX(window->read_count / PASSES, window->rows_max), UINT32_MAX / 4);
    free(window->last_read);
    window->last_read = NULL;
    window->read_count = 0;
    window->is_filled = window->needs_another_window = false;
    return true;
}

void window_done(struct sweep_window *window)
{
    for (uint32_t i = 0; i < window->count; i++)
        free(window->heap[i]);
    free(window->heap);
    free(window->previous_highest);
    free(window->last_read);
}
