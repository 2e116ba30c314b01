/* SPDX-License-Identifier: Apache-2.0 */
/* Backups of this node's store, made while the node serves requests. A background thread does one piece of
 * work at a time. It copies the store (store/backup.h), then reads the copy as a restore would: for each slot
 * it computes the digest of the rows and compares it with the stored digest. A backup is verified when all of
 * them match. If the job is cancelled or the node stops before that, the copy remains and is listed as
 * unverified.
 *
 * A backup contains messages that are deleted later, so it expires. Copies that were interrupted or removed
 * are swept from the disk. Only that thread uses the backup volume, which may hang; all others use the catalog.
 *
 * Deletes never change or remove a backup. An administrator can ask that a new backup replaces all others of this
 * node. They are removed only after the new one is verified. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "node/jobs/backup.h"
#include "node/jobs/catalog.h"
#include "node/jobs/jobs.h"

#include "base/alloc.h"
#include "node/engine/background.h"
#include "node/engine/engine.h"
#include "node/engine/limits.h"
#include "node/engine/overdue.h"
#include "node/engine/rates.h"
#include "node/engine/space.h"
#include "node/erasure/erasure.h"
#include "store/backup.h"
#include "sys/file.h"
#include "sys/log.h"

enum backup_work { WORK_MAKE, WORK_VERIFY, WORK_SWEEP };

struct backups {
    struct catalog catalog;                        /* its lock is also that of the next three fields */
    char busy[NODE_BACKUP_ID_BYTES];               /* being made or verified; "": none */
    char wanted[WORK_SWEEP][NODE_BACKUP_ID_BYTES]; /* of the queued job, by work */
    bool wants_replace;                            /* of the queued job that makes a backup */
    atomic_bool is_wanted;                         /* a job may be queued */
    atomic_bool must_end;
    atomic_bool wants_sweep;

    bool is_busy; /* the background thread owns the fields after sweep_due_ms */
    uint64_t sweep_due_ms;

    struct node_background_job job;
    uint8_t work;     /* enum backup_work */
    bool replaces;    /* WORK_MAKE: the new backup replaces all others */
    uint64_t *purged; /* WORK_MAKE: owned; as in a record of the catalog, before the copy begins */
    uint64_t *logged; /* likewise: the last log index of the slot; UINT64_MAX: the files may have rows of later ones */
    unsigned *resets; /* likewise: purge_count_resets */
    char id[NODE_BACKUP_ID_BYTES], job_id[NODE_JOB_ID_BYTES];
    enum err err;
    struct why why;
};

static const enum node_job_kind kinds[WORK_SWEEP] = {NODE_JOB_BACKUP, NODE_JOB_VERIFY};

struct backups *backups_new(const struct node_options *options, struct store *store)
{
    struct backups *backups = alloc_zero(sizeof(*backups));
    catalog_init(&backups->catalog, store, options->data_dir, options->backup_dir);
    backups->purged = alloc_array(store_identity(store)->slot_count, sizeof(*backups->purged));
    backups->logged = alloc_array(store_identity(store)->slot_count, sizeof(*backups->logged));
    backups->resets = alloc_array(store_identity(store)->slot_count, sizeof(*backups->resets));
    return backups;
}

enum err backups_boot(struct node *node, struct why *why)
{
    struct catalog *catalog = &node->backups->catalog;
    return catalog->dir == NULL ? OK : catalog_load(catalog, why); /* a simulated node has no directory */
}

void backups_follow_id(struct node *node)
{
    struct catalog *catalog = &node->backups->catalog;
    assert(catalog->blank_dir == NULL);
    catalog->blank_dir = catalog->dir;
    if (catalog->blank_dir != NULL)
        catalog->dir = backup_dir_of(node->options.data_dir, node->options.backup_dir, store_identity(node->store));
}

void backups_inherit(struct node *node, node_id id, uint64_t incarnation)
{
    struct backups *backups = node->backups;
    if (backups->catalog.dir != NULL && !MUTANT(forerunner_backups_ignored) &&
        catalog_add_forerunner(&backups->catalog, id, incarnation, node->options.data_dir, node->options.backup_dir)) {
        atomic_store(&backups->wants_sweep, true);
    }
}

