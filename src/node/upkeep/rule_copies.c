/* SPDX-License-Identifier: Apache-2.0 */
/* Copies the retention rules and legal holds from slot 0, which has the authoritative version, to all other slots.
 * The request that changes the rules also sends copies, but it can fail or end before it has reached every slot. So
 * the leader of slot 0 keeps sending copies until every slot has applied one. A slot ignores a copy that is not
 * newer than its own. The copies do not wait for a trusted time, as expiry does: a legal hold also stops the deletes
 * of clients. */
#include <stdlib.h>

#include "base/alloc.h"
#include "node/calls/calls.h"
#include "node/health/fail.h"
#include "node/upkeep/state.h"
#include "wire/command.h"

enum {
    CALLS_MAX = 64, /* most calls that are open, and most that begin in one second */
    CALL_MS = 2000  /* the time limit of a call */
};

/* What is known about the rules in one slot. */
struct copy {
    uint64_t revision;  /* the slot is known to have at least this revision */
    bool has_open_call; /* a call to the slot has not ended yet */
    struct owed owed;   /* since when the slot has lacked the newest revision */
};

struct rule_copies {
    struct blob *command; /* owned; NULL: there never was a rule */
    uint64_t revision;    /* of the rules in `command` */
    struct copy *slots;   /* owned */
    slot_id next_slot;    /* the slot that is considered next */
    uint32_t open_count;  /* number of calls that have not ended */

    raft_index read_index; /* what slot 0 had applied when its rules were last read */
    struct reads_gate gate;
};

struct copy_call {
    struct node_call call;
    struct rule_copies *copies;
    uint64_t revision;
};

/* Sets the rules that all slots must have, unless this revision is known already. */
static void set_rules(struct rule_copies *copies, const struct retention_rules *rules)
{
    if (rules->revision <= copies->revision)
        return;

    blob_unref(copies->command);
    copies->command = command_encode(&(struct command){.kind = COMMAND_RULES, .rules = {*rules, .is_copy = true}});
    copies->revision = copies->slots[0].revision = rules->revision;
}

static void prefetch_rules(struct node *node, slot_id slot, uint64_t unused)
{
    (void)unused;
    struct arena arena;
    arena_init(&arena);
    enum err err = msg_get_rules(node->msg, slot, /* query */ NULL, &arena, &(struct msg_rules){0}, /* why */ NULL);
    (void)err; /* read_rules repeats the read, and reports the error */
    arena_done(&arena);
}

/* Reads the rules of slot 0, if it has applied entries since the last read. */
static void read_rules(struct node *node, struct rule_copies *copies)
{
    struct group *group = &node->groups[0];
    if (group->applied == copies->read_index || !replica_may(group, REPLICA_READ) ||
        !reads_are_ready(&copies->gate, group, prefetch_rules, /* arg */ 0))
        return;

    struct arena arena;
    struct msg_rules found;
    struct why why = {0};
    arena_init(&arena);
    enum err err = msg_get_rules(node->msg, group->slot, /* query */ NULL, &arena, &found, &why);
    if (err == OK) {
        set_rules(copies, &found.rules);
        copies->read_index = group->applied;
    } else if (err == ERR_CORRUPT) {
        damage_found(node, group->slot);
    } else {
        node_fail(node, err, why.text);
    }
    arena_done(&arena);
}

/* Records the outcome of a call, and frees it. If the copy was not applied, rule_copies_each_second sends it again. */
static void end_call(struct copy_call *sent, bool is_applied)
{
    struct copy *copy = &sent->copies->slots[sent->call.slot];
    if (is_applied) {
        copy->revision = sent->revision;
        copy->owed.blocked_by = NULL;
    }

    copy->has_open_call = false;
    sent->copies->open_count--;
    free(sent);
}

static void on_done(struct node_call *call, void *arg)
{
    node_call_free_result(call);
    end_call(arg, call->err == OK);
}

/* Starts a call that has the slot apply a copy of the newest rules. */
static void send_copy(struct node *node, struct rule_copies *copies, slot_id slot)
{
    struct copy_call *sent = alloc_zero(sizeof(*sent));
    sent->copies = copies;
    sent->revision = copies->revision;
    sent->call = (struct node_call){.kind = NODE_CALL_COMMAND,
                                    .slot = slot,
                                    /* Copy the command, because the call modifies it. */
                                    .command = blob_copy(blob_bytes(copies->command)),
                                    .deadline_ms = node->now_ms + CALL_MS,
                                    .on_done = on_done,
                                    .arg = sent};

    copies->slots[slot].has_open_call = true;
    copies->open_count++;
    if (node_submit(node, &sent->call, /* why */ NULL) != OK)
        end_call(sent, /* is_applied */ false);
}

void rule_copies_each_second(struct node *node)
{
    struct rule_copies *copies = node->upkeep->rule_copies;
    bool is_leader = node->groups[0].role == RAFT_LEADER;
    if (is_leader && node->groups_count > 1)
        read_rules(node, copies);

    for (uint32_t i = 0; i < node->groups_count; i++) {
        bool is_owed = is_leader && copies->slots[i].revision < copies->revision;
        owed_set(&copies->slots[i].owed, node->now_ms, is_owed ? "rules_missing" : NULL);
    }

    if (!is_leader)
        return;

    /* Send at most CALLS_MAX copies each second, and have at most that many unanswered. next_slot remembers where the
     * loop has stopped, so that every slot gets its turn. */
    uint32_t begun = 0;
    for (uint32_t i = 0; i < node->groups_count; i++) {
        if (begun >= CALLS_MAX || copies->open_count >= CALLS_MAX)
            return;

        const struct copy *copy = &copies->slots[copies->next_slot];
        if (copy->revision < copies->revision && !copy->has_open_call) {
            send_copy(node, copies, copies->next_slot);
            begun++;
        }
        copies->next_slot = (copies->next_slot + 1) % node->groups_count;
    }
}

void rule_copies_offer(const struct node *node, struct node_metrics *ret)
{
    for (uint32_t i = 0; i < node->groups_count; i++)
        overdue_offer_owed(ret, NODE_WORK_EXPIRY, (int32_t)i, &node->upkeep->rule_copies->slots[i].owed, node->now_ms);
}

struct rule_copies *rule_copies_new(uint32_t slots)
{
    struct rule_copies *copies = alloc_zero(sizeof(*copies));
    copies->slots = alloc_array(slots, sizeof(*copies->slots));
    return copies;
}

void rule_copies_free(struct rule_copies *copies)
{
    assert(copies->open_count == 0);
    blob_unref(copies->command);
    free(copies->slots);
    free(copies);
}
