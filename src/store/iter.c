/* SPDX-License-Identifier: Apache-2.0 */
/* Iterators, which read a range of the store's rows one by one.
 *
 * Adjacent deleted ranges are merged into one row. RocksDB keeps the removed rows for a while, and is slow to step
 * over them, so the iterators jump over long deleted ranges. The *known range* is one that the caller has announced
 * for this purpose (store_iter_expect_deleted_range). */
#include <sched.h>
#include <stdlib.h>
#include <string.h>

#include "base/alloc.h"
#include "store/internal.h"
#include "store/jobs.h"

enum kind {
    KIND_ENTRIES,
    KIND_CONFIGS,
    KIND_MESSAGES,
    KIND_SLOT_MESSAGES,
    KIND_CHANNELS,
    KIND_DELETED,
    KIND_SLOT_DELETED,
    KIND_DELETE_LOG,
    KIND_DELETE_CHANNEL_INDEX, /* delete records, found through the index by channel */
    KIND_DELETE_SEQ_INDEX,
    KIND_EDITS,
    KIND_DEDUP,
    KIND_USER_CHANNELS,
    KIND_DELETE_JOBS
};

struct store_iter {
    struct store *store; /* borrowed */
    enum kind kind;
    bool descending, is_started, has_ended;
    bool has_pending_seek; /* the next move is a seek to seek_seq */
    enum err err;
    struct engine_iter *engine_iter; /* owned */
    uint64_t last_log_index;         /* KIND_ENTRIES: of the last entry to return */
    union {
        uint64_t next_log_index; /* KIND_ENTRIES */
        uint64_t seek_seq;       /* KIND_MESSAGES and KIND_DELETED */
    };
    uint64_t lowest_seq;                    /* the start of the requested range of seqs */
    const struct store_snapshot *snapshot;  /* KIND_DELETE_CHANNEL_INDEX: for reading the records */
    struct store_snapshot *own_snapshot;    /* owned; may be NULL */
    struct range known_range;               /* the deleted range from store_iter_expect_deleted_range; start 0: none */
    uint64_t start_after_known;             /* start of the deleted range after known_range; 0: not read yet */
    bool has_message_at_start;              /* store_iter_expect_message_at_start */
    bool skips_damaged, has_skipped_damage; /* store_iter_skip_damaged */
    bool filters_by_prefix;                 /* KIND_CHANNELS: search for the prefix in every channel type */

    /* The current row. */
    uint32_t slot;
    union { /* store_iter_number returns either */
        uint64_t seq;
        uint64_t log_index; /* of a log entry, a configuration, a delete record or a job */
    };
    uint64_t term, generation;
    struct channel channel;
    struct bytes opaque, from_uid;
    struct hash128 dedup_id;
    union {
        struct raftlog_entry entry;
        struct row_message message;
        struct row_edit edit;
        struct row_channel channel;
        struct row_deleted deleted;
        struct row_delete_record delete_record;
        struct row_dedup dedup;
        struct row_user_channel user_channel;
        struct row_delete_job delete_job;
    } row;
    struct buf encoded_row, decode_memory; /* owned; for the current row, if it is a log entry or a delete record */

    /* The members from here on are large, so iter_new does not zero them. The keys are in [lower, upper). For
     * KIND_CHANNELS, the ids must begin with `prefix`. */
    struct store_key lower, upper;
    struct bytes prefix;
    uint8_t prefix_data[CHANNEL_ID_MAX_BYTES];
};

/* Allocates an iterator without bounds. */
static struct store_iter *iter_new(struct store *store, enum kind kind)
{
    struct store_iter *iter = alloc(sizeof(*iter));
    memset(iter, 0, offsetof(struct store_iter, lower));
    iter->prefix = BYTES_NONE;
    iter->store = store;
    iter->kind = kind;
    atomic_fetch_add(&store->open_iters, 1);
    return iter;
}

/* Opens the engine's iterator over [iter->lower, iter->upper), which must be set, and returns `iter`. If that range is
 * empty, or the caller has already set has_ended, nothing is opened, and the iteration returns no rows. */
static struct store_iter *open_engine_iter(struct store_iter *iter, const struct store_snapshot *snapshot,
                                           enum store_family family)
{
    struct engine *engine = iter->store->engine;

