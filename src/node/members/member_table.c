/* SPDX-License-Identifier: Apache-2.0 */
/* This node's copy of the member table. The table decides which peers this node connects to, which slots it holds,
 * and whether it belongs to the cluster at all.
 *
 * Revision 0 is the table with which the cluster began (bootstrap.c). Later revisions come from slot 0's state or from
 * another node (announce.c), and the newest revision wins. Each node stores its copy under a separate key, so that a
 * node without a replica of slot 0 still has it after a restart. The option 'cluster.members' only says which nodes a
 * blank node connects to, and overrides the addresses of members. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/alloc.h"
#include "node/calls/calls.h"
#include "node/disk/disk.h"
#include "node/health/fail.h"
#include "node/limits.h"
#include "node/members/state.h"
#include "sys/log.h"
#include "wire/config.h"

/* ---- reading and storing --------------------------------------------------------------------- */

/* Reads the table under a key of slot 0. Leaves *ret unchanged if there is none. */
static enum err table_load(struct store *store, enum store_slot_key key, struct members *ret, struct why *why)
{
    struct store_value value;
    store_value_init(&value);
    struct bytes bytes;
    enum err err = store_get_slot_value(store, NULL, 0, key, &value, &bytes);
    if (err == ERR_NOT_FOUND || (err == OK && bytes.len == 0)) {
        store_value_done(&value);
        return OK;
    }
    struct members table = {0};
    if (err == OK) {
        struct reader reader = reader_of(bytes);
        uint64_t revision = reader_le64(&reader);
        err = members_decode(reader_bytes(&reader, reader_left(&reader)), &table, why);
        table.revision = revision;
    } else {
        (void)why_set(why, err, "cannot read it: %s", err_sentence(err));
    }
    if (err == OK) {
        members_done(ret);
        *ret = table;
    } else {
        why_wrap(why, "the member table");
    }
    store_value_done(&value);
    return err;
}

void table_put(struct store_batch *batch, const struct members *table)
{
    struct buf buf = BUF_INIT;
    buf_put_le64(&buf, table->revision);
    members_encode(&buf, table);
    store_put_slot_value(batch, 0, STORE_SLOT_KNOWN_MEMBERS, buf_bytes(&buf));
    buf_done(&buf);
}

static void copy_text(char *to, size_t size, const char *from)
{
    (void)snprintf(to, size, "%s", from);
}

void table_from_options(const struct node *node, struct members *ret)
{
    const struct node_options *options = &node->options;
    *ret = (struct members){.replica_count = (uint8_t)options->replica_count};
    for (uint32_t i = 0; i < options->members_count; i++) {
        const struct node_member *member = &node->options.members[i];
        struct members_row *row = members_insert(ret, member->id);
        row->state = MEMBERS_ACTIVE;
        memcpy(row->name, member->name, sizeof(row->name));
        copy_text(row->address, sizeof(row->address), member->address);
        copy_text(row->http_address, sizeof(row->http_address), member->http_address);
        if (strcmp(member->name, options->name) == 0) {
            copy_text(row->zone, sizeof(row->zone), options->zone);
            copy_text(row->http_address, sizeof(row->http_address), options->http_address);
        }
    }
}

/* Builds a table in which this node is the only member and holds all slots. Used after a restore or a recovery. */
static void table_of_one(const struct node *node, struct members *ret)
{
    struct members all = {0};
    table_from_options(node, &all);
    *ret = (struct members){.replica_count = all.replica_count};
    struct members_row *row = members_insert(ret, node->options.id);
    *row = *members_find_named(&all, node->options.name, 0);
    row->id = node->options.id;
    (void)placement_plan(ret, node->options.slot_count);
    members_done(&all);
}

const char *node_address_of(const struct node *node, const struct members_row *row)
{
    for (uint32_t i = 0; i < node->options.members_count; i++)
        if (strcmp(node->options.members[i].name, row->name) == 0)
            return node->options.members[i].address;
    return row->address;
}

/* ---- what the table says --------------------------------------------------------------------- */

static struct members_place place_of(const struct node *node, slot_id slot)
{
    const struct members *table = &node->membership->table;
    return slot < table->places_count ? table->places[slot] : (struct members_place){0};
}

