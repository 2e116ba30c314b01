/* SPDX-License-Identifier: Apache-2.0 */
/* The nodes of the cluster as this node knows them. Private to the module. Thread: loop; other
 * threads may read node->peers under view_lock. */
#ifndef NODE_PEERS_H
#define NODE_PEERS_H

#include "node/driver.h"
#include "wire/members.h"

struct group;

/* One node of the cluster; this node has one too. */
struct peer {
    struct node_member member;
    uint64_t contact_ms; /* last packet or link event; 0: never */
    uint64_t up_ms;      /* it has been heard from without a break since then; 0: it is down */
    bool lost;           /* its link broke */
    /* cluster_time.c: its wall clock less this node's boot clock, and when it told it; 0: never */
    int64_t clock_ms;
    uint64_t clock_heard_ms;
    uint64_t trusted_ms; /* its trusted time then */

    /* by the member table */
    uint8_t state; /* enum members_state */
    bool learner;
    bool is_awaited; /* it was added, and has not connected yet */
    char zone[MEMBERS_ZONE_MAX_BYTES + 1];
    uint32_t slots; /* that it should hold */

    /* as it reported itself */
    uint64_t incarnation;
    uint32_t feature_level;
    char version[32], said_zone[MEMBERS_ZONE_MAX_BYTES + 1];
    char refusal[256]; /* why a link to it was refused; "": it was not */
};

struct peer *node_find_peer(const struct node *node, node_id id); /* NULL: not a member */
/* Heard from within NODE_PEER_SILENT_MS. This node itself is always up. peer_is_up: Thread: any,
 * under view_lock */
bool node_peer_is_up(const struct node *node, node_id id);
bool peer_is_up(const struct node *node, const struct peer *peer, uint64_t now_ms);

/* Writes the ids of the nodes that are down, like "2, 3"; "none" if all are up. Thread: any, under
 * view_lock */
void peers_list_down(const struct node *node, uint64_t now_ms, char *ret_text, size_t size);

void peers_heard(struct node *node, node_id id); /* something arrived from it */
void peers_lost(struct node *node, node_id id);  /* its link broke */
/* Each second: nodes that share no slot exchange no packets, but their links report when they last
 * heard something. */
void peers_second(struct node *node);
void peers_greeted(struct node *node, struct peer *peer, const struct node_peer_hello *hello);
void peers_refused(struct node *node, struct peer *peer, const char *text); /* a handshake failed */

/* The node to ask about a slot that this node does not lead: its leader, as far as this node knows,
 * else any member that is up. 0: none is known. */
node_id group_route(const struct group *group);

#endif
