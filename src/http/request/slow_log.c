/* SPDX-License-Identifier: Apache-2.0 */
/* Logs slow and failed requests (slow_log.h). No purge reaches a log, so the line has neither the path nor the text of
 * the error, which can contain names. */
#include "http/request/slow_log.h"

#include <inttypes.h>
#include <stdatomic.h>

#include "http/request/reply.h"
#include "http/request/route.h"
#include "sys/log.h"

enum {
    SLOW_US = 250000,
    LINE_EVERY_US = 1000000, /* each cause may log one line in this time, */
    BURST_LINES = 100        /* and this many at once */
};

/* The rate limit of one cause, by the generic cell rate algorithm (ITU-T I.371). Each has its own, so that a flood of
 * refusals does not hide a slow disk. */
static struct line_limit {
    atomic_uint_fast64_t idle_at_us; /* when the lines so far will have been paid for */
    atomic_uint_fast64_t left_out;
} limits[TIMING_STEPS + 1]; /* the last one is for errors that are their own cause */

static bool admit_line(struct line_limit *limit, uint64_t now_us, uint64_t *ret_left_out)
{
    uint_fast64_t idle_at_us = atomic_load(&limit->idle_at_us);
    do {
        if (idle_at_us >= now_us + (uint64_t)BURST_LINES * LINE_EVERY_US) {
            atomic_fetch_add(&limit->left_out, 1);
            return false;
        }
    } while (!atomic_compare_exchange_weak(&limit->idle_at_us, &idle_at_us, MAX(idle_at_us, now_us) + LINE_EVERY_US));

    *ret_left_out = atomic_exchange(&limit->left_out, 0);
    return true;
}

/* Returns the step that has caused a request to be slow, or to fail with err. TIMING_STEPS: only err says why. */
static enum timing_step cause_of(const struct timing *timing, enum err err)
{
    if (timing_total_us(timing) >= SLOW_US)
        return timing_longest(timing);
    if (err == ERR_QUEUE_FULL || err == ERR_BUSY)
        return TIMING_QUEUE;
    if (err == ERR_NO_LEADER || err == ERR_NOT_LEADER || err == ERR_TRANSFERRING || err == ERR_OUTCOME_UNKNOWN)
        return TIMING_LEADER;
    return TIMING_STEPS;
}

/* Returns the error of a request that has failed through no fault of its client, or OK. A batch or a sync has the
 * status 200 even if some of its slots have failed. */
static enum err failure_of(const struct request *req)
{
    if (req->status == 0) /* the client has hung up */
        return reply_public_error(req->slowest_call.err);
    return reply_public_error(req->status >= 500 ? req->err : req->item_err);
}

/* Appends the fields that say where the request has waited, and for how long. */
static void append_steps(const struct request *req, struct buf *out)
{
    if (req->slowest_call.is_set)
        buf_printf(out, " slot=%u leader=%" PRIu64, req->slowest_call.slot, req->slowest_call.leader);
    else if (req->has_channel_in_path)
        buf_printf(out, " slot=%u", req->slot);

    buf_printf(out, " total_ms=%" PRIu64, timing_total_us(&req->timing) / 1000);
    for (enum timing_step step = 0; step < TIMING_STEPS; step++)
        if (req->timing.spent_us[step] >= 1000)
            buf_printf(out, " %s_ms=%" PRIu64, timing_step_name(step), req->timing.spent_us[step] / 1000);
}

static void write_line(const struct request *req, enum timing_step cause, enum err err, uint64_t now_us)
{
    uint64_t left_out;
    if (!log_is_on(LOG_LEVEL_INFO, "request") || !admit_line(&limits[cause], now_us, &left_out))
        return;

    enum err shown = err == OK ? req->err : err;
    const char *code = req->status == 0 && err == OK ? "none" : err_slug(shown);
    struct buf steps = BUF_INIT;
    append_steps(req, &steps);
    log_write(LOG_LEVEL_INFO, "request", left_out, err == OK ? "slow" : "failed",
              " cause=%s route=%s status=%d code=%s%s " ORIGIN_FIELDS,
              cause == TIMING_STEPS ? err_slug(err) : timing_step_name(cause),
              req->route == NULL ? "none" : req->route->name, req->status, code, buf_string(&steps),
              ORIGIN_ARGS(req->id, req->trace));
    buf_done(&steps);
}

void slow_log_request(struct request *req, uint64_t now_us)
{
    timing_enter(&req->timing, TIMING_PROCESSING, now_us);
    enum err err = failure_of(req);
    if (err == OK && timing_total_us(&req->timing) < SLOW_US)
        return;

    bool is_probe = req->route != NULL && req->route->is_always_served; /* a 503 is its ordinary answer */
    if (!is_probe)
        write_line(req, cause_of(&req->timing, err), err, now_us);
}

void slow_log_stopped_stream(const struct request *req, uint64_t now_us)
{
    write_line(req, /* cause */ TIMING_STEPS, ERR_STOPPING, now_us);
}
