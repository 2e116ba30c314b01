/* SPDX-License-Identifier: Apache-2.0 */
/* The command `audit`: when all replicas are equal, one of them loses a row without a wrong
 * checksum, or one of them is stopped. A check must have a result for every member (I33) and
 * report the replica that lost the row and no other (I31, I32). A full install must restore the
 * row. A replica that is down must be reported as unchecked. */
#include <string.h>

#include "base/arena.h"
#include "node/node.h"
#include "node_expect.h"
#include "node_witness.h"

enum { JOB_SECONDS = 120, HEAL_SECONDS = 120, TRIES = 5, SETTLE_MS = 5000 };

struct audit {
    struct world *world;
    slot_id slot;
    uint32_t members;       /* of the slot, including learners */
    struct machine *victim; /* NULL: none */
    struct machine *absent; /* is down; NULL: none */
    struct channel channel; /* of the message that it lost */
    uint64_t seq;
};

/* Chooses a visible message of any channel. Returns 0 if there is none. */
static uint64_t find_message(const struct witness_slot *slot, struct rng *rng, struct channel *ret)
{
    uint64_t draw = rng_next(rng) >> 1, first = rng_next(rng) >> 1;
    for (uint32_t i = 0; i < slot->channels_count; i++) {
        const struct witness_channel *channel = &slot->channels[(first + i) % slot->channels_count];
        for (uint64_t k = 0; k < channel->last_seq; k++) {
            uint64_t seq = (draw + k) % channel->last_seq + 1;
            if (channel->messages[seq - 1].delete_index == 0) {
                *ret = channel->name;
                return seq;
            }
        }
    }
    return 0;
}

/* Whether the node can be checked: it is up, has the disk that the others know, and a complete
 * copy. */
static bool is_sound(const struct audit *audit, node_id id)
{
    struct machine *machine = &audit->world->machines[id];
    struct raft_status status;
    if (!machine_is_live(machine) || !world_is_member(audit->world, id))
        return false;
    node_group_status(machine->node, audit->slot, &status);
    return !status.amnesia && !status.quarantined && !status.installing;
}

static bool are_sound(const struct audit *audit, const struct raft_config *config)
{
    for (uint8_t i = 0; i < config->voters_count; i++)
        if (!is_sound(audit, config->voters[i]))
            return false;
    for (uint8_t i = 0; i < config->learners_count; i++)
        if (!is_sound(audit, config->learners[i]))
            return false;
    return true;
}

/* Whether the row is still missing. Another check may have found it, or the retention of its
 * channel may have deleted the message everywhere. */
static bool is_missing(const struct audit *audit)
{
    const struct witness_channel *channel = witness_channel(audit->world->sim->witness, audit->slot, audit->channel);
    struct store_value value;
    struct row_message row;
    store_value_init(&value);
    enum err err = store_get_message(audit->victim->store, NULL, audit->slot, audit->channel, audit->seq, &value, &row);
    store_value_done(&value);
    return err == ERR_NOT_FOUND && channel->messages[audit->seq - 1].delete_index == 0;
}

static void lose_row(struct audit *audit, struct machine *machine, struct rng *rng)
{
    struct channel channel;
    uint64_t seq = find_message(&audit->world->sim->witness->slots[audit->slot], rng, &channel);
    if (seq == 0 || store_flush(machine->store, NULL) != OK) /* nothing is applied again without it */
        return;
    world_crash(audit->world, machine->id, MEMDISK_KEEP_ALL);
    if (sim_lose_row(machine, audit->slot, channel, seq)) {
        audit->victim = machine;
        audit->channel = channel;
        audit->seq = seq;
        world_note(audit->world, "node %llu loses message %llu of %.*s in slot %u", LLU(machine->id), LLU(seq),
                   (int)channel.id.len, (const char *)channel.id.data, audit->slot);
        tally_add(&audit->world->sim->events, "LOST_ROW", 1);
    }
    sim_start(machine);
}

/* Checks the result of the job. Returns STEP_NOTHING if a running member could not be checked. */
static enum step judge(const struct audit *audit, const struct node_job *job)
{
    uint32_t members = 0;
    bool is_whole = job->state == NODE_JOB_DONE;
    for (uint32_t i = 0; i < job->items_count; i++) {
        const struct node_job_item *item = &job->items[i];
        bool is_diverged = strcmp(item->result, "diverged") == 0;
        bool is_victim = audit->victim != NULL && audit->victim->id == item->node;
        bool is_absent = audit->absent != NULL && audit->absent->id == item->node;
        bool is_unchecked = strcmp(item->result, "unchecked") == 0;
        world_note(audit->world, "slot %u of node %llu: %s %s", item->slot, LLU(item->node), item->result,
                   item->reason);
        members += item->node != 0;
        if (is_absent && !is_unchecked)
            return step_fail(audit->world, "I33: node %llu is down, and %s in slot %u", LLU(item->node), item->result,
                             item->slot);
        if (is_unchecked)
            is_whole &= is_absent || (item->node == 0 && audit->absent != NULL);
        else if (item->node != 0 && is_diverged && !is_victim)
            return step_fail(audit->world, "I32: a check says that node %llu differs in slot %u", LLU(item->node),
                             item->slot);
        else if (is_victim && !is_diverged && is_missing(audit))
            return step_fail(audit->world, "I31: a check finds node %llu equal in slot %u", LLU(item->node),
                             item->slot);
    }
    if (is_whole && members != audit->members)
        return step_fail(audit->world, "I33: a check of slot %u reports %u members, not %u", audit->slot, members,
                         audit->members);
    return is_whole ? STEP_OK : STEP_NOTHING;
}

