/* SPDX-License-Identifier: Apache-2.0 */
/* What a cluster must get done by itself: repairs (I53), jobs (I50), purges (I30), the collection of its logs (I54),
 * a bounded disk (I55) and an empty report of overdue work (I56). Nothing here sends a request to a node, or reads a
 * damaged row through it. */
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "base/arena.h"
#include "memdisk_internal.h"
#include "msg/jobs.h"
#include "msg/msg.h"
#include "node/erasure/erasure.h"
#include "node/limits.h"
#include "node/state/node_state.h"
#include "node_expect.h"
#include "node_witness.h"

enum {
    DONE_MS = 300000,
    LOOK_MS = 500,
    /* Four files beyond twice the entries, the one that is written, and one for reuse. */
    SPARE_LOG_BYTES = 6 * MEMLOG_MOST_BYTES
};

/* Says what is late, and returns true. */
PRINTF_LIKE(2, 3) static bool late(struct why *why, const char *format, ...)
{
    va_list args;
    va_start(args, format);
    (void)vsnprintf(why->text, sizeof(why->text), format, args);
    va_end(args);
    return true;
}

static bool has_open_job(struct machine *machine)
{
    struct arena arena;
    struct node_job *jobs;
    bool ret = false;
    arena_init(&arena);
    uint32_t count = node_list_jobs(machine->node, &arena, &jobs);
    for (uint32_t i = 0; i < count; i++)
        ret |= jobs[i].ended_ms == 0;
    arena_done(&arena);
    return ret;
}

/* A replica that cannot be removed from the log counts with all its entries, the others with log_max_bytes. */
static uint64_t log_bound(struct machine *machine)
{
    const struct world *world = machine->world;
    uint64_t entries_bytes = world->slots * world->options.node.log_max_bytes, largest = 0;
    struct store_value value;
    struct raftlog_entry entry;
    store_value_init(&value);
    for (slot_id slot = 0; slot < world->slots; slot++) {
        struct raft_status status;
        node_group_status(machine->node, slot, &status);
        bool is_stuck = world_is_stuck(world, slot) || !world_is_member(machine->world, machine->id);
        for (raft_index i = status.base.index + 1; is_stuck && i <= status.last.index; i++)
            if (store_get_entry(machine->store, slot, i, &value, &entry) == OK)
                entries_bytes += entry.payload.len + sizeof(entry);
    }
    store_value_done(&value);
    for (uint32_t i = 0; i < machine->disk->logs_count; i++) { /* a long write has a longer file */
        uint64_t bytes = machine->disk->logs[i]->now.len;
        largest = bytes > largest ? bytes : largest;
    }
    return 2 * entries_bytes + SPARE_LOG_BYTES + largest;
}

static uint64_t log_bytes(const struct machine *machine)
{
    uint64_t bytes = 0;
    for (uint32_t i = 0; i < machine->disk->logs_count; i++)
        bytes += machine->disk->logs[i]->now.len;
    return bytes;
}

static bool has_late_disk(struct machine *machine, struct why *why)
{
    uint64_t bytes = log_bytes(machine), bound = log_bound(machine);
    if (bytes > bound)
        return late(why, "I55: the Raft log of node %llu has %llu bytes, not %llu", LLU(machine->id), LLU(bytes),
                    LLU(bound));
    if (!list_is_empty(&machine->disk->pins))
        return late(why, "I55: node %llu keeps a snapshot, and so all old rows", LLU(machine->id));
    return false;
}

bool lacks_proof(struct machine *machine, slot_id slot)
{
    const struct msg_awaited_query query = {.slot = slot, .max_index = UINT64_MAX};
    struct msg_awaited found;
    return msg_find_awaited(machine->msg, &query, &found) == OK && found.index != 0;
}

/* Whether a node that has lost its disk keeps the slot's delete log from being collected: as a member, or because a job
 * or an erasure waits for its purge. */
static bool awaits_lost_node(struct world *world, slot_id slot)
{
    node_id leader = world_leader(world, slot);
    bool is_any_lost = false;
    for (node_id id = 1; id <= world->nodes; id++)
        is_any_lost |= world_has_lost_disk(world, id);
    if (is_any_lost && leader != 0 && lacks_proof(&world->machines[leader], slot))
        return true;
    return world_lacks_member(world, slot);
}

/* Without a majority or a member, the work of a slot waits, and is rightly reported. */
static bool has_late_report(struct machine *machine, struct why *why)
{
    struct world *world = machine->world;
    struct node_metrics metrics;
    node_get_metrics(machine->node, &metrics);
    for (int work = 0; work < NODE_WORKS; work++) {
        const struct node_overdue *item = &metrics.overdue[work];
        slot_id slot = (slot_id)item->slot;
        if (work == NODE_WORK_CONSUMER)
            continue; /* no node can do it */
        if (item->ms > 0 && item->slot >= 0 && item->blocked_by != NULL && strcmp(item->blocked_by, "moving") == 0 &&
            world_awaits_member(world, slot))
            continue;
        if (item->ms > 0 && (item->slot < 0 || (!world_is_stuck(world, slot) && !awaits_lost_node(world, slot))))
            return late(why, "I56: node %llu reports overdue work of kind %d in slot %d: %s", LLU(machine->id), work,
                        item->slot, item->blocked_by);
    }
    return false;
}

