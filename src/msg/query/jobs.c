/* SPDX-License-Identifier: Apache-2.0 */
/* Answers queries about the delete jobs and the blocked users of a slot. Also finds the deletes that are not yet known
 * to be complete on all nodes. A slot can keep hundreds of thousands of jobs, so every query uses an index
 * (store/jobs.h), or reads a limited number of jobs.
 *
 * A job is *closed* when it is purged on all nodes, and confirmed by all consumers that can have its messages. An
 * erasure also waits for the copies outside the cluster (base/outside.h). */
#include <stdlib.h>

#include "base/map.h"
#include "msg/apply/jobs.h"
#include "msg/jobs.h"
#include "store/proofs.h"

/* The most jobs that are read for one page, whether they are returned or not, and for one rise of the floor. */
enum { EXAMINED_MAX = 2000 };

/* ---- one job ---------------------------------------------------------------------------------- */

/* A delete that the leader had proposed before it applied a CANCEL can follow the CANCEL in the log. A list of jobs
 * looks for such deletes until it has passed this many records of others. */
enum { OTHERS_AFTER_CANCEL_MAX = 16 };

/* Brings *item, which was made from the row of a running or cancelled job, up to date. The row is not rewritten for
 * each delete of the job, so this counts the newer deletes in the delete log.
 *
 * Also raises item->last_index. A consumer that has read the change feed up to that log index must have learned of
 * every deleted message of the job.
 *
 * The scan ends shortly after cancel_index, the log index at which the job was cancelled. Pass UINT64_MAX to scan to
 * the end of the delete log. */
static enum err add_uncounted_deletes(struct job_lookup lookup, uint64_t cancel_index, struct msg_delete_job *item)
{
    uint64_t counted_index = job_counted_index(item->log_index, item->last_index);
    struct store_iter *iter = store_iter_delete_log(lookup.store, lookup.snapshot, lookup.slot, /* channel */ NULL,
                                                    counted_index + 1, UINT64_MAX);
    for (uint32_t others_after_cancel = 0; others_after_cancel < OTHERS_AFTER_CANCEL_MAX && store_iter_next(iter);) {
        const struct row_delete_record *record = store_iter_delete_record(iter);
        bool is_of_job = bytes_is_equal(record->origin.request_id, item->job);

        if (!is_of_job && record->log_index > cancel_index)
            others_after_cancel++;

        /* A job also writes a record when it removes an empty channel. That does not count as a delete. */
        bool removes_channel = record->trace.is_last;
        if (is_of_job && !removes_channel) {
            item->deletes++;
            item->messages += record->deleted_count;
            item->last_index = record->log_index;
        } else if (item->state == DELETE_JOB_RUNNING) {
            /* Another delete, such as an expiry, may have removed some of the job's messages before the job reached
             * them. Only this record would tell consumers about those messages, so last_index must include it. */
            item->last_index = record->log_index;
        }
    }
    enum err err = store_iter_done(iter);

    struct slot_state state;
    if (err == OK)
        err = slot_read_state(lookup.store, lookup.snapshot, lookup.slot, &state, /* why */ NULL);

    /* Records up to the floor may be gone from the delete log. If the job began (item->log_index) below the floor, the
     * loop may have missed records that would have raised last_index. So raise last_index to the floor. */
    if (err == OK && state.floor.index > item->log_index)
        item->last_index = MAX(item->last_index, state.floor.index);
    return err;
}

/* The item borrows the row's strings. */
static struct msg_delete_job item_from_row(uint32_t slot, const struct row_delete_job *row)
{
    return (struct msg_delete_job){.slot = slot,
                                   .log_index = row->log_index,
                                   .state = row->state,
                                   .job = row->job,
                                   .selection = row->selection,
                                   .blocks = row->blocks,
                                   .has_blocked = row->has_blocked,
                                   .erases = row->erases,
                                   .origin = row->origin,
                                   .began_ms = row->began_ms,
                                   .ended_ms = row->ended_ms,
                                   .deletes = row->deletes,
                                   .messages = row->messages,
                                   .last_index = row->last_index,
                                   .held_messages = row->held_messages,
                                   .ended_index = row->ended_index,
                                   .changed_index = row->changed_index,
                                   .is_elsewhere = row->is_elsewhere};
}

/* The first delete of a job follows soon after its beginning. A search for it reads at most this many records. */
enum { FIRST_DELETE_SEARCH_MAX = 64 };

/* Sets item->recorded_channel_id for an ended job that had selected a single channel by its id.
 *
 * The id is needed to tell which consumers must confirm the job. But it can be personal data, so the row of an ended
 * job no longer has it; a bit in selection.withheld says that there was one. The job's delete records keep the id until
 * the channel is removed, so take it from the first of them. They have the job's id as their request_id. If none is
 * found, the field stays empty. */
static enum err find_recorded_channel(struct job_lookup lookup, struct msg_delete_job *item)
{
    if ((item->selection.withheld & SELECTION_CHANNEL_ID) == 0 || item->deletes == 0)
        return OK;

