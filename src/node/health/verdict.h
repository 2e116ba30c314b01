/* SPDX-License-Identifier: Apache-2.0 */
/* The rule that says whether a node is degraded (../README.md, "How a node finds that it is degraded"). It is a pure
 * function of what the node and its peers have measured. Private to the module. Thread: any. */
#ifndef NODE_VERDICT_H
#define NODE_VERDICT_H

#include "node/node.h"
#include "wire/frame.h"

enum {
    VERDICT_FACTOR = 3,           /* a delay is slow if it is more than this many times as long as another, */
    VERDICT_MARGIN_MS = 20,       /* and longer by more than this */
    VERDICT_PAUSES_MS = 150,      /* shorter pauses in a second delay too few requests to matter */
    VERDICT_REPORT_AGE_MS = 1000, /* the report of a peer that answers is normally no older */
};

struct observed_peer {
    node_id id;
    struct frame_delay pings; /* from this node to the peer */
    uint16_t distance_ms;     /* the shortest of those pings since this node started */
    bool is_slow;             /* by its own verdict */
    /* What the peer has measured; borrowed. NULL: it does not answer, so its last report may be out of date */
    const struct frame_health *report;
};

struct observations {
    node_id self;
    bool has_zone;    /* the operator has said where this node is, so it may be far from the others on purpose */
    uint32_t hung_ms; /* for how long a read or write has hung; 0: none hangs */
    struct frame_delay syncs, reads, pauses;
    struct observed_peer peers[NODE_MEMBERS_MAX]; /* all other members, also those that are down */
    uint32_t peers_count;
};

struct node_verdict verdict_of(const struct observations *seen);

/* Writes the reason of a verdict, such as "syncs take 480 ms, 2 ms on the others". */
void verdict_describe(const struct node_verdict *verdict, char *ret_text, size_t size);

#endif
