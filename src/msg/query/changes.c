/* SPDX-License-Identifier: Apache-2.0 */
/* What has changed in a channel since a position; see msg/changes.h. Each step below moves the position forward.
 *
 *   1. Deletes come from the delete log. If records after the position were collected, they come from the deleted
 *      intervals, which are permanent. The records of a forgotten channel have lost its name, but all their seqs are in
 *      the interval that starts at 1, or the channel is gone. Edits come the same way: from their delete records, or
 *      from the index of edited messages. A message is sent only for its last edit, so the position is never older than
 *      what the reader has.
 *   2. Messages come from a page.
 *
 * The channel row is written by each delete and edit. So two point reads show that a channel has not changed. */
#include <stdlib.h>

#include "msg/query/view.h"

enum {
    RECORDS_MAX = 2000, /* that one answer reads for a channel */
    SKIPPED_SHARE = 16, /* of the bytes of a message that is read and not returned, one in this many counts */
    ITEM_BYTES = 128    /* what a changed channel or a record counts towards max_bytes, without its ranges */
};

/* Ranges in any order, in an arena. */
struct pile {
    struct range *items;
    uint32_t count, capacity;
};

struct asking {
    const struct msg_changes_query *query;
    struct msg *msg;
    struct arena *arena;
    struct view view;
    bool has_state;
    struct slot_state state; /* read when it is first needed */
    uint64_t through_index, bytes, max_bytes;
    /* The current reader: */
    struct msg_change *change;
    struct msg_position at;
    struct msg_message *edited; /* change->edited */
    uint32_t edited_capacity;
    struct pile deleted, recorded; /* the latter: ranges of change->records */
};

/* ---- ranges ------------------------------------------------------------------------------------- */

static void pile_add(struct pile *pile, struct arena *arena, struct range range)
{
    if (pile->count == pile->capacity)
        pile->items = arena_grow(arena, pile->items, pile->count, &pile->capacity, sizeof(*pile->items));
    pile->items[pile->count++] = range;
}

static int compare_starts(const void *a, const void *b)
{
    uint64_t x = ((const struct range *)a)->start, y = ((const struct range *)b)->start;
    return (x > y) - (x < y);
}

/* Sorts the ranges, and joins those that overlap or touch. */
static void pile_merge(struct pile *pile)
{
    if (pile->count < 2)
        return;
    qsort(pile->items, pile->count, sizeof(*pile->items), compare_starts);
    struct range *last = pile->items;
    for (uint32_t i = 1; i < pile->count; i++)
        if (pile->items[i].start > last->end + 1)
            *++last = pile->items[i];
        else
            last->end = MAX(last->end, pile->items[i].end);
    pile->count = (uint32_t)(last - pile->items) + 1;
}

/* Both are merged. */
static struct pile pile_without(const struct pile *pile, const struct pile *others, struct arena *arena)
{
    struct pile ret = {0};
    for (uint32_t i = 0, k = 0; i < pile->count; i++) {
        struct range left = pile->items[i];
        for (; k < others->count && others->items[k].start <= left.end; k++) {
            if (others->items[k].start > left.start)
                pile_add(&ret, arena, (struct range){left.start, others->items[k].start - 1});
            left.start = MAX(left.start, others->items[k].end + 1);
            if (others->items[k].end > left.end)
                break; /* it may overlap the next one, too */
        }
        if (left.start <= left.end)
            pile_add(&ret, arena, left);
    }
    return ret;
}

static void drop(struct asking *asking, uint64_t start, uint64_t end)
{
    if (start > end)
        return;
    pile_add(&asking->deleted, asking->arena, (struct range){start, end});
    asking->bytes += sizeof(struct range);
}

static bool is_full(const struct asking *asking)
{
    return asking->bytes >= asking->max_bytes || asking->change->edited_count >= MSG_CHANGE_EDITS_MAX ||
           asking->deleted.count + asking->recorded.count >= MSG_PAGE_MAX_DELETED;
}

/* ---- where the reader is ------------------------------------------------------------------------ */

