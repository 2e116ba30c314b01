/* SPDX-License-Identifier: Apache-2.0 */
/* Creates a cluster, or joins one (../README.md, "How a cluster begins"). The ids that a blank node uses for itself and
 * for other nodes are provisional.
 *
 * The nodes that create a cluster together are its *founders*. They are stored, with their incarnations, as the first
 * member table (revision 0), which also gives the first Raft configuration of each slot. A blank node that is invited
 * (announce.c) looks up its id in the table by name.
 *
 * A restored node is a blank node that brings slots (parts.c).
 *
 * Nodes that lost their disks cannot create a second cluster. A node in 'cluster.members' that still has data prevents
 * that: if it is reachable, it is not blank, and otherwise not all nodes are connected. A member outside that list
 * prevents a second cluster as soon as it connects (grow.c). */
#include <stdio.h>
#include <string.h>

#include "msg/msg.h"
#include "node/disk/disk.h"
#include "node/health/fail.h"
#include "node/jobs/jobs.h"
#include "node/members/state.h"
#include "sys/failpoint.h"
#include "sys/log.h"

enum { LOG_AFTER_MS = 10000, LOG_EVERY_MS = 30000 };

bool members_is_blank(const struct node *node)
{
    return cluster_identity_is_none(&node->membership->identity);
}

const struct cluster_identity *node_identity(const struct node *node)
{
    return &node->membership->identity;
}

void members_first_config(const struct node *node, slot_id slot, struct raft_config *ret)
{
    const struct members *first = &node->membership->first;
    *ret = (struct raft_config){0}; /* no members: the node is silent until the cluster adds it */
    if (slot < first->replica_sets_count) {
        ret->voters_count = first->replica_sets[slot].count;
        memcpy(ret->voters, first->replica_sets[slot].ids, ret->voters_count * sizeof(node_id));
    }
}

/* ---- taking an identity ---------------------------------------------------------------------- */

/* Sets this node's id. Other threads read it too. */
static void set_id(struct node *node, node_id id)
{
    mutex_lock(&node->view_lock);
    __atomic_store_n(&node->options.id, id, __ATOMIC_RELAXED);
    mutex_unlock(&node->view_lock);
    jobs_set_self(node->job_table, id);
}

/* Lets other threads see the id of the cluster's history, by which readers notice a restore (node_history), and the
 * time at which the cluster began. Call this whenever the cluster identity is set. */
static void publish_identity(struct node *node)
{
    atomic_store(&node->history, cluster_identity_history(&node->membership->identity));
    msg_set_began_ms(node->msg, node->membership->identity.began_ms);
}

/* Stores the cluster identity, the first member table and this node's id, and syncs them to disk. Afterwards the
 * node may vote and store entries. Also stores the current `table`, or the first one if `table` is NULL or no newer. */
static enum err save_membership(struct node *node, const struct cluster_identity *identity, const struct members *first,
                                const struct members *table, struct why *why)
{
    assert(!cluster_identity_is_none(identity));
    struct buf encoded = BUF_INIT;
    struct store_batch *batch = store_batch_new(node->store);

    /* The store has the provisional id of the blank node. The cluster may have given the node another one. */
    if (store_identity(node->store)->node_id != node->options.id)
        store_put_node_id(batch, node->store, node->options.id);
    cluster_identity_encode_row(&encoded, identity, first);
    store_put_slot_value(batch, /* slot */ 0, STORE_SLOT_CLUSTER, buf_bytes(&encoded));

    /* Even revision 0 is stored here, because the 'lethed restore' of 0.1.0 looks nowhere else for the feature level.
     * It also replaces the placeholder of a restore. */
    table_put(batch, table != NULL && table->revision > 0 ? table : first);
    parts_put_configs(node, batch);

    FAILPOINT("members.begin");
    enum err err = store_write(node->store, batch, /* sync */ true, why);
    FAILPOINT("members.began");
    store_batch_free(batch);
    buf_done(&encoded);
    if (err != OK)
        return err;

    /* 'lethed restore' needs these values to read this directory, even if RocksDB's write-ahead log has been lost. So
     * far they are only in that log, and the first regular flush may be days away. So flush them to a data file now. A
     * full disk is no error here, because a later flush writes them. */
    err = store_flush(node->store, why);
    return err == ERR_DISK_FULL ? OK : err;
}

/* Makes this blank node the member `id` of a new or existing cluster, and restarts the node's Raft groups. Blocks the
 * loop until the disk has synced, which is harmless because a blank node has no other work. Moves the contents out of
 * *first (the cluster's first member table) and *table (its current one). An error stops the node. */
static void join_cluster(struct node *node, node_id id, const struct cluster_identity *identity, struct members *first,
                         struct members *table)
{
    assert(members_is_blank(node)); /* a data directory never changes its cluster */
    assert(members_is_live(members_find(table, id)));