void backups_free(struct backups *backups)
{
    if (backups == NULL)
        return;
    catalog_done(&backups->catalog);
    free(backups->purged);
    free(backups->logged);
    free(backups->resets);
    free(backups);
}

/* ---- verify: background thread --------------------------------------------------------------- */

struct reading {
    struct node *node;
    struct backup_manifest *manifest;
    uint64_t slot_bytes; /* read so far of this slot */
    struct pace pace;
    bool is_cancelled;
};

/* The job was cancelled, or the node stops. */
static bool is_cancelled(const struct node *node)
{
    const struct backups *backups = node->backups;
    return atomic_load(&backups->must_end) || jobs_is_cancelled(node->job_table, backups->job_id);
}

/* Waits so that the rate is that of a daily check. Returns false if reading must end. */
static bool pace(uint64_t bytes, void *arg)
{
    struct reading *reading = arg;
    struct node *node = reading->node;
    pace_add(node, &reading->pace, bytes - reading->slot_bytes, rate_for_check(reading->manifest->bytes, 0));
    reading->slot_bytes = bytes;
    while (!is_cancelled(node) && pace_wait(node, &reading->pace))
        continue;
    reading->is_cancelled = is_cancelled(node);
    return !reading->is_cancelled;
}

static bool applied_is_equal(const struct row_applied *a, const struct row_applied *b)
{
    return a->index == b->index && a->term == b->term && hash128_is_equal(a->digest, b->digest);
}

/* Returns what is wrong with a slot of the copy, or NULL. */
static const char *find_fault(struct reading *reading, struct store *copy, struct msg *msg, uint32_t slot,
                              struct msg_check *found, struct why *why)
{
    struct backup_slot has = {0};
    const struct backup_slot *said = &reading->manifest->slots[slot];
    if (backup_read_slot(copy, slot, &has, why) != OK)
        return why->text;
    if (!applied_is_equal(&has.applied, &said->applied))
        return "its state is not the one in the manifest";
    if (has.log_index < said->log_index)
        return "its log has lost entries";
    if (said->state == BACKUP_SLOT_INCOMPLETE)
        return NULL; /* it has no digest to compare with */
    reading->slot_bytes = 0;
    if (msg_recompute_paced(msg, slot, NULL, pace, reading, found, why) != OK)
        return why->text;
    if (!hash128_is_equal(found->recomputed, said->applied.digest))
        return "its rows do not match its digest";
    return found->is_consistent ? NULL : found->inconsistency;
}

static void report_slot(struct node *node, uint32_t slot, const char *result, const char *reason)
{
    struct node_job_item item = {.slot = slot, .result = result};
    (void)snprintf(item.reason, sizeof(item.reason), "%s", reason);
    jobs_add_item(node->job_table, node->backups->job_id, &item);
    jobs_report(node->job_table, node->backups->job_id, slot + 2);
}

static void note_damage(struct backup_manifest *manifest, uint32_t slot, const char *text)
{
    if (manifest->damage[0] == '\0')
        (void)snprintf(manifest->damage, sizeof(manifest->damage), "slot %u: %.160s", slot, text);
}

static void read_slots(struct reading *reading, struct store *copy)
{
    const struct msg_options options = {
        .store = copy, .slot_count = store_identity(copy)->slot_count, .memory_bytes = 1};
    struct msg *msg = msg_new(&options);
    struct backup_manifest *manifest = reading->manifest;
    for (uint32_t i = 0; i < manifest->identity.slot_count && !reading->is_cancelled; i++) {
        struct msg_check found = {0};
        struct why why = {0};
        const char *fault = find_fault(reading, copy, msg, i, &found, &why);
        reading->is_cancelled |= is_cancelled(reading->node);
        if (reading->is_cancelled)
            break;
        if (fault != NULL) {
            report_slot(reading->node, i, "damaged", fault);
            note_damage(manifest, i, fault);
        } else if (manifest->slots[i].state == BACKUP_SLOT_INCOMPLETE) {
            report_slot(reading->node, i, "incomplete", "an install was in progress, or the replica was quarantined");
            note_damage(manifest, i, "incomplete: an install was in progress, or it was quarantined");
        } else {
            bool has_moved = manifest->slots[i].state == BACKUP_SLOT_MOVED;
            report_slot(reading->node, i, "ok", has_moved ? "the slot moved to other nodes" : "");
        }
    }
    msg_free(msg);
}

