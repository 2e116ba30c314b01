/* SPDX-License-Identifier: Apache-2.0 */
/* Reports progress to threads that wait for calls or for new entries. Each slot publishes its applied index. The
 * listener is called once for all that happened since the loop last waited. */
#include "base/alloc.h"
#include "node/engine/news.h"
#include "node/engine/engine.h"

struct listener {
    struct mutex lock; /* held during the call, so that none begins after node_on_news(NULL) */
    void (*on_news)(void *arg, bool has_applied);
    void *arg;
    bool has_applied, has_ended_call; /* since the last report. Thread: loop */
};

void news_new(struct node *node)
{
    node->listener = alloc_zero(sizeof(*node->listener));
    mutex_init(&node->listener->lock);
}

void news_free(struct node *node)
{
    mutex_done(&node->listener->lock);
    free(node->listener);
}

void news_applied(struct group *group)
{
    atomic_store_explicit(&group->applied_shown, group->applied, memory_order_release);
    group->node->listener->has_applied = true;
}

void news_call_ended(struct node *node)
{
    node->listener->has_ended_call = true;
}

void node_report_news(struct node *node)
{
    struct listener *listener = node->listener;
    if (!listener->has_applied && !listener->has_ended_call) {
        return;
    }
    mutex_lock(&listener->lock);
    if (listener->on_news != NULL) {
        listener->on_news(listener->arg, listener->has_applied);
    }
    mutex_unlock(&listener->lock);
    listener->has_applied = listener->has_ended_call = false;
}

void node_on_news(struct node *node, void (*on_news)(void *arg, bool has_applied), void *arg)
{
    struct listener *listener = node->listener;
    mutex_lock(&listener->lock);
    listener->on_news = on_news;
    listener->arg = arg;
    mutex_unlock(&listener->lock);
}

uint64_t node_applied_index(struct node *node, uint32_t slot)
{
    return slot >= node->groups_count
               ? 0
               : atomic_load_explicit(&node->groups[slot].applied_shown, memory_order_acquire);
}
