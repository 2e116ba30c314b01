/* SPDX-License-Identifier: Apache-2.0 */
/* Implements raw.h: converts between encoded rows and struct store_row, and iterates over encoded rows in key order. */
#include "store/raw.h"

#include <stdlib.h>
#include <string.h>

#include "base/alloc.h"
#include "store/internal.h"
#include "store/jobs.h"

/* The key of a slot value is: u8 kind, be16 slot, u8 enum store_slot_key. */
enum { SLOT_VALUE_KEY_BYTES = 1 + 2 + 1 };

static bool key_is(struct bytes key, const struct store_key *built_key)
{
    return bytes_is_equal(key, key_bytes(built_key));
}

/* Returns the slot of a key that begins with one, or 0 if the key is too short. */
static uint32_t slot_of_key(struct bytes key)
{
    return key.len < 2 ? 0 : (uint32_t)key.data[0] << 8 | key.data[1];
}

bool store_is_replicated_key(uint64_t key)
{
    for (size_t i = 0; i < ARRAY_LEN(store_replicated_keys); i++)
        if (key == store_replicated_keys[i])
            return true;
    return false;
}

/* Decodes a slot value. Only the replicated ones are valid, because an install copies no others. */
static enum err decode_slot_value(struct bytes key, struct bytes value, struct store_row *ret)
{
    if (key.len != SLOT_VALUE_KEY_BYTES)
        return ERR_CORRUPT;
    ret->slot = (uint32_t)key.data[1] << 8 | key.data[2];
    ret->slot_key = key.data[3];

    /* The family has other kinds of rows too. To reject them, build the key of this slot value, and compare. */
    struct store_key built_key;
    key_slot_value(&built_key, ret->slot, key.data[3]);
    if (!key_is(key, &built_key) || !store_is_replicated_key(ret->slot_key))
        return ERR_CORRUPT;

    return record_opaque_decode(STORE_SLOTS, key, value, &ret->small);
}

static enum err decode_delete_record(struct bytes key, struct bytes value, struct buf *extra, struct store_row *ret)
{
    /* The key is: be16 slot, u8 kind of row, be64 log index. */
    if (key.len < sizeof(uint16_t) || !key_delete_record_parse(key, &ret->log_index))
        return ERR_CORRUPT;
    ret->slot = slot_of_key(key);

    /* The same family also has index rows. To reject such a row, build the key that a record with this slot and log
     * index would have, and compare. */
    struct store_key built_key;
    key_delete_record(&built_key, ret->slot, ret->log_index);
    if (!key_is(key, &built_key))
        return ERR_CORRUPT;

    enum err err = record_delete_record_decode(key, value, extra, &ret->record);
    ret->channel = ret->record.channel;
    return err;
}

/* Decodes a proof, a delete job, a mark or a user row. The key tells which it is. */
static enum err decode_users_family_row(struct bytes key, struct bytes value, struct store_row *ret)
{
    ret->slot = slot_of_key(key);

    uint8_t unused_scope = 0;
    if (key_proof_parse(key, &unused_scope, &ret->log_index)) {
        ret->kind = STORE_USERS_PROOF;
        return record_proof_decode(key, value, &ret->proof);
    }
    if (key_delete_job_parse(key, &ret->log_index)) {
        ret->kind = STORE_USERS_JOB;
        return record_delete_job_decode(key, value, &ret->delete_job);
    }
    if (key_mark_parse(key, &(struct hash128){0})) {
        ret->kind = STORE_USERS_MARK;
        return record_mark_decode(key, value, &ret->mark);
    }

    ret->kind = STORE_USERS_CHANNEL;
    if (!key_user_channel_parse(key, &ret->from_uid, &ret->channel))
        return ERR_CORRUPT;
    return record_user_channel_decode(key, value, &ret->user_channel);
}

/* Returns whether the row has the channel that it needs, and names within their limits. The code that makes keys
 * from these names relies on the limits. */
