/* SPDX-License-Identifier: Apache-2.0 */
/* The sending side of an install: reads the rows from one snapshot.
 *
 * A chunk depends only on the snapshot, the kind, the base and the cursor. Requesting it again gives the same
 * chunk, so a broken link costs only the chunks that were in transit. The cursor also has the number of rows
 * sent so far, which the END frame repeats.
 *
 * A full install sends the values of the slot, then messages, channels, deleted intervals, delete records,
 * dedup rows and rows of users, each in key order and as they are stored. Reading a row checks its CRC. source_delta.c has the
 * delta. Iterators are closed at the end of each chunk.
 *
 * A deleted message may still be in a damaged table. A full install continues after it. */
#include <stdlib.h>
#include <string.h>

#include "msg/install/installing.h"
#include "msg/apply/users.h"

enum err source_fault(const struct msg_source *source, enum err err, const char *what, struct why *why)
{
    if (err == ERR_NOT_FOUND)
        err = ERR_CORRUPT; /* this row must exist */
    return why_set(why, err, "cannot read the %s of slot %u for an install", what, source->slot);
}

/* A receiver removes the channels of a user whose deletion has ended, if it has the beginning of the job: nothing else
 * has the name. */
static enum err find_first_base(struct msg_source *source, struct why *why)
{
    /* No row says which channel was forgotten. */
    source->first_base = MAX(source->state.floor, MUTANT(delta_across_forget) ? 0 : source->state.forgotten);
    struct store_iter *iter = store_iter_user_deletions(source->store, source->snapshot, source->slot);
    while (store_iter_next(iter) && !MUTANT(delta_of_unknown_users)) {
        const struct row_user_deletion *row = store_iter_user_deletion(iter);
        if (row->state == USER_DELETION_DONE && row->log_index > source->first_base)
            source->first_base = row->log_index;
    }
    enum err err = store_iter_done(iter);
    return err == OK ? OK : source_fault(source, err, "user deletions", why);
}

enum err msg_source_open(struct msg *msg, uint32_t slot, struct msg_source **ret, struct why *why)
{
    struct msg_source *source = alloc_zero(sizeof(*source));
    source->store = msg->store;
    source->slot = slot;
    source->snapshot = store_snapshot_new(msg->store);
    store_value_init(&source->value);
    enum err err = store_get_applied(source->store, source->snapshot, slot, &source->applied);
    if (err != OK)
        source_fault(source, err, "applied index", why);
    else
        err = slot_read_state(source->store, source->snapshot, slot, &source->state, why);
    if (err == OK)
        err = find_first_base(source, why);
    if (err != OK) {
        msg_source_close(source);
        return err;
    }
    *ret = source;
    return OK;
}

void msg_source_close(struct msg_source *source)
{
    if (source == NULL)
        return;
    store_snapshot_free(source->store, source->snapshot);
    store_value_done(&source->value);
    buf_done(&source->key);
    buf_done(&source->row);
    free(source->changes.starts);
    free(source);
}

void msg_source_info(const struct msg_source *source, struct msg_source_info *ret)
{
    *ret = (struct msg_source_info){.applied_index = source->applied.index,
                                    .applied_term = source->applied.term,
                                    .digest = source->applied.digest,
                                    .floor = source->state.floor};
}

enum err msg_source_start(struct msg_source *source, enum msg_install_kind kind, uint64_t base, struct why *why)
{
    assert(source->kind == 0);
    assert(kind == MSG_INSTALL_DELTA || (kind == MSG_INSTALL_FULL && base == 0));
    if (kind == MSG_INSTALL_DELTA && (base < source->first_base || base > source->applied.index)) {
        return why_set(why, ERR_CONFLICT,
                       "cannot make a delta of slot %u since %" PRIu64 ": deletes are known since %" PRIu64
                       ", the applied index is %" PRIu64,
                       source->slot, base, source->first_base, source->applied.index);
    }
    source->kind = kind;
    source->base = base;
    return OK;
}

/* ---- rows into a chunk --------------------------------------------------------------------------- */
bool feed_add(struct feed *feed, enum store_family family, struct bytes key, struct bytes value)
{
    const struct chunk_out *chunk = feed->chunk;
    struct chunk_row row = {(uint8_t)family, key, value};
    if (!chunk_out_is_empty(chunk) &&
        (chunk->head.rows.count >= feed->max_rows || chunk->rows.len + key.len + value.len > feed->max_bytes)) {
        feed->is_full = true;
    } else {
        feed->is_full = !chunk_out_add(feed->chunk, &row);
    }
    if (!feed->is_full)
        feed->at.counts[family]++;
    return !feed->is_full;
}