    struct store_iter *iter = store_iter_delete_log(lookup.store, lookup.snapshot, lookup.slot, /* channel */ NULL,
                                                    item->log_index + 1, item->last_index);
    for (uint32_t records_read = 0; records_read < FIRST_DELETE_SEARCH_MAX && store_iter_next(iter); records_read++) {
        const struct row_delete_record *record = store_iter_delete_record(iter);
        if (bytes_is_equal(record->origin.request_id, item->job)) {
            item->recorded_channel_id = arena_copy(lookup.arena, record->channel.id);
            break;
        }
    }
    return store_iter_done(iter);
}

enum err msg_get_running_job(struct msg *msg, uint32_t slot, uint64_t log_index, bool counts_deletes,
                             struct arena *arena, struct msg_delete_job *ret, struct why *why)
{
    struct row_delete_job row;
    struct store_snapshot *snapshot = store_snapshot_new(msg->store);
    const struct job_lookup lookup = {msg->store, snapshot, slot, arena};
    enum err err = jobs_read_one(lookup, log_index, &row, why);
    if (err == OK && row.state != DELETE_JOB_RUNNING)
        err = why_set(why, ERR_NOT_FOUND, "the job has ended");

    if (err == OK) {
        *ret = item_from_row(slot, &row);
        if (counts_deletes)
            err = add_uncounted_deletes(lookup, /* cancel_index: none */ UINT64_MAX, ret);
        if (err != OK)
            why_set(why, err, "cannot read the delete log of slot %u", slot);
    }

    store_snapshot_free(msg->store, snapshot);
    return err;
}

/* ---- recent proofs ---------------------------------------------------------------------------- */

struct old_proofs {
    const struct msg_awaited_query *query;
    uint64_t purged; /* the proofs that were passed cover the entries up to this log index */
    bool has_recent;
};

/* The visitor of ignore_recent_proofs, which gets the oldest proof first. Advances old->purged with each proof that is
 * not recent. Stops at the first recent proof, or on reaching query->max_index, the last log index of interest. */
static bool stop_at_recent_proof(void *arg, const struct row_proof *row)
{
    struct old_proofs *old = arg;
    old->has_recent = msg_period_has(old->query->recent, row->time_ms);
    if (!old->has_recent)
        old->purged = row->purged;
    return !old->has_recent && row->purged < old->query->max_index;
}

/* Makes recently proven purges look unproven in *proven. A delete record or job is kept until its purge is proven, but
 * a client then still needs time to fetch the result. So this function sets proven->erased and proven->purged back to
 * the values that they had before the first proof in the time period query->recent. */
static enum err ignore_recent_proofs(struct store *store, const struct store_snapshot *snapshot,
                                     const struct msg_awaited_query *query, struct msg_proven *proven)
{
    enum err err = OK;
    for (enum purge_scope scope = 0; err == OK && scope < PURGE_SCOPES; scope++) {
        uint64_t *purged = scope == PURGE_ERASURES ? &proven->erased : &proven->purged;

        struct old_proofs old = {query, .purged = query->floor};
        err = store_visit_proofs(store, snapshot, query->slot, scope, query->floor + 1, stop_at_recent_proof, &old);
        if (old.has_recent)
            *purged = old.purged;
    }
    return err;
}

/* ---- lists of jobs ---------------------------------------------------------------------------- */

/* A job that was found in an index, and may belong on the page. */
struct page_candidate {
    struct msg_job_sort_key sort_key;
    uint64_t log_index;
};

/* The state of one query for a list of jobs. */
struct job_page_search {
    struct job_lookup lookup;
    const struct msg_jobs_query *query;
    struct msg_proven proven;
    struct floor floor;
    struct msg_delete_jobs *ret;
    struct msg_delete_job *items; /* in the arena; becomes ret->items */
    uint32_t capacity, examined_count;
    struct page_candidate *candidates; /* owned */
    uint32_t candidates_count, candidates_capacity;
    enum err describe_err; /* the first error of describe_job */
};

/* Whether the job is confirmed by all consumers of the query whose filters can match its channels. */
static bool is_confirmed(const struct msg_jobs_query *query, const struct msg_delete_job *item)
{
    const struct selection channels = msg_job_channels(item);
    for (uint32_t i = 0; i < query->consumers_count; i++) {
        const struct consumer_progress *consumer = &query->consumers[i];
        const struct selection filter = {.channel_type = consumer->channel_type,
                                         .channel_prefix = consumer->channel_prefix};
        if (consumer->confirmed < msg_job_index_to_confirm(item) &&
            consumer_is_concerned(filter, consumer->id, &channels))
            return false;
    }
    return true;
}

/* The END of a job lists the channels that still have its prefix, unless they are too many. The number of a channel has
 * the log index of its creation. */
static void count_left_channels(const struct row_delete_job *row, struct msg_delete_job *item)
{
    item->knows_left_channels = row->state == DELETE_JOB_DONE && row->lists_channels &&
                                row->selection.forget_channels && row->selection.withheld == SELECTION_CHANNEL_PREFIX;
    struct reader numbers = reader_of(row->channel_numbers);
    while (item->knows_left_channels && reader_left(&numbers) >= sizeof(uint64_t))
        item->left_channels += message_id_log_index(reader_le64(&numbers)) < row->log_index;
}

/* Converts the row of a job to an item of the answer, and for an ended job adds how far it is proven and confirmed.
 * The item borrows the row's strings. The error of a failed read is stored in listing->describe_err. */
