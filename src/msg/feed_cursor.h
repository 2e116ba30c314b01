/* SPDX-License-Identifier: Apache-2.0 */
/* The cursor of a feed: how far its reader has got in each slot. Consumers store it, and names can be forgotten, so it
 * has only numbers. Clients see the encoded bytes as base64url. Thread: any. */
#ifndef MSG_FEED_CURSOR_H
#define MSG_FEED_CURSOR_H

#include "base/codec.h"
#include "msg/changes.h"
#include "base/why.h"

enum { FEED_CURSOR_MAX_BYTES = 256 + 7 * SLOTS_MAX }; /* encoded. A slot usually needs 2 or 3 bytes */

/* The channels of a feed. */
struct feed_filter {
    int type;            /* -1: all */
    struct bytes prefix; /* of the id; borrowed */
};

struct feed_slot {
    uint64_t index;   /* the reader has all changes up to this log index */
    bool is_included; /* false: the feed does not read this slot */
};

enum feed_phase {
    FEED_NO_SCAN,
    FEED_RECORDS,  /* `number` is the log index of the last delete record that was sent */
    FEED_CHANNELS, /* `number` is the channel that was looked at last; 0: none */
    FEED_NUMBERS,  /* the reader knows which channels up to `number` are gone */
};

/* The place in a slot that is being scanned. A cursor is also valid without it: the scan then begins again. */
struct feed_scan {
    uint8_t phase; /* enum feed_phase */
    bool repairs;  /* the delete log cannot tell what to drop */
    uint32_t slot;
    uint64_t target; /* the index of the slot after the scan */
    uint64_t number;
    struct msg_position position; /* FEED_CHANNELS: in that channel; all zero: it was sent completely */
};

enum { FEED_FROM_START, FEED_FROM_NOW };

struct feed_cursor {
    uint64_t cluster; /* the 16 hex digits of the cluster's identity, which changes with a restore */
    uint64_t filter;  /* feed_filter_hash */
    uint64_t origin;  /* where its feed began: one of FEED_FROM_*, or a hash that stands for one life of a consumer */
    uint32_t slot_count;
    struct feed_slot *slots; /* slot_count of them */
    struct feed_scan scan;
};

/* A cursor confirms deletes only for a consumer whose filter has the same hash. No node stores it. */
uint64_t feed_filter_hash(struct feed_filter filter);
bool feed_filter_matches(struct feed_filter filter, struct channel channel);

/* Returns a cursor without included slots. Its array is in arena. */
struct feed_cursor feed_cursor_new(uint64_t cluster, struct feed_filter filter, uint32_t slot_count,
                                   struct arena *arena);
/* Appends the encoded cursor to buf. */
void feed_cursor_encode(struct buf *buf, const struct feed_cursor *cursor);
/* The array of *ret is in arena. The caller compares `cluster` and `filter`. A client can make up any index.
 * Errors: ERR_BAD_PARAMETER  damaged, from another version, or for another number of slots */
MUST_USE enum err feed_cursor_decode(struct bytes encoded, uint32_t slot_count, struct arena *arena,
                                     struct feed_cursor *ret, struct why *why);
/* Writes or reads a scan inside another format. */
void feed_scan_fields(struct codec *codec, struct feed_scan *scan);

/* Whether the reader was sent the changes of the slot up to this log index. */
bool feed_cursor_covers(const struct feed_cursor *cursor, uint32_t slot, uint64_t log_index);

#endif
