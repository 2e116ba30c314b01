/* SPDX-License-Identifier: Apache-2.0 */
/* The sender of an install: reads a slot's rows from one snapshot of the store, chunk by chunk.
 *
 * Within an install, the same cursor always gives the same chunk. So after a broken connection, only the chunks that
 * were in transit are sent again. The cursor also counts the rows sent so far, for the END frame (wire/chunk.h).
 *
 * A full install sends the slot values, and then the families in the order of enum install_step, each in key order and
 * as it is stored. Iterators are closed at the end of each chunk. sender_delta.c produces the rows of a delta. */
#include <stdlib.h>
#include <string.h>

#include "msg/install/installing.h"
#include "store/jobs.h"

enum err sender_fault(const struct msg_install_sender *sender, enum err err, const char *what, struct why *why)
{
    if (err == ERR_NOT_FOUND)
        err = ERR_CORRUPT; /* this row must exist */
    return why_set(why, err, "cannot read the %s of slot %u for an install", what, sender->slot);
}

/* The index of ended jobs ascends by the log index of their last change (entry->number), so the last call leaves the
 * highest one in *changed_index. */
static bool note_last_job_change(void *changed_index, const struct job_entry *entry)
{
    *(uint64_t *)changed_index = entry->number;
    return true;
}

/* Sets the two log indexes with which the base of a delta is later compared. With a base below sender->first_base, no
 * delta is possible. With a base below sender->job_changed_index, the delta must send all user rows. */
static enum err load_delta_limits(struct msg_install_sender *sender, struct why *why)
{
    /* A delta needs all delete records after its base, so the base must not be below the floor. Nor may it be below the
     * last FORGET command. No row is left that could tell the receiver which channel to remove. */
    sender->first_base = MAX(sender->state.floor.index, sender->state.last_forget_index);

    /* Find the last change of any ended job, which may have removed user rows. */
    const struct job_range ended = jobs_changed_after(sender->first_base);
    enum err err = store_visit_jobs(sender->store, sender->snapshot, sender->slot, ended, note_last_job_change,
                                    &sender->job_changed_index);
    return err == OK ? OK : sender_fault(sender, err, "delete jobs", why);
}

enum err msg_install_sender_open(struct msg *msg, uint32_t slot, struct msg_install_sender **ret, struct why *why)
{
    struct msg_install_sender *sender = alloc_zero(sizeof(*sender));
    sender->store = msg->store;
    sender->slot = slot;
    sender->snapshot = store_snapshot_new(msg->store);
    store_value_init(&sender->value);

    enum err err = store_get_applied(sender->store, sender->snapshot, slot, &sender->applied);
    if (err != OK)
        sender_fault(sender, err, "applied index", why);
    else
        err = slot_read_state(sender->store, sender->snapshot, slot, &sender->state, why);
    if (err == OK)
        err = load_delta_limits(sender, why);

    if (err != OK) {
        msg_install_sender_close(sender);
        return err;
    }
    *ret = sender;
    return OK;
}

void msg_install_sender_close(struct msg_install_sender *sender)
{
    if (sender == NULL)
        return;
    store_snapshot_free(sender->store, sender->snapshot);
    store_value_done(&sender->value);
    buf_done(&sender->key);
    buf_done(&sender->row);
    free(sender->changes.starts);
    free(sender);
}

void msg_install_sender_info(const struct msg_install_sender *sender, struct msg_install_sender_info *ret)
{
    *ret = (struct msg_install_sender_info){.applied_index = sender->applied.index,
                                            .applied_term = sender->applied.term,
                                            .digest = sender->applied.digest,
                                            .floor = sender->state.floor.index};
}

enum err msg_install_sender_start(struct msg_install_sender *sender, enum msg_install_kind kind, uint64_t base,
                                  struct why *why)
{
    assert(sender->kind == 0); /* a sender is started only once */
    assert(kind == MSG_INSTALL_DELTA || kind == MSG_INSTALL_FULL);
    assert(kind == MSG_INSTALL_DELTA || base == 0);

    if (kind == MSG_INSTALL_DELTA && (base < sender->first_base || base > sender->applied.index)) {
        return why_set(why, ERR_CONFLICT,
                       "cannot make a delta of slot %u since %" PRIu64 ": deletes are known since %" PRIu64
                       ", the applied index is %" PRIu64,
                       sender->slot, base, sender->first_base, sender->applied.index);
    }