bool feed_add_row(struct feed *feed, const struct store_row *row)
{
    struct msg_source *source = feed->source;
    store_row_encode(row, &source->key, &source->row);
    return feed_add(feed, row->family, buf_bytes(&source->key), buf_bytes(&source->row));
}

static enum err feed_values(struct feed *feed, struct why *why)
{
    const enum store_slot_key *keys = store_replicated_keys;
    struct msg_source *source = feed->source;
    for (size_t i = 0; i < ARRAY_LEN(store_replicated_keys); i++) {
        if (keys[i] <= feed->at.number)
            continue;
        struct store_row row = {.family = STORE_SLOTS, .slot = source->slot, .number = keys[i]};
        enum err err =
            store_get_slot_value(source->store, source->snapshot, source->slot, keys[i], &source->value, &row.small);
        if (err == ERR_NOT_FOUND)
            continue;
        if (err != OK)
            return source_fault(source, err, "small values", why);
        if (!feed_add_row(feed, &row))
            return OK;
        feed->at.number = keys[i];
    }
    return OK;
}

static enum err feed_rows(struct feed *feed, enum store_family family)
{
    struct msg_source *source = feed->source;
    struct store_raw_range range = {
        .family = family, .slot = source->slot, .after = bytes_of(feed->at.key, feed->at.key_len)};
    struct store_raw *raw = store_raw_open(source->store, source->snapshot, &range);
    while (store_raw_next(raw) && feed_add(feed, family, store_raw_key(raw), store_raw_value(raw)))
        cursor_set_key(&feed->at, store_raw_key(raw));
    return store_raw_done(raw);
}

static enum err feed_family(struct feed *feed, enum store_family family, struct why *why)
{
    enum err err = feed_rows(feed, family);
    return err == OK ? OK : source_fault(feed->source, err, "rows", why);
}

static void skip_to(struct feed *feed, struct channel channel, uint64_t seq)
{
    store_message_key(feed->source->slot, channel, seq, &feed->source->key);
    cursor_set_key(&feed->at, buf_bytes(&feed->source->key));
}

/* Moves the cursor before the first message of the next channel. *ret_found: there is one. */
static enum err skip_channel(struct feed *feed, struct channel channel, bool *ret_found)
{
    const struct msg_source *source = feed->source;
    struct store_iter *iter =
        store_iter_channels(source->store, source->snapshot, source->slot, -1, BYTES_NONE, channel);
    *ret_found = store_iter_next(iter);
    if (*ret_found)
        skip_to(feed, store_iter_channel(iter), 0);
    return store_iter_done(iter);
}

/* The row after the cursor is damaged. Moves the cursor if that message was deleted, or if its channel has no more. */
static enum err skip_deleted(struct feed *feed, bool *ret_found, struct why *why)
{
    struct msg_source *source = feed->source;
    struct channel channel = {0};
    uint64_t seq;
    struct row_deleted interval;
    struct row_message row;
    if (!store_message_key_parse(bytes_of(feed->at.key, feed->at.key_len), &channel, &seq))
        return skip_channel(feed, channel, ret_found); /* to the first one */
    enum err err =
        store_find_deleted_before(source->store, source->snapshot, source->slot, channel, seq + 1, &interval);
    if (err == OK && interval.end > seq) {
        skip_to(feed, channel, interval.end);
        *ret_found = true;
        return OK;
    }
    err = store_get_message(source->store, source->snapshot, source->slot, channel, seq + 1, &source->value, &row);
    if (err == ERR_NOT_FOUND)
        return skip_channel(feed, channel, ret_found);
    return why_set(why, err == OK ? ERR_CORRUPT : err, "message %" PRIu64 " of channel %u/%.*s is damaged", seq + 1,
                   channel.type, (int)channel.id.len, (const char *)channel.id.data);
}

static enum err feed_messages(struct feed *feed, struct why *why)
{
    bool is_found = true;
    enum err err = feed_rows(feed, STORE_MESSAGES);
    while (err == ERR_CORRUPT && is_found) {
        err = skip_deleted(feed, &is_found, why);
        if (err != OK)
            return err;
        if (is_found)
            err = feed_rows(feed, STORE_MESSAGES);
    }
    return err == OK ? OK : source_fault(feed->source, err, "messages", why);
}

