/* SPDX-License-Identifier: Apache-2.0 */
/* Finds the retention rules for a new cluster. Thread: one at a time. */
#ifndef RESCUE_RULES_H
#define RESCUE_RULES_H

#include "rescue/journal.h"
#include "rescue/rescue.h"

/* Returns the newest rules of the journal, and of all slots and logs of the sources, as a revision above all of theirs.
 * It is 0 if there never was a rule. The result is in arena, or borrows from the journal. */
MUST_USE enum err rules_find_newest(const struct rescue_options *options, const struct journal *journal,
                                    struct arena *arena, struct retention_rules *ret, struct why *why);

#endif
