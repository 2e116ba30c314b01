/* SPDX-License-Identifier: Apache-2.0 */
/* Finds single messages by seq or by client_msg_no. This needs no extra index: the seq is part of a message's key, and
 * during the dedup window a dedup row maps the client_msg_no to the seq. A query calls a client_msg_no a `name`. */
#include <stdlib.h>
#include <string.h>

#include "msg/query/view.h"

/* Reads the message row of seq. The view's bounds need not be loaded.
 * Errors: ERR_SEQ_NOT_FOUND  seq is 0 or was skipped, or the channel does not exist
 *         ERR_SEQ_DELETED    *ret_deleted_range is the deleted range that contains seq
 *         ERR_NOT_FOUND      seq has no row and is not deleted: it is above the last seq, or its row is lost */
static enum err find_row(struct view *view, uint64_t seq, struct row_message *ret, struct range *ret_deleted_range,
                         struct why *why)
{
    if (seq == 0 || !view->exists)
        return ERR_SEQ_NOT_FOUND;

    bool is_deleted;
    enum err err = view_find_deleted_range(view, seq, &is_deleted, ret_deleted_range, why);
    if (err != OK)
        return err;
    if (is_deleted) {
        bool is_skipped = skipped_in(view->row.skipped, (struct range){seq, seq}) > 0;
        return is_skipped ? ERR_SEQ_NOT_FOUND : ERR_SEQ_DELETED;
    }

    err = store_get_message(view->store, view->snapshot, view->slot, view->channel, seq, &view->scratch, ret);
    return err == OK || err == ERR_NOT_FOUND ? err : view_fault(view, err, "a message", seq, why);
}

/* Finds the log index of the delete that removed seq; 0: its record was removed. */
static enum err find_delete_index(struct view *view, uint64_t seq, struct range deleted_range, uint64_t *ret_index,
                                  struct why *why)
{
    enum err err =
        store_find_delete_of(view->store, view->snapshot, view->slot, view->channel, seq, deleted_range, ret_index);
    if (err == OK)
        return OK;
    *ret_index = 0;
    return err == ERR_NOT_FOUND ? OK : view_fault(view, err, "the delete log", seq, why);
}

static void explain_unused_seq(const struct view *view, uint64_t seq, struct why *why)
{
    if (skipped_in(view->row.skipped, (struct range){seq, seq}) > 0)
        why_set(why, ERR_SEQ_NOT_FOUND, "seq %" PRIu64 " was skipped by a restore, or belongs to a forgotten channel",
                seq);
    else
        why_set(why, ERR_SEQ_NOT_FOUND, "seq %" PRIu64 " is above the last seq, %" PRIu64, seq, view->last_seq);
}

enum err msg_get_message(struct msg *msg, struct channel channel, uint64_t seq, struct hiding hiding,
                         struct arena *arena, struct msg_message *ret, uint64_t *ret_delete_index,
                         uint64_t *ret_applied_index, struct why *why)
{
    struct view view;
    enum err err = view_open_row(msg, channel, &view, why);
    if (err != OK)
        return err;

    struct row_message row;
    struct range deleted_range = {0};
    uint64_t delete_index = 0;
    view_set_hiding(&view, hiding);
    err = view_load_cutoffs(&view, why);
    if (err == OK)
        err = find_row(&view, seq, &row, &deleted_range, why);
    if (err == ERR_NOT_FOUND) {
        /* The seq has no row, and is not deleted. Above the last seq, that only means that it is not used yet
         * (ERR_SEQ_NOT_FOUND). Otherwise the store has lost the row. */
        err = view_load_bounds(&view, why);
        if (err == OK)
            err = seq > view.last_seq ? ERR_SEQ_NOT_FOUND : view_fault(&view, ERR_CORRUPT, "a message", seq, why);
    }

    if (err == OK && view_hides(&view, &row)) {
        err = why_set(why, ERR_SEQ_DELETED, "seq %" PRIu64 " has expired", seq);
    } else if (err == OK) {
        message_copy(arena, seq, &row, ret);
    } else if (err == ERR_SEQ_DELETED) {
        err = find_delete_index(&view, seq, deleted_range, &delete_index, why);
        if (err == OK)
            err = why_set(why, ERR_SEQ_DELETED, "seq %" PRIu64 " was deleted", seq);
    } else if (err == ERR_SEQ_NOT_FOUND) {
        explain_unused_seq(&view, seq, why);
    }

    if (ret_delete_index != NULL)
        *ret_delete_index = delete_index;
    if (ret_applied_index != NULL)
        *ret_applied_index = view.applied.index;
    view_close(&view);
    return err;
}

/* ---- by several seqs ---------------------------------------------------------------------- */
/* The answer so far. */
struct picker {
    struct view *view;
    struct arena *arena;
    struct msg_message *messages;
    uint32_t messages_count, messages_capacity;
    uint64_t bytes;
    struct deleted_ranges deleted_ranges; /* reads the channel's deleted ranges; opened at the first use */
    struct ranges deleted_seqs;           /* the requested seqs that are deleted */
    uint64_t next_seq;                    /* 0 until the answer is full; then the seq at which the next answer starts */
    struct range hidden;                  /* as in struct msg_page */
};