/* Reads the whole copy and writes the result to its manifest. */
static enum err verify(struct node *node, struct backup_manifest *manifest, const char *dir, struct why *why)
{
    struct buf path = BUF_INIT;
    struct reading reading = {.node = node, .manifest = manifest};
    struct store *copy = NULL;
    struct why own = {0};
    manifest->damage[0] = '\0';
    buf_printf(&path, "%s/%s", dir, manifest->id);
    enum err err = backup_open(buf_string(&path), &copy, &own);
    buf_done(&path);
    if (err == OK)
        read_slots(&reading, copy);
    else
        (void)snprintf(manifest->damage, sizeof(manifest->damage), "cannot open it: %.160s", own.text);
    store_close(copy);
    if (reading.is_cancelled) {
        return why_set(why, ERR_CONFLICT, "the verification of backup '%s' was interrupted: verify it again",
                       manifest->id);
    }
    manifest->verified_ms = node_time_ms(node);
    err = backup_write_manifest(dir, manifest, why);
    if (err == OK && manifest->damage[0] != '\0')
        err = why_set(why, ERR_CORRUPT, "backup '%s' is damaged: %.120s", manifest->id, manifest->damage);
    return err;
}

/* ---- expire: background thread --------------------------------------------------------------- */

/* age_ms 0: never. */
static bool is_older(const struct node *node, const struct catalog_record *record, uint64_t age_ms)
{
    return age_ms != 0 && record->created_ms != 0 && record->created_ms < node_ago_ms(node, age_ms);
}

static bool is_expired(const struct node *node, const struct catalog_record *record)
{
    return is_older(node, record, TUNED(node, backup_expire_ms));
}

/* Whether its files may still exist, here or where it was downloaded to. */
static bool may_exist(const struct node *node, const struct catalog_record *record)
{
    return record->state < CATALOG_GONE || (record->state == CATALOG_INHERITED && !is_expired(node, record)) ||
           (record->is_downloaded && !is_older(node, record, record->download_expire_ms));
}

static bool is_removable(const struct catalog_record *record)
{
    return record->state == CATALOG_KEPT && !record->is_missing && !record->is_unreadable;
}

static bool is_intact(const struct catalog_record *record)
{
    return is_removable(record) && record->verified_ms != 0 && record->damage[0] == '\0';
}

static void mark_removed(struct node *node, struct catalog_record *record)
{
    record->state = CATALOG_REMOVED;
    record->removed_ms = node_time_ms(node);
}

/* Marks expired backups as removed, and the oldest intact ones if there are more than backup_keep. successor: a
 * verified backup that replaces all others, or NULL. */
static void choose_old(struct node *node, const char *successor)
{
    struct catalog *catalog = &node->backups->catalog;
    uint64_t intact = 0, keep = TUNED(node, backup_keep);
    for (uint32_t i = catalog->count; i-- > 0;) {
        struct catalog_record *record = &catalog->records[i];
        const char *cause = NULL;
        mutex_lock(&catalog->lock);
        if (successor != NULL)
            cause = strcmp(record->id, successor) != 0 ? "replaced" : NULL;
        else if (is_expired(node, record))
            cause = "expired";
        else if (is_intact(record) && ++intact > keep && keep != 0)
            cause = "more_than_kept";
        bool removes = cause != NULL && is_removable(record);
        if (removes)
            mark_removed(node, record);
        mutex_unlock(&catalog->lock);
        if (removes)
            log_info("node", "backup removed", "backup=%s cause=%s", record->id, cause);
    }
}

/* Brings the catalog up to date, and removes old backups. With a successor, it is an error if another backup stays. */
static enum err prune(struct node *node, const char *successor, struct why *why)
{
    struct catalog *catalog = &node->backups->catalog;
    catalog_look(catalog, node_time_ms(node));
    choose_old(node, successor);
    enum err err = catalog_save(catalog, why); /* else a crash would turn removed backups into missing ones */
    if (err != OK && err != ERR_DISK_FULL)     /* the sweep frees space */
        return err;
    catalog_sweep(catalog);
    uint32_t local = 0;
    mutex_lock(&catalog->lock);
    for (uint32_t i = catalog->count; i-- > 0;) {
        local += catalog->records[i].state < CATALOG_GONE;
        if (!may_exist(node, &catalog->records[i]))
            catalog_drop(catalog, i);
    }
    mutex_unlock(&catalog->lock);
    err = catalog_save(catalog, why);
    if (err == OK && successor != NULL && local > 1) {
        return why_set(why, ERR_CONFLICT, "%u older backups remain: see the list of backups, and the log of the node",
                       local - 1);
    }
    return err;
}

