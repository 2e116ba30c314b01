/* SPDX-License-Identifier: Apache-2.0 */
/* No stored index maps ids to seqs. The dedup row of a recent message does, if the sender is known. Otherwise the channel
 * is scanned from its newest message, because most requests are about recent ones. */
#include "http/messages/own_id.h"

#include <inttypes.h>

#include "http/request/json_fields.h"
#include "http/request/reply.h"
#include "text/times.h"

enum {
    SCAN_MAX_MESSAGES = 1000000,
    STEP_MESSAGES = 2000,
    FIRST_STEP_BYTES = 32 * 1024 /* it runs on the event loop, and usually finds the hashes of the ids in the cache */
};

/* ---- input ----------------------------------------------------------------------------------- */
static enum err read_sent_before(const struct request *req, struct bytes text, struct own_id *id, struct why *why)
{
    enum err err =
        times_read("sent_before", text, node_time_ms(http_node(req->http)), TIMES_DAY_START, &id->sent_before_ms, why);
    if (err == OK && id->sent_before_ms <= 1)
        return why_set(why, ERR_BAD_PARAMETER, "'sent_before' is the start of 1970, before all messages");
    return err;
}

enum err own_id_read_query(const struct request *req, struct own_id *ret, struct why *why)
{
    const struct query *query = &req->query;
    struct bytes time;
    *ret = (struct own_id){.max_scanned = SCAN_MAX_MESSAGES};
    if (!query_has(query, "client_msg_no"))
        return why_set(why, ERR_BAD_PARAMETER, "'client_msg_no' is missing");

    enum err err = query_text(query, "client_msg_no", MESSAGE_CLIENT_MSG_NO_MAX_BYTES, &ret->client_msg_no, why);
    if (err == OK)
        err = query_text(query, "from_uid", MESSAGE_FROM_UID_MAX_BYTES, &ret->from_uid, why);
    if (err == OK)
        err = query_number(query, "max_scanned", 1, SCAN_MAX_MESSAGES, &ret->max_scanned, why);
    return err == OK && query_find(query, "sent_before", &time) ? read_sent_before(req, time, ret, why) : err;
}

/* An empty sender must not count as any sender: it is what a variable has that a script has failed to set. */
static enum err read_name(const struct jvalue *body, const char *name, size_t max, struct bytes *ret, struct why *why)
{
    enum err err = json_fields_string(body, name, max, ret, why);
    return err == OK ? json_fields_name(body, name, ret, why) : err;
}

enum err own_id_read_body(const struct request *req, const struct jvalue *body, struct own_id *ret, struct why *why)
{
    static const char *const qualifiers[] = {"from_uid", "sent_before", "max_scanned"};
    *ret = (struct own_id){.max_scanned = SCAN_MAX_MESSAGES};
    for (size_t i = 0; i < ARRAY_LEN(qualifiers); i++)
        if (jvalue_find(body, qualifiers[i]) != NULL && jvalue_find(body, "client_msg_no") == NULL)
            return why_set(why, ERR_BAD_PARAMETER, "'%s' is only allowed with 'client_msg_no'", qualifiers[i]);

    const struct jvalue *time = jvalue_find(body, "sent_before");
    enum err err = read_name(body, "client_msg_no", MESSAGE_CLIENT_MSG_NO_MAX_BYTES, &ret->client_msg_no, why);
    if (err == OK)
        err = read_name(body, "from_uid", MESSAGE_FROM_UID_MAX_BYTES, &ret->from_uid, why);
    if (err == OK)
        err = json_fields_number(body, "max_scanned", 1, SCAN_MAX_MESSAGES, &ret->max_scanned, /* ret_has */ NULL, why);
    if (err == OK && time != NULL)
        err = read_sent_before(req, time->kind == JVALUE_STRING ? time->string : time->raw, ret, why);
    return err;
}

/* ---- the search ------------------------------------------------------------------------------ */
enum step { STEP_TIME, STEP_DEDUP, STEP_SCAN };

struct finder {
    struct read_options options; /* first, for read_options_start */
    struct own_id id;
    enum step step;
    uint64_t next_seq; /* where the scan goes on; 0: at the newest message */
    uint64_t scanned;
    uint64_t deleted_seq; /* by the dedup row. The scan ends there: an import can have stored the id again since */
    /* Of the current step. The first step of the scan goes with STEP_DEDUP, so that both can run on the event loop. */
    struct msg_query queries[2];
    own_id_handler *next;
    void *callers_state;
};

