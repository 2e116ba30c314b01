/* SPDX-License-Identifier: Apache-2.0 */
/* Sends valid frames with random contents from one node to another. Three nodes run in one
 * process. The first byte chooses the receiver: the leader, or a follower that waits for
 * replies. Then frames follow: a byte for the kind, one more for the kind of a request or two
 * for a response, a byte for the length, and the body. Valid requests are executed. No node may
 * stop, and no slot may get an entry that cannot be applied. */
#include "tests/fuzz/fuzz.h"

#include <fcntl.h>
#include <stdlib.h>

#include "base/alloc.h"
#include "node/state/node_state.h"
#include "sys/log.h"
#include "tests/unit/node/helpers.h"
#include "tests/unit/wire/probe.h"
#include "wire/call.h"
#include "wire/frame.h"

enum { FRAMES_MAX = 12, AFTER_MS = 300 };

static struct bytes take_body(struct reader *in)
{
    size_t len = reader_u8(in);
    return reader_bytes(in, len < reader_left(in) ? len : reader_left(in));
}

/* Every second command has a correct checksum, so that its contents are decoded. */
static void send_request(struct node *node, node_id from, struct reader *in, uint64_t id)
{
    uint8_t kind = reader_u8(in);
    struct bytes body = take_body(in);
    uint8_t *copy = alloc_copy(body.data, body.len);
    struct call_request request = {.id = id,
                                   .kind = (uint8_t)(1 + kind % CALL_KINDS),
                                   .hops = 1,
                                   .deadline_ms = 200,
                                   .body = bytes_of(copy, body.len)};
    if (request.kind == CALL_COMMAND && kind < 128)
        probe_seal_command(copy, body.len);
    node_receive_request(node, from, &request);
    free(copy);
}

/* Requests that a node sends to others are numbered from 1. */
static void send_response(struct node *node, node_id from, struct reader *in)
{
    struct call_response response = {
        .id = 1 + reader_u8(in) % 4, .err = (enum err)(reader_u8(in) % ERR_COUNT), .leader = from};
    response.served_by = from;
    response.result = take_body(in);
    node_receive_response(node, from, &response);
}

/* Returns false if the link is closed. */
static bool send_frame(struct node *node, node_id from, struct reader *in, uint64_t id)
{
    uint8_t choice = reader_u8(in), kind = (uint8_t)(FRAME_REQUEST + choice % 4);
    if (kind == FRAME_DIGESTS && choice >= 128)
        kind = FRAME_NOTIFICATION;
    if (kind == FRAME_REQUEST) {
        send_request(node, from, in, id);
    } else if (kind == FRAME_RESPONSE) {
        send_response(node, from, in);
    } else {
        struct why why = {.err = OK};
        enum err err = node_receive_frame(node, from, kind, take_body(in), &why);
        ck_assert(err == OK || (err == ERR_BAD_FORMAT && why.err == err));
        return err == OK;
    }
    return true;
}

/* Turns the log off, because thousands of nodes write too much. */
static void disable_log(void)
{
    static int nowhere = -1;
    if (nowhere < 0) {
        nowhere = open("/dev/null", O_WRONLY | O_CLOEXEC);
        ck_assert_int_ge(nowhere, 0);
        log_set_fd(nowhere);
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct reader in = reader_of(bytes_of(data, size));
    struct test_call write, read;
    node_id leader;
    if (size == 0)
        return 0;
    disable_log();
    struct world *world = test_world(3, &leader);
    bool to_leader = reader_u8(&in) % 2 == 0;
    node_id other = node_after(leader, 3), id = to_leader ? leader : other, from = to_leader ? other : leader;
    (void)test_send(world, leader, "x");
    world_cut(world, 0, other, true); /* keeps its requests pending */
    ck_assert_int_eq(test_call_command(world, other, &write, 0, test_append("c", "y", NULL), 200), OK);
    ck_assert_int_eq(test_call_read(world, other, &read, 0, NODE_LINEARIZABLE, 0, 200), OK);
    world_run(world, 10);
    bool has_link = true;
    for (uint64_t i = 0; i < FRAMES_MAX && has_link && reader_left(&in) > 0; i++) {
        has_link = send_frame(world_node(world, id), from, &in, 1000 + i);
        world_run(world, 10);
    }
    world_cut(world, 0, other, false);
    world_run(world, AFTER_MS);
    for (node_id node = 1; node <= 3; node++) {
        ck_assert_int_eq(world->machines[node].fatal, OK);
        ck_assert(!replica_is_halted(node_group(world_node(world, node), 0)));
    }
    test_call_done(&write);
    test_call_done(&read);
    world_free(world);
    return 0;
}