    /* These kinds read a whole slot once, so they should not displace other rows from the cache. */
    bool is_scan = iter->kind == KIND_SLOT_MESSAGES || iter->kind == KIND_SLOT_DELETED || iter->kind == KIND_DEDUP;
    if (iter->has_ended || bytes_compare(key_bytes(&iter->lower), key_bytes(&iter->upper)) >= 0)
        iter->has_ended = true;
    else
        iter->engine_iter = engine->ops->iter_new(engine, store_engine_snapshot(snapshot), family,
                                                  key_bytes(&iter->lower), key_bytes(&iter->upper), is_scan);
    return iter;
}

struct store_iter *store_iter_entries(struct store *store, uint32_t slot, uint64_t from, uint64_t to)
{
    struct store_iter *iter = iter_new(store, KIND_ENTRIES);
    iter->slot = slot;

    struct raftlog_bounds bounds = {0};
    if (store->log != NULL) /* a read-only store may have no log; the iteration is then empty */
        raftlog_get_bounds(store->log, slot, &bounds);
    iter->next_log_index = from > bounds.base ? from : bounds.base + 1;
    iter->last_log_index = MIN(to, bounds.last);
    return iter;
}

struct store_iter *store_iter_configs(struct store *store, uint32_t slot)
{
    struct store_iter *iter = iter_new(store, KIND_CONFIGS);
    iter->slot = slot;
    key_config(&iter->lower, slot, 0);
    key_config(&iter->upper, slot, UINT64_MAX);
    key_just_after(&iter->upper);
    return open_engine_iter(iter, /* snapshot */ NULL, STORE_SLOTS);
}

struct store_iter *store_iter_messages(struct store *store, const struct store_snapshot *snapshot, uint32_t slot,
                                       struct channel channel, uint64_t from, uint64_t to, bool descending)
{
    struct store_iter *iter = iter_new(store, KIND_MESSAGES);
    iter->descending = descending;
    iter->lowest_seq = from;
    key_channel_seq(&iter->lower, slot, channel, from);
    key_channel_seq(&iter->upper, slot, channel, to);
    key_just_after(&iter->upper);
    return open_engine_iter(iter, snapshot, STORE_MESSAGES);
}

static void set_slot_bounds(struct store_iter *iter, uint32_t slot)
{
    if (slot == STORE_ALL_SLOTS) {
        key_slot(&iter->lower, 0);
        key_slot(&iter->upper, UINT16_MAX); /* above every slot number */
        return;
    }
    key_slot(&iter->lower, slot);
    key_slot(&iter->upper, slot);
    key_end_of_prefix(&iter->upper);
}

struct store_iter *store_iter_slot_messages(struct store *store, const struct store_snapshot *snapshot, uint32_t slot)
{
    struct store_iter *iter = iter_new(store, KIND_SLOT_MESSAGES);
    set_slot_bounds(iter, slot);
    return open_engine_iter(iter, snapshot, STORE_MESSAGES);
}

struct store_iter *store_iter_channels(struct store *store, const struct store_snapshot *snapshot, uint32_t slot,
                                       int type, struct bytes prefix, struct channel after)
{
    struct store_iter *iter = iter_new(store, KIND_CHANNELS);
    if (prefix.len > CHANNEL_ID_MAX_BYTES) { /* no id has this prefix */
        iter->has_ended = true;
        return iter;
    }

    /* Keys sort by type first. So in a search of all types, the ids with the prefix are not adjacent: the bounds are
     * the whole slot, and match_prefix_or_seek skips the other ids. */
    if (type < 0) { /* all types */
        set_slot_bounds(iter, slot);
        iter->filters_by_prefix = prefix.len > 0;
    } else {
        key_channel_prefix(&iter->lower, slot, (uint32_t)type, prefix);
        key_channel_prefix(&iter->upper, slot, (uint32_t)type, prefix);
        key_end_of_prefix(&iter->upper);
    }

    if (prefix.len > 0)
        memcpy(iter->prefix_data, prefix.data, prefix.len);
    iter->prefix = bytes_of(iter->prefix_data, prefix.len);

    /* Start after the channel `after`, unless that lies before the lower bound. */
    if (after.id.len > 0) {
        struct store_key next;
        key_channel(&next, slot, after);
        key_just_after(&next);
        if (bytes_compare(key_bytes(&next), key_bytes(&iter->lower)) > 0)
            iter->lower = next;
    }

    return open_engine_iter(iter, snapshot, STORE_CHANNELS);
}

