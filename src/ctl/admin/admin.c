/* SPDX-License-Identifier: Apache-2.0 */
/* The commands `alarm list` and `alarm clear`. */
#include "client/url.h"
#include "ctl/common/jobs.h"
#include "ctl/common/show.h"

static int show_alarms(const json_t *alarms)
{
    static const char *const headings[] = {"ALARM", "KIND", ">NODE", "ACTIVE", ">COUNT", "SINCE", "DETAIL"};
    if (json_array_size(alarms) == 0)
        return ctl_write(bytes_of_string("no alarms\n"));

    struct client_table *table = client_table_new(headings, ARRAY_LEN(headings));
    JTREE_EACH (alarm, alarms) {
        struct buf since = BUF_INIT;
        ctl_append_time(jtree_get_u64(alarm, "raised_at", 0), &since);
        ctl_add_text(table, alarm, "id");
        ctl_add_text(table, alarm, "kind");
        ctl_add_u64(table, alarm, "node");
        client_table_addf(table, "%s", jtree_get_bool(alarm, "active", /* fallback */ true) ? "yes" : "no");
        ctl_add_u64(table, alarm, "count");
        client_table_add(table, buf_bytes(&since));
        ctl_add_text(table, alarm, "detail");
        buf_done(&since);
    }
    return ctl_write_table_take(table);
}

/* Runs `alarm list`, which prints the alarms of all nodes. */
int ctl_run_alarm_list(struct ctl *ctl)
{
    json_t *root = NULL;
    int code = ctl_get(ctl, "/v1/alarms", &root);
    if (code != CTL_OK)
        return code;

    int unreachable_code = ctl_report_unreachable(root);
    bool have_all_answered = unreachable_code == CTL_OK;

    /* If the list is empty but a node has not answered, do not call show_alarms. It would print "no alarms",
     * although that node may have some. */
    const json_t *alarms = json_object_get(root, "alarms");
    bool has_alarms = json_array_size(alarms) > 0;
    if (ctl->is_json)
        code = ctl_write_tree(ctl, root, /* list */ "alarms");
    else if (has_alarms || have_all_answered)
        code = show_alarms(alarms);
    json_decref(root);
    if (code != CTL_OK)
        return code;

    /* An alarm fails the command, so that a script can check for alarms by the exit code. */
    return has_alarms ? CTL_REFUSED : unreachable_code;
}

/* Runs `alarm clear`, which asks the server to clear one alarm. The argument is the alarm's id. */
int ctl_run_alarm_clear(struct ctl *ctl)
{
    struct buf path = BUF_INIT, success_text = BUF_INIT;
    json_t *root = NULL;

    buf_append_string(&path, "/v1/alarms/");
    client_url_append_encoded(&path, bytes_of_string(ctl->words[0]));
    buf_append_string(&path, ":clear");
    buf_printf(&success_text, "%s cleared\n", ctl->words[0]);

    int code = ctl_send(ctl, CLIENT_POST, buf_string(&path), json_object(), /* ret_location */ NULL, &root);
    if (code == CTL_OK)
        code = ctl->is_json ? ctl_write_tree(ctl, root, /* list */ NULL) : ctl_write(buf_bytes(&success_text));

    json_decref(root);
    buf_done(&path);
    buf_done(&success_text);
    return code;
}
