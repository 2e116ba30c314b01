/* SPDX-License-Identifier: Apache-2.0 */
/* The receiving side of an install: writes the rows.
 *
 * Each batch of rows also has the progress of the sink (sink_state.c), so rows, digest and cursor match after a
 * crash. For a full install, the first batch removes the whole state of the slot. Rows then arrive in key order,
 * and their hashes are added up. A delta changes existing rows (sink_delta.c).
 *
 * The install is complete only if the cursor is at its end and the target, the number of rows, the digest and the
 * counts in STATE all match. Only then does a batch set the applied index and remove the INSTALLING marker. Until then
 * the applied index is 0 (full) or the old one (delta). */
#include <string.h>

#include "msg/install/installing.h"
#include "store/jobs.h"
#include "store/ttl.h"

enum err sink_fault(const struct msg_sink *sink, enum err err, const char *what, struct why *why)
{
    return why_set(why, err, "cannot read the %s of slot %u in an install", what, sink->slot);
}

void sink_add(struct msg_sink *sink, struct hash128 hash)
{
    sink->run.digest = hash128_add(sink->run.digest, hash);
}

void sink_sub(struct msg_sink *sink, struct hash128 hash)
{
    sink->run.digest = hash128_sub(sink->run.digest, hash);
}

/* ---- rows ------------------------------------------------------------------------------------------ */
enum err sink_write(struct msg_sink *sink, struct why *why)
{
    sink_channel_leave(sink); /* an open iterator would not see the rows of this batch */
    sink->has_changed = sink->has_changed || store_batch_count(sink->batch) > 0;
    sink->has_deleted_ranges = false;

    sink_put_state(sink, sink->batch);
    enum err err = store_write(sink->store, sink->batch, false, why);
    if (err == OK)
        sink->saved = sink->run;
    return err;
}

struct generation *sink_find_generation(struct msg_sink *sink, uint64_t id)
{
    struct slot_state *state = &sink->run.state;
    for (uint32_t i = 0; i < state->generations_count; i++)
        if (state->generations[i].id == id)
            return &state->generations[i];
    return NULL;
}

enum err sink_set_generations(struct msg_sink *sink, struct bytes value, struct why *why)
{
    struct slot_state fresh = {0};
    enum err err = slot_decode_generations(sink->slot, value, &fresh, why);
    if (err != OK)
        return err;

    /* The value does not have the counts and digests. They come from the rows that this replica has. */
    for (uint32_t i = 0; i < fresh.generations_count; i++) {
        const struct generation *own = sink_find_generation(sink, fresh.generations[i].id);
        if (own != NULL) {
            fresh.generations[i].rows = own->rows;
            fresh.generations[i].digest = own->digest;
        }
    }

    struct slot_state *state = &sink->run.state;
    memcpy(state->generations, fresh.generations, sizeof(fresh.generations));
    state->generations_count = fresh.generations_count;
    state->has_generations_row = true;
    return OK;
}

/* Adds a slot value of a full install to the digest. The sink also keeps the floor and the generations in its state. */
static enum err take_value(struct msg_sink *sink, const struct store_row *row, struct why *why)
{
    sink_add(sink, msg_slot_value_hash(sink->slot, (enum store_slot_key)row->number, row->small));
    switch ((enum store_slot_key)row->number) {
    case STORE_SLOT_FLOOR:
        if (!floor_decode(row->small, &sink->run.state.floor))
            return why_set(why, ERR_CORRUPT, "malformed floor of slot %u", sink->slot);
        return OK;
    case STORE_SLOT_GENERATIONS:
        return sink_set_generations(sink, row->small, why);
    case STORE_SLOT_INSTALLING:
    case STORE_SLOT_TOMBSTONE:
    case STORE_SLOT_STATE:
    case STORE_SLOT_SINK:
    case STORE_SLOT_QUARANTINE:
    case STORE_SLOT_MEMBERS:
    case STORE_SLOT_KNOWN_MEMBERS:
    case STORE_SLOT_TIME:
    case STORE_SLOT_CLUSTER:
    case STORE_SLOT_ERASE:
    case STORE_SLOT_SEQ_BASE:
    case STORE_SLOT_FORGOTTEN:
    case STORE_SLOT_SENDERS_DROPPED:
    case STORE_SLOT_REMAINS:
    case STORE_SLOT_EXPIRED:
    case STORE_SLOT_REPLACED:
    case STORE_SLOT_NAMES_REMOVED:
    case STORE_SLOT_PURGED:
    case STORE_SLOT_SUSPECT:
    case STORE_SLOT_PREDECESSOR:
    case STORE_SLOT_CONSUMERS:
    case STORE_SLOT_RULES:
    case STORE_SLOT_CURRENT:
    case STORE_SLOT_RESTORED:
    case STORE_SLOT_NAME_KEY:
    case STORE_SLOT_APPLIED_EVERYWHERE:
    case STORE_SLOT_PURGED_EVERYWHERE:
    case STORE_SLOT_SUCCESSOR:
    case STORE_SLOT_LAST_BACKUP:
    case STORE_SLOT_UNUSED:
    case STORE_SLOT_ERASED:
    case STORE_SLOT_ERASED_EVERYWHERE:
    case STORE_SLOT_VALUES_REPLACED:
        break;
    }
    return OK;
}

