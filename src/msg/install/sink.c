/* SPDX-License-Identifier: Apache-2.0 */
/* The sink of an install: checks and stores the rows that a replica receives.
 *
 * For a full install, the first batch removes the whole state of the slot. Rows then arrive in key order, and their
 * hashes are added up. A delta changes existing rows (sink_delta.c).
 *
 * The install is complete when all chunks have arrived, and the rows add up to the counts and the digest that the
 * leader reports. Only then does a batch set the applied index and remove the install marker. Until then the applied
 * index is 0 (full) or the old one (delta). */
#include <string.h>

#include "msg/install/installing.h"
#include "store/jobs.h"
#include "store/ttl.h"

enum err sink_fault(const struct msg_sink *sink, enum err err, const char *what, struct why *why)
{
    return why_set(why, err, "cannot read the %s of slot %u in an install", what, sink->slot);
}

void sink_digest_add(struct msg_sink *sink, struct hash128 hash)
{
    sink->tally.digest = hash128_add(sink->tally.digest, hash);
}

void sink_digest_sub(struct msg_sink *sink, struct hash128 hash)
{
    sink->tally.digest = hash128_sub(sink->tally.digest, hash);
}

/* ---- rows ------------------------------------------------------------------------------------------ */
enum err sink_write_batch(struct msg_sink *sink, struct why *why)
{
    /* A delta keeps an iterator open in its current channel. Close it, because it would not see the new rows. */
    sink_unload_channel(sink);

    /* has_changed_rows is stored with the progress. If this install is abandoned, the flag tells the next one that the
     * slot may have rows as new as this install's target. Set it before the progress itself enters the batch. */
    sink->has_changed_rows = sink->has_changed_rows || store_batch_count(sink->batch) > 0;
    sink->has_unwritten_deleted_ranges = false; /* the write below empties the batch */

    sink_put_progress(sink, sink->batch);
    enum err err = store_write(sink->store, sink->batch, /* sync */ false, why);
    if (err == OK)
        sink->saved_tally = sink->tally;
    return err;
}

struct generation *sink_find_generation(struct msg_sink *sink, uint64_t id)
{
    struct slot_state *state = &sink->tally.state;
    for (uint32_t i = 0; i < state->generations_count; i++)
        if (state->generations[i].id == id)
            return &state->generations[i];
    return NULL;
}

enum err sink_set_generations(struct msg_sink *sink, struct bytes value, struct why *why)
{
    struct slot_state received = {0};
    enum err err = slot_decode_generations(sink->slot, value, &received, why);
    if (err != OK)
        return err;

    /* The value has no row counts or digests: the sink adds those up from its own dedup rows. Carry them over for the
     * generations that it already knows. A new generation starts at zero. */
    for (uint32_t i = 0; i < received.generations_count; i++) {
        const struct generation *existing = sink_find_generation(sink, received.generations[i].id);
        if (existing != NULL) {
            received.generations[i].rows = existing->rows;
            received.generations[i].digest = existing->digest;
        }
    }

    struct slot_state *state = &sink->tally.state;
    memcpy(state->generations, received.generations, sizeof(received.generations));
    state->generations_count = received.generations_count;
    state->has_generations_row = true;
    return OK;
}

/* Adds a slot value of a full install to the digest. Two values are also decoded into the tally: the floor and the list
 * of dedup generations. The caller stores the row. */
static enum err tally_slot_value(struct msg_sink *sink, const struct store_row *row, struct why *why)
{
    sink_digest_add(sink, msg_slot_value_hash(sink->slot, (enum store_slot_key)row->number, row->small));
    switch ((enum store_slot_key)row->number) {
    case STORE_SLOT_FLOOR:
        if (!floor_decode(row->small, &sink->tally.state.floor))
            return why_set(why, ERR_CORRUPT, "malformed floor of slot %u", sink->slot);
        return OK;
    case STORE_SLOT_GENERATIONS:
        return sink_set_generations(sink, row->small, why);
    case STORE_SLOT_INSTALLING: /* the tally needs none of the other values */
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
    case STORE_SLOT_LIMITS_REMOVED:
    case STORE_SLOT_MARKS_INDEX:
    case STORE_SLOT_REMAINS:
    case STORE_SLOT_EXPIRED:
    case STORE_SLOT_REPLACED:
    case STORE_SLOT_NAMES_REMOVED:
    case STORE_SLOT_PURGED:
    case STORE_SLOT_SUSPECT:
    case STORE_SLOT_PART:
    case STORE_SLOT_CONSUMERS:
    case STORE_SLOT_RULES:
    case STORE_SLOT_CURRENT:
    case STORE_SLOT_RESTORED:
    case STORE_SLOT_NAME_KEY:
    case STORE_SLOT_APPLIED_EVERYWHERE:
    case STORE_SLOT_PURGED_EVERYWHERE:
    case STORE_SLOT_SUCCESSOR:
    case STORE_SLOT_LAST_BACKUP:
    case STORE_SLOT_ERASED:
    case STORE_SLOT_ERASED_EVERYWHERE:
    case STORE_SLOT_VALUES_REPLACED:
        break;
    }
    return OK;
}