uint8_t table_learners(const struct node *node, node_id *ids)
{
    const struct members *table = &node->membership->table;
    uint8_t count = 0;
    for (uint32_t i = 0; i < table->rows_count && count < RAFT_MEMBERS_MAX; i++) {
        const struct members_row *row = &table->rows[i];
        if (row->learner && row->state == MEMBERS_ACTIVE)
            ids[count++] = row->id;
    }
    return count;
}

bool table_may_lead(const struct node *node, node_id id)
{
    const struct members_row *row = members_find(&node->membership->table, id);
    return row == NULL || (row->state == MEMBERS_ACTIVE && !row->learner);
}

bool table_knows_name(const struct members *table, const char *name)
{
    for (uint32_t i = 0; i < table->rows_count; i++)
        if (strcmp(table->rows[i].name, name) == 0)
            return true;
    return false;
}

bool options_have_name(const struct node *node, const char *name)
{
    for (uint32_t i = 0; i < node->options.members_count; i++)
        if (strcmp(node->options.members[i].name, name) == 0)
            return true;
    return false;
}

const struct members_row *table_find_successor(const struct members *table, const struct members_row *row)
{
    if (row == NULL || row->state != MEMBERS_LEAVING)
        return NULL;
    const struct members_row *named = members_find_named(table, row->name, 0);
    return named->state == MEMBERS_LEAVING ? NULL : named;
}

/* Whether several members that are not removed have the row's name, and one of them is among the slot's nodes (`place`)
 * or is a learner of all slots. */
static bool shares_place(const struct members *table, const struct members_row *row, const struct members_place *place)
{
    uint32_t count = 0;
    bool is_placed = false;
    for (uint32_t i = 0; i < table->rows_count; i++) {
        const struct members_row *one = &table->rows[i];
        if (members_is_live(one) && strcmp(one->name, row->name) == 0) {
            count++;
            is_placed |= one->learner || members_has(place, one->id);
        }
    }
    return count > 1 && is_placed;
}

bool members_may_be_former_replica(const struct group *group, node_id id)
{
    return group->node->membership->table.operation.state != MEMBERS_OPERATION_NONE && !members_may_return(group, id);
}

bool members_may_return(const struct group *group, node_id id)
{
    const struct members *table = &group->node->membership->table;
    const struct members_operation *operation = &table->operation;
    const struct members_row *row = members_find(table, id);
    if (!members_is_live(row))
        return false;
    for (uint32_t i = 0; i < operation->moves_count && row->state == MEMBERS_LEAVING; i++)
        if (operation->moves[i].slot == group->slot && members_has(&operation->moves[i].from, id))
            return true;
    return shares_place(table, row, &group->place) ||
           (operation->state == MEMBERS_OPERATION_CANCELLED && members_has(&group->place, id));
}

uint32_t table_count_live(const struct members *table)
{
    uint32_t ret = 0;
    for (uint32_t i = 0; i < table->rows_count; i++)
        ret += members_is_live(&table->rows[i]);
    return ret;
}

bool members_is_single(const struct node *node)
{
    return node->membership->table.rows_count < 2;
}

void members_config_changed(struct group *group)
{
    struct node *node = group->node;
    struct raft_status status;
    raft_status(group->raft, &status);
    const struct raft_config *config = &status.config;
    const struct members *table = &node->membership->table;
    node_id self = node->options.id;
    bool is_member = wire_ids_have(config->voters, config->voters_count, self) ||
                     wire_ids_have(config->voters_old, config->voters_old_count, self) ||
                     wire_ids_have(config->learners, config->learners_count, self);
    group->place = place_of(node, group->slot);
    const struct members_row *row = members_find(table, self);
    bool is_learner = row != NULL && row->learner && row->state == MEMBERS_ACTIVE;
    bool is_wanted = members_has(&group->place, self) || is_learner || table->revision == 0;
    /* The configuration alone is not enough: a replica that was removed from it may never receive the entry with the
     * new configuration. */
    bool holds = is_member && is_wanted && !replica_is_removed(group);
    if (holds != atomic_load(&group->holds)) {
        atomic_store(&group->holds, holds);
        group_touch(group);
    }
    if (!holds && group->role != RAFT_LEADER)
        read_leave(group);
}

/* Returns false while a running change of the members adds a learner that has not caught up in this slot. After the
 * change, a learner that is down does not keep the slot from counting as settled (table_is_settled). */
