/* SPDX-License-Identifier: Apache-2.0 */
/* Chooses the sources of each slot, and fills the new store. A source is a stopped node's data directory or a
 * snapshot file. A snapshot is a backup, which has the messages, or a journal, which only shows what was deleted or
 * edited.
 *
 * All snapshots are read side by side, one slot at a time. Between two slots, the reader of each snapshot has just
 * passed the BEGIN frame of the next slot, so the log positions of all sources are known before any of their rows
 * are read. */
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/alloc.h"
#include "restore/replica.h"
#include "snapshot/snapshot.h"
#include "wire/config.h"

#define INDEX_MAX ((UINT64_C(1) << MESSAGE_ID_INDEX_BITS) - 1)

enum { PURGE_PAUSE_MS = 10 };

struct file {
    const struct restore_source *source; /* borrowed */
    struct snapshot_reader *reader;      /* owned */
    const struct snapshot_state *state;  /* of the reader */
};

struct restore {
    struct restore_options options;
    struct restore_plan plan;
    const char *first_name; /* name of the first source, which determines the plan's cluster */
    struct file files[RESTORE_SOURCES_MAX];
    uint32_t files_count;
    bool has_backup;
    struct replica *replicas; /* owned; for each slot, the newest usable replica in the data directories */
    enum restore_phase phase;
    uint32_t slot; /* the current slot: the one being read, written or checked */
};

/* Calls on_progress. Returns ERR_CLOSED if the callback asks to stop. */
static enum err report_progress(const struct restore *restore, struct why *why)
{
    const struct restore_options *options = &restore->options;
    bool continues = options->on_progress == NULL ||
                     options->on_progress(restore->phase, restore->slot, restore->plan.slot_count, options->arg);
    return continues ? OK : why_set(why, ERR_INTERRUPTED, "the restore was interrupted");
}

/* Adds the name of the source to errors that come from its data. */
static enum err blame(const struct restore_source *source, enum err err, struct why *why)
{
    if (err != OK && err != ERR_INTERRUPTED)
        why_wrap(why, "'%s'", source->name);
    return err;
}

/* ---- the plan -------------------------------------------------------------------------------------- */

/* Checks that this build can read a source, and that the source is from the same cluster as the first one. The first
 * source sets the cluster of the plan. */
static enum err take_cluster(struct restore *restore, const struct restore_source *source,
                             const struct snapshot_head *head, struct why *why)
{
    struct restore_plan *plan = &restore->plan;
    if (head->feature_level > restore->options.feature_level)
        return why_set(why, ERR_WRONG_FORMAT, "the data has feature level %u, and this build has %u: use a newer build",
                       head->feature_level, restore->options.feature_level);
    if (restore->first_name == NULL) {
        restore->first_name = source->name;
        memcpy(plan->cluster_id, head->cluster_id, sizeof(plan->cluster_id));
        plan->cluster = head->cluster;
        plan->slot_count = head->slot_count;
    }
    bool is_same = cluster_identity_is_same(&head->cluster, &plan->cluster);
    if (is_same && head->slot_count == plan->slot_count)
        return OK;
    return why_set(why, ERR_WRONG_IDENTITY, "it is from another cluster (%s) than '%s' (%s)",
                   cluster_identity_text(&head->cluster).text, restore->first_name,
                   cluster_identity_text(&plan->cluster).text);
}

/* Adds a snapshot to the restore: reads its first BEGIN frame, and checks its cluster. */
static enum err begin_file(struct restore *restore, const struct restore_source *source, struct why *why)
{
    struct file *file = &restore->files[restore->files_count++];
    struct snapshot_frame frame;
    file->source = source;
    file->reader = snapshot_reader_new();
    file->state = snapshot_reader_state(file->reader);
    enum err err = snapshot_read(file->reader, source->fd, &frame, why);
    restore->has_backup |= !file->state->head.is_journal;
    return err == OK ? take_cluster(restore, source, &file->state->head, why) : err;
}

