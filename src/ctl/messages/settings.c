/* SPDX-License-Identifier: Apache-2.0 */
/* Implements settings.h: exports and imports channel limits, retention rules, legal holds, blocked users and the marks
 * of erasures.
 *
 * An import never replaces a setting that the cluster has. The functions of the import put the reason for a failure
 * into setting->problem. */
#include "ctl/messages/settings.h"

#include "client/table.h"
#include "client/url.h"
#include "ctl/common/cutoffs.h"
#include "text/times.h"

#include <string.h>

/* The JSON name of every retention limit begins with this, as in "max_age" and "max_messages". */
#define LIMIT_PREFIX "max_"

/* Returns a new object with the members whose names begin with prefix. Members that are null are left out. */
static json_t *copy_non_null_members(const json_t *object, const char *prefix)
{
    json_t *ret = json_object(), *value;
    const char *name;
    json_object_foreach ((json_t *)object, name, value) {
        if (!json_is_null(value) && strncmp(name, prefix, strlen(prefix)) == 0)
            json_object_set(ret, name, value);
    }
    return ret;
}

static json_t *limits_of(const json_t *reply)
{
    json_t *ret = copy_non_null_members(reply, LIMIT_PREFIX);
    if (jtree_get_bool(reply, "override_rules", false))
        json_object_set_new(ret, "override_rules", json_true());
    return ret;
}

/* Converts a rule or a hold from the form of a reply to that of a request. In a request, one that applies to all
 * channels needs "all": true. */
static json_t *request_form_of(const json_t *reply)
{
    json_t *ret = copy_non_null_members(reply, /* prefix */ "");
    if (json_object_get(ret, "channel_type") == NULL && json_object_get(ret, "channel_prefix") == NULL &&
        json_object_get(ret, "channel_id") == NULL)
        json_object_set_new(ret, "all", json_true());
    return ret;
}

/* Converts a hold in a reply to the request that would set it, without the members that the server fills in. */
static json_t *hold_request_form_of(const json_t *reply)
{
    json_t *ret = request_form_of(reply);
    json_object_del(ret, "operator");
    json_object_del(ret, "set_at");
    json_object_del(ret, "complete");
    return ret;
}

static const char holds_path[] = "/v1/admin/holds";

/* ---- export ---------------------------------------------------------------------------------- */

static void append_line_take(struct buf *out, json_t *line)
{
    jtree_append_take(out, line);
    buf_append_string(out, "\n");
}

int ctl_export_limits(struct ctl *ctl, const struct ctl_channel *channel, const json_t *listed, struct buf *out)
{
    struct buf path = BUF_INIT;
    json_t *reply = NULL;
    ctl_channel_path(channel, "/retention", &path);
    if (ctl->flags.consistency != NULL)
        client_url_append_query(&path, "consistency", ctl->flags.consistency);

    int code = listed != NULL ? CTL_OK : ctl_get(ctl, buf_string(&path), &reply);
    json_t *limits = limits_of(listed != NULL ? json_object_get(listed, "retention") : reply);
    if (json_object_size(limits) > 0)
        append_line_take(out,
                         JTREE_OBJECT({"channel_type", jtree_u64(channel->type)},
                                      {"channel_id", jtree_text(channel->id)}, {"retention", json_incref(limits)}));

    json_decref(limits);
    json_decref(reply);
    buf_done(&path);
    return code;
}

static const char blocks_path[] = "/v1/blocks?limit=1000", marks_path[] = "/v1/marks";

/* Steps through the pages of the list at first_path. Sets path to that of the page after *page, or of the first
 * page if *page is NULL. Frees *page, and sets it to NULL. Returns false after the last page. */
static bool free_page_and_find_next(const char *first_path, json_t **page, struct buf *path)
{
    bool has_next = *page == NULL || jtree_get_bool(*page, "more", false);
    buf_clear(path);
    buf_append_string(path, first_path);
    if (*page != NULL)
        client_url_append_query(path, "cursor", jtree_get_text(*page, "next_cursor", ""));
    json_decref(*page);
    *page = NULL;
    return has_next;
}

