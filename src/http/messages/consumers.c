/* SPDX-License-Identifier: Apache-2.0 */
/* /v1/consumers: named readers of the feed. They are stored in slot 0, and a change is one command for that slot. The
 * other slots are only read, for the deletes that a consumer has not confirmed. */
#include "http/messages/handlers.h"
#include "http/request/access.h"
#include "http/request/confirmations.h"
#include "http/request/json_fields.h"
#include "http/request/reply.h"
#include "http/request/slot_scan.h"
#include "msg/feed_cursor.h"
#include "sys/log.h"
#include "text/base64.h"
#include "text/jwrite.h"
#include "wire/command.h"

static_assert((int)TOKEN_NAME_MAX_BYTES <= (int)CONSUMER_OWNER_MAX_BYTES, "every token can own a consumer");

enum { LIMITED_CONSUMERS_MAX = 8 }; /* of a token for some channels, so that it cannot take all places */

struct consumers_state {
    struct slot_scan scan; /* must be the first member */
    uint64_t cluster;
    struct consumers all;                              /* in the arena */
    const struct consumer_state *shown[CONSUMERS_MAX]; /* those that the caller may see. With a name: only that one */
    uint64_t pending_since_ms[CONSUMERS_MAX];          /* of each one that is shown; 0: it has no delete to confirm */
    uint32_t count;
    struct consumer_place *places; /* in the arena; `count` for each of the slots that are read at once */
    struct command_consumer command;
    uint64_t origin; /* PUT: of the cursor in the body */
};

/* ---- reading ---------------------------------------------------------------------------------- */
static struct feed_filter feed_filter_of(const struct consumer *consumer)
{
    return (struct feed_filter){(int)consumer->channel_types - 1, consumer->channel_prefix};
}

static bool is_visible(struct request *req, const struct consumer *consumer)
{
    struct selection filter = consumer_filter(consumer);
    return access_check_selection(req, &filter, NULL) == OK;
}

static struct consumers_state *prepare(struct request *req)
{
    struct consumers_state *state = req->state = arena_zero(&req->arena, sizeof(*state));
    state->cluster = node_history(http_node(req->http));
    return state;
}

/* Reads the consumers and runs next, or replies with the error. */
static void start(struct request *req, enum err err, const struct why *why, request_handler *next)
{
    if (err == OK)
        confirmations_ask(req, next);
    else
        reply_problem(req, err, why);
}

/* Takes the answer of slot 0. Returns false if it has replied with an error. */
static bool take_consumers(struct request *req, struct consumers_state *state)
{
    struct why why = {.err = OK};
    struct msg_answer answer;
    if (reply_calls_error(req))
        return false;
    enum err err = request_answer(req, &req->call, 0, &answer, &why);
    if (err != OK) {
        reply_problem(req, err, &why);
        return false;
    }
    state->all = answer.consumers;
    for (uint32_t i = 0; i < state->all.count; i++) {
        const struct consumer_state *item = &state->all.items[i];
        if ((req->name.len == 0 || bytes_is_equal(item->stated.name, req->name)) && is_visible(req, &item->stated))
            state->shown[state->count++] = item;
    }
    return true;
}

static void ask_for_lags(struct slot_scan *scan, uint32_t slot, uint32_t limit, struct msg_query *ret)
{
    struct consumers_state *state = (struct consumers_state *)scan;
    struct consumer_place *places = &state->places[slot % HTTP_LIST_SLOTS_AT_ONCE * state->count];
    (void)limit;
    for (uint32_t i = 0; i < state->count; i++)
        places[i] = consumer_place_in(&state->shown[i]->stated, state->cluster, slot);
    *ret = (struct msg_query){.kind = MSG_QUERY_LAGS, .slot = slot, .lags = {places, state->count}};
}

