/* SPDX-License-Identifier: Apache-2.0 */
/* One lasting fault beside steady requests: the cluster must work around it (I114), and do no more than that (I115).
 * One hot channel is no fault (I124). */
#include <stdio.h>
#include <string.h>

#include "node_clients.h"
#include "node_expect.h"

enum {
    STEP_MS = 50,
    REQUEST_EACH_MS = 250,
    NOTICE_MS = 30000, /* from then on, the fault must cost nothing */
    WATCH_MS = 15000,
    QUICK_MS = 15,     /* the disks and links of healthy nodes take no time; a follower learns of a commit in 10 ms */
    TRUST_MS = 330000, /* the longest probation, and the time for which samples are kept */
    FORGET_MS = 25000, /* that time alone. A node remembers its last read for longer, but not for TRUST_MS */
    BALANCE_MS = 10000,
    HARM_MS = 100, /* a node with a shorter delay stays ready. A request to it may meet that delay, */
    WAITS_MAX = 8, /* once for each part of two disk batches */
};

struct sickness {
    node_id node;  /* 0: all nodes have it */
    node_id other; /* the fault is only on the link to this node; 0: it is not */
    uint64_t syncs_ms, reads_ms, pings_ms, freeze_ms, every_ms;
    bool is_cut;
    uint64_t began_us;
    bool has_early_verdict; /* all disks are slow, and one node has noticed that before its peers */
};

static bool is_sick(const struct sickness *sickness, node_id id)
{
    return id == sickness->node || id == sickness->other;
}

static enum node_cause cause_of(struct world *world, node_id id)
{
    struct node_metrics metrics;
    node_get_metrics(world_node(world, id), &metrics);
    return metrics.verdict.cause;
}

/* Returns a member that is degraded although it is not sick, or 0. */
static node_id find_wronged(struct world *world, const struct sickness *sickness)
{
    for (node_id id = 1; id <= world->nodes; id++)
        if (world_is_member(world, id) && !is_sick(sickness, id) && cause_of(world, id) != NODE_WELL)
            return id;
    return 0;
}

/* Waits until no member is degraded. */
static enum step wait_trusted(struct world *world)
{
    const struct sickness none = {0};
    for (uint64_t waited_ms = 0; find_wronged(world, &none) != 0; waited_ms += 1000) {
        if (waited_ms > TRUST_MS)
            return step_fail(world, "I115: node %llu is never trusted again", LLU(find_wronged(world, &none)));
        if (!world_run(world, 1000))
            return STEP_FAILED;
    }
    return STEP_OK;
}

/* Whether every slot can do without any one node, and all members are willing to lead. */
static bool can_spare_a_node(struct world *world)
{
    for (node_id id = 1; id <= world->nodes; id++) {
        const struct machine *machine = &world->machines[id];
        if (!world_is_member(world, id))
            continue;
        if (!machine_is_live(machine) || machine->history->was_damaged || machine->history->has_bad_block)
            return false;

        struct node_cluster cluster;
        node_get_cluster(machine->node, &cluster);
        for (uint32_t i = 0; i < cluster.peers_count; i++)
            if (!cluster.peers[i].up || cluster.peers[i].draining)
                return false;
    }

    for (slot_id slot = 0; slot < world->slots; slot++) {
        struct raft_status status;
        node_id leader = world_leader(world, slot);
        if (leader == 0 || !node_group_status(world_node(world, leader), slot, &status))
            return false;
        if (status.config.voters_count < 3 || !world_is_settled(world, slot, &status))
            return false;
    }
    return true;
}

static void begin_sickness(struct world *world, struct sickness *sickness)
{
    sickness->began_us = world->now_us;
    world->sim->has_slowed_reads |= sickness->reads_ms != 0;
    for (node_id id = 1; id <= world->nodes; id++) {
        if (sickness->node != 0 && id != sickness->node)
            continue;

        world->machines[id].slow_ms = sickness->syncs_ms;
        if (sickness->reads_ms != 0)
            machine_slow_reads(&world->machines[id], sickness->reads_ms, /* evicts at each read */ 1);
        for (node_id to = 1; to <= world->nodes; to++) {
            if (to == id || (sickness->other != 0 && to != sickness->other))
                continue;
            world->delay_ms[id][to] = world->delay_ms[to][id] = sickness->pings_ms / 2;
            world_cut(world, id, to, sickness->is_cut);
        }
    }
}

