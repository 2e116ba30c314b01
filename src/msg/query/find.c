/* SPDX-License-Identifier: Apache-2.0 */
/* Finds single messages by seq or by client_msg_no. This needs no extra index: the seq is part of a message's key, and
 * during the dedup window a dedup row maps the client_msg_no to the seq. A query calls a client_msg_no a `name`. */
#include <stdlib.h>
#include <string.h>

#include "msg/id_hashes.h"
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

/* A search among the messages of all senders. A dedup row cannot be looked up without knowing the sender. */
struct id_scan {
    struct picker *picker;
    struct bytes *names; /* sorted */
    uint32_t names_count;
    uint64_t wanted[(UINT16_MAX + 1) / 64]; /* a bit for the hash of each name */
    uint64_t count, max_count;              /* of the messages that it passes */
    uint64_t bytes, max_bytes;              /* of those that it reads */
};

/* The key is secret, so that a client cannot choose ids that collide. */
static uint16_t hash_of_id(const struct view *view, struct bytes id)
{
    return (uint16_t)(1 + hash64_of(id, view->msg->ids_key) % UINT16_MAX);
}

/* Makes the block know the seq `top`, and as many below it as the scan may still read. */
static enum err read_hashes(struct id_scan *scan, uint64_t top, struct id_block *block, struct why *why)
{
    struct view *view = scan->picker->view;
    bool is_above = block->known.end != 0 && top > block->known.end;
    const struct msg_page_query query = {.from_seq =
                                             is_above ? block->known.end + 1 : MAX(top - top % ID_BLOCK_SEQS, 1),
                                         .to_seq = top,
                                         .limit = ID_BLOCK_SEQS,
                                         .descending = true,
                                         .max_bytes = scan->max_bytes - scan->bytes};
    struct msg_page page = {0};
    struct arena arena;
    arena_init(&arena);
    /* Most searches end among the newest messages. One for an id that does not exist reads all the others. */
    store_spare_cache(top + MSG_SCAN_MAX < view->last_seq);
    enum err err = view_get_page(view, &query, &arena, &page, why);
    store_spare_cache(false);

    /* Join the page to what the block knows, if they touch. */
    uint64_t start = page.more ? page.next_seq + 1 : query.from_seq;
    if (is_above ? page.more : block->known.start != top + 1)
        *block = (struct id_block){.key = block->key};
    if (block->known.end == 0 || !is_above) {
        block->known.start = start;
        block->next_seq = start - 1;
    }
    block->known.end = MAX(block->known.end, top);
    for (const struct msg_message *one = page.messages; one != page.messages + page.messages_count; one++) {
        block->hashes[one->seq % ID_BLOCK_SEQS] = hash_of_id(view, one->body.client_msg_no);
        scan->bytes += message_bytes(&(struct row_message){.body = one->body});
    }
    if (page.more)
        scan->bytes = scan->max_bytes;
    arena_done(&arena);

    /* A deleted range can cover many blocks. */
    if (err == OK && page.messages_count == 0 && !is_above && block->next_seq != 0) {
        struct found_message found = {0};
        err = rows_find_at_or_before(view_rows(view), block->next_seq, &view->scratch, &found);
        err = err == OK || err == ERR_NOT_FOUND ? OK : view_fault(view, err, "a message", block->next_seq, why);
        block->next_seq = found.seq;
    }

    /* A hidden message may be shown again. After a read that would have waited, any row may be missing. */
    if (err == OK && page.hidden_count == 0 && !store_would_have_waited())
        id_hashes_put(view->msg->id_hashes, block);
    return err;
}

static enum err add_if_named(struct id_scan *scan, uint64_t seq, struct why *why)
{
    struct view *view = scan->picker->view;
    struct row_message row;
    enum err err = find_row(view, seq, &row, &(struct range){0}, why);
    if (err == ERR_SEQ_DELETED || err == ERR_SEQ_NOT_FOUND) /* since its hash was cached */
        return OK;
    if (err != OK)
        return err == ERR_NOT_FOUND ? view_fault(view, err, "a message", seq, why) : err;

    const struct bytes *name = &row.body.client_msg_no;
    scan->bytes += message_bytes(&row);
    if (name->len > 0 && !view_hides(view, &row) &&
        bsearch(name, scan->names, scan->names_count, sizeof(*scan->names), compare_names) != NULL)
        add_message(scan->picker, seq, &row);
    return OK;
}

/* Searches downwards from *top to the end of a block at most, and lowers *top to where the scan goes on; 0: nowhere. */
static enum err scan_block(struct id_scan *scan, uint64_t *top, struct why *why)
{
    struct view *view = scan->picker->view;
    struct id_block block;
    id_hashes_get(view->msg->id_hashes,
                  (struct id_block_key){view->heads_epoch, view->slot, view->row.number, *top / ID_BLOCK_SEQS}, &block);
    enum err err = *top < block.known.start || *top > block.known.end ? read_hashes(scan, *top, &block, why) : OK;

    uint64_t seq = *top;
    for (; err == OK && seq >= block.known.start && scan->count < scan->max_count && scan->picker->next_seq == 0;
         seq--) {
        uint16_t hash = block.hashes[seq % ID_BLOCK_SEQS];
        scan->count += hash != 0;
        if (scan->wanted[hash / 64] >> hash % 64 & 1)
            err = add_if_named(scan, seq, why);
    }
    scan->count++; /* so that blocks without messages count too */
    *top = seq >= block.known.start ? seq : block.next_seq;
    return err;
}

/* Adds the messages whose client_msg_no is in query->names, from query->number down (0: from the newest).
 *
 * query->page has hints, which are not sent to other nodes. With a `limit`, the step ends at the first block with a
 * match, or after about so many messages. `max_bytes` limits what it reads. */
static enum err pick_by_scan(struct picker *picker, const struct msg_query *query, struct why *why)
{
    struct view *view = picker->view;
    struct id_scan scan = {.picker = picker,
                           .names = arena_alloc(picker->arena, query->names_count * sizeof(*scan.names)),
                           .names_count = query->names_count,
                           .max_bytes = query->page.max_bytes != 0 ? query->page.max_bytes : MSG_SCAN_MAX_BYTES};
    for (uint32_t i = 0; i < query->names_count; i++) {
        uint16_t hash = hash_of_id(view, scan.names[i] = query->names[i]);
        scan.wanted[hash / 64] |= 1ull << hash % 64;
    }
    qsort(scan.names, scan.names_count, sizeof(*scan.names), compare_names); /* for bsearch */

    bool wants_one = query->page.limit != 0;
    scan.max_count = wants_one ? MIN(query->page.limit, MSG_SCAN_MAX) : MSG_SCAN_MAX;
    uint64_t top = query->number != 0 ? MIN(query->number, view->last_seq) : view->last_seq;
    enum err err = view_load_cutoffs(view, why);
    while (err == OK && view->first_seq != 0 && top >= view->first_seq && picker->next_seq == 0)
        if (scan.count >= scan.max_count || scan.bytes >= scan.max_bytes || (wants_one && picker->messages_count > 0))
            picker->next_seq = top;
        else
            err = scan_block(&scan, &top, why);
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
