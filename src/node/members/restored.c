/* SPDX-License-Identifier: Apache-2.0 */
/* Decides which cluster may go on serving when a restore has made two clusters from one. ../README.md has the stages
 * and the rules, in "When a restored cluster meets the old one".
 *
 * Before an unused node serves, it looks for relatives among the nodes in the option cluster.members (grow.c). After an
 * exit, it starts again when the operator has stopped the relative.
 *
 * A node that exits stores that it was turned away. Its next start may be the operator's choice, or only the first one
 * after a power cut, and it cannot tell which. So it serves, but a write gives it no rights.
 *
 * "A stops B" always means that B stops itself. B does so when it connects to the address of a member and reads the
 * standing of the node there. It stores that, keeps all its data, and raises the alarm cluster_replaced. It serves
 * again only when an operator clears the alarm, which is refused while the other cluster serves.
 *
 * Anyone can connect to a node, so an inbound connection of a relative stops nothing but an unused node. For the same
 * reason a restore on a spare machine is harmless: no member has its address.
 *
 * A node that continues to serve names the nodes of the other cluster in the alarm old_nodes.
 *
 * A node that *stops* refuses all requests, but its process keeps running; one that exits ends it. A *mark* is a value
 * in slot 0 that keeps a stop, or that the node is unused or turned away, across restarts. */
#include <stdio.h>
#include <string.h>

#include "node/disk/disk.h"
#include "node/health/alarm.h"
#include "node/health/fail.h"
#include "node/members/state.h"
#include "sys/log.h"

enum {
    GONE_MS = 6000, /* nodes connect again at least every 2 s; after this silence, the other side counts as gone */
    /* A node is living when it has served for this long, and until it has not for this long. The first lets a node that
     * returns reach all its members, also with slow DNS. The second outlasts an election. */
    LIVING_MS = 10000,
    LOG_EVERY_MS = 30000
};

#define MOVE_ASIDE "move its data directory aside ('lethed restore --from DIR' can read it), and start it empty"

/* The values of STORE_SLOT_UNUSED. A node that is neither unused nor turned away has no such row. */
#define MARK_UNUSED "1" /* written by the restore */
#define MARK_UNUSED_TURNED_AWAY "unused, turned away"
#define MARK_TURNED_AWAY "turned away"

/* ---- the standing of this node --------------------------------------------------------------- */

/* Whether a restore has made this data directory, and no other node has joined yet. */
static bool is_restored_alone(const struct node *node)
{
    return node->membership->growth.is_growing_after_restore && table_count_live(&node->membership->table) == 1;
}

static bool is_turned_away(const struct node *node)
{
    return node->membership->restored.was_turned_away && is_restored_alone(node);
}

/* Returns the stage that this node reports in its handshakes. */
static enum cluster_stage find_stage(const struct node *node)
{
    const struct membership *membership = node->membership;
    if (members_is_blank(node) || membership->restored.is_unused)
        return CLUSTER_UNUSED;
    if (membership->restored.is_stopped)
        return CLUSTER_STOPPED;

