/* SPDX-License-Identifier: Apache-2.0 */
/* The routes of /v1/consumers (base/consumer.h).
 *
 * A request has three steps, and waits for other threads or nodes between them. First it reads all consumers from slot
 * 0 (confirmations_read_consumers, load_consumers_or_fail). Then a PUT or DELETE sends one CONSUMER command to slot 0
 * (send_command), after which a PUT continues as a GET. Last, a GET asks every slot for each consumer's lag
 * (read_lags), and replies.
 *
 * A consumer's *lag* is the age of the oldest delete that it has not confirmed. */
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
#include "wire/level.h"

static_assert((int)TOKEN_NAME_MAX_BYTES <= (int)CONSUMER_OWNER_MAX_BYTES, "every token can own a consumer");

struct consumers_request {
    struct slot_scan scan; /* must be the first member */
    uint64_t cluster;      /* the id of this cluster, which changes with a restore */
    struct consumers all;  /* in the arena */
    /* The consumers of the reply: those that the caller may see and, if the path has a name, that have this name. */
    const struct consumer_state *shown[CONSUMERS_MAX];
    /* For each of `shown`: since when its oldest unconfirmed delete has waited; 0: it has confirmed all deletes. */
    uint64_t pending_since_ms[CONSUMERS_MAX];
    uint32_t shown_count;
    /* In the arena. For each of the slots that are read at the same time, the progress of all shown consumers. */
    struct consumer_progress *progress;
    struct command_consumer command; /* PUT, DELETE */
    uint64_t cursor_origin;          /* PUT: where the feed of the cursor in the body began (origin_of) */
};

/* ---- reading ---------------------------------------------------------------------------------- */
static struct feed_filter feed_filter_of(const struct consumer *consumer)
{
    return (struct feed_filter){type_filter_get(consumer->channel_type), consumer->channel_prefix};
}

/* Returns whether the caller's token covers all channels of the consumer's filter. */
static bool is_visible(struct request *req, const struct consumer *consumer)
{
    struct selection filter = consumer_filter(consumer);
    return access_check_selection(req, &filter, /* why */ NULL) == OK;
}

static struct consumers_request *new_state(struct request *req)
{
    struct consumers_request *state = req->state = arena_zero(&req->arena, sizeof(*state));
    state->cluster = node_history(http_node(req->http));
    return state;
}

/* If parsing the request has failed with err, replies with that. Otherwise reads the consumers from slot 0, and then
 * runs next. */
static void read_consumers_or_refuse(struct request *req, enum err err, const struct why *why, request_handler *next)
{
    if (err == OK)
        confirmations_read_consumers(req, next);
    else
        reply_problem(req, err, why);
}

/* Stores the consumers that slot 0 has returned in state->all, and those that belong in the reply in state->shown.
 * If the read failed, replies with the error and returns false. */
static bool load_consumers_or_fail(struct request *req, struct consumers_request *state)
{
    struct why why = {.err = OK};
    struct msg_answer answer;
    if (reply_calls_error(req))
        return false;

    enum err err = request_answer(req, &req->call, /* query */ 0, &answer, &why);
    if (err != OK) {
        reply_problem(req, err, &why);
        return false;
    }

    state->all = answer.consumers;
    for (uint32_t i = 0; i < state->all.count; i++) {
        const struct consumer_state *item = &state->all.items[i];
        /* A path without a name asks for all consumers. */
        bool is_asked_for = req->name.len == 0 || bytes_is_equal(item->stated.name, req->name);
        if (is_asked_for && is_visible(req, &item->stated))
            state->shown[state->shown_count++] = item;
    }
    return true;
}

/* Builds the query that asks one slot for the lags of the consumers in the reply. The query says how far each of them
 * has confirmed that slot. */
