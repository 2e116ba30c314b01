/* SPDX-License-Identifier: Apache-2.0 */
/* The rows of the store as structs. Their struct bytes members refer to memory of the caller, or, in rows
 * that were read, of the store_value or iterator. */
#ifndef STORE_ROWS_H
#define STORE_ROWS_H

#include "base/channel.h"
#include "base/delete_origin.h"
#include "base/hash.h"
#include "base/message.h"
#include "base/ranges.h"
#include "base/selection.h"

/* Totals of all messages of a channel up to a seq, including deleted ones. The totals of a range are the
 * difference of two rows. They count each message as it was first stored, so an edit does not change them. */
struct totals {
    uint64_t bytes;        /* payload bytes */
    struct hash128 digest; /* sum of row_message_hash */
};

/* The last edit of a message. It is a part of the message's row, and has a copy in the index of edited messages. */
struct row_edit {
    uint64_t log_index;   /* 0: the message is as it was first stored, also if it came with a higher version */
    struct totals excess; /* its bytes and its hash now, less those that the totals have for it; modulo 2^64, 2^128 */
};

struct row_message {
    uint64_t message_id; /* contains the log index: message_id_log_index */
    uint64_t timestamp_ms;
    struct message_body body;
    struct totals totals; /* up to and including this message */
    struct row_edit edit;
};

/* Written when a channel is created, at each delete, edit and import, and when its settings change, but not at sends. */
struct row_channel {
    uint64_t log_index;                   /* of the last write of this row */
    uint64_t created_ms;                  /* under max_idle, an import raises it (msg/apply/append.c) */
    uint64_t last_seq, last_timestamp_ms; /* at that time */
    struct totals totals_at_last;         /* at last_seq */
    uint64_t deleted_count;
    uint64_t deleted_bytes;  /* the totals less the bytes of the messages; modulo 2^64, because an edit can add some */
    uint64_t edited_count;   /* rows in the index of edited messages */
    uint64_t delete_version; /* number of deletes and edits applied */
    struct bytes retention;  /* encoded settings; empty: none */
    struct bytes skipped;    /* encoded ranges of seqs that were never used; empty: none. They are in deleted
                              * intervals, and deleted_count includes them */
    uint64_t number;         /* unique in the slot, like a message id of the entry that created the channel */
    struct import_mark import_mark;
};

/* An interval of deleted seqs. Adjacent intervals are merged. */
struct row_deleted {
    uint64_t start, end;                /* inclusive */
    struct totals before_start, at_end; /* totals at start - 1 and at end */
};

struct row_delete_record {
    uint64_t log_index, deleted_at_ms;
    struct channel channel;
    const struct range *ranges; /* ascending, merged */
    uint32_t ranges_count;
    uint64_t deleted_count, already_deleted;
    struct delete_origin origin;
    struct channel_trace trace; /* if the channel was forgotten; its id is then empty */
};

/* Recognizes a retry. It outlives its message, so it has nothing of the payload, and its key has only a hash of the
 * sender and the client_msg_no (row_dedup_id). */
struct row_dedup {
    uint64_t seq, log_index, timestamp_ms;
    uint32_t position; /* in its entry, for message_id */
};

/* A user has written in a channel. Deletes leave this row, so the user may have no messages there now. */
struct row_user_channel {
    uint64_t log_index; /* of the last write of this row */
    uint64_t first_seq; /* the user has no earlier message in the channel */
};

enum user_deletion_state { USER_DELETION_RUNNING, USER_DELETION_DONE, USER_DELETION_CANCELLED };

/* A job that deletes the messages of a selection, as one slot knows it. It covers the messages of earlier log entries. */
struct row_user_deletion {
    uint64_t log_index;         /* of the command that began it */
    uint64_t changed_index;     /* of the last write of this row */
    uint64_t ended_index;       /* of the command that ended it; 0: it runs */
    uint8_t state;              /* enum user_deletion_state */
    struct bytes job;           /* the job's id, the same in all slots */
    struct selection selection; /* when it has ended: after selection_withhold, but with a blocked user */
    bool blocks;                /* messages of its only user are refused */
    bool has_blocked;           /* it began with a block, which may have ended */
    bool erases;                /* every node purges its files of the messages now */
    struct delete_origin origin;
    uint64_t began_ms, ended_ms;
    uint64_t deletes, messages, last_index; /* what it deleted, and the last delete; see user_deletion_counted */
};

/* See store_put_mark. */
struct row_mark {
    uint64_t log_index, time_ms;
};

/* Every write to a slot that was acknowledged before time_ms has a log index up to log_index. */
struct row_current {
    uint64_t log_index, time_ms;
};

/* The applied position of a slot. */
struct row_applied {
    uint64_t index, term;
    struct hash128 digest; /* of the applied state at index */
};

enum { PEER_NONCE_BYTES = 16 };

/* The last start of another node that this node has seen. */
struct row_peer {
    uint64_t incarnation, boot;      /* of its data directory; its highest number of starts */
    uint8_t nonce[PEER_NONCE_BYTES]; /* of that start; it differs if a copy of the data directory was started */
};

/* Names the dedup row of a message. */
struct hash128 row_dedup_id(struct channel channel, struct bytes from_uid, struct bytes client_msg_no);

/* Hash of slot, channel, seq and all fields except totals and the excess. */
struct hash128 row_message_hash(uint32_t slot, struct channel channel, uint64_t seq, const struct row_message *row);
/* Likewise for the other rows that replicas compare. */
struct hash128 row_channel_hash(uint32_t slot, struct channel channel, const struct row_channel *row);
struct hash128 row_deleted_hash(uint32_t slot, struct channel channel, const struct row_deleted *row);
struct hash128 row_delete_record_hash(uint32_t slot, const struct row_delete_record *row);
struct hash128 row_dedup_hash(uint32_t slot, uint64_t generation, struct channel channel, struct hash128 id,
                              const struct row_dedup *row);
struct hash128 row_user_channel_hash(uint32_t slot, struct channel channel, struct bytes from_uid,
                                     const struct row_user_channel *row);
struct hash128 row_user_deletion_hash(uint32_t slot, const struct row_user_deletion *row);

#endif