static bool new_learner_is_ready(const struct group *group, const struct raft_status *status)
{
    const struct node *node = group->node;
    const struct members *table = &node->membership->table;
    const struct members_operation *operation = &table->operation;
    const struct members_row *row = members_find(table, operation->node);
    if (operation->state != MEMBERS_OPERATION_RUNNING || operation->what != NODE_MEMBER_ADD || row == NULL ||
        !row->learner) {
        return true;
    }
    for (uint32_t i = 0; i < status->peers_count; i++) {
        const struct raft_progress_status *peer = &status->peers[i];
        if (peer->peer == row->id)
            return peer_is_complete(group, status, peer);
    }
    return false;
}

bool table_is_settled(const struct group *group)
{
    const struct node *node = group->node;
    struct raft_status status;
    raft_status(group->raft, &status);
    const struct raft_config *config = &status.config;
    struct members_place place = place_of(node, group->slot);
    node_id learners[RAFT_MEMBERS_MAX];
    uint8_t count = table_learners(node, learners);
    return !status.config_pending && config->voters_old_count == 0 && new_learner_is_ready(group, &status) &&
           config->voters_count == place.count &&
           memcmp(config->voters, place.ids, place.count * sizeof(node_id)) == 0 && config->learners_count == count &&
           memcmp(config->learners, learners, count * sizeof(node_id)) == 0;
}

/* ---- nodes that may not take part ------------------------------------------------------------ */

/* STORE_SLOT_TOMBSTONE records why this node must refuse all requests. This value means that the data directory is
 * an old copy. Any other value means that the node was removed. */
#define TOMBSTONE_OLD_DIRECTORY "outdated"

static enum err find_rejection(const struct node *node)
{
    const struct membership *membership = node->membership;
    if (membership->is_removed)
        return ERR_REMOVED;
    if (membership->has_old_directory)
        return ERR_OLD_DIRECTORY;
    if (membership->restored.is_replaced)
        return ERR_REPLACED;
    for (uint32_t i = 0; i < node->peers_count; i++)
        if (membership->notes[i].rejects_directory)
            return ERR_NEW_DIRECTORY;
    return grow_rejection(node);
}

void table_update_rejection(struct node *node)
{
    atomic_store(&node->rejection, find_rejection(node));
}

static void set_removed(struct node *node, const char *detail)
{
    node->membership->is_removed = true;
    table_update_rejection(node);
    log_error("node",
              "this node was removed from the cluster and refuses all requests; to use the machine "
              "again, start it with an empty data directory, and add it unless a member has its name",
              "detail=%s", LOG_QUOTED(detail));
}

static void set_old_directory(struct node *node, const char *detail)
{
    node->membership->has_old_directory = true;
    table_update_rejection(node);
    log_error("node",
              "the data directory is an older copy of this node's data, and the node refuses all "
              "requests; "
              "start it with the newest copy, or with an empty data directory so that it is replaced",
              "detail=%s", LOG_QUOTED(detail));
}

/* Stores why this node must refuse all requests, so that it still knows after a restart without asking a peer. */
static void store_tombstone(struct node *node, const char *text)
{
    store_put_slot_value(disk_batch(node), 0, STORE_SLOT_TOMBSTONE, bytes_of_string(text));
    disk_want_sync(node);
}

static void table_removes_self(struct node *node, const char *detail)
{
    if (!node->membership->is_removed) {
        set_removed(node, detail);
        store_tombstone(node, "removed");
    }
}

/* Records whether the peer refuses this blank node because it knows the node's name with another data directory.
 * This happens when a member has lost its data. */
static void set_rejected(struct node *node, struct peer *peer, bool is_rejected)
{
    struct peer_notes *notes = notes_of(node, peer);
    if (is_rejected)
        copy_text(node->membership->rejected_for, NODE_NOTICE_MAX_BYTES, peer->refusal);
    if (notes->rejects_directory == is_rejected || (is_rejected && !members_is_blank(node)))
        return;
    notes->rejects_directory = is_rejected;
    bool was_rejected = node_rejection(node) != OK && node_rejection(node) != ERR_STARTING;
    table_update_rejection(node);
    if (is_rejected && !was_rejected) {
        log_warn("node",
                 "the cluster knows this node with another data directory: the node refuses all requests until it is "
                 "replaced",
                 "peer=%s detail=%s", peer->member.name, LOG_QUOTED(peer->refusal));
    }
}

void table_set_outdated(struct node *node, const char *detail)
{
    if (!node->membership->has_old_directory && !node->membership->is_removed) {
        set_old_directory(node, detail);
        store_tombstone(node, TOMBSTONE_OLD_DIRECTORY);
    }
}

