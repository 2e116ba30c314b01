/* SPDX-License-Identifier: Apache-2.0 */
/* Decides whether a later erasure covers a message of an older source. The first rule that applies gives the verdict:
 *
 * 1. An erasure that still runs selects it: erased.
 * 2. The newest backup has it in this version, or is too old to know it: kept.
 * 3. The record of an erasure names its seq, or has replaced its text: erased.
 * 4. The newest backup lacks its seq, and a mark or a job covers it: erased. This finds what an ordinary delete had
 *    removed before the erasure came. If a job has neither marks nor names, its withheld conditions count as met.
 * 5. The record of an erasure may be missing: unknown.
 * 6. Only ordinary deletes and edits have removed it: kept. */
#include "msg/backup/filter.h"

#include "msg/apply/senders.h"
#include "store/forgotten.h"

/* ---- the newest backup ------------------------------------------------------------------------------- */

/* Whether the newest backup is recent enough to know a message or a channel, whose id has a log index. */
static bool is_known(const struct merge_filter *filter, uint64_t id)
{
    return filter->newest != NULL && message_id_log_index(id) <= filter->newest->catalog->scope.index;
}

/* Returns the same channel in the newest backup, or NULL. */
static const struct listed_channel *find_now(const struct merge_filter *filter, const struct listed_channel *channel)
{
    const struct listed_channel *now =
        filter->newest == NULL ? NULL : catalog_find(filter->newest->catalog, channel->name);
    return now != NULL && now->row.number == channel->row.number ? now : NULL;
}

bool erased_is_forgotten(const struct merge_filter *filter, const struct listed_channel *channel)
{
    return filter->options.kind == MSG_FILTER_ALL ||
           (is_known(filter, channel->row.number) && find_now(filter, channel) == NULL);
}

bool erased_lacks_seq(const struct merge_filter *filter, const struct listed_channel *channel, uint64_t seq)
{
    const struct listed_channel *now = find_now(filter, channel);
    return now != NULL ? ranges_has(&now->deleted, seq) : erased_is_forgotten(filter, channel);
}

/* ---- delete records ---------------------------------------------------------------------------------- */

static bool history_has(const struct merge_filter *filter, uint64_t channel_number, uint64_t seq)
{
    const struct channel_history *history = map_find_u64(filter->later->histories_by_number, channel_number);
    return history != NULL && ranges_has(&history->erased, seq);
}

bool erased_names_seq(const struct merge_filter *filter, const struct listed_channel *channel, uint64_t seq)
{
    /* A channel that takes the name of a forgotten one continues its seqs, so its erasures can name the old ones. */
    const struct listed_channel *same_name =
        filter->newest == NULL ? NULL : catalog_find(filter->newest->catalog, channel->name);
    return history_has(filter, channel->row.number, seq) ||
           (same_name != NULL && history_has(filter, same_name->row.number, seq));
}

/* Whether the name of a forgotten channel was used and forgotten again, and an erasure may have named the seq in
 * between. The records of that time have no name, so any channel that fits counts. */
static bool may_be_named_without_name(const struct merge_filter *filter, const struct listed_channel *channel,
                                      uint64_t seq)
{
    const struct channel_history *own = map_find_u64(filter->later->histories_by_number, channel->row.number);
    if (own == NULL || own->forget_index == 0)
        return false;

    struct pseudonym space;
    const struct forgotten_name *name =
        map_find(filter->later->forgotten_by_id, pseudonym_of(channel->name, filter->newest->name_key, &space).id);
    if (name == NULL || name->last_seq <= own->forgotten_at_seq)
        return false;

    for (const struct channel_history *other = filter->later->histories; other != NULL; other = other->next)
        if (other->type == own->type && message_id_log_index(other->number) > own->forget_index &&
            other->forgotten_at_seq > own->forgotten_at_seq && other->forgotten_at_seq <= name->last_seq &&
            ranges_has(&other->erased, seq))
            return true;
    return false;
}

/* ---- jobs and marks ---------------------------------------------------------------------------------- */