int ctl_export_holds(struct ctl *ctl, struct buf *out, bool *ret_is_denied)
{
    json_t *reply = NULL;
    int status = ctl_get_quietly(ctl, holds_path, &reply);
    *ret_is_denied = status == 403;

    /* The first request was quiet, because a 403 is no error here. After any other failure, ctl_get repeats the
     * request, and prints the error. */
    int code = CTL_OK;
    if (status != 200 && !*ret_is_denied)
        code = ctl_get(ctl, holds_path, &reply);

    JTREE_EACH (item, json_object_get(reply, "holds"))
        append_line_take(out, JTREE_OBJECT({"hold", hold_request_form_of(item)}));
    json_decref(reply);
    return code;
}

bool ctl_has_marks(struct ctl *ctl)
{
    json_t *page = NULL;
    bool ret = ctl_get_quietly(ctl, marks_path, &page) == 200 && json_is_string(json_object_get(page, "marks"));
    json_decref(page);
    return ret;
}

/* Appends a line for each page of marks. */
static int export_marks(struct ctl *ctl, struct buf *out)
{
    struct buf path = BUF_INIT;
    json_t *page = NULL;
    int code = CTL_OK;
    while (code == CTL_OK && free_page_and_find_next(marks_path, &page, &path)) {
        code = ctl_get(ctl, buf_string(&path), &page);
        if (json_is_string(json_object_get(page, "marks")))
            append_line_take(
                out, JTREE_OBJECT({"erasures", JTREE_OBJECT({"marks", json_incref(json_object_get(page, "marks"))})}));
    }
    json_decref(page);
    buf_done(&path);
    return code;
}

int ctl_export_settings(struct ctl *ctl, struct buf *out)
{
    struct buf path = BUF_INIT;
    json_t *page = NULL, *rules = NULL;
    int code = export_marks(ctl, out);

    while (code == CTL_OK && free_page_and_find_next(blocks_path, &page, &path)) {
        code = ctl_get(ctl, buf_string(&path), &page);
        JTREE_EACH (item, json_object_get(page, "blocks"))
            append_line_take(out, JTREE_OBJECT({"block", json_deep_copy(item)}));
    }
    buf_done(&path);

    if (code == CTL_OK)
        code = ctl_get(ctl, "/v1/retention", &rules);
    JTREE_EACH (item, json_object_get(rules, "rules"))
        append_line_take(out, JTREE_OBJECT({"rule", request_form_of(item)}));
    json_decref(rules);
    return code;
}

/* ---- import ---------------------------------------------------------------------------------- */

static int refuse(struct ctl_setting *setting, const char *text)
{
    buf_append_string(&setting->problem, text);
    return CTL_REFUSED;
}

/* Sends a request, and describes a failure in setting->problem. Returns CTL_UNREACHABLE if a retry may succeed. body
 * and ret_reply may be NULL. */
static int send_request(struct ctl_setting *setting, enum client_method method, const char *path, const json_t *body,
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

    bool may_retry = err != OK || reply.status >= 500 || reply.status == 429;
    int code = may_retry ? CTL_UNREACHABLE : ctl_code_of_status(reply.status);
    if (err != OK)
        buf_append_string(&setting->problem, why.text);
    else if (code != CTL_OK)
        client_print_problem(reply.status, buf_bytes(&reply.body), &setting->problem);

    client_reply_done(&reply);
    buf_done(&text);
    return code;
}

/* Sends a write, except in a dry run. */
static int send_unless_dry_run(struct ctl_setting *setting, enum client_method method, const char *path,
                               const json_t *body)
{
    return setting->is_dry_run ? CTL_OK : send_request(setting, method, path, body, /* ret_reply */ NULL);
}

#define OTHER_LINES_FAILED "not set, because other lines have failed"

/* Returns whether two values of the JSON member `name` of a setting are the same. A limit whose value is a string is
 * a duration. Durations are compared by length, so "60s" equals "1m". */
