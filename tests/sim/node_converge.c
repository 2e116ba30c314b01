/* SPDX-License-Identifier: Apache-2.0 */
/* `serve`, `quiet` and `converge`: after all faults have ended, nodes must answer within bounded time,
 * all replicas must become equal (I39, I41), and everything that is due must be done (node_progress.c). */
#include "node/limits.h"
#include "node_expect.h"

#include <stdio.h>
#include <string.h>

#include "node_readers.h"
#include "node_clients.h"
#include "node_witness.h"

enum {
    PROBE_ROUNDS = 20, /* one second each, except for rounds that find all places of the node in
                        * use */
    PROBE_MS = 6000,
    SERVE_SECONDS = 30,
    NOTICE_MS = 3000, /* for nodes to do what they do every second */
    STUCK_MS = 40000,
    DAY_MS = 24 * 3600 * 1000,
    OUTLAST_DAYS = NODE_PROVEN_KEEP_MS / DAY_MS + 1,
    OUTLAST_POLL_MS = 1800000, /* the longest pause between two polls */
    OUTLAST_ROUNDS = 3,        /* for the purge, for the client, and for the pause between two polls */
    SEND_EACH_TICKS = 5,
    STAY_TICKS = 40,  /* for this long, a replica that has caught up must need only the log */
    ANSWER_MS = 40000 /* longer than any open deadline */
};

static const bool all[WORLD_NODES_MAX + 1] = {false, true, true, true, true, true, true, true};

/* ---- convergence ------------------------------------------------------------------------------------- */
static bool slot_is_converged(struct world *world, slot_id slot)
{
    node_id leader = world_leader(world, slot);
    struct raft_status status, own;
    uint32_t equal = 0;
    if (leader == 0)
        return false;
    node_group_status(world->machines[leader].node, slot, &status);
    if (status.applied != status.last.index || !status.read_ready || !world_is_settled(world, slot, &status))
        return false;
    for (node_id id = 1; id <= world->nodes; id++) {
        struct machine *machine = &world->machines[id];
        if (!world_is_in_slot(&status.config, id) || !world_is_member(world, id))
            continue;
        node_group_status(machine->node, slot, &own);
        struct row_applied x, y;
        if (own.term != status.term || own.last.index != status.last.index || own.installing ||
            store_get_applied(world->machines[leader].store, NULL, slot, &x) != OK ||
            store_get_applied(machine->store, NULL, slot, &y) != OK || x.index != y.index ||
            x.index != status.last.index)
            return false;
        /* Retention may delete the lost row, and the victim's digest then differs. The audit must find that. */
        bool may_differ = world->sim->audit_victim == id || world->sim->audit_victim == leader;
        if (!hash128_is_equal(x.digest, y.digest) && !may_differ)
            world_fail(world, "I12: node %llu differs from its leader", LLU(id));
        equal++;
    }
    return equal > status.config.voters_count / 2;
}

static bool is_converged(struct world *world)
{
    for (slot_id slot = 0; slot < world->slots; slot++)
        if (!world_is_stuck(world, slot) && !slot_is_converged(world, slot))
            return false;
    return true;
}

static enum step why_not(struct world *world)
{
    char text[500];
    size_t len = 0;
    text[0] = '\0';
    for (slot_id slot = 0; slot < world->slots; slot++) {
        for (node_id id = 1; id <= world->nodes && len < sizeof(text); id++) {
            struct raft_status status;
            node_group_status(world->machines[id].node, slot, &status);
            len += (size_t)snprintf(text + len, sizeof(text) - len,
                                    " %llu/%u: role %u term=%llu base=%llu last=%llu commit=%llu applied=%llu%s%s;",
                                    LLU(id), slot, status.role, LLU(status.term), LLU(status.base.index),
                                    LLU(status.last.index), LLU(status.commit), LLU(status.applied),
                                    status.amnesia ? " amnesia" : "", status.may_lead ? "" : " slow");
            for (uint32_t i = 0; i < status.peers_count; i++)
                world_note(world, "%llu/%u: peer %llu state %u match %llu next %llu in flight %u", LLU(id), slot,
                           LLU(status.peers[i].peer), status.peers[i].state, LLU(status.peers[i].match),
                           LLU(status.peers[i].next), status.peers[i].inflight_packets);
        }
    }
    return step_fail(world, "I39: not converged:%s", text);
}