struct store_iter *store_iter_deleted(struct store *store, const struct store_snapshot *snapshot, uint32_t slot,
                                      struct channel channel, uint64_t from, uint64_t to, bool descending)
{
    struct store_iter *iter = iter_new(store, KIND_DELETED);
    iter->descending = descending;
    iter->lowest_seq = from;
    iter->has_ended = from > to;
    /* A deleted range that begins before `from` can extend into [from, to], so the lower bound is the beginning of
     * the channel. */
    key_channel_seq(&iter->lower, slot, channel, 0);
    key_channel_seq(&iter->upper, slot, channel, to);
    key_just_after(&iter->upper);

    iter->has_pending_seek = true;
    iter->seek_seq = descending ? to : from;
    return open_engine_iter(iter, snapshot, STORE_DELETED);
}

struct store_iter *store_iter_slot_deleted(struct store *store, const struct store_snapshot *snapshot, uint32_t slot)
{
    struct store_iter *iter = iter_new(store, KIND_SLOT_DELETED);
    set_slot_bounds(iter, slot);
    return open_engine_iter(iter, snapshot, STORE_DELETED);
}

struct store_iter *store_iter_delete_log(struct store *store, const struct store_snapshot *snapshot, uint32_t slot,
                                         const struct channel *channel, uint64_t from, uint64_t to)
{
    struct store_iter *iter = iter_new(store, channel == NULL ? KIND_DELETE_LOG : KIND_DELETE_CHANNEL_INDEX);
    iter->slot = slot;

    if (channel == NULL) {
        key_delete_record(&iter->lower, slot, from);
        key_delete_record(&iter->upper, slot, to);
    } else {
        key_delete_index(&iter->lower, slot, *channel, from);
        key_delete_index(&iter->upper, slot, *channel, to);
        /* One channel's records are found through an index. Read the index and the records from the same snapshot, or a
         * record could be removed between the two reads. */
        if (snapshot == NULL) {
            iter->own_snapshot = store_snapshot_new(store);
            snapshot = iter->own_snapshot;
        }
        iter->snapshot = snapshot;
    }

    key_just_after(&iter->upper);
    return open_engine_iter(iter, snapshot, STORE_DELETE_LOG);
}

struct store_iter *store_iter_delete_index(struct store *store, const struct store_snapshot *snapshot, uint32_t slot)
{
    struct store_iter *iter = iter_new(store, KIND_DELETE_CHANNEL_INDEX);
    iter->slot = slot;
    iter->snapshot = snapshot;

    /* A slot's keys in this family sort in three groups: the records, the index by channel, and the index by seq
     * (key_delete_blocks). The bounds select the middle group. */
    key_delete_record(&iter->lower, slot, UINT64_MAX);
    key_just_after(&iter->lower);
    key_delete_blocks(&iter->upper, slot);
    return open_engine_iter(iter, snapshot, STORE_DELETE_LOG);
}

struct store_iter *store_iter_delete_blocks(struct store *store, const struct store_snapshot *snapshot, uint32_t slot)
{
    struct store_iter *iter = iter_new(store, KIND_DELETE_SEQ_INDEX);
    key_delete_blocks(&iter->lower, slot);
    iter->upper = iter->lower;
    key_end_of_prefix(&iter->upper);
    return open_engine_iter(iter, snapshot, STORE_DELETE_LOG);
}

struct store_iter *store_iter_edits(struct store *store, const struct store_snapshot *snapshot, uint32_t slot,
                                    struct channel channel, uint64_t from, uint64_t to)
{
    struct store_iter *iter = iter_new(store, KIND_EDITS);
    key_edit(&iter->lower, slot, channel, from);
    key_edit(&iter->upper, slot, channel, to);
    key_just_after(&iter->upper);
    return open_engine_iter(iter, snapshot, STORE_INDEXES);
}

struct store_iter *store_iter_edits_back(struct store *store, const struct store_snapshot *snapshot, uint32_t slot,
                                         struct channel channel, uint64_t from, uint64_t to)
{
    struct store_iter *iter = store_iter_edits(store, snapshot, slot, channel, from, to);
    iter->descending = true;
    return iter;
}