static struct msg_delete_job describe_job(struct job_page_search *listing, const struct row_delete_job *row)
{
    struct msg_delete_job item = item_from_row(listing->lookup.slot, row);
    item.is_past_beginning = item.slot == 0 && row->selection.has_level_3 && !row->is_partial;
    if (row->state != DELETE_JOB_RUNNING) {
        item.is_applied_everywhere = row->ended_index <= listing->proven.applied;
        item.is_purged_everywhere = row->ended_index <= proven_purged(listing->proven, purge_scope_of(row->erases));

        /* An ended job outlives floor.requested only if it blocks a user, or waits for a legal hold to be lifted. */
        item.is_old = row->ended_index <= listing->floor.requested;

        if (listing->describe_err == OK)
            listing->describe_err = find_recorded_channel(listing->lookup, &item);
        item.is_confirmed = is_confirmed(listing->query, &item);
        if (listing->query->is_level_3 || !listing->query->is_remote)
            count_left_channels(row, &item);
    }
    return item;
}

/* Appends a job to the answer. Its strings must be in the arena. */
static void add_item(struct job_page_search *listing, struct msg_delete_job item)
{
    struct msg_delete_jobs *ret = listing->ret;
    if (ret->count == listing->capacity)
        listing->items =
            arena_grow(listing->lookup.arena, listing->items, ret->count, &listing->capacity, sizeof(*listing->items));
    ret->items = listing->items;
    listing->items[ret->count++] = item;
}

/* Returns OK for damage that the query skips, and notes it in the answer. Otherwise returns err. */
static enum err skip_damage(struct job_page_search *listing, enum err err)
{
    if (err != ERR_CORRUPT || !listing->query->skips_damaged)
        return err;
    listing->ret->has_damaged = true;
    return OK;
}

/* Adds the job with this id to the answer, if the slot has it. */
static enum err add_job_with_id(struct job_page_search *listing, struct bytes id)
{
    struct job_rows found;
    enum err err = jobs_find_id(listing->lookup, id, &found, /* why */ NULL);
    if (err != OK || found.count == 0)
        return err;
    const struct row_delete_job *row = &found.rows[0]; /* the only one */
    struct msg_delete_job item = describe_job(listing, row);
    err = listing->describe_err;
    listing->describe_err = OK;

    /* The counts in the row of a running or cancelled job may lack its latest deletes. Add those from the delete
     * log, normally by reading to the end of that log.
     *
     * That is slow for a job that was cancelled long ago, so a query for several jobs takes a shortcut. It reads
     * only a little past the cancellation (ended_index), to catch the deletes that were under way at that time. */
    bool stops_after_cancel = row->state == DELETE_JOB_CANCELLED && listing->query->ids_count > 1;
    if (err == OK && !delete_job_is_finished(row->state))
        err = add_uncounted_deletes(listing->lookup, stops_after_cancel ? row->ended_index : UINT64_MAX, &item);
    if (err == OK)
        add_item(listing, item);
    return err;
}

/* Answers MSG_JOBS_WITH_IDS: lists the jobs whose ids are in query->ids. An unknown id is left out. */
static enum err list_with_ids(struct job_page_search *listing)
{
    const struct msg_jobs_query *query = listing->query;
    for (uint32_t i = 0; i < query->ids_count; i++) {
        enum err err = add_job_with_id(listing, query->ids[i]);
        if (skip_damage(listing, err) != OK)
            return err;
        if (err != OK) {
            struct bytes id = arena_copy(listing->lookup.arena, query->ids[i]);
            add_item(listing, (struct msg_delete_job){.job = id, .is_damaged = true});
        }
    }
    return OK;
}

static enum err list_running(struct job_page_search *listing)
{
    struct job_rows found;
    enum err err = jobs_find(listing->lookup, jobs_all_of(JOB_INDEX_RUNNING), &found, /* why */ NULL);
    for (uint32_t i = 0; err == OK && i < found.count; i++)
        add_item(listing, describe_job(listing, &found.rows[i]));
    return err;
}

/* Returns whether the job passes the query's filters: the name of the operator, if one is given, and the condition of
 * the requested list (query->list). */
static bool belongs_to_list(struct job_page_search *listing, const struct row_delete_job *row)
{
    const struct msg_jobs_query *query = listing->query;
    if (query->operator_name.len > 0 && !delete_is_by(&row->origin, query->operator_name))
        return false;

    struct msg_delete_job item = describe_job(listing, row);
    bool is_running = row->state == DELETE_JOB_RUNNING;
    bool is_finished = delete_job_is_finished(row->state);
    bool awaits_outside = row->erases && query->has_released_index && row->ended_index > query->released_index;
    bool is_closed = item.is_purged_everywhere && item.is_confirmed && !awaits_outside;
    switch (query->list) {
    case MSG_JOBS_UNAPPLIED:
        return !item.is_applied_everywhere && (is_running || is_finished);
    case MSG_JOBS_OPEN:
        /* A job is open while it runs, may not have reached all slots (is_partial), or is done but not yet closed. */
        return is_running || row->is_partial || (is_finished && !is_closed);
    case MSG_JOBS_AWAITED:
        /* The end counts, not the last change. A purged job changes again, for example when its user is unblocked. */
        return is_running || !item.is_purged_everywhere || (row->erases && is_finished && !is_closed);
    default: /* for the other lists, the search finds only jobs that belong to them */
        return true;
    }
}