/* Ends the faults of these nodes, except for damaged rows and stuck slots. */
static void heal_machines(struct world *world, const bool in[WORLD_NODES_MAX + 1])
{
    world_return_needed(world);
    world_heal_clocks(world, in);
    for (node_id id = 1; id <= world->nodes; id++) {
        struct machine *machine = &world->machines[id];
        /* A leader whose disk is nearly full refuses appends, even if the others have enough
         * space. */
        machine_free_space(machine);
        if (!in[id])
            continue;
        machine->is_paused = machine->is_disk_stalled = machine->is_background_stalled = false;
        machine->slow_ms = machine->purge_ms = machine->read_ms = 0; /* the cache stays too small */
        machine->uplink_bytes_per_ms = machine->cpu_us_per_byte = 0;
        machine->are_reads_stalled = false;
        memset(machine->read_due_us, 0, sizeof(machine->read_due_us));
        machine->batch_due_us = world->now_us;
        machine->rate_percent = 100;
        memdisk_fail_write(machine->disk, 0, MEMDISK_ABSENT);
        memdisk_fail_sync(machine->disk, 0, MEMDISK_ABSENT);
        memdisk_fail_promise(machine->disk, 0);
        memdisk_fail_read(machine->disk, 0);
        for (node_id to = 1; to <= world->nodes; to++) {
            if (!in[to])
                continue;
            world->is_cut[id][to] = world->is_clogged[id][to] = false;
            world->delay_ms[id][to] = 0;
            struct list *queue = &world->links[id][to];
            for (struct list *item = queue->next; item != queue; item = item->next)
                CONTAINER_OF(item, struct parcel, link)->is_held = false;
        }
    }
}

static void heal(struct world *world, const bool in[WORLD_NODES_MAX + 1])
{
    heal_machines(world, in);
    memset(world->sim->is_slot_cut, 0, sizeof(world->sim->is_slot_cut));
    memset(world->sim->is_raft_cut, 0, sizeof(world->sim->is_raft_cut));
    for (node_id id = 1; id <= world->nodes; id++)
        if (in[id])
            machine_mend(&world->machines[id]);
}

/* Starts nodes that are down, and restarts those that failed or are draining. */
static bool restart(struct world *world, const bool in[WORLD_NODES_MAX + 1])
{
    for (node_id id = 1; id <= world->nodes; id++) {
        struct machine *machine = &world->machines[id];
        if (machine->history->is_drained || (in[id] && machine->fatal != OK)) /* a draining node stops soon */
            world_crash(world, machine->id, MEMDISK_KEEP_ALL);
        if (!in[id])
            continue;
        if (machine->node != NULL && machine_upgrade_old(machine))
            world_crash(world, machine->id, MEMDISK_KEEP_ALL);
        if (machine->node == NULL)
            sim_start(machine);
        if (machine->node == NULL)
            return false;
    }
    return true;
}

bool world_restart_all(struct world *world)
{
    return restart(world, all);
}

bool world_heal_all(struct world *world)
{
    heal(world, all);
    return restart(world, all);
}

enum step wait_all_equal(struct world *world, uint64_t within_ticks)
{
    for (uint64_t tick = 0; tick <= within_ticks; tick++) {
        if (!world_run(world, world->options.node.tick_ms) || !restart(world, all))
            return STEP_FAILED;
        if (is_converged(world))
            return world->error[0] == '\0' ? STEP_OK : STEP_FAILED;
    }
    return why_not(world);
}

static enum step run_line(struct world *world, const char *line,
                          enum step (*verb)(struct clients *, struct machine *, const struct words *), node_id id)
{
    struct words words;
    words_parse(&words, line);
    enum step step = verb(world->sim->clients, &world->machines[id], &words);
    if (machine_is_live(&world->machines[id]))
        machine_turn(&world->machines[id]); /* it may accept only two commands at a time */
    return step;
}

