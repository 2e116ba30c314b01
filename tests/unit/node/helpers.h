/* SPDX-License-Identifier: Apache-2.0 */
/* Helpers for the tests of src/node: they build commands and wait for answers. */
#ifndef TESTS_UNIT_NODE_HELPERS_H
#define TESTS_UNIT_NODE_HELPERS_H

#include "base/channel.h"
#include "msg/msg.h"
#include "unit.h"
#include "wire/command.h"
#include "world.h"

enum {
    TEST_CALL_MS = 5000, /* the deadline of a call that should succeed */
    TEST_QUICK_MS = 1000 /* a healthy cluster has answered a call after this time */
};

struct channel test_channel(const char *id);
/* client_msg_no may be NULL. */
struct blob *test_append(const char *channel, const char *payload, const char *client_msg_no);
struct blob *test_append_as(const char *user, const char *channel);
struct blob *test_delete(const char *channel, uint64_t start, uint64_t end);
struct blob *test_erase(const char *channel, uint64_t seq); /* a delete that is purged at once */

/* Creates a world, starts all founders, and waits for a leader of slot 0. ret_leader may be
 * NULL. */
struct world *test_world_of(const struct world_options *options, node_id *ret_leader);
struct world *test_world(uint32_t nodes, node_id *ret_leader); /* with the default options */
void test_start(struct world *world, node_id id);

/* ---- calls by a client of node `id`, with a deadline after timeout_ms -------------------------- */
struct test_call {
    struct node_call call;
    bool is_done;
};

/* These functions start a call. Its result is valid until test_call_done. */
enum err test_call_command(struct world *world, node_id id, struct test_call *call, slot_id slot, struct blob *command,
                           uint64_t timeout_ms);
enum err test_call_read(struct world *world, node_id id, struct test_call *call, slot_id slot,
                        enum node_consistency consistency, uint64_t min_index, uint64_t timeout_ms);
/* A read that another node may serve. query is borrowed until the call is done. */
enum err test_call_query(struct world *world, node_id id, struct test_call *call, slot_id slot,
                         enum node_consistency consistency, const struct msg_query *query, uint64_t timeout_ms);
enum err test_call_transfer(struct world *world, node_id id, struct test_call *call, slot_id slot, node_id to,
                            uint64_t timeout_ms);
/* An operator's call. `to` is for TRANSFER and FULL_SYNC, force_floor for COLLECT. */
struct node_call test_admin(enum node_call_kind kind, slot_id slot, node_id to, bool force_floor);
/* An admin request (NODE_CALL_COMPACT and below). */
enum err test_call_admin(struct world *world, node_id id, struct test_call *call, slot_id slot,
                         enum node_call_kind kind, node_id to, bool force_floor, uint64_t timeout_ms);
/* A change of the cluster's nodes, or with NODE_MEMBER_CHANGE_KINDS a query of the placement. */
enum err test_call_member(struct world *world, node_id id, struct test_call *call,
                          const struct node_member_change *change, uint64_t timeout_ms);
/* A request about a job of node `to`. */
enum err test_call_job(struct world *world, node_id id, struct test_call *call, node_id to, enum node_question what,
                       const char *text, uint64_t timeout_ms);
/* Starts call->call, which the caller has filled. */
enum err test_call_start(struct world *world, node_id id, struct test_call *call, uint64_t timeout_ms);
void test_call_done(struct test_call *call); /* frees the result; the call must be done */

/* Waits for a call that must succeed within `ms`. */
void test_wait_ok(struct world *world, struct test_call *call, uint64_t ms);
/* Runs a command, which must succeed within TEST_QUICK_MS. Returns its log index. */
raft_index test_commit(struct world *world, node_id id, slot_id slot, struct blob *command);
/* Appends a message to channel "c" in slot 0, which must succeed within TEST_QUICK_MS. Returns its seq. */
uint64_t test_send(struct world *world, node_id id, const char *payload);
/* Runs until the call is answered, for at most `ms`. */
void test_wait(struct world *world, struct test_call *call, uint64_t ms);
/* Returns whether this alarm is active. *ret receives it. */
bool test_alarm(struct world *world, node_id id, enum node_alarm_kind kind, struct node_alarm *ret);
/* The node passes all checks of /readyz. */
bool test_is_ready(const struct node_cluster *cluster);
/* No leader of a slot needs node `id`. */
bool test_is_safe_to_stop(struct world *world, node_id id);
/* Reads the node's own store. */
enum err test_page(struct node *node, const struct msg_page_query *query, struct arena *arena, struct msg_page *ret);
/* Number of visible messages of channel "c" in the store of node `id`. */
uint32_t test_count(struct world *world, node_id id);
struct msg_slot_state test_state(struct world *world, node_id id); /* of slot 0 */
struct node_metrics test_metrics(struct world *world, node_id id);

#endif
