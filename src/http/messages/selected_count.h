/* SPDX-License-Identifier: Apache-2.0 */
/* Counts the messages that a selector matches, in all slots. Thread: the request's. */
#ifndef HTTP_SELECTED_COUNT_H
#define HTTP_SELECTED_COUNT_H

#include "http/messages/selection_walk.h"
#include "http/messages/selector.h"
#include "http/request/slot_scan.h"

enum { EXAMPLES_MAX = 10 };

/* What one pass of the walk has found. */
struct pass_counts {
    uint64_t messages, channels;
    struct channel examples[EXAMPLES_MAX]; /* the first channels; ids in the arena */
};

struct count_state {
    struct slot_scan scan; /* must be the first member */
    struct selection_walk walk;
    struct selector selector; /* only for the reply to a count or a dry run */
    uint64_t bytes, held_messages, held_empty_channels;
    bool is_user_blocked, does_a_slot_lack_block, dry_run;
    bool shows_block, shows_empty_channels;
    struct pass_counts others, own;
    request_handler *finish; /* runs after the last pass */

    /* Only for selected_count_try: */
    uint64_t until_ms;  /* monotonic time */
    bool is_valid;      /* counting has begun, and was not given up */
    struct why failure; /* if a slot has failed */
};

/* Counts, and replies. dry_run: this is the dry run of a delete. */
void selected_count_reply(struct request *req, const struct selector *selector, bool dry_run);
/* Counts into *state, and runs `next`. If a slot fails, or at until_ms, it gives up without ending the request.
 * req->state must begin with *state, which is zeroed, or is that of an earlier count. */
void selected_count_try(struct request *req, struct count_state *state, const struct selector *selector,
                        uint64_t until_ms, request_handler *next);

#endif