static bool has_valid_names(const struct store_row *row)
{
    /* Three families have rows without a channel: STORE_SLOTS, STORE_USERS (jobs and proofs), and STORE_DELETE_LOG (the
     * records of a forgotten channel). */
    bool needs_channel = row->family != STORE_SLOTS && row->family != STORE_USERS && row->family != STORE_DELETE_LOG;
    if (needs_channel && row->channel.id.len == 0)
        return false;
    return row->channel.id.len <= CHANNEL_ID_MAX_BYTES && row->from_uid.len <= MESSAGE_FROM_UID_MAX_BYTES;
}

enum err store_row_decode(enum store_family family, struct bytes key, struct bytes value, struct buf *extra,
                          struct store_row *ret)
{
    struct store_row row = {.family = family};
    bool is_key_valid = true;
    enum err err;
    switch (family) {
    case STORE_SLOTS:
        err = decode_slot_value(key, value, &row);
        break;
    case STORE_MESSAGES:
        is_key_valid = key_channel_seq_parse(key, &row.slot, &row.channel, &row.seq);
        err = record_message_decode(key, value, &row.message);
        break;
    case STORE_CHANNELS:
        is_key_valid = key_channel_parse(key, &row.slot, &row.channel);
        err = record_channel_decode(key, value, &row.channel_row);
        break;
    case STORE_DELETED:
        is_key_valid = key_channel_seq_parse(key, &row.slot, &row.channel, &row.seq);
        err = record_deleted_decode(key, value, &row.deleted);
        break;
    case STORE_DELETE_LOG:
        err = decode_delete_record(key, value, extra, &row);
        break;
    case STORE_DEDUP:
        is_key_valid = key_dedup_parse(key, &row.generation, &row.channel, &row.dedup_id);
        err = record_dedup_decode(key, value, &row.dedup);
        row.slot = slot_of_key(key);
        break;
    case STORE_USERS:
        err = decode_users_family_row(key, value, &row);
        break;
    case STORE_DEFAULT:
    case STORE_INDEXES:
    case STORE_FAMILIES:
    default: /* the rows of these families are not decoded here */
        return ERR_CORRUPT;
    }

    if (err == OK && (!is_key_valid || !has_valid_names(&row)))
        err = ERR_CORRUPT;
    if (err == OK)
        *ret = row;
    return err;
}

enum err store_edit_decode(uint32_t slot, struct bytes key, struct bytes value, struct store_row *ret)
{
    *ret = (struct store_row){.family = STORE_MESSAGES, .slot = slot};

    /* In a message row, `edit` is valid only if the count of edits is not 0. The index does not have the true count,
     * so use 1. */
    ret->message.body.edits = 1;
    if (!key_edit_parse(key, &ret->channel, &ret->seq) || !has_valid_names(ret))
        return ERR_CORRUPT;
    return record_edit_decode(key, value, &ret->message.edit);
}

/* Builds the key under which `row` is stored. */
static void make_key(const struct store_row *row, struct store_key *ret)
{
    switch (row->family) {
    case STORE_SLOTS:
        key_slot_value(ret, row->slot, (uint8_t)row->slot_key);
        break;
    case STORE_MESSAGES:
    case STORE_DELETED:
        key_channel_seq(ret, row->slot, row->channel, row->seq);
        break;
    case STORE_CHANNELS:
        key_channel(ret, row->slot, row->channel);
        break;
    case STORE_DELETE_LOG:
        key_delete_record(ret, row->slot, row->log_index);
        break;
    case STORE_DEDUP:
        key_dedup(ret, row->slot, row->generation, row->channel, row->dedup_id);
        break;
    case STORE_USERS:
        if (row->kind == STORE_USERS_PROOF)
            key_proof(ret, row->slot, row->proof.scope, row->proof.purged);
        else if (row->kind == STORE_USERS_JOB)
            key_delete_job(ret, row->slot, row->log_index);
        else if (row->kind == STORE_USERS_MARK)
            key_mark(ret, row->mark.mark.id);
        else
            key_user_channel(ret, row->slot, row->from_uid, row->channel);
        break;
    case STORE_DEFAULT:
    case STORE_INDEXES:
    case STORE_FAMILIES:
    default:
        assert(!"a family of a slot's state"); /* store_row cannot hold rows of these families */
    }
}

