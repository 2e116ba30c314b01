/* SPDX-License-Identifier: Apache-2.0 */
/* Commands of the scenario language for whole nodes (on=node). `expect` and `converge` are in
 * node_expect.c, clients in node_clients.c. Nothing happens without a command. */
#include <stdlib.h>
#include <string.h>

#include "base/alloc.h"
#include "base/check.h"
#include "node_clients.h"
#include "node_expect.h"
#include "node_sim.h"
#include "memdisk_internal.h"

enum { STALL_MAX_MS = 100000 };

#define SEAT(name)                                                                                                     \
    struct machine *name = machine_at(world, words, 1);                                                                \
    if (name == NULL)                                                                                                  \
        return STEP_UNKNOWN;

#define LIVE(name)                                                                                                     \
    SEAT(name)                                                                                                         \
    if (!machine_is_live(name))                                                                                        \
        return STEP_NOTHING;

static struct machine *machine_at(struct world *world, const struct words *words, int place)
{
    uint64_t id;
    if (place >= words->words_count || !word_to_number(words->word[place], &id))
        return NULL;
    return world_machine(world, id);
}

static enum step did(bool something)
{
    return something ? STEP_OK : STEP_NOTHING;
}

static unsigned count_at(const struct words *words, int place, unsigned otherwise)
{
    uint64_t n;
    if (place < words->words_count && word_to_number(words->word[place], &n))
        return (unsigned)n;
    return (unsigned)words_number(words, "n", otherwise);
}

static bool slot_at(struct world *world, const struct words *words, int place, slot_id *ret)
{
    uint64_t slot = words_number(words, "slot", 0);
    if (place < words->words_count && !word_to_number(words->word[place], &slot))
        return false;
    *ret = (slot_id)slot;
    return slot < world->slots;
}

/* ---- time ---------------------------------------------------------------------------------------- */
/* tick N|all [n]: ticks pass, but nothing is delivered and disks do not work. */
static enum step do_tick(struct world *world, const struct words *words)
{
    if (words->words_count < 2)
        return STEP_UNKNOWN;
    struct machine *only = NULL;
    if (strcmp(words->word[1], "all") != 0) {
        LIVE(machine)
        only = machine;
    }
    for (unsigned i = count_at(words, 2, 1); i > 0; i--) {
        if (only == NULL)
            world_advance(world, world->options.node.tick_ms * 1000);
        else
            only->mono_us += world->options.node.tick_ms * 1000;
        for (node_id id = 1; id <= world->nodes; id++) {
            struct machine *machine = &world->machines[id];
            if (machine_is_live(machine) && (only == NULL || only == machine))
                machine_turn(machine);
        }
    }
    return STEP_OK;
}

/* run MS [loss=%] [dup=%] [reorder=%] [delay=ms]: time passes, and everything works. */
static enum step do_run(struct world *world, const struct words *words)
{
    uint64_t ms;
    if (words->words_count < 2 || !word_to_number(words->word[1], &ms))
        return STEP_UNKNOWN;
    world->weather = (struct weather){.loss_percent = (unsigned)words_number(words, "loss", 0),
                                      .dup_percent = (unsigned)words_number(words, "dup", 0),
                                      .reorder_percent = (unsigned)words_number(words, "reorder", 0),
                                      .delay_ms = (unsigned)words_number(words, "delay", 0)};
    (void)world_run(world, ms);
    world->weather = (struct weather){0};
    return STEP_OK;
}

static enum step do_skew(struct world *world, const struct words *words)
{
    SEAT(machine)
    if (words->words_count < 3)
        return STEP_UNKNOWN;
    machine->rate_percent = (unsigned)(atof(words->word[2]) * 100.0);
    return machine->rate_percent == 0 ? STEP_UNKNOWN : STEP_OK;
}

/* wall N +ms|-ms|right: its wall clock jumps, or is right again. */
static enum step do_wall(struct world *world, const struct words *words)
{
    SEAT(machine)
    if (words->words_count < 3)
        return STEP_UNKNOWN;
    bool is_right = strcmp(words->word[2], "right") == 0;
    machine->wall_shift_ms = is_right ? 0 : machine->wall_shift_ms + strtoll(words->word[2], NULL, 10);
    return STEP_OK;
}

