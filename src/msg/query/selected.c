/* SPDX-License-Identifier: Apache-2.0 */
/* Searches the channels of a slot for the messages that match a selection (base/selection.h), such as "all that Alice
 * wrote before May".
 *
 * If the selection names users, the index of users gives their channels, and each channel is read from the first
 * message of these users on. Otherwise all channels that match are read. Log indexes and timestamps ascend with the
 * seqs, so the search in a channel begins with a binary search for since_ms, and ends at the first message that reaches
 * below_index or before_ms. A delete does not believe timestamps that are in the future (future.c). */
#include <stdlib.h>
#include <string.h>

#include "msg/apply/expiry.h"
#include "msg/apply/jobs.h"
#include "msg/query/view.h"

enum { ROWS_DEFAULT = 2000 };
/* An open iterator takes tens of kilobytes. So only this many users keep theirs; the others open one for each row. */
enum { OPEN_USERS_MAX = 16 };

struct selected_search {
    const struct msg_selection_query *query;
    struct store *store;                   /* borrowed */
    const struct store_snapshot *snapshot; /* borrowed */
    struct arena *arena;
    struct retention_rules rules; /* in arena; for its legal holds */
    struct msg_selected *ret;
    struct msg_selected_channel *channels; /* in arena; has room for `capacity` items */
    uint32_t capacity;
    struct msg_message *messages; /* the growing array to which the answer for the current channel points */
    struct range *ranges;         /* likewise */
    uint32_t messages_capacity, ranges_capacity;
    uint64_t examined_rows; /* the messages and channels examined so far */
    uint64_t selected_count;
    uint64_t answer_bytes;    /* the size of the messages that were copied into the answer */
    struct view *view;        /* tells which messages are hidden; NULL: none is */
    struct view *dating;      /* tells when messages from the future were sent; NULL: their timestamps count */
    struct why undated_why;   /* with ret->has_undated */
    bool lists_channels_only; /* list the selected channels only, without reading messages */
};

/* Makes a new iterator continue after damaged rows if the query asks for that. Returns iter; close it with
 * close_iter_allowing_damage. */
static struct store_iter *skip_damage_if_query_asks(const struct selected_search *walk, struct store_iter *iter)
{
    if (walk->query->skips_damaged)
        store_iter_skip_damaged(iter);
    return iter;
}

/* Returns err. But with skips_damaged, ERR_CORRUPT is noted in the answer, and is no error. */
static enum err allow_damage(const struct selected_search *walk, enum err err)
{
    bool is_skipped = err == ERR_CORRUPT && walk->query->skips_damaged;
    walk->ret->has_damage |= is_skipped;
    return is_skipped ? OK : err;
}

static enum err close_iter_allowing_damage(const struct selected_search *walk, struct store_iter *iter)
{
    return allow_damage(walk, store_iter_done(iter));
}

/* Whether the query has reached its limit on examined rows, selected messages or bytes. */
static bool has_reached_limit(const struct selected_search *walk)
{
    const struct msg_selection_query *query = walk->query;
    uint64_t rows_max = query->rows_max == 0 ? ROWS_DEFAULT : query->rows_max;
    uint64_t max_bytes = query->max_bytes == 0 ? MSG_PAGE_MAX_BYTES : query->max_bytes;
    bool is_at_limit = query->limit != 0 && walk->selected_count >= query->limit;
    return walk->examined_rows >= rows_max || is_at_limit || walk->answer_bytes >= max_bytes;
}

/* The period of a selection as seqs, in a channel that has messages from the future. */
struct period {
    bool is_set; /* otherwise timestamps count */
    struct sent_before since, before;
};

/* A damaged last message leaves *ret unset: the scan decides what a damaged row means. */
static enum err find_period(const struct selected_search *walk, struct channel name, struct period *ret)
{
    const struct selection *selection = &walk->query->selection;
    struct view *view = walk->dating;
    *ret = (struct period){.before = {MSG_SEQ_MAX, MSG_SEQ_MAX}};
    if (view == NULL)
        return OK;