void store_row_encode(const struct store_row *row, struct buf *key, struct buf *value)
{
    struct store_key built_key;
    make_key(row, &built_key);
    buf_clear(key);
    buf_append_bytes(key, key_bytes(&built_key));

    struct bytes encoded_key = key_bytes(&built_key);
    switch (row->family) {
    case STORE_SLOTS:
        record_opaque_encode(value, STORE_SLOTS, encoded_key, row->small);
        break;
    case STORE_MESSAGES:
        record_message_encode(value, encoded_key, row->slot, &row->message);
        break;
    case STORE_CHANNELS:
        record_channel_encode(value, encoded_key, &row->channel_row);
        break;
    case STORE_DELETED:
        record_deleted_encode(value, encoded_key, &row->deleted);
        break;
    case STORE_DELETE_LOG:
        record_delete_record_encode(value, encoded_key, &row->record);
        break;
    case STORE_DEDUP:
        record_dedup_encode(value, encoded_key, &row->dedup);
        break;
    case STORE_USERS:
        if (row->kind == STORE_USERS_PROOF)
            record_proof_encode(value, encoded_key, &row->proof);
        else if (row->kind == STORE_USERS_JOB)
            record_delete_job_encode(value, encoded_key, &row->delete_job);
        else if (row->kind == STORE_USERS_MARK)
            record_mark_encode(value, encoded_key, &row->mark);
        else
            record_user_channel_encode(value, encoded_key, &row->user_channel);
        break;
    case STORE_DEFAULT:
    case STORE_INDEXES:
    case STORE_FAMILIES:
    default:
        assert(!"a family of a slot's state"); /* store_row cannot hold rows of these families */
    }
}

void store_message_key(uint32_t slot, struct channel channel, uint64_t seq, struct buf *ret)
{
    struct store_key key;
    key_channel_seq(&key, slot, channel, seq);
    buf_clear(ret);
    buf_append_bytes(ret, key_bytes(&key));
}

bool store_message_key_parse(struct bytes key, struct channel *ret_channel, uint64_t *ret_seq)
{
    uint32_t slot;
    return key_channel_seq_parse(key, &slot, ret_channel, ret_seq);
}

void store_batch_put_raw(struct store_batch *batch, enum store_family family, struct bytes key, struct bytes value)
{
    enum { OPERATION_BYTES = 8 }; /* what RocksDB needs in addition to the key and the value */
    struct engine *engine = batch->store->engine;
    store_note_put(batch->store, family, key);
    engine->ops->batch_put(engine, batch->rows, family, key, value);
    batch->bytes += key.len + value.len + OPERATION_BYTES;
    batch->count++;
    batch->is_copy = true;
}

/* ---- iterators ---------------------------------------------------------------------------------- */
struct store_raw {
    struct store *store; /* borrowed */
    enum store_family family;
    bool is_started;
    enum err err;
    struct engine_iter *rows; /* owned; NULL if the range is empty */
    struct store_key lower, upper;
};

/* Sets [raw->lower, raw->upper) to the keys that `range` selects. The bounds exclude the indexes that the receiver of
 * an install builds itself. Sets raw->err if range->after is too long. */
