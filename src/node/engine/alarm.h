/* SPDX-License-Identifier: Apache-2.0 */
/* Raising and ending alarms; operations.h has what clients see of them. Private to the module.
 * Thread: any, unless a comment says otherwise. */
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
/* If the alarm is raised already, counts once more and replaces the detail. */
void alarm_raise(struct node *node, enum node_alarm_kind kind, const char *format, ...) PRINTF_LIKE(3, 4);
/* Likewise, for a condition that is looked at again and again: it counts once. */
void alarm_hold(struct node *node, enum node_alarm_kind kind, const char *format, ...) PRINTF_LIKE(3, 4);
bool alarm_is_raised(struct node *node, enum node_alarm_kind kind);
/* Only a kind that ends with its condition */
void alarm_end(struct node *node, enum node_alarm_kind kind);
/* Saves the alarms if they have changed. Thread: disk, or loop when the node fails */
void alarm_save(struct node *node);

#endif
