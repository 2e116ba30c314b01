/* SPDX-License-Identifier: Apache-2.0 */
/* /v1/consumers: named readers of the feed. Every slot has every consumer, with its own part of the cursor. So each
 * request first reads all slots. A PUT then sends a command to those slots in which it changes something. */
#include "http/messages/handlers.h"
#include "http/request/access.h"
#include "http/request/json_fields.h"
#include "http/request/reply.h"
#include "http/request/slot_commands.h"
#include "http/request/slot_scan.h"
#include "msg/feed_cursor.h"
#include "sys/log.h"
#include "text/base64.h"
#include "text/jwrite.h"

static_assert((int)TOKEN_NAME_MAX_BYTES <= (int)CONSUMER_OWNER_MAX_BYTES, "every token can own a consumer");

enum { LIMITED_CONSUMERS_MAX = 8 }; /* of a token for some channels, so that it cannot take all places */

/* A consumer with the sums of its parts in the slots. */
struct summary {
    struct consumer_state state; /* of the first slot that has it; its strings are in the arena */
    uint64_t pending_since_ms;   /* the earliest; 0: none */
};

struct consumers {
    struct slot_scan scan; /* must be the first member */
    struct summary *items; /* in the arena; those that the caller may see. With a name: only that one */
    uint32_t count, capacity;
    struct feed_slot *slots; /* in the arena, with a name: its stored cursor */
    uint64_t life;           /* with a name: the origin of that cursor. A removal or a restore changes it. 0: none */
    /* Plans the command of a slot. stored NULL: the slot does not have the consumer. NULL: the request only reads */
    enum err (*plan)(struct request *req, const struct msg_consumers *all, const struct consumer_state *stored,
                     struct why *why);
    struct consumer stated;          /* PUT: from the body, without an index */
    struct feed_cursor cursor;       /* PUT: from the body */
    struct command_consumer *wanted; /* in the arena, for each slot; without a name: no command */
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

static void keep(struct request *req, struct consumer *consumer)
{
    consumer->name = arena_copy(&req->arena, consumer->name);
    consumer->owner = arena_copy(&req->arena, consumer->owner);
    consumer->channel_prefix = arena_copy(&req->arena, consumer->channel_prefix);
}

static void add(struct request *req, struct consumers *state, const struct msg_consumer *part)
{
    uint32_t at = 0;
    while (at < state->count && !bytes_is_equal(state->items[at].state.stated.name, part->state.stated.name))
        at++;
    if (at == state->count) {
        if (state->count == state->capacity)
            state->items = arena_grow(&req->arena, state->items, state->count, &state->capacity, sizeof(*state->items));
        state->items[state->count++] = (struct summary){.state = part->state};
        keep(req, &state->items[at].state.stated);
    }
    struct summary *item = &state->items[at];
    item->state.updated_ms = MAX(item->state.updated_ms, part->state.updated_ms);
    if (part->pending_since_ms != 0 && (item->pending_since_ms == 0 || part->pending_since_ms < item->pending_since_ms))
        item->pending_since_ms = part->pending_since_ms;
}

static void ask(struct slot_scan *scan, uint32_t slot, uint32_t limit, struct msg_query *ret)
{
    (void)limit;
    bool finds_lags = ((const struct consumers *)scan)->plan == NULL;
    *ret = (struct msg_query){.kind = MSG_QUERY_CONSUMERS, .slot = slot, .number = finds_lags};
}

/* Where a consumer has confirmed nothing, its copy can have anything: it may have existed before, and a restore or a
 * request has removed it, or a restore has taken its cursor. So its feed begins with 'lost' for the whole slot. */
static struct feed_slot place_of(const struct consumer_state *stored)
{
    uint64_t index = stored == NULL ? 0 : stored->stated.index;
    return (struct feed_slot){
        .index = index, .is_included = true, .is_restored = index == 0 && !MUTANT(new_consumer_has_no_copy)};
}

/* The result is none of FEED_FROM_*. */
static uint64_t extend_life(uint64_t life, uint32_t slot, const struct consumer_state *stored)
{
    life = hash64_of_pair(life + slot, stored->stated.name);
    return hash64_of_pair(life + stored->since_index, stored->stated.name) | 2;
}

static enum err take_slot(struct request *req, const struct msg_consumers *all, struct why *why)
{
    struct consumers *state = req->state;
    const struct consumer_state *stored = NULL;
    for (uint32_t i = 0; i < all->count; i++) {
        const struct consumer_state *item = &all->items[i].state;
        bool is_named = bytes_is_equal(item->stated.name, req->name);
        if ((is_named || req->name.len == 0) && is_visible(req, &item->stated))
            add(req, state, &all->items[i]);
        stored = is_named ? item : stored;
    }
    state->slots[state->scan.at] = place_of(stored);
    if (stored != NULL)
        state->life = extend_life(state->life + node_history(http_node(req->http)), state->scan.at, stored);
    return state->plan == NULL ? OK : state->plan(req, all, stored, why);
}

static enum err visit(struct request *req, struct slot_scan *scan, struct why *why)
{
    struct msg_answer answer;
    struct arena arena;
    arena_init(&arena);
    enum err err = slot_scan_answer(req, scan, &arena, &answer, why);
    if (err == OK)
        err = take_slot(req, &answer.consumers, why);
    arena_done(&arena);
    return err;
}

static struct consumers *prepare(struct request *req, request_handler *finish)
{
    uint32_t slots = node_slot_count(http_node(req->http));
    struct consumers *state = req->state = arena_zero(&req->arena, sizeof(*state));
    state->scan = (struct slot_scan){
        .end = slots, .consistency = NODE_LINEARIZABLE, .left = 1, .ask = ask, .visit = visit, .finish = finish};
    state->slots = arena_zero(&req->arena, slots * sizeof(*state->slots));
    req->is_long = true;
    return state;
}

/* Starts the scan, or replies with the error. */
static void start(struct request *req, enum err err, const struct why *why)
{
    if (err == OK)
        slot_scan_start(req);
    else
        reply_problem(req, err, why);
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
static void write_summary(struct request *req, const struct summary *item)
{
    const struct consumer *consumer = &item->state.stated;
    struct buf *out = &req->out;
    uint64_t now_ms = node_time_ms(http_node(req->http)), since_ms = item->pending_since_ms;
    buf_put_u8(out, '{');
    jwrite_member_string(out, "name", consumer->name);
    jwrite_member_known(out, "channel_type", consumer->channel_types != 0, consumer->channel_types - 1);
    write_name(out, "channel_prefix", consumer->channel_prefix);
    write_name(out, "owner", consumer->owner);
    jwrite_member_u64(out, "created_at", item->state.created_ms);
    jwrite_member_u64(out, "updated_at", item->state.updated_ms);
    jwrite_member_text(out, "state", since_ms != 0 ? "pending" : "confirmed");
    jwrite_member_u64(out, "lag_ms", since_ms != 0 && now_ms > since_ms ? now_ms - since_ms : 0);
}

static void write_cursor(struct request *req, const struct consumers *state)
{
    struct buf encoded = BUF_INIT;
    uint64_t cluster = node_history(http_node(req->http));
    const struct feed_cursor cursor = {.cluster = cluster,
                                       .ancestor = cluster,
                                       .origin = state->life,
                                       .filter = feed_filter_hash(feed_filter_of(&state->items[0].state.stated)),
                                       .slot_count = state->scan.end,
                                       .slots = state->slots};
    feed_cursor_encode(&encoded, &cursor);
    buf_append_string(&req->out, ",\"cursor\":\"");
    base64url_append(&req->out, buf_bytes(&encoded));
    buf_put_u8(&req->out, '"');
    buf_done(&encoded);
}

/* Replies with an error, unless the consumer was found. */
static bool is_missing(struct request *req, const struct consumers *state)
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
    struct consumers *state = req->state;
    if (is_missing(req, state))
        return;
    write_summary(req, &state->items[0]);
    write_cursor(req, state);
    buf_put_u8(&req->out, '}');
    reply_send(req, 200, MEDIA_JSON);
}

static void show_list(struct request *req)
{
    const struct consumers *state = req->state;
    buf_append_string(&req->out, "{\"consumers\":[");
    for (uint32_t i = 0; i < state->count; i++) {
        jwrite_comma(&req->out);
        write_summary(req, &state->items[i]);
        buf_put_u8(&req->out, '}');
    }
    buf_append_string(&req->out, "]}");
    reply_send(req, 200, MEDIA_JSON);
}

void consumers_run(struct request *req)
{
    prepare(req, show_list);
    slot_scan_start(req);
}

void consumer_get_run(struct request *req)
{
    struct why why = {.err = OK};
    prepare(req, show);
    start(req, consumer_check_name(req->name, &why), &why);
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
        return why_set(
            why, ERR_CONFLICT,
            "'cursor' is not of a feed that began at the stored cursor of the consumer '%.*s', since that was "
            "last created or restored: send this request without 'cursor', and read from the one in the reply",
            len, name);
    if (err == ERR_TOO_LARGE)
        return why_set(why, ERR_CONFLICT, "there are %d consumers, and no more are allowed: remove one", CONSUMERS_MAX);
    return err == OK ? OK : why_set(why, err, "'cursor' lies in the future: it must be one that the feed has sent");
}

static bool make_command(struct request *req, uint32_t slot, struct command *ret)
{
    const struct consumers *state = req->state;
    *ret = (struct command){.kind = COMMAND_CONSUMER, .consumer = state->wanted[slot]};
    return ret->consumer.stated.name.len > 0;
}

/* The slot can have changed since it was read. */
static enum err check_result(struct request *req, const struct msg_result *result, struct why *why)
{
    return explain(req, result->consumer_err, why);
}

/* The list of consumers decides what certificates state, so its changes are logged. */
static void log_change(const struct request *req, const char *message)
{
    log_info("http", message, "consumer=%.*s token=%s", (int)req->name.len, (const char *)req->name.data,
             req->caller.name == NULL ? "-" : req->caller.name);
}

static struct consumers *prepare_change(struct request *req, request_handler *finish)
{
    struct consumers *state = prepare(req, finish);
    state->wanted = arena_zero(&req->arena, state->scan.end * sizeof(*state->wanted));
    state->stated.name = req->name;
    state->stated.owner = req->caller.name == NULL ? BYTES_NONE : bytes_of_string(req->caller.name);
    return state;
}

static bool owns_too_many(const struct request *req, const struct msg_consumers *all, struct bytes owner)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < all->count; i++)
        count += bytes_is_equal(all->items[i].state.stated.owner, owner);
    return count >= LIMITED_CONSUMERS_MAX && !access_is_unlimited(req);
}

