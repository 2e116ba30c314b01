/* SPDX-License-Identifier: Apache-2.0 */
/* The query for the changes of a channel since the position of a reader. Pages, tails, sync and the feed all use it.
 *
 * A reader applies each answer in this order: it replaces the messages of `edited`, drops the seqs of `deleted` and
 * `records`, and stores `messages`, overwriting any message with the same seq. It then asks again with `next` until
 * `more` is false. After that it holds no deleted message and no replaced text, however old its position was. An answer
 * may list edits and deletes of seqs that the reader does not hold.
 *
 * Log indexes and seqs of different histories (node_history) cannot be compared, so a position of another history is an
 * error.
 *
 * Slices and arrays of answers are in the arena that the caller passes. Thread: any. */
#ifndef MSG_CHANGES_H
#define MSG_CHANGES_H

#include "base/channel.h"
#include "base/err.h"
#include "base/ranges.h"
#include "base/retention.h"

/* How much of a channel a reader knows. To start at a known point, set the first three fields and zero the others. */
struct msg_position {
    uint64_t history; /* 0: the reader holds nothing, and needs no earlier delete. All fields are then 0 */
    uint64_t index;   /* the reader has applied all deletes and edits up to this log index */
    uint64_t seq;     /* the reader needs no message up to this seq */
    /* The two fields of a scan. If the delete log no longer reaches back to `index`, the reader is sent all deleted
     * ranges and edited messages of the channel instead, in seq order. It has received them up to scan_seq (0: no scan
     * has begun), as of log index scan_index or later. */
    uint64_t scan_seq, scan_index;
    /* The answers so far show the channel as of this log index, which is above `index`; 0: they do not. They may have
     * sent a version from there, or left out an edit because a later entry has replaced it. A replica that has not
     * applied this index could return an older version than the reader holds, or never send that edit. */
    uint64_t seen_index;
    /* The first and the last seq that were left out because they had expired, although they may be shown again; start 0:
     * none. If one of these seqs is shown when deletes no longer lag, the reader gets the messages from there on again. */
    struct range hidden;
};

/* Widens *all so that it includes `seqs`. In both, the start 0 means none. */
static inline void msg_note_hidden(struct range *all, struct range seqs)
{
    if (seqs.start != 0)
        *all = all->start == 0 ? seqs : (struct range){MIN(all->start, seqs.start), MAX(all->end, seqs.end)};
}

/* Convert a position to and from the form in which it is encoded, which has no field `hidden`. */
struct msg_position msg_position_pack(struct msg_position position);
struct msg_position msg_position_unpack(struct msg_position position);

/* Checks the bounds of the fields. Call it for each position that comes from a client or another node. */
static inline bool msg_position_is_valid(const struct msg_position *position)
{
    /* The OR of the fields is 0 only if all are, and above INT64_MAX only if one is. */
    uint64_t all = position->index | position->seq | position->scan_seq | position->scan_index | position->seen_index;
    return position->history == 0 ? all == 0 : all <= INT64_MAX;
}

/* Returns the log index that a replica must have applied to continue from this position. */
static inline uint64_t msg_position_min_index(const struct msg_position *position)
{
    uint64_t index = MAX(position->index, position->scan_index);
    return MAX(index, position->seen_index);
}

struct msg_reader {
    struct channel channel;
    struct msg_position position;
    /* position.seq is not known: the reader needs the messages of the entries after position.index */
    bool is_by_index;
    uint64_t read_seq; /* `unread` of the answer counts the messages above this seq */
};

enum {
    MSG_READERS_MAX = 1024,
    MSG_CHANGE_RANGES_MAX = 65536, /* `deleted` of one channel has fewer ranges than this */
    MSG_UNREAD_EXACT_MAX = 1000,   /* an unread count below this is exact */
    MSG_CHANGE_EDITS_MAX = 1000    /* limit of `edited` for one channel */
};

/* Asks for the changes of several channels of one slot. All are read from the same snapshot. */
struct msg_changes_query {
    uint32_t slot;
    uint64_t history; /* the cluster's current history; node_ask sets it */
    const struct msg_reader *readers;
    uint32_t readers_count; /* 1 to MSG_READERS_MAX */
    uint32_t limit;         /* messages of each channel: 1 to MSG_PAGE_MAX_MESSAGES */
    bool newest;            /* if more than `limit` messages are new, leave out the older ones */
    bool wants_records;     /* return delete records as they are, instead of adding their ranges to `deleted` */
    /* Size limit for all channels together; the first message or record may exceed it. 0: MSG_PAGE_MAX_BYTES */
    uint64_t max_bytes;
    /* Leaves out the messages and delete records of entries after this log index; 0: no limit. next.index of the answer
     * can still be higher. If a later entry has edited or deleted a message that was edited up to this index, the
     * answer has the result of that entry. */
    uint64_t through_index;
    struct hiding hiding; /* see struct msg_query */
};

struct msg_message;
struct msg_delete_record;

struct msg_change {
    /* OK, or ERR_UNKNOWN_HISTORY: the position is of another history. All other fields are then 0 */
    enum err err;
    /* The reader's position is ahead of this replica. Nothing is returned, because the replica could still have a
     * message that the reader has dropped. After a linearizable read, this means that the position is invalid. */
    bool is_behind;
    /* Whether the channel has changed. If not, only `start` and `next` are set; the reader may keep its position. */
    bool is_changed;
    bool more; /* ask again with `next`. Messages are returned only after all pending deletes */

    const struct msg_message *edited; /* current versions, in any order. None of them is in `messages`. Growth counts */
    uint32_t edited_count;
    const struct range *deleted; /* ascending and not adjacent; excludes the ranges of `records` */
    uint32_t deleted_count;
    const struct msg_delete_record *records; /* with wants_records; by log index, without edits */
    uint32_t records_count;
    const struct msg_message *messages; /* ascending */
    uint32_t messages_count;
    struct range gap; /* with newest: the seqs that were left out; start 0: none */

    uint64_t first_seq, last_seq; /* as in struct msg_page */
    uint64_t unread;              /* number of messages above read_seq that are not deleted or hidden */
    bool unread_is_lower_bound;   /* there are more; `unread` is at least MSG_UNREAD_EXACT_MAX */

    /*
     * A stream sends a position with each event:
     * - before all of `edited` and `deleted` are sent: msg_change_during
     * - after them: `start`
     * - after a record: `start` with the record's log index
     * - after a message: msg_change_after
     * - after the whole answer: `next`
     */
    struct msg_position start, next;
};

struct msg_changes {
    /* The answers for the first `count` readers, at least one. Later readers are left out if max_bytes was reached. */
    const struct msg_change *items;
    uint32_t count;
    uint64_t bytes; /* counted towards max_bytes */
    uint64_t applied_index;
};

/* Returns the position of a reader that asked with `given`, and has applied only part of `edited` and `deleted`. */
struct msg_position msg_change_during(const struct msg_change *change, struct msg_position given);

/* Returns the position of a reader that has applied all deletes of the answer, and its messages up to seq. */
static inline struct msg_position msg_change_after(const struct msg_change *change, uint64_t seq)
{
    struct msg_position ret = change->next;
    ret.seq = seq;
    return ret;
}

#endif
