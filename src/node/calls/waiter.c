/* SPDX-License-Identifier: Apache-2.0 */
/* Tracks the open calls, and ends each with its result or at its deadline.
 *
 * The error at the deadline depends on the call's stage (enum waiter_stage). */
#include <stdlib.h>
#include <string.h>

#include "node/calls/state.h"
#include "node/notifications/notifications.h"

void waiter_open(struct node *node, struct node_call *call)
{
    assert(call->on_done != NULL);
    assert(call->slot < node->groups_count);

    call->priv.stage = WAITER_NEW;
    list_init(&call->priv.link);
    heap_push(&node->calls->deadlines, &call->priv.deadline, call->deadline_ms);
    node->calls->open_count++;
    if (call->command != NULL)
        node->calls->open_bytes += call->command->len;
}

void waiter_shorten_deadline(struct node *node, struct node_call *call, uint64_t by_ms)
{
    if (call->deadline_ms <= by_ms)
        return;
    call->deadline_ms = by_ms;
    heap_remove(&node->calls->deadlines, &call->priv.deadline);
    heap_push(&node->calls->deadlines, &call->priv.deadline, by_ms);
}

/* Sets call->why to err and text; NULL: the standard text of err. If there is no leader, the text also names the
 * nodes that are down, unless the call came from another node. */
static void set_error_text(const struct node *node, struct node_call *call, enum err err, const char *text)
{
    char down[64];
    peers_list_down(node, node->now_ms, down, sizeof(down));
    text = text == NULL ? err_sentence(err) : text;
    if (err == ERR_NO_LEADER && !call->priv.is_remote && strcmp(down, "none") != 0)
        (void)why_set(&call->why, err, "%s; nodes that are down: %s", text, down);
    else
        (void)why_set(&call->why, err, "%s", text);
}

/* Removes an ending call from the deadlines, from the list of its stage, and from all counts of open calls. Releases
 * its command. */
static void stop_tracking(struct node *node, struct node_call *call)
{
    struct calls *calls = node->calls;
    assert(calls->open_count > 0);
    assert(call->command == NULL || calls->open_bytes >= call->command->len);
    assert(call->priv.stage != WAITER_LEADERLESS || calls->leaderless_count > 0);

    heap_remove(&calls->deadlines, &call->priv.deadline);
    list_remove(&call->priv.link);
    if (call->priv.stage == WAITER_FORWARDED)
        forward_stop_waiting(node, call);
    if (call->priv.stage == WAITER_UNCHECKED)
        checked_release_prefetch(call); /* the call was waiting for rows from the disk */
    if (call->priv.stage == WAITER_LEADERLESS)
        calls->leaderless_count--;
    calls->open_count--;
    if (call->command != NULL) {
        calls->open_bytes -= call->command->len;
        blob_unref(call->command);
        call->command = NULL;
    }

    admission_note_latency(node, call);
    admission_release(node, call);
}

/* Sets the fields that on_done reads: the error, the node that has served the call, and the slot's leader. */
static void set_outcome(struct node *node, struct node_call *call, enum err err, const char *text)
{
    const struct group *group = &node->groups[call->slot];
    call->err = err;

    /* If the call was forwarded and has succeeded, the other node's response has already set these two fields. Every
     * other call counts as served by this node. */
    if (err != OK || call->served_by == 0) {
        call->served_by = node->options.id;
        call->applied_index = group->applied;
    }

    call->leader = atomic_load(&group->holds) ? group->leader : group_node_to_ask(group);

    /* After a transfer of the leadership, this node may not have heard from the new leader yet. */
    if (err == OK && call->kind == NODE_CALL_TRANSFER && call->transfer.to != 0)
        call->leader = call->transfer.to;

    if (err != OK) {
        node_call_free_result(call);
        set_error_text(node, call, err, text);
    }
}

void waiter_finish(struct node *node, struct node_call *call, enum err err, const char *text)
{
    /* A node that has just failed must not report a success. */
    if (node->is_failed && err == OK) {
        err = ERR_OUTCOME_UNKNOWN;
        text = "this node has failed and is about to stop";
    }

    /* A local read normally needs no leader. It looks for a leader only if this node's replica may be out of date. So
     * tell the client about the stale replica, which is the real problem. */
    if (err == ERR_NO_LEADER && call->kind == NODE_CALL_READ && call->read.consistency == NODE_LOCAL) {
        err = ERR_TOO_STALE;
        text = "this node's replica may have missed deletes, and it reaches no leader: ask another node";
    }

    steps_end(node, call);
    stop_tracking(node, call);
    set_outcome(node, call, err, text);

    /* Count failures for the metrics. ANNOUNCE and GONE are left out, because no client makes these calls. */
    if (err == ERR_OUTCOME_UNKNOWN && call->kind != NODE_CALL_ANNOUNCE && call->kind != NODE_CALL_GONE)
        STAT_ADD(node, outcome_unknown_total, 1);
    else if (err != OK && call->kind == NODE_CALL_COMMAND)
        STAT_ADD(node, proposals_refused_total, 1);

    /* Any call other than a command or a read may have changed the node's status. Update the copy of the status that
     * other threads read, so that the client's next request sees the change. */
    if (call->kind != NODE_CALL_COMMAND && call->kind != NODE_CALL_READ)
        node->publish_groups(node);

    notifications_call_ended(node);

    /* This comes last, because on_done may free the call. */
    call->on_done(call, call->arg);
}

