/* SPDX-License-Identifier: Apache-2.0 */
/* Asks another replica, the *witness*, whether a delete job has left anything in its slot. A leader that has lost a row
 * finds less than there is, and cannot notice that by itself. Thread: loop. */
#ifndef NODE_WITNESS_H
#define NODE_WITNESS_H

#include "node/node.h"

struct group;

enum witness_answer {
    WITNESS_NONE,    /* no other replica has answered; ask again later */
    WITNESS_CLEAN,   /* it has found nothing in the rows that it has read */
    WITNESS_LEFTOVER /* it has a message that the job must delete, or a channel that it must forget */
};

/* `found` says where the search continues after WITNESS_CLEAN. It is valid during the call. */
typedef void witness_done(struct group *group, enum witness_answer answer, const struct msg_selected *found);

/* One question at a time. All zero is a valid start; the members are private. */
struct witness {
    struct group *group; /* NULL: no question is open */
    witness_done *on_done;
    node_id failed; /* the last node that has not answered */
    struct node_call call;
    struct msg_query query;
    struct arena arena;
};

/* Whether the slot has another voter. */
bool witness_exists(const struct group *group);
/* Asks for one step of a job's search, which `step` describes; it is copied. forgets: the job also forgets channels.
 * on_done runs once, possibly before this function returns. This node must lead the slot. */
void witness_ask(struct witness *witness, struct group *group, const struct msg_selection_query *step, bool forgets,
                 witness_done *on_done);

static inline bool witness_is_asked(const struct witness *witness)
{
    return witness->group != NULL;
}

#endif
