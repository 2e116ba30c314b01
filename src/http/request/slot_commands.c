/* SPDX-License-Identifier: Apache-2.0 */
/* Sends a command to every slot, HTTP_COMMAND_SLOTS_AT_ONCE at a time, and reports partial failure
 * (slot_commands.h). */
#include "http/request/slot_commands.h"

#include "http/request/reply.h"
#include "sys/clock.h"
#include "text/jwrite.h"

enum { PAUSE_MS = 50 }; /* before a command is sent again to slots that were too busy for it */

struct slot_commands {
    slot_command_maker *make;
    void *outer;      /* req->state of the caller */
    uint32_t at, end; /* slots from `at` to end - 1 have not been sent the command yet */
    /* The slots of the current group that have not applied the command yet. */
    uint32_t open[HTTP_COMMAND_SLOTS_AT_ONCE], open_count;
    uint64_t until_ms; /* monotonic time after which the group is not tried again */
    struct node_call *calls;
    request_handler *next;
};

static void send_open(struct request *req);
static void send_group(struct request *req);

/* Replies with the error of the failed call if no slot has applied the command. Otherwise replies with
 * ERR_OUTCOME_UNKNOWN and the number of slots that have. */
static void refuse(struct request *req, const struct node_call *failed, uint32_t applied)
{
    const struct slot_commands *state = req->state;
    if (applied == 0 || err_kind(failed->err) == ERR_KIND_BROKEN) {
        reply_call_error(req, failed);
        return;
    }
    struct why why;
    why_set(&why, ERR_OUTCOME_UNKNOWN, "this was done in %u of %u slots, but not in slot %u: repeat the request (%s)",
            applied, state->end, failed->slot, failed->why.text);
    reply_problem_begin(req, ERR_OUTCOME_UNKNOWN, &why);
    jwrite_member_u64(&req->out, "slot", failed->slot);
    if (req->job[0] != '\0')
        jwrite_member_text(&req->out, "job_id", req->job);
    reply_problem_end(req);
}

enum err slot_commands_check_busy(struct node_call *call)
{
    if (call->err != OK || !call->result->job.is_busy)
        return call->err;
    node_call_free_result(call);
    return call->err = why_set(&call->why, ERR_BUSY, "too many jobs are deleting messages now: retry later");
}

/* A command that is applied in some slots only leaves its client with an unknown outcome. So backpressure in a slot makes
 * the request wait. */
static void group_done(struct request *req)
{
    struct slot_commands *state = req->state;
    const struct node_call *failed = NULL;
    bool are_busy = true;
    state->open_count = 0;
    for (uint32_t i = 0; i < req->calls_count; i++) {
        struct node_call *call = &req->calls[i];
        if (slot_commands_check_busy(call) == OK) {
            node_call_free_result(call);
            continue;
        }
        state->open[state->open_count++] = call->slot;
        are_busy &= call->err == ERR_BUSY || call->err == ERR_QUEUE_FULL;
        /* Prefer an error with unknown outcome, so that the reply does not claim that nothing was applied. */
        if (failed == NULL || (err_kind(call->err) == ERR_KIND_UNKNOWN && err_kind(failed->err) != ERR_KIND_UNKNOWN))
            failed = call;
    }
    uint32_t applied = state->at - state->open_count;
    uint64_t now_ms = clock_mono_ms();
    if (failed == NULL)
        send_group(req);
    else if (are_busy && applied > 0 && now_ms < state->until_ms && !http_is_stopping(req->http))
        request_wait_until(req, now_ms + PAUSE_MS, send_open);
    else
        refuse(req, failed, applied);
}

static void send_open(struct request *req)
{
    struct slot_commands *state = req->state;
    uint32_t count = 0;
    req->state = state->outer;
    req->timed_from_ms = clock_mono_ms(); /* each attempt gets the full request timeout */
    for (uint32_t i = 0; i < state->open_count; i++) {
        struct command command;
        if (state->make(req, state->open[i], &command))
            request_prepare_command(req, &state->calls[count++], state->open[i], command_encode(&command));
    }
    req->state = state;
    if (count == 0)
        send_group(req);
    else
        request_wait_calls(req, state->calls, count, group_done);
}

static void send_group(struct request *req)
{
    struct slot_commands *state = req->state;
    if (state->at == state->end) {
        req->state = state->outer;
        state->next(req);
        return;
    }
    for (state->open_count = 0; state->at < state->end && state->open_count < ARRAY_LEN(state->open); state->at++)
        state->open[state->open_count++] = state->at;
    state->until_ms = clock_mono_ms() + HTTP_TUNED(req->http, request_timeout_ms);
    send_open(req);
}

void slot_commands_send_each(struct request *req, slot_command_maker *make, request_handler *next)
{
    struct slot_commands *state = arena_alloc(&req->arena, sizeof(*state));
    *state = (struct slot_commands){.make = make, .outer = req->state, .next = next};
    state->end = node_slot_count(http_node(req->http));
    state->calls = arena_alloc(&req->arena, HTTP_COMMAND_SLOTS_AT_ONCE * sizeof(*state->calls));
    req->state = state;
    send_group(req);
}

static bool make_same(struct request *req, uint32_t slot, struct command *ret)
{
    (void)slot;
    *ret = *(const struct command *)req->state;
    return true;
}

void slot_commands_send(struct request *req, const struct command *command, request_handler *next)
{
    req->state = (void *)(uintptr_t)command;
    slot_commands_send_each(req, make_same, next);
}