/* Adds a message to the answer. If the answer is full, sets next_seq instead. The first message fits at any size. */
static void add_message(struct picker *picker, uint64_t seq, const struct row_message *row)
{
    uint64_t bytes = message_bytes(row);
    if (picker->messages_count > 0 && picker->bytes + bytes > MSG_PAGE_MAX_BYTES) {
        picker->next_seq = seq;
        return;
    }

    if (picker->messages_count == picker->messages_capacity) {
        picker->messages = arena_grow(picker->arena, picker->messages, picker->messages_count,
                                      &picker->messages_capacity, sizeof(*picker->messages));
    }
    picker->bytes += bytes;
    message_copy(picker->arena, seq, row, &picker->messages[picker->messages_count++]);
}

/* Fills *ret with what the picker has collected. The deleted seqs are copied to the arena, because the picker owns
 * them. */
static void picker_fill_page(const struct picker *picker, struct msg_page *ret)
{
    struct range *deleted = NULL;
    if (picker->deleted_seqs.count != 0) {
        deleted = arena_alloc(picker->arena, picker->deleted_seqs.count * sizeof(*deleted));
        memcpy(deleted, picker->deleted_seqs.items, picker->deleted_seqs.count * sizeof(*deleted));
    }

    *ret = (struct msg_page){
        .messages = picker->messages,
        .messages_count = picker->messages_count,
        .deleted = deleted,
        .deleted_count = (uint32_t)picker->deleted_seqs.count,
        .first_seq = picker->view->first_seq,
        .last_seq = picker->view->last_seq,
        .more = picker->next_seq != 0,
        .next_seq = picker->next_seq,
        .applied_index = picker->view->applied.index,
        .hidden = picker->hidden,
    };
}

/* Adds the message with this seq to the answer, or lists the seq as deleted. A seq that never had a message is left
 * out. Call it with ascending seqs. */
static enum err pick_seq(struct picker *picker, uint64_t seq, struct why *why)
{
    struct view *view = picker->view;
    struct row_message row;
    if (seq == 0 || seq > view->last_seq)
        return OK;

    /* The seqs ascend, so one pass over the deleted ranges serves all of them. */
    if (picker->deleted_ranges.iter == NULL)
        deleted_ranges_open(&picker->deleted_ranges, view_rows(view), (struct range){seq, view->last_seq});
    if (deleted_ranges_has(&picker->deleted_ranges, seq)) {
        bool is_skipped = skipped_in(view->row.skipped, (struct range){seq, seq}) != 0;
        if (!is_skipped)
            ranges_add(&picker->deleted_seqs, seq, seq);
        return OK;
    }

    enum err err = view_load_cutoffs(view, why);
    if (err != OK)
        return err;
    err = store_get_message(view->store, view->snapshot, view->slot, view->channel, seq, &view->scratch, &row);
    if (err != OK)
        return view_fault(view, err, "a message", seq, why);

    if (!view_hides(view, &row)) {
        add_message(picker, seq, &row);
        return OK;
    }
    ranges_add(&picker->deleted_seqs, seq, seq);
    if (view_may_show_again(view))
        msg_note_hidden(&picker->hidden, (struct range){seq, seq});
    return OK;
}

static void picker_init(struct picker *picker, struct view *view, struct arena *arena)
{
    *picker = (struct picker){.view = view, .arena = arena};
    ranges_init(&picker->deleted_seqs);
}

/* Frees the picker, and fills *ret if err is OK. Returns the first error. */
static enum err picker_end(struct picker *picker, enum err err, struct msg_page *ret, struct why *why)
{
    enum err ranges_err = deleted_ranges_close(&picker->deleted_ranges);
    if (err == OK && ranges_err != OK)
        err = view_fault(picker->view, ranges_err, "deleted ranges", /* seq: unknown */ 1, why);
    if (err == OK)
        picker_fill_page(picker, ret);
    ranges_done(&picker->deleted_seqs);
    return err;
}

enum err msg_get_seqs(struct msg *msg, const struct msg_query *query, struct arena *arena, struct msg_page *ret,
                      struct why *why)
{
    struct view view;
    enum err err = view_open(msg, query->channel, &view, why);
    if (err != OK)
        return err;

    /* Sort a copy of the seqs, because pick_seq needs them in ascending order. */
    uint32_t count = query->seqs_count;
    uint64_t *sorted_seqs = arena_alloc(arena, count * sizeof(*sorted_seqs));
    if (count != 0) {
        memcpy(sorted_seqs, query->seqs, count * sizeof(*sorted_seqs));
        qsort(sorted_seqs, count, sizeof(*sorted_seqs), compare_u64s);
    }

