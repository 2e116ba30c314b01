/* SPDX-License-Identifier: Apache-2.0 */
/* Sends the requests of lethectl's commands, turns failures into messages and exit codes, and writes the output.
 * command.h describes the functions. */
#include "base/utf8.h"
#include "client/json.h"
#include "client/url.h"
#include "ctl/common/plain.h"
#include "ctl/common/command.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

static void vprint_stderr(const char *format, va_list args)
{
    char *text;
    struct buf safe = BUF_INIT;
    int len = vasprintf(&text, format, args);
    assert(len >= 0); /* out of memory */

    utf8_append_escaped(&safe, bytes_of_string(text));
    fputs(buf_string(&safe), stderr);
    free(text);
    buf_done(&safe);
}

void ctl_print_stderr(const char *format, ...)
{
    va_list args;
    va_start(args, format);
    vprint_stderr(format, args);
    va_end(args);
}

int ctl_fail(int code, const char *format, ...)
{
    va_list args;

    fputs("lethectl: ", stderr);
    va_start(args, format);
    vprint_stderr(format, args);
    va_end(args);
    fputc('\n', stderr);
    return code;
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

/* Prints the errors of all servers that were tried, one per line. */
static void print_faults(struct client_reply *reply, const struct why *why)
{
    const char *at = buf_string(&reply->faults);
    if (*at == '\0')
        ctl_fail(CTL_OK, "%s", why->text);
    while (*at != '\0') {
        size_t len = strcspn(at, "\n");
        ctl_fail(CTL_OK, "%.*s", (int)len, at);
        at += len + (at[len] == '\n');
    }
}

int ctl_call(struct ctl *ctl, const struct client_request *request, struct client_reply *reply)
{
    struct why why = {0};
    enum err err = client_call(ctl->client, request, reply, &why);
    int code = err != OK ? ctl_code_of_error(err) : ctl_code_of_status(reply->status);

    /* If no server has accepted the request, the error of each one is shown. */
    if (err != OK || reply->status == 503) {
        print_faults(reply, &why);
    } else if (code != CTL_OK) {
        struct buf problem = BUF_INIT, text = BUF_INIT;
        client_print_problem(reply->status, buf_bytes(&reply->body), &problem);
        ctl_print_explained(buf_string(&problem), &text);
        ctl_fail(code, "%s", buf_string(&text));
        buf_done(&problem);
        buf_done(&text);
    }

    if (err == ERR_OUTCOME_UNKNOWN)
        ctl_fail(code, "outcome unknown: a server may have applied the request");
    return code;
}

/* Gets a JSON document, and parses it into *ret_tree, or into *ret_messages if ret_tree is NULL. */
static int get(struct ctl *ctl, const char *path, json_t **ret_tree, struct jvalue **ret_messages)
{
    struct client_reply reply;
    client_reply_init(&reply);
    const struct client_request request = {.method = CLIENT_GET, .path = path, .may_repeat = true};

    struct why why = {0};
    int code = ctl_call(ctl, &request, &reply);
    if (code == CTL_OK) {
        struct bytes body = buf_bytes(&reply.body);
        enum err err =
            ret_tree != NULL ? jtree_parse(body, ret_tree, &why) : client_json_read(body, ret_messages, &why);
        if (err != OK)
            code = ctl_fail(CTL_REFUSED, "%s: the reply is %s", reply.server, why.text);
    }

    client_reply_done(&reply);
    return code;
}

int ctl_get(struct ctl *ctl, const char *path, json_t **ret_node)
{
    return get(ctl, path, ret_node, NULL);
}

int ctl_get_messages(struct ctl *ctl, const char *path, struct jvalue **ret_node)
{
    return get(ctl, path, NULL, ret_node);
}

int ctl_ask(struct ctl *ctl, const char *path, json_t **ret_node)
{
    return ctl_ask_within(ctl, path, 0, ret_node);
}

int ctl_ask_within(struct ctl *ctl, const char *path, uint32_t timeout_ms, json_t **ret_node)
{
    struct client_reply reply;
    const struct client_request request = {
        .method = CLIENT_GET, .path = path, .may_repeat = true, .timeout_ms = timeout_ms};
    client_reply_init(&reply);

    int status = 0;
    if (client_call(ctl->client, &request, &reply, NULL) == OK) {
        status = reply.status;
        if (status == 200 && jtree_parse(buf_bytes(&reply.body), ret_node, NULL) != OK)
            status = 0;
    }

    client_reply_done(&reply);
    return status;
}

int ctl_check_reached(const json_t *root)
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
    JTREE_EACH (item, json_object_get(cluster, "unreachable"))
        if (jtree_get_u64(item, "node", 0) == jtree_get_u64(node, "id", 0))
            return jtree_get_text(item, "detail", "no answer");
    return jtree_get_text(report, "detail", "no report");
}

