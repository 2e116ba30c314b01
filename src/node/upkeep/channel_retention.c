/* SPDX-License-Identifier: Apache-2.0 */
/* Applies the limits of channels: max_age, max_messages, max_bytes. The leader of each slot proposes ordinary
 * delete commands with the operator name "retention". So all replicas delete the same messages, whatever
 * their clocks say, and the delete log records it.
 *
 * A pass reads all channels of one slot, in steps on a background thread. The slots take turns. The next step begins
 * when the deletes of the last one are applied, so the speed of the cluster sets the pace. A slot that does not apply
 * its deletes holds up the others for a second.
 *
 * The passes of a slot begin RETENTION_EVERY_MIN_MS apart. If the passes of all slots together read for more than a
 * tenth of that time, the interval grows, up to RETENTION_EVERY_MAX_MS. Time spent waiting does not count.
 *
 * Ages are measured with node_ago_ms, so a wrong clock deletes nothing. */
#include <stdlib.h>

#include "base/alloc.h"
#include "msg/retention.h"
#include "node/calls/calls.h"
#include "node/engine/background.h"
#include "node/engine/limits.h"
#include "node/upkeep/state.h"
#include "wire/command.h"

enum { RETENTION_EVERY_MIN_MS = 10000, RETENTION_EVERY_MAX_MS = 60000, RETENTION_READ_ONE_OF = 10 };

struct pass {
    uint64_t began_ms;              /* 0: between two passes */
    uint64_t step_ms;               /* the next step does not begin before this time */
    struct channel after;           /* last channel that is done; id owned. No id: none */
    bool has_damage;                /* this pass, or between passes the last one, has left out channels */
    uint64_t read_us, last_read_us; /* time spent reading, by this pass and by the last one */
    struct raft_pos proposed;       /* the last delete, */
    uint64_t proposed_ms;           /* and when it was proposed */
};

struct retention {
    struct pass *passes; /* owned; one for each slot */
    uint64_t read_us;    /* sum of their last_read_us */
    slot_id slot;        /* whose turn it is */
    bool is_active;      /* a slot may have something to do now */

    struct node_background_job job;
    bool is_busy; /* the background thread owns the fields below */
    struct msg_expired_query query;
    struct arena arena;
    struct msg_expired found;
    uint64_t took_us;
    enum err err;
    struct why why;
};

/* ---- background thread ----------------------------------------------------------------------- */

static uint64_t retention_ago_ms(const void *node, uint64_t age_ms)
{
    return node_ago_ms(node, age_ms);
}

/* Leaves out the deletes that would stop the slot. */
static enum err retention_check(const struct group *group, struct msg_expired *found, struct why *why)
{
    uint32_t kept = 0;
    for (uint32_t i = 0; i < found->count; i++) {
        const struct msg_expired_channel *item = &found->channels[i];
        enum err err = upkeep_check_delete(group, item->channel, &item->range, 1, why);
        if (err == OK)
            found->channels[kept++] = *item;
        else if (err == ERR_CORRUPT)
            found->has_damage = true;
        else
            return err;
    }
    found->count = kept;
    return OK;
}

static void retention_job_run(struct node_background_job *job)
{
    struct retention *retention = CONTAINER_OF(job, struct retention, job);
    uint64_t began_us = node_now_us(job->node);
    arena_clear(&retention->arena);
    retention->err =
        msg_find_expired(job->node->msg, &retention->query, &retention->arena, &retention->found, &retention->why);
    if (retention->err == OK)
        retention->err = retention_check(&job->node->groups[retention->query.slot], &retention->found, &retention->why);
    retention->took_us = node_now_us(job->node) - began_us;
}

/* ---- loop ------------------------------------------------------------------------------------ */

static bool retention_propose(struct group *group, struct pass *pass, const struct msg_expired_channel *item)
{
    struct command command = {.kind = COMMAND_DELETE,
                              .flags = COMMAND_PLANNED,
                              .delete_ = {.channel = item->channel,
                                          .ranges = &item->range,
                                          .ranges_count = 1,
                                          .origin = {.operator_name = bytes_of_string(DELETE_OPERATOR_RETENTION),
                                                     .reason = bytes_of_string(item->reason)},
                                          .planned_for = item->planned_for}};
    struct raft_pos pos;
    if (route_propose_own(group, &command, &pos) != OK)
        return false;
    pass->proposed = pos;
    pass->proposed_ms = group->node->now_ms;
    return true;
}

static void pass_continue_after(struct pass *pass, struct channel channel)
{
    free((void *)pass->after.id.data);
    pass->after = (struct channel){0};
    if (channel.id.len > 0) {
        struct bytes id = bytes_of(alloc_copy(channel.id.data, channel.id.len), channel.id.len);
        pass->after = (struct channel){channel.type, id};
    }
}