static bool is_same_value(const char *name, const json_t *a, const json_t *b)
{
    uint64_t a_ms, b_ms;
    if (strncmp(name, LIMIT_PREFIX, strlen(LIMIT_PREFIX)) != 0 || !json_is_string(a) || !json_is_string(b))
        return json_equal(a, b);
    return times_parse_duration(bytes_of_string(json_string_value(a)), UINT64_MAX, &a_ms) &&
           times_parse_duration(bytes_of_string(json_string_value(b)), UINT64_MAX, &b_ms) && a_ms == b_ms;
}

/* Checks the limits or the rule of an input line (`imported`) against what the cluster has now (`existing`, which is
 * empty or NULL if it has nothing). Frees `existing`, and sets setting->already_exists.
 *
 * If the setting exists, CTL_OK means that the values are equal, and nothing is left to do. If it is new, CTL_OK means
 * that the caller may create it. Any other result fails the line. */
static int check_against_existing_take(struct ctl_setting *setting, json_t *existing, const json_t *imported)
{
    /* Compare the two member by member. In the input, null means "not set", so use a copy without such members. */
    json_t *imported_non_null = copy_non_null_members(imported, /* prefix */ ""), *value;
    const char *name;
    bool is_same = json_object_size(existing) == json_object_size(imported_non_null);
    json_object_foreach (imported_non_null, name, value) {
        is_same = is_same && is_same_value(name, value, json_object_get(existing, name));
    }

    setting->already_exists = json_object_size(existing) > 0;
    json_decref(imported_non_null);
    json_decref(existing);

    if (setting->already_exists)
        return is_same ? CTL_OK : refuse(setting, "the cluster has a different setting, which stays");

    /* The setting is new. A dry run sets nothing, and may go on after failed lines. */
    if (setting->has_failed_lines && !setting->is_dry_run)
        return refuse(setting, OTHER_LINES_FAILED);
    return CTL_OK;
}

/* Checks that the channel ends no later on the server than in the imported file (setting->last_seq). Otherwise it has
 * messages that did not come from the file. The imported limits could delete those, so they are refused. */
static int check_no_later_messages(struct ctl_setting *setting)
{
    struct buf path = BUF_INIT;
    json_t *reply = NULL;
    ctl_channel_path(setting->channel, /* suffix */ "", &path);
    int code = send_request(setting, CLIENT_GET, buf_string(&path), /* body */ NULL, &reply);
    if (code == CTL_OK && jtree_get_u64(reply, "last_seq", 0) > setting->last_seq)
        code = refuse(setting, "the channel has later messages, which these limits could delete; --yes sets them");
    json_decref(reply);
    buf_done(&path);
    return code;
}

/* Sets the retention limits of setting->channel. If the channel already has limits, they stay, and the line fails
 * unless they are equal. Without --yes (setting->may_delete), refuses limits that could delete messages that are not
 * from the imported file. */
static int import_limits(struct ctl_setting *setting, const json_t *imported)
{
    struct buf path = BUF_INIT;
    json_t *reply = NULL;
    ctl_channel_path(setting->channel, "/retention", &path);
    int code = send_request(setting, CLIENT_GET, buf_string(&path), /* body */ NULL, &reply);
    if (code == CTL_OK)
        code = check_against_existing_take(setting, limits_of(reply), imported); /* sets already_exists */

    json_t *limits = copy_non_null_members(imported, LIMIT_PREFIX);
    bool has_limit = json_object_size(limits) > 0; /* an override alone deletes nothing */
    json_decref(limits);
    if (code == CTL_OK && has_limit && !setting->already_exists && !setting->may_delete)
        code = check_no_later_messages(setting);
    if (code == CTL_OK && !setting->already_exists)
        code = send_unless_dry_run(setting, CLIENT_PUT, buf_string(&path), imported);

    json_decref(reply);
    buf_done(&path);
    return code;
}

