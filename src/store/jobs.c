/* SPDX-License-Identifier: Apache-2.0 */
/* Stores delete jobs and their index entries, in the family STORE_USERS. */
#include "store/jobs.h"

#include "store/internal.h"

static bool is_listed_in(const struct row_delete_job *row, enum job_index index)
{
    switch (index) {
    case JOB_INDEX_BLOCKING:
        return row->blocks;
    case JOB_INDEX_RUNNING:
        return row->state == DELETE_JOB_RUNNING;
    case JOB_INDEX_ENDED:
        return row->state != DELETE_JOB_RUNNING;
    case JOB_INDEX_PARTIAL:
        return row->is_partial;
    case JOB_INDEX_HELD:
        return row->state == DELETE_JOB_HELD;
    case JOB_INDEX_VOID:
        return row->has_marks && (row->state == DELETE_JOB_HELD || row->state == DELETE_JOB_CANCELLED);
    case JOB_INDEX_ID: /* lists every job */
        break;
    }
    return true;
}

/* Builds the key of a job's entry in an index. Returns false if the index does not list the job, or row is NULL. */
static bool build_key_if_listed(uint32_t slot, const struct row_delete_job *row, enum job_index index,
                                struct store_key *ret)
{
    if (row == NULL || !is_listed_in(row, index))
        return false;

    /* Every key has a name, a number and the job's log index, and sorts in that order. */
    struct bytes name = index == JOB_INDEX_BLOCKING ? row->selection.from_uid : BYTES_NONE;
    uint64_t number = 0;
    if (index == JOB_INDEX_ID)
        number = job_id_hash(row->job);
    else if (index == JOB_INDEX_ENDED || index == JOB_INDEX_VOID)
        number = row->changed_index;

    key_job_entry(ret, slot, (uint8_t)index, name, number, row->log_index);
    return true;
}

/* Adds a job's entry with this key to an index. The value repeats three fields of the job, so that a scan of the index
 * can use them without reading the job's row. */
static void put_entry(struct store_batch *batch, const struct store_key *key, const struct row_delete_job *row)
{
    struct buf fields = BUF_INIT;
    buf_put_varint(&fields, row->began_ms);
    buf_put_le64(&fields, job_id_hash(row->job));
    buf_put_u8(&fields, row->erases);

    record_opaque_encode(&batch->value, STORE_USERS, key_bytes(key), buf_bytes(&fields));
    store_batch_put(batch, STORE_USERS, key);
    buf_done(&fields);
}

/* Updates all indexes when a job's row changes from `old` to `row`. `old` is NULL for a new job, and `row` is NULL for
 * a job that is being removed. */
static void replace_entries(struct store_batch *batch, uint32_t slot, const struct row_delete_job *old,
                            const struct row_delete_job *row)
{
    for (enum job_index index = /* the first */ JOB_INDEX_BLOCKING; index <= JOB_INDEX_LAST; index++) {
        struct store_key old_key, key;
        bool had_entry = build_key_if_listed(slot, old, index, &old_key),
             has_entry = build_key_if_listed(slot, row, index, &key);

        /* The value of an entry never changes, so an entry that keeps its key is not written again. */
        if (had_entry && has_entry && bytes_is_equal(key_bytes(&old_key), key_bytes(&key)))
            continue;
        if (had_entry)
            store_batch_remove(batch, STORE_USERS, &old_key);
        if (has_entry)
            put_entry(batch, &key, row);
    }
}

void store_put_delete_job(struct store_batch *batch, uint32_t slot, const struct row_delete_job *old,
                          const struct row_delete_job *row)
{
    struct store_key key;
    assert(old == NULL || old->log_index == row->log_index); /* two versions of the same job */

    key_delete_job(&key, slot, row->log_index);
    record_delete_job_encode(&batch->value, key_bytes(&key), row);
    store_batch_put(batch, STORE_USERS, &key);
    replace_entries(batch, slot, old, row);

    /* While a job blocks a user, the key of its entry in JOB_INDEX_BLOCKING has the user's name. When the block ends,
     * that entry is removed, but its bytes stay in the files. So ask for a purge. */
    if (old != NULL && old->blocks && !row->blocks)
        store_put_purge_marker(batch, slot, STORE_SLOT_NAMES_REMOVED,
                               (struct row_purge_marker){row->changed_index, row->changed_ms});
}

void store_remove_delete_job(struct store_batch *batch, uint32_t slot, const struct row_delete_job *row)
{
    struct store_key key;
    key_delete_job(&key, slot, row->log_index);
    store_batch_remove(batch, STORE_USERS, &key);
    replace_entries(batch, slot, row, NULL);
}

uint32_t store_count_job_entries(const struct row_delete_job *row)
{
    uint32_t count = 0;
    for (enum job_index index = /* the first */ JOB_INDEX_BLOCKING; index <= JOB_INDEX_LAST; index++)
        count += is_listed_in(row, index);
    return count;
}

/* Decodes an index entry that put_entry has written. ret->name points into `key`. */
static enum err decode_entry(struct bytes key, struct bytes value, struct job_entry *ret)
{
    struct reader reader;
    enum err err = record_open(STORE_USERS, key, value, &reader);
    if (err != OK)
        return err;

    ret->began_ms = reader_varint(&reader);
    ret->id_hash = reader_le64(&reader);
    ret->erases = reader_u8(&reader) != 0;