/* Counts a dedup row of a full install in its generation, and adds it to the digest. */
static enum err take_dedup(struct msg_sink *sink, const struct store_row *row, struct why *why)
{
    struct generation *generation = sink_find_generation(sink, row->number);
    if (generation == NULL) {
        return why_set(why, ERR_CORRUPT, "a dedup row of the dropped generation %" PRIu64 " of slot %u", row->number,
                       sink->slot);
    }

    struct hash128 hash = row_dedup_hash(sink->slot, row->number, row->channel, row->dedup_id, &row->dedup);
    generation->rows++;
    generation->digest = hash128_add(generation->digest, hash);
    sink_add(sink, hash);
    return OK;
}

/* Adds a row of a full install. The slot has no other rows, so nothing is read. */
static enum err take(struct msg_sink *sink, const struct store_row *row, const struct chunk_row *raw, struct why *why)
{
    assert(sink->kind == MSG_INSTALL_FULL);
    assert(row->slot == sink->slot);

    enum err err = OK;
    switch (row->family) {
    case STORE_SLOTS:
        err = take_value(sink, row, why);
        break;
    case STORE_MESSAGES:
        sink_add(sink, row_message_hash(sink->slot, row->channel, row->number, &row->message));

        /* The source sends no index rows, so the sink derives them. */
        if (row->message.edit.log_index != 0)
            store_put_edit(sink->batch, sink->slot, row->channel, row->number, &row->message.edit);
        store_put_ttl(sink->batch, sink->slot, row->channel, row->number, &row->message);
        break;
    case STORE_CHANNELS:
        sink->run.state.channels++;
        sink_add(sink, row_channel_hash(sink->slot, row->channel, &row->channel_row));
        break;
    case STORE_DELETED:
        sink_add(sink, row_deleted_hash(sink->slot, row->channel, &row->deleted));
        break;
    case STORE_DELETE_LOG:
        sink->run.state.delete_records++;
        sink_add(sink, row_delete_record_hash(sink->slot, &row->record));
        store_put_delete_record(sink->batch, sink->slot, &row->record);
        return OK; /* store_put_delete_record has written the row and its index rows */
    case STORE_DEDUP:
        err = take_dedup(sink, row, why);
        break;
    case STORE_USERS:
        sink_add(sink, user_row_hash(row));
        if (row->kind != STORE_USERS_JOB)
            break;
        store_put_delete_job(sink->batch, sink->slot, NULL, &row->delete_job); /* also writes its index rows */
        return OK;
    case STORE_DEFAULT:
    case STORE_INDEXES:
    case STORE_FAMILIES:
    default:
        assert(!"store_row_decode returns no other family");
    }

    if (err == OK)
        store_batch_put_raw(sink->batch, row->family, raw->key, raw->value);
    return err;
}

static enum err bad_chunk(const struct msg_sink *sink, const char *what, struct why *why)
{
    return why_set(why, ERR_CORRUPT, "chunk %" PRIu64 " of an install of slot %u: %s", sink->next_number, sink->slot,
                   what);
}