/* ---- the jobs: background thread ------------------------------------------------------------- */

/* An entry leaves its mark when it is applied. */
static bool has_applied(struct node *node, uint32_t slot, const struct backup_slot *copy)
{
    struct row_applied applied;
    return copy->log_index <= copy->applied.index ||
           (store_get_applied(node->store, NULL, slot, &applied) == OK && applied.index >= copy->log_index);
}

bool backups_copy_has_unstored(struct node *node, uint32_t slot, const struct backup_slot *copy, uint64_t purged)
{
    struct row_mark retried, refused;
    return !has_applied(node, slot, copy) || store_get_mark(node->store, slot, STORE_SLOT_RETRIED, &retried) != OK ||
           store_get_mark(node->store, slot, STORE_SLOT_REFUSED, &refused) != OK || retried.log_index > purged ||
           (refused.log_index > purged && !MUTANT(backup_hides_refused));
}

/* A replica can have come, and even gone again, before the checkpoint. Either moves the end of the log. A removal writes
 * its rows before that, and a position of the purge with them. */
bool backups_copy_is_empty(struct node *node, uint32_t slot, const struct backup_slot *copy, uint64_t logged)
{
    struct store_value value;
    store_value_init(&value);
    enum err err = store_get_slot_value(node->store, NULL, slot, STORE_SLOT_PURGED, &value, &(struct bytes){0});
    store_value_done(&value);
    bool is_unchanged = err == ERR_NOT_FOUND && store_log_end(node->store, slot) == logged;
    return copy->applied.index == 0 && copy->state != BACKUP_SLOT_INCOMPLETE &&
           (is_unchanged || MUTANT(backup_misses_arrival));
}

/* An install of an older state brings purged messages back. They stay in the files when their deletes are applied again. */
bool backups_copy_went_back(const struct group *group, const struct backup_slot *copy, uint64_t purged, unsigned resets)
{
    return (purged != UINT64_MAX && copy->applied.index < purged) ||
           (purge_count_resets(group) != resets && !MUTANT(backup_misses_older_rows));
}

/* A payload that was not stored may be that of any earlier message of its slot. So may the rows of a replica that has come. */
static void look_for_unforeseen(struct node *node, const struct backup_manifest *made)
{
    struct backups *backups = node->backups;
    uint64_t until_us = node_now_us(node) + NODE_BACKUP_APPLY_US;
    for (uint32_t i = 0; i < node->groups_count; i++) {
        while (!has_applied(node, i, &made->slots[i]) && node_now_us(node) < until_us &&
               node->world.pause_us(node->world.arg, NODE_BACKUP_APPLY_US / 100))
            continue;
        bool has_come =
            backups->purged[i] == UINT64_MAX && !backups_copy_is_empty(node, i, &made->slots[i], backups->logged[i]);
        if (has_come || backups_copy_has_unstored(node, i, &made->slots[i], backups->purged[i]))
            backups->purged[i] = 0;
    }
}

/* Until this call the record has zeros, also after a crash: the copy may have anything, for example a retry. */
static void set_purged(struct node *node, struct catalog_record *record, const struct backup_manifest *made)
{
    for (uint32_t i = 0; i < node->groups_count; i++) {
        const struct backup_slot *slot = &made->slots[i];
        uint64_t before = node->backups->purged[i], logged = node->backups->logged[i];
        bool went_back = backups_copy_went_back(&node->groups[i], slot, before, node->backups->resets[i]);
        record->purged[i] = went_back ? 0 : before;
        bool is_known = slot->state == BACKUP_SLOT_WHOLE && logged != UINT64_MAX;
        record->lacks_from[i] = is_known ? MAX(logged, slot->log_index) + 1 : 0;
    }
}