void members_peer_refused(struct node *node, struct peer *peer, bool is_by_peer, enum err err, const char *text)
{
    notes_of(node, peer)->was_refused = true;
    if (!is_by_peer)
        notes_of(node, peer)->has_new_directory |= err == ERR_NEW_DIRECTORY;
    else if (err == ERR_REMOVED)
        table_removes_self(node, text);
    else if (err == ERR_NEW_DIRECTORY)
        set_rejected(node, peer, true);
    else if (err == ERR_OLD_DIRECTORY)
        table_set_outdated(node, text);
    else if (err == ERR_REPLACED)
        restored_found_successor(node, peer->member.address);
}

void members_peer_up(struct node *node, struct peer *peer, bool is_blank)
{
    struct peer_notes *notes = notes_of(node, peer);
    notes->is_blank = is_blank;
    notes->was_refused = notes->has_new_directory = false;
    set_rejected(node, peer, false);
    announce_peer_up(node, peer);
}

void members_notice(struct node *node, const char *text)
{
    if (strcmp(node->notice, text) != 0) {
        mutex_lock(&node->view_lock);
        copy_text(node->notice, sizeof(node->notice), text);
        mutex_unlock(&node->view_lock);
    }
}

/* ---- a new table ----------------------------------------------------------------------------- */

/* Publishes the ids of the removed nodes. The caller holds view_lock. */
static void show_removed(struct node *node, const struct members *table)
{
    static_assert((int)NODE_REMOVED_MAX == (int)MEMBERS_ROWS_MAX, "all rows fit");
    node->removed_count = 0;
    for (uint32_t i = 0; i < table->rows_count; i++)
        if (!members_is_live(&table->rows[i]))
            node->removed[node->removed_count++] = table->rows[i].id;
}

/* Rebuilds node->peers from the member table, keeping the state of known peers, and publishes the result. */
static void update_peers(struct node *node)
{
    struct membership *membership = node->membership;
    const struct members *table = &membership->table;
    struct peer *peers = alloc_array(NODE_MEMBERS_MAX, sizeof(*peers));
    struct peer_notes notes[NODE_MEMBERS_MAX] = {0};
    uint32_t count = 0;
    for (uint32_t i = 0; i < table->rows_count && count < NODE_MEMBERS_MAX; i++) {
        const struct members_row *row = &table->rows[i];
        if (!members_is_live(row))
            continue;
        const struct peer *old = node_find_peer(node, row->id);
        if (old != NULL && strcmp(old->member.name, row->name) == 0) { /* the ids of a blank node are provisional */
            peers[count] = *old;
            notes[count] = *notes_of(node, old);
        }
        notes[count].needs_table = true;
        notes[count].rejects_directory &= members_is_blank(node);
        struct peer *peer = &peers[count++];
        peer->member.id = row->id;
        memcpy(peer->member.name, row->name, NAME_SIZE);
        copy_text(peer->member.address, NODE_ADDRESS_MAX_BYTES, node_address_of(node, row));
        /* Prefer the HTTP address that the peer reported itself: the table's may predate the peer's last restart. */
        bool is_self_reported = peer->incarnation != 0;
        if (row->id == node->options.id)
            copy_text(peer->member.http_address, NODE_ADDRESS_MAX_BYTES, node->options.http_address);
        else if (!is_self_reported && row->http_address[0] != 0)
            copy_text(peer->member.http_address, NODE_ADDRESS_MAX_BYTES, row->http_address);
        copy_text(peer->zone, sizeof(peer->zone), row->zone);
        peer->state = row->state;
        peer->learner = row->learner;
        peer->is_awaited = table->revision != 0 && row->incarnation == 0;
        peer->slots = 0;
        for (uint32_t k = 0; k < table->places_count; k++)
            peer->slots += (row->learner && row->state == MEMBERS_ACTIVE) || members_has(&table->places[k], row->id);
    }
    memcpy(membership->notes, notes, sizeof(notes));
    if (table->replica_count != node->published_replica_count && table->replica_count != node->options.replica_count) {
        log_warn("node",
                 "'cluster.replica_count' differs from the number in use: a restore would use it, and 'lethectl "
                 "replicas set' changes the number now",
                 "replicas=%u configured=%" PRIu64, (unsigned)table->replica_count, node->options.replica_count);
    }
    mutex_lock(&node->view_lock);
    memcpy(node->peers, peers, count * sizeof(*peers));
    node->peers_count = count;
    show_removed(node, table);
    node->published_revision = table->revision;
    if (!members_is_blank(node)) {
        (void)snprintf(node->published_identity, sizeof(node->published_identity), "%.16s",
                       cluster_identity_text(&membership->identity).text);
    }
    node->published_cluster = membership->identity;
    node->published_replica_count = table->replica_count;
    node->published_missing = grow_count_missing(node);
    node->published_level = table->feature_level;
    mutex_unlock(&node->view_lock);
    free(peers);
}

