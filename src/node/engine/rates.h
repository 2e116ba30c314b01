/* SPDX-License-Identifier: Apache-2.0 */
/* The rates of work that reads a whole store, in bytes of rows per second. They grow with the store, so that the work ends
 * in time. Thread: any. */
#ifndef NODE_RATES_H
#define NODE_RATES_H

#include "node/node.h"

/* store_bytes: of the tables. interval_ms: the time for all slots; 0: a day. */
uint64_t rate_for_check(uint64_t store_bytes, uint64_t interval_ms);
/* slots: how many have their rows in the store. */
uint64_t rate_for_copy(uint64_t store_bytes, uint32_t slots);

uint64_t rate_of_checks(const struct node *node); /* with this node's store and options */
uint64_t rate_of_copies(const struct node *node); /* likewise. Thread: loop */

/* Paces a background job. Initialize it with zeros. */
struct pace {
    uint64_t due_us; /* the bytes so far may have been read by then; 0: there are none */
};
/* Counts bytes that were read at this rate. The rate may differ from call to call. */
void pace_add(const struct node *node, struct pace *pace, uint64_t bytes, uint64_t rate);
/* Returns false if reading may continue. Otherwise it has waited a little: call it again, unless the job must end. */
bool pace_wait(const struct node *node, const struct pace *pace);

#endif