/* Whether the node is not ready: it asks to be avoided, or it is sick and behind. */
static bool is_left_out(const struct sickness *sickness, const struct machine *machine)
{
    struct node_cluster cluster;
    node_get_cluster(machine->node, &cluster);
    return node_is_avoided(machine->node) || (machine->id == sickness->node && cluster.readiness.slots_behind > 0);
}

/* Sends a message and reads it, at the nodes in turn. Like a proxy, it leaves out a sick node that is not ready. */
static void make_requests(struct world *world, const struct sickness *sickness, uint64_t number)
{
    struct machine *machine = &world->machines[number % world->nodes + 1];
    if (!machine_is_live(machine) || !world_is_member(world, machine->id) || is_left_out(sickness, machine))
        return;

    char line[96];
    struct words words;
    uint64_t channel = number / world->nodes % (4 * world->slots);
    snprintf(line, sizeof(line), "send %llu between%llu \"s\" timeout=5000", LLU(machine->id), LLU(channel));
    words_parse(&words, line);
    (void)clients_send(world->sim->clients, machine, &words);

    snprintf(line, sizeof(line), "read %llu between%llu timeout=5000", LLU(machine->id), LLU(channel));
    words_parse(&words, line);
    (void)clients_read(world->sim->clients, machine, &words);
    machine_turn(machine);
}

static bool run_sick(struct world *world, struct sickness *sickness, uint64_t ms)
{
    for (uint64_t end_us = world->now_us + ms * 1000; world->now_us < end_us;) {
        uint64_t age_ms = (world->now_us - sickness->began_us) / 1000;
        if (sickness->freeze_ms != 0)
            world->machines[sickness->node].is_paused = age_ms % sickness->every_ms < sickness->freeze_ms;
        if (age_ms % REQUEST_EACH_MS == 0)
            make_requests(world, sickness, age_ms / REQUEST_EACH_MS);
        if (!world_run(world, STEP_MS))
            return false;

        /* A node whose disk hangs cannot know that its peers' disks will too. It must learn that within NOTICE_MS. */
        node_id wronged = find_wronged(world, sickness);
        if (wronged != 0 && sickness->node == 0 && age_ms < NOTICE_MS && cause_of(world, wronged) == NODE_HUNG_DISK) {
            sickness->has_early_verdict = true;
        } else if (wronged != 0) {
            world_fail(world, "I115: node %llu is degraded for its %s, but is no worse than the others", LLU(wronged),
                       node_cause_slug(cause_of(world, wronged)));
            return false;
        }
    }
    return true;
}

/* Returns the longest delay that the sick node shows, or UINT64_MAX if it freezes. */
static uint64_t delay_of(const struct sickness *sickness)
{
    return sickness->freeze_ms != 0 ? UINT64_MAX : sickness->syncs_ms + 2 * sickness->reads_ms + sickness->pings_ms;
}

/* Whether the run has the Raft limits of a real node, under which one disk batch takes a whole burst of entries. */
static bool has_real_limits(const struct world *world)
{
    const struct raft_options *limits = world->options.limits;
    struct raft_options real;
    raft_options_init(&real, 0, 1, 1);
    return limits->append_max_entries == real.append_max_entries && limits->append_max_bytes == real.append_max_bytes &&
           limits->inflight_max_packets == real.inflight_max_packets &&
           limits->inflight_max_bytes == real.inflight_max_bytes && limits->apply_max_bytes == real.apply_max_bytes &&
           limits->unapplied_max_entries == real.unapplied_max_entries;
}

/* Returns how long a request may take. At a node that is only slower, that depends on the number of its disk batches.
 * With tiny Raft limits, which no option sets, each entry can need its own. The request then only has to succeed. */
static uint64_t allowed_ms(const struct world *world, const struct sickness *sickness, const struct op *op)
{
    bool is_only_slower = sickness->other == 0 && delay_of(sickness) < 4 * HARM_MS;
    if (!is_only_slower || op->node != sickness->node)
        return QUICK_MS;
    return has_real_limits(world) ? QUICK_MS + WAITS_MAX * delay_of(sickness) : UINT64_MAX;
}