static enum err take_lags(struct request *req, struct slot_scan *scan, struct why *why)
{
    struct consumers_state *state = req->state;
    struct msg_answer answer;
    struct arena arena;
    arena_init(&arena);
    enum err err = slot_scan_answer(req, scan, &arena, &answer, why);
    if (err == OK && consumer_confirmed(&state->command.stated, state->cluster, scan->at) > answer.lags.applied_index)
        err = why_set(why, ERR_BAD_PARAMETER, "'cursor' lies in the future: it must be one that the feed has sent");
    for (uint32_t i = 0; err == OK && i < state->count; i++) {
        uint64_t since_ms = consumer_pending_since(state->shown[i], answer.lags.since_ms[i]);
        if (since_ms != 0 && (state->pending_since_ms[i] == 0 || since_ms < state->pending_since_ms[i]))
            state->pending_since_ms[i] = since_ms;
    }
    arena_done(&arena);
    return err;
}

/* Finds the lags of the consumers that are shown, and checks that no slot is behind the cursor of the command. */
static void read_slots(struct request *req, struct consumers_state *state, request_handler *finish)
{
    state->places = arena_alloc(&req->arena, (HTTP_LIST_SLOTS_AT_ONCE * state->count + 1) * sizeof(*state->places));
    state->scan = (struct slot_scan){.end = node_slot_count(http_node(req->http)),
                                     .consistency = NODE_LINEARIZABLE,
                                     .left = 1,
                                     .ask = ask_for_lags,
                                     .visit = take_lags,
                                     .finish = finish};
    slot_scan_start(req);
}

/* The origin of a consumer's stored cursor, and of all feeds that begin there. It is none of FEED_FROM_*. */
static uint64_t origin_of(const struct consumer_state *stored)
{
    uint64_t name = hash64_of_pair(stored->stated.cluster, stored->stated.name);
    return hash64_of_pair(name + stored->since_index, stored->stated.name) | 2;
}

/* ---- replies ---------------------------------------------------------------------------------- */
static void write_name(struct buf *out, const char *key, struct bytes name)
{
    if (name.len > 0)
        jwrite_member_string(out, key, name);
    else
        jwrite_member_null(out, key);
}

/* Leaves the object open. */
static void write_summary(struct request *req, const struct consumer_state *item, uint64_t since_ms)
{
    const struct consumer *consumer = &item->stated;
    struct buf *out = &req->out;
    uint64_t now_ms = node_time_ms(http_node(req->http));
    buf_put_u8(out, '{');
    jwrite_member_string(out, "name", consumer->name);
    jwrite_member_known(out, "channel_type", consumer->channel_types != 0, consumer->channel_types - 1);
    write_name(out, "channel_prefix", consumer->channel_prefix);
    write_name(out, "owner", consumer->owner);
    jwrite_member_u64(out, "created_at", item->created_ms);
    jwrite_member_u64(out, "updated_at", item->updated_ms);
    jwrite_member_text(out, "state", since_ms != 0 ? "pending" : "confirmed");
    jwrite_member_u64(out, "lag_ms", since_ms != 0 && now_ms > since_ms ? now_ms - since_ms : 0);
}

/* After a restore, this is still a cursor of the old cluster. So the feed refuses it, and the reader starts again. */
static void write_cursor(struct request *req, const struct consumer_state *stored)
{
    const struct consumer *consumer = &stored->stated;
    struct feed_cursor cursor = feed_cursor_new(consumer->cluster, feed_filter_of(consumer),
                                                node_slot_count(http_node(req->http)), &req->arena);
    struct buf encoded = BUF_INIT;
    cursor.origin = origin_of(stored);
    for (uint32_t slot = 0; slot < cursor.slot_count; slot++)
        cursor.slots[slot] =
            (struct feed_slot){.index = consumer_confirmed(consumer, consumer->cluster, slot), .is_included = true};
    feed_cursor_encode(&encoded, &cursor);
    buf_append_string(&req->out, ",\"cursor\":\"");
    base64url_append(&req->out, buf_bytes(&encoded));
    buf_put_u8(&req->out, '"');
    buf_done(&encoded);
}

