/* SPDX-License-Identifier: Apache-2.0 */
/* The side of the cache of heads that all threads use, under heads_lock. The disk thread loads and changes heads in
 * head.c.
 *
 * An entry changes a channel only after head_begin_change, which raises the head's valid_from above the applied index.
 * So a head whose valid_from is not above the applied index of a snapshot has not changed since that snapshot, and is
 * not being changed now. A reader may then use it, and add the newest messages of its snapshot to it.
 *
 * A reader can also *offer* a head that is not cached. A channel changes only while its head is cached, and the removal
 * of a head notes in `unchanged_after` how late that may have been. An offer from a later snapshot is therefore current.
 * It stays so, because the disk thread *adopts* a head before it changes the channel.
 *
 * Offered heads and all newest messages share one limit, and any thread evicts them. */
#include <stdlib.h>
#include <string.h>

#include "msg/apply/expiry.h"
#include "msg/apply/heads.h"

enum {
    HEAD_KEY_ID_AT = sizeof(uint32_t) + 1, /* in a key, the channel's id follows the slot and the type */
    HEAD_KEY_MAX = HEAD_KEY_ID_AT + CHANNEL_ID_MAX_BYTES,
    BLOB_OVERHEAD_DIVISOR = 8 /* the allocator rounds sizes up by an eighth on average */
};

/* Builds in `space` the key of a head in msg->heads: the slot, the channel's type, and its id. */
static struct bytes head_key(uint32_t slot, struct channel channel, uint8_t space[HEAD_KEY_MAX])
{
    assert(channel.id.len <= CHANNEL_ID_MAX_BYTES);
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
    list_init(&msg->shared_lru);

    msg->unchanged_after = msg->slot_count == 0 ? NULL : alloc_array(msg->slot_count, sizeof(*msg->unchanged_after));
    msg->shared_rules = msg->slot_count == 0 ? NULL : alloc_array(msg->slot_count, sizeof(*msg->shared_rules));
    for (uint32_t slot = 0; slot < msg->slot_count; slot++)
        msg->unchanged_after[slot] = UINT64_MAX;
}