/* Call it when another job is waiting to be examined. If the page has reached one of its limits, returns true, and
 * marks the answer as having a further page. */
static bool end_page_if_full(struct job_page_search *listing)
{
    listing->ret->more = listing->ret->count == MSG_JOBS_PAGE_MAX || listing->examined_count == EXAMINED_MAX;
    return listing->ret->more;
}

/* Adds a job to the page if it belongs to the list. In any case, the next page continues below its sort key. */
static void add_job_if_listed(struct job_page_search *listing, struct row_delete_job row,
                              struct msg_job_sort_key sort_key)
{
    listing->examined_count++;
    listing->ret->last = sort_key;
    if (belongs_to_list(listing, &row)) {
        job_copy_strings(listing->lookup.arena, &row);
        add_item(listing, describe_job(listing, &row));
    }
}

/* Fills a page of the list of all jobs, newest first (MSG_JOBS_NEWEST). The sort key of a job in this list has only a
 * `major` part: the log index at which the job began. query->below is where the previous page has ended. */
static enum err list_newest(struct job_page_search *listing)
{
    struct job_lookup lookup = listing->lookup;
    struct store_iter *iter =
        store_iter_delete_jobs_before(lookup.store, lookup.snapshot, lookup.slot, listing->query->below.major);
    if (listing->query->skips_damaged)
        store_iter_skip_damaged(iter);
    while (store_iter_next(iter) && !end_page_if_full(listing)) {
        const struct row_delete_job *row = store_iter_delete_job(iter);
        add_job_if_listed(listing, *row, (struct msg_job_sort_key){row->log_index, 0});
    }
    return skip_damage(listing, store_iter_done(iter));
}

/* Adds a job of an index to the candidates for the page, unless an earlier page has covered its sort key. */
static bool add_candidate(void *arg, const struct job_entry *entry)
{
    struct job_page_search *listing = arg;
    const struct page_candidate candidate = {.sort_key = {entry->began_ms, entry->id_hash},
                                             .log_index = entry->log_index};
    if (msg_job_sort_key_is_below(candidate.sort_key, listing->query->below)) {
        listing->candidates = alloc_grow(listing->candidates, listing->candidates_count, &listing->candidates_capacity,
                                         sizeof(candidate));
        listing->candidates[listing->candidates_count++] = candidate;
    }
    return true;
}

static enum err add_candidates(struct job_page_search *listing, struct job_range range)
{
    struct job_lookup lookup = listing->lookup;
    return store_visit_jobs(lookup.store, lookup.snapshot, lookup.slot, range, add_candidate, listing);
}

/* Returns the log index up to which ended jobs of this purge scope need nothing more, so that the listing can skip
 * them. */
static uint64_t closed_index(const struct job_page_search *listing, enum purge_scope scope)
{
    const struct msg_jobs_query *query = listing->query;
    /* This list asks only whether all nodes have applied the end of a job. */
    if (query->list == MSG_JOBS_UNAPPLIED)
        return listing->proven.applied;

    /* For the other lists, all nodes must have purged the job, and all consumers must have confirmed it. */
    uint64_t ret = proven_purged(listing->proven, scope);
    for (uint32_t i = 0; i < query->consumers_count; i++)
        ret = MIN(ret, query->consumers[i].confirmed);
    return query->has_released_index ? MIN(ret, query->released_index) : ret;
}

/* Like add_candidate, for the index of ended jobs, but skips the erasures that are closed. The caller begins its visit
 * where ordinary jobs are no longer closed. Erasures are purged sooner, so thousands of closed ones may follow, and
 * reading their rows would be wasted. */
static bool add_unless_closed_erasure(void *arg, const struct job_entry *entry)
{
    bool is_closed = entry->erases && entry->number <= closed_index(arg, PURGE_ERASURES);
    return is_closed || add_candidate(arg, entry);
}

/* Fills listing->candidates with the jobs that may belong to the requested list. It reads only indexes; the caller then
 * reads the rows and decides. A job that is in two indexes is collected twice. */
static enum err find_candidates(struct job_page_search *listing)
{
    enum msg_jobs_list list = listing->query->list;
    /* Two lists have an index of their own. */
    if (list == MSG_JOBS_HELD)
        return add_candidates(listing, jobs_all_of(JOB_INDEX_HELD));

    if (list == MSG_JOBS_PARTIAL)
        return add_candidates(listing, jobs_all_of(JOB_INDEX_PARTIAL));

    /* The other lists show jobs that still run, or that have ended but still wait for something, such as their purge.
     * MSG_JOBS_OPEN, the list of all jobs with work left, includes the partial jobs too. */
    enum err err = OK;
    if (list == MSG_JOBS_OPEN)
        err = add_candidates(listing, jobs_all_of(JOB_INDEX_PARTIAL));
    if (err != OK)
        return err;
    err = add_candidates(listing, jobs_all_of(JOB_INDEX_RUNNING));
    if (err != OK)
        return err;

