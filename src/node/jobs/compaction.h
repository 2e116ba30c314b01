/* SPDX-License-Identifier: Apache-2.0 */
/* The job of node_start_compaction: RocksDB rewrites this node's SST files. Thread: loop. */
#ifndef NODE_COMPACTION_H
#define NODE_COMPACTION_H

struct node;
struct compaction;

struct compaction *compaction_new(void);
void compaction_free(struct compaction *compaction); /* the background thread must be idle */
void compaction_turn(struct node *node);             /* each turn: starts a queued job */

#endif