static void ask_for_lags(struct slot_scan *scan, uint32_t slot, uint32_t limit, struct msg_query *ret)
{
    struct consumers_request *state = (struct consumers_request *)scan;

    /* The query points to an array with an element for each consumer, which must last until the slot has answered. Up
     * to HTTP_LIST_SLOTS_AT_ONCE consecutive slots are asked at a time. So state->progress has that many arrays (rows),
     * and the slots use them in turn. */
    uint32_t row = slot % HTTP_LIST_SLOTS_AT_ONCE;
    struct consumer_progress *progress = &state->progress[row * state->shown_count];
    (void)limit; /* the answer is not paged */
    for (uint32_t i = 0; i < state->shown_count; i++)
        progress[i] = consumer_progress_in(state->shown[i], state->cluster, slot);
    *ret = (struct msg_query){.kind = MSG_QUERY_LAGS, .slot = slot, .lags = {progress, state->shown_count}};
}

/* Runs when scan->slot has answered. For each consumer, the answer has the time of the oldest delete that it has not
 * confirmed there, or 0 if there is none. Keeps the earliest time of all slots in state->pending_since_ms. A PUT
 * also uses this scan, to check its new cursor before storing it: the request fails if the cursor is ahead of the
 * slot's log. */
static enum err merge_lags_and_check_cursor(struct request *req, struct slot_scan *scan, struct why *why)
{
    struct consumers_request *state = req->state;
    struct msg_answer answer;
    struct arena arena = request_new_arena(req);
    enum err err = slot_scan_answer(req, scan, &arena, &answer, why);

    /* A cursor that is ahead of the log would confirm deletes that have not happened yet. Without a cursor,
     * new_cursor_index is 0 and passes. */
    uint64_t new_cursor_index = consumer_confirmed(&state->command.stated, state->cluster, scan->slot);
    if (err == OK && new_cursor_index > answer.lags.applied_index)
        err = why_set(why, ERR_BAD_PARAMETER, "'cursor' lies in the future: it must be one that the feed has sent");

    for (uint32_t i = 0; err == OK && i < state->shown_count; i++) {
        /* A delete that is older than the consumer has waited only since the consumer was created. */
        uint64_t since_ms = consumer_pending_since(state->shown[i], answer.lags.since_ms[i]);
        bool is_earliest = state->pending_since_ms[i] == 0 || since_ms < state->pending_since_ms[i];
        if (since_ms != 0 && is_earliest)
            state->pending_since_ms[i] = since_ms;
    }

    arena_done(&arena);
    return err;
}

/* Asks every slot for each shown consumer's oldest unconfirmed delete (its lag), and then runs finish. Refuses a PUT
 * whose cursor is ahead of a slot's log. */
static void read_lags(struct request *req, struct consumers_request *state, request_handler *finish)
{
    state->progress = arena_alloc(&req->arena, HTTP_LIST_SLOTS_AT_ONCE * state->shown_count * sizeof(*state->progress));
    state->scan = (struct slot_scan){.end_slot = node_slot_count(http_node(req->http)),
                                     .consistency = NODE_LINEARIZABLE,
                                     .items_left = 1,
                                     .build_query = ask_for_lags,
                                     .visit = merge_lags_and_check_cursor,
                                     .finish = finish};
    slot_scan_start(req);
}

/* Returns a number that identifies this consumer in a cursor (feed_cursor.origin). The consumer's stored cursor is sent
 * to clients with this number, and a feed that begins there repeats it in all its cursors. So a PUT can tell whether
 * its cursor continues the stored one.
 *
 * The number is a hash of the cluster, the name, and the log index of the consumer's creation, so it changes if the
 * consumer is created again. The bit FEED_FROM_CONSUMER sets it apart from the origins "start" and "now". */
static uint64_t origin_of(const struct consumer_state *stored)
{
    uint64_t name_hash = hash64_of_pair(stored->stated.cluster, stored->stated.name);
    return hash64_of_pair(name_hash + stored->since_index, stored->stated.name) | FEED_FROM_CONSUMER;
}

/* ---- replies ---------------------------------------------------------------------------------- */
static void write_string_or_null(struct buf *out, const char *key, struct bytes text)
{
    if (text.len > 0)
        jwrite_member_string(out, key, text);
    else
        jwrite_member_null(out, key);
}

/* Writes a consumer as a JSON object, without its cursor and without the closing brace. pending_since_ms: since when
 * its oldest unconfirmed delete has waited; 0: there is none. */
