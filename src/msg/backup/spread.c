/* SPDX-License-Identifier: Apache-2.0 */
/* After a restore from a backup, makes the slots agree on the state of which each slot has its own copy: delete jobs
 * and the users that they block, the retention rules and legal holds, and the seq base.
 *
 * The slots of a backup are read at different times, so a change can be in some slots and not yet in others. These
 * changes are all monotonic: a job begins and may be cancelled, a block ends, the revision of the rules rises. So the
 * most advanced state in any slot is the newest. A first pass finds it, and a second pass writes it. */
#include <stdlib.h>

#include "base/alloc.h"
#include "msg/apply/expiry.h"
#include "msg/apply/jobs.h"
#include "msg/apply/state.h"
#include "msg/backup.h"
#include "store/jobs.h"

/* What all slots together know about one job. */
struct spread_job {
    struct spread_job *next;
    struct row_delete_job row;  /* from one slot; if possible, one that still has the whole selection */
    bool is_cancelled_anywhere; /* in at least one slot */
    bool blocks_everywhere;     /* it still blocks its user in every slot that has it */
    uint32_t seen_slot_plus_1;  /* second pass: the last slot that had the job, plus 1; 0: none yet */
    bool is_counted;            /* in result.jobs_cancelled */
};

struct msg_spread {
    struct arena arena; /* owned; the jobs and the rules */
    struct map *by_id;  /* owned; of the jobs */
    struct spread_job *jobs, **jobs_tail;
    struct retention_rules rules;
    struct msg_spread_result result;
    /* The second pass, and its current slot: */
    struct store *store;       /* borrowed */
    struct store_batch *batch; /* owned */
    uint64_t now_ms;
    bool keeps_old_data;
    uint32_t slot;
    struct row_applied applied;
};

/* Returns whether the row still has all conditions of the job's selection. An ended job that still blocks a user keeps
 * the user's name (from_uid), although its bit in `withheld` is set. */
static bool has_whole_selection(const struct row_delete_job *row)
{
    int lost_conditions = row->selection.withheld;
    if (row->blocks)
        lost_conditions &= ~SELECTION_FROM_UID;
    return lost_conditions == 0;
}

/* First pass: merges one slot's row of a job into what is known about the job. */
static void collect_job(struct msg_spread *spread, const struct row_delete_job *row)
{
    struct spread_job *job = map_find(spread->by_id, row->job);
    bool is_new = job == NULL;
    if (is_new) {
        job = arena_alloc(&spread->arena, sizeof(*job));
        *job = (struct spread_job){.blocks_everywhere = true};
        *spread->jobs_tail = job;
        spread->jobs_tail = &job->next;
        map_put(spread->by_id, row->job, job);
    }

    /* The second pass begins the job in the slots that lack it, so keep a row that says what to delete, such as "all
     * messages of user alice". A slot in which the job has ended removes names like "alice" from its row. So prefer a
     * row that still has them. */
    if (is_new || (has_whole_selection(row) && !has_whole_selection(&job->row))) {
        job->row = *row;
        job_copy_strings(&spread->arena, &job->row);
    }

    /* A cancellation in any slot applies to all slots, and so does the end of the user's block. */
    job->is_cancelled_anywhere |= row->state == DELETE_JOB_CANCELLED;
    job->blocks_everywhere &= row->blocks;
}

/* Reads all jobs of a slot, in the order in which they began. */
static enum err read_jobs(struct store *store, uint32_t slot, struct arena *arena, struct job_rows *ret,
                          struct why *why)
{
    *ret = (struct job_rows){0};
    struct store_iter *iter = store_iter_delete_jobs(store, /* snapshot */ NULL, slot);
    while (store_iter_next(iter)) {
        if (ret->count == ret->capacity)
            ret->rows = arena_grow(arena, ret->rows, ret->count, &ret->capacity, sizeof(*ret->rows));
        ret->rows[ret->count] = *store_iter_delete_job(iter);
        job_copy_strings(arena, &ret->rows[ret->count++]); /* the iterator owns the originals */
    }

    enum err err = store_iter_done(iter);
    return err == OK ? OK : why_set(why, err, "cannot read the delete jobs of slot %u", slot);
}

/* First pass: merges the state of one slot into `spread`, which keeps the highest seq base, the newest rules, and all
 * jobs. `scratch` is for rows that are not kept. */
