/* SPDX-License-Identifier: Apache-2.0 */
/* Walks through the slots for slot_scan.h. */
#include "http/request/slot_scan.h"

#include <string.h>

#include "http/request/internal/exchange.h"
#include "http/request/read_options.h"
#include "http/request/reply.h"
#include "sys/clock.h"
#include "text/jwrite.h"

/* Returns how many items the next read of a slot may return. */
static uint32_t next_read_limit(const struct slot_scan *scan)
{
    return scan->items_left < HTTP_ITEMS_PER_QUERY ? (uint32_t)scan->items_left : HTTP_ITEMS_PER_QUERY;
}

static enum err visit_slot(struct request *req, struct slot_scan *scan, struct why *why)
{
    if (scan->is_unbounded && http_is_stopping(req->http))
        return why_set(why, ERR_STOPPING, "the server is stopping");

    enum err err = scan->visit(req, scan, why);
    if (scan->is_unbounded)
        req->timeout_start_ms = clock_mono_ms();

    /* Free another node's answer at once. Otherwise the request would grow with the number of slots, and with each
     * scan that it repeats. */
    exchange_free_answer(exchange_of(req), &scan->calls[scan->slot - scan->round_start]);
    return err;
}

static void check_reads_and_visit(struct request *req);

/* Prepares the READ call and the query for one slot of the current round. */
static void prepare_slot_read(struct request *req, struct slot_scan *scan, uint32_t slot)
{
    struct node_call *call = &scan->calls[slot - scan->round_start];
    struct msg_query *query = &scan->queries[slot - scan->round_start];
    request_prepare_read(req, call, slot, scan->consistency);
    scan->build_query(scan, slot, next_read_limit(scan), query);
    call->read.queries = query;
    call->read.queries_count = 1;
}

/* Starts a new call for the current slot alone. */
static void read_slot_again(struct request *req, struct slot_scan *scan)
{
    prepare_slot_read(req, scan, scan->slot);
    request_wait_calls(req, &scan->calls[scan->slot - scan->round_start], 1, check_reads_and_visit);
}

static bool is_page_full(const struct request *req, const struct slot_scan *scan)
{
    return scan->items_left == 0 || req->out.len >= HTTP_REPLY_MAX_BYTES;
}

/* Runs when the READ calls of a round have ended. Adds the items of its slots to the page, one slot after the other.
 * Then finishes the page, or starts the next round. */
static void visit_round(struct request *req)
{
    struct slot_scan *scan = req->state;
    struct why why = {.err = OK};
    while (scan->slot < scan->round_end) {
        if (is_page_full(req, scan)) {
            /* Tell scan->finish that the client must ask for another page. */
            scan->has_more_items = true;
            break;
        }
        /* After long work, let other requests run. This function is then called again, and continues at this slot. */
        if (request_should_yield(req)) {
            request_yield(req, visit_round);
            return;
        }

        if (request_lacks_memory(req))
            return;
        if (request_is_postponed(slot_scan_call(scan))) {
            read_slot_again(req, scan);
            return;
        }

        /* A slot is remote if another node has read it for us; only then does the call have an answer. Test this now,
         * because visit_slot frees the answer. */
        bool is_remote = slot_scan_call(scan)->answer != NULL;
        enum err err = visit_slot(req, scan, &why);
        if (err != OK) {
            reply_problem(req, err, &why);
            return;
        }

        /* One visit adds only a limited number of items, and sets has_more_items if the slot has more. The loop then
         * visits the same slot again. For a remote slot, a new call must first fetch the next items. */
        if (!scan->has_more_items) {
            scan->slot++;
        } else if (is_remote && !is_page_full(req, scan)) {
            read_slot_again(req, scan);
            return;
        }
    }

    bool needs_next_page = scan->has_more_items; /* true only after the `break` above */
    bool has_visited_all = scan->slot >= scan->end_slot;
    if (has_visited_all || needs_next_page)
        scan->finish(req);
    else
        slot_scan_start(req);
}

