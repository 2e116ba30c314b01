/* SPDX-License-Identifier: Apache-2.0 */
/* Reports progress to threads that wait for calls or for new entries. Each slot publishes its applied index. The
 * listener is called once for all that happened since the loop last waited. */
#include <stdlib.h>

#include "base/alloc.h"
#include "node/engine/news.h"
#include "node/engine/engine.h"

struct listener {
    struct mutex lock; /* held during the call, so that none begins after node_on_news(NULL) */
    node_listener *on_news;
    void *arg;
    /* Since the last report. Thread: loop */
    bool has_ended_call;
    struct node_news *news; /* owned; one for each slot that has applied something */
    uint32_t news_count;
    uint32_t *places; /* owned; for each slot, 1 + its place in news; 0: none */
};

void news_new(struct node *node)
{
    node->listener = alloc_zero(sizeof(*node->listener));
    mutex_init(&node->listener->lock);
    node->listener->news = alloc_array(node->groups_count, sizeof(*node->listener->news));
    node->listener->places = alloc_array(node->groups_count, sizeof(*node->listener->places));
}

void news_free(struct node *node)
{
    mutex_done(&node->listener->lock);
    free(node->listener->news);
    free(node->listener->places);
    free(node->listener);
}

void news_applied(struct group *group)
{
    struct listener *listener = group->node->listener;
    uint32_t *place = &listener->places[group->slot];
    uint64_t before = atomic_exchange(&group->applied_shown, group->applied);
    if (*place == 0) {
        listener->news[listener->news_count++] = (struct node_news){.slot = group->slot, .after = before};
        *place = listener->news_count;
    }
    listener->news[*place - 1].through = group->applied;
}

void news_call_ended(struct node *node)
{
    node->listener->has_ended_call = true;
}

void node_report_news(struct node *node)
{
    struct listener *listener = node->listener;
    if (listener->news_count == 0 && !listener->has_ended_call)
        return;
    mutex_lock(&listener->lock);
    if (listener->on_news != NULL)
        listener->on_news(listener->arg, listener->news, listener->news_count);
    mutex_unlock(&listener->lock);
    listener->has_ended_call = false;
    while (listener->news_count > 0)
        listener->places[listener->news[--listener->news_count].slot] = 0;
}

bool node_visit_changed(struct node *node, struct node_news news, msg_on_changed *on_changed, void *arg)
{
    return msg_visit_changed(node->msg, news.slot, news.after, news.through, on_changed, arg);
}

void node_on_news(struct node *node, node_listener *on_news, void *arg)
{
    struct listener *listener = node->listener;
    mutex_lock(&listener->lock);
    listener->on_news = on_news;
    listener->arg = arg;
    mutex_unlock(&listener->lock);
}

uint64_t node_applied_index(struct node *node, uint32_t slot)
{
    return slot >= node->groups_count ? 0
                                      : atomic_load_explicit(&node->groups[slot].applied_shown, memory_order_acquire);
}