static enum step do_settle(struct world *world, const struct words *words)
{
    bool in[WORLD_NODES_MAX + 1];
    memset(in, words->words_count < 2, sizeof(in));
    if (words->words_count > 1) {
        uint64_t ids[WORLD_NODES_MAX];
        size_t count;
        if (!ids_parse(words->word[1], ids, WORLD_NODES_MAX, &count))
            return STEP_UNKNOWN;
        for (size_t i = 0; i < count; i++) {
            if (world_machine(world, ids[i]) == NULL)
                return STEP_UNKNOWN;
            in[ids[i]] = true;
        }
    }
    (void)world_settle(world, in);
    return STEP_OK;
}

/* ---- roles ------------------------------------------------------------------------------------------ */
static enum step do_campaign(struct world *world, const struct words *words)
{
    slot_id slot;
    LIVE(machine)
    if (!slot_at(world, words, 2, &slot))
        return STEP_UNKNOWN;
    raft_campaign(node_group_raft(machine->node, slot));
    node_group_touch(machine->node, slot);
    machine_turn(machine);
    return STEP_OK;
}

static void free_call(struct node_call *call, void *arg)
{
    (void)arg;
    node_call_free_result(call);
    free(call);
}

/* Starts an operator's call for the slot of the command. No one waits for the answer. */
static enum step start_admin_call(struct machine *machine, const struct words *words, struct node_call wanted)
{
    struct node_call *call = alloc_zero(sizeof(*call));
    *call = wanted;
    call->slot = (slot_id)words_number(words, "slot", 0);
    call->deadline_ms = machine_now_ms(machine) + 1000;
    call->on_done = free_call;
    if (node_call_start(machine->node, call, NULL) != OK) {
        free(call);
        return STEP_NOTHING;
    }
    machine_turn(machine);
    return STEP_OK;
}

/* full-sync N to=M [slot=]: an operator asks node N for a full copy of M's replica. */
static enum step do_full_sync(struct world *world, const struct words *words)
{
    LIVE(machine)
    const struct node_call call = {.kind = NODE_CALL_FULL_SYNC, .full_sync.node = words_number(words, "to", 0)};
    return start_admin_call(machine, words, call);
}

/* force-floor N [slot=]: an operator asks node N to remove all records of the delete log. */
static enum step do_force_floor(struct world *world, const struct words *words)
{
    LIVE(machine)
    return start_admin_call(machine, words, (struct node_call){.kind = NODE_CALL_COLLECT, .collect.force_floor = true});
}

static enum step do_elect(struct world *world, const struct words *words)
{
    slot_id slot;
    LIVE(machine)
    if (!slot_at(world, words, 2, &slot))
        return STEP_UNKNOWN;
    for (slot_id s = 0; s < world->slots; s++) { /* for all slots, unless one is given */
        if (words->words_count > 2 && s != slot)
            continue;
        raft_campaign(node_group_raft(machine->node, s));
        node_group_touch(machine->node, s);
        machine_turn(machine);
        if (world_settle(world, NULL) && world_leader(world, s) != machine->id)
            world_fail(world, "node %llu does not lead slot %u after its campaign", LLU(machine->id), s);
    }
    return STEP_OK;
}

static enum step do_transfer(struct world *world, const struct words *words)
{
    LIVE(machine)
    enum step step = clients_transfer(world->sim->clients, machine, words);
    if (step == STEP_OK)
        machine_turn(machine);
    return step;
}

/* drain N: the node hands its leaderships over and refuses calls, as before a stop. */
static enum step do_drain(struct world *world, const struct words *words)
{
    LIVE(machine)
    node_drain(machine->node);
    machine->history->is_drained = true;
    machine_turn(machine);
    return STEP_OK;
}

/* ---- clients ------------------------------------------------------------------------------------------ */
#define CLIENT_VERB(name, function)                                                                                    \
    static enum step name(struct world *world, const struct words *words)                                              \
    {                                                                                                                  \
        LIVE(machine)                                                                                                  \
        enum step step = function(world->sim->clients, machine, words);                                                \
        if (step == STEP_OK)                                                                                           \
            machine_turn(machine);                                                                                     \
        return step;                                                                                                   \
    }