    struct membership *membership = node->membership;
    struct why why = {0};
    /* Set the id first, because save_membership stores it. */
    set_id(node, id);
    enum err err = save_membership(node, identity, first, table, &why);
    if (err == OK) {
        membership->identity = *identity;
        publish_identity(node);
        members_done(&membership->first);
        membership->first = *first;
        *first = (struct members){0};
    }

    /* While this node was blank, its Raft groups had no voters. Start them again. On a founder, they now take their
     * voters from the first table. */
    for (uint32_t i = 0; i < node->groups_count && err == OK; i++)
        err = node->boot_again(&node->groups[i], &why);
    if (err != OK) {
        node_fail(node, err, why.text);
        return;
    }

    log_info("node", "the data directory belongs to a cluster now", "identity=%s node=%u nodes=%u",
             LOG_QUOTED(cluster_identity_text(identity).text), (unsigned)id, table_count_live(table));

    /* /readyz has said so far why the node is blank. Clear that text, and tell the network layer the new identity. */
    members_set_notice(node, "");
    node->world.set_identity(node->world.arg, identity);
    table_set(node, table);

    replace_alarm_if_replacing(node);
}

/* Makes the identity of a new cluster. A restored cluster becomes a relative of the one that its sources are from. */
static struct cluster_identity new_identity(const struct node *node)
{
    struct cluster_identity ret = {.began_ms = node_time_ms(node)};
    for (size_t i = 0; i < sizeof(ret.id); i += sizeof(uint64_t)) {
        /* With options.trusts_founders, which tests use, all nodes must make the same identity without connecting. */
        uint64_t random = node->options.trusts_founders ? 1 : node->world.random_u64(node->world.arg);
        memcpy(ret.id + i, &random, sizeof(random));
    }

    const struct cluster_part *part = parts_find_any(node);
    return part == NULL ? ret : cluster_identity_after_restore(&part->source, &ret);
}

/* ---- at the start ---------------------------------------------------------------------------- */

enum err bootstrap_read(struct store *store, struct cluster_identity *ret, struct members *ret_first, struct why *why)
{
    struct store_value value;
    struct bytes encoded;
    store_value_init(&value);
    enum err err = store_get_slot_value(store, /* snapshot */ NULL, /* slot */ 0, STORE_SLOT_CLUSTER, &value, &encoded);
    if (err == OK)
        err = cluster_identity_decode_row(encoded, ret, ret_first, why);
    else if (err != ERR_NOT_FOUND)
        (void)why_set(why, err, "cannot read the identity of the cluster: %s", err_sentence(err));
    store_value_done(&value);
    return err;
}

enum err bootstrap_boot(struct node *node, struct why *why)
{
    struct membership *membership = node->membership;

    enum err err = parts_boot(node, why);
    if (err != OK)
        return err;

    /* Normally the node already belongs to a cluster, and needs only its stored identity and id. ERR_NOT_FOUND means
     * that it is blank. */
    err = bootstrap_read(node->store, &membership->identity, &membership->first, why);
    publish_identity(node);
    if (err == OK)
        set_id(node, store_identity(node->store)->node_id);
    if (err != ERR_NOT_FOUND)
        return err;

    /* The data directory is blank. With other nodes in 'cluster.members', it stays so until they have connected. Tests
     * skip that wait with trusts_founders. A restored node always leaves the decision to bootstrap_tick. */
    bool may_create_now = node->options.members_count == 1 || node->options.trusts_founders;
    if (!may_create_now || node->is_restored)
        return OK;

    /* Create the cluster: list its members, assign the slots to them, and give it an identity. */
    table_from_options(node, &membership->first);
    membership->first.feature_level = node->options.feature_level;
    bool is_placed = placement_plan(&membership->first, node->options.slot_count);
    assert(is_placed);
    membership->identity = new_identity(node);
    publish_identity(node);
    return save_membership(node, &membership->identity, &membership->first, /* table */ NULL, why);
}

/* ---- several blank nodes --------------------------------------------------------------------- */

/* Whether this node's name sorts first in 'cluster.members'. All nodes sort that list by name. */
static bool is_first_by_name(const struct node *node)
{
    return node->options.members[0].id == node->options.id;
}

/* Whether the peer has said in its handshake that it is blank. The peer must be up. */
static bool is_peer_blank(const struct node *node, node_id id)
{
    return notes_of(node, node_find_peer(node, id))->is_blank;
}

/* Returns a node of 'cluster.members' that prevents a new cluster from beginning, or 0 if all are connected and blank.
 * Prefers a node that has data, and then sets *ret_has_data. Otherwise returns a node that is not connected: it may be
 * down, or its own 'cluster.members' may lack this node. */
