/* SPDX-License-Identifier: Apache-2.0 */
/* Records the proofs of the slots that this node leads (../README.md, "How a delete is proven").
 *
 * The leader's periodic call and a client's question about a delete are both NODE_CALL_REPLICAS calls, and both can
 * lead to a proof. */
#include <stdlib.h>

#include "base/alloc.h"
#include "base/list.h"
#include "msg/jobs.h"
#include "node/calls/calls.h"
#include "node/erasure/erasure.h"
#include "node/health/fail.h"
#include "node/health/overdue.h"
#include "node/limits.h"
#include "node/state/node_state.h"
#include "node/upkeep/upkeep.h"
#include "wire/command.h"

/* Time for the nodes to answer the periodic call, and for the command to be applied. */
enum { CALL_MS = 5000 };

/* A proof that has waited for digests for this long, and for NODE_DIGEST_ROUNDS more rounds, is overdue. */
enum { DIGEST_WAIT_MS = 60000 };

struct slot_proof {
    struct msg_unproven cached; /* as last read. Its `proven` may be lower than what the slot has recorded */
    raft_term cached_in_term;   /* the term in which `cached` was read; 0: it must be read again */
    struct reads_gate gate;
    struct node_call call; /* the periodic call */
    bool is_calling;
    struct owed digest_wait; /* all nodes have purged a delete, and its proof lacks only their digests */
};

struct proofs {
    struct slot_proof *slots; /* owned; one for each slot */
};

static struct slot_proof *proof_of(const struct group *group)
{
    return &group->node->proofs->slots[group->slot];
}

struct proofs *proofs_new(uint32_t slots)
{
    struct proofs *proofs = alloc_zero(sizeof(*proofs));
    proofs->slots = alloc_array(slots, sizeof(*proofs->slots));
    return proofs;
}

void proofs_free(struct proofs *proofs)
{
    free(proofs->slots);
    free(proofs);
}

void proof_request_reread(struct group *group)
{
    proof_of(group)->cached_in_term = 0;
}

void proof_applied(struct group *group, struct msg_proven proven)
{
    assert_in_tests(proven.purged <= proven.applied);
    proof_of(group)->cached.proven = proven;
    proof_request_reread(group);
}

/* ---- what the answers prove ------------------------------------------------------------------- */

/* Whether the node has answered as a node of the slot's Raft configuration, and not as a former replica. */
static bool has_member(const struct node_admin *answers, node_id id)
{
    for (uint32_t i = 0; i < answers->items_count; i++)
        if (answers->items[i].node == id && !answers->items[i].is_former)
            return true;
    return false;
}

/* Whether the answers cover every node concerned. They do not if the slot has got a new replica since the call began,
 * or if the array of answers is full, so that former replicas may have been left out. */
static bool answers_cover_all_nodes(const struct group *group, const struct node_admin *answers)
{
    node_id members[GROUP_NODES_MAX];
    uint8_t count = group_list_nodes(group, members);
    for (uint8_t i = 0; i < count; i++)
        if (!has_member(answers, members[i]))
            return false;
    return answers->items_count < ARRAY_LEN(answers->items);
}

/* Returns what the nodes' answers prove: the lowest applied, erased and purged index among them.
 *
 * The proof never exceeds asked_index, the log index that the leader has asked about. Suppose that it is 100, and
 * all answers say 120. A former replica is left out of the answers once it has purged up to 100, and it may have got
 * no further. So only 100 is proven. */
static struct command_proof proof_from(const struct group *group, const struct node_admin *answers,
                                       raft_index asked_index)
{
    struct command_proof ret = {.applied = asked_index, .erased = asked_index, .purged = asked_index};

    /* Store the slot's nodes with the proof, so that clients can be told which nodes have purged a delete. */
    node_id members[GROUP_NODES_MAX];
    static_assert((int)GROUP_NODES_MAX <= (int)NODE_SET_MAX, "all members fit");
    for (uint8_t i = 0, count = group_list_nodes(group, members); i < count; i++)
        node_set_add(&ret.replicas, (uint32_t)members[i]);

    for (uint32_t i = 0; i < answers->items_count; i++) {
        ret.applied = MIN(ret.applied, answers->items[i].applied);
        ret.erased = MIN(ret.erased, answers->items[i].purged[PURGE_ERASURES]);
        ret.purged = MIN(ret.purged, answers->items[i].purged[PURGE_ALL]);
    }

    /* A proof must keep the order purged <= erased <= applied. */
    ret.erased = MIN(ret.erased, ret.applied);
    ret.purged = MIN(ret.purged, ret.erased);
    return ret;
}

/* A replica that has lost a row can apply a delete without effect, and then has nothing to purge. Only its digest shows
 * that, so this lowers the proof to what the digests confirm. */
