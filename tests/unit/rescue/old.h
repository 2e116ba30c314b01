/* SPDX-License-Identifier: Apache-2.0 */
/* Creates the data directory of a stopped node on RocksDB: two slots with log, state and
 * membership. */
#ifndef TESTS_UNIT_RESCUE_OLD_H
#define TESTS_UNIT_RESCUE_OLD_H

#include <check.h>

#include "msg/msg.h"
#include "raft/types.h"
#include "rescue/rescue.h"
#include "unit.h"
#include "wire/command.h"

Suite *suite_journal(void);
Suite *suite_build(void);
Suite *suite_lost(void);

enum { OLD_SLOTS = 2 };

struct old {
    char *dir;
    struct store *store;
    struct msg *msg;
    uint64_t term, time_ms;
    uint64_t last[OLD_SLOTS];
    bool is_unused; /* slots without messages remain empty */
};

#define ck_assert_ok(expr)                                                                                             \
    do {                                                                                                               \
        struct why why_ = {0};                                                                                         \
        struct why *why = &why_;                                                                                       \
        enum err err_ = (expr);                                                                                        \
        ck_assert_msg(err_ == OK, "%s: %s (%s)", #expr, err_slug(err_), why->text);                                    \
    } while (0)

/* Creates the folder base/id, for a cluster with members 1, 2 and 3. */
void old_open(struct old *old, const char *base, node_id id);
/* With a data directory of another cluster than old_open, if cluster is not 1. 0: of no cluster. */
void old_open_of(struct old *old, const char *base, node_id id, uint8_t cluster);
void old_close(struct old *old); /* the folder remains */
struct channel channel_of(const char *name);
uint32_t old_slot(const char *channel);
/* Appends a command to the log, and applies it if requested. Returns its index. */
uint64_t old_enter(struct old *old, uint32_t slot, struct command *command, bool is_applied);
uint64_t old_append(struct old *old, const char *channel, const char *payload, bool is_applied);
uint64_t old_delete(struct old *old, const char *channel, uint64_t start, uint64_t end, bool is_applied);

/* Stores a configuration of the slot. */
void old_config(struct old *old, uint32_t slot, const struct raft_config *config);
/* Removes the slot's data, as a node does after the slot has moved to others. */
void old_move_away(struct old *old, uint32_t slot);

/* Stores a member table with the nodes 1, 2 and 3, applied in slot 0. */
void old_table(struct old *old);
void old_table_without(struct old *old, node_id removed); /* without a node that was removed */

/* Appends a journal line of a delete, or a mark. */
void line_delete(struct buf *buf, const char *channel, uint64_t index, uint64_t after, uint64_t start, uint64_t end,
                 uint64_t time_ms);
void line_mark(struct buf *buf, uint32_t slot, uint64_t after, uint64_t through);
void write_file(const char *path, struct buf *buf); /* writes and empties buf */

/* The readable seqs of a channel in the folder, separated by commas, "/" and the last seq. */
const char *seqs_in(const char *dir, const char *channel);

#endif
