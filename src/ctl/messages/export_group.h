/* SPDX-License-Identifier: Apache-2.0 */
/* Reads a group of small channels with one request, for `export --all`. A request for each would cost several times as
 * much as their messages. Thread: one. */
#ifndef CTL_EXPORT_GROUP_H
#define CTL_EXPORT_GROUP_H

#include "client/json.h"
#include "ctl/common/command.h"

/* Zeroed: empty. */
struct export_group {
    json_t *listed; /* owned; items of the reply to /v1/channels, in their order */
    uint64_t bytes; /* about what the small ones among them will take in a reply */
};

/* Gets a listed channel. `whole` has all its "messages" and its "last_seq", and each other seq is deleted. If that is
 * not certain, `whole` is NULL, and the channel must be read page by page. Returns an exit code. */
typedef int export_group_visitor(const json_t *listed, const struct jvalue *whole, void *arg);

/* Adds a channel, and returns whether the group is now full. */
bool export_group_add(struct export_group *group, const json_t *listed);
/* Reads the small channels of the group, visits all in their order, and empties the group. Prints errors, and returns
 * an exit code. */
int export_group_visit(struct ctl *ctl, struct export_group *group, export_group_visitor *visit, void *arg);
void export_group_done(struct export_group *group); /* empties the group */

#endif