    enum err err = view_move_to_channel(view, name, /* why */ NULL);
    if (err == OK)
        err = view_load_bounds(view, /* why */ NULL);
    if (err != OK || !view_has_future(view))
        return err == ERR_CORRUPT ? OK : err;

    ret->is_set = true;
    if (selection->since_ms != 0)
        err = view_find_sent_before(view, selection->since_ms, &ret->since, /* why */ NULL);
    if (err == OK && selection->before_ms != 0)
        err = view_find_sent_before(view, selection->before_ms, &ret->before, /* why */ NULL);
    return err;
}

/* Whether a message is too new for the query. All later messages of its channel are then too new as well. */
static bool is_too_new(const struct msg_selection_query *query, const struct period *period, uint64_t seq,
                       const struct row_message *row)
{
    if (query->below_index != 0 && message_id_log_index(row->message_id) >= query->below_index)
        return true;
    if (period->is_set)
        return seq > period->before.maybe_seq;
    return query->selection.before_ms != 0 && row->timestamp_ms >= query->selection.before_ms;
}

/* Returns the seqs around `seq` of which it is not known whether they are in the period. The end is 0 if that is known. */
static struct range find_undated(const struct period *period, uint64_t seq)
{
    const struct sent_before *edge = seq <= period->since.maybe_seq ? &period->since : &period->before;
    return seq > edge->sure_seq ? (struct range){edge->sure_seq + 1, edge->maybe_seq} : (struct range){0};
}

/* Adds seq to the channel's ranges. Returns false if that would need more ranges than one delete can have. */
static bool add_seq_to_ranges(struct selected_search *walk, struct msg_selected_channel *channel, uint64_t seq)
{
    struct range *last = channel->ranges_count == 0 ? NULL : &walk->ranges[channel->ranges_count - 1];
    if (last != NULL && last->end + 1 == seq) {
        last->end = seq;
        return true;
    }

    if (channel->ranges_count == DELETE_RANGES_MAX)
        return false;
    if (channel->ranges_count == walk->ranges_capacity) {
        walk->ranges =
            arena_grow(walk->arena, walk->ranges, channel->ranges_count, &walk->ranges_capacity, sizeof(*walk->ranges));
    }
    walk->ranges[channel->ranges_count++] = (struct range){seq, seq};
    channel->ranges = walk->ranges;
    return true;
}

/* Counts a selected message in the channel's answer. Depending on query->wants, also adds its seq to the ranges of seqs
 * to delete, or copies the whole message. Returns false, and adds nothing, if the ranges are full. */
static bool add_message(struct selected_search *walk, struct msg_selected_channel *channel, uint64_t seq,
                        const struct row_message *row)
{
    /* The ranges are what a job will delete, so a channel under a legal hold gets none. Its messages still count. */
    bool wants_ranges = walk->query->wants == MSG_SELECTED_RANGES && !channel->is_held;
    if (wants_ranges && !add_seq_to_ranges(walk, channel, seq))
        return false;

    if (walk->query->wants == MSG_SELECTED_MESSAGES) {
        uint32_t at = (uint32_t)channel->count;
        if (at == walk->messages_capacity) {
            walk->messages =
                arena_grow(walk->arena, walk->messages, at, &walk->messages_capacity, sizeof(*walk->messages));
        }
        message_copy(walk->arena, seq, row, &walk->messages[at]);
        channel->messages = walk->messages;
        walk->answer_bytes += message_bytes(row);
    }

    walk->selected_count++;
    channel->count++;
    channel->bytes += row->body.payload.len;
    return true;
}

/* Appends a channel to the answer. Its id, messages and ranges are not copied. */
static void add_channel(struct selected_search *walk, struct msg_selected_channel channel)
{
    struct msg_selected *ret = walk->ret;
    if (ret->channels_count == walk->capacity) {
        walk->channels =
            arena_grow(walk->arena, walk->channels, ret->channels_count, &walk->capacity, sizeof(*walk->channels));
    }
    walk->channels[ret->channels_count++] = channel;
    ret->channels = walk->channels;
}