struct store_iter *store_iter_slot_edits(struct store *store, const struct store_snapshot *snapshot, uint32_t slot)
{
    struct store_iter *iter = iter_new(store, KIND_EDITS);
    key_edits(&iter->lower, slot);
    key_ttls(&iter->upper, slot, NULL); /* the index of ttls directly follows that of edits */
    return open_engine_iter(iter, snapshot, STORE_INDEXES);
}

struct store_iter *store_iter_dedup(struct store *store, const struct store_snapshot *snapshot, uint32_t slot)
{
    struct store_iter *iter = iter_new(store, KIND_DEDUP);
    iter->slot = slot;
    set_slot_bounds(iter, slot);
    return open_engine_iter(iter, snapshot, STORE_DEDUP);
}

struct store_iter *store_iter_user_channels(struct store *store, const struct store_snapshot *snapshot, uint32_t slot,
                                            struct bytes from_uid, struct channel after)
{
    struct store_iter *iter = iter_new(store, KIND_USER_CHANNELS);

    key_user(&iter->lower, slot, from_uid);
    iter->upper = iter->lower;
    key_end_of_prefix(&iter->upper);

    if (after.id.len > 0) {
        key_user_channel(&iter->lower, slot, from_uid, after);
        key_just_after(&iter->lower);
    }
    return open_engine_iter(iter, snapshot, STORE_USERS);
}

struct store_iter *store_iter_users_after(struct store *store, const struct store_snapshot *snapshot, uint32_t slot,
                                          struct bytes from_uid, struct channel channel)
{
    struct store_iter *iter = iter_new(store, KIND_USER_CHANNELS);

    key_user(&iter->lower, slot, BYTES_NONE); /* the prefix of all users */
    iter->upper = iter->lower;
    key_end_of_prefix(&iter->upper);

    if (from_uid.len > 0) {
        key_user_channel(&iter->lower, slot, from_uid, channel);
        key_just_after(&iter->lower);
    }
    return open_engine_iter(iter, snapshot, STORE_USERS);
}

struct store_iter *store_iter_delete_jobs(struct store *store, const struct store_snapshot *snapshot, uint32_t slot)
{
    struct store_iter *iter = iter_new(store, KIND_DELETE_JOBS);
    key_delete_job(&iter->lower, slot, 0);
    key_delete_job(&iter->upper, slot, UINT64_MAX);
    key_just_after(&iter->upper);
    return open_engine_iter(iter, snapshot, STORE_USERS);
}

struct store_iter *store_iter_delete_jobs_before(struct store *store, const struct store_snapshot *snapshot,
                                                 uint32_t slot, uint64_t log_index)
{
    struct store_iter *iter = iter_new(store, KIND_DELETE_JOBS);
    iter->descending = true;
    key_delete_job(&iter->lower, slot, 0);
    key_delete_job(&iter->upper, slot, log_index);
    return open_engine_iter(iter, snapshot, STORE_USERS);
}

/* ---- moving ------------------------------------------------------------------------------------ */
/* Builds the key of `seq` in the channel that the iterator reads. The slot and the channel are parsed from the upper
 * bound, which is the key of another seq, followed by the one byte that key_just_after has added. */
static void key_of_seq(const struct store_iter *iter, uint64_t seq, struct store_key *ret)
{
    struct channel channel;
    uint32_t slot;
    uint64_t unused_seq;
    bool parsed = key_channel_seq_parse(bytes_of(iter->upper.data, iter->upper.len - 1), &slot, &channel, &unused_seq);
    assert(parsed); /* this file has built the bound itself */
    key_channel_seq(ret, slot, channel, seq);
}

/* Moves to the first row of the iterator's channel with a seq of at least `seq`. */
static void seek_at_or_after(struct store_iter *iter, uint64_t seq)
{
    struct store_key key;
    key_of_seq(iter, seq, &key);
    iter->store->engine->ops->iter_seek(iter->engine_iter, key_bytes(&key));
}

void store_iter_expect_deleted_range(struct store_iter *iter, struct range deleted_range)
{
    assert(iter->kind == KIND_DELETED && !iter->is_started);

    /* Ignore a short range. It has only a few removed rows inside it, so a jump over them would not pay off. */
    if (deleted_range.end - deleted_range.start >= POINT_DELETES_MAX)
        iter->known_range = deleted_range;
}