    sender->kind = kind;
    sender->base = base;
    return OK;
}

/* ---- rows into a chunk --------------------------------------------------------------------------- */
/* Returns what the sink writes for an encoded delete record; 0 for a damaged one, which the sink refuses. */
static uint64_t record_bytes(struct bytes key, struct bytes value)
{
    struct store_row row;
    struct buf memory = BUF_INIT;
    enum err err = store_row_decode(STORE_DELETE_LOG, key, value, &memory, &row);
    uint64_t ret = err == OK ? store_delete_record_bytes(&row.record) : 0;
    buf_done(&memory);
    return ret;
}

bool sender_add(struct chunk_writer *writer, enum store_family family, struct bytes key, struct bytes value)
{
    assert_in_tests(!writer->is_full); /* a smaller row must not overtake one that did not fit */
    const struct chunk_out *chunk = writer->chunk;
    struct chunk_row row = {(uint8_t)family, key, value};

    /* The first row of a chunk may exceed the limits. Otherwise a large row could never be sent. Besides the
     * writer's limits, the chunk format has its own, which chunk_out_add checks. */
    bool is_over_limit = chunk->head.rows.count >= writer->max_rows ||
                         chunk->rows.len + key.len + value.len > writer->max_bytes ||
                         writer->records_bytes >= INSTALL_BATCH_SOFT_BYTES;
    if (is_over_limit && !chunk_out_is_empty(chunk))
        writer->is_full = true;
    else
        writer->is_full = !chunk_out_add(writer->chunk, &row);
    if (writer->is_full)
        return false;

    if (family == STORE_DELETE_LOG)
        writer->records_bytes += record_bytes(key, value);
    writer->at.counts[family]++;
    return true;
}

bool sender_add_row(struct chunk_writer *writer, const struct store_row *row)
{
    struct msg_install_sender *sender = writer->sender;
    store_row_encode(row, &sender->key, &sender->row);
    return sender_add(writer, row->family, buf_bytes(&sender->key), buf_bytes(&sender->row));
}

enum err sender_add_values(struct chunk_writer *writer, struct why *why)
{
    const enum store_slot_key *keys = store_replicated_keys;
    struct msg_install_sender *sender = writer->sender;
    for (size_t i = 0; i < ARRAY_LEN(store_replicated_keys); i++) {
        /* The keys ascend, and the cursor has the last one that was sent. */
        if (keys[i] <= writer->at.number)
            continue;

        struct store_row row = {.family = STORE_SLOTS, .slot = sender->slot, .number = keys[i]};
        enum err err =
            store_get_slot_value(sender->store, sender->snapshot, sender->slot, keys[i], &sender->value, &row.small);
        if (err == ERR_NOT_FOUND)
            continue;
        if (err != OK)
            return sender_fault(sender, err, "values", why);

        if (!sender_add_row(writer, &row))
            return OK;
        writer->at.number = keys[i];
    }
    return OK;
}

/* Adds the rows of a family that come after the cursor's key, as they are stored, until the chunk is full. */
static enum err add_stored_rows(struct chunk_writer *writer, enum store_family family)
{
    struct msg_install_sender *sender = writer->sender;
    struct store_raw_range range = {
        .family = family, .slot = sender->slot, .after = bytes_of(writer->at.key, writer->at.key_len)};
    struct store_raw *raw = store_raw_open(sender->store, sender->snapshot, &range);
    while (store_raw_next(raw)) {
        if (!sender_add(writer, family, store_raw_key(raw), store_raw_value(raw)))
            break;
        cursor_set_key(&writer->at, store_raw_key(raw));
    }
    return store_raw_done(raw);
}

/* Runs a step of a full install that only copies the rows of one family. */
static enum err add_family(struct chunk_writer *writer, enum store_family family, struct why *why)
{
    assert(writer->sender->kind == MSG_INSTALL_FULL);
    assert(writer->at.step == step_of_family(family)); /* the sink expects this order */
    enum err err = add_stored_rows(writer, family);
    return err == OK ? OK : sender_fault(writer->sender, err, "rows", why);
}

