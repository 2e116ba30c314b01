/* SPDX-License-Identifier: Apache-2.0 */
/* Private to the module: chooses the target that leads a channel's slot, so that no node has to forward the request.
 *
 * Replies say which node a target is, and which node leads the slot (docs/reference/api.md, "Choose a node"). These
 * are only hints: any target answers any request. A target that has failed gets no request because of a hint. A
 * thread, the watcher, asks each quiet target whether it is alive, so that clients need not wait for a frozen leader.
 *
 * Thread: any. */
#ifndef LOAD_LEADERS_H
#define LOAD_LEADERS_H

#include "load/options.h"
#include "load/reply.h"

struct leaders;

/* Starts the watcher. options must outlive *ret. Errors: those of thread_start */
MUST_USE enum err leaders_start(const struct bench_options *options, struct leaders **ret);
void leaders_stop(struct leaders *leaders); /* may be NULL */

/* Returns the index of the target for a request to a channel. Returns `home` if no better target is known. */
size_t leaders_choose(struct leaders *leaders, struct bytes channel_id, size_t home);
/* Learns from a target's reply. channel_id is empty if the request had no channel in its path. */
void leaders_note_reply(struct leaders *leaders, size_t target, struct bytes channel_id, const struct reply *reply);
/* Avoids a target whose connection broke, until it answers again. */
void leaders_note_failure(struct leaders *leaders, size_t target);
/* Returns whether the target answers neither the clients nor the watcher. */
bool leaders_is_silent(struct leaders *leaders, size_t target);

#endif