void store_iter_expect_message_at_start(struct store_iter *iter)
{
    assert(iter->kind == KIND_DELETED && !iter->descending && !iter->is_started);
    iter->has_message_at_start = true;
}

/* Returns the start of the deleted range that follows the known range, or UINT64_MAX if there is none. Moves the
 * engine's iterator. */
static uint64_t find_start_after_known(struct store_iter *iter)
{
    /* Ranges are stored under their first seq. If the known range is 10-500, its row is at 10, so the first row at or
     * after 500 is that of the next range. */
    seek_at_or_after(iter, iter->known_range.end);
    if (!iter->engine_iter->valid)
        return UINT64_MAX;

    uint64_t start;
    bool parsed = key_channel_seq_parse(iter->engine_iter->key, &iter->slot, &(struct channel){0}, &start);
    return parsed ? start : UINT64_MAX;
}

/* Returns whether the known range is the last deleted range that starts at or before seq. Returns false if there is
 * no known range. May move the engine's iterator. */
static bool is_known_range_last_up_to(struct store_iter *iter, uint64_t seq)
{
    if (iter->known_range.start == 0 || seq < iter->known_range.start)
        return false;
    if (seq <= iter->known_range.end)
        return true;

    /* seq is beyond the known range, so the answer depends on where the next range starts. Look that up once. */
    if (iter->start_after_known == 0)
        iter->start_after_known = find_start_after_known(iter);
    return seq < iter->start_after_known;
}

/* Moves to the last row with a seq of at most `seq`. If that is the known deleted range, it goes there directly, and
 * not backwards over the removed rows inside that range. */
static void seek_at_or_before(struct store_iter *iter, uint64_t seq)
{
    struct store_key key;
    if (is_known_range_last_up_to(iter, seq)) {
        seek_at_or_after(iter, iter->known_range.start);
        return;
    }

    key_of_seq(iter, seq, &key);
    iter->store->engine->ops->iter_seek_before(iter->engine_iter, key_bytes(&key));
}

/* Moves to the deleted range that contains iter->seek_seq, or else to the next range. For ascending iteration. */
static void seek_deleted_range(struct store_iter *iter)
{
    /* Ranges are stored under their first seq. So go to the last one that starts at or before iter->seek_seq, and see
     * whether it reaches that far. */
    seek_at_or_before(iter, iter->seek_seq);
    if (iter->engine_iter->valid) {
        struct row_deleted row;
        iter->err = record_deleted_decode(iter->engine_iter->key, iter->engine_iter->value, &row);
        if (iter->err != OK)
            return;
        if (row.end >= iter->seek_seq)
            return; /* it does, so stay on this row */
    }

    /* No range contains iter->seek_seq. */
    seek_at_or_after(iter, iter->seek_seq);
}

/* Returns whether the current row is a long deleted range. */
static bool is_long_deleted_range(const struct store_iter *iter)
{
    return iter->kind == KIND_DELETED && iter->row.deleted.end - iter->row.deleted.start >= POINT_DELETES_MAX;
}

/* Makes the seek to iter->seek_seq that store_iter_seek or store_iter_deleted has asked for. */
static void make_pending_seek(struct store_iter *iter)
{
    bool is_at_message = iter->has_message_at_start && iter->seek_seq == iter->lowest_seq;
    if (iter->descending)
        seek_at_or_before(iter, iter->seek_seq);
    else if (iter->kind == KIND_DELETED && !is_at_message)
        seek_deleted_range(iter);
    else
        seek_at_or_after(iter, iter->seek_seq);
}

/* Moves the engine's iterator from the current row to the next one in the direction of the iteration. Normally that is
 * a single step. The two seeks are shortcuts over long deleted ranges. */
static void step_to_next_row(struct store_iter *iter)
{
    const struct engine_ops *ops = iter->store->engine->ops;
    if (iter->descending) {
        /* Suppose that the known range is 10-500, and the next range is 600-610, so start_after_known is 600 (it is 0
         * until a seek has looked it up). A step back from the row at 600 would pass the removed rows at 500 to 11. So
         * seek straight to 10. */
        bool follows_known_range = iter->start_after_known != 0 && iter->seq == iter->start_after_known;
        if (follows_known_range)
            seek_at_or_after(iter, iter->known_range.start);
        else
            ops->iter_prev(iter->engine_iter);
    } else if (is_long_deleted_range(iter)) {
        /* The current row is a long range. No other range starts inside it, so a seek to its end finds the next one. */
        seek_at_or_after(iter, iter->row.deleted.end);
    } else {
        ops->iter_next(iter->engine_iter);
    }
}

