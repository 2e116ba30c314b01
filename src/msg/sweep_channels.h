/* SPDX-License-Identifier: Apache-2.0 */
/* A set of channels for a sweep (sweep.h): one bit for the hash of each. It has no names, and may seem to have channels
 * that were never added. Thread: any. */
#ifndef MSG_SWEEP_CHANNELS_H
#define MSG_SWEEP_CHANNELS_H

#include "base/channel.h"
#include "base/hash.h"

enum { SWEEP_CHANNEL_BITS = 16384 };

/* Initialize it with zeros. */
struct sweep_channels {
    bool has_all, has_any;
    uint8_t bits[SWEEP_CHANNEL_BITS / 8];
};

/* Not channel_hash, of which all channels of a slot share a part. */
static inline uint64_t sweep_channel_bit(struct channel channel)
{
    return hash64_of(channel.id, /* seed */ 0x53574545500000ull + channel.type) % SWEEP_CHANNEL_BITS;
}

static inline void sweep_channels_add(struct sweep_channels *set, struct channel channel)
{
    uint64_t bit = sweep_channel_bit(channel);
    set->bits[bit / 8] |= (uint8_t)(1 << bit % 8);
    set->has_any = true;
}

static inline bool sweep_channels_has(const struct sweep_channels *set, struct channel channel)
{
    uint64_t bit = sweep_channel_bit(channel);
    return set->has_all || (set->bits[bit / 8] >> bit % 8 & 1) != 0;
}

#endif
