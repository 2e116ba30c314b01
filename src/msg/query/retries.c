/* SPDX-License-Identifier: Apache-2.0 */
/* The dedup rows of deleted messages, for the journal. Without them, a retry after a restore would store a message again
 * that is newer than the backup. A restore deletes a message that was edited, so these count, too.
 *
 * Only channels with a recent delete are read. Deletes by retention do not count: they can cover nearly all messages,
 * and retention deletes such a message again. */
#include "msg/query/view.h"
#include "store/raw.h"

enum { READ_MAX = 20000 }; /* dedup rows that one query reads */

/* A message with a dedup row is newer than the oldest generation, and so is its delete. */
static enum err read_deleted(const struct retries_walk *walk, struct channel channel, struct ranges *ret)
{
    struct store_iter *iter = store_iter_delete_log(walk->store, walk->snapshot, walk->slot, &channel,
                                                    walk->state->generations[0].id + 1, UINT64_MAX);
    while (store_iter_next(iter)) {
        const struct row_delete_record *record = store_iter_delete_record(iter);
        for (uint32_t i = 0; i < record->ranges_count && !delete_is_by_retention(&record->origin); i++)
            ranges_add(ret, record->ranges[i].start, record->ranges[i].end);
    }
    return store_iter_done(iter);
}

static void add(struct retries_walk *walk, const struct store_row *row)
{
    struct msg_deletes *ret = walk->ret;
    if (ret->retries_count == walk->capacity)
        walk->items = arena_grow(walk->arena, walk->items, ret->retries_count, &walk->capacity, sizeof(*walk->items));
    walk->items[ret->retries_count++] = (struct msg_retry){row->dedup_id, row->dedup.seq, row->dedup.log_index,
                                                           row->dedup.timestamp_ms, row->dedup.position};
    ret->retries = walk->items;
}

/* from: a row to continue after; its id may be 0. deleted NULL: all messages are. */
static enum err read_generation(struct retries_walk *walk, const struct store_row *from, const struct ranges *deleted)
{
    struct msg_deletes *ret = walk->ret;
    struct buf key = BUF_INIT, value = BUF_INIT;
    store_row_encode(from, &key, &value);
    const struct store_raw_range range = {.family = STORE_DEDUP,
                                          .slot = walk->slot,
                                          .channel = &from->channel,
                                          .generation = from->number,
                                          .after = buf_bytes(&key)};
    struct store_raw *raw = store_raw_open(walk->store, walk->snapshot, &range);
    enum err err = OK;
    while (!ret->more && store_raw_next(raw)) {
        struct store_row row;
        err = store_row_decode(STORE_DEDUP, store_raw_key(raw), store_raw_value(raw), NULL, &row);
        if (err != OK)
            break;
        ret->more = walk->read++ == READ_MAX || ret->retries_count == MSG_LIST_MAX;
        if (ret->more)
            ret->retries_at = (struct msg_retries_at){deleted == NULL ? MSG_RETRIES_FORGOTTEN : MSG_RETRIES_OF_NEXT,
                                                      from->number, row.dedup_id.high};
        else if (deleted == NULL || ranges_has(deleted, row.dedup.seq))
            add(walk, &row);
    }
    enum err done = store_raw_done(raw);
    buf_done(&key);
    buf_done(&value);
    return err == OK ? done : err;
}

enum err retries_collect(struct retries_walk *walk, struct channel channel, struct msg_retries_at at)
{
    bool is_forgotten = channel_is_equal(channel, CHANNEL_FORGOTTEN);
    struct ranges deleted;
    ranges_init(&deleted);
    enum err err = is_forgotten ? OK : read_deleted(walk, channel, &deleted);
    for (uint32_t i = 0; err == OK && !walk->ret->more && i < walk->state->generations_count; i++) {
        const struct generation *generation = &walk->state->generations[i];
        const struct store_row from = {.family = STORE_DEDUP,
                                       .slot = walk->slot,
                                       .channel = channel,
                                       .number = generation->id,
                                       .dedup_id.high = generation->id == at.generation ? at.id_high : 0};
        if (generation->rows > 0 && generation->id >= at.generation && (is_forgotten || deleted.count > 0))
            err = read_generation(walk, &from, is_forgotten ? NULL : &deleted);
    }
    ranges_done(&deleted);
    return err;
}