static void move_to_next_row(struct store_iter *iter)
{
    const struct engine_ops *ops = iter->store->engine->ops;
    if (iter->has_pending_seek)
        make_pending_seek(iter);
    else if (!iter->is_started && iter->descending)
        ops->iter_last(iter->engine_iter);
    else if (!iter->is_started)
        ops->iter_first(iter->engine_iter);
    else if (iter->engine_iter->valid)
        step_to_next_row(iter);

    iter->is_started = true;
    iter->has_pending_seek = false;
}

/* Reads the delete record that a row of the index by channel points to into the iterator. */
static enum err read_record_of_index_row(struct store_iter *iter, struct bytes key, struct bytes value)
{
    struct bytes empty_value;
    struct store_key record_key;
    struct engine *engine = iter->store->engine;

    /* The value of an index row is empty, and is decoded only to verify the checksum. */
    enum err err = record_opaque_decode(STORE_DELETE_LOG, key, value, &empty_value);
    if (err != OK)
        return err;

    if (!key_delete_index_parse(key, &iter->log_index))
        return ERR_CORRUPT;

    key_delete_record(&record_key, iter->slot, iter->log_index);
    err = engine->ops->get(engine, store_engine_snapshot(iter->snapshot), STORE_DELETE_LOG, key_bytes(&record_key),
                           &iter->encoded_row);
    if (err == ERR_NOT_FOUND)
        return ERR_CORRUPT; /* a record and its index row are written and removed in one batch */
    if (err != OK)
        return err;

    err = record_delete_record_decode(key_bytes(&record_key), buf_bytes(&iter->encoded_row), &iter->decode_memory,
                                      &iter->row.delete_record);
    iter->channel = iter->row.delete_record.channel;
    return err;
}

/* Decodes the engine's current row into the members of the iterator. A malformed key is ERR_CORRUPT. */
static enum err decode_current_row(struct store_iter *iter)
{
    struct bytes key = iter->engine_iter->key, value = iter->engine_iter->value;
    bool is_key_valid = true;
    enum err err = OK;

    switch (iter->kind) {
    case KIND_ENTRIES: /* read by next_entry, not from the engine */
        break;
    case KIND_CONFIGS:
        err = record_config_decode(key, value, &iter->term, &iter->opaque);
        is_key_valid = key_config_parse(key, &iter->log_index);
        break;
    case KIND_MESSAGES:
    case KIND_SLOT_MESSAGES:
        err = record_message_decode(key, value, &iter->row.message);
        is_key_valid = key_channel_seq_parse(key, &iter->slot, &iter->channel, &iter->seq);
        break;
    case KIND_CHANNELS:
        err = record_channel_decode(key, value, &iter->row.channel);
        is_key_valid = key_channel_parse(key, &iter->slot, &iter->channel);
        break;
    case KIND_DELETED:
    case KIND_SLOT_DELETED:
        err = record_deleted_decode(key, value, &iter->row.deleted);
        is_key_valid = key_channel_seq_parse(key, &iter->slot, &iter->channel, &iter->seq);
        break;
    case KIND_DELETE_LOG:
        err = record_delete_record_decode(key, value, &iter->decode_memory, &iter->row.delete_record);
        iter->log_index = iter->row.delete_record.log_index;
        iter->channel = iter->row.delete_record.channel;
        break;
    case KIND_DELETE_CHANNEL_INDEX:
        err = read_record_of_index_row(iter, key, value);
        break;
    case KIND_DELETE_SEQ_INDEX:
        err = record_opaque_decode(STORE_DELETE_LOG, key, value, &iter->opaque);
        break;
    case KIND_EDITS:
        err = record_edit_decode(key, value, &iter->row.edit);
        is_key_valid = key_edit_parse(key, /* ret_channel, unused */ &(struct channel){0}, &iter->seq);
        break;
    case KIND_DEDUP:
        err = record_dedup_decode(key, value, &iter->row.dedup);
        is_key_valid = key_dedup_parse(key, &iter->generation, &iter->channel, &iter->dedup_id);
        iter->seq = iter->row.dedup.seq;
        break;
    case KIND_USER_CHANNELS:
        err = record_user_channel_decode(key, value, &iter->row.user_channel);
        is_key_valid = key_user_channel_parse(key, &iter->from_uid, &iter->channel);
        break;
    case KIND_DELETE_JOBS:
        err = record_delete_job_decode(key, value, &iter->row.delete_job);
        iter->log_index = iter->row.delete_job.log_index;
        break;
    }