/* ---- catching up while sends continue (I41) ------------------------------------------------------------------ */

/* Whether every member of the slot has applied `mark` and has no open install. */
static bool slot_has_arrived(struct world *world, slot_id slot, raft_index mark, node_id *ret_late)
{
    node_id leader = world_leader(world, slot);
    struct raft_status status, own;
    *ret_late = leader;
    if (leader == 0)
        return false;
    node_group_status(world->machines[leader].node, slot, &status);
    if (!world_is_settled(world, slot, &status))
        return false;
    for (node_id id = 1; id <= world->nodes; id++) {
        struct machine *machine = &world->machines[id];
        if (!world_is_in_slot(&status.config, id) || !world_is_member(world, id))
            continue;
        node_group_status(machine->node, slot, &own);
        if (own.amnesia || own.quarantined)
            continue; /* they have deadlines of their own */
        *ret_late = id;
        if (own.installing || own.applied < mark)
            return false;
    }
    return true;
}

/* Sends a message to the slot, through a different node each time. */
static void send_in_between(struct world *world, uint64_t number)
{
    node_id id = number % world->nodes + 1;
    char line[96];
    if (world->machines[id].node == NULL || !world_is_member(world, id))
        return;
    snprintf(line, sizeof(line), "send %llu between%llu \"b\" count=2 timeout=2000", LLU(id),
             LLU(number % (4 * world->slots)));
    run_line(world, line, clients_send, id);
}

/* A replica that needs another install soon after has not caught up. So for STAY_TICKS no
 * install may be open, and then all replicas must have everything that was committed at the
 * beginning. */
static enum step wait_arrived(struct world *world, uint64_t within_ticks)
{
    raft_index marks[WORLD_SLOTS_MAX] = {0};
    node_id late = 0;
    slot_id slot = 0;
    uint64_t stayed = 0;
    for (uint64_t tick = 0; tick <= within_ticks; tick++) {
        if (tick % SEND_EACH_TICKS == 0)
            send_in_between(world, tick / SEND_EACH_TICKS);
        if (!world_run(world, world->options.node.tick_ms) || !restart(world, all))
            return STEP_FAILED;
        for (slot = 0; slot < world->slots; slot++) {
            if (stayed == 0)
                marks[slot] = world->sim->witness->slots[slot].applied;
            if (!slot_has_arrived(world, slot, stayed < STAY_TICKS ? 0 : marks[slot], &late))
                break;
        }
        stayed = slot == world->slots ? stayed + 1 : 0;
        if (stayed > STAY_TICKS)
            return STEP_OK;
    }
    return step_fail(world, "I41: node %llu does not arrive in slot %u while sends go on", LLU(late),
                     slot % world->slots);
}

/* Counts the open writes of a node among the ops from..to. Each uses one of the few places
 * (submit=2) until its deadline, at most 30 s after it was sent. */
static uint32_t open_writes(const struct world *world, node_id id, uint32_t from, uint32_t to)
{
    uint32_t ret = 0;
    for (uint32_t k = from; k < to; k++) {
        const struct op *op = world->sim->clients->ops[k];
        ret += op->is_open && op->node == id && op->kind != OP_READ && op->kind != OP_SYNC;
    }
    return ret;
}

static bool any_is_refused_full(const struct world *world, uint32_t from)
{
    for (uint32_t k = from; k < world->sim->clients->count; k++)
        if (world->sim->clients->ops[k]->err == ERR_QUEUE_FULL)
            return true;
    return false;
}

/* A round does not count if earlier writes use all places of the node. */
struct probing {
    uint32_t before; /* ops that were sent by others */
    int rounds;      /* rounds that count */
};

/* Sends, deletes and reads a new message at every node, for every slot. Repeats refused
 * requests. Below the soft mark of the disk, the send must be refused (I57). */
