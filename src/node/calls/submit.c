/* SPDX-License-Identifier: Apache-2.0 */
/* Accepts calls, and passes them to the loop. Calls from other threads go through a queue that the loop empties in each
 * turn; calls from other nodes start at once. */
#include <stdlib.h>

#include "base/alloc.h"
#include "node/calls/state.h"
#include "node/limits.h"

/* ---- starting, from any thread --------------------------------------------------------------- */

/* Refuses a call that has not started: frees its command, and returns err. text NULL: the standard text of err. */
static enum err refuse(struct node_call *call, enum err err, const char *text, struct why *why)
{
    blob_unref(call->command);
    call->command = NULL;
    return why_set(why, err, "%s", text == NULL ? err_sentence(err) : text);
}

static bool has_command(enum node_call_kind kind)
{
    return kind == NODE_CALL_COMMAND || kind == NODE_CALL_MEMBER || kind == NODE_CALL_ANNOUNCE ||
           kind == NODE_CALL_QUESTION;
}

static bool must_name_slot_0(enum node_call_kind kind)
{
    return kind == NODE_CALL_MEMBER || kind == NODE_CALL_PLACEMENT || kind == NODE_CALL_ANNOUNCE ||
           kind == NODE_CALL_QUESTION;
}

static bool is_well_formed(const struct node *node, const struct node_call *call)
{
    if (call->slot >= node->groups_count || call->kind >= NODE_CALL_KINDS)
        return false;
    if (must_name_slot_0(call->kind) && call->slot != 0)
        return false;
    return has_command(call->kind) == (call->command != NULL);
}

static bool clears_alarm(const struct node_call *call)
{
    if (call->kind != NODE_CALL_QUESTION)
        return false;
    struct reader reader = reader_of(blob_bytes(call->command));
    return reader_u8(&reader) == NODE_QUESTION_CLEAR_ALARM;
}

/* Returns OK if the call may start: it is well formed, and this node is in a state to serve it. Otherwise frees
 * call->command. Thread: any */
static enum err check_call(const struct node *node, struct node_call *call, struct why *why)
{
    if (!is_well_formed(node, call))
        return refuse(call, ERR_BAD_PARAMETER, /* text */ NULL, why);
    if (atomic_load_explicit(&node->draining, memory_order_relaxed))
        return refuse(call, ERR_STOPPING, /* text */ NULL, why);

    /* A node lists its alarms in every state, so it must also clear them in every state. */
    if (clears_alarm(call))
        return OK;

    /* A node that the cluster does not accept refuses all other calls, with the two exceptions below. */
    enum err err = node_rejection(node);

    /* The cluster rejects this node because its data directory is not the one with which it joined, for example
     * after a disk was replaced. Allow ANNOUNCE calls: they bring a new list of members, which may admit this node
     * again. */
    if (err == ERR_NEW_DIRECTORY && call->kind == NODE_CALL_ANNOUNCE)
        return OK;

    /* A backup was restored while the original cluster still exists. The two clusters must not both serve, so this node
     * has stopped serving and raised an alarm. Allow QUESTION calls: the operator needs them to list the alarms. */
    if (err == ERR_REPLACED && call->kind == NODE_CALL_QUESTION)
        return OK;
    if (err != OK)
        return refuse(call, err, /* text */ NULL, why);

    /* Until its cluster begins, a restored node takes only an invitation, and the questions of an operator. */
    bool is_waiting = node->is_restored && atomic_load(&node->history) == 0;
    if (is_waiting && call->kind != NODE_CALL_ANNOUNCE && call->kind != NODE_CALL_QUESTION)
        return refuse(call, ERR_UNREADY, "the restored cluster has not begun: GET /readyz says why", why);

    /* The nodes in the setting 'cluster.members' have data of different clusters. A write here might go to the wrong
     * cluster. */
    if (call->kind == NODE_CALL_COMMAND && atomic_load_explicit(&node->is_disputed, memory_order_relaxed)) {
        return refuse(call, ERR_UNREADY,
                      "writes are refused: another node has data of another "
                      "cluster; GET /readyz names it",
                      why);
    }
    return OK;
}

enum err node_call_start(struct node *node, struct node_call *call, struct why *why)
{
    enum err err = check_call(node, call, why);
    if (err != OK)
        return err;

    if (!admission_try_admit(node, call)) {
        STAT_ADD(node, proposals_refused_total, 1);
        return refuse(call, ERR_QUEUE_FULL, "too many writes are under way at this node", why);
    }

