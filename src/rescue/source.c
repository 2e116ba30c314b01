/* SPDX-License-Identifier: Apache-2.0 */
/* Opens data directories of stopped nodes, and backups, for reading. A directory that is in use
 * is refused, because its data would change. */
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/alloc.h"
#include "msg/msg.h"
#include "rescue/rescue.h"
#include "store/backup.h"
#include "sys/file.h"
#include "wire/config.h"
#include "wire/members.h"

static char *path_in(const char *dir, const char *name)
{
    struct buf buf = BUF_INIT;
    buf_printf(&buf, "%s/%s", dir, name);
    char *path = alloc_string(buf_string(&buf));
    buf_done(&buf);
    return path;
}

/* RocksDB locks this file while the database is open for writing. */
static enum err check_unused(const char *dir, struct why *why)
{
    struct flock lock = {.l_type = F_WRLCK, .l_whence = SEEK_SET};
    char *path = path_in(dir, "db/LOCK");
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    bool is_used = fd >= 0 && fcntl(fd, F_GETLK, &lock) == 0 && lock.l_type != F_UNLCK;
    if (fd >= 0)
        (void)close(fd);
    free(path);
    return is_used ? why_set(why, ERR_LOCKED, "a node is using '%s': stop it first", dir) : OK;
}

/* ---- state of a source ------------------------------------------------------------------------------ */

/* Reads the newest configuration, committed or not. */
static enum err read_config(struct store *store, uint32_t number, struct raft_config *ret, struct why *why)
{
    struct store_iter *iter = store_iter_configs(store, number);
    enum err bad = OK;
    while (bad == OK && store_iter_next(iter)) {
        uint64_t term = 0;
        bad = wire_config_decode(store_iter_config(iter, &term), ret, why);
    }
    enum err err = store_iter_done(iter);
    return bad != OK ? bad : err;
}

static enum err read_slot(struct rescue_source *source, uint32_t number, struct why *why)
{
    struct rescue_slot *slot = &source->slots[number];
    struct backup_slot row = {0};
    enum err err = backup_read_slot(source->store, number, &row, why);
    if (err == OK && row.state != BACKUP_SLOT_MOVED)
        err = read_config(source->store, number, &slot->config, why);
    if (err == OK)
        err = store_log_bounds(source->store, number, &slot->log_base, &slot->log_base_term, &(uint64_t){0});
    if (err == OK)
        err = store_get_suspect(source->store, number, &slot->has_lost_log);
    if (err != OK)
        return why_set(why, err, "cannot read slot %u in '%s'", number, source->dir);
    slot->applied = row.applied;
    slot->last_delete = row.last_delete;
    slot->log_index = row.log_index;
    slot->log_term = row.log_term;
    slot->hard_term = row.hard_term;
    slot->state = "ok";
    bool has_promises = !source->is_backup && store_promise(source->store) != NULL;
    bool is_behind = has_promises && store_check_promise(source->store, number, NULL) != OK;
    slot->has_lost_log |= is_behind;
    /* The database has lost what the log no longer has. No node starts with it. */
    bool lacks_rows =
        row.state == BACKUP_SLOT_WHOLE && row.applied.index < slot->log_base && !MUTANT(recover_trusts_old_rows);
    if (row.state == BACKUP_SLOT_INCOMPLETE || lacks_rows)
        slot->state = "incomplete";
    else if (row.state == BACKUP_SLOT_MOVED)
        slot->state = "moved";
    else if (is_behind)
        slot->state = "suspect";
    else if (row.applied.index == 0 && row.log_index == 0)
        slot->state = "empty";
    return OK;
}

static enum err read_table(struct rescue_source *source, enum store_slot_key key, struct why *why)
{
    struct store_value value;
    struct bytes bytes = BYTES_NONE;
    store_value_init(&value);
    enum err err = store_get_slot_value(source->store, NULL, 0, key, &value, &bytes);
    struct reader reader = reader_of(bytes);
    uint64_t revision = reader_le64(&reader);
    if (err == OK && bytes.len > 8 && revision > source->table.revision) {
        members_done(&source->table);
        err = members_decode(bytes_of(bytes.data + 8, bytes.len - 8), &source->table, why);
        source->table.revision = revision;
    }
    store_value_done(&value);
    return err == ERR_NOT_FOUND ? OK : err;
}