void erased_select_jobs(struct msg_merge *merge)
{
    struct merge_filter *filter = merge->filter;
    for (const struct later_job *job = filter->later->jobs; job != NULL; job = job->next) {
        /* A cancelled job covers only what its records name. One that had ended is complete in the decider. One that
         * runs in a source before the decider may have been cancelled since. */
        const struct row_delete_job *row = &job->row;
        bool runs = row->state == DELETE_JOB_RUNNING && job->source_index >= filter->index;
        bool has_finished_since = delete_job_is_finished(row->state) && row->ended_index > filter->index;
        if (!row->erases || row->is_elsewhere || !(runs || has_finished_since))
            continue;

        if (filter->jobs_count == filter->jobs_capacity)
            filter->jobs = arena_grow(&merge->arena, filter->jobs, filter->jobs_count, &filter->jobs_capacity,
                                      sizeof(const struct later_job *));
        filter->jobs[filter->jobs_count++] = job;
        filter->has_running_job |= runs;
    }
}

/* Whether a message meets those conditions of a job that are known. */
static bool meets_known_conditions(const struct later_job *job, const struct store_row *row)
{
    const struct selection *selection = &job->selection;
    const struct row_message *message = &row->message;
    return message_id_log_index(message->message_id) < job->row.log_index &&
           message->timestamp_ms >= selection->since_ms &&
           (selection->before_ms == 0 || message->timestamp_ms < selection->before_ms) &&
           selection_has_channel(selection, row->channel) &&
           bytes_has_prefix(row->channel.id, selection->token_prefix) &&
           (selection->from_uid.len == 0 ? !job_has_users(&job->row) || message->body.from_uid.len > 0
                                         : selection_has_user(selection->from_uid, message->body.from_uid));
}

/* The name of a blocked user is there, although it counts as withheld. */
static bool has_all_names(const struct selection *selection)
{
    return (selection->withheld & ~(selection->from_uid.len > 0 ? SELECTION_FROM_UID : 0)) == 0;
}

static bool has_marks(const struct merge_filter *filter, const struct row_delete_job *job)
{
    return job->has_marks && job->selection.since_ms <= job->began_ms &&
           map_find(filter->options.later->marked_jobs, job->job) != NULL;
}

static bool lists_channel(const struct row_delete_job *job, uint64_t number)
{
    for (struct reader numbers = reader_of(job->channel_numbers); reader_left(&numbers) >= sizeof(number);)
        if (reader_le64(&numbers) == number)
            return true;
    return false;
}

/* Whether the newest backup proves that an ended job has not selected the messages of this sender in this channel. The
 * job's list of channels proves that only for a channel, or a user row, that was there while the job ran. */
static bool has_spared(const struct merge_filter *filter, const struct row_delete_job *job,
                       const struct listed_channel *channel, struct bytes from_uid)
{
    bool is_unlisted = job->lists_channels && !lists_channel(job, channel->row.number);
    if (find_now(filter, channel) == NULL)
        return false;
    if (!job_has_users(job))
        return is_unlisted;

    struct user_key space;
    const uint64_t *row_index = map_find(filter->newest->user_rows, user_key_of(channel->name, from_uid, &space));
    if (row_index == NULL || *row_index >= job->log_index)
        return false;

    bool would_have_removed_row = job->state == DELETE_JOB_DONE && !selection_has_times(&job->selection) &&
                                  !sender_is_in_id(channel->name, from_uid);
    return is_unlisted || would_have_removed_row;
}

/* time_ms 0: at any time. */
static enum err judge_by_marks(struct merge_filter *filter, const struct store_row *row, uint64_t time_ms,
                               enum verdict *verdict, struct why *why)
{
    const struct msg_written written = {
        .channel = row->channel, .from_uid = row->message.body.from_uid, .time_ms = time_ms, .was_here = true};
    enum msg_erased erased = MSG_NOT_ERASED;
    enum err err = marks_cover(&filter->marks, &written, &erased, why);
    if (erased != MSG_NOT_ERASED)
        *verdict = VERDICT_ERASED;
    return err == OK ? OK : why_set(why, ERR_DISK_FAILED, "cannot read the marks of erasures: %s", err_sentence(err));
}

/* A hold in any slot voids the marks of a job, for the sake of the messages that it has kept. They still tell which of
 * the deleted messages the job has selected. */
