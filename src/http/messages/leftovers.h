/* SPDX-License-Identifier: Apache-2.0 */
/* Finds the names that are still stored after an erasure: own channels, other channels whose ids contain the name of an
 * erased user, and rules, holds and consumers with the own prefix. Thread: the request's. */
#ifndef HTTP_LEFTOVERS_H
#define HTTP_LEFTOVERS_H

#include "http/messages/selector.h"
#include "http/request/slot_scan.h"

enum { LEFTOVERS_LISTED_MAX = 100 };

struct leftovers {
    struct slot_scan scan; /* must be the first member */
    struct why failure;    /* if the own channels or the settings could not be read */
    uint64_t own_channels;
    uint64_t early_own_channels; /* those of them that were not created after ended_ms */

    /* The rest is private to leftovers.c. */
    const struct selector *selector;
    const struct consumers *consumers;
    uint64_t ended_ms;         /* of the erasure, in the last slot */
    struct selection searched; /* the channels of the current scan */
    bool seeks_names;          /* the scan is that for the named channels */
    bool has_named;            /* it has succeeded */
    struct channel after;      /* where it continues in the current slot; its id is in after_id */
    uint8_t after_id[CHANNEL_ID_MAX_BYTES];
    struct named_channels {
        uint64_t count;
        struct channel listed[LEFTOVERS_LISTED_MAX]; /* the first ones; ids in the arena */
    } empty, used;
    struct retention_rules rules;
    request_handler *next;
    void *caller_state;
};

/* Fills *ret, which is zeroed or that of an earlier search, and runs `next` with the caller's req->state. A failure
 * does not end the request. `selector` and `consumers` must stay valid until leftovers_write. */
void leftovers_find(struct request *req, const struct selector *selector, const struct consumers *consumers,
                    uint64_t ended_ms, struct leftovers *ret, request_handler *next);
/* Writes the members `named_channels` and `named_settings`, if the selector asks for them. They have only what the
 * caller's token may list. */
void leftovers_write(struct request *req, const struct leftovers *found, struct buf *out);

#endif