/* Replies with an error, unless the consumer was found. */
static bool is_missing(struct request *req, const struct consumers_state *state)
{
    struct why why;
    if (state->count > 0)
        return false;
    why_set(&why, ERR_NOT_FOUND, "there is no consumer '%.*s'", (int)req->name.len, (const char *)req->name.data);
    reply_problem(req, ERR_NOT_FOUND, &why);
    return true;
}

static void show(struct request *req)
{
    struct consumers_state *state = req->state;
    write_summary(req, state->shown[0], state->pending_since_ms[0]);
    write_cursor(req, state->shown[0]);
    buf_put_u8(&req->out, '}');
    reply_send(req, 200, MEDIA_JSON);
}

static void show_list(struct request *req)
{
    const struct consumers_state *state = req->state;
    buf_append_string(&req->out, "{\"consumers\":[");
    for (uint32_t i = 0; i < state->count; i++) {
        jwrite_comma(&req->out);
        write_summary(req, state->shown[i], state->pending_since_ms[i]);
        buf_put_u8(&req->out, '}');
    }
    buf_append_string(&req->out, "]}");
    reply_send(req, 200, MEDIA_JSON);
}

static void list_read(struct request *req)
{
    struct consumers_state *state = req->state;
    if (!take_consumers(req, state))
        return;
    if (state->count == 0)
        show_list(req);
    else
        read_slots(req, state, show_list);
}

void consumers_run(struct request *req)
{
    prepare(req);
    confirmations_ask(req, list_read);
}

static void get_read(struct request *req)
{
    struct consumers_state *state = req->state;
    if (take_consumers(req, state) && !is_missing(req, state))
        read_slots(req, state, show);
}

void consumer_get_run(struct request *req)
{
    struct why why = {.err = OK};
    prepare(req);
    start(req, consumer_check_name(req->name, &why), &why, get_read);
}

/* ---- changes ---------------------------------------------------------------------------------- */
/* Explains a value of msg_result.consumer_err. */
static enum err explain(const struct request *req, enum err err, struct why *why)
{
    int len = (int)req->name.len;
    const char *name = (const char *)req->name.data;
    if (err == ERR_FORBIDDEN)
        return why_set(why, err, "the consumer '%.*s' belongs to another token", len, name);
    if (err == ERR_CONFLICT)
        return why_set(why, err, "the consumer '%.*s' has another filter: remove it first, or use another name", len,
                       name);
    if (err == ERR_NOT_FOUND)
        return why_set(why, ERR_CONFLICT,
                       "'cursor' does not continue the stored cursor of the consumer '%.*s': read the feed from that "
                       "one. If the consumer was removed or the cluster restored, empty your copy and start again",
                       len, name);
    if (err == ERR_TOO_LARGE)
        return why_set(why, ERR_CONFLICT, "there are %d consumers, and no more are allowed: remove one", CONSUMERS_MAX);
    return err == OK ? OK : why_set(why, err, "%s", err_sentence(err));
}

/* The list of consumers decides what certificates state, so its changes are logged. */
static void log_change(const struct request *req, const char *message)
{
    log_info("http", message, "consumer=%.*s token=%s", (int)req->name.len, (const char *)req->name.data,
             req->caller.name == NULL ? "-" : req->caller.name);
}

static struct consumers_state *prepare_change(struct request *req)
{
    struct consumers_state *state = prepare(req);
    state->command.stated.name = req->name;
    state->command.stated.owner = req->caller.name == NULL ? BYTES_NONE : bytes_of_string(req->caller.name);
    return state;
}