/* Finds the highest visible seq up to `to` that an entry up to `index` has stored; 0: none. It is usually near `to`, so
 * the search begins there, with steps that double. */
static enum err last_stored_by(struct view *view, uint64_t to, uint64_t index, uint64_t *ret, struct why *why)
{
    uint64_t low = 1, high = MIN(to, view->last_seq), step = 0;
    *ret = 0;
    while (low <= high) {
        uint64_t middle = high - MIN(step, (high - low) / 2), seq;
        struct row_message row;
        enum err err = store_find_message_before(view->store, view->snapshot, view->slot, view->channel, middle,
                                                 &view->scrap, &seq, &row);
        if (err != OK && err != ERR_NOT_FOUND)
            return view_fault(view, err, "a message", middle, why);
        if (err == OK && message_id_log_index(row.message_id) > index) {
            high = seq - 1;
        } else {
            *ret = err == OK ? seq : 0;
            low = middle + 1;
        }
        step = MIN(step, MSG_SEQ_MAX) * 2 + 1;
    }
    return OK;
}

static enum err find_seq(struct asking *asking, struct why *why)
{
    struct msg_position *at = &asking->at;
    struct range interval;
    bool is_deleted = false;
    enum err err = last_stored_by(&asking->view, MSG_SEQ_MAX, at->index, &at->seq, why);
    if (err == OK) /* the reader knows of these deletes, or gets them in step 1 */
        err = view_find_interval(&asking->view, at->seq + 1, &is_deleted, &interval, why);
    if (is_deleted)
        at->seq = interval.end;
    return err;
}

static enum err is_unchanged(struct asking *asking, bool *ret, struct why *why)
{
    struct view *view = &asking->view;
    const struct msg_position *at = &asking->at;
    *ret = false;
    if (!view->exists || view->row.log_index > at->index || view->row.last_seq > at->seq || at->seq == MSG_SEQ_MAX)
        return OK;
    struct row_message row;
    enum err err =
        store_get_message(view->store, view->snapshot, view->slot, view->channel, at->seq + 1, &view->scrap, &row);
    *ret = err == ERR_NOT_FOUND;
    return err == OK || err == ERR_NOT_FOUND ? OK : view_fault(view, err, "a message", at->seq + 1, why);
}

/* ---- deletes ------------------------------------------------------------------------------------ */

static enum err need_state(struct asking *asking, struct why *why)
{
    const struct view *view = &asking->view;
    enum err err =
        asking->has_state ? OK : slot_read_state(view->store, view->snapshot, view->slot, &asking->state, why);
    asking->has_state = err == OK;
    return err;
}

/* The channel has no seq. It may have had some before it was forgotten. */
static enum err drop_all(struct asking *asking, struct why *why)
{
    struct msg_position *at = &asking->at;
    struct view *view = &asking->view;
    enum err err = need_state(asking, why);
    if (err != OK || asking->state.forgotten <= at->index || MUTANT(changes_keep_gone))
        return err;
    struct msg reader = {.store = view->store, .snapshot = view->snapshot};
    uint64_t base = 0; /* an application also holds the messages that it has sent, whatever its position is */
    err = msg_get_seq_base(&reader, view->slot, view->channel, 0, &base, why);
    drop(asking, 1, MAX(base, at->seq));
    at->seq = 0;
    return err;
}

/* Adds the message if the entry at `index` was its last edit. Later seqs come as messages, unless a gap hides them. */
static enum err take_edit(struct asking *asking, uint64_t seq, uint64_t index)
{
    struct view *view = &asking->view;
    struct msg_change *change = asking->change;
    struct row_message row;
    if ((seq > asking->at.seq && !asking->query->newest) || MUTANT(changes_without_edits))
        return OK;
    enum err err = store_get_message(view->store, view->snapshot, view->slot, view->channel, seq, &view->scrap, &row);
    if (err != OK)
        return err == ERR_NOT_FOUND ? OK : err;
    asking->bytes += row.edit.log_index == index ? message_bytes(&row) : message_bytes(&row) / SKIPPED_SHARE;
    if (row.edit.log_index != index)
        return OK;
    if (change->edited_count == asking->edited_capacity)
        asking->edited = arena_grow(asking->arena, asking->edited, change->edited_count, &asking->edited_capacity,
                                    sizeof(*asking->edited));
    message_copy(asking->arena, seq, &row, &asking->edited[change->edited_count++]);
    change->edited = asking->edited;
    change->edited_index = MAX(change->edited_index, index);
    return OK;
}

