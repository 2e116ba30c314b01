/* SPDX-License-Identifier: Apache-2.0 */
/* A consumer has confirmed a delete once its stored cursor has reached the log index of the delete. Slot 0 stores all
 * consumers. */
#include "http/request/confirmations.h"

#include <string.h>

#include "http/request/access.h"
#include "http/request/internal/exchange.h"
#include "sys/clock.h"
#include "text/jtree.h"
#include "text/times.h"

enum { DEFAULT_WAIT_MS = 30000 };

void confirmations_read_consumers(struct request *req, request_handler *next)
{
    static const struct msg_query query = {.kind = MSG_QUERY_CONSUMERS};
    request_prepare_read(req, &req->call, /* slot */ 0, NODE_LINEARIZABLE);
    req->call.read.queries = &query;
    req->call.read.queries_count = 1;

    /* While a client waits for confirmations, its request repeats this read, possibly for longer than the request
     * timeout. So each read gets a full timeout of its own. */
    req->call.deadline_ms = clock_mono_ms() + HTTP_TUNED(req->http, request_timeout_ms);

    /* Without is_long, the event loop would load the answer into the request's arena, which is freed only when the
     * request ends. The list of consumers is large, and repeated reads would pile up there. With is_long, `next` runs
     * on a disk-read thread and loads the list itself, so it can use a temporary arena. */
    req->is_long = true;
    request_wait_calls(req, &req->call, 1, next);
}

/* Returns whether the consumer has confirmed the deletes in all their slots. A cursor from before a restore confirms
 * nothing. */
static bool has_confirmed(const struct consumer *consumer, uint64_t history, const struct confirmable *deletes)
{
    for (uint32_t i = 0; i < deletes->slots_count; i++)
        if (consumer_confirmed(consumer, history, deletes->first_slot + i) < deletes->indexes[i])
            return false;
    return !deletes->is_incomplete;
}

/* Lists in *ret each consumer that follows a channel affected by `deletes`, and whether it has confirmed these deletes.
 * ret->is_confirmed says whether all listed consumers have. The caller must zero *ret, because the names are copied
 * without a NUL. */
static void fill_confirmations(struct request *req, const struct consumers *consumers,
                               const struct confirmable *deletes, uint32_t count, struct confirmations *ret)
{
    ret->is_known = ret->is_confirmed = true;
    for (uint32_t k = 0; k < count; k++)
        ret->is_confirmed &= !deletes[k].is_incomplete;

    for (uint32_t i = 0; i < consumers->count; i++) {
        const struct consumer *consumer = &consumers->items[i].stated;
        struct selection filter = consumer_filter(consumer);
        struct confirmation *item = &ret->items[ret->count];
        for (uint32_t k = 0; k < count; k++) {
            if (consumer_is_concerned(filter, consumer_id(&consumers->items[i]), &deletes[k].selection)) {
                item->concerned |= 1u << k;
                item->pending |= (unsigned)!has_confirmed(consumer, node_history(http_node(req->http)), &deletes[k])
                                 << k;
            }
        }
        if (item->concerned == 0)
            continue;

        ret->count++;
        memcpy(item->name, consumer->name.data, consumer->name.len);
        item->is_visible = access_check_selection(req, &filter, NULL) == OK;
        ret->is_confirmed &= item->pending == 0;
    }
}

/* Sets the members of *ret that are about the copies outside the cluster. */
static void fill_outside(const struct outside *outside, uint64_t history, const struct confirmable *deletes,
                         uint32_t count, struct confirmations *ret)
{
    ret->has_schedule = outside->has_schedule;
    ret->has_old_data = outside->has_old_data;
    ret->kept_days = outside->kept_days;
    ret->last_saved_ms = outside_has_backup(outside, history) ? outside->changed_ms : 0;

    ret->is_saved = true;
    for (const struct confirmable *part = deletes; part < deletes + count; part++) {
        ret->is_saved &= !outside->has_schedule || !part->is_incomplete;
        for (uint32_t i = 0; i < part->slots_count; i++)
            ret->is_saved &= part->indexes_to_save[i] <= outside_saved_index(outside, history, part->first_slot + i);
    }
}

/* Decodes the consumers that confirmations_read_consumers has read into arena, which the caller initializes. Call
 * free_consumers afterwards, also after an error. */