static void command_done(struct request *req)
{
    const struct consumers_state *state = req->state;
    struct why why = {.err = OK};
    if (reply_calls_error(req))
        return;
    enum err err = explain(req, req->call.result->consumer_err, &why);
    node_call_free_result(&req->call);
    if (err != OK) {
        reply_problem(req, err, &why);
    } else if (state->command.removes) {
        log_change(req, "removed a consumer");
        buf_put_u8(&req->out, '{');
        jwrite_member_string(&req->out, "name", req->name);
        buf_put_u8(&req->out, '}');
        reply_send(req, 200, MEDIA_JSON);
    } else {
        if (state->command.since_index == 0)
            log_change(req, "created a consumer");
        consumer_get_run(req);
    }
}

static void send_command(struct request *req)
{
    const struct consumers_state *state = req->state;
    const struct command command = {.kind = COMMAND_CONSUMER, .consumer = state->command};
    request_prepare_command(req, &req->call, 0, command_encode(&command));
    request_wait_calls(req, &req->call, 1, command_done);
}

static bool owns_too_many(const struct request *req, const struct consumers *all, struct bytes owner)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < all->count; i++)
        count += bytes_is_equal(all->items[i].stated.owner, owner);
    return count >= LIMITED_CONSUMERS_MAX && !access_is_unlimited(req);
}

/* Whether the stated cursor is ahead of the stored one. A confirmation is an entry of slot 0, so it moves the cursor of
 * the feed. Such entries do not count, or each confirmation would cause the next one. */
static bool is_ahead(const struct consumers_state *state, const struct consumer *stored)
{
    const struct consumer *stated = &state->command.stated;
    for (uint32_t slot = 0; slot < stated->slots_count; slot++) {
        uint64_t confirmed = consumer_confirmed(stored, state->cluster, slot);
        if (slot == 0 && confirmed > 0 && confirmed >= state->all.run_after)
            confirmed = MAX(confirmed, state->all.run_last);
        if (stated->indexes[slot] > confirmed)
            return true;
    }
    return false;
}

static bool is_applied_here(struct request *req, const struct consumer *stated)
{
    for (uint32_t slot = 0; slot < stated->slots_count; slot++)
        if (stated->indexes[slot] > node_applied_index(http_node(req->http), slot))
            return MUTANT(consumer_in_future);
    return true;
}

/* Completes the command, and says whether it is needed. Only a feed from the stored cursor can move it: another one may
 * have skipped deletes. A consumer that is new, or from before a restore, can begin with the cursor of a new feed. */
static enum err plan_put(struct request *req, struct consumers_state *state, bool *ret_is_needed, struct why *why)
{
    const struct consumer *stated = &state->command.stated;
    const struct consumer_state *stored = NULL;
    for (uint32_t i = 0; i < state->all.count; i++)
        stored = bytes_is_equal(state->all.items[i].stated.name, req->name) ? &state->all.items[i] : stored;
    enum err err = stored != NULL                      ? consumer_check_same(&stored->stated, stated)
                   : state->all.count == CONSUMERS_MAX ? ERR_TOO_LARGE
                                                       : OK;
    if (err != OK)
        return explain(req, err, why);
    if (stored == NULL && owns_too_many(req, &state->all, stated->owner))
        return why_set(why, ERR_CONFLICT, "a token for some channels can have at most %d consumers: remove one",
                       LIMITED_CONSUMERS_MAX);
    bool is_right_feed = state->origin == FEED_FROM_START || state->origin == FEED_FROM_NOW;
    *ret_is_needed = stored == NULL || stated->slots_count > 0;
    if (stored != NULL && stored->stated.cluster == state->cluster) {
        is_right_feed = state->origin == origin_of(stored);
        *ret_is_needed = is_ahead(state, &stored->stated);
        state->command.since_index = stored->since_index;
    }
    return is_right_feed || !*ret_is_needed || MUTANT(consumer_any_origin) ? OK : explain(req, ERR_NOT_FOUND, why);
}

static void put_read(struct request *req)
{
    struct consumers_state *state = req->state;
    struct why why = {.err = OK};
    bool is_needed = false;
    if (!take_consumers(req, state))
        return;
    enum err err = plan_put(req, state, &is_needed, &why);
    if (err != OK)
        reply_problem(req, err, &why);
    else if (!is_needed)
        read_slots(req, state, show);
    else if (is_applied_here(req, &state->command.stated))
        send_command(req);
    else
        read_slots(req, state, send_command);
}