static enum err plan_put(struct request *req, const struct msg_consumers *all, const struct consumer_state *stored,
                         struct why *why)
{
    struct consumers *state = req->state;
    const struct feed_slot *part = &state->cursor.slots[state->scan.at];
    uint64_t index = part->is_included && !part->is_restored ? part->index : 0;
    enum err err = stored != NULL                ? consumer_check_same(&stored->stated, &state->stated)
                   : all->count == CONSUMERS_MAX ? ERR_TOO_LARGE
                                                 : OK;
    if (err == OK && index > all->applied_index)
        err = ERR_BAD_PARAMETER;
    if (err != OK || (stored != NULL && index <= stored->stated.index))
        return explain(req, err, why);
    if (stored == NULL && owns_too_many(req, all, state->stated.owner))
        return why_set(why, ERR_CONFLICT, "a token for some channels can have at most %d consumers: remove one",
                       LIMITED_CONSUMERS_MAX);
    state->wanted[state->scan.at].stated = state->stated;
    state->wanted[state->scan.at].stated.index = index;
    state->wanted[state->scan.at].since_index = stored == NULL ? 0 : stored->since_index;
    return OK;
}

static void put_done(struct request *req)
{
    if (((const struct consumers *)req->state)->count == 0)
        log_change(req, "created a consumer");
    consumer_get_run(req);
}