/* Moves the cursor to the key of the message `seq`, which need not exist, so that the next row comes after it. */
static void move_cursor_to(struct chunk_writer *writer, struct channel channel, uint64_t seq)
{
    store_message_key(writer->sender->slot, channel, seq, &writer->sender->key);
    cursor_set_key(&writer->at, buf_bytes(&writer->sender->key));
}

/* Moves the cursor before the first message of the channel after `channel` (empty id: of the slot's first channel).
 * *ret_found: there is such a channel. */
static enum err skip_to_next_channel(struct chunk_writer *writer, struct channel channel, bool *ret_found,
                                     struct why *why)
{
    const struct msg_install_sender *sender = writer->sender;
    struct store_iter *iter =
        store_iter_channels(sender->store, sender->snapshot, sender->slot, CHANNEL_TYPE_ANY, BYTES_NONE, channel);
    *ret_found = store_iter_next(iter);
    if (*ret_found)
        move_cursor_to(writer, store_iter_channel(iter), /* seq */ 0);

    enum err err = store_iter_done(iter);
    return err == OK ? OK : sender_fault(sender, err, "channels", why);
}

/* Called when the iterator over the messages has met a damaged part of a table, right after the cursor. The rows of
 * deleted messages stay in the tables for a while, and damage in them loses nothing. So this looks at the seq after the
 * cursor:
 * - If it is deleted, moves the cursor past its deleted range.
 * - If the channel ends before it, moves the cursor to the next channel. *ret_has_more is false if there is none.
 * - Otherwise a message that must be sent is damaged, and the function fails.
 * After OK with *ret_has_more, the caller reads on from the new cursor. */
static enum err skip_harmless_damage(struct chunk_writer *writer, bool *ret_has_more, struct why *why)
{
    struct msg_install_sender *sender = writer->sender;
    struct channel channel = {0};
    uint64_t cursor_seq;
    struct row_deleted deleted_range;
    struct row_message row;

    /* The cursor has no key if no message was sent yet. `channel` then stays empty, so the next channel is the
     * first. */
    if (!store_message_key_parse(bytes_of(writer->at.key, writer->at.key_len), &channel, &cursor_seq))
        return skip_to_next_channel(writer, channel, ret_has_more, why);

    /* Seqs that were never used are stored as deleted ranges too (skipped.c), so this finds every gap in a channel. */
    enum err err = store_find_deleted_at_or_before(sender->store, sender->snapshot, sender->slot, channel,
                                                   cursor_seq + 1, &deleted_range);
    if (err != OK && err != ERR_NOT_FOUND)
        return sender_fault(sender, err, "deleted ranges", why);
    if (err == OK && deleted_range.end > cursor_seq) {
        move_cursor_to(writer, channel, deleted_range.end);
        *ret_has_more = true;
        return OK;
    }

    /* The next seq is not deleted, so look its message up directly. If there is none, the whole channel has been sent.
     * If the message exists or cannot be read, fail: the iterator cannot deliver it, and it must not be skipped. */
    err =
        store_get_message(sender->store, sender->snapshot, sender->slot, channel, cursor_seq + 1, &sender->value, &row);
    if (err == ERR_NOT_FOUND)
        return skip_to_next_channel(writer, channel, ret_has_more, why);
    return why_set(why, err == OK ? ERR_CORRUPT : err, "message %" PRIu64 " of a channel of type %u is damaged",
                   cursor_seq + 1, channel.type);
}

enum err sender_add_messages(struct chunk_writer *writer, struct why *why)
{
    bool has_more_rows = true;
    enum err err = add_stored_rows(writer, STORE_MESSAGES);

    /* skip_harmless_damage either moves the cursor forward, finds that no rows are left, or fails, so the loop ends. */
    while (err == ERR_CORRUPT && has_more_rows) {
        err = skip_harmless_damage(writer, &has_more_rows, why);
        if (err != OK)
            return err;
        if (has_more_rows)
            err = add_stored_rows(writer, STORE_MESSAGES);
    }
    return err == OK ? OK : sender_fault(writer->sender, err, "messages", why);
}