    return err == OK && !is_key_valid ? ERR_CORRUPT : err;
}

/* Returns whether the id of the current channel has the requested prefix. If not, seeks to the next key that could have
 * the prefix, or ends the iteration. Returns true at once unless the iterator searches all channel types for a prefix:
 * within one type, the bounds already exclude the other ids. */
static bool match_prefix_or_seek(struct store_iter *iter)
{
    if (!iter->filters_by_prefix)
        return true;

    uint32_t slot;
    struct channel channel;
    if (!key_channel_parse(iter->engine_iter->key, &slot, &channel))
        return true; /* decode_current_row reports the malformed key */
    if (bytes_has_prefix(channel.id, iter->prefix))
        return true;

    /* Keys sort by type, and then by id. Suppose that the prefix is "m". From the id "c", seek to "m" in the same type.
     * At the id "x", this type has no more matches, so seek to "m" in the next type. */
    uint32_t type = channel.type;
    if (bytes_compare(channel.id, iter->prefix) > 0)
        type++;
    if (type > UINT8_MAX) { /* a type is one byte, so there is no next type */
        iter->has_ended = true;
        return false;
    }

    struct store_key key;
    key_channel_prefix(&key, slot, type, iter->prefix);
    iter->store->engine->ops->iter_seek(iter->engine_iter, key_bytes(&key));
    return false;
}

/* Reads the next entry of the Raft log, for store_iter_next. Returns false at the end, or after an error, which it
 * stores in iter->err. */
static bool next_entry(struct store_iter *iter)
{
    if (iter->next_log_index > iter->last_log_index)
        return false;

    iter->log_index = iter->next_log_index++;
    iter->err = raftlog_read(iter->store->log, iter->slot, iter->log_index, &iter->encoded_row, &iter->row.entry);
    if (iter->err == ERR_NOT_FOUND) { /* the entry was removed after the iterator was opened */
        iter->err = OK;
        return false;
    }
    return iter->err == OK;
}

/* In a search for channels by a prefix of their ids, moves on until the current row has that prefix. For other
 * iterators every row matches. Returns false if no row is left, or after an error. */
static bool skip_to_matching_row(struct store_iter *iter)
{
    while (!iter->has_ended && iter->err == OK && iter->engine_iter->valid)
        if (match_prefix_or_seek(iter))
            return true;
    return false;
}

/* Moves to the next row, and decodes it. Returns false at the end, or after an error, which it stores in iter->err. */
static bool next_row(struct store_iter *iter)
{
    move_to_next_row(iter);
    if (!skip_to_matching_row(iter))
        return false;

    iter->err = decode_current_row(iter);
    if (iter->err != OK)
        return false;

    if (iter->kind != KIND_DELETED || !iter->descending)
        return true;

    /* Only a backward iteration over deleted ranges gets here. If the caller has asked for the seqs from 50 on, it must
     * also get the range 40-60, which is stored under 40. So the engine's iterator has no bound at 50, and this code
     * must stop it: the first range that starts at or before 50 is the last to look at. It is returned if it is 40-60,
     * but not if it is 40-45. */
    iter->has_ended = iter->row.deleted.start <= iter->lowest_seq;
    return iter->row.deleted.end >= iter->lowest_seq;
}

void store_iter_skip_damaged(struct store_iter *iter)
{
    assert(iter->kind == KIND_MESSAGES || iter->kind == KIND_CHANNELS || iter->kind == KIND_USER_CHANNELS ||
           iter->kind == KIND_DELETE_JOBS);
    iter->skips_damaged = true;
}

/* A long scan lets other threads run about every 100 microseconds. A send passes through several threads, and each
 * would otherwise wait for the end of the scan's time slice. */
