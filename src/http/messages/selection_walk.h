/* SPDX-License-Identifier: Apache-2.0 */
/* Tracks the progress of a count or an export through the messages of a selection: where the next query continues,
 * and how many channels were seen. Channel ids are copied into the struct, because each answer is freed before the
 * next query.
 *
 * A selector with an own prefix takes two passes through the slots. The first leaves out the user's own channels,
 * and the second has only those, so no message comes twice. Thread: the request's. */
#ifndef HTTP_SELECTION_WALK_H
#define HTTP_SELECTION_WALK_H

#include "http/request/request.h"

struct selection_walk {
    struct msg_selection_query
        query;                     /* the selection; `next` and `next_seq` say where to continue in the current slot */
    struct selection own_channels; /* for the second pass; without a prefix, there is none */
    bool is_in_own_channels;       /* the second pass has begun */
    uint64_t messages, channels;
    struct channel last; /* the last channel with messages */
    uint8_t next_id[CHANNEL_ID_MAX_BYTES], last_id[CHANNEL_ID_MAX_BYTES];
};

/* Returns whether the channel of an answer belongs to the current pass. */
bool selection_walk_takes(const struct selection_walk *walk, struct channel channel);
/* Begins the second pass. Returns false if there is none, or if it has begun before. */
bool selection_walk_enter_own_channels(struct selection_walk *walk);
/* Counts a channel, unless it is the same as the previous one: a channel can span two answers. Returns whether it
 * was counted. */
bool selection_walk_count_channel(struct selection_walk *walk, struct channel channel);
/* Moves the query past this answer. If the answer has no `more`, resets it for the beginning of the next slot. */
void selection_walk_advance(struct selection_walk *walk, const struct msg_selected *found);
/* Moves the query past the message `seq` of this channel, in its pass, to resume from a cursor. */
void selection_walk_seek(struct selection_walk *walk, struct channel channel, uint64_t seq);

#endif