/* Sends the rule as a dry run, and refuses it if it would delete messages at once. */
static int check_rule_deletes_nothing(struct ctl_setting *setting, const char *path, json_t *body)
{
    json_t *reply = NULL;
    json_object_set_new(body, "dry_run", json_true());
    int code = send_request(setting, CLIENT_PUT, path, body, &reply);
    uint64_t messages = jtree_get_u64(reply, "message_count", 0);
    json_object_del(body, "dry_run");
    json_decref(reply);

    if (code != CTL_OK || messages == 0)
        return code;
    buf_printf(&setting->problem, "the rule would delete %s now; --yes sets it.",
               client_plural(messages, "message").text);
    ctl_append_ages(body, " ", &setting->problem);
    return CTL_REFUSED;
}

/* Imports one retention rule. If the cluster already has a rule with that name, nothing changes: the function succeeds
 * if the two rules are equal, and fails if they differ. Without --yes (setting->may_delete), refuses a rule that would
 * delete messages at once. */
static int import_rule(struct ctl_setting *setting, const json_t *rule)
{
    const char *name = jtree_get_text(rule, "name", "");
    if (*name == '\0')
        return refuse(setting, "'rule' must be an object with a 'name'");

    /* The request has the name in its path, and the other members in its body. */
    struct buf path = BUF_INIT;
    json_t *reply = NULL, *existing = NULL, *body = copy_non_null_members(rule, /* prefix */ "");
    json_object_del(body, "name");
    buf_append_string(&path, "/v1/retention/");
    client_url_append_encoded(&path, bytes_of_string(name));

    int code = send_request(setting, CLIENT_GET, "/v1/retention", /* body */ NULL, &reply);
    JTREE_EACH (item, json_object_get(reply, "rules"))
        if (existing == NULL && strcmp(jtree_get_text(item, "name", ""), name) == 0)
            existing = request_form_of(item);
    if (code == CTL_OK)
        code = check_against_existing_take(setting, existing, rule); /* sets already_exists; frees `existing` */

    if (code == CTL_OK && !setting->already_exists && !setting->may_delete)
        code = check_rule_deletes_nothing(setting, buf_string(&path), body);
    if (code == CTL_OK && !setting->already_exists)
        code = send_unless_dry_run(setting, CLIENT_PUT, buf_string(&path), body);

    json_decref(body);
    json_decref(reply);
    buf_done(&path);
    return code;
}

/* Creates the legal hold that an input line describes. The hold is sent even if the cluster has one with that name: the
 * server accepts an equal hold, and refuses a different one. */
static int import_hold(struct ctl_setting *setting, const json_t *hold)
{
    /* The name goes into the path of the request, and the other members become its body. */
    const char *name = jtree_get_text(hold, "name", "");
    if (*name == '\0')
        return refuse(setting, "'hold' must be an object with a 'name'");

    struct buf path = BUF_INIT;
    json_t *reply = NULL, *body = copy_non_null_members(hold, /* prefix */ "");
    json_object_del(body, "name");
    buf_printf(&path, "%s/", holds_path);
    client_url_append_encoded(&path, bytes_of_string(name));

    /* The import counts new and existing settings separately, so look whether the cluster has this hold. */
    int code = send_request(setting, CLIENT_GET, holds_path, /* body */ NULL, &reply);
    setting->already_exists = false;
    JTREE_EACH (item, json_object_get(reply, "holds"))
        setting->already_exists |= strcmp(jtree_get_text(item, "name", ""), name) == 0;

    json_object_set_new(body, "dry_run", json_boolean(setting->is_dry_run));
    if (code == CTL_OK)
        code = send_request(setting, CLIENT_PUT, buf_string(&path), body, /* ret_reply */ NULL);

    json_decref(body);
    json_decref(reply);
    buf_done(&path);
    return code;
}

/* Fetches all pages of the list of blocked users, and on success sets setting->blocked_users. That map is used as a set
 * of user names. Any pointer except NULL will do as a value, so setting->client serves as a dummy. */
static int fetch_blocked_users(struct ctl_setting *setting)
{
    struct buf path = BUF_INIT;
    struct map *blocks = map_new();
    json_t *page = NULL;
    int code = CTL_OK;

    while (code == CTL_OK && free_page_and_find_next(blocks_path, &page, &path)) {
        code = send_request(setting, CLIENT_GET, buf_string(&path), /* body */ NULL, &page);
        JTREE_EACH (item, json_object_get(page, "blocks"))
            map_put(blocks, bytes_of_string(jtree_get_text(item, "from_uid", "")), /* not NULL */ setting->client);
    }
    buf_done(&path);

    if (code == CTL_OK)
        setting->blocked_users = blocks;
    else
        map_free(blocks, /* free_value */ NULL);
    return code;
}

