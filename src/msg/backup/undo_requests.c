/* SPDX-License-Identifier: Apache-2.0 */
/* Several requests may have asked to delete the same message, and the message returns only if an undo takes back all of
 * them. This file finds the requests that are not taken back.
 *
 * A request for one channel is found in the delete log. Its record has all that the request asked for, even messages
 * that were gone already (apply/delete.c).
 *
 * A delete job covers many channels, and records only the messages that still existed. So the undo must test whether
 * the job's conditions select the message. An ended job no longer stores the names of its users and channels, so the
 * answer can be "maybe". The message then stays deleted. */
#include <stdlib.h>

#include "msg/backup/undoing.h"

/* ---- claims ---------------------------------------------------------------------------------------- */

static void append_claim(struct claims *claims, struct claim claim, struct range seqs)
{
    claim.seqs = seqs;
    claims->items = alloc_grow(claims->items, claims->count, &claims->capacity, sizeof(claim));
    claims->items[claims->count++] = claim;
}

/* Adds the parts of claim.seqs that no earlier claim has. So each seq stays with the first record that covers it. */
static void claims_add(struct claims *claims, struct claim claim)
{
    const struct ranges *taken = &claims->seqs;
    uint64_t from = claim.seqs.start, end = MIN(claim.seqs.end, MSG_SEQ_MAX); /* so end + 1 cannot overflow */
    if (from > end)
        return;

    /* Add the gaps before and between the taken ranges that overlap the claim, and then what is left after them. */
    for (size_t i = ranges_first_ending_from(taken, from); i < taken->count && taken->items[i].start <= end; i++) {
        if (taken->items[i].start > from)
            append_claim(claims, claim, (struct range){from, taken->items[i].start - 1});
        from = taken->items[i].end + 1;
    }
    if (from <= end)
        append_claim(claims, claim, (struct range){from, end});

    ranges_add(&claims->seqs, claim.seqs.start, end);
}

static int compare_claims(const void *a, const void *b)
{
    return compare_u64s(&((const struct claim *)a)->seqs.start, &((const struct claim *)b)->seqs.start);
}

static void claims_sort(struct claims *claims)
{
    if (claims->count > 1)
        qsort(claims->items, claims->count, sizeof(*claims->items), compare_claims);
}

static int compare_seq_with_claim(const void *seq, const void *claim)
{
    const struct range *seqs = &((const struct claim *)claim)->seqs;
    return (*(const uint64_t *)seq > seqs->end) - (*(const uint64_t *)seq < seqs->start);
}

const struct claim *claims_find(const struct claims *claims, uint64_t seq)
{
    if (claims->count == 0)
        return NULL;
    return bsearch(&seq, claims->items, claims->count, sizeof(*claims->items), compare_seq_with_claim);
}

static void claims_done(struct claims *claims)
{
    ranges_done(&claims->seqs);
    free(claims->items);
}

/* ---- delete records -------------------------------------------------------------------------------- */

void later_records_done(struct later_records *later)
{
    claims_done(&later->removers);
    claims_done(&later->not_undone);
    ranges_done(&later->edited);
    free(later->demands);
    *later = (struct later_records){0};
}

/* Adds a demand, and drops the latest ones that it includes. That keeps the list short for an application that trims
 * a channel: it makes one demand after another, and each includes the previous one. */
static void add_demand(struct later_records *later, struct delete_demand demand, const struct row_delete_record *record)
{
    while (later->demands_count > 0 && delete_demand_includes(demand, later->demands[later->demands_count - 1].demand))
        later->demands_count--;

    later->demands =
        alloc_grow(later->demands, later->demands_count, &later->demands_capacity, sizeof(*later->demands));
    later->demands[later->demands_count++] =
        (struct later_demand){demand, {.log_index = record->log_index, .erases = record->origin.erases}};
}

