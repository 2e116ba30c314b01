/* SPDX-License-Identifier: Apache-2.0 */
/* Adds the simulator to a world: options of the `cluster` line, starts of nodes, and the
 * observer. */
#include "node_sim.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/alloc.h"
#include "memdisk_internal.h"
#include "node_clients.h"
#include "node_readers.h"
#include "node_witness.h"
#include "sys/log.h"

struct machine *world_machine(struct world *world, node_id id)
{
    return id >= 1 && id <= world->nodes ? &world->machines[id] : NULL;
}

/* ---- the observer ----------------------------------------------------------------------------- */
static void on_turned(struct machine *machine)
{
    struct history *history = machine->history;
    if (history->must_end > 1 && machine->fatal == OK)
        world_fail(machine->world, "I10: node %llu continues after a read that the disk failed", LLU(machine->id));
    history->must_end += history->must_end > 0;
    check_turned(machine);
    note_reached(machine);
    check_copies(&machine->world->sim->copies, machine);
    check_space(machine);
    check_volume(machine);
    waiters_turn(machine);
}

/* The node counts the entries for which it gives up. */
static void check_waits(struct machine *machine)
{
    struct node_metrics metrics;
    struct history *history = machine->history;
    if (machine->disk->evicts_every == 0)
        return;
    node_get_metrics(machine->node, &metrics);
    if (history->stalls_boot != machine->boots)
        history->stalls = 0;
    if (machine->disk_waits > 0 && metrics.apply_stalls_total == history->stalls)
        world_fail(machine->world, "I65: node %llu waits for a table while it applies entries", LLU(machine->id));
    tally_add(&machine->world->sim->events, "APPLY_PAUSED", metrics.apply_pauses_total > 0);
    tally_add(&machine->world->sim->events, "APPLY_STALLED", metrics.apply_stalls_total > 0);
    history->stalls = metrics.apply_stalls_total;
    history->stalls_boot = machine->boots;
}

static void on_disk_ran(struct machine *machine, enum node_disk_part part)
{
    if (part == NODE_DISK_APPLY)
        check_waits(machine);
    if (part == NODE_DISK_APPLY || part == NODE_DISK_INSTALL)
        check_applied(machine);
    else if (part == NODE_DISK_WRITE)
        check_written(machine);
}

static void on_failed(struct machine *machine, enum err err, const char *text)
{
    if (err == ERR_DISK_FULL || memdisk_free_bytes(machine->disk) == 0)
        tally_add(&machine->world->sim->events, "FULL_ENDS_NODE", 1);
    if (err == ERR_CORRUPT && machine_is_damaged_in_slot(machine))
        world_fail(machine->world, "I31: a damaged row ended node %llu, not its slot: %s", LLU(machine->id), text);
}

static bool is_cut_packet(const struct parcel *parcel, void *arg)
{
    const struct world *world = arg;
    return parcel->kind < PARCEL_REQUEST &&
           (world_is_stuck(world, parcel->slot) || world->sim->is_raft_cut[parcel->from][parcel->to]);
}

static const struct world_observer observer = {.started = check_restarted,
                                               .turned = on_turned,
                                               .disk_ran = on_disk_ran,
                                               .sent = check_sent,
                                               .failed = on_failed,
                                               .again = sim_start};

/* ---- made and freed --------------------------------------------------------------------------- */
static void read_limits(const struct words *words, struct raft_options *limits)
{
    raft_options_init(limits, 0, 1, 1);
    limits->append_max_entries = (uint32_t)words_number(words, "append_entries", limits->append_max_entries);
    limits->append_max_bytes = (uint32_t)words_number(words, "append_bytes", limits->append_max_bytes);
    limits->inflight_max_packets = (uint32_t)words_number(words, "inflight_packets", limits->inflight_max_packets);
    limits->inflight_max_bytes = words_number(words, "inflight_bytes", limits->inflight_max_bytes);
    limits->uncommitted_max_bytes = words_number(words, "uncommitted_bytes", limits->uncommitted_max_bytes);
    limits->apply_max_bytes = words_number(words, "apply_bytes", limits->apply_max_bytes);
    limits->unapplied_max_entries = (uint32_t)words_number(words, "unapplied_entries", limits->unapplied_max_entries);
}

