/* SPDX-License-Identifier: Apache-2.0 */
/* Slot 0 decides about the retention rules. The request that changes them also sends a copy to every other slot, but it
 * can fail or end before that. So the leader of slot 0 sends copies, too, until every slot has applied one. A copy that
 * is not newer changes nothing.
 *
 * The rules have the time of the last restore, by the clock of the machine that made it. If that is in the future, no
 * channel would be idle until then. The restore is over, so the leader of slot 0 replaces it with the present time.
 * But the present clock may be the wrong one. A correction of up to TIME_GAP_MS can count as time that has passed, and
 * would make channels idle early, so a difference of that size stays. */
#include <stdlib.h>

#include "base/alloc.h"
#include "node/calls/calls.h"
#include "node/engine/cluster_time.h"
#include "node/upkeep/state.h"
#include "wire/command.h"

enum { CALLS_MAX = 64, CALL_MS = 2000 };

struct copy {
    uint64_t revision; /* the slot has this one, or a later one */
    bool is_open;
    struct owed owed;
};

struct rule_copies {
    struct blob *command; /* owned; NULL: there never was a rule */
    uint64_t revision, restored_ms;
    struct copy *slots; /* owned */
    slot_id next;
    uint32_t open;
};

struct sent {
    struct node_call call;
    struct rule_copies *copies;
    uint64_t revision;
};

void rule_copies_set(struct node *node, const struct retention_rules *rules)
{
    struct rule_copies *copies = node->upkeep->rule_copies;
    if (rules->revision <= copies->revision)
        return;
    blob_unref(copies->command);
    copies->command = command_encode(&(struct command){.kind = COMMAND_RULES, .rules = {*rules, .is_copy = true}});
    copies->revision = copies->slots[0].revision = rules->revision;
    copies->restored_ms = rules->restored_ms;
}

static void end_call(struct sent *sent, bool is_applied)
{
    struct copy *copy = &sent->copies->slots[sent->call.slot];
    if (is_applied) {
        copy->revision = sent->revision;
        copy->owed.blocked_by = NULL;
    }
    copy->is_open = false;
    sent->copies->open--;
    free(sent);
}

static void on_done(struct node_call *call, void *arg)
{
    node_call_free_result(call);
    end_call(arg, call->err == OK);
}

static void send_copy(struct node *node, struct rule_copies *copies, slot_id slot)
{
    struct sent *sent = alloc_zero(sizeof(*sent));
    sent->copies = copies;
    sent->revision = copies->revision;
    sent->call = (struct node_call){.kind = NODE_CALL_COMMAND,
                                    .slot = slot,
                                    .command = blob_copy(blob_bytes(copies->command)), /* its time is set in place */
                                    .deadline_ms = node->now_ms + CALL_MS,
                                    .on_done = on_done,
                                    .arg = sent};
    copies->slots[slot].is_open = true;
    copies->open++;
    if (node_submit(node, &sent->call, NULL) != OK)
        end_call(sent, false);
}

/* Like any change, it has no effect if another one comes first. */
static void correct_restore(struct node *node, const struct rule_copies *copies)
{
    struct command command;
    struct raft_pos pos;
    enum err err = command_decode(blob_bytes(copies->command), &node->scratch, &command, NULL);
    assert(err == OK);
    command.rules.is_copy = false;
    command.rules.rules.revision++;
    command.rules.rules.restored_ms = node_time_ms(node);
    if (command_check(&command, NULL) == OK)
        (void)route_propose_own(&node->groups[0], &command, &pos); /* refused: again in a second */
}

void rule_copies_second(struct node *node)
{
    struct rule_copies *copies = node->upkeep->rule_copies;
    bool is_leader = node->groups[0].role == RAFT_LEADER && !MUTANT(rules_stay_half_set);
    if (is_leader && copies->restored_ms > node_time_ms(node) + TIME_GAP_MS && !replica_is_halted(&node->groups[0]))
        correct_restore(node, copies);
    for (uint32_t i = 0; i < node->groups_count; i++) {
        bool is_owed = is_leader && copies->slots[i].revision < copies->revision;
        owed_set(&copies->slots[i].owed, node->now_ms, is_owed ? "rules_missing" : NULL);
    }
    for (uint32_t i = 0, begun = 0; is_leader && i < node->groups_count && MAX(begun, copies->open) < CALLS_MAX; i++) {
        const struct copy *copy = &copies->slots[copies->next];
        if (copy->revision < copies->revision && !copy->is_open) {
            send_copy(node, copies, copies->next);
            begun++;
        }
        copies->next = (copies->next + 1) % node->groups_count;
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
    assert(copies->open == 0);
    blob_unref(copies->command);
    free(copies->slots);
    free(copies);
}
