/* SPDX-License-Identifier: Apache-2.0 */
/* Machines: creation, start, crash, and the work of their processes and disks. */
#include "world.h"

#include <ftw.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/alloc.h"
#include "msg/msg.h"

enum { DRAIN_MS = 5000 };

void world_fail(struct world *world, const char *format, ...)
{
    if (world->error[0] != '\0')
        return;
    va_list args;
    va_start(args, format);
    (void)vsnprintf(world->error, sizeof(world->error), format, args);
    va_end(args);
    if (world->observer == NULL) {
        fprintf(stderr, "simulated world: %s\n", world->error);
        abort();
    }
}

void world_note(struct world *world, const char *format, ...)
{
    char line[256];
    va_list args;
    if (world->transcript == NULL)
        return;
    va_start(args, format);
    int len = vsnprintf(line, sizeof(line) - 1, format, args);
    va_end(args);
    len = len < (int)sizeof(line) - 2 ? len : (int)sizeof(line) - 2;
    line[len++] = '\n';
    buf_append(world->transcript, line, (size_t)len);
}

bool machine_is_live(const struct machine *machine)
{
    return machine->node != NULL && machine->fatal == OK && !machine->is_paused;
}

uint64_t machine_now_ms(const struct machine *machine)
{
    return machine->world->options.uptime_ms + machine->mono_us / 1000;
}

/* ---- creation --------------------------------------------------------------------------------- */
/* Creates a folder in $TMPDIR. The path is owned by the caller. */
static char *make_dir(void)
{
    const char *parent = getenv("TMPDIR");
    char path[256];
    int len = snprintf(path, sizeof(path), "%s/lethe-sim-XXXXXX", parent != NULL ? parent : "/tmp");
    if (len < 0 || (size_t)len >= sizeof(path) || mkdtemp(path) == NULL) {
        perror("cannot create a folder for RocksDB: set TMPDIR to a folder that can be written");
        exit(2);
    }
    return alloc_string(path);
}

static int remove_one(const char *path, const struct stat *st, int kind, struct FTW *ftw)
{
    (void)st, (void)kind, (void)ftw;
    return remove(path);
}

static void remove_dir(struct machine *machine)
{
    enum { DESCRIPTORS_MAX = 8 };
    if (machine->dir != NULL && nftw(machine->dir, remove_one, DESCRIPTORS_MAX, FTW_DEPTH | FTW_PHYS) != 0)
        perror(machine->dir);
    free(machine->dir);
}

void world_options_init(struct world_options *options, uint32_t nodes, uint64_t seed)
{
    *options = (struct world_options){.nodes = nodes, .seed = seed, .suspects_log = true};
    node_options_init(&options->node);
    options->node.slot_count = 1;
    options->node.replica_count = RAFT_MEMBERS_MAX; /* every node holds every slot */
    options->node.data_dir = NULL;
    options->node.disk_ballast_bytes = 0;
    options->node.auto_replace = false; /* a new id needs another machine */
}

void world_rename(struct world *world, node_id id, node_id name)
{
    struct node_member *member = &world->members[id - 1];
    world->machines[id].name = name;
    member->id = id;
    snprintf(member->name, sizeof(member->name), "%llu", LLU(name));
    snprintf(member->address, sizeof(member->address), "node%llu:1", LLU(name));
}

struct machine *world_at(struct world *world, node_id name)
{
    for (node_id id = 1; id <= world->nodes; id++)
        if (world->machines[id].name == name && !world->machines[id].is_away)
            return &world->machines[id];
    return NULL;
}