static void read_node_options(const struct words *words, struct node_options *options)
{
    options->dedup_window_ms = words_number(words, "dedup_window", options->dedup_window_ms);
    /* log_keep=N: keeps N applied entries in the log, whatever their age. */
    if (words_option(words, "log_keep") != NULL) {
        options->log_keep_applied = words_number(words, "log_keep", 0);
        options->log_min_keep = options->log_keep_applied;
        options->log_keep_hours = 0;
    }
    options->log_max_bytes = words_number(words, "log_max", options->log_max_bytes);
    options->disk_ballast_bytes = words_number(words, "ballast", options->disk_ballast_bytes);
    options->submit_max_commands = words_number(words, "submit", options->submit_max_commands);
    options->delete_log_max_records = words_number(words, "delete_log", options->delete_log_max_records);
    options->catchup_chunk_rows = (uint32_t)words_number(words, "chunk_rows", options->catchup_chunk_rows);
    options->replica_count = (uint32_t)words_number(words, "replicas", options->replica_count);
    options->leave_delay_ms = words_number(words, "leave_delay", options->leave_delay_ms);
    options->delete_log_retention_ms = words_number(words, "delete_keep", options->delete_log_retention_ms);
    options->erase_deadline_ms = words_number(words, "erase", options->erase_deadline_ms);
}

/* Ends the program, because the scenario is invalid. */
static void refuse_cluster(const char *text)
{
    fprintf(stderr, "scenario: %s\n", text);
    exit(2);
}

static bool wants_rocks(const struct words *words)
{
    const char *store = words_option(words, "store");
    if (store != NULL && strcmp(store, "rocks") != 0 && strcmp(store, "memory") != 0)
        refuse_cluster("store=memory or store=rocks");
    return store != NULL && strcmp(store, "rocks") == 0;
}

static void read_options(const struct words *words, struct world_options *options)
{
    uint64_t ids[WORLD_NODES_MAX];
    size_t count = 0;
    const char *voters = words_option(words, "voters");
    if (voters == NULL || !ids_parse(voters, ids, WORLD_NODES_MAX, &count) || count == 0)
        refuse_cluster("cluster needs voters=1,2,3");
    uint32_t nodes = (uint32_t)(count + words_number(words, "joiners", 0) + words_number(words, "spares", 0));
    if (nodes > WORLD_NODES_MAX)
        refuse_cluster("too many nodes");
    world_options_init(options, nodes, words_number(words, "seed", 1));
    options->founders = (uint32_t)count;
    options->has_handshakes = nodes > count || words_number(words, "members", 0) != 0;
    options->has_probes = words_number(words, "spares", 0) != 0;
    options->node.auto_replace = options->has_probes && words_number(words, "auto_replace", 1) != 0;
    options->suspects_log = words_number(words, "suspect", 0) != 0;
    options->uptime_ms = words_number(words, "uptime", 0);
    options->is_on_rocks = wants_rocks(words);
    options->node.slot_count = (uint32_t)words_number(words, "slots", 1);
    if (options->node.slot_count == 0 || options->node.slot_count > WORLD_SLOTS_MAX)
        refuse_cluster("too many slots, or none");
    read_node_options(words, &options->node);
}

enum { BEGIN_MS = 10000 };

static bool all_have_begun(void *arg)
{
    struct world *world = arg;
    for (node_id id = 1; id <= world->founders; id++) {
        const struct node *node = world_node(world, id);
        if (node != NULL && cluster_identity_is_none(node_identity(node)))
            return false;
    }
    return true;
}

/* zones=aab-c: one letter for each machine, or - for no zone. */
static void read_zones(struct world *world, const struct words *words)
{
    const char *zones = words_option(words, "zones");
    for (node_id id = 1; zones != NULL && id <= MIN(world->nodes, strlen(zones)); id++)
        world->machines[id].zone[0] = zones[id - 1] == '-' ? '\0' : zones[id - 1];
}

