/* SPDX-License-Identifier: Apache-2.0 */
/* Wrappers of the XXH3 hash functions of the xxHash library. */
#include "base/hash.h"

#include <inttypes.h>
#include <stdio.h>
#include <xxhash.h>

struct hash128 hash128_of(struct bytes bytes, uint64_t key)
{
    XXH128_hash_t hash = XXH3_128bits_withSeed(bytes.data, bytes.len, key);
    return (struct hash128){hash.low64, hash.high64};
}

uint64_t hash64_of(struct bytes bytes, uint64_t key)
{
    return XXH3_64bits_withSeed(bytes.data, bytes.len, key);
}

uint64_t hash64_of_pair(uint64_t number, struct bytes bytes)
{
    /* Hash the number first, so that similar numbers give unrelated keys. "pair" is an arbitrary constant. */
    uint64_t key = hash64_of(bytes_of_string("pair"), number);
    return hash64_of(bytes.len == 0 ? bytes_of_string("") : bytes, key);
}

void hash128_hex(struct hash128 hash, char ret_text[HASH128_HEX_SIZE])
{
    snprintf(ret_text, HASH128_HEX_SIZE, "%016" PRIx64 "%016" PRIx64, hash.high, hash.low);
}
