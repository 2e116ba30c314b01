/* SPDX-License-Identifier: Apache-2.0 */
/* Sends the requests and prints the replies of the commands `consumer`, `retention` and `hold` (named.h). */
#include "ctl/deletes/named.h"

#include "client/url.h"

/* Prints a reply, which is either one item, or has an array of items under the key kind->list_key. */
static int show_reply(const struct ctl *ctl, const struct ctl_named_kind *kind, const json_t *root)
{
    const json_t *list = json_object_get(root, kind->list_key);
    if (ctl->is_json)
        return ctl_write_tree(ctl, root, list != NULL ? kind->list_key : NULL);

    struct client_table *table = client_table_new(kind->headings, kind->headings_count);
    struct buf out = BUF_INIT;
    JTREE_EACH (item, list) /* does nothing if list is NULL */
        kind->add_row(table, item);
    if (list == NULL)
        kind->add_row(table, root);
    client_table_print(table, &out);
    client_table_free(table);

    if (list == NULL && kind->append_details != NULL)
        kind->append_details(root, &out);
    return ctl_write_and_free(&out);
}

int ctl_named_call(struct ctl *ctl, const struct ctl_named_kind *kind, enum client_method method, json_t *body,
                   json_t **ret_root)
{
    struct buf path = BUF_INIT;
    buf_printf(&path, "%s/", kind->path);
    client_url_append_encoded(&path, bytes_of_string(ctl->words[0]));

    int code = method == CLIENT_GET ? ctl_get(ctl, buf_string(&path), ret_root)
                                    : ctl_send(ctl, method, buf_string(&path), body, /* ret_location */ NULL, ret_root);
    if (code == CTL_UNKNOWN && kind->unknown_outcome_advice != NULL)
        ctl_fail(code, "%s", kind->unknown_outcome_advice);
    buf_done(&path);
    return code;
}

int ctl_named_call_and_show(struct ctl *ctl, const struct ctl_named_kind *kind, enum client_method method, json_t *body)
{
    json_t *root = NULL;
    int code = ctl_named_call(ctl, kind, method, body, &root);
    if (code == CTL_OK)
        code = show_reply(ctl, kind, root);
    json_decref(root);
    return code;
}

int ctl_named_list(struct ctl *ctl, const struct ctl_named_kind *kind)
{
    json_t *root = NULL;
    int code = ctl_get(ctl, kind->path, &root);
    if (code == CTL_OK)
        code = show_reply(ctl, kind, root);
    json_decref(root);
    return code;
}

int ctl_named_remove(struct ctl *ctl, const struct ctl_named_kind *kind, const char *consequence, const char *question)
{
    json_t *root = NULL;
    int code = ctl_confirm(ctl, consequence, question);
    if (code == CTL_OK)
        code = ctl_named_call(ctl, kind, CLIENT_DELETE, /* body */ NULL, &root);
    if (code == CTL_OK)
        code = ctl->is_json ? ctl_write_tree(ctl, root, /* list */ NULL) : ctl_write(bytes_of_string("removed\n"));
    json_decref(root);
    return code;
}
