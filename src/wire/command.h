/* SPDX-License-Identifier: Apache-2.0 */
/* Log commands, the payload of DATA entries. A command contains every time and random number that is needed to apply
 * it, so that all replicas get the same result. README.md describes the format. Thread: any. */
#ifndef WIRE_COMMAND_H
#define WIRE_COMMAND_H

#include "base/arena.h"
#include "base/blob.h"
#include "base/channel.h"
#include "base/consumer.h"
#include "base/delete_origin.h"
#include "base/hash.h"
#include "base/mark.h"
#include "base/message.h"
#include "base/node_set.h"
#include "base/ranges.h"
#include "base/retention.h"
#include "base/selection.h"
#include "base/why.h"

enum { COMMAND_VERSION = 1, COMMAND_HEADER_BYTES = 16 };

enum command_kind {
    COMMAND_APPEND = 1,
    COMMAND_DELETE = 2,
    COMMAND_DEDUP_GENERATION = 3, /* starts a new generation and drops expired ones */
    COMMAND_RAISE_FLOOR = 4,      /* removes the delete records up to a log index */
    COMMAND_CHECK = 5,            /* every replica computes the digest of its rows at this index */
    COMMAND_SET_RETENTION = 6,
    COMMAND_MEMBERS = 7,       /* replaces the member table (members.h); only in slot 0 */
    COMMAND_DELETE_JOB = 8,    /* begins, ends or cancels a job that deletes selected messages */
    COMMAND_FORGET = 9,        /* removes a channel that has no messages, and its name */
    COMMAND_CONSUMER = 10,     /* creates a consumer, moves its cursor, or removes it */
    COMMAND_EDIT = 11,         /* replaces the payload of a message */
    COMMAND_RULES = 12,        /* replaces the retention rules and the legal holds */
    COMMAND_DROP_TTLS = 13,    /* removes rows of deleted messages from the index of ttls */
    COMMAND_PROOF = 14,        /* records how far all replicas have applied and purged */
    COMMAND_DROP_SENDERS = 15, /* marks, and later removes, the rows of users who have no message left in a channel */
    COMMAND_MARKS = 16,        /* level 2: adds the marks of another cluster's erasures; only in slot 0 */
    COMMAND_OUTSIDE = 17,      /* level 2: changes the record of backups and old data (base/outside.h); in slot 0 */
    COMMAND_GROW = 18,         /* level 3: adds text to an open message, and renews its lease */
    COMMAND_CLOSE = 19,        /* level 3: ends an open message */
    COMMAND_LAPSE = 20,        /* level 3: abandons an open message whose lease has ended */
    COMMAND_KIND_LAST = COMMAND_LAPSE
};

enum command_flag {
    COMMAND_ATOMIC = 1,   /* APPEND: all messages or none; one part only */
    COMMAND_CLAMP = 2,    /* DELETE: cut ranges at last_seq instead of refusing them */
    COMMAND_PLANNED = 4,  /* DELETE: does nothing unless the channel still matches `planned_for` */
    COMMAND_ERASE = 8,    /* DELETE, FORGET, EDIT: every node purges its files of the messages now */
    COMMAND_LIMITED = 16, /* CONSUMER: the client's token is limited to some channels; see LIMITED_CONSUMERS_MAX */
    COMMAND_ORDERED = 32, /* SET_RETENTION, level 2: never replaces limits that were set after `read_index` */
    /* DELETE_JOB, level 2: the END of a job that forgets nothing keeps the user rows of channels that are named after
     * their user. An erasure finds these channels through them. */
    COMMAND_KEEPS_NAMED = 64,
    /* Level 2. The BEGIN of a job: it leaves marks. APPEND: no mark has covered its messages. Both have `marks_index`. */
    COMMAND_MARKED = 128,
    /* APPEND, level 2: a part with the condition of an If-Match is refused while a running job selects such messages */
    COMMAND_YIELDS = 256,
    /* MARKS, level 3: the times are those of this cluster's messages, and stay even if slot 0's clock is behind them */
    COMMAND_EXTENDS = 512,
    COMMAND_DATED = 1024 /* APPEND, level 3: it has `sent_ms` */
};

/* The consumers that one limited token may have. A consumer outlasts its token, so one token must not use up
 * CONSUMERS_MAX. All replicas must use the same value. */
enum { LIMITED_CONSUMERS_MAX = 8 };

