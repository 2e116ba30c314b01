/* SPDX-License-Identifier: Apache-2.0 */
/* The witness: the state of every slot after every log index, computed by a simple model with
 * arrays and linear searches. A node must show the same state at that applied index. */
#ifndef SIM_NODE_WITNESS_H
#define SIM_NODE_WITNESS_H

#include "base/arena.h"
#include "msg/types.h"
#include "node_sim.h"
#include "wire/command.h"

/* One version of a message, or one step of its growth. */
struct witness_text {
    uint64_t index, version, edited_ms; /* index: of the entry that stored it */
    struct bytes payload;
    bool erases;   /* the edit that stored it */
    uint8_t state; /* enum message_state */
};

struct witness_message {
    uint64_t append_index, delete_index; /* delete_index 0: not deleted */
    uint64_t forget_index;               /* when its channel was forgotten; 0: never */
    uint64_t erase_index;                /* of the first erasure whose delete record has its seq; 0: none */
    bool has_expired;                    /* retention has deleted it */
    bool has_original_time, is_hole;     /* a hole is deleted by the entry that appends it */
    uint64_t covered_index;              /* of a hole: the first delete whose ranges have it; 0: none */
    uint64_t id, timestamp_ms;
    uint64_t sent_ms;                              /* the true time of a send; otherwise the timestamp */
    uint64_t ttl_ms;                               /* 0: none */
    struct bytes payload, from_uid, client_msg_no; /* payload: the first one */
    struct witness_text *edits;                    /* in the arena */
    uint32_t edits_count, edits_capacity;
    uint64_t first_ttl_ms;                     /* ttl_ms changes when it is abandoned */
    uint64_t lease_ms, until_ms, question_seq; /* lease_ms 0: it was never open */
};

struct witness_channel {
    struct channel name;
    struct witness_message *messages; /* owned; seq 1 is [0] */
    uint64_t last_seq, capacity, last_timestamp_ms;
    struct command_limits limits; /* its own */
    bool overrides;               /* no rule applies to it */
    uint64_t shortest_ms;         /* the lowest max_age or max_idle that it has ever had; 0: none */
    uint64_t created_ms;
    /* The messages up to gap_seq were hidden as idle, since gap_since_ms, when one with the timestamp gap_until_ms came. */
    uint64_t gap_seq, gap_since_ms, gap_until_ms;
    struct import_position import_position;
    uint64_t row_index;    /* of its creation, last delete or last limits; 0: it does not exist */
    uint64_t forget_index; /* when it was forgotten last; 0: never */
    uint64_t held_index;   /* of the last change of the rules before which it was held; 0: none */
};

struct witness_dedup {
    struct witness_channel *channel;
    struct bytes from_uid, client_msg_no, payload;
    uint64_t seq, log_index, timestamp_ms, generation;
    uint32_t position;
};

struct witness_record {
    uint64_t log_index, deleted_count;
    bool is_requested;
};

/* A job that deletes the messages of a selection, in one slot. */
struct witness_extension {
    uint64_t index, last_ms;
    struct witness_extension *next;
};

struct witness_job {
    struct bytes id, user; /* whom it blocks */
    struct selection selection;
    uint64_t fence; /* it covers the messages of earlier entries */
    bool has_ended, blocks, erases, has_marks;
    uint64_t began_ms, marks_index;
    uint64_t void_index; /* in slot 0: of the entry that has voided its marks; 0: none */
    bool is_done;        /* it has ended, and no hold has stopped it */
    /* In slot 0: the entries that have extended its marks, each with the time up to which they then cover. */
    struct witness_extension *extensions;
};

/* A delete or an edit with `erase`, or the end of such a job. */
struct witness_erasure {
    uint64_t log_index;
    const struct witness_channel *channel; /* NULL: it is a job */
    size_t job;                            /* its place in `jobs` */
};

/* The OUTSIDE commands, the newest first. */
struct witness_schedule {
    const struct witness_schedule *earlier;
    uint64_t log_index;
    struct outside_change change;
};

struct witness_consumed {
    uint64_t log_index;
    struct command_consumer command;
};

/* One log index of one slot. */
struct witness_entry {
    bool is_applied, has_digest;
    uint8_t kind;
    raft_term term;                    /* of the entry */
    uint64_t applied_ms;               /* the true time at which a node applied it first */
    raft_term committed_by;            /* the term in which it was committed; 0: not yet */
    raft_term committed_term;          /* its own term at that time */
    uint64_t hash;                     /* of kind and payload */
    struct hash128 digest;             /* of the state after it */
    struct msg_append_result *appends; /* expected results for clients */
    uint32_t appends_count;
    struct msg_delete_result deleted;
    struct msg_edit_result edited;
};

/* Of cluster time; with the time between two looks at the clocks. */
enum { CLOCK_ERROR_MS = 10000 };
enum { WITNESS_CHANNELS_MAX = 16, WITNESS_GENERATIONS_MAX = 64 };

