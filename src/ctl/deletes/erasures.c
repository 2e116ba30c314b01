/* SPDX-License-Identifier: Apache-2.0 */
/* `erasure list` lists the open erasures, with what each waits for. */
#include "client/url.h"
#include "ctl/common/jobs.h"
#include "ctl/common/plain.h"
#include "ctl/common/show.h"

#include <inttypes.h>
#include <stdlib.h>

#include "base/alloc.h"

/* Appends all pages of the list to `erasures`. Returns an error if one of them may be incomplete. */
static int fetch_erasures(struct ctl *ctl, json_t *erasures)
{
    struct buf path = BUF_INIT, unknown = BUF_INIT;
    int code = CTL_OK;
    buf_append_string(&path, "/v1/erasures");

    while (code == CTL_OK && path.len > 0) {
        json_t *page = NULL;
        code = ctl_get(ctl, buf_string(&path), &page);
        JTREE_EACH (erasure, json_object_get(page, "erasures"))
            json_array_append_new(erasures, json_deep_copy(erasure));

        buf_clear(&path);
        if (jtree_get_bool(page, "more", false)) {
            buf_append_string(&path, "/v1/erasures");
            client_url_append_query(&path, "cursor", jtree_get_text(page, "next_cursor", ""));
        }
        if (unknown.len == 0)
            buf_append_string(&unknown, jtree_get_text(page, "unknown", ""));
        json_decref(page);
    }

    if (code == CTL_OK && unknown.len > 0)
        code = ctl_fail(CTL_UNREACHABLE, "the list may be incomplete: %s", buf_string(&unknown));
    buf_done(&unknown);
    buf_done(&path);
    return code;
}

/* Appends, for example, "node 3 (it is down), consumer search". */
static void append_waits(const json_t *erasure, struct buf *out)
{
    JTREE_EACH (item, json_object_get(erasure, "waits_for")) {
        const char *consumer = jtree_get_text(item, "consumer", NULL);
        const char *reason = json_string_value(json_array_get(json_object_get(item, "blocked_by"), 0));
        if (json_object_get(item, "copy") != NULL)
            buf_printf(out, "%s%s", out->len > 0 ? "; " : "", jtree_get_text(item, "detail", ""));
        else if (consumer != NULL)
            buf_printf(out, "%sconsumer %s", out->len > 0 ? ", " : "", consumer);
        else
            ctl_append_node_reason(jtree_get_u64(item, "node", 0), reason != NULL ? reason : "running", out);
    }

    if (out->len == 0 && jtree_get_bool(erasure, "purged_everywhere", false))
        buf_append_string(out, "a consumer that this token does not see");

    const char *detail = jtree_get_text(erasure, "detail", NULL);
    if (detail != NULL)
        buf_printf(out, "%s%s", out->len > 0 ? "; " : "", detail);
}

static void add_row(struct client_table *table, const json_t *erasure)
{
    struct buf started = BUF_INIT, messages = BUF_INIT, waits = BUF_INIT;
    ctl_append_time(jtree_get_u64(erasure, "started_at", 0), &started);
    buf_printf(&messages, "%" PRIu64, jtree_get_u64(erasure, "message_count", 0));
    ctl_append_period(erasure, &messages);
    append_waits(erasure, &waits);

    ctl_add_text(table, erasure, "id");
    client_table_add(table, buf_bytes(&started));
    ctl_add_text(table, erasure, "operator");
    ctl_add_text(table, erasure, "reason");
    client_table_add(table, buf_bytes(&messages));
    client_table_addf(table, "%s", jtree_get_text(erasure, "state", "open"));
    client_table_add(table, buf_bytes(&waits));
    buf_done(&started);
    buf_done(&messages);
    buf_done(&waits);
}

static int compare_oldest_first(const void *a, const void *b)
{
    uint64_t one = jtree_get_u64(*(const json_t *const *)a, "started_at", 0);
    uint64_t two = jtree_get_u64(*(const json_t *const *)b, "started_at", 0);
    return (one > two) - (one < two);
}

/* Prints a table of the erasures, oldest first. There must be at least one. */
static int show_erasures(const json_t *erasures)
{
    static const char *const headings[] = {"ERASURE",   "STARTED", "OPERATOR", "REASON",
                                           ">MESSAGES", "STATE",   "WAITS FOR"};
    size_t count = json_array_size(erasures);
    const json_t **sorted = alloc_resize(NULL, count, sizeof(*sorted));
    for (size_t i = 0; i < count; i++)
        sorted[i] = json_array_get(erasures, i);
    qsort((void *)sorted, count, sizeof(*sorted), compare_oldest_first);

    struct client_table *table = client_table_new(headings, ARRAY_LEN(headings));
    for (size_t i = 0; i < count; i++)
        add_row(table, sorted[i]);
    free((void *)sorted);
    return ctl_write_table_take(table);
}

int ctl_run_erasure_list(struct ctl *ctl)
{
    json_t *erasures = json_array(), *root = JTREE_OBJECT({"erasures", erasures});
    int code = fetch_erasures(ctl, erasures), write_code = CTL_OK;

    /* After an error, show the erasures that have arrived, but never an empty list. */
    bool has_any = json_array_size(erasures) > 0;
    if (ctl->is_json && (has_any || code == CTL_OK))
        write_code = ctl_write_tree(ctl, root, "erasures");
    else if (has_any)
        write_code = show_erasures(erasures);
    else if (code == CTL_OK)
        write_code = ctl_write(bytes_of_string("no erasure is open\n"));

    json_decref(root);
    return code == CTL_OK ? write_code : code;
}
