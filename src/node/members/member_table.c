/* SPDX-License-Identifier: Apache-2.0 */
/* Loads, stores and updates this node's copy of the member table. The table decides which peers this node connects to,
 * which slots it holds, and whether it belongs to the cluster at all.
 *
 * Revision 0 is the table with which the cluster began (bootstrap.c). Later revisions come from slot 0's state or from
 * another node (announce.c), and the newest revision wins. Each node stores its copy under a separate key, so that a
 * node without a replica of slot 0 still has it after a restart. The option 'cluster.members' only says which nodes a
 * blank node connects to, and overrides the addresses of members. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/alloc.h"
#include "node/disk/disk.h"
#include "node/health/fail.h"
#include "node/members/state.h"
#include "sys/log.h"
#include "wire/level.h"

enum { LOG_EVERY_MS = 30000 };

/* ---- reading and storing --------------------------------------------------------------------- */

static enum err decode_stored(struct bytes bytes, struct members *ret, struct why *why)
{
    struct reader reader = reader_of(bytes);
    uint64_t revision = reader_le64(&reader);
    enum err err = members_decode(reader_bytes(&reader, reader_left(&reader)), ret, why);
    if (err == OK)
        ret->revision = revision;
    return err;
}

/* Reads the table that is stored under `key` in slot 0 into *ret, which the caller has zeroed. If no table is
 * stored, returns OK and leaves *ret as it is, with revision 0. */
static enum err table_load(struct store *store, enum store_slot_key key, struct members *ret, struct why *why)
{
    assert(ret->rows_count == 0);
    struct store_value buffer;
    store_value_init(&buffer);
    struct bytes bytes;
    enum err err = store_get_slot_value(store, /* snapshot */ NULL, /* slot */ 0, key, &buffer, &bytes);
    if (err == ERR_NOT_FOUND)
        err = OK;
    else if (err != OK)
        (void)why_set(why, err, "cannot read it: %s", err_sentence(err));
    else if (bytes.len > 0)
        err = decode_stored(bytes, ret, why);

    store_value_done(&buffer);
    if (err != OK)
        why_wrap(why, "the member table");
    return err;
}

/* Replaces *table by the newest stored table, if there is one: this node's copy, or the table in slot 0's state. */
static enum err load_newest(struct store *store, struct members *table, struct why *why)
{
    struct members copy = {0}, replicated = {0};
    enum err err = table_load(store, STORE_SLOT_KNOWN_MEMBERS, &copy, why);
    if (err == OK)
        err = table_load(store, STORE_SLOT_MEMBERS, &replicated, why);

    const struct members *newest = replicated.revision > copy.revision ? &replicated : &copy;
    if (err == OK && newest->revision > 0) {
        members_done(table);
        members_copy(newest, table);
    }

    members_done(&replicated);
    members_done(&copy);
    return err;
}

void table_put(struct store_batch *batch, const struct members *table)
{
    struct buf buf = BUF_INIT;
    buf_put_le64(&buf, table->revision);
    members_encode(&buf, table);
    store_put_slot_value(batch, /* slot */ 0, STORE_SLOT_KNOWN_MEMBERS, buf_bytes(&buf));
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

        /* The node's own options know more about it than its item in 'cluster.members'. */
        if (strcmp(member->name, options->name) == 0) {
            copy_text(row->zone, sizeof(row->zone), options->zone);
            copy_text(row->http_address, sizeof(row->http_address), options->http_address);
        }
    }
}

/* Builds a table in which this node is the only member and holds all slots. It serves as revision 0 on a node that was
 * added later, and so lacks the table with which the cluster began. */
static void table_of_one(const struct node *node, struct members *ret)
{
    struct members configured = {0};
    table_from_options(node, &configured);
    *ret = (struct members){.replica_count = configured.replica_count};

    /* Copy this node's row from the table that the option 'cluster.members' describes. The id in that row is only
     * derived from the option, so replace it with the real id, which was read from the data directory. */
    struct members_row *row = members_insert(ret, node->options.id);
    *row = *members_find_named(&configured, node->options.name, /* incarnation: any */ 0);
    row->id = node->options.id;
    bool is_placed = placement_plan(ret, node->options.slot_count);
    assert(is_placed);
    members_done(&configured);
}

const char *node_address_of(const struct node *node, const struct members_row *row)
{
    for (uint32_t i = 0; i < node->options.members_count; i++)
        if (strcmp(node->options.members[i].name, row->name) == 0)
            return node->options.members[i].address;
    return row->address;
}

