/* SPDX-License-Identifier: Apache-2.0 */
/* The job of node_start_compaction: RocksDB rewrites this node's tables. Thread: loop. */
#ifndef NODE_COMPACTION_H
#define NODE_COMPACTION_H

struct node;
struct compaction;

struct compaction *compaction_new(void);
void compaction_free(struct compaction *compaction); /* no family may be with the background thread */
void compaction_turn(struct node *node);             /* each turn: starts a queued job */

#endif