static enum err read_cursor(struct request *req, const struct jvalue *body, struct consumers_state *state,
                            struct why *why)
{
    const struct jvalue *text = jvalue_find(body, "cursor");
    struct consumer *stated = &state->command.stated;
    struct feed_cursor cursor;
    struct bytes encoded;
    stated->cluster = state->cluster;
    state->origin = FEED_FROM_START;
    if (state->cluster == 0)
        return why_set(why, ERR_STARTING, "this node is in no cluster yet");
    if (text == NULL)
        return OK;
    if (text->kind != JVALUE_STRING || !base64url_decode(text->string, &req->arena, &encoded))
        return why_set(why, ERR_BAD_PARAMETER, "'cursor' must be a cursor of GET /v1/changes");
    enum err err = feed_cursor_decode(encoded, node_slot_count(http_node(req->http)), &req->arena, &cursor, why);
    if (err != OK)
        return err;
    if (cursor.filter != feed_filter_hash(feed_filter_of(stated)))
        return why_set(why, ERR_BAD_PARAMETER,
                       "'cursor' was made with another 'channel_type' or 'channel_prefix': "
                       "repeat the filter of the consumer and its feed in this body");
    if (cursor.cluster != state->cluster)
        return why_set(why, ERR_UNKNOWN_HISTORY,
                       "'cursor' is from before a restore, or of another cluster: empty your copy and start again");
    uint64_t *indexes = arena_alloc(&req->arena, cursor.slot_count * sizeof(*indexes));
    for (uint32_t slot = 0; slot < cursor.slot_count; slot++)
        indexes[slot] = cursor.slots[slot].is_included ? cursor.slots[slot].index : 0;
    stated->indexes = indexes;
    stated->slots_count = cursor.slot_count;
    state->origin = cursor.origin;
    return OK;
}

static enum err read_body(struct request *req, struct consumers_state *state, struct why *why)
{
    const struct jvalue *body = NULL;
    struct consumer *stated = &state->command.stated;
    uint64_t type = UINT64_MAX;
    enum err err = json_fields_parse(req, &body, why);
    if (err == OK)
        err = json_fields_number(body, "channel_type", 0, UINT8_MAX, &type, NULL, why);
    if (err == OK)
        err = json_fields_name(body, "channel_prefix", &stated->channel_prefix, why);
    stated->channel_types = type == UINT64_MAX ? 0 : (uint32_t)type + 1;
    struct selection filter = consumer_filter(stated);
    if (err == OK)
        err = consumer_check(stated, why);
    if (err == OK)
        err = access_check_selection(req, &filter, why);
    return err == OK ? read_cursor(req, body, state, why) : err;
}

void consumer_put_run(struct request *req)
{
    struct why why = {.err = OK};
    start(req, read_body(req, prepare_change(req), &why), &why, put_read);
}

static void delete_read(struct request *req)
{
    struct consumers_state *state = req->state;
    struct why why = {.err = OK};
    if (!take_consumers(req, state) || is_missing(req, state))
        return;
    const struct consumer *stored = &state->shown[0]->stated;
    state->command.stated.channel_types = stored->channel_types;
    state->command.stated.channel_prefix = stored->channel_prefix;
    enum err err = explain(req, consumer_check_same(stored, &state->command.stated), &why);
    if (err == OK)
        send_command(req);
    else
        reply_problem(req, err, &why);
}

void consumer_delete_run(struct request *req)
{
    struct why why = {.err = OK};
    struct consumers_state *state = prepare_change(req);
    state->command.removes = true;
    if (access_check_role(req, ROLE_ADMIN, NULL) == OK)
        state->command.stated.owner = BYTES_NONE; /* whoever owns it */
    start(req, consumer_check_name(req->name, &why), &why, delete_read);
}
