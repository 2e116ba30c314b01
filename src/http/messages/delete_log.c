/* SPDX-License-Identifier: Apache-2.0 */
/* The routes that read the delete log: the state of one delete on each replica, its certificate, and lists of delete
 * records as JSON or CSV. */
#include <stdlib.h>
#include <string.h>

#include "http/request/access.h"
#include "http/request/confirmations.h"
#include "http/request/cursor.h"
#include "http/messages/certificate.h"
#include "http/messages/delete_reply.h"
#include "http/messages/handlers.h"
#include "text/jwrite.h"
#include "http/request/reply.h"
#include "text/times.h"
#include "http/request/slot_scan.h"
#include "sys/clock.h"
#include "text/number.h"

/* ---- state of one delete --------------------------------------------------------------------- */
enum status_wait { WAIT_NONE, WAIT_APPLIED, WAIT_PURGED, WAIT_CONFIRMED };

struct status_state {
    uint64_t log_index;
    bool is_certificate; /* reply with the certificate */
    enum status_wait wait;
    uint64_t until_ms; /* monotonic time */
    struct msg_delete_record record;
    struct confirmations confirmations;
};

enum { STATUS_POLL_MS = 50 };

enum delete_state { UNKNOWN, PENDING, APPLIED, PURGED };

static enum delete_state state_of(const struct node_admin_item *item, uint64_t log_index)
{
    return item->purged >= log_index    ? PURGED
           : item->applied >= log_index ? APPLIED
           : item->unheard              ? UNKNOWN
                                        : PENDING;
}

static void write_replica(struct buf *out, const struct node_admin_item *item, enum delete_state state)
{
    static const char *const names[] = {"unknown", "pending", "applied", "purged"};
    jwrite_comma(out);
    buf_put_u8(out, '{');
    jwrite_member_u64(out, "node", item->node);
    jwrite_member_text(out, "state", names[state]);
    jwrite_key(out, "blocked_by");
    buf_append_string(out, "[");
    if (state != PURGED && item->skipped_reason[0] != '\0')
        jwrite_string(out, bytes_of_string(item->skipped_reason));
    buf_append_string(out, "]");
    if (state == PURGED)
        jwrite_member_u64(out, "purged_at", item->purged_ms);
    else
        jwrite_member_null(out, "purged_at");
    buf_put_u8(out, '}');
}

/* Writes whether all replicas have reached the state `wanted`. Writes null if that depends on a replica that has not
 * answered. */
static void write_everywhere(struct buf *out, const char *name, enum delete_state wanted, const uint32_t *counts)
{
    uint32_t lacking = 0;
    for (int state = PENDING; state < (int)wanted; state++)
        lacking += counts[state];
    if (lacking == 0 && counts[UNKNOWN] > 0)
        jwrite_member_null(out, name);
    else
        jwrite_member_bool(out, name, lacking == 0);
}

/* Writes the state of all replicas. Returns whether all have reached the state that the client waits for. Frees
 * members. */
static bool write_replicas(struct request *req, const struct status_state *state, struct node_admin *members)
{
    uint32_t counts[PURGED + 1] = {0}, silent = 0;
    jwrite_key(&req->out, "replicas");
    buf_put_u8(&req->out, '[');
    for (uint32_t i = 0; i < members->items_count; i++) {
        enum delete_state reached = state_of(&members->items[i], state->log_index);
        /* This replica is known to have applied the delete, but has not answered, and only the replica itself knows
         * whether it has purged. It counts as APPLIED for applied_everywhere, and as UNKNOWN otherwise. */
        bool may_have_purged = reached == APPLIED && members->items[i].is_silent;
        write_replica(&req->out, &members->items[i], may_have_purged ? UNKNOWN : reached);
        counts[reached]++;
        silent += may_have_purged;
    }
    buf_put_u8(&req->out, ']');
    free(members);
    write_everywhere(&req->out, "applied_everywhere", APPLIED, counts);
    counts[APPLIED] -= silent;
    counts[UNKNOWN] += silent;
    write_everywhere(&req->out, "purged_everywhere", PURGED, counts);
    return state->wait == WAIT_PURGED ? counts[UNKNOWN] + counts[PENDING] + counts[APPLIED] == 0
                                      : counts[UNKNOWN] - silent + counts[PENDING] == 0;
}

static void status_reply(struct request *req);

static void replicas_ask(struct request *req)
{
    const struct status_state *state = req->state;
    request_prepare_call(req, &req->call, NODE_CALL_REPLICAS, req->slot);
    req->call.replicas.delete_index = state->log_index;
    req->call.replicas.attests = state->is_certificate;
    /* The wait may be longer than a request's timeout, so each call gets its own deadline. */
    req->call.deadline_ms = clock_mono_ms() + HTTP_TUNED(req->http, request_timeout_ms);
    request_wait_calls(req, &req->call, 1, status_reply);
}