/* Reads the feature level from the member table. A cluster that never changed its table has none stored. */
static enum err read_feature_level(struct store *store, struct store_value *value, uint32_t *ret, struct why *why)
{
    struct bytes bytes = BYTES_NONE;
    struct members table = {0};
    enum err err = store_get_slot_value(store, NULL, 0, STORE_SLOT_KNOWN_MEMBERS, value, &bytes);
    if (err == ERR_NOT_FOUND)
        return OK;
    struct reader reader = reader_of(bytes);
    (void)reader_le64(&reader); /* the revision */
    if (err != OK || reader.failed)
        return why_set(why, ERR_CORRUPT, "cannot read its member table");
    err = members_decode(bytes_of(reader.at, reader_left(&reader)), &table, why);
    *ret = table.feature_level;
    members_done(&table);
    return err;
}

/* Checks the cluster and the feature level of a data directory. */
static enum err begin_directory(struct restore *restore, const struct restore_source *source, struct why *why)
{
    const struct store_identity *identity = store_identity(source->store);
    struct snapshot_head head = {.slot_count = identity->slot_count};
    struct members founders = {0};
    struct store_value value;
    struct bytes row;
    memcpy(head.cluster_id, identity->cluster_id, sizeof(head.cluster_id));
    store_value_init(&value);
    enum err err = store_get_slot_value(source->store, NULL, 0, STORE_SLOT_CLUSTER, &value, &row);
    if (err == OK)
        err = cluster_identity_decode_row(row, &head.cluster, &founders, why);
    else if (err == ERR_NOT_FOUND)
        err = why_set(why, ERR_WRONG_IDENTITY, "the node has never joined a cluster, and has no data");
    else
        err = why_set(why, err, "cannot read the identity of its cluster: %s", err_sentence(err));
    if (err == OK)
        err = read_feature_level(source->store, &value, &head.feature_level, why);
    members_done(&founders);
    store_value_done(&value);
    return err == OK ? take_cluster(restore, source, &head, why) : err;
}

/* Reports a warning about the current slot of a source: what follows for the slot, and why. */
static void warn(const struct restore *restore, const struct restore_source *source, const char *effect,
                 const char *cause)
{
    struct buf text = BUF_INIT;
    buf_printf(&text, "'%s': slot %u %s: %s", source->name, restore->slot, effect, cause);
    if (restore->options.on_warning != NULL)
        restore->options.on_warning(buf_string(&text), restore->options.arg);
    buf_done(&text);
}

/* Orders replicas for qsort: the most up-to-date log first, then the latest known_ms. */
static int newest_first(const void *a, const void *b)
{
    const struct replica *x = a, *y = b;
    int order = pos_is_newer(y->last, x->last) - pos_is_newer(x->last, y->last);
    return order != 0 ? order : (y->known_ms > x->known_ms) - (y->known_ms < x->known_ms);
}

/* A callback for replica_read that drops the rows, which are read only to verify their digest. */
static enum err ignore_rows(void *restore, struct bytes rows, struct why *why)
{
    (void)rows;
    return report_progress(restore, why);
}

/* Chooses the newest replica of the current slot whose rows match their digest. A damaged replica is skipped with a
 * warning, so that the other slots of its directory can still be used. */
static enum err choose_replica(struct restore *restore, struct why *why)
{
    struct replica found[RESTORE_SOURCES_MAX];
    struct why fault = {0};
    uint32_t count = 0;
    for (uint32_t i = 0; i < restore->options.sources_count; i++) {
        const struct restore_source *source = &restore->options.sources[i];
        if (source->store == NULL)
            continue;
        if (replica_survey(source, restore->slot, &found[count], &fault) != OK)
            warn(restore, source, "is not used", fault.text);
        else
            count += found[count].source != NULL;
    }
    qsort(found, count, sizeof(*found), newest_first);
    for (const struct replica *replica = found; replica < found + count; replica++) {
        enum err err = replica_read(replica, replica->applied.index, NULL, ignore_rows, restore, &fault);
        if (err == ERR_INTERRUPTED)
            return why_set(why, err, "%s", fault.text);
        if (err != OK) {
            warn(restore, replica->source, "is not used", fault.text);
            continue;
        }
        if (replica->has_lost_log)
            warn(restore, replica->source, "lacks its last writes", "the end of its Raft log is damaged or missing");
        restore->replicas[restore->slot] = *replica;
        break;
    }
    return OK;
}

