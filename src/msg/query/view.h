/* SPDX-License-Identifier: Apache-2.0 */
/* Private header of src/msg: one channel in one snapshot (channel_snapshot.c).
 * Thread: a view belongs to its caller. */
#ifndef MSG_QUERY_VIEW_H
#define MSG_QUERY_VIEW_H

#include "msg/apply/state.h"

enum {
    /* What one call of a search without an index reads. */
    MSG_LOOK_BACK_MAX = 2000,
    MSG_LOOK_BACK_MAX_BYTES = 4 * 1024 * 1024
};

struct view {
    struct store *store;             /* borrowed */
    struct store_snapshot *snapshot; /* owned */
    struct store_value value, scrap; /* owned; value holds the channel row */
    uint32_t slot;
    struct channel channel; /* borrowed */
    struct row_applied applied;
    bool exists;
    struct row_channel row;
    uint64_t first_seq, last_seq, last_timestamp_ms;
    struct totals totals; /* running, at last_seq */
};

/* After success, close it with view_close. */
MUST_USE enum err view_open(struct msg *msg, struct channel channel, struct view *ret, struct why *why);
/* Like view_open, but reads only the channel row. Call view_load_bounds, which needs an iterator, before using
 * first_seq, last_seq, last_timestamp_ms and totals. */
MUST_USE enum err view_open_row(struct msg *msg, struct channel channel, struct view *ret, struct why *why);
/* Opens a view without a channel. view_move then reads the row of one channel after another, like view_open_row. */
MUST_USE enum err view_open_slot(struct msg *msg, uint32_t slot, struct view *ret, struct why *why);
MUST_USE enum err view_move(struct view *view, struct channel channel, struct why *why);
MUST_USE enum err view_load_bounds(struct view *view, struct why *why);
/* Likewise for a channel whose last message is damaged: takes the last one before the damage for the last one. */
MUST_USE enum err view_load_readable(struct view *view, struct why *why);
/* Sets the channel of a view that has a snapshot. The slices of row must outlive the view. */
MUST_USE enum err view_load_row(struct view *view, struct channel channel, const struct row_channel *row,
                                struct why *why);
void view_close(struct view *view);
/* Finds the deleted interval that covers seq. For many seqs use struct intervals. */
MUST_USE enum err view_find_interval(struct view *view, uint64_t seq, bool *ret_found, struct range *ret,
                                     struct why *why);
/* Finds the highest visible seq in [from, to] with a timestamp below time_ms; 0: none. */
MUST_USE enum err view_last_before(struct view *view, uint64_t from, uint64_t to, uint64_t time_ms, uint64_t *ret_seq,
                                   struct why *why);
/* Finds the number-th newest visible message. number is from 1 to the number of visible messages. */
MUST_USE enum err view_find_newest(struct view *view, uint64_t number, uint64_t *ret_seq, struct why *why);
/* msg_get_page in a view that has its bounds. query->channel is not used (page.c). */
MUST_USE enum err view_get_page(struct view *view, const struct msg_page_query *query, struct arena *arena,
                                struct msg_page *ret, struct why *why);
void delete_record_copy(struct arena *arena, uint32_t slot, const struct row_delete_record *row,
                        struct msg_delete_record *ret); /* deletelog.c */
void view_channel(const struct view *view, struct arena *arena, struct msg_channel *ret);
void message_copy(struct arena *arena, uint64_t seq, const struct row_message *row, struct msg_message *ret);
uint64_t message_bytes(const struct row_message *row); /* what counts towards limits of answers */
void reverse_messages(struct msg_message *items, uint32_t count);
/* Describes a failed read in why. Returns err. */
enum err view_fault(const struct view *view, enum err err, const char *what, uint64_t seq, struct why *why);

/* Lists the channels after query->next that msg_get_user would read, also those without messages. */
MUST_USE enum err view_list_selected(const struct view *view, const struct msg_user_query *query, struct arena *arena,
                                     struct msg_user *ret);

#endif