static void set_bounds(struct store_raw *raw, const struct store_raw_range *range)
{
    if (range->channel != NULL) {
        /* The dedup rows of one channel in one generation, from from_id on. */
        assert(range->family == STORE_DEDUP);
        key_dedup(&raw->lower, range->slot, range->generation, *range->channel, range->from_id);
        key_dedup_channel(&raw->upper, range->slot, range->generation, *range->channel);
        key_end_of_prefix(&raw->upper);
    } else if (range->family == STORE_INDEXES) {
        /* Only the index of edited messages, not that of expiry times. */
        key_edits(&raw->lower, range->slot);
        raw->upper = raw->lower;
        key_end_of_prefix(&raw->upper);
    } else if (range->family == STORE_DELETE_LOG) {
        /* Only the delete records, not their indexes. */
        key_delete_record(&raw->lower, range->slot, 0);
        key_delete_record(&raw->upper, range->slot, UINT64_MAX);
        key_just_after(&raw->upper);
    } else if (range->family == STORE_USERS) {
        /* Proofs, delete jobs, user rows and marks, but not the indexes of jobs, which follow them. */
        key_slot(&raw->lower, range->slot);
        key_job_index(&raw->upper, range->slot, JOB_INDEX_BLOCKING); /* the first index */
    } else {
        /* All rows of the slot. */
        key_slot(&raw->lower, range->slot);
        key_slot(&raw->upper, range->slot);
        key_end_of_prefix(&raw->upper);
    }

    /* Continue after the last key that the caller already has. A key before the range must not widen the range. */
    if (range->after.len > 0 && bytes_compare(range->after, key_bytes(&raw->lower)) >= 0) {
        if (range->after.len >= KEY_MAX_BYTES) { /* `after` comes from another node, so check its length */
            raw->err = ERR_BAD_FORMAT;
            return;
        }
        memcpy(raw->lower.data, range->after.data, range->after.len);
        raw->lower.len = (uint32_t)range->after.len;
        key_just_after(&raw->lower);
    }
}

struct store_raw *store_raw_open(struct store *store, const struct store_snapshot *snapshot,
                                 const struct store_raw_range *range)
{
    /* The two bounds at the end of the struct are large, so they are not zeroed. */
    struct store_raw *raw = alloc(sizeof(*raw));
    memset(raw, 0, offsetof(struct store_raw, lower));
    raw->store = store;
    raw->family = range->family;
    set_bounds(raw, range);

    atomic_fetch_add(&store->open_iters, 1); /* store_close asserts that none is left */

    if (bytes_compare(key_bytes(&raw->lower), key_bytes(&raw->upper)) < 0) {
        struct engine *engine = store->engine;
        raw->rows = engine->ops->iter_new(engine, store_engine_snapshot(snapshot), raw->family, key_bytes(&raw->lower),
                                          key_bytes(&raw->upper), /* is_scan */ true);
    }
    return raw;
}

bool store_raw_next(struct store_raw *raw)
{
    if (raw->err != OK || raw->rows == NULL)
        return false;

    const struct engine_ops *ops = raw->store->engine->ops;
    if (!raw->is_started) {
        ops->iter_first(raw->rows);
        raw->is_started = true;
    } else if (raw->rows->valid) {
        ops->iter_next(raw->rows);
    }
    if (!raw->rows->valid)
        return false;

    /* A damaged row must not be copied to another node, so record_open verifies its checksum. A key of KEY_MAX_BYTES or
     * more also counts as damage, because no valid key is that long. */
    struct reader unused_fields;
    if (raw->rows->key.len >= KEY_MAX_BYTES)
        raw->err = ERR_CORRUPT;
    else
        raw->err = record_open(raw->family, raw->rows->key, raw->rows->value, &unused_fields);
    return raw->err == OK;
}

struct bytes store_raw_key(const struct store_raw *raw)
{
    return raw->rows->key;
}

struct bytes store_raw_value(const struct store_raw *raw)
{
    return raw->rows->value;
}

enum err store_raw_done(struct store_raw *raw)
{
    if (raw == NULL)
        return OK;

    enum err err = raw->err;

    /* The engine reports a failed read only when its iterator is closed. */
    if (raw->rows != NULL) {
        enum err close_err = raw->store->engine->ops->iter_close(raw->rows);
        err = err == OK ? close_err : err;
    }

    atomic_fetch_sub(&raw->store->open_iters, 1);
    free(raw);
    return err;
}
