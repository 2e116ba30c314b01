/* SPDX-License-Identifier: Apache-2.0 */
/* What happens when a restored cluster meets the cluster that it has replaced (cluster_identity_replaces). The old
 * nodes may have been without power during the restore. If they return with a majority, they would serve messages that
 * the new cluster has erased, and acknowledge writes that no one keeps.
 *
 * A node stops serving when it connects to the address of a member, and finds the successor of its cluster there. It
 * stores that, and raises the alarm cluster_replaced. It serves again only when an operator clears the alarm, which is
 * refused while the successor answers.
 *
 * Anyone can connect to a node, so a successor that only calls stops nothing. For the same reason a restore on a spare
 * machine is harmless: no member has its address.
 *
 * The successor has the alarm old_nodes for as long as old nodes call it. */
#include <stdio.h>
#include <string.h>

#include "node/disk/disk.h"
#include "node/health/alarm.h"
#include "node/members/state.h"
#include "sys/log.h"

/* Nodes connect again at least every 2 s. After this silence, the other side counts as gone. */
enum { GONE_MS = 6000, LOG_EVERY_MS = 30000 };

/* ---- the old cluster ------------------------------------------------------------------------- */

static void stop_serving(struct node *node, const char *address)
{
    node->membership->restored.is_replaced = true;
    rejection_update(node);
    alarm_hold(node, NODE_ALARM_CLUSTER_REPLACED,
               "a restored cluster at %.60s has replaced this one: start this node with an empty data directory. To "
               "keep the old cluster instead, stop the restored one, and clear this alarm",
               address);
    log_error("node", "a restore has replaced this cluster, refusing all requests", "successor=%s hint=%s",
              LOG_QUOTED(address),
              LOG_QUOTED("start this node with an empty data directory, or see 'lethectl alarm list'"));
}

void restored_found_successor(struct node *node, const char *address)
{
    struct restored *restored = &node->membership->restored;
    if (members_is_blank(node))
        return;
    restored->successor_ms = node->now_ms;
    atomic_store(&node->meets_successor, true);
    if (restored->is_replaced)
        return;
    stop_serving(node, address);
    store_put_slot_value(disk_batch(node), 0, STORE_SLOT_SUCCESSOR, bytes_of_string(address));
    disk_want_sync(node);
}

static void follow_operator(struct node *node)
{
    struct restored *restored = &node->membership->restored;
    if (!restored->is_replaced || alarm_is_raised(node, NODE_ALARM_CLUSTER_REPLACED))
        return;
    restored->is_replaced = false;
    store_put_slot_value(disk_batch(node), 0, STORE_SLOT_SUCCESSOR, BYTES_NONE);
    disk_want_sync(node);
    rejection_update(node);
    log_warn("node", "an operator has chosen this cluster over the restored one, serving again", "identity=%s",
             LOG_QUOTED(cluster_identity_text(node_identity(node)).text));
}

enum err restored_boot(struct node *node, struct why *why)
{
    struct store_value value;
    struct bytes stored;
    store_value_init(&value);
    enum err err = store_get_slot_value(node->store, NULL, 0, STORE_SLOT_SUCCESSOR, &value, &stored);
    if (err == OK) {
        char address[NODE_ADDRESS_MAX_BYTES];
        (void)snprintf(address, sizeof(address), "%.*s", (int)MIN(stored.len, sizeof(address) - 1),
                       (const char *)stored.data);
        stop_serving(node, address);
    }
    store_value_done(&value);
    if (err == OK || err == ERR_NOT_FOUND)
        return OK;
    return why_set(why, err, "cannot read whether a restore has replaced this cluster: %s", err_sentence(err));
}

/* ---- the new cluster ------------------------------------------------------------------------- */

void restored_called_by_old(struct node *node, const char *name)
{
    struct old_node *nodes = node->membership->restored.old_nodes, *entry = &nodes[0];
    for (size_t i = 1; i < OLD_NODES_MAX && strcmp(entry->name, name) != 0; i++)
        if (strcmp(nodes[i].name, name) == 0 || nodes[i].called_ms < entry->called_ms)
            entry = &nodes[i];
    (void)snprintf(entry->name, sizeof(entry->name), "%s", name);
    entry->called_ms = node->now_ms;
}

static void report_old_nodes(struct node *node)
{
    const struct old_node *nodes = node->membership->restored.old_nodes;
    struct buf names = BUF_INIT;
    for (size_t i = 0; i < OLD_NODES_MAX; i++)
        if (nodes[i].name[0] != 0 && node->now_ms - nodes[i].called_ms < GONE_MS)
            buf_printf(&names, "%s%s", names.len == 0 ? "" : ", ", nodes[i].name);
    if (names.len == 0) {
        alarm_end(node, NODE_ALARM_OLD_NODES);
        return;
    }
    alarm_hold(node, NODE_ALARM_OLD_NODES,
               "nodes with data from before the restore are running, and no delete reaches them: start them with "
               "empty data directories. Their names: %s",
               buf_string(&names));
    log_every(LOG_EVERY_MS, LOG_LEVEL_WARN, "node",
              "nodes of the cluster that this one has replaced are running: start them with empty data directories",
              "names=%s", LOG_QUOTED(buf_string(&names)));
    buf_done(&names);
}

void restored_tick(struct node *node)
{
    if (node->now_ms - node->membership->restored.successor_ms >= GONE_MS)
        atomic_store(&node->meets_successor, false);
    follow_operator(node);
    report_old_nodes(node);
}
