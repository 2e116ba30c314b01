/* SPDX-License-Identifier: Apache-2.0 */
/* Caches the heads of channels, so that appending a message usually needs no read.
 *
 * A head that is not in memory is loaded from the channel row, and from the last message if it is newer than that row.
 * Each delete writes the channel row, so last_seq does not decrease when the newest messages are deleted.
 *
 * Invariant: if the open batch changes rows of a channel, the head of that channel is in the cache. Loading a head
 * therefore never misses changes of the open batch. heads_trim writes the batch before it evicts such a head. It runs
 * only between entries, so an entry can keep pointers to heads.
 *
 * Pages and readers (needed.c) use the heads too, from other threads (head_copy). An entry changes a channel only after
 * head_begin_change, which raises the head's valid_from above the applied index. So a head whose valid_from is not
 * above the applied index of a snapshot has not changed since that snapshot, and is not being changed now. */
#include <stdlib.h>
#include <string.h>

#include "msg/apply/expiry.h"

enum {
    HEAD_KEY_ID_AT = sizeof(uint32_t) + 1, /* in a key, the channel's id follows the slot and the type */
    HEAD_KEY_MAX = HEAD_KEY_ID_AT + CHANNEL_ID_MAX_BYTES,
    HEAD_OVERHEAD_BYTES = 96 /* estimate for a head's map entry and the allocator's padding */
};

/* Builds in `space` the key of a head in msg->heads: the slot, the channel's type, and its id. */
static struct bytes head_key(uint32_t slot, struct channel channel, uint8_t space[HEAD_KEY_MAX])
{
    memcpy(space, &slot, sizeof(slot));
    space[sizeof(slot)] = channel.type;
    memcpy(space + HEAD_KEY_ID_AT, channel.id.data, channel.id.len);
    return bytes_of(space, HEAD_KEY_ID_AT + channel.id.len);
}

void heads_init(struct msg *msg)
{
    int error = pthread_mutex_init(&msg->heads_lock, NULL);
    assert(error == 0);
    (void)error;
    msg->heads = map_new();
    list_init(&msg->heads_lru);
}

static void head_free(void *value)
{
    struct head *head = value;
    free((void *)head->row.skipped.data);
    free(head);
}

void heads_done(struct msg *msg)
{
    map_free(msg->heads, head_free);
    (void)pthread_mutex_destroy(&msg->heads_lock);
}

static void lock_heads(struct msg *msg)
{
    int error = pthread_mutex_lock(&msg->heads_lock);
    assert(error == 0);
    (void)error;
}

static void unlock_heads(struct msg *msg)
{
    int error = pthread_mutex_unlock(&msg->heads_lock);
    assert(error == 0);
    (void)error;
}

bool head_is_changed_in_batch(const struct msg *msg, const struct head *head)
{
    return head->batch_no == msg->batch_no;
}

void head_mark_changed_in_batch(struct msg *msg, struct head *head)
{
    head->batch_no = msg->batch_no;
}

uint64_t head_first_seq(const struct head *head)
{
    uint64_t first = head->row.first_deleted_end + 1;
    return first > head->last_seq ? 0 : first;
}

struct channel_rows head_rows(const struct msg *msg, const struct head *head)
{
    assert(head->deleted_batch_no != msg->batch_no); /* a search would miss what the open batch has deleted */
    return (struct channel_rows){msg->store, msg->snapshot, head->slot, head->channel, &head->row};
}

static enum err head_read_error(const struct head *head, enum err err, const char *what, struct why *why)
{
    return why_set(why, err, "cannot read the %s of a channel of type %u in slot %u", what, head->channel.type,
                   head->slot);
}