/* Checks the requests from number `first` on. Those that are still open have only just begun. */
static void check_requests(struct world *world, const struct sickness *sickness, uint32_t first)
{
    const struct clients *clients = world->sim->clients;
    for (uint32_t i = first; i < clients->count; i++) {
        const struct op *op = clients->ops[i];
        uint64_t took_ms = ((op->is_open ? world->now_us : op->ended_us) - op->began_us) / 1000;
        if (took_ms > allowed_ms(world, sickness, op) || (!op->is_open && op->err != OK))
            world_fail(world, "I114: a request to node %llu for slot %u takes %llu ms, and ends with %s", LLU(op->node),
                       op->slot, LLU(took_ms), op->is_open ? "nothing yet" : err_slug(op->err));
    }
}

/* Whether the fault can delay a request. The disk of a node without a replica is idle, so its speed does not matter. */
static bool is_felt(struct world *world, const struct sickness *sickness)
{
    /* A node that has given a slot away may still have the old configuration, so ask the leader. */
    for (slot_id slot = 0; slot < world->slots; slot++) {
        node_id leader = world_leader(world, slot);
        if (leader == 0 || raft_is_voter(node_group_raft(world_node(world, leader), slot), sickness->node))
            return true;
    }
    return sickness->pings_ms != 0 || sickness->freeze_ms != 0;
}

static void check_roles(struct world *world, const struct sickness *sickness)
{
    for (slot_id slot = 0; slot < world->slots; slot++)
        if (is_sick(sickness, world_leader(world, slot)))
            world_fail(world, "I114: node %llu is sick or has a bad link, but leads slot %u",
                       LLU(world_leader(world, slot)), slot);

    /* Both ends of a bad link serve their clients well, once a third node leads. The time of a read is drawn, so the
     * verdict may go either way if it is near the limit. */
    bool is_avoided = node_is_avoided(world_node(world, sickness->node));
    bool is_harmful = sickness->other == 0 && delay_of(sickness) >= HARM_MS;
    bool is_near_limit = sickness->reads_ms != 0 && is_harmful && delay_of(sickness) < 4 * HARM_MS;
    if (is_avoided != is_harmful && !is_near_limit && is_felt(world, sickness))
        world_fail(world, "I114: node %llu is %savoided", LLU(sickness->node), is_avoided ? "" : "not ");
}

/* Ends all faults, and waits until the cluster has forgotten them. Returns STEP_NOTHING if it cannot spare a node. */
static enum step calm_down(struct world *world)
{
    enum step step = world_converge(world, CONVERGE_TICKS);
    if (step == STEP_OK)
        step =
            world_run(world, world->sim->has_slowed_reads ? TRUST_MS : FORGET_MS) ? wait_trusted(world) : STEP_FAILED;
    if (step != STEP_OK)
        return step;
    if (!can_spare_a_node(world))
        return STEP_NOTHING;
    return world_run(world, BALANCE_MS) ? STEP_OK : STEP_FAILED;
}

static bool parse_sickness(struct world *world, const struct words *words, struct sickness *ret)
{
    uint64_t id = 0;
    if (words->words_count < 2 || (strcmp(words->word[1], "all") != 0 && !word_to_number(words->word[1], &id)))
        return false;

    *ret = (struct sickness){.node = id,
                             .other = words_number(words, "to", 0),
                             .syncs_ms = words_number(words, "syncs", 0),
                             .reads_ms = words_number(words, "reads", 0),
                             .pings_ms = words_number(words, "pings", 0),
                             .freeze_ms = words_number(words, "freeze", 0),
                             .every_ms = words_number(words, "every", 0),
                             .is_cut = words_number(words, "cut", 0) != 0};
    bool is_freeze_valid = ret->freeze_ms == 0 || (ret->node != 0 && ret->every_ms > ret->freeze_ms);
    return ret->node <= world->nodes && ret->other <= world->nodes && is_freeze_valid;
}

enum step verb_sick(struct world *world, const struct words *words)
{
    struct sickness sickness;
    if (!parse_sickness(world, words, &sickness))
        return STEP_UNKNOWN;
    if (sickness.reads_ms != 0 && world->options.is_on_rocks)
        return STEP_NOTHING; /* only a simulated disk can slow its reads */

    enum step step = calm_down(world);
    if (step != STEP_OK)
        return step;
    bool are_members = (sickness.node == 0 || world_is_member(world, sickness.node)) &&
                       (sickness.other == 0 || world_is_member(world, sickness.other));
    if (!are_members)
        return STEP_NOTHING;