CLIENT_VERB(do_send, clients_send)
CLIENT_VERB(do_retry, clients_retry)
CLIENT_VERB(do_delete, clients_delete)
CLIENT_VERB(do_edit, clients_edit)
CLIENT_VERB(do_grow, clients_grow)
CLIENT_VERB(do_retain, clients_retain)
CLIENT_VERB(do_forget, clients_forget)
CLIENT_VERB(do_consume, clients_consume)
CLIENT_VERB(do_schedule, clients_schedule)
CLIENT_VERB(do_rule, clients_rule)
CLIENT_VERB(do_legal_hold, clients_hold)
CLIENT_VERB(do_read, clients_read)
CLIENT_VERB(do_sync, clients_sync)

/* ---- network -------------------------------------------------------------------------------------------- */
enum link_verb { LINK_DELIVER, LINK_DROP, LINK_DUP, LINK_HOLD, LINK_RELEASE, LINK_REORDER };

/* Applies the command to one parcel. Returns whether it had an effect. */
static bool parcel_do(struct world *world, struct parcel *parcel, enum link_verb verb)
{
    struct list *queue = &world->links[parcel->from][parcel->to];
    uint32_t *count = &world->link_counts[parcel->from][parcel->to];
    bool is_call = parcel_is_call(parcel);
    switch (verb) {
    case LINK_DROP:
        list_remove(&parcel->link);
        parcel_free(parcel);
        (*count)--;
        return true;
    case LINK_DUP:
        if (is_call || *count >= WORLD_LINK_MAX)
            return false;
        (*count)++;
        list_append(queue, &parcel_copy(parcel)->link);
        return true;
    case LINK_REORDER:
        if (is_call || queue->previous == &parcel->link)
            return false;
        list_remove(&parcel->link);
        list_append(queue, &parcel->link);
        return true;
    case LINK_HOLD:
    case LINK_RELEASE:
        if (parcel->is_held == (verb == LINK_HOLD))
            return false;
        parcel->is_held = verb == LINK_HOLD;
        return true;
    case LINK_DELIVER:
        break;
    }
    return false;
}

static bool link_do(struct world *world, node_id from, node_id to, int kind, unsigned n, enum link_verb verb)
{
    struct list *queue = &world->links[from][to], *item = queue->next;
    uint32_t left = world->link_counts[from][to];
    bool any = false;
    while (left-- > 0 && n > 0) {
        struct parcel *parcel = CONTAINER_OF(item, struct parcel, link);
        item = item->next;
        if (kind >= 0 && parcel->kind != kind)
            continue;
        if (parcel_do(world, parcel, verb)) {
            any = true;
            n--;
        }
    }
    return any;
}

static enum step do_link(struct world *world, const struct words *words, enum link_verb verb)
{
    node_id from, to;
    int kind = -1;
    const char *name = words_option(words, "kind");
    if (words->words_count < 2 || !link_parse(words->word[1], &from, &to))
        return STEP_UNKNOWN;
    if (name != NULL && (kind = parcel_kind_of_name(name)) < 0)
        return STEP_UNKNOWN;
    bool is_one = verb == LINK_DUP || verb == LINK_REORDER;
    unsigned n = (unsigned)words_number(words, "n", is_one ? 1 : WORLD_LINK_MAX);
    if (verb == LINK_DELIVER)
        return did(world_deliver(world, from, to, kind, n) > 0);
    bool any = false;
    for (node_id a = 1; a <= world->nodes; a++) {
        for (node_id b = 1; b <= world->nodes; b++)
            if ((from == 0 || a == from) && (to == 0 || b == to))
                any |= link_do(world, a, b, kind, n, verb);
    }
    return did(any);
}

#define LINK_VERB(name, verb)                                                                                          \
    static enum step name(struct world *world, const struct words *words)                                              \
    {                                                                                                                  \
        return do_link(world, words, verb);                                                                            \
    }