struct world *world_new(const struct world_options *options)
{
    assert(options->nodes >= 1 && options->nodes <= WORLD_NODES_MAX);
    struct world *world = alloc_zero(sizeof(*world));
    world->options = *options;
    world->nodes = options->nodes;
    world->slots = options->node.slot_count;
    world->founders = options->founders != 0 ? options->founders : options->nodes;
    world->rng = rng_of(options->seed);
    world->now_us = 1000000;
    for (node_id id = 1; id <= world->nodes; id++) {
        world->machines[id] = (struct machine){.world = world,
                                               .id = id,
                                               .disk = memdisk_new(),
                                               .dir = options->is_on_rocks ? make_dir() : NULL,
                                               .rate_percent = 100,
                                               .mono_us = world->now_us,
                                               .level = options->node.feature_level,
                                               .cluster_id = "simulated"};
        world_rename(world, id, id);
        for (node_id to = 1; to <= world->nodes; to++)
            list_init(&world->links[id][to]);
    }
    return world;
}

void world_free(struct world *world)
{
    for (node_id id = 1; id <= world->nodes; id++) {
        struct machine *machine = &world->machines[id];
        world_crash(world, id, MEMDISK_KEEP_ALL);
        memdisk_free(machine->disk);
        remove_dir(machine);
        buf_done(&machine->alarms);
        for (node_id to = 1; to <= world->nodes; to++)
            world_drop_link(world, id, to);
    }
    free(world->start_before);
    free(world);
}

/* ---- start and stop --------------------------------------------------------------------------- */
/* The number of a start in the world is its nonce. Each open counts as a start, even a failed
 * one, because its row may have been written. */
static uint64_t new_start(struct world *world)
{
    world->starts++;
    world->start_before = alloc_resize(world->start_before, world->starts + 1, sizeof(*world->start_before));
    world->start_before[world->starts] = 0;
    return world->starts;
}

static void note_starts(struct world *world, const struct store_identity *identity)
{
    for (uint32_t i = 0; i + 1 < identity->starts_count; i++) {
        uint64_t start, before;
        memcpy(&start, identity->starts[i], sizeof(start));
        memcpy(&before, identity->starts[i + 1], sizeof(before));
        world->start_before[start] = before;
    }
}

void machine_store_options(const struct machine *machine, struct store_options *ret)
{
    store_options_init(ret);
    ret->dir = machine->dir;
    ret->create = true;
    ret->cluster_id = "simulated";
    ret->node_id = machine->name;
    ret->slot_count = machine->world->slots;
    ret->boot_id = machine->world->options.suspects_log ? 0 : 1;
    if (machine->dir == NULL)
        ret->memtable_bytes = 32 << 10; /* so that the few rows of a test make flushes due */
}

enum err machine_open_store(struct machine *machine, bool accept_short_log, struct why *why)
{
    struct world *world = machine->world;
    struct store_options options;
    machine_store_options(machine, &options);
    options.new_incarnation = rng_next(&world->rng);
    uint64_t next = new_start(world);
    memcpy(options.start_nonce, &next, sizeof(next));
    options.accept_short_log = accept_short_log;
    enum err err = machine->dir == NULL ? memdisk_open_store(machine->disk, &options, &machine->store, why)
                                        : store_open(&options, &machine->store, why);
    if (err == OK)
        note_starts(world, store_identity(machine->store));
    return err;
}

/* Opens a node like the daemon. */
static enum err open_node(struct machine *machine, struct why *why)
{
    struct world *world = machine->world;
    struct node_boot boot = {.has_ballast = machine->ballast_bytes != 0, .limits = world->options.limits};
    enum err err = machine_open_store(machine, world->nodes > 1, why);
    if (err != OK)
        return err;
    /* Tests start thousands of nodes. To clear caches of the default size would take a fifth of their time. */
    machine->msg = msg_new(&(struct msg_options){.store = machine->store,
                                                 .slot_count = world->slots,
                                                 .memory_bytes = 2 << 20,
                                                 .newest_bytes = 16 << 10,
                                                 .recent_changes = 4096});
    machine->start = world->starts;
    machine->boots++;
    machine->started_us = world->now_us;
    machine->probe = 0;
    memset(machine->clock_heard_us, 0, sizeof(machine->clock_heard_us));
    struct node_options options = world->options.node;
    struct node_member members[WORLD_NODES_MAX];
    struct node_world face = machine_face;
    options.name = world->members[machine->id - 1].name;
    options.cluster_id = "simulated";
    options.feature_level = machine->level;
    options.trusts_founders = !world->options.has_handshakes && machine->id <= world->founders;
    machine_options(machine, &options, members);
    face.arg = machine;
    face.key = world->options.key;
    err = node_new(&options, &face, machine->store, machine->msg, &boot, &machine->node, why);
    if (err == OK && machine->alarms.len > 0)
        err = node_recall_alarms(machine->node, buf_bytes(&machine->alarms), why);
    return err;
}