static void follow_table(struct node *node)
{
    const struct members *table = &node->membership->table;
    const struct members_row *self = members_find(table, node->options.id);
    update_peers(node);
    table_update_rejection(node);
    node->world.set_members(node->world.arg, table);
    for (uint32_t i = 0; i < node->groups_count; i++) {
        members_config_changed(&node->groups[i]);
        group_touch(&node->groups[i]);
    }
    if (self != NULL && self->state == MEMBERS_REMOVED)
        table_removes_self(node, "the member table says so");
    node->view_due = true;
}

/* Refuses a table with a higher feature level than this build's, because the cluster may then use commands that this
 * build cannot apply. */
static enum err check_level(const struct node *node, const struct members *table, struct why *why)
{
    uint32_t own = node->options.feature_level;
    return table->feature_level <= own ? OK
                                       : why_set(why, ERR_WRONG_FORMAT,
                                                 "the cluster uses feature level %u, and this build supports level %u: "
                                                 "start a newer build",
                                                 table->feature_level, own);
}

/* If this node is the only member, sets its name in the table to the configured name. */
static void rename_self(const struct node *node, struct members *table)
{
    struct members_row *self = members_find(table, node->options.id);
    if (members_is_live(self) && table_count_live(table) == 1)
        copy_text(self->name, sizeof(self->name), node->options.name);
}

static enum err check_name(const struct node *node, const struct members *table, struct why *why)
{
    const struct members_row *self = members_find(table, node->options.id);
    if (self == NULL || node->options.name[0] == 0 || strcmp(self->name, node->options.name) == 0)
        return OK;
    return why_set(why, ERR_WRONG_IDENTITY,
                   "the data belongs to node '%s', but this is node '%s': correct 'node.name', or use another data "
                   "directory",
                   self->name, node->options.name);
}

void table_set(struct node *node, struct members *table)
{
    rename_self(node, table);
    members_done(&node->membership->table);
    node->membership->table = *table;
    *table = (struct members){0};
    follow_table(node);
}

void table_adopt(struct node *node, struct members *table)
{
    struct membership *membership = node->membership;
    struct why why = {0};
    if (table->revision <= membership->table.revision) {
        members_done(table);
        return;
    }
    if (check_level(node, table, &why) != OK) {
        members_done(table);
        node_fail(node, ERR_WRONG_FORMAT, why.text);
        return;
    }
    log_info("node", "member table changed", "revision=%" PRIu64, table->revision);
    table_put(disk_batch(node), table);
    disk_want_sync(node);
    table_set(node, table);
}

/* Whether slot 0's table should be read again. False during an install, while the slot's rows are inconsistent. */
static bool may_have_changed(const struct node *node)
{
    const struct membership *membership = node->membership;
    const struct group *group = &node->groups[0];
    return (!membership->has_read_table || membership->table_read_index != group->applied) &&
           replica_is_complete(group);
}

/* Reads the table only to bring it into the cache, so that table_refresh does not block the loop on the disk. */
static void read_table_ahead(struct node *node, slot_id slot, uint64_t arg)
{
    (void)arg;
    struct store_value value;
    store_value_init(&value);
    enum err err = store_get_slot_value(node->store, NULL, slot, STORE_SLOT_MEMBERS, &value, &(struct bytes){0});
    (void)err;
    store_value_done(&value);
}

void table_refresh(struct node *node)
{
    if (!may_have_changed(node))
        return;
    node->membership->has_read_table = true;
    node->membership->table_read_index = node->groups[0].applied;
    struct members table = {0};
    struct why why = {0};
    enum err err = table_load(node->store, STORE_SLOT_MEMBERS, &table, &why);
    if (err != OK) {
        node_fail(node, err, why.text);
        return;
    }
    table_adopt(node, &table);
}

/* ---- start and end --------------------------------------------------------------------------- */