/* An edit after scan_index comes after the scan. But a reader that stops at through_index needs it now, because it may
 * have replaced an earlier one. */
static enum err scan_edit(struct asking *asking, uint64_t seq, uint64_t index)
{
    const struct msg_position *at = &asking->at;
    bool is_due = index > at->index && (index <= at->scan_index || asking->query->through_index != 0);
    asking->bytes += sizeof(struct range);
    return is_due && !MUTANT(scan_without_edits) ? take_edit(asking, seq, index) : OK;
}

static enum err scan_intervals(struct asking *asking, struct why *why)
{
    struct view *view = &asking->view;
    struct msg_position *at = &asking->at;
    uint64_t from = at->scan_seq + 1;
    if (at->scan_seq == 0 || MUTANT(changes_scan_forgets))
        at->scan_index = view->applied.index;
    struct store_iter *iter =
        store_iter_deleted(view->store, view->snapshot, view->slot, view->channel, from, MSG_SEQ_MAX, false);
    struct store_iter *edits = NULL;
    if (view->row.edited_count > 0)
        edits = store_iter_edits(view->store, view->snapshot, view->slot, view->channel, from, MSG_SEQ_MAX);
    bool has_interval = store_iter_next(iter), has_edit = edits != NULL && store_iter_next(edits);
    enum err err = OK;
    while (err == OK && (has_interval || has_edit)) {
        asking->change->more = at->scan_seq >= from && is_full(asking);
        if (asking->change->more)
            break;
        if (has_interval && (!has_edit || store_iter_seq(iter) < store_iter_seq(edits))) {
            const struct row_deleted *row = store_iter_deleted_row(iter);
            drop(asking, MAX(row->start, from), row->end);
            at->scan_seq = row->end;
            has_interval = store_iter_next(iter);
        } else {
            at->scan_seq = store_iter_seq(edits);
            err = scan_edit(asking, at->scan_seq, store_iter_edit(edits)->log_index);
            has_edit = store_iter_next(edits);
        }
    }
    if (!asking->change->more) {
        at->index = at->scan_index;
        at->scan_seq = 0;
    }
    enum err of_intervals = store_iter_done(iter), of_edits = store_iter_done(edits);
    if (err == OK)
        err = of_intervals != OK ? of_intervals : of_edits;
    return err == OK ? OK : view_fault(view, err, "deleted intervals and edits", from, why);
}

static void take_record(struct asking *asking, const struct row_delete_record *row, uint32_t *capacity)
{
    struct msg_change *change = asking->change;
    bool is_kept = asking->query->wants_records;
    for (uint32_t i = 0; i < row->ranges_count; i++)
        pile_add(is_kept ? &asking->recorded : &asking->deleted, asking->arena, row->ranges[i]);
    asking->bytes += row->ranges_count * sizeof(struct range);
    if (!is_kept)
        return;
    struct msg_delete_record *records = (struct msg_delete_record *)change->records;
    if (change->records_count == *capacity)
        records = arena_grow(asking->arena, records, change->records_count, capacity, sizeof(*records));
    struct msg_delete_record *record = &records[change->records_count++];
    delete_record_copy(asking->arena, asking->view.slot, row, record);
    change->records = records;
    asking->bytes += ITEM_BYTES + row->channel.id.len + fields_len(delete_origin_fields(&record->origin));
}