static node_id find_blocking_node(const struct node *node, bool *ret_has_data)
{
    node_id missing = 0;
    *ret_has_data = false;
    for (uint32_t i = 0; i < node->options.members_count; i++) {
        node_id id = node->options.members[i].id;
        if (id == node->options.id)
            continue;
        if (node->is_restored && notes_of(node, node_find_peer(node, id))->refuses_our_directory) {
            *ret_has_data = true; /* it knows this node as a member */
            return id;
        } else if (!node_peer_is_up(node, id)) {
            missing = id;
        } else if (!is_peer_blank(node, id)) {
            *ret_has_data = true;
            return id;
        }
    }
    return missing;
}

/* Creates the cluster, with all nodes of 'cluster.members' as its members. They must all be connected and blank. */
static void create_cluster(struct node *node)
{
    /* There must never be two clusters. So only the first node by name creates one, and only if no member of an
     * existing cluster has connected to it (inbound_name is empty). */
    assert(is_first_by_name(node));
    assert(node->membership->growth.inbound_name[0] == 0);
    for (uint32_t i = 1; i < node->options.members_count; i++) { /* members[0] is this node */
        assert(node_peer_is_up(node, node->options.members[i].id));
        assert(is_peer_blank(node, node->options.members[i].id));
    }

    /* Build the first table from the options, and from what each node has said in its handshake. */
    struct cluster_identity identity = new_identity(node);
    struct members first = {0}, table = {0};
    table_from_options(node, &first);
    for (uint32_t i = 0; i < first.rows_count; i++)
        (void)change_update_row(node, &first.rows[i]);
    first.feature_level = highest_common_level(&first);

    bool is_placed = placement_plan(&first, node->options.slot_count);
    assert(is_placed);

    /* Restored slots begin where their data is. The leader of slot 0 then adds the other replicas (change.c). */
    if (parts_find_any(node) != NULL)
        parts_place(node, &first);

    /* In a new cluster, the current table equals the first table. join_cluster moves the contents out of both
     * arguments, so they must be separate copies. */
    members_copy(&first, &table);
    join_cluster(node, node->options.id, &identity, &first, &table);
    members_done(&first);
    members_done(&table);
}

/* Appends the names of the nodes in 'cluster.members' that are not connected. */
static void list_missing_nodes(const struct node *node, struct buf *names)
{
    for (uint32_t i = 0; i < node->options.members_count; i++)
        if (!node_peer_is_up(node, node->options.members[i].id))
            buf_printf(names, "%s%s", names->len == 0 ? "" : ", ", node->options.members[i].name);
}

/* Appends why this node is still blank. `blocker` is the node that keeps a cluster from beginning, or NULL. That node
 * has data if blocker_has_data is set, and is otherwise not connected. */
static void explain_why_blank(const struct node *node, const struct peer *blocker, bool blocker_has_data,
                              struct buf *text)
{
    const struct membership *membership = node->membership;
    if (node_rejection(node) == ERR_NEW_DIRECTORY) {
        buf_append_string(text, membership->directory_refusal_text);
        return;
    }

    buf_printf(text, "the data directory is %s, ", node->is_restored ? "restored" : "empty");
    if (node->is_restored && blocker_has_data) {
        buf_printf(text, "but " RESTORED_BESIDE_CLUSTER, blocker->member.name);
    } else if (membership->growth.inbound_name[0] != 0 && !blocker_has_data) {
        /* Another node has connected and treats this node as a member, so a cluster already exists. */
        buf_printf(text,
                   "but node %.30s has data and calls this node a member: no cluster begins. To join, list its nodes "
                   "in 'cluster.members' here. To give up that data, stop them. Then restart this node",
                   membership->growth.inbound_name);
    } else if (blocker == NULL) {
        buf_append_string(text, "and the cluster is about to begin");
    } else if (blocker_has_data) {
        buf_printf(text,
                   "and node %s has data: this node waits until the cluster adds it (lethectl node add), or replaces "
                   "another node with it (lethectl node replace)",
                   blocker->member.name);
    } else if (blocker->refusal[0] != 0) {
        buf_printf(text, "and node %.30s refuses this node: %.190s", blocker->member.name, blocker->refusal);
    } else {
        struct buf names = BUF_INIT;
        list_missing_nodes(node, &names);
        buf_printf(text,
                   "and the node waits for node %.110s: a cluster begins when all nodes of 'cluster.members' are "
                   "connected",
                   buf_string(&names));
        buf_done(&names);
    }
}