/* Fills head from its channel row. The head keeps copies of the row's byte strings. */
static void set_row(struct head *head, const struct row_channel *row)
{
    assert(row->retention.len <= CHANNEL_LIMITS_MAX_BYTES);
    head->row = *row;
    head->exists = true;
    head->row_hash = row_channel_hash(head->slot, head->channel, row);

    if (row->retention.len != 0)
        memcpy(head->retention, row->retention.data, row->retention.len);
    head->row.retention.data = head->retention;
    struct bytes skipped = row->skipped;
    head->row.skipped = skipped.len == 0 ? BYTES_NONE : bytes_of(alloc_copy(skipped.data, skipped.len), skipped.len);

    head->last_seq = head->row.last_seq;
    head->last_timestamp_ms = head->row.last_timestamp_ms;
    head->totals = head->row.totals_at_last;
}

static void set_last_message(struct head *head, struct found_message last)
{
    head->last_seq = last.seq;
    head->last_timestamp_ms = last.timestamp_ms;
    head->totals = last.totals;
}

/* Fills head from the channel row. If there is none, head->exists stays false. */
static enum err load_row(struct msg *msg, struct head *head, struct why *why)
{
    struct row_channel row;
    enum err err = store_get_channel(msg->store, msg->snapshot, head->slot, head->channel, &msg->value, &row);
    if (err == ERR_NOT_FOUND) {
        head->row = (struct row_channel){0};
        return OK;
    }
    if (err != OK)
        return head_read_error(head, err, "row", why);
    if (row.retention.len > CHANNEL_LIMITS_MAX_BYTES)
        return head_read_error(head, ERR_CORRUPT, "settings", why);

    set_row(head, &row);
    return OK;
}

/* Completes a head that was filled from the channel row. An append usually does not rewrite that row, so the channel
 * may have newer messages. If so, the last of them supplies the last seq, the timestamp and the totals. */
static enum err load_last_message(struct msg *msg, const struct slot *slot, struct head *head, struct why *why)
{
    struct found_message last;
    enum err err = rows_find_newest(head_rows(msg, head), &msg->value, &last);
    if (err != OK)
        return err == ERR_NOT_FOUND ? OK : head_read_error(head, err, "last message", why);

    set_last_message(head, last);

    /* A message and the applied index are written in one batch, so a message from a later entry means that the store is
     * damaged. */
    if (message_id_log_index(last.message_id) > slot->applied.index)
        return head_read_error(head, ERR_CORRUPT, "last message (it is above the applied index)", why);
    return OK;
}

/* Fills a new head from the store. head->slot and head->channel must be set. */
static enum err head_load(struct msg *msg, const struct slot *slot, struct head *head, struct why *why)
{
    enum err err = load_row(msg, head, why);
    if (err != OK || !head->exists)
        return err;
    err = load_last_message(msg, slot, head, why);
    assert_in_tests(head->last_seq >= head->row.last_seq); /* a lower one would be used twice */
    return err;
}

/* Fills a reader's new head from the cache of the state machine. Returns false if that does not have the channel as
 * it is in the reader's snapshot. */
static bool copy_from_origin(struct msg *reader, struct head *head)
{
    struct row_applied applied;
    if (store_get_applied(reader->store, reader->snapshot, head->slot, &applied) != OK)
        return false;

    struct row_channel row;
    struct found_message last;
    struct head_version version = {reader->origin_epoch, applied.index};
    if (!head_copy(reader->origin, head->slot, head->channel, version, &reader->value.raw, &row, &last))
        return false;
    set_row(head, &row);
    set_last_message(head, last);
    return true;
}

/* Adds to a statistic of the cache. Only one thread writes these counters, so they need no atomic addition. */
static void add_to_counter(atomic_uint_fast64_t *counter, int64_t change)
{
    atomic_store_explicit(counter, atomic_load_explicit(counter, memory_order_relaxed) + (uint64_t)change,
                          memory_order_relaxed);
}

struct msg_cache_stats msg_cache_stats(const struct msg *msg)
{
    return (struct msg_cache_stats){atomic_load(&msg->heads_bytes), msg->heads_max_bytes, atomic_load(&msg->head_hits),
                                    atomic_load(&msg->head_misses)};
}

/* Returns the head from the cache, or loads it and adds it to the cache. With may_copy, a reader first tries the cache
 * of the state machine. */
