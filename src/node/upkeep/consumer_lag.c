/* SPDX-License-Identifier: Apache-2.0 */
/* Measures consumer lag: the age of the oldest delete that a consumer has not confirmed. The result is only reported as
 * a metric.
 *
 * Each node measures the slots that it leads. It first reads the consumers, which are stored in slot 0, with a READ
 * call, on another node if necessary. A background thread then reads the records of the slots' deletes.
 *
 * The same read tells of the schedule of backups and of old data (base/outside.h), which every node reports. It
 * is also the next sample of copies.c. */
#include <stdlib.h>

#include "base/alloc.h"
#include "node/calls/calls.h"
#include "node/limits.h"
#include "node/upkeep/state.h"

/* The oldest delete that a consumer must confirm. */
struct oldest {
    uint64_t since_ms; /* cluster time; 0: there is none */
    slot_id slot;
};

/* The result of a measurement. */
struct measured {
    struct oldest oldest;
    uint64_t schedule_changed_ms; /* 0: there is no schedule */
    bool has_old_data;
};

struct consumer_lag {
    struct node *node;
    struct msg_query consumers_query;
    struct node_call call;
    struct node_background_task task;
    bool is_busy; /* the call or the task is pending, and owns `found` and `has_succeeded` */
    bool has_succeeded;
    struct measured found, last_result; /* results of the running measurement, and of the last successful one */
    struct buf encoded;                 /* owned, and goes with `found`: the record that was read */
    uint64_t began_ms;                  /* monotonic: when the last measurement began */
};

/* Updates lag->found with the oldest delete in the slot that one of the consumers has not confirmed.
 * Thread: background */
static void measure_slot(struct consumer_lag *lag, const struct consumers *consumers, slot_id slot)
{
    struct consumer_progress progress[CONSUMERS_MAX];
    struct msg_answer answer;
    struct arena arena;

    /* Ask the slot for the time of the first delete that each consumer has not confirmed. A consumer whose position is
     * from another history counts as having confirmed nothing. */
    for (uint32_t i = 0; i < consumers->count; i++)
        progress[i] = consumer_progress_in(&consumers->items[i], node_history(lag->node), slot);

    const struct msg_query query = {.kind = MSG_QUERY_LAGS, .slot = slot, .lags = {progress, consumers->count}};
    arena_init(&arena);
    enum err err = node_ask(lag->node, &query, &arena, &answer, /* why */ NULL); /* node_ask reports damage itself */

    /* Keep the earliest time since which a consumer has owed a confirmation: that of the delete, or of the consumer's
     * creation if that is later. 0 means that it owes none. */
    for (uint32_t i = 0; err == OK && i < consumers->count; i++) {
        uint64_t since_ms = consumer_pending_since(&consumers->items[i], answer.lags.since_ms[i]);
        if (since_ms != 0 && (lag->found.oldest.since_ms == 0 || since_ms < lag->found.oldest.since_ms))
            lag->found.oldest = (struct oldest){since_ms, slot};
    }
    arena_done(&arena);
}

/* Takes the consumers from the call's answer, and measures each slot that this node leads. Thread: background */
static void measure_slots(struct node_background_task *task)
{
    struct consumer_lag *lag = CONTAINER_OF(task, struct consumer_lag, task);
    struct node *node = lag->node;
    struct msg_answer answer;
    struct arena arena;
    arena_init(&arena);

    lag->has_succeeded = node_answer(node, &lag->call, /* query */ 0, &arena, &answer, /* why */ NULL) == OK;
    if (lag->has_succeeded) {
        lag->found = (struct measured){.schedule_changed_ms = answer.consumers.outside.changed_ms,
                                       .has_old_data = answer.consumers.outside.has_old_data};
        struct codec codec = codec_writer(&lag->encoded);
        consumers_fields(&codec, &answer.consumers);
    }
    if (lag->has_succeeded && answer.consumers.count > 0) {
        for (slot_id slot = 0; slot < node->groups_count; slot++)
            if (node->groups[slot].role == RAFT_LEADER)
                measure_slot(lag, &answer.consumers, slot);
    }

    arena_done(&arena);
}