    /* Add the ended jobs that may not be closed yet. */
    struct job_lookup lookup = listing->lookup;
    struct job_range ended = jobs_changed_after(closed_index(listing, PURGE_ALL));
    return store_visit_jobs(lookup.store, lookup.snapshot, lookup.slot, ended, add_unless_closed_erasure, listing);
}

static int compare_highest_first(const void *a, const void *b)
{
    const struct page_candidate *one = a, *other = b;
    return msg_job_sort_key_is_below(one->sort_key, other->sort_key) -
           msg_job_sort_key_is_below(other->sort_key, one->sort_key);
}

/* Fills one page of a list of jobs whose work is not complete everywhere, such as the jobs that some replica has not
 * applied, or those that a legal hold has stopped (see enum msg_jobs_list). These jobs can be spread over several
 * indexes of the store. So collect and sort all candidates first, and then read their rows until the page is full. */
static enum err list_outstanding(struct job_page_search *listing)
{
    struct job_lookup lookup = listing->lookup;
    struct store_value value;
    enum err err = find_candidates(listing);
    if (listing->candidates_count > 0)
        qsort(listing->candidates, listing->candidates_count, sizeof(*listing->candidates), compare_highest_first);

    store_value_init(&value);
    for (uint32_t i = 0; err == OK && i < listing->candidates_count; i++) {
        const struct page_candidate *candidate = &listing->candidates[i];
        struct row_delete_job row;
        if (i > 0 && candidate->log_index == candidate[-1].log_index)
            continue; /* the job was in two indexes; sorting has made the duplicates adjacent */
        if (end_page_if_full(listing))
            break;

        err = store_get_delete_job(lookup.store, lookup.snapshot, lookup.slot, candidate->log_index, &value, &row);
        if (err == OK)
            add_job_if_listed(listing, row, candidate->sort_key);
        else /* a job that is in an index must have a row */
            err = skip_damage(listing, err == ERR_NOT_FOUND ? ERR_CORRUPT : err);
    }

    store_value_done(&value);
    free(listing->candidates);
    return err;
}

/* Fills one page of MSG_JOBS_AWAITED. */
static enum err list_awaited(struct job_page_search *listing)
{
    struct job_lookup lookup = listing->lookup;

    /* listing->proven says up to which log index the slot is purged. Set it back to where it was before the recent
     * proofs. A recently proven job then looks unpurged, so a search for unpurged jobs finds all awaited ones.
     * `.floor = 0` puts no limit on how far it is set back. */
    const struct msg_awaited_query whole_log = {
        .slot = lookup.slot, .floor = 0, .max_index = UINT64_MAX, .recent = listing->query->recent};
    enum err err = ignore_recent_proofs(lookup.store, lookup.snapshot, &whole_log, &listing->proven);
    return err == OK ? list_outstanding(listing) : err;
}

static enum err list_jobs(struct job_page_search *listing)
{
    switch (listing->query->list) {
    case MSG_JOBS_WITH_IDS:
        return list_with_ids(listing);
    case MSG_JOBS_RUNNING:
        return list_running(listing);
    case MSG_JOBS_NEWEST:
        return list_newest(listing);
    case MSG_JOBS_AWAITED:
        return list_awaited(listing);
    default:
        return list_outstanding(listing);
    }
}

enum err msg_list_delete_jobs(struct msg *msg, const struct msg_jobs_query *query, struct arena *arena,
                              struct msg_delete_jobs *ret, struct why *why)
{
    struct row_applied applied;
    struct msg_delete_jobs found = {0};
    struct store_snapshot *snapshot = store_snapshot_new(msg->store);
    struct job_page_search listing = {
        .lookup = {msg->store, snapshot, query->slot, arena}, .query = query, .ret = &found};

    enum err err = store_get_applied(msg->store, snapshot, query->slot, &applied);
    if (err == OK)
        err = slot_read_proven(msg->store, snapshot, query->slot, &listing.proven, /* why */ NULL);
    if (err == OK)
        err = slot_read_floor(msg->store, snapshot, query->slot, &listing.floor, /* why */ NULL);
    if (err == OK)
        err = list_jobs(&listing);
    if (err == OK)
        err = skip_damage(&listing, listing.describe_err);
    store_snapshot_free(msg->store, snapshot);

    if (err != OK)
        return why_set(why, err, "cannot read the delete jobs of slot %u", query->slot);
    found.applied_index = applied.index;
    *ret = found;
    return OK;
}

/* ---- blocks ----------------------------------------------------------------------------------- */

struct blocked_users_page {
    struct arena *arena;
    struct bytes *users; /* in the arena; has room for `limit` */
    uint32_t count, limit;
    bool more;
};

/* Adds the user that a job blocks to the page. The index is sorted by user. */
static bool add_blocked_user(void *arg, const struct job_entry *entry)
{
    struct blocked_users_page *page = arg;
    if (page->count > 0 && bytes_is_equal(page->users[page->count - 1], entry->name))
        return true; /* several jobs block this user */

    page->more = page->count == page->limit;
    if (!page->more)
        page->users[page->count++] = arena_copy(page->arena, entry->name);
    return !page->more;
}