static enum err make(struct node *node, struct why *why)
{
    struct backups *backups = node->backups;
    struct catalog *catalog = &backups->catalog;
    struct backup_manifest manifest = {0};
    enum err err = file_make_dirs(catalog->dir, 0700, why);
    if (err != OK)
        return err;
    catalog_sweep(catalog); /* a removed backup may have had the name */
    mutex_lock(&catalog->lock);
    struct catalog_record *record = catalog_add(catalog, backups->id, node_time_ms(node));
    mutex_unlock(&catalog->lock);
    err = catalog_save(catalog, why); /* from now on, certificates list it */
    if (err == OK)
        err = backup_make(node->store, catalog->dir, backups->id, record->created_ms, &manifest, why);
    if (err != OK)
        return err;
    look_for_unforeseen(node, &manifest);
    mutex_lock(&catalog->lock);
    set_purged(node, record, &manifest);
    mutex_unlock(&catalog->lock);
    catalog_look(catalog, node_time_ms(node));
    jobs_report(node->job_table, backups->job_id, 1);
    err = verify(node, &manifest, catalog->dir, why);
    backup_manifest_done(&manifest);
    return err;
}

static enum err verify_again(struct node *node, struct why *why)
{
    struct backups *backups = node->backups;
    struct catalog *catalog = &backups->catalog;
    struct backup_manifest manifest = {0};
    mutex_lock(&catalog->lock);
    const struct catalog_record *record = catalog_find(catalog, bytes_of_string(backups->id));
    mutex_unlock(&catalog->lock);
    if (record == NULL)
        return why_set(why, ERR_NOT_FOUND, "backup '%s' was removed", backups->id);
    enum err err = catalog_read_manifest(catalog, record, &manifest, why);
    if (err == OK)
        err = verify(node, &manifest, record->dir, why);
    backup_manifest_done(&manifest);
    return err;
}

static void work(struct node_background_job *job)
{
    struct node *node = job->node;
    struct backups *backups = node->backups;
    struct why why = {0};
    backups->why = (struct why){0};
    backups->err = backups->work == WORK_MAKE     ? make(node, &backups->why)
                   : backups->work == WORK_VERIFY ? verify_again(node, &backups->why)
                                                  : OK;
    bool replaces = backups->work == WORK_MAKE && backups->replaces && backups->err == OK;
    enum err err = prune(node, replaces ? backups->id : NULL, &why);
    if (backups->err == OK) {
        backups->err = err;
        backups->why = why;
    }
}

/* ---- the loop -------------------------------------------------------------------------------- */

static void worked(struct node_background_job *job)
{
    struct node *node = job->node;
    struct backups *backups = node->backups;
    assert(backups->is_busy);
    backups->is_busy = false;
    mutex_lock(&backups->catalog.lock);
    backups->busy[0] = '\0';
    mutex_unlock(&backups->catalog.lock);
    if (backups->work == WORK_SWEEP && backups->err != OK)
        log_warn("node", "cannot remove old backups", "detail=%s", LOG_QUOTED(backups->why.text));
    if (backups->work == WORK_SWEEP)
        return;
    bool is_done = backups->err == OK;
    if (!is_done && !is_cancelled(node))
        STAT_ADD(node, backups_failed_total, 1);
    jobs_end(node->job_table, backups->job_id, is_done ? NODE_JOB_DONE : NODE_JOB_FAILED,
             is_done ? NULL : backups->why.text, node_time_ms(node));
    if (is_done) {
        log_info("node", "backup verified", "backup=%s job=%s", backups->id, backups->job_id);
    } else {
        log_warn("node", "backup failed", "backup=%s job=%s code=%s detail=%s", backups->id, backups->job_id,
                 err_slug(backups->err), LOG_QUOTED(backups->why.text));
    }
    atomic_store(&backups->is_wanted, true); /* a job of the other kind may be queued */
}

static void forgotten(struct node_background_job *job)
{
    job->node->backups->is_busy = false;
}

static void submit(struct node *node, enum backup_work what)
{
    struct backups *backups = node->backups;
    assert(!backups->is_busy);
    backups->work = (uint8_t)what;
    backups->is_busy = true;
    backups->job =
        (struct node_background_job){.lane = NODE_BACKGROUND_BACKUP, .run = work, .done = worked, .forget = forgotten};
    background_submit(node, &backups->job);
}