/* Loads the newest table among slot 0's state, this node's stored copy, and the cluster's first table. */
static enum err boot_table(struct node *node, struct why *why)
{
    struct members *table = &node->membership->table;
    struct members announced = {0}, own = {0};
    if (members_is_blank(node))
        table_from_options(node, table);
    else if (node->membership->first.rows_count > 0)
        members_copy(&node->membership->first, table);
    else
        table_of_one(node, table);
    enum err err = table_load(node->store, STORE_SLOT_KNOWN_MEMBERS, &announced, why);
    if (err == OK)
        err = table_load(node->store, STORE_SLOT_MEMBERS, &own, why);
    struct members *newest = own.revision > announced.revision ? &own : &announced;
    if (err == OK && newest->revision > 0) {
        members_done(table);
        *table = *newest;
        *newest = (struct members){0};
    }
    members_done(&own);
    members_done(&announced);
    /* Do not rename this node if 'cluster.members' still lists the stored name. The data directory then belongs to
     * that node, or is a copy of it, and check_name refuses it. */
    const struct members_row *self = members_find(table, node->options.id);
    if (self != NULL && !options_have_name(node, self->name))
        rename_self(node, table);
    if (err == OK)
        err = check_name(node, table, why);
    return err == OK ? check_level(node, table, why) : err;
}

enum err members_boot(struct node *node, struct why *why)
{
    struct membership *membership = node->membership = alloc_zero(sizeof(*membership));
    node->may_be_former_replica = members_may_be_former_replica;
    membership->slots = alloc_array(node->groups_count, sizeof(struct slot_membership));
    enum err err = bootstrap_boot(node, why);
    if (err == OK)
        err = boot_table(node, why);
    if (err == OK)
        err = restored_boot(node, why);
    if (err != OK)
        return err;
    struct store_value value;
    store_value_init(&value);
    struct bytes tombstone;
    err = store_get_slot_value(node->store, NULL, 0, STORE_SLOT_TOMBSTONE, &value, &tombstone);
    if (err == OK && bytes_is_equal(tombstone, bytes_of_string(TOMBSTONE_OLD_DIRECTORY)))
        set_old_directory(node, "known from an earlier start");
    else if (err == OK && tombstone.len > 0)
        set_removed(node, "known from an earlier start");
    store_value_done(&value);
    return err == ERR_NOT_FOUND ? OK : err;
}

void members_start(struct node *node)
{
    node->membership->started_ms = node->now_ms;
    node->membership->growth.was_blank = members_is_blank(node);
    update_peers(node);
    for (uint32_t i = 0; i < node->groups_count; i++)
        members_config_changed(&node->groups[i]);
    /* Skip the wait after startup (grow.c) if this node does not listen for peers, or if every slot needs other
     * voters. In the second case the node cannot serve apart from its cluster. */
    bool can_serve_alone = false;
    for (uint32_t i = 0; i < node->groups_count; i++)
        can_serve_alone |= group_is_only_voter(&node->groups[i]);
    node->membership->growth.may_serve = !can_serve_alone || node->options.listen[0] == 0;
    table_update_rejection(node);
    replace_raise_alarm(node);
}

void members_free(struct node *node)
{
    struct membership *membership = node->membership;
    if (membership == NULL)
        return;
    announce_free(membership);
    offer_clear(&membership->offer);
    members_done(&membership->first);
    members_done(&membership->table);
    free(membership->slots);
    free(membership);
}

void members_tick(struct node *node)
{
    struct membership *membership = node->membership;
    if (!membership->has_read_table ||
        (may_have_changed(node) && reads_pass(&membership->table_gate, &node->groups[0], read_table_ahead, 0))) {
        table_refresh(node);
    }
    bootstrap_tick(node);
    grow_tick(node);
    restored_tick(node);
}

static void watch_operation(struct node *node)
{
    struct membership *membership = node->membership;
    uint32_t settled = announce_count_settled(node);
    bool is_owed =
        node->groups[0].role == RAFT_LEADER && settled < node->groups_count && members_may_move(&membership->table);
    owed_set(&membership->operation, node->now_ms, is_owed && settled == membership->settled ? "moving" : NULL);
    membership->settled = settled;
}

