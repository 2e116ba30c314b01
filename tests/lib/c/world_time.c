/* SPDX-License-Identifier: Apache-2.0 */
/* Time in a simulated world. Each step of world_run advances to the next event: a node's
 * deadline, a delayed packet, or the end of a slow write. So long times without events cost
 * nothing. */
#include <string.h>

#include "world.h"

enum { SETTLE_ROUNDS = 20000, STEP_MIN_US = 1000, STEP_MAX_US = 100000, ELECT_MS = 20000 };

void world_advance(struct world *world, uint64_t us)
{
    world->now_us += us;
    for (node_id id = 1; id <= world->nodes; id++) {
        struct machine *machine = &world->machines[id];
        if (machine->is_paused && machine->is_asleep)
            machine->asleep_us += us;
        else
            machine->mono_us += us * machine->rate_percent / 100;
    }
}

static bool answer_probe(struct machine *machine)
{
    struct world *world = machine->world;
    if (machine->probe == 0)
        return false;
    const struct machine *other = world_at(world, machine->probed);
    struct node_found found = {.cluster_id = "", .text = "Connection refused"};
    if (other != NULL && machine_is_near(machine, other)) {
        found = (struct node_found){.is_answered = true,
                                    .accepts = machine_accepts(other, machine),
                                    .identity = *node_identity(other->node),
                                    .standing = node_standing(other->node),
                                    .part = *node_part(other->node),
                                    .speaks = true,
                                    .node = other->id,
                                    .incarnation = other->incarnation,
                                    .feature_level = other->level,
                                    .slot_count = world->slots,
                                    .zone = other->zone,
                                    .cluster_id = other->cluster_id,
                                    .text = ""};
        memcpy(found.name, world->members[other->id - 1].name, sizeof(found.name));
    }
    uint64_t number = machine->probe;
    machine->probe = 0;
    node_found(machine->node, number, &found);
    return true;
}

/* Does all pending work of one node. Returns whether there was any. */
static bool machine_move(struct machine *machine, const bool in[WORLD_NODES_MAX + 1])
{
    struct world *world = machine->world;
    bool did = machine->is_woken || machine->is_moved;
    if (machine->batch != NULL && !machine->is_disk_stalled && machine->batch_due_us <= world->now_us)
        did |= machine_disk(machine, false);
    if (!machine->is_background_stalled && machine->fatal == OK)
        did |= machine_background(machine);
    if (machine->fatal == OK)
        did |= answer_probe(machine);
    for (node_id from = 1; from <= world->nodes && machine->fatal == OK; from++)
        if ((in == NULL || in[from]) && !list_is_empty(&world->links[from][machine->id]))
            did |= link_deliver(world, from, machine->id, -1, WORLD_LINK_MAX, true) > 0;
    if (machine->fatal == OK && (did || node_next_deadline_ms(machine->node) <= machine_now_ms(machine))) {
        machine_turn(machine);
        return true;
    }
    return did;
}

/* A process that ended only to open its store again starts at once. */
static bool start_again(struct machine *machine)
{
    struct world *world = machine->world;
    if (machine->node == NULL || machine->fatal != ERR_REOPEN || world->observer == NULL)
        return false;
    world_crash(world, machine->id, MEMDISK_KEEP_ALL);
    world->observer->again(machine);
    return true;
}

bool world_settle(struct world *world, const bool in[WORLD_NODES_MAX + 1])
{
    for (unsigned round = 0; round < SETTLE_ROUNDS; round++) {
        bool did = false;
        for (node_id id = 1; id <= world->nodes; id++) {
            did |= start_again(&world->machines[id]);
            if ((in == NULL || in[id]) && machine_is_live(&world->machines[id]))
                did |= machine_move(&world->machines[id], in);
        }
        if (!did || world->error[0] != '\0')
            return world->error[0] == '\0';
    }
    world_fail(world, "I39: an endless exchange of packets");
    return false;
}

static void sooner(uint64_t *next_us, uint64_t at_us)
{
    if (at_us < *next_us)
        *next_us = at_us;
}

/* The time of the next event of this node, by the world's clock. */
static uint64_t machine_next_us(struct machine *machine)
{
    struct world *world = machine->world;
    uint64_t next_us = UINT64_MAX, deadline_ms = node_next_deadline_ms(machine->node);
    if (deadline_ms < UINT64_MAX / 1000) {
        uint64_t own_us = (deadline_ms - MIN(deadline_ms, world->options.uptime_ms)) * 1000;
        uint64_t left_us = own_us > machine->mono_us ? own_us - machine->mono_us : 0;
        sooner(&next_us, world->now_us + left_us * 100 / machine->rate_percent + 1);
    }
    if (machine->batch != NULL && !machine->is_disk_stalled)
        sooner(&next_us, machine->batch_due_us);
    bool has_reads = machine->read_ms != 0 && !machine->are_reads_stalled && !machine->is_background_stalled;
    for (unsigned worker = NODE_BACKGROUND_READ; has_reads && worker < NODE_BACKGROUND_WORKERS; worker++)
        if (machine->background[worker] != NULL)
            sooner(&next_us, machine->read_due_us[worker]);
    for (node_id from = 1; from <= world->nodes; from++) {
        struct list *queue = &world->links[from][machine->id];
        for (struct list *item = queue->next; item != queue; item = item->next) {
            const struct parcel *parcel = CONTAINER_OF(item, struct parcel, link);
            if (!parcel->is_held)
                sooner(&next_us, parcel->due_us);
        }
    }
    return next_us;
}

static void step(struct world *world, uint64_t end_us)
{
    uint64_t next_us = world->now_us + STEP_MAX_US;
    for (node_id id = 1; id <= world->nodes; id++)
        if (machine_is_live(&world->machines[id]))
            sooner(&next_us, machine_next_us(&world->machines[id]));
    if (next_us < world->now_us + STEP_MIN_US)
        next_us = world->now_us + STEP_MIN_US;
    sooner(&next_us, end_us);
    world_advance(world, next_us - world->now_us);
}

bool world_run_until(struct world *world, uint64_t ms, bool (*done)(void *arg), void *arg)
{
    uint64_t end_us = world->now_us + ms * 1000;
    while (world_settle(world, NULL)) {
        if (done(arg))
            return true;
        if (world->now_us >= end_us)
            return false;
        step(world, end_us);
    }
    return false;
}

static bool never(void *arg)
{
    (void)arg;
    return false;
}

bool world_run(struct world *world, uint64_t ms)
{
    (void)world_run_until(world, ms, never, NULL);
    return world->error[0] == '\0';
}

node_id world_leader(struct world *world, slot_id slot)
{
    node_id best = 0;
    raft_term term = 0;
    for (node_id id = 1; id <= world->nodes; id++) {
        if (!machine_is_live(&world->machines[id]))
            continue;
        const struct raft *raft = node_group_raft(world_node(world, id), slot);
        if (raft_role(raft) == RAFT_LEADER && raft_current_term(raft) > term) {
            best = id;
            term = raft_current_term(raft);
        }
    }
    return best;
}

struct election {
    struct world *world;
    slot_id slot;
};

static bool has_leader(void *arg)
{
    const struct election *election = arg;
    return world_leader(election->world, election->slot) != 0;
}

node_id world_elect(struct world *world, slot_id slot)
{
    struct election election = {world, slot};
    (void)world_run_until(world, ELECT_MS, has_leader, &election);
    return world_leader(world, slot);
}