uint64_t backups_purged_now(const struct group *group)
{
    const char *blocked_by;
    bool is_empty = group->state == REPLICA_REMOVED || replica_is_blank(group);
    is_empty |= group->applied == 0 && MUTANT(backup_misses_copy);
    if (!atomic_load(&group->holds) && is_empty && !purge_has_removed_rows(group))
        return UINT64_MAX;
    return purge_get(group, &blocked_by);
}

void backups_run(struct node *node)
{
    struct backups *backups = node->backups;
    int64_t slot = -1;
    bool has_begun = backups->sweep_due_ms != 0; /* the first tick has read the positions of the purge */
    if (!has_begun || backups->is_busy || !atomic_exchange(&backups->is_wanted, false))
        return;
    for (unsigned i = 0; i < WORK_SWEEP; i++) {
        if (!jobs_begin(node->job_table, kinds[i], node_time_ms(node), backups->job_id, &slot))
            continue;
        mutex_lock(&backups->catalog.lock);
        memcpy(backups->id, backups->wanted[i], sizeof(backups->id));
        memcpy(backups->busy, backups->id, sizeof(backups->busy));
        backups->replaces = backups->wants_replace;
        mutex_unlock(&backups->catalog.lock);
        for (uint32_t k = 0; k < node->groups_count; k++) {
            struct group *group = &node->groups[k];
            purge_load(group);
            backups->purged[k] = backups_purged_now(group);
            backups->resets[k] = purge_count_resets(group);
            backups->logged[k] = purge_has_removed_rows(group) ? UINT64_MAX : MAX(group->last.index, group->applied);
        }
        jobs_set_subject(node->job_table, backups->job_id, backups->id);
        submit(node, (enum backup_work)i);
        return;
    }
}

static bool has_expired(struct node *node)
{
    struct catalog *catalog = &node->backups->catalog;
    bool ret = false;
    mutex_lock(&catalog->lock);
    for (uint32_t i = 0; i < catalog->count; i++)
        ret |= is_removable(&catalog->records[i]) && is_expired(node, &catalog->records[i]);
    mutex_unlock(&catalog->lock);
    return ret;
}

void backups_second(struct node *node)
{
    struct backups *backups = node->backups;
    if (backups->catalog.dir == NULL || backups->is_busy || atomic_load(&backups->must_end))
        return;
    if (!atomic_exchange(&backups->wants_sweep, false) && node->now_ms < backups->sweep_due_ms && !has_expired(node))
        return;
    backups->sweep_due_ms = node->now_ms + NODE_BACKUP_SWEEP_MS;
    submit(node, WORK_SWEEP);
}

void backups_end(struct node *node)
{
    atomic_store(&node->backups->must_end, true);
}

/* ---- node.h: any thread ---------------------------------------------------------------------- */

static enum err check_has_files(const struct node *node, struct why *why)
{
    return node->backups->catalog.dir != NULL
               ? OK
               : why_set(why, ERR_NOT_SUPPORTED, "this node has no data directory, so it has no backups");
}

static enum err start(struct node *node, enum backup_work what, const char *id, bool replaces, char *ret_job,
                      struct why *why)
{
    struct backups *backups = node->backups;
    if (atomic_load_explicit(&node->draining, memory_order_relaxed))
        return why_set(why, ERR_DRAINING, "%s", err_sentence(ERR_DRAINING));
    mutex_lock(&backups->catalog.lock);
    enum err err =
        jobs_add(node->job_table, kinds[what], -1, node->groups_count + 1u, node_time_ms(node), ret_job, why);
    if (err == OK)
        (void)snprintf(backups->wanted[what], NODE_BACKUP_ID_BYTES, "%s", id[0] != '\0' ? id : ret_job);
    if (err == OK && what == WORK_MAKE)
        backups->wants_replace = replaces;
    mutex_unlock(&backups->catalog.lock);
    if (err == OK) {
        atomic_store(&backups->is_wanted, true);
        node->world.wake(node->world.arg);
    }
    return err;
}

static void copy_id(struct bytes id, char ret[NODE_BACKUP_ID_BYTES])
{
    assert(id.len < NODE_BACKUP_ID_BYTES);
    memcpy(ret, id.len == 0 ? (const uint8_t *)"" : id.data, id.len);
    ret[id.len] = '\0';
}

