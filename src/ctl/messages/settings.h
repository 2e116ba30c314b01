/* SPDX-License-Identifier: Apache-2.0 */
/* Private to the module: exports and imports settings. docs/reference/import.md describes their lines.
 * Thread: any, if each thread has its own client. */
#ifndef CTL_SETTINGS_H
#define CTL_SETTINGS_H

#include "base/map.h"
#include "ctl/common/command.h"

/* Appends a line with the retention limits of a channel to `out`, if the channel has any. A caller that has the
 * channel's object from the list /v1/channels passes it as `listed`, which saves a request. If `listed` is NULL, the
 * limits are fetched. Prints errors. Thread: main. */
int ctl_export_limits(struct ctl *ctl, const struct ctl_channel *channel, const json_t *listed, struct buf *out);

/* Appends a line to `out` for each page of marks, each blocked user and each retention rule. Prints errors.
 * Thread: main. */
int ctl_export_settings(struct ctl *ctl, struct buf *out);
/* Appends the legal holds, and prints errors. Reading them needs the role admin. Without that role, the function sets
 * *ret_is_denied and succeeds. */
int ctl_export_holds(struct ctl *ctl, struct buf *out, bool *ret_is_denied);

/* Returns whether the cluster has marks, and the token may see that. Thread: main. */
bool ctl_has_marks(struct ctl *ctl);

/* Returns a map whose keys are the blocked users; the caller frees it. If they cannot be read, prints a warning and
 * returns NULL. Thread: main. */
struct map *ctl_get_blocked_users(struct ctl *ctl);

/* The arguments and results of ctl_import_setting. One struct can be used for several lines in turn. */
struct ctl_setting {
    struct client *client;             /* borrowed, like the next two */
    const struct ctl_channel *channel; /* the channel, if the line holds its limits; otherwise NULL */
    const json_t *line;
    uint64_t last_seq; /* the channel's last seq in the imported data */
    /* Other lines of the import have failed, so the setting must not be applied yet: it could delete or refuse their
     * messages. It is only compared with the cluster's setting, and the line is refused if the cluster has none. */
    bool has_failed_lines;
    bool may_delete;           /* set limits and rules even if they may delete messages */
    bool is_dry_run;           /* only check */
    struct map *blocked_users; /* cache of the blocked users; NULL at first, filled when needed; the caller frees it */
    /* The result: */
    bool already_exists; /* the cluster already had a value for this setting, whether equal or not */
    struct buf problem;  /* why the line has failed */
};

/* Applies the setting of a line, unless the cluster already has it. An existing setting with other values is never
 * replaced. Returns CTL_OK, CTL_REFUSED if the line has failed, or CTL_UNREACHABLE if another attempt may succeed. */
int ctl_import_setting(struct ctl_setting *setting);

#endif