static enum err collect_slot_state(struct msg_spread *spread, struct store *store, uint32_t slot, struct arena *scratch,
                                   struct why *why)
{
    struct slot_state state;
    struct retention_rules rules;
    struct job_rows jobs;
    enum err err = slot_read_state(store, /* snapshot */ NULL, slot, &state, why);
    if (err == OK)
        err = rules_read(store, /* snapshot */ NULL, slot, scratch, &rules, why);

    /* Rules that are newer than all before are read again, into the arena that outlives this slot. */
    if (err == OK && rules.revision > spread->rules.revision)
        err = rules_read(store, /* snapshot */ NULL, slot, &spread->arena, &spread->rules, why);

    if (err == OK)
        err = read_jobs(store, slot, scratch, &jobs, why);
    if (err != OK)
        return err;

    spread->result.seq_base = MAX(spread->result.seq_base, state.seq_base);
    for (uint32_t i = 0; i < jobs.count; i++)
        collect_job(spread, &jobs.rows[i]);
    return OK;
}

/* Adds the row of a job to the batch, marked as changed now. Advances the current slot's applied index by one and
 * updates its digest, both in spread->applied, which update_slot writes at its end. old: the row that is replaced, or
 * NULL if the job is new in this slot. */
static void put_job(struct msg_spread *spread, const struct row_delete_job *old, struct row_delete_job row)
{
    /* An ended job does not run again, and a block that was lifted does not return. */
    assert(old == NULL || old->state == DELETE_JOB_RUNNING || row.state == old->state);
    assert_in_tests(old == NULL || old->blocks || !row.blocks);

    /* A restore runs no commands, so it counts this change as if it were the next command in the log. log_index is the
     * key of the row, so each new job needs an index of its own. */
    struct hash128 *digest = &spread->applied.digest;
    spread->applied.index++;
    row.changed_index = spread->applied.index;
    row.changed_ms = spread->now_ms;
    if (old == NULL)
        row.log_index = row.changed_index;
    else
        *digest = hash128_sub(*digest, row_delete_job_hash(spread->slot, old));

    if (row.state != DELETE_JOB_RUNNING) {
        if (row.ended_index == 0)
            row.ended_index = row.changed_index;
        if (row.ended_ms == 0)
            row.ended_ms = spread->now_ms;
        job_withhold_names(&row);
    }

    *digest = hash128_add(*digest, row_delete_job_hash(spread->slot, &row));
    store_put_delete_job(spread->batch, spread->slot, old, &row);
}

/* Applies to this slot's row of a job the changes that other slots have: its cancellation, or the end of its block. */
static void update_job(struct msg_spread *spread, const struct spread_job *job, const struct row_delete_job *old)
{
    struct row_delete_job row = *old;
    row.blocks = job->blocks_everywhere;
    if (job->is_cancelled_anywhere && row.state == DELETE_JOB_RUNNING)
        row.state = DELETE_JOB_CANCELLED;

    /* A cancelled job is not repeated when a legal hold is lifted. */
    row.awaits_lift = old->awaits_lift && !job->is_cancelled_anywhere;
    if (row.blocks != old->blocks || row.state != old->state || row.awaits_lift != old->awaits_lift)
        put_job(spread, old, row);
}

/* Adds a job to the current slot, which was backed up before the job reached it. The job is added as running, or else
 * as cancelled in two cases:
 * - It was cancelled in another slot.
 * - No slot has its whole selection any more, so it is unknown what to delete. Calling the job done would let the
 *   cluster certify an erasure that has not happened in this slot. */
static void begin_job(struct msg_spread *spread, struct spread_job *job)
{
    bool can_run = has_whole_selection(&job->row) && !job->is_cancelled_anywhere;
    struct row_delete_job row = {.state = can_run ? DELETE_JOB_RUNNING : DELETE_JOB_CANCELLED,
                                 .job = job->row.job,
                                 .selection = job->row.selection,
                                 .blocks = job->blocks_everywhere,
                                 .has_blocked = job->row.has_blocked,
                                 .erases = job->row.erases,
                                 .has_marks = can_run && job->row.has_marks, /* a loss must not void them */
                                 .origin = job->row.origin,
                                 .began_ms = job->row.began_ms};
    /* The selection may come from a slot where the job has ended. A blocked user's name is then marked as withheld,
     * although it is still there. A running job must not have that mark. */
    if (can_run)
        row.selection.withheld = 0;
    put_job(spread, /* old */ NULL, row);

    /* The result counts the jobs that are cancelled only because their selection is lost. A job counts once, even if
     * several slots lack it. */
    if (!can_run && !job->is_cancelled_anywhere && !job->is_counted) {
        job->is_counted = true;
        spread->result.jobs_cancelled++;
    }
}