/* ---- what the table says --------------------------------------------------------------------- */

bool table_may_lead(const struct node *node, node_id id)
{
    const struct members_row *row = members_find(&node->membership->table, id);
    if (row == NULL) /* the node was added in a later revision of the table */
        return true;
    return row->state == MEMBERS_ACTIVE;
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

    /* members_find_named prefers a member that is not leaving. It finds at least `row` itself. */
    const struct members_row *named = members_find_named(table, row->name, /* incarnation: any */ 0);
    return named->state == MEMBERS_LEAVING ? NULL : named;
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
    /* Removed members keep their rows, so they count too. */
    return node->membership->table.rows_count < 2;
}

/* ---- a new table ----------------------------------------------------------------------------- */

static void copy_row_to_peer(const struct node *node, const struct members_row *row, struct peer *peer)
{
    const struct members *table = &node->membership->table;
    peer->member.id = row->id;
    memcpy(peer->member.name, row->name, NAME_SIZE);

    copy_text(peer->member.address, NODE_ADDRESS_MAX_BYTES, node_address_of(node, row));

    /* The HTTP address in the table may be out of date. So this node takes its own from its options, and a peer that
     * has connected keeps the one from its handshake. The handshake also sets peer->incarnation. */
    bool has_connected = peer->incarnation != 0;
    if (row->id == node->options.id)
        copy_text(peer->member.http_address, NODE_ADDRESS_MAX_BYTES, node->options.http_address);
    else if (!has_connected && row->http_address[0] != 0)
        copy_text(peer->member.http_address, NODE_ADDRESS_MAX_BYTES, row->http_address);

    copy_text(peer->zone, sizeof(peer->zone), row->zone);
    peer->state = row->state;

    /* A member is awaited if it was added to the cluster, but has not connected yet, so that its row has no
     * incarnation. Revision 0 lists only the members with which the cluster began, so none of its rows is awaited. */
    peer->is_awaited = table->revision != 0 && row->incarnation == 0;
    peer->has_joined = operation_has_joined(table, row);
}

/* Warns if the table's number of replicas differs from the option, once for each new number. Call it before
 * publish_peers, while published_replica_count is still that of the previous table. */
static void warn_if_replica_count_differs(const struct node *node)
{
    unsigned count = node->membership->table.replica_count;
    bool is_new = count != node->published_replica_count;
    if (is_new && count != node->options.replica_count) {
        log_warn("node",
                 "'cluster.replica_count' differs from the number in use: a restore would use it, and 'lethectl "
                 "replica set-count' changes the number now",
                 "replicas=%u configured=%" PRIu64, count, node->options.replica_count);
    }
}

/* Copies the peers, and what other threads need of the table, into struct node. Those threads read the copies under
 * view_lock. */
static void publish_peers(struct node *node, const struct peer *peers, uint32_t count)
{
    static_assert((int)NODE_REMOVED_MAX == (int)MEMBERS_ROWS_MAX, "all rows fit");
    const struct membership *membership = node->membership;
    const struct members *table = &membership->table;

    mutex_lock(&node->view_lock);
    memcpy(node->peers, peers, count * sizeof(*peers));
    node->peers_count = count;
    node->removed_count = 0;
    for (uint32_t i = 0; i < table->rows_count; i++)
        if (!members_is_live(&table->rows[i]))
            node->removed[node->removed_count++] = table->rows[i].id;

    node->published_revision = table->revision;
    if (!members_is_blank(node)) {
        /* The text of a cluster identity is 16 hexadecimal digits and then a date. Publish only the digits. */
        (void)snprintf(node->published_identity, sizeof(node->published_identity), "%.16s",
                       cluster_identity_text(&membership->identity).text);
    }
    node->published_cluster = membership->identity;
    node->published_replica_count = table->replica_count;
    node->published_unadded_count = grow_count_missing(node);
    node->published_level = table->feature_level;
    mutex_unlock(&node->view_lock);
}