static enum err read_records(struct asking *asking, struct why *why)
{
    struct view *view = &asking->view;
    uint32_t capacity = 0;
    if (asking->at.index >= asking->through_index)
        return OK;
    struct store_iter *iter = store_iter_delete_log(view->store, view->snapshot, view->slot, &view->channel,
                                                    asking->at.index + 1, asking->through_index);
    enum err err = OK;
    for (uint32_t seen = 0; err == OK && store_iter_next(iter); seen++) {
        const struct row_delete_record *row = store_iter_delete_record(iter);
        asking->change->more = seen == RECORDS_MAX || (seen > 0 && is_full(asking)) ||
                               asking->change->edited_count == MSG_CHANGE_EDITS_MAX;
        if (asking->change->more)
            break;
        if (delete_is_edit(&row->origin) && row->ranges_count > 0)
            err = take_edit(asking, row->ranges[0].start, row->log_index);
        else
            take_record(asking, row, &capacity);
        asking->at.index = row->log_index;
    }
    enum err done = store_iter_done(iter);
    if (err != OK)
        return why_set(why, err, "cannot read an edited message of slot %u", view->slot);
    return done == OK ? OK : why_set(why, done, "cannot read the delete log of slot %u", view->slot);
}

static bool has_deletes(const struct asking *asking)
{
    const struct row_channel *row = &asking->view.row;
    return row->deleted_count + row->edited_count > 0 && row->log_index > asking->at.index;
}

/* Drops what the delete log does not show. */
static enum err drop_unrecorded(struct asking *asking, struct why *why)
{
    struct view *view = &asking->view;
    if (view->last_seq == 0)
        return drop_all(asking, why);
    enum err err = has_deletes(asking) ? need_state(asking, why) : OK;
    if (err == OK && has_deletes(asking) && asking->state.floor > asking->at.index && !MUTANT(changes_trust_log))
        err = scan_intervals(asking, why);
    if (err != OK || asking->change->more || !has_deletes(asking))
        return err;
    if (asking->state.floor > asking->at.index && !MUTANT(changes_trust_log))
        asking->change->more = true; /* collected during the scan: scan again */
    else if (asking->state.forgotten > asking->at.index && !MUTANT(changes_trust_names))
        drop(asking, 1, view->first_seq == 0 ? view->last_seq : view->first_seq - 1);
    return OK;
}

static enum err read_deletes(struct asking *asking, struct why *why)
{
    struct msg_position *at = &asking->at;
    enum err err = drop_unrecorded(asking, why);
    if (!asking->change->more)
        at->scan_seq = 0;
    asking->change->start = *at;
    if (err == OK && !asking->change->more && has_deletes(asking))
        err = read_records(asking, why);
    if (!asking->change->more)
        at->index = MAX(at->index, asking->through_index);
    return err;
}

/* ---- messages ----------------------------------------------------------------------------------- */

/* Reads a page after the position, up to seq `to`. */
static enum err read_page(struct asking *asking, uint64_t to, struct why *why)
{
    struct msg_change *change = asking->change;
    struct msg_position *at = &asking->at;
    struct msg_page page;
    if (at->seq >= to)
        return OK;
    change->more = asking->bytes >= asking->max_bytes;
    if (change->more)
        return OK;
    const struct msg_page_query query = {.from_seq = at->seq + 1,
                                         .to_seq = to,
                                         .limit = asking->query->limit,
                                         .max_bytes = asking->max_bytes - asking->bytes};
    enum err err = view_get_page(&asking->view, &query, asking->arena, &page, why);
    if (err != OK)
        return err;
    for (uint32_t i = 0; i < page.deleted_count; i++)
        drop(asking, page.deleted[i].start, page.deleted[i].end);
    for (uint32_t i = 0; i < page.messages_count; i++)
        asking->bytes += message_bytes(&(struct row_message){.body = page.messages[i].body});
    change->messages = page.messages;
    change->messages_count = page.messages_count;
    change->more = page.more;
    at->seq = page.more ? page.next_seq - 1 : to;
    return OK;
}