/* Replaces a slot value of the current slot, and updates the digest. */
static enum err put_slot_value(struct msg_spread *spread, enum store_slot_key key, const struct buf *new,
                               struct why *why)
{
    struct store_value old_buffer;
    struct bytes old = BYTES_NONE;
    struct hash128 *digest = &spread->applied.digest;
    store_value_init(&old_buffer);
    enum err err = store_get_slot_value(spread->store, /* snapshot */ NULL, spread->slot, key, &old_buffer, &old);

    /* If the slot has no such row yet, `old` stays empty, and its hash is zero. Going on after a read error does no
     * harm: the error is returned below, and the caller then writes neither the batch nor the digest. */
    *digest = hash128_sub(*digest, msg_slot_value_hash(spread->slot, key, old));
    *digest = hash128_add(*digest, msg_slot_value_hash(spread->slot, key, buf_bytes(new)));
    store_put_slot_value(spread->batch, spread->slot, key, buf_bytes(new));

    store_value_done(&old_buffer);
    return err == OK || err == ERR_NOT_FOUND ? OK : why_set(why, err, "cannot read a value of slot %u", spread->slot);
}

/* Second pass: writes the highest seq base, and the newest retention rules if there are any, to the current slot. */
static enum err put_seq_base_and_rules(struct msg_spread *spread, struct why *why)
{
    struct buf value = BUF_INIT;
    buf_put_le64(&value, spread->result.seq_base);
    enum err err = put_slot_value(spread, STORE_SLOT_SEQ_BASE, &value, why);

    if (err == OK && spread->rules.revision != 0) {
        buf_clear(&value);
        retention_rules_encode(&spread->rules, &value);
        err = put_slot_value(spread, STORE_SLOT_RULES, &value, why);
    }
    buf_done(&value);
    return err;
}

/* Second pass, in slot 0: records that old data remains, so the new cluster knows it before it can certify anything. */
static enum err put_old_data(struct msg_spread *spread, struct arena *scratch, struct why *why)
{
    struct consumers consumers;
    struct bytes stored;
    enum err err = consumers_read(spread->store, spread->slot, scratch, &consumers, &stored, why);
    if (err != OK)
        return err;

    struct buf value = BUF_INIT;
    struct codec codec = codec_writer(&value);
    consumers.outside.has_old_data = true;
    consumers_fields(&codec, &consumers);
    err = put_slot_value(spread, STORE_SLOT_CONSUMERS, &value, why);
    buf_done(&value);
    return err;
}

/* Second pass: writes the newest seq base, rules and jobs to the current slot. known_ms: the restored slot has the
 * changes that were made up to this time. */
static enum err update_slot(struct msg_spread *spread, uint64_t known_ms, struct arena *scratch, struct why *why)
{
    struct job_rows jobs;
    enum err err = store_get_applied(spread->store, /* snapshot */ NULL, spread->slot, &spread->applied);
    if (err != OK)
        return why_set(why, err, "cannot read the applied index of slot %u", spread->slot);
    err = read_jobs(spread->store, spread->slot, scratch, &jobs, why);
    if (err == OK)
        err = put_seq_base_and_rules(spread, why);
    if (err == OK && spread->slot == 0 && spread->keeps_old_data)
        err = put_old_data(spread, scratch, why);
    if (err != OK)
        return err;

    /* Update the jobs that this slot has, and mark them as seen here. */
    for (uint32_t i = 0; i < jobs.count; i++) {
        struct spread_job *job = map_find(spread->by_id, jobs.rows[i].job);
        assert_in_tests(job != NULL); /* the first pass has read the same rows */
        job->seen_slot_plus_1 = spread->slot + 1;
        update_job(spread, job, &jobs.rows[i]);
    }

    /* Now the jobs that only other slots have. A new job reaches all slots within MSG_JOB_BEGINS_WITHIN_MS. If this
     * slot was backed up before that time was over, it may have missed the job, so begin the job here. If it was backed
     * up later, it lacks the job only because the job has ended and its row has expired. */
    for (struct spread_job *job = spread->jobs; job != NULL; job = job->next) {
        bool may_have_missed = known_ms < job->row.began_ms + MSG_JOB_BEGINS_WITHIN_MS;
        bool is_in_slot = job->seen_slot_plus_1 == spread->slot + 1;
        if (!is_in_slot && may_have_missed)
            begin_job(spread, job);
    }