    /* If all nodes are sick, no leader may move. Otherwise none may move once the fault is noticed. */
    uint64_t elections = world->sim->elections;
    begin_sickness(world, &sickness);
    if (!run_sick(world, &sickness, NOTICE_MS))
        return STEP_FAILED;
    if (sickness.node != 0 || sickness.has_early_verdict)
        elections = world->sim->elections;

    uint32_t first = world->sim->clients->count;
    if (!run_sick(world, &sickness, WATCH_MS))
        return STEP_FAILED;
    if (world->sim->elections != elections)
        return step_fail(world, "I115: leaders have moved %llu times", LLU(world->sim->elections - elections));
    if (sickness.node != 0) {
        check_roles(world, &sickness);
        check_requests(world, &sickness, first);
    }

    tally_add(&world->sim->events, sickness.node == 0 ? "ALL_SICK" : "SICK", 1);
    return world_heal_all(world) ? wait_trusted(world) : STEP_FAILED;
}

/* ---- a hot channel ----------------------------------------------------------------------------- */

enum {
    HOT_MS = 12000,
    HOT_WITH_LAG_MS = 16000, /* the reports over the late link need some seconds to expire */
    REPLAN_MS = 45000,       /* with calm_down, more than the minute after which replicas, and so leaders, may move */
    CLIENTS = 4,
    UPLINK_MBIT = 50,    /* the slowest link for which src/node/README.md promises this with any traffic */
    LAG_GROWS_MS = 2000, /* see delay_one_follower */
    CPU_US_PER_BYTE = 2,
    QUOTA_US_PER_MS = 200,
    QUOTA_SAVED_US = 40000, /* a machine saves no more of the quota that it has not used */
    HOT_DISK_MS = 30,       /* for each part of a batch. That is what a limit of IOPS allows */
};

enum resource { NETWORK, CPU, DISK, RESOURCES };

struct load {
    enum resource resource;
    node_id node; /* that gets the sends */
    uint64_t channel;
    uint64_t mbit, lag_ms;                  /* of the network */
    const struct op *sends[CLIENTS];        /* the last one of each client */
    uint64_t quota_us[WORLD_NODES_MAX + 1]; /* a machine stands still while it has used more CPU time than this */
};

/* Each client sends its next message when the last one has been answered. */
static void send_next(struct world *world, struct load *load)
{
    static const unsigned sizes[RESOURCES] = {[NETWORK] = 144 << 10, [CPU] = 4 << 10, [DISK] = 100};
    struct clients *clients = world->sim->clients;
    struct machine *machine = &world->machines[load->node];
    for (size_t i = 0; i < CLIENTS && machine_is_live(machine); i++) {
        if (load->sends[i] != NULL && load->sends[i]->is_open)
            continue;

        char line[96];
        struct words words;
        snprintf(line, sizeof(line), "send %llu hot%llu \"h\" size=%u timeout=5000", LLU(load->node),
                 LLU(load->channel), sizes[load->resource]);
        words_parse(&words, line);
        (void)clients_send(clients, machine, &words);
        load->sends[i] = clients->ops[clients->count - 1];
    }
    if (machine_is_live(machine))
        machine_turn(machine);
}

/* Gives all machines the same limit, for one step. Only the replicas of the channel's slot write it. */
static void limit_machines(struct world *world, struct load *load)
{
    for (node_id id = 1; id <= world->nodes; id++) {
        struct machine *machine = &world->machines[id];
        if (machine->node == NULL || !world_is_member(world, id))
            continue;

        if (load->resource == NETWORK) {
            machine->uplink_bytes_per_ms = load->mbit * 1000 / 8;
        } else if (load->resource == CPU) {
            machine->cpu_us_per_byte = CPU_US_PER_BYTE;
            load->quota_us[id] = MIN(load->quota_us[id] + STEP_MS * QUOTA_US_PER_MS, machine->cpu_us + QUOTA_SAVED_US);
            machine->is_paused = machine->cpu_us > load->quota_us[id];
        } else if (load->sends[0] != NULL) {
            slot_id slot = load->sends[0]->slot;
            node_id leader = world_leader(world, slot);
            if (leader != 0 && raft_is_voter(node_group_raft(world_node(world, leader), slot), id))
                machine->slow_ms = HOT_DISK_MS;
        }
    }
}