static void begin_consumer_object(struct request *req, const struct consumer_state *item, uint64_t pending_since_ms)
{
    const struct consumer *consumer = &item->stated;
    struct buf *out = &req->out;
    uint64_t now_ms = node_time_ms(http_node(req->http));
    buf_put_u8(out, '{');
    jwrite_member_string(out, "name", consumer->name);
    jwrite_member_u64_if_known(out, "channel_type", type_filter_is_set(consumer->channel_type),
                               (uint64_t)type_filter_get(consumer->channel_type));
    write_string_or_null(out, "channel_prefix", consumer->channel_prefix);
    write_string_or_null(out, "owner", consumer->owner);
    jwrite_member_u64(out, "created_at", item->created_ms);
    jwrite_member_u64(out, "updated_at", item->updated_ms);
    jwrite_member_text(out, "state", pending_since_ms != 0 ? "pending" : "confirmed");
    jwrite_member_u64(out, "lag_ms",
                      pending_since_ms != 0 && now_ms > pending_since_ms ? now_ms - pending_since_ms : 0);
}

/* Writes the member `cursor`: the consumer's stored cursor, with which its reader can continue the feed.
 *
 * The cursor gets the cluster id that was stored with it, not the current one. The two differ after a backup was
 * restored. The feed then refuses the cursor, and so the reader learns that it must start again. */
static void write_cursor(struct request *req, const struct consumer_state *stored)
{
    const struct consumer *consumer = &stored->stated;
    struct feed_cursor cursor = feed_cursor_new(consumer->cluster, feed_filter_of(consumer),
                                                node_slot_count(http_node(req->http)), &req->arena);
    struct buf encoded = BUF_INIT;
    cursor.origin = origin_of(stored);
    for (uint32_t slot = 0; slot < cursor.slot_count; slot++)
        cursor.slots[slot] = (struct feed_slot){.index = consumer_resume_index(consumer, slot), .is_included = true};

    feed_cursor_encode(&encoded, &cursor);
    buf_append_string(&req->out, ",\"cursor\":\"");
    base64url_append(&req->out, buf_bytes(&encoded));
    buf_put_u8(&req->out, '"');
    buf_done(&encoded);
}

/* If the caller sees no consumer with the name in the path, replies 404 and returns true. */
static bool reply_if_missing(struct request *req, const struct consumers_request *state)
{
    struct why why;
    if (state->shown_count > 0)
        return false;
    why_set(&why, ERR_NOT_FOUND, "there is no consumer '%.*s'", (int)req->name.len, (const char *)req->name.data);
    reply_problem(req, ERR_NOT_FOUND, &why);
    return true;
}

/* Replies with the one consumer that the path names. */
static void reply_consumer(struct request *req)
{
    struct consumers_request *state = req->state;
    begin_consumer_object(req, state->shown[0], state->pending_since_ms[0]);
    write_cursor(req, state->shown[0]);
    buf_put_u8(&req->out, '}');
    reply_send(req, 200, MEDIA_JSON);
}

/* Replies to GET /v1/consumers, after the lags were read. */
static void reply_list(struct request *req)
{
    const struct consumers_request *state = req->state;
    buf_append_string(&req->out, "{\"consumers\":[");
    for (uint32_t i = 0; i < state->shown_count; i++) {
        jwrite_comma(&req->out);
        begin_consumer_object(req, state->shown[i], state->pending_since_ms[i]);
        buf_put_u8(&req->out, '}');
    }
    buf_append_string(&req->out, "]}");
    reply_send(req, 200, MEDIA_JSON);
}

static void continue_list(struct request *req)
{
    struct consumers_request *state = req->state;
    if (!load_consumers_or_fail(req, state))
        return;
    if (state->shown_count == 0)
        reply_list(req);
    else
        read_lags(req, state, reply_list);
}

/* Handles GET /v1/consumers. */
void consumers_run(struct request *req)
{
    new_state(req);
    confirmations_read_consumers(req, continue_list);
}

static void continue_get(struct request *req)
{
    struct consumers_request *state = req->state;
    if (load_consumers_or_fail(req, state) && !reply_if_missing(req, state))
        read_lags(req, state, reply_consumer);
}

/* Handles the GET of one consumer. A PUT also ends here, to reply with the consumer as it is now stored. */
void consumer_get_run(struct request *req)
{
    struct why why = {.err = OK};
    new_state(req);
    read_consumers_or_refuse(req, consumer_check_name(req->name, &why), &why, continue_get);
}

