/* SPDX-License-Identifier: Apache-2.0 */
/* Private to the module: the lines of an export that are not about seqs. They have the limits of a channel, a retention
 * rule, or a block. docs/import.md describes them. Thread: any, with a client of its own. */
#ifndef CTL_SETTINGS_H
#define CTL_SETTINGS_H

#include "base/map.h"
#include "ctl/common/command.h"

/* These append whole lines to out, and print errors. Thread: main
 * listed: the channel's item in the list of channels, or NULL. */
int ctl_export_limits(struct ctl *ctl, const struct ctl_channel *channel, const json_t *listed, struct buf *out);
int ctl_export_settings(struct ctl *ctl, struct buf *out); /* those of the cluster */

/* Returns the blocked users as keys; the caller frees the map. NULL: they cannot be read, which it prints. Thread: main */
struct map *ctl_import_blocks(struct ctl *ctl);

struct ctl_setting {
    struct client *client;             /* borrowed, like the next two */
    const struct ctl_channel *channel; /* of limits; otherwise NULL */
    const json_t *line;
    uint64_t last_seq;  /* of the channel in the input */
    bool is_held;       /* fail instead of changing anything */
    bool may_delete;    /* set limits and rules even if they may delete other messages */
    bool is_dry_run;    /* only check */
    struct map *blocks; /* owned by the caller; the blocked users, read for the first block. NULL at first */
    /* The result: */
    bool is_known; /* the cluster had it already */
    struct buf problem;
};

/* Makes the setting of a line, unless the cluster has it. It never replaces one that differs.
 * Returns CTL_OK; CTL_REFUSED if the line has failed; CTL_UNREACHABLE if another attempt may succeed. */
int ctl_import_setting(struct ctl_setting *setting);

#endif