void heads_done(struct msg *msg)
{
    map_free(msg->heads, head_free);
    free(msg->unchanged_after);
    free(msg->shared_rules);
    buf_done(&msg->encoded_item);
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

void heads_publish(struct msg *msg)
{
    /* No work is needed under the lock. A thread that takes it later sees all that this thread has written before. */
    lock_heads(msg);
    unlock_heads(msg);
}

/* ---- under the lock --------------------------------------------------------------------------- */

static struct head *find(const struct msg *msg, uint32_t slot, struct channel channel)
{
    uint8_t space[HEAD_KEY_MAX];
    return map_find(msg->heads, head_key(slot, channel, space));
}

/* Two events can make a head newer than a snapshot: a later entry may change the channel, or all rows of a slot are
 * replaced, so that log indexes repeat. */
static bool is_valid_for(const struct msg *msg, uint64_t valid_from, struct head_version version)
{
    return version.epoch == atomic_load(&msg->heads_epoch) && valid_from <= version.applied_index;
}

/* Accounts for what the head now has in the shared memory, and makes it the last to be evicted. */
static void count_shared(struct msg *msg, struct head *head)
{
    uint64_t bytes = newest_bytes(&head->newest);
    bytes += bytes / BLOB_OVERHEAD_DIVISOR + (head->is_adopted ? 0 : head->bytes);
    msg->shared_bytes += bytes - head->shared_bytes;
    head->shared_bytes = (uint32_t)bytes;
    list_remove(&head->shared_link);
    if (bytes > 0)
        list_append(&msg->shared_lru, &head->shared_link);
}

static void take_out(struct msg *msg, struct head *head)
{
    uint8_t space[HEAD_KEY_MAX];
    newest_clear(&head->newest);
    msg->shared_bytes -= head->shared_bytes;
    list_remove(&head->shared_link);
    map_remove(msg->heads, head_key(head->slot, head->channel, space));
}

static void evict_shared(struct msg *msg, struct head *head)
{
    if (head->is_adopted) {
        newest_clear(&head->newest);
        count_shared(msg, head);
    } else {
        take_out(msg, head);
        head_free(head);
    }
}

/* Can free `head`, unless it is adopted. */
static void count_and_trim(struct msg *msg, struct head *head)
{
    count_shared(msg, head);
    while (msg->shared_bytes > msg->shared_max_bytes)
        evict_shared(msg, CONTAINER_OF(list_first(&msg->shared_lru), struct head, shared_link));
}

static void put(struct msg *msg, struct head *head)
{
    uint8_t space[HEAD_KEY_MAX];
    map_put(msg->heads, head_key(head->slot, head->channel, space), head);
}

/* ---- the disk thread -------------------------------------------------------------------------- */

struct head *heads_adopt(struct msg *msg, uint32_t slot, struct channel channel)
{
    lock_heads(msg);
    struct head *head = find(msg, slot, channel);
    if (head != NULL && !head->is_adopted) {
        head->is_adopted = true;
        count_shared(msg, head);
    }
    unlock_heads(msg);
    return head;
}

void heads_insert(struct msg *msg, struct head *head)
{
    head->is_adopted = true;
    lock_heads(msg);
    struct head *offered = find(msg, head->slot, head->channel); /* while this one was loaded */
    if (offered != NULL)
        evict_shared(msg, offered);
    put(msg, head);
    unlock_heads(msg);
}

void heads_remove(struct msg *msg, struct head *head)
{
    lock_heads(msg);
    if (msg->origin == NULL) /* a reader takes no offers */
        msg->unchanged_after[head->slot] = MAX(msg->unchanged_after[head->slot], head->valid_from);
    take_out(msg, head);
    unlock_heads(msg);
}

void heads_close_slot(struct msg *msg, uint32_t slot)
{
    lock_heads(msg);
    /* Other threads may still read snapshots of the slot's old rows. They must not get heads that are loaded from the
     * new rows. */
    atomic_fetch_add(&msg->heads_epoch, 1);
    msg->unchanged_after[slot] = UINT64_MAX;
    msg->shared_rules[slot].rules = NULL;

    struct list *next;
    for (struct list *at = msg->shared_lru.next; at != &msg->shared_lru; at = next) {
        struct head *head = CONTAINER_OF(at, struct head, shared_link);
        next = at->next;
        if (head->slot == slot)
            evict_shared(msg, head);
    }
    unlock_heads(msg);
}

void heads_open_slot(struct msg *msg, const struct slot *slot)
{
    lock_heads(msg);
    atomic_fetch_add(&msg->heads_epoch, 1); /* an earlier snapshot can be from the middle of an install */
    msg->unchanged_after[slot->id] = MAX(slot->applied.index, 1);
    msg->shared_rules[slot->id] = (struct shared_rules){&slot->rules, slot->applied.index};
    unlock_heads(msg);
}

void heads_share_rules(struct msg *msg, uint32_t slot, const struct retention_rules *rules, uint64_t valid_from)
{
    lock_heads(msg);
    msg->shared_rules[slot] = (struct shared_rules){rules, valid_from};
    unlock_heads(msg);
}

void head_begin_change(struct msg *msg, const struct slot *slot, struct head *head)
{
    lock_heads(msg);
    head->valid_from = slot->applied.index + 1;
    unlock_heads(msg);
}

bool head_is_known(struct msg *msg, const struct slot *slot, struct channel channel)
{
    lock_heads(msg);
    const struct head *head = find(msg, slot->id, channel);
    bool ret = head != NULL && head->is_adopted && head->exists; /* so that no reader affects what an entry writes */
    unlock_heads(msg);
    return ret;
}

void head_cache_message(struct msg *msg, struct head *head, uint64_t seq, const struct row_message *row, bool may_begin)
{
    lock_heads(msg);
    if (head->newest.blob != NULL || (may_begin && msg->shared_max_bytes > 0)) {
        newest_encode(seq, row, &msg->encoded_item);
        newest_add(&head->newest, seq, buf_bytes(&msg->encoded_item));
        count_and_trim(msg, head);
    }
    unlock_heads(msg);
}

void head_cache_delete(struct msg *msg, struct head *head, const struct range *ranges, uint32_t count)
{
    lock_heads(msg);
    newest_delete(&head->newest, ranges, count);
    count_and_trim(msg, head);
    unlock_heads(msg);
}

void head_cache_edit(struct msg *msg, struct head *head, uint64_t seq)
{
    lock_heads(msg);
    newest_drop_content(&head->newest, seq);
    count_and_trim(msg, head);
    unlock_heads(msg);
}

/* ---- any thread ------------------------------------------------------------------------------- */

/* Copies a channel row. The slices of *ret point into `space`. */
static void copy_row(const struct row_channel *row, struct buf *space, struct row_channel *ret)
{
    buf_clear(space);
    buf_append_bytes(space, row->retention);
    buf_append_bytes(space, row->skipped);
    buf_append_bytes(space, row->open);

    *ret = *row;
    ret->retention = row->retention.len == 0 ? BYTES_NONE : bytes_of(space->data, row->retention.len);
    ret->skipped = row->skipped.len == 0 ? BYTES_NONE : bytes_of(space->data + row->retention.len, row->skipped.len);
    ret->open = row->open.len == 0 ? BYTES_NONE : bytes_of(space->data + space->len - row->open.len, row->open.len);
}

bool head_copy(struct msg *msg, uint32_t slot, struct channel channel, struct head_version version, struct buf *space,
               struct row_channel *ret_row, struct found_message *ret_last)
{
    lock_heads(msg);
    const struct head *head = find(msg, slot, channel);
    bool is_copied = head != NULL && is_valid_for(msg, head->valid_from, version) && head->exists;
    if (is_copied) {
        copy_row(&head->row, space, ret_row);
        *ret_last = (struct found_message){
            .seq = head->last_seq, .timestamp_ms = head->last_timestamp_ms, .totals = head->totals};
    }
    unlock_heads(msg);
    return is_copied;
}

bool heads_get_lifetime(struct msg *msg, uint32_t slot, struct channel channel, const struct row_channel *row,
                        struct head_version version, struct lifetime *ret)
{
    lock_heads(msg);
    const struct shared_rules *shared = &msg->shared_rules[slot];
    bool is_valid = shared->rules != NULL && is_valid_for(msg, shared->valid_from, version);
    if (is_valid)
        *ret = lifetime_of(shared->rules, channel, row);
    unlock_heads(msg);
    return is_valid;
}

struct head_times head_get_times(struct msg *msg, uint32_t slot, struct channel channel, struct head_version version)
{
    struct head_times ret = {0};
    lock_heads(msg);
    const struct head *head = find(msg, slot, channel);
    if (head != NULL && is_valid_for(msg, head->valid_from, version))
        ret = head->times;
    unlock_heads(msg);
    return ret;
}

void head_offer_times(struct msg *msg, uint32_t slot, struct channel channel, struct head_version version,
                      struct head_times times)
{
    lock_heads(msg);
    struct head *head = find(msg, slot, channel);
    if (head != NULL && is_valid_for(msg, head->valid_from, version))
        head->times = times;
    unlock_heads(msg);
}

struct newest_copy head_share_newest(struct msg *msg, uint32_t slot, struct channel channel,
                                     struct head_version version)
{
    struct newest_copy ret = {0};
    lock_heads(msg);
    struct head *head = find(msg, slot, channel);
    if (head != NULL && is_valid_for(msg, head->valid_from, version)) {
        ret = newest_share(&head->newest);
        count_shared(msg, head);
    }
    unlock_heads(msg);
    return ret;
}

/* The caller's reads must have seen the whole snapshot. A row that a read has not waited for looks lost. */
void heads_offer(struct msg *msg, const struct head_offer *offer, struct newest_copy newest)
{
    bool is_sound = !store_would_have_waited() &&
                    (offer->row == NULL || offer->row->retention.len <= CHANNEL_LIMITS_MAX_BYTES) &&
                    message_id_log_index(offer->last.message_id) <= offer->version.applied_index;
    if (!is_sound) {
        newest_clear(&newest);
        return;
    }

    struct head *new = head_new(offer->slot, offer->channel);
    if (offer->row != NULL) {
        head_set_row(new, offer->row);
        head_set_last_message(new, offer->last);
    }
    new->bytes = head_size(new);
    new->valid_from = offer->version.applied_index;

    lock_heads(msg);
    struct head *head = find(msg, offer->slot, offer->channel);
    if (head == NULL && is_valid_for(msg, msg->unchanged_after[offer->slot], offer->version)) {
        put(msg, head = new);
        new = NULL;
    }
    if (head != NULL && is_valid_for(msg, head->valid_from, offer->version) && head->last_seq == offer->last.seq) {
        bool has_more = head->newest.blob == NULL || newest.first_seq <= head->newest.first_seq;
        if (newest.blob != NULL && (has_more || offer->has_missing_text)) {
            struct newest_copy old = head->newest;
            head->newest = newest;
            newest = old;
        }
        count_and_trim(msg, head);
    }
    unlock_heads(msg);

    newest_clear(&newest);
    if (new != NULL)
        head_free(new);
}

struct msg_cache_stats msg_cache_stats(struct msg *msg)
{
    struct msg_cache_stats ret = {.bytes = atomic_load(&msg->heads_bytes),
                                  .limit_bytes = msg->heads_max_bytes,
                                  .hits = atomic_load(&msg->head_hits),
                                  .misses = atomic_load(&msg->head_misses),
                                  .newest_limit_bytes = msg->shared_max_bytes,
                                  .page_hits = atomic_load(&msg->page_hits),
                                  .page_misses = atomic_load(&msg->page_misses)};
    lock_heads(msg);
    ret.newest_bytes = msg->shared_bytes;
    unlock_heads(msg);
    return ret;
}