static enum step probe_once(struct world *world, node_id id, slot_id slot, bool *ret_ok)
{
    /* Tries names until one belongs to the slot. */
    char name[24] = "", line[128];
    for (unsigned i = 0; i < 1000; i++) {
        snprintf(name, sizeof(name), "probe%u", i);
        if (channel_slot((struct channel){2, bytes_of_string(name)}, world->slots) == slot)
            break;
    }
    uint32_t from = world->sim->clients->count;
    snprintf(line, sizeof(line), "send %llu %s \"p\" timeout=%d", LLU(id), name, PROBE_MS);
    run_line(world, line, clients_send, id);
    snprintf(line, sizeof(line), "delete %llu %s 1-1 clamp=1 timeout=%d", LLU(id), name, PROBE_MS);
    run_line(world, line, clients_delete, id);
    struct node_slot view;
    bool is_stranger = node_get_slot(world->machines[id].node, slot, &view) && !view.holds;
    snprintf(line, sizeof(line), "read %llu %s timeout=%d", LLU(id), name, PROBE_MS);
    if (!is_stranger)
        run_line(world, line, clients_read, id);
    *ret_ok = false;
    for (int i = 0; i < PROBE_MS / 100 && !*ret_ok; i++) {
        if (!world_run(world, 100))
            return STEP_FAILED;
        *ret_ok = true;
        for (uint32_t k = from; k < world->sim->clients->count; k++)
            *ret_ok &= world->sim->clients->ops[k]->is_done;
    }
    bool is_full = memdisk_free_bytes(world->machines[id].disk) < world->options.node.disk_soft_free_bytes;
    for (uint32_t k = from; k < world->sim->clients->count; k++)
        *ret_ok &= world->sim->clients->ops[k]->err == (is_full && k == from ? ERR_DISK_FULL : OK);
    if (is_full && world->sim->clients->ops[from]->applied > 0)
        world_fail(world, "I57: node %llu accepts an append, although all disks are full", LLU(id));
    return world->error[0] == '\0' ? STEP_OK : STEP_FAILED;
}

/* Runs one round. It counts unless earlier writes were in the way. */
static enum step probe_round(struct world *world, struct probing *probing, node_id id, slot_id slot, bool *ret_ok)
{
    uint32_t from = world->sim->clients->count;
    bool is_taken = open_writes(world, id, 0, probing->before) > 0;
    enum step step = probe_once(world, id, slot, ret_ok);
    probing->rounds += !(is_taken && any_is_refused_full(world, from));
    return step;
}

static enum step probe_all(struct world *world, const bool in[WORLD_NODES_MAX + 1])
{
    for (slot_id slot = 0; slot < world->slots; slot++) {
        for (node_id id = 1; id <= world->nodes; id++) {
            bool ok = !in[id] || !world_is_member(world, id);
            struct probing probing = {.before = world->sim->clients->count};
            while (probing.rounds < PROBE_ROUNDS && !ok) {
                enum step step = probe_round(world, &probing, id, slot, &ok);
                if (step != STEP_OK)
                    return step;
                /* it was leaving when it received the request */
                ok = ok || !world_is_member(world, id);
                if (!ok && !world_run(world, 1000))
                    return STEP_FAILED;
            }
            if (!ok)
                return step_fail(world, "I39: node %llu does not answer for slot %u", LLU(id), slot);
        }
    }
    return STEP_OK;
}

static bool are_all_answered(void *arg)
{
    const struct clients *clients = arg;
    for (uint32_t i = 0; i < clients->count; i++)
        if (clients->ops[i]->is_open)
            return false;
    return true;
}

static bool link_is_cut(const struct world *world, node_id from, node_id to)
{
    return world->is_cut[from][to] || world->is_clogged[from][to];
}

/* Whether each node outside is connected either with all of these nodes or with none. Otherwise
 * it may lead some of them, while the others receive nothing from it and cannot replace it. */
static bool is_clean_cut(const struct world *world, const bool in[WORLD_NODES_MAX + 1])
{
    for (node_id out = 1; out <= world->nodes; out++) {
        uint32_t cut = 0, links = 0;
        for (node_id id = 1; !in[out] && id <= world->nodes; id++) {
            if (in[id]) {
                cut += link_is_cut(world, id, out) + link_is_cut(world, out, id);
                links += 2;
            }
        }
        if (cut != 0 && cut != links)
            return false;
    }
    return true;
}