void waiter_insert_sorted(struct list *list, struct node_call *call)
{
    /* Search from the end, because a new call usually has the highest index. */
    struct list *before = list->previous;
    while (before != list && CALL_OF(before)->priv.index > call->priv.index)
        before = before->previous;
    list_append(before->next, &call->priv.link); /* inserts the call directly after `before` */
}

/* Ends an unfinished call at its deadline, with the error that fits its stage. */
static void end_at_deadline(struct node *node, struct node_call *call)
{
    /* A forwarded read has no effects, so it fails with a definite error and not with ERR_OUTCOME_UNKNOWN. The cause
     * can only be guessed. If the client has demanded that the log is applied up to min_index, the other node is
     * probably behind. Otherwise it probably reaches no leader. */
    if (call->priv.stage == WAITER_FORWARDED && call->kind == NODE_CALL_READ) {
        enum err err = call->read.min_index != 0 ? ERR_TOO_STALE : ERR_NO_LEADER;
        waiter_finish(node, call, err, "the member that was asked did not answer before the deadline");
        return;
    }

    switch ((enum waiter_stage)call->priv.stage) {
    case WAITER_PROPOSED:
    case WAITER_FORWARDED:
        waiter_finish(node, call, ERR_OUTCOME_UNKNOWN, "the deadline passed after the command was proposed");
        return;
    case WAITER_NEW:
    case WAITER_LEADERLESS:
    case WAITER_ASKED:
    case WAITER_TRANSFER:
        waiter_finish(node, call, ERR_NO_LEADER, "no leader answered before the deadline");
        return;
    case WAITER_UNCHECKED:
        waiter_finish(node, call, ERR_BUSY, "the rows that the request needs were not read before the deadline");
        return;
    case WAITER_PENDING:
        if (call->kind == NODE_CALL_QUESTION) /* it clears an alarm */
            waiter_finish(node, call, ERR_OUTCOME_UNKNOWN, "the deadline passed before the disk had saved the change");
        else
            waiter_finish(node, call, ERR_TIMEOUT, "the deadline passed");
        return;
    case WAITER_APPLYING:
        waiter_finish(node, call, ERR_TOO_STALE, "the deadline passed");
        return;
    }
}

static void end_at_shutdown(struct node *node, struct node_call *call)
{
    bool is_forwarded_change = call->priv.stage == WAITER_FORWARDED && call->kind != NODE_CALL_READ;
    if (call->priv.stage == WAITER_PROPOSED || is_forwarded_change)
        waiter_finish(node, call, ERR_OUTCOME_UNKNOWN, "the node stopped after the command was proposed");
    else
        waiter_finish(node, call, ERR_STOPPING, NULL);
}

static struct node_call *earliest_call(const struct node *node)
{
    struct heap_node *first = heap_peek(&node->calls->deadlines);
    return first == NULL ? NULL : CONTAINER_OF(first, struct node_call, priv.deadline);
}

uint64_t calls_next_deadline_ms(const struct node *node)
{
    const struct node_call *first = earliest_call(node);
    return first == NULL ? UINT64_MAX : first->deadline_ms;
}

void calls_expire(struct node *node)
{
    while (calls_next_deadline_ms(node) <= node->now_ms)
        end_at_deadline(node, earliest_call(node));
}

void waiter_end_all(struct node *node)
{
    for (struct node_call *call = earliest_call(node); call != NULL; call = earliest_call(node))
        end_at_shutdown(node, call);
}

void waiter_end_list(struct node *node, struct list *list)
{
    for (struct list *item = list_first(list); item != NULL; item = list_first(list))
        end_at_shutdown(node, CALL_OF(item));
}

/* ---- commands of this node in the log -------------------------------------------------------- */

void waiter_add_command(struct group *group, struct node_call *call)
{
    assert(raft_role(group->raft) == RAFT_LEADER);
    assert(call->slot == group->slot && call->priv.index > 0);
    waiter_set_stage(group->node, call, WAITER_PROPOSED);
    waiter_insert_sorted(&group->calls->commands, call);
}

struct node_call *waiter_first_command(const struct group *group)
{
    struct list *first = list_first(&group->calls->commands);
    return first == NULL ? NULL : CALL_OF(first);
}

struct node_call *waiter_next_command(const struct group *group, const struct node_call *call)
{
    return call->priv.link.next == &group->calls->commands ? NULL : CALL_OF(call->priv.link.next);
}

/* ---- calls that wait for other nodes, or for code outside calls/ ----------------------------- */

void waiter_pend(struct node *node, struct node_call *call)
{
    waiter_set_stage(node, call, WAITER_PENDING);
    list_append(&node->calls->pending, &call->priv.link);
}

struct node_call *waiter_find_pending(const struct node *node, enum node_call_kind kind, uint64_t id)
{
    const struct list *pending = &node->calls->pending;
    for (struct list *item = pending->next; item != pending; item = item->next) {
        struct node_call *call = CALL_OF(item);
        if (call->kind == kind && call->priv.id == id)
            return call;
    }
    return NULL;
}
