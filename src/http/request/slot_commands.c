/* SPDX-License-Identifier: Apache-2.0 */
/* Each slot needs its own copy of a command. To limit the memory for these copies, the command is sent in rounds, each
 * to some of the slots. */
#include "http/request/slot_commands.h"

#include "http/request/reply.h"
#include "sys/clock.h"
#include "text/jwrite.h"

enum { PAUSE_MS = 50 }; /* before a command is sent again to slots that were too busy for it */

/* The state of a request that sends a command to all slots (req->state). */
struct slot_commands {
    const struct command *command;
    uint32_t round_size;
    void *caller_state;              /* req->state of the caller */
    uint32_t next_slot, slots_count; /* the slots from next_slot on have not been sent the command yet */
    /* The slots of the current round that have not applied the command yet. */
    uint32_t pending[HTTP_COMMAND_SLOTS_AT_ONCE], pending_count;
    uint64_t retry_until_ms; /* monotonic time after which the round is not tried again */
    struct node_call *calls;
    request_handler *on_done; /* the caller's next handler */
};

static void send_to_pending(struct request *req);
static void send_round(struct request *req);

/* Replies with an error, because the call `failed` has not succeeded in its slot. applied_count is the number of other
 * slots that have applied the command. */
static void reply_failure(struct request *req, const struct node_call *failed, uint32_t applied_count)
{
    const struct slot_commands *state = req->state;
    /* Report the call's own error if no other slot has changed, or if it is an internal one. */
    if (applied_count == 0 || err_kind(failed->err) == ERR_KIND_BROKEN) {
        reply_call_error(req, failed);
        return;
    }

    struct why why;
    /* The request is done in part, so the client must not believe that nothing has happened. It can complete the work
     * by repeating the request. */
    why_set(&why, ERR_OUTCOME_UNKNOWN, "this was done in %u of %u slots, but not in slot %u: repeat the request (%s)",
            applied_count, state->slots_count, failed->slot, failed->why.text);
    reply_problem_begin(req, ERR_OUTCOME_UNKNOWN, &why);
    jwrite_member_u64(&req->out, "slot", failed->slot);
    if (req->job[0] != '\0')
        jwrite_member_text(&req->out, "job_id", req->job);
    reply_problem_end(req);
}

enum err slot_commands_fail_if_busy(struct node_call *call)
{
    if (call->err != OK || !call->result->job.is_busy)
        return call->err;
    node_call_free_result(call);
    call->err = why_set(&call->why, ERR_BUSY,
                        "too many jobs, or jobs with too many users, are deleting messages now: retry later");
    return call->err;
}

/* Runs when the calls of a round have ended. Goes on with the next round, sends the command again to the slots that
 * were busy, or replies with an error. */
static void round_done(struct request *req)
{
    struct slot_commands *state = req->state;

    /* Collect the slots that have not applied the command, and choose the error to report. */
    const struct node_call *failed = NULL;
    bool are_all_busy = true;
    state->pending_count = 0;
    for (uint32_t i = 0; i < req->calls_count; i++) {
        struct node_call *call = &req->calls[i];
        bool is_applied = slot_commands_fail_if_busy(call) == OK;
        if (is_applied) {
            req->is_partly_applied = true;
            node_call_free_result(call);
            continue;
        }
        state->pending[state->pending_count++] = call->slot;
        are_all_busy &= call->err == ERR_BUSY || call->err == ERR_QUEUE_FULL;
        /* Report the first error, but prefer one after which the slot may have applied the command all the same
         * (ERR_KIND_UNKNOWN). The client must not be told that nothing has happened. */
        if (failed == NULL || (err_kind(call->err) == ERR_KIND_UNKNOWN && err_kind(failed->err) != ERR_KIND_UNKNOWN))
            failed = call;
    }

    /* Retry only if all failed slots were merely busy, and another slot has already applied the command: giving up
     * would then leave the work half done. If none has, the request can fail without harm. */
    uint32_t sent_count = state->next_slot; /* the slots get the command in order, from 0 on */
    uint32_t applied_count = sent_count - state->pending_count;
    uint64_t now_ms = clock_mono_ms();
    bool may_retry = are_all_busy && applied_count > 0 && now_ms < state->retry_until_ms;
    if (failed == NULL)
        send_round(req);
    else if (may_retry && !http_is_stopping(req->http))
        request_wait_until(req, now_ms + PAUSE_MS, send_to_pending);
    else
        reply_failure(req, failed, applied_count);
}

/* Sends the command to the slots of the current round that have not applied it yet. */
static void send_to_pending(struct request *req)
{
    struct slot_commands *state = req->state;
    req->timeout_start_ms = clock_mono_ms(); /* each attempt gets the full request timeout */
    for (uint32_t i = 0; i < state->pending_count; i++)
        request_prepare_command(req, &state->calls[i], state->pending[i], command_encode(state->command));
    request_wait_calls(req, state->calls, state->pending_count, round_done);
}

/* Sends the command to the next round of slots. If all slots are done, continues the request with on_done. */
static void send_round(struct request *req)
{
    struct slot_commands *state = req->state;
    if (state->next_slot == state->slots_count) {
        req->state = state->caller_state; /* on_done expects the value from before slot_commands_send */
        state->on_done(req);
        return;
    }

    state->pending_count = 0;
    while (state->next_slot < state->slots_count && state->pending_count < state->round_size)
        state->pending[state->pending_count++] = state->next_slot++;
    state->retry_until_ms = clock_mono_ms() + HTTP_TUNED(req->http, request_timeout_ms);
    send_to_pending(req);
}

/* Sets *ret_round_size to the number of slots in a round, which is lower for a large command, and reserves the memory
 * for that many copies of the command. */
static enum err reserve_round_memory(struct request *req, const struct command *command, uint32_t *ret_round_size,
                                     struct why *why)
{
    /* Encode the command only to learn its size. */
    struct blob *encoded = command_encode(command);
    uint64_t command_bytes = encoded->len;
    blob_unref(encoded);

    uint32_t max_round_size = MIN(node_slot_count(http_node(req->http)), (uint32_t)HTTP_COMMAND_SLOTS_AT_ONCE);
    *ret_round_size = (uint32_t)MIN(max_round_size, MAX(HTTP_COMMAND_BYTES_AT_ONCE / command_bytes, 1));
    uint64_t calls_bytes = *ret_round_size * sizeof(struct node_call);
    uint64_t commands_bytes = *ret_round_size * command_bytes;
    return request_reserve(req, calls_bytes + commands_bytes, why);
}

enum err slot_commands_reserve(struct request *req, const struct command *command, struct why *why)
{
    return reserve_round_memory(req, command, &(uint32_t){0}, why);
}

void slot_commands_send(struct request *req, const struct command *command, uint32_t first_slot, request_handler *next)
{
    struct why why = {.err = OK};
    struct slot_commands *state = arena_alloc(&req->arena, sizeof(*state));
    *state = (struct slot_commands){
        .command = command, .caller_state = req->state, .next_slot = first_slot, .on_done = next};
    state->slots_count = node_slot_count(http_node(req->http));
    req->is_partly_applied |= first_slot > 0;

    enum err err = reserve_round_memory(req, command, &state->round_size, &why);
    if (err != OK) {
        reply_problem(req, err, &why);
        return;
    }

    state->calls = arena_alloc(&req->arena, state->round_size * sizeof(*state->calls));
    req->state = state;
    send_round(req);
}
