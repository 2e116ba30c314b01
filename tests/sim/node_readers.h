/* SPDX-License-Identifier: Apache-2.0 */
/* Readers that keep copies of the channels a to e, and bring them up to date with MSG_QUERY_CHANGES (I61 to I63). */
#ifndef SIM_NODE_READERS_H
#define SIM_NODE_READERS_H

#include "msg/msg.h"
#include "node_sim.h"

struct readers;
struct op;

struct readers *readers_new(struct world *world);
void readers_free(struct readers *readers);
/* Fills the query of op from the words of a `sync` command. The reader then waits for readers_answered. */
enum step readers_ask(struct readers *readers, struct op *op, const struct words *words);
/* changes: NULL if the op has failed. */
void readers_answered(struct readers *readers, const struct op *op, const struct msg_changes *changes);
/* Each reader syncs completely with a replica of the simulated cluster, which has converged. */
void readers_finish(struct readers *readers);

#endif
