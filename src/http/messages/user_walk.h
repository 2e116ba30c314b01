/* SPDX-License-Identifier: Apache-2.0 */
/* The messages of a selection, slot by slot: where a query continues, and which channels were counted. Its strings are in
 * the struct itself, because the answers are released in between. Thread: the request's. */
#ifndef HTTP_USER_WALK_H
#define HTTP_USER_WALK_H

#include "http/request/request.h"

struct user_walk {
    struct msg_user_query query; /* the filters; `next` and `next_seq` are of the current slot */
    uint64_t messages, channels;
    struct channel last; /* the last channel with messages */
    uint8_t next_id[CHANNEL_ID_MAX_BYTES], last_id[CHANNEL_ID_MAX_BYTES];
};

/* Counts a channel, unless it was also the last one: two answers can have parts of it. Returns whether it counts. */
bool user_walk_enter(struct user_walk *walk, struct channel channel);
/* Continues after this answer. Without `more`, the next query is for the beginning of another slot. */
void user_walk_pass(struct user_walk *walk, const struct msg_user *found);
/* Continues after a message of this channel. */
void user_walk_seek(struct user_walk *walk, struct channel channel, uint64_t seq);

#endif