/* The position of the last row of a full install. The next row must follow it. */
struct row_order {
    enum install_step step;
    struct bytes key;
};

static struct row_order order_of(const struct install_cursor *at)
{
    return (struct row_order){at->step, bytes_of(at->key, at->key_len)};
}

/* Returns whether a row of a full install comes after *last, and moves *last to it. */
static bool follows(const struct chunk_row *row, struct row_order *last)
{
    enum install_step step = step_of_family((enum store_family)row->family);
    bool fits = step > last->step || (step == last->step && bytes_compare(row->key, last->key) > 0);
    *last = (struct row_order){step, row->key};
    return fits;
}

/* Returns whether the cursor that came with a chunk matches this install, the row counts and the chunk's last row. */
static bool ends_at(const struct msg_sink *sink, const struct install_cursor *cursor, const uint64_t *counts,
                    struct row_order last)
{
    if (cursor->kind != sink->kind || cursor->base != sink->base || cursor->target != sink->target.index)
        return false;
    if (memcmp(cursor->counts, counts, sizeof(cursor->counts)) != 0)
        return false;

    if (sink->kind == MSG_INSTALL_DELTA) /* its rows have no order to check */
        return true;

    /* The cursor must be in a later step than the last row, or have that row's key. STEP_VALUES uses no key. */
    if (cursor->step > last.step)
        return true;
    if (cursor->step < last.step)
        return false;
    return last.step == STEP_VALUES || bytes_is_equal(bytes_of(cursor->key, cursor->key_len), last.key);
}

/* Checks the rows of a chunk, and adds them to the sink's batch. Counts them in `counts`, by family. */
static enum err take_rows(struct msg_sink *sink, const struct chunk_rows *rows, uint64_t *counts,
                          struct row_order *last, struct why *why)
{
    struct reader reader = reader_of(rows->rows);
    struct chunk_row raw;
    uint32_t count = 0;
    while (chunk_row_next(&reader, &raw)) {
        struct store_row row;
        enum err err = store_row_decode((enum store_family)raw.family, raw.key, raw.value, &sink->extra, &row);
        if (err == ERR_WRONG_FORMAT)
            return why_set(why, err, "unknown version of a row in an install of slot %u", sink->slot);
        if (err != OK)
            return bad_chunk(sink, "a damaged row", why);
        if (row.slot != sink->slot)
            return bad_chunk(sink, "a row of another slot", why);
        if (sink->kind == MSG_INSTALL_FULL && !follows(&raw, last))
            return bad_chunk(sink, "rows out of order", why);

        if (sink->kind == MSG_INSTALL_FULL)
            err = take(sink, &row, &raw, why);
        else
            err = sink_merge(sink, &row, &raw, why);
        if (err != OK)
            return err;
        counts[raw.family]++;
        count++;
    }

    if (!reader_is_done(&reader) || count != rows->count)
        return bad_chunk(sink, "its rows are cut off", why);
    return OK;
}

/* Discards the part of a chunk that was not written. */
static void undo(struct msg_sink *sink)
{
    sink_channel_leave(sink);
    store_batch_clear(sink->batch);
    sink->has_deleted_ranges = false;
    sink->run = sink->saved;
}

/* Checks and writes the next chunk. After an error, the caller must call undo. */
static enum err take_chunk(struct msg_sink *sink, const struct chunk_rows *rows, struct why *why)
{
    assert(rows->number == sink->next_number);
    /* The previous chunk was either written or taken back. */
    assert(store_batch_count(sink->batch) == 0);
    assert(hash128_is_equal(sink->run.digest, sink->saved.digest));

    struct install_cursor from = {.step = 0}, to;
    enum err err = cursor_decode(rows->cursor, &to, why);
    if (err != OK)
        return bad_chunk(sink, "a damaged cursor", why);
    if (sink->cursor.len != 0) {
        err = cursor_decode(buf_bytes(&sink->cursor), &from, why);
        if (err != OK)
            return err;
    }

    /* Count in a copy, so that a chunk that fails leaves the sink's counts as they were. */
    uint64_t counts[STORE_FAMILIES];
    memcpy(counts, sink->counts, sizeof(counts));
    struct row_order last = order_of(&from);
    err = take_rows(sink, rows, counts, &last, why);
    if (err == OK && !ends_at(sink, &to, counts, last))
        err = bad_chunk(sink, "a cursor that does not fit its rows", why);
    if (err != OK)
        return err;

