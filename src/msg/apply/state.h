/* SPDX-License-Identifier: Apache-2.0 */
/* Private header of src/msg: the open batch, the state of slots, and the cache of channel heads.
 * Thread: the apply thread owns the mutable part of struct msg. */
#ifndef MSG_APPLY_STATE_H
#define MSG_APPLY_STATE_H

#include "base/list.h"
#include "base/map.h"
#include "msg/inner.h"
#include "msg/recent.h"
#include "wire/command.h"

/* The highest seq: clients may use signed 64-bit integers. */
#define MSG_SEQ_MAX ((uint64_t)INT64_MAX)
#define SEQ_BASE_MAX (MSG_SEQ_MAX / 2)

enum {
    MSG_GENERATIONS_MAX = 64, /* live dedup generations of a slot; a lookup searches all of them */
    MSG_RETENTION_BYTES = 24  /* three le64: max_age_ms, max_messages, max_bytes */
};

/* Keys of hashes: constants of the format. */
#define MSG_KEY_SLOT_VALUE 0x4c53564c4c544801ull
#define MSG_KEY_REQUEST 0x4c53564c4c544802ull

/* ---- slots ------------------------------------------------------------------------------------ */
struct generation {
    uint64_t id; /* log index of the command that started it; 0: the first generation */
    uint64_t started_ms;
    uint64_t rows;         /* dedup rows in it */
    struct hash128 digest; /* the sum of their hashes */
};

struct slot_state {
    uint64_t floor;     /* delete records up to this log index were collected */
    uint64_t erase;     /* deletes up to this log index are to be purged now */
    uint64_t seq_base;  /* the first message of a channel gets the seq after this one */
    uint64_t forgotten; /* log index of the last FORGET that changed rows; 0: none */
    uint64_t channels, delete_records;
    uint64_t members_revision; /* of the value MEMBERS; 0: there is none */
    struct hash128 members_hash;
    struct generation generations[MSG_GENERATIONS_MAX]; /* oldest first; at least one */
    uint32_t generations_count;
    bool has_generations_row;
};

struct dedup_ids; /* dedup_ids.c */

struct slot {
    uint32_t id;
    struct row_applied applied;                 /* as of the last entry applied, the open batch included */
    struct slot_state state;                    /* likewise */
    bool is_touched;                            /* by the open batch */
    bool state_changed;                         /* STORE_SLOT_STATE is to be written with the open batch */
    struct map *subjects;                       /* owned; users.c: users with a job or a block; NULL: none */
    struct map *jobs;                           /* owned; users.c: the log index of each job, by its id; NULL: none */
    struct dedup_ids *ids[MSG_GENERATIONS_MAX]; /* owned; of state.generations; NULL: the store must be read */
    struct retention_rules rules;               /* in rules_arena */
    struct arena rules_arena;                   /* owned */
};

/* ---- heads ------------------------------------------------------------------------------------ */
/* What an append needs of a channel. In memory, so that it reads no row. */
struct head {
    struct list lru; /* must be first; the list ends with the most recently used head */
    uint32_t slot;
    uint32_t bytes;         /* its part of msg->heads_bytes */
    struct channel channel; /* id points into id_bytes */
    bool exists;            /* it has a channel row */
    struct row_channel row; /* as stored; retention points into this struct, skipped is owned */
    struct hash128 row_hash;
    uint8_t retention[MSG_RETENTION_BYTES];
    uint64_t last_seq, last_timestamp_ms; /* now */
    struct totals totals;                 /* running totals at last_seq */
    uint64_t first_deleted_end;           /* end of the interval that starts at 1; 0: none */
    uint64_t batch_no;                    /* msg->batch_no when rows of this channel last changed */
    uint64_t deleted_batch_no;            /* likewise for its deleted intervals, or a message that was edited */
    uint8_t id_bytes[];
};

struct fresh_dedup; /* a dedup row that only the open batch has */

struct msg {
    struct store *store;                   /* borrowed */
    const struct store_snapshot *snapshot; /* borrowed; of needed.c. NULL: reads the newest rows */
    uint32_t slot_count;
    uint64_t heads_max_bytes;
    uint64_t batch_max_bytes;
    struct recent *recent; /* owned. NULL: not kept */