/* Whether the node was removed from the cluster before it stopped, or refused for its old data directory. */
static enum err read_tombstone(struct rescue_source *source)
{
    struct store_value value;
    struct bytes text = BYTES_NONE;
    store_value_init(&value);
    enum err err = store_get_slot_value(source->store, NULL, 0, STORE_SLOT_TOMBSTONE, &value, &text);
    source->is_removed = err == OK && bytes_is_equal(text, bytes_of_string("removed"));
    source->is_outdated =
        err == OK && bytes_is_equal(text, bytes_of_string("outdated")) && !MUTANT(recover_trusts_old_copy);
    store_value_done(&value);
    return err == ERR_NOT_FOUND ? OK : err;
}

static enum err read_cluster(struct rescue_source *source, struct why *why)
{
    struct store_value value;
    struct bytes row = BYTES_NONE;
    struct members first = {0};
    store_value_init(&value);
    enum err err = store_get_slot_value(source->store, NULL, 0, STORE_SLOT_CLUSTER, &value, &row);
    if (err == OK)
        err = cluster_identity_decode_row(row, &source->cluster, &first, why);
    members_done(&first);
    store_value_done(&value);
    return err == ERR_NOT_FOUND ? OK : err;
}

static enum err open_store(struct rescue_source *source, struct why *why)
{
    struct store_options options;
    if (source->is_backup) {
        struct backup_manifest manifest;
        enum err err = backup_read_manifest(source->dir, &manifest, why);
        if (err != OK)
            return err;
        source->created_ms = manifest.created_ms;
        err = backup_open(source->dir, &source->store, why);
        if (err == OK && store_identity(source->store)->slot_count != manifest.identity.slot_count)
            err = why_set(why, ERR_CORRUPT, "the manifest is of another backup");
        source->listed = manifest.slots;
        manifest.slots = NULL;
        backup_manifest_done(&manifest);
        return err;
    }
    enum err err = check_unused(source->dir, why);
    if (err != OK)
        return err;
    store_options_init(&options);
    options.dir = source->dir;
    options.read_only = true;
    options.accept_short_log = true; /* without a sound promise file, all slots are suspect */
    return store_open(&options, &source->store, why);
}

static enum err open_dir(struct rescue_source *source, const char *dir, struct why *why)
{
    char *manifest = path_in(dir, "manifest");
    source->dir = alloc_string(dir);
    source->is_backup = file_is_there(manifest);
    free(manifest);
    enum err err = open_store(source, why);
    if (err != OK)
        why_wrap(why, "'%s'", dir);
    return err;
}

static enum err read_source(struct rescue_source *source, struct why *why)
{
    enum err err = OK;
    source->identity = *store_identity(source->store);
    const struct msg_options options = {
        .store = source->store, .slot_count = source->identity.slot_count, .memory_bytes = 1};
    source->msg = msg_new(&options);
    source->slots = alloc_array(source->identity.slot_count, sizeof(*source->slots));
    for (uint32_t i = 0; err == OK && i < source->identity.slot_count; i++)
        err = read_slot(source, i, why);
    if (err == OK)
        err = read_table(source, STORE_SLOT_MEMBERS, why);
    if (err == OK)
        err = read_table(source, STORE_SLOT_KNOWN_MEMBERS, why);
    if (err == OK)
        err = read_cluster(source, why);
    return err == OK ? read_tombstone(source) : err;
}

const struct rescue_source *rescue_newest_table(const struct rescue_source *sources, uint32_t count)
{
    const struct rescue_source *newest = NULL;
    for (uint32_t i = 0; i < count; i++) {
        uint64_t revision = sources[i].table.revision;
        if (revision > 0 && (newest == NULL || revision > newest->table.revision))
            newest = &sources[i];
    }
    return newest;
}

static bool is_only_voter(const struct rescue_source *source)
{
    bool ret = true;
    for (uint32_t i = 0; i < source->identity.slot_count; i++) {
        const struct raft_config *config = &source->slots[i].config;
        ret &=
            config->voters_count == 1 && config->voters_old_count == 0 && config->voters[0] == source->identity.node_id;
    }
    return ret;
}

static bool has_applied(const struct rescue_source *source)
{
    bool ret = false;
    for (uint32_t i = 0; i < source->identity.slot_count; i++)
        ret |= source->slots[i].applied.index > 0;
    return ret;
}