/* Counts a dedup row of a full install in its generation, and adds it to the digest. */
static enum err tally_dedup_row(struct msg_sink *sink, const struct store_row *row, struct why *why)
{
    /* The sender has sent the list of generations before any dedup row, so a valid row always finds its generation. */
    struct generation *generation = sink_find_generation(sink, row->generation);
    if (generation == NULL) {
        return why_set(why, ERR_CORRUPT, "a dedup row of the dropped generation %" PRIu64 " of slot %u",
                       row->generation, sink->slot);
    }

    struct hash128 hash = row_dedup_hash(sink->slot, row->generation, row->channel, row->dedup_id, &row->dedup);
    generation->rows++;
    generation->digest = hash128_add(generation->digest, hash);
    sink_digest_add(sink, hash);
    return OK;
}

/* Adds a row of a full install to the sink's batch and to the tally. `row` is the decoded form of `raw`. The slot was
 * emptied first, so no existing row has to be read. */
static enum err add_full_row(struct msg_sink *sink, const struct store_row *row, const struct chunk_row *raw,
                             struct why *why)
{
    assert(sink->kind == MSG_INSTALL_FULL);
    assert(row->slot == sink->slot);

    /* Most rows are only tallied here, and copied unchanged after the switch. */
    enum err err = OK;
    switch (row->family) {
    case STORE_SLOTS:
        err = tally_slot_value(sink, row, why);
        break;
    case STORE_MESSAGES:
        sink_digest_add(sink, row_message_hash(sink->slot, row->channel, row->number, &row->message));

        /* The sender does not send the indexes of edits and of ttls, so rebuild them here. */
        if (row->message.edit.log_index != 0)
            store_put_edit(sink->batch, sink->slot, row->channel, row->number, &row->message.edit);
        store_put_ttl(sink->batch, sink->slot, row->channel, row->number, &row->message);
        break;
    case STORE_CHANNELS:
        sink->tally.state.channels++;
        sink_digest_add(sink, row_channel_hash(sink->slot, row->channel, &row->channel_row));
        break;
    case STORE_DELETED:
        sink_digest_add(sink, row_deleted_hash(sink->slot, row->channel, &row->deleted));
        break;
    case STORE_DELETE_LOG:
        sink->tally.state.delete_records++;
        sink_digest_add(sink, row_delete_record_hash(sink->slot, &row->record));
        store_put_delete_record(sink->batch, sink->slot, &row->record);
        return OK; /* store_put_delete_record has written the row and its index rows */
    case STORE_DEDUP:
        err = tally_dedup_row(sink, row, why);
        break;
    case STORE_USERS:
        sink_digest_add(sink, users_family_row_hash(row));
        if (row->kind != STORE_USERS_JOB)
            break;
        store_put_delete_job(sink->batch, sink->slot, /* old */ NULL,
                             &row->delete_job); /* also writes its index rows */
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

static enum err bad_chunk_error(const struct msg_sink *sink, const char *what, struct why *why)
{
    return why_set(why, ERR_CORRUPT, "chunk %" PRIu64 " of an install of slot %u: %s", sink->next_chunk_number,
                   sink->slot, what);
}

/* The sort key of the last row of a full install. The next row must follow it. */
struct row_sort_key {
    enum install_step step;
    struct bytes key;
};

static struct row_sort_key sort_key_of(const struct install_cursor *at)
{
    return (struct row_sort_key){at->step, bytes_of(at->key, at->key_len)};
}

/* Returns whether a row of a full install comes after *last, in a later step or with a higher key. Moves *last to
 * the row. */
static bool check_order_and_advance(const struct chunk_row *row, struct row_sort_key *last)
{
    enum install_step step = step_of_family((enum store_family)row->family);
    bool is_in_order = step > last->step || (step == last->step && bytes_compare(row->key, last->key) > 0);
    *last = (struct row_sort_key){step, row->key};
    return is_in_order;
}

/* Returns whether the cursor that came with a chunk belongs to this install, has the row counts `counts`, and stands
 * at the chunk's last row or later. */
static bool cursor_matches_rows(const struct msg_sink *sink, const struct install_cursor *cursor,
                                const uint64_t *counts, struct row_sort_key last)
{
    if (cursor->kind != sink->kind || cursor->base != sink->base || cursor->target != sink->target.index)
        return false;
    if (memcmp(cursor->counts, counts, sizeof(cursor->counts)) != 0)
        return false;

    if (sink->kind == MSG_INSTALL_DELTA) /* its rows have no order to check */
        return true;

    /* If the sender has finished the step of the last row, the cursor is in a later step. Otherwise it must have that
     * row's key. In STEP_VALUES the cursor has no key to compare, because it keeps the last one in `number`. */
    if (cursor->step > last.step)
        return true;
    if (cursor->step < last.step)
        return false;
    return last.step == STEP_VALUES || bytes_is_equal(bytes_of(cursor->key, cursor->key_len), last.key);
}

/* Checks the rows of a chunk, and adds them to the sink's batch. Counts them in `counts`, by family. The rows of a full
 * install must ascend: each is compared with *last, the sort key of the row before it, and then becomes *last. */
static enum err add_chunk_rows(struct msg_sink *sink, const struct chunk_rows *rows, uint64_t *counts,
                               struct row_sort_key *last, struct why *why)
{
    struct reader reader = reader_of(rows->rows);
    struct chunk_row raw;
    uint32_t count = 0;
    while (chunk_row_next(&reader, &raw)) {
        struct store_row row;
        enum err err = store_row_decode((enum store_family)raw.family, raw.key, raw.value, &sink->decode_memory, &row);
        if (err == ERR_WRONG_FORMAT)
            return why_set(why, err, "unknown version of a row in an install of slot %u", sink->slot);
        if (err != OK)
            return bad_chunk_error(sink, "a damaged row", why);
        if (row.slot != sink->slot)
            return bad_chunk_error(sink, "a row of another slot", why);
        if (sink->kind == MSG_INSTALL_FULL && !check_order_and_advance(&raw, last))
            return bad_chunk_error(sink, "rows out of order", why);

        if (sink->kind == MSG_INSTALL_FULL)
            err = add_full_row(sink, &row, &raw, why);
        else
            err = sink_merge(sink, &row, &raw, why);
        if (err != OK)
            return err;
        counts[raw.family]++;
        count++;
    }

    if (!reader_is_done(&reader) || count != rows->count)
        return bad_chunk_error(sink, "its rows are cut off", why);
    return OK;
}

/* After a failed chunk: empties the batch, and resets the tally to the one that was last written. */
static void discard_unwritten(struct msg_sink *sink)
{
    sink_unload_channel(sink);
    store_batch_clear(sink->batch);
    sink->has_unwritten_deleted_ranges = false;
    sink->tally = sink->saved_tally;
}

/* Checks and writes the next chunk. After an error, the caller must call discard_unwritten. */
static enum err write_chunk(struct msg_sink *sink, const struct chunk_rows *rows, struct why *why)
{
    assert(rows->number == sink->next_chunk_number);
    /* The previous chunk was either written or taken back. */
    assert(store_batch_count(sink->batch) == 0);
    assert(hash128_is_equal(sink->tally.digest, sink->saved_tally.digest));

    struct install_cursor previous_cursor = {.step = 0}, cursor; /* step 0 is before all rows */
    enum err err = cursor_decode(rows->cursor, &cursor, why);
    if (err != OK)
        return bad_chunk_error(sink, "a damaged cursor", why);
    if (sink->cursor.len != 0) { /* it is empty before the first chunk */
        err = cursor_decode(buf_bytes(&sink->cursor), &previous_cursor, why);
        if (err != OK)
            return err;
    }

    /* The chunk's cursor says how many rows of each family the sender has sent so far, and the sink must arrive at the
     * same counts. Count in a copy of sink->counts, so that a bad chunk changes no count. */
    uint64_t counts[STORE_FAMILIES];
    memcpy(counts, sink->counts, sizeof(counts));
    struct row_sort_key last = sort_key_of(&previous_cursor);
    err = add_chunk_rows(sink, rows, counts, &last, why);
    if (err == OK && !cursor_matches_rows(sink, &cursor, counts, last))
        err = bad_chunk_error(sink, "a cursor that does not fit its rows", why);
    if (err != OK)
        return err;

    memcpy(sink->counts, counts, sizeof(counts));
    sink->next_chunk_number++;
    sink->rows += rows->count;
    sink->bytes += rows->rows.len;
    buf_clear(&sink->cursor);
    buf_append_bytes(&sink->cursor, rows->cursor);
    return sink_write_batch(sink, why);
}

enum err msg_sink_rows(struct msg_sink *sink, const struct chunk_rows *rows, struct why *why)
{
    if (rows->number < sink->next_chunk_number)
        return OK;
    if (rows->number > sink->next_chunk_number) {
        return why_set(why, ERR_IGNORED, "received chunk %" PRIu64 " of slot %u, expected chunk %" PRIu64, rows->number,
                       sink->slot, sink->next_chunk_number);
    }

    enum err err = write_chunk(sink, rows, why);
    if (err != OK)
        discard_unwritten(sink);
    return err;
}

/* ---- end ------------------------------------------------------------------------------------------- */
static enum err mismatch_error(const struct msg_sink *sink, const char *what, struct why *why)
{
    return why_set(why, ERR_CORRUPT, "an install of slot %u ended with a different %s", sink->slot, what);
}

/* Checks the slot's counts, such as those of channels and delete records, which the digest does not cover. The sender
 * has sent its counts as the slot value STORE_SLOT_STATE, which is in the store by now. They must equal what the sink
 * has counted. Only an empty slot may lack the value. */
static enum err check_slot_counts(struct msg_sink *sink, struct why *why)
{
    const struct slot_state *state = &sink->tally.state;
    struct bytes stored;
    enum err err =
        store_get_slot_value(sink->store, /* snapshot */ NULL, sink->slot, STORE_SLOT_STATE, &sink->value, &stored);
    if (err == ERR_NOT_FOUND) {
        bool is_empty = state->channels == 0 && state->delete_records == 0;
        return is_empty ? OK : mismatch_error(sink, "state", why);
    }
    if (err != OK)
        return sink_fault(sink, err, "values", why);

    struct arena arena;
    arena_init(&arena);
    bool is_equal = bytes_is_equal(stored, slot_encode_counts(state, &arena));
    arena_done(&arena);
    return is_equal ? OK : mismatch_error(sink, "state", why);
}

/* Checks that all chunks have arrived, and that the rows add up to what the sender reports in `end`. */
static enum err check_end(struct msg_sink *sink, const struct chunk_end *end, struct why *why)
{
    struct install_cursor at;
    enum err err = OK;
    if (sink->cursor.len == 0)
        return mismatch_error(sink, "number of chunks: none", why);
    err = cursor_decode(buf_bytes(&sink->cursor), &at, why);
    if (err != OK)
        return err;
    if (at.step != STEP_DONE || end->number != sink->next_chunk_number)
        return mismatch_error(sink, "number of chunks", why);

    if (end->target.index != sink->target.index || end->target.term != sink->target.term)
        return mismatch_error(sink, "target", why);
    if (end->counts_count != STORE_FAMILIES || memcmp(end->counts, sink->counts, sizeof(sink->counts)) != 0)
        return mismatch_error(sink, "number of rows", why);
    if (!hash128_is_equal(end->digest, sink->tally.digest))
        return mismatch_error(sink, "digest", why);
    return check_slot_counts(sink, why);
}

/* Adds to batch the removal of the two slot values that mark an unfinished install. */
static void remove_install_values(struct msg_sink *sink, struct store_batch *batch)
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
    assert(hash128_is_equal(end->digest, sink->saved_tally.digest));

    struct row_applied applied = {.index = end->target.index, .term = end->target.term, .digest = end->digest};
    store_put_applied(batch, sink->slot, &applied);
    remove_install_values(sink, batch);
    slot_uncache(sink->msg, sink->slot); /* the caches in memory still describe the slot before the install */
    return OK;
}
