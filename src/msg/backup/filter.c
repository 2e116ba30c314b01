/* SPDX-License-Identifier: Apache-2.0 */
/* Keeps what later erasures have removed out of a merge. A message that erased.c condemns is never written, and its seq
 * counts as deleted. Nor is a name written that the newest backup no longer has, unless a restored message needs it:
 *
 * - A user row waits until the messages are read.
 * - So do all rows of a forgotten channel. If none of its messages is restored, it is forgotten in the result too, with
 *   the rows that apply/forget.c would leave.
 * - A job that has ended since loses its names.
 *
 * The erasure jobs, the blocks and the marks of the later backups pass into the result, and their seqs are skipped. */
#include "msg/backup/filter.h"

#include <stdlib.h>

#include "msg/apply/jobs.h"
#include "store/forgotten.h"

struct waiting_row {
    struct waiting_row *next;
    struct chunk_row raw;
};

enum err msg_merge_set_filter(struct msg_merge *merge, const struct msg_filter_options *options, struct why *why)
{
    assert(merge->decider == NULL && merge->filter == NULL);
    struct merge_filter *filter = merge->filter = alloc_zero(sizeof(*filter));
    filter->options = *options;
    filter->later = &options->later->slot;
    filter->index = options->decider_index;
    filter->waiting_tail = &filter->waiting;
    filter->waiting_keys = map_new();
    filter->senders = map_new();
    merge->result.lacks_old_records |= options->kind == MSG_FILTER_ALL;

    if (options->kind == MSG_FILTER_BY_BACKUPS) {
        const struct ranges *covered = &filter->later->covered;
        filter->newest = filter->later->newest;
        assert(filter->newest != NULL);

        uint64_t newest_index = filter->newest->catalog->scope.index;
        size_t last = ranges_first_ending_from(covered, newest_index);
        filter->has_gap =
            newest_index > filter->index && (last == covered->count || covered->items[last].start > filter->index + 1);
        filter->lacks_records = filter->has_gap || filter->newest->floor.requested > filter->index;
        merge->result.lacks_old_records |= filter->has_gap;
        erased_select_jobs(merge);
    }

    enum err err = marks_reader_init(&filter->marks, options->later->marks, /* snapshot */ NULL, why);
    filter->marks.after_index = options->marks_after_index;
    return merge_check_read(merge, err, why);
}

void filter_free(struct merge_filter *filter)
{
    if (filter == NULL)
        return;
    for (struct later_job *job = filter->later->jobs; job != NULL; job = job->next)
        job->is_in_result = false; /* the slot may start over */
    marks_reader_done(&filter->marks);
    map_free(filter->waiting_keys, /* free_value */ NULL);
    map_free(filter->senders, /* free_value */ NULL);
    free(filter);
}

/* ---- messages and users ------------------------------------------------------------------------------ */

/* Whether the newest backup has this user's name in the channel too. */
static bool has_user_now(const struct merge_filter *filter, const struct listed_channel *channel, struct bytes key)
{
    return filter->newest != NULL && !erased_is_forgotten(filter, channel) &&
           map_find(filter->newest->user_rows, key) != NULL;
}

enum err filter_message(struct msg_merge *merge, struct listed_channel *channel, const struct store_row *row,
                        bool *ret_keeps, struct why *why)
{
    struct merge_filter *filter = merge->filter;
    enum verdict verdict = VERDICT_UNKNOWN;
    enum err err = erased_judge(filter, channel, row, &verdict, why);
    merge->result.left_out.erased += verdict == VERDICT_ERASED;
    merge->result.left_out.maybe_erased += verdict == VERDICT_MAYBE_ERASED;
    merge->result.left_out.unknown += verdict == VERDICT_UNKNOWN;
    *ret_keeps = verdict == VERDICT_KEEP;
    if (!*ret_keeps)
        return err;

    struct user_key space;
    struct bytes key = user_key_of(channel->name, row->message.body.from_uid, &space);
    if (!has_user_now(filter, channel, key))
        map_put(filter->senders, key, filter);
    channel->merged->has_kept_message = true;
    return err;
}

