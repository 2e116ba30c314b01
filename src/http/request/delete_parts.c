/* SPDX-License-Identifier: Apache-2.0 */
/* Sends the commands of a delete, and adds up their results. */
#include "http/request/delete_parts.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/ranges.h"
#include "http/request/access.h"
#include "http/request/held.h"
#include "http/request/limits.h"
#include "sys/clock.h"
#include "wire/command.h"

/* The pause after a command is PAUSE_FACTOR times the command's duration, but at most PAUSE_MAX_MS. */
enum { PAUSE_FACTOR = 4, PAUSE_MAX_MS = 50 };

static void send_part(struct request *req);

/* Removes the seqs up to through_seq from the ranges that are left to delete. */
static void drop_ranges_through(struct delete_parts *parts, uint64_t through_seq)
{
    while (parts->remaining_count > 0 && parts->remaining->end <= through_seq) {
        parts->remaining++;
        parts->remaining_count--;
    }
    if (parts->remaining_count > 0 && parts->remaining->start <= through_seq)
        parts->remaining->start = through_seq + 1;
}

/* Removes the seqs above last_seq from ascending ranges. */
static void cut_ranges(struct range *ranges, uint32_t *count, uint64_t last_seq)
{
    while (*count > 0 && ranges[*count - 1].start > last_seq)
        --*count;
    if (*count > 0)
        ranges[*count - 1].end = MIN(ranges[*count - 1].end, last_seq);
}

/* Ends open ranges where the first command has ended them. If that has failed, nobody knows where, and a retry must
 * name only seqs that were read. */
static void fix_end(struct request *req, struct delete_parts *parts)
{
    bool is_applied = req->call.err == OK && req->call.result->deleted.ranges_count > 0;
    cut_ranges(parts->remaining, &parts->remaining_count,
               is_applied ? req->call.result->deleted.last_seq : parts->read_last_seq);
    parts->read_last_seq = 0;

    size_t size = parts->remaining_count * sizeof(*parts->ranges);
    parts->ranges = memcpy(arena_alloc(&req->arena, size), parts->remaining, size);
    parts->ranges_count = parts->remaining_count;
}

static void add_log_index(struct request *req, struct delete_parts *parts, uint64_t log_index)
{
    if (parts->log_indexes_count == parts->log_indexes_capacity)
        parts->log_indexes = arena_grow(&req->arena, parts->log_indexes, parts->log_indexes_count,
                                        &parts->log_indexes_capacity, sizeof(log_index));
    parts->log_indexes[parts->log_indexes_count++] = log_index;
}

/* Runs when the command for one part has ended. If ranges are left to delete, sends the next part after a pause. After
 * the last part or a failure, runs the caller's handler, parts->on_done. */
static void part_done(struct request *req)
{
    struct delete_parts *parts = req->delete_parts;
    struct msg_result *result = req->call.result;
    if (parts->read_last_seq != 0)
        fix_end(req, parts);

    /* In the delete log, the records of one delete form a chain: each has the log index of the previous one. If this
     * part has written a record, remember its index for the next part. */
    if (req->call.err == OK && result->deleted.logged) {
        req->is_partly_applied = true;
        add_log_index(req, parts, result->log_index);
        parts->origin.previous_index = result->log_index;
        parts->deleted_at_ms = result->deleted.deleted_at_ms;
    }

    /* Stop if the command has failed, or if its result has no range. No range means that the slot has refused the
     * delete, or that the channel has none of these seqs. on_done finds the reason in req->call. */
    if (req->call.err != OK || result->deleted.ranges_count == 0) {
        parts->on_done(req);
        return;
    }

    struct msg_delete_result *deleted = &result->deleted;

    /* By now, all ranges have been compared with the channel's last seq. A caller sets is_unchecked only if they all
     * fit into the first command, and the slot has accepted that command. */
    parts->is_unchecked = false;

    /* The slot limits the work of one command, so it may have deleted only up to end_seq. The rest is left for the next
     * part. */
    drop_ranges_through(parts, deleted->end_seq);
    parts->deleted_count += deleted->deleted_count;
    parts->already_deleted += deleted->already_deleted;

    if (parts->remaining_count > 0) {
        msg_result_free(result);
        uint64_t now_ms = clock_mono_ms(), pause_ms = PAUSE_FACTOR * (now_ms - parts->sent_ms);
        request_wait_until(req, now_ms + (MIN(pause_ms, PAUSE_MAX_MS)), send_part);
        return;
    }

    /* That was the last part. Make its result describe the whole delete; end_seq already does. on_done finds the result
     * in req->call, and frees it. */
    deleted->ranges = parts->ranges;
    deleted->ranges_count = parts->ranges_count;
    deleted->start_seq = parts->ranges[0].start;
    deleted->deleted_count = parts->deleted_count;
    deleted->already_deleted = parts->already_deleted;
    parts->on_done(req);
}

/* Sends the next part: a command that deletes the first HTTP_DELETED_AT_ONCE of the remaining ranges. */
static void send_part(struct request *req)
{
    struct delete_parts *parts = req->delete_parts;
    uint32_t count = MIN(parts->remaining_count, HTTP_DELETED_AT_ONCE);

    /* If nobody has compared the ranges with the last seq yet, a range that ends above it is the client's mistake, and
     * must be refused. Otherwise the request was valid, and must not fail because the channel was removed since. */
    uint16_t clamp_flag = parts->is_unchecked ? 0 : COMMAND_CLAMP;
    struct command command = {
        .kind = COMMAND_DELETE,
        .flags = parts->flags | clamp_flag,
        .delete_ = {
            .channel = req->channel, .ranges = parts->remaining, .ranges_count = count, .origin = parts->origin}};

    parts->sent_ms = clock_mono_ms();
    /* Restart the request timeout for each command, except at shutdown, which a long delete must not hold up. */
    if (!http_is_stopping(req->http))
        req->timeout_start_ms = parts->sent_ms;
    request_prepare_command(req, &req->call, req->slot, command_encode(&command));
    request_wait_calls(req, &req->call, 1, part_done);
}

void delete_parts_held_begin(struct request *req, const struct delete_parts *parts, struct bytes hold)
{
    char outcome[96] = "nothing was deleted";
    if (parts->deleted_count > 0)
        snprintf(outcome, sizeof(outcome),
                 "it was set during this request, which had deleted %" PRIu64 " of the messages", parts->deleted_count);
    held_problem_begin(req, hold, outcome);
}

bool delete_parts_is_long(const struct msg_delete_request *request)
{
    uint64_t seqs_count = 0;
    for (uint32_t i = 0; i < request->ranges_count && seqs_count <= HTTP_DELETED_AT_ONCE; i++)
        seqs_count += request->ranges[i].end - request->ranges[i].start + 1;
    return request->form != MSG_DELETE_RANGES || seqs_count > HTTP_DELETED_AT_ONCE;
}

void delete_parts_send(struct request *req, struct delete_parts *parts, request_handler *next)
{
    size_t size = parts->ranges_count * sizeof(*parts->ranges);
    parts->on_done = next;

    /* Work on a copy of the ranges: drop_ranges_through changes them, and the final result needs the originals. */
    parts->remaining = arena_alloc(&req->arena, size);
    parts->remaining_count = parts->ranges_count;
    memcpy(parts->remaining, parts->ranges, size);

    parts->origin.request_id = bytes_of_string(req->id);
    access_set_operator(req, &parts->origin);

    req->delete_parts = parts;
    send_part(req);
}