/* Backpressure for delete jobs, which need memory while they run. Slot 0 refuses a job:
 *
 *   - while RUNNING_JOBS_MAX jobs run there, or fewer if that many would have more than RUNNING_PARTS_MAX parts. A job
 *     has one part in each slot, which takes about 300 bytes;
 *   - if it has several users, while the names of the running jobs count as RUNNING_NAMES_MAX_BYTES. A job of one user
 *     is exempt, so that large jobs do not keep ordinary erasures out.
 *
 * All replicas must use the same values. A job begins in slot 0 first. In the other slots the limits are higher by a
 * factor, because a refusal there leaves the job incomplete. */
enum {
    RUNNING_JOBS_MAX = 1000,
    RUNNING_PARTS_MAX = 64000,
    RUNNING_NAMES_MAX_BYTES = 1 << 20,
    RUNNING_ELSEWHERE_FACTOR = 2
};

/* Returns how many delete jobs may run at once. A job has one part in each slot, and the parts are limited too. */
static inline uint32_t running_jobs_max(uint32_t slot_count)
{
    return MIN((uint32_t)RUNNING_JOBS_MAX, RUNNING_PARTS_MAX / slot_count);
}

/* The highest seq that an import may set. It is half of 2^53, the limit of exact integers in JavaScript, so that the
 * channel can still grow. */
#define ORIGINAL_SEQ_MAX ((uint64_t)1 << 52)

/* An *original*: the properties that an imported message keeps from the system that it comes from. All zero: an
 * ordinary message. */
struct command_original {
    uint64_t timestamp_ms; /* 0: the time of the command */
    uint64_t seq;          /* 0: the channel's next seq. Must be 0 with COMMAND_ATOMIC */
    uint64_t end_seq;      /* if not 0, this item is a hole from seq to end_seq, and its message is ignored */
    bool is_skipped;       /* the seqs of the hole were never used; otherwise they count as deleted */
    /* The leader has left the payload out, because the message cannot be stored (msg_withhold). This can be set for an
     * ordinary message too. */
    bool is_withheld;
    /* The import position of the message. If seq is 0, it serves to detect a repeated import. Must be zero with
     * COMMAND_ATOMIC. */
    struct import_position import_position;
    bool may_be_raised; /* a timestamp before that of the channel's last message is raised to it, and not refused */
    bool
        is_erased; /* level 2: the hole stands for an erased message. It is a duplicate if its seq is used or skipped */
};

/* Whether a message has an original seq or an import position. A timestamp alone does not count. */
static inline bool command_original_is_import(const struct command_original *original)
{
    return original->seq != 0 || original->import_position.count != 0;
}

/* Whether a message is from the past, so that an earlier erasure may cover it. */
static inline bool command_original_may_be_erased(const struct command_original *original)
{
    return original->end_seq == 0 && (original->timestamp_ms != 0 || command_original_is_import(original));
}

/* A part of an append has the messages of one channel, in order. */
struct command_part {
    struct channel channel;
    /* Optional preconditions: the messages are stored only if the channel has this last seq, and this
     * delete_version. */
    bool has_expected_last_seq, has_expected_delete_version;
    uint64_t expected_last_seq, expected_delete_version;
    bool expects_message; /* precondition: the channel has a message that is not deleted */
    const struct message_body *messages;
    const struct command_original *originals; /* one per message; NULL: all are zero */
    uint32_t messages_count;
};

struct command_append {
    const struct command_part *parts; /* all of one slot, 1 to ENTRY_MESSAGES_MAX messages in total */
    uint32_t parts_count;
    uint64_t marks_index; /* with COMMAND_MARKED: the log index of slot 0 at which the marks were read */
    uint64_t sent_ms;     /* with COMMAND_DATED: a time that had surely come when the messages were sent */
};

/* The state of a channel when retention planned a delete. The delete applies only if that state still holds. */
struct command_limits {
    uint64_t messages, bytes; /* the channel must still have at least this many messages and payload bytes */
    /* The limits in force, from retention rules or from the channel's own settings. */
    uint64_t max_age_ms, max_messages, max_bytes, max_idle_ms;
    uint64_t last_seq; /* if not 0, the channel must have had no later message */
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
    /* The records of deletes that clients have requested are kept from this log index on, even below the floor.
     * 0: none is kept. */
    uint64_t keeps_from;
};

struct command_check {
    uint64_t id;
};

struct command_set_retention {
    struct channel channel;
    struct channel_limits limits;
    bool spares_override; /* the command does nothing if the channel overrides rules */
    uint64_t read_index;  /* with COMMAND_ORDERED: the log index at which the request has read the channel */
};

