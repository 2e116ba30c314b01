/* SPDX-License-Identifier: Apache-2.0 */
/* Lists and removes blocks, which keep a user from sending. A delete job with `block` sets one (selected.c). */
#include <stdlib.h>

#include "http/messages/handlers.h"
#include "http/request/reply.h"
#include "http/request/slot_commands.h"
#include "http/request/slot_scan.h"
#include "text/jwrite.h"

struct blocks_state {
    struct slot_scan scan; /* must be the first member */
    struct bytes *users;   /* in the arena; ascending */
    uint32_t count, capacity;
};

static void ask_jobs(struct slot_scan *scan, uint32_t slot, uint32_t limit, struct msg_query *ret)
{
    (void)scan;
    (void)limit;
    *ret = (struct msg_query){.kind = MSG_QUERY_DELETE_JOBS, .slot = slot};
}

static int compare_names(const void *a, const void *b)
{
    return bytes_compare(*(const struct bytes *)a, *(const struct bytes *)b);
}

/* Adds the users that one slot blocks. Slots differ only while a block begins or ends, so most add nothing new. */
static enum err add_blocks(struct request *req, struct slot_scan *scan, struct why *why)
{
    struct blocks_state *state = (struct blocks_state *)scan;
    struct msg_answer answer;
    struct arena arena;
    uint32_t sorted = state->count;
    arena_init(&arena);
    enum err err = slot_scan_answer(req, scan, &arena, &answer, why);
    for (uint32_t i = 0; err == OK && i < answer.delete_jobs.count; i++) {
        const struct msg_delete_job *job = &answer.delete_jobs.items[i];
        const struct bytes *name = &job->selection.from_uid;
        if (!job->blocks || (sorted > 0 && bsearch(name, state->users, sorted, sizeof(*name), compare_names) != NULL))
            continue;
        if (state->count == state->capacity)
            state->users = arena_grow(&req->arena, state->users, state->count, &state->capacity, sizeof(*name));
        state->users[state->count++] = arena_copy(&req->arena, *name);
    }
    if (state->count > sorted)
        qsort(state->users, state->count, sizeof(*state->users), compare_names);
    arena_done(&arena);
    scan->more = false;
    return err;
}

static void write_blocks(struct request *req)
{
    const struct blocks_state *state = req->state;
    buf_append_string(&req->out, "{\"blocks\":[");
    for (uint32_t i = 0; i < state->count; i++) {
        if (i > 0 && bytes_is_equal(state->users[i], state->users[i - 1]))
            continue; /* several jobs block this user */
        buf_append_string(&req->out, i == 0 ? "{" : ",{");
        jwrite_member_string(&req->out, "from_uid", state->users[i]);
        buf_put_u8(&req->out, '}');
    }
    buf_append_string(&req->out, "]}");
    reply_send(req, 200, MEDIA_JSON);
}

void blocks_run(struct request *req)
{
    struct blocks_state *state = req->state = arena_zero(&req->arena, sizeof(*state));
    state->scan = (struct slot_scan){.end = node_slot_count(http_node(req->http)),
                                     .consistency = NODE_LINEARIZABLE,
                                     .left = 1,
                                     .ask = ask_jobs,
                                     .visit = add_blocks,
                                     .finish = write_blocks};
    req->is_long = true;
    slot_scan_start(req);
}

static void unblocked(struct request *req)
{
    buf_put_u8(&req->out, '{');
    jwrite_member_string(&req->out, "from_uid", req->name);
    jwrite_member_bool(&req->out, "blocked", false);
    buf_put_u8(&req->out, '}');
    reply_send(req, 200, MEDIA_JSON);
}

void user_unblock_run(struct request *req)
{
    struct command *command = arena_zero(&req->arena, sizeof(*command));
    command->kind = COMMAND_DELETE_JOB;
    command->delete_job.step = DELETE_JOB_UNBLOCK;
    command->delete_job.selection.from_uid = req->name;
    slot_commands_send(req, command, unblocked);
}