static enum err decode_consumers(struct request *req, struct arena *arena, struct consumers *ret, struct why *why)
{
    if (req->call.err != OK)
        return why_set(why, req->call.err, "the consumers cannot be read from slot 0: %s", req->call.why.text);

    struct msg_answer answer;
    enum err err = node_answer(http_node(req->http), &req->call, /* query */ 0, arena, &answer, why);
    if (err == OK)
        *ret = answer.consumers;
    return err;
}

/* Frees the decoded consumers and the call's answer before the request ends. The answer is large, with a cursor for
 * each consumer and slot, and a request that waits reads it many times. */
static void free_consumers(struct request *req, struct arena *arena)
{
    arena_done(arena);
    if (req->call.err == OK)
        exchange_free_answer(exchange_of(req), &req->call);
}

enum err confirmations_compute(struct request *req, const struct confirmable *deletes, uint32_t count,
                               struct confirmations *ret, struct why *why)
{
    struct consumers consumers = {0};
    struct arena arena = request_new_arena(req);
    *ret = (struct confirmations){.count = 0};

    enum err err = decode_consumers(req, &arena, &consumers, why);
    if (err == OK) {
        fill_confirmations(req, &consumers, deletes, count, ret);
        fill_outside(&consumers.outside, node_history(http_node(req->http)), deletes, count, ret);
    }
    free_consumers(req, &arena);
    return err;
}

bool confirmations_allow_certificate(const struct confirmations *confirmations)
{
    return confirmations->is_known && confirmations->is_saved && !confirmations->has_old_data;
}

void confirmations_set_foreign(struct request *req, struct selection *selection)
{
    struct consumers consumers = {0};
    struct arena arena = request_new_arena(req);

    if (decode_consumers(req, &arena, &consumers, NULL) == OK)
        selection->foreign_consumers = consumers_list_foreign(&consumers, selection, &req->arena);
    free_consumers(req, &arena);
}

static json_t *backups_json(const struct confirmations *confirmations)
{
    if (!confirmations->has_schedule)
        return json_null();
    return JTREE_OBJECT({"saved", json_boolean(confirmations->is_saved)},
                        {"last_saved_at", jtree_nonzero(confirmations->last_saved_ms)},
                        {"kept_days", jtree_u64(confirmations->kept_days)});
}

json_t *confirmations_json(const struct confirmations *confirmations)
{
    json_t *list = json_array();
    for (uint32_t i = 0; i < confirmations->count; i++) {
        const struct confirmation *item = &confirmations->items[i];
        if (item->is_visible)
            json_array_append_new(list,
                                  JTREE_OBJECT({"name", jtree_text(item->name)},
                                               {"state", jtree_text(item->pending == 0 ? "confirmed" : "pending")}));
    }
    return JTREE_OBJECT(
        {"consumers", list},
        {"confirmed_everywhere", confirmations->is_known ? json_boolean(confirmations->is_confirmed) : json_null()},
        {"backups", backups_json(confirmations)},
        {"old_data_remains", confirmations->is_known ? json_boolean(confirmations->has_old_data) : json_null()});
}

void confirmations_write(struct buf *out, const struct confirmations *confirmations)
{
    struct buf object = BUF_INIT;
    jtree_append_take(&object, confirmations_json(confirmations));
    buf_put_u8(out, ',');
    buf_append(out, object.data + 1, object.len - 2); /* without its braces */
    buf_done(&object);
}

enum err confirmations_parse_wait(const struct request *req, bool needs_wait_for, uint64_t *ret_until_ms,
                                  struct why *why)
{
    struct bytes text;
    bool has_wait_for = query_has(&req->query, "wait_for");
    uint64_t wait_ms = has_wait_for ? DEFAULT_WAIT_MS : 0;

    if (query_find(&req->query, "wait", &text)) {
        if (needs_wait_for && !has_wait_for)
            return why_set(why, ERR_BAD_PARAMETER, "'wait' needs a state to wait for, like 'wait_for=purged&wait=30s'");
        if (!times_parse_duration(text, HTTP_MAX_WAIT_MS, &wait_ms))
            return why_set(why, ERR_BAD_PARAMETER, "'wait' must be a duration like 30s, at most %ds",
                           HTTP_MAX_WAIT_MS / 1000);
    }

    *ret_until_ms = clock_mono_ms() + wait_ms;
    return OK;
}
