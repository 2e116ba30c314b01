/* SPDX-License-Identifier: Apache-2.0 */
/* The part of types.h for searches of words (README.md, "How a search works"). */
#ifndef MSG_SEARCH_H
#define MSG_SEARCH_H

#include "base/channel.h"
#include "base/selection.h"

struct msg_message;

enum {
    MSG_SEARCH_WORDS_MAX = 16,
    MSG_SEARCH_WORD_MAX_BYTES = 256, /* also of the name of a payload's member */
    MSG_SEARCH_CHANNELS_MAX = 1024,  /* in the list of a search, and in an answer with places */
    MSG_SEARCH_PLACES_MAX = 64,      /* in one query for hits */
    MSG_SEARCH_HITS_MAX = 1000,
    MSG_SEARCH_CHUNK_MIN = 16, /* the seqs of a channel's first chunk */
    MSG_SEARCH_CHUNK_MAX = 4096
};

/* A point in the order of a search: the latest time first, then by channel, then the highest seq first.
 *
 * As the state of a channel, it says that the seqs above `seq` have been searched, and that no other message of the
 * channel is later than time_ms. */
struct msg_place {
    uint64_t time_ms;
    struct channel channel; /* no id: before all channels */
    uint64_t seq;           /* 0: nothing is left to search in the channel */
    uint32_t chunk;         /* how many seqs to read next */
};

/* Returns a negative number if `one` comes first in a search, and 0 if both are the same point. */
static inline int msg_place_compare(const struct msg_place *one, const struct msg_place *other)
{
    if (one->time_ms != other->time_ms)
        return one->time_ms > other->time_ms ? -1 : 1;
    if (one->channel.type != other->channel.type)
        return one->channel.type < other->channel.type ? -1 : 1;
    int order = bytes_compare(one->channel.id, other->channel.id);
    return order != 0 ? order : (one->seq < other->seq) - (one->seq > other->seq);
}

/* Asks where a search begins in each of its channels in one slot. */
struct msg_places_query {
    const struct channel *channels; /* none: those of `type` and `prefix` */
    uint32_t channels_count;
    struct type_filter type;
    struct bytes prefix;
    struct channel after;   /* `next` of the previous answer; no id: from the beginning */
    struct msg_place start; /* leaves out the messages that come before it */
    uint64_t since_ms;      /* and those that are older than this */
};

struct msg_places {
    const struct msg_place *items; /* of the channels with something to search */
    uint32_t count;
    uint32_t channels_count; /* all that were examined */
    struct channel next;     /* no id: the slot has no more channels */
};

/* Searches one chunk in each of the first channels of `places`. */
struct msg_search_query {
    const struct msg_place *places; /* in the order of the search; at least one */
    uint32_t places_count;
    const struct bytes *words; /* all must occur; at least one, and none is empty */
    uint32_t words_count;
    struct bytes member;   /* look only in this member of payloads that are JSON objects; empty: everywhere */
    struct bytes from_uid; /* empty: any */
    uint64_t since_ms;
    uint32_t limit;     /* of hits; at least 1 */
    uint32_t chunk_max; /* at least 1 */
    uint64_t rows_max;  /* begin no further chunk after this many messages */
};

struct msg_hit {
    uint32_t place; /* the index of its channel in the query's places */
    const struct msg_message *message;
};

struct msg_search {
    const struct msg_place *places; /* the new state of the query's first channels; at least one */
    uint32_t places_count;
    const struct msg_hit *hits; /* all between their old and new places */
    uint32_t hits_count;
    uint64_t scanned_count; /* messages */
};

#endif
