/* SPDX-License-Identifier: Apache-2.0 */
/* Channel names (type and id), the slot of a channel, and message ids. Thread: any. */
#ifndef BASE_CHANNEL_H
#define BASE_CHANNEL_H

#include "base/bytes.h"
#include "base/why.h"

enum { CHANNEL_ID_MAX_BYTES = 255, SLOTS_MAX = 4096 };

struct channel {
    uint8_t type;
    struct bytes id; /* borrowed; channel_check says what it may be */
};

/* Slot of the channel: CRC-32 of its id modulo slot_count. The type does not count. */
uint32_t channel_slot(struct channel channel, uint32_t slot_count);
/* Checks an id: 1 to 255 bytes of UTF-8 without control characters, and neither "." nor "..".
 * Errors: ERR_BAD_CHANNEL, with the reason in why */
MUST_USE enum err channel_check(struct channel channel, struct why *why);
static inline bool channel_is_equal(struct channel a, struct channel b)
{
    return a.type == b.type && bytes_is_equal(a.id, b.id);
}

/* Holds the rows of forgotten channels in a slot. channel_check refuses this id, so no client can name it. */
#define CHANNEL_FORGOTTEN ((struct channel){0, bytes_of(".", 1)})
/* 16 bits of a hash of type and id: too few to tell the name. */
uint32_t channel_short_hash(struct channel channel);
/* 52 bits of a hash of type and id, never 0. For tables in memory. */
uint64_t channel_hash(struct channel channel);

/* What a delete record has in place of the name of a forgotten channel. A feed names the channel by it. */
struct channel_trace {
    uint64_t number; /* row_channel.number: unique in the slot, and not derived from the name */
    uint32_t hash;   /* channel_short_hash */
    bool is_last;    /* this record removed the channel */
};

/* A message id is made of the slot (12 bits), the log index of the entry (40) and the position in the entry (11). */
enum { MESSAGE_ID_POSITION_BITS = 11, MESSAGE_ID_INDEX_BITS = 40, ENTRY_MESSAGES_MAX = 2048 };
static inline uint64_t message_id_of(uint32_t slot, uint64_t log_index, uint32_t position)
{
    return ((uint64_t)slot << (MESSAGE_ID_POSITION_BITS + MESSAGE_ID_INDEX_BITS)) |
           (log_index << MESSAGE_ID_POSITION_BITS) | position;
}
static inline uint64_t message_id_log_index(uint64_t message_id)
{
    return (message_id >> MESSAGE_ID_POSITION_BITS) & (((uint64_t)1 << MESSAGE_ID_INDEX_BITS) - 1);
}
static inline uint32_t message_id_slot(uint64_t message_id)
{
    return (uint32_t)(message_id >> (MESSAGE_ID_POSITION_BITS + MESSAGE_ID_INDEX_BITS));
}

#endif
