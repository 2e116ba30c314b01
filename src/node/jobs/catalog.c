/* SPDX-License-Identifier: Apache-2.0 */
#include "node/jobs/catalog.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/alloc.h"
#include "sys/file.h"
#include "sys/log.h"

void catalog_init(struct catalog *catalog, struct store *store, const char *data_dir, const char *backup_dir)
{
    *catalog = (struct catalog){.store = store, .saved = BUF_INIT};
    mutex_init(&catalog->lock);
    mutex_init(&catalog->saving);
    if (data_dir != NULL) {
        catalog->default_dir = backup_dir_of(data_dir, NULL, store_identity(store));
        catalog->dir = backup_dir_of(data_dir, backup_dir, store_identity(store));
    }
}

void catalog_done(struct catalog *catalog)
{
    while (catalog->count > 0)
        catalog_drop(catalog, catalog->count - 1);
    free(catalog->records);
    for (uint32_t i = 0; i < catalog->forerunners_count; i++)
        free(catalog->forerunners[i].dir);
    free(catalog->forerunners);
    free(catalog->default_dir);
    free(catalog->dir);
    free(catalog->blank_dir);
    buf_done(&catalog->saved);
    mutex_done(&catalog->saving);
    mutex_done(&catalog->lock);
}

struct catalog_record *catalog_add(struct catalog *catalog, const char *id, uint64_t created_ms)
{
    catalog->records = alloc_grow(catalog->records, catalog->count, &catalog->capacity, sizeof(*catalog->records));
    struct catalog_record *record = &catalog->records[catalog->count++];
    catalog_record_init(record, catalog->dir, store_identity(catalog->store)->slot_count);
    record->created_ms = created_ms;
    (void)snprintf(record->id, sizeof(record->id), "%s", id);
    return record;
}

void catalog_drop(struct catalog *catalog, uint32_t at)
{
    struct catalog_record *record = &catalog->records[at];
    catalog_record_done(record);
    memmove(record, record + 1, (--catalog->count - at) * sizeof(*record));
}

bool catalog_is_listed(const struct catalog_record *record)
{
    return record->state == CATALOG_KEPT || (record->state == CATALOG_REMOVED && record->is_missing);
}

struct catalog_record *catalog_find(struct catalog *catalog, struct bytes id)
{
    for (uint32_t i = catalog->count; i-- > 0;)
        if (catalog_is_listed(&catalog->records[i]) && bytes_is_equal(id, bytes_of_string(catalog->records[i].id)))
            return &catalog->records[i];
    return NULL;
}

bool catalog_add_forerunner(struct catalog *catalog, uint64_t id, uint64_t incarnation, const char *data_dir,
                            const char *backup_dir)
{
    const struct store_identity owner = {.node_id = id, .incarnation = incarnation};
    bool is_new = true;
    mutex_lock(&catalog->lock);
    for (uint32_t i = 0; i < catalog->forerunners_count; i++)
        is_new &= catalog->forerunners[i].id != id;
    if (is_new) {
        catalog->forerunners = alloc_grow(catalog->forerunners, catalog->forerunners_count,
                                          &catalog->forerunners_capacity, sizeof(*catalog->forerunners));
        catalog->forerunners[catalog->forerunners_count++] =
            (struct catalog_forerunner){id, incarnation, backup_dir_of(data_dir, backup_dir, &owner)};
    }
    mutex_unlock(&catalog->lock);
    return is_new;
}

/* at 0: this node; then its forerunners. Returns the directory of its backups; NULL: there are no more. */
static const char *get_owner(struct catalog *catalog, uint32_t at, struct store_identity *ret)
{
    const char *dir = at == 0 ? catalog->dir : NULL;
    *ret = *store_identity(catalog->store);
    mutex_lock(&catalog->lock);
    if (at > 0 && at <= catalog->forerunners_count) {
        ret->node_id = catalog->forerunners[at - 1].id;
        ret->incarnation = catalog->forerunners[at - 1].incarnation;
        dir = catalog->forerunners[at - 1].dir;
    }
    mutex_unlock(&catalog->lock);
    return dir;
}

/* ---- in the store ---------------------------------------------------------------------------- */

static void set_dir(struct catalog_record *record, const char *dir)
{
    free(record->dir);
    record->dir = alloc_string(dir);
}

/* The default directory is stored as "", because it moves with the data directory. */
void catalog_encode(const struct catalog *catalog, struct buf *out)
{
    static char none[] = "";
    struct catalog_record *stored = alloc_array(catalog->count + 1, sizeof(*stored));
    for (uint32_t i = 0; i < catalog->count; i++) {
        stored[i] = catalog->records[i];
        stored[i].dir = strcmp(stored[i].dir, catalog->default_dir) == 0 ? none : stored[i].dir;
    }
    catalog_records_encode(stored, catalog->count, store_identity(catalog->store)->slot_count, out);
    free(stored);
}