    /* The progress is written in the same batch as the rows, so that both match after a crash. */
    memcpy(sink->counts, counts, sizeof(counts));
    sink->next_number++;
    sink->rows += rows->count;
    sink->bytes += rows->rows.len;
    buf_clear(&sink->cursor);
    buf_append_bytes(&sink->cursor, rows->cursor);
    return sink_write(sink, why);
}

enum err msg_sink_rows(struct msg_sink *sink, const struct chunk_rows *rows, struct why *why)
{
    if (rows->number < sink->next_number)
        return OK;
    if (rows->number > sink->next_number) {
        return why_set(why, ERR_IGNORED, "received chunk %" PRIu64 " of slot %u, expected chunk %" PRIu64, rows->number,
                       sink->slot, sink->next_number);
    }

    enum err err = take_chunk(sink, rows, why);
    if (err != OK)
        undo(sink);
    return err;
}

/* ---- end ------------------------------------------------------------------------------------------- */
static enum err differs(const struct msg_sink *sink, const char *what, struct why *why)
{
    return why_set(why, ERR_CORRUPT, "an install of slot %u ended with a different %s", sink->slot, what);
}

/* Compares the received STATE with the counts of the received rows. The digest does not include STATE. */
static enum err check_state(struct msg_sink *sink, struct why *why)
{
    const struct slot_state *state = &sink->run.state;
    struct bytes stored;
    enum err err = store_get_slot_value(sink->store, NULL, sink->slot, STORE_SLOT_STATE, &sink->value, &stored);
    if (err == ERR_NOT_FOUND) {
        bool is_empty = state->channels == 0 && state->delete_records == 0;
        return is_empty ? OK : differs(sink, "state", why);
    }
    if (err != OK)
        return sink_fault(sink, err, "values", why);

    struct arena arena;
    arena_init(&arena);
    bool is_equal = bytes_is_equal(stored, slot_encode_counts(state, &arena));
    arena_done(&arena);
    return is_equal ? OK : differs(sink, "state", why);
}

/* Checks that all chunks have arrived, and that the rows add up to what the source reports in `end`. */
static enum err check_end(struct msg_sink *sink, const struct chunk_end *end, struct why *why)
{
    struct install_cursor at;
    enum err err = OK;
    if (sink->cursor.len == 0)
        return differs(sink, "number of chunks: none", why);
    err = cursor_decode(buf_bytes(&sink->cursor), &at, why);
    if (err != OK)
        return err;
    if (at.step != STEP_DONE || end->number != sink->next_number)
        return differs(sink, "number of chunks", why);

    if (end->target.index != sink->target.index || end->target.term != sink->target.term)
        return differs(sink, "target", why);
    if (end->counts_count != STORE_FAMILIES || memcmp(end->counts, sink->counts, sizeof(sink->counts)) != 0)
        return differs(sink, "number of rows", why);
    if (!hash128_is_equal(end->digest, sink->run.digest))
        return differs(sink, "digest", why);
    return check_state(sink, why);
}

static void remove_marker(struct msg_sink *sink, struct store_batch *batch)
{
    store_put_slot_value(batch, sink->slot, STORE_SLOT_INSTALLING, BYTES_NONE);
    store_put_slot_value(batch, sink->slot, STORE_SLOT_SINK, BYTES_NONE);
}

enum err msg_sink_finish(struct msg_sink *sink, const struct chunk_end *end, struct store_batch *batch, struct why *why)
{
    enum err err = check_end(sink, end, why);
    if (err != OK)
        return err;

    /* The applied position must describe exactly the rows that are in the store. */
    assert(store_batch_count(sink->batch) == 0);
    assert(hash128_is_equal(end->digest, sink->saved.digest));

    struct row_applied applied = {.index = end->target.index, .term = end->target.term, .digest = end->digest};
    store_put_applied(batch, sink->slot, &applied);
    remove_marker(sink, batch);
    slot_forget(sink->msg, sink->slot);
    return OK;
}
