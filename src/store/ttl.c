/* SPDX-License-Identifier: Apache-2.0 */
/* Writes and reads the ttl index, which finds the expired messages of a channel without reading all its messages. */
#include "store/ttl.h"

#include "store/internal.h"

void store_put_ttl(struct store_batch *batch, uint32_t slot, struct channel channel, uint64_t seq,
                   const struct row_message *message)
{
    if (message->body.expire_s == 0)
        return;

    struct store_key key;
    uint32_t ttl_s = message->body.expire_s;
    const uint8_t value[] = {(uint8_t)ttl_s, (uint8_t)(ttl_s >> 8), (uint8_t)(ttl_s >> 16), (uint8_t)(ttl_s >> 24)};

    key_ttl(&key, slot, channel, message_expires_ms(&message->body, message->timestamp_ms), seq);
    record_opaque_encode(&batch->value, STORE_INDEXES, key_bytes(&key), bytes_of(value, sizeof(value)));
    store_batch_put(batch, STORE_INDEXES, &key);
}

void store_remove_ttl(struct store_batch *batch, uint32_t slot, struct channel channel, uint64_t expires_ms,
                      uint64_t seq)
{
    struct store_key key;
    key_ttl(&key, slot, channel, expires_ms, seq);
    store_batch_remove(batch, STORE_INDEXES, &key);
}

void store_remove_ttls(struct store_batch *batch, uint32_t slot, struct channel channel)
{
    struct store_key start, end;
    key_ttls(&start, slot, &channel);
    end = start;
    key_end_of_prefix(&end);
    store_batch_remove_range(batch, STORE_INDEXES, &start, &end);
}

/* Decodes a row of the index. Returns ERR_CORRUPT if it is damaged, or has values that no message can have. */
static enum err decode_ttl(struct bytes key, struct bytes value, struct row_ttl *ret)
{
    struct reader reader;
    enum err err = record_open(STORE_INDEXES, key, value, &reader);
    if (err != OK)
        return err;

    ret->ttl_s = reader_le32(&reader);
    if (!reader_is_done(&reader) || !key_ttl_parse(key, &ret->expires_ms, &ret->seq))
        return ERR_CORRUPT;

    /* The time of expiry is a timestamp plus the ttl, so it cannot be less than the ttl. */
    bool is_valid = ret->seq > 0 && ret->expires_ms / 1000 >= ret->ttl_s;
    return is_valid ? OK : ERR_CORRUPT;
}

/* Calls `visit` for each row of the index with a key in [start, end), until it returns false. A damaged row does not
 * stop the walk, but makes it return ERR_CORRUPT at the end. Any other error stops it at once. Set is_scan for a long
 * walk, to keep its rows out of the cache. */
static enum err visit_range(struct store *store, const struct store_snapshot *snapshot, const struct store_key *start,
                            const struct store_key *end, bool is_scan, store_ttl_visitor *visit, void *arg)
{
    const struct engine_ops *ops = store->engine->ops;
    struct engine_iter *iter = ops->iter_new(store->engine, store_engine_snapshot(snapshot), STORE_INDEXES,
                                             key_bytes(start), key_bytes(end), is_scan);

    enum err err = OK;
    for (ops->iter_first(iter); iter->valid; ops->iter_next(iter)) {
        struct row_ttl row;
        enum err row_err = decode_ttl(iter->key, iter->value, &row);
        if (row_err != OK)
            err = row_err;
        if (row_err == ERR_CORRUPT)
            continue;
        if (row_err != OK || !visit(arg, &row))
            break;
    }

    enum err close_err = ops->iter_close(iter);
    return err == OK ? close_err : err;
}

enum err store_visit_ttls(struct store *store, const struct store_snapshot *snapshot, uint32_t slot,
                          const struct channel *channel, uint64_t from_ms, store_ttl_visitor *visit, void *arg)
{
    struct store_key start, end;
    /* Begin with the range of all keys of the channel, or of the slot. Only within one channel are the keys sorted by
     * time of expiry, so only there can the start move ahead to from_ms. */
    key_ttls(&start, slot, channel);
    end = start;
    key_end_of_prefix(&end);
    if (channel != NULL)
        key_ttl(&start, slot, *channel, from_ms, /* seq */ 0);
    return visit_range(store, snapshot, &start, &end, /* is_scan */ channel == NULL, visit, arg);
}

enum err store_next_ttl_channel(struct store *store, const struct store_snapshot *snapshot, uint32_t slot,
                                struct channel after, struct arena *arena, struct channel *ret)
{
    const struct engine_ops *ops = store->engine->ops;
    struct store_key start, end;

    /* The answer is in the first key between the end of the channel `after` and the end of the slot's index. */
    if (after.id.len > 0) {
        key_ttls(&start, slot, &after);
        key_end_of_prefix(&start);
    } else {
        key_ttls(&start, slot, NULL);
    }
    key_ttls(&end, slot, NULL);
    key_end_of_prefix(&end);

    struct engine_iter *iter = ops->iter_new(store->engine, store_engine_snapshot(snapshot), STORE_INDEXES,
                                             key_bytes(&start), key_bytes(&end), /* is_scan */ false);
    ops->iter_first(iter);

    enum err err = ERR_NOT_FOUND;
    if (iter->valid)
        err = key_ttl_parse_channel(iter->key, ret) ? OK : ERR_CORRUPT;
    if (err == OK) /* the id points into the iterator, which is about to be closed */
        ret->id = arena_copy(arena, ret->id);

    enum err close_err = ops->iter_close(iter);
    return close_err == OK ? err : close_err;
}

static bool set_found(void *arg, const struct row_ttl *row)
{
    (void)row;
    *(bool *)arg = true;
    return false;
}

enum err store_find_ttl(struct store *store, const struct store_snapshot *snapshot, uint32_t slot,
                        struct channel channel, uint64_t seq, const struct row_message *message)
{
    /* Visit a range that contains only the message's key. */
    struct store_key start, end;
    bool is_found = false;
    key_ttl(&start, slot, channel, message_expires_ms(&message->body, message->timestamp_ms), seq);
    end = start;
    key_just_after(&end);

    enum err err = visit_range(store, snapshot, &start, &end, /* is_scan */ false, set_found, &is_found);
    return err == OK && !is_found ? ERR_NOT_FOUND : err;
}
