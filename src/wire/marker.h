/* SPDX-License-Identifier: Apache-2.0 */
/* The format of the install marker (STORE_SLOT_INSTALLING). As long as a slot has one, its rows are not a consistent
 * state. The marker has what the Raft core must know after a restart. Thread: any. */
#ifndef WIRE_MARKER_H
#define WIRE_MARKER_H

#include "base/buf.h"
#include "base/why.h"
#include "raft/types.h"

struct marker {
    struct raft_install install;
    raft_term term; /* in which the replica accepted the install */
    node_id from;   /* the leader that sends the install */
};

/* Appends the encoded marker to buf. */
void marker_encode(struct buf *buf, const struct marker *marker);
/* Errors: ERR_CORRUPT  the marker is damaged */
MUST_USE enum err marker_decode(struct bytes bytes, struct marker *ret, struct why *why);

/* Returns the marker for a replica that is removed from this node. It forces a full install if the slot returns. */
struct marker marker_of_removed(const struct raft_config *config);
bool marker_is_removed(const struct marker *marker);

#endif
