/* SPDX-License-Identifier: Apache-2.0 */
/* Sends a command to every slot, to a group of slots at a time, and reports partial failure (slot_commands.h). Each
 * slot gets its own copy of the command. So the size of a group is limited, and counts as memory of the request. */
#include "http/request/slot_commands.h"

#include "http/request/reply.h"
#include "sys/clock.h"
#include "text/jwrite.h"

enum { PAUSE_MS = 50 }; /* before a command is sent again to slots that were too busy for it */

/* The state of a request that sends a command to all slots (req->state). */
struct slot_commands {
    const struct command *command;
    uint32_t group_size;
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
    call->err = why_set(&call->why, ERR_BUSY,
                        "too many jobs, or jobs with too many users, are deleting messages now: retry later");
    return call->err;
}

/* Runs when the calls of a group have ended. Goes on with the next group, sends the command again to the slots that
 * were busy, or replies with an error. */
static void group_done(struct request *req)
{
    struct slot_commands *state = req->state;

    /* Collect the slots that have not applied the command, and choose the error to report. */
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

    /* A command that is applied in only some slots leaves its client with an unknown outcome. So once any slot has
     * applied it, the request waits for busy slots instead of failing. */
    uint32_t applied = state->at - state->open_count;
    uint64_t now_ms = clock_mono_ms();
    bool may_retry = are_busy && applied > 0 && now_ms < state->until_ms;
    if (failed == NULL)
        send_group(req);
    else if (may_retry && !http_is_stopping(req->http))
        request_wait_until(req, now_ms + PAUSE_MS, send_open);
    else
        refuse(req, failed, applied);
}

/* Sends the command to the slots of the current group that have not applied it yet. */
static void send_open(struct request *req)
{
    struct slot_commands *state = req->state;
    req->timed_from_ms = clock_mono_ms(); /* each attempt gets the full request timeout */
    for (uint32_t i = 0; i < state->open_count; i++)
        request_prepare_command(req, &state->calls[i], state->open[i], command_encode(state->command));
    request_wait_calls(req, state->calls, state->open_count, group_done);
}

/* Starts the next group of slots. After the last group, runs the caller's next handler. */
static void send_group(struct request *req)
{
    struct slot_commands *state = req->state;
    if (state->at == state->end) {
        req->state = state->outer;
        state->next(req);
        return;
    }

    state->open_count = 0;
    while (state->at < state->end && state->open_count < state->group_size)
        state->open[state->open_count++] = state->at++;
    state->until_ms = clock_mono_ms() + HTTP_TUNED(req->http, request_timeout_ms);
    send_open(req);
}

/* Reserves the memory for one group of commands, and sets *ret_size to their number. */
static enum err reserve_group(struct request *req, const struct command *command, uint32_t *ret_size, struct why *why)
{
    struct blob *encoded = command_encode(command);
    uint64_t bytes = encoded->len;
    blob_unref(encoded);

    uint32_t most = MIN(node_slot_count(http_node(req->http)), (uint32_t)HTTP_COMMAND_SLOTS_AT_ONCE);
    *ret_size = (uint32_t)MIN(most, MAX(HTTP_COMMAND_BYTES_AT_ONCE / bytes, 1));
    return request_reserve(req, *ret_size * bytes, why);
}

enum err slot_commands_reserve(struct request *req, const struct command *command, struct why *why)
{
    return reserve_group(req, command, &(uint32_t){0}, why);
}

void slot_commands_send(struct request *req, const struct command *command, uint32_t first_slot, request_handler *next)
{
    struct why why = {.err = OK};
    struct slot_commands *state = arena_alloc(&req->arena, sizeof(*state));
    *state = (struct slot_commands){.command = command, .outer = req->state, .at = first_slot, .next = next};
    state->end = node_slot_count(http_node(req->http));

    enum err err = reserve_group(req, command, &state->group_size, &why);
    if (err != OK) {
        reply_problem(req, err, &why);
        return;
    }

    state->calls = arena_alloc(&req->arena, state->group_size * sizeof(*state->calls));
    req->state = state;
    send_group(req);
}