/* Advances *seq over the messages of a channel that are older than the selection's since_ms. That only saves reads, so
 * damage leaves *seq as it is: the scan decides what a damaged row means. */
static enum err skip_older(const struct selected_search *walk, struct channel name, uint64_t *seq)
{
    struct view view = {
        .store = walk->store, .snapshot = (struct store_snapshot *)walk->snapshot, .slot = walk->query->slot};
    uint64_t last_older_seq = 0, since_ms = walk->query->selection.since_ms;
    store_value_init(&view.value);
    store_value_init(&view.scratch);

    enum err err = view_move_to_channel(&view, name, /* why */ NULL);
    if (err == OK)
        err = view_load_bounds(&view, /* why */ NULL);
    if (err == OK && view.last_timestamp_ms < since_ms)
        last_older_seq = view.last_seq;
    else if (err == OK)
        err = view_last_before(&view, *seq, view.last_seq, since_ms, &last_older_seq, /* why */ NULL);
    *seq = MAX(*seq, last_older_seq + 1);

    store_value_done(&view.value);
    store_value_done(&view.scratch);
    return err == ERR_CORRUPT ? OK : err;
}

/* Opens the deleted ranges of a channel from seq on. They let the search jump over deleted messages, and notice a lost
 * one. It finds all stored messages without them. So if the channel row is missing or damaged, *ret has no ranges, and
 * that is no error. *ret_has_no_row says that it is missing. */
static enum err open_deleted_ranges(const struct selected_search *walk, struct channel name, uint64_t seq,
                                    struct deleted_ranges *ret, bool *ret_has_no_row)
{
    struct store_value value;
    struct row_channel row;
    struct channel_rows rows = {
        .store = walk->store, .snapshot = walk->snapshot, .slot = walk->query->slot, .channel = name, .row = &row};
    *ret = (struct deleted_ranges){0};

    store_value_init(&value);
    enum err err = store_get_channel(rows.store, rows.snapshot, rows.slot, name, &value, &row);
    if (err == OK)
        deleted_ranges_open(ret, rows, (struct range){seq, MSG_SEQ_MAX}); /* keeps no pointer to `row` */
    store_value_done(&value);
    *ret_has_no_row = err == ERR_NOT_FOUND;
    return err == ERR_NOT_FOUND || err == ERR_CORRUPT ? OK : err;
}

/* Reads the messages of the channel `name` from seq on, and adds the selected ones to the answer. If the answer is
 * full before their end, sets `more` and the point at which to continue. */
static enum err walk_messages(struct selected_search *walk, struct channel name, uint64_t seq)
{
    struct msg_selected *ret = walk->ret;
    struct msg_selected_channel channel = {.channel = name,
                                           .is_held = holds_covering(&walk->rules.holds, name) != NULL};

    /* Make add_message begin new arrays for this channel. Those of the previous channel are in the arena, and the
     * answer still points to them. */
    walk->messages = NULL;
    walk->ranges = NULL;
    walk->messages_capacity = walk->ranges_capacity = 0;

    struct deleted_ranges deleted_ranges;
    bool has_no_row = false;
    struct period period;
    enum err err = find_period(walk, name, &period);
    if (err != OK)
        return allow_damage(walk, err);

    if (period.is_set)
        seq = MAX(seq, period.since.sure_seq + 1);
    else if (walk->query->selection.since_ms != 0)
        err = skip_older(walk, name, &seq);
    if (err == OK && walk->view != NULL)
        err = view_move_to_channel(walk->view, name, /* why */ NULL);
    if (err == OK && walk->view != NULL)
        err = view_load_cutoffs(walk->view, /* why */ NULL);
    if (err == OK)
        err = open_deleted_ranges(walk, name, seq, &deleted_ranges, &has_no_row);
    if (err != OK)
        return err;

