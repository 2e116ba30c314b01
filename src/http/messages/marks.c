/* SPDX-License-Identifier: Apache-2.0 */
/* The routes with which an export takes the marks of erasures (base/mark.h) to another cluster. A page of marks is one
 * string: marks_fields in base64. */
#include "http/messages/handlers.h"
#include "http/request/json_fields.h"
#include "http/request/reply.h"
#include "http/request/slot_scan.h"
#include "text/base64.h"
#include "text/jwrite.h"
#include "wire/command.h"
#include "wire/level.h"

static uint64_t marks_scope(void)
{
    return cursor_scope("marks", (struct channel){0}, BYTES_NONE);
}

/* Replies with a page. `marks` is null if the page is empty. */
static void reply_page(struct request *req, struct marks marks)
{
    struct buf encoded = BUF_INIT;
    struct codec codec = codec_writer(&encoded);
    marks_fields(&codec, &marks);

    buf_append_string(&req->out, marks.count == 0 ? "{\"marks\":null" : "{\"marks\":\"");
    if (marks.count > 0) {
        base64_append(&req->out, buf_bytes(&encoded));
        buf_put_u8(&req->out, '"');
    }

    struct cursor next = {.scope = marks_scope()};
    struct slot_scan scan = {.has_more_items = marks.count == MARKS_PAGE_MAX};
    if (scan.has_more_items) {
        struct hash128 first = hash128_add(marks.items[marks.count - 1].id, (struct hash128){.low = 1});
        buf_clear(&encoded);
        codec_hash(&codec, &first);
        next.name = buf_bytes(&encoded);
    }
    slot_scan_reply(req, &scan, &next);
    buf_done(&encoded);
}

static void on_page_read(struct request *req)
{
    struct why why = {.err = OK};
    struct msg_answer answer;
    if (reply_calls_error(req))
        return;
    if (request_answer(req, &req->call, /* at */ 0, &answer, &why) == OK)
        reply_page(req, answer.marks);
    else
        reply_problem(req, answer.err, &why);
}

static enum err read_first_id(struct request *req, struct hash128 *ret, struct why *why)
{
    struct bytes text;
    struct cursor cursor = {0};
    if (!query_find(&req->query, "cursor", &text))
        return OK;
    enum err err = cursor_parse(text, marks_scope(), &req->arena, &cursor, why);
    if (err != OK)
        return err;

    struct codec codec = codec_reader(cursor.name, /* arena */ NULL);
    codec_hash(&codec, ret);
    return codec_is_done(&codec) ? OK : why_set(why, ERR_BAD_PARAMETER, "'cursor' is damaged");
}

/* Handles GET /v1/marks. */
void marks_run(struct request *req)
{
    struct why why = {.err = OK};
    struct hash128 first = {0};
    if (read_first_id(req, &first, &why) != OK) {
        reply_problem(req, why.err, &why);
    } else {
        request_ask(req, MSG_QUERY_MARKS)->first_mark = first;
        request_prepare_read(req, &req->call, /* slot */ 0, NODE_LINEARIZABLE);
        request_wait_calls(req, &req->call, 1, on_page_read);
    }
}

static void on_marks_added(struct request *req)
{
    struct why why;
    if (reply_calls_error(req))
        return;

    const struct msg_delete_result result = req->call.result->deleted;
    node_call_free_result(&req->call);
    if (result.err != OK) {
        why_set(&why, result.err, "a cluster takes the marks of at most %d clusters", MARK_KEYS_MAX);
        reply_problem(req, why.err, &why);
        return;
    }
    buf_put_u8(&req->out, '{');
    jwrite_member_bool(&req->out, "changed", result.logged);
    buf_put_u8(&req->out, '}');
    reply_send(req, 200, MEDIA_JSON);
}

static enum err read_marks(struct request *req, struct marks *ret, bool *ret_is_dry_run, struct why *why)
{
    const struct jvalue *body = NULL;
    struct bytes encoded = BYTES_NONE;
    enum err err = json_fields_parse(req, &body, why);
    if (err == OK)
        err = json_fields_bool(body, "dry_run", ret_is_dry_run, why);
    if (err != OK)
        return err;

    const struct jvalue *text = jvalue_find(body, "marks");
    bool is_base64 = text != NULL && text->kind == JVALUE_STRING && base64_decode(text->string, &req->arena, &encoded);
    struct codec codec = codec_reader(encoded, &req->arena);
    marks_fields(&codec, ret);
    for (uint32_t i = 0; i < ret->count; i++)
        codec_check(&codec, ret->items[i].id.high != MARK_VOID);
    if (!is_base64 || !codec_is_done(&codec))
        return why_set(why, ERR_BAD_PARAMETER, "'marks' must be the unchanged string of an export");
    if (!node_level_is_reached(http_node(req->http), WIRE_LEVEL_2))
        return why_set(why, ERR_CONFLICT, "the cluster takes marks only after 'lethectl upgrade finalize'");
    return OK;
}

/* Handles POST /v1/marks. */
void marks_add_run(struct request *req)
{
    struct why why = {.err = OK};
    struct command command = {.kind = COMMAND_MARKS};
    bool is_dry_run = false;
    enum err err = read_marks(req, &command.marks, &is_dry_run, &why);
    if (err != OK) {
        reply_problem(req, err, &why);
    } else if (is_dry_run) {
        buf_append_string(&req->out, "{\"dry_run\":true}");
        reply_send(req, 200, MEDIA_JSON);
    } else {
        request_prepare_command(req, &req->call, /* slot */ 0, command_encode(&command));
        request_wait_calls(req, &req->call, 1, on_marks_added);
    }
}
