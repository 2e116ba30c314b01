/* SPDX-License-Identifier: Apache-2.0 */
/* Sends a command to every slot, HTTP_COMMAND_SLOTS_AT_ONCE at a time, and reports partial failure
 * (slot_commands.h). */
#include "http/request/slot_commands.h"

#include "http/request/reply.h"
#include "sys/clock.h"
#include "text/jwrite.h"

struct slot_commands {
    slot_command_maker *make;
    void *outer;      /* req->state of the caller */
    uint32_t at, end; /* slots from `at` to end - 1 have not been sent the command yet */
    struct node_call *calls;
    request_handler *next;
};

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
    reply_problem_end(req);
}

/* Makes a call fail whose job a slot has refused. */
static void fail_over_limit(struct node_call *call)
{
    enum job_outcome outcome = call->result->job_outcome;
    node_call_free_result(call);
    if (outcome == JOB_TOO_MANY_RUNNING)
        call->err = why_set(&call->why, ERR_CONFLICT,
                            "a token for some channels can have at most %d running jobs: wait until one has ended",
                            LIMITED_RUNNING_JOBS_MAX);
    else
        call->err = why_set(&call->why, ERR_CONFLICT,
                            "a token for some channels can have at most %d jobs, and an ended job counts for "
                            "'delete_log.retention_days': name many users in one job",
                            LIMITED_KEPT_JOBS_MAX);
}

static void group_done(struct request *req)
{
    struct slot_commands *state = req->state;
    const struct node_call *failed = NULL;
    uint32_t applied = state->at - req->calls_count;
    for (uint32_t i = 0; i < req->calls_count; i++) {
        struct node_call *call = &req->calls[i];
        if (call->err == OK && call->result->job_outcome != JOB_ACCEPTED)
            fail_over_limit(call);
        if (call->err != OK) {
            /* Prefer an error with unknown outcome, so that the reply does not claim that nothing was applied. */
            if (failed == NULL ||
                (err_kind(call->err) == ERR_KIND_UNKNOWN && err_kind(failed->err) != ERR_KIND_UNKNOWN))
                failed = call;
            continue;
        }
        applied++;
        node_call_free_result(call);
    }
    if (failed != NULL)
        refuse(req, failed, applied);
    else
        send_group(req);
}

static void send_group(struct request *req)
{
    struct slot_commands *state = req->state;
    uint32_t count = 0;
    req->state = state->outer;
    req->timed_from_ms = clock_mono_ms(); /* each batch of slots gets the full request timeout */
    for (uint32_t most = HTTP_COMMAND_SLOTS_AT_ONCE; state->at < state->end && count < most; state->at++) {
        struct command command;
        if (!state->make(req, state->at, &command))
            continue;
        request_prepare_command(req, &state->calls[count++], state->at, command_encode(&command));
        if (state->at == 0 && (command.flags & COMMAND_LIMITED) != 0)
            /* Send to slot 0 alone first. It decides whether a limited token (access.h) may begin another job, and
             * after a refusal no other slot may get the command. */
            most = 1;
    }
    if (count == 0) {
        state->next(req);
        return;
    }
    req->state = state;
    request_wait_calls(req, state->calls, count, group_done);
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