/* At least one of these nodes must answer. */
static enum step probe_any(struct world *world, const bool in[WORLD_NODES_MAX + 1])
{
    for (slot_id slot = 0; slot < world->slots; slot++) {
        bool ok = false;
        struct probing probing[WORLD_NODES_MAX + 1];
        int rounds = 0; /* uses the node with the fewest requests so far, because places of others may be
                * in use for longer */
        for (node_id id = 1; id <= world->nodes; id++)
            probing[id] = (struct probing){.before = world->sim->clients->count};
        while (rounds < PROBE_ROUNDS && !ok) {
            rounds = PROBE_ROUNDS;
            for (node_id id = 1; id <= world->nodes && !ok; id++) {
                if (in[id] && probe_round(world, &probing[id], id, slot, &ok) != STEP_OK)
                    return STEP_FAILED;
                rounds = in[id] && probing[id].rounds < rounds ? probing[id].rounds : rounds;
            }
            if (!ok && !world_run(world, 1000))
                return STEP_FAILED;
        }
        if (!ok)
            return step_fail(world, "I39: no node answers for slot %u", slot);
    }
    return STEP_OK;
}

/* serve 1,2: the faults of these nodes, a majority, end, and they must answer. The others keep
 * their faults. No effect if one of them needs an install or is in amnesia, or, without force=1,
 * if a node is damaged. */
enum step verb_serve(struct world *world, const struct words *words)
{
    uint64_t ids[WORLD_NODES_MAX];
    size_t count;
    bool in[WORLD_NODES_MAX + 1] = {false};
    if (words->words_count < 2 || !ids_parse(words->word[1], ids, WORLD_NODES_MAX, &count))
        return STEP_UNKNOWN;
    if (world->options.has_handshakes || count <= world->nodes / 2)
        return STEP_NOTHING;
    for (size_t i = 0; i < count; i++) {
        if (world_machine(world, ids[i]) == NULL)
            return STEP_UNKNOWN;
        in[ids[i]] = true;
        for (slot_id slot = 0; slot < world->slots; slot++)
            if (world->machines[ids[i]].history->slots[slot].amnesia)
                return STEP_NOTHING;
    }
    for (node_id id = 1; id <= world->nodes; id++) {
        bool is_asked = !in[id] && words_number(words, "force", 0) != 0;
        if (world->machines[id].history->is_damaged && !is_asked)
            return STEP_NOTHING; /* it may need a repair first, or lead nodes that it cannot
                                  * update */
    }
    heal(world, in);
    if (!restart(world, in))
        return STEP_FAILED;
    for (int second = 0; second < SERVE_SECONDS; second++) {
        if (!world_run(world, 1000) || !restart(world, in))
            return STEP_FAILED;
        bool has_leaders = true;
        for (slot_id slot = 0; slot < world->slots; slot++)
            has_leaders &= world_leader(world, slot) != 0;
        if (has_leaders)
            break;
    }
    return is_clean_cut(world, in) ? probe_all(world, in) : probe_any(world, in);
}

/* serve-full BYTES */
enum step verb_serve_full(struct world *world, const struct words *words)
{
    uint64_t free_bytes;
    if (words->words_count < 2 || !word_to_number(words->word[1], &free_bytes) ||
        free_bytes >= world->options.node.disk_soft_free_bytes)
        return STEP_UNKNOWN;
    if (world->options.is_on_rocks)
        return STEP_NOTHING;
    enum step step = world_converge(world, CONVERGE_TICKS);
    if (step != STEP_OK)
        return step;
    for (node_id id = 1; id <= world->nodes; id++)
        memdisk_set_free(world->machines[id].disk, free_bytes);
    return world_run(world, NOTICE_MS) ? probe_all(world, all) : STEP_FAILED;
}