/* Adds each edited message as a row without a body. The cursor has keys of the index of edited messages. */
static enum err feed_edits(struct feed *feed, struct why *why)
{
    struct msg_source *source = feed->source;
    struct store_raw_range range = {STORE_DELETE_LOG, source->slot, .of_edits = true,
                                    .after = bytes_of(feed->at.key, feed->at.key_len)};
    struct store_raw *raw = store_raw_open(source->store, source->snapshot, &range);
    enum err err = OK;
    while (err == OK && !feed->is_full && store_raw_next(raw)) {
        struct store_row row;
        err = store_edit_decode(source->slot, store_raw_key(raw), store_raw_value(raw), &row);
        row.message.edit.excess = (struct totals){0};
        if (err == OK && feed_add_row(feed, &row))
            cursor_set_key(&feed->at, store_raw_key(raw));
    }
    enum err done = store_raw_done(raw);
    return err == OK && done == OK ? OK : source_fault(source, err != OK ? err : done, "edits", why);
}

static enum err feed_step(struct feed *feed, struct why *why)
{
    switch ((enum install_step)feed->at.step) {
    case STEP_VALUES:
        return feed_values(feed, why);
    case STEP_MESSAGES:
        return feed->source->omits_messages ? feed_edits(feed, why) : feed_messages(feed, why);
    case STEP_CHANNELS:
        return feed_family(feed, STORE_CHANNELS, why);
    case STEP_DELETED:
        return feed_family(feed, STORE_DELETED, why);
    case STEP_DELETE_LOG:
        return feed_family(feed, STORE_DELETE_LOG, why);
    case STEP_DEDUP:
        return feed_family(feed, STORE_DEDUP, why);
    case STEP_USERS:
        return feed_family(feed, STORE_USERS, why);
    case STEP_RECORDS:
        return feed_records(feed, why);
    case STEP_CHANGES:
        return feed_changes(feed, why);
    case STEP_CHANGED_USERS:
        return feed_changed_users(feed, why);
    case STEP_DONE:
        break;
    }
    return OK;
}

static void leave_step(struct install_cursor *at)
{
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

static enum err read_cursor(const struct msg_source *source, struct bytes bytes, struct install_cursor *ret,
                            struct why *why)
{
    if (bytes.len == 0) {
        memset(ret, 0, sizeof(*ret));
        ret->kind = (uint8_t)source->kind;
        ret->step = STEP_VALUES;
        ret->base = source->base;
        ret->target = source->applied.index;
        return OK;
    }
    enum err err = cursor_decode(bytes, ret, why);
    if (err != OK)
        return err;
    if (ret->kind != source->kind || ret->base != source->base || ret->target != source->applied.index)
        return why_set(why, ERR_BAD_FORMAT, "the cursor belongs to another install of slot %u", source->slot);
    return OK;
}

enum err msg_source_next(struct msg_source *source, struct bytes cursor, uint32_t max_rows, size_t max_bytes,
                         struct chunk_out *chunk, struct buf *ret_cursor, bool *ret_done, struct why *why)
{
    assert(source->kind != 0);
    struct feed feed;
    enum err err = read_cursor(source, cursor, &feed.at, why);
    if (err != OK)
        return err;
    feed.source = source;
    feed.chunk = chunk;
    feed.max_rows = max_rows != 0 ? max_rows : WIRE_CHUNK_ROWS_MAX;
    feed.max_bytes = max_bytes != 0 ? max_bytes : WIRE_CHUNK_SOFT_BYTES;
    feed.is_full = false;
    while (err == OK && !feed.is_full && feed.at.step != STEP_DONE) {
        err = feed_step(&feed, why);
        if (err == OK && !feed.is_full)
            leave_step(&feed.at);
    }
    if (err != OK)
        return err;
    cursor_encode(&feed.at, ret_cursor);
    *ret_done = feed.at.step == STEP_DONE;
    return OK;
}

enum err msg_source_end(const struct msg_source *source, struct bytes cursor, struct chunk_end *ret, struct why *why)
{
    struct install_cursor at;
    enum err err = read_cursor(source, cursor, &at, why);
    if (err != OK)
        return err;
    if (at.step != STEP_DONE)
        return why_set(why, ERR_BAD_FORMAT, "this install of slot %u is not complete", source->slot);
    ret->target = (struct raft_pos){.term = source->applied.term, .index = source->applied.index};
    ret->digest = source->applied.digest;
    memset(ret->counts, 0, sizeof(ret->counts));
    memcpy(ret->counts, at.counts, sizeof(at.counts));
    ret->counts_count = STORE_FAMILIES;
    return OK;
}