static bool is_listed(struct node *node, struct bytes id)
{
    struct catalog *catalog = &node->backups->catalog;
    mutex_lock(&catalog->lock);
    bool ret = catalog_find(catalog, id) != NULL;
    mutex_unlock(&catalog->lock);
    return ret;
}

enum err node_start_backup(struct node *node, struct bytes name, bool replaces, char *ret_job, struct why *why)
{
    char id[NODE_BACKUP_ID_BYTES] = "";
    enum err err = check_has_files(node, why);
    if (err == OK && name.len > 0)
        err = backup_check_id(name, why);
    if (err != OK)
        return err;
    copy_id(name, id);
    if (is_listed(node, name))
        return why_set(why, ERR_CONFLICT, "backup '%s' exists already: choose another name", id);
    if (space_is_low(node)) {
        return why_set(why, ERR_DISK_FULL,
                       "the disk has %u MiB of free space, less than storage.soft_free_bytes, and a backup "
                       "would keep deleted data on it: free some space",
                       space_free_mb(node));
    }
    return start(node, WORK_MAKE, id, replaces, ret_job, why);
}

static enum err not_found(const struct node *node, struct bytes id, struct why *why)
{
    return why_set(why, ERR_NOT_FOUND, "node %" PRIu64 " has no backup '%.*s': each node has its own backups",
                   (uint64_t)node->options.id, (int)(MIN(id.len, 64)), id.len == 0 ? "" : (const char *)id.data);
}

enum err node_start_verify(struct node *node, struct bytes id, char *ret_job, struct why *why)
{
    char name[NODE_BACKUP_ID_BYTES];
    if (!is_listed(node, id))
        return not_found(node, id, why);
    copy_id(id, name);
    return start(node, WORK_VERIFY, name, false, ret_job, why);
}

enum err node_remove_backup(struct node *node, struct bytes id, struct why *why)
{
    struct backups *backups = node->backups;
    char name[NODE_BACKUP_ID_BYTES];
    enum err err = OK;
    mutex_lock(&backups->catalog.lock);
    struct catalog_record *record = catalog_find(&backups->catalog, id);
    if (record == NULL) {
        err = not_found(node, id, why);
    } else if (strcmp(backups->busy, record->id) == 0) {
        err =
            why_set(why, ERR_CONFLICT, "a job is using backup '%s': cancel the job, or wait for it to end", record->id);
    } else if (record->is_unreadable) {
        err = why_set(why, ERR_CONFLICT,
                      "cannot read the manifest of '%s', so it is unknown who made it: remove the folder yourself",
                      record->id);
    } else if (record->is_missing) { /* the administrator answers for the files */
        record->state = CATALOG_GONE;
    } else {
        mark_removed(node, record);
    }
    mutex_unlock(&backups->catalog.lock);
    if (err != OK)
        return err;
    copy_id(id, name);
    log_info("node", "backup removed", "backup=%s cause=asked_for", name);
    atomic_store(&backups->wants_sweep, true);
    err = catalog_save(&backups->catalog, why);
    return err == ERR_DISK_FULL ? OK : err; /* the sweep frees space, and saves it then */
}

enum err node_note_download(struct node *node, struct bytes id, struct why *why)
{
    struct catalog *catalog = &node->backups->catalog;
    uint64_t expire_ms = TUNED(node, backup_expire_ms);
    mutex_lock(&catalog->lock);
    struct catalog_record *record = catalog_find(catalog, id);
    if (record != NULL)
        catalog_record_add_download(record, expire_ms);
    mutex_unlock(&catalog->lock);
    return record == NULL ? not_found(node, id, why) : catalog_save(catalog, why);
}

/* When the last copy expires; 0: never. */
static uint64_t expires_ms(const struct node *node, const struct catalog_record *record)
{
    uint64_t own_ms = TUNED(node, backup_expire_ms);
    uint64_t here_ms = record->state == CATALOG_GONE ? record->download_expire_ms : own_ms;
    uint64_t outside_ms = record->is_downloaded ? record->download_expire_ms : own_ms;
    return here_ms == 0 || outside_ms == 0 || record->created_ms == 0 ? 0
                                                                      : record->created_ms + MAX(here_ms, outside_ms);
}