/* ---- jobs -------------------------------------------------------------------------------------------- */

/* Ends a job that is not to go on in the result, or lifts its block, and removes the names that it no longer needs. */
static void settle_job(const struct merge_filter *filter, struct row_delete_job *row, bool blocks)
{
    row->changed_index = MAX(row->changed_index, filter->newest->catalog->scope.index);
    row->blocks = blocks;
    if (row->state == DELETE_JOB_RUNNING) {
        row->state = DELETE_JOB_CANCELLED;
        row->has_marks = false; /* it may have finished, so they must not become void */
        row->ended_index = row->changed_index;
        row->ended_ms = row->changed_ms;
    }
    job_withhold_names(row);
}

static bool has_expired(const struct merge_filter *filter, const struct later_job *job)
{
    return filter->later->all_jobs_index > MAX(filter->index, job == NULL ? 0 : job->source_index);
}

static void put_job(struct msg_merge *merge, const struct row_delete_job *job)
{
    const struct store_row row = {STORE_USERS, merge->options.slot, .number = job->log_index, .kind = STORE_USERS_JOB,
                                  .delete_job = *job};
    merge_put_row(merge, &row, /* raw */ NULL);
}

/* Writes a job of an older source as the later backups know it. An ordinary job that has ended since cannot keep its
 * names, which may have been erased, so it is cancelled. */
static void put_old_job(struct msg_merge *merge, struct row_delete_job row)
{
    struct merge_filter *filter = merge->filter;
    struct later_job *job = map_find_u64(filter->later->jobs_by_index, row.log_index);
    bool is_gone = has_expired(filter, job);
    bool has_changed = job != NULL && job->row.changed_index > row.changed_index;
    if (job != NULL) {
        later_learn_names(filter->later, job, &row.selection);
        job->is_in_result = true;
    }

    struct selection nameless = row.selection;
    selection_withhold(&nameless);
    bool has_names = row.state == DELETE_JOB_RUNNING ? nameless.withheld != 0 : row.blocks;
    bool has_ended = is_gone || (has_changed && job->row.state != DELETE_JOB_RUNNING);
    if (has_changed && !is_gone && row.erases) {
        row = job->row;
    } else if (has_names && has_ended) {
        merge->result.has_cancelled_job |= row.state == DELETE_JOB_RUNNING;
        settle_job(filter, &row, /* blocks */ !is_gone && job->row.blocks);
    } else if (has_changed) {
        row.blocks = job->row.blocks;
    }
    put_job(merge, &row);
}

/* Writes the erasures and the blocks that began after the decider. The deletes of an ordinary job do not pass, so it
 * counts as cancelled. */
static enum err put_later_jobs(struct msg_merge *merge, struct why *why)
{
    const struct merge_filter *filter = merge->filter;
    enum err err = OK;
    for (const struct later_job *job = filter->later->jobs; err == OK && job != NULL; job = job->next) {
        struct row_delete_job row = job->row;
        bool is_new = row.changed_index > filter->index && !job->is_in_result && !has_expired(filter, job);
        if (!is_new || !(row.erases || row.has_blocked))
            continue;

        if (!row.erases) {
            settle_job(filter, &row, row.blocks);
            row.state = DELETE_JOB_CANCELLED;
            row.is_partial = row.awaits_lift = false;
            row.deletes = row.messages = row.last_index = row.held_messages = 0;
        }
        put_job(merge, &row);
        err = merge_write_if_full(merge, why);
    }
    return err;
}

/* ---- rows that wait ---------------------------------------------------------------------------------- */

