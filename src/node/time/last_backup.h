/* SPDX-License-Identifier: Apache-2.0 */
/* When the last backup and the last full backup of the cluster ended. operations.h has the functions for other
 * modules. Private to the module. Thread: loop. */
#ifndef NODE_LAST_BACKUP_H
#define NODE_LAST_BACKUP_H

#include "node/node.h"

void last_backup_new(struct node *node);
void last_backup_free(struct node *node); /* the disk batches must be freed first */
/* Reads the stored times. Errors: ERR_DISK_FAILED */
MUST_USE enum err last_backup_boot(struct node *node, struct why *why);
/* Records the end of a backup that a client or another member has reported, unless a later one is known, or this
 * node is in no cluster yet. ended_ms 0: none. */
void last_backup_hear(struct node *node, enum node_backup_kind kind, uint64_t ended_ms);
/* Call it in each turn of the loop. Starts to store the times if they have changed. */
void last_backup_turn(struct node *node);

#endif