/* Finds out which consumers have confirmed the delete. If slot 0 could not be read, a request for a certificate fails;
 * a request for the status reports the confirmations as unknown. */
static void consumers_read(struct request *req)
{
    struct status_state *state = req->state;
    const struct confirmable deletes = {selection_of_record(state->record.channel, state->record.trace),
                                        &state->log_index, req->slot, .slots_count = 1};
    struct why why = {.err = OK};
    enum err err = confirmations_take(req, &deletes, &state->confirmations, &why);
    if (err != OK && state->is_certificate)
        reply_problem(req, err, &why);
    else
        replicas_ask(req);
}

static void status_ask(struct request *req)
{
    confirmations_ask(req, consumers_read);
}

static void status_reply(struct request *req)
{
    struct status_state *state = req->state;
    if (reply_calls_error(req))
        return;
    const struct msg_delete_record *record = &state->record;
    if (state->is_certificate) {
        certificate_reply(req, record, &state->confirmations, req->call.admin);
        free(req->call.admin);
        return;
    }
    struct buf *out = &req->out;
    buf_clear(out);
    buf_printf(out, "{\"delete_id\":\"%u-%llu\"", req->slot, (unsigned long long)state->log_index);
    jwrite_member_u64(out, "channel_type", record->channel.type);
    jwrite_member_string(out, "channel_id", record->channel.id);
    delete_reply_write_ranges(out, "ranges", record->ranges, record->ranges_count);
    if (delete_is_edit(&record->origin))
        jwrite_member_u64(out, "replaced_version", record->origin.replaced_version);
    jwrite_member_u64(out, "deleted_count", record->deleted_count);
    jwrite_member_u64(out, "deleted_at", record->deleted_at_ms);
    jwrite_member_u64(out, "slot", req->slot);
    jwrite_member_u64(out, "log_index", state->log_index);
    bool is_reached = write_replicas(req, state, req->call.admin);
    confirmations_write(out, &state->confirmations);
    if (state->wait == WAIT_CONFIRMED)
        is_reached = state->confirmations.is_confirmed;
    buf_put_u8(out, '}');
    uint64_t now_ms = clock_mono_ms();
    if (!is_reached && state->wait != WAIT_NONE && now_ms < state->until_ms && !http_is_stopping(req->http))
        request_wait_until(req, now_ms + STATUS_POLL_MS, status_ask);
    else
        reply_send(req, 200, MEDIA_JSON);
}

static void status_read(struct request *req)
{
    struct status_state *state = req->state;
    struct why why = {.err = OK};
    if (reply_calls_error(req))
        return;
    reply_set_applied(req, req->call.applied_index);
    struct msg_answer answer;
    enum err err = request_answer(req, &req->call, 0, &answer, &why);
    state->record = answer.record;
    /* Use the same error as msg_get_delete, so that a token without access to the channel cannot tell that the delete
     * exists. */
    if (err == OK && access_check_channel(req, state->record.channel, &why) != OK)
        err = why_set(&why, ERR_NOT_FOUND, "no delete has the id %u-%llu", req->slot,
                      (unsigned long long)state->log_index);
    if (err != OK)
        reply_problem(req, err, &why);
    else
        status_ask(req);
}

/* Parses the delete id "<slot>-<log_index>" of the path. */
static enum err read_id(struct request *req, struct status_state *state, struct why *why)
{
    const uint8_t *dash = memchr(req->name.data, '-', req->name.len);
    uint64_t slot;
    if (dash == NULL)
        return why_set(why, ERR_BAD_PARAMETER, "the delete id must have the form <slot>-<index>");
    size_t slot_len = (size_t)(dash - req->name.data);
    if (!number_parse(bytes_of(req->name.data, slot_len), HTTP_MAX_INTEGER, &slot) ||
        !number_parse(bytes_of(dash + 1, req->name.len - slot_len - 1), HTTP_MAX_INTEGER, &state->log_index))
        return why_set(why, ERR_BAD_PARAMETER, "the delete id must have the form <slot>-<index>");
    if (slot >= node_slot_count(http_node(req->http)) || state->log_index == 0)
        return why_set(why, ERR_NOT_FOUND, "unknown delete id");
    req->slot = (uint32_t)slot;
    return OK;
}