static struct command_proof limit_to_compared(const struct group *group, struct command_proof proof)
{
    if (!group_is_alone(group))
        proof.erased = MIN(proof.erased, group->all_equal_index);
    proof.purged = MIN(proof.purged, proof.erased);
    return proof;
}

/* Whether a proof that advances from old_index to new_index thereby reaches wanted_index. False if wanted_index is 0,
 * which means that nothing is wanted. */
static bool newly_covers(raft_index new_index, raft_index old_index, raft_index wanted_index)
{
    return wanted_index > old_index && wanted_index <= new_index;
}

/* Whether the proof is worth a log entry. For a client's call, it must newly cover the delete that the client has
 * asked about. For the periodic call, it must cover the oldest delete that is not yet proven to be applied, erased
 * or purged. */
static bool proves_something_new(const struct group *group, const struct node_call *call, struct command_proof proof)
{
    const struct msg_unproven *cached = &proof_of(group)->cached;
    bool is_periodic = call == &proof_of(group)->call;
    raft_index to_apply = is_periodic ? cached->unapplied : call->replicas.delete_index;
    raft_index to_erase = is_periodic ? cached->unerased : call->replicas.delete_index;
    raft_index to_purge = is_periodic ? cached->unpurged : call->replicas.delete_index;

    return newly_covers(proof.applied, cached->proven.applied, to_apply) ||
           newly_covers(proof.erased, cached->proven.erased, to_erase) ||
           newly_covers(proof.purged, cached->proven.purged, to_purge);
}

/* Whether the proof covers the oldest delete that is not yet proven to be erased or purged. */
static bool proves_next_purge(const struct msg_unproven *cached, struct command_proof proof)
{
    return newly_covers(proof.erased, cached->proven.erased, cached->unerased) ||
           newly_covers(proof.purged, cached->proven.purged, cached->unpurged);
}

/* Whether the slot should record the proof that the answers to the call give. */
static bool should_record(const struct group *group, const struct node_call *call, struct command_proof proof)
{
    if (raft_role(group->raft) != RAFT_LEADER || raft_current_term(group->raft) != call->priv.term)
        return false;

    /* An incomplete or halted replica could not apply the PROOF command, and in an undecided slot this one may have the
     * wrong rows. */
    if (!replica_is_complete(group) || replica_is_halted(group) || group->is_undecided)
        return false;

    return answers_cover_all_nodes(group, call->admin) && proves_something_new(group, call, proof);
}

/* Asserts that the proof does not claim too much. Its log indexes must exceed neither the index that the leader has
 * asked about (delete_index), nor those that any node has reported (call->admin). proof_from keeps to these limits
 * whatever the nodes answer, so a faulty peer cannot make an assertion fail. */
static void assert_is_proven(struct command_proof proof, const struct node_call *call)
{
    assert(proof.purged <= proof.erased);
    assert(proof.erased <= proof.applied);
    assert(proof.applied <= call->replicas.delete_index);
    for (uint32_t i = 0; i < call->admin->items_count; i++) {
        assert(proof.applied <= call->admin->items[i].applied);
        assert(proof.erased <= call->admin->items[i].purged[PURGE_ERASURES]);
        assert(proof.purged <= call->admin->items[i].purged[PURGE_ALL]);
    }
}

void proof_finish_call(struct group *group, struct node_call *call)
{
    assert(call->kind == NODE_CALL_REPLICAS);
    assert(!call->priv.is_part); /* the call to all nodes, not its copy for one of them */

    struct command_proof answered = proof_from(group, call->admin, call->replicas.delete_index);
    const struct command command = {.kind = COMMAND_PROOF, .proof = limit_to_compared(group, answered)};
    assert_is_proven(command.proof, call);

    struct slot_proof *proof = proof_of(group);
    if (call == &proof->call) {
        bool waits = proves_next_purge(&proof->cached, answered) && !proves_next_purge(&proof->cached, command.proof);
        owed_set(&proof->digest_wait, group->node->now_ms, waits ? "uncompared" : NULL);
    }

    /* If nothing is proposed, the call ends at once. It has not failed: its result is the answers. */
    struct raft_pos pos;
    if (!should_record(group, call, command.proof) || route_propose_own(group, &command, &pos) != OK) {
        waiter_finish(group->node, call, OK, /* error text */ NULL);
        return;
    }

    /* The call ends when the command is applied, so that its caller finds the proof in the slot's rows. */
    list_remove(&call->priv.link); /* from the calls that wait for other nodes */
    call->priv.index = pos.index;
    waiter_add_command(group, call);
}

/* ---- the periodic calls ----------------------------------------------------------------------- */

