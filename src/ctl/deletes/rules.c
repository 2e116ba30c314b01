/* SPDX-License-Identifier: Apache-2.0 */
/* The commands `retention list`, `set` and `remove` for rules, and `show`, `limit` and `reset` for one channel. */
#include <string.h>

#include "client/url.h"
#include "ctl/common/cutoffs.h"
#include "ctl/deletes/named.h"

static void add_row(struct client_table *table, const json_t *rule)
{
    static const char *const members[] = {"name",         "channel_type", "channel_prefix", "max_age",
                                          "max_messages", "max_bytes",    "max_idle"};
    for (size_t i = 0; i < ARRAY_LEN(members); i++)
        ctl_add_value(table, json_object_get(rule, members[i]));
}

static const char *const headings[] = {"NAME",          ">TYPE",      "PREFIX",   ">MAX AGE",
                                       ">MAX MESSAGES", ">MAX BYTES", ">MAX IDLE"};
static const struct ctl_named_kind rules = {
    .path = "/v1/retention",
    .list_key = "rules",
    .headings = headings,
    .headings_count = ARRAY_LEN(headings),
    .add_row = add_row,
    .unknown_outcome_advice = "the change may be in force in some slots: repeat the command until it succeeds",
};

int ctl_run_retention_list(struct ctl *ctl)
{
    return ctl_named_list(ctl, &rules);
}

/* Returns text as a JSON string. Returns NULL for NULL, so that JTREE_OBJECT leaves out the member. */
static json_t *text_if_given(const char *text)
{
    return text == NULL ? NULL : jtree_text(text);
}

/* Builds the body of a request that sets the rule that the flags describe. */
static json_t *rule_body(const struct ctl_flags *flags, bool is_dry_run)
{
    return JTREE_OBJECT({"channel_type", flags->has_channel_type ? jtree_u64(flags->channel_type) : NULL},
                        {"channel_prefix", text_if_given(flags->channel_prefix)},
                        {"all", flags->is_all ? json_true() : NULL}, {"max_age", text_if_given(flags->max_age)},
                        {"max_idle", text_if_given(flags->max_idle)},
                        {"max_messages", flags->max_messages != 0 ? jtree_u64(flags->max_messages) : NULL},
                        {"max_bytes", flags->max_bytes != 0 ? jtree_u64(flags->max_bytes) : NULL},
                        {"dry_run", is_dry_run ? json_true() : NULL});
}

/* Handles `counts`, the reply to a dry run. With --dry-run, prints how many messages the change would delete. Otherwise
 * asks `question` if it would delete any, and returns CTL_NOT_CONFIRMED if the user declines. */
static int show_or_confirm(struct ctl *ctl, const json_t *counts, const char *question)
{
    uint64_t messages = jtree_get_u64(counts, "message_count", 0),
             held = jtree_get_u64(counts, "held_message_count", 0);
    struct buf text = BUF_INIT;
    int code = CTL_OK;

    buf_printf(&text, "would delete %s", client_plural(messages, "message").text);
    if (json_object_get(counts, "channel_count") != NULL)
        buf_printf(&text, " in %s", client_plural(jtree_get_u64(counts, "channel_count", 0), "channel").text);
    buf_append_string(&text, " now");
    if (held > 0)
        buf_printf(&text, ", and %s when a legal hold is lifted", client_plural(held, "message").text);

    /* The reply for a channel has the limits that would be in force, and that for a rule has the rule. */
    const json_t *in_force = json_object_get(counts, "in_force");
    ctl_append_ages(in_force != NULL ? in_force : counts, "\n", &text);

    if (ctl->flags.is_dry_run) {
        buf_put_u8(&text, '\n');
        code = ctl->is_json ? ctl_write_tree(ctl, counts, /* list */ NULL) : ctl_write(buf_bytes(&text));
    } else if (messages > 0 || held > 0) {
        code = ctl_confirm(ctl, buf_string(&text), question);
    } else if (ctl->flags.max_age != NULL || ctl->flags.max_idle != NULL) {
        ctl_print_stderr("%s\n", buf_string(&text)); /* 6m for six months would delete the messages to come */
    }

    buf_done(&text);
    return code;
}

/* A rule can delete messages at once, so a dry run first counts these for the user to confirm. --yes skips that step,
 * and --dry-run stops after the count. */
int ctl_run_retention_set(struct ctl *ctl)
{
    int code = CTL_OK;
    if (ctl->flags.is_dry_run || !ctl->flags.is_yes) {
        json_t *counts = NULL;
        code = ctl_named_call(ctl, &rules, CLIENT_PUT, rule_body(&ctl->flags, /* is_dry_run */ true), &counts);
        if (code == CTL_OK)
            code = show_or_confirm(ctl, counts, "Set the rule, and delete them permanently?");
        json_decref(counts);
    }
    if (code != CTL_OK || ctl->flags.is_dry_run)
        return code;

    return ctl_named_call_and_show(ctl, &rules, CLIENT_PUT, rule_body(&ctl->flags, /* is_dry_run */ false));
}