enum err catalog_load(struct catalog *catalog, struct why *why)
{
    struct store_value value;
    struct bytes bytes;
    store_value_init(&value);
    enum err err = store_get_slot_value(catalog->store, NULL, 0, STORE_SLOT_BACKUPS, &value, &bytes);
    uint32_t slot_count = store_identity(catalog->store)->slot_count;
    if (err == OK && !catalog_records_decode(bytes, slot_count, &catalog->records, &catalog->count))
        err = ERR_CORRUPT;
    if (err == OK)
        buf_append_bytes(&catalog->saved, bytes);
    catalog->capacity = catalog->count;
    for (uint32_t i = 0; i < catalog->count; i++)
        if (catalog->records[i].dir[0] == '\0' && catalog->records[i].old_node == 0)
            set_dir(&catalog->records[i], catalog->default_dir);
    store_value_done(&value);
    return err == OK || err == ERR_NOT_FOUND ? OK : why_set(why, err, "cannot read the catalog of backups");
}

/* The database refuses all writes after one has failed. */
static bool has_room(struct store *store, size_t bytes)
{
    struct store_stats stats;
    store_stats(store, &stats);
    return stats.disk_total_bytes == 0 || stats.disk_free_bytes >= bytes + (1 << 20);
}

enum err catalog_save(struct catalog *catalog, struct why *why)
{
    struct buf buf = BUF_INIT;
    enum err err = OK;
    mutex_lock(&catalog->saving);
    mutex_lock(&catalog->lock);
    catalog_encode(catalog, &buf);
    mutex_unlock(&catalog->lock);
    bool is_changed = !bytes_is_equal(buf_bytes(&buf), buf_bytes(&catalog->saved));
    if (is_changed && !has_room(catalog->store, buf.len)) {
        err = why_set(why, ERR_DISK_FULL, "the disk is too full to store the catalog of backups");
    } else if (is_changed) {
        struct store_batch *batch = store_batch_new(catalog->store);
        store_put_slot_value(batch, 0, STORE_SLOT_BACKUPS, buf_bytes(&buf));
        err = store_write_rows(catalog->store, batch, why);
        store_batch_free(batch);
        if (err == OK)
            err = store_secure(catalog->store, why);
    }
    if (err == OK) {
        buf_done(&catalog->saved);
        catalog->saved = buf;
    } else {
        buf_done(&buf);
    }
    mutex_unlock(&catalog->saving);
    return err;
}

/* ---- on the backup volume -------------------------------------------------------------------- */

static void take_manifest(struct catalog_record *record, const struct backup_manifest *manifest)
{
    record->state = CATALOG_KEPT;
    record->created_ms = manifest->created_ms;
    record->verified_ms = manifest->verified_ms;
    record->bytes = manifest->bytes;
    memcpy(record->damage, manifest->damage, sizeof(record->damage));
    record->is_missing = record->is_unreadable = false;
}

enum err catalog_read_manifest(struct catalog *catalog, const struct catalog_record *record,
                               struct backup_manifest *ret, struct why *why)
{
    struct store_identity owner;
    enum err err = backup_read_own(record->dir, record->id, store_identity(catalog->store), ret, why);
    for (uint32_t i = 1; err == ERR_NOT_FOUND && get_owner(catalog, i, &owner) != NULL; i++)
        if (backup_read_own(record->dir, record->id, &owner, ret, NULL) == OK)
            err = OK;
    return err;
}

/* Errors: ERR_NOT_FOUND, also if a later backup has the name; and as backup_manifest_decode */
static enum err read_manifest(struct catalog *catalog, const struct catalog_record *record, struct backup_manifest *ret,
                              struct why *why)
{
    enum err err = catalog_read_manifest(catalog, record, ret, why);
    return err == OK && record->created_ms != 0 && ret->created_ms != record->created_ms ? ERR_NOT_FOUND : err;
}

static uint8_t state_of(struct catalog *catalog, const struct catalog_record *record)
{
    mutex_lock(&catalog->lock);
    uint8_t state = record->state;
    mutex_unlock(&catalog->lock);
    return state;
}