static enum err read_wait(struct request *req, struct status_state *state, struct why *why)
{
    static const char *const names[] = {
        [WAIT_APPLIED] = "applied", [WAIT_PURGED] = "purged", [WAIT_CONFIRMED] = "confirmed"};
    struct bytes text;
    bool has_wait = query_find(&req->query, "wait_for", &text);
    for (int i = WAIT_APPLIED; has_wait && i <= WAIT_CONFIRMED; i++)
        if (bytes_is_equal(text, bytes_of_string(names[i])))
            state->wait = (enum status_wait)i;
    if (has_wait && state->wait == WAIT_NONE)
        return why_set(why, ERR_BAD_PARAMETER, "'wait_for' must be 'applied', 'purged' or 'confirmed'");
    return confirmations_read_wait(req, true, &state->until_ms, why);
}

static void start_status(struct request *req, bool is_certificate)
{
    struct why why = {.err = OK};
    struct status_state *state = req->state = arena_zero(&req->arena, sizeof(*state));
    state->is_certificate = is_certificate;
    req->queries_count = 0; /* drop the queries of an earlier attempt (try_again in certificate.c) */
    enum err err = read_id(req, state, &why);
    if (err == OK && !is_certificate)
        err = read_wait(req, state, &why);
    if (err != OK) {
        reply_problem(req, err, &why);
        return;
    }
    request_ask(req, MSG_QUERY_DELETE)->number = state->log_index;
    request_prepare_read(req, &req->call, req->slot, NODE_LINEARIZABLE);
    request_wait_calls(req, &req->call, 1, status_read);
}

void delete_status_run(struct request *req)
{
    start_status(req, false);
}

void delete_certificate_run(struct request *req)
{
    if (certificate_read_wait(req))
        start_status(req, true);
}

/* ---- lists of deletes ------------------------------------------------------------------------ */
struct list_state {
    struct slot_scan scan; /* must be the first member */
    struct msg_deletes_query query;
    struct selection channels; /* only records of these channels are listed */
    bool has_channel, is_one_slot;
    uint64_t floor, scope;
};

enum { CURSOR_SLOT, CURSOR_SINCE_INDEX };

static void write_record(struct buf *out, const struct msg_delete_record *record)
{
    const struct range *ranges = record->ranges;
    uint32_t count = record->ranges_count;
    buf_put_u8(out, '{');
    jwrite_key(out, "delete_id");
    buf_printf(out, "\"%u-%llu\"", record->slot, (unsigned long long)record->log_index);
    jwrite_member_u64(out, "channel_type", record->channel.type);
    jwrite_member_string(out, "channel_id", record->channel.id);
    if (record->channel.id.len == 0) {
        jwrite_member_u64(out, "channel_number", record->trace.number);
        jwrite_member_bool(out, "forgets", record->trace.is_last);
    }
    jwrite_member_u64(out, "start_seq", count == 0 ? 0 : ranges[0].start);
    jwrite_member_u64(out, "end_seq", count == 0 ? 0 : ranges[count - 1].end);
    delete_reply_write_ranges(out, "ranges", ranges, count);
    if (delete_is_edit(&record->origin))
        jwrite_member_u64(out, "replaced_version", record->origin.replaced_version);
    jwrite_member_u64(out, "deleted_count", record->deleted_count);
    jwrite_member_u64(out, "already_deleted", record->already_deleted);
    jwrite_member_u64(out, "deleted_at", record->deleted_at_ms);
    jwrite_member_u64(out, "slot", record->slot);
    jwrite_member_u64(out, "log_index", record->log_index);
    jwrite_texts(out, delete_origin_given(&record->origin));
    jwrite_member_string(out, "request_id", record->origin.request_id);
    if (record->origin.previous_index != 0)
        jwrite_member_u64(out, "previous_index", record->origin.previous_index);
    buf_put_u8(out, '}');
}

/* Quotes a string as in RFC 4180. A string that a spreadsheet would run as a formula is prefixed
 * with an apostrophe. */
static void write_csv_text(struct buf *out, struct bytes text)
{
    buf_append_string(out, ",\"");
    if (text.len > 0 && strchr("=+-@", text.data[0]) != NULL)
        buf_put_u8(out, '\'');
    for (size_t i = 0; i < text.len; i++) {
        if (text.data[i] == '"')
            buf_put_u8(out, '"');
        buf_put_u8(out, text.data[i]);
    }
    buf_put_u8(out, '"');
}

static void write_csv_head(struct buf *out)
{
    struct fields given = delete_origin_given(NULL);
    buf_append_string(out, "delete_id,channel_type,channel_id,ranges,deleted_count,deleted_at,log_index");
    for (uint32_t i = 0; i < given.count; i++)
        buf_printf(out, ",%s", given.table[i].name);
    buf_append_string(out, ",replaced_version\r\n");
}