/* ---- changes ---------------------------------------------------------------------------------- */
/* Translates the outcome of creating, confirming or removing a consumer into the error for the client, or OK. */
static enum err outcome_to_error(const struct request *req, enum consumer_outcome outcome, struct why *why)
{
    int len = (int)req->name.len;
    const char *name = (const char *)req->name.data;
    switch (outcome) {
    case CONSUMER_OTHER_OWNER:
        return why_set(why, ERR_FORBIDDEN, "the consumer '%.*s' belongs to another token", len, name);
    case CONSUMER_OTHER_FILTER:
        return why_set(why, ERR_CONFLICT,
                       "the consumer '%.*s' has another filter: remove it first, or use another name", len, name);
    case CONSUMER_OTHER_CURSOR:
        return why_set(why, ERR_CONFLICT,
                       "'cursor' does not continue the stored cursor of the consumer '%.*s': read the feed from that "
                       "one. If the consumer was removed or the cluster restored, empty your copy and start again",
                       len, name);
    case CONSUMER_TOO_MANY:
        return why_set(why, ERR_CONFLICT,
                       "a cluster can have at most %d consumers, and a token for some channels %d: remove one",
                       CONSUMERS_MAX, LIMITED_CONSUMERS_MAX);
    case CONSUMER_ACCEPTED:
    case CONSUMER_OUTCOMES: /* only the number of outcomes */
        break;
    }
    return OK;
}

/* Logs the creation or removal of a consumer, because a certificate of erasure depends on which consumers exist. */
static void log_change(const struct request *req, const char *message)
{
    char tag[ACCESS_TAG_SIZE];
    log_info("http", message, "consumer=%s token=%s", access_name_tag(req, tag),
             req->caller.name == NULL ? "-" : req->caller.name);
}

/* Allocates the state of a PUT or DELETE. Its command gets the consumer's name, and the caller's token as the owner. */
static struct consumers_request *new_change_state(struct request *req)
{
    struct consumers_request *state = new_state(req);
    state->command.stated.name = req->name;
    state->command.stated.owner = req->caller.name == NULL ? BYTES_NONE : bytes_of_string(req->caller.name);
    return state;
}

/* Replies to a PUT or DELETE when its command in slot 0 has ended. Logs the creation or removal of a consumer, but not
 * a new cursor. */
static void reply_after_command(struct request *req)
{
    const struct consumers_request *state = req->state;
    struct why why = {.err = OK};
    if (reply_calls_error(req))
        return;

    enum err err = outcome_to_error(req, req->call.result->consumer_outcome, &why);
    node_call_free_result(&req->call);

    if (err != OK) {
        reply_problem(req, err, &why);
    } else if (state->command.action == CONSUMER_REMOVE) {
        log_change(req, "removed a consumer");
        buf_put_u8(&req->out, '{');
        jwrite_member_string(&req->out, "name", req->name);
        buf_put_u8(&req->out, '}');
        reply_send(req, 200, MEDIA_JSON);
    } else {
        if (state->command.action == CONSUMER_CREATE)
            log_change(req, "created a consumer");
        consumer_get_run(req); /* replies with the consumer as it is now stored */
    }
}

/* Sends state->command to slot 0. COMMAND_LIMITED marks a token for only some channels, which may own fewer
 * consumers. */
static void send_command(struct request *req)
{
    const struct consumers_request *state = req->state;
    const struct command command = {
        .kind = COMMAND_CONSUMER, .flags = access_is_unlimited(req) ? 0 : COMMAND_LIMITED, .consumer = state->command};
    request_prepare_command(req, &req->call, /* slot */ 0, command_encode(&command));
    request_wait_calls(req, &req->call, 1, reply_after_command);
}