static void give_way(const struct row_message *message)
{
    enum { ROW_COST_BYTES = 256, TURN_BYTES = 32 * 1024 };
    static _Thread_local size_t bytes;
    bytes += ROW_COST_BYTES + message->body.payload.len;
    if (bytes >= TURN_BYTES) {
        bytes = 0;
        (void)sched_yield();
    }
}

bool store_iter_next(struct store_iter *iter)
{
    while (iter->err == OK && !iter->has_ended) {
        bool has_row = iter->kind == KIND_ENTRIES ? next_entry(iter) : next_row(iter);
        if (has_row && iter->kind == KIND_MESSAGES && engine_spares_cache(STORE_MESSAGES))
            give_way(&iter->row.message);
        if (has_row)
            return true;

        /* The rows have ended, or there was an error. */
        if (iter->err != ERR_CORRUPT || !iter->skips_damaged)
            break;
        iter->has_skipped_damage = true;
        iter->err = OK;
    }
    return false;
}

void store_iter_seek(struct store_iter *iter, uint64_t seq)
{
    assert(iter->kind == KIND_MESSAGES || iter->kind == KIND_DELETED);
    iter->has_pending_seek = true;
    iter->seek_seq = seq;
}

/* ---- current row -------------------------------------------------------------------------------- */
uint64_t store_iter_number(const struct store_iter *iter)
{
    return iter->seq;
}

struct channel store_iter_channel(const struct store_iter *iter)
{
    return iter->channel;
}

const struct row_message *store_iter_message(struct store_iter *iter)
{
    assert(iter->kind == KIND_MESSAGES || iter->kind == KIND_SLOT_MESSAGES);
    return &iter->row.message;
}

const struct row_edit *store_iter_edit(struct store_iter *iter)
{
    assert(iter->kind == KIND_EDITS);
    return &iter->row.edit;
}

const struct row_channel *store_iter_channel_row(struct store_iter *iter)
{
    assert(iter->kind == KIND_CHANNELS);
    return &iter->row.channel;
}

const struct row_deleted *store_iter_deleted_row(struct store_iter *iter)
{
    assert(iter->kind == KIND_DELETED || iter->kind == KIND_SLOT_DELETED);
    return &iter->row.deleted;
}

const struct row_delete_record *store_iter_delete_record(struct store_iter *iter)
{
    assert(iter->kind == KIND_DELETE_LOG || iter->kind == KIND_DELETE_CHANNEL_INDEX);
    return &iter->row.delete_record;
}

const struct raftlog_entry *store_iter_entry(struct store_iter *iter)
{
    assert(iter->kind == KIND_ENTRIES);
    return &iter->row.entry;
}

struct bytes store_iter_config(struct store_iter *iter, uint64_t *ret_term)
{
    assert(iter->kind == KIND_CONFIGS);
    *ret_term = iter->term;
    return iter->opaque;
}

const struct row_dedup *store_iter_dedup_row(struct store_iter *iter, uint64_t *ret_generation, struct hash128 *ret_id)
{
    assert(iter->kind == KIND_DEDUP);
    *ret_generation = iter->generation;
    *ret_id = iter->dedup_id;
    return &iter->row.dedup;
}

const struct row_user_channel *store_iter_user_channel_row(struct store_iter *iter, struct bytes *ret_from_uid)
{
    assert(iter->kind == KIND_USER_CHANNELS);
    *ret_from_uid = iter->from_uid;
    return &iter->row.user_channel;
}

const struct row_delete_job *store_iter_delete_job(struct store_iter *iter)
{
    assert(iter->kind == KIND_DELETE_JOBS);
    return &iter->row.delete_job;
}

enum err store_iter_done(struct store_iter *iter)
{
    if (iter == NULL)
        return OK;

    /* The engine reports a failed read only when its iterator is closed. Until then, it looks like the end of the
     * rows. */
    enum err err = iter->err;
    if (iter->engine_iter != NULL) {
        enum err close_err = iter->store->engine->ops->iter_close(iter->engine_iter);
        if (err == OK)
            err = close_err;
    }

    if (err == OK && iter->has_skipped_damage)
        err = ERR_CORRUPT;

    store_snapshot_free(iter->store, iter->own_snapshot);
    buf_done(&iter->encoded_row);
    buf_done(&iter->decode_memory);
    atomic_fetch_sub(&iter->store->open_iters, 1);
    free(iter);
    return err;
}