void members_get_overdue(const struct node *node, struct node_metrics *ret)
{
    const struct membership *membership = node->membership;
    int64_t allowed_ms = (int64_t)node->options.erase_deadline_ms + NODE_PURGE_DROPPED_MS;
    for (uint32_t i = 0; i < node->groups_count; i++) {
        const struct slot_membership *slot = &membership->slots[i];
        if (slot->settled != membership->table.revision)
            overdue_offer_owed(ret, NODE_WORK_JOB, (int32_t)i, &membership->operation, node->now_ms);
        if (slot->stale.blocked_by != NULL)
            overdue_offer(ret, NODE_WORK_PURGE, (int32_t)i, (int64_t)node->now_ms - slot->stale.since_ms - allowed_ms,
                          slot->stale.blocked_by);
    }
}

void members_second(struct node *node)
{
    watch_operation(node);
    balance_second(node);
    change_second(node);
    grow_second(node);
    replace_second(node);
    reconfigure_second(node);
    announce_second(node);
    removal_second(node);
}

/* ---- driver.h -------------------------------------------------------------------------------- */

const struct members *node_members(const struct node *node)
{
    return &node->membership->table;
}

bool node_has_peers(struct store *store, bool otherwise)
{
    struct members first = {0}, announced = {0}, own = {0};
    struct cluster_identity identity;
    struct why why = {0};
    bool is_read = bootstrap_read(store, &identity, &first, &why) == OK &&
                   table_load(store, STORE_SLOT_KNOWN_MEMBERS, &announced, &why) == OK &&
                   table_load(store, STORE_SLOT_MEMBERS, &own, &why) == OK;
    const struct members *newest = own.revision > announced.revision ? &own : &announced;
    uint32_t live = table_count_live(newest->revision > 0 ? newest : &first);
    members_done(&first);
    members_done(&announced);
    members_done(&own);
    return is_read ? live > 1 : otherwise;
}

uint32_t node_feature_level(const struct node *node)
{
    return node->options.feature_level;
}

enum err node_admits(const struct node *node, node_id peer, uint64_t incarnation, uint32_t feature_level,
                     bool has_identity, struct why *why)
{
    const struct members *table = &node->membership->table;
    const struct members_row *row = members_find(table, peer);
    if (row == NULL && has_identity)
        return OK;
    if (row == NULL)
        return why_set(why, ERR_WRONG_IDENTITY, "node %u is not a member: add it first", (unsigned)peer);
    if (row->state == MEMBERS_REMOVED) {
        return why_set(why, ERR_REMOVED,
                       "node %u was removed from the cluster permanently: start it with an empty data directory",
                       (unsigned)peer);
    }
    if (row->incarnation != 0 && row->incarnation != incarnation)
        return why_set(why, ERR_NEW_DIRECTORY, "the cluster knows node %u with another data directory", (unsigned)peer);
    if (feature_level < table->feature_level) {
        return why_set(why, ERR_WRONG_FORMAT,
                       "node %u supports feature level %u, and the cluster uses level %u: start it "
                       "with a newer build",
                       (unsigned)peer, feature_level, table->feature_level);
    }
    return OK;
}

static bool votes_in_slot_0(const struct node *node, node_id id)
{
    struct raft_status status;
    raft_status(node->groups[0].raft, &status);
    return wire_ids_have(status.config.voters, status.config.voters_count, id) ||
           wire_ids_have(status.config.voters_old, status.config.voters_old_count, id);
}

/* Whether this node accepts Raft packets from the peer. A new node may connect as soon as it is in the table, so
 * that any node can send it the table. But until the table records its incarnation, two partitioned nodes could
 * accept different data directories under its id. So until then only the leader of slot 0, which records the
 * incarnation, accepts its packets. Voters of slot 0 are exempt, because they are needed to elect that leader. */
static bool accepts_peer(const struct node *node, node_id peer)
{
    const struct members *table = &node->membership->table;
    const struct members_row *row = members_find(table, peer);
    return row == NULL || row->incarnation != 0 || table->revision == 0 || node->groups[0].role == RAFT_LEADER ||
           votes_in_slot_0(node, peer);
}

bool members_accept(const struct group *group, const struct raft_packet *packet)
{
    const struct node *node = group->node;
    bool is_in_cluster = !members_is_blank(node);
    return is_in_cluster && node_rejection(node) == OK && accepts_peer(node, packet->from) &&
           removal_accepts_packets(group);
}

bool members_may_tick(const struct group *group)
{
    enum err err = node_rejection(group->node);
    return (err == OK || err == ERR_STARTING) && removal_may_tick(group);
}