struct witness_slot {
    struct witness_entry *entries; /* owned; index 0 is unused */
    uint64_t applied, committed, capacity;
    struct witness_channel channels[WITNESS_CHANNELS_MAX];
    uint32_t channels_count;
    struct witness_dedup *dedup; /* owned */
    size_t dedup_count, dedup_capacity;
    uint64_t generations[WITNESS_GENERATIONS_MAX], started_ms[WITNESS_GENERATIONS_MAX];
    uint32_t generations_count;
    struct witness_record *records; /* owned */
    size_t records_count, records_capacity;
    uint64_t requested_floor; /* the records of requested deletes are removed up to this log index */
    struct witness_job *jobs; /* owned */
    size_t jobs_count, jobs_capacity;
    struct witness_erasure *erasures; /* in the arena */
    uint32_t erasures_count, erasures_capacity;
    struct witness_consumed *consumed; /* in the arena */
    uint32_t consumed_count, consumed_capacity;
    const struct witness_schedule *schedule; /* in the arena; only in slot 0 */
    struct retention_rules rules;            /* in the arena */
};

struct witness {
    bool is_dated; /* the append that is being applied has COMMAND_DATED */
    struct world *world;
    struct witness_slot slots[WORLD_SLOTS_MAX];
    struct map *log;      /* (slot, term, index) -> hash of the entry, from any log or packet */
    struct map *leaders;  /* (slot, term) -> node */
    struct map *proposed; /* (slot, term, index) -> true time at which a leader had the entry first */
    struct arena arena;
};

struct witness *witness_new(struct world *world);
void witness_free(struct witness *witness);
struct witness_entry *witness_at(struct witness *witness, slot_id slot, uint64_t index);
uint64_t witness_hash(uint8_t kind, struct bytes payload);
/* Called for each entry in a log or packet: an index and term belong to only one entry (I3). */
void witness_saw(struct witness *witness, slot_id slot, struct raft_pos pos, uint64_t hash);
/* Called for each entry in the log of a core. Returns false if it was called for this entry before. */
bool witness_proposed(struct witness *witness, slot_id slot, struct raft_pos pos);
/* Called when a node applies an entry. The first time, the model is advanced (I5). */
void witness_apply(struct witness *witness, node_id node, slot_id slot, const struct raftlog_entry *row);
/* Compares the digest of a node after this index (I12). */
void witness_digest(struct witness *witness, node_id node, slot_id slot, uint64_t index, struct hash128 digest);
struct witness_channel *witness_channel(struct witness *witness, slot_id slot,
                                        struct channel name); /* NULL: never written to */
/* Compares a page over the whole channel with the model at the page's applied index. hiding_ms: it may
 * hide what has expired by then. */
void witness_page(struct witness *witness, node_id node, slot_id slot, struct channel name, const struct msg_page *page,
                  uint64_t hiding_ms);
/* node_users.c: the job with this id, or NULL. */
bool witness_job_covers(const struct witness_job *job, struct channel channel, const struct witness_message *message);
/* These two also go by the true time of a message whose timestamp is in the future. */
bool witness_job_may_delete(const struct witness *witness, const struct witness_job *job, struct channel channel,
                            const struct witness_message *message);
bool witness_job_must_delete(const struct witness_job *job, struct channel channel,
                             const struct witness_message *message);
struct witness_job *witness_job(struct witness *witness, slot_id slot, struct bytes id);
void witness_apply_job(struct witness *witness, slot_id slot, uint64_t index, const struct command *whole);
/* node_marks.c: whether an erasure has begun in the slot since the import has read the marks. */
bool witness_is_overtaken(struct witness *witness, slot_id slot, const struct command_append *append);
void witness_apply_marks(struct witness *witness, uint64_t index, struct marks marks);
/* Checks a message that is about to be stored (I131). */
void witness_check_unmarked(struct witness *witness, slot_id slot, uint64_t index, struct channel channel,
                            const struct message_body *message, const struct command_original *original); /* I49 */
bool witness_is_blocked(const struct witness *witness, slot_id slot, struct bytes user);
void witness_add_erasure(struct witness *witness, slot_id slot, struct witness_erasure erasure); /* node_purge.c */
/* node_forget.c: the last seq that a node shows at this index. channel may be NULL. */
uint64_t witness_last_seq(const struct witness_channel *channel, uint64_t index);
bool witness_is_forgotten(const struct witness_message *message, uint64_t index);
uint32_t witness_users_of(const struct witness_channel *channel, struct bytes ret[FORGET_USERS_MAX]);
/* Returns whether the channel was forgotten. */
bool witness_apply_forget(struct witness *witness, slot_id slot, uint64_t index, const struct command_forget *command);
/* I60: no row has the name of a channel that was forgotten up to this index, and not used since. */
void witness_check_forgotten(struct witness *witness, struct store *store, slot_id slot, uint64_t index);
/* node_edits.c: the version that a message has at this index, or had when it was deleted. */
struct witness_text witness_text(const struct witness_message *message, uint64_t index);
bool witness_text_fits(struct witness_text want, const struct message_body *got);
void witness_add_text(struct witness *witness, struct witness_message *message, struct witness_text text);
/* Returns whether the edit took effect. */
bool witness_apply_edit(struct witness *witness, slot_id slot, uint64_t index, const struct command *command);
/* node_open.c */
uint8_t witness_state(const struct witness_message *message); /* now; a deleted message is not open */
enum err witness_refuses_begin(const struct witness_channel *channel, uint64_t index,
                               const struct message_body *message);