/* Computes the times up to which the sources know all deletes and all messages. A snapshot covers every slot up to
 * the time at which it began. The data directories cover only up to the time of their most outdated slot. */
static struct restore_times find_times(const struct restore *restore)
{
    uint64_t files_ms = restore->plan.cluster.began_ms, backups_ms = files_ms, replicas_ms = UINT64_MAX;
    for (const struct file *file = restore->files; file < restore->files + restore->files_count; file++) {
        files_ms = MAX(files_ms, file->state->began_ms);
        if (!file->state->head.is_journal)
            backups_ms = MAX(backups_ms, file->state->began_ms);
    }
    for (uint32_t slot = 0; slot < restore->plan.slot_count; slot++)
        if (restore->has_backup || restore->replicas[slot].source != NULL)
            replicas_ms = MIN(replicas_ms, restore->replicas[slot].known_ms);
    replicas_ms = replicas_ms == UINT64_MAX ? 0 : replicas_ms;
    return (struct restore_times){MAX(files_ms, replicas_ms), MAX(backups_ms, replicas_ms)};
}

/* Completes the plan: counts the slots whose messages no source has, and estimates the times. */
static void plan_slots(struct restore *restore)
{
    struct restore_plan *plan = &restore->plan;
    for (uint32_t slot = 0; !restore->has_backup && slot < plan->slot_count; slot++)
        if (restore->replicas[slot].source == NULL && plan->missing_count++ == 0)
            plan->first_missing = slot;
    plan->known = find_times(restore);
}

enum err restore_begin(const struct restore_options *options, struct restore **ret, struct why *why)
{
    assert(options->sources_count > 0 && options->sources_count <= RESTORE_SOURCES_MAX);
    struct restore *restore = alloc_zero(sizeof(*restore));
    enum err err = OK;
    restore->options = *options;
    for (uint32_t i = 0; err == OK && i < options->sources_count; i++) {
        const struct restore_source *source = &options->sources[i];
        err = blame(source, (source->store != NULL ? begin_directory : begin_file)(restore, source, why), why);
    }
    if (err == OK)
        restore->replicas = alloc_array(restore->plan.slot_count, sizeof(*restore->replicas));
    for (; err == OK && restore->slot < restore->plan.slot_count; restore->slot++)
        err = choose_replica(restore, why);
    if (err != OK) {
        restore_free(restore);
        return err;
    }
    plan_slots(restore);
    *ret = restore;
    return OK;
}

const struct restore_plan *restore_plan(const struct restore *restore)
{
    return &restore->plan;
}

void restore_free(struct restore *restore)
{
    if (restore == NULL)
        return;
    for (uint32_t i = 0; i < restore->files_count; i++)
        snapshot_reader_free(restore->files[i].reader);
    free(restore->replicas);
    free(restore);
}

/* ---- one slot -------------------------------------------------------------------------------------- */

/* How recent a source is for one slot: its last log entry, and the time before which it has every acknowledged
 * write. */
struct version {
    struct raft_pos pos;
    uint64_t known_ms;
};

/* The working state of restore_fill. */
struct fill {
    struct restore *restore;
    const struct restore_stores *stores;
    const struct restore_target *target;
    struct store_purge discarded; /* slots whose rows were written and then discarded; purged at the end */
    /* The current slot: */
    struct msg_journal *journal; /* owned; the newest journal; NULL: none */
    struct version journaled;    /* version of `journal` */
    struct msg_merge *merge;     /* owned; writes the slot's rows to the new store. NULL: nothing is written yet */
    struct version supplied;     /* version of the backup or replica that was written to `merge`; zero: none */
    struct raft_pos highest;     /* the highest term and the highest index of all sources */
    bool has_write_failed;       /* the last error is not the fault of a source */
};

static struct version version_of(const struct file *file)
{
    const struct snapshot_head *head = &file->state->head;
    return (struct version){{.term = head->term, .index = head->index}, head->known_ms};
}

static void note_highest(struct fill *fill, struct raft_pos pos)
{
    fill->highest.term = MAX(fill->highest.term, pos.term);
    fill->highest.index = MAX(fill->highest.index, pos.index);
}

