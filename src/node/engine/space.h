/* SPDX-License-Identifier: Apache-2.0 */
/* Free space on the disk, and what a node does without it (space.c). Private to the module. Thread:
 * loop, unless a comment says otherwise. */
#ifndef NODE_SPACE_H
#define NODE_SPACE_H

#include "node/driver.h"

struct group;

/* What the disk thread measured. */
struct space_seen {
    uint64_t total_bytes, free_bytes; /* total 0: a store in memory, which has no size */
    uint64_t table_bytes;             /* of the database */
    uint64_t written_bytes;           /* to it, since the start */
    uint64_t spare_bytes;             /* free_bytes without the space of a removed ballast */
    bool is_soft, is_hard;            /* spare_bytes is below the mark */
    bool is_ballast_used;             /* free_bytes is below the hard mark: the space of the ballast is used up */
    bool is_exhausted;                /* no room even for deletes */
    bool is_closed;                   /* nor for those of another leader */
};

void space_new(struct node *node, const struct node_boot *boot);
void space_free(struct node *node);
/* node->options changed */
void space_follow_options(struct node *node, const struct node_options *before);
bool space_is_low(const struct node *node);                          /* below the soft mark. Thread: any */
bool space_refuses_appends(const struct group *group);               /* led here; its disks are full */
bool space_refuses(const struct group *group, struct bytes encoded); /* this command, for that reason */
/* Led here; this disk, or those of most others, have no room even for a command of this kind that stores no message. */
bool space_is_exhausted_for(const struct group *group, uint8_t kind);
bool space_has_share(const struct node *node); /* false: entries have to wait for the next look at the free space */
/* Counts an entry for the log. Not one that was refused: each look tries it again, and it would cause the next look. */
void space_take(struct node *node, uint64_t bytes);
/* Says why space_refuses_appends, and what to do. */
void space_explain(const struct group *group, struct why *why);
uint32_t space_free_mb(const struct node *node);           /* for raft_may_lead: at least 1. Thread: any */
uint64_t space_table_bytes(const struct node *node);       /* as last measured. Thread: any */
uint32_t space_low_mb(const struct node_options *options); /* the soft mark in MiB, rounded up */

void space_look(struct node *node, struct space_seen *ret); /* Thread: disk */
/* Thread: loop. Returns whether entries may have waited for this look, see space_has_share. */
bool space_seen(struct node *node, const struct space_seen *seen);

/* Limits what this node accepts as a follower to the free space. Returns packet, or a shortened
 * copy in *cut, or NULL if it accepts nothing. */
const struct raft_packet *space_admit(struct group *group, const struct raft_packet *packet, struct raft_packet *cut);

#endif