void table_update_peers(struct node *node)
{
    static_assert((int)NODE_MEMBERS_MAX == (int)MEMBERS_LIVE_MAX, "each member of a valid table has a peer");
    struct membership *membership = node->membership;
    const struct members *table = &membership->table;

    struct peer *peers = alloc_array(NODE_MEMBERS_MAX, sizeof(*peers));
    struct peer_notes notes[NODE_MEMBERS_MAX] = {0};
    uint32_t count = 0;

    for (uint32_t i = 0; i < table->rows_count; i++) {
        const struct members_row *row = &table->rows[i];
        if (!members_is_live(row))
            continue;
        assert(count < NODE_MEMBERS_MAX);

        /* A known peer keeps its state. Compare the name too: a blank node only guesses the ids, so after it has
         * joined, the same id can mean another node. */
        const struct peer *old = node_find_peer(node, row->id);
        if (old != NULL && strcmp(old->member.name, row->name) == 0) {
            peers[count] = *old;
            notes[count] = *notes_of(node, old);
        }

        notes[count].needs_table = true; /* the table is new, so announce it */

        /* A node that has lost its disk starts blank, and peers that remember its old data directory refuse its
         * connections. Once the node has joined the cluster again, forget those refusals. */
        if (!members_is_blank(node))
            notes[count].refuses_our_directory = false;
        copy_row_to_peer(node, row, &peers[count]);
        count++;
    }

    memcpy(membership->notes, notes, sizeof(notes));
    warn_if_replica_count_differs(node);
    publish_peers(node, peers, count);
    free(peers);
}

/* Adapts the peers, the connections and the groups to a new current table. */
static void adapt_to_table(struct node *node)
{
    const struct members *table = &node->membership->table;
    const struct members_row *self = members_find(table, node->options.id);
    table_update_peers(node);
    rejection_update(node);

    node->world.set_members(node->world.arg, table);

    for (uint32_t i = 0; i < node->groups_count; i++) {
        members_config_changed(&node->groups[i]);
        group_mark_stats_stale(&node->groups[i]);
    }

    if (self != NULL && self->state == MEMBERS_REMOVED)
        rejection_set_removed(node, "the member table says so");
    node->is_publish_due = true;
}

/* Refuses a table with a higher feature level than this build's, because the cluster may then use commands that this
 * build cannot apply. */
static enum err check_feature_level(const struct node *node, const struct members *table, struct why *why)
{
    uint32_t supported = node->options.feature_level;
    if (table->feature_level <= supported)
        return OK;
    return why_set(why, ERR_WRONG_FORMAT,
                   "the cluster uses feature level %u, and this build supports level %u: start a newer build",
                   table->feature_level, supported);
}

/* If this node is the only member, sets its name in the table to the configured name. So an operator can rename a
 * single node. */
static void rename_self_if_alone(const struct node *node, struct members *table)
{
    struct members_row *self = members_find(table, node->options.id);
    if (members_is_live(self) && table_count_live(table) == 1)
        copy_text(self->name, sizeof(self->name), node->options.name);
}

/* Refuses a table in which this node's id has another name than the configured one. */
static enum err check_name(const struct node *node, const struct members *table, struct why *why)
{
    const struct members_row *self = members_find(table, node->options.id);
    bool can_compare = self != NULL && node->options.name[0] != 0;
    if (!can_compare || strcmp(self->name, node->options.name) == 0)
        return OK;
    return why_set(why, ERR_WRONG_IDENTITY,
                   "the data belongs to node '%s', but this is node '%s': correct 'node.name', or use another data "
                   "directory",
                   self->name, node->options.name);
}

void table_set(struct node *node, struct members *table)
{
    assert(table_count_live(table) > 0);
    rename_self_if_alone(node, table);
    members_done(&node->membership->table);
    node->membership->table = *table;
    *table = (struct members){0};
    adapt_to_table(node);
}

/* Returns a text that says why the table cannot belong to this cluster, or NULL if it can. A valid table has a row
 * for this node even after its removal. */
static const char *find_flaw(const struct node *node, const struct members *table)
{
    if (members_find(table, node->options.id) == NULL)
        return "it lacks this node";
    if (table->replica_sets_count > node->groups_count)
        return "it has more slots than the cluster";
    return NULL;
}

void table_adopt(struct node *node, struct members *table)
{
    struct membership *membership = node->membership;
    struct why why = {0};
    if (table->revision <= membership->table.revision) {
        members_done(table);
        return;
    }

    const char *flaw = find_flaw(node, table);
    if (flaw != NULL) {
        log_every(LOG_EVERY_MS, LOG_LEVEL_ERROR, "node", "ignoring an invalid member table",
                  "revision=%" PRIu64 " detail=%s", table->revision, LOG_QUOTED(flaw));
        members_done(table);
        return;
    }

    /* The cluster may now use formats that this build cannot read. The node must then stop. */
    if (check_feature_level(node, table, &why) != OK) {
        members_done(table);
        node_fail(node, ERR_WRONG_FORMAT, why.text);
        return;
    }

    log_info("node", "member table changed", "revision=%" PRIu64, table->revision);
    table_put(disk_write_batch(node), table);
    disk_want_sync(node);
    table_set(node, table);
}

