/* SPDX-License-Identifier: Apache-2.0 */
/* An operator can take deletes back during a restore, by giving the ids of deletes or of delete jobs (--undo). This
 * file finds the delete records and jobs that these ids mean in one slot, and checks that they can be undone.
 *
 * A delete or job is *named* if the operator has given its id. One delete request can have several records. Naming one
 * of them undoes all, and naming a job undoes all records of the job. Erasures and edits cannot be undone. Nor can a
 * single record of a job: the job would still count as done, and get a certificate of erasure although some of its
 * messages are back.
 *
 * At the end, this file removes the undone records and jobs from the restored store. Otherwise the records would prove
 * deletes that no longer hold, and a job would run again. */
#include "msg/backup/undoing.h"

static struct job_lookup job_lookup_of(const struct msg_merge *merge, struct arena *arena)
{
    return (struct job_lookup){merge->options.store, /* snapshot */ NULL, merge->options.slot, arena};
}

static bool is_of_named_job(const struct undo *undo, const struct row_delete_record *record)
{
    return record->origin.request_id.len > 0 && map_find(undo->named_jobs, record->origin.request_id) != NULL;
}

/* ---- jobs ------------------------------------------------------------------------------------------ */

/* Checks that a job which the operator has named can be undone, and lowers undo->first_undone_index to the job's
 * beginning. A job that is not in the new store passes, because a later source may still supply it. remove_job reports
 * an id that no source knows. */
static enum err check_named_job(struct msg_merge *merge, struct bytes id, struct arena *scratch, struct why *why)
{
    struct job_rows found;
    enum err err = jobs_find_id(job_lookup_of(merge, scratch), id, &found, /* why */ NULL);
    if (err != OK || found.count == 0)
        return merge_check_read(merge, err, why);

    const struct row_delete_job *job = &found.rows[0]; /* an id finds at most one job */
    if (job->erases)
        return why_set(why, ERR_CONFLICT, "the job %.*s is an erasure, which cannot be undone", (int)id.len,
                       (const char *)id.data);

    /* Up to the index floor.requested, the records of jobs have expired from the delete log. */
    if (job->log_index < merge->state.floor.requested)
        return why_set(why, ERR_CONFLICT,
                       "the job %.*s is too old: the delete log no longer has all that it has deleted", (int)id.len,
                       (const char *)id.data);

    /* All records of a job come after job->log_index, at which it began. */
    merge->undo->first_undone_index = MIN(merge->undo->first_undone_index, job->log_index);
    return OK;
}

/* Removes a job that the operator wants undone from the new store, so that the job does not run again. Subtracts the
 * hash of its row from the slot's digest.
 * Errors: ERR_NOT_FOUND if no source knows the job. */
static enum err remove_job(struct msg_merge *merge, struct bytes id, struct arena *scratch, struct why *why)
{
    uint32_t slot = merge->options.slot;
    struct job_rows found;
    enum err err = jobs_find_id(job_lookup_of(merge, scratch), id, &found, /* why */ NULL);
    if (err != OK)
        return merge_check_read(merge, err, why);

    /* If the job is not found, the operator's id is wrong, unless the backups may simply lack the job. They may if:
     * - this is not slot 0. Jobs begin in slot 0, so this slot's backup may be from before the job arrived.
     * - the slot has no source at all (decider is NULL).
     * - an older backup is missing (lacks_old_records). */
    bool has_all_jobs = slot == 0 && merge->decider != NULL && !merge->result.lacks_old_records;
    if (found.count == 0 && has_all_jobs)
        return why_set(why, ERR_NOT_FOUND, "no source knows the job %.*s: check the id, and add a backup from after it",
                       (int)id.len, (const char *)id.data);

    merge_sub_hash(merge, jobs_remove(merge->batch, slot, &found));
    return OK;
}

/* Calls `each` once for each named job, with its id and an arena that is cleared after the call. Stops at the first
 * error. */
static enum err for_each_job(struct msg_merge *merge,
                             enum err (*each)(struct msg_merge *, struct bytes, struct arena *, struct why *),
                             struct why *why)
{
    const struct msg_undo *wanted = merge->undo->wanted;
    struct arena scratch;
    enum err err = OK;
    arena_init(&scratch);
    for (const struct bytes *id = wanted->jobs; err == OK && id != wanted->jobs + wanted->jobs_count; id++) {
        /* The operator may have named a job twice. named_jobs maps the id to just one of its items in wanted->jobs, so
         * skip the others. */
        bool is_repeated = map_find(merge->undo->named_jobs, *id) != id;
        if (!is_repeated)
            err = each(merge, *id, &scratch, why);
        arena_clear(&scratch);
    }
    arena_done(&scratch);
    return err;
}

/* ---- records --------------------------------------------------------------------------------------- */

/* Checks that a record which the operator has named can be undone. */
static enum err check_named_record(struct msg_merge *merge, const struct row_delete_record *record,
                                   struct arena *scratch, struct why *why)
{
    uint32_t slot = merge->options.slot;
    if (delete_is_edit(&record->origin) || record->origin.erases)
        return why_set(why, ERR_CONFLICT, "%u-%" PRIu64 " is an %s, which cannot be undone", slot, record->log_index,
                       record->origin.erases ? "erasure" : "edit");