/* Whether the record is that of an erasure, or an ended job precedes it. Only then can a certificate keep it. */
static bool may_serve_certificate(struct machine *machine, slot_id slot, raft_index floor,
                                  const struct row_delete_record *record)
{
    const struct msg_kept_query any_job = {.slot = slot, .floor = floor, .max_index = record->log_index};
    uint64_t job;
    return record->origin.erases || (msg_find_kept_job(machine->msg, &any_job, &job) == OK && job != 0);
}

/* Whether the first record of the delete log is older than its retention. One that a certificate can keep counts only
 * if its index is at most due_index. */
static bool has_old_delete_record(struct machine *machine, slot_id slot, raft_index due_index)
{
    uint64_t cutoff_ms = node_ago_ms(machine->node, machine->world->options.node.delete_log_retention_ms);
    struct msg_slot_state state;
    if (msg_get_slot_state(machine->msg, slot, &state, NULL) != OK)
        return false;

    struct store_iter *iter =
        store_iter_delete_log(machine->store, NULL, slot, NULL, state.requested_floor + 1, UINT64_MAX);
    const struct row_delete_record *first = store_iter_next(iter) ? store_iter_delete_record(iter) : NULL;
    bool is_old =
        first != NULL && first->deleted_at_ms < cutoff_ms &&
        (first->log_index <= due_index || !may_serve_certificate(machine, slot, state.requested_floor, first));
    return store_iter_done(iter) == OK && is_old;
}

static bool has_excess_delete_records(struct machine *machine, slot_id slot)
{
    struct msg_slot_state state;
    return msg_get_slot_state(machine->msg, slot, &state, NULL) == OK &&
           state.above_floor_count > machine->world->options.node.delete_log_max_records;
}

bool keeps_old_delete_records(struct world *world, const raft_index due_to[WORLD_SLOTS_MAX], struct why *why)
{
    for (slot_id slot = 0; slot < world->slots; slot++) {
        node_id leader = world_leader(world, slot);
        if (leader == 0 || !world_is_member(world, leader) || world_is_stuck(world, slot) ||
            world_lacks_member(world, slot))
            continue;

        struct machine *machine = &world->machines[leader];
        struct node_slot view;
        if (!node_get_slot(machine->node, slot, &view) || !view.holds || machine_has_damage(machine, false))
            continue;
        if (has_old_delete_record(machine, slot, due_to[slot]))
            return late(why, "I54: node %llu keeps old delete records of slot %u", LLU(leader), slot);
    }
    return false;
}

static bool has_late_replica(struct machine *machine, slot_id slot, struct why *why)
{
    struct world *world = machine->world;
    const struct node_options *options = &world->options.node;
    struct node_slot view;
    if (!node_get_slot(machine->node, slot, &view) || !view.holds)
        return false;
    if (view.quarantined || view.diverged || view.amnesia || view.installing)
        return late(why, "I53: node %llu does not repair slot %u", LLU(machine->id), slot);
    /* Entries are removed in steps of a quarter of those that stay. */
    if (options->log_keep_hours == 0 &&
        view.applied_index + 1 - view.first_index > options->log_min_keep + options->log_min_keep / 4)
        return late(why, "I54: node %llu keeps old entries of slot %u, from %llu on", LLU(machine->id), slot,
                    LLU(view.first_index));
    if (view.role == RAFT_LEADER && !machine_has_damage(machine, false) && has_excess_delete_records(machine, slot))
        return late(why, "I54: node %llu keeps too many delete records of slot %u", LLU(machine->id), slot);
    return false;
}

/* The member table and the slot's leader give the node no part in the slot. */
static bool has_moved_away(struct machine *machine, slot_id slot)
{
    struct world *world = machine->world;
    const struct members *table = world->options.has_handshakes ? world_table(world) : NULL;
    node_id leader = world_leader(world, slot);
    if (table == NULL || table->revision == 0 || slot >= table->replica_sets_count || leader == 0)
        return false;
    struct raft_status status;
    node_group_status(world->machines[leader].node, slot, &status);
    return !members_has(&table->replica_sets[slot], machine->id) && !world_is_in_slot(&status.config, machine->id);
}

static bool has_late_removal(struct machine *machine, slot_id slot)
{
    struct node_slot view;
    struct raft_status status;
    if (!has_moved_away(machine, slot) || world_awaits_member(machine->world, slot) ||
        !node_get_slot(machine->node, slot, &view))
        return false;
    node_group_status(machine->node, slot, &status);
    struct store_iter *iter = store_iter_channels(machine->store, NULL, slot, -1, BYTES_NONE, (struct channel){0});
    bool has_rows = store_iter_next(iter);
    has_rows |= store_iter_done(iter) != OK;
    bool is_blank = view.state == REPLICA_NORMAL && status.last.index == 0;
    return has_rows || status.last.index > status.base.index || !(is_blank || view.state == REPLICA_REMOVED);
}

