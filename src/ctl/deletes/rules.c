/* SPDX-License-Identifier: Apache-2.0 */
/* The commands `retention list`, `set`, `limit` and `remove`. */
#include "client/url.h"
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

    if (ctl->flags.is_dry_run) {
        buf_put_u8(&text, '\n');
        code = ctl->is_json ? ctl_write_tree(ctl, counts, /* list */ NULL) : ctl_write(buf_bytes(&text));
    } else if (messages > 0 || held > 0) {
        code = ctl_confirm(ctl, buf_string(&text), question);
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

/* Sends the request that replaces the limits of the channel with those of the flags. A limit whose flag is not given is
 * left out of the body. The caller frees *ret_reply. */
static int put_limits(struct ctl *ctl, const struct ctl_channel *channel, bool is_dry_run, json_t **ret_reply)
{
    const struct ctl_flags *flags = &ctl->flags;
    struct buf path = BUF_INIT;
    json_t *body = JTREE_OBJECT({"max_age", text_if_given(flags->max_age)},
                                {"max_messages", flags->max_messages != 0 ? jtree_u64(flags->max_messages) : NULL},
                                {"max_bytes", flags->max_bytes != 0 ? jtree_u64(flags->max_bytes) : NULL},
                                {"dry_run", is_dry_run ? json_true() : NULL});

    ctl_channel_path(channel, "/retention", &path);
    int code = ctl_send(ctl, CLIENT_PUT, buf_string(&path), body, /* ret_location */ NULL, ret_reply);
    buf_done(&path);
    return code;
}

/* Begins with a dry run, as ctl_run_retention_set does. */
int ctl_run_retention_limit(struct ctl *ctl)
{
    struct ctl_channel channel;
    struct why why = {0};
    json_t *counts = NULL, *limits = NULL;
    int code = CTL_OK;
    if (ctl_parse_channel(ctl->words[0], &channel, &why) != OK)
        return ctl_fail(CTL_USAGE, "%s", why.text);

    if (ctl->flags.is_dry_run || !ctl->flags.is_yes) {
        code = put_limits(ctl, &channel, /* is_dry_run */ true, &counts);
        if (code == CTL_OK)
            code = show_or_confirm(ctl, counts, "Set the limits, and delete them permanently?");
        json_decref(counts);
    }
    if (code != CTL_OK || ctl->flags.is_dry_run)
        return code;

    code = put_limits(ctl, &channel, /* is_dry_run */ false, &limits);
    if (code == CTL_OK)
        code = ctl->is_json ? ctl_write_tree(ctl, limits, /* list */ NULL) : ctl_write(bytes_of_string("limits set\n"));
    json_decref(limits);
    return code;
}

int ctl_run_retention_remove(struct ctl *ctl)
{
    return ctl_named_remove(ctl, &rules, "Its channels keep their messages, unless another limit applies.",
                            "Remove the rule?");
}
