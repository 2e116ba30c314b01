/* SPDX-License-Identifier: Apache-2.0 */
/* The commands that tell the cluster about copies outside it, for which certificates wait: `backup start-schedule`,
 * `backup end-schedule` and `old-data confirm-erased`. */
#include "base/outside.h"
#include "ctl/common/show.h"
#include "text/number.h"

/* Posts the id of the cluster to `path`, --place, and kept_days unless it is 0. */
static int tell_cluster(struct ctl *ctl, const char *path, uint64_t kept_days)
{
    json_t *cluster = NULL;
    int code = ctl_get(ctl, "/v1/cluster", &cluster);
    if (code != CTL_OK)
        return code;

    struct buf body = BUF_INIT;
    const char *place = ctl->flags.place;
    jtree_append_take(&body, JTREE_OBJECT({"cluster_id", jtree_text(jtree_get_text(cluster, "cluster_id", ""))},
                                          {"place", place != NULL ? jtree_text(place) : NULL},
                                          {"kept_days", kept_days != 0 ? jtree_u64(kept_days) : NULL}));
    const struct client_request request = {.method = CLIENT_POST,
                                           .path = path,
                                           .body = buf_bytes(&body),
                                           .content_type = "application/json",
                                           .may_repeat = true};
    struct client_reply reply;
    client_reply_init(&reply);
    code = ctl_call(ctl, &request, &reply);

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