int ctl_send(struct ctl *ctl, enum client_method method, const char *path, json_t *body, struct buf *ret_location,
             json_t **ret_node)
{
    struct client_reply reply;
    struct buf text = BUF_INIT;
    bool has_body = body != NULL;
    if (has_body)
        jtree_append_take(&text, body);

    const struct client_request request = {
        .method = method, .path = path, .content_type = has_body ? "application/json" : NULL, .body = buf_bytes(&text)};
    struct why why = {0};

    client_reply_init(&reply);
    int code = ctl_call(ctl, &request, &reply);
    if (code == CTL_OK && jtree_parse(buf_bytes(&reply.body), ret_node, &why) != OK)
        code = ctl_fail(CTL_UNKNOWN, "%s: applied, but the reply is %s", reply.server, why.text);

    if (ret_location != NULL)
        buf_append_bytes(ret_location, buf_bytes(&reply.next));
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
    return is_written ? CTL_OK : ctl_fail(CTL_LOCAL, "cannot write to standard output");
}

int ctl_write_take(struct buf *text)
{
    int code = ctl_write(buf_bytes(text));
    buf_done(text);
    return code;
}

void ctl_append_json(const struct ctl *ctl, struct bytes json, const char *list, struct buf *out)
{
    struct jvalue *root = NULL;
    if (!ctl->is_ndjson) {
        jvalue_append_pretty(out, json);
    } else if (list == NULL) {
        buf_append_bytes(out, json);
        buf_append_string(out, "\n");
    } else if (client_json_read(json, &root, NULL) == OK) {
        const struct jvalue *items = client_json_find(root, list);
        JSON_EACH (item, items) {
            buf_append_bytes(out, item->raw);
            buf_append_string(out, "\n");
        }
    }
    client_json_free(root);
}

int ctl_write_json(const struct ctl *ctl, struct bytes json, const char *list)
{
    struct buf text = BUF_INIT;
    ctl_append_json(ctl, json, list, &text);
    return ctl_write_take(&text);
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

/* Writes a page of CSV, and leaves out its heading unless it is the first page. Returns the number of rows. */
static uint64_t write_page(struct bytes page, bool is_first, int *ret_code)
{
    uint64_t lines = 0;
    bool is_quoted = false; /* a quoted field of CSV may have line breaks */
    for (size_t i = 0; i < page.len; i++)
        if (page.data[i] == '"')
            is_quoted = !is_quoted;
        else if (page.data[i] == '\n' && !is_quoted)
            lines++;

    const uint8_t *end = memchr(page.data, '\n', page.len);
    size_t heading = end != NULL ? (size_t)(end - page.data) + 1 : 0;
    size_t skipped = is_first ? 0 : heading;
    *ret_code = ctl_write(bytes_of(page.data + skipped, page.len - skipped));
    return heading > 0 ? lines - 1 : lines;
}

/* Builds the path of the next page of a list in out, and returns it. `left` is the number of items still wanted. */
static const char *page_path(const char *path, uint64_t left, const char *cursor, struct buf *out)
{
    enum { PAGE_MAX = 1000 };
    buf_clear(out);
    buf_append_string(out, path);
    client_url_append_query_u64(out, "limit", MIN(left, PAGE_MAX));
    if (cursor[0] != '\0')
        client_url_append_query(out, "cursor", cursor);
    return buf_string(out);
}

int ctl_each(struct ctl *ctl, const char *path, const char *list, uint64_t limit,
             int (*on_item)(const json_t *item, void *arg), void *arg, bool *ret_more)
{
    struct buf full = BUF_INIT, cursor = BUF_INIT;
    uint64_t left = limit;
    int code = CTL_OK;
    bool more = true;

    while (code == CTL_OK && more && left > 0) {
        json_t *root = NULL;
        code = ctl_get(ctl, page_path(path, left, buf_string(&cursor), &full), &root);
        JTREE_EACH (item, json_object_get(root, list)) {
            if (code != CTL_OK || left == 0)
                break;
            code = on_item(item, arg);
            left--;
        }

        buf_clear(&cursor);
        buf_append_string(&cursor, jtree_get_text(root, "next_cursor", ""));
        more = jtree_get_bool(root, "more", false) && cursor.len > 0;
        json_decref(root);
    }

    buf_done(&full);
    buf_done(&cursor);
    if (ret_more != NULL)
        *ret_more = more;
    return code;
}

static int write_csv(struct ctl *ctl, const char *path, uint64_t left)
{
    struct buf full = BUF_INIT;
    struct client_reply reply;
    int code = CTL_OK;
    bool is_first = true;
    client_reply_init(&reply);

    while (code == CTL_OK && left > 0 && (is_first || reply.next.len > 0)) {
        const struct client_request request = {.method = CLIENT_GET,
                                               .path = page_path(path, left, buf_string(&reply.next), &full),
                                               .accept = "text/csv",
                                               .may_repeat = true};
        code = ctl_call(ctl, &request, &reply);
        if (code == CTL_OK) {
            uint64_t count = write_page(buf_bytes(&reply.body), is_first, &code);
            left -= MIN(count, left);
        }
        is_first = false;
    }

    client_reply_done(&reply);
    buf_done(&full);
    return code;
}

static int write_item(const json_t *item, void *arg)
{
    struct buf line = BUF_INIT;
    (void)arg;
    jtree_append(&line, item);
    buf_put_u8(&line, '\n');
    return ctl_write_take(&line);
}

int ctl_write_lines(struct ctl *ctl, const char *path, const char *list)
{
    uint64_t limit = ctl->flags.has_limit ? ctl->flags.limit : UINT64_MAX;
    return ctl->is_csv ? write_csv(ctl, path, limit) : ctl_each(ctl, path, list, limit, write_item, NULL, NULL);
}
