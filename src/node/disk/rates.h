/* SPDX-License-Identifier: Apache-2.0 */
/* Rate limits for work that reads a whole store (checks and full copies), in bytes of rows per second. The limits
 * grow with the store, so that the work ends in time. Thread: any. */
#ifndef NODE_RATES_H
#define NODE_RATES_H

#include "node/node.h"

/* Returns the rate for checks. store_bytes: size of the SST files. interval_ms: time to check all slots; 0: a day. */
uint64_t rate_for_check(uint64_t store_bytes, uint64_t interval_ms);
/* Returns the rate for full copies. slots: number of slots that have their rows in the store. */
uint64_t rate_for_copy(uint64_t store_bytes, uint32_t slots);

uint64_t rate_of_checks(const struct node *node); /* rate_for_check for this node's store and options */
uint64_t rate_of_copies(const struct node *node); /* the configured rate, else rate_for_copy. Thread: loop */

/* A rate limiter for a background task. Initialize it with zeros. */
struct pace {
    uint64_t due_us; /* when the task may read again; 0: it has read nothing yet */
};
/* Counts bytes that were read at this rate. The rate may differ from call to call. */
void pace_add(const struct node *node, struct pace *pace, uint64_t bytes, uint64_t rate);
/* Returns false if reading may continue. Otherwise sleeps briefly and returns true: call it again, unless the task must
 * end. */
bool pace_wait(const struct node *node, const struct pace *pace);

#endif