/* Adds a delete record that is newer than the current source to `later`. */
static void add_later_record(struct later_records *later, const struct row_delete_record *record, bool is_undone)
{
    if (delete_is_edit(&record->origin)) {
        ranges_add_all(&later->edited, record->ranges, record->ranges_count);
        return;
    }

    for (uint32_t i = 0; i < record->ranges_count; i++) {
        const struct claim claim = {record->ranges[i], record->log_index, is_undone, record->origin.erases};
        claims_add(&later->removers, claim);
        if (!is_undone)
            claims_add(&later->not_undone, claim);
    }

    /* A record can ask for more than its ranges. Suppose that a client has deleted seqs 1 to 5, and a retention limit
     * has then deleted 6 to 9. The limit would have deleted the older 1 to 5 too, so undoing the client's delete must
     * not bring them back. So treat the limit's record as a demand to delete everything up to 9.
     * The expiry of a message's own ttl is excluded, because it says nothing about older messages. */
    struct delete_demand demand = record->origin.demand;
    bool is_by_limit = delete_is_by_retention(&record->origin) &&
                       !bytes_is_equal(record->origin.reason, bytes_of_string(DELETE_REASON_TTL));
    if (is_by_limit && record->ranges_count > 0)
        demand.last_seq = record->ranges[record->ranges_count - 1].end;
    if (!is_undone && demand.last_seq != 0)
        add_demand(later, demand, record);
}

const struct claim *undo_find_other_delete(const struct later_records *later, uint64_t seq, uint64_t timestamp_ms,
                                           uint64_t removed_index)
{
    /* Look for a record whose ranges have the seq, and then for one whose demand covers the message. */
    const struct claim *ret = claims_find(&later->not_undone, seq);
    for (uint32_t i = 0; ret == NULL && i < later->demands_count; i++) {
        /* A demand counts only if it came after the removal. An earlier request found the message still there, and
         * would have deleted it if it had meant it. */
        const struct later_demand *candidate = &later->demands[i];
        if (candidate->record.log_index > removed_index && delete_demand_covers(candidate->demand, seq, timestamp_ms))
            ret = &candidate->record;
    }
    return ret;
}

/* Returns a map from a channel's number to its struct undone_channel, for the channels that have undone deletes and
 * exist in the source that is being read. Also fills in missing channel names. The caller frees the map. */
static struct map *map_source_channels(struct msg_merge *merge)
{
    struct map *ret = map_new();
    for (const struct listed_channel *in_source = merge->source->channels; in_source != NULL;
         in_source = in_source->next) {
        struct undone_channel *channel = map_find_u64(merge->undo->by_number, in_source->row.number);
        if (channel == NULL)
            continue;

        /* If the channel was forgotten, the newer sources lack its name. This source still has the name. */
        if (channel->name.id.len == 0)
            channel->name = (struct channel){in_source->name.type, arena_copy(&merge->undo->arena, in_source->name.id)};

        /* Normally the channel has the same number in the source and in the decider. But if it was forgotten, a new
         * channel with another number may have taken its name and continued its seqs. A request such as "delete all up
         * to seq 100" in the new channel covers the old messages too. So map both numbers to this entry. */
        const struct listed_channel *in_decider = catalog_find(merge->decider, in_source->name);
        map_put_u64(ret, in_source->row.number, channel);
        if (in_decider != NULL)
            map_put_u64(ret, in_decider->row.number, channel);
    }
    return ret;
}

enum err undo_read_later_records(struct msg_merge *merge, struct why *why)
{
    struct undo *undo = merge->undo;
    struct map *channels = map_source_channels(merge);
    struct store_iter *iter = store_iter_delete_log(merge->options.store, /* snapshot */ NULL, merge->options.slot,
                                                    /* channel */ NULL, merge->source->scope.index + 1, UINT64_MAX);
    while (store_iter_next(iter)) {
        const struct row_delete_record *record = store_iter_delete_record(iter);

        /* The keys of `channels` are channel numbers. Normally a record has its channel's name, and the decider knows
         * the number. A record of a forgotten channel has no name, but has the number itself. */
        const struct listed_channel *in_decider = catalog_find(merge->decider, record->channel);
        struct undone_channel *channel =
            map_find_u64(channels, in_decider == NULL ? record->trace.number : in_decider->row.number);
        if (channel != NULL)
            add_later_record(&channel->later, record, ranges_has(&undo->undone_indexes, record->log_index));
    }
    map_free(channels, NULL);