/* Frees the call's result, and allows the next measurement. Also called instead of publish_result if the node stops
 * first. */
static void end_measurement(struct node_background_task *task)
{
    struct consumer_lag *lag = CONTAINER_OF(task, struct consumer_lag, task);
    node_call_free_result(&lag->call);
    buf_done(&lag->encoded);
    lag->encoded = (struct buf)BUF_INIT;
    lag->is_busy = false;
}

/* If slot 0 could not be read, the previous result stays. */
static void publish_result(struct node_background_task *task)
{
    struct consumer_lag *lag = CONTAINER_OF(task, struct consumer_lag, task);
    if (lag->has_succeeded) {
        lag->last_result = lag->found;
        copies_add_sample(lag->node, buf_bytes(&lag->encoded));
    }
    end_measurement(task);
}

static void on_consumers_read(struct node_call *call, void *arg)
{
    struct consumer_lag *lag = arg;
    lag->task = (struct node_background_task){
        .worker = NODE_BACKGROUND_CHECK, .run = measure_slots, .done = publish_result, .forget = end_measurement};
    if (call->err == OK)
        background_submit(lag->node, &lag->task);
    else
        end_measurement(&lag->task);
}

void consumer_lag_each_second(struct node *node)
{
    struct consumer_lag *lag = node->upkeep->consumer_lag;
    if (lag->is_busy || node->now_ms - lag->began_ms < NODE_CONSUMERS_INTERVAL_MS)
        return;
    lag->began_ms = node->now_ms;

    if (!upkeep_leads_any(node))
        lag->last_result.oldest = (struct oldest){0};

    lag->node = node;
    lag->is_busy = true;
    lag->call = (struct node_call){.kind = NODE_CALL_READ,
                                   .deadline_ms = node->now_ms + NODE_CONSUMERS_INTERVAL_MS,
                                   .on_done = on_consumers_read,
                                   .arg = lag,
                                   .read = {.queries = &lag->consumers_query, .queries_count = 1}};

    /* The call fetches the list of consumers from slot 0. If this node has a readable copy of slot 0, skip the call and
     * run its callback directly. measure_slots then reads the list from the local store. That list may be slightly
     * stale, which is good enough for a metric, and keeps an erasure only longer. */
    if (replica_may(&node->groups[0], REPLICA_READ))
        on_consumers_read(&lag->call, lag);
    else if (node_submit(node, &lag->call, /* why */ NULL) != OK)
        lag->is_busy = false;
}

void consumer_lag_offer(const struct node *node, struct node_metrics *ret)
{
    const struct measured *measured = &node->upkeep->consumer_lag->last_result;
    const struct oldest *last_result = &measured->oldest;
    ret->schedule_changed_s = measured->schedule_changed_ms / 1000;
    ret->has_old_data = measured->has_old_data;
    ret->consumer_lag_s = 0;
    if (last_result->since_ms == 0)
        return;

    /* The lag is negative if the delete is dated in the future. */
    int64_t lag_ms = (int64_t)(node_time_ms(node) - last_result->since_ms);
    if (lag_ms > 0)
        ret->consumer_lag_s = (uint64_t)lag_ms / 1000;
    overdue_offer(ret, NODE_WORK_CONSUMER, (int32_t)last_result->slot, lag_ms, "unconfirmed");
}

struct consumer_lag *consumer_lag_new(void)
{
    struct consumer_lag *lag = alloc_zero(sizeof(*lag));
    lag->consumers_query.kind = MSG_QUERY_CONSUMERS;
    return lag;
}

void consumer_lag_free(struct consumer_lag *lag)
{
    assert(!lag->is_busy);
    free(lag);
}
