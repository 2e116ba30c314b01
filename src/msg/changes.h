/* SPDX-License-Identifier: Apache-2.0 */
/* What has changed in a channel since the position of a reader. This one query serves pages, tails, sync and the feed.
 *
 * A reader that applies each answer, and asks again with `next` until `more` is false, holds no deleted message
 * and no replaced text, however old its position was. It replaces the messages of `edited`, drops the seqs of `deleted`
 * and `records`, and then stores `messages`, each in place of any message with the same seq. It may be told to replace or
 * to drop seqs that it does not hold.
 *
 * A history is the life of a cluster between two restores. Its number is a part of the identity of the cluster
 * (node_history). Log indexes and seqs of different histories cannot be compared, so a position of another history is an
 * error.
 *
 * Plain values. Slices and arrays of answers are in the arena that the caller passes. Thread: any. */
#ifndef MSG_CHANGES_H
#define MSG_CHANGES_H

#include "base/channel.h"
#include "base/err.h"
#include "base/ranges.h"

/* How much of a channel a reader knows. To begin at a known place, set the first three fields and zero the others. */
struct msg_position {
    uint64_t history; /* 0: the reader holds nothing, and needs no earlier delete. All fields are then 0 */
    uint64_t index;   /* it has dropped everything that was deleted or replaced up to this log index */
    uint64_t seq;     /* it needs no message up to this seq */
    /* The delete log lacks records after index, so the reader gets all deleted intervals and edits. It has those up to
     * scan_seq, as they were at scan_index or later. scan_seq 0: no scan has begun. In both cases the reader has no
     * edit after scan_index, which shows whether a replica lacks one of its edits */
    uint64_t scan_seq, scan_index;
};

/* Check each position that comes from outside. */
static inline bool msg_position_is_valid(const struct msg_position *position)
{
    uint64_t all = position->index | position->seq | position->scan_seq | position->scan_index;
    return position->history == 0 ? all == 0 : all <= INT64_MAX;
}

struct msg_reader {
    struct channel channel;
    struct msg_position position;
    /* position.seq is not known: the reader needs the messages of the entries after position.index */
    bool is_by_index;
    uint64_t read_seq; /* for `unread` */
};

enum {
    MSG_READERS_MAX = 1024,
    MSG_CHANGE_RANGES_MAX = 65536, /* `deleted` of one channel has fewer */
    MSG_CHANGE_EDITS_MAX = 1000    /* `edited` of one channel */
};

/* The channels of one slot, in one snapshot. */
struct msg_changes_query {
    uint32_t slot;
    uint64_t history; /* the present one. node_ask sets it */
    const struct msg_reader *readers;
    uint32_t readers_count; /* 1 to MSG_READERS_MAX */
    uint32_t limit;         /* messages of each channel: 1 to MSG_PAGE_MAX_MESSAGES */
    bool newest;            /* if more than `limit` messages are new, leave out the older ones */
    bool wants_records;     /* return delete records as they are, instead of adding their ranges to `deleted` */
    /* Of all channels together; the first message or record may exceed it. 0: MSG_PAGE_MAX_BYTES, the maximum */
    uint64_t max_bytes;
    /* No messages and records of later entries; next.index can be higher. An edit can be left out if a later entry has
     * edited or deleted the same message. 0: no limit */
    uint64_t through_index;
};

struct msg_message;
struct msg_delete_record;

struct msg_change {
    /* OK, or ERR_UNKNOWN_HISTORY: the position is of another history. All other fields are then 0 */
    enum err err;
    /* This replica has not applied the position's index yet, so it could return a message that the reader has dropped.
     * Nothing is returned. After a linearizable read, it means that the position is false */
    bool is_behind;
    bool is_changed; /* false: only `start` and `next` are set, and the old position is as good as they are */
    bool more;       /* ask again with `next`. No messages are returned while deletes are left */

    const struct msg_message *edited; /* as they are now, in any order. None of them is in `messages` */
    uint32_t edited_count;
    uint64_t edited_index;       /* of the last of these edits */
    const struct range *deleted; /* ascending, with gaps between them; without the ranges of `records` */
    uint32_t deleted_count;
    const struct msg_delete_record *records; /* with wants_records; by log index, without edits */
    uint32_t records_count;
    const struct msg_message *messages; /* ascending */
    uint32_t messages_count;
    struct range gap; /* with newest: the seqs that were left out; start 0: none */

    uint64_t first_seq, last_seq; /* as in struct msg_page */
    uint64_t unread;              /* number of messages above read_seq that are not deleted */

    /* Streams need a position for each event. At first it is msg_change_during. After all of `edited` and `deleted`
     * it is `start`. After a record it is `start` with the record's log index. After a message it is msg_change_after.
     * After everything it is `next`. */
    struct msg_position start, next;
};

struct msg_changes {
    /* For the first `count` readers, at least one. max_bytes was reached if some are missing */
    const struct msg_change *items;
    uint32_t count;
    uint64_t bytes; /* counted towards max_bytes */
    uint64_t applied_index;
};

/* The position of a reader that has asked with `given`, and has applied only some of `edited` and `deleted`. */
struct msg_position msg_change_during(const struct msg_change *change, struct msg_position given);

/* The position of a reader that has applied all deletes of the answer, and its messages up to seq. */
static inline struct msg_position msg_change_after(const struct msg_change *change, uint64_t seq)
{
    struct msg_position ret = change->next;
    ret.seq = seq;
    return ret;
}

#endif