enum err msg_list_blocks(struct msg *msg, uint32_t slot, struct bytes after, uint64_t limit, struct arena *arena,
                         struct msg_blocks *ret, struct why *why)
{
    if (limit == 0 || limit > MSG_BLOCKS_PAGE_MAX || after.len > MESSAGE_FROM_UID_MAX_BYTES)
        return why_set(why, ERR_BAD_PARAMETER, "invalid page of blocked users");

    struct blocked_users_page page = {arena, arena_alloc(arena, limit * sizeof(*page.users)), .limit = (uint32_t)limit};
    enum err err =
        store_visit_jobs(msg->store, /* snapshot */ NULL, slot, jobs_blocking_after(after), add_blocked_user, &page);
    if (err != OK)
        return why_set(why, err, "cannot read the blocked users of slot %u", slot);

    *ret = (struct msg_blocks){page.users, page.count, page.more};
    return OK;
}

/* ---- for the leader --------------------------------------------------------------------------- */

/* A walk over the ended jobs of a slot, in the order of their last change. */
struct ended_walk {
    struct job_lookup lookup;                                   /* without an arena */
    bool (*visit)(void *arg, const struct row_delete_job *row); /* returns false to stop */
    void *arg;
    struct store_value value;
    enum err err;
};

static bool read_and_visit_ended(void *arg, const struct job_entry *entry)
{
    struct ended_walk *walk = arg;
    struct job_lookup lookup = walk->lookup;
    struct row_delete_job row;
    walk->err = store_get_delete_job(lookup.store, lookup.snapshot, lookup.slot, entry->log_index, &walk->value, &row);
    return walk->err == OK && walk->visit(walk->arg, &row);
}

/* Calls walk.visit for the ended jobs that have changed after a log index. */
static enum err walk_ended(struct ended_walk walk, uint64_t changed_after)
{
    store_value_init(&walk.value);
    enum err err = store_visit_jobs(walk.lookup.store, walk.lookup.snapshot, walk.lookup.slot,
                                    jobs_changed_after(changed_after), read_and_visit_ended, &walk);
    store_value_done(&walk.value);
    if (err == OK)
        err = walk.err;

    /* A job that is in an index must have a row. */
    return err == ERR_NOT_FOUND ? ERR_CORRUPT : err;
}

/* The search of msg_find_old_jobs. last_old_index is its result. */
struct old_jobs {
    uint64_t max_index, cutoff_ms, now_ms;
    uint64_t last_old_index;
    uint32_t examined_count;
};

/* The visitor of msg_find_old_jobs, which looks for the log index up to which ended jobs are old enough to be removed.
 * It gets the jobs in the log order of their last changes, and acts on the time of that change:
 * - before cutoff_ms: the job is old, and last_old_index advances to it;
 * - from cutoff_ms to now_ms: the job is young and must stay, so the walk stops;
 * - after now_ms: a clock was wrong. Stopping would keep all later jobs until that time, so the walk goes on. */
static bool advance_over_old_job(void *arg, const struct row_delete_job *row)
{
    struct old_jobs *old = arg;
    bool is_young = row->changed_ms >= old->cutoff_ms && row->changed_ms <= old->now_ms;
    if (is_young || row->changed_index > old->max_index)
        return false;

    if (row->changed_ms < old->cutoff_ms)
        old->last_old_index = row->changed_index;
    old->examined_count++;
    return old->examined_count < EXAMINED_MAX;
}

enum err msg_find_old_jobs(struct msg *msg, uint32_t slot, uint64_t floor, uint64_t max_index, uint64_t cutoff_ms,
                           uint64_t now_ms, uint64_t *ret)
{
    struct old_jobs old = {.max_index = max_index, .cutoff_ms = cutoff_ms, .now_ms = now_ms};
    struct store_snapshot *snapshot = store_snapshot_new(msg->store);
    enum err err = walk_ended(
        (struct ended_walk){{msg->store, snapshot, slot, .arena = NULL}, advance_over_old_job, .arg = &old}, floor);
    store_snapshot_free(msg->store, snapshot);
    *ret = old.last_old_index;
    return err;
}

/* The search for the first ended job that is not purged everywhere. */
struct unpurged_job {
    struct msg_proven proven;
    uint64_t max_index;
    uint64_t found_index;   /* the changed_index of that job; 0: there is none */
    enum purge_scope scope; /* of that job */
};

static bool stop_at_unpurged(void *arg, const struct job_entry *entry)
{
    struct unpurged_job *search = arg;
    if (entry->number > search->max_index)
        return false;

    search->scope = purge_scope_of(entry->erases);
    if (entry->number > proven_purged(search->proven, search->scope))
        search->found_index = entry->number;
    return search->found_index == 0;
}

/* Sets search->found_index to the first ended job that has changed after `floor`, up to search->max_index, and that
 * search->proven does not show as purged. */
static enum err find_unpurged_job(struct store *store, uint32_t slot, uint64_t floor, struct unpurged_job *search)
{
    return store_visit_jobs(store, /* snapshot */ NULL, slot, jobs_changed_after(MAX(floor, search->proven.purged)),
                            stop_at_unpurged, search);
}

