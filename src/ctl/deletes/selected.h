/* SPDX-License-Identifier: Apache-2.0 */
/* Private to the directory: the steps that `messages delete` and `erase` share. Thread: main. */
#ifndef CTL_SELECTED_H
#define CTL_SELECTED_H

#include "ctl/common/command.h"

#define SELECTED_DELETE_PATH "/v1/messages:delete"

/* Builds the body of a delete request from the selector, which is borrowed, and the flags. extra_option, if not
 * NULL, names one more member to set to true, such as "dry_run". */
json_t *selected_delete_body(const struct ctl_flags *flags, json_t *selector, const char *extra_option);
/* Counts with a dry run what the job would delete, shows the count, and asks for confirmation. With --dry-run, nothing
 * is asked. With --yes and no --dry-run, the function does nothing.
 *
 * may_be_resuming says that an earlier run of `erase` may have started the job already. A job deletes only the messages
 * that existed when it began, but the dry run also counts newer ones. So the text then says "at most". */
int selected_preview_and_confirm(struct ctl *ctl, json_t *selector, bool may_be_resuming);

#endif
