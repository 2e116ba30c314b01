/* SPDX-License-Identifier: Apache-2.0 */
/* Changes options while the node runs. node_tune stores the new values under a lock. The loop applies them at the
 * beginning of its next turn, so options are constant within a turn.
 *
 * Only the loop writes node->options. Other threads read single fields with the macro TUNED, so they may see one
 * new and one old value of two options that were changed together. */
#include <stdlib.h>

#include "base/alloc.h"
#include "node/disk/space.h"
#include "node/internal.h"
#include "node/state/node_state.h"

struct tune {
    struct mutex lock;
    struct node_options pending; /* under lock; only the options marked RELOAD in config/options.h are used */
    atomic_bool has_pending;     /* `pending` has values that the loop has not applied yet */
};

void tune_new(struct node *node)
{
    node->driver->tune = alloc_zero(sizeof(*node->driver->tune));
    mutex_init(&node->driver->tune->lock);
}

void tune_free(struct node *node)
{
    mutex_done(&node->driver->tune->lock);
    free(node->driver->tune);
}

enum err node_tune(struct node *node, const struct node_options *options, struct why *why)
{
    if (options->submit_max_commands == 0 || options->submit_max_bytes == 0)
        return why_set(why, ERR_BAD_CONFIG, "the bounds of the queue must not be 0");

    mutex_lock(&node->driver->tune->lock);
    node->driver->tune->pending = *options;
    mutex_unlock(&node->driver->tune->lock);
    atomic_store(&node->driver->tune->has_pending, true);
    node->world.wake(node->world.arg);
    return OK;
}

void tune_apply(struct node *node)
{
    if (!atomic_load_explicit(&node->driver->tune->has_pending, memory_order_relaxed))
        return;

    /* Clear the flag before copying, so that a concurrent change is not lost */
    atomic_store(&node->driver->tune->has_pending, false);

    struct node_options before = node->options;
    mutex_lock(&node->driver->tune->lock);
    struct node_options *to = &node->options, *from = &node->driver->tune->pending;
    CONFIG_TABLE(/* NODE */ CONFIG_TUNE, /* HTTP */ CONFIG_SKIP, /* MAIN */ CONFIG_SKIP)
    mutex_unlock(&node->driver->tune->lock);

    /* Put changed limits into effect: those for requests, and those for disk space. */
    calls_follow_options(node, &before);
    space_follow_options(node, &before);
}