static void write_csv_record(struct buf *out, const struct msg_delete_record *record)
{
    buf_printf(out, "%u-%llu,%u", record->slot, (unsigned long long)record->log_index, record->channel.type);
    write_csv_text(out, record->channel.id);
    buf_put_u8(out, ',');
    for (uint32_t i = 0; i < record->ranges_count; i++)
        buf_printf(out, "%s%llu-%llu", i == 0 ? "" : " ", (unsigned long long)record->ranges[i].start,
                   (unsigned long long)record->ranges[i].end);
    buf_printf(out, ",%llu,%llu,%llu", (unsigned long long)record->deleted_count,
               (unsigned long long)record->deleted_at_ms, (unsigned long long)record->log_index);
    struct fields given = delete_origin_given(&record->origin);
    for (uint32_t i = 0; i < given.count; i++)
        write_csv_text(out, *fields_bytes(given, i));
    buf_put_u8(out, ',');
    if (delete_is_edit(&record->origin))
        jwrite_u64(out, record->origin.replaced_version);
    buf_append_string(out, "\r\n");
}

static void write_item(struct request *req, const struct msg_delete_record *record)
{
    if (req->accepts == MEDIA_CSV) {
        write_csv_record(&req->out, record);
    } else {
        jwrite_comma(&req->out);
        write_record(&req->out, record);
    }
}

static void ask(struct slot_scan *scan, uint32_t slot, uint32_t limit, struct msg_query *ret)
{
    const struct list_state *state = (const struct list_state *)scan;
    *ret = (struct msg_query){.kind = MSG_QUERY_DELETES, .deletes = state->query};
    ret->deletes.slot = slot;
    ret->deletes.limit = limit;
    if (slot != scan->at)
        ret->deletes.since_index = 0;
}

static enum err visit(struct request *req, struct slot_scan *scan, struct why *why)
{
    struct list_state *state = (struct list_state *)scan;
    struct msg_answer answer;
    struct arena arena;
    arena_init(&arena);
    enum err err = slot_scan_answer(req, scan, &arena, &answer, why);
    if (err != OK) {
        arena_done(&arena);
        return err;
    }
    struct msg_deletes found = answer.deletes;
    if (found.count > scan->left) { /* another node was asked in advance, when the page had more room */
        found.count = (uint32_t)scan->left;
        found.more = true;
        found.next_index = found.records[found.count - 1].log_index;
    }
    for (uint32_t i = 0; i < found.count; i++) {
        if (selection_has_channel(&state->channels, found.records[i].channel)) {
            write_item(req, &found.records[i]);
            scan->left--;
        }
    }
    arena_done(&arena);
    state->floor = found.floor;
    state->query.since_index = found.more ? found.next_index : 0; /* 0: start of the next slot */
    scan->more = found.more;
    if (state->is_one_slot)
        reply_set_applied(req, found.applied_index);
    return OK;
}

static void finish(struct request *req)
{
    struct list_state *state = req->state;
    struct cursor next = {.scope = state->scope};
    next.numbers[CURSOR_SLOT] = state->scan.at;
    next.numbers[CURSOR_SINCE_INDEX] = state->query.since_index;
    if (req->accepts == MEDIA_JSON) {
        buf_put_u8(&req->out, ']');
        jwrite_member_known(&req->out, "floor", state->is_one_slot, state->floor); /* floors are per slot */
    }
    slot_scan_reply(req, &state->scan, &next);
}

static enum err read_filters(struct request *req, struct list_state *state, struct why *why)
{
    struct msg_deletes_query *query = &state->query;
    /* A filter may name what only expiries or edits have, such as operator=retention. */
    bool is_all = query_has(&req->query, "operator") || query_has(&req->query, "reason");
    enum err err = slot_scan_parse(req, &state->scan, why);
    if (err == OK)
        err = query_bool(&req->query, "all", &is_all, why);
    query->only_requested = !is_all;
    if (err == OK)
        err = query_number(&req->query, "since_index", 0, HTTP_MAX_INTEGER, &query->since_index, why);
    if (err == OK)
        err = query_time(&req->query, "since", node_time_ms(http_node(req->http)), &query->since_ms, why);
    if (err == OK)
        err = query_time(&req->query, "until", node_time_ms(http_node(req->http)), &query->until_ms, why);
    if (err == OK)
        err = query_text(&req->query, "operator", DELETE_TEXT_MAX_BYTES, &query->operator_name, why);
    if (err == OK)
        err = query_text(&req->query, "reason", DELETE_TEXT_MAX_BYTES, &query->reason, why);
    return err;
}