static enum err find_or_load(struct msg *msg, const struct slot *slot, struct channel channel, bool may_copy,
                             struct head **ret, struct why *why)
{
    assert(channel.id.len >= 1);
    assert(channel.id.len <= CHANNEL_ID_MAX_BYTES);

    uint8_t space[HEAD_KEY_MAX];
    struct bytes key = head_key(slot->id, channel, space);
    struct head *head = map_find(msg->heads, key); /* no lock: other threads only read the map */
    add_to_counter(head != NULL ? &msg->head_hits : &msg->head_misses, 1);

    if (head != NULL) {
        list_remove(&head->lru);
        list_append(&msg->heads_lru, &head->lru);
        *ret = head;
        return OK;
    }

    head = alloc_zero(sizeof(*head) + channel.id.len);
    head->slot = slot->id;
    memcpy(head->id_bytes, channel.id.data, channel.id.len);
    head->channel = (struct channel){channel.type, bytes_of(head->id_bytes, channel.id.len)};
    enum err err = may_copy && copy_from_origin(msg, head) ? OK : head_load(msg, slot, head, why);
    if (err != OK) {
        head_free(head);
        return err;
    }

    head->bytes = (uint32_t)(sizeof(*head) + channel.id.len + key.len + head->row.skipped.len + HEAD_OVERHEAD_BYTES);
    add_to_counter(&msg->heads_bytes, head->bytes);
    head->valid_from = MAX(slot->applied.index, 1); /* a snapshot without an applied index has no complete slot */
    lock_heads(msg);
    map_put(msg->heads, key, head);
    unlock_heads(msg);
    list_append(&msg->heads_lru, &head->lru);
    *ret = head;
    return OK;
}

enum err head_peek(struct msg *msg, const struct slot *slot, struct channel channel, struct head **ret, struct why *why)
{
    return find_or_load(msg, slot, channel, /* may_copy */ msg->origin != NULL, ret, why);
}

void head_begin_change(struct msg *msg, const struct slot *slot, struct head *head)
{
    lock_heads(msg);
    head->valid_from = slot->applied.index + 1;
    unlock_heads(msg);
}

enum err head_get(struct msg *msg, struct slot *slot, struct channel channel, struct head **ret, struct why *why)
{
    enum err err = find_or_load(msg, slot, channel, /* may_copy */ false, ret, why);
    if (err == OK)
        head_begin_change(msg, slot, *ret);
    return err;
}

void heads_publish(struct msg *msg)
{
    /* No work is needed under the lock. A thread that takes it later sees all that this thread has written before. */
    lock_heads(msg);
    unlock_heads(msg);
}

/* Copies a channel row. The slices of *ret point into `space`. */
static void copy_row(const struct row_channel *row, struct buf *space, struct row_channel *ret)
{
    buf_clear(space);
    buf_append_bytes(space, row->retention);
    buf_append_bytes(space, row->skipped);

    *ret = *row;
    ret->retention = row->retention.len == 0 ? BYTES_NONE : bytes_of(space->data, row->retention.len);
    ret->skipped = row->skipped.len == 0 ? BYTES_NONE : bytes_of(space->data + row->retention.len, row->skipped.len);
}

bool head_copy(struct msg *msg, uint32_t slot, struct channel channel, struct head_version version, struct buf *space,
               struct row_channel *ret_row, struct found_message *ret_last)
{
    uint8_t key[HEAD_KEY_MAX];
    assert(channel.id.len <= CHANNEL_ID_MAX_BYTES);

    lock_heads(msg);
    const struct head *head = map_find(msg->heads, head_key(slot, channel, key));

    /* The cached head must not be newer than the caller's snapshot. Two events can make it newer:
     * - All rows of a slot are replaced. That raises heads_epoch.
     * - A later log entry may change the channel. That raises head->valid_from. */
    bool is_valid =
        head != NULL && version.epoch == atomic_load(&msg->heads_epoch) && head->valid_from <= version.applied_index;
    bool is_copied = is_valid && head->exists;
    if (is_copied) {
        copy_row(&head->row, space, ret_row);
        *ret_last = (struct found_message){
            .seq = head->last_seq, .timestamp_ms = head->last_timestamp_ms, .totals = head->totals};
    }
    unlock_heads(msg);
    return is_copied;
}

