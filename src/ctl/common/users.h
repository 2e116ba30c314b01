/* SPDX-License-Identifier: Apache-2.0 */
/* Private to the module: reads the list of --from-uids, and says which of its names have matched nothing.
 * Thread: main. */
#ifndef CTL_USERS_H
#define CTL_USERS_H

#include "ctl/common/command.h"

/* Returns the names of the list as a JSON array, which the caller frees. The file is read only once, so a change of
 * it during an erasure does not change the verdict. Prints errors. */
int ctl_read_users(struct ctl *ctl, json_t **ret_users);
/* Refuses a list that has been read, if a name has stray characters. */
int ctl_check_stray_users(const struct ctl *ctl);
/* Appends the line that says that this name has matched no message. */
void ctl_append_unmatched(const struct ctl *ctl, struct bytes name, struct buf *out);
/* Prints such a line on stderr for each name in the member unmatched_from_uids of a reply. If the command has a list,
 * and the reply lacks that member, says so. */
void ctl_report_unmatched(const struct ctl *ctl, const json_t *reply);

#endif