/* Any other feed can have skipped deletes, or the event 'lost'. A feed that began now is for an empty copy, so its cursor
 * can create a consumer. */
static bool may_confirm(const struct consumers *state)
{
    if ((state->life != 0 && state->cursor.origin == state->life) || MUTANT(consumer_any_origin))
        return true;
    for (uint32_t slot = 0; slot < state->scan.end; slot++) {
        const struct command_consumer *wanted = &state->wanted[slot];
        if (wanted->stated.index > 0 && (wanted->since_index != 0 || state->cursor.origin != FEED_FROM_NOW))
            return false;
    }
    return true;
}

static void put_planned(struct request *req)
{
    struct why why;
    if (may_confirm(req->state))
        slot_commands_send_each(req, make_command, check_result, put_done);
    else
        reply_problem(req, explain(req, ERR_NOT_FOUND, &why), &why);
}

static enum err read_cursor(struct request *req, const struct jvalue *body, struct consumers *state, struct why *why)
{
    const struct jvalue *text = jvalue_find(body, "cursor");
    struct feed_filter filter = feed_filter_of(&state->stated);
    struct bytes encoded;
    uint64_t cluster = node_history(http_node(req->http));
    state->cursor = feed_cursor_new(cluster, filter, state->scan.end, &req->arena);
    if (cluster == 0)
        return why_set(why, ERR_STARTING, "this node is in no cluster yet");
    if (text == NULL)
        return OK;
    if (text->kind != JVALUE_STRING || !base64url_decode(text->string, &req->arena, &encoded))
        return why_set(why, ERR_BAD_PARAMETER, "'cursor' must be a cursor of GET /v1/changes");
    enum err err = feed_cursor_decode(encoded, state->scan.end, &req->arena, &state->cursor, why);
    if (err == OK && state->cursor.filter != feed_filter_hash(filter))
        return why_set(why, ERR_BAD_PARAMETER, "'cursor' was made with another 'channel_type' or 'channel_prefix'");
    if (err == OK && state->cursor.cluster != cluster)
        return why_set(why, ERR_CONFLICT,
                       "'cursor' is from before a restore, or of another cluster: read the feed from the stored "
                       "cursor of the consumer");
    return err;
}