    /* After a successful push, the call belongs to the loop, and may have ended already. */
    call->priv.started_us = node_now_us(node);
    call->timing = timing_begin(TIMING_QUEUE, call->priv.started_us);
    size_t bytes = sizeof(*call) + (call->command == NULL ? 0 : call->command->len);
    err = queue_push(node->calls->queue, call, bytes);
    if (err != OK) {
        admission_release(node, call);
        STAT_ADD(node, proposals_refused_total, call->kind == NODE_CALL_COMMAND ? 1 : 0);
        return refuse(call, err == ERR_CLOSED ? ERR_STOPPING : err, /* text */ NULL, why);
    }
    return OK;
}

bool node_refuses_command(struct node *node)
{
    bool is_full = admission_is_full(node);
    STAT_ADD(node, proposals_refused_total, is_full);
    return is_full;
}

/* ---- on the loop ----------------------------------------------------------------------------- */

enum err node_submit(struct node *node, struct node_call *call, struct why *why)
{
    ASSERT_THREAD(&node->loop);
    enum err err = check_call(node, call, why);
    if (err != OK)
        return err;

    /* The call does not count towards the limit on commands in progress, which is for this node's own clients. */
    call->priv.is_admitted = false;
    call->priv.started_us = node_now_us(node);
    call->timing = timing_begin(TIMING_QUEUE, call->priv.started_us);
    route_call(node, call);
    return OK;
}

void calls_take(struct node *node)
{
    struct calls *calls = node->calls;
    query_start_waiting(node);
    if (!queue_pop_all(calls->queue, &calls->taken))
        return;

    for (size_t i = 0; i < calls->taken.count; i++)
        route_call(node, calls->taken.items[i]);
}

void calls_tick(struct node *node)
{
    for (uint32_t i = 0; i < node->groups_count && node->calls->leaderless_count > 0; i++)
        leaderless_retry(&node->groups[i]);
    admission_tick(node);
    read_publish_current(node);
    query_tick(node);
}

void calls_end(struct node *node)
{
    /* Close the queue first, so that no call enters it after it is emptied. route_call refuses the calls that were
     * in it. */
    queue_close(node->calls->queue);
    (void)calls_take(node);
    waiter_end_all(node);
}

void calls_get_open(const struct node *node, struct node_metrics *ret)
{
    ret->open_calls = node->calls->open_count;
}

void calls_get_queue(const struct node *node, struct node_metrics *ret)
{
    size_t count, bytes;
    queue_get_size(node->calls->queue, &count, &bytes);
    ret->submit_queue_depth = count;
}

void calls_follow_options(struct node *node, const struct node_options *before)
{
    const struct node_options *now = &node->options;
    if (now->submit_max_bytes != before->submit_max_bytes)
        queue_set_max_bytes(node->calls->queue, now->submit_max_bytes);
    if (now->submit_max_commands != before->submit_max_commands)
        atomic_store(&node->calls->window, now->submit_max_commands);
}

/* ---- creating and freeing -------------------------------------------------------------------- */

static void group_calls_init(struct group_calls *calls, struct group *group)
{
    calls->group = group;
    list_init(&calls->new_reads_link);
    list_init(&calls->checking_link);
    list_init(&calls->unchecked);
    list_init(&calls->commands);
    list_init(&calls->reads_new);
    list_init(&calls->reads_asked);
    list_init(&calls->reads_waiting);
    list_init(&calls->leaderless);
    list_init(&calls->transfers);
}

void calls_new(struct node *node, call_handler *const *table)
{
    struct calls *calls = alloc_zero(sizeof(*calls));
    node->calls = calls;
    calls->table = table;
    calls->groups = alloc_array(node->groups_count, sizeof(struct group_calls));
    for (uint32_t i = 0; i < node->groups_count; i++) {
        group_calls_init(&calls->groups[i], &node->groups[i]);
        node->groups[i].calls = &calls->groups[i];
    }

    calls->queue = queue_new(&(struct queue_options){.max_items = NODE_QUEUE_MAX_CALLS,
                                                     .max_bytes = node->options.submit_max_bytes,
                                                     .on_wake = node->world.wake,
                                                     .arg = node->world.arg});

    atomic_store(&calls->window, node->options.submit_max_commands);

    heap_init(&calls->deadlines);
    list_init(&calls->pending);
    list_init(&calls->groups_checking);
    list_init(&calls->fetching);
    list_init(&calls->forwarded);
    list_init(&calls->queries_waiting);
    list_init(&calls->groups_with_new_reads);
    calls->forwarded_by_id = map_new();

    /* Each forwarded call gets a request id. Put the number of times that this node has started (`boot`) into the high
     * bits, so that a late response from before a restart matches no new request. */
    calls->last_request_id = store_identity(node->store)->boot << 32;
}

void calls_free(struct node *node)
{
    struct calls *calls = node->calls;
    query_free_waiting(node);
    queue_free(calls->queue);
    queue_batch_done(&calls->taken);
    heap_done(&calls->deadlines);
    map_free(calls->forwarded_by_id, NULL);
    free(calls->groups);
    free(calls);
}