/* Whether the other node would refuse this directory as an old copy: it has met a start that the directory lacks, or has
 * entries from a node that still believes that it is alone. A row that cannot be read proves nothing. */
static bool is_old_for(const struct rescue_source *source, const struct rescue_source *other)
{
    const struct store_identity *own = &source->identity;
    struct row_peer met;
    if (other == source || other->is_backup || MUTANT(recover_needs_tombstone) ||
        store_get_peer(other->store, own->node_id, &met) != OK || met.incarnation != own->incarnation)
        return false;
    if (met.boot > own->boot)
        return true;
    uint64_t since = own->boot - met.boot;
    if (since < own->starts_count && memcmp(own->starts[since], met.nonce, sizeof(met.nonce)) != 0)
        return true;
    return is_only_voter(source) && has_applied(other) &&
           store_get_peer(source->store, other->identity.node_id, &met) == ERR_NOT_FOUND;
}

/* A node that was removed while it was down does not know it, but others do. Its data lacks all
 * later deletes. So does an old copy, which can have the highest term, because it has run alone. */
static void find_removed(struct rescue_source *sources, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++) {
        struct rescue_source *source = &sources[i];
        for (uint32_t k = 0; k < count && !source->is_backup && !cluster_identity_is_none(&source->cluster); k++) {
            const struct members_row *row = members_find(&sources[k].table, source->identity.node_id);
            source->is_removed |= row != NULL && row->state == MEMBERS_REMOVED;
            source->is_outdated |= is_old_for(source, &sources[k]);
        }
        for (uint32_t slot = 0; slot < source->identity.slot_count; slot++) {
            source->slots[slot].has_lost_log |= source->is_outdated;
            if (source->is_removed || (source->is_outdated && count > 1))
                source->slots[slot].state = source->is_removed ? "removed" : "outdated";
        }
    }
}

enum err rescue_refuse_removed(const struct rescue_source *sources, uint32_t count, struct why *why)
{
    for (uint32_t i = 0; i < count; i++) {
        if (sources[i].is_removed)
            return why_set(why, ERR_BAD_PARAMETER,
                           "'%s' belongs to node %llu, which was removed from the cluster, and lacks "
                           "all later deletes: do not use it",
                           sources[i].dir, (unsigned long long)sources[i].identity.node_id);
        if (sources[i].is_outdated && count > 1)
            return why_set(
                why, ERR_BAD_PARAMETER,
                "'%s' is an old copy of the data of node %llu, and lacks all later deletes: name the newest copy, "
                "or count the node as lost",
                sources[i].dir, (unsigned long long)sources[i].identity.node_id);
    }
    return OK;
}

const struct rescue_source *rescue_first_member(const struct rescue_source *sources, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++)
        if (!cluster_identity_is_none(&sources[i].cluster))
            return &sources[i];
    return &sources[0];
}

static enum err check_together(const struct rescue_source *sources, uint32_t count, struct why *why)
{
    const struct rescue_source *first = rescue_first_member(sources, count);
    for (uint32_t i = 1; i < count; i++) {
        const struct store_identity *a = &sources[0].identity, *b = &sources[i].identity;
        if (strcmp(a->cluster_id, b->cluster_id) != 0 || a->slot_count != b->slot_count)
            return why_set(why, ERR_BAD_PARAMETER,
                           "'%s' is from cluster '%s' with %u slots, but '%s' from '%s' with %u", sources[0].dir,
                           a->cluster_id, a->slot_count, sources[i].dir, b->cluster_id, b->slot_count);
        bool is_empty = cluster_identity_is_none(&sources[i].cluster);
        if (!is_empty && !cluster_identity_is_same(&first->cluster, &sources[i].cluster))
            return why_set(why, ERR_BAD_PARAMETER,
                           "'%s' and '%s' are of two clusters with the same name: one has the "
                           "identity %s, the "
                           "other %s",
                           first->dir, sources[i].dir, cluster_identity_text(&first->cluster).text,
                           cluster_identity_text(&sources[i].cluster).text);
        /* The id of an empty data directory is provisional. */
        for (uint32_t k = 0; k < i && !cluster_identity_is_none(&sources[i].cluster); k++)
            if (sources[k].identity.node_id == b->node_id && !cluster_identity_is_none(&sources[k].cluster))
                return why_set(why, ERR_BAD_PARAMETER, "'%s' and '%s' are both from node %llu", sources[k].dir,
                               sources[i].dir, (unsigned long long)b->node_id);
    }
    return OK;
}