/* Runs when READ calls of the current round have ended. Visits the slots, unless a failed call ends the request. */
static void check_reads_and_visit(struct request *req)
{
    const struct slot_scan *scan = req->state;
    for (const struct node_call *call = req->calls; call < req->calls + req->calls_count; call++) {
        if (call->err != OK && !request_is_postponed(call) && !scan->visits_failed_slots) {
            reply_call_error(req, call);
            return;
        }
    }
    visit_round(req);
}

void slot_scan_start(struct request *req)
{
    struct slot_scan *scan = req->state;
    uint32_t count = scan->end_slot - scan->slot;
    if (count == 0) {
        scan->finish(req);
        return;
    }

    if (count > HTTP_LIST_SLOTS_AT_ONCE)
        count = HTTP_LIST_SLOTS_AT_ONCE;
    if (count > scan->capacity) {
        scan->calls = arena_alloc(&req->arena, count * sizeof(*scan->calls));
        scan->queries = arena_alloc(&req->arena, count * sizeof(*scan->queries));
        scan->capacity = count;
    }

    memset(scan->queries, 0, count * sizeof(*scan->queries));
    /* Visiting a slot may wait for the disk. */
    req->is_long = true;
    scan->round_start = scan->slot;
    scan->round_end = scan->slot + count;
    for (uint32_t slot = scan->slot; slot < scan->round_end; slot++)
        prepare_slot_read(req, scan, slot);
    request_wait_calls(req, scan->calls, count, check_reads_and_visit);
}

void slot_scan_restart(struct request *req, struct slot_scan *scan, struct slot_scan next)
{
    next.calls = scan->calls;
    next.queries = scan->queries;
    next.capacity = scan->capacity;
    *scan = next;
    slot_scan_start(req);
}

const struct node_call *slot_scan_call(const struct slot_scan *scan)
{
    return &scan->calls[scan->slot - scan->round_start];
}

enum err slot_scan_answer(struct request *req, struct slot_scan *scan, struct arena *arena, struct msg_answer *ret,
                          struct why *why)
{
    const struct node_call *call = slot_scan_call(scan);
    if (call->err != OK) { /* only with visits_failed_slots */
        *why = call->why;
        return call->err;
    }

    /* For a slot in this node's store, the query runs only now, in node_answer. Items may have been added to the page
     * since the call was prepared, so build the query again with the current start and limit. */
    scan->build_query(scan, scan->slot, next_read_limit(scan), &scan->queries[scan->slot - scan->round_start]);
    return node_answer(http_node(req->http), call, /* query */ 0, arena, ret, why);
}

enum err slot_scan_parse(struct request *req, struct slot_scan *scan, struct why *why)
{
    struct read_options options;
    scan->items_left = HTTP_LIST_DEFAULT_ITEMS;
    enum err err = query_number(&req->query, "limit", 1, HTTP_LIST_MAX_ITEMS, &scan->items_left, why);
    if (err == OK)
        err = read_options_parse(req, &options, why);
    if (err == OK)
        scan->consistency = options.consistency;
    return err;
}

void slot_scan_reply(struct request *req, const struct slot_scan *scan, const struct cursor *next)
{
    struct buf cursor = BUF_INIT;
    if (scan->has_more_items)
        cursor_append(&cursor, next);

    /* JSON has the cursor in the body. Other formats have no place for it, so it goes into a header. */
    if (req->accepts == MEDIA_JSON) {
        jwrite_member_bool(&req->out, "more", scan->has_more_items);
        if (scan->has_more_items)
            jwrite_member_string(&req->out, "next_cursor", buf_bytes(&cursor));
        else
            jwrite_member_null(&req->out, "next_cursor");
        buf_put_u8(&req->out, '}');
    } else if (scan->has_more_items) {
        reply_header(req, "Lethe-Next-Cursor", arena_string(&req->arena, buf_bytes(&cursor)));
    }

    reply_send(req, 200, req->accepts);
    buf_done(&cursor);
}