static void show(const struct node *node, const struct catalog_record *from, struct arena *arena,
                 struct node_backup *ret)
{
    const struct store_identity *owner = store_identity(node->store);
    const char *detail = from->is_missing
                             ? "its folder is missing: mount the volume, or remove the backup if its files are gone"
                             : from->damage;
    uint64_t now_ms = node_time_ms(node);
    struct buf path = BUF_INIT;
    buf_printf(&path, "%s/%s", from->dir, from->id);
    *ret = (struct node_backup){.state = (uint8_t)(detail[0] != '\0'        ? NODE_BACKUP_DAMAGED
                                                   : from->verified_ms == 0 ? NODE_BACKUP_UNVERIFIED
                                                                            : NODE_BACKUP_VERIFIED),
                                .node = node->options.id,
                                .old_node = from->old_node,
                                .incarnation = owner->incarnation,
                                .bytes = from->bytes,
                                .created_ms = from->created_ms,
                                .verified_ms = from->verified_ms,
                                .age_ms =
                                    now_ms > from->created_ms && from->created_ms != 0 ? now_ms - from->created_ms : 0,
                                .expires_ms = expires_ms(node, from),
                                .path = arena_string(arena, buf_bytes(&path))};
    static_assert(sizeof(ret->id) == sizeof(from->id), "names of backups");
    memcpy(ret->id, from->id, sizeof(ret->id));
    memcpy(ret->cluster_id, owner->cluster_id, sizeof(ret->cluster_id));
    (void)snprintf(ret->detail, sizeof(ret->detail), "%s", detail);
    buf_done(&path);
}

static void collect(struct node *node, struct arena *arena, struct node_backups *ret)
{
    struct catalog *catalog = &node->backups->catalog;
    uint32_t max = NODE_BACKUPS_MAX;
    mutex_lock(&catalog->lock);
    *ret = (struct node_backups){.items = arena_alloc(arena, MIN(catalog->count, max) * sizeof(*ret->items))};
    for (uint32_t i = catalog->count; i-- > 0;) {
        const struct catalog_record *record = &catalog->records[i];
        if (!catalog_is_listed(record))
            continue;
        if (ret->count < max)
            show(node, record, arena, &ret->items[ret->count++]);
        else
            ret->has_more = true;
    }
    mutex_unlock(&catalog->lock);
}

void backups_append_catalog(struct node *node, struct buf *out)
{
    struct catalog *catalog = &node->backups->catalog;
    mutex_lock(&catalog->lock);
    catalog_encode(catalog, out);
    mutex_unlock(&catalog->lock);
}

enum err node_list_backups(struct node *node, struct arena *arena, struct node_backups *ret, struct why *why)
{
    enum err err = check_has_files(node, why);
    if (err == OK) {
        collect(node, arena, ret);
        atomic_store(&node->backups->wants_sweep, true); /* the next list shows what has changed on the volume */
    }
    return err;
}

void backups_get_metrics(struct node *node, struct node_metrics *ret)
{
    struct backups *backups = node->backups;
    ret->backup_last_s = ret->backup_last_bytes = NODE_UNKNOWN;
    mutex_lock(&backups->catalog.lock);
    for (uint32_t i = 0; i < backups->catalog.count; i++) {
        const struct catalog_record *record = &backups->catalog.records[i];
        const char *blocked_by = record->is_missing ? "missing" : backups->busy[0] != '\0' ? "backup_job" : "error";
        if (record->state < CATALOG_GONE && is_expired(node, record)) {
            uint64_t due_ms = node_ago_ms(node, TUNED(node, backup_expire_ms)) - record->created_ms;
            overdue_offer(ret, NODE_WORK_BACKUP, -1, (int64_t)due_ms, blocked_by);
        }
        if (record->state == CATALOG_REMOVED)
            overdue_offer(ret, NODE_WORK_BACKUP, -1, (int64_t)(node_ago_ms(node, 0) - record->removed_ms), blocked_by);
        if (is_intact(record)) { /* the last one is the newest, also if an earlier one has a time in the future */
            ret->backup_last_s = record->created_ms / 1000;
            ret->backup_last_bytes = record->bytes;
        }
    }
    mutex_unlock(&backups->catalog.lock);
}
