/* SPDX-License-Identifier: Apache-2.0 */
/* A table in which each block has one place, and replaces the block that was there. */
#include "msg/id_hashes.h"

#include <pthread.h>
#include <stdlib.h>
#include <string.h>

#include "base/alloc.h"
#include "base/hash.h"

enum { BLOCKS = 4096 }; /* 2.2 MiB, for a million messages */

struct id_hashes {
    pthread_mutex_t lock;
    struct id_block *blocks; /* owned; NULL until the first is put */
};

struct id_hashes *id_hashes_new(void)
{
    struct id_hashes *cache = alloc_zero(sizeof(*cache));
    pthread_mutex_init(&cache->lock, NULL);
    return cache;
}

void id_hashes_free(struct id_hashes *cache)
{
    pthread_mutex_destroy(&cache->lock);
    free(cache->blocks);
    free(cache);
}

/* The blocks of a channel follow each other, so that they do not displace their own kind. */
static size_t place_of(struct id_block_key key)
{
    return (hash64_of(bytes_of(&key.channel_number, sizeof(key.channel_number)), key.slot) + key.number) % BLOCKS;
}

void id_hashes_get(struct id_hashes *cache, struct id_block_key key, struct id_block *ret)
{
    pthread_mutex_lock(&cache->lock);
    const struct id_block *block = cache->blocks == NULL ? NULL : &cache->blocks[place_of(key)];
    *ret = block != NULL && memcmp(&block->key, &key, sizeof(key)) == 0 ? *block : (struct id_block){.key = key};
    pthread_mutex_unlock(&cache->lock);
}

void id_hashes_put(struct id_hashes *cache, const struct id_block *block)
{
    pthread_mutex_lock(&cache->lock);
    if (cache->blocks == NULL)
        cache->blocks = alloc_zero(BLOCKS * sizeof(*cache->blocks));
    cache->blocks[place_of(block->key)] = *block;
    pthread_mutex_unlock(&cache->lock);
}
