/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The query behind the change feed. It returns the next batch of events of one slot, for all channels that match a
 * filter.
 *
 * A reader that applies the events in order, and asks again with `next` until `more` is false, holds exactly the
 * messages of these channels. Events may be repeated: applying an event twice does no harm. The messages of a channel
 * come in ascending order, but a delete can come before older messages. Each query reads a new snapshot, so a message
 * never comes after its delete or after a later version, unless the reader moves to a replica that is further behind.
 *
 * Slices and arrays of answers are in the arena that the caller passes. Thread: any.
 */
#ifndef MSG_FEED_H
#define MSG_FEED_H

#include "base/message.h"
#include "msg/feed_cursor.h"

enum { FEED_ITEMS_MAX = 1024, FEED_EVENTS_MAX = 4 * FEED_ITEMS_MAX };

/* A reader's progress in one slot. `index`: the reader has all changes up to this log index. A cursor stores only
 * `index` and `scan`. The other fields may be zero. The next query then repeats the messages of a partly sent entry,
 * or has to look up the name of the channel. */
struct feed_progress {
    uint64_t index;
    struct feed_scan scan;
    uint64_t sent_id;            /* the reader also has the messages of the next entry up to this message id */
    struct channel scan_channel; /* the name of the channel whose number is scan.last_item */
};

struct feed_query {
    uint32_t slot;
    uint64_t history; /* the cluster's current history; node_ask sets it */
    struct feed_filter filter;
    struct feed_progress progress;
    /* Limit on the changes, delete records or channels that the query examines; at most FEED_ITEMS_MAX. 0: only
     * validate the progress */
    uint32_t max_items;
    uint64_t max_bytes; /* 1 to MSG_PAGE_MAX_BYTES; the last event may exceed it */
    bool may_scan; /* false: do not begin a scan (struct feed_scan). A cursor can store the scan of only one slot */
    struct hiding hiding; /* see struct msg_query */
};

enum feed_event_kind {
    FEED_MESSAGE, /* sets `channel`, `number` and `message` */
    /* sets `channel` and `ranges` (seqs); if it comes from a delete record, also `number` and deleted_at_ms */
    FEED_DELETE,
    FEED_EDIT,   /* like FEED_MESSAGE: the current version of a message that the reader may hold */
    FEED_FORGET, /* sets `ranges` (channel numbers): the reader must drop all messages of these channels */
};

struct msg_message;

struct feed_event {
    uint8_t kind; /* enum feed_event_kind */
    struct channel channel;
    uint64_t number; /* MESSAGE, EDIT: the channel number (struct channel_trace). DELETE: the log index */
    const struct msg_message *message;
    const struct range *ranges; /* ascending; at least one */
    uint32_t ranges_count;
    uint64_t deleted_at_ms;
};

struct feed_batch {
    const struct feed_event *events;
    uint32_t count;
    struct feed_progress next; /* the progress after the last event */
    bool more;
    bool needs_scan; /* the reader can only continue with a scan, and may_scan was false */
    uint64_t applied_index;
    /* The lowest log index from which a message was left out because it had expired, although it may be shown again; 0:
     * none */
    uint64_t hidden_index;
};

/* Returns the reader's progress in a slot. The cursor must include that slot. */
struct feed_progress feed_cursor_get(const struct feed_cursor *cursor, uint32_t slot);
/* Stores in the cursor the progress that msg_get_feed has returned. A cursor holds only one scan, so a scan in this
 * slot replaces that of any other slot. */
void feed_cursor_set(struct feed_cursor *cursor, uint32_t slot, const struct feed_progress *progress);
/* Keeps the encoded cursor before a batch's hidden_index, which may be 0, while the reader goes on. */
void feed_cursor_note_hidden(struct feed_cursor *cursor, uint32_t slot, uint64_t hidden_index);
/* Moves the reader back to the hidden messages that it has passed in a slot, if any. The slot must have no scan. */
void feed_cursor_go_back(struct feed_cursor *cursor, uint32_t slot);

#endif