static void close_node(struct machine *machine)
{
    machine->is_dying = true;
    node_free(machine->node);
    machine->is_dying = false;
    msg_free(machine->msg);
    if (machine->snapshot != NULL)
        store_snapshot_free(machine->store, machine->snapshot);
    store_close(machine->store);
    machine->snapshot = NULL;
    machine->node = NULL;
    machine->msg = NULL;
    machine->store = NULL;
}

enum err world_start(struct world *world, node_id id, struct why *why)
{
    struct machine *machine = &world->machines[id];
    assert(machine->node == NULL);
    machine->fatal = OK;
    machine->is_moved = true;
    machine->is_paused = false;
    enum err err = open_node(machine, why);
    if (err != OK) {
        close_node(machine);
        return err;
    }
    world_note(world, "node %llu is up", LLU(id));
    world_report_gone(world, id); /* links to the old process break */
    if (world->observer != NULL)
        world->observer->started(machine);
    return OK;
}

void world_report_gone(struct world *world, node_id id)
{
    for (node_id other = 1; other <= world->nodes; other++) {
        struct machine *peer = &world->machines[other];
        if (other != id && machine_is_live(peer)) {
            node_peer_down(peer->node, id, true);
            peer->met_boots[id] = 0;
            peer->is_moved = true;
        }
    }
}

void world_crash(struct world *world, node_id id, int64_t keep)
{
    struct machine *machine = &world->machines[id];
    if (machine->node == NULL)
        return;
    if (machine->batch != NULL) { /* ends with the process */
        node_disk_abandon(machine->node, machine->batch);
        machine->batch = NULL;
    }
    for (unsigned i = 0; i < NODE_BACKGROUND_WORKERS; i++) {
        if (machine->background[i] != NULL) {
            node_background_abandon(machine->node, machine->background[i]);
            machine->background[i] = NULL;
        }
    }
    close_node(machine);
    memdisk_crash(machine->disk, keep);
    machine->fatal = OK;
    world_drop_calls(world, id);
    world_note(world, "node %llu is down", LLU(id));
}

static bool is_drained(void *arg)
{
    const struct machine *machine = arg;
    return node_is_drained(machine->node);
}

static bool is_idle(void *arg)
{
    const struct machine *machine = arg;
    return node_is_failed(machine->node) || node_is_idle(machine->node);
}

static bool end_node(struct world *world, node_id id)
{
    struct machine *machine = &world->machines[id];
    node_drain(machine->node);
    if (!world_run_until(world, DRAIN_MS, is_drained, machine))
        return false;

    node_end_calls(machine->node);
    return world_run_until(world, DRAIN_MS, is_idle, machine);
}

void world_stop(struct world *world, node_id id)
{
    struct machine *machine = &world->machines[id];
    if (end_node(world, id) && store_flush(machine->store, NULL) != OK) /* as lethed does at a clean stop */
        world_note(world, "node %llu cannot write its rows", LLU(id));
    world_crash(world, id, MEMDISK_KEEP_ALL);
}

void world_wipe(struct world *world, node_id id)
{
    struct machine *machine = &world->machines[id];
    assert(machine->node == NULL);
    memdisk_free(machine->disk);
    machine->disk = memdisk_new();
    memset(machine->known, 0, sizeof(machine->known));
    memset(machine->known_boots, 0, sizeof(machine->known_boots));
    memset(machine->known_starts, 0, sizeof(machine->known_starts));
    machine->incarnation = 1;                      /* never generated, valid until it starts */
    for (node_id to = 1; to <= world->nodes; to++) /* its packets in transit are lost too */
        world_drop_link(world, id, to);
}

