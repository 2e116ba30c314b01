/* SPDX-License-Identifier: Apache-2.0 */
/* Decides which cluster may go on serving when a restore has made two clusters from one. ../README.md has the rules, in
 * "When a restored cluster meets the old one".
 *
 * "A stops B" always means that B stops itself. It then refuses all requests, keeps all its data, and raises the alarm
 * cluster_replaced. The stop outlasts a restart. B serves again only when an operator clears the alarm, which is
 * refused while the other cluster serves.
 *
 * Anyone can connect to a node, so B normally believes only what it finds at the address of one of its members. For
 * that reason a restore on a spare machine is harmless. The exception is a restored node that is alone: it connects to
 * no one, and so must believe the nodes that connect to it. */
#include <stdio.h>

#include "node/disk/disk.h"
#include "node/health/alarm.h"
#include "node/members/state.h"
#include "sys/log.h"

enum {
    GONE_MS = 6000, /* nodes connect again at least every 2 s; after this silence, the other side counts as gone */
    /* A node is living when it has served for this long, and until it has not for this long. The first lets a node that
     * returns reach all its members, also with slow DNS. The second outlasts an election. */
    LIVING_MS = 10000
};

/* ---- the standing of this node --------------------------------------------------------------- */

bool restored_is_alone(const struct node *node)
{
    return node->is_restored && table_count_live(&node->membership->table) == 1;
}

/* Whether this node has served with a majority for at least LIVING_MS, and last did so less than LIVING_MS ago. */
static bool is_living(const struct node *node)
{
    const struct restored *restored = &node->membership->restored;
    bool has_served_long = restored->served_until_ms - restored->served_since_ms >= LIVING_MS;
    bool has_served_lately = node->now_ms - restored->served_until_ms < LIVING_MS;
    return !restored->is_stopped && has_served_long && has_served_lately;
}

struct cluster_standing node_standing(const struct node *node)
{
    return (struct cluster_standing){.is_stopped = node->membership->restored.is_stopped,
                                     .is_alone = table_count_live(&node->membership->table) == 1,
                                     .is_living = is_living(node)};
}

/* Whether this node serves with a majority, which makes it living. Three things must hold: this node does not refuse
 * all requests, a majority of the members is connected, and some slot has a leader. Connections alone prove nothing,
 * because stopped nodes stay connected. Nor does a leader: only the replicas of one slot elect it, and they may be a
 * minority of a large cluster. */
static bool serves_with_majority(const struct node *node)
{
    uint32_t up = 0; /* the peers include this node */
    for (uint32_t i = 0; i < node->peers_count; i++)
        up += node_peer_is_up(node, node->peers[i].member.id);
    if (node_rejection(node) != OK || up <= table_count_live(&node->membership->table) / 2)
        return false;

    for (uint32_t i = 0; i < node->groups_count; i++)
        if (node->groups[i].leader != 0)
            return true;
    return false;
}

/* Extends the current period of service, for is_living. After a gap of LIVING_MS, a new period begins. */
static void extend_service_period(struct node *node)
{
    struct restored *restored = &node->membership->restored;
    if (!serves_with_majority(node))
        return;
    if (restored->served_until_ms == 0 || node->now_ms - restored->served_until_ms >= LIVING_MS)
        restored->served_since_ms = node->now_ms;
    restored->served_until_ms = node->now_ms;
}

/* ---- giving way ------------------------------------------------------------------------------ */

/* Makes this node refuse all requests in favour of the cluster of the node `name`, and raises the alarm that asks the
 * operator to choose a cluster. */
static void stop_serving(struct node *node, struct bytes name)
{
    char text[NODE_ALARM_DETAIL_BYTES];
    node->membership->restored.is_stopped = true;
    rejection_update(node);

    (void)snprintf(text, sizeof(text),
                   "a restore has made two clusters, and this node has stopped for that of node %.*s. Each may have "
                   "writes and deletes that the other lacks. To keep the other one, stop this node, move its data "
                   "directory aside, and start it empty. To keep this one, stop all nodes of the other, wait 10 s, and "
                   "run 'lethectl alarm clear %u-cluster_replaced' against this node",
                   (int)MIN(name.len, NAME_SIZE - 1), (const char *)name.data, (unsigned)node->options.id);
    alarm_hold(node, NODE_ALARM_CLUSTER_REPLACED, "%s", text);
    log_error("node", "another cluster serves in place of this one, refusing all requests", "detail=%s",
              LOG_QUOTED(text));
}