/* Adds the rows of the cursor's step, until the step ends or the chunk is full. */
static enum err add_rows_of_step(struct chunk_writer *writer, struct why *why)
{
    switch ((enum install_step)writer->at.step) {
    case STEP_VALUES:
        return sender_add_values(writer, why);
    case STEP_MESSAGES: /* from here on, the steps of a full install */
        return sender_add_messages(writer, why);
    case STEP_CHANNELS:
        return add_family(writer, STORE_CHANNELS, why);
    case STEP_DELETED:
        return add_family(writer, STORE_DELETED, why);
    case STEP_DELETE_LOG:
        return add_family(writer, STORE_DELETE_LOG, why);
    case STEP_DEDUP:
        return add_family(writer, STORE_DEDUP, why);
    case STEP_USERS:
        return add_family(writer, STORE_USERS, why);
    case STEP_RECORDS: /* from here on, the steps of a delta */
        return sender_add_records(writer, why);
    case STEP_CHANGES:
        return sender_add_changes(writer, why);
    case STEP_CHANGED_USERS:
        return sender_add_changed_users(writer, why);
    case STEP_DONE:
        break;
    }
    return OK;
}

/* Moves the cursor to the beginning of the next step. */
static void enter_next_step(struct install_cursor *at)
{
    assert(at->step != STEP_DONE);
    bool is_last = at->step == STEP_USERS || at->step == STEP_CHANGED_USERS;
    if (is_last)
        at->step = STEP_DONE;
    else if (at->step == STEP_VALUES && at->kind == MSG_INSTALL_DELTA)
        at->step = STEP_RECORDS;
    else
        at->step++;

    at->part = 0;
    at->number = at->generation = 0;
    at->id_len = at->key_len = 0;
}

/* Decodes a cursor, and checks that it belongs to this sender. Empty bytes give the cursor of the beginning. */
static enum err read_cursor(const struct msg_install_sender *sender, struct bytes bytes, struct install_cursor *ret,
                            struct why *why)
{
    if (bytes.len == 0) {
        memset(ret, 0, sizeof(*ret));
        ret->kind = (uint8_t)sender->kind;
        ret->step = STEP_VALUES;
        ret->base = sender->base;
        ret->target = sender->applied.index;
        return OK;
    }

    enum err err = cursor_decode(bytes, ret, why);
    if (err != OK)
        return err;
    if (ret->kind != sender->kind || ret->base != sender->base || ret->target != sender->applied.index)
        return why_set(why, ERR_BAD_FORMAT, "the cursor belongs to another install of slot %u", sender->slot);
    return OK;
}

enum err msg_install_sender_next(struct msg_install_sender *sender, struct bytes cursor, uint32_t max_rows,
                                 size_t max_bytes, struct chunk_out *chunk, struct buf *ret_cursor, bool *ret_done,
                                 struct why *why)
{
    assert(sender->kind != 0); /* msg_install_sender_start was called */
    struct chunk_writer writer;
    enum err err = read_cursor(sender, cursor, &writer.at, why);
    if (err != OK)
        return err;

    writer.sender = sender;
    writer.chunk = chunk;
    writer.max_rows = max_rows != 0 ? max_rows : WIRE_CHUNK_ROWS_MAX;
    writer.max_bytes = max_bytes != 0 ? max_bytes : WIRE_CHUNK_SOFT_BYTES;
    writer.records_bytes = 0;
    writer.is_full = false;

    /* A step that returns without filling the chunk has sent all its rows. */
    while (err == OK && !writer.is_full && writer.at.step != STEP_DONE) {
        err = add_rows_of_step(&writer, why);
        if (err == OK && !writer.is_full)
            enter_next_step(&writer.at);
    }
    if (err != OK)
        return err;

    cursor_encode(&writer.at, ret_cursor);
    *ret_done = writer.at.step == STEP_DONE;
    assert_in_tests(*ret_done || !chunk_out_is_empty(chunk));
    return OK;
}

enum err msg_install_sender_end(const struct msg_install_sender *sender, struct bytes cursor, struct chunk_end *ret,
                                struct why *why)
{
    struct install_cursor at;
    enum err err = read_cursor(sender, cursor, &at, why);
    if (err != OK)
        return err;
    if (at.step != STEP_DONE)
        return why_set(why, ERR_BAD_FORMAT, "this install of slot %u is not complete", sender->slot);

    ret->target = (struct raft_pos){.term = sender->applied.term, .index = sender->applied.index};
    ret->digest = sender->applied.digest;
    memset(ret->counts, 0, sizeof(ret->counts));
    memcpy(ret->counts, at.counts, sizeof(at.counts));
    ret->counts_count = STORE_FAMILIES;
    return OK;
}