    /* The claims were added in the order of the log, but claims_find does a binary search by seq. */
    for (struct undone_channel *channel = undo->channels; channel != NULL; channel = channel->next) {
        claims_sort(&channel->later.removers);
        claims_sort(&channel->later.not_undone);
    }
    return merge_check_read(merge, store_iter_done(iter), why);
}

/* ---- jobs ------------------------------------------------------------------------------------------ */

/* Whether a job selects something. The values ascend, so the answer for two conditions together is the lower one. */
enum answer { NO, MAYBE, YES };

/* Whether a list of 64-bit little-endian numbers has this number. */
static bool list_has(struct bytes list, uint64_t number)
{
    struct reader numbers = reader_of(list);
    while (reader_left(&numbers) > 0)
        if (reader_le64(&numbers) == number)
            return true;
    return false;
}

/* Returns whether a job selects a channel. The answer can be MAYBE only if the job's channel id or prefix is
 * withheld. */
static enum answer selects_channel(const struct row_delete_job *job, const struct undone_channel *channel)
{
    const struct selection *selection = &job->selection;

    /* First the conditions that the job still has. */
    if (!selection_has_channel(selection, channel->name) ||
        !bytes_has_prefix(channel->name.id, selection->token_prefix))
        return NO;

    /* If the job has not lost its channel id or prefix, that was the whole test. */
    if ((selection->withheld & (SELECTION_CHANNEL_ID | SELECTION_CHANNEL_PREFIX)) == 0)
        return YES;

    if (job->channels == JOB_CHANNELS_NONE)
        return NO;

    /* When the job ended, it listed the numbers of the channels that it had selected. The answer is unknown if there is
     * no list, for example because there were too many. It is also unknown if this channel had been forgotten by then,
     * because the job could not have listed it. */
    bool was_forgotten_first = channel->forgotten.index != 0 && channel->forgotten.index < job->ended_index;
    if (job->channels != JOB_CHANNELS_LISTED || was_forgotten_first)
        return MAYBE;
    return list_has(job->channel_numbers, channel->number) ? YES : NO;
}

/* Returns whether a job selects the messages of a user. The answer can be MAYBE only if the job's user names are
 * withheld. */
static enum answer selects_sender(const struct row_delete_job *job, const struct sender *sender)
{
    const struct selection *selection = &job->selection;
    if (selection->from_uid.len == 0 && (selection->withheld & SELECTION_FROM_UID) == 0)
        return YES; /* the job has no condition on users */

    /* A message without a sender matches no condition on users. */
    if (sender->name.len == 0)
        return NO;
    if (selection->from_uid.len > 0) /* the job is running, or keeps the name to refuse the user's sends */
        return selection_has_user(selection->from_uid, sender->name) ? YES : NO;

    /* The job has ended and no longer has the names of its users. But this user can still be ruled out by the user row.
     * When a job ends, each user row that it selects is either removed, or listed in job->left_rows. So if the row is
     * older than the job, still exists, and is not listed, the job did not select this user.
     *
     * A missing row (NO_USER_ROW) is never older than the job. The sweep keeps a row while the user's deletes are in
     * the delete log. */
    bool can_use_row = job->lists_left_rows && sender->user_row.log_index < job->log_index;
    if (can_use_row && !list_has(job->left_rows, user_row_id(&sender->user_row)))
        return NO;
    return MAYBE;
}

static enum answer selects_sender_in_channel(const struct row_delete_job *job, const struct undone_channel *channel,
                                             const struct sender *sender)
{
    enum answer of_sender = selects_sender(job, sender);
    if (of_sender == NO)
        return NO;
    enum answer of_channel = selects_channel(job, channel);
    return MIN(of_sender, of_channel);
}

/* Whether a job asks for a message, provided that it selects the message's channel and sender. A job covers only
 * messages that were stored before it began. removed_index: the log index of the record that has removed the
 * message. */
