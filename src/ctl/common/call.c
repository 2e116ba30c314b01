/* SPDX-License-Identifier: Apache-2.0 */
/* Sends the requests of lethectl's commands, turns failures into messages and exit codes, and writes the output. */
#include "base/utf8.h"
#include "client/json.h"
#include "client/url.h"
#include "ctl/common/plain.h"
#include "ctl/common/command.h"
#include "ctl/common/show.h"
#include "sys/clock.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "text/jwrite.h"

/* Escapes control characters, so that text from a server cannot control the terminal. With is_one_line, line ends are
 * escaped too, so that a quoted name cannot pass for another message. */
PRINTF_LIKE(3, 0) static void vprint_stderr(const char *prefix, bool is_one_line, const char *format, va_list args)
{
    char *text;
    struct buf safe = BUF_INIT;
    int len = vasprintf(&text, format, args);
    assert(len >= 0); /* out of memory */

    char *rest = text;
    buf_append_string(&safe, prefix);
    while (rest != NULL) {
        utf8_append_escaped(&safe, bytes_of_string(strsep(&rest, is_one_line ? "\n" : "")));
        buf_append_string(&safe, rest != NULL ? "\\n" : "");
    }
    buf_append_string(&safe, is_one_line ? "\n" : "");
    fputs(buf_string(&safe), stderr);
    free(text);
    buf_done(&safe);
}

void ctl_print_stderr(const char *format, ...)
{
    va_list args;
    va_start(args, format);
    vprint_stderr(/* prefix */ "", /* is_one_line */ false, format, args);
    va_end(args);
}

void ctl_print_line(const char *format, ...)
{
    va_list args;
    va_start(args, format);
    vprint_stderr(/* prefix */ "", /* is_one_line */ true, format, args);
    va_end(args);
}

int ctl_fail(int code, const char *format, ...)
{
    va_list args;
    va_start(args, format);
    vprint_stderr("lethectl: ", /* is_one_line */ true, format, args);
    va_end(args);
    return code;
}

void ctl_notice(const char *format, ...)
{
    va_list args;
    va_start(args, format);
    vprint_stderr("lethectl: ", /* is_one_line */ true, format, args);
    va_end(args);
}

int ctl_code_of_error(enum err err)
{
    if (err == OK)
        return CTL_OK;
    if (err == ERR_OUTCOME_UNKNOWN)
        return CTL_UNKNOWN;
    if (err == ERR_IO || err == ERR_TIMEOUT)
        return CTL_UNREACHABLE;
    return CTL_REFUSED;
}

int ctl_code_of_status(int status)
{
    if (status >= 200 && status < 300)
        return CTL_OK;
    if (status == 504 || status == 500) /* the write may have been applied */
        return CTL_UNKNOWN;
    return CTL_REFUSED;
}

/* Prints the errors of all servers that were tried, one per line. If the reply lists none, prints `why`. */
static void print_server_errors(struct client_reply *reply, const struct why *why)
{
    const char *line = buf_string(&reply->faults);
    if (*line == '\0')
        ctl_notice("%s", why->text);
    while (*line != '\0') {
        size_t len = strcspn(line, "\n");
        ctl_notice("%.*s", (int)len, line);
        line += len + (line[len] == '\n');
    }
}

/* During an upgrade, only some nodes have the routes of this version. */
static bool lacks_route(const struct client_reply *reply)
{
    json_t *problem = NULL;
    if ((reply->status != 404 && reply->status != 405) ||
        jtree_parse(buf_bytes(&reply->body), &problem, /* why */ NULL) != OK)
        return false;
    const char *code = jtree_get_text(problem, "code", "");
    bool ret = strcmp(code, err_slug(ERR_NO_ROUTE)) == 0 || strcmp(code, err_slug(ERR_METHOD_NOT_ALLOWED)) == 0;
    json_decref(problem);
    return ret;
}

static enum err call_patiently(struct ctl *ctl, const struct client_request *request, struct client_reply *reply,
                               struct why *why)
{
    enum { ELECTION_PATIENCE_MS = 5000, RETRY_PAUSE_MS = 200 };
    assert(request->may_repeat || request->method == CLIENT_GET);
    uint64_t retry_until_ms = 0;
    for (bool has_been_in_doubt = false;; ctl_sleep_ms(RETRY_PAUSE_MS)) {
        enum err err = client_call(ctl->client, request, reply, why);
        bool is_in_doubt =
            request->method != CLIENT_GET && (err == ERR_OUTCOME_UNKNOWN || (err == OK && reply->status == 504));
        bool is_outdated = err == OK && lacks_route(reply);
        has_been_in_doubt |= is_in_doubt;
        if (is_outdated)
            client_skip_server(ctl->client);
        if (retry_until_ms == 0)
            retry_until_ms = clock_mono_ms() + ELECTION_PATIENCE_MS;
        if ((is_in_doubt || is_outdated || (err == OK && reply->status == 503)) && clock_mono_ms() < retry_until_ms)
            continue;

        if (has_been_in_doubt && !is_in_doubt && (err != OK || ctl_code_of_status(reply->status) != CTL_OK))
            return why_set(why, ERR_OUTCOME_UNKNOWN,
                           "the request failed, but an earlier attempt may have been applied");
        return err;
    }
}