enum err msg_find_unpurged_job(struct msg *msg, uint32_t slot, uint64_t floor, uint64_t max_index, uint64_t *ret)
{
    struct unpurged_job search = {.max_index = max_index};
    enum err err = slot_read_proven(msg->store, /* snapshot */ NULL, slot, &search.proven, /* why */ NULL);
    if (err == OK)
        err = find_unpurged_job(msg->store, slot, floor, &search);
    *ret = search.found_index;
    return err;
}

/* The search of msg_find_kept_job. found_index is its result. */
struct kept_job {
    const struct msg_kept_query *query;
    uint64_t found_index;
};

/* Stops at the first ended job that another slot may still need, or the other job of its case. */
static bool stop_at_kept(void *arg, const struct row_delete_job *row)
{
    struct kept_job *search = arg;
    const struct msg_kept_query *query = search->query;
    if (row->changed_index > query->max_index)
        return false;

    uint64_t case_hash = job_case_hash(&row->selection);
    bool is_awaited =
        query->awaited_ids != NULL && (map_find_u64(query->awaited_ids, job_id_hash(row->job)) != NULL ||
                                       (case_hash != 0 && map_find_u64(query->awaited_ids, case_hash) != NULL));
    if (row->changed_index > query->polled_index || is_awaited)
        search->found_index = row->changed_index;
    return search->found_index == 0;
}

enum err msg_find_kept_job(struct msg *msg, const struct msg_kept_query *query, uint64_t *ret)
{
    struct kept_job search = {.query = query};
    struct store_snapshot *snapshot = store_snapshot_new(msg->store);
    enum err err = walk_ended(
        (struct ended_walk){{msg->store, snapshot, query->slot, .arena = NULL}, stop_at_kept, .arg = &search},
        query->floor);
    store_snapshot_free(msg->store, snapshot);
    *ret = search.found_index;
    return err;
}

/* The search of msg_find_open_erasure among the ended jobs. */
struct open_job {
    const struct copies_progress *copies;
    uint64_t max_index, found_index;
};

static bool stop_at_open_job(void *arg, const struct row_delete_job *row)
{
    struct open_job *search = arg;
    if (row->changed_index > search->max_index)
        return false;
    if (row->erases && delete_job_is_finished(row->state) &&
        (row->ended_index > search->copies->released_index || row->changed_ms < search->copies->doubtful_before_ms))
        search->found_index = row->changed_index;
    return search->found_index == 0;
}

static bool is_open_record(const struct copies_progress *copies, const struct row_delete_record *record)
{
    return record->origin.erases &&
           (record->log_index > copies->released_index || record->deleted_at_ms < copies->doubtful_before_ms);
}

enum err msg_find_open_erasure(struct msg *msg, const struct msg_awaited_query *query,
                               const struct copies_progress *copies, uint64_t *ret)
{
    struct open_job job = {copies, query->max_index, .found_index = 0};
    struct store_snapshot *snapshot = store_snapshot_new(msg->store);
    enum err err = walk_ended(
        (struct ended_walk){{msg->store, snapshot, query->slot, .arena = NULL}, stop_at_open_job, .arg = &job},
        query->floor);
    *ret = job.found_index;

    uint64_t last_index = *ret != 0 ? *ret : query->max_index;
    if (err == OK && query->no_records_through < last_index) {
        struct store_iter *iter = store_iter_delete_log(msg->store, snapshot, query->slot, /* channel */ NULL,
                                                        query->no_records_through + 1, last_index);
        for (bool is_open = false; !is_open && store_iter_next(iter);) {
            is_open = is_open_record(copies, store_iter_delete_record(iter));
            if (is_open)
                *ret = store_iter_number(iter);
        }
        err = store_iter_done(iter);
    }
    store_snapshot_free(msg->store, snapshot);
    return err;
}

/* The search of msg_find_latest_job_start. */
struct latest_start {
    uint64_t max_index, began_ms;
};

static bool note_latest_start(void *arg, const struct job_entry *entry)
{
    struct latest_start *search = arg;
    if (entry->number > search->max_index)
        return false;
    search->began_ms = MAX(search->began_ms, entry->began_ms);
    return true;
}

enum err msg_find_latest_job_start(struct msg *msg, uint32_t slot, uint64_t floor, uint64_t max_index, uint64_t *ret)
{
    struct latest_start search = {.max_index = max_index};
    enum err err =
        store_visit_jobs(msg->store, /* snapshot */ NULL, slot, jobs_changed_after(floor), note_latest_start, &search);
    *ret = search.began_ms;
    return err;
}

/* Sets *ret to the log index of the first delete record of an erasure in (after, through], or to 0. */
static enum err find_erasing_record(struct store *store, uint32_t slot, uint64_t after, uint64_t through, uint64_t *ret)
{
    *ret = 0;
    if (after >= through)
        return OK;

    struct store_iter *iter =
        store_iter_delete_log(store, /* snapshot */ NULL, slot, /* channel */ NULL, after + 1, through);
    while (*ret == 0 && store_iter_next(iter))
        if (store_iter_delete_record(iter)->origin.erases)
            *ret = store_iter_number(iter);
    return store_iter_done(iter);
}

