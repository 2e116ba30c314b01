/* SPDX-License-Identifier: Apache-2.0 */
/* One step of a feed in one slot: the next events of all channels that match a filter.
 *
 * A reader that applies the events in their order, and asks again with `next` until `more` is false, holds exactly the
 * messages of these channels. That is also true if it holds more than its place says, so events can be repeated.
 * The messages of a channel ascend. A delete can come before older messages. Each step reads a new snapshot, so no
 * message comes after its delete or after a later version, unless the reader moves to a replica that is further behind.
 *
 * Plain values. Slices and arrays of answers are in the arena that the caller passes. Thread: any. */
#ifndef MSG_FEED_H
#define MSG_FEED_H

#include "base/message.h"
#include "msg/feed_cursor.h"

enum { FEED_ITEMS_MAX = 1024, FEED_EVENTS_MAX = 4 * FEED_ITEMS_MAX };

/* Where a reader is in a slot. A cursor has the first two fields. The others only save work, and may be zero. */
struct feed_place {
    uint64_t index;
    struct feed_scan scan;
    uint64_t sent_id;  /* the messages of the entry after index were sent up to this message id */
    struct channel at; /* the name of the channel scan.number */
};

struct feed_query {
    uint32_t slot;
    uint64_t history; /* the present one. node_ask sets it */
    struct feed_filter filter;
    struct feed_place place;
    /* The changes, records or channels that it looks at: up to FEED_ITEMS_MAX. 0: it only checks the place */
    uint32_t max_items;
    uint64_t max_bytes; /* 1 to MSG_PAGE_MAX_BYTES; the last event may exceed it */
    bool may_scan;      /* false: do not begin a scan, because a cursor has room for only one */
};

enum feed_event_kind {
    FEED_MESSAGE, /* channel, number, message */
    FEED_DELETE,  /* channel, ranges of seqs. From the delete log: number is its log index, and deleted_at_ms is set */
    FEED_EDIT,    /* like FEED_MESSAGE, for a message that the reader may hold: as it is now */
    FEED_FORGET,  /* ranges of channel numbers: drop the messages that were sent with one of them */
};

struct msg_message;

struct feed_event {
    uint8_t kind; /* enum feed_event_kind */
    struct channel channel;
    uint64_t number; /* MESSAGE, EDIT: of its channel, see struct channel_trace */
    const struct msg_message *message;
    const struct range *ranges; /* ascending; at least one */
    uint32_t ranges_count;
    uint64_t deleted_at_ms;
};

struct feed_step {
    const struct feed_event *events;
    uint32_t count;
    struct feed_place next; /* after all events */
    bool more;
    bool needs_scan; /* nothing can be sent without may_scan */
    uint64_t applied_index;
};

/* The place of an included slot. */
struct feed_place feed_cursor_get(const struct feed_cursor *cursor, uint32_t slot);
/* Stores a place that a step has returned. Its scan replaces that of any other slot. */
void feed_cursor_set(struct feed_cursor *cursor, uint32_t slot, const struct feed_place *place);

#endif
