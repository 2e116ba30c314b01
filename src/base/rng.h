/* SPDX-License-Identifier: Apache-2.0 */
/* Pseudo-random numbers that repeat with the same seed (splitmix64; Steele, Lea and Flood, 2014). For
 * secrets use sys/random.h. Not thread-safe. */
#ifndef BASE_RNG_H
#define BASE_RNG_H

#include <stdint.h>

struct rng {
    uint64_t state;
};

static inline struct rng rng_of(uint64_t seed)
{
    return (struct rng){seed};
}

/* Returns the next 64 bits. The constants and shifts are those of splitmix64. */
static inline uint64_t rng_next(struct rng *rng)
{
    uint64_t z = (rng->state += 0x9e3779b97f4a7c15ull);
    z = (z ^ (z >> 30)) * 0xbf58476d1ce4e5b9ull;
    z = (z ^ (z >> 27)) * 0x94d049bb133111ebull;
    return z ^ (z >> 31);
}

/* Uniform in [0, limit); 0 if limit is 0. */
static inline uint64_t rng_below(struct rng *rng, uint64_t limit)
{
    /* The high half of the 128-bit product scales the random number to the limit, without a division. */
    return limit == 0 ? 0 : (uint64_t)(((unsigned __int128)rng_next(rng) * limit) >> 64);
}

/* Uniform in [low, high]. */
static inline uint64_t rng_between(struct rng *rng, uint64_t low, uint64_t high)
{
    uint64_t width = high - low + 1;
    /* The width wraps around to 0 if the range has all 2^64 values. */
    return width == 0 ? rng_next(rng) : low + rng_below(rng, width);
}

#endif