/* Returns whether the cursor of a PUT is ahead of the stored cursor in some slot. If not, it need not be stored. */
static bool is_cursor_ahead(const struct consumers_request *state, const struct consumer *stored)
{
    const struct consumer *stated = &state->command.stated;
    for (uint32_t slot = 0; slot < stated->slots_count; slot++) {
        uint64_t confirmed_index = consumer_confirmed(stored, state->cluster, slot);

        /* Storing a cursor adds an entry to slot 0, which need not be confirmed in turn (see struct consumers). A
         * consumer that has confirmed nothing yet is left out of this rule, so that its first cursor is stored. */
        bool has_confirmed_any = confirmed_index > 0;
        bool has_reached_run = slot == 0 && has_confirmed_any && confirmed_index >= state->all.run_after;
        if (has_reached_run)
            confirmed_index = MAX(confirmed_index, state->all.run_last);
        if (stated->indexes[slot] > confirmed_index)
            return true;

        uint64_t resume_index = consumer_resume_index(stored, slot);
        bool is_held_back = resume_index < consumer_confirmed(stored, state->cluster, slot);
        if (is_held_back && consumer_resume_index(stated, slot) > resume_index)
            return true;
    }
    return false;
}

/* Whether this node has applied every slot up to the cursor. If so, the cursor cannot lie in the future, and the
 * slots need not be asked. */
static bool is_cursor_applied_here(struct request *req, const struct consumer *stated)
{
    for (uint32_t slot = 0; slot < stated->slots_count; slot++)
        if (stated->indexes[slot] > node_applied_index(http_node(req->http), slot))
            return false;
    return true;
}

/* Sets the action of a PUT's command to "create" or "confirm", and returns whether the command would change anything.
 * stored is NULL for a new consumer. */
static bool choose_action(struct consumers_request *state, const struct consumer_state *stored)
{
    if (stored == NULL) {
        state->command.action = CONSUMER_CREATE;
        return true;
    }

    /* The cluster ids differ if a backup was restored since the consumer was stored. Its stored cursor is then invalid.
     * A PUT with a cursor creates the consumer again; a PUT without one changes nothing. */
    if (stored->stated.cluster != state->cluster) {
        bool has_cursor = state->command.stated.slots_count > 0;
        state->command.action = CONSUMER_CREATE;
        return has_cursor;
    }

    /* The normal case: the consumer exists, and confirms a cursor. Before the command is applied, someone could remove
     * the consumer and create another with the same name. So the command identifies it by the log index of its creation
     * (since_index). */
    state->command.action = CONSUMER_CONFIRM;
    state->command.since_index = stored->since_index;
    return is_cursor_ahead(state, &stored->stated);
}

/* Whether the feed that produced the cursor of a PUT began at the right cursor. To confirm, the feed must have begun at
 * the consumer's stored cursor, because another feed may have skipped deletes. To create a consumer, the feed must have
 * begun at the start or at "now", not at the cursor of a consumer. */
static bool has_valid_cursor_origin(const struct consumers_request *state, const struct consumer_state *stored)
{
    if (state->command.action == CONSUMER_CONFIRM)
        return state->cursor_origin == origin_of(stored);
    return state->cursor_origin == FEED_FROM_START || state->cursor_origin == FEED_FROM_NOW;
}

/* Continues a PUT after the consumers were read. A PUT creates a consumer, or stores a newer cursor for one. */
static void continue_put(struct request *req)
{
    struct consumers_request *state = req->state;
    const struct consumer *stated = &state->command.stated;
    const struct consumer_state *stored = NULL; /* NULL: the consumer is new */
    struct why why = {.err = OK};
    if (!load_consumers_or_fail(req, state))
        return;

    /* Search all consumers, because a name is taken even if the caller may not see its consumer. */
    for (uint32_t i = 0; i < state->all.count; i++)
        if (bytes_is_equal(state->all.items[i].stated.name, req->name))
            stored = &state->all.items[i];

    /* An existing consumer must keep its owner and its filter. */
    enum err err = stored == NULL ? OK : outcome_to_error(req, consumer_check_same(&stored->stated, stated), &why);
    if (err != OK) {
        reply_problem(req, err, &why);
        return;
    }

    /* Storing a cursor confirms all deletes before it. So it must come from the right feed, and must not point past the
     * end of any slot's log. If this node cannot tell the latter, read_lags asks the slots. */
    bool would_change = choose_action(state, stored);
    if (!would_change)
        read_lags(req, state, reply_consumer); /* reply as to a GET */
    else if (!has_valid_cursor_origin(state, stored))
        reply_problem(req, outcome_to_error(req, CONSUMER_OTHER_CURSOR, &why), &why);
    else if (is_cursor_applied_here(req, stated))
        send_command(req);
    else
        read_lags(req, state, send_command); /* runs send_command only if all slots accept the cursor */
}

