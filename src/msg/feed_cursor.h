/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The cursor of a change feed: the progress of a reader in each slot. Clients see the encoded bytes as base64url. A
 * cursor contains numbers but no channel names, because consumers store it and a name may have to be erased. Thread:
 * any.
 */
#ifndef MSG_FEED_CURSOR_H
#define MSG_FEED_CURSOR_H

#include "base/codec.h"
#include "msg/changes.h"
#include "base/why.h"

enum { FEED_CURSOR_MAX_BYTES = 256 + 7 * SLOTS_MAX }; /* when encoded. A slot usually needs 2 or 3 bytes */

/* Selects the channels that a feed reports. */
struct feed_filter {
    int type;            /* -1: all */
    struct bytes prefix; /* of the channel id; borrowed */
};

struct feed_slot {
    uint64_t index;        /* the reader has all changes up to this log index */
    bool is_included;      /* false: the feed does not read this slot */
    uint64_t hidden_index; /* as in struct feed_batch. The encoded cursor stays before it */
    /* The reader has all deletes up to here, if that is later than `index`: it has gone back for hidden messages. */
    uint64_t passed_index;
};

enum feed_phase {
    FEED_NO_SCAN,
    FEED_RECORDS,  /* sends the delete records */
    FEED_CHANNELS, /* sends the changes of each channel */
    FEED_NUMBERS,  /* sends the numbers of forgotten channels (FEED_FORGET) */
};

/* The progress of a scan of the feed. The feed normally finds changes in an in-memory list (recent.h). If that list
 * does not reach back to the reader's log index, the feed scans the slot's rows instead. A cursor stays valid if its
 * scan is dropped: the scan then starts again. */
struct feed_scan {
    uint8_t phase; /* enum feed_phase */
    /* The delete log has dropped records that the reader has not seen. FEED_CHANNELS makes up for that: it also sends
     * the deleted ranges and the edits of each changed channel. */
    bool missed_records;
    uint32_t slot;
    uint64_t target; /* the reader's log index in this slot when the scan is complete */
    /* The last item that the current phase has reached, from which the next query continues; 0: none yet. The items of
     * FEED_RECORDS are the log indexes of delete records. Those of the other phases are channel numbers
     * (row_channel.number). */
    uint64_t last_item;
    /* FEED_CHANNELS: the position within the channel whose number is last_item; all zero: that channel is complete */
    struct msg_position position;
    /* the highest log index of a FORGET that any replica had applied when it served the scan */
    uint64_t last_forget_index;
};

/* Values of feed_cursor.origin. A feed that begins at the stored cursor of a consumer has a hash that identifies the
 * consumer, with the bit FEED_FROM_CONSUMER set, so that the hash differs from the other two values. */
enum { FEED_FROM_START = 0, FEED_FROM_NOW = 1, FEED_FROM_CONSUMER = 2 };

struct feed_cursor {
    uint64_t cluster; /* identifies the cluster; a restore changes it */
    uint64_t filter;  /* feed_filter_hash */
    uint64_t origin;  /* where the feed began; see FEED_FROM_START */
    uint32_t slot_count;
    struct feed_slot *slots; /* slot_count of them */
    struct feed_scan scan;
    bool has_level_3; /* all nodes can decode passed_index, so it is encoded too */
};

/*
 * Returns the hash by which a cursor identifies its filter. A consumer can confirm only a cursor with the hash of its
 * own filter. No node stores the hash.
 */
uint64_t feed_filter_hash(struct feed_filter filter);
bool feed_filter_matches(struct feed_filter filter, struct channel channel);

/* Returns a cursor without included slots. Its array is in arena. */
struct feed_cursor feed_cursor_new(uint64_t cluster, struct feed_filter filter, uint32_t slot_count,
                                   struct arena *arena);
/* Appends the encoded cursor to buf. */
void feed_cursor_encode(struct buf *buf, const struct feed_cursor *cursor);
/*
 * Decodes a cursor from a client. ret->slots points into arena. The caller must check `cluster` and `filter`, and must
 * not trust the log indexes.
 * Errors: ERR_BAD_PARAMETER  damaged, from another version, or for another number of slots
 */
MUST_USE enum err feed_cursor_decode(struct bytes encoded, uint32_t slot_count, struct arena *arena,
                                     struct feed_cursor *ret, struct why *why);
void feed_scan_fields(struct codec *codec, struct feed_scan *scan);

#endif