/* Sends a request, prints any error, and returns the exit code. is_poll: a 503 is retried, as ctl_poll describes. */
static int call_and_report(struct ctl *ctl, const struct client_request *request, bool is_poll,
                           struct client_reply *reply)
{
    struct why why = {0};
    enum err err = is_poll ? call_patiently(ctl, request, reply, &why) : client_call(ctl->client, request, reply, &why);
    int code = err != OK ? ctl_code_of_error(err) : ctl_code_of_status(reply->status);

    /* If there was no reply, or only a 503, client_call may have tried several servers. Print what went wrong with
     * each. Any other error status is the answer of one server, whose body has the reason. */
    if (err != OK || reply->status == 503) {
        print_server_errors(reply, &why);
    } else if (code != CTL_OK) {
        struct buf problem = BUF_INIT, text = BUF_INIT;
        client_print_problem(reply->status, buf_bytes(&reply->body), &problem);
        ctl_append_with_plain_reasons(buf_string(&problem), &text);
        ctl_fail(code, "%s", buf_string(&text));
        buf_done(&problem);
        buf_done(&text);
    }

    if (err == ERR_OUTCOME_UNKNOWN)
        ctl_fail(code, "outcome unknown: a server may have applied the request");
    return code;
}

int ctl_call(struct ctl *ctl, const struct client_request *request, struct client_reply *reply)
{
    return call_and_report(ctl, request, /* is_poll */ false, reply);
}

int ctl_call_patiently(struct ctl *ctl, const struct client_request *request, struct client_reply *reply)
{
    int code = call_and_report(ctl, request, /* is_poll */ true, reply);
    if (code == CTL_REFUSED && lacks_route(reply))
        ctl_notice("the nodes are older than this lethectl: add an upgraded one to --server, or use their lethectl");
    return code;
}

/* Gets and parses the JSON document at `path`, and prints any error. is_poll: a 503 is retried for a while.
 *
 * The caller passes one result pointer, and NULL for the other: ret_tree for an ordinary reply, or
 * ret_messages for a reply with messages, whose payloads must be kept byte for byte. */
static int get_and_parse(struct ctl *ctl, const char *path, bool is_poll, json_t **ret_tree,
                         struct jvalue **ret_messages)
{
    struct client_reply reply;
    client_reply_init(&reply);
    const struct client_request request = {
        .method = CLIENT_GET, .path = path, .begins_export = ctl->begins_export, .may_repeat = true};
    ctl->begins_export = false;

    struct why why = {0};
    int code = call_and_report(ctl, &request, is_poll, &reply);
    if (code == CTL_OK) {
        struct bytes body = buf_bytes(&reply.body);
        enum err err =
            ret_tree != NULL ? jtree_parse(body, ret_tree, &why) : client_json_read(body, ret_messages, &why);
        if (err != OK)
            code = ctl_fail(CTL_REFUSED, "%s: the reply is %s", reply.server, why.text /* "not JSON: ..." */);
    }

    client_reply_done(&reply);
    return code;
}

int ctl_get(struct ctl *ctl, const char *path, json_t **ret_json)
{
    return get_and_parse(ctl, path, /* is_poll */ false, ret_json, NULL);
}

int ctl_poll(struct ctl *ctl, const char *path, json_t **ret_json)
{
    return get_and_parse(ctl, path, /* is_poll */ true, ret_json, NULL);
}

int ctl_get_messages(struct ctl *ctl, const char *path, struct jvalue **ret_json)
{
    return get_and_parse(ctl, path, /* is_poll */ false, NULL, ret_json);
}

int ctl_get_quietly(struct ctl *ctl, const char *path, json_t **ret_json)
{
    return ctl_get_quietly_within(ctl, path, /* timeout_ms */ 0, ret_json);
}

int ctl_get_quietly_within(struct ctl *ctl, const char *path, uint32_t timeout_ms, json_t **ret_json)
{
    struct client_reply reply;
    const struct client_request request = {
        .method = CLIENT_GET, .path = path, .may_repeat = true, .timeout_ms = timeout_ms};
    client_reply_init(&reply);

    int status = 0;
    if (client_call(ctl->client, &request, &reply, NULL) == OK) {
        status = reply.status;
        if (status == 200 && jtree_parse(buf_bytes(&reply.body), ret_json, NULL) != OK)
            status = 0;
    }

    client_reply_done(&reply);
    return status;
}

