/* SPDX-License-Identifier: Apache-2.0 */
/* What nodes say about the copies of a slot, in their status and in certificates. For on=node and on=founding. */
#ifndef TESTS_SIM_COPIES_H
#define TESTS_SIM_COPIES_H

#include "world.h"

/* Sets of nodes have one bit for each id. */
struct copies {
    uint64_t ever_voters[16]; /* by slot */
    uint64_t saved_keys;      /* of an operator who saves them whenever no change is running */
};

/* I122 and I123. Call it after each turn. */
void check_copies(struct copies *copies, struct machine *machine);
/* Whether enough nodes of the machine's cluster would sign for the slot now. */
bool is_certifiable(const struct machine *machine, slot_id slot);

#endif