LINK_VERB(do_deliver, LINK_DELIVER)
LINK_VERB(do_drop, LINK_DROP)
LINK_VERB(do_dup, LINK_DUP)
LINK_VERB(do_hold, LINK_HOLD)
LINK_VERB(do_release, LINK_RELEASE)
LINK_VERB(do_reorder, LINK_REORDER)

/* cut 1|2,3: in both directions between the sides; with raft=1, only for Raft packets. cut 1->2: in one direction.
 * cut slot=S: all Raft packets of one slot are lost. */
static enum step do_cut(struct world *world, const struct words *words)
{
    node_id from, to;
    slot_id slot;
    if (words_option(words, "slot") != NULL) {
        if (!slot_at(world, words, 1, &slot))
            return STEP_UNKNOWN;
        world->sim->is_slot_cut[slot] = true;
        return STEP_OK;
    }
    if (words->words_count < 2)
        return STEP_UNKNOWN;
    if (strstr(words->word[1], "->") != NULL) {
        if (!link_parse(words->word[1], &from, &to))
            return STEP_UNKNOWN;
        world_cut(world, from, to, true);
        return STEP_OK;
    }
    char left[64];
    const char *bar = strchr(words->word[1], '|');
    if (bar == NULL || (size_t)(bar - words->word[1]) >= sizeof(left))
        return STEP_UNKNOWN;
    memcpy(left, words->word[1], (size_t)(bar - words->word[1]));
    left[bar - words->word[1]] = '\0';
    uint64_t a[WORLD_NODES_MAX], b[WORLD_NODES_MAX];
    size_t a_count, b_count;
    if (!ids_parse(left, a, WORLD_NODES_MAX, &a_count) || !ids_parse(bar + 1, b, WORLD_NODES_MAX, &b_count))
        return STEP_UNKNOWN;
    for (size_t i = 0; i < a_count; i++) {
        for (size_t j = 0; j < b_count; j++) {
            if (world_machine(world, a[i]) == NULL || world_machine(world, b[j]) == NULL)
                return STEP_UNKNOWN;
            if (words_number(words, "raft", 0) != 0) {
                world->sim->is_raft_cut[a[i]][b[j]] = world->sim->is_raft_cut[b[j]][a[i]] = true;
                continue;
            }
            world_cut(world, a[i], b[j], true);
            world_cut(world, b[j], a[i], true);
        }
    }
    return STEP_OK;
}

static enum step do_heal(struct world *world, const struct words *words)
{
    (void)words;
    memset(world->is_cut, 0, sizeof(world->is_cut));
    memset(world->is_clogged, 0, sizeof(world->is_clogged));
    memset(world->delay_ms, 0, sizeof(world->delay_ms));
    memset(world->sim->is_slot_cut, 0, sizeof(world->sim->is_slot_cut));
    memset(world->sim->is_raft_cut, 0, sizeof(world->sim->is_raft_cut));
    return STEP_OK;
}

/* delay N MS: each parcel from or to this node takes that long. */
static enum step do_delay(struct world *world, const struct words *words)
{
    uint64_t ms;
    SEAT(machine)
    if (words->words_count < 3 || !word_to_number(words->word[2], &ms) || ms > STALL_MAX_MS)
        return STEP_UNKNOWN;
    for (node_id to = 1; to <= world->nodes; to++)
        if (words_number(words, "to", to) == to)
            world->delay_ms[machine->id][to] = world->delay_ms[to][machine->id] = ms;
    return STEP_OK;
}

/* zone N LETTER: the node is restarted in this zone. */
static enum step do_zone(struct world *world, const struct words *words)
{
    LIVE(machine)
    if (words->words_count < 3)
        return STEP_UNKNOWN;
    world_crash(world, machine->id, MEMDISK_KEEP_ALL);
    machine->zone[0] = words->word[2][0];
    sim_start(machine);
    return STEP_OK;
}

/* pardon N: an operator clears the alarm `degraded`. */
static enum step do_pardon(struct world *world, const struct words *words)
{
    LIVE(machine)
    struct why why;
    return did(node_clear_alarm(machine->node, NODE_ALARM_DEGRADED, &why) == OK);
}

