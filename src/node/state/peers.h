/* SPDX-License-Identifier: Apache-2.0 */
/* The nodes of the cluster as this node knows them. Private to the module. Thread: loop; other
 * threads may read node->peers under view_lock. */
#ifndef NODE_PEERS_H
#define NODE_PEERS_H

#include "node/driver.h"
#include "wire/members.h"

struct group;

/* One node of the cluster. The list includes this node itself. */
struct peer {
    struct node_member member;
    uint64_t contact_ms; /* time of the last packet or link event; 0: never */
    uint64_t up_ms;      /* since when the peer has been up without a break; 0: it is down */
    bool is_link_broken; /* its link broke, and nothing has arrived from it since */
    bool is_unwilling;   /* by its last health report it gives up all its leaderships, as it does when it stops */

    /* From the peer's last report of its clock (time/cluster_time.c) */
    int64_t clock_offset_ms;      /* the peer's wall clock minus this node's boot clock */
    uint64_t clock_heard_ms;      /* boot clock when the report arrived; 0: there was none */
    uint64_t clock_asked_ms;      /* boot clock when this node asked for it */
    uint64_t expiry_ms, floor_ms; /* as in struct frame_clock */

    /* From the member table */
    enum members_state state;
    bool is_awaited; /* the peer was added, and has not connected yet */
    bool has_joined; /* its addition is neither running nor cancelled */
    char zone[MEMBERS_ZONE_MAX_BYTES + 1];

    uint64_t round_trips_ms[2];   /* of the last pings, the newest first; for calls/steps.c */
    uint64_t round_trip_ended_ms; /* of world.boot_ms */

    /* From the peer's handshake */
    uint64_t incarnation;
    uint32_t feature_level;
    char version[32], reported_zone[MEMBERS_ZONE_MAX_BYTES + 1]; /* reported_zone: the zone in its own configuration */
    char refusal[256];      /* why a connection with the peer was refused; "": it was not */
    uint64_t refused_ms;    /* when that was */
    bool has_new_directory; /* this node has refused the peer, which it knows with another data directory */
};

struct peer *node_find_peer(const struct node *node, node_id id); /* NULL: not a member */
/* These two functions return whether the node was heard from within NODE_PEER_SILENT_MS, and its link has not broken
 * since. This node itself is always up. Any thread may call peer_is_up under view_lock. */
bool node_peer_is_up(const struct node *node, node_id id);
bool peer_is_up(const struct node *node, const struct peer *peer, uint64_t now_ms);

/* Writes the ids of the nodes that are down, like "2, 3"; "none" if all are up. Thread: any, under
 * view_lock */
void peers_list_down(const struct node *node, uint64_t now_ms, char *ret_text, size_t size);

/* Returns how many copies each slot should have: the number of replicas, or the number of nodes that can hold one if
 * that is lower. Thread: any, under view_lock */
uint32_t peers_count_wanted_copies(const struct node *node);

void peers_heard(struct node *node, node_id id); /* records that data has arrived from the peer */
void peers_lost(struct node *node, node_id id);  /* records that the link to the peer broke */
/* Asks the network layer when any data last arrived from each peer, and records that as the last contact. Call it in
 * each turn, before calls are routed. Nodes that share no slot may exchange nothing but pings, so any delay here adds
 * to the interval of the pings, and can make a healthy peer seem down. */
void peers_turn(struct node *node);

/* Records what the peer has reported about itself in a successful handshake. */
void peers_greeted(struct node *node, struct peer *peer, const struct node_peer_hello *hello);
/* Records why a handshake has failed. */
void peers_refused(struct node *node, struct peer *peer, bool has_new_directory, const char *text);

/* Returns the node to ask about a slot that this node does not lead. Normally that is the slot's leader. If this node
 * has no replica of the slot and knows no leader that is up and willing to lead, it chooses a node that is up and
 * should have a replica. Returns 0 if no node is known. */
node_id group_node_to_ask(const struct group *group);

#endif