static bool job_covers_message(const struct row_delete_job *job, const struct row_message *message,
                               uint64_t removed_index)
{
    /* A job that was done or cancelled while the message still existed has not deleted it, and never would have. A job
     * that a legal hold has stopped is different: it still wants the message gone. */
    bool is_done_or_cancelled = job->state == DELETE_JOB_DONE || job->state == DELETE_JOB_CANCELLED;
    bool ended_before_removal = is_done_or_cancelled && job->ended_index < removed_index;
    bool is_old_enough = job->selection.before_ms == 0 || message->timestamp_ms < job->selection.before_ms;
    return !ended_before_removal && is_old_enough && message_id_log_index(message->message_id) < job->log_index;
}

/* Appends the jobs in `range` to undo->other_jobs, except those that the operator has named. */
static enum err append_other_jobs(struct msg_merge *merge, struct job_range range, struct why *why)
{
    struct undo *undo = merge->undo;
    struct job_rows found, *jobs = &undo->other_jobs;
    const struct job_lookup lookup = {merge->options.store, /* snapshot */ NULL, merge->options.slot,
                                      &undo->jobs_arena};
    enum err err = jobs_find(lookup, range, &found, /* why */ NULL);
    for (uint32_t i = 0; err == OK && i < found.count; i++) {
        if (map_find(undo->named_jobs, found.rows[i].job) != NULL)
            continue;
        if (jobs->count == jobs->capacity)
            jobs->rows = arena_grow(lookup.arena, jobs->rows, jobs->count, &jobs->capacity, sizeof(*jobs->rows));
        jobs->rows[jobs->count++] = found.rows[i];
    }
    return merge_check_read(merge, err, why);
}

/* Fills undo->other_jobs with the jobs that are not being undone, and may also have asked to delete the messages that
 * the undo would bring back. These are the jobs that had not ended by the first undone delete: they have ended since,
 * are stopped by a legal hold, or still run. */
static enum err load_other_jobs(struct msg_merge *merge, struct why *why)
{
    struct undo *undo = merge->undo;

    /* The list is a cache. It is valid until a source adds more rows, which raises survey_count. */
    if (undo->other_jobs_survey_count == undo->survey_count)
        return OK;

    arena_clear(&undo->jobs_arena);
    undo->other_jobs = (struct job_rows){0};
    undo->other_jobs_survey_count = undo->survey_count;

    enum err err = append_other_jobs(merge, jobs_changed_after(undo->first_undone_index), why);
    if (err == OK)
        err = append_other_jobs(merge, jobs_all_of(JOB_INDEX_HELD), why);
    return err == OK ? append_other_jobs(merge, jobs_all_of(JOB_INDEX_RUNNING), why) : err;
}

enum err undo_find_other_job(struct msg_merge *merge, const struct undone_channel *channel, struct sender *sender,
                             const struct row_message *message, uint64_t removed_index,
                             const struct row_delete_job **ret, bool *ret_is_certain, struct why *why)
{
    struct undo *undo = merge->undo;
    *ret = NULL;
    *ret_is_certain = false;
    enum err err = load_other_jobs(merge, why);
    if (err != OK)
        return err;

    /* There can be thousands of jobs, and most senders are selected by none of them. To avoid testing every job for
     * every message, remember whether any job may select this sender. The answer holds until the next undo_survey,
     * after which there may be more jobs. */
    const struct job_rows *jobs = &undo->other_jobs;
    if (sender->checked_at_survey != undo->survey_count) {
        sender->checked_at_survey = undo->survey_count;
        sender->may_be_selected = false;
        for (uint32_t i = 0; !sender->may_be_selected && i < jobs->count; i++)
            sender->may_be_selected = selects_sender_in_channel(&jobs->rows[i], channel, sender) != NO;
    }

    if (!sender->may_be_selected)
        return OK;

    /* Take the first job that may select the message. MAYBE keeps the message deleted just as YES does. */
    for (uint32_t i = 0; i < jobs->count; i++) {
        const struct row_delete_job *job = &jobs->rows[i];
        if (!job_covers_message(job, message, removed_index))
            continue;

        enum answer answer = selects_sender_in_channel(job, channel, sender);
        if (answer != NO) {
            *ret = job;
            *ret_is_certain = answer == YES;
            break;
        }
    }
    return OK;
}
