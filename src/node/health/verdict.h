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
    VERDICT_HARM_MS = 100,        /* a node with a shorter delay still serves its own clients well */
    VERDICT_REPORT_AGE_MS = 1000, /* the report of a peer that answers is normally no older */

    /* A node that does no more than this in a second exhausts no machine, so its work explains no delay. */
    VERDICT_LIGHT_CPU_MS = 50,
    VERDICT_LIGHT_KIB = 512, /* in each direction of the network */
    VERDICT_BURST_KIB = 64,  /* sent at once, this takes VERDICT_MARGIN_MS at 25 Mbit/s */
};

/* Who should rather lead: a node gives way to a voter with a lower number. FITNESS_CUT is added for each cut
 * link, so the voter that reaches most nodes leads, and the verdict decides among equals. The numbers are sent to
 * peers. */
enum fitness {
    FITNESS_WELL,
    FITNESS_SLOWER, /* no fault: the node only leads nothing */
    FITNESS_BAD_LINK,
    FITNESS_SLOW,
    FITNESS_CUT,
    FITNESS_UNWILLING = UINT8_MAX
};

struct observed_peer {
    node_id id;
    struct frame_delay pings; /* from this node to the peer */
    uint16_t steady_ms;       /* the shortest of the last few of those pings */
    uint16_t distance_ms;     /* the shortest of those pings since this node started */
    bool is_slow;             /* by its own verdict */
    bool answers;
    const struct frame_health *report; /* its last one; borrowed. NULL: it has never answered */
};

struct observations {
    node_id self;
    bool has_zone; /* the operator has said where this node is, so it may be far from the others on purpose */
    struct node_verdict in_force;
    uint32_t hung_ms;                             /* for how long a read or write has hung; 0: none hangs */
    uint16_t syncs_ms, reads_ms, pauses_ms;       /* lower bounds */
    struct frame_health own;                      /* this node's report, without the links */
    struct observed_peer peers[NODE_MEMBERS_MAX]; /* all other members, also those that are down */
    uint32_t peers_count;
};

struct node_verdict verdict_of(const struct observations *seen);

/* Returns the fitness that follows from a verdict, without its cut links. */
enum fitness verdict_fitness(const struct node_verdict *verdict);

/* Writes the reason of a verdict, such as "syncs take 480 ms, 2 ms on the others". */
void verdict_describe(const struct node_verdict *verdict, char *ret_text, size_t size);

#endif