    /* A node that was turned away still serves. It reports CLUSTER_STOPPED so that no relative stops for it.
     * CLUSTER_UNUSED would do that too, but would hide that this node may have writes worth saving. */
    if (is_turned_away(node))
        return CLUSTER_STOPPED;
    return is_restored_alone(node) ? CLUSTER_ALONE : CLUSTER_ESTABLISHED;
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
    return (struct cluster_standing){.stage = (uint8_t)find_stage(node), .is_living = is_living(node)};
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

/* Records durably that this node is no longer unused. If it was turned away, it stays so. */
static void end_unused(struct node *node)
{
    struct restored *restored = &node->membership->restored;
    if (!restored->is_unused)
        return;

    restored->is_unused = false;
    struct bytes mark = restored->was_turned_away ? bytes_of_string(MARK_TURNED_AWAY) : BYTES_NONE;
    store_put_slot_value(disk_write_batch(node), /* slot */ 0, STORE_SLOT_UNUSED, mark);
    disk_want_sync(node);
}

/* Records durably that an operator has chosen this node, which was turned away. */
static void end_turned_away(struct node *node)
{
    struct restored *restored = &node->membership->restored;
    if (!restored->was_turned_away)
        return;

    /* STORE_SLOT_UNUSED holds both states, unused and turned away. It can be removed as a whole, because the callers
     * get here only when the node is no longer unused. */
    assert(!restored->is_unused);
    restored->was_turned_away = false;
    store_put_slot_value(disk_write_batch(node), /* slot */ 0, STORE_SLOT_UNUSED, BYTES_NONE);
    disk_want_sync(node);
}

void members_note_write(struct node *node)
{
    /* The mark changes on disk together with the log entry of the write, and so before the client gets a reply. */
    end_unused(node);
}

bool node_is_asking(const struct node *node)
{
    return atomic_load(&node->is_asking);
}

/* ---- giving way ------------------------------------------------------------------------------ */

/* Stores that this unused node was turned away. Unlike other marks, this one is written and synced at once, blocking
 * the loop. If the loop went on, the node could take a request or add a node before it exits. */
static enum err store_turned_away(struct node *node, struct why *why)
{
    struct store_batch *batch = store_batch_new(node->store);
    store_put_slot_value(batch, /* slot */ 0, STORE_SLOT_UNUSED, bytes_of_string(MARK_UNUSED_TURNED_AWAY));
    enum err err = store_write(node->store, batch, /* sync */ true, why);
    store_batch_free(batch);
    return err;
}

/* Makes this unused node exit, because it has met `name`, a node of a relative. is_unused_too says that the other
 * node is unused as well, which changes the advice in the log. */
static void exit_for_relative(struct node *node, const char *name, bool is_unused_too)
{
    const char *advice =
        is_unused_too
            ? "that node was restored too, but a cluster is restored on one node only. Keep one of them. On each "
              "other node, move the data directory aside, and start the node empty"
            : "if the other nodes have a majority, move the data directory of this node aside, and start this node "
              "empty: it gets its data from them. If their majority is lost for good, stop them, and restore again "
              "with their data directories as further sources of --from (guides/lose-the-majority.md). To go back to "
              "the backup and give up all later writes and deletes, stop all other nodes, move their data "
              "directories aside, and start this node again";

    if (node->is_failed)
        return;
    log_error("node", "this node was restored, but another node runs with data of the same cluster: exiting",
              "other_node=%s hint=%s", LOG_QUOTED(name), LOG_QUOTED(advice));

    struct why why = {0};

    /* The next start must know that this node was turned away. The node exits even if that cannot be stored. */
    enum err err = store_turned_away(node, &why);
    if (err != OK)
        node_fail(node, err, why.text);
    else
        node_fail(node, ERR_REPLACED, "a restored node yields to the cluster that it has found");
}

/* Stops this node in favour of the relative at `address`: the node refuses all requests, and the alarm
 * cluster_replaced asks the operator to choose a cluster. The caller is responsible for storing the stop on disk. */
static void stop_serving(struct node *node, const char *address)
{
    char text[NODE_ALARM_DETAIL_BYTES];
    node->membership->restored.is_stopped = true;
    rejection_update(node);
    alarm_end(node, NODE_ALARM_OLD_NODES); /* these two alarms give advice for a node that serves */
    alarm_end(node, NODE_ALARM_MISSING_NODES);

    (void)snprintf(text, sizeof(text),
                   "a restore has made two clusters, and this node has stopped for the one at %.80s. Each may have "
                   "writes and deletes that the other lacks. To keep the other one, stop this node, " MOVE_ASIDE
                   ". To keep this one, stop all nodes of the other, wait 10 s, and run 'lethectl alarm clear "
                   "%u-cluster_replaced' against this node",
                   address, (unsigned)node->options.id);
    alarm_hold(node, NODE_ALARM_CLUSTER_REPLACED, "%s", text);
    log_error("node", "another cluster serves in place of this one, refusing all requests", "detail=%s",
              LOG_QUOTED(text));
}

/* Whether this node must stop for a relative with this identity and standing. */
static bool must_stop_for(const struct node *node, const struct cluster_identity *identity,
                          struct cluster_standing theirs)
{
    /* A relative that is unused or has stopped stops no one. */
    if (theirs.stage != CLUSTER_ALONE && theirs.stage != CLUSTER_ESTABLISHED)
        return false;

    /* A node that was turned away gives way to all other relatives. */
    if (is_turned_away(node))
        return true;