static enum step check_once(const struct audit *audit, struct machine *machine)
{
    char id[NODE_JOB_ID_BYTES];
    struct why why = {0};
    /* it runs a check of its own */
    if (node_start_check(machine->node, audit->slot, id, &why) != OK) {
        world_note(audit->world, "node %llu does not check: %s", LLU(machine->id), why.text);
        return STEP_NOTHING;
    }
    enum step ret = STEP_NOTHING;
    bool is_over = false;
    for (int second = 0; second < JOB_SECONDS && !is_over; second++) {
        if (!world_run(audit->world, 1000))
            return STEP_FAILED;
        if (!machine_is_live(machine))
            return step_fail(audit->world, "I39: node %llu ends in a check", LLU(machine->id));
        struct arena arena;
        struct node_job job;
        arena_init(&arena);
        enum err err = node_get_job(machine->node, bytes_of_string(id), &arena, &job, &why);
        is_over = err != OK || job.ended_ms != 0;
        if (err == OK && is_over)
            ret = judge(audit, &job);
        arena_done(&arena);
    }
    return is_over ? ret : step_fail(audit->world, "I31: a check does not end");
}

static enum step wait_healed(const struct audit *audit)
{
    struct machine *machine = audit->victim;
    struct raft_status status;
    for (int second = 0; second < HEAL_SECONDS; second++) {
        node_group_status(machine->node, audit->slot, &status);
        if (!status.quarantined && !status.installing) {
            machine->history->is_damaged = false;
            check_state(machine, audit->slot);
            return audit->world->error[0] == '\0' ? STEP_OK : STEP_FAILED;
        }
        if (!world_run(audit->world, 1000) || !machine_is_live(machine))
            return step_fail(audit->world, "I39: node %llu ends while it is healed", LLU(machine->id));
    }
    return step_fail(audit->world, "I31: node %llu is not healed in slot %u", LLU(machine->id), audit->slot);
}

static enum step check_until(const struct audit *audit)
{
    for (int i = 0; i < TRIES; i++) {
        if (!world_run(audit->world, SETTLE_MS))
            return STEP_FAILED;
        node_id leader = world_leader(audit->world, audit->slot);
        if (leader == 0)
            continue;
        enum step step = check_once(audit, &audit->world->machines[leader]);
        if (step == STEP_OK && audit->victim != NULL)
            return wait_healed(audit);
        if (step != STEP_NOTHING)
            return step;
    }
    return step_fail(audit->world, "I31: slot %u could not be checked", audit->slot);
}

/* audit K: K is the seed for choosing slot, replica, row and fault. All other faults end first. */
enum step verb_audit(struct world *world, const struct words *words)
{
    uint64_t seed;
    if (words->words_count < 2 || !word_to_number(words->word[1], &seed))
        return STEP_UNKNOWN;
    enum step step = world_converge(world, CONVERGE_TICKS);
    if (step != STEP_OK)
        return step;
    struct rng rng = rng_of(seed);
    struct audit audit = {.world = world, .slot = (slot_id)rng_below(&rng, world->slots)};
    struct raft_status status;
    node_id leader = world_leader(world, audit.slot);
    if (leader == 0)
        return STEP_NOTHING;
    node_group_status(world->machines[leader].node, audit.slot, &status);
    const struct raft_config *config = &status.config;
    if (!are_sound(&audit, config))
        return STEP_NOTHING;
    audit.members = config->voters_count + config->learners_count;
    /* Calls may have been lost on links that did not break. A check would wait for their replies
     * for hours. */
    for (node_id id = 1; id <= world->nodes; id++)
        world_report_gone(world, id);
    struct machine *machine = &world->machines[config->voters[rng_below(&rng, config->voters_count)]];
    uint64_t what = config->voters_count > 2 ? rng_below(&rng, 4) : 0; /* 0: no fault */
    if (what == 1) {
        audit.absent = machine;
        world_crash(world, machine->id, MEMDISK_KEEP_ALL);
        world_report_gone(world, machine->id);
    } else if (what > 1 && !world->options.is_on_rocks) {
        lose_row(&audit, machine, &rng);
        world->sim->audit_victim = audit.victim == NULL ? 0 : audit.victim->id;
        step = wait_all_equal(world, CONVERGE_TICKS);
        world->sim->audit_victim = 0;
    }
    return step == STEP_OK ? check_until(&audit) : step;
}