/* clog 1->2: the buffer of this link is full, and the sender knows it. */
static enum step do_clog(struct world *world, const struct words *words)
{
    node_id from, to;
    if (words->words_count < 2 || !link_parse(words->word[1], &from, &to) || from == 0 || to == 0 ||
        from > world->nodes || to > world->nodes)
        return STEP_UNKNOWN;
    world->is_clogged[from][to] = strcmp(words->word[0], "clog") == 0;
    return STEP_OK;
}

/* link-down N peer=M [gone=1]: N notices that its link to M is broken. */
static enum step do_link_down(struct world *world, const struct words *words)
{
    LIVE(machine)
    node_id peer = words_number(words, "peer", 0);
    if (world_machine(world, peer) == NULL || peer == machine->id)
        return STEP_UNKNOWN;
    node_peer_down(machine->node, peer, words_number(words, "gone", 0) != 0);
    machine->met_boots[peer] = 0; /* a new link begins with a new handshake */
    machine_turn(machine);
    return STEP_OK;
}

/* ---- nodes ------------------------------------------------------------------------------------------------ */
/* flush N: its rows are written to tables, as RocksDB does it at any time. */
static enum step do_flush(struct world *world, const struct words *words)
{
    SEAT(machine)
    if (machine->node == NULL || machine->fatal != OK)
        return STEP_NOTHING;
    return store_flush(machine->store, NULL) == OK ? STEP_OK : STEP_NOTHING;
}

/* crash N lose=none|unsynced|torn:K [job=1] [tear=1]. job=1: the disk completes one more part of
 * its job, without the node learning of it. torn:K: the first K unsynced batches survive.
 * tear=1: half of the unsynced data of the promise file survives. */
static enum step do_crash(struct world *world, const struct words *words)
{
    SEAT(machine)
    if (machine->node == NULL)
        return STEP_NOTHING;
    const char *lose = words_option(words, "lose");
    int64_t keep = 0;
    if (lose != NULL && strcmp(lose, "none") == 0)
        keep = MEMDISK_KEEP_ALL;
    else if (lose != NULL && strncmp(lose, "torn:", 5) == 0)
        keep = (int64_t)strtoul(lose + 5, NULL, 10);
    else if (lose != NULL && strcmp(lose, "unsynced") != 0)
        return STEP_UNKNOWN;
    if (words_number(words, "job", 0) != 0 && machine->fatal == OK)
        (void)machine_disk(machine, true);
    if (words_number(words, "tear", 0) != 0 && keep != MEMDISK_KEEP_ALL && machine->dir == NULL)
        machine_tear_promise(machine);
    world_crash(world, machine->id, keep);
    return STEP_OK;
}

static enum step do_restart(struct world *world, const struct words *words)
{
    SEAT(machine)
    if (machine->fatal != OK) /* a supervisor would restart it on the same machine */
        world_crash(world, machine->id, MEMDISK_KEEP_ALL);
    if (machine->node != NULL)
        return STEP_NOTHING;
    sim_start(machine);
    return STEP_OK;
}

static enum step do_pause(struct world *world, const struct words *words)
{
    SEAT(machine)
    machine->is_paused = strcmp(words->word[0], "pause") == 0 && machine->node != NULL;
    machine->is_asleep = machine->is_paused && words_number(words, "asleep", 0) != 0;
    return STEP_OK;
}

/* ---- disks -------------------------------------------------------------------------------------------------- */
/* disk N [n]: the disk executes n parts of its job. */
static enum step do_disk(struct world *world, const struct words *words)
{
    LIVE(machine)
    bool any = false;
    for (unsigned i = count_at(words, 2, 1000); i > 0 && machine_is_live(machine); i--) {
        if (!machine_disk(machine, false) && !machine_background(machine))
            break;
        any = true;
        if (machine->fatal == OK)
            machine_turn(machine);
    }
    return did(any);
}

static enum step do_stall(struct world *world, const struct words *words)
{
    SEAT(machine)
    machine->are_reads_stalled = strcmp(words->word[0], "stall") == 0;
    if (words_number(words, "reads", 0) == 0)
        machine->is_disk_stalled = machine->is_background_stalled = machine->are_reads_stalled;
    return STEP_OK;
}

