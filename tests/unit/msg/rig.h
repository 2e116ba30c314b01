/* SPDX-License-Identifier: Apache-2.0 */
/* A store with a state machine, and helpers that build and apply commands. */
#ifndef TESTS_UNIT_MSG_RIG_H
#define TESTS_UNIT_MSG_RIG_H

#include <check.h>

#include "base/arena.h"
#include "base/rng.h"
#include "msg/msg.h"
#include "memdisk.h"
#include "wire/command.h"

enum { RIG_SLOTS = 2 };

struct rig {
    struct memdisk *disk; /* NULL: RocksDB in dir */
    char *dir;
    struct store *store;
    struct msg *msg;
    struct arena arena;        /* for queries and commands; emptied by rig_clear */
    uint64_t index[RIG_SLOTS]; /* last applied index */
    uint32_t cache_channels;
    uint32_t recent_changes;
    uint64_t batch_max_bytes;
    bool flush_each;
    uint64_t time_ms; /* of the next command */
};

void rig_open_memory(struct rig *rig);
void rig_open_rocks(struct rig *rig);
/* Closes and reopens the state machine and the store. Data that was not flushed is lost. */
void rig_reopen(struct rig *rig);
void rig_crash(struct rig *rig, int64_t keep);
void rig_close(struct rig *rig);
uint32_t rig_slot(struct channel channel);
struct channel channel_of(const char *id);

struct message_body message_of(const char *payload, const char *client_msg_no);
struct message_body message_from(const char *payload, const char *from_uid, const char *client_msg_no);

/* Encodes a command and applies it at the next index of the slot. Free the result. */
struct msg_result *rig_apply(struct rig *rig, uint32_t slot, const struct command *command);
/* The same, for a command whose result does not matter. */
void rig_run(struct rig *rig, uint32_t slot, struct command command);
/* Replaces the payload of a message that has this version. */
struct msg_edit_result rig_edit(struct rig *rig, const char *channel, uint64_t seq, uint64_t version,
                                const char *payload);
/* Flushes, and returns whether the last entry of the slot has set this purge marker. */
bool rig_requested_purge(struct rig *rig, uint32_t slot, enum store_slot_key marker);
/* Returns a copy of the bytes as a string, for ck_assert_str_eq. It is valid until rig_clear. */
const char *rig_text(struct rig *rig, struct bytes bytes);
/* Returns a name that begins with prefix and belongs to the slot. *number counts the names that were tried, so each
 * call returns another one. It is valid until rig_clear. */
const char *rig_next_channel(struct rig *rig, uint32_t slot, const char *prefix, uint32_t *number);
struct msg_append_result rig_append(struct rig *rig, const char *channel, struct message_body message);
/* Appends n short messages without client_msg_no. */
void rig_fill(struct rig *rig, const char *channel, uint32_t n);
/* Appends one part with one message. */
struct msg_append_result rig_append_part(struct rig *rig, const struct command_part *part);
struct msg_append_result rig_append_expecting(struct rig *rig, const char *channel, struct message_body message,
                                              uint64_t expected);
struct msg_result *rig_append_batch(struct rig *rig, const char *channel, const struct message_body *messages,
                                    uint32_t count, uint16_t flags);
/* Ranges in the result are valid until rig_clear. */
struct msg_delete_result rig_delete(struct rig *rig, const char *channel, uint64_t start, uint64_t end);
struct msg_delete_result rig_delete_ranges(struct rig *rig, const char *channel, const struct range *ranges,
                                           uint32_t count, uint16_t flags);
void rig_generation(struct rig *rig, uint32_t slot, uint64_t window_ms);
/* What a restore leaves: skipped seqs up to through_seq, and a seq above which new channels begin. */
void rig_skip(struct rig *rig, struct channel channel, uint64_t through_seq);
void rig_set_seq_base(struct rig *rig, uint32_t slot, uint64_t seq_base);
void rig_flush(struct rig *rig);
void rig_clear(struct rig *rig);

/* Reads a page of the flushed state. */
struct msg_page rig_page(struct rig *rig, const char *channel, uint64_t from, uint64_t to, uint32_t limit,
                         bool descending);
/* Flushes, and checks that the stored digest equals the recomputed one and all counts are right. */
struct hash128 rig_check(struct rig *rig, uint32_t slot);
/* All rows of a slot as text. */
void rig_dump(struct rig *rig, uint32_t slot, struct buf *ret);

#define ck_assert_ok(expr)                                                                                             \
    do {                                                                                                               \
        struct why why_ = {0};                                                                                         \
        struct why *why = &why_;                                                                                       \
        enum err err_ = (expr);                                                                                        \
        ck_assert_msg(err_ == OK, "%s: %s (%s)", #expr, err_slug(err_), why->text);                                    \
    } while (0)
/* Returns all jobs of a slot, in the order in which they began, as a query by their ids does. */
struct msg_delete_jobs all_jobs(struct msg *msg, uint32_t slot, struct arena *arena);

#endif