static bool has_late_node(struct machine *machine, struct why *why)
{
    struct world *world = machine->world;
    bool is_member = world_is_member(world, machine->id);
    if (machine_has_damage(machine, !world->sim->is_all_checked))
        return late(why, "I53: node %llu keeps damaged rows", LLU(machine->id));
    for (slot_id slot = 0; slot < world->slots; slot++) {
        if (is_member && !world_is_stuck(world, slot) && has_late_replica(machine, slot, why))
            return true;
        if (is_member && !world_is_stuck(world, slot) && has_late_removal(machine, slot))
            return late(why, "I30: node %llu keeps its replica of slot %u, which has moved", LLU(machine->id), slot);
        if (has_late_purge(machine, slot))
            return late(why, "I30: node %llu does not purge slot %u", LLU(machine->id), slot);
    }
    if (is_member && has_open_job(machine))
        return late(why, "I50: a job of node %llu does not end", LLU(machine->id));
    return has_late_disk(machine, why) || (is_member && has_late_report(machine, why));
}

static bool has_late_work(struct world *world, struct why *why)
{
    for (slot_id slot = 0; slot < world->slots; slot++)
        if (!world_is_stuck(world, slot) && has_late_user_job(world, slot))
            return late(why, "I50: a job that deletes a user's messages does not end in slot %u", slot);
    for (slot_id slot = 0; slot < world->slots; slot++)
        if (!world_is_stuck(world, slot) && has_late_proof(world, slot))
            return late(why, "I89: slot %u does not record what all nodes have applied or purged", slot);
    for (slot_id slot = 0; slot < world->slots; slot++)
        if (!world_is_stuck(world, slot) && has_late_sender(world, slot))
            return late(why, "I111: slot %u keeps the name of a sender who has no message left", slot);
    for (node_id id = 1; id <= world->nodes; id++) {
        if (!machine_is_live(&world->machines[id]))
            return late(why, "I39: node %llu does not stay up", LLU(id));
        if (has_late_node(&world->machines[id], why))
            return true;
    }
    return has_late_placement(world, why) || keeps_old_delete_records(world, (raft_index[WORLD_SLOTS_MAX]){0}, why);
}

/* A simulated link can lose a call without breaking, and a check would wait for its reply for hours. */
static void break_links_of_jobs(struct world *world)
{
    bool has_job = false;
    for (node_id id = 1; id <= world->nodes; id++)
        has_job |= machine_is_live(&world->machines[id]) && has_open_job(&world->machines[id]);
    for (node_id id = 1; has_job && id <= world->nodes; id++)
        world_report_gone(world, id);
}

/* Returns how long a purge needs to copy the largest Raft log. It copies 16 files (raftlog_renew), and then pauses.
 * That is 256 MiB on a real node. But simulated files are a thousand times smaller, and the messages of `hot` are not.
 * Without those, the result is usually 0. */
static uint64_t log_copy_ms(const struct world *world)
{
    uint64_t bytes = 0;
    for (node_id id = 1; id <= world->nodes; id++)
        if (machine_is_live(&world->machines[id]))
            bytes = MAX(bytes, log_bytes(&world->machines[id]));
    return bytes / (16 * MEMLOG_MOST_BYTES) * NODE_PURGE_WAIT_MS;
}

static bool is_purge_blocked_by(const struct world *world, const char *cause)
{
    for (node_id id = 1; id <= world->nodes; id++) {
        const struct machine *machine = &world->machines[id];
        for (slot_id slot = 0; machine_is_live(machine) && slot < world->slots; slot++) {
            const char *blocked_by = purge_blocked_by(&machine->node->groups[slot]);
            if (blocked_by != NULL && strcmp(blocked_by, cause) == 0)
                return true;
        }
    }
    return false;
}

/* A wait that a purge plans and reports. It does not count towards DONE_MS, up to its own limit. */
struct planned_wait {
    const char *cause; /* as in purge_blocked_by */
    uint64_t left_ms;
};

/* Charges the next LOOK_MS to one of the waits, if a purge is in it and time is left. */
static bool charge_wait(const struct world *world, struct planned_wait *waits, size_t count)
{
    for (struct planned_wait *wait = waits; wait < waits + count; wait++) {
        if (wait->left_ms >= LOOK_MS && is_purge_blocked_by(world, wait->cause)) {
            wait->left_ms -= LOOK_MS;
            return true;
        }
    }
    return false;
}

enum step wait_done(struct world *world)
{
    struct why why = {0};
    struct planned_wait waits[] = {
        {"raft_log", log_copy_ms(world)},
        {"disk", 10 * NODE_PURGE_PAUSE_MS}, /* the longest pause after a pass has met a full disk */
    };

    break_links_of_jobs(world);
    for (uint64_t waited_ms = 0; has_late_work(world, &why);) {
        if (waited_ms >= DONE_MS)
            return step_fail(world, "%s", why.text);
        if (!charge_wait(world, waits, ARRAY_LEN(waits)))
            waited_ms += LOOK_MS;
        if (!world_run(world, LOOK_MS) || !world_restart_all(world))
            return STEP_FAILED;
    }
    return STEP_OK;
}