    bool is_valid = reader_is_done(&reader) && key_job_entry_parse(key, &ret->name, &ret->number, &ret->log_index);
    return is_valid ? OK : ERR_CORRUPT;
}

/* Sets [lower, upper) to the keys of the index entries in `range`. */
static void set_bounds(uint32_t slot, struct job_range range, struct store_key *lower, struct store_key *upper)
{
    /* Begin with the whole index. */
    uint8_t index = (uint8_t)range.index;
    key_job_index(lower, slot, index);
    *upper = *lower;
    key_end_of_prefix(upper);

    /* An index sorts its entries by a search value, and then by the job's log index. The search value is a name (of a
     * blocked user) or a number (such as the hash of a job id). JOB_RANGE_AT selects the entries with the value in
     * `range`, whatever their log index. JOB_RANGE_AFTER selects the entries with a higher value. */
    if (range.extent == JOB_RANGE_AT) {
        key_job_entry(lower, slot, index, range.name, range.number, 0);
        key_job_entry(upper, slot, index, range.name, range.number, UINT64_MAX);
        key_just_after(upper);
    } else if (range.extent == JOB_RANGE_AFTER) {
        key_job_entry(lower, slot, index, range.name, range.number, UINT64_MAX);
        key_just_after(lower);
    }
}

enum err store_visit_jobs(struct store *store, const struct store_snapshot *snapshot, uint32_t slot,
                          struct job_range range, store_job_visitor *visit, void *arg)
{
    const struct engine_ops *ops = store->engine->ops;
    struct store_key lower, upper;
    set_bounds(slot, range, &lower, &upper);

    struct engine_iter *iter = ops->iter_new(store->engine, store_engine_snapshot(snapshot), STORE_USERS,
                                             key_bytes(&lower), key_bytes(&upper), /* is_scan */ false);
    enum err err = OK;
    for (ops->iter_first(iter); iter->valid; ops->iter_next(iter)) {
        struct job_entry entry;
        err = decode_entry(iter->key, iter->value, &entry);
        if (err != OK || !visit(arg, &entry))
            break;
    }

    enum err close_err = ops->iter_close(iter);
    return err == OK ? close_err : err;
}

/* The jobs of a slot that store_purge_add_jobs has found. */
enum { SINGLE_JOBS_MAX = 16 };
struct changed_jobs {
    uint64_t count;
    uint64_t log_indexes[SINGLE_JOBS_MAX]; /* of as many jobs as fit */
    struct range span;                     /* the lowest and the highest log index */
};

static bool collect_changed_job(void *arg, const struct job_entry *entry)
{
    struct changed_jobs *jobs = arg;
    if (jobs->count < SINGLE_JOBS_MAX)
        jobs->log_indexes[jobs->count] = entry->log_index;
    jobs->count++;
    jobs->span = (struct range){MIN(jobs->span.start, entry->log_index), MAX(jobs->span.end, entry->log_index)};
    return true;
}

static void add_rows_to_purge(struct store_purge *purge, uint32_t slot, struct range log_indexes)
{
    struct store_key start, end;
    key_delete_job(&start, slot, log_indexes.start);
    key_delete_job(&end, slot, log_indexes.end);
    key_just_after(&end);
    store_purge_add_range(purge, STORE_USERS, &start, &end);
}

/* Adds the keys from `start` to the end of the index `last` to a purge. */
static void add_to_purge_through_index(struct store_purge *purge, uint32_t slot, const struct store_key *start,
                                       enum job_index last)
{
    struct store_key end;
    key_job_index(&end, slot, (uint8_t)last);
    key_end_of_prefix(&end);
    store_purge_add_range(purge, STORE_USERS, start, &end);
}

enum err store_purge_add_jobs(struct store *store, struct store_purge *purge, uint32_t slot, uint64_t purged_index)
{
    struct changed_jobs jobs = {.span = {UINT64_MAX, 0}}; /* an empty range, which each job widens */
    enum err err = store_visit_jobs(store, /* snapshot */ NULL, slot, jobs_changed_after(purged_index),
                                    collect_changed_job, &jobs);
    if (err != OK)
        return err;

    /* A few jobs get a range each, which leaves the unchanged jobs between them out of the purge. Many jobs share one
     * range, from the first to the last of them, which limits the number of ranges. */
    if (jobs.count <= SINGLE_JOBS_MAX) {
        for (uint64_t i = 0; i < jobs.count; i++)
            add_rows_to_purge(purge, slot, (struct range){jobs.log_indexes[i], jobs.log_indexes[i]});
        return OK;
    }

    add_rows_to_purge(purge, slot, jobs.span);

    /* Each job that ends leaves removed entries in the indexes, and many of those slow down scans. So purge all indexes
     * too, from the first (JOB_INDEX_BLOCKING) to the last. */
    struct store_key indexes_start;
    key_job_index(&indexes_start, slot, JOB_INDEX_BLOCKING);
    add_to_purge_through_index(purge, slot, &indexes_start, JOB_INDEX_LAST);
    return OK;
}

void store_purge_add_names(struct store_purge *purge, uint32_t slot)
{
    /* JOB_INDEX_BLOCKING directly follows the rows of all users, so one range covers both. */
    struct store_key users;
    key_user(&users, slot, BYTES_NONE);
    add_to_purge_through_index(purge, slot, &users, JOB_INDEX_BLOCKING);
}
