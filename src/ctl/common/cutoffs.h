/* SPDX-License-Identifier: Apache-2.0 */
/* Private to the module: shows how the times and ages of a destructive command were read. Thread: any. */
#ifndef CTL_CUTOFFS_H
#define CTL_CUTOFFS_H

#include "ctl/common/command.h"

/* Appends the cut-offs of --since and --before, as in " before 2026-01-31T09:24:00.000Z (6 minutes ago)". The times are
 * those that the server has read, from its reply; 0 if that has none. */
void ctl_append_cutoffs(const struct ctl_flags *flags, uint64_t since_ms, uint64_t before_ms, struct buf *out);

/* Appends a sentence for `max_age` and one for `max_idle`, if the JSON object `limits` has them. `separator` stands
 * before each. The dates are by the clock of this machine. */
void ctl_append_ages(const json_t *limits, const char *separator, struct buf *out);

#endif