/* ---- one channel ------------------------------------------------------------------------------- */

/* Sends a request for the limits of the channel on the command line. The caller frees *ret_reply. */
static int send_for_channel(struct ctl *ctl, enum client_method method, bool is_dry_run, json_t **ret_reply)
{
    const struct ctl_flags *flags = &ctl->flags;
    struct ctl_channel channel;
    struct why why = {0};
    if (ctl_parse_channel(ctl->words[0], &channel, &why) != OK)
        return ctl_fail(CTL_USAGE, "%s", why.text);

    struct buf path = BUF_INIT;
    json_t *body = NULL;
    ctl_channel_path(&channel, "/retention", &path);
    if (method == CLIENT_PUT)
        body = JTREE_OBJECT({"max_age", text_if_given(flags->max_age)},
                            {"max_messages", flags->max_messages != 0 ? jtree_u64(flags->max_messages) : NULL},
                            {"max_bytes", flags->max_bytes != 0 ? jtree_u64(flags->max_bytes) : NULL},
                            {"override_rules", flags->has_override_rules ? json_boolean(flags->overrides_rules) : NULL},
                            {"dry_run", is_dry_run ? json_true() : NULL});
    else if (is_dry_run)
        client_url_append_query(&path, "dry_run", "true");

    int code = ctl_send(ctl, method, buf_string(&path), body, /* ret_location */ NULL, ret_reply);
    buf_done(&path);
    return code;
}

/* Adds the row of the limit `name`, from the reply of a route for the limits of a channel. */
static void add_limit_row(struct client_table *table, const char *name, const json_t *reply)
{
    const json_t *in_force = json_object_get(reply, "in_force"), *source = NULL;
    JTREE_EACH (item, json_object_get(in_force, "sources"))
        if (strcmp(jtree_get_text(item, "name", ""), name) == 0)
            source = item;

    client_table_addf(table, "%s", name);
    ctl_add_value(table, json_object_get(in_force, name));
    if (json_object_get(source, "rule") != NULL)
        client_table_addf(table, "rule %s", jtree_get_text(source, "rule", "?"));
    else
        ctl_add_value(table, json_object_get(source, "source"));
    ctl_add_value(table, json_object_get(reply, name));
}

/* Prints the limits in force, from the reply of any route for the limits of a channel. */
static int show_limits(struct ctl *ctl, const json_t *reply)
{
    static const char *const columns[] = {"LIMIT", ">IN FORCE", "SOURCE", ">CHANNEL'S OWN"};
    static const char *const names[] = {"max_age", "max_messages", "max_bytes", "max_idle"};
    if (ctl->is_json)
        return ctl_write_tree(ctl, reply, /* list */ NULL);

    struct buf out = BUF_INIT;
    struct client_table *table = client_table_new(columns, ARRAY_LEN(columns));
    for (size_t i = 0; i < ARRAY_LEN(names); i++)
        add_limit_row(table, names[i], reply);
    client_table_print(table, &out);
    client_table_free(table);

    if (jtree_get_bool(reply, "override_rules", false))
        buf_append_string(&out, "The channel overrides rules.\n");
    if (jtree_get_bool(reply, "held", false))
        buf_append_string(&out, "A legal hold keeps all its messages.\n");
    int code = ctl_write(buf_bytes(&out));
    buf_done(&out);
    return code;
}

static int send_and_show(struct ctl *ctl, enum client_method method)
{
    json_t *reply = NULL;
    int code = send_for_channel(ctl, method, /* is_dry_run */ false, &reply);
    if (code == CTL_OK)
        code = show_limits(ctl, reply);
    json_decref(reply);
    return code;
}

/* Begins with a dry run, as ctl_run_retention_set does. */
static int change_limits(struct ctl *ctl, enum client_method method, const char *question)
{
    int code = CTL_OK;
    if (ctl->flags.is_dry_run || !ctl->flags.is_yes) {
        json_t *counts = NULL;
        code = send_for_channel(ctl, method, /* is_dry_run */ true, &counts);
        if (code == CTL_OK)
            code = show_or_confirm(ctl, counts, question);
        json_decref(counts);
    }
    return code != CTL_OK || ctl->flags.is_dry_run ? code : send_and_show(ctl, method);
}

int ctl_run_retention_show(struct ctl *ctl)
{
    return send_and_show(ctl, CLIENT_GET);
}

int ctl_run_retention_limit(struct ctl *ctl)
{
    return change_limits(ctl, CLIENT_PUT, "Set the limits, and delete them permanently?");
}

int ctl_run_retention_reset(struct ctl *ctl)
{
    return change_limits(ctl, CLIENT_DELETE, "Remove the limits, and let the rules delete them permanently?");
}

int ctl_run_retention_remove(struct ctl *ctl)
{
    return ctl_named_remove(ctl, &rules, "Its channels keep their messages, unless another limit applies.",
                            "Remove the rule?");
}