static enum err read_channel(struct request *req, struct list_state *state, struct why *why)
{
    struct selection *channels = &state->channels;
    uint64_t type = 0;
    bool has_type = query_has(&req->query, "channel_type");
    bool has_id = query_find(&req->query, "channel_id", &channels->channel_id);
    bool has_prefix = query_has(&req->query, "channel_prefix");
    if (has_id && has_prefix)
        return why_set(why, ERR_BAD_PARAMETER, "'channel_id' and 'channel_prefix' cannot be used together");
    if ((has_id || has_prefix) && !has_type)
        return why_set(why, ERR_BAD_PARAMETER, "'%s' needs 'channel_type'", has_id ? "channel_id" : "channel_prefix");
    enum err err = query_number(&req->query, "channel_type", 0, UINT8_MAX, &type, why);
    if (err == OK)
        err = query_text(&req->query, "channel_prefix", CHANNEL_ID_MAX_BYTES, &channels->channel_prefix, why);
    channels->channel_type = type_filter_of(has_type ? (int)type : CHANNEL_TYPE_ANY);
    if (err == OK)
        err = access_check_selection(req, channels, why);
    if (err != OK || !has_id)
        return err;
    req->channel = (struct channel){(uint8_t)type, channels->channel_id};
    err = channel_check(req->channel, why);
    if (err == OK)
        req->slot = channel_slot(req->channel, node_slot_count(http_node(req->http)));
    state->has_channel = err == OK;
    return err;
}

static enum err set_slots(struct request *req, struct list_state *state, struct why *why)
{
    uint32_t slots = node_slot_count(http_node(req->http));
    uint64_t slot = UINT64_MAX;
    enum err err = query_number(&req->query, "slot", 0, slots - 1, &slot, why);
    if (err != OK)
        return err;
    if (state->has_channel) {
        if (slot != UINT64_MAX && slot != req->slot)
            return why_set(why, ERR_BAD_PARAMETER, "the channel is in slot %u, but 'slot' is %u", req->slot,
                           (unsigned)slot);
        slot = req->slot;
        state->query.channel = &req->channel;
    }
    state->is_one_slot = slot != UINT64_MAX;
    if (!state->is_one_slot && query_has(&req->query, "since_index"))
        return why_set(why, ERR_BAD_PARAMETER,
                       "'since_index' is only allowed with 'slot', because each slot has its own log");
    state->scan.at = state->is_one_slot ? (uint32_t)slot : 0;
    state->scan.end = state->is_one_slot ? (uint32_t)slot + 1 : slots;
    return OK;
}

static enum err read_cursor(struct request *req, struct list_state *state, struct why *why)
{
    struct bytes text;
    struct cursor cursor;
    state->scope =
        cursor_scope_of_selection("deletes", &state->channels) + (state->is_one_slot ? state->scan.at + 1 : 0);
    if (!query_find(&req->query, "cursor", &text))
        return OK;
    if (query_has(&req->query, "since_index"))
        return why_set(why, ERR_BAD_PARAMETER, "'since_index' and 'cursor' cannot be combined");
    enum err err = cursor_parse(text, state->scope, &req->arena, &cursor, why);
    if (err != OK)
        return err;
    if (cursor.numbers[CURSOR_SLOT] < state->scan.at || cursor.numbers[CURSOR_SLOT] >= state->scan.end)
        return why_set(why, ERR_BAD_PARAMETER, "'cursor' belongs to another list");
    state->scan.at = (uint32_t)cursor.numbers[CURSOR_SLOT];
    state->query.since_index = cursor.numbers[CURSOR_SINCE_INDEX];
    return OK;
}

static void start_list(struct request *req, bool in_path)
{
    struct why why = {.err = OK};
    struct list_state *state = req->state = arena_zero(&req->arena, sizeof(*state));
    state->scan.ask = ask;
    state->scan.visit = visit;
    state->scan.finish = finish;
    state->has_channel = in_path;
    enum err err = read_filters(req, state, &why);
    if (err == OK && !in_path)
        err = read_channel(req, state, &why);
    if (err == OK)
        err = set_slots(req, state, &why);
    if (err == OK)
        err = read_cursor(req, state, &why);
    if (err != OK) {
        reply_problem(req, err, &why);
        return;
    }
    if (req->accepts == MEDIA_JSON)
        buf_append_string(&req->out, "{\"deletes\":[");
    else if (req->accepts == MEDIA_CSV)
        write_csv_head(&req->out);
    slot_scan_start(req);
}

void channel_deletes_run(struct request *req)
{
    start_list(req, true);
}

void deletes_run(struct request *req)
{
    start_list(req, false);
}
