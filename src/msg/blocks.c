/* SPDX-License-Identifier: Apache-2.0 */
/* The blocked users. A user is usually blocked in every slot. So there is a single map of users, and each user has one
 * bit for each slot. */
#include "msg/blocks.h"

#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>

#include "base/alloc.h"
#include "base/check.h"
#include "base/list.h"
#include "base/map.h"

struct blocked_user {
    struct list link;
    struct bytes name;      /* follows `slots` in the same allocation */
    uint32_t blocked_count; /* the number of bits that are set in `slots`; at least 1 */
    uint8_t slots[];        /* one bit for each slot */
};

struct blocks {
    pthread_mutex_t lock;
    atomic_bool is_empty;
    uint32_t slot_count;
    struct map *by_name; /* owned, with its users */
    struct list users;
};

struct blocks *blocks_new(uint32_t slot_count)
{
    struct blocks *blocks = alloc_zero(sizeof(*blocks));
    int error = pthread_mutex_init(&blocks->lock, NULL);
    assert(error == 0);
    atomic_init(&blocks->is_empty, true);
    blocks->slot_count = slot_count;
    blocks->by_name = map_new();
    list_init(&blocks->users);
    return blocks;
}

void blocks_free(struct blocks *blocks)
{
    map_free(blocks->by_name, free);
    (void)pthread_mutex_destroy(&blocks->lock);
    free(blocks);
}

static void lock(struct blocks *blocks)
{
    int error = pthread_mutex_lock(&blocks->lock);
    assert(error == 0);
}

static void unlock(struct blocks *blocks)
{
    int error = pthread_mutex_unlock(&blocks->lock);
    assert(error == 0);
}

/* user is NULL if no slot blocks the user. */
static bool is_blocked_in(const struct blocked_user *user, uint32_t slot)
{
    return user != NULL && (user->slots[slot / 8] >> slot % 8 & 1) != 0;
}

/* Adds a user who is not blocked in any slot yet. The caller must then set the bit of a slot. */
static struct blocked_user *add_user(struct blocks *blocks, struct bytes name)
{
    size_t bits_bytes = (blocks->slot_count + 7) / 8;
    struct blocked_user *user = alloc_zero(sizeof(*user) + bits_bytes + name.len);
    if (name.len > 0)
        memcpy(user->slots + bits_bytes, name.data, name.len);
    user->name = bytes_of(user->slots + bits_bytes, name.len);

    list_append(&blocks->users, &user->link);
    map_put(blocks->by_name, name, user);
    atomic_store(&blocks->is_empty, false);
    return user;
}

/* Lifts the block of a user in one slot, if there is one. May free the user. */
static void unblock(struct blocks *blocks, struct blocked_user *user, uint32_t slot)
{
    if (!is_blocked_in(user, slot))
        return;

    user->slots[slot / 8] &= (uint8_t)~(1u << slot % 8);
    if (--user->blocked_count > 0)
        return;

    /* This was the last slot that blocked the user. */
    list_remove(&user->link);
    free(map_remove(blocks->by_name, user->name));
    atomic_store(&blocks->is_empty, list_is_empty(&blocks->users));
}

void blocks_set(struct blocks *blocks, uint32_t slot, struct bytes from_uid, bool is_blocked)
{
    assert(slot < blocks->slot_count);
    lock(blocks);
    struct blocked_user *user = map_find(blocks->by_name, from_uid);
    if (!is_blocked) {
        unblock(blocks, user, slot);
    } else if (!is_blocked_in(user, slot)) {
        if (user == NULL)
            user = add_user(blocks, from_uid);
        user->slots[slot / 8] |= (uint8_t)(1u << slot % 8);
        user->blocked_count++;
    }
    unlock(blocks);
}

void blocks_clear(struct blocks *blocks, uint32_t slot)
{
    assert(slot < blocks->slot_count);
    lock(blocks);
    for (struct list *at = blocks->users.next, *next; at != &blocks->users; at = next) {
        next = at->next; /* unblock may free the user */
        unblock(blocks, CONTAINER_OF(at, struct blocked_user, link), slot);
    }
    unlock(blocks);
}

bool blocks_has(struct blocks *blocks, uint32_t slot, struct bytes from_uid)
{
    assert(slot < blocks->slot_count);

    /* Every send comes here. While no one is blocked, it takes no lock. */
    if (blocks_is_empty(blocks))
        return false;

    lock(blocks);
    bool ret = is_blocked_in(map_find(blocks->by_name, from_uid), slot);
    unlock(blocks);
    return ret;
}

bool blocks_is_empty(const struct blocks *blocks)
{
    return atomic_load(&blocks->is_empty);
}