    struct store_iter *iter =
        skip_damage_if_query_asks(walk, store_iter_messages(walk->store, walk->snapshot, walk->query->slot, name, seq,
                                                            MSG_SEQ_MAX, /* descending */ false));
    while (deleted_ranges_next_message(&deleted_ranges, iter, &seq)) {
        const struct row_message *row = store_iter_message(iter);
        if (is_too_new(walk->query, &period, store_iter_number(iter), row))
            break;

        struct bytes users = walk->query->selection.from_uid;
        bool is_selected = (users.len == 0 || selection_has_user(users, row->body.from_uid)) &&
                           row->timestamp_ms >= walk->query->selection.since_ms;

        struct range undated = find_undated(&period, store_iter_number(iter));
        if (is_selected && undated.end != 0) {
            is_selected = false;
            ret->has_undated = true;
            (void)view_refuse_undated(walk->dating, undated, &walk->undated_why);
        }

        /* If the answer has no room for this message, stop. The next query begins with it. */
        ret->more = has_reached_limit(walk);
        if (!ret->more && is_selected && walk->view != NULL && view_hides(walk->view, row))
            ret->hidden_count++;
        else if (!ret->more && is_selected)
            ret->more = !add_message(walk, &channel, store_iter_number(iter), row);
        if (ret->more) {
            ret->next = name;
            ret->next_seq = store_iter_number(iter);
            break;
        }
        walk->examined_rows++;
    }

    /* A delete does nothing in a channel that has lost its row, so a job would find these messages again and again. */
    if (channel.count > 0 && has_no_row && walk->query->skips_damaged)
        ret->has_damage = true;
    else if (channel.count > 0)
        add_channel(walk, channel);

    err = close_iter_allowing_damage(walk, iter);
    enum err ranges_err = deleted_ranges_close(&deleted_ranges);
    if (err != OK)
        return err;

    /* A lost message may be a selected one, so it counts as a damaged row. A damaged deleted range hides no message. */
    if (ranges_err == ERR_NOT_FOUND)
        return allow_damage(walk, ERR_CORRUPT);
    return ranges_err == ERR_CORRUPT ? OK : ranges_err;
}

static enum err read_is_empty(const struct selected_search *walk, struct channel name, bool *ret)
{
    struct store_iter *iter = store_iter_messages(walk->store, walk->snapshot, walk->query->slot, name, 1, MSG_SEQ_MAX,
                                                  /* descending */ false);
    *ret = !store_iter_next(iter);
    return store_iter_done(iter);
}

/* Finds out whether all users who have written in the channel are selected. That reads the whole index of users. */
static enum err read_is_unshared(const struct selected_search *walk, struct channel name, bool *ret)
{
    struct store_iter *iter = store_iter_user_channels(walk->store, walk->snapshot, walk->query->slot,
                                                       /* from_uid */ BYTES_NONE, /* after */ (struct channel){0});
    for (*ret = true; *ret && store_iter_next(iter);) {
        struct bytes from_uid;
        (void)store_iter_user_channel_row(iter, &from_uid);
        *ret = !channel_is_equal(store_iter_channel(iter), name) ||
               selection_has_user(walk->query->selection.from_uid, from_uid);
    }
    return store_iter_done(iter);
}

/* Serves MSG_SELECTED_LEFTOVERS: adds the channel to the answer if msg_plan_forgets would take it. */
static enum err add_if_to_forget(struct selected_search *walk, struct channel name)
{
    const struct msg_selection_query *query = walk->query;
    if (query->wants != MSG_SELECTED_LEFTOVERS)
        return OK;

    struct store_value value;
    struct row_channel row;
    store_value_init(&value);
    enum err err = store_get_channel(walk->store, walk->snapshot, query->slot, name, &value, &row);
    bool is_held = holds_covering(&walk->rules.holds, name) != NULL;
    bool is_left = err == OK && message_id_log_index(row.number) < query->below_index &&
                   row.log_index <= query->searched_index && row.deleted_count == row.last_seq &&
                   selection_forgets(&query->selection, name, is_held || has_own_limits(&row));
    store_value_done(&value);