/* Returns how many slots `follower` leads of which `leader` has no replica, and so learns only from reports. */
static uint32_t count_reported(struct world *world, node_id leader, node_id follower)
{
    uint32_t ret = 0;
    for (slot_id slot = 0; slot < world->slots; slot++)
        if (world_leader(world, slot) == follower)
            ret += !raft_is_voter(node_group_raft(world_node(world, follower), slot), leader);
    return ret;
}

/* TCP does not share a full link evenly. One follower commits the entries, and sets the pace. The connection to another
 * one gets less, so its queue grows, and all that the leader sends to that node is late. That hits the follower whose
 * reports matter most. `ms` is the age of the load. */
static void delay_one_follower(struct world *world, const struct load *load, uint64_t ms)
{
    node_id leader = load->sends[0] == NULL ? 0 : world_leader(world, load->sends[0]->slot);
    if (load->lag_ms == 0 || leader == 0)
        return;

    struct raft_status status;
    node_group_status(world_node(world, leader), load->sends[0]->slot, &status);
    node_id follower = 0;
    for (uint32_t i = 0; i < status.peers_count; i++) {
        node_id id = status.peers[i].peer;
        if (follower == 0 || count_reported(world, leader, id) > count_reported(world, leader, follower))
            follower = id;
    }
    world->delay_ms[leader][follower] = load->lag_ms * MIN(ms, (uint64_t)LAG_GROWS_MS) / LAG_GROWS_MS;
}

/* Runs the load, and goes on until all its samples are forgotten: they must not outlive the memory of the work. */
static bool run_hot(struct world *world, struct load *load)
{
    const struct sickness none = {0};
    uint64_t hot_ms = load->lag_ms != 0 ? HOT_WITH_LAG_MS : HOT_MS;
    for (uint64_t ms = 0; ms < hot_ms + NOTICE_MS; ms += STEP_MS) {
        if (ms < hot_ms) {
            limit_machines(world, load);
            delay_one_follower(world, load, ms);
            send_next(world, load);
        } else if (ms == hot_ms && !world_heal_all(world)) {
            return false;
        }
        if (!world_run(world, STEP_MS))
            return false;

        node_id wronged = find_wronged(world, &none);
        if (wronged != 0) {
            world_fail(world, "I124: node %llu has a verdict for its %s, only because of a hot channel", LLU(wronged),
                       node_cause_slug(cause_of(world, wronged)));
            return false;
        }
    }
    return true;
}

enum step verb_hot(struct world *world, const struct words *words)
{
    static const char *const names[RESOURCES] = {[NETWORK] = "network", [CPU] = "cpu", [DISK] = "disk"};
    struct load load = {.node = words_number(words, "at", 1),
                        .channel = words_number(words, "channel", 0),
                        .mbit = words_number(words, "mbit", UPLINK_MBIT),
                        .lag_ms = words_number(words, "lag", 0)};
    while (words->words_count >= 2 && load.resource < RESOURCES && strcmp(words->word[1], names[load.resource]) != 0)
        load.resource++;
    if (words->words_count < 2 || load.resource == RESOURCES || load.node == 0 || load.node > world->nodes)
        return STEP_UNKNOWN;

    enum step step = calm_down(world);
    if (step != STEP_OK)
        return step;
    if (!world_is_member(world, load.node))
        return STEP_NOTHING;
    if (world->sim->spares > 0 && !world_run(world, REPLAN_MS))
        return STEP_FAILED;

    for (node_id id = 1; id <= world->nodes; id++)
        load.quota_us[id] = world->machines[id].cpu_us;
    uint64_t elections = world->sim->elections;
    if (!run_hot(world, &load))
        return STEP_FAILED;
    if (world->sim->elections != elections)
        return step_fail(world, "I124: leaders have moved %llu times", LLU(world->sim->elections - elections));
    tally_add(&world->sim->events, "HOT", 1);
    return STEP_OK;
}

enum step expect_degraded(struct world *world, struct machine *machine, const struct words *words)
{
    const char *cause = node_cause_slug(cause_of(world, machine->id));
    if (words->words_count < 4)
        return STEP_UNKNOWN;
    return strcmp(words->word[3], cause) == 0 ? STEP_OK : step_fail(world, "the cause is %s", cause);
}
