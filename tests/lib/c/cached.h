/* SPDX-License-Identifier: Apache-2.0 */
/* Compares what the cache of heads and newest messages says with the rows. */
#ifndef TESTS_CACHED_H
#define TESTS_CACHED_H

#include "base/rng.h"
#include "msg/query/view.h"

struct cached_outcome {
    const char *difference; /* NULL: none */
    bool has_head;          /* the cache had the channel's head for this snapshot */
};

/* Reads the channel and a random page of it twice in the snapshot of `view`: through the cache, which that can fill, and
 * from the rows alone. */
struct cached_outcome cached_compare(const struct view *view, struct channel channel, struct rng *rng);

/* Evicts all newest messages, so that the next pages meet the faults of the store. */
void cached_evict(struct msg *msg);

#endif