    /* Only for the apply thread: */
    struct slot **slots;     /* owned; NULL: not loaded yet */
    uint32_t *touched_slots; /* owned; slots with entries in the open batch */
    uint32_t touched_count;
    struct store_batch *batch; /* owned */
    uint64_t batch_no;         /* number of the open batch */
    struct map *heads;         /* owned; slot + channel -> struct head */
    struct list heads_lru;
    atomic_uint_fast64_t heads_bytes, head_hits, head_misses; /* Thread: any reads */
    struct map *fresh;                                        /* owned; dedup id -> struct fresh_dedup; NULL: none */
    struct arena fresh_arena;                                 /* owned; cleared with the open batch */
    struct arena arena;                                       /* owned; cleared before each entry */
    struct store_value value;                                 /* owned; the row that was read last */
    bool has_passed_damage;                                   /* msg_has_passed_damage */

    /* expiry.c */
    struct buf open_notes;           /* owned; of the open batch */
    struct due_notes *_Atomic notes; /* owned; of written batches. Thread: any */
    atomic_bool keeps_notes;

    /* ahead.c */
    struct hash128 *absent; /* owned; NULL: it is empty */
    bool is_ahead;          /* in msg_look_ahead */

    uint64_t ids_key, ids_bytes; /* dedup_ids.c; the bytes are also in heads_bytes */

    /* users.c */
    struct user_marks *user_marks;   /* owned. Thread: any reads. NULL: not kept */
    struct map *known_users;         /* owned; hash -> struct known_user; NULL: none */
    struct known_user *last_known;   /* in users_arena */
    struct arena users_arena;        /* owned */
    uint64_t users_batch_no;         /* batch_no when a row was written */
    uint64_t users_removed_batch_no; /* likewise: removed */
    /* In this entry, other messages of this user in this channel change no row. NULL: not known */
    const struct head *settled_head;
    struct bytes settled_user;
};

/* The entry that is being applied. */
struct entry {
    uint64_t index, term;
    const struct command *command;
    struct msg_result *result; /* NULL: the caller does not need it */
};

/* slot.c */
MUST_USE enum err slot_open(struct msg *msg, uint32_t id, struct slot **ret, struct why *why);
void slot_free(struct msg *msg, struct slot *slot); /* NULL is fine */
void slot_touch(struct msg *msg, struct slot *slot);
void slot_add(struct slot *slot, struct hash128 hash);
void slot_sub(struct slot *slot, struct hash128 hash);
struct bytes slot_encode_generations(const struct slot_state *state, struct arena *arena);
struct bytes slot_encode_counts(const struct slot_state *state, struct arena *arena); /* STATE */
/* Changes FLOOR or ERASE, whose value is at `at`, to index. */
void slot_put_index(struct msg *msg, struct slot *slot, enum store_slot_key key, uint64_t *at, uint64_t index);
struct hash128 slot_value_hash(uint32_t slot, enum store_slot_key key, struct bytes value);
/* Reads the values of a slot in a snapshot; NULL: now. */
MUST_USE enum err slot_read_state(struct store *store, const struct store_snapshot *snapshot, uint32_t slot,
                                  struct slot_state *ret, struct why *why);
/* Decodes a GENERATIONS value; empty: generation 0. Sets no rows and digests. */
MUST_USE enum err slot_decode_generations(uint32_t slot, struct bytes value, struct slot_state *ret, struct why *why);
/* Removes the slot from the caches, after an install changed its rows. The open batch must not change the slot. */
void slot_forget(struct msg *msg, uint32_t id);

/* head.c */
MUST_USE enum err head_get(struct msg *msg, struct slot *slot, struct channel channel, struct head **ret,
                           struct why *why);