static void look_at(struct catalog *catalog, struct catalog_record *record, uint64_t now_ms)
{
    struct backup_manifest manifest = {0};
    struct why why = {0};
    enum err err = read_manifest(catalog, record, &manifest, &why);
    mutex_lock(&catalog->lock);
    if (record->state == CATALOG_MAKING && err != OK) {
        record->state = CATALOG_REMOVED;
        record->removed_ms = now_ms;
    } else if (record->state <= CATALOG_KEPT && err == OK) { /* else a request has removed it meanwhile */
        take_manifest(record, &manifest);
    } else if (record->state == CATALOG_KEPT) {
        record->is_missing = err == ERR_NOT_FOUND;
        record->is_unreadable = !record->is_missing;
        if (record->is_unreadable)
            (void)snprintf(record->damage, sizeof(record->damage), "%.*s", BACKUP_DAMAGE_BYTES - 1, why.text);
    }
    mutex_unlock(&catalog->lock);
    backup_manifest_done(&manifest);
}

/* Gives a folder of dir its record: the one that it has, or that of a missing backup that was moved or renamed, or a
 * new one. The caller holds the lock. */
static void adopt(struct catalog *catalog, const char *dir, const struct backup_manifest *found)
{
    struct catalog_record *record = NULL;
    bool is_unreadable = found->created_ms == 0;
    for (uint32_t i = 0; i < catalog->count; i++) {
        struct catalog_record *one = &catalog->records[i];
        bool is_same = is_unreadable || one->created_ms == found->created_ms;
        if (one->state < CATALOG_GONE && is_same && strcmp(one->dir, dir) == 0 && strcmp(one->id, found->id) == 0)
            return;
        if (one->state == CATALOG_KEPT && one->is_missing && is_same && !is_unreadable)
            record = one;
    }
    if (record == NULL) {
        (void)catalog_add(catalog, found->id, found->created_ms);
        record = &catalog->records[catalog->count - 1];
        for (; record > catalog->records && record[-1].created_ms > found->created_ms; record--) {
            struct catalog_record later = record[-1];
            record[-1] = record[0];
            record[0] = later;
        }
    }
    memcpy(record->id, found->id, sizeof(record->id));
    set_dir(record, dir);
    take_manifest(record, found);
    record->is_unreadable = is_unreadable;
}

void catalog_look(struct catalog *catalog, uint64_t now_ms)
{
    struct backup_list list;
    struct store_identity owner;
    const char *dir;
    struct why why = {0};
    for (uint32_t i = 0; i < catalog->count; i++)
        if (state_of(catalog, &catalog->records[i]) <= CATALOG_KEPT)
            look_at(catalog, &catalog->records[i], now_ms);
    for (uint32_t at = 0; (dir = get_owner(catalog, at, &owner)) != NULL; at++) {
        if (backup_list(dir, &owner, &list, &why) != OK)
            log_warn("node", "cannot list the backups", "detail=%s", LOG_QUOTED(why.text));
        mutex_lock(&catalog->lock);
        for (uint32_t i = 0; i < list.count; i++)
            adopt(catalog, dir, &list.items[i]);
        catalog->forerunners_searched = MAX(catalog->forerunners_searched, at);
        mutex_unlock(&catalog->lock);
        backup_list_done(&list);
    }
}

static void delete_files(struct catalog *catalog, struct catalog_record *record)
{
    struct backup_manifest manifest = {0};
    struct why why = {0};
    /* The directory proves nothing: a later backup creates it again on a volume that is not mounted. */
    bool was_complete = record->bytes != 0;
    bool is_missing = was_complete ? !backup_has_files(record->dir, record->id) : !file_is_there(record->dir);
    enum err err = OK;
    enum err found = read_manifest(catalog, record, &manifest, &why);
    const struct store_identity *owner = found == OK ? &manifest.identity : store_identity(catalog->store);
    if (found != ERR_NOT_FOUND)
        err = backup_remove(record->dir, record->id, owner, &why);
    backup_manifest_done(&manifest);
    if (err == OK)
        err = backup_sweep_one(record->dir, record->id, &why);
    if (err != OK)
        log_warn("node", "cannot remove a backup", "backup=%s detail=%s", record->id, LOG_QUOTED(why.text));
    mutex_lock(&catalog->lock);
    record->is_missing = is_missing;
    if (err == OK && !is_missing)
        record->state = CATALOG_GONE;
    mutex_unlock(&catalog->lock);
}

void catalog_sweep(struct catalog *catalog)
{
    struct why why = {0};
    for (uint32_t i = 0; i < catalog->count; i++)
        if (state_of(catalog, &catalog->records[i]) == CATALOG_REMOVED)
            delete_files(catalog, &catalog->records[i]);
    /* A data directory that was put back from a copy lacks records, and those of a forerunner are lost. */
    struct store_identity owner;
    const char *dir;
    for (uint32_t at = 0; (dir = get_owner(catalog, at, &owner)) != NULL; at++)
        if (backup_sweep(dir, &why) != OK)
            log_warn("node", "cannot remove the files of old backups", "detail=%s", LOG_QUOTED(why.text));
}