    if (is_left) /* the row does not know of the newest sends */
        err = read_is_empty(walk, name, &is_left);
    if (err == OK && is_left && selection_spares_shared(&query->selection))
        err = read_is_unshared(walk, name, &is_left);
    if (err == OK && is_left)
        add_channel(walk, (struct msg_selected_channel){.channel = name});
    return err == ERR_NOT_FOUND ? OK : err;
}

/* Serves the dry run of a delete job with forget_channels, which also removes empty channels. A legal hold prevents
 * that, and the dry run reports how often. Counts the channel in held_empty_channels if it is both empty and held. */
static enum err count_if_held_and_empty(struct selected_search *walk, struct channel name)
{
    const struct msg_selection_query *query = walk->query;
    if (query->wants != MSG_SELECTED_COUNTS || !query->selection.forget_channels) /* a dry run wants counts */
        return OK;
    if (holds_covering(&walk->rules.holds, name) == NULL)
        return OK;

    bool is_empty;
    enum err err = read_is_empty(walk, name, &is_empty);
    walk->ret->held_empty_channels += is_empty;
    return err;
}

/* If the selection includes the channel, adds its selected messages from first_seq on to the answer, or with
 * lists_channels_only just its name. If the query has then reached a limit, sets `more` and the point at which to
 * continue. */
static enum err visit_channel(struct selected_search *walk, struct channel channel, uint64_t first_seq)
{
    struct msg_selected *ret = walk->ret;
    walk->examined_rows++; /* count the channel as a row, because visiting it takes time even if it has no messages */

    bool is_selected = selection_has_channel(&walk->query->selection, channel);
    enum err err = OK;
    if (is_selected) {
        if (walk->lists_channels_only)
            add_channel(walk, (struct msg_selected_channel){.channel = channel});
        else
            err = walk_messages(walk, channel, first_seq);

        if (err == OK)
            err = count_if_held_and_empty(walk, channel);
        if (err == OK)
            err = add_if_to_forget(walk, channel);
    }

    /* walk_messages sets `more` if the answer fills up in the middle of a channel. If it is full only now, the next
     * query must begin with the following channel. Express that as "in this channel, after all its messages". */
    if (!ret->more && has_reached_limit(walk)) {
        ret->more = true;
        ret->next = channel;
        ret->next_seq = MSG_SEQ_MAX;
    }
    return err;
}

static struct channel copy_iter_channel(const struct selected_search *walk, const struct store_iter *iter)
{
    struct channel channel = store_iter_channel(iter);
    return (struct channel){channel.type, arena_copy(walk->arena, channel.id)};
}

/* Searches the channels after query->next that match the selection's channel type, and its channel id or prefix. A
 * damaged channel row is skipped if the query has skips_damaged, and is an error otherwise. */
static enum err walk_all_channels(struct selected_search *walk)
{
    const struct msg_selection_query *query = walk->query;
    const struct selection *selection = &query->selection;

    /* An exact id serves as a prefix too. visit_channel skips the longer ids that this finds. */
    struct bytes prefix = selection->channel_id.len > 0 ? selection->channel_id : selection->channel_prefix;
    struct store_iter *iter = skip_damage_if_query_asks(
        walk, store_iter_channels(walk->store, walk->snapshot, query->slot, type_filter_get(selection->channel_type),
                                  prefix, query->next));

    enum err err = OK;
    while (err == OK && !walk->ret->more && store_iter_next(iter))
        err = visit_channel(walk, copy_iter_channel(walk, iter), /* first_seq */ 1);
    enum err iter_err = close_iter_allowing_damage(walk, iter);
    return err == OK ? iter_err : err;
}

