/* SPDX-License-Identifier: Apache-2.0 */
/* The commands that tell the cluster about copies outside it, for which certificates wait: `backup start-schedule`,
 * `backup end-schedule` and `old-data confirm-erased`. */
#include "base/outside.h"
#include "ctl/common/show.h"
#include "text/number.h"

#include <inttypes.h>

static int print_stamp(const struct client_reply *reply)
{
    json_t *root = NULL;
    struct why why = {0};
    struct buf out = BUF_INIT;
    if (jtree_parse(buf_bytes(&reply->body), &root, &why) != OK)
        return ctl_fail(CTL_REFUSED, "the reply has no stamp: %s", why.text);

    uint64_t stamp = jtree_get_u64(root, "stamp", 0);
    if (stamp != 0)
        buf_printf(&out, "%" PRIu64 "\n", stamp);
    json_decref(root);
    return ctl_write_and_free(&out);
}

/* Posts the id of the cluster to `path`, the flags of the schedule, and kept_days unless it is 0. With -o json, prints
 * the reply, also a refusal, so that a script can read its code. */
static int tell_cluster(struct ctl *ctl, const char *path, uint64_t kept_days)
{
    json_t *cluster = NULL;
    int code = ctl_get(ctl, "/v1/cluster", &cluster);
    if (code != CTL_OK)
        return code;

    struct buf body = BUF_INIT;
    const struct ctl_flags *flags = &ctl->flags;
    jtree_append_take(&body, JTREE_OBJECT({"cluster_id", jtree_text(jtree_get_text(cluster, "cluster_id", ""))},
                                          {"place", flags->place != NULL ? jtree_text(flags->place) : NULL},
                                          {"stamp", flags->stamp != 0 ? jtree_u64(flags->stamp) : NULL},
                                          {"new_stamp", flags->wants_stamp ? json_true() : NULL},
                                          {"kept_days", kept_days != 0 ? jtree_u64(kept_days) : NULL}));
    const struct client_request request = {.method = CLIENT_POST,
                                           .path = path,
                                           .body = buf_bytes(&body),
                                           .content_type = "application/json",
                                           .may_repeat = true};
    struct client_reply reply;
    client_reply_init(&reply);
    code = ctl_call(ctl, &request, &reply);
    if (ctl->is_json && reply.body.len > 0) {
        int write_code = ctl_write_json(ctl, buf_bytes(&reply.body), /* list */ NULL);
        code = code != CTL_OK ? code : write_code;
    } else if (code == CTL_OK && flags->wants_stamp) {
        code = print_stamp(&reply);
    }

    client_reply_done(&reply);
    buf_done(&body);
    json_decref(cluster);
    return code;
}

int ctl_run_backup_start_schedule(struct ctl *ctl)
{
    uint64_t days = 0;
    if (!number_parse(bytes_of_string(ctl->words[0]), OUTSIDE_KEPT_DAYS_MAX, &days) || days == 0)
        return ctl_fail(CTL_USAGE, "DAYS must be a number from 1 to %d", OUTSIDE_KEPT_DAYS_MAX);
    return tell_cluster(ctl, "/v1/admin/backup:start-schedule", days);
}

int ctl_run_backup_end_schedule(struct ctl *ctl)
{
    int code = ctl_confirm(ctl,
                           "Certificates will no longer wait for backups. A restore from the backups that exist would "
                           "bring back what is erased after them, so remove these.",
                           "End the schedule?");
    return code == CTL_OK ? tell_cluster(ctl, "/v1/admin/backup:end-schedule", /* kept_days */ 0) : code;
}

int ctl_run_old_data_confirm_erased(struct ctl *ctl)
{
    int code = ctl_confirm(ctl, "Certificates will no longer wait for the data that a restore has set aside.",
                           "Is it erased on all machines, or are their disks destroyed?");
    return code == CTL_OK ? tell_cluster(ctl, "/v1/admin/old-data:confirm-erased", /* kept_days */ 0) : code;
}
