/* SPDX-License-Identifier: Apache-2.0 */
/* Hashes (XXH3 with a seed), and sums of them. Replicas compare the sum of the hashes of their rows. With a sum, the
 * order of the rows does not matter, and the hash of a removed row can be subtracted. This finds faults of software
 * and hardware, but does not protect against attackers. Thread: any. */
#ifndef BASE_HASH_H
#define BASE_HASH_H

#include "base/bytes.h"

struct hash128 {
    uint64_t low, high;
};

/* Hashes bytes, with key as the seed. Use a constant key, and never change it: stored hashes depend on it. */
struct hash128 hash128_of(struct bytes bytes, uint64_t key);
uint64_t hash64_of(struct bytes bytes, uint64_t key);
/* Hashes a number together with a byte string. Do not pass the number to hash64_of as its key instead: similar keys
 * with similar short strings can give the same hash. */
uint64_t hash64_of_pair(uint64_t number, struct bytes bytes);
/* Add and subtract hashes as 128-bit numbers, which wrap around. */
static inline struct hash128 hash128_add(struct hash128 a, struct hash128 b)
{
    unsigned __int128 sum = (((unsigned __int128)a.high << 64) | a.low) + (((unsigned __int128)b.high << 64) | b.low);
    return (struct hash128){(uint64_t)sum, (uint64_t)(sum >> 64)};
}
static inline struct hash128 hash128_sub(struct hash128 a, struct hash128 b)
{
    unsigned __int128 difference =
        (((unsigned __int128)a.high << 64) | a.low) - (((unsigned __int128)b.high << 64) | b.low);
    return (struct hash128){(uint64_t)difference, (uint64_t)(difference >> 64)};
}
static inline bool hash128_is_equal(struct hash128 a, struct hash128 b)
{
    return a.low == b.low && a.high == b.high;
}
#define HASH128_HEX_SIZE 33
/* Writes 32 lower-case hex digits, high half first. */
void hash128_hex(struct hash128 hash, char ret_text[HASH128_HEX_SIZE]);

#endif