/* Records that the open batch changes rows of the channel. */
void head_touch(struct msg *msg, struct head *head);
bool head_is_changed(const struct msg *msg, const struct head *head);
/* Writes the channel row with the current values of head, and updates the digest. */
void head_put_row(struct msg *msg, struct slot *slot, struct head *head, uint64_t index);
/* Removes heads above the limit of the cache. May write the open batch. Call it between entries only. */
MUST_USE enum err heads_trim(struct msg *msg, struct why *why);
void head_forget(struct msg *msg, struct head *head);
void heads_forget(struct msg *msg, uint32_t slot); /* removes the heads of one slot */
void head_free(void *value);                       /* a struct head that is not in the cache */
uint64_t head_first_seq(const struct head *head);

/* ahead.c: rows that a lookup before apply has not found. Whoever writes such a row must remove its id. */
bool absent_has(const struct msg *msg, struct hash128 id);
void absent_add(struct msg *msg, struct hash128 id); /* only msg_look_ahead adds it */
void absent_remove(struct msg *msg, struct hash128 id);
void absent_forget(struct msg *msg);

/* dedup.c */
struct dedup_hit {
    struct hash128 id; /* of the row, also if there is none */
    bool found;
    struct row_dedup row;
    bool deleted; /* its message was deleted */
    bool reused;  /* its message has another payload. Never with `deleted`: nothing is left to compare with */
    bool edited;  /* its message was edited. Likewise never with `reused` */
};
/* Whether an imported message is another one than the first with its client_msg_no. In original.c. */
bool original_is_new(const struct command_original *original, const struct dedup_hit *hit);
/* Searches the open batch, then the store. May write the open batch. */
MUST_USE enum err dedup_find(struct msg *msg, struct slot *slot, struct head *head, const struct message_body *message,
                             struct dedup_hit *ret, struct why *why);
/* Searches only the open batch, for hit->id as dedup_find has set it. */
void dedup_find_fresh(const struct msg *msg, const struct message_body *message, struct dedup_hit *hit);
void dedup_put(struct msg *msg, struct slot *slot, struct channel channel, struct hash128 id, struct bytes payload,
               const struct row_dedup *row);
void dedup_forget_fresh(struct msg *msg);
MUST_USE enum err dedup_apply_generation(struct msg *msg, struct slot *slot, const struct entry *entry,
                                         struct why *why);

/* dedup_ids.c. Generations are given by their places in slot->state. */
void dedup_ids_add(struct msg *msg, struct slot *slot, struct hash128 id); /* before the newest one counts the row */
/* Whether the generation certainly has no row with this id, under any name. */
bool dedup_ids_lack(const struct msg *msg, const struct slot *slot, uint32_t generation, struct hash128 id);
void dedup_ids_drop(struct msg *msg, struct slot *slot, uint32_t count); /* with the oldest generations */

/* original.c */
struct original_found {
    struct msg_append_result result; /* of a message that will not be stored; otherwise zero */
    struct row_deleted tail;         /* of a hole: the interval that ends at the last seq, if there is one */
};
const struct command_original *original_of(const struct command_part *part, uint32_t message); /* never NULL */
/* seq_base: from append_look_up_channel. May write the open batch. */
MUST_USE enum err original_look_up(struct msg *msg, const struct head *head, uint64_t seq_base,
                                   const struct message_body *message, const struct command_original *original,
                                   struct original_found *ret, struct why *why);
/* Sets *ret and returns true if the message has a seq that is used already, or follows one of its part that was refused
 * for its seq: it must not join the messages of another history. *refusal belongs to the part, and is zero at first. */
bool original_is_settled(const struct command_original *original, const struct original_found *found,
                         struct msg_append_result *refusal, struct msg_append_result *ret);
/* Sets *ret, which must be zero, and returns true if the mark of a message keeps it from being stored. is_forgotten: the
 * channel has no seq, and a forgotten one may have had its name. */
bool original_mark_refuses(const struct head *head, bool is_forgotten, const struct command_original *original,
                           uint64_t now_ms, struct msg_append_result *ret);
/* A hole of the next seq of the channel. */
struct command_original original_hole(const struct head *head, uint64_t seq_base, uint64_t timestamp_ms);
/* *ret must be zero, and stays so if the time is allowed. */
enum err original_check_time(const struct command_original *original, uint64_t last_ms, uint64_t now_ms,
                             struct msg_append_result *ret);

