/* SPDX-License-Identifier: Apache-2.0 */
/* Checks this node's rows of a slot against their digest, because an erasure or a certificate waits for that.
 * Thread: loop, unless a comment says otherwise. */
#ifndef NODE_SELF_CHECK_H
#define NODE_SELF_CHECK_H

#include "node/node.h"

struct group;
struct msg_check;

struct self_check *self_check_new(uint32_t slots);
void self_check_free(struct self_check *check); /* no background work may be open */
void self_check_end(struct node *node);         /* at shutdown */
void self_check_on_rows_replaced(struct group *group);

/* Whether this replica's rows have matched their digest at this log index or later, and no damage is known. With the
 * index 0, only the latter. If a check can change the answer, starts one: ask again later. */
bool self_check_has_passed(struct group *group, raft_index index);
/* Whether a read, a check or a comparison has found damage that is neither repaired nor refuted. */
bool self_check_knows_of_damage(const struct group *group);
uint64_t self_check_count_passed(const struct node *node); /* since startup */
bool self_check_is_pending(const struct node *node);       /* Thread: any */

/* Returns what is wrong with the rows that msg_recompute has read, or NULL. */
const char *self_check_find_fault(enum err err, const struct why *why, const struct msg_check *found);
/* Raises the alarm for that fault. The replica then signs nothing until it is repaired or has passed a self-check. */
void self_check_report_fault(struct group *group, raft_index index, const char *fault);

#endif