/* dirs or stores is NULL. */
static enum err open_sources(const char *const *dirs, struct store *const *stores, uint32_t count,
                             struct rescue_source **ret_sources, struct why *why)
{
    struct rescue_source *sources = alloc_array(count, sizeof(*sources));
    enum err err = OK;
    for (uint32_t i = 0; stores != NULL && i < count; i++)
        sources[i] = (struct rescue_source){.dir = alloc_string("an open store"), .store = stores[i]};
    for (uint32_t i = 0; err == OK && i < count; i++) {
        err = stores == NULL ? open_dir(&sources[i], dirs[i], why) : OK;
        if (err == OK)
            err = read_source(&sources[i], why);
    }
    if (err == OK)
        err = check_together(sources, count, why);
    if (err != OK) {
        rescue_close(sources, count);
        return err;
    }
    find_removed(sources, count);
    *ret_sources = sources;
    return OK;
}

enum err rescue_open(const char *const *dirs, uint32_t count, struct rescue_source **ret_sources, struct why *why)
{
    if (count == 0 || count > RESCUE_SOURCES_MAX)
        return why_set(why, ERR_BAD_PARAMETER, "%u directories are named, 1 to %d are possible", count,
                       RESCUE_SOURCES_MAX);
    return open_sources(dirs, NULL, count, ret_sources, why);
}

enum err rescue_open_stores(struct store *const *stores, uint32_t count, struct rescue_source **ret_sources,
                            struct why *why)
{
    return open_sources(NULL, stores, count, ret_sources, why);
}

void rescue_close(struct rescue_source *sources, uint32_t count)
{
    for (uint32_t i = 0; sources != NULL && i < count; i++) {
        msg_free(sources[i].msg);
        store_close(sources[i].store);
        members_done(&sources[i].table);
        free(sources[i].slots);
        free(sources[i].listed);
        free(sources[i].dir);
    }
    free(sources);
}

static bool is_whole(const struct rescue_slot *slot)
{
    return strcmp(slot->state, "ok") == 0 || strcmp(slot->state, "suspect") == 0;
}

int rescue_best(const struct rescue_source *sources, uint32_t count, uint32_t number)
{
    int best = -1;
    for (uint32_t i = 0; i < count; i++) {
        const struct rescue_slot *slot = &sources[i].slots[number];
        if (is_whole(slot) && (best < 0 || rescue_is_newer(slot, &sources[best].slots[number])))
            best = (int)i;
    }
    return best;
}

/* Whether the slot moves to the node, and had other voters when the node last heard of it. */
static bool is_arriving(const struct members *table, uint32_t slot, node_id id, const struct raft_config *config)
{
    const struct members_place *place = &table->places[slot];
    bool is_placed = config->voters_count == place->count;
    for (uint8_t i = 0; i < config->voters_count; i++)
        is_placed &= members_has(place, config->voters[i]);
    for (uint32_t i = 0; i < table->operation.moves_count && !is_placed && members_has(place, id); i++)
        if (table->operation.moves[i].slot == slot && !members_has(&table->operation.moves[i].from, id))
            return true;
    return false;
}

/* A new replica that catches up by the log has the entry that adds it only after all earlier ones. One that the
 * slot has left can still be an old voter or a learner in its own configuration. */
static bool is_replica(const struct members *table, const struct rescue_source *source, uint32_t slot)
{
    const struct raft_config *config = &source->slots[slot].config;
    node_id id = source->identity.node_id;
    bool is_learner = wire_ids_have(config->learners, config->learners_count, id);
    bool is_voter = wire_ids_have(config->voters, config->voters_count, id);
    return members_should_hold(table, slot, id) && (is_learner || is_voter) && !is_arriving(table, slot, id, config);
}

bool rescue_may_be_stale(const struct rescue_source *sources, uint32_t count, uint32_t slot)
{
    const struct rescue_source *newest = rescue_newest_table(sources, count);
    if (newest == NULL || slot >= newest->table.places_count || newest->table.places[slot].count == 0 ||
        MUTANT(restore_left_rows))
        return false;
    bool has_rows = false;
    for (uint32_t i = 0; i < count; i++) {
        if (!is_whole(&sources[i].slots[slot]))
            continue;
        if (is_replica(&newest->table, &sources[i], slot))
            return false;
        has_rows = true;
    }
    return has_rows;
}