struct map *ctl_get_blocked_users(struct ctl *ctl)
{
    struct ctl_setting setting = {.client = ctl->client};
    if (fetch_blocked_users(&setting) != CTL_OK)
        ctl_notice("blocked senders are not checked: %s", buf_string(&setting.problem));
    buf_done(&setting.problem);
    return setting.blocked_users;
}

/* Blocks a user. The API creates a block only as part of a delete job. So this starts a job that deletes nothing: it
 * selects only messages from the first second of 1970. */
static int import_block(struct ctl_setting *setting, const json_t *block)
{
    const char *user = jtree_get_text(block, "from_uid", "");
    if (*user == '\0' || json_object_size(block) != 1)
        return refuse(setting, "'block' must be an object with only 'from_uid'");

    int code = setting->blocked_users == NULL ? fetch_blocked_users(setting) : CTL_OK;
    setting->already_exists = code == CTL_OK && map_find(setting->blocked_users, bytes_of_string(user)) != NULL;
    if (code != CTL_OK || setting->already_exists)
        return code;

    /* Failed lines may be messages of this user, which a block would refuse. A dry run blocks no one. */
    if (setting->has_failed_lines && !setting->is_dry_run)
        return refuse(setting, OTHER_LINES_FAILED);

    json_t *body = JTREE_OBJECT({"from_uid", jtree_text(user)}, {"before", jtree_text("1970-01-01T00:00:01Z")},
                                {"block", json_true()}, {"reason", jtree_text("import")});
    code = send_unless_dry_run(setting, CLIENT_POST, "/v1/messages:delete", body);
    json_decref(body);
    return code;
}

/* Adds the marks of another cluster's erasures, also if other lines have failed: without them, the next import could
 * bring erased messages back. */
static int import_marks(struct ctl_setting *setting, const json_t *erasures)
{
    json_t *reply = NULL, *body = copy_non_null_members(erasures, /* prefix */ "");
    json_object_set_new(body, "dry_run", json_boolean(setting->is_dry_run));
    int code = send_request(setting, CLIENT_POST, marks_path, body, &reply);
    setting->already_exists = !jtree_get_bool(reply, "changed", true);
    json_decref(body);
    json_decref(reply);
    return code;
}

int ctl_import_setting(struct ctl_setting *setting)
{
    const json_t *line = setting->line;

    buf_clear(&setting->problem);

    /* A line must have exactly one member, such as {"rule":{...}}. The exception is a line with the limits of a channel
     * (setting->channel is not NULL): besides "retention", it may have "channel_type" and "channel_id". */
    size_t allowed_members = 1;
    if (setting->channel != NULL && json_object_get(line, "channel_type") != NULL)
        allowed_members++;
    if (setting->channel != NULL && json_object_get(line, "channel_id") != NULL)
        allowed_members++;
    if (json_object_size(line) != allowed_members)
        return refuse(setting, "a line with a setting has other members");

    /* The members of a setting are passed on to the server. With "dry_run", it would report success and set nothing. */
    const char *kind;
    json_t *members;
    json_object_foreach ((json_t *)line, kind, members) {
        if (json_object_get(members, "dry_run") != NULL)
            return refuse(setting, "a setting cannot have 'dry_run'");
    }

    if (setting->channel != NULL)
        return import_limits(setting, json_object_get(line, "retention"));
    if (json_object_get(line, "rule") != NULL)
        return import_rule(setting, json_object_get(line, "rule"));
    if (json_object_get(line, "hold") != NULL)
        return import_hold(setting, json_object_get(line, "hold"));
    if (json_object_get(line, "erasures") != NULL)
        return import_marks(setting, json_object_get(line, "erasures"));
    return import_block(setting, json_object_get(line, "block"));
}
