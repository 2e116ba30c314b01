/* SPDX-License-Identifier: Apache-2.0 */
#include "ctl/messages/settings.h"

#include "client/url.h"

static const char *const limit_names[] = {"max_age", "max_messages", "max_bytes"};

/* The members of a reply that are limits. */
static json_t *limits_of(const json_t *reply)
{
    json_t *ret = json_object();
    for (size_t i = 0; i < ARRAY_LEN(limit_names); i++) {
        json_t *value = json_object_get(reply, limit_names[i]);
        if (value != NULL && !json_is_null(value))
            json_object_set(ret, limit_names[i], value);
    }
    return ret;
}

/* ---- export ---------------------------------------------------------------------------------- */

static void add_line(struct buf *out, json_t *line)
{
    jtree_append_take(out, line);
    buf_append_string(out, "\n");
}

int ctl_export_limits(struct ctl *ctl, const struct ctl_channel *channel, struct buf *out)
{
    struct buf path = BUF_INIT;
    json_t *reply = NULL;
    ctl_channel_path(channel, "/retention", &path);
    if (ctl->flags.consistency != NULL)
        client_url_append_query(&path, "consistency", ctl->flags.consistency);
    int code = ctl_get(ctl, buf_string(&path), &reply);
    json_t *limits = limits_of(reply);
    if (json_object_size(limits) > 0)
        add_line(out, JTREE_OBJECT({"channel_type", jtree_u64(channel->type)}, {"channel_id", jtree_text(channel->id)},
                                   {"retention", json_incref(limits)}));
    json_decref(limits);
    json_decref(reply);
    buf_done(&path);
    return code;
}

int ctl_export_settings(struct ctl *ctl, struct buf *out)
{
    json_t *reply = NULL;
    int code = ctl_get(ctl, "/v1/blocks", &reply);
    JTREE_EACH (item, json_object_get(reply, "blocks"))
        add_line(out, JTREE_OBJECT({"block", json_deep_copy(item)}));
    json_decref(reply);
    return code;
}

/* ---- import ---------------------------------------------------------------------------------- */

static int refuse(struct ctl_setting *setting, const char *text)
{
    buf_append_string(&setting->problem, text);
    return CTL_REFUSED;
}

/* body and ret_reply may be NULL. */
static int call(struct ctl_setting *setting, enum client_method method, const char *path, const json_t *body,
                json_t **ret_reply)
{
    struct client_reply reply;
    struct buf text = BUF_INIT;
    struct why why = {0};
    if (body != NULL)
        jtree_append(&text, body);
    const struct client_request request = {.method = method,
                                           .path = path,
                                           .content_type = body != NULL ? "application/json" : NULL,
                                           .body = buf_bytes(&text),
                                           .may_repeat = true};
    client_reply_init(&reply);
    enum err err = client_call(setting->client, &request, &reply, &why);
    if (err == OK && reply.status < 300 && ret_reply != NULL)
        err = jtree_parse(buf_bytes(&reply.body), ret_reply, &why);
    int code =
        err != OK || reply.status >= 500 || reply.status == 429 ? CTL_UNREACHABLE : ctl_code_of_status(reply.status);
    if (err != OK)
        buf_append_string(&setting->problem, why.text);
    else if (code != CTL_OK)
        client_print_problem(reply.status, buf_bytes(&reply.body), &setting->problem);
    client_reply_done(&reply);
    buf_done(&text);
    return code;
}

#define HELD "not set, because other lines have failed"

static int import_limits(struct ctl_setting *setting, const json_t *wanted)
{
    struct buf path = BUF_INIT;
    json_t *reply = NULL;
    ctl_channel_path(setting->channel, "/retention", &path);
    int code = call(setting, CLIENT_GET, buf_string(&path), NULL, &reply);
    json_t *limits = limits_of(reply);
    setting->is_known = json_object_size(limits) > 0;
    if (code == CTL_OK && setting->is_known && !json_equal(limits, wanted))
        code = refuse(setting, "the channel has other limits");
    if (code == CTL_OK && !setting->is_known)
        code = setting->is_held ? refuse(setting, HELD) : call(setting, CLIENT_PUT, buf_string(&path), wanted, NULL);
    json_decref(limits);
    json_decref(reply);
    buf_done(&path);
    return code;
}

static int read_blocks(struct ctl_setting *setting)
{
    json_t *reply = NULL;
    int code = call(setting, CLIENT_GET, "/v1/blocks", NULL, &reply);
    setting->blocks = code == CTL_OK ? map_new() : NULL;
    JTREE_EACH (item, json_object_get(reply, "blocks"))
        map_put(setting->blocks, bytes_of_string(jtree_get_text(item, "from_uid", "")), setting);
    json_decref(reply);
    return code;
}

/* A block belongs to a job. This one deletes nothing, because no message is that old. */
static int import_block(struct ctl_setting *setting, const json_t *block)
{
    const char *user = jtree_get_text(block, "from_uid", "");
    if (*user == '\0' || json_object_size(block) != 1)
        return refuse(setting, "'block' must be an object with only 'from_uid'");
    int code = setting->blocks == NULL ? read_blocks(setting) : CTL_OK;
    setting->is_known = code == CTL_OK && map_find(setting->blocks, bytes_of_string(user)) != NULL;
    if (code != CTL_OK || setting->is_known)
        return code;
    if (setting->is_held)
        return refuse(setting, HELD);
    json_t *body = JTREE_OBJECT({"from_uid", jtree_text(user)}, {"before", jtree_text("1970-01-01T00:00:01Z")},
                                {"block", json_true()}, {"reason", jtree_text("import")});
    code = call(setting, CLIENT_POST, "/v1/messages:delete", body, NULL);
    json_decref(body);
    return code;
}

int ctl_import_setting(struct ctl_setting *setting)
{
    const json_t *line = setting->line;
    size_t others = json_object_size(line) - 1;
    buf_clear(&setting->problem);
    if (setting->channel != NULL)
        others -= (json_object_get(line, "channel_type") != NULL) + (json_object_get(line, "channel_id") != NULL);
    if (others > 0)
        return refuse(setting, "a line with a setting has other members");
    if (setting->channel != NULL)
        return import_limits(setting, json_object_get(line, "retention"));
    return import_block(setting, json_object_get(line, "block"));
}