static void prefetch_unproven(struct node *node, slot_id slot, uint64_t unused)
{
    (void)unused;
    enum err err = msg_find_unproven(node->msg, slot, &(struct msg_unproven){0});
    (void)err;
}

/* Fills proof->cached, the leader's cached copy of the slot's proof and of the oldest deletes that it does not cover.
 * Returns false after a read error, or if the rows must be prefetched first. */
static bool read_unproven(struct group *group, struct slot_proof *proof)
{
    struct msg_unproven found;

    if (proof->cached_in_term == group->term)
        return true;
    if (!reads_are_ready(&proof->gate, group, prefetch_unproven, /* unused arg */ 0))
        return false;

    enum err err = msg_find_unproven(group->node->msg, group->slot, &found);
    if (err == ERR_CORRUPT)
        damage_found(group->node, group->slot);
    else if (err != OK)
        node_fail(group->node, err, "cannot read which deletes are proven");
    if (err != OK)
        return false;

    assert_in_tests(found.proven.purged <= found.proven.applied);
    proof->cached = found;
    proof->cached_in_term = group->term;
    return true;
}

/* Whether it is worth asking all nodes now, because their answers would probably advance the proof. */
static bool is_worth_asking(struct group *group, const struct msg_unproven *cached)
{
    bool may_be_applied = cached->unapplied != 0;

    /* No purge can be proven before this node has done its own. */
    bool is_purged_here = cached->unpurged != 0 && purge_done_through(group, PURGE_ALL) >= cached->unpurged;
    bool is_erased_here = cached->unerased != 0 && purge_done_through(group, PURGE_ERASURES) >= cached->unerased;
    bool may_be_purged = is_purged_here || is_erased_here;

    /* All peers must have got that far too. Raft knows how far each has applied. It does not know how far each has
     * purged, so for a purge it is enough that all are up, and can be asked. */
    struct raft_status status;
    raft_status(group->raft, &status);
    for (uint32_t i = 0; i < status.peers_count; i++) {
        may_be_applied &= status.peers[i].applied >= cached->unapplied;
        may_be_purged &= node_peer_is_up(group->node, status.peers[i].peer);
    }
    return may_be_applied || may_be_purged;
}

/* Ends the periodic call. Errors are ignored, because proofs_each_second tries again. */
static void call_done(struct node_call *call, void *arg)
{
    struct slot_proof *proof = arg;
    assert(call == &proof->call);
    assert(proof->is_calling);
    node_call_free_result(call);
    proof->is_calling = false;
}

/* Starts the periodic call if this node leads the slot, and the call would probably prove something. */
static void prove_slot(struct group *group, struct slot_proof *proof)
{
    bool was_waiting = proof->digest_wait.blocked_by != NULL;
    if (was_waiting && (group->role != RAFT_LEADER || !is_worth_asking(group, &proof->cached)))
        owed_set(&proof->digest_wait, group->node->now_ms, NULL);

    if (group->role != RAFT_LEADER || !replica_is_complete(group) || proof->is_calling)
        return;
    if (!read_unproven(group, proof) || !is_worth_asking(group, &proof->cached))
        return;

    /* Ask about all deletes that this node has applied. proof_finish_call records what the answers prove. */
    proof->call = (struct node_call){.kind = NODE_CALL_REPLICAS,
                                     .slot = group->slot,
                                     .replicas = {.delete_index = group->applied, .is_patient = true},
                                     .deadline_ms = group->node->now_ms + CALL_MS,
                                     .on_done = call_done,
                                     .arg = proof};
    proof->is_calling = true;
    route_call(group->node, &proof->call);
}

void proofs_each_second(struct node *node)
{
    if (node->has_begun_drain || node->is_ending)
        return;
    for (uint32_t i = 0; i < node->groups_count && !node->is_failed; i++)
        prove_slot(&node->groups[i], &node->proofs->slots[i]);
}

void proof_get_overdue(const struct group *group, struct node_metrics *ret)
{
    const struct slot_proof *proof = proof_of(group);

    if (proof->cached.job_waiting_since_ms != 0)
        overdue_offer(ret, NODE_WORK_JOB, (int32_t)group->slot,
                      (int64_t)(node_time_ms(group->node) - proof->cached.job_waiting_since_ms), "replica_behind");

    if (proof->digest_wait.blocked_by != NULL) {
        int64_t round_ms = (int64_t)(group->node->groups_count / NODE_DIGEST_GROUPS + 1) * NODE_SECOND_MS;
        int64_t late_from_ms = proof->digest_wait.since_ms + DIGEST_WAIT_MS + NODE_DIGEST_ROUNDS * round_ms;
        overdue_offer(ret, NODE_WORK_PURGE, (int32_t)group->slot, (int64_t)group->node->now_ms - late_from_ms,
                      proof->digest_wait.blocked_by);
    }
}