static enum err read_body(struct request *req, struct consumers *state, struct why *why)
{
    const struct jvalue *body = NULL;
    uint64_t type = UINT64_MAX;
    enum err err = json_fields_parse(req, &body, why);
    if (err == OK)
        err = json_fields_number(body, "channel_type", 0, UINT8_MAX, &type, NULL, why);
    if (err == OK)
        err = json_fields_name(body, "channel_prefix", &state->stated.channel_prefix, why);
    state->stated.channel_types = type == UINT64_MAX ? 0 : (uint32_t)type + 1;
    struct selection filter = consumer_filter(&state->stated);
    if (err == OK)
        err = consumer_check(&state->stated, why);
    if (err == OK)
        err = access_check_selection(req, &filter, why);
    return err == OK ? read_cursor(req, body, state, why) : err;
}

void consumer_put_run(struct request *req)
{
    struct why why = {.err = OK};
    struct consumers *state = prepare_change(req, put_planned);
    state->plan = plan_put;
    start(req, read_body(req, state, &why), &why);
}

/* Each slot gets the filter that it has: two requests that created the consumer at once can have left different ones. */
static enum err plan_delete(struct request *req, const struct msg_consumers *all, const struct consumer_state *stored,
                            struct why *why)
{
    struct consumers *state = req->state;
    struct command_consumer *wanted = &state->wanted[state->scan.at];
    (void)all;
    if (stored == NULL || !is_visible(req, &stored->stated))
        return OK;
    *wanted = (struct command_consumer){.stated = stored->stated, .removes = true};
    wanted->stated.owner = state->stated.owner;
    keep(req, &wanted->stated);
    return explain(req, consumer_check_same(&stored->stated, &wanted->stated), why);
}

static void delete_done(struct request *req)
{
    log_change(req, "removed a consumer");
    buf_put_u8(&req->out, '{');
    jwrite_member_string(&req->out, "name", req->name);
    buf_put_u8(&req->out, '}');
    reply_send(req, 200, MEDIA_JSON);
}

static void delete_planned(struct request *req)
{
    if (!is_missing(req, req->state))
        slot_commands_send_each(req, make_command, check_result, delete_done);
}

void consumer_delete_run(struct request *req)
{
    struct why why = {.err = OK};
    struct consumers *state = prepare_change(req, delete_planned);
    state->plan = plan_delete;
    if (access_check_role(req, ROLE_ADMIN, NULL) == OK)
        state->stated.owner = BYTES_NONE; /* whoever owns it */
    start(req, consumer_check_name(req->name, &why), &why);
}