/* Two sources can offer the same row. */
static void let_wait(struct msg_merge *merge, const struct chunk_row *raw)
{
    struct merge_filter *filter = merge->filter;
    struct buf key = BUF_INIT;
    buf_append(&key, &raw->family, sizeof(raw->family));
    buf_append_bytes(&key, raw->key);
    if (map_put(filter->waiting_keys, buf_bytes(&key), filter) == NULL) {
        struct waiting_row *row = arena_alloc(&merge->arena, sizeof(*row));
        *row = (struct waiting_row){
            .raw = {raw->family, arena_copy(&merge->arena, raw->key), arena_copy(&merge->arena, raw->value)}};
        *filter->waiting_tail = row;
        filter->waiting_tail = &row->next;
    }
    buf_done(&key);
}

bool filter_takes_row(struct msg_merge *merge, const struct backup_row *row)
{
    const struct merge_filter *filter = merge->filter;
    const struct store_row *decoded = &row->decoded;
    if (decoded->family == STORE_USERS && decoded->kind == STORE_USERS_JOB && filter->newest != NULL) {
        put_old_job(merge, decoded->delete_job);
        return true;
    }

    const struct listed_channel *channel = catalog_find(merge->decider, decoded->channel);
    if (channel == NULL)
        return false;

    struct user_key space;
    bool is_user = decoded->family == STORE_USERS && decoded->kind == STORE_USERS_CHANNEL;
    bool waits = is_user ? !has_user_now(filter, channel, user_key_of(channel->name, decoded->from_uid, &space))
                         : erased_is_forgotten(filter, channel);
    if (waits)
        let_wait(merge, &row->raw);
    return waits;
}

/* Writes a user row that has waited, if a restored message needs it. Without a later backup, only a mark shows that the
 * name is gone. */
static enum err put_waiting_user(struct msg_merge *merge, const struct backup_row *row, struct why *why)
{
    struct merge_filter *filter = merge->filter;
    const struct msg_written any = {
        .channel = row->decoded.channel, .from_uid = row->decoded.from_uid, .was_here = true};
    struct user_key space;
    bool stays = map_find(filter->senders, user_key_of(any.channel, any.from_uid, &space)) != NULL;
    if (!stays && filter->options.kind == MSG_FILTER_BY_MARKS) {
        enum msg_erased erased = MSG_NOT_ERASED;
        enum err err = marks_cover(&filter->marks, &any, &erased, why);
        if (err != OK)
            return merge_check_read(merge, err, why);
        stays = erased == MSG_NOT_ERASED;
    }
    if (stays)
        merge_put_row(merge, &row->decoded, &row->raw);
    return OK;
}

/* Writes another row that has waited, without the name of its channel if that is dropped. */
static void put_waiting_row(struct msg_merge *merge, struct backup_row *row)
{
    struct store_row *decoded = &row->decoded;
    const struct listed_channel *channel = catalog_find(merge->decider, decoded->channel);
    if (!channel->merged->is_dropped) {
        merge_put_row(merge, decoded, &row->raw);
    } else if (decoded->family == STORE_DEDUP) {
        decoded->channel = CHANNEL_FORGOTTEN;
        merge_put_row(merge, decoded, /* raw */ NULL);
    } else if (decoded->family == STORE_DELETE_LOG) {
        decoded->channel.id = decoded->record.channel.id = BYTES_NONE;
        decoded->record.trace = (struct channel_trace){.number = channel->row.number};
        merge_put_row(merge, decoded, /* raw */ NULL);
    }
}

static enum err put_waiting_rows(struct msg_merge *merge, struct why *why)
{
    struct buf memory = BUF_INIT;
    enum err err = OK;
    for (const struct waiting_row *one = merge->filter->waiting; err == OK && one != NULL; one = one->next) {
        struct backup_row row = {.raw = one->raw};
        err = backup_row_decode(&row, merge->options.slot, &memory, why);
        if (err == OK && row.decoded.family == STORE_USERS)
            err = put_waiting_user(merge, &row, why);
        else if (err == OK)
            put_waiting_row(merge, &row);
        if (err == OK)
            err = merge_write_if_full(merge, why);
    }
    buf_done(&memory);
    return err;
}

