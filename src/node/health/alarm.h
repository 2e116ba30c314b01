/* SPDX-License-Identifier: Apache-2.0 */
/* Raises and ends alarms. operations.h has the functions with which clients list and clear them. Private to the
 * module. Thread: any, unless a comment says otherwise. */
#ifndef NODE_ALARM_H
#define NODE_ALARM_H

#include "base/check.h"
#include "node/node.h"
#include "sys/thread.h"

/* The detail of the alarm `corrupt` while node->has_damaged_table is set. */
#define ALARM_DAMAGED_TABLE                                                                                            \
    "a table of the database is damaged: replace this node, or restore a backup if it has the only copy"

void alarm_new(struct node *node);
void alarm_free(struct node *node);
/* Raises the alarm. If it is raised already, increments its count and replaces its detail. */
void alarm_raise(struct node *node, enum node_alarm_kind kind, const char *format, ...) PRINTF_LIKE(3, 4);
/* As alarm_raise, but does not increment the count of a raised alarm, and does not make it survive a restart. Use it
 * for a condition that is checked periodically, and call alarm_end when the condition is over. */
void alarm_hold(struct node *node, enum node_alarm_kind kind, const char *format, ...) PRINTF_LIKE(3, 4);
bool alarm_is_raised(struct node *node, enum node_alarm_kind kind);
bool alarm_is_kept(enum node_alarm_kind kind); /* whether alarm_raise makes this kind survive a restart */
/* Whether alarm_raise has raised an alarm of a kind that stays until an operator clears it. */
bool alarm_is_saved(struct node *node, enum node_alarm_kind kind);
/* Ends an alarm whose condition is over, unless alarm_is_saved. */
void alarm_end(struct node *node, enum node_alarm_kind kind);
/* Makes the alarms durable. Thread: disk. Errors: as node_world.save_alarms */
MUST_USE enum err alarm_save(struct node *node, struct why *why);
/* Saves the alarms if they have changed, and logs a failure. Thread: disk, or loop when the node fails */
void alarm_save_if_changed(struct node *node);

#endif