static enum step wait_idle(struct world *world, uint64_t within_ticks)
{
    enum step step = wait_time(world);
    if (step == STEP_OK)
        step = wait_all_equal(world, within_ticks);
    if (step == STEP_OK)
        step = wait_done(world);
    if (step == STEP_OK)
        step = wait_expired(world);
    if (step == STEP_OK) /* the deletes of expiry can be due, too */
        step = wait_done(world);
    return step;
}

/* All machines are suspended for this time. So deadlines end, and periodic work is due. */
static enum step wait_days(struct world *world, uint64_t days)
{
    for (slot_id slot = 0; slot < world->slots; slot++)
        world->sim->old_to[slot] = world->sim->witness->slots[slot].applied;
    world_advance(world, days * DAY_MS * 1000);

    /* With several damaged nodes, allow time for one retry of the periodic check: it does not begin beside another job. */
    uint32_t damaged = 0;
    for (node_id id = 1; id <= world->nodes; id++)
        damaged += world->machines[id].history->is_damaged;
    if (damaged > 1) {
        if (!world_run(world, NOTICE_MS))
            return STEP_FAILED;
        world_advance(world, NODE_CHECK_FIRST_MS * 1000ull);
    }

    world->sim->is_all_checked = true;
    enum step step = world_run(world, NOTICE_MS) ? wait_idle(world, CONVERGE_TICKS) : STEP_FAILED;
    world->sim->is_all_checked = false;
    return step;
}

/* I95: while one node has a damaged table, the others serve. It asks for its replacement if it knows of the damage. */
static enum step serve_beside_damage(struct world *world)
{
    bool others[WORLD_NODES_MAX + 1] = {false};
    uint32_t damaged = 0;
    const struct machine *spoilt = NULL;
    for (node_id id = 1; id <= world->nodes; id++) {
        const struct machine *machine = &world->machines[id];
        others[id] = !machine->history->is_damaged;
        damaged += !others[id];
        spoilt = machine->history->has_bad_block ? machine : spoilt;
    }
    if (spoilt == NULL || damaged > 1 || world->nodes < 3 || world->options.has_handshakes)
        return STEP_OK;
    if (!restart(world, all) || !world_run(world, STUCK_MS) || !restart(world, all))
        return STEP_FAILED;
    bool is_known = machine_has_damage(spoilt, true);
    if (!world_run(world, NOTICE_MS))
        return STEP_FAILED;
    if (is_known && !machine_asks_for_replacement(spoilt))
        return step_fail(world, "I95: node %llu does not report its damaged table", LLU(spoilt->id));
    tally_add(&world->sim->events, "SERVED_BESIDE_DAMAGE", is_known);
    return probe_all(world, others);
}

/* quiet [stuck=1] [days=N]. Damaged rows stay, if the node can repair them. stuck=1: slots that are cut stay so, and the
 * others must not wait for them. days=N: afterwards this time passes at once, and all must be done again. */
enum step verb_quiet(struct world *world, const struct words *words)
{
    bool is_stuck = words_number(words, "stuck", 0) != 0;
    uint64_t days = words_number(words, "days", 0);
    heal_machines(world, all);
    if (!is_stuck)
        memset(world->sim->is_slot_cut, 0, sizeof(world->sim->is_slot_cut));
    if (!is_stuck && serve_beside_damage(world) != STEP_OK)
        return STEP_FAILED;
    bool has_damage = false;
    for (node_id id = 1; id <= world->nodes; id++) {
        if (is_stuck || !machine_can_repair(&world->machines[id]))
            machine_mend(&world->machines[id]);
        has_damage |= machine_has_damage(&world->machines[id], false);
    }
    if (!restart(world, all) || !world_run(world, is_stuck ? STUCK_MS : NOTICE_MS))
        return STEP_FAILED;
    enum step step = wait_idle(world, CONVERGE_TICKS);
    if (step == STEP_OK && !is_stuck)
        step = wait_woken(world);
    if (step == STEP_OK && days > 0)
        step = wait_days(world, days);
    for (node_id id = 1; id <= world->nodes; id++)
        if (!machine_has_damage(&world->machines[id], false))
            machine_mend(&world->machines[id]); /* only notes that it is sound */
    tally_add(&world->sim->events, "QUIET_DAYS", days > 0);
    tally_add(&world->sim->events, "QUIET_REPAIR", days > 0 && has_damage);
    tally_add(&world->sim->events, "QUIET_STUCK", is_stuck);
    return step;
}

