/* SPDX-License-Identifier: Apache-2.0 */
/* The states of a replica: what each state allows, and which states may follow it. ../README.md says what causes each
 * transition. */
#include "node/state/replica.h"

#define BIT(state) (1u << REPLICA_##state)

static const struct {
    unsigned rights; /* enum replica_right */
    unsigned next;   /* the states that may follow */
} states[REPLICA_STATES] = {
    [REPLICA_NORMAL] = {REPLICA_READ | REPLICA_VOTE | REPLICA_LEAD | REPLICA_WITNESS,
                        BIT(HALTED) | BIT(QUARANTINED) | BIT(INSTALLING) | BIT(REMOVING)},
    [REPLICA_HALTED] = {REPLICA_VOTE | REPLICA_LEAD, BIT(DAMAGED) | BIT(INSTALLING) | BIT(REMOVING)},
    [REPLICA_QUARANTINED] = {REPLICA_VOTE, BIT(DAMAGED) | BIT(INSTALLING) | BIT(REMOVING)},
    [REPLICA_DAMAGED] = {REPLICA_VOTE, BIT(INSTALLING) | BIT(REMOVING)},
    [REPLICA_INTERRUPTED] = {REPLICA_VOTE, BIT(INSTALLING) | BIT(REMOVING)},
    [REPLICA_INSTALLING] = {REPLICA_VOTE, BIT(INSTALLING) | BIT(FINISHING) | BIT(REMOVING)},
    [REPLICA_FINISHING] = {REPLICA_VOTE, BIT(NORMAL) | BIT(QUARANTINED) | BIT(INSTALLING)},
    [REPLICA_REMOVING] = {0, BIT(REMOVED)},
    [REPLICA_REMOVED] = {REPLICA_VOTE, BIT(INSTALLING) | BIT(REMOVING)},
};

static bool is_in(const struct group *group, unsigned set)
{
    return ((1u << group->state) & set) != 0;
}

void replica_enter(struct group *group, enum replica_state next)
{
    assert(next < REPLICA_STATES);
    assert(states[atomic_load(&group->state)].next & (1u << next));
    group->state = next;
    group_mark_stats_stale(group);
}

bool replica_may(const struct group *group, enum replica_right right)
{
    if (right == REPLICA_READ && replica_is_absent(group))
        return false;

    return (states[atomic_load(&group->state)].rights & right) != 0 && !group->has_amnesia;
}

bool replica_is_complete(const struct group *group)
{
    return is_in(group, BIT(NORMAL) | BIT(HALTED) | BIT(QUARANTINED) | BIT(DAMAGED));
}

bool replica_is_halted(const struct group *group)
{
    return is_in(group, BIT(HALTED) | BIT(DAMAGED));
}

bool replica_is_blank(const struct group *group)
{
    return group->last.index == 0 && group->applied == 0 && replica_is_complete(group);
}

bool replica_is_removed(const struct group *group)
{
    return is_in(group, BIT(REMOVING) | BIT(REMOVED));
}