/* ---- forgotten names and used seqs ------------------------------------------------------------------- */

/* Sets a slot value that is a number, unless the slot has it. *ret gets the value that the slot then has. */
static enum err put_number_if_missing(struct msg_merge *merge, enum store_slot_key key, uint64_t number, uint64_t *ret,
                                      struct why *why)
{
    struct bytes stored = BYTES_NONE;
    enum err err = store_get_slot_value(merge->options.store, NULL, merge->options.slot, key, &merge->value, &stored);
    struct reader reader = reader_of(stored);
    *ret = err == OK ? reader_le64(&reader) : number;
    if (err != ERR_NOT_FOUND)
        return merge_check_read(merge, err, why);

    struct buf value = BUF_INIT;
    buf_put_le64(&value, number);
    merge_put_slot_value(merge, key, &value);
    buf_done(&value);
    return OK;
}

/* Makes the slot one that has just forgotten a channel, and returns the key of its pseudonyms. */
static enum err note_forgetting(struct msg_merge *merge, uint64_t *ret_name_key, struct why *why)
{
    const struct later_source *newest = merge->filter->later->newest;
    uint64_t name_key = newest != NULL && newest->has_name_key ? newest->name_key : merge->digest.high | 1;
    uint64_t index = merge->filter->index + 1, old_index = 0;
    enum err err = put_number_if_missing(merge, STORE_SLOT_NAME_KEY, name_key, ret_name_key, why);
    if (err == OK)
        err = put_number_if_missing(merge, STORE_SLOT_FORGOTTEN, index, &old_index, why);
    if (err != OK || old_index == index)
        return err;

    struct buf value = BUF_INIT;
    buf_put_le64(&value, old_index);
    merge_sub_hash(merge, msg_slot_value_hash(merge->options.slot, STORE_SLOT_FORGOTTEN, buf_bytes(&value)));
    buf_clear(&value);
    buf_put_le64(&value, index);
    merge_put_slot_value(merge, STORE_SLOT_FORGOTTEN, &value);
    buf_done(&value);
    return OK;
}

/* Decides which channels of the decider stay forgotten, and returns whether any does. */
static bool drop_channels(struct msg_merge *merge)
{
    bool ret = false;
    for (struct listed_channel *one = merge_channels(merge); one != NULL; one = one->next) {
        one->merged->is_dropped = !one->merged->has_kept_message && erased_is_forgotten(merge->filter, one);
        ret |= one->merged->is_dropped;
    }
    return ret;
}

/* Whether only the newest backup has this channel, and the seq base does not skip its seqs. */
static bool needs_pseudonym(struct msg_merge *merge, const struct listed_channel *now)
{
    return now->row.last_seq > merge->state.seq_base &&
           (merge->decider == NULL || catalog_find(merge->decider, now->name) == NULL);
}

/* Notes for each name the last seq that any backup knows: in the channel if the result has it, or else under its
 * pseudonym. */
static void collect_used_seqs(struct msg_merge *merge, uint64_t name_key)
{
    struct later_slot *later = merge->filter->later;
    struct msg_catalog *newest = later->newest == NULL ? NULL : later->newest->catalog;
    struct pseudonym space;
    for (struct listed_channel *one = merge_channels(merge); one != NULL; one = one->next) {
        const struct listed_channel *now = newest == NULL ? NULL : catalog_find(newest, one->name);
        one->merged->used_seq = MAX(one->row.last_seq, now == NULL ? 0 : now->row.last_seq);
        if (!erased_is_forgotten(merge->filter, one))
            continue;

        struct channel pseudonym = pseudonym_of(one->name, name_key, &space);
        const struct forgotten_name *name = map_find(later->forgotten_by_id, pseudonym.id);
        one->merged->used_seq = MAX(one->merged->used_seq, name == NULL ? 0 : name->last_seq);
        if (one->merged->is_dropped)
            later_raise_forgotten(later, pseudonym, one->merged->used_seq);
    }

    for (const struct listed_channel *now = newest == NULL ? NULL : newest->channels; now != NULL; now = now->next)
        if (needs_pseudonym(merge, now))
            later_raise_forgotten(later, pseudonym_of(now->name, name_key, &space), now->row.last_seq);
}