/* Takes effect only if the current table has the expected revision. */
struct command_members {
    uint64_t expected_revision; /* 0: no table yet */
    struct bytes table;         /* members_encode; becomes revision expected_revision + 1 */
};

enum delete_job_step {
    DELETE_JOB_BEGIN = 1, /* starts the job, for the messages of all earlier entries of the slot */
    DELETE_JOB_END,       /* no selected message is left */
    DELETE_JOB_CANCEL,    /* stops the job; also lifts its block on the user, even if the job is done */
    DELETE_JOB_UNBLOCK,   /* lifts all blocks on the user in from_uid */
    DELETE_JOB_SPREAD,    /* in slot 0: the job has begun in all slots */
    DELETE_JOB_END_HELD,  /* like END, but a legal hold keeps some of the selected messages or channels */
    DELETE_JOB_STEP_LAST = DELETE_JOB_END_HELD
};

struct command_delete_job {
    uint8_t step;     /* enum delete_job_step */
    struct bytes job; /* the job's id, the same in all slots; empty for UNBLOCK */
    /* For BEGIN; UNBLOCK uses only from_uid. An END may name a user and a channel: the user row at which an earlier END
     * has stopped. */
    struct selection selection;
    struct delete_origin origin;            /* BEGIN */
    bool blocks, erases;                    /* BEGIN: as in struct row_delete_job (store/rows.h) */
    uint64_t began_ms;                      /* BEGIN: when the job began in slot 0; 0: the time of this command */
    uint64_t deletes, messages, last_index; /* END, END_HELD: as in struct row_delete_job */
    uint64_t held_messages;                 /* END_HELD: likewise */
    uint64_t marks_index; /* with COMMAND_MARKED, outside slot 0: a log index by which slot 0 had the job */
};

enum { FORGET_USERS_MAX = 1000 };

/* Removes an empty channel and its name. Changes nothing if the channel has messages, or if it had a delete or new
 * retention limits after planned_at. */
struct command_forget {
    struct channel channel;
    uint64_t planned_at;       /* log index at which `users` were read */
    const struct bytes *users; /* the users who have written in the channel (row_user_channel); no duplicates */
    uint32_t users_count;      /* at most FORGET_USERS_MAX */
    bool has_more_users;       /* the list is not complete, so the channel stays */
    struct delete_origin origin;
    uint64_t name_key;              /* random; the first FORGET of a slot stores it as STORE_SLOT_NAME_KEY */
    struct bytes token_prefix;      /* for struct channel_trace: empty, or allowed by command_may_keep_prefix */
    struct bytes foreign_consumers; /* for struct channel_trace */
};

/* Whether this prefix of a channel's id may stay stored after the channel is forgotten. The id must begin with it,
 * and must be longer, so that the whole name never remains. */
static inline bool command_may_keep_prefix(struct channel channel, struct bytes prefix)
{
    return prefix.len < channel.id.len && bytes_has_prefix(channel.id, prefix);
}

enum consumer_action {
    CONSUMER_CREATE,  /* the consumer begins at the stated cursor, unless it already has a cursor of the same cluster */
    CONSUMER_CONFIRM, /* its cursor moves ahead to the stated cursor */
    CONSUMER_REMOVE,
};

/* Creates, advances or removes a consumer, in slot 0. Changes nothing if the consumer exists and fails
 * consumer_check_same. */
struct command_consumer {
    enum consumer_action action;
    struct consumer stated;
    /* CONFIRM: consumer_state.since_index, which is never 0. A consumer that was created again under the same name has
     * another since_index, and ignores the command. Other actions: 0 */
    uint64_t since_index;
};

/* Changes nothing unless the message has the expected version. */
struct command_edit {
    struct channel channel;
    uint64_t seq, expected_version; /* the version is below MESSAGE_VERSION_MAX */
    struct bytes payload;
    uint8_t payload_encoding, salt[MESSAGE_SALT_BYTES]; /* as in struct message_body */
    struct delete_origin origin;                        /* only its text fields are used */
};

enum grow_form {
    GROW_AT_OFFSET, /* `text` follows the first `offset` bytes of the message. The only form of a GROW */
    GROW_NOTHING,   /* the message keeps the text that it has */
    GROW_WRAPS,     /* `text` is the final payload. It contains the message's text, which has `offset` bytes */
    GROW_REPLACES   /* `text` is the final payload, and the message's text counts as deleted, as in an edit */
};

