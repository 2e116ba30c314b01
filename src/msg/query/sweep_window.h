/* SPDX-License-Identifier: Apache-2.0 */
/* Private header of src/msg: reads the index of users channel by channel, for a sweep (sweep_window.c).
 * Thread: a window belongs to its caller. */
#ifndef MSG_QUERY_SWEEP_WINDOW_H
#define MSG_QUERY_SWEEP_WINDOW_H

#include "msg/sweep_channels.h"
#include "store/store.h"

/* A copy of a user row. The names are in the same allocation; release it with free. */
struct window_row {
    struct channel channel;
    struct bytes from_uid;
    struct row_user_channel row;
    uint8_t names[];
};

/* Initialize it with zeros, and set `channels` and rows_max. */
struct sweep_window {
    struct sweep_channels channels; /* it takes only their rows */
    uint32_t rows_max;              /* at least 1. It grows if the slot has many rows */
    struct window_row **heap;       /* owned, with the rows; the highest row is first */
    uint32_t count, capacity;
    struct window_row
        *previous_highest;        /* owned; the highest row of the previous window. NULL: this is the first one */
    struct window_row *last_read; /* owned; the last row that the current pass has read. NULL: none */
    uint64_t read_count;          /* the rows that this pass has read */
    bool is_filled;               /* the pass has ended, so rows can be taken */
    bool needs_another_window;    /* the pass has left out rows for a later window */
};

/* Reads up to `limit` more rows of the index, and keeps those that belong in the window. Call it repeatedly until
 * window->is_filled is set. Errors: as store_iter_done */
MUST_USE enum err window_fill(struct sweep_window *window, struct store *store, uint32_t slot, uint32_t limit);
/* Returns the next row of a filled window, or NULL if it is empty. Rows come in descending order of channel and
 * user, so the rows of a channel follow each other. */
const struct window_row *window_peek(const struct sweep_window *window);
/* Removes the highest row from the window, which must not be empty, and returns it. The caller frees it. */
struct window_row *window_pop(struct sweep_window *window);
/* Begins the next window, after all rows were taken. Returns false if this was the last one. */
bool window_advance(struct sweep_window *window);
void window_done(struct sweep_window *window);

#endif