/* The channels in which one user has written. */
struct user_cursor {
    struct bytes name;
    struct store_iter *iter; /* owned; NULL: not open */
    bool stays_open, has_row;
    struct channel channel; /* of the current row; its id is in id_bytes */
    uint64_t first_seq;
    uint8_t id_bytes[CHANNEL_ID_MAX_BYTES];
};

/* Moves the cursor to the next channel in which its user has written, or clears has_row. A damaged row is an error,
 * unless the query asks to skip such rows. */
static enum err next_user_row(const struct selected_search *walk, struct user_cursor *cursor)
{
    if (cursor->iter == NULL)
        cursor->iter =
            skip_damage_if_query_asks(walk, store_iter_user_channels(walk->store, walk->snapshot, walk->query->slot,
                                                                     cursor->name, cursor->channel));

    cursor->has_row = store_iter_next(cursor->iter);
    if (cursor->has_row) {
        struct channel channel = store_iter_channel(cursor->iter);
        memcpy(cursor->id_bytes, channel.id.data, channel.id.len);
        cursor->channel = (struct channel){channel.type, bytes_of(cursor->id_bytes, channel.id.len)};
        cursor->first_seq = store_iter_user_channel_row(cursor->iter, &(struct bytes){0})->first_seq;
        if (cursor->stays_open)
            return OK;
    }

    enum err err = close_iter_allowing_damage(walk, cursor->iter);
    cursor->iter = NULL;
    return err;
}

/* Orders channels as their keys do: by type, and then by id. */
static bool sorts_before(struct channel a, struct channel b)
{
    if (a.type != b.type)
        return a.type < b.type;
    return bytes_compare(a.id, b.id) < 0;
}

/* Returns the user whose current channel comes first; NULL if all rows were read. */
static const struct user_cursor *user_with_lowest_channel(const struct user_cursor *users, uint32_t count)
{
    const struct user_cursor *lowest = NULL;
    for (const struct user_cursor *at = users; at < users + count; at++) {
        if (!at->has_row)
            continue;
        if (lowest == NULL || sorts_before(at->channel, lowest->channel))
            lowest = at;
    }
    return lowest;
}

/* Visits the channels in which the selection's users have written, in ascending order. It merges the user rows of
 * all these users, so that a channel is read once however many of them have written in it. */
static enum err walk_channels_of_users(struct selected_search *walk)
{
    const struct msg_selection_query *query = walk->query;
    struct store_users found;
    enum err err = store_find_users(walk->store, walk->snapshot, query->slot, query->selection.from_uid,
                                    /* first */ BYTES_NONE, &found);
    struct user_cursor *users = alloc_array(found.count, sizeof(*users));
    uint32_t count = 0;

    for (uint32_t i = 0; err == OK && i < found.count; i++) {
        users[count] =
            (struct user_cursor){.name = found.names[i], .stays_open = count < OPEN_USERS_MAX, .channel = query->next};
        err = next_user_row(walk, &users[count]);
        if (users[count].has_row)
            count++;
    }

    /* Each round takes the lowest channel at which any cursor stands, and advances all cursors that stand there. It
     * then reads that channel from the earliest message of those users. */
    while (err == OK && !walk->ret->more) {
        const struct user_cursor *lowest = user_with_lowest_channel(users, count);
        if (lowest == NULL)
            break;

        struct channel channel = {lowest->channel.type, arena_copy(walk->arena, lowest->channel.id)};
        uint64_t first_seq = lowest->first_seq, reopened = 0;
        for (uint32_t i = 0; err == OK && i < count; i++) {
            if (users[i].has_row && channel_is_equal(users[i].channel, channel)) {
                first_seq = MIN(first_seq, users[i].first_seq);
                reopened += !users[i].stays_open;
                err = next_user_row(walk, &users[i]);
            }
        }
        if (err == OK)
            err = visit_channel(walk, channel, first_seq);
        walk->examined_rows += reopened;
    }