int ctl_report_unreachable(const json_t *root)
{
    int code = CTL_OK;
    JTREE_EACH (item, json_object_get(root, "unreachable"))
        code = ctl_fail(CTL_UNREACHABLE, "node %" PRIu64 " is left out: %s", jtree_get_u64(item, "node", 0),
                        jtree_get_text(item, "detail", ""));
    return code;
}

const char *ctl_node_problem(const json_t *cluster, const json_t *node)
{
    const json_t *report = json_object_get(node, "report");
    if (jtree_get_bool(report, "ready", false))
        return NULL;

    /* A node that has not answered has no report, and the list "unreachable" says why. A node that has answered gives
     * the reason in its report. */
    JTREE_EACH (item, json_object_get(cluster, "unreachable"))
        if (jtree_get_u64(item, "node", 0) == jtree_get_u64(node, "id", 0))
            return jtree_get_text(item, "detail", "no answer");
    return jtree_get_text(report, "detail", "no report");
}

int ctl_send(struct ctl *ctl, enum client_method method, const char *path, json_t *body, struct buf *ret_location,
             json_t **ret_json)
{
    struct client_reply reply;
    struct buf text = BUF_INIT;
    bool has_body = body != NULL;
    if (has_body)
        jtree_append_take(&text, body); /* serializes and frees body */

    const struct client_request request = {
        .method = method, .path = path, .content_type = has_body ? "application/json" : NULL, .body = buf_bytes(&text)};
    struct why why = {0};

    client_reply_init(&reply);
    int code = ctl_call(ctl, &request, &reply);

    /* A 2xx status means that the write was applied. If its result is unreadable, return CTL_UNKNOWN, which tells the
     * user to check before repeating the command. */
    if (code == CTL_OK && jtree_parse(buf_bytes(&reply.body), ret_json, &why) != OK)
        code = ctl_fail(CTL_UNKNOWN, "%s: applied, but the reply is %s", reply.server, why.text /* "not JSON: ..." */);

    if (ret_location != NULL)
        buf_append_bytes(ret_location, buf_bytes(&reply.next)); /* the header Location */
    client_reply_done(&reply);
    buf_done(&text);
    return code;
}

int ctl_write(struct bytes bytes)
{
    struct buf safe = BUF_INIT;

    /* The text may come from any client, and must not be able to control the terminal. */
    if (isatty(STDOUT_FILENO) == 1) {
        utf8_append_escaped(&safe, bytes);
        bytes = buf_bytes(&safe);
    }

    bool is_written = (bytes.len == 0 || fwrite(bytes.data, 1, bytes.len, stdout) == bytes.len) && fflush(stdout) == 0;
    buf_done(&safe);
    return is_written ? CTL_OK : ctl_fail(CTL_LOCAL_ERROR, "cannot write to standard output");
}

int ctl_write_and_free(struct buf *text)
{
    int code = ctl_write(buf_bytes(text));
    buf_done(text);
    return code;
}

void ctl_append_json(const struct ctl *ctl, struct bytes json, const char *list, struct buf *out)
{
    struct jvalue *root = NULL;
    size_t start = out->len;
    if (!ctl->is_ndjson) {
        jvalue_append_pretty(out, json);
    } else if (list == NULL) {
        buf_append_bytes(out, json);
        buf_append_string(out, "\n");
    } else if (client_json_read(json, &root, NULL) == OK) {
        const struct jvalue *items = client_json_find(root, list);
        JSON_EACH (item, items) {
            buf_append_bytes(out, item->raw); /* the item's original JSON text */
            buf_append_string(out, "\n");
        }
    }
    jwrite_escape_line_ends(out, start);
    client_json_free(root);
}

int ctl_write_json(const struct ctl *ctl, struct bytes json, const char *list)
{
    struct buf text = BUF_INIT;
    ctl_append_json(ctl, json, list, &text);
    return ctl_write_and_free(&text);
}

void ctl_append_tree(const struct ctl *ctl, const json_t *tree, const char *list, struct buf *out)
{
    struct buf json = BUF_INIT;
    jtree_append(&json, tree);
    ctl_append_json(ctl, buf_bytes(&json), list, out);
    buf_done(&json);
}

int ctl_write_tree(const struct ctl *ctl, const json_t *tree, const char *list)
{
    struct buf json = BUF_INIT;
    jtree_append(&json, tree);
    int code = ctl_write_json(ctl, buf_bytes(&json), list);
    buf_done(&json);
    return code;
}