    /* A record of a job can be undone only if the job is named too. A record without a request id is not of a job. */
    if (record->origin.request_id.len == 0 || is_of_named_job(merge->undo, record))
        return OK;

    /* The request id is either that of a plain delete, which is fine, or that of a job which is not named. */
    struct job_rows job;
    enum err err = jobs_find_id(job_lookup_of(merge, scratch), record->origin.request_id, &job, /* why */ NULL);
    if (err != OK || job.count == 0)
        return merge_check_read(merge, err, why);
    return why_set(why, ERR_CONFLICT,
                   "%u-%" PRIu64 " is a part of a job, which can only be undone as a whole: add --undo %.*s", slot,
                   record->log_index, (int)job.rows[0].job.len, (const char *)job.rows[0].job.data);
}

/* The requests that were split into several records (parts). Each part has the log index of the one before. */
struct split_requests {
    struct map *first_of; /* owned; the log index of a later part -> that of the first, in `arena` */
    struct arena arena;   /* owned */
};

/* Returns the log index of the first record of the request that has a record at log_index. */
static uint64_t first_part_of(const struct split_requests *split, uint64_t log_index)
{
    const uint64_t *first = map_find_u64(split->first_of, log_index);
    return first == NULL ? log_index : *first;
}

/* Adds to *ret the requests to which the named records belong, and checks that these records can be undone. A request
 * can be split into several records (parts), and is identified by the log index of its first part. For example, if a
 * request has the parts 10, 12 and 15, and the operator has named 12, *ret gets 10.
 *
 * Also fills split->first_of for all split requests in the log (12 -> 10, 15 -> 10), so that the caller can find the
 * other parts. */
static enum err find_named_requests(struct msg_merge *merge, struct split_requests *split, struct ranges *ret,
                                    struct why *why)
{
    struct arena scratch;
    enum err err = OK;
    arena_init(&scratch);

    struct store_iter *iter = store_iter_delete_log(merge->options.store, /* snapshot */ NULL, merge->options.slot,
                                                    /* channel */ NULL, 0, UINT64_MAX);
    while (err == OK && store_iter_next(iter)) {
        const struct row_delete_record *record = store_iter_delete_record(iter);

        /* This record continues a request, so it has the same first part as the record at previous_index. */
        if (record->origin.previous_index != 0) {
            uint64_t *first_index = arena_alloc(&split->arena, sizeof(*first_index));
            *first_index = first_part_of(split, record->origin.previous_index);
            map_put_u64(split->first_of, record->log_index, first_index);
        }

        if (ranges_has(&merge->undo->named_indexes, record->log_index)) {
            uint64_t first_index = first_part_of(split, record->log_index);
            ranges_add(ret, first_index, first_index);
            err = check_named_record(merge, record, &scratch, why);
            arena_clear(&scratch);
        }
    }

    arena_done(&scratch);
    enum err iter_err = store_iter_done(iter);
    return err == OK ? merge_check_read(merge, iter_err, why) : err;
}

/* Returns the undo's entry for the channel of a record, and creates it at the first call. */
static struct undone_channel *find_or_add_channel(struct msg_merge *merge, const struct row_delete_record *record)
{
    struct undo *undo = merge->undo;

    /* The key of the map is the channel's number. Get it by name from the newest source's list of channels. A forgotten
     * channel is not in that list, but then the record itself has the number. */
    const struct listed_channel *listed = catalog_find(merge->decider, record->channel);
    uint64_t number = listed == NULL ? record->trace.number : listed->row.number;
    struct undone_channel *channel = map_find_u64(undo->by_number, number);
    if (channel == NULL) {
        channel = arena_alloc(&undo->arena, sizeof(*channel));
        *channel = (struct undone_channel){.number = number, .kept_tail = &channel->kept};
        *undo->channels_tail = channel;
        undo->channels_tail = &channel->next;
        map_put_u64(undo->by_number, number, channel);
    }

    if (listed != NULL)
        channel->name = listed->name;
    return channel;
}

/* Notes that the delete in `record` is to be taken back, and adds its number of messages to the total of its
 * channel. Does nothing if the record is already noted, because an undo may search the delete log several times. */
static void mark_undone(struct msg_merge *merge, const struct row_delete_record *record)
{
    struct undo *undo = merge->undo;
    if (ranges_has(&undo->undone_indexes, record->log_index))
        return;
    ranges_add(&undo->undone_indexes, record->log_index, record->log_index);
    undo->first_undone_index = MIN(undo->first_undone_index, record->log_index);

    struct undone_channel *channel = find_or_add_channel(merge, record);
    channel->deleted_count += record->deleted_count;

    /* If this is the record that forgot the channel, note what is needed to bring the channel back. Such a record
     * covers all seqs that the channel had used, so its last range ends at the channel's last seq. */
    if (record->trace.is_last && record->ranges_count > 0) {
        channel->forgotten.index = record->log_index;
        channel->forgotten.last_seq = MIN(record->ranges[record->ranges_count - 1].end, MSG_SEQ_MAX);
        channel->forgotten.time_ms = record->deleted_at_ms;
    }
}