struct world *sim_new(const struct words *words, struct buf *transcript)
{
    struct world_options options;
    struct sim *sim = alloc_zero(sizeof(*sim));
    log_set_fd(-1);
    read_options(words, &options);
    read_limits(words, &sim->limits);
    options.limits = &sim->limits;
    struct world *world = world_new(&options);
    world->transcript = transcript;
    world->observer = &observer;
    world->sim = sim;
    sim->spares = (uint32_t)words_number(words, "spares", 0);
    world_drop_if(world, is_cut_packet, world);
    sim->witness = witness_new(world);
    sim->clients = clients_new(world);
    sim->readers = readers_new(world);
    for (node_id id = 1; id <= world->nodes; id++)
        world->machines[id].history = &sim->histories[id];
    read_zones(world, words);
    versions_init(world, words);
    for (node_id id = 1; id <= world->founders; id++)
        sim_start(&world->machines[id]);
    if (world->options.has_handshakes && words_number(words, "begun", 1) != 0 &&
        !world_run_until(world, BEGIN_MS, all_have_begun, world))
        world_fail(world, "I39: connected empty nodes do not begin a cluster");
    return world;
}

void sim_free(struct world *world)
{
    struct sim *sim = world->sim;
    for (node_id id = 1; id <= world->nodes; id++) {
        world_crash(world, id, MEMDISK_KEEP_ALL); /* its open calls are answered */
        machine_free_damage(&world->machines[id]);
        machine_free_copy(&world->machines[id]);
    }
    world_free(world);
    clients_free(sim->clients);
    readers_free(sim->readers);
    backups_free(sim);
    witness_free(sim->witness);
    free(sim);
}

/* ---- up and down ------------------------------------------------------------------------------ */
void sim_start(struct machine *machine)
{
    struct world *world = machine->world;
    struct why why = {0};
    machine->history->is_drained = false;
    machine->history->must_end = 0;
    machine_take_build(machine);
    enum err err = world_start(world, machine->id, &why);
    if (err == ERR_WRONG_FORMAT && machine_upgrade_old(machine)) {
        machine_take_build(machine);
        err = world_start(world, machine->id, &why);
    }
    if (err == ERR_DISK_FAILED || err == ERR_DISK_FULL || (err != OK && machine->history->is_damaged))
        world_note(world, "node %llu does not start: %s", LLU(machine->id), why.text);
    else if (err != OK)
        world_fail(world, "I7: node %llu does not start: %s", LLU(machine->id), why.text);
}

bool sim_forget_log(struct machine *machine, slot_id slot, raft_index to)
{
    uint64_t base, base_term, last;
    struct row_applied applied;
    memdisk_fail_read(machine->disk, 0); /* planned for reads of the node, not for this one */
    enum err err = machine_open_store(machine, true, NULL);
    if (err != OK) /* a planned fault */
        return false;
    err = store_log_bounds(machine->store, slot, &base, &base_term, &last);
    assert(err == OK);
    err = store_get_applied(machine->store, NULL, slot, &applied);
    assert(err == OK);
    if (to < applied.index)
        to = applied.index;
    /* The promise file is synced once per second, so it may lack the newest promises after a
     * power cut. If the log is lost as well, that is a second fault that no node can notice. */
    struct promise_row promise;
    promise_get(store_promise(machine->store), slot, &promise);
    const struct raft_pos *acked = &machine->history->slots[slot].told.acked;
    if (promise.last_term < acked->term || (promise.last_term == acked->term && promise.last_index < acked->index))
        to = last;
    uint32_t sound = 0;
    for (node_id id = 1; id <= machine->world->nodes; id++)
        sound += id != machine->id && !machine->world->machines[id].history->slots[slot].amnesia;
    if (sound <= machine->world->nodes / 2) /* a majority that has lost its entries cannot
                                             * recover */
        to = last;
    if (to < last) {
        /* With suspects_log, the node starts in amnesia in all slots. */
        for (slot_id i = 0; i < machine->world->slots; i++)
            machine->history->slots[i].amnesia |= i == slot || machine->world->options.suspects_log;
        struct store_batch *batch = store_batch_new(machine->store);
        store_truncate_suffix(batch, slot, to + 1);
        err = store_write(machine->store, batch, true, NULL);
        store_batch_free(batch);
    }
    store_close(machine->store);
    machine->store = NULL;
    return err == OK && to < last;
}