/* Reports why this node is still blank, in /readyz and, after LOG_AFTER_MS, in the log. */
static void report_why_blank(struct node *node, const char *text)
{
    members_set_notice(node, text);
    if (node->now_ms - node->membership->started_ms >= LOG_AFTER_MS) {
        log_every(LOG_EVERY_MS, LOG_LEVEL_WARN, "node", "this node belongs to no cluster yet", "detail=%s",
                  LOG_QUOTED(text));
    }
}

void bootstrap_tick(struct node *node)
{
    struct offer *offer = &node->membership->offer;
    if (!members_is_blank(node))
        return;

    if (!cluster_identity_is_none(&offer->identity)) {
        join_cluster(node, offer->id, &offer->identity, &offer->first, &offer->table);
        offer_clear(offer);
        return;
    }

    /* No cluster has invited this node, so it may have to create one.
     *
     * But this node may be blank only because it has lost its disk, and must then not create a second cluster. There
     * are two signs of that. A node with data has connected to this node. Or this node refuses all requests, for
     * example because a peer remembers its previous data directory. */
    bool blocker_has_data = false;
    node_id blocking_id = find_blocking_node(node, &blocker_has_data);
    bool has_inbound = node->membership->growth.inbound_name[0] != 0;
    bool may_belong_to_a_cluster = has_inbound || node_rejection(node) != OK;
    struct why why = {0};
    if (blocking_id == 0 && parts_check(node, &why) != OK) {
        report_why_blank(node, why.text);
    } else if (blocking_id == 0 && is_first_by_name(node) && !may_belong_to_a_cluster) {
        create_cluster(node);
    } else {
        struct buf text = BUF_INIT;
        explain_why_blank(node, node_find_peer(node, blocking_id), blocker_has_data, &text);
        report_why_blank(node, buf_string(&text));
        buf_done(&text);
    }
}

/* ---- an offer of a cluster ------------------------------------------------------------------- */

void offer_clear(struct offer *offer)
{
    members_done(&offer->first);
    members_done(&offer->table);
    *offer = (struct offer){0};
}

/* Whether the member `row`, which has the name of this node, stands for this node's data directory. */
static bool matches_data_directory(const struct node *node, const struct members_row *row)
{
    if (row->incarnation == store_identity(node->store)->incarnation)
        return true;

    /* No data directory is recorded for the member yet. So it can be this one, unless this node has a rejection, as
     * when a peer knows the name with another data directory. */
    return row->incarnation == 0 && node_rejection(node) == OK;
}

enum err offer_save(struct node *node, struct bytes encoded_identity, struct members *table)
{
    assert(members_is_blank(node));
    struct offer *offer = &node->membership->offer;
    struct offer received = {0};
    enum err err = cluster_identity_decode_row(encoded_identity, &received.identity, &received.first, /* why */ NULL);
    if (err != OK)
        return err;

    /* The invitation must be for this node's name and data directory. Look for them in the current table, or in the
     * first table if no current one was sent. members_find_named may return a row in which only the name matches, so
     * check the data directory separately. */
    uint64_t incarnation = store_identity(node->store)->incarnation;
    const struct members *newest = table->revision > 0 ? table : &received.first;
    const struct members_row *self = members_find_named(newest, node->options.name, incarnation);
    if (self == NULL || !matches_data_directory(node, self)) {
        members_done(&received.first);
        return ERR_NEW_DIRECTORY;
    }

    /* Only a founder keeps the first table, from which it takes each slot's initial Raft voters. A node that was
     * added later learns the voters from the slots' leaders.
     *
     * This node is a founder if the first table has its id, and records no other data directory for it (incarnation
     * 0: none is recorded). */
    const struct members_row *founder = members_find(&received.first, self->id);
    bool is_founder = founder != NULL && (founder->incarnation == 0 || founder->incarnation == incarnation);

    /* Restored slots have no place in any cluster but the one that began with this very directory. */
    if (node->is_restored && (founder == NULL || founder->incarnation != incarnation)) {
        members_done(&received.first);
        return ERR_NEW_DIRECTORY;
    }

    /* An older build may have met only the other founders. It must not get copies of the restored rows. */
    uint32_t restored_level = node->membership->table.feature_level;
    if (received.first.feature_level < restored_level) {
        log_every(LOG_EVERY_MS, LOG_LEVEL_ERROR, "node",
                  "the cluster has begun with a build that cannot read the restored data: upgrade the other nodes, "
                  "and start them empty",
                  "level=%u restored_level=%u", received.first.feature_level, restored_level);
        members_done(&received.first);
        return ERR_WRONG_FORMAT;
    }

    received.id = self->id;
    if (table->revision > 0) {
        received.table = *table;
        *table = (struct members){0};
    } else {
        members_copy(&received.first, &received.table);
    }
    if (!is_founder)
        members_done(&received.first); /* leaves an empty table */

    offer_clear(offer);
    *offer = received;
    return OK;
}