/* Stops this node for the cluster of the node `name`, durably. Call it whenever that node is met. */
static void give_way(struct node *node, const char *name)
{
    /* While is_rival_serving is set, an operator cannot end the stop, because both clusters would then serve.
     * restored_tick clears the flag GONE_MS after rival_met_ms. */
    struct restored *restored = &node->membership->restored;
    restored->rival_met_ms = node->now_ms;
    atomic_store(&node->is_rival_serving, true);
    if (restored->is_stopped)
        return;

    stop_serving(node, bytes_of_string(name));
    store_put_slot_value(disk_write_batch(node), /* slot */ 0, STORE_SLOT_SUCCESSOR, bytes_of_string(name));
    disk_want_sync(node);
}

/* Whether this node must stop for a relative with this identity and standing. The later cluster wins, because an
 * operator has begun it with all its nodes. But a single node may have been restored by mistake, so it loses to a
 * living one. */
static bool must_stop_for(const struct node *node, const struct cluster_identity *identity,
                          struct cluster_standing theirs)
{
    if (theirs.is_stopped)
        return false;
    if (cluster_identity_is_later(identity, node_identity(node)))
        return !(theirs.is_alone && is_living(node));
    return restored_is_alone(node) && theirs.is_living;
}

void restored_found_relative(struct node *node, const struct node_member *member,
                             const struct cluster_identity *identity, struct cluster_standing standing)
{
    if (must_stop_for(node, identity, standing))
        give_way(node, member->name);
}

void node_met_relative(struct node *node, node_id id, const struct cluster_identity *identity,
                       struct cluster_standing standing)
{
    ASSERT_THREAD(&node->loop);
    const struct peer *peer = node_find_peer(node, id);
    if (peer != NULL)
        restored_found_relative(node, &peer->member, identity, standing);
}

void restored_inbound_relative(struct node *node, const char *name, struct cluster_standing standing)
{
    /* A blank node stops too, so that it begins no cluster if it is the first to start after a power cut. */
    if (restored_is_alone(node) && (members_is_blank(node) || standing.is_living))
        give_way(node, name);
}

/* Lets a stopped node serve again once an operator has cleared the alarm cluster_replaced. */
static void resume_if_alarm_cleared(struct node *node)
{
    struct restored *restored = &node->membership->restored;
    if (!restored->is_stopped || alarm_is_raised(node, NODE_ALARM_CLUSTER_REPLACED))
        return;

    restored->is_stopped = false;
    store_put_slot_value(disk_write_batch(node), /* slot */ 0, STORE_SLOT_SUCCESSOR, BYTES_NONE);
    disk_want_sync(node);
    rejection_update(node);

    log_warn("node", "an operator has chosen this cluster over the other one, serving again", "identity=%s",
             LOG_QUOTED(cluster_identity_text(node_identity(node)).text));
}

/* ---- start and ticks ------------------------------------------------------------------------- */

enum err restored_boot(struct node *node, struct why *why)
{
    struct store_value value;
    struct bytes name;
    store_value_init(&value);
    enum err err =
        store_get_slot_value(node->store, /* snapshot */ NULL, /* slot */ 0, STORE_SLOT_SUCCESSOR, &value, &name);
    if (err == OK)
        stop_serving(node, name);
    store_value_done(&value);

    if (err == OK || err == ERR_NOT_FOUND)
        return OK;
    return why_set(why, err, "cannot read whether this node has stopped for another cluster: %s", err_sentence(err));
}

void restored_tick(struct node *node)
{
    extend_service_period(node);

    if (node->now_ms - node->membership->restored.rival_met_ms >= GONE_MS)
        atomic_store(&node->is_rival_serving, false);
    resume_if_alarm_cleared(node);
}
