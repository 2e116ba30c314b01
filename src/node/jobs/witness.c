/* SPDX-License-Identifier: Apache-2.0 */
/* The question is an ordinary linearizable read, so the witness has applied all that the job has done. */
#include "node/jobs/witness.h"

#include "node/calls/calls.h"
#include "node/state/node_state.h"

enum { ANSWER_MS = 30000 }; /* calls/query.c turns to another node much sooner */

bool witness_exists(const struct group *group)
{
    return !group_is_only_voter(group);
}

/* Returns the other voter that is up and has applied the most; the one that has failed last only if there is no other.
 * 0: none is up. */
static node_id choose_witness(const struct group *group, node_id failed)
{
    struct raft_status status;
    raft_status(group->raft, &status);

    const struct raft_progress_status *best = NULL;
    for (uint32_t i = 0; i < status.peers_count; i++) {
        const struct raft_progress_status *peer = &status.peers[i];
        if (!peer->active || !raft_is_voter(group->raft, peer->peer))
            continue;
        if (best == NULL || best->peer == failed || (peer->peer != failed && peer->applied > best->applied))
            best = peer;
    }
    return best == NULL ? 0 : best->peer;
}

static enum witness_answer read_answer(struct witness *witness, struct msg_answer *ret)
{
    struct node *node = witness->group->node;
    const struct node_call *call = &witness->call;

    /* A replica that cannot be read passes the question to the leader, whose answer proves nothing. */
    bool is_from_other = call->err == OK && call->answer != NULL && call->served_by != node->options.id;
    if (!is_from_other || node_answer(node, call, /* query */ 0, &witness->arena, ret, /* why */ NULL) != OK)
        return WITNESS_NONE;
    return ret->selected.channels_count == 0 ? WITNESS_CLEAN : WITNESS_LEFTOVER;
}

static void call_done(struct node_call *call, void *arg)
{
    struct witness *witness = arg;
    struct msg_answer found = {0};
    enum witness_answer answer = read_answer(witness, &found);
    if (answer == WITNESS_NONE)
        witness->failed = call->priv.forwarded_to;

    witness->on_done(witness->group, answer, &found.selected);
    node_call_free_result(call);
    arena_done(&witness->arena);
    witness->group = NULL;
}

void witness_ask(struct witness *witness, struct group *group, const struct msg_selection_query *step, bool forgets,
                 witness_done *on_done)
{
    assert(!witness_is_asked(witness));
    struct node *node = group->node;
    witness->group = group;
    witness->on_done = on_done;
    arena_init(&witness->arena);

    witness->query = (struct msg_query){.kind = MSG_QUERY_SELECTED, .slot = group->slot, .selected = *step};
    struct msg_selection_query *query = &witness->query.selected;
    fields_keep(&witness->arena, selection_fields(&query->selection));
    query->next.id = arena_copy(&witness->arena, query->next.id);
    query->limit = 1;
    if (forgets)
        query->wants = MSG_SELECTED_LEFTOVERS;

    struct node_call *call = &witness->call;
    *call =
        (struct node_call){.kind = NODE_CALL_READ,
                           .slot = group->slot,
                           .read = {.consistency = NODE_LINEARIZABLE, .queries = &witness->query, .queries_count = 1},
                           .deadline_ms = node->now_ms + ANSWER_MS,
                           .on_done = call_done,
                           .arg = witness,
                           .priv = {.started_us = node_now_us(node), .asked_ms = node->now_ms}};
    waiter_open(node, call);

    node_id to = choose_witness(group, witness->failed);
    if (to == 0 || node->is_ending || !forward_call(group, call, to))
        waiter_finish(node, call, ERR_CLOSED, /* text */ NULL);
}
