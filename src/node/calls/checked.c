/* SPDX-License-Identifier: Apache-2.0 */
/* Makes calls wait until the rows that they need are in memory (disk/reads.h).
 *
 * The only voter of a slot checks the rows of each command before it proposes the command, and refuses the command
 * if a row is damaged. Once in the log, such a command would halt the slot. Later commands of the slot wait behind a
 * command that is being checked, so that they keep their order.
 *
 * Other calls wait here so that the loop does not block on the disk. They need not keep their order. */
#include "node/calls/state.h"
#include "node/disk/reads.h"
#include "node/health/fail.h"
#include "node/limits.h"

static const char *refusal_text(const struct group *group, enum err err)
{
    if (err != ERR_CORRUPT)
        return "the disk failed a read";
    if (group_is_only_voter(group))
        return "a row that it needs is damaged, and no other node can lead the slot";
    return "a row that it needs is damaged";
}

/* Ends a command whose rows could not be read. `found` is the error of that read. */
static void refuse(struct group *group, struct node_call *call, enum err err, const struct why *found)
{
    struct why why;
    if (err == ERR_CORRUPT)
        damage_found(group->node, group->slot);
    (void)why_set(&why, ERR_UNREADY, "not stored: %s: %s", refusal_text(group, err), found->text);
    waiter_finish(group->node, call, ERR_UNREADY, why.text);
}

bool checked_allows(struct group *group, struct node_call *call)
{
    struct group_calls *calls = group->calls;

    /* With other voters no check is needed, but a command must not overtake those that wait. */
    bool is_first = list_is_empty(&calls->unchecked);
    if (call->priv.is_checked || (is_first && !group_is_only_voter(group)))
        return true;

    /* Without a prefetch, the rows were in memory, and err is the result of the check. */
    struct why why = {0};
    enum err err;
    call->priv.prefetch = reads_check(group, call->command, &err, &why);
    if (call->priv.prefetch == NULL && err != OK) {
        refuse(group, call, err, &why);
        return false;
    }
    if (call->priv.prefetch == NULL && is_first)
        return true;

    /* Wait for the prefetch, or only for the earlier commands. */
    call->priv.stage = WAITER_UNCHECKED;
    list_append(&calls->unchecked, &call->priv.link);
    if (list_is_empty(&calls->checking))
        list_append(&group->node->calls->checking, &calls->checking);
    return false;
}

/* Makes the call wait for call->priv.prefetch. */
static void wait_for_rows(struct group *group, struct node_call *call)
{
    call->priv.fetches++;
    call->priv.stage = WAITER_UNCHECKED;
    list_append(&group->node->calls->fetching, &call->priv.link);
}

/* Prefetched rows can leave the cache before the call is restarted, and are then read again. The number of prefetches
 * is limited because the rows may never be in the cache together: they may be too many, or one may be damaged. */
bool checked_has_rows(struct group *group, struct node_call *call, reads_function *read, uint64_t arg)
{
    if (call->priv.fetches >= NODE_PREFETCH_ROUNDS)
        return true;

    call->priv.prefetch = reads_fetch(group, read, arg);
    if (call->priv.prefetch == NULL)
        return true;
    wait_for_rows(group, call);
    return false;
}

struct blob *checked_entry(struct group *group, struct node_call *call)
{
    /* After the last prefetch, read the rows on the loop, even if that blocks. */
    struct blob *withheld = NULL;
    if (call->priv.fetches >= NODE_PREFETCH_ROUNDS)
        withheld = msg_withhold(group->node->msg, group->slot, blob_bytes(call->command));
    else
        call->priv.prefetch = reads_withhold(group, call->command, &withheld);
    if (call->priv.prefetch != NULL) {
        wait_for_rows(group, call);
        return NULL;
    }

    return withheld != NULL ? withheld : blob_ref(call->command);
}

void checked_forget(struct node_call *call)
{
    prefetch_release(call->priv.prefetch);
    call->priv.prefetch = NULL;
}

/* Starts a call again whose prefetch has ended. */
static void route_checked(struct group *group, struct node_call *call)
{
    checked_forget(call);
    list_remove(&call->priv.link);
    call->priv.stage = WAITER_NEW;
    call->priv.is_checked = true;
    route_again(group, call);
}

/* Starts or refuses the waiting commands of a slot in their order, up to the first whose prefetch still runs. */
static void resume_checked(struct group_calls *calls)
{
    for (struct list *item = list_first(&calls->unchecked); item != NULL; item = list_first(&calls->unchecked)) {
        struct node_call *call = WAITER_OF(item);
        struct why why;
        enum err err = call->priv.prefetch == NULL ? OK : prefetch_result(call->priv.prefetch, &why);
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
        resume_checked(CONTAINER_OF(item, struct group_calls, checking));

    /* The other calls ignore the result of their prefetch. They meet an error again when they read the rows
     * themselves. */
    LIST_EACH (item, &node->calls->fetching) {
        struct node_call *call = WAITER_OF(item);
        struct why why;
        if (prefetch_result(call->priv.prefetch, &why) != ERR_WOULD_WAIT)
            route_checked(node_group(node, call->slot), call);
    }
}