/* For GROW and CLOSE. */
struct command_grow {
    struct channel channel;
    uint64_t seq, offset;
    struct bytes text;
    /* Only for CLOSE: */
    uint8_t form;                                       /* enum grow_form */
    uint8_t state;                                      /* enum message_state; not MESSAGE_OPEN */
    uint8_t payload_encoding, salt[MESSAGE_SALT_BYTES]; /* of a final payload */
    struct delete_origin origin;                        /* with GROW_REPLACES, as in struct command_edit */
};

/* Changes nothing if the lease has been renewed since the leader read it. */
struct command_lapse {
    struct channel channel;
    uint64_t seq, until_ms;
};

struct command_rules {
    struct retention_rules rules; /* revision is not 0 */
    /* If false, the command changes the rules: it takes effect only in slot 0, and only if its revision is the next
     * one. If true, it copies slot 0's rules to a slot, where they replace any earlier revision. */
    bool is_copy;
};

enum { DROP_TTLS_MAX = 4096 };

struct command_drop_ttls {
    const struct command_ttl {
        struct channel channel;
        uint64_t expires_ms, seq; /* level 3: the seq 0 names the channel's idle gap, and expires_ms is its end */
    } *rows;
    uint32_t count; /* 1 to DROP_TTLS_MAX */
};

/* What the leader has learned from all nodes that have, or may have had, a replica of the slot. A value that is lower
 * than the recorded one changes nothing. */
struct command_proof {
    uint64_t applied;         /* all have applied the log up to this index */
    uint64_t erased;          /* all have purged the erasures up to this log index; at most `applied` */
    uint64_t purged;          /* all have purged all deletes up to this log index; at most `erased` */
    struct node_set replicas; /* the members of the slot when they answered */
};

enum { DROP_SENDERS_MAX = 500 };

/* The leader has found that these users have no message in the channel up to through_seq. msg/apply/senders.c decides
 * what becomes of their rows in the index of users. */
struct command_drop_senders {
    struct channel channel;
    uint64_t through_seq;
    const struct bytes *users;
    uint32_t users_count; /* 1 to DROP_SENDERS_MAX */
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
        struct command_grow grow;
        struct command_lapse lapse;
        struct command_rules rules;
        struct command_drop_ttls drop_ttls;
        struct command_drop_senders drop_senders;
        struct command_delete_job delete_job;
        struct command_proof proof;
        struct marks marks;
        struct outside_change outside;
    };
};

/* Returns the size of the encoded command. At most COMMAND_MAX_BYTES are allowed. */
size_t command_size(const struct command *command);
/* Checks all limits, and the order of ranges.
 * Errors: ERR_BAD_PARAMETER, ERR_BAD_CHANNEL, ERR_TOO_LARGE */
MUST_USE enum err command_check(const struct command *command, struct why *why);
/* Encodes a command into a new blob with one reference. Asserts that the command passes command_check. */
struct blob *command_encode(const struct command *command);
/* Sets the time in an encoded command, and updates its checksum. The leader calls it just before it adds the command to
 * the log. Until then the time is 0, or the wall clock of the node that has forwarded the command. The blob is changed
 * in place, so it must not be shared yet. */
void command_set_time(struct blob *encoded, uint64_t time_ms);
/* Decodes a command. Arrays are allocated in arena, and strings point into `encoded`. The result passes
 * command_check.
 * Errors: ERR_BAD_FORMAT    damaged or invalid data
 *         ERR_WRONG_FORMAT  unknown version, kind or flags: written by a newer build */
MUST_USE enum err command_decode(struct bytes encoded, struct arena *arena, struct command *ret, struct why *why);
/* Returns the kind without decoding the body; 0 if encoded is not a command. */
uint8_t command_kind_of(struct bytes encoded);
/* Returns the channel_hash of the channel of a valid DELETE, GROW or CLOSE, without decoding the rest. */
uint64_t command_channel_hash(struct bytes encoded);

/* Whether commands of this kind have a struct command_grow. */
static inline bool command_grows(uint8_t kind)
{
    return kind == COMMAND_GROW || kind == COMMAND_CLOSE;
}

/* Whether commands of this kind store payloads. */
static inline bool command_stores_payloads(uint8_t kind)
{
    return kind == COMMAND_APPEND || kind == COMMAND_EDIT || command_grows(kind);
}

#endif