bool head_is_known(const struct msg *msg, const struct slot *slot, struct channel channel)
{
    uint8_t space[HEAD_KEY_MAX];
    const struct head *head = map_find(msg->heads, head_key(slot->id, channel, space));
    return head != NULL && head->exists;
}

void head_put_row(struct msg *msg, struct slot *slot, struct head *head, uint64_t index)
{
    assert(head->slot == slot->id);
    assert(head->valid_from == slot->applied.index + 1); /* head_begin_change has stopped the copies */
    assert_in_tests(index >= head->row.log_index);       /* of two versions, the higher index marks the newer */
    assert_in_tests(head->last_seq >= head->row.last_seq);
    assert_in_tests(head->row.deleted_count <= head->last_seq);
    assert_in_tests(head->row.first_deleted_end <= head->row.deleted_count); /* seqs 1..first_deleted_end are deleted */
    assert_in_tests(head->row.edited_count <= head->last_seq - head->row.deleted_count);

    if (head->exists) {
        slot_digest_sub(slot, head->row_hash);
    } else {
        head->exists = true;
        /* Give the new channel a number that is unique in its slot. message_id_of is used only to pack two values into
         * that number: the log index, and a counter that tells apart the channels created by the same entry. An entry
         * creates at most ENTRY_MESSAGES_MAX channels, so the modulo causes no duplicates. */
        head->row.number = message_id_of(/* slot */ 0, index, (uint32_t)(slot->state.channels % ENTRY_MESSAGES_MAX));
        slot->state.channels++;
        slot->state_changed = true;
    }

    head->row.log_index = index;
    head->row.last_seq = head->last_seq;
    head->row.last_timestamp_ms = head->last_timestamp_ms;
    head->row.totals_at_last = head->totals;
    head->row_hash = row_channel_hash(slot->id, head->channel, &head->row);
    slot_digest_add(slot, head->row_hash);
    store_put_channel(msg->batch, slot->id, head->channel, &head->row);
    head_mark_changed_in_batch(msg, head);
}

void head_uncache(struct msg *msg, struct head *head)
{
    uint8_t space[HEAD_KEY_MAX];
    add_to_counter(&msg->heads_bytes, -(int64_t)head->bytes);
    lock_heads(msg);
    map_remove(msg->heads, head_key(head->slot, head->channel, space));
    unlock_heads(msg);
    list_remove(&head->lru);
    head_free(head);
}

/* Removes a head from the cache. The store must already have all its changes. */
static void uncache_written_head(struct msg *msg, struct head *head)
{
    /* Otherwise the next load would not see the open batch, and the channel would use its seqs again. */
    assert(!head_is_changed_in_batch(msg, head));
    head_uncache(msg, head);
}

enum err heads_trim(struct msg *msg, struct why *why)
{
    while (atomic_load(&msg->heads_bytes) > msg->heads_max_bytes) {
        struct head *head = CONTAINER_OF(list_first(&msg->heads_lru), struct head, lru);

        if (head_is_changed_in_batch(msg, head)) {
            enum err err = msg_apply_flush(msg, why);
            if (err != OK)
                return err;
        }
        uncache_written_head(msg, head);
    }
    return OK;
}

void heads_uncache_slot(struct msg *msg, uint32_t slot)
{
    struct list *next;

    /* Other threads may still read snapshots of the slot's old rows. They must not get heads that are loaded from the
     * new rows. head_copy refuses every snapshot that was taken before the epoch was raised. */
    atomic_fetch_add(&msg->heads_epoch, 1);

    for (struct list *at = msg->heads_lru.next; at != &msg->heads_lru; at = next) {
        struct head *head = CONTAINER_OF(at, struct head, lru);
        next = at->next;
        if (head->slot == slot)
            uncache_written_head(msg, head);
    }
}
