/* SPDX-License-Identifier: Apache-2.0 */
/* Extends the marks of an erasure (msg/marks.h) over a message that is newer than the job's beginning in slot 0.
 * Thread: loop. */
#ifndef NODE_EXTENSION_H
#define NODE_EXTENSION_H

#include "node/node.h"

struct group;
struct extension;

/* is_stored: slot 0 has applied the extension. */
typedef void extension_done(struct group *group, const struct extension *extension, bool is_stored);

/* One call at a time. All zero is a valid start. */
struct extension {
    struct group *group;    /* NULL: no call is open */
    raft_index begin_index; /* of the job in this slot */
    uint64_t last_ms;       /* the time of the message */
    extension_done *on_done;
    struct node_call call;
};

/* on_done runs once, possibly before this function returns. */
void extension_send(struct extension *extension, struct group *group, const struct msg_delete_job *job,
                    uint64_t last_ms, extension_done *on_done);

static inline bool extension_is_open(const struct extension *extension)
{
    return extension->group != NULL;
}

#endif