/* Moves the position past all messages but the newest ones. */
static enum err leave_gap(struct asking *asking, struct why *why)
{
    struct view *view = &asking->view;
    uint64_t limit = asking->query->limit, seq = 0;
    if (view->last_seq - view->row.deleted_count <= limit || asking->at.seq + limit >= view->last_seq)
        return OK;
    enum err err = view_find_newest(view, limit + 1, &seq, why);
    if (err == OK && seq > asking->at.seq) {
        asking->change->gap = (struct range){MAX(asking->at.seq + 1, view->first_seq), seq};
        asking->at.seq = seq;
    }
    return err;
}

static enum err read_messages(struct asking *asking, struct why *why)
{
    struct view *view = &asking->view;
    uint64_t to = view->last_seq;
    enum err err = OK;
    if (asking->through_index < view->applied.index)
        err = last_stored_by(view, to, asking->through_index, &to, why);
    if (err == OK && asking->query->newest)
        err = leave_gap(asking, why);
    return err == OK ? read_page(asking, to, why) : err;
}

/* Reads the deleted intervals on the shorter side of read_seq. Each counts as a byte, which limits the work of a query. */
static enum err count_unread(struct asking *asking, uint64_t read_seq, uint64_t *ret, struct why *why)
{
    struct view *view = &asking->view;
    uint64_t visible = view->last_seq - view->row.deleted_count;
    if (read_seq < view->first_seq || read_seq >= view->last_seq || visible == 0) {
        *ret = read_seq >= view->last_seq ? 0 : visible;
        return OK;
    }
    bool counts_read = read_seq - view->first_seq < view->last_seq - read_seq;
    struct range side =
        counts_read ? (struct range){view->first_seq, read_seq} : (struct range){read_seq + 1, view->last_seq};
    uint64_t count = side.end - side.start + 1;
    struct intervals intervals = {0};
    if (view->row.deleted_count > 0)
        intervals_open(&intervals, view->store, view->snapshot, view->slot, view->channel, side);
    for (uint64_t seq = side.start; intervals_reach(&intervals, seq); seq = intervals.at.end + 1, asking->bytes++)
        count -= range_overlap(side, (struct range){intervals.at.start, intervals.at.end});
    *ret = counts_read ? visible - count : count;
    enum err err = intervals_close(&intervals);
    return err == OK ? OK : view_fault(view, err, "deleted intervals", side.start, why);
}

/* ---- one reader --------------------------------------------------------------------------------- */

/* Only with `newest` can a message be in both lists. */
static void drop_edits_of_messages(struct asking *asking)
{
    struct msg_change *change = asking->change;
    uint32_t kept = 0;
    if (change->messages_count == 0)
        return;
    struct range sent = {change->messages[0].seq, change->messages[change->messages_count - 1].seq};
    for (uint32_t i = 0; i < change->edited_count; i++)
        if (asking->edited[i].seq < sent.start || asking->edited[i].seq > sent.end)
            asking->edited[kept++] = asking->edited[i];
    change->edited_count = kept;
}

/* The reader has no edit after this log index, once it has applied the answer. */
static uint64_t last_edit_held(const struct asking *asking)
{
    const struct msg_change *change = asking->change;
    if (asking->view.row.edited_count == 0 && !change->more)
        return 0;
    uint64_t ret = MAX(asking->at.scan_index, change->edited_index);
    for (uint32_t i = 0; i < change->messages_count; i++)
        if (change->messages[i].body.edits != 0) /* each edit writes the channel row */
            return MAX(ret, MIN(asking->view.row.log_index, asking->through_index));
    return ret;
}

static enum err finish(struct asking *asking, const struct msg_reader *reader, struct why *why)
{
    struct msg_change *change = asking->change;
    struct msg_position *at = &asking->at;
    pile_merge(&asking->deleted);
    pile_merge(&asking->recorded);
    if (asking->recorded.count > 0)
        asking->deleted = pile_without(&asking->deleted, &asking->recorded, asking->arena);
    if (at->scan_seq == 0)
        at->scan_index = last_edit_held(asking);
    if (change->start.scan_seq == 0)
        change->start = msg_change_during(change, change->start);
    drop_edits_of_messages(asking);
    change->next = *at;
    change->is_changed = reader->position.history != at->history || change->more || asking->deleted.count > 0 ||
                         change->records_count > 0 || change->edited_count > 0 || at->seq > change->start.seq;
    if (!change->is_changed)
        return OK;
    asking->bytes += ITEM_BYTES;
    change->deleted = asking->deleted.items;
    change->deleted_count = asking->deleted.count;
    change->first_seq = asking->view.first_seq;
    change->last_seq = asking->view.last_seq;
    return count_unread(asking, reader->read_seq, &change->unread, why);
}