/* Reads the frames after a BEGIN frame, up to the next BEGIN frame or the end of the file, and passes their rows to
 * take, which may be NULL. *ret_is_whole is false if the slot broke off without an END frame; the file then repeats
 * the slot. */
static enum err read_frames(struct fill *fill, struct file *file, rows_taker *take, void *arg, bool *ret_is_whole,
                            struct why *why)
{
    struct snapshot_frame frame;
    struct bytes rows;
    enum err err = take_cluster(fill->restore, file->source, &file->state->head, why);
    note_highest(fill, version_of(file).pos);
    while (err == OK && (err = snapshot_read(file->reader, file->source->fd, &frame, why)) == OK &&
           (frame.kind == SNAPSHOT_ROWS || frame.kind == SNAPSHOT_END)) {
        bool is_wanted = frame.kind == SNAPSHOT_ROWS && take != NULL;
        err = is_wanted ? snapshot_rows(file->reader, &frame, &rows, why) : report_progress(fill->restore, why);
        if (err == OK && is_wanted)
            err = take(arg, rows, why);
    }
    *ret_is_whole = file->state->slots_done > fill->restore->slot;
    return fill->has_write_failed ? err : blame(file->source, err, why);
}

/* Returns the newest journal (or backup, if is_journal is false) whose frames of the current slot are still unread,
 * or NULL. */
static struct file *next_file(struct restore *restore, bool is_journal)
{
    struct file *ret = NULL;
    for (struct file *file = restore->files; file < restore->files + restore->files_count; file++)
        if (file->state->head.is_journal == is_journal && file->state->slots_done == restore->slot &&
            (ret == NULL || pos_is_newer(version_of(file).pos, version_of(ret).pos)))
            ret = file;
    return ret;
}

static enum err add_to_journal(void *journal, struct bytes rows, struct why *why)
{
    return msg_journal_add(journal, rows, why);
}

/* Reads the current slot in all journals, and keeps the newest complete one in fill->journal. */
static enum err read_journals(struct fill *fill, struct why *why)
{
    enum err err = OK;
    for (struct file *file; err == OK && (file = next_file(fill->restore, true)) != NULL;) {
        struct version version = version_of(file);
        bool is_wanted = fill->journal == NULL || pos_is_newer(version.pos, fill->journaled.pos), is_whole;
        struct msg_journal *journal = msg_journal_new(fill->restore->slot, version.pos.index);
        err = read_frames(fill, file, is_wanted ? add_to_journal : NULL, journal, &is_whole, why);
        if (err == OK && is_wanted && is_whole) {
            msg_journal_free(fill->journal);
            fill->journal = journal;
            fill->journaled = version;
        } else {
            msg_journal_free(journal);
        }
    }
    return err;
}

/* Begins to write the slot from a backup or replica whose last log entry is pos. Removes what an earlier attempt has
 * written. */
static enum err begin_merge(struct fill *fill, struct raft_pos pos, struct why *why)
{
    struct store *store = fill->stores->result;
    uint32_t slot = fill->restore->slot;
    if (fill->merge != NULL) {
        struct store_batch *batch = store_batch_new(store);
        store_remove_slot_state(batch, slot);
        enum err err = store_write_applied(store, batch, why);
        store_batch_free(batch);
        if (err != OK)
            return err;
        store_purge_add_slot(&fill->discarded, slot);
    }
    msg_merge_free(fill->merge);
    fill->supplied = (struct version){0};
    const struct msg_merge_options options = {store, slot, fill->journal,
                                              fill->journal != NULL && pos_is_newer(fill->journaled.pos, pos),
                                              fill->target->seq_margin};
    return msg_merge_begin(&options, &fill->merge, why);
}

/* A callback that writes the rows of a backup or replica to the new store. */
static enum err add_to_merge(void *arg, struct bytes rows, struct why *why)
{
    struct fill *fill = arg;
    enum err err = msg_merge_add(fill->merge, rows, why);
    fill->has_write_failed = err == ERR_DISK_FAILED || err == ERR_DISK_FULL;
    return err == OK ? report_progress(fill->restore, why) : err;
}