    struct picker picker;
    view_set_hiding(&view, query->hiding);
    picker_init(&picker, &view, arena);
    for (uint32_t i = 0; err == OK && i < count && picker.next_seq == 0; i++) {
        bool is_repeated = i > 0 && sorted_seqs[i] == sorted_seqs[i - 1];

        /* The client already has the seqs below query->number. */
        if (sorted_seqs[i] >= query->number && !is_repeated)
            err = pick_seq(&picker, sorted_seqs[i], why);
    }

    err = picker_end(&picker, err, ret, why);
    view_close(&view);
    return err;
}

/* ---- by client_msg_no -------------------------------------------------------------------------- */
/* Adds the messages that query->from_uid has sent with the client_msg_no query->names[0]. A query with a sender has
 * only this one name. Each generation can have one dedup row for this pair, which gives the seq of a message. */
static enum err pick_from_dedup(struct picker *picker, const struct msg_query *query, struct why *why)
{
    struct view *view = picker->view;
    struct slot_state state;
    struct hash128 id = row_dedup_id(view->channel, query->from_uid, query->names[0]);
    enum err err = slot_read_state(view->store, view->snapshot, view->slot, &state, why);

    /* The oldest generation comes first, so the seqs ascend, as pick_seq requires. */
    for (uint32_t i = 0; err == OK && i < state.generations_count && picker->next_seq == 0; i++) {
        struct row_dedup row;
        err =
            store_get_dedup(view->store, view->snapshot, view->slot, state.generations[i].id, view->channel, id, &row);
        if (err == OK && row.seq >= query->number)
            err = pick_seq(picker, row.seq, why);
        else if (err == ERR_NOT_FOUND)
            err = OK;
        else if (err != OK)
            err = view_fault(view, err, "a dedup row", /* seq: unknown */ 0, why);
    }
    return err;
}

static int compare_names(const void *left, const void *right)
{
    return bytes_compare(*(const struct bytes *)left, *(const struct bytes *)right);
}

/* Adds the messages of any sender whose client_msg_no is in query->names. A dedup row cannot be looked up without
 * knowing the sender, so this reads the messages of the channel instead, the newest first. query->page.limit can
 * make the step shorter; it is only a hint, which is not sent to other nodes. */
static enum err pick_by_scan(struct picker *picker, const struct msg_query *query, struct why *why)
{
    struct view *view = picker->view;
    struct bytes *sorted_names = arena_alloc(picker->arena, query->names_count * sizeof(*sorted_names));
    memcpy(sorted_names, query->names, query->names_count * sizeof(*sorted_names));
    qsort(sorted_names, query->names_count, sizeof(*sorted_names), compare_names); /* for bsearch */

    /* Read one page of messages, down from query->number, where the previous answer has stopped (0: from the
     * newest). The page has its own arena, because only the matches are kept. */
    uint32_t limit = query->page.limit != 0 ? MIN(query->page.limit, MSG_SCAN_MAX) : MSG_SCAN_MAX;
    const struct msg_page_query page_query = {
        .to_seq = query->number, .limit = limit, .descending = true, .max_bytes = MSG_SCAN_MAX_BYTES};
    struct msg_page page = {0};
    struct arena page_arena;
    arena_init(&page_arena);
    /* Most searches end among the newest messages. One for an id that does not exist reads all the others. */
    store_spare_cache(query->number != 0 && view->last_seq > MSG_SCAN_MAX &&
                      query->number < view->last_seq - MSG_SCAN_MAX);
    enum err err = view_get_page(view, &page_query, &page_arena, &page, why);
    store_spare_cache(false);

    /* Keep the matches. */
    for (uint32_t i = 0; i < page.messages_count && picker->next_seq == 0; i++) {
        const struct msg_message *message = &page.messages[i];
        const struct bytes *name = &message->body.client_msg_no;
        if (name->len == 0 ||
            bsearch(name, sorted_names, query->names_count, sizeof(*sorted_names), compare_names) == NULL)
            continue;

        const struct row_message row = {
            .message_id = message->message_id, .timestamp_ms = message->timestamp_ms, .body = message->body};
        add_message(picker, message->seq, &row);
    }
    arena_done(&page_arena);

    /* If the answer had room for all matches, the next query continues where the page has ended. */
    if (picker->next_seq == 0)
        picker->next_seq = page.next_seq;
    reverse_messages(picker->messages, picker->messages_count); /* the answer ascends */
    return err;
}

enum err msg_find_client_msg_no(struct msg *msg, const struct msg_query *query, struct arena *arena,
                                struct msg_page *ret, struct why *why)
{
    struct view view;
    enum err err = view_open(msg, query->channel, &view, why);
    if (err != OK)
        return err;

    struct picker picker;
    view_set_hiding(&view, query->hiding);
    picker_init(&picker, &view, arena);
    if (query->names_count != 0)
        err = query->from_uid.len != 0 ? pick_from_dedup(&picker, query, why) : pick_by_scan(&picker, query, why);
    err = picker_end(&picker, err, ret, why);
    view_close(&view);
    return err;
}