    /* The relative is the earlier cluster. It stops only a restored node that is still alone, and only while the
     * relative is living. */
    if (!cluster_identity_is_later(identity, node_identity(node)))
        return is_restored_alone(node) && theirs.is_living;

    /* The relative is the later cluster. It stops every node that is not living. To stop a living node, it must be
     * established and living itself. */
    bool may_stop_living = theirs.stage == CLUSTER_ESTABLISHED && theirs.is_living;
    return may_stop_living || !is_living(node);
}

/* Lets a stopped node serve again once an operator has cleared the alarm cluster_replaced. */
static void resume_if_alarm_cleared(struct node *node)
{
    struct restored *restored = &node->membership->restored;
    if (!restored->is_stopped || alarm_is_raised(node, NODE_ALARM_CLUSTER_REPLACED))
        return;

    restored->is_stopped = false;
    end_turned_away(node); /* by clearing the alarm, the operator has chosen this node */

    /* Remove the mark that would stop the node again after a restart. */
    store_put_slot_value(disk_write_batch(node), /* slot */ 0, STORE_SLOT_SUCCESSOR, BYTES_NONE);
    disk_want_sync(node);
    rejection_update(node);

    log_warn("node", "an operator has chosen this cluster over the other one, serving again", "identity=%s",
             LOG_QUOTED(cluster_identity_text(node_identity(node)).text));
}

/* ---- meeting a relative ---------------------------------------------------------------------- */

/* Records for the alarm old_nodes that `name`, a node of a relative, was met now. Reuses that node's entry, or else
 * the entry of the node that was met longest ago. */
static void remember_relative(struct node *node, const char *name)
{
    struct met_node *nodes = node->membership->restored.relatives;
    struct met_node *entry = &nodes[0];
    for (size_t i = 0; i < RELATIVES_MAX; i++) {
        if (strcmp(nodes[i].name, name) == 0) {
            entry = &nodes[i];
            break;
        }
        if (nodes[i].met_ms < entry->met_ms)
            entry = &nodes[i];
    }
    (void)snprintf(entry->name, sizeof(entry->name), "%s", name);
    entry->met_ms = node->now_ms;
}

void restored_found_relative(struct node *node, const struct node_member *member,
                             const struct cluster_identity *identity, struct cluster_standing standing)
{
    struct restored *restored = &node->membership->restored;
    if (restored->is_unused) {
        /* This node has nothing to lose, so it yields to every relative. */
        exit_for_relative(node, member->name, /* is_unused_too */ standing.stage == CLUSTER_UNUSED);
        return;
    }

    /* Name the other node in the alarm old_nodes, unless it is unused: it will then exit by itself. */
    if (standing.stage != CLUSTER_UNUSED)
        remember_relative(node, member->name);
    if (!must_stop_for(node, identity, standing))
        return;

    /* The relative is a rival: this node must stop for it. While is_rival_serving is set, an operator cannot end the
     * stop, because both clusters would then serve. restored_tick clears the flag GONE_MS after rival_met_ms. */
    restored->rival_met_ms = node->now_ms;
    atomic_store(&node->is_rival_serving, true);
    if (restored->is_stopped)
        return;

    /* Stop, and store the rival's address as a mark, so that the node stays stopped after a restart. */
    stop_serving(node, member->address);
    store_put_slot_value(disk_write_batch(node), /* slot */ 0, STORE_SLOT_SUCCESSOR, bytes_of_string(member->address));
    disk_want_sync(node);
}

void node_met_relative(struct node *node, node_id id, const struct cluster_identity *identity,
                       struct cluster_standing standing)
{
    ASSERT_THREAD(&node->loop);
    const struct peer *peer = node_find_peer(node, id);
    if (peer != NULL)
        restored_found_relative(node, &peer->member, identity, standing);
}

void restored_inbound_relative(struct node *node, const char *name)
{
    if (node->membership->restored.is_unused)
        exit_for_relative(node, name, /* is_unused_too */ false);
    else
        remember_relative(node, name);
}

/* Lists in the alarm old_nodes the nodes of a relative that this node has met within the last GONE_MS. Ends the alarm
 * if the list is empty. A stopped node lists no one, because it already has the alarm cluster_replaced. */
static void report_relatives(struct node *node)
{
    const struct restored *restored = &node->membership->restored;
    struct buf names = BUF_INIT;
    for (size_t i = 0; i < RELATIVES_MAX && !restored->is_stopped; i++) {
        const struct met_node *met = &restored->relatives[i];
        if (met->name[0] != 0 && node->now_ms - met->met_ms < GONE_MS)
            buf_printf(&names, "%s%s", names.len == 0 ? "" : ", ", met->name);
    }
    if (names.len == 0) {
        alarm_end(node, NODE_ALARM_OLD_NODES);
        return;
    }

    char text[NODE_ALARM_DETAIL_BYTES];
    (void)snprintf(text, sizeof(text),
                   "a restore has made two clusters, and nodes of the other one are running. Each cluster may have "
                   "writes and deletes that the other lacks. To keep this one, stop each of those nodes, " MOVE_ASIDE
                   ". Their names: %.200s",
                   buf_string(&names));
    alarm_hold(node, NODE_ALARM_OLD_NODES, "%s", text);
    log_every(LOG_EVERY_MS, LOG_LEVEL_WARN, "node", "nodes of another cluster are running, and no delete reaches them",
              "detail=%s", LOG_QUOTED(text));
    buf_done(&names);
}

/* ---- start and ticks ------------------------------------------------------------------------- */

/* Reads the mark that says whether this node is unused, was turned away, or both. `value` is a buffer for the read. */
static enum err read_unused_mark(struct node *node, struct store_value *value)
{
    struct bytes mark;
    enum err err =
        store_get_slot_value(node->store, /* snapshot */ NULL, /* slot */ 0, STORE_SLOT_UNUSED, value, &mark);
    if (err != OK)
        return err == ERR_NOT_FOUND ? OK : err;