/* Marks as undone all records of the named jobs and of `requests`, which has the log index of each request's first
 * record. */
static enum err mark_undone_records(struct msg_merge *merge, const struct split_requests *split,
                                    const struct ranges *requests, struct why *why)
{
    struct store_iter *iter = store_iter_delete_log(merge->options.store, /* snapshot */ NULL, merge->options.slot,
                                                    /* channel */ NULL, 0, UINT64_MAX);
    while (store_iter_next(iter)) {
        const struct row_delete_record *record = store_iter_delete_record(iter);
        bool is_named =
            ranges_has(requests, first_part_of(split, record->log_index)) || is_of_named_job(merge->undo, record);
        /* Erasures and edits are never undone. Naming one has normally caused an error before this point. But a job is
         * checked by its row, which may be lost, or in a source that is not read yet. So test each record too. */
        if (is_named && !record->origin.erases && !delete_is_edit(&record->origin))
            mark_undone(merge, record);
    }
    return merge_check_read(merge, store_iter_done(iter), why);
}

enum err undo_survey(struct msg_merge *merge, struct why *why)
{
    struct undo *undo = merge->undo;
    assert(store_batch_count(merge->batch) == 0); /* the reads below must see all rows */

    undo->survey_count++;
    undo->complete_after_at_survey = merge->complete_after;
    if (undo->named_indexes.count == 0 && undo->wanted->jobs_count == 0)
        return OK;

    /* The log is read twice. The first pass collects the named requests, each as the log index of its first record. The
     * second pass finds all records of these requests and of the named jobs. */
    struct split_requests split = {.first_of = map_new()};
    struct ranges requests = {0};
    arena_init(&split.arena);

    enum err err = for_each_job(merge, check_named_job, why);
    if (err == OK && undo->named_indexes.count > 0)
        err = find_named_requests(merge, &split, &requests, why);
    if (err == OK)
        err = mark_undone_records(merge, &split, &requests, why);

    ranges_done(&requests);
    map_free(split.first_of, NULL);
    arena_done(&split.arena);
    return err;
}

/* ---- the end --------------------------------------------------------------------------------------- */

/* Checks that each delete which the operator has named was found in the delete log. */
static enum err check_all_found(struct msg_merge *merge, struct why *why)
{
    struct undo *undo = merge->undo;
    uint32_t slot = merge->options.slot;

    /* Report the lowest index without a record. */
    struct ranges unknown = {0};
    ranges_add_all(&unknown, undo->named_indexes.items, undo->named_indexes.count);
    ranges_subtract(&unknown, &undo->undone_indexes);
    bool has_unknown = unknown.count > 0;
    uint64_t index = has_unknown ? unknown.items[0].start : 0;
    ranges_done(&unknown);

    if (!has_unknown)
        return OK;

    /* Records up to the floor may have expired. But log indexes begin at 1, so an id with 0 is simply wrong. */
    bool may_have_expired = index > 0 && index <= merge->state.floor.index;
    if (may_have_expired)
        return why_set(why, ERR_NOT_FOUND,
                       "the delete log no longer has a record %u-%" PRIu64 ", so it cannot be undone", slot, index);
    return why_set(why, ERR_NOT_FOUND,
                   "no source knows the delete %u-%" PRIu64 ": check the id, and add the backups from after it", slot,
                   index);
}

/* Removes the undone records from the delete log, from the digest and from the slot's counts. */
static enum err remove_records(struct msg_merge *merge, struct why *why)
{
    struct undo *undo = merge->undo;
    uint32_t slot = merge->options.slot;
    if (undo->undone_indexes.count == 0)
        return OK;

    /* The loop changes the delete log, so it reads from a snapshot. */
    struct store_snapshot *snapshot = store_snapshot_new(merge->options.store);
    struct store_iter *iter = store_iter_delete_log(merge->options.store, snapshot, slot, /* channel */ NULL,
                                                    undo->first_undone_index, UINT64_MAX);
    enum err err = OK;
    while (err == OK && store_iter_next(iter)) {
        const struct row_delete_record *record = store_iter_delete_record(iter);
        if (!ranges_has(&undo->undone_indexes, record->log_index))
            continue;

        store_remove_delete_record(merge->batch, slot, record);
        merge_sub_hash(merge, row_delete_record_hash(slot, record));
        merge->state.delete_records--;

        if (record->log_index <= merge->state.floor.index)
            merge->state.floor.kept_count--;
        err = merge_write_if_full(merge, why);
    }

    enum err iter_err = store_iter_done(iter);
    store_snapshot_free(merge->options.store, snapshot);
    return err == OK ? merge_check_read(merge, iter_err, why) : err;
}

enum err undo_remove(struct msg_merge *merge, struct why *why)
{
    enum err err = check_all_found(merge, why);
    if (err == OK)
        err = for_each_job(merge, remove_job, why);
    return err == OK ? remove_records(merge, why) : err;
}