/* Reads the optional member `cursor` of a PUT into state->command, and sets state->cursor_origin. The cursor must be
 * one of this cluster, and of a feed with the consumer's filter. */
static enum err read_cursor(struct request *req, const struct jvalue *body, struct consumers_request *state,
                            struct why *why)
{
    const struct jvalue *text = jvalue_find(body, "cursor");
    struct consumer *stated = &state->command.stated;
    struct feed_cursor cursor;
    struct bytes encoded;
    stated->cluster = state->cluster;
    state->cursor_origin = FEED_FROM_START; /* for a PUT without a cursor */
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

    /* A slot that the feed did not read counts as not confirmed. */
    bool has_level_3 = node_level_is_reached(http_node(req->http), WIRE_LEVEL_3);
    uint64_t *indexes = arena_alloc(&req->arena, cursor.slot_count * sizeof(*indexes));
    uint64_t *resume_indexes = arena_alloc(&req->arena, cursor.slot_count * sizeof(*indexes));
    for (uint32_t slot = 0; slot < cursor.slot_count; slot++) {
        resume_indexes[slot] = cursor.slots[slot].is_included ? cursor.slots[slot].index : 0;
        indexes[slot] = MAX(resume_indexes[slot], has_level_3 ? cursor.slots[slot].passed_index : 0);
    }
    stated->resume_indexes = resume_indexes;
    stated->indexes = indexes;
    stated->slots_count = cursor.slot_count;
    state->cursor_origin = cursor.origin;
    return OK;
}

/* Reads the filter and the cursor of a PUT into state->command, and checks the caller's access to the filter's
 * channels. */
static enum err read_body(struct request *req, struct consumers_request *state, struct why *why)
{
    const struct jvalue *body = NULL;
    struct consumer *stated = &state->command.stated;
    enum err err = json_fields_parse(req, &body, why);
    if (err == OK)
        err = json_fields_channel_type(body, &stated->channel_type, why);
    if (err == OK)
        err = json_fields_name(body, "channel_prefix", &stated->channel_prefix, why);

    struct selection filter = consumer_filter(stated);
    if (err == OK)
        err = consumer_check(stated, why);
    if (err == OK)
        err = access_check_selection(req, &filter, why);
    return err == OK ? read_cursor(req, body, state, why) : err;
}

/* Handles the PUT of a consumer, which creates it or stores a later cursor for it. */
void consumer_put_run(struct request *req)
{
    struct why why = {.err = OK};
    struct consumers_request *state = new_change_state(req);
    enum err err = read_body(req, state, &why);
    read_consumers_or_refuse(req, err, &why, continue_put);
}

/* Continues a DELETE after the consumers were read: checks that the caller owns the consumer, and sends the command. */
static void continue_delete(struct request *req)
{
    struct consumers_request *state = req->state;
    struct why why = {.err = OK};
    if (!load_consumers_or_fail(req, state) || reply_if_missing(req, state))
        return;

    /* shown[0] is the consumer that the path names. Only its owner must match, but consumer_check_same also compares
     * the filter. So copy the stored filter into the command first. */
    const struct consumer *stored = &state->shown[0]->stated;
    state->command.stated.channel_type = stored->channel_type;
    state->command.stated.channel_prefix = stored->channel_prefix;
    enum err err = outcome_to_error(req, consumer_check_same(stored, &state->command.stated), &why);
    if (err == OK)
        send_command(req);
    else
        reply_problem(req, err, &why);
}

void consumer_delete_run(struct request *req)
{
    struct why why = {.err = OK};
    struct consumers_request *state = new_change_state(req);
    state->command.action = CONSUMER_REMOVE;

    /* An administrator may remove any consumer. A command without an owner matches every owner. */
    if (access_check_role(req, ROLE_ADMIN, /* why */ NULL) == OK)
        state->command.stated.owner = BYTES_NONE;

    read_consumers_or_refuse(req, consumer_check_name(req->name, &why), &why, continue_delete);
}
