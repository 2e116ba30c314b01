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

/* Returns the slot of a channel: the CRC-32 of its id modulo slot_count. The type has no effect. Stored data depends on
 * the result, so it must not change. */
uint32_t channel_slot(struct channel channel, uint32_t slot_count);
/* Checks an id: 1 to 255 bytes of UTF-8 without control characters, and neither "." nor "..".
 * Errors: ERR_BAD_CHANNEL, with the reason in why */
MUST_USE enum err channel_check(struct channel channel, struct why *why);
static inline bool channel_is_equal(struct channel a, struct channel b)
{
    return a.type == b.type && bytes_is_equal(a.id, b.id);
}

/* The pseudo-channel under which each slot stores the dedup rows of its forgotten channels. channel_check refuses this
 * id, so no client can name it. */
#define CHANNEL_FORGOTTEN ((struct channel){0, bytes_of(".", 1)})
/* Returns 52 bits of a hash of type and id, never 0. Use it only for tables in memory. */
uint64_t channel_hash(struct channel channel);

/* The size of selection.foreign_consumers (selection.h) if it lists all consumers of a cluster. */
enum { FOREIGN_CONSUMERS_MAX_BYTES = 512 };

/* Identifies a forgotten channel. Delete records and the change feed have this instead of the name. */
struct channel_trace {
    uint64_t number; /* row_channel.number: unique in the slot, and not derived from the name */
    bool is_last;    /* this delete record is the one that removed the channel */
    /* The token_prefix (selection.h) of the job that forgot the channel. The id began with it, and was longer. May be
     * empty. Borrowed. */
    struct bytes token_prefix;
    struct bytes foreign_consumers; /* the selection.foreign_consumers of the same job. Borrowed */
};

/* A message id is made of, from the high bits to the low: the slot (12 bits), the log index of the entry that stored
 * the message (40 bits), and the position of the message within that entry (11 bits). */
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
