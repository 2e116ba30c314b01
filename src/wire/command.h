/* SPDX-License-Identifier: Apache-2.0 */
/* Log commands, the payload of DATA entries. A command contains every time and random number that is needed to apply
 * it, so that all replicas get the same result. README.md describes the bodies. Thread: any.
 *
 *   0  u8   version (COMMAND_VERSION)
 *   1  u8   kind
 *   2  le16 flags
 *   4  le32 crc32c of the body, then of the header's other 12 bytes
 *   8  le64 time, ms since 1970; the leader sets it (command_set_time)
 *   16      body
 */
#ifndef WIRE_COMMAND_H
#define WIRE_COMMAND_H

#include "base/arena.h"
#include "base/blob.h"
#include "base/channel.h"
#include "base/consumer.h"
#include "base/delete_origin.h"
#include "base/hash.h"
#include "base/message.h"
#include "base/ranges.h"
#include "base/retention.h"
#include "base/selection.h"
#include "base/why.h"

enum { COMMAND_VERSION = 1, COMMAND_HEADER_BYTES = 16 };

enum command_kind {
    COMMAND_APPEND = 1,
    COMMAND_DELETE = 2,
    COMMAND_DEDUP_GENERATION = 3, /* starts a new generation and drops expired ones */
    COMMAND_RAISE_FLOOR = 4,      /* removes delete records up to an index */
    COMMAND_CHECK = 5,            /* every replica computes the digest of its rows at this index */
    COMMAND_SET_RETENTION = 6,
    COMMAND_MEMBERS = 7,       /* replaces the member table (members.h); only in slot 0 */
    COMMAND_USER_DELETION = 8, /* a step of a job that deletes the messages of one user */
    COMMAND_FORGET = 9,        /* removes a channel that has no messages, and its name */
    COMMAND_CONSUMER = 10,     /* creates a consumer, moves its cursor, or removes it */
    COMMAND_EDIT = 11,         /* replaces the payload of a message */
    COMMAND_RULES = 12,        /* replaces the retention rules */
    COMMAND_DROP_TTLS = 13,    /* removes rows of deleted messages from the index of ttls */
    COMMAND_KIND_LAST = COMMAND_DROP_TTLS
};

enum command_flag {
    COMMAND_ATOMIC = 1,  /* APPEND: all messages or none; one part only */
    COMMAND_CLAMP = 2,   /* DELETE: cut ranges at last_seq instead of refusing them */
    COMMAND_PLANNED = 4, /* DELETE: does nothing if the channel or its limits are no longer as planned */
    COMMAND_ERASE = 8    /* DELETE, FORGET, EDIT: every node purges its files of the messages now */
};

/* Leaves a channel as many seqs again below 2^53, up to which JavaScript counts exactly. */
#define ORIGINAL_SEQ_MAX ((uint64_t)1 << 52)

/* What an imported message keeps. All zero: nothing. */
struct command_original {
    uint64_t timestamp_ms;   /* 0: the time of the command */
    uint64_t seq;            /* 0: the next one. Must be 0 with COMMAND_ATOMIC */
    uint64_t end_seq;        /* not 0: a hole from seq to end_seq. Its message is ignored */
    bool is_skipped;         /* the seqs of the hole were never used; otherwise they are deleted */
    struct import_mark mark; /* without a seq, it decides whether the message is new. None with COMMAND_ATOMIC */
};

static inline bool command_original_is_import(const struct command_original *original)
{
    return original->seq != 0 || original->mark.count != 0;
}

/* Messages of one channel, in order. */
struct command_part {
    struct channel channel;
    /* The messages are stored only if the channel has this last seq, and had this number of deletes. */
    bool has_expected_last_seq, has_expected_delete_version;
    uint64_t expected_last_seq, expected_delete_version;
    bool expects_message; /* and only if it has a message that is not deleted */
    const struct message_body *messages;
    const struct command_original *originals; /* one per message; NULL: all are zero */
    uint32_t messages_count;
};

struct command_append {
    const struct command_part *parts; /* all of one slot, 1 to ENTRY_MESSAGES_MAX messages in total */
    uint32_t parts_count;
};

/* What a delete by the limits of a channel was planned for. */
struct command_limits {
    uint64_t messages, bytes;                                  /* the channel must still have at least as many */
    uint64_t max_age_ms, max_messages, max_bytes, max_idle_ms; /* in force, by rules or by its own limits */
    uint64_t last_seq;                                         /* not 0: the channel must have had no later message */
};

struct command_delete {
    struct channel channel;
    const struct range *ranges; /* ascending, merged; 1 to DELETE_RANGES_MAX */
    uint32_t ranges_count;
    struct delete_origin origin;
    struct command_limits planned_for; /* with COMMAND_PLANNED */
};

struct command_dedup_generation {
    uint64_t window_ms; /* removes generations that ended longer ago than this */
};

struct command_raise_floor {
    uint64_t floor;
    bool forced;
};

