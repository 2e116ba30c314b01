/* SPDX-License-Identifier: Apache-2.0 */
/* Private to the module: output that is shown once or refreshed. A terminal is cleared before each
 * refresh. Thread: main. */
#ifndef CTL_SCREEN_H
#define CTL_SCREEN_H

#include "ctl/common/command.h"

/* Appends the output. Returns the exit code, which counts for the last refresh. */
typedef int ctl_screen_draw(struct ctl *ctl, void *arg, struct buf *out);

/* Reads the interval from the first argument, as in "top 5s" or "status --watch 5s". */
int ctl_screen_words(struct ctl *ctl);
/* Draws once, or every --watch, at most --count times. */
int ctl_screen_run(struct ctl *ctl, ctl_screen_draw *draw, void *arg);

#endif