/* append.c, delete.c, settings.c: apply one kind of command each. */
MUST_USE enum err append_apply(struct msg *msg, struct slot *slot, const struct entry *entry, struct why *why);
/* The lookups of an append for a part, and for each of its messages. *ret_seq_base: a channel that has used no seq
 * begins above it. *ret_hit is set only if the message has a client_msg_no. They may write the open batch. */
MUST_USE enum err append_look_up_channel(struct msg *msg, struct slot *slot, struct channel channel,
                                         struct head **ret_head, uint64_t *ret_seq_base, struct why *why);
MUST_USE enum err append_look_up_message(struct msg *msg, struct slot *slot, struct head *head,
                                         const struct message_body *message, struct dedup_hit *ret_hit,
                                         struct why *why);
/* Reads the rows that append_apply would read. */
MUST_USE enum err append_check(struct msg *reader, struct slot *slot, const struct command_append *append,
                               struct why *why);
/* Whether all messages would be stored if no user were blocked. In doubt, as for an import: false. */
bool append_is_acceptable(struct msg *reader, struct slot *slot, const struct command *command);
MUST_USE enum err delete_apply(struct msg *msg, struct slot *slot, const struct entry *entry, struct why *why);
/* Reads the rows that delete_apply would read. */
MUST_USE enum err delete_check(struct msg *reader, struct slot *slot, const struct command *command, struct why *why);
/* Adds the seqs after the last one, up to end, to the deleted intervals. *tail is the interval that ends at the last seq,
 * if there is one, and becomes the new one. Reads nothing. The caller puts the row. */
void delete_add_hole(struct msg *msg, struct slot *slot, struct head *head, uint64_t end, bool is_skipped,
                     struct row_deleted *tail);
/* Adds a record to the delete log. */
void delete_put_record(struct msg *msg, struct slot *slot, const struct row_delete_record *record);
/* edit.c */
MUST_USE enum err edit_apply(struct msg *msg, struct slot *slot, const struct entry *entry, struct why *why);
/* Reads the rows that edit_apply would read. *ret_sender: of the message that it would change, else empty. It is valid until
 * the reader's next read. */
MUST_USE enum err edit_check(struct msg *reader, struct slot *slot, const struct command_edit *edit,
                             struct bytes *ret_sender, struct why *why);
/* The edited messages that a delete removes. */
struct edits {
    struct edited {
        uint64_t seq;
        struct totals excess;
    } *items; /* in msg->arena; ascending */
    uint32_t count, capacity;
};
/* Finds those in the ranges. After about steps_max of them, *count and the last range become smaller. Only reads. */
MUST_USE enum err edits_find(struct msg *msg, const struct head *head, struct range *ranges, uint32_t *count,
                             uint32_t steps_max, struct edits *ret, struct why *why);
/* Removes those up to last_seq from the index, the digest and the counts of head. Returns the excess of their bytes. */
uint64_t edits_remove(struct msg *msg, struct slot *slot, struct head *head, const struct edits *edits,
                      uint64_t last_seq);
/* forget.c. After these functions, the open batch must be written before the next entry is applied. */
MUST_USE enum err forget_apply(struct msg *msg, struct slot *slot, const struct entry *entry, struct why *why);
/* Reads the rows that forget_apply would read. */
MUST_USE enum err forget_check(struct msg *reader, struct slot *slot, const struct command *command, struct why *why);
MUST_USE enum err members_apply(struct msg *msg, struct slot *slot, const struct entry *entry, struct why *why);
MUST_USE enum err floor_apply(struct msg *msg, struct slot *slot, const struct entry *entry, struct why *why);
/* The limits of a channel row; none if there are none. */
void retention_decode(struct bytes stored, struct msg_channel *ret);
MUST_USE enum err retention_apply(struct msg *msg, struct slot *slot, const struct entry *entry, struct why *why);

/* consumers.c */
MUST_USE enum err consumer_apply(struct msg *msg, struct slot *slot, const struct entry *entry, struct why *why);

#endif