/* Writes one page of a CSV list to stdout. The server begins every page with a heading line, but the output needs it
 * only once, so it is dropped unless is_first_page. Returns the number of data rows. *ret_code gets the exit code of
 * the write. */
static uint64_t write_csv_page(struct bytes page, bool is_first_page, int *ret_code)
{
    uint64_t lines = 0;
    bool is_quoted = false; /* a quoted field of CSV may have line breaks */
    for (size_t i = 0; i < page.len; i++)
        if (page.data[i] == '"')
            is_quoted = !is_quoted;
        else if (page.data[i] == '\n' && !is_quoted)
            lines++;

    const uint8_t *heading_end = memchr(page.data, '\n', page.len);
    size_t heading_len = heading_end != NULL ? (size_t)(heading_end - page.data) + 1 : 0;
    size_t skipped_len = is_first_page ? 0 : heading_len;
    *ret_code = ctl_write(bytes_of(page.data + skipped_len, page.len - skipped_len));
    return heading_len > 0 ? lines - 1 : lines; /* the heading is not a data row */
}

/* Builds the path of the next page of a list in out, and returns it. An empty cursor means the first page. */
static const char *make_page_path(const char *path, uint64_t items_left, const char *cursor, struct buf *out)
{
    enum { PAGE_MAX = 1000 };
    buf_clear(out);
    buf_append_string(out, path);
    client_url_append_query_u64(out, "limit", MIN(items_left, PAGE_MAX));
    if (cursor[0] != '\0')
        client_url_append_query(out, "cursor", cursor);
    return buf_string(out);
}

int ctl_each_list_item(struct ctl *ctl, const char *path, const char *list, uint64_t limit,
                       int (*on_item)(const json_t *item, void *arg), void *arg, bool *ret_has_more_items)
{
    struct buf page_path_buf = BUF_INIT, cursor = BUF_INIT;
    uint64_t items_left = limit;
    int code = CTL_OK;
    bool has_more_items = true;

    while (code == CTL_OK && has_more_items && items_left > 0) {
        json_t *root = NULL; /* stays NULL after an error, and then reads as an empty last page */
        code = ctl_get(ctl, make_page_path(path, items_left, buf_string(&cursor), &page_path_buf), &root);
        JTREE_EACH (item, json_object_get(root, list)) {
            if (code != CTL_OK || items_left == 0)
                break;
            code = on_item(item, arg);
            items_left--;
        }

        buf_clear(&cursor);
        buf_append_string(&cursor, jtree_get_text(root, "next_cursor", ""));
        has_more_items = jtree_get_bool(root, "more", false) && cursor.len > 0;
        json_decref(root);
    }

    buf_done(&page_path_buf);
    buf_done(&cursor);
    if (ret_has_more_items != NULL)
        *ret_has_more_items = has_more_items;
    return code;
}

/* Gets the list at path as CSV, page by page, and writes at most items_left rows to stdout. */
static int write_csv(struct ctl *ctl, const char *path, uint64_t items_left)
{
    struct buf page_path_buf = BUF_INIT;
    struct client_reply reply;
    int code = CTL_OK;
    bool is_first_page = true;
    client_reply_init(&reply);

    /* Each ctl_call sets reply.next to the cursor of the next page, or empties it after the last page. The request asks
     * for at most items_left rows, so each page can be written whole. */
    while (code == CTL_OK && items_left > 0 && (is_first_page || reply.next.len > 0)) {
        const struct client_request request = {
            .method = CLIENT_GET,
            .path = make_page_path(path, items_left, buf_string(&reply.next), &page_path_buf),
            .accept = "text/csv",
            .may_repeat = true};
        code = ctl_call(ctl, &request, &reply);
        if (code == CTL_OK) {
            uint64_t row_count = write_csv_page(buf_bytes(&reply.body), is_first_page, &code);
            items_left -= MIN(row_count, items_left);
        }
        is_first_page = false;
    }

    client_reply_done(&reply);
    buf_done(&page_path_buf);
    return code;
}

/* The callback of ctl_write_lines for -o ndjson: writes an item of the list to stdout as one line of JSON. */
static int write_ndjson_item(const json_t *item, void *arg)
{
    struct buf line = BUF_INIT;
    (void)arg;
    jtree_append(&line, item);
    jwrite_escape_line_ends(&line, /* start */ 0);
    buf_put_u8(&line, '\n');
    return ctl_write_and_free(&line);
}

int ctl_write_lines(struct ctl *ctl, const char *path, const char *list)
{
    uint64_t limit = ctl->flags.has_limit ? ctl->flags.limit : UINT64_MAX;
    return ctl->is_csv ? write_csv(ctl, path, limit)
                       : ctl_each_list_item(ctl, path, list, limit, write_ndjson_item, NULL, NULL);
}