/* Applies GROW, CLOSE and LAPSE. Returns whether that has replaced a text. */
bool witness_apply_grow(struct witness *witness, slot_id slot, uint64_t index, const struct command *command);
/* node_import.c. Both set *ret and return true if the message is not to be stored. */
bool witness_seq_is_used(const struct witness_channel *channel, uint64_t index, uint64_t time_ms,
                         const struct message_body *message, const struct command_original *original, enum err *refusal,
                         struct msg_append_result *ret);
/* Whether an import skips this message, and its payload may have been deleted or replaced. */
bool witness_import_skips(const struct witness_channel *channel, uint64_t index,
                          const struct command_original *original);
bool witness_refuses_original(const struct witness_channel *channel, const struct command_original *original,
                              uint64_t time_ms, struct msg_append_result *ret);
/* node_hidden.c */
void witness_note_limits(struct witness_slot *slot); /* after each entry */
/* Whether the message has expired by its ttl, or by any limit that its channel has had. */
/* A message or hole with this timestamp is about to be appended. */
void witness_end_idleness(const struct witness_slot *slot, struct witness_channel *channel, uint64_t index,
                          uint64_t timestamp_ms);
void witness_drop_gaps(struct witness *witness, slot_id slot, uint64_t index, const struct command *command);
/* Whether the message is from before an idle gap that max_idle covers, and has expired by now_ms. */
bool witness_is_before_gap(const struct witness_channel *channel, uint64_t seq, uint64_t idle_ms, uint64_t now_ms);
bool witness_may_have_expired(const struct witness_channel *channel, uint64_t seq, uint64_t now_ms);
/* node_expiry.c */
uint64_t witness_lowest(uint64_t limit, uint64_t other); /* 0: no limit */
struct command_limits witness_limits(const struct witness_slot *slot,
                                     const struct witness_channel *channel); /* in force */
void witness_apply_rules(struct witness *witness, slot_id slot, uint64_t index, const struct command_rules *command);
/* I44: retention deletes the message with this entry. */
void witness_check_expiry(struct witness *witness, slot_id slot, const struct witness_channel *channel, uint64_t seq,
                          struct bytes reason);
void witness_check_restored_rules(struct witness *witness, struct msg *msg); /* I84 */
/* I44: what is forgotten after a time is at least that old. stamp_ms: UINT64_MAX if there is none. */
void witness_check_age(const struct witness *witness, slot_id slot, uint64_t from_index, uint64_t stamp_ms,
                       uint64_t least_ms, const char *what, bool is_original);
/* node_holds.c */
bool witness_is_held(const struct witness_slot *slot, struct channel channel);
void witness_note_held(struct witness_slot *slot, uint64_t index); /* call it before the rules change */
/* If a hold forbids the command, sets its result and returns true. */
bool witness_refuses_for_hold(struct witness *witness, slot_id slot, uint64_t index, const struct command *command);
void witness_check_held_job(struct witness *witness, slot_id slot, const struct witness_job *job,
                            uint64_t counted); /* I96 */
/* node_senders.c */
void check_senders(struct machine *machine, slot_id slot);       /* I110; the replica must be complete */
bool has_dropped_senders(struct machine *machine, slot_id slot); /* since the last call */
bool has_late_sender(struct world *world, slot_id slot);         /* I111 */
void witness_apply_drop_senders(struct witness *witness, slot_id slot,
                                const struct command_drop_senders *command); /* I112 */
/* node_schedule.c */
void witness_apply_outside(struct witness *witness, uint64_t index, const struct outside_change *change);
void witness_check_schedule(struct witness *witness, const struct outside *found, uint64_t applied); /* I140 */

/* node_consumers.c */
void witness_apply_consumer(struct witness *witness, slot_id slot, uint64_t index,
                            const struct command_consumer *command);
void witness_check_consumers(struct witness *witness, struct msg *msg, slot_id slot, uint64_t applied); /* I70, I71 */
/* Compares a client's answer with the model's result (I35). */
void witness_result(struct witness *witness, slot_id slot, const struct msg_result *result, uint64_t op);

#endif