/* Returns the entry up to which the restore applies a replica's log. Normally that is the last entry, because the
 * leader may have committed entries without this replica learning of it. But if the journal is from a later term, a
 * later leader may have replaced the uncommitted entries. Their messages then never existed in the cluster, and no
 * delete in the journal would remove them. So only committed entries are used in that case. Entries of the journal's
 * own term are safe (Raft's Log Matching Property). */
static struct raft_pos end_of(const struct fill *fill, const struct replica *replica)
{
    bool may_be_replaced = fill->journal != NULL && fill->journaled.pos.term > replica->last.term;
    return may_be_replaced ? replica->committed : replica->last;
}

/* Writes the current slot from a replica in a data directory. */
static enum err merge_replica(struct fill *fill, const struct replica *replica, struct why *why)
{
    struct raft_pos end = end_of(fill, replica);
    enum err err = begin_merge(fill, end, why);
    if (err != OK)
        return err;
    fill->supplied = (struct version){end, replica->known_ms};
    err = replica_read(replica, end.index, fill->stores, add_to_merge, fill, why);
    return fill->has_write_failed ? err : blame(replica->source, err, why);
}

/* Writes the messages of the newest backup or replica, and reads past the slot in all other backups. */
static enum err merge_messages(struct fill *fill, struct why *why)
{
    const struct replica *replica = &fill->restore->replicas[fill->restore->slot];
    struct file *file = next_file(fill->restore, false);
    enum err err = OK;
    note_highest(fill, replica->last);
    if (end_of(fill, replica).index < replica->last.index)
        warn(fill->restore, replica->source, "is restored without its last writes",
             "the node did not know that they were committed, and the journal is from a later leader");
    if (replica->source != NULL && (file == NULL || pos_is_newer(end_of(fill, replica), version_of(file).pos)))
        err = merge_replica(fill, replica, why);
    for (; err == OK && file != NULL; file = next_file(fill->restore, false)) {
        struct version version = version_of(file);
        bool is_wanted = pos_is_newer(version.pos, fill->supplied.pos), is_whole;
        if (is_wanted)
            err = begin_merge(fill, version.pos, why);
        if (err == OK)
            err = read_frames(fill, file, is_wanted ? add_to_merge : NULL, fill, &is_whole, why);
        if (err == OK && is_wanted && is_whole)
            fill->supplied = version;
    }
    return err == OK && fill->merge == NULL ? begin_merge(fill, (struct raft_pos){0}, why) : err;
}

/* Writes the current slot from its sources, and adds its counts to *sum. *ret_known_ms is the time up to which the
 * newest source knows the slot. */
static enum err fill_slot(struct fill *fill, struct msg_merge_counts *sum, uint64_t *ret_known_ms, struct why *why)
{
    struct msg_merge_counts counts = {0};
    fill->journaled = fill->supplied = (struct version){0};
    fill->highest = (struct raft_pos){0};
    enum err err = read_journals(fill, why);
    if (err == OK)
        err = merge_messages(fill, why);
    const struct raft_pos next = {.term = fill->highest.term + 1, .index = fill->highest.index + RESTORE_INDEX_GAP};
    if (err == OK && next.index > INDEX_MAX - RESTORE_INDEX_GAP)
        err = why_set(why, ERR_CONFLICT, "slot %u has no log indexes left", fill->restore->slot);
    if (err == OK)
        err = msg_merge_end(fill->merge, next, &counts, why);
    sum->messages += counts.messages;
    sum->channels += counts.channels;
    sum->dropped += counts.dropped;
    *ret_known_ms = MAX(fill->journaled.known_ms, fill->supplied.known_ms);
    msg_merge_free(fill->merge);
    msg_journal_free(fill->journal);
    fill->merge = NULL;
    fill->journal = NULL;
    return err;
}

/* ---- the new cluster ------------------------------------------------------------------------------- */

static bool continues_check(uint64_t bytes_read, void *restore)
{
    (void)bytes_read;
    return report_progress(restore, NULL) == OK;
}

/* Verifies the consistency and the digest of every restored slot. The sources' checksums show only that they are
 * undamaged, not that their rows fit together. */