static enum err put_forgotten_name(struct msg_merge *merge, const struct forgotten_name *name, struct why *why)
{
    uint32_t slot = merge->options.slot;
    struct row_deleted old = {.start = 1}, row = {.start = 1, .end = name->last_seq};
    enum err err = store_get_forgotten(merge->options.store, /* snapshot */ NULL, slot, name->pseudonym, &old.end);
    if (err != OK || row.end <= old.end)
        return merge_check_read(merge, err, why);

    if (old.end > 0)
        merge_sub_hash(merge, row_deleted_hash(slot, name->pseudonym, &old));
    merge_add_hash(merge, row_deleted_hash(slot, name->pseudonym, &row));
    store_put_deleted(merge->batch, slot, name->pseudonym, &row);
    return merge_write_if_full(merge, why);
}

static enum err put_forgotten_names(struct msg_merge *merge, struct why *why)
{
    const struct later_slot *later = merge->filter->later;
    bool has_names = drop_channels(merge) || later->forgotten != NULL;
    for (const struct listed_channel *now = later->newest == NULL ? NULL : later->newest->catalog->channels;
         now != NULL; now = now->next)
        has_names |= needs_pseudonym(merge, now);

    uint64_t name_key = 0;
    enum err err = has_names ? note_forgetting(merge, &name_key, why) : OK;
    if (err == OK)
        collect_used_seqs(merge, name_key);
    for (const struct forgotten_name *name = later->forgotten; err == OK && name != NULL; name = name->next)
        err = put_forgotten_name(merge, name, why);
    return err;
}

/* ---- marks ------------------------------------------------------------------------------------------- */

struct marks_pass {
    struct msg_merge *merge;
    enum err err;
    struct why *why;
};

static bool put_mark_if_newer(void *arg, const struct row_mark *row)
{
    struct marks_pass *pass = arg;
    struct msg_merge *merge = pass->merge;
    struct row_mark old;
    enum err err = store_get_mark(merge->options.store, /* snapshot */ NULL, row->mark.id, &old);
    if (err != OK && err != ERR_NOT_FOUND) {
        pass->err = merge_check_read(merge, err, pass->why);
        return false;
    }
    if (err == OK && old.log_index >= row->log_index)
        return true;

    if (err == OK)
        merge_sub_hash(merge, row_mark_hash(&old));
    merge_add_hash(merge, row_mark_hash(row));
    store_put_mark(merge->batch, row);
    pass->err = merge_write_if_full(merge, pass->why);
    return pass->err == OK;
}

static enum err put_later_marks(struct msg_merge *merge, struct why *why)
{
    struct marks_pass pass = {.merge = merge, .why = why};
    enum err err = store_visit_marks(merge->filter->options.later->marks, /* snapshot */ NULL, (struct hash128){0},
                                     put_mark_if_newer, &pass);
    return err == OK ? pass.err : merge_check_read(merge, err, why);
}

enum err filter_finish(struct msg_merge *merge, struct why *why)
{
    enum err err = put_forgotten_names(merge, why);
    if (err == OK)
        err = put_waiting_rows(merge, why);
    if (err == OK && merge->filter->newest != NULL)
        err = put_later_jobs(merge, why);
    if (err == OK && merge->options.slot == 0)
        err = put_later_marks(merge, why);
    return err == OK ? merge_write(merge, why) : err;
}