/* Whether the table should be read again from slot 0's state, because entries were applied since the last read.
 * False while that state is incomplete, as when the leader is replacing it by a copy. */
static bool should_reread_table(const struct node *node)
{
    const struct membership *membership = node->membership;
    const struct group *group = &node->groups[0];
    bool is_current = membership->has_read_table && membership->table_read_index == group->applied;
    return !is_current && replica_is_complete(group);
}

/* Prefetches the stored table, for table_refresh. Thread: the loop or a read thread */
static void prefetch_table(struct node *node, slot_id slot, uint64_t arg)
{
    (void)arg;
    struct store_value value;
    store_value_init(&value);
    enum err err =
        store_get_slot_value(node->store, /* snapshot */ NULL, slot, STORE_SLOT_MEMBERS, &value, &(struct bytes){0});
    (void)err;
    store_value_done(&value);
}

void table_refresh(struct node *node)
{
    if (!should_reread_table(node))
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

void table_tick(struct node *node)
{
    struct membership *membership = node->membership;
    if (!should_reread_table(node))
        return;

    /* The first read after startup does not wait for a prefetch. */
    bool is_first_read = !membership->has_read_table;
    if (is_first_read || reads_are_ready(&membership->table_gate, &node->groups[0], prefetch_table, /* arg */ 0))
        table_refresh(node);
}

/* ---- at the start ---------------------------------------------------------------------------- */

/* Gives the table of a restored, blank node the feature level of its rows, so that it admits no older build. The stored
 * table is a placeholder (src/restore/restore.c), of which nothing else counts. */
static enum err load_restored_level(struct store *store, struct members *table, struct why *why)
{
    struct members placeholder = {0};
    enum err err = table_load(store, STORE_SLOT_KNOWN_MEMBERS, &placeholder, why);
    table->feature_level = placeholder.feature_level;
    members_done(&placeholder);
    return err;
}

enum err table_boot(struct node *node, struct why *why)
{
    struct members *table = &node->membership->table;

    /* Start with revision 0; load_newest replaces it if a later one is stored. Normally revision 0 is `first`, the
     * table with which the cluster began. A blank node builds it from its options instead. A node that was added
     * later has no `first`, and starts with a table of itself alone. */
    if (members_is_blank(node))
        table_from_options(node, table);
    else if (node->membership->first.rows_count > 0)
        members_copy(&node->membership->first, table);
    else
        table_of_one(node, table);

    bool has_placeholder = node->is_restored && members_is_blank(node);
    enum err err =
        has_placeholder ? load_restored_level(node->store, table, why) : load_newest(node->store, table, why);
    if (err != OK)
        return err;

    /* A single node of 0.1.0 has stored no level. It must be able to go back until its upgrade is finalized. */
    if (table->feature_level == 0 && members_is_single(node) && !members_is_blank(node))
        table->feature_level = WIRE_LEVEL_1;

    /* If a later revision was loaded, check that it has this node, and no more slots than the cluster. */
    const char *flaw = table->revision > 0 ? find_flaw(node, table) : NULL;
    if (flaw != NULL)
        return why_set(why, ERR_CORRUPT, "the stored member table is invalid: %s", flaw);

    /* Suppose that the table calls this node n1, but its configured name is n2. If the node is the only member, and
     * 'cluster.members' does not list n1, the operator has renamed the node, and the table takes the new name.
     * Otherwise n2 was started on the data directory of n1 by mistake, and check_name returns an error. */
    const struct members_row *self = members_find(table, node->options.id);
    if (self != NULL && !options_have_name(node, self->name))
        rename_self_if_alone(node, table);

    err = check_name(node, table, why);
    if (err != OK)
        return err;
    return check_feature_level(node, table, why);
}

/* ---- driver.h -------------------------------------------------------------------------------- */

const struct members *node_members(const struct node *node)
{
    return &node->membership->table;
}

bool node_has_peers(struct store *store, bool otherwise)
{
    struct members table = {0};
    struct cluster_identity identity;
    struct why why = {0};

    bool is_read = bootstrap_read(store, &identity, &table, &why) == OK && load_newest(store, &table, &why) == OK;
    uint32_t live = table_count_live(&table);
    members_done(&table);
    return is_read ? live > 1 : otherwise;
}

uint32_t node_feature_level(const struct node *node)
{
    return node->options.feature_level;
}