/* slow N MS: each part of a job takes this long. */
static enum step do_slow(struct world *world, const struct words *words)
{
    SEAT(machine)
    if (words->words_count < 3 || !word_to_number(words->word[2], &machine->slow_ms))
        return STEP_UNKNOWN;
    return machine->slow_ms > STALL_MAX_MS ? STEP_UNKNOWN : STEP_OK;
}

/* slow-reads N MS [evict=n]: see machine_slow_reads. */
static enum step do_slow_reads(struct world *world, const struct words *words)
{
    uint64_t ms, n = words_number(words, "evict", UINT32_MAX);
    SEAT(machine)
    if (words->words_count < 3 || !word_to_number(words->word[2], &ms) || ms > STALL_MAX_MS || n > UINT32_MAX)
        return STEP_UNKNOWN;
    machine_slow_reads(machine, ms, (uint32_t)n);
    world->sim->has_slowed_reads = true;
    return STEP_OK;
}

/* slow-purge N MS [tables=bytes]: a purge takes this long for each range that it rewrites. `tables` is the size that
 * the store reports. */
static enum step do_slow_purge(struct world *world, const struct words *words)
{
    SEAT(machine)
    memdisk_set_table_bytes(machine->disk, words_number(words, "tables", machine->disk->table_bytes));
    return words->words_count > 2 && word_to_number(words->word[2], &machine->purge_ms) ? STEP_OK : STEP_UNKNOWN;
}

/* snapshot N [close=1]: a long reader, such as a backup, replaces its snapshot by a new one, or ends. */
static enum step do_snapshot(struct world *world, const struct words *words)
{
    LIVE(machine)
    if (machine->snapshot != NULL)
        store_snapshot_free(machine->store, machine->snapshot);
    machine->snapshot = words_number(words, "close", 0) != 0 ? NULL : store_snapshot_new(machine->store);
    return STEP_OK;
}

/* fail-write|fail-sync N present|absent [n=1], fail-promise|fail-read N [n=1]: the n-th
 * operation from now on fails, and all later ones until the node is started again. */
static enum step do_fail(struct world *world, const struct words *words)
{
    LIVE(machine)
    if (world->options.is_on_rocks)
        return STEP_NOTHING;
    uint64_t n = words_number(words, "n", 1);
    bool is_present = words->words_count > 2 && strcmp(words->word[2], "present") == 0;
    enum memdisk_outcome outcome = is_present ? MEMDISK_PRESENT : MEMDISK_ABSENT;
    if (strcmp(words->word[0], "fail-promise") == 0)
        memdisk_fail_promise(machine->disk, n);
    else if (strcmp(words->word[0], "fail-read") == 0)
        memdisk_fail_read(machine->disk, n);
    else if (strcmp(words->word[0], "fail-sync") == 0)
        memdisk_fail_sync(machine->disk, n, outcome);
    else
        memdisk_fail_write(machine->disk, n, outcome);
    return STEP_OK;
}

/* forget-log N [slot] to=K: the end of the log is lost, but not the promise file. */
static enum step do_forget_log(struct world *world, const struct words *words)
{
    slot_id slot;
    SEAT(machine)
    if (!slot_at(world, words, 2, &slot))
        return STEP_UNKNOWN;
    if (machine->node != NULL || machine->history->is_damaged || !world_may_forget(world, machine->id) ||
        !world_others_remember(world, machine->id) || (machine->dir == NULL && !machine->disk->has_database))
        return STEP_NOTHING;
    return did(sim_forget_log(machine, slot, words_number(words, "to", 0)));
}