static enum err check_slots(struct restore *restore, struct store *store, struct why *why)
{
    struct msg *msg = msg_new(&(struct msg_options){.store = store, .slot_count = restore->plan.slot_count});
    enum err err = OK;
    restore->phase = RESTORE_CHECKING;
    for (restore->slot = 0; err == OK && restore->slot < restore->plan.slot_count; restore->slot++) {
        struct msg_check found;
        err = msg_recompute_paced(msg, restore->slot, NULL, continues_check, restore, &found, why);
        if (err == ERR_INTERRUPTED)
            why_set(why, err, "the restore was interrupted");
        if (err == OK && (!found.is_consistent || !hash128_is_equal(found.stored, found.recomputed)))
            err = why_set(why, ERR_CORRUPT, "the sources of slot %u do not fit together: %s", restore->slot,
                          found.is_consistent ? "the rows do not match their digest" : found.inconsistency);
    }
    msg_free(msg);
    return err;
}

/* Removes the bytes of discarded rows from the store's files, and waits until they are gone. */
static enum err purge(struct store *store, struct store_purge *slots, struct why *why)
{
    const char *kept_by = NULL;
    enum err err = slots->ranges_count == 0 ? OK : store_purge(store, slots, &kept_by, why);
    while (err == OK && kept_by != NULL) { /* RocksDB removes old files in the background: wait until they are gone */
        (void)usleep(PURGE_PAUSE_MS * 1000);
        err = store_purge(store, slots, &kept_by, why);
    }
    return err;
}

/* Makes the node the only voter of each slot, with an empty log after the applied position. Also stores the identity
 * of the old cluster, which tells the node to add the other nodes as they appear (node/members/grow.c). */
static enum err found_cluster(const struct restore *restore, struct store *store, const struct restore_target *target,
                              struct why *why)
{
    const struct raft_config alone = {.voters_count = 1, .voters = {target->node_id}};
    const struct members none = {0};
    struct buf config = BUF_INIT, own = BUF_INIT, old = BUF_INIT;
    struct store_batch *batch = store_batch_new(store);
    wire_config_encode(&config, &alone);
    const struct cluster_identity identity = cluster_identity_after(&restore->plan.cluster, &target->cluster);
    cluster_identity_encode_row(&own, &identity, &none);
    cluster_identity_encode_row(&old, &restore->plan.cluster, &none);
    store_put_slot_value(batch, 0, STORE_SLOT_CLUSTER, buf_bytes(&own));
    store_put_slot_value(batch, 0, STORE_SLOT_PREDECESSOR, buf_bytes(&old));
    for (uint32_t slot = 0; slot < restore->plan.slot_count; slot++) {
        struct row_applied applied;
        store_last_applied(store, slot, &applied);
        store_reset_log(batch, slot, applied.index, applied.term);
        store_put_hard_state(batch, slot, &(struct raftlog_state){applied.term, 0, applied.index});
        store_put_config(batch, slot, applied.index, applied.term, buf_bytes(&config));
        store_put_slot_value(batch, slot, STORE_SLOT_RESTORED, bytes_of_string("1"));
    }
    enum err err = store_write(store, batch, true, why);
    store_batch_free(batch);
    buf_done(&config);
    buf_done(&own);
    buf_done(&old);
    return err;
}

enum err restore_fill(struct restore *restore, const struct restore_stores *stores, const struct restore_target *target,
                      struct restore_report *ret, struct why *why)
{
    struct fill fill = {.restore = restore, .stores = stores, .target = target};
    uint64_t *known_ms = alloc_array(restore->plan.slot_count, sizeof(*known_ms));
    enum err err = OK;
    *ret = (struct restore_report){0};
    restore->phase = RESTORE_WRITING;
    for (restore->slot = 0; err == OK && restore->slot < restore->plan.slot_count; restore->slot++)
        err = fill_slot(&fill, &ret->counts, &known_ms[restore->slot], why);
    if (err == OK)
        err = msg_spread(stores->result, known_ms, target->cluster.began_ms, &ret->spread, why);
    if (err == OK)
        err = found_cluster(restore, stores->result, target, why);
    if (err == OK)
        err = store_flush(stores->result, why);
    if (err == OK)
        err = purge(stores->result, &fill.discarded, why);
    if (err == OK)
        err = check_slots(restore, stores->result, why);
    ret->known = find_times(restore);
    store_purge_done(&fill.discarded);
    free(known_ms);
    return err;
}