    /* The cluster certifies that a job's messages are gone only after each slot has run a purge, so write the marker
     * that asks for one. */
    if (spread->jobs != NULL)
        store_put_purge_marker(
            spread->batch, spread->slot, STORE_SLOT_REMAINS,
            (struct row_purge_marker){.log_index = spread->applied.index, .time_ms = spread->now_ms});

    store_put_applied(spread->batch, spread->slot, &spread->applied);
    return store_write(spread->store, spread->batch, /* sync */ false, why);
}

enum err msg_spread_check_hold(const struct msg_spread *spread, struct bytes name, struct why *why)
{
    const struct holds *holds = &spread->rules.holds;
    if (name.len == 0)
        return OK;

    bool exists;
    (void)holds_find(holds, name, &exists);
    if (exists)
        return why_set(why, ERR_CONFLICT, "the sources already have a legal hold '%.*s': give --hold another name",
                       (int)name.len, (const char *)name.data);
    if (holds->count == HOLDS_MAX)
        return why_set(why, ERR_CONFLICT,
                       "the sources have %d legal holds, and no more are allowed: without --hold, only these protect "
                       "their channels",
                       HOLDS_MAX);
    return OK;
}

/* For `lethed restore --hold`: adds a legal hold on all channels to the rules that the second pass writes to every
 * slot. So the hold is in force before the restored node can delete anything. */
static enum err add_hold(struct msg_spread *spread, struct bytes name, uint64_t set_ms, struct why *why)
{
    struct retention_rules *rules = &spread->rules;
    enum err err = msg_spread_check_hold(spread, name, why);
    if (err != OK)
        return err;

    rules->revision++;

    /* A hold without a channel filter covers all channels. */
    const struct hold hold = {.name = name,
                              .reason = bytes_of_string("set by lethed restore --hold"),
                              .set_ms = set_ms,
                              .revision = rules->revision};
    assert(hold_check(&hold, NULL) == OK);
    rules->holds = holds_with(&rules->holds, &hold, &spread->arena);
    return OK;
}

/* Makes the rules those of a restored cluster. Every part of a restore must get the same result, so no clock is used:
 * the hold counts as set at the time of the newest slot. */
static enum err finish_rules(struct msg_spread *spread, const struct msg_spread_options *options, struct why *why)
{
    /* A restored channel could reach its limit max_idle only because the backup lacks its last messages. */
    for (uint32_t i = 0; i < spread->rules.count; i++)
        spread->rules.is_restored |= spread->rules.items[i].limits.max_idle_ms != 0;

    uint64_t newest_ms = 0;
    for (uint32_t slot = 0; slot < store_identity(options->store)->slot_count; slot++)
        newest_ms = MAX(newest_ms, options->known_ms[slot]);
    return options->hold.len == 0 ? OK : add_hold(spread, options->hold, newest_ms, why);
}

struct msg_spread *msg_spread_new(void)
{
    struct msg_spread *spread = alloc_zero(sizeof(*spread));
    spread->by_id = map_new();
    spread->jobs_tail = &spread->jobs;
    arena_init(&spread->arena);
    return spread;
}

void msg_spread_free(struct msg_spread *spread)
{
    map_free(spread->by_id, NULL);
    arena_done(&spread->arena);
    free(spread);
}

enum err msg_spread_collect(struct msg_spread *spread, struct store *store, uint32_t slot, struct why *why)
{
    struct arena scratch;
    arena_init(&scratch);
    enum err err = collect_slot_state(spread, store, slot, &scratch, why);
    arena_done(&scratch);
    return err;
}

enum err msg_spread_write(struct msg_spread *spread, const struct msg_spread_options *options,
                          struct msg_spread_result *ret, struct why *why)
{
    struct arena scratch;
    arena_init(&scratch);
    spread->store = options->store;
    spread->batch = store_batch_new(options->store);
    spread->now_ms = options->now_ms;
    spread->keeps_old_data = options->keeps_old_data;

    enum err err = finish_rules(spread, options, why);
    for (; err == OK && spread->slot < store_identity(options->store)->slot_count; spread->slot++) {
        if (ranges_has(options->slots, spread->slot))
            err = update_slot(spread, options->known_ms[spread->slot], &scratch, why);
        arena_clear(&scratch);
    }

    *ret = spread->result;
    store_batch_free(spread->batch);
    arena_done(&scratch);
    return err;
}