static void set_queries(struct request *req, struct finder *finder)
{
    struct msg_query *query = finder->queries;
    *query = (struct msg_query){.channel = req->channel, .slot = req->slot};
    req->queries = query;
    req->queries_count = req->call.read.queries_count = finder->step == STEP_DEDUP ? 2 : 1;
    if (finder->step == STEP_TIME) {
        query->kind = MSG_QUERY_PAGE;
        query->page = (struct msg_page_query){
            .channel = req->channel, .until_ms = finder->id.sent_before_ms - 1, .newest = true, .limit = 1};
        return;
    }

    query->kind = MSG_QUERY_CLIENT_MSG_NO;
    query->names = &finder->id.client_msg_no;
    query->names_count = 1;
    if (finder->step == STEP_DEDUP) {
        query[1] = query[0];
        query++->from_uid = finder->id.from_uid;
    }

    query->number = finder->next_seq;
    query->page.limit = (uint32_t)MIN(STEP_MESSAGES, finder->id.max_scanned - finder->scanned);
    query->page.max_bytes = req->is_long ? 0 : FIRST_STEP_BYTES;
    finder->scanned += query->page.limit;
}

/* Returns the newest message of the page that the id names, or NULL. */
static const struct msg_message *newest_match(const struct own_id *id, const struct msg_page *page)
{
    for (uint32_t i = page->messages_count; i-- > 0;) {
        const struct message_body *body = &page->messages[i].body;
        if (bytes_is_equal(body->client_msg_no, id->client_msg_no) &&
            (id->from_uid.len == 0 || bytes_is_equal(body->from_uid, id->from_uid)))
            return &page->messages[i];
    }
    return NULL;
}

static void go_on_with_seq(struct request *req, uint64_t seq, const struct msg_message *message)
{
    const struct finder *finder = req->state;
    req->state = finder->callers_state;
    req->number = seq;
    req->queries_count = 0;
    req->is_long = false;
    finder->next(req, message);
}

/* Reads the answer to the current step. Returns true if the search has ended: it has then replied, or run `next`. */
static bool ends_with_answer(struct request *req, struct finder *finder, uint32_t query)
{
    struct msg_answer answer;
    struct why why = {.err = OK};
    enum err err = request_answer(req, &req->call, query, &answer, &why);
    if (err != OK) {
        reply_problem(req, err, &why);
        return true;
    }

    const struct msg_page *page = &answer.page;
    const struct msg_message *match = newest_match(&finder->id, page);
    reply_set_applied_header(req, page->applied_index);
    if (finder->step == STEP_DEDUP && page->deleted_count > 0)
        finder->deleted_seq = page->deleted[page->deleted_count - 1].end;
    if (match != NULL && match->seq > finder->deleted_seq) {
        go_on_with_seq(req, match->seq, match);
        return true;
    }

    if (finder->step == STEP_DEDUP) {
        finder->step = STEP_SCAN;
        return ends_with_answer(req, finder, query + 1);
    }

    if (finder->deleted_seq != 0 && page->next_seq <= finder->deleted_seq) {
        go_on_with_seq(req, finder->deleted_seq, /* message */ NULL);
        return true;
    }

    if (!page->more)
        why_set(&why, ERR_SEQ_NOT_FOUND, "no message matches 'client_msg_no': it was never sent, or is deleted");
    else if (finder->scanned >= finder->id.max_scanned)
        why_set(&why, ERR_TOO_LARGE,
                "the search for 'client_msg_no' has stopped at seq %" PRIu64
                ", and nothing was changed: give a time shortly after the message as 'sent_before'",
                page->next_seq);
    if (why.err != OK) {
        reply_problem(req, why.err, &why);
        return true;
    }

    finder->next_seq = page->next_seq;
    finder->step = STEP_SCAN;
    return false;
}

static void run_steps(struct request *req)
{
    struct finder *finder = req->state;
    if (reply_calls_error(req))
        return;

    /* One READ serves all steps, unless another node has answered it. Only a long handler may wait for the disk. */
    bool is_local = req->call.answer == NULL, may_wait = req->is_long;
    do {
        if (ends_with_answer(req, finder, /* query */ 0))
            return;
        request_free_answers(req);
        req->is_long = true;
        set_queries(req, finder);
    } while (is_local && may_wait && !request_should_yield(req));

    if (is_local)
        request_yield(req, run_steps);
    else
        read_options_start(req, &finder->options, run_steps);
}

void own_id_find(struct request *req, const struct own_id *id, const struct read_options *options, own_id_handler *next)
{
    struct finder *finder = arena_alloc(&req->arena, sizeof(*finder));
    *finder = (struct finder){
        .options = options != NULL ? *options : (struct read_options){.consistency = NODE_LINEARIZABLE},
        .id = *id,
        .step = id->from_uid.len != 0 ? STEP_DEDUP : STEP_SCAN,
        .next = next,
        .callers_state = req->state,
    };
    if (id->sent_before_ms != 0)
        finder->step = STEP_TIME;

    req->state = finder;
    set_queries(req, finder);
    read_options_start(req, &finder->options, run_steps);
}