static enum err judge_by_void_marks(struct merge_filter *filter, const struct row_delete_job *job,
                                    const struct store_row *row, uint64_t time_ms, enum verdict *verdict,
                                    struct why *why)
{
    uint64_t tag = mark_tag_of(job_id_hash(job->job), job->began_ms);
    bool is_void = false;
    enum err err = marks_are_void(&filter->marks, tag, &is_void);
    if (err != OK)
        return why_set(why, ERR_DISK_FAILED, "cannot read the marks of erasures: %s", err_sentence(err));
    if (!is_void)
        return OK;

    filter->marks.heeded_tag = tag;
    err = judge_by_marks(filter, row, time_ms, verdict, why);
    filter->marks.heeded_tag = 0;
    return err;
}

/* Rule 4. */
static enum err judge_by_jobs(struct merge_filter *filter, const struct listed_channel *channel,
                              const struct store_row *row, enum verdict *ret, struct why *why)
{
    uint64_t time_ms = row->message.timestamp_ms;
    for (uint32_t i = 0; i < filter->jobs_count && *ret != VERDICT_ERASED; i++) {
        const struct later_job *job = filter->jobs[i];
        if (!meets_known_conditions(job, row))
            continue;

        if (has_all_names(&job->selection)) {
            *ret = VERDICT_ERASED;
        } else if (has_marks(filter, &job->row)) {
            time_ms = time_ms > job->row.began_ms ? 0 : time_ms; /* marks end at began_ms, but a clock can be ahead */
            enum err err = judge_by_void_marks(filter, &job->row, row, time_ms, ret, why);
            if (err != OK)
                return err;
        } else if (*ret == VERDICT_KEEP && !has_spared(filter, &job->row, channel, row->message.body.from_uid)) {
            *ret = VERDICT_MAYBE_ERASED;
        }
    }
    return *ret == VERDICT_ERASED ? OK : judge_by_marks(filter, row, time_ms, ret, why);
}

/* ---- the verdict ------------------------------------------------------------------------------------- */

static bool is_selected_by_running_job(const struct merge_filter *filter, const struct store_row *row)
{
    for (uint32_t i = 0; filter->has_running_job && i < filter->jobs_count; i++)
        if (filter->jobs[i]->row.state == DELETE_JOB_RUNNING && meets_known_conditions(filter->jobs[i], row))
            return true;
    return false;
}

static enum err judge_by_backups(struct merge_filter *filter, const struct listed_channel *channel,
                                 const struct store_row *row, enum verdict *ret, struct why *why)
{
    const struct listed_channel *now = find_now(filter, channel);
    uint64_t edit_index = row->message.edit.log_index;
    bool is_deleted = erased_lacks_seq(filter, channel, row->seq);
    bool is_replaced = now != NULL && listed_is_replaced_after(now, row->seq, edit_index);

    *ret = is_selected_by_running_job(filter, row) ? VERDICT_ERASED : VERDICT_KEEP;
    if (*ret == VERDICT_ERASED || !(is_deleted || is_replaced))
        return OK;

    if (erased_names_seq(filter, channel, row->seq) ||
        later_erasing_edit_index(filter->later, channel->row.number, row->seq) > edit_index) {
        *ret = VERDICT_ERASED;
        return OK;
    }

    enum err err = is_deleted ? judge_by_jobs(filter, channel, row, ret, why) : OK;
    if (*ret == VERDICT_KEEP && now == NULL && may_be_named_without_name(filter, channel, row->seq))
        *ret = VERDICT_MAYBE_ERASED;
    if (*ret == VERDICT_KEEP && filter->lacks_records)
        *ret = VERDICT_UNKNOWN;
    return err;
}

enum err erased_judge(struct merge_filter *filter, const struct listed_channel *channel,
                      const struct store_row *message, enum verdict *ret, struct why *why)
{
    *ret = filter->options.kind == MSG_FILTER_ALL ? VERDICT_UNKNOWN : VERDICT_KEEP;
    if (filter->options.kind == MSG_FILTER_BY_MARKS)
        return judge_by_marks(filter, message, message->message.timestamp_ms, ret, why);
    return filter->options.kind == MSG_FILTER_BY_BACKUPS ? judge_by_backups(filter, channel, message, ret, why) : OK;
}
