/* SPDX-License-Identifier: Apache-2.0 */
/* The only voter of a slot refuses a command that needs a damaged row: once it is logged, it would stop the slot. So
 * the rows are looked up before the command is proposed; apply then finds the results in memory. While that takes
 * time, later commands of the slot wait behind it, and keep their order.
 *
 * Other calls for which the loop reads rows wait here until these are in memory. They have no order. */
#include "node/calls/state.h"
#include "node/engine/limits.h"
#include "node/engine/reads.h"

static void refuse(struct group *group, struct node_call *call, enum err err, const struct why *found)
{
    struct why why;
    if (err == ERR_CORRUPT)
        damage_found(group->node, group->slot);
    (void)why_set(&why, ERR_UNREADY, "not stored: %s: %s",
                  err != ERR_CORRUPT           ? "the disk failed a read"
                  : group_is_only_voter(group) ? "a row that it needs is damaged, and no other node can lead the slot"
                                               : "a row that it needs is damaged",
                  found->text);
    waiter_finish(group->node, call, ERR_UNREADY, why.text);
}

bool checked_allows(struct group *group, struct node_call *call)
{
    struct group_calls *calls = group->calls;
    bool is_first = list_is_empty(&calls->unchecked) || MUTANT(checked_overtakes);
    if (call->priv.is_checked || (is_first && !group_is_only_voter(group)) || MUTANT(command_unchecked))
        return true;
    struct why why = {0};
    enum err err;
    call->priv.look = reads_check(group, call->command, &err, &why);
    if (call->priv.look == NULL && err != OK) {
        refuse(group, call, err, &why);
        return false;
    }
    if (call->priv.look == NULL && is_first)
        return true;
    call->priv.stage = WAITER_UNCHECKED;
    list_append(&calls->unchecked, &call->priv.link);
    if (list_is_empty(&calls->checking))
        list_append(&group->node->calls->checking, &calls->checking);
    return false;
}

/* Rows that were read may have left the cache again. Then they are read again, but not without end: they may never be
 * in it together, because they are too many or one is damaged. With very slow reads, the deadline comes first. */
bool checked_has_rows(struct group *group, struct node_call *call, reads_function *read, uint64_t arg)
{
    uint32_t fetches_max = MUTANT(call_waits_on_loop) ? 0 : MUTANT(call_trusts_read) ? 1 : NODE_LOOK_ROUNDS;
    if (call->priv.fetches >= fetches_max && !MUTANT(call_reads_for_ever))
        return true;
    call->priv.look = reads_fetch(group, read, arg);
    if (call->priv.look == NULL)
        return true;
    call->priv.fetches++;
    call->priv.stage = WAITER_UNCHECKED;
    list_append(&group->node->calls->fetching, &call->priv.link);
    return false;
}

void checked_forget(struct node_call *call)
{
    look_release(call->priv.look);
    call->priv.look = NULL;
}

static void route_checked(struct group *group, struct node_call *call)
{
    checked_forget(call);
    list_remove(&call->priv.link);
    call->priv.stage = WAITER_NEW;
    call->priv.is_checked = true;
    route_again(group, call);
}

static void go_on(struct group_calls *calls)
{
    for (struct list *item = list_first(&calls->unchecked); item != NULL; item = list_first(&calls->unchecked)) {
        struct node_call *call = WAITER_OF(item);
        struct why why;
        enum err err = call->priv.look == NULL ? OK : look_result(call->priv.look, &why);
        if (err == ERR_WOULD_WAIT)
            return;
        if (err != OK) {
            refuse(calls->group, call, err, &why);
            continue;
        }
        route_checked(calls->group, call);
    }
    list_remove(&calls->checking);
}

void checked_turn(struct node *node)
{
    LIST_EACH (item, &node->calls->checking)
        go_on(CONTAINER_OF(item, struct group_calls, checking));
    LIST_EACH (item, &node->calls->fetching) {
        struct node_call *call = WAITER_OF(item);
        struct why why;
        if (look_result(call->priv.look, &why) != ERR_WOULD_WAIT)
            route_checked(node_group(node, call->slot), call);
    }
}