    /* The mark is MARK_UNUSED, MARK_TURNED_AWAY or MARK_UNUSED_TURNED_AWAY. So each of the two states holds unless the
     * mark names only the other state. */
    bool is_only_unused = bytes_is_equal(mark, bytes_of_string(MARK_UNUSED));
    bool is_only_turned_away = bytes_is_equal(mark, bytes_of_string(MARK_TURNED_AWAY));
    node->membership->restored.is_unused = !is_only_turned_away;
    node->membership->restored.was_turned_away = !is_only_unused;
    return OK;
}

/* If this node had stopped for a relative before its restart, stops it again. The mark of a stop is the address of the
 * relative. `value` is a buffer for the read. */
static enum err stop_again_if_marked(struct node *node, struct store_value *value)
{
    struct bytes mark;
    enum err err =
        store_get_slot_value(node->store, /* snapshot */ NULL, /* slot */ 0, STORE_SLOT_SUCCESSOR, value, &mark);
    if (err != OK)
        return err == ERR_NOT_FOUND ? OK : err;

    char address[NODE_ADDRESS_MAX_BYTES];
    (void)snprintf(address, sizeof(address), "%.*s", (int)MIN(mark.len, sizeof(address) - 1), (const char *)mark.data);
    stop_serving(node, address);
    return OK;
}

enum err restored_boot(struct node *node, struct why *why)
{
    struct store_value value;
    store_value_init(&value);
    enum err err = read_unused_mark(node, &value);
    if (err == OK)
        err = stop_again_if_marked(node, &value);
    store_value_done(&value);

    if (err == OK)
        return OK;
    return why_set(why, err, "cannot read the marks of a restore: %s", err_sentence(err));
}

void restored_start(struct node *node)
{
    const struct membership *membership = node->membership;
    atomic_store(&node->is_asking, membership->restored.is_unused && !membership->growth.is_startup_wait_over);
}

void restored_tick(struct node *node)
{
    struct membership *membership = node->membership;

    /* During the wait after startup, an unused node asks the nodes in 'cluster.members' whether the old cluster still
     * runs. The main thread does not report the node as ready to the service manager until is_asking is cleared. */
    if (membership->growth.is_startup_wait_over)
        atomic_store(&node->is_asking, false);

    /* A restored cluster begins with one member. If it has more, an operator has chosen it by letting a node join. */
    if (table_count_live(&membership->table) > 1) {
        end_unused(node);
        end_turned_away(node);
    }

    extend_service_period(node);

    if (node->now_ms - membership->restored.rival_met_ms >= GONE_MS)
        atomic_store(&node->is_rival_serving, false);
    resume_if_alarm_cleared(node);
    report_relatives(node);
}