static enum err read_changes(struct asking *asking, const struct msg_reader *reader, struct why *why)
{
    enum err err = view_load_bounds(&asking->view, why);
    if (err == OK && reader->is_by_index && reader->position.history != 0)
        err = find_seq(asking, why);
    if (err == OK)
        err = read_deletes(asking, why);
    if (err == OK && !asking->change->more)
        err = read_messages(asking, why);
    return err == OK ? finish(asking, reader, why) : err;
}

static enum err answer_reader(struct asking *asking, const struct msg_reader *reader, struct msg_change *ret,
                              struct why *why)
{
    struct view *view = &asking->view;
    const struct msg_position *given = &reader->position;
    uint64_t history = asking->query->history;
    if (channel_slot(reader->channel, asking->msg->slot_count) != view->slot)
        return why_set(why, ERR_BAD_PARAMETER, "a channel is not in slot %u", view->slot);
    if (given->history != history && given->history != 0 && !MUTANT(changes_of_any_history)) {
        *ret = (struct msg_change){.err = ERR_UNKNOWN_HISTORY};
        return OK;
    }
    *ret = (struct msg_change){.start = *given, .next = *given};
    asking->change = ret;
    asking->deleted = asking->recorded = (struct pile){0};
    asking->edited = NULL;
    asking->edited_capacity = 0;
    asking->at = given->history != 0 ? *given : (struct msg_position){history, .index = asking->through_index};
    ret->is_behind = MAX(given->index, given->scan_index) > view->applied.index;
    if (ret->is_behind && !MUTANT(changes_go_back))
        return OK;
    ret->is_behind = false;
    bool is_same = false;
    enum err err = view_move(view, reader->channel, why);
    if (err == OK && given->history == history && !reader->is_by_index)
        err = is_unchanged(asking, &is_same, why);
    if (is_same) {
        ret->start = ret->next = (struct msg_position){history, MAX(given->index, asking->through_index),
                                                       .seq = given->seq, .scan_index = given->scan_index};
        return OK;
    }
    return err == OK ? read_changes(asking, reader, why) : err;
}

enum err msg_get_changes(struct msg *msg, const struct msg_changes_query *query, struct arena *arena,
                         struct msg_changes *ret, struct why *why)
{
    assert(query->readers_count > 0 && query->limit > 0);
    if (query->history == 0)
        return why_set(why, ERR_UNREADY, "this node is not part of a cluster yet");
    struct asking asking = {.query = query,
                            .msg = msg,
                            .arena = arena,
                            .max_bytes = query->max_bytes == 0 ? MSG_PAGE_MAX_BYTES : query->max_bytes};
    enum err err = view_open_slot(msg, query->slot, &asking.view, why);
    if (err != OK)
        return err;
    uint64_t applied_index = asking.view.applied.index;
    asking.through_index = query->through_index == 0 ? applied_index : MIN(query->through_index, applied_index);
    struct msg_change *items = arena_alloc(arena, query->readers_count * sizeof(*items));
    uint32_t count = 0;
    for (; err == OK && count < query->readers_count && asking.bytes < asking.max_bytes; count++)
        err = answer_reader(&asking, &query->readers[count], &items[count], why);
    view_close(&asking.view);
    if (err == OK)
        *ret = (struct msg_changes){items, count, asking.bytes, applied_index};
    return err;
}

struct msg_position msg_change_during(const struct msg_change *change, struct msg_position given)
{
    if (change->edited_index > given.scan_index && !MUTANT(edit_goes_back)) {
        given.scan_seq = 0;
        given.scan_index = change->edited_index;
    }
    return given;
}