/* ---- the table ---------------------------------------------------------------------------------------------- */
static const struct {
    const char *name;
    enum step (*function)(struct world *world, const struct words *words);
} verbs[] = {
    {"tick", do_tick},
    {"run", do_run},
    {"skew", do_skew},
    {"wall", do_wall},
    {"trust", verb_trust},
    {"elapse", verb_elapse},
    {"freeze", verb_freeze},
    {"settle", do_settle},
    {"campaign", do_campaign},
    {"elect", do_elect},
    {"transfer", do_transfer},
    {"drain", do_drain},
    {"full-sync", do_full_sync},
    {"force-floor", do_force_floor},
    {"send", do_send},
    {"retry", do_retry},
    {"delete", do_delete},
    {"edit", do_edit},
    {"grow", do_grow},
    {"retain", do_retain},
    {"rule", do_rule},
    {"legal-hold", do_legal_hold},
    {"read", do_read},
    {"sync", do_sync},
    {"deliver", do_deliver},
    {"drop", do_drop},
    {"dup", do_dup},
    {"hold", do_hold},
    {"release", do_release},
    {"reorder", do_reorder},
    {"cut", do_cut},
    {"heal", do_heal},
    {"clog", do_clog},
    {"unclog", do_clog},
    {"link-down", do_link_down},
    {"flush", do_flush},
    {"crash", do_crash},
    {"restart", do_restart},
    {"pause", do_pause},
    {"resume", do_pause},
    {"disk", do_disk},
    {"stall", do_stall},
    {"unstall", do_stall},
    {"slow", do_slow},
    {"slow-reads", do_slow_reads},
    {"slow-purge", do_slow_purge},
    {"snapshot", do_snapshot},
    {"fail-write", do_fail},
    {"fail-sync", do_fail},
    {"fail-promise", do_fail},
    {"fail-read", do_fail},
    {"disk-space", verb_disk_space},
    {"forget-log", do_forget_log},
    {"expect", verb_expect},
    {"serve", verb_serve},
    {"serve-full", verb_serve_full},
    {"quiet", verb_quiet},
    {"outlast", verb_outlast},
    {"rolling", verb_rolling},
    {"sick", verb_sick},
    {"hot", verb_hot},
    {"delay", do_delay},
    {"pardon", do_pardon},
    {"zone", do_zone},
    {"member", verb_member},
    {"wipe", verb_wipe},
    {"lose", verb_lose},
    {"return", verb_return},
    {"forget", do_forget},
    {"consume", do_consume},
    {"schedule", do_schedule},
    {"erase-user", verb_erase_user},
    {"unblock", verb_unblock},
    {"build", verb_build},
    {"damage", verb_damage},
    {"spoil", verb_spoil},
    {"compact", verb_compact},
    {"lose-row", verb_lose_row},
    {"backup", verb_backup},
    {"differential", verb_differential},
    {"restore", verb_restore},
    {"check", verb_check},
    {"audit", verb_audit},
    {"keep-disk", verb_keep_disk},
    {"cut-log", verb_cut_log},
    {"roll-back", verb_roll_back},
};

static enum step node_command(void *self, const struct words *words)
{
    struct world *world = self;
    for (size_t i = 0; i < ARRAY_LEN(verbs); i++) {
        if (strcmp(verbs[i].name, words->word[0]) != 0)
            continue;
        enum step step = verbs[i].function(world, words);
        if (world->error[0] == '\0')
            check_world(world);
        return world->error[0] != '\0' ? STEP_FAILED : step;
    }
    return STEP_UNKNOWN;
}

static void *node_make(const struct words *cluster, struct buf *transcript)
{
    return sim_new(cluster, transcript);
}

static void node_unmake(void *self)
{
    sim_free(self);
}

static const char *node_error(void *self)
{
    return ((struct world *)self)->error;
}

static enum step node_converge(void *self, uint64_t within)
{
    return world_converge(self, within);
}

static void node_tell(void *self, struct tally *tally)
{
    const struct world *world = self;
    tally_add(tally, "ELECTION", world->sim->elections);
    tally_add(tally, "ANSWERED", world->sim->clients->answered);
    tally_add(tally, "REFUSED", world->sim->clients->refused);
    tally_add(tally, "UNKNOWN", world->sim->clients->unknown);
    for (unsigned i = 0; i < world->sim->events.count; i++)
        tally_add(tally, world->sim->events.items[i].name, world->sim->events.items[i].times);
}

const struct backend backend_node = {
    .name = "node",
    .make = node_make,
    .free = node_unmake,
    .command = node_command,
    .error = node_error,
    .converge = node_converge,
    .tell = node_tell,
};