struct command_check {
    uint64_t id;
};

struct command_set_retention {
    struct channel channel;
    uint64_t max_age_ms, max_messages, max_bytes; /* 0: no limit */
};

/* Takes effect only if the current table has the expected revision. */
struct command_members {
    uint64_t expected_revision; /* 0: no table yet */
    struct bytes table;         /* members_encode; becomes revision expected_revision + 1 */
};

enum user_deletion_step {
    USER_DELETION_BEGIN = 1, /* covers the messages of all earlier entries of the slot */
    USER_DELETION_END,       /* none of them is left, on any replica */
    USER_DELETION_CANCEL,    /* also ends the block of this job where it is done */
    USER_DELETION_UNBLOCK,   /* ends all blocks of from_uid */
    USER_DELETION_STEP_LAST = USER_DELETION_UNBLOCK
};

struct command_user_deletion {
    uint8_t step;                           /* enum user_deletion_step */
    struct bytes job;                       /* names the job in all slots; UNBLOCK: empty */
    struct selection selection;             /* BEGIN; UNBLOCK: only from_uid */
    struct delete_origin origin;            /* BEGIN */
    bool blocks, erases;                    /* BEGIN: as in struct row_user_deletion (store/rows.h) */
    uint64_t deletes, messages, last_index; /* END: likewise */
};

enum { FORGET_USERS_MAX = 1000 };

/* Changes nothing if the channel has messages, or if it had a delete or new limits after planned_at. */
struct command_forget {
    struct channel channel;
    uint64_t planned_at;       /* log index at which `users` were read */
    const struct bytes *users; /* those who have a row for the channel; no one twice */
    uint32_t users_count;      /* at most FORGET_USERS_MAX */
    bool has_more_users;       /* the list is not complete, so the channel stays */
    struct delete_origin origin;
};

/* For slot 0. Changes nothing if the consumer exists and fails consumer_check_same. */
struct command_consumer {
    struct consumer stated;
    /* 0: the consumer begins at the stated cursor, unless it has one of the same cluster.
     * Otherwise its cursor moves ahead, if it has this since_index and a cursor of the same cluster. */
    uint64_t since_index;
    bool removes;
};

/* Changes nothing unless the message has the expected version. */
struct command_edit {
    struct channel channel;
    uint64_t seq, expected_version; /* the version is below MESSAGE_VERSION_MAX */
    struct bytes payload;
    uint8_t payload_encoding, salt[MESSAGE_SALT_BYTES]; /* as in struct message_body */
    struct delete_origin origin;                        /* only its texts count */
};

struct command_rules {
    struct retention_rules rules; /* revision is not 0 */
    /* A change takes effect only in slot 0, and only as the next revision. A copy replaces any earlier revision. */
    bool is_copy;
};

enum { DROP_TTLS_MAX = 4096 };

struct command_drop_ttls {
    const struct command_ttl {
        struct channel channel;
        uint64_t expires_ms, seq;
    } *rows;
    uint32_t count; /* 1 to DROP_TTLS_MAX */
};

struct command {
    uint8_t kind;
    uint16_t flags;
    uint64_t time_ms;
    union {
        struct command_append append;
        struct command_delete delete_;
        struct command_dedup_generation dedup_generation;
        struct command_raise_floor raise_floor;
        struct command_check check;
        struct command_set_retention set_retention;
        struct command_members members;
        struct command_forget forget;
        struct command_consumer consumer;
        struct command_edit edit;
        struct command_rules rules;
        struct command_drop_ttls drop_ttls;
        struct command_user_deletion user_deletion;
    };
};

/* Size of the encoded command. At most COMMAND_MAX_BYTES are allowed. */
size_t command_size(const struct command *command);
/* Checks all limits, and the order of ranges.
 * Errors: ERR_BAD_PARAMETER, ERR_BAD_CHANNEL, ERR_TOO_LARGE */
MUST_USE enum err command_check(const struct command *command, struct why *why);
/* Returns a new blob with one reference. The command must be valid (asserts command_check). */
struct blob *command_encode(const struct command *command);
/* Changes the time of an encoded command, and updates its checksum. The blob must not be shared yet. */
void command_set_time(struct blob *encoded, uint64_t time_ms);
/* Arrays are allocated in arena, strings borrow from encoded. The result passes command_check.
 * Errors: ERR_BAD_FORMAT    damaged or invalid data
 *         ERR_WRONG_FORMAT  unknown version, kind or flags: written by a newer build */
MUST_USE enum err command_decode(struct bytes encoded, struct arena *arena, struct command *ret, struct why *why);
/* Returns the kind without decoding the body; 0 if encoded is not a command. */
uint8_t command_kind_of(struct bytes encoded);

/* Whether commands of this kind store payloads. */
static inline bool command_stores(uint8_t kind)
{
    return kind == COMMAND_APPEND || kind == COMMAND_EDIT;
}

#endif
