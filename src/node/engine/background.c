/* SPDX-License-Identifier: Apache-2.0 */
/* Background jobs: see background.h. */
#include <stdlib.h>

#include "base/alloc.h"
#include "node/engine/background.h"
#include "node/engine/engine.h"

struct background {
    struct list waiting[NODE_BACKGROUND_READ + 1];
    struct node_background_job *running[NODE_BACKGROUND_LANES]; /* NULL: none */
    uint32_t ticks[NODE_BACKGROUND_LANES];                      /* since the job of a read lane began */
};

void background_new(struct node *node)
{
    node->background = alloc_zero(sizeof(*node->background));
    for (unsigned lane = 0; lane <= NODE_BACKGROUND_READ; lane++)
        list_init(&node->background->waiting[lane]);
}

bool background_is_idle(const struct node *node)
{
    for (unsigned lane = 0; lane < NODE_BACKGROUND_LANES; lane++)
        if (node->background->running[lane] != NULL)
            return false;
    return true;
}

uint32_t background_tick_reads(struct node *node)
{
    uint32_t most = 0;
    for (unsigned lane = NODE_BACKGROUND_READ; lane < NODE_BACKGROUND_LANES; lane++) {
        node->background->ticks[lane] += node->background->running[lane] != NULL;
        most = MAX(node->background->ticks[lane], most);
    }
    return most;
}

static struct list *queue_of(struct node *node, uint8_t lane)
{
    return &node->background->waiting[MIN(lane, (uint8_t)NODE_BACKGROUND_READ)];
}

static void background_next(struct node *node, uint8_t lane)
{
    struct list *item = list_first(queue_of(node, lane));
    if (node->background->running[lane] != NULL || item == NULL)
        return;
    list_remove(item);
    struct node_background_job *job = CONTAINER_OF(item, struct node_background_job, link);
    job->lane = lane;
    node->background->running[lane] = job;
    node->world.background_submit(node->world.arg, job);
}

enum node_background_lane node_background_lane(const struct node_background_job *job)
{
    return (enum node_background_lane)job->lane;
}

void background_submit(struct node *node, struct node_background_job *job)
{
    assert(job->lane < NODE_BACKGROUND_LANES);
    assert(job->run != NULL && job->done != NULL && job->forget != NULL);
    assert(job != node->background->running[job->lane]);
    job->node = node;
    list_init(&job->link);
    list_append(queue_of(node, job->lane), &job->link);
    uint8_t lane = MIN(job->lane, (uint8_t)NODE_BACKGROUND_READ);
    while (lane >= NODE_BACKGROUND_READ && lane + 1 < NODE_BACKGROUND_LANES && node->background->running[lane] != NULL)
        lane++;
    background_next(node, lane);
}

bool background_cancel(struct node_background_job *job)
{
    bool is_waiting = !list_is_empty(&job->link);
    list_remove(&job->link);
    return is_waiting;
}

void background_free(struct node *node)
{
    for (unsigned lane = 0; lane <= NODE_BACKGROUND_READ; lane++) {
        struct list *list = &node->background->waiting[lane];
        for (struct list *item = list_first(list); item != NULL; item = list_first(list)) {
            list_remove(item);
            struct node_background_job *job = CONTAINER_OF(item, struct node_background_job, link);
            job->forget(job);
        }
    }
    free(node->background);
}

void node_background_run(struct node_background_job *job)
{
    job->run(job);
}

void node_background_done(struct node *node, struct node_background_job *job)
{
    ASSERT_THREAD(&node->loop);
    uint8_t lane = job->lane;
    assert(job == node->background->running[lane]);
    node->background->running[lane] = NULL;
    node->background->ticks[lane] = 0;
    node->now_ms = node_now_us(node) / 1000;
    job->done(job);
    background_next(node, lane);
}

void node_background_abandon(struct node *node, struct node_background_job *job)
{
    assert(job == node->background->running[job->lane]);
    node->background->running[job->lane] = NULL;
    node->is_failed = true;
    job->forget(job);
}
