/* SPDX-License-Identifier: Apache-2.0 */
/* Parses the options of a read, and starts its calls. */
#include "http/request/read_options.h"

#include "text/jwrite.h"
#include "http/request/reply.h"
#include "text/times.h"
#include "sys/clock.h"

enum { DAY_MS = 24 * 3600 * 1000, SLICE_MS = 250 };

enum err read_options_parse(struct request *req, struct read_options *ret, struct why *why)
{
    struct bytes text;
    *ret = (struct read_options){.consistency = NODE_LINEARIZABLE};

    if (query_find(&req->query, "consistency", &text)) {
        if (bytes_is_equal(text, bytes_of_string("local")))
            ret->consistency = NODE_LOCAL;
        else if (!bytes_is_equal(text, bytes_of_string("linearizable")))
            return why_set(why, ERR_BAD_PARAMETER, "'consistency' must be 'linearizable' or 'local'");
    }

    if (query_find(&req->query, "max_staleness", &text)) {
        if (ret->consistency != NODE_LOCAL)
            return why_set(why, ERR_BAD_PARAMETER, "'max_staleness' is only allowed with 'consistency=local'");
        if (!times_parse_duration(text, DAY_MS, &ret->max_staleness_ms) || ret->max_staleness_ms == 0)
            return why_set(why, ERR_BAD_PARAMETER,
                           "'max_staleness' must be a duration like 500ms or 2s, at most one day");
    }

    return query_number(&req->query, "min_index", /* min */ 0, HTTP_MAX_INTEGER, &ret->min_index, why);
}

static void slice_done(struct request *req);

/* Starts a READ call. Waiting for the slot to reach `min_index` can take the whole request timeout, and a call cannot
 * be cancelled, so one long call would delay a shutdown. The wait is therefore split into short calls ("slices") that
 * time out after SLICE_MS. Only the last call keeps the deadline of the request. */
static void start_slice(struct request *req, struct read_options *options)
{
    struct node_call *call = &req->call;
    request_prepare_read(req, call, req->slot, options->consistency);
    call->read.min_index = options->min_index;
    call->read.max_staleness_ms = options->max_staleness_ms;

    uint64_t end_ms = clock_mono_ms() + SLICE_MS;
    if (end_ms + SLICE_MS > call->deadline_ms)
        options->is_last_call = true; /* no time for another slice after this one */
    if (!options->is_last_call)
        call->deadline_ms = end_ms;

    request_wait_calls(req, call, 1, slice_done);
}

/* Runs when a READ call has ended. If only the slice has timed out, this function starts the next one. Any other
 * result, good or bad, ends the read and goes to the caller's handler, options->on_done. */
static void slice_done(struct request *req)
{
    struct read_options *options = req->state;
    const struct node_call *call = &req->call;
    bool timed_out = call->err != OK && clock_mono_ms() >= call->deadline_ms;
    if (!timed_out || options->is_last_call) {
        options->on_done(req);
        return;
    }

    if (http_is_stopping(req->http)) {
        struct why why;
        why_set(&why, ERR_STOPPING, "the server is stopping");
        reply_problem(req, ERR_STOPPING, &why);
        return;
    }

    /* The slice has timed out for one of two reasons. Usually the slot has not reached min_index yet, and another slice
     * follows.
     *
     * But if min_index was reached, this is a linearizable read on a node that lags: the call was waiting for the
     * node to apply all writes that were committed before the call began. If the node always lags by a second, every
     * new slice would wait for newer writes and time out too. So make one last call, with all the time that is left. */
    options->is_last_call = call->applied_index >= options->min_index;
    start_slice(req, options);
}

void read_options_start(struct request *req, struct read_options *options, request_handler *next)
{
    assert(req->state == options);
    options->on_done = next;

    options->is_last_call = options->min_index == 0;
    start_slice(req, options);
}

void read_options_write(struct request *req, const struct read_options *options, uint64_t applied_index)
{
    struct buf *out = &req->out;
    jwrite_key(out, "read");
    buf_put_u8(out, '{');
    jwrite_member_text(out, "consistency", options->consistency == NODE_LOCAL ? "local" : "linearizable");
    jwrite_member_u64(out, "slot", req->slot);
    jwrite_member_u64(out, "applied_index", applied_index);
    jwrite_member_u64(out, "leader", req->call.leader);
    jwrite_member_u64(out, "served_by", req->call.served_by);
    jwrite_member_u64(out, "staleness_ms", req->call.read.staleness_ms);
    buf_put_u8(out, '}');
}

bool read_options_channel(struct request *req, struct msg_channel *ret)
{
    struct msg_answer answer;
    struct why why = {.err = OK};
    if (reply_calls_error(req))
        return false;

    enum err err = request_answer(req, &req->call, /* query */ 0, &answer, &why);
    if (err != OK) {
        reply_problem(req, err, &why);
        return false;
    }

    *ret = answer.channel;
    reply_set_applied_header(req, ret->applied_index);
    return true;
}
