/* SPDX-License-Identifier: Apache-2.0 */
/* The backup and alarm commands. */
#include "client/url.h"
#include "ctl/common/jobs.h"
#include "ctl/common/show.h"
#include "ctl/common/survey.h"

/* ---- backup --------------------------------------------------------------------------------------- */

static int show_backup_job(struct ctl *ctl, const json_t *job)
{
    if (ctl->is_json)
        return ctl_write_tree(ctl, job, NULL);
    struct buf out = BUF_INIT;
    buf_printf(&out, "%s: done\n", jtree_get_text(job, "backup", "?"));
    return ctl_write_take(&out);
}

static int run_backup_job(struct ctl *ctl, const char *path, json_t *body)
{
    json_t *job = NULL;
    int code = ctl_job_run(ctl, CLIENT_POST, path, body, &job);
    if (code == CTL_OK && job != NULL)
        code = show_backup_job(ctl, job);
    json_decref(job);
    return code;
}

/* node 0: the one that receives the request. */
static int create_backup(struct ctl *ctl, uint64_t node, bool replaces)
{
    json_t *body =
        JTREE_OBJECT({"name", ctl->words_count > 0 ? jtree_text(ctl->words[0]) : NULL},
                     {"node", node != 0 ? jtree_u64(node) : NULL}, {"replace", replaces ? json_true() : NULL});
    return run_backup_job(ctl, "/v1/admin/backups", body);
}

int ctl_run_backup_create(struct ctl *ctl)
{
    return create_backup(ctl, ctl->node, false);
}

/* A node that fails does not stop the others. */
static int replace_everywhere(struct ctl *ctl, const json_t *nodes)
{
    int code = CTL_OK;
    JTREE_EACH (node, nodes) {
        uint64_t id = jtree_get_u64(node, "id", 0);
        int own = create_backup(ctl, id, true);
        if (own != CTL_OK)
            code = ctl_fail(own, "node %llu may still have its older backups", (unsigned long long)id);
    }
    return code;
}

int ctl_run_backup_replace(struct ctl *ctl)
{
    json_t *cluster = NULL;
    int code = ctl_confirm(ctl,
                           "Without the older backups, messages that were deleted by mistake "
                           "cannot be restored.",
                           "Replace them by a new one?");
    if (code != CTL_OK)
        return code;
    if (ctl->node != 0)
        return create_backup(ctl, ctl->node, true);
    code = ctl_get(ctl, "/v1/cluster", &cluster);
    if (code == CTL_OK)
        code = replace_everywhere(ctl, json_object_get(cluster, "nodes"));
    json_decref(cluster);
    return code;
}

int ctl_run_backup_verify(struct ctl *ctl)
{
    struct buf path = BUF_INIT;
    buf_append_string(&path, "/v1/admin/backups/");
    client_url_append_encoded(&path, bytes_of_string(ctl->words[0]));
    buf_append_string(&path, ":verify");
    int code = run_backup_job(ctl, buf_string(&path), json_object());
    buf_done(&path);
    return code;
}

static int show_backups(const json_t *root)
{
    static const char *const heads[] = {"BACKUP", "TIME", ">NODE", ">BYTES", "VERIFIED", "PATH"};
    const json_t *backups = json_object_get(root, "backups");
    struct client_table *table = client_table_new(heads, ARRAY_LEN(heads));
    JTREE_EACH (backup, backups) {
        char size[CLIENT_COUNT_SIZE];
        struct buf time = BUF_INIT;
        ctl_print_time(jtree_get_u64(backup, "created_at", 0), &time);
        ctl_add_text(table, backup, "id");
        client_table_add(table, buf_bytes(&time));
        ctl_add_u64(table, backup, "node");
        client_table_addf(table, "%s", client_size_text(jtree_get_u64(backup, "bytes", 0), size));
        client_table_addf(table, "%s", jtree_get_bool(backup, "verified", false) ? "yes" : "NO");
        ctl_add_text(table, backup, "path");
        buf_done(&time);
    }
    return ctl_write_table_take(table);
}

int ctl_run_backup_list(struct ctl *ctl)
{
    json_t *root = NULL;
    int code = ctl_get(ctl, "/v1/admin/backups", &root);
    const json_t *failed = json_object_get(root, "failed");
    if (code == CTL_OK)
        code = ctl->is_json ? ctl_write_tree(ctl, root, "backups") : show_backups(root);
    JTREE_EACH (node, failed) {
        if (code == CTL_OK || code == CTL_UNREACHABLE)
            code = ctl_fail(CTL_UNREACHABLE, "the backups of node %llu are unknown: %s",
                            (unsigned long long)jtree_get_u64(node, "node", 0), jtree_get_text(node, "detail", ""));
    }
    json_decref(root);
    return code;
}

/* ---- alarm ---------------------------------------------------------------------------------------- */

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

/* Only the node that raised an alarm knows it, so all nodes are asked. */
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