enum err msg_find_awaited(struct msg *msg, const struct msg_awaited_query *query, struct msg_awaited *ret)
{
    struct msg_proven proven = {0};
    enum err err = slot_read_proven(msg->store, /* snapshot */ NULL, query->slot, &proven, /* why */ NULL);

    struct msg_proven proven_long_ago = proven;
    if (err == OK)
        err = ignore_recent_proofs(msg->store, /* snapshot */ NULL, query, &proven_long_ago);

    /* Find the first awaited job. */
    struct unpurged_job job = {proven_long_ago, .max_index = query->max_index};
    if (err == OK)
        err = find_unpurged_job(msg->store, query->slot, query->floor, &job);

    /* Find the first awaited delete or edit with `erase`, if there is one before that job. Skip the log indexes whose
     * records are already removed (no_records_through), or whose erasures were proven long ago. */
    uint64_t after_index = MAX(query->no_records_through, proven_long_ago.erased);
    uint64_t through_index = job.found_index != 0 ? job.found_index : query->max_index;
    uint64_t record_index = 0;
    if (err == OK)
        err = find_erasing_record(msg->store, query->slot, after_index, through_index, &record_index);

    /* The earlier of the two is the result. Whether it is proven depends on all proofs, including the recent ones. */
    if (record_index != 0)
        *ret = (struct msg_awaited){.index = record_index, .is_proven = record_index <= proven.erased};
    else
        *ret = (struct msg_awaited){.index = job.found_index,
                                    .is_proven =
                                        job.found_index != 0 && job.found_index <= proven_purged(proven, job.scope)};
    return err;
}

/* The first delete record or change of an ended job above a log index. */
struct first_unproven {
    uint64_t index;                /* 0: there is none */
    uint64_t job_waiting_since_ms; /* since when the first job waits; 0: there is no such job */
    uint64_t proven_index;         /* input: the search begins above this log index */
};

static bool stop_at_first_job(void *arg, const struct row_delete_job *row)
{
    struct first_unproven *first = arg;
    first->index = row->changed_index;

    /* A job has normally waited for its proof since it began. But the row of a job whose end was proven long ago can
     * change again, for example when its user is unblocked. Counting from the beginning would then report a wait of
     * perhaps years, so count from that change. */
    uint64_t since_ms = row->ended_index > first->proven_index ? row->began_ms : row->changed_ms;
    first->job_waiting_since_ms = MAX(since_ms, 1); /* 0 would mean that there is no job */
    return false;
}

/* Finds the first log entry above proven_index that needs a proof. Two kinds of entries need one: a delete, and an
 * entry that ends a job or changes an ended job. Sets ret->index to its log index, or to 0 if there is none. */
static enum err find_first_unproven(struct job_lookup lookup, struct floor floor, uint64_t proven_index,
                                    struct first_unproven *ret)
{
    *ret = (struct first_unproven){.proven_index = proven_index};
    if (proven_index == UINT64_MAX)
        return OK; /* no entry is above it, and the + 1 below would overflow */

    /* First look at the ended jobs. */
    enum err err = walk_ended((struct ended_walk){lookup, stop_at_first_job, .arg = ret}, proven_index);
    if (err != OK)
        return err;

    /* Then look for a delete record that is earlier still. */
    uint64_t last_index = ret->index != 0 ? ret->index : UINT64_MAX;
    uint64_t first_index = floor_skip_removed(floor, proven_index) + 1;
    struct store_iter *iter =
        store_iter_delete_log(lookup.store, lookup.snapshot, lookup.slot, /* channel */ NULL, first_index, last_index);
    if (store_iter_next(iter))
        ret->index = store_iter_number(iter);
    return store_iter_done(iter);
}

enum err msg_find_unproven(struct msg *msg, uint32_t slot, struct msg_unproven *ret)
{
    struct first_unproven unapplied = {0}, unpurged = {0};
    struct slot_state state = {0};
    struct store_snapshot *snapshot = store_snapshot_new(msg->store);
    const struct job_lookup lookup = {msg->store, snapshot, slot, .arena = NULL};

    enum err err = slot_read_state(msg->store, snapshot, slot, &state, /* why */ NULL);
    if (err == OK)
        err = find_first_unproven(lookup, state.floor, state.proven.applied, &unapplied);

    /* Normally the delete log shows the first unpurged delete. But its record may already be gone. Say the purge is
     * proven up to entry 40, and the records up to entry 50 (the floor) were removed. Any of the entries 41 to 50 may
     * have been a delete, so report 41. */
    if (state.floor.index > state.proven.purged)
        unpurged.index = state.proven.purged + 1;
    else if (err == OK)
        err = find_first_unproven(lookup, state.floor, state.proven.purged, &unpurged);
    store_snapshot_free(msg->store, snapshot);

    /* The slot has been asked to purge the erasures up to erase_index. If the proof has not got that far, report the
     * first entry after the proven ones, without searching for the erasure itself. */
    bool has_unproven_erasure = state.erase_index > state.proven.erased;
    *ret = (struct msg_unproven){.proven = state.proven,
                                 .unapplied = unapplied.index,
                                 .unpurged = unpurged.index,
                                 .unerased = has_unproven_erasure ? state.proven.erased + 1 : 0,
                                 .job_waiting_since_ms = unapplied.job_waiting_since_ms};
    return err;
}