    for (uint32_t i = 0; i < count; i++) {
        enum err iter_err = close_iter_allowing_damage(walk, users[i].iter);
        if (err == OK)
            err = iter_err;
    }
    free(users);
    return err;
}

/* Runs the search, from the point at which the previous answer has ended. */
static enum err walk_channels(struct selected_search *walk)
{
    const struct msg_selection_query *query = walk->query;
    enum err err = OK;

    /* The previous answer may have ended in the middle of the channel query->next, so read the rest of its messages
     * first. A client can pass any channel there, so check that the selection includes it. */
    bool resumes_channel = !walk->lists_channels_only && query->next.id.len > 0;
    if (resumes_channel && selection_has_channel(&query->selection, query->next))
        err = walk_messages(walk, query->next, query->next_seq);

    /* Unless that has filled the answer, go on with the channels after query->next. */
    if (err == OK && !walk->ret->more)
        err = query->selection.from_uid.len == 0 ? walk_all_channels(walk) : walk_channels_of_users(walk);
    return err;
}

enum err view_list_selected(const struct view *view, const struct msg_selection_query *query, struct arena *arena,
                            struct msg_selected *ret)
{
    *ret = (struct msg_selected){0};
    return walk_channels(&(struct selected_search){.query = query,
                                                   .store = view->store,
                                                   .snapshot = view->snapshot,
                                                   .arena = arena,
                                                   .ret = ret,
                                                   .lists_channels_only = true});
}

static bool set_blocked(void *selected, const struct job_entry *entry)
{
    (void)entry;
    ((struct msg_selected *)selected)->is_blocked = true;
    return false;
}

/* Sets is_blocked in the answer if the selection has a single user, and a delete job blocks that user from sending. */
static enum err read_is_blocked(const struct selected_search *walk)
{
    const struct selection *selection = &walk->query->selection;
    if (selection_count_users(selection) != 1 || selection->from_uid.len > MESSAGE_FROM_UID_MAX_BYTES)
        return OK;
    return store_visit_jobs(walk->store, walk->snapshot, walk->query->slot, jobs_blocking(selection->from_uid),
                            set_blocked, walk->ret);
}

enum err msg_get_selected(struct msg *msg, const struct msg_selection_query *query, struct arena *arena,
                          struct msg_selected *ret, struct why *why)
{
    struct row_applied applied;
    struct msg_selected found = {0};
    struct store_snapshot *snapshot = store_snapshot_new(msg->store);
    struct selected_search walk = {
        .query = query, .store = msg->store, .snapshot = snapshot, .arena = arena, .ret = &found};
    struct view view = {.store = msg->store,
                        .snapshot = snapshot,
                        .slot = query->slot,
                        .began_ms = atomic_load(&msg->began_ms),
                        .hiding = query->hiding,
                        .rules = &walk.rules};
    store_value_init(&view.value);
    store_value_init(&view.scratch);
    /* The witness of an older job may judge by timestamps, and would never agree. */
    bool is_of_job = query->below_index != 0, is_dry_run = !is_of_job && query->wants == MSG_SELECTED_COUNTS;
    if (query->hides_expired)
        walk.view = &view;
    else if (selection_has_times(&query->selection) && (!is_of_job || query->selection.has_level_3))
        walk.dating = &view;

    enum err err = store_get_applied(msg->store, walk.snapshot, query->slot, &applied);
    if (err == OK)
        err = rules_read(msg->store, snapshot, query->slot, arena, &walk.rules, /* why */ NULL); /* for legal holds */
    if (err == OK && query->wants == MSG_SELECTED_COUNTS)
        err = read_is_blocked(&walk);
    if (err == OK)
        err = walk_channels(&walk);
    view_close(&view); /* frees the snapshot */

    if (err != OK)
        return why_set(why, err, "cannot read the selected messages in slot %u", query->slot);
    if (found.has_undated && is_dry_run)
        return why_set(why, ERR_CONFLICT, "%s", walk.undated_why.text);
    found.applied_index = applied.index;
    *ret = found;
    return OK;
}