bool machine_lose_row(struct machine *machine, slot_id slot, struct channel channel, uint64_t seq)
{
    if (machine_open_store(machine, true, NULL) != OK)
        return false;
    struct store_batch *batch = store_batch_new(machine->store);
    store_remove_messages(batch, slot, channel, seq, seq);
    enum err err = store_write(machine->store, batch, true, NULL);
    store_batch_free(batch);
    store_close(machine->store);
    machine->store = NULL;
    return err == OK;
}

/* ---- work ------------------------------------------------------------------------------------- */
void machine_turn(struct machine *machine)
{
    struct world *world = machine->world;
    machine->is_woken = machine->is_moved = false;
    machine_meet(machine);
    node_turn(machine->node);
    node_notify_listener(machine->node);
    if (world->observer != NULL)
        world->observer->turned(machine);
}

bool machine_disk(struct machine *machine, bool is_lost)
{
    struct world *world = machine->world;
    struct node_disk_batch *batch = machine->batch;
    if (batch == NULL)
        return false;
    enum node_disk_part part = node_disk_next(batch);
    if (part == NODE_DISK_PARTS) /* all parts are complete, but the process ended before the node learned
                          * of the last one */
        return false;
    uint64_t waits = memdisk_waits(machine->disk);
    memdisk_bypass_cache(machine->disk, false);
    (void)node_disk_run(batch);
    memdisk_bypass_cache(machine->disk, true);
    machine->disk_waits = memdisk_waits(machine->disk) - waits;
    struct why why;
    if (part == NODE_DISK_APPLY && msg_check_work(machine->msg, &why) != OK)
        world_fail(world, "I113: %s", why.text);
    if (world->observer != NULL)
        world->observer->disk_ran(machine, part);
    if (is_lost)
        return true;
    if (node_disk_done(machine->node, batch))
        machine->batch = NULL;
    machine->batch_due_us = world->now_us + machine->slow_ms * 1000;
    machine->is_moved = true;
    return true;
}

void machine_slow_reads(struct machine *machine, uint64_t ms, uint32_t n)
{
    machine->read_ms = ms;
    memdisk_set_cache(machine->disk, n, rng_next(&machine->world->rng));
    memdisk_bypass_cache(machine->disk, true);
}

void machine_delay_read(struct machine *machine, unsigned worker)
{
    struct world *world = machine->world;
    bool is_slow = worker >= NODE_BACKGROUND_READ && machine->read_ms != 0;
    machine->read_due_us[worker] = is_slow ? world->now_us + rng_below(&world->rng, machine->read_ms * 1000) : 0;
}

static bool is_due(const struct machine *machine, unsigned worker)
{
    return machine->background[worker] != NULL && machine->read_due_us[worker] <= machine->world->now_us &&
           (worker < NODE_BACKGROUND_READ || !machine->are_reads_stalled);
}

bool machine_background(struct machine *machine)
{
    unsigned worker = 0;
    while (worker < NODE_BACKGROUND_WORKERS && !is_due(machine, worker))
        worker++;
    if (worker == NODE_BACKGROUND_WORKERS)
        return false;
    struct node_background_task *task = machine->background[worker];
    if (!machine->has_read[worker]) {
        memdisk_time_file_reads(machine->disk, machine->read_ms * 1000);
        memdisk_bypass_cache(machine->disk, false);
        uint64_t ranges_before = memdisk_rewritten_ranges(machine->disk);
        node_background_run(task);
        memdisk_bypass_cache(machine->disk, true);
        machine->has_read[worker] = true;
        machine_delay_read(machine, worker);
        uint64_t purge_us = (memdisk_rewritten_ranges(machine->disk) - ranges_before) * machine->purge_ms * 1000;
        if (purge_us != 0)
            machine->read_due_us[worker] = machine->world->now_us + purge_us;
    }
    if (is_due(machine, worker)) {
        machine->background[worker] = NULL; /* node_background_done may start the next one */
        node_background_done(machine->node, task);
        machine->is_moved = true;
    }
    return true;
}