static bool does_any_slot_lack_proof(struct world *world)
{
    for (slot_id slot = 0; slot < world->slots; slot++)
        if (world_leader(world, slot) == 0 || lacks_proof(&world->machines[world_leader(world, slot)], slot))
            return true;
    return false;
}

/* Lets one wait of a certificate end. Its client gets at most the retention of delete records. If that is short, no
 * more time passes than a purge or a poll needs, because days would hide a record that stays for days. */
static enum step outlast_one_wait(struct world *world)
{
    uint64_t retention_ms = world->options.node.delete_log_retention_ms;
    if (retention_ms >= DAY_MS)
        return wait_days(world, OUTLAST_DAYS);
    if (does_any_slot_lack_proof(world))
        return wait_days(world, world->options.node.erase_deadline_ms / DAY_MS + 1);

    world_advance(world, (retention_ms + OUTLAST_POLL_MS) * 1000);
    return world_run(world, NOTICE_MS) ? wait_idle(world, CONVERGE_TICKS) : STEP_FAILED;
}

/* outlast. A certificate waits for a purge, and then for its client. Each round ends one wait, so this check need not
 * know which job waits for what, or in which slot. A node that has lost its disk may never confirm a purge. */
enum step verb_outlast(struct world *world, const struct words *words)
{
    (void)words;
    raft_index due_to[WORLD_SLOTS_MAX] = {0};
    for (slot_id slot = 0; slot < world->slots; slot++)
        due_to[slot] = world->sim->witness->slots[slot].applied;
    for (node_id id = 1; id <= world->nodes; id++)
        if (world_has_lost_disk(world, id))
            return STEP_NOTHING;

    struct why why = {0};
    uint64_t began_us = world->now_us;
    enum step step = world_heal_all(world) ? wait_idle(world, CONVERGE_TICKS) : STEP_FAILED;
    for (int round = 0; step == STEP_OK && keeps_old_delete_records(world, due_to, &why); round++) {
        if (round == OUTLAST_ROUNDS)
            return step_fail(world, "%s, also after %llu hours", why.text,
                             LLU((world->now_us - began_us) / 3600000000));
        tally_add(&world->sim->events, "OUTLASTED", 1);
        step = outlast_one_wait(world);
        if (step == STEP_OK && !world_run(world, 2 * NODE_COLLECT_INTERVAL_MS))
            return STEP_FAILED;
    }
    return step;
}

enum step world_converge(struct world *world, uint64_t within_ticks)
{
    world->weather = (struct weather){0};
    if (!world_heal_all(world))
        return STEP_FAILED;
    enum step step = wait_arrived(world, within_ticks);
    if (step == STEP_OK) /* before the probes, whose deletes would remind the nodes */
        step = wait_idle(world, within_ticks);
    if (step == STEP_OK)
        step = wait_woken(world);
    if (step == STEP_OK)
        step = probe_all(world, all);
    if (step == STEP_OK)
        step = wait_idle(world, within_ticks);
    if (step == STEP_OK)
        step = wait_all_equal(world, within_ticks);
    for (node_id id = 1; step == STEP_OK && id <= world->nodes; id++)
        for (slot_id slot = 0; slot < world->slots; slot++)
            check_state(&world->machines[id], slot);
    check_unharmed(world);
    if (step == STEP_OK)
        step = wait_woken(world);
    if (step == STEP_OK && !world_run_until(world, ANSWER_MS, are_all_answered, world->sim->clients))
        step = step_fail(world, "I39: a call was never answered");
    if (step == STEP_OK && world->error[0] == '\0')
        readers_finish(world->sim->readers);
    return world->error[0] != '\0' ? STEP_FAILED : step;
}
