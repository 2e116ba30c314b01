/* SPDX-License-Identifier: Apache-2.0 */
/* The commands `alarm list` and `alarm clear`. Each node knows only its own alarms, so both ask all nodes. */
#include "client/url.h"
#include "ctl/common/jobs.h"
#include "ctl/common/show.h"
#include "ctl/common/survey.h"

static int show_alarms(const json_t *alarms)
{
    static const char *const heads[] = {"ALARM", "KIND", ">NODE", "ACTIVE", ">COUNT", "SINCE", "DETAIL"};
    if (json_array_size(alarms) == 0)
        return ctl_write(bytes_of_string("no alarms\n"));
    struct client_table *table = client_table_new(heads, ARRAY_LEN(heads));
    JTREE_EACH (alarm, alarms) {
        struct buf since = BUF_INIT;
        ctl_print_time(jtree_get_u64(alarm, "since", 0), &since);
        ctl_add_text(table, alarm, "id");
        ctl_add_text(table, alarm, "kind");
        ctl_add_u64(table, alarm, "node");
        client_table_addf(table, "%s", jtree_get_bool(alarm, "active", true) ? "yes" : "no");
        ctl_add_u64(table, alarm, "count");
        client_table_add(table, buf_bytes(&since));
        ctl_add_text(table, alarm, "detail");
        buf_done(&since);
    }
    return ctl_write_table_take(table);
}

int ctl_run_alarm_list(struct ctl *ctl)
{
    json_t *root = NULL;
    int code = ctl_survey_list(ctl, "/v1/alarms", "alarms", &root), written = CTL_OK;
    const json_t *alarms = json_object_get(root, "alarms");
    bool has_alarms = json_array_size(alarms) > 0;
    if (code == CTL_OK || has_alarms)
        written = ctl->is_json ? ctl_write_tree(ctl, root, "alarms") : show_alarms(alarms);
    json_decref(root);
    return written != CTL_OK ? written : has_alarms ? CTL_REFUSED : code;
}

int ctl_run_alarm_clear(struct ctl *ctl)
{
    struct ctl_survey *survey = NULL;
    struct client_reply reply;
    struct buf path = BUF_INIT, text = BUF_INIT;
    struct why why = {0};
    int code = ctl_survey_take(ctl, &survey);
    if (code != CTL_OK)
        return code;
    client_reply_init(&reply);
    buf_append_string(&path, "/v1/alarms/");
    client_url_append_encoded(&path, bytes_of_string(ctl->words[0]));
    buf_append_string(&path, ":clear");
    code = CTL_UNREACHABLE;
    for (size_t i = 0; i < survey->nodes_count; i++) {
        const struct ctl_node *node = &survey->nodes[i];
        const struct client_request request = {.method = CLIENT_POST,
                                               .path = buf_string(&path),
                                               .content_type = "application/json",
                                               .body = bytes_of_string("{}"),
                                               .may_repeat = true,
                                               .only_one_server = true,
                                               .server = node->server};
        if (!node->has_server || client_call(survey->client, &request, &reply, &why) != OK)
            continue;
        code = ctl_code_of_status(reply.status);
        if (reply.status != 404)
            break;
    }
    if (code == CTL_OK && ctl->is_json) {
        code = ctl_write_json(ctl, buf_bytes(&reply.body), NULL);
    } else if (code == CTL_OK) {
        buf_printf(&text, "%s cleared\n", ctl->words[0]);
        code = ctl_write(buf_bytes(&text));
    } else if (reply.status != 0) {
        client_print_problem(reply.status, buf_bytes(&reply.body), &text);
        ctl_fail(code, "%s", buf_string(&text));
    } else {
        ctl_fail(code, "no node answered");
    }
    client_reply_done(&reply);
    ctl_survey_free(survey);
    buf_done(&path);
    buf_done(&text);
    return code;
}