static void pass_end(struct retention *retention, struct pass *pass)
{
    retention->read_us += pass->read_us - pass->last_read_us;
    pass->last_read_us = pass->read_us;
    pass->read_us = 0;
    uint64_t every_ms = retention->read_us / 1000 * RETENTION_READ_ONE_OF;
    every_ms = MAX(every_ms, RETENTION_EVERY_MIN_MS);
    every_ms = MIN(every_ms, RETENTION_EVERY_MAX_MS);
    pass->step_ms = pass->began_ms + every_ms * (MUTANT(expiry_rests_long) ? 9 : 1);
    pass->began_ms = 0;
}

static bool retention_wants(const struct group *group)
{
    return group->role == RAFT_LEADER && !group->is_undecided && !replica_is_halted(group);
}

static void retention_job_done(struct node_background_job *job)
{
    struct retention *retention = CONTAINER_OF(job, struct retention, job);
    const struct msg_expired *found = &retention->found;
    struct node *node = job->node;
    struct group *group = &node->groups[retention->slot];
    struct pass *pass = &retention->passes[retention->slot];
    assert(retention->is_busy);
    retention->is_busy = false;
    pass->read_us += retention->took_us;
    pass->has_damage |= found->has_damage;
    if (retention->err == ERR_DISK_FAILED || (retention->err != OK && retention_wants(group))) {
        node_fail(node, retention->err, retention->why.text);
        return;
    }
    if (found->has_damage && replica_is_complete(group))
        damage_found(node, group->slot);
    if (!retention_wants(group))
        return; /* its rows may be replaced just now */
    for (uint32_t i = 0; i < found->count; i++) {
        if (!retention_propose(group, pass, &found->channels[i])) {
            pass->step_ms = node->now_ms + NODE_SECOND_MS;
            return;
        }
        pass_continue_after(pass, found->channels[i].channel);
    }
    pass_continue_after(pass, found->next);
    if (found->next.id.len == 0) {
        pass_end(retention, pass);
        owed_set(&upkeep_of(group)->expiry, node->now_ms, pass->has_damage ? "damaged" : NULL);
    }
}

static void retention_job_forget(struct node_background_job *job)
{
    CONTAINER_OF(job, struct retention, job)->is_busy = false;
}

/* Whether deletes are under way. Those of an earlier term may never be applied. */
static bool pass_waits(const struct group *group, const struct pass *pass)
{
    return retention_wants(group) && pass->proposed.term == group->term && group->applied < pass->proposed.index;
}

void retention_turn(struct node *node)
{
    struct retention *retention = node->upkeep->retention;
    if (!retention->is_active || retention->is_busy || node->is_failed || node->was_drained)
        return;
    const struct pass *last = &retention->passes[retention->slot];
    if (pass_waits(&node->groups[retention->slot], last) && node->now_ms - last->proposed_ms < NODE_SECOND_MS)
        return;
    for (uint32_t i = 0; i < node->groups_count; i++) {
        retention->slot = (retention->slot + 1) % node->groups_count;
        const struct group *group = &node->groups[retention->slot];
        struct pass *pass = &retention->passes[retention->slot];
        if (!retention_wants(group) || node->now_ms < pass->step_ms || pass_waits(group, pass))
            continue;
        if (pass->began_ms == 0) {
            pass->began_ms = node->now_ms;
            pass->has_damage = false;
        }
        retention->query = (struct msg_expired_query){
            .slot = group->slot, .after = pass->after, .ago_ms = retention_ago_ms, .arg = node};
        retention->is_busy = true;
        background_submit(node, &retention->job);
        return;
    }
    retention->is_active = false; /* until the next second */
}

/* A slot owes a pass from the time when it should begin until one has ended without damage. NULL: it owes none. */
static const char *pass_blocked_by(const struct group *group, const struct pass *pass)
{
    if (group->role != RAFT_LEADER)
        return NULL;
    if (replica_is_halted(group) || pass->has_damage)
        return "damaged";
    if (group->node->now_ms < pass->step_ms && pass->began_ms == 0)
        return NULL;
    return group->is_undecided ? "undecided" : pass_waits(group, pass) ? "not_applied" : "running";
}

void retention_second(struct node *node)
{
    for (uint32_t i = 0; i < node->groups_count; i++) {
        const struct group *group = &node->groups[i];
        owed_set(&upkeep_of(group)->expiry, node->now_ms, pass_blocked_by(group, &node->upkeep->retention->passes[i]));
    }
    node->upkeep->retention->is_active = true;
}

struct retention *retention_new(uint32_t slots)
{
    struct retention *retention = alloc_zero(sizeof(*retention));
    retention->passes = alloc_array(slots, sizeof(*retention->passes));
    retention->job.lane = NODE_BACKGROUND_CATCHUP;
    retention->job.run = retention_job_run;
    retention->job.done = retention_job_done;
    retention->job.forget = retention_job_forget;
    arena_init(&retention->arena);
    return retention;
}

void retention_free(struct retention *retention, uint32_t slots)
{
    for (uint32_t i = 0; i < slots; i++)
        free((void *)retention->passes[i].after.id.data);
    arena_done(&retention->arena);
    free(retention->passes);
    free(retention);
}
