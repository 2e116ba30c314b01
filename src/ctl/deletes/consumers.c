/* SPDX-License-Identifier: Apache-2.0 */
/* The consumer commands. */
#include "client/url.h"
#include "ctl/common/show.h"

static void add_row(struct client_table *table, const json_t *consumer)
{
    struct buf lag = BUF_INIT, updated = BUF_INIT;
    ctl_print_duration(jtree_get_u64(consumer, "lag_ms", 0), &lag);
    ctl_print_time(jtree_get_u64(consumer, "updated_at", 0), &updated);
    ctl_add_text(table, consumer, "name");
    ctl_add_value(table, json_object_get(consumer, "channel_type"));
    ctl_add_text(table, consumer, "channel_prefix");
    ctl_add_text(table, consumer, "owner");
    ctl_add_text(table, consumer, "state");
    client_table_add(table, buf_bytes(&lag));
    client_table_add(table, buf_bytes(&updated));
    buf_done(&lag);
    buf_done(&updated);
}

/* root: one consumer, or the list. Frees it. */
static int show(const struct ctl *ctl, int code, json_t *root)
{
    static const char *const heads[] = {"NAME", ">TYPE", "PREFIX", "OWNER", "STATE", ">LAG", "UPDATED"};
    const json_t *list = json_object_get(root, "consumers");
    if (code == CTL_OK && ctl->is_json) {
        code = ctl_write_tree(ctl, root, list != NULL ? "consumers" : NULL);
    } else if (code == CTL_OK) {
        struct client_table *table = client_table_new(heads, ARRAY_LEN(heads));
        struct buf out = BUF_INIT;
        JTREE_EACH (consumer, list)
            add_row(table, consumer);
        if (list == NULL)
            add_row(table, root);
        client_table_print(table, &out);
        client_table_free(table);
        if (list == NULL) {
            buf_append_string(&out, "cursor: ");
            client_append_plain(bytes_of_string(jtree_get_text(root, "cursor", "?")), &out);
            buf_put_u8(&out, '\n');
        }
        code = ctl_write_take(&out);
    }
    json_decref(root);
    return code;
}

/* Frees body. */
static int call(struct ctl *ctl, enum client_method method, json_t *body, json_t **ret_root)
{
    struct buf path = BUF_INIT;
    buf_append_string(&path, "/v1/consumers/");
    client_url_append_encoded(&path, bytes_of_string(ctl->words[0]));
    int code = method == CLIENT_GET ? ctl_get(ctl, buf_string(&path), ret_root)
                                    : ctl_send(ctl, method, buf_string(&path), body, NULL, ret_root);
    buf_done(&path);
    return code;
}

int ctl_run_consumer_list(struct ctl *ctl)
{
    json_t *root = NULL;
    int code = ctl_get(ctl, "/v1/consumers", &root);
    return show(ctl, code, root);
}

int ctl_run_consumer_show(struct ctl *ctl)
{
    json_t *root = NULL;
    int code = call(ctl, CLIENT_GET, NULL, &root);
    return show(ctl, code, root);
}

int ctl_run_consumer_set(struct ctl *ctl)
{
    const struct ctl_flags *flags = &ctl->flags;
    json_t *root = NULL;
    json_t *body =
        JTREE_OBJECT({"channel_type", flags->has_channel_type ? jtree_u64(flags->channel_type) : NULL},
                     {"channel_prefix", flags->channel_prefix != NULL ? jtree_text(flags->channel_prefix) : NULL},
                     {"cursor", flags->cursor != NULL ? jtree_text(flags->cursor) : NULL});
    int code = call(ctl, CLIENT_PUT, body, &root);
    return show(ctl, code, root);
}

int ctl_run_consumer_remove(struct ctl *ctl)
{
    json_t *root = NULL;
    int code =
        ctl_confirm(ctl, "Its cursor is lost, and certificates no longer say whether its copy has dropped a message.",
                    "Remove the consumer?");
    if (code == CTL_OK)
        code = call(ctl, CLIENT_DELETE, NULL, &root);
    if (code == CTL_OK)
        code = ctl->is_json ? ctl_write_tree(ctl, root, NULL) : ctl_write(bytes_of_string("removed\n"));
    json_decref(root);
    return code;
}
